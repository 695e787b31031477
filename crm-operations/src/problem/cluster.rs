//! The problems of the cluster as a whole: its quorum, and settings that hold it back.

use super::{Code, Problem, Severity, Subject};
use crate::status::picture::{Picture, disarmed_words, trial_notice};
use crm_core::operation::{Phase, Step};
use crm_core::report::Mode;
use jiff::tz::TimeZone;

/// A step of a job that lasts longer than this needs attention.
const SLOW_JOB_MS: u64 = 600_000;
/// The same for a step of an upgrade, such as an installation.
const SLOW_UPGRADE_MS: u64 = 3_600_000;

fn problem(code: Code, text: impl Into<String>) -> Problem {
    Problem::new(code, Subject::Cluster, text)
}

pub(super) fn quorum(picture: &Picture<'_>) -> Option<Problem> {
    let reply = picture.reply;
    let waiting = reply.waiting.as_deref();
    if reply.may_run() {
        return waiting.map(|why| problem(Code::Waiting, why).severity(Severity::Notice));
    }
    let text = match waiting {
        Some(why) if why.starts_with("no quorum") => why.to_owned(),
        Some(why) => format!("no quorum: {why}"),
        None if reply.mode == Mode::Joining => {
            format!("no quorum: {} is not connected to a leader yet", reply.me)
        }
        None => "no quorum".to_owned(),
    };
    let remedy = "start or reconnect the missing members (see `crm cluster status`)";
    Some(problem(Code::NoQuorum, text).severity(Severity::Critical).remedy(remedy))
}

pub(super) fn settings(picture: &Picture<'_>, zone: &TimeZone) -> Vec<Problem> {
    let reply = picture.reply;
    let mut out = Vec::new();
    if let Some(disarmed) = reply.state.disarmed_at(reply.now_ms) {
        out.push(problem(Code::Disarmed, disarmed_words(disarmed, zone)).since(disarmed.since_ms));
    }
    if picture.flag("maintenance-mode", false) {
        out.push(
            problem(Code::Maintenance, "maintenance-mode is on").remedy("crm maintenance off"),
        );
    }
    if let Some(text) = trial_notice(reply, zone) {
        out.push(problem(Code::Unconfirmed, text).severity(Severity::Notice));
    }
    for job in reply.state.jobs.open() {
        let (id, progress) = (job.id, &job.progress);
        let limit_ms = match progress.step {
            // A copy may take hours, and a pause as long as its owner likes.
            Step::Format | Step::Copy | Step::Upgrade(_, Phase::Sync) => u64::MAX,
            Step::Upgrade(_, Phase::Look | Phase::Check) if job.is_paused() => u64::MAX,
            Step::Upgrade(..) => SLOW_UPGRADE_MS,
            _ => SLOW_JOB_MS,
        };
        let slow = reply.now_ms.saturating_sub(progress.since_ms) > limit_ms;
        let open = problem(Code::JobOpen, format!("job {id} is {}: {}", job.doing(), job.command));
        let open = open.since(progress.since_ms).remedy(format!("crm job wait {id}"));
        out.push(if slow { open } else { open.severity(Severity::Notice) });
    }
    for (name, channel) in &reply.state.alerts.channels {
        let Some(why) = &channel.failing else { continue };
        let text = format!("alerts do not reach {name}: {why}");
        let failing = Problem::new(Code::AlertFailing, Subject::Channel(name.clone()), text);
        out.push(failing.remedy(format!("repair that, then: crm alert test {name}")));
    }
    if !reply.state.cib.fencing_enabled() {
        let off = problem(Code::FencingOff, "fencing is off (stonith-enabled=false)");
        out.push(off.severity(Severity::Notice));
    }
    out
}
