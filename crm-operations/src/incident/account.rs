//! Collects what happens during one incident.

mod waits;

use super::faults::{Fault, Kind, QUORUM, primary};
use super::lapses::Lapse;
use crate::problem::few;
use crate::problem::serving::Serving;
use crate::status::replicas::{self, Condition};
use crate::status::volume_troubles;
use crate::time::measured;
use crate::timeline::operation;
use crm_core::cib::Volume;
use crm_core::incident::{Incident, Interruption, LINES_MAX, Moment, Outage};
use crm_core::report::StatusReply;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Members that fall silent within this time have one cause.
pub(super) const TOGETHER_MS: u64 = 1_500;
/// A fault may be reported this much later than its symptom.
const LATE_MS: u64 = 10_000;
/// An incident in which services fail again and again keeps this many faults, steps and outages.
const KEPT: usize = 2_000;
/// An incident describes this many volumes.
const VOLUMES_TOLD: usize = 6;

/// What is remembered of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Known {
    /// As it was when it last served.
    pub(super) last: Serving,
    /// When it was first seen down since then.
    pub(super) down_ms: Option<u64>,
}

/// An incident that has not ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    /// The earliest first. There is at least one.
    faults: BTreeSet<Fault>,
    steps: BTreeSet<Moment>,
    outages: Vec<Outage>,
    /// What the nodes have measured, each with its node.
    #[serde(default)]
    lapses: BTreeSet<(String, Lapse)>,
    /// The stalls that follow from those. They are more exact than the ones in `outages`.
    #[serde(default)]
    waits: Vec<Outage>,
    decisions: BTreeSet<String>,
    data: Vec<String>,
    /// The leader when a service last came back.
    leader: Option<String>,
    /// The version of the configuration at the last fault.
    version: u64,
    pub(super) partial: bool,
    /// When it was last known not to be over. That is not worth a write to the disk.
    #[serde(skip)]
    pub(super) news_ms: u64,
}

impl Account {
    pub(super) fn add(&mut self, faults: Vec<Fault>, reply: &StatusReply) {
        let paused = |f: &Fault| f.kind == Kind::Pause && f.node.as_ref() == Some(&reply.me);
        let blind = |f: &Fault| f.kind == Kind::Blackout || f.topic == QUORUM || paused(f);
        self.partial |= faults.iter().any(blind);
        self.faults.extend(faults.into_iter().take(KEPT.saturating_sub(self.faults.len())));
        (self.news_ms, self.version) = (reply.now_ms, reply.state.version);
    }

    /// Adds those of these faults that it does not have.
    pub(super) fn add_new(&mut self, mut faults: Vec<Fault>, reply: &StatusReply) {
        faults.retain(|fault| !self.faults.contains(fault));
        if !faults.is_empty() && self.faults.len() < KEPT {
            self.add(faults, reply);
        }
    }

    /// Returns whether somebody has changed the configuration since the last fault.
    pub(super) const fn is_overtaken(&self, reply: &StatusReply) -> bool {
        reply.state.version != self.version
    }

    fn began_ms(&self) -> u64 {
        self.faults.first().map_or(0, |fault| fault.time_ms)
    }

    /// Returns the time of the last thing that happened.
    pub(super) fn last_ms(&self) -> u64 {
        let faults = self.faults.iter().map(|fault| fault.time_ms);
        let ends = self.outages.iter().chain(&self.waits).filter_map(|outage| outage.until_ms);
        faults.chain(ends).max().unwrap_or(0)
    }

    pub(super) fn is_over(&self) -> bool {
        self.outages.iter().all(|outage| outage.until_ms.is_some())
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.outages.iter().any(|outage| outage.until_ms.is_none() && is_stall(outage))
    }

    /// Returns false if only the daemons have restarted.
    pub(super) fn matters(&self) -> bool {
        self.faults.iter().any(|fault| fault.kind != Kind::Blackout)
            || self.outages.iter().any(|outage| outage.how == Interruption::Down)
    }

    /// Returns when a member last fell silent.
    fn silent_since(&self, node: &str) -> Option<u64> {
        let of_node = |f: &&Fault| f.kind == Kind::Silence && f.node.as_deref() == Some(node);
        self.faults.iter().rfind(of_node).map(|fault| fault.time_ms)
    }

