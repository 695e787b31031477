//! The data planes and their controllers: they open the disks that are made, write, copy what a
//! replica lacks, and report.

use super::world::{Object, Plant, World};
use crm_core::cib::{Replica, Volume};
use crm_core::report::{DiskState, ReplicaReport};
use crm_core::storage::Made;
use crm_core::store::Command;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl World {
    fn in_sync(&self, volume: &Volume) -> BTreeSet<String> {
        self.state().volumes.get(&volume.name).map(|r| r.in_sync.clone()).unwrap_or_default()
    }

    fn epoch(&self, volume: &Volume) -> u64 {
        self.state().volumes.get(&volume.name).map_or(0, |record| record.epoch)
    }

    fn set_in_sync(&mut self, volume: &Volume, in_sync: BTreeSet<String>) {
        if in_sync != self.in_sync(volume) {
            let (epoch, volume) = (self.epoch(volume) + 1, volume.name.clone());
            self.apply(Command::VolumeInSync { volume, epoch, in_sync, day0: 0 });
        }
    }

    /// Returns the replicas that can serve a volume, with their data.
    pub(super) fn serving<'a>(&self, volume: &'a Volume) -> Vec<(&'a Replica, u64)> {
        let named = self.in_sync(volume);
        let serves = |replica: &'a Replica| {
            let object =
                self.object(replica).filter(|o| o.filled && o.open == Some(volume.day0))?;
            (self.nodes[&replica.node].dead.is_none() && named.contains(&replica.node))
                .then_some((replica, object.data))
        };
        volume.replicas.iter().filter_map(serves).collect()
    }

    fn disk(&mut self, replica: &Replica) -> &mut Object {
        self.node(&replica.node).objects.entry(replica.disk.clone()).or_default()
    }

    /// Writes to a volume, and leaves the replicas behind that do not get it.
    pub(super) fn write(&mut self) -> Result<(), String> {
        let Some(volume) = self.pick(self.state().cib.volumes.clone()) else { return Ok(()) };
        let (serving, data) = (self.serving(&volume), self.dice(u64::MAX));
        if serving.is_empty() {
            return Ok(());
        }
        self.check_data(&volume)?;
        self.count("write");
        self.set_in_sync(&volume, serving.iter().map(|(r, _)| r.node.clone()).collect());
        serving.into_iter().for_each(|(replica, _)| self.disk(replica).data = data);
        self.written.insert(volume.day0, data);
        Ok(())
    }

    /// Makes a volume primary for a moment. That ends its equal start.
    pub(super) fn rouse(&mut self, volume: String) {
        let Some(record) = self.state().volumes.get(&volume).cloned() else { return };
        let (epoch, in_sync) = (record.epoch + 1, record.in_sync);
        self.apply(Command::VolumeInSync { volume, epoch, in_sync, day0: 0 });
    }

    /// Makes the data plane of a node follow the log.
    pub(super) fn follow(&mut self, name: &str) -> Result<(), String> {
        let (cib, storage) = (Arc::clone(&self.state().cib), Arc::clone(&self.state().storage));
        let all = cib.volumes.iter().flat_map(|v| v.replicas.iter().map(move |r| (v, r)));
        let made = |replica: &Replica| {
            storage.disk(name, &replica.disk).is_some_and(|disk| matches!(disk.made, Made::For(_)))
        };
        let own = Vec::from_iter(all.filter(|(_, r)| r.node == name && made(r)));
        for (path, object) in &mut self.node(name).objects {
            if object.open.is_some() && own.iter().all(|(_, replica)| replica.disk != *path) {
                let open = object.open.take();
                object.untouched = open.filter(|_| std::mem::take(&mut object.filled));
            }
        }
        let mut reports = BTreeMap::new();
        for (volume, replica) in own {
            let (size, disk) = (storage.usable_size(volume), self.attach(volume, replica)?);
            let report =
                ReplicaReport { size_bytes: Some(size), ..ReplicaReport::new(disk, volume.day0) };
            let text = serde_json::to_string(&report).map_err(|error| error.to_string())?;
            reports.insert(ReplicaReport::attribute(&volume.name), text);
        }
        let (known, prefix) =
            (&self.state().status.nodes[name].attrs, ReplicaReport::attribute(""));
        let gone =
            known.keys().filter(|key| key.starts_with(&prefix) && !reports.contains_key(*key));
        let mut attrs = Vec::from_iter(gone.map(|key| (key.clone(), None)));
        let new = reports.into_iter().filter(|(key, text)| known.get(key) != Some(text));
        attrs.extend(new.map(|(key, text)| (key, Some(text))));
        if !attrs.is_empty() {
            self.apply(Command::SetAttrs { node: name.to_owned(), session: None, attrs });
        }
        Ok(())
    }

    fn report_disk(&mut self, volume: &Volume, replica: &Replica, empty: bool) {
        let (volume, Replica { node, disk }) = (volume.name.clone(), replica.clone());
        self.apply(Command::VolumeDisk { volume, node, disk, empty, day0: 0, path: None });
    }

    /// Opens a disk, and fills it if it can. Returns its state.
    fn attach(&mut self, volume: &Volume, replica: &Replica) -> Result<DiskState, String> {
        let (node, size) = (&replica.node, self.state().storage.usable_size(volume));
        if self.object(replica).is_none_or(|object| object.size < size) {
            return Err(format!("{replica:?} counts as made, and is missing or too small"));
        }
        if self.state().replicas.get(&volume.name).is_none_or(|r| !r.disks.contains_key(node)) {
            let object = self.disk(replica);
            (object.open, object.filled, object.untouched) = (Some(volume.day0), false, None);
            self.report_disk(volume, replica, true);
            // Only a replica with the first data is still in the record now.
            if self.in_sync(volume).contains(node) {
                self.fill(volume, replica, None);
                return self.check_data(volume).map(|()| DiskState::UpToDate);
            }
        }
        if self.in_sync(volume).contains(node) {
            return Ok(DiskState::UpToDate);
        }
        // Replicas that start equal copy nothing to each other.
        let waits = volume.assume_clean && self.epoch(volume) <= 1 || self.plant == Plant::NoResync;
        let source = self.serving(volume).first().map(|(_, data)| *data);
        if self.plant == Plant::HastyMove && self.state().jobs.open().next().is_some() {
            self.report_disk(volume, replica, false);
        } else if source.is_some() && !waits && self.dice(2) == 0 {
            self.fill(volume, replica, source);
        } else {
            return Ok(DiskState::Inconsistent);
        }
        self.set_in_sync(volume, self.in_sync(volume).into_iter().chain([node.clone()]).collect());
        Ok(DiskState::UpToDate)
    }

    /// Gives a replica the data of its volume. `None`: that is what its disk holds.
    fn fill(&mut self, volume: &Volume, replica: &Replica, data: Option<u64>) {
        let object = self.disk(replica);
        (object.data, object.filled) = (data.unwrap_or(object.data), true);
        let data = object.data;
        self.written.entry(volume.day0).or_insert(data);
        self.report_disk(volume, replica, false);
    }
}
