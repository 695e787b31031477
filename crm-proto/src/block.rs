//! The protocol of `crm-blockd`'s control socket (`/run/crm/blockd.sock`): JSON lines, one request
//! per line, one reply per line.

use crm_core::operation::Order;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

pub use crm_core::lease::{self, Attachment, Usage};
pub use crm_core::report::{
    Connection, Counters, DiskContent, DiskReport, DiskState, FoundReplica, Lag, LinkStatus,
    MetadataPlace, PeerStatus, ReplicaReport, VerifyStatus, VolumeStatus,
};
pub use crm_core::volume_spec::{
    Encryption, Members, ReplicaSpec, VolumeSpec, disk_bytes_for, largest_volume,
};

/// How long a guest that was announced may take to open the device, in seconds.
pub const EXPECTATION_S: u64 = 120;

/// Default path of the control socket.
pub const SOCKET: &str = "/run/crm/blockd.sock";

/// Returns the path of the control socket: `CRM_BLOCKD_SOCKET` if set, else [`SOCKET`].
#[must_use]
pub fn socket_path() -> PathBuf {
    std::env::var_os("CRM_BLOCKD_SOCKET").map_or_else(|| PathBuf::from(SOCKET), PathBuf::from)
}

/// A request to blockd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Stores the definition. Creates metadata if there is none, and the backing file if `disk` is
    /// an absolute path to a missing regular file. Idempotent; refused if it contradicts stored
    /// metadata. Does not bring the volume up.
    Define(Box<VolumeSpec>),
    /// Deletes the definition of a volume that is down.
    Undefine {
        /// Name.
        volume: String,
        /// A disk below this checkpoint lacks data, and cannot bring the volume back.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        checkpoint: Option<u64>,
        /// If the definition has another one, a disk outside the thin pools keeps its metadata.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        membership: Option<std::num::NonZeroU64>,
    },
    /// Attaches the disk and connects to the peers. Idempotent.
    Up {
        /// Name.
        volume: String,
    },
    /// Demotes the volume if needed, disconnects, and detaches the disk cleanly. Fails while the
    /// device is in use.
    Down {
        /// Name.
        volume: String,
    },
    /// Makes this node primary and creates the device. Refused with a reason unless the disk is
    /// `UpToDate`, no peer is primary and, with 3 or more replicas, a majority is connected. Peers
    /// in `lost` need not answer.
    Promote {
        /// Name.
        volume: String,
        /// Peers that are known to be off, or that a committed record has excluded.
        lost: Vec<String>,
    },
    /// Removes the device and makes this node secondary. Fails with `busy` while the device is in
    /// use.
    Demote {
        /// Name.
        volume: String,
    },
    /// Control plane: allows writes to continue without these peers. Record `epoch` no longer lists
    /// them as in sync.
    Drop {
        /// Name.
        volume: String,
        /// Peers that are no longer in sync.
        peers: Vec<String>,
        /// Epoch of the record.
        epoch: u64,
    },
    /// Control plane: allows the volume to start with the data on this node's disk, because the
    /// replicated log records that this replica holds the first data. Does nothing if the replica
    /// already holds data.
    Begin {
        /// Name.
        volume: String,
    },
    /// Control plane: the replicated log records that this node's disk no longer counts. If this
    /// node is primary, it continues on its peers' disks.
    Recorded {
        /// Name.
        volume: String,
    },
    /// Control plane: the volume's committed record lists other replicas, but not this one. Every
    /// request to the device fails until the volume is demoted.
    Exclude {
        /// Name.
        volume: String,
    },
    /// Control plane: this replica may have writes of its own, and the committed record lists these
    /// peers instead. It fills no empty replica until it has agreed with them.
    Doubt {
        /// Name.
        volume: String,
        /// The replicas in the record.
        peers: Vec<String>,
    },
    /// Control plane: these are the members of the cluster now. Connections to other nodes end.
    Members(Members),
    /// Control plane: the heartbeats of these nodes, and of no others, have stopped. A connection
    /// to one of them is given up as soon as it is silent too, and not only after its usual time.
    Unheard {
        /// Node names.
        nodes: Vec<String>,
    },
    /// Operator: compares all replicas and repairs differences, in the background.
    Verify {
        /// Name.
        volume: String,
    },
    /// Operator: discards the data of this node's replica, whatever its state. The replica then
    /// copies everything from an up-to-date one. Refused while this node is primary.
    Invalidate {
        /// Name.
        volume: String,
    },
    /// Operator: declares this node's data to be the volume's data, although it may lack writes or
    /// its metadata was lost.
    Trust {
        /// Name.
        volume: String,
    },
    /// Operator: discards this node's changes and makes it the target of a resync (`crm volume
    /// resolve`).
    DiscardMyData {
        /// Name.
        volume: String,
    },
    /// Operator: moves the metadata and the checksums from files to the end of the data disk, while
    /// the volume is up. Refused with the needed size if the disk has no room. Idempotent.
    Migrate {
        /// Name.
        volume: String,
    },
    /// Control plane: holds writes for a snapshot, for less than 2 s. The reply is [`Reply::Held`].
    Hold {
        /// Name.
        volume: String,
        /// Identifies the snapshot.
        key: u64,
    },
    /// Control plane: ends that hold. Refused if a snapshot that was taken meanwhile does not
    /// count.
    Release {
        /// Name.
        volume: String,
        /// The `key` of the hold.
        key: u64,
    },
    /// Control plane: notes on the disk which of its checksums are certain, while writes are held.
    Stamp {
        /// Name.
        volume: String,
        /// The id of the snapshot that is about to be taken.
        snapshot: u64,
    },
    /// Control plane: makes an unused volume primary for a moment, without a device. Only a primary
    /// begins some resyncs, and reports the peers of three replicas as in sync.
    Rouse {
        /// Name.
        volume: String,
    },
    /// Control plane: answers [`Event::MayIResync`].
    Consent {
        /// Name.
        volume: String,
        /// False has the resync wait for another 10 s.
        given: bool,
    },
    /// Control plane: this node may use a volume with leases, and this is the newest lease. From
    /// now on, [`Request::Promote`] and [`Request::Demote`] take and return the right to write.
    Attach(Box<Attachment>),
    /// Control plane: takes that back. Fails with `busy` while the device is in use.
    Detach {
        /// Name.
        volume: String,
    },
    /// As [`Request::Promote`] for an attached volume, but an earlier writer loses its right.
    Seize {
        /// Name.
        volume: String,
    },
    /// A guest is about to migrate here, so a use of the device is an heir until it has written.
    /// After [`EXPECTATION_S`], that holds only as long as the device stays open.
    Expect {
        /// Name.
        volume: String,
        /// False takes that back.
        expected: bool,
    },
    /// Control plane: makes the replica here primary for the users of a lease, without a device.
    Serve {
        /// Name.
        volume: String,
        /// As for [`Request::Promote`].
        lost: Vec<String>,
        /// The epoch of the lease. The request is refused if there is a newer one.
        epoch: u64,
    },
    /// Control plane: makes it secondary again, unless the lease names it as the server.
    Resign {
        /// Name.
        volume: String,
    },
    /// Returns the use of attached volumes ([`Reply::Usage`]).
    Usage {
        /// Name; `None` = all.
        volume: Option<String>,
    },
    /// Returns what a disk holds ([`Reply::Disk`]). Only reads, and needs no definition.
    Inspect {
        /// Absolute path of a block device or file.
        disk: String,
    },
    /// Returns the state of one volume, or of all.
    Status {
        /// Name; `None` = all.
        volume: Option<String>,
    },
    /// Keeps the connection open: sends the current [`Reply::Status`] of all volumes, then an
    /// [`Event`] line for every event.
    Watch,
}

