//! Reads the nodes' reports about their replicas, and waits for them.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::Volume;
pub(crate) use crm_operations::status::replicas::{living, of, up_to_date};
use crm_proto::block::DiskState;
use crm_proto::local::StatusReply;
use std::time::{Duration, Instant};

/// Time between two requests for the reports.
const PAUSE: Duration = Duration::from_millis(100);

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
        crate::clock::pause(PAUSE);
    }
}

/// Returns whether all replicas are up to date, according to their nodes and to the log.
pub(crate) fn in_sync(status: &StatusReply, volume: &Volume) -> bool {
    volume.replicas.iter().all(|r| {
        of(status, &volume.name, &r.node).is_some_and(|r| r.disk == DiskState::UpToDate)
            && up_to_date(status, &volume.name, &r.node)
    })
}
