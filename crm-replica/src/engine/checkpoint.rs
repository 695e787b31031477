//! Making checkpoints. [`crate::progress`] says what they are for.
//!
//! A round has three steps, and requests never wait for it:
//!
//! 1. The primary sends [`Msg::Checkpoint`] behind the writes that it has sent.
//! 2. Each replica waits for those writes, flushes its disk, stores the number, and answers.
//! 3. The primary stores that the checkpoint is confirmed, and sends [`Msg::Confirmed`].
//!
//! A snapshot that was taken after step 2 has the number, but lacks later writes. So each replica
//! keeps the blocks that were written since the last confirmed checkpoint (`recent.rs`), and copies
//! them to a peer that may have been restored. A peer that was restored to an earlier time shows a
//! lower number, and gets everything.
//!
//! Rounds also store how far a resync has come. A source that is not primary makes rounds without a
//! number for that.

use super::io::Kind;
use super::peer::{Stage, Sync};
use super::state::Role;
use super::{After, Engine};
use crate::blocks::BlockSet;
use crate::ids::{Connection, OpId, ReplicaId, RoundId};
use crate::lineage::{Disk, Hello, Verdict};
use crate::progress::Progress;
use crate::wire::Msg;

/// Step 2 of a round on this replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct Job {
    /// Id of the round.
    round: RoundId,
    number: u64,
    /// The peer that drives the round, and its connection; `None` = this replica drives it.
    driver: Option<(ReplicaId, Connection)>,
    /// The writes with smaller ids have to end first.
    after_op: OpId,
    /// The checkpoint that this replica had before.
    before: u64,
}

/// A round that this replica drives.
#[derive(Debug)]
struct Round {
    id: RoundId,
    number: u64,
    /// Mask of the replicas that take part, with this one.
    members: u32,
    /// Mask of those that have not stored the checkpoint yet.
    pending: u32,
    /// How far the added space was filled when the round began.
    filled: u64,
}

/// The end of a round, as [`Msg::Confirmed`] carries it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Confirmation {
    pub(super) number: u64,
    pub(super) confirmed: u64,
    pub(super) filled: u64,
    pub(super) mask: u32,
}

/// Checkpoints that are due or in progress.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// When the next round begins; `None` = nothing has happened since the last one.
    due: Option<u64>,
    round: Option<Round>,
    /// Number of rounds that have begun.
    rounds: u64,
    /// The highest number that this replica has sent or heard of. No number is used twice.
    highest: u64,
    /// Jobs that wait for writes.
    waiting: Vec<Job>,
}

impl Checkpoints {
    /// Has a round begin at this time or earlier.
    pub(super) fn want(&mut self, at: u64) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Has a round that is due later begin now.
    pub(super) fn hurry(&mut self, now: u64) {
        self.due = self.due.map(|due| due.min(now));
    }

    /// Returns the id that the next round will have.
    pub(super) fn next_round(&self) -> RoundId {
        RoundId(self.rounds + 1)
    }

    pub(super) fn is_running(&self) -> bool {
        self.round.is_some()
    }

    /// Returns whether a round is in progress or about to begin.
    pub(super) fn is_busy(&self, now: u64) -> bool {
        self.is_running() || self.due.is_some_and(|due| due <= now)
    }

    /// Returns when to look again. A round that is overdue waits for another event.
    pub(super) fn deadline(&self, now: u64) -> Option<u64> {
        self.due.filter(|due| *due > now)
    }
}

impl<D: Clone> Engine<D> {
    /// Records blocks that the replicas in `mask` get now.
    pub(super) fn note_recent(&mut self, mask: u32, (first, end): (u64, u64)) {
        let old_builds = self.old_builds();
        for p in self.others().filter(|p| mask & !old_builds & p.bit() != 0) {
            self.peers[usize::from(p)].recent.add(first, end);
        }
        if self.drives_checkpoints() {
            self.checkpoints.want(self.now + self.config.checkpoint_ms);
        }
    }

    /// Marks what a peer got since its last checkpoint, if it may have been restored since.
    pub(super) fn distrust_recent(&mut self, theirs: &Hello) {
        let p = &mut self.peers[usize::from(theirs.index)];
        let Some(trail) = &theirs.trail else { return drop(p.recent.take()) };
        self.checkpoints.highest = self.checkpoints.highest.max(trail.progress.checkpoint);
        if !trail.unbroken {
            p.bits.set_all(&p.recent.take());
        }
    }

    /// Prepares the checkpoints here for being the source of a resync to `theirs`.
    pub(super) fn outrank(&mut self, progress: &Progress, theirs: &Hello) {
        // The bitmap now has all that the target lacks, whatever it had before.
        let floor = &mut self.head.progress.floors[usize::from(theirs.index)];
        *floor = progress.checkpoint.min(*floor);
        if theirs.discard {
            // The cluster log may hold a checkpoint of the data that the operator has discarded.
            self.head.progress.checkpoint = self.head.progress.checkpoint.max(progress.checkpoint);
        }
    }

