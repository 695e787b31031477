//! Guards the volumes that a new configuration deletes, and the replicas that it makes far.

use super::Inspect;
use super::source::is_plain;
use crate::named::{guests, managers};
use crate::record::{Asker, active_on, begin, unclaimed};
use crm_core::cib::{Cib, Ports, Replica, Volume};
use crm_core::operation::{Doomed, Relocation, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::report;
use crm_core::storage::PoolDisk;
use crm_core::store::{Command, JobEntry, LEVEL_OF_JOBS, State};

/// By how many bytes a pool may round the size of a disk up.
const ROUNDING: u64 = 64 << 20;

/// Returns why a replica cannot become far: it is primary.
#[must_use]
pub fn refused_far(state: &State, cib: &Cib) -> Option<String> {
    let mut all = cib.volumes.iter().flat_map(|v| v.far.iter().map(move |node| (&v.name, node)));
    let (name, node) = all.find(|(name, node)| {
        state.cib.volume(name).is_some_and(|old| !old.far.contains(*node))
            && report(state, name, node).is_some_and(|report| report.primary)
    })?;
    Some(format!(
        "volume `{name}`: the replica on {node} cannot be far, because it is primary: move its \
         services first"
    ))
}

/// Refuses to delete a volume in use without `force`. Returns those whose resource is deleted, too,
/// and has not stopped yet.
pub(super) fn deleted_in_use(state: &State, cib: &Cib, force: bool) -> Result<Doomed, Refusal> {
    let mut out = Doomed::default();
    // A volume with another first generation is another volume.
    let gone = |old: &&Volume| cib.volume(&old.name).is_none_or(|new| new.day0 != old.day0);
    let gone: Vec<&Volume> = state.cib.volumes.iter().filter(gone).collect();
    if gone.is_empty() {
        return Ok(out);
    }
    let managers = [managers(&state.cib), guests(&state.cib)].concat();
    for volume in gone {
        let name = volume.name.as_str();
        let users = managers.iter().filter(|(of, _)| *of == name).map(|(_, id)| *id);
        let running = users.map(|id| (id, active_on(state, id))).find(|(_, on)| !on.is_empty());
        let (how, remedy) = match (&running, state.user_of(volume)) {
            (Some((id, nodes)), _) => {
                let top = state.cib.top_of(id).map_or(*id, |top| top.id());
                (
                    format!("{id} runs on {}", nodes.join(" and ")),
                    format!("crm resource stop {top} --wait"),
                )
            }
            (None, Some(node)) => (
                format!("it is primary on {node}"),
                format!("unmount it there, then run there: crm volume demote {name}"),
            ),
            (None, None) => continue,
        };
        if !force {
            let why = format!("not committed: the volume {name} is in use: {how}");
            let remedy = format!("{remedy}; or delete it while it runs with --force");
            return Err(Refusal::new(Code::InUse, why).about(name).remedy(remedy));
        }
        if let Some((id, _)) = running
            && cib.primitive(id).is_none()
            && cib.volume(name).is_none()
        {
            out.primitives.push(id.to_owned());
            out.volumes.push(volume.clone());
        }
    }
    Ok(out)
}

/// Refuses to give a volume the path of a deleted one that is open. Its services would use that
/// one.
pub(super) fn paths_are_free(state: &State, cib: &Cib) -> Result<(), Refusal> {
    let is_new = |new: &&Volume| state.cib.volume(&new.name).is_none_or(|v| v.device != new.device);
    let known = || state.cib.volumes.iter().chain(state.retired.iter().map(|old| &old.volume));
    for Volume { name, device, .. } in cib.volumes.iter().filter(is_new) {
        for old in known().filter(|old| old.device == *device && cib.volume(&old.name).is_none()) {
            if state.cib.volume(&old.name).is_none() {
                super::restore::is_closed(state, &old.name)?;
            } else if let Some(node) = state.user_of(old) {
                let why = format!(
                    "not committed: {name} cannot have {device}, because {} is in use on {node}",
                    old.name
                );
                let remedy = "stop or unmount that one first, or choose another device";
                return Err(Refusal::new(Code::Unavailable, why).about(name).remedy(remedy));
            }
        }
    }
    Ok(())
}

/// Refuses a new disk that is another name of a disk in a pool, which the log guards by its path. A
/// replica may get another name for its own disk.
pub(super) fn no_pool_disk_by_alias(
    state: &State,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let had = |own: &Replica| state.cib.volume(&new.name).is_some_and(|v| v.replicas.contains(own));
    for own in new.replicas.iter().filter(|own| is_plain(state, own) && !had(own)) {
        let Replica { node, disk } = own;
        let mut pooled = state.storage.disks_of(node).filter(|(_, one)| one.exists()).peekable();
        let Some(seen) = pooled.peek().and_then(|_| inspect(own).ok()) else { continue };
        // Each look is a request to the node, so disks of another size are left out.
        let room = seen.largest_volume_bytes;
        let may_be = |one: &PoolDisk| one.is_stray() || one.size_bytes.abs_diff(room) <= ROUNDING;
        for (path, record) in pooled.filter(|(_, one)| seen.target.is_some() && may_be(one)) {
            let other = Replica { node: node.clone(), disk: path.clone() };
            if !had(&other) && inspect(&other).is_ok_and(|report| report.target == seen.target) {
                let of = &record.volume;
                let why =
                    format!("nothing was changed: {disk} on {node} is {path}, a disk of {of}");
                let remedy = "choose another disk; one in a pool is named by its own path";
                return Err(Refusal::new(Code::DataLoss, why).about(&new.name).remedy(remedy));
            }
        }
    }
    Ok(())
}

/// Adds the job that makes these moves to the entry of a commit.
pub(super) fn arranged(
    state: &State,
    entry: Command,
    moves: Vec<Relocation>,
) -> Result<Command, Refusal> {
    if moves.is_empty() {
        return Ok(entry);
    }
    unclaimed(state, &Vec::from_iter(moves.iter().map(|one| one.volume.as_str())))?;
    let mut all = if let Command::All(all) = entry { all } else { vec![entry] };
    let Some(Command::CommitCib { author, message, when_ms, .. }) = all.first() else {
        return Err(Refusal::new(Code::Invalid, "only a commit can ask for moves"));
    };
    let asker = Asker { author, command: message, now_ms: *when_ms };
    let mut job = begin(state, asker, Task::Arrange(moves), Step::Copy)?;
    job.id.0 += all.iter().filter(|command| matches!(command, Command::Job(_))).count() as u64;
    all.push(Command::Job(JobEntry::Begin(Box::new(job))));
    Ok(Command::All(all))
}

/// Returns a commit that keeps the volumes in use, and the job that deletes them when their
/// resources have stopped. Until then their replicas stay equal, and file systems can unmount.
pub(super) fn deferred(
    state: &State,
    mut commit: Command,
    doomed: Doomed,
) -> Result<Vec<Command>, Refusal> {
    let Command::CommitCib { cib, author, message, when_ms, .. } = &mut commit else {
        return Ok(vec![commit]);
    };
    // A new volume that takes the place of an old one cannot wait beside it.
    let clashes = |old: &Volume| {
        cib.volumes.iter().any(|new| {
            (new.port == old.port && state.ports() == Ports::OneEach)
                || new.device == old.device
                || new.replicas.iter().any(|replica| old.replicas.contains(replica))
        })
    };
    let volumes: Vec<Volume> = doomed.volumes.into_iter().filter(|old| !clashes(old)).collect();
    if volumes.is_empty() || state.feature_level() < LEVEL_OF_JOBS {
        return Ok(vec![commit]);
    }
    cib.volumes.extend(volumes.iter().cloned());
    let asker = Asker { author, command: message, now_ms: *when_ms };
    let job = begin(state, asker, Task::Delete(Doomed { volumes, ..doomed }), Step::Stop)?;
    Ok(vec![commit, Command::Job(JobEntry::Begin(Box::new(job)))])
}
