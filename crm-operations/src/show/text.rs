//! `crm status` as text, in the layout of Pacemaker 2.1's `crm_mon`, with additional lines for what
//! only crm reports.

use crate::problem::{self, Code};
use crate::status::picture::{CloneRow, Flags, NodeKind, NodeRow, Picture, Prim, Tree, role_word};
use crate::status::replicas::{self, Condition};
use crate::status::words::{count, failure_words, node_words};
use crate::{printable, safety, time};
use crm_core::cib::Role;
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, BTreeSet};

/// How to show the resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grouping {
    /// One list of all resources.
    ByResource,
    /// Active resources under their node (`-n`).
    ByNode,
}

/// What is left out of the status or added to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Parts {
    /// Leave out resources that are not active.
    pub hide_inactive: bool,
    /// Show ids of nodes and single instances of clones.
    pub detail: bool,
    /// Say whether a member can go without stopping a service.
    pub safety: bool,
}

/// Returns the complete status as text.
pub fn render(picture: &Picture<'_>, grouping: Grouping, zone: &TimeZone) -> String {
    render_parts(picture, grouping, Parts { safety: true, ..Parts::default() }, zone)
}

/// Returns these parts of the status as text.
#[must_use]
pub fn render_parts(
    picture: &Picture<'_>,
    grouping: Grouping,
    parts: Parts,
    zone: &TimeZone,
) -> String {
    let mut page = Page { parts, ..Page::default() };
    for alarm in picture.alarms(zone) {
        page.line(0, &format!("*** {alarm} ***"));
    }
    summary(&mut page, picture, zone);
    node_list(&mut page, picture, grouping);
    match grouping {
        Grouping::ByResource => {
            let title =
                if parts.hide_inactive { "Active Resources:" } else { "Full List of Resources:" };
            resource_list(&mut page, picture, title, &picture.resources);
        }
        Grouping::ByNode if parts.hide_inactive => {}
        Grouping::ByNode => inactive_list(&mut page, picture),
    }
    volumes(&mut page, picture);
    failures(&mut page, picture, zone);
    problems(&mut page, picture, zone);
    pending(&mut page, picture);
    page.text
}

/// Returns only the list of resources (`crm resource status`).
#[must_use]
pub fn resources(picture: &Picture<'_>) -> String {
    let mut page = Page::default();
    for top in &picture.resources {
        resource(&mut page, 1, top, picture);
    }
    if picture.resources.is_empty() {
        page.item(1, "No resources");
    }
    page.text
}

/// A text with indented bullet lines.
#[derive(Debug, Default)]
struct Page {
    text: String,
    parts: Parts,
}

impl Page {
    fn line(&mut self, depth: usize, text: &str) {
        self.text.extend(std::iter::repeat_n(' ', depth * 2));
        self.text.push_str(&printable::line(text));
        self.text.push('\n');
    }

    fn item(&mut self, depth: usize, text: &str) {
        self.line(depth, &format!("* {text}"));
    }

    fn section(&mut self, title: &str) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        self.line(0, title);
    }
}

fn summary(page: &mut Page, picture: &Picture<'_>, zone: &TimeZone) {
    let reply = picture.reply;
    if page.text.is_empty() {
        page.line(0, "Cluster Summary:");
    } else {
        page.section("Cluster Summary:");
    }
    page.item(1, "Stack: crm");
    let quorum = if reply.may_run() { "partition with quorum" } else { "partition WITHOUT quorum" };
    match &reply.leader {
        Some(dc) => {
            let dc = node_name(page, dc, picture);
            page.item(1, &format!("Current DC: {dc} (version {}) - {quorum}", reply.version));
        }
        None => page.item(1, "Current DC: NONE"),
    }
    page.item(1, &format!("Last updated: {} on {}", time::long(reply.now_ms, zone), reply.me));
    if let Some(last) = reply.state.revisions.last() {
        let when = match last.when_ms {
            0 => String::new(),
            ms => format!("{} ", time::long(ms, zone)),
        };
        page.item(1, &format!("Last change:  {when}by {} via {}", last.author, last.message));
    }
    page.item(1, &format!("{} configured", count(picture.nodes.len(), "node")));
    let (all, disabled) = picture.instances();
    let off = if disabled > 0 { format!(" ({disabled} DISABLED)") } else { String::new() };
    page.item(1, &format!("{} configured{off}", count(all, "resource instance")));
    if let Some(line) = page.parts.safety.then(|| safety::overview::line(picture)).flatten() {
        page.item(1, &line);
    }
    if picture.flag("maintenance-mode", false) {
        page.line(0, "");
        page.line(7, "*** Resource management is DISABLED ***");
        page.line(1, "The cluster will not attempt to start, stop or recover services");
    }
    if !picture.flag("stonith-enabled", true) {
        page.item(1, "Fencing: OFF (stonith-enabled=false): a node that hangs is not stopped before its resources are taken over");
    }
}

