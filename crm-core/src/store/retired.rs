//! Remembers which replicas had the data of a volume when it was deleted. If the volume comes back,
//! for example with `crm undo`, only one of them may be the source of the others.

use super::LEVEL_OF_JOBS;
use super::command::Outcome;
use super::records::Retired;
use super::state::{REVISIONS_KEPT, State};
use crate::cib::{Cib, Volume};
use crate::in_sync::VolumeRecord;
use crate::report::replicas::report;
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
            if self.replicas.get(&volume.name).is_none_or(|known| known.disks.is_empty()) {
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
            self.retired.push(Retired { volume: volume.clone(), complete });
        }
        self.retired.drain(..self.retired.len().saturating_sub(REVISIONS_KEPT));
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
