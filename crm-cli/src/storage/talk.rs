//! Sends requests about pools to the daemon.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::storage::Snapshot;
use crm_core::store::LEVEL_OF_POOLS;
use crm_operations::storage::snapshots::find;
use crm_proto::local::{Request, StatusReply};
use crm_proto::storage::{PoolWork, StorageRequest};

/// Returns the status of a cluster that can have pools.
pub(crate) fn status(shell: &mut Shell<'_>) -> Result<Box<StatusReply>, Fail> {
    let status = shell.daemon.status()?;
    if status.state.feature_level() >= LEVEL_OF_POOLS {
        return Ok(status);
    }
    Err(Fail::with_remedy(
        format!("pools and snapshots need feature level {LEVEL_OF_POOLS}"),
        "upgrade crm on all members first; `crm cluster status` shows which are left",
    ))
}

pub(crate) fn ask(shell: &mut Shell<'_>, request: StorageRequest) -> Result<String, Fail> {
    shell.daemon.done(&Request::Storage(request))
}

pub(crate) fn on_pool(shell: &mut Shell<'_>, node: &str, work: PoolWork) -> Result<String, Fail> {
    ask(shell, StorageRequest::OnPool { node: node.to_owned(), work })
}

/// Returns a snapshot of which this node has a copy.
pub(crate) fn local<'a>(status: &'a StatusReply, key: &str) -> Result<&'a Snapshot, Fail> {
    let snapshot = find(&status.state, key)?;
    if snapshot.copies.contains_key(&status.me) {
        return Ok(snapshot);
    }
    let nodes = Vec::from_iter(snapshot.copies.keys().map(String::as_str)).join(" or ");
    Err(Fail::with_remedy(
        format!("{} has no copy of {key}", status.me),
        format!("run it on {nodes}"),
    ))
}

/// Returns a function that turns the error of a file into a refusal that names it.
pub(crate) fn about<E: std::fmt::Display>(path: &std::path::Path) -> impl Fn(E) -> Fail + '_ {
    move |error| Fail::refused(format!("{}: {error}", path.display()))
}
