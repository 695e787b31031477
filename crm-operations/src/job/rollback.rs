//! `crm snapshot rollback` and `crm snapshot clone`: a volume whose disks start as copies of a
//! snapshot.
//!
//! A rollback overwrites nothing. One entry of the log replaces the volume by a new one of the same
//! name, and turns its old disks into a snapshot. So it is either done or not. If no disk with
//! the snapshot's data then comes up, a second such entry brings the former data back.

use super::definition::{acceptance, with_volume};
use super::distance::is_alive;
use super::unmanaged;
use crate::barred::{needed_to_serve, needed_to_start, rank_as_source, runner};
use crate::drafts::receiving;
use crate::named;
use crate::record::{Advance, Asker, At, Next, Opening, active_on, hold, is_stopped, role};
use crate::status::replicas::{self, Condition, condition, is_majority};
use crate::storage::placing::{pool_problem, room};
use crate::storage::snapshots::{Occasion, beside, dated, find, number};
use crm_core::cib::{Cib, Replica, Volume, VolumeOptions};
use crm_core::operation::{End, Held, JobId, Service, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::storage::{Cause, Made, PoolDisk, Snapshot, StorageEntry};
use crm_core::store::{Command, Edit, State, plain_name};
use std::collections::BTreeSet;

/// How long the data from before a rollback is kept, in milliseconds.
const UNDO_MS: u64 = 7 * 24 * 3_600_000;
/// How long the nodes may take to make and accept the new disks, in milliseconds.
const ATTACH_MS: u64 = 120_000;

pub(super) fn origin(volume: &str, snapshot: &str, without: BTreeSet<String>) -> Command {
    Command::Storage(StorageEntry::Origin {
        volume: volume.to_owned(),
        snapshot: snapshot.to_owned(),
        without,
    })
}

/// Returns a blank replica of a clone on each node that has one of the volume of the snapshot, but
/// no copy of it.
fn lacking(status: &StatusReply, snapshot: &Snapshot, new: &Volume) -> Vec<Replica> {
    let state = &status.state;
    let of = state.cib.volume(&snapshot.volume).filter(|_| state.is_of_present(snapshot));
    let blank = |Replica { node, disk }: &Replica| {
        let online = status.nodes.get(node).is_some_and(|line| line.online);
        let record = state.storage.disk(node, disk).filter(|_| online && !new.is_on(node))?;
        let disk = record.site.new_disk(node, &new.name, [new.day0, snapshot.id]);
        Some(Replica { node: node.clone(), disk })
    };
    let count = of.map_or(0, |volume| volume.near().count()).saturating_sub(new.replicas.len());
    of.into_iter().flat_map(Volume::near).filter_map(blank).take(count).collect()
}

pub(super) fn clone(
    status: &StatusReply,
    asker: Asker<'_>,
    key: &str,
    name: String,
) -> Result<Opening, Refusal> {
    let (state, snapshot) = (&status.state, find(&status.state, key)?);
    plain_name(&name).map_err(|why| Refusal::new(Code::Invalid, why))?;
    let mut volume = Volume {
        name: name.clone(),
        size_bytes: snapshot.size_bytes,
        device: format!("/dev/crm/by-name/{name}"),
        replicas: Vec::new(),
        port: crm_core::cib::FIRST_VOLUME_PORT,
        day0: number(&format!("{name} {}", state.version), snapshot.id),
        assume_clean: true,
        small_sectors: snapshot.small_sectors,
        far: [].into(),
        options: VolumeOptions::default(),
    };
    volume.replicas = beside(status, snapshot, &volume)?;
    let mut whole = volume.clone();
    let mut cib = Cib::clone(&state.cib);
    whole.replicas.extend(lacking(status, snapshot, &volume));
    cib.volumes.push(whole.clone());
    // Without room for the others, the client says how many replicas it has.
    if room(state, &cib).is_ok() {
        volume = whole;
    }
    let changes = vec![
        asker.edit(vec![Edit::AddVolume(volume.clone())]),
        origin(&name, key, BTreeSet::new()),
    ];
    let service = Service { name, statements: String::new(), volume: Some(volume), files: None };
    let task = Task::Create { service: Box::new(service), force: false };
    Ok(Opening { task, step: Step::Attach, changes })
}

/// Refuses if a volume has no majority without the replicas whose pools can make no new disks.
fn keeps_majority(status: &StatusReply, volume: &Volume) -> Result<(), Refusal> {
    let problem = |on: &Replica| pool_problem(&status.state, on);
    let can_run = |node: &str| is_alive(status, node) && !status.state.in_standby(node);
    let usable = volume.near().filter(|on| can_run(&on.node) && problem(on).is_none());
    let is_enough = is_majority(usable.count(), volume.near().count());
    let failed = volume.near().find_map(|on| Some((&on.node, problem(on)?)));
    failed.filter(|_| !is_enough).map_or(Ok(()), |(node, why)| {
        let why = format!("{} would have no majority without {node}: {why}", volume.name);
        Err(Refusal::new(Code::NoPlace, why).about(&volume.name).remedy("crm pool status"))
    })
}

/// Returns the volume that takes the place of `old`. A replica without a copy gets a blank disk.
fn successor(status: &StatusReply, old: &Volume, snapshot: &Snapshot) -> Result<Volume, Refusal> {
    let (state, name) = (&status.state, &old.name);
    let elsewhere = |why: String| {
        let remedy = format!("make a new volume of it: crm snapshot clone {} NAME", snapshot.key());
        Refusal::new(Code::NoPlace, why).about(name).remedy(remedy)
    };
    if !state.is_of_present(snapshot) {
        let whose = match snapshot.volume_id.is_unknown() {
            true => "a volume that was deleted before the upgrade, and that may be another one",
            false => "another volume of that name, which was deleted",
        };
        let why = format!("{} is of {whose}", snapshot.key());
        return Err(Refusal { code: Code::DataLoss, ..elsewhere(why) });
    }
    // The new volume would not start until that node has joined.
    if let Some(node) = replicas::on_no_member(state, old) {
        let why = format!("{name} has a replica on {node}, which is no member");
        let remedy = format!("crm volume remove-replica {name} {node}");
        return Err(Refusal::new(Code::Unavailable, why).about(name).about(node).remedy(remedy));
    }
    keeps_majority(status, old)?;
    let mut new = Volume {
        size_bytes: snapshot.size_bytes,
        small_sectors: snapshot.small_sectors,
        day0: number(&format!("{} {}", old.day0, state.version), snapshot.id),
        assume_clean: true,
        ..old.clone()
    };
    let copies = beside(status, snapshot, &new)?;
    if !old.near().any(|replica| copies.iter().any(|copy| copy.node == replica.node)) {
        return Err(elsewhere(format!("no replica of {name} is online beside a copy of it")));
    }
    for Replica { node, disk } in &mut new.replicas {
        let record = state.storage.disk(node, disk);
        let record = record.ok_or_else(|| elsewhere(format!("{disk} on {node} is in no pool")))?;
        *disk = match copies.iter().find(|copy| copy.node == *node) {
            Some(copy) => copy.disk.clone(),
            None => record.site.new_disk(node, name, [new.day0, snapshot.id]),
        };
    }
    // If the records of the volume are lost, its first replica is taken for the one with the data.
    new.replicas.sort_by_key(|replica| !copies.contains(replica));
    Ok(new)
}

/// Refuses while somebody uses the volume.
fn unused(status: &StatusReply, volume: &Volume) -> Result<(), Refusal> {
    let name = &volume.name;
    let primary = |r: &&Replica| replicas::of(status, name, &r.node).is_some_and(|r| r.primary);
    let user = match volume.options.has_leases() {
        true => status.state.user_of(volume),
        false => volume.replicas.iter().find(primary).map(|replica| &replica.node),
    };
    user.map_or(Ok(()), |node| {
        let remedy = named::end_of_use(volume);
        Err(Refusal::new(Code::InUse, format!("{name} is primary on {node}"))
            .about(name)
            .remedy(remedy))
    })
}

/// Returns the nodes of a volume's near replicas that can start from a snapshot.
fn sources(
    status: &StatusReply,
    snapshot: &Snapshot,
    new: &Volume,
) -> Result<Vec<String>, Refusal> {
    let nodes = beside(status, snapshot, new)?.into_iter().map(|copy| copy.node);
    Ok(nodes.filter(|node| new.near().any(|replica| replica.node == *node)).collect())
}

/// Refuses to stop a service whose volume would have its data only where it may not start.
fn can_start(status: &StatusReply, snapshot: &Snapshot, new: &Volume) -> Result<(), Refusal> {
    let state = &status.state;
    let name = &new.name;
    let runs = named::manager(&state.cib, name).is_some_and(|id| !active_on(state, id).is_empty());
    let nodes = sources(status, snapshot, new)?;
    let needed = nodes.iter().map(|node| needed_to_start(state, &state.cib, name, node));
    let needed = needed.collect::<Option<Vec<_>>>().filter(|_| runs).unwrap_or_default();
    nodes.first().zip(needed.first()).map_or(Ok(()), |(node, command)| {
        let how = match state.in_standby(node) {
            true => "is in standby".to_owned(),
            false => format!("may not start it before `{command}`"),
        };
        let why = format!("{name} could not start again: {node} has the snapshot, and {how}");
        Err(Refusal::new(Code::Unavailable, why).about(name).remedy(format!("first: {command}")))
    })
}

/// Returns the nodes whose copies are left unused. Of the disks that an earlier rollback has left,
/// only the one that is cloned first counts, so that has to be where the services can run.
fn worse_sources(
    status: &StatusReply,
    snapshot: &Snapshot,
    new: &Volume,
) -> Result<BTreeSet<String>, Refusal> {
    let state = &status.state;
    if snapshot.cause != Cause::Rollback || !state.has_ids() {
        return Ok(BTreeSet::new());
    }
    let rank = |node: &String| rank_as_source(state, &state.cib, &new.name, node);
    let nodes = sources(status, snapshot, new)?;
    let best = nodes.iter().map(rank).min();
    Ok(nodes.into_iter().filter(|node| Some(rank(node)) > best).collect())
}

/// Returns a warning if the data of a running volume is only where its services may not run.
fn late_start(state: &State, name: &str) -> Option<String> {
    let id = named::manager(&state.cib, name)?;
    let active = active_on(state, id);
    let needed = |node: &String| {
        let is_left_out = !active.is_empty() && !active.contains(&node.as_str());
        needed_to_start(state, &state.cib, name, node)
            .or_else(|| needed_to_serve(&state.cib, name, node))
            .or_else(|| is_left_out.then(|| format!("crm why {id}")))
    };
    let good = state.up_to_date(name);
    let commands = good.iter().map(needed).collect::<Option<Vec<_>>>()?;
    let (node, command) = good.first().zip(commands.first())?;
    Some(format!(
        "warning: only {node} has this data, and the services may not run there: {command}"
    ))
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    key: String,
    force: bool,
) -> Result<Opening, Refusal> {
    let (state, snapshot) = (&status.state, find(&status.state, &key)?);
    let (name, cib) = (&snapshot.volume, &state.cib);
    let old = named::volume(cib, name)?;
    let new = successor(status, old, snapshot)?;
    can_start(status, snapshot, &new)?;
    room(state, &with_volume(cib, new))?;
    unmanaged::may_stop(status, runner(cib, name).as_slice())?;
    let (held, changes) = match named::owner(cib, name) {
        Some(id) if !force && !active_on(state, id).is_empty() => {
            let why = format!("a rollback stops the services on {name} for a moment");
            let remedy = format!("if that is meant: crm snapshot rollback {key} --yes");
            return Err(Refusal::new(Code::WouldStop, why).about(name).remedy(remedy));
        }
        Some(id) => {
            let (held, stop) = hold(cib, asker, &[named::carrier(cib, id)]);
            (held, vec![stop])
        }
        None => unused(status, old).map(|()| (Vec::new(), Vec::new()))?,
    };
    let task = Task::RollBack { volume: name.clone(), snapshot: key, held };
    Ok(Opening { task, step: Step::Stop, changes })
}

/// Returns how the name of the snapshot begins that has the data from before this rollback.
fn before(job: JobId) -> String {
    format!("before-rollback-{job}")
}

/// Returns the snapshot that has the data of a volume from before this rollback.
pub(super) fn replaced_by<'a>(state: &'a State, job: JobId, name: &str) -> Option<&'a Snapshot> {
    let word = format!("{}-", before(job));
    state.own_snapshots(name).into_iter().rfind(|one| one.name.starts_with(&word))
}

