//! Passes events to the parts, and what one part has decided to the next.
//!
//! The controller keeps almost no state of its own. It owns the order of the steps
//! ([`Controller::settle`]), and the rules that need several parts.

use crate::barrier::is_barrier;
use crate::cluster::Cluster;
use crate::event::{Effect, Event, Leadership, Start};
use crate::executor::Order;
use crate::fences::Fences;
use crate::handover::Handover;
use crate::lead::Lead;
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crate::peers::Claim;
use crate::view::View;
use crate::volumes::Volumes;
use crate::votes::Votes;
use crate::watchdog::{self, Feed, Watchdog};
use crm_core::fencing::{Coverage, History};
use crm_core::status::{NodeStatus, OpResult, Token};
use crm_core::store::{Command, State, Trial};
use crm_core::xml::Document;
use crm_policy::plan::{ActionKind, Plan, Situation};
use crm_quorum::mode::{Mode, Reason, Superseded};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The controller of one node.
#[derive(Debug)]
pub struct Controller {
    cluster: Cluster,
    watchdog: Watchdog,
    fences: Fences,
    volumes: Volumes,
    lead: Lead,
    handover: Handover,
    out: Outbox,
    /// Session in which [`Effect::Yielded`] was sent.
    yielded: Option<u64>,
}

impl Controller {
    /// Creates a controller without any cluster state.
    #[must_use]
    pub fn new(start: Start) -> Self {
        let mut controller = Self {
            cluster: Cluster::new(LocalNode::new(start.me, start.session, start.now_ms)),
            watchdog: Watchdog::default(),
            fences: Fences::with_dice(start.dice),
            volumes: Volumes::with_records(start.records),
            lead: Lead::default(),
            handover: Handover::default(),
            out: Outbox::default(),
            yielded: None,
        };
        controller.announce();
        controller
    }

    /// Processes an event. `now_ms` is monotonic. `wall_ms` is the wall clock, for failure expiry
    /// and display.
    pub fn handle(&mut self, now_ms: u64, wall_ms: u64, event: Event) {
        let Self { cluster, out, .. } = self;
        self.watchdog.note_gap(now_ms, now_ms.saturating_sub(cluster.me.now_ms()));
        cluster.me.set_time(now_ms, wall_ms);
        match event {
            Event::State(state) => self.adopt_state(state),
            Event::Leadership(leadership) => self.adopt_leadership(leadership),
            Event::Peers(peers) => cluster.peers.adopt_heartbeats(peers),
            Event::DataPeers(nodes) => cluster.peers.adopt_data_peers(nodes),
            Event::Volume(seen) => self.volumes.seen(cluster, &seen, out),
            Event::Used(usage) => self.volumes.used(*usage),
            Event::MayDrop { volume, peers } => self.volumes.ask(volume, peers),
            Event::Resynced { volume, peers } => self.volumes.resynced(volume, peers),
            Event::OpEnded { call_id, result } => self.op_ended(call_id, *result),
            Event::RemoteLost { node } => cluster.executor.remote_lost(&cluster.me, &node, out),
            Event::Ordered { reply, session, token, work } => {
                let result = self.ordered(session, token, work);
                self.out.push(Effect::AnswerOrder { reply, result });
            }
            Event::OrderAnswered { token, accepted } => self.lead.order_answered(token, accepted),
            Event::Proposed => drop(out.settle_oldest()),
            Event::Refused => {
                // Others have started the resources that run here, just before this node's status
                // reached the log.
                if matches!(out.settle_oldest(), Some(Command::SyncNode { .. })) {
                    cluster.me.unpublish();
                }
            }
            Event::SetAttr { name, value } => {
                cluster.executor.set_attr(&cluster.me, &name, value, out);
            }
            Event::FenceAgents(abilities) => self.fences.set_abilities(abilities),
            Event::FenceAnswered { call, answer } => {
                self.fences.answered(cluster, call, answer, out);
            }
            Event::FencingAsked(request) => self.fences.ask(cluster, request, out),
            Event::Watchdog(reset_ms) => {
                self.watchdog.set_armed(reset_ms);
                self.fences.reread_devices();
            }
            Event::Votes(votes) => cluster.votes = votes,
            Event::Expelled(words) => cluster.me.expel(words),
            Event::Tick => {}
        }
        self.settle();
    }

