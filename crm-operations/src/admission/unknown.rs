//! Guards data on plain disks that the cluster knows nothing of, as after a reinstallation.
//!
//! A file may be old, so a path in it does not say that the data there may go. Neither does
//! `--force`, which holds for the whole file. The node takes such a disk only if it is blank. It
//! looks with the disk open, so this also holds for one that is out of reach at the commit.

use super::Inspect;
use super::source::{earlier, has_started, is_plain, last_user, waits};
use crm_core::cib::{Replica, Volume};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskContent, DiskReport};
use crm_core::store::{Command, Decision, State};

/// Returns the decision that has a node refuse a plain disk with any data.
pub(crate) fn only_if_blank(state: &State, volume: &str, own: &Replica) -> Option<Command> {
    (state.has_ids() && is_plain(state, own)).then(|| Command::DecideReplica {
        volume: volume.to_owned(),
        node: own.node.clone(),
        decision: Decision::Unseen,
    })
}

/// Returns that decision for each disk that a file gives to a volume, or no longer lists first, if
/// it may lose data. One of the `sources` loses only what lies beyond the size of its volume, where
/// the metadata goes: the file may be from before a resize.
pub(super) fn decisions(
    state: &State,
    new: &Volume,
    sources: &[&Replica],
    inspect: Inspect<'_>,
) -> Vec<Command> {
    let present = state.cib.volume(&new.name);
    // A replica that has started compares each other disk with its own.
    let joins = |own: &&Replica| {
        let steps_back = |present: &Volume| {
            present.near().next() == Some(own)
                && new.near().next() != Some(own)
                && waits(state, &new.name, &own.node)
        };
        is_plain(state, own)
            && present.is_none_or(|present| !present.replicas.contains(own) || steps_back(present))
            && !has_started(state, &new.name, &own.node)
    };
    let may_lose_data = |own: &&Replica| {
        let Ok(disk) = inspect(own) else { return true };
        // A file renames a volume. Its node notes how far the data goes when it releases the disk.
        let is_renamed =
            |old: &Volume| old.replicas.contains(own) && has_started(state, &old.name, &own.node);
        let stays = sources.contains(own)
            && (disk.bytes <= new.size_bytes || state.cib.volumes.iter().any(is_renamed));
        // The guards of deleted volumes know what an untouched disk holds, unless its volume has
        // never started.
        let is_known =
            disk.untouched.is_some() && (!disk.lacks_data || last_user(state, own).is_some());
        !(stays || is_known)
    };
    let unknown = new.replicas.iter().filter(joins).filter(may_lose_data);
    unknown.filter_map(|own| only_if_blank(state, &new.name, own)).collect()
}

/// Refuses to copy a blank disk over data without a signature.
pub(super) fn keep_raw_data(
    state: &State,
    new: &Volume,
    source: &Replica,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let mut copies = new.replicas.iter().filter(|r| *r != source && is_plain(state, r));
    let is_raw = |disk: DiskReport| disk.content == Some(DiskContent::Raw) && !disk.lacks_data;
    let Some(Replica { node, disk }) = copies.find(|r| inspect(r).is_ok_and(is_raw)) else {
        return Ok(());
    };
    if inspect(source).is_ok_and(|first| first.content != Some(DiskContent::Blank)) {
        return Ok(());
    }
    let why = format!(
        "nothing was changed: {disk} on {node} holds data, and would be overwritten from {}, whose disk is blank or out of reach",
        source.node
    );
    let remedy = format!(
        "choose another disk, or go on with that data: list {node} first in a file; --force goes on without it"
    );
    Err(Refusal::new(Code::DataLoss, why).about(&new.name).about(node).remedy(remedy))
}

/// Refuses an `entry` that puts a disk with unknown data first, and does not make it the source.
/// The owner would take that disk in order to keep its data, and it would be overwritten.
pub(super) fn order_holds(
    state: &State,
    entry: &Command,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &new.name;
    let present = state.cib.volume(name);
    let before = present.or_else(|| earlier(state, new).map(|old| &old.volume));
    let Some((before, first)) = before.zip(new.near().next()) else { return Ok(()) };
    let Replica { node, disk } = first;
    let is_passed =
        |head: &Replica| head.node != *node && new.replicas.iter().any(|r| r.node == head.node);
    let has_unknown_data = |disk: DiskReport| {
        disk.untouched.is_none() && disk.content.is_some_and(|it| it != DiskContent::Blank)
    };
    let is_at_risk = before.near().next().is_some_and(is_passed)
        && is_plain(state, first)
        && !has_started(state, name, node)
        && inspect(first).map_or_else(|_| before.replicas.contains(first), has_unknown_data);
    if !is_at_risk {
        return Ok(());
    }
    let mut after = state.clone();
    after.apply(entry.clone());
    let sources = after.up_to_date(name);
    let Some(source) = sources.first().filter(|_| !sources.contains(node)) else { return Ok(()) };
    let why = format!(
        "nothing was changed: {name} goes on with the data on {source}, whatever the order of its replicas, so {disk} on {node} would be overwritten"
    );
    let deletion = present.map(|_| format!("run `crm configure delete {name}`, then "));
    let remedy = format!(
        "if that is right, keep the order; to go on with the data on {node}, {}apply a file with only that replica, with --force, and add the others later",
        deletion.unwrap_or_default()
    );
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}
