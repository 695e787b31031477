//! Resync: the source reads and sends blocks, and clears their bits. At the end, the target takes
//! over the generation and the history of the source.

use super::io::Kind;
use super::peer::{Stage, Sync};
use super::position::Sweep;
use super::{After, Engine};
use crate::bitmap::BLOCK;
use crate::event::Read;
use crate::ids::{Connection, OpId, ReplicaId};
use crate::lineage::{Direction, Disk, Hello, NEVER, Verdict};
use crate::meta::NOBODY;
use crate::progress::Progress;
use crate::wire::Msg;

impl<D: Clone> Engine<D> {
    /// Continues every resync of which this replica is the source.
    pub(super) fn sync_all(&mut self) {
        self.pace.resume_at = None;
        // All share one limit. The shortest comes first, so that a peer that was away for a moment
        // does not wait for the first copy of a new one.
        let lacks = |p: &ReplicaId| self.peers[usize::from(*p)].bits.count();
        let is_target =
            |p: &ReplicaId| matches!(self.peers[usize::from(*p)].sync, Sync::Source { .. });
        let Some(first) = self.others().filter(is_target).min_by_key(lacks) else { return };
        for p in std::iter::once(first).chain(self.others().filter(move |p| *p != first)) {
            if self.peers[usize::from(p)].stage == Stage::Established {
                self.sync_step(p);
            }
        }
    }

    fn sync_step(&mut self, peer: ReplicaId) {
        let mut wrapped = false;
        loop {
            let p = &self.peers[usize::from(peer)];
            let Sync::Source { mut sweep, done: false, mut wanted } = p.sync else { return };
            if p.resends && self.change.demoting.is_some() {
                return; // they are sent as writes, which a peer takes only from a primary
            }
            let (window, read) = self.stride(p.far.is_some());
            if !sweep.has_room(window) || self.unreadable.is_full() {
                return;
            }
            let holes = p.features.zeroes_cheaply && !p.resends;
            let longest = |first: u64| self.longest_piece(&sweep, first, holes, read);
            let marked = p.bits.marked();
            let run = marked.next(sweep.cursor).and_then(|first| marked.run(first, longest(first)));
            let (kind, mut piece) = (Kind::SyncOut { peer, conn: p.conn }, None);
            match run.map(|(first, end)| (first, self.free_run(first, end))) {
                None if !sweep.is_idle() => return,
                None if marked.count() == 0 => return self.sync_end(peer),
                None if std::mem::replace(&mut wrapped, true) || sweep.cursor == 0 => return,
                None => sweep.cursor = 0,
                Some((_, Err(next))) => sweep.cursor = next,
                Some((first, Ok(end))) => {
                    if !self.pace.allows(self.now) {
                        return;
                    }
                    piece = Some(self.next_piece(&mut sweep, kind, first, end));
                    wanted = None;
                }
            }
            self.peers[usize::from(peer)].sync = Sync::Source { sweep, wanted, done: false };
            if let Some(op) = piece {
                self.add(op);
            }
        }
    }

    /// Returns the end of the blocks from `first` on that can be read now, or else where to look
    /// next. A block that could not be read is tried alone, and only from time to time.
    fn free_run(&self, first: u64, end: u64) -> Result<u64, u64> {
        let end = self.locks.free_until(first, end)?;
        match self.unreadable.first_in(first, end) {
            None => Ok(end),
            Some(block) if block > first => Ok(block),
            Some(_) if self.unreadable.is_due(first) => Ok(first + 1),
            Some(_) => Err(first + 1),
        }
    }

    /// Sends what a resync has read.
    pub(super) fn sync_read(&mut self, id: OpId, peer: ReplicaId, data: Result<Read<D>, ()>) {
        let Some(op) = self.ops.get_mut(&id) else { return };
        op.local = true;
        let (offset, len, hopeless) = (op.offset, op.len, op.is_hopeless());
        let p = &mut self.peers[usize::from(peer)];
        // The application must not wait for the link of a far replica.
        let trails = p.far.is_some() && data.is_ok();
        let mask = u32::MAX; // the others get it too, or were sent what the rest lacks
        let msg = match data {
            Ok(Read::Data(data)) if p.resends => {
                Msg::Write { id, offset, len, mask, data, fua: false }
            }
            Ok(Read::Zero) if p.resends => Msg::Zero { id, offset, len, mask },
            Ok(Read::Data(data)) => Msg::SyncData { id, offset, len, data },
            Ok(Read::Zero) => Msg::SyncZero { id, offset, len },
            // Twice, with a pause between, no replica could supply the block. The old data of the
            // target must not pass for it, and the resync must end.
            Err(())
                if hopeless && p.features.checkpoints && self.unreadable.is_due(offset / BLOCK) =>
            {
                self.unreadable.tried(offset / BLOCK);
                if p.resends {
                    return self.sync_acked(peer, id); // it is damaged there, too
                }
                Msg::SyncLost { id, offset }
            }
            Err(()) => {
                // The bits stay set, and the resync continues with what can be read.
                self.unreadable.tried(offset / BLOCK);
                return self.finish(id);
            }
        };
        self.send(peer, msg);
        if trails && self.is_primary() {
            self.trail(id);
        }
    }

