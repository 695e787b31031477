//! `crm upgrade`: takes the members out of service one after the other, and has each run scripts.
//!
//! The leader asks the member for each script ([`chore`]), and asks again until it has ended. A
//! member runs a script once in a boot, and not as a child of crmd, which the package restarts.
//! So a new leader, or a daemon that has restarted, finds the same run.
//!
//! Nothing is done to a member before the one before it serves again with all its copies.

use super::unmanaged::may_drain;
use crate::problem::{self, Code as Trouble, Severity, few};
use crate::record::{Advance, Asker, At, Next, Opening};
use crate::safety::{Lack, Safety, Way};
use crate::status::picture::Picture;
use crate::status::replicas::{self, Condition};
use crate::time::measured;
use crm_core::operation::{End, Job, Phase, Step, Task, Upgrade};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::StatusReply;
use crm_core::store::{Command, Edit, LEVEL_OF_REPORTING};
use jiff::tz::TimeZone;

/// The cluster is idle for a moment while it waits for a promotion score.
const LATE_MS: u64 = 10_000;
/// How long the cluster may take to settle before and after a member.
const SETTLE_MS: u64 = 60_000;
/// How long the daemon of a member may stay away while its package is installed.
const RESTART_MS: u64 = 90_000;
/// How long a member may take to reboot.
const REBOOT_MS: u64 = 1_800_000;
/// The script that reboots. It returns before the machine goes down.
const REBOOT: &str = "systemctl reboot";

/// A script that a member has to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chore<'a> {
    /// The member.
    pub member: &'a str,
    /// Identifies this run on the member.
    pub name: String,
    /// For `sh -c`.
    pub script: &'a str,
    /// It runs only in this boot.
    pub boot: Option<u64>,
}

/// What the leader has learnt about a chore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// The script runs, in this boot of the member.
    Running(u64),
    /// It has ended.
    Ended {
        /// The boot of the member.
        boot: u64,
        /// Its exit code.
        code: i32,
        /// The last lines of its output.
        output: String,
    },
    /// The member has not answered for this many milliseconds.
    Silent(u64),
}

pub(super) fn open(
    status: &StatusReply,
    mut wish: Upgrade,
    force: bool,
) -> Result<Opening, Refusal> {
    let state = &status.state;
    if state.feature_level() < LEVEL_OF_REPORTING {
        let why = format!("`crm upgrade` needs feature level {LEVEL_OF_REPORTING}");
        return Err(
            Refusal::new(Code::FeatureLevel, why).remedy("upgrade the members by hand this time")
        );
    }
    if let Some(name) = wish.members.iter().find(|name| !state.members.contains_key(*name)) {
        let why = format!("there is no member `{name}`");
        return Err(Refusal::new(Code::NotFound, why)
            .about(name)
            .remedy("see `crm cluster status`"));
    }
    if wish.members.is_empty() {
        // A broken package then hits the member that is missed least.
        let picture = Picture::new(status);
        let load =
            |name: &String| picture.nodes.iter().find(|n| n.name == *name).map(|n| n.running);
        wish.members = state.members.keys().cloned().collect();
        wish.members.sort_by_key(|name| (load(name), status.leader.as_ref() == Some(name)));
    }
    let resting = state.nodes().filter(|node| state.in_standby(node)).cloned().collect();
    if let Some(Hindrance::Stops(refusal)) = hindrance(status) {
        return Err(refusal);
    }
    let task = Task::Upgrade { upgrade: wish, resting, force, paused: false };
    Ok(Opening { task, step: Step::Upgrade(0, Phase::Look), changes: Vec::new() })
}

/// Returns the task of an upgrade, its present member with its index, and the phase of that.
fn place(job: &Job) -> Option<(&Upgrade, &str, usize, Phase)> {
    let (Task::Upgrade { upgrade, .. }, Step::Upgrade(index, phase)) =
        (&job.task, job.progress.step)
    else {
        return None;
    };
    Some((upgrade, upgrade.members.get(index)?, index, phase))
}

/// Returns the member that an upgrade is at, with its number from 1 and the number of all.
#[must_use]
pub fn position(job: &Job) -> Option<(&str, usize, usize)> {
    place(job).map(|(upgrade, member, index, _)| (member, index + 1, upgrade.members.len()))
}

/// Returns the script that the present step of a job waits for.
#[must_use]
pub fn chore(job: &Job) -> Option<Chore<'_>> {
    let (upgrade, member, index, phase) = place(job)?;
    let (word, script, boot) = match phase {
        Phase::Look if job.is_paused() || job.cancelled => return None,
        Phase::Look => ("look", upgrade.look.as_str(), None),
        Phase::Install => ("install", upgrade.install.as_str(), None),
        Phase::Ask => ("ask", upgrade.reboot_if.as_deref()?, None),
        Phase::Reboot(boot) => ("reboot", REBOOT, Some(boot)),
        Phase::Check | Phase::Drain | Phase::Join | Phase::Sync => return None,
    };
    Some(Chore {
        member,
        name: format!("{}-{}-{index}-{word}", job.id, job.began_ms),
        script,
        boot,
    })
}

