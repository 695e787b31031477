//! The data that `crm status` shows: nodes and a tree of resources, made from one [`StatusReply`].
//! The text and JSON output both use it.

use crate::time;
use crm_core::cib::{
    Bundle, Cib, CloneResource, NvSet, Parts, Primitive, Resource, Role, parse_bool,
};
use crm_core::report::{Mode, StatusReply};
use crm_core::status::{ExecStatus, NodeView, OpResult, split_key};
use crm_core::store::Disarmed;
use crm_policy::plan::{ActionKind, Placement};
use jiff::tz::TimeZone;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The complete status.
#[derive(Debug)]
pub struct Picture<'a> {
    /// The reply from which this was made.
    pub reply: &'a StatusReply,
    /// Nodes, by name.
    pub nodes: Vec<NodeRow>,
    /// Top-level resources in document order.
    pub resources: Vec<Tree<'a>>,
    /// Failures that are not cleared yet, by node.
    pub failures: Vec<(&'a str, &'a OpResult)>,
    /// Fail counts that are not zero.
    pub counts: Vec<FailCount<'a>>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRow {
    /// Name.
    pub name: String,
    /// Numeric id.
    pub id: u64,
    /// Whether the node is available.
    pub state: NodeState,
    /// The node's attribute or its daemon says standby.
    pub standby: bool,
    /// The node's attribute says maintenance.
    pub maintenance: bool,
    /// The node is the leader, which makes the plans (Pacemaker's "DC").
    pub leader: bool,
    /// Number of resource instances that are active on it.
    pub running: usize,
    /// How it belongs to the cluster.
    pub kind: NodeKind,
}

/// How a node belongs to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    /// It runs `crmd`.
    Member,
    /// It is a machine that a member connects to.
    Remote,
    /// It is a virtual machine or container that the cluster runs and connects to.
    Guest,
}

/// Whether a node is available.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    /// Heartbeats arrive and the node's status is current.
    Online,
    /// Heartbeats arrive, but the node's status is not known yet.
    Pending,
    /// No heartbeats arrive, but its resources still count as running there.
    Unclean,
    /// The node is not in the cluster now.
    Offline,
}

/// A fail count of a resource on a node.
#[derive(Debug)]
pub struct FailCount<'a> {
    /// Node.
    pub node: &'a str,
    /// Primitive id.
    pub resource: &'a str,
    /// The `migration-threshold` that applies, as written.
    pub threshold: &'a str,
    /// Number of failures. A failed start counts as infinity.
    pub count: u32,
    /// A start has failed.
    pub fatal: bool,
    /// Time of the last failure, in milliseconds since the epoch.
    pub last_ms: u64,
}

/// A primitive and where it runs.
#[derive(Debug)]
pub struct Prim<'a> {
    /// The primitive. It is owned if the configuration only implies it.
    pub primitive: Cow<'a, Primitive>,
    /// Nodes on which it is active, with its role there.
    pub active: Vec<(String, Role)>,
    /// Those of these nodes that do not report any more, so that it may have stopped there.
    pub unsure: BTreeMap<String, NodeState>,
    /// Nodes on which its last failure is not cleared.
    pub failed: BTreeSet<String>,
    /// Flags that apply to it, including those of its group or clone.
    pub flags: Flags,
    /// The `target-role` that applies, as written.
    pub target_role: Option<&'a str>,
    /// It is no longer configured.
    pub orphaned: bool,
}

/// Meta attributes that take a resource out of service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flags {
    /// `target-role` is Stopped.
    pub disabled: bool,
    /// `is-managed` is not false.
    pub managed: bool,
    /// `maintenance` is true.
    pub maintenance: bool,
}

