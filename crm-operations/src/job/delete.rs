//! `crm delete`: stops a service in its order, and then deletes its resources, constraints and
//! volumes in one change.

use super::definition::FOLLOW_MS;
use super::unmanaged;
use crate::named::{self, users};
use crate::record::work::Work;
use crate::record::{Asker, At, Next, Opening, active_on, hold};
use crate::status::replicas;
use crate::storage::kept;
use crm_core::cib::{Cib, Constraint, NvSet, Primitive, Replica, Resource, Score, Volume, pool_of};
use crm_core::operation::{Doomed, End, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::storage::StorageEntry;
use crm_core::store::{Command, State};
use crm_core::text::deleted;
use std::collections::BTreeSet;

/// What belongs to a service.
#[derive(Debug)]
pub struct Parts<'a> {
    /// The service, and the resources of the volumes and of OCFS2 that only it uses.
    pub resources: Vec<&'a str>,
    /// The volumes of these resources.
    pub volumes: Vec<&'a Volume>,
    /// The configuration without all of that.
    pub rest: Cib,
}

/// Returns what `crm delete` deletes.
///
/// # Errors
/// There is no such service, or it is a part of another one.
pub fn parts<'a>(cib: &'a Cib, service: &'a str) -> Result<Parts<'a>, Refusal> {
    named::resource(cib, service)?;
    let top = |id: &'a str| cib.top_of(id).map_or(id, Resource::id);
    let part_of = |whole: &str, how: &str| {
        let why = format!("`{service}` is {how} `{whole}`");
        let remedy =
            format!("crm delete {whole}; to delete only this part: crm configure delete {service}");
        Err(Refusal::new(Code::InUse, why).about(service).remedy(remedy))
    };
    if top(service) != service {
        return part_of(top(service), "a part of");
    }
    let linked = |id: &str| users(cib, id);
    let (mut resources, mut volumes) = (vec![service], Vec::new());
    for (volume, manager) in named::managers(cib) {
        let (disk, users) = (top(manager), linked(top(manager)));
        if disk == service
            && let Some(user) = users.first()
        {
            return part_of(user, "the volume of");
        }
        let is_only_user = users.iter().all(|user| *user == service);
        if disk == service
            || is_only_user && runs_on(cib, service, disk) && !may_serve_another(cib, service, disk)
        {
            resources.extend((!resources.contains(&disk)).then_some(disk));
            volumes.extend(cib.volume(volume));
        }
    }
    // Shared file systems have o2cb and the NFS server in common. These go with the last of them.
    if volumes.iter().any(|volume| volume.options.several_writers()) {
        for id in linked(service) {
            let common = matches!(cib.resource(id), Some(Resource::Clone(clone))
                if matches!(&*clone.child, Resource::Primitive(p)
                    if matches!(p.agent.kind.as_str(), "o2cb" | "nfsserver")));
            if common && !resources.contains(&id) && linked(id).iter().all(|user| *user == service)
            {
                resources.push(id);
            }
        }
    }
    let disks = named::guests(cib).into_iter().filter(|(_, guest)| top(guest) == service);
    let is_own = |volume: &&Volume| !is_named_outside(cib, volume, &[service]);
    volumes.extend(disks.filter_map(|(disk, _)| cib.volume(disk)).filter(is_own));
    let rest = without(cib, &resources, &volumes)?;
    keep_nfs_server(cib, &rest, service)?;
    Ok(Parts { resources, volumes, rest })
}

/// Returns whether a resource, group or clone that is no part of `own` names the device of a
/// volume.
fn is_named_outside(cib: &Cib, volume: &Volume, own: &[&str]) -> bool {
    cib.sets().into_iter().any(|(id, _, set)| {
        named::opens(set, volume) && cib.top_of(id).is_some_and(|top| !own.contains(&top.id()))
    })
}

