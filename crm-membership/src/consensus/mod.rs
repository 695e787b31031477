//! Raft in this project: its types, the durable log, the state machine, and the generations of the
//! cluster. Other packages see no openraft types.

pub(crate) mod incarnation;
mod intact;
pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod reversion;
pub(crate) mod succession;
pub(crate) mod types;

pub(crate) use machine::Raft;
pub(crate) use types::{
    LogId, Metrics, Peer, Request, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, Types,
    Vote, position_of, voters_of,
};
