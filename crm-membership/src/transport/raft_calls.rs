//! Carries raft's calls to the peers over the peer API. Every call names its sender, its target and
//! the cluster, and has a greeting.

use super::caller;
use crate::consensus::{Peer, Raft, Snapshot, SnapshotData, SnapshotMeta, Types, Vote};
use crate::transport::node_context::NodeContext;
use crate::transport::readmission::History;
use crm_proto::pb;
use crm_quorum::reversion::Support;
use crm_quorum::takeover::Call;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const APPEND: u32 = 1;
pub(crate) const VOTE: u32 = 2;
pub(crate) const PRE_VOTE: u32 = 3;
pub(crate) const SNAPSHOT: u32 = 4;
pub(crate) const TRANSFER: u32 = 5;
pub(crate) const REJOIN: u32 = 6;
pub(crate) const HELLO: u32 = 7;
/// Maximum size of a message in bytes. A snapshot is sent as one message.
pub(crate) const MESSAGE_MAX: usize = 64 << 20;
/// Assumed speed of a slow link, in bytes per microsecond. The time limit of a large call is
/// extended accordingly.
const SLOW_LINK: usize = 5;
/// Minimum time limit for sending a snapshot, which is larger than other calls.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(10);
const REJOIN_LIMIT: Duration = Duration::from_secs(2);

/// Creates raft's connections to the peers.
#[derive(Debug, Clone)]
pub(crate) struct Network(pub(crate) Arc<NodeContext>);

/// Sends raft's calls to one peer.
#[derive(Debug)]
pub(crate) struct Connection {
    context: Arc<NodeContext>,
    target: u64,
    peer: Peer,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> Connection {
        Connection { context: Arc::clone(&self.0), target, peer: peer.clone() }
    }
}

