//! Checks: what must always hold, and what must hold when all is quiet.

use super::owed::Promise;
use super::world::{World, is_written};
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::storage::Purpose;
use std::collections::{BTreeMap, BTreeSet};

/// What a volume holds, and how safely.
#[derive(Debug, Clone, Copy)]
pub(super) struct Holding {
    /// `None`: a file has left it out.
    day0: Option<u64>,
    data: Option<u64>,
    /// How many replicas in the record have that data.
    good: usize,
    /// One of those is on a node that lives.
    in_reach: bool,
}

impl World {
    /// Checks that some disk still has the last flushed data of each volume, unless a person has
    /// named that data. A disk that is doomed does not count.
    pub(super) fn check_promises(&self) -> Result<(), String> {
        let owed = |one: &&Promise| {
            one.data.is_some_and(is_written)
                && !one.void
                && one.until_ms.is_none_or(|until| self.status.now_ms < until)
        };
        let all = self.promises.present.values().chain(&self.promises.past);
        let broken = all.filter(owed).find(|one| !self.is_held(one));
        broken.map_or(Ok(()), |one| Err(format!("no disk has the last data of {one:?}")))
    }

    /// Returns what each volume holds, also one that a file has left out.
    pub(super) fn census(&self) -> BTreeMap<String, Holding> {
        let present = self.state().cib.volumes.iter().map(|volume| {
            let named = self.state().up_to_date(&volume.name);
            let data = self.data(volume);
            let holds = |r: &&Replica| {
                data.is_some_and(is_written) && self.content(&r.node, &r.disk) == data
            };
            let good =
                Vec::from_iter(volume.near().filter(|r| named.contains(&r.node) && holds(r)));
            let answers =
                |r: &&Replica| self.nodes[&r.node].dead.is_none() && self.object(r).is_some();
            let day0 = Some(volume.day0);
            let in_reach = good.iter().any(answers);
            (volume.name.clone(), Holding { day0, data, good: good.len(), in_reach })
        });
        let awaited = self.promises.past.iter().filter(|one| one.awaited).map(|one| {
            (one.name.clone(), Holding { day0: None, data: one.data, good: 1, in_reach: false })
        });
        awaited.chain(present).collect()
    }

    /// Checks that a file has not changed what a volume holds, and has not lowered its good copies
    /// below what the file wishes.
    pub(super) fn check_file(
        &self,
        before: &BTreeMap<String, Holding>,
        wished: &Cib,
    ) -> Result<(), String> {
        let now = self.census();
        wished.volumes.iter().try_for_each(|volume| {
            let name = &volume.name;
            let Some((had, has)) = before.get(name).zip(now.get(name)) else { return Ok(()) };
            if had.data != has.data || had.day0.is_some_and(|day0| Some(day0) != has.day0) {
                return Err(format!("a file changes what {name} holds: {had:?}, {has:?}"));
            }
            let now = self.state().cib.volume(name);
            if now.is_some_and(|now| now.size_bytes < self.promises.present[&now.day0].size) {
                return Err(format!("a file changes what {name} holds: it cuts off its end"));
            }
            // A person may have given up a replica at the same time, as they may right afterwards.
            let given_up = self.state().replicas.get(name).map(|known| &known.given_up);
            let stays = |r: &&Replica| given_up.is_none_or(|nodes| !nodes.contains(&r.node));
            if has.good < had.good.min(volume.near().filter(stays).count())
                || had.in_reach && !has.in_reach
            {
                return Err(format!("a file lowers the good copies of {name}: {had:?}, {has:?}"));
            }
            Ok(())
        })
    }

    /// Checks that a volume has the data of a snapshot, if it was just rolled back to it.
    pub(super) fn check_start(
        &self,
        before: &BTreeMap<u64, usize>,
        name: &str,
        key: &str,
    ) -> Result<(), String> {
        let new = self.state().cib.volume(name).filter(|new| !before.contains_key(&new.day0));
        let Some(new) =
            new.filter(|new| self.promises.present.get(&new.day0).is_some_and(|p| !p.void))
        else {
            return Ok(());
        };
        let mut copies =
            self.state().storage.snapshots.get(key).into_iter().flat_map(|s| &s.copies);
        match copies.find_map(|(node, path)| self.content(node, path)) {
            Some(data) if self.data(new) == Some(data) => Ok(()),
            _ => Err(format!("{name} does not start with the data of {key}")),
        }
    }

    /// Checks that each object has a record, each complete snapshot its equal copies, and each
    /// promise a disk.
    pub(super) fn check(&self) -> Result<(), String> {
        let storage = &self.state().storage;
        for (name, node) in &self.nodes {
            let mut made = node.objects.iter().filter(|(_, object)| !object.stray);
            if let Some((path, _)) = made.find(|(path, _)| storage.disk(name, path).is_none()) {
                return Err(format!("{path} on {name} has no record"));
            }
        }
        for (key, snapshot) in storage.snapshots.iter().filter(|(_, one)| one.complete) {
            let mut data = self.people.copied.get(&snapshot.id).copied();
            for (name, path) in &snapshot.copies {
                let Some(copy) = self.nodes[name].objects.get(path) else {
                    if self.people.lost.contains(&(name.clone(), path.clone())) {
                        continue;
                    }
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
        self.check_promises()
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
        let written = self.data(volume);
        let wrong = self.serving(volume).into_iter().find(|(_, data)| written != Some(*data));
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
            match had.filter(|had| has < volume.near().count().min(*had)) {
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
            let stale = |r: &Replica| self.object(r).map(|object| object.data) != self.data(volume);
            if short
                || volume.replicas.iter().any(stale)
                || self.serving(volume).len() < volume.near().count()
            {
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
