//! What the data plane has to know of a volume. The control plane sends it in
//! `crm_proto::block::Request::Define`, and blockd stores it as JSON.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::PathBuf;

/// What a clone has to know of its snapshot to find the checksums of its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClonedFrom {
    /// The id of the snapshot.
    pub id: u64,
    /// Its size.
    pub size_bytes: u64,
    /// See [`crate::storage::Cause::is_left_by_volume`].
    #[serde(default, rename = "left_by_rollback")]
    pub left_by_volume: bool,
}

/// One replica as the data plane needs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSpec {
    /// Node name.
    pub node: String,
    /// `HOST:PORT` of the data plane on that node.
    pub address: String,
    /// Further `HOST:PORT` of it, on other networks. The data uses all of them at once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<String>,
    /// Backing device or file on that node.
    pub disk: String,
}

/// What the log knew of a node when it got another disk for a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Added {
    /// [`VolumeSpec::owner`] at that time. A takeover may come before the disk starts.
    pub owner: NonZeroU64,
    /// The owner of the last replica that this node has had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_owner: Option<NonZeroU64>,
    /// The identity of the disk that its replica had until then. That may only have another path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_disk: Option<String>,
    /// The node was away, and so starts its replica on the former disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub while_away: bool,
}

/// A volume as the data plane needs it. blockd stores it and starts the volume from it alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
pub struct VolumeSpec {
    /// Name.
    pub name: String,
    /// Size in bytes, a multiple of 4096.
    pub size_bytes: u64,
    /// Path of the device that applications use, e.g. `/dev/drbd0`.
    pub device: String,
    /// Name of this node: one of `replicas`.
    pub me: String,
    /// All replicas, in the same order on every node.
    pub replicas: Vec<ReplicaSpec>,
    /// Tells the volume from others of its name. It is chosen when the volume is created.
    pub day0: u64,
    /// The generation with which a disk without metadata begins, if that is not `day0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_generation: Option<NonZeroU64>,
    /// What the disk shows of this cluster: see [`crate::store::State::owner`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<NonZeroU64>,
    /// Tells this definition from one of an earlier time: see [`crate::store::State::membership`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<NonZeroU64>,
    /// The disk was added beside a replica in sync. It is refused if it has gone on elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added: Option<Added>,
    /// Where its checkpoints begin. Metadata below that is from before the volume was deleted.
    #[serde(default, skip_serializing_if = "crate::cib::unused")]
    pub first_checkpoint: u64,
    /// The replicas' disks hold equal data at the start, so no initial sync is needed.
    pub assume_clean: bool,
    /// Sectors of the device have 512 bytes instead of 4096.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub small_sectors: bool,
    /// The control plane decides which replica holds the first data
    /// (`crm_proto::block::Request::Begin`). Otherwise the replicas decide it when all of them are
    /// connected and none holds data.
    #[serde(default)]
    pub recorded: bool,
    /// The volume is new on this node: a missing backing file is created.
    #[serde(default = "yes")]
    pub create: bool,
    /// Seconds between two automatic verifications; `None` = verify only on request.
    #[serde(default)]
    pub verify_every_s: Option<u64>,
    /// Limit for a resync from this node, in bytes per second; `None` = no limit.
    #[serde(default)]
    pub resync_rate: Option<u64>,
    /// Use the disk even if it holds other data, which is then lost.
    #[serde(default)]
    pub force: bool,
    /// The same, but a replica that can start on the disk keeps its data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_if_refused: bool,
    /// A new disk is refused if it has any data, also without a signature.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_be_blank: bool,
    /// A new disk is refused unless it is as a deleted volume has left it, also with `force`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_be_untouched: bool,
    /// Tells a new decision to force a disk from one that is sent again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub force_number: Option<u64>,
    /// The disk here was made as a copy of this snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloned_from: Option<ClonedFrom>,
    /// A replica that starts on a new disk keeps its metadata in files even if the disk has room,
    /// because a node may still go back to a build that knows only those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metadata_in_files: bool,
    /// The disks keep their cache over a power cut, so they are never flushed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_flushes: bool,
    /// A former disk goes as soon as this replica has shown that it is whole.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub owes_proof: bool,
    /// The nodes whose replica is far.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub far: BTreeSet<String>,
    /// Bytes of answered writes that a connected far replica may lack; `None` = the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lag: Option<u64>,
    /// The disk here is in a thin pool, so what is discarded of it reads as zeroes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub thin: bool,
    /// A resync waits for the control plane before it overwrites the data here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub asks_before_resync: bool,
}

impl VolumeSpec {
    /// Returns whether other data on the disk may be overwritten.
    #[must_use]
    pub const fn overwrites(&self) -> bool {
        self.force || self.force_if_refused
    }
}

impl ReplicaSpec {
    /// Returns all addresses of the data plane on that node.
    pub fn addresses(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.address).chain(&self.links)
    }
}

/// Who may connect to the data plane, and how. blockd stores it, so that replicas also connect
/// while the control plane is down.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Members {
    /// The directory with this node's `node.pem` and `node.key`.
    pub tls_dir: PathBuf,
    /// The SHA-256 of each member's certificate in hexadecimal, by its name. It is empty for a
    /// member that has not reported one. A node that is missing here is no member.
    pub certificates: BTreeMap<String, String>,
    /// Whether the data is encrypted.
    pub encryption: Encryption,
}

/// Whether the connections between replicas use TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Encryption {
    /// This node calls without it, and accepts calls with and without it.
    #[default]
    Off,
    /// It is used with each node that can, because some may run an earlier build.
    Preferred,
    /// No new connection is made or accepted without it.
    Required,
}

const fn yes() -> bool {
    true
}

/// Sizes of volumes and of their metadata are multiples of this many bytes.
const BLOCK: u64 = 4096;
/// Bytes of metadata that every volume needs on its disk.
const METADATA_BASE: u64 = 256 << 10;
/// Blocks of data for which one more block of metadata is needed.
const BLOCKS_PER_METADATA_BLOCK: u64 = 800;

/// Returns how many bytes a disk needs for a volume of `size` bytes and its metadata.
#[must_use]
pub const fn disk_bytes_for(size: u64) -> u64 {
    let data = size.div_ceil(BLOCK);
    let blocks = data + data.div_ceil(BLOCKS_PER_METADATA_BLOCK);
    blocks.saturating_mul(BLOCK).saturating_add(METADATA_BASE)
}

/// Returns the size of the largest volume that fits on a disk together with its metadata; 0 = none.
#[must_use]
pub const fn largest_volume(disk_bytes: u64) -> u64 {
    let blocks = disk_bytes.saturating_sub(METADATA_BASE) / BLOCK;
    (blocks - blocks.div_ceil(BLOCKS_PER_METADATA_BLOCK + 1)) * BLOCK
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_volume_fits_and_one_more_block_does_not() {
        let small = (METADATA_BASE..8 << 20).step_by(1536);
        for disk in small.chain([65 << 20, 1 << 40, (16 << 40) + 512]) {
            let size = largest_volume(disk);
            assert!(disk_bytes_for(size) <= disk && disk_bytes_for(size + BLOCK) > disk, "{disk}");
        }
        assert_eq!(largest_volume(4096), 0);
        assert!(disk_bytes_for(64 << 20) <= 65 << 20);
    }
}
