//! Fills in what a new CIB leaves out, from the CIB that it replaces: node numbers, and ports,
//! first data generations and disks of volumes.
//!
//! A file states wishes (ADR-0050). The first generation of a volume and the paths of its disks in
//! pools are state: an export has them, but they never replace those of the volume that exists.

use crate::cib::{Cib, NvSet, Pool, Ports, Replica, Site, Volume, pool_of};
use std::collections::BTreeMap;

/// Fills in what `wanted` leaves out: node numbers, nodes that it does not mention (a node is
/// removed by `crm cluster remove`, not by a text), and ports and first data generations of
/// volumes. `fresh` returns random numbers for new volumes.
pub fn complete(base: &Cib, wanted: &mut Cib, ports: Ports, fresh: &mut dyn FnMut() -> u64) {
    for node in &base.nodes {
        match wanted.node_mut(&node.name) {
            Some(found) => {
                if found.id == 0 {
                    found.id = node.id;
                    found.details.unset("id");
                }
            }
            None => wanted.nodes.push(crate::cib::Node {
                id: node.id,
                name: node.name.clone(),
                attributes: NvSet::default(),
                utilization: NvSet::default(),
                ..crate::cib::Node::default()
            }),
        }
    }
    let existing: BTreeMap<&str, &Volume> =
        base.volumes.iter().map(|volume| (volume.name.as_str(), volume)).collect();
    for volume in &mut wanted.volumes {
        let old = existing.get(volume.name.as_str());
        if let Some(old) = old {
            continue_with(volume, old, &wanted.pools);
        }
        while volume.day0 == 0 {
            volume.day0 = fresh();
        }
        name_nodes(volume, &wanted.pools);
        let thin = name_disks(volume, &wanted.pools, fresh);
        // New thin disks are equal, so nothing has to be copied.
        volume.assume_clean |= thin && old.is_none();
    }
    wanted.follow_replicas();
    // Existing volumes have their ports now, so a new one does not take one of them.
    let mut ports = ports.defaults(&wanted.volumes);
    for volume in wanted.volumes.iter_mut().filter(|volume| volume.port == 0) {
        volume.port = ports.next().unwrap_or_default();
    }
}

/// Returns the pool that a replica wishes for, by its name or by a path in it.
fn wished<'a>(pools: &'a [Pool], replica: &Replica) -> Option<(&'a Pool, &'a Site)> {
    let Some(name) = replica.disk.strip_prefix('@') else {
        return pool_of(pools, &replica.node, &replica.disk);
    };
    let pool = pools.iter().find(|pool| pool.name == name)?;
    Some((pool, pool.sites.get(&replica.node)?))
}

/// Gives `new` the state of `old`. A replica in a pool keeps its disk, or else gets `@POOL`.
pub(crate) fn continue_with(new: &mut Volume, old: &Volume, pools: &[Pool]) {
    new.day0 = old.day0;
    new.keep_nodes(old);
    if new.size_bytes == 0 {
        new.size_bytes = old.size_bytes;
    }
    if new.port == 0 {
        new.port = old.port;
    }
    for replica in &mut new.replicas {
        let Some((pool, site)) = wished(pools, replica) else { continue };
        let had = old.replicas.iter().find(|had| had.node == replica.node && site.holds(&had.disk));
        replica.disk = had.map_or_else(|| format!("@{}", pool.name), |had| had.disk.clone());
    }
    // How the volume once started is no wish. A rollback changes both of these.
    if old.replicas.iter().any(|replica| pool_of(pools, &replica.node, &replica.disk).is_some()) {
        new.assume_clean = old.assume_clean;
        let place = |r: &Replica| old.replicas.iter().position(|had| had.node == r.node);
        new.replicas.sort_by_key(|replica| place(replica).unwrap_or(usize::MAX));
    }
}

/// Gives the replicas that still have no node the first free ones of their pool. With a cluster at
/// hand, the client has chosen by room and failure domains before.
fn name_nodes(new: &mut Volume, pools: &[Pool]) {
    let pool = new.unplaced().and_then(|(_, name)| pools.iter().find(|pool| pool.name == name));
    let nodes = pool.into_iter().flat_map(|pool| pool.sites.keys());
    let free = Vec::from_iter(nodes.filter(|node| new.replicas.iter().all(|r| r.node != **node)));
    for (open, node) in new.replicas.iter_mut().filter(|r| r.node.is_empty()).zip(free) {
        open.node.clone_from(node);
    }
}

/// Replaces each `@POOL` by a new disk. Returns whether all replicas have got one that is thin.
fn name_disks(new: &mut Volume, pools: &[Pool], fresh: &mut dyn FnMut() -> u64) -> bool {
    let mut thin = 0;
    for replica in new.replicas.iter_mut().filter(|replica| replica.disk.starts_with('@')) {
        let Some((_, site)) = wished(pools, replica) else { continue };
        replica.disk = site.new_disk(&replica.node, &new.name, [new.day0, fresh()]);
        thin += usize::from(site.kind.is_thin());
    }
    thin > 0 && thin == new.replicas.len()
}