    /// Returns the next effect, if any.
    pub fn poll(&mut self) -> Option<Effect> {
        self.out.poll()
    }

    /// Returns when [`Event::Tick`] is due at the latest.
    #[must_use]
    pub fn deadline(&self) -> Option<u64> {
        let me = &self.cluster.me;
        [
            self.cluster.deadline(),
            self.watchdog.deadline(me.now_ms()),
            self.fences.deadline(me),
            self.volumes.deadline(&self.cluster),
            self.lead.deadline(),
            self.handover.due_ms().filter(|due| *due > me.now_ms()),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Sets by how many seconds the local time is ahead of UTC, for rules on the time.
    pub const fn set_utc_offset(&mut self, seconds: i32) {
        self.cluster.me.set_utc_offset(seconds);
    }

    /// Derives all that is due from the whole state.
    fn settle(&mut self) {
        self.update_mode();
        self.cluster.note_absences();
        self.settle_fencing();
        let Self { cluster, out, .. } = self;
        cluster.note_gone(out);
        self.volumes.mark_behind(&cluster.me, &mut cluster.executor, out);
        cluster.executor.repeat_unreported_stops(&cluster.me, out);
        // The volume records come first: when the others see this node's status, the log must
        // already show which replicas this node continued without.
        if self.volumes.publish_records(cluster, out) {
            self.publish();
        }
        self.settle_volumes();
        let Self { cluster, out, .. } = self;
        cluster.executor.release_migrations(cluster.me.state(), out);
        cluster.executor.start_monitors(cluster.me.now_ms(), self.volumes.suspended(), out);
        self.drive();
        let busy = self.lead.running() || !self.fences.targets().is_empty();
        self.handover.settle(&self.cluster, busy, &mut self.out);
        self.yield_if_stale();
        self.announce();
    }

    fn adopt_state(&mut self, state: Arc<State>) {
        let Cluster { me, peers, executor, .. } = &mut self.cluster;
        let before = me.adopt_state(state);
        self.volumes.forget_deleted(&before, me.state());
        peers.note_new_sessions(me, &before);
        if me.reports_to_log() && !executor.adopt(me, &self.out) {
            // The others counted this node as lost while it was alive. It publishes its status
            // again.
            self.end_session();
        }
    }

    fn adopt_leadership(&mut self, leadership: Leadership) {
        if self.cluster.me.adopt_leadership(leadership) {
            self.end_session();
            // The content of pending proposals is in our own status, which is published again
            // later.
            self.out.forget_proposals();
            self.cluster.losses.quorum_lost();
        }
    }

    /// Ends the session, and drops the work that waits for the log.
    fn end_session(&mut self) {
        self.cluster.me.end_session();
        self.cluster.executor.end_session(self.cluster.me.session());
        self.volumes.forget_held();
    }

    /// Accepts an order, or returns the reason for refusing it.
    fn ordered(&mut self, session: u64, token: Token, work: ActionKind) -> Result<(), String> {
        let Cluster { me, executor, .. } = &mut self.cluster;
        let barrier = is_barrier(&work);
        let ready = executor.accept(me, session, token, work, &mut self.out)?;
        if barrier {
            self.volumes.forget_held();
        }
        ready.map_or(Ok(()), |order| self.begin(order))
    }

    /// Begins an operation, unless it is a promotion that has to wait for its record.
    fn begin(&mut self, order: Order) -> Result<(), String> {
        let cleared = self.volumes.prepare(&self.cluster, order)?;
        self.start(cleared)
    }

    fn start(&mut self, cleared: Option<Order>) -> Result<(), String> {
        let Cluster { me, executor, .. } = &mut self.cluster;
        cleared.map_or(Ok(()), |order| executor.start(me, order, &mut self.out))
    }

    /// Records and reports the result of an operation, and starts the one that waited for it.
    fn op_ended(&mut self, call_id: u64, result: OpResult) {
        let Self { cluster, volumes, watchdog, out, .. } = self;
        let Some(ended) = cluster.executor.take_ended(&cluster.me, call_id, result, out) else {
            return;
        };
        if let Some(node) = ended.connected_to().filter(|node| cluster.me.is_remote(node)) {
            let mut known = View::new(cluster, volumes, watchdog).local_state().status;
            let status = known.nodes.remove(node).unwrap_or_default();
            cluster.losses.mark_back(node);
            cluster.executor.connect(&cluster.me, node, status, out);
        }
        if let Some(spec) = ended.succeeded() {
            volumes.succeeded(&cluster.me, spec, out);
        }
        if let Some(order) = cluster.executor.finish(&cluster.me, ended, out) {
            let token = order.token;
            if self.begin(order).is_err() {
                self.lead.order_answered(token, false);
            }
        }
    }

    fn update_mode(&mut self) {
        if self.is_overtaken() {
            self.cluster.executor.retry_failed_stops(self.cluster.me.now_ms());
        }
        let facts = self.cluster.facts(self.is_overtaken());
        if self.cluster.me.decide(&facts) {
            self.lead.mode_changed();
        }
    }

    /// Checks whether the others have taken over what still runs here. This node stops it before it
    /// publishes its status: a plan that saw a resource active twice would stop it on the healthy
    /// side too.
    fn is_overtaken(&self) -> bool {
        let Cluster { me, executor, losses, .. } = &self.cluster;
        me.quorate()
            && !me.published()
            && me.state().feature_level() >= 2
            && (self.volumes.left_behind(me).any(|volume| !me.has_leases(volume))
                || !me.state().conflicts(me.name(), executor.status(), losses.gone()).is_empty())
    }

    fn settle_fencing(&mut self) {
        let Self { cluster, watchdog, fences, out, .. } = self;
        watchdog.promise(&cluster.me, &mut cluster.executor, out);
        if !fences.has_real_device() {
            watchdog.condemn(cluster, out);
        }
        watchdog.settle(cluster, out);
        cluster.expire_confirmations();
        fences.settle(cluster, watchdog, out);
    }

    /// With a quorum, publishes this node's status under a session of its own, once.
    fn publish(&mut self) {
        // What runs here is known when the operation has ended.
        if self.cluster.me.may_publish()
            && !self.cluster.executor.changing()
            && !self.is_overtaken()
        {
            self.cluster.me.publish();
            self.announce();
            self.cluster.executor.publish(&self.cluster.me, &mut self.out);
        }
    }

    fn settle_volumes(&mut self) {
        self.volumes.settle(&mut self.cluster, &mut self.out);
        for held in self.volumes.take_held() {
            let token = held.token();
            let cleared = self.volumes.review(&self.cluster, held, &mut self.out);
            if cleared.and_then(|order| self.start(order)).is_err() {
                self.lead.order_answered(token, false);
            }
        }
        self.volumes.record_checkpoints(&self.cluster.me, &mut self.out);
    }

    /// Continues the current transition, or makes the next plan.
    fn drive(&mut self) {
        let Self { cluster, watchdog, fences, volumes, lead, out, .. } = self;
        if !lead.advance(View::new(cluster, volumes, watchdog), out) {
            return;
        }
        while let Some(draft) = lead.draft(View::new(cluster, volumes, watchdog)) {
            if cluster.vacate(&draft.plan().vacated) {
                cluster.note_gone(out);
                continue; // the plan was made from a status that is discarded now
            }
            if cluster.want_fenced(&draft.plan().fences) {
                fences.wake(&cluster.me);
            }
            return lead.begin(View::new(cluster, volumes, watchdog), draft, out);
        }
    }

    /// Sends [`Effect::Yielded`] once, when the others continued without this node and everything
    /// has stopped here.
    fn yield_if_stale(&mut self) {
        let Cluster { me, executor, .. } = &self.cluster;
        if !me.leadership().stale {
            self.yielded = None;
        } else if self.yielded != Some(me.session()) && executor.nothing_runs(me) {
            self.yielded = Some(me.session());
            self.out.push(Effect::Yielded);
        }
    }

    /// Puts the session and the claim of this node into its heartbeats.
    fn announce(&mut self) {
        let claim = self.claim();
        self.cluster.peers.announce(self.cluster.me.session(), claim, &mut self.out);
    }

    /// Returns what this node can say about itself while the log lacks its status.
    fn claim(&self) -> Claim {
        let Cluster { me, executor, .. } = &self.cluster;
        if me.published() || me.witness() {
            return Claim::None;
        }
        if me.quorate() {
            let finishes = executor.changing() && !self.is_overtaken();
            return if finishes { Claim::Finishing } else { Claim::None };
        }
        if !executor.is_idle(&me.state().cib) {
            return Claim::None;
        }
        match me.mode() {
            // A plan without actions shows that no probe is missing.
            Mode::NoQuorum if self.lead.at_rest() => Claim::Stopped,
            Mode::Joining if !me.leadership().since_boot => Claim::Booted,
            Mode::NoQuorum | Mode::Joining | Mode::Alone | Mode::Leader | Mode::Follower => {
                Claim::None
            }
        }
    }

    const fn planner_view(&self) -> View<'_> {
        View::new(&self.cluster, &self.volumes, &self.watchdog)
    }
}

/// Questions of the daemon. None of them changes anything.
impl Controller {
    /// Returns the current mode.
    #[must_use]
    pub const fn mode(&self) -> Mode {
        self.cluster.me.mode()
    }

