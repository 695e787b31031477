//! Loads and stores the checksums of a data disk. [`crm_replica::checksums`] has the rules.

use crate::disk::Progress;
use crate::region::Region;
use crm_replica::activity::{EXTENT_BLOCKS, MOST_HOT};
use crm_replica::bitmap::{index, number};
use crm_replica::checksums::{self, Batch, Cache, Record, STORED, ZERO, place};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

/// Number of pages that all volumes together keep in memory: 48 MiB, the checksums of 47 GiB.
const BUDGET: usize = 12_000;
/// Number of extents whose checksums are read or written in one request: 1 MiB, for 1 GiB of data.
pub(crate) const AT_ONCE: u32 = 256;

/// Two extents that are at most this far apart are read in one request.
const NEAR: u32 = 8;

/// Number of pages that all volumes have in memory.
static PAGES: AtomicUsize = AtomicUsize::new(0);
/// Number of volumes that share the budget.
static VOLUMES: AtomicUsize = AtomicUsize::new(0);

/// The stored checksums of a replica.
#[derive(Debug)]
pub(crate) struct Shelf {
    pub(crate) region: Region,
    /// 0 in a file, as earlier builds expect it.
    pub(crate) salt: u32,
}

impl Shelf {
    /// Returns those of the extents that have checksums, with them.
    pub(crate) fn load(&self, extents: Range<u32>) -> io::Result<Vec<(u32, Vec<u32>)>> {
        let range = place(extents.start)..place(extents.end);
        if extents.len() > 1 && self.region.is_hole(&range) {
            return Ok(Vec::new());
        }
        let bytes = self.region.read(range.start, index(range.end - range.start))?;
        let page = |(extent, stored)| Some((extent, checksums::decode(stored, self.salt)?));
        Ok(extents.zip(bytes.chunks(STORED)).filter_map(page).collect())
    }

    /// Returns those of the extents that have checksums. Holes are not read.
    fn stored(&self, Range { mut start, end }: Range<u32>) -> io::Result<Vec<u32>> {
        let mut found = Vec::new();
        while start < end {
            start += extent_number(self.region.hole(&(place(start)..place(end))) / number(STORED));
            let stop = end.min(start.saturating_add(AT_ONCE));
            if start < stop {
                found.extend(self.load(start..stop)?.into_iter().map(|page| page.0));
            }
            start = stop;
        }
        Ok(found)
    }

    /// Writes the checksums of extents, which are in ascending order.
    pub(crate) fn save(&self, pages: &[(u32, Vec<u32>)], progress: Progress<'_>) -> io::Result<()> {
        let runs = pages.chunk_by(|a, b| a.0 + 1 == b.0 && !b.0.is_multiple_of(AT_ONCE));
        for run in runs {
            let bytes: Vec<_> =
                run.iter().map(|page| checksums::encode(&page.1, self.salt)).collect();
            let (at, bytes) = (place(run[0].0), bytes.concat());
            if let Err(error) = self.region.write(at, &bytes) {
                // A thin disk that is full has no room for new checksums. It can do without them.
                tracing::debug!(%error, "checksums cannot be stored");
                self.region.clear(at..at + number(bytes.len()), progress)?;
            }
            progress();
        }
        Ok(())
    }

    /// Carries out the writes of a batch.
    pub(crate) fn apply(&self, batch: &Batch, progress: Progress<'_>) -> io::Result<()> {
        for extents in &batch.clear {
            self.region.clear(place(extents.start)..place(extents.end), progress)?;
        }
        self.save(&batch.pages, progress)
    }
}

/// The checksums of a volume that is up. No I/O happens while the cache is locked.
#[derive(Debug)]
pub(crate) struct Sums {
    cache: Mutex<Cache>,
    /// `None` = there is no room for checksums, and all are unknown.
    shelf: RwLock<Option<Arc<Shelf>>>,
    /// This volume's part of [`PAGES`].
    counted: AtomicUsize,
}

/// Splits blocks into the parts that lie in one extent each.
fn by_extent(blocks: Range<u64>) -> impl Iterator<Item = (u32, Range<usize>)> {
    let extents = blocks.start / EXTENT_BLOCKS..blocks.end.div_ceil(EXTENT_BLOCKS);
    let parts = extents.map(move |extent| {
        let first = extent * EXTENT_BLOCKS;
        let within = |block: u64| index(block.clamp(first, first + EXTENT_BLOCKS) - first);
        (extent_number(extent), within(blocks.start)..within(blocks.end))
    });
    parts.filter(|(_, part)| !part.is_empty())
}