    /// Handles a peer whose handshake has ended.
    pub(super) fn checkpoint_peer_up(&mut self, peer: ReplicaId) {
        self.checkpoints.want(self.now + self.config.checkpoint_ms);
        let waits = self.peers[usize::from(peer)].verdict == Some(Verdict::Wait);
        let progress = &mut self.head.progress;
        let counted = progress.confirmed != 0 || progress.floor(peer) != 0;
        if !self.peers[usize::from(peer)].features.checkpoints && !waits && counted {
            // It joins the generation without the number, and must not look restored later.
            (progress.confirmed, progress.floors[usize::from(peer)]) = (0, 0);
            self.store_head(After::Nothing);
        }
    }

    /// Handles a peer that has disconnected.
    pub(super) fn checkpoint_peer_down(&mut self, peer: ReplicaId, was_established: bool) {
        self.checkpoints.waiting.retain(|job| job.driver.is_none_or(|(driver, _)| driver != peer));
        if was_established && self.drives_checkpoints() {
            self.abort_checkpoint();
            // What it has acknowledged since the last round may not be durable.
            self.fill = None;
        } else if self.checkpoints.round.as_ref().is_some_and(|r| peer.is_in(r.members)) {
            self.abort_checkpoint();
        }
    }

    /// Gives up the round in progress. Another one follows.
    pub(super) fn abort_checkpoint(&mut self) {
        let round = self.checkpoints.round.take();
        self.checkpoints.waiting.retain(|job| job.driver.is_some());
        if round.is_some() || self.fill.is_some() {
            self.checkpoints.want(self.now + self.config.checkpoint_ms / 8 + 1);
        }
    }

    fn drives_checkpoints(&self) -> bool {
        self.is_primary() || self.peers.iter().any(|p| matches!(p.sync, Sync::Source { .. }))
    }

    /// Returns the mask of the peers that take part in a round: those that follow this primary, and
    /// the targets of resyncs from here.
    pub(super) fn checkpoint_members(&self) -> u32 {
        self.mask_of(|p| {
            let peer = &self.peers[usize::from(p)];
            let target = matches!(peer.sync, Sync::Starting | Sync::Source { .. });
            let follows = target || (self.is_primary() && self.in_lineage(p));
            peer.stage == Stage::Established && peer.features.checkpoints && follows
        })
    }

    /// Begins a round if one is due, and continues the jobs whose writes have ended.
    pub(super) fn checkpoint_step(&mut self) {
        if !self.drives_checkpoints() {
            self.checkpoints.due = None;
        }
        let due = !self.checkpoints.is_running() && self.checkpoints.is_busy(self.now);
        let may = due
            && self.suspended().is_none()
            && self.role != Role::Excluded
            && !self.change.is_stepping_down();
        let usable = self.disk != Disk::Diskless || self.backing.is_remote();
        if may && usable {
            self.begin_round();
        }
        if self.checkpoints.waiting.is_empty() {
            return;
        }
        for job in std::mem::take(&mut self.checkpoints.waiting) {
            let mut earlier = self.ops.range(..job.after_op).map(|(_, op)| op);
            let writing = earlier.any(|op| match op.kind {
                Kind::App { .. } => op.begun() && !op.local,
                kind => matches!(kind, Kind::Remote { .. }),
            });
            if writing {
                self.checkpoints.waiting.push(job);
            } else if self.backing.is_remote() {
                self.out.skip(After::CheckpointFlushed(job));
            } else if usable && !self.closing() {
                self.disk_flush(After::CheckpointFlushed(job));
            }
        }
    }

    fn begin_round(&mut self) {
        let peers = self.checkpoint_members();
        let (before, filled) = (self.head.progress.checkpoint, self.fill_reached());
        let state = &mut self.checkpoints;
        (state.due, state.rounds) = (None, state.rounds + 1);
        let mut number = 0;
        if self.role != Role::Secondary {
            state.highest = state.highest.max(before) + 1;
            number = state.highest;
        }
        let (id, members) = (RoundId(state.rounds), peers | self.config.index.bit());
        state.round = Some(Round { id, number, members, pending: members, filled });
        state.waiting.push(Job {
            round: id,
            number,
            driver: None,
            after_op: OpId(self.out.next_id()),
            before,
        });
        for p in self.others().filter(|p| p.is_in(peers)) {
            self.peers[usize::from(p)].recent.seal();
            self.send_barrier(p);
            self.send(p, Msg::Checkpoint { id, number, filled: self.head.progress.filled });
        }
    }

    /// Handles step 1 of a round that a peer drives.
    pub(super) fn checkpoint_asked(
        &mut self,
        peer: ReplicaId,
        round: RoundId,
        number: u64,
        filled: u64,
    ) {
        let p = &self.peers[usize::from(peer)];
        let driver = Some((peer, p.conn));
        if self.is_primary() || (number != 0 && !p.primary) {
            return self.hang_up(peer);
        }
        self.peers.iter_mut().for_each(|p| p.recent.seal());
        let progress = &mut self.head.progress;
        if number != 0 {
            // The primary fills from there on, so what is behind it changes again.
            progress.filled = progress.filled.min(filled.max(crate::bitmap::BLOCK));
        }
        let (after_op, before) = (OpId(self.out.next_id()), progress.checkpoint);
        self.checkpoints.waiting.push(Job { round, number, driver, after_op, before });
    }

