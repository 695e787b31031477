//! The checksums in memory, and the decision which of them to store.
//!
//! One thread stores: it takes a [`Batch`], carries it out, and reports it before it takes the
//! next. Any thread may load and change checksums meanwhile.
//!
//! A write to a hot extent does not need its page. Its checksum is a *note* until the page is
//! loaded. So scattered writes take memory by their number, and wait for no read.

use super::{Record, ZERO};
use crate::activity::EXTENT_BLOCKS;
use crate::bitmap::{PAGE, index};
use crate::ranges::Ranges;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Bytes that a note takes, with the spare room of its list, and that the list itself takes.
const NOTE: usize = 12;
const NOTES: usize = 96;
/// A page with up to this many changed blocks can be turned back into notes.
const FEW: u32 = 128;

/// The checksums of the extents in use. A page holds those of one extent.
#[derive(Debug, Default)]
pub struct Cache {
    pages: BTreeMap<u32, Page>,
    /// Changes to pages that are not in memory.
    notes: BTreeMap<u32, Notes>,
    /// Number of notes in all these lists.
    noted: usize,
    /// The extents that may get notes.
    hot: Ranges<u32>,
    /// Below this many pages, [`Self::shrink`] would find nothing to drop.
    pinned: usize,
    /// Counts changes and uses, to order them.
    clock: u64,
    /// All writes that were recorded until this time are durable.
    flushed: u64,
    /// Pages that differ from their stored form.
    dirty: BTreeSet<u32>,
    /// Extents that were stored while they were hot, with the time of their last change.
    loose: BTreeMap<u32, u64>,
    /// Extents that have hints. Their changed pages stay in memory, because only they tell which.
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
    /// A bit for each block whose checksum may differ from the stored one.
    touched: [u64; 16],
    /// A batch has it. Until that is stored, the page must not be loaded again.
    storing: bool,
    changed: u64,
    used: u64,
}

/// The changed checksums of one extent. None is a hint.
#[derive(Debug, Default)]
struct Notes {
    /// Blocks, ascending, with their checksums; 0 = unknown.
    sums: Vec<(u16, u32)>,
    changed: u64,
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

    fn new(sums: Vec<u32>, used: u64) -> Self {
        Self { sums, hints: Vec::new(), touched: [0; 16], storing: false, changed: 0, used }
    }

    fn set(&mut self, at: usize, sum: u32, hint: bool) {
        self.sums[at] = sum;
        self.touched[at / 64] |= 1 << (at % 64);
        if hint {
            self.hints.resize(self.sums.len(), false);
        }
        if let Some(flag) = self.hints.get_mut(at) {
            *flag = hint;
        }
    }

    fn has_hints(&self) -> bool {
        self.hints.iter().zip(&self.sums).any(|(hint, sum)| *hint && *sum != 0)
    }

    fn has_few_changes(&self) -> bool {
        self.touched.iter().map(|word| word.count_ones()).sum::<u32>() <= FEW
    }

    fn changes(&self) -> Notes {
        let touched = |at: &u16| self.touched[usize::from(at / 64)] >> (at % 64) & 1 == 1;
        let all = (0..).zip(self.sums.iter().copied());
        Notes { sums: all.filter(|(at, _)| touched(at)).collect(), changed: self.changed }
    }
}

/// Returns what `within` finds in each run of extents outside of `hot`.
fn cold<'a, I>(hot: &Ranges<u32>, within: impl FnMut(Range<u32>) -> I) -> Vec<u32>
where
    I: Iterator<Item = &'a u32>,
{
    hot.gaps(u32::MAX).flat_map(within).copied().collect()
}

impl Cache {
    /// Returns an empty cache. The stored checksums of the `doubted` extents are hints.
    #[must_use]
    pub fn new(doubted: BTreeSet<u32>) -> Self {
        Self { doubted, ..Self::default() }
    }

    /// Returns the memory in use, in pages.
    #[must_use]
    pub fn pages(&self) -> usize {
        self.pages.len() + self.pages_of_notes()
    }

    /// Returns the part of [`Self::pages`] that is not stored.
    #[must_use]
    pub fn unstored(&self) -> usize {
        self.dirty.len() + self.pages_of_notes()
    }

    fn pages_of_notes(&self) -> usize {
        (self.noted * NOTE + self.notes.len() * NOTES) / PAGE
    }