    /// Handles the target's acknowledgement of a write of a resync.
    pub(super) fn sync_acked(&mut self, peer: ReplicaId, id: OpId) {
        let Some(op) = self.ops.get(&id) else { return };
        let (first, end) = op.blocks();
        let p = &mut self.peers[usize::from(peer)];
        if op.kind != (Kind::SyncOut { peer, conn: p.conn }) || !op.local {
            return;
        }
        p.bits.clear(first, end);
        p.resynced += end - first;
        if p.resends || !p.features.checkpoints {
            self.note_unflushed(peer, (first, end));
        }
        self.note_recent(peer.bit(), (first, end));
        self.finish(id);
    }

    /// Ends a resync when nothing is left to send: makes it durable on both replicas, and then
    /// sends the generation and the history to the target.
    fn sync_end(&mut self, peer: ReplicaId) {
        let at = usize::from(peer);
        let Sync::Source { wanted, sweep, .. } = self.peers[at].sync else { return };
        if std::mem::take(&mut self.peers[at].resends) {
            (self.peers[at].sync, self.peers[at].current) = (Sync::None, false);
            self.announce(peer.bit());
            return;
        }
        let checkpoints = self.peers[at].features.checkpoints;
        let Some(number) = wanted else {
            let wanted =
                Some(if checkpoints { self.checkpoints.next_round() } else { self.want_flush() });
            self.peers[at].sync = Sync::Source { sweep, wanted, done: false };
            self.flush_step();
            if checkpoints {
                self.checkpoints.want(self.now);
            }
            return;
        };
        let unsettled =
            self.change.rotation.is_some() || (self.is_primary() && self.head.base != NEVER);
        // The target may have received data that is only in the cache of the disk here, so the
        // flush here must have ended too.
        let durable = if checkpoints {
            self.peers[at].checkpointed >= number
        } else {
            self.peers[at].flushed >= number && self.flush.ended(number)
        };
        if !durable || unsettled || self.checkpoints.is_running() {
            return;
        }
        self.peers[at].sync = Sync::Source { sweep, wanted, done: true };
        let full = self.mask_of(|q| self.head.full[usize::from(q)] && q != peer);
        let hello = Box::new(self.hello_for(peer));
        self.send(peer, Msg::SyncDone { hello, full });
    }

    /// Ends a resync on the target: takes over the generation, the history and the disk state of
    /// the source.
    pub(super) fn sync_done(&mut self, peer: ReplicaId, hello: &Hello, full: u32) {
        let p = &mut self.peers[usize::from(peer)];
        if p.sync != (Sync::Target { done: false }) || hello.bitmap.len() != self.head.bitmap.len()
        {
            self.hang_up(peer);
            return;
        }
        p.sync = Sync::Target { done: true };
        p.bits.clear(0, u64::MAX);
        let (conn, compared) = (p.conn, p.compared);
        if compared {
            self.al.same_as(peer);
        }
        let old = self.head.current;
        self.head.history = hello.history.clone();
        if old != hello.current {
            let newest = self.head.history.first().copied();
            if newest != Some(old) && !self.head.history.contains(&old) {
                self.head.history.push(old);
                self.head.history.retain(|g| *g != NEVER);
                self.head.history.truncate(crate::lineage::HISTORY);
            }
        }
        self.head.current = hello.current;
        self.head.copies.fill(0);
        let (size, checkpoint) = (self.config.size, self.head.progress.checkpoint);
        match &hello.trail {
            Some(trail) => self.head.progress.adopt(&trail.progress),
            None => self.head.progress = Progress { checkpoint, ..Progress::new(size) },
        }
        self.head.progress.filled = self.head.progress.filled.min(size);
        for q in self.others() {
            let at = usize::from(q);
            self.head.bitmap[at] = if q == peer { NEVER } else { hello.bitmap[at] };
            self.head.full[at] = q != peer && full & q.bit() != 0;
        }
        let disk = match hello.disk {
            _ if self.is_far() => Disk::Outdated,
            Disk::UpToDate => Disk::UpToDate,
            Disk::Consistent => Disk::Consistent,
            Disk::Outdated | Disk::Inconsistent | Disk::Diskless => Disk::Outdated,
        };
        self.head.consistent = true;
        self.head.up_to_date = disk >= Disk::Consistent;
        self.head.primary = false;
        self.head.sync_from = NOBODY;
        (self.head.goal, self.head.base) = (NEVER, NEVER);
        self.crashed = false;
        if self.others().count() == 1 {
            self.cool_all();
        }
        self.store_all_bits();
        self.store_head(After::SyncedIn { peer, conn, disk });
    }

