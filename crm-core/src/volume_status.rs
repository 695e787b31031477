//! A volume and its disks as one node sees them.

use crate::volume_spec::ReplicaSpec;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU64;

/// How the data plane begins to say that two replicas of one volume have no past in common.
const UNRELATED: &str = "unrelated data: the generations";

/// Disk state of a replica, with DRBD's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskState {
    /// There is no backing disk, or it failed.
    Diskless,
    /// A sync is not complete: the disk holds a mixture of old and new data.
    Inconsistent,
    /// The data is consistent, but known to be old.
    Outdated,
    /// The peer is not connected, so its state is not known.
    Unknown,
    /// The data is consistent; whether it is the newest is not known yet.
    Consistent,
    /// Has every acknowledged write.
    UpToDate,
}

/// State of a connection to a peer, with DRBD's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Connection {
    /// Not connecting any more (split brain, unrelated data): an operator must decide.
    StandAlone,
    /// Trying to connect.
    Connecting,
    /// Connected, replicating.
    Connected,
    /// Connected, sending the data that the peer lacks.
    SyncSource,
    /// Connected, receiving the data that this node lacks.
    SyncTarget,
}

/// State of a peer in [`VolumeStatus`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// Node name.
    pub node: String,
    /// State of the connection.
    pub connection: Connection,
    /// The peer is primary, as far as this node knows.
    pub primary: bool,
    /// Peer's disk.
    pub disk: DiskState,
    /// Bytes still out of sync.
    pub out_of_sync_bytes: u64,
    /// How many of them were surely written here without the peer. The rest may be equal.
    #[serde(default)]
    pub written_alone_bytes: u64,
    /// The replica here has been promoted since it left the peer behind.
    #[serde(default)]
    pub promoted_again: bool,
    /// Bytes sent or received by the current or last resync.
    pub resynced_bytes: u64,
    /// Bytes per second of the current resync.
    #[serde(default)]
    pub resync_rate: u64,
    /// When this node and the peer were last compared and made equal, in milliseconds since the
    /// epoch.
    #[serde(default)]
    pub verified_ms: Option<u64>,
    /// Reason for `StandAlone`.
    pub why: Option<String>,
    /// The links to the peer, while it is connected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkStatus>,
    /// What a far replica lacks, while it is connected to this primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<Lag>,
}

/// The writes that the application has been answered for, and that a far replica still lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lag {
    /// Their bytes.
    pub bytes: u64,
    /// The age of the oldest one in milliseconds.
    pub ms: u64,
}

/// One network link between two replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStatus {
    /// The peer's host on this link.
    pub host: String,
    /// It carries data now.
    pub up: bool,
    /// It is up, and uses TLS.
    pub encrypted: bool,
}

impl PeerStatus {
    /// Checks whether the peer is connected, with or without a resync.
    #[must_use]
    pub const fn is_connected(&self) -> bool {
        match self.connection {
            Connection::Connected | Connection::SyncSource | Connection::SyncTarget => true,
            Connection::StandAlone | Connection::Connecting => false,
        }
    }

    /// Checks whether both this node and the peer have writes that the other one lacks.
    #[must_use]
    pub fn is_split_brain(&self) -> bool {
        self.connection == Connection::StandAlone
            && (self.says("split brain") || self.says(UNRELATED))
    }

    fn says(&self, start: &str) -> bool {
        self.why.as_ref().is_some_and(|why| why.starts_with(start))
    }

    /// Checks whether a split brain comes from a disk that went back in time, or from one with
    /// another past. Nothing has counted the changes of such a disk.
    #[must_use]
    pub fn is_split_by_restore(&self) -> bool {
        self.says("split brain: one side was restored") || self.says(UNRELATED)
    }

    /// Checks whether the peer has another definition of the volume, for example an earlier size.
    #[must_use]
    pub fn has_other_definition(&self) -> bool {
        self.says("unrelated data: size")
    }
}

/// Progress and result of a volume's verification.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VerifyStatus {
    /// The verification is still running.
    pub running: bool,
    /// Bytes compared so far.
    pub done_bytes: u64,
    /// Size of the volume in bytes.
    pub total_bytes: u64,
    /// Current speed in bytes per second.
    pub rate: u64,
    /// Blocks that differed and were repaired, by node.
    pub wrong_blocks: BTreeMap<String, u64>,
    /// Blocks that are damaged on all replicas.
    pub lost_blocks: u64,
    /// Why the verification ended early.
    pub problem: Option<String>,
    /// Blocks with data that no checksum on this node has confirmed.
    #[serde(default)]
    pub unconfirmed_blocks: u64,
    /// The replica has owed a proof ever since the verification began.
    #[serde(default)]
    pub is_proof: bool,
}

/// What a replica has shown by a verification as the only near one of its volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// Nothing yet.
    Missing,
    /// Each block with data matches its checksum.
    Given,
    /// Some blocks are damaged, or had no checksum.
    Failed,
}

