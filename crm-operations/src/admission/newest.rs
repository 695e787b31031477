//! Guards that keep the newest data of a volume. They read the metadata on the disks, so they know
//! little of a replica that has it in files, or whose node is away.

use super::Inspect;
use super::source::{keep_complete, waits};
use crate::named;
use crate::status::replicas;
use crate::storage::kept;
use crm_core::cib::{Cib, Replica, Volume, pool_of, show_size};
use crm_core::recovery::{Lineage, newest};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::report;
use crm_core::report::{DiskContent, DiskReport, DiskState, FoundReplica, NoReport, StatusReply};
use crm_core::storage::{DiskId, PoolDisk};
use crm_core::store::{Command, Decision, LEVEL_OF_CHECKPOINTS, Retired, State};
use crm_core::volume_spec::{ReplicaSpec, disk_bytes_for};
use std::collections::BTreeMap;

fn no(why: String, remedy: impl Into<String>) -> Refusal {
    Refusal::new(Code::DataLoss, why).remedy(remedy)
}

/// Returns how far the data of a replica has come.
///
/// # Errors
/// A generation is not a number.
pub fn lineage(found: &FoundReplica) -> Result<Lineage, Refusal> {
    let number = |hex: &String| {
        u64::from_str_radix(hex, 16).map_err(|e| {
            Refusal::new(Code::Disk, format!("{} reports the generation `{hex}`: {e}", found.node))
        })
    };
    Ok(Lineage {
        generation: number(&found.generation)?,
        history: found.history.iter().map(number).collect::<Result<_, _>>()?,
        checkpoint: found.checkpoint,
        consistent: found.consistent,
        up_to_date: found.up_to_date,
    })
}

/// Returns the replicas that these disks hold. A disk without an answer is left out: its node may
/// be away or old, and blockd creates a file that is missing.
fn found<'a>(disks: &'a [Replica], inspect: Inspect<'_>) -> Vec<(&'a Replica, FoundReplica)> {
    disks.iter().filter_map(|on| Some((on, inspect(on).ok()?.replica?))).collect()
}

/// Returns how far the data of a volume has come on these disks, by node. A disk from before its
/// deletion has none of it.
fn lineages(
    state: &State,
    volume: &Volume,
    disks: &[Replica],
    inspect: Inspect<'_>,
) -> Result<BTreeMap<String, Lineage>, Refusal> {
    let own = found(disks, inspect)
        .into_iter()
        .filter(|(on, found)| found.day0 == volume.day0 && found.node == on.node);
    let first = state.first_checkpoint(&volume.name);
    let present = |found: &FoundReplica| {
        if found.checkpoint < first { Ok(Lineage::default()) } else { lineage(found) }
    };
    own.map(|(on, found)| Ok((on.node.clone(), present(&found)?))).collect()
}

/// Refuses to count on the `staying` disks if each is blank, has failed or went back in time, while
/// one that is `leaving` has every write. A stopped replica is still in the in-sync record.
fn keep_latest(
    state: &State,
    volume: &Volume,
    [staying, leaving]: [&[Replica]; 2],
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let last = state.checkpoint(name).max(state.first_checkpoint(name));
    if last == 0 {
        return Ok(());
    }
    let mut has_all = |on: &Replica| match inspect(on).map(|disk| disk.replica) {
        Ok(Some(found)) if found.day0 == volume.day0 => {
            Some(found.consistent && found.checkpoint >= last)
        }
        Err(NoReport::Silent(_)) => None,
        // One that runs may have its metadata in files, or its disk under another path.
        Ok(_) | Err(NoReport::Unreadable(_)) => (!runs(state, name, &on.node)).then_some(false),
    };
    let all_lack = staying.iter().all(|on| has_all(on) == Some(false));
    let Some(Replica { node: old, .. }) = staying.first().filter(|_| all_lack) else {
        return Ok(());
    };
    let whole = leaving.iter().find(|on| has_all(on) == Some(true));
    whole.map_or(Ok(()), |Replica { node, .. }| {
        let why = format!(
            "nothing was changed: the disk of {name} on {old} lacks writes that {node} has, or cannot be read"
        );
        let remedy = format!("let {name} run until {old} is up to date, and try again");
        Err(no(why, remedy).about(name))
    })
}

