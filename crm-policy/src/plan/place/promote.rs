//! Decides which instances of a promotable clone are promoted.

use super::pull::{Pull, Table, settled, share};
use super::seats::{Standing, merge_sort};
use crate::plan::Rule;
use crate::plan::model::{CloneInfo, Kind, Model, NoQuorum, NodeIx, RscIx};
use crm_core::cib::{Role, Score, volume_of};
use std::cmp::Ordering;

/// The promotion score of a secondary that is up to date, and has noticed that a peer is gone.
const WITHOUT_A_PEER: i64 = 1000;

/// Whether one more instance may be promoted.
#[derive(Clone, Copy)]
struct Room {
    /// By `promoted-max`.
    in_clone: bool,
    /// By `promoted-node-max`.
    on_node: bool,
}

impl<'a> Model<'a> {
    /// Returns whether a clone or an instance manages one of our volumes. Its services follow
    /// the data, and their stop does not demote it.
    pub(crate) fn is_replica(&self, r: RscIx) -> bool {
        let rsc = &self.rscs[r];
        let Some(prim) = rsc.prim else {
            return match rsc.kind {
                Kind::Clone(_) => rsc.children.first().is_some_and(|i| self.is_replica(*i)),
                Kind::Group { .. } | Kind::Primitive => {
                    rsc.children.iter().any(|member| self.is_replica(*member))
                }
            };
        };
        !self.predicts()
            && volume_of(&prim.agent.to_string(), |name| prim.params.get(name))
                .is_some_and(|name| self.cib.volume(name).is_some())
    }

    /// Returns the promotion score that the agent has set for a node: `master-ID` or
    /// `promotion-ID`; for a group the sum over its members. `None` = no score is set.
    fn promotion_score(&self, r: RscIx, node: NodeIx) -> Option<Score> {
        let rsc = &self.rscs[r];
        if !matches!(rsc.kind, Kind::Primitive) {
            let told = rsc.children.iter().filter_map(|m| self.promotion_score(*m, node));
            return told.reduce(Score::plus);
        }
        if self.predicts() {
            return self.promotion_score_of_instance(r, node);
        }
        let at = &self.nodes[self.attribute_node(r, node)?];
        // Whether a replica may be promoted depends on its present state only.
        let volume =
            || rsc.agent.is_some_and(|a| volume_of(&a.to_string(), |_| Some("")).is_some());
        ["master-", "promotion-"].iter().find_map(|prefix| {
            let of = |name: &str| {
                let name = format!("{prefix}{name}");
                let transient = at.transient.and_then(|t| t.get(&name)).map(String::as_str);
                transient.or_else(|| at.permanent?.get(&name).filter(|_| !volume()))
            };
            let value = of(&self.key(r)).or_else(|| of(rsc.id))?;
            Score::parse(value)
        })
    }

    /// Adds the agents' promotion scores to the node scores of the instances. Instances with the
    /// highest promotion scores are placed first.
    pub(crate) fn add_promotion_scores(&mut self, clone: RscIx) {
        for instance in self.rscs[clone].children.clone() {
            for n in 0..self.nodes.len() {
                if !self.nodes[n].available() {
                    continue;
                }
                let Some(score) = self.promotion_score(instance, n) else { continue };
                let rsc = &mut self.rscs[instance];
                if score > Score::ZERO {
                    rsc.scores[n] = rsc.scores[n].plus(score);
                }
                rsc.rank = rsc.rank.max(score);
                if score > Score::ZERO {
                    let text = format!("its agent rates it {score} there (promotion score)");
                    self.because(instance, Some(n), "promotion-score", text).scored(score);
                }
            }
        }
    }

