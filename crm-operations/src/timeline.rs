//! Turns a series of statuses into changes, for `crm events` and for the timeline of a node.

use crate::problem::{Code, Problem, Severity, Subject};
use crate::status::picture::{NodeState, Picture, Tree, exec_word, rc_word};
use crate::status::replicas;
use crm_core::report::{Change, ChangeKind as Kind, Event, Mode, StatusReply};
use crm_core::status::{ExecStatus, OpResult};
use std::collections::{BTreeMap, BTreeSet};

/// The state of each subject, by its kind, its name and its node.
type States = BTreeMap<(Kind, String, Option<String>), String>;

/// Finds what has changed from one status to the next.
#[derive(Debug, Default)]
pub struct Observer {
    known: States,
}

impl Observer {
    /// Returns what has ended since the last look, and then what is new or differs.
    pub fn look(&mut self, reply: &StatusReply) -> Vec<Change> {
        self.compare(states(&Picture::new(reply)), reply.now_ms)
    }

    fn compare(&mut self, states: States, time_ms: u64) -> Vec<Change> {
        let before = std::mem::replace(&mut self.known, states);
        let now = &self.known;
        let gone = before.keys().filter(|subject| !now.contains_key(subject));
        let changed = now.keys().filter(|subject| now.get(subject) != before.get(subject));
        let changes = gone.chain(changed).map(|subject| Change {
            before: before.get(subject).cloned(),
            kind: subject.0,
            name: subject.1.clone(),
            node: subject.2.clone(),
            state: now.get(subject).cloned(),
            time_ms,
        });
        changes.collect()
    }
}

/// Selects what the timeline keeps.
#[derive(Debug, Default)]
pub struct Recorder {
    observer: Observer,
    /// The node, resource and time of the last failures; `None` before the first look.
    failures: Option<BTreeSet<(String, String, u64)>>,
}

impl Recorder {
    /// Returns the changes to store. The first look finds only that the daemon has started, and
    /// whether it has quorum already.
    pub fn look(&mut self, picture: &Picture<'_>, problems: &[Problem]) -> Vec<Change> {
        let (reply, mut states) = (picture.reply, states(picture));
        states.extend(lasting(picture, problems, &self.observer.known));
        let mut changes = self.observer.compare(states, reply.now_ms);
        changes.retain(|change| words(change).is_some());
        // A daemon that starts sees the old fencings again.
        changes
            .retain(|c| c.kind != Kind::Fencing || c.name.parse().is_ok_and(|ms| is_recent(ms, c)));
        let results = reply.state.status.nodes.iter().flat_map(|(node, status)| {
            let failures = status.resources.values().filter_map(|h| h.last_failure.as_ref());
            failures.map(move |r| ((node.clone(), r.resource.clone(), r.when_ms), r))
        });
        let results: BTreeMap<_, _> = results.collect();
        let event = |kind, name: &str, state: String| Change {
            before: None,
            kind,
            name: name.to_owned(),
            node: None,
            state: Some(state),
            time_ms: reply.now_ms,
        };
        let Some(known) = self.failures.replace(results.keys().cloned().collect()) else {
            // The quorum may have come before the first look, or only after it.
            changes.retain(|c| c.name == "quorum" && c.kind == Kind::Cluster);
            changes.retain(|c| c.state.as_deref() == Some("yes"));
            changes.insert(0, event(Kind::Daemon, &reply.me, "started".to_owned()));
            return changes;
        };
        let new = results.iter().filter(|(key, _)| !known.contains(key));
        let failures = new.map(|((node, resource, when_ms), result)| Change {
            node: Some(node.clone()),
            time_ms: *when_ms,
            ..event(Kind::Failure, resource, operation(node, result))
        });
        failures.chain(changes).collect()
    }
}

const fn is_recent(ms: u64, change: &Change) -> bool {
    change.time_ms.abs_diff(ms) < 60_000
}

/// Returns the problems that the timeline keeps. The other changes tell of nodes and resources. A
/// problem keeps its first text, because some texts count attempts.
fn lasting(picture: &Picture<'_>, problems: &[Problem], known: &States) -> States {
    let kept = problems.iter().filter(|problem| match (&problem.subject, problem.code) {
        // It is only an election.
        (_, Code::NoQuorum) => picture.reply.mode != Mode::Joining,
        (Subject::Resource(_), _) | (_, Code::ReplicaBehind) => false,
        (Subject::Node(_), code) => code.is_of_machine() || code == Code::LinkDown,
        _ => problem.severity > Severity::Notice,
    });
    let entry = |problem: &Problem| {
        let name = format!("{} {}", problem.code.name(), problem.subject.word());
        let key = (Kind::Problem, name, None);
        let text = known.get(&key).unwrap_or(&problem.text).clone();
        (key, text)
    };
    kept.map(entry).collect()
}

/// Describes a change of the timeline; `None` for a change that the timeline does not keep.
#[must_use]
pub fn words(change: &Change) -> Option<String> {
    match (change.kind, change.name.as_str(), &change.state) {
        (Kind::Fencing, _, Some(sentence)) => Some(sentence.clone()),
        (Kind::Cluster, "version", Some(version)) => {
            Some(format!("the configuration has version {version}"))
        }
        _ => sentence(change),
    }
}

