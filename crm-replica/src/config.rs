//! The definition of a volume.

use crate::ids::{Generation, ReplicaId};

/// The usual [`Config::checkpoint_ms`]. A checkpoint costs each replica a flush and two writes of
/// metadata. Writes that are younger than the last one are those that a restored snapshot can hide.
pub const CHECKPOINT_MS: u64 = 2000;

/// The usual number of bytes of answered writes that a connected far replica may lack.
pub const MOST_LAG: u64 = 16 << 20;
/// How long a resync waits for an answer, in milliseconds.
pub const CONSENT_MS: u64 = 10_000;
/// How long a hold lasts at most, in milliseconds. A write that waits for it ends within 2 s.
pub const HOLD_MS: u64 = 1800;

/// How far the activity log widens under scattered writes ([`crate::activity`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Widening {
    /// A zone has at most 2 to the power of this many extents.
    pub shift: u8,
    /// An extent leaves a wide log when it was not written for one to two times this many
    /// milliseconds.
    pub cool_ms: u64,
}

impl Widening {
    /// The usual limits.
    pub const USUAL: Self = Self { shift: crate::activity::WIDEST, cool_ms: 30_000 };
}

/// Definition of a volume, for the replica that runs the engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Index of this replica.
    pub index: ReplicaId,
    /// Number of replicas, at most [`crate::meta::MOST_REPLICAS`].
    pub replicas: u8,
    /// Size in bytes, a multiple of 4096.
    pub size: u64,
    /// Tells this volume from others of its name. Not zero.
    pub day0: Generation,
    /// The generation of its first data. Not zero.
    pub first_generation: Generation,
    /// The checkpoint of the first data. A deleted volume comes back with a higher one than it ever
    /// had, because its generations begin anew.
    pub first_checkpoint: u64,
    /// The disks of all replicas start with the same data, so that no first copy is needed.
    pub assume_clean: bool,
    /// The control plane decides which replica holds the first data ([`crate::Event::Begin`]). If
    /// false, the replicas decide it when all of them are connected and none holds data.
    pub recorded: bool,
    /// Mask of the replica indexes that are not in use.
    pub free: u8,
    /// Mask of the far replicas. They count for no majority, and writes do not wait for them.
    pub far: u8,
    /// Mask of the replica indexes that were given to another node since the volume was last up
    /// here.
    pub renewed: u8,
    /// Maximum number of zones in the activity log, at most [`crate::activity::MOST_HOT`].
    pub hot: usize,
    /// It applies only with [`Self::room`], because earlier builds cannot read a wide log.
    pub widening: Widening,
    /// How long, in milliseconds, a resumed primary waits for its peers before it asks whether it
    /// may continue without them ([`crate::Effect::MayIDrop`]).
    pub grace_ms: u64,
    /// How long, in milliseconds, after a write the next checkpoint begins. See [`CHECKPOINT_MS`].
    pub checkpoint_ms: u64,
    /// The metadata has a fixed layout with room for a volume of this many bytes and for all
    /// replicas. `None` = its layout follows the size and the number of replicas.
    pub room: Option<u64>,
}

impl Config {
    /// Returns whether a replica in this state is from before the volume was deleted. Its
    /// generations then say nothing about which data is newer, and it must not take part.
    #[must_use]
    pub fn is_from_before(&self, current: Generation, checkpoint: u64) -> bool {
        current != Generation::NONE && checkpoint < self.first_checkpoint
    }
}
