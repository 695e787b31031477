//! Reads from the status how the replicas of a volume are.

use crm_core::cib::Volume;
use crm_core::report::findings::is_blockd_silent;
use crm_core::report::{DiskState, ReplicaReport, StatusReply};
use crm_core::store::State;

/// Returns a node's report about its replica of a volume.
pub fn of(status: &StatusReply, volume: &str, node: &str) -> Option<ReplicaReport> {
    crm_core::report::replicas::report(&status.state, volume, node)
}

/// Returns whether a node's replica is up to date. The cluster's record names the replicas that
/// have every write; the nodes report the present state of their disks.
pub fn up_to_date(status: &StatusReply, volume: &str, node: &str) -> bool {
    let recorded = status.state.up_to_date(volume).contains(node);
    let good =
        |report: ReplicaReport| matches!(report.disk, DiskState::UpToDate | DiskState::Consistent);
    recorded && of(status, volume, node).is_none_or(good)
}

/// Returns whether so many of the near replicas are enough. Only three or more need a majority.
pub(crate) const fn is_majority(present: usize, all: usize) -> bool {
    all < 3 || present * 2 > all
}

/// What the status says of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It has every write, and its node says so.
    UpToDate,
    /// It lacks writes.
    Behind,
    /// It has every write by the record, but it is stopped, or its node or crm-blockd is silent.
    Unknown,
    /// It has every write by the record, but crm-blockd on its node has not loaded the volume.
    NotLoaded,
    /// It is far, and gets the writes a little later.
    Follows,
    /// It is far, and gets what it has missed.
    CatchesUp,
}

/// Returns whether the replica of a node is far.
#[must_use]
pub fn is_far(status: &StatusReply, volume: &str, node: &str) -> bool {
    status.state.cib.volume(volume).is_some_and(|volume| volume.far.contains(node))
}

/// Returns the condition of a far replica on a node that answers.
fn far_condition(status: &StatusReply, volume: &Volume, node: &str) -> Condition {
    let report = |node: &str| of(status, &volume.name, node);
    let near = living(status, volume).into_iter().filter(|node| !volume.far.contains(*node));
    let near = Vec::from_iter(near.filter_map(|node| Some((node, report(node)?))));
    if near.iter().all(|(_, report)| report.disk == DiskState::Diskless && !report.primary) {
        return Condition::Unknown;
    }
    let primary = near.iter().find(|(_, report)| report.primary).map(|(node, _)| *node);
    let feeds = |source: &String| primary.is_none_or(|primary| primary == source);
    match report(node).filter(|own| own.sources.iter().any(feeds)).map(|own| own.disk) {
        Some(DiskState::Outdated) => Condition::Follows,
        Some(DiskState::Inconsistent) => Condition::CatchesUp,
        _ => Condition::Behind,
    }
}

/// Returns the condition of a node's replica.
#[must_use]
pub fn condition(status: &StatusReply, volume: &str, node: &str) -> Condition {
    let online = status.nodes.get(node).is_some_and(|line| line.online);
    let silent = || is_blockd_silent(&status.state, node);
    if let Some(volume) = status.state.cib.volume(volume).filter(|v| v.far.contains(node)) {
        let answers = online && !silent();
        return if answers { far_condition(status, volume, node) } else { Condition::Unknown };
    }
    let stopped = of(status, volume, node)
        .is_some_and(|r| (r.disk, r.disk_bytes, r.problem) == (DiskState::Diskless, 0, None));
    if stopped && status.state.up_to_date(volume).contains(node) {
        Condition::Unknown
    } else if !up_to_date(status, volume, node) {
        Condition::Behind
    } else if !online || silent() {
        Condition::Unknown
    } else if of(status, volume, node).is_none() {
        Condition::NotLoaded
    } else {
        Condition::UpToDate
    }
}

/// Returns the nodes of a volume that are alive.
pub fn living<'a>(status: &'a StatusReply, volume: &'a Volume) -> Vec<&'a str> {
    let alive = |n: &&str| status.nodes.get(*n).is_some_and(|line| line.alive);
    volume.replicas.iter().map(|r| r.node.as_str()).filter(alive).collect()
}

/// Returns the node that has the device of a volume in use. With leases, that need not be the
/// primary.
#[must_use]
pub fn user<'a>(status: &'a StatusReply, volume: &'a Volume) -> Option<&'a str> {
    if volume.options.has_leases() {
        return status.state.user_of(volume).map(String::as_str);
    }
    let primary = |node: &&str| of(status, &volume.name, node).is_some_and(|r| r.primary);
    living(status, volume).into_iter().find(primary)
}

/// Returns a node that has a replica of a volume and is no member. A new volume waits for it.
pub(crate) fn on_no_member<'a>(state: &State, volume: &'a Volume) -> Option<&'a String> {
    volume.replicas.iter().map(|r| &r.node).find(|node| !state.members.contains_key(*node))
}
