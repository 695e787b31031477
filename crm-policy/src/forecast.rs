//! Predicts what a new configuration leads to: the actions, the interruptions, and what finds no
//! node. `crm plan` prints it.

use crate::plan::{ActionKind, Plan};
use crate::simulate::{Ask, Policy, run_as};
use crate::why::{Facts, why};
use crm_core::cib::{Index, Role, volume_of};
use crm_core::status::Status;
use crm_core::xml::Document;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A change takes several plans, because promotion scores come with the starts.
const ROUNDS: usize = 4;
/// The reasons for which a resource is stopped on purpose.
pub const WANTED: [&str; 6] =
    ["target-role", "stop-all-resources", "orphan", "unmanaged", "maintenance", "ticket"];

/// How long a running resource does not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Downtime {
    /// If each operation takes as long as the last one of its resource.
    pub expected_ms: u64,
    /// If each operation takes as long as it may.
    pub longest_ms: u64,
}

/// The prediction.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct Forecast {
    /// What is started, stopped, moved and promoted.
    pub actions: Vec<String>,
    /// The interrupted resources. `None` means that one stays stopped.
    pub downtime: BTreeMap<String, Option<Downtime>>,
    /// The resources that are meant to run and find no node, with the reason.
    pub unplaced: BTreeMap<String, String>,
}

/// Makes the prediction. It assumes that operations succeed, and that a clone that starts can be
/// promoted.
#[must_use]
pub fn forecast(mut document: Document) -> Forecast {
    let mut out = Forecast::default();
    for _ in 0..ROUNDS {
        let run = run_as(&document, Ask { policy: Policy::Crm, ..Ask::default() }, &[]);
        let Some(end) = run.end.filter(|_| !run.plan.is_empty()) else { break };
        for (id, downtime) in interruptions(&run.plan, &document.status) {
            out.downtime.entry(id).or_insert(downtime);
        }
        document = end.document;
        offer_promotions(&mut document, &run.plan);
        let lines =
            run.plan.summary.iter().map(|line| line.trim_start_matches([' ', '*']).to_owned());
        let known: BTreeSet<String> = out.actions.iter().cloned().collect();
        out.actions.extend(lines.filter(|line| !known.contains(line)));
    }
    let facts = Facts::new(&document, Policy::Crm);
    let plan = &facts.explained.plan;
    let placed: BTreeSet<&String> =
        plan.placements.iter().filter(|p| p.node.is_some()).map(|p| &p.instance.resource).collect();
    for id in document.cib.primitives().iter().map(|p| &p.id).filter(|id| !placed.contains(id)) {
        let chain = facts.chain(id);
        if !facts.reasons(&chain).any(|reason| WANTED.contains(&reason.code.as_str())) {
            out.unplaced.extend(why(&facts, id, None).map(|answer| (id.clone(), answer.answer)));
        }
    }
    out
}

/// Sets the promotion score that the agent of a started instance would set.
fn offer_promotions(document: &mut Document, plan: &Plan) {
    let index = Index::of(&document.cib);
    let volumes: BTreeMap<_, _> =
        document.cib.volumes.iter().map(|v| (v.name.as_str(), v)).collect();
    let is_promotable = |role| matches!(role, Role::Unpromoted | Role::Promoted);
    for started in plan.placements.iter().filter(|p| is_promotable(p.role) && p.now.is_empty()) {
        let (id, Some(node)) = (&started.instance.resource, &started.node) else { continue };
        let volume = index
            .primitive(&document.cib, id)
            .and_then(|p| volume_of(&p.agent.to_string(), |name| p.params.get(name)));
        let score = match volume.and_then(|name| volumes.get(name)) {
            Some(volume) if volume.near().all(|replica| replica.node != *node) => {
                // A client can be promoted too, but a replica comes first.
                if volume.is_attached(node) { "0" } else { continue }
            }
            Some(_) | None => "1",
        };
        let attributes = &mut document.status.nodes.entry(node.clone()).or_default().attrs;
        attributes.entry(format!("master-{id}")).or_insert_with(|| score.to_owned());
    }
}

fn interruptions(plan: &Plan, status: &Status) -> BTreeMap<String, Option<Downtime>> {
    let (mut down, mut up) = (BTreeMap::new(), BTreeMap::new());
    let (mut stopped, mut migrates) = (BTreeSet::new(), BTreeSet::new());
    let mut ends: Vec<[u64; 2]> = Vec::new();
    for action in &plan.actions {
        let before = action.needs.iter().filter_map(|id| ends.get(usize::try_from(id.0).ok()?));
        let mut at = before.fold([0; 2], |a, b| [a[0].max(b[0]), a[1].max(b[1])]);
        if let ActionKind::Op(spec) = &action.kind
            && spec.interval_ms == 0
        {
            if matches!(spec.op.as_str(), "stop" | "demote") {
                down.entry(&spec.resource).or_insert(at);
                stopped.insert((&spec.resource, &spec.node));
            } else if spec.op == "migrate_from" {
                migrates.insert(&spec.resource);
            }
            let last = status
                .nodes
                .values()
                .filter_map(|node| node.resources.get(&spec.resource)?.last.as_ref());
            at = [
                at[0] + last.map(|result| result.exec_ms).max().unwrap_or(0),
                at[1].saturating_add(spec.timeout_ms),
            ];
            if matches!(spec.op.as_str(), "start" | "promote") {
                up.insert(&spec.resource, at);
            }
        }
        ends.push(at);
    }
    let mut active: BTreeMap<&String, Vec<&(String, Role)>> = BTreeMap::new();
    for placement in &plan.placements {
        active.entry(&placement.instance.resource).or_default().extend(&placement.now);
    }
    // What migrates, or has other instances, goes on.
    let goes_on = |id: &String| {
        let now = || active.get(id).into_iter().flatten();
        let best = now().map(|(_, role)| *role).max();
        migrates.contains(id)
            || now().any(|(node, role)| Some(*role) == best && !stopped.contains(&(id, node)))
    };
    let between = |from: [u64; 2], to: &[u64; 2]| Downtime {
        expected_ms: to[0].saturating_sub(from[0]),
        longest_ms: to[1].saturating_sub(from[1]),
    };
    down.into_iter()
        .filter(|(id, _)| !goes_on(id))
        .map(|(id, from)| (id.clone(), up.get(id).map(|to| between(from, to))))
        .collect()
}