/// Returns the changes that replace the volume, and the key of the snapshot of its present data.
/// The name of that one begins with `word`.
fn swap(
    at: At<'_>,
    name: &str,
    key: &str,
    word: &str,
) -> Result<(Vec<Command>, Option<String>), Refusal> {
    let (status, state, now_ms) = (at.seen.status, at.state(), at.seen.now_ms);
    let old = named::volume(&state.cib, name)?;
    unused(status, old)?;
    let snapshot = find(state, key)?;
    let new = successor(status, old, snapshot)?;
    let without = worse_sources(status, snapshot, &new)?;
    let mut changes =
        vec![at.commit(with_volume(&state.cib, new), "rolled back"), origin(name, key, without)];
    let label = dated(word, now_ms);
    let cause = Cause::Rollback;
    // Nobody has given up what a stream replaces. Its client deletes that, if it has nothing new.
    let is_received = at.job.progress.step == Step::Stop && receiving(state, name).is_some();
    let keep_ms = (!is_received).then_some(UNDO_MS);
    let occasion = Occasion { name: &label, cause, now_ms, keep_ms, unique: old.day0 };
    let good = state.up_to_date(name);
    // The record of a new volume names a replica before its pool has made the disk.
    let made = |r: &Replica| state.storage.disk(&r.node, &r.disk).is_some_and(PoolDisk::exists);
    let whole = old.near().filter(|r| good.contains(&r.node) && made(r));
    let mut whole = Vec::from_iter(whole);
    // A node that is away may still write to its disk.
    let living = replicas::living(status, old);
    if whole.iter().any(|replica| living.contains(&replica.node.as_str())) {
        whole.retain(|replica| living.contains(&replica.node.as_str()));
    }
    let copies = whole.iter().map(|r| (r.node.clone(), r.disk.clone())).collect();
    let size_bytes = state.storage.usable_size(old);
    let before = Snapshot { size_bytes, copies, complete: true, ..occasion.of(old) };
    let key = (!whole.is_empty()).then(|| before.key());
    changes.extend(key.is_some().then(|| Command::Storage(StorageEntry::Begin(Box::new(before)))));
    Ok((changes, key))
}

