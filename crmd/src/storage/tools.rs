//! Calls the tools of this node's pools, on other threads, and one change at a time for each pool.

use crm_core::cib::{PoolKind, Site};
use crm_pool::{Error, Pool};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OwnedMutexGuard;

/// The pools of this node.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tools(Arc<Mutex<BTreeMap<Site, Arc<tokio::sync::Mutex<()>>>>>);

/// The right to change a pool.
#[derive(Debug)]
pub(super) struct Turn {
    site: Site,
    /// Shared with the thread of a call, which goes on if its caller is cancelled.
    held: Arc<OwnedMutexGuard<()>>,
}

impl Tools {
    pub(super) async fn turn(&self, site: &Site) -> Turn {
        let lock = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(all.entry(site.clone()).or_default())
        };
        Turn { site: site.clone(), held: Arc::new(lock.lock_owned().await) }
    }
}

impl Turn {
    pub(super) async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Pool) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, String> {
        let held = Arc::clone(&self.held);
        ask(&self.site, move |pool| {
            let _held = held;
            work(pool)
        })
        .await
    }
}

/// Makes a call that changes nothing, and so needs no turn.
pub(super) async fn ask<T: Send + 'static>(
    site: &Site,
    work: impl FnOnce(&dyn Pool) -> Result<T, Error> + Send + 'static,
) -> Result<T, String> {
    if !site.is_valid() {
        return Err(format!("`{site}` is not a source: write {}", Site::FORMS));
    }
    let pool = match (site.kind, site.source.split_once('/')) {
        (PoolKind::LvmThin, Some((group, pool))) => crm_pool::lvm_thin(group, pool),
        (PoolKind::Lvm | PoolKind::LvmThin, _) => crm_pool::lvm(&site.source),
        (PoolKind::Zfs, _) => crm_pool::zfs(&site.source),
        (PoolKind::Directory, _) => crm_pool::directory(&site.source),
    };
    let done = tokio::task::spawn_blocking(move || work(&*pool)).await;
    done.map_err(|error| error.to_string())?.map_err(|error| error.0)
}

/// Returns the name that a disk has in its pool.
pub(super) fn name_of(path: &str) -> String {
    path.rsplit_once('/').map_or(path, |(_, name)| name).to_owned()
}

/// Returns the name or the path of the scratch copy of a snapshot.
pub(super) fn scratch(of: &str) -> String {
    format!("{of}{}", crm_proto::storage::SCRATCH)
}
