//! The disks that nothing uses: asks the log to remove them, and makes snapshots of them. The log
//! decides which may go (ADR-0050).

use super::snapshots::{dated, number};
use crate::status::replicas;
use crm_core::cib::{Replica, Site, Volume, pool_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskReport, NoReport, StatusReply};
use crm_core::storage::{
    Cause, DUE, DiskId, Made, PoolDisk, Purpose, Snapshot, Stage, StorageEntry, VolumeId,
};
use crm_core::store::{Command, State, plain_name};
use crm_core::volume_spec::largest_volume;
use std::collections::BTreeSet;

/// Returns the nodes that are online now.
#[must_use]
pub fn online(status: &StatusReply) -> BTreeSet<String> {
    let all = status.nodes.iter().filter(|(_, line)| line.alive && line.online);
    all.map(|(node, _)| node.clone()).collect()
}

/// Returns what a node reports before it begins the task of a disk.
#[must_use]
pub fn claim(status: &StatusReply, disk: &PoolDisk) -> Stage {
    if disk.spare_beside.is_some() { Stage::ClaimedSpare(online(status)) } else { Stage::Claimed }
}

/// Returns the ids of the disks of these replicas that are in pools.
pub(crate) fn pooled<'a>(state: &State, all: impl IntoIterator<Item = &'a Replica>) -> Vec<DiskId> {
    let all = all.into_iter().filter(|r| state.storage.disk(&r.node, &r.disk).is_some());
    all.map(|replica| (replica.node.clone(), replica.disk.clone())).collect()
}

/// Returns the disks of a volume in pools: those of its replicas, and those that it had before. A
/// disk that its node has never accepted holds something else.
pub(crate) fn of_volume(state: &State, volume: &Volume) -> Vec<DiskId> {
    let id = state.volume_id(&volume.name);
    let accepted =
        |r: &&Replica| state.storage.disk(&r.node, &r.disk).is_some_and(|d| d.volume_id == id);
    let former = |disk: &PoolDisk| disk.may_stay() && disk.volume_id == id && !id.is_unknown();
    let present = pooled(state, volume.replicas.iter().filter(accepted));
    [present, select(state, |_, _, disk| former(disk))].concat()
}

/// Returns the ids of the disks that pass a test.
pub fn select(state: &State, test: impl Fn(&str, &str, &PoolDisk) -> bool) -> Vec<DiskId> {
    let all = state.storage.all_disks().filter(|(node, path, disk)| test(node, path, disk));
    all.map(|(node, path, _)| (node.clone(), path.clone())).collect()
}

/// Returns whether a kept disk may be one of only two copies of some data. The other one may have a
/// bad block that nobody has read yet.
fn is_second_copy(status: &StatusReply, disk: &PoolDisk) -> bool {
    let state = &status.state;
    let Some(volume) = state.successor_of(disk) else { return false };
    state.good_copies(volume, &online(status)).count() < volume.near().count().min(2)
        || state.awaited_proof(disk).is_some()
}

/// Returns whether nobody needs a disk, not even as a second copy.
#[must_use]
pub fn may_go(status: &StatusReply, node: &str, path: &str) -> bool {
    let state = &status.state;
    state.is_spare(node, path, &online(status))
        && state.storage.disk(node, path).is_some_and(|disk| !is_second_copy(status, disk))
}

/// Returns the entry that removes those of these disks that nobody needs, if there are any. A disk
/// may still be that of a replica which leaves in the same change. A second copy goes later.
#[must_use]
pub fn reclaim(status: &StatusReply, mut disks: Vec<DiskId>) -> Option<StorageEntry> {
    let state = &status.state;
    let online = online(status);
    disks.retain(|(node, path)| {
        state.is_spare(node, path, &online) && !state.awaits_its_node(node, path, &online)
    });
    // An older member cannot check that again.
    if !state.has_ids() {
        return (!disks.is_empty()).then_some(StorageEntry::Free(disks));
    }
    let (disks, mut due): (Vec<_>, Vec<_>) =
        disks.into_iter().partition(|(node, path)| may_go(status, node, path));
    due.retain(|(node, path)| state.storage.disk(node, path).is_some_and(|d| d.purpose != DUE));
    (!disks.is_empty() || !due.is_empty()).then_some(StorageEntry::Reclaim { disks, online, due })
}

