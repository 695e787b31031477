//! `crm resource operations`, `constraints` and `scores`: tables about resources.

use super::lookup::{chain, known, primitives};
use crate::clock;
use crate::fail::Fail;
use crate::named::known_node;
use crate::scene::of_reply;
use crate::shell::Shell;
use crate::simulate::score_table;
use crate::status::picture::{exec_word, rc_word};
use crate::ui::table;
use crm_core::cib::{Cib, Constraint, LocationTarget, Resource, matches};
use crm_core::status::{ExecStatus, OpResult, ResourceHistory};
use crm_core::text::show_object;
use crm_policy::plan::explain;
use crm_policy::simulate::{Policy, input_for};
use jiff::tz::TimeZone;

/// `crm resource operations [RESOURCE] [NODE]`.
pub(super) fn operations(
    shell: &mut Shell<'_>,
    only: Option<&str>,
    node: Option<&str>,
) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let cib: &Cib = &status.state.cib;
    if let Some(id) = only {
        known(cib, id)?;
    }
    if let Some(node) = node {
        known_node(cib, node)?;
    }
    let ids = only.map(|id| primitives(cib, id));
    let titles = ["NODE", "RESOURCE", "OPERATION", "RESULT", "ENDED", "TOOK"];
    let mut rows = vec![titles.map(str::to_owned).to_vec()];
    for (name, seen) in &status.state.status.nodes {
        if node.is_some_and(|node| node != name) {
            continue;
        }
        for (key, history) in &seen.resources {
            // Instances of a globally unique clone have a history each: `web:0`.
            let id = key.split(':').next().unwrap_or(key);
            if ids.as_ref().is_none_or(|ids| ids.iter().any(|asked| asked == id)) {
                let results = results(history).into_iter();
                rows.extend(results.map(|result| row(name, key, result, &shell.zone)));
            }
        }
    }
    shell.ui.data(&table(&rows, ""));
    Ok(())
}

/// Returns the recorded results of a resource on a node, each once.
fn results(history: &ResourceHistory) -> Vec<&OpResult> {
    let monitors = history.monitors.values().flatten();
    let all = history.last.iter().chain(monitors).chain(&history.last_failure);
    let mut out: Vec<&OpResult> = Vec::new();
    for result in all {
        if !out.contains(&result) {
            out.push(result);
        }
    }
    out
}

fn row(node: &str, resource: &str, result: &OpResult, zone: &TimeZone) -> Vec<String> {
    let operation = match (result.op.as_str(), result.interval_ms) {
        ("monitor", 0) => "probe".to_owned(),
        (op, 0) => op.to_owned(),
        (op, ms) => format!("{op} every {}", clock::span(ms)),
    };
    let ended = match result.status {
        ExecStatus::Complete => rc_word(result.rc),
        ExecStatus::Timeout | ExecStatus::NotInstalled | ExecStatus::Cancelled => {
            exec_word(result.status)
        }
    };
    let ended = match result.reason.trim() {
        "" => ended.to_owned(),
        reason => format!("{ended}: {reason}"),
    };
    let when = clock::sortable(result.when_ms, zone);
    vec![node.to_owned(), resource.to_owned(), operation, ended, when, clock::span(result.exec_ms)]
}

/// `crm resource constraints RESOURCE`.
pub(super) fn constraints(shell: &mut Shell<'_>, id: &str) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    known(&cib, id)?;
    let related = related(&cib, id);
    let top = cib.top_of(id).map(Resource::id).unwrap_or_default();
    let concerns = |constraint: &&Constraint| match constraint {
        Constraint::Location(location) => match &location.target {
            LocationTarget::Resource(_) | LocationTarget::Sets(_) => {
                constraint.resources().iter().any(|id| related.iter().any(|own| own == id))
            }
            LocationTarget::Pattern(pattern) => {
                matches(pattern).is_some_and(|fits| fits(top).is_some())
            }
        },
        Constraint::Colocation(_) | Constraint::Order(_) => {
            constraint.resources().iter().any(|named| related.iter().any(|id| id == named))
        }
    };
    let found = cib.constraints.iter().filter(concerns);
    let lines: Vec<String> = found.filter_map(|c| show_object(&cib, c.id())).collect();
    if lines.is_empty() {
        shell.ui.say(&format!("`{id}` has no constraints"));
    }
    shell.ui.data(&lines.join("\n"));
    Ok(())
}

/// Returns the ids of a resource, of what contains it and of what is inside it.
fn related(cib: &Cib, id: &str) -> Vec<String> {
    let outer = chain(cib, id);
    let mut out: Vec<String> = outer.iter().map(|resource| resource.id().to_owned()).collect();
    if let Some(Resource::Clone(clone)) = cib.resource(id) {
        out.push(clone.child.id().to_owned());
    }
    out.extend(primitives(cib, id));
    out
}

/// `crm resource scores [RESOURCE]`.
pub(super) fn scores(shell: &mut Shell<'_>, only: Option<&str>) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    if let Some(id) = only {
        known(&status.state.cib, id)?;
    }
    let document = of_reply(&status);
    let mut rows = explain(&input_for(&document, Policy::Crm)).scores;
    if let Some(id) = only {
        let ids = primitives(&status.state.cib, id);
        rows.retain(|row| {
            // Instances of a clone have a number: `web:0`.
            let name = row.resource.split(':').next().unwrap_or_default();
            ids.iter().any(|id| id == name)
        });
    }
    shell.ui.data(&score_table(&rows));
    Ok(())
}
