//! Stores the decision that this node gives up its history after a divergence (ADR-0016).

use crate::settings::Seat;
use crm_host::durable;
use crm_quorum::lineage::RaftId;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::{fs, io};

/// Name of the decision's file in the data directory.
pub(crate) const NOTE: &str = "merge.json";

/// The decision to give up this node's history. It is stored before anything else happens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Surrender {
    /// A generation of the side that is kept.
    pub(crate) winner: String,
    /// Raft id of the node that sent the order.
    pub(crate) to: RaftId,
    /// User who gave the order.
    pub(crate) by: String,
    /// Time of the order, in milliseconds since the epoch. It names the directory of the copy.
    pub(crate) at_ms: u64,
    /// New raft id and the members of the cluster that is kept. Set after all resources are stopped
    /// and the copy is written.
    pub(crate) seat: Option<(RaftId, Vec<Seat>)>,
}

/// Reads the stored decision, if there is one.
pub(crate) fn noted(data: &Path) -> io::Result<Option<Surrender>> {
    match fs::read(data.join(NOTE)) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Stores the decision.
pub(crate) fn note(data: &Path, surrender: &Surrender) -> io::Result<()> {
    durable::replace(&data.join(NOTE), &serde_json::to_vec(surrender)?, 0o600)
}

impl Surrender {
    /// Returns whether only a restart of the daemon remains to be done.
    pub(crate) const fn is_over(&self) -> bool {
        self.seat.is_some()
    }
}
