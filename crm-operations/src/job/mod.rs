//! Jobs: operations of several steps that do not depend on their client (ADR-0038).
//!
//! [`start`] checks an operation and returns its record with its first changes. From then on
//! [`next`] says what to do, from nothing but the record and the status. Each step is stored
//! together with its changes, so whoever leads the cluster can go on at any point.
//!
//! What always holds:
//! - While a job is open, its record has all that is needed to undo what it has changed.
//! - A job that cannot finish takes back what only served as a means: a stop, a location, a volume
//!   that nobody has used. It never takes back what may hold a user's data.
//! - A node begins [`Work`] only after the log has accepted its [`claim`]. A node that reads old
//!   entries after its start therefore never formats or wipes a disk a second time.
//!
//! A restart, for example: the first entry has the record and `target-role=Stopped`. The client is
//! killed, and then the leader. The new leader sees that nothing runs any more, and writes the old
//! role together with the step `start`. When the resource runs, it ends the job.

mod batch;
mod copies;
mod create;
mod definition;
mod delete;
mod distance;
mod drain;
mod following;
mod handover;
mod moves;
pub mod receive;
mod relocation;
mod replicas;
mod restart;
mod rollback;
#[cfg(test)]
mod tests;
mod trust;
pub mod unmanaged;
pub mod upgrade;

pub use crate::record::work::{Act, Work};
pub use crate::record::{Advance, Asker, Next, Seen};
pub use copies::{before_discard, may_decide, may_discard, may_invalidate, may_promote};
pub use create::with_service;
pub use definition::acceptance;
pub use delete::{Parts, deletion, parts};
pub use following::with_clients;
pub use moves::{already, ban, made_for};

use crate::admission::{Facts, newest};
use crate::record;
use crate::storage::snapshots;
use crm_core::operation::{End, Job, JobId, Operation, Progress, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::store::{Command, JobEntry, State};

/// How often a node may begin the same work. It begins again if its daemon was restarted.
const ATTEMPTS: u32 = 3;

/// A job that may begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Start {
    /// Its record.
    pub job: Job,
    /// Its first changes.
    pub changes: Vec<Command>,
}

impl Start {
    /// Returns the entry for the log.
    #[must_use]
    pub fn command(self) -> Command {
        let begin = Command::Job(JobEntry::Begin(Box::new(self.job)));
        Command::All(self.changes.into_iter().chain([begin]).collect())
    }
}

/// Checks an operation. Its changes still have to pass [`crate::admission::admit`].
///
/// # Errors
/// The first guard that refuses it.
pub fn start(
    operation: Operation,
    status: &StatusReply,
    asker: Asker<'_>,
    facts: &mut Facts<'_>,
) -> Result<Start, Refusal> {
    let record::Opening { task, step, changes } = match operation {
        Operation::Configure { .. } => {
            return Err(Refusal::new(Code::Invalid, "a commit is one step, and needs no job"));
        }
        Operation::Restart { resources } => restart::open(status, asker, &resources)?,
        Operation::Move { resource, node, keep } => {
            let wish = moves::Wish { resource: &resource, node: node.as_deref(), keep };
            moves::open(status, asker, wish, facts.force)?
        }
        Operation::Drain { nodes } => drain::open(status, asker, nodes, facts.force)?,
        Operation::Create(service) => create::open(status, asker, service, facts)?,
        Operation::Delete { service, wipe } => {
            delete::open(status, asker, &service, wipe, facts.force)?
        }
        Operation::Replace { volume, node, with } => {
            replicas::replace(status, asker, replicas::Swap { volume, node, with }, facts)?
        }
        Operation::Resize(resize) => replicas::resize(status, asker, resize)?,
        Operation::AddReplica { volume, replica, far } => {
            replicas::add(status, asker, volume, (replica, far), facts)?
        }
        Operation::RemoveReplica { volume, node } => replicas::remove(status, asker, volume, node)?,
        Operation::Invalidate { volume, node } => replicas::invalidate(status, volume, node)?,
        Operation::Trust { volume, node } => trust::open(status, asker, volume, node, facts)?,
        Operation::MoveReplica { volume, from, to, pool } => {
            let (to, pool) = (to.as_deref(), pool.as_deref());
            relocation::open(
                status,
                asker,
                relocation::Wish { volume: &volume, from: &from, to, pool },
            )?
        }
        Operation::Evacuate { node } => batch::evacuate(status, asker, node)?,
        Operation::RollBack { snapshot } => {
            // The present disks become the copies of a snapshot.
            let volume = &snapshots::find(&status.state, &snapshot)?.volume;
            newest::are_equal(&status.state, volume, facts.inspect)?;
            rollback::open(status, asker, snapshot, facts.force)?
        }
        Operation::Clone { snapshot, volume } => rollback::clone(status, asker, &snapshot, volume)?,
        Operation::Receive(arrival) => {
            newest::are_equal(&status.state, &arrival.volume.name, facts.inspect)?;
            receive::open(status, asker, arrival)?
        }
        Operation::Upgrade(wish) => upgrade::open(status, wish, facts.force)?,
    };
    Ok(Start { job: record::begin(&status.state, asker, task, step)?, changes })
}

