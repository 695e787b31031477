//! Compares the pools of this node with the log, in both directions.

use super::tools::{Tools, ask, name_of};
use crate::block::Link;
use crm_core::cib::Site;
use crm_core::storage::{PoolDisk, StorageEntry, Survey};
use crm_core::store::{Command, State};
use crm_membership::Handle;
use crm_proto::block::{Reply, Request};

async fn compare(handle: &Handle, site: &Site) -> Result<Option<Survey>, String> {
    // The records come first: a disk that is made meanwhile must not count as missing.
    let state = handle.state().borrow().clone();
    if !state.has_ids() {
        return Ok(None);
    }
    let names = ask(site, |pool| pool.names()).await?;
    let directory = site.directory();
    let paths = names.iter().map(|name| format!("{directory}/{name}")).collect();
    Ok(state.storage.compare(handle.name(), site, &paths))
}

/// Returns whether another cluster may have used a disk. Fails if the data plane does not answer.
async fn is_foreign(
    state: &State,
    node: &str,
    path: &str,
    disk: &PoolDisk,
) -> Result<bool, String> {
    let seen = Link::new().call(Request::Inspect { disk: path.to_owned() }).await;
    let Reply::Disk(report) = seen.map_err(|error| format!("{error:#}"))? else { return Ok(true) };
    Ok(!state.is_unchanged(node, disk, &report))
}

/// Tells the log how a site differs from its records. The error is that of the pool.
pub(super) async fn run(handle: &Handle, tools: &Tools, site: &Site) -> Result<(), String> {
    if compare(handle, site).await?.is_none() {
        return Ok(());
    }
    // Look again, while no disk is made or removed.
    let turn = tools.turn(site).await;
    let Some(mut survey) = compare(handle, site).await? else { return Ok(()) };
    let state = handle.state().borrow().clone();
    let former = state.storage.former.get(handle.name());
    for path in &survey.found {
        let Some(disk) = former.and_then(|all| all.get(path)) else { continue };
        let name = name_of(path);
        let active = turn.call(move |pool| pool.activate(&name)).await;
        if active.is_err() || is_foreign(&state, handle.name(), path, disk).await? {
            survey.foreign.push(path.clone());
        }
    }
    tracing::warn!(found = ?survey.found, missing = ?survey.missing, "{site} differs from its records");
    match handle.propose(Command::Storage(StorageEntry::Survey(survey))).await {
        Ok(_) => handle.spread().await,
        Err(error) => tracing::debug!(%error, "the log has not taken the survey of a pool"),
    }
    Ok(())
}
