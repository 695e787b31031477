//! Writes the status: the nodes' states, transient attributes and operation histories.

use crate::lrm::{Exec, OpRecord, RscRecord};
use crate::status::NodeView;
use crate::xml::Tag;
use crate::xml::document::Document;
use std::collections::BTreeMap;

/// The planner named in operations that no known plan has ordered.
const NO_PLANNER: &str = "00000000-0000-0000-0000-000000000000";

pub(super) fn section(document: &Document) -> Tag {
    let ids: BTreeMap<&str, u64> =
        document.cib.nodes.iter().map(|n| (n.name.as_str(), n.id)).collect();
    let mut out = Tag::new("status");
    for (name, id) in ids {
        let view = document.nodes.get(name).copied().unwrap_or(NodeView::GONE);
        let mut state = state(id, name, view);
        if let Some(status) = document.status.nodes.get(name) {
            let shown = status.attrs.iter().filter(|(name, _)| !is_internal(name));
            let pairs = shown.map(|(name, value)| {
                let pair = format!("status-{id}-{}", name.replace(['#', ':', ' '], "."));
                Tag::new("nvpair").with("id", pair).with("name", name).with("value", value)
            });
            let pairs: Vec<Tag> = pairs.collect();
            if !pairs.is_empty() {
                let set = Tag::new("instance_attributes").with("id", format!("status-{id}"));
                let group = Tag::new("transient_attributes").with("id", id);
                state.children.push(group.containing([set.containing(pairs)]));
            }
        }
        let record = document.records.iter().find(|record| record.name == name);
        let resources = record.into_iter().flat_map(|record| &record.resources);
        let resources = resources.map(|record| history(record, name));
        let resources = Tag::new("lrm_resources").containing(resources);
        state.children.push(Tag::new("lrm").with("id", id).containing([resources]));
        out.children.push(state);
    }
    if !document.status.tickets.is_empty() {
        let ticket = |(id, ticket): (&String, &crate::status::Ticket)| {
            Tag::new("ticket_state")
                .with("id", id)
                .with("granted", ticket.granted)
                .with("standby", ticket.standby)
        };
        out.children
            .push(Tag::new("tickets").containing(document.status.tickets.iter().map(ticket)));
    }
    out
}

/// Writes how membership sees a node.
fn state(id: u64, name: &str, view: NodeView) -> Tag {
    let member = view.online || view.pending;
    // A lost node was expected to stay; one that is known to run nothing has left.
    let (join, expected) = if view.online || !(view.clean || view.pending) {
        ("member", "member")
    } else {
        ("down", "down")
    };
    Tag::new("node_state")
        .with("id", id)
        .with("uname", name)
        .with("in_ccm", member)
        .with("crmd", if view.online { "online" } else { "offline" })
        .with("join", join)
        .with("expected", expected)
}

fn history(record: &RscRecord, node: &str) -> Tag {
    Tag::new("lrm_resource")
        .with("id", &record.id)
        .with("type", &record.agent.kind)
        .with("class", &record.agent.class)
        .maybe("provider", record.agent.provider.as_ref())
        .maybe("container", record.container.as_ref())
        .maybe("shutdown-lock", record.locked_s)
        .containing(record.ops.iter().map(|op| operation(op, node)))
}

fn operation(op: &OpRecord, node: &str) -> Tag {
    let (planner, plan) = op.transition.as_ref().map_or((NO_PLANNER, 0), |(p, n)| (p.as_str(), *n));
    let key = format!("0:{plan}:{}:{planner}", op.expected_rc.unwrap_or(-1));
    let code = code(op.exec);
    let magic = op.transition.as_ref().map(|_| format!("{code}:{};{key}", op.rc));
    let mut tag = Tag::new("lrm_rsc_op")
        .with("id", &op.id)
        .with("operation_key", &op.key)
        .with("operation", &op.op)
        .with("crm_feature_set", FEATURE_SET)
        .with("transition-key", key)
        .maybe("transition-magic", magic)
        .with("exit-reason", &op.reason)
        .with("on_node", node)
        .with("call-id", op.call_id)
        .with("rc-code", op.rc)
        .with("op-status", code)
        .with("interval", op.interval_ms)
        .maybe("last-rc-change", op.changed_s)
        .maybe("op-digest", op.digest.as_ref());
    if let Some((source, target)) = &op.peer {
        tag = tag.with("migrate_source", source).with("migrate_target", target);
    }
    for (list, digest, values) in [
        ("op-force-restart", "op-restart-digest", &op.restart),
        ("op-secure-params", "op-secure-digest", &op.secure),
    ] {
        if let Some((names, value)) = values {
            tag = tag.with(list, names).with(digest, value);
        }
    }
    tag
}

/// Returns the code that [`Exec::from_code`] reads.
const fn code(exec: Exec) -> i32 {
    match exec {
        Exec::Pending => -1,
        Exec::Done => 0,
        Exec::Cancelled => 1,
        Exec::Timeout => 2,
        Exec::NotSupported => 3,
        Exec::Error => 4,
        Exec::ErrorHard => 5,
        Exec::ErrorFatal => 6,
        Exec::NotInstalled => 7,
        Exec::NotConnected => 8,
        Exec::Invalid => 9,
    }
}

/// The feature set that Pacemaker 2.1.5 writes. Its tools refuse documents with a newer one.
pub const FEATURE_SET: &str = "3.16.1";

/// Returns whether the cluster keeps this node attribute for itself. `#health` attributes are set
/// by agents.
#[must_use]
pub fn is_internal(attribute: &str) -> bool {
    attribute.starts_with('#') && !attribute.starts_with("#health")
}
