//! Compares the pools of this node with the log, in both directions.

use super::errands::send;
use super::tools::{Tools, ask};
use crate::change::Client;
use crm_core::cib::Site;
use crm_core::storage::{StorageEntry, Survey};
use crm_core::store::Command;
use crm_membership::Handle;
use crm_proto::storage::Errand;
use futures::future::join_all;
use std::time::Duration;

/// How long a node may take to look at its pool for a command that waits.
const LIMIT: Duration = Duration::from_secs(10);

async fn compare(handle: &Handle, site: &Site) -> Result<Option<Survey>, String> {
    // The records come first: a disk that is made meanwhile must not count as missing.
    let state = handle.state().borrow().clone();
    if !state.has_ids() {
        return Ok(None);
    }
    let (names, directory) = (ask(site, |pool| pool.names()).await?, site.directory());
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

/// Has each node with a copy of a snapshot look whether it is still there.
pub(crate) async fn copies_of(client: &Client, key: &str) {
    let (state, alive) = (client.handle.state().borrow().clone(), client.alive());
    let copies = state.storage.snapshots.get(key).into_iter().flat_map(|one| &one.copies);
    let ask = |(node, path): (&String, &String)| {
        let disk =
            state.storage.disk(node, path).filter(|_| state.has_ids() && alive.contains(node))?;
        let (node, errand) = (node.clone(), Errand::Survey(disk.site.clone()));
        Some(async move { send(client, &node, errand, LIMIT).await })
    };
    for why in join_all(copies.filter_map(ask)).await.into_iter().filter_map(Result::err) {
        tracing::warn!(snapshot = key, why, "cannot check a copy");
    }
}