/// Returns why a pool cannot make the disk of a replica, or has failed since.
fn disk_problem(state: &State, on: &Replica) -> Option<String> {
    let disk = state.storage.disk(&on.node, &on.disk);
    disk.and_then(|disk| disk.trouble.clone()).or_else(|| pool_problem(state, on))
}

/// Returns whether the volume can start without the replicas whose pools have a problem.
fn can_go_on(status: &StatusReply, name: &str) -> bool {
    let state = &status.state;
    let Some(mut rest) = state.cib.volume(name).cloned() else { return false };
    rest.replicas.retain(|on| disk_problem(state, on).is_none());
    let good = state.up_to_date(name);
    replicas::living(status, &rest).iter().any(|node| good.contains(*node))
        && acceptance(status, &rest) == Ok(true)
}

/// Returns whether each up-to-date replica has lost its node or its pool. The record of a new
/// volume may still be empty.
fn is_out_of_reach(status: &StatusReply, name: &str) -> bool {
    let state = &status.state;
    let good = state.up_to_date(name);
    let works = |on: &Replica| is_alive(status, &on.node) && pool_problem(state, on).is_none();
    let mut all = state.cib.volume(name).into_iter().flat_map(Volume::near);
    !good.is_empty() && !all.any(|on| good.contains(&on.node) && works(on))
}

