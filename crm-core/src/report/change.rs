//! A change that a node has seen. `crm events` prints these, and the timeline stores them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a change is about. `docs/reference/status.md` has the states of each kind.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    /// The quorum, the leader or the version of the configuration.
    Cluster,
    /// `crmd` on the node that has seen it. Only in the timeline.
    Daemon,
    /// A failed operation of a primitive. Only in the timeline.
    Failure,
    /// The fail count of a primitive.
    Failures,
    /// A fencing that has ended.
    Fencing,
    /// A node or a witness.
    Node,
    /// A problem, by its code and its subject. Only in the timeline.
    Problem,
    /// The replica of a volume.
    Replica,
    /// A primitive on a node.
    Resource,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// The state before it; `None` for what is new.
    pub before: Option<String>,
    /// The kind of its subject.
    pub kind: ChangeKind,
    /// The name of its subject.
    pub name: String,
    /// The node on which the subject is, if it can be on several.
    pub node: Option<String>,
    /// The state after it; `None` for what has ended.
    pub state: Option<String>,
    /// When it was seen, in milliseconds since the epoch.
    pub time_ms: u64,
}

/// A change in the timeline of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Event {
    /// Its place in that timeline. Ids rise, also over a reboot. 0 in lines of earlier versions.
    #[serde(default)]
    pub id: u64,
    /// The change.
    #[serde(flatten)]
    pub change: Change,
    /// The member that has seen it, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_by: Option<String>,
    /// The member that has seen it had no quorum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub alone: bool,
}