/// A top-level resource.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most resources are of the large kind")]
pub enum Tree<'a> {
    /// A primitive.
    Prim(Prim<'a>),
    /// A group.
    Group(GroupRow<'a>),
    /// A clone.
    Clone(CloneRow<'a>),
}

/// A group, or a bundle with its parts.
#[derive(Debug)]
pub struct GroupRow<'a> {
    /// The bundle, if it is one.
    pub bundle: Option<&'a Bundle>,
    /// Id.
    pub id: &'a str,
    /// Flags of the group itself.
    pub flags: Flags,
    /// Members in order.
    pub members: Vec<Prim<'a>>,
}

/// A clone.
#[derive(Debug)]
pub struct CloneRow<'a> {
    /// The clone.
    pub clone: &'a CloneResource,
    /// Flags of the clone itself.
    pub flags: Flags,
    /// Primitives of its child: one, or a group's members.
    pub members: Vec<Prim<'a>>,
    /// Number of instances (`clone-max`, by default one per node).
    pub instances: usize,
    /// The members of each instance, as `ID:NUMBER`. Empty unless the clone is globally unique.
    pub numbered: Vec<Vec<Prim<'a>>>,
}

impl<'a> Picture<'a> {
    /// Makes the data from a daemon's reply.
    pub fn new(reply: &'a StatusReply) -> Self {
        let cib = &reply.state.cib;
        let index = Index::new(reply);
        let mut resources: Vec<Tree<'a>> = cib.resources.iter().map(|r| tree(&index, r)).collect();
        for left in reply.state.status.removed.values() {
            let p = &left.primitive;
            let row = prim(&index, p, &[&p.meta], left.promotable);
            resources.push(Tree::Prim(Prim { orphaned: true, ..row }));
        }
        let mut running: BTreeMap<&str, usize> = BTreeMap::new();
        for prim in resources.iter().flat_map(Tree::prims) {
            for (node, _) in &prim.active {
                *running.entry(node.as_str()).or_default() += 1;
            }
        }
        let nodes = node_rows(&index, &running);
        let mut failures = Vec::new();
        let mut counts = Vec::new();
        for (node, status) in &reply.state.status.nodes {
            for (resource, history) in &status.resources {
                let counted = history.last_failure.as_ref().filter(|_| history.fail_count > 0);
                let failure = history.failure.as_ref().or(counted);
                failures.extend(failure.map(|f| (node.as_str(), f)));
                if history.fail_count > 0 {
                    counts.push(FailCount {
                        node,
                        resource,
                        threshold: threshold(cib, split_key(resource).0),
                        count: history.fail_count,
                        fatal: history.start_failed,
                        last_ms: history.last_failure_ms,
                    });
                }
            }
        }
        Self { reply, nodes, resources, failures, counts }
    }

    /// Returns the number of configured resource instances, and how many of them are disabled.
    pub fn instances(&self) -> (usize, usize) {
        let mut all = 0;
        let mut disabled = 0;
        for top in &self.resources {
            let (count, per) = match top {
                Tree::Prim(_) => (1, 1),
                Tree::Group(g) => (g.members.len(), 1),
                Tree::Clone(c) => (c.members.len() * c.instances, c.instances),
            };
            all += count;
            disabled += per * top.prims().filter(|p| p.flags.disabled).count();
        }
        (all, disabled)
    }

    /// Returns the number of outstanding actions, without those that only order others or concern
    /// nodes.
    pub fn pending(&self) -> usize {
        let real = |kind: &ActionKind| match kind {
            ActionKind::Op(_) | ActionKind::CancelMonitor { .. } => true,
            ActionKind::Cluster(_) | ActionKind::Pseudo { .. } => false,
        };
        self.reply.plan.actions.iter().filter(|a| real(&a.kind)).count()
    }

