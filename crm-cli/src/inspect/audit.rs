//! `crm audit`: lists all decisions of the cluster, and its weak points.

use crate::args::{AuditArgs, Format};
use crate::fail::Fail;
use crate::inspect::safe::{self, Row};
use crate::inspect::why::failure_words;
use crate::scene::{Extent, load};
use crate::shell::Shell;
use crate::status::picture::Picture;
use crate::ui::table;
use crm_core::cib::Role;
use crm_operations::safety::downtime::{Expected, last_real};
use crm_operations::safety::{Answer, Lack, Safety};
use crm_operations::time::measured;
use crm_policy::audit::{Audit, Decision, audit};
use crm_policy::simulate::Policy;
use crm_policy::why::Facts;
use crm_proto::local::StatusReply;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Version of the JSON layout. It increases when a field is removed or changes its meaning.
const LAYOUT: u32 = 1;

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &AuditArgs) -> Result<(), Fail> {
    let scene = load(shell, &args.scene, Extent::All)?;
    let facts = Facts::new(&scene.document, scene.policy);
    let audit = audit(&facts);
    // Only a live cluster has votes, fence devices and copies to count.
    let live = args.scene.cib.is_none() && !args.scene.pipe && scene.assumed.is_empty();
    let status = live.then(|| shell.daemon.status()).transpose()?;
    let safety = status.as_ref().and_then(|status| safe::rows(status, None)).unwrap_or_default();
    let gaps = status.map(|status| gaps(shell, &status)).transpose()?.unwrap_or_default();
    match args.output {
        Format::Json => {
            let mut value = serde_json::to_value(&audit)
                .map_err(|e| Fail::Broken(anyhow::Error::new(e).context("write JSON")))?;
            if let Value::Object(map) = &mut value {
                map.insert("layout".to_owned(), LAYOUT.into());
                map.insert("safety".to_owned(), json!(safety));
                map.insert("downtime".to_owned(), json!(gaps));
                map.insert("assumed".to_owned(), json!(scene.assumed));
                map.insert("warnings".to_owned(), json!(scene.warnings));
                let policy = if scene.policy == Policy::Crm { "crm" } else { "pacemaker" };
                map.insert("decisions".to_owned(), policy.into());
            }
            shell.json(&value)
        }
        Format::Text => {
            let text = render(&audit, &safety, &gaps, &shell.zone);
            shell.ui.data(&text);
            Ok(())
        }
    }
}

/// How long the loss of a node interrupts the services that can move.
#[derive(Debug, serde::Serialize)]
struct Gap {
    node: String,
    expected_ms: u64,
    parts: Expected,
    /// Of the last incident in which it was lost.
    last_ms: Option<u64>,
    incident: Option<u64>,
}

fn gaps(shell: &mut Shell<'_>, status: &StatusReply) -> Result<Vec<Gap>, Fail> {
    let (picture, incidents) = (Picture::new(status), shell.daemon.incidents()?);
    let Some(safety) = Safety::new(&picture) else { return Ok(Vec::new()) };
    let gap = |node: &str| {
        let (parts, (incident, last_ms)) =
            (safety.downtime(node), last_real(&incidents, node).unzip());
        let (expected_ms, incident) =
            (parts.total_ms().or_else(|| last_ms.map(|_| 0))?, incident.and_then(|i| i.number));
        Some(Gap { node: node.to_owned(), expected_ms, parts, last_ms, incident })
    };
    Ok(safety.members().into_iter().filter_map(gap).collect())
}

fn downtime(gaps: &[Gap]) -> String {
    let mut rows = vec![
        ["NODE", "EXPECTED", "DETECTION", "FENCING", "START", "LAST TIME"]
            .map(str::to_owned)
            .to_vec(),
    ];
    for Gap { node, parts, last_ms, incident, .. } in gaps {
        let or = |ms: Option<u64>, word: &str| ms.map_or_else(|| word.to_owned(), measured);
        let more =
            if parts.fencing_ms.is_none() && parts.start_ms.is_some() { " + fencing" } else { "" };
        let incident = incident.map(|number| format!(" (incident {number})")).unwrap_or_default();
        rows.push(vec![
            node.clone(),
            or(parts.total_ms(), "nothing moves") + more,
            measured(parts.detection_ms),
            or(parts.fencing_ms, "not timed yet"),
            or(parts.start_ms, "-"),
            or(*last_ms, "never") + &incident,
        ]);
    }
    if gaps.is_empty() {
        String::new()
    } else {
        format!("Downtime if a node is lost:\n{}", table(&rows, "  "))
    }
}