/// Returns the number of pages that each volume may keep when memory is short.
fn share() -> usize {
    BUDGET / VOLUMES.load(Ordering::Relaxed).max(1)
}

fn extent_number(extent: u64) -> u32 {
    u32::try_from(extent).unwrap_or(u32::MAX)
}

impl Sums {
    /// The stored checksums of the `doubted` extents are hints.
    pub(crate) fn new(shelf: Option<Shelf>, doubted: BTreeSet<u32>) -> Self {
        VOLUMES.fetch_add(1, Ordering::Relaxed);
        let (cache, shelf) = (Mutex::new(Cache::new(doubted)), RwLock::new(shelf.map(Arc::new)));
        Self { cache, shelf, counted: AtomicUsize::new(0) }
    }

    pub(crate) fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn shelf(&self) -> Option<Arc<Shelf>> {
        self.shelf.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Continues with other stored checksums.
    pub(crate) fn set_shelf(&self, shelf: Shelf) {
        *self.shelf.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(shelf));
    }

    /// Locks the cache when it has the page of an extent.
    fn with_page(&self, extent: u32) -> MutexGuard<'_, Cache> {
        let mut cache = self.cache();
        while let Some(ticket) = cache.need(extent) {
            self.keep_budget(&mut cache);
            drop(cache);
            let stored = self.shelf().map(|shelf| shelf.load(extent..extent + 1)).transpose();
            let stored = stored.unwrap_or_else(|error| {
                tracing::warn!(%error, extent, "checksums cannot be read: they count as unknown");
                None
            });
            cache = self.cache();
            cache.loaded(ticket, stored.and_then(|mut pages| pages.pop()).map(|page| page.1));
        }
        cache
    }

    /// Loads the pages of extents, which are in ascending order, with few requests.
    pub(crate) fn load(&self, extents: &[u32]) {
        for near in extents.chunk_by(|a, b| b - a <= NEAR && a / AT_ONCE == b / AT_ONCE) {
            let need = |extent: &u32| Some((*extent, self.cache().need(*extent)?));
            let tickets: Vec<_> = near.iter().filter_map(need).collect();
            let Some((first, last)) = tickets.first().zip(tickets.last()) else { continue };
            match self.shelf().map(|shelf| shelf.load(first.0..last.0 + 1)) {
                Some(Ok(pages)) => {
                    let (mut pages, mut cache) = (BTreeMap::from_iter(pages), self.cache());
                    tickets.iter().for_each(|(extent, t)| cache.loaded(*t, pages.remove(extent)));
                }
                // One bad sector must not cost the checksums around it.
                None | Some(Err(_)) => near.iter().for_each(|extent| drop(self.with_page(*extent))),
            }
        }
    }

    /// Returns whether the checksums that are not stored take too much of the budget.
    pub(crate) fn is_crowded(&self) -> bool {
        self.cache().unstored() > MOST_HOT.max(share() / 2)
    }

    /// Drops pages if all volumes together have too many, and this one has more than its share.
    pub(crate) fn keep_budget(&self, cache: &mut Cache) {
        let count = |cache: &Cache| {
            PAGES.fetch_add(cache.pages(), Ordering::Relaxed);
            let before = self.counted.swap(cache.pages(), Ordering::Relaxed);
            PAGES.fetch_sub(before, Ordering::Relaxed) - before
        };
        let share = share();
        if count(cache) > BUDGET && cache.pages() > share {
            cache.shrink(share - share / 8);
            count(cache);
        }
    }

    /// Returns the record of each block.
    pub(crate) fn get(&self, blocks: Range<u64>) -> Vec<Record> {
        let mut records = Vec::with_capacity(index(blocks.end - blocks.start));
        for (extent, part) in by_extent(blocks) {
            records.extend(self.with_page(extent).get(extent, part));
        }
        records
    }

    /// Sets the records of the blocks from `first` on.
    pub(crate) fn put(&self, first: u64, mut records: &[Record]) {
        for (extent, part) in by_extent(first..first + number(records.len())) {
            let own;
            (own, records) = records.split_at(part.len());
            let ready = Some(self.cache()).filter(|cache| cache.takes(extent, own));
            ready.unwrap_or_else(|| self.with_page(extent)).put(extent, part.start, own);
        }
    }

    /// Gives all blocks the same record.
    pub(crate) fn fill(&self, blocks: Range<u64>, record: Record) {
        for (extent, part) in by_extent(blocks) {
            if record == Record::Certain(ZERO) && number(part.len()) == EXTENT_BLOCKS {
                let mut cache = self.cache();
                cache.put_zeroes(extent);
                self.keep_budget(&mut cache);
            } else {
                self.with_page(extent).put(extent, part.start, &vec![record; part.len()]);
            }
        }
    }

    /// Forgets the checksums of the whole extents among the blocks, which costs next to nothing.
    /// The other blocks get the record `rest`.
    pub(crate) fn forget(&self, blocks: Range<u64>, rest: Record) {
        let whole = blocks.start.div_ceil(EXTENT_BLOCKS)..blocks.end / EXTENT_BLOCKS;
        if whole.is_empty() {
            return self.fill(blocks, rest);
        }
        self.cache().forget(extent_number(whole.start)..extent_number(whole.end));
        self.fill(blocks.start..whole.start * EXTENT_BLOCKS, rest);
        self.fill(whole.end * EXTENT_BLOCKS..blocks.end, rest);
    }

    /// Returns the first of the blocks whose checksum is not that of zeroes.
    pub(crate) fn first_data(&self, blocks: Range<u64>) -> io::Result<Option<u64>> {
        let end = extent_number(blocks.end.div_ceil(EXTENT_BLOCKS));
        let extents = extent_number(blocks.start / EXTENT_BLOCKS)..end;
        // In this order, a page that is stored and dropped meanwhile is not missed.
        let mut known = BTreeSet::from_iter(self.cache().held(extents.clone()));
        if let Some(shelf) = self.shelf() {
            known.extend(shelf.stored(extents)?);
        }
        Ok(known.into_iter().find_map(|extent| {
            let first = u64::from(extent) * EXTENT_BLOCKS;
            let part = first.max(blocks.start)..(first + EXTENT_BLOCKS).min(blocks.end);
            let at = self.get(part.clone()).into_iter().position(Record::has_data)?;
            Some(part.start + number(at))
        }))
    }
}

