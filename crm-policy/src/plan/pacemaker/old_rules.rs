//! Decisions that only Pacemaker 2.1.5 makes, for the old ones of the [`Rule`]s.

use crate::plan::Rule;
use crate::plan::model::{ColocIx, Kind, Model, RscIx};
use crate::plan::observe::observed::alive;
use crate::plan::place::pull::{Pull, Table, share};
use crm_core::cib::{Role, Score};
use std::cmp::Ordering;

impl Model<'_> {
    /// Returns whether a parent's colocation counts for a resource inside it. In an old release it
    /// may not, or not yet.
    pub(crate) fn inherits(&self, at: RscIx, of: RscIx, with: bool, ix: ColocIx) -> bool {
        let parent = &self.rscs[at];
        if at == of {
            return true;
        }
        match &parent.kind {
            Kind::Group { .. } if self.follows(Rule::GroupsSpeakLate) => {
                parent.assigning || parent.done
            }
            Kind::Clone(info) if self.follows(Rule::WishesOfFew) && parent.assigning => {
                let nodes = (0..self.nodes.len()).filter(|n| self.nodes[*n].available());
                let score = self.colocs[ix].score;
                let counts = score < Score::ZERO || (!with && score == Score::INF);
                counts || info.max < nodes.count()
            }
            Kind::Group { .. } | Kind::Clone(_) | Kind::Primitive => true,
        }
    }

    /// Sorts the colocations of a resource as an old release inherits them.
    pub(crate) fn sort_as_inherited(&self, r: RscIx, with: bool, list: &mut [ColocIx]) {
        list.sort_by(|a, b| {
            self.compare_colocations(*a, *b, with)
                .then_with(|| self.compare_inherited(r, (*a, *b), with))
        });
    }

    /// Compares otherwise equal colocations: the one written later counts first. An old release
    /// passes them down one by one, which reverses their order each time, and the one passed down
    /// last counts first.
    fn compare_inherited(&self, r: RscIx, (a, b): (ColocIx, ColocIx), with: bool) -> Ordering {
        let hops = |ix: ColocIx| {
            let c = &self.colocs[ix];
            let owner = if with { c.primary } else { c.dependent };
            let (mut at, mut hops) = (Some(r), 0);
            while let Some(one) = at.filter(|one| *one != owner) {
                at = self.rscs[one].parent;
                let rule = match at.map(|p| &self.rscs[p].kind) {
                    Some(Kind::Group { .. }) => Rule::GroupsSpeakLate,
                    Some(Kind::Clone(_)) => Rule::WishesOfFew,
                    Some(Kind::Primitive) | None => continue,
                };
                hops += i32::from(self.follows(rule));
            }
            hops
        };
        let (x, y) = (hops(a), hops(b));
        y.cmp(&x).then(if x % 2 == 0 { b.cmp(&a) } else { a.cmp(&b) })
    }

    /// Adds the preferences that are bound to the last member of a group once more.
    pub(crate) fn pull_behind_last(
        &mut self,
        group: RscIx,
        factor: f32,
        pull: Pull,
        table: &mut Table,
    ) {
        let Some(last) = self.rscs[group].children.last().copied() else { return };
        let mut work = table.clone();
        if self.pull_further(last, factor, pull, &mut work) {
            *table = work;
        }
    }

    /// Adds the node preferences of the resources that the promoted instance follows.
    pub(crate) fn add_preferences_of_primaries(&mut self, clone: RscIx, table: &mut Table) {
        for ix in self.this_with_list(clone) {
            let c = self.colocs[ix];
            if c.dependent_role == Some(Role::Promoted) {
                let optional = c.score != Score::INF;
                let pull = Pull { primaries: false, optional, positive: false };
                self.pull(c.primary, ix, share(1.0, c.score), pull, table);
            }
        }
    }
}

/// Returns whether an old release hides it. Such a release shows a collection only where its
/// managed members are active, or where a member is on an online node.
pub(crate) fn hidden(model: &Model<'_>, r: RscIx) -> bool {
    let leaves = model.leaves(r);
    let online = |l: &RscIx| model.rscs[*l].active.iter().any(|a| model.nodes[a.node].online);
    model.rscs[r].parent.is_none()
        && !model.rscs[r].children.is_empty()
        && leaves.iter().any(|l| alive(model, *l))
        && model.places(r).is_empty()
        && !leaves.iter().any(online)
}
