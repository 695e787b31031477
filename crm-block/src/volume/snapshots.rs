//! What a volume does for snapshots: it holds writes, and has a resync wait.

use super::Volume;
use super::commands::CommandError;
use crate::refusal::Refused;
use crm_replica::{Disk, Event, HOLD_MS, Refusal};

impl Volume {
    /// Holds writes for a snapshot. Returns the nodes whose disk is equal to this one meanwhile.
    pub(crate) fn hold(&self, key: u64) -> Result<Vec<String>, Refused> {
        self.command(|id| Event::Hold { id, key })
            .map_err(|no| said(no, "its writes do not end, or another snapshot is being taken"))?;
        let equal = self.lock().engine.equal_peers();
        Ok(self.names(equal))
    }

    /// Lets the snapshot with this id keep the checksums. Its hold must have begun.
    pub(crate) fn stamp(&self, snapshot: u64) -> Result<(), Refused> {
        if self.lock().engine.disk() == Disk::Diskless {
            return Err(Refused::new("disk", "the disk here has failed"));
        }
        let size = self.spec().size_bytes;
        Ok(self.with_ledger(move |ledger, progress| ledger.stamp(snapshot, size, progress))?)
    }

    /// Lets writes go on. Fails if a snapshot that was taken during the hold does not count.
    pub(crate) fn end_hold(&self, key: u64) -> Result<(), Refused> {
        self.command(|id| Event::Release { id, key }).map_err(|no| {
            said(no, &format!("it was written to meanwhile, or {HOLD_MS} ms were not enough"))
        })
    }

    /// Lets a resync begin that has asked for it, or has it wait longer.
    pub(crate) fn consent(&self, given: bool) {
        self.drive(self.lock(), Some(Event::Consent { given }));
    }
}

fn said(error: CommandError, busy: &str) -> Refused {
    match error {
        CommandError::Refused(Refusal::Busy) => Refused::new("busy", busy),
        other => other.into(),
    }
}
