//! Where a pass over many blocks stands (`sweep.rs`).

/// The position of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Sweep {
    /// The next block to look at.
    pub(super) cursor: u64,
    /// Number of pieces in progress.
    pub(super) flying: u32,
    /// A piece looks for a hole. Its end is not known yet, so no other one may start.
    pub(super) probing: bool,
    /// The next look for a hole is at this block or behind it.
    pub(super) probe_from: u64,
}

impl Sweep {
    /// Returns a pass that starts at a block.
    pub(super) fn from(cursor: u64) -> Self {
        Self { cursor, ..Self::default() }
    }

    /// Returns whether another piece may start, if `window` of them may be in progress.
    pub(super) fn has_room(&self, window: u32) -> bool {
        !self.probing && self.flying < window
    }

    pub(super) fn is_idle(&self) -> bool {
        self.flying == 0
    }

    /// Records that a piece has ended.
    pub(super) fn ended(&mut self) {
        self.flying = self.flying.saturating_sub(1);
    }
}
