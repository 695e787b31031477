//! The actions of a plan and the edges between them. An action is created on first use, one for
//! each resource, task, interval and node.
//!
//! Every action starts as optional and possible. Later phases find out whether it is needed (not
//! [`Flag::OPTIONAL`]) or impossible (not [`Flag::RUNNABLE`]): `create` requires the steps of a
//! change of role, `spread` passes this on along the edges, and `graph` keeps the actions that are
//! needed and possible.

use super::link::Link;
use crate::plan::model::{Model, NoQuorum, NodeIx, RscIx};
use crate::plan::{Rule, RuleSet};
use crm_core::cib::Role;
use std::collections::BTreeMap;

/// Index of an action in the table.
pub(crate) type ActIx = usize;
/// Index of an edge in the table.
pub(crate) type EdgeIx = usize;

/// What is done to a resource or a node. Collections have the first eight as points in the order.
/// Primitives have every other one of these (start, stop, promote, demote) as operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Task {
    Start,
    Running,
    Stop,
    Stopped,
    Promote,
    Promoted,
    Demote,
    Demoted,
    /// A probe (interval 0) or a recurring monitor.
    Monitor,
    /// Cancels a recurring monitor.
    Cancel,
    MigrateTo,
    MigrateFrom,
    Reload,
    /// Deletes the history.
    Delete,
    ClearFailures,
    /// Notifies an instance: when, and about which action.
    Notify(Stage, Of),
    Fence,
    /// Gives a fenced node access to its storage again.
    Unfence,
    Shutdown,
    /// A named point in the order.
    Point,
}

/// When instances are notified of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Stage {
    Pre,
    PreDone,
    Post,
    PostDone,
}

/// The action that a notification is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Of {
    Start,
    Running,
    Stop,
    Stopped,
    Promote,
    Promoted,
    Demote,
    Demoted,
    Fence,
}

impl Of {
    pub(crate) const fn task(self) -> Task {
        match self {
            Self::Start => Task::Start,
            Self::Running => Task::Running,
            Self::Stop => Task::Stop,
            Self::Stopped => Task::Stopped,
            Self::Promote => Task::Promote,
            Self::Promoted => Task::Promoted,
            Self::Demote => Task::Demote,
            Self::Demoted => Task::Demoted,
            Self::Fence => Task::Fence,
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "nothing else is told of")]
    pub(crate) const fn about(task: Task) -> Option<Self> {
        Some(match task {
            Task::Start => Self::Start,
            Task::Running => Self::Running,
            Task::Stop => Self::Stop,
            Task::Stopped => Self::Stopped,
            Task::Promote => Self::Promote,
            Task::Promoted => Self::Promoted,
            Task::Demote => Self::Demote,
            Task::Demoted => Self::Demoted,
            Task::Fence => Self::Fence,
            _ => return None,
        })
    }
}

impl Task {
    /// Returns the task that undoes it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "nothing else can be undone")]
    pub(crate) const fn inverse(self) -> Self {
        match self {
            Self::Start => Self::Stop,
            Self::Stop => Self::Start,
            Self::Promote => Self::Demote,
            Self::Demote => Self::Promote,
            other => other,
        }
    }

    /// Returns whether it brings a resource up.
    pub(crate) const fn rises(self) -> bool {
        matches!(self, Self::Start | Self::Promote)
    }

    /// Returns the point that marks its completion for a collection.
    #[expect(clippy::wildcard_enum_match_arm, reason = "nothing else has a completion")]
    pub(crate) const fn completion(self) -> Option<Self> {
        Some(match self {
            Self::Start | Self::Running => Self::Running,
            Self::Stop | Self::Stopped => Self::Stopped,
            Self::Promote | Self::Promoted => Self::Promoted,
            Self::Demote | Self::Demoted => Self::Demoted,
            _ => return None,
        })
    }

    /// Returns the operation of a primitive that this point completes.
    #[expect(clippy::wildcard_enum_match_arm, reason = "everything else stands for itself")]
    pub(crate) const fn operation(self) -> Self {
        match self {
            Self::Running => Self::Start,
            Self::Stopped => Self::Stop,
            Self::Promoted => Self::Promote,
            Self::Demoted => Self::Demote,
            other => other,
        }
    }

