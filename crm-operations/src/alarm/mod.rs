//! Decides what the owner is told about problems, and when (ADR-0043).
//!
//! Problems are grouped by topic: a member, a service, a volume, a channel. A topic gets one
//! message when it begins, another if it gets worse, and one when it ends. Topics that are due
//! together share a message. Every node keeps the times, so a new leader goes on where the old one
//! stopped.

mod conditions;
#[cfg(test)]
mod tests;
mod wording;

use crate::incident::faults::{QUORUM, may_stop};
use crate::problem::{Code, Problem, Severity};
use crate::status::picture::Picture;
use conditions::{Condition, Setting, all_serve, is_absence};
use crm_core::alarm::{Alarm, Ledger, Letter, Message, Telling, Tone};
use crm_core::incident::{Incident, Interruption};
use crm_core::report::{Mode, StatusReply};
use std::collections::{BTreeMap, BTreeSet};

pub use wording::test_message;

/// A problem has ended when it has stayed away for this long.
const GONE_MS: u64 = 3_000;
/// What would be due within this time joins a message.
const GATHER_MS: u64 = 1_500;
/// A leader waits this long after it has got a quorum. The nodes report meanwhile, and hand over
/// what they have told without one.
const CALM_MS: u64 = 1_500;
/// A leader waits this long for another node to say that it has told an incident without a quorum.
const CLAIM_MS: u64 = 5_000;
/// An incident that ended longer ago than this is no news.
const NEWS_MS: u64 = 300_000;

/// The ledger in which a telling has to be recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Book {
    /// That of the log.
    Cluster,
    /// That of this node.
    Own,
}

/// What a node knows when it decides.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    /// The status.
    pub picture: &'a Picture<'a>,
    /// Its problems.
    pub problems: &'a [Problem],
    /// The incidents in the log.
    pub stored: &'a [std::sync::Arc<Incident>],
    /// The incidents that only this node has.
    pub unstored: &'a [Incident],
    /// The ledger of this node.
    pub own: &'a Ledger,
}

/// Keeps the times of problems.
#[derive(Debug, Default)]
pub struct Watcher {
    /// When each condition was first seen.
    since: BTreeMap<(String, Code), u64>,
    /// Since when the topic of an open alarm has no problem.
    gone: BTreeMap<String, u64>,
    excused: BTreeSet<String>,
    quorate_since: Option<u64>,
    /// When the ledger of this node last had an alarm about a lost quorum.
    told_alone_ms: Option<u64>,
    /// The number of the next incident to tell, and when it was first seen in the log.
    next_incident: Option<(u64, u64)>,
    has_run: bool,
    /// Something is due later.
    waits: bool,
}

/// One decision in the making.
struct Round<'a> {
    view: View<'a>,
    reply: &'a StatusReply,
    conditions: &'a [Condition<'a>],
    ledger: &'a Ledger,
}

