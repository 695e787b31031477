//! What the planner gets for a simulation.

use crate::plan::{Input, Recorded, RuleSet, Situation};
use crm_core::cib::Cib;
use crm_core::status::Status;
use crm_core::xml::Document;

/// Which policy makes the decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Policy {
    /// Pacemaker's, including fencing.
    #[default]
    Pacemaker,
    /// That of this cluster's own daemons (`docs/reference/policy.md` lists the differences).
    Crm,
}

/// Returns the planner's input for a document, under either policy.
#[must_use]
pub fn input_for(document: &Document, policy: Policy) -> Input<'_> {
    match policy {
        Policy::Pacemaker => input(document),
        Policy::Crm => Input { recorded: None, ..input(document) },
    }
}

/// Returns the planner's input for a document, under Pacemaker's policy.
#[must_use]
pub fn input(document: &Document) -> Input<'_> {
    Input {
        cib: &document.cib,
        status: &document.status,
        nodes: &document.nodes,
        quorate: document.quorate,
        only: document.only.as_deref(),
        now_ms: document.now_ms,
        rules: document.rules,
        recorded: Some(Recorded {
            follow: RuleSet::PACEMAKER,
            fence: &document.fence,
            coordinator: document.coordinator.as_deref(),
            records: &document.records,
            params: &document.params,
            removed_meta: &document.removed_meta,
            sets: &document.sets,
        }),
    }
}

/// Returns the document of a live cluster, as its controller sees it.
#[must_use]
pub fn live(cib: &Cib, status: &Status, situation: Situation, now_ms: u64) -> Document {
    let mut status = situation.visible(status).into_owned();
    let Situation { nodes, quorate, only, rules, .. } = situation;
    let records = crm_core::lrm::of_status(&mut status);
    let uuids = cib.nodes.iter().map(|n| (n.name.clone(), n.id.to_string())).collect();
    let cib = cib.clone();
    Document {
        cib,
        status,
        nodes,
        records,
        quorate,
        only,
        rules,
        now_ms,
        uuids,
        ..Document::default()
    }
}

/// Options of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ask {
    /// The policy to use.
    pub policy: Policy,
    /// Record the scores too.
    pub scores: bool,
    /// Do not execute the plan.
    pub plan_only: bool,
    /// Old rules of Pacemaker to follow as well, for comparisons with an old release.
    pub old: RuleSet,
}

impl Ask {
    pub(super) fn input(self, document: &Document) -> Input<'_> {
        let input = input_for(document, self.policy);
        let recorded = input.recorded.map(|r| Recorded { follow: r.follow.and(self.old), ..r });
        Input { recorded, ..input }
    }
}
