//! The in-sync records, and the only way to change one.
//!
//! # What always holds
//!
//! 1. **One change is under way per volume.** The next one builds on its outcome.
//! 2. **A change is in force when the log has it, or, on a node that continues alone, when it is on
//!    this node's disk.** Such a node leaves only peers behind that are gone.
//! 3. **A record is in force only if no proposal of this node can replace it.** One from before the
//!    loss of the quorum, or from an earlier daemon, may be in the log without being known here.
//! 4. **A local record counts only for the volume that it was made for**, not after a rollback.

use super::replicas::{Replicas, day0, logged_primary};
use crate::cluster::Cluster;
use crate::event::Effect;
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crm_core::cib::Volume;
use crm_core::store::{Command, FormerPrimary, LocalRecord, State, VolumeRecord};
use crm_quorum::mode::Mode;
use std::collections::{BTreeMap, BTreeSet};

/// How long this node waits for the status of the former primary after both nodes continued alone,
/// in milliseconds.
const FORMER_PRIMARY_MS: u64 = 10_000;

/// What this node knows of the records beyond the log.
#[derive(Debug, Default)]
pub(super) struct Records {
    /// Records made while there was no quorum, newer than the replicated ones.
    local: BTreeMap<String, LocalRecord>,
    /// The last epoch that was proposed in this quorum.
    proposed: BTreeMap<String, u64>,
    /// Epochs that were proposed when the quorum was lost. They may or may not be in the log.
    floor: BTreeMap<String, u64>,
    /// This daemon has had the whole log once, and so all that an earlier one has proposed.
    has_read_log: bool,
    /// Volumes that this node continued alone, by a record of its own.
    alone: BTreeSet<String>,
}

impl Records {
    /// Starts from the records that an earlier daemon kept.
    pub(super) fn new(local: BTreeMap<String, LocalRecord>) -> Self {
        Self { alone: local.keys().cloned().collect(), local, ..Self::default() }
    }

    /// Forgets what was proposed for deleted volumes. A new one of the same name starts at epoch 1.
    pub(super) fn forget_deleted(&mut self, is_same: impl Fn(&str) -> bool) {
        self.proposed.retain(|volume, _| is_same(volume));
        self.floor.retain(|volume, _| is_same(volume));
    }

    /// Notes that the replica here is not primary.
    pub(super) fn demoted(&mut self, volume: &str) {
        self.alone.remove(volume);
    }

    /// Returns the newest record of a volume, replicated or local.
    pub(super) fn get(&self, me: &LocalNode, volume: &str) -> VolumeRecord {
        self.newest(me, volume).cloned().unwrap_or_default()
    }

    fn newest<'a>(&'a self, me: &'a LocalNode, volume: &str) -> Option<&'a VolumeRecord> {
        let replicated = me.state().volumes.get(volume);
        let epoch = replicated.map_or(0, |record| record.epoch);
        let local = self.local.get(volume).filter(|local| local.is_about(day0(me, volume)));
        local.map(|local| &local.record).filter(|local| local.epoch > epoch).or(replicated)
    }

    /// Puts the local records into a copy of the replicated state, where they are newer.
    pub(super) fn overlay(&self, state: &mut State) {
        for (name, local) in &self.local {
            let day0 = state.cib.volume(name).map_or(0, |volume| volume.day0);
            let known = state.volumes.entry(name.clone()).or_default();
            if local.is_about(day0) && local.record.epoch > known.epoch {
                *known = local.record.clone();
            }
        }
    }

    /// Checks that the newest record contains the replica here, and that the replica is on the disk
    /// that the log has recorded.
    pub(super) fn is_in_sync(&self, me: &LocalNode, replicas: &Replicas, volume: &str) -> bool {
        replicas.is_on_recorded_disk(me, volume)
            && self.newest(me, volume).is_some_and(|record| record.in_sync.contains(me.name()))
    }

    /// Checks whether this node may change the in-sync record: its replica is in sync, or it works
    /// with the disks of replicas that are.
    pub(super) fn may_record(
        &self,
        me: &LocalNode,
        replicas: &Replicas,
        volume: &str,
        in_sync: &BTreeSet<String>,
    ) -> bool {
        self.is_in_sync(me, replicas, volume)
            || (replicas.works_remotely(me, volume) && !in_sync.is_empty())
    }

    /// Checks whether others continued with a volume while this node was its primary, and this node
    /// did not continue by a record of its own.
    pub(super) fn is_left_behind(&self, me: &LocalNode, replicas: &Replicas, volume: &str) -> bool {
        me.quorate()
            && me.state().volumes.contains_key(volume)
            && !self.alone.contains(volume)
            && !replicas.works_remotely(me, volume)
            && !self.get(me, volume).in_sync.contains(me.name())
    }

