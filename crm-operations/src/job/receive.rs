//! `crm volume receive`: no mixture of a stream and other data is ever visible (ADR-0047).
//!
//! The client writes to a draft, whose device has another path. For a new volume, the draft has its
//! name, and gets its device and options when all has arrived. For one that exists, the draft is
//! another volume: blank, or a clone of the base. Its snapshot passes to the volume, which is then
//! rolled back to it. If the pool was too slow for a snapshot, a disk of the draft becomes one.

use super::definition::{FOLLOW_MS, acceptance, with_volume};
use super::{delete, rollback};
use crate::drafts::{ENDING, receiving};
use crate::named;
use crate::record::{Advance, Asker, At, Next, Opening, begin, unclaimed};
use crate::status::replicas::{self, Condition, condition};
use crate::storage::kept;
use crate::storage::snapshots::{Occasion, number};
use crm_core::cib::{Cib, Replica, Volume, VolumeOptions};
use crm_core::operation::{Arrival, End, Job, JobId, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::storage::{Cause, KEPT_MS, Snapshot, StorageEntry};
use crm_core::store::{Command, Edit, JobEntry, LEVEL_OF_IDS, State, plain_name};

/// How long the nodes may take to make the draft, in milliseconds.
const ATTACH_MS: u64 = 600_000;
/// How long a stream may take, in milliseconds. Then it counts as given up.
const FILL_MS: u64 = 30 * KEPT_MS;

/// Returns the draft for a volume that exists. It has a disk beside each replica that is online.
fn beside(
    status: &StatusReply,
    arrival: &Arrival,
    base: Option<&Snapshot>,
) -> Result<Volume, Refusal> {
    let (state, Arrival { volume, node, .. }) = (&status.state, arrival);
    let name = format!("{}{ENDING}", volume.name);
    let online = kept::online(status);
    let day0 = number(&format!("{name} {}", state.version), arrival.id);
    let disk = |replica: &Replica| {
        let on = &replica.node;
        let own = &state.storage.disk(on, &replica.disk).filter(|_| online.contains(on))?.site;
        let copy = base.and_then(|base| state.storage.disk(on, base.copies.get(on)?));
        let site = copy.map_or(own, |copy| &copy.site);
        let pool = state.cib.pools.iter().find(|pool| pool.sites.get(on) == Some(site))?;
        state.pool_report(&pool.name, on).filter(|report| report.snapshots)?;
        Some(Replica { node: on.clone(), disk: site.new_disk(on, &name, [day0, arrival.id]) })
    };
    let mut replicas = Vec::from_iter(volume.near().filter_map(disk));
    replicas.sort_by_key(|replica| replica.node != *node);
    if replicas.first().is_none_or(|first| first.node != *node) {
        let why =
            format!("{} has no replica on {node} in a pool that takes snapshots", volume.name);
        let remedy = "run the command on a node that has one, or receive into a new volume";
        return Err(Refusal::new(Code::NoPlace, why).about(&volume.name).remedy(remedy));
    }
    Ok(Volume {
        // A clone grows afterwards, as any volume does.
        size_bytes: base.map_or_else(|| wanted_size(arrival), |base| base.size_bytes),
        small_sectors: arrival.small_sectors,
        assume_clean: true,
        far: [].into(),
        name,
        replicas,
        day0,
        ..volume.clone()
    })
}

fn wanted_size(arrival: &Arrival) -> u64 {
    arrival.size_bytes.max(arrival.volume.size_bytes)
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    arrival: Box<Arrival>,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    let name = &arrival.volume.name;
    let no = |code, why: String, remedy: String| Refusal::new(code, why).about(name).remedy(remedy);
    if !state.has_ids() {
        let why = format!("`receive` needs feature level {LEVEL_OF_IDS}");
        return Err(no(Code::Unavailable, why, "upgrade crm on all members first".to_owned()));
    }
    plain_name(&arrival.label).map_err(|why| Refusal::new(Code::Invalid, why))?;
    if let Some((job, ..)) = receiving(state, name) {
        let why = format!("job {} receives a stream for {name} already", job.id);
        return Err(no(Code::Busy, why, format!("crm job cancel {}", job.id)));
    }
    let key = format!("{name}@{}", arrival.label);
    if let Some(known) = state.storage.snapshots.get(&key) {
        let remedy = match known.id == arrival.id {
            true if !state.is_of_present(known) => format!(
                "it is of a deleted volume: clone it, or test the whole backup with --check \
                 and then run: crm snapshot delete {key}"
            ),
            true => format!("it has this data: send a later one, or: crm snapshot rollback {key}"),
            false => "it has other data: receive this stream as a new volume".to_owned(),
        };
        return Err(no(Code::Invalid, format!("the snapshot {key} exists already"), remedy));
    }
    unused(state, name)?;
    let own = state.own_snapshots(name);
    let base = arrival.base.map(|id| own.into_iter().find(|one| one.id == id));
    let unknown = || {
        let why = format!("{name} has not received the base of this increment");
        no(Code::NotFound, why, format!("send it with a base from: crm snapshot list {name}"))
    };
    let base = base.map(|base| base.ok_or_else(unknown)).transpose()?;
    let mut draft = match state.cib.volume(name) {
        None if base.is_none() => arrival.volume.clone(),
        Some(present) if *present == arrival.volume => beside(status, &arrival, base)?,
        _ => return Err(no(Code::Outdated, format!("{name} has changed"), "try again".to_owned())),
    };
    draft.device = format!("/dev/crm/by-name/{name}{ENDING}");
    draft.options = VolumeOptions::default();
    let mut changes = vec![asker.edit(vec![Edit::AddVolume(draft.clone())])];
    changes.extend(base.map(|base| rollback::origin(&draft.name, &base.key(), [].into())));
    let task = Task::Receive { arrival, draft: Box::new(draft) };
    Ok(Opening { task, step: Step::Attach, changes })
}

/// Returns the step with which a client says that it has written and checked all data.
///
/// # Errors
/// The job does not wait for that.
pub fn received(job: &Job, now_ms: u64) -> Result<Advance, Refusal> {
    if job.is_open() && !job.cancelled && job.progress.step == Step::Fill {
        return Ok(Advance::to(job, Step::Configure, now_ms));
    }
    let why = format!("job {} does not wait for a stream", job.id);
    Err(Refusal::new(Code::Cancelled, why).remedy(format!("crm job show {}", job.id)))
}

pub(super) fn next(at: At<'_>, arrival: &Arrival, made: &Volume) -> Next {
    let step = at.job.progress.step;
    let state = at.state();
    let present = state.cib.volume(&made.name).filter(|draft| draft.day0 == made.day0);
    let give_up = |trouble: Refusal| Next::Go(at.to(Step::Remove).because(trouble));
    let late = |what: &str| Refusal::new(Code::Unavailable, format!("{what} in time"));
    let draft = match (step, present) {
        (Step::Attach | Step::Fill | Step::Configure, Some(draft)) => draft,
        (Step::Remove, Some(draft)) => return Next::Go(removal(at, draft, None)),
        (Step::Stop, _) => return swapped(at, arrival, made),
        (Step::Remove | Step::Release, _) => {
            return delete::release(at, std::slice::from_ref(made), &[], End::Undone);
        }
        _ => {
            let why = format!("somebody has deleted the volume {}", made.name);
            // Otherwise a later file would bring a part of the stream back.
            let disks = kept::select(state, |_, _, disk| {
                disk.volume == made.name && disk.made_for == Some(made.day0)
            });
            let back = Command::Storage(StorageEntry::TakeBack { disks, day0: made.day0 });
            let step = at.to(Step::Remove).because(Refusal::new(Code::Cancelled, why));
            return Next::Go(step.with([back]));
        }
    };
    match (step, at.cancelled()) {
        (Step::Configure, _) => finish(at, arrival, draft).map_or_else(give_up, Next::Go),
        (_, Some(cancelled)) => give_up(cancelled),
        (Step::Fill, _) if at.age_ms() > FILL_MS => give_up(late("the stream has not arrived")),
        (Step::Fill, _) => Next::Wait,
        _ => match acceptance(at.seen.status, draft) {
            Err(trouble) => give_up(trouble),
            Ok(true) if is_ready(at.seen.status, draft, &arrival.node) => {
                let size_bytes = wanted_size(arrival);
                if draft.size_bytes >= size_bytes {
                    return Next::Go(at.to(Step::Fill));
                }
                let larger = with_volume(&state.cib, Volume { size_bytes, ..draft.clone() });
                Next::Go(at.to(Step::Attach).with([at.commit(larger, "enlarged")]))
            }
            Ok(_) if at.age_ms() > ATTACH_MS => {
                give_up(late("the nodes have not made their disks"))
            }
            Ok(_) => Next::Wait,
        },
    }
}

fn is_ready(status: &StatusReply, draft: &Volume, node: &str) -> bool {
    condition(status, &draft.name, node) == Condition::UpToDate
        && status.state.storage.usable_size(draft) == draft.size_bytes
}

/// Returns the step that deletes the draft, with its disks and snapshots but those of `passed`.
fn removal(at: At<'_>, draft: &Volume, passed: Option<&Snapshot>) -> Advance {
    let state = at.state();
    let mut rest = Cib::clone(&at.state().cib);
    rest.volumes.retain(|other| other.name != draft.name);
    let own = state.own_snapshots(&draft.name).into_iter().filter(|one| Some(*one) != passed);
    let entries =
        own.map(|one| StorageEntry::Delete { snapshot: one.key(), id: one.id, expired: false });
    let mut disks = kept::of_volume(state, draft);
    disks.retain(|(node, path)| passed.is_none_or(|one| one.copies.get(node) != Some(path)));
    let back = StorageEntry::TakeBack { disks, day0: draft.day0 };
    let step = at.to(Step::Release).with([at.commit(rest, "its draft is removed")]);
    step.with(entries.chain([back]).map(Command::Storage))
}

/// Gives the volume the data of the draft.
fn finish(at: At<'_>, arrival: &Arrival, draft: &Volume) -> Result<Advance, Refusal> {
    let (state, Arrival { volume, .. }) = (at.state(), arrival);
    if draft.name == volume.name {
        let device = volume.device.clone();
        let options = volume.options.clone();
        let whole = with_volume(&state.cib, Volume { device, options, ..draft.clone() });
        return Ok(at.end(End::Finished).with([at.commit(whole, "received")]));
    }
    if named::volume(&state.cib, &volume.name)?.day0 != volume.day0 {
        return Err(Refusal::new(
            Code::Outdated,
            format!("{} was replaced meanwhile", volume.name),
        ));
    }
    let taken = state.own_snapshots(&draft.name).into_iter().find(|one| one.id == arrival.id);
    let snapshot = taken.cloned().map_or_else(|| checked_disk(at, arrival, draft), Ok)?;
    let begin = taken.is_none().then(|| StorageEntry::Begin(Box::new(snapshot.clone())));
    let pass = StorageEntry::Pass { snapshot: snapshot.key(), to: volume.name.clone() };
    let entries = begin.into_iter().chain([pass]).map(Command::Storage);
    let step = removal(at, draft, Some(&snapshot)).with(entries);
    Ok(Advance { progress: at.to(Step::Stop).progress, ..step })
}

/// Returns a snapshot whose only copy is the disk that the client has read back. Nothing shows that
/// the draft's other disks are equal to it.
fn checked_disk(at: At<'_>, arrival: &Arrival, draft: &Volume) -> Result<Snapshot, Refusal> {
    let (state, Arrival { node, label, .. }) = (at.state(), arrival);
    let Replica { disk, .. } = &draft.replicas[named::replica(draft, node)?];
    if !state.up_to_date(&draft.name).contains(node) {
        let why = format!("the snapshot {label} was not taken, and the disk on {node} has failed");
        return Err(Refusal::new(Code::Disk, why).remedy("receive the stream again"));
    }
    let (cause, now_ms) = (Cause::Receive, at.seen.now_ms);
    let occasion = Occasion { name: label, cause, now_ms, keep_ms: None, unique: draft.day0 };
    let copies = [(node.clone(), disk.clone())].into();
    Ok(Snapshot { id: arrival.id, copies, complete: true, ..occasion.of(draft) })
}

/// Returns the rollback with which a job gives its volume the snapshot that has arrived.
fn rollback_of<'a>(state: &'a State, id: JobId, key: &str) -> Option<&'a Job> {
    state.jobs.all.iter().map(AsRef::as_ref).find(|job| {
        job.id > id && matches!(&job.task, Task::RollBack { snapshot, .. } if snapshot == key)
    })
}