    /// Returns the value of a cluster property.
    pub fn property(&self, name: &str) -> Option<&'a str> {
        self.reply.state.cib.properties.get(name)
    }

    /// Returns the value of a boolean cluster property.
    pub fn flag(&self, name: &str, default: bool) -> bool {
        self.property(name).and_then(parse_bool).unwrap_or(default)
    }

    /// Returns the warnings that are shown above everything else, the most important first.
    pub fn alarms(&self, zone: &TimeZone) -> Vec<String> {
        let me = &self.reply.me;
        let mut out = Vec::new();
        match self.reply.mode {
            Mode::Alone => out.push(format!(
                "ALONE: {me} has lost its peer and keeps running; the configuration is read-only until the peer is back or confirmed off"
            )),
            Mode::NoQuorum => out.push(format!(
                "NO QUORUM: {me} has no majority and may not run resources (no-quorum-policy={})",
                self.property("no-quorum-policy").unwrap_or("stop")
            )),
            Mode::Joining => out.push(format!("JOINING: {me} is not connected to a leader yet")),
            Mode::Leader | Mode::Follower => {}
        }
        out.extend(trial_notice(self.reply, zone));
        let open = self.reply.state.jobs.open();
        out.extend(open.map(|job| format!("Job {} is {}: {}", job.id, job.doing(), job.command)));
        if let Some(disarmed) = self.reply.state.disarmed_at(self.reply.now_ms) {
            out.push(disarmed_words(disarmed, zone));
        }
        let channels = self.reply.state.alerts.channels.iter();
        let failing = channels.filter(|(_, channel)| channel.failing.is_some());
        out.extend(
            failing.map(|(name, _)| format!("Alerts do not reach {name}: see `crm alert list`")),
        );
        if let Some(waiting) = &self.reply.waiting {
            out.push(format!("WAITING: {waiting}"));
        }
        // Dead nodes and nodes with a single link are reported elsewhere.
        let several =
            self.reply.nodes.iter().filter(|(_, line)| line.alive && line.links.len() > 1);
        for (name, line) in several {
            let down = line.links.iter().filter(|link| !link.up).map(|link| link.address.as_str());
            let down: Vec<&str> = down.collect();
            if !down.is_empty() {
                out.push(format!("LINK DOWN: {me} to {name} at {}", down.join(", ")));
            }
        }
        out
    }
}

/// Describes the disarmed state: until when, by whom, and its effect.
pub fn disarmed_words(disarmed: &Disarmed, zone: &TimeZone) -> String {
    let why = match disarmed.reason.as_str() {
        "" => String::new(),
        reason => format!(" ({reason})"),
    };
    format!(
        "DISARMED until {} by {}{why}: nothing is fenced, recovered or started; `crm arm` ends it",
        time::sortable(disarmed.until_ms, zone),
        disarmed.by
    )
}

/// Returns the line of the status for a change that waits for its confirmation.
pub(crate) fn trial_notice(status: &StatusReply, zone: &TimeZone) -> Option<String> {
    let trial = status.state.trial.as_ref()?;
    let (version, time) = (trial.version, time::sortable(trial.until_ms, zone));
    Some(if status.now_ms <= trial.until_ms {
        format!("version {version} is taken back at {time}, unless you run `crm confirm`")
    } else {
        format!("version {version} should have been taken back at {time}: see the log of crmd")
    })
}

impl<'a> Tree<'a> {
    /// Returns every primitive in it.
    pub fn prims(&self) -> std::slice::Iter<'_, Prim<'a>> {
        match self {
            Self::Prim(p) => std::slice::from_ref(p).iter(),
            Self::Group(g) => g.members.iter(),
            Self::Clone(c) => c.members.iter(),
        }
    }

    /// Returns its id.
    pub fn id(&self) -> &str {
        match self {
            Self::Prim(p) => &p.primitive.id,
            Self::Group(g) => g.id,
            Self::Clone(c) => &c.clone.id,
        }
    }
}

impl CloneRow<'_> {
    /// Returns the nodes on which every member is active, with the lowest of the members' roles.
    pub fn whole(&self) -> Vec<(String, Role)> {
        let Some((first, rest)) = self.members.split_first() else { return Vec::new() };
        let mut out = Vec::new();
        for (node, role) in &first.active {
            let others: Option<Vec<Role>> = rest.iter().map(|p| p.role_on(node)).collect();
            if let Some(others) = others {
                out.push((node.clone(), others.into_iter().fold(*role, Role::min)));
            }
        }
        out
    }

    /// Returns the nodes on which any member is active.
    pub fn touched(&self) -> BTreeSet<&str> {
        self.members.iter().flat_map(|p| p.active.iter().map(|(n, _)| n.as_str())).collect()
    }
}

