//! The log knows disks and directories by their paths. Only this node sees that two are one.

use crate::block::Link;
use crm_core::cib::{PoolKind, Site};
use crm_core::store::State;
use crm_proto::block::{Reply, Request};

/// Returns the first of `others` that is another name of `path`, with what belongs to it.
async fn find(
    path: &str,
    others: Vec<(String, String)>,
) -> Result<Option<(String, String)>, String> {
    let path = path.to_owned();
    let look = move || others.into_iter().find(|(other, _)| crm_host::are_aliases(&path, other));
    tokio::task::spawn_blocking(look).await.map_err(|error| error.to_string())
}

/// Fails if a directory that is to become a pool is one already.
pub(super) async fn of_site(state: &State, me: &str, site: &Site) -> Result<(), String> {
    let is_directory = |site: &Site| site.kind == PoolKind::Directory;
    let used = state.storage.adopted.iter().filter(|(node, used)| node == me && is_directory(used));
    let others = used.map(|(_, used)| (used.source.clone(), used.to_string()));
    match find(&site.source, others.filter(|_| is_directory(site)).collect()).await? {
        Some((_, used)) => Err(format!("{site} is the pool in {used}: name another directory")),
        None => Ok(()),
    }
}

/// Returns the disks of the replicas here that are outside the pools, each with its volume.
fn plain_disks(state: &State, me: &str) -> Vec<(String, String)> {
    let used = state.cib.volumes.iter().filter_map(|volume| {
        let own = volume.replicas.iter().find(|replica| replica.node == me)?;
        state.storage.disk(me, &own.disk).is_none().then(|| (own.disk.clone(), volume.name.clone()))
    });
    used.collect()
}

/// Fails if a disk that is to become a pool holds a replica. A stopped one looks blank if its data
/// has no signature.
pub(super) async fn of_blank(state: &State, me: &str, path: &str) -> Result<(), String> {
    let used = plain_disks(state, me);
    let same = used.iter().find(|(disk, _)| disk == path).cloned();
    match same.or(find(path, used).await?) {
        Some((_, volume)) => Err(format!("{path} holds a replica of {volume}: name a blank disk")),
        None => of_lost_cluster(me, path).await,
    }
}

/// The same for a volume that the log does not know. The pool reports a disk that cannot be read.
async fn of_lost_cluster(me: &str, path: &str) -> Result<(), String> {
    let seen = Link::new().call(Request::Inspect { disk: path.to_owned() }).await;
    match seen.map_err(|error| format!("{error:#}"))? {
        Reply::Disk(report) => report.replica.map_or(Ok(()), |found| {
            Err(format!(
                "{path} holds a replica of {}: `crm volume recover {me}:{path}` brings it back, \
                 and deleting it then frees the disk",
                found.volume
            ))
        }),
        Reply::Refused { .. } | Reply::Ok | Reply::Status(_) | Reply::Held(_) | Reply::Usage(_) => {
            Ok(())
        }
    }
}

/// Fails if a disk that is to be removed holds a replica under a name outside the pools.
pub(super) async fn of_disk(state: &State, me: &str, path: &str) -> Result<(), String> {
    match find(path, plain_disks(state, me)).await? {
        Some((disk, volume)) => Err(format!(
            "{path} stays: {volume} uses it as {disk}; move that replica first: \
             crm volume replace {volume} {me} --with {me}:@POOL"
        )),
        None => Ok(()),
    }
}
