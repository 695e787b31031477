//! Guards the source of a volume that starts on the disks of a deleted one.
//!
//! The first sync copies the source over all other disks, so it must be one with all of the data.
//! These guards do not ensure that for every rename, nor if the only disk that the log knows as
//! complete has changed. `docs/tasks/git.md` warns of both.

use super::Inspect;
use super::restore::earlier;
use crm_core::cib::{Replica, Volume, pool_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::store::{Retired, State};

/// Returns whether a disk had all data of the volume with this day 0 when it was released, as far
/// as its node knows, and has not changed since.
fn is_untouched(day0: u64, replica: &Replica, inspect: Inspect<'_>) -> bool {
    inspect(replica).is_ok_and(|disk| disk.untouched == Some(day0) && !disk.lacks_data)
}

/// Returns whether a disk still has all data of a deleted volume.
pub(super) fn is_whole(old: &Retired, replica: &Replica, inspect: Inspect<'_>) -> bool {
    // The log names no disk if that of the primary had failed. Of two, only the other one is left.
    let is_last = old.complete.is_empty() && old.volume.replicas.len() == 2;
    old.volume.replicas.contains(replica)
        && (is_last || old.complete.contains(&replica.node))
        && is_untouched(old.volume.day0, replica, inspect)
}

/// Returns whether a node is to be the source of a volume, and has not started yet.
fn waits(state: &State, volume: &str, node: &str) -> bool {
    let known = state.replicas.get(volume);
    known.is_some_and(|known| known.first.contains(node) && !known.disks.contains_key(node))
}

/// Returns whether the disk of a replica was taken. For a source, that happens without a person
/// only if the disk was found whole.
fn is_taken(state: &State, volume: &str, node: &str) -> bool {
    state.replicas.get(volume).is_some_and(|known| known.takes.contains_key(node))
}

/// Refuses to take another disk for the source.
pub(crate) fn keep_disk(
    state: &State,
    volume: &Volume,
    new: &Replica,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let Replica { node, disk } = new;
    let is_source = waits(state, name, node) && is_taken(state, name, node);
    let Some(old) = earlier(state, volume).filter(|_| is_source) else { return Ok(()) };
    let others = volume.replicas.iter().filter(|replica| replica.node != *node);
    let others =
        others.filter(|r| old.volume.replicas.contains(r) && is_taken(state, name, &r.node));
    let best = others.min_by_key(|replica| !old.complete.contains(&replica.node));
    let Some(Replica { node: other, .. }) = best.filter(|_| !is_whole(old, new, inspect)) else {
        return Ok(());
    };
    let why = format!(
        "nothing was changed: {node} is to give its data of {name} to {other}, and {disk} does not have that data"
    );
    let which = if old.complete.contains(other) { "all of the data" } else { "older data" };
    let remedy = format!(
        "bring the former disk back; if it is lost, start {name}, run `crm volume promote {name} --force` on {other}, which has {which}, and try again"
    );
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

/// Refuses to put another replica before the source. The log would make that one the source.
pub(super) fn keep_order(
    state: &State,
    before: &Volume,
    after: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &before.name;
    let Some((source, next)) = before.near().next().zip(after.near().next()) else { return Ok(()) };
    let node = &source.node;
    if *node == next.node || before.day0 != after.day0 || !waits(state, name, node) {
        return Ok(());
    }
    let Some(old) = earlier(state, before) else { return Ok(()) };
    let has_data = is_taken(state, name, node) || is_whole(old, source, inspect);
    if !has_data || is_whole(old, next, inspect) {
        return Ok(());
    }
    let why = format!(
        "nothing was changed: {name} has come back with the data on {node}, and {} would overwrite it",
        next.node
    );
    let remedy = format!("keep {node} as the first replica until {name} has started");
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

/// Refuses a new volume whose source is behind another of its disks. That is about disks outside
/// the pools, whose volume had another name, or was forgotten by the log.
pub(super) fn begin_with_newest(
    state: &State,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let is_plain = |r: &&Replica| pool_of(&state.cib.pools, &r.node, &r.disk).is_none();
    let has_all = |replica: &&Replica| {
        let is_its = |volume: &&Volume| volume.replicas.contains(replica);
        let mut deleted = state.retired.iter().filter(|old| old.volume.day0 == new.day0);
        if let Some(renamed) = state.cib.volumes.iter().find(is_its) {
            state.up_to_date(&renamed.name).contains(&replica.node)
        } else if let Some(old) = deleted.rfind(|old| is_its(&&old.volume)) {
            is_whole(old, replica, inspect)
        } else {
            is_untouched(new.day0, replica, inspect)
        }
    };
    let good = Vec::from_iter(new.replicas.iter().filter(is_plain).filter(has_all));
    let mut sources = new.near().take(if new.assume_clean { usize::MAX } else { 1 });
    let Some((best, source)) = good.first().zip(sources.find(|r| !good.contains(r))) else {
        return Ok(());
    };
    let Replica { node, disk } = best;
    let why = format!(
        "nothing was changed: {disk} on {node} has the newest data, but {} would start with the data on {}",
        new.name, source.node
    );
    let remedy = format!("list {node} first, without `assume-clean`; --force gives its data up");
    Err(Refusal::new(Code::DataLoss, why).about(&new.name).about(node).remedy(remedy))
}
