//! What the log records about pools: their disks and snapshots (ADR-0045). These are only the
//! values. `store/storage.rs` changes them.

use crate::cib::{Site, Volume};
use crate::volume_spec::ClonedFrom;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How long a disk stays at least after it has left the configuration, in milliseconds.
pub const KEPT_MS: u64 = 24 * 3_600_000;
/// From this share of a thin pool on, its owner is warned.
pub const WARN_PERCENT: u64 = 80;
/// From this share on, a thin pool takes no new disks and snapshots.
pub const FULL_PERCENT: u64 = 90;

/// Tells a volume from all others that have had its name. It outlives a rollback, and a deletion
/// that is taken back. The default stands for a volume that is not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumeId(pub u64);

impl VolumeId {
    /// Returns whether it names no volume.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        self.0 == 0
    }
}

/// A disk in a pool: its node and its path. No two disks ever have the same.
pub type DiskId = (String, String);

/// The disks and snapshots in all pools.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// Each disk that exists or may exist, by node and path.
    pub disks: BTreeMap<String, BTreeMap<String, PoolDisk>>,
    /// The snapshots, by [`Snapshot::key`].
    pub snapshots: BTreeMap<String, Snapshot>,
    /// The sites that their nodes have taken into use. One that is missing later is not made again.
    pub adopted: BTreeSet<(String, Site)>,
    /// The disks that nodes had when they left the cluster. If a node returns with one, it is
    /// known whose data that is.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub former: BTreeMap<String, BTreeMap<String, PoolDisk>>,
}

/// A disk in a pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, each stored in the log")]
pub struct PoolDisk {
    /// Where it is.
    pub site: Site,
    /// The volume whose data it has.
    pub volume: String,
    /// What it is for.
    pub purpose: Purpose,
    /// The size of the volume that it has to hold.
    pub size_bytes: u64,
    /// How far its node has made it.
    pub made: Made,
    /// The path of the snapshot that it starts as a copy of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// Why its node cannot do the [`Self::task`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// The id of the volume whose data it has.
    #[serde(default, skip_serializing_if = "VolumeId::is_unknown")]
    pub volume_id: VolumeId,
    /// The first generation of the volume for which its pool has made it. `None`: it was found, or
    /// is older than this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_for: Option<u64>,
    /// It was there when its volume entered the configuration. A deleted volume comes back with its
    /// first generation, so `made_for` does not show that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherited: bool,
    /// A person has deleted its volume by name, so it goes when its time is over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abandoned: bool,
    /// It may have data that its volume lacks: that has gone on with older data, has lost blocks,
    /// or has had a split brain. Or another cluster has used the disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ahead: bool,
    /// It is doomed only because its volume had so many good copies, up to two. Each attempt to
    /// remove it needs as many again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spare_beside: Option<usize>,
    /// The key and the id of the snapshot that it was a copy of when its node left the cluster.
    /// This stays if the node returns, and the disk does not count as that copy again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_of: Option<(String, u64)>,
    /// The snapshot that it is made from. Unlike `origin`, this stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloned_from: Option<ClonedFrom>,
    /// Its pool no longer has it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
}

/// What a disk is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// A replica in the configuration.
    Replica,
    /// A copy of a snapshot.
    Snapshot,
    /// Nothing uses it: it has left the configuration, or was found in its pool. It stays at least
    /// until this time, in milliseconds since the epoch.
    Kept(u64),
    /// Its node removes it, when it returns at the latest.
    Doomed,
}

/// How far a node has made a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Made {
    /// It has not begun. A disk of this name is older than the record, and may hold data.
    No,
    /// It has begun. Nothing has used the disk.
    Begun,
    /// The disk holds a volume of this size.
    For(u64),
}

/// What a node has to do with a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskTask {
    /// Make it for a volume of this size.
    Make(u64),
    /// Enlarge it for a volume of this size.
    Grow(u64),
    /// Remove it.
    Remove,
}

