//! A set of blocks whose memory depends on its content, and not on the size of the volume.
//!
//! The blocks are grouped in pages of 128 MiB. Empty and full pages take no memory or time of their
//! own, and a page with few runs takes four bytes for each. No page takes more than its 4 KiB of
//! bits.

use crate::ranges::Ranges;
use std::collections::BTreeMap;
use std::ops::Range;

/// Blocks covered by one page.
pub const PAGE_BLOCKS: u64 = 32768;
const WORDS: usize = 512;
/// A page with more runs than this is kept as bits.
const MOST_RUNS: usize = 256;

/// `first..end` within a page.
type Run = (u16, u16);

#[derive(Debug, Clone)]
enum Page {
    /// Ascending, with a gap between any two.
    Runs(Vec<Run>),
    /// With the number of bits that are set.
    Bits(Box<[u64; WORDS]>, u64),
}

const END: u16 = 32768;

fn within(block: u64) -> u16 {
    u16::try_from(block.min(PAGE_BLOCKS)).unwrap_or(END)
}

/// Sets or clears `first..end` in words of bits. Returns how many bits changed.
fn change_bits(words: &mut [u64; WORDS], (first, end): Run, on: bool) -> u64 {
    let (mut at, end, mut changed) = (usize::from(first), usize::from(end), 0);
    while at < end {
        let stop = end.min((at / 64 + 1) * 64);
        let mask = (u64::MAX >> (64 - (stop - at))) << (at % 64);
        let old = words[at / 64];
        words[at / 64] = if on { old | mask } else { old & !mask };
        changed += u64::from((old ^ words[at / 64]).count_ones());
        at = stop;
    }
    changed
}

/// Sets or clears `first..end` in a list of runs. Returns how many blocks changed.
fn change_runs(runs: &mut Vec<Run>, (first, end): Run, on: bool) -> u64 {
    // These runs overlap or touch the range.
    let from = runs.partition_point(|r| r.1 < first);
    let to = from + runs[from..].iter().take_while(|r| r.0 <= end).count();
    if on && from == to {
        runs.insert(from, (first, end));
        return u64::from(end - first);
    }
    let overlap = |r: &Run| u64::from(r.1.min(end) - r.0.max(first));
    let were_set: u64 = runs[from..to].iter().map(overlap).sum();
    let (low, high) = match &runs[from..to] {
        [] => (first, end),
        hit => (hit[0].0.min(first), hit[hit.len() - 1].1.max(end)),
    };
    if on {
        runs.splice(from..to, [(low, high)]);
        u64::from(end - first) - were_set
    } else {
        runs.splice(from..to, [(low, first), (end, high)].into_iter().filter(|r| r.0 < r.1));
        were_set
    }
}

impl Page {
    fn of(words: Box<[u64; WORDS]>) -> Self {
        let count = words.iter().map(|word| u64::from(word.count_ones())).sum();
        Self::Bits(words, count)
    }

    /// Returns whether it has all blocks (`on`), or none.
    fn is_all(&self, on: bool) -> bool {
        match self {
            Self::Runs(runs) if on => runs[..] == [(0, END)],
            Self::Runs(runs) => runs.is_empty(),
            Self::Bits(_, count) => *count == if on { PAGE_BLOCKS } else { 0 },
        }
    }

    fn words(&self) -> Box<[u64; WORDS]> {
        match self {
            Self::Bits(words, _) => words.clone(),
            Self::Runs(runs) => {
                let mut words = Box::new([0; WORDS]);
                for run in runs {
                    change_bits(&mut words, *run, true);
                }
                words
            }
        }
    }

    /// Sets or clears a run. Returns how many blocks changed.
    fn change(&mut self, run: Run, on: bool) -> u64 {
        match self {
            Self::Bits(words, count) => {
                let changed = change_bits(words, run, on);
                *count = if on { *count + changed } else { *count - changed };
                changed
            }
            Self::Runs(runs) => {
                let changed = change_runs(runs, run, on);
                if runs.len() > MOST_RUNS {
                    *self = Self::of(self.words());
                }
                changed
            }
        }
    }

    /// Returns the first block at or after `from` that is in the set (`on`), or that is not.
    fn find(&self, from: u16, on: bool) -> Option<u16> {
        let found = match self {
            Self::Runs(runs) => {
                let next = runs.get(runs.partition_point(|r| r.1 <= from));
                match next {
                    Some(run) if on => Some(run.0.max(from)),
                    Some(run) if run.0 <= from => Some(run.1),
                    _ => (!on).then_some(from),
                }
            }
            Self::Bits(words, _) => (from / 64..END / 64).find_map(|at| {
                let word = if on { words[usize::from(at)] } else { !words[usize::from(at)] };
                let word = if at == from / 64 { word & (u64::MAX << (from % 64)) } else { word };
                (word != 0).then(|| at * 64 + within(u64::from(word.trailing_zeros())))
            }),
        };
        found.filter(|block| *block < END)
    }
}

