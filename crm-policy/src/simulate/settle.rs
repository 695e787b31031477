//! Plans and applies until nothing changes.
//!
//! One plan is no fair measure of a policy. The daemon fences outside its plans, and leaves to a
//! later plan what depends on a probe, a connection or a promotion. Pacemaker does the same with
//! other things. Only the state in which they come to rest can be compared.

use super::input::{Ask, Policy};
use super::run::Run;
use super::world::{Outcome, World};
use crate::plan::{ActionKind, ClusterOp, NodeView, Picture, Plan, picture, survey};
use crm_core::lrm::{Exec, OpRecord};
use crm_core::xml::Document;
use std::collections::BTreeMap;

/// The most plans of one simulation. A cluster that needs more does not come to rest.
pub const PLANS_MAX: usize = 20;

/// One plan, and the fencing that goes with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// The summary of the plan.
    pub summary: Vec<String>,
    /// The nodes that the daemon fences beside the plan, with the reasons.
    pub fenced: BTreeMap<String, String>,
}

/// How a cluster comes to rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settled {
    /// The plans that have changed something.
    pub rounds: Vec<Round>,
    /// The state after them.
    pub after: Picture,
    /// Nothing changes any more. Otherwise the simulation was ended after [`PLANS_MAX`] plans.
    pub at_rest: bool,
}

impl Settled {
    /// Returns what follows the first plan of `run`, as lines of a summary.
    #[must_use]
    pub fn later(&self, run: &Run) -> Vec<String> {
        let mut lines = Vec::new();
        for (number, round) in self.rounds.iter().enumerate() {
            if number > 0 || round.summary != run.plan.summary {
                lines.extend(round.summary.iter().filter(|l| !l.ends_with("blocked")).cloned());
            }
            let fenced = round.fenced.iter();
            lines.extend(fenced.map(|(node, why)| format!("* Fence (off) {node} '{why}'")));
        }
        lines
    }
}

/// Makes plans and executes them until one changes nothing. A fenced node stays off. The `outcomes`
/// hold for every plan.
#[must_use]
pub fn settle(document: &Document, ask: Ask, outcomes: &[Outcome]) -> Settled {
    let mut world = World::new(document.clone(), ask.policy);
    let mut rounds = Vec::new();
    let at_rest = (0..PLANS_MAX).any(|_| {
        let plan = survey(&ask.input(&world.document), false).1.plan;
        world.carry_out(&plan, outcomes);
        let (fenced, forgot) = (world.fence_beside(&plan), world.forget(&plan));
        let acts = plan.actions.iter().any(|action| changes(&action.kind));
        let changed = acts || forgot || !fenced.is_empty() || !plan.vacated.is_empty();
        if changed {
            rounds.push(Round { summary: plan.summary, fenced });
        }
        !changed
    });
    Settled { rounds, after: picture(&ask.input(&world.document)), at_rest }
}

/// Returns whether an action can change where a resource runs, or what is known about that.
fn changes(action: &ActionKind) -> bool {
    match action {
        ActionKind::Op(spec) => spec.interval_ms == 0 && spec.op != "notify",
        ActionKind::Cluster(ClusterOp::Fence { how, .. }) => how != "on",
        ActionKind::Cluster(_) | ActionKind::CancelMonitor { .. } | ActionKind::Pseudo { .. } => {
            false
        }
    }
}

impl World {
    /// Does what the controller does beside a plan. Returns the nodes that it has fenced.
    fn fence_beside(&mut self, plan: &Plan) -> BTreeMap<String, String> {
        if self.policy == Policy::Pacemaker {
            return BTreeMap::new();
        }
        for node in &plan.vacated {
            // No agent runs here that could set the promotion scores again.
            let attrs = std::mem::take(&mut self.node(node).attrs);
            self.fence(node);
            self.node(node).attrs = attrs;
        }
        let Document { cib, nodes, fence, quorate, rules, .. } = &self.document;
        let device = rules.has_watchdog
            || cib.properties.flag("have-watchdog") == Some(true)
            || cib.primitives().iter().any(|p| p.agent.class == "stonith");
        let decides = *quorate || cib.properties.get("no-quorum-policy") == Some("ignore");
        if !(cib.fencing_enabled() && device && decides) {
            return BTreeMap::new();
        }
        let lost = nodes.iter().filter(|(_, view)| **view == NodeView::LOST);
        let mut all: BTreeMap<String, String> =
            lost.map(|(node, _)| (node.clone(), "it was lost".to_owned())).collect();
        all.extend(fence.clone().into_iter().chain(plan.fences.clone()));
        all.keys().for_each(|node| self.fence(node));
        all
    }

    /// Deletes the records that Pacemaker's nodes would delete, and that its simulator keeps.
    /// Returns whether failures were among them.
    fn forget(&mut self, plan: &Plan) -> bool {
        let mut any = false;
        for action in &plan.actions {
            match &action.kind {
                ActionKind::Cluster(ClusterOp::ClearFailures { node, resource }) => {
                    any |= self.forget_failures(node, resource);
                    self.drop_records(node, resource, |op| op.id.ends_with("_last_failure_0"));
                }
                ActionKind::Op(spec) if changes(&action.kind) => {
                    self.drop_records(&spec.node, &spec.resource, |op| op.exec == Exec::Pending);
                }
                ActionKind::Cluster(ClusterOp::Fence { node, how }) if how == "on" => {
                    let attrs = &mut self.node(node).attrs;
                    attrs.retain(|name, _| !name.starts_with("#digests-"));
                    attrs.insert("#node-unfenced".to_owned(), "1".to_owned());
                }
                ActionKind::Op(_)
                | ActionKind::Cluster(_)
                | ActionKind::CancelMonitor { .. }
                | ActionKind::Pseudo { .. } => {}
            }
        }
        any
    }

    fn drop_records(&mut self, node: &str, resource: &str, gone: impl Fn(&OpRecord) -> bool) {
        for record in self.records(node, resource) {
            record.ops.retain(|op| !gone(op));
        }
    }
}
