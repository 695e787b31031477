//! Tells incidents in words.

use crate::printable;
use crate::problem::few;
use crate::time::{measured, sortable};
use crm_core::incident::{Incident, Interruption, Outage};
use jiff::tz::TimeZone;

/// Returns the stored incidents with those that only this node has, the oldest first.
#[must_use]
pub fn joined(mut stored: Vec<Incident>, own: Vec<Incident>) -> Vec<Incident> {
    let is_known = |new: &Incident| {
        stored.iter().any(|old| {
            (old.began_ms, &old.seen_by) == (new.began_ms, &new.seen_by)
                || (old.overlaps(new) && new.ended_ms.is_some())
        })
    };
    let new: Vec<Incident> = own.into_iter().filter(|new| !is_known(new)).collect();
    stored.extend(new);
    stored.sort_by_key(|incident| incident.began_ms);
    stored
}

/// Describes an outage: `nfs was down for 1.8 s, and moved from alpha to delta`.
#[must_use]
pub fn outage(outage: &Outage, now_ms: u64) -> String {
    let (name, time) = (&outage.name, measured(outage.lasted_ms(now_ms)));
    match (outage.how, outage.until_ms) {
        (Interruption::Stalled, Some(_)) => format!("writes to {name} waited for {time}"),
        (Interruption::Stalled, None) => format!("writes to {name} have been waiting for {time}"),
        (_, None) => format!("{name} has not been known to run for {time}"),
        (Interruption::Unknown, _) => format!("{name} was not known to run for {time}"),
        (Interruption::Down, _) if outage.after.is_empty() || outage.after == outage.before => {
            format!("{name} was down for {time}")
        }
        (Interruption::Down, _) => format!(
            "{name} was down for {time}, and moved from {} to {}",
            few(&outage.before),
            few(&outage.after)
        ),
    }
}

/// Returns the cause and the longest outage, in one line.
#[must_use]
pub fn headline(incident: &Incident, now_ms: u64) -> String {
    let effect = incident.outages.first().map(|longest| outage(longest, now_ms));
    let effect = effect.unwrap_or_else(|| "no service was interrupted".to_owned());
    printable::line(&format!("{}; {effect}", incident.cause)).into_owned()
}

/// Returns what an incident is called: `Incident 3`.
#[must_use]
pub fn title(incident: &Incident) -> String {
    match (incident.number, incident.ended_ms) {
        (Some(number), _) => format!("Incident {number}"),
        (None, Some(_)) => "Incident (not stored yet)".to_owned(),
        (None, None) => "Incident (not over)".to_owned(),
    }
}

/// Returns the whole story. Its first line has the cause.
#[must_use]
pub fn story(incident: &Incident, now_ms: u64, zone: &TimeZone) -> String {
    let partial = if incident.partial { ", which had no quorum or was down" } else { "" };
    let mut lines = vec![
        format!("{}: {}", title(incident), headline(incident, now_ms)),
        format!(
            "Began {}, as seen by {}{partial}",
            sortable(incident.began_ms, zone),
            incident.seen_by
        ),
    ];
    let steps = incident.steps.iter().map(|step| {
        let after = measured(step.time_ms.saturating_sub(incident.began_ms));
        format!("{:>8}  {}", format!("+{after}"), step.text)
    });
    let outages = incident.outages.iter().map(|one| outage(one, now_ms));
    for (heading, items) in [
        ("Evidence", incident.evidence.clone()),
        ("Decisions", incident.decisions.clone()),
        ("Steps", steps.collect()),
        ("Downtime", outages.collect()),
        ("Data", incident.data.clone()),
    ] {
        lines.extend((!items.is_empty()).then(|| format!("{heading}:")));
        lines.extend(items.iter().map(|item| format!("  {}", printable::line(item))));
    }
    lines.join("\n")
}