    /// Returns the promotion score on a node without colocations; −1 when none is set. An instance
    /// that a probe has just found promoted stays so until its agent sets a score, because its
    /// node's attributes may not have arrived yet.
    fn promotion_base(&self, clone: RscIx, instance: RscIx, node: NodeIx) -> Score {
        let found_promoted = self.leaves(instance).iter().any(|l| {
            let seen = self.rscs[*l].active.iter().find(|s| s.node == node);
            seen.is_some_and(|s| s.found && s.role == Role::Promoted)
        });
        let silent = if found_promoted { Score::ZERO } else { Score::new(-1) };
        let mut own = self.promotion_score(instance, node).unwrap_or(silent);
        // The secondaries notice a loss one after the other. The last one must not win by that.
        if self.current_role(instance) != Role::Promoted && self.lacks_a_replica(instance) {
            own = own.min(Score::new(WITHOUT_A_PEER));
        }
        let located = self.with_promoted_locations(own, clone, instance, node);
        // A replica without a score may lack data, so no location puts it before one that has it.
        let gives_way = own < Score::ZERO && self.is_replica(instance) && self.has_candidate(clone);
        if gives_way { located.min(own) } else { located }
    }

    /// Returns whether an instance runs where both its score and the locations allow a promotion.
    fn has_candidate(&self, clone: RscIx) -> bool {
        let allows = |instance: RscIx, node: NodeIx| {
            self.nodes[node].available()
                && self.promotion_score(instance, node).is_some_and(|own| {
                    own.min(self.with_promoted_locations(own, clone, instance, node)) >= Score::ZERO
                })
        };
        self.rscs[clone].children.iter().any(|instance| {
            let leaves = self.leaves(*instance);
            let mut active = leaves.iter().flat_map(|leaf| &self.rscs[*leaf].active);
            active.any(|seen| allows(*instance, seen.node))
        })
    }

    /// Returns whether an instance manages a volume that has a near replica on an offline node.
    fn lacks_a_replica(&self, instance: RscIx) -> bool {
        let Some(prim) = self.rscs[instance].prim.filter(|_| !self.predicts()) else {
            return false;
        };
        let mut offline = self.nodes.iter().filter(|node| !node.online);
        volume_of(&prim.agent.to_string(), |name| prim.params.get(name))
            .and_then(|name| self.cib.volume(name))
            .is_some_and(|volume| offline.any(|node| volume.near().any(|r| r.node == node.name)))
    }

    fn with_promoted_locations(
        &self,
        own: Score,
        clone: RscIx,
        instance: RscIx,
        node: NodeIx,
    ) -> Score {
        let all =
            self.rscs[instance].promoted_scores.iter().chain(&self.rscs[clone].promoted_scores);
        all.filter(|(n, _)| *n == node).fold(own, |sum, (_, score)| sum.plus(*score))
    }

    /// Returns the nodes where an instance runs and may be promoted now; `None` if there is no such
    /// node.
    pub(crate) fn promotable_nodes(&self, clone: RscIx) -> Option<Vec<bool>> {
        if !self.rscs[clone].promotable() {
            return None;
        }
        let mut can = vec![false; self.nodes.len()];
        for instance in &self.rscs[clone].children {
            let Some(leaf) = self.leaves(*instance).first().copied() else { continue };
            for seen in &self.rscs[leaf].active {
                let score = self.promotion_base(clone, *instance, seen.node);
                can[seen.node] |= self.nodes[seen.node].available() && score >= Score::ZERO;
            }
        }
        can.contains(&true).then_some(can)
    }

    /// Returns the promotion score of an instance on its future node; −∞ forbids the promotion.
    fn promotion_priority(&mut self, clone: RscIx, instance: RscIx, node: NodeIx) -> Score {
        let base = match self.fixed_role(instance) {
            None => self.promotion_base(clone, instance, node),
            Some(role) => {
                let promoted = role == Role::Promoted;
                let own = if promoted { self.rscs[instance].rank } else { Score::NEG_INF };
                self.with_promoted_locations(own, clone, instance, node)
            }
        };
        let mut sum = base;
        if self.follows(Rule::GroupsSpeakLate)
            && matches!(self.rscs[instance].kind, Kind::Group { .. })
        {
            // The group's colocations have already been applied to its first member.
            return sum;
        }
        for ix in self.this_with_list(instance) {
            let delta = self.apply_colocation(instance, self.colocs[ix].primary, ix);
            // A colocation ranks the candidates. An instance without a score may lack data.
            if delta < Score::ZERO || base >= Score::ZERO || self.follows(Rule::ColocationsPromote)
            {
                sum = sum.plus(delta);
            }
        }
        sum
    }

