//! The two services on the cluster port. `Peer` is for members, which identify themselves by
//! certificate. `Join` is for new nodes with a token.

use crate::authority::proposer::{Ask, Attempt, Proposer};
use crate::authority::{recovery, resignation, witness};
use crate::consensus::{Snapshot, SnapshotMeta, Types, Vote};
use crate::lifecycle::admission::Admission;
use crate::lifecycle::bootstrap::chain_of;
use crate::lifecycle::ca;
use crate::lifecycle::merge;
use crate::lifecycle::renewal;
use crate::orders::{FenceWork, Inbox, SPREAD_LIMIT};
use crate::transport::address_probe;
use crate::transport::caller;
use crate::transport::node_context::{LeaderSign, NodeContext};
use crate::transport::raft_calls;
use crate::transport::readmission::History;
use crm_core::store::Outcome;
use crm_proto::pb;
use crm_quorum::reversion::Support;
use crm_quorum::takeover::Call;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// Serves the calls of members.
pub(crate) struct PeerService {
    pub(crate) proposer: Proposer,
    pub(crate) inbox: Inbox,
    pub(crate) admission: Arc<Admission>,
}

fn internal(error: impl std::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

fn unreadable(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Status> {
    postcard::from_bytes(body).map_err(unreadable)
}

fn write<T: Serialize>(answer: &T) -> Result<Vec<u8>, Status> {
    postcard::to_stdvec(answer).map_err(internal)
}

/// The raft id of the member that makes a call.
#[derive(Clone)]
struct Caller(u64);

/// Refuses a call unless its certificate is that of a member. It runs before the body is read.
pub(crate) fn identify(
    context: &NodeContext,
    mut call: Request<()>,
) -> Result<Request<()>, Status> {
    let chain = call.peer_certs().unwrap_or_default();
    let raft_id = caller::judge(context, &chain)?;
    context.strangers.identified(call.remote_addr());
    call.extensions_mut().insert(Caller(raft_id));
    Ok(call)
}

impl PeerService {
    fn context(&self) -> &NodeContext {
        &self.proposer.context
    }

    /// Returns the raft id of the caller, which [`identify`] has found.
    fn caller<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        let caller = request.extensions().get().map(|Caller(raft_id)| *raft_id);
        caller.ok_or_else(|| internal("the caller was not identified"))
    }

    /// Checks that the caller may make this node act.
    fn admit_order<T>(&self, caller: u64, request: &Request<T>) -> Result<(), Status> {
        self.context().admit(Call::Order, caller, request.metadata())?;
        witness::may_order(self.context(), caller)
    }

    /// Checks that the envelope names the caller as its sender, this node as its target, and our
    /// cluster.
    fn check(&self, caller: u64, envelope: &pb::Raft) -> Result<(), Status> {
        let settings = &self.context().settings;
        let refuse = |why: String| Err(Status::failed_precondition(why));
        if envelope.cluster != settings.cluster.uuid {
            return refuse(format!("this node is of cluster {}", settings.cluster.uuid));
        }
        if envelope.to != settings.raft_id {
            let (meant, mine) = (envelope.to, settings.raft_id);
            return refuse(format!("this node has raft id {mine}, not {meant}"));
        }
        if envelope.from != caller {
            let from = envelope.from;
            return refuse(format!("the certificate is of raft id {caller}, not {from}"));
        }
        Ok(())
    }

    async fn append(&self, envelope: &pb::Raft) -> Result<Vec<u8>, Status> {
        let question: AppendEntriesRequest<Types> = read(&envelope.body)?;
        let term = question.vote.leader_id.term();
        witness::may_append(self.context(), envelope.from, &question)?;
        if resignation::refuses(self.context(), &question) {
            return Err(Status::failed_precondition(
                "this node does not store the end of its vote",
            ));
        }
        let answer = recovery::append(&self.proposer.raft, self.context(), question).await;
        let answer = answer.map_err(internal)?;
        let accepted = match &answer {
            AppendEntriesResponse::Success
            | AppendEntriesResponse::PartialSuccess(_)
            | AppendEntriesResponse::Conflict => true,
            AppendEntriesResponse::HigherVote(_) => false,
        };
        if accepted {
            self.context().leader_sign.send_replace(Some(LeaderSign {
                raft_id: envelope.from,
                term,
                at: Instant::now(),
                quorate: envelope.quorate,
            }));
        }
        write(&answer)
    }

    async fn vote(&self, envelope: &pb::Raft) -> Result<Vec<u8>, Status> {
        let question: VoteRequest<Types> = read(&envelope.body)?;
        let raft = &self.proposer.raft;
        write(&match self.context().support(&question) {
            Support::Free if envelope.kind == raft_calls::PRE_VOTE => {
                raft.pre_vote(question).await.map_err(internal)?
            }
            Support::Free => raft.vote(question).await.map_err(internal)?,
            Support::After(term) => {
                VoteResponse::new(recovery::beyond(self.context(), term), None, false)
            }
            Support::Withheld => {
                return Err(Status::failed_precondition("this node cannot rely on its log"));
            }
        })
    }

    async fn snapshot(&self, envelope: &pb::Raft) -> Result<Vec<u8>, Status> {
        let (vote, meta, image): (Vote, SnapshotMeta, Vec<u8>) = read(&envelope.body)?;
        if let Some(vote) = recovery::replaced(self.context(), &vote) {
            return write(&SnapshotResponse::<Types>::new(vote));
        }
        let snapshot = Snapshot { meta, snapshot: std::io::Cursor::new(image) };
        let raft = &self.proposer.raft;
        write(&raft.install_full_snapshot(vote, snapshot).await.map_err(internal)?)
    }
}

#[tonic::async_trait]
impl pb::peer_server::Peer for PeerService {
    async fn raft(&self, request: Request<pb::Raft>) -> Result<Response<pb::Raft>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_raft(caller, request).await)
    }

    async fn propose(
        &self,
        request: Request<pb::Propose>,
    ) -> Result<Response<pb::Proposed>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_proposal(caller, request).await)
    }

    async fn execute(
        &self,
        request: Request<pb::Execute>,
    ) -> Result<Response<pb::Accepted>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_order(caller, request).await)
    }

    async fn certify(
        &self,
        request: Request<pb::Certify>,
    ) -> Result<Response<pb::Certified>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_certificate(caller, request).await)
    }

    async fn fence(&self, request: Request<pb::Fence>) -> Result<Response<pb::Fenced>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_fencing(caller, request).await)
    }

    async fn knock(&self, request: Request<pb::Knock>) -> Result<Response<pb::Knocked>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_knock(caller, request).await)
    }

    async fn missing_agents(
        &self,
        request: Request<pb::Agents>,
    ) -> Result<Response<pb::Agents>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_agent_query(caller, request).await)
    }

    async fn on_disk(
        &self,
        request: Request<pb::DiskCall>,
    ) -> Result<Response<pb::DiskCall>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_disk_call(caller, request).await)
    }

    async fn inquire(
        &self,
        request: Request<pb::Inquiry>,
    ) -> Result<Response<pb::Inquiry>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_inquiry(caller, request).await)
    }

    async fn wait_applied(
        &self,
        request: Request<pb::Applied>,
    ) -> Result<Response<pb::Applied>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_wait(caller, request).await)
    }

    async fn parley(&self, request: Request<pb::Parley>) -> Result<Response<pb::Parleyed>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_parley(caller, request).await)
    }

    async fn share_secret(
        &self,
        request: Request<pb::AskSecret>,
    ) -> Result<Response<pb::Secret>, Status> {
        let caller = self.caller(&request)?;
        self.context().reply(caller, self.serve_secret(caller, request).await)
    }

    async fn share_ca_key(
        &self,
        request: Request<pb::ShareCaKey>,
    ) -> Result<Response<pb::CaKey>, Status> {
        let caller = self.caller(&request)?;
        let admitted = self.context().admit(Call::Order, caller, request.metadata());
        self.context().reply(caller, admitted.and_then(|_| ca::share(self.context(), caller)))
    }
}

