//! Remembers which replicas had the data of a volume when it was deleted. If the volume comes back,
//! for example with `crm undo`, only one of them may be the source of the others.

use super::LEVEL_OF_JOBS;
use super::command::Outcome;
use super::records::Retired;
use super::state::{REVISIONS_KEPT, State};
use crate::cib::{Cib, Pool, Replica, Volume, pool_of};
use crate::in_sync::VolumeRecord;
use crate::refusal::{Code, Refusal};
use crate::report::replicas::report;
use crate::storage::{PoolDisk, Purpose};
use crate::text::continue_with;
use std::collections::BTreeSet;

const FORGOTTEN_KEPT: usize = 1024;

impl Retired {
    pub(super) fn keep_replicas(&mut self, stays: impl FnMut(&Replica) -> bool) {
        self.volume.replicas.retain(stays);
        self.complete.retain(|node| self.volume.replicas.iter().any(|own| own.node == *node));
    }
}

impl State {
    /// Notes the volumes that a new configuration lacks.
    pub(super) fn retire_volumes(&mut self, cib: &Cib) {
        if self.feature_level() < LEVEL_OF_JOBS {
            return;
        }
        let kept: BTreeSet<&str> = cib.volumes.iter().map(|volume| volume.name.as_str()).collect();
        let old = std::sync::Arc::clone(&self.cib);
        let known = Vec::from_iter(self.retired.iter().map(|old| old.volume.day0));
        for volume in old.volumes.iter().filter(|volume| !kept.contains(volume.name.as_str())) {
            // A volume that no node has accepted has not touched its disks.
            // But a pool may have made them from a snapshot.
            let made =
                |r: &Replica| self.storage.disk(&r.node, &r.disk).is_some_and(PoolDisk::exists);
            if self.replicas.get(&volume.name).is_none_or(|known| known.disks.is_empty())
                && !(self.has_ids() && volume.replicas.iter().any(made))
            {
                continue;
            }
            self.keep_before_resync(volume);
            let mut complete = self.up_to_date(&volume.name);
            // A primary may write on while its peers let go of their disks.
            let primary =
                |node: &String| report(self, &volume.name, node).is_some_and(|r| r.primary);
            let has_primary = match self.has_ids() {
                // One whose disk has failed writes only to its peers.
                true => complete.iter().any(primary),
                false => volume.replicas.iter().any(|replica| primary(&replica.node)),
            };
            if has_primary {
                complete.retain(primary);
            }
            let id = self.volume_id(&volume.name);
            let mut volume = volume.clone();
            let name = &volume.name;
            let foreign = |own: &mut Replica| self.is_of_another(name, volume.day0, own);
            for Replica { node, .. } in volume.replicas.extract_if(.., foreign) {
                complete.remove(&node);
            }
            self.outdate_earlier(&volume);
            let record = self.volumes.get(&volume.name).filter(|_| self.has_ids());
            let epoch = record.map(|record| record.epoch);
            let checkpoint = record.map(|_| self.checkpoint(&volume.name));
            let was_split = self.has_own_writes(&volume);
            if was_split {
                self.fall_back(name, &volume.replicas);
            }
            self.retired.push(Retired { volume, complete, id, epoch, checkpoint, was_split });
        }
        // One that has come back, or whose disks are still in a pool, is not forgotten.
        let ids = self.has_ids();
        let storage = &self.storage;
        let pooled = |r: &Replica| ids && storage.disk(&r.node, &r.disk).is_some();
        let old = ..self.retired.len().saturating_sub(REVISIONS_KEPT);
        let is_back = |old: &Volume| ids && cib.volumes.iter().any(|now| now.day0 == old.day0);
        let stays = |old: &Volume| is_back(old) || old.replicas.iter().any(pooled);
        self.retired.extract_if(old, |old| !stays(&old.volume)).for_each(drop);
        if ids {
            self.forgotten.extend(known);
            self.forgotten.retain(|day0| self.retired.iter().all(|old| old.volume.day0 != *day0));
            self.forgotten.drain(..self.forgotten.len().saturating_sub(FORGOTTEN_KEPT));
        }
    }

    /// Returns whether a replica has never taken its disk, which is still that of another deleted
    /// volume. A pool's disk has a record that says so.
    fn is_of_another(&self, name: &str, day0: u64, own: &Replica) -> bool {
        let has_taken = self.replicas.get(name).is_some_and(|known| {
            known.disks.contains_key(&own.node) || known.takes.contains_key(&own.node)
        });
        let mut others =
            self.retired.iter().filter(|old| old.volume.name != name || old.volume.day0 != day0);
        self.has_ids()
            && !has_taken
            && self.storage.disk(&own.node, &own.disk).is_none()
            && others.any(|old| old.volume.replicas.contains(own))
    }