impl Watcher {
    /// Returns whether time alone may make something due.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        self.waits
    }

    /// Takes a status. Returns what this node has to record next.
    pub fn look(&mut self, view: View<'_>) -> Option<(Book, Telling)> {
        let reply = view.picture.reply;
        self.note_members(reply);
        let (excused, has_run) = (self.excused.clone(), self.has_run);
        let setting = Setting { excused: &excused, unstored: view.unstored, has_run };
        let conditions = conditions::all(view.picture, view.problems, setting);
        self.note_times(view, &conditions);
        let shared = &reply.state.alerts.ledger;
        let round = |ledger| Round { view, reply, conditions: &conditions, ledger };
        if view.own.open.contains_key(QUORUM) {
            self.told_alone_ms = Some(reply.now_ms);
        }
        if !reply.may_run() {
            let round = round(view.own);
            let telling = self.beginning(&round).or_else(|| self.ending(&round, setting));
            return telling.filter(|_| speaks(reply)).map(|telling| (Book::Own, telling));
        }
        if let Some(handed) = hand_over(view.own, shared) {
            return Some(handed);
        }
        if let Some(telling) = self.ending(&round(view.own), setting) {
            return Some((Book::Own, telling));
        }
        if let Some(telling) = self.claim(&round(shared)) {
            return Some((Book::Cluster, telling));
        }
        let calm = self.quorate_since.is_some_and(|ms| reply.now_ms.abs_diff(ms) >= CALM_MS);
        self.waits |= !calm;
        let round = (calm && reply.mode == Mode::Leader).then(|| round(shared))?;
        let telling = self.of_incident(&round).or_else(|| self.beginning(&round));
        telling.or_else(|| self.ending(&round, setting)).map(|telling| (Book::Cluster, telling))
    }

    fn note_members(&mut self, reply: &StatusReply) {
        self.has_run |= reply.may_run();
        self.quorate_since = self.quorate_since.or(Some(reply.now_ms)).filter(|_| reply.may_run());
        let nodes = reply.nodes.iter().filter(|(_, line)| line.alive && line.online);
        let witnesses = reply.witnesses.iter().filter(|(_, alive)| **alive);
        for member in nodes.map(|(name, _)| name).chain(witnesses.map(|(name, _)| name)) {
            if may_stop(reply, member) {
                self.excused.insert(member.clone());
            } else {
                self.excused.remove(member);
            }
        }
    }

    fn note_times(&mut self, view: View<'_>, conditions: &[Condition<'_>]) {
        let reply = view.picture.reply;
        let keys: BTreeSet<_> = conditions.iter().map(Condition::key).collect();
        self.since.retain(|key, _| keys.contains(key));
        for key in &keys {
            self.since.entry(key.clone()).or_insert(reply.now_ms);
        }
        let present: BTreeSet<&String> = keys.iter().map(|(topic, _)| topic).collect();
        let shared = &reply.state.alerts.ledger.open;
        let open: BTreeSet<&String> = shared.keys().chain(view.own.open.keys()).collect();
        let over = |topic: &String| !present.contains(topic) && can_be_seen(reply, topic);
        self.gone.retain(|topic, _| open.contains(topic) && over(topic));
        for topic in open.iter().filter(|topic| over(topic)) {
            self.gone.entry((*topic).clone()).or_insert(reply.now_ms);
        }
        let untold = |c: &Condition<'_>| c.delay_ms.is_some() && is_news(c, shared.get(&c.topic));
        self.waits = !self.gone.is_empty() || conditions.iter().any(untold);
    }

    /// Returns the telling about the problems that have lasted long enough.
    fn beginning(&self, round: &Round<'_>) -> Option<Telling> {
        let now_ms = round.reply.now_ms;
        let told = |topic| round.ledger.open.get(topic);
        let told = |topic| told(topic).or_else(|| round.reply.state.alerts.ledger.open.get(topic));
        let due_within = |condition: &Condition<'_>, slack_ms: u64| {
            let lasted =
                now_ms.abs_diff(self.since.get(&condition.key()).copied().unwrap_or(now_ms));
            condition.delay_ms.is_some_and(|delay_ms| lasted + slack_ms >= delay_ms)
        };
        let news = round.conditions.iter().filter(|c| is_news(c, told(&c.topic)));
        let due: Vec<&Condition<'_>> = news.filter(|c| due_within(c, GATHER_MS)).collect();
        let silent = round.reply.state.alerts.silence_at(now_ms).is_some();
        if silent || !due.iter().any(|condition| due_within(condition, 0)) {
            return None;
        }
        let topics: BTreeSet<&String> = due.iter().map(|condition| &condition.topic).collect();
        let stored = round.view.stored.iter().map(AsRef::as_ref);
        let incident = about(stored.chain(round.view.unstored), &topics, now_ms);
        let absent = round.conditions.iter().filter(|c| is_absence(c.problem.code));
        let absent = absent.filter(|_| !round.reply.may_run());
        let problems = due.iter().copied().chain(absent).map(|condition| condition.problem);
        let message = wording::of_problems(round.reply, &Vec::from_iter(problems), incident);
        Some(round.telling(self.alarms(round, &due), Some(message)))
    }

    /// Returns the telling that passes over the next incident, if it was told here without a
    /// quorum. The leader may have been away then.
    fn claim(&self, round: &Round<'_>) -> Option<Telling> {
        let (incident, number) = round.next_incident()?;
        // A quorum may be back before its loss is due. Then nobody has heard of the failover.
        let is_told = lost_quorum(incident) && self.told_alone_ms >= Some(incident.began_ms);
        is_told.then(|| Telling { incident: number, ..round.telling(BTreeMap::new(), None) })
    }

    /// Returns the telling about the next incident that the log has stored. A failover is told so
    /// even if no problem remains.
    fn of_incident(&mut self, round: &Round<'_>) -> Option<Telling> {
        let (now_ms, ledger) = (round.reply.now_ms, round.ledger);
        let (incident, number) = round.next_incident()?;
        let known = self.next_incident.filter(|(known, _)| *known == number);
        let (_, seen_ms) = *self.next_incident.insert(known.unwrap_or((number, now_ms)));
        if lost_quorum(incident) && now_ms.abs_diff(seen_ms) < CLAIM_MS {
            self.waits = true;
            return None;
        }
        let is_told = |topic: &String| ledger.open.contains_key(topic);
        let tells = incident.outages.iter().any(|outage| outage.how == Interruption::Down)
            && incident.ended_ms.is_some_and(|ms| now_ms.abs_diff(ms) < NEWS_MS)
            && !incident.topics.iter().any(is_told)
            && round.reply.state.alerts.silence_at(now_ms).is_none();
        let left = |c: &&Condition<'_>| {
            tells && incident.topics.contains(&c.topic) && c.delay_ms.is_some()
        };
        let left: Vec<&Condition<'_>> = round.conditions.iter().filter(left).collect();
        let problems: Vec<&Problem> = left.iter().map(|condition| condition.problem).collect();
        let message = tells.then(|| wording::of_incident(round.reply, incident, &problems));
        let telling = round.telling(self.alarms(round, &left), message);
        Some(Telling { incident: number, ..telling })
    }

    fn alarms(&self, round: &Round<'_>, due: &[&Condition<'_>]) -> BTreeMap<String, Option<Alarm>> {
        let mut alarms: BTreeMap<String, Alarm> = BTreeMap::new();
        for condition in due {
            let alarm = alarms.entry(condition.topic.clone()).or_insert_with(|| {
                let since_ms = self.since.get(&condition.key()).copied().unwrap_or(0);
                let text = condition.problem.text.clone();
                let new = Alarm { codes: BTreeSet::new(), tone: Tone::Warning, text, since_ms };
                let old = round.ledger.open.get(&condition.topic).cloned();
                old.map_or_else(|| new.clone(), |old| Alarm { text: new.text.clone(), ..old })
            });
            alarm.codes.insert(condition.problem.code.name());
            alarm.tone = alarm.tone.max(tone(condition.problem));
        }
        alarms.into_iter().map(|(topic, alarm)| (topic, Some(alarm))).collect()
    }

    /// Returns the telling about the alarms whose problems have ended.
    fn ending(&self, round: &Round<'_>, setting: Setting<'_>) -> Option<Telling> {
        let now_ms = round.reply.now_ms;
        let gone = round.ledger.open.iter().filter(|(topic, _)| !setting.awaits(topic));
        let gone = gone.filter_map(|(topic, alarm)| Some((topic, alarm, *self.gone.get(topic)?)));
        let ended: Vec<_> =
            gone.filter(|(.., ms)| now_ms.abs_diff(*ms) + GATHER_MS >= GONE_MS).collect();
        ended.iter().find(|(.., gone_ms)| now_ms.abs_diff(*gone_ms) >= GONE_MS)?;
        let topics: BTreeSet<&String> = ended.iter().map(|(topic, ..)| *topic).collect();
        let incident = about(round.view.stored.iter().map(AsRef::as_ref), &topics, now_ms);
        let alarms: Vec<_> = ended.iter().map(|(_, alarm, gone_ms)| (*alarm, *gone_ms)).collect();
        let message = wording::of_end(round.reply, &alarms, incident);
        Some(round.telling(topics.into_iter().map(|t| (t.clone(), None)).collect(), Some(message)))
    }
}

