//! The replicas of volumes in the log: which of them have every acknowledged write, on which disks
//! they are, and their numbers in the data plane.

use super::LEVEL_OF_CHECKPOINTS;
use super::command::Outcome;
use super::records::{Decision, Recovered, Replicas};
use super::replica_reports::report;
use super::state::State;
use crate::cib::{Cib, Ports, Replica, Volume, pool_of};
use crate::in_sync::VolumeRecord;
use crate::storage::PoolDisk;
use crate::volume_spec::Added;
use crate::volume_status::DiskState;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The feature level from which the data planes of all members talk in sessions. Volumes may then
/// share a port, use several links, change their addresses and have far replicas, and encryption
/// is required.
pub const LEVEL_OF_SESSIONS: u32 = 6;

/// The feature level from which the log keeps [`Replicas`].
pub(super) const LEVEL_OF_REPLICAS: u32 = 2;

impl Replicas {
    pub(super) fn new(volume: &Volume) -> Self {
        let numbers = volume.replicas.iter().map(|r| r.node.clone()).collect();
        Self { numbers, ..Self::default() }
    }

    /// Gives numbers to new nodes and frees the numbers of nodes that no longer have a replica.
    fn renumber(&mut self, volume: &Volume) {
        let nodes: Vec<&String> = volume.replicas.iter().map(|r| &r.node).collect();
        for number in &mut self.numbers {
            if !nodes.contains(&&*number) {
                self.disks.remove(number);
                self.first.remove(number);
                self.taken.remove(number);
                self.takes.remove(number);
                self.taken_in.remove(number);
                self.unseen.remove(number);
                self.untouched.remove(number);
                self.added.remove(number);
                self.given_up.remove(number);
                self.empty.remove(number);
                number.clear();
            }
        }
        for node in nodes {
            if !self.numbers.contains(node) {
                match self.numbers.iter_mut().find(|number| number.is_empty()) {
                    Some(free) => free.clone_from(node),
                    None => self.numbers.push(node.clone()),
                }
            }
        }
    }
}

/// Returns the nodes that hold the initial data of a new volume.
fn first(volume: &Volume) -> BTreeSet<String> {
    let count = if volume.assume_clean { volume.replicas.len() } else { 1 };
    volume.near().take(count).map(|r| r.node.clone()).collect()
}

impl State {
    fn keeps_replicas(&self) -> bool {
        self.feature_level() >= LEVEL_OF_REPLICAS
    }

    /// Returns the node of each replica, by the replica's number in the data plane.
    #[must_use]
    pub fn numbers(&self, volume: &Volume) -> Vec<String> {
        let known = self.replicas.get(&volume.name).cloned();
        known.unwrap_or_else(|| Replicas::new(volume)).numbers
    }

    /// Returns whether the volumes of this cluster may share a port.
    #[must_use]
    pub fn ports(&self) -> Ports {
        if self.feature_level() < LEVEL_OF_SESSIONS { Ports::OneEach } else { Ports::Shared }
    }

    /// Returns why a configuration is refused because it gives a volume the port of the cluster, or
    /// one that it may not share.
    #[must_use]
    pub fn refused_port(&self, cib: &Cib) -> Option<String> {
        let changed =
            |new: &&Volume| self.cib.volume(&new.name).is_none_or(|old| old.port != new.port);
        cib.volumes.iter().filter(changed).find_map(|Volume { name, port, replicas, .. }| {
            let clashes = |other: &&Volume| other.port == *port && other.name != *name;
            if self.ports() == Ports::OneEach
                && let Some(Volume { name: other, .. }) = cib.volumes.iter().find(clashes)
            {
                return Some(format!(
                    "volume `{name}`: volume `{other}` uses port {port}: choose another one, or upgrade crm on all members"
                ));
            }
            let mut members = replicas.iter().filter_map(|r| self.members.get(&r.node));
            members.any(|member| member.address.ends_with(&format!(":{port}"))).then(|| {
                format!("volume `{name}`: the cluster itself uses port {port}: choose another one")
            })
        })
    }

    /// Returns whether a replica gets a disk that cannot have its data. Only a pool makes a pool's
    /// disk, and it makes it blank. Of a disk outside the pools, the node reports what it holds.
    fn is_other_disk(&self, cib: &Cib, old: &Volume, new: &Replica) -> bool {
        let Some(had) = old.replicas.iter().find(|had| had.node == new.node) else { return false };
        let unreported = self.replicas.get(&old.name).is_none_or(|r| r.first.contains(&had.node));
        self.has_ids()
            && had.disk != new.disk
            && (pool_of(&cib.pools, &new.node, &new.disk).is_some()
                || unreported && self.storage.disk(&had.node, &had.disk).is_some())
    }

