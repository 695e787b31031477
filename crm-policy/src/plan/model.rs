//! The dense model that a plan is computed on: nodes and resources have indexes, and names are used
//! only for input and output.

use super::scores::Scores;
use super::{Reason, Recorded, Rule, RuleSet, ScorePhase, ScoreRow};
use crm_core::cib::{AgentName, Cib, NvSet, Primitive, Role, Score};
use crm_core::status::Status;
use std::collections::{BTreeMap, BTreeSet};

/// Index of a node; nodes are in natural order of their names.
pub(super) type NodeIx = usize;
/// Index of a resource; parents come before their children.
pub(super) type RscIx = usize;
/// Index of a colocation.
pub(super) type ColocIx = usize;

/// How a node belongs to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeKind {
    /// A full cluster member.
    Cluster,
    /// A remote node, reached over a connection that is itself a resource on a member.
    Remote {
        /// The connection resource.
        connection: RscIx,
    },
    /// A guest node: a remote node that runs inside a resource (a virtual machine or the container
    /// of a bundle).
    Guest {
        /// The connection resource.
        connection: RscIx,
        /// The resource that the node runs inside.
        container: RscIx,
    },
}

impl NodeKind {
    /// Returns the connection resource of a remote or guest node.
    pub(super) const fn connection(self) -> Option<RscIx> {
        match self {
            Self::Cluster => None,
            Self::Remote { connection } | Self::Guest { connection, .. } => Some(connection),
        }
    }

    /// Returns the resource that a guest node runs inside.
    pub(super) const fn container(self) -> Option<RscIx> {
        match self {
            Self::Guest { container, .. } => Some(container),
            Self::Cluster | Self::Remote { .. } => None,
        }
    }
}

/// State of a primitive as read from the operation histories.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is one independent fact")]
pub(super) struct Now<'a> {
    /// Its highest role on any node; `None` = unknown.
    pub(super) role: Option<Role>,
    /// It must be recovered.
    pub(super) failed: bool,
    /// It is blocked: no action may touch it.
    pub(super) held: bool,
    /// Its failure requires a demotion only.
    pub(super) demote_only: bool,
    /// A failure was ignored (`on-fail=ignore`).
    pub(super) failures_ignored: bool,
    /// The highest role that a failure still allows.
    pub(super) preset: Option<Role>,
    /// The name of its history, where that differs from its own name.
    pub(super) history: Option<String>,
    /// A start is in progress.
    pub(super) start_pending: bool,
    /// An operation in progress, and its node.
    pub(super) pending: Option<(String, NodeIx)>,
    /// Nodes where it must be stopped although it may be inactive there, and whether that is only
    /// needed before a start.
    pub(super) stops: Vec<(NodeIx, bool)>,
    /// Recurring operations: node, name, interval.
    pub(super) recurring: Vec<(NodeIx, String, u64)>,
    /// Nodes where it was run by an agent other than the configured one.
    pub(super) replaced: Vec<NodeIx>,
    /// Recurring operations (by record id) whose failure has expired: they are scheduled again.
    pub(super) again: Vec<(NodeIx, &'a str)>,
    /// The records it was read from, oldest first, with the positions of the last start and stop.
    pub(super) records: Vec<super::observed::NodeHistory<'a>>,
    /// Nodes where it was found active while it was unmanaged or blocked.
    pub(super) loose: Vec<NodeIx>,
    /// Nodes where members of a collection were found active, in the order they were found.
    pub(super) places: Vec<NodeIx>,
    /// Nodes where its state is known.
    pub(super) known: BTreeSet<NodeIx>,
    /// It stays bound to this node, which was shut down (`shutdown-lock`).
    pub(super) lock: Option<NodeIx>,
    /// Source and target of a live migration whose first half is done.
    pub(super) partial: Option<(NodeIx, NodeIx)>,
    /// Nodes that it left by live migration without a stop there.
    pub(super) dangling: Vec<NodeIx>,
    /// A live migration failed: it must be stopped and started instead.
    pub(super) no_migration: bool,
}

