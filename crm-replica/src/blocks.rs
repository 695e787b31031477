//! A set of blocks whose memory depends on its content, and not on the size of the volume.
//!
//! The blocks are grouped in pages of 128 MiB. An empty page takes no memory, and a page with few
//! runs takes four bytes for each. No page takes more than its 4 KiB of bits.

use std::collections::BTreeMap;

/// Blocks covered by one page.
pub const PAGE_BLOCKS: u64 = 32768;
const WORDS: usize = 512;
/// A page with more runs than this is kept as bits.
const MOST_RUNS: usize = 256;

/// `first..end` within a page.
type Run = (u16, u16);

#[derive(Debug, Clone)]
enum Page {
    Full,
    /// Ascending, with a gap between any two.
    Runs(Vec<Run>),
    Bits(Box<[u64; WORDS]>),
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
    let (from, to) = (runs.partition_point(|r| r.1 < first), runs.partition_point(|r| r.0 <= end));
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
    fn words(&self) -> Box<[u64; WORDS]> {
        match self {
            Self::Full => Box::new([u64::MAX; WORDS]),
            Self::Bits(words) => words.clone(),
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
        let changed = match self {
            Self::Full if on => 0,
            Self::Full => {
                *self = Self::Runs(vec![(0, END)]);
                return self.change(run, on);
            }
            Self::Runs(runs) => change_runs(runs, run, on),
            Self::Bits(words) => change_bits(words, run, on),
        };
        match self {
            Self::Runs(runs) if runs[..] == [(0, END)] => *self = Self::Full,
            Self::Runs(runs) if runs.len() > MOST_RUNS => *self = Self::Bits(self.words()),
            Self::Bits(words) if on && words.iter().all(|w| *w == u64::MAX) => *self = Self::Full,
            Self::Full | Self::Runs(_) | Self::Bits(_) => {}
        }
        changed
    }

    /// Returns the first block at or after `from` that is in the set (`on`), or that is not.
    fn find(&self, from: u16, on: bool) -> Option<u16> {
        let found = match self {
            Self::Full => on.then_some(from),
            Self::Runs(runs) => {
                let next = runs.get(runs.partition_point(|r| r.1 <= from));
                match next {
                    Some(run) if on => Some(run.0.max(from)),
                    Some(run) if run.0 <= from => Some(run.1),
                    _ => (!on).then_some(from),
                }
            }
            Self::Bits(words) => (from / 64..END / 64).find_map(|at| {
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
    /// No page in here is empty.
    pages: BTreeMap<u64, Page>,
    count: u64,
}

impl BlockSet {
    /// Returns the number of blocks in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Adds `first..end`, and calls `changed` with each page that changes.
    pub fn insert_with(&mut self, first: u64, end: u64, mut changed: impl FnMut(u64)) {
        let mut at = first;
        while at < end {
            let (page, low) = (at / PAGE_BLOCKS, at / PAGE_BLOCKS * PAGE_BLOCKS);
            let content = self.pages.entry(page).or_insert_with(|| Page::Runs(Vec::new()));
            let added = content.change((within(at - low), within(end - low)), true);
            if added > 0 {
                self.count += added;
                changed(page);
            }
            at = low + PAGE_BLOCKS;
        }
    }

    /// Adds `first..end`.
    pub fn insert(&mut self, first: u64, end: u64) {
        self.insert_with(first, end, |_| {});
    }

    /// Removes `first..end`, and calls `changed` with each page that changes.
    pub fn remove_with(&mut self, first: u64, end: u64, mut changed: impl FnMut(u64)) {
        if first >= end {
            return;
        }
        let mut emptied = Vec::new();
        for (page, content) in self.pages.range_mut(first / PAGE_BLOCKS..=(end - 1) / PAGE_BLOCKS) {
            let low = page * PAGE_BLOCKS;
            let run = (within(first.saturating_sub(low)), within(end - low));
            let removed = content.change(run, false);
            if removed > 0 {
                self.count -= removed;
                changed(*page);
            }
            if content.find(0, true).is_none() {
                emptied.push(*page);
            }
        }
        for page in emptied {
            self.pages.remove(&page);
        }
    }

    /// Adds all blocks of another set.
    pub fn absorb(&mut self, other: &Self) {
        other.runs().for_each(|(first, end)| self.insert(first, end));
    }

    /// Returns whether a block is in the set.
    #[must_use]
    pub fn contains(&self, block: u64) -> bool {
        let at = within(block % PAGE_BLOCKS);
        self.pages.get(&(block / PAGE_BLOCKS)).is_some_and(|page| page.find(at, true) == Some(at))
    }

    /// Returns the first block of the set at or after `from`.
    #[must_use]
    pub fn next(&self, from: u64) -> Option<u64> {
        self.pages.range(from / PAGE_BLOCKS..).find_map(|(page, content)| {
            let low = page * PAGE_BLOCKS;
            Some(low + u64::from(content.find(within(from.saturating_sub(low)), true)?))
        })
    }

    /// Returns the first run at or after `from` as `first..end`, at most `limit` blocks long. The
    /// time that this takes does not depend on what lies behind the limit.
    #[must_use]
    pub fn run(&self, from: u64, limit: u64) -> Option<(u64, u64)> {
        let first = self.next(from)?;
        let (mut end, most) = (first, first.saturating_add(limit));
        while end < most
            && let Some(content) = self.pages.get(&(end / PAGE_BLOCKS))
        {
            let low = end / PAGE_BLOCKS * PAGE_BLOCKS;
            if let Some(gap) = content.find(within(end - low), false) {
                end = low + u64::from(gap);
                break;
            }
            end = low + PAGE_BLOCKS;
        }
        Some((first, end.min(most)))
    }

    /// Returns all runs as `first..end`, ascending.
    pub fn runs(&self) -> impl Iterator<Item = (u64, u64)> {
        std::iter::successors(self.run(0, u64::MAX), |(_, end)| self.run(*end, u64::MAX))
    }

    /// Returns the pages that hold blocks.
    pub fn pages(&self) -> impl Iterator<Item = u64> {
        self.pages.keys().copied()
    }

    /// Returns whether a page holds blocks.
    #[must_use]
    pub fn touches(&self, page: u64) -> bool {
        self.pages.contains_key(&page)
    }

    /// Returns one page of the union of some sets.
    pub fn image<'a>(sets: impl IntoIterator<Item = &'a Self>, page: u64) -> PageImage {
        let parts: Vec<&Page> = sets.into_iter().filter_map(|set| set.pages.get(&page)).collect();
        if parts.is_empty() {
            return PageImage::Empty;
        }
        if parts.iter().any(|part| matches!(part, Page::Full)) {
            return PageImage::Full;
        }
        let mut all = [0; WORDS];
        for part in parts {
            all.iter_mut().zip(*part.words()).for_each(|(all, word)| *all |= word);
        }
        PageImage::Bits(all.iter().flat_map(|word| word.to_le_bytes()).collect())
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
        let (stored, mut at) = (Page::Bits(words), 0);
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
                let name = |page| named.extend([page]);
                if on { set.insert_with(first, end, name) } else { set.remove_with(first, end, name) }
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
            (0..3).for_each(|page| back.load(page, &BlockSet::image([&set], page), BLOCKS));
            prop_assert!(back.runs().eq(set.runs()));
        }
    }

    #[test]
    fn all_of_64_tib_is_one_run_without_a_page_of_bits() {
        let mut set = BlockSet::default();
        set.insert(0, 1 << 34);
        assert!(set.pages.values().all(|page| matches!(page, Page::Full)));
        assert_eq!(set.runs().collect::<Vec<_>>(), [(0, 1 << 34)]);
        assert_eq!(set.run(5, 64), Some((5, 69)));
    }
}