/// Refuses to give up a whole disk while the record names only half copies. That is so while the
/// recorded side gets the data of the other one, as after a merge.
fn keep_whole(
    state: &State,
    volume: &Volume,
    is_leaving: impl Fn(&Replica) -> bool,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let recorded = recorded(state, volume);
    let mut leaving = volume.replicas.clone();
    leaving.retain(|on| is_leaving(on) && !recorded.contains(on));
    let leaving = lineages(state, volume, &leaving, inspect)?;
    let whole = leaving.iter().find(|(_, data)| data.consistent && data.generation != 0);
    let Some(((node, _), Replica { node: half, .. })) = whole.zip(recorded.first()) else {
        return Ok(());
    };
    let seen = lineages(state, volume, &recorded, inspect)?;
    if seen.len() < recorded.len() || seen.values().any(|data| data.consistent) {
        return Ok(());
    }
    let why =
        format!("nothing was changed: {node} has a whole copy of {name}, and {half} only a part");
    let remedy = format!("try again when {half} is up to date: crm volume status {name}");
    Err(no(why, remedy).about(name).about(node))
}

/// Refuses to give up a replica that has not met its peers since a merge, unless it has failed.
fn keep_uncompared(
    state: &State,
    volume: &Volume,
    is_leaving: impl Fn(&Replica) -> bool,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let works = |node| report(state, name, node).is_none_or(|said| said.problem.is_none());
    let leaving = state.uncompared(volume).find(|own| is_leaving(own) && works(&own.node));
    leaving.map_or(Ok(()), |Replica { node, .. }| {
        let why = format!(
            "nothing was changed: {node} has used {name} alone before the merge, and may have writes that the others lack"
        );
        let remedy = format!(
            "let {name} run on all its nodes first; if one is lost, demote {name}, and then run on the node whose data is to be used: crm volume promote {name} --force"
        );
        Err(no(why, remedy).about(name).about(node))
    })
}

fn runs(state: &State, name: &str, node: &str) -> bool {
    report(state, name, node).is_none_or(|report| report.disk != DiskState::Diskless)
}

/// Returns the replicas of the in-sync record.
fn recorded(state: &State, volume: &Volume) -> Vec<Replica> {
    let in_sync = state.volumes.get(&volume.name).map(|record| &record.in_sync);
    let counts = |replica: &&Replica| in_sync.is_some_and(|all| all.contains(&replica.node));
    volume.near().filter(counts).cloned().collect()
}

/// Checks that the disks of the in-sync record are equal, so that any one can stand for all.
///
/// # Errors
/// One lacks writes that another one has, or they are only half copies.
pub(crate) fn are_equal(state: &State, name: &str, inspect: Inspect<'_>) -> Result<(), Refusal> {
    let Some(volume) = state.cib.volume(name) else { return Ok(()) };
    keep_whole(state, volume, |_| true, inspect)?;
    // The pool of a node that is away keeps such a disk. What is here may be only half a copy.
    let is_plain = |own: &Replica| state.storage.disk(&own.node, &own.disk).is_none();
    keep_uncompared(state, volume, |own| state.is_present(&own.node) || is_plain(own))?;
    let mut all = recorded(state, volume);
    // Nothing is made from a disk that has failed.
    all.retain(|on| inspect(on).is_ok());
    all.chunks(1).try_for_each(|one| keep_latest(state, volume, [one, &all], inspect))
}