/// A node.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is one independent setting of the configuration"
)]
pub(super) struct Node<'a> {
    pub(super) name: &'a str,
    pub(super) id: u64,
    pub(super) kind: NodeKind,
    pub(super) online: bool,
    pub(super) clean: bool,
    pub(super) pending: bool,
    pub(super) standby: bool,
    pub(super) maintenance: bool,
    /// Its cluster services are shutting down.
    pub(super) leaving: bool,
    /// Set when it must be fenced: the reason. (For a guest: only what follows from the recovery of
    /// its container.)
    pub(super) fence: Option<String>,
    /// It has not reported its state yet. Its fencing is revoked if its connection comes up.
    pub(super) unseen: bool,
    /// A remote or guest node whose state is known again only after fencing (a guest: after the
    /// recovery of its container).
    pub(super) reset: bool,
    /// A remote node that was fenced after its last connection.
    pub(super) was_fenced: bool,
    /// Resources are probed there (`resource-discovery-enabled`).
    pub(super) discovery: bool,
    /// Its history has been read.
    pub(super) read: bool,
    pub(super) permanent: Option<&'a NvSet>,
    pub(super) capacity: Option<&'a NvSet>,
    pub(super) transient: Option<&'a BTreeMap<String, String>>,
    /// Number of primitives placed here so far in this plan.
    pub(super) load: u32,
}

impl Node<'_> {
    /// Returns whether it can get resources.
    pub(super) fn available(&self) -> bool {
        self.online
            && self.clean
            && !self.pending
            && !self.standby
            && !self.leaving
            && !self.maintenance
            && self.fence.is_none()
    }

    /// Returns whether changed definitions count there. Resources that leave a node anyway need no
    /// comparison.
    pub(super) fn looked_at(&self) -> bool {
        self.maintenance || self.available()
    }

    /// Returns a node attribute, transient before permanent; `#uname` is the node name.
    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        if name == "#uname" {
            return Some(self.name);
        }
        let transient = self.transient.and_then(|t| t.get(name)).map(String::as_str);
        transient.or_else(|| self.permanent.and_then(|p| p.get(name)))
    }
}

/// Settings of a clone.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is one independent setting of the configuration"
)]
pub(super) struct CloneInfo {
    pub(super) promotable: bool,
    pub(super) max: usize,
    pub(super) node_max: usize,
    /// Instances that must run before resources ordered after the clone may start; 0 = all.
    pub(super) min: u32,
    pub(super) promoted_max: usize,
    pub(super) promoted_node_max: usize,
    pub(super) interleave: bool,
    pub(super) ordered: bool,
    pub(super) notify: bool,
    pub(super) globally_unique: bool,
}

/// What kind of resource it is.
#[derive(Debug, Clone)]
pub(super) enum Kind {
    Primitive,
    Group { ordered: bool, colocated: bool },
    Clone(CloneInfo),
}

/// What to do when a primitive is found active on several nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MultipleActive {
    StopStart,
    StopOnly,
    /// Stop it only where it is not expected; keep it running on its assigned node.
    StopUnexpected,
    Block,
}

/// Resolved meta attributes.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is one independent setting of the configuration"
)]
pub(super) struct Meta {
    /// Id of the resource that contains it.
    pub(super) container: Option<String>,
    pub(super) priority: i32,
    pub(super) target_role: Option<Role>,
    pub(super) is_managed: bool,
    pub(super) maintenance: bool,
    pub(super) stickiness: Score,
    /// 0 = never.
    pub(super) migration_threshold: u32,
    pub(super) failure_timeout_ms: u64,
    /// Use the native agent in place of the one of the same name, or the other way round.
    pub(super) native: Option<bool>,
    pub(super) multiple_active: MultipleActive,
    pub(super) critical: bool,
    pub(super) allow_migrate: bool,
    pub(super) allow_unhealthy: bool,
    pub(super) needs_fencing: bool,
    /// Its node must be unfenced first.
    pub(super) needs_unfencing: bool,
    pub(super) needs_quorum: bool,
}

