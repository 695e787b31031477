//! Commands that would change the answer.

use super::Facts;
use super::answer::{Cause, Remedy, Results, Standing};
use crate::plan::{NodePlace, Placement};
use crm_core::cib::{Constraint, Score, Term, parse_bool};

/// Returns the remedies, most direct first, without duplicates.
pub(super) fn all(facts: &Facts<'_>, subject: &Placement, told: &Results<'_>) -> Vec<Remedy> {
    let mut out: Vec<Remedy> = Vec::new();
    let mut add = |remedy: Remedy| {
        let same = |known: &Remedy| !remedy.command.is_empty() && known.command == remedy.command;
        if !out.contains(&remedy) && !out.iter().any(same) {
            out.push(remedy);
        }
    };
    let id = subject.instance.resource.as_str();
    let chain = facts.chain(id);
    for reason in facts.reasons(&chain) {
        if let Some(remedy) = of_resource(&reason.code, &reason.resource, &reason.text, facts) {
            add(remedy);
        }
    }
    for cause in told.waits {
        if let Some(remedy) = of_wait(cause) {
            add(remedy);
        }
    }
    for failure in told.failures.iter().filter(|f| f.fail_count > 0) {
        let id = failure.resource.split(':').next().unwrap_or_default();
        let command = format!("crm resource cleanup {id} {}", failure.node);
        let effect = format!("forgets the failures of {id} on {}", failure.node);
        add(Remedy { command, effect });
    }
    for verdict in told.nodes.iter().filter(|v| v.standing != Standing::Runs) {
        for cause in &verdict.parts {
            missing_attributes(facts, cause, &verdict.node).into_iter().for_each(&mut add);
            if let Some(remedy) = of_node(facts, cause, &verdict.node) {
                add(remedy);
            }
        }
    }
    out
}

fn remedy(command: impl Into<String>, effect: impl Into<String>) -> Remedy {
    Remedy { command: command.into(), effect: effect.into() }
}

/// Returns the remedy for a reason about the resource as a whole.
fn of_resource(code: &str, resource: &str, text: &str, facts: &Facts<'_>) -> Option<Remedy> {
    let properties = &facts.cib.properties;
    match code {
        "target-role" if text.contains("Unpromoted") => {
            Some(remedy(format!("crm resource promote {resource}"), "sets target-role=Promoted"))
        }
        "target-role" => {
            Some(remedy(format!("crm resource start {resource}"), "sets target-role=Started"))
        }
        "unmanaged" => {
            // A group or clone may have the setting for its members.
            let is_it = |id: &String| {
                let own = facts.resource(id).map(|r| r.meta().get("is-managed"));
                let own = own.or_else(|| facts.primitive(id).map(|p| p.meta.get("is-managed")));
                own.flatten().and_then(parse_bool) == Some(false)
            };
            let chain = facts.chain(resource);
            let owner = chain.iter().find(|id| is_it(id)).map_or(resource, String::as_str);
            Some(remedy(format!("crm resource manage {owner}"), "sets is-managed=true"))
        }
        "maintenance" if properties.flag("maintenance-mode").unwrap_or(false) => Some(remedy(
            "crm configure property maintenance-mode=false",
            "lets the cluster act again",
        )),
        "no-fencing" => Some(remedy(
            "crm configure property stonith-enabled=false",
            "does without fencing; better: configure a fence device (class stonith)",
        )),
        "stop-all-resources" => Some(remedy(
            "crm configure property stop-all-resources=false",
            "lets resources run again",
        )),
        "ticket" => {
            let chain = facts.chain(resource);
            let name = &facts
                .cib
                .rsc_tickets
                .iter()
                .find(|c| chain.contains(&c.rsc) && text.contains(&c.id))?
                .ticket;
            let verb = if facts.document.status.tickets.get(name).is_some_and(|t| t.granted) {
                "activate"
            } else {
                "grant"
            };
            Some(remedy(
                format!("crm site ticket {verb} {name}"),
                "only if no other site has the ticket",
            ))
        }
        "orphan" => Some(remedy(
            "crm configure show",
            format!(
                "{resource} is not in the configuration any more: add it again, or let it stop"
            ),
        )),
        _ => None,
    }
}

