//! Reads live migrations from our own histories: which are half done, which are complete, and where
//! a stop is missing.

use super::history::Finding;
use crate::plan::model::{Node, NodeIx, ObservedState};
use crm_core::cib::Role;
use crm_core::status::{ResourceHistory, Status};

/// The state of a primitive's live migrations.
#[derive(Debug, Default)]
pub(crate) struct Migrations {
    /// Source and target of each migration that has it active on both.
    pub(crate) both: Vec<(NodeIx, NodeIx)>,
    /// Those of them whose first half is done, and which can go on.
    pub(crate) partial: Vec<(NodeIx, NodeIx)>,
    /// Source and target of each migration that lacks only the stop on the source.
    pub(crate) left: Vec<(NodeIx, NodeIx)>,
}

/// Reads the migrations of the primitive `id`, and corrects in `findings` (by node) where it is
/// active.
pub(crate) fn read(
    nodes: &[Node<'_>],
    status: &Status,
    id: &str,
    findings: &mut [Finding],
) -> Migrations {
    let mut out = Migrations::default();
    for n in 0..nodes.len() {
        let Some(history) = told(nodes, status, n, id) else { continue };
        let (Some(target), Some(here)) = (&history.migrated_to, findings[n].seen) else { continue };
        let Some(to) = nodes.iter().position(|node| node.name == target.as_str()) else {
            // It has been stopped on the target since, or the target is no longer a member.
            again(&mut findings[n], here, "it has left by a live migration that was undone");
            continue;
        };
        if history.pending.is_some() {
            let text = format!("a live migration to {target} is under way");
            findings[n].seen = Some(ObservedState { blocked: true, ..here });
            findings[n].note = Some(("migration", text));
            continue;
        }
        let halfway = history.failure.as_ref().is_none_or(|f| f.op != "migrate_to");
        let there = told(nodes, status, to, id);
        match findings[to].seen {
            Some(seen) if seen.failed => {}
            Some(_) if halfway => {
                findings[n].seen = None;
                if nodes[n].online {
                    out.left.push((n, to));
                }
            }
            Some(_) => {}
            None if nodes[to].online && there.is_none() => {
                // The probe there will find its state.
            }
            None if nodes[to].online => {
                let seen = ObservedState { node: to, failed: !halfway, ..here };
                findings[to].seen = Some(seen);
                if halfway && nodes[n].online {
                    out.partial.push((n, to));
                }
            }
            None if nodes[to].clean => {
                again(&mut findings[n], here, "it was lost with the node that it had moved to");
            }
            None => {
                findings[to].seen = Some(ObservedState { node: to, blocked: true, ..here });
                let text = "it may have arrived there by live migration, and it is not confirmed that the node runs nothing";
                findings[to].note = Some(("unclean", text.to_owned()));
            }
        }
        if findings[n].seen.is_some() && findings[to].seen.is_some() {
            out.both.push((n, to));
        }
    }
    out
}

/// Marks it as failed, so that it is stopped and started.
fn again(finding: &mut Finding, here: ObservedState, why: &str) {
    finding.seen = Some(ObservedState { failed: true, ..here });
    finding.note = Some(("migration", why.to_owned()));
}

fn told<'s>(
    nodes: &[Node<'_>],
    status: &'s Status,
    node: NodeIx,
    id: &str,
) -> Option<&'s ResourceHistory> {
    let history = status.nodes.get(nodes[node].name)?.resources.get(id)?;
    (history.role.is_some_and(|r| r != Role::Promoted)).then_some(history)
}
