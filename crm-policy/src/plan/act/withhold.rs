//! Starts and promotions that the plan holds back: until a lost node is fenced, until a node
//! has reported what it runs, or until there is quorum.

use crate::plan::model::{Model, NoQuorum, NodeIx, RscIx};
use crate::plan::table::actions::{Flag, Table, Task, needed};
use crm_core::cib::Role;

/// Makes the starts and promotions of a primitive impossible where they must not happen now.
pub(crate) fn apply(model: &mut Model<'_>, table: &mut Table, r: RscIx) {
    let node = model.rscs[r].assigned;
    let rising: Vec<_> =
        [Task::Start, Task::Promote].iter().flat_map(|t| needed(table, r, *t)).collect();
    if model.without_quorum(r) {
        model.because(r, node, "no-quorum", "no quorum: nothing new is started".to_owned());
    } else if let Some(text) = model.waits_for_fencing(r).or_else(|| model.waits_for_report(r)) {
        if rising.is_empty() {
            return;
        }
        model.because(r, node, "unclean", text);
    } else {
        return;
    }
    for act in rising {
        table.clear(act, Flag::RUNNABLE);
    }
}

impl Model<'_> {
    /// Returns whether there is no quorum and the policy forbids a start or promotion of this
    /// resource.
    fn without_quorum(&self, r: RscIx) -> bool {
        let rsc = &self.rscs[r];
        let here = rsc.active.iter().find(|a| Some(a.node) == rsc.assigned).map(|a| a.role);
        !self.quorate
            && match self.props.no_quorum {
                NoQuorum::Freeze => {
                    rsc.active.is_empty() || here.is_some_and(|now| rsc.next_role > now)
                }
                NoQuorum::Demote => rsc.active.is_empty(),
                NoQuorum::Stop | NoQuorum::Suicide | NoQuorum::Ignore => false,
            }
    }

    /// Returns a lost member that may still run resources. For remote nodes see
    /// `sequence/remote_order.rs`.
    pub(crate) fn unclean_node(&self) -> Option<NodeIx> {
        self.nodes.iter().position(|n| !n.online && !n.clean && n.kind.connection().is_none())
    }

    /// Returns why a start or promotion of `r` must wait for fencing, if it must.
    fn waits_for_fencing(&self, r: RscIx) -> Option<String> {
        if !self.rscs[r].meta.needs_fencing {
            return None;
        }
        let node = self.unclean_node()?;
        Some(format!("waits until {} is confirmed to run nothing", self.nodes[node].name))
    }

    /// Returns why a start or promotion of `r` must wait for a node that is up but has not reported
    /// what it runs, if it must. While `r` is active (promoted) on no known node, it may be so on
    /// that one.
    fn waits_for_report(&self, r: RscIx) -> Option<String> {
        let node = self.nodes.iter().find(|n| n.pending && n.kind.connection().is_none())?;
        let found = if self.rscs[r].next_role == Role::Promoted {
            let clone = self.rscs[r].clone.unwrap_or(r);
            self.leaves(clone).iter().any(|l| self.promoted_somewhere(*l))
        } else {
            !self.rscs[r].active.is_empty()
        };
        (!found).then(|| format!("waits until {} has reported its resources", node.name))
    }

    fn promoted_somewhere(&self, r: RscIx) -> bool {
        self.rscs[r].active.iter().any(|a| a.role == Role::Promoted)
    }
}