impl PoolDisk {
    /// Returns the record of a disk that its node has not made yet.
    #[must_use]
    pub fn new(site: Site, volume: &str, purpose: Purpose, size_bytes: u64) -> Self {
        Self {
            site,
            volume: volume.to_owned(),
            purpose,
            size_bytes,
            made: Made::No,
            origin: None,
            trouble: None,
            volume_id: VolumeId::default(),
            made_for: None,
            inherited: false,
            abandoned: false,
            ahead: false,
            spare_beside: None,
            copy_of: None,
            cloned_from: None,
            missing: false,
        }
    }

    /// Returns whether nothing uses it, and it is not being removed.
    #[must_use]
    pub const fn is_kept(&self) -> bool {
        matches!(self.purpose, Purpose::Kept(_))
    }

    /// Returns whether it is kept, or may be kept again although it is doomed.
    #[must_use]
    pub const fn may_stay(&self) -> bool {
        self.is_kept() || self.spare_beside.is_some()
    }

    /// Returns whether it was found in its pool, and the cluster does not know what it holds.
    #[must_use]
    pub const fn is_stray(&self) -> bool {
        self.is_kept() && self.size_bytes == 0
    }

    /// Returns whether its pool has it, as far as the log knows.
    #[must_use]
    pub const fn exists(&self) -> bool {
        matches!(self.made, Made::For(_)) && !self.missing
    }

    /// Returns what its node has to do.
    #[must_use]
    pub const fn task(&self) -> Option<DiskTask> {
        match (self.purpose, self.made) {
            (Purpose::Replica, Made::No | Made::Begun) => Some(DiskTask::Make(self.size_bytes)),
            (Purpose::Replica, Made::For(size)) if size < self.size_bytes => {
                Some(DiskTask::Grow(self.size_bytes))
            }
            (Purpose::Doomed, _) => Some(DiskTask::Remove),
            (Purpose::Replica | Purpose::Snapshot | Purpose::Kept(_), _) => None,
        }
    }
}

/// Why a snapshot was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// A person has asked for it.
    Person,
    /// The option `snapshot-every`.
    Schedule,
    /// A resync was about to overwrite the replica.
    Resync,
    /// The changes of the replica were about to be discarded.
    SplitBrain,
    /// The volume was rolled back to another snapshot.
    Rollback,
    /// A stream has arrived, and the pool was too slow to copy the disk that has it.
    Receive,
}

impl Cause {
    /// Returns whether the replica was about to be overwritten by another one.
    #[must_use]
    pub const fn is_resync(self) -> bool {
        matches!(self, Self::Resync | Self::SplitBrain)
    }

    /// Returns whether the snapshot consists of the disks of a volume that was removed for it.
    /// Their checksums are found by the stamp of that removal.
    #[must_use]
    pub const fn is_left_by_volume(self) -> bool {
        matches!(self, Self::Rollback | Self::Receive)
    }
}

/// The data of a volume at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The name of the volume. The snapshot outlives it.
    pub volume: String,
    /// Its own name.
    pub name: String,
    /// Identifies its data, also in another cluster that has received it.
    pub id: u64,
    /// The size of the volume then.
    pub size_bytes: u64,
    /// The volume had sectors of 512 bytes.
    pub small_sectors: bool,
    /// When it was taken: milliseconds since the epoch.
    pub when_ms: u64,
    /// Why.
    pub cause: Cause,
    /// When it is deleted.
    pub expires_ms: Option<u64>,
    /// The path of each copy, by node. All copies are equal.
    pub copies: BTreeMap<String, String>,
    /// False until the copies are confirmed. Nothing may use it before.
    pub complete: bool,
    /// The id of the volume. The log sets it.
    #[serde(default, skip_serializing_if = "VolumeId::is_unknown")]
    pub volume_id: VolumeId,
}

impl Snapshot {
    /// Returns `VOLUME@NAME`.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{}@{}", self.volume, self.name)
    }
}

