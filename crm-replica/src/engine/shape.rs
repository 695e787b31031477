//! Changes of the definition while the volume is up: other nodes, more replicas, a larger size.

use super::peer::{Peer, Sync};
use super::{After, Engine};
use crate::bitmap::{BLOCK, Bitmap};
use crate::blocks::BlockSet;
use crate::event::{Effect, Shape};
use crate::ids::ReplicaId;
use crate::lineage::{Disk, NEVER, Verdict};
use crate::meta::{self, Layout};
use crate::wire::Msg;

/// How long, in milliseconds, a primary waits for peers that have to follow a change before it asks
/// whether it may continue without them.
const FOLLOW_MS: u64 = 3000;

impl<D: Clone> Engine<D> {
    /// Applies a new definition while the volume is up.
    pub(super) fn reshape(&mut self, shape: Shape) {
        let grows = shape.size > self.config.size;
        let gone = u32::from(shape.free | shape.renewed);
        let others_far = shape.far & !self.config.far != 0 && !self.config.index.is_in(shape.far);
        // Pairs that wait for their first data have to compare their state again. The others stay
        // connected: a primary whose disk has failed would lose its data.
        let compare = shape.assume_clean != self.config.assume_clean;
        let waits = |p: ReplicaId| {
            let peer = &self.peers[usize::from(p)];
            peer.verdict == Some(Verdict::Wait)
                && (self.head.current == NEVER || peer.generation == NEVER)
        };
        // A build without checkpoints learns a new size only in the handshake.
        let old_builds = if grows { self.old_builds() } else { 0 };
        let stale = |p: ReplicaId| (grows && self.meets(p)) || (compare && waits(p));
        let hang_up = gone | old_builds | self.mask_of(stale);
        self.others().filter(|p| p.is_in(hang_up)).for_each(|p| self.hang_up(p));
        // The disk of a replica that is removed must not look equal after the next write. If the
        // disk here has just failed, a generation begins anyway, but only once the log knows that.
        let may_rotate = self.is_primary() && self.backing.new_disk().is_none();
        if may_rotate && self.mask_of(|p| p.is_in(gone)) != 0 {
            self.want_rotation();
        }
        self.fit(shape);
        if grows {
            self.grace_until = if self.is_primary() { self.now + FOLLOW_MS } else { 0 };
            self.follow_until = Some(self.now + FOLLOW_MS);
            self.checkpoints.want(self.now);
            for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
                self.send(p, Msg::Grown { size: shape.size });
            }
        }
        if old_builds != 0 {
            self.fill_by_resync();
        }
        self.store_changed_bits();
        self.store_head(After::Nothing);
        self.forgive(gone);
        if others_far {
            // An absent replica that is far now no longer has to be heard.
            self.judge();
            // It may have kept this replica from reporting a resync that has ended.
            if !self.is_primary() && self.announces() {
                self.announce(u32::MAX);
            }
        }
    }

    /// Adapts the state to the new definition, and moves the metadata if its layout changes.
    pub(super) fn fit(&mut self, shape: Shape) {
        self.config.size = shape.size;
        self.head.size = shape.size;
        self.config.replicas = shape.replicas.max(self.config.replicas);
        (self.config.free, self.config.far) = (shape.free, shape.far);
        self.config.assume_clean = shape.assume_clean;
        // Two sizes of room may have the same layout, but never the same place on the disk.
        let moves = std::mem::replace(&mut self.config.room, shape.room) != shape.room;
        self.al.allow(shape.room.map_or(0, |_| self.config.widening.shift));
        while self.peers.len() < usize::from(self.config.replicas) {
            self.peers.push(Peer::new(Bitmap::new(0)));
            self.head.bitmap.push(NEVER);
            self.head.full.push(false);
        }
        self.peers.iter_mut().for_each(|p| p.bits.grow(meta::blocks(shape.size)));
        let gone = u32::from(shape.free | shape.renewed) & !self.config.index.bit();
        for p in ReplicaId::all(self.config.replicas).filter(|p| p.is_in(gone)) {
            let (at, used) = (usize::from(p), !p.is_in(shape.free));
            let peer = &mut self.peers[at];
            peer.recent.take();
            peer.bits.clear(0, u64::MAX);
            peer.bits.set(0, if used { u64::MAX } else { 0 });
            (peer.why, peer.current, peer.resends) = (None, false, false);
            self.head.split &= !(u8::from(!used) << p.0);
            self.head.bitmap[at] = NEVER;
            self.head.full[at] = used;
            self.head.left |= 1 << p.0;
            self.head.copies[at] = 0;
            self.head.progress.floors[at] = 0;
        }
        let layout = Layout::of(&self.config);
        if (moves || layout != self.layout) && self.disk != Disk::Diskless {
            self.move_metadata(layout);
        }
    }

    /// Stores all metadata in another layout. It goes to a new place, because a crash between
    /// writes in the old place would leave checksums of pages at the wrong offsets.
    fn move_metadata(&mut self, layout: Layout) {
        self.layout = layout;
        let mut pieces = vec![layout.no_bits()];
        for peer in 0..self.peers.len() {
            let (extra, bits) = self.peers[peer].unsafe_blocks();
            let sets = extra.into_iter().chain([bits.marked()]);
            let pages = sets.flat_map(BlockSet::pages).collect();
            pieces.extend(self.pages(peer, &pages));
        }
        for _ in 0..2 {
            pieces.extend(self.log_pieces());
            pieces.extend(self.head.next_write(layout));
        }
        let token = self.out.expect(After::Nothing);
        self.out.push(Effect::MetaMove { token, layout, pieces });
    }

    /// Handles a peer's message that its volume has grown.
    pub(super) fn peer_grown(&mut self, peer: ReplicaId, size: u64) {
        self.peers[usize::from(peer)].size = size;
        self.pump = true;
    }

    /// Returns whether all connected peers have the blocks before `end`.
    pub(super) fn peers_have(&self, end: u64) -> bool {
        let small =
            |p: ReplicaId| self.established(p) && self.peers[usize::from(p)].size < end * BLOCK;
        !self.others().any(small)
    }

    /// Disconnects the peers that have not followed a resize in time, because requests for the new
    /// space wait for them.
    pub(super) fn drop_stragglers(&mut self) {
        if self.follow_until.take_if(|until| *until <= self.now).is_none() {
            return;
        }
        for p in self.others() {
            let peer = &self.peers[usize::from(p)];
            let served = self.is_primary() || matches!(peer.sync, Sync::Source { .. });
            // A primary without a disk would have no data left.
            let is_needed =
                self.backing.is_remote() && self.others().filter(|q| self.can_supply(*q)).eq([p]);
            if served && peer.size < self.config.size && !is_needed {
                self.hang_up(p);
            }
        }
        self.pump_queue();
    }
}
