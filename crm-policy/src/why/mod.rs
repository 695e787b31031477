//! Explains why a resource runs on a node or does not, from the reasons in the plan, and what would
//! change that.

mod facts;
mod failures;
mod headline;
mod order;
mod remedy;
#[cfg(test)]
mod tests;
mod verdict;

pub use facts::{Acts, Facts, amounts};

use crate::plan::{Placement, Reason};
use crm_core::cib::{Role, Score};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// An explanation. Read [`Answer::answer`] first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Answer {
    /// The resource asked about.
    pub resource: String,
    /// The node asked about.
    pub node: Option<String>,
    /// The answer, in one sentence.
    pub answer: String,
    /// The current and the planned state of each instance.
    pub instances: Vec<Instance>,
    /// The reasons for and against each node.
    pub nodes: Vec<Verdict>,
    /// Why a planned change must wait.
    pub waits: Vec<Cause>,
    /// Failures that count, newest first.
    pub failures: Vec<Failure>,
    /// Ways to change it.
    pub remedies: Vec<Remedy>,
}

/// The current and the planned state of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Instance {
    /// Primitive.
    pub resource: String,
    /// Instance number in a clone; 0 otherwise.
    pub number: u32,
    /// Nodes it is active on, with role.
    pub now: Vec<(String, Role)>,
    /// The planned node.
    pub node: Option<String>,
    /// The planned role.
    pub role: Role,
    /// The promotion score on the planned node.
    pub promotion: Option<Score>,
    /// A description in one sentence.
    pub answer: String,
}

/// The state of a node for a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// It runs there, and stays.
    Runs,
    /// It runs there, and will leave.
    Leaves,
    /// It will run there, but does not yet.
    Chosen,
    /// It could run there.
    Possible,
    /// It cannot run there.
    Cannot,
}

/// The reasons for and against a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Node.
    pub node: String,
    /// Its state for the resource.
    pub standing: Standing,
    /// Its score when the resource was placed.
    pub score: Option<Score>,
    /// The reason, in one clause.
    pub text: String,
    /// The parts of the score, and what forbids the node.
    pub parts: Vec<Cause>,
}

/// A reason and its source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Cause {
    /// Machine-readable source: `location`, `stickiness`, `standby`, ...
    pub code: String,
    /// The resource that it is about, if that is not the one in question.
    pub resource: String,
    /// What causes it: a constraint, another resource, a ticket.
    pub by: Option<String>,
    /// The part of the score that it adds.
    pub score: Option<Score>,
    /// The text.
    pub text: String,
}

impl From<&Reason> for Cause {
    fn from(reason: &Reason) -> Self {
        Self {
            code: reason.code.clone(),
            resource: reason.resource.clone(),
            by: reason.by.clone(),
            score: reason.score,
            text: reason.text.clone(),
        }
    }
}

/// A recorded failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Failure {
    /// Resource, as its history names it.
    pub resource: String,
    /// Node.
    pub node: String,
    /// Operation; empty when only the count is known.
    pub op: String,
    /// Its interval; 0 for one-shot operations and probes.
    pub interval_ms: u64,
    /// Exit code.
    pub rc: i32,
    /// How it ended: `complete` (the exit code counts), `timeout`, `not-started`, `cancelled`,
    /// `unknown`.
    pub ended: &'static str,
    /// The text that the agent reported.
    pub reason: String,
    /// Its time, in milliseconds since the epoch.
    pub when_ms: u64,
    /// The fail count there.
    pub fail_count: u32,
    /// Milliseconds until the failures expire; `None` = only a cleanup clears them.
    pub expires_in_ms: Option<u64>,
}

/// A way to change the answer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Remedy {
    /// The command to type; empty when there is none.
    pub command: String,
    /// What it does.
    pub effect: String,
}

/// Codes of reasons that delay a planned change.
const WAITS: &[&str] =
    &["order", "order-loop", "unclean", "no-quorum", "blocked", "probe", "back-off"];