/// Returns why the volume has no disk with the data of the snapshot, and will get none. It is
/// `None` if something may have used such a disk.
fn lacks_source(status: &StatusReply, name: &str, held: &[Held]) -> Option<Refusal> {
    let state = &status.state;
    let recorded = state.up_to_date(name);
    let is_held =
        !held.is_empty() && held.iter().all(|it| is_stopped(role(&state.cib, &it.resource)));
    let hindrance = |on: &Replica| {
        let node = &on.node;
        let is_made = matches!(state.storage.disk(node, &on.disk)?.made, Made::For(_));
        let why = match is_alive(status, node) {
            true => format!("{node}: {}", disk_problem(state, on)?),
            false => format!("{node} is not online"),
        };
        (is_held || !is_made).then_some(why)
    };
    let sources = state.cib.volume(name)?.near().filter(|on| recorded.contains(&on.node));
    let all = sources.map(hindrance).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())?;
    let why = format!("no copy of the snapshot can be used: {}", all.join("; "));
    Some(Refusal::new(Code::Disk, why).about(name).remedy("crm pool status"))
}

/// Returns the step that gives a volume its former data again. If those disks are out of reach too,
/// there is none, and the job waits for whichever come back first.
fn take_back(at: At<'_>, name: &str) -> Option<Advance> {
    let state = at.state();
    let former = replaced_by(state, at.job.id, name)?;
    let new = successor(at.seen.status, state.cib.volume(name)?, former).ok()?;
    room(state, &with_volume(&state.cib, new)).ok()?;
    let word = format!("failed-rollback-{}", at.job.id);
    let (changes, _) = swap(at, name, &former.key(), &word).ok()?;
    Some(at.to(Step::Attach).with(changes).saying(format!("{name} goes back to its former data")))
}

