//! Defines what the daemons report about the cluster and its volumes. The types are here, and not
//! with the protocols, so that pure packages can judge them.

mod change;
mod cluster;
pub mod findings;
pub mod replicas;

pub use crate::volume_status::{
    Connection, Counters, DiskContent, DiskReport, DiskState, FoundReplica, Lag, LinkStatus,
    MetadataPlace, NoReport, PeerStatus, Proof, ReplicaReport, VerifyStatus, VolumeStatus,
};
pub use change::{Change, ChangeKind, Event};
pub use cluster::{LinkLine, Mode, NodeLine, ReversionLine, StatusReply, VotesLine};