impl Prim<'_> {
    /// Returns the nodes on which it is known to work, with its role there.
    pub fn serving(&self) -> impl Iterator<Item = &(String, Role)> {
        let works = |node: &String| !self.unsure.contains_key(node) && !self.failed.contains(node);
        self.active.iter().filter(move |(node, _)| works(node))
    }

    /// Returns the word for its state on a node on which it is active in this role.
    pub fn state_word(&self, node: &str, role: Role) -> &'static str {
        match self.unsure.get(node) {
            Some(NodeState::Unclean) => "UNCLEAN",
            Some(_) => "UNKNOWN",
            None => role_word(role),
        }
    }

    /// Returns its role on a node, if it is active there.
    pub fn role_on(&self, node: &str) -> Option<Role> {
        self.active.iter().find(|(n, _)| n == node).map(|(_, role)| *role)
    }
}

/// Returns Pacemaker's name of a role.
pub const fn role_word(role: Role) -> &'static str {
    match role {
        Role::Stopped => "Stopped",
        Role::Started => "Started",
        Role::Unpromoted => "Unpromoted",
        Role::Promoted => "Promoted",
    }
}

/// Returns Pacemaker's text for an OCF exit code.
pub const fn rc_word(code: i32) -> &'static str {
    match code {
        0 => "ok",
        1 => "error",
        2 => "invalid parameter",
        3 => "unimplemented feature",
        4 => "insufficient privileges",
        5 => "not installed",
        6 => "not configured",
        7 => "not running",
        8 => "promoted",
        9 => "promoted (failed)",
        190 => "degraded",
        191 => "promoted (degraded)",
        _ => "unknown",
    }
}

/// Returns Pacemaker's text for how an operation ended.
pub const fn exec_word(status: ExecStatus) -> &'static str {
    match status {
        ExecStatus::Complete => "complete",
        ExecStatus::Timeout => "Timed Out",
        ExecStatus::NotInstalled => "Not installed",
        ExecStatus::Cancelled => "Cancelled",
    }
}

/// Returns all nodes that can run resources.
fn node_kinds(cib: &Cib) -> BTreeMap<String, NodeKind> {
    let kind = |word| if word == "remote" { NodeKind::Remote } else { NodeKind::Guest };
    let remotes = cib.remote_nodes().into_iter().map(|(name, word)| (name, kind(word)));
    cib.nodes.iter().map(|node| (node.name.clone(), NodeKind::Member)).chain(remotes).collect()
}

/// What is looked up for every resource. A search for each would take quadratic time.
struct Index<'a> {
    reply: &'a StatusReply,
    kinds: BTreeMap<String, NodeKind>,
    /// By primitive id.
    placements: BTreeMap<&'a str, Vec<&'a Placement>>,
    /// The nodes with a failure that is not cleared, by primitive id and by `ID:NUMBER`.
    failed: BTreeMap<&'a str, BTreeSet<String>>,
}

impl<'a> Index<'a> {
    fn new(reply: &'a StatusReply) -> Self {
        let mut placements: BTreeMap<&str, Vec<&Placement>> = BTreeMap::new();
        for placement in &reply.plan.placements {
            placements.entry(&placement.instance.resource).or_default().push(placement);
        }
        let mut failed: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for (node, status) in &reply.state.status.nodes {
            for (key, _) in status.resources.iter().filter(|(_, h)| h.failure.is_some()) {
                for id in [key, split_key(key).0] {
                    failed.entry(id).or_default().insert(node.clone());
                }
            }
        }
        Self { reply, kinds: node_kinds(&reply.state.cib), placements, failed }
    }