    /// Returns whether the log here has all that the others had when this node joined them.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.cluster.me.is_caught_up()
    }

    /// Returns the replicated state, corrected by newer facts of this node: its own status, local
    /// volume records and lost peers.
    #[must_use]
    pub fn view(&self) -> State {
        let (mut state, log) = (self.planner_view().local_state(), self.cluster.me.state());
        state.status.removed = log.removed(&state.cib, &state.status);
        state.trial = log.trial.as_ref().map(Trial::brief);
        State { revisions: log.revisions.clone(), ..state }
    }

    /// Returns the status of this node. It is newer than the one in the log.
    #[must_use]
    pub const fn own_status(&self) -> &NodeStatus {
        self.cluster.executor.status()
    }

    /// Checks that an attribute of this node has this value, and that no proposal of it is pending.
    #[must_use]
    pub fn has_settled(&self, name: &str, value: Option<&String>) -> bool {
        let carries = |command: &Command| {
            matches!(command, Command::SyncNode { .. })
                || matches!(command, Command::SetAttrs { attrs, .. }
                    if attrs.iter().any(|(set, _)| set == name))
        };
        self.own_status().attrs.get(name) == value && !self.out.is_pending(carries)
    }

    /// Returns the planner's input other than configuration and status.
    #[must_use]
    pub fn situation(&self) -> Situation {
        self.planner_view().situation()
    }