    /// Returns whether a replica leaves a plain disk while its node is away, and the volume can do
    /// without it. That node starts on the old disk at boot, and the owner may have reused it.
    fn leaves_while_away(&self, old: &Volume, now: &Volume, node: &str) -> bool {
        let leaves = |had: &Replica| {
            had.node == node
                && !now.replicas.contains(had)
                && self.storage.disk(node, &had.disk).is_none()
        };
        let good = self.up_to_date(&old.name);
        let stays = |r: &Replica| good.contains(&r.node) && old.replicas.contains(r);
        self.replicas.get(&old.name).is_some_and(|known| known.disks.contains_key(node))
            && !self.is_present(node)
            && old.replicas.iter().any(leaves)
            && now.near().any(stays)
    }

    /// Notes that the disk of a replica does not have the data of its volume.
    pub(super) fn lacks_data(&mut self, name: &str, node: &str) {
        if let Some(replicas) = self.replicas.get_mut(name) {
            // What was decided about the first data was about another disk.
            if replicas.first.remove(node) {
                replicas.taken.remove(node);
            }
            replicas.empty.insert(node.to_owned());
        }
        if let Some(record) = self.volumes.get_mut(name)
            && record.in_sync.remove(node)
        {
            record.epoch += 1;
        }
    }

    /// Returns why a configuration is refused because a volume would lose data.
    pub(super) fn loses_data(&self, cib: &Cib) -> Option<String> {
        if !self.keeps_replicas() {
            return None;
        }
        cib.volumes.iter().find_map(|new| {
            let (name, old) = (&new.name, self.cib.volume(&new.name)?);
            let stays = |node: &String| {
                new.near().any(|r| r.node == *node && !self.is_other_disk(cib, old, r))
            };
            let (recorded, good) = (&self.volumes.get(name)?.in_sync, self.up_to_date(name));
            let in_sync = if good.is_empty() { recorded } else { &good };
            if new.day0 != old.day0 {
                return None; // a rollback: the old disks become a snapshot
            }
            if !in_sync.is_empty() && !in_sync.iter().any(stays) {
                let nodes = in_sync.iter().cloned().collect::<Vec<_>>().join(", ");
                let far = in_sync.iter().any(|node| new.far.contains(node));
                let does = if far { "makes it far" } else { "removes it" };
                return Some(format!(
                    "volume `{name}`: only the replica on {nodes} is up to date, and this change {does}: add the new one first and wait until it is in sync (`crm volume status {name}`)"
                ));
            }
            if new.small_sectors != old.small_sectors {
                return Some(format!("volume `{name}`: its data depends on the size of its sectors: keep small-sectors={}", old.small_sectors));
            }
            (new.size_bytes < self.least_size(old)).then(|| {
                format!("volume `{name}`: it cannot shrink from {} to {} bytes", old.size_bytes, new.size_bytes)
            })
        })
    }

    /// Returns the smallest size that a volume may get. Until all its disks have grown, it can go
    /// back to the size that its device still has.
    #[must_use]
    pub fn least_size(&self, volume: &Volume) -> u64 {
        if self.has_ids() { self.storage.usable_size(volume) } else { volume.size_bytes }
    }

    /// Notes that a node gets another disk for a volume that exists.
    fn note_added(&mut self, old: &Volume, now: &Volume, node: &str, is_plain: bool) {
        let name = &old.name;
        let while_away = is_plain && self.leaves_while_away(old, now, node);
        if while_away {
            // It is no peer for now, so the record cannot count on it.
            self.lacks_data(name, node);
        }
        let former_owner = self.former_owner(name, node);
        if let Some(known) = self.replicas.get_mut(name)
            && is_plain
            && !known.disks.contains_key(node)
        {
            known.added_in.insert(node.to_owned(), self.version);
        }
        let owner = self.owner(name, node);
        let Some(replicas) = self.replicas.get_mut(name) else { return };
        // The permission to overwrite one disk does not pass to the next one.
        replicas.taken.remove(node);
        replicas.untouched.remove(node);
        replicas.added.remove(node);
        if let Some(owner) = owner
            && self.volumes.get(name).is_some_and(|r| r.in_sync.iter().any(|other| other != node))
        {
            let former_disk = replicas.disks.get(node).cloned();
            let added = Added { owner, former_owner, former_disk, while_away };
            replicas.added.insert(node.to_owned(), added);
        }
    }

