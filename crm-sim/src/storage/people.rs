//! What people ask for, and how snapshots are taken.

use super::world::{Object, POOLS, Plant, World};
use crm_core::cib::{Cib, FIRST_VOLUME_PORT, Volume, VolumeOptions};
use crm_core::operation::{Operation, Resize, Service};
use crm_core::refusal::Refusal;
use crm_core::storage::{Cause, Purpose, Snapshot, StorageEntry};
use crm_core::store::{Command, JobEntry};
use crm_operations::job::may_cancel;
use crm_operations::storage::placing::{Request, replicas};
use crm_operations::storage::snapshots::{Occasion, Planned, plan};
use crm_policy::replicas::EVACUATED;
use std::collections::BTreeSet;

const SIZE: u64 = 1 << 26;
/// Volumes have one of so many names, so that a name is often used again.
const NAMES: u64 = 4;

impl World {
    pub(super) fn note(&mut self, what: &str, result: Result<(), Refusal>) {
        match result {
            Ok(()) => self.count(what),
            Err(refusal) => self.tell(|| format!("no {what}: {}", refusal.why)),
        }
    }

    pub(super) fn relocate(&mut self, what: &str, operation: Operation) -> Result<(), String> {
        let (before, begun) = (self.good_copies(), self.operate(operation));
        self.note(what, begun);
        self.check_copies(&before)
    }

    pub(super) fn wish(&mut self) -> Result<(), String> {
        let name = format!("r{}", self.dice(NAMES));
        let complete = self.state().storage.snapshots.values().filter(|one| one.complete);
        let snapshot = self.pick(complete.cloned().collect());
        let volume = self.state().cib.volume(&name).cloned();
        let node = self.pick(self.names()).unwrap_or_default();
        let (what, result) = match (self.dice(20), volume, snapshot) {
            (0..3, _, Some(one)) => {
                ("rollback", self.operate(Operation::RollBack { snapshot: one.key() }))
            }
            (3, _, Some(one)) => {
                self.record(StorageEntry::Delete { snapshot: one.key(), id: one.id });
                ("snapshot deleted", Ok(()))
            }
            (4, ..) => return self.relocate("evacuate", Operation::Evacuate { node }),
            (5, ..) => ("cancel and reopen", self.take_back()),
            (6..10, None, Some(one)) => ("clone", self.clone_snapshot(&name, &one.key())),
            (10..18, None, _) if self.people.left_out.iter().any(|old| old.name == name) => {
                ("brought back", self.bring_back(&name))
            }
            (_, None, _) => ("create", self.create(&name)),
            (6, Some(volume), _) => ("delete", self.delete(&volume, true)),
            (7 | 8, Some(volume), _) => ("left out", self.delete(&volume, false)),
            (9 | 10, Some(volume), _) => {
                let size_bytes = volume.size_bytes + SIZE;
                let resize = Resize { volume: name, size_bytes, grow: None };
                ("resize", self.operate(Operation::Resize(resize)))
            }
            (11..15, Some(volume), _) => {
                let from = self.pick(volume.replicas).map_or(node, |replica| replica.node);
                let pool = (self.dice(8) == 0).then(|| POOLS[1].0.to_owned());
                let operation = Operation::MoveReplica { volume: name, from, to: None, pool };
                return self.relocate("move", operation);
            }
            _ => ("snapshot", self.begin_snapshot(&name, Cause::Person)),
        };
        self.note(what, result);
        Ok(())
    }

    fn create(&mut self, name: &str) -> Result<(), Refusal> {
        let schedule = [("snapshot-every", "30s"), ("snapshot-keep", "2")];
        let options = schedule.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut volume = Volume {
            name: name.to_owned(),
            size_bytes: SIZE,
            device: format!("/dev/crm/by-name/{name}"),
            replicas: Vec::new(),
            port: FIRST_VOLUME_PORT,
            day0: 1 + self.dice(u64::MAX - 1),
            assume_clean: false,
            small_sectors: false,
            options: VolumeOptions(if self.dice(4) == 0 { options.into() } else { [].into() }),
            far: BTreeSet::new(),
        };
        let count = self.pick(vec![1, 2, 2, 2, 3]).unwrap_or(2);
        let pool = Some(POOLS[usize::from(self.dice(8) == 0)].0);
        let placed =
            replicas(&self.status, &volume, Request { count, pool, ..Request::default() })?;
        (volume.replicas, volume.assume_clean) = (placed.replicas, placed.thin);
        let (name, volume) = (name.to_owned(), Some(volume));
        let service = Service { name, statements: String::new(), volume, files: None };
        self.operate(Operation::Create(Box::new(service)))
    }

    fn delete(&mut self, volume: &Volume, reclaim: bool) -> Result<(), Refusal> {
        let mut cib = Cib::clone(&self.state().cib);
        cib.volumes.retain(|other| other != volume);
        self.commit(cib)?;
        self.people.left_out.retain(|old| old.name != volume.name);
        if reclaim {
            let disks = volume.replicas.iter().map(|r| (r.node.clone(), r.disk.clone()));
            self.record(StorageEntry::Free(disks.collect()));
        } else {
            self.people.left_out.push(volume.clone());
        }
        Ok(())
    }