    /// Returns the state of a node. `used`: a resource is active there.
    fn state(&self, name: &str, used: bool) -> NodeState {
        let seen = self.reply.nodes.get(name).map(|line| (line.alive, line.online));
        let view = self.reply.situation.as_ref().and_then(|s| s.nodes.get(name)).copied();
        let member = self.kinds.get(name).is_none_or(|kind| *kind == NodeKind::Member);
        match (seen, view) {
            (Some((true, true)), _) | (None, Some(NodeView::ONLINE)) => NodeState::Online,
            (Some((true, false)), _) => NodeState::Pending,
            (None, Some(NodeView::PENDING)) if !member => NodeState::Unclean,
            (Some((false, true)), _) | (_, Some(NodeView::LOST)) => NodeState::Unclean,
            (_, Some(NodeView::PENDING)) if used => NodeState::Unclean,
            _ => NodeState::Offline,
        }
    }
}

fn node_rows(index: &Index<'_>, running: &BTreeMap<&str, usize>) -> Vec<NodeRow> {
    let (reply, mut kinds) = (index.reply, index.kinds.clone());
    let cib = &reply.state.cib;
    kinds.extend(reply.nodes.keys().map(|name| (name.clone(), NodeKind::Member)));
    let row = |(name, kind): (String, NodeKind)| {
        let flag = |key| cib.node(&name).and_then(|n| n.attributes.flag(key)).unwrap_or(false);
        NodeRow {
            id: cib.node(&name).map_or(0, |n| n.id),
            state: index.state(&name, running.contains_key(name.as_str())),
            standby: flag("standby") || reply.nodes.get(&name).is_some_and(|n| n.standby),
            maintenance: flag("maintenance"),
            leader: reply.leader.as_ref() == Some(&name),
            running: running.get(name.as_str()).copied().unwrap_or(0),
            kind,
            name,
        }
    };
    kinds.into_iter().map(row).collect()
}

fn tree<'a>(index: &Index<'a>, resource: &'a Resource) -> Tree<'a> {
    match resource {
        Resource::Primitive(p) => Tree::Prim(prim(index, p, &[&p.meta], false)),
        Resource::Group(g) => Tree::Group(GroupRow {
            bundle: None,
            id: &g.id,
            flags: flags(index.reply, &[&g.meta]),
            members: g.members.iter().map(|p| prim(index, p, &[&p.meta, &g.meta], false)).collect(),
        }),
        Resource::Bundle(b) => Tree::Group(bundle(index, b)),
        Resource::Clone(c) => {
            let promotable = c.promotable();
            let mut members = Vec::new();
            let mut child: &'a Resource = &c.child;
            while let Resource::Clone(inner) = child {
                child = &inner.child;
            }
            match child {
                Resource::Primitive(p) => {
                    members.push(prim(index, p, &[&p.meta, &c.meta], promotable));
                }
                Resource::Group(g) => members.extend(
                    g.members
                        .iter()
                        .map(|p| prim(index, p, &[&p.meta, &g.meta, &c.meta], promotable)),
                ),
                // The loop above has unpacked nested clones, and a clone cannot contain a bundle.
                Resource::Clone(_) | Resource::Bundle(_) => {}
            }
            let nodes = index.kinds.len();
            let max = c.meta.get("clone-max").and_then(|v| v.parse().ok()).unwrap_or(nodes);
            let per_node =
                c.meta.get("clone-node-max").and_then(|v| v.parse().ok()).unwrap_or(1_usize);
            let instances = max.min(nodes.max(1).saturating_mul(per_node));
            let unique =
                members.iter().any(|m| index.reply.state.cib.is_globally_unique(&m.primitive.id));
            let instance = |number| {
                let one = |m: &Prim<'a>| {
                    let id = format!("{}:{number}", m.primitive.id);
                    let primitive = Cow::Owned(Primitive { id, ..Primitive::clone(&m.primitive) });
                    Prim {
                        flags: m.flags,
                        target_role: m.target_role,
                        ..row(index, primitive, &[], promotable)
                    }
                };
                members.iter().map(one).collect()
            };
            let numbered = (0..if unique { instances } else { 0 }).map(instance).collect();
            Tree::Clone(CloneRow {
                clone: c,
                flags: flags(index.reply, &[&c.meta]),
                members,
                instances,
                numbered,
            })
        }
    }
}

