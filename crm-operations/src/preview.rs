//! Predicts what the cluster would do if a configuration were committed. It runs the daemon's
//! policy engine on the daemon's last status.

use crate::admission::wishes::defer_moves;
use crate::status::scene::{of_reply, situation};
use crm_core::cib::{Cib, Replica, Role, pool_of, show_size};
use crm_core::operation::Relocation;
use crm_core::plan::Plan;
use crm_core::refusal::Refusal;
use crm_core::report::StatusReply;
use crm_core::storage::Purpose;
use crm_core::store::State;
use crm_policy::forecast::{Forecast, WANTED, forecast};
use crm_policy::plan::plan_in;
use std::collections::BTreeSet;

fn plan(status: &StatusReply, cib: &Cib) -> Plan {
    let mut seen = status.state.status.clone();
    seen.removed = status.state.removed(cib, &seen);
    plan_in(&situation(status), cib, &seen, status.now_ms)
}

/// Returns the lines of the plan for `cib`.
#[must_use]
pub fn actions(status: &StatusReply, cib: &Cib) -> Vec<String> {
    plan(status, cib).summary
}

/// Predicts where `cib` leads, over all the plans that this takes.
#[must_use]
pub fn future(status: &StatusReply, cib: &Cib) -> Forecast {
    let mut document = of_reply(status);
    document.status.removed = status.state.removed(cib, &status.state.status);
    document.cib = cib.clone();
    forecast(document)
}

/// Returns what `cib` does to the disks in pools, in one line for each.
#[must_use]
pub fn disks(state: &State, cib: &Cib) -> Vec<String> {
    let mut cib = cib.clone();
    let moved = |one: Relocation| {
        let Relocation { volume, from, to } = one;
        let from = from.node;
        let to = to.node;
        format!("Copy {volume} to {to}, and then remove its replica from {from}")
    };
    let mut lines = Vec::from_iter(defer_moves(state, &mut cib).into_iter().map(moved));
    let mut staying = BTreeSet::new();
    for volume in &cib.volumes {
        let (name, size) = (&volume.name, show_size(volume.size_bytes));
        for Replica { node, disk } in &volume.replicas {
            let Some((pool, _)) = pool_of(&cib.pools, node, disk) else { continue };
            staying.insert((node, disk));
            let Some(known) = state.storage.disk(node, disk) else {
                let pool = &pool.name;
                lines.push(format!(
                    "Make a disk of {size} for {name} on {node}, in the pool {pool}"
                ));
                continue;
            };
            if matches!(known.purpose, Purpose::Kept(_)) {
                lines.push(format!("Use the disk of {name} again that {node} has kept"));
            }
            if known.size_bytes < volume.size_bytes {
                let old = show_size(known.size_bytes);
                lines.push(format!("Enlarge the disk of {name} on {node} from {old} to {size}"));
            }
        }
    }
    // The log forgets the disks of a node that leaves the configuration.
    for (node, own) in state.storage.disks.iter().filter(|(node, _)| cib.node(node).is_some()) {
        for (path, disk) in own.iter().filter(|(_, disk)| disk.purpose == Purpose::Replica) {
            if !staying.contains(&(node, path)) {
                let name = &disk.volume;
                lines.push(match cib.volume(name) {
                    Some(_) => {
                        format!("Keep the disk of {name} on {node} for a day, then remove it")
                    }
                    None => format!("Keep the disk of {name} on {node} until you discard it"),
                });
            }
        }
    }
    lines
}

/// Checks that the new and larger disks of `cib` fit into their pools.
///
/// # Errors
/// The refusal that a commit would get.
pub fn room(state: &State, cib: &Cib) -> Result<(), Refusal> {
    if cib.volumes == state.cib.volumes {
        return Ok(());
    }
    crate::storage::placing::room(state, cib)
}

/// Returns a text about what the cluster will do because of a new configuration; empty if it does
/// nothing.
#[must_use]
pub fn consequences(status: &StatusReply, cib: &Cib) -> String {
    let planned = actions(status, &status.state.cib);
    let new = actions(status, cib).into_iter().filter(|line| !planned.contains(line));
    let lines: String = new.map(|line| format!("\n  {}", line.trim_start())).collect();
    if lines.is_empty() { lines } else { format!("the cluster will:{lines}") }
}

/// Returns a primitive that `cib` would start or promote, and that now has no place for that.
#[must_use]
pub(crate) fn gain(status: &StatusReply, cib: &Cib) -> Option<String> {
    let served = |plan: &Plan| -> BTreeSet<(String, bool)> {
        let placed = plan.placements.iter().filter(|p| p.node.is_some() && p.role != Role::Stopped);
        let roles = placed.flat_map(|p| [(p, false), (p, p.role == Role::Promoted)]);
        roles.map(|(p, promoted)| (p.instance.resource.clone(), promoted)).collect()
    };
    let now = served(&status.plan);
    served(&plan(status, cib)).into_iter().find(|one| !now.contains(one)).map(|(id, _)| id)
}

/// Returns the primitives that run now and would stop as a side effect of `cib`: it still has
/// them, and does not ask for their stop.
#[must_use]
pub fn side_effects(status: &StatusReply, cib: &Cib) -> Vec<String> {
    let serving = status.plan.placements.iter().filter(|p| p.node.is_some() && !p.now.is_empty());
    let mut ids: BTreeSet<&str> = serving.map(|p| p.instance.resource.as_str()).collect();
    if ids.is_empty() {
        return Vec::new();
    }
    let after = plan(status, cib);
    for placement in after.placements.iter().filter(|p| p.node.is_some() && p.role != Role::Stopped)
    {
        ids.remove(placement.instance.resource.as_str());
    }
    let asked = after.reasons.iter().filter(|reason| WANTED.contains(&reason.code.as_str()));
    let asked: BTreeSet<&str> = asked.map(|reason| reason.resource.as_str()).collect();
    let unasked = |id: &&str| {
        !asked.contains(id) && cib.top_of(id).is_some_and(|top| !asked.contains(top.id()))
    };
    ids.into_iter().filter(unasked).map(str::to_owned).collect()
}