    /// Returns its name in operations and keys.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Running => "running",
            Self::Stop => "stop",
            Self::Stopped => "stopped",
            Self::Promote => "promote",
            Self::Promoted => "promoted",
            Self::Demote => "demote",
            Self::Demoted => "demoted",
            Self::Monitor => "monitor",
            Self::Cancel => "cancel",
            Self::MigrateTo => "migrate_to",
            Self::MigrateFrom => "migrate_from",
            Self::Reload => "reload-agent",
            Self::Delete => "delete",
            Self::ClearFailures => "clear_failcount",
            Self::Notify(..) => "notify",
            Self::Fence => "stonith",
            Self::Unfence => "on",
            Self::Shutdown => "do_shutdown",
            Self::Point => "point",
        }
    }

    /// Returns the name of the notifications after fencing, for instances of anonymous clones: they
    /// announce a stop.
    const fn after_fencing(self) -> Option<&'static str> {
        if let Self::Notify(stage, Of::Fence) = self {
            return match stage {
                Stage::Post => Some("post_notify_stop"),
                Stage::PostDone => Some("notified"),
                Stage::Pre | Stage::PreDone => None,
            };
        }
        None
    }

    /// Returns its key without the resource and the interval.
    pub(crate) fn key(self) -> String {
        let Self::Notify(stage, of) = self else { return self.word().to_owned() };
        let stage = match stage {
            Stage::Pre => "pre",
            Stage::PreDone => "confirmed-pre",
            Stage::Post => "post",
            Stage::PostDone => "confirmed-post",
        };
        format!("{stage}_notify_{}", of.task().word())
    }
}

/// The flags of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Flags(u16);

/// One flag of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Flag(u16);

impl Flag {
    /// Not needed (so far).
    pub(crate) const OPTIONAL: Self = Self(1);
    /// Possible (so far).
    pub(crate) const RUNNABLE: Self = Self(2);
    /// It executes nothing: a point in the order.
    pub(crate) const PSEUDO: Self = Self(4);
    /// Part of a live migration.
    pub(crate) const MIGRATABLE: Self = Self(8);
    /// In the graph even if it is not needed.
    pub(crate) const ALWAYS: Self = Self(16);
    /// Possible when enough of its inputs are possible.
    pub(crate) const COUNTS: Self = Self(32);
    /// A recurring monitor that restarts with changed settings.
    pub(crate) const AGAIN: Self = Self(64);
    /// Stops a resource that was left behind by a migration.
    pub(crate) const DANGLING: Self = Self(128);
    /// Needed for a reason that the summary does not show.
    pub(crate) const UNTOLD: Self = Self(256);
}

impl Flags {
    pub(crate) const fn of(optional: bool) -> Self {
        Self(if optional { Flag::OPTIONAL.0 | Flag::RUNNABLE.0 } else { Flag::RUNNABLE.0 })
    }

    /// Returns the initial flags of a collection's action, before those of its members are applied.
    pub(crate) const fn collective() -> Self {
        Self(Flag::OPTIONAL.0 | Flag::RUNNABLE.0 | Flag::PSEUDO.0)
    }

    pub(crate) const fn has(self, flag: Flag) -> bool {
        self.0 & flag.0 != 0
    }

    pub(crate) const fn set(&mut self, flag: Flag) {
        self.0 |= flag.0;
    }

    pub(crate) const fn clear(&mut self, flag: Flag) {
        self.0 &= !flag.0;
    }

    pub(crate) const fn optional(self) -> bool {
        self.has(Flag::OPTIONAL)
    }

    pub(crate) const fn runnable(self) -> bool {
        self.has(Flag::RUNNABLE)
    }

    pub(crate) const fn pseudo(self) -> bool {
        self.has(Flag::PSEUDO)
    }

    pub(crate) const fn migratable(self) -> bool {
        self.has(Flag::MIGRATABLE)
    }
}

/// What a start or promotion requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    Nothing,
    Quorum,
    Fencing,
}

/// Why an action has changed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cause {
    /// That action is needed.
    Needed(ActIx),
    /// That action is impossible.
    Impossible(ActIx),
    /// That action is not part of a live migration.
    Unmigratable(ActIx),
    /// It must run with that resource, which cannot start.
    Colocated(RscIx),
}

