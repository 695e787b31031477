//! `crm volume replace`, `add-replica`, `remove-replica`, `invalidate` and `resize`: change a
//! volume, and see to it that the nodes follow.

use super::copies::{is_identified, keeps_a_copy, may_invalidate, may_overwrite};
use super::definition::{FOLLOW_MS, acceptance, with_volume};
use super::following::{followed, trim};
use crate::admission::wishes::keeps_primary;
use crate::admission::{Facts, newest, source};
use crate::drafts::receiving;
use crate::named;
use crate::record::work::Work;
use crate::record::{Advance, Asker, At, Next, Opening, active_on};
use crate::status::replicas::of;
use crate::storage::kept;
use crm_core::cib::{Replica, Volume, pool_of, show_size};
use crm_core::operation::{End, Job, Resize, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::refused_size;
use crm_core::report::{DiskState, FoundReplica, StatusReply};
use crm_core::storage::{DUE, DiskId, Made, PoolDisk};
use crm_core::store::{Command, Decision};

/// How long a node may go on to report a refusal that no longer holds, in milliseconds.
pub(super) const PATIENCE_MS: u64 = 5000;
/// How long the pools and replicas may take to grow, in milliseconds.
const GROW_MS: u64 = 300_000;

/// Waits until the nodes have taken a volume, then makes the step `then`.
fn accepted(at: At<'_>, volume: &Volume, stale: bool, then: impl FnOnce() -> Advance) -> Next {
    Next::Go(match acceptance(at.seen.status, volume) {
        // A replica that runs takes another disk as soon as it has met a good peer.
        Err(no) if (stale || no.code == Code::InUse) && at.age_ms() < PATIENCE_MS => {
            return Next::Wait;
        }
        Err(refusal) => at.end(End::Failed).because(refusal),
        Ok(true) => then(),
        Ok(false) if at.age_ms() <= FOLLOW_MS => return Next::Wait,
        Ok(false) => then().saying("some nodes have not answered yet: see `crm volume status`"),
    })
}

/// Checks the place of a replica that is to join those of `volume`.
fn fits(
    status: &StatusReply,
    volume: &Volume,
    new: &Replica,
    facts: &mut Facts<'_>,
) -> Result<(), Refusal> {
    if status.state.is_witness(&new.node) {
        let why = format!("{} is a witness, and cannot have a replica", new.node);
        return Err(Refusal::new(Code::Invalid, why).about(&new.node));
    }
    named::node(&status.state.cib, &new.node)?;
    if named::replica(volume, &new.node).is_ok() {
        let why = format!("{} has a replica on {} already", volume.name, new.node);
        return Err(Refusal::new(Code::Invalid, why).about(&new.node));
    }
    if !facts.force {
        kept::refuse_other(&status.state, &volume.name, new)?;
        let wanted = Volume { replicas: vec![new.clone()], ..volume.clone() };
        source::keep_deleted(&status.state, &[wanted], facts.inspect)?;
    }
    newest::new_disk(status, &volume.name, new, facts.inspect)
}

pub(super) fn add(
    status: &StatusReply,
    asker: Asker<'_>,
    name: String,
    (new, far): (Replica, bool),
    facts: &mut Facts<'_>,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    let mut volume = named::volume(&state.cib, &name)?.clone();
    fits(status, &volume, &new, facts)?;
    let take = (facts.force && is_identified(status, &new)).then(|| Command::DecideReplica {
        volume: name.clone(),
        node: new.node.clone(),
        decision: Decision::Take,
    });
    let task = Task::Replace { volume: name, node: new.node.clone(), stale: facts.force };
    volume.far.extend(far.then(|| new.node.clone()));
    volume.replicas.push(new);
    let mut changes = vec![asker.commit(state, followed(state, &volume))];
    changes.extend(take);
    Ok(Opening { task, step: Step::Attach, changes })
}

/// Checks that a node can do without its replica, and the volume without that node.
pub(super) fn may_leave(status: &StatusReply, name: &str, node: &str) -> Result<(), Refusal> {
    keeps_a_copy(status, name, node)?;
    if status.nodes.get(node).is_some_and(|line| line.alive) {
        keeps_primary(&status.state, &status.state.cib, name, node)?;
    }
    Ok(())
}

pub(super) fn remove(
    status: &StatusReply,
    asker: Asker<'_>,
    name: String,
    node: String,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    let mut volume = named::volume(&state.cib, &name)?.clone();
    let gone = volume.replicas.remove(named::replica(&volume, &node)?);
    volume.far.remove(&node);
    if volume.replicas.is_empty() {
        let why = format!("{node} has the only replica of {name}");
        let remedy = format!(
            "crm volume move {name} {node}; only if its data may go: crm volume delete {name}"
        );
        return Err(Refusal::new(Code::DataLoss, why).about(&name).about(&node).remedy(remedy));
    }
    may_leave(status, &name, &node)?;
    let mut changes = vec![asker.commit(state, followed(state, &volume))];
    changes.extend(kept::release_later(status, &gone));
    Ok(Opening { task: Task::RemoveReplica { volume: name, node }, step: Step::Release, changes })
}

/// The disk is in use until the node has taken the replica down.
pub(super) fn removing(at: At<'_>, name: &str, node: &str) -> Next {
    let status = at.seen.status;
    let alive = status.nodes.get(node).is_some_and(|line| line.alive);
    let note = match of(status, name, node).filter(|_| alive) {
        None => "",
        Some(_) if at.age_ms() <= FOLLOW_MS => return Next::Wait,
        Some(_) => "; the node still uses the disk",
    };
    let mut said = format!("{name} has no replica on {node} any more{note}");
    let state = at.state();
    let due = |on: &str, _: &str, disk: &PoolDisk| {
        on == node && disk.purpose == DUE && disk.volume == name
    };
    let disks = kept::select(state, due);
    let awaited = |(node, path): &DiskId| state.awaited_proof(state.storage.disk(node, path)?);
    if let Some(last) = disks.iter().find_map(awaited) {
        if alive && at.age_ms() <= FOLLOW_MS {
            return Next::Wait;
        }
        said = format!("{said}; its disk is kept until {last} has verified the last replica");
    } else if !disks.iter().all(|(node, path)| kept::may_go(status, node, path)) {
        said += "; its disk is kept, because it may have the last good copy: crm pool status";
    }
    let next = trim(at, name);
    let Next::Go(end) = next else { return next };
    Next::Go(end.with(kept::reclaim(status, disks).map(Command::Storage)).saying(said))
}

pub(super) fn invalidate(
    status: &StatusReply,
    volume: String,
    node: String,
) -> Result<Opening, Refusal> {
    may_invalidate(status, &volume, &node)?;
    let decision = Decision::GiveUp;
    let changes =
        vec![Command::DecideReplica { volume: volume.clone(), node: node.clone(), decision }];
    Ok(Opening { task: Task::Replace { volume, node, stale: false }, step: Step::Attach, changes })
}

/// The arguments of a replacement.
pub(super) struct Swap {
    pub(super) volume: String,
    pub(super) node: String,
    pub(super) with: Option<Replica>,
}

/// Refuses another disk for a replica that runs. It would go on with its old disk, and take the
/// blank one at its next start, when it may be the only good copy.
fn may_swap(
    status: &StatusReply,
    name: &str,
    Replica { node, disk }: &Replica,
) -> Result<(), Refusal> {
    let alive = status.nodes.get(node).is_some_and(|line| line.alive);
    let report = of(status, name, node).filter(|r| alive && r.disk != DiskState::Diskless);
    let again = format!("crm volume replace {name} {node} --with {node}:{disk}");
    let runs_here = |id: &str| {
        let nodes = active_on(&status.state, id);
        // It counts for the others as soon as it is up, and its start may go on for seconds.
        let is_up = report.as_ref().is_some_and(|r| r.path.is_some());
        nodes.contains(&node.as_str())
            || is_up && !nodes.is_empty() && !status.state.in_standby(node)
    };
    let remedy = match named::manager(&status.state.cib, name) {
        Some(id) if report.is_some() && runs_here(id) => {
            format!("crm node standby {node} --wait && {again} && crm node online {node}")
        }
        None if report.is_some_and(|r| r.primary) => {
            let volume = status.state.cib.volume(name).filter(|it| it.options.has_leases());
            let user = volume.and_then(|it| status.state.user_of(it)).unwrap_or(node);
            match volume.is_some_and(|it| it.options.auto_promote()) {
                true => format!("stop what uses it on {user}, then: {again}"),
                false => format!("on {user}: crm volume demote {name} && {again}"),
            }
        }
        Some(_) | None => return Ok(()),
    };
    let why =
        format!("{name} is in use on {node}, so it cannot take another disk; nothing was changed");
    Err(Refusal::new(Code::InUse, why).about(name).about(node).remedy(remedy))
}

/// Refuses to overwrite an added disk with a whole copy while no good replica can fill it again.
fn keeps_added_copy(
    status: &StatusReply,
    volume: &Volume,
    on: &Replica,
    facts: &mut Facts<'_>,
) -> Result<(), Refusal> {
    let known = status.state.replicas.get(&volume.name);
    let is_whole = |found: FoundReplica| found.day0 == volume.day0 && found.consistent;
    if known.is_some_and(|known| known.added.contains_key(&on.node))
        && (facts.inspect)(on).is_ok_and(|disk| disk.replica.is_some_and(is_whole))
    {
        let name = &volume.name;
        let Replica { node, disk } = on;
        return may_invalidate(status, name, node).map_err(|no| match no.code {
            Code::DataLoss => no.remedy(format!(
                "start a good replica. If none is left, go on with this disk: `crm volume remove-replica {name} {node}`, `crm volume add-replica {name} {node}:{disk}`, and there `crm volume promote {name} --force`"
            )),
            _ => no,
        });
    }
    Ok(())
}

pub(super) fn replace(
    status: &StatusReply,
    asker: Asker<'_>,
    swap: Swap,
    facts: &mut Facts<'_>,
) -> Result<Opening, Refusal> {
    let (state, Swap { volume: name, node, with }) = (&status.state, swap);
    let mut volume = named::volume(&state.cib, &name)?.clone();
    let index = named::replica(&volume, &node)?;
    // For a replica in use, the decision would wait until it is stopped and then discard its data.
    let other = with.as_ref().is_some_and(|new| *new != volume.replicas[index]);
    let take = facts.force && (other || newest::may_take(status, &name, &node, facts.inspect)?);
    let target = with.as_ref().unwrap_or(&volume.replicas[index]);
    if take && other {
        // It may be another name of the same disk.
        newest::may_do_without(state, &volume, &node, facts.inspect)?;
    }
    if take {
        may_overwrite(status, &name, &node)?;
        keeps_added_copy(status, &volume, target, facts)?;
        source::keep_disk(state, &volume, target, facts.inspect)?;
    }
    if take && !is_identified(status, target) {
        let Replica { node, disk } = target;
        let why =
            format!("nothing was changed: {node} is away, and {disk} may be any disk at its boot");
        let remedy =
            format!("start {node}; a blank disk needs no --force: crm volume status {name}");
        return Err(Refusal::new(Code::DataLoss, why).about(&name).about(node).remedy(remedy));
    }
    let node = match with {
        None => node,
        Some(new) => {
            let old = volume.replicas.remove(index);
            fits(status, &volume, &new, facts)?;
            if old.node == new.node && old.disk != new.disk {
                may_swap(status, &name, &new)?;
            }
            // A disk outside the pools may be a copy of the old one. The admission looks at it.
            let blank = pool_of(&state.cib.pools, &new.node, &new.disk).is_some();
            if old.node != new.node {
                may_leave(status, &name, &old.node)?;
            } else if blank && old.disk != new.disk {
                keeps_a_copy(status, &name, &old.node)?;
            }
            if volume.far.remove(&old.node) {
                volume.far.insert(new.node.clone());
            }
            volume.replicas.insert(index, new.clone());
            new.node
        }
    };
    let report = of(status, &name, &node);
    let stale = take || report.as_ref().is_some_and(|report| report.refused);
    let alive = status.nodes.get(&node).is_some_and(|line| line.alive);
    // A new disk may be in the place of a failed one, and has to be opened.
    let failed = !take && alive && report.is_some_and(|report| report.disk == DiskState::Diskless);
    let mut changes = vec![asker.commit(state, followed(state, &volume))];
    changes.extend(take.then(|| Command::DecideReplica {
        volume: name.clone(),
        node: node.clone(),
        decision: Decision::Take,
    }));
    let step = if failed { Step::Reopen } else { Step::Attach };
    Ok(Opening { task: Task::Replace { volume: name, node, stale }, step, changes })
}

/// Returns whether a node that is online has neither taken its new disk, nor refused it.
fn tells_of_former_disk(status: &StatusReply, volume: &Volume) -> bool {
    volume.replicas.iter().any(|Replica { node, disk }| {
        // A replica that is busy has answered, and names the disk on which it goes on.
        let said = of(status, &volume.name, node).filter(|it| it.code.as_deref() != Some("busy"));
        status.nodes.get(node).is_some_and(|line| line.alive)
            && said.and_then(|report| report.path).is_some_and(|open| open != *disk)
    })
}

pub(super) fn replacing(at: At<'_>, name: &str, node: &str, stale: bool) -> Next {
    let state = at.state();
    let mut volume = match named::volume(&state.cib, name) {
        Ok(volume) => volume.clone(),
        Err(trouble) => return Next::Go(at.end(End::Failed).because(trouble)),
    };
    let done = || {
        let good = state.up_to_date(name);
        at.end(End::Finished).saying(if good.len() == 1 && good.contains(node) {
            format!("{node} keeps what is on this disk, and the other replicas of {name} copy it")
        } else if good.is_empty() {
            format!("no replica of {name} is up to date: see `crm volume status {name}`")
        } else if let Some(id) =
            named::manager(&state.cib, name).filter(|id| active_on(state, id).is_empty())
        {
            format!(
                "{name} is stopped, so nothing is copied to {node} yet, whatever `in sync` says: \
                 crm resource start {}",
                named::carrier(&state.cib, id)
            )
        } else if good.contains(node) {
            // It may have been the source of a copy that has ended already.
            format!("{name} uses this disk on {node}: see `crm volume status {name}`")
        } else {
            let sources = Vec::from_iter(good).join(" or ");
            format!("what {node} lacks of {name} is copied to it from {sources}")
        })
    };
    let report = of(at.seen.status, name, node).filter(|r| r.disk == DiskState::Diskless);
    let is_down = report.is_some();
    let problem = report.and_then(|report| report.problem);
    let ending = || {
        let trouble = |why| Refusal::new(Code::Disk, format!("{node}: {why}")).about(name);
        problem.as_ref().map_or_else(done, |why| at.end(End::Failed).because(trouble(why)))
    };
    match at.job.progress.step {
        Step::Reopen => Next::Work(Work::reopen(node, name)),
        Step::Attach => {
            // Another node may refuse its disk, too. That needs a decision of its own.
            volume.replicas.retain(|replica| replica.node == node);
            if at.age_ms() <= FOLLOW_MS && tells_of_former_disk(at.seen.status, &volume) {
                return Next::Wait;
            }
            // A start that has failed because of the disk is tried again.
            let failed = named::manager(&state.cib, name).filter(|id| {
                let history = state.status.nodes.get(node).and_then(|node| node.resources.get(*id));
                history.is_some_and(|history| history.fail_count > 0)
            });
            let again = |id: &str| Command::Cleanup {
                resource: Some(id.to_owned()),
                node: Some(node.to_owned()),
            };
            // Without a resource the replica starts at once, which ends its problem.
            let starts = named::manager(&state.cib, name).is_none()
                && at.seen.status.nodes.get(node).is_some_and(|line| line.alive);
            if starts && is_down && acceptance(at.seen.status, &volume).is_ok_and(|is| is) {
                return if at.age_ms() <= FOLLOW_MS { Next::Wait } else { Next::Go(ending()) };
            }
            accepted(at, &volume, stale, || {
                failed.map_or_else(done, |id| at.to(Step::Start).with([again(id)]))
            })
        }
        _ if !at.seen.idle && at.age_ms() <= FOLLOW_MS => Next::Wait,
        _ => Next::Go(ending()),
    }
}

/// Returns a node that has yet to enlarge its disk in a pool, and is away.
fn absent<'a>(status: &StatusReply, volume: &'a Volume, size: u64) -> Option<&'a str> {
    let small = |r: &&Replica| {
        let disk = status.state.storage.disk(&r.node, &r.disk);
        disk.is_some_and(|disk| matches!(disk.made, Made::For(holds) if holds < size))
    };
    let mut nodes = volume.replicas.iter().filter(small).map(|replica| replica.node.as_str());
    nodes.find(|node| status.nodes.get(*node).is_none_or(|line| !line.alive))
}

