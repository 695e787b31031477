//! The status as the elements of Pacemaker's schema `crm_mon-2.25.rng`.

use crm_core::cib::{
    Bundle, BundleReplica, Constraint, LocationTarget, Parts, Primitive, Resource, Role, Score,
    parse_duration_ms,
};
use crm_core::fencing::{Verb, Verdict};
use crm_core::status::OpResult;
use crm_core::xml::{FEATURE_SET, Tag, is_internal};
use crm_operations::status::picture::{
    CloneRow, GroupRow, NodeKind, NodeRow, NodeState, Picture, Prim, Tree, exec_word, rc_word,
    role_word,
};
use crm_operations::status::scene::of_reply as document;
use crm_operations::time::long as time;
use jiff::tz::TimeZone;
use std::collections::BTreeMap;

/// Returns all sections.
pub(super) fn parts(picture: &Picture<'_>, zone: &TimeZone) -> Vec<Tag> {
    let mut out = vec![
        summary(picture, zone),
        Tag::new("nodes").containing(picture.nodes.iter().map(|row| node(picture, row))),
        Tag::new("resources").containing(resources(picture)),
        attributes(picture),
        history(picture, zone),
    ];
    if !picture.failures.is_empty() {
        let failure = |(node, result): &(&str, &OpResult)| failure(node, result, zone);
        out.push(Tag::new("failures").containing(picture.failures.iter().map(failure)));
    }
    out.push(Tag::new("fence_history").with("status", 0).containing(fencing(picture, "*", zone)));
    let tickets = &picture.reply.state.status.tickets;
    if !tickets.is_empty() {
        let ticket = |(id, ticket): (&String, &crm_core::status::Ticket)| {
            Tag::new("ticket")
                .with("id", id)
                .with("status", if ticket.granted { "granted" } else { "revoked" })
                .with("standby", ticket.standby)
        };
        out.push(Tag::new("tickets").containing(tickets.iter().map(ticket)));
    }
    let bans = bans(picture, zone);
    if !bans.is_empty() {
        out.push(Tag::new("bans").containing(bans));
    }
    out
}

fn id(picture: &Picture<'_>, node: &str) -> u64 {
    picture.nodes.iter().find(|row| row.name == node).map_or(0, |row| row.id)
}

fn summary(picture: &Picture<'_>, zone: &TimeZone) -> Tag {
    let reply = picture.reply;
    let dc = Tag::new("current_dc").with("present", reply.leader.is_some());
    let dc = match &reply.leader {
        Some(name) => dc
            .with("version", &reply.version)
            .with("name", name)
            .with("id", id(picture, name))
            .with("with_quorum", reply.may_run())
            .with(
                "mixed_version",
                picture.reply.state.builds.values().any(|b| b.version != reply.version),
            ),
        None => dc,
    };
    let last = reply.state.revisions.last();
    let change = Tag::new("last_change")
        .with(
            "time",
            last.filter(|l| l.when_ms > 0).map_or_else(String::new, |l| time(l.when_ms, zone)),
        )
        .with("user", last.map_or("", |l| &l.author))
        .with("client", last.map_or("", |l| &l.message))
        .with("origin", "");
    let (all, disabled) = picture.instances();
    let blocked = picture.resources.iter().flat_map(Tree::prims);
    let blocked = blocked.filter(|prim| is_blocked(picture, prim)).count();
    let timeout = |name: &str, default: u64| {
        picture.property(name).and_then(parse_duration_ms).unwrap_or(default)
    };
    let options = Tag::new("cluster_options")
        .with("stonith-enabled", reply.state.cib.fencing_enabled())
        .with("symmetric-cluster", picture.flag("symmetric-cluster", true))
        .with("no-quorum-policy", picture.property("no-quorum-policy").unwrap_or("stop"))
        .with("maintenance-mode", picture.flag("maintenance-mode", false))
        .with("stop-all-resources", picture.flag("stop-all-resources", false))
        .with("stonith-timeout-ms", timeout("stonith-timeout", 60_000))
        .with("priority-fencing-delay-ms", timeout("priority-fencing-delay", 0));
    Tag::new("summary").containing([
        Tag::new("stack").with("type", "crm"),
        dc,
        Tag::new("last_update").with("time", time(reply.now_ms, zone)),
        change,
        Tag::new("nodes_configured").with("number", picture.nodes.len()),
        Tag::new("resources_configured")
            .with("number", all)
            .with("disabled", disabled)
            .with("blocked", blocked),
        options,
    ])
}

