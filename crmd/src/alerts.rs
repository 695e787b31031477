//! Runs the programs of alerts. Each alert has a queue, so a slow one delays only itself.

use crm_agents::exec::{self, Ended, Job};
use crm_controller::Event;
use crm_core::alert::{Call, Observer, Occasion, calls, changes};
use crm_core::store::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Number of runs of one alert that can wait.
const QUEUE_MAX: usize = 10_000;

/// The alerts of this node.
pub(crate) struct Alerts {
    observer: Observer,
    state: Arc<State>,
    /// Older fencings in the log were reported before this daemon started.
    since_ms: u64,
    sequence: u64,
    queues: BTreeMap<String, mpsc::Sender<Call>>,
}

impl Alerts {
    pub(crate) fn new() -> Self {
        Self {
            observer: Observer::default(),
            state: Arc::default(),
            since_ms: crm_host::wall_ms(),
            sequence: 0,
            queues: BTreeMap::new(),
        }
    }

    /// Reports what an event of the controller shows.
    pub(crate) fn observe(&mut self, me: &str, event: &Event) {
        let occasions = match event {
            Event::OpEnded { result, .. } => Vec::from_iter(self.observer.operation(me, result)),
            Event::Peers(peers) => {
                let alive =
                    peers.iter().filter(|(_, peer)| peer.alive).map(|(name, _)| name.clone());
                self.observer.nodes(&self.state.cib, alive.collect())
            }
            Event::State(new) => {
                let old = std::mem::replace(&mut self.state, Arc::clone(new));
                self.queues.retain(|id, _| new.cib.alerts().any(|alert| alert.id == *id));
                new.cib
                    .alerts()
                    .next()
                    .map(|_| changes(me, self.since_ms, &old, new))
                    .unwrap_or_default()
            }
            _ => return,
        };
        self.announce(me, &occasions);
    }

    /// Runs the programs that have selected these occasions.
    pub(crate) fn announce(&mut self, me: &str, occasions: &[Occasion]) {
        // A witness is no node of the configuration, and runs no programs.
        let cib = Arc::clone(&self.state.cib);
        for occasion in occasions.iter().filter(|_| cib.node(me).is_some()) {
            calls(&cib, occasion).into_iter().for_each(|call| self.queue(call));
        }
    }

    fn queue(&mut self, mut call: Call) {
        self.sequence += 1;
        let now = jiff::Zoned::now();
        let time =
            jiff::fmt::strtime::format(&call.time_format, &now).unwrap_or_else(|_| now.to_string());
        let more = [
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
            ("node_sequence", self.sequence.to_string()),
            ("timestamp", time),
            ("timestamp_epoch", now.timestamp().as_second().to_string()),
            ("timestamp_usec", now.timestamp().subsec_microsecond().to_string()),
        ];
        call.env.extend(more.map(|(name, value)| (format!("CRM_alert_{name}"), value)));
        let queue = self.queues.entry(call.alert.clone()).or_insert_with(|| {
            let (queue, waiting) = mpsc::channel(QUEUE_MAX);
            tokio::spawn(run(waiting));
            queue
        });
        if let Err(full) = queue.try_send(call) {
            tracing::warn!(
                alert = full.into_inner().alert,
                "the program is too slow: an alert is dropped"
            );
        }
    }
}

async fn run(mut waiting: mpsc::Receiver<Call>) {
    while let Some(Call { alert, program, mut env, timeout_ms, .. }) = waiting.recv().await {
        env.entry("PATH".to_owned()).or_insert_with(|| {
            "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned()
        });
        let job = Job { program, args: Vec::new(), env, leashed: true };
        let outcome = exec::run(&job, Duration::from_millis(timeout_ms)).await;
        let how = match outcome.ended {
            Ended::Exit(0) => continue,
            Ended::Exit(code) => format!("ended with exit code {code}"),
            Ended::Timeout => format!("did not end within {timeout_ms} ms"),
            Ended::NotStarted(error) => format!("cannot be started: {error}"),
        };
        let (program, stderr) = (job.program, outcome.stderr);
        tracing::warn!(alert, program, stderr, "the program of an alert {how}");
    }
}
