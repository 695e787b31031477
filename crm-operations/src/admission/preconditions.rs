//! Makes sure that the copies on which a change counts are there when it gives up another one.
//!
//! A node that has died counts as online for some seconds, and its last report stays. So one of
//! those nodes has to answer now. And the entry holds only while the replicas do not get worse.

use super::Inspect;
use crate::named;
use crate::record::active_on;
use crm_core::cib::{Replica, Volume};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{FoundReplica, NoReport};
use crm_core::store::{Command, Decision, State};
use std::collections::BTreeSet;
use std::slice::from_ref;

/// Returns the nodes whose replica leaves a volume, or becomes far.
fn leaving(old: &Volume, new: Option<&Volume>) -> BTreeSet<String> {
    let stays = |had: &Replica| {
        let is_as_near = |new: &Volume| old.far.contains(&had.node) || !new.far.contains(&had.node);
        new.is_some_and(|new| new.replicas.contains(had) && is_as_near(new))
    };
    old.replicas.iter().filter(|had| !stays(had)).map(|had| had.node.clone()).collect()
}

/// Returns the nodes whose data an entry lets others overwrite.
fn overwritten(entry: &Command, name: &str) -> BTreeSet<String> {
    let parts = if let Command::All(all) = entry { all.as_slice() } else { from_ref(entry) };
    let node = |part: &Command| match part {
        Command::DecideReplica { volume, node, decision: Decision::GiveUp | Decision::Take }
            if volume == name =>
        {
            Some(node.clone())
        }
        _ => None,
    };
    parts.iter().filter_map(node).collect()
}

/// Returns whether a standby is about to stop a replica, while one of the `lost` nodes could go on.
fn is_drained(state: &State, volume: &Volume, node: &str, lost: &BTreeSet<String>) -> bool {
    let manager = named::manager(&state.cib, &volume.name);
    let active = manager.map(|id| active_on(state, id)).unwrap_or_default();
    let goes_on = |other: &String| active.contains(&other.as_str()) && !state.in_standby(other);
    state.in_standby(node)
        && active.contains(&node)
        && !volume.options.auto_promote()
        && lost.iter().any(goes_on)
}

/// Refuses to give up a good copy on the `lost` nodes if no other one can be read now.
fn keep_one_in_reach(
    state: &State,
    [old, new]: [&Volume; 2],
    lost: &BTreeSet<String>,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &old.name;
    let recorded = state.up_to_date(name);
    let is_whole = |found: &FoundReplica| found.day0 == old.day0 && found.consistent;
    let has_all =
        |found: &FoundReplica| is_whole(found) && found.checkpoint >= state.checkpoint(name);
    let mut trouble = None;
    for on in new.near().filter(|on| recorded.contains(&on.node)) {
        let is_new = !old.replicas.contains(on);
        if lost.contains(&on.node) && !is_new {
            continue;
        }
        let (code, why) = match inspect(on) {
            // Only another path of the same disk has the data.
            Ok(disk) if is_new && !disk.replica.as_ref().is_some_and(has_all) => continue,
            Err(_) if is_new => continue,
            Err(NoReport::Silent(why)) => (Code::Unavailable, why),
            Err(NoReport::Unreadable(why)) => (Code::DataLoss, why),
            Ok(_) if is_drained(state, old, &on.node, lost) => {
                (Code::Unavailable, format!("{} is going into standby", on.node))
            }
            Ok(_) => return Ok(()),
        };
        trouble = Some((code, why, &on.node));
    }
    let Some((code, why, other)) = trouble else { return Ok(()) };
    // A stopped replica reports no disk, and an old one has its metadata in files.
    let is_good = |on: &&Replica| {
        inspect(on).is_ok_and(|disk| {
            disk.replica.as_ref().map_or_else(|| state.has_good_copy(old, on), is_whole)
        })
    };
    let mut going = old.near().filter(|on| lost.contains(&on.node) && recorded.contains(&on.node));
    going.find(is_good).map_or(Ok(()), |Replica { node, .. }| {
        let why = format!(
            "nothing was changed: {node} may have the only good copy of {name}, because the one on {other} is not available: {why}"
        );
        let remedy = format!("first bring that one back, or replace it: crm volume status {name}");
        Err(Refusal::new(code, why).about(name).about(node).remedy(remedy))
    })
}

/// The copies of one volume that an entry gives up.
struct Loss<'a> {
    old: &'a Volume,
    /// `None`: it is deleted, or rolled back.
    new: Option<Volume>,
    nodes: BTreeSet<String>,
}

/// An older member does not know preconditions, so there are none below that level.
fn losses<'a>(state: &'a State, entry: &Command) -> Vec<Loss<'a>> {
    let cib = state.cib_after(entry);
    let loss = |old: &'a Volume| {
        let new = cib.as_ref().map_or(Some(old), |cib| cib.volume(&old.name));
        let new = new.filter(|new| new.day0 == old.day0);
        let nodes = &leaving(old, new) | &overwritten(entry, &old.name);
        (!nodes.is_empty()).then(|| Loss { old, new: new.cloned(), nodes })
    };
    state.cib.volumes.iter().filter(|_| state.has_ids()).filter_map(loss).collect()
}

/// Returns an entry that is stale if the replicas of a volume have got worse since `state`, and it
/// gives up a copy of that volume.
#[must_use]
pub fn as_of(state: &State, entry: Command) -> Command {
    let require = |loss: Loss<'_>| Command::Require(state.precondition(loss.old, loss.nodes));
    let needed = Vec::from_iter(losses(state, &entry).into_iter().map(require));
    match entry {
        _ if needed.is_empty() => entry,
        Command::All(all) => Command::All([all, needed].concat()),
        _ => Command::All([vec![entry], needed].concat()),
    }
}

/// Checks that the volumes of an entry keep a copy, and returns it with its preconditions.
pub(super) fn added(
    state: &State,
    entry: Command,
    inspect: Inspect<'_>,
) -> Result<Command, Refusal> {
    for Loss { old, new, nodes } in losses(state, &entry) {
        new.map_or(Ok(()), |new| keep_one_in_reach(state, [old, &new], &nodes, inspect))?;
    }
    Ok(as_of(state, entry))
}
