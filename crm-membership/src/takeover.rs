//! Carries out what the takeover decides: calls to raft and to peers, and alarms (ADR-0010).

use crate::consensus::{Peer, Raft, Request};
use crate::transport::node_context::NodeContext;
use crm_quorum::lineage::RaftId;
use crm_quorum::takeover::{Alarm, Effect, Event, Step};
use openraft::ChangeMembers;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use uuid::Uuid;

/// Pause before unfinished work is tried again.
const AGAIN: Duration = Duration::from_millis(250);
/// Time limit of one step. The takeover requests it again after that.
const STEP_LIMIT: Duration = Duration::from_secs(2);

/// Carries out the takeover's effects until the membership ends.
pub(crate) async fn carry_out(
    raft: Raft,
    context: Arc<NodeContext>,
    mut effects: mpsc::UnboundedReceiver<Effect>,
) {
    let mut briefs = context.succession.briefs();
    loop {
        raft.runtime_config().elect(briefs.borrow_and_update().may_elect);
        let pause = async {
            if context.succession.busy() {
                tokio::time::sleep(AGAIN).await;
            } else {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            effect = effects.recv() => match effect {
                Some(effect) => carry(&raft, &context, effect).await,
                None => return,
            },
            change = briefs.changed() => if change.is_err() { return },
            () = pause => context.succession.handle(Event::Tick),
        }
    }
}

async fn carry(raft: &Raft, context: &Arc<NodeContext>, effect: Effect) {
    let (what, work) = match effect {
        Effect::Store(_) | Effect::Mark(_) => return,
        Effect::Fence { peer, .. } => {
            return tracing::info!(
                peer,
                "this node may go on alone once the peer is confirmed off"
            );
        }
        Effect::Yield { by } => {
            let by = context.name_of(by).unwrap_or_default();
            return tracing::error!(
                by,
                "the cluster has continued without this node: it stops its resources"
            );
        }
        Effect::GiveUp { to } => {
            let to = context.name_of(to).unwrap_or_default();
            return tracing::error!(
                to,
                "the other side was chosen in the merge: this node stops its resources and joins again"
            );
        }
        Effect::Alarm(alarm) => return alarmed(context, &alarm),
        Effect::SimulatePeers(whom) => {
            tracing::warn!(?whom, "answering for members that are confirmed off");
            ("wake", tokio::time::timeout(STEP_LIMIT, wake(raft, whom)).await)
        }
        Effect::Do(step) => {
            ("takeover", tokio::time::timeout(STEP_LIMIT, go(raft, context, step)).await)
        }
        // A diverged history cannot be updated by raft. This node gives it up instead.
        Effect::AskRejoin { .. } if context.surrender.borrow().is_some() => {
            ("giving up", Ok(crate::lifecycle::merge::surrender(context).await))
        }
        Effect::AskRejoin { of } => (
            "rejoin",
            tokio::time::timeout(
                STEP_LIMIT,
                crate::transport::raft_calls::rejoin(context, raft, of),
            )
            .await,
        ),
        // This was requested before the takeover was decided. No member may be added while the vote
        // of a node that is off still counts.
        Effect::AddLearner(_) | Effect::ChangeMembers(_) if context.succession.is_taking_over() => {
            return;
        }
        Effect::AddLearner(id) => {
            ("taking back", tokio::time::timeout(STEP_LIMIT, add_learner(raft, context, id)).await)
        }
        Effect::ChangeMembers(voters) => {
            let change = ChangeMembers::AddVoterIds(voters);
            ("voters", tokio::time::timeout(STEP_LIMIT, change_members(raft, change)).await)
        }
    };
    match work {
        Ok(Ok(())) => {}
        Ok(Err(why)) => tracing::info!(what, why, "failed; will be tried again"),
        Err(_) => tracing::info!(what, "timed out; will be tried again"),
    }
}

fn alarmed(context: &NodeContext, alarm: &Alarm) {
    let name = |id: RaftId| context.name_of(id).unwrap_or_else(|| id.to_string());
    match alarm {
        Alarm::Diverged(foreign) => tracing::error!(
            peer = name(foreign.peer),
            "DIVERGED: both sides have continued without each other; `crm cluster merge` compares and merges them"
        ),
        Alarm::FencingDoubtful(peer) => tracing::error!(
            peer = name(*peer),
            "a node that was confirmed off is heard without a restart: check whether its fence device really switches it off"
        ),
        Alarm::BrokenLineage(gap) => {
            tracing::error!(%gap, "the log holds a generation out of order");
        }
    }
}

async fn wake(raft: &Raft, whom: BTreeSet<RaftId>) -> Result<(), String> {
    raft.trigger().reset_backoff(whom).await.map_err(|e| e.to_string())
}

async fn go(raft: &Raft, context: &NodeContext, step: Step) -> Result<(), String> {
    match step {
        Step::Elect => {
            tracing::warn!("continuing alone: electing this node");
            raft.runtime_config().elect(true);
            raft.trigger().elect(false).await.map_err(|e| e.to_string())
        }
        Step::Propose(generation) => {
            tracing::warn!(%generation, "continuing alone: recording the generation");
            let generation = Some(Box::new(generation));
            let request = Request { id: Uuid::new_v4(), command: Vec::new(), generation };
            raft.client_write(request).await.map(drop).map_err(|e| e.to_string())
        }
        Step::Alone => {
            let me = context.settings.raft_id;
            tracing::warn!("continuing alone: becoming the only voter");
            change_members(raft, ChangeMembers::ReplaceAllVoters(BTreeSet::from([me]))).await
        }
    }
}

async fn add_learner(raft: &Raft, context: &NodeContext, id: RaftId) -> Result<(), String> {
    let peer: Peer = context.members().remove(&id).ok_or("it is no member")?;
    tracing::info!(
        node = peer.name,
        "a member is back: it receives the missing log entries, then votes again"
    );
    let nodes = BTreeMap::from([(id, peer)]);
    raft.change_membership(ChangeMembers::AddNodes(nodes), true)
        .await
        .map(drop)
        .map_err(|e| e.to_string())
}

async fn change_members(raft: &Raft, change: ChangeMembers<RaftId, Peer>) -> Result<(), String> {
    raft.change_membership(change, false).await.map(drop).map_err(|e| e.to_string())
}
