//! Writes the messages of alerts.

use super::conditions::is_absence;
use crate::incident::text;
use crate::printable;
use crate::problem::{Code, Problem, Severity};
use crate::time::measured;
use crm_core::alarm::{Alarm, Message, Tone};
use crm_core::incident::{Incident, Interruption};
use crm_core::report::StatusReply;
use std::collections::BTreeSet;

/// A message lists this many problems.
const LISTED: usize = 20;
/// The most characters of a title, and of another line. Agents write parts of them.
const WIDTHS: [usize; 2] = [200, 600];

fn cut(line: &str, most: usize) -> String {
    let line = printable::line(line);
    let mut short: String = line.chars().take(most).collect();
    short.extend((short.len() < line.len()).then_some(".."));
    short
}

fn message(reply: &StatusReply, tone: Tone, title: &str, mut lines: Vec<String>) -> Message {
    let word = match tone {
        Tone::Test => "TEST",
        Tone::Resolved => "RESOLVED",
        Tone::Warning => "WARNING",
        Tone::Critical => "CRITICAL",
    };
    let cluster = &reply.state.cluster_name;
    lines.push(format!("Sent by {} of the cluster {cluster}.", reply.me));
    let lines: Vec<String> = lines.iter().map(|line| cut(line, WIDTHS[1])).collect();
    Message {
        id: String::new(),
        tone,
        title: cut(&format!("[{cluster}] {word}: {title}"), WIDTHS[0]),
        text: lines.join("\n"),
        codes: BTreeSet::new(),
        topics: Vec::new(),
        incident: None,
        time_ms: reply.now_ms,
    }
}

fn title(first: &str, count: usize) -> String {
    if count > 1 { format!("{first} (and {} more)", count - 1) } else { first.to_owned() }
}

fn listed(problems: &[&Problem]) -> Vec<String> {
    let mut lines = Vec::new();
    for problem in problems.iter().take(LISTED) {
        lines.push(problem.text.clone());
        lines
            .extend((!problem.remedy.is_empty()).then(|| format!("  do this: {}", problem.remedy)));
    }
    let more = problems.len().saturating_sub(LISTED);
    lines.extend((more > 0).then(|| format!("and {more} more: see `crm cluster health`")));
    lines
}

fn summary(incident: &Incident, now_ms: u64) -> [String; 2] {
    let which = incident.number.map_or_else(|| "last".to_owned(), |number| number.to_string());
    let headline = format!("{}: {}", text::title(incident), text::headline(incident, now_ms));
    [headline, format!("  the whole story: crm incident {which}")]
}

fn coded(message: Message, problems: &[&Problem], incident: Option<&Incident>) -> Message {
    let codes = problems.iter().map(|problem| problem.code.name()).collect();
    Message { codes, incident: incident.and_then(|incident| incident.number), ..message }
}

fn worst(problems: &[&Problem]) -> Tone {
    let critical = problems.iter().any(|problem| problem.severity == Severity::Critical);
    if critical { Tone::Critical } else { Tone::Warning }
}

pub(super) fn of_problems(
    reply: &StatusReply,
    problems: &[&Problem],
    incident: Option<&Incident>,
) -> Message {
    let mut lines = listed(problems);
    lines.extend(incident.into_iter().flat_map(|incident| summary(incident, reply.now_ms)));
    let first = problems.first().map(|problem| problem.text.as_str()).unwrap_or_default();
    // A lost node is not the news if a service has moved because of it.
    let absence = |problem: &&Problem| problem.code == Code::NoQuorum || is_absence(problem.code);
    let moved = |incident: &&Incident| {
        let down = incident.outages.iter().any(|outage| outage.how == Interruption::Down);
        down && incident.ended_ms.is_some() && problems.iter().all(absence)
    };
    let title = incident.filter(moved).map_or_else(
        || title(first, problems.len()),
        |incident| text::headline(incident, reply.now_ms),
    );
    let message = message(reply, worst(problems), &title, lines);
    coded(message, problems, incident)
}

pub(super) fn of_incident(reply: &StatusReply, incident: &Incident, left: &[&Problem]) -> Message {
    let mut lines = summary(incident, reply.now_ms).to_vec();
    lines.extend(incident.data.iter().map(|line| format!("volume {line}")));
    lines.extend(listed(left));
    let message = message(reply, worst(left), &text::headline(incident, reply.now_ms), lines);
    Message { topics: incident.topics.clone(), ..coded(message, left, Some(incident)) }
}

/// `ended` has each alarm with the time of its end.
pub(super) fn of_end(
    reply: &StatusReply,
    ended: &[(&Alarm, u64)],
    incident: Option<&Incident>,
) -> Message {
    let line = |(alarm, gone_ms): &(&Alarm, u64)| {
        format!("Ended after {}: {}", measured(gone_ms.saturating_sub(alarm.since_ms)), alarm.text)
    };
    let mut lines: Vec<String> = ended.iter().take(LISTED).map(line).collect();
    lines.extend(incident.into_iter().flat_map(|incident| summary(incident, reply.now_ms)));
    let first = ended.first().map(|(alarm, _)| alarm.text.as_str()).unwrap_or_default();
    let codes = ended.iter().flat_map(|(alarm, _)| alarm.codes.clone()).collect();
    let incident = incident.and_then(|incident| incident.number);
    Message { codes, incident, ..message(reply, Tone::Resolved, &title(first, ended.len()), lines) }
}

/// Returns the message of `crm alert test`.
#[must_use]
pub fn test_message(reply: &StatusReply, by: &str) -> Message {
    let lines = vec![format!("{by} has tried this channel. Nothing is wrong.")];
    let id = format!("test-{}", reply.now_ms);
    Message { id, ..message(reply, Tone::Test, "alerts reach you", lines) }
}