    pub(super) fn note_steps(&mut self, reply: &StatusReply, lately: &[Moment]) {
        let (began_ms, mut new) = (self.began_ms(), lately.to_vec());
        for (node, status) in &reply.state.status.nodes {
            let results = status.resources.values().filter_map(|history| history.last.as_ref());
            let done =
                results.filter(|r| r.when_ms >= began_ms && r.op != "monitor" && !r.failed());
            new.extend(done.map(|r| Moment { time_ms: r.when_ms, text: operation(node, r) }));
        }
        for record in reply.state.fencing.history.records().filter(|r| r.ended_ms >= began_ms) {
            let (origin, target, reason) = (&record.origin, &record.target, &record.reason);
            self.decisions.insert(format!("{origin} asked to fence {target}, because {reason}"));
            new.push(Moment { time_ms: record.ended_ms, text: record.sentence() });
        }
        let room = KEPT.saturating_sub(self.steps.len());
        self.steps.extend(new.into_iter().filter(|step| step.time_ms >= began_ms).take(room));
        if self.leader.is_none() || !self.is_over() {
            self.leader = reply.leader.clone();
        }
    }

    pub(super) fn note_services(
        &mut self,
        before: &BTreeMap<String, Known>,
        now: &BTreeMap<String, Serving>,
        reply: &StatusReply,
    ) {
        let now_ms = reply.now_ms;
        let lasting = self.outages.iter().filter(|o| o.until_ms.is_none() && !is_stall(o));
        let lasting: BTreeSet<String> = lasting.map(|outage| outage.name.clone()).collect();
        for (id, known) in before.iter().filter(|(id, _)| !lasting.contains(*id)) {
            let Some(service) = now.get(id) else { continue };
            // A restart may fit between two looks.
            let restarted = service.started_ms > known.last.started_ms.max(self.began_ms());
            // A drain or a change that follows a fault at once is not its effect.
            let drained = known.last.nodes.iter().any(|node| reply.state.in_standby(node));
            let asked = (drained || self.is_overtaken(reply))
                && !self.faults.iter().any(|fault| hits(fault, known));
            if (restarted || !service.up) && !asked && self.outages.len() < KEPT {
                let from_ms = self.down_since(id, known, service).unwrap_or(now_ms);
                let (name, before) = (id.clone(), known.last.nodes.clone());
                let (how, until_ms, after) = (Interruption::Down, None, Vec::new());
                self.outages.push(Outage { name, how, from_ms, until_ms, before, after });
            }
        }
        for outage in self.outages.iter_mut().filter(|o| o.until_ms.is_none() && !is_stall(o)) {
            match now.get(&outage.name) {
                Some(service) if service.up => {
                    outage.after.clone_from(&service.nodes);
                    let started = Some(service.started_ms).filter(|ms| *ms >= outage.from_ms);
                    outage.until_ms = Some(started.unwrap_or(now_ms).min(now_ms));
                    if started.is_none() && outage.after == outage.before {
                        outage.how = Interruption::Unknown;
                    }
                }
                Some(_) => {}
                // Somebody has stopped or deleted it.
                None => outage.until_ms = Some(now_ms),
            }
        }
    }

    /// Returns when a service ceased to serve: at a fault on its node, or when it was stopped.
    fn down_since(&self, id: &str, known: &Known, now: &Serving) -> Option<u64> {
        let earlier = self.outages.iter().rfind(|outage| outage.name == id && !is_stall(outage));
        let floor = earlier.and_then(|outage| outage.until_ms).unwrap_or(0);
        let faults =
            self.faults.iter().filter(|fault| hits(fault, known)).map(|fault| fault.time_ms);
        let stops = now.stops_ms.iter().copied().filter(|ms| *ms >= self.began_ms());
        let all = faults.chain(stops).chain(known.down_ms);
        all.filter(|ms| *ms >= floor.max(known.last.started_ms)).min()
    }

