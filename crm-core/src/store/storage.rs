//! The disks and snapshots of pools in the log (ADR-0045).
//!
//! What always holds:
//! - A disk has a record from before its node makes it until after its node has removed it. So no
//!   crash leaks space, and a dead node catches up when it returns.
//! - A disk that its node is removing becomes nothing else. A spare one may be kept after all, but
//!   only by that node's next attempt.
//! - The disk of a replica in the configuration is never doomed. `disk_removal.rs` dooms others.
//! - A disk with other data gets the id of its volume only when its node has accepted it. Until
//!   then it is never spare.
//! - Replicas start as equal only if their disks have one origin.

use super::command::Outcome;
use super::disk_removal::Ground;
use super::state::State;
use crate::cib::{Cib, Replica, Site, pool_of};
use crate::storage::{
    Cause, DiskTask, KEPT_MS, Made, PoolDisk, PoolReport, Purpose, Snapshot, Stage, Storage,
    StorageEntry, VolumeId,
};
use crate::volume_spec::ClonedFrom;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The feature level from which there are pools, snapshots and options of volumes.
pub const LEVEL_OF_POOLS: u32 = 8;

fn refused(why: String) -> Result<(), Outcome> {
    Err(Outcome::Refused { why })
}

impl Storage {
    pub(super) fn disk_mut(&mut self, node: &str, path: &str) -> Option<&mut PoolDisk> {
        self.disks.get_mut(node)?.get_mut(path)
    }

    /// Drops the record of a disk that its pool does not have.
    pub(super) fn forget(&mut self, node: &str, path: &str) {
        self.disks.get_mut(node).map(|own| own.remove(path));
        self.disks.retain(|_, disks| !disks.is_empty());
    }

    fn work(&mut self, node: &str, path: &str, task: DiskTask, stage: Stage) -> Option<()> {
        let disk = self.disk_mut(node, path).filter(|disk| disk.task() == Some(task))?;
        match (stage, task) {
            (Stage::Claimed, DiskTask::Make(_)) => disk.made = Made::Begun,
            (Stage::Claimed, DiskTask::Grow(_) | DiskTask::Remove)
            | (Stage::ClaimedSpare(_), _) => {}
            (Stage::Failed(why), _) => disk.trouble = Some(why),
            (Stage::Done, DiskTask::Make(size) | DiskTask::Grow(size)) => {
                (disk.made, disk.origin, disk.trouble) = (Made::For(size), None, None);
            }
            (Stage::Done, DiskTask::Remove) => self.forget(node, path),
        }
        Some(())
    }
}

impl State {
    /// Removes the copies of a snapshot that are not on these nodes, and one without copies.
    fn keep_copies(&mut self, key: &str, nodes: &BTreeSet<String>, ground: Ground<'_>) {
        let snapshots = &mut Arc::make_mut(&mut self.storage).snapshots;
        let Some(mut snapshot) = snapshots.remove(key) else { return };
        let gone = Vec::from_iter(snapshot.copies.extract_if(.., |node, _| !nodes.contains(node)));
        if !snapshot.copies.is_empty() {
            snapshots.insert(key.to_owned(), Snapshot { complete: true, ..snapshot });
        }
        self.doom(gone, ground);
    }

