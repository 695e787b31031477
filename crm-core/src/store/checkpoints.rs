//! How far the data of each volume has come. A replica that was put back to a snapshot is still in
//! the in-sync record and on its disk. Only its checkpoint shows that it lacks writes (ADR-0004).

use super::command::Outcome;
use super::records::Checkpoint;
use super::state::State;
use fnv::FnvHasher;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::num::NonZeroU64;

/// The feature level from which the log keeps checkpoints.
pub const LEVEL_OF_CHECKPOINTS: u32 = 5;

/// A node has the transient attribute with this prefix and the name of a volume while its replica
/// is below the recorded checkpoint. Its value never changes, so it causes no new plans.
pub const BEHIND_PREFIX: &str = "#behind-";

/// More checkpoints than a volume makes in 60 years of writing.
const CHECKPOINTS_PER_RETURN: u64 = 1_000_000_000;

impl State {
    /// Returns where the checkpoints of a volume begin.
    #[must_use]
    pub fn first_checkpoint(&self, volume: &str) -> u64 {
        self.replicas.get(volume).map_or(0, |replicas| replicas.first_checkpoint)
    }

    /// Chooses that number for a volume that enters the configuration. A deleted one comes back
    /// with its day 0, and its generations begin anew. So only the number tells its present disks
    /// from earlier ones. The version rises with each return, but not if the log was lost.
    pub(super) fn choose_first_checkpoint(&self, day0: u64) -> u64 {
        let before = self.retired.iter().filter(|old| self.has_ids() && old.volume.day0 == day0);
        let last = before.map(|old| old.checkpoint.unwrap_or(0)).max();
        last.or_else(|| self.forgotten.contains(&day0).then_some(0)).map_or(0, |last| {
            let returns = self.version.max(last / CHECKPOINTS_PER_RETURN) + 1;
            returns.saturating_mul(CHECKPOINTS_PER_RETURN)
        })
    }

    /// Chooses the generation with which the disks of a new volume begin, unless they have one. An
    /// export may start on blank disks after the log was lost. If a disk with the real data turns
    /// up later, it then has nothing in common with them, and does not pass for one that is behind.
    pub(super) fn choose_first_generation(&self, day0: u64, when_ms: u64) -> Option<NonZeroU64> {
        let mut hash = FnvHasher::default();
        hash.write(self.cluster_uuid.as_bytes());
        hash.write(&day0.to_le_bytes());
        hash.write(&when_ms.to_le_bytes());
        self.has_ids().then(|| NonZeroU64::new(hash.finish()).unwrap_or(NonZeroU64::MIN))
    }

    /// Returns the number of the recorded checkpoint of a volume; 0 = none.
    #[must_use]
    pub fn checkpoint(&self, volume: &str) -> u64 {
        self.replicas.get(volume).map_or(0, |replicas| replicas.checkpoint)
    }

    /// Checks whether a node has reported that its replica is below the recorded checkpoint.
    #[must_use]
    pub fn is_behind(&self, volume: &str, node: &str) -> bool {
        let attribute = format!("{BEHIND_PREFIX}{volume}");
        self.checkpoint(volume) > 0
            && self.status.nodes.get(node).is_some_and(|n| n.attrs.contains_key(&attribute))
    }

    /// Returns the nodes of a volume's in-sync record whose replica has not gone back in time.
    #[must_use]
    pub fn up_to_date(&self, volume: &str) -> BTreeSet<String> {
        let recorded = self.volumes.get(volume).into_iter().flat_map(|record| &record.in_sync);
        recorded.filter(|node| !self.is_behind(volume, node)).cloned().collect()
    }

    /// Raises the checkpoints of volumes. One that is out of date does not affect the others.
    pub(super) fn raise_checkpoints(&mut self, new: &BTreeMap<String, Checkpoint>) -> Outcome {
        if self.feature_level() < LEVEL_OF_CHECKPOINTS {
            return Outcome::Stale;
        }
        for (name, checkpoint) in new {
            let current = self.cib.volume(name).is_some_and(|v| v.day0 == checkpoint.day0)
                && self.volumes.get(name).is_some_and(|record| record.epoch == checkpoint.epoch);
            if let Some(replicas) = self.replicas.get_mut(name).filter(|_| current) {
                replicas.checkpoint = replicas.checkpoint.max(checkpoint.number);
            }
        }
        self.done()
    }
}