impl VerifyStatus {
    /// Returns what it has shown so far.
    #[must_use]
    pub const fn proof(&self) -> Proof {
        if self.is_proof && (self.lost_blocks > 0 || self.unconfirmed_blocks > 0) {
            Proof::Failed
        } else if self.is_proof && !self.running && self.problem.is_none() {
            Proof::Given
        } else {
            Proof::Missing
        }
    }
}

/// A node's report about its replica. It reaches the cluster as a node attribute in JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// State of the node's disk.
    pub disk: DiskState,
    /// Size of the data disk in bytes; 0 = unknown.
    pub disk_bytes: u64,
    /// Description of a problem, if there is one.
    pub problem: Option<String>,
    /// The data plane refused the volume's definition and uses no part of it on this node.
    pub refused: bool,
    /// The code of that refusal. Earlier builds do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// This node is primary.
    #[serde(default)]
    pub primary: bool,
    /// Day-0 generation of the volume. It tells this volume from an earlier one with the same name.
    #[serde(default)]
    pub day0: u64,
    /// Size of the volume in the last definition that the node has handled.
    #[serde(default)]
    pub size_bytes: Option<u64>,
    /// Peers with which this replica has a split brain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub split_brain: Vec<String>,
    /// Where the metadata and the checksums are; `None` = not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<MetadataPlace>,
    /// As [`VolumeStatus::lost_blocks`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_blocks: Vec<u64>,
    /// Links that are down while another one to the same peer works: the peer, and its host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links_down: Vec<(String, String)>,
    /// Of one of three or more near replicas: the others that it is not connected to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconnected: Vec<String>,
    /// Of a far replica: the up-to-date peers that it is connected to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<String>,
    /// The path of the disk that the replica has open, or that it has refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Whether it is known to be whole on its own. Earlier builds do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<Proof>,
}

impl ReplicaReport {
    /// Creates a report that gives only the state of the disk.
    #[must_use]
    pub const fn new(disk: DiskState, day0: u64) -> Self {
        Self {
            disk,
            disk_bytes: 0,
            problem: None,
            refused: false,
            code: None,
            primary: false,
            day0,
            size_bytes: None,
            split_brain: Vec::new(),
            metadata: None,
            lost_blocks: Vec::new(),
            links_down: Vec::new(),
            unconnected: Vec::new(),
            sources: Vec::new(),
            path: None,
            proof: None,
        }
    }

    /// Checks whether the disk has failed, or cannot be opened. Without it, no replica connects.
    #[must_use]
    pub fn lacks_disk(&self) -> bool {
        self.disk == DiskState::Diskless && self.problem.is_some()
    }

    /// Checks whether the disk may have been refused for what it holds.
    #[must_use]
    pub fn is_about_content(&self) -> bool {
        self.code.as_deref().is_none_or(|code| matches!(code, "foreign-disk" | "invalid"))
    }

    /// Returns the name of the node attribute for a volume.
    #[must_use]
    pub fn attribute(volume: &str) -> String {
        format!("{}{volume}", Self::PREFIX)
    }

    const PREFIX: &str = "#volume-";

    /// Returns the volume that a node attribute is about.
    pub(crate) fn volume_of(attribute: &str) -> Option<&str> {
        attribute.strip_prefix(Self::PREFIX)
    }
}

/// Where a replica keeps its metadata and its checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetadataPlace {
    /// At the end of the data disk.
    Disk,
    /// In files in the data directory of the node.
    Files,
}

