//! The views of the past: incidents, jobs, changes of the configuration, and the timeline.

use super::frame::{Tab, View, Visitor, refusal};
use super::parts::{self, heading, offer, pill};
use crate::crmd;
use crate::problem::Problem;
use axum::extract::Path;
use axum::http::StatusCode;
use crm_core::diff::{diff, render};
use crm_core::operation::{End, Job};
use crm_operations::action::Action;
use crm_operations::incident::text::{headline, outage, title};
use crm_operations::job::may_cancel;
use crm_operations::overview::Health;
use crm_operations::time::measured;
use crm_operations::timeline::told;
use crm_proto::local::Cursor;
use maud::{Markup, html};

/// How many rows each list has, and how many the timeline.
const ROWS: (usize, usize) = (8, 100);

fn state(job: &Job) -> Markup {
    let health = match job.progress.end {
        None | Some(End::Undone) => Health::Idle,
        Some(End::Finished) => Health::Good,
        Some(End::Failed) => Health::Critical,
    };
    pill(health, job.doing())
}

pub(super) async fn page(visitor: Visitor) -> View {
    let cluster = &visitor.snapshot.status.state;
    let (incidents, revisions) =
        (crmd::incidents().await?, crmd::revisions(cluster.version, ROWS.0).await?);
    let (events, _) = crmd::events(Cursor::Last(ROWS.1)).await?;
    let mut events: Vec<(u64, String)> =
        events.iter().filter_map(|e| Some((e.change.time_ms, told(e)?))).collect();
    events.sort_by_key(|(time_ms, _)| *time_ms);
    let content = html! {
        h1 { "History" }
        section { h2 { "Incidents" }
            @if incidents.is_empty() { div.card.empty { p { "Nothing has failed so far." } } }
            @else { div.card { (parts::incidents(&visitor, &incidents)) } }
        }
        @if !cluster.jobs.all.is_empty() { section #jobs { h2 { "Jobs" } div.card { ul.rows {
            @for job in cluster.jobs.all.iter().rev().take(ROWS.0) { li {
                time { (visitor.time(job.began_ms)) }
                span { a href={ "/jobs/" (job.id.0) } { (job.command) } span.muted { " · " (job.author) } }
                (state(job))
            } }
        } } } }
        section #changes { h2 { "Changes of the configuration" } div.card { ul.rows {
            @for revision in &revisions { li {
                time { (visitor.time(revision.when_ms)) }
                span { a href={ "/revisions/" (revision.version) } { "Version " (revision.version) } ": " (revision.message) span.muted { " · " (revision.author) } }
            } }
        } } }
        section { h2 { "Timeline" } div.card { ul.rows.dense {
            @for (time_ms, text) in events.iter().rev() { li { time { (visitor.time(*time_ms)) } span { (text) } } }
        } } p.more.muted { "Older events: " code { "crm events --since 7d" } } }
    };
    Ok(visitor.live(Tab::History, "History", &content))
}

pub(super) async fn incident(visitor: Visitor, Path(which): Path<String>) -> View {
    let all = crmd::incidents().await?;
    let found = all.iter().find(|incident| {
        which == "last" || incident.number.is_some_and(|n| n.to_string() == which)
    });
    let (incident, now_ms) =
        (found.ok_or_else(|| Problem::missing("incident", &which))?, visitor.now_ms());
    let list = |title: &str, lines: &[String]| {
        html! {
            @if !lines.is_empty() { div.card.padded { h3 { (title) } @for line in lines { p { (line) } } } }
        }
    };
    let content = html! {
        p.kind { (title(incident)) " · " (visitor.time(incident.began_ms)) }
        h1.sentence { (headline(incident, now_ms)) }
        @if incident.partial { p.lead { (incident.seen_by) " has written this. It had no quorum or was down, so it may not know all." } }
        div.columns {
            (list("Downtime", &Vec::from_iter(incident.outages.iter().map(|one| outage(one, now_ms)))))
            (list("Data", &incident.data))
            (list("Evidence", &incident.evidence))
            (list("Decisions", &incident.decisions))
        }
        section { h2 { "Steps" } div.card { ol.rows.dense {
            @for step in &incident.steps { li { time.offset { "+" (measured(step.time_ms.saturating_sub(incident.began_ms))) } span { (step.text) } } }
        } } }
    };
    Ok(visitor.live(Tab::History, &title(incident), &content))
}

/// Returns the lines of a difference or a plan, with a colour for what comes and goes.
pub(super) fn difference<'a>(lines: impl Iterator<Item = &'a str>) -> Markup {
    html! {
        pre.diff { @for line in lines {
            span.added[line.starts_with('+')].removed[line.starts_with('-')] { (line) "\n" }
        } }
    }
}

pub(super) async fn revision(visitor: Visitor, Path(version): Path<String>) -> View {
    let unknown = || Problem::missing("stored version", &version);
    let both = crmd::revisions(version.parse().map_err(|_| unknown())?, 2).await?;
    let (new, old) = (both.first().ok_or_else(unknown)?, both.get(1));
    let undo = html! { @if old.is_some() { (offer(&visitor, "Undo", &Action::Undo { version: new.version })) } };
    let name = format!("Version {}", new.version);
    let content = html! {
        (heading(&format!("{} · {}", visitor.time(new.when_ms), new.author), &name, &html! {}, &undo))
        p.lead { (new.message) }
        div.card.padded { @match old.map(|old| render(&diff(&old.cib, &new.cib))) {
            Some(text) if text.is_empty() => p.muted { "Only comments or passwords have changed." },
            Some(text) => (difference(text.lines())),
            None => p.muted { "The version before it is no longer stored." },
        } }
    };
    Ok(visitor.still(StatusCode::OK, Tab::History, &name, &content))
}

pub(super) async fn job(visitor: Visitor, Path(id): Path<String>) -> View {
    let status = &visitor.snapshot.status;
    let job = status.state.jobs.all.iter().find(|job| job.id.to_string() == id);
    let job = job.ok_or_else(|| Problem::missing("job", &id))?;
    let actions = html! {
        @if may_cancel(job).is_ok() { (offer(&visitor, "Cancel", &Action::Cancel { job: job.id.0 })) }
        a.button.primary href="/" { "To the overview" }
    };
    let content = html! {
        (heading(&format!("{} · {}", visitor.time(job.began_ms), job.author), &format!("Job {id}"), &state(job), &actions))
        pre.command { (job.command) }
        @if let Some(trouble) = &job.progress.trouble { (refusal(trouble)) }
        div.card.padded {
            @if job.is_open() {
                div.resync { progress aria-label="The job runs" {} span { "It goes on if you leave this page." } }
                @for line in status.plan.summary.iter().take(ROWS.0) { p.muted { (line.trim_start_matches([' ', '*'])) } }
            } @else {
                p { "It took " (measured(job.progress.since_ms.saturating_sub(job.began_ms))) "." }
            }
            @for note in &job.progress.notes { p { (parts::prose(note)) } }
        }
    };
    Ok(visitor.live(Tab::History, &format!("Job {id}"), &content))
}
