//! Locks on ranges of blocks. They order overlapping requests alike on all replicas.

use std::collections::BTreeMap;

/// The locked ranges. No two of them overlap.
#[derive(Debug, Default)]
pub(super) struct Locks {
    /// The end of each range, by its first block.
    ends: BTreeMap<u64, u64>,
}

impl Locks {
    /// Locks a free range, or shortens the one that starts at `first`.
    pub(super) fn lock(&mut self, (first, end): (u64, u64)) {
        let own = || self.ends.get(&first).is_some_and(|stop| *stop >= end);
        debug_assert!(own() || !self.overlap(first, end), "blocks {first}..{end} are locked twice");
        self.ends.insert(first, end);
    }

    /// Frees the range that starts at `first`.
    pub(super) fn unlock(&mut self, first: u64) {
        let held = self.ends.remove(&first);
        debug_assert!(held.is_some(), "block {first} was not locked");
    }

    /// Returns whether a block of `first..end` is locked.
    pub(super) fn overlap(&self, first: u64, end: u64) -> bool {
        self.ends.range(..end).next_back().is_some_and(|(_, stop)| *stop > first)
    }

    /// Returns the end of the free blocks at the start of `first..end`. If `first` is locked,
    /// returns the end of its lock as the error.
    pub(super) fn free_until(&self, first: u64, end: u64) -> Result<u64, u64> {
        match self.ends.range(..=first).next_back() {
            Some((_, stop)) if *stop > first => Err(*stop),
            _ => Ok(self.ends.range(first..end).next().map_or(end, |(start, _)| *start)),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.ends.len()
    }
}
