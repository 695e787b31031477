//! The ids of volumes (ADR-0050). A name may be used again, and `day0` changes with a rollback. So
//! disks and snapshots name their volume by its id.

use super::command::{Command, JobEntry};
use super::records::{Decision, Replicas};
use super::state::State;
use crate::cib::{Replica, Volume};
use crate::digest::digest;
use crate::operation::Task;
use crate::storage::{Purpose, Snapshot, Stage, StorageEntry, VolumeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The feature level from which volumes have ids, reports name the volume and the disk that they
/// are about, nodes compare their pools with the log, and the log itself decides which disk may go.
pub const LEVEL_OF_IDS: u32 = 10;

/// Returns whether a command has something that needs [`LEVEL_OF_IDS`].
pub(super) fn needs_ids(command: &Command) -> bool {
    matches!(command, Command::All(all) if all.iter().any(needs_ids))
        || matches!(
            command,
            Command::DecideReplica {
                decision: Decision::GiveUp | Decision::Unseen | Decision::Untouched,
                ..
            } | Command::Reunite { .. }
                | Command::Require(_)
        )
        || matches!(command, Command::Storage(StorageEntry::Origin { without, .. })
            if !without.is_empty())
        || matches!(command, Command::Job(JobEntry::Begin(job))
            if matches!(job.task, Task::Arrange(_) | Task::Receive { .. }))
        || matches!(
            command,
            Command::Storage(
                StorageEntry::Abandon(_)
                    | StorageEntry::Reclaim { .. }
                    | StorageEntry::TakeBack { .. }
                    | StorageEntry::Survey(_)
                    | StorageEntry::Forced { .. }
                    | StorageEntry::Pass { .. }
                    | StorageEntry::Work { stage: Stage::ClaimedSpare(_), .. }
            )
        )
}

impl State {
    /// Returns whether the cluster has [`LEVEL_OF_IDS`].
    #[must_use]
    pub fn has_ids(&self) -> bool {
        self.feature_level() >= LEVEL_OF_IDS
    }

    /// Returns the id of the volume that has this name now.
    #[must_use]
    pub fn volume_id(&self, name: &str) -> VolumeId {
        self.replicas.get(name).map(|replicas| replicas.id).unwrap_or_default()
    }

    /// Returns whether a snapshot is of the volume that has its name now.
    #[must_use]
    pub fn is_of_present(&self, snapshot: &Snapshot) -> bool {
        self.cib.volume(&snapshot.volume).is_some()
            && snapshot.volume_id == self.volume_id(&snapshot.volume)
    }

    /// Returns the complete snapshots of the volume that has this name now, the oldest first.
    #[must_use]
    pub fn own_snapshots(&self, name: &str) -> Vec<&Snapshot> {
        let id = self.volume_id(name);
        let mut all = self.storage.snapshots_of(name);
        all.retain(|snapshot| snapshot.volume_id == id);
        all
    }

    /// Returns whether a report is about a volume that was deleted or rolled back since.
    pub(super) fn is_other_life(&self, name: &str, day0: u64) -> bool {
        self.has_ids() && day0 != 0 && self.cib.volume(name).is_none_or(|v| v.day0 != day0)
    }

    /// Returns the id for a volume that enters the configuration. A deleted one has its old id only
    /// if it comes back with its newest data: that id lets its other disks go.
    pub(super) fn id_for(&self, new: &Volume) -> VolumeId {
        if !self.has_ids() {
            return VolumeId::default();
        }
        let returns = self.retired.iter().rfind(|old| {
            let has_data = |replica: &Replica| {
                let disk = self.storage.disk(&replica.node, &replica.disk);
                old.complete.contains(&replica.node)
                    && old.volume.replicas.contains(replica)
                    && disk.is_some_and(|disk| disk.is_kept() && disk.exists())
            };
            (&old.volume.name, old.volume.day0) == (&new.name, new.day0) && new.near().any(has_data)
        });
        returns.map(|old| old.id).filter(|id| !id.is_unknown()).unwrap_or_else(|| self.new_id(new))
    }

    fn new_id(&self, volume: &Volume) -> VolumeId {
        let facts = [(volume.name.clone(), format!("{} {}", volume.day0, self.version))];
        VolumeId(digest(&facts.into()))
    }

    /// Returns when a volume got its name, if the history shows that another one had it before.
    fn named_since(&self, name: &str) -> u64 {
        let has = |at: usize| self.revisions[at].cib.volume(name).is_some();
        let created = (1..self.revisions.len()).rfind(|at| has(*at) && !has(at - 1));
        let Some(revision) = created.map(|at| &self.revisions[at]) else { return 0 };
        let day0 = revision.cib.volume(name).map(|volume| volume.day0);
        let came_back = self.retired.iter().any(|old| Some(old.volume.day0) == day0);
        if came_back { 0 } else { revision.when_ms }
    }

    /// Gives ids to all that the log has from before [`LEVEL_OF_IDS`]. What may belong to an
    /// earlier volume of the same name gets none, and so is never removed with the present one.
    pub(super) fn give_ids(&mut self) {
        let cib = Arc::clone(&self.cib);
        let mut known = BTreeMap::new();
        for volume in &cib.volumes {
            let id = self.new_id(volume);
            known.insert(volume.name.clone(), (id, self.named_since(&volume.name)));
            let replicas = self.replicas.entry(volume.name.clone());
            replicas.or_insert_with(|| Replicas::new(volume)).id = id;
        }
        if self.storage.is_unused() {
            return;
        }
        let id_at = |name: &str, when_ms: u64| {
            let found = known.get(name).filter(|(_, since)| when_ms >= *since);
            found.map(|(id, _)| *id).unwrap_or_default()
        };
        let storage = Arc::make_mut(&mut self.storage);
        for snapshot in storage.snapshots.values_mut() {
            snapshot.volume_id = id_at(&snapshot.volume, snapshot.when_ms);
        }
        // A file may have put blank disks in the place of those that are kept, so they get no id.
        let disks = storage.disks.values_mut().flat_map(BTreeMap::values_mut);
        for disk in disks.filter(|disk| disk.purpose == Purpose::Replica) {
            disk.volume_id = id_at(&disk.volume, u64::MAX);
        }
    }
}
