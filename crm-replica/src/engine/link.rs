//! Connections: their start and their end, and the dispatch of messages.

use super::peer::{Peer, Stage, Sync};
use super::state::Role;
use super::{After, Engine};
use crate::bitmap::BLOCK;
use crate::blocks::BlockSet;
use crate::event::{Effect, Read};
use crate::ids::{Generation, OpId, ReplicaId};
use crate::lineage::{Disk, Why};
use crate::meta::NOBODY;
use crate::wire::Msg;

use super::checkpoint::Confirmation;
use super::handshake::run_lists;
use super::io::{Body, Kind, Op};

impl<D: Clone> Engine<D> {
    /// Returns whether the peer is behind, or the in-sync record does not name it. The primary
    /// continues without such a peer when it is away.
    pub(super) fn is_left(&self, peer: ReplicaId) -> bool {
        self.head.behind(usize::from(peer)) || self.head.left(usize::from(peer))
    }

    /// Returns whether the handshake with the peer is in progress. A change of the state that was
    /// sent in it aborts it.
    pub(super) fn meets(&self, peer: ReplicaId) -> bool {
        matches!(self.peers[usize::from(peer)].stage, Stage::Hello | Stage::Bits | Stage::Ready)
    }

    /// Closes the connection.
    pub(super) fn hang_up(&mut self, peer: ReplicaId) {
        if self.peers[usize::from(peer)].stage != Stage::Down {
            self.out.push(Effect::Disconnect { peer });
            self.peer_down(peer);
        }
    }

    pub(super) fn peer_up(&mut self, peer: ReplicaId) {
        if peer == self.config.index || usize::from(peer) >= self.peers.len() {
            return;
        }
        self.peer_down(peer);
        if !self.attached {
            self.peers[usize::from(peer)].waiting = true;
            return;
        }
        // Without a usable disk, this replica cannot resync a peer.
        let useless = self.disk == Disk::Diskless || self.role == Role::Excluded;
        // A crash would take a generation back that is not stored. A target that was told to need
        // it would then accept no source any more. Nor may a crash take back that this one is far.
        let unstored =
            self.out.awaits(|after| matches!(after, After::GenStored { .. } | After::Far));
        if useless || unstored || self.change.busy() || self.being_dropped(peer) {
            self.out.push(Effect::Disconnect { peer });
            return;
        }
        let hello = self.hello_for(peer);
        let p = &mut self.peers[usize::from(peer)];
        p.stage = Stage::Hello;
        p.mine = Some(hello.clone());
        self.send(peer, Msg::Hello(Box::new(hello)));
    }

    pub(super) fn peer_down(&mut self, peer: ReplicaId) {
        let Some(p) = self.peers.get_mut(usize::from(peer)) else { return };
        p.waiting = false;
        if p.stage == Stage::Down {
            return;
        }
        let was_primary = p.stage == Stage::Established && p.primary;
        let was_there = p.stage == Stage::Established;
        // A peer that was only asked to take a resync is still consistent.
        let whole = p.sync == Sync::Starting || self.in_lineage(peer);
        let p = &mut self.peers[usize::from(peer)];
        p.resends &= !was_there; // from now on it may lack acknowledged writes
        p.current &= !was_there;
        p.lost_as_primary |= was_primary;
        if p.sync != Sync::None {
            // The checksums of the last blocks of a resync are stored only with a checkpoint.
            p.bits.set_all(&p.recent.take());
        }
        p.stage = Stage::Down;
        p.sync = Sync::None;
        p.far = None;
        p.untold = false;
        p.primary = false;
        p.disk = None;
        p.sees_primary = None;
        p.ready = (false, false);
        self.forget_writes(peer);
        let runs = self.mark_unsafe(peer);
        self.peers[usize::from(peer)].conn.0 += 1;
        if self.is_primary() && was_there {
            self.tell_out_of_sync(peer, &runs);
            if whole && self.is_left(peer) {
                // The peer is consistent in this generation, and the in-sync record may not name
                // it. Continue in another generation.
                self.want_rotation();
            }
        }
        self.checkpoint_peer_down(peer, was_there);
        self.role_peer_down(peer);
        if self.is_primary() && self.head.left(usize::from(peer)) {
            self.go_on_without(peer.bit()); // it was being resynced: no permission is needed
        }
        self.reads_lost(peer);
        self.comparisons_lost(peer);
        self.fills_lost(peer);
        if self.backing.is_remote() && !self.others().any(|p| self.can_supply(p)) {
            self.last_supplier_lost();
        }
        if was_primary && self.disk < Disk::UpToDate {
            for q in self.others().filter(|q| *q != peer).collect::<Vec<_>>() {
                self.hang_up(q);
            }
        }
    }

    /// Sends the blocks that the other replicas lack to a peer that follows this replica or is
    /// being resynced from it. The peer may have to resync them later.
    pub(super) fn tell_lacks(&mut self, peer: ReplicaId) {
        let source = matches!(self.peers[usize::from(peer)].sync, Sync::Source { .. });
        if !self.is_primary() && !source {
            return;
        }
        for q in self.others().filter(|q| *q != peer) {
            let p = &self.peers[usize::from(q)];
            let mut lists = run_lists(p.bits.marked());
            if !self.established(q) {
                lists.extend(p.recent.parts().into_iter().flat_map(run_lists));
            }
            lists.into_iter().for_each(|runs| self.send(peer, Msg::OutOfSync { peer: q, runs }));
        }
    }

