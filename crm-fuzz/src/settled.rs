//! Compares where a cluster comes to rest by the daemon's rules and by Pacemaker's.

use crate::engine::NOW_MS;
use crm_core::cib::Role;
use crm_core::xml::Document;
use crm_policy::plan::RscPicture;
use crm_policy::simulate::{Ask, Policy, Settled, adopt_status, settle};

fn read(text: &str) -> Result<Document, String> {
    crm_core::xml::read(text, NOW_MS)
        .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
}

/// Does what `crm simulate --settle` does with a CIB.
fn settled(document: &Document, policy: Policy) -> Settled {
    let mut document = document.clone();
    if policy == Policy::Crm {
        adopt_status(&mut document);
    }
    settle(&document, Ask { policy, ..Ask::default() }, &[])
}

/// Returns what runs where, in which role. Instances of a clone are not told apart.
fn places(settled: &Settled, fencing: bool) -> Vec<String> {
    let leaves = settled.after.resources.iter().flat_map(RscPicture::leaves);
    // Pacemaker goes on to show unmanaged resources on a node that is off, and without fencing
    // also the others.
    let off = |name: &str| {
        settled.after.nodes.iter().any(|n| n.name == name && !n.online && (n.clean || !fencing))
    };
    let active = leaves.flat_map(|leaf| {
        let id = crm_core::status::split_key(&leaf.label).0;
        let mark = |role| if role == Role::Promoted { " (promoted)" } else { "" };
        leaf.active
            .iter()
            .filter(|(node, _)| !off(node))
            .map(move |(node, role)| format!("{id}@{node}{}", mark(*role)))
    });
    let mut all: Vec<String> = active.collect();
    all.sort();
    all
}

fn only(these: &[String], those: &[String]) -> String {
    let mut left = these.to_vec();
    for other in those {
        left.iter().position(|place| place == other).map(|at| left.remove(at));
    }
    if left.is_empty() { "nothing".to_owned() } else { left.join(", ") }
}

/// Returns how the two ends differ; `None` if they are the same.
///
/// # Errors
/// When the reader refuses the document.
pub fn compare(text: &str) -> Result<Option<String>, String> {
    let document = read(text)?;
    let (ours, theirs) = (settled(&document, Policy::Crm), settled(&document, Policy::Pacemaker));
    let fencing = document.cib.fencing_enabled();
    let restless = |end: &Settled| if end.at_rest { "" } else { " (never at rest)" };
    let (a, b) = (places(&ours, fencing), places(&theirs, fencing));
    Ok((a != b || !ours.at_rest).then(|| {
        let (crm, pacemaker) = (restless(&ours), restless(&theirs));
        format!("only crm{crm}: {}; only Pacemaker{pacemaker}: {}", only(&a, &b), only(&b, &a))
    }))
}

/// Returns the plans of both, as text.
///
/// # Errors
/// When the reader refuses the document.
pub fn told(text: &str) -> Result<String, String> {
    let document = read(text)?;
    let mut lines = Vec::new();
    for policy in [Policy::Crm, Policy::Pacemaker] {
        for (number, round) in (1..).zip(settled(&document, policy).rounds) {
            let fenced = round.fenced.keys().map(|node| format!("* Fence {node}"));
            let all: Vec<String> = round.summary.into_iter().chain(fenced).collect();
            lines.push(format!("  {policy:?} {number}: {}", all.join(" ")));
        }
    }
    Ok(lines.join("\n"))
}

/// Returns the public cases that are known to end differently, each with its cause.
pub fn known() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("settled.txt").lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(' '))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_explains_each_cause() {
        let page = include_str!("../../docs/reference/policy.md");
        assert!(super::known().count() > 0);
        for (case, cause) in super::known() {
            assert!(page.contains(&format!("**{cause}.**")), "{case}: {cause}");
        }
    }
}
