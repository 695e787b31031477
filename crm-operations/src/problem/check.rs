//! Sums the problems up in one line, for monitoring systems.

use super::{Code, Problem, Severity, Subject, all};
use crate::printable;
use crate::status::picture::{Picture, Tree};
use crate::status::words::count;
use crm_core::report::Mode;
use jiff::tz::TimeZone;
use std::collections::BTreeMap;

/// The line names this many problems of one kind, and counts the others.
const OF_A_KIND: usize = 3;

/// Returns the exit code (0 well, 1 warning, 2 critical) and the line.
#[must_use]
pub fn verdict(picture: &Picture<'_>, zone: &TimeZone) -> (u8, String) {
    let mut problems = all(picture, zone);
    problems.retain(|problem| problem.severity > Severity::Notice);
    if !picture.reply.may_run() && picture.reply.mode != Mode::Alone {
        // The services have stopped because of that, or run on nodes that this one does not see.
        problems.retain(|p| {
            matches!(p.subject, Subject::Cluster | Subject::Node(_) | Subject::Channel(_))
        });
    }
    let (code, word) = match problems.first().map(|problem| problem.severity) {
        Some(Severity::Critical) => (2, "CRITICAL"),
        Some(Severity::Warning | Severity::Notice) => (1, "WARNING"),
        None => return (0, well(picture)),
    };
    let mut numbers: BTreeMap<Code, usize> = BTreeMap::new();
    let mut clauses = Vec::new();
    for problem in &problems {
        let number = numbers.entry(problem.code).or_default();
        *number += 1;
        if *number <= OF_A_KIND {
            clauses.push(clause(problem));
        }
    }
    if problems.len() > clauses.len() {
        let more = problems.len() - clauses.len();
        clauses.push(format!("and {more} more (see `crm cluster health`)"));
    }
    (code, printable::line(&format!("CLUSTER {word}: {}", clauses.join("; "))).into_owned())
}

/// Returns the text of a problem, with its remedy if the cluster waits for a person.
fn clause(problem: &Problem) -> String {
    if matches!(problem.code, Code::FencingFailed | Code::SplitBrain | Code::DataMissing) {
        format!("{} ({})", problem.text, problem.remedy)
    } else {
        problem.text.clone()
    }
}

fn well(picture: &Picture<'_>) -> String {
    let running = picture.resources.iter().flat_map(Tree::prims).map(|p| p.active.len()).sum();
    let (nodes, running) =
        (count(picture.nodes.len(), "node"), count(running, "resource instance"));
    format!("CLUSTER OK: {nodes} online, {running} running")
}
