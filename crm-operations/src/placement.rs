//! Predicts where the cluster runs resources, with the daemon's own policy and its last status.

use crate::status::scene::of_reply;
use crm_core::cib::{Cib, Resource, Role, Score};
use crm_core::report::StatusReply;
use crm_core::xml::Document;
use crm_policy::why::Facts;
use std::collections::BTreeSet;

/// Returns the live cluster as if it had the configuration `cib`.
#[must_use]
pub fn document(status: &StatusReply, cib: &Cib) -> Document {
    Document { cib: cib.clone(), ..of_reply(status) }
}

/// Returns the primitives that would run before a change and not after it.
pub(crate) fn stopped<'f>(before: &'f Facts<'_>, after: &Facts<'_>) -> Vec<&'f str> {
    let kept = running(after);
    running(before).into_iter().filter(|id| !kept.contains(id)).collect()
}

fn running<'f>(facts: &'f Facts<'_>) -> BTreeSet<&'f str> {
    let placed = facts.explained.plan.placements.iter().filter(|p| p.node.is_some());
    placed.map(|p| p.instance.resource.as_str()).collect()
}

/// A resource as the cluster places it.
#[derive(Debug)]
pub(crate) struct Subject {
    /// The id that a location has to name. For a resource inside a clone, it is that of the clone.
    pub(crate) id: String,
    /// A promotable clone: only its promoted instance counts.
    pub(crate) promotable: bool,
    /// What is placed together: for a member of a group, the group.
    whole: String,
}

impl Subject {
    /// Returns how the cluster places the resource `id`.
    pub(crate) fn of(cib: &Cib, id: &str) -> Self {
        let top = cib.top_of(id);
        let whole = top.map_or(id, Resource::id).to_owned();
        let id = match top {
            Some(Resource::Clone(_) | Resource::Bundle(_)) => whole.clone(),
            Some(Resource::Primitive(_) | Resource::Group(_)) | None => id.to_owned(),
        };
        let promotable = matches!(top, Some(Resource::Clone(clone)) if clone.promotable());
        Self { id, promotable, whole }
    }

    /// Returns what it does on the nodes where it is.
    pub(crate) const fn verb(&self) -> &'static str {
        if self.promotable { "is promoted" } else { "runs" }
    }

    /// Returns whether its instance on a node can be promoted now, according to its agent.
    pub(crate) fn can_be_promoted(&self, facts: &Facts<'_>, node: &str) -> bool {
        facts.primitives(&self.whole).iter().any(|primitive| {
            facts.placements(primitive).any(|placement| {
                let score = facts.promotion(placement);
                placement.node.as_deref() == Some(node) && score.is_some_and(|s| s >= Score::ZERO)
            })
        })
    }
}

/// The nodes of a resource.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Places {
    /// Where it is now.
    pub(crate) now: BTreeSet<String>,
    /// Where it is planned to be.
    pub(crate) next: BTreeSet<String>,
    /// All of it is where it is planned to be, and the cluster has nothing more to do with it.
    pub(crate) settled: bool,
}

impl Places {
    /// Returns the present and the planned nodes.
    pub(crate) fn of(facts: &Facts<'_>, subject: &Subject) -> Self {
        let counts = |role: Role| !subject.promotable || role == Role::Promoted;
        let mut out = Self { now: BTreeSet::new(), next: BTreeSet::new(), settled: true };
        for primitive in facts.primitives(&subject.whole) {
            for placement in facts.placements(&primitive) {
                let here = placement.now.iter().filter(|(_, role)| counts(*role));
                let now: BTreeSet<String> = here.map(|(node, _)| node.clone()).collect();
                let there = placement.node.iter().filter(|_| counts(placement.role));
                let next: BTreeSet<String> = there.cloned().collect();
                let busy = !next.is_empty() && facts.acts_on(placement);
                out.settled &= now == next && !busy;
                out.now.extend(now);
                out.next.extend(next);
            }
        }
        out
    }
}
