//! The record of which replicas of a volume are in sync.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The replicas of a volume that are in sync (ADR-0004). Only these may be promoted.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// Increases with each change. Nodes refuse a record with an older epoch.
    pub epoch: u64,
    /// Nodes whose replica has every acknowledged write.
    pub in_sync: BTreeSet<String>,
}
