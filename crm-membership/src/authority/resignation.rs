//! Dynamic quorum: a member that stops cleanly gives up its vote if the others need that, and
//! the leader gives votes back (ADR-0033). `crm_quorum::dynamic` decides.

use crate::consensus::{Metrics, Types};
use crate::transport::node_context::{NodeContext, Stop};
use crm_core::store::State;
use crm_quorum::dynamic::Presence;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use std::collections::BTreeSet;

/// Returns the raft ids that should vote. `heard` says whether another member can take part.
pub(crate) fn wanted_voters(
    context: &NodeContext,
    metrics: &Metrics,
    state: &State,
    heard: impl Fn(u64, &str) -> bool,
) -> BTreeSet<u64> {
    let membership = metrics.membership_config.membership();
    let id_of = |name: &str| state.members.get(name).map(|member| member.raft_id);
    let name_of = |id: u64| {
        let peer = membership.get_node(&id)?;
        (id_of(&peer.name) == Some(id)).then(|| peer.name.clone())
    };
    // While the state and raft disagree about the members, the voters stay.
    let Some(voters) = membership.voter_ids().map(name_of).collect() else {
        return membership.voter_ids().collect();
    };
    // A member that a takeover has evicted is not in raft's membership until it asks to rejoin.
    let in_raft = |name: &str| id_of(name).filter(|id| name_of(*id).is_some());
    let presence = |name: &str| match in_raft(name) {
        Some(id) if id != metrics.id && !heard(id, name) => Presence::Away,
        Some(_) if is_leaving(context, state, name) => Presence::Leaving,
        Some(_) => Presence::Staying,
        None => Presence::Away,
    };
    state.wanted_voters(&voters, presence).iter().filter_map(|name| in_raft(name)).collect()
}

/// Checks whether the daemon that runs on a member now has announced its stop.
pub(crate) fn is_leaving(context: &NodeContext, state: &State, name: &str) -> bool {
    let Some(member) = state.members.get(name) else { return false };
    let running = if member.raft_id == context.settings.raft_id {
        context.succession.incarnation()
    } else {
        context.succession.heard_of(member.raft_id)
    };
    member.stopped.is_some_and(|stopped| stopped >= running)
}

/// Checks whether this node refuses an append, because an entry in it ends its vote. The leader
/// does not need this node for such an entry.
///
/// The entry is accepted only when it is committed. If the leader lost it in a crash, this node
/// could neither be elected nor vote for a shorter log. A node that stops never accepts it, so that
/// `crm cluster force` can still elect it if the others are lost for good.
pub(crate) fn refuses(context: &NodeContext, append: &AppendEntriesRequest<Types>) -> bool {
    let me = context.settings.raft_id;
    let last = append.entries.iter().rev().find_map(|entry| match &entry.payload {
        EntryPayload::Membership(membership) => Some((entry.log_id, membership)),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    });
    let Some((entry, membership)) = last else { return false };
    // A new leader also sends old entries again, and may need this node to commit them.
    let old = entry.leader_id.term < append.vote.leader_id.term;
    if old || membership.voter_ids().any(|id| id == me) {
        return false;
    }
    if *context.stop.borrow() != Stop::Running {
        context.stop.send_replace(Stop::Released);
        return true;
    }
    let committed = append.leader_commit.is_some_and(|at| at.index >= entry.index);
    !committed && context.voters().contains(&me)
}