/// Returns the snapshot of the data that a job has replaced by that of `key`.
#[must_use]
pub fn replaced<'a>(state: &'a State, id: JobId, key: &str) -> Option<&'a Snapshot> {
    rollback::replaced_by(state, rollback_of(state, id, key)?.id, key.split_once('@')?.0)
}

/// Begins the rollback to the snapshot that has arrived, and ends with it.
fn swapped(at: At<'_>, arrival: &Arrival, draft: &Volume) -> Next {
    let state = at.state();
    let name = &arrival.volume.name;
    let key = format!("{name}@{}", arrival.label);
    let failed = |trouble: Refusal| {
        let why = format!("{key} has arrived, but {name} does not have its data: {}", trouble.why);
        let remedy = format!("when that is mended: crm snapshot rollback {key}");
        Next::Go(at.end(End::Failed).because(Refusal { why, remedy, ..trouble }))
    };
    if let Some(job) = rollback_of(state, at.job.id, &key) {
        return match (job.progress.end, job.progress.trouble.clone()) {
            (None, _) => Next::Wait,
            (Some(_), Some(trouble)) => failed(trouble),
            (Some(_), None) => {
                let warnings = job.progress.notes.iter().filter(|note| note.starts_with("warning"));
                Next::Go(warnings.fold(at.end(End::Finished), Advance::saying))
            }
        };
    }
    // The snapshot may be a disk of the draft. A reflink would lock it while its replica stops.
    let runs = replicas::of(at.seen.status, &draft.name, &arrival.node).is_some();
    if runs && at.age_ms() <= FOLLOW_MS {
        return Next::Wait;
    }
    let begun = unclaimed(state, &[name]).and_then(|()| {
        unused(state, name)?;
        let Opening { task, step, changes } =
            rollback::open(at.seen.status, at.asker(), key.clone(), true)?;
        let job = Box::new(begin(state, at.asker(), task, step)?);
        Ok(at.to(Step::Stop).with(changes).with([Command::Job(JobEntry::Begin(job))]))
    });
    begun.map_or_else(failed, Next::Go)
}

/// Refuses a volume on which a service runs. The rollback would stop it, and take its data away.
///
/// # Errors
/// One does.
pub fn unused(state: &State, name: &str) -> Result<(), Refusal> {
    let cib = &state.cib;
    let Some(owner) = named::owner(cib, name) else { return Ok(()) };
    let top = cib.top_of(owner).map_or(owner, |top| top.id());
    let users = match named::manager(cib, name) {
        Some(_) => named::users(cib, top),
        None => vec![top],
    };
    let runs = |id: &&str| {
        let parts = named::primitives(cib, id);
        let is_volume = |part: &String| named::managers(cib).iter().any(|(_, id)| id == part);
        parts
            .iter()
            .any(|part| !is_volume(part) && !crate::record::active_on(state, part).is_empty())
    };
    users.into_iter().find(runs).map_or(Ok(()), |id| {
        let remedy = format!("crm resource stop {id} --wait, or receive into another volume");
        Err(Refusal::new(Code::InUse, format!("{id} runs on {name}")).about(name).remedy(remedy))
    })
}
