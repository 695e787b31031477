//! The one place that dooms a disk (ADR-0050).
//!
//! A disk that has held data goes only if a person has named that data, or if its volume is up to
//! date on another disk that is online now. Any other disk stays, and the status shows it.
//!
//! A node that is away cannot remove a disk now, and its disk may be the last copy when it returns.
//! So that disk is judged again then. A spare disk is judged before each attempt to remove it.

use super::replica_reports::report;
use super::state::State;
use crate::cib::{Replica, Volume, pool_of};
use crate::storage::{Cause, DUE, DiskId, KEPT_MS, Made, PoolDisk, Purpose, Snapshot, VolumeId};
use crate::volume_status::{DiskState, Proof};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Why a disk may go.
#[derive(Debug, Clone, Copy)]
pub(super) enum Ground<'a> {
    /// A person has named it, or its volume.
    Named,
    /// It is a copy of a snapshot that is deleted, or was never confirmed.
    SnapshotGone,
    /// It is a copy of this snapshot, which the cluster has taken, and which has expired. Its
    /// volume stands in for it.
    Superseded(&'a Snapshot),
    /// It was made for the new volume with this first generation, which nobody has used.
    Unused(u64),
    /// Nobody needs it, if these nodes are online.
    Spare(&'a BTreeSet<String>),
}

/// Returns whether a disk has never had data, or a person has deleted its volume.
fn is_worthless(disk: &PoolDisk) -> bool {
    disk.abandoned || !matches!(disk.made, Made::For(_)) && disk.origin.is_none()
}

impl State {
    /// Returns whether a node is online, as far as the log knows.
    #[must_use]
    pub fn is_present(&self, node: &str) -> bool {
        self.status.nodes.get(node).is_some_and(|one| one.session != 0 && !one.before_force)
    }

    /// Returns whether a replica has every write, by the record and by what its node says of that
    /// very disk.
    #[must_use]
    pub fn has_good_copy(&self, volume: &Volume, Replica { node, disk }: &Replica) -> bool {
        let name = &volume.name;
        let said = report(self, name, node).is_some_and(|report| {
            report.disk == DiskState::UpToDate
                && report.problem.is_none()
                && report.lost_blocks.is_empty()
                && report.split_brain.is_empty()
                && report.path.is_none_or(|open| open == *disk)
        });
        said && self.is_in_order(node, disk) && self.up_to_date(name).contains(node)
    }

    /// Returns the near replicas of a volume that have every write, on these nodes.
    pub fn good_copies<'a>(
        &self,
        volume: &'a Volume,
        online: &BTreeSet<String>,
    ) -> impl Iterator<Item = &'a Replica> {
        volume.near().filter(|own| online.contains(&own.node) && self.has_good_copy(volume, own))
    }

    /// Counts the good copies of a disk's volume on other disks of these nodes.
    fn other_copies(&self, node: &str, path: &str, online: &BTreeSet<String>) -> usize {
        let Some(disk) = self.storage.disk(node, path) else { return 0 };
        let known = !disk.volume_id.is_unknown() || disk.purpose == Purpose::Replica;
        let volume = self.cib.volume(&disk.volume);
        let volume = volume.filter(|_| known && self.volume_id(&disk.volume) == disk.volume_id);
        let good = volume.into_iter().flat_map(|volume| self.good_copies(volume, online));
        good.filter(|other| (&*other.node, &*other.disk) != (node, path)).count()
    }

    /// Returns whether no pool has lost a disk, or has failed. An idle replica notices neither.
    #[must_use]
    pub fn is_in_order(&self, node: &str, path: &str) -> bool {
        let pool = pool_of(&self.cib.pools, node, path);
        let report = pool.and_then(|(pool, _)| self.pool_report(&pool.name, node));
        self.storage.disk(node, path).is_none_or(PoolDisk::exists)
            && report.is_none_or(|report| report.problem.is_none())
    }

    /// Returns the volume that has left a kept disk, unless the disk has nothing of value.
    #[must_use]
    pub fn successor_of(&self, disk: &PoolDisk) -> Option<&Volume> {
        let is_former = disk.is_kept() && self.volume_id(&disk.volume) == disk.volume_id;
        self.cib.volume(&disk.volume).filter(|_| is_former && !is_worthless(disk))
    }

    /// Returns the node with the only near replica of a kept disk's volume, if that has yet to
    /// verify its blocks. Until then the disk may have the only good copy of one.
    #[must_use]
    pub fn awaited_proof(&self, disk: &PoolDisk) -> Option<&str> {
        let volume = self.successor_of(disk).filter(|_| !disk.ahead)?;
        let only = volume.near().next().filter(|_| volume.near().count() == 1)?;
        (report(self, &volume.name, &only.node)?.proof? != Proof::Given).then_some(&only.node)
    }

    /// Returns whether a node has to verify its replica, so that a disk can go. That begins only
    /// when the disk could go at once, so that the result is recent.
    #[must_use]
    pub fn owes_proof(&self, volume: &Volume, node: &str) -> bool {
        let is_online = |on: &str| self.is_present(on);
        volume.near().all(|replica| replica.node == node)
            && self.storage.all_disks().any(|(on, _, disk)| {
                disk.purpose == DUE
                    && !disk.ahead
                    && self.successor_of(disk).is_some_and(|its| its.name == volume.name)
                    && is_online(on)
                    && !self.backs_a_rollback(disk, is_online)
            })
    }

    /// Ends the time of those of these disks that are only kept.
    pub(super) fn make_due(&mut self, disks: &[DiskId]) {
        for (node, path) in disks {
            let disk = Arc::make_mut(&mut self.storage).disk_mut(node, path);
            if let Some(disk) = disk.filter(|disk| disk.is_kept()) {
                disk.purpose = DUE;
            }
        }
    }

    /// Returns whether nobody needs the data of a disk, if these nodes are online.
    #[must_use]
    pub fn is_spare(&self, node: &str, path: &str, online: &BTreeSet<String>) -> bool {
        let Some(disk) = self.storage.disk(node, path) else { return false };
        // A copy reads every block of its source, and may yet find one that only this disk has.
        let is_filled = |own: &Replica| self.awaits_data(&disk.volume, &own.node);
        let is_early = self.successor_of(disk).is_some_and(|volume| volume.near().any(is_filled));
        is_worthless(disk)
            || self.other_copies(node, path, online) > 0
                && !disk.ahead
                && !is_early
                && !self.backs_a_rollback(disk, |on| online.contains(on))
    }

    /// Returns whether a kept disk is from before a rollback whose snapshot has fewer than two
    /// copies in reach. The volume has other data now, so it is no substitute for that disk.
    fn backs_a_rollback(&self, disk: &PoolDisk, is_online: impl Fn(&str) -> bool) -> bool {
        let in_reach =
            |(on, path): &(&String, &String)| is_online(on) && self.is_in_order(on, path);
        let since = self.successor_of(disk).filter(|volume| disk.made_for != Some(volume.day0));
        let mut all = since.into_iter().flat_map(|volume| self.own_snapshots(&volume.name));
        all.any(|one| {
            one.cause == Cause::Rollback && one.copies.iter().filter(in_reach).count() < 2
        })
    }

    /// Keeps the former disks of the volumes that have lost each copy of a snapshot from before a
    /// rollback. `is_lost` gets the node and the path of a copy.
    pub(super) fn keep_for_lost_rollbacks(&mut self, is_lost: impl Fn(&str, &str) -> bool) {
        let lost = self.storage.snapshots.values().filter(|one| {
            one.cause == Cause::Rollback && one.copies.iter().all(|(on, path)| is_lost(on, path))
        });
        for id in Vec::from_iter(lost.map(|one| one.volume_id)) {
            self.mark_ahead(id, &[]);
        }
    }

    /// Returns whether a replica is being filled, or has yet to be.
    fn awaits_data(&self, name: &str, node: &str) -> bool {
        let known = self.replicas.get(name);
        let is_blank =
            known.is_some_and(|all| !all.disks.contains_key(node) || all.empty.contains(node));
        is_blank && !self.up_to_date(name).contains(node)
            || report(self, name, node).is_some_and(|said| said.disk == DiskState::Inconsistent)
    }

    /// Returns whether the time of a disk is over, and it is judged when its node is online again.
    #[must_use]
    pub fn awaits_its_node(&self, node: &str, path: &str, online: &BTreeSet<String>) -> bool {
        let due = |disk: &PoolDisk| disk.purpose == DUE && !is_worthless(disk);
        !online.contains(node) && self.storage.disk(node, path).is_some_and(due)
    }

    /// Returns whether a node can remove its copy of an expired snapshot now, and has a newer one.
    /// To be online is not enough: it may have just died, and return with the last data.
    fn has_newer_copy(&self, old: &Snapshot, node: &str, path: &str) -> bool {
        let is_newer = |one: &Snapshot| {
            one.cause == old.cause
                && one.when_ms > old.when_ms
                && one.copies.get(node).is_some_and(|copy| self.is_in_order(node, copy))
        };
        self.is_present(node)
            && self.is_in_order(node, path)
            && self.own_snapshots(&old.volume).into_iter().any(is_newer)
    }

    /// Dooms those of these disks for which the ground holds.
    pub(super) fn doom(&mut self, disks: impl IntoIterator<Item = DiskId>, ground: Ground<'_>) {
        for (node, path) in disks {
            let Some(disk) = self.storage.disk(&node, &path) else { continue };
            let goes = match ground {
                Ground::Named => disk.may_stay(),
                Ground::SnapshotGone | Ground::Superseded(_) => disk.purpose == Purpose::Snapshot,
                Ground::Unused(day0) => {
                    disk.is_kept()
                        && !disk.ahead
                        && (disk.made == Made::No || disk.made_for == Some(day0))
                }
                Ground::Spare(online) => disk.is_kept() && self.is_spare(&node, &path, online),
            };
            let (waits, beside) = match ground {
                Ground::Spare(_) if is_worthless(disk) => (false, None),
                Ground::Spare(online) if !online.contains(&node) => (true, None),
                Ground::Spare(online) => (false, Some(self.other_copies(&node, &path, online))),
                Ground::Superseded(old) => {
                    (false, (!self.has_newer_copy(old, &node, &path)).then_some(1))
                }
                Ground::Named | Ground::SnapshotGone | Ground::Unused(_) => (false, None),
            };
            if goes && let Some(disk) = Arc::make_mut(&mut self.storage).disk_mut(&node, &path) {
                disk.purpose = if waits { DUE } else { Purpose::Doomed };
                (disk.trouble, disk.spare_beside) = (None, beside.map(|count| count.min(2)));
                if let (Ground::Superseded(old), Some(_)) = (ground, beside) {
                    disk.volume_id = old.volume_id;
                }
            }
        }
    }

    /// Judges a spare disk again before an attempt to remove it. That may be days later, if its
    /// pool was out of order or its node had just died. Returns whether it is kept after all.
    pub(super) fn is_needed_again(
        &mut self,
        node: &str,
        path: &str,
        online: &BTreeSet<String>,
    ) -> bool {
        let Some(doomed) = self.storage.disk(node, path).cloned() else { return false };
        let Some(wanted) = doomed.spare_beside else { return false };
        let set = |state: &mut Self, record| {
            if let Some(disk) = Arc::make_mut(&mut state.storage).disk_mut(node, path) {
                *disk = record;
            }
        };
        set(self, PoolDisk { purpose: DUE, spare_beside: None, trouble: None, ..doomed.clone() });
        let goes = is_worthless(&doomed)
            || self.is_spare(node, path, online) && self.other_copies(node, path, online) >= wanted;
        if goes {
            set(self, doomed);
        }
        !goes
    }

    /// Notes that a volume goes on with older data, while its newest data may be out of reach. The
    /// disks that it had before may be the last ones with that data, and so may those it `leaves`.
    pub(super) fn fall_back(&mut self, name: &str, leaves: &[Replica]) {
        self.mark_ahead(self.volume_id(name), leaves);
    }

    /// The same for a volume that may be out of the configuration.
    fn mark_ahead(&mut self, id: VolumeId, leaves: &[Replica]) {
        if id.is_unknown() {
            return;
        }
        let storage = Arc::make_mut(&mut self.storage);
        // A node that has left the cluster may join again with its disks.
        for (node, disks) in storage.disks.iter_mut().chain(&mut storage.former) {
            for (path, disk) in disks.iter_mut().filter(|(_, disk)| disk.volume_id == id) {
                let left = leaves.iter().any(|r| (&r.node, &r.disk) == (node, path));
                disk.ahead |= disk.exists() && (disk.may_stay() || left);
            }
        }
    }

    /// Returns the replicas of a volume that are not known to be empty.
    pub(super) fn replicas_with_data(&self, name: &str) -> Vec<Replica> {
        let empty = self.replicas.get(name).map(|known| &known.empty);
        let all = self.cib.volume(name).into_iter().flat_map(|volume| &volume.replicas);
        all.filter(|own| empty.is_none_or(|empty| !empty.contains(&own.node))).cloned().collect()
    }

    /// Notes that a person prefers the replica on one node to the others, which may be newer.
    pub(super) fn pass_over(&mut self, name: &str, chosen: &str) {
        self.fall_back(name, &self.replicas_with_data(name));
        self.clear_ahead(name, chosen);
    }

    /// Notes that the replica on a node has no data that its volume lacks.
    pub(super) fn clear_ahead(&mut self, name: &str, node: &str) {
        let mut all = self.cib.volume(name).into_iter().flat_map(|volume| &volume.replicas);
        if let Some(own) = all.find(|own| own.node == node)
            && let Some(disk) = Arc::make_mut(&mut self.storage).disk_mut(node, &own.disk)
        {
            disk.ahead = false;
        }
    }

    /// Returns whether the replica on a node may be in the middle of a resync. The record alone
    /// does not tell: after a merge or a split brain, it may name the target.
    #[must_use]
    pub fn may_be_half_copied(&self, volume: &Volume, node: &str) -> bool {
        !self.up_to_date(&volume.name).contains(node) || self.has_own_writes(volume)
    }

    /// Keeps what the replicas that have not caught up had before their resync, which will not end
    /// any more. Such a snapshot may be the newest whole data in reach.
    pub(super) fn keep_before_resync(&mut self, volume: &Volume) {
        let holders = self.storage.snapshots.values().flat_map(|one| one.copies.keys());
        let mut nodes = BTreeSet::from_iter(holders.cloned());
        nodes.retain(|node| self.may_be_half_copied(volume, node));
        self.keep_resync_snapshots(&volume.name, |node| nodes.contains(node));
    }

    /// Ends the time limit of the snapshots from before a resync on some nodes.
    pub(super) fn keep_resync_snapshots(&mut self, name: &str, is_meant: impl Fn(&String) -> bool) {
        let id = self.volume_id(name);
        if id.is_unknown() {
            return;
        }
        for one in Arc::make_mut(&mut self.storage).snapshots.values_mut() {
            if one.cause.is_resync() && one.volume_id == id && one.copies.keys().any(&is_meant) {
                one.expires_ms = None;
            }
        }
    }

    /// Returns whether a replica says that a volume has lost blocks, or cannot tell.
    pub(super) fn has_lost_blocks(&self, name: &str) -> bool {
        let all = self.cib.volume(name).into_iter().flat_map(|volume| &volume.replicas);
        all.filter_map(|own| report(self, name, &own.node))
            .any(|said| !said.lost_blocks.is_empty() || said.proof == Some(Proof::Failed))
    }

    /// Keeps all that may still have the blocks that a volume has lost: its former disks, what a
    /// resync has overwritten, and the replicas, which may leave it before the next report.
    pub(super) fn keep_for_lost_blocks(&mut self, name: &str) {
        if self.has_lost_blocks(name) {
            self.fall_back(name, &self.replicas_with_data(name));
            self.keep_resync_snapshots(name, |_| true);
        }
    }

    /// Notes that a person has just deleted the volume of these disks. That can be undone for a
    /// day, so a former disk whose own time is over gets that day too.
    pub(super) fn abandon(&mut self, disks: &[DiskId]) {
        let deleted_ms = self.revisions.last().map_or(0, |deletion| deletion.when_ms);
        for (node, path) in disks {
            let Some(disk) = Arc::make_mut(&mut self.storage).disk_mut(node, path) else {
                continue;
            };
            // One that is doomed already would get no day.
            disk.abandoned = disk.is_kept() || disk.may_stay() && !disk.ahead;
            if let Purpose::Kept(until) = &mut disk.purpose {
                *until = deleted_ms.saturating_add(KEPT_MS).max(*until);
            }
        }
    }

    /// Names what only this node has: snapshots, and the last data of volumes.
    #[must_use]
    pub fn only_on(&self, node: &str) -> Vec<String> {
        let snapshots = self.storage.snapshots.values().filter(|one| one.complete);
        let alone = snapshots.filter(|one| self.storage.copies(one).map(|(on, _)| on).eq([node]));
        let mut all = Vec::from_iter(alone.map(|one| format!("the snapshot {}", one.key())));
        let had_all = |node: &str, path: &str| {
            let is_it = |own: &Replica| own.node == node && own.disk == path;
            let mut complete = self.retired.iter().filter(|old| old.complete.contains(node));
            complete.any(|old| old.volume.replicas.iter().any(is_it))
        };
        let has_replica = |name: &str| {
            let volume = self.cib.volume(name);
            volume.is_some_and(|volume| volume.near().any(|own| self.has_good_copy(volume, own)))
        };
        for (_, disk) in self.storage.disks_of(node) {
            let id = disk.volume_id;
            let mut others = self.storage.all_disks().filter(|(on, _, other)| {
                *on != node && other.volume_id == id && other.is_kept() && other.exists()
            });
            let last = id.is_unknown() || !others.any(|(on, other, _)| had_all(on, other));
            let deleted = self.volume_id(&disk.volume) != id || id.is_unknown();
            let needed = if deleted { last } else { !has_replica(&disk.volume) };
            if disk.is_kept() && disk.exists() && !disk.abandoned && (needed || disk.ahead) {
                let doubt =
                    if needed && !deleted { " (no good replica of it runs now)" } else { "" };
                all.push(format!("a disk of {}{doubt}", disk.volume));
            }
        }
        all
    }
}