fn unreachable(why: &(impl std::error::Error + 'static)) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(why))
}

fn failed(why: &(impl std::error::Error + 'static)) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(why))
}

/// Returns the type of a call, as the takeover distinguishes them.
pub(crate) const fn call_of(kind: u32) -> Option<Call> {
    Some(match kind {
        APPEND => Call::Append,
        VOTE => Call::Vote,
        PRE_VOTE => Call::PreVote,
        SNAPSHOT => Call::Snapshot,
        TRANSFER => Call::Transfer,
        HELLO => Call::Heartbeat,
        _ => return None,
    })
}

/// Exchanges generations with a peer, which also works if the peer refuses the call. This is needed
/// because raft does not call nodes outside its membership.
pub(crate) async fn greet(context: &Arc<NodeContext>, target: u64, peer: Peer) {
    let connection = Connection { context: Arc::clone(context), target, peer };
    let met: Result<(), _> = connection.call(HELLO, &(), REJOIN_LIMIT).await;
    if let Err(error) = met {
        tracing::debug!(%error, target, "greeted");
    }
}

/// Asks a peer to readmit this node as a voter. The missing log entries then follow.
pub(crate) async fn rejoin(context: &Arc<NodeContext>, raft: &Raft, of: u64) -> Result<(), String> {
    let peer = context.members().remove(&of).ok_or("it is no member")?;
    let empty = raft.metrics().borrow_watched().last_log_index.is_none();
    let connection = Connection { context: Arc::clone(context), target: of, peer };
    // Older versions read and send only the first value.
    let question = (empty, History::of(context));
    let asked: Result<(), _> = connection.call(REJOIN, &question, REJOIN_LIMIT).await;
    asked.map_err(|e| e.to_string())
}

impl Connection {
    /// Returns whether this node answers in place of the peer, because the peer is off and a
    /// takeover is under way (ADR-0010).
    fn is_simulated(&self) -> bool {
        self.context.succession.is_simulated(self.target)
    }

    /// Asks for a vote, if this node may be elected. That is checked again afterwards, because the
    /// answer can show that its log went back.
    async fn campaign(
        &self,
        kind: u32,
        question: &VoteRequest<Types>,
        limit: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let refusal = || unreachable(&io::Error::other("this node may not be elected"));
        let stands = || match self.context.support(question) {
            Support::Free => true,
            // Each election that fails raises the term.
            Support::After(_) => kind == PRE_VOTE,
            Support::Withheld => false,
        };
        if !self.context.succession.brief().may_elect || !stands() {
            return Err(refusal());
        }
        let answer: VoteResponse<Types> = self.call(kind, question, limit).await?;
        if answer.vote_granted && !stands() { Err(refusal()) } else { Ok(answer) }
    }

    async fn call<Q: Serialize + Sync, R: DeserializeOwned>(
        &self,
        kind: u32,
        question: &Q,
        limit: Duration,
    ) -> Result<R, RPCError<Types>> {
        let (context, call) =
            (&self.context, call_of(kind).unwrap_or(Call::Rejoin { empty: false }));
        let (channel, link) = context.line(self.target, &self.peer).map_err(|e| unreachable(&e))?;
        let envelope = pb::Raft {
            kind,
            from: self.context.settings.raft_id,
            to: self.target,
            cluster: self.context.settings.cluster.uuid.clone(),
            body: postcard::to_stdvec(question).map_err(|e| failed(&e))?,
            quorate: self.context.is_leading(),
        };
        let size = u64::try_from(envelope.body.len() / SLOW_LINK).unwrap_or(u64::MAX);
        let limit = limit + Duration::from_micros(size);
        let mut client = pb::peer_client::PeerClient::new(channel)
            .max_decoding_message_size(MESSAGE_MAX)
            .max_encoding_message_size(MESSAGE_MAX);
        let question = context.greet(self.target, envelope).map_err(|e| unreachable(&e))?;
        let answer = tokio::time::timeout(limit, client.raft(question))
            .await
            .inspect_err(|_| context.call_failed(self.target, link))
            .map_err(|late| failed(&late))?;
        if answer.as_ref().is_err_and(|status| status.code() == tonic::Code::Unavailable) {
            context.call_failed(self.target, link);
        }
        let answer = context.met(call, self.target, answer);
        let answer =
            answer.inspect_err(|status| caller::heed(context, status)).map_err(|status| {
                match status.code() {
                    tonic::Code::Unavailable
                    | tonic::Code::FailedPrecondition
                    | tonic::Code::PermissionDenied
                    | tonic::Code::Unauthenticated => unreachable(&status),
                    _ => failed(&status),
                }
            })?;
        postcard::from_bytes(&answer.body).map_err(|e| failed(&e))
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        question: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        if self.is_simulated() {
            return Ok(AppendEntriesResponse::Success);
        }
        let answer = self.call(APPEND, &question, option.soft_ttl()).await?;
        // A released build does not say that its log went back. It shows when the peer lacks the
        // entry that it has acknowledged last.
        let lacks = question.entries.is_empty() && answer == AppendEntriesResponse::Conflict;
        if lacks && !self.context.lookout.core().sends_notes(self.target) {
            self.context.report_reversion(self.target);
        }
        Ok(answer)
    }

    async fn vote(
        &mut self,
        question: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        if self.is_simulated() {
            return Ok(VoteResponse::new(question.vote, None, true));
        }
        self.campaign(VOTE, &question, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        question: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        if self.is_simulated() {
            return Ok(VoteResponse::new(question.vote, None, true));
        }
        self.campaign(PRE_VOTE, &question, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + openraft::OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        if self.is_simulated() {
            return Ok(SnapshotResponse::new(vote));
        }
        let question: (Vote, SnapshotMeta, Vec<u8>) =
            (vote, snapshot.meta, snapshot.snapshot.into_inner());
        let call = self.call(SNAPSHOT, &question, option.hard_ttl().max(SNAPSHOT_LIMIT));
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = call => answer.map_err(|error| match error {
                RPCError::Unreachable(e) => StreamingError::Unreachable(e),
                RPCError::Network(e) => StreamingError::Network(e),
                RPCError::Timeout(e) => StreamingError::Timeout(e),
                RPCError::RemoteError(e) => StreamingError::Unreachable(Unreachable::new(&e)),
            }),
        }
    }

    async fn transfer_leader(
        &mut self,
        question: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.call(TRANSFER, &question, option.soft_ttl()).await
    }
}