/// Returns the step after a report about the chore of a job, if it makes one.
#[must_use]
pub fn reported(job: &Job, report: &Report, now_ms: u64) -> Option<Advance> {
    let (upgrade, member, index, phase) = place(job)?;
    let to = |phase| Some(Advance::to(job, Step::Upgrade(index, phase), now_ms));
    let failed = |what: String| Some(failure(job, &format!("{member} {what}"), now_ms));
    let lasted_ms = now_ms.saturating_sub(job.progress.since_ms);
    match (phase, report) {
        (Phase::Reboot(old), Report::Running(boot) | Report::Ended { boot, .. })
            if *boot != old =>
        {
            to(Phase::Join).map(|step| step.saying(format!("{member} has rebooted")))
        }
        (Phase::Reboot(_), _) if lasted_ms > REBOOT_MS => {
            failed(format!("is not back from its reboot after {}", measured(lasted_ms)))
        }
        // The shutdown may kill the script.
        (Phase::Reboot(_), Report::Ended { code: 0 | 128.., .. } | Report::Silent(_))
        | (_, Report::Running(_)) => None,
        (_, Report::Silent(ms)) if *ms <= RESTART_MS => None,
        (_, Report::Silent(ms)) => failed(format!("has not answered for {}", measured(*ms))),
        (Phase::Look, Report::Ended { code: 0, .. }) => to(Phase::Check),
        (Phase::Look, Report::Ended { code: Upgrade::NOTHING, .. }) => {
            Some(onward(job, index, now_ms).saying(format!("{member} has nothing to install")))
        }
        (Phase::Install, Report::Ended { code: 0, .. }) => {
            to(if upgrade.reboot_if.is_some() { Phase::Ask } else { Phase::Join })
        }
        (Phase::Ask, Report::Ended { code: 0, boot, .. }) => to(Phase::Reboot(*boot)),
        (Phase::Ask, Report::Ended { code: Upgrade::NOTHING, .. }) => to(Phase::Join),
        (_, Report::Ended { code, output, .. }) => {
            failed(format!("has failed with exit code {code} while {}: {output}", job.doing()))
        }
    }
}

/// Ends a job. A node that was drained stays so, because its software may be broken.
fn failure(job: &Job, why: &str, now_ms: u64) -> Advance {
    let remedy = match place(job) {
        Some((_, member, _, phase))
            if !matches!(phase, Phase::Look | Phase::Check | Phase::Drain) =>
        {
            format!(
                "repair {member} (/var/log/crm-upgrade.log has the output), bring it back with `crm node online {member}`, and run the upgrade again"
            )
        }
        _ => "repair that, and run the upgrade again".to_owned(),
    };
    let why = format!("{why}; the upgrade stops here");
    Advance::end(job, End::Failed, now_ms).because(Refusal::new(Code::Failed, why).remedy(remedy))
}

/// Goes on with the member after the one with this index.
fn onward(job: &Job, index: usize, now_ms: u64) -> Advance {
    match &job.task {
        Task::Upgrade { upgrade, .. } if index + 1 < upgrade.members.len() => {
            Advance::to(job, Step::Upgrade(index + 1, Phase::Look), now_ms)
        }
        _ => Advance::end(job, End::Finished, now_ms),
    }
}

/// Why no member should go now.
enum Hindrance {
    /// A replica catches up.
    Copying,
    /// Something is wrong.
    Stops(Refusal),
}

fn hindrance(status: &StatusReply) -> Option<Hindrance> {
    let problems = problem::all(&Picture::new(status), &TimeZone::UTC);
    let wrong = problems.iter().find(|problem| {
        let away = [
            Trouble::NodeLost,
            Trouble::NodeOffline,
            Trouble::NodePending,
            Trouble::WitnessOffline,
        ];
        let broken = [Trouble::ReplicaFault, Trouble::DataMissing, Trouble::DaemonSilent];
        // Nothing moves while the cluster is disarmed or in maintenance.
        let frozen = [Trouble::Disarmed, Trouble::Maintenance];
        problem.severity == Severity::Critical
            || [&away[..], &broken, &frozen].concat().contains(&problem.code)
    });
    if let Some(problem) = wrong {
        let refusal =
            Refusal::new(Code::WouldStop, format!("the cluster is not well: {}", problem.text));
        return Some(Hindrance::Stops(refusal.remedy(problem.remedy.clone())));
    }
    if let Err(refusal) = status.nodes.keys().try_for_each(|node| may_drain(status, node)) {
        return Some(Hindrance::Stops(refusal));
    }
    let mut serving = status.nodes.iter().filter(|(_, line)| !line.standby);
    serving.any(|(node, _)| copies(status, node)).then_some(Hindrance::Copying)
}

/// Returns whether a replica on a node has yet to catch up with one that runs.
fn copies(status: &StatusReply, node: &str) -> bool {
    status.state.cib.volumes.iter().any(|volume| {
        let good = |on: &str| replicas::condition(status, &volume.name, on) == Condition::UpToDate;
        volume.near().any(|r| r.node == node) && !good(node) && volume.near().any(|r| good(&r.node))
    })
}