/// State of a primitive on a node after reading its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is one independent setting of the configuration"
)]
pub(super) struct ObservedState {
    pub(super) node: NodeIx,
    pub(super) role: Role,
    /// Its last operation failed: recover it.
    pub(super) failed: bool,
    /// No action may touch it (failed stop, `on-fail=block`, unclean node).
    pub(super) blocked: bool,
    /// It runs with parameters other than the configured ones.
    pub(super) changed: bool,
    /// Its parameters changed, and the agent can apply them without a restart.
    pub(super) reload: bool,
    /// Its demote failed: only a stop leads to a known state.
    pub(super) demote_failed: bool,
    /// A probe found it active, and no operation has run since.
    pub(super) found: bool,
    /// `on-fail=demote`: it continues unpromoted.
    pub(super) demote_only: bool,
    /// `on-fail=stop`: it stays stopped.
    pub(super) halt: bool,
}

impl ObservedState {
    /// Returns the state of an active primitive with no other findings.
    pub(super) const fn plain(node: NodeIx, role: Role, failed: bool) -> Self {
        Self {
            node,
            role,
            failed,
            blocked: false,
            changed: false,
            reload: false,
            demote_failed: false,
            demote_only: false,
            found: false,
            halt: false,
        }
    }
}

/// A resource: a primitive, group or clone, or an instance inside a clone.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is one independent setting of the configuration"
)]
pub(super) struct Rsc<'a> {
    pub(super) id: &'a str,
    /// Instance number in the clone it belongs to.
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) parent: Option<RscIx>,
    pub(super) children: Vec<RscIx>,
    /// The clone that contains it.
    pub(super) clone: Option<RscIx>,
    pub(super) prim: Option<&'a Primitive>,
    pub(super) agent: Option<&'a AgentName>,
    /// Of a clone: the id of the cloned resource.
    pub(super) cloned: Option<&'a str>,
    /// It is no longer configured.
    pub(super) removed: bool,
    /// It must stay as it is: its ticket is lost, or there is no fence device.
    pub(super) frozen: bool,
    /// Its ticket does not allow a promotion.
    pub(super) no_promotion: bool,
    /// State as read from the histories.
    pub(super) now: Now<'a>,
    /// It is the connection to this node.
    pub(super) connection_of: Option<NodeIx>,
    /// The resource that contains it (`container`). For the connection to a guest or bundle node,
    /// that is the resource the node runs inside.
    pub(super) container: Option<RscIx>,
    /// Resources that it contains.
    pub(super) fillers: Vec<RscIx>,
    /// Connection of a bundle replica, whose container may itself run on a remote node.
    pub(super) nests: bool,
    /// `reconnect_interval` of a connection.
    pub(super) reconnect_ms: u64,
    pub(super) meta: Meta,
    /// Its parts, if it is a bundle.
    pub(super) bundle: Option<BundleIx>,
    /// Where it is active (primitives).
    pub(super) active: Vec<ObservedState>,
    /// An instance above the configured number: it must be stopped.
    pub(super) surplus: bool,
    /// Its score for each node.
    pub(super) scores: Scores,
    /// Nodes that location constraints with `resource-discovery=never` exclude from probes.
    pub(super) no_probe: BTreeSet<NodeIx>,
    /// Location scores for the promoted role.
    pub(super) promoted_scores: Vec<(NodeIx, Score)>,
    /// Location scores of a group. Later members need them when they have colocations of their own.
    pub(super) located: Vec<(NodeIx, Score)>,
    /// With `symmetric-cluster=false`: whether a constraint allows each node. Empty = all are
    /// allowed.
    pub(super) opted_in: Vec<bool>,
    /// Sort key among its siblings: the priority, and for an instance also its promotion score.
    pub(super) rank: Score,
    /// Score that decides which instance is promoted first.
    pub(super) promotion: Score,
    /// Score of its node at the time of placement.
    pub(super) assigned_score: Score,
    /// Its placement is decided.
    pub(super) done: bool,
    pub(super) assigning: bool,
    pub(super) merging: bool,
    pub(super) assigned: Option<NodeIx>,
    pub(super) next_role: Role,
}

