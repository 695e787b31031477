//! Passes node preferences along colocations, from a dependent resource to the one it depends on.

use crate::plan::Rule;
use crate::plan::model::{ColocIx, Kind, Model, NodeIx, RscIx};
use crm_core::cib::{Role, Score};

/// How preferences are collected.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pull {
    /// Follow the primaries of a resource instead of its dependents.
    pub(crate) primaries: bool,
    /// Drop a contribution as a whole if it would leave no node.
    pub(crate) optional: bool,
    /// No score may fall below zero because of it.
    pub(crate) positive: bool,
}

/// Scores by node while they are collected; `None` = a preference would have made the score
/// negative.
pub(crate) type Table = Vec<Option<Score>>;

/// Returns the factor weighted by a colocation's score. 32-bit, because the rounding is part
/// of the result.
#[expect(clippy::cast_precision_loss, reason = "at most one million, exact in an f32")]
pub(crate) fn share(factor: f32, score: Score) -> f32 {
    factor * score.value() as f32 / 1_000_000.0
}

/// Returns `factor` times `score`, rounded half away from zero. A nonzero score never becomes zero.
pub(crate) fn scaled(factor: f32, score: Score) -> Score {
    #[expect(clippy::cast_precision_loss, reason = "at most one million, exact in an f32")]
    let product = factor * score.value() as f32;
    #[expect(clippy::cast_possible_truncation, reason = "float to integer casts saturate")]
    let rounded = product.round() as i64;
    if rounded == 0 && score != Score::ZERO && factor.abs() > 0.0 {
        // The sign is that of the factor, whatever the sign of the score.
        return Score::new(if factor < 0.0 { -1 } else { 1 });
    }
    Score::new(rounded)
}