    /// Returns the role that an instance must have, whatever its promotion score.
    fn fixed_role(&self, instance: RscIx) -> Option<Role> {
        let leaves = self.leaves(instance);
        if leaves.iter().any(|l| !self.movable(*l)) {
            return leaves.iter().map(|l| self.rscs[*l].next_role).max();
        }
        let refused = |l: &RscIx| {
            let rsc = &self.rscs[*l];
            matches!(rsc.meta.target_role, Some(Role::Unpromoted | Role::Stopped))
                || rsc.now.preset == Some(Role::Unpromoted)
        };
        leaves.iter().any(refused).then_some(Role::Unpromoted)
    }

    /// Decides the role of every instance.
    pub(crate) fn set_roles(&mut self, clone: RscIx, info: &CloneInfo) {
        for instance in self.rscs[clone].children.clone() {
            let Some(node) = self.place_of(instance) else {
                let idle = self.follows(Rule::IdleFirst);
                let score = if idle { self.rscs[instance].rank } else { Score::NEG_INF };
                self.rscs[instance].promotion = score;
                self.note_promotion(instance, None, score);
                continue;
            };
            let priority = self.promotion_priority(clone, instance, node);
            let kept = self.fixed_role(instance) == Some(Role::Promoted);
            self.rscs[instance].rank = priority;
            self.rscs[instance].promotion = if kept { Score::INF } else { priority };
        }
        self.rank_candidates(clone);
        let mut promoted = 0;
        let mut per_node = vec![0; self.nodes.len()];
        for instance in self.rscs[clone].children.clone() {
            let Some(node) = self.place_of(instance) else { continue };
            self.note_promotion(instance, Some(node), self.rscs[instance].promotion);
            let room = Room {
                in_clone: promoted < info.promoted_max,
                on_node: per_node[node] < info.promoted_node_max,
            };
            match self.verdict(clone, instance, node, room) {
                Ok(()) => {
                    promoted += 1;
                    per_node[node] += 1;
                    for leaf in self.leaves(instance) {
                        if self.rscs[leaf].assigned.is_some() {
                            self.rscs[leaf].next_role = Role::Promoted;
                        }
                    }
                    let text = format!("promoted: promotion score {}", self.rscs[instance].rank);
                    self.because(instance, Some(node), "chosen", text);
                }
                Err((code, text)) => {
                    let score = self.rscs[instance].rank;
                    let text = format!("not promoted: {text} (promotion score {score})");
                    self.because(instance, Some(node), code, text);
                }
            }
        }
    }

    /// Sorts the instances by promotion score, including the node preferences of resources that
    /// depend on the promoted one.
    fn rank_candidates(&mut self, clone: RscIx) {
        let children = self.rscs[clone].children.clone();
        self.rscs[clone].merging = true;
        let mut table: Table = self.rscs[clone].scores.iter().copied().map(Some).collect();
        for i in &children {
            let score = self.rscs[*i].promotion;
            if let Some(n) = self.place_of(*i).filter(|_| score >= Score::ZERO) {
                table[n] = table[n].map(|old| old.plus(score));
            }
        }
        if self.follows(Rule::AskedTwice) {
            self.add_preferences_of_primaries(clone, &mut table);
        }
        for ix in self.with_this_list(clone) {
            let c = self.colocs[ix];
            if c.primary_role == Some(Role::Promoted) && self.influences(ix) {
                let pull = Pull { primaries: false, optional: true, positive: true };
                self.pull(c.dependent, ix, share(1.0, c.score), pull, &mut table);
            }
        }
        *self.rscs[clone].scores = settled(&table);
        if self.rscs[clone].no_promotion {
            self.rscs[clone].scores.fill(Score::NEG_INF);
        }
        let mut candidates: Vec<(RscIx, Score, Role, Standing)> = Vec::new();
        for i in children {
            let old = self.rscs[i].promotion;
            let fixed = self.fixed_role(i) == Some(Role::Promoted);
            let score = match self.place_of(i) {
                Some(_) if fixed => Score::INF,
                Some(n) if old >= Score::ZERO => self.rscs[clone].scores[n],
                Some(_) | None => old,
            };
            self.rscs[i].promotion = score;
            let standing = self.standing(i);
            candidates.push((i, score, self.current_role(i), standing));
        }
        self.rscs[clone].merging = false;
        let order =
            |a: &(RscIx, Score, Role, Standing), b: &(RscIx, Score, Role, Standing)| -> Ordering {
                b.1.cmp(&a.1).then(b.2.cmp(&a.2)).then_with(|| a.3.compare(&b.3))
            };
        let sorted = merge_sort(&candidates, &order);
        self.rscs[clone].children = sorted.into_iter().map(|c| c.0).collect();
    }