impl Rsc<'_> {
    /// Returns its state on the only node where it is active; `None` when there are none or
    /// several.
    pub(super) fn sole_active(&self) -> Option<&ObservedState> {
        match self.active.as_slice() {
            [one] => Some(one),
            _ => None,
        }
    }

    /// Returns whether it must stay as it is, on every node.
    pub(super) fn blocked(&self) -> bool {
        self.now.held || self.active.iter().any(|a| a.blocked)
    }

    pub(super) const fn clone_info(&self) -> Option<&CloneInfo> {
        match &self.kind {
            Kind::Clone(info) => Some(info),
            Kind::Primitive | Kind::Group { .. } => None,
        }
    }

    pub(super) const fn promotable(&self) -> bool {
        match &self.kind {
            Kind::Clone(info) => info.promotable,
            Kind::Primitive | Kind::Group { .. } => false,
        }
    }
}

/// A container of a bundle with the resources that belong to it.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplicaIx {
    pub(super) container: RscIx,
    pub(super) ip: Option<RscIx>,
    pub(super) connection: Option<RscIx>,
    /// The node inside the container.
    pub(super) node: Option<NodeIx>,
    /// The instance that runs on that node.
    pub(super) child: Option<RscIx>,
}

/// A bundle: a collection whose instances are containers.
#[derive(Debug)]
pub(super) struct BundleIx {
    pub(super) replicas: Vec<ReplicaIx>,
    /// The clone of the resource that runs inside.
    pub(super) child: Option<RscIx>,
    /// Node attributes of the instances inside are read from the container's host.
    pub(super) on_host: bool,
    /// The value of its `notify`.
    pub(super) told: bool,
}

/// A colocation between two resources; resource sets are already expanded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Coloc<'a> {
    pub(super) id: &'a str,
    pub(super) score: Score,
    pub(super) dependent: RscIx,
    pub(super) dependent_role: Option<Role>,
    pub(super) primary: RscIx,
    pub(super) primary_role: Option<Role>,
    pub(super) attribute: &'a str,
    /// Made by a group between two of its members.
    pub(super) internal: bool,
    /// The dependent's preferences count for the primary even while the primary is active.
    pub(super) influence: bool,
}

/// `no-quorum-policy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoQuorum {
    Stop,
    Ignore,
    Freeze,
    Demote,
    Suicide,
}

/// `placement-strategy`: whether and how capacities count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Strategy {
    /// Capacities are ignored.
    Default,
    /// A node gets only resources that fit.
    Utilization,
    /// As `Utilization`, on as few nodes as possible.
    Minimal,
    /// As `Utilization`, with the node with the most free capacity first.
    Balanced,
}

/// Cluster properties that the engine reads.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is one independent setting of the configuration"
)]
pub(super) struct Properties {
    pub(super) symmetric: bool,
    pub(super) maintenance_mode: bool,
    pub(super) stop_all: bool,
    pub(super) no_quorum: NoQuorum,
    pub(super) start_failure_is_fatal: bool,
    pub(super) fencing: bool,
    pub(super) strategy: Strategy,
    /// There is a fence device or a watchdog.
    pub(super) fence_device: bool,
    /// Rules to follow that our own plans do not follow.
    pub(super) follow: RuleSet,
    /// Members may run a version that knows neither numbered nor migrating instances.
    pub(super) old_members: bool,
    pub(super) stop_removed: bool,
    /// `shutdown-lock`: its time limit (0 = none); `None` when it is off.
    pub(super) shutdown_lock_ms: Option<u64>,
    /// Some resource uses unfencing.
    pub(super) unfencing: bool,
    /// Several nodes may be fenced at the same time.
    pub(super) concurrent: bool,
    /// The fencing action: `off` or `reboot`.
    pub(super) fence_how: &'static str,
}