    fn bring_back(&mut self, name: &str) -> Result<(), Refusal> {
        let mut cib = Cib::clone(&self.state().cib);
        let Some(old) = self.people.left_out.iter().find(|old| old.name == name).cloned() else {
            return Ok(());
        };
        let mut disks = old.replicas.iter().map(|r| self.state().storage.disk(&r.node, &r.disk));
        let kept = disks.all(|disk| disk.is_some_and(|d| matches!(d.purpose, Purpose::Kept(_))));
        if !kept {
            // Its data is gone, and the person knows.
            self.people.left_out.retain(|other| *other != old);
            return self.create(name);
        }
        cib.volumes.push(old);
        self.commit(cib)?;
        self.people.left_out.retain(|old| old.name != name);
        Ok(())
    }

    /// Cancels a job, and opens the evacuated nodes again.
    fn take_back(&mut self) -> Result<(), Refusal> {
        let open = self.state().jobs.open().filter(|job| may_cancel(job).is_ok());
        if let Some(id) = self.pick(open.map(|job| job.id).collect()) {
            self.apply(Command::Job(JobEntry::Cancel(id)));
        }
        let mut cib = Cib::clone(&self.state().cib);
        for node in &mut cib.nodes {
            node.attributes.unset(EVACUATED);
        }
        self.commit(cib)
    }

    fn clone_snapshot(&mut self, name: &str, key: &str) -> Result<(), Refusal> {
        self.operate(Operation::Clone { snapshot: key.to_owned(), volume: name.to_owned() })?;
        self.starts_from(name, key);
        Ok(())
    }

    /// Notes that a volume has to hold the data of a snapshot, if it was just made from it.
    pub(super) fn starts_from(&mut self, name: &str, key: &str) {
        let state = self.state();
        let made = state.revisions.iter().rev().nth(1).map(|before| before.cib.volume(name));
        let volume = state.cib.volume(name);
        let new = volume.filter(|new| made.flatten().is_none_or(|old| old.day0 != new.day0));
        let Some((new, snapshot)) = new.zip(state.storage.snapshots.get(key)) else { return };
        let mut origins = new.replicas.iter().filter_map(|replica| {
            let origin = state.storage.disk(&replica.node, &replica.disk)?.origin.as_ref()?;
            snapshot.copies.values().find(|path| *path == origin)?;
            Some(self.nodes[&replica.node].objects.get(origin)?.data)
        });
        if let Some((day0, data)) = origins.next().map(|data| (new.day0, data)) {
            self.written.entry(day0).or_insert(data);
        }
    }

    // ---- snapshots

    pub(super) fn begin_snapshot(&mut self, name: &str, cause: Cause) -> Result<(), Refusal> {
        let (now_ms, unique) = (self.status.now_ms, self.dice(u64::MAX));
        let keep_ms = (self.dice(3) == 0).then_some(50_000);
        let label = format!("s{}", self.dice(1000));
        let planned =
            plan(&self.status, name, Occasion { name: &label, cause, now_ms, keep_ms, unique })?;
        let volume = crm_operations::named::volume(&self.state().cib, name)?.clone();
        let snapshot = &planned.snapshot;
        if self.record(StorageEntry::Begin(Box::new(snapshot.clone()))) {
            let errand = |node: &String| (node.clone(), snapshot.clone(), volume.clone());
            self.people.errands.extend(snapshot.copies.keys().map(errand));
            // Some coordinators die.
            if self.dice(8) != 0 {
                self.people.rounds.push(planned);
            }
        }
        Ok(())
    }

    /// Has a node make a copy, or a coordinator confirm those that were made.
    pub(super) fn snapshot_step(&mut self) {
        let ready = |name: &String| self.nodes[name].chore.is_none();
        let errands = self.people.errands.iter().enumerate().filter(|(_, (node, ..))| ready(node));
        if let Some(at) = self.pick(errands.map(|(at, _)| at).collect())
            && self.dice(6) != 0
        {
            let (node, snapshot, volume) = self.people.errands.remove(at);
            return self.copy(&node, &snapshot, &volume);
        }
        let Some(Planned { snapshot, head, .. }) = self.people.rounds.pop() else { return };
        let made =
            snapshot.copies.iter().filter(|(n, path)| self.nodes[*n].objects.contains_key(*path));
        let mut nodes = BTreeSet::from_iter(made.map(|(node, _)| node.clone()));
        if !nodes.contains(&head) {
            nodes.clear();
        }
        self.count(if nodes.is_empty() { "snapshot given up" } else { "snapshot confirmed" });
        self.record(StorageEntry::Confirm { snapshot: snapshot.key(), id: snapshot.id, nodes });
    }

    fn copy(&mut self, name: &str, snapshot: &Snapshot, volume: &Volume) {
        self.read_log(name);
        let path = &snapshot.copies[name];
        let wanted =
            self.view(name).disk(name, path).is_some_and(|d| d.purpose == Purpose::Snapshot);
        let own = self.serving(volume).into_iter().find(|(replica, _)| replica.node == name);
        let Some((replica, data)) = own.filter(|_| wanted || self.plant == Plant::LateCopy) else {
            return;
        };
        // The holds see to it that only equal copies count.
        if *self.people.copied.entry(snapshot.id).or_insert(data) == data {
            self.tell(|| format!("{name}: copy {path}"));
            let size = self.object(replica).map_or(0, |object| object.size);
            self.node(name)
                .objects
                .insert(path.clone(), Object { size, data, ..Object::default() });
        }
    }
}
