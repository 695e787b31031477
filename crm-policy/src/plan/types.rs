//! Input of the planner, and the types that explain a plan.

use super::RuleSet;
use crm_core::cib::{Cib, NvSet, Score};
use crm_core::plan::{Plan, Rules};
use crm_core::status::{NodeView, Status};
use crm_core::xml::SetWords;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Everything a plan is made from.
#[derive(Debug, Clone, Copy)]
pub struct Input<'a> {
    /// The configuration.
    pub cib: &'a Cib,
    /// The observed state.
    pub status: &'a Status,
    /// By node name; a configured node that is absent here counts as offline and clean.
    pub nodes: &'a BTreeMap<String, NodeView>,
    /// Service quorum: whether resources may run at all. Without it `no-quorum-policy` decides.
    pub quorate: bool,
    /// Set on a node that plans without a leader: the plan then has only this node's actions.
    pub only: Option<&'a str>,
    /// Wall clock in milliseconds since the epoch, to expire failures.
    pub now_ms: u64,
    /// Values that replace cluster properties.
    pub rules: Rules,
    /// Set when the status was recorded by nodes of Pacemaker, not by our own.
    pub recorded: Option<Recorded<'a>>,
}

impl<'a> Input<'a> {
    /// Returns the configuration with its rules evaluated for this status and time.
    #[must_use]
    pub fn evaluated(&self) -> std::borrow::Cow<'a, Cib> {
        let (status, utc_offset_s) = (Some(self.status), self.rules.utc_offset_s);
        self.cib.evaluated(crm_core::xml::Facts {
            status,
            now_ms: self.now_ms,
            utc_offset_s,
            coordinator: self.rules.coordinator,
        })
    }
}

/// A status that nodes of Pacemaker have recorded, and how to plan with it.
#[derive(Debug, Clone, Copy)]
pub struct Recorded<'a> {
    /// The rules to follow that our own plans do not follow.
    pub follow: RuleSet,
    /// Nodes that must be fenced because of their membership state, with the reason.
    pub fence: &'a BTreeMap<String, String>,
    /// The coordinating node (DC): it is fenced last.
    pub coordinator: Option<&'a str>,
    /// The operations recorded by the nodes, in the order of the status section.
    pub records: &'a [crm_core::lrm::NodeRecord],
    /// Parameters that differ between nodes because of rules: by resource, then by node.
    pub params: &'a BTreeMap<String, BTreeMap<String, NvSet>>,
    /// Defaults that rules give to resources that are no longer configured, by their id.
    pub removed_meta: &'a BTreeMap<String, NvSet>,
    /// Settings that our own resource sets do not have, by set id.
    pub sets: &'a BTreeMap<String, SetWords>,
}

/// The time during placement at which a score was recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScorePhase {
    /// A primitive, just before its node was chosen.
    Primitive,
    /// A group and its members, before the first of them was placed.
    Group,
    /// A clone and its instances, before the first of them was placed.
    Clone,
    /// A bundle and its parts, before the first part was placed.
    Bundle,
    /// The promotion score of an instance of a promotable clone.
    Promotion,
}

/// The score of a resource for a node: a line of the table that explains a placement.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ScoreRow {
    /// When the score was recorded.
    pub phase: ScorePhase,
    /// The resource; in clones with the instance number.
    pub resource: String,
    /// The node; empty for the promotion score of an instance without a node.
    pub node: String,
    /// Score.
    pub score: Score,
}

/// Causes in the words of `crm_simulate`, by instance and operation.
pub type Causes = BTreeMap<(String, &'static str), String>;

/// A plan with the scores behind it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Explained {
    /// The plan.
    pub plan: Plan,
    /// Scores in the order of their recording. Of several for one instance, the last one counted.
    pub scores: Vec<ScoreRow>,
    /// Causes of the actions that follow from others.
    pub causes: Causes,
}
