//! Use of the activity log: it is written before the data, extents are evicted to make room, and
//! the secondaries learn which extents are equal.

use super::peer::Stage;
use super::{After, Engine};
use crate::activity::EXTENT_BLOCKS;
use crate::bitmap::PAGE_BLOCKS;
use crate::ids::{OpId, ReplicaId};
use crate::lineage::Disk;
use crate::meta;
use crate::wire::Msg;
use std::collections::BTreeSet;

/// What the engine is doing with the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Busy {
    Idle,
    Evicting,
    Writing,
}

/// The work of storing the activity log.
#[derive(Debug)]
pub(super) struct Logging {
    /// Number of the last log written.
    seq: u64,
    busy: Busy,
    /// The log is full, and a write waits for room.
    wants_room: bool,
    /// The stored log has extents that are not hot any more, or is from before this start. Then one
    /// of its two copies may be torn or damaged, and the loss of the other would bring an older log
    /// back.
    stale: bool,
    /// Extents that this secondary evicted before the primary reported them as equal on all
    /// replicas. Their blocks are marked in the bitmaps.
    cooled: BTreeSet<u32>,
    /// Requests that wait until the log is stored.
    waiting: Vec<OpId>,
}

impl Logging {
    pub(super) fn new(seq: u64) -> Self {
        let (cooled, waiting) = (BTreeSet::new(), Vec::new());
        Self { seq, busy: Busy::Idle, wants_room: false, stale: true, cooled, waiting }
    }

    /// Has extents evicted, because a write waits for room.
    pub(super) fn make_room(&mut self) {
        self.wants_room = true;
    }

    /// Has a request wait until the log is stored.
    pub(super) fn wait(&mut self, id: OpId) {
        self.waiting.push(id);
    }

    /// Removes all requests that wait, and returns them.
    pub(super) fn take_waiting(&mut self) -> Vec<OpId> {
        std::mem::take(&mut self.waiting)
    }
}

impl<D: Clone> Engine<D> {
    /// Returns the next write of the log.
    pub(super) fn log_pieces(&mut self) -> Vec<meta::Piece> {
        self.logging.seq += 1;
        let (extents, suspects) = self.al.image();
        meta::encode_log(self.layout, self.logging.seq, &extents, suspects)
    }

    /// Starts the next step if none is in progress.
    pub(super) fn log_step(&mut self) {
        if self.logging.busy != Busy::Idle || !self.attached || self.disk == Disk::Diskless {
            return;
        }
        if self.logging.wants_room {
            let victims = self.al.victims();
            if !victims.is_empty() {
                self.logging.busy = Busy::Evicting;
                let stamp = self.al.stamp();
                self.disk_flush(After::EvictFlush(victims, stamp));
                return;
            }
        }
        if self.al.is_ahead() || self.logging.stale {
            self.logging.stale = false;
            self.logging.busy = Busy::Writing;
            self.al.begin_write();
            let pieces = self.log_pieces();
            self.store(pieces, After::Log);
        }
    }

    pub(super) fn log_written(&mut self) {
        self.logging.busy = Busy::Idle;
        self.al.written();
        for id in std::mem::take(&mut self.logging.waiting) {
            if self.log_holds(id) {
                self.issue(id);
            } else {
                self.logging.waiting.push(id);
            }
        }
        for peer in self.others().collect::<Vec<_>>() {
            if std::mem::take(&mut self.peers[usize::from(peer)].untold) {
                self.once_told(peer);
            }
        }
    }

    /// Continues as the source of a resync once the stored log says that the target may differ
    /// after a crash.
    pub(super) fn once_told(&mut self, peer: ReplicaId) {
        let told = self.al.tells_of(peer);
        let p = &mut self.peers[usize::from(peer)];
        p.untold = !told;
        if told && p.stage == Stage::Established {
            self.source_now(peer);
        } else if told {
            let conn = p.conn;
            self.ready_stored(peer, conn);
        }
    }

    /// Evicts extents that could not be flushed on the only good disk. After a crash, this disk may
    /// hold older data there than a peer that got the writes, so the bitmaps have to mark all
    /// blocks of them.
    pub(super) fn evict_unflushed(&mut self, extents: Vec<u32>, stamp: u64) {
        for q in self.others().collect::<Vec<_>>() {
            extents.iter().for_each(|extent| self.mark_extent(q, *extent));
        }
        self.evict_bits(extents, stamp);
    }

