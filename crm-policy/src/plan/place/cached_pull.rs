//! Takes the combined node preferences of all dependents of a resource from a cache.
//!
//! `pull` walks every path of colocations for every resource that is placed: n²/2 steps for a chain
//! of n resources, 2ⁿ for a ladder. As long as no contribution is dropped on the way, the additions
//! to a node's score are one function of that score: their sum, and the lowest and highest
//! intermediate value. These functions are composed from those of more distant dependents, cached,
//! and dropped when a score behind them changes. Where the result might differ from the walk, the
//! walk is taken.

use super::pull::{scaled, share};
use crate::plan::model::preferences::{Additions, ByNode, Entry};
use crate::plan::model::{ColocIx, Kind, Model, RscIx};
use crm_core::cib::{Role, Score};
use std::rc::Rc;

/// Up to this number of paths, the walk is as fast as the cache.
const FEW: u32 = 32;
/// Factors other than one differ on every path, so caching pays only above this number of paths.
const VERY_MANY: u32 = 50_000;
/// Maximum number of cached entries.
const KEPT: usize = 100_000;

impl Model<'_> {
    /// Returns the scores of `r` after the preferences of a colocation's dependent, and of
    /// everything that depends on that. `None`: the walk is needed.
    pub(crate) fn pull_cached(
        &mut self,
        r: RscIx,
        ix: ColocIx,
        positive: bool,
    ) -> Option<Vec<Score>> {
        let c = self.colocs[ix];
        let factor = share(1.0, c.score);
        if self.props.follow.has_old() || !self.worth_keeping(c.dependent, factor) {
            return None;
        }
        self.drop_changed();
        let additions = self.additions_of(ix, factor, None)?;
        let scores: &[Score] = &self.rscs[r].scores;
        let mut pairs = additions.iter().zip(scores);
        let open = pairs
            .zip(&self.nodes)
            .any(|((series, score), n)| n.available() && series.keeps_open(*score));
        if !open {
            // The walk might drop a contribution here.
            return None;
        }
        pairs = additions.iter().zip(scores);
        pairs
            .map(|(series, score)| {
                let plain = !positive || series.keeps_open(*score) || series.keeps_shut(*score);
                series.applied(*score).filter(|_| plain)
            })
            .collect()
    }

    fn worth_keeping(&mut self, source: RscIx, factor: f32) -> bool {
        let paths = self.paths(source);
        let enough = if (factor.abs() - 1.0).abs() < f32::EPSILON { FEW } else { VERY_MANY };
        paths > enough
    }

    /// Returns the resource whose preferences stand for a dependent: for a group, its first member.
    fn representative(&self, dependent: RscIx) -> RscIx {
        match self.rscs[dependent].kind {
            Kind::Group { .. } => {
                self.rscs[dependent].children.first().copied().unwrap_or(dependent)
            }
            Kind::Primitive | Kind::Clone(_) => dependent,
        }
    }

    fn paths(&mut self, dependent: RscIx) -> u32 {
        let source = self.representative(dependent);
        if let Some(known) = self.cache.paths.get(&source) {
            // A loop has no end, so it counts as the maximum.
            return known.unwrap_or(u32::MAX);
        }
        self.cache.paths.insert(source, None);
        let mut sum = 1_u32;
        for next in self.with_this_list(source) {
            if self.influences(next) {
                sum = sum.saturating_add(self.paths(self.colocs[next].dependent));
            }
        }
        self.cache.paths.insert(source, Some(sum));
        sum
    }

    fn drop_changed(&mut self) {
        for r in self.cache.changes.take() {
            self.rscs[r].scores.watch();
            self.cache.drop_from(r);
        }
        if self.cache.entries.len() > KEPT.max(4 * self.rscs.len()) {
            self.cache.forget();
        }
    }

    /// Returns the preferences of a colocation's dependent, followed by those of everything that
    /// depends on it. `upper` is the entry that is computed from them.
    fn additions_of(
        &mut self,
        ix: ColocIx,
        factor: f32,
        upper: Option<usize>,
    ) -> Option<Vec<Additions>> {
        let c = self.colocs[ix];
        let nothing = vec![Additions::NOTHING; self.nodes.len()];
        if factor == 0.0 {
            return Some(nothing);
        }
        if c.score == Score::INF
            && c.dependent_role == Some(Role::Promoted)
            && self.is_replica(c.dependent)
        {
            // The walk also records the clone, for the nodes where it can be promoted.
            return None;
        }
        let source = self.representative(c.dependent);
        if let Some(upper) = upper {
            for r in [source, c.dependent] {
                self.cache.from.entry(r).or_default().push(upper);
            }
        }
        if source == c.dependent && matches!(self.rscs[source].kind, Kind::Group { .. }) {
            // The group is empty.
            return Some(nothing);
        }
        let own = self.own_additions(source, ix, factor);
        let further = self.followers(source, factor, upper)?;
        Some(own.into_iter().zip(further.iter()).map(|(a, b)| a.then(*b)).collect())
    }

    /// Returns the combined preferences of everything that depends on `source`.
    fn followers(&mut self, source: RscIx, factor: f32, upper: Option<usize>) -> Option<ByNode> {
        let key = (source, factor.to_bits());
        if let Some(at) = self.cache.by_key.get(&key).copied() {
            // An entry without a value is still being computed: a loop.
            if let Some(additions) = self.cache.entries[at].additions.clone() {
                self.cache.entries[at].uppers.extend(upper);
                return Some(additions);
            }
        }
        if self.rscs[source].merging || self.patience == 0 {
            return None;
        }
        self.patience -= 1;
        let at = self.cache.entries.len();
        self.cache.entries.push(Entry { additions: None, uppers: upper.into_iter().collect() });
        self.cache.by_key.insert(key, at);
        self.rscs[source].merging = true;
        let additions = self.together(source, factor, at);
        self.rscs[source].merging = false;
        let additions = Rc::new(additions?);
        self.cache.entries[at].additions = Some(Rc::clone(&additions));
        Some(additions)
    }

    fn together(&mut self, source: RscIx, factor: f32, at: usize) -> Option<Vec<Additions>> {
        let mut sum = vec![Additions::NOTHING; self.nodes.len()];
        for next in self.with_this_list(source) {
            if !self.influences(next) {
                continue;
            }
            let further = share(factor, self.colocs[next].score);
            let additions = self.additions_of(next, further, Some(at))?;
            for (sum, series) in sum.iter_mut().zip(additions) {
                *sum = sum.then(series);
            }
        }
        Some(sum)
    }

    /// Returns what `source` alone adds to each node's score.
    fn own_additions(&self, source: RscIx, ix: ColocIx, factor: f32) -> Vec<Additions> {
        let own = self.preferences(source, ix);
        let bests = self.best_by_place(&own, ix).into_iter();
        bests
            .map(|best| {
                if factor < 0.0 && best < Score::ZERO && !self.gives_way(ix, best) {
                    Additions::NOTHING
                } else {
                    Additions::of(scaled(factor, best))
                }
            })
            .collect()
    }
}
