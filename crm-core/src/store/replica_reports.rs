//! Reads a node's report about its replica from the node's attributes.

use super::state::State;
use crate::cib::Volume;
use crate::volume_status::{DiskState, ReplicaReport};

/// Returns a node's report about its replica of a volume.
#[must_use]
pub fn report(state: &State, volume: &str, node: &str) -> Option<ReplicaReport> {
    let attrs = &state.status.nodes.get(node)?.attrs;
    let report: ReplicaReport =
        serde_json::from_str(attrs.get(&ReplicaReport::attribute(volume))?).ok()?;
    let day0 = state.cib.volume(volume).map(|v| v.day0);
    Some(report).filter(|r| day0.is_none_or(|day0| day0 == r.day0))
}

/// Returns the path of a disk outside the pools on which a replica still runs, although it has been
/// given another one and the record does not count on it.
#[must_use]
pub fn former_disk(state: &State, volume: &Volume, node: &str) -> Option<String> {
    let disk = &volume.replicas.iter().find(|replica| replica.node == node)?.disk;
    if state.storage.disk(node, disk).is_some() || state.up_to_date(&volume.name).contains(node) {
        return None;
    }
    let own = report(state, &volume.name, node).filter(|own| own.disk != DiskState::Diskless)?;
    own.path.filter(|path| path != disk)
}
