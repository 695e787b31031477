//! What the log does when a pool is not what its records say (ADR-0050). Nothing here removes a
//! disk: what a node sees may be a file system that is mounted by mistake.

use super::records::Retired;
use super::state::State;
use crate::cib::Site;
use crate::storage::{DUE, Made, PoolDisk, Purpose, Survey, VolumeId};
use crate::volume_status::DiskReport;
use std::collections::BTreeMap;
use std::sync::Arc;

impl State {
    /// Returns whether a disk of [`crate::storage::Storage::former`] shows that this cluster has
    /// used it last. Its [`Self::owner`] is in the metadata, and stays when those are removed.
    #[must_use]
    pub fn is_unchanged(&self, node: &str, disk: &PoolDisk, seen: &DiskReport) -> bool {
        let (volume, shown) = match &seen.replica {
            Some(found) => (&found.volume, found.owner),
            None => (&disk.volume, seen.released_by),
        };
        shown.is_some() && shown == self.owner(volume, node)
    }

    pub(super) fn survey(&mut self, Survey { node, site, found, missing, foreign }: Survey) {
        if self.cib.node(&node).is_none() {
            return;
        }
        missing.iter().for_each(|path| self.lose(&node, path));
        let storage = Arc::make_mut(&mut self.storage);
        for path in found {
            let former = storage.former.get_mut(&node).and_then(|own| own.remove(&path));
            let stray = || {
                let label = Site::label(&path).unwrap_or_default();
                PoolDisk { made: Made::For(0), ..PoolDisk::new(site.clone(), label, DUE, 0) }
            };
            let mut record = former.unwrap_or_else(stray);
            if foreign.contains(&path) {
                record.ahead = true;
                record.abandoned = false;
                // A deleted volume that comes back would overwrite it from another disk.
                let has_other = |old: &&mut Retired| old.complete.iter().any(|on| *on != node);
                for old in self.retired.iter_mut().filter(has_other) {
                    old.keep_replicas(|own| (&own.node, &own.disk) != (&node, &path));
                }
            } else if let Some((key, id)) = record.copy_of.clone()
                && let Some(snapshot) = storage.snapshots.get_mut(&key).filter(|one| one.id == id)
                && !snapshot.copies.contains_key(&node)
            {
                snapshot.copies.insert(node.clone(), path.clone());
                record.purpose = Purpose::Snapshot;
                record.copy_of = None;
            }
            storage.disks.entry(node.clone()).or_default().entry(path).or_insert(record).missing =
                false;
        }
        storage.former.retain(|_, disks| !disks.is_empty());
    }

    /// Notes that a pool no longer has a disk.
    fn lose(&mut self, node: &str, path: &str) {
        let storage = Arc::make_mut(&mut self.storage);
        let Some(disk) = storage.disk_mut(node, path).filter(|disk| disk.exists()) else { return };
        disk.missing = true;
        let mut forget = disk.is_kept();
        for snapshot in storage.snapshots.values_mut().filter(|one| one.copies.len() > 1) {
            if snapshot.copies.get(node).is_some_and(|copy| copy == path) {
                forget |= snapshot.copies.remove(node).is_some();
            }
        }
        if forget {
            storage.forget(node, path);
        }
        // What was to be a copy of it is made blank, and filled from another replica.
        let mut blank = Vec::new();
        for disk in storage.disks.get_mut(node).into_iter().flat_map(BTreeMap::values_mut) {
            if disk.origin.take_if(|origin| origin == path).is_some() {
                blank.extend((disk.purpose == Purpose::Replica).then(|| disk.volume.clone()));
                disk.trouble = None;
            }
        }
        blank.iter().for_each(|volume| self.lacks_data(volume, node));
        self.keep_for_lost_rollbacks(|on, copy| (on, copy) == (node, path));
    }

    /// Notes that a snapshot is deleted, for the copies on nodes that have left the cluster. If
    /// only a volume stands in for it, they are judged like the former disks of that volume.
    pub(super) fn end_former_copies(
        &mut self,
        snapshot: (String, u64),
        stand_in: Option<VolumeId>,
    ) {
        let deleted = Some(snapshot);
        let all =
            Arc::make_mut(&mut self.storage).former.values_mut().flat_map(BTreeMap::values_mut);
        for disk in all.filter(|disk| disk.copy_of == deleted) {
            disk.abandoned = stand_in.is_none();
            disk.volume_id = stand_in.unwrap_or_default();
            disk.copy_of = None;
        }
    }

    /// Remembers the disks of a node that leaves the cluster.
    pub(super) fn remember_disks(&mut self, node: &str) {
        let storage = &self.storage;
        let record = |(path, disk): (&String, &PoolDisk)| {
            let mut snapshots = storage.snapshots.values().filter(|one| one.complete);
            let of = snapshots.find(|one| one.copies.get(node) == Some(path));
            let copy_of = of
                .map(|one| (one.key(), one.id))
                .or_else(|| disk.copy_of.clone().filter(|_| disk.is_kept()));
            // A copy of a snapshot is not spare because its volume is well.
            let volume_id = if of.is_some() { VolumeId::default() } else { disk.volume_id };
            let abandoned = disk.abandoned || disk.purpose == Purpose::Doomed && !disk.may_stay();
            let kept = PoolDisk { purpose: DUE, spare_beside: None, ..disk.clone() };
            (path.clone(), PoolDisk { volume_id, abandoned, copy_of, ..kept })
        };
        let own = Vec::from_iter(storage.disks_of(node).filter(|(_, d)| d.exists()).map(record));
        if !own.is_empty() {
            let storage = Arc::make_mut(&mut self.storage);
            storage.former.entry(node.to_owned()).or_default().extend(own);
        }
    }
}
