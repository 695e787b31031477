//! Which data the cluster owes to people, and which disks have it. This is the model's own account.
//! It never asks the log whether a disk may go.

use super::owed::Promise;
use super::world::{DAY_MS, World, is_written};
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::operation::Task;
use crm_core::storage::{DiskId, Made, Purpose};

/// How long the manual says that the data from before a rollback is kept.
const UNDO_MS: u64 = 7 * DAY_MS;
/// Stands for the data of a snapshot whose copies are lost. No disk has it.
const LOST: u64 = 1;

pub(super) fn id(replica: &Replica) -> DiskId {
    (replica.node.clone(), replica.disk.clone())
}

impl World {
    pub(super) fn promise(&mut self, volume: &Volume) -> &mut Promise {
        self.promises.present.entry(volume.day0).or_default()
    }

    /// Returns the last write of a volume, or its first data.
    pub(super) fn data(&self, volume: &Volume) -> Option<u64> {
        self.promises.present.get(&volume.day0)?.data
    }

    /// Returns what a disk holds, or what it will hold when it is made from its snapshot.
    pub(super) fn content(&self, node: &str, path: &str) -> Option<u64> {
        let record = self.state().storage.disk(node, path);
        let objects = &self.nodes[node].objects;
        if record.is_some_and(|disk| disk.purpose == Purpose::Doomed && disk.made != Made::No) {
            return None;
        }
        let origin =
            || objects.get(record.filter(|d| d.purpose != Purpose::Doomed)?.origin.as_ref()?);
        objects.get(path).or_else(origin).map(|object| object.data)
    }

    /// Returns whether some disk has the data of a promise.
    pub(super) fn is_held(&self, promise: &Promise) -> bool {
        promise.disks.iter().any(|(node, path)| {
            let record = self.state().storage.disk(node, path);
            self.content(node, path).is_some_and(|data| promise.data == Some(data))
                && (promise.until_ms.is_none()
                    || record.is_some_and(|disk| disk.purpose == Purpose::Snapshot))
        })
    }

    /// Returns whether the command that makes a volume has yet to return. Nobody uses it so long.
    pub(super) fn is_draft(&self, volume: &Volume) -> bool {
        self.state().jobs.open().any(|job| match &job.task {
            Task::Create { service, .. } => service.volume.iter().any(|v| v.day0 == volume.day0),
            Task::Receive { draft, .. } => draft.day0 == volume.day0,
            _ => false,
        })
    }

    /// Brings the account up to date after a change of the configuration.
    pub(super) fn account(&mut self, before: &Cib, now: &Cib) {
        let lacks = |cib: &Cib, v: &Volume| cib.volume(&v.name).is_none_or(|o| o.day0 != v.day0);
        for old in before.volumes.iter().filter(|old| lacks(now, old)) {
            let mut promise = self.promises.present.remove(&old.day0).unwrap_or_default();
            let rolled_back = now.volume(&old.name).is_some();
            promise.until_ms = rolled_back.then_some(self.status.now_ms + UNDO_MS);
            // The data of a disk that was found is the volume's only when a node has opened it.
            let is_in_use = |replica: &Replica| {
                self.object(replica).is_some_and(|o| {
                    promise.data == Some(o.data)
                        && (!o.stray || o.open.is_some() || o.untouched.is_some())
                })
            };
            promise.awaited = !rolled_back && old.replicas.iter().any(is_in_use);
            if promise.wrote && !self.is_draft(old) {
                self.promises.past.push(promise);
            }
        }
        for volume in &now.volumes {
            if lacks(before, volume) {
                *self.promise(volume) = self.first_promise(volume);
            }
            self.promise(volume).disks.extend(volume.replicas.iter().map(id));
        }
    }

    /// Returns what a volume has to hold that enters the configuration.
    fn first_promise(&mut self, volume: &Volume) -> Promise {
        let name = volume.name.clone();
        let good = self.state().up_to_date(&volume.name);
        let first = Vec::from_iter(volume.replicas.iter().filter(|r| good.contains(&r.node)));
        self.stop_waiting(|promise| promise.name == name);
        let resumes = |promise: &Promise| {
            let has = |r: &&Replica| self.content(&r.node, &r.disk) == promise.data;
            first.iter().any(|replica| promise.disks.contains(&id(replica)))
                && first.iter().all(has)
        };
        if let Some(at) = self.promises.past.iter().rposition(resumes) {
            return Promise {
                name,
                until_ms: None,
                awaited: false,
                ..self.promises.past.remove(at)
            };
        }
        let copies = |r: &&&Replica| {
            self.state().storage.disk(&r.node, &r.disk).is_some_and(|disk| disk.origin.is_some())
        };
        let mut copies = first.iter().filter(copies).peekable();
        let cloned = copies.peek().is_some();
        let data =
            cloned.then(|| copies.find_map(|r| self.content(&r.node, &r.disk)).unwrap_or(LOST));
        let disks = volume.replicas.iter().map(id).collect();
        let promise = Promise { name, data, disks, ..Promise::default() };
        Promise { void: cloned && !self.can_start(&promise), ..promise }
    }

    /// Notes that a file need no longer bring these volumes back.
    pub(super) fn stop_waiting(&mut self, test: impl Fn(&Promise) -> bool) {
        self.promises.past.iter_mut().filter(|one| test(one)).for_each(|one| one.awaited = false);
    }

    /// Notes that a person has given up what these disks hold.
    pub(super) fn name_disks(&mut self, disks: &[DiskId]) {
        let mut past = std::mem::take(&mut self.promises.past);
        past.retain_mut(|promise| {
            let named = disks.iter().filter(|disk| promise.disks.remove(*disk)).count() > 0;
            promise.awaited &= !named;
            if named && promise.until_ms.is_none() {
                // A snapshot that expires is owed for its own sake, and only so long.
                let snapshots = self.state().storage.snapshots.values();
                let copies =
                    snapshots.filter(|one| one.expires_ms.is_some()).flat_map(|s| &s.copies);
                for (node, path) in copies {
                    promise.disks.remove(&(node.clone(), path.clone()));
                }
            }
            !named || self.is_held(promise)
        });
        self.promises.past = past;
    }

    /// Destroys a disk behind the back of the cluster. What only that disk had is no longer owed.
    pub(super) fn destroy(&mut self, (node, path): DiskId) {
        self.count("copy lost");
        self.node(&node).objects.remove(&path);
        self.people.lost.insert((node, path));
        let mut all = std::mem::take(&mut self.promises);
        all.past.retain(|promise| self.is_held(promise));
        for promise in all.present.values_mut().filter(|one| one.data.is_some_and(is_written)) {
            promise.void |= !promise.wrote && !self.can_start(promise);
        }
        self.promises = all;
    }

    /// Returns whether a volume can still get its first data. A copy that its node has not reported
    /// as made may be half done, for all that anybody knows. It is made again from its origin.
    fn can_start(&self, promise: &Promise) -> bool {
        promise.disks.iter().any(|(node, path)| {
            let record = self.state().storage.disk(node, path);
            let source = match record {
                Some(disk) if !matches!(disk.made, Made::For(_)) => disk.origin.as_ref(),
                _ => Some(path),
            };
            let object = source.and_then(|path| self.nodes[node].objects.get(path));
            record.is_some_and(|disk| disk.purpose != Purpose::Doomed)
                && object.is_some_and(|object| promise.data == Some(object.data))
        })
    }
}
