//! Far replicas: the application does not wait for them (ADR-0042).
//!
//! A far replica gets every write as any secondary does, and each write stays in progress on the
//! primary until it has arrived there. So the activity log and the bitmaps treat it like any write
//! in flight. Only the application has its answer earlier. Three rules make that safe:
//!
//! 1. **A far replica is at best [`Disk::Outdated`]**, and stores that before it says that it is
//!    far. So it is never promoted, and never taken for the newer side.
//! 2. **It takes no part in a new generation.** It is disconnected first, and resynced afterwards.
//!    So it never has a generation that the others may undo.
//! 3. **It keeps the order of flushes.** A *barrier* follows each flush and each write with FUA.
//!    Nothing behind it starts before all in front of it is durable. So outside of a resync, its
//!    disk is as a power cut of the primary could have left it.

use super::io::{Body, Kind, Op};
use super::peer::{Follower, Sync};
use super::{After, Engine};
use crate::bitmap::BLOCK;
use crate::event::Lag;
use crate::ids::{OpId, ReplicaId, RoundId};
use crate::lineage::{Disk, Verdict};
use crate::wire::Msg;
use std::collections::{BTreeMap, BTreeSet};

/// A far replica that owes answers is given up after the time of this many checkpoints in silence.
const SILENT_CHECKPOINTS: u64 = 3;
/// A barrier follows this many writes at the latest, so that a reconnect copies little.
const MOST_WITHOUT_BARRIER: u32 = 2048;
/// A barrier overlaps every request, also after the volume has grown.
const EVERYTHING: (u64, u64) = (0, 1 << 62);

/// Whether the application waits for a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Distance {
    Near,
    Far,
}

/// The writes that wait only for far replicas.
#[derive(Debug)]
pub(super) struct Trailing {
    /// Those that the application has been answered for: when, and their bytes.
    answered: BTreeMap<OpId, (u64, u64)>,
    bytes: u64,
    most_bytes: u64,
    /// Those for which the lag has no room.
    held: BTreeSet<OpId>,
}

impl Default for Trailing {
    fn default() -> Self {
        let (answered, held) = Default::default();
        Self { answered, bytes: 0, most_bytes: crate::config::MOST_LAG, held }
    }
}

impl Trailing {
    /// Adds a write to the lag if there is room, and no earlier one waits for room.
    pub(super) fn admit(&mut self, id: OpId, now: u64, len: u64) -> bool {
        let bytes = len.max(BLOCK);
        let is_next = self.held.first().is_none_or(|first| id <= *first);
        if !is_next || self.bytes.saturating_add(bytes) > self.most_bytes {
            self.held.insert(id);
            return false;
        }
        self.held.remove(&id);
        self.answered.insert(id, (now, bytes));
        self.bytes += bytes;
        true
    }

    pub(super) fn remove(&mut self, id: OpId) {
        self.held.remove(&id);
        self.bytes -= self.answered.remove(&id).map_or(0, |(_, bytes)| bytes);
    }
}

impl<D: Clone> Engine<D> {
    /// Sets how many bytes of answered writes a connected far replica may lack.
    pub fn set_most_lag(&mut self, bytes: u64) {
        self.trailing.most_bytes = bytes;
    }

    /// Returns the other replicas that are not far by the definition here.
    pub(super) fn near(&self) -> impl Iterator<Item = ReplicaId> + use<D> {
        let far = u32::from(self.config.far);
        self.others().filter(move |p| !p.is_in(far))
    }

    /// Returns the mask of the connected peers that have said that they are far.
    pub(super) fn far_peers(&self) -> u32 {
        self.mask_of(|p| self.peers[usize::from(p)].far.is_some() && self.established(p))
    }

    /// Returns whether a far peer has all data, except for the writes on their way.
    pub(super) fn follows(&self, peer: ReplicaId) -> bool {
        let p = &self.peers[usize::from(peer)];
        p.far.is_some()
            && self.established(peer)
            && p.sync == Sync::None
            && matches!(p.verdict, Some(Verdict::Equal(_)))
            && p.disk == Some(Disk::Outdated)
            && !self.head.behind(usize::from(peer))
    }

    /// Returns whether a peer has all writes that are not in progress here.
    pub(super) fn keeps_up(&self, peer: ReplicaId) -> bool {
        self.in_sync(peer) || self.follows(peer)
    }