fn render(audit: &Audit, safety: &[Row], gaps: &[Gap], zone: &TimeZone) -> String {
    let mut out = String::from("Decisions:\n");
    let mut rows =
        vec![["RESOURCE", "NODE", "SCORE", "NEXT BEST", "WHY"].map(str::to_owned).to_vec()];
    rows.extend(audit.resources.iter().map(row));
    out.push_str(&if audit.resources.is_empty() {
        "  no resources\n".to_owned()
    } else {
        table(&rows, "  ")
    });
    losses(&mut out, audit, safety);
    out.push_str(&downtime(gaps));
    if !audit.capacity.is_empty() {
        let unused = audit.capacity.iter().any(|c| !c.counts);
        let note = if unused { " (not counted: placement-strategy=default)" } else { "" };
        let _infallible = writeln!(out, "Capacity{note}:");
        let mut rows = vec![["NODE", "WHAT", "USED", "OF", "FREE"].map(str::to_owned).to_vec()];
        rows.extend(audit.capacity.iter().map(|c| {
            let free = c.total - c.used;
            vec![
                c.node.clone(),
                c.name.clone(),
                c.used.to_string(),
                c.total.to_string(),
                if free < 0 { format!("{free} (overcommitted)") } else { free.to_string() },
            ]
        }));
        out.push_str(&table(&rows, "  "));
    }
    out.push_str("Not as configured:\n");
    for instance in &audit.disagreements {
        let _infallible = writeln!(out, "  {}", instance.answer);
    }
    if audit.disagreements.is_empty() {
        out.push_str("  nothing\n");
    }
    if !audit.failures.is_empty() {
        out.push_str("Failures:\n");
        for failure in &audit.failures {
            let _infallible = writeln!(out, "  {}", failure_words(failure, zone));
        }
    }
    out.push_str("Lint:\n");
    for finding in &audit.findings {
        for line in finding.to_string().lines() {
            let _infallible = writeln!(out, "  {line}");
        }
    }
    if audit.findings.is_empty() {
        out.push_str("  no findings\n");
    }
    out
}

fn losses(out: &mut String, audit: &Audit, safety: &[Row]) {
    out.push_str("If a node is lost:\n");
    let mut rows = Vec::new();
    // The planner alone knows nothing of these reasons, so its answer would be wrong.
    let mut hindered: BTreeMap<&str, &Answer> = safety.iter().map(Row::loss).collect();
    hindered.retain(|_, answer| answer.reasons.iter().any(|reason| reason.code != Lack::Place));
    for (member, answer) in &hindered {
        let reasons: Vec<&str> = answer.reasons.iter().map(|reason| reason.text.as_str()).collect();
        let words = format!("STOPS {}: {}", answer.stops.join(", "), reasons.join("; "));
        rows.push(vec![(*member).to_owned(), words]);
    }
    for loss in audit.losses.iter().filter(|loss| !hindered.contains_key(loss.node.as_str())) {
        let mut words = Vec::new();
        if !loss.stops.is_empty() {
            words.push(format!("STOPS, no other node can run it: {}", loss.stops.join(", ")));
        }
        if !loss.demotes.is_empty() {
            words.push(format!("no promoted instance: {}", loss.demotes.join(", ")));
        }
        if !loss.moves.is_empty() {
            words.push(format!("moves: {}", loss.moves.join(", ")));
        }
        if words.is_empty() {
            words.push("nothing changes".to_owned());
        }
        rows.push(vec![loss.node.clone(), words.join("; ")]);
    }
    if rows.is_empty() {
        out.push_str("  no node is online\n");
    }
    out.push_str(&table(&rows, "  "));
}

fn row(decision: &Decision) -> Vec<String> {
    let instance = &decision.instance;
    let cloned = instance.answer.starts_with(&format!("{}:", instance.resource));
    let label = if cloned {
        format!("{}:{}", instance.resource, instance.number)
    } else {
        instance.resource.clone()
    };
    let role = match instance.role {
        Role::Promoted => " (promoted)",
        Role::Unpromoted => " (unpromoted)",
        Role::Started | Role::Stopped => "",
    };
    let node = match (&instance.node, instance.now.as_slice()) {
        (Some(to), [(from, _)]) if from != to => format!("{from} -> {to}{role}"),
        (Some(to), _) => format!("{to}{role}"),
        (None, []) => "stopped".to_owned(),
        (None, [(from, _), ..]) => format!("{from} -> stopped"),
    };
    let next = match &decision.runner_up {
        None => "-".to_owned(),
        Some(r) if r.less == 0 => format!("{}, the same", r.node),
        Some(r) => format!("{}, {} less", r.node, r.less),
    };
    let score = decision.score.map(|s| s.to_string()).unwrap_or_default();
    vec![label, node, score, next, decision.why.clone()]
}