    /// Drops what no longer holds of earlier deletions, now that this volume is deleted.
    fn outdate_earlier(&mut self, volume: &Volume) {
        let is_shared = |replica: &Replica| volume.replicas.contains(replica);
        if !self.has_ids() {
            self.retired.retain(|old| !old.volume.replicas.iter().any(is_shared));
            return;
        }
        // The disks of its own earlier deletion lack what was written since. But if it came back
        // without the data in its pools, it has got another id, and that data still counts.
        let id = self.volume_id(&volume.name);
        let is_pooled = |r: &Replica| self.storage.disk(&r.node, &r.disk).is_some();
        self.retired.retain(|Retired { volume: old, id: former, .. }| {
            let went_on = old.replicas.iter().any(is_shared)
                || old.name == volume.name && !old.replicas.iter().any(is_pooled);
            !(*former == id && !id.is_unknown() || old.day0 == volume.day0 && went_on)
        });
        // Another volume still has its data on the disks that this one did not take. But this one
        // may have gone on with that data, if a file without `day0` has brought it back.
        for old in &mut self.retired {
            if old.volume.name == volume.name && old.volume.replicas.iter().any(is_shared) {
                old.complete.clear();
            }
            old.keep_replicas(|replica| !is_shared(replica));
        }
        self.retired.retain(|old| !old.volume.replicas.is_empty());
    }

    /// Returns the deleted volume that `wanted` stands for, if a pool keeps its newest data. Its
    /// definition has only the replicas whose disk is kept.
    ///
    /// Of several with that name, it is the one that `wanted` identifies, or else the last.
    #[must_use]
    pub fn kept_volume(&self, wanted: &Volume) -> Option<Retired> {
        let mut all = self.deleted_namesakes(wanted);
        let named = all.iter().rposition(|old| self.identifies(wanted, old));
        let old = all.swap_remove(named.or_else(|| all.len().checked_sub(1))?);
        (!old.complete.is_empty()).then_some(old)
    }

    /// Returns what is kept of each deleted volume with the name of a new one, the oldest first.
    fn deleted_namesakes(&self, new: &Volume) -> Vec<Retired> {
        let is_new = self.cib.volume(&new.name).is_none();
        let all = self.retired.iter().filter(|old| is_new && old.volume.name == new.name);
        all.map(|old| self.what_is_kept(old)).collect()
    }

    /// Returns whether `wanted` has the `day0` of a deleted volume, or a disk that this once had,
    /// and a replica on a node that keeps its data.
    fn identifies(&self, wanted: &Volume, old: &Retired) -> bool {
        let was_its = |replica: &Replica| {
            let Replica { node, disk } = replica;
            let mut snapshots = self.storage.snapshots.values();
            let snapshot = snapshots.find(|one| one.copies.get(node) == Some(disk));
            let of_disk = || self.storage.disk(node, disk).map(|record| record.volume_id);
            let id = snapshot.map(|one| one.volume_id).or_else(of_disk);
            old.volume.replicas.contains(replica) || !old.id.is_unknown() && id == Some(old.id)
        };
        (old.volume.day0 == wanted.day0 || wanted.replicas.iter().any(was_its))
            && wanted.near().any(|replica| old.complete.contains(&replica.node))
    }

    /// Refuses to guess which of several deleted volumes `wanted` stands for: the others may
    /// expire. If a file has left the last one out, no file brings back another one in its place.
    fn is_unambiguous(&self, wanted: &Volume, chosen: &Retired) -> Result<(), Refusal> {
        let is_abandoned =
            |r: &Replica| self.storage.disk(&r.node, &r.disk).is_some_and(|disk| disk.abandoned);
        let mut all = self.deleted_namesakes(wanted);
        all.retain(|old| !old.complete.is_empty());
        let [_, .., last] = &all[..] else { return Ok(()) };
        let is_clear = match last.volume.replicas.iter().any(is_abandoned) {
            true => self.identifies(wanted, chosen),
            false => chosen == last,
        };
        if is_clear {
            return Ok(());
        }
        let name = &wanted.name;
        let kept = all.len();
        let why = format!(
            "nothing was changed: the data of {kept} deleted volumes with the name {name} is kept, and it is not clear which one is meant"
        );
        let remedy = "undo the deletion of the right one (`crm log`), or discard the disks of the others (`crm pool status`)";
        Err(Refusal::new(Code::DataLoss, why).about(name).remedy(remedy))
    }

    fn what_is_kept(&self, old: &Retired) -> Retired {
        let mut old = old.clone();
        old.keep_replicas(|replica| {
            let disk = self.storage.disk(&replica.node, &replica.disk);
            disk.is_some_and(|disk| disk.is_kept() && disk.exists())
        });
        old
    }