    /// Stores a checkpoint after the disk is flushed.
    pub(super) fn checkpoint_flushed(&mut self, job: Job) {
        let wanted = match job.driver {
            Some((peer, conn)) => self.peers[usize::from(peer)].conn == conn && !self.closing(),
            None => self.checkpoints.round.as_ref().is_some_and(|round| round.id == job.round),
        };
        if wanted {
            self.head.progress.checkpoint = self.head.progress.checkpoint.max(job.number);
            self.store_changed_bits();
            self.store_head(After::CheckpointStored(job));
        }
    }

    pub(super) fn checkpoint_stored(&mut self, job: Job) {
        let Job { round: id, before, .. } = job;
        match job.driver {
            Some((peer, conn)) => self.send_if(peer, conn, Msg::CheckpointAck { id, before }),
            None => self.checkpoint_acked(self.config.index, id, before),
        }
    }

    /// Records that a replica has stored the checkpoint, and ends the round with the last one.
    pub(super) fn checkpoint_acked(&mut self, replica: ReplicaId, id: RoundId, before: u64) {
        let state = &mut self.checkpoints;
        let Some(round) = state.round.as_mut().filter(|round| round.id == id) else { return };
        if round.number != 0 && before >= round.number {
            // An earlier primary has used this number, so a snapshot may have it too.
            state.highest = state.highest.max(before);
            self.abort_checkpoint();
            return self.checkpoints.want(self.now);
        }
        round.pending &= !replica.bit();
        let Some(Round { number, members, filled, .. }) = state.round.take_if(|r| r.pending == 0)
        else {
            return;
        };
        // A replica that may be in this generation without the number must not look restored.
        let all = self.others().all(|p| p.is_in(members) || self.head.behind(usize::from(p)));
        let counts = number != 0 && all && self.old_builds() == 0;
        let confirmed = if counts { number } else { self.head.progress.confirmed };
        let mask = members & !self.config.index.bit() | self.own_bit();
        self.confirmed(Confirmation { number, confirmed, filled, mask });
        for p in self.others().filter(|p| p.is_in(members)) {
            self.peers[usize::from(p)].checkpointed = id;
            self.send(p, Msg::Confirmed { number, confirmed, filled, mask });
        }
        if self.is_primary() {
            self.repeat_in_sync(members);
            self.begin_fill();
        }
    }

    /// Tells the members of a round again that all are in sync. A secondary that met another one
    /// after that was first said has marked its recent writes, and nothing else would clear them.
    fn repeat_in_sync(&mut self, members: u32) {
        let whole = |p: ReplicaId| self.in_sync(p) && !self.head.left(usize::from(p));
        let peers = self.mask_of(|p| p.is_in(members) && (whole(p) || self.follows(p)));
        if peers.count_ones() < 2 || self.change.naming != 0 {
            return;
        }
        for p in self.others().filter(|p| p.is_in(peers)) {
            self.send(p, Msg::InSync { mask: peers | self.own_bit() });
        }
    }

    /// Returns whether this replica, or one that it is connected to, has stored a checkpoint.
    fn has_seen_a_primary(&self) -> bool {
        let mut trails = self.peers.iter().filter_map(|p| p.theirs.as_ref()?.trail.as_ref());
        let first = self.config.first_checkpoint;
        self.head.progress.checkpoint > first
            || trails.any(|trail| trail.progress.checkpoint > first)
    }

    /// Stores the end of a round, on each replica that took part.
    pub(super) fn confirmed(&mut self, end: Confirmation) {
        let Confirmation { number, confirmed, filled, mask } = end;
        let written = self.has_seen_a_primary();
        for q in self.others() {
            let at = usize::from(q);
            let gone = self.head.behind(at) || !self.established(q);
            let p = &mut self.peers[at];
            if number == 0 {
                if q.is_in(mask) {
                    p.recent.end_unnumbered(written);
                }
            } else if q.is_in(mask) || !gone {
                p.recent.sealed = BlockSet::default();
            } else {
                p.bits.set_all(&p.recent.take());
            }
        }
        if number != 0 {
            let progress = &mut self.head.progress;
            for (_, floor) in
                (0..).map(ReplicaId).zip(&mut progress.floors).filter(|(q, _)| q.is_in(mask))
            {
                *floor = number;
            }
            // The target of a resync is still in its old generation.
            if self.head.consistent {
                progress.confirmed = confirmed.min(progress.checkpoint);
                progress.filled = filled.clamp(crate::bitmap::BLOCK, self.config.size);
            }
            // The floors must be stored before the bitmaps forget the blocks.
            self.store_head(After::Nothing);
        }
        self.store_changed_bits();
    }
}