    /// Returns the number of extents with checksums that are not stored.
    #[must_use]
    pub fn changed_extents(&self) -> usize {
        self.dirty.len() + self.notes.len()
    }

    /// Returns the extents whose stored checksums may not describe the writes that have ended.
    #[must_use]
    pub fn unsure(&self) -> Ranges<u32> {
        let single = self.dirty.iter().chain(self.notes.keys()).chain(&self.doubted);
        let void = self.forgotten.runs().chain(self.clearing.runs());
        single.map(|extent| *extent..extent + 1).chain(void).collect()
    }

    /// Returns the extents of a range that are in memory.
    #[must_use]
    pub fn held(&self, extents: Range<u32>) -> Vec<u32> {
        let noted = self.notes.range(extents.clone()).map(|(extent, _)| *extent);
        self.pages.range(extents).map(|(extent, _)| *extent).chain(noted).collect()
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
        let mut page = Page::new(sums, self.tick());
        if self.doubted.contains(&extent) {
            page.doubt();
        }
        if let Some(notes) = self.take_notes(extent) {
            notes.sums.into_iter().for_each(|(at, sum)| page.set(usize::from(at), sum, false));
            page.changed = notes.changed;
            self.dirty.insert(extent);
        }
        self.loading.remove(&extent);
        self.pages.insert(extent, page);
    }

    fn take_notes(&mut self, extent: u32) -> Option<Notes> {
        self.notes.remove(&extent).inspect(|notes| self.noted -= notes.sums.len())
    }

    /// Returns whether [`Self::put`] can set these records without a load of the page.
    #[must_use]
    pub fn takes(&self, extent: u32, records: &[Record]) -> bool {
        let hints = || records.iter().any(|record| matches!(record, Record::Hint(_)));
        self.pages.contains_key(&extent) || (self.hot.contains(extent) && !hints())
    }

