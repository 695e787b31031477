//! Makes the space that a resize has added equal on all replicas.
//!
//! The replicas differ there only in blocks that nobody has written, so any of them may take over
//! at any time. That is why this is no resync, whose target would be inconsistent. The primary
//! reads the space and sends it to all peers, as if the application wrote it again. Checkpoints
//! store how far it has come ([`crate::progress::Progress::filled`]). After a lost connection or
//! under another primary, the pass starts there again.

use super::Engine;
use super::io::{Body, Kind, Op};
use super::position::Sweep;
use super::state::Role;
use crate::bitmap::BLOCK;
use crate::event::Read;
use crate::ids::{OpId, ReplicaId, RoundId};
use crate::lineage::Disk;
use crate::wire::Msg;

/// A pass over the added space.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fill {
    pass: RoundId,
    sweep: Sweep,
}

impl Fill {
    pub(super) fn sweep_of(&mut self, pass: RoundId) -> Option<&mut Sweep> {
        (self.pass == pass).then_some(&mut self.sweep)
    }
}

impl<D: Clone> Engine<D> {
    /// Begins a pass if one is needed. A checkpoint must just have been confirmed, so that no peer
    /// believes that more is filled than this primary does.
    pub(super) fn begin_fill(&mut self) {
        if self.fill.is_none() && self.unfilled() > 0 && self.disk != Disk::Diskless {
            let sweep = Sweep::from(self.head.progress.filled / BLOCK);
            self.fill = Some(Fill { pass: RoundId(self.out.next_id()), sweep });
        }
    }

    /// Returns the byte up to which every peer has acknowledged the pass, or has it marked.
    pub(super) fn fill_reached(&self) -> u64 {
        let Some(Fill { pass, sweep }) = &self.fill else { return self.head.progress.filled };
        let flying = self.ops.values().filter(|op| op.kind == Kind::FillOut { pass: *pass });
        flying.map(|op| op.offset).fold(sweep.cursor * BLOCK, u64::min)
    }

    /// Continues the pass.
    pub(super) fn fill_step(&mut self) {
        let end = self.config.size / BLOCK;
        while let Some(Fill { pass, mut sweep }) = self.fill {
            let stopped = self.suspended().is_some()
                || self.change.is_demoting()
                || self.role == Role::Excluded;
            let (window, read) = self.stride(self.far_peers() != 0);
            if stopped || sweep.cursor >= end || !sweep.has_room(window) {
                return;
            }
            let (first, members) = (sweep.cursor, self.checkpoint_members());
            self.checkpoints.want(self.now + self.config.checkpoint_ms);
            if members == 0 {
                self.others().for_each(|p| self.mark(p, first, end));
                sweep.cursor = end;
                self.fill = Some(Fill { pass, sweep });
                return;
            }
            if !self.pace.allows(self.now) {
                return;
            }
            let cheap = self.mask_of(|p| self.peers[usize::from(p)].features.zeroes_cheaply);
            let holes = members & !cheap == 0;
            let stop = end.min(first + self.longest_piece(&sweep, first, holes, read));
            let op = self.next_piece(&mut sweep, Kind::FillOut { pass }, first, stop);
            self.fill = Some(Fill { pass, sweep });
            self.add(op);
        }
    }

    /// Sends what the pass has read.
    pub(super) fn fill_read(&mut self, id: OpId, data: &Result<Read<D>, ()>) {
        let members = if data.is_ok() { self.checkpoint_members() } else { 0 };
        let Some(op) = self.ops.get_mut(&id) else { return };
        (op.local, op.pending) = (true, members);
        let (offset, len, (first, end)) = (op.offset, op.len, op.blocks());
        let mask = members | self.own_bit();
        for p in self.others() {
            match data {
                Ok(read) if members & p.bit() != 0 => {
                    let data = if let Read::Data(data) = read { Some(data.clone()) } else { None };
                    self.send(p, Msg::Fill { id, offset, len, mask, data });
                }
                Ok(_) => self.mark(p, first, end),
                Err(()) => {
                    // A resync knows how to deal with blocks that no replica can supply.
                    self.mark(p, first, end);
                    self.sync_again(p);
                }
            }
        }
        if members == 0 {
            self.finish(id);
        }
    }

    /// Stops a piece from waiting for a peer.
    pub(super) fn fill_acked(&mut self, peer: ReplicaId, id: OpId) {
        let Some(op) = self.ops.get_mut(&id).filter(|op| op.local) else { return };
        op.pending &= !peer.bit();
        if op.pending == 0 {
            self.finish(id);
            self.checkpoints.want(self.now + self.config.checkpoint_ms);
        }
    }

    /// Stops all pieces from waiting for a disconnected peer.
    pub(super) fn fills_lost(&mut self, peer: ReplicaId) {
        let pieces = self.ops.iter().filter(|(_, op)| matches!(op.kind, Kind::FillOut { .. }));
        for id in pieces.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.fill_acked(peer, id);
        }
    }

    /// Handles a piece from the primary. It needs no activity log: it changes no block that was
    /// written, and after a crash it is sent again.
    pub(super) fn fill_in(
        &mut self,
        peer: ReplicaId,
        wid: OpId,
        range: (u64, u64),
        mask: u32,
        data: Body<D>,
    ) {
        let p = &self.peers[usize::from(peer)];
        if !p.primary || self.is_primary() || !self.in_range(range.0, range.1) {
            return self.hang_up(peer);
        }
        self.add(Op::new(Kind::FillIn { peer, conn: p.conn, wid, mask }, range, data));
    }

    /// Leaves the added space to resyncs, because a build without checkpoints knows no other way.
    pub(super) fn fill_by_resync(&mut self) {
        if self.unfilled() == 0 {
            return;
        }
        let first = self.head.progress.filled / BLOCK;
        self.others().for_each(|p| self.mark(p, first, u64::MAX));
        self.store_changed_bits();
        self.abort_checkpoint();
        (self.head.progress.filled, self.fill) = (self.config.size, None);
        if self.is_primary() {
            self.others().for_each(|p| self.sync_again(p));
        }
    }
}