fn node_list(page: &mut Page, picture: &Picture<'_>, grouping: Grouping) {
    page.section("Node List:");
    if grouping == Grouping::ByNode {
        for node in &picture.nodes {
            node_with_resources(page, node, picture);
        }
        return;
    }
    for (kind, prefix) in
        [(NodeKind::Member, ""), (NodeKind::Remote, "Remote"), (NodeKind::Guest, "Guest")]
    {
        nodes_of_kind(page, picture, kind, prefix);
    }
    for (name, alive) in &picture.reply.witnesses {
        let how = if *alive { "online" } else { "OFFLINE" };
        page.item(1, &format!("Witness {name}: {how}"));
    }
}

fn nodes_of_kind(page: &mut Page, picture: &Picture<'_>, kind: NodeKind, prefix: &str) {
    let mut online = Vec::new();
    let mut offline = Vec::new();
    for node in picture.nodes.iter().filter(|node| node.kind == kind) {
        match node_words(node) {
            words if page.parts.detail => {
                let name = node_name(page, &node.name, picture);
                page.item(1, &format!("{prefix}Node {name}: {words}"));
            }
            words if words == "online" => online.push(node.name.as_str()),
            words if words == "OFFLINE" => offline.push(node.name.as_str()),
            words => page.item(1, &format!("{prefix}Node {}: {words}", node.name)),
        }
    }
    if !online.is_empty() {
        page.item(1, &format!("{prefix}Online: {}", list(&online)));
    }
    if !offline.is_empty() {
        page.item(1, &format!("{prefix}OFFLINE: {}", list(&offline)));
    }
}

/// Returns the name of a node, with its id if details are shown.
fn node_name(page: &Page, name: &str, picture: &Picture<'_>) -> String {
    match picture.nodes.iter().find(|node| node.name == name) {
        Some(node) if page.parts.detail => format!("{name} ({})", node.id),
        _ => name.to_owned(),
    }
}

fn node_with_resources(page: &mut Page, node: &NodeRow, picture: &Picture<'_>) {
    let name = node_name(page, &node.name, picture);
    page.item(1, &format!("Node {name}: {}:", node_words(node)));
    let here: Vec<(&Prim<'_>, Role)> = picture
        .resources
        .iter()
        .flat_map(Tree::prims)
        .filter_map(|p| p.role_on(&node.name).map(|role| (p, role)))
        .collect();
    if here.is_empty() {
        return;
    }
    page.item(2, "Resources:");
    for (prim, role) in here {
        let failed = if prim.failed.contains(&node.name) { "FAILED " } else { "" };
        let agent = &prim.primitive.agent;
        let id = &prim.primitive.id;
        page.item(3, &format!("{id}\t({agent}):\t {failed}{}", prim.state_word(&node.name, role)));
    }
}

fn inactive_list(page: &mut Page, picture: &Picture<'_>) {
    let idle: Vec<&Prim<'_>> =
        picture.resources.iter().flat_map(Tree::prims).filter(|p| p.active.is_empty()).collect();
    if idle.is_empty() {
        return;
    }
    page.section("Inactive Resources:");
    for prim in idle {
        page.item(1, &prim_words(prim));
    }
}

fn resource_list(page: &mut Page, picture: &Picture<'_>, title: &str, all: &[Tree<'_>]) {
    page.section(title);
    let before = page.text.len();
    for top in all {
        resource(page, 1, top, picture);
    }
    if page.text.len() == before {
        let active = if page.parts.hide_inactive { "active " } else { "" };
        page.item(1, &format!("No {active}resources"));
    }
}

