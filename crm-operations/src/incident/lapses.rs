//! The times in which a node has not served, as that node has measured them.
//!
//! No status shows them: a paused machine cannot look, and most waits are over before the next
//! look. So each node tells them afterwards, in a transient attribute.

use super::faults::{Fault, Kind};
use crm_core::report::StatusReply;
use serde::{Deserialize, Serialize};

/// Name of the attribute. Its value is a list of [`Lapse`]s in JSON.
pub const ATTRIBUTE: &str = "#lapses";

/// What has happened in a lapse.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum What {
    /// The machine was paused.
    Machine,
    /// `crmd` stood still. Nothing says that the rest of the machine did.
    Crmd,
    /// `crm-blockd` stood still, or had died.
    Blockd,
    /// Requests to a volume waited, and none ended.
    Waited {
        /// Name.
        volume: String,
    },
    /// The time from the first to the last failed write to the disk of a volume.
    Failed {
        /// Name.
        volume: String,
    },
    /// A lapse of a later version.
    #[serde(other)]
    Unknown,
}

/// A time in which a node has not served.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lapse {
    /// What has happened.
    pub what: What,
    /// When it began, in milliseconds since the epoch.
    pub from_ms: u64,
    /// When it ended; `None` while it lasts.
    pub until_ms: Option<u64>,
}

impl Lapse {
    /// Returns whether it begins an incident. The others only count in one.
    #[must_use]
    pub const fn is_fault(&self) -> bool {
        matches!(self.what, What::Machine | What::Blockd)
    }

    /// Returns what has failed. A lapse gives the same fault while it lasts and afterwards.
    pub(super) fn fault(&self, node: &str) -> Option<Fault> {
        let (kind, topic, text, evidence) = match self.what {
            What::Machine => (
                Kind::Pause,
                format!("node:{node}"),
                format!("{node} was paused"),
                format!("crmd and crm-blockd on {node} stood still at the same time"),
            ),
            What::Crmd => (
                Kind::Break,
                format!("daemon-silent:{node}"),
                format!("crmd on {node} stood still"),
                format!("crmd on {node} has missed its own timer"),
            ),
            What::Blockd => (
                Kind::Break,
                format!("daemon-silent:{node}"),
                format!("crm-blockd on {node} stood still"),
                format!("crm-blockd on {node} gave no sign of life: it hung, or had died"),
            ),
            What::Waited { .. } | What::Failed { .. } | What::Unknown => return None,
        };
        let fault = Fault::new(self.from_ms, kind, topic, text);
        Some(Fault { node: Some(node.to_owned()), evidence: Some(evidence), ..fault })
    }
}

/// Returns what the nodes have told, each with its node. An older version tells nothing.
pub(super) fn all(reply: &StatusReply) -> Vec<(String, Lapse)> {
    let mut out = Vec::new();
    for (node, status) in &reply.state.status.nodes {
        let told = status.attrs.get(ATTRIBUTE).and_then(|text| serde_json::from_str(text).ok());
        let told: Vec<Lapse> = told.unwrap_or_default();
        out.extend(told.into_iter().map(|lapse| (node.clone(), lapse)));
    }
    out
}
