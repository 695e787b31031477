//! `crm volume move`, and the rebuild of a lost replica: adds a replica, waits until it has all
//! data, and only then removes the old one.
//!
//! Only an old replica that is blank or has failed before the job leaves at once.

use super::definition::acceptance;
use super::distance::{
    RECONNECT_MS, change_distance, good, holds_up, is_alive, is_listed_client, is_missed,
    keep_majority,
};
use super::following::{companions, followed, has_spare_instance, trim};
use super::handover::{give_back, is_about_to_serve, lift_ban, move_away, unban};
use super::unmanaged;
use crate::admission::unknown::only_if_blank;
use crate::barred::{banned, runner};
use crate::named;
use crate::record::{Advance, Asker, At, Next, Opening, active_on, unclaimed};
use crate::status::replicas;
use crate::storage::kept;
use crate::storage::placing::{self, Request};
use crm_core::cib::{REPLICAS_MAX, Replica, Volume};
use crm_core::operation::{End, Relocation, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{ReplicaReport, StatusReply};

/// How long the new replica may be away or lack its disk before a move is undone, in milliseconds.
const AWAY_MS: u64 = 60_000;
/// How long the services may take to leave the old node, in milliseconds.
const LEAVE_MS: u64 = 600_000;

/// What a person has asked for.
#[derive(Clone, Copy)]
pub(super) struct Wish<'a> {
    pub(super) volume: &'a str,
    pub(super) from: &'a str,
    pub(super) to: Option<&'a str>,
    pub(super) pool: Option<&'a str>,
}

fn is_primary(status: &StatusReply, volume: &str, node: &str) -> bool {
    is_alive(status, node)
        && replicas::of(status, volume, node).is_some_and(|report| report.primary)
}

/// Checks whether a node would lose a device that it uses together with its replica.
fn is_user(status: &StatusReply, volume: &Volume, node: &str) -> bool {
    is_alive(status, node)
        && !is_listed_client(volume, node)
        && status.state.needs_device(&volume.name, node)
}

/// Returns whether the server of a volume with leases is changing. Its replica is not primary yet,
/// or the one on `node` is about to give way to the only writer's own. No service has to move for
/// that, and no replica leaves meanwhile.
fn changes_server(status: &StatusReply, volume: &str, node: &str) -> bool {
    let Some(lease) = status.state.leases.get(volume) else { return false };
    let serves = |node: &str| is_primary(status, volume, node);
    let is_good = |node: &str| good(status, volume, node);
    let pulls = |writer: &String| !lease.shared && writer != node && is_good(writer);
    lease.server.as_ref().is_some_and(|server| is_good(&server.node) && !serves(&server.node))
        || serves(node) && lease.writer().is_some_and(pulls)
}

/// Returns whether a replica has nothing that could be saved.
fn has_failed(status: &StatusReply, volume: &str, Replica { node, disk }: &Replica) -> bool {
    let state = &status.state;
    state.storage.disk(node, disk).is_some_and(|disk| !disk.exists())
        || state.replicas.get(volume).is_some_and(|known| known.empty.contains(node))
        || is_alive(status, node)
            && replicas::of(status, volume, node).is_some_and(|r| r.problem.is_some())
}

