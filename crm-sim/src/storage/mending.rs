//! What a person does after the last fault: all that the cluster must not decide by itself.

use super::people::{delete_snapshot, discard};
use super::promises::id;
use super::world::World;
use crm_core::cib::{Replica, Volume};
use crm_core::operation::Operation;
use crm_core::storage::{Cause, Made, PoolDisk};
use crm_core::store::{Command, JobEntry};
use crm_operations::job::may_cancel;
use crm_operations::status::replicas;
use crm_operations::storage::kept;
use std::sync::Arc;

impl World {
    /// Mends the volumes, and names the disks and snapshots that are of no use any more.
    pub(super) fn mend(&mut self) -> Result<(), String> {
        let cib = Arc::clone(&self.state().cib);
        let storage = Arc::clone(&self.state().storage);
        cib.volumes.iter().try_for_each(|volume| self.mend_volume(volume))?;
        for lost in storage.snapshots.values().filter(|one| storage.copies(one).next().is_none()) {
            self.perform("lost snapshot deleted", delete_snapshot(lost))?;
        }
        // The disks from before a rollback stay for as long as its snapshot has only one copy.
        for one in storage.snapshots.values().filter(|one| one.cause == Cause::Rollback) {
            let waits = |disk: &PoolDisk| disk.is_kept() && disk.volume_id == one.volume_id;
            if storage.copies(one).count() == 1
                && storage.all_disks().any(|(_, _, disk)| waits(disk))
            {
                self.perform("single copy deleted", delete_snapshot(one))?;
            }
        }
        let state = self.state();
        let ownerless = kept::select(state, |_, _, disk| {
            let id = disk.volume_id;
            // One that is ahead of its volume waits for a person too.
            disk.is_kept() && (disk.ahead || id.is_unknown() || id != state.volume_id(&disk.volume))
        });
        if !ownerless.is_empty() {
            self.perform("last discard", discard(ownerless))?;
        }
        Ok(())
    }

    fn mend_volume(&mut self, volume: &Volume) -> Result<(), String> {
        let name = &volume.name;
        // Its first data is lost, or was never chosen.
        if self.state().up_to_date(name).is_empty() && !self.promise(volume).wrote {
            return self.perform("volume given up", self.delete(volume)).map(drop);
        }
        let refused = |r: &&Replica| {
            let record = self.state().storage.disk(&r.node, &r.disk);
            let report = replicas::of(&self.status, name, &r.node);
            record.is_some_and(|disk| disk.made == Made::No && disk.trouble.is_some())
                || report.is_some_and(|report| report.refused)
        };
        let Some(replica) = volume.replicas.iter().find(refused) else { return Ok(()) };
        let busy = self.state().jobs.open().find(|job| job.task.claims().contains(&name.as_str()));
        if let Some(id) = busy.filter(|job| may_cancel(job).is_ok()).map(|job| job.id) {
            self.apply(Command::Job(JobEntry::Cancel(id)));
        }
        let again =
            Operation::Replace { volume: name.clone(), node: replica.node.clone(), with: None };
        self.perform("disk taken", self.force(again, id(replica))).map(drop)
    }
}