/// Returns the outermost resources that colocations and orders tie to this one, at any distance.
fn tied_to<'a>(cib: &'a Cib, id: &'a str) -> BTreeSet<&'a str> {
    let tops = |c: &'a Constraint| {
        Vec::from_iter(c.resources().into_iter().filter_map(|id| cib.top_of(id)).map(Resource::id))
    };
    let ties = cib.constraints.iter().filter(|c| !matches!(c, Constraint::Location(_)));
    let ties = Vec::from_iter(ties.map(tops));
    let mut tied = BTreeSet::new();
    let mut next = vec![id];
    while let Some(id) = next.pop() {
        let near = ties.iter().filter(|ids| ids.contains(&id)).flatten().copied();
        next.extend(near.filter(|other| tied.insert(*other)));
    }
    tied
}

/// Returns whether another resource may use a volume of `disk` without a constraint on it. It names
/// the device. Or it is tied to the service, at any distance, and may find the disk in another way.
/// If the service does not name each device itself, that holds for each resource.
fn may_serve_another(cib: &Cib, service: &str, disk: &str) -> bool {
    let top = |id: &str| cib.top_of(id).map(Resource::id);
    let managers = named::managers(cib);
    let managed = managers.iter().filter(|(_, id)| top(id) == Some(disk));
    let volumes = Vec::from_iter(managed.filter_map(|(name, _)| cib.volume(name)));
    let tied = tied_to(cib, service);
    let all = cib.primitives();
    let is_user = volumes.iter().all(|volume| {
        all.iter().any(|p| top(&p.id) == Some(service) && named::opens(&p.params, volume))
    });
    let may_find_it = |p: &Primitive| {
        let needs_a_disk = matches!(
            p.agent.kind.as_str(),
            "Filesystem" | "LVM" | "LVM-activate" | "ZFS" | "crypt"
        );
        // A device under a rule does not say which disk it takes elsewhere.
        let usual = NvSet::from_iter(p.params.pairs.iter().cloned());
        let names_a_volume = cib.volumes.iter().any(|volume| named::opens(&usual, volume));
        (!is_user || needs_a_disk && !names_a_volume) && managers.iter().all(|(_, id)| *id != p.id)
    };
    volumes.iter().any(|volume| is_named_outside(cib, volume, &[service, disk]))
        || all.iter().any(|p| {
            let other = top(&p.id).filter(|id| ![service, disk].contains(id));
            other.is_some_and(|id| tied.contains(id) && may_find_it(p))
        })
}

/// Returns whether a service follows `disk` and has to run with it, and `disk` has nothing but
/// volumes. Any other constraint may tie it to the data of another service.
fn runs_on(cib: &Cib, service: &str, disk: &str) -> bool {
    let is_in = |id: &str, whole: &str| cib.top_of(id).is_some_and(|top| top.id() == whole);
    let managers = named::managers(cib);
    let has_only_volumes = |whole: &str| {
        let mut own = cib.primitives().into_iter().filter(|one| is_in(&one.id, whole));
        own.all(|one| managers.iter().any(|(_, id)| *id == one.id))
    };
    let names = |c: &Constraint, whole| c.resources().into_iter().any(|id| is_in(id, whole));
    let mut ties = cib.constraints.iter().filter(|c| names(c, service) && names(c, disk));
    let binds = |c: &Constraint| matches!(c, Constraint::Colocation(c) if c.score == Score::INF);
    let follows = |constraint: &Constraint| match constraint {
        Constraint::Colocation(c) => is_in(&c.rsc, service),
        Constraint::Order(order) => !is_in(&order.then, disk),
        Constraint::Location(_) => false,
    };
    ties.clone().any(binds)
        && ties.any(follows)
        && has_only_volumes(disk)
        && !has_only_volumes(service)
}