/// Everything that a plan is computed from.
#[derive(Debug)]
pub(super) struct Model<'a> {
    pub(super) cib: &'a Cib,
    pub(super) cib_index: crm_core::cib::Index,
    pub(super) status: &'a Status,
    pub(super) quorate: bool,
    /// Set when the status was recorded by nodes of Pacemaker.
    pub(super) recorded: Option<Recorded<'a>>,
    pub(super) props: Properties,
    pub(super) nodes: Vec<Node<'a>>,
    pub(super) rscs: Vec<Rsc<'a>>,
    /// Top-level resources in document order.
    pub(super) tops: Vec<RscIx>,
    /// First resource with a CIB id (instance 0 inside clones).
    pub(super) by_id: BTreeMap<&'a str, RscIx>,
    /// All instances of a primitive, by CIB id.
    pub(super) instances: BTreeMap<&'a str, Vec<RscIx>>,
    pub(super) colocs: Vec<Coloc<'a>>,
    /// Explicit colocations by dependent.
    pub(super) this_with: Vec<Vec<ColocIx>>,
    /// Explicit colocations by primary.
    pub(super) with_this: Vec<Vec<ColocIx>>,
    /// Primitives (CIB id) whose state on an online node is not known yet.
    pub(super) probes: Vec<(RscIx, NodeIx)>,
    /// Resources banned from a node (`None`: from all nodes) because of failures.
    pub(super) bans: Vec<(RscIx, Option<NodeIx>)>,
    /// Remote and guest nodes of our own cluster.
    pub(super) linked: Vec<super::linked::Linked>,
    /// Histories to delete.
    pub(super) forgets: Vec<(RscIx, NodeIx)>,
    /// Failures to clear.
    pub(super) clears: Vec<(RscIx, NodeIx)>,
    /// Failure counts, by node.
    pub(super) failures: Vec<super::observed::Failures>,
    /// Free capacity of each node, when capacities count.
    pub(super) free: Vec<BTreeMap<&'a str, i64>>,
    pub(super) reasons: Vec<Reason>,
    /// Nodes that must be fenced because a resource failed there, and why.
    pub(super) fences: BTreeMap<&'a str, String>,
    /// Scores at the time of each placement; recorded only on request.
    pub(super) trace: Option<Vec<ScoreRow>>,
    /// Combined preferences of dependents, cached until a score changes.
    pub(super) voices: super::voice::Voices,
    /// Steps along colocations that this plan may still take. At 0, more distant colocations are
    /// ignored.
    pub(super) patience: u64,
}

impl<'a> Model<'a> {
    /// Records a reason.
    pub(super) fn because(
        &mut self,
        rsc: RscIx,
        node: Option<NodeIx>,
        code: &'static str,
        text: String,
    ) -> &mut Reason {
        let node = node.map(|n| self.nodes[n].name.to_owned());
        let resource = self.rscs[rsc].id.to_owned();
        let code = code.to_owned();
        self.reasons.push(Reason { resource, node, code, text, score: None, by: None });
        let last = self.reasons.len() - 1;
        &mut self.reasons[last]
    }

    /// Records the current node scores of `rsc` and of everything below it.
    pub(super) fn note_scores(&mut self, phase: ScorePhase, rsc: RscIx) {
        let Some(mut trace) = self.trace.take() else { return };
        let mut work = vec![rsc];
        while let Some(r) = work.pop() {
            let (label, rsc) = (self.label(r), &self.rscs[r]);
            if phase != ScorePhase::Primitive {
                work.extend(rsc.children.iter().rev());
            }
            if rsc.removed || rsc.surplus {
                continue;
            }
            for (n, (node, score)) in self.nodes.iter().zip(rsc.scores.iter()).enumerate() {
                if rsc.opted_in.get(n) == Some(&false) {
                    continue;
                }
                let (resource, node) = (label.clone(), node.name.to_owned());
                trace.push(ScoreRow { phase, resource, node, score: *score });
            }
        }
        self.trace = Some(trace);
    }

    /// Records the promotion score of an instance on its future node. Without a node, the name is
    /// empty.
    pub(super) fn note_promotion(&mut self, instance: RscIx, node: Option<NodeIx>, score: Score) {
        let resource = self.label(instance);
        let node = node.map_or_else(String::new, |n| self.nodes[n].name.to_owned());
        if let Some(trace) = &mut self.trace {
            trace.push(ScoreRow { phase: ScorePhase::Promotion, resource, node, score });
        }
    }