    fn tell_out_of_sync(&mut self, peer: ReplicaId, blocks: &BlockSet) {
        for q in self.others().filter(|q| *q != peer && self.established(*q)).collect::<Vec<_>>() {
            for runs in run_lists(blocks) {
                self.send(q, Msg::OutOfSync { peer, runs });
            }
        }
    }

    pub(super) fn message(&mut self, peer: ReplicaId, msg: Msg<D>) {
        let closing = self.closing();
        let Some(p) = self.peers.get_mut(usize::from(peer)).filter(|_| !closing) else { return };
        if let Some(far) = p.far.as_mut().filter(|_| !matches!(msg, Msg::Ping)) {
            far.heard = self.now;
        }
        match (p.stage, msg) {
            (Stage::Down, _) | (_, Msg::Ping) => {}
            (Stage::Hello, Msg::Hello(theirs)) => self.met(peer, &theirs),
            (Stage::Bits, Msg::Bits { runs, last }) => self.bits(peer, &runs, last),
            (Stage::Bits | Stage::Ready, Msg::Ready { target }) => {
                self.ready_received(peer, target);
            }
            (Stage::Established, msg) => self.established_message(peer, msg),
            (Stage::Hello | Stage::Bits | Stage::Ready, _) => self.hang_up(peer),
        }
    }

    /// Makes the disk as good as it can be. That of a far replica stays outdated.
    pub(super) fn become_up_to_date(&mut self) {
        if self.is_far() && self.disk == Disk::Outdated && !self.crashed {
            return;
        }
        self.disk = if self.is_far() { Disk::Outdated } else { Disk::UpToDate };
        self.crashed = false;
        self.head.primary = self.is_primary();
        self.head.up_to_date = !self.is_far();
        self.store_head(After::Nothing);
    }

    fn established_message(&mut self, peer: ReplicaId, msg: Msg<D>) {
        match msg {
            Msg::Write { id, offset, len, mask, data, fua } => {
                self.remote_write(peer, id, (offset, len), mask, Body::Data { data, fua });
            }
            Msg::Zero { id, offset, len, mask } => {
                self.remote_write(peer, id, (offset, len), mask, Body::Zero);
            }
            Msg::Trim { id, offset, len, mask } => {
                self.remote_write(peer, id, (offset, len), mask, Body::Trim);
            }
            Msg::Fill { id, offset, len, mask, data } => {
                self.fill_in(peer, id, (offset, len), mask, data.into());
            }
            Msg::WriteAck { id } => self.write_acked(peer, id),
            Msg::Flush { id } => self.flush_asked(peer, id),
            Msg::FlushAck { id } => self.flush_acked(peer, id),
            Msg::SyncData { id, offset, len, data } => {
                self.sync_in(peer, id, (offset, len), Some(data).into());
            }
            Msg::SyncZero { id, offset, len } => self.sync_in(peer, id, (offset, len), Body::Zero),
            Msg::SyncLost { id, offset } => self.sync_in(peer, id, (offset, BLOCK), Body::Lost),
            Msg::SyncAck { id } => self.sync_acked(peer, id),
            Msg::SyncStart => self.sync_start(peer),
            Msg::SyncStarted => self.sync_started(peer),
            Msg::SyncDone { hello, full } => self.sync_done(peer, &hello, full),
            Msg::SyncDoneAck => self.sync_done_acked(peer),
            Msg::State { disk, primary, sees_primary, current } => {
                self.peer_state(peer, disk, primary, sees_primary, current);
            }
            Msg::NewGen { id, generation, behind } => {
                self.new_generation(peer, id, generation, behind);
            }
            Msg::GenAck { id } => self.generation_acked(peer, id),
            Msg::OutOfSync { peer: who, runs } => {
                if usize::from(who) < self.peers.len() && who != self.config.index {
                    for (first, len) in runs {
                        self.mark(who, first, first.saturating_add(len));
                    }
                }
            }
            Msg::Cold { extents, mask } => self.cold(extents, mask),
            Msg::InSync { mask } => self.all_in_sync(peer, mask),
            Msg::PromoteAsk { id } => self.promote_asked(peer, id),
            Msg::PromoteAns { id, ok, hot } => self.promote_answered(peer, id, ok, hot),
            Msg::PromoteDone { .. } => {
                self.change.granted = self.change.granted.filter(|g| *g != peer);
            }
            Msg::Leave => {
                let p = &mut self.peers[usize::from(peer)];
                (p.unflushed, p.flushing) = Default::default();
                self.hang_up(peer);
            }
            Msg::Checkpoint { id, number, filled } => {
                self.checkpoint_asked(peer, id, number, filled);
            }
            Msg::CheckpointAck { id, before } => self.checkpoint_acked(peer, id, before),
            Msg::Confirmed { number, confirmed, filled, mask } => {
                self.confirmed(Confirmation { number, confirmed, filled, mask });
            }
            Msg::Grown { size } => self.peer_grown(peer, size),
            Msg::Ping => {}
            other => self.repair_message(peer, other),
        }
    }

