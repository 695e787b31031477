//! The client of `crm volume receive`. The data of a stream is the id of its snapshot.

use super::deeds::Deed;
use super::world::{World, is_written};
use crm_core::cib::Volume;
use crm_core::operation::{Arrival, Job, Operation, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::storage::{Cause, Snapshot};
use crm_core::store::{Command, JobEntry};
use crm_operations::job::receive::received;

impl World {
    /// Begins to receive a stream. A volume that exists must be blank, or equal to a snapshot.
    pub(super) fn receive(&mut self, volume: Volume) -> (&'static str, Deed) {
        let id = self.new_data();
        let data = self.data(&volume).filter(|data| is_written(*data));
        let equal = |one: &&Snapshot| one.copies.iter().any(|(n, p)| self.content(n, p) == data);
        let own = self.state().own_snapshots(&volume.name);
        let base = own.into_iter().filter(|_| data.is_some()).find(equal).map(|one| one.id);
        if data.is_some() && base.is_none() {
            return ("stream", Err(Refusal::new(Code::DataLoss, "the volume has other data")));
        }
        let node = volume.near().next().map(|replica| replica.node.clone()).unwrap_or_default();
        let label = format!("sent{id}");
        let size_bytes = volume.size_bytes;
        let arrival = Arrival { volume, node, label, id, base, size_bytes, small_sectors: false };
        let what = if base.is_some() { "increment" } else { "full stream" };
        (what, self.operate(Operation::Receive(Box::new(arrival))))
    }

    /// Makes the next step of the client, if the job waits for it: write, snapshot, report.
    pub(super) fn feed(&mut self, job: &Job) -> Result<(), String> {
        let Task::Receive { arrival, draft } = &job.task else { return Ok(()) };
        let due = job.progress.step == Step::Fill && self.nodes[&arrival.node].dead.is_none();
        let Some(draft) = self.state().cib.volume(&draft.name).filter(|_| due).cloned() else {
            return Ok(());
        };
        if self.data(&draft) != Some(arrival.id) {
            let cut = !self.calm && self.dice(4) == 0;
            let data = if cut { self.new_data() } else { arrival.id };
            if self.write_to(&draft, data)? && cut {
                self.count("stream cut");
            }
            return Ok(());
        }
        // The client waits for the answer of its coordinator.
        if self.people.rounds.iter().any(|round| round.snapshot.id == arrival.id) {
            return Ok(());
        }
        let key = format!("{}@{}", draft.name, arrival.label);
        let is_too_slow = arrival.id.is_multiple_of(3);
        let step = match self.state().storage.snapshots.get(&key).map(|one| one.complete) {
            Some(false) => Ok(()),
            None if !is_too_slow => self.begin_snapshot(&draft.name, Cause::Person, Some(arrival)),
            Some(true) | None => {
                if is_too_slow {
                    self.count("stream without a snapshot");
                }
                received(job, self.status.now_ms).and_then(|step| self.submit(step.command(job)))
            }
        };
        if step.is_err() {
            self.apply(Command::Job(JobEntry::Cancel(job.id)));
        }
        Ok(())
    }
}
