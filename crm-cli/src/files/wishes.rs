//! Fills in what a file leaves to the cluster, as far as that needs the cluster's status.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::storage::{PoolDisk, Purpose};
use crm_operations::storage::placing::{Request, replicas};
use std::sync::Arc;

/// Lets the deleted volumes of a file come back with their data, and chooses the nodes that it
/// leaves open.
pub(super) fn fulfil(shell: &mut Shell<'_>, base: &Cib, wanted: &mut Cib) -> Result<(), Fail> {
    for volume in &mut wanted.volumes {
        base.volume(&volume.name).inspect(|old| volume.keep_nodes(old));
    }
    let open = |volume: &Volume| base.volume(&volume.name).is_none() || volume.unplaced().is_some();
    if wanted.pools.is_empty() || shell.options.shadow.is_some() || !wanted.volumes.iter().any(open)
    {
        return Ok(());
    }
    // A file may be checked without a cluster. The daemon checks all this again.
    let Ok(mut status) = shell.daemon.status() else { return Ok(()) };
    for name in status.state.revive(wanted)? {
        shell.ui.say(&format!("the volume {name} comes back with the data that was kept"));
    }
    for volume in &mut wanted.volumes {
        let Some((count, pool)) = volume.unplaced() else { continue };
        // The nodes have not reported the room in a pool that is new.
        let Some(pool) = base.pool(pool).filter(|old| wanted.pools.contains(old)) else { continue };
        volume.replicas.retain(|replica| !replica.node.is_empty());
        let count = count - volume.replicas.len();
        let ask = Request { count, pool: Some(&pool.name), ..Request::default() };
        let size_bytes =
            base.volume(&volume.name).map_or(0, |v| v.size_bytes).max(volume.size_bytes);
        for new in replicas(&status, &Volume { size_bytes, ..volume.clone() }, ask)?.replicas {
            // The next volume finds this room taken.
            let disk =
                PoolDisk::new(pool.sites[&new.node].clone(), "", Purpose::Replica, size_bytes);
            let own = Arc::make_mut(&mut status.state.storage).disks.entry(new.node.clone());
            own.or_default().insert(new.disk, disk);
            volume.replicas.push(Replica { node: new.node, disk: format!("@{}", pool.name) });
        }
    }
    Ok(())
}