    fn note(&mut self, extent: u32, from: usize, records: &[Record]) {
        let notes = self.notes.entry(extent).or_default();
        notes.changed = self.clock;
        for (at, record) in (u16::try_from(from).unwrap_or(u16::MAX)..).zip(records) {
            let note = (at, record.sum().unwrap_or(0));
            match notes.sums.binary_search_by_key(&at, |note| note.0) {
                Ok(found) => notes.sums[found] = note,
                Err(place) => {
                    notes.sums.insert(place, note);
                    self.noted += 1;
                }
            }
        }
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

    /// Sets the records from block `from` of an extent that [`Self::takes`] them, or for which
    /// [`Self::need`] gave no ticket. The writes that they describe must have ended.
    pub fn put(&mut self, extent: u32, from: usize, records: &[Record]) {
        let now = self.tick();
        let Some(page) = self.pages.get_mut(&extent) else {
            if self.takes(extent, records) {
                return self.note(extent, from, records);
            }
            return self.forget(extent..extent + 1);
        };
        for (at, record) in (from..).zip(records) {
            page.set(at, record.sum().unwrap_or(0), matches!(record, Record::Hint(_)));
        }
        if page.has_hints() {
            self.doubted.insert(extent);
        } else if !page.hints.is_empty() {
            // All hints are confirmed or replaced, so the page may go once it is stored.
            (page.hints, page.touched) = (Vec::new(), [u64::MAX; 16]);
            self.doubted.remove(&extent);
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
        let page = Page { touched: [u64::MAX; 16], changed: now, ..Page::new(sums, now) };
        self.take_notes(extent);
        self.loading.remove(&extent);
        self.pages.insert(extent, page);
        self.dirty.insert(extent);
    }

    /// Makes all checksums of these extents unknown.
    pub fn forget(&mut self, extents: Range<u32>) {
        if extents.is_empty() {
            return;
        }
        self.pages.extract_if(extents.clone(), |_, _| true).for_each(drop);
        let notes = self.notes.extract_if(extents.clone(), |_, _| true);
        self.noted -= notes.map(|(_, notes)| notes.sums.len()).sum::<usize>();
        for map in [&mut self.loading, &mut self.loose] {
            map.extract_if(extents.clone(), |_, _| true).for_each(drop);
        }
        for set in [&mut self.dirty, &mut self.doubted] {
            set.extract_if(extents.clone(), |_| true).for_each(drop);
        }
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
        let all = self.dirty.iter().chain(self.loose.keys()).chain(self.notes.keys()).copied();
        for extent in all.filter(unflushed).collect::<Vec<_>>() {
            self.doubted.insert(extent);
            if let Some(page) = self.pages.get_mut(&extent) {
                page.doubt();
            }
            if let Some(notes) = self.notes.get_mut(&extent) {
                notes.sums.iter_mut().for_each(|(_, sum)| *sum = 0);
            }
        }
    }

    fn changed(&self, extent: u32) -> u64 {
        let in_memory = self.pages.get(&extent).map_or(0, |page| page.changed);
        let noted = self.notes.get(&extent).map_or(0, |notes| notes.changed);
        in_memory.max(noted).max(self.loose.get(&extent).copied().unwrap_or(0))
    }

    /// Returns how many changed pages are outside of `hot`.
    #[must_use]
    pub fn cold_pages(&self, hot: &Ranges<u32>) -> usize {
        cold(hot, |run| self.dirty.range(run)).len()
    }

    /// Notes that only `hot` extents are about to be in the log. Returns the others that have
    /// notes, ascending. They get no more of them, and each must be loaded before the last
    /// [`Self::take_cold`].
    pub fn leaving(&mut self, hot: &Ranges<u32>) -> Vec<u32> {
        self.hot.clone_from(hot);
        cold(hot, |run| self.notes.range(run).map(|(extent, _)| extent))
    }

    /// Returns what makes the stored checksums of all extents except `hot` certain. It must be
    /// durable before a log without these extents, or a superblock, is written.
    pub fn take_cold(&mut self, hot: &Ranges<u32>) -> Batch {
        for extent in cold(hot, |run| self.doubted.range(run)) {
            if self.notes.contains_key(&extent) {
                continue; // it is about to be loaded
            }
            self.doubted.remove(&extent);
            let Some(page) = self.pages.get_mut(&extent) else {
                self.forget(extent..extent + 1);
                continue;
            };
            let hints = std::mem::take(&mut page.hints);
            page.sums.iter_mut().zip(hints).filter(|(_, hint)| *hint).for_each(|(sum, _)| *sum = 0);
            page.touched = [u64::MAX; 16];
            self.dirty.insert(extent);
        }
        let dirty = cold(hot, |run| self.dirty.range(run));
        let loose = cold(hot, |run| self.loose.range(run).map(|(extent, _)| extent));
        let flush = dirty.iter().chain(&loose).any(|extent| self.changed(*extent) > self.flushed);
        Batch { flush, ..self.batch(&dirty, Some(loose)) }
    }

    /// Returns the extents to load so that [`Self::take_hints`] also stores notes, ascending.
    #[must_use]
    pub fn next_noted(&self, most: usize) -> Vec<u32> {
        let in_turn = self.notes.range(self.turn..).chain(self.notes.range(..self.turn));
        let mut chosen: Vec<u32> = in_turn.take(most).map(|(extent, _)| *extent).collect();
        chosen.sort_unstable();
        chosen
    }

    /// Returns up to `most` changed pages of extents that the stored log names, to store as hints.
    pub fn take_hints(&mut self, hot: &Ranges<u32>, most: usize) -> Batch {
        let in_turn = self.dirty.range(self.turn..).chain(self.dirty.range(..self.turn));
        let mut chosen: Vec<u32> =
            in_turn.filter(|extent| hot.contains(**extent)).take(most).copied().collect();
        self.turn = chosen.last().map_or(0, |last| last + 1);
        chosen.sort_unstable();
        self.batch(&chosen, None)
    }

    fn batch(&mut self, extents: &[u32], settles: Option<Vec<u32>>) -> Batch {
        self.clearing.extend(std::mem::take(&mut self.forgotten).runs());
        let page = |extent: &u32| {
            let page = self.pages.get_mut(extent)?;
            page.storing = true;
            Some((*extent, page.sums.clone()))
        };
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
            let Some(page) = self.pages.get_mut(extent) else { continue };
            (page.storing, self.pinned) = (false, 0);
            if page.changed <= batch.at {
                page.touched = [0; 16];
                self.dirty.remove(extent);
            }
            if batch.settles.is_none() {
                self.loose.insert(*extent, page.changed);
            }
        }
    }

    /// Drops the pages that were not used for the longest time, until `most` pages are left. A few
    /// changes to a hot page stay as notes.
    pub fn shrink(&mut self, most: usize) {
        if self.pages() < self.pinned {
            return;
        }
        let free = |extent: &u32, page: &Page| match self.dirty.contains(extent) {
            _ if page.storing => false,
            dirty if self.doubted.contains(extent) => !dirty && page.changed == 0,
            dirty => !dirty || (self.hot.contains(*extent) && page.has_few_changes()),
        };
        let pages = self.pages.iter().filter(|(extent, page)| free(extent, page));
        let mut by_age: Vec<(u64, u32)> = pages.map(|(e, page)| (page.used, *e)).collect();
        by_age.sort_unstable();
        for (_, extent) in by_age {
            if self.pages() <= most {
                break;
            }
            if let Some(page) = self.pages.remove(&extent).filter(|_| self.dirty.remove(&extent)) {
                let notes = page.changes();
                self.noted += notes.sums.len();
                self.notes.insert(extent, notes);
            }
        }
        self.pinned = if self.pages() > most { self.pages() + most / 16 } else { 0 };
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
        hot: Ranges<u32>,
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
            self.heat(extent);
            self.written.insert((extent, block), content);
            self.cache.put(extent, block, &[Record::Certain(content)]);
        }

        fn heat(&mut self, extent: u32) {
            self.hot.insert(extent..extent + 1);
            assert!(self.cache.leaving(&self.hot).is_empty() && self.cache.takes(extent, &[]));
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
            self.hot.remove(extent..extent + 1);
            for leaving in self.cache.leaving(&self.hot) {
                self.store_cold();
                self.record(leaving, 0);
                self.cache.shrink(0);
            }
            self.store_cold();
        }

        fn store_cold(&mut self) {
            let batch = self.cache.take_cold(&self.hot);
            self.carry_out(&batch);
        }

        fn store_hints(&mut self) {
            for extent in self.cache.next_noted(9) {
                self.record(extent, 0);
            }
            let batch = self.cache.take_hints(&self.hot, 9);
            self.carry_out(&batch);
        }

        fn crash(&mut self) {
            self.written = self.durable.clone();
            self.cache = Cache::new(self.hot.runs().flatten().collect());
        }
    }

