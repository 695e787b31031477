//! Passes requests about disks to the blockd of any node, so that one command can see all replicas.

use crate::block;
use crate::change::{Client, refused};
use crm_controller::LocalVolumes;
use crm_membership::DiskQuery;
use crm_proto::block::VolumeSpec;
use crm_proto::local::Reply;
use crm_proto::peer::DiskWork;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// How long a node may take to answer. That is more than it gives its blockd.
const ANSWER_LIMIT: Duration = Duration::from_secs(35);

/// Carries out the requests for the disks of this node.
pub(crate) async fn serve(
    volumes: watch::Sender<LocalVolumes>,
    mut queries: mpsc::Receiver<DiskQuery>,
) {
    while let Some(DiskQuery { work, reply }) = queries.recv().await {
        if let DiskWork::Inspect { disk } = &work {
            // blockd has no event for a disk that was enlarged. This renews the report of its size.
            let uses =
                |v: &VolumeSpec| v.replicas.iter().any(|r| r.node == v.me && r.disk == *disk);
            volumes.send_if_modified(|known| known.specs.iter().any(uses));
        }
        tokio::spawn(async move {
            let answer =
                block::Link::new().call(work.into()).await.map_err(|error| format!("{error:#}"));
            if reply.send(answer).is_err() {
                tracing::debug!("a node did not wait for the answer about a disk");
            }
        });
    }
}

impl Client {
    /// Returns the answer of the blockd of a node.
    pub(crate) async fn on_disk(&self, node: &str, work: DiskWork) -> Reply {
        let remedy = format!("check that crmd and crm-blockd of this version run on {node}");
        if !self.alive().contains(node) {
            return refused(&format!("{node} is not online"), &remedy);
        }
        match tokio::time::timeout(ANSWER_LIMIT, self.handle.on_disk(node, work)).await {
            Ok(Ok(reply)) => Reply::Block(reply),
            Ok(Err(error)) => refused(&error.to_string(), &remedy),
            Err(_) => refused(&format!("{node} has not answered in time"), &remedy),
        }
    }
}
