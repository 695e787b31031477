//! Says which problems are worth a message, and after how long.

use crate::incident::faults::{QUORUM, may_stop, topic};
use crate::problem::serving::{is_down, topics};
use crate::problem::{Code, Problem, Severity, Subject};
use crate::status::picture::Picture;
use crm_core::incident::Incident;
use crm_core::report::{Mode, StatusReply};
use std::collections::BTreeSet;

/// What has to be told at once still waits for this long, so that one fault makes one message.
const AT_ONCE_MS: u64 = 2_000;
/// An election or the restart of a daemon is over by then.
const SOON_MS: u64 = 4_000;
/// A failover is over by then.
const FAILOVER_MS: u64 = 30_000;
/// The nodes of a cluster that starts have found each other by then.
const START_MS: u64 = 120_000;
/// Planned work, such as a reboot or a resync, is over by then.
const PLANNED_MS: u64 = 900_000;

/// A problem, as alerts see it.
#[derive(Debug)]
pub(super) struct Condition<'p> {
    pub(super) problem: &'p Problem,
    pub(super) topic: String,
    /// How long it must last. `None`: it is the effect of another problem, and only keeps an alarm
    /// of its topic open.
    pub(super) delay_ms: Option<u64>,
}

impl Condition<'_> {
    /// Returns what identifies it over time. A service or a node that is away changes its code.
    pub(super) fn key(&self) -> (String, Code) {
        let code = match self.problem.code {
            code if is_down(code) => Code::ResourceStopped,
            code if is_absence(code) => Code::NodeLost,
            code => code,
        };
        (self.topic.clone(), code)
    }

    /// Returns whether it is told even if its topic has an alarm already.
    pub(super) fn is_urgent(&self) -> bool {
        self.delay_ms == Some(AT_ONCE_MS)
    }
}

pub(super) const fn is_absence(code: Code) -> bool {
    matches!(code, Code::NodeLost | Code::NodeOffline | Code::NodePending | Code::WitnessOffline)
}

/// What decides the delays, besides the problems.
#[derive(Clone, Copy)]
pub(super) struct Setting<'a> {
    /// The members that were expected to stop when they last answered.
    pub(super) excused: &'a BTreeSet<String>,
    /// The incidents that are not in the log yet.
    pub(super) unstored: &'a [Incident],
    /// This daemon has had a quorum.
    pub(super) has_run: bool,
}

impl Setting<'_> {
    /// Returns whether the end of an incident will tell more about a topic.
    pub(super) fn awaits(self, topic: &str) -> bool {
        self.unstored.iter().any(|incident| incident.topics.iter().any(|own| own == topic))
    }

    fn delay_ms(self, reply: &StatusReply, problem: &Problem, topic: &str) -> Option<u64> {
        let (quorate, recovering) = (reply.may_run(), self.awaits(topic));
        let unless_recovering = if recovering { FAILOVER_MS } else { SOON_MS };
        Some(match (problem.code, &problem.subject) {
            (Code::NoQuorum, _) if self.has_run && reply.mode != Mode::Joining => SOON_MS,
            (Code::NoQuorum, _) => START_MS,
            // The message about the quorum names the missing members.
            (code, _) if !quorate && (reply.mode != Mode::Alone || is_absence(code)) => {
                return None;
            }
            (
                Code::SplitBrain
                | Code::DataMissing
                | Code::ReplicaFault
                | Code::VolumeFailing
                | Code::FencingFailed,
                _,
            ) => AT_ONCE_MS,
            (code, Subject::Node(name)) if is_absence(code) && !recovering => {
                if self.excused.contains(name) || may_stop(reply, name) {
                    PLANNED_MS
                } else if self.has_run && code != Code::NodePending {
                    SOON_MS
                } else {
                    FAILOVER_MS
                }
            }
            (code, _) if is_down(code) && reply.busy && !recovering => PLANNED_MS,
            (Code::ResourceFailed | Code::ResourceCrashing, _) => unless_recovering,
            (Code::DaemonSilent | Code::JobOpen, _) => SOON_MS,
            (Code::ReplicaBehind | Code::ReplicaNotLoaded, Subject::Volume(name)) => {
                all_serve(reply, name).then_some(PLANNED_MS)?
            }
            _ => FAILOVER_MS,
        })
    }
}

/// Returns whether all nodes of a volume are in service.
pub(super) fn all_serve(reply: &StatusReply, volume: &str) -> bool {
    let serves = |node: &String| reply.nodes.get(node).is_some_and(|n| n.online && !n.standby);
    reply.state.cib.volume(volume).is_none_or(|v| v.replicas.iter().all(|r| serves(&r.node)))
}

/// Returns the conditions, the worst first. What a person has chosen is none.
pub(super) fn all<'p>(
    picture: &Picture<'_>,
    problems: &'p [Problem],
    setting: Setting<'_>,
) -> Vec<Condition<'p>> {
    let counts = |problem: &&Problem| {
        let chosen = problem.code.is_chosen() || problem.code == Code::Disarmed;
        problem.severity > Severity::Notice && !chosen
    };
    let mut belongs = None;
    let conditions = problems.iter().filter(counts).map(|problem| {
        let topic = match &problem.subject {
            Subject::Resource(id) => {
                let own = belongs.get_or_insert_with(|| topics(picture)).get(id.as_str()).cloned();
                own.unwrap_or_else(|| format!("service:{id}"))
            }
            _ if problem.code == Code::NoQuorum => QUORUM.to_owned(),
            _ => topic(problem),
        };
        let delay_ms = setting.delay_ms(picture.reply, problem, &topic);
        Condition { problem, topic, delay_ms }
    });
    conditions.collect()
}
