//! Finds what has failed between two statuses.

use crate::problem::serving::topics;
use crate::problem::{Code, Problem, Severity, Subject, few, last_heard};
use crate::status::picture::{NodeState, Picture};
use crate::status::replicas;
use crate::time::measured;
use crate::timeline::operation;
use crm_core::fencing::Action;
use crm_core::operation::Task;
use crm_core::report::{LinkLine, Mode, StatusReply};
use crm_core::status::split_key;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A record that is older than this was missed, and is no news.
const NEWS_MS: u64 = 60_000;
/// The topic of a lost quorum.
pub(crate) const QUORUM: &str = "no-quorum:cluster";

/// The kind of a fault. The later kinds are often the effects of the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Kind {
    /// No member has run the cluster for some time.
    Blackout,
    /// A machine has stood still.
    Pause,
    /// A member is silent, or does not hear this one.
    Silence,
    /// Something has broken, and services with it.
    Break,
    /// Something is damaged, but services may go on.
    Damage,
    /// It may have an earlier cause.
    Symptom,
}

/// Something that has failed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Fault {
    pub(super) time_ms: u64,
    pub(super) kind: Kind,
    pub(super) topic: String,
    /// The node on which it has happened.
    pub(super) node: Option<String>,
    pub(super) text: String,
    pub(super) evidence: Option<String>,
}

/// What is compared from one status to the next.
#[derive(Debug, Clone, Default)]
pub(super) struct Signs {
    /// The members that answer, and whether somebody is expected to stop each.
    alive: BTreeMap<String, bool>,
    /// When each other node was last seen not to be online.
    away: BTreeMap<String, u64>,
    quorate: bool,
    problems: BTreeSet<(Code, String)>,
    /// The node, resource and time of failed operations.
    failures: BTreeSet<(String, String, u64)>,
    /// The target and time of the fencings that people have asked for.
    fenced: BTreeSet<(String, u64)>,
    /// Volumes in use, with each of their replicas in sync that is not the primary.
    pub(super) mirrors: BTreeSet<(String, String)>,
}

/// Returns whether somebody is expected to stop a member or its daemon.
pub(crate) fn may_stop(reply: &StatusReply, member: &str) -> bool {
    let upgrading = reply.state.jobs.open().any(|job| matches!(job.task, Task::Upgrade { .. }));
    reply.state.in_standby(member)
        || reply.state.disarmed_at(reply.now_ms).is_some()
        || (upgrading && reply.state.is_witness(member))
}

/// Returns the node on which a volume is primary.
pub(super) fn primary<'a>(reply: &'a StatusReply, volume: &str) -> Option<&'a str> {
    let living = replicas::living(reply, reply.state.cib.volume(volume)?);
    living.into_iter().find(|node| replicas::of(reply, volume, node).is_some_and(|r| r.primary))
}

fn mirrors(reply: &StatusReply) -> BTreeSet<(String, String)> {
    let mut out = BTreeSet::new();
    for (volume, record) in &reply.state.volumes {
        let Some(primary) = primary(reply, volume) else { continue };
        let others = record.in_sync.iter().filter(|node| *node != primary);
        out.extend(others.map(|node| (volume.clone(), node.clone())));
    }
    out
}

impl Signs {
    /// Notes the signs of a status, and returns the faults that are new in it.
    pub(super) fn update(&mut self, picture: &Picture<'_>, problems: &[Problem]) -> Vec<Fault> {
        let reply = picture.reply;
        let mut faults = self.members(picture);
        if std::mem::replace(&mut self.quorate, reply.may_run()) && !self.quorate {
            let alone = if reply.mode == Mode::Alone { ", and went on alone" } else { "" };
            let text = format!("{} had no quorum{alone}", reply.me);
            let lost = Fault::new(reply.now_ms, Kind::Symptom, QUORUM.to_owned(), text);
            faults.push(Fault { evidence: reply.waiting.clone(), ..lost });
        }
        faults.extend(self.operations(picture));
        faults.extend(self.fencings(reply));
        let all: BTreeSet<_> = problems.iter().map(|p| (p.code, p.subject.word())).collect();
        let new = problems.iter().filter(|p| !self.problems.contains(&(p.code, p.subject.word())));
        faults.extend(new.filter_map(|problem| of_problem(problem, reply)));
        self.problems = all;
        let before = std::mem::replace(&mut self.mirrors, mirrors(reply));
        faults.extend(before.difference(&self.mirrors).filter_map(|at| left_behind(reply, at)));
        faults
    }

