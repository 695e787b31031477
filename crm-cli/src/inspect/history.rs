//! `crm history`: what has happened, from the replicated state and from this node's timeline
//! and journal.

use crate::args::HistoryCmd;
use crate::clock::sortable;
use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::parse_duration_ms;
use crm_core::diff::{diff, render};
use crm_core::report::{Change, ChangeKind};
use crm_core::status::OpResult;
use crm_core::store::{Revision, State};
use crm_core::text::show;
use crm_operations::{printable, timeline};
use std::collections::BTreeSet;

/// Something that has happened.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Event {
    when_ms: u64,
    text: String,
    /// The nodes and objects that it concerns.
    names: Vec<String>,
}

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, command: HistoryCmd) -> Result<(), Fail> {
    let text = match command {
        HistoryCmd::Events => list(shell, &[])?,
        HistoryCmd::Resource { resources: names } | HistoryCmd::Node { nodes: names } => {
            list(shell, &names)?
        }
        HistoryCmd::Show { version } => show(&revision(shell, &version)?.cib),
        HistoryCmd::Diff { old, new } => {
            render(&diff(&revision(shell, &old)?.cib, &revision(shell, &new)?.cib))
        }
        HistoryCmd::Log { from } => {
            journal(shell, &from, None).map_err(|error| Fail::refused(error.to_string()))?
        }
    };
    shell.ui.data(&text);
    Ok(())
}

/// Returns the log of this node's daemons between two times.
pub(crate) fn journal(shell: &Shell<'_>, from: &str, to: Option<&str>) -> std::io::Result<String> {
    let since = format!("--since={}", moment(shell, from));
    let until = to.map(|to| format!("--until={}", moment(shell, to)));
    let mut args =
        vec!["--no-pager", "--output=short-iso", "--unit=crmd", "--unit=crm-blockd", &since];
    args.extend(until.as_deref());
    (shell.hooks.run_program)("journalctl", &args)
}

/// Writes a time for journalctl. `date` reads the forms of crmsh, such as `2pm` and `09sep07 2:00`.
/// journalctl reads words such as `today` itself, and reports what neither of them can read.
fn moment(shell: &Shell<'_>, text: &str) -> String {
    if let Some(ms) = parse_duration_ms(text) {
        return format!("-{}s", ms / 1000);
    }
    let numbers = text.starts_with(|c: char| c.is_ascii_digit());
    let read = numbers.then(|| (shell.hooks.run_program)("date", &["-d", text, "+%F %T"]).ok());
    read.flatten().as_deref().unwrap_or(text).trim().to_owned()
}

fn revision(shell: &mut Shell<'_>, word: &str) -> Result<Box<Revision>, Fail> {
    let (newest, _) = shell.daemon.cib()?;
    let version = match word.strip_prefix('-') {
        Some(back) => back.parse().ok().and_then(|back| newest.checked_sub(back)),
        None if word == "live" => Some(newest),
        None => word.parse().ok(),
    };
    version.map(|version| shell.daemon.revision(version)).transpose()?.flatten().ok_or_else(|| {
        Fail::with_remedy(format!("no version `{word}` is stored"), "`crm log` lists the versions")
    })
}

/// Lists the events that concern one of `names`, or all events if there is no name.
fn list(shell: &mut Shell<'_>, names: &[String]) -> Result<String, Fail> {
    let state = shell.daemon.status()?.state;
    let mut events = Vec::from_iter(observed(&state));
    let seen = seen_here(shell.daemon.timeline()?, &events);
    events.extend(seen.into_iter().chain(commits(shell, state.version)?));
    events.sort_by_key(|event| event.when_ms);
    let mut members = Vec::new();
    for name in names {
        if let Some(resource) = state.cib.resource(name) {
            resource.collect_primitives(&mut members);
        }
        let exists = state.members.contains_key(name) || state.cib.resource_ids().contains(name);
        if !exists && !events.iter().any(|event| event.names.contains(name)) {
            let why = format!("neither the cluster nor its history has `{name}`");
            return Err(Fail::with_remedy(why, "`crm status` shows the names"));
        }
    }
    let wanted = |name: &String| names.contains(name) || members.iter().any(|p| p.id == *name);
    let events = events.iter().filter(|event| names.is_empty() || event.names.iter().any(wanted));
    let line = |e: &Event| {
        format!("{:<19}  {}\n", sortable(e.when_ms, &shell.zone), printable::line(&e.text))
    };
    Ok(events.map(line).collect())
}

