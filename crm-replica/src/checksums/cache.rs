//! The checksums in memory, and the decision which of them to store.
//!
//! One thread stores: it takes a [`Batch`], carries it out, and reports it before it takes the
//! next. Any thread may load and change checksums meanwhile.

use super::{Record, ZERO};
use crate::activity::EXTENT_BLOCKS;
use crate::bitmap::index;
use crate::ranges::Ranges;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The checksums of the extents in use. A page holds those of one extent.
#[derive(Debug, Default)]
pub struct Cache {
    pages: BTreeMap<u32, Page>,
    /// Counts changes and uses, to order them.
    clock: u64,
    /// All writes that were recorded until this time are durable.
    flushed: u64,
    /// Pages that differ from their stored form.
    dirty: BTreeSet<u32>,
    /// Extents that were stored while they were hot, with the time of their last change.
    loose: BTreeMap<u32, u64>,
    /// Extents that have hints. Their pages stay in memory, because only they tell which.
    doubted: BTreeSet<u32>,
    /// Extents whose stored checksums are void but still there.
    forgotten: Ranges<u32>,
    /// Those of them that the batch in progress removes.
    clearing: Ranges<u32>,
    loading: BTreeMap<u32, u64>,
    /// The extent at which the next batch of hints begins, so that each gets its turn.
    turn: u32,
}

#[derive(Debug)]
struct Page {
    sums: Vec<u32>,
    /// For each block whether its checksum is a hint; empty = none is.
    hints: Vec<bool>,
    changed: u64,
    used: u64,
}

/// The permission to load a page. It expires when the stored page may have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    extent: u32,
    at: u64,
}

/// What to store, in the order of the fields.
#[derive(Debug, Default)]
pub struct Batch {
    /// The data disk must be flushed first.
    pub flush: bool,
    /// Extents whose stored checksums must be made invalid.
    pub clear: Vec<Range<u32>>,
    /// Extents with their checksums, ascending.
    pub pages: Vec<(u32, Vec<u32>)>,
    /// Extents that this batch makes certain; `None` = it stores hints.
    settles: Option<Vec<u32>>,
    at: u64,
}

impl Page {
    fn doubt(&mut self) {
        self.hints = vec![true; self.sums.len()];
    }
}

impl Cache {
    /// Returns an empty cache. The stored checksums of the `doubted` extents are hints.
    #[must_use]
    pub fn new(doubted: BTreeSet<u32>) -> Self {
        Self { doubted, ..Self::default() }
    }

    /// Returns the number of pages in memory.
    #[must_use]
    pub fn pages(&self) -> usize {
        self.pages.len()
    }

    /// Returns the extents of a range that are in memory.
    #[must_use]
    pub fn held(&self, extents: Range<u32>) -> Vec<u32> {
        self.pages.range(extents).map(|(extent, _)| *extent).collect()
    }

    /// Returns the present time, for [`Self::flushed`].
    #[must_use]
    pub const fn now(&self) -> u64 {
        self.clock
    }

    const fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Returns a ticket if the page has to be loaded before it is used.
    pub fn need(&mut self, extent: u32) -> Option<Ticket> {
        if self.pages.contains_key(&extent) {
            return None;
        }
        if self.forgotten.contains(extent) || self.clearing.contains(extent) {
            self.insert(extent, None);
            return None;
        }
        let now = self.tick();
        Some(Ticket { extent, at: *self.loading.entry(extent).or_insert(now) })
    }

    /// Takes the stored checksums that were read for a ticket, unless it has expired.
    pub fn loaded(&mut self, ticket: Ticket, sums: Option<Vec<u32>>) {
        if self.loading.get(&ticket.extent) == Some(&ticket.at) {
            self.insert(ticket.extent, sums);
        }
    }

    fn insert(&mut self, extent: u32, sums: Option<Vec<u32>>) {
        let sums = sums.unwrap_or_else(|| vec![0; index(EXTENT_BLOCKS)]);
        let mut page = Page { sums, hints: Vec::new(), changed: 0, used: self.tick() };
        if self.doubted.contains(&extent) {
            page.doubt();
        }
        self.loading.remove(&extent);
        self.pages.insert(extent, page);
    }

    /// Returns the records of some blocks of an extent for which [`Self::need`] gave no ticket.
    pub fn get(&mut self, extent: u32, blocks: Range<usize>) -> impl Iterator<Item = Record> {
        let now = self.tick();
        let page = self.pages.get_mut(&extent).map(|page| {
            page.used = now;
            &*page
        });
        blocks.map(move |at| match page.map(|page| (page.sums[at], page.hints.get(at))) {
            None | Some((0, _)) => Record::Unknown,
            Some((sum, Some(true))) => Record::Hint(sum),
            Some((sum, _)) => Record::Certain(sum),
        })
    }

