//! Guards for each request that gives up the data of a replica, or prefers it to the others.

use super::trust::none_better;
use crate::admission::{Facts, newest, source};
use crate::drafts::{receiving, whole};
use crate::named;
use crate::status::replicas::{Condition, condition, of, up_to_date};
use crm_core::cib::{Replica, pool_of};
use crm_core::operation::{Arrival, Job, Step, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskState, StatusReply};
use crm_core::store::{Command, Decision, LEVEL_OF_CHECKPOINTS, State};

fn is_alive(status: &StatusReply, node: &str) -> bool {
    status.nodes.get(node).is_some_and(|line| line.alive)
}

/// Returns whether a replica has every write. It may be stopped.
fn has_all(status: &StatusReply, name: &str, node: &str) -> bool {
    up_to_date(status, name, node)
        || status.state.up_to_date(name).contains(node)
            && condition(status, name, node) == Condition::Unknown
}

/// Returns the other near replicas of a volume that have every write. One that is stopped does not
/// stand in for one that runs.
fn others<'a>(status: &'a StatusReply, name: &str, node: &str) -> Vec<&'a str> {
    let all = status.state.cib.volume(name).into_iter().flat_map(|volume| volume.near());
    let runs = up_to_date(status, name, node);
    let counts = if runs { up_to_date } else { has_all };
    let good =
        all.filter(|r| counts(status, name, &r.node) && status.state.is_in_order(&r.node, &r.disk));
    good.map(|replica| replica.node.as_str()).filter(|other| *other != node).collect()
}

/// Refuses to give up a good replica if it is the only one, or the only one in reach.
pub(super) fn keeps_a_copy(status: &StatusReply, name: &str, node: &str) -> Result<(), Refusal> {
    if !has_all(status, name, node) {
        return Ok(());
    }
    let others = others(status, name, node);
    let (why, remedy) = if others.is_empty() {
        (
            format!("{node} has the only up-to-date replica of {name}"),
            format!("repair another replica first: crm volume status {name}"),
        )
    } else if is_alive(status, node) && !others.iter().any(|other| is_alive(status, other)) {
        (
            format!("{node} has the only up-to-date replica of {name} that is online"),
            format!("start {} first", others.join(" or ")),
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy))
}

/// Returns whether it is certain which disk a `--force` is for. Outside a pool, the path may lead
/// to any disk after the boot of a node that is away. Only its session tells which boot is meant.
pub(super) fn is_identified(status: &StatusReply, Replica { node, disk }: &Replica) -> bool {
    is_alive(status, node) && !source::is_away(&status.state, node)
        || pool_of(&status.state.cib.pools, node, disk).is_some()
}

/// Checks that whatever the disk of a replica holds may be overwritten.
pub(super) fn may_overwrite(status: &StatusReply, name: &str, node: &str) -> Result<(), Refusal> {
    let known = status.state.replicas.get(name);
    let started = known.is_some_and(|known| known.disks.contains_key(node));
    if started { keeps_a_copy(status, name, node) } else { Ok(()) }
}

/// Checks that the data of a replica may be given up, to be copied again.
///
/// # Errors
/// It is primary or away, or no other replica that is up to date can be reached.
pub fn may_invalidate(status: &StatusReply, name: &str, node: &str) -> Result<(), Refusal> {
    named::replica(named::volume(&status.state.cib, name)?, node)?;
    let source = |other: &&str| {
        is_alive(status, other)
            && up_to_date(status, name, other)
            && condition(status, name, other) != Condition::NotLoaded
    };
    let (code, why) = if !is_alive(status, node) {
        (Code::Unavailable, format!("{node} is not online"))
    } else if !others(status, name, node).iter().any(source) {
        (Code::DataLoss, format!("no other replica of {name} that is up to date can be reached"))
    } else if of(status, name, node).is_some_and(|report| report.primary) {
        (Code::InUse, format!("{name} is primary on {node}"))
    } else {
        return Ok(());
    };
    Err(Refusal::new(code, why).about(name).remedy(format!("crm volume status {name}")))
}

/// Checks that the changes of a replica may be discarded when it meets its peers. `apart` says that
/// it refuses a peer, as in a split brain: then only a person can choose.
///
/// # Errors
/// Nobody is to choose, and it has data that another replica lacks.
pub fn may_discard(state: &State, name: &str, node: &str, apart: bool) -> Result<(), Refusal> {
    let good = state.up_to_date(name);
    let count = state.cib.volume(name).map_or(0, |volume| volume.replicas.len());
    if apart || !good.contains(node) || good.len() >= count.max(2) {
        return Ok(());
    }
    let which = match good.len() {
        1 => "its only up-to-date replica",
        _ => "data that another replica lacks",
    };
    let why = format!("{name} has no split brain on {node}, which has {which}");
    Err(Refusal::new(Code::DataLoss, why).about(name).remedy(format!("crm volume status {name}")))
}