/// Returns the step after the nodes have made and accepted the new disks, or cannot.
fn attached(at: At<'_>, name: &str, key: &str, held: &[Held]) -> Option<Advance> {
    let status = at.seen.status;
    let lack = lacks_source(status, name, held);
    if let Some(trouble) = lack.clone().filter(|_| at.job.progress.trouble.is_none())
        && let Some(step) = take_back(at, name)
    {
        return Some(step.because(trouble));
    }
    if lack.is_none() && is_out_of_reach(status, name) {
        return Some(without_data(at, name, key).with(at.release(held)));
    }
    let volume = lack.map_or_else(|| named::volume(&at.state().cib, name), Err);
    let step = match volume.and_then(|volume| acceptance(status, volume)) {
        Ok(true) => at.to(Step::Start),
        missing if can_go_on(status, name) => {
            let why = missing.err().map_or_else(|| "its pool has failed".to_owned(), |no| no.why);
            at.to(Step::Start).saying(format!("a replica is missing: {why}"))
        }
        _ if at.age_ms() <= ATTACH_MS => return None,
        Ok(false) => at.to(Step::Start).saying("some nodes have not answered yet"),
        Err(trouble) => at.end(End::Failed).because(trouble),
    };
    Some(step.with(at.release(held)))
}

/// Ends a rollback whose volume has no good replica.
fn without_data(at: At<'_>, name: &str, key: &str) -> Advance {
    let why = format!("no replica of {name} has come up with the data of {key} yet");
    let mut remedy = format!("crm volume status {name}");
    remedy.extend(replaced_by(at.state(), at.job.id, name).map(|former| {
        format!("; for the former data: crm snapshot rollback {} --yes", former.key())
    }));
    at.end(End::Failed).because(Refusal::new(Code::Failed, why).about(name).remedy(remedy))
}

pub(super) fn next(at: At<'_>, name: &str, key: &str, held: &[Held]) -> Next {
    let (status, cib) = (at.seen.status, &at.state().cib);
    let primitives = Vec::from_iter(held.iter().flat_map(|h| named::primitives(cib, &h.resource)));
    // A replica that is stopped has an unknown condition.
    let has_data = || {
        let whole = |node: &String| match condition(status, name, node) {
            Condition::Unknown => !held.is_empty(),
            known => known == Condition::UpToDate,
        };
        at.state().up_to_date(name).iter().any(whole)
    };
    Next::Go(match at.job.progress.step {
        Step::Stop => {
            let stopped = at.cancelled().map_or_else(|| at.stopped(&primitives), Err);
            let replace = || swap(at, name, key, &before(at.job.id));
            match stopped.and_then(|stopped| stopped.then(replace).transpose()) {
                Ok(None) => return Next::Wait,
                // The report of a replica may be a moment later than the stop of its resource.
                Err(no)
                    if no.code == Code::InUse && at.age_ms() < ATTACH_MS && !held.is_empty() =>
                {
                    return Next::Wait;
                }
                Err(trouble) => at.end(End::Undone).because(trouble).with(at.release(held)),
                Ok(Some((changes, None))) => at.to(Step::Attach).with(changes),
                Ok(Some((changes, Some(before)))) => {
                    let time =
                        if receiving(at.state(), name).is_none() { ", for 7 days" } else { "" };
                    let note = format!("its data until now is the snapshot {before}{time}");
                    at.to(Step::Attach).with(changes).saying(note)
                }
            }
        }
        Step::Attach => return attached(at, name, key, held).map_or(Next::Wait, Next::Go),
        // The way back was refused.
        Step::Remove => at.end(End::Failed).with(at.release(held)),
        // The change of the volume was refused, or taken back.
        _ if at.job.progress.trouble.is_some() => at.end(End::Undone).with(at.release(held)),
        // An open job would stand in the way of another rollback.
        _ if is_out_of_reach(status, name) => without_data(at, name, key),
        _ if !at.seen.idle && at.age_ms() <= ATTACH_MS => return Next::Wait,
        _ if has_data() => {
            let done = at.end(End::Finished).saying(format!("{name} has the data of {key}"));
            late_start(at.state(), name).into_iter().fold(done, Advance::saying)
        }
        _ if at.age_ms() <= ATTACH_MS => return Next::Wait,
        _ => without_data(at, name, key),
    })
}
