//! The controller of a node decides what the node does next. It is a state machine without input or
//! output of its own: `crmd` passes it events and the time, and carries out its effects.
//!
//! It decides the node's mode (lead, follow, continue alone, stop) and runs transitions when it
//! may. It runs the node's own operations, one at a time per resource. It allows the promotion of a
//! replicated volume only if the in-sync record permits it.
//!
//! # What always holds
//!
//! The promise: a resource is not started while it may still run on another node.
//!
//! 1. **One node plans for the cluster** (`lead.rs`): raft's leader, or the survivor of two nodes.
//!    A node without a quorum plans only for itself. [`crm_quorum::mode`] decides which applies. An
//!    order carries the term and the number of its plan. A node that has seen a newer plan refuses
//!    it (`own.rs`), or a late order of a former leader could undo the work of the present one.
//! 2. **Silent does not mean stopped** (`view.rs`). The resources of a silent node count as running
//!    until its fencing is confirmed (`fences.rs`, `watchdog.rs`). Otherwise a cut cable would
//!    start a second copy. An operator who turns fencing off gives this rule up.
//! 3. **A status counts only in its session.** A node begins a new *session* when its daemon starts
//!    and when it loses the quorum, because the log then misses what happens there. Its heartbeats
//!    carry the number. Until the log has a whole status of that session, the node is pending, and
//!    none of its resources is taken over (`absence.rs` limits this wait). Orders and results of
//!    another session are refused. Otherwise a plan would rest on a status that is out of date.
//! 4. **A node that was overtaken stops first** (`is_overtaken`). If the others have started what
//!    still runs here, it stops that before it publishes its status. Otherwise the planner would
//!    see the resource twice, and stop the healthy copy too.
//! 5. **Only a replica with every acknowledged write is promoted** (`volumes.rs`).
//!
//! An event only updates facts. Then `settle` derives all that is due from the whole state, so a
//! step that could not be taken is tried again after the next event.
//!
//! # An example
//!
//! Alpha leads three nodes. Beta runs a database, and its network fails.
//!
//! | step | alpha | beta |
//! |---|---|---|
//! | 1 | no heartbeats: beta is lost, and the plan fences it first | no quorum: a new session |
//! | 2 | [`Effect::Fence`]; the database is not started | follows `no-quorum-policy` |
//! | 3 | [`Event::FenceAnswered`]: beta is gone, and the log records that | is off |
//! | 4 | orders the start on the third node | boots with a new session |
//! | 5 | hears beta: it is pending | publishes its status |
//! | 6 | beta is online: orders probes there | reports the database as stopped |
//!
//! If the fencing fails, it is tried again, and the database stays down.

mod absence;
mod checkpoints;
mod fencer;
mod fences;
mod lead;
mod local_volumes;
mod own;
mod relief;
mod remotes;
mod view;
mod volumes;
mod votes;
mod watchdog;

use absence::Absences;
use checkpoints::Checkpoints;
use crm_core::cib::{Resource, Role};
use crm_core::fencing::{Abilities, Answer, Record, Task};
use crm_core::status::{NodeStatus, NodeView, OpResult, ResourceHistory, Token};
use crm_core::store::{Command, FenceRequest, State, VolumeRecord};
use crm_policy::plan::{ActionKind, OpSpec, Plan};
use crm_quorum::mode::{Decider, Facts, Reason, Superseded};
use crm_quorum::takeover::Service;
use fences::Fences;
use lead::Lead;
use own::Own;
use relief::Relief;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use volumes::Volumes;
use watchdog::Guard;

pub use absence::{PENDING_MS, STOPPED_MS};
pub use crm_quorum::mode::{Mode, QUORUM_GRACE_MS, START_GRACE_MS};
pub use local_volumes::LocalVolumes;
pub use volumes::VolumeSeen;
pub use votes::Votes;
pub use watchdog::{CONDEMNED, Feed, PROMISE};

/// Pause after a transition that failed or was refused, in milliseconds.
pub const RETRY_MS: u64 = 250;

/// Longest time between two plans when nothing has changed, in milliseconds. Time alone can change
/// a plan, because failures expire.
pub const RECHECK_MS: u64 = 15_000;

/// A peer as heartbeats show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Peer {
    /// Heartbeats arrive.
    pub alive: bool,
    /// Session of its daemon, as that daemon gave it in [`Effect::SetSession`].
    pub session: u64,
}