    /// Lets each volume that `wanted` adds go on with the data of the deleted one of its name, if a
    /// pool keeps that on one of its nodes. Returns the names of these volumes.
    ///
    /// # Errors
    /// It is not clear which of several deleted volumes is meant.
    pub fn revive(&self, wanted: &mut Cib) -> Result<Vec<String>, Refusal> {
        let mut names = Vec::new();
        for volume in &mut wanted.volumes {
            let Some(old) = self.kept_volume(volume) else {
                let is_export = volume.day0 != 0 && self.cib.volume(&volume.name).is_none();
                if is_export && !wanted.pools.is_empty() {
                    self.start_anew(volume, &wanted.pools);
                }
                continue;
            };
            self.is_unambiguous(volume, &old)?;
            let mut back = volume.clone();
            continue_with(&mut back, &old.volume, &wanted.pools);
            let kept =
                |r: &Replica| old.complete.contains(&r.node) && old.volume.replicas.contains(r);
            if back.near().any(kept) && back != *volume {
                names.push(volume.name.clone());
                *volume = back;
            }
        }
        Ok(names)
    }

    /// Returns whether a pool does not have a disk. It may still turn up when a file system is
    /// mounted, and must not pass for a new one.
    #[must_use]
    pub fn is_absent(&self, Replica { node, disk }: &Replica) -> bool {
        let pool = pool_of(&self.cib.pools, node, disk).filter(|_| self.has_ids());
        // A pool reports after its node has compared it with the records.
        let report = pool.and_then(|(pool, _)| self.pool_report(&pool.name, node));
        report.is_some_and(|it| it.problem.is_none()) && self.storage.disk(node, disk).is_none()
    }

    /// Takes out of an export what does not hold for a volume that starts without its data.
    fn start_anew(&self, new: &mut Volume, pools: &[Pool]) {
        let records = new.replicas.iter().filter_map(|r| self.storage.disk(&r.node, &r.disk));
        let records = Vec::from_iter(records);
        let is_former = |disk: &&PoolDisk| {
            disk.volume == new.name && matches!(disk.purpose, Purpose::Snapshot | Purpose::Doomed)
        };
        let is_awaited =
            |disk: &PoolDisk| disk.volume == new.name && disk.is_kept() && !disk.abandoned;
        // A rollback has made its disks a snapshot, or they are being removed. But while a pool
        // keeps a disk for a file's sake, no blank volume takes the name.
        let is_over = records.iter().any(is_former)
            && !self.storage.all_disks().any(|(_, _, disk)| is_awaited(disk));
        let has_no_disk = |volume: &Volume| volume.replicas.iter().all(|own| self.is_absent(own));
        // While a disk that can be the source is left, the guards need the paths to judge it.
        let renews = is_over || new.near().all(|own| self.is_absent(own));
        // By its day 0, the guards find other disks that the volume had at its deletion.
        let mut deleted =
            self.retired.iter().map(|old| &old.volume).filter(|old| old.day0 == new.day0);
        if is_over || has_no_disk(new) && deleted.all(has_no_disk) {
            new.day0 = 0;
        }
        for replica in &mut new.replicas {
            let home = pool_of(pools, &replica.node, &replica.disk);
            // Its replicas may once have started as equal. New disks are so only if they are thin.
            new.assume_clean &=
                home.is_some_and(|(_, site)| site.kind.is_thin()) || !renews && !records.is_empty();
            if let Some((pool, _)) = home.filter(|_| is_over || renews && self.is_absent(replica)) {
                replica.disk = format!("@{}", pool.name);
            }
        }
    }

    /// Chooses the replica that holds the first data of a volume that no node has accepted yet.
    pub(super) fn choose_source(&mut self, name: &str, node: String) -> Outcome {
        let day0 = self.cib.volume(name).map(|volume| volume.day0);
        let before = self.retired.iter().filter(|old| Some(old.volume.day0) == day0);
        let last = before.filter_map(|old| old.epoch).max().unwrap_or(1);
        let new = self.replicas.get_mut(name).filter(|known| known.disks.is_empty());
        let (Some(replicas), Some(VolumeRecord { epoch: epoch @ 1, in_sync })) =
            (new, self.volumes.get_mut(name))
        else {
            return Outcome::Stale;
        };
        replicas.first = BTreeSet::from([node]);
        // After the first epoch, `assume-clean` has no effect. A record that a node proposed
        // before the deletion may still be on its way, and must not count as a newer one.
        (*epoch, *in_sync) = (last + 1, replicas.first.clone());
        self.done()
    }
}
