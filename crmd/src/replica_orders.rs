//! Guards the requests with which a client changes a replica by itself. They are older than jobs.

use crate::block::Link;
use crate::change::{AGAIN, ATTEMPTS, Client, overtaken, refused, reply_of};
use crm_core::operation::Operation;
use crm_core::refusal::{Code, Refusal};
use crm_core::report::NoReport;
use crm_core::store::{Command, Decision, Outcome, State};
use crm_operations::admission::preconditions::as_of;
use crm_operations::job::{
    Asker, before_discard, may_decide, may_discard, may_invalidate, may_promote,
};
use crm_proto::block::{self, Connection, PeerStatus, Request, Usage};
use crm_proto::local::Reply;
use crm_proto::peer::DiskWork;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long the data plane may take to hear of a new volume, or of a changed option.
const NEWS: Duration = Duration::from_secs(3);

/// Returns the volume whose replica a request would remove or overwrite.
fn would_reset(request: &Request) -> Option<&String> {
    if let Request::Define(spec) = request {
        (spec.force || spec.force_if_refused).then_some(&spec.name)
    } else if let Request::Undefine { volume, .. } = request {
        Some(volume)
    } else {
        None
    }
}

impl Client {
    /// Passes a request to the data plane of this node, if the cluster agrees.
    pub(crate) async fn order_block(&self, request: Request, by: &str) -> Reply {
        if self.handle.state().borrow().is_witness(self.handle.name()) {
            return refused("this member is a witness: it has no volumes", "run it on a node");
        }
        if let Request::Promote { volume, .. }
        | Request::Demote { volume }
        | Request::Seize { volume }
        | Request::Expect { volume, .. } = &request
        {
            self.await_attachment(volume).await;
        }
        match self.guard(request, by).await {
            Err(Refusal { why, remedy, .. }) => refused(&why, &remedy),
            Ok(None) => Reply::Block(block::Reply::Ok),
            Ok(Some(request)) => Link::new().call(request).await.map_or_else(
                |error| {
                    refused(
                        &format!("{error:#}"),
                        "start crm-blockd (`systemctl start crm-blockd`)",
                    )
                },
                Reply::Block,
            ),
        }
    }