/// The state of consensus, as reported by membership.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is one independent fact")]
pub struct Leadership {
    /// Who leads, if known.
    pub leader: Option<String>,
    /// Raft term.
    pub term: u64,
    /// A majority was heard recently.
    pub quorate: bool,
    /// This node leads.
    pub me_leader: bool,
    /// Members that vote now. After a takeover (ADR-0010) this is one of two members.
    pub voters: BTreeSet<String>,
    /// The others continued without this node: it stops its resources, whatever `no-quorum-policy`
    /// says.
    pub stale: bool,
    /// What the takeover of ADR-0010 allows this node.
    pub service: Service,
    /// This node has been in a quorum since it booted.
    pub since_boot: bool,
}

/// An input to the controller.
#[derive(Debug)]
pub enum Event {
    /// The replicated state changed.
    State(Arc<State>),
    /// Consensus changed.
    Leadership(Leadership),
    /// Heartbeats changed.
    Peers(BTreeMap<String, Peer>),
    /// Nodes whose data plane is connected to ours. They are alive, even if their daemon is not.
    DataPeers(BTreeSet<String>),
    /// A volume of this node changed.
    Volume(VolumeSeen),
    /// A primary here lost these peers. Its writes wait until it may continue without them.
    MayDrop {
        /// Volume.
        volume: String,
        /// Peers.
        peers: BTreeSet<String>,
    },
    /// These peers have every acknowledged write again.
    Resynced {
        /// Volume.
        volume: String,
        /// Peers.
        peers: BTreeSet<String>,
    },
    /// An operation of this node ended.
    OpEnded {
        /// Number of the call.
        call_id: u64,
        /// The result.
        result: Box<OpResult>,
    },
    /// The connection from this member to a remote or guest node broke.
    RemoteLost {
        /// That node.
        node: String,
    },
    /// A planner orders an operation. Answered by [`Effect::AnswerOrder`].
    Ordered {
        /// Identifies the answer.
        reply: u64,
        /// Session it was meant for.
        session: u64,
        /// The token to include in the report.
        token: Token,
        /// The operation.
        work: ActionKind,
    },
    /// A node answered our order.
    OrderAnswered {
        /// Token of the order.
        token: Token,
        /// The node accepted the order.
        accepted: bool,
    },
    /// The oldest proposal was settled: applied, or outdated.
    Proposed,
    /// The oldest proposal was settled: the log refused it.
    Refused,
    /// An agent (or the operator) sets a transient attribute of this node.
    SetAttr {
        /// Name.
        name: String,
        /// Value; `None` removes.
        value: Option<String>,
    },
    /// What the fence agents of the configured devices can do.
    FenceAgents(BTreeMap<String, Abilities>),
    /// An attempt to fence has ended.
    FenceAnswered {
        /// Number of the call.
        call: u64,
        /// The result.
        answer: Answer,
    },
    /// An operator on this node wants a node fenced, or confirms that it is off.
    FencingAsked(FenceRequest),
    /// This node's watchdog is armed. It has fired at the latest this many milliseconds after the
    /// end of its lease ([`Controller::feeding`]). `None`: it is not armed any more.
    Watchdog(Option<u64>),
    /// Service quorum changed; `None` while no option of it is set.
    Votes(Option<Votes>),
    /// The others removed this node from the cluster, so it stops its resources. The text explains
    /// this to the operator.
    Expelled(String),
    /// Time passed.
    Tick,
}

