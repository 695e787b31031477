//! Caches the combined node preferences of all dependents of a resource.
//!
//! `pull` walks every path of colocations for every resource that is placed: n²/2 steps for a chain
//! of n resources, 2ⁿ for a ladder. As long as no contribution is dropped on the way, the additions
//! to a node's score are one function of that score: their sum, and the lowest and highest
//! intermediate value. These functions are composed from those of more distant dependents, cached,
//! and dropped when a score behind them changes. Where the result might differ from the walk, the
//! walk is taken.

use super::pull::{scaled, share};
use crate::plan::model::{ColocIx, Kind, Model, RscIx};
use crate::plan::scores::Changes;
use crm_core::cib::{Role, Score};
use std::collections::BTreeMap;
use std::rc::Rc;

/// A series of additions to one node's score, as one function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Say {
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

impl Say {
    const NOTHING: Self = Self { sum: 0, low: 0, high: 0, never: false };

    fn of(score: Score) -> Self {
        let sum = match score {
            Score::INF => FAR,
            Score::NEG_INF => -FAR,
            other => i64::from(other.value()),
        };
        Self { sum, low: sum.min(0), high: sum.max(0), never: score == Score::NEG_INF }
    }

    fn then(self, next: Self) -> Self {
        Self {
            sum: self.sum.saturating_add(next.sum),
            low: self.low.min(self.sum.saturating_add(next.low)),
            high: self.high.max(self.sum.saturating_add(next.high)),
            never: self.never || next.never,
        }
    }

    /// Returns the score after all additions. `None` when it depends on which infinity is reached
    /// first.
    fn applied(self, score: Score) -> Option<Score> {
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
    fn keeps_open(self, score: Score) -> bool {
        let finite = !score.is_infinite() && i64::from(score.value()) + self.low >= 0;
        score >= Score::ZERO && !self.never && (score == Score::INF || finite)
    }

    /// Returns whether the score stays below zero all the way.
    fn keeps_shut(self, score: Score) -> bool {
        score == Score::NEG_INF || i64::from(score.value()) + self.high < 0
    }
}

type Says = Rc<Vec<Say>>;
/// A resource whose dependents are summed up, and the bits of the factor that weights them.
type Key = (RscIx, u32);

#[derive(Debug)]
struct Entry {
    /// `None`: dropped, must be computed again.
    says: Option<Says>,
    /// Entries that were computed from this one.
    uppers: Vec<usize>,
}

/// The cached functions.
#[derive(Debug, Default)]
pub(crate) struct Voices {
    pub(crate) changes: Changes,
    /// Promotable clones that must be promoted on the node of the resource being placed. The walk
    /// records them.
    pub(crate) promoters: Vec<RscIx>,
    by_key: BTreeMap<Key, usize>,
    entries: Vec<Entry>,
    /// Entries that were computed from a resource's scores.
    from: BTreeMap<RscIx, Vec<usize>>,
    /// Number of paths of dependents that begin at a resource; `None` while it is being counted.
    paths: BTreeMap<RscIx, Option<u32>>,
}

/// Up to this number of paths, the walk is as fast as the cache.
const FEW: u32 = 32;
/// Factors other than one differ on every path, so caching pays only above this number of paths.
const VERY_MANY: u32 = 50_000;
/// Maximum number of cached entries.
const KEPT: usize = 100_000;

impl Voices {
    /// Drops everything, because the nodes have changed.
    pub(crate) fn forget(&mut self) {
        self.by_key.clear();
        self.entries.clear();
        self.from.clear();
    }

    fn drop_from(&mut self, r: RscIx) {
        let mut work = self.from.remove(&r).unwrap_or_default();
        while let Some(at) = work.pop() {
            let Some(entry) = self.entries.get_mut(at) else { continue };
            if entry.says.take().is_some() {
                work.append(&mut entry.uppers);
            }
        }
    }
}

impl Model<'_> {
    /// Returns the scores of `r` after the preferences of a colocation's dependent, and of
    /// everything that depends on that. `None`: the walk is needed.
    pub(crate) fn heard(&mut self, r: RscIx, ix: ColocIx, positive: bool) -> Option<Vec<Score>> {
        let c = self.colocs[ix];
        let factor = share(1.0, c.score);
        if self.props.follow.has_old() || !self.worth_keeping(c.dependent, factor) {
            return None;
        }
        self.drop_changed();
        let says = self.voice(ix, factor, None)?;
        let scores: &[Score] = &self.rscs[r].scores;
        let mut pairs = says.iter().zip(scores);
        let open =
            pairs.zip(&self.nodes).any(|((say, score), n)| n.available() && say.keeps_open(*score));
        if !open {
            // The walk might drop a contribution here.
            return None;
        }
        pairs = says.iter().zip(scores);
        pairs
            .map(|(say, score)| {
                let plain = !positive || say.keeps_open(*score) || say.keeps_shut(*score);
                say.applied(*score).filter(|_| plain)
            })
            .collect()
    }