impl PeerService {
    async fn serve_raft(
        &self,
        caller: u64,
        request: Request<pb::Raft>,
    ) -> Result<pb::Raft, Status> {
        self.check(caller, request.get_ref())?;
        let call = match raft_calls::call_of(request.get_ref().kind) {
            Some(call) => call,
            None if request.get_ref().kind == raft_calls::REJOIN => {
                let (empty, history) =
                    postcard::take_from_bytes(&request.get_ref().body).map_err(unreadable)?;
                if !history.is_empty() {
                    read::<History>(history)?.may_return(self.context())?;
                }
                Call::Rejoin { empty }
            }
            None => {
                let kind = request.get_ref().kind;
                return Err(Status::unimplemented(format!("raft call of kind {kind}")));
            }
        };
        self.context().admit(call, caller, request.metadata())?;
        let envelope = request.into_inner();
        let raft = &self.proposer.raft;
        let body = match envelope.kind {
            raft_calls::APPEND => self.append(&envelope).await?,
            raft_calls::VOTE | raft_calls::PRE_VOTE => self.vote(&envelope).await?,
            raft_calls::SNAPSHOT => self.snapshot(&envelope).await?,
            raft_calls::TRANSFER => {
                let question = read(&envelope.body)?;
                write(&raft.handle_transfer_leader(question).await.map_err(internal)?)?
            }
            _ => write(&())?,
        };
        Ok(pb::Raft {
            kind: envelope.kind,
            from: envelope.to,
            to: envelope.from,
            cluster: envelope.cluster,
            body,
            quorate: self.context().is_leading(),
        })
    }