impl Model<'_> {
    /// Adds the preferences of a colocation's dependent to the scores of `r`, which is being
    /// placed.
    pub(crate) fn take_preferences(&mut self, r: RscIx, ix: ColocIx) {
        if !self.influences(ix) {
            return;
        }
        let positive = matches!(self.rscs[r].kind, Kind::Clone(_));
        let scores =
            self.pull_cached(r, ix, positive).unwrap_or_else(|| self.walked(r, ix, positive));
        *self.rscs[r].scores = scores;
    }

    /// Returns the scores of `r` with the preferences of a colocation's dependent, and of
    /// everything that depends on that, by walking all paths.
    pub(crate) fn walked(&mut self, r: RscIx, ix: ColocIx, positive: bool) -> Vec<Score> {
        let c = self.colocs[ix];
        let pull = Pull { primaries: false, optional: true, positive };
        let mut table: Table = self.rscs[r].scores.iter().copied().map(Some).collect();
        self.pull(c.dependent, ix, share(1.0, c.score), pull, &mut table);
        settled(&table)
    }

    /// Returns whether the dependent's preferences count. A dependent that is not critical does not
    /// move an active primary.
    pub(crate) fn influences(&self, ix: ColocIx) -> bool {
        self.influences_at(ix, self.colocs[ix].primary)
    }

    /// As [`Self::influences`], with `r` (an instance) as the primary.
    pub(crate) fn influences_at(&self, ix: ColocIx, r: RscIx) -> bool {
        let c = &self.colocs[ix];
        if self.rscs[c.dependent].nests
            && self.rscs[r].active.len() == 1
            && !self.rscs[r].active.iter().any(|a| a.failed)
        {
            // The connection is easy to move, the container that it leads to is not.
            return false;
        }
        c.influence || self.places(r).is_empty()
    }

    /// Adds to `table` the preferences of `source` (the other side of the colocation) and of
    /// everything colocated with it in turn.
    pub(crate) fn pull(
        &mut self,
        source: RscIx,
        ix: ColocIx,
        factor: f32,
        pull: Pull,
        table: &mut Table,
    ) {
        if self.rscs[source].merging || factor == 0.0 || self.patience == 0 {
            return;
        }
        self.patience -= 1;
        self.rscs[source].merging = true;
        if let Kind::Group { .. } = self.rscs[source].kind {
            // The first member stands for its group, because the others follow it one by one.
            if let Some(first) = self.rscs[source].children.first().copied() {
                self.pull(first, ix, factor, pull, table);
            }
            if self.follows(Rule::GroupsSpeakLate) && !pull.primaries {
                self.pull_behind_last(source, factor, pull, table);
            }
        } else {
            let mut work = table.clone();
            self.add_matching(source, ix, factor, pull, &mut work);
            if factor < 0.0 && !self.follows(Rule::DropsWholeBranches) && !self.any_open(&work) {
                // An anti-colocated resource that would leave no node is ignored itself. Its own
                // dependents still count, because they depend on where it can run. Otherwise it
                // would outweigh mandatory preferences only while it stays in place, and the
                // resources would swap nodes forever.
                work.clone_from(table);
            }
            if self.pull_further(source, factor, pull, &mut work) {
                let c = &self.colocs[ix];
                // The factor covers the whole path: a resource bound only by a finite score can run
                // elsewhere.
                if factor >= 1.0 && c.dependent_role == Some(Role::Promoted) {
                    self.cache.promoters.push(c.dependent);
                }
                if pull.positive {
                    for score in &mut work {
                        score.get_or_insert(Score::new(1));
                    }
                }
                *table = work;
            }
        }
        self.rscs[source].merging = false;
    }

    /// Adds the preferences of everything colocated with `source`. Returns false when no node would
    /// be left and the whole contribution must be dropped.
    pub(crate) fn pull_further(
        &mut self,
        source: RscIx,
        factor: f32,
        pull: Pull,
        work: &mut Table,
    ) -> bool {
        if !self.any_open(work) {
            return !pull.optional;
        }
        let factor = if self.follows(Rule::NeverFades) { factor.signum() } else { factor };
        let list =
            if pull.primaries { self.this_with_list(source) } else { self.with_this_list(source) };
        for next in list {
            let c = self.colocs[next];
            let other = if pull.primaries { c.primary } else { c.dependent };
            if pull.primaries || self.influences(next) {
                let deeper = Pull { optional: true, ..pull };
                self.pull(other, next, share(factor, c.score), deeper, work);
            }
        }
        true
    }

    fn any_open(&self, table: &Table) -> bool {
        let open = |s: &Option<Score>| s.is_some_and(|s| s >= Score::ZERO);
        table.iter().zip(&self.nodes).any(|(s, n)| open(s) && n.available())
    }

    fn add_matching(&self, source: RscIx, ix: ColocIx, factor: f32, pull: Pull, work: &mut Table) {
        let own = self.preferences(source, ix);
        let bests = self.best_by_place(&own, ix);
        for (entry, best) in work.iter_mut().zip(bests) {
            if factor < 0.0 && best < Score::ZERO && !self.gives_way(ix, best) {
                continue;
            }
            let Some(old) = *entry else { continue };
            let sum = old.plus(scaled(factor, best));
            if !pull.positive || sum >= Score::ZERO || old < Score::ZERO {
                *entry = Some(sum);
            } else if old > Score::ZERO {
                *entry = None;
            }
        }
    }

    /// Returns whether a node that the dependent cannot use counts, for a dependent that must be
    /// apart from the primary. It counts only if the dependent can run on a single node and no
    /// stickiness holds the primary: then the primary may leave that node.
    pub(crate) fn gives_way(&self, ix: ColocIx, best: Score) -> bool {
        if self.follows(Rule::NeverGivesWay) {
            return false;
        }
        let c = &self.colocs[ix];
        let allowed = self.rscs[c.dependent].scores.iter().filter(|s| **s >= Score::ZERO).count();
        self.rscs[c.primary].meta.stickiness < best.negated() && self.influences(ix) && allowed == 1
    }

    /// Returns the scores of a resource. For a later group member with a colocation of its own, the
    /// group's locations are added, because only the first member has them.
    pub(crate) fn preferences(&self, source: RscIx, ix: ColocIx) -> Vec<Score> {
        let rsc = &self.rscs[source];
        let mut scores = rsc.scores.clone();
        let c = &self.colocs[ix];
        let group = rsc.parent.map(|p| &self.rscs[p]).filter(|p| {
            matches!(p.kind, Kind::Group { .. }) && p.children.first() != Some(&source)
        });
        if let Some(group) = group.filter(|_| source == c.dependent && !c.internal) {
            for (n, score) in &group.located {
                scores[*n] = scores[*n].plus(*score);
            }
        }
        scores
    }

    /// Returns for each node the best score among the usable nodes with the same value of the
    /// colocation's node attribute.
    pub(crate) fn best_by_place(&self, own: &[Score], ix: ColocIx) -> Vec<Score> {
        let c = &self.colocs[ix];
        let usable = |m: &NodeIx| self.nodes[*m].available();
        let best = |n: NodeIx| {
            // The node inside a bundle's container counts as its host.
            let host = self.outside(n);
            if c.attribute == "#uname" && !self.nameless(host) {
                return [n, host].into_iter().filter(usable).map(|m| own[m]).max();
            }
            let same = (0..own.len()).filter(|m| usable(m) && self.same_place(n, *m, c));
            same.map(|m| own[m]).max()
        };
        (0..own.len()).map(|n| best(n).unwrap_or(Score::NEG_INF)).collect()
    }

    /// Returns the scores of a resource combined with those of all its primaries.
    pub(crate) fn with_primaries(&mut self, r: RscIx) -> Table {
        let source = match self.rscs[r].kind {
            Kind::Group { .. } => self.rscs[r].children.last().copied().unwrap_or(r),
            Kind::Primitive | Kind::Clone(_) => r,
        };
        let mut table: Table = self.rscs[source].scores.iter().copied().map(Some).collect();
        let pull = Pull { primaries: true, optional: true, positive: false };
        self.rscs[source].merging = true;
        self.rscs[r].merging = true;
        self.pull_further(source, 1.0, pull, &mut table);
        self.rscs[source].merging = false;
        self.rscs[r].merging = false;
        table
    }

    /// Keeps `r` off nodes where a volume that must be promoted with it cannot be promoted, if
    /// another node remains: it would wait there forever. The clones recorded last choose among the
    /// nodes that all other preferences leave open. Otherwise `r` would move to a node where a
    /// resource that the clone needs must stop, and move back after that stop.
    pub(crate) fn keep_promotable(&mut self, r: RscIx) {
        for clone in std::mem::take(&mut self.cache.promoters) {
            let can = self.promotable_nodes(clone).filter(|_| self.is_replica(clone));
            let Some(can) = can else { continue };
            let scores = self.rscs[r].scores.iter().zip(can);
            let narrowed: Vec<Score> =
                scores.map(|(score, can)| if can { *score } else { Score::NEG_INF }).collect();
            // Infinity means that another resource requires the node, so a node with a lower score
            // is no substitute.
            let must = self.best_available(&self.rscs[r].scores) == Some(Score::INF);
            let best = self.best_available(&narrowed).filter(|s| *s == Score::INF || !must);
            if best.is_some_and(|s| s >= Score::ZERO) {
                *self.rscs[r].scores = narrowed;
            }
        }
    }

    fn best_available(&self, scores: &[Score]) -> Option<Score> {
        let usable = scores.iter().zip(&self.nodes).filter(|(_, n)| n.available());
        usable.map(|(s, _)| *s).max()
    }
}

/// Converts the table to plain scores.
pub(crate) fn settled(table: &Table) -> Vec<Score> {
    table.iter().map(|s| s.unwrap_or(Score::new(1))).collect()
}
