//! Remembers which replicas had the data of a volume when it was deleted. If the volume comes back,
//! for example with `crm undo`, only one of them may be the source of the others.

use super::LEVEL_OF_JOBS;
use super::command::Outcome;
use super::records::Retired;
use super::state::{REVISIONS_KEPT, State};
use crate::cib::{Cib, Replica, Volume};
use crate::in_sync::VolumeRecord;
use crate::report::replicas::report;
use crate::storage::PoolDisk;
use crate::text::continue_with;
use std::collections::BTreeSet;

impl State {
    /// Notes the volumes that a new configuration lacks.
    pub(super) fn retire_volumes(&mut self, cib: &Cib) {
        if self.feature_level() < LEVEL_OF_JOBS {
            return;
        }
        let kept: BTreeSet<&str> = cib.volumes.iter().map(|volume| volume.name.as_str()).collect();
        let old = std::sync::Arc::clone(&self.cib);
        for volume in old.volumes.iter().filter(|volume| !kept.contains(volume.name.as_str())) {
            // A volume that no node has accepted has not touched its disks.
            // But a pool may have made them from a snapshot.
            let made =
                |r: &Replica| self.storage.disk(&r.node, &r.disk).is_some_and(PoolDisk::exists);
            if self.replicas.get(&volume.name).is_none_or(|known| known.disks.is_empty())
                && !(self.has_ids() && volume.replicas.iter().any(made))
            {
                continue;
            }
            let mut complete = self.up_to_date(&volume.name);
            // A primary may write on while its peers let go of their disks.
            let primary =
                |node: &String| report(self, &volume.name, node).is_some_and(|r| r.primary);
            if volume.replicas.iter().any(|replica| primary(&replica.node)) {
                complete.retain(primary);
            }
            let shares =
                |other: &Volume| other.replicas.iter().any(|r| volume.replicas.contains(r));
            self.retired.retain(|other| !shares(&other.volume));
            let id = self.volume_id(&volume.name);
            self.retired.push(Retired { volume: volume.clone(), complete, id });
        }
        // One whose disks are still in a pool is not forgotten.
        let ids = self.has_ids();
        let storage = &self.storage;
        let pooled = |r: &Replica| ids && storage.disk(&r.node, &r.disk).is_some();
        let old = ..self.retired.len().saturating_sub(REVISIONS_KEPT);
        self.retired.extract_if(old, |old| !old.volume.replicas.iter().any(pooled)).for_each(drop);
    }

    /// Returns the last volume with this name, if it is deleted and a pool keeps its newest data.
    /// Its definition has only the replicas whose disk is kept.
    #[must_use]
    pub fn kept_volume(&self, name: &str) -> Option<Retired> {
        let mut old = self.retired.iter().rfind(|old| old.volume.name == name)?.clone();
        old.volume.replicas.retain(|replica| {
            let disk = self.storage.disk(&replica.node, &replica.disk);
            disk.is_some_and(|disk| disk.is_kept() && disk.exists())
        });
        old.complete.retain(|node| old.volume.replicas.iter().any(|replica| replica.node == *node));
        (self.cib.volume(name).is_none() && !old.complete.is_empty()).then_some(old)
    }

    /// Lets each volume that `wanted` adds go on with the data of the deleted one of its name, if a
    /// pool keeps that on one of its nodes. Returns the names of these volumes.
    pub fn revive(&self, wanted: &mut Cib) -> Vec<String> {
        let mut names = Vec::new();
        for volume in &mut wanted.volumes {
            let Some(old) = self.kept_volume(&volume.name) else { continue };
            let mut back = volume.clone();
            continue_with(&mut back, &old.volume, &wanted.pools);
            let kept =
                |r: &Replica| old.complete.contains(&r.node) && old.volume.replicas.contains(r);
            if back.near().any(kept) && back != *volume {
                names.push(volume.name.clone());
                *volume = back;
            }
        }
        names
    }

    /// Chooses the replica that holds the first data of a volume that no node has accepted yet.
    pub(super) fn choose_source(&mut self, name: &str, node: String) -> Outcome {
        let new = self.replicas.get_mut(name).filter(|known| known.disks.is_empty());
        let (Some(replicas), Some(VolumeRecord { epoch: epoch @ 1, in_sync })) =
            (new, self.volumes.get_mut(name))
        else {
            return Outcome::Stale;
        };
        replicas.first = BTreeSet::from([node]);
        // After the first epoch, `assume-clean` has no effect.
        (*epoch, *in_sync) = (2, replicas.first.clone());
        self.done()
    }
}
