//! Use of the activity log: it is written before the data, extents are evicted to make room, and
//! the secondaries learn which extents are equal.

use super::peer::{Stage, Sync};
use super::{After, Engine};
use crate::activity::EXTENT_BLOCKS;
use crate::bitmap::{PAGE_BLOCKS, number};
use crate::ids::{OpId, ReplicaId};
use crate::lineage::Disk;
use crate::meta;
use crate::wire::Msg;
use std::collections::BTreeSet;

/// The log widens only if room was last made less than this part of a checkpoint ago: usually 0.5
/// s, which means 128 new extents a second. A light load must not make a crash expensive.
const THRASHING: u64 = 4;
/// Nor does it widen if each new extent got this many blocks, 1 MiB. Sequential writes do.
const THOROUGH: u64 = 256;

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
    /// When extents were last evicted to make room, and how many blocks were written since.
    evicted_at: Option<u64>,
    blocks: u64,
    /// While the log is wide: when to evict the extents that were not used after a stamp.
    cooling: Option<(u64, u64)>,
}

impl Logging {
    pub(super) fn new(seq: u64) -> Self {
        Self {
            seq,
            busy: Busy::Idle,
            wants_room: false,
            stale: true,
            cooled: BTreeSet::new(),
            waiting: Vec::new(),
            evicted_at: None,
            blocks: 0,
            cooling: None,
        }
    }

    /// Counts the blocks of a write.
    pub(super) fn count(&mut self, blocks: u64) {
        self.blocks = self.blocks.saturating_add(blocks);
    }

    /// Returns when to look for idle extents. If that is overdue, it waits for another event.
    pub(super) fn deadline(&self, now: u64) -> Option<u64> {
        self.cooling.map(|(at, _)| at).filter(|at| *at > now)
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
        meta::encode_zones(self.layout, self.logging.seq, &self.al.image())
    }

    /// Starts the next step if none is in progress.
    pub(super) fn log_step(&mut self) {
        if self.logging.busy != Busy::Idle || !self.attached || self.disk == Disk::Diskless {
            return;
        }
        if self.logging.wants_room || self.al.is_too_wide() {
            self.room_step();
        }
        if !self.log_is_due() && self.logging.busy == Busy::Idle {
            if self.quiesce.evicts() && !self.al.is_empty() {
                self.begin_eviction(self.al.extents(), self.al.stamp());
            } else {
                self.cool_step();
            }
        }
        if self.log_is_due() && self.logging.busy == Busy::Idle {
            self.logging.stale = false;
            self.logging.busy = Busy::Writing;
            self.al.begin_write();
            let pieces = self.log_pieces();
            self.store(pieces, After::Log);
        }
    }

    /// Returns whether the stored log names no extent.
    pub(super) fn log_is_empty(&self) -> bool {
        self.al.is_empty() && self.logging.busy == Busy::Idle && !self.log_is_due()
    }

    fn log_is_due(&self) -> bool {
        self.al.is_ahead() || self.logging.stale
    }

    /// Makes room in the log: by wider zones, or else by an eviction.
    fn room_step(&mut self) {
        let recent = |at: u64| self.now < at + self.config.checkpoint_ms / THRASHING;
        let thrashes = self.logging.evicted_at.is_some_and(recent)
            && self.logging.blocks < number(self.al.batch()) * THOROUGH;
        while (thrashes && self.logging.wants_room && self.al.widen())
            || (self.al.is_too_wide() && self.al.narrow())
        {
            (self.logging.wants_room, self.logging.stale) = (false, true);
            self.pump_queue();
        }
        if self.logging.wants_room || self.al.is_too_wide() {
            let victims = self.al.victims();
            if !victims.is_empty() {
                (self.logging.evicted_at, self.logging.blocks) = (Some(self.now), 0);
                self.begin_eviction(victims, self.al.stamp());
            }
        }
    }

    /// Evicts the idle extents of a wide log and narrows it, so that a crash costs only what was
    /// written lately.
    fn cool_step(&mut self) {
        if !self.al.is_wide() {
            self.logging.cooling = None;
            return;
        }
        // An eviction drops the hints that a resync is about to confirm.
        let busy = || self.peers.iter().any(|p| p.sync != Sync::None);
        match self.logging.cooling {
            Some((at, _)) if self.now < at => return,
            Some((_, stamp)) if !(busy() || self.closing() || self.change.is_demoting()) => {
                // Whether the other secondaries have an extent, only the primary can tell.
                let idle = self.al.idle(stamp, self.mask_of(|_| true));
                if !idle.is_empty() {
                    return self.begin_eviction(idle, stamp);
                }
                self.logging.stale |= self.al.narrow();
            }
            _ => {}
        }
        let next = (self.now + self.config.widening.cool_ms, self.al.stamp());
        self.logging.cooling = self.al.is_wide().then_some(next);
    }

    fn begin_eviction(&mut self, extents: Vec<u32>, stamp: u64) {
        self.logging.busy = Busy::Evicting;
        self.disk_flush(After::EvictFlush(extents, stamp));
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
            for &extent in &extents {
                if self.al.is_suspect(q, extent) {
                    self.mark_extent(q, extent);
                    self.logging.cooled.insert(extent);
                }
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
        self.logging.stale |= !extents.is_empty();
        if self.is_primary() {
            self.tell_cold(&extents);
        }
        self.pump = true;
        self.pump_queue();
    }

    /// Reports to all peers in sync that they have the same data in these extents.
    pub(super) fn tell_cold(&mut self, extents: &[u32]) {
        let peers = self.mask_of(|p| self.keeps_up(p));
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
