//! The interface of this package for the daemon: a [`Handle`] to the node's membership.

use crate::authority::leadership::Leadership;
use crate::authority::lease;
use crate::authority::proposer::{ProposeError, Proposer};
use crate::authority::resignation;
use crate::authority::votes::{Act, Votes};
use crate::consensus::log::LogStore;
use crate::consensus::succession::{Standing, new_id};
use crate::consensus::{Peer, voters_of};
use crate::identity::token::now_s;
use crate::lifecycle::admission::{Admission, AdmitError};
use crate::lifecycle::departure;
use crate::lifecycle::relocation::{Doors, MoveError};
use crate::lifecycle::renewal::{self, RenewError};
use crate::orders::{
    AgentQuery, DiskQuery, FenceWork, Inbox, Incoming, Inquiry, Queues, SPREAD_LIMIT,
};
use crate::settings::Addresses;
use crate::transport::heartbeat::{Heartbeats, LinkSeen, PeerHealth};
use crate::transport::node_context::Stop;
use crm_core::fencing::Answer;
use crm_core::store::{Command, Member, MemberRole, Outcome, State};
use crm_proto::pb::peer_client::PeerClient;
use crm_proto::{pb, peer};
use crm_quorum::lineage::{Evidence, How};
use crm_quorum::reversion::{Recovery, Reversion};
use crm_quorum::takeover::{self, Call, Refused};
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tonic::transport::Channel;

/// How long [`Handle::confirm_peers`] waits. By default, a node counts as dead before that.
const CONFIRM_LIMIT: Duration = Duration::from_secs(5);
/// The pause before it asks a member again.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// How long an order may take to reach its node and be accepted.
const EXECUTE_LIMIT: Duration = Duration::from_secs(6);

/// How long a node that stops waits for the others to take its vote.
const RESIGN_LIMIT: Duration = Duration::from_secs(8);

/// Why a node did not accept an order.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ExecuteError {
    /// No such member.
    #[error("`{node}` is not a member")]
    NoSuchNode {
        /// The node.
        node: String,
    },
    /// The node refused the order.
    #[error("`{node}` refused the order: {why}")]
    Refused {
        /// The node.
        node: String,
        /// Why.
        why: String,
    },
    /// The node did not answer: the order may have arrived or not.
    #[error("`{node}` cannot be reached: {why}")]
    Unreachable {
        /// The node.
        node: String,
        /// Why.
        why: String,
    },
}

/// A link to another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// The member's address on this link.
    pub address: String,
    /// State of the link.
    pub seen: LinkSeen,
    /// Calls to the member use this link.
    pub in_use: bool,
}

/// The membership of this node. Clones share it.
#[derive(Clone)]
pub struct Handle(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) proposer: Proposer,
    /// The sockets on which this node listens; `None` for a simulated node.
    pub(crate) doors: Option<Doors>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) log: LogStore,
    pub(crate) heartbeats: Arc<Heartbeats>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) failure: watch::Receiver<Option<String>>,
    pub(crate) votes: watch::Receiver<Option<Votes>>,
    pub(crate) acts: mpsc::UnboundedSender<Act>,
    pub(crate) inbox: Inbox,
    pub(crate) queues: Queues,
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) runtime: Mutex<Option<tokio::runtime::Runtime>>,
    pub(crate) tasks: Mutex<Vec<tokio::task::JoinHandle<()>>>,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("node", &self.0.proposer.context.settings.name).finish()
    }
}

impl Drop for Inner {
    /// Without [`Handle::shutdown`], a node ends like one that loses power: it neither hands over
    /// the leadership nor announces that it leaves.
    fn drop(&mut self) {
        self.heartbeats.fall_silent();
        let runtime = self.runtime.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(runtime) = runtime {
            runtime.shutdown_background();
        }
    }
}

