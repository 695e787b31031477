//! Explains why a resource runs on a node or does not, from the reasons in the plan, and what would
//! change that.

mod answer;
mod facts;
mod failures;
mod headline;
mod order;
mod remedy;
#[cfg(test)]
mod tests;
mod verdict;

pub use answer::{Answer, Cause, Failure, Instance, Remedy, Standing, Verdict};
pub use facts::{Acts, Facts, amounts};

use crate::plan::Placement;
use answer::Results;
use facts::{WAITS, settled};
use std::collections::{BTreeMap, BTreeSet};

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
