//! The types that raft uses: log entries, replies, members.

use crm_core::store::Outcome;
use crm_quorum::lineage::Generation;
use crm_quorum::reversion::Position;
use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

/// The content of a log entry. The command is JSON, so that its format can grow. The id makes a
/// repeated proposal harmless.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    /// Identifies the proposal; retries keep it.
    pub(crate) id: Uuid,
    /// JSON of `crm_core::store::Command`; empty for a generation.
    pub(crate) command: Vec<u8>,
    /// The generation that begins with this entry (ADR-0010).
    pub(crate) generation: Option<Box<Generation>>,
}

impl Request {
    pub(crate) fn of(command: Vec<u8>) -> Self {
        Self { id: Uuid::new_v4(), command, generation: None }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "request {} ({} bytes)", self.id, self.command.len())
    }
}

/// The result of applying an entry; `None` for raft's own entries.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) outcome: Option<Outcome>,
}

/// A node as raft's membership records it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) name: String,
    pub(crate) address: String,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}

// There is only one leader per term. Everything here that contains a term relies on this (plans,
// tokens, signs of a leader). openraft's default, `leader_id_adv`, lets a voter also grant its vote
// to a second candidate of the same term if its id is greater (ADR-0003).
openraft::declare_raft_types!(pub(crate) Types:
    D = Request,
    R = Reply,
    Node = Peer,
    LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
);

pub(crate) type LogId = openraft::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type Entry = openraft::alias::EntryOf<Types>;

/// Converts the id of an entry to the type of `crm_quorum`.
pub(crate) fn position_of(id: LogId) -> Position {
    Position { term: id.leader_id.term, index: id.index }
}

/// Converts a membership to the takeover's type.
pub(crate) fn voters_of(membership: &StoredMembership) -> crm_quorum::takeover::Voters {
    crm_quorum::takeover::Voters {
        sets: membership.membership().get_joint_config().clone(),
        at: membership.log_id().as_ref().map_or(0, |id| id.index),
    }
}

pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
pub(crate) type SnapshotData = std::io::Cursor<Vec<u8>>;
pub(crate) type Snapshot = openraft::alias::SnapshotOf<Types, SnapshotData>;
pub(crate) type Metrics = openraft::RaftMetrics<Types>;
