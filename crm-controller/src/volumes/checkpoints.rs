//! Records in the log how far the volumes that are primary here have come, and notices a replica
//! here that is below that mark: it went back in time and lacks acknowledged writes (ADR-0004).
//!
//! # What always holds
//!
//! The log gets only a checkpoint that all replicas in sync have stored. So a replica in the record
//! that stays below it was restored. Its report may only be late, so it gets some time first.

use super::records::Records;
use super::replicas::{Replicas, logged_primary};
use crate::event::VolumeSeen;
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crm_core::store::{Checkpoint, Command, LEVEL_OF_CHECKPOINTS, State};
use std::collections::{BTreeMap, BTreeSet};

/// Shortest time between two log entries of a node for volumes that are being written, in
/// milliseconds. It bounds the growth of the log, whatever the number of volumes.
const RECORD_EVERY_MS: u64 = 1000;

/// How long the report of a checkpoint may arrive after its log entry, in milliseconds.
const REPORT_GRACE_MS: u64 = 5000;

/// How a replica here compares with the recorded checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It has reached the checkpoint.
    Reached,
    /// It was last reported below it, but a newer report may be on its way.
    Awaited,
    /// It lacks acknowledged writes.
    Behind,
}

/// The checkpoints of a replica here that is up.
#[derive(Debug, Default)]
struct Replica {
    stored: u64,
    confirmed: u64,
    primary: bool,
    /// It is primary, or was the last one. Its last checkpoint is confirmed after the demotion.
    wrote: bool,
    /// How many of its peers it is not connected to.
    away: usize,
    /// The recorded checkpoint that it has not reported yet, and when the wait for that ends.
    awaited: Option<(u64, u64)>,
    /// What was proposed, until the log has it.
    proposed: Option<Checkpoint>,
}

impl Replica {
    /// Returns the checkpoint of this replica, if the log should have it and does not.
    fn unrecorded(
        &self,
        me: &LocalNode,
        records: &Records,
        replicas: &Replicas,
        volume: &str,
    ) -> Option<Checkpoint> {
        // A primary whose disk has failed stores nothing itself.
        let own = if self.primary { u64::MAX } else { self.stored };
        let number = self.confirmed.min(own);
        if !self.wrote || number <= me.state().checkpoint(volume) {
            return None;
        }
        let (day0, record) = (me.volume(volume)?.day0, me.state().volumes.get(volume)?);
        let checkpoint = Checkpoint { number, day0, epoch: record.epoch };
        // What this node wrote alone counts only once the log has taken its record, not a rival's.
        (records.get(me, volume).epoch == record.epoch
            && records.may_record(me, replicas, volume, &record.in_sync)
            && self.proposed != Some(checkpoint))
        .then_some(checkpoint)
    }
}

/// The checkpoints of the replicas on this node.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    replicas: BTreeMap<String, Replica>,
    /// Volumes that are being written get no log entry before this time.
    not_before_ms: u64,
    /// A checkpoint waits for that time.
    waiting: bool,
}

impl Checkpoints {
    pub(super) fn seen(&mut self, seen: &VolumeSeen) {
        let Some(stored) = seen.checkpoint.filter(|_| seen.up) else {
            self.replicas.remove(&seen.name);
            return;
        };
        let replica = self.replicas.entry(seen.name.clone()).or_default();
        replica.stored = stored;
        replica.confirmed = seen.confirmed_checkpoint;
        replica.primary = seen.primary;
        replica.away = seen.away.len();
        replica.wrote = seen.primary || (replica.wrote && seen.score.is_some());
    }

    /// Forgets the numbers of deleted volumes. A new one of the same name counts from the start.
    pub(super) fn forget_deleted(&mut self, before: &State, now: &State) {
        let day0 = |state: &State, name: &str| state.cib.volume(name).map(|volume| volume.day0);
        self.replicas
            .retain(|name, _| day0(before, name).is_none_or(|d| day0(now, name) == Some(d)));
    }

    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        let waits = self.replicas.values().filter_map(|replica| Some(replica.awaited?.1));
        waits.chain(self.waiting.then_some(self.not_before_ms)).filter(|at| *at > now_ms).min()
    }

    /// Compares the replica here with the recorded checkpoint.
    pub(super) fn progress(&self, me: &LocalNode, volume: &str) -> Progress {
        let Some(replica) = self.replicas.get(volume) else { return Progress::Reached };
        let overdue = |(number, until): (u64, u64)| replica.stored < number && until <= me.now_ms();
        // Without a peer it gets no checkpoints, so no newer report can be on its way.
        let alone = me.volume(volume).is_some_and(|v| v.replicas.len() <= replica.away + 1);
        if replica.primary || replica.stored >= me.state().checkpoint(volume) {
            Progress::Reached
        } else if alone || replica.awaited.is_some_and(overdue) {
            Progress::Behind
        } else {
            Progress::Awaited
        }
    }

    /// Returns the volumes whose replica here is in the record although it lacks writes.
    pub(super) fn find_behind(
        &mut self,
        me: &LocalNode,
        records: &Records,
        replicas: &Replicas,
    ) -> BTreeSet<String> {
        let mut behind = BTreeSet::new();
        for volume in self.replicas.keys().cloned().collect::<Vec<_>>() {
            let (recorded, counts) =
                (me.state().checkpoint(&volume), records.is_in_sync(me, replicas, &volume));
            let until = me.now_ms() + REPORT_GRACE_MS;
            if let Some(replica) = self.replicas.get_mut(&volume) {
                let lags = counts && !replica.primary && replica.stored < recorded;
                // A replica that follows the log at a short distance starts a new wait each time.
                let open = replica.awaited.filter(|(number, _)| replica.stored < *number);
                replica.awaited = lags.then(|| open.unwrap_or((recorded, until)));
            }
            if counts && self.progress(me, &volume) == Progress::Behind {
                behind.insert(volume);
            }
        }
        behind
    }

    /// Proposes the confirmed checkpoints of all volumes in one command.
    pub(super) fn record(
        &mut self,
        me: &LocalNode,
        records: &Records,
        replicas: &Replicas,
        out: &mut Outbox,
    ) {
        self.waiting = false;
        for (volume, replica) in &mut self.replicas {
            // A proposal may be lost with the quorum.
            let open = |proposed: &Checkpoint| proposed.number > me.state().checkpoint(volume);
            replica.proposed = replica.proposed.filter(open).filter(|_| me.quorate());
        }
        let busy = out.is_pending(|c| matches!(c, Command::VolumeCheckpoints { .. }));
        if busy || !me.quorate() || me.state().feature_level() < LEVEL_OF_CHECKPOINTS {
            return;
        }
        let (mut checkpoints, mut demoted) = (BTreeMap::new(), false);
        for (volume, replica) in &self.replicas {
            if let Some(checkpoint) = replica.unrecorded(me, records, replicas, volume) {
                checkpoints.insert(volume.clone(), checkpoint);
                demoted |= !replica.primary && logged_primary(me, volume).is_none();
            }
        }
        // After a demotion the node may be switched off at once, so that one does not wait.
        if checkpoints.is_empty() || (!demoted && me.now_ms() < self.not_before_ms) {
            self.waiting = !checkpoints.is_empty();
            return;
        }
        for (volume, replica) in &mut self.replicas {
            replica.proposed = checkpoints.get(volume).copied().or(replica.proposed);
        }
        self.not_before_ms = me.now_ms() + RECORD_EVERY_MS;
        out.propose(Command::VolumeCheckpoints { checkpoints });
    }
}
