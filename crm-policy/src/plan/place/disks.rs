//! Where a guest may run, by its disks (ADR-0049), and where the resource of a volume may.

use crate::plan::model::{Model, NodeIx, RscIx};
use crm_core::cib::{Score, UNSERVED_PREFIX, volume_of};
use std::collections::{BTreeMap, BTreeSet};

/// What a replica on the node counts. It decides between nodes that are equal otherwise, and moves
/// no guest that has a stickiness.
const REPLICA: i64 = 10;

/// Returns the location scores of all guests, each with its reason.
pub(crate) fn locations(model: &Model<'_>) -> Vec<(RscIx, NodeIx, Score, String)> {
    let mut out = Vec::new();
    for (r, guest) in model.rscs.iter().enumerate().filter_map(|(r, rsc)| Some((r, rsc.prim?))) {
        for volume in guest.disks().filter_map(|name| model.cib.volume(name)) {
            let (attribute, disk) = (format!("{UNSERVED_PREFIX}{}", guest.id), &volume.name);
            for (n, node) in model.nodes.iter().enumerate() {
                let name = node.name;
                let (score, text) = if !volume.is_attached(name) {
                    let text = format!("{name} has no replica of {disk}, and is no client of it");
                    (Score::NEG_INF, text)
                } else if node.transient.and_then(|all| all.get(&attribute)) == Some(disk) {
                    (Score::NEG_INF, format!("no replica can serve its disk {disk}"))
                } else if volume.replicas.iter().any(|replica| replica.node == name) {
                    (Score::new(REPLICA), format!("{name} has a replica of {disk}"))
                } else {
                    continue;
                };
                out.push((r, n, score, text));
            }
        }
    }
    out
}

/// Returns the nodes on which the resource of a volume cannot run, each with its reason.
pub(crate) fn bans(model: &Model<'_>) -> Vec<(RscIx, NodeIx, String)> {
    let volumes = BTreeMap::from_iter(model.cib.volumes.iter().map(|v| (v.name.as_str(), v)));
    let runs = |r: RscIx| {
        let prim = model.rscs[r].prim.filter(|_| !volumes.is_empty())?;
        Some((model.top(r), volume_of(&prim.agent.to_string(), |key| prim.params.get(key))?))
    };
    let mut out = Vec::new();
    for (top, name) in BTreeSet::from_iter((0..model.rscs.len()).filter_map(runs)) {
        let Some(volume) = volumes.get(name) else { continue };
        for (n, node) in model.nodes.iter().enumerate().filter(|(_, n)| !volume.is_on(n.name)) {
            out.push((top, n, format!("{} has no replica of {name}", node.name)));
        }
    }
    out
}