/// Checks that a replica can leave without a risk to the others.
fn may_leave(status: &StatusReply, volume: &Volume, from: &str) -> Result<(), Refusal> {
    let (state, name) = (&status.state, &volume.name);
    let no = |code, why: String, remedy: String| {
        Err(Refusal::new(code, why).about(name).about(from).remedy(remedy))
    };
    let (look, manager) = (format!("crm volume status {name}"), named::manager(&state.cib, name));
    if volume.far.contains(from) {
        let why = format!("the replica of {name} on {from} is far");
        return no(
            Code::Invalid,
            why,
            format!("crm volume replace {name} {from} --with NODE:DISK"),
        );
    }
    if let Some(id) = manager.filter(|id| active_on(state, id).is_empty()) {
        let why = format!("{name} is stopped, so nothing can be copied");
        return no(
            Code::Invalid,
            why,
            format!("crm resource start {}", named::carrier(&state.cib, id)),
        );
    }
    manager.map_or(Ok(()), |id| unmanaged::may_move(status, id, |node| node == from))?;
    let used_here = is_user(status, volume, from);
    if manager.is_none() && (used_here || is_primary(status, name, from)) {
        let user = replicas::user(status, volume).filter(|_| !used_here).unwrap_or(from);
        let why = format!("the replica of {name} on {from} is in use by {user}");
        let remedy = match named::owner(&state.cib, name) {
            Some(guest) => {
                format!("first move its guest to another replica: crm resource move {guest}")
            }
            None if volume.options.auto_promote() => named::end_of_use(volume),
            None => format!("unmount it on {user}, then run there: crm volume demote {name}"),
        };
        return no(Code::InUse, why, remedy);
    }
    let mut others = volume.near().map(|replica| &replica.node).filter(|node| *node != from);
    if !good(status, name, from) {
        // It may be removed before its services have left.
        super::replicas::may_leave(status, name, from)?;
        let why = format!("no other replica of {name} is up to date and online");
        return if others.any(|node| good(status, name, node)) {
            Ok(())
        } else {
            no(Code::DataLoss, why, look)
        };
    }
    others.find(|node| !good(status, name, node)).map_or(Ok(()), |node| {
        let why = format!("the replica of {name} on {node} is not up to date and online");
        no(Code::DataLoss, why, format!("repair that one first, or move it: {look}"))
    })
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    wish: Wish<'_>,
) -> Result<Opening, Refusal> {
    let (state, Wish { volume: name, from: node, to, pool }) = (&status.state, wish);
    let volume = named::volume(&state.cib, name)?.clone();
    let index = named::replica(&volume, node)?;
    if to == Some(node) {
        let (why, pool) = (format!("{name} is on {node} already"), pool.unwrap_or("POOL"));
        let remedy = format!("crm volume replace {name} {node} --with {node}:@{pool}");
        return Err(Refusal::new(Code::Invalid, why).about(name).remedy(remedy));
    }
    unclaimed(state, &[name])?;
    may_leave(status, &volume, node)?;
    let barred = banned(&state.cib, name);
    let beside = companions(&state.cib, name).flat_map(Volume::near).map(|r| r.node.as_str());
    let mut beside = beside.filter(|node| named::replica(&volume, node).is_err());
    let usable = |node: &&str| {
        let ask = Request { count: 1, pool, nodes: vec![(*node).to_owned()], ..Request::default() };
        let ask = Request { leaving: Some(wish.from), barred: barred.clone(), ..ask };
        placing::replicas(status, &volume, ask).is_ok()
    };
    let nodes = Vec::from_iter(to.or_else(|| beside.find(usable)).map(str::to_owned));
    let ask = Request { count: 1, pool, nodes, leaving: Some(node), barred };
    let to = placing::replicas(status, &volume, ask)?.replicas.remove(0);
    let from = volume.replicas[index].clone();
    open_to(status, asker, Relocation { volume: name.to_owned(), from, to })
}

/// Begins a move to a given disk.
pub(super) fn open_to(
    status: &StatusReply,
    asker: Asker<'_>,
    job: Relocation,
) -> Result<Opening, Refusal> {
    let (state, Relocation { volume: name, from, to }) = (&status.state, &job);
    let mut volume = named::volume(&state.cib, name)?.clone();
    unclaimed(state, &[name])?;
    may_leave(status, &volume, &from.node)?;
    let away = status.nodes.get(&to.node).is_none_or(|line| !line.online);
    let away = away.then(|| "it is not online".to_owned());
    if let Some(why) = away.or_else(|| banned(&state.cib, name).remove(&to.node)) {
        let why = format!("{} cannot take a replica of {name}: {why}", to.node);
        return Err(Refusal::new(Code::NoPlace, why).about(name).remedy("crm status"));
    }
    volume.replicas.push(to.clone());
    let no_room = volume.replicas.len() > REPLICAS_MAX || !state.has_ids();
    if !good(status, name, &from.node) && (has_failed(status, name, from) || no_room) {
        volume.replicas.retain(|replica| replica != from);
    } else if holds_up(status, &volume, &from.node) {
        volume.far.insert(from.node.clone());
    }
    let cib = followed(state, &volume);
    placing::room(state, &cib)?;
    let mut changes = vec![asker.commit(state, cib)];
    // Only a file moves a replica to a plain disk.
    changes.extend(only_if_blank(state, name, to));
    Ok(Opening { task: Task::MoveReplica(job), step: Step::Copy, changes })
}

