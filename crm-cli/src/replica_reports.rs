//! Reads the nodes' reports about their replicas, and waits for them.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::Volume;
use crm_proto::block::{DiskState, ReplicaReport};
use crm_proto::local::StatusReply;
use std::time::{Duration, Instant};

/// Time between two requests for the reports.
const PAUSE: Duration = Duration::from_millis(100);

/// Returns a node's report about its replica of a volume.
pub(crate) fn of(status: &StatusReply, volume: &str, node: &str) -> Option<ReplicaReport> {
    crm_core::report::replicas::report(&status.state, volume, node)
}

/// Returns whether a node's replica is up to date. The cluster's record names the replicas that
/// have every write; the nodes report the present state of their disks.
pub(crate) fn up_to_date(status: &StatusReply, volume: &str, node: &str) -> bool {
    let recorded = status.state.up_to_date(volume).contains(node);
    let good =
        |report: ReplicaReport| matches!(report.disk, DiskState::UpToDate | DiskState::Consistent);
    recorded && of(status, volume, node).is_none_or(good)
}

/// Returns the nodes of a volume that are alive.
pub(crate) fn living<'a>(status: &'a StatusReply, volume: &'a Volume) -> Vec<&'a str> {
    let alive = |n: &&str| status.nodes.get(*n).is_some_and(|line| line.alive);
    volume.replicas.iter().map(|r| r.node.as_str()).filter(alive).collect()
}

/// Polls the cluster's status until `done` returns a value. Returns `None` if the time is up.
pub(crate) fn until<T>(
    shell: &mut Shell<'_>,
    limit_ms: u64,
    mut done: impl FnMut(&StatusReply) -> Option<T>,
) -> Result<Option<T>, Fail> {
    let end = Instant::now() + Duration::from_millis(limit_ms);
    loop {
        let status = shell.daemon.status()?;
        if let Some(answer) = done(&status) {
            return Ok(Some(answer));
        }
        if Instant::now() >= end {
            return Ok(None);
        }
        std::thread::park_timeout(PAUSE);
    }
}

/// Returns the node and its report, if blockd on a node refuses the volume.
pub(crate) fn refusal(status: &StatusReply, volume: &Volume) -> Option<(String, ReplicaReport)> {
    living(status, volume).into_iter().find_map(|node| {
        let report = of(status, &volume.name, node).filter(|r| r.refused)?;
        Some((node.to_owned(), report))
    })
}

/// Returns whether all replicas are up to date, according to their nodes.
pub(crate) fn in_sync(status: &StatusReply, volume: &Volume) -> bool {
    volume.replicas.iter().all(|r| {
        of(status, &volume.name, &r.node).is_some_and(|r| r.disk == DiskState::UpToDate)
            && !status.state.is_behind(&volume.name, &r.node)
    })
}
