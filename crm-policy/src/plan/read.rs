//! Converts configuration and status into the dense model.

use super::model::preferences::PreferenceCache;
use super::model::{Kind, Model, Node, NodeIx, NodeKind, RscIx};
use super::observe::builder::{Builder, Context};
use super::observe::history::expired;
use super::observe::implicit::{self, Implicit};
use super::observe::{meta, remote_nodes};
use super::{Input, RuleSet};
use crm_core::cib::{Resource, Role, parse_bool};
use crm_core::plan::Reason;
use crm_core::status::split_key;
use std::collections::{BTreeMap, BTreeSet};

/// Steps along colocations that a plan may take (some seconds). A few resources can have millions
/// of paths between them, which are then not all walked.
pub(crate) const PATIENCE: u64 = 20_000_000;

/// Reads everything but the constraints.
pub(crate) fn read<'a>(input: &Input<'a>, implicit: &'a Implicit) -> Model<'a> {
    let follow = input.recorded.map_or(RuleSet::OURS, |recorded| recorded.follow);
    let nodes = read_nodes(input, implicit);
    let known = nodes.iter().filter(|n| !implicit.late.contains(n.name)).count();
    let model = Model {
        cib: input.cib,
        cib_index: crm_core::cib::Index::of(input.cib),
        status: input.status,
        quorate: input.quorate,
        recorded: input.recorded,
        props: meta::properties(input.cib, input.rules, follow),
        nodes,
        rscs: Vec::new(),
        tops: Vec::new(),
        by_id: BTreeMap::new(),
        instances: BTreeMap::new(),
        colocs: Vec::new(),
        this_with: Vec::new(),
        with_this: Vec::new(),
        probes: Vec::new(),
        bans: Vec::new(),
        unpartnered: BTreeSet::new(),
        remote_nodes: Vec::new(),
        forgets: Vec::new(),
        clears: Vec::new(),
        failures: Vec::new(),
        free: Vec::new(),
        reasons: Vec::new(),
        fences: BTreeMap::new(),
        trace: None,
        cache: PreferenceCache::default(),
        patience: PATIENCE,
    };
    let mut builder = Builder::new(model, known, implicit, input.now_ms);
    for resource in &input.cib.resources {
        if matches!(resource, Resource::Bundle(b) if !implicit.bundles.contains_key(&b.id)) {
            // Old members do not run bundles.
            continue;
        }
        let top = builder.add(resource, &Context::top(input));
        builder.model.tops.push(top);
    }
    for prim in &implicit.connections {
        let top = builder.add_primitive(prim, &Context::top(input));
        builder.model.tops.push(top);
    }
    if input.recorded.is_some() {
        implicit::connect(&mut builder.model);
        crate::plan::pacemaker::records::read(&mut builder, input);
    } else {
        for (id, removed) in &input.status.removed {
            if !builder.findings.contains_key(id) {
                builder.add_left_over(removed, input);
            }
        }
        implicit::connect(&mut builder.model);
        builder.note_findings();
        remote_nodes::read(&mut builder.model, input.now_ms);
        note_failures_inside(&mut builder.model, input.now_ms);
        note_doubles(&mut builder.model);
        note_places(&mut builder.model);
        note_monitors(&mut builder.model);
        orphans(&mut builder.model, input);
    }
    builder.model
}

/// Counts the failures of resources with `meta container=ID` towards the threshold of `ID`.
fn note_failures_inside(model: &mut Model<'_>, now_ms: u64) {
    for r in 0..model.rscs.len() {
        let limit = model.rscs[r].meta.migration_threshold;
        if limit == 0 || model.rscs[r].fillers.is_empty() || model.bundled(r) {
            continue;
        }
        for n in 0..model.nodes.len() {
            let fresh = |r: &RscIx| {
                let meta = &model.rscs[*r].meta;
                let history = model.history(*r, n).filter(|h| !expired(h, meta, now_ms));
                history.map_or(0, |history| history.fail_count)
            };
            let inside = model.rscs[r].fillers.iter().map(fresh).fold(0, u32::saturating_add);
            let count = inside.saturating_add(fresh(&r));
            if inside > 0 && count >= limit {
                let text = format!(
                    "fail count {count}, with what runs inside, has reached migration-threshold {limit}"
                );
                model.ban(r, Some(n), "migration-threshold", text);
            }
        }
    }
}

/// Notes what is active on several nodes. Half-way through a live migration, that is right.
fn note_doubles(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if model.rscs[r].active.len() > 1 && model.rscs[r].now.partial.is_none() {
            model.found_again(r);
        }
    }
}

