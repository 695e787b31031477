//! The problems of resources: those that do not serve, and those that fail.

use super::{Code, Problem, Severity, Subject};
use crate::status::picture::{Picture, Prim, Tree};
use crate::status::words::failure_words;
use crm_core::cib::Role;
use crm_core::status::split_key;
use jiff::tz::TimeZone;
use std::collections::BTreeMap;

/// A resource keeps crashing if it has failed this often on a node.
const CRASHES: u32 = 3;
/// That ends when it has not failed for this long, in milliseconds.
const CALM_MS: u64 = 600_000;
/// Until it has run this long since the last crash, it does not count as serving, in milliseconds.
const STEADY_MS: u64 = 30_000;

fn problem(code: Code, id: &str, text: String) -> Problem {
    Problem::new(code, Subject::Resource(id.to_owned()), text)
}

/// Returns whether the cluster has to keep a resource running.
fn wanted(picture: &Picture<'_>, prim: &Prim<'_>) -> bool {
    let flags = prim.flags;
    let device = prim.primitive.agent.class == "stonith";
    flags.managed
        && !flags.disabled
        && !flags.maintenance
        && !prim.orphaned
        && (!device || picture.reply.state.cib.fencing_enabled())
}

/// Returns the resources that should serve, and are not known to do so.
#[must_use]
pub fn services(picture: &Picture<'_>) -> Vec<Problem> {
    if picture.flag("maintenance-mode", false) {
        return Vec::new();
    }
    let mut out = Vec::new();
    for top in &picture.resources {
        let promotable = matches!(top, Tree::Clone(row) if row.clone.promotable());
        for prim in top.prims().filter(|prim| wanted(picture, prim)) {
            let kept = prim.target_role.is_some_and(|role| {
                role.eq_ignore_ascii_case("unpromoted") || role.eq_ignore_ascii_case("slave")
            });
            out.extend(service(prim, promotable && !kept));
        }
    }
    out
}

fn service(prim: &Prim<'_>, promoted: bool) -> Option<Problem> {
    let enough = |(_, role): &&(String, Role)| !promoted || *role == Role::Promoted;
    if prim.serving().any(|place| enough(&place)) {
        return None;
    }
    let (code, what) = match prim.active.iter().find(enough) {
        Some((node, _)) if prim.unsure.contains_key(node) => {
            (Code::ResourceUnknown, format!("not known to run (last seen on {node})"))
        }
        Some((node, _)) => {
            (Code::ResourceStopped, format!("not recovered after a failure on {node}"))
        }
        None if prim.active.is_empty() => (Code::ResourceStopped, "not running".to_owned()),
        None => (Code::ResourceUnpromoted, "promoted nowhere".to_owned()),
    };
    let id = &prim.primitive.id;
    let problem = problem(code, id, format!("resource {id}: {what}"));
    Some(problem.severity(Severity::Critical).remedy(format!("crm why {id}")))
}

/// Returns the failures that are not cleaned up.
pub(super) fn failures(picture: &Picture<'_>, zone: &TimeZone) -> Vec<Problem> {
    let reply = picture.reply;
    let prims = picture.resources.iter().flat_map(Tree::prims);
    let prims: BTreeMap<&str, &Prim<'_>> = prims.map(|p| (p.primitive.id.as_str(), p)).collect();
    let mut out = Vec::new();
    for (node, failure) in &picture.failures {
        let key = &failure.resource;
        let id = split_key(key).0;
        let history = reply.state.status.nodes.get(*node).and_then(|n| n.resources.get(key));
        let times = history.filter(|h| !h.start_failed).map_or(0, |h| h.fail_count);
        let ago_ms = reply.now_ms.saturating_sub(failure.when_ms);
        let last = failure_words(node, failure, zone);
        let cleanup = format!("crm resource cleanup {id}");
        let found = if times >= CRASHES && ago_ms < CALM_MS {
            let needed = prims.get(id).is_some_and(|p| wanted(picture, p) && only_on(p, node));
            let text =
                format!("{key} has failed {times} times on {node}, and does so again and again");
            problem(Code::ResourceCrashing, id, text)
                .critical_if(needed && ago_ms < STEADY_MS)
                .remedy(format!("repair the cause ({last}), then: {cleanup}"))
        } else {
            problem(Code::ResourceFailed, id, format!("{key} has failed on {node}"))
                .since(failure.when_ms)
                .remedy(format!("check the cause ({last}), then: {cleanup}"))
        };
        out.push(found);
    }
    out
}

/// Returns whether no other node provides what the resource provides on `node`.
fn only_on(prim: &Prim<'_>, node: &str) -> bool {
    let here = prim.role_on(node).unwrap_or(Role::Stopped);
    !prim.serving().any(|(other, role)| other != node && *role >= here)
}