/// The checksums of some blocks, whose pages are in memory. The cache is locked meanwhile.
pub(crate) struct AtHand<'a> {
    cache: MutexGuard<'a, Cache>,
    blocks: Range<u64>,
}

impl Sums {
    /// Locks the cache if nobody has it.
    pub(crate) fn free_cache(&self) -> Option<MutexGuard<'_, Cache>> {
        self.cache.try_lock().ok()
    }

    /// Returns the checksums of blocks if that needs no waiting.
    pub(crate) fn at_hand(&self, blocks: Range<u64>) -> Option<AtHand<'_>> {
        let mut cache = self.free_cache()?;
        let all = by_extent(blocks.clone()).all(|(extent, _)| cache.need(extent).is_none());
        all.then_some(AtHand { cache, blocks })
    }

    /// Like [`Self::at_hand`], but only to set checksums that are not hints. That needs no page of
    /// a hot extent.
    pub(crate) fn to_put(&self, blocks: Range<u64>) -> Option<AtHand<'_>> {
        let mut cache = self.free_cache()?;
        let ready = |(extent, _)| cache.takes(extent, &[]) || cache.need(extent).is_none();
        by_extent(blocks.clone()).all(ready).then_some(AtHand { cache, blocks })
    }
}

impl AtHand<'_> {
    pub(crate) fn get(&mut self) -> Vec<Record> {
        let mut records = Vec::with_capacity(index(self.blocks.end - self.blocks.start));
        for (extent, part) in by_extent(self.blocks.clone()) {
            records.extend(self.cache.get(extent, part));
        }
        records
    }

    pub(crate) fn put(&mut self, mut records: &[Record]) {
        for (extent, part) in by_extent(self.blocks.clone()) {
            let own;
            (own, records) = records.split_at(part.len());
            self.cache.put(extent, part.start, own);
        }
    }
}

impl Drop for Sums {
    fn drop(&mut self) {
        VOLUMES.fetch_sub(1, Ordering::Relaxed);
        PAGES.fetch_sub(*self.counted.get_mut(), Ordering::Relaxed);
    }
}