/// Checks that no disk holds a replica of a volume that the cluster does not know. After a
/// reinstallation, that is the data to be kept. blockd guards those that it knows.
///
/// # Errors
/// One does.
pub fn refuse_replicas(cib: &Cib, disks: &[Replica], inspect: Inspect<'_>) -> Result<(), Refusal> {
    let held = found(disks, inspect)
        .into_iter()
        .find(|(_, found)| cib.volumes.iter().all(|v| v.day0 != found.day0));
    let Some((Replica { node, disk }, found)) = held else { return Ok(()) };
    Err(no(
        format!("{disk} on {node} holds a replica of the volume `{}`", found.volume),
        format!(
            "choose another disk, or bring that volume back: crm volume recover {node}:{disk}; \
             --force overwrites it"
        ),
    )
    .about(&found.volume))
}

/// Checks the disk for a new replica of a volume.
///
/// # Errors
/// The device is missing or too small, or it is another name of the present disk in a pool.
pub(crate) fn new_disk(
    status: &StatusReply,
    volume: &str,
    new: &Replica,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let size = named::volume(&status.state.cib, volume)?.size_bytes;
    if pool_of(&status.state.cib.pools, &new.node, &new.disk).is_some() {
        return Ok(()); // its pool makes it
    }
    let answers = status.state.feature_level() >= LEVEL_OF_CHECKPOINTS
        && status.nodes.get(&new.node).is_some_and(|node| node.online);
    // blockd creates a missing file only for the first disk of a replica.
    let known = status.state.replicas.get(volume).is_some_and(|r| r.disks.contains_key(&new.node));
    let seen = inspect(new);
    let target = seen.as_ref().ok().and_then(|report| report.target.as_ref());
    if let Some(own) = named::volume(&status.state.cib, volume)?.replicas.iter().find(|own| {
        own.node == new.node && status.state.storage.disk(&own.node, &own.disk).is_some()
    }) && target.is_some()
        && inspect(own).is_ok_and(|report| report.target.as_ref() == target)
    {
        let why =
            format!("{} on {} is {}, which its pool would remove", new.disk, new.node, own.disk);
        return Err(no(why, "leave it as it is: the names in a pool never change").about(volume));
    }
    let (why, remedy) = match seen {
        Ok(report) if report.bytes < size => (
            format!("{} on {} has {} bytes only", new.disk, new.node, report.bytes),
            format!("give a disk of at least {}", show_size(disk_bytes_for(size))),
        ),
        Err(why) if answers && (known || new.disk.starts_with("/dev/")) => {
            (why.to_string(), "check the name of the disk; nothing was changed".to_owned())
        }
        Ok(_) | Err(_) => return Ok(()),
    };
    Err(Refusal::new(Code::Disk, why).about(volume).remedy(remedy))
}

/// Refuses a new volume on a disk that was found in a pool, and does not say what it holds.
fn unknown_content(state: &State, new: &Volume, inspect: Inspect<'_>) -> Result<(), Refusal> {
    let stray = |r: &&Replica| state.storage.disk(&r.node, &r.disk).is_some_and(PoolDisk::is_stray);
    let mut strays = new.replicas.iter().filter(stray);
    let unknown = strays.find(|on| !inspect(on).is_ok_and(|disk| disk.replica.is_some()));
    unknown.map_or(Ok(()), |Replica { node, disk }| {
        Err(no(
            format!("nothing was changed: {disk} on {node} exists, and is no replica of {}", new.name),
            format!("save its data with `crm pool recover {node}:{disk}`, or write `@POOL` for a new disk"),
        ))
    })
}