/// An action for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Propose this command to the log. Proposals are made in order, one after another, and each is
    /// retried until it is settled. Then report [`Event::Proposed`] or [`Event::Refused`].
    Propose(Box<Command>),
    /// Drop all queued proposals (their content is in the status that will be published).
    ForgetProposals,
    /// Put this session into our heartbeats. While the log lacks it, its highest bits tell the
    /// other nodes what runs here.
    SetSession(u64),
    /// Hand the leadership over to another node.
    HandOver {
        /// That node.
        to: String,
        /// The reason, for the log.
        why: String,
    },
    /// Send an order. Answered by [`Event::OrderAnswered`].
    Order {
        /// The member that receives it. For a remote node, that is the one connected to it.
        node: String,
        /// Session it is meant for.
        session: u64,
        /// Token of the order.
        token: Token,
        /// The operation.
        work: ActionKind,
    },
    /// Answer an order that came in.
    AnswerOrder {
        /// Identifies the order.
        reply: u64,
        /// Accepted, or why not.
        result: Result<(), String>,
    },
    /// Run an operation here, or on the remote node that it names. Answered by [`Event::OpEnded`].
    Run {
        /// Identifies the answer.
        call_id: u64,
        /// The operation.
        spec: Box<OpSpec>,
    },
    /// Store these records on this node's disk, in place of the earlier ones. They must be durable
    /// before any later effect is carried out: if this node continued alone, they are newer than
    /// the log (ADR-0004).
    KeepRecords(BTreeMap<String, VolumeRecord>),
    /// Tell the data plane that it may continue without these peers.
    DropPeers {
        /// Volume.
        volume: String,
        /// Peers.
        peers: BTreeSet<String>,
        /// Epoch of the record that says so.
        epoch: u64,
    },
    /// Tell the data plane that the replica here holds the data of a volume.
    BeginVolume {
        /// Volume.
        volume: String,
    },
    /// Tell the data plane that the log has recorded that the disk of a volume failed here.
    VolumeRecorded {
        /// Volume.
        volume: String,
    },
    /// Tell the data plane to fail the requests to a volume until it is demoted. Either other nodes
    /// continued without the replica here, or the users of the volume must stop while it cannot be
    /// written.
    ExcludeVolume {
        /// Volume.
        volume: String,
    },
    /// Have `node` run a fence agent. Answered by [`Event::FenceAnswered`].
    Fence {
        /// Identifies the answer.
        call: u64,
        /// The node that runs it.
        node: String,
        /// The device and the request to it.
        task: Task,
        /// Time limit in milliseconds.
        limit_ms: u64,
    },
    /// Kill the agent, because its result is no longer needed.
    CancelFence {
        /// Number of the call.
        call: u64,
        /// The node that runs it.
        node: String,
    },
    /// Fencing has ended. Write the record to the journal and, if `off` is set, report it to
    /// membership (ADR-0010).
    Fenced {
        /// The result.
        record: Box<Record>,
        /// The node is known to have been powered off or reset, not only cut off from storage.
        off: bool,
    },
    /// Fence this node itself. This cannot be undone. The watchdog is no longer fed
    /// ([`Controller::feeding`]). Without a watchdog the node reboots, where that is allowed.
    Suicide {
        /// Why.
        why: String,
    },
    /// The other nodes continued without this one, and it has stopped everything.
    Yielded,
}

/// The initial values of a controller.
#[derive(Debug, Clone)]
pub struct Start {
    /// This node's name.
    pub me: String,
    /// First session: larger than any earlier one of this node (e.g. wall clock milliseconds).
    pub session: u64,
    /// The records of the last [`Effect::KeepRecords`].
    pub records: BTreeMap<String, VolumeRecord>,
    /// Random seed for delays.
    pub dice: u64,
    /// Now.
    pub now_ms: u64,
}

/// The controller of one node.
#[derive(Debug)]
pub struct Controller {
    /// This node's name.
    me: String,
    /// This member is a witness, or was one until it was removed. It runs no agent.
    witness: bool,
    /// Monotonic time of the last event, in milliseconds.
    now_ms: u64,
    /// Wall clock at the last event, in milliseconds since the epoch.
    wall_ms: u64,
    utc_offset_s: i32,
    /// When the quorum came last.
    quorate_ms: u64,
    /// Session in which [`Effect::Yielded`] was sent.
    yielded: Option<u64>,
    /// Session of this node. The log accepts results of the newest session only.
    session: u64,
    /// The log has this node's status of the present session, or will have it soon.
    published: bool,
    /// Decides what this node may do.
    decider: Decider,
    /// The replicated state, as of the last log entry applied here.
    state: Arc<State>,
    /// Leader and majority, as reported by raft.
    leadership: Leadership,
    /// The result of the service quorum options, if any is set.
    votes: Option<Votes>,
    /// Heartbeats of the other nodes.
    peers: BTreeMap<String, Peer>,
    /// Nodes that are alive and take no part.
    absences: Absences,
    /// New sessions of other nodes that the log showed since this daemon started, and when.
    greetings: BTreeMap<String, (u64, u64)>,
    /// Nodes whose data plane is connected to the one here.
    data_peers: BTreeSet<String>,
    /// Operations and monitors of this node.
    own: Own,
    /// The remote and guest nodes that this member is connected to.
    remotes: BTreeMap<String, remotes::Remote>,
    /// Volume records, promotions and requests of the data plane.
    volumes: Volumes,
    /// How far the replicas here have come.
    checkpoints: Checkpoints,
    /// Dead nodes, each with its last session. What the log says of that session is out of date.
    gone: BTreeMap<String, u64>,
    /// All of `gone` is proposed to the log.
    told_gone: bool,
    /// The plan that this node carries out for all nodes while it leads.
    lead: Lead,
    /// When this node passes the lead on.
    relief: Relief,
    /// Fencing requests under way.
    fences: Fences,
    /// The lease that feeds the watchdog.
    guard: Guard,
    /// The other members removed this node. The text explains this to the operator.
    expelled: Option<String>,
    /// Proposals that the log has not settled yet, in order.
    pending: VecDeque<Command>,
    /// Effects for the caller, in order.
    effects: VecDeque<Effect>,
}

