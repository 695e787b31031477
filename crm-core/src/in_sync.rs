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

/// A record that a node has made without a quorum, and keeps until the log has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRecord {
    /// The record.
    #[serde(flatten)]
    pub record: VolumeRecord,
    /// The first generation of its volume; 0 = an older build has made it.
    #[serde(default)]
    pub day0: u64,
    /// The other node that the log had as the volume's primary when this record was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_from: Option<FormerPrimary>,
}

/// The node that a volume was taken from without a quorum. It may have gone on too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPrimary {
    /// Its name.
    pub node: String,
    /// Its session in the log at that time.
    pub session: u64,
}

impl LocalRecord {
    /// Returns whether it counts for the volume that has this first generation now. The others may
    /// have rolled the volume back, or given its name to a new one. 0 stands for no volume.
    #[must_use]
    pub const fn is_about(&self, day0: u64) -> bool {
        self.day0 == 0 || day0 == 0 || self.day0 == day0
    }
}

#[cfg(test)]
mod tests {
    use super::LocalRecord;

    #[test]
    fn the_record_of_an_older_build_counts_for_any_volume() {
        let old: LocalRecord = serde_json::from_str(r#"{"epoch":2,"in_sync":["a"]}"#).unwrap();
        assert!(old.record.epoch == 2 && old.is_about(7) && old.taken_from.is_none());
        let new = LocalRecord { day0: 7, ..old };
        assert!(new.is_about(7) && !new.is_about(8));
    }
}
