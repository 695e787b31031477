//! Requests about pools and snapshots: those of clients, and those between members.

use crm_core::cib::{Replica, Site};
use crm_core::operation::JobId;
use serde::{Deserialize, Serialize};

/// The path of a scratch copy is that of its snapshot with this ending.
pub const SCRATCH: &str = "-scratch";

/// What a client asks of its daemon. The reply is `Said` or `Denied`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageRequest {
    /// Takes a snapshot of these volumes at one instant.
    Snapshot {
        /// Their names.
        volumes: Vec<String>,
        /// Its name.
        name: String,
        /// After this many milliseconds it is deleted.
        keep_ms: Option<u64>,
        /// The id of the snapshot in another cluster that the volume has just received.
        received: Option<u64>,
    },
    /// Says that all of a stream is in the draft of this job, and was checked.
    Received {
        /// The job.
        job: JobId,
    },
    /// Deletes a snapshot.
    DeleteSnapshot {
        /// `VOLUME@NAME`.
        snapshot: String,
    },
    /// Deletes a volume that no resource manages together with its disks in pools, in one step.
    DeleteVolume {
        /// Its name.
        volume: String,
    },
    /// Removes the kept disks that nobody needs now, and not when their time is over.
    Reclaim {
        /// Only those in this pool.
        pool: Option<String>,
    },
    /// Removes kept disks that a person has named, whatever they hold.
    Discard {
        /// The disks.
        disks: Vec<Replica>,
    },
    /// Makes a snapshot of a kept disk.
    Recover {
        /// The disk.
        disk: Replica,
    },
    /// Has a node do something in a pool.
    OnPool {
        /// The node.
        node: String,
        /// What it does.
        work: PoolWork,
    },
}

/// Something that a node does in a pool for a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PoolWork {
    /// Checks that a site can be used, or made on a blank disk. Changes nothing.
    Check(Site, Option<String>),
    /// Makes a site on a blank disk.
    Found(Site, String),
    /// Makes its copy of the snapshot `VOLUME@NAME` readable. The answer is its path.
    Open(String),
    /// Makes a new scratch copy of that snapshot, which may be written. The answer is its path.
    Scratch(String),
    /// Removes that scratch copy.
    DropScratch(String),
}

/// What one member asks of another. The answer is a list of words, or why it has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Errand {
    /// Passes on the request of a client.
    Pool(PoolWork),
    /// [`crate::block::Request::Hold`]. The answer is the equal peers.
    Hold(String, u64),
    /// [`crate::block::Request::Release`].
    Release(String, u64),
    /// [`crate::block::Request::Rouse`].
    Rouse(String),
    /// Waits until the member knows the snapshot with this key and id, and its pool is idle.
    Prepare(String, u64),
    /// Makes its copy of that snapshot.
    Snapshot(String, u64),
    /// Writes what the file system on this device has in memory, if one is mounted.
    Flush(String),
    /// Compares a site with the log now.
    Survey(Site),
    /// Reads the clock. The answer is the milliseconds since the epoch.
    Clock,
}
