//! Records in the log how far the volumes that are primary here have come, and notices a replica
//! here that is below that mark: it went back in time and lacks acknowledged writes (ADR-0004).

use super::Controller;
use super::volumes::{Progress, VolumeSeen};
use crm_core::store::{BEHIND_PREFIX, Checkpoint, Command, LEVEL_OF_CHECKPOINTS, State};
use std::collections::{BTreeMap, BTreeSet};

/// Shortest time between two log entries of a node for volumes that are being written, in
/// milliseconds. It bounds the growth of the log, whatever the number of volumes.
const RECORD_EVERY_MS: u64 = 1000;

/// How long the report of a checkpoint may arrive after its log entry, in milliseconds.
const REPORT_GRACE_MS: u64 = 5000;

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
    told: Option<Checkpoint>,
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
}

impl Controller {
    /// Checks whether the log here may lack entries that the others have. It has them all when it
    /// contains the status that this node published in the present quorum. Without a quorum there
    /// is nothing to wait for.
    pub(super) fn is_catching_up(&self) -> bool {
        self.leadership.quorate && !(self.published && self.synced(&self.me, self.session))
    }

    /// Compares the replica here with the recorded checkpoint.
    pub(super) fn progress(&self, volume: &str) -> Progress {
        let Some(replica) = self.checkpoints.replicas.get(volume) else { return Progress::Reached };
        let overdue = |(number, until): (u64, u64)| replica.stored < number && until <= self.now_ms;
        // Without a peer it gets no checkpoints, so no newer report can be on its way.
        let alone =
            self.state.cib.volume(volume).is_some_and(|v| v.replicas.len() <= replica.away + 1);
        if replica.primary || replica.stored >= self.state.checkpoint(volume) {
            Progress::Reached
        } else if alone || replica.awaited.is_some_and(overdue) {
            Progress::Behind
        } else {
            Progress::Awaited
        }
    }

    /// Tells the other nodes which replicas here are in the record although they lack writes.
    pub(super) fn mark_behind(&mut self) {
        let mut behind = BTreeSet::new();
        for volume in self.checkpoints.replicas.keys().cloned().collect::<Vec<_>>() {
            let (recorded, counts) = (self.state.checkpoint(&volume), self.is_in_sync(&volume));
            let until = self.now_ms + REPORT_GRACE_MS;
            if let Some(replica) = self.checkpoints.replicas.get_mut(&volume) {
                let lags = counts && !replica.primary && replica.stored < recorded;
                // A replica that follows the log at a short distance starts a new wait each time.
                let open = replica.awaited.filter(|(number, _)| replica.stored < *number);
                replica.awaited = lags.then(|| open.unwrap_or((recorded, until)));
            }
            if counts && self.progress(&volume) == Progress::Behind {
                behind.insert(format!("{BEHIND_PREFIX}{volume}"));
            }
        }
        let marks = self.own.status.attrs.keys().filter(|name| name.starts_with(BEHIND_PREFIX));
        let marks: BTreeSet<String> = marks.cloned().collect();
        for name in marks.symmetric_difference(&behind) {
            self.set_attr(name, behind.contains(name).then(|| "true".to_owned()));
        }
    }

    /// Returns the checkpoint of a replica here, if the log should have it and does not.
    fn unrecorded(&self, volume: &str, replica: &Replica) -> Option<Checkpoint> {
        // A primary whose disk has failed stores nothing itself.
        let own = if replica.primary { u64::MAX } else { replica.stored };
        let number = replica.confirmed.min(own);
        if !replica.wrote || number <= self.state.checkpoint(volume) {
            return None;
        }
        let (day0, record) = (self.state.cib.volume(volume)?.day0, self.state.volumes.get(volume)?);
        let checkpoint = Checkpoint { number, day0, epoch: record.epoch };
        (self.may_record(volume, &record.in_sync) && replica.told != Some(checkpoint))
            .then_some(checkpoint)
    }

    /// Proposes the confirmed checkpoints of all volumes in one command.
    pub(super) fn record_checkpoints(&mut self) {
        self.checkpoints.waiting = false;
        for (volume, replica) in &mut self.checkpoints.replicas {
            // A proposal may be lost with the quorum.
            let open = |told: &Checkpoint| told.number > self.state.checkpoint(volume);
            replica.told = replica.told.filter(open).filter(|_| self.leadership.quorate);
        }
        let busy = self.pending.iter().any(|c| matches!(c, Command::VolumeCheckpoints { .. }));
        if busy || !self.leadership.quorate || self.state.feature_level() < LEVEL_OF_CHECKPOINTS {
            return;
        }
        let (mut checkpoints, mut demoted) = (BTreeMap::new(), false);
        for (volume, replica) in &self.checkpoints.replicas {
            if let Some(checkpoint) = self.unrecorded(volume, replica) {
                checkpoints.insert(volume.clone(), checkpoint);
                demoted |= !replica.primary && self.logged_primary(volume).is_none();
            }
        }
        // After a demotion the node may be switched off at once, so that one does not wait.
        if checkpoints.is_empty() || (!demoted && self.now_ms < self.checkpoints.not_before_ms) {
            self.checkpoints.waiting = !checkpoints.is_empty();
            return;
        }
        for (volume, replica) in &mut self.checkpoints.replicas {
            replica.told = checkpoints.get(volume).copied().or(replica.told);
        }
        self.checkpoints.not_before_ms = self.now_ms + RECORD_EVERY_MS;
        self.propose(Command::VolumeCheckpoints { checkpoints });
    }
}