/// Refuses to delete an NFS server that other shares wait for.
fn keep_nfs_server(cib: &Cib, rest: &Cib, service: &str) -> Result<(), Refusal> {
    let is =
        |cib: &Cib, id: &str, kind: &str| cib.primitive(id).is_some_and(|p| p.agent.kind == kind);
    let shares = cib.constraints.iter().filter_map(|constraint| {
        let Constraint::Order(order) = constraint else { return None };
        let lost = is(cib, &order.first, "nfsserver") && rest.primitive(&order.first).is_none();
        rest.top_of(&order.then).filter(|_| lost && is(rest, &order.then, "exportfs"))
    });
    let shares = Vec::from_iter(shares.map(Resource::id));
    if shares.is_empty() {
        return Ok(());
    }
    let why = format!("`{service}` has the NFS server of `{}`", shares.join("`, `"));
    let remedy = format!("first: crm delete {}", shares.join("; crm delete "));
    Err(Refusal::new(Code::InUse, why).about(service).remedy(remedy))
}

/// Returns the entry that deletes a volume without a resource, and frees its disks in pools.
///
/// # Errors
/// There is no such volume, or a resource manages or uses it.
pub fn deletion(state: &State, asker: Asker<'_>, name: &str) -> Result<Command, Refusal> {
    let volume = named::volume(&state.cib, name)?;
    if let Some(id) = named::owner(&state.cib, name) {
        let why = format!("the resource `{id}` manages `{name}`");
        return Err(Refusal::new(Code::InUse, why).about(name).remedy("crm delete SERVICE"));
    }
    let mut sets = state.cib.sets().into_iter().filter(|_| volume.options.auto_promote());
    if let Some((id, ..)) = sets.find(|(_, _, set)| named::opens(set, volume)) {
        let why = format!("the resource `{id}` has its data on `{name}`");
        let remedy = "first delete that resource, or give it another device";
        return Err(Refusal::new(Code::InUse, why).about(name).remedy(remedy));
    }
    let commit = asker.commit(state, without(&state.cib, &[], &[volume])?);
    let disks = kept::of_volume(state, volume);
    let free = (!disks.is_empty()).then_some(Command::Storage(StorageEntry::Free(disks)));
    Ok(Command::All([commit].into_iter().chain(free).collect()))
}

fn without(cib: &Cib, resources: &[&str], volumes: &[&Volume]) -> Result<Cib, Refusal> {
    let mut ids = Vec::new();
    for id in resources.iter().filter(|id| cib.resource(id).is_some()) {
        let inner = Cib { resources: Vec::from_iter(cib.resource(id).cloned()), ..Cib::default() };
        ids.extend(inner.resource_ids());
    }
    let mut rest = deleted(cib, &ids).map_err(|why| Refusal::new(Code::Invalid, why))?;
    rest.volumes.retain(|volume| {
        volumes.iter().all(|gone| gone.day0 != volume.day0 || gone.name != volume.name)
    });
    Ok(rest)
}

pub(super) fn open(
    status: &StatusReply,
    asker: Asker<'_>,
    service: &str,
    wipe: bool,
    force: bool,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    let Parts { resources, volumes, .. } = parts(&state.cib, service)?;
    if let Some(volume) = volumes.first().filter(|_| !force) {
        let all = volumes.iter().map(|one| format!("the volume {} with its data", one.name));
        let why = format!("this would delete {}", Vec::from_iter(all).join(", and "));
        let remedy = format!("if that is meant: crm delete {service} --force");
        return Err(Refusal::new(Code::DataLoss, why).about(&volume.name).remedy(remedy));
    }
    unmanaged::may_stop(status, &resources)?;
    // A disk that its node has never accepted holds something else.
    let used = |volume: &Volume, replica: &Replica| {
        state
            .replicas
            .get(&volume.name)
            .is_some_and(|known| known.disks.contains_key(&replica.node))
            && replicas::of(status, &volume.name, &replica.node)
                .is_none_or(|report| !report.refused)
    };
    let disks = volumes.iter().flat_map(|v| v.replicas.iter().filter(|r| wipe && used(v, r)));
    let (held, stop) = hold(&state.cib, asker, &resources);
    let doomed = Doomed {
        held,
        primitives: resources.iter().flat_map(|id| named::primitives(&state.cib, id)).collect(),
        wipe: disks.cloned().collect(),
        volumes: volumes.into_iter().cloned().collect(),
    };
    Ok(Opening { task: Task::Delete(doomed), step: Step::Stop, changes: vec![stop] })
}

