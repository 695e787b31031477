//! Finds out on which nodes agents are not installed.

use crate::change::Client;
use crm_agents::Executor;
use crm_core::check::new_agents;
use crm_core::cib::is_connection;
use crm_core::store::{Command, State};
use crm_membership::AgentQuery;
use crm_proto::local::Reply;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// How long a node may take to answer. A person waits for the answers after a commit.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Answers the questions for the agents of this node.
pub(crate) async fn serve(executor: Arc<Executor>, mut queries: mpsc::Receiver<AgentQuery>) {
    while let Some(AgentQuery { agents, mut reply }) = queries.recv().await {
        let executor = Arc::clone(&executor);
        tokio::spawn(async move {
            let missing = tokio::select! {
                missing = executor.missing(agents) => missing,
                () = reply.closed() => return,
            };
            if reply.send(missing).is_err() {
                tracing::debug!("a node did not wait for the answer about agents");
            }
        });
    }
}

impl Client {
    /// Answers which of these agents each node lacks.
    pub(crate) async fn missing_agents(&self, agents: BTreeSet<String>) -> Reply {
        Reply::MissingAgents(self.lacking(agents).await)
    }

    /// Returns the reason if a new resource needs a systemd unit, init script or container engine
    /// that no node has. Nothing else checks these, and each node would fail to start it.
    pub(crate) async fn unknown_unit(&self, state: &State, command: &Command) -> Option<String> {
        let cib = state.cib_after(command)?;
        let mut new = new_agents(&state.cib, &cib);
        new.retain(|_, users| {
            users.iter().any(|p| matches!(p.agent.class.as_str(), "systemd" | "service" | "lsb"))
        });
        let parts = cib.implicit_primitives();
        for (bundle, part) in &parts {
            let container = matches!(part.agent.kind.as_str(), "podman" | "docker");
            if container && state.cib.resource(bundle).is_none() {
                new.entry(part.agent.to_string()).or_default().push(part);
            }
        }
        // Only members are asked, and a remote node may have what they lack.
        let remotes =
            !cib.guests().is_empty() || cib.primitives().iter().any(|p| is_connection(&p.agent));
        if new.is_empty() || remotes {
            return None;
        }
        let missing = self.lacking(new.keys().cloned().collect()).await;
        let nowhere =
            |agent: &str| !missing.is_empty() && missing.values().all(|m| m.contains(agent));
        let (agent, users) = new.iter().find(|(agent, _)| nowhere(agent))?;
        let ids: Vec<&str> = users.iter().map(|p| p.id.as_str()).collect();
        let agent = agent.trim_start_matches("ocf:heartbeat:");
        Some(format!(
            "no node has `{agent}` (for `{}`): install it, or correct its name",
            ids.join("`, `")
        ))
    }

    /// Asks all online nodes at once which of these agents they lack. A node that does not answer
    /// in time, or whose version is too old for the question, is left out.
    async fn lacking(&self, agents: BTreeSet<String>) -> BTreeMap<String, BTreeSet<String>> {
        let (state, alive) = (self.handle.state().borrow().clone(), self.alive());
        let agents: Vec<String> = agents.into_iter().collect();
        let answers = state.nodes().filter(|node| alive.contains(*node)).map(|node| {
            let asked = self.handle.missing_agents(node, agents.clone());
            async move {
                match tokio::time::timeout(ANSWER_LIMIT, asked).await {
                    Ok(Ok(missing)) => Some((node.clone(), missing.into_iter().collect())),
                    Ok(Err(error)) => {
                        tracing::debug!(node, %error, "cannot ask for missing agents");
                        None
                    }
                    Err(_) => {
                        tracing::debug!(node, "no answer in time about missing agents");
                        None
                    }
                }
            }
        });
        join_all(answers).await.into_iter().flatten().collect()
    }
}