/// As [`words`], without the versions and the fencing, which the replicated state tells better.
#[must_use]
pub fn sentence(change: &Change) -> Option<String> {
    let (name, node) = (&change.name, change.node.as_deref().unwrap_or_default());
    Some(match (change.kind, name.as_str(), change.state.as_deref()) {
        (Kind::Daemon, _, Some(state)) => format!("crmd has {state} on {name}"),
        (Kind::Cluster, "quorum", Some("yes")) => "this node has quorum".to_owned(),
        (Kind::Cluster, "quorum", _) => "this node has no quorum".to_owned(),
        (Kind::Cluster, "leader", Some(leader)) => format!("{leader} is the leader"),
        (Kind::Node, _, Some("unclean")) => format!("{name} is lost"),
        (Kind::Node, _, Some(state @ ("standby" | "maintenance"))) => {
            format!("{name} is in {state}")
        }
        (Kind::Node, _, Some(state)) => format!("{name} is {state}"),
        (Kind::Node, _, None) => format!("{name} is no longer a member"),
        (Kind::Resource, _, Some(state)) => format!("{name} on {node} is {state}"),
        (Kind::Resource, _, None) => format!("{name} no longer runs on {node}"),
        (Kind::Replica, _, Some(state)) => format!("the replica of {name} on {node} is {state}"),
        (Kind::Failure, _, Some(words)) => words.to_owned(),
        (Kind::Problem, _, Some(text)) => text.to_owned(),
        (Kind::Problem, _, None) => format!("ended: {}", change.before.as_deref()?),
        _ => return None,
    })
}

/// Describes an event of the timeline, and says who has seen it without a quorum.
#[must_use]
pub fn told(event: &Event) -> Option<String> {
    let words = words(&event.change)?;
    Some(
        match &event.seen_by {
            Some(member) if event.alone => format!("as {member} saw it: {words}"),
            Some(_) | None => words,
        }
        .replace("this node", event.seen_by.as_deref().unwrap_or("this node")),
    )
}

/// Returns an event as a change for `crm history`, which cannot say who has seen it. What is only
/// the view of another member becomes a sentence.
#[must_use]
pub fn attributed(event: Event) -> Change {
    let own_view = event.alone || event.change.name == "quorum";
    match told(&event).filter(|_| own_view && event.seen_by.is_some()) {
        Some(words) => Change { kind: Kind::Problem, state: Some(words), ..event.change },
        None => event.change,
    }
}

/// Describes how an operation has ended.
#[must_use]
pub fn operation(node: &str, result: &OpResult) -> String {
    let OpResult { resource, op, reason, .. } = result;
    let ended = result.status == ExecStatus::Complete;
    let how = if ended { rc_word(result.rc) } else { exec_word(result.status) };
    let why =
        if result.failed() && !reason.is_empty() { format!(" ({reason})") } else { String::new() };
    format!("{op} of {resource} on {node}: {how}{why}")
}

fn states(picture: &Picture<'_>) -> States {
    let (reply, state) = (picture.reply, &picture.reply.state);
    let mut all = BTreeMap::new();
    let mut put = |kind, name: &str, node: Option<&str>, value: &str| {
        all.insert((kind, name.to_owned(), node.map(str::to_owned)), value.to_owned());
    };
    put(Kind::Cluster, "quorum", None, if reply.may_run() { "yes" } else { "no" });
    put(Kind::Cluster, "version", None, &state.version.to_string());
    if let Some(leader) = &reply.leader {
        put(Kind::Cluster, "leader", None, leader);
    }
    for node in &picture.nodes {
        let word = match node.state {
            NodeState::Online if node.maintenance => "maintenance",
            NodeState::Online if node.standby => "standby",
            NodeState::Online => "online",
            NodeState::Pending => "pending",
            NodeState::Unclean => "unclean",
            NodeState::Offline => "offline",
        };
        put(Kind::Node, &node.name, None, word);
    }
    for (witness, alive) in &reply.witnesses {
        put(Kind::Node, witness, None, if *alive { "online" } else { "offline" });
    }
    for prim in picture.resources.iter().flat_map(Tree::prims) {
        for (node, role) in &prim.active {
            put(Kind::Resource, &prim.primitive.id, Some(node), prim.state_word(node, *role));
        }
    }
    for count in &picture.counts {
        put(Kind::Failures, count.resource, Some(count.node), &count.count.to_string());
    }
    for volume in &state.cib.volumes {
        for node in volume.replicas.iter().map(|replica| replica.node.as_str()) {
            let word = match replicas::condition(reply, &volume.name, node) {
                replicas::Condition::Follows => "following",
                _ if replicas::up_to_date(reply, &volume.name, node) => "up-to-date",
                _ => "behind",
            };
            put(Kind::Replica, &volume.name, Some(node), word);
        }
    }
    for record in state.fencing.history.records() {
        put(Kind::Fencing, &record.ended_ms.to_string(), Some(&record.target), &record.sentence());
    }
    all
}
