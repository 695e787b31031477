//! Events, which go into the state machine, and effects, which come out of it.

pub use crate::checksums::Checked;
use crate::ids::{Generation, OpId, ReplicaId, RequestId, Token};
use crate::lineage::Disk;
use crate::meta::{Layout, Loss, Piece};
use crate::wire::Msg;
use std::collections::BTreeMap;

/// An input of the state machine. `D` is the payload of a write.
#[derive(Debug, Clone)]
pub enum Event<D> {
    /// A peer is connected and authenticated.
    PeerUp {
        /// Index of the peer.
        peer: ReplicaId,
        /// What the peer can do.
        features: Features,
    },
    /// The connection to a peer is closed.
    PeerDown {
        /// Index of the peer.
        peer: ReplicaId,
    },
    /// A peer has sent a message on the current connection.
    PeerMsg {
        /// Index of the peer.
        peer: ReplicaId,
        /// Message.
        msg: Msg<D>,
    },
    /// The application writes.
    Write {
        /// For [`Effect::Complete`].
        id: RequestId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// Payload; `None` = zeroes.
        data: Option<D>,
        /// The write must be durable before it completes (force unit access).
        fua: bool,
    },
    /// The application no longer needs a range. Like zeroes, it goes through the activity log: keep
    /// each piece at 64 MiB or less, and only a few pieces in flight.
    Trim {
        /// For [`Effect::Complete`].
        id: RequestId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// It must be durable before it completes.
        fua: bool,
    },
    /// The application reads a range that it cannot read directly from the local disk.
    Read {
        /// For [`Effect::Complete`] or [`Effect::CompleteRead`].
        id: RequestId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// Compares a range on all replicas.
    Verify {
        /// For [`Effect::Verified`].
        id: RequestId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// Makes each of these checksums certain that its block here really has.
    Certify {
        /// Byte offset of the first block.
        offset: u64,
        /// One for each block; 0 = none.
        sums: Vec<u32>,
    },
    /// [`Effect::DiskSum`] ended.
    Summed {
        /// The `op` of the effect.
        op: OpId,
        /// The state of each block.
        blocks: Vec<Checked>,
    },
    /// [`Effect::DiskProbe`] ended.
    Probed {
        /// The `op` of the effect.
        op: OpId,
        /// This many bytes at the start of the range are a hole. 0 = data, or not known.
        hole: u64,
    },
    /// The application requests a flush.
    Flush {
        /// For [`Effect::Complete`].
        id: RequestId,
    },
    /// An effect that changes blocks of the disk or their checksums ended.
    DiskDone {
        /// The `op` of the effect.
        op: OpId,
        /// Whether it succeeded.
        ok: bool,
    },
    /// [`Effect::DiskRead`] ended.
    ReadDone {
        /// The `op` of the effect.
        op: OpId,
        /// What was read; `Err` = failed.
        data: Result<Read<D>, ()>,
    },
    /// [`Effect::DiskFlush`], [`Effect::MetaWrite`] or [`Effect::MetaMove`] ended.
    Stored {
        /// The `token` of the effect.
        token: Token,
        /// Whether it succeeded.
        ok: bool,
    },
    /// Become primary.
    Promote {
        /// For [`Effect::Reply`].
        id: RequestId,
        /// Mask of the peers that are known to be down or left behind.
        lost: u32,
    },
    /// Become secondary.
    Demote {
        /// For [`Effect::Reply`].
        id: RequestId,
    },
    /// Detach cleanly.
    Down {
        /// For [`Effect::Reply`].
        id: RequestId,
    },
    /// This process is about to make way for the next one. No write starts any more. The reply
    /// comes when the activity log is empty, so that the next process has nothing to copy. A lost
    /// peer can delay it without limit, and the process may end at any time without it.
    Quiesce {
        /// For [`Effect::Reply`].
        id: RequestId,
    },
    /// A snapshot is about to be taken. No write starts for up to [`crate::HOLD_MS`]. The reply
    /// comes when those that have begun have ended on all replicas.
    Hold {
        /// For [`Effect::Reply`].
        id: RequestId,
        /// Identifies the snapshot.
        key: u64,
    },
    /// Ends that hold. The reply is an error unless the disk was unchanged from its reply until
    /// now.
    Release {
        /// For [`Effect::Reply`].
        id: RequestId,
        /// The `key` of the hold.
        key: u64,
    },
    /// Answers [`Effect::MayIResync`].
    Consent {
        /// False has the resync wait for another [`crate::CONSENT_MS`].
        given: bool,
    },
    /// The control plane has left these peers behind, with the in-sync record of this epoch.
    Drop {
        /// Mask.
        peers: u32,
        /// Epoch of the in-sync record.
        epoch: u64,
    },
    /// Discard the changes that were made on this replica, to resolve a split brain.
    Discard {
        /// For [`Effect::Reply`].
        id: RequestId,
    },
    /// The control plane has recorded that this replica holds the first data of the volume.
    Begin {
        /// For [`Effect::Reply`].
        id: RequestId,
    },
    /// The operator has decided that the data here is the data of the volume.
    Trust {
        /// For [`Effect::Reply`].
        id: RequestId,
    },
    /// The committed in-sync record names other replicas and not this one.
    Exclude,
    /// This replica may have writes of its own, and the committed in-sync record names others.
    Doubt {
        /// Mask of the replicas in the record.
        peers: u32,
    },
    /// The cluster log has recorded that this replica has lost its disk. Its primary may continue
    /// with the disks of its peers.
    Recorded,
    /// The data disk, or the disk with the metadata, does not answer.
    DiskHangs,
    /// The definition of the volume has changed.
    Reshape(Shape),
    /// The time that [`Engine::deadline`](crate::Engine::deadline) returned has come.
    Tick,
}

/// What a replica can do. The greeting of a connection carries it.
#[expect(clippy::struct_excessive_bools, reason = "independent bits of the greeting")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Features {
    /// It answers [`Msg::ReadAsk`] and [`Msg::SumAsk`].
    pub supplies: bool,
    /// It stores checkpoints, and knows all messages that came with them.
    pub checkpoints: bool,
    /// Its disk makes a large range zero without writing it.
    pub zeroes_cheaply: bool,
    /// Its disk gains something from a discard.
    pub discards: bool,
    /// It acknowledges a [`Msg::Write`] with the flag `fua` only when the write is durable.
    pub fua: bool,
}

impl Features {
    /// This build, on a disk that can do everything.
    pub const ALL: Self =
        Self { supplies: true, checkpoints: true, zeroes_cheaply: true, discards: true, fua: true };