/// Returns the remedy for a reason to wait.
fn of_wait(cause: &Cause) -> Option<Remedy> {
    match (cause.code.as_str(), &cause.by) {
        ("order" | "blocked", Some(other)) => Some(remedy(
            format!("crm why {other}"),
            format!("{} waits for {other}", cause.resource),
        )),
        ("no-quorum", _) => {
            Some(remedy("crm cluster status", "bring back enough nodes for a majority"))
        }
        ("unclean", _) => {
            Some(remedy("crm status", "a lost node has to come back or to be confirmed off"))
        }
        ("back-off", _) => Some(remedy(
            format!("crm resource cleanup {}", cause.resource),
            "forgets the failures and starts it at once",
        )),
        ("order-loop", _) => {
            Some(remedy("crm configure show type:order", "break the loop of order constraints"))
        }
        _ => None,
    }
}

/// Names the attributes that the node lacks, and that the rule of a forbidding location asks for.
fn missing_attributes(facts: &Facts<'_>, cause: &Cause, node: &str) -> Vec<Remedy> {
    let (cib, status) = (&facts.document.cib, facts.document.status.nodes.get(node));
    let forbids = cause.code == "location" && cause.score.is_some_and(|s| s < Score::ZERO);
    let searched = if forbids { cib.constraints.as_slice() } else { &[] };
    let rules = searched.iter().filter_map(|constraint| {
        let Constraint::Location(location) = constraint else { return None };
        (cause.by.as_ref() == Some(&location.id)).then_some(&location.rules)
    });
    let names = rules.flatten().flat_map(|rule| &rule.terms).filter_map(|term| {
        let Term::Attribute(test) = term else { return None };
        test.get("attribute").filter(|_| test.get("operation") == Some("not_defined"))
    });
    let is_set = |name: &str| {
        status.is_some_and(|status| status.attrs.contains_key(name))
            || cib.node(node).is_some_and(|node| node.attributes.get(name).is_some())
    };
    let missing = names.filter(|name| !is_set(name));
    missing
        .map(|name| remedy("", format!("{node} has no attribute {name}: check what sets it")))
        .collect()
}

/// Returns the remedy for a reason that keeps it off a node.
fn of_node(facts: &Facts<'_>, cause: &Cause, node: &str) -> Option<Remedy> {
    let forbids = cause.score.is_some_and(|s| s < Score::ZERO);
    let is_member = facts.node(node).is_none_or(|node| node.place == NodePlace::Member);
    match (cause.code.as_str(), &cause.by) {
        ("opt-in", _) => {
            let top = facts.chain(&cause.resource).pop()?;
            let command = format!("crm configure location {top}-on-{node} {top} 0: {node}");
            Some(remedy(command, format!("lets it run on {node}")))
        }
        ("offline", _) if !is_member => {
            Some(remedy("crm status", format!("shows why the connection to {node} does not run")))
        }
        ("standby", _) => {
            Some(remedy(format!("crm node online {node}"), format!("lets {node} run resources")))
        }
        ("maintenance", _) => {
            Some(remedy(format!("crm node ready {node}"), format!("ends maintenance of {node}")))
        }
        ("offline", _) => {
            Some(remedy(String::new(), format!("start {node}: `crm cluster start` there")))
        }
        ("failed" | "migration-threshold", _) => Some(remedy(
            format!("crm resource cleanup {} {node}", cause.resource),
            format!("forgets the failures of {} on {node}", cause.resource),
        )),
        ("location" | "discovery", Some(id)) if forbids => {
            Some(remedy(format!("crm configure delete {id}"), format!("lets it run on {node}")))
        }
        ("colocation", Some(other)) if forbids => Some(remedy(
            format!("crm why {other}"),
            format!("{} depends on where {other} runs", cause.resource),
        )),
        ("capacity", _) => Some(remedy(
            String::new(),
            format!("free capacity on {node}, or ask for less (utilization)"),
        )),
        ("health", _) if forbids => {
            Some(remedy(String::new(), format!("repair what makes {node} unhealthy (#health-...)")))
        }
        _ => None,
    }
}