fn bundle<'a>(index: &Index<'a>, bundle: &'a Bundle) -> GroupRow<'a> {
    let (meta, parts) = (&bundle.meta, Parts::of(bundle));
    let inside = bundle.child.iter().map(|p| prim(index, p, &[&p.meta, meta], bundle.promotable()));
    let around = parts.primitives().map(|p| row(index, Cow::Owned(p.clone()), &[meta], false));
    let members = around.chain(inside).collect();
    GroupRow { bundle: Some(bundle), id: &bundle.id, flags: flags(index.reply, &[meta]), members }
}

fn prim<'a>(
    index: &Index<'a>,
    primitive: &'a Primitive,
    chain: &[&'a NvSet],
    promotable: bool,
) -> Prim<'a> {
    row(index, Cow::Borrowed(primitive), chain, promotable)
}

fn row<'a>(
    index: &Index<'a>,
    primitive: Cow<'a, Primitive>,
    chain: &[&'a NvSet],
    promotable: bool,
) -> Prim<'a> {
    let mut active = active_on(index, &primitive.id);
    for (_, role) in &mut active {
        if promotable && *role == Role::Started {
            *role = Role::Unpromoted;
        }
    }
    let states = active.iter().map(|(node, _)| (node, index.state(node, true)));
    let unsure =
        states.filter(|(_, state)| matches!(state, NodeState::Unclean | NodeState::Pending));
    Prim {
        unsure: unsure.map(|(node, state)| (node.clone(), state)).collect(),
        failed: index.failed.get(primitive.id.as_str()).cloned().unwrap_or_default(),
        primitive,
        active,
        flags: flags(index.reply, chain),
        target_role: lookup(index.reply, chain, "target-role"),
        orphaned: false,
    }
}

/// Returns where a primitive is active, according to the plan. Without a plan the histories of the
/// available nodes are used.
fn active_on(index: &Index<'_>, id: &str) -> Vec<(String, Role)> {
    let mut out: BTreeMap<String, Role> = BTreeMap::new();
    let mut planned = false;
    let (resource, number) = split_key(id);
    let (reply, instances) = (index.reply, index.placements.get(resource).into_iter().flatten());
    for placement in instances.filter(|p| number.is_none_or(|n| n == p.instance.number)) {
        planned = true;
        for (node, role) in &placement.now {
            let best = out.entry(node.clone()).or_insert(*role);
            *best = (*best).max(*role);
        }
    }
    if !planned {
        for (node, status) in &reply.state.status.nodes {
            let there = reply.nodes.get(node).is_some_and(|n| n.online || n.alive);
            let role = status.resources.get(id).and_then(|h| h.role);
            if let (true, Some(role)) = (there, role) {
                out.insert(node.clone(), role);
            }
        }
    }
    out.into_iter().filter(|(_, role)| *role != Role::Stopped).collect()
}

fn lookup<'a>(reply: &'a StatusReply, chain: &[&'a NvSet], name: &str) -> Option<&'a str> {
    let own = chain.iter().find_map(|set| set.get(name));
    own.or_else(|| reply.state.cib.rsc_defaults.get(name))
}

fn flags(reply: &StatusReply, chain: &[&NvSet]) -> Flags {
    let find = |name: &str| {
        let own = chain.iter().find_map(|set| set.get(name));
        own.or_else(|| reply.state.cib.rsc_defaults.get(name))
    };
    let yes = |name: &str, default| find(name).and_then(parse_bool).unwrap_or(default);
    Flags {
        disabled: find("target-role").is_some_and(|r| r.eq_ignore_ascii_case("stopped")),
        managed: yes("is-managed", true),
        maintenance: yes("maintenance", false),
    }
}

fn threshold<'a>(cib: &'a Cib, primitive: &str) -> &'a str {
    let own = cib.primitive(primitive).and_then(|p| p.meta.get("migration-threshold"));
    own.or_else(|| cib.top_of(primitive).and_then(|r| r.meta().get("migration-threshold")))
        .or_else(|| cib.rsc_defaults.get("migration-threshold"))
        .unwrap_or("1000000")
}
