//! Fills in what a new CIB leaves out, from the CIB that it replaces: node numbers, and ports,
//! first data generations and disks of volumes.

use crate::cib::{Cib, NvSet, Pool, Ports, Volume};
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
        if let Some(old) = existing.get(volume.name.as_str()) {
            if volume.size_bytes == 0 {
                volume.size_bytes = old.size_bytes;
            }
            if volume.day0 == 0 {
                volume.day0 = old.day0;
            }
            if volume.port == 0 {
                volume.port = old.port;
            }
        }
        while volume.day0 == 0 {
            volume.day0 = fresh();
        }
        let old = existing.get(volume.name.as_str()).filter(|old| old.day0 == volume.day0);
        name_disks(volume, old.copied(), &wanted.pools, fresh);
    }
    // Existing volumes have their ports now, so a new one does not take one of them.
    let mut ports = ports.defaults(&wanted.volumes);
    for volume in wanted.volumes.iter_mut().filter(|volume| volume.port == 0) {
        volume.port = ports.next().unwrap_or_default();
    }
}

/// Replaces each `@POOL` by the disk that the volume has in that pool, or by a new one.
fn name_disks(
    new: &mut Volume,
    old: Option<&Volume>,
    pools: &[Pool],
    fresh: &mut dyn FnMut() -> u64,
) {
    let mut thin = 0;
    for replica in &mut new.replicas {
        let name = replica.disk.strip_prefix('@');
        let pool = pools.iter().find(|pool| Some(pool.name.as_str()) == name);
        let Some(site) = pool.and_then(|pool| pool.sites.get(&replica.node)) else { continue };
        let mut had = old.into_iter().flat_map(|old| &old.replicas);
        replica.disk = match had.find(|had| had.node == replica.node && site.holds(&had.disk)) {
            Some(had) => had.disk.clone(),
            None => site.new_disk(&new.name, [new.day0, fresh()]),
        };
        thin += usize::from(site.kind.is_thin());
    }
    // New thin disks are equal, so nothing has to be copied.
    if thin > 0 && thin == new.replicas.len() {
        new.assume_clean |= old.is_none_or(|old| old.assume_clean);
    }
}