/// What a node reports about its site of a pool. It reaches the cluster as a node attribute.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolReport {
    /// The capacity in bytes.
    pub total_bytes: u64,
    /// What is left of it.
    pub free_bytes: u64,
    /// How much of the metadata space of a thin pool of LVM is used.
    pub metadata_percent: Option<u8>,
    /// It can take snapshots.
    pub snapshots: bool,
    /// Why it cannot be used.
    pub problem: Option<String>,
}

impl PoolReport {
    /// Returns the name of the node attribute for a pool.
    #[must_use]
    pub fn attribute(pool: &str) -> String {
        format!("#pool-{pool}")
    }

    /// Returns how much of the data or the metadata space is used, whichever is more.
    #[must_use]
    pub fn used_percent(&self) -> u64 {
        let used = self.total_bytes.saturating_sub(self.free_bytes);
        let data = used.saturating_mul(100).checked_div(self.total_bytes).unwrap_or(0);
        data.max(self.metadata_percent.map_or(0, u64::from))
    }
}

impl Storage {
    /// Returns whether no pool was ever used.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.disks.is_empty()
            && self.snapshots.is_empty()
            && self.adopted.is_empty()
            && self.former.is_empty()
    }

    /// Returns the record of a disk.
    #[must_use]
    pub fn disk(&self, node: &str, path: &str) -> Option<&PoolDisk> {
        self.disks.get(node)?.get(path)
    }

    /// Returns the disks of a node with their paths.
    pub fn disks_of(&self, node: &str) -> impl Iterator<Item = (&String, &PoolDisk)> + use<'_> {
        self.disks.get(node).into_iter().flatten()
    }

    /// Returns all disks with their nodes and paths.
    pub fn all_disks(&self) -> impl Iterator<Item = (&String, &String, &PoolDisk)> {
        self.disks.iter().flat_map(|(node, own)| own.iter().map(move |(path, d)| (node, path, d)))
    }

    /// Returns the nodes and paths of the copies of a snapshot that their pools still have.
    pub fn copies<'a>(
        &'a self,
        snapshot: &'a Snapshot,
    ) -> impl Iterator<Item = (&'a String, &'a String)> {
        let there = |node: &str, path: &str| self.disk(node, path).is_none_or(|d| !d.missing);
        snapshot.copies.iter().filter(move |(node, path)| there(node, path))
    }

    /// Compares the records of a site with the paths that its pool has. Returns `None` if they
    /// agree. These records must be older than that list, or a new disk would count as missing.
    #[must_use]
    pub fn compare(&self, node: &str, site: &Site, paths: &BTreeSet<String>) -> Option<Survey> {
        let pending = |path: &String| {
            let mut open = self.snapshots.values().filter(|one| !one.complete);
            open.any(|one| one.copies.get(node) == Some(path))
        };
        // A deleted snapshot is still needed while a disk is to be made from it.
        let origin =
            |path: &str| self.disks_of(node).any(|(_, d)| d.origin.as_deref() == Some(path));
        let due = |path: &String, disk: &PoolDisk| {
            let needed = disk.purpose != Purpose::Doomed || origin(path);
            disk.site == *site && disk.exists() && needed && !pending(path)
        };
        let missing = self.disks_of(node).filter(|(p, disk)| !paths.contains(*p) && due(p, disk));
        let news = |path: &&String| {
            site.holds(path) && self.disk(node, path).is_none_or(|disk| disk.missing)
        };
        let survey = Survey {
            node: node.to_owned(),
            site: site.clone(),
            found: paths.iter().filter(news).cloned().collect(),
            missing: missing.map(|(path, _)| path.clone()).collect(),
            foreign: Vec::new(),
        };
        (!survey.found.is_empty() || !survey.missing.is_empty()).then_some(survey)
    }

    /// Returns the size that the data plane may give a volume. It grows when all its disks have.
    #[must_use]
    pub fn usable_size(&self, volume: &Volume) -> u64 {
        let disks = volume.replicas.iter().filter_map(|r| self.disk(&r.node, &r.disk));
        disks.fold(volume.size_bytes, |size, disk| match disk.made {
            Made::For(holds) => size.min(holds),
            Made::No | Made::Begun => size,
        })
    }

    /// Returns the complete snapshots of all volumes that have had this name, the oldest first.
    #[must_use]
    pub fn snapshots_of(&self, volume: &str) -> Vec<&Snapshot> {
        let prefix = format!("{volume}@");
        let after = self.snapshots.range(prefix.clone()..);
        let own = after.take_while(|(key, _)| key.starts_with(&prefix)).map(|(_, one)| one);
        let mut all = Vec::from_iter(own.filter(|one| one.complete && one.volume == volume));
        all.sort_by_key(|one| one.when_ms);
        all
    }
}