    /// Returns the number for the greeting.
    #[must_use]
    pub fn bits(self) -> u32 {
        u32::from(self.supplies)
            | u32::from(self.checkpoints) << 1
            | u32::from(self.zeroes_cheaply) << 2
            | u32::from(self.discards) << 3
            | u32::from(self.fua) << 4
    }

    /// Reads the number of a greeting. Unknown bits are ignored.
    #[must_use]
    pub fn from_bits(bits: u32) -> Self {
        let has = |bit: u32| bits >> bit & 1 == 1;
        Self {
            supplies: has(0),
            checkpoints: has(1),
            zeroes_cheaply: has(2),
            discards: has(3),
            fua: has(4),
        }
    }
}

/// What a resync read found.
#[derive(Debug, Clone)]
pub enum Read<D> {
    /// Bytes.
    Data(D),
    /// All zero.
    Zero,
}

/// An output of the state machine: what the caller has to do.
#[derive(Debug, Clone)]
pub enum Effect<D> {
    /// Send a message. Messages keep their order.
    Send {
        /// Index of the peer.
        peer: ReplicaId,
        /// Message.
        msg: Msg<D>,
    },
    /// Close the connection. The state machine already treats it as closed.
    Disconnect {
        /// Index of the peer.
        peer: ReplicaId,
    },
    /// Write to the local disk.
    DiskWrite {
        /// For [`Event::DiskDone`].
        op: OpId,
        /// Byte offset.
        offset: u64,
        /// Payload.
        data: D,
        /// The write must be durable when [`Event::DiskDone`] reports success.
        fua: bool,
    },
    /// Make a range of the local disk zero.
    DiskZero {
        /// For [`Event::DiskDone`].
        op: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// Give a range of the local disk back. It reads as zeroes afterwards. After a crash it may
    /// hold its old data again.
    DiskDiscard {
        /// For [`Event::DiskDone`].
        op: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// Overwrite one block with a mark, so that it is [`Checked::Damaged`] until it is written
    /// again. No replica can supply its data, and what it holds here is out of date.
    DiskLose {
        /// For [`Event::DiskDone`].
        op: OpId,
        /// Byte offset.
        offset: u64,
    },
    /// Make the checksum of a lost block certain again, unless the block has other bytes by now.
    DiskRecall {
        /// For [`Event::DiskDone`].
        op: OpId,
        /// Its number.
        block: u64,
        /// What it has and should have.
        loss: Loss,
    },
    /// Read whole blocks, and record the checksum of each that matches `sums` as certain.
    DiskCertify {
        /// For [`Event::DiskDone`].
        op: OpId,
        /// Byte offset.
        offset: u64,
        /// The right checksum of each block; 0 = leave this block as it is.
        sums: Vec<u32>,
    },
    /// Find out how much of the start of a range is a hole.
    DiskProbe {
        /// For [`Event::Probed`].
        op: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// Read a range. The read fails if a block is [`Checked::Damaged`].
    DiskRead {
        /// For [`Event::ReadDone`].
        op: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
        /// It also fails if a block is [`Checked::Suspect`].
        strict: bool,
    },
    /// Read whole blocks and compare each with its stored checksum. This changes no checksum.
    DiskSum {
        /// For [`Event::Summed`].
        op: OpId,
        /// Byte offset.
        offset: u64,
        /// Length in bytes.
        len: u64,
    },
    /// A range has been compared.
    Verified {
        /// The `id` of the event.
        id: RequestId,
        /// What was found; `None` = this replica cannot compare now.
        found: Option<Found>,
    },
    /// Flush the local disk: make all finished writes durable.
    DiskFlush {
        /// For [`Event::Stored`].
        token: Token,
    },
    /// Write to the metadata file and flush it, in this order. Metadata writes keep their order.
    MetaWrite {
        /// For [`Event::Stored`].
        token: Token,
        /// What to write.
        pieces: Vec<Piece>,
    },
    /// Replace all metadata in one step: after a crash, either the old or the new one is there.
    /// This keeps its order with `MetaWrite`, and later writes go to the new metadata.
    MetaMove {
        /// For [`Event::Stored`].
        token: Token,
        /// The new layout.
        layout: Layout,
        /// Its content. What lies between the pieces does not matter.
        pieces: Vec<Piece>,
    },
    /// A request of the application ended.
    Complete {
        /// The `id` of the event.
        id: RequestId,
        /// Outcome.
        result: Result<(), Failure>,
    },
    /// A read of the application succeeded.
    CompleteRead {
        /// The `id` of the event.
        id: RequestId,
        /// Length in bytes.
        len: u64,
        /// What was read.
        data: Read<D>,
    },
    /// A command ended.
    Reply {
        /// The `id` of the event.
        id: RequestId,
        /// Outcome.
        result: Result<(), Refusal>,
    },
    /// Writes wait for these peers. Asks the control plane whether they may be left behind.
    MayIDrop {
        /// Mask.
        peers: u32,
    },
    /// A resync is about to overwrite the data here. It waits for [`Event::Consent`].
    MayIResync {
        /// Its source.
        peer: ReplicaId,
        /// It discards changes that only this replica has.
        discards: bool,
    },
    /// These peers have every acknowledged write (again).
    InSync {
        /// Mask.
        peers: u32,
    },
    /// [`View`] changed.
    Changed,
}

/// Why a request of the application failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// Not primary here.
    #[error("this node is not primary")]
    NotPrimary,
    /// Outside of the volume.
    #[error("outside of the volume")]
    Range,
    /// The local disk failed.
    #[error("the local disk failed")]
    Disk,
    /// Fewer than a majority of the replicas is connected.
    #[error("the majority of replicas is not connected")]
    NoQuorum,
    /// The volume continues with other replicas.
    #[error("the volume has gone on without this replica")]
    Excluded,
    /// The metadata of the volume cannot be stored.
    #[error("the metadata of the volume cannot be written")]
    Metadata,
}

/// Why a command was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The disk here is not `UpToDate`.
    #[error("the disk here is not UpToDate")]
    NotUpToDate,
    /// A peer is primary or is being promoted.
    #[error("a peer is primary or becomes it")]
    PeerPrimary,
    /// A peer is not connected, and not known to be down or left behind.
    #[error("a peer is not connected and not known to be gone")]
    PeerUnknown,
    /// The majority of replicas is not connected.
    #[error("the majority of replicas is not connected")]
    NoQuorum,
    /// The volume is primary, or another command is in progress.
    #[error("busy: the volume is primary or another change of role is going on")]
    Busy,
    /// Disk failed.
    #[error("the local disk failed")]
    Disk,
}

/// State of the last process, if it ran in the same boot of the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Resume {
    /// It was primary.
    pub primary: bool,
    /// Its disk was `UpToDate`.
    pub up_to_date: bool,
}

/// State of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// Refused, until an operator or a change of the replicas resolves the cause.
    StandAlone,
    /// Not connected.
    Connecting,
    /// Connected.
    Connected,
    /// Connected, and resyncing the peer from here.
    SyncSource,
    /// Connected, and being resynced from the peer.
    SyncTarget,
}

