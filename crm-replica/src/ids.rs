//! A type for each kind of id, so that one cannot be taken for another.

macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub u64);
    )*};
}

ids! {
    /// A request of the application or a command. The caller chooses it.
    RequestId;
    /// A request on a range of blocks. The engine chooses it, and a peer repeats it in its reply.
    OpId;
    /// A flush of the local disk or a write of metadata.
    Token;
    /// A question to several peers at once: a flush, a promotion, a new generation or a checkpoint.
    /// Later ones of a kind have larger numbers.
    RoundId;
    /// One connection to a peer. Work that was started on an earlier one is ignored.
    Connection;
    /// The data of a volume between two changes of the set of replicas that follow it. It is
    /// random, and 0 stands for none.
    Generation;
}

/// The number of a replica among those of its volume. It stays the same while its node has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u8);

impl ReplicaId {
    /// Returns the first `count` numbers.
    pub fn all(count: u8) -> impl Iterator<Item = Self> {
        (0..count).map(Self)
    }

    /// Returns the replicas of a mask, ascending.
    pub fn each(mut mask: u32) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let lowest = (mask != 0).then(|| Self(mask.trailing_zeros().to_le_bytes()[0]));
            mask &= mask.wrapping_sub(1);
            lowest
        })
    }

    /// Returns the mask that has only this replica.
    #[must_use]
    pub const fn bit(self) -> u32 {
        1 << self.0
    }

    /// Returns whether a mask has this replica.
    pub fn is_in(self, mask: impl Into<u32>) -> bool {
        mask.into() & self.bit() != 0
    }
}

impl From<ReplicaId> for usize {
    fn from(replica: ReplicaId) -> Self {
        Self::from(replica.0)
    }
}

impl Generation {
    /// No generation. A replica that has this one never held data.
    pub const NONE: Self = Self(0);
}

impl std::fmt::LowerHex for Generation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Number of earlier generations that a replica remembers.
pub const HISTORY: usize = 32;

/// Maximum number of replicas of a volume.
pub const MOST_REPLICAS: usize = 8;
