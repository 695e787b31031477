//! The blocks that a peer may lose if it is restored from a snapshot.

use crate::blocks::BlockSet;

/// Largest number of blocks that are kept beyond a round without a number: 1 GiB.
const KEPT: u64 = 1 << 18;

/// The blocks that a peer got after its last confirmed checkpoint.
#[derive(Debug, Default)]
pub(super) struct Recent {
    /// Written since the last round began.
    pub(super) open: BlockSet,
    /// Written before that. They are dropped when a round ends.
    pub(super) sealed: BlockSet,
}

impl Recent {
    pub(super) fn add(&mut self, first: u64, end: u64) {
        self.open.insert(first, end);
    }

    pub(super) fn seal(&mut self) {
        // Usually the last round has ended, and then no block has to be copied.
        if self.sealed.count() < self.open.count() {
            std::mem::swap(&mut self.sealed, &mut self.open);
        }
        self.sealed.absorb(&std::mem::take(&mut self.open));
    }

    /// Ends a round that has no number. A snapshot from before it looks like the present, so its
    /// blocks stay. But a long resync has to be able to go on where it was.
    pub(super) fn end_unnumbered(&mut self, ever_written: bool) {
        if !ever_written || self.sealed.count() > KEPT {
            self.sealed = BlockSet::default();
        }
    }

    /// Removes all blocks, and returns them.
    pub(super) fn take(&mut self) -> BlockSet {
        self.seal();
        std::mem::take(&mut self.sealed)
    }

    pub(super) fn parts(&self) -> [&BlockSet; 2] {
        [&self.open, &self.sealed]
    }
}
