//! What nodes exchange: the kinds of calls, the [`Greeting`] in each, and the refusals.

use crate::lineage::{GenerationId, RaftId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// What kind of call it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Call {
    /// Raft.
    Vote,
    /// Raft.
    PreVote,
    /// Raft.
    Append,
    /// Raft.
    Snapshot,
    /// Raft: take over the leadership.
    Transfer,
    /// A write for the leader.
    Write,
    /// The leader orders an operation.
    Order,
    /// A sign of life.
    Heartbeat,
    /// Exchange between two diverged sides, so that an operator can merge them. It is served
    /// whatever the lineages are.
    Parley,
    /// A node that is not a voter, or no longer one, asks to become one.
    Rejoin {
        /// Its log is empty, so its record of past votes is lost.
        empty: bool,
    },
}

impl Call {
    /// Checks whether a stale node accepts this call from the newer side, because it brings the
    /// node up to date.
    pub(super) fn brings_up(self) -> bool {
        match self {
            Self::Vote | Self::PreVote | Self::Append | Self::Snapshot | Self::Heartbeat => true,
            Self::Transfer | Self::Write | Self::Order | Self::Parley | Self::Rejoin { .. } => {
                false
            }
        }
    }

    pub(super) fn votes(self) -> bool {
        matches!(self, Self::Vote | Self::PreVote)
    }
}

/// Sent with every call and every reply, also with a refusal.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Greeting {
    /// The sender's generations, oldest first.
    pub lineage: Vec<GenerationId>,
    /// The sender's incarnation.
    pub incarnation: u64,
    /// The newest incarnation of the receiver that the sender knows.
    pub heard: Option<u64>,
}

/// Why a call is not served. The reply still contains the greeting.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The caller has missed a generation.
    #[error("the caller missed a takeover: it must stop its resources and rejoin")]
    Stale,
    /// This node has missed a generation.
    #[error("this node is stale: it has to rejoin first")]
    MineStale,
    /// Both sides continued separately.
    #[error(
        "diverged: both sides have gone on without the other; `crm cluster merge` makes one of them"
    )]
    Diverged,
    /// The call is from an earlier start of the caller's daemon.
    #[error("a late message of an earlier start of the sender")]
    Late,
    /// The caller should ask the leader, or try again later.
    #[error("this node cannot take anybody back now")]
    NotNow,
    /// The caller's data directory was emptied.
    #[error("raft id {id} was a voter before its log was emptied: join under a new id")]
    IdUsed {
        /// The id.
        id: RaftId,
    },
}