/// A peer in [`View`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerView {
    /// Index.
    pub index: ReplicaId,
    /// State of the connection.
    pub link: Link,
    /// Whether it is primary.
    pub primary: bool,
    /// State of its disk, `None` = unknown.
    pub disk: Option<Disk>,
    /// Blocks out of sync.
    pub out_of_sync: u64,
    /// How many of them were surely written here without it.
    pub written_alone: u64,
    /// This replica has been promoted since it left that one behind.
    pub promoted_again: bool,
    /// Blocks resynced since the last resync began.
    pub resynced: u64,
    /// What it lacks, if it is far and connected to this primary.
    pub lag: Option<Lag>,
    /// Why the peer is `StandAlone`, or why its last connection was refused.
    pub why: Option<String>,
}

/// The writes that the application has been answered for, and that a far replica still lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Lag {
    /// Their bytes.
    pub bytes: u64,
    /// The age of the oldest one in milliseconds.
    pub ms: u64,
}

/// State of the volume here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// Primary here.
    pub primary: bool,
    /// State of the disk here.
    pub disk: Disk,
    /// Why writes wait, `None` = they do not.
    pub suspended: Option<String>,
    /// Current generation.
    pub current: Generation,
    /// Epoch of the newest in-sync record under which this replica continued without others.
    pub epoch: u64,
    /// Promotion score, `None` = must not be promoted.
    pub score: Option<i32>,
    /// Peers.
    pub peers: Vec<PeerView>,
}

/// Result of comparing a range.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Found {
    /// Mask of the replicas that were compared.
    pub compared: u32,
    /// Blocks that were wrong, by replica. They are being repaired.
    pub wrong: BTreeMap<ReplicaId, u64>,
    /// Blocks that are damaged on all replicas.
    pub lost: u64,
    /// Blocks with data that no checksum here has confirmed.
    pub unconfirmed: u64,
}

/// The parts of a definition that may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// Size in bytes; never less than before.
    pub size: u64,
    /// Number of replica indexes, including unused ones; never less than before.
    pub replicas: u8,
    /// Mask of the replica indexes that are not in use.
    pub free: u8,
    /// Mask of the far replicas.
    pub far: u8,
    /// Mask of the replica indexes that were given to another node.
    pub renewed: u8,
    /// The replicas start with the same data. False once one of them was left behind.
    pub assume_clean: bool,
    /// See [`crate::Config::room`]. If it or the layout changes, the engine sends
    /// [`Effect::MetaMove`], unless its disk has failed.
    pub room: Option<u64>,
}
