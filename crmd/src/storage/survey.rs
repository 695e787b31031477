//! Compares the pools of this node with the log, in both directions.

use super::tools::{Tools, ask};
use crm_core::cib::Site;
use crm_core::storage::{StorageEntry, Survey};
use crm_core::store::Command;
use crm_membership::Handle;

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

/// Tells the log how a site differs from its records. The error is that of the pool.
pub(super) async fn run(handle: &Handle, tools: &Tools, site: &Site) -> Result<(), String> {
    if compare(handle, site).await?.is_none() {
        return Ok(());
    }
    // Look again, while no disk is made or removed.
    let _turn = tools.turn(site).await;
    let Some(survey) = compare(handle, site).await? else { return Ok(()) };
    tracing::warn!(found = ?survey.found, missing = ?survey.missing, "{site} differs from its records");
    match handle.propose(Command::Storage(StorageEntry::Survey(survey))).await {
        Ok(_) => handle.spread().await,
        Err(error) => tracing::debug!(%error, "the log has not taken the survey of a pool"),
    }
    Ok(())
}