/// Returns the entry that has to be in the log before the changes of a secondary are discarded.
/// `rivals` are the peers with which it has a split brain.
///
/// Only a replica in the in-sync record changes the record. So if the record names only this
/// side, it passes to the chosen one first. Else the discarded data would still count.
///
/// # Errors
/// The record has to pass, but this side is in use, or no whole replica of the other is online.
pub fn before_discard(
    status: &StatusReply,
    (name, node): (&str, &str),
    rivals: &[&str],
) -> Result<Option<Command>, Refusal> {
    let state = &status.state;
    let Some((volume, record)) = state.cib.volume(name).zip(state.volumes.get(name)) else {
        return Ok(None);
    };
    let near = volume.near().map(|replica| replica.node.as_str());
    let rivals: Vec<&str> = near.filter(|other| rivals.contains(other)).collect();
    let counts = |other: &str| record.in_sync.contains(other);
    let passes = counts(node) && !rivals.is_empty() && !rivals.iter().copied().any(counts);
    if !passes || state.feature_level() < LEVEL_OF_CHECKPOINTS {
        return Ok(None);
    }
    let is_primary = |other: &&String| of(status, name, other).is_some_and(|own| own.primary);
    if let Some(user) = record.in_sync.iter().filter(|other| *other != node).find(is_primary) {
        let why = format!("{name} is in use on {user}, which has the same changes as {node}");
        let remedy = format!("first, on {user}: crm volume resolve {name} --discard {user}");
        return Err(Refusal::new(Code::InUse, why).about(name).about(user).remedy(remedy));
    }
    let known = state.replicas.get(name);
    let is_lost = |rival: &str| {
        known.is_some_and(|it| it.given_up.contains(rival) || it.empty.contains(rival))
    };
    let online = rivals.iter().filter(|rival| is_alive(status, rival) && !is_lost(rival));
    let disks = online.filter_map(|rival| Some((of(status, name, rival)?.disk, *rival)));
    let Some((_, chosen)) = disks.filter(|(disk, _)| *disk > DiskState::Inconsistent).max() else {
        let why = format!("no whole replica of the other side of {name} is online");
        let remedy = format!("start or repair {} first", rivals.join(" or "));
        return Err(Refusal::new(Code::DataLoss, why).about(name).about(node).remedy(remedy));
    };
    Ok(Some(Command::All(vec![
        Command::DecideReplica {
            volume: name.to_owned(),
            node: node.to_owned(),
            decision: Decision::Discard,
        },
        Command::VolumeInSync {
            volume: name.to_owned(),
            epoch: record.epoch + 1,
            in_sync: [chosen.to_owned()].into(),
            day0: volume.day0,
        },
    ])))
}

/// Refuses a volume that its job may still format or delete. The log learns of a write only after
/// it is acknowledged, so the job could not tell that the volume was used.
fn is_made(state: &State, name: &str) -> Result<(), Refusal> {
    let makes = |job: &&Job| match &job.task {
        Task::Create { service, .. } if job.progress.step != Step::Start => {
            service.volume.as_ref().is_some_and(|volume| volume.name == name)
        }
        _ => false,
    };
    let Some(Job { id, .. }) = state.jobs.open().find(makes) else { return Ok(()) };
    let why = format!("job {id} is still making {name}");
    Err(Refusal::new(Code::Busy, why).about(name).remedy(format!("crm job wait {id}")))
}

/// Checks that a replica may become primary by hand.
///
/// # Errors
/// It is far, lacks writes, has only a part of a stream, or is still being made.
pub fn may_promote(status: &StatusReply, name: &str, node: &str) -> Result<(), Refusal> {
    let state = &status.state;
    let fills = |(job, arrival, _): (&Job, &Arrival, _)| {
        job.progress.step == Step::Fill && arrival.node == node
    };
    if !receiving(state, name).is_some_and(fills) {
        whole(state, name)?;
    }
    is_made(state, name)?;
    // With leases, the data plane asks the log itself. It also names a volume that it does not
    // have.
    let own = state.cib.volume(name).filter(|volume| named::replica(volume, node).is_ok());
    let Some(volume) = own.filter(|volume| !volume.is_attached(node)) else { return Ok(()) };
    let (why, better) = if volume.far.contains(node) {
        let most = state.cib.properties.get("max-lag").unwrap_or("16MiB");
        let why = format!(
            "the replica of {name} on {node} is far. It lacks up to {most} of the last writes, and all since it was last connected (`crm history events` shows when)"
        );
        (why, "near")
    } else if !state.up_to_date(name).contains(node) {
        (format!("the replica of {name} on {node} lacks acknowledged writes"), "better")
    } else {
        return Ok(());
    };
    let remedy = format!("if no {better} one is left: crm volume promote {name} --force");
    Err(Refusal::new(Code::DataLoss, why).about(name).remedy(remedy))
}

