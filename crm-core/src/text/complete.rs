//! Fills in what a new CIB leaves out, from the CIB that it replaces: node numbers, and ports and
//! first data generations of volumes.

use super::session::free_port;
use crate::cib::{Cib, NvSet};

/// Fills in what `wanted` leaves out: node numbers, nodes that it does not mention (a node is
/// removed by `crm cluster remove`, not by a text), and ports and first data generations of
/// volumes. `fresh` returns random numbers for new volumes.
pub fn complete(base: &Cib, wanted: &mut Cib, fresh: &mut dyn FnMut() -> u64) {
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
    // Existing volumes come first, so that a new one does not take their port.
    let mut order = Vec::from_iter(0..wanted.volumes.len());
    order.sort_by_key(|index| base.volume(&wanted.volumes[*index].name).is_none());
    for index in order {
        let old = base.volume(&wanted.volumes[index].name);
        if wanted.volumes[index].size_bytes == 0 {
            wanted.volumes[index].size_bytes = old.map_or(0, |v| v.size_bytes);
        }
        if wanted.volumes[index].day0 == 0 {
            let mut day0 = old.map_or(0, |v| v.day0);
            while day0 == 0 {
                day0 = fresh();
            }
            wanted.volumes[index].day0 = day0;
        }
        if wanted.volumes[index].port == 0 {
            let port = old.map(|v| v.port).or_else(|| free_port(wanted));
            wanted.volumes[index].port = port.unwrap_or_default();
        }
    }
}
