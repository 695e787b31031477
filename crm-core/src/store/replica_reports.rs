//! Reads a node's report about its replica from the node's attributes.

use super::state::State;
use crate::volume_status::ReplicaReport;

/// Returns a node's report about its replica of a volume.
#[must_use]
pub fn report(state: &State, volume: &str, node: &str) -> Option<ReplicaReport> {
    let attrs = &state.status.nodes.get(node)?.attrs;
    let report: ReplicaReport =
        serde_json::from_str(attrs.get(&ReplicaReport::attribute(volume))?).ok()?;
    let day0 = state.cib.volume(volume).map(|v| v.day0);
    Some(report).filter(|r| day0.is_none_or(|day0| day0 == r.day0))
}
