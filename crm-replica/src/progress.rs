//! Checkpoints: how far the data of a replica has come within a generation.
//!
//! Generations change only when a replica is left behind. So they cannot tell a replica from a
//! snapshot of it that was taken while all were connected. Checkpoints can. While the volume is
//! written to, the primary numbers one every few seconds. A replica stores the number when all
//! earlier writes are durable on its disk. When all replicas of the generation have stored it, the
//! checkpoint is *confirmed*, and they store that too.
//!
//! From then on every replica that may become primary has at least that number. One that shows a
//! lower number has gone back in time.

use crate::ids::{Generation, HISTORY, MOST_REPLICAS, ReplicaId};

/// Number of generations whose end is remembered: the history, and one for each bitmap.
pub const MOST_ENDS: usize = HISTORY + MOST_REPLICAS;

/// What a replica stores about checkpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The last checkpoint that this replica has stored. 0 = none.
    pub checkpoint: u64,
    /// The last checkpoint of its generation that is known to be confirmed.
    pub confirmed: u64,
    /// Bytes at the start of the volume that were made equal on all replicas. The rest was added
    /// by a resize. There the replicas may differ in blocks that nobody has written.
    pub filled: u64,
    /// For every replica: the last confirmed checkpoint in which it took part. The bitmap for that
    /// replica counts from there.
    pub floors: [u64; MOST_REPLICAS],
    /// Earlier generations, each with the checkpoint at which this data left it.
    pub ends: Vec<(Generation, u64)>,
}

impl Progress {
    /// Returns the progress of a replica that has stored no checkpoint.
    #[must_use]
    pub fn new(size: u64) -> Self {
        Self { checkpoint: 0, confirmed: 0, filled: size, floors: [0; MOST_REPLICAS], ends: vec![] }
    }

    /// Records that a generation ends now. Forgets the ends of those that are no longer `known`.
    pub fn end_generation(&mut self, generation: Generation, known: impl Fn(Generation) -> bool) {
        self.ends.retain(|(g, _)| *g != generation && known(*g));
        self.ends.insert(0, (generation, self.checkpoint));
        self.ends.truncate(MOST_ENDS);
    }

    /// Returns the checkpoint at which this data left a generation, if that is known.
    #[must_use]
    pub fn end_of(&self, generation: Generation) -> Option<u64> {
        self.ends.iter().find(|(g, _)| *g == generation).map(|(_, end)| *end)
    }

    /// Returns the last confirmed checkpoint in which a replica took part.
    #[must_use]
    pub fn floor(&self, replica: ReplicaId) -> u64 {
        self.floors.get(usize::from(replica)).copied().unwrap_or(0)
    }

    /// Takes over the progress of the source of a resync, because the data is now that of the
    /// source.
    pub fn adopt(&mut self, source: &Self) {
        let floors = std::array::from_fn(|i| self.floors[i].max(source.floors[i]));
        *self = Self { floors, ..source.clone() };
    }
}