/// What a page holds, in the form in which it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PageImage {
    /// No block.
    Empty,
    /// All blocks.
    Full,
    /// Some blocks: a bit for each, 4 KiB in all.
    Bits(Vec<u8>),
}

/// A set of block numbers.
#[derive(Debug, Clone, Default)]
pub struct BlockSet {
    /// The pages that have all their blocks.
    full: Ranges<u64>,
    /// The pages that are neither empty nor full.
    partial: BTreeMap<u64, Page>,
    count: u64,
}

impl BlockSet {
    /// Returns the number of blocks in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Adds `first..end`.
    pub fn insert(&mut self, first: u64, end: u64) {
        self.change(first..end, true, |_| {});
    }

    /// Adds blocks (`on`) or removes them, and calls `changed` with the pages that change.
    pub fn change(&mut self, blocks: Range<u64>, on: bool, mut changed: impl FnMut(Range<u64>)) {
        let mut at = blocks.start;
        while at < blocks.end {
            let (page, whole) = (at / PAGE_BLOCKS, blocks.end / PAGE_BLOCKS);
            let low = page * PAGE_BLOCKS;
            if at == low && page < whole {
                self.change_pages(page..whole, on, &mut changed);
                at = whole * PAGE_BLOCKS;
            } else {
                if self.change_part(page, (within(at - low), within(blocks.end - low)), on) {
                    changed(page..page + 1);
                }
                at = low.saturating_add(PAGE_BLOCKS);
            }
        }
    }

    fn change_pages(&mut self, pages: Range<u64>, on: bool, changed: &mut impl FnMut(Range<u64>)) {
        for (page, mut content) in self.partial.extract_if(pages.clone(), |_, _| true) {
            self.count -= content.change((0, END), false);
            if !on {
                changed(page..page + 1);
            }
        }
        let were_full = self.full.remove(pages.clone());
        self.count -= were_full.iter().map(|run| run.end - run.start).sum::<u64>() * PAGE_BLOCKS;
        if !on {
            return were_full.into_iter().for_each(changed);
        }
        let mut from = pages.start;
        for run in were_full.into_iter().chain(std::iter::once(pages.end..pages.end)) {
            if from < run.start {
                changed(from..run.start);
            }
            from = run.end;
        }
        self.count += (pages.end - pages.start) * PAGE_BLOCKS;
        self.full.insert(pages);
    }

    /// Changes a run within a page. Returns whether a block has changed.
    fn change_part(&mut self, page: u64, run: Run, on: bool) -> bool {
        let full = self.full.contains(page);
        if full == on && !self.partial.contains_key(&page) {
            return false;
        }
        if full {
            self.full.remove(page..page + 1);
        }
        let before = || Page::Runs(if full { vec![(0, END)] } else { Vec::new() });
        let content = self.partial.entry(page).or_insert_with(before);
        let changed = content.change(run, on);
        self.count = if on { self.count + changed } else { self.count - changed };
        if content.is_all(on) {
            self.partial.remove(&page);
            if on {
                self.full.insert(page..page + 1);
            }
        }
        changed > 0
    }

    /// Adds all blocks of another set.
    pub fn absorb(&mut self, other: &Self) {
        other.runs().for_each(|(first, end)| self.insert(first, end));
    }

    /// Returns whether a block is in the set.
    #[must_use]
    pub fn contains(&self, block: u64) -> bool {
        let (page, at) = (block / PAGE_BLOCKS, within(block % PAGE_BLOCKS));
        let partly = self.partial.get(&page).is_some_and(|page| page.find(at, true) == Some(at));
        partly || self.full.contains(page)
    }

    /// Returns the first block of the set at or after `from`.
    #[must_use]
    pub fn next(&self, from: u64) -> Option<u64> {
        let partly = self.partial.range(from / PAGE_BLOCKS..).find_map(|(page, content)| {
            let low = page * PAGE_BLOCKS;
            Some(low + u64::from(content.find(within(from.saturating_sub(low)), true)?))
        });
        let fully = self.full.next(from / PAGE_BLOCKS).map(|page| from.max(page * PAGE_BLOCKS));
        partly.into_iter().chain(fully).min()
    }

    /// Returns the first run at or after `from` as `first..end`, at most `limit` blocks long. The
    /// time that this takes does not depend on what lies behind the limit.
    #[must_use]
    pub fn run(&self, from: u64, limit: u64) -> Option<(u64, u64)> {
        let first = self.next(from)?;
        let (mut end, most) = (first, first.saturating_add(limit));
        while end < most {
            let page = end / PAGE_BLOCKS;
            if let Some(behind) = self.full.end_of(page) {
                end = behind * PAGE_BLOCKS;
                continue;
            }
            let Some(content) = self.partial.get(&page) else { break };
            let gap = content.find(within(end % PAGE_BLOCKS), false);
            end = page * PAGE_BLOCKS + gap.map_or(PAGE_BLOCKS, u64::from);
            if gap.is_some() {
                break;
            }
        }
        Some((first, end.min(most)))
    }