/// Ends a job without one of its two replicas. `None`: both stay.
fn without(
    at: At<'_>,
    volume: &Volume,
    gone: Option<&Replica>,
    job: &Relocation,
    end: End,
) -> Advance {
    let as_it_is =
        keep_majority(at.seen.status, volume, job, gone).filter(|_| end != End::Finished);
    let mut rest = volume.clone();
    if as_it_is.is_none() {
        rest.replicas.retain(|replica| Some(replica) != gone);
        rest.far.retain(|node| *node != job.from.node && *node != job.to.node);
    }
    let mut cib = followed(at.state(), &rest);
    let spare = has_spare_instance(&cib, &volume.name);
    if at.job.progress.step == Step::Move {
        lift_ban(&mut cib, job);
    }
    let commit = (cib != *at.state().cib).then(|| at.commit(cib, "ended"));
    if let Some(note) = as_it_is {
        return at.end(End::Failed).with(commit).saying(note);
    }
    let step = if spare && end != End::Failed { at.to(Step::Release) } else { at.end(end) };
    step.with(commit).with(gone.and_then(|gone| kept::release(at.seen.status, gone)))
}

/// Takes the new replica back, unless it is in use, or has become one of too few good copies.
fn undo(at: At<'_>, volume: &Volume, job: &Relocation) -> Advance {
    let (name, new) = (&volume.name, &job.to.node);
    let is_good = |node: &String| good(at.seen.status, name, node);
    if is_primary(at.seen.status, name, new) || is_user(at.seen.status, volume, new) {
        return without(at, volume, None, job, End::Failed).saying(format!(
            "the new replica on {new} stays, because it is in use; to remove one: \
             crm volume remove-replica {name} NODE"
        ));
    }
    let mut counted = volume.near().chain([&job.from]);
    let recorded = at.state().up_to_date(name);
    let needed = is_good(new) || recorded.iter().eq([new]);
    match counted.find(|r| r.node != *new && !is_good(&r.node)).filter(|_| needed) {
        None => without(at, volume, Some(&job.to), job, End::Undone),
        Some(Replica { node, .. }) => without(at, volume, None, job, End::Failed).saying(format!(
            "the new replica on {new} stays, because the one on {node} is not up to date and \
             online; to remove one: crm volume remove-replica {name} NODE"
        )),
    }
}

/// Returns why a node refuses its new replica. No `replace` helps one that is then `taken_back`.
fn refusal_of(
    status: &StatusReply,
    volume: &Volume,
    to: &Replica,
    taken_back: bool,
) -> Option<Refusal> {
    let no = acceptance(status, &Volume { replicas: vec![to.clone()], ..volume.clone() }).err()?;
    if no.code != Code::DataLoss || !taken_back {
        return Some(no);
    }
    let add =
        format!("crm volume add-replica {} {}:{} --force --wait", volume.name, to.node, to.disk);
    Some(no.remedy(format!("if what it holds may go: {add}; then remove the old replica")))
}

/// Returns why the new replica counts as lost.
fn loss_of(status: &StatusReply, Relocation { volume, from, to }: &Relocation) -> Option<Refusal> {
    let node = &to.node;
    if !is_alive(status, node) {
        // A node is drained to be switched off for a while. Only a rebuild cannot wait for that.
        let is_awaited = status.state.in_standby(node)
            && replicas::is_far(status, volume, node)
            && good(status, volume, &from.node);
        let why = format!("{node} is not online");
        return (!is_awaited).then(|| Refusal::new(Code::Unavailable, why));
    }
    let why = replicas::of(status, volume, node).filter(ReplicaReport::lacks_disk)?.problem?;
    Some(Refusal::new(Code::Disk, format!("{node}: {why}")).about(volume))
}

/// Waits, and says once for what. A new replica that is in use can neither leave nor become far.
fn await_end_of_use(at: At<'_>, Relocation { volume, to, .. }: &Relocation) -> Next {
    let node = &to.node;
    let note =
        format!("the new disk has failed: stop what uses {volume} on {node}, to end this job");
    match at.job.progress.notes.contains(&note) {
        true => Next::Wait,
        false => Next::Go(at.to(at.job.progress.step).saying(note)),
    }
}

