//! Decides when the old or the new replica of a move is far.
//!
//! One that does not answer would count against the majority. So it is far until it is connected
//! again. It keeps its data, and can still be the last copy.

use super::definition::{FOLLOW_MS, with_volume};
use crate::named;
use crate::record::{Advance, At, is_stopped, role};
use crate::status::replicas::{self, Condition, condition, is_majority};
use crm_core::cib::{Replica, Volume};
use crm_core::operation::Relocation;
use crm_core::report::findings::is_blockd_silent;
use crm_core::report::{DiskState, ReplicaReport, StatusReply};

/// How long a replica that becomes near may take to connect again, in milliseconds. A primary
/// without a majority fails after twice that time.
pub(super) const RECONNECT_MS: u64 = 1500;

pub(super) fn good(status: &StatusReply, volume: &str, node: &str) -> bool {
    condition(status, volume, node) == Condition::UpToDate
}

pub(super) fn is_alive(status: &StatusReply, node: &str) -> bool {
    status.nodes.get(node).is_some_and(|line| line.alive)
}

pub(super) fn is_listed_client(volume: &Volume, node: &str) -> bool {
    volume.options.clients().any(|client| client == node || client == "all")
}

/// Returns whether the replica of a node has a disk, and its node has said so lately.
fn runs(status: &StatusReply, volume: &str, node: &str) -> bool {
    is_alive(status, node)
        && !is_blockd_silent(&status.state, node)
        && replicas::of(status, volume, node).is_some_and(|r| r.disk != DiskState::Diskless)
}

/// Returns whether the primary has no majority, and is not connected to this replica. Without a
/// primary, that has to hold for all that could become one.
pub(super) fn is_missed(status: &StatusReply, volume: &Volume, node: &String) -> bool {
    let name = &volume.name;
    let near = Vec::from_iter(volume.near().map(|replica| &replica.node));
    let others = near.iter().filter(|other| **other != node && runs(status, name, other));
    let fit = others.filter(|other| good(status, name, other));
    let reports = Vec::from_iter(fit.filter_map(|other| replicas::of(status, name, other)));
    let misses = |own: &ReplicaReport| {
        let missed = near.iter().filter(|other| own.unconnected.contains(other)).count();
        own.unconnected.contains(node) && !is_majority(near.len() - missed, near.len())
    };
    reports.iter().find(|own| own.primary).map_or_else(|| reports.iter().all(misses), misses)
}

/// Returns whether a replica has to be far, because it does not answer. Otherwise it would count
/// against the majority, and without a primary the others would copy nothing.
pub(super) fn holds_up(status: &StatusReply, volume: &Volume, node: &String) -> bool {
    !runs(status, &volume.name, node) && may_be_far(status, volume, node)
}

/// Returns whether nothing uses a near replica, and another one goes on with the volume.
fn may_be_far(status: &StatusReply, volume: &Volume, node: &String) -> bool {
    let state = &status.state;
    let name = &volume.name;
    // All replicas of a resource that is to stop go down, one after the other.
    let carrier = named::manager(&state.cib, name).map(|id| named::carrier(&state.cib, id));
    let rests = carrier.is_some_and(|id| is_stopped(role(&state.cib, id)));
    // The record also names the target of a resync after a crash, which needs its source.
    let goes_on = |other: &str| {
        runs(status, name, other)
            && good(status, name, other)
            && (!state.in_standby(other) || volume.options.auto_promote())
    };
    // The report of a dead node stays until it is fenced, and a primary cannot become far.
    let is_used = state.needs_device(name, node)
        || replicas::of(status, name, node).is_some_and(|report| report.primary);
    !(rests || volume.far.contains(node) || is_used)
        && state.up_to_date(name).iter().any(|other| other != node && goes_on(other))
        && state.has_ids()
}

/// Returns the step that makes the old or the new replica far while it does not answer, and near
/// when it is back. A copy may take days. Were the old one far for all that time, writes would not
/// wait for it, and it could not take over.
pub(super) fn change_distance(at: At<'_>, volume: &Volume, job: &Relocation) -> Option<Advance> {
    let status = at.seen.status;
    let new = &job.to.node;
    let name = &volume.name;
    let is_in_service = |node: &str| is_alive(status, node) && !status.state.in_standby(node);
    let is_lacked = |node: &String| at.age_ms() > RECONNECT_MS && is_missed(status, volume, node);
    // Without a primary, a full copy enters the record only when all near replicas are connected.
    let is_full = replicas::of(status, name, new).is_some_and(|r| r.disk == DiskState::UpToDate);
    // A far node has no device, so a client stays near while it can.
    let is_spared = |node: &String| {
        let may_start = node == new && at.age_ms() <= FOLLOW_MS;
        let is_client = is_listed_client(volume, node) && (node == new || !is_full);
        is_in_service(node) && (may_start || is_client && !is_lacked(node))
    };
    let is_away = |node: &String| match node == new && is_lacked(node) {
        true => may_be_far(status, volume, node),
        false => !is_spared(node) && holds_up(status, volume, node),
    };
    // Half a copy saves no data, and the majority should not rest on its connection.
    let is_back = |node: &String| match condition(status, name, node) {
        Condition::Follows => true,
        Condition::CatchesUp => node != new || volume.near().all(|r| runs(status, name, &r.node)),
        Condition::UpToDate | Condition::Behind | Condition::Unknown | Condition::NotLoaded => {
            false
        }
    };
    let mut changed = volume.clone();
    // The new one comes first, because that alone may restore the majority.
    for node in [new, &job.from.node] {
        if is_back(node) {
            changed.far.remove(node);
        } else if is_away(node) {
            changed.far.insert(node.clone());
        }
        if changed.far != volume.far {
            let how =
                if changed.far.contains(node) { "is far while it is away" } else { "is back" };
            let change = at.commit(with_volume(&at.state().cib, changed), &format!("{node} {how}"));
            return Some(at.to(at.job.progress.step).with([change]));
        }
    }
    None
}

/// Returns what to tell if the replicas have to stay as they are at the end of a job: a volume in
/// use would lose its majority with those of the job near again. `gone` would leave.
pub(super) fn keep_majority(
    status: &StatusReply,
    volume: &Volume,
    job: &Relocation,
    gone: Option<&Replica>,
) -> Option<String> {
    let name = &volume.name;
    let can_serve = |all: Vec<&Replica>| {
        is_majority(all.iter().filter(|r| runs(status, name, &r.node)).count(), all.len())
    };
    let own = [&job.from, &job.to].into_iter();
    let far = Vec::from_iter(own.filter(|replica| volume.far.contains(&replica.node)));
    let after = volume.near().chain(far.iter().copied()).filter(|replica| Some(*replica) != gone);
    let is_lost = can_serve(volume.near().collect()) && !can_serve(after.collect());
    (is_lost && !far.is_empty() && replicas::user(status, volume).is_some()).then(|| {
        let near = Vec::from_iter(far.iter().map(|r| format!("crm volume near {name} {}", r.node)));
        format!(
            "{name} keeps all its replicas, and what is away stays far, because it would have no \
             majority; when all are back: {}",
            near.join("; ")
        )
    })
}
