//! Ties a change that gives up a copy to the state in which its guards have judged it.

use crm_core::cib::{Cib, Replica, Volume};
use crm_core::store::{Command, State};
use std::collections::BTreeSet;
use std::slice::from_ref;

/// Returns the nodes whose replica leaves a volume, or becomes far.
fn leaving(old: &Volume, cib: &Cib) -> BTreeSet<String> {
    let new = cib.volume(&old.name).filter(|new| new.day0 == old.day0);
    let stays = |had: &Replica| {
        let is_as_near = |new: &Volume| old.far.contains(&had.node) || !new.far.contains(&had.node);
        new.is_some_and(|new| new.replicas.contains(had) && is_as_near(new))
    };
    old.replicas.iter().filter(|had| !stays(had)).map(|had| had.node.clone()).collect()
}

/// Returns the entry with a precondition for each volume of which it gives up a copy.
pub(super) fn added(state: &State, entry: Command) -> Command {
    if !state.has_ids() {
        return entry;
    }
    let parts = if let Command::All(all) = &entry { all.as_slice() } else { from_ref(&entry) };
    let cib = state.cib_after(&entry);
    let needed = state.cib.volumes.iter().filter_map(|old| {
        let mut nodes = cib.as_ref().map(|cib| leaving(old, cib)).unwrap_or_default();
        nodes.extend(parts.iter().filter_map(|part| match part {
            Command::DecideReplica { volume, node, .. } if *volume == old.name => {
                Some(node.clone())
            }
            _ => None,
        }));
        (!nodes.is_empty()).then(|| Command::Require(state.precondition(old, nodes)))
    });
    let needed = Vec::from_iter(needed);
    match entry {
        _ if needed.is_empty() => entry,
        Command::All(all) => Command::All([all, needed].concat()),
        _ => Command::All([vec![entry], needed].concat()),
    }
}