fn node(picture: &Picture<'_>, row: &NodeRow) -> Tag {
    let up = matches!(row.state, NodeState::Online);
    let status = picture.reply.state.status.nodes.get(&row.name);
    let attrs = status.into_iter().flat_map(|status| &status.attrs);
    let health: Vec<&str> =
        attrs.filter(|(name, _)| name.starts_with("#health")).map(|(_, v)| v.as_str()).collect();
    let health = ["red", "yellow"].into_iter().find(|colour| health.contains(colour));
    Tag::new("node")
        .with("name", &row.name)
        .with("id", row.id)
        .with("online", up)
        .with("standby", row.standby)
        .with("standby_onfail", false)
        .with("maintenance", row.maintenance || picture.flag("maintenance-mode", false))
        .with("pending", row.state == NodeState::Pending)
        .with("unclean", row.state == NodeState::Unclean)
        .with("health", health.unwrap_or("green"))
        .with("feature_set", FEATURE_SET)
        .with("shutdown", false)
        .with("expected_up", row.state != NodeState::Offline)
        .with("is_dc", row.leader)
        .with("resources_running", row.running)
        .with("type", if row.kind == NodeKind::Member { "member" } else { "remote" })
}

/// Returns the elements of all resources.
pub(crate) fn resources(picture: &Picture<'_>) -> Vec<Tag> {
    picture.resources.iter().map(|top| resource(picture, top)).collect()
}

/// Returns the element of a resource, with what it contains.
pub(crate) fn resource(picture: &Picture<'_>, top: &Tree<'_>) -> Tag {
    match top {
        Tree::Prim(prim) => instance(picture, prim, &prim.active),
        Tree::Group(row @ GroupRow { bundle: Some(config), .. }) => bundle(picture, row, config),
        Tree::Group(row) => {
            let members = row.members.iter().map(|prim| instance(picture, prim, &prim.active));
            group(row.id, row.members.len(), row.flags).containing(members)
        }
        Tree::Clone(row) => clone(picture, row),
    }
}

fn bundle(picture: &Picture<'_>, row: &GroupRow<'_>, bundle: &Bundle) -> Tag {
    let find = |wanted: &Primitive| row.members.iter().find(|p| p.primitive.id == wanted.id);
    let replica = |(number, parts): (usize, &BundleReplica)| {
        let ip = parts.ip.iter().map(|(_, ip)| ip);
        let around = ip.chain([&parts.container]).chain(&parts.connection).filter_map(find);
        let inside = bundle.child.as_ref().and_then(find).zip(parts.connection.as_ref()).map(
            |(prim, node)| {
                let active = prim.role_on(&node.id).map(|role| (node.id.clone(), role));
                instance(picture, prim, active.as_slice())
            },
        );
        let all = around.map(|prim| instance(picture, prim, &prim.active)).chain(inside);
        Tag::new("replica").with("id", number).containing(all)
    };
    Tag::new("bundle")
        .with("id", row.id)
        .with("type", bundle.container.engine.name())
        .with("image", bundle.container.attrs.get("image").unwrap_or_default())
        .with("unique", bundle.replicas_per_host() > 1)
        .with("managed", row.flags.managed && !row.flags.maintenance)
        .with("failed", row.members.iter().any(|prim| !prim.failed.is_empty()))
        .containing(Parts::of(bundle).replicas.iter().enumerate().map(replica))
}

fn group(id: &str, members: usize, flags: crm_operations::status::picture::Flags) -> Tag {
    Tag::new("group")
        .with("id", id)
        .with("number_resources", members)
        .with("managed", flags.managed && !flags.maintenance)
        .with("disabled", flags.disabled)
}

