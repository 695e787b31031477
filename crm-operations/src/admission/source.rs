//! Guards the source of a volume that starts on the disks of another one.
//!
//! The first sync copies the source over all other disks. The data plane protects only data with a
//! signature, and the log protects a pool's disk from another one in a pool. For the rest there is
//! one rule: a disk that may still have the data of a deleted volume is overwritten only from a
//! disk that has all of it.

use super::Inspect;
use crm_core::cib::{Cib, Replica, Volume, pool_of};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::replicas::report;
use crm_core::report::{DiskContent, NoReport};
use crm_core::storage::PoolDisk;
use crm_core::store::{Retired, State};

/// Returns the deleted volume whose data this new one would go on with.
pub(super) fn earlier<'a>(state: &'a State, new: &Volume) -> Option<&'a Retired> {
    state.retired.iter().rfind(|Retired { volume: old, .. }| {
        (&old.name, old.small_sectors) == (&new.name, new.small_sectors)
            && old.size_bytes <= new.size_bytes
            && old.replicas.iter().any(|replica| new.replicas.contains(replica))
    })
}

/// Returns the deleted volume that had this disk, whatever its name.
pub(super) fn last_user<'a>(state: &'a State, replica: &Replica) -> Option<&'a Retired> {
    state.retired.iter().rfind(|old| old.volume.replicas.contains(replica))
}

pub(super) fn is_plain(state: &State, replica: &Replica) -> bool {
    pool_of(&state.cib.pools, &replica.node, &replica.disk).is_none()
}

/// Returns whether a pool does not have a disk, and so would make a blank one.
pub(super) fn is_unmade(state: &State, replica: &Replica, inspect: Inspect<'_>) -> bool {
    !is_plain(state, replica)
        && state.storage.disk(&replica.node, &replica.disk).is_none()
        && inspect(replica).is_err()
}

pub(crate) fn is_away(state: &State, node: &str) -> bool {
    state.status.nodes.get(node).is_none_or(|status| status.session == 0)
}

/// Returns whether a node may not have released its disk of a deleted volume.
pub(super) fn may_hold(state: &State, old: &Volume, node: &str) -> bool {
    let is_its = |day0| day0 == old.day0 || state.cib.volume(&old.name).is_none();
    is_away(state, node) || report(state, &old.name, node).is_some_and(|r| is_its(r.day0))
}

/// Returns the day 0 of the volume whose data a disk had when it was released, if it is unchanged.
pub(super) fn untouched(replica: &Replica, inspect: Inspect<'_>) -> Option<u64> {
    inspect(replica).ok().filter(|disk| !disk.lacks_data)?.untouched
}

/// Returns whether a disk still has all data of a deleted volume.
pub(super) fn is_whole(old: &Retired, replica: &Replica, inspect: Inspect<'_>) -> bool {
    old.volume.replicas.contains(replica)
        && old.complete.contains(&replica.node)
        && untouched(replica, inspect) == Some(old.volume.day0)
}

/// Returns whether a disk with all data of a deleted volume was out of reach at the deletion, and
/// is back.
fn has_returned(old: &Retired, replica: &Replica, inspect: Inspect<'_>) -> bool {
    let found = inspect(replica).ok().and_then(|disk| disk.replica);
    old.complete.contains(&replica.node)
        && found.is_some_and(|found| {
            (found.day0, &found.node) == (old.volume.day0, &replica.node)
                && found.consistent
                && Some(found.checkpoint) >= old.checkpoint
        })
}

/// Returns the deleted volume whose data a plain disk has, or may turn out to have.
fn had_data_of<'a>(state: &'a State, disk: &Replica, inspect: Inspect<'_>) -> Option<&'a Retired> {
    if !is_plain(state, disk) {
        return None;
    }
    if let Some(day0) = untouched(disk, inspect) {
        // A copied definition shares the day 0.
        let all = state.retired.iter().filter(|old| old.volume.day0 == day0);
        return all.max_by_key(|old| old.volume.replicas.contains(disk));
    }
    let is_silent = matches!(inspect(disk), Err(NoReport::Silent(_)));
    last_user(state, disk).filter(|old| is_silent || may_hold(state, &old.volume, &disk.node))
}