    /// Updates the records of volumes for a configuration that is about to replace the present one.
    pub(super) fn adopt_volumes(&mut self, cib: &Cib, when_ms: u64) {
        let keeps = self.keeps_replicas();
        let reorders = self.feature_level() >= LEVEL_OF_CHECKPOINTS;
        for volume in &cib.volumes {
            let old = self.cib.volume(&volume.name).cloned();
            let anew = keeps && old.as_ref().is_some_and(|old| old.day0 != volume.day0);
            let id = if old.is_some() { self.volume_id(&volume.name) } else { self.id_for(volume) };
            if anew {
                old.iter().for_each(|old| self.leave_data(old));
                self.volumes.remove(&volume.name);
                self.replicas.remove(&volume.name);
            }
            let new = !self.volumes.contains_key(&volume.name);
            let first_checkpoint = self.choose_first_checkpoint(volume.day0);
            let first_generation = self.choose_first_generation(volume.day0, when_ms);
            let record = self
                .volumes
                .entry(volume.name.clone())
                .or_insert_with(|| VolumeRecord { epoch: 1, in_sync: first(volume) });
            if !keeps {
                continue;
            }
            let of = old.as_ref().unwrap_or(volume);
            let replicas =
                self.replicas.entry(volume.name.clone()).or_insert_with(|| Replicas::new(of));
            if new {
                let first = first(volume);
                *replicas =
                    Replicas { first, first_generation, first_checkpoint, ..Replicas::new(volume) };
            }
            replicas.id = id;
            // Until the first data is in use, another order of the replicas chooses other data.
            let unused = replicas.first == first(of)
                && replicas.first == record.in_sync
                && replicas.first.iter().all(|node| !replicas.disks.contains_key(node));
            let head = |volume: &Volume| volume.near().next().map(|r| r.node.clone());
            let alike = of.assume_clean || volume.assume_clean;
            let listed = head(volume).is_some_and(|node| replicas.numbers.contains(&node));
            if reorders && unused && listed && !alike && head(of) != head(volume) {
                replicas.first = first(volume);
                replicas.empty.retain(|node| !replicas.first.contains(node));
                *record = VolumeRecord { epoch: record.epoch + 1, in_sync: first(volume) };
            }
            replicas.renumber(volume);
            let named = record.in_sync.len();
            record.in_sync.retain(|node| volume.near().any(|replica| replica.node == *node));
            if record.in_sync.len() != named {
                record.epoch += 1;
            }
            let Some(old) = old.filter(|_| !anew) else { continue };
            for replica in &volume.replicas {
                // A record on its way may be about an earlier replica on the node of a new one.
                let joins =
                    self.has_ids() && old.replicas.iter().all(|had| had.node != replica.node);
                let is_pooled = pool_of(&cib.pools, &replica.node, &replica.disk).is_some();
                if joins && is_pooled || self.is_other_disk(cib, &old, replica) {
                    self.lacks_data(&volume.name, &replica.node);
                }
                if self.has_ids() && !old.replicas.contains(replica) {
                    self.note_added(&old, volume, &replica.node, !is_pooled);
                }
            }
        }
        self.volumes.retain(|name, _| cib.volume(name).is_some());
        self.replicas.retain(|name, _| cib.volume(name).is_some());
    }

    /// Notes that a rollback leaves the present data of a volume. The replicas that are up to date
    /// become a snapshot, which is of little use if their nodes never return.
    fn leave_data(&mut self, old: &Volume) {
        self.keep_before_resync(old);
        let good = self.up_to_date(&old.name);
        let in_reach = |Replica { node, disk }: &Replica| {
            good.contains(node)
                && self.is_present(node)
                && self.storage.disk(node, disk).is_none_or(PoolDisk::exists)
        };
        match old.near().filter(|replica| in_reach(replica)).count() {
            0 => self.fall_back(&old.name, &self.replicas_with_data(&old.name)),
            // That node may have just died. Then a kept disk is the only other copy.
            1 => self.fall_back(&old.name, &[]),
            _ => {}
        }
    }

    /// Makes the records of a volume that is about to be added with its data. No replica is
    /// `first`, so one that turns out to be empty is never taken for the data. The epoch is not the
    /// first one either, so a later `assume-clean` has no effect.
    pub(super) fn restore_records(&mut self, recovered: &Recovered) {
        let Recovered { volume, numbers, in_sync } = recovered.clone();
        self.volumes.insert(volume.name.clone(), VolumeRecord { epoch: 2, in_sync });
        self.replicas.insert(volume.name, Replicas { numbers, ..Replicas::default() });
    }

    pub(super) fn volume_in_sync(
        &mut self,
        (volume, day0): (String, u64),
        mut with: VolumeRecord,
    ) -> Outcome {
        if self.is_other_life(&volume, day0) {
            return Outcome::Stale;
        }
        let replicas = self.replicas.get(&volume);
        let leaves = |node: &String| {
            replicas.is_some_and(|r| r.given_up.contains(node) || r.empty.contains(node))
                || self.cib.volume(&volume).is_some_and(|volume| {
                    let gone = volume.replicas.iter().all(|replica| replica.node != *node);
                    volume.far.contains(node) || gone && self.has_ids()
                })
        };
        let useless = !with.in_sync.is_empty() && with.in_sync.iter().all(leaves);
        // These replicas are gone, have no data, will start without it, or will fall behind.
        with.in_sync.retain(|node| !leaves(node));
        let record = self.volumes.entry(volume.clone()).or_default();
        if with.epoch <= record.epoch {
            return Outcome::Stale;
        }
        if useless {
            // Advance the epoch all the same: it shows the proposing node that its command was
            // handled.
            with.in_sync.clone_from(&record.in_sync);
        }
        // Both sides have gone on without a quorum, and the record of the other one came first.
        let is_rival = !with.in_sync.is_empty() && with.in_sync.is_disjoint(&record.in_sync);
        let replaced = std::mem::replace(record, with);
        if is_rival {
            self.doubt_replicas(&volume, &replaced.in_sync);
        }
        if !useless {
            self.spare_good_replicas(&volume);
        }
        self.note_own_writes(&volume);
        self.done()
    }