fn clone(picture: &Picture<'_>, row: &CloneRow<'_>) -> Tag {
    let unique = !row.numbered.is_empty();
    let mut out = Tag::new("clone")
        .with("id", &row.clone.id)
        .with("multi_state", row.clone.promotable())
        .with("unique", unique)
        .with("managed", row.flags.managed && !row.flags.maintenance)
        .with("disabled", row.flags.disabled)
        .with("failed", row.members.iter().any(|prim| !prim.failed.is_empty()))
        .with("failure_ignored", false);
    let mut nodes: Vec<Option<&str>> = row.touched().into_iter().map(Some).collect();
    nodes.resize(nodes.len().max(row.instances), None);
    for (number, node) in nodes.into_iter().enumerate() {
        let members = row.numbered.get(number).unwrap_or(&row.members).iter().map(|prim| {
            let active = |node: &str| Some((node.to_owned(), prim.role_on(node)?));
            let active: Vec<(String, Role)> = node.and_then(active).into_iter().collect();
            instance(picture, prim, if unique { &prim.active } else { &active })
        });
        match &*row.clone.child {
            Resource::Group(inner) => {
                let id = format!("{}:{number}", inner.id);
                let inner = group(&id, inner.members.len(), row.flags);
                out.children.push(inner.containing(members));
            }
            _ => out.children.extend(members),
        }
    }
    out
}

/// Returns whether the cluster leaves the resource alone after a failed stop: without fencing it
/// cannot be recovered.
fn is_blocked(picture: &Picture<'_>, prim: &Prim<'_>) -> bool {
    let id = &prim.primitive.id;
    let histories = picture.reply.state.status.nodes.values().filter_map(|n| n.resources.get(id));
    let mut failures = histories.filter_map(|history| history.failure.as_ref());
    !picture.reply.state.cib.fencing_enabled() && failures.any(|failure| failure.op == "stop")
}

fn instance(picture: &Picture<'_>, prim: &Prim<'_>, active: &[(String, Role)]) -> Tag {
    let role = active.iter().map(|(_, role)| *role).max().unwrap_or(Role::Stopped);
    let node = |(name, _): &(String, Role)| {
        let line = picture.reply.nodes.get(name);
        let cached = line.is_none_or(|line| !line.online);
        Tag::new("node").with("name", name).with("id", id(picture, name)).with("cached", cached)
    };
    let failed = match active {
        [] => prim.active.is_empty() && !prim.failed.is_empty(),
        _ => active.iter().any(|(node, _)| prim.failed.contains(node)),
    };
    Tag::new("resource")
        .with("id", &prim.primitive.id)
        .with("resource_agent", &prim.primitive.agent)
        .with("role", role_word(role))
        .maybe("target_role", prim.target_role)
        .with("active", !active.is_empty())
        .with("orphaned", prim.orphaned)
        .with("blocked", is_blocked(picture, prim))
        .with("managed", prim.flags.managed && !prim.flags.maintenance)
        .with("failed", failed)
        .with("failure_ignored", false)
        .with("nodes_running_on", active.len())
        .containing(active.iter().map(node))
}

fn attributes(picture: &Picture<'_>) -> Tag {
    let state = &picture.reply.state;
    let node = |node: &crm_core::cib::Node| {
        let permanent = node.attributes.pairs.iter();
        let permanent = permanent.map(|p| (p.name.as_str(), p.value.as_deref().unwrap_or("")));
        let transient = state.status.nodes.get(&node.name).into_iter().flat_map(|s| &s.attrs);
        let transient = transient.map(|(name, value)| (name.as_str(), value.as_str()));
        let shown = |(name, _): &(&str, &str)| {
            !is_internal(name) && !matches!(*name, "standby" | "maintenance")
        };
        let all: BTreeMap<&str, &str> = permanent.chain(transient).filter(shown).collect();
        let pair = |(name, value)| Tag::new("attribute").with("name", name).with("value", value);
        Tag::new("node").with("name", &node.name).containing(all.into_iter().map(pair))
    };
    Tag::new("node_attributes").containing(state.cib.nodes.iter().map(node))
}