/// An action.
#[derive(Debug)]
pub(crate) struct Act {
    pub(crate) rsc: Option<RscIx>,
    pub(crate) task: Task,
    pub(crate) interval_ms: u64,
    pub(crate) node: Option<NodeIx>,
    /// Name of an action that belongs to no resource.
    pub(crate) name: String,
    pub(crate) flags: Flags,
    pub(crate) cause: Option<Cause>,
    pub(crate) needs: Needs,
    /// Number of inputs that must be possible, and the number that are.
    pub(crate) enough: u32,
    pub(crate) found: u32,
    /// Configured operation of the primitive (recurring monitors).
    pub(crate) config: Option<usize>,
    /// The expected exit code.
    pub(crate) expected_rc: i32,
    /// Edges to the actions before it, and to those after it.
    pub(crate) before: Vec<EdgeIx>,
    pub(crate) after: Vec<EdgeIx>,
}

/// `first` before `then`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Edge {
    pub(crate) first: ActIx,
    pub(crate) then: ActIx,
    /// Its current meaning; none when it was found not to apply.
    pub(crate) link: Link,
    /// Its original meaning.
    pub(crate) made: Link,
}

/// All actions, and all orders between them.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) acts: Vec<Act>,
    pub(crate) edges: Vec<Edge>,
    /// Actions by resource, oldest first.
    pub(crate) of: Vec<Vec<ActIx>>,
    /// Actions of no resource, by name.
    pub(crate) named: BTreeMap<String, ActIx>,
    /// Orders that are not bound to actions yet, oldest first.
    pub(crate) orders: Vec<Ordering>,
    /// Edges into actions with very many of them, by the action at the other end.
    dense: BTreeMap<ActIx, BTreeMap<ActIx, Vec<EdgeIx>>>,
    /// An index of the actions of resources that have many.
    many: BTreeMap<RscIx, Many>,
    follow: RuleSet,
}

/// Up to this number, edges and actions are searched one by one; more are looked up in an index.
const SCANNED: usize = 32;

/// Actions of one resource, oldest first.
#[derive(Debug, Default)]
struct Many {
    by_task: BTreeMap<Task, Vec<ActIx>>,
    by_interval: BTreeMap<(Task, u64), Vec<ActIx>>,
}

impl Many {
    fn add(&mut self, act: ActIx, task: Task, interval_ms: u64) {
        self.by_task.entry(task).or_default().push(act);
        self.by_interval.entry((task, interval_ms)).or_default().push(act);
    }
}

impl Table {
    pub(crate) fn new(model: &Model<'_>) -> Self {
        Self {
            acts: Vec::new(),
            edges: Vec::new(),
            of: vec![Vec::new(); model.rscs.len()],
            named: BTreeMap::new(),
            orders: Vec::new(),
            dense: BTreeMap::new(),
            many: BTreeMap::new(),
            follow: model.props.follow,
        }
    }

    fn push(&mut self, rsc: Option<RscIx>, task: Task, optional: bool) -> ActIx {
        self.acts.push(Act {
            rsc,
            task,
            interval_ms: 0,
            node: None,
            name: String::new(),
            flags: Flags::of(optional),
            cause: None,
            needs: Needs::Nothing,
            enough: 0,
            found: 0,
            config: None,
            expected_rc: 0,
            before: Vec::new(),
            after: Vec::new(),
        });
        self.acts.len() - 1
    }

    pub(crate) fn flags(&self, act: ActIx) -> Flags {
        self.acts[act].flags
    }

    pub(crate) fn set(&mut self, act: ActIx, flag: Flag) {
        self.acts[act].flags.set(flag);
    }

    pub(crate) fn clear(&mut self, act: ActIx, flag: Flag) {
        self.acts[act].flags.clear(flag);
    }

    /// Returns whether it is needed and possible.
    pub(crate) fn happens(&self, act: ActIx) -> bool {
        let flags = self.flags(act);
        !flags.optional() && flags.runnable()
    }

    /// Returns the newest action of a resource with this task; with a node, the one there.
    pub(crate) fn find(&self, rsc: RscIx, task: Task, node: Option<NodeIx>) -> Option<ActIx> {
        let fits = |a: &&ActIx| {
            let act = &self.acts[**a];
            act.task == task && (node.is_none() || act.node == node)
        };
        self.with_task(rsc, task).iter().rev().find(fits).copied()
    }

    /// Returns all one-shot actions of a resource with this task.
    pub(crate) fn all(&self, rsc: RscIx, task: Task) -> Vec<ActIx> {
        let fits = |a: &&ActIx| self.acts[**a].task == task && self.acts[**a].interval_ms == 0;
        self.with_interval(rsc, task, 0).iter().filter(fits).copied().collect()
    }

