//! The records of jobs in the log (ADR-0038).
//!
//! A step of a job and the changes that it makes are one entry, [`Command::All`]. The entry names
//! the turn of the record that it was decided on. So a step is made once or not at all, also if an
//! old and a new leader both propose it, and the record always says what has been done.

use super::command::{Command, Edit, JobEntry, Outcome};
use super::records::Jobs;
use super::state::State;
use crate::operation::{Doomed, Job, JobId, Task};
use std::sync::Arc;

/// The feature level from which the log has jobs.
pub const LEVEL_OF_JOBS: u32 = 5;
/// How many jobs that have ended are kept, and how many may be open.
pub const JOBS_KEPT: usize = 64;

impl Jobs {
    /// Returns a job, if it is still kept.
    #[must_use]
    pub fn get(&self, id: JobId) -> Option<&Job> {
        self.all.iter().map(Arc::as_ref).find(|job| job.id == id)
    }

    /// Returns the jobs that have not ended.
    pub fn open(&self) -> impl Iterator<Item = &Job> {
        self.all.iter().map(Arc::as_ref).filter(|job| job.is_open())
    }

    /// Returns the number that the next job gets.
    #[must_use]
    pub const fn next(&self) -> JobId {
        JobId(self.last.0 + 1)
    }

    fn open_mut(&mut self, id: JobId) -> Option<&mut Job> {
        self.all.iter_mut().find(|job| job.id == id && job.is_open()).map(Arc::make_mut)
    }

    /// Returns whether the entry was applied.
    fn apply(&mut self, entry: JobEntry) -> bool {
        match entry {
            JobEntry::Begin(job) if job.id == self.next() => {
                self.last = job.id;
                self.all.push(Arc::from(job));
            }
            JobEntry::Begin(_) => return false,
            JobEntry::Advance { id, turn, progress } => {
                let Some(job) = self.open_mut(id).filter(|job| job.turn == turn) else {
                    return false;
                };
                (job.progress, job.turn) = (*progress, turn + 1);
            }
            JobEntry::Cancel(id) => {
                let Some(job) = self.open_mut(id) else { return false };
                (job.cancelled, job.turn) = (true, job.turn + 1);
            }
            JobEntry::Pause(id, wish) => {
                let Some(job) = self.open_mut(id) else { return false };
                let Task::Upgrade { paused, .. } = &mut job.task else { return false };
                (*paused, job.turn) = (wish, job.turn + 1);
            }
        }
        // A long job may have the lowest number, and its client has still to read how it ended.
        let ended = || self.all.iter().enumerate().filter(|(_, job)| !job.is_open());
        if ended().count() > JOBS_KEPT
            && let Some((oldest, _)) = ended().min_by_key(|(_, job)| job.progress.since_ms)
        {
            self.all.remove(oldest);
        }
        true
    }

    /// Notes a `target-role` that a person sets while a job holds the resource. The job then
    /// restores that one: a restart must not start what somebody has stopped meanwhile.
    pub(super) fn yield_to(&mut self, edits: &[Edit]) {
        for edit in edits {
            let Edit::Meta { resource, name, value } = edit else { continue };
            let holds = |job: &&mut Arc<Job>| {
                name == "target-role" && job.is_open() && job.task.claims().contains(&&**resource)
            };
            for job in self.all.iter_mut().filter(holds).map(Arc::make_mut) {
                if let Task::Restart { held, .. }
                | Task::RollBack { held, .. }
                | Task::Delete(Doomed { held, .. }) = &mut job.task
                {
                    let own = held.iter_mut().filter(|held| held.resource == *resource);
                    own.for_each(|held| held.role.clone_from(value));
                    job.turn += 1;
                }
            }
        }
    }
}

impl State {
    pub(super) fn job_entry(&mut self, entry: JobEntry) -> Outcome {
        if self.jobs.apply(entry) { self.done() } else { Outcome::Stale }
    }

    /// Applies all commands, or none.
    pub(super) fn all(&mut self, commands: Vec<Command>) -> Outcome {
        let advances =
            |command: &Command| matches!(command, Command::Job(JobEntry::Advance { .. }));
        if let Some(Command::CommitCib { base, cib, .. }) = commands.first()
            && !commands.iter().any(advances)
            && let Some(refused) = self.overtaken(*base, cib)
        {
            return refused;
        }
        let mut next = self.clone();
        let comes_first =
            |command: &Command| matches!(command, Command::Job(_) | Command::Require(_));
        let (entries, changes): (Vec<_>, Vec<_>) = commands.into_iter().partition(comes_first);
        let mut owner = None;
        for command in entries {
            if let Command::Job(JobEntry::Advance { id, .. }) = &command {
                owner = Some(*id);
            }
            if next.apply(command) == Outcome::Stale {
                return Outcome::Stale;
            }
        }
        let owner = owner.or_else(|| (next.jobs.last != self.jobs.last).then_some(next.jobs.last));
        // A node that was stalled may have reported on a volume after its deletion. That record
        // must not pass to a new volume of the same name.
        next.volumes.retain(|name, _| self.cib.volume(name).is_some());
        // The edits of a job are not those of a person.
        let jobs = std::mem::take(&mut next.jobs);
        for command in changes {
            let outcome = next.apply(command);
            if !matches!(outcome, Outcome::Done { .. }) {
                return outcome;
            }
        }
        next.jobs = jobs;
        if let Some(job) = next.jobs.all.iter_mut().find(|job| Some(job.id) == owner) {
            Arc::make_mut(job).versions.extend(self.version + 1..=next.version);
        }
        *self = next;
        self.done()
    }
}