/// Returns the change that removes the disk of a replica that has moved, as soon as nobody needs
/// it. The copy has read each block.
pub(crate) fn release(status: &StatusReply, gone: &Replica) -> Option<Command> {
    let due = pooled(&status.state, [gone]);
    if due.is_empty() || !status.state.has_ids() {
        return reclaim(status, due).map(Command::Storage);
    }
    // It may not be spare at this moment, for example right after an election.
    let disks = due.iter().filter(|(node, path)| may_go(status, node, path)).cloned().collect();
    Some(Command::Storage(StorageEntry::Reclaim { disks, online: online(status), due }))
}

/// Returns the change that ends the time of a spare disk whose replica leaves without a successor.
/// The disk is judged again when the replica has left.
pub(crate) fn release_later(status: &StatusReply, gone: &Replica) -> Option<Command> {
    Some(Command::Storage(match reclaim(status, pooled(&status.state, [gone]))? {
        StorageEntry::Reclaim { disks, online, .. } => {
            StorageEntry::Reclaim { disks: Vec::new(), online, due: disks }
        }
        older => older,
    }))
}

/// Refuses a kept disk for a new replica, unless it has been a disk of that very volume since its
/// last rollback, and has nothing that the volume lacks.
pub(crate) fn refuse_other(state: &State, name: &str, new: &Replica) -> Result<(), Refusal> {
    let Replica { node, disk } = new;
    let own = state.cib.volume(name).map(|_| state.volume_id(name));
    let day0 = state.cib.volume(name).map(|volume| volume.day0);
    let is_other =
        |d: &PoolDisk| Some(d.volume_id) != own || d.made_for.is_some() && d.made_for != day0;
    let other = state.storage.disk(node, disk).filter(|d| d.is_kept() && (d.ahead || is_other(d)));
    other.map_or(Ok(()), |record| {
        let why = format!("{disk} on {node} holds the data of the volume `{}`", record.volume);
        let remedy = format!("to get that data back: crm pool recover {node}:{disk}");
        Err(Refusal::new(Code::DataLoss, why).about(name).remedy(remedy))
    })
}

/// Returns the record of a disk that nothing uses.
///
/// # Errors
/// There is none, or the disk is in use.
pub fn find<'a>(state: &'a State, node: &str, path: &str) -> Result<&'a PoolDisk, Refusal> {
    let (code, why) = match state.storage.disk(node, path) {
        Some(disk) if disk.is_kept() => return Ok(disk),
        Some(disk) if disk.purpose == Purpose::Doomed => {
            (Code::InUse, format!("{path} on {node} is being removed"))
        }
        Some(disk) => (Code::InUse, format!("{path} on {node} belongs to {}", disk.volume)),
        None => (Code::NotFound, format!("no pool on {node} has a disk {path}")),
    };
    Err(Refusal::new(code, why)
        .about(node)
        .remedy("`crm pool status` shows the disks that are kept"))
}