/// A change of the records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageEntry {
    /// A node has taken a site into use.
    Adopted(String, Site),
    /// A node reports on a task. Stale unless the disk still needs that task.
    Work {
        /// The node.
        node: String,
        /// The path of the disk.
        path: String,
        /// The task.
        task: DiskTask,
        /// How far it is.
        stage: Stage,
    },
    /// The disks of a volume that is new in this entry start as copies of a snapshot.
    Origin {
        /// The volume.
        volume: String,
        /// The key of the snapshot.
        snapshot: String,
        /// The nodes that get a blank disk although they have a copy.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        without: BTreeSet<String>,
    },
    /// Records a snapshot before its copies are made, so that none of them is ever forgotten.
    Begin(Box<Snapshot>),
    /// These copies of a snapshot are good. The others are removed.
    Confirm {
        /// Its key.
        snapshot: String,
        /// Its id.
        id: u64,
        /// The nodes. Without any, the snapshot is given up.
        nodes: BTreeSet<String>,
    },
    /// Deletes a snapshot.
    Delete {
        /// Its key.
        snapshot: String,
        /// Its id.
        id: u64,
        /// No person has named it: its time is over, or a newer one has replaced it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        expired: bool,
    },
    /// Makes a snapshot one of another volume.
    Pass {
        /// Its key.
        snapshot: String,
        /// The name of that volume.
        to: String,
    },
    /// A person has named these disks for deletion. Those that are only kept are removed now.
    Free(Vec<DiskId>),
    /// A person has deleted the volume of these disks. They are removed when their time is over.
    Abandon(Vec<DiskId>),
    /// Removes those of these disks that are only kept, and that nobody needs.
    Reclaim {
        /// The disks.
        disks: Vec<DiskId>,
        /// The nodes that are online now.
        online: BTreeSet<String>,
        /// Other disks whose time is over. They go once their volume is shown to be whole.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        due: Vec<DiskId>,
    },
    /// Removes those of these disks that were made for a new volume that nobody has used.
    TakeBack {
        /// The disks.
        disks: Vec<DiskId>,
        /// The first generation of that volume.
        day0: u64,
    },
    /// A node has compared a site with the records.
    Survey(Survey),
    /// A node was forced to go on, so the records may lack what the others did. Only older logs
    /// have this: see [`crate::store::State::begin_forced`].
    Forced {
        /// The nodes whose part of the history the log has.
        online: BTreeSet<String>,
    },
}

/// The purpose of a disk that goes as soon as it is known that nobody needs it.
pub const DUE: Purpose = Purpose::Kept(0);

/// How a site differs from its records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survey {
    /// The node.
    pub node: String,
    /// Its site.
    pub site: Site,
    /// The paths of the disks that have no record, or count as missing.
    pub found: Vec<String>,
    /// The paths of the disks that the pool should have, and has not.
    pub missing: Vec<String>,
    /// Those found disks of [`Storage::former`] that another cluster may have used meanwhile.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign: Vec<String>,
}

/// How far a node is with a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It is about to begin. A node with an old state learns from the outcome that it must not.
    Claimed,
    /// The same for a disk with [`PoolDisk::spare_beside`]. The node sees these nodes online. The
    /// log cannot tell that: after a power cut, it has old reports of nodes that are off.
    ClaimedSpare(BTreeSet<String>),
    /// It is done.
    Done,
    /// It has failed, and tries again.
    Failed(String),
}
