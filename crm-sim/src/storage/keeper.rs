//! What a node does with the disks of its pools, in the steps of `crmd`: claim, act, report.

use super::owed::Promise;
use super::pending::Chore;
use super::people::SIZE;
use super::promises::id;
use super::world::{Object, POOLS, Plant, World};
use crm_core::cib::Replica;
use crm_core::storage::{DiskTask, Made, PoolDisk, Purpose, Stage, Storage, StorageEntry};
use crm_operations::storage::kept;
use std::collections::BTreeSet;

impl World {
    /// Returns the records as a node sees them.
    pub(super) fn view(&self, name: &str) -> &Storage {
        &self.history[self.nodes[name].seen]
    }

    /// Lets a node read some entries of the log, or all.
    pub(super) fn read_log(&mut self, name: &str) {
        let (last, some) = (self.history.len() - 1, self.dice(3) == 0);
        let node = self.node(name);
        node.seen = if some { last.min(node.seen + 1) } else { last };
    }

    /// Makes one step of the work of a node.
    pub(super) fn keep(&mut self, name: &str) -> Result<(), String> {
        let Some(chore) = self.node(name).chore.take() else {
            self.read_log(name);
            self.node(name).chore = self.choose(name);
            return Ok(());
        };
        let Some(stage) = chore.entry.clone() else {
            let entry = Some(self.act(name, &chore)?);
            self.node(name).chore = Some(Chore { entry, ..chore });
            return Ok(());
        };
        let node = name.to_owned();
        let path = chore.path.clone();
        let claims = matches!(stage, Stage::Claimed | Stage::ClaimedSpare(_));
        if let Some(object) = self.node(name).objects.get_mut(&chore.path) {
            object.stray |= chore.older || (chore.task, &stage) == (DiskTask::Remove, &Stage::Done);
        }
        let taken = self.record(StorageEntry::Work { node, path, task: chore.task, stage });
        if claims && !taken {
            self.count("stale claim");
        }
        if claims && (taken || self.plant == Plant::ClaimIgnored) {
            self.node(name).chore = Some(Chore { entry: None, ..chore });
        }
        Ok(())
    }

    fn choose(&mut self, name: &str) -> Option<Chore> {
        let task = |disk: &PoolDisk| match disk.purpose {
            Purpose::Kept(_) if self.plant == Plant::KeptRemoved => Some(DiskTask::Remove),
            _ => disk.task(),
        };
        let own = self.view(name).disks_of(name);
        let due = Vec::from_iter(own.filter_map(|(path, disk)| Some((path, disk, task(disk)?))));
        // A disk that is only kept may come back, and has yet to be made then.
        let own = self.view(name).disks_of(name);
        let origins = BTreeSet::from_iter(own.filter_map(|(_, disk)| disk.origin.as_ref()));
        let free = due.iter().filter(|(path, ..)| !origins.contains(path));
        let chores = free.map(|&(path, disk, task)| {
            let is_there = self.nodes[name].objects.contains_key(path);
            let older = matches!((task, disk.made), (DiskTask::Make(_), Made::No)) && is_there;
            let entry = match (task, disk.made) {
                _ if older || disk.task().is_none() => None,
                // This node has never touched that disk. One that is there is older.
                (DiskTask::Remove, Made::No) => Some(Stage::Done),
                // An earlier attempt has removed it, so the log must not decide to keep it.
                (DiskTask::Remove, _) if disk.spare_beside.is_some() && !is_there => {
                    Some(Stage::Done)
                }
                _ => Some(kept::claim(&self.status, disk)),
            };
            Chore { path: path.clone(), disk: disk.clone(), task, older, entry }
        });
        let chores = chores.collect();
        self.pick(chores)
    }

    /// Has the pool do a task. Returns what the node reports.
    fn act(&mut self, name: &str, chore: &Chore) -> Result<Stage, String> {
        let Chore { path, disk, task, older, .. } = chore;
        self.tell(|| format!("{name}: {task:?} {path}, older {older}"));
        let failed = |why: &str| Ok(Stage::Failed(why.to_owned()));
        if !self.calm && self.dice(40) == 0 {
            return failed("a tool has failed");
        }
        match *task {
            DiskTask::Make(size) if !older => {
                self.check_unused(name, path, "made again")?;
                let data = match &disk.origin {
                    Some(origin) => self.nodes[name].objects.get(origin).map(|origin| origin.data),
                    None if disk.site.kind.is_thin() => Some(0),
                    None => Some(self.garbage()),
                };
                let Some(data) = data else { return failed("its origin is missing") };
                let object = Object { size, data, ..Object::default() };
                self.node(name).objects.insert(path.clone(), object);
            }
            DiskTask::Make(size) | DiskTask::Grow(size) => {
                let Some(object) = self.node(name).objects.get_mut(path) else {
                    return failed("it is missing");
                };
                object.size = object.size.max(size);
            }
            DiskTask::Remove => {
                if self.nodes[name].objects.get(path).is_some_and(|object| object.open.is_some()) {
                    return failed("it is in use");
                }
                self.check_unused(name, path, "removed")?;
                self.node(name).objects.remove(path);
            }
        }
        self.check_promises().map(|()| Stage::Done)
    }

    /// Has a node compare its pools with the records, unless it is making or removing a disk.
    pub(super) fn survey(&mut self, name: &str) {
        let node = &self.nodes[name];
        if node.dead.is_some() || node.chore.is_some() {
            return;
        }
        let cib = &self.state().cib;
        let paths = node.objects.keys().cloned().collect();
        let sites = cib.pools.iter().filter_map(|pool| pool.sites.get(name));
        let differences = sites.filter_map(|site| self.view(name).compare(name, site, &paths));
        for survey in Vec::from_iter(differences) {
            self.count("survey");
            self.record(StorageEntry::Survey(survey));
        }
    }

    /// Sometimes a pool loses the copy of a snapshot, or has a disk of an earlier installation.
    pub(super) fn mishap(&mut self, name: &str) {
        let complete = self.state().storage.snapshots.values().filter(|one| one.complete);
        let copy = self.pick(complete.filter_map(|one| one.copies.get(name).cloned()).collect());
        match (self.dice(8), copy) {
            (0, _) => drop(self.plant_stray(name)),
            (1..4, Some(path)) => self.destroy((name.to_owned(), path)),
            _ => {}
        }
    }

    /// Puts a disk with data into a pool, behind the back of the cluster.
    pub(super) fn plant_stray(&mut self, name: &str) -> Option<Replica> {
        let data = self.new_data();
        let disk = self.state().cib.site(POOLS[0].0, name)?.new_disk(name, "old", [data, 0]);
        let object = Object { size: SIZE, data, stray: true, ..Object::default() };
        self.node(name).objects.insert(disk.clone(), object);
        let replica = Replica { node: name.to_owned(), disk };
        let name = "old".to_owned();
        let disks = [id(&replica)].into();
        let promise = Promise { name, data: Some(data), wrote: true, disks, ..Promise::default() };
        self.promises.past.push(promise);
        Some(replica)
    }
}