    /// Waits until the data plane has a volume with leases as the log has it. An order would else
    /// overtake the command before it, and meet the options from before that.
    ///
    /// If it takes too long, or the data plane does not answer, the order's own reply says why.
    async fn await_attachment(&self, name: &str) {
        let until = Instant::now() + NEWS;
        while Instant::now() < until {
            let state = self.handle.state().borrow().clone();
            let volume = state.cib.volume(name).filter(|one| one.is_attached(self.handle.name()));
            let Some(volume) = volume else { return };
            let is_new = |usage: &Usage| {
                usage.day0 == volume.day0
                    && usage.auto_promote.is_none_or(|is| is == volume.options.auto_promote())
            };
            match Link::new().call(Request::Usage { volume: Some(name.to_owned()) }).await {
                Ok(block::Reply::Usage(all)) if !all.iter().any(is_new) => {}
                Ok(_) | Err(_) => return,
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Returns what the data plane is to be told; `None` if a job does it.
    async fn guard(&self, request: Request, by: &str) -> Result<Option<Request>, Refusal> {
        let node = self.handle.name().to_owned();
        if let Request::Promote { volume, mut lost } = request {
            let status = self.status().await?;
            may_promote(&status, &volume, &node)?;
            // Only the log can leave a replica behind that has every write.
            let good = status.state.up_to_date(&volume);
            lost.retain(|peer| !good.contains(peer));
            return Ok(Some(Request::Promote { volume, lost }));
        }
        self.guard_order(&request, &node).await?;
        let Request::Invalidate { volume } = &request else { return Ok(Some(request)) };
        let status = self.status().await?;
        if !status.state.has_ids() {
            return may_invalidate(&status, volume, &node).map(|()| Some(request));
        }
        let command = format!("crm volume invalidate {volume}");
        let asker = Asker { author: by, command: &command, now_ms: crm_host::wall_ms() };
        let operation = Operation::Invalidate { volume: volume.clone(), node };
        self.operate(operation, false, asker).await.map(|_| None)
    }

    /// Checks the orders that otherwise come from the log. With them a client could go around it.
    async fn guard_order(&self, request: &Request, node: &str) -> Result<(), Refusal> {
        let state = self.handle.state().borrow().clone();
        if let Request::Trust { volume } = request {
            self.may_decide(volume.clone(), node.to_owned(), Decision::Trust).await.map(drop)
        } else if let Request::DiscardMyData { volume } = request {
            self.prepare_discard(volume, node).await
        } else if let Request::Drop { volume, peers, .. } = request
            && let Some(peer) = peers.iter().find(|peer| state.up_to_date(volume).contains(*peer))
        {
            let why = format!("the log counts on the replica of {volume} on {peer}");
            Err(Refusal::new(Code::DataLoss, why).remedy("let the cluster leave it behind"))
        } else if let Request::Begin { volume } = request {
            may_promote(&*self.status().await?, volume, node)
        } else if let Some(name) = would_reset(request)
            && state.up_to_date(name).contains(node)
        {
            may_invalidate(&*self.status().await?, name, node)
        } else {
            Ok(())
        }
    }

    /// Refuses if the disk of each of these nodes has failed. An idle replica does not know that,
    /// so the copy would begin, and leave no whole disk. A node that is away begins none.
    async fn may_copy_from(
        &self,
        state: &State,
        name: &str,
        nodes: &[&str],
    ) -> Result<(), Refusal> {
        let replicas = state.cib.volume(name).into_iter().flat_map(|volume| &volume.replicas);
        let mut failures = Vec::new();
        for on in Vec::from_iter(replicas.filter(|on| nodes.contains(&on.node.as_str()))) {
            match self.inspect(on.clone()).await {
                Err(NoReport::Unreadable(why)) => failures.push(why),
                Ok(_) | Err(NoReport::Silent(_)) => return Ok(()),
            }
        }
        if failures.is_empty() {
            return Ok(());
        }
        let why = format!("the other side of {name} cannot be read: {}", failures.join("; "));
        Err(Refusal::new(Code::DataLoss, why).remedy("repair that disk, or keep this side"))
    }

    /// Checks that the changes of a replica may be discarded, and makes the log ready for it.
    pub(crate) async fn prepare_discard(&self, name: &str, node: &str) -> Result<(), Refusal> {
        let own = match self.on_disk(node, DiskWork::Status).await {
            Reply::Block(block::Reply::Status(all)) => all.into_iter().find(|one| one.name == name),
            _ => None,
        };
        let peers = || own.iter().flat_map(|own| &own.peers);
        let status = self.status_by_answers(name).await?;
        let apart = peers().any(|peer| peer.connection == Connection::StandAlone);
        may_discard(&status.state, name, node, apart)?;
        let target = peers().find(|peer| !apart && peer.connection == Connection::SyncSource);
        if let Some(PeerStatus { node: target, .. }) = target {
            let why = format!("{name} has no split brain on {node}, which {target} is copied from");
            return Err(
                Refusal::new(Code::DataLoss, why).remedy(format!("crm volume status {name}"))
            );
        }
        if own.as_ref().is_some_and(|own| own.primary) {
            return Ok(()); // the data plane refuses it as busy
        }
        let rivals = peers().filter(|peer| peer.is_split_brain()).map(|peer| peer.node.as_str());
        let rivals = Vec::from_iter(rivals);
        self.may_copy_from(&status.state, name, &rivals).await?;
        let Some(entry) = before_discard(&status, (name, node), &rivals)? else {
            return Ok(());
        };
        if self.append(entry).await? == Outcome::Stale {
            let why = format!("the replicas of {name} have changed meanwhile");
            return Err(Refusal::new(Code::Outdated, why).remedy("run the command again"));
        }
        Ok(())
    }

    /// Passes a request to the data plane of any node, if the cluster agrees.
    pub(crate) async fn order_disk(&self, node: &str, work: DiskWork) -> Reply {
        if let DiskWork::Discard { volume } = &work
            && let Err(Refusal { why, remedy, .. }) = self.prepare_discard(volume, node).await
        {
            return refused(&why, &remedy);
        }
        self.on_disk(node, work).await
    }

    /// Checks a decision, and returns the state in which it is allowed.
    async fn may_decide(
        &self,
        volume: String,
        node: String,
        what: Decision,
    ) -> Result<Arc<State>, Refusal> {
        let status = self.status().await?;
        self.judge(true, move |facts| {
            may_decide(&status, (&volume, &node), what, facts)?;
            Ok(Arc::new(status.state.clone()))
        })
        .await
    }

    /// Writes a person's decision about a replica to the log.
    pub(crate) async fn decide(&self, volume: String, node: String, decision: Decision) -> Reply {
        for _ in 0..ATTEMPTS {
            let seen = match self.may_decide(volume.clone(), node.clone(), decision).await {
                Ok(seen) => seen,
                Err(Refusal { why, remedy, .. }) => return refused(&why, &remedy),
            };
            let entry =
                Command::DecideReplica { volume: volume.clone(), node: node.clone(), decision };
            // Without a precondition, a stale entry stays stale.
            let is_final = !seen.has_ids() || seen.cib.volume(&volume).is_none();
            let written = self.write(as_of(&seen, entry), false).await;
            if is_final || written != Ok(Outcome::Stale) {
                return reply_of(written);
            }
        }
        reply_of(Err(overtaken()))
    }
}
