//! The call by which a node gets a secret from another one (ADR-0036). The daemon keeps the files.

use crate::handle::{ExecuteError, Handle};
use crate::orders::SecretQuery;
use crm_core::secret::Content;
use crm_proto::pb;
use crm_quorum::takeover::Call;
use std::sync::PoisonError;
use tokio::sync::mpsc;

impl Handle {
    /// Returns the content of a secret's file on another node: of the version `id`, or of any.
    ///
    /// # Errors
    /// When the node cannot be reached, does not have it, or does not give it to this member.
    pub async fn secret(
        &self,
        node: &str,
        file: &str,
        id: Option<&str>,
    ) -> Result<Content, ExecuteError> {
        let context = &self.0.proposer.context;
        let lost = |why: String| ExecuteError::Unreachable { node: node.to_owned(), why };
        let (raft_id, mut client) = self.client_of(node)?;
        let asked = pb::AskSecret { file: file.to_owned(), id: id.unwrap_or_default().to_owned() };
        let question = context.greet(raft_id, asked).map_err(|e| lost(e.to_string()))?;
        let answer = context.met(Call::Order, raft_id, client.share_secret(question).await);
        answer.map(|answer| Content(answer.content)).map_err(|status| lost(status.to_string()))
    }

    /// Returns the queue of requests for the secrets of this node; `None` from the second call on.
    /// It has only requests of members that may have secrets.
    #[must_use]
    pub fn secret_queries(&self) -> Option<mpsc::Receiver<SecretQuery>> {
        self.0.queues.secret_queries.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