fn resource(page: &mut Page, depth: usize, top: &Tree<'_>, picture: &Picture<'_>) {
    let shown = |prim: &&Prim<'_>| !page.parts.hide_inactive || !prim.active.is_empty();
    let members: Vec<&Prim<'_>> = top.prims().filter(shown).collect();
    if members.is_empty() && page.parts.hide_inactive {
        return;
    }
    match top {
        Tree::Prim(p) => page.item(depth, &prim_words(p)),
        Tree::Group(g) => {
            let inactive = match g.members.len() - members.len() {
                0 => String::new(),
                idle => format!(" ({} inactive)", count(idle, "member")),
            };
            let flags = flag_words(g.flags);
            let kind = if g.bundle.is_some() { "Container bundle set" } else { "Resource Group" };
            page.item(depth, &format!("{kind}: {}{flags}{inactive}:", g.id));
            for member in members {
                page.item(depth + 1, &prim_words(member));
            }
        }
        Tree::Clone(c) => clone_set(page, depth, c, picture),
    }
}

/// `nfs<TAB>(ocf:heartbeat:nfsserver):<TAB> Started alpha`.
fn prim_words(prim: &Prim<'_>) -> String {
    let id = &prim.primitive.id;
    let state = match prim.active.as_slice() {
        [] if prim.failed.is_empty() => "Stopped".to_owned(),
        [] => format!("Stopped (failed on {})", join(prim.failed.iter().map(String::as_str))),
        [(node, role)] => format!("{}{} {node}", failed(prim, node), prim.state_word(node, *role)),
        many => {
            let mut by_word: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (node, role) in many {
                by_word.entry(prim.state_word(node, *role)).or_default().push(node);
            }
            let words = by_word.iter().map(|(word, names)| format!("{word} {}", list(names)));
            words.collect::<Vec<_>>().join(" ")
        }
    };
    let orphaned = if prim.orphaned { "ORPHANED " } else { "" };
    format!("{id}\t({}):\t {orphaned}{state}{}", prim.primitive.agent, flag_words(prim.flags))
}

