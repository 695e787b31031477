//! The records of volumes and disks after a cluster has diverged (ADR-0016).
//!
//! A log that was forced to go on lacks a part of the history. So what it has decided about a disk
//! may be out of date, and only the log of that disk's own node knows what it holds.

use super::command::{Command, Outcome};
use super::records::{DataRecords, Replicas};
use super::state::State;
use crate::cib::{Replica, Volume};
use crate::in_sync::VolumeRecord;
use crate::storage::{DUE, Made, PoolDisk, Purpose, Snapshot, Storage, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns whether the volumes of a side have this replica of this very volume.
fn has_replica(side: &[Volume], volume: &Volume, own: &Replica) -> bool {
    side.iter().any(|v| v.name == volume.name && v.day0 == volume.day0 && v.replicas.contains(own))
}

impl Storage {
    /// Takes back what would remove a disk without a person, after a forced takeover.
    fn distrust(&mut self, online: &BTreeSet<String>) {
        // The others may have confirmed these. The copies that exist are found, and kept.
        let pending = Vec::from_iter(self.snapshots.extract_if(.., |_, one| !one.complete));
        for (node, path) in pending.iter().flat_map(|(_, one)| &one.copies) {
            self.forget(node, path);
        }
        for (node, disks) in self.disks.iter_mut().chain(&mut self.former) {
            let is_away = !online.contains(node);
            // If such a disk is still there, its node finds it.
            disks.retain(|_, disk| {
                !(is_away && (disk.purpose == Purpose::Doomed || disk.is_kept() && !disk.exists()))
            });
            for disk in disks.values_mut() {
                disk.abandoned = false;
                disk.ahead |= disk.is_kept();
                if is_away && disk.made == Made::Begun {
                    disk.made = Made::No;
                }
            }
        }
        self.disks.retain(|_, disks| !disks.is_empty());
        self.former.retain(|_, disks| !disks.is_empty());
    }

    /// Takes the records of a node's disks from its own side. A replica of this side stays one.
    fn take_disks(&mut self, node: &str, theirs: &Self) {
        self.adopted.extend(theirs.adopted.iter().filter(|(on, _)| on == node).cloned());
        let all = theirs.disks_of(node).filter(|(_, d)| d.exists() && d.purpose != Purpose::Doomed);
        for (path, disk) in all {
            let is_it = |one: &Snapshot| one.copies.get(node) == Some(path);
            self.snapshots.retain(|_, one| {
                if is_it(one) {
                    one.copies.remove(node);
                }
                !one.copies.is_empty()
            });
            let in_use = self.disk(node, path).filter(|own| own.purpose == Purpose::Replica);
            let snapshot = theirs.snapshots.values().find(|one| one.complete && is_it(one));
            let kept = PoolDisk { purpose: DUE, ahead: true, abandoned: false, ..disk.clone() };
            let record = match (in_use.cloned(), snapshot) {
                (Some(own), _) if disk.purpose == Purpose::Replica => {
                    PoolDisk { size_bytes: own.size_bytes, ..disk.clone() }
                }
                (Some(own), _) => own,
                (None, Some(snapshot)) if self.add_copy(snapshot, node, path) => disk.clone(),
                (None, Some(_)) => PoolDisk { volume_id: VolumeId::default(), ..kept },
                (None, None) => kept,
            };
            self.disks.entry(node.to_owned()).or_default().insert(path.clone(), record);
        }
    }

    /// Records a copy of a snapshot. Returns false if another snapshot has its name.
    fn add_copy(&mut self, snapshot: &Snapshot, node: &str, path: &str) -> bool {
        let new = || Snapshot { copies: BTreeMap::new(), ..snapshot.clone() };
        let own = self.snapshots.entry(snapshot.key()).or_insert_with(new);
        let fits = own.id == snapshot.id && own.complete && !own.copies.contains_key(node);
        if fits {
            own.copies.insert(node.to_owned(), path.to_owned());
        }
        fits
    }
}

impl State {
    /// Notes that the member with this raft id goes on with a log that may lack a part of the
    /// history. No other entry may come first, or it could remove a disk on outdated grounds.
    pub fn begin_forced(&mut self, by: u64) {
        // An older member would get another state. `recall_forced` makes up for it.
        if self.has_ids() {
            let forced = self.members.iter().filter(|(_, member)| member.raft_id == by);
            self.distrust(&forced.map(|(name, _)| name.clone()).collect());
        }
    }

    /// Notes that a node was forced to go on before the cluster had ids, which it has just got.
    pub fn recall_forced(&mut self) {
        let present = self.status.nodes.keys().filter(|node| self.is_present(node));
        self.distrust(&present.cloned().collect());
    }

    /// Stops to rely on what the log knows of the data on all nodes but these.
    pub(super) fn distrust(&mut self, online: &BTreeSet<String>) {
        self.branch_off(online);
        Arc::make_mut(&mut self.storage).distrust(online);
        self.doubt_absent_replicas(online);
        // Such a replica may have been filled and written to since.
        for known in self.replicas.values_mut() {
            known.given_up.retain(|node| online.contains(node));
        }
        for (node, status) in &mut self.status.nodes {
            status.before_force |= !online.contains(node);
        }
    }

    /// Returns what the other side needs for a merge. An older cluster has no such records.
    #[must_use]
    pub fn data_records(&self) -> Option<DataRecords> {
        self.has_ids().then(|| DataRecords {
            definitions: self.cib.volumes.clone(),
            volumes: self.volumes.clone(),
            replicas: self.replicas.clone(),
            storage: Arc::clone(&self.storage),
            retired: self.retired.clone(),
            jobs: self.jobs.open().cloned().collect(),
        })
    }

    /// Commits a merged configuration, with what the other side knows of the data on its node.
    pub(super) fn reunite(
        &mut self,
        node: &str,
        theirs: &DataRecords,
        commit: Option<Box<Command>>,
    ) -> Outcome {
        let mut next = self.clone();
        // The commit is checked against the records of both sides.
        next.take_records(node, theirs);
        match commit.map(|commit| next.apply(*commit)) {
            None | Some(Outcome::Done { .. }) => {}
            Some(other) => return other,
        }
        for volume in &Arc::clone(&next.cib).volumes {
            if self.cib.volume(&volume.name).is_none_or(|old| old.day0 != volume.day0) {
                next.take_volume(volume, node, theirs);
            }
            for own in &volume.replicas {
                let side = if own.node == node { &theirs.definitions } else { &self.cib.volumes };
                if !has_replica(side, volume, own) {
                    next.demand_blank(&volume.name, own);
                } else if let Some(known) = next.replicas.get_mut(&volume.name) {
                    // Only its own side knows whether the disk was accepted. If so, it is one side
                    // of the volume, and the generations show a split brain.
                    let records = if own.node == node { &theirs.replicas } else { &self.replicas };
                    let added = records.get(&volume.name).and_then(|it| it.added.get(&own.node));
                    known.added.remove(&own.node);
                    known.added.extend(added.map(|added| (own.node.clone(), added.clone())));
                }
            }
        }
        next.take_deletions(node, theirs);
        // It may have freed a disk that is a snapshot there.
        next.take_records(node, theirs);
        // The volume of any unused disk may now have the data of the other side.
        let all =
            Arc::make_mut(&mut next.storage).disks.values_mut().flat_map(BTreeMap::values_mut);
        all.for_each(|disk| disk.ahead |= disk.is_kept() && disk.exists());
        *self = next;
        self.done()
    }

    /// Guards a disk that one side has chosen on a node of the other, which may have used it since.
    fn demand_blank(&mut self, name: &str, Replica { node, disk }: &Replica) {
        if self.storage.disk(node, disk).is_none_or(PoolDisk::exists)
            && let Some(known) = self.replicas.get_mut(name)
        {
            known.taken.remove(node);
            known.unseen.insert(node.clone());
        }
    }

    /// Notes that nobody knows the newest disk of a volume that was deleted after the sides parted.
    fn take_deletions(&mut self, node: &str, theirs: &DataRecords) {
        for old in self.retired.iter_mut().filter(|old| !theirs.retired.contains(old)) {
            old.was_split |= old.volume.replicas.iter().any(|own| own.node == node);
        }
        let deleted = theirs.retired.iter().map(|old| &old.volume);
        for Volume { day0, .. } in deleted.chain(&theirs.definitions) {
            let mut known = self.retired.iter().map(|old| &old.volume).chain(&self.cib.volumes);
            if known.all(|volume| volume.day0 != *day0) && !self.forgotten.contains(day0) {
                self.forgotten.push(*day0);
            }
        }
    }

    fn take_records(&mut self, node: &str, theirs: &DataRecords) {
        Arc::make_mut(&mut self.storage).take_disks(node, &theirs.storage);
        for volume in &Arc::clone(&self.cib).volumes {
            self.take_progress(volume, node, theirs);
        }
    }

    /// Notes that the other side has used a volume without the replicas of this one.
    fn take_progress(&mut self, volume: &Volume, node: &str, theirs: &DataRecords) -> Option<()> {
        let name = &volume.name;
        let own = volume.replicas.iter().find(|own| own.node == node)?;
        has_replica(&theirs.definitions, volume, own).then_some(())?;
        let there = theirs.volumes.get(name).filter(|there| there.in_sync.iter().eq([node]))?;
        let known = self.replicas.get_mut(name)?;
        // Nobody knew of those writes when the replica was given up.
        known.given_up.remove(node);
        if theirs.replicas.get(name)?.disks.contains_key(node) {
            known.taken.remove(node);
        }
        let record = self.volumes.get_mut(name)?;
        record.epoch = record.epoch.max(there.epoch) + 1;
        if record.in_sync.contains(node) {
            record.in_sync.clone_from(&there.in_sync);
            known.first.retain(|first| first == node);
        } else {
            // Both have gone on. The data plane finds out whether both have written.
            known.uncompared.insert(node.to_owned());
            self.set_own_writes(own, true);
        }
        Some(())
    }

    /// Takes the records of a volume that the other side has made or rolled back. No disk of this
    /// side has its data.
    fn take_volume(&mut self, volume: &Volume, node: &str, theirs: &DataRecords) -> Option<()> {
        let name = &volume.name;
        let there = theirs.volumes.get(name)?;
        let known = theirs.replicas.get(name)?;
        let own = |all: &BTreeSet<String>| BTreeSet::from_iter(all.get(node).cloned());
        let record = VolumeRecord { epoch: there.epoch + 1, in_sync: own(&there.in_sync) };
        self.volumes.insert(name.clone(), record);
        let replicas = Replicas {
            first: own(&known.first),
            taken: own(&known.taken),
            given_up: own(&known.given_up),
            ..known.clone()
        };
        self.replicas.insert(name.clone(), replicas);
        let storage = Arc::make_mut(&mut self.storage);
        for replica in &volume.replicas {
            let new = storage.disk_mut(&replica.node, &replica.disk).filter(|disk| !disk.exists());
            if let Some(disk) = new {
                disk.volume_id = known.id;
            }
        }
        Some(())
    }
}
