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

impl Generation {
    /// No generation. A replica that has this one never held data.
    pub const NONE: Self = Self(0);
}

impl std::fmt::LowerHex for Generation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
