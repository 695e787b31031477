//! A command on its way from the guards to the log, and what the person means by it.

use super::promises::id;
use super::world::World;
use crm_core::cib::{Cib, Volume};
use crm_core::operation::Operation;
use crm_core::refusal::Refusal;
use crm_core::storage::{DiskId, StorageEntry};
use crm_core::store::{Command, Outcome};
use crm_operations::job;

/// What a command means for the laws.
#[derive(Debug)]
pub(super) enum Meaning {
    /// It gives up no data.
    Plain,
    /// It begins a move, and gives up no good copy yet.
    Move,
    /// It applies a file with these wishes.
    File(Box<Cib>),
    /// It gives up the data of this volume.
    Deletes(Box<Volume>),
    /// It gives up what these disks hold.
    Names(Vec<DiskId>),
    /// It makes a snapshot of this disk.
    Recovers(DiskId),
}

/// A command that the guards have let pass, or their refusal.
pub(super) type Deed = Result<(Command, Meaning), Refusal>;

/// Returns the deed that writes an entry about pools.
pub(super) fn entry(entry: StorageEntry, meaning: Meaning) -> Deed {
    Ok((Command::Storage(entry), meaning))
}

impl World {
    fn begin(&self, operation: Operation, force: bool) -> Result<Command, Refusal> {
        let begun = self.judge(force, |f| job::start(operation, &self.status, self.asker(), f))?;
        self.admit(begun.command())
    }

    pub(super) fn operate(&self, operation: Operation) -> Deed {
        let moves = matches!(operation, Operation::MoveReplica { .. } | Operation::Evacuate { .. });
        Ok((self.begin(operation, false)?, if moves { Meaning::Move } else { Meaning::Plain }))
    }

    /// Asks for an operation with `--force`, which gives up what a disk holds.
    pub(super) fn force(&self, operation: Operation, disk: DiskId) -> Deed {
        Ok((self.begin(operation, true)?, Meaning::Names(vec![disk])))
    }

    /// Writes a command to the log. Returns whether it was carried out.
    pub(super) fn perform(&mut self, what: &str, deed: Deed) -> Result<bool, String> {
        let (command, meaning) = match deed {
            Ok(admitted) => admitted,
            Err(refusal) => {
                self.tell(|| format!("no {what}: {}", refusal.why));
                return Ok(false);
            }
        };
        let serving = self.good_copies();
        let census = self.census();
        if !matches!(self.apply(command), Outcome::Done { .. }) {
            self.count("refused by the log");
            return Ok(false);
        }
        self.count(what);
        match meaning {
            Meaning::Plain => {}
            Meaning::Move => self.check_copies(&serving)?,
            Meaning::File(wished) => self.check_file(&census, &wished)?,
            Meaning::Deletes(volume) => {
                self.promises.past.pop_if(|last| last.awaited && last.name == volume.name);
                self.name_disks(&Vec::from_iter(volume.replicas.iter().map(id)));
            }
            Meaning::Names(disks) => self.name_disks(&disks),
            Meaning::Recovers(disk) => self.stop_waiting(|one| one.disks.contains(&disk)),
        }
        self.check_promises().map(|()| true)
    }
}