/// Returns whether a disk may have data of a deleted volume that the `source` of `new` lacks.
fn is_at_risk(
    state: &State,
    new: &Volume,
    replica: &Replica,
    source: &Replica,
    inspect: Inspect<'_>,
) -> bool {
    let is_kept = state.storage.disk(&replica.node, &replica.disk).is_some_and(PoolDisk::exists);
    if !(is_plain(state, replica) || is_kept && is_plain(state, source)) {
        return false;
    }
    let held = untouched(replica, inspect);
    let is_its = |old: &&Retired| held.is_none_or(|day0| day0 == old.volume.day0);
    let Some(old) = last_user(state, replica).filter(is_its) else {
        // It was removed from its volume, or the log has forgotten that, or knows of a later volume
        // that never took it.
        return held.is_some_and(|day0| {
            let old = state.retired.iter().rfind(|old| old.volume.day0 == day0);
            state.cib.volumes.iter().all(|volume| volume.day0 != day0)
                && !old.is_some_and(|old| is_whole(old, source, inspect))
        });
    };
    // A mount changes a disk, which still has newer data than a source that was behind, or that
    // was no replica.
    let is_newer = old.complete.contains(&replica.node)
        && match old.volume.replicas.contains(source) {
            true => !old.complete.contains(&source.node),
            false => new.replicas.contains(replica) || new.day0 == old.volume.day0,
        };
    let has_data = may_hold(state, &old.volume, &replica.node)
        || match inspect(replica) {
            Ok(disk) => {
                disk.replica.is_some() || (disk.untouched.is_some() || is_newer) && !disk.lacks_data
            }
            Err(NoReport::Silent(_)) => true,
            // It may be plugged in again. If the source is missing too, somebody has cleared up,
            // unless a pool still lists this disk.
            Err(NoReport::Unreadable(_)) => {
                (is_kept || !matches!(inspect(source), Err(NoReport::Unreadable(_))))
                    && (old.complete.contains(&replica.node)
                        || untouched(source, inspect) != Some(old.volume.day0))
            }
        };
    has_data && !is_whole(old, source, inspect)
}

