//! What a node has found wrong with its own machine, as the replicated state has it (ADR-0035).

use crate::store::State;
use serde::{Deserialize, Serialize};

/// Name of the attribute. Its value is a list of [`Finding`]s in JSON.
pub const ATTRIBUTE: &str = "#findings";

/// What a node can find. The comments say what the finding's name is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// The directory of the daemons' data is nearly full.
    DataFilling,
    /// That directory is full.
    DataFull,
    /// The file system that the cluster has mounted at a directory is nearly full.
    MountFilling,
    /// That file system is full.
    MountFull,
    /// The kernel has found damage in that file system.
    MountDamaged,
    /// No interface has an address at which the others call this node.
    AddressMissing,
    /// The program of an alert does not exist.
    AlertMissing,
    /// crm-blockd does not answer. There is no name.
    BlockdSilent,
    /// A volume holds back the requests of its users.
    VolumeSuspended,
    /// The users of a volume get errors, because writes to its only good disk fail.
    VolumeFailing,
    /// This node cannot have the device of a volume. That of the data before a rollback, or of a
    /// deleted namesake, may still be open.
    VolumeNotLoaded,
    /// The heartbeats of another node arrive, but its crmd answers no call.
    PeerSilent,
    /// A finding of a later version.
    #[serde(other)]
    Unknown,
}

/// Something that is wrong on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// What it is.
    pub kind: Kind,
    /// What it is about.
    pub name: String,
    /// When it was first seen, in milliseconds since the epoch.
    pub since_ms: u64,
}

/// Returns what a node has reported. An older version reports nothing.
#[must_use]
pub fn findings(state: &State, node: &str) -> Vec<Finding> {
    let report = state.status.nodes.get(node).and_then(|status| status.attrs.get(ATTRIBUTE));
    report.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// Returns whether crm-blockd does not answer on a node. What that node says of its replicas is
/// then out of date.
#[must_use]
pub fn is_blockd_silent(state: &State, node: &str) -> bool {
    findings(state, node).iter().any(|finding| finding.kind == Kind::BlockdSilent)
}