    fn worth_keeping(&mut self, source: RscIx, factor: f32) -> bool {
        let paths = self.paths(source);
        let enough = if (factor.abs() - 1.0).abs() < f32::EPSILON { FEW } else { VERY_MANY };
        paths > enough
    }

    /// Returns the resource whose preferences stand for a dependent: for a group, its first member.
    fn speaker_of(&self, dependent: RscIx) -> RscIx {
        match self.rscs[dependent].kind {
            Kind::Group { .. } => {
                self.rscs[dependent].children.first().copied().unwrap_or(dependent)
            }
            Kind::Primitive | Kind::Clone(_) => dependent,
        }
    }

    fn paths(&mut self, dependent: RscIx) -> u32 {
        let source = self.speaker_of(dependent);
        if let Some(known) = self.voices.paths.get(&source) {
            // A loop has no end, so it counts as the maximum.
            return known.unwrap_or(u32::MAX);
        }
        self.voices.paths.insert(source, None);
        let mut sum = 1_u32;
        for next in self.with_this_list(source) {
            if self.influences(next) {
                sum = sum.saturating_add(self.paths(self.colocs[next].dependent));
            }
        }
        self.voices.paths.insert(source, Some(sum));
        sum
    }

    fn drop_changed(&mut self) {
        for r in self.voices.changes.take() {
            self.rscs[r].scores.watch();
            self.voices.drop_from(r);
        }
        if self.voices.entries.len() > KEPT.max(4 * self.rscs.len()) {
            self.voices.forget();
        }
    }

    /// Returns the preferences of a colocation's dependent, followed by those of everything that
    /// depends on it. `upper` is the entry that is computed from them.
    fn voice(&mut self, ix: ColocIx, factor: f32, upper: Option<usize>) -> Option<Vec<Say>> {
        let c = self.colocs[ix];
        let silent = vec![Say::NOTHING; self.nodes.len()];
        if factor == 0.0 {
            return Some(silent);
        }
        if c.score == Score::INF
            && c.dependent_role == Some(Role::Promoted)
            && self.is_replica(c.dependent)
        {
            // The walk also records the clone, for the nodes where it can be promoted.
            return None;
        }
        let source = self.speaker_of(c.dependent);
        if let Some(upper) = upper {
            for r in [source, c.dependent] {
                self.voices.from.entry(r).or_default().push(upper);
            }
        }
        if source == c.dependent && matches!(self.rscs[source].kind, Kind::Group { .. }) {
            // The group is empty.
            return Some(silent);
        }
        let own = self.said(source, ix, factor);
        let further = self.followers(source, factor, upper)?;
        Some(own.into_iter().zip(further.iter()).map(|(a, b)| a.then(*b)).collect())
    }

    /// Returns the combined preferences of everything that depends on `source`.
    fn followers(&mut self, source: RscIx, factor: f32, upper: Option<usize>) -> Option<Says> {
        let key = (source, factor.to_bits());
        if let Some(at) = self.voices.by_key.get(&key).copied() {
            // An entry without a value is still being computed: a loop.
            if let Some(says) = self.voices.entries[at].says.clone() {
                self.voices.entries[at].uppers.extend(upper);
                return Some(says);
            }
        }
        if self.rscs[source].merging || self.patience == 0 {
            return None;
        }
        self.patience -= 1;
        let at = self.voices.entries.len();
        self.voices.entries.push(Entry { says: None, uppers: upper.into_iter().collect() });
        self.voices.by_key.insert(key, at);
        self.rscs[source].merging = true;
        let says = self.together(source, factor, at);
        self.rscs[source].merging = false;
        let says = Rc::new(says?);
        self.voices.entries[at].says = Some(Rc::clone(&says));
        Some(says)
    }

    fn together(&mut self, source: RscIx, factor: f32, at: usize) -> Option<Vec<Say>> {
        let mut sum = vec![Say::NOTHING; self.nodes.len()];
        for next in self.with_this_list(source) {
            if !self.influences(next) {
                continue;
            }
            let further = share(factor, self.colocs[next].score);
            let says = self.voice(next, further, Some(at))?;
            for (sum, say) in sum.iter_mut().zip(says) {
                *sum = sum.then(say);
            }
        }
        Some(sum)
    }

    /// Returns what `source` alone adds to each node's score.
    fn said(&self, source: RscIx, ix: ColocIx, factor: f32) -> Vec<Say> {
        let own = self.preferences(source, ix);
        let bests = self.best_by_place(&own, ix).into_iter();
        bests
            .map(|best| {
                if factor < 0.0 && best < Score::ZERO && !self.gives_way(ix, best) {
                    Say::NOTHING
                } else {
                    Say::of(scaled(factor, best))
                }
            })
            .collect()
    }
}
