//! Guards the volumes that a new configuration deletes, and the replicas that it makes far.

use crate::named::{end_of_use, guests, managers};
use crate::record::{Asker, active_on, begin, unclaimed};
use crm_core::cib::{Cib, Ports, Volume};
use crm_core::operation::{Doomed, Relocation, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::report;
use crm_core::store::{Command, JobEntry, LEVEL_OF_JOBS, State};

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

/// Returns whether a configuration deletes a volume in use. `--force` then holds for nothing else.
#[must_use]
pub fn deletes_in_use(state: &State, cib: &Cib) -> bool {
    deleted_in_use(state, cib, false).is_err()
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
            (None, Some(node)) => (format!("it is primary on {node}"), end_of_use(volume)),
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