/// Refuses a source that would overwrite data of a deleted volume which it may not have itself.
pub(super) fn keep_data(
    state: &State,
    volume: &Volume,
    source: &Replica,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let Volume { name, replicas, .. } = volume;
    let first = &source.node;
    // A replica that is left out now would be overwritten when it is added again.
    let former = earlier(state, volume).or_else(|| had_data_of(state, source, inspect));
    // An old export may name none of the disks that the volume had last.
    let last = state
        .retired
        .iter()
        .rfind(|old| old.volume.name == *name && old.volume.day0 == volume.day0);
    let former = former.into_iter().chain(last).flat_map(|old| &old.volume.replicas);
    let former = former.filter(|replica| is_plain(state, replica));
    let mut others = Vec::from_iter(replicas.iter().chain(former).filter(|other| *other != source));
    others.retain(|other| is_at_risk(state, volume, other, source, inspect));
    let is_complete =
        |r: &Replica| last_user(state, r).is_some_and(|old| old.complete.contains(&r.node));
    let rank = |r: &&Replica| (untouched(r, inspect).is_none(), !is_complete(r));
    let Some(best @ Replica { node, disk }) = others.into_iter().min_by_key(rank) else {
        return Ok(());
    };
    let why = format!(
        "nothing was changed: {disk} on {node} may have data of a deleted volume, and {name} would start with the disk on {first}, which may lack it"
    );
    let is_awaited = |old: &Retired| {
        is_complete(source) && !waits(state, name, first) && may_hold(state, &old.volume, first)
    };
    let is_there = untouched(best, inspect).is_some();
    let remedy = if is_there && is_complete(best) {
        format!("list {node} first, without `assume-clean`")
    } else if last_user(state, source).is_some_and(is_awaited) {
        format!("try again when {first} is online and has released its disk")
    } else if last_user(state, source).is_some_and(|old| has_returned(old, source, inspect)) {
        format!(
            "the disk on {first} had the newest data, but missed the deletion: see that nothing has changed it"
        )
    } else if is_complete(best) && !is_complete(source) && inspect(best).is_ok() {
        format!("{node} had the newest data: if its disk still has that, list it first")
    } else if is_there && is_complete(source) && untouched(source, inspect).is_some() {
        format!("{first} still has all data of the volume that used its disk last")
    } else if is_there && is_complete(source) {
        format!(
            "{first} had the newest data, but its disk has changed or is missing: look at it; to keep the data on {node}, list only that replica, with --force"
        )
    } else if is_there {
        format!("to keep the data on {node}, list only that replica, with --force")
    } else {
        format!("try again when {node} is online, has that disk, and has released it")
    };
    let remedy = format!("{remedy}; --force takes {first} as the source, and gives that data up");
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

/// Returns whether only its node still knows that a plain disk has the data of a deleted volume.
fn has_forgotten_data(state: &State, disk: &Replica, inspect: Inspect<'_>) -> bool {
    let mut known = state.cib.volumes.iter().chain(state.retired.iter().map(|old| &old.volume));
    is_plain(state, disk)
        && untouched(disk, inspect).is_some_and(|day0| known.all(|volume| volume.day0 != day0))
}

/// Refuses to bring an earlier volume back with the data that another one has left on its disk. Its
/// services would write to that. A volume that the cluster has never had is taken as a new name.
pub(super) fn keep_identity(
    state: &State,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &new.name;
    let is_earlier = state.forgotten.contains(&new.day0)
        || state.retired.iter().any(|old| old.volume.name == *name)
        || state
            .revisions
            .iter()
            .any(|then| then.cib.volume(name).is_some_and(|old| old.day0 != new.day0));
    for own @ Replica { node, disk } in new.replicas.iter().filter(|_| is_earlier) {
        let present = state.cib.volumes.iter().find(|other| other.replicas.contains(own));
        let owner = present.or_else(|| had_data_of(state, own, inspect).map(|old| &old.volume));
        if let Some(Volume { name: other, .. }) =
            owner.filter(|it| it.name != *name && it.day0 != new.day0)
        {
            let why = format!(
                "nothing was changed: {disk} on {node} may have the data of {other} now, and {name} would write to it"
            );
            let remedy = format!(
                "give {name} another disk; if that data may go, or is meant for {name}, add --force"
            );
            return Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy));
        }
    }
    Ok(())
}

/// Refuses to fill the disk of a deleted volume from another volume. That may have the same name:
/// a file without `day0` makes such a one if it names other disks, and the right file follows it.
pub(crate) fn keep_deleted(
    state: &State,
    wanted: &[Volume],
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    // One `--force` holds for them all, so the refusal names each.
    let mut risks = Vec::new();
    for new in wanted {
        let name = &new.name;
        let Some(present) = state.cib.volume(name) else { continue };
        let is_other = |old: &Retired| old.volume.name != *name || old.volume.day0 != present.day0;
        if !state.retired.iter().any(is_other) && state.forgotten.is_empty() {
            continue;
        }
        for added in new.replicas.iter().filter(|r| !present.replicas.contains(r)) {
            // A disk that cannot be seen may come back with the data.
            let is_unseen = is_plain(state, added) && inspect(added).is_err();
            let unseen = last_user(state, added).filter(|_| is_unseen);
            let old = unseen.or_else(|| had_data_of(state, added, inspect));
            let Replica { node, disk } = added;
            if old.is_none() && has_forgotten_data(state, added, inspect) {
                risks.push(format!(
                    "{disk} on {node} has the data of a volume that was deleted long ago"
                ));
            }
            risks.extend(old.filter(|old| is_other(old)).map(|old| {
                format!(
                    "{disk} on {node} may have the data of an earlier volume {}",
                    old.volume.name
                )
            }));
        }
    }
    if risks.is_empty() {
        return Ok(());
    }
    let why = format!("nothing was changed: {}. It would be overwritten", risks.join(", and "));
    let remedy = "if the present volume has that data, or it may go, add --force; otherwise choose another disk, or bring that volume back: a present one of its name has to be saved and deleted first";
    Err(Refusal::new(Code::DataLoss, why).remedy(remedy))
}

