//! Pools and snapshots as the command line, the API, the page and the metrics show them.

use crm_core::report::StatusReply;
use crm_core::storage::Snapshot;
use crm_policy::replicas::usage;
use schemars::JsonSchema;
use serde::Serialize;

/// The part of a pool on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SiteView {
    /// The name of the pool.
    pub pool: String,
    /// The node.
    pub node: String,
    /// `KIND:SOURCE`.
    pub source: String,
    /// Its capacity.
    pub total_bytes: u64,
    /// What is left of that.
    pub free_bytes: u64,
    /// What its disks take when they are full, without snapshots.
    pub promised_bytes: u64,
    /// What it may still promise.
    pub room_bytes: u64,
    /// How much of its data or metadata space is used, whichever is more.
    pub used_percent: u64,
    /// It can take snapshots.
    pub snapshots: bool,
    /// Why it cannot be used. The numbers are 0 then.
    pub problem: Option<String>,
}

/// Returns all pools on all their nodes.
#[must_use]
pub fn sites(status: &StatusReply) -> Vec<SiteView> {
    let mut all = Vec::new();
    for pool in &status.state.cib.pools {
        for (node, site) in &pool.sites {
            let (name, source) = (pool.name.clone(), site.to_string());
            let view = SiteView { pool: name, node: node.clone(), source, ..SiteView::default() };
            let found = match status.nodes.get(node).is_some_and(|line| line.alive) {
                true => usage(&status.state, &pool.name, node, site),
                false => Err("the node is not online".to_owned()),
            };
            all.push(match found {
                Ok(usage) => SiteView {
                    total_bytes: usage.report.total_bytes,
                    free_bytes: usage.report.free_bytes,
                    promised_bytes: usage.promised_bytes,
                    room_bytes: usage.room_bytes,
                    used_percent: usage.report.used_percent(),
                    snapshots: usage.report.snapshots,
                    ..view
                },
                Err(why) => SiteView { problem: Some(why), ..view },
            });
        }
    }
    all
}

/// A snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SnapshotView {
    /// `VOLUME@NAME`.
    pub snapshot: String,
    /// The name of its volume.
    pub volume: String,
    /// The size of that volume then.
    pub size_bytes: u64,
    /// When it was taken, in milliseconds since the epoch.
    pub when_ms: u64,
    /// `person`, `schedule`, `resync`, `split-brain`, `rollback` or `receive`.
    pub cause: String,
    /// When it is deleted.
    pub expires_ms: Option<u64>,
    /// The nodes with a copy.
    pub nodes: Vec<String>,
    /// Its volume was deleted. One that has the name now is another volume.
    pub volume_deleted: bool,
}

/// Returns the snapshots by volume, the oldest first.
#[must_use]
pub fn snapshots(status: &StatusReply) -> Vec<SnapshotView> {
    let view = |one: &Snapshot| SnapshotView {
        snapshot: one.key(),
        volume: one.volume.clone(),
        size_bytes: one.size_bytes,
        when_ms: one.when_ms,
        cause: serde_json::json!(one.cause).as_str().unwrap_or_default().to_owned(),
        expires_ms: one.expires_ms,
        nodes: status.state.storage.copies(one).map(|(node, _)| node.clone()).collect(),
        volume_deleted: !status.state.is_of_present(one),
    };
    let complete = status.state.storage.snapshots.values().filter(|one| one.complete);
    let mut all = Vec::from_iter(complete.map(view));
    all.sort_by(|a, b| (&a.volume, a.when_ms).cmp(&(&b.volume, b.when_ms)));
    all
}