    fn members(&mut self, picture: &Picture<'_>) -> Vec<Fault> {
        let reply = picture.reply;
        let answers = |name: &String, state| match reply.nodes.get(name) {
            Some(line) => line.alive && deaf_since(reply, name).is_none(),
            // A remote node that was stopped in order is offline.
            None => state != NodeState::Unclean,
        };
        let nodes = picture.nodes.iter().map(|n| (&n.name, answers(&n.name, n.state), n.running));
        let witnesses = reply.witnesses.iter().map(|(name, alive)| (name, *alive, 0));
        let (before, mut faults) = (std::mem::take(&mut self.alive), Vec::new());
        for (name, alive, running) in nodes.chain(witnesses) {
            let idle = running == 0 || reply.state.disarmed_at(reply.now_ms).is_some();
            if alive {
                // The standby of a node that stops ends with its session, before its heartbeats do.
                let leaving = before.get(name) == Some(&true)
                    && reply.nodes.get(name).is_some_and(|line| !line.online);
                self.alive.insert(name.clone(), leaving || may_stop(reply, name));
            } else if before.get(name).is_some_and(|expected| !(*expected && idle)) {
                faults.push(silence(reply, name));
            }
        }
        faults
    }

    fn operations(&mut self, picture: &Picture<'_>) -> Vec<Fault> {
        let (before, mut faults) = (std::mem::take(&mut self.failures), Vec::new());
        let (mut belongs, reply) = (None, picture.reply);
        let away = reply.nodes.iter().filter(|(name, line)| !line.online && **name != reply.me);
        self.away.extend(away.map(|(name, _)| (name.clone(), reply.now_ms)));
        for (node, result) in &picture.failures {
            let key = ((*node).to_owned(), result.resource.clone(), result.when_ms);
            // A node that returns reports what has failed because it was cut off.
            let late = self.away.get(*node).is_some_and(|ms| result.when_ms < *ms);
            if !before.contains(&key) && !late && reply.now_ms < result.when_ms + NEWS_MS {
                let id = split_key(&result.resource).0;
                let topic = belongs.get_or_insert_with(|| topics(picture)).get(id).cloned();
                let topic = topic.unwrap_or_else(|| format!("service:{id}"));
                let began_ms = result.when_ms.saturating_sub(result.exec_ms);
                let fault = Fault::new(began_ms, Kind::Break, topic, operation(node, result));
                let evidence = (result.interval_ms > 0).then(|| {
                    let interval = measured(result.interval_ms);
                    format!(
                        "{id} is checked every {interval}, so it may have failed that much earlier"
                    )
                });
                faults.push(Fault { node: Some((*node).to_owned()), evidence, ..fault });
            }
            self.failures.insert(key);
        }
        faults
    }

    fn fencings(&mut self, reply: &StatusReply) -> Vec<Fault> {
        let (before, mut faults) = (std::mem::take(&mut self.fenced), Vec::new());
        let asked = reply.state.fencing.history.records().filter(|record| {
            !record.automatic && record.action != Action::On && !record.attempts.is_empty()
        });
        for record in asked.filter(|record| record.evidence().is_some()) {
            let key = (record.target.clone(), record.ended_ms);
            if !before.contains(&key) && reply.now_ms < record.ended_ms + NEWS_MS {
                let text = format!("{} was fenced at the request of {}", key.0, record.origin);
                faults.push(Fault::new(
                    record.begun_ms,
                    Kind::Damage,
                    format!("node:{}", key.0),
                    text,
                ));
            }
            self.fenced.insert(key);
        }
        faults
    }
}

impl Fault {
    pub(super) const fn new(time_ms: u64, kind: Kind, topic: String, text: String) -> Self {
        Self { time_ms, kind, topic, node: None, text, evidence: None }
    }
}

/// Returns since when a node has not heard this one, although its own heartbeats arrive.
fn deaf_since(reply: &StatusReply, node: &str) -> Option<u64> {
    let line = reply.nodes.get(node).filter(|line| line.alive)?;
    let down_ms = line.links.iter().map(|link| (!link.up).then_some(link.for_ms)).min()??;
    let heard_ms = line.links.iter().filter_map(|link| link.heard_ms_ago).min()?;
    // The links of a node that dies or restarts are down too, but not for long while it is heard.
    let lasts = heard_ms + reply.dead_after_ms < down_ms;
    // A link needs about as long to go down in one direction as a node needs to count as dead.
    lasts.then(|| reply.now_ms.saturating_sub(down_ms + reply.dead_after_ms))
}

