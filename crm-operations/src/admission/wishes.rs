//! A new configuration states wishes (ADR-0050). It never exchanges the data of a volume, and on
//! the way to what it wishes, no volume has fewer good copies than before and afterwards.

use super::newest::{is_same_data, keep};
use super::source::{has_started, is_away, is_plain, may_hold};
use super::{Consent, Inspect, left};
use crate::drafts::{ENDING, whole};
use crate::named;
use crate::record::unclaimed;
use crate::storage::kept;
use crm_core::cib::{Cib, Replica, Volume, pool_of, show_size};
use crm_core::operation::{Relocation, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::NoReport;
use crm_core::report::replicas::report;
use crm_core::storage::{Cause, PoolDisk};
use crm_core::store::{Retired, State};

fn no(code: Code, volume: &str, why: &str, remedy: String) -> Refusal {
    Refusal::new(code, format!("nothing was changed: {why}")).about(volume).remedy(remedy)
}

/// Returns whether a replica has every write, and its disk has not failed.
fn is_good(state: &State, volume: &str, own: &Replica) -> bool {
    state.up_to_date(volume).contains(&own.node) && is_sound(state, volume, own)
}

fn is_sound(state: &State, volume: &str, Replica { node, disk }: &Replica) -> bool {
    report(state, volume, node).is_none_or(|report| report.problem.is_none())
        && state.storage.disk(node, disk).is_none_or(|disk| !disk.missing)
}

fn is_on(volume: &Volume, node: &str) -> bool {
    volume.replicas.iter().any(|replica| replica.node == node)
}

/// Takes the replicas out of `cib` that would replace good ones on other nodes, and leaves these
/// in. Returns the moves that lead from there to what was wished.
pub fn defer_moves(state: &State, cib: &mut Cib) -> Vec<Relocation> {
    let mut moves = Vec::new();
    for new in cib.volumes.iter_mut().filter(|_| state.has_ids()) {
        let Some(old) = state.cib.volume(&new.name).filter(|old| *old != new) else { continue };
        let leaves = |had: &&Replica| !is_on(new, &had.node) && is_good(state, &old.name, had);
        let mut leaving = Vec::from_iter(old.near().filter(leaves));
        // If more leave than arrive, the others go at once. A primary cannot.
        leaving.sort_by_key(|had| !report(state, &old.name, &had.node).is_some_and(|r| r.primary));
        let arrives = |r: &&mut Replica| !is_on(old, &r.node) && !new.far.contains(&r.node);
        for (from, place) in leaving.into_iter().zip(new.replicas.iter_mut().filter(arrives)) {
            let to = std::mem::replace(place, from.clone());
            moves.push(Relocation { volume: old.name.clone(), from: from.clone(), to });
        }
        let place = |r: &Replica| old.replicas.iter().position(|had| had.node == r.node);
        if moves.last().is_some_and(|last| last.volume == old.name) {
            new.replicas.sort_by_key(|replica| place(replica).unwrap_or(usize::MAX));
        }
    }
    moves
}

/// Checks what a configuration does to the volumes, after [`defer_moves`].
pub(super) fn check(
    state: &State,
    cib: &Cib,
    consent: &mut Consent,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    for job in state.jobs.open() {
        if let Task::Receive { draft: made, .. } = &job.task
            && let Some(new) = cib.volume(&made.name)
            && (state.cib.volume(&made.name) != Some(new)
                || named::owner(cib, &made.name).is_some())
        {
            whole(state, &made.name)?;
        }
    }
    if cib.volumes == state.cib.volumes {
        return Ok(());
    }
    // A move makes a replica far for a while. It would be far for good if the volume came back.
    for job in state.jobs.open() {
        if let Task::MoveReplica(Relocation { volume, from, to }) = &job.task
            && let Some(old) = state.cib.volume(volume).filter(|_| cib.volume(volume).is_none())
            && (old.far.contains(&from.node) || old.far.contains(&to.node))
        {
            unclaimed(state, &[volume])?;
        }
    }
    let sets_options = only_sets_options(&state.cib, cib);
    for new in &cib.volumes {
        own_disks(state, new)?;
        is_no_draft(state, new)?;
        keeps_device(state, cib, new)?;
        // In a larger change, `--force` may be meant for something else.
        match sets_options {
            true => consent.check(|| keeps_snapshots(state, new)),
            false => keeps_snapshots(state, new)?,
        }
        match state.cib.volume(&new.name) {
            None => {
                consent.decide(|force| returns_whole(state, new, force, inspect))?;
                consent.check(|| returns_with_data(state, new));
            }
            Some(old) if old.day0 != new.day0 => {
                let why = format!("this would put another volume in the place of {}", old.name);
                let remedy = "leave `day0` out; to start without its data, delete the volume first";
                return Err(no(Code::DataLoss, &old.name, &why, remedy.to_owned()));
            }
            Some(old) if (&old.replicas, &old.far) == (&new.replicas, &new.far) => {}
            Some(old) => {
                unclaimed(state, &[&old.name])?;
                keep(state, old, new, inspect)?;
                consent.decide(|force| keeps_copies(state, cib, (old, new), force, inspect))?;
                keeps_far_copies(state, cib, old, new)?;
                for gone in old.replicas.iter().filter(|had| !is_on(new, &had.node)) {
                    keeps_primary(state, cib, &old.name, &gone.node)?;
                }
            }
        }
    }
    Ok(())
}

/// Refuses what an export says of a volume that was being received at that time.
fn is_no_draft(state: &State, Volume { name, device, .. }: &Volume) -> Result<(), Refusal> {
    let is_known = state.cib.volume(name).is_some_and(|present| present.device == *device);
    if is_known || !device.ends_with(ENDING) {
        return Ok(());
    }
    let why = format!("{name} has the device {device}, which exists only while a stream arrives");
    let remedy = match name.ends_with(ENDING) {
        true => "leave that volume out",
        false => "leave that device out, and check the options of the volume",
    };
    Err(no(Code::Invalid, name, &why, format!("export again, or {remedy}")))
}

/// Refuses another path for a device that would stay at its old one. That path might then be taken
/// for another volume.
fn keeps_device(state: &State, cib: &Cib, new: &Volume) -> Result<(), Refusal> {
    let old = state.cib.volume(&new.name).filter(|old| old.device != new.device);
    let Some(old @ Volume { name, device, .. }) = old else { return Ok(()) };
    if let Some(node) = state.user_of(old) {
        let why = format!("{name} is in use as {device} on {node}, so that path cannot change");
        let remedy = "keep its `device`, or first stop its resource or demote it";
        return Err(no(Code::InUse, name, &why, remedy.to_owned()).about(node));
    }
    let mut nodes = state.cib.nodes.iter().map(|node| &node.name);
    if let Some(node) = nodes.find(|node| old.is_on(node) && is_away(state, node)) {
        let why = format!("{node} is away, and may still use {name} as {device}");
        let remedy = format!("keep its `device` until {node} is online");
        return Err(no(Code::Unavailable, name, &why, remedy).about(node));
    }
    // Such a volume may have a device while nobody uses it.
    let heir = cib.volumes.iter().find(|other| old.options.has_leases() && other.device == *device);
    heir.map_or(Ok(()), |heir| {
        let why = format!("{device} still leads to {name}, so {} cannot have it", heir.name);
        let remedy = format!("first give {name} another path, in a change of its own");
        Err(no(Code::Invalid, name, &why, remedy))
    })
}

/// Returns whether a configuration changes nothing but the options of volumes.
fn only_sets_options(present: &Cib, new: &Cib) -> bool {
    let mut rest = Cib { notation: present.notation.clone(), ..new.clone() };
    for (volume, old) in rest.volumes.iter_mut().zip(&present.volumes) {
        volume.options.clone_from(&old.options);
    }
    rest == *present
}

/// Refuses a schedule that would delete snapshots at once. No `undo` brings them back.
fn keeps_snapshots(state: &State, new: &Volume) -> Result<(), Refusal> {
    let name = &new.name;
    let Some((_, keep)) = new.options.schedule() else { return Ok(()) };
    let (id, before) = match (state.cib.volume(name), state.kept_volume(new)) {
        (Some(old), _) => (state.volume_id(name), old.options.schedule()),
        (None, Some(old)) => (old.id, old.volume.options.schedule()),
        (None, None) => return Ok(()),
    };
    let all = state.storage.snapshots_of(name).into_iter();
    let count = all.filter(|one| one.volume_id == id && one.cause == Cause::Schedule).count();
    if count <= keep || before.is_some_and(|(_, kept)| kept <= keep) {
        return Ok(());
    }
    let why = format!("the new schedule of {name} would delete {} of its snapshots", count - keep);
    let remedy = format!(
        "write {count} or more as `snapshot-keep`; if they may go, then run: crm volume set {name} snapshot-keep={keep}"
    );
    Err(no(Code::DataLoss, name, &why, remedy))
}

/// Refuses a disk in a pool that has the data of another volume, as after a change of its name.
fn own_disks(state: &State, new: &Volume) -> Result<(), Refusal> {
    for Replica { node, disk } in &new.replicas {
        let other =
            |record: &&PoolDisk| record.exists() && !record.is_stray() && record.volume != new.name;
        if let Some(PoolDisk { volume, .. }) = state.storage.disk(node, disk).filter(other) {
            let why = format!("{disk} on {node} holds the data of the volume {volume}");
            let remedy = format!(
                "write `@POOL` for a new disk; a volume keeps its name, but it can be copied: crm snapshot create {volume} --name copy && crm snapshot clone {volume}@copy {}",
                new.name
            );
            return Err(no(Code::DataLoss, &new.name, &why, remedy));
        }
    }
    Ok(())
}

/// Refuses a deleted volume that comes back on a disk with its data, and would have only a part of
/// that. It would not count as that volume then, and any of its disks might become the source.
/// The file may have another name for it. Only `force` says that it means another volume.
fn returns_whole(
    state: &State,
    new: &Volume,
    force: bool,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let mut has_data = |old: &Volume, r: &Replica| match state.storage.disk(&r.node, &r.disk) {
        Some(disk) => disk.is_kept() && disk.exists(),
        None if pool_of(&state.cib.pools, &r.node, &r.disk).is_some() => false,
        None if old.day0 == new.day0 => true,
        // A disk that cannot be seen, or has changed, may have the data all the same.
        None if !force || may_hold(state, old, &r.node) => true,
        None => match inspect(r) {
            Ok(disk) => disk.untouched == Some(old.day0),
            Err(unseen) => matches!(unseen, NoReport::Silent(_)),
        },
    };
    let unfit = state.retired.iter().rfind(|deleted @ Retired { volume: old, .. }| {
        (!force || old.name == new.name || old.day0 == new.day0)
            && (new.size_bytes < old.size_bytes || new.small_sectors != old.small_sectors)
            && (old.replicas.iter().any(|r| new.replicas.contains(r) && has_data(old, r))
                || left::disk_of(state, deleted, new).is_some())
    });
    unfit.map(|old| &old.volume).map_or(Ok(()), |Volume { name, size_bytes, small_sectors, .. }| {
        let size = show_size(*size_bytes);
        let why = format!("the kept data of {name} cannot shrink, or get other sectors");
        let remedy = format!(
            "write {size} as its size, and small-sectors={small_sectors}; `crm volume create` starts without that data, and so does --force with another name and no `day0`"
        );
        Err(no(Code::DataLoss, name, &why, remedy))
    })
}

/// Refuses a blank volume in the place of one that only a file has left out, or that it means.
fn returns_with_data(state: &State, new: &Volume) -> Result<(), Refusal> {
    let Some(old) = state.kept_volume(new) else {
        hides_no_recovered_data(state, new)?;
        hides_no_older_data(state, new)?;
        return left::refuse(state, new).map_err(|no| {
            no.remedy(format!(
                "look for newer data with `crm snapshot list {}`; --force goes on with this disk",
                new.name
            ))
        });
    };
    let name = &new.name;
    let mut whole = old.volume.replicas.iter().filter(|had| old.complete.contains(&had.node));
    // A file with the first generation of a deleted volume means that very one, with its data.
    let is_meant = |disk: &PoolDisk| !disk.abandoned || new.day0 == old.volume.day0;
    let wanted = |had: &Replica| state.storage.disk(&had.node, &had.disk).is_some_and(is_meant);
    if !whole.clone().any(wanted) || whole.any(|had| new.replicas.contains(had)) {
        return Ok(());
    }
    let nodes = Vec::from_iter(old.complete).join(" or ");
    let why = format!("{name} would be blank, while its data is kept on {nodes}");
    let remedy = format!(
        "give it a replica in the same pool there, and move that later; if its data may go: crm pool discard {name}"
    );
    Err(no(Code::DataLoss, name, &why, remedy))
}

fn has_only_new_disks(state: &State, new: &Volume) -> bool {
    let is_new =
        |r: &Replica| !is_plain(state, r) && state.storage.disk(&r.node, &r.disk).is_none();
    new.replicas.iter().all(is_new)
}

/// Refuses such a volume also if `pool recover` has turned a disk of that name into a snapshot.
/// The advice names only a snapshot that is known to have the newest data.
fn hides_no_recovered_data(state: &State, new: &Volume) -> Result<(), Refusal> {
    let name = &new.name;
    let mut recovered = state.storage.snapshots_of(name);
    recovered.retain(|snapshot| kept::is_recovered(snapshot));
    if recovered.is_empty() || !has_only_new_disks(state, new) {
        return Ok(());
    }
    let last = state.retired.iter().rfind(|old| old.volume.name == *name);
    let is_newest = |(node, disk): (&String, &String)| {
        let had = Replica { node: node.clone(), disk: disk.clone() };
        last.is_some_and(|old| old.complete.contains(node) && old.volume.replicas.contains(&had))
    };
    let way = match recovered.iter().find(|one| one.copies.iter().any(is_newest)) {
        Some(one) => {
            format!("`crm snapshot clone {} {name}` brings its newest data back", one.key())
        }
        None => format!(
            "`crm snapshot list {name}` shows them. Each may be old, or only half copied: clone it under another name, and check it"
        ),
    };
    let why = format!("{name} would be blank, while recovered disks of that name are snapshots");
    Err(no(Code::DataLoss, name, &why, format!("{way}; --force goes on without that data")))
}

/// Refuses such a volume also if its newest disk is gone, while a pool keeps an older one.
fn hides_no_older_data(state: &State, new: &Volume) -> Result<(), Refusal> {
    let name = &new.name;
    let older = state.storage.all_disks().find(|(_, _, disk)| {
        let is_its = disk.volume == *name && !disk.volume_id.is_unknown();
        is_its && disk.is_kept() && disk.exists() && !disk.abandoned
    });
    older.filter(|_| has_only_new_disks(state, new)).map_or(Ok(()), |(node, path, _)| {
        let why = format!("{name} would be blank, while {node} keeps a disk of a deleted volume of that name");
        let remedy = format!(
            "`crm pool recover {node}:{path}` makes a snapshot of it, for `crm snapshot clone`; if it may go: crm pool discard {name}"
        );
        Err(no(Code::DataLoss, name, &why, remedy))
    })
}

fn other_disk(name: &str, node: &str, with: &str) -> Refusal {
    let why = format!("another disk on {node} would leave {name} with a good copy less");
    let remedy = format!("if that is meant: crm volume replace {name} {node} --with {node}:{with}");
    no(Code::DataLoss, name, &why, remedy)
}

/// Refuses if fewer good copies would be left than the volume has, and is to have.
fn keeps_copies(
    state: &State,
    cib: &Cib,
    (old, new): (&Volume, &Volume),
    force: bool,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &old.name;
    let mut stays = |had: &&Replica| match new.near().find(|r| r.node == had.node) {
        Some(now) if now == *had => true,
        Some(now) => {
            let pooled = |r: &Replica| pool_of(&cib.pools, &r.node, &r.disk).is_some();
            !pooled(now) && (force || is_same_data(state, old, had, now, inspect))
        }
        None => false,
    };
    let (mut staying, going): (Vec<&Replica>, Vec<&Replica>) =
        old.near().filter(|had| is_good(state, name, had)).partition(&mut stays);
    let Some(Replica { node, .. }) = going.first() else { return Ok(()) };
    // A disk that its pool has yet to make, and may fail to make, replaces none that has data.
    let record = |r: &Replica| state.storage.disk(&r.node, &r.disk);
    if going.iter().any(|r| record(r).is_none_or(|disk| disk.exists() || disk.origin.is_some())) {
        staying.retain(|r| record(r).is_none_or(PoolDisk::exists));
    }
    let look = format!("crm volume status {name}");
    if let Some(Replica { node, disk }) =
        new.near().find(|now| going.iter().any(|had| had.node == now.node))
    {
        let pool = pool_of(&cib.pools, node, disk).map(|(pool, _)| format!("@{}", pool.name));
        return Err(other_disk(name, node, pool.as_ref().unwrap_or(disk)));
    }
    if staying.is_empty() {
        let why = format!("only the replica on {node} is up to date, and this change gives it up");
        let remedy = format!("add the new one first, and wait until it is in sync: {look}");
        return Err(no(Code::DataLoss, name, &why, remedy));
    }
    if staying.len() < new.near().count().min(staying.len() + going.len()) {
        let why = format!("the replica of {name} on {node} is needed until the others are in sync");
        let remedy =
            format!("add a new one first, and wait: {look}; or: crm volume move {name} {node}");
        return Err(no(Code::DataLoss, name, &why, remedy));
    }
    let answers = |all: &[&Replica], inspect: Inspect<'_>| all.iter().any(|r| inspect(r).is_ok());
    if !answers(&staying, inspect) && answers(&going, inspect) {
        let why = format!("{node} has the only good replica of {name} that can be reached");
        return Err(no(Code::DataLoss, name, &why, look));
    }
    Ok(())
}

/// Refuses to exchange a replica that has data for a new one, if either is far. No move does that,
/// and the old one would go before the new one has anything.
fn keeps_far_copies(state: &State, cib: &Cib, old: &Volume, new: &Volume) -> Result<(), Refusal> {
    let name = &old.name;
    let has_data = |had: &&Replica| match old.far.contains(&had.node) {
        true => {
            has_started(state, name, &had.node)
                && state.replicas.get(name).is_some_and(|known| !known.empty.contains(&had.node))
                && is_sound(state, name, had)
        }
        false => is_good(state, name, had),
    };
    for had in old.replicas.iter().filter(has_data) {
        let node = &had.node;
        if let Some(now) = new.replicas.iter().find(|now| now.node == *node) {
            let is_far = old.far.contains(node) || new.far.contains(node);
            let pool = pool_of(&cib.pools, node, &now.disk).filter(|_| is_far && now != had);
            let Some((pool, _)) = pool else { continue };
            return Err(other_disk(name, node, &format!("@{}", pool.name)));
        }
        let mut arriving = new.replicas.iter().filter(|now| !is_on(old, &now.node));
        let is_far = |now: &&Replica| old.far.contains(&had.node) || new.far.contains(&now.node);
        if let Some(Replica { node: next, .. }) = arriving.find(is_far) {
            let why = format!("the replica of {name} on {node} would go before {next} has a copy");
            let remedy = format!(
                "add the one on {next} first, and wait until it has the data: crm volume status {name}; or: crm volume remove-replica {name} {node}"
            );
            return Err(no(Code::DataLoss, name, &why, remedy));
        }
    }
    Ok(())
}

/// Refuses to take the replica from a node that uses it. A client goes on with another replica.
pub(crate) fn keeps_primary(
    state: &State,
    cib: &Cib,
    name: &str,
    node: &str,
) -> Result<(), Refusal> {
    if !report(state, name, node).is_some_and(|said| said.primary) {
        return Ok(());
    }
    let clients = Vec::from_iter(named::volume(cib, name)?.options.clients());
    let is_client = clients.iter().any(|client| [node, "all"].contains(client));
    let remedy = if named::manager(cib, name).is_some() {
        format!("move its services first: crm node standby {node} --wait")
    } else if clients.is_empty() || !is_client && state.needs_device(name, node) {
        format!("unmount it on {node}, then run there: crm volume demote {name}")
    } else {
        return Ok(());
    };
    let why = format!("{name} is in use on {node}, and its requests would fail");
    Err(no(Code::InUse, name, &why, remedy).about(node))
}
