//! Guards that keep the newest data of a volume. They read the metadata on the disks, so they know
//! nothing of a replica that has it in files, or whose node is away.

use super::room::Disks;
use crate::args::VolumeSize;
use crate::fail::Fail;
use crate::named;
use crate::replica_reports;
use crate::shell::Shell;
use crm_core::cib::{Cib, Replica, Volume};
use crm_core::recovery::{Lineage, newest};
use crm_proto::block::{DiskState, FoundReplica, ReplicaSpec};
use crm_proto::local::StatusReply;
use std::collections::BTreeMap;

pub(super) fn lineage(found: &FoundReplica) -> Result<Lineage, Fail> {
    let number = |hex: &String| {
        u64::from_str_radix(hex, 16).map_err(|e| {
            Fail::refused(format!("{} reports the generation `{hex}`: {e}", found.node))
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

/// Returns how far the data of a volume has come on these disks, by node.
fn lineages(
    shell: &mut Shell<'_>,
    day0: u64,
    replicas: &[Replica],
) -> Result<BTreeMap<String, Lineage>, Fail> {
    let disks = Disks::inspect(shell, replicas, VolumeSize::Bytes(0))?;
    let own = disks.found().filter(|(on, found)| found.day0 == day0 && found.node == on.node);
    own.map(|(on, found)| Ok((on.node.clone(), lineage(found)?))).collect()
}

/// Refuses a new volume on the disks of one that the cluster does not know, unless it goes on with
/// the newest data of that volume. That is so for a fitting export after a reinstallation.
pub(super) fn adopt(shell: &mut Shell<'_>, base: &Cib, new: &Volume) -> Result<(), Fail> {
    let disks = Disks::inspect(shell, &new.replicas, VolumeSize::Bytes(0))?;
    let mut held: Vec<_> = disks.found().collect();
    if held.is_empty() {
        return Ok(());
    }
    // blockd guards the volumes that it knows, also one that was deleted just now.
    let status = shell.daemon.status()?;
    held.retain(|(on, found)| {
        let report = replica_reports::of(&status, &found.volume, &on.node);
        base.volumes.iter().all(|volume| volume.day0 != found.day0)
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
    let best = newest(&all.collect::<Result<_, Fail>>()?).unwrap_or_default();
    let sources = if new.assume_clean { new.replicas.len() } else { 1 };
    if fits && new.replicas.iter().take(sources).all(|replica| best.contains(&replica.node)) {
        return Ok(());
    }
    Err(Fail::with_remedy(
        format!(
            "nothing was changed: {disk} on {node} holds a replica of `{}`, and this definition of `{}` would not keep its newest data",
            found.volume, new.name
        ),
        format!("bring that volume back first: crm volume recover {node}:{disk}"),
    ))
}

/// Refuses a change that takes the disks of all up-to-date replicas out of use. Another path of the
/// same disk, or a complete copy of it, keeps the data.
pub(super) fn keep(shell: &mut Shell<'_>, old: &Volume, new: &Volume) -> Result<(), Fail> {
    if old.day0 != new.day0 || old.replicas.iter().all(|replica| new.replicas.contains(replica)) {
        return Ok(());
    }
    let good = shell.daemon.status()?.state.up_to_date(&old.name);
    let of_good = |volume: &Volume| -> Vec<Replica> {
        volume.replicas.iter().filter(|replica| good.contains(&replica.node)).cloned().collect()
    };
    let (before, after) = (of_good(old), of_good(new));
    // The log itself refuses to remove all of these nodes.
    if after.is_empty() || before.iter().any(|replica| after.contains(replica)) {
        return Ok(());
    }
    // In this order, a disk that is being written does not look older under its new path.
    let had = lineages(shell, old.day0, &before)?;
    let has = lineages(shell, old.day0, &after)?;
    let whole = |(node, had): (&String, &Lineage)| {
        had.generation == 0 || has.get(node).is_some_and(|has| has.consistent && has.includes(had))
    };
    if had.is_empty() || had.iter().any(whole) {
        return Ok(());
    }
    let places: Vec<String> = before.iter().map(|r| format!("{}:{}", r.node, r.disk)).collect();
    Err(Fail::with_remedy(
        format!(
            "nothing was changed: the newest data of {} is on {}, and no such disk would be left",
            old.name,
            places.join(" and ")
        ),
        "keep at least one of these disks until another replica is in sync",
    ))
}

/// Refuses to go on with the replica on this node if another one is known to be better: it has all
/// of this data and more, or this one has never had any.
pub(super) fn may_trust(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    name: &str,
) -> Result<(), Fail> {
    let volume = named::volume(&status.state.cib, name)?;
    let all = lineages(shell, volume.day0, &volume.replicas)?;
    let Some(own) = all.get(&status.me) else { return Ok(()) };
    let better = |other: &Lineage| other.consistent && other.includes(own) && !own.includes(other);
    let newer = all.iter().filter(|(_, other)| better(other));
    if let Some((node, other)) = newer.max_by_key(|(_, other)| other.checkpoint) {
        return Err(Fail::with_remedy(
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
    let unseen = |node: &&String| !all.contains_key(*node) && !known.empty.contains(*node);
    let away = |node: &&String| !status.nodes.get(*node).is_some_and(|line| line.alive);
    known.disks.keys().filter(unseen).find(away).map_or(Ok(()), |node| {
        Err(Fail::with_remedy(
            format!("{} has never had the data of {name}, and {node} is away with it", status.me),
            format!(
                "start {node}; if it is lost for good: crm volume remove-replica {name} {node}"
            ),
        ))
    })
}

/// Returns whether the present disk of a replica has to be taken by force. That is not so while it
/// is in use. Refuses if it has the only up-to-date data.
pub(super) fn may_take(shell: &mut Shell<'_>, name: &str, node: &str) -> Result<bool, Fail> {
    let status = shell.daemon.status()?;
    let volume = named::volume(&status.state.cib, name)?;
    let report = replica_reports::of(&status, name, node).filter(|report| !report.refused);
    let alive = status.nodes.get(node).is_some_and(|line| line.alive);
    if alive && report.is_some_and(|report| report.disk > DiskState::Inconsistent) {
        return Ok(false);
    }
    let good = status.state.up_to_date(name);
    let started = status.state.replicas.get(name).is_some_and(|r| !r.first.contains(node));
    if started && good.len() == 1 && good.contains(node) {
        let all = lineages(shell, volume.day0, &volume.replicas)?;
        if all.get(node).is_some_and(|own| own.consistent && own.up_to_date) {
            return Err(Fail::with_remedy(
                format!("nothing was changed: {node} has the only up-to-date replica of {name}"),
                "leave out --force",
            ));
        }
    }
    Ok(true)
}