    /// Returns the same on one node.
    pub(crate) fn all_on(&self, rsc: RscIx, task: Task, node: NodeIx) -> Vec<ActIx> {
        let mut out = self.all(rsc, task);
        out.retain(|a| self.acts[*a].node == Some(node));
        out
    }

    /// Returns the recurring monitor with this interval on a node.
    pub(crate) fn recurring(&self, rsc: RscIx, interval_ms: u64, node: NodeIx) -> Option<ActIx> {
        let fits = |a: &&ActIx| {
            let act = &self.acts[**a];
            act.task == Task::Monitor && act.interval_ms == interval_ms && act.node == Some(node)
        };
        self.with_interval(rsc, Task::Monitor, interval_ms).iter().find(fits).copied()
    }

    /// Returns the actions of a resource that may have this task. Without an index these are all of
    /// its actions.
    fn with_task(&self, rsc: RscIx, task: Task) -> &[ActIx] {
        match self.many.get(&rsc).filter(|_| self.of[rsc].len() > SCANNED) {
            Some(many) => many.by_task.get(&task).map_or(&[], Vec::as_slice),
            None => &self.of[rsc],
        }
    }

    /// Returns the same for a task with an interval.
    fn with_interval(&self, rsc: RscIx, task: Task, interval_ms: u64) -> &[ActIx] {
        match self.many.get(&rsc).filter(|_| self.of[rsc].len() > SCANNED) {
            Some(many) => many.by_interval.get(&(task, interval_ms)).map_or(&[], Vec::as_slice),
            None => &self.of[rsc],
        }
    }

    /// Adds an action to those of a resource.
    fn belongs(&mut self, rsc: RscIx, act: ActIx) {
        self.of[rsc].push(act);
        let count = self.of[rsc].len();
        if count <= SCANNED {
            return;
        }
        let acts = &self.acts;
        let many = self.many.entry(rsc).or_default();
        let new = if count == SCANNED + 1 { &self.of[rsc][..] } else { &[act] };
        for act in new {
            many.add(*act, acts[*act].task, acts[*act].interval_ms);
        }
    }

