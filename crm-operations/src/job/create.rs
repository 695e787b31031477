//! `crm create` and `crm volume create`: make a volume, its file system, and the resources on it.
//! If a step fails before the resources are configured, the volume is deleted again.

use super::copies::is_identified;
use super::definition::{FOLLOW_MS, acceptance};
use super::delete::release;
use super::following::for_old_members;
use super::replicas::PATIENCE_MS;
use crate::admission::{Facts, admit, newest, source};
use crate::named;
use crate::record::work::Work;
use crate::record::{Advance, Asker, At, Next, Opening};
use crate::status::replicas;
use crate::storage::kept;
use crm_core::check::Diagnostic;
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::operation::{End, Service, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskReport, DiskState, StatusReply};
use crm_core::storage::StorageEntry;
use crm_core::store::{Command, Decision, Edit};
use crm_core::text::{Session, read};

/// How long the nodes may take to accept the disks of a service, in milliseconds.
const ATTACH_MS: u64 = 60_000;

/// Returns the configuration with a service, and with its volume if `base` does not have it yet.
///
/// # Errors
/// The statements do not fit to `base`.
pub fn with_service(base: &Cib, service: &Service) -> Result<Cib, Refusal> {
    let mut session = Session::new(base.clone(), 0);
    read(&service.name, &service.statements, &mut session).map_err(|wrong| {
        let words: Vec<String> = wrong.iter().map(Diagnostic::render).collect();
        Refusal::new(Code::Invalid, words.concat().trim_end()).about(&service.name)
    })?;
    let mut cib = session.cib().clone();
    cib.volumes.extend(service.volume.clone().filter(|new| base.volume(&new.name).is_none()));
    Ok(cib)
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    service: Box<Service>,
    facts: &mut Facts<'_>,
) -> Result<Opening, Refusal> {
    let (state, force) = (&status.state, facts.force);
    let Some(volume) = service.volume.clone() else {
        let changes = vec![asker.commit(state, with_service(&state.cib, &service)?)];
        return Ok(Opening { task: Task::Create { service, force }, step: Step::Start, changes });
    };
    let name = &volume.name;
    if state.cib.volume(name).is_some() {
        let why = format!("the volume `{name}` exists already");
        return Err(Refusal::new(Code::Invalid, why)
            .about(name)
            .remedy(format!("crm volume status {name}")));
    }
    if !force {
        volume.replicas.iter().try_for_each(|new| kept::refuse_other(state, name, new))?;
        newest::refuse_replicas(&state.cib, &volume.replicas, facts.inspect)?;
        source::keep_unrelated(state, &volume, facts.inspect)?;
    }
    if !service.statements.is_empty() {
        let away = |node: &&String| status.nodes.get(*node).is_none_or(|line| !line.online);
        if let Some(node) = volume.replicas.iter().map(|replica| &replica.node).find(away) {
            let why = format!("{node} is not online, so its disk cannot be checked");
            let remedy = "start the daemons there; `crm status` shows when it is online";
            return Err(Refusal::new(Code::Unavailable, why).about(node).remedy(remedy));
        }
        // What would be refused in the last step is refused before the first one.
        let whole = with_service(&state.cib, &service)?;
        whole.unfenced_storage().map_or(Ok(()), |why| Err(Refusal::new(Code::Invalid, why)))?;
        // Outside the pools, a new volume has nothing to do with a deleted one on its disks.
        let mut anew = state.clone();
        let is_pooled = |r: &Replica| state.storage.disk(&r.node, &r.disk).is_some();
        anew.retired.retain(|old| old.volume.replicas.iter().any(is_pooled));
        let mut inspect = |on: &Replica| {
            let disk = (facts.inspect)(on)?;
            Ok(DiskReport { untouched: disk.untouched.filter(|_| is_pooled(on)), ..disk })
        };
        let facts = &mut Facts { catalog: facts.catalog, inspect: &mut inspect, force };
        admit(&anew, asker.commit(state, whole), facts)?;
    }
    let take = |node: &String| Command::DecideReplica {
        volume: name.clone(),
        node: node.clone(),
        decision: Decision::Take,
    };
    let command = format!("crm volume create {name}");
    let mut changes =
        vec![Asker { command: &command, ..asker }.edit(vec![Edit::AddVolume(volume.clone())])];
    let taken = volume.replicas.iter().filter(|replica| force && is_identified(status, replica));
    changes.extend(taken.map(|replica| take(&replica.node)));
    Ok(Opening { task: Task::Create { service, force }, step: Step::Attach, changes })
}

