//! Keeps out a node that has gone on in a history which a forced takeover has dropped.
//!
//! Raft relies on two things that a forced election breaks. A node never applies an entry that is
//! replaced later, and no two leaders have the same term. Such a node would keep another state than
//! the cluster, so it has to join again as a new member.

use crate::consensus::LogId;
use crate::transport::node_context::NodeContext;
use serde::{Deserialize, Serialize};
use tonic::Status;

/// How far a node is that asks for readmission.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct History {
    /// The number of the first generation that it lacks.
    next_generation: u64,
    last: Option<LogId>,
    applied: Option<LogId>,
}

impl History {
    /// Returns the history of this node.
    pub(crate) fn of(context: &NodeContext) -> Self {
        let generations = context.succession.generations();
        Self {
            next_generation: u64::try_from(generations.len()).unwrap_or(u64::MAX),
            last: context.lookout.log().last_id(),
            applied: context.machine.last_applied(),
        }
    }

    /// Checks that raft can bring a node with this history up to date. Only the leader can tell.
    pub(crate) fn may_return(&self, context: &NodeContext) -> Result<(), Status> {
        let log = context.lookout.log();
        let has_applied_other = self.applied.is_some_and(|id| log.lacks(id));
        let mut generations = context.machine.generations().into_iter();
        let forced = generations
            .find(|(_, one)| one.number >= self.next_generation && one.cause.may_lack_history());
        // It lacks that entry. So another leader has written each of its own that is not older.
        let fork = forced.and_then(|(at, _)| log.id_at_or_purged(at));
        if context.is_leading() && (has_applied_other || fork.is_some() && self.last >= fork) {
            return Err(Status::failed_precondition(
                "this node has changes that the cluster has dropped; \
                 remove it with `crm cluster remove` on a member, then let it join again",
            ));
        }
        Ok(())
    }
}
