//! Runs fence agents, for this node's fencing or on request of another node, and finds out what the
//! agents of the configured devices support.

use crate::input::Input;
use crm_agents::fence;
use crm_controller::Event;
use crm_core::cib::Cib;
use crm_core::fencing::{Abilities, Answer, Config};
use crm_core::store::State;
use crm_membership::{FenceWork, Handle};
use crm_proto::peer::FenceCall;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

/// Extra time for a node to answer, beyond the agent's own time limit.
const ANSWER_GRACE: Duration = Duration::from_secs(5);

/// Runs fence agents and stores their abilities.
#[derive(Debug, Clone)]
pub(crate) struct Agents {
    handle: Handle,
    me: String,
    abilities: watch::Sender<BTreeMap<String, Abilities>>,
}

/// The runs that this node's fencing has started, by number.
pub(crate) type Runs = BTreeMap<u64, AbortHandle>;

/// Returns the names of all fence devices' agents.
fn kinds(cib: &Cib) -> BTreeSet<String> {
    let devices = cib.primitives().into_iter().filter(|p| p.agent.class == "stonith");
    devices.map(|p| p.agent.kind.clone()).collect()
}

impl Agents {
    pub(crate) fn new(handle: Handle, me: String) -> Self {
        Self { handle, me, abilities: watch::Sender::new(BTreeMap::new()) }
    }

    /// Determines the abilities of the agents when the set of agents changes, as long as the daemon
    /// runs.
    pub(crate) async fn watch(self, events: mpsc::UnboundedSender<Input>) {
        let mut states = self.handle.state();
        let mut known = BTreeSet::new();
        loop {
            let state: Arc<State> = states.borrow_and_update().clone();
            let wanted = kinds(&state.cib);
            if wanted != known {
                known = wanted;
                let found = fence::abilities(&fence::dir(), &state.cib).await;
                self.abilities.send_replace(found.clone());
                if events.send(Input::Event(Event::FenceAgents(found))).is_err() {
                    return;
                }
            }
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    /// Runs the agents that other nodes request.
    pub(crate) async fn serve(self, mut wanted: mpsc::Receiver<FenceWork>) {
        while let Some(FenceWork { call, mut reply }) = wanted.recv().await {
            let agents = self.clone();
            tokio::spawn(async move {
                let answer = tokio::select! {
                    answer = agents.run_here(&call) => answer,
                    () = reply.closed() => {
                        tracing::info!(device = call.task.device, "fencing cancelled");
                        return;
                    }
                };
                if reply.send(answer).is_err() {
                    tracing::debug!("the request for the fence agent was cancelled");
                }
            });
        }
    }

    /// Starts an agent for this node's fencing, on this node or on another one.
    pub(crate) fn begin(
        &self,
        runs: &mut Runs,
        events: mpsc::UnboundedSender<Input>,
        number: u64,
        node: String,
        call: FenceCall,
    ) {
        let task = &call.task;
        tracing::warn!(
            device = task.device,
            action = task.verb.word(),
            target = task.target,
            by = node,
            "fencing"
        );
        let agents = self.clone();
        let work = tokio::spawn(async move {
            let answer = if node == agents.me {
                agents.run_here(&call).await
            } else {
                agents.run_there(&node, &call).await
            };
            if events.send(Input::Event(Event::FenceAnswered { call: number, answer })).is_err() {
                tracing::debug!("the daemon ended before a fence agent");
            }
        });
        runs.retain(|_, run| !run.is_finished());
        runs.insert(number, work.abort_handle());
    }

    pub(crate) async fn run_here(&self, call: &FenceCall) -> Answer {
        let state = self.handle.state().borrow().clone();
        let config = Config::read(&state.cib, &self.abilities.borrow(), 0);
        match config.call(&call.task, call.limit_ms) {
            Some(call) => fence::run(&fence::dir(), &call).await,
            None => refused(format!("{} has no device `{}`", self.me, call.task.device)),
        }
    }

    async fn run_there(&self, node: &str, call: &FenceCall) -> Answer {
        let limit = Duration::from_millis(call.limit_ms) + ANSWER_GRACE;
        match tokio::time::timeout(limit, self.handle.fence(node, call)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => refused(error.to_string()),
            Err(_) => refused(format!("no answer from {node}")),
        }
    }
}

fn refused(message: String) -> Answer {
    Answer { exit: None, stdout: String::new(), message }
}
