//! What a node does with the disks of its pools, in the steps of `crmd`: claim, act, report.

use super::pending::Chore;
use super::world::{Object, Plant, World};
use crm_core::storage::{DiskTask, Made, PoolDisk, Purpose, Stage, Storage, StorageEntry};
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
        let (node, path, claims) = (name.to_owned(), chore.path.clone(), stage == Stage::Claimed);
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
            let older = matches!((task, disk.made), (DiskTask::Make(_), Made::No))
                && self.nodes[name].objects.contains_key(path);
            let entry = (!older && disk.task().is_some()).then_some(Stage::Claimed);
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
                    None => Some(self.dice(u64::MAX)),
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
        Ok(Stage::Done)
    }
}