/// Refuses a new volume on the disks of one that the cluster does not know, unless it goes on with
/// the newest data of that volume. That is so for a fitting export after a reinstallation.
///
/// The decisions that have `restored` a deleted volume say what becomes of some of its disks.
pub(super) fn adopt(
    state: &State,
    new: &Volume,
    restored: &[Command],
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    unknown_content(state, new, inspect)?;
    let mut held = found(&new.replicas, inspect);
    let taken = Vec::from_iter(restored.iter().filter_map(|command| match command {
        Command::DecideReplica { node, decision: Decision::Take, .. } => Some(node),
        _ => None,
    }));
    // Beside a source that is whole, blockd refuses the other disks of that volume.
    held.retain(|(on, found)| {
        taken.is_empty() || !taken.contains(&&on.node) && found.day0 != new.day0
    });
    // blockd guards the volumes that it knows, also one that was deleted just now.
    held.retain(|(on, found)| {
        let report = report(state, &found.volume, &on.node);
        state.cib.volumes.iter().all(|volume| volume.day0 != found.day0)
            && report.is_none_or(|report| report.day0 != found.day0)
    });
    let Some((Replica { node, disk }, found)) = held.first() else { return Ok(()) };
    let listed = |old: &ReplicaSpec| {
        old.node.is_empty() || new.replicas.iter().any(|r| r.node == old.node && r.disk == old.disk)
    };
    let fits = held.iter().all(|(on, found)| {
        (&found.volume, &found.node) == (&new.name, &on.node)
            && found.size_bytes <= new.size_bytes
            && found.replicas.iter().all(listed)
    });
    let all = held.iter().map(|(on, found)| Ok((on.node.clone(), lineage(found)?)));
    let best = newest(&all.collect::<Result<_, Refusal>>()?).unwrap_or_default();
    let sources = if new.assume_clean { new.replicas.len() } else { 1 };
    if fits && new.near().take(sources).all(|replica| best.contains(&replica.node)) {
        return Ok(());
    }
    // Of a deleted volume, only the log knows which disks are the newest.
    let is_its = |old: &Retired| {
        old.volume.day0 == found.day0 || super::left::disk_of(state, old, new).is_some()
    };
    let remedy = match state.retired.iter().any(is_its) {
        true => "bring that volume back first: find its deletion in `crm log`, and `crm undo` it"
            .to_owned(),
        false => format!("bring that volume back first: crm volume recover {node}:{disk}"),
    };
    Err(no(
        format!(
            "nothing was changed: {disk} on {node} holds a replica of `{}`, and this definition of `{}` would not keep its newest data",
            found.volume, new.name
        ),
        remedy,
    ))
}

/// Returns whether `now` has all data of `had`: it is another path of that disk, or a complete
/// copy. Of a disk that has no metadata on it, nothing is known, and blockd decides.
pub(super) fn is_same_data(
    state: &State,
    volume: &Volume,
    had: &Replica,
    now: &Replica,
    inspect: Inspect<'_>,
) -> bool {
    let mut read = |on: &Replica| {
        lineages(state, volume, std::slice::from_ref(on), inspect).ok()?.remove(&on.node)
    };
    // In this order, a disk that is being written does not look older under its new path.
    read(had).is_none_or(|had| {
        had.generation == 0 || read(now).is_some_and(|has| has.consistent && has.includes(&had))
    })
}

/// Refuses a change that takes the disks of all up-to-date replicas out of use. Another path of the
/// same disk, or a complete copy of it, keeps the data.
pub(super) fn keep(
    state: &State,
    old: &Volume,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    if old.day0 != new.day0 {
        return Ok(());
    }
    keep_whole(state, old, |had| !new.replicas.contains(had), inspect)?;
    keep_uncompared(state, old, |had| !new.near().any(|now| now == had))?;
    if old.replicas.iter().all(|replica| new.replicas.contains(replica)) {
        if new.far.is_subset(&old.far) {
            return Ok(());
        }
        return keep_latest(state, old, [&recorded(state, new), &recorded(state, old)], inspect);
    }
    let good = state.up_to_date(&old.name);
    let of_good = |volume: &Volume| -> Vec<Replica> {
        volume.replicas.iter().filter(|replica| good.contains(&replica.node)).cloned().collect()
    };
    let (before, after) = (of_good(old), of_good(new));
    let mut staying = after.clone();
    staying.retain(|on| before.contains(on) || inspect(on).is_ok_and(|d| d.replica.is_some()));
    keep_latest(state, old, [&staying, &before], inspect)?;
    // A replica that got a blank disk while it was stopped is still in the record.
    let mut has_data = |replica: &Replica| {
        runs(state, &old.name, &replica.node)
            || !inspect(replica).is_ok_and(|disk| disk.replica.is_none())
    };
    // The log itself refuses to remove all of these nodes.
    if after.is_empty() || before.iter().any(|replica| after.contains(replica) && has_data(replica))
    {
        return Ok(());
    }
    // In this order, a disk that is being written does not look older under its new path.
    let mut had = lineages(state, old, &before, inspect)?;
    had.retain(|_, had| had.generation != 0);
    let has = lineages(state, old, &after, inspect)?;
    let whole = |(node, had): (&String, &Lineage)| {
        has.get(node).is_some_and(|has| has.consistent && has.includes(had))
    };
    if had.is_empty() || had.iter().any(whole) {
        return Ok(());
    }
    let places: Vec<String> = before.iter().map(|r| format!("{}:{}", r.node, r.disk)).collect();
    Err(no(
        format!(
            "nothing was changed: the newest data of {} is on {}, and no such disk would be left",
            old.name,
            places.join(" and ")
        ),
        "keep at least one of these disks until another replica is in sync",
    ))
}

