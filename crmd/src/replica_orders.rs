//! Guards the requests with which a client changes a replica by itself. They are older than jobs.

use crate::block::Link;
use crate::change::{Client, refused};
use crm_core::operation::Operation;
use crm_core::refusal::Refusal;
use crm_core::store::{Command, Decision};
use crm_operations::job::{Asker, may_decide, may_invalidate, may_promote};
use crm_proto::block::{self, Request};
use crm_proto::local::Reply;

impl Client {
    /// Passes a request to the data plane of this node, if the cluster agrees.
    pub(crate) async fn order_block(&self, request: Request, by: &str) -> Reply {
        if self.handle.state().borrow().is_witness(self.handle.name()) {
            return refused("this member is a witness: it has no volumes", "run it on a node");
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
        if let Request::Trust { volume } = &request {
            self.may_decide(volume.clone(), node.clone(), Decision::Trust).await?;
        }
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

    async fn may_decide(
        &self,
        volume: String,
        node: String,
        what: Decision,
    ) -> Result<(), Refusal> {
        let status = self.status().await?;
        self.judge(true, move |facts| may_decide(&status, (&volume, &node), what, facts)).await
    }

    /// Writes a person's decision about a replica to the log.
    pub(crate) async fn decide(&self, volume: String, node: String, decision: Decision) -> Reply {
        match self.may_decide(volume.clone(), node.clone(), decision).await {
            Ok(()) => self.change(Command::DecideReplica { volume, node, decision }).await,
            Err(Refusal { why, remedy, .. }) => refused(&why, &remedy),
        }
    }
}