impl<'a> Round<'a> {
    /// Returns the oldest incident in the log that the ledger has not dealt with, and its number.
    fn next_incident(&self) -> Option<(&'a Incident, u64)> {
        let mut numbered = self.view.stored.iter().filter_map(|i| Some((i.as_ref(), i.number?)));
        numbered.find(|(_, number)| *number > self.ledger.incident)
    }

    fn telling(
        &self,
        alarms: BTreeMap<String, Option<Alarm>>,
        message: Option<Message>,
    ) -> Telling {
        let (state, turn) = (&self.reply.state, self.ledger.turn);
        let letter = message.map(|mut message| {
            let cluster: String = state.cluster_uuid.chars().take(8).collect();
            message.id = format!("{cluster}-{}-{turn}", message.time_ms);
            if message.topics.is_empty() {
                message.topics = alarms.keys().cloned().collect();
            }
            let channels = state.alerts.channels.iter().filter(|(_, c)| c.medium.takes_messages());
            Letter { message, channels: channels.map(|(name, _)| name.clone()).collect() }
        });
        Telling { turn, alarms, letter, incident: 0 }
    }
}

fn lost_quorum(incident: &Incident) -> bool {
    incident.topics.iter().any(|topic| topic == QUORUM)
}

const fn tone(problem: &Problem) -> Tone {
    if matches!(problem.severity, Severity::Critical) { Tone::Critical } else { Tone::Warning }
}