/// Returns the step that removes the old replica.
fn finish(at: At<'_>, volume: &Volume, job: &Relocation) -> Advance {
    let name = &volume.name;
    let (from, to) = (&job.from.node, &job.to.node);
    let said = format!("the replica of {name} has moved from {from} to {to}");
    let done = without(at, volume, Some(&job.from), job, End::Finished).saying(said);
    let behind = companions(&at.state().cib, name).filter(|other| !other.is_on(to));
    behind.fold(done, |done, Volume { name: other, .. }| {
        done.saying(format!(
            "warning: its service cannot run on {to} without {other}: \
             crm volume move {other} {from} {to}"
        ))
    })
}

pub(super) fn next(at: At<'_>, job: &Relocation) -> Next {
    let (status, Relocation { volume: name, from, to }) = (at.seen.status, job);
    if at.job.progress.step == Step::Release {
        return trim(at, name);
    }
    let failed = || at.end(End::Failed).with(unban(at, job));
    let Some(volume) = at.state().cib.volume(name).filter(|v| v.replicas.contains(to)) else {
        let why = format!("somebody has removed the new replica of {name}");
        return Next::Go(failed().because(Refusal::new(Code::Cancelled, why)));
    };
    if at.job.progress.trouble.is_some() {
        // A step was refused. Both replicas stay.
        return Next::Go(without(at, volume, None, job, End::Failed));
    }
    let stays = volume.replicas.contains(from);
    let give_up = |trouble: Refusal| {
        let last = if stays { undo(at, volume, job) } else { failed() };
        Next::Go(last.because(trouble))
    };
    if let Some(trouble) = at.cancelled().or_else(|| refusal_of(status, volume, to, stays)) {
        return give_up(trouble);
    }
    if let Some(step) = give_back(at, job) {
        return step.map_or_else(give_up, Next::Go);
    }
    // This begins the step again, so the time below counts from the loss of the new replica.
    if stays && let Some(step) = change_distance(at, volume, job) {
        return Next::Go(step);
    }
    // A node that uses the volume stays near without its disk, and a client waits only 30 s.
    let is_urgent = stays && is_alive(status, &to.node) && is_missed(status, volume, &to.node);
    let patience_ms = if is_urgent { RECONNECT_MS } else { AWAY_MS };
    if let Some(trouble) = loss_of(status, job).filter(|_| at.age_ms() > patience_ms) {
        let is_held = stays && is_user(status, volume, &to.node);
        return if is_held { await_end_of_use(at, job) } else { give_up(trouble) };
    }
    // A good replica leaves only when all that stay are good.
    let counts = stays && good(status, name, &from.node);
    let mut needed = volume.near().filter(|r| counts && *r != from).chain([to]);
    if let Some(Replica { node, .. }) = needed.find(|r| !good(status, name, &r.node)) {
        if is_alive(status, node) || !good(status, name, &to.node) || at.age_ms() <= AWAY_MS {
            return Next::Wait;
        }
        let why = format!("{node} is not online, so {name} keeps its replica on {}", from.node);
        let remedy = format!("when it is in sync: crm volume remove-replica {name} {}", from.node);
        let trouble = Refusal::new(Code::Unavailable, why).remedy(remedy);
        return Next::Go(without(at, volume, None, job, End::Failed).because(trouble));
    }
    if stays && (changes_server(status, name, &from.node) || is_about_to_serve(at, job)) {
        return Next::Wait;
    }
    if !stays || !(is_primary(status, name, &from.node) || is_user(status, volume, &from.node)) {
        // The demotion may be over while the services have yet to start elsewhere.
        if at.job.progress.step == Step::Move && !at.seen.idle && at.age_ms() <= LEAVE_MS {
            return Next::Wait;
        }
        return Next::Go(finish(at, volume, job));
    }
    let in_use =
        Refusal::new(Code::InUse, format!("{name} is in use on {}", from.node)).about(name);
    match (runner(&at.state().cib, name), at.job.progress.step) {
        (_, Step::Copy) if !at.seen.idle => Next::Wait,
        (Some(resource), Step::Copy) => move_away(at, resource).map_or_else(give_up, Next::Go),
        (None, Step::Copy) => Next::Go(at.to(Step::Move)),
        _ if at.age_ms() <= LEAVE_MS => Next::Wait,
        _ => give_up(in_use),
    }
}