/// Returns what an open job does next.
#[must_use]
pub fn next(job: &Job, seen: Seen<'_>) -> Next {
    let at = record::At { job, seen };
    let next = match &job.task {
        Task::Restart { held, active } => restart::next(at, held, active),
        Task::Move { resource, location, keep } => moves::next(at, resource, location, *keep),
        Task::Drain { nodes, served } => drain::next(at, nodes, served),
        Task::Create { service, force } => create::next(at, service, *force),
        Task::Delete(doomed) => delete::next(at, doomed),
        Task::Replace { volume, node, stale } => replicas::replacing(at, volume, node, *stale),
        Task::Resize(resize) => replicas::resizing(at, resize),
        Task::RemoveReplica { volume, node } => replicas::removing(at, volume, node),
        Task::Trust { volume, node } => trust::next(at, volume, node),
        Task::Upgrade { .. } => upgrade::next(at),
        Task::MoveReplica(relocation) => relocation::next(at, relocation),
        Task::Evacuate { node } => batch::evacuating(at, node),
        Task::Receive { arrival, draft } => receive::next(at, arrival, draft),
        Task::Arrange(moves) => batch::arranging(at, moves),
        Task::RollBack { volume, snapshot, held } => rollback::next(at, volume, snapshot, held),
    };
    let Next::Work(Work { node, .. }) = &next else { return next };
    if seen.status.nodes.get(node).is_some_and(|line| line.alive) {
        return next;
    }
    Next::Go(worked(job, Err(format!("{node} is not online")), seen.now_ms))
}

/// Returns the step with which a node announces that it begins the work of a job.
///
/// # Errors
/// It was interrupted too often. That is the result of the work.
pub fn claim(job: &Job) -> Result<Advance, String> {
    let attempts = job.progress.attempts + 1;
    if attempts > ATTEMPTS {
        return Err(format!("it was interrupted {ATTEMPTS} times"));
    }
    let wrote = job.progress.wrote || job.progress.step == Step::Format;
    Ok(Advance {
        changes: Vec::new(),
        progress: Progress { attempts, wrote, ..job.progress.clone() },
    })
}

/// Returns the step after the work of a node.
#[must_use]
pub fn worked(job: &Job, result: Result<(), String>, now_ms: u64) -> Advance {
    let to = |step| Advance::to(job, step, now_ms);
    match (job.progress.step, result, &job.task) {
        (Step::Format, Ok(()), _) => to(Step::Configure),
        (Step::Format, Err(why), _) => to(Step::Remove).because(Refusal::new(Code::Failed, why)),
        (Step::Wipe(index), Ok(()), _) => to(Step::Wipe(index + 1)),
        (Step::Wipe(index), Err(why), _) => {
            to(Step::Wipe(index + 1)).saying(format!("a disk was not wiped: {why}"))
        }
        (Step::Grow, result, Task::Resize(resize)) => replicas::grown(job, resize, result, now_ms),
        (_, Ok(()), _) => to(Step::Attach),
        (_, Err(why), _) => {
            Advance::end(job, End::Failed, now_ms).because(Refusal::new(Code::Failed, why))
        }
    }
}

/// Returns the step after the changes of a step were refused.
#[must_use]
pub fn refused(job: &Job, refusal: Refusal, now_ms: u64) -> Advance {
    match (&job.task, job.progress.step) {
        // The step says whether there is a ban to lift.
        (Task::MoveReplica(_), step @ (Step::Copy | Step::Move))
            if job.progress.trouble.is_none() =>
        {
            Advance::to(job, step, now_ms)
        }
        (Task::Create { .. }, Step::Configure)
        | (Task::RollBack { .. }, Step::Attach)
        | (Task::Receive { .. }, Step::Attach | Step::Configure) => {
            Advance::to(job, Step::Remove, now_ms)
        }
        (Task::Delete(_) | Task::RollBack { .. }, Step::Stop) => {
            Advance::to(job, Step::Start, now_ms)
        }
        _ => Advance::end(job, End::Failed, now_ms),
    }
    .because(refusal)
}

/// Returns a job.
///
/// # Errors
/// The log does not have it, or no longer.
pub fn find(state: &State, id: JobId) -> Result<&Job, Refusal> {
    let unknown =
        || Refusal::new(Code::NotFound, format!("there is no job {id}")).remedy("crm job list");
    state.jobs.get(id).ok_or_else(unknown)
}

/// Checks that a job can still be undone.
///
/// # Errors
/// It has ended, or has come too far.
pub fn may_cancel(job: &Job) -> Result<(), Refusal> {
    let id = job.id;
    let no = |why: &str, remedy: String| {
        Err(Refusal::new(Code::Invalid, format!("job {id} {why}")).remedy(remedy))
    };
    match (&job.task, job.progress.step) {
        _ if !job.is_open() => no("has ended", format!("crm job show {id}")),
        (Task::Restart { .. } | Task::Delete(_) | Task::RollBack { .. }, Step::Stop)
        | (Task::MoveReplica(_) | Task::Evacuate { .. } | Task::Arrange(_), _)
        | (Task::Receive { .. }, Step::Attach | Step::Fill)
        | (Task::Move { .. } | Task::Drain { .. } | Task::Upgrade { .. }, _)
        | (Task::Create { .. }, Step::Attach | Step::Format | Step::Configure) => Ok(()),
        (Task::Create { service, .. }, Step::Start) => {
            no("has configured its service already", format!("crm delete {}", service.name))
        }
        _ => no("has come too far to be undone", format!("crm job wait {id}")),
    }
}