    /// Handles the messages of reads and comparisons.
    fn repair_message(&mut self, peer: ReplicaId, msg: Msg<D>) {
        match msg {
            Msg::ReadAsk { id, offset, len } => self.read_asked(peer, id, (offset, len)),
            Msg::ReadData { id, data } => self.read_answered(peer, id, Some(Read::Data(data))),
            Msg::ReadZero { id } => self.read_answered(peer, id, Some(Read::Zero)),
            Msg::ReadFail { id } => self.read_answered(peer, id, None),
            Msg::SumAsk { id, offset, len } => self.sum_asked(peer, id, (offset, len)),
            Msg::Sums { id, sums } => self.old_sums(id, peer, &sums),
            Msg::Checks { id, blocks } => self.checks_arrived(id, peer, blocks),
            Msg::Repair { offset, len } => self.repair_asked(peer, (offset, len)),
            Msg::Certify { offset, sums } => self.certify_asked(offset, sums),
            _ => self.hang_up(peer), // it belongs to the handshake
        }
    }

    fn remote_write(
        &mut self,
        peer: ReplicaId,
        wid: OpId,
        (offset, len): (u64, u64),
        mask: u32,
        data: Body<D>,
    ) {
        let p = &self.peers[usize::from(peer)];
        if !p.primary || self.is_primary() || !self.in_range(offset, len) {
            self.hang_up(peer);
            return;
        }
        let (conn, checkpoints) = (p.conn, p.features.checkpoints);
        let op = Op::new(Kind::Remote { peer, conn, wid, mask }, (offset, len), data);
        self.note_recent(if checkpoints { mask } else { 0 }, op.blocks());
        self.add(op);
    }

    fn sync_in(&mut self, peer: ReplicaId, wid: OpId, (offset, len): (u64, u64), data: Body<D>) {
        let p = &self.peers[usize::from(peer)];
        if p.sync != (Sync::Target { done: false }) || !self.in_range(offset, len) {
            self.hang_up(peer);
            return;
        }
        let conn = p.conn;
        self.add(Op::new(Kind::SyncIn { peer, conn, wid }, (offset, len), data));
    }

    fn peer_state(
        &mut self,
        peer: ReplicaId,
        disk: Disk,
        primary: bool,
        sees_primary: Option<ReplicaId>,
        current: Generation,
    ) {
        if current == self.head.current && disk > Disk::Inconsistent {
            self.note_split(peer, false);
        }
        let p: &mut Peer = &mut self.peers[usize::from(peer)];
        let news = primary && !p.primary;
        p.primary = primary;
        p.disk = Some(disk);
        p.sees_primary = sees_primary;
        p.generation = current;
        let calm = p.sync == Sync::None && p.bits.count() == 0;
        let served = matches!(p.sync, Sync::Target { .. });
        if primary && self.is_primary() {
            self.hang_up(peer);
            self.peers[usize::from(peer)].why = Some(Why::TwoPrimaries);
        } else if news && self.follows_other_than(peer) {
            // The in-sync record names the replica that became primary last.
            for q in self.others().filter(|q| *q != peer).collect::<Vec<_>>() {
                if self.peers[usize::from(q)].primary {
                    self.hang_up(q);
                }
            }
        } else if news && self.disk < Disk::UpToDate && !served {
            // Reconnect, so that the new primary resyncs this replica.
            for q in self.others().collect::<Vec<_>>() {
                self.hang_up(q);
            }
        } else if calm && disk == Disk::UpToDate && current == self.head.current {
            if matches!(self.disk, Disk::Consistent | Disk::Outdated) && self.same_data(peer) {
                self.become_up_to_date();
            }
            if !self.is_primary() {
                self.equal_again(peer);
            }
            if self.announces() {
                self.announce(peer.bit());
            }
        }
    }

    fn follows_other_than(&self, peer: ReplicaId) -> bool {
        self.others()
            .any(|q| q != peer && self.established(q) && self.peers[usize::from(q)].primary)
    }

    fn all_in_sync(&mut self, peer: ReplicaId, mask: u32) {
        let follows = self.is_far() && self.disk == Disk::Outdated && self.config.index.is_in(mask);
        if !(self.disk == Disk::UpToDate || follows) || !self.peers[usize::from(peer)].primary {
            return;
        }
        if self.config.index.is_in(mask) {
            // The record will name this replica, so its data counts.
            self.others().for_each(|q| self.note_split(q, false));
        }
        for q in self.others().filter(|q| q.is_in(mask)) {
            let at = usize::from(q);
            if self.peers[at].sync == Sync::None {
                self.forget_lacks(q);
                self.equal_again(q);
            }
        }
        self.store_changed_bits();
        if self.head.sync_from != NOBODY {
            self.head.sync_from = NOBODY;
            self.store_head(After::Nothing);
        }
    }
}
