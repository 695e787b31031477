//! Verification of a volume: compares all replicas piece by piece while the volume is in use.

use super::Volume;
use crate::store::own_disk;
use crm_host::wall_ms;
use crm_proto::block::VerifyStatus;
use crm_replica::{Disk, Event, Found};
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

/// Bytes compared in one step. Writes to them wait until the step has ended.
const PIECE: u64 = 1 << 20;
/// The same while the application uses the volume.
const POLITE_PIECE: u64 = 128 << 10;
/// Time limit for comparing one piece.
const PIECE_LIMIT: Duration = Duration::from_secs(60);

/// The running verification, or the last one.
#[derive(Debug, Clone)]
pub(super) struct Run {
    began: Instant,
    done: u64,
    total: u64,
    running: bool,
    wrong: BTreeMap<String, u64>,
    lost: u64,
    unconfirmed: u64,
    problem: Option<String>,
    is_proof: bool,
}

impl Volume {
    /// Starts a verification. Refuses when another node is primary or the replica here is not up to
    /// date.
    pub(crate) fn verify(&self) -> Result<(), String> {
        let view = self.lock().engine.view();
        if let Some(primary) = view.peers.iter().find(|p| p.primary) {
            let node = self.names(primary.index.bit()).join("");
            return Err(format!("{node} is primary of `{}`: run it there", self.name));
        }
        if view.disk != Disk::UpToDate {
            return Err(format!("the replica of `{}` here is not up to date", self.name));
        }
        let mut verifying = self.verifying.lock().unwrap_or_else(PoisonError::into_inner);
        if verifying.as_ref().is_some_and(|run| run.running) {
            return Ok(()); // already running
        }
        let total = self.spec().size_bytes;
        *verifying = Some(Run {
            began: Instant::now(),
            done: 0,
            total,
            running: true,
            wrong: BTreeMap::new(),
            lost: 0,
            unconfirmed: 0,
            problem: None,
            is_proof: self.spec().owes_proof,
        });
        let started = self.spawn(move |volume| volume.run_verify(total));
        started.inspect_err(|_| *verifying = None).map_err(|error| error.to_string())
    }

    fn run_verify(&self, total: u64) {
        let spec = self.spec();
        let mut compared = u32::MAX;
        let mut problem = None;
        let (mut at, mut used) = (0, 0);
        while at < total && problem.is_none() {
            let began = Instant::now();
            let now = self.written.load(Ordering::Relaxed) + self.read.load(Ordering::Relaxed);
            let piece = if std::mem::replace(&mut used, now) == now { PIECE } else { POLITE_PIECE };
            let len = piece.min(total - at);
            match self.compare(at, len) {
                Some(found) => {
                    compared &= found.compared;
                    at += len;
                    self.note(at, &found);
                }
                None if self.is_stopped() => problem = Some("the volume was stopped".to_owned()),
                None => problem = Some("this replica cannot continue the comparison".to_owned()),
            }
            // Pauses as long as the comparison took (at most 1 s), to leave half of the disk time
            // to the application.
            let rest = began.elapsed().min(Duration::from_secs(1));
            let core = self.lock();
            drop(self.ended.wait_timeout(core, rest).unwrap_or_else(PoisonError::into_inner));
        }
        // A file that was deleted can be read only until it is closed.
        if spec.thin
            && let Err(error) = std::fs::metadata(own_disk(&spec))
        {
            problem = Some(format!("{}: {error}", own_disk(&spec)));
        }
        let whole = problem.is_none();
        let mut verifying = self.verifying.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(run) = verifying.as_mut() {
            run.running = false;
            run.problem.clone_from(&problem);
            let Run { wrong, lost, .. } = run;
            tracing::info!(volume = self.name, ?problem, ?wrong, lost, "verified");
        }
        drop(verifying);
        if whole {
            let when = wall_ms();
            let mut verified = self.verified.lock().unwrap_or_else(PoisonError::into_inner);
            verified.extend(self.names(compared).into_iter().map(|node| (node, when)));
            let times = verified.clone();
            drop(verified);
            if let Err(error) = self.places.remember(&self.name, |memory| memory.verified = times) {
                tracing::warn!(volume = self.name, %error, "cannot store the time of this check");
            }
        }
        self.report();
    }

    /// Keeps a verification from counting for a later disk, once no proof is owed.
    pub(super) fn expire_proof(&self) {
        let mut verifying = self.verifying.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(run) = verifying.as_mut() {
            run.is_proof &= self.spec().owes_proof;
        }
    }

    fn compare(&self, offset: u64, len: u64) -> Option<Found> {
        let (reply, answer) = sync_channel(1);
        let mut core = self.lock();
        let id = core.id();
        core.comparisons.insert(id, reply);
        self.drive(core, Some(Event::Verify { id, offset, len }));
        let found = answer.recv_timeout(PIECE_LIMIT).ok().flatten();
        self.lock().comparisons.remove(&id);
        found
    }

    fn note(&self, done: u64, found: &Found) {
        for (replica, blocks) in &found.wrong {
            let node = self.names(replica.bit());
            tracing::warn!(volume = self.name, ?node, blocks, "wrong blocks found: repairing them");
        }
        let mut verifying = self.verifying.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(run) = verifying.as_mut() else { return };
        run.done = done;
        run.lost += found.lost;
        run.unconfirmed += found.unconfirmed;
        for (replica, blocks) in &found.wrong {
            let node = self.names(replica.bit()).join("");
            *run.wrong.entry(node).or_default() += blocks;
        }
    }

    /// Returns the progress of the running verification, or the result of the last one.
    pub(super) fn verify_status(&self) -> Option<VerifyStatus> {
        let run = self.verifying.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let seconds = run.began.elapsed().as_secs().max(1);
        Some(VerifyStatus {
            running: run.running,
            done_bytes: run.done,
            total_bytes: run.total,
            rate: run.done / seconds,
            wrong_blocks: run.wrong,
            lost_blocks: run.lost,
            problem: run.problem,
            unconfirmed_blocks: run.unconfirmed,
            is_proof: run.is_proof,
        })
    }

    /// Returns whether scheduled verifications start here: on the primary, and without one on the
    /// first replica that is up to date.
    pub(super) fn verifies_by_schedule(&self) -> bool {
        let (view, spec) = (self.lock().engine.view(), self.spec());
        let own = spec.replicas.iter().position(|replica| replica.node == spec.me);
        let mut before = view.peers.iter().filter(|peer| Some(usize::from(peer.index)) < own);
        view.primary || !before.any(|peer| peer.disk == Some(Disk::UpToDate))
    }

    /// Starts a verification if one is due by the schedule.
    pub(super) fn verify_if_due(&self) {
        let Some(every_s) = self.spec().verify_every_s else { return };
        let verified = self.verified.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let last = verified.values().max().copied().unwrap_or(0);
        if wall_ms() >= last.max(self.created_ms).saturating_add(every_s.saturating_mul(1000))
            && self.verifies_by_schedule()
            && let Err(why) = self.verify()
        {
            tracing::debug!(volume = self.name, why, "verification is due, but not by this node");
        }
    }
}
