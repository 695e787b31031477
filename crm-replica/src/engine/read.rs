//! Reads that go through the engine: for the application, for a resync and for peers.
//!
//! The application normally reads the local disk directly. Its reads come here when a block is
//! damaged or suspect, when the disk is gone, and while it is not certain that this primary still
//! holds the newest data. A read that fails keeps its lock, has its range compared with the peers
//! and repaired (`compare.rs`), and is then tried once more.

use super::Engine;
use super::io::{Body, Kind, Mended, Op};
use crate::bitmap::BLOCK;
use crate::event::{Effect, Failure, Read};
use crate::ids::{OpId, ReplicaId, RequestId};
use crate::lineage::Disk;
use crate::wire::Msg;

impl<D: Clone> Engine<D> {
    /// Reads for the application.
    pub(super) fn read(&mut self, id: RequestId, (offset, len): (u64, u64)) {
        let range = (!self.in_range(offset, len)).then_some(Failure::Range);
        if let Some(failure) = self.readable().err().or(range) {
            self.out.push(Effect::Complete { id, result: Err(failure) });
            return;
        }
        let kind = Kind::Read { id: Some(id), from: None, tried: 0 };
        self.add(Op::new(kind, (offset, len), Body::Read));
    }

    /// Handles the end of a read of the local disk.
    pub(super) fn read_done(&mut self, id: OpId, data: Result<Read<D>, ()>) {
        let Some(op) = self.ops.get(&id) else { return };
        let (kind, mended, (first, end)) = (op.kind, op.mended, op.blocks());
        // A failed write or flush may have taken the checksum from the damage. Only a primary
        // keeps such a disk in use.
        let is_damage = self.is_primary() && self.unreadable.has_damage(first, end);
        let data = if is_damage { Err(()) } else { data };
        if data.is_ok() {
            self.unreadable.forget(first, end);
        }
        match kind {
            Kind::Serve { peer, conn, wid } => {
                self.finish(id);
                if data.is_err() {
                    self.could_not_serve(first, end);
                }
                let answer = match data {
                    Ok(Read::Data(data)) => Msg::ReadData { id: wid, data },
                    Ok(Read::Zero) => Msg::ReadZero { id: wid },
                    Err(()) => Msg::ReadFail { id: wid },
                };
                self.send_if(peer, conn, answer);
            }
            Kind::SyncOut { .. } | Kind::FillOut { .. } if self.sweep_of(kind).is_none() => {
                self.finish(id);
            }
            _ if data.is_err() && mended == Mended::No => self.begin_comparison(id),
            _ => {
                if data.is_err() && self.unreadable.first_in(first, end).is_none() {
                    // The comparison has not found the fault. These blocks are tried one by one.
                    (first..end).for_each(|block| self.unreadable.add(block, self.retry_at()));
                }
                match kind {
                    Kind::SyncOut { peer, .. } => self.sync_read(id, peer, data),
                    Kind::FillOut { .. } => self.fill_read(id, &data),
                    _ => self.complete_read(id, data),
                }
            }
        }
    }

    /// Requests a range from the next peer that has the same data. Fails the request when none is
    /// left.
    pub(super) fn read_remotely(&mut self, id: OpId) {
        let Some(op) = self.ops.get(&id) else { return };
        let Kind::Read { id: app, tried, .. } = op.kind else { return };
        let (offset, len) = (op.offset, op.len);
        let able = |p: &ReplicaId| !p.is_in(tried) && self.can_supply(*p);
        let Some(peer) = self.others().find(able) else { return self.complete_read(id, Err(())) };
        if let Some(op) = self.ops.get_mut(&id) {
            op.kind = Kind::Read { id: app, from: Some(peer), tried: tried | peer.bit() };
        }
        self.send(peer, Msg::ReadAsk { id, offset, len });
    }

    /// Returns whether the peer holds every acknowledged write and answers reads.
    pub(super) fn can_supply(&self, peer: ReplicaId) -> bool {
        self.in_sync(peer) && self.peers[usize::from(peer)].features.supplies
    }

    /// Handles a peer's request for a range. The peer knows whether the data here is of use.
    pub(super) fn read_asked(&mut self, peer: ReplicaId, wid: OpId, (offset, len): (u64, u64)) {
        let p = &self.peers[usize::from(peer)];
        let least = if p.features.checkpoints { Disk::Inconsistent } else { Disk::Outdated };
        let conn = p.conn;
        if self.disk < least || !self.in_range(offset, len) || !self.may_wait(peer, offset, len) {
            self.send(peer, Msg::ReadFail { id: wid });
            return;
        }
        self.add(Op::new(Kind::Serve { peer, conn, wid }, (offset, len), Body::Read));
    }

    /// Returns whether a peer's request may wait for the requests here that overlap it. The peer
    /// holds a lock meanwhile. So none of them may wait for that peer, unless the peer is sure to
    /// refuse it.
    pub(super) fn may_wait(&self, peer: ReplicaId, offset: u64, len: u64) -> bool {
        let (first, end) = (offset / BLOCK, (offset + len).div_ceil(BLOCK));
        let mut overlapping = self.ops.iter().filter(|(_, op)| op.overlaps(first, end));
        overlapping.all(|(id, op)| match op.kind {
            Kind::Remote { .. }
            | Kind::SyncIn { .. }
            | Kind::FillIn { .. }
            | Kind::Serve { .. }
            | Kind::Sum { .. }
            | Kind::Barrier { .. }
            | Kind::Certify => true,
            Kind::Verify { .. } | Kind::Repair { .. } => self.yields_to(*id, peer),
            Kind::App { .. } | Kind::Read { .. } | Kind::SyncOut { .. } | Kind::FillOut { .. } => {
                false
            }
        })
    }

    fn complete_read(&mut self, id: OpId, data: Result<Read<D>, ()>) {
        let Some(op) = self.ops.get(&id) else { return };
        let (kind, len) = (op.kind, op.len);
        self.finish(id);
        let Kind::Read { id: Some(id), .. } = kind else { return };
        self.out.push(match data {
            Ok(data) => Effect::CompleteRead { id, len, data },
            Err(()) => Effect::Complete { id, result: Err(Failure::Disk) },
        });
    }

    /// Handles a peer's reply to a read: the data, or `None` if it could not read it.
    pub(super) fn read_answered(&mut self, peer: ReplicaId, id: OpId, data: Option<Read<D>>) {
        if self.comparisons.contains_key(&id) {
            return self.fetched(id, peer, data);
        }
        let asked = |op: &Op<D>| matches!(op.kind, Kind::Read { from: Some(p), .. } if p == peer);
        match data {
            _ if !self.ops.get(&id).is_some_and(asked) => {}
            Some(data) => self.complete_read(id, Ok(data)),
            None => self.read_remotely(id),
        }
    }

    /// Sends the reads that waited for a disconnected peer to the next one.
    pub(super) fn reads_lost(&mut self, peer: ReplicaId) {
        let asked = |op: &Op<D>| matches!(op.kind, Kind::Read { from: Some(p), .. } if p == peer);
        let lost: Vec<OpId> =
            self.ops.iter().filter(|(_, op)| asked(op)).map(|(id, _)| *id).collect();
        lost.into_iter().for_each(|id| self.read_remotely(id));
    }
}
