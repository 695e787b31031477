//! Sends each operation to what runs it: the executor of this node, or a remote node.

use crate::input::Input;
use crate::secrets::Secrets;
use crm_agents::Executor;
use crm_controller::Event;
use crm_core::plan::OpSpec;
use crm_core::status::OpResult;
use crm_remote::Connections;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Runs operations and reports their results as events.
#[derive(Clone)]
pub(crate) struct Operations {
    me: String,
    executor: Arc<Executor>,
    remotes: Arc<Connections>,
    secrets: Secrets,
    events: mpsc::UnboundedSender<Input>,
}

impl Operations {
    pub(crate) fn new(
        me: &str,
        executor: Arc<Executor>,
        secrets: Secrets,
        events: mpsc::UnboundedSender<Input>,
    ) -> Self {
        let (to, (lost, mut losses)) = (events.clone(), mpsc::unbounded_channel());
        tokio::spawn(async move {
            while let Some(node) = losses.recv().await {
                if to.send(Input::Event(Event::RemoteLost { node })).is_err() {
                    return;
                }
            }
        });
        let remotes =
            Connections::new(crm_remote::key_file(), crm_proto::local::socket_path(), lost);
        Self { me: me.to_owned(), executor, remotes: Arc::new(remotes), secrets, events }
    }

    /// Starts an operation.
    pub(crate) fn start(&self, call_id: u64, spec: Box<OpSpec>) {
        let Self { me, executor, remotes, secrets, events } = self.clone();
        tokio::spawn(async move {
            let result = Box::new(if spec.node != me {
                remotes.forward(&spec, call_id).await
            } else if spec.is_connection() {
                remotes.operate(&spec, call_id).await
            } else {
                secrets.arrived(&spec).await;
                executor.run(&spec, call_id).await
            });
            log(&result, Some(spec.node.as_str()).filter(|node| *node != me));
            if events.send(Input::Event(Event::OpEnded { call_id, result })).is_err() {
                tracing::debug!("the daemon ended before an operation");
            }
        });
    }
}

fn log(result: &OpResult, remote: Option<&str>) {
    let OpResult { resource, op, rc, status, reason, .. } = result;
    let refused = result.is_told() && *rc != result.expected_rc;
    if result.failed() || refused {
        tracing::warn!(resource, op, rc, ?status, reason, remote, "operation failed");
    } else if result.interval_ms == 0 {
        tracing::info!(resource, op, rc, ms = result.exec_ms, remote, "operation done");
    }
}