    proptest! {
        #[test]
        fn a_certain_checksum_is_always_right(
            steps in proptest::collection::vec((0..12_u8, 0..EXTENTS, 0..2_usize, 0..3_u8), 0..80),
        ) {
            let mut model = Model::default();
            for (content, (step, extent, block, look)) in (1..).zip(steps) {
                match step {
                    0 | 1 => model.write(extent, block, content),
                    2 => model.cool(extent),
                    3 | 4 => {
                        let batch = model.cache.take_hints(&model.hot, 2);
                        if step == 4 {
                            model.write(extent, block, content);
                            model.cache.shrink(0);
                        }
                        model.carry_out(&batch);
                    }
                    5 => model.crash(),
                    6 => model.cache.shrink(block),
                    7 => {
                        model.heat(extent);
                        model.written.retain(|at, _| at.0 != extent);
                        model.durable.retain(|at, _| at.0 != extent);
                        model.cache.forget(extent..extent + 1);
                    }
                    8 => {
                        model.written = model.durable.clone();
                        model.cache.flush_failed();
                    }
                    9 => {
                        model.heat(extent);
                        model.written.extend([0, 1].map(|block| ((extent, block), ZERO)));
                        model.cache.put_zeroes(extent);
                    }
                    10 => model.store_hints(),
                    _ => {}
                }
                // Looking loads the page, and so ends its notes.
                if look == 0 && let Record::Certain(sum) = model.record(extent, block) {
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
        model.store_hints();
        model.crash();
        assert_eq!([model.record(0, 0), model.record(1, 0)], [Record::Hint(5), Record::Certain(6)]);
        model.write(0, 1, 7);
        model.cool(0);
        model.crash();
        assert_eq!([model.record(0, 0), model.record(0, 1)], [Record::Unknown, Record::Certain(7)]);
    }

    #[test]
    fn scattered_writes_take_little_memory_and_lose_no_checksum() {
        let mut model = Model::default();
        for extent in 0..200 {
            model.write(extent, 0, 5);
            model.cool(extent);
            model.write(extent, 1, 6);
            model.record(extent, 0);
            model.cache.shrink(8);
        }
        assert!(model.cache.pages() <= 8 && model.cache.changed_extents() == 200);
        for extent in 0..200 {
            model.cool(extent);
        }
        model.crash();
        assert_eq!([model.record(7, 0), model.record(7, 1)], [5, 6].map(Record::Certain));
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