    /// Returns the one-shot action of a resource on a node. Creates it if necessary, and marks it
    /// as needed when `optional` is false.
    pub(crate) fn make(
        &mut self,
        model: &mut Model<'_>,
        rsc: RscIx,
        task: Task,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActIx {
        self.make_every(model, (rsc, task, 0), node, optional)
    }

    /// Does the same as [`Self::make`] for an action with an interval.
    pub(crate) fn make_every(
        &mut self,
        model: &mut Model<'_>,
        (rsc, task, interval_ms): (RscIx, Task, u64),
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActIx {
        let fits = |a: &&ActIx| {
            let act = &self.acts[**a];
            act.task == task
                && act.interval_ms == interval_ms
                && (node.is_none() || act.node.is_none() || act.node == node)
        };
        let act = match self.with_interval(rsc, task, interval_ms).iter().find(fits).copied() {
            Some(act) => {
                if self.acts[act].node.is_none() {
                    self.acts[act].node = node;
                }
                act
            }
            None => {
                let act = self.push(Some(rsc), task, optional);
                self.acts[act].interval_ms = interval_ms;
                self.acts[act].node = node;
                self.acts[act].needs = needs(model, rsc, task);
                self.belongs(rsc, act);
                act
            }
        };
        let shot = node.is_some() && interval_ms == 0;
        if shot && !model.movable(rsc) {
            self.set(act, Flag::OPTIONAL);
        } else if !optional {
            self.clear(act, Flag::OPTIONAL);
        }
        if self.possible(model, act) {
            self.set(act, Flag::RUNNABLE);
        } else {
            self.clear(act, Flag::RUNNABLE);
        }
        act
    }

    /// Makes a point in the order of a collection's own actions.
    pub(crate) fn point(
        &mut self,
        model: &mut Model<'_>,
        rsc: RscIx,
        task: Task,
        optional: bool,
        runnable: bool,
    ) -> ActIx {
        let act = self.make(model, rsc, task, None, optional);
        self.set(act, Flag::PSEUDO);
        if runnable {
            self.set(act, Flag::RUNNABLE);
        }
        act
    }

    /// Returns an action of no resource, and creates it if necessary.
    pub(crate) fn named(&mut self, name: &str, task: Task, node: Option<NodeIx>) -> ActIx {
        if let Some(act) = self.named.get(name) {
            return *act;
        }
        let act = self.push(None, task, true);
        self.acts[act].node = node;
        name.clone_into(&mut self.acts[act].name);
        if task == Task::Point {
            self.set(act, Flag::PSEUDO);
        }
        self.named.insert(name.to_owned(), act);
        act
    }

    /// Returns whether it is possible on its node.
    fn possible(&self, model: &mut Model<'_>, act: ActIx) -> bool {
        let entry = &self.acts[act];
        let Some(rsc) = entry.rsc else { return true };
        if entry.flags.pseudo() {
            return entry.flags.runnable();
        }
        let Some(node) = entry.node else { return false };
        let guest = model.nodes[node].kind.container().is_some() && !model.nodes[node].reset;
        if !model.nodes[node].online && !guest {
            let unclean = model.unclean(node);
            let stop = entry.task == Task::Stop && model.movable(rsc);
            if stop && !unclean && model.predicts() {
                model.nodes[node].fence = Some("stop is unrunnable".to_owned());
            }
            return false;
        }
        if model.nodes[node].pending {
            return false;
        }
        let frozen =
            !model.quorate && model.props.no_quorum == NoQuorum::Freeze && model.predicts();
        match entry.needs {
            Needs::Nothing => true,
            // With `freeze`, an action that quorum allows stays as it was: possible or not.
            Needs::Quorum | Needs::Fencing if frozen && allowed_by_quorum(model, rsc) => {
                entry.flags.runnable()
            }
            Needs::Quorum | Needs::Fencing if allowed_by_quorum(model, rsc) => true,
            Needs::Quorum | Needs::Fencing => {
                if entry.flags.runnable() {
                    model.because(rsc, Some(node), "no-quorum", "no quorum".to_owned());
                }
                false
            }
        }
    }

    /// Adds an edge between two actions. Returns whether it is new.
    pub(crate) fn bind(&mut self, first: ActIx, then: ActIx, link: Link) -> bool {
        if first == then || link.is_none() {
            return false;
        }
        let mut link = link;
        self.index(first, then);
        for edge in self.candidates(first, then) {
            let edge = &self.edges[*edge];
            if edge.first != first || edge.then != then {
                continue;
            }
            if self.follow.has(Rule::FirstOrderCounts) && edge.made.resembles(link) {
                return false;
            }
            link = link.without(edge.made);
        }
        if link.is_none() {
            return false;
        }
        let edge = self.edges.len();
        self.edges.push(Edge { first, then, link, made: link });
        self.acts[first].after.push(edge);
        self.acts[then].before.push(edge);
        if let Some(by_first) = self.dense.get_mut(&then) {
            by_first.entry(first).or_default().push(edge);
        }
        true
    }

    fn few(&self, first: ActIx, then: ActIx) -> bool {
        self.acts[first].after.len().min(self.acts[then].before.len()) <= SCANNED
    }

    /// Makes an index of the edges between two actions, if there are many to search.
    fn index(&mut self, first: ActIx, then: ActIx) {
        if self.few(first, then) || self.dense.contains_key(&then) {
            return;
        }
        let mut by_first: BTreeMap<ActIx, Vec<EdgeIx>> = BTreeMap::new();
        for edge in &self.acts[then].before {
            by_first.entry(self.edges[*edge].first).or_default().push(*edge);
        }
        self.dense.insert(then, by_first);
    }

    /// Returns a list of edges that contains those between two actions.
    fn candidates(&self, first: ActIx, then: ActIx) -> &[EdgeIx] {
        let (out, into) = (&self.acts[first].after, &self.acts[then].before);
        match self.dense.get(&then).filter(|_| !self.few(first, then)) {
            Some(by_first) => by_first.get(&first).map_or(&[], Vec::as_slice),
            None if out.len() < into.len() => out,
            None => into,
        }
    }

    /// Returns the key of an action: resource, task and interval.
    pub(crate) fn key(&self, model: &Model<'_>, act: ActIx) -> String {
        let entry = &self.acts[act];
        match entry.rsc {
            Some(r) => {
                let alike = model.rscs[r].clone.is_some() && !model.unique(r);
                if let Some(end) = entry.task.after_fencing().filter(|_| alike) {
                    return format!("{}_{end}_0", model.rscs[r].id);
                }
                format!("{}_{}_{}", model.label(r), entry.task.key(), entry.interval_ms)
            }
            None => entry.name.clone(),
        }
    }
}

/// Returns what a start or promotion of a resource requires.
fn needs(model: &Model<'_>, rsc: RscIx, task: Task) -> Needs {
    if !task.rises() {
        return Needs::Nothing;
    }
    if model.needs_fencing(rsc) {
        Needs::Fencing
    } else if model.rscs[rsc].meta.needs_quorum {
        Needs::Quorum
    } else {
        Needs::Nothing
    }
}

/// Returns whether the resource may still be started or promoted. Without quorum `no-quorum-policy`
/// decides.
fn allowed_by_quorum(model: &mut Model<'_>, rsc: RscIx) -> bool {
    if model.quorate || !model.predicts() {
        return true;
    }
    let role = model.role(rsc);
    match model.props.no_quorum {
        NoQuorum::Ignore => true,
        NoQuorum::Stop | NoQuorum::Suicide => false,
        NoQuorum::Freeze => model.is_active(rsc) && model.rscs[rsc].next_role <= role,
        NoQuorum::Demote if matches!(role, Role::Promoted | Role::Unpromoted) => {
            let next = &mut model.rscs[rsc].next_role;
            *next = (*next).min(Role::Unpromoted);
            true
        }
        NoQuorum::Demote => false,
    }
}

impl Model<'_> {
    /// Returns the current role of a resource; for a collection the highest among its members.
    pub(crate) fn role(&self, rsc: RscIx) -> Role {
        let roles = |r: RscIx| self.rscs[r].active.iter().map(|a| a.role).max();
        let best = if self.rscs[rsc].children.is_empty() {
            roles(rsc)
        } else {
            self.leaves(rsc).into_iter().filter_map(roles).max()
        };
        best.unwrap_or(Role::Stopped)
    }

    /// Returns whether the node must be fenced.
    pub(crate) fn unclean(&self, node: NodeIx) -> bool {
        !self.nodes[node].clean || self.nodes[node].fence.is_some()
    }

    /// Returns whether it is a fence device.
    pub(crate) fn fences(&self, rsc: RscIx) -> bool {
        self.rscs[rsc].agent.is_some_and(|a| a.class == "stonith")
    }

    /// Returns whether it may start only after the fencing of all nodes that need it.
    pub(crate) fn needs_fencing(&self, rsc: RscIx) -> bool {
        self.rscs[rsc].meta.needs_fencing && !self.fences(rsc)
    }

    /// Returns whether `above` contains `rsc`, at any depth.
    pub(crate) fn is_inside(&self, rsc: RscIx, above: RscIx) -> bool {
        let mut at = self.rscs[rsc].parent;
        while let Some(parent) = at {
            if parent == above {
                return true;
            }
            at = self.rscs[parent].parent;
        }
        false
    }

    /// Returns the single node where a resource will be (or, with `current`, is).
    pub(crate) fn location(&self, rsc: RscIx, current: bool) -> Option<NodeIx> {
        if self.rscs[rsc].children.is_empty() {
            let r = &self.rscs[rsc];
            return if current { r.sole_active().map(|s| s.node) } else { r.assigned };
        }
        let mut found = None;
        for leaf in self.leaves(rsc) {
            let r = &self.rscs[leaf];
            let nodes: Vec<NodeIx> = if current {
                r.active.iter().map(|a| a.node).collect()
            } else {
                r.assigned.into_iter().collect()
            };
            for node in nodes {
                if found.is_some_and(|f| f != node) {
                    return None;
                }
                found = Some(node);
            }
        }
        found
    }
}

/// An end of an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// This action.
    Act(ActIx),
    /// All actions that the resource will have with this task.
    Op(RscIx, Task),
}

/// An order that is not yet bound to actions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ordering {
    pub(crate) first: End,
    pub(crate) then: End,
    pub(crate) link: Link,
}

/// Returns the actions of a resource with a task that are needed on some node.
pub(crate) fn needed(table: &Table, r: RscIx, task: Task) -> Vec<ActIx> {
    let mut out = table.all(r, task);
    out.retain(|a| !table.flags(*a).optional() && table.acts[*a].node.is_some());
    out
}

/// Returns whether a reload is planned that was not cancelled.
pub(crate) fn reloads(table: &Table, r: RscIx) -> bool {
    table.all(r, Task::Reload).iter().any(|a| {
        let flags = table.flags(*a);
        !flags.has(Flag::OPTIONAL)
    })
}
