//! Checks: what must always hold, and what must hold when all is quiet.

use super::world::World;
use crm_core::cib::Volume;
use crm_core::storage::Purpose;
use std::collections::{BTreeMap, BTreeSet};

impl World {
    /// Checks that each object has a record, and each complete snapshot its equal copies.
    pub(super) fn check(&self) -> Result<(), String> {
        let storage = &self.state().storage;
        for (name, node) in &self.nodes {
            if let Some(path) = node.objects.keys().find(|path| storage.disk(name, path).is_none())
            {
                return Err(format!("{path} on {name} has no record"));
            }
        }
        for (key, snapshot) in storage.snapshots.iter().filter(|(_, one)| one.complete) {
            let mut data = self.people.copied.get(&snapshot.id).copied();
            for (name, path) in &snapshot.copies {
                let Some(copy) = self.nodes[name].objects.get(path) else {
                    return Err(format!("the copy of {key} on {name} is missing"));
                };
                if copy.size < snapshot.size_bytes {
                    return Err(format!("the copy of {key} on {name} is too small"));
                }
                if *data.get_or_insert(copy.data) != copy.data {
                    return Err(format!("the copy of {key} on {name} has other data"));
                }
            }
        }
        Ok(())
    }

    /// Checks that nobody needs the data of a disk that is about to be destroyed.
    pub(super) fn check_unused(&self, name: &str, path: &str, fate: &str) -> Result<(), String> {
        let Some(object) = self.nodes[name].objects.get(path) else { return Ok(()) };
        let state = self.state();
        let mut replicas = state.cib.volumes.iter().flat_map(|volume| &volume.replicas);
        let mut snapshots = state.storage.snapshots.values().filter(|one| one.complete);
        let record = state.storage.disk(name, path);
        let wanted = replicas.any(|replica| replica.node == name && replica.disk == path)
            || record.is_some_and(|disk| matches!(disk.purpose, Purpose::Kept(_)));
        if wanted && (object.filled || object.untouched.is_some())
            || snapshots.any(|one| one.copies.get(name).is_some_and(|copy| copy == path))
        {
            return Err(format!("{path} on {name} is {fate}, and its data is needed"));
        }
        Ok(())
    }

    /// Checks that the replicas that serve a volume have its last write, or its first data.
    pub(super) fn check_data(&self, volume: &Volume) -> Result<(), String> {
        let written = self.written.get(&volume.day0);
        let wrong = self.serving(volume).into_iter().find(|(_, data)| written != Some(data));
        wrong.map_or(Ok(()), |(replica, _)| Err(format!("{replica:?} serves other data")))
    }

    /// Returns how many replicas can serve each volume.
    pub(super) fn good_copies(&self) -> BTreeMap<u64, usize> {
        let volumes = self.state().cib.volumes.iter();
        volumes.map(|volume| (volume.day0, self.serving(volume).len())).collect()
    }

    /// Checks a step of a move. It may give up a good copy only if all that stay are good.
    pub(super) fn check_copies(&self, before: &BTreeMap<u64, usize>) -> Result<(), String> {
        self.state().cib.volumes.iter().try_for_each(|volume| {
            let (had, has) = (before.get(&volume.day0).copied(), self.serving(volume).len());
            match had.filter(|had| has < volume.replicas.len().min(*had)) {
                Some(had) => Err(format!("{} goes from {had} to {has} good copies", volume.name)),
                None => Ok(()),
            }
        })
    }

    pub(super) fn check_jobs(&self) -> Result<(), String> {
        let open = self.state().jobs.open().last();
        open.map_or(Ok(()), |job| Err(format!("job {} does not end: {:?}", job.id, job.task)))
    }

    /// Checks that all replicas are good, and the pools hold exactly them and the snapshots.
    pub(super) fn check_end(&self) -> Result<(), String> {
        let state = self.state();
        for volume in &state.cib.volumes {
            self.check_data(volume)?;
            let short = state.storage.usable_size(volume) < volume.size_bytes;
            if short || self.serving(volume).len() < volume.replicas.len() {
                return Err(format!("{} is not whole at the end", volume.name));
            }
        }
        let replicas = state.cib.volumes.iter().flat_map(|volume| &volume.replicas);
        let mut wanted = BTreeSet::from_iter(replicas.map(|r| (&r.node, &r.disk)));
        let snapshots = state.storage.snapshots.values();
        let lasting = snapshots.filter(|one| one.complete && one.expires_ms.is_none());
        wanted.extend(lasting.flat_map(|one| &one.copies));
        let recorded = state.storage.disks.iter();
        let recorded =
            recorded.flat_map(|(name, disks)| disks.keys().map(move |path| (name, path)));
        let held = self.nodes.iter();
        let held = held.flat_map(|(name, node)| node.objects.keys().map(move |path| (name, path)));
        for found in [BTreeSet::from_iter(held), BTreeSet::from_iter(recorded)] {
            if let Some((name, path)) = found.symmetric_difference(&wanted).next() {
                let record = state.storage.disk(name, path);
                return Err(format!("{path} on {name} is left over or missing: {record:?}"));
            }
        }
        self.check_jobs()
    }
}