/// Refuses a volume that a command makes, if its first sync would overwrite the data of a deleted
/// volume from a disk that lacks it. A person may well reuse all disks of one.
pub(crate) fn keep_unrelated(
    state: &State,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let Some(source) = new.near().next().filter(|_| !state.retired.is_empty()) else {
        return Ok(());
    };
    for own @ Replica { node, disk } in new.replicas.iter().filter(|own| *own != source) {
        let Some(old) = had_data_of(state, own, inspect) else { continue };
        let is_newer = old.complete.contains(node) && !old.complete.contains(&source.node);
        let is_unseen = is_away(state, &source.node) || inspect(source).is_err();
        if is_newer || is_unseen || had_data_of(state, source, inspect) != Some(old) {
            let name = &old.volume.name;
            let why = format!("{disk} on {node} may have the data of the deleted volume {name}");
            let remedy = "choose another disk, or add --force if that data may go";
            return Err(Refusal::new(Code::DataLoss, why)
                .about(&new.name)
                .about(node)
                .remedy(remedy));
        }
    }
    Ok(())
}

/// Refuses to hand the disks of a volume to another one in the change that deletes it, as a new
/// name or an old file does. Only after the deletion is it known which disk has all data. `--force`
/// does not help, because people give it to delete a volume in use.
pub(super) fn delete_first(
    state: &State,
    cib: &Cib,
    new: &Volume,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let has_started =
        |old: &&Volume| state.replicas.get(&old.name).is_some_and(|r| !r.disks.is_empty());
    let gone = state.cib.volumes.iter().filter(|old| cib.volume(&old.name).is_none());
    let gone = Vec::from_iter(gone.filter(has_started));
    let present = state.cib.volume(&new.name);
    let added = new.replicas.iter().filter(|r| present.is_none_or(|v| !v.replicas.contains(r)));
    for replica in added.filter(|r| !gone.is_empty() && is_plain(state, r)) {
        // The disk may have another path now.
        let found = inspect(replica).ok().and_then(|disk| disk.replica).map(|found| found.day0);
        let had = |old: &&&Volume| old.replicas.contains(replica) || found == Some(old.day0);
        let Some(Volume { name, replicas, size_bytes, .. }) = gone.iter().find(had) else {
            continue;
        };
        let Replica { node, disk } = replica;
        let (effect, keep) = match present {
            Some(_) => ("would overwrite it", "volume"),
            None if new.size_bytes < *size_bytes => ("is too small for its data", "volume"),
            None if replicas.len() == 1 && new.replicas.len() == 1 => continue,
            None => ("might not start with the newest data", "name"),
        };
        let other = &new.name;
        let why = format!(
            "nothing was changed: {disk} on {node} belongs to {name}, and {other} {effect}"
        );
        let remedy =
            format!("keep the {keep} {name}; or first delete {name} in a change of its own");
        return Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy));
    }
    Ok(())
}

pub(super) fn has_started(state: &State, volume: &str, node: &str) -> bool {
    state.replicas.get(volume).is_some_and(|known| known.disks.contains_key(node))
}

