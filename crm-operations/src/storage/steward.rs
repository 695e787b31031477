//! What the leader does about pools by itself: scheduled snapshots, expiry, the rebuilding of lost
//! replicas, and the rules for a split brain.

#[cfg(test)]
mod tests;

use super::kept;
use crate::barred::is_in_maintenance;
use crate::named;
use crate::status::replicas;
use crm_core::cib::{BesidePrimary, Replica, Resource, Victim, Volume, parse_duration_ms};
use crm_core::report::{DiskState, StatusReply};
use crm_core::storage::{Cause, PoolDisk, Purpose, Snapshot, StorageEntry};
use crm_core::store::{LEVEL_OF_POOLS, State};
use std::collections::BTreeMap;

/// A snapshot that is not confirmed after this time was interrupted, in milliseconds.
pub const ABANDONED_MS: u64 = 30_000;
/// How many replicas are rebuilt or moved at once.
pub const MOVES_AT_ONCE: usize = 4;

/// Something that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Duty {
    /// Write this entry.
    Record(StorageEntry),
    /// Take a scheduled snapshot of this volume.
    Snapshot(String),
    /// Move the replica of this volume away from this node.
    Rebuild(String, String),
    /// Make this unused volume primary on this node for a moment. Otherwise one of its replicas
    /// would stay in this state, and out of the in-sync record.
    Rouse(String, String, DiskState),
    /// Apply the rules for the split brain of this volume between these nodes.
    Resolve(String, [String; 2]),
}

/// Returns whether anything can be due.
#[must_use]
pub fn has_work(state: &State) -> bool {
    state.feature_level() >= LEVEL_OF_POOLS
        && (!state.storage.is_unused() || state.cib.volumes.iter().any(|v| !v.options.is_empty()))
}

/// Returns what is due. `lost` has the time for which each lost node has been away. Things expire
/// by `sure_ms`, a time that has certainly come, also if the leader's clock has jumped.
#[must_use]
pub fn due(status: &StatusReply, lost: &BTreeMap<String, u64>, sure_ms: u64) -> Vec<Duty> {
    let (state, now) = (&status.state, status.now_ms);
    let mut all = Vec::from_iter(expired(status, sure_ms).map(Duty::Record));
    for volume in &state.cib.volumes {
        let name = &volume.name;
        let taken = state.own_snapshots(&volume.name);
        let scheduled = Vec::from_iter(taken.into_iter().filter(|s| s.cause == Cause::Schedule));
        if let Some((every, keep)) = volume.options.schedule() {
            // Whole periods, so that late snapshots do not add up. If the clock has gone back,
            // the one of this period is not the last.
            let present = |snapshot: &Snapshot| snapshot.when_ms / every == now / every;
            if !scheduled.iter().any(|snapshot| present(snapshot)) {
                all.push(Duty::Snapshot(name.clone()));
            }
            let old = &scheduled[..scheduled.len().saturating_sub(keep)];
            all.extend(old.iter().filter(|one| !present(one)).map(|one| Duty::Record(delete(one))));
        }
        all.extend(rebuild(state, volume, lost));
        all.extend(resolve(status, volume));
        all.extend(rouse(status, volume));
    }
    all
}

fn delete(snapshot: &Snapshot) -> StorageEntry {
    StorageEntry::Delete { snapshot: snapshot.key(), id: snapshot.id, expired: true }
}

/// Returns whether no node that is online is known to have the data of a snapshot's volume,
/// although no person has deleted it.
fn is_out_of_reach(status: &StatusReply, snapshot: &Snapshot) -> bool {
    let state = &status.state;
    let good = state.up_to_date(&snapshot.volume);
    let has_data = |Replica { node, disk }: &Replica| {
        good.contains(node)
            && status.nodes.get(node).is_some_and(|line| line.online)
            && state.is_in_order(node, disk)
    };
    let volume = state.cib.volume(&snapshot.volume).filter(|_| state.is_of_present(snapshot));
    let is_awaited = |disk: &PoolDisk| {
        !disk.volume_id.is_unknown()
            && disk.volume_id == snapshot.volume_id
            && disk.is_kept()
            && !disk.abandoned
    };
    match volume {
        Some(volume) => !volume.near().any(has_data),
        None => state.storage.all_disks().any(|(_, _, disk)| is_awaited(disk)),
    }
}

fn expired(status: &StatusReply, sure_ms: u64) -> impl Iterator<Item = StorageEntry> {
    let state = &status.state;
    let now = status.now_ms;
    let snapshots = state.storage.snapshots.values().filter_map(move |one| {
        if !one.complete {
            // Unlike a deletion, this does nothing if the snapshot is confirmed first.
            let give_up =
                StorageEntry::Confirm { snapshot: one.key(), id: one.id, nodes: [].into() };
            return (now.abs_diff(one.when_ms) > ABANDONED_MS).then_some(give_up);
        }
        // Until the resync has ended, this may be the only other whole copy.
        let needed = one.cause.is_resync()
            && state.cib.volume(&one.volume).is_some_and(|volume| {
                let mut holders = volume.near().filter(|r| one.copies.contains_key(&r.node));
                holders.any(|r| state.may_be_half_copied(volume, &r.node))
            });
        // The data from before a rollback or a resync may be all that is left.
        let needed = needed
            || matches!(one.cause, Cause::Rollback | Cause::Resync | Cause::SplitBrain)
                && is_out_of_reach(status, one);
        let newest = || {
            let mut all = state.storage.snapshots_of(&one.volume).into_iter().rev();
            all.find(|other| {
                (other.cause, other.volume_id) == (Cause::Resync, one.volume_id)
                    && other.copies.keys().eq(one.copies.keys())
            })
        };
        let replaced = one.cause == Cause::Resync && newest() != Some(one);
        one.expires_ms.is_some_and(|at| replaced || at <= sure_ms && !needed).then(|| delete(one))
    });
    let old = |disk: &PoolDisk| matches!(disk.purpose, Purpose::Kept(at) if at <= sure_ms);
    snapshots.chain(kept::reclaim(status, kept::select(state, |_, _, disk| old(disk))))
}

