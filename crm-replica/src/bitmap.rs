//! A bitmap with one bit for every 4 KiB block that a peer may lack. It is stored in pages of 4
//! KiB.

pub use crate::blocks::PAGE_BLOCKS;
use crate::blocks::{BlockSet, PageImage};
use crate::ranges::Ranges;
use std::ops::Range;

/// Size of a block in bytes.
pub const BLOCK: u64 = 4096;
/// Size of a page of the stored bitmap in bytes.
pub const PAGE: usize = 4096;

/// A set of blocks of a volume. It remembers which pages differ from their stored form.
#[derive(Debug, Clone)]
pub struct Bitmap {
    set: BlockSet,
    blocks: u64,
    dirty: Ranges<u64>,
    /// The dirty pages whose own bits have changed. The others were stored with extra marks.
    changed: Ranges<u64>,
}

/// Converts a number to a size in memory. Volumes of this crate fit, so a failure would be a
/// program error.
#[must_use]
pub fn index(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

/// Converts a size in memory to a number on disk or on the wire.
#[must_use]
pub fn number(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}

impl Bitmap {
    /// Returns an empty bitmap for this number of blocks.
    #[must_use]
    pub fn new(blocks: u64) -> Self {
        Self {
            set: BlockSet::default(),
            blocks,
            dirty: Ranges::default(),
            changed: Ranges::default(),
        }
    }

    /// Adds a page as it is stored. Bits behind the end are ignored.
    pub fn load(&mut self, page: u64, image: &PageImage) {
        self.set.load(page, image, self.blocks);
    }

    /// Extends the bitmap to more blocks. Their bits are clear.
    pub fn grow(&mut self, blocks: u64) {
        self.blocks = self.blocks.max(blocks);
    }

    /// Returns the number of blocks that the bitmap covers.
    #[must_use]
    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// Returns the blocks whose bits are set.
    #[must_use]
    pub fn marked(&self) -> &BlockSet {
        &self.set
    }

    /// Returns the number of set bits.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.set.count()
    }

    /// Sets `first..end`.
    pub fn set(&mut self, first: u64, end: u64) {
        self.change(first..end.min(self.blocks), true);
    }

    /// Sets the bits of all these blocks.
    pub fn set_all(&mut self, blocks: &BlockSet) {
        blocks.runs().for_each(|(first, end)| self.set(first, end));
    }

    /// Clears `first..end`.
    pub fn clear(&mut self, first: u64, end: u64) {
        self.change(first..end, false);
    }

    fn change(&mut self, blocks: Range<u64>, on: bool) {
        self.set.change(blocks, on, |pages| {
            self.dirty.insert(pages.clone());
            self.changed.insert(pages);
        });
    }

    /// Returns whether the bit of a block is set.
    #[must_use]
    pub fn get(&self, block: u64) -> bool {
        self.set.contains(block)
    }

    /// Returns what to store for some pages, in runs of equal ones, with the blocks of the `extra`
    /// sets marked as well. A page then counts as equal to its stored form, unless an `extra` set
    /// touches it.
    pub fn take_pages(
        &mut self,
        pages: Range<u64>,
        extra: &[&BlockSet],
    ) -> Vec<(Range<u64>, PageImage)> {
        let sets: Vec<&BlockSet> = extra.iter().copied().chain([&self.set]).collect();
        self.changed.remove(pages.clone());
        let (mut runs, mut page) = (Vec::new(), pages.start);
        while page < pages.end {
            let (image, end) = BlockSet::image(&sets, page);
            let run = page..end.min(pages.end);
            if extra.iter().any(|set| set.touches(page)) {
                self.dirty.insert(run.clone());
            } else {
                self.dirty.remove(run.clone());
            }
            page = run.end;
            runs.push((run, image));
        }
        runs
    }

    /// Returns the dirty pages, except those that would only get other extra marks.
    #[must_use]
    pub fn urgent_pages(&self, extra: &[&BlockSet]) -> Ranges<u64> {
        let mut pages = self.dirty.clone();
        for touched in extra.iter().flat_map(|set| set.pages()) {
            pages.remove(touched);
        }
        pages.extend(self.changed.runs());
        pages
    }

    /// Returns the pages that may differ from their stored form.
    #[must_use]
    pub fn dirty_pages(&self) -> &Ranges<u64> {
        &self.dirty
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlay_is_stored_but_not_remembered() {
        let (mut map, mut extra, mut back) =
            (Bitmap::new(100), BlockSet::default(), Bitmap::new(100));
        map.set(3, 5);
        extra.insert(10, 12);
        back.load(0, &map.take_pages(0..1, &[&extra])[0].1);
        assert_eq!(back.marked().runs().collect::<Vec<_>>(), [(3, 5), (10, 12)]);
        assert_eq!(map.marked().runs().collect::<Vec<_>>(), [(3, 5)]);
        assert!(map.dirty_pages().contains(0));
        assert!(!map.urgent_pages(&[&extra]).contains(0) && map.urgent_pages(&[]).contains(0));
        map.set(7, 8);
        assert!(map.urgent_pages(&[&extra]).contains(0));
        map.take_pages(0..1, &[]);
        assert!(!map.dirty_pages().contains(0));
    }
}