fn silence(reply: &StatusReply, member: &str) -> Fault {
    if let Some(time_ms) = deaf_since(reply, member) {
        let (me, topic) = (&reply.me, format!("node:{member}"));
        let how = format!("the heartbeats of {member} arrived, but confirmed none of {me}");
        let fault =
            Fault::new(time_ms, Kind::Silence, topic, format!("{member} stopped hearing {me}"));
        return Fault { node: Some(member.to_owned()), evidence: Some(how), ..fault };
    }
    let noticed = reply.now_ms.saturating_sub(reply.dead_after_ms);
    let time_ms = last_heard(reply, member).unwrap_or(noticed);
    let how = match reply.nodes.get(member).map(|line| &line.links) {
        Some(links) if !links.is_empty() => {
            let addresses: Vec<&str> = links.iter().map(|link| link.address.as_str()).collect();
            format!("{} got no heartbeat from {member} at {}", reply.me, few(&addresses))
        }
        None if !reply.state.is_witness(member) => format!("the connection to {member} failed"),
        Some(_) | None => format!("{} got no heartbeat from {member}", reply.me),
    };
    let text = format!("{member} stopped answering");
    let fault = Fault::new(time_ms, Kind::Silence, format!("node:{member}"), text);
    Fault { node: Some(member.to_owned()), evidence: Some(how), ..fault }
}

fn of_problem(problem: &Problem, reply: &StatusReply) -> Option<Fault> {
    let critical = problem.severity == Severity::Critical;
    let kind = match problem.code {
        Code::DaemonSilent | Code::NoSpace if critical => Kind::Break,
        Code::ReplicaFault
        | Code::SplitBrain
        | Code::DataMissing
        | Code::DaemonSilent
        | Code::FileSystemDamaged
        | Code::AddressMissing
        | Code::LogBehind => Kind::Damage,
        Code::VolumeSuspended | Code::VolumeFailing | Code::FencingFailed => Kind::Symptom,
        _ => return None,
    };
    let time_ms = problem.since_ms.filter(|since| since + NEWS_MS > reply.now_ms);
    if problem.since_ms.is_some() && time_ms.is_none() {
        return None;
    }
    let node = if let Subject::Node(node) = &problem.subject { Some(node.clone()) } else { None };
    let (topic, text) = (topic(problem), problem.text.clone());
    Some(Fault { node, ..Fault::new(time_ms.unwrap_or(reply.now_ms), kind, topic, text) })
}

/// Returns the topic of a problem that is not about a resource. All problems of a volume share
/// one, and so do those of a member that is away.
pub(crate) fn topic(problem: &Problem) -> String {
    let away = matches!(
        problem.code,
        Code::NodeLost
            | Code::NodeOffline
            | Code::NodePending
            | Code::WitnessOffline
            | Code::FencingFailed
    );
    match &problem.subject {
        Subject::Node(name) if !away => format!("{}:{name}", problem.code.name()),
        Subject::Cluster => format!("{}:cluster", problem.code.name()),
        subject => subject.word(),
    }
}

fn left_behind(reply: &StatusReply, (volume, node): &(String, String)) -> Option<Fault> {
    let expected = may_stop(reply, node) || reply.state.jobs.open().next().is_some();
    let replica = reply.state.cib.volume(volume)?.near().any(|replica| replica.node == *node);
    let behind = replica && !reply.state.volumes.get(volume)?.in_sync.contains(node);
    (behind && !expected).then(|| {
        let text = format!("volume {volume} lost its replica on {node}");
        Fault::new(reply.now_ms, Kind::Symptom, format!("volume:{volume}"), text)
    })
}

/// Returns the fault of a replica for which writes have waited since `from_ms`, if its node has
/// been heard meanwhile.
pub(super) fn unanswered(
    reply: &StatusReply,
    (volume, node): &(String, String),
    from_ms: u64,
) -> Option<Fault> {
    let line = reply.nodes.get(node).filter(|line| line.alive && line.online)?;
    let steady = |link: &LinkLine| link.up && reply.now_ms.saturating_sub(link.for_ms) < from_ms;
    (line.links.is_empty() || line.links.iter().any(steady)).then(|| {
        let text = format!(
            "volume {volume}: the replica on {node} stopped answering, but heartbeats went on"
        );
        let evidence = format!(
            "{node} was heard all the time: check its disk, the port of {volume}, and whether large packets pass"
        );
        let fault = Fault::new(from_ms, Kind::Symptom, format!("volume:{volume}"), text);
        Fault { evidence: Some(evidence), ..fault }
    })
}
