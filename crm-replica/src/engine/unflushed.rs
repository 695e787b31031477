//! The blocks that a peer has in the cache of its disk.

use crate::blocks::BlockSet;

/// Writes that a peer has acknowledged. Most of them are flushed before anybody asks for their
/// blocks, so they are only listed until then.
#[derive(Debug, Default)]
pub(super) struct Unflushed {
    /// `first..end` of the writes that are not in `set` yet.
    listed: Vec<(u64, u64)>,
    set: BlockSet,
    writes: usize,
}

/// A longer list goes into the set, whose memory does not grow with repeated writes.
const MOST_LISTED: usize = 1 << 14;

impl Unflushed {
    pub(super) fn add(&mut self, range: (u64, u64)) {
        self.listed.push(range);
        self.writes += 1;
        if self.listed.len() >= MOST_LISTED {
            self.blocks();
        }
    }

    /// Returns the number of writes.
    pub(super) fn writes(&self) -> usize {
        self.writes
    }

    pub(super) fn blocks(&mut self) -> &BlockSet {
        self.listed.drain(..).for_each(|(first, end)| self.set.insert(first, end));
        &self.set
    }

    pub(super) fn contains(&self, block: u64) -> bool {
        let listed = self.listed.iter().any(|(first, end)| (*first..*end).contains(&block));
        listed || self.set.contains(block)
    }
}
