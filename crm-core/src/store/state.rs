//! The replicated state. [`State::apply`] is the only way in which the log changes it.

use super::command::Outcome;
use super::records::{
    Build, Certificate, Departed, Disarmed, Fencing, Jobs, Member, Replicas, Retired,
    SecretVersion, Trial,
};
use crate::access::Grant;
use crate::alarm::Alerts;
use crate::cib::{Cib, Replica, Revision};
use crate::in_sync::VolumeRecord;
use crate::incident::Incident;
use crate::status::Status;
use crate::storage::Storage;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of CIB revisions that are kept for `crm log`, and to show what changed since the base of
/// an outdated commit.
pub const REVISIONS_KEPT: usize = 64;

/// The replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct State {
    /// Cluster name.
    pub cluster_name: String,
    /// Cluster uuid.
    pub cluster_uuid: String,
    /// Members by node name.
    pub members: BTreeMap<String, Member>,
    /// The configuration. Shared with its revision and with the copies of the state that are made
    /// with every batch of commands.
    pub cib: Arc<Cib>,
    /// Version of the CIB; increases with each change.
    pub version: u64,
    /// The observed status of nodes and resources.
    pub status: Status,
    /// Which replicas of each volume are in sync, by volume name.
    pub volumes: BTreeMap<String, VolumeRecord>,
    /// Numbers, disks and decisions of the replicas of each volume, by volume name.
    #[serde(default)]
    pub replicas: BTreeMap<String, Replicas>,
    /// History of fencing, and the operators' open requests.
    #[serde(default)]
    pub fencing: Fencing,
    /// Removed members, by raft id.
    #[serde(default)]
    pub departed: BTreeMap<u64, Departed>,
    /// The members' certificates, by node name. Members that have not reported one are missing.
    #[serde(default)]
    pub certificates: BTreeMap<String, Certificate>,
    /// Fingerprints of replaced certificates. Connections that use one are refused.
    #[serde(default)]
    pub revoked: BTreeSet<String>,
    /// The members' builds, by node name. Members that have not reported one are missing.
    #[serde(default)]
    pub builds: BTreeMap<String, Build>,
    /// The cluster's feature level; 0 until the first report ([`State::feature_level`]).
    #[serde(default)]
    pub level: u32,
    /// The last disarming. It may have expired: use [`State::disarmed_at`].
    #[serde(default)]
    pub disarmed: Option<Disarmed>,
    /// The change that waits for its confirmation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    /// Operations of several steps.
    #[serde(default)]
    pub jobs: Jobs,
    /// The volumes that were deleted last, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<Retired>,
    /// The day 0 of deleted volumes that are no longer among those. An old file may still have it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forgotten: Vec<u64>,
    /// Changes with each forced takeover, to another number on each side; 0 = there was none.
    #[serde(default, skip_serializing_if = "crate::cib::unused")]
    pub branch: u64,
    /// A number for each node that has taken over alone, forced or not. It changes each time, and
    /// stays when the node leaves.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub takeovers: BTreeMap<String, u64>,
    /// Disks that may have writes which their volume lacks. One outside the pools outlasts it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub own_writes: Vec<Replica>,
    /// The newest version of each secret, by the name of its file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, SecretVersion>,
    /// The channels of alerts, and what was told through them.
    #[serde(default, skip_serializing_if = "Alerts::is_unused")]
    pub alerts: Alerts,
    /// The tokens of the HTTP API, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tokens: BTreeMap<String, Grant>,
    /// The last incidents, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<Arc<Incident>>,
    /// The disks and snapshots in pools. Shared for the same reason as `cib`.
    #[serde(default, skip_serializing_if = "Storage::is_unused")]
    pub storage: Arc<Storage>,
    /// Who uses each volume that has clients.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub leases: BTreeMap<String, crate::lease::Lease>,
    /// The last revisions, oldest first. Shared for the same reason as `cib`.
    pub revisions: Vec<Arc<Revision>>,
}

impl State {
    pub(super) const fn done(&self) -> Outcome {
        Outcome::Done { version: self.version }
    }
}
