//! Reads the nodes' reports about their replicas, and waits for them.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::Volume;
use crm_operations::status::replicas::{Condition, condition};
pub(crate) use crm_operations::status::replicas::{living, of, up_to_date, user};
use crm_proto::block::DiskState;
use crm_proto::local::StatusReply;
use std::time::{Duration, Instant};

/// Time between two requests for the reports.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a volume may take to become free, in milliseconds.
const FREE_MS: u64 = 3000;

/// Returns the node that uses a volume. It gets time to become free: it may just have been
/// unmounted, or the cluster may have made it primary for a moment.
pub(crate) fn last_user(shell: &mut Shell<'_>, volume: &Volume) -> Result<Option<String>, Fail> {
    let mut last = None;
    until(shell, FREE_MS, |status| {
        last = user(status, volume).map(str::to_owned);
        last.is_none().then_some(())
    })?;
    Ok(last)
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
        crate::clock::pause(PAUSE);
    }
}

/// Returns whether all near replicas are up to date, according to their nodes and to the log, and
/// whether the one on the node `far` follows, if it is far.
pub(crate) fn in_sync(status: &StatusReply, volume: &Volume, far: Option<&str>) -> bool {
    let follows = |node: &String| condition(status, &volume.name, node) == Condition::Follows;
    volume.far.iter().filter(|node| far == Some(node)).all(follows)
        && volume.near().all(|r| {
            of(status, &volume.name, &r.node).is_some_and(|r| r.disk == DiskState::UpToDate)
                && up_to_date(status, &volume.name, &r.node)
        })
}
