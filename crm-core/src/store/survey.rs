//! What the log does when a pool is not what its records say (ADR-0050). Nothing here removes a
//! disk: what a node sees may be a file system that is mounted by mistake.

use super::state::State;
use crate::cib::Site;
use crate::storage::{DUE, Made, PoolDisk, Purpose, Snapshot, Survey, VolumeId};
use std::collections::BTreeMap;
use std::sync::Arc;

impl State {
    pub(super) fn survey(&mut self, Survey { node, site, found, missing }: Survey) {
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
            let record = former.unwrap_or_else(stray);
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

    /// Remembers the disks of a node that leaves the cluster. The log does not learn what happens
    /// to them next: another cluster may recover one, and write to it. So each counts as ahead,
    /// and none is the copy of a snapshot again.
    pub(super) fn remember_disks(&mut self, node: &str) {
        let storage = &self.storage;
        let record = |(path, disk): (&String, &PoolDisk)| {
            let mut snapshots = storage.snapshots.values().filter(|one| one.complete);
            let of = snapshots.find(|one| one.copies.get(node) == Some(path));
            let copy_of = of.map(Snapshot::key).or_else(|| disk.copy_of.clone());
            // A copy of a snapshot is not spare because its volume is well.
            let volume_id = if of.is_some() { VolumeId::default() } else { disk.volume_id };
            let kept = PoolDisk { purpose: DUE, spare_beside: None, ..disk.clone() };
            (path.clone(), PoolDisk { volume_id, copy_of, abandoned: false, ahead: true, ..kept })
        };
        let own = Vec::from_iter(storage.disks_of(node).filter(|(_, d)| d.exists()).map(record));
        // A deleted volume that comes back would overwrite such a disk from another one.
        for old in self.retired.iter_mut().filter(|old| old.complete.iter().any(|on| on != node)) {
            old.keep_replicas(|r| r.node != node || own.iter().all(|(path, _)| *path != r.disk));
        }
        if !own.is_empty() {
            let storage = Arc::make_mut(&mut self.storage);
            storage.former.entry(node.to_owned()).or_default().extend(own);
        }
    }
}