/// Returns the kept disks of the deleted volumes with this name.
///
/// # Errors
/// There are none, or some are known only by a label that other data may have too.
pub fn of_deleted(state: &State, name: &str) -> Result<Vec<DiskId>, Refusal> {
    // A disk without an id may have the data of the volume that has this name now.
    let other = |id: VolumeId| {
        state.cib.volume(name).is_none() || !id.is_unknown() && id != state.volume_id(name)
    };
    // Snapshots outlive their volume.
    let all = select(state, |_, _, disk| {
        disk.is_kept() && disk.copy_of.is_none() && disk.volume == name && other(disk.volume_id)
    });
    let is_stray = |(node, path): &DiskId| find(state, node, path).is_ok_and(PoolDisk::is_stray);
    // A disk keeps its label when a rollback makes a snapshot of it.
    if all.iter().any(is_stray) {
        let what = match Site::is_whole_name(name) {
            true => "snapshots of that volume",
            false => "of several volumes or snapshots",
        };
        let why = format!("the disks with the label {name} may be {what}");
        let remedy = "name each one as NODE:PATH; `crm pool status` shows them";
        return Err(Refusal::new(Code::DataLoss, why).about(name).remedy(remedy));
    }
    let why = format!("no pool keeps a disk of a deleted volume `{name}`");
    let none = Refusal::new(Code::NotFound, why).about(name).remedy("see `crm pool status`");
    if all.is_empty() { Err(none) } else { Ok(all) }
}

/// Returns the nodes that had all data of a deleted volume, if this disk of it is on another one.
#[must_use]
pub fn better_nodes(state: &State, disk: &Replica) -> Option<String> {
    let old = state.retired.iter().rfind(|old| old.volume.replicas.contains(disk))?;
    let is_back = state.cib.volume(&old.volume.name).is_some_and(|v| v.day0 == old.volume.day0);
    let lacks = !(is_back || old.complete.is_empty() || old.complete.contains(&disk.node));
    lacks.then(|| Vec::from_iter(old.complete.iter().map(String::as_str)).join(" and "))
}

/// How the name of each snapshot begins that [`recover`] makes.
const RECOVERED: &str = "recovered-";

pub(crate) fn is_recovered(snapshot: &Snapshot) -> bool {
    snapshot.name.starts_with(RECOVERED)
}

/// Makes a snapshot of a disk that nothing uses. `clone`, `rollback` and `send` then give its data.
///
/// # Errors
/// It is no such disk, or its node cannot read it.
pub fn recover(
    status: &StatusReply,
    place: &Replica,
    inspect: impl FnOnce(&Replica) -> Result<DiskReport, NoReport>,
) -> Result<Snapshot, Refusal> {
    let (state, Replica { node, disk: path }) = (&status.state, place);
    let disk = find(state, node, path)?;
    let no = |why: String| Refusal::new(Code::Disk, why).about(node).remedy("crm pool status");
    let Made::For(made) = disk.made else { return Err(no(format!("{path} was never made"))) };
    if pool_of(&state.cib.pools, node, path).is_none() {
        return Err(no(format!("{} on {node} is in no pool: create it again first", disk.site)));
    }
    let said = replicas::of(status, &disk.volume, node);
    if said.is_some_and(|said| said.primary && said.path.as_ref() == Some(path)) {
        let why = format!("the deleted volume {} still writes to {path} on {node}", disk.volume);
        let remedy = "try again when its device is no longer mounted or open there";
        return Err(Refusal::new(Code::InUse, why).about(node).remedy(remedy));
    }
    let report = inspect(place).map_err(|why| no(why.to_string()))?;
    let known = state.cib.volumes.iter().chain(state.retired.iter().map(|old| &old.volume));
    let known = known.filter(|volume| volume.name == disk.volume).map(|v| v.small_sectors).next();
    let (volume, size_bytes, small_sectors) = match report.replica {
        Some(found) => (found.volume, found.size_bytes, found.small_sectors),
        None if made > 0 => (disk.volume.clone(), made, known.unwrap_or_default()),
        None => (disk.volume.clone(), largest_volume(report.bytes), known.unwrap_or_default()),
    };
    plain_name(&volume).map_err(no)?;
    let id = number(&format!("{node} {path}"), status.now_ms);
    Ok(Snapshot {
        volume,
        name: dated(&format!("{RECOVERED}{:04x}", id >> 48), status.now_ms),
        id,
        size_bytes,
        small_sectors,
        when_ms: status.now_ms,
        cause: Cause::Person,
        expires_ms: None,
        copies: [(node.clone(), path.clone())].into(),
        complete: true,
        volume_id: disk.volume_id,
    })
}
