//! The cache of the combined node preferences of dependents. `place/cached_pull.rs` fills it.

use super::index::RscIx;
use super::scores::Changes;
use crm_core::cib::Score;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A series of additions to one node's score, as one function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Additions {
    sum: i64,
    /// The lowest intermediate value, at most 0.
    low: i64,
    /// The highest intermediate value, at least 0.
    high: i64,
    /// One of them is minus infinity, which no later addition can undo.
    never: bool,
}

/// Stands for infinity: no sum of finite scores comes near it.
const FAR: i64 = 1 << 40;

const INFINITE: i64 = 1_000_000;

impl Additions {
    pub(crate) const NOTHING: Self = Self { sum: 0, low: 0, high: 0, never: false };

    pub(crate) fn of(score: Score) -> Self {
        let sum = match score {
            Score::INF => FAR,
            Score::NEG_INF => -FAR,
            other => i64::from(other.value()),
        };
        Self { sum, low: sum.min(0), high: sum.max(0), never: score == Score::NEG_INF }
    }

    pub(crate) fn then(self, next: Self) -> Self {
        Self {
            sum: self.sum.saturating_add(next.sum),
            low: self.low.min(self.sum.saturating_add(next.low)),
            high: self.high.max(self.sum.saturating_add(next.high)),
            never: self.never || next.never,
        }
    }

    /// Returns the score after all additions. `None` when it depends on which infinity is reached
    /// first.
    pub(crate) fn applied(self, score: Score) -> Option<Score> {
        if self.never || score.is_infinite() {
            return Some(if self.never { Score::NEG_INF } else { score });
        }
        let at = i64::from(score.value());
        match (at + self.low <= -INFINITE, at + self.high >= INFINITE) {
            (true, true) => None,
            (true, false) => Some(Score::NEG_INF),
            (false, true) => Some(Score::INF),
            (false, false) => Some(Score::new(at + self.sum)),
        }
    }

    /// Returns whether the score never falls below zero on the way.
    pub(crate) fn keeps_open(self, score: Score) -> bool {
        let finite = !score.is_infinite() && i64::from(score.value()) + self.low >= 0;
        score >= Score::ZERO && !self.never && (score == Score::INF || finite)
    }

    /// Returns whether the score stays below zero all the way.
    pub(crate) fn keeps_shut(self, score: Score) -> bool {
        score == Score::NEG_INF || i64::from(score.value()) + self.high < 0
    }
}

/// The additions for each node.
pub(crate) type ByNode = Rc<Vec<Additions>>;

/// A resource whose dependents are summed up, and the bits of the factor that weights them.
type Key = (RscIx, u32);

#[derive(Debug)]
pub(crate) struct Entry {
    /// `None`: dropped, must be computed again.
    pub(crate) additions: Option<ByNode>,
    /// Entries that were computed from this one.
    pub(crate) uppers: Vec<usize>,
}

/// The cached functions.
#[derive(Debug, Default)]
pub(crate) struct PreferenceCache {
    pub(crate) changes: Changes,
    /// Promotable clones that must be promoted on the node of the resource being placed. The walk
    /// records them.
    pub(crate) promoters: Vec<RscIx>,
    pub(crate) by_key: BTreeMap<Key, usize>,
    pub(crate) entries: Vec<Entry>,
    /// Entries that were computed from a resource's scores.
    pub(crate) from: BTreeMap<RscIx, Vec<usize>>,
    /// Number of paths of dependents that begin at a resource; `None` while it is being counted.
    pub(crate) paths: BTreeMap<RscIx, Option<u32>>,
}

impl PreferenceCache {
    /// Drops everything, because the nodes have changed.
    pub(crate) fn forget(&mut self) {
        self.by_key.clear();
        self.entries.clear();
        self.from.clear();
    }

    pub(crate) fn drop_from(&mut self, r: RscIx) {
        let mut work = self.from.remove(&r).unwrap_or_default();
        while let Some(at) = work.pop() {
            let Some(entry) = self.entries.get_mut(at) else { continue };
            if entry.additions.take().is_some() {
                work.append(&mut entry.uppers);
            }
        }
    }
}
