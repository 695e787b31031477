//! The disks and snapshots of pools in the log (ADR-0045).
//!
//! What always holds:
//! - A disk has a record from before its node makes it until after its node has removed it. So no
//!   crash leaks space, and a dead node catches up when it returns.
//! - A disk that is doomed never becomes anything else.
//! - The disk of a replica in the configuration is never doomed.

use super::command::Outcome;
use super::state::State;
use crate::cib::{Cib, pool_of};
use crate::storage::{
    Cause, DiskTask, KEPT_MS, Made, PoolDisk, PoolReport, Purpose, Snapshot, Stage, Storage,
    StorageEntry,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The feature level from which there are pools, snapshots and options of volumes.
pub const LEVEL_OF_POOLS: u32 = 8;

fn refused(why: String) -> Result<(), Outcome> {
    Err(Outcome::Refused { why })
}

impl Storage {
    fn disk_mut(&mut self, node: &str, path: &str) -> Option<&mut PoolDisk> {
        self.disks.get_mut(node)?.get_mut(path)
    }

    fn doom(&mut self, node: &str, path: &str) {
        if let Some(disk) = self.disk_mut(node, path) {
            (disk.purpose, disk.trouble) = (Purpose::Doomed, None);
        }
    }

    fn work(&mut self, node: &str, path: &str, task: DiskTask, stage: Stage) -> Option<()> {
        let disk = self.disk_mut(node, path).filter(|disk| disk.task() == Some(task))?;
        match (stage, task) {
            (Stage::Claimed, DiskTask::Make(_)) => disk.made = Made::Begun,
            (Stage::Claimed, DiskTask::Grow(_) | DiskTask::Remove) => {}
            (Stage::Failed(why), _) => disk.trouble = Some(why),
            (Stage::Done, DiskTask::Make(size) | DiskTask::Grow(size)) => {
                (disk.made, disk.origin, disk.trouble) = (Made::For(size), None, None);
            }
            (Stage::Done, DiskTask::Remove) => {
                self.disks.get_mut(node)?.remove(path);
                self.disks.retain(|_, disks| !disks.is_empty());
            }
        }
        Some(())
    }

    /// Removes the copies of a snapshot that are not on these nodes, and one without copies.
    fn keep_copies(&mut self, key: &str, nodes: &BTreeSet<String>) {
        let Some(mut snapshot) = self.snapshots.remove(key) else { return };
        for (node, path) in snapshot.copies.extract_if(.., |node, _| !nodes.contains(node)) {
            self.doom(&node, &path);
        }
        if !snapshot.copies.is_empty() {
            self.snapshots.insert(key.to_owned(), Snapshot { complete: true, ..snapshot });
        }
    }
}

impl State {
    /// Returns a node's report about its site of a pool.
    #[must_use]
    pub fn pool_report(&self, pool: &str, node: &str) -> Option<PoolReport> {
        let attrs = &self.status.nodes.get(node)?.attrs;
        serde_json::from_str(attrs.get(&PoolReport::attribute(pool))?).ok()
    }

    /// Returns why a configuration is refused because of what is in the pools.
    pub(super) fn refused_storage(&self, cib: &Cib) -> Option<String> {
        if self.storage.disks.is_empty() {
            return None;
        }
        let replicas = cib.volumes.iter().flat_map(|v| v.replicas.iter().map(move |r| (v, r)));
        let of_replicas = replicas.into_iter().find_map(|(volume, replica)| {
            let (name, node, path) = (&volume.name, &replica.node, &replica.disk);
            let disk = self.storage.disk(node, path)?;
            let anew = "write `@POOL` in its place for a new disk";
            match disk.purpose {
                Purpose::Doomed => {
                    Some(format!("volume `{name}`: {path} on {node} is being deleted: {anew}"))
                }
                Purpose::Snapshot => Some(format!(
                    "volume `{name}`: {path} on {node} is a snapshot: use `crm snapshot rollback` or `crm snapshot clone`"
                )),
                Purpose::Replica | Purpose::Kept(_) => {
                    pool_of(&cib.pools, node, path).is_none_or(|(_, site)| *site != disk.site).then(|| {
                        format!("volume `{name}` has a disk in {} on {node}: keep that in its pool, or move the volume first", disk.site)
                    })
                }
            }
        });
        of_replicas.or_else(|| {
            self.storage.snapshots.iter().find_map(|(key, snapshot)| {
                let stays = |(node, path): &(&String, &String)| {
                    cib.node(node).is_none() || pool_of(&cib.pools, node, path).is_some()
                };
                let (node, _) = snapshot.copies.iter().find(|copy| !stays(copy))?;
                Some(format!(
                    "the snapshot {key} is in a pool on {node}: keep the pool, or `crm snapshot delete {key}` first"
                ))
            })
        })
    }

    /// Updates the records for a configuration that is about to replace the present one.
    pub(super) fn adopt_storage(&mut self, cib: &Cib, when_ms: u64) {
        if cib.pools.is_empty() && self.storage.is_unused() {
            return;
        }
        let storage = Arc::make_mut(&mut self.storage);
        storage.disks.retain(|node, _| cib.node(node).is_some());
        storage.snapshots.retain(|_, snapshot| {
            snapshot.copies.retain(|node, _| cib.node(node).is_some());
            !snapshot.copies.is_empty()
        });
        let listed =
            |node: &String, site| cib.pools.iter().any(|p| p.sites.get(node) == Some(site));
        let adopted = storage.adopted.iter().filter(|(node, site)| listed(node, site));
        storage.adopted = adopted.cloned().collect();
        let all = storage.disks.values_mut().flat_map(|disks| disks.values_mut());
        for disk in all.filter(|disk| disk.purpose == Purpose::Replica) {
            disk.purpose = Purpose::Kept(when_ms.saturating_add(KEPT_MS));
        }
        for volume in &cib.volumes {
            for replica in &volume.replicas {
                let Some((_, site)) = pool_of(&cib.pools, &replica.node, &replica.disk) else {
                    continue;
                };
                let disks = storage.disks.entry(replica.node.clone()).or_default();
                let disk = disks.entry(replica.disk.clone()).or_insert_with(|| PoolDisk {
                    site: site.clone(),
                    volume: String::new(),
                    purpose: Purpose::Replica,
                    size_bytes: 0,
                    made: Made::No,
                    origin: None,
                    trouble: None,
                });
                (disk.purpose, disk.size_bytes) = (Purpose::Replica, volume.size_bytes);
                disk.volume.clone_from(&volume.name);
            }
        }
    }

    pub(super) fn storage_entry(&mut self, entry: StorageEntry) -> Outcome {
        self.change_storage(entry).err().unwrap_or_else(|| self.done())
    }

    fn change_storage(&mut self, entry: StorageEntry) -> Result<(), Outcome> {
        let storage = Arc::make_mut(&mut self.storage);
        let found = |key: &str, id: u64| storage.snapshots.get(key).filter(|one| one.id == id);
        match entry {
            StorageEntry::Adopted(node, site) => drop(storage.adopted.insert((node, site))),
            StorageEntry::Work { node, path, task, stage } => {
                storage.work(&node, &path, task, stage).ok_or(Outcome::Stale)?;
            }
            StorageEntry::Origin { volume, snapshot } => self.set_origin(&volume, &snapshot)?,
            StorageEntry::Begin(snapshot) => self.begin_snapshot(*snapshot)?,
            StorageEntry::Confirm { snapshot, id, nodes } => {
                found(&snapshot, id).filter(|one| !one.complete).ok_or(Outcome::Stale)?;
                storage.keep_copies(&snapshot, &nodes);
            }
            StorageEntry::Delete { snapshot, id } => {
                found(&snapshot, id).ok_or(Outcome::Stale)?;
                storage.keep_copies(&snapshot, &BTreeSet::new());
            }
            StorageEntry::Free(disks) => {
                for (node, path) in disks {
                    let kept = |disk: &PoolDisk| matches!(disk.purpose, Purpose::Kept(_));
                    if storage.disk(&node, &path).is_some_and(kept) {
                        storage.doom(&node, &path);
                    }
                }
            }
        }
        Ok(())
    }

    /// Makes the replicas that are copies of a snapshot the first ones of their new volume.
    fn set_origin(&mut self, name: &str, key: &str) -> Result<(), Outcome> {
        let snapshot = self.storage.snapshots.get(key).filter(|one| one.complete).cloned();
        let (Some(volume), Some(snapshot)) = (self.cib.volume(name), snapshot) else {
            return refused(format!("the snapshot {key} was deleted meanwhile"));
        };
        let (storage, mut first) = (Arc::make_mut(&mut self.storage), BTreeSet::new());
        for replica in volume.near() {
            let origin = snapshot.copies.get(&replica.node);
            let disk = storage.disk_mut(&replica.node, &replica.disk);
            if let Some((disk, origin)) = disk.zip(origin)
                && disk.made == Made::No
                && disk.site.holds(origin)
            {
                disk.origin = Some(origin.clone());
                first.insert(replica.node.clone());
            }
        }
        let records = self.replicas.get_mut(name).zip(self.volumes.get_mut(name));
        let Some((replicas, record)) = records.filter(|_| !first.is_empty()) else {
            return refused(format!("no replica of {name} is in a pool with a copy of {key}"));
        };
        // Their disks hold a file system, and that is what is wanted.
        replicas.taken.clone_from(&first);
        record.in_sync.clone_from(&first);
        replicas.first = first;
        Ok(())
    }

    fn begin_snapshot(&mut self, mut snapshot: Snapshot) -> Result<(), Outcome> {
        let (key, name) = (snapshot.key(), &snapshot.volume);
        if self.storage.snapshots.contains_key(&key) {
            return refused(format!("the snapshot {key} exists already"));
        }
        if matches!(snapshot.cause, Cause::Person | Cause::Schedule) {
            // These replicas have every write that was acknowledged before this entry.
            let good = self.up_to_date(name);
            snapshot.copies.retain(|node, _| good.contains(node));
        }
        // A rollback turns the disks that it has just given up into a snapshot.
        let fits = |node: &str, path: &str| match self.storage.disk(node, path) {
            Some(disk) => snapshot.complete && matches!(disk.purpose, Purpose::Kept(_)),
            None => !snapshot.complete,
        };
        let site = |node: &str, path: &str| Some(pool_of(&self.cib.pools, node, path)?.1.clone());
        let disks = snapshot.copies.iter().map(|(node, path)| {
            let disk = PoolDisk {
                site: site(node, path).filter(|_| fits(node, path))?,
                volume: name.clone(),
                purpose: Purpose::Snapshot,
                size_bytes: snapshot.size_bytes,
                made: Made::For(snapshot.size_bytes),
                origin: None,
                trouble: None,
            };
            Some((node.clone(), path.clone(), disk))
        });
        let Some(disks) = disks.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty()) else {
            return refused(format!("no replica of {name} that is up to date can take a snapshot"));
        };
        let storage = Arc::make_mut(&mut self.storage);
        for (node, path, disk) in disks {
            storage.disks.entry(node).or_default().insert(path, disk);
        }
        storage.snapshots.insert(key, snapshot);
        Ok(())
    }
}
