//! Writing the superblock and the bitmaps.

use super::{After, Engine};
use crate::blocks::BlockSet;
use crate::event::Effect;
use crate::lineage::Disk;
use crate::meta::Piece;
use crate::ranges::Ranges;

impl<D: Clone> Engine<D> {
    /// Writes metadata. After a failure of the disk nothing is stored any more, so that the stored
    /// state is that of a crash at this moment.
    pub(super) fn store(&mut self, pieces: Vec<Piece>, after: After) {
        if self.disk == Disk::Diskless {
            if self.backing.is_remote() {
                self.out.skip(after);
            }
        } else if !pieces.is_empty() || !matches!(after, After::Nothing) {
            let token = self.out.expect(after);
            self.out.push(Effect::MetaWrite { token, pieces });
        }
    }

    pub(super) fn store_head(&mut self, after: After) {
        self.head.lost_blocks = self.unreadable.stored();
        for at in 0..self.peers.len() {
            if !self.head.behind(at) {
                self.head.written_alone[at] = 0;
                self.head.promoted_again &= !(1 << at);
            }
        }
        let pieces = self.head.next_write(self.layout);
        self.store(pieces, after);
    }

    pub(super) fn disk_flush(&mut self, after: After) {
        let token = self.out.expect(after);
        self.out.push(Effect::DiskFlush { token });
    }

    /// Returns the pieces that store some pages of the bitmap for a peer. What the peer could lose
    /// in a crash or a restore counts as marked.
    pub(super) fn pages(&mut self, peer: usize, pages: &Ranges<u64>) -> Vec<Piece> {
        if pages.next(0).is_none() {
            return Vec::new();
        }
        let (extra, bits) = self.peers[peer].unsafe_blocks();
        self.layout.bits(peer, pages.runs().flat_map(|run| bits.take_pages(run, &extra)))
    }

    /// Stores the bitmap pages that have changed.
    pub(super) fn store_changed_bits(&mut self) {
        let mut pieces = Vec::new();
        for peer in 0..self.peers.len() {
            let mut pages = self.peers[peer].bits.dirty_pages().clone();
            if self.al.is_wide() && pages.next(0).is_some() {
                // Scattered writes touch thousands of pages between two checkpoints. The log covers
                // the new ones, and the marks of the old ones do no harm.
                let (extra, bits) = self.peers[peer].unsafe_blocks();
                pages = bits.urgent_pages(&extra);
            }
            pieces.extend(self.pages(peer, &pages));
        }
        self.store(pieces, After::Nothing);
    }

    /// Stores the bitmaps so that they are complete without the activity log.
    pub(super) fn store_all_bits(&mut self) {
        let mut pieces = Vec::new();
        for peer in 0..self.peers.len() {
            let (extra, bits) = self.peers[peer].unsafe_blocks();
            let mut pages = bits.dirty_pages().clone();
            pages.extend(extra.into_iter().flat_map(BlockSet::pages));
            pieces.extend(self.pages(peer, &pages));
        }
        self.store(pieces, After::Nothing);
    }
}