impl Handle {
    /// Hands the leadership, if this node has it, to a live voter, so that the others need no
    /// election. `to` names a voter that the caller knows to be alive; `None` leaves the choice
    /// open.
    pub async fn hand_over(&self, to: Option<&str>) {
        let context = &self.0.proposer.context;
        if !context.is_leading() {
            return;
        }
        let raft = &self.0.proposer.raft;
        let voters: Vec<u64> = raft.voter_ids().collect();
        let peers = self.0.heartbeats.peers().borrow().clone();
        let state = context.machine.states().borrow().clone();
        let alive = |name: &String| peers.get(name).is_some_and(|health| health.alive);
        let fit = |(id, peer): &(u64, Peer)| {
            let reached = to.is_some() || alive(&peer.name);
            voters.contains(id) && reached && !context.is_behind(&peer.name)
        };
        // Choose a member that stops, or a witness, only if there is no other candidate.
        let leaves = |name: &str| resignation::is_leaving(context, &state, name);
        let heir = context
            .members()
            .into_iter()
            .filter(fit)
            .filter(|(_, peer)| to.is_none_or(|to| to == peer.name))
            .min_by_key(|(id, peer)| (leaves(&peer.name), state.is_witness(&peer.name), *id));
        let Some((heir, _)) = heir else { return };
        let mut metrics = raft.metrics();
        let handing = async {
            raft.trigger().transfer_leader(heir).await.map_err(|e| e.to_string())?;
            while metrics.borrow_watched().current_leader == Some(context.settings.raft_id) {
                metrics.changed().await.map_err(|e| e.to_string())?;
            }
            Ok::<(), String>(())
        };
        let limit = Duration::from_millis(context.settings.profile.timing().dead_after_ms);
        match tokio::time::timeout(limit, handing).await {
            Ok(Ok(())) => {}
            Ok(Err(why)) => tracing::warn!(why, "leadership not handed over"),
            Err(_) => tracing::warn!("leadership not handed over in time"),
        }
    }