    /// Returns what a connected far peer lacks of the writes that were answered here.
    pub(super) fn lag_of(&self, peer: ReplicaId) -> Option<Lag> {
        let lacks = |id: &OpId| self.ops.get(id).is_some_and(|op| peer.is_in(op.pending));
        let writes = self.trailing.answered.iter().filter(|(id, _)| lacks(id));
        let add = |lag: Lag, (_, (at, bytes)): (_, &(u64, u64))| Lag {
            bytes: lag.bytes + bytes,
            ms: lag.ms.max(self.now.saturating_sub(*at)),
        };
        (self.is_primary() && peer.is_in(self.far_peers()))
            .then(|| writes.fold(Lag::default(), add))
    }

    /// Returns whether this replica is far.
    pub(super) fn is_far(&self) -> bool {
        self.distance == Distance::Far
    }

    /// Returns whether this replica should be far now. A primary becomes far at its demotion.
    pub(super) fn wants_to_be_far(&self) -> bool {
        self.config.index.is_in(u32::from(self.config.far)) && !self.is_primary()
    }

    /// Makes this replica far or near.
    pub(super) fn set_far(&mut self, far: bool) {
        self.distance = if far { Distance::Far } else { Distance::Near };
        self.others().for_each(|p| self.hang_up(p));
        if far {
            self.disk = self.disk.min(Disk::Outdated);
            self.head.up_to_date = false;
        }
    }

    /// Follows the definition, answers writes that the lag has room for, and gives up far peers
    /// that stand still.
    pub(super) fn far_step(&mut self) {
        if self.is_far() != self.wants_to_be_far() && !self.closing() {
            self.set_far(!self.is_far());
            self.store_head(After::Far);
        }
        while let Some(id) = self.trailing.held.first().copied() {
            self.try_finish(id);
            if self.trailing.held.first() == Some(&id) {
                break;
            }
        }
        for peer in self.others() {
            if self.patience_ends(peer).is_some_and(|at| at <= self.now) {
                self.hang_up(peer);
            } else if self.follows(peer) && self.is_primary() {
                // A write that fails on the only near disk leaves marks.
                self.sync_again(peer);
            }
        }
    }

    /// Returns when a far peer is given up if it stays silent, or holds up a demotion.
    pub(super) fn patience_ends(&self, peer: ReplicaId) -> Option<u64> {
        let follower = self.peers[usize::from(peer)].far.filter(|far| far.owed > 0)?;
        let demoting = self.change.demoting.as_ref().map_or(u64::MAX, |d| d.asked_at);
        Some(follower.heard.min(demoting) + SILENT_CHECKPOINTS * self.config.checkpoint_ms)
    }

    // ---- barriers

    /// Notes a write that was sent to a peer. `durable` = the application needs no flush after it.
    pub(super) fn wrote_to(&mut self, peer: ReplicaId, durable: bool) {
        let Some(far) = &mut self.peers[usize::from(peer)].far else { return };
        let heard = if far.owed == 0 { self.now } else { far.heard };
        *far = Follower { owed: far.owed + 1, heard, unordered: far.unordered + 1 };
        if durable || far.unordered >= MOST_WITHOUT_BARRIER {
            self.send_barrier(peer);
        }
    }

    /// Sends a far peer a barrier, if it got a write since the last one.
    pub(super) fn send_barrier(&mut self, peer: ReplicaId) {
        let far = self.peers[usize::from(peer)].far.as_mut();
        if far.is_some_and(|far| std::mem::take(&mut far.unordered) > 0) {
            self.send(peer, Msg::Flush { id: RoundId::default() });
        }
    }

    /// Handles a flush that a peer asks for.
    pub(super) fn flush_asked(&mut self, peer: ReplicaId, id: RoundId) {
        let conn = self.peers[usize::from(peer)].conn;
        if self.is_far() {
            self.add(Op::new(Kind::Barrier { peer, conn, id }, EVERYTHING, Body::Read));
        } else {
            self.disk_flush(After::PeerFlush { peer, conn, id });
        }
    }

    /// Ends a barrier after the disk is flushed.
    pub(super) fn barrier_passed(&mut self, op: OpId) {
        if let Some(Kind::Barrier { peer, conn, id }) = self.ops.get(&op).map(|op| op.kind) {
            self.send_if(peer, conn, Msg::FlushAck { id });
            self.finish(op);
        }
    }
}
