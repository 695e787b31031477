//! What a replica remembers of a split brain: with whom, and how much it has written (ADR-0004).
//!
//! Each side takes itself for up to date. If the side outside the in-sync record filled a new disk,
//! the side in the record could lose its majority.

use super::peer::Sync;
use super::{After, Engine};
use crate::ids::ReplicaId;

impl<D: Clone> Engine<D> {
    /// Stores whether there is a split brain with a peer. After a restart that peer may be away.
    pub(super) fn note_split(&mut self, peer: ReplicaId, is_split: bool) {
        if peer.is_in(self.head.split) != is_split {
            self.head.split ^= 1 << peer.0;
            self.store_head(After::Nothing);
        }
    }

    /// Marks a write of the application that a peer does not get, and counts its new blocks.
    pub(super) fn mark_own_write(&mut self, peer: ReplicaId, first: u64, end: u64) {
        let at = usize::from(peer);
        let before = self.peers[at].bits.count();
        self.mark(peer, first, end);
        self.head.written_alone[at] += self.peers[at].bits.count() - before;
    }

    /// Assumes a split brain with those of the `recorded` peers that are not connected. The two
    /// sides may never have met since they parted.
    pub(super) fn doubt(&mut self, recorded: u32) {
        if self.is_primary() || self.closing() {
            return;
        }
        let known = self.head.split;
        for p in self.others().filter(|p| p.is_in(recorded)) {
            if !self.established(p) {
                self.note_split(p, true);
            }
        }
        if known != 0 || self.head.split == 0 {
            return;
        }
        // These peers were told that the data here counts.
        for p in self.others() {
            let sync = &self.peers[usize::from(p)].sync;
            if self.meets(p) || matches!(sync, Sync::Source { .. }) {
                self.hang_up(p);
            }
        }
    }
}