impl Controller {
    /// Creates a controller without any cluster state.
    #[must_use]
    pub fn new(start: Start) -> Self {
        let mut controller = Self {
            me: start.me,
            witness: false,
            now_ms: start.now_ms,
            wall_ms: 0,
            utc_offset_s: 0,
            quorate_ms: start.now_ms,
            yielded: None,
            session: start.session,
            published: false,
            decider: Decider::new(start.now_ms),
            state: Arc::default(),
            leadership: Leadership::default(),
            votes: None,
            peers: BTreeMap::new(),
            absences: Absences::default(),
            greetings: BTreeMap::new(),
            data_peers: BTreeSet::new(),
            own: Own::default(),
            remotes: BTreeMap::new(),
            volumes: Volumes::with_records(start.records),
            checkpoints: Checkpoints::default(),
            gone: BTreeMap::new(),
            told_gone: true,
            lead: Lead::default(),
            relief: Relief::default(),
            fences: Fences::with_dice(start.dice),
            guard: Guard::default(),
            expelled: None,
            pending: VecDeque::new(),
            effects: VecDeque::new(),
        };
        controller.own.status.session = controller.session;
        controller.announce();
        controller
    }

    /// Processes an event. `now_ms` is monotonic. `wall_ms` is the wall clock, for failure expiry
    /// and display.
    pub fn handle(&mut self, now_ms: u64, wall_ms: u64, event: Event) {
        self.looked_after(now_ms, now_ms.saturating_sub(self.now_ms));
        self.now_ms = now_ms;
        self.wall_ms = wall_ms;
        match event {
            Event::State(state) => self.adopt_state(state),
            Event::Leadership(leadership) => self.adopt_leadership(leadership),
            Event::Peers(peers) => self.adopt_peers(peers),
            Event::DataPeers(nodes) => self.data_peers = nodes,
            Event::Volume(seen) => {
                self.checkpoints.seen(&seen);
                self.volume_seen(&seen);
            }
            Event::MayDrop { volume, peers } => self.volumes.ask(volume, peers),
            Event::Resynced { volume, peers } => self.volumes.resynced(volume, peers),
            Event::OpEnded { call_id, result } => self.op_ended(call_id, *result),
            Event::RemoteLost { node } => self.remote_lost(&node),
            Event::Ordered { reply, session, token, work } => {
                let result = self.ordered(session, token, work);
                self.effects.push_back(Effect::AnswerOrder { reply, result });
            }
            Event::OrderAnswered { token, accepted } => self.lead.order_answered(token, accepted),
            Event::Proposed => drop(self.pending.pop_front()),
            Event::Refused => {
                // Others have started the resources that run here, just before this node's status
                // reached the log.
                if matches!(self.pending.pop_front(), Some(Command::SyncNode { .. })) {
                    self.published = false;
                }
            }
            Event::SetAttr { name, value } => self.set_attr(&name, value),
            Event::FenceAgents(abilities) => self.fence_agents_told(abilities),
            Event::FenceAnswered { call, answer } => self.fence_answered(call, answer),
            Event::FencingAsked(request) => self.fencing_asked(request),
            Event::Watchdog(reset_ms) => self.watchdog_told(reset_ms),
            Event::Votes(votes) => self.votes = votes,
            Event::Expelled(words) => self.expelled = Some(words),
            Event::Tick => {}
        }
        self.settle();
    }

