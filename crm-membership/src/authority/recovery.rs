//! Applies the rules for a log that went back (ADR-0031) to raft's calls, and keeps the other
//! members informed of how far this node's log is.

use crate::authority::proposer::Proposer;
use crate::consensus::{Raft, Types, Vote, incarnation, position_of};
use crate::transport::heartbeat::Heartbeats;
use crate::transport::node_context::NodeContext;
use crate::transport::raft_calls;
use crm_quorum::reversion::{Appended, Floor, Reversion, Trust};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

/// Time between two rounds. A member that does not lead knows the log of another such member as it
/// was up to this long ago.
const ROUND: Duration = Duration::from_secs(1);

/// Returns the vote that makes a leader or a candidate go on in a term after `term`. It elects
/// nobody, because this node has not asked for it.
pub(crate) fn beyond(context: &NodeContext, term: u64) -> Vote {
    Vote::new(term, context.settings.raft_id)
}

/// Returns the answer to a leader that was replaced in a term which this node has forgotten.
pub(crate) fn replaced(context: &NodeContext, leader: &Vote) -> Option<Vote> {
    let forgotten = context.lookout.core().replaced(leader.leader_id.term);
    forgotten.map(|term| beyond(context, term))
}

/// Serves a leader's append.
pub(crate) async fn append(
    raft: &Raft,
    context: &NodeContext,
    question: AppendEntriesRequest<Types>,
) -> Result<AppendEntriesResponse<Types>, RaftError<Types>> {
    if let Some(vote) = replaced(context, &question.vote) {
        return Ok(AppendEntriesResponse::HigherVote(vote));
    }
    let (term, leader) = (question.vote.leader_id.term, question.vote.leader_id.voted_for);
    let matched = question.entries.last().map(|entry| entry.log_id).or(question.prev_log_id);
    let (matched, committed) = (matched.map(position_of), question.leader_commit.map(position_of));
    // Without entries, a leader names only an entry that this node has acknowledged to it.
    let acknowledged = question.entries.is_empty();
    let answer = raft.append_entries(question).await?;
    let lookout = &context.lookout;
    match answer {
        AppendEntriesResponse::Success => {
            lookout.act(|core| core.appended(Appended { term, matched, committed }));
        }
        // A leader of a released build never sends acknowledged entries again in the same term.
        AppendEntriesResponse::Conflict if acknowledged && !lookout.core().sends_notes(leader) => {
            lookout.act(|core| core.lacks(leader, Floor { term, last: matched }));
            return Ok(AppendEntriesResponse::HigherVote(beyond(context, term + 1)));
        }
        AppendEntriesResponse::Conflict
        | AppendEntriesResponse::PartialSuccess(_)
        | AppendEntriesResponse::HigherVote(_) => {}
    }
    Ok(answer)
}

/// Exchanges stamps with the members until the membership ends. Raft's own calls carry them only
/// between the leader and each follower.
pub(crate) async fn exchange(
    Proposer { raft, context }: Proposer,
    heartbeats: Arc<Heartbeats>,
    failure: watch::Sender<Option<String>>,
) {
    let mut pace = tokio::time::interval(ROUND);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    pace.tick().await;
    greet(&context, |_| true).await;
    context.lookout.act(Reversion::asked);
    let why = loop {
        if context.lookout.core().trust() == Trust::Behind && is_elected(&raft) {
            context.lookout.act(Reversion::accept);
        }
        match store(&context).await {
            Ok(None) => {}
            Ok(Some(why)) => break why,
            Err(error) => break format!("cannot store how far the logs are: {error}"),
        }
        pace.tick().await;
        let peers = heartbeats.peers().borrow().clone();
        greet(&context, |name| peers.get(name).is_some_and(|peer| peer.alive)).await;
    };
    tracing::error!(why);
    failure.send_replace(Some(why));
}

/// Calls the chosen members, unless they have this node's present stamp.
async fn greet(context: &Arc<NodeContext>, chosen: impl Fn(&str) -> bool) {
    let limit = Duration::from_millis(context.settings.profile.timing().dead_after_ms);
    let (mut members, log) = (context.members(), context.lookout.progress());
    members.remove(&context.settings.raft_id);
    members.retain(|id, peer| chosen(&peer.name) && !context.lookout.core().knows(*id, log));
    let calls = members.into_iter().map(|(id, peer)| raft_calls::greet(context, id, peer));
    if tokio::time::timeout(limit, futures::future::join_all(calls)).await.is_err() {
        tracing::debug!("not all members have answered a greeting");
    }
}

/// Checks whether other voters have made this node's log the cluster's.
fn is_elected(raft: &Raft) -> bool {
    let seen = raft.metrics().borrow_watched().clone();
    seen.state == ServerState::Leader
        && seen.last_applied.is_some_and(|id| position_of(id).term == seen.current_term)
        && seen.membership_config.voter_ids().any(|id| id != seen.id)
}

/// Stores the stamps. Returns why the daemon must start again, if it must.
async fn store(context: &NodeContext) -> io::Result<Option<String>> {
    let outlived = context.lookout.core().outlived();
    context.lookout.store().await?;
    let Some(known) = outlived else { return Ok(None) };
    incarnation::store(&context.settings.data_dir, known)?;
    Ok(Some("the clock or the memory of this node went back with its log".to_owned()))
}