    /// Records how far a node is with the task of a disk.
    fn work(&mut self, node: &str, path: &str, task: DiskTask, stage: Stage) -> Option<()> {
        // A node that lags behind the log may not know that a disk is to be made from this one.
        let is_claim = matches!(stage, Stage::Claimed | Stage::ClaimedSpare(_));
        let is_origin =
            || self.storage.disks_of(node).any(|(_, disk)| disk.origin.as_deref() == Some(path));
        if task == DiskTask::Remove && is_claim && self.has_ids() && is_origin() {
            return None;
        }
        if let Stage::ClaimedSpare(online) = &stage
            && self.is_needed_again(node, path, online)
        {
            return None;
        }
        let disk = self.storage.disk(node, path).filter(|disk| disk.task() == Some(task))?;
        if stage == Stage::Claimed && disk.spare_beside.is_some() {
            return None;
        }
        let makes = self.has_ids() && matches!(task, DiskTask::Make(_));
        let found = makes && (&stage, disk.made) == (&Stage::Done, Made::No);
        if makes && stage == Stage::Done && self.is_uncompared(node, disk) {
            self.start_from_one(&disk.volume.clone(), node);
        }
        if makes && stage == Stage::Claimed {
            self.claim_new(node, path);
        } else if found && let Err(why) = self.take_found(node, path) {
            // The node learns that its task is not done, and tries again later.
            Arc::make_mut(&mut self.storage).work(node, path, task, Stage::Failed(why));
            return None;
        } else if found && let Some(disk) = Arc::make_mut(&mut self.storage).disk_mut(node, path) {
            disk.volume_id = VolumeId::default();
        }
        Arc::make_mut(&mut self.storage).work(node, path, task, stage)
    }

    /// Returns whether a new disk is a copy of one that may differ from those on other nodes. The
    /// disks that a rollback has left may, in space that was added, or in the last writes before a
    /// crash. Of a snapshot that was deleted meanwhile, nothing is known.
    fn is_uncompared(&self, node: &str, disk: &PoolDisk) -> bool {
        let mut equal = self.storage.snapshots.values().filter(|one| one.cause != Cause::Rollback);
        disk.origin.is_some() && !equal.any(|one| one.copies.get(node) == disk.origin.as_ref())
    }

    /// Of the disks that were to have the first data of a volume, counts only the one on `node`, if
    /// it is the first that is made. A later one changes nothing: the volume may be in use by then.
    fn start_from_one(&mut self, name: &str, node: &str) {
        let known = self.replicas.get_mut(name).zip(self.volumes.get_mut(name));
        let (Some(volume), Some((replicas, record))) = (self.cib.volume(name), known) else {
            return;
        };
        let mut first = volume.replicas.iter().filter(|r| record.in_sync.contains(&r.node));
        let has_begun = first.any(|Replica { node, disk }| {
            replicas.disks.contains_key(node)
                || self.storage.disk(node, disk).is_none_or(PoolDisk::exists)
        });
        if !has_begun && record.in_sync.contains(node) {
            replicas.first = BTreeSet::from([node.to_owned()]);
            record.in_sync.clone_from(&replicas.first);
            // After the first epoch, `assume-clean` has no effect.
            record.epoch += 1;
        }
    }

    /// Returns the disks in pools that the other replicas of a disk's volume have.
    fn siblings(&self, node: &str, disk: &PoolDisk) -> Vec<(&String, &PoolDisk)> {
        let replicas = self.cib.volume(&disk.volume).into_iter().flat_map(|v| &v.replicas);
        let others = replicas.filter(|replica| replica.node != node);
        others.filter_map(|r| Some((&r.node, self.storage.disk(&r.node, &r.disk)?))).collect()
    }

    /// Notes that a pool makes a disk. A blank one does not have the first data of a volume whose
    /// other disk was there before, unless a person has given that one up.
    fn claim_new(&mut self, node: &str, path: &str) {
        let Some(disk) = self.storage.disk(node, path) else { return };
        let name = disk.volume.clone();
        let day0 = self.cib.volume(&name).map(|volume| volume.day0);
        let known = self.replicas.get(&name).cloned().unwrap_or_default();
        let older = |(on, other): &(&String, &PoolDisk)| {
            let given_up = known.taken.contains(*on) && !known.first.contains(*on);
            other.exists() && (other.inherited || other.made_for != day0) && !given_up
        };
        if disk.origin.is_none() && self.siblings(node, disk).iter().any(older) {
            self.lacks_data(&name, node);
        }
        if let Some(disk) = Arc::make_mut(&mut self.storage).disk_mut(node, path) {
            disk.made_for = day0;
        }
        // An old file may name the path of a deleted volume's disk after the pool has removed it.
        let made = Replica { node: node.to_owned(), disk: path.to_owned() };
        for old in self.retired.iter_mut().filter(|old| old.volume.replicas.contains(&made)) {
            old.complete.remove(node);
        }
    }