    pub(super) fn note_stalls(&mut self, mut stalls: BTreeMap<String, u64>, now_ms: u64) {
        for at in 0..self.outages.len() {
            let outage = &self.outages[at];
            let lasted = outage.until_ms.is_none() && is_stall(outage);
            if lasted && stalls.remove(&outage.name).is_none() {
                let (from_ms, until_ms) =
                    self.failed(outage, now_ms).unwrap_or((outage.from_ms, now_ms));
                (self.outages[at].from_ms, self.outages[at].until_ms) = (from_ms, Some(until_ms));
            }
        }
        for (volume, from_ms) in stalls {
            self.stall(volume, from_ms, None);
        }
    }

    /// Adds the stalls that were over before their node counted as silent.
    pub(super) fn note_dropped(&mut self, dropped: &BTreeMap<(String, String), u64>) {
        for ((volume, node), until_ms) in dropped {
            if let Some(from_ms) = self.silent_since(node).filter(|from_ms| from_ms < until_ms) {
                self.stall(volume.clone(), from_ms, Some(*until_ms));
            }
        }
    }

    fn stall(&mut self, name: String, from_ms: u64, until_ms: Option<u64>) {
        let same = |o: &&mut Outage| {
            is_stall(o) && o.name == name && o.until_ms.is_none_or(|until| from_ms <= until)
        };
        if let Some(outage) = self.outages.iter_mut().find(same) {
            outage.until_ms = outage.until_ms.filter(|_| until_ms.is_some());
        } else if self.outages.len() < KEPT {
            let (how, before, after) = (Interruption::Stalled, Vec::new(), Vec::new());
            self.outages.push(Outage { name, how, from_ms, until_ms, before, after });
        }
    }

    pub(super) fn note_data(&mut self, reply: &StatusReply) {
        let volumes = reply.state.cib.volumes.iter();
        let mut lines: Vec<(bool, String)> = volumes.map(|v| data(reply, v)).collect();
        lines.sort_by_key(|(well, _)| *well);
        let more = lines.len().saturating_sub(VOLUMES_TOLD);
        self.data = lines.into_iter().take(VOLUMES_TOLD).map(|(_, line)| line).collect();
        self.data.extend((more > 0).then(|| format!("and {more} more volumes")));
    }

    /// Returns the fault that began it all.
    fn cause(&self, me: &str) -> Option<(&Fault, String)> {
        let early = self.faults.iter().take_while(|f| f.time_ms <= self.began_ms() + LATE_MS);
        let first = early.min_by_key(|fault| (fault.kind == Kind::Symptom, fault.time_ms))?;
        // A damaged disk makes operations fail, and the report of it may come second.
        let near = self.faults.iter().filter(|f| f.time_ms.abs_diff(first.time_ms) <= TOGETHER_MS);
        let damage = near.clone().find(|f| f.kind == Kind::Damage && f.topic.starts_with("volume"));
        let first = damage.filter(|_| first.kind == Kind::Break).unwrap_or(first);
        // A paused machine is silent, and hears nobody.
        let pause = near.clone().find(|fault| fault.kind == Kind::Pause);
        let first = pause.filter(|_| first.kind == Kind::Silence).unwrap_or(first);
        let alike = near.filter(|fault| fault.kind == first.kind);
        let nodes: BTreeSet<&str> = alike.filter_map(|fault| fault.node.as_deref()).collect();
        let (several, nodes) = (nodes.len() > 1, few(&Vec::from_iter(nodes)));
        let text = match first.kind {
            Kind::Silence if self.faults.iter().any(|fault| fault.topic == QUORUM) => {
                format!("{me} lost contact with {nodes}, and had no quorum")
            }
            Kind::Silence if several => format!("{nodes} stopped answering"),
            Kind::Pause if several => format!("{nodes} were paused"),
            _ => first.text.clone(),
        };
        Some((first, text))
    }