/// Returns whether a node is to be the source of a volume, and has not started yet.
pub(super) fn waits(state: &State, volume: &str, node: &str) -> bool {
    state.replicas.get(volume).is_some_and(|known| known.first.contains(node))
        && !has_started(state, volume, node)
}

/// Returns whether the disk of a replica was taken. For a source, that happens without a person
/// only if the disk was found whole.
fn is_taken(state: &State, volume: &str, node: &str) -> bool {
    state.replicas.get(volume).is_some_and(|known| known.takes.contains_key(node))
}

/// Refuses to take another disk for the source.
pub(crate) fn keep_disk(
    state: &State,
    volume: &Volume,
    new: &Replica,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let Replica { node, disk } = new;
    let present = volume.replicas.iter().find(|replica| replica.node == *node);
    let of_any_disk =
        || present.into_iter().chain(&volume.replicas).find_map(|r| last_user(state, r));
    let old = earlier(state, volume).or_else(of_any_disk);
    let Some(old) = old.filter(|_| waits(state, name, node)) else { return Ok(()) };
    // The source may have been changed after the deletion, and a person may take it as it is. But
    // it may as well be a spare, so it must not replace a complete disk.
    let may_be_own = present == Some(new) && !is_taken(state, name, node);
    let others = volume.replicas.iter().filter(|replica| replica.node != *node);
    let others = others.filter(|r| {
        old.volume.replicas.contains(r)
            && (!may_be_own || old.complete.contains(&r.node))
            && (is_taken(state, name, &r.node)
                || has_started(state, name, &r.node)
                || untouched(r, inspect) == Some(old.volume.day0)
                // A disk that cannot be seen may come back with the data.
                || is_away(state, &r.node)
                || is_plain(state, r) && inspect(r).is_err())
    });
    let best = others.min_by_key(|replica| !old.complete.contains(&replica.node));
    let Some(Replica { node: other, .. }) = best.filter(|_| !is_whole(old, new, inspect)) else {
        return Ok(());
    };
    let why = format!(
        "nothing was changed: {node} is to give its data of {name} to {other}, and {disk} does not have that data"
    );
    let which = if old.complete.contains(other) { "all of the data" } else { "older data" };
    let mut remedy = format!(
        "bring the former disk back; if it is lost, start {name}, run `crm volume promote {name} --force` on {other}, which has {which}, and try again"
    );
    if report(state, name, other).is_some_and(|report| report.refused) {
        remedy = format!(
            "{remedy}. Before that, `crm volume replace {name} {other} --force` takes the disk there as it is"
        );
    }
    if may_be_own {
        remedy = format!("{remedy}. To keep {disk} instead, remove the replica on {other} first");
    }
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

fn is_spare(state: &State, replica: &Replica, inspect: Inspect<'_>) -> bool {
    last_user(state, replica).is_none() || inspect(replica).is_ok_and(|disk| disk.lacks_data)
}

fn may_be_complete(state: &State, replica: &Replica, inspect: Inspect<'_>) -> bool {
    last_user(state, replica).is_some_and(|old| old.complete.contains(&replica.node))
        && !is_spare(state, replica, inspect)
}

/// Refuses to go on with a spare or an older disk before the volume has got its first data, while
/// another disk may still have all data of a deleted volume.
pub(super) fn keep_complete(
    state: &State,
    volume: &Volume,
    node: &str,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &volume.name;
    let Some(own) = volume.replicas.iter().find(|replica| replica.node == node) else {
        return Ok(());
    };
    let good = state.up_to_date(name);
    if state.checkpoint(name) > 0 || !good.iter().all(|node| waits(state, name, node)) {
        return Ok(());
    }
    if may_be_complete(state, own, inspect) {
        return Ok(());
    }
    let has_data = !is_spare(state, own, inspect);
    let mut complete = Vec::from_iter(volume.near().filter(|r| may_be_complete(state, r, inspect)));
    if has_data {
        // Older data may stand in for a source whose disk has gone. A spare may not.
        complete.retain(|r| {
            !waits(state, name, &r.node)
                || last_user(state, r)
                    .is_some_and(|old| is_whole(old, r, inspect) || has_returned(old, r, inspect))
        });
    }
    let best = complete.into_iter().min_by_key(|replica| inspect(replica).is_err());
    let Some(Replica { node: other, disk }) = best else { return Ok(()) };
    let lack = if has_data { "may have older data" } else { "may be a spare" };
    let why = format!(
        "nothing was changed: the disk of {name} on {node} {lack}, and {disk} on {other} may still have all data"
    );
    let otherwise = if good.contains(other) {
        format!("delete {name} and create it anew")
    } else {
        format!("crm volume remove-replica {name} {other}")
    };
    let remedy = format!("run this command on {other}; if that disk is lost: {otherwise}");
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

/// Refuses to put another replica before the source, or another disk in its place. The log would
/// make that one the source.
pub(super) fn keep_order(
    state: &State,
    before: &Volume,
    after: &Volume,
    force: bool,
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let name = &before.name;
    if before.day0 != after.day0 {
        return Ok(());
    }
    // The source of a volume that has come back need not be listed first.
    for source in before.near().filter(|source| waits(state, name, &source.node)) {
        let is_other = |next: &&Replica| next.node == source.node && next.disk != source.disk;
        if let Some(next) = after.replicas.iter().find(is_other) {
            keep_disk(state, before, next, inspect)?;
        }
    }
    let Some((source, next)) = before.near().next().zip(after.near().next()) else { return Ok(()) };
    let node = &source.node;
    if *node == next.node || !waits(state, name, node) {
        return Ok(());
    }
    if let Some(old) = last_user(state, source)
        && (is_taken(state, name, node) || is_whole(old, source, inspect))
        && !is_whole(old, next, inspect)
    {
        let why = format!(
            "nothing was changed: {name} has come back with the data on {node}, and {} would overwrite it",
            next.node
        );
        let remedy = format!("keep {node} as the first replica until {name} has started");
        return Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy));
    }
    // A deleted volume may never have filled the disk, or a person has taken it with other data.
    let is_known = last_user(state, source).is_some_and(|old| {
        is_whole(old, source, inspect)
            || old.complete.contains(node) && !is_taken(state, name, node)
    });
    if !(is_known || before.assume_clean) {
        keep_source(state, after, (source, next), inspect)?;
    }
    if force { Ok(()) } else { keep_data(state, after, next, inspect) }
}

/// Refuses to put another disk before a `source` that may have data, and has not started. Its node
/// may have accepted it, and does not look at it again.
fn keep_source(
    state: &State,
    after: &Volume,
    (source, next): (&Replica, &Replica),
    inspect: Inspect<'_>,
) -> Result<(), Refusal> {
    let Replica { node, disk } = source;
    let name = &after.name;
    // Another path may lead to the same disk.
    let stays = after.replicas.iter().any(|replica| replica.node == *node);
    // Any other refusal may be about a later change, such as a new size.
    let code = report(state, name, node).and_then(|said| said.code);
    let is_refused = code.as_deref() == Some("foreign-disk") && after.replicas.contains(source);
    if !(stays && is_plain(state, source)) || is_refused && !is_taken(state, name, node) {
        return Ok(());
    }
    let is_blank = inspect(source).is_ok_and(|it| it.content == Some(DiskContent::Blank));
    if is_blank && after.replicas.contains(source) {
        return Ok(());
    }
    let why = format!(
        "nothing was changed: {name} is to start with the data in {disk} on {node}, and {} would overwrite it",
        next.node
    );
    let remedy = format!(
        "keep {node} as the first replica until {name} has started; to start with another disk, run `crm configure delete {name}` first"
    );
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}
