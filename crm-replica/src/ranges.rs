//! A set of numbers whose memory and time depend on its runs, and not on how long they are.

use std::collections::BTreeMap;
use std::ops::Range;

/// The end of each run, by its start. No two runs overlap or touch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranges<T>(BTreeMap<T, T>);

impl<T: Ord + Copy> Ranges<T> {
    /// Returns the end of the run that holds a number.
    pub fn end_of(&self, at: T) -> Option<T> {
        self.0.range(..=at).next_back().map(|(_, end)| *end).filter(|end| at < *end)
    }

    /// Returns whether a number is in the set.
    pub fn contains(&self, at: T) -> bool {
        self.end_of(at).is_some()
    }

    /// Returns the first number of the set at or after `from`.
    pub fn next(&self, from: T) -> Option<T> {
        let later = || self.0.range(from..).next().map(|(start, _)| *start);
        self.end_of(from).map(|_| from).or_else(later)
    }

    /// Returns all runs, ascending.
    pub fn runs(&self) -> impl Iterator<Item = Range<T>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    /// Returns the runs of numbers that are not in the set, ascending, up to an `end` behind the
    /// set. The first and the last may be empty.
    pub fn gaps(&self, end: T) -> impl Iterator<Item = Range<T>>
    where
        T: Default,
    {
        let starts = std::iter::once(T::default()).chain(self.0.values().copied());
        starts.zip(self.0.keys().copied().chain([end])).map(|(start, end)| start..end)
    }

    /// Adds a range.
    pub fn insert(&mut self, Range { mut start, mut end }: Range<T>) {
        if start >= end || self.end_of(start).is_some_and(|stop| stop >= end) {
            return;
        }
        while let Some((&from, &to)) = self.0.range(..=end).next_back()
            && to >= start
        {
            self.0.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        self.0.insert(start, end);
    }

    /// Removes a range. Returns the runs of it that were in the set, ascending.
    pub fn remove(&mut self, Range { start, end }: Range<T>) -> Vec<Range<T>> {
        let mut gone = Vec::new();
        while start < end
            && let Some((&from, &to)) = self.0.range(..end).next_back()
            && to > start
        {
            self.0.remove(&from);
            self.0.extend([(from, start), (end, to)].into_iter().filter(|rest| rest.0 < rest.1));
            gone.push(from.max(start)..to.min(end));
        }
        gone.reverse();
        gone
    }
}

impl<T: Ord + Copy> Extend<Range<T>> for Ranges<T> {
    fn extend<I: IntoIterator<Item = Range<T>>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
}

impl<T: Ord + Copy> FromIterator<Range<T>> for Ranges<T> {
    fn from_iter<I: IntoIterator<Item = Range<T>>>(ranges: I) -> Self {
        let mut all = Self(BTreeMap::new());
        all.extend(ranges);
        all
    }
}

impl<T: Ord + Copy, const N: usize> From<[Range<T>; N]> for Ranges<T> {
    fn from(ranges: [Range<T>; N]) -> Self {
        ranges.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn it_agrees_with_a_plain_set(
            changes in proptest::collection::vec((0..40_u8, 0..40_u8, any::<bool>()), 0..20),
        ) {
            let (mut set, mut plain) = (Ranges::default(), BTreeSet::new());
            for (start, end, on) in changes {
                if on {
                    set.insert(start..end);
                    plain.extend(start..end);
                } else {
                    let gone: Vec<u8> = (start..end).filter(|n| plain.remove(n)).collect();
                    prop_assert!(set.remove(start..end).into_iter().flatten().eq(gone));
                }
                prop_assert_eq!(set.next(start), plain.range(start..).next().copied());
                prop_assert!(set.runs().flatten().eq(plain.iter().copied()));
                prop_assert!(set.gaps(40).flatten().eq((0..40).filter(|n| !plain.contains(n))));
                prop_assert!(set.runs().all(|run| !run.is_empty() && !set.contains(run.end)));
            }
        }
    }
}