    /// Returns the next effect, if any.
    pub fn poll(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns when [`Event::Tick`] is due at the latest.
    #[must_use]
    pub fn deadline(&self) -> Option<u64> {
        let hears = self.hears_until();
        let expected = self.greetings.keys().filter_map(|node| self.expected_until(node)).min();
        let own = self.own.next_due();
        let armed = self.disarmed().map(|d| self.now_ms + (d.until_ms - self.wall_ms));
        [
            self.decider.deadline(self.now_ms),
            hears,
            expected,
            own,
            self.remotes.values().filter_map(|remote| remote.own.next_due()).min(),
            armed,
            self.checkpoints.deadline(self.now_ms),
            self.lead.deadline(),
            self.relief.due_ms().filter(|due| *due > self.now_ms),
            self.absence_due(),
            self.fence_due(),
            self.look_due(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns the current mode.
    #[must_use]
    pub const fn mode(&self) -> Mode {
        self.decider.decision().mode
    }

    /// Returns the replicated state, corrected by newer facts of this node: its own status, local
    /// volume records and lost peers.
    #[must_use]
    pub fn view(&self) -> State {
        let mut state = self.local_state();
        state.status.removed = self.state.removed(&state.cib, &state.status);
        state.trial = self.state.trial.as_ref().map(crm_core::store::Trial::brief);
        State { revisions: self.state.revisions.clone(), ..state }
    }

    /// Returns the message that a daemon sends before it ends: nothing runs on its node, so the
    /// node need not be fenced. `None` while resources run here (they continue without the daemon)
    /// or the log does not accept the message.
    #[must_use]
    pub fn farewell(&self) -> Option<Command> {
        let heard = self.leadership.quorate && self.published;
        (heard && self.nothing_runs())
            .then(|| Command::NodeGone { node: self.me.clone(), session: self.session })
    }

    /// Returns the reason when this node was removed from the cluster and has stopped everything.
    /// Then its daemon may end.
    #[must_use]
    pub fn may_go(&self) -> Option<&str> {
        self.expelled.as_deref().filter(|_| self.nothing_runs())
    }

    /// Returns whether another node is alive that could take over the resources here.
    #[must_use]
    pub fn has_relief(&self) -> bool {
        self.others().any(|node| self.alive(node))
    }

    /// Checks that every resource is known to be stopped here and that no operation runs.
    fn nothing_runs(&self) -> bool {
        let stopped = |history: &ResourceHistory| {
            history.pending.is_none() && history.role == Some(Role::Stopped)
        };
        let own = &self.own.status.resources;
        // A resource without a probe result may run: a daemon that has just started has no results.
        let all_known = || self.history_keys().iter().all(|key| own.contains_key(key));
        self.witness || (!self.own.changing() && own.values().all(stopped) && all_known())
    }

    /// Returns the keys of the histories that a member has when it has probed everything.
    fn history_keys(&self) -> Vec<String> {
        let (cib, new) = (&self.state.cib, !self.state.has_old_members());
        let implicit = cib.implicit_primitives().into_iter().filter(|_| new);
        let mut keys: Vec<String> = implicit.map(|(_, p)| p.id).collect();
        for top in cib.resources.iter().filter(|r| !matches!(r, Resource::Bundle(_))) {
            let mut primitives = Vec::new();
            top.collect_primitives(&mut primitives);
            let max = top.meta().get("clone-max").or_else(|| cib.rsc_defaults.get("clone-max"));
            let max = max.and_then(|n| n.parse().ok()).unwrap_or(cib.nodes.len());
            for id in primitives.into_iter().map(|p| &p.id) {
                if new && matches!(top, Resource::Clone(_)) && cib.is_globally_unique(id) {
                    keys.extend((0..max).map(|number| format!("{id}:{number}")));
                } else {
                    keys.push(id.clone());
                }
            }
        }
        keys
    }

    /// Sends [`Effect::Yielded`] once, when the others continued without this node and everything
    /// has stopped here.
    fn yield_if_stale(&mut self) {
        if !self.leadership.stale {
            self.yielded = None;
        } else if self.yielded != Some(self.session) && self.nothing_runs() {
            self.yielded = Some(self.session);
            self.effects.push_back(Effect::Yielded);
        }
    }

    /// Returns the plan that this node would make now. It is empty when there is nothing to do.
    #[must_use]
    pub fn plan_now(&self) -> Plan {
        self.make_plan()
    }

    /// Returns whether this node is executing a transition.
    #[must_use]
    pub const fn busy(&self) -> bool {
        self.lead.running()
    }

    /// Checks whether a live migration is under way on any node.
    #[must_use]
    pub fn moving(&self) -> bool {
        let nodes = self.state.status.nodes.values().chain([&self.own.status]);
        nodes.flat_map(|n| n.resources.values()).any(|history| history.pending.is_some())
    }

    /// Returns whether a node is online for the planner: it is alive and its status is of its
    /// current session.
    #[must_use]
    pub fn online(&self, node: &str) -> bool {
        self.node_view(node).online
    }

    /// Checks that the state of this node is known: online, or gone for certain.
    #[must_use]
    pub fn settled(&self, node: &str) -> bool {
        let view = self.node_view(node);
        view.online || view.clean
    }

    /// Returns what the node waits for, as text for the operator. `None` when it waits for nothing.
    #[must_use]
    pub fn waiting(&self) -> Option<String> {
        self.waiting_for()
    }

    fn settle(&mut self) {
        self.update_mode();
        self.note_absences();
        self.settle_watchdog();
        self.settle_fencing();
        self.note_gone();
        self.mark_behind();
        self.repeat_unreported_stops();
        // The volume records come first: when the others see this node's status, the log must
        // already show which replicas this node continued without.
        if self.publish_local_records() {
            self.publish();
        }
        self.settle_volumes();
        self.record_checkpoints();
        self.release_migrations();
        self.start_due_operations();
        self.drive();
        self.seek_relief();
        self.yield_if_stale();
        self.announce();
    }

    fn adopt_state(&mut self, state: Arc<State>) {
        self.volumes.forget_deleted(&self.state, &state);
        self.checkpoints.forget_deleted(&self.state, &state);
        let before = std::mem::replace(&mut self.state, state);
        if self.state.members.contains_key(&self.me) {
            self.witness = self.state.is_witness(&self.me);
        }
        self.note_greetings(&before);
        if self.reports_to_log() {
            self.adopt_own_status();
        }
        if self.reports_to_log() {
            self.adopt_remotes();
        }
    }

    /// Returns whether the log takes this node's results now.
    const fn reports_to_log(&self) -> bool {
        self.leadership.quorate && self.published
    }

    /// Notes new sessions of other nodes in the log. Such a node lives, although its heartbeats may
    /// arrive later. Sessions that were in the log when this daemon started do not count.
    fn note_greetings(&mut self, before: &State) {
        let session = |state: &State, node: &str| state.status.nodes.get(node).map(|n| n.session);
        self.greetings.retain(|node, (of, _)| session(&self.state, node) == Some(*of));
        if before.members.is_empty() {
            return;
        }
        for (node, status) in &self.state.status.nodes {
            if status.session != 0 && session(before, node) != Some(status.session) {
                self.greetings.insert(node.clone(), (status.session, self.now_ms));
            }
        }
    }

    /// Returns until when a node with a new session in the log counts as alive without heartbeats.
    fn expected_until(&self, node: &str) -> Option<u64> {
        let heard = self.peers.get(node).map_or(0, |peer| peer.session);
        let (session, at) = *self.greetings.get(node)?;
        (heard < session).then_some(at + START_GRACE_MS).filter(|end| self.now_ms < *end)
    }

    /// Takes this node's status from the log, for example after a cleanup, and adds the results
    /// that the log does not have yet.
    fn adopt_own_status(&mut self) {
        let arriving = self.pending.iter().any(|c| matches!(c, Command::SyncNode { .. }));
        let logged = self.state.status.nodes.get(&self.me).filter(|n| n.session == self.session);
        let Some(logged) = logged else {
            if !arriving {
                // The others counted this node as lost while it was alive. It publishes its status
                // again.
                self.give_up_session();
                self.published = false;
            }
            return;
        };
        self.own.adopt(self.with_pending(&self.me, logged), &self.state.cib);
    }

    /// Returns the status of a node in the log, with the proposals that are not settled yet.
    fn with_pending(&self, node: &str, logged: &NodeStatus) -> NodeStatus {
        let mut scratch = State::default();
        scratch.status.nodes.insert(node.to_owned(), logged.clone());
        for command in &self.pending {
            scratch.apply(command.clone());
        }
        scratch.status.nodes.remove(node).unwrap_or_default()
    }

    fn adopt_leadership(&mut self, leadership: Leadership) {
        if leadership.quorate == self.leadership.quorate {
            self.leadership = leadership;
            return;
        }
        self.leadership = leadership;
        if self.leadership.quorate {
            self.quorate_ms = self.now_ms;
        } else {
            self.give_up_session();
            // Pending proposals may or may not have reached the log. Their content is in our own
            // status, which is published again later.
            self.pending.clear();
            self.effects.push_back(Effect::ForgetProposals);
            self.published = false;
            self.told_gone = self.gone.is_empty();
        }
    }

    /// Ends the session when the quorum is lost. The new session number in our heartbeats tells the
    /// next leader that our status in the log is out of date.
    fn give_up_session(&mut self) {
        if self.published {
            self.session += 1;
            self.own.status.session = self.session;
        }
        self.volumes.forget_held();
        self.all_operations().for_each(Own::forget_migrations);
    }

    /// Records in the log that a lost node runs nothing, so that its old status does not count when
    /// it returns.
    fn note_gone(&mut self) {
        let known = |c: &Self, node: &str| c.state.status.nodes.get(node).map_or(0, |s| s.session);
        let gone = std::mem::take(&mut self.gone);
        self.gone = gone.into_iter().filter(|(n, session)| known(self, n) == *session).collect();
        if matches!(self.mode(), Mode::Leader | Mode::Alone) {
            let lost: Vec<String> = self
                .others()
                .filter(|n| !self.gone.contains_key(*n) && known(self, n) != 0)
                .filter(|n| self.node_view(n) == NodeView::GONE)
                .cloned()
                .collect();
            for node in lost {
                let session = known(self, &node);
                self.gone.insert(node, session);
                self.told_gone = false;
            }
        }
        let fenced = self.remote_nodes().into_iter().filter(|node| self.is_fenced(node)).collect();
        self.vacate(&fenced);
        if self.leadership.quorate && !self.told_gone {
            self.told_gone = true;
            for (node, session) in self.gone.clone() {
                self.propose(Command::NodeGone { node, session });
            }
        }
    }

    /// With a quorum, publishes this node's status under a session of its own, once.
    fn publish(&mut self) {
        let node = self.state.members.get(&self.me).is_some_and(|member| member.role.is_node());
        if !self.leadership.quorate || self.published || !node {
            return; // a witness has no status
        }
        if self.own.changing() || self.is_overtaken() {
            return; // what runs here is known when the operation has ended
        }
        if self.state.status.nodes.get(&self.me).is_some_and(|n| n.session >= self.session) {
            let logged = self.state.status.nodes.get(&self.me).map_or(0, |n| n.session);
            self.session = logged.max(self.session) + 1;
        }
        self.own.status.session = self.session;
        self.own.status.last_seq = self.own.seq;
        self.published = true;
        self.announce();
        let status = Box::new(self.own.status.clone());
        self.propose(Command::SyncNode { node: self.me.clone(), status });
        self.publish_remotes();
    }

    fn propose(&mut self, command: Command) {
        self.pending.push_back(command.clone());
        self.effects.push_back(Effect::Propose(Box::new(command)));
    }

    /// Checks whether the others have taken over what still runs here. This node stops it before it
    /// publishes its status: a plan that saw a resource active twice would stop it on the healthy
    /// side too.
    pub(crate) fn is_overtaken(&self) -> bool {
        self.leadership.quorate
            && !self.published
            && self.state.feature_level() >= 2
            && (self.left_behind().next().is_some()
                || !self.state.conflicts(&self.me, &self.own.status, &self.gone).is_empty())
    }

    fn update_mode(&mut self) {
        if self.is_overtaken() {
            self.own.retry_failed_stops(self.now_ms);
        }
        let (before, facts) = (self.mode(), self.facts());
        if self.decider.decide(self.now_ms, &facts).mode != before {
            self.lead.mode_changed();
        }
    }

    /// Returns everything that decides what this node may do.
    fn facts(&self) -> Facts {
        let voters = &self.leadership.voters;
        let overtaken = || self.is_overtaken().then_some(Superseded::Overtaken);
        let removed = || self.expelled.is_some().then_some(Superseded::Removed);
        let stale = self.leadership.stale.then_some(Superseded::Stale);
        Facts {
            superseded: stale.or_else(overtaken).or_else(removed),
            majority: self.leadership.quorate,
            leads: self.leadership.me_leader,
            last_two_voters: voters.len() == 2 && voters.contains(&self.me),
            service: self.leadership.service,
            since_boot: self.leadership.since_boot,
            votes: self.counted_votes(),
            members: self.state.members.len(),
            silent: self.state.members.keys().all(|n| *n == self.me || !self.alive(n)),
            witness: self.witness,
            peer_runs: self.others().next().is_some(),
            fencing: self.fencing_wanted(),
            ignores: self.state.cib.properties.get("no-quorum-policy") == Some("ignore"),
        }
    }

    fn fencing_wanted(&self) -> bool {
        self.state.cib.fencing_enabled()
    }

    /// The other members that run resources.
    fn others(&self) -> impl Iterator<Item = &String> {
        self.state.nodes().filter(|n| **n != self.me)
    }

    /// Checks for any sign of life: heartbeats, a data connection, a majority that needs the node,
    /// or a new session in the log. A node that has not been heard counts as alive for a while
    /// after this daemon has started.
    fn alive(&self, node: &str) -> bool {
        if self.is_remote(node) {
            return self.remote_view(node).online;
        }
        let heard = self.peers.get(node);
        node == self.me
            || heard.is_some_and(|p| p.alive)
            || self.data_peers.contains(node)
            || self.needed(node)
            || self.expected_until(node).is_some()
            || (heard.is_none_or(|p| p.session == 0) && self.now_ms < self.listening_ms())
    }

    /// Checks whether only this node and that one vote, so that a quorum proves that it is alive.
    fn needed(&self, node: &str) -> bool {
        let voters = &self.leadership.voters;
        self.leadership.quorate
            && voters.len() == 2
            && [node, &self.me].iter().all(|n| voters.contains(*n))
    }

    /// Returns until when a node that was not heard yet may still be alive.
    const fn listening_ms(&self) -> u64 {
        self.decider.listening_ms()
    }

    fn waiting_for(&self) -> Option<String> {
        let members = self.state.members.keys().filter(|n| **n != self.me);
        let missing: Vec<&str> = members.filter(|n| !self.alive(n)).map(String::as_str).collect();
        let unclean = missing.iter().find(|node| !self.node_view(node).clean);
        let unclean = unclean.map(|node| (*node).to_owned());
        let missing = missing.join(", ");
        match self.decider.decision().reason {
            Reason::Quorate => None,
            Reason::Superseded(Superseded::Stale) => Some(
                "the other nodes have continued without this node: it stops its resources and then asks to rejoin"
                    .to_owned(),
            ),
            Reason::Superseded(Superseded::Overtaken) => Some(
                "other nodes have taken over resources that still run here: this node stops them; if that fails, reboot it"
                    .to_owned(),
            ),
            Reason::Superseded(Superseded::Removed) => self
                .expelled
                .as_ref()
                .map(|words| format!("{words}; it stops its resources, and then its crmd ends")),
            Reason::Outvoted | Reason::OnlyVotes => self.words_of_votes(),
            Reason::NotSinceBoot if !missing.is_empty() => Some(format!(
                "waiting for {missing}: this node has had no quorum since it booted, and a node that went on alone has to start too"
            )),
            Reason::NotSinceBoot | Reason::NoLeader => Some("waiting for a leader".to_owned()),
            Reason::PeerLost if self.others().next().is_none() => Some(format!(
                "the witness {missing} is lost: services keep running; the configuration is read-only until it returns"
            )),
            Reason::PeerLost if self.fencing_wanted() => Some(match unclean {
                Some(node) => self.fencing_words(&node),
                None => format!(
                    "{missing} is lost and runs nothing: this node continues alone; the configuration is read-only until {missing} returns"
                ),
            }),
            Reason::PeerLost => Some(format!(
                "{missing} is lost: this node continues alone (no-quorum-policy=ignore, fencing off); the configuration is read-only until {missing} returns"
            )),
            Reason::NoMajority if missing.is_empty() => {
                Some("no quorum: the other members are alive, but no leader is elected".to_owned())
            }
            Reason::NoMajority => Some(format!("no quorum without {missing}")),
        }
    }

    fn set_attr(&mut self, name: &str, value: Option<String>) {
        if self.own.status.attrs.get(name) == value.as_ref() {
            return;
        }
        match &value {
            Some(value) => self.own.status.attrs.insert(name.to_owned(), value.clone()),
            None => self.own.status.attrs.remove(name),
        };
        if self.leadership.quorate && self.published {
            self.propose(Command::SetAttrs {
                node: self.me.clone(),
                session: Some(self.session),
                attrs: vec![(name.to_owned(), value)],
            });
        }
    }

    /// Returns the status of this node. It is newer than the one in the log.
    #[must_use]
    pub const fn own_status(&self) -> &NodeStatus {
        &self.own.status
    }
}
