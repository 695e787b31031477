//! The records with which the cluster reports to its owner: alerts, incidents, and the tokens of
//! the HTTP API (ADR-0043, ADR-0044).

use super::command::Outcome;
use super::state::State;
use crate::access::Grant;
use crate::alarm::{AlertEntry, CHANNELS_MAX};
use crate::incident::Incident;
use crate::names::plain_name;
use std::sync::Arc;

/// The feature level from which the log has these records, and upgrades as jobs.
pub const LEVEL_OF_REPORTING: u32 = 7;
/// How many incidents are kept.
pub const INCIDENTS_KEPT: usize = 64;
/// How many tokens a cluster can have.
const TOKENS_MAX: usize = 256;

impl State {
    pub(super) fn alert_entry(&mut self, entry: AlertEntry) -> Outcome {
        let alerts = &mut self.alerts;
        match entry {
            AlertEntry::Channel { name, channel: Some(channel) } => {
                if let Err(why) = plain_name(&name) {
                    return Outcome::Refused { why };
                }
                if alerts.channels.len() >= CHANNELS_MAX && !alerts.channels.contains_key(&name) {
                    let why = format!("a cluster can have {CHANNELS_MAX} channels for alerts");
                    return Outcome::Refused { why };
                }
                alerts.channels.insert(name, channel);
            }
            AlertEntry::Channel { name, channel: None } => {
                alerts.channels.remove(&name);
                alerts.ledger.strike(&name, None);
            }
            AlertEntry::Silence(silence) => alerts.silence = silence,
            AlertEntry::Tell(mut telling) => {
                if let Some(letter) = &mut telling.letter {
                    letter.channels.retain(|name| alerts.channels.contains_key(name));
                }
                if !alerts.ledger.tell(*telling) {
                    return Outcome::Stale;
                }
            }
            AlertEntry::Tried { channel, id, failure } => {
                // A leader that was paused reports on a message that its successor has delivered.
                let next = alerts.ledger.next_for(&channel).map(|message| &message.id);
                if failure.is_some() && id.is_some() && next != id.as_ref() {
                    return Outcome::Stale;
                }
                if failure.is_none() && id.is_some() {
                    alerts.ledger.strike(&channel, id.as_deref());
                }
                alerts.channels.entry(channel).and_modify(|channel| channel.failing = failure);
            }
        }
        self.done()
    }

    pub(super) fn set_token(&mut self, name: String, grant: Option<Grant>) -> Outcome {
        let why = match (grant, plain_name(&name)) {
            (None, _) if self.tokens.remove(&name).is_some() => return self.done(),
            (None, _) => format!("there is no token `{name}`"),
            (Some(_), Err(why)) => why,
            (Some(_), _) if self.tokens.contains_key(&name) => {
                format!("there is a token `{name}` already: revoke it, or choose another name")
            }
            (Some(_), _) if self.tokens.len() >= TOKENS_MAX => {
                format!("a cluster can have {TOKENS_MAX} tokens: revoke one first")
            }
            (Some(grant), Ok(())) => {
                self.tokens.insert(name, grant);
                return self.done();
            }
        };
        Outcome::Refused { why }
    }

    /// Stores an incident, or adds it to another account of the same one.
    pub(super) fn add_incident(&mut self, mut new: Incident) -> Outcome {
        let repeats = |old: &Incident| (old.began_ms, &old.seen_by) == (new.began_ms, &new.seen_by);
        match self.incidents.iter_mut().find(|old| repeats(old) || old.overlaps(&new)) {
            Some(old) => Arc::make_mut(old).merge(new),
            None => {
                new.number = Some(self.incidents.last().and_then(|i| i.number).unwrap_or(0) + 1);
                self.incidents.push(Arc::new(new));
                self.incidents.drain(..self.incidents.len().saturating_sub(INCIDENTS_KEPT));
            }
        }
        self.done()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alarm::{Channel, Letter, Medium, Message, OUTBOX_MAX, Telling, Tone};
    use crate::store::Command;

    fn incident(seen_by: &str, during: [u64; 2], partial: bool) -> Command {
        Command::Incident(Box::new(Incident {
            number: None,
            began_ms: during[0],
            ended_ms: Some(during[1]),
            cause: format!("the story of {seen_by}"),
            topics: Vec::new(),
            evidence: Vec::new(),
            decisions: Vec::new(),
            steps: Vec::new(),
            outages: Vec::new(),
            data: Vec::new(),
            seen_by: seen_by.to_owned(),
            partial,
        }))
    }

    #[test]
    fn accounts_of_one_incident_share_a_number_and_the_one_with_a_quorum_wins() {
        let mut state = State::default();
        for command in [
            incident("cut", [10_000, 60_000], true),
            incident("leader", [10_300, 12_000], false),
            incident("leader", [10_300, 12_000], false),
            incident("follower", [10_400, 12_100], false),
            incident("leader", [30_000, 31_000], false),
        ] {
            state.apply(command);
        }
        let [first, second] = state.incidents.as_slice() else { panic!("{:?}", state.incidents) };
        assert_eq!((first.number, second.number), (Some(1), Some(2)));
        assert_eq!(first.cause, "the story of leader");
        assert_eq!(first.evidence, ["cut saw it this way: the story of cut"]);
    }

    #[test]
    fn a_message_is_written_once_and_waits_for_each_channel() {
        let mut state = State::default();
        let channel = Channel { medium: Medium::Mail, shown: String::new(), failing: None };
        for name in ["a", "b"] {
            let (name, channel) = (name.to_owned(), Some(channel.clone()));
            state.apply(Command::Alert(AlertEntry::Channel { name, channel }));
        }
        let tell = |turn: u64| {
            let message = Message {
                id: turn.to_string(),
                tone: Tone::Warning,
                title: String::new(),
                text: String::new(),
                codes: [].into(),
                topics: Vec::new(),
                incident: None,
                time_ms: 0,
            };
            let letter = Some(Letter { message, channels: ["a", "b"].map(str::to_owned).into() });
            let telling = Telling { turn, alarms: [].into(), letter, incident: 0 };
            Command::Alert(AlertEntry::Tell(Box::new(telling)))
        };
        let tried = |channel: &str, failure: Option<&str>| {
            let (channel, id) = (channel.to_owned(), Some("0".to_owned()));
            Command::Alert(AlertEntry::Tried { channel, id, failure: failure.map(str::to_owned) })
        };
        state.apply(tell(0));
        assert_eq!(state.apply(tell(0)), Outcome::Stale, "an old leader has decided the same");
        state.apply(tried("a", None));
        state.apply(tried("b", Some("refused")));
        assert_eq!(state.apply(tried("a", Some("late"))), Outcome::Stale);
        let waiting = ["a", "b"].map(|name| state.alerts.ledger.next_for(name).is_some());
        assert_eq!(waiting, [false, true]);
        assert_eq!(state.alerts.channels["b"].failing.as_deref(), Some("refused"));
        (1..100).for_each(|turn| drop(state.apply(tell(turn))));
        assert_eq!(state.alerts.ledger.outbox.len(), OUTBOX_MAX);
    }
}
