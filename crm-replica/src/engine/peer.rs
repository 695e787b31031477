//! What a replica knows about one of its peers.

use crate::bitmap::Bitmap;
use crate::blocks::BlockSet;
use crate::event::Features;
use crate::ids::{Connection, Generation, ReplicaId, RoundId};
use crate::lineage::{Disk, Hello, Verdict, Why};

use super::position::Sweep;
use super::recent::Recent;
use super::unflushed::Unflushed;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Down,
    Hello,
    Bits,
    Ready,
    Established,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sync {
    None,
    Starting,
    Source { sweep: Sweep, wanted: Option<RoundId>, done: bool },
    Target { done: bool },
}

/// What is kept about a peer that is far (`far.rs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Follower {
    /// Number of writes that it has not acknowledged.
    pub(super) owed: u32,
    /// When it last sent a message, or began to owe one.
    pub(super) heard: u64,
    /// Number of writes that it got since the last barrier.
    pub(super) unordered: u32,
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) conn: Connection,
    /// Progress of the handshake.
    pub(super) stage: Stage,
    /// It connected before this replica was attached.
    pub(super) waiting: bool,
    /// The state that this replica sent in the handshake.
    pub(super) mine: Option<Hello>,
    /// The state that the peer sent.
    pub(super) theirs: Option<Hello>,
    /// Result of comparing the two.
    pub(super) verdict: Option<Verdict>,
    /// This replica will be resynced from the peer.
    pub(super) target: bool,
    /// Whether this side and the peer have stored what the handshake decided.
    pub(super) ready: (bool, bool),
    /// The peer is primary.
    pub(super) primary: bool,
    /// State of its disk, while it is connected.
    pub(super) disk: Option<Disk>,
    /// The primary that it is connected to.
    pub(super) sees_primary: Option<ReplicaId>,
    /// The generation that it last said it is in.
    pub(super) generation: Generation,
    /// Blocks that it may lack.
    pub(super) bits: Bitmap,
    /// Blocks that it has acknowledged but not flushed.
    pub(super) unflushed: Unflushed,
    /// Blocks that it has acknowledged and is flushing now.
    pub(super) flushing: Unflushed,
    /// Blocks that it got after its last confirmed checkpoint.
    pub(super) recent: Recent,
    /// Id of the last round of a checkpoint that ended with it.
    pub(super) checkpointed: RoundId,
    /// Size of the volume there in bytes, while it is connected.
    pub(super) size: u64,
    /// This machine has been connected to it since it booted.
    pub(super) known: bool,
    /// It was primary when its connection ended, and nothing has shown since that it did not go on
    /// alone.
    pub(super) lost_as_primary: bool,
    /// It had every acknowledged write when this replica crashed, and has missed none since.
    pub(super) current: bool,
    /// Number of the last flush that it has acknowledged.
    pub(super) flushed: RoundId,
    /// State of the resync with it.
    pub(super) sync: Sync,
    /// The resync waits until the stored activity log says that this peer may differ after a crash.
    pub(super) untold: bool,
    /// Its bits mark only unacknowledged writes that it may lack, because the process of this
    /// primary died. They are sent again as ordinary writes, and the peer stays up to date.
    pub(super) resends: bool,
    /// What it can do.
    pub(super) features: Features,
    /// The bits that were exchanged cover all extents in which the two may differ.
    pub(super) compared: bool,
    /// Blocks copied since the resync began.
    pub(super) resynced: u64,
    /// It has said on this connection that it is far.
    pub(super) far: Option<Follower>,
    /// Why it was refused.
    pub(super) why: Option<Why>,
}

impl Peer {
    /// Returns the blocks that it has, but could lose in a crash or a restore.
    /// The bitmap comes with them.
    pub(super) fn unsafe_blocks(&mut self) -> ([&BlockSet; 4], &mut Bitmap) {
        let [open, sealed] = self.recent.parts();
        ([self.unflushed.blocks(), self.flushing.blocks(), open, sealed], &mut self.bits)
    }

    /// Returns whether a block is among [`Self::unsafe_blocks`].
    pub(super) fn may_lose(&self, block: u64) -> bool {
        self.unflushed.contains(block)
            || self.flushing.contains(block)
            || self.recent.parts().iter().any(|blocks| blocks.contains(block))
    }

    pub(super) fn new(bits: Bitmap) -> Self {
        Self {
            conn: Connection(0),
            stage: Stage::Down,
            far: None,
            waiting: false,
            mine: None,
            theirs: None,
            verdict: None,
            target: false,
            ready: (false, false),
            primary: false,
            disk: None,
            sees_primary: None,
            bits,
            unflushed: Unflushed::default(),
            flushing: Unflushed::default(),
            recent: Recent::default(),
            checkpointed: RoundId(0),
            size: 0,
            known: false,
            lost_as_primary: false,
            generation: Generation::NONE,
            current: false,
            flushed: RoundId(0),
            sync: Sync::None,
            untold: false,
            resends: false,
            features: Features::default(),
            compared: false,
            resynced: 0,
            why: None,
        }
    }
}
