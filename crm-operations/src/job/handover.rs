//! Moves the services off the node whose replica leaves. A ban does that, in [`Step::Move`].
//!
//! The ban never outlasts that step, and never keeps a service down that the old node could run.

use super::definition::FOLLOW_MS;
use super::moves;
use crate::barred::runner;
use crate::record::{Advance, At};
use crate::{named, preview};
use crm_core::cib::{Cib, Role};
use crm_core::operation::{Relocation, Step};
use crm_core::refusal::{Code, Refusal};
use crm_core::store::Command;

/// Returns the step that moves a resource off the node of the replica that leaves.
pub(super) fn move_away(at: At<'_>, resource: &str) -> Result<Advance, Refusal> {
    let wish = moves::Wish { resource, node: None, keep: true };
    match moves::open(at.seen.status, at.asker(), wish, false) {
        Ok(opening) => Ok(at.to(Step::Move).with(opening.changes)),
        // This command has no `force`.
        Err(no) if no.code == Code::WouldStop => {
            Err(no.remedy("let that run on another node, with all its volumes, or stop it first"))
        }
        Err(refusal) => Err(refusal),
    }
}

/// Removes the ban of [`move_away`] from a configuration.
pub(super) fn lift_ban(cib: &mut Cib, job: &Relocation) {
    if let Some(id) = runner(cib, &job.volume) {
        let ban = format!("cli-ban-{id}-on-{}", job.from.node);
        cib.constraints.retain(|constraint| constraint.id() != ban);
    }
}

/// Returns the configuration without the job's ban, if it has one.
fn unbanned(at: At<'_>, job: &Relocation) -> Option<Cib> {
    let present: &Cib = &at.state().cib;
    let mut cib = (at.job.progress.step == Step::Move).then(|| present.clone())?;
    lift_ban(&mut cib, job);
    (cib != *present).then_some(cib)
}

/// Returns the change that lifts the job's ban, if it has one.
pub(super) fn unban(at: At<'_>, job: &Relocation) -> Option<Command> {
    unbanned(at, job).map(|cib| at.commit(cib, "ended"))
}

/// Returns the step that lets the services go back to the old node, if the cluster has found no
/// other place for one of them. The second time, it returns why the move ends.
pub(super) fn give_back(at: At<'_>, job: &Relocation) -> Option<Result<Advance, Refusal>> {
    let status = at.seen.status;
    // At first a promotion score may be missing. Later, other work may keep the cluster busy.
    let cib = unbanned(at, job).filter(|_| at.seen.idle || at.age_ms() > FOLLOW_MS)?;
    let id = preview::gain(status, &cib)?;
    let old = &job.from.node;
    let note = format!("the services went back to {old}, because no other node could run them");
    Some(match at.job.progress.notes.contains(&note) {
        false => Ok(at.to(Step::Copy).with([at.commit(cib, "ban lifted")]).saying(note)),
        true => {
            let why = format!("{id} does not run on another node than {old}");
            Err(Refusal::new(Code::WouldStop, why).about(&id).remedy(format!("crm why {id}")))
        }
    })
}

/// Returns whether the cluster is on its way to promote the old replica.
pub(super) fn is_about_to_serve(at: At<'_>, job: &Relocation) -> bool {
    let manager = named::manager(&at.state().cib, &job.volume);
    let mut placements = at.seen.status.plan.placements.iter();
    !at.seen.idle
        && placements.any(|one| {
            Some(one.instance.resource.as_str()) == manager
                && one.role == Role::Promoted
                && one.node.as_ref() == Some(&job.from.node)
        })
}