/// Returns the requests that carry out an order of a job, on a node that has these volumes.
#[must_use]
pub fn requests_for(order: &Order, volumes: &[VolumeStatus]) -> Vec<Request> {
    let is = |name: &String, so: fn(&VolumeStatus) -> bool| {
        volumes.iter().any(|v| v.name == *name && so(v))
    };
    match order.clone() {
        Order::Promote(volume) => vec![Request::Promote { volume, lost: Vec::new() }],
        Order::Trust(volume) => vec![Request::Trust { volume }],
        Order::Demote(volume) if is(&volume, |v| v.primary) => vec![Request::Demote { volume }],
        Order::Reopen(volume) if is(&volume, VolumeStatus::is_idle_without_disk) => {
            vec![Request::Down { volume: volume.clone() }, Request::Up { volume }]
        }
        Order::Demote(_) | Order::Reopen(_) | Order::Run(_) | Order::Recognise(_) => Vec::new(),
    }
}

/// Reply to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The request was carried out.
    Ok,
    /// The request was refused. `code` is for programs, `why` is a clause for people. Codes:
    /// `unknown-volume`, `busy`, `not-up-to-date`, `peer-primary`, `no-quorum`, `split-brain`,
    /// `io`, `invalid`.
    Refused {
        /// Code.
        code: String,
        /// Why.
        why: String,
    },
    /// State of the requested volumes.
    Status(Vec<VolumeStatus>),
    /// What a disk holds.
    Disk(Box<DiskReport>),
    /// Writes are held. These peers have a disk that is equal to the one here.
    Held(Vec<String>),
    /// The use of those of the requested volumes that are attached.
    Usage(Vec<Usage>),
}

/// An event that blockd sends to clients of [`Request::Watch`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A primary lost these peers. Writes wait for [`Request::Drop`] or the peers' return. A new
    /// client gets this event too, while the condition lasts.
    MayIDrop {
        /// Name.
        volume: String,
        /// Peers.
        peers: Vec<String>,
        /// Epoch of the newest record known to this node.
        epoch: u64,
    },
    /// These peers completed their resync and have every acknowledged write again. The control
    /// plane should add them to `in_sync`.
    InSync {
        /// Name.
        volume: String,
        /// Peers (never this node).
        peers: Vec<String>,
        /// Epoch of the newest record known to this node.
        epoch: u64,
    },
    /// A resync is about to overwrite the data here, and waits 10 s for [`Request::Consent`]. Only
    /// a volume with [`VolumeSpec::asks_before_resync`] sends this.
    MayIResync {
        /// Name.
        volume: String,
        /// The source.
        peer: String,
        /// The resync discards changes that only this replica has.
        discards: bool,
    },
    /// The state of a volume changed.
    Changed(Box<VolumeStatus>),
    /// The use of an attached volume changed. A new client gets this event too.
    Used(Box<Usage>),
}