fn not_grown(name: &str, node: &str) -> Refusal {
    let why = format!("{name} cannot grow: {node} is not online, and has to enlarge its disk");
    let remedy = format!("start {node}; if it is lost for good: crm volume move {name} {node}");
    Refusal::new(Code::Unavailable, why).about(name).about(node).remedy(remedy)
}

/// Waits until all disks and replicas have the new size. If they do not get it, the volume goes
/// back to the size that its device still has.
fn growing(at: At<'_>, volume: &Volume, then: impl FnOnce() -> Advance) -> Next {
    let status = at.seen.status;
    let state = at.state();
    let name = &volume.name;
    let has = state.storage.usable_size(volume);
    let late = || {
        let why = format!("not all nodes have given {name} its new size in time");
        Refusal::new(Code::Unavailable, why).about(name).remedy(format!("crm volume status {name}"))
    };
    let away = absent(status, volume, volume.size_bytes).map(|node| not_grown(name, node));
    let trouble = match (acceptance(status, volume), away) {
        (Ok(true), _) if has == volume.size_bytes => return Next::Go(then()),
        (Err(trouble), _) | (_, Some(trouble)) => trouble,
        _ if at.age_ms() > GROW_MS => late(),
        _ => return Next::Wait,
    };
    if has == volume.size_bytes || !state.has_ids() {
        return Next::Go(at.end(End::Failed).because(trouble));
    }
    let back = with_volume(&state.cib, Volume { size_bytes: has, ..volume.clone() });
    let said = format!("{name} keeps its size of {}", show_size(has));
    Next::Go(at.end(End::Undone).because(trouble).saying(said).with([at.commit(back, "undone")]))
}