    /// Sets the records from block `from` of an extent for which [`Self::need`] gave no ticket. The
    /// writes that they describe must have ended.
    pub fn put(&mut self, extent: u32, from: usize, records: &[Record]) {
        let now = self.tick();
        let Some(page) = self.pages.get_mut(&extent) else {
            return self.forget(extent..extent + 1);
        };
        for (at, record) in (from..).zip(records) {
            page.sums[at] = record.sum().unwrap_or(0);
            let hint = matches!(record, Record::Hint(_));
            if hint {
                page.hints.resize(page.sums.len(), false);
                self.doubted.insert(extent);
            }
            if let Some(flag) = page.hints.get_mut(at) {
                *flag = hint;
            }
        }
        (page.changed, page.used) = (now, now);
        self.dirty.insert(extent);
    }

    /// Records that a whole extent is zero. Its page need not be loaded.
    pub fn put_zeroes(&mut self, extent: u32) {
        let (sums, now) = (vec![ZERO; index(EXTENT_BLOCKS)], self.tick());
        if self.pages.get(&extent).is_some_and(|page| page.hints.is_empty() && page.sums == sums) {
            return;
        }
        self.loading.remove(&extent);
        self.pages.insert(extent, Page { sums, hints: Vec::new(), changed: now, used: now });
        self.dirty.insert(extent);
    }

    /// Makes all checksums of these extents unknown.
    pub fn forget(&mut self, extents: Range<u32>) {
        if extents.is_empty() {
            return;
        }
        self.pages.extract_if(extents.clone(), |_, _| true).for_each(drop);
        self.loading.retain(|extent, _| !extents.contains(extent));
        self.loose.retain(|extent, _| !extents.contains(extent));
        self.dirty.retain(|extent| !extents.contains(extent));
        self.doubted.retain(|extent| !extents.contains(extent));
        self.forgotten.insert(extents);
    }

    /// Makes all checksums unknown. The caller voids the stored ones and then reports the batch.
    pub fn forget_all(&mut self) -> Batch {
        self.forget(0..u32::MAX);
        self.batch(&[], None)
    }

    /// Notes that a flush of the data disk, which began at `began`, has succeeded.
    pub fn flushed(&mut self, began: u64) {
        self.flushed = self.flushed.max(began);
    }

    /// Notes that a flush has failed: what was written since the last one may be lost.
    pub fn flush_failed(&mut self) {
        let unflushed = |extent: &u32| self.changed(*extent) > self.flushed;
        let all = self.dirty.iter().chain(self.loose.keys()).copied();
        for extent in all.filter(unflushed).collect::<Vec<_>>() {
            self.doubted.insert(extent);
            if let Some(page) = self.pages.get_mut(&extent) {
                page.doubt();
            }
        }
    }

    fn changed(&self, extent: u32) -> u64 {
        let in_memory = self.pages.get(&extent).map_or(0, |page| page.changed);
        in_memory.max(self.loose.get(&extent).copied().unwrap_or(0))
    }

    /// Returns how many changed pages are outside of `hot`.
    #[must_use]
    pub fn cold_pages(&self, hot: &BTreeSet<u32>) -> usize {
        self.dirty.difference(hot).count()
    }

    /// Returns what makes the stored checksums of all extents except `hot` certain. It must be
    /// durable before a log without these extents, or a superblock, is written.
    pub fn take_cold(&mut self, hot: &BTreeSet<u32>) -> Batch {
        for extent in self.doubted.difference(hot).copied().collect::<Vec<_>>() {
            self.doubted.remove(&extent);
            let Some(page) = self.pages.get_mut(&extent) else {
                self.forget(extent..extent + 1);
                continue;
            };
            let hints = std::mem::take(&mut page.hints);
            page.sums.iter_mut().zip(hints).filter(|(_, hint)| *hint).for_each(|(sum, _)| *sum = 0);
            self.dirty.insert(extent);
        }
        let dirty: Vec<u32> = self.dirty.difference(hot).copied().collect();
        let loose: Vec<u32> = self.loose.keys().filter(|e| !hot.contains(e)).copied().collect();
        let flush = dirty.iter().chain(&loose).any(|extent| self.changed(*extent) > self.flushed);
        Batch { flush, ..self.batch(&dirty, Some(loose)) }
    }

    /// Returns up to `most` changed pages of extents that the stored log names, to store as hints.
    pub fn take_hints(&mut self, hot: &BTreeSet<u32>, most: usize) -> Batch {
        let in_turn = self.dirty.range(self.turn..).chain(self.dirty.range(..self.turn));
        let mut chosen: Vec<u32> =
            in_turn.filter(|extent| hot.contains(extent)).take(most).copied().collect();
        self.turn = chosen.last().map_or(0, |last| last + 1);
        chosen.sort_unstable();
        self.batch(&chosen, None)
    }

    fn batch(&mut self, extents: &[u32], settles: Option<Vec<u32>>) -> Batch {
        self.clearing.extend(std::mem::take(&mut self.forgotten).runs());
        let page = |extent: &u32| Some((*extent, self.pages.get(extent)?.sums.clone()));
        Batch {
            flush: false,
            clear: self.clearing.runs().collect(),
            pages: extents.iter().filter_map(page).collect(),
            settles,
            at: self.clock,
        }
    }