    /// Ends the permission to overwrite the disks of replicas that have become good. One that runs
    /// does not use it, and would be reset at its next stop, perhaps as the only good one.
    fn spare_good_replicas(&mut self, name: &str) {
        let ids = self.has_ids();
        if ids
            && let Some((known, record)) = self.replicas.get_mut(name).zip(self.volumes.get(name))
        {
            known
                .taken
                .retain(|node| !(record.in_sync.contains(node) && known.disks.contains_key(node)));
        }
    }

    /// Records on which disk a node's replica is. After a change of the disk the replica is no
    /// longer in sync, whatever the record says.
    pub(super) fn volume_disk(
        &mut self,
        (name, day0): (&str, u64),
        node: &str,
        (disk, path, owner): (&str, Option<&str>, Option<u64>),
        (empty, is_unprepared): (bool, bool),
    ) -> Outcome {
        let is_unprepared = is_unprepared && self.has_ids();
        // A reset fails on a full pool. The first report is then about the old data.
        let may_be_reset = empty || !self.has_ids();
        let Some(volume) = self.cib.volume(name).filter(|_| self.keeps_replicas()) else {
            return Outcome::Stale;
        };
        // A replica that runs keeps its old disk. What it says of that is not true of a new one.
        let replaced = |r: &Replica| {
            r.node == node
                && path.is_some_and(|path| path != r.disk)
                && self.storage.disk(node, &r.disk).is_some()
        };
        if self.is_other_life(name, day0) || self.has_ids() && volume.replicas.iter().any(replaced)
        {
            return Outcome::Stale;
        }
        if owner.is_some_and(|owner| self.runs_unjudged(name, node, disk, owner)) {
            return Outcome::Stale;
        }
        let new = || Replicas::new(volume);
        let replicas = self.replicas.entry(name.to_owned()).or_insert_with(new);
        if !replicas.numbers.iter().any(|n| n == node) {
            return Outcome::Stale;
        }
        let known = replicas.disks.insert(node.to_owned(), disk.to_owned());
        let (new, other) = (known.is_none(), known.is_some_and(|known| known != disk));
        if other || !empty || is_unprepared {
            replicas.first.remove(node);
        }
        replicas.taken.remove(node);
        replicas.unseen.remove(node);
        replicas.reported_in.extend(replicas.added_in.get(node).map(|at| (node.to_owned(), *at)));
        replicas.untouched.remove(node);
        // A replica whose disk has failed tells no path. Nor does a build that tells no owner.
        let is_at = |wanted: &str| path == Some(wanted) || path.is_none() && owner.is_none();
        if volume.replicas.iter().any(|r| r.node == node && is_at(&r.disk)) {
            replicas.added.remove(node);
        }
        let is_reset = (other || new && may_be_reset) && replicas.given_up.remove(node);
        // Such a replica is about to start with the volume's initial data.
        let first = replicas.first.contains(node);
        if empty && !first {
            replicas.empty.insert(node.to_owned());
        } else {
            replicas.empty.remove(node);
        }
        if is_reset {
            self.clear_ahead(name, node);
        }
        // The first report about a disk with data does not change which replicas are in sync: the
        // volume may be older than these records.
        if (other || empty)
            && !first
            && let Some(record) = self.volumes.get_mut(name)
            && record.in_sync.remove(node)
        {
            record.epoch += 1;
        }
        self.accept_disk(name, node);
        self.done()
    }
}

