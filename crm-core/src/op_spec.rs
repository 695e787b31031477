//! One call of an agent, as a plan describes it.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The name of a reload in plans and results, whatever the agent calls it.
pub const RELOAD: &str = "reload-agent";

/// An agent's operation on a node, with everything that the executor needs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct OpSpec {
    /// Node that runs it.
    pub node: String,
    /// Key of the history: primitive id, with the instance number in globally unique clones.
    pub resource: String,
    /// Agent, `class:provider:type`.
    pub agent: String,
    /// `start`, `stop`, `promote`, `demote`, `monitor`, `notify`.
    pub op: String,
    /// 0 for one-shot operations and probes. The action of a recurring monitor only starts it; the
    /// node then repeats it at this interval.
    pub interval_ms: u64,
    /// Time limit.
    pub timeout_ms: u64,
    /// Exit code that means "as expected".
    pub expected_rc: i32,
    /// Instance attributes (without `OCF_RESKEY_`) and meta values (as `CRM_meta_*`, dashes become
    /// underscores).
    pub params: BTreeMap<String, String>,
    /// Digest of the instance attributes.
    pub digest: u64,
}

impl OpSpec {
    /// Returns whether the resource counts as running with these parameters afterwards.
    #[must_use]
    pub fn sets_parameters(&self) -> bool {
        let ops = ["start", "migrate_from", "monitor", RELOAD];
        self.interval_ms == 0 && ops.contains(&self.op.as_str())
    }

    /// Returns whether it changes the role of something that may hold data. A fence device and a
    /// connection hold none.
    #[must_use]
    pub fn changes_role(&self) -> bool {
        let harmless = self.is_connection() || self.agent.starts_with("stonith:");
        matches!(self.op.as_str(), "start" | "stop" | "promote" | "demote") && !harmless
    }

    /// Returns whether it is an operation of the connection to a remote or guest node.
    #[must_use]
    pub fn is_connection(&self) -> bool {
        self.agent == "ocf:pacemaker:remote"
    }

    /// Returns the other node of a live migration: the target of `migrate_to`, or the source of
    /// `migrate_from`.
    #[must_use]
    pub fn peer(&self) -> Option<String> {
        let name = match self.op.as_str() {
            "migrate_to" => "CRM_meta_migrate_target",
            "migrate_from" => "CRM_meta_migrate_source",
            _ => return None,
        };
        self.params.get(name).cloned()
    }
}