    /// Notes that the last batch has been carried out.
    pub fn stored(&mut self, batch: &Batch) {
        self.clearing = Ranges::default();
        for extent in batch.settles.iter().flatten() {
            self.loose.remove(extent);
        }
        for (extent, _) in &batch.pages {
            let Some(page) = self.pages.get(extent) else { continue };
            if page.changed <= batch.at {
                self.dirty.remove(extent);
            }
            if batch.settles.is_none() {
                self.loose.insert(*extent, page.changed);
            }
        }
    }

    /// Drops the stored pages that were not used for the longest time, until `most` pages are left.
    pub fn shrink(&mut self, most: usize) {
        let free = |extent: &u32| !self.dirty.contains(extent) && !self.doubted.contains(extent);
        let pages = self.pages.iter().filter(|(extent, _)| free(extent));
        let mut by_age: Vec<(u64, u32)> = pages.map(|(e, page)| (page.used, *e)).collect();
        by_age.sort_unstable();
        by_age.truncate(self.pages.len().saturating_sub(most));
        for (_, extent) in by_age {
            self.pages.remove(&extent);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const EXTENTS: u32 = 4;

    /// A replica with two blocks in each extent. A block's content is its own checksum.
    #[derive(Default)]
    struct Model {
        cache: Cache,
        stored: BTreeMap<u32, Vec<u32>>,
        hot: BTreeSet<u32>,
        written: BTreeMap<(u32, usize), u32>,
        durable: BTreeMap<(u32, usize), u32>,
    }

    impl Model {
        fn record(&mut self, extent: u32, block: usize) -> Record {
            if let Some(ticket) = self.cache.need(extent) {
                self.cache.loaded(ticket, self.stored.get(&extent).cloned());
            }
            self.cache.get(extent, block..block + 1).next().unwrap()
        }

        fn write(&mut self, extent: u32, block: usize, content: u32) {
            self.hot.insert(extent);
            self.written.insert((extent, block), content);
            self.record(extent, block);
            self.cache.put(extent, block, &[Record::Certain(content)]);
        }

        fn carry_out(&mut self, batch: &Batch) {
            if batch.flush {
                self.durable = self.written.clone();
                self.cache.flushed(self.cache.now());
            }
            self.stored.retain(|e, _| !batch.clear.iter().any(|range| range.contains(e)));
            self.stored.extend(batch.pages.iter().cloned());
            self.cache.stored(batch);
        }

        fn cool(&mut self, extent: u32) {
            self.hot.remove(&extent);
            let batch = self.cache.take_cold(&self.hot);
            self.carry_out(&batch);
        }

        fn crash(&mut self) {
            self.written = self.durable.clone();
            self.cache = Cache::new(self.hot.clone());
        }
    }

    proptest! {
        #[test]
        fn a_certain_checksum_is_always_right(
            steps in proptest::collection::vec((0..11_u8, 0..EXTENTS, 0..2_usize), 0..80),
        ) {
            let mut model = Model::default();
            for (content, (step, extent, block)) in (1..).zip(steps) {
                match step {
                    0 | 1 => model.write(extent, block, content),
                    2 => model.cool(extent),
                    3 | 4 => {
                        let batch = model.cache.take_hints(&model.hot, 2);
                        if step == 4 {
                            model.write(extent, block, content);
                        }
                        model.carry_out(&batch);
                    }
                    5 => model.crash(),
                    6 => model.cache.shrink(block),
                    7 => {
                        model.hot.insert(extent);
                        model.written.retain(|at, _| at.0 != extent);
                        model.durable.retain(|at, _| at.0 != extent);
                        model.cache.forget(extent..extent + 1);
                    }
                    8 => {
                        model.written = model.durable.clone();
                        model.cache.flush_failed();
                    }
                    9 => {
                        model.hot.insert(extent);
                        model.written.extend([0, 1].map(|block| ((extent, block), ZERO)));
                        model.cache.put_zeroes(extent);
                    }
                    _ => {}
                }
                if let Record::Certain(sum) = model.record(extent, block) {
                    prop_assert_eq!(model.written.get(&(extent, block)), Some(&sum));
                }
            }
        }
    }

    #[test]
    fn a_crash_leaves_hints_until_their_extent_is_cold() {
        let mut model = Model::default();
        model.write(0, 0, 5);
        model.write(1, 0, 6);
        model.cool(1);
        let batch = model.cache.take_hints(&model.hot, 9);
        model.carry_out(&batch);
        model.crash();
        assert_eq!([model.record(0, 0), model.record(1, 0)], [Record::Hint(5), Record::Certain(6)]);
        model.write(0, 1, 7);
        model.cool(0);
        model.crash();
        assert_eq!([model.record(0, 0), model.record(0, 1)], [Record::Unknown, Record::Certain(7)]);
    }

    #[test]
    fn a_slow_load_does_not_bring_old_checksums_back() {
        let mut model = Model::default();
        let slow = model.cache.need(0).unwrap();
        model.write(0, 0, 5);
        model.cool(0);
        model.cache.shrink(0);
        assert_eq!(model.cache.pages(), 0);
        model.cache.loaded(slow, Some(vec![4; 1024]));
        assert_eq!(model.record(0, 0), Record::Certain(5));
    }
}
