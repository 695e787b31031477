//! The plan format: ordered actions, the placement of every resource, and the reasons. `crm-policy`
//! makes plans, `crm-controller` carries them out, and `crm` shows them.

pub use crate::op_spec::OpSpec;

use crate::cib::{Role, Score};
use crate::status::{NodeView, Status};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The controller's input to the planner, besides the configuration and the status. `crm` passes
/// the values that the daemon reports, so that it predicts what the daemon will do.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Situation {
    /// State of each node according to membership.
    pub nodes: BTreeMap<String, NodeView>,
    /// True if resources may run.
    pub quorate: bool,
    /// The planning node, if it has no leader. It then plans only its own actions.
    pub only: Option<String>,
    /// True without a quorum. Other nodes' status may then be out of date and is ignored.
    pub blind: bool,
    /// Values that override cluster properties.
    pub rules: Rules,
}

impl Situation {
    /// Returns the part of the status that the plan may use. A node without quorum plans from its
    /// own status and that of its remote nodes, because what it knows of the others is out of date.
    #[must_use]
    pub fn visible<'s>(&self, status: &'s Status) -> Cow<'s, Status> {
        if !self.blind {
            return Cow::Borrowed(status);
        }
        let mut own = status.clone();
        own.nodes.retain(|node, status| {
            self.only.as_ref() == Some(status.link.as_ref().map_or(node, |link| &link.member))
        });
        Cow::Owned(own)
    }
}

/// Values that a controller uses instead of cluster properties. The configuration itself does not
/// change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rules {
    /// Overrides `maintenance-mode`.
    pub maintenance: Option<bool>,
    /// Overrides `no-quorum-policy`.
    pub without_quorum: Option<WithoutQuorum>,
    /// True if lost nodes are reset by their watchdog. This counts as a fence device.
    pub has_watchdog: bool,
    /// True while members may run a version without remote nodes, bundles and numbered instances.
    #[serde(default)]
    pub old_members: bool,
    /// Seconds by which the local time is ahead of UTC, for rules on the time.
    #[serde(default)]
    pub utc_offset_s: i32,
    /// The number of the node that makes the plans, for rules on `#is_dc`.
    #[serde(default)]
    pub coordinator: Option<u64>,
}

/// What happens to resources while there is no quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WithoutQuorum {
    /// Resources stop.
    Stop,
    /// Running resources continue, and nothing is started.
    Freeze,
}

/// Index of an action in [`Plan::actions`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ActionId(pub u32);

/// Time limit of an operation that has none, or 0.
pub const DEFAULT_TIMEOUT_MS: u64 = 20_000;

/// Actions that run no agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterOp {
    /// Fences a node.
    Fence {
        /// Node.
        node: String,
        /// `reboot`, `off`, `on`.
        how: String,
    },
    /// Stops the cluster services of a node.
    Shutdown {
        /// Node.
        node: String,
    },
    /// Clears the failures of a resource on a node.
    ClearFailures {
        /// Node.
        node: String,
        /// Key of the history.
        resource: String,
    },
    /// Deletes the history of a resource on a node.
    Forget {
        /// Node.
        node: String,
        /// Key of the history.
        resource: String,
    },
}

impl ClusterOp {
    /// Returns the node that the action affects.
    #[must_use]
    pub fn node(&self) -> &str {
        match self {
            Self::Fence { node, .. }
            | Self::Shutdown { node }
            | Self::ClearFailures { node, .. }
            | Self::Forget { node, .. } => node,
        }
    }
}

/// What an action does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    /// Runs an agent.
    Op(Box<OpSpec>),
    /// Stops a recurring monitor.
    CancelMonitor {
        /// Node.
        node: String,
        /// Primitive id.
        resource: String,
        /// Interval.
        interval_ms: u64,
    },
    /// Occurs only in plans that follow Pacemaker exactly. Our nodes do not carry it out.
    Cluster(ClusterOp),
    /// Runs nothing. It marks a point in the order, e.g. `HA_running_0`.
    Pseudo {
        /// Pacemaker's name for it.
        name: String,
    },
}

/// One action of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// What it does.
    pub kind: ActionKind,
    /// Actions that must succeed first. Their ids may be smaller or larger; the graph has no cycle.
    pub needs: BTreeSet<ActionId>,
    /// Among the actions that are ready, those with a higher priority run first.
    pub priority: i32,
}

/// An instance of a primitive. Clones have several.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Instance {
    /// Primitive id.
    pub resource: String,
    /// Instance number in a clone; 0 otherwise.
    pub number: u32,
}

/// The present and the planned place of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The instance.
    pub instance: Instance,
    /// Nodes on which it is active now, with its role.
    pub now: Vec<(String, Role)>,
    /// Planned node; `None` = stopped.
    pub node: Option<String>,
    /// Planned role.
    pub role: Role,
}

/// A reason for a decision of the planner, as shown by `crm why`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// Resource that it concerns.
    pub resource: String,
    /// Node that it concerns, if any.
    pub node: Option<String>,
    /// Machine-readable code, e.g. `standby`, `migration-threshold`, `location`, `colocation`,
    /// `no-quorum`.
    pub code: String,
    /// One clause in words, naming constraint ids and scores.
    pub text: String,
    /// Its contribution to the node's score, if it is a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<Score>,
    /// The constraint, other resource or ticket that it comes from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

impl Reason {
    /// Sets the contribution to the score.
    pub const fn scored(&mut self, score: Score) -> &mut Self {
        self.score = Some(score);
        self
    }

    /// Sets the constraint, resource or ticket that the reason comes from.
    pub fn by(&mut self, what: &str) -> &mut Self {
        self.by = Some(what.to_owned());
        self
    }
}

/// A transition from the observed to the wanted state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Plan {
    /// Actions; [`ActionId`] is the index.
    pub actions: Vec<Action>,
    /// Placement of every instance, in resource order.
    pub placements: Vec<Placement>,
    /// Reasons.
    pub reasons: Vec<Reason>,
    /// One line per change in Pacemaker's words: `* Move fs_nfs ( alpha -> delta )`.
    pub summary: Vec<String>,
    /// Nodes that must be fenced although they are alive, and why. Only our own plans use this;
    /// plans that follow Pacemaker have an action for it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fences: BTreeMap<String, String>,
    /// Remote and guest nodes whose status is to be discarded, because they count as running
    /// nothing: the guest's container has stopped, or the node is lost and fencing is off.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub vacated: BTreeSet<String>,
}

impl Plan {
    /// Returns true when there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.actions.is_empty()
    }
}