    /// Decides about a disk that is older than its record. If its volume has started on a new disk,
    /// that one's data would overwrite it.
    fn take_found(&mut self, node: &str, path: &str) -> Result<(), String> {
        let Some(disk) = self.storage.disk(node, path) else { return Ok(()) };
        let name = disk.volume.clone();
        let good = self.up_to_date(&disk.volume);
        let new = |(on, other): &(&String, &PoolDisk)| {
            good.contains(*on) && other.made_for.is_some() && other.made_for != disk.made_for
        };
        if !self.siblings(node, disk).iter().any(new) {
            return Ok(());
        }
        if self.replicas.get(&name).is_some_and(|known| known.taken.contains(node)) {
            self.lacks_data(&name, node);
            return Ok(());
        }
        Err(format!(
            "it exists, and may hold data that {name} lacks; to save that, remove this replica and run `crm pool recover {node}:{path}`; to overwrite it: crm volume replace {name} {node} --force"
        ))
    }

    /// Notes that a node has accepted the disk of its replica: what it held before is gone.
    pub(super) fn accept_disk(&mut self, name: &str, node: &str) {
        let id = self.volume_id(name);
        let volume = self.cib.volume(name);
        let mut replicas = volume.into_iter().flat_map(|volume| &volume.replicas);
        let Some(replica) = replicas.find(|replica| replica.node == node) else { return };
        if self.storage.disk(node, &replica.disk).is_some_and(|disk| disk.volume_id != id)
            && let Some(disk) = Arc::make_mut(&mut self.storage).disk_mut(node, &replica.disk)
        {
            disk.volume_id = id;
        }
    }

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
        let ids = self.has_ids();
        let nodes = self.storage.disks.keys().filter(|node| ids && cib.node(node).is_none());
        Vec::from_iter(nodes.cloned()).iter().for_each(|node| self.remember_disks(node));
        self.keep_for_lost_rollbacks(|node, _| cib.node(node).is_none());
        let storage = Arc::make_mut(&mut self.storage);
        storage.disks.retain(|node, _| cib.node(node).is_some());
        storage.snapshots.retain(|_, snapshot| {
            snapshot.copies.retain(|node, _| cib.node(node).is_some());
            !snapshot.copies.is_empty()
        });
        let listed =
            |node: &String, site: &Site| cib.pools.iter().any(|p| p.sites.get(node) == Some(site));
        let adopted = storage.adopted.iter().filter(|(node, site)| listed(node, site));
        storage.adopted = adopted.cloned().collect();
        for (node, disks) in &mut storage.disks {
            disks.retain(|_, disk| !disk.is_stray() || listed(node, &disk.site));
        }
        storage.disks.retain(|_, disks| !disks.is_empty());
        let all = storage.disks.values_mut().flat_map(BTreeMap::values_mut);
        for disk in all.filter(|disk| disk.purpose == Purpose::Replica) {
            disk.purpose = Purpose::Kept(when_ms.saturating_add(KEPT_MS));
        }
        for volume in &cib.volumes {
            let id = self.replicas.get(&volume.name).map(|known| known.id).unwrap_or_default();
            let old = self.cib.volume(&volume.name);
            if old.is_none() && !id.is_unknown() {
                // Its deletion is taken back, also for the disks that it had before.
                let all = storage.disks.values_mut().chain(storage.former.values_mut());
                let own = all.flat_map(BTreeMap::values_mut).filter(|disk| disk.volume_id == id);
                own.for_each(|disk| disk.abandoned = false);
            }
            let mut deleted = self.retired.iter().map(|old| &old.volume);
            let last = deleted.rfind(|v| v.replicas.iter().any(|r| volume.replicas.contains(r)));
            for replica in &volume.replicas {
                let Some((_, site)) = pool_of(&cib.pools, &replica.node, &replica.disk) else {
                    continue;
                };
                let disks = storage.disks.entry(replica.node.clone()).or_default();
                let new = || PoolDisk::new(site.clone(), "", Purpose::Replica, 0);
                let disk = disks.entry(replica.disk.clone()).or_insert_with(new);
                // A smaller disk that joins a volume must not make it shrink until it has grown.
                // A deleted volume may have grown after one of its disks had left.
                let joins = old.or(last).is_some_and(|v| !v.replicas.contains(replica))
                    || old.is_none() && disk.size_bytes == 0;
                if ids && joins && matches!(disk.made, Made::For(size) if size < volume.size_bytes)
                {
                    disk.made = Made::No;
                }
                (disk.purpose, disk.size_bytes) = (Purpose::Replica, volume.size_bytes);
                let foreign = disk.exists() && disk.volume_id != id;
                disk.volume_id = if foreign { VolumeId::default() } else { id };
                disk.abandoned = false;
                disk.inherited |= ids && old.is_none() && disk.exists();
                disk.volume.clone_from(&volume.name);
            }
        }
        // If such a disk turns up again, its node finds it.
        for disks in storage.disks.values_mut() {
            disks.retain(|_, disk| {
                !(disk.is_kept() && (disk.missing || disk.ahead && !disk.exists()))
            });
        }
        storage.disks.retain(|_, disks| !disks.is_empty());
    }

    pub(super) fn storage_entry(&mut self, entry: StorageEntry) -> Outcome {
        self.change_storage(entry).err().unwrap_or_else(|| self.done())
    }

    fn change_storage(&mut self, entry: StorageEntry) -> Result<(), Outcome> {
        let storage = &self.storage;
        let found = |key: &str, id: u64| storage.snapshots.get(key).filter(|one| one.id == id);
        match entry {
            StorageEntry::Adopted(node, site) => {
                Arc::make_mut(&mut self.storage).adopted.insert((node, site));
            }
            StorageEntry::Work { node, path, task, stage } => {
                self.work(&node, &path, task, stage).ok_or(Outcome::Stale)?;
            }
            StorageEntry::Origin { volume, snapshot, without } => {
                self.set_origin(&volume, &snapshot, &without)?;
            }
            StorageEntry::Begin(snapshot) => self.begin_snapshot(*snapshot)?,
            StorageEntry::Confirm { snapshot, id, nodes } => {
                found(&snapshot, id).filter(|one| !one.complete).ok_or(Outcome::Stale)?;
                self.keep_copies(&snapshot, &nodes, Ground::SnapshotGone);
            }
            StorageEntry::Delete { snapshot, id, expired } => {
                let one = found(&snapshot, id).ok_or(Outcome::Stale)?.clone();
                let is_own = self.has_ids() && one.cause != Cause::Person;
                let is_superseded = expired && is_own && self.is_of_present(&one);
                let ground =
                    if is_superseded { Ground::Superseded(&one) } else { Ground::SnapshotGone };
                self.keep_copies(&snapshot, &BTreeSet::new(), ground);
                self.end_former_copies((snapshot, id), is_superseded.then_some(one.volume_id));
            }
            StorageEntry::Pass { snapshot, to } => self.pass_snapshot(&snapshot, &to)?,
            StorageEntry::Free(disks) => self.doom(disks, Ground::Named),
            StorageEntry::Abandon(disks) => self.abandon(&disks),
            StorageEntry::Reclaim { disks, online, due } => {
                self.make_due(&due);
                self.doom(disks, Ground::Spare(&online));
            }
            StorageEntry::TakeBack { disks, day0 } => self.doom(disks, Ground::Unused(day0)),
            StorageEntry::Forced { online } => self.distrust(&online),
            StorageEntry::Survey(survey) => self.survey(survey),
        }
        Ok(())
    }

    /// Makes the replicas that are copies of a snapshot the first ones of their new volume.
    fn set_origin(
        &mut self,
        name: &str,
        key: &str,
        without: &BTreeSet<String>,
    ) -> Result<(), Outcome> {
        let has_ids = self.has_ids();
        let snapshot = self.storage.snapshots.get(key).filter(|one| one.complete).cloned();
        let (Some(volume), Some(snapshot)) = (self.cib.volume(name), snapshot) else {
            return refused(format!("the snapshot {key} was deleted meanwhile"));
        };
        let storage = Arc::make_mut(&mut self.storage);
        let mut first = BTreeSet::new();
        for replica in volume.near().filter(|replica| !without.contains(&replica.node)) {
            let there =
                |path: &&String| storage.disk(&replica.node, path).is_none_or(|d| !d.missing);
            let origin = snapshot.copies.get(&replica.node).filter(there);
            let disk = storage.disk_mut(&replica.node, &replica.disk);
            if let Some((disk, origin)) = disk.zip(origin)
                && disk.made == Made::No
                && disk.site.holds(origin)
            {
                disk.origin = Some(origin.clone());
                disk.cloned_from = has_ids.then_some(ClonedFrom {
                    id: snapshot.id,
                    size_bytes: snapshot.size_bytes,
                    left_by_volume: snapshot.cause.is_left_by_volume(),
                });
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

    fn pass_snapshot(&mut self, key: &str, to: &str) -> Result<(), Outcome> {
        let old =
            self.storage.snapshots.get(key).filter(|one| one.complete).ok_or(Outcome::Stale)?;
        let new = Snapshot { volume: to.to_owned(), volume_id: self.volume_id(to), ..old.clone() };
        if self.storage.snapshots.contains_key(&new.key()) {
            return refused(format!("the snapshot {} exists already", new.key()));
        }
        let storage = Arc::make_mut(&mut self.storage);
        for (node, path) in &new.copies {
            storage.disk_mut(node, path).into_iter().for_each(|d| to.clone_into(&mut d.volume));
        }
        storage.snapshots.remove(key);
        storage.snapshots.insert(new.key(), new);
        Ok(())
    }

    fn begin_snapshot(&mut self, mut snapshot: Snapshot) -> Result<(), Outcome> {
        let (key, name) = (snapshot.key(), &snapshot.volume);
        if self.storage.snapshots.contains_key(&key) {
            return refused(format!("the snapshot {key} exists already"));
        }
        // A complete one is made of disks that are only kept: those that a rollback has just given
        // up, or one that a person recovers.
        let kept = snapshot.copies.iter().find_map(|(node, path)| self.storage.disk(node, path));
        let recovered = kept.filter(|_| snapshot.complete && self.has_ids());
        snapshot.volume_id = recovered.map_or_else(|| self.volume_id(name), |disk| disk.volume_id);
        if matches!(snapshot.cause, Cause::Person | Cause::Schedule) && recovered.is_none() {
            // These replicas have every write that was acknowledged before this entry.
            let good = self.up_to_date(name);
            snapshot.copies.retain(|node, _| good.contains(node));
        }
        let fits = |node: &str, path: &str| match self.storage.disk(node, path) {
            Some(disk) => snapshot.complete && disk.is_kept(),
            None => !snapshot.complete,
        };
        let site = |node: &str, path: &str| Some(pool_of(&self.cib.pools, node, path)?.1.clone());
        let disks = snapshot.copies.iter().map(|(node, path)| {
            let site = site(node, path).filter(|_| fits(node, path))?;
            let size = snapshot.size_bytes;
            let disk = PoolDisk::new(site, name, Purpose::Snapshot, size);
            Some((node.clone(), path.clone(), PoolDisk { made: Made::For(size), ..disk }))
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