    /// Records which replicas are in sync: through the log with a quorum, locally when this node
    /// continues alone. Returns true when the record is in force.
    pub(super) fn write(
        &mut self,
        cluster: &Cluster,
        volume: &str,
        in_sync: BTreeSet<String>,
        out: &mut Outbox,
    ) -> bool {
        let me = &cluster.me;
        let record = self.get(me, volume);
        if self.proposed.get(volume).is_some_and(|proposed| *proposed > record.epoch) {
            return false; // a change is pending: its outcome is not known before it has arrived
        }
        let is_settled = self.is_settled(me, volume);
        if record.in_sync == in_sync && is_settled {
            return true;
        }
        if me.quorate() {
            let epoch = record.epoch + 1;
            self.proposed.insert(volume.to_owned(), epoch);
            out.propose(Command::VolumeInSync {
                volume: volume.to_owned(),
                epoch,
                in_sync,
                day0: day0(me, volume),
            });
            return false;
        }
        let named = if is_settled { record.in_sync } else { &record.in_sync | &near(me, volume) };
        let unclean = named.difference(&in_sync).any(|node| !cluster.node_view(node).clean);
        if me.mode() != Mode::Alone || unclean {
            // A peer that may be alive could be promoted with the data that it has. It is left
            // behind only when it is confirmed off.
            return false;
        }
        let epoch = record.epoch.max(self.last_proposed(me, volume)) + 1;
        let taken_from = logged_primary(me, volume)
            .map(|node| FormerPrimary { session: me.logged_session(&node), node });
        let record = VolumeRecord { epoch, in_sync };
        let local = LocalRecord { record, day0: day0(me, volume), taken_from };
        self.local.insert(volume.to_owned(), local);
        self.alone.insert(volume.to_owned());
        self.keep(out);
        true
    }

    /// Checks that no proposal of this node can replace the newest record.
    pub(super) fn is_settled(&self, me: &LocalNode, volume: &str) -> bool {
        self.last_proposed(me, volume) <= self.newest(me, volume).map_or(0, |record| record.epoch)
    }

    /// Returns the highest epoch that this node may have proposed.
    fn last_proposed(&self, me: &LocalNode, volume: &str) -> u64 {
        let own = self.floor.get(volume).max(self.proposed.get(volume));
        own.copied().unwrap_or_else(|| {
            // An earlier daemon may have proposed to add a replica that the record lacks.
            let logged = me.state().volumes.get(volume).filter(|_| !self.has_read_log);
            let open = logged.filter(|record| !record.in_sync.is_superset(&near(me, volume)));
            open.map_or(0, |record| record.epoch + 1)
        })
    }

    /// With a quorum, proposes the records that were made without one, and drops those that are not
    /// newer than the log. Returns false when a record has to wait.
    pub(super) fn publish(&mut self, cluster: &Cluster, out: &mut Outbox) -> bool {
        let me = &cluster.me;
        self.has_read_log |= me.is_caught_up();
        if !me.quorate() {
            // What was proposed may be lost. It is proposed again when there is a quorum.
            for (volume, epoch) in std::mem::take(&mut self.proposed) {
                let floor = self.floor.entry(volume).or_default();
                *floor = epoch.max(*floor);
            }
            return true;
        }
        let (mut all, kept) = (true, self.local.len());
        for (volume, local) in self.local.clone() {
            let replicated = me.state().volumes.get(&volume).map_or(0, |r| r.epoch);
            let day0 = day0(me, &volume);
            let is_stale = local.record.epoch <= replicated || !local.is_about(day0);
            let VolumeRecord { epoch, in_sync } = local.record;
            // Its record alone does not end the wait: the first status keeps its services. But two
            // nodes that took over from each other must not both wait.
            if self.waits_for_primary(cluster, &volume) && !(is_stale && self.may_be_awaited(me)) {
                all = false;
            } else if is_stale {
                self.local.remove(&volume);
            } else if self.proposed.get(&volume) != Some(&epoch) {
                self.proposed.insert(volume.clone(), epoch);
                // The log here may lack a rollback that the leader has.
                let day0 = if local.day0 == 0 { day0 } else { local.day0 };
                out.propose(Command::VolumeInSync { volume, epoch, in_sync, day0 });
            }
        }
        if self.local.len() < kept {
            self.keep(out);
        }
        all
    }

    /// Checks whether this node has to wait for the former primary of a volume, after both nodes
    /// continued alone. If the former primary continued, so did its clients, so its record goes to
    /// the log first. The wait ends when that node has published its status (its records come
    /// before that), or when the time is over. A late heartbeat of its old session can make it look
    /// online before.
    fn waits_for_primary(&self, cluster: &Cluster, volume: &str) -> bool {
        let me = &cluster.me;
        let former = self.local.get(volume).and_then(|local| local.taken_from.as_ref());
        me.now_ms() < me.quorate_ms() + FORMER_PRIMARY_MS
            && former.is_some_and(|FormerPrimary { node, session }| {
                let is_back = me.logged_session(node) != *session && cluster.node_view(node).online;
                cluster.alive(node) && !is_back
            })
    }

    /// Checks whether this node is itself the former primary of a volume that it continued alone.
    fn may_be_awaited(&self, me: &LocalNode) -> bool {
        self.alone.iter().any(|volume| {
            !me.managers(volume).is_empty()
                && self.local.get(volume).is_none_or(|local| local.taken_from.is_none())
        })
    }

    /// Returns when that wait ends at the latest, if this node waits for a former primary.
    pub(super) fn deadline(&self, cluster: &Cluster) -> Option<u64> {
        let me = &cluster.me;
        let waits =
            me.quorate() && self.local.keys().any(|volume| self.waits_for_primary(cluster, volume));
        waits.then_some(me.quorate_ms() + FORMER_PRIMARY_MS)
    }

    fn keep(&mut self, out: &mut Outbox) {
        out.push(Effect::KeepRecords(self.local.clone()));
    }
}

/// Returns the nodes whose replicas of a volume can be in sync.
fn near(me: &LocalNode, volume: &str) -> BTreeSet<String> {
    let replicas = me.volume(volume).into_iter().flat_map(Volume::near);
    replicas.map(|replica| replica.node.clone()).collect()
}
