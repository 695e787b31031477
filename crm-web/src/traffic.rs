//! Follows the volumes on all nodes: their resyncs now, and their traffic over the last hour. The
//! history is in memory, so it begins when this process does.

use crate::crmd::{decode, exchange};
use crate::feed::Feed;
use crm_core::report::{Connection, Counters, VolumeStatus};
use crm_proto::block;
use crm_proto::local::{Reply, Request};
use futures::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// The length of the history, and of one of its samples, in milliseconds.
pub(crate) const HOUR_MS: u64 = 3_600_000;
pub(crate) const SAMPLE_MS: u64 = 10_000;
/// Time between two looks while somebody watches.
const QUICK: Duration = Duration::from_secs(1);
/// How long a node may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The traffic of a volume in some seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Sample {
    /// When they ended, in milliseconds since the epoch.
    pub(crate) time_ms: u64,
    /// Bytes read per second.
    pub(crate) read: u64,
    /// Bytes written per second.
    pub(crate) written: u64,
    /// The mean duration of a write in microseconds; null if there was none.
    pub(crate) write_us: Option<u64>,
}

/// A resync that runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Resync {
    /// The node that sends.
    pub(crate) from: String,
    /// The node that receives.
    pub(crate) to: String,
    /// The bytes that have been copied.
    pub(crate) done_bytes: u64,
    /// The bytes that are left.
    pub(crate) left_bytes: u64,
    /// Bytes per second.
    pub(crate) rate: u64,
}

/// What is known of the volumes.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// By node, as that node reports them.
    pub(crate) replicas: BTreeMap<String, Vec<VolumeStatus>>,
    /// By volume, the oldest first.
    pub(crate) history: BTreeMap<String, VecDeque<Sample>>,
    /// The counters at the end of the last sample, by node and volume.
    counted: (u64, BTreeMap<(String, String), Counters>),
}

impl Known {
    /// Returns the reports about one volume, each with its node.
    pub(crate) fn reports<'a>(
        &'a self,
        volume: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a VolumeStatus)> {
        let all = self.replicas.iter();
        all.filter_map(move |(node, volumes)| {
            Some((node, volumes.iter().find(|v| v.name == volume)?))
        })
    }

    pub(crate) fn resyncs(&self, volume: &str) -> Vec<Resync> {
        let mut out = Vec::new();
        for (node, status) in self.reports(volume) {
            let peers =
                status.peers.iter().filter(|peer| peer.connection == Connection::SyncSource);
            out.extend(peers.map(|peer| Resync {
                from: node.clone(),
                to: peer.node.clone(),
                done_bytes: peer.resynced_bytes,
                left_bytes: peer.out_of_sync_bytes,
                rate: peer.resync_rate,
            }));
        }
        out
    }

    fn note(&mut self, now_ms: u64, replicas: BTreeMap<String, Vec<VolumeStatus>>) {
        self.replicas = replicas;
        let span_ms = now_ms.abs_diff(self.counted.0);
        if span_ms < SAMPLE_MS {
            return;
        }
        let all = self.replicas.iter().flat_map(|(node, all)| all.iter().map(move |v| (node, v)));
        let counters = all.map(|(node, v)| ((node.clone(), v.name.clone()), v.counters)).collect();
        let (_, before) = std::mem::replace(&mut self.counted, (now_ms, counters));
        let mut sums: BTreeMap<&String, [u64; 4]> = BTreeMap::new();
        for (key, now) in &self.counted.1 {
            let Some(old) = before.get(key) else { continue };
            let pairs = [
                (now.read, old.read),
                (now.written, old.written),
                (now.writes, old.writes),
                (now.write_us, old.write_us),
            ];
            // A counter that has fallen has begun anew.
            let grown = pairs.map(|(now, old)| now.checked_sub(old).unwrap_or(now));
            sums.entry(&key.1)
                .or_default()
                .iter_mut()
                .zip(grown)
                .for_each(|(sum, more)| *sum += more);
        }
        for (volume, [read, written, writes, write_us]) in sums {
            let [read, written] =
                [read, written].map(|bytes| bytes.saturating_mul(1_000) / span_ms);
            let sample =
                Sample { time_ms: now_ms, read, written, write_us: write_us.checked_div(writes) };
            self.history.entry(volume.clone()).or_default().push_back(sample);
        }
        self.history.retain(|_, samples| {
            samples.retain(|sample| now_ms.abs_diff(sample.time_ms) <= HOUR_MS);
            !samples.is_empty()
        });
    }
}

/// The source of [`Known`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Traffic {
    known: watch::Sender<Known>,
    wanted: Arc<Notify>,
}

impl Traffic {
    /// Returns what is known. The next look then comes soon.
    pub(crate) fn known(&self) -> watch::Ref<'_, Known> {
        self.wanted.notify_one();
        self.known.borrow()
    }

    /// Looks at the volumes, for ever.
    pub(crate) async fn run(self, feed: Feed) {
        loop {
            let began = Instant::now();
            let mut nodes = Vec::new();
            if let Ok(snapshot) = feed.current().await {
                let replicas = snapshot.status.state.cib.volumes.iter().flat_map(|v| &v.replicas);
                let alive =
                    |node: &&String| snapshot.status.nodes.get(*node).is_some_and(|n| n.alive);
                nodes.extend(replicas.map(|replica| &replica.node).filter(alive).cloned());
            }
            nodes.sort();
            nodes.dedup();
            let idle = Duration::from_millis(if nodes.is_empty() { 1_000 } else { SAMPLE_MS });
            let answers = join_all(nodes.into_iter().map(volumes_of)).await;
            self.known.send_modify(|known| {
                known.note(crm_host::wall_ms(), answers.into_iter().flatten().collect());
            });
            tokio::time::sleep(QUICK).await;
            tokio::select! {
                biased;
                () = self.wanted.notified() => {}
                () = tokio::time::sleep_until((began + idle + QUICK / 10).into()) => {}
            }
        }
    }
}

async fn volumes_of(node: String) -> Option<(String, Vec<VolumeStatus>)> {
    let request = [Request::VolumesOf { node: node.clone() }];
    let line = tokio::time::timeout(ANSWER_LIMIT, exchange(&request)).await.ok()?.ok()?;
    let Ok(Reply::Block(block::Reply::Status(volumes))) = decode(&line) else { return None };
    Some((node, volumes))
}
