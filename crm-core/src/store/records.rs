//! The records that the replicated state is made of. The files beside this one change them.

use crate::cib::{Cib, Volume};
use crate::fencing::{Action, History};
use crate::in_sync::VolumeRecord;
use crate::operation::{Job, JobId};
use crate::storage::{Storage, VolumeId};
use crate::volume_spec::Added;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;

/// The state of a volume's replicas that a change needs, by node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Precondition {
    pub(super) volume: String,
    /// These are in the in-sync record.
    pub(super) recorded: BTreeSet<String>,
    /// These report an up-to-date disk. The record also names the target of a resync after a crash.
    pub(super) whole: BTreeSet<String>,
    /// These are given up, and nothing uses them.
    pub(super) unused: BTreeSet<String>,
    /// These are given up and in the record, but their pools have not made their disks.
    pub(super) unmade: BTreeSet<String>,
}

/// The role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Votes and runs resources.
    #[default]
    Node,
    /// Votes only. A witness is not a node of the configuration, runs no resources, is never
    /// fenced, and hands leadership over to a node.
    Witness,
}

impl MemberRole {
    /// Returns true for a witness, which only votes.
    #[must_use]
    pub const fn is_witness(&self) -> bool {
        matches!(self, Self::Witness)
    }

    /// Returns true for the default role, which files leave out.
    #[must_use]
    pub const fn is_node(&self) -> bool {
        matches!(self, Self::Node)
    }
}

/// A member of the cluster, by name in [`super::State::members`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Raft id; never reused (ADR-0014).
    pub raft_id: u64,
    /// `HOST:PORT` of the peer API.
    pub address: String,
    /// Its role.
    #[serde(default, skip_serializing_if = "MemberRole::is_node")]
    pub role: MemberRole,
    /// `HOST:PORT` of each further link, in link order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<String>,
    /// The incarnation of its daemon that has announced a clean stop (ADR-0033).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<u64>,
    /// It is a witness that may change nothing (ADR-0034).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restricted: bool,
    /// The raft id with which it joined, if a merge has given it another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined_as: Option<u64>,
}

impl Member {
    /// Creates a member with one link that votes and runs resources.
    #[must_use]
    pub const fn new(raft_id: u64, address: String) -> Self {
        let role = MemberRole::Node;
        Self {
            raft_id,
            address,
            role,
            links: Vec::new(),
            stopped: None,
            restricted: false,
            joined_as: None,
        }
    }

    /// Returns the raft id with which it joined.
    #[must_use]
    pub fn first_id(&self) -> u64 {
        self.joined_as.unwrap_or(self.raft_id)
    }

    /// Returns its addresses, one for each link.
    pub fn addresses(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.address).chain(&self.links)
    }
}

/// An operator's request to fence a node, or confirmation that it is off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceRequest {
    /// The node.
    pub target: String,
    /// The fence action; `None` stands for the value of `stonith-action`.
    pub action: Option<Action>,
    /// The user who asks.
    pub by: String,
    /// Confirms that the node is off; no fence device is used.
    pub confirm: bool,
}

/// The replicated state of fencing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Fencing {
    /// Results of past requests.
    pub history: History,
    /// Operators' requests that have not ended, by id.
    pub requests: BTreeMap<u64, FenceRequest>,
    /// Id of the last request.
    pub last: u64,
}

/// A member that was removed. Its raft id is never reused, and the other members refuse its
/// connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departed {
    /// Its name. A node that joined later may have the same one.
    pub name: String,
    /// Who removed it.
    pub by: String,
    /// Wall clock, milliseconds since the epoch.
    pub when_ms: u64,
    /// Fingerprint of its last certificate, if it reported one. This certificate is revoked.
    pub certificate: Option<String>,
}

/// The certificate that a member reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// SHA-256 of the certificate (DER), hex.
    pub fingerprint: String,
    /// True if the CA's key is on this node, so that it can admit new nodes and renew certificates.
    pub signs: bool,
}

/// A period in which the cluster does not fence, recover or start anything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disarmed {
    /// Wall clock at which it ends, milliseconds since the epoch.
    pub until_ms: u64,
    /// Wall clock at which it began, milliseconds since the epoch.
    pub since_ms: u64,
    /// The user who disarmed the cluster.
    pub by: String,
    /// The reason that this user gave; may be empty.
    pub reason: String,
}

/// The build that a member reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    /// Its [`super::LEVEL`].
    pub level: u32,
    /// Its version, for display.
    pub version: String,
}