fn failed(prim: &Prim<'_>, node: &str) -> &'static str {
    if prim.failed.contains(node) { "FAILED " } else { "" }
}

fn flag_words(flags: Flags) -> String {
    let mut words = Vec::new();
    if flags.disabled {
        words.push("disabled");
    }
    if flags.maintenance {
        words.push("maintenance");
    } else if !flags.managed {
        words.push("unmanaged");
    }
    if words.is_empty() { String::new() } else { format!(" ({})", words.join(", ")) }
}

fn clone_set(page: &mut Page, depth: usize, row: &CloneRow<'_>, picture: &Picture<'_>) {
    let promotable = if row.clone.promotable() { " (promotable)" } else { "" };
    let (id, child) = (&row.clone.id, row.clone.child.id());
    let unique = if row.numbered.is_empty() { "" } else { " (unique)" };
    let flags = flag_words(row.flags);
    page.item(depth, &format!("Clone Set: {id} [{child}]{promotable}{unique}{flags}:"));
    if !row.numbered.is_empty() {
        for prim in row.numbered.iter().flatten() {
            page.item(depth + 1, &prim_words(prim));
        }
        return;
    }
    let whole = row.whole();
    let is_odd = |node: &str| {
        row.members.iter().any(|p| p.failed.contains(node) || p.unsure.contains_key(node))
    };
    let whole_names: BTreeSet<&str> = whole.iter().map(|(n, _)| n.as_str()).collect();
    let touched = row.touched();
    let detail = page.parts.detail;
    for node in touched.iter().filter(|n| detail || is_odd(n) || !whole_names.contains(*n)) {
        odd_instance(page, depth + 1, row, node);
    }
    let with = |wanted: Role| -> Vec<&str> {
        whole
            .iter()
            .filter(|(n, role)| *role == wanted && !is_odd(n))
            .map(|(n, _)| n.as_str())
            .collect()
    };
    for role in [Role::Promoted, Role::Unpromoted, Role::Started] {
        let names = with(role);
        if !names.is_empty() && !detail {
            page.item(depth + 1, &format!("{}: {}", role_word(role), list(&names)));
        }
    }
    if row.instances > touched.len() && !page.parts.hide_inactive {
        let idle: Vec<&str> = picture
            .nodes
            .iter()
            .map(|n| n.name.as_str())
            .filter(|n| !touched.contains(n))
            .collect();
        let word = if row.flags.disabled { "Stopped (disabled)" } else { "Stopped" };
        if !idle.is_empty() {
            page.item(depth + 1, &format!("{word}: {}", list(&idle)));
        }
    }
}

/// Shows each member of an instance, for details or because one has failed, is not active or
/// is on a node that does not report.
fn odd_instance(page: &mut Page, depth: usize, row: &CloneRow<'_>, node: &str) {
    for member in &row.members {
        let agent = &member.primitive.agent;
        let role = member.role_on(node).map_or("Stopped", |role| member.state_word(node, role));
        let failed = failed(member, node);
        page.item(depth, &format!("{}\t({agent}):\t {failed}{role} {node}", member.primitive.id));
    }
}

fn volumes(page: &mut Page, picture: &Picture<'_>) {
    let state = &picture.reply.state;
    if state.cib.volumes.is_empty() {
        return;
    }
    page.section("Replicated Volumes:");
    for volume in &state.cib.volumes {
        let having = |wanted: Condition| -> Vec<&str> {
            let nodes = volume.replicas.iter().map(|replica| replica.node.as_str());
            nodes
                .filter(|n| replicas::condition(picture.reply, &volume.name, n) == wanted)
                .collect()
        };
        let fresh = list(&having(Condition::UpToDate));
        let mut words = format!("{}\t({}):\t UpToDate: {fresh}", volume.name, volume.device);
        for (condition, word) in [
            (Condition::Follows, "far"),
            (Condition::CatchesUp, "far, catching up"),
            (Condition::Behind, "not in sync"),
            (Condition::NotLoaded, "not loaded"),
            (Condition::Unknown, "unknown"),
        ] {
            let nodes = having(condition);
            if !nodes.is_empty() {
                words.push_str(&format!("  {word}: {}", list(&nodes)));
            }
        }
        page.item(1, &words);
        for trouble in crate::status::volume_troubles::all(picture.reply, volume) {
            page.item(2, &format!("{} ({})", trouble.what, trouble.remedy));
        }
        for replica in &volume.replicas {
            let report = replicas::of(picture.reply, &volume.name, &replica.node);
            if let Some(problem) = report.and_then(|r| r.problem) {
                page.item(2, &format!("{}: {problem}", replica.node));
            }
        }
    }
}

fn failures(page: &mut Page, picture: &Picture<'_>, zone: &TimeZone) {
    if !picture.counts.is_empty() {
        page.section("Migration Summary:");
        let mut node = "";
        for entry in &picture.counts {
            if entry.node != node {
                node = entry.node;
                page.item(1, &format!("Node: {node}:"));
            }
            let count = if entry.fatal { "1000000".to_owned() } else { entry.count.to_string() };
            let last = time::long(entry.last_ms, zone);
            page.item(
                2,
                &format!(
                    "{}: migration-threshold={} fail-count={count} last-failure='{last}'",
                    entry.resource, entry.threshold
                ),
            );
        }
    }
    if !picture.failures.is_empty() {
        page.section("Failed Resource Actions:");
        for (node, failure) in &picture.failures {
            page.item(1, &failure_words(node, failure, zone));
        }
    }
}

/// Lists the problems that the other sections do not explain.
fn problems(page: &mut Page, picture: &Picture<'_>, zone: &TimeZone) {
    let mut problems = problem::all(picture, zone);
    problems.retain(|problem| {
        problem.code.is_of_machine()
            || matches!(
                problem.code,
                Code::FencingFailed
                    | Code::NodePending
                    | Code::LogBehind
                    | Code::ResourceCrashing
                    | Code::VolumeSuspended
                    | Code::VolumeFailing
                    | Code::VolumeUnserved
                    | Code::ReplicaNotLoaded
                    | Code::PoolFault
                    | Code::DiskUnused
                    | Code::VolumeIncomplete
                    | Code::PoolFilling
                    | Code::SnapshotLate
            )
    });
    if !problems.is_empty() {
        page.section("Problems:");
    }
    for problem in problems {
        page.item(1, &problem.text);
        if let Some(since_ms) = problem.since_ms {
            page.line(2, &format!("since: {}", time::long(since_ms, zone)));
        }
        if !problem.remedy.is_empty() {
            page.line(2, &format!("do this: {}", problem.remedy));
        }
    }
}

fn pending(page: &mut Page, picture: &Picture<'_>) {
    let actions = picture.pending();
    if actions == 0 {
        return;
    }
    let doing = if picture.reply.busy { "in progress" } else { "not begun" };
    page.section(&format!("Pending: {} ({doing})", count(actions, "action")));
    for line in &picture.reply.plan.summary {
        page.line(
            1,
            if line.starts_with('*') { line.clone() } else { format!("* {line}") }.as_str(),
        );
    }
}

fn list(names: &[&str]) -> String {
    if names.is_empty() { "[ ]".to_owned() } else { format!("[ {} ]", names.join(" ")) }
}

fn join<'n>(names: impl Iterator<Item = &'n str>) -> String {
    names.collect::<Vec<_>>().join(", ")
}