    async fn serve_proposal(
        &self,
        caller: u64,
        request: Request<pb::Propose>,
    ) -> Result<pb::Proposed, Status> {
        self.context().admit(Call::Write, caller, request.metadata())?;
        let ask = Ask::from_wire(request.into_inner()).map_err(Status::invalid_argument)?;
        if let Some(why) = witness::refused_request(self.context(), caller, &ask) {
            let body = serde_json::to_vec(&Outcome::Refused { why }).map_err(internal)?;
            return Ok(pb::Proposed { body, ..pb::Proposed::default() });
        }
        match self.proposer.here(&ask).await {
            Attempt::Done(answer) => {
                let outcome = answer.outcome.map(|o| serde_json::to_vec(&o)).transpose();
                Ok(pb::Proposed {
                    body: outcome.map_err(internal)?.unwrap_or_default(),
                    index: answer.index,
                    ..pb::Proposed::default()
                })
            }
            Attempt::NotLeader(leader) => Ok(pb::Proposed {
                not_leader: true,
                leader: leader.unwrap_or_default(),
                ..pb::Proposed::default()
            }),
            Attempt::Unknown(why) => Err(Status::unknown(why)),
            Attempt::Invalid(why) => Err(Status::invalid_argument(why)),
            Attempt::Stopped(why) => Err(Status::failed_precondition(why)),
        }
    }

    async fn serve_order(
        &self,
        caller: u64,
        request: Request<pb::Execute>,
    ) -> Result<pb::Accepted, Status> {
        self.admit_order(caller, &request)?;
        let order = serde_json::from_slice(&request.into_inner().body)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let why = match self.inbox.give(order).await {
            Ok(()) => String::new(),
            Err(why) => why,
        };
        Ok(pb::Accepted { accepted: why.is_empty(), why })
    }

    async fn serve_certificate(
        &self,
        caller: u64,
        request: Request<pb::Certify>,
    ) -> Result<pb::Certified, Status> {
        self.context().admit(Call::Order, caller, request.metadata())?;
        let csr = request.into_inner().csr_pem;
        let done = if csr.is_empty() {
            witness::may_order(self.context(), caller)?;
            renewal::renew(&self.proposer).await.map(|_| String::new())
        } else {
            let name = self.context().name_of(caller);
            let name = name.ok_or_else(|| Status::permission_denied("not a member any more"))?;
            renewal::sign_for(self.context(), &name, &csr)
        };
        Ok(match done {
            Ok(certificate_pem) => pb::Certified { certificate_pem, why: String::new() },
            Err(error) => pb::Certified { certificate_pem: String::new(), why: chain_of(&error) },
        })
    }

    async fn serve_knock(
        &self,
        caller: u64,
        request: Request<pb::Knock>,
    ) -> Result<pb::Knocked, Status> {
        self.context().admit(Call::Order, caller, request.metadata())?;
        let closed = address_probe::knock(&request.into_inner().addresses).await;
        Ok(pb::Knocked { closed })
    }

    async fn serve_agent_query(
        &self,
        caller: u64,
        request: Request<pb::Agents>,
    ) -> Result<pb::Agents, Status> {
        self.context().admit(Call::Order, caller, request.metadata())?;
        let missing = self.inbox.missing_agents(request.into_inner().names).await;
        missing.map(|names| pb::Agents { names }).map_err(Status::unavailable)
    }