    /// Returns the primitives at or below `rsc`, in order.
    pub(super) fn leaves(&self, rsc: RscIx) -> Vec<RscIx> {
        let mut out = Vec::new();
        let mut stack = vec![rsc];
        while let Some(r) = stack.pop() {
            if matches!(self.rscs[r].kind, Kind::Primitive) {
                out.push(r);
            } else {
                stack.extend(self.rscs[r].children.iter().rev());
            }
        }
        out
    }

    /// Returns the top-level resource that contains `rsc`. Parts of a bundle count as top-level.
    pub(super) fn top(&self, rsc: RscIx) -> RscIx {
        let mut at = rsc;
        while let Some(parent) = self.rscs[at].parent.filter(|p| self.rscs[*p].bundle.is_none()) {
            at = parent;
        }
        at
    }

    /// Returns the resource that a constraint on `id` applies to: for a cloned resource, its clone.
    /// `None`: the constraint is not applied (`criteria` records the reason).
    pub(super) fn constrained(&self, id: &str) -> Option<RscIx> {
        let r = *self.by_id.get(id)?;
        let Some(clone) = self.rscs[r].clone else { return Some(r) };
        // Instances are named with their number. Only a recorded history of an anonymous clone
        // makes the plain id known.
        let recorded = |r: &RscIx| {
            let rsc = &self.rscs[*r];
            rsc.clone == Some(clone) && rsc.id == id && rsc.now.records.iter().any(|t| t.id == id)
        };
        let known = || self.leaves(clone).iter().any(recorded);
        (!self.follows(Rule::InnerNamesNeedHistory) || known()).then_some(clone)
    }

    /// Returns the name with the instance number, as `status` prints it.
    pub(super) fn label(&self, rsc: RscIx) -> String {
        let r = &self.rscs[rsc];
        if r.clone.is_some() { format!("{}:{}", r.id, r.number) } else { r.id.to_owned() }
    }

    /// Returns the name of its history. Instances of globally unique clones have one each.
    pub(super) fn key(&self, rsc: RscIx) -> String {
        let r = &self.rscs[rsc];
        let info = r.clone.and_then(|c| self.rscs[c].clone_info());
        match &r.now.history {
            _ if info.is_some_and(|i| i.globally_unique) => self.label(rsc),
            // Instances of an anonymous clone may have numbered histories, even several on one
            // node.
            Some(recorded) => recorded.clone(),
            None => r.id.to_owned(),
        }
    }

    /// Returns whether the node must be fenced and can be.
    pub(super) fn will_fence(&self, node: NodeIx) -> bool {
        let n = &self.nodes[node];
        let allowed = self.quorate || self.props.no_quorum == NoQuorum::Ignore || n.online;
        n.fence.is_some() && self.props.fencing && self.props.fence_device && allowed
    }

    /// Returns whether actions on the resource are allowed.
    pub(super) fn managed(&self, rsc: RscIx) -> bool {
        let r = &self.rscs[rsc];
        let frozen = r.active.iter().any(|a| self.nodes[a.node].maintenance);
        r.meta.is_managed
            && !r.meta.maintenance
            && !r.frozen
            && !self.props.maintenance_mode
            && !frozen
            && (!r.removed || self.props.stop_removed)
    }

    /// Returns whether it is managed and not blocked.
    pub(super) fn movable(&self, rsc: RscIx) -> bool {
        self.managed(rsc) && !self.rscs[rsc].blocked()
    }

    /// Returns whether it, a member or an instance is active.
    pub(super) fn is_active(&self, rsc: RscIx) -> bool {
        let r = &self.rscs[rsc];
        !r.active.is_empty() || r.children.iter().any(|c| self.is_active(*c))
    }

    /// Returns whether an available node has a score of at least 0.
    pub(super) fn any_available(&self, scores: &[Score]) -> bool {
        scores.iter().zip(&self.nodes).any(|(s, n)| *s >= Score::ZERO && n.available())
    }
}