impl State {
    /// Records an operator's decision about a replica.
    pub(super) fn decide_replica(&mut self, name: &str, node: String, what: Decision) -> Outcome {
        let cib = Arc::clone(&self.cib);
        let Some(volume) = cib.volume(name).filter(|_| self.keeps_replicas()) else {
            return Outcome::Stale;
        };
        let new = || Replicas::new(volume);
        let replicas = self.replicas.entry(name.to_owned()).or_insert_with(new);
        if !replicas.numbers.contains(&node) {
            let why = format!("volume `{name}` has no replica on {node}");
            return Outcome::Refused { why };
        }
        match what {
            Decision::Take => {
                let started = replicas.disks.contains_key(&node);
                // A stopped replica is wiped now, but reports that only when it starts.
                let stopped =
                    report(self, name, &node).is_none_or(|r| r.disk == DiskState::Diskless);
                let good = self.up_to_date(name);
                if self.has_ids() && started && stopped && good.contains(&node) && good.len() > 1 {
                    self.lacks_data(name, &node);
                }
                self.take_disk(name, node);
            }
            Decision::Source => return self.choose_source(name, node),
            Decision::Discard => replicas.checkpoint = 0,
            Decision::Unseen => _ = replicas.unseen.insert(node),
            Decision::Untouched => {
                let number = replicas.takes.get(&node).copied().unwrap_or_default();
                replicas.untouched.insert(node, number);
            }
            Decision::GiveUp => return self.give_up(name, node),
            Decision::Trust => {
                let others = replicas.numbers.iter().filter(|n| !n.is_empty() && **n != node);
                replicas.given_up = others.cloned().collect();
                replicas.uncompared.clear();
                replicas.first.clear();
                replicas.checkpoint = 0;
                replicas.empty.remove(&node);
                self.keep_before_resync(volume);
                self.keep_resync_snapshots(name, |on| *on == node);
                self.pass_over(name, &node);
                let record = self.volumes.entry(name.to_owned()).or_default();
                record.epoch += 1;
                record.in_sync = BTreeSet::from([node]);
                self.spare_good_replicas(name);
                self.revoke_lease(name);
            }
        }
        self.done()
    }

    /// Lets a replica overwrite its disk. The version of the configuration keeps the numbers rising
    /// when a volume or a replica is removed and comes back.
    fn take_disk(&mut self, name: &str, node: String) {
        let numbered = self.has_ids();
        let Some(replicas) = self.replicas.get_mut(name) else { return };
        if numbered {
            let number = replicas.takes.entry(node.clone()).or_default();
            *number = self.version.max(*number + 1);
            let session = self.status.nodes.get(&node).map_or(0, |status| status.session);
            replicas.taken_in.insert(node.clone(), session);
        }
        replicas.taken.insert(node);
    }