    /// Returns what the plan for the present moment is made from, for an explanation of it.
    #[must_use]
    pub fn document(&self) -> Document {
        self.planner_view().document()
    }

    /// Returns the plan that this node would make now. It is empty when there is nothing to do.
    #[must_use]
    pub fn plan_now(&self) -> Plan {
        self.planner_view().make_plan()
    }

    /// Returns whether this node is executing a transition.
    #[must_use]
    pub const fn busy(&self) -> bool {
        self.lead.running()
    }

    /// Returns the term and number of the plan that is being executed, if any.
    #[must_use]
    pub fn active_plan_id(&self) -> Option<(u64, u64)> {
        self.lead.active_plan_id()
    }

    /// Returns the plan that is being executed, if any.
    #[must_use]
    pub fn active_plan(&self) -> Option<&Plan> {
        self.lead.active_plan()
    }

    /// Checks whether a live migration is under way on any node.
    #[must_use]
    pub fn moving(&self) -> bool {
        let nodes = self.cluster.me.state().status.nodes.values().chain([self.own_status()]);
        nodes.flat_map(|n| n.resources.values()).any(|history| history.pending.is_some())
    }

    /// Returns whether a node is online for the planner: it is alive and its status is of its
    /// current session.
    #[must_use]
    pub fn online(&self, node: &str) -> bool {
        self.cluster.online(node)
    }

    /// Checks that the state of this node is known: online, or gone for certain.
    #[must_use]
    pub fn settled(&self, node: &str) -> bool {
        let view = self.cluster.node_view(node);
        view.online || view.clean
    }

