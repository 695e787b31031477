//! Jobs that begin a job for each of several moves: `crm node evacuate`, and the moves that a new
//! configuration asks for.

use super::definition::FOLLOW_MS;
use super::relocation::{Wish, open, open_to};
use crate::named;
use crate::record::{Asker, At, Next, Opening, begin, unclaimed};
use crate::storage::steward::MOVES_AT_ONCE;
use crm_core::operation::{End, Job, Relocation, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::store::{Command, Edit, JobEntry};
use crm_policy::replicas::EVACUATED;

pub(super) fn evacuate(
    status: &StatusReply,
    asker: Asker<'_>,
    node: String,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    named::node(&state.cib, &node)?;
    if let Some(job) =
        state.jobs.open().find(|j| matches!(&j.task, Task::Evacuate { node: n } if *n == node))
    {
        let why = format!("job {} evacuates {node} already", job.id);
        return Err(Refusal::new(Code::Busy, why).remedy(format!("crm job wait {}", job.id)));
    }
    // What would be refused later is refused now. Each move takes room from the next one.
    let mut future = status.clone();
    for volume in state.cib.volumes.iter().filter(|v| named::replica(v, &node).is_ok()) {
        let wish = Wish { volume: &volume.name, from: &node, to: None, pool: None };
        for change in open(&future, asker, wish)?.changes {
            future.state.apply(change);
        }
    }
    let closed = Edit::NodeAttr {
        node: node.clone(),
        name: EVACUATED.to_owned(),
        value: Some("true".to_owned()),
    };
    let changes = vec![asker.edit(vec![closed])];
    Ok(Opening { task: Task::Evacuate { node }, step: Step::Copy, changes })
}

/// Returns the moves that have begun after this job, and pass a test.
fn begun<'a>(at: At<'a>, own: impl Fn(&Relocation) -> bool) -> Vec<&'a Job> {
    let later = at.state().jobs.all.iter().map(AsRef::as_ref).filter(|job| job.id > at.job.id);
    later.filter(|job| matches!(&job.task, Task::MoveReplica(one) if own(one))).collect()
}

/// Returns the step that begins a move.
fn begin_move(
    at: At<'_>,
    command: &str,
    open: impl FnOnce(Asker<'_>) -> Result<Opening, Refusal>,
) -> Result<Next, Refusal> {
    let asker = Asker { command, ..at.asker() };
    let Opening { task, step, changes } = open(asker)?;
    let entry = Command::Job(JobEntry::Begin(Box::new(begin(at.state(), asker, task, step)?)));
    Ok(Next::Go(at.to(Step::Copy).with(changes).with([entry])))
}

/// Returns whether a move that was refused may be possible in a moment. After a change of the
/// leader, the nodes have yet to report.
fn is_early(at: At<'_>) -> bool {
    at.seen.status.nodes.values().any(|line| line.alive && !line.online) || at.age_ms() <= FOLLOW_MS
}

pub(super) fn evacuating(at: At<'_>, node: &str) -> Next {
    let status = at.seen.status;
    let state = at.state();
    let again = format!("when that is mended: crm node evacuate {node}");
    let moves = begun(at, |one| one.from.node == node);
    let running = moves.iter().filter(|job| job.is_open()).count();
    let failed = moves.iter().find_map(|job| job.progress.trouble.clone());
    let stop = |trouble: Refusal| match running {
        0 => Next::Go(at.end(End::Failed).because(trouble.remedy(&again))),
        _ => Next::Wait,
    };
    if let Some(trouble) = at.cancelled().or(failed) {
        return stop(trouble);
    }
    let left = Vec::from_iter(state.cib.volumes.iter().filter(|v| named::replica(v, node).is_ok()));
    if left.is_empty() && running == 0 {
        let only = state.storage.snapshots.values().filter(|s| s.copies.keys().eq([node]));
        let only = Vec::from_iter(only.map(crm_core::storage::Snapshot::key));
        let done =
            at.end(End::Finished).saying(format!("{node} has no replicas, and gets no new ones"));
        let lost = format!("these snapshots are only there: {}", crate::problem::few(&only));
        return Next::Go(if only.is_empty() { done } else { done.saying(lost) });
    }
    let next = left.into_iter().find(|volume| unclaimed(state, &[&volume.name]).is_ok());
    let Some(volume) = next.filter(|_| running < MOVES_AT_ONCE) else { return Next::Wait };
    let command = format!("crm volume move {} {node}", volume.name);
    let wish = Wish { volume: &volume.name, from: node, to: None, pool: None };
    match begin_move(at, &command, |asker| open(status, asker, wish)) {
        Ok(step) => step,
        Err(_) if is_early(at) => Next::Wait,
        Err(refusal) => stop(refusal),
    }
}

/// Makes the moves that a configuration has asked for. One that cannot be made holds up no other.
pub(super) fn arranging(at: At<'_>, wished: &[Relocation]) -> Next {
    let status = at.seen.status;
    let state = at.state();
    let moves = begun(at, |one| wished.contains(one));
    let running = moves.iter().filter(|job| job.is_open()).count();
    let mut trouble = at.cancelled();
    let due = |one: &&Relocation| {
        let volume = state.cib.volume(&one.volume);
        !at.job.cancelled
            && running < MOVES_AT_ONCE
            && moves.iter().all(|job| !matches!(&job.task, Task::MoveReplica(made) if made == *one))
            && volume.is_some_and(|volume| {
                volume.replicas.contains(&one.from) && named::replica(volume, &one.to.node).is_err()
            })
    };
    let mut waits = running > 0;
    for one @ Relocation { volume, from, to } in wished.iter().filter(due) {
        let command = format!("crm volume move {volume} {} {}", from.node, to.node);
        match begin_move(at, &command, |asker| open_to(status, asker, one.clone())) {
            Ok(step) => return step,
            Err(refusal) => {
                waits |= refusal.code == Code::Busy || is_early(at);
                let why = format!("{volume} keeps its replica on {}: {}", from.node, refusal.why);
                trouble.get_or_insert(Refusal { why, ..refusal });
            }
        }
    }
    if waits {
        return Next::Wait;
    }
    Next::Go(match trouble.or_else(|| moves.iter().find_map(|job| job.progress.trouble.clone())) {
        Some(trouble) => at.end(End::Failed).because(trouble),
        None => at.end(End::Finished).saying("the replicas are where the configuration wants them"),
    })
}