/// Checks a decision that a client sends by itself, and not as a step of a job.
///
/// # Errors
/// It would give up the best data of the volume.
pub fn may_decide(
    status: &StatusReply,
    (name, node): (&str, &str),
    decision: Decision,
    facts: &mut Facts<'_>,
) -> Result<(), Refusal> {
    match decision {
        Decision::Trust => none_better(status, name, node)
            .and_then(|()| newest::may_trust(status, name, node, facts.inspect)),
        Decision::Take => {
            newest::may_take(status, name, node, facts.inspect)?;
            may_overwrite(status, name, node)?;
            let volume = named::volume(&status.state.cib, name)?;
            let replica = &volume.replicas[named::replica(volume, node)?];
            source::keep_disk(&status.state, volume, replica, facts.inspect)
        }
        Decision::GiveUp => may_invalidate(status, name, node),
        // The first only tells of an order that `may_discard` has passed. The log checks the
        // second. The others give nothing up.
        Decision::Discard | Decision::Source | Decision::Unseen | Decision::Untouched => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{before_discard, is_identified, may_discard, of};
    use crate::test_cluster::Cluster;
    use crm_core::cib::Replica;
    use crm_core::refusal::Code;
    use std::sync::Arc;

    #[test]
    fn a_plain_disk_is_not_identified_while_the_daemon_of_its_node_starts() {
        let mut cluster = Cluster::with_service();
        let own = Replica { node: "delta".to_owned(), disk: "/dev/sdb".to_owned() };
        assert!(is_identified(&cluster.status(), &own));
        cluster.state.status.nodes.remove("delta");
        let mut status = cluster.status();
        status.nodes.get_mut("delta").unwrap().alive = true;
        assert!(!is_identified(&status, &own));
    }

    #[test]
    fn the_only_good_replica_is_discarded_only_in_a_split_brain() {
        let mut cluster = Cluster::with_service();
        let allowed = |cluster: &Cluster, apart| {
            may_discard(&cluster.state, "db-data", "alpha", apart).is_ok()
        };
        assert!(allowed(&cluster, false));
        cluster.cut("delta");
        assert!(!allowed(&cluster, false) && allowed(&cluster, true));
    }

    #[test]
    fn the_record_passes_to_the_chosen_side_of_a_split_brain() {
        let mut cluster = Cluster::with_service();
        let entry = |cluster: &Cluster, node, rivals: &[&str]| {
            before_discard(&cluster.status(), ("db-data", node), rivals)
        };
        assert_eq!(entry(&cluster, "alpha", &["delta"]), Ok(None), "both are in the record");
        cluster.state.volumes.get_mut("db-data").unwrap().in_sync.remove("delta");
        cluster.state.replicas.get_mut("db-data").unwrap().checkpoint = 7;
        assert_eq!(entry(&cluster, "delta", &["alpha"]), Ok(None), "it is not in the record");
        assert_eq!(entry(&cluster, "alpha", &[]), Ok(None), "there is no split brain");

        let command = entry(&cluster, "alpha", &["delta"]).unwrap().unwrap();
        let mut state = cluster.state.clone();
        state.apply(command);
        assert_eq!(state.up_to_date("db-data"), ["delta".to_owned()].into());
        assert_eq!(state.checkpoint("db-data"), 0, "it is of the discarded data");

        let given_up = &mut cluster.state.replicas.get_mut("db-data").unwrap().given_up;
        given_up.insert("delta".to_owned());
        assert!(entry(&cluster, "alpha", &["delta"]).is_err(), "it is about to be emptied");
        cluster.state.replicas.get_mut("db-data").unwrap().given_up.clear();
        cluster.cut("delta");
        let refusal = entry(&cluster, "alpha", &["delta"]).unwrap_err();
        assert_eq!(refusal.remedy, "start or repair delta first");
    }

    #[test]
    fn the_record_passes_from_all_replicas_of_the_discarded_side() {
        let mut cluster = Cluster::with_service();
        cluster.follow();
        let volume = &mut Arc::make_mut(&mut cluster.state.cib).volumes[0];
        volume.replicas.push(Replica { node: "gamma".to_owned(), disk: "/dev/sdb".to_owned() });
        cluster.state.replicas.get_mut("db-data").unwrap().numbers.push("gamma".to_owned());
        let is_primary = of(&cluster.status(), "db-data", "alpha").unwrap().primary;
        let (primary, other) = if is_primary { ("alpha", "delta") } else { ("delta", "alpha") };
        let record = cluster.state.volumes.get_mut("db-data").unwrap();
        record.in_sync = [primary, "gamma"].map(str::to_owned).into();
        let entry = |node| before_discard(&cluster.status(), ("db-data", node), &[other]);
        assert_eq!(entry("gamma").unwrap_err().code, Code::InUse);
        let mut state = cluster.state.clone();
        state.apply(entry(primary).unwrap().unwrap());
        assert_eq!(state.up_to_date("db-data"), [other.to_owned()].into());
    }
}
