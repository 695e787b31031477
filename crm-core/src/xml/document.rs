//! A cluster as a CIB in XML describes it.

use super::problem::Problem;
use crate::cib::{Cib, NvSet, OrderKind, Score};
use crate::plan::Rules;
use crate::status::{NodeView, Status};
use std::collections::BTreeMap;

/// A cluster, as described by a CIB document.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Document {
    /// The configuration.
    pub cib: Cib,
    /// The observed status.
    pub status: Status,
    /// Node states as membership would report them.
    pub nodes: BTreeMap<String, NodeView>,
    /// The nodes that have to be fenced, with the reason.
    pub fence: BTreeMap<String, String>,
    /// `have-quorum`.
    pub quorate: bool,
    /// The time for which it was evaluated, milliseconds since the epoch.
    pub now_ms: u64,
    /// `dc-uuid` as a node name.
    pub coordinator: Option<String>,
    /// The operation histories that the nodes have recorded.
    pub records: Vec<crate::lrm::NodeRecord>,
    /// Node ids as written (not always numbers), by node name.
    pub uuids: BTreeMap<String, String>,
    /// Parameters that rules change on single nodes, by resource and by node.
    pub params: BTreeMap<String, BTreeMap<String, NvSet>>,
    /// Defaults that rules give to resources that are recorded but not configured, by their id.
    pub removed_meta: BTreeMap<String, NvSet>,
    /// Parts that were read as Pacemaker reads them, but that are probably mistakes.
    pub warnings: Vec<Problem>,
    /// Options of resource sets that our own sets do not have, by set id.
    pub sets: BTreeMap<String, SetWords>,
    /// Values with which the controller of a live cluster overrides cluster properties.
    pub rules: Rules,
    /// If set, only this node's actions are planned.
    pub only: Option<String>,
}

/// The options of a resource set that apply between its members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SetWords {
    /// `sequential=true` was written. Only then does Pacemaker connect two order sets by their
    /// ends.
    pub chain: bool,
    /// Score between its members (colocations). The constraint's own score applies between sets.
    pub score: Option<Score>,
    /// Kind of the order between its members.
    pub kind: Option<OrderKind>,
    /// `ordering=listed`: each member follows the next one, not the previous one.
    pub listed: bool,
}

impl SetWords {
    /// Reads the options of a set.
    #[must_use]
    pub fn of(options: &NvSet) -> Self {
        Self {
            chain: false,
            score: options.get("score").and_then(Score::parse),
            kind: options.get("kind").map(kind_of),
            listed: options.get("ordering").is_some_and(|o| !o.eq_ignore_ascii_case("group")),
        }
    }
}

/// Reads the kind of an order. Like Pacemaker, it treats unknown kinds as Mandatory.
pub(super) fn kind_of(word: &str) -> OrderKind {
    match word.to_ascii_lowercase().as_str() {
        "optional" => OrderKind::Optional,
        "serialize" => OrderKind::Serialize,
        _ => OrderKind::Mandatory,
    }
}