pub(super) fn next(at: At<'_>, service: &Service, force: bool) -> Next {
    let (step, cib) = (at.job.progress.step, &at.state().cib);
    let Some(volume) = service.volume.as_ref().filter(|_| step != Step::Start) else {
        return started(at, &service.name);
    };
    let there = cib.volume(&volume.name).is_some_and(|there| there.day0 == volume.day0);
    if matches!(step, Step::Attach | Step::Format | Step::Configure) {
        let deleted = || {
            Refusal::new(
                Code::Cancelled,
                format!("somebody has deleted the volume {}", volume.name),
            )
        };
        if let Some(trouble) = at.cancelled().or_else(|| (!there).then(deleted)) {
            return Next::Go(at.to(Step::Remove).because(trouble));
        }
    }
    match (step, &service.files, volume.near().next()) {
        (Step::Attach, ..) => attached(at, service, volume, force).map_or(Next::Wait, Next::Go),
        (Step::Format, Some(files), Some(first)) => {
            Next::Work(Work::format(&first.node, volume, files))
        }
        (Step::Format | Step::Configure, ..) => Next::Go(match with_service(cib, service) {
            Ok(whole) => {
                let whole = for_old_members(at.state(), whole, volume);
                at.to(Step::Start).with([at.asker().commit(at.state(), whole)])
            }
            Err(trouble) => at.to(Step::Remove).because(trouble),
        }),
        (Step::Remove, ..) if there && named::owner(cib, &volume.name).is_some() => Next::Go(
            at.end(End::Failed)
                .saying(format!("the volume {} stays: a resource uses it", volume.name)),
        ),
        (Step::Remove, ..) if there && service.statements.is_empty() && is_used(at, volume) => {
            let said = format!("the volume {} stays: it has been used", volume.name);
            Next::Go(at.end(End::Failed).saying(said))
        }
        (Step::Remove, ..) => {
            let mut without = Cib::clone(cib);
            without.volumes.retain(|other| other.name != volume.name);
            let disks = kept::pooled(at.state(), &volume.replicas);
            let day0 = volume.day0;
            let unused = there && !disks.is_empty() && at.state().has_ids();
            let step = at
                .to(Step::Release)
                .saying(format!("undone: the volume {} was deleted", volume.name));
            let step = step.with(there.then(|| at.commit(without, "taken back")));
            let back = StorageEntry::TakeBack { disks, day0 };
            Next::Go(step.with(unused.then_some(Command::Storage(back))))
        }
        // Without their new file system, the disks can be given to the same command again.
        _ => {
            let written = if at.job.progress.wrote { volume.replicas.as_slice() } else { &[] };
            release(at, std::slice::from_ref(volume), written, End::Undone)
        }
    }
}

/// Returns whether somebody may have written to a volume that is still being made.
fn is_used(at: At<'_>, volume: &Volume) -> bool {
    let state = at.state();
    let name = &volume.name;
    state.checkpoint(name) > 0 || state.leases.contains_key(name) || state.user_of(volume).is_some()
}

/// Waits until the nodes have accepted their disks.
fn attached(at: At<'_>, service: &Service, volume: &Volume, force: bool) -> Option<Advance> {
    let (status, name) = (at.seen.status, &volume.name);
    let accepted = match acceptance(status, volume) {
        // The node may have seen the volume before the decision to use its disk.
        Err(_) if force && at.age_ms() < PATIENCE_MS => return None,
        Err(refusal) => {
            let first = volume.near().next().map_or("", |replica| &replica.node);
            let remedy = match refusal.code {
                Code::DataLoss if service.files.is_some() => {
                    "choose another disk, or add --force if what it holds may be lost".to_owned()
                }
                Code::DataLoss if volume.assume_clean => {
                    "choose another disk; with --force, the volume keeps what the disks hold, up to its size"
                        .to_owned()
                }
                Code::DataLoss => format!(
                    "choose another disk; with --force, the volume keeps what the disk on {first} holds, and overwrites the other disks with it; what lies beyond its size may be lost"
                ),
                _ => "mend that, or choose another disk".to_owned(),
            };
            let why = format!("{name} is not created: {}", refusal.why);
            return Some(at.to(Step::Remove).because(Refusal { why, ..refusal }.remedy(remedy)));
        }
        Ok(accepted) => accepted,
    };
    if service.statements.is_empty() {
        let late = || {
            at.end(End::Finished)
                .saying("some nodes have not answered yet: see `crm volume status`")
        };
        return accepted
            .then(|| at.end(End::Finished))
            .or_else(|| (at.age_ms() > FOLLOW_MS).then(late));
    }
    // The log first has to record that the first replica holds the data.
    let ready = |node: &str| {
        replicas::up_to_date(status, name, node)
            && replicas::of(status, name, node).is_some_and(|r| r.disk == DiskState::UpToDate)
    };
    let all = volume.replicas.iter().all(|r| replicas::of(status, name, &r.node).is_some());
    if accepted && all && volume.near().next().is_some_and(|first| ready(&first.node)) {
        return Some(at.to(if service.files.is_some() { Step::Format } else { Step::Configure }));
    }
    let why = format!("{name} is not created: not all nodes have accepted their disks in time");
    let trouble = Refusal::new(Code::Unavailable, why).about(name).remedy("see `crm status`");
    let lost = replicas::living(status, volume).len() < volume.replicas.len();
    (lost || at.age_ms() > ATTACH_MS).then(|| at.to(Step::Remove).because(trouble))
}

/// Waits until the service runs. One that does not stays configured, so that it can be examined.
fn started(at: At<'_>, name: &str) -> Next {
    Next::Go(match at.started(&named::primitives(&at.state().cib, name)) {
        Ok(false) => return Next::Wait,
        Ok(true) => at.end(End::Finished).saying(format!("{name} runs")),
        Err(id) => {
            let why = format!("{name} is configured, but {id} does not run");
            let remedy = format!("crm why {id}; to remove the service: crm delete {name}");
            at.end(End::Failed).because(Refusal::new(Code::Failed, why).about(id).remedy(remedy))
        }
    })
}