/// Returns a sort key that puts `node2` before `node10`.
fn natural(name: &str) -> Vec<(u64, String)> {
    let mut out = Vec::new();
    let mut text = String::new();
    let mut digits = String::new();
    for c in name.chars().map(|c| c.to_ascii_lowercase()) {
        if c.is_ascii_digit() {
            digits.push(c);
            continue;
        }
        if !digits.is_empty() {
            out.push((digits.parse().unwrap_or(u64::MAX), std::mem::take(&mut text)));
            digits.clear();
        }
        text.push(c);
    }
    out.push((digits.parse().unwrap_or(0), text));
    // A pair compares its text first, so that words sort before numbers.
    out
}

fn read_nodes<'a>(input: &Input<'a>, implicit: &'a Implicit) -> Vec<Node<'a>> {
    let names: BTreeSet<&'a str> = input
        .cib
        .nodes
        .iter()
        .map(|n| n.name.as_str())
        .chain(input.nodes.keys().map(String::as_str))
        .chain(implicit.remotes.iter().map(String::as_str))
        .collect();
    let mut nodes: Vec<Node<'a>> =
        names.into_iter().map(|name| read_node(input, implicit, name)).collect();
    nodes.sort_by_cached_key(|n| {
        let key: Vec<(String, u64)> = natural(n.name).into_iter().map(|(d, t)| (t, d)).collect();
        (key, n.name.to_owned())
    });
    nodes
}

fn read_node<'a>(input: &Input<'a>, implicit: &Implicit, name: &'a str) -> Node<'a> {
    let configured = input.cib.node(name);
    let transient = input.status.nodes.get(name).map(|s| &s.attrs);
    let view = if input.recorded.is_none() && implicit.remotes.contains(name) {
        Some(
            input
                .status
                .remote_view(name, |member| input.nodes.get(member).is_some_and(|v| v.online)),
        )
    } else {
        input.nodes.get(name).copied()
    };
    let mut node = Node {
        name,
        id: configured.map_or(0, |c| c.id),
        kind: NodeKind::Cluster,
        online: view.is_some_and(|v| v.online),
        clean: view.is_none_or(|v| v.clean),
        pending: view.is_some_and(|v| v.pending),
        standby: false,
        maintenance: false,
        leaving: false,
        fence: input.recorded.and_then(|r| r.fence.get(name).cloned()),
        unseen: false,
        reset: false,
        was_fenced: false,
        discovery: true,
        read: false,
        permanent: configured.map(|c| &c.attributes),
        capacity: configured.map(|c| &c.utilization),
        transient,
        load: 0,
    };
    let on = |name: &str| node.attribute(name).and_then(parse_bool).unwrap_or(false);
    let leaving = node.attribute("shutdown").is_some_and(|v| v != "0");
    // The attributes of a node without recorded state are ignored. Such a node is offline in any
    // case.
    let told = node.online
        || input.recorded.is_none_or(|r| r.records.iter().any(|seen| seen.name == name));
    let standby = told && on("standby") || (leaving && input.recorded.is_none());
    node.maintenance = told && on("maintenance");
    node.standby = standby;
    node.leaving = leaving;
    node
}

/// Records where members of collections are active.
fn note_places(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if matches!(model.rscs[r].kind, Kind::Primitive) {
            continue;
        }
        let mut places: Vec<NodeIx> = Vec::new();
        for leaf in model.leaves(r) {
            for seen in &model.rscs[leaf].active {
                if !places.contains(&seen.node) {
                    places.push(seen.node);
                }
            }
        }
        model.rscs[r].now.places = places;
    }
}

/// Records the monitors that run. Instances of an anonymous clone share a history, which belongs to
/// the active instance.
fn note_monitors(model: &mut Model<'_>) {
    for r in 0..model.rscs.len() {
        if !matches!(model.rscs[r].kind, Kind::Primitive) {
            continue;
        }
        let (key, alike) = (model.key(r), model.collective_of_instances(r) != r);
        let mut running = Vec::new();
        for (n, node) in model.nodes.iter().enumerate() {
            let here = || model.rscs[r].active.iter().any(|a| a.node == n);
            if !node.online || (alike && !here()) {
                continue;
            }
            let history = model.status.nodes.get(node.name).and_then(|s| s.resources.get(&key));
            let intervals = history.into_iter().flat_map(|h| h.monitors.keys());
            running.extend(intervals.map(|ms| (n, "monitor".to_owned(), *ms)));
        }
        model.rscs[r].now.recurring = running;
    }
}

/// Records a reason for each active resource that is in the status but not in the configuration.
fn orphans(model: &mut Model<'_>, input: &Input<'_>) {
    for (name, status) in &input.status.nodes {
        for (id, history) in &status.resources {
            let active = history.role.is_some_and(|r| r != Role::Stopped);
            if active && ![id, split_key(id).0].iter().any(|id| model.by_id.contains_key(id)) {
                model.reasons.push(Reason {
                    resource: id.clone(),
                    node: Some(name.clone()),
                    code: "orphan".to_owned(),
                    text: "active but not configured: its agent is not known any more, so it is left alone".to_owned(),
                    score: None,
                    by: None,
                });
            }
        }
    }
}