    /// Stores what the bitmaps say about the extents that are being evicted.
    pub(super) fn evict_bits(&mut self, extents: Vec<u32>, stamp: u64) {
        // Only the primary knows whether the other secondaries have these writes.
        for q in self.others().collect::<Vec<_>>() {
            for extent in self.al.suspect_extents(q).into_iter().filter(|e| extents.contains(e)) {
                self.mark_extent(q, extent);
                self.logging.cooled.insert(extent);
            }
        }
        let pieces = self.pages_of(&extents);
        self.store(pieces, After::EvictBits(extents, stamp));
    }

    /// Returns the bitmap pages that cover the extents and differ from their stored form.
    fn pages_of(&mut self, extents: &[u32]) -> Vec<meta::Piece> {
        let pages: BTreeSet<u64> =
            extents.iter().map(|e| u64::from(*e) * EXTENT_BLOCKS / PAGE_BLOCKS).collect();
        let mut pieces = Vec::new();
        for peer in self.others().map(usize::from) {
            let (extra, bits) = self.peers[peer].unsafe_blocks();
            let hidden = |page: u64| extra.iter().any(|blocks| blocks.touches(page));
            let differs = |page: &u64| bits.dirty_pages().contains(*page) || hidden(*page);
            let changed = pages.iter().copied().filter(differs).map(|at| at..at + 1).collect();
            pieces.extend(self.pages(peer, &changed));
        }
        pieces
    }

    pub(super) fn evicted(&mut self, extents: &[u32], stamp: u64) {
        self.logging.busy = Busy::Idle;
        self.logging.wants_room = false;
        let extents = self.al.evict(extents, stamp);
        if self.is_primary() {
            self.tell_cold(&extents);
        }
        self.pump = true;
        self.pump_queue();
    }

    /// Reports to all peers in sync that they have the same data in these extents.
    pub(super) fn tell_cold(&mut self, extents: &[u32]) {
        let peers = self.mask_of(|p| self.in_sync(p));
        for p in self.others().filter(|p| p.is_in(peers)) {
            self.send(p, Msg::Cold { extents: extents.to_vec(), mask: peers | self.own_bit() });
        }
    }

    /// Handles the primary's message that these extents are equal on all replicas in `mask`. Blocks
    /// that are marked later, while the disk here is being flushed, stay marked.
    pub(super) fn cold(&mut self, extents: Vec<u32>, mask: u32) {
        for extent in &extents {
            self.logging.cooled.remove(extent);
            let first = u64::from(*extent) * EXTENT_BLOCKS;
            for q in self.others().filter(|q| q.is_in(mask)) {
                self.peers[usize::from(q)].bits.clear(first, first + EXTENT_BLOCKS);
            }
        }
        let stamp = self.al.stamp();
        self.al.agreed(&extents, mask);
        self.disk_flush(After::Cold(extents, stamp));
    }

    pub(super) fn cold_done(&mut self, extents: &[u32], stamp: u64) {
        let gone = self.al.evict(extents, stamp);
        // Store the other marks in these extents before the log forgets them.
        let pieces = self.pages_of(&gone);
        self.store(pieces, After::Nothing);
        self.logging.stale |= !gone.is_empty();
        self.pump = true;
    }

    /// Clears the bitmap of a peer that has every acknowledged write. Extents in `cooled` stay
    /// marked: a write that is still on its way to the peer may be here already, in an extent that
    /// is not hot any more.
    pub(super) fn forget_lacks(&mut self, peer: ReplicaId) {
        let bits = &self.peers[usize::from(peer)].bits;
        let holds = |extent: &&u32| {
            let first = u64::from(**extent) * EXTENT_BLOCKS;
            bits.marked().next(first).is_some_and(|block| block < first + EXTENT_BLOCKS)
        };
        let kept: Vec<u32> = self.logging.cooled.iter().filter(holds).copied().collect();
        self.peers[usize::from(peer)].bits.clear(0, u64::MAX);
        kept.into_iter().for_each(|extent| self.mark_extent(peer, extent));
    }

    /// Evicts all extents, because all replicas have the same data.
    pub(super) fn cool_all(&mut self) {
        let all = self.al.extents();
        let stamp = self.al.stamp();
        self.logging.stale |= !self.al.evict(&all, stamp).is_empty();
    }
}