pub(super) fn resize(
    status: &StatusReply,
    asker: Asker<'_>,
    resize: Resize,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    let old = named::volume(&state.cib, &resize.volume)?;
    if let Some((job, ..)) = receiving(state, &old.name) {
        let why = format!("{} waits for a stream, which sets its size", old.name);
        let remedy = format!("resize it after that, or: crm job cancel {}", job.id);
        return Err(Refusal::new(Code::Busy, why).about(&old.name).remedy(remedy));
    }
    if let Some(no) = refused_size(state, old, resize.size_bytes) {
        return Err(Refusal::new(Code::Disk, no.why).about(&old.name).remedy(no.remedy));
    }
    if let Some(node) = absent(status, old, resize.size_bytes) {
        return Err(not_grown(&old.name, node));
    }
    let new = Volume { size_bytes: resize.size_bytes, ..old.clone() };
    let changes =
        Vec::from_iter((new != *old).then(|| asker.commit(state, with_volume(&state.cib, new))));
    Ok(Opening { task: Task::Resize(resize), step: Step::Attach, changes })
}

pub(super) fn resizing(at: At<'_>, resize: &Resize) -> Next {
    let (status, name) = (at.seen.status, &resize.volume);
    let volume = match named::volume(&at.state().cib, name) {
        Ok(volume) => volume,
        Err(trouble) => return Next::Go(at.end(End::Failed).because(trouble)),
    };
    let Some(program) = resize.grow.as_ref().filter(|_| at.job.progress.step == Step::Grow) else {
        let then = || if resize.grow.is_some() { at.to(Step::Grow) } else { at.end(End::Finished) };
        return growing(at, volume, then);
    };
    match crate::status::replicas::user(status, volume) {
        Some(node) => Next::Work(Work::grow(node, volume, program)),
        None => {
            Next::Go(grown(at.job, resize, Err("it is not mounted".to_owned()), at.seen.now_ms))
        }
    }
}

/// Returns the end of a job that has tried to grow a file system.
pub(super) fn grown(
    job: &Job,
    resize: &Resize,
    result: Result<(), String>,
    now_ms: u64,
) -> Advance {
    let Err(why) = result else { return Advance::end(job, End::Finished, now_ms) };
    let (name, size) = (&resize.volume, show_size(resize.size_bytes));
    let why = format!("{name} has {size}, but its file system has not grown: {why}");
    let remedy = format!("when that is mended: crm volume resize {name} {size} --grow-filesystem");
    Advance::end(job, End::Failed, now_ms)
        .because(Refusal::new(Code::Failed, why).about(name).remedy(remedy))
}
