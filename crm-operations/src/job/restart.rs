//! `crm resource restart`: stops resources, and gives them their old roles back in any case.

use super::unmanaged;
use crate::named;
use crate::record::{Asker, At, Next, Opening, active_on, hold, is_stopped};
use crm_core::operation::{End, Held, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    resources: &[String],
) -> Result<Opening, Refusal> {
    let (cib, mut targets) = (&status.state.cib, Vec::new());
    for id in resources {
        named::resource(cib, id)?;
        let target = named::carrier(cib, id);
        if !targets.contains(&target) {
            targets.push(target);
        }
    }
    unmanaged::may_stop(status, &targets)?;
    let (held, stop) = hold(cib, asker, &targets);
    // The role that another job has set is not the one to go back to.
    let free = |id: &str| status.state.jobs.open().all(|job| !job.task.claims().contains(&id));
    let stopped = held.iter().find(|held| is_stopped(held.role.as_deref()) && free(&held.resource));
    if let Some(Held { resource, .. }) = stopped {
        let why = format!("`{resource}` is stopped (target-role=Stopped)");
        let remedy = format!("crm resource start {resource}");
        return Err(Refusal::new(Code::Invalid, why).about(resource).remedy(remedy));
    }
    let mut active: Vec<String> =
        targets.iter().flat_map(|id| named::primitives(cib, id)).collect();
    let placed = |id: &String| {
        status.plan.placements.iter().any(|p| p.instance.resource == *id && p.node.is_some())
    };
    // Members that cannot run anyway do not fail the job, unless there are no others.
    let may_run = |id: &String| placed(id) || !active_on(&status.state, id).is_empty();
    if active.iter().any(may_run) {
        active.retain(may_run);
    }
    Ok(Opening { task: Task::Restart { held, active }, step: Step::Stop, changes: vec![stop] })
}

pub(super) fn next(at: At<'_>, held: &[Held], active: &[String]) -> Next {
    if at.job.progress.step == Step::Stop {
        let step = match at.cancelled().map_or_else(|| at.stopped(active), Err) {
            Ok(false) => return Next::Wait,
            Ok(true) => at.to(Step::Start),
            Err(trouble) => at.end(End::Undone).because(trouble),
        };
        return Next::Go(step.with(at.release(held)));
    }
    let names: Vec<&str> = held.iter().map(|held| held.resource.as_str()).collect();
    if let Some(Held { resource, .. }) = held.iter().find(|held| is_stopped(held.role.as_deref())) {
        let why = format!("{resource} stays stopped: somebody has stopped it meanwhile");
        return Next::Go(
            at.end(End::Failed).because(Refusal::new(Code::Cancelled, why).about(resource)),
        );
    }
    Next::Go(match at.started(active) {
        Ok(false) => return Next::Wait,
        Ok(true) => {
            let were = if names.len() == 1 { "was" } else { "were" };
            at.end(End::Finished)
                .saying(format!("{} {were} stopped and started again", names.join(", ")))
        }
        Err(id) => {
            let why = format!("{id} was stopped, and does not run again");
            at.end(End::Failed)
                .because(Refusal::new(Code::Failed, why).about(id).remedy(format!("crm why {id}")))
        }
    })
}
