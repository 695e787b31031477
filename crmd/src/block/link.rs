//! Sends requests to `crm-blockd`.
//!
//! An order of the controller is never queued or repeated as it was: it may not apply any more, and
//! a late `Drop` or `Exclude` does harm. When one fails, the data plane is asked for its state and
//! its open questions. The controller then gives the orders that follow from these.

use anyhow::Context;
use crm_proto::block::{Reply, Request, socket_path};
use crm_proto::connection::DaemonConnection;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Time limit of one request.
const LIMIT: Duration = Duration::from_secs(30);
/// Pause after an order has failed.
const PAUSE: Duration = Duration::from_millis(500);

/// The way to the data plane.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(super) socket: PathBuf,
    /// Notified when an order has failed.
    pub(super) failed: Arc<Notify>,
}

/// Returns whether a request that was refused with this code can succeed without any change. A
/// peer may be about to resign or to be removed, and no later report need tell of that.
pub(super) fn passes(code: &str) -> bool {
    matches!(code, "busy" | "io" | "no-space" | "peer-primary" | "peer-unknown")
}

impl Link {
    pub(crate) fn new() -> Self {
        Self { socket: socket_path(), failed: Arc::default() }
    }

    /// Sends one request and waits for the reply.
    ///
    /// # Errors
    /// When the data plane cannot be reached or does not answer.
    pub(crate) async fn call(&self, request: Request) -> anyhow::Result<Reply> {
        let socket = self.socket.clone();
        let answer = tokio::task::spawn_blocking(move || {
            DaemonConnection::call(&socket, Some(LIMIT), &request)
        });
        answer.await.context("ask crm-blockd")?.context("ask crm-blockd")
    }

    /// Sends a fact about the cluster. Returns false if the data plane has failed to take it.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub(super) async fn inform(&self, request: Request) -> anyhow::Result<bool> {
        match self.call(request).await? {
            // An older build does not know these requests, and works without them.
            Reply::Refused { code, why } if code != "invalid" => {
                tracing::warn!(code, why, "crm-blockd has not taken news of the members");
                Ok(false)
            }
            Reply::Refused { .. }
            | Reply::Ok
            | Reply::Status(_)
            | Reply::Disk(_)
            | Reply::Held(_)
            | Reply::Usage(_) => Ok(true),
        }
    }

    /// Sends an order of the controller, and does not wait for the reply.
    pub(crate) fn order(&self, request: Request) {
        let link = self.clone();
        tokio::spawn(async move {
            let said = format!("{request:?}");
            match link.call(request).await {
                Ok(
                    Reply::Ok
                    | Reply::Status(_)
                    | Reply::Disk(_)
                    | Reply::Held(_)
                    | Reply::Usage(_),
                ) => return,
                Ok(Reply::Refused { code, why }) => {
                    tracing::warn!(code, why, request = said, "refused by crm-blockd");
                    // The other causes end with a change of the volume, which is reported.
                    if !passes(&code) {
                        return;
                    }
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::warn!(error, request = said, "cannot reach crm-blockd");
                }
            }
            tokio::time::sleep(PAUSE).await;
            link.failed.notify_one();
        });
    }
}