fn history(picture: &Picture<'_>, zone: &TimeZone) -> Tag {
    let cib = &picture.reply.state.cib;
    let mut out = Tag::new("node_history");
    for record in document(picture.reply).records {
        let mut node = Tag::new("node").with("name", &record.name);
        for resource in &record.resources {
            let count = picture.counts.iter();
            let count = { count }.find(|c| c.node == record.name && c.resource == resource.id);
            let threshold = count.map_or("1000000", |count| count.threshold);
            let threshold = Score::parse(threshold).map_or(1_000_000, |score| score.value().max(0));
            let mut tag = Tag::new("resource_history")
                .with("id", &resource.id)
                .with("orphan", cib.primitive(&resource.id).is_none())
                .with("migration-threshold", threshold);
            if let Some(count) = count {
                let failures = if count.fatal { 1_000_000 } else { count.count };
                tag = tag
                    .with("fail-count", failures)
                    .with("last-failure", time(count.last_ms, zone));
            }
            for op in &resource.ops {
                let interval = (op.interval_ms > 0).then(|| format!("{}ms", op.interval_ms));
                let changed = op.changed_s.filter(|at| *at > 0);
                tag.children.push(
                    Tag::new("operation_history")
                        .with("call", op.call_id)
                        .with("task", &op.op)
                        .maybe("interval", interval)
                        .maybe("last-rc-change", changed.map(|at| time(at * 1000, zone)))
                        .with("rc", op.rc)
                        .with("rc_text", rc_word(op.rc)),
                );
            }
            node.children.push(tag);
        }
        out.children.push(node);
    }
    out
}

fn failure(node: &str, result: &OpResult, zone: &TimeZone) -> Tag {
    Tag::new("failure")
        .with("op_key", format!("{}_{}_{}", result.resource, result.op, result.interval_ms))
        .with("node", node)
        .with("exitstatus", rc_word(result.rc))
        .with("exitreason", result.reason.trim())
        .with("exitcode", result.rc.max(0))
        .with("call", result.call_id)
        .with("status", exec_word(result.status))
        .with("last-rc-change", time(result.when_ms, zone))
        .with("queued", 0)
        .with("exec", result.exec_ms)
        .with("interval", result.interval_ms)
        .with("task", &result.op)
}

/// Returns the results of fencing for a node, or for all (`*`), the newest first.
pub(crate) fn fencing(picture: &Picture<'_>, target: &str, zone: &TimeZone) -> Vec<Tag> {
    let records = picture.reply.state.fencing.history.records();
    let of = |record: &&crm_core::fencing::Record| target == "*" || record.target == target;
    let event = |record: &crm_core::fencing::Record| {
        let tag = Tag::new("fence_event");
        let (tag, delegate) = match &record.verdict {
            Verdict::Confirmed(evidence) => (tag.with("status", "success"), evidence.by.last()),
            Verdict::Failed { why } => {
                (tag.with("status", "failed").with("exit-reason", why), None)
            }
        };
        tag.maybe("delegate", delegate)
            .with("action", Verb::from(record.action).word())
            .with("target", &record.target)
            .with("client", "crmd")
            .with("origin", &record.origin)
            .with("completed", time(record.ended_ms, zone))
    };
    let mut out: Vec<Tag> = records.filter(of).map(event).collect();
    out.reverse();
    out
}

fn bans(picture: &Picture<'_>, zone: &TimeZone) -> Vec<Tag> {
    let ban = |constraint: &Constraint| {
        let Constraint::Location(location) = constraint else { return None };
        let (LocationTarget::Resource(id) | LocationTarget::Pattern(id)) = &location.target else {
            return None;
        };
        let promoted = location.role == Some(Role::Promoted);
        (location.score < Score::ZERO).then(|| {
            Tag::new("ban")
                .with("id", &location.id)
                .with("resource", id)
                .with("node", &location.node)
                .with("weight", location.score.value())
                .with("promoted-only", promoted)
                .with("master_only", promoted)
        })
    };
    let state = &picture.reply.state;
    let facts = crm_core::xml::Facts {
        status: Some(&state.status),
        now_ms: crm_host::wall_ms(),
        utc_offset_s: zone.to_offset(jiff::Timestamp::now()).seconds(),
        coordinator: None,
    };
    state.cib.evaluated(facts).constraints.iter().filter_map(ban).collect()
}