    /// Gives up the data of a replica. The record changes in the same entry, so of two replicas
    /// that are given up at once, the second one is refused.
    fn give_up(&mut self, name: &str, node: String) -> Outcome {
        if self.up_to_date(name).iter().all(|other| *other == node) {
            let why = format!("no other replica of `{name}` is up to date");
            return Outcome::Refused { why };
        }
        self.lacks_data(name, &node);
        if let Some(replicas) = self.replicas.get_mut(name) {
            replicas.uncompared.remove(&node);
            replicas.given_up.insert(node);
        }
        self.done()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cib::Replica;
    use crate::store::command::{Command, Edit};
    use crate::store::records::Member;
    use crate::store::{BEHIND_PREFIX, Build, Checkpoint};
    use std::sync::Arc;

    fn volume(nodes: &[&str]) -> Volume {
        let replica = |n: &&str| Replica { node: (*n).to_owned(), disk: "/d".into() };
        Volume {
            name: "r0".into(),
            size_bytes: 1 << 20,
            device: "/dev/drbd0".into(),
            replicas: nodes.iter().map(replica).collect(),
            port: 7700,
            day0: 1,
            assume_clean: false,
            small_sectors: false,
            options: crate::cib::VolumeOptions::default(),
            far: BTreeSet::new(),
        }
    }

    fn state() -> State {
        let mut state = State::default();
        for (id, name) in (1..).zip(["alpha", "beta", "delta"]) {
            let (name, node) = (name.to_owned(), name.to_owned());
            state.apply(Command::SetMember { name, member: Member::new(id, "a:1".into()) });
            state.apply(Command::Build { node, raft_id: id, build: Build::this() });
        }
        state
    }

    fn commit(state: &mut State, volume: Volume) -> Outcome {
        let mut cib = Cib::clone(&state.cib);
        cib.volumes = vec![volume];
        let (base, cib) = (state.version, Box::new(cib));
        let (author, message) = (String::new(), String::new());
        state.apply(Command::CommitCib { base, cib, author, message, when_ms: 0 })
    }

    fn disk(state: &mut State, node: &str, disk: &str, empty: bool) {
        let (volume, node, disk) = ("r0".to_owned(), node.to_owned(), disk.to_owned());
        let done = state.apply(Command::VolumeDisk {
            volume,
            node,
            disk,
            empty,
            day0: 0,
            path: None,
            replaced: false,
            owner: None,
        });
        assert!(matches!(done, Outcome::Done { .. }));
    }

    fn in_sync(state: &State) -> Vec<&str> {
        state.volumes["r0"].in_sync.iter().map(String::as_str).collect()
    }

    fn record(state: &mut State, nodes: &[&str]) {
        let in_sync = nodes.iter().map(|n| (*n).to_owned()).collect();
        let epoch = state.volumes["r0"].epoch + 1;
        state.apply(Command::VolumeInSync { volume: "r0".into(), epoch, in_sync, day0: 0 });
    }

    fn reaches(number: u64, day0: u64, epoch: u64) -> Command {
        let checkpoints = [("r0".to_owned(), Checkpoint { number, day0, epoch })].into();
        Command::VolumeCheckpoints { checkpoints }
    }

    #[test]
    fn only_a_report_on_the_added_disk_under_our_owner_ends_its_addition() {
        let mut state = state();
        commit(&mut state, volume(&["alpha"]));
        commit(&mut state, volume(&["alpha", "beta"]));
        let owner = |state: &State| state.owner("r0", "beta").unwrap().get();
        let when_added = owner(&state);
        state.note_takeover(2, 7);
        let added = Some(state.cib.volumes[0].replicas[1].disk.clone());
        for (owner, path, ends) in [
            (Some(when_added ^ 1), &added, false),
            (Some(0), &added, false),
            (Some(when_added), &None, false),
            (Some(when_added), &added, true),
            (Some(owner(&state)), &added, true),
            (None, &None, true),
        ] {
            let mut state = state.clone();
            state.apply(Command::VolumeDisk {
                volume: "r0".to_owned(),
                node: "beta".to_owned(),
                disk: "d2".to_owned(),
                empty: false,
                day0: 1,
                path: path.clone(),
                replaced: false,
                owner,
            });
            let is_open = state.replicas["r0"].added.contains_key("beta");
            assert_eq!(is_open, !ends, "{owner:?} {path:?}");
        }
    }

    #[test]
    fn the_port_of_the_cluster_is_not_for_volumes() {
        let with =
            |port| Cib { volumes: vec![Volume { port, ..volume(&["beta"]) }], ..Cib::default() };
        assert!(state().refused_port(&with(1)).is_some_and(|why| why.contains("uses port 1")));
        assert_eq!(state().refused_port(&with(11)), None);
    }

    #[test]
    fn volumes_share_a_port_from_level_6() {
        let named = |name: &str| Volume { name: name.to_owned(), port: 7789, ..volume(&["beta"]) };
        let cib = Cib { volumes: vec![named("a"), named("b")], ..Cib::default() };
        let defaults = |state: &State| Vec::from_iter(state.ports().defaults(&cib.volumes).take(2));
        let mut state = State { level: LEVEL_OF_SESSIONS - 1, ..state() };
        assert!(state.refused_port(&cib).is_some_and(|why| why.contains("`b` uses port 7789")));
        assert_eq!(defaults(&state), [7790, 7791]);
        state.level = LEVEL_OF_SESSIONS;
        assert_eq!((state.refused_port(&cib), defaults(&state)), (None, vec![7789, 7789]));
    }

    #[test]
    fn a_checkpoint_only_rises_and_changes_nothing_else() {
        let mut state = state();
        commit(&mut state, volume(&["alpha", "beta"]));
        let mut before = state.clone();
        for ignored in [reaches(7, 1, 1), reaches(6, 1, 1), reaches(9, 2, 1), reaches(9, 1, 0)] {
            state.apply(ignored);
            assert_eq!(state.checkpoint("r0"), 7);
        }
        before.replicas.get_mut("r0").unwrap().checkpoint = 7;
        assert_eq!(state, before);
        state.level = 4;
        assert!(state.may_propose(&reaches(8, 1, 1)).unwrap_err().contains("feature level 5"));
        assert_eq!(state.apply(reaches(8, 1, 1)), Outcome::Stale);
    }

    #[test]
    fn a_checkpoint_is_forgotten_with_its_data() {
        let mut state = state();
        commit(&mut state, volume(&["alpha", "beta"]));
        for decision in [Decision::Discard, Decision::Trust] {
            state.apply(reaches(7, 1, 1));
            assert_eq!(state.checkpoint("r0"), 7);
            let (volume, node) = ("r0".to_owned(), "beta".to_owned());
            state.apply(Command::DecideReplica { volume, node, decision });
            assert_eq!(state.checkpoint("r0"), 0, "{decision:?}");
        }
        state.apply(reaches(8, 1, 1));
        assert_eq!(state.checkpoint("r0"), 0, "the former primary reports too late");
        state.apply(reaches(3, 1, 2));
        assert_eq!(state.checkpoint("r0"), 3);
        commit(&mut state, Volume { day0: 2, ..volume(&["alpha", "beta"]) });
        assert_eq!(state.checkpoint("r0"), 0);
    }

    #[test]
    fn the_checkpoints_of_a_volume_that_comes_back_begin_above_all_earlier_ones() {
        let mut state = state();
        commit(&mut state, volume(&["alpha"]));
        assert_eq!(state.first_checkpoint("r0"), 0);
        // The last one is as high as that of a volume from an earlier cluster.
        for written in [7, 0, 1 << 50] {
            disk(&mut state, "alpha", "a1", false);
            let last = state.first_checkpoint("r0") + written;
            state.apply(reaches(if written == 0 { 0 } else { last }, 1, 1));
            let other = Replica { node: "beta".into(), disk: "/other".into() };
            let name = "other".to_owned();
            commit(&mut state, Volume { name, day0: 2, replicas: vec![other], ..volume(&[]) });
            assert_eq!(state.first_checkpoint("other"), 0);
            commit(&mut state, volume(&["alpha"]));
            assert!(state.first_checkpoint("r0") > last, "after {written} checkpoints");
        }
        commit(&mut state, Volume { day0: 3, ..volume(&["alpha"]) });
        assert_eq!(state.first_checkpoint("r0"), 0, "a rollback gives it another day 0");
    }

    #[test]
    fn a_volume_counts_as_come_back_although_another_one_has_had_its_disks() {
        let mut state = state();
        commit(&mut state, volume(&["alpha"]));
        disk(&mut state, "alpha", "a1", false);
        commit(&mut state, Volume { name: "r1".into(), day0: 2, ..volume(&["alpha"]) });
        state.replicas.get_mut("r1").unwrap().disks.insert("alpha".into(), "a2".into());
        commit(&mut state, Volume { name: "r2".into(), day0: 3, ..volume(&["beta"]) });
        assert_eq!(Vec::from_iter(state.retired.iter().map(|old| &old.volume.name)), ["r1"]);
        commit(&mut state, volume(&["alpha"]));
        assert!(state.first_checkpoint("r0") > 0);
    }

    #[test]
    fn a_replica_that_went_back_is_no_reason_to_remove_the_good_one() {
        let mut state = state();
        commit(&mut state, Volume { assume_clean: true, ..volume(&["alpha", "beta"]) });
        state.apply(reaches(7, 1, 1));
        let attrs = vec![(format!("{BEHIND_PREFIX}r0"), Some("true".to_owned()))];
        state.apply(Command::SetAttrs { node: "beta".to_owned(), session: None, attrs });
        assert_eq!(state.up_to_date("r0"), BTreeSet::from(["alpha".to_owned()]));
        assert!(matches!(commit(&mut state, volume(&["beta"])), Outcome::Refused { .. }));
    }

    #[test]
    fn a_recovered_volume_keeps_its_records_when_the_saved_configuration_is_applied() {
        let mut state = state();
        let numbers = ["", "beta", "alpha"].map(str::to_owned).to_vec();
        let (volume_found, newest) = (volume(&["beta", "alpha"]), ["alpha".to_owned()].into());
        let recovered =
            Recovered { volume: volume_found, numbers: numbers.clone(), in_sync: newest };
        let edits = vec![Edit::RecoverVolume(recovered)];
        let command =
            Command::Edit { edits, author: String::new(), message: String::new(), when_ms: 0 };
        assert_eq!(command.level(), 5);
        state.apply(command);
        commit(&mut state, Volume { assume_clean: true, ..volume(&["alpha", "beta"]) });
        disk(&mut state, "alpha", "a1", false);
        disk(&mut state, "beta", "b1", false);
        assert_eq!((in_sync(&state), &state.replicas["r0"].numbers), (vec!["alpha"], &numbers));
        disk(&mut state, "alpha", "a1", true);
        assert!(in_sync(&state).is_empty(), "a blank disk is not the data");
    }

    #[test]
    fn the_order_of_the_replicas_can_be_corrected_until_the_first_data_is_in_use() {
        let mut state = state();
        commit(&mut state, volume(&["alpha", "beta"]));
        disk(&mut state, "beta", "b1", true);
        commit(&mut state, volume(&["beta", "alpha"]));
        disk(&mut state, "alpha", "a1", true);
        disk(&mut state, "beta", "b1", true);
        assert_eq!(in_sync(&state), ["beta"]);
        commit(&mut state, volume(&["alpha", "beta"]));
        assert_eq!(in_sync(&state), ["beta"]);
    }

    #[test]
    fn a_far_replica_is_never_in_the_record() {
        let far = |node: &str| Volume {
            far: [node.to_owned()].into(),
            assume_clean: true,
            ..volume(&["alpha", "beta", "delta"])
        };
        let mut state = state();
        commit(&mut state, far("delta"));
        assert_eq!(in_sync(&state), ["alpha", "beta"]);
        record(&mut state, &["alpha", "delta"]);
        assert_eq!(in_sync(&state), ["alpha"]);
        let refused = commit(&mut state, far("alpha"));
        assert!(matches!(refused, Outcome::Refused { why } if why.contains("makes it far")));
        record(&mut state, &["alpha", "beta"]);
        commit(&mut state, far("alpha"));
        assert_eq!(in_sync(&state), ["beta"]);
        state.level = LEVEL_OF_SESSIONS - 1;
        let (base, cib) = (state.version, Box::new(Cib::clone(&state.cib)));
        let (author, message) = (String::new(), String::new());
        let again = Command::CommitCib { base, cib, author, message, when_ms: 0 };
        assert!(state.may_propose(&again).unwrap_err().contains("a far replica needs"));
    }

    #[test]
    fn a_late_report_does_not_put_a_removed_replica_into_the_record() {
        let mut state = state();
        commit(&mut state, volume(&["alpha", "beta"]));
        commit(&mut state, volume(&["alpha"]));
        record(&mut state, &["alpha", "beta"]);
        assert_eq!(in_sync(&state), ["alpha"]);
    }

    #[test]
    fn the_first_data_is_claimed_once() {
        let mut state = state();
        commit(&mut state, volume(&["alpha", "beta"]));
        assert_eq!(state.replicas["r0"].first, BTreeSet::from(["alpha".to_owned()]));
        disk(&mut state, "beta", "b1", true);
        disk(&mut state, "alpha", "a1", true);
        assert_eq!(in_sync(&state), ["alpha"]);
        disk(&mut state, "beta", "b1", false);
        record(&mut state, &["alpha", "beta"]);
        disk(&mut state, "alpha", "a1", false);
        assert_eq!(in_sync(&state), ["alpha", "beta"]);
        // The disk of alpha is replaced.
        disk(&mut state, "alpha", "a2", true);
        assert_eq!(in_sync(&state), ["beta"]);
        // Beta has not noticed that alpha was away, and repeats its earlier report.
        record(&mut state, &["alpha", "beta"]);
        assert_eq!(in_sync(&state), ["beta"]);
        disk(&mut state, "alpha", "a2", false);
        record(&mut state, &["alpha", "beta"]);
        assert_eq!(in_sync(&state), ["alpha", "beta"]);
        disk(&mut state, "alpha", "a3", true);
        disk(&mut state, "beta", "b2", true);
        assert!(in_sync(&state).is_empty(), "a person decides");
    }

    #[test]
    fn a_replica_that_a_person_trusts_replaces_all_others() {
        let mut state = state();
        commit(&mut state, volume(&["alpha", "beta"]));
        disk(&mut state, "alpha", "a1", true);
        disk(&mut state, "beta", "b1", true);
        disk(&mut state, "alpha", "a2", true);
        assert!(in_sync(&state).is_empty());
        let trust = |node: &str| Command::DecideReplica {
            volume: "r0".into(),
            node: node.into(),
            decision: Decision::Trust,
        };
        assert!(matches!(state.apply(trust("delta")), Outcome::Refused { .. }));
        state.apply(trust("beta"));
        assert_eq!(in_sync(&state), ["beta"]);
        assert_eq!(state.replicas["r0"].given_up, BTreeSet::from(["alpha".to_owned()]));
        disk(&mut state, "alpha", "a2", true);
        assert!(!state.replicas["r0"].given_up.is_empty(), "it has not started again");
        record(&mut state, &["alpha", "beta"]);
        assert_eq!(in_sync(&state), ["beta"], "it is about to lose what it got");
        let epoch = state.volumes["r0"].epoch;
        record(&mut state, &["alpha"]);
        assert_eq!((in_sync(&state), state.volumes["r0"].epoch), (vec!["beta"], epoch + 1));
        disk(&mut state, "alpha", "a3", true);
        assert!(state.replicas["r0"].given_up.is_empty());
        disk(&mut state, "alpha", "a3", false);
        record(&mut state, &["alpha", "beta"]);
        assert_eq!(in_sync(&state), ["alpha", "beta"]);
    }

    #[test]
    fn disks_of_an_earlier_build_are_noted_as_they_are() {
        let mut state = state();
        let cib = Cib { volumes: vec![volume(&["alpha", "beta"])], ..Cib::default() };
        state.cib = Arc::new(cib);
        let in_sync_then = ["alpha", "beta"].map(str::to_owned).into();
        state.volumes.insert("r0".into(), VolumeRecord { epoch: 4, in_sync: in_sync_then });
        disk(&mut state, "alpha", "a1", false);
        assert_eq!((in_sync(&state).len(), state.volumes["r0"].epoch), (2, 4));
        disk(&mut state, "beta", "b1", true);
        assert_eq!(in_sync(&state), ["alpha"], "it was replaced while it was away");
    }

    #[test]
    fn a_replica_that_takes_the_place_of_another_gets_its_number() {
        let mut state = state();
        commit(&mut state, volume(&["alpha", "beta"]));
        disk(&mut state, "alpha", "a1", true);
        let done = commit(&mut state, volume(&["delta", "alpha"]));
        assert!(matches!(done, Outcome::Done { .. }), "{done:?}");
        assert_eq!(state.replicas["r0"].numbers, ["alpha", "delta"]);
        commit(&mut state, volume(&["alpha"]));
        assert_eq!(state.replicas["r0"].numbers, ["alpha", ""]);
        let lost = commit(&mut state, volume(&["beta", "delta"]));
        let Outcome::Refused { why } = lost else { panic!("the only good copy went: {lost:?}") };
        assert!(why.contains("only the replica on alpha is up to date"), "{why}");
        let other = Volume { small_sectors: true, ..volume(&["alpha"]) };
        assert!(matches!(commit(&mut state, other), Outcome::Refused { .. }));
        let smaller = Volume { size_bytes: 4096, ..volume(&["alpha"]) };
        assert!(matches!(commit(&mut state, smaller), Outcome::Refused { .. }));
    }
}