    /// Returns whether another node is alive that could take over the resources here.
    #[must_use]
    pub fn has_successor(&self) -> bool {
        self.cluster.me.others().any(|node| self.cluster.alive(node))
    }

    /// Returns the message that a daemon sends before it ends: nothing runs on its node, so the
    /// node need not be fenced. `None` while resources run here (they continue without the daemon)
    /// or the log does not accept the message.
    #[must_use]
    pub fn farewell(&self) -> Option<Command> {
        let Cluster { me, executor, .. } = &self.cluster;
        (me.reports_to_log() && executor.nothing_runs(me))
            .then(|| Command::NodeGone { node: me.name().clone(), session: me.session() })
    }

    /// Returns the reason when this node was removed from the cluster and has stopped everything.
    /// Then its daemon may end.
    #[must_use]
    pub fn may_go(&self) -> Option<&str> {
        let Cluster { me, executor, .. } = &self.cluster;
        me.expelled().filter(|_| executor.nothing_runs(me))
    }

    /// Returns what to do with the watchdog. `lease`: the leader considers this node alive, by
    /// evidence younger than the dead interval.
    #[must_use]
    pub fn feeding(&self, lease: bool) -> Feed {
        self.watchdog.feeding(&self.cluster, lease)
    }

    /// Returns the command that withdraws the promise, for a daemon that is about to end.
    /// Afterwards it may disarm the watchdog even if resources run here. `None`: the others do not
    /// rely on the watchdog.
    #[must_use]
    pub fn disarming(&self) -> Option<Command> {
        watchdog::withdrawal(&self.cluster)
    }

    /// Returns the nodes that are being fenced now.
    #[must_use]
    pub fn fencing_now(&self) -> BTreeSet<String> {
        self.fences.targets()
    }

    /// Returns the results of all fencing: those in the log, and those that are not written yet.
    #[must_use]
    pub fn fencing_history(&self) -> History {
        self.fences.history(&self.cluster.me)
    }

    /// Returns which devices reach which nodes, as far as this node has asked the devices.
    #[must_use]
    pub fn fencing_coverage(&self) -> Coverage {
        self.fences.coverage(&self.cluster.me, &self.watchdog)
    }

    /// Returns what the node waits for, as text for the operator. `None` when it waits for nothing.
    #[must_use]
    pub fn waiting(&self) -> Option<String> {
        let (cluster, me) = (&self.cluster, &self.cluster.me);
        let members = me.state().members.keys().filter(|n| **n != *me.name());
        let missing: Vec<&str> =
            members.filter(|n| !cluster.alive(n)).map(String::as_str).collect();
        let unclean = missing.iter().find(|node| !cluster.node_view(node).clean);
        let unclean = unclean.map(|node| (*node).to_owned());
        let missing = missing.join(", ");
        match me.decision().reason {
            Reason::Quorate => None,
            Reason::Superseded(Superseded::Stale) => Some(
                "the other nodes have continued without this node: it stops its resources and then asks to rejoin"
                    .to_owned(),
            ),
            Reason::Superseded(Superseded::Overtaken) => Some(
                "other nodes have taken over resources that still run here: this node stops them; if that fails, reboot it"
                    .to_owned(),
            ),
            Reason::Superseded(Superseded::Removed) => me.expelled()
                .map(|words| format!("{words}; it stops its resources, and then its crmd ends")),
            Reason::Outvoted | Reason::OnlyVotes => cluster.votes.as_ref().map(Votes::explain),
            Reason::NotSinceBoot if !missing.is_empty() => Some(format!(
                "waiting for {missing}: this node has had no quorum since it booted, and a node that went on alone has to start too"
            )),
            Reason::NotSinceBoot | Reason::NoLeader => Some("waiting for a leader".to_owned()),
            Reason::PeerLost if me.others().next().is_none() => Some(format!(
                "the witness {missing} is lost: services keep running; the configuration is read-only until it returns"
            )),
            Reason::PeerLost if me.fencing_enabled() => Some(match unclean {
                Some(node) => self.fences.explain(me, &node),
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
}