/// State of a volume on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
pub struct VolumeStatus {
    /// Name.
    pub name: String,
    /// The disk is attached, and the peers are connected or connecting.
    pub up: bool,
    /// This node is primary.
    pub primary: bool,
    /// State of this node's disk.
    pub disk: DiskState,
    /// Device path, while this node is primary.
    pub device: Option<String>,
    /// Driver that provides the device: `ublk`, `nbd`, `fuse+loop`, `fuse`, `socket`.
    pub front: Option<String>,
    /// Why I/O is suspended: a peer was lost and the control plane has not yet allowed going on
    /// without it, or volume quorum was lost.
    pub suspended: Option<String>,
    /// Current data generation, hexadecimal.
    pub generation: String,
    /// Epoch of the newest in-sync record known to this node.
    pub epoch: u64,
    /// Promotion score, as `ocf:linbit:drbd` would set it; `None` = must not be promoted.
    pub score: Option<i32>,
    /// Identity of the data disk, hexadecimal. It changes when the replica starts on another disk.
    #[serde(default)]
    pub disk_id: Option<String>,
    /// The replica holds no data: it is new, or lost its disk or its metadata.
    #[serde(default)]
    pub empty: bool,
    /// Size of the data disk in bytes, while the volume is up.
    #[serde(default)]
    pub disk_bytes: u64,
    /// The running verification, or the last one since the volume came up.
    #[serde(default)]
    pub verify: Option<VerifyStatus>,
    /// Why the volume is not up, or runs with reduced function.
    #[serde(default)]
    pub problem: Option<String>,
    /// Number of the last checkpoint that this replica has stored. It rises while the volume is
    /// written to. 0 = none yet.
    #[serde(default)]
    pub checkpoint: u64,
    /// Number of the last checkpoint that all replicas in sync are known to have stored. A replica
    /// whose `checkpoint` is lower than this number of any other one lacks acknowledged writes.
    #[serde(default)]
    pub confirmed_checkpoint: u64,
    /// Where the metadata and the checksums are; `None` = not known.
    #[serde(default)]
    pub metadata: Option<MetadataPlace>,
    /// Byte offsets of blocks that no replica can supply: the first 16, ascending.
    #[serde(default)]
    pub lost_blocks: Vec<u64>,
    /// Why the daemon is not protected against memory pressure, if so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unprotected: Option<String>,
    /// The error with which writes fail on a disk that stays in use, because it has the only good
    /// copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_error: Option<String>,
    /// Path of the data disk that the replica has open. A running replica keeps its disk when the
    /// configuration names another one. `None` = it is down or has no disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_path: Option<String>,
    /// The owner in the definition by which the replica runs; 0 = that names none. `None` = it is
    /// down, or its data plane is of an older build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<u64>,
    /// The replica has found this disk in place of its own, and has started without data on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaced: bool,
    /// Day-0 generation of the volume. After a rollback, the configuration has another one than a
    /// node that has not followed yet. 0 = not known.
    #[serde(default)]
    pub day0: u64,
    /// When this replica was last promoted, in milliseconds since the epoch, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_ms: Option<u64>,
    /// Bytes written and read by the application, sent to peers and received from peers, since the
    /// daemon's start.
    pub counters: Counters,
    /// Peers.
    pub peers: Vec<PeerStatus>,
}

impl VolumeStatus {
    /// Checks whether this is a secondary that is up, and whose disk has failed.
    #[must_use]
    pub fn is_idle_without_disk(&self) -> bool {
        self.up && !self.primary && self.disk == DiskState::Diskless
    }
}

/// Counters since the daemon's start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counters {
    /// Written by the application.
    pub written: u64,
    /// Read by the application.
    pub read: u64,
    /// Sent to peers (replication and resync).
    pub sent: u64,
    /// Received from peers.
    pub received: u64,
    /// The number of the application's writes that have ended.
    #[serde(default)]
    pub writes: u64,
    /// The sum of their durations in microseconds.
    #[serde(default)]
    pub write_us: u64,
}

/// What a disk holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// Size of the disk in bytes.
    pub bytes: u64,
    /// Size of the largest volume that fits on the disk together with its metadata.
    pub largest_volume_bytes: u64,
    /// The replica whose metadata is on this disk. Metadata in files is not found.
    pub replica: Option<FoundReplica>,
    /// Day-0 generation of the deleted volume whose data the disk still holds unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untouched: Option<u64>,
    /// It did not have the whole data when that volume was deleted. Or it was found in place of a
    /// replica's own disk, and is not filled yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_data: bool,
    /// A replica has left it, and has not removed its metadata.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_left: bool,
    /// The [`FoundReplica::owner`] that has removed its metadata from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub released_by: Option<NonZeroU64>,
    /// What samples show of a disk without metadata.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<DiskContent>,
    /// It is equal for two names of one disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
}

/// What a disk without metadata holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskContent {
    /// All samples are zero.
    Blank,
    /// A file system or another known signature.
    Known,
    /// Any other data.
    Raw,
}

/// Why it is not known what a disk holds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoReport {
    /// Its node has not answered. The disk may be in order.
    #[error("{0}")]
    Silent(String),
    /// Its node cannot read it.
    #[error("{0}")]
    Unreadable(String),
}

/// A replica, as the metadata on its disk describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundReplica {
    /// Name of the volume.
    pub volume: String,
    /// The node that the replica belongs to.
    pub node: String,
    /// Day-0 generation of the volume.
    pub day0: u64,
    /// Who has used the disk last: see [`crate::store::State::owner`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<NonZeroU64>,
    /// Size of the volume in bytes.
    pub size_bytes: u64,
    /// Sectors of the device have 512 bytes instead of 4096.
    pub small_sectors: bool,
    /// Path of the device that applications use.
    pub device: String,
    /// All replicas in their order. An unused replica number has an empty `node`.
    pub replicas: Vec<ReplicaSpec>,
    /// Data generation, hexadecimal.
    pub generation: String,
    /// The generations from which that one descends, hexadecimal.
    pub history: Vec<String>,
    /// Number of the last stored checkpoint.
    pub checkpoint: u64,
    /// The data is no mixture that an unfinished sync has left.
    pub consistent: bool,
    /// The replica had every acknowledged write when it last stored its state.
    pub up_to_date: bool,
}
