//! What the other members refuse to a restricted witness (ADR-0034). They judge by the caller's
//! certificate, and do not rely on the witness's own daemon.

use crate::authority::proposer::Ask;
use crate::consensus::Types;
use crate::consensus::types::Entry;
use crate::transport::node_context::NodeContext;
use crm_core::store::Command;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use tonic::Status;

/// Returns the reason of every refusal, if the caller is a restricted witness.
fn refusal(context: &NodeContext, caller: u64) -> Option<String> {
    context.is_restricted(caller).then(|| {
        let name = context.called(caller);
        format!("{name} is a witness, which only votes: run the command on a node")
    })
}

/// Refuses a call that makes this node act.
pub(crate) fn may_order(context: &NodeContext, caller: u64) -> Result<(), Status> {
    refusal(context, caller).map_or(Ok(()), |why| Err(Status::permission_denied(why)))
}

/// Returns why the leader refuses a request.
pub(crate) fn refused_request(context: &NodeContext, caller: u64, ask: &Ask) -> Option<String> {
    let why = refusal(context, caller)?;
    let Ask::Write(request) = ask else { return Some(why) };
    let command = serde_json::from_slice::<Command>(&request.command);
    (!command.is_ok_and(|command| command.is_open_to(&context.called(caller)))).then_some(why)
}

/// Refuses commands that a witness has written as the leader. It may pass on older ones.
pub(crate) fn may_append(
    context: &NodeContext,
    caller: u64,
    append: &AppendEntriesRequest<Types>,
) -> Result<(), Status> {
    let own_command = |entry: &Entry| {
        entry.log_id.leader_id.term >= append.vote.leader_id.term
            && matches!(&entry.payload, EntryPayload::Normal(write) if !write.command.is_empty())
    };
    if append.entries.iter().any(own_command) { may_order(context, caller) } else { Ok(()) }
}