    /// Returns all runs as `first..end`, ascending.
    pub fn runs(&self) -> impl Iterator<Item = (u64, u64)> {
        std::iter::successors(self.run(0, u64::MAX), |(_, end)| self.run(*end, u64::MAX))
    }

    /// Returns the pages that hold blocks.
    pub fn pages(&self) -> impl Iterator<Item = Range<u64>> {
        self.partial.keys().map(|page| *page..page + 1).chain(self.full.runs())
    }

    /// Returns whether a page holds blocks.
    #[must_use]
    pub fn touches(&self, page: u64) -> bool {
        self.partial.contains_key(&page) || self.full.contains(page)
    }

    /// Returns what a page of the union of some sets holds, and the end of the pages from there on
    /// that hold the same in each set.
    #[must_use]
    pub fn image(sets: &[&Self], page: u64) -> (PageImage, u64) {
        let same_until = |set: &&Self| {
            let touched = || set.next(page * PAGE_BLOCKS).map_or(u64::MAX, |at| at / PAGE_BLOCKS);
            set.full.end_of(page).unwrap_or_else(touched).max(page + 1)
        };
        let end = sets.iter().map(same_until).min().unwrap_or(u64::MAX);
        let parts: Vec<&Page> = sets.iter().filter_map(|set| set.partial.get(&page)).collect();
        if sets.iter().any(|set| set.full.contains(page)) {
            return (PageImage::Full, end);
        }
        if parts.is_empty() {
            return (PageImage::Empty, end);
        }
        let mut all = [0; WORDS];
        for part in parts {
            all.iter_mut().zip(*part.words()).for_each(|(all, word)| *all |= word);
        }
        (PageImage::Bits(all.iter().flat_map(|word| word.to_le_bytes()).collect()), end)
    }

    /// Adds the blocks of a stored page, up to the block `end`.
    pub fn load(&mut self, page: u64, image: &PageImage, end: u64) {
        let low = page * PAGE_BLOCKS;
        let bytes = match image {
            PageImage::Empty => return,
            PageImage::Full => return self.insert(low, end.min(low + PAGE_BLOCKS)),
            PageImage::Bits(bytes) => bytes,
        };
        let mut words = Box::new([0; WORDS]);
        for (word, raw) in words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_le_bytes(*raw);
        }
        let (stored, mut at) = (Page::of(words), 0);
        while let Some(first) = stored.find(at, true) {
            at = stored.find(first, false).unwrap_or(END);
            self.insert(low + u64::from(first), end.min(low + u64::from(at)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    const BLOCKS: u64 = 3 * PAGE_BLOCKS;

    /// Changes near the borders of pages, long ones, and combs that need a page of bits.
    fn changes() -> impl Strategy<Value = Vec<(u64, u64, bool)>> {
        let near =
            (0..3u64, 0..300u64).prop_map(|(p, d)| (p * PAGE_BLOCKS + d).saturating_sub(150));
        let one = (near.clone(), prop_oneof![4 => 0..200u64, 1 => 0..BLOCKS], any::<bool>());
        let comb = (near, any::<bool>())
            .prop_map(|(at, on)| (0..400).map(|i| (at + 3 * i, 1, on)).collect::<Vec<_>>());
        let step = prop_oneof![6 => one.prop_map(|change| vec![change]), 1 => comb];
        proptest::collection::vec(step, 0..12).prop_map(|steps| steps.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn it_agrees_with_a_plain_set_and_comes_back_from_its_pages(changes in changes()) {
            let (mut set, mut plain) = (BlockSet::default(), BTreeSet::new());
            for (first, len, on) in changes {
                let end = (first + len).min(BLOCKS);
                let (mut named, mut changed) = (BTreeSet::new(), BTreeSet::new());
                set.change(first..end, on, |pages| named.extend(pages));
                for b in first..end {
                    if if on { plain.insert(b) } else { plain.remove(&b) } {
                        changed.insert(b / PAGE_BLOCKS);
                    }
                }
                prop_assert_eq!(named, changed);
                prop_assert_eq!(set.contains(first), plain.contains(&first));
            }
            prop_assert_eq!(set.count(), plain.len() as u64);
            prop_assert!(set.runs().flat_map(|(first, end)| first..end).eq(plain.iter().copied()));
            let mut back = BlockSet::default();
            let mut page = 0;
            while page < 3 {
                let (image, end) = BlockSet::image(&[&set], page);
                (page..end.min(3)).for_each(|page| back.load(page, &image, BLOCKS));
                page = end;
            }
            prop_assert!(back.runs().eq(set.runs()));
        }
    }

    #[test]
    fn all_of_64_tib_is_one_run_without_a_page_of_bits() {
        let mut set = BlockSet::default();
        set.insert(0, 1 << 34);
        assert_eq!(set.pages().count(), 1);
        assert_eq!(set.runs().collect::<Vec<_>>(), [(0, 1 << 34)]);
        assert_eq!(set.run(5, 64), Some((5, 69)));
    }
}