    pub(super) fn synced_in(&mut self, peer: ReplicaId, conn: Connection, disk: Disk) {
        if self.disk == Disk::Inconsistent && self.head.consistent {
            self.disk = disk;
        }
        let p = &mut self.peers[usize::from(peer)];
        if p.conn == conn && p.stage == Stage::Established {
            p.sync = Sync::None;
            p.verdict = Some(Verdict::Equal(Direction::Target));
            // The source may have become up to date in the meantime.
            let newest = p.disk == Some(Disk::UpToDate);
            self.send(peer, Msg::SyncDoneAck);
            if newest && self.disk == Disk::Consistent {
                self.become_up_to_date();
            }
            self.meet_strangers();
        }
    }

    /// Repeats the handshake with the peers that have whole data of their own, and were last
    /// compared while this replica had none. The two may have a split brain now.
    fn meet_strangers(&mut self) {
        for q in self.others() {
            let p = &self.peers[usize::from(q)];
            let is_other = p.generation != self.head.current && p.disk > Some(Disk::Inconsistent);
            if p.verdict == Some(Verdict::Wait) && is_other && p.sees_primary.is_none() {
                self.hang_up(q);
            }
        }
    }

    /// Handles the target's confirmation that it has stored the end of the resync.
    pub(super) fn sync_done_acked(&mut self, peer: ReplicaId) {
        let at = usize::from(peer);
        if !matches!(self.peers[at].sync, Sync::Source { done: true, .. }) {
            self.hang_up(peer);
            return;
        }
        let disk = self.disk;
        let p = &mut self.peers[at];
        p.sync = Sync::None;
        p.verdict = Some(Verdict::Equal(Direction::Source));
        p.disk = Some(if p.far.is_some() { disk.min(Disk::Outdated) } else { disk });
        let old = std::mem::take(&mut self.head.bitmap[at]);
        self.head.remember(old);
        self.head.full[at] = false;
        self.head.copies[at] = 0;
        self.peers[at].current = false;
        if self.others().count() == 1 && !self.is_primary() {
            self.cool_all();
        }
        self.store_all_bits();
        self.store_head(After::Nothing);
        if self.is_primary() {
            self.sync_again(peer);
        }
        if self.announces() {
            self.announce(peer.bit());
        }
    }

    /// Starts another resync if the peer is connected and consistent, but may differ in some
    /// blocks.
    pub(super) fn sync_again(&mut self, peer: ReplicaId) {
        if self.disk == Disk::Diskless {
            return; // nothing is left here that could be copied
        }
        let p = &mut self.peers[usize::from(peer)];
        p.resends &= p.bits.count() != 0;
        if p.stage != Stage::Established || p.sync != Sync::None {
            return;
        }
        if p.resends {
            self.source_now(peer);
        } else if p.bits.count() != 0 {
            p.sync = Sync::Starting;
            self.send(peer, Msg::SyncStart);
        }
    }

    /// Returns whether a write that is sent again is on its way to a peer.
    pub(super) fn is_resending(&self) -> bool {
        let is_busy = |sync| matches!(sync, Sync::Source { sweep, .. } if !sweep.is_idle());
        self.peers.iter().any(|p| p.resends && is_busy(p.sync))
    }

    /// Leaves the writes that are still to be sent again to the next primary, which learns of their
    /// marks. The peer has every acknowledged write. A resync would keep it from being promoted.
    pub(super) fn stop_resending(&mut self) {
        for p in &mut self.peers {
            if p.resends && matches!(p.sync, Sync::Source { .. }) {
                p.sync = Sync::None;
                p.resends = false;
                p.current = false;
            }
        }
    }

    /// Handles the request of a new primary to resync blocks in which this replica may differ.
    pub(super) fn sync_start(&mut self, peer: ReplicaId) {
        let p = &self.peers[usize::from(peer)];
        let free = p.sync == Sync::None && !self.is_primary() && !self.has_asked();
        let (Some(theirs), true) = (p.theirs.clone(), free) else {
            self.hang_up(peer);
            return;
        };
        let conn = p.conn;
        // The new primary has marked all extents in which this replica may differ.
        self.peers[usize::from(peer)].compared = true;
        self.become_target(peer, &theirs, self.head.current);
        self.store_head(After::Started { peer, conn });
    }

    pub(super) fn sync_started(&mut self, peer: ReplicaId) {
        let p = &mut self.peers[usize::from(peer)];
        if p.sync == Sync::Starting && !p.untold {
            p.disk = Some(Disk::Inconsistent);
            p.resynced = 0;
            self.al.source_of(peer);
            self.once_told(peer);
        } else {
            self.hang_up(peer);
        }
    }

    pub(super) fn source_now(&mut self, peer: ReplicaId) {
        self.peers[usize::from(peer)].sync =
            Sync::Source { sweep: Sweep::default(), wanted: None, done: false };
    }
}