/// Returns whether a person has told the cluster to leave the resource of a volume alone.
fn is_unmanaged(state: &State, volume: &Volume) -> bool {
    let cib = &state.cib;
    let Some(id) = named::manager(cib, &volume.name) else { return false };
    let own = cib.primitive(id).map(|primitive| &primitive.meta);
    let sets = [own, cib.top_of(id).map(Resource::meta), Some(&cib.rsc_defaults)];
    let flag = |name| sets.iter().flatten().find_map(|set| set.flag(name));
    cib.properties.flag("maintenance-mode") == Some(true)
        || flag("maintenance") == Some(true)
        || flag("is-managed") == Some(false)
        || volume.near().any(|replica| is_in_maintenance(state, &replica.node))
}

fn rebuild(state: &State, volume: &Volume, lost: &BTreeMap<String, u64>) -> Option<Duty> {
    let after =
        volume.options.get("rebuild-after").or_else(|| state.cib.properties.get("rebuild-after"));
    let after = parse_duration_ms(after?).filter(|ms| *ms > 0)?;
    // A person has taken such a node out of service, and expects it back.
    let resting = |node: &str| state.in_standby(node) || is_in_maintenance(state, node);
    let paused = state.cib.properties.flag("maintenance-mode") == Some(true);
    let gone = volume.near().find(|replica| {
        lost.get(&replica.node).is_some_and(|ms| *ms >= after)
            && state.storage.disk(&replica.node, &replica.disk).is_some()
            && !resting(&replica.node)
    })?;
    let busy = state.jobs.open().any(|job| job.task.claims().contains(&volume.name.as_str()));
    (!paused && !busy).then(|| Duty::Rebuild(volume.name.clone(), gone.node.clone()))
}

/// Returns whether the cluster is not going to promote a volume that has a blank replica. After a
/// rollback, that may be the only one on which its service can run.
fn is_stalled(status: &StatusReply, volume: &Volume) -> bool {
    let state = &status.state;
    let name = volume.name.as_str();
    let good = state.up_to_date(name);
    volume.near().any(|replica| !good.contains(&replica.node))
        && !status.busy
        && status.plan.actions.is_empty()
        && !is_unmanaged(state, volume)
        && state.jobs.open().all(|job| !job.task.claims().contains(&name))
}

fn rouse(status: &StatusReply, volume: &Volume) -> Option<Duty> {
    let (state, name) = (&status.state, &volume.name);
    let good = state.up_to_date(name);
    // A replica that was added to an equal start waits for the first primary.
    let unused = volume.assume_clean && state.volumes.get(name).is_some_and(|r| r.epoch == 1);
    if good.len() == volume.replicas.len()
        || named::manager(&state.cib, name).is_some() && !(unused && is_stalled(status, volume))
    {
        return None;
    }
    let alive = |node: &String| status.nodes.get(node).is_some_and(|line| line.alive);
    let report =
        |node: &String| replicas::of(status, name, node).filter(|r| alive(node) && !r.primary);
    let all = volume.near().map(|r| Some((&r.node, report(&r.node)?.disk)));
    let all = all.collect::<Option<Vec<_>>>()?;
    let waits = |disk| disk == DiskState::UpToDate || unused && disk == DiskState::Inconsistent;
    let near = all.iter().find(|(node, disk)| !good.contains(*node) && waits(*disk));
    let blank = |node| report(node).is_some_and(|r| unused && r.disk == DiskState::Inconsistent);
    let far = || volume.far.iter().any(blank).then_some(DiskState::Inconsistent);
    let disk = near.map(|(_, disk)| *disk).or_else(far)?;
    let (node, _) =
        all.iter().find(|(node, disk)| good.contains(*node) && *disk == DiskState::UpToDate)?;
    Some(Duty::Rouse(name.clone(), (*node).clone(), disk))
}

fn resolve(status: &StatusReply, volume: &Volume) -> Option<Duty> {
    let ruled = volume.options.after_split_brain() != (Victim::Nobody, BesidePrimary::Nobody);
    let [a, b] = volume.replicas.as_slice() else { return None };
    let split = |node: &str| {
        replicas::of(status, &volume.name, node).is_some_and(|r| !r.split_brain.is_empty())
    };
    (ruled && split(&a.node) && split(&b.node))
        .then(|| Duty::Resolve(volume.name.clone(), [a.node.clone(), b.node.clone()]))
}
