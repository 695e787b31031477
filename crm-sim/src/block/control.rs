//! What the models of the planner and of the controllers remember.

/// A promotion that the planner has ordered.
#[derive(Debug)]
pub(super) struct Promotion {
    pub(super) node: usize,
    /// Mask of the replicas that are gone or left behind.
    pub(super) lost: u32,
    /// The record allows it, and the replica was asked to become primary.
    pub(super) begun: bool,
}

/// What the data plane of a node has reported and its controller has not settled yet.
#[derive(Debug, Clone, Default)]
pub(super) struct Control {
    /// Mask of the peers that writes wait for.
    pub(super) asks: u32,
    /// Mask of the peers that are in sync again.
    pub(super) back: u32,
    /// Identity of the disk that was last proposed to the log, and whether it is empty.
    pub(super) proposed_disk: Option<(String, bool)>,
    /// Epoch of the last record that was proposed.
    pub(super) proposed: u64,
}

impl Control {
    pub(super) fn lost(&mut self, peers: u32) {
        self.back &= !peers;
        self.asks = peers;
    }

    pub(super) fn resynced(&mut self, peers: u32) {
        self.asks &= !peers;
        self.back |= peers;
    }
}