/// What the log records about the replicas of a volume, besides which of them are in sync.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Replicas {
    /// The id of the volume.
    #[serde(default, skip_serializing_if = "VolumeId::is_unknown")]
    pub id: VolumeId,
    /// The node of each replica, by the replica's number in the data plane. A node keeps its number
    /// as long as it has a replica. An empty name marks a free number.
    pub numbers: Vec<String>,
    /// Identity of each node's data disk. A replica whose disk has changed has no data.
    pub disks: BTreeMap<String, String>,
    /// Nodes whose replica holds the volume's initial data and has not started yet.
    pub first: BTreeSet<String>,
    /// Nodes whose disk is used although it holds other data, which is lost.
    #[serde(default)]
    pub taken: BTreeSet<String>,
    /// The number of the last such decision for each node. A later one has a higher number.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub takes: BTreeMap<String, u64>,
    /// The session that the node had at that decision. It shows which boot was meant.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub taken_in: BTreeMap<String, u64>,
    /// See [`Decision::Unseen`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unseen: BTreeSet<String>,
    /// Nodes whose replica the other side of a merge has used alone, while this side did not count
    /// it. Until it meets its peers, nobody knows which data is the newest.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub uncompared: BTreeSet<String>,
    /// The version in which each node last got a replica outside the pools. It is part of the
    /// owner, so a replica that has missed its removal does not pass for the new one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub added_in: BTreeMap<String, u64>,
    /// What `added_in` was when each node last reported a disk. An addition may end without that.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reported_in: BTreeMap<String, u64>,
    /// See [`Decision::Untouched`]. A decision with a higher number in `takes` than the one here is
    /// a person's, and overrides it for as long as it holds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub untouched: BTreeMap<String, u64>,
    /// Nodes whose disk was added beside a replica in sync, and has not started yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub added: BTreeMap<String, Added>,
    /// Nodes whose data was given up. Their replicas start without data.
    #[serde(default)]
    pub given_up: BTreeSet<String>,
    /// Nodes that reported an empty replica. They are not in sync even if another node reports that
    /// they are: its report may refer to their previous disk.
    #[serde(default)]
    pub empty: BTreeSet<String>,
    /// Number of the last checkpoint that all replicas in sync are known to have stored; 0 = none.
    /// It falls only when a person gives up data.
    #[serde(default)]
    pub checkpoint: u64,
    /// The generation of the first data, if that is not the volume's day 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_generation: Option<NonZeroU64>,
    /// Where the checkpoints of a deleted volume that has come back begin; 0 for all others.
    #[serde(default, skip_serializing_if = "crate::cib::unused")]
    pub first_checkpoint: u64,
}

/// An operator's decision about a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// Use the disk although it holds other data, which is lost.
    Take,
    /// Use this replica's data as the data of the volume. The data of all other replicas is given
    /// up.
    Trust,
    /// This replica's changes were discarded after a split brain. The recorded checkpoint may be
    /// one of them.
    Discard,
    /// This replica holds the first data of a new volume, whatever the order of the replicas.
    Source,
    /// This replica's data is given up, and is copied from another one again.
    GiveUp,
    /// No person has seen what this disk holds. Its node takes it only if it is blank.
    Unseen,
    /// This disk was chosen because it was as a deleted volume has left it. Its node takes it only
    /// if it still is, or if a person says so later.
    Untouched,
}

/// What one side of a diverged cluster knows of volumes and disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataRecords {
    /// The volumes in its configuration.
    pub definitions: Vec<Volume>,
    /// Which of their replicas are in sync.
    pub volumes: BTreeMap<String, VolumeRecord>,
    /// The other records of their replicas.
    pub replicas: BTreeMap<String, Replicas>,
    /// The disks and snapshots in pools.
    pub storage: Arc<Storage>,
    /// The volumes that were deleted last.
    pub retired: Vec<Retired>,
    /// The jobs that have not ended.
    pub jobs: Vec<Job>,
}

/// A volume that was found on the disks after the log was lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovered {
    /// Its definition.
    pub volume: Volume,
    /// As [`Replicas::numbers`]. The metadata on the disks depends on them.
    pub numbers: Vec<String>,
    /// The nodes with the newest data.
    pub in_sync: BTreeSet<String>,
}

/// A checkpoint that all replicas in sync have stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// Its number.
    pub number: u64,
    /// Day-0 generation of the volume. An earlier volume with the same name has another one.
    pub day0: u64,
    /// Epoch of the in-sync record that allowed the node to report. Under another record, the
    /// number may be one of data that was given up.
    pub epoch: u64,
}

/// A deleted volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retired {
    /// Its last definition.
    pub volume: Volume,
    /// The nodes whose disk has every write.
    pub complete: BTreeSet<String>,
    /// Its id.
    #[serde(default, skip_serializing_if = "VolumeId::is_unknown")]
    pub id: VolumeId,
    /// The last epoch of its in-sync record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// Its last checkpoint. A complete disk below it went back in time while it was stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<u64>,
    /// It may have had a split brain, so each disk may have writes that the others lack.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_split: bool,
}

/// A version of a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretVersion {
    /// Counts the versions of this file.
    pub serial: u64,
    /// Chosen at random by the node on which the secret was set.
    pub id: String,
}

/// A change that waits for its confirmation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The version that the change makes.
    pub version: u64,
    /// When it is taken back: wall clock, milliseconds since the epoch.
    pub until_ms: u64,
    /// The configuration before and after it.
    pub change: [Arc<Cib>; 2],
}

/// The open jobs and the last ones that have ended, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jobs {
    /// The number of the newest job.
    pub last: JobId,
    /// The records. They are shared, because the state is copied with each batch of commands.
    pub all: Vec<Arc<Job>>,
}
