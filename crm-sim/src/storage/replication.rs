//! The data planes and their controllers: they open the disks that are made, write, copy what a
//! replica lacks, and report.

use super::pending::Letter;
use super::world::{Object, Plant, World, is_written};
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

    /// Returns the report that these replicas are in sync.
    fn sync_report(&self, volume: &Volume, in_sync: BTreeSet<String>) -> Command {
        let day0 = if self.plant == Plant::NamelessReports { 0 } else { volume.day0 };
        let epoch = self.epoch(volume) + 1;
        let volume = volume.name.clone();
        Command::VolumeInSync { volume, epoch, in_sync, day0 }
    }

    /// Returns the report on which disk a replica is.
    fn disk_report(&self, volume: &Volume, replica: &Replica, empty: bool) -> Command {
        let named = self.plant != Plant::NamelessReports;
        let (day0, path) = named.then(|| (volume.day0, replica.disk.clone())).unzip();
        let disk = self.object(replica).map_or(0, |object| object.identity).to_string();
        let volume = volume.name.clone();
        let node = replica.node.clone();
        Command::VolumeDisk {
            volume,
            node,
            disk,
            empty,
            day0: day0.unwrap_or(0),
            path,
            replaced: false,
            owner: None,
        }
    }

    /// Lets the reports that pass a test reach the log.
    pub(super) fn deliver(&mut self, test: impl Fn(&Letter) -> bool) {
        for letter in Vec::from_iter(self.people.mail.extract_if(.., |letter| test(letter))) {
            if !self.promises.present.contains_key(&letter.day0) {
                self.count("report on a former volume");
            }
            self.apply(letter.command);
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

    pub(super) fn write(&mut self) -> Result<(), String> {
        let ready = self.state().cib.volumes.iter().filter(|volume| !self.is_draft(volume));
        let volume = self.pick(ready.cloned().collect());
        let data = self.new_data();
        volume.map_or(Ok(()), |volume| self.write_to(&volume, data).map(drop))
    }

    /// Writes to a volume, and leaves the replicas behind that do not get it. Returns whether any
    /// has got it.
    pub(super) fn write_to(&mut self, volume: &Volume, data: u64) -> Result<bool, String> {
        // One change of a record is under way at a time.
        self.deliver(|letter| letter.day0 == volume.day0);
        let serving = self.serving(volume);
        if serving.is_empty() {
            return Ok(false);
        }
        self.check_data(volume)?;
        self.count("write");
        let nodes = serving.iter().map(|(replica, _)| replica.node.clone()).collect();
        if nodes != self.in_sync(volume) {
            self.apply(self.sync_report(volume, nodes));
        }
        serving.into_iter().for_each(|(replica, _)| self.disk(replica).data = data);
        let size = self.state().storage.usable_size(volume);
        let promise = self.promise(volume);
        (promise.data, promise.wrote, promise.size) = (Some(data), true, size);
        Ok(true)
    }

    /// Makes a volume primary for a moment. That ends its equal start.
    pub(super) fn rouse(&mut self, name: &str) {
        if let Some(volume) = self.state().cib.volume(name) {
            self.apply(self.sync_report(volume, self.in_sync(volume)));
        }
    }

    /// Makes the data plane of a node follow the log.
    pub(super) fn follow(&mut self, name: &str) -> Result<(), String> {
        // The reports of a node arrive in their order.
        self.deliver(|letter| letter.from == name);
        let (cib, storage) = (Arc::clone(&self.state().cib), Arc::clone(&self.state().storage));
        let all = cib.volumes.iter().flat_map(|v| v.replicas.iter().map(move |r| (v, r)));
        let made = |replica: &Replica| {
            storage.disk(name, &replica.disk).is_some_and(|disk| matches!(disk.made, Made::For(_)))
        };
        let own = Vec::from_iter(all.filter(|(_, r)| r.node == name && made(r)));
        for (path, object) in &mut self.node(name).objects {
            let listed = |day0| own.iter().any(|(v, r)| (v.day0, &r.disk) == (day0, path));
            if object.open.is_some_and(|day0| !listed(day0)) {
                (object.untouched, object.filled) = (object.open.take(), false);
            }
        }
        let mut reports = BTreeMap::new();
        for (volume, replica) in own {
            let disk = self.attach(volume, replica)?;
            let refused = disk == DiskState::Diskless;
            let serving = if volume.far.contains(name) { self.serving(volume) } else { Vec::new() };
            let report = ReplicaReport {
                sources: serving.iter().map(|(source, _)| source.node.clone()).collect(),
                size_bytes: Some(storage.usable_size(volume)),
                path: (!refused).then(|| replica.disk.clone()),
                problem: refused.then(|| "its disk holds a file system".to_owned()),
                refused,
                ..ReplicaReport::new(disk, volume.day0)
            };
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

    /// Opens a disk. Returns false if it holds other data, and nobody has said that it may be used.
    fn open(&mut self, volume: &Volume, replica: &Replica) -> bool {
        let node = &replica.node;
        let known = self.state().replicas.get(&volume.name);
        let (taken, given_up) =
            known.map(|k| (k.taken.contains(node), k.given_up.contains(node))).unwrap_or_default();
        let recorded = known.and_then(|known| known.disks.get(node)).cloned();
        let is_open = self.disk(replica).open.is_some();
        if !is_open && !taken && is_written(self.disk(replica).data) {
            return false;
        }
        if !is_open || given_up {
            let identity = self.garbage();
            let object = self.disk(replica);
            (object.open, object.filled, object.untouched) = (Some(volume.day0), false, None);
            object.identity = identity;
            object.data = if given_up { identity } else { object.data };
        }
        let Object { identity, filled, .. } = *self.disk(replica);
        if recorded != Some(identity.to_string()) {
            self.apply(self.disk_report(volume, replica, !filled));
        }
        true
    }

    /// Opens a disk, and fills it if it can. Returns its state.
    fn attach(&mut self, volume: &Volume, replica: &Replica) -> Result<DiskState, String> {
        let (node, size) = (&replica.node, self.state().storage.usable_size(volume));
        if self.object(replica).is_none_or(|object| object.size < size) {
            return Err(format!("{replica:?} counts as made, and is missing or too small"));
        }
        if !self.open(volume, replica) {
            return Ok(DiskState::Diskless);
        }
        if !self.in_sync(volume).contains(node) {
            let state = self.resync(volume, replica);
            return self.check_promises().map(|()| state);
        }
        let first = self.state().replicas.get(&volume.name).is_some_and(|k| k.first.contains(node));
        if self.plant == Plant::HastyMove && !first {
            return Ok(DiskState::UpToDate);
        }
        // Only a replica with the first data is in the record before it is filled.
        let object = self.disk(replica);
        let data = object.data;
        let filled = std::mem::replace(&mut object.filled, true);
        self.promise(volume).data.get_or_insert(data);
        if !filled {
            self.apply(self.disk_report(volume, replica, false));
            self.check_data(volume)?;
        }
        Ok(DiskState::UpToDate)
    }

    /// Copies to a replica what it lacks, or a part of that. Returns its state.
    fn resync(&mut self, volume: &Volume, replica: &Replica) -> DiskState {
        // Replicas that start equal copy nothing to each other.
        let waits = volume.assume_clean && self.epoch(volume) <= 1 || self.plant == Plant::NoResync;
        let source = self.serving(volume).first().map(|(_, data)| *data).filter(|_| !waits);
        let node = &replica.node;
        let ends = self.dice(2) == 0;
        let mixture = self.garbage();
        let far = volume.far.contains(node);
        let object = self.disk(replica);
        let had = object.filled && Some(object.data) == source;
        if let Some(data) = source.filter(|_| !had) {
            (object.data, object.filled) = (if ends { data } else { mixture }, ends);
        }
        let filled = object.filled;
        if far && filled {
            if !had {
                self.apply(self.disk_report(volume, replica, false));
            }
            return DiskState::Outdated;
        }
        let hasty = self.plant == Plant::HastyMove && self.state().jobs.open().next().is_some();
        if !(hasty || filled && source.is_some()) {
            return DiskState::Inconsistent;
        }
        let in_sync = self.in_sync(volume).into_iter().chain([node.clone()]).collect();
        for command in [self.disk_report(volume, replica, false), self.sync_report(volume, in_sync)]
        {
            self.people.mail.push(Letter { from: node.clone(), day0: volume.day0, command });
        }
        DiskState::UpToDate
    }
}