/// Returns whether a condition says more than the alarm of its topic.
fn is_news(condition: &Condition<'_>, told: Option<&Alarm>) -> bool {
    told.is_none_or(|alarm| {
        // A replica reports the other troubles of its volume as its own fault, too.
        let code = condition.problem.code;
        let echo = code == Code::ReplicaFault && alarm.tone == Tone::Critical;
        tone(condition.problem) > alarm.tone
            || (condition.is_urgent() && !echo && !alarm.codes.contains(&code.name()))
    })
}

/// Returns whether this node would see a problem of a topic. A silent node reports nothing.
fn can_be_seen(reply: &StatusReply, topic: &str) -> bool {
    let (kind, name) = topic.split_once(':').unwrap_or_default();
    let informed = reply.may_run() || reply.mode == Mode::Alone;
    informed
        && match kind {
            "volume" => all_serve(reply, name),
            "service" | "channel" => true,
            _ => reply.nodes.get(name).is_none_or(|line| line.online),
        }
}

/// Returns whether this is the node that speaks for those that have no quorum together.
fn speaks(reply: &StatusReply) -> bool {
    reply.nodes.iter().find(|(_, line)| line.alive).is_some_and(|(name, _)| *name == reply.me)
}

/// Returns the next step by which the log takes over what this node has told without a quorum.
fn hand_over(own: &Ledger, shared: &Ledger) -> Option<(Book, Telling)> {
    let open = own.open.iter().filter(|(topic, _)| *topic != QUORUM);
    let (taken, new): (Vec<_>, Vec<_>) = open.partition(|(t, _)| shared.open.contains_key(*t));
    let (book, turn, alarms) = if new.is_empty() {
        (Book::Own, own.turn, taken.iter().map(|(topic, _)| ((*topic).clone(), None)).collect())
    } else {
        let alarms = new.into_iter().map(|(topic, alarm)| (topic.clone(), Some(alarm.clone())));
        (Book::Cluster, shared.turn, BTreeMap::from_iter(alarms))
    };
    (!alarms.is_empty()).then_some((book, Telling { turn, alarms, letter: None, incident: 0 }))
}

/// Returns the last recent incident about one of these topics.
fn about<'a>(
    incidents: impl DoubleEndedIterator<Item = &'a Incident>,
    topics: &BTreeSet<&String>,
    now_ms: u64,
) -> Option<&'a Incident> {
    let mut recent =
        incidents.rev().take_while(|i| i.ended_ms.is_none_or(|ms| now_ms.abs_diff(ms) < NEWS_MS));
    recent.find(|incident| incident.topics.iter().any(|topic| topics.contains(topic)))
}