    /// Announces that this member stops, and waits until the others have a majority without it, if
    /// that is possible (ADR-0033). Call it only when nothing runs here, right before the shutdown.
    pub async fn resign(&self) {
        let dynamic = self.state().borrow().has_dynamic_quorum();
        if !dynamic || !self.0.leadership.borrow().quorate {
            return;
        }
        let why = match tokio::time::timeout(RESIGN_LIMIT, self.give_up_vote()).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer in time".to_owned(),
        };
        tracing::warn!(why, "this node keeps its vote: the others may lose their quorum");
    }

    async fn give_up_vote(&self) -> Result<(), ProposeError> {
        let Proposer { context, raft } = &self.0.proposer;
        let (node, raft_id) = (self.name().to_owned(), context.settings.raft_id);
        let incarnation = Some(context.succession.incarnation());
        context.stop.send_replace(Stop::Announced);
        self.propose(Command::Stopping { node, raft_id, incarnation }).await?;
        let mut stop = context.stop.subscribe();
        let pause = Duration::from_millis(context.settings.profile.timing().interval_ms);
        while *stop.borrow_and_update() != Stop::Released {
            let (state, peers) = (self.state().borrow().clone(), self.peers().borrow().clone());
            let metrics = raft.metrics().borrow_watched().clone();
            let heard = |_, name: &str| peers.get(name).is_some_and(|health| health.alive);
            let wanted = resignation::wanted_voters(context, &metrics, &state, heard);
            if wanted.contains(&raft_id) || !context.voters().contains(&raft_id) {
                return Ok(());
            }
            self.hand_over(None).await;
            // Without an answer, look again: a member may have come or gone.
            let _answered = tokio::time::timeout(pause, stop.changed()).await;
        }
        tracing::info!("this node has given up its vote until it starts again");
        Ok(())
    }

    /// Announces in the last heartbeats that this node leaves, if votes are counted
    /// (`allow_downscale`).
    async fn leave_the_votes(&self) {
        let mut votes = self.votes();
        if votes.borrow().is_none() {
            return;
        }
        self.act(Act::Leave);
        let limit =
            Duration::from_millis(self.0.proposer.context.settings.profile.timing().dead_after_ms);
        let left = votes.wait_for(|votes| votes.as_ref().is_none_or(|votes| !votes.quorate));
        if tokio::time::timeout(limit, left).await.is_err() {
            tracing::warn!(
                "cannot tell the other members that this node stops: they keep counting its vote"
            );
        }
    }

    /// Proposes a command to the cluster, through the leader on whichever node that is.
    /// [`Handle::state`] contains the change when this returns.
    ///
    /// # Errors
    /// When there is no leader, the outcome is unknown, or consensus has stopped.
    pub async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        self.0.proposer.propose(&command).await
    }

    /// Returns the replicated state. It is updated after each batch of changes.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<Arc<State>> {
        self.0.proposer.context.machine.states()
    }

    /// Returns the leader and whether there is a quorum.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.0.leadership.clone()
    }

    /// Returns the service quorum that the options of the CIB define (ADR-0019). It is `None` while
    /// no option is set; then only raft's majority counts.
    #[must_use]
    pub fn votes(&self) -> watch::Receiver<Option<Votes>> {
        self.0.votes.clone()
    }

    /// Ends the wait of `wait_for_all` on this node, because an administrator confirms that the
    /// missing nodes are off.
    pub fn cancel_wait(&self) {
        self.act(Act::CancelWait);
    }

    fn act(&self, act: Act) {
        if self.0.acts.send(act).is_err() {
            tracing::debug!(?act, "the vote counter has ended");
        }
    }

    /// Returns the state of the other members, according to their heartbeats. The time of the last
    /// heartbeat is updated without waking the watchers.
    #[must_use]
    pub fn peers(&self) -> watch::Receiver<BTreeMap<String, PeerHealth>> {
        self.0.heartbeats.peers()
    }

    /// Returns the links to each other member, in link order.
    #[must_use]
    pub fn links(&self) -> BTreeMap<String, Vec<Link>> {
        let context = &self.0.proposer.context;
        let seen = self.0.heartbeats.links().borrow().clone();
        let links = |(name, seen): (String, Vec<LinkSeen>)| {
            let raft_id = context.raft_id_of(&name)?;
            let peer = context.members().remove(&raft_id)?;
            let (places, used) =
                (context.places(raft_id, &peer), context.link_in_use(raft_id, &peer));
            let link = |(number, (address, seen)): (usize, (&String, LinkSeen))| Link {
                address: address.clone(),
                seen,
                in_use: number == used,
            };
            Some((name, places.all().zip(seen).enumerate().map(link).collect()))
        };
        seen.into_iter().filter_map(links).collect()
    }

    /// Computes the watchdog lease: until when the leader is known to consider this node alive. A
    /// watchdog that other nodes rely on may be fed until then (ADR-0013). `None`: the leader may
    /// already consider this node dead.
    #[must_use]
    pub fn lease(&self) -> Option<Instant> {
        let context = &self.0.proposer.context;
        let judged = context.judged.lock().unwrap_or_else(PoisonError::into_inner).into_std();
        let dead_after = Duration::from_millis(context.settings.profile.timing().dead_after_ms);
        let leadership = self.0.leadership.borrow();
        lease::ends(&leadership, judged, &self.0.heartbeats.peers().borrow(), dead_after)
    }

    /// Returns how long [`Handle::lease`] may remain valid after the election of a new leader, or
    /// after a leader last received something from this node.
    #[must_use]
    pub fn lease_lag(&self) -> Duration {
        lease::lag(self.0.proposer.context.settings.profile.timing())
    }

    /// Returns why consensus has stopped permanently. The daemon must exit then.
    #[must_use]
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.0.failure.clone()
    }

    /// Sets the session that this node's heartbeats contain.
    pub fn set_session(&self, session: u64) {
        self.0.heartbeats.set_session(session);
    }

    /// Returns the name of this node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.proposer.context.settings.name
    }

    /// Returns the raft id of another member and a client for calls to it.
    pub(crate) fn client_of(&self, node: &str) -> Result<(u64, PeerClient<Channel>), ExecuteError> {
        let (context, node) = (&self.0.proposer.context, node.to_owned());
        let found = context.members().into_iter().find(|(_, peer)| peer.name == node);
        let Some((raft_id, peer)) = found else {
            return Err(ExecuteError::NoSuchNode { node });
        };
        match context.channel(raft_id, &peer) {
            Ok(channel) => Ok((raft_id, PeerClient::new(channel))),
            Err(error) => Err(ExecuteError::Unreachable { node, why: error.to_string() }),
        }
    }

    /// Sends an order to a node. Orders for this node go directly to its queue.
    ///
    /// # Errors
    /// When the node is not a member, refuses, or cannot be reached.
    pub async fn execute(&self, node: &str, order: &peer::Order) -> Result<(), ExecuteError> {
        let context = &self.0.proposer.context;
        let node = node.to_owned();
        if node == context.settings.name {
            let given = self.0.inbox.give(order.clone()).await;
            return given.map_err(|why| ExecuteError::Refused { node, why });
        }
        let (raft_id, mut client) = self.client_of(&node)?;
        let refused = |why: String| ExecuteError::Refused { node: node.clone(), why };
        let lost = |why: String| ExecuteError::Unreachable { node: node.clone(), why };
        let body = serde_json::to_vec(order).map_err(|e| refused(e.to_string()))?;
        let question =
            context.greet(raft_id, pb::Execute { body }).map_err(|e| lost(e.to_string()))?;
        let call = client.execute(question);
        let answer = tokio::time::timeout(EXECUTE_LIMIT, call)
            .await
            .map_err(|_| lost("no answer in time".to_owned()))?;
        let answer =
            context.met(Call::Order, raft_id, answer).map_err(|status| lost(status.to_string()))?;
        if answer.accepted { Ok(()) } else { Err(refused(answer.why)) }
    }

    /// Returns the queue of orders for this node; `None` from the second call on.
    #[must_use]
    pub fn orders(&self) -> Option<mpsc::Receiver<Incoming>> {
        self.0.queues.orders.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Runs a fence agent on another node. Dropping the future cancels the run there.
    ///
    /// # Errors
    /// When the node is not a member or cannot be reached, or its answer cannot be read.
    pub async fn fence(&self, node: &str, call: &peer::FenceCall) -> Result<Answer, ExecuteError> {
        let context = &self.0.proposer.context;
        let (raft_id, mut client) = self.client_of(node)?;
        let lost = |why: String| ExecuteError::Unreachable { node: node.to_owned(), why };
        let body = serde_json::to_vec(call).map_err(|e| lost(e.to_string()))?;
        let question =
            context.greet(raft_id, pb::Fence { body }).map_err(|e| lost(e.to_string()))?;
        let answer = client.fence(question).await;
        let answer =
            context.met(Call::Order, raft_id, answer).map_err(|status| lost(status.to_string()))?;
        serde_json::from_slice(&answer.body).map_err(|e| lost(e.to_string()))
    }

    /// Returns the queue of fence agent runs that other nodes request; `None` from the second call
    /// on.
    #[must_use]
    pub fn fencing(&self) -> Option<mpsc::Receiver<FenceWork>> {
        self.0.queues.fencing.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Returns which of these agents are not installed on a node, which may be this one.
    ///
    /// # Errors
    /// When the node is not a member or cannot be reached, or its version is too old to answer.
    pub async fn missing_agents(
        &self,
        node: &str,
        agents: Vec<String>,
    ) -> Result<Vec<String>, ExecuteError> {
        let context = &self.0.proposer.context;
        let lost = |why: String| ExecuteError::Unreachable { node: node.to_owned(), why };
        if node == context.settings.name {
            return self.0.inbox.missing_agents(agents).await.map_err(lost);
        }
        let (raft_id, mut client) = self.client_of(node)?;
        let question = context.greet(raft_id, pb::Agents { names: agents });
        let answer = client.missing_agents(question.map_err(|e| lost(e.to_string()))?).await;
        let answer = context.met(Call::Order, raft_id, answer);
        answer.map(|answer| answer.names).map_err(|status| lost(status.to_string()))
    }

    /// Returns the reply of the blockd of a node, which may be this one.
    ///
    /// # Errors
    /// When the node or its blockd cannot be reached, or its version is too old to answer.
    pub async fn on_disk(
        &self,
        node: &str,
        work: peer::DiskWork,
    ) -> Result<crm_proto::block::Reply, ExecuteError> {
        let context = &self.0.proposer.context;
        let lost = |why: String| ExecuteError::Unreachable { node: node.to_owned(), why };
        if node == context.settings.name {
            return self.0.inbox.on_disk(work).await.map_err(lost);
        }
        let body = serde_json::to_vec(&work).map_err(|e| lost(e.to_string()))?;
        let (raft_id, mut client) = self.client_of(node)?;
        let question = context.greet(raft_id, pb::DiskCall { body });
        let answer = client.on_disk(question.map_err(|e| lost(e.to_string()))?).await;
        let answer = context.met(Call::Order, raft_id, answer).map_err(|e| lost(e.to_string()))?;
        serde_json::from_slice(&answer.body).map_err(|e| lost(e.to_string()))
    }

    /// Returns the answer of the daemon of a member, which may be this one.
    ///
    /// # Errors
    /// When the member cannot be reached, or its version is too old to answer.
    pub async fn inquire(
        &self,
        member: &str,
        question: peer::Question,
    ) -> Result<peer::Response, ExecuteError> {
        let context = &self.0.proposer.context;
        let lost = |why: String| ExecuteError::Unreachable { node: member.to_owned(), why };
        if member == context.settings.name {
            return self.0.inbox.inquire(question).await.map_err(lost);
        }
        let body = serde_json::to_vec(&question).map_err(|e| lost(e.to_string()))?;
        let (raft_id, mut client) = self.client_of(member)?;
        let inquiry = context.greet(raft_id, pb::Inquiry { body });
        let answer = client.inquire(inquiry.map_err(|e| lost(e.to_string()))?).await;
        let answer = context.met(Call::Order, raft_id, answer).map_err(|e| lost(e.to_string()))?;
        serde_json::from_slice(&answer.body).map_err(|e| lost(e.to_string()))
    }

    /// Returns after how many milliseconds without a heartbeat a member counts as lost.
    #[must_use]
    pub fn dead_after_ms(&self) -> u64 {
        self.0.proposer.context.settings.profile.timing().dead_after_ms
    }

    /// Returns the queue of questions to this node's daemon; `None` from the second call on.
    #[must_use]
    pub fn inquiries(&self) -> Option<mpsc::Receiver<Inquiry>> {
        self.0.queues.inquiries.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Returns the queue of requests for the disks of this node; `None` from the second call on.
    #[must_use]
    pub fn disk_queries(&self) -> Option<mpsc::Receiver<DiskQuery>> {
        self.0.queues.disk_queries.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Waits until all members that are alive have applied what this node has applied. A member
    /// that does not answer in time, or whose version is too old for the question, is left out.
    pub async fn spread(&self) {
        let index = *self.0.proposer.context.machine.applied().borrow();
        let peers = self.peers().borrow().clone();
        let alive = peers.into_iter().filter(|(_, health)| health.alive);
        let waits = alive.map(|(node, _)| async move {
            match tokio::time::timeout(SPREAD_LIMIT, self.wait_applied(&node, index)).await {
                Ok(Ok(applied)) if applied >= index => {}
                Ok(Ok(applied)) => tracing::debug!(node, index, applied, "this member is behind"),
                Ok(Err(error)) => tracing::debug!(node, %error, "cannot wait for this member"),
                Err(_) => tracing::debug!(node, index, "this member has not answered in time"),
            }
        });
        futures::future::join_all(waits).await;
    }

    /// Waits until each member that counts as alive has answered, or counts as dead. One that has
    /// just died is otherwise taken for alive until its heartbeats are missed.
    pub async fn confirm_peers(&self) {
        let peers = self.peers().borrow().clone();
        let waits = peers.into_keys().map(|node| async move {
            let is_alive = || self.peers().borrow().get(&node).is_some_and(|health| health.alive);
            while is_alive() {
                let asked = tokio::time::timeout(SPREAD_LIMIT, self.wait_applied(&node, 0)).await;
                if matches!(asked, Ok(Ok(_) | Err(ExecuteError::Refused { .. }))) {
                    return;
                }
                tokio::time::sleep(ASK_AGAIN).await;
            }
        });
        if tokio::time::timeout(CONFIRM_LIMIT, futures::future::join_all(waits)).await.is_err() {
            tracing::debug!("a member sends heartbeats, but does not answer");
        }
    }

    /// Waits until a member has applied the log up to `index`, and returns how far it is.
    async fn wait_applied(&self, node: &str, index: u64) -> Result<u64, ExecuteError> {
        let context = &self.0.proposer.context;
        let lost = |why: String| ExecuteError::Unreachable { node: node.to_owned(), why };
        let (raft_id, mut client) = self.client_of(node)?;
        let question = context.greet(raft_id, pb::Applied { index });
        let answer = client.wait_applied(question.map_err(|e| lost(e.to_string()))?).await;
        let answer = context.met(Call::Order, raft_id, answer);
        answer.map(|answer| answer.index).map_err(|status| match status.code() {
            // A member of another generation says so.
            tonic::Code::FailedPrecondition => {
                ExecuteError::Refused { node: node.to_owned(), why: status.message().to_owned() }
            }
            _ => lost(status.to_string()),
        })
    }

    /// Returns the queue of questions for the agents of this node; `None` from the second call on.
    #[must_use]
    pub fn agent_queries(&self) -> Option<mpsc::Receiver<AgentQuery>> {
        self.0.queues.agent_queries.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Returns the newest known incarnation of a node's daemon. Call it when the node's fencing
    /// begins, and pass the result to [`Handle::confirmed_off`].
    #[must_use]
    pub fn incarnation_of(&self, node: &str) -> u64 {
        let context = &self.0.proposer.context;
        context.raft_id_of(node).map_or(0, |id| context.succession.heard_of(id))
    }

    /// Records that a node was off, or was reset, after its fencing began. With two nodes, this
    /// allows this node to take over (ADR-0010).
    pub fn confirmed_off(&self, node: &str, incarnation: u64, how: How, at_ms: u64) {
        let context = &self.0.proposer.context;
        let Some(peer) = context.raft_id_of(node) else {
            return tracing::error!(node, "a node was confirmed off that is not a member");
        };
        let metrics = self.0.proposer.raft.metrics().borrow_watched().clone();
        context.succession.handle(takeover::Event::Voters {
            effective: voters_of(&metrics.membership_config),
            committed: voters_of(&metrics.committed_membership_config),
        });
        context.succession.confirmed(Evidence { peer, incarnation, how, at_ms });
    }

    /// Reports that all resources of this stale node are stopped, so that it may be readmitted.
    pub fn stopped(&self) {
        self.0.proposer.context.succession.handle(takeover::Event::Stopped);
    }

    /// Takes over without the other voters, by an operator's order.
    ///
    /// # Errors
    /// When the situation does not allow it, with the reason.
    pub fn force(&self, operator: &str, accept_divergence: bool) -> Result<(), Refused> {
        if self.0.proposer.context.surrender.borrow().is_some() {
            let taken_back = accept_divergence.then(|| self.stand_up_again());
            match taken_back {
                Some(Ok(())) => {
                    tracing::warn!(operator, "the merge was cancelled: this node keeps its state");
                }
                Some(Err(error)) => {
                    tracing::error!(%error, "cannot cancel the merge");
                    return Err(Refused::GivingUp);
                }
                None => return Err(Refused::GivingUp),
            }
        }
        let context = &self.0.proposer.context;
        let witnesses = self.members().into_values().filter(|member| member.role.is_witness());
        if let [witness] = witnesses.collect::<Vec<_>>().as_slice() {
            context.succession.handle(takeover::Event::Witness(witness.raft_id));
        }
        context.succession.order(takeover::Order::Force {
            operator: operator.to_owned(),
            accept_divergence,
            id: new_id(),
            at_ms: now_s().saturating_mul(1000),
        })?;
        context.lookout.act(Reversion::accept);
        Ok(())
    }

    /// Returns the members whose log has ever gone back, as far as this node knows (ADR-0031).
    #[must_use]
    pub fn reversions(&self) -> BTreeMap<String, Recovery> {
        let context = &self.0.proposer.context;
        let of = |(id, peer): (u64, Peer)| Some((peer.name, context.lookout.core().recovery(id)?));
        context.members().into_iter().filter_map(of).collect()
    }

    /// Returns this node's takeover state and the generations of the cluster.
    #[must_use]
    pub fn standing(&self) -> Standing {
        let context = &self.0.proposer.context;
        context.succession.standing(|id| context.called(id))
    }

    /// Returns the members in the replicated state.
    #[must_use]
    pub fn members(&self) -> BTreeMap<String, Member> {
        self.state().borrow().members.clone()
    }

    /// Adds a node as a member: gives it a new raft id, records it in the state and adds it as a
    /// learner. It becomes a voter when it has caught up.
    ///
    /// # Errors
    /// When the name is taken or there is no leader.
    pub async fn add_member(
        &self,
        name: &str,
        addresses: impl Into<Addresses>,
        role: MemberRole,
    ) -> Result<u64, AdmitError> {
        self.0.admission.add_member(name, addresses.into(), role, None).await
    }

    /// Changes this node's addresses while it runs; `file` is its node.yaml. The other members use
    /// the new addresses when this returns, or as soon as they apply the log entry.
    ///
    /// # Errors
    /// When this node cannot listen on them, the cluster refuses or cannot be reached, or the file
    /// cannot be written. Nothing has changed then.
    pub async fn relocate(&self, to: Addresses, file: &Path) -> Result<(), MoveError> {
        let refused = || MoveError::Refused { why: "this node listens on nothing".to_owned() };
        let doors = self.0.doors.as_ref().ok_or_else(refused)?;
        doors.relocate(&self.0.proposer, &self.0.heartbeats, to, file).await
    }

    /// Returns the message of the other members if they have removed this node.
    #[must_use]
    pub fn expelled(&self) -> watch::Receiver<Option<String>> {
        self.0.proposer.context.expelled.subscribe()
    }

    /// Records on disk that this node's membership has ended, and deletes its keys. The daemon does
    /// not start again with it, and a join moves its old files aside.
    ///
    /// # Errors
    /// When the note cannot be written, or a key cannot be deleted.
    pub fn lay_down(&self, words: &str) -> io::Result<()> {
        let settings = &self.0.proposer.context.settings;
        departure::note(&settings.data_dir, words)?;
        departure::delete_keys(&settings.data_dir, &settings.tls_dir)
    }

    /// Hands the leadership over, if this node has it, because the node is about to leave.
    pub async fn step_down(&self) {
        self.hand_over(None).await;
    }

    /// Waits until raft's membership no longer contains this id. Returns false after the time
    /// limit.
    pub async fn without(&self, raft_id: u64, limit: Duration) -> bool {
        let mut metrics = self.0.proposer.raft.metrics();
        let gone = async {
            loop {
                let seen = metrics.borrow_watched().clone();
                if !seen.committed_membership_config.nodes().any(|(id, _)| *id == raft_id) {
                    return true;
                }
                if metrics.changed().await.is_err() {
                    return false;
                }
            }
        };
        tokio::time::timeout(limit, gone).await.unwrap_or(false)
    }

    /// Gives a node (or this one) a new key and a new certificate from the CA. Nothing is
    /// interrupted, and the old certificate is revoked.
    ///
    /// # Errors
    /// When the node, or a node with the CA's key, cannot be reached, or a file cannot be written.
    pub async fn renew(&self, node: &str) -> Result<(), RenewError> {
        if node == self.name() {
            return renewal::renew(&self.0.proposer).await.map(|_| ());
        }
        renewal::have_renewed(&self.0.proposer.context, node).await
    }

    /// Creates a join token for one node, valid for `ttl`.
    ///
    /// # Errors
    /// When this node has no CA key, or the token cannot be stored.
    pub fn make_token(&self, ttl: Duration) -> Result<String, AdmitError> {
        self.0.admission.invite(ttl)
    }

    /// Stops the membership and closes its files and sockets. A leader first hands over.
    pub async fn shutdown(&self) {
        self.hand_over(None).await;
        self.leave_the_votes().await;
        self.0.stop.send_replace(true);
        if let Err(error) = self.0.proposer.raft.shutdown().await {
            tracing::error!(%error, "raft did not end cleanly");
        }
        let tasks: Vec<_> =
            self.0.tasks.lock().unwrap_or_else(PoisonError::into_inner).drain(..).collect();
        for task in tasks {
            task.abort();
            if let Err(error) = task.await
                && !error.is_cancelled()
            {
                tracing::error!(%error, "a task of the membership panicked");
            }
        }
        if let Some(doors) = &self.0.doors {
            doors.close().await;
        }
        let (log, heartbeats) = (self.0.log.clone(), Arc::clone(&self.0.heartbeats));
        let ended = tokio::task::spawn_blocking(move || {
            heartbeats.stop();
            log.close();
        });
        if let Err(error) = ended.await {
            tracing::error!(%error, "a thread of the membership did not end");
        }
        let runtime = self.0.runtime.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(runtime) = runtime {
            runtime.shutdown_background();
        }
    }
}
