//! The problems of volumes and their replicas.

use super::{Code, Problem, Severity, Subject};
use crate::barred::needed_to_start;
use crate::drafts::whole;
use crate::named::manager;
use crate::status::leases::is_unserved;
use crate::status::picture::Picture;
use crate::status::replicas::{self, Condition};
use crate::status::volume_troubles::{self, Trouble};
use crm_core::refusal::Refusal;
use crm_core::report::replicas::report;
use crm_core::report::{DiskState, StatusReply};
use crm_core::store::State;
use std::collections::BTreeSet;

fn problem(code: Code, volume: &str, what: &str) -> Problem {
    Problem::new(code, Subject::Volume(volume.to_owned()), format!("volume {volume}: {what}"))
}

/// Returns the volumes that need a person, and the replicas that are not up to date.
#[must_use]
pub fn volumes(picture: &Picture<'_>) -> Vec<Problem> {
    let reply = picture.reply;
    let mut out = Vec::new();
    for volume in &reply.state.cib.volumes {
        let name = &volume.name;
        let of = |code, trouble: Trouble| problem(code, name, &trouble.what).remedy(trouble.remedy);
        let split = volume_troubles::split_brain(reply, volume);
        out.extend(split.map(|trouble| of(Code::SplitBrain, trouble).severity(Severity::Critical)));
        let missing = volume_troubles::of_data(reply, volume);
        out.extend(missing.into_iter().map(|trouble| of(Code::DataMissing, trouble)));
        if let Err(Refusal { why, remedy, .. }) = whole(&reply.state, name) {
            let subject = Subject::Volume(name.clone());
            out.push(Problem::new(Code::VolumeIncomplete, subject, why).remedy(remedy));
        }
        if is_unserved(reply, volume) {
            let what = "it is in use, and no replica that is up to date is online to serve it";
            let remedy = format!("bring one back: crm volume status {name}");
            let unserved = problem(Code::VolumeUnserved, name, what).remedy(remedy);
            out.push(unserved.severity(Severity::Critical));
        }
        out.extend(volume.replicas.iter().filter_map(|r| replica(reply, name, &r.node)));
    }
    out.extend(links(reply));
    out
}

/// Returns the data links that are down. All volumes use the same links, so each is named once.
fn links(reply: &StatusReply) -> Vec<Problem> {
    let mut down = BTreeSet::new();
    for volume in &reply.state.cib.volumes {
        for node in replicas::living(reply, volume) {
            let report = replicas::of(reply, &volume.name, node).into_iter();
            down.extend(report.flat_map(|report| report.links_down));
        }
    }
    let problem = |(peer, host): (String, String)| {
        let text = format!("a link for the data of volumes to {peer} is down ({host})");
        Problem::new(Code::LinkDown, Subject::Node(peer), text)
            .remedy("check that network, and that its firewall opens the ports of the volumes")
    };
    down.into_iter().map(problem).collect()
}

/// Returns whether a replica has yet to compare its data with that of a primary. After a quick
/// reboot, the in-sync record may name it although a resync is still to be reported.
fn awaits_primary(reply: &StatusReply, name: &str, node: &str) -> bool {
    let report = |node: &str| replicas::of(reply, name, node);
    let mut living =
        reply.state.cib.volume(name).into_iter().flat_map(|v| replicas::living(reply, v));
    report(node).is_some_and(|own| own.disk == DiskState::Consistent)
        && living.any(|other| other != node && report(other).is_some_and(|it| it.primary))
}

fn replica(reply: &StatusReply, volume: &str, node: &str) -> Option<Problem> {
    let look = format!("crm volume status {volume}");
    if let Some(fault) = replicas::of(reply, volume, node).and_then(|report| report.problem) {
        return Some(problem(Code::ReplicaFault, volume, &format!("{node}: {fault}")).remedy(look));
    }
    match replicas::condition(reply, volume, node) {
        Condition::UpToDate if awaits_primary(reply, volume, node) => {
            let what = format!("{node} has not connected to the primary");
            Some(problem(Code::ReplicaBehind, volume, &what).remedy(look))
        }
        // The node has a problem of its own.
        Condition::UpToDate | Condition::Unknown => None,
        Condition::Follows | Condition::CatchesUp => None,
        Condition::NotLoaded => {
            let what = format!("crm-blockd on {node} has not loaded it");
            let defined = reply.state.cib.volume(volume);
            let remedy = match defined.and_then(|it| replicas::on_no_member(&reply.state, it)) {
                Some(other) => format!(
                    "let {other} join the cluster, or: crm volume remove-replica {volume} {other}"
                ),
                None => format!("see `journalctl -u crm-blockd -u crmd` on {node}"),
            };
            Some(problem(Code::ReplicaNotLoaded, volume, &what).remedy(remedy))
        }
        Condition::Behind if reply.state.is_behind(volume, node) => None,
        Condition::Behind => {
            let far = replicas::is_far(reply, volume, node);
            let what = if far { "is far, and gets no data" } else { "is not up to date" };
            let behind = problem(Code::ReplicaBehind, volume, &format!("{node} {what}"));
            Some(behind.remedy(if reply.state.in_standby(node) {
                format!("crm node online {node} (standby stops the replica, too)")
            } else {
                start_of_the_newest(&reply.state, volume).unwrap_or(look)
            }))
        }
    }
}

/// Returns the remedy if the resource of a volume may start none of its up-to-date replicas.
fn start_of_the_newest(state: &State, volume: &str) -> Option<String> {
    manager(&state.cib, volume)?;
    let good = state.up_to_date(volume);
    let needed = good.iter().map(|node| needed_to_start(state, &state.cib, volume, node));
    let needed = needed.collect::<Option<Vec<_>>>()?;
    let is_down =
        |node: &String| report(state, volume, node).is_none_or(|it| it.disk == DiskState::Diskless);
    let (command, node) = needed.first().zip(good.first()).filter(|_| good.iter().all(is_down))?;
    Some(format!("{command} ({node} has the newest data)"))
}
