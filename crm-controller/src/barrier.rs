//! Keeps a plan from running beside the rest of an earlier one (ADR-0052).
//!
//! The log learns of a start, stop, promotion or demotion only when it has ended. So a new leader
//! does not know which are under way, nor does one that gave up waiting for a result. It first
//! sends a *barrier*: an order that does nothing, and that a node refuses while it changes a role.
//!
//! # What always holds
//!
//! When the log has the result of a barrier, it has those of all earlier changes of role on that
//! node, because a node reports in order. No more can follow: the node refuses older plans.

use crm_policy::plan::{Action, ActionKind, NodeView, Plan};
use std::collections::{BTreeMap, BTreeSet};

/// Checks for a barrier. It is sent as the end of a monitor of no resource, because members of
/// every release answer that.
pub(crate) const fn is_barrier(work: &ActionKind) -> bool {
    matches!(work, ActionKind::CancelMonitor { resource, .. } if resource.is_empty())
}

fn barrier(node: &str) -> Action {
    let node = node.to_owned();
    let kind = ActionKind::CancelMonitor { node, resource: String::new(), interval_ms: 0 };
    Action { kind, needs: BTreeSet::new(), priority: 0 }
}

/// Returns the node on which an action changes a role.
fn changes_role_on(work: &ActionKind) -> Option<&String> {
    let ActionKind::Op(spec) = work else { return None };
    spec.changes_role().then_some(&spec.node)
}

/// The nodes that make no change of role that this planner does not know of.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    /// The term in which each has passed a barrier.
    passed: BTreeMap<String, u64>,
}

impl Barriers {
    /// Returns the plan of the barriers that have to come before `plan`, if any.
    pub(crate) fn before(
        &self,
        plan: &Plan,
        nodes: &BTreeMap<String, NodeView>,
        term: u64,
    ) -> Option<Plan> {
        if plan.actions.iter().all(|action| changes_role_on(&action.kind).is_none()) {
            return None;
        }
        // The planner itself holds starts back for nodes that are not online.
        let online = nodes.iter().filter(|(_, view)| view.online).map(|(node, _)| node);
        let unknown = online.filter(|node| self.passed.get(*node) != Some(&term));
        let actions: Vec<Action> = unknown.map(|node| barrier(node)).collect();
        (!actions.is_empty()).then(|| Plan { actions, ..Plan::default() })
    }

    /// Notes an order of this term whose result is known.
    pub(crate) fn reported(&mut self, work: &ActionKind, term: u64) {
        if let ActionKind::CancelMonitor { node, .. } = work
            && is_barrier(work)
        {
            self.passed.insert(node.clone(), term);
        }
    }

    /// Notes an order whose transition has ended without its result. It may still be carried out.
    pub(crate) fn given_up(&mut self, work: &ActionKind) {
        if let Some(node) = changes_role_on(work) {
            self.passed.remove(node);
        }
    }
}