/// Refuses to go on with the replica on `me` if another one is known to be better: it has all
/// of this data and more, or this one has never had any.
///
/// # Errors
/// It names the better one.
pub(crate) fn may_trust(
    status: &StatusReply,
    name: &str,
    me: &str,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let volume = named::volume(&status.state.cib, name)?;
    keep_complete(&status.state, volume, me, inspect)?;
    let all = lineages(&status.state, volume, &volume.replicas, inspect)?;
    let Some(own) = all.get(me) else { return refuse_blank(status, volume, me, inspect) };
    let better = |other: &Lineage| other.consistent && other.includes(own) && !own.includes(other);
    let newer = all.iter().filter(|(_, other)| better(other));
    if let Some((node, other)) = newer.max_by_key(|(_, other)| other.checkpoint) {
        return Err(no(
            format!(
                "{node} has newer data of {name}: checkpoint {} there, and {} here",
                other.checkpoint, own.checkpoint
            ),
            format!(
                "run this command on {node}; to use the older data, stop the cluster there first"
            ),
        ));
    }
    let Some(known) = status.state.replicas.get(name).filter(|_| own.generation == 0) else {
        return Ok(());
    };
    // A replica that has missed its replacement still has the former disk.
    let was_filled = |node: &String| {
        !known.empty.contains(node) || known.added.get(node).is_some_and(|it| it.while_away)
    };
    let is_known = |on: &&Replica| known.disks.contains_key(&on.node);
    for on @ Replica { node, .. } in volume.replicas.iter().filter(is_known) {
        let is_away = !status.nodes.get(node).is_some_and(|line| line.alive);
        let is_silent = is_away || matches!(inspect(on), Err(NoReport::Silent(_)));
        if is_silent && !all.contains_key(node) && was_filled(node) {
            let mut remedy =
                format!("start {node}; if it is lost for good: {}", way_out(status, volume, node));
            remedy.extend(rescue(&status.state, volume, me));
            let why = format!("{me} has no complete copy of {name}, and {node} is away with it");
            return Err(no(why, remedy));
        }
    }
    refuse_blank(status, volume, me, inspect)
}

/// Refuses to go on with a disk of zeroes, unless each other replica is seen to have one too. Only
/// samples count here, because a whole disk that has lost its metadata also starts as empty.
fn refuse_blank(
    status: &StatusReply,
    volume: &Volume,
    me: &str,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let is_blank = |disk: DiskReport| disk.content == Some(DiskContent::Blank);
    if !volume.replicas.iter().any(|on| on.node == me && inspect(on).is_ok_and(is_blank)) {
        return Ok(());
    }
    let mut others = Vec::from_iter(&volume.replicas);
    // Also one that has never started: after a reinstallation, it may have all data.
    others.retain(|on| on.node != me && !inspect(on).is_ok_and(is_blank));
    let remedy = match others.iter().find(|on| inspect(on).is_err()) {
        Some(Replica { node, disk }) => format!(
            "bring {node} back with {disk}; if that is lost for good: {}",
            way_out(status, volume, node)
        ),
        None if others.is_empty() => return Ok(()),
        None => "start the replica with the best data, and run this command on its node".to_owned(),
    };
    let nodes = Vec::from_iter(others.iter().map(|on| on.node.as_str())).join(" and ");
    Err(no(format!("the disk of {name} on {me} is blank, and would overwrite {nodes}"), remedy))
}