    /// Returns the record.
    pub(super) fn incident(&self, me: &str, ended_ms: Option<u64>) -> Incident {
        let (first, cause) = self.cause(me).unzip();
        // Damage to a volume outlasts the incident, so the first line has it.
        let harms = |f: &&Fault| f.kind == Kind::Damage && f.topic.starts_with("volume");
        let harm = self
            .faults
            .iter()
            .find(harms)
            .filter(|harm| first.is_some_and(|f| f.topic != harm.topic));
        let cause = cause.unwrap_or_default()
            + &harm.map(|f| format!("; then {}", f.text)).unwrap_or_default();
        let mut outages = self.all_outages();
        outages.sort_by_key(|o| std::cmp::Reverse((o.until_ms.is_none(), o.lasted_ms(0))));
        let services = outages.iter().filter(|outage| !is_stall(outage));
        let topics = first.into_iter().chain(&self.faults).map(|fault| fault.topic.clone());
        let topics = topics.chain(services.clone().map(|o| format!("service:{}", o.name)));
        let moved = services.filter(|o| o.how == Interruption::Down && !o.after.is_empty());
        let who = self.leader.as_ref().map_or_else(|| me.to_owned(), |l| format!("the leader {l}"));
        let placed = moved.map(|o| format!("{who} had {} run on {}", o.name, few(&o.after)));
        let faults =
            self.faults.iter().map(|f| Moment { time_ms: f.time_ms, text: f.text.clone() });
        Incident {
            number: None,
            began_ms: self.began_ms(),
            ended_ms,
            cause,
            topics: firsts(topics),
            evidence: firsts(self.faults.iter().filter_map(|fault| fault.evidence.clone())),
            decisions: firsts(self.decisions.iter().cloned().chain(placed)),
            steps: abridged(faults.chain(self.steps.iter().cloned()).collect()),
            outages: outages.iter().take(LINES_MAX).cloned().collect(),
            data: self.data.clone(),
            seen_by: me.to_owned(),
            partial: self.partial,
        }
    }
}

/// Returns whether a fault has happened where a service ran.
fn hits(fault: &Fault, known: &Known) -> bool {
    match (fault.kind, &fault.node) {
        (Kind::Blackout, _) => true,
        (Kind::Pause | Kind::Silence | Kind::Break, Some(node)) => known.last.nodes.contains(node),
        _ => false,
    }
}

fn is_stall(outage: &Outage) -> bool {
    outage.how == Interruption::Stalled
}

/// Returns the first lines, each once.
fn firsts(lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    lines.filter(|line| seen.insert(line.clone())).take(LINES_MAX).collect()
}

/// Keeps the first and the last steps of a long incident.
fn abridged(all: BTreeSet<Moment>) -> Vec<Moment> {
    let mut steps = Vec::from_iter(all);
    if steps.len() > LINES_MAX {
        let left_out = LINES_MAX / 2..steps.len() - LINES_MAX / 2 + 1;
        let (time_ms, until_ms) = (steps[left_out.start].time_ms, steps[left_out.end].time_ms);
        let text = format!("{} more steps in {}", left_out.len(), measured(until_ms - time_ms));
        steps.splice(left_out, [Moment { time_ms, text }]);
    }
    steps
}

/// Returns whether all is well with a volume, and what has become of its data.
fn data(reply: &StatusReply, volume: &Volume) -> (bool, String) {
    let name = &volume.name;
    if !reply.may_run() {
        return (
            false,
            format!(
                "{name}: without a quorum, {} cannot tell what the other replicas have",
                reply.me
            ),
        );
    }
    if let Some(trouble) = volume_troubles::all(reply, volume).into_iter().next() {
        return (false, format!("{name}: {}", trouble.what));
    }
    let good = |node: &&str| replicas::condition(reply, name, node) == Condition::UpToDate;
    let nodes = volume.near().map(|replica| replica.node.as_str());
    let (good, others): (Vec<&str>, Vec<&str>) = nodes.partition(good);
    let line = match (good.is_empty(), others.is_empty(), primary(reply, name)) {
        (true, _, None) => "no replica that runs is known to have every write".to_owned(),
        (true, _, Some(node)) => format!("it is in use on {node}, but no good replica is known"),
        (false, true, _) => format!("every acknowledged write is on {}", few(&good)),
        (false, false, _) => format!(
            "every acknowledged write is on {}; {} may lack some until a resync",
            few(&good),
            few(&others)
        ),
    };
    (others.is_empty(), format!("{name}: {line}"))
}