/// Explains a resource, for all nodes or one. `None` when there is no such resource.
#[must_use]
pub fn why(facts: &Facts<'_>, resource: &str, node: Option<&str>) -> Option<Answer> {
    let primitives = facts.primitives(resource);
    if primitives.is_empty() {
        return None;
    }
    let placements: Vec<&Placement> = primitives.iter().flat_map(|p| facts.placements(p)).collect();
    let instances: Vec<Instance> = placements
        .iter()
        .map(|p| Instance {
            resource: p.instance.resource.clone(),
            number: p.instance.number,
            now: p.now.clone(),
            node: p.node.clone(),
            role: p.role,
            promotion: facts.promotion(p),
            answer: headline::of_instance(facts, p).to_string(),
        })
        .collect();
    let subject = headline::subject(facts, &placements);
    let mut nodes = verdict::all(facts, &subject, &placements);
    if let Some(node) = node {
        nodes.retain(|v| v.node == node || matches!(v.standing, Standing::Runs | Standing::Chosen));
        nodes.sort_by_key(|v| v.node != node);
    }
    let waits = waits(facts, &primitives, &placements);
    let failures = failures::of(facts, &primitives, node);
    let answer = match node {
        Some(node) => headline::about_node(facts, resource, node, &placements, &nodes),
        None => headline::of_all(facts, resource, &placements),
    };
    let remedies = remedy::all(
        facts,
        &subject,
        &Results { nodes: &nodes, waits: &waits, failures: &failures },
    );
    Some(Answer {
        resource: resource.to_owned(),
        node: node.map(str::to_owned),
        answer,
        instances,
        nodes,
        waits,
        failures,
        remedies,
    })
}

impl Facts<'_> {
    /// Returns why an instance is where it is, or why it changes.
    #[must_use]
    pub fn cause(&self, placement: &Placement) -> String {
        headline::of_instance(self, placement).cause()
    }

    /// Returns a sentence for each instance that changes, with the cause.
    #[must_use]
    pub fn changes(&self) -> Vec<String> {
        let placements = self.explained.plan.placements.iter();
        let changing = placements.filter(|p| !settled(p) || self.acts_on(p));
        changing.map(|p| headline::of_instance(self, p).to_string()).collect()
    }

    /// Returns why resources change, by label. A resource with a single instance is listed with and
    /// without its number.
    #[must_use]
    pub fn causes(&self) -> BTreeMap<String, String> {
        let mut out = BTreeMap::new();
        for placement in &self.explained.plan.placements {
            if settled(placement) && !self.acts_on(placement) {
                continue;
            }
            let cause = headline::of_instance(self, placement).cause();
            let instance = &placement.instance;
            out.insert(format!("{}:{}", instance.resource, instance.number), cause.clone());
            if self.placements(&instance.resource).nth(1).is_none() {
                out.insert(instance.resource.clone(), cause);
            }
        }
        out
    }
}

/// The results so far.
struct Results<'a> {
    nodes: &'a [Verdict],
    waits: &'a [Cause],
    failures: &'a [Failure],
}

/// Returns why planned changes are not part of this plan.
fn waits(facts: &Facts<'_>, primitives: &[String], placements: &[&Placement]) -> Vec<Cause> {
    if placements.iter().all(|p| settled(p) || facts.acts_on(p)) {
        return Vec::new();
    }
    let mut out = BTreeSet::new();
    for primitive in primitives {
        let chain = facts.chain(primitive);
        let found = facts.reasons(&chain).filter(|r| WAITS.contains(&r.code.as_str()));
        out.extend(found.map(Cause::from));
        out.extend(order::before(facts, primitive).map(|(by, text)| Cause {
            code: "order".to_owned(),
            resource: primitive.clone(),
            by: Some(by),
            score: None,
            text,
        }));
    }
    out.into_iter().collect()
}

/// Returns whether it is on the planned node, in the planned role.
fn settled(placement: &Placement) -> bool {
    match (placement.now.as_slice(), &placement.node) {
        ([], None) => true,
        ([(node, role)], Some(to)) => node == to && *role == placement.role,
        _ => false,
    }
}