fn standby(at: At<'_>, member: &str, value: &str) -> Option<Command> {
    let Task::Upgrade { resting, .. } = &at.job.task else { return None };
    let edit = Edit::NodeAttr {
        node: member.to_owned(),
        name: "standby".to_owned(),
        value: Some(value.to_owned()),
    };
    let command = format!("{}: standby={value} for {member}", at.job.command);
    let moves = !at.state().is_witness(member) && !resting.iter().any(|node| node == member);
    moves.then(|| Asker { command: &command, ..at.asker() }.edit(vec![edit]))
}

pub(super) fn next(at: At<'_>) -> Next {
    let Some((_, member, index, phase)) = place(at.job) else {
        return Next::Go(at.end(End::Finished));
    };
    let (status, now_ms) = (at.seen.status, at.seen.now_ms);
    let to = |phase| at.to(Step::Upgrade(index, phase));
    if let (Some(trouble), Phase::Look | Phase::Check | Phase::Drain) = (at.cancelled(), phase) {
        let back = standby(at, member, "off").filter(|_| phase == Phase::Drain);
        return Next::Go(at.end(End::Undone).because(trouble).with(back));
    }
    let line = status.nodes.get(member);
    let joined =
        line.map_or_else(|| status.witnesses.get(member) == Some(&true), |line| line.online);
    let armed = status.state.disarmed_at(now_ms).is_none();
    let step = match phase {
        Phase::Check if at.job.is_paused() => None,
        Phase::Check => check(at, member, index),
        Phase::Drain => drained(at, member, index),
        Phase::Join if joined && armed => Some(to(Phase::Sync).with(standby(at, member, "off"))),
        Phase::Join if at.age_ms() > RESTART_MS + SETTLE_MS => {
            Some(failure(at.job, &format!("{member} has not joined the cluster again"), now_ms))
        }
        Phase::Sync => match hindrance(status) {
            None if at.seen.idle => {
                Some(onward(at.job, index, now_ms).saying(format!("{member} is upgraded")))
            }
            Some(Hindrance::Stops(refusal)) if at.seen.idle && at.age_ms() > SETTLE_MS => {
                Some(failure(at.job, &refusal.why, now_ms))
            }
            _ => at.cancelled().map(|trouble| at.end(End::Undone).because(trouble)),
        },
        Phase::Look | Phase::Install | Phase::Ask | Phase::Reboot(_) | Phase::Join => None,
    };
    step.map_or(Next::Wait, Next::Go)
}

/// Begins the drain of a member as soon as the cluster can do without it.
fn check(at: At<'_>, member: &str, index: usize) -> Option<Advance> {
    let Task::Upgrade { upgrade, force, .. } = &at.job.task else { return None };
    let picture = Picture::new(at.seen.status);
    let way = if upgrade.reboot_if.is_some() { Way::Stop } else { Way::Standby };
    let why = match hindrance(at.seen.status) {
        Some(Hindrance::Copying) => return None,
        Some(Hindrance::Stops(refusal)) => refusal.why,
        None => match Safety::new(&picture).filter(|_| at.seen.idle)?.without(&[member], way) {
            answer if answer.is_safe() || *force => {
                return Some(
                    at.to(Step::Upgrade(index, Phase::Drain)).with(standby(at, member, "on")),
                );
            }
            answer => {
                let reasons: Vec<&str> = answer.reasons.iter().map(|r| r.text.as_str()).collect();
                let why = format!(
                    "without {member}, {} would stop: {}",
                    few(&answer.stops),
                    reasons.join("; ")
                );
                // The replicas of the last member may still be connecting.
                if !answer.reasons.iter().any(|reason| reason.code == Lack::Copies) {
                    return Some(failure(at.job, &why, at.seen.now_ms));
                }
                why
            }
        },
    };
    (at.age_ms() > SETTLE_MS).then(|| failure(at.job, &why, at.seen.now_ms))
}

/// Goes on when nothing runs on a member any more, and its services run elsewhere.
fn drained(at: At<'_>, member: &str, index: usize) -> Option<Advance> {
    let picture = Picture::new(at.seen.status);
    let force = matches!(at.job.task, Task::Upgrade { force: true, .. });
    let stays = picture.nodes.iter().any(|node| node.name == member && node.running > 0);
    let down = problem::services(&picture).into_iter().next().filter(|_| !force);
    let why = match (stays, down) {
        _ if !at.seen.idle => return None,
        (false, None) => return Some(at.to(Step::Upgrade(index, Phase::Install))),
        (true, _) => format!("not all resources have left {member}"),
        (false, Some(problem)) => format!("after the drain of {member}: {}", problem.text),
    };
    // Nothing has been installed, so the node can take its services back.
    let failed = || failure(at.job, &why, at.seen.now_ms).with(standby(at, member, "off"));
    (at.age_ms() > LATE_MS).then(failed)
}