pub(super) fn next(at: At<'_>, doomed: &Doomed) -> Next {
    let undone = || at.end(End::Undone).with(at.release(&doomed.held));
    match at.job.progress.step {
        Step::Stop => {}
        Step::Start => return Next::Go(undone()),
        _ => return release(at, &doomed.volumes, &doomed.wipe, End::Finished),
    }
    let cib = &at.state().cib;
    let resources: Vec<&str> = doomed.held.iter().map(|held| held.resource.as_str()).collect();
    let rest = without(cib, &resources, &Vec::from_iter(&doomed.volumes)).and_then(|rest| {
        let used =
            doomed.volumes.iter().find_map(|v| Some((&v.name, named::owner(&rest, &v.name)?)));
        let Some((volume, id)) = used else { return Ok(rest) };
        Err(Refusal::new(Code::InUse, format!("the volume {volume} stays: {id} uses it"))
            .about(volume))
    });
    // Resources that are deleted already cannot be started again, so their job waits for a repair.
    let stopped = || match resources.is_empty() {
        true => Ok(doomed.primitives.iter().all(|id| active_on(at.state(), id).is_empty())),
        false => at.stopped(&doomed.primitives),
    };
    match at.cancelled().map_or(rest, Err).and_then(|rest| Ok(stopped()?.then_some(rest))) {
        Err(trouble) => Next::Go(undone().because(trouble)),
        Ok(None) => Next::Wait,
        Ok(Some(rest)) => {
            let volumes = doomed.volumes.iter().map(|volume| format!("the volume {}", volume.name));
            let names: Vec<String> =
                resources.iter().map(|id| (*id).to_owned()).chain(volumes).collect();
            let step = at.to(Step::Release).saying(format!("deleted: {}", names.join(", ")));
            let present = doomed.volumes.iter().filter_map(|old| {
                cib.volume(&old.name).filter(|_| rest.volume(&old.name).is_none())
            });
            let disks = Vec::from_iter(present.flat_map(|v| kept::of_volume(at.state(), v)));
            // Without `--wipe` the disks stay for a day, so that the service can come back. Those
            // of a volume that a file has left out stay until a person names them.
            let entry = if disks.is_empty() || resources.is_empty() {
                None
            } else if doomed.wipe.is_empty() {
                at.state().has_ids().then_some(StorageEntry::Abandon(disks))
            } else {
                Some(StorageEntry::Free(disks))
            };
            Next::Go(step.with([at.commit(rest, "deleted")]).with(entry.map(Command::Storage)))
        }
    }
}

/// Waits until the nodes have released the disks of deleted volumes, and then wipes some of them.
pub(super) fn release(at: At<'_>, volumes: &[Volume], wipe: &[Replica], end: End) -> Next {
    let (status, cib) = (at.seen.status, &at.state().cib);
    let holds = |volume: &Volume, node: &str| {
        cib.volume(&volume.name).is_none() && replicas::of(status, &volume.name, node).is_some()
    };
    let Step::Wipe(index) = at.job.progress.step else {
        let held =
            volumes.iter().any(|v| replicas::living(status, v).iter().any(|node| holds(v, node)));
        return match held {
            true if at.age_ms() <= FOLLOW_MS => Next::Wait,
            true => Next::Go(at.end(end).saying("some nodes have not released their disk yet")),
            false if wipe.is_empty() => Next::Go(at.end(end)),
            false => Next::Go(at.to(Step::Wipe(0))),
        };
    };
    match wipe.get(index) {
        None => Next::Go(at.end(end)),
        Some(disk)
            if cib.volumes.iter().any(|volume| volume.replicas.contains(disk))
                || pool_of(&cib.pools, &disk.node, &disk.disk).is_some() =>
        {
            Next::Go(at.to(Step::Wipe(index + 1)))
        }
        Some(Replica { node, disk }) => Next::Work(Work::wipe(node, disk)),
    }
}