    fn current_role(&self, instance: RscIx) -> Role {
        let leaves = self.leaves(instance);
        let roles = leaves.iter().flat_map(|l| self.rscs[*l].active.iter().map(|a| a.role));
        roles.max().unwrap_or(Role::Stopped)
    }

    /// Returns whether a volume is promoted and can write on a node, although an instance that is
    /// not managed counts as promoted too. That one is back in maintenance after a takeover. The
    /// data plane lets only one of them write, so a demotion would only stop the service.
    fn works_beside_unmanaged(&self, clone: RscIx, instance: RscIx, node: NodeIx) -> bool {
        let is_sound = |leaf: &RscIx| {
            let mut active = self.rscs[*leaf].active.iter();
            active.any(|seen| seen.node == node && seen.role == Role::Promoted && !seen.failed)
        };
        let is_kept = |other: &RscIx| self.fixed_role(*other) == Some(Role::Promoted);
        self.leaves(instance).iter().any(is_sound)
            && self.is_replica(instance)
            && self.promotion_score(instance, node).is_some_and(|score| score > Score::ZERO)
            && self.rscs[clone].children.iter().any(is_kept)
    }

    /// Returns whether the instance may be promoted on its node, or why not.
    fn verdict(
        &self,
        clone: RscIx,
        instance: RscIx,
        node: NodeIx,
        room: Room,
    ) -> Result<(), (&'static str, &'static str)> {
        let leaves = self.leaves(instance);
        let promoted = self.current_role(instance) == Role::Promoted;
        if leaves.iter().any(|l| !self.movable(*l)) {
            return if promoted { Ok(()) } else { Err(("unmanaged", "it is not managed")) };
        }
        if let Some(why) = self.no_promotion(clone) {
            return Err(why);
        }
        if self.rscs[instance].promotion < Score::ZERO {
            if leaves.iter().any(|l| self.rscs[*l].meta.target_role == Some(Role::Unpromoted)) {
                return Err(("target-role", "target-role is Unpromoted"));
            }
            return Err(("not-promotable", "no promotion score allows it"));
        }
        let stays = || self.works_beside_unmanaged(clone, instance, node);
        if !room.in_clone && self.managed(clone) && !stays() {
            return Err(("promoted-max", "enough instances are promoted"));
        }
        if leaves.iter().any(|l| self.rscs[*l].assigned.is_none()) {
            return Err(("member", "a member of it is to be stopped"));
        }
        if self.rscs[instance].rank < Score::ZERO {
            return Err(("not-promotable", "no promotion score allows it"));
        }
        let container = self.nodes[node].kind.container();
        if !self.nodes[node].available() || container.is_some_and(|c| self.place_of(c).is_none()) {
            return Err(("node", "its node can not be used"));
        }
        if !room.on_node {
            return Err(("promoted-node-max", "enough instances are promoted on its node"));
        }
        if !promoted && !self.quorate && self.props.no_quorum == NoQuorum::Freeze && self.predicts()
        {
            return Err(("no-quorum", "no quorum and no-quorum-policy=freeze"));
        }
        Ok(())
    }

    fn no_promotion(&self, clone: RscIx) -> Option<(&'static str, &'static str)> {
        if self.rscs[clone].no_promotion {
            return Some(("ticket", "the ticket that this needs is not here"));
        }
        if self.rscs[clone].meta.target_role == Some(Role::Unpromoted)
            && !self.follows(Rule::InstancesHaveTargetRole)
        {
            return Some(("target-role", "target-role is Unpromoted"));
        }
        if !self.quorate && self.props.no_quorum == NoQuorum::Demote && !self.predicts() {
            return Some(("no-quorum", "no quorum and no-quorum-policy=demote"));
        }
        None
    }
}