    async fn serve_disk_call(
        &self,
        caller: u64,
        request: Request<pb::DiskCall>,
    ) -> Result<pb::DiskCall, Status> {
        self.admit_order(caller, &request)?;
        let work = serde_json::from_slice(&request.into_inner().body)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let reply = self.inbox.on_disk(work).await.map_err(Status::failed_precondition)?;
        Ok(pb::DiskCall { body: serde_json::to_vec(&reply).map_err(internal)? })
    }

    async fn serve_inquiry(
        &self,
        caller: u64,
        request: Request<pb::Inquiry>,
    ) -> Result<pb::Inquiry, Status> {
        self.admit_order(caller, &request)?;
        let question = serde_json::from_slice(&request.into_inner().body)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let response = self.inbox.inquire(question).await.map_err(Status::failed_precondition)?;
        Ok(pb::Inquiry { body: serde_json::to_vec(&response).map_err(internal)? })
    }

    async fn serve_secret(
        &self,
        caller: u64,
        request: Request<pb::AskSecret>,
    ) -> Result<pb::Secret, Status> {
        self.context().admit(Call::Order, caller, request.metadata())?;
        if !self.context().machine.states().borrow().may_have_secrets(caller) {
            return Err(Status::permission_denied("only nodes that run resources get secrets"));
        }
        let pb::AskSecret { file, id } = request.into_inner();
        let content = self.inbox.secret(file, Some(id).filter(|id| !id.is_empty())).await;
        Ok(pb::Secret { content: content.map_err(Status::failed_precondition)?.0 })
    }

    async fn serve_wait(
        &self,
        caller: u64,
        request: Request<pb::Applied>,
    ) -> Result<pb::Applied, Status> {
        self.context().admit(Call::Order, caller, request.metadata())?;
        let index = request.into_inner().index;
        let mut applied = self.context().machine.applied();
        let reached = applied.wait_for(|applied| *applied >= index);
        // After the limit, the answer shows how far this node is.
        let reached = tokio::time::timeout(SPREAD_LIMIT, reached).await.is_ok();
        let index = *self.context().machine.applied().borrow();
        tracing::trace!(caller, index, reached, "a member waited for this node");
        Ok(pb::Applied { index })
    }

    async fn serve_parley(
        &self,
        caller: u64,
        request: Request<pb::Parley>,
    ) -> Result<pb::Parleyed, Status> {
        self.context().admit(Call::Parley, caller, request.metadata())?;
        witness::may_order(self.context(), caller)?;
        let what = serde_json::from_slice(&request.into_inner().body)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let answer = merge::answer(&self.admission, caller, what).await;
        Ok(pb::Parleyed { body: serde_json::to_vec(&answer).map_err(internal)? })
    }

    async fn serve_fencing(
        &self,
        caller: u64,
        request: Request<pb::Fence>,
    ) -> Result<pb::Fenced, Status> {
        self.admit_order(caller, &request)?;
        let call = serde_json::from_slice(&request.into_inner().body)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let (reply, answer) = oneshot::channel();
        self.inbox
            .fencing
            .try_send(FenceWork { call, reply })
            .map_err(|_| Status::unavailable("the node is not ready to run fence agents"))?;
        let answer = answer.await.map_err(|_| Status::aborted("the node's daemon ends"))?;
        let body = serde_json::to_vec(&answer).map_err(internal)?;
        Ok(pb::Fenced { body })
    }
}

/// Serves the join requests of new nodes.
pub(crate) struct JoinService {
    pub(crate) admission: Arc<Admission>,
}

#[tonic::async_trait]
impl pb::join_server::Join for JoinService {
    async fn join(
        &self,
        request: Request<pb::JoinRequest>,
    ) -> Result<Response<pb::JoinReply>, Status> {
        let (from, request) = (request.remote_addr(), request.into_inner());
        let name = request.name.clone();
        match self.admission.admit(request, from).await {
            Ok(reply) => {
                tracing::info!(node = name, raft_id = reply.raft_id, "admitted");
                Ok(Response::new(reply))
            }
            Err(error) => {
                tracing::warn!(node = name, %error, "join request refused");
                Err(Status::failed_precondition(error.to_string()))
            }
        }
    }
}