/// Returns the events of this node's timeline, but not the failures that are `known` already.
fn seen_here(changes: Vec<Change>, known: &[Event]) -> Vec<Event> {
    // A daemon that has restarted sees old failures again, so the timeline may repeat them too.
    let mut known: BTreeSet<_> = known.iter().map(|e| (e.when_ms, e.names.clone())).collect();
    let event = |change: Change| {
        let text = timeline::sentence(&change)?;
        let named = (change.kind != ChangeKind::Cluster).then_some(change.name);
        let names: Vec<String> = named.into_iter().chain(change.node).collect();
        let twice =
            change.kind == ChangeKind::Failure && !known.insert((change.time_ms, names.clone()));
        (!twice).then_some(Event { when_ms: change.time_ms, text, names })
    };
    changes.into_iter().filter_map(event).collect()
}

/// Returns the stored changes of the configuration.
fn commits(shell: &mut Shell<'_>, newest: u64) -> Result<Vec<Event>, Fail> {
    let mut events = Vec::new();
    let mut next = shell.daemon.revision(newest)?;
    while let Some(revision) = next {
        let Revision { version, author, message, when_ms, cib } = *revision;
        next = version.checked_sub(1).map(|v| shell.daemon.revision(v)).transpose()?.flatten();
        let changes = next.iter().flat_map(|older| diff(&older.cib, &cib));
        let names = changes.map(|change| change.object().to_owned()).collect();
        events.push(Event {
            when_ms,
            text: format!("version {version} by {author}: {message}"),
            names,
        });
    }
    Ok(events)
}

/// Returns the fencing, and the last operation and failure of each resource on each node.
fn observed(state: &State) -> BTreeSet<Event> {
    let mut events = BTreeSet::new();
    for record in state.fencing.history.records() {
        let names = vec![record.target.clone()];
        if record.automatic {
            let text = format!("fencing of {} begins, because {}", record.target, record.reason);
            events.insert(Event { when_ms: record.begun_ms, text, names: names.clone() });
        }
        events.insert(Event { when_ms: record.ended_ms, text: record.sentence(), names });
    }
    for (node, status) in &state.status.nodes {
        for history in status.resources.values() {
            let results = history.last.iter().chain(&history.last_failure);
            let changes = results.filter(|result| result.op != "monitor" || result.failed());
            events.extend(changes.map(|result| operation(node, result, history.fail_count)));
        }
    }
    events
}

fn operation(node: &str, result: &OpResult, failures: u32) -> Event {
    let times = if result.failed() && failures > 1 {
        format!("; the last of {failures} failures")
    } else {
        String::new()
    };
    let text = timeline::operation(node, result) + &times;
    Event { when_ms: result.when_ms, text, names: vec![result.resource.clone(), node.to_owned()] }
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    #[test]
    fn events_are_selected_by_resource_and_by_node() {
        let mut bed = Bed::seeded();
        assert_eq!(bed.crm(&["resource", "stop", "nfs"]).0, 0);
        assert_eq!(bed.crm(&["node", "standby", "delta"]).0, 0);
        for (line, stop, standby) in [
            ("history events", true, true),
            ("history resource HA", true, false),
            ("history node delta", false, true),
        ] {
            let (_, out, _) = bed.crm(&line.split(' ').collect::<Vec<_>>());
            assert_eq!(
                (out.contains("stop nfs"), out.contains("standby")),
                (stop, standby),
                "{out}"
            );
        }
        let (code, _, words) = bed.crm(&["history", "resource", "nsf"]);
        assert!(code == 1 && words.contains("`nsf`"), "{words}");
    }

    #[test]
    fn versions_are_counted_back_from_the_present_one() {
        let mut bed = Bed::seeded();
        let (_, before, _) = bed.crm(&["configure", "show"]);
        assert_eq!(bed.crm(&["resource", "stop", "nfs"]).0, 0);
        assert_eq!(bed.crm(&["history", "show", "-1"]).1, before);
        assert!(bed.crm(&["history", "diff", "-1", "live"]).1.contains("Stopped"));
        for wrong in ["-99", "99", "old"] {
            assert!(bed.crm(&["history", "show", wrong]).2.contains("crm log"), "{wrong}");
        }
    }
}