/// Says how to read a disk that was complete when its volume was deleted. It counts as empty after
/// the volume has come back, but the first sync writes the same data again. The log cannot tell
/// whether the disk was exchanged since, so it is not promoted.
fn rescue(state: &State, volume: &Volume, me: &str) -> Option<String> {
    let Volume { name, day0, size_bytes, .. } = volume;
    let replica = volume.replicas.iter().find(|replica| replica.node == me)?;
    let old = state.retired.iter().rfind(|old| old.volume.day0 == *day0)?;
    let disk = &replica.disk;
    let how = match state.storage.disk(me, disk) {
        Some(_) => format!(
            "`crm volume remove-replica {name} {me}`, then `crm pool recover {me}:{disk}` and `crm snapshot clone`"
        ),
        None => format!("copy its first {} to a new volume", show_size(*size_bytes)),
    };
    (old.complete.contains(me) && old.volume.replicas.contains(replica)).then(|| {
        format!(
            ". {disk} on {me} had all data when {name} was deleted, and may still have it: {how}"
        )
    })
}

/// Says how a volume gets data again when a node is lost, and the other replicas never had any.
fn way_out(status: &StatusReply, volume: &Volume, lost: &str) -> String {
    let state = &status.state;
    let name = &volume.name;
    let online = kept::online(status);
    let has_data = |(node, path): &DiskId| {
        online.contains(node)
            && state.storage.disk(node, path).is_some_and(|disk| disk.is_kept() && disk.exists())
    };
    match kept::of_volume(state, volume).into_iter().find(has_data) {
        Some((node, path)) => format!(
            "`crm pool recover {node}:{path}` makes a snapshot of a former disk, for `crm snapshot rollback`"
        ),
        None if waits(state, name, lost) => format!("delete {name}, and create it without {lost}"),
        None if state.up_to_date(name).iter().eq([lost]) => {
            format!("roll back to a snapshot (crm snapshot list {name}), or restore a backup")
        }
        None => format!("crm volume remove-replica {name} {lost}"),
    }
}

/// Returns whether the present disk of a replica has to be taken by force. That is not so while it
/// is in use. Refuses if it has the only up-to-date data.
pub(crate) fn may_take(
    status: &StatusReply,
    name: &str,
    node: &str,
    inspect: Inspect<'_>,
) -> Result<bool, Refusal> {
    let volume = named::volume(&status.state.cib, name)?;
    let report = replicas::of(status, name, node).filter(|report| !report.refused);
    let alive = status.nodes.get(node).is_some_and(|line| line.alive);
    if alive && report.is_some_and(|report| report.disk != DiskState::Diskless) {
        return Ok(false);
    }
    let good = status.state.up_to_date(name);
    let started = status.state.replicas.get(name).is_some_and(|r| r.disks.contains_key(node));
    if started && good.len() == 1 && good.contains(node) {
        let all = lineages(&status.state, volume, &volume.replicas, inspect)?;
        if all.get(node).is_some_and(|own| own.consistent && own.up_to_date) {
            return Err(no(
                format!("nothing was changed: {node} has the only up-to-date replica of {name}"),
                "leave out --force",
            ));
        }
    }
    may_do_without(&status.state, volume, node, inspect)?;
    Ok(true)
}

/// Refuses to reset the disk of a replica if the other disks lack writes that it has.
pub(crate) fn may_do_without(
    state: &State,
    volume: &Volume,
    node: &str,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    keep_whole(state, volume, |replica| replica.node == node, inspect)?;
    keep_uncompared(state, volume, |replica| replica.node == node)?;
    let (own, others): (Vec<_>, Vec<_>) =
        recorded(state, volume).into_iter().partition(|replica| replica.node == node);
    keep_latest(state, volume, [&others, &own], inspect)
}
