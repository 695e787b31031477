//! Fencing on the node that decides. Requests of plans and operators go to the [`Fencer`], its
//! attempts go to the nodes that run them, and the results go into the log. For this controller a
//! lost node is gone from the moment when its fencing is confirmed.
//!
//! # What always holds
//!
//! 1. **Only a node that decides fences by itself**: the leader, or the survivor of two nodes. One
//!    that begins to follow, or loses the quorum, cancels its attempts, except that of an
//!    operator's request to fence its new leader.
//! 2. **A request is about the session that its target had when it was made.** Its success is
//!    passed to [`crate::losses`] for that session. This part changes nothing else of the
//!    [`Cluster`], except that it drops what a plan wanted when this node no longer decides.
//! 3. **No result is lost with the quorum.** It is proposed again until the log has it.

use crate::cluster::Cluster;
use crate::event::Effect;
use crate::fencer::{self, Fencer, Order, World};
use crate::local_node::LocalNode;
use crate::losses::Fenced;
use crate::outbox::Outbox;
use crate::watchdog::Watchdog;
use crm_core::cib::Role;
use crm_core::fencing::{
    self, Abilities, Action, Answer, Config, HEALTHY_AFTER_MS, Kind, Means, Record,
    priority_delay_ms, weight,
};
use crm_core::store::{Command, FenceRequest};
use crm_policy::plan::NodeView;
use crm_quorum::mode::Mode;
use std::collections::{BTreeMap, BTreeSet};

/// Pause before the cluster tries again to fence a node after all of its devices have failed, in
/// milliseconds; doubled each time.
const REST_MS: u64 = 2_000;
/// Longest such pause.
const REST_MAX_MS: u64 = 60_000;

/// How long a leader that has to be fenced waits for another node to take the lead, in
/// milliseconds.
const HAND_OVER_MS: u64 = 5_000;

/// The origin of a request, which waits for its result.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Asked {
    /// The cluster: this node is lost, or a plan wants it fenced.
    Cluster(String),
    /// A request in the log.
    Log(u64),
    /// An operator on this node, while there is no log to write to.
    Here,
}

/// Requests of the log, with their ids.
type Requests = Vec<(u64, FenceRequest)>;

/// This node has to be fenced, and waits for another one to take the lead.
#[derive(Debug, Clone, Copy)]
struct HandOver {
    until_ms: u64,
    /// A node has been asked. Before that, none was online.
    is_asked: bool,
}

/// A result that is not in the log yet.
#[derive(Debug, Clone)]
struct Unwritten {
    record: Record,
    requests: Vec<u64>,
    proposed: bool,
}

/// The fencing state of a controller.
#[derive(Debug, Default)]
pub(crate) struct Fences {
    fencer: Fencer,
    abilities: BTreeMap<String, Abilities>,
    /// Version of the CIB from which the devices were read. `None`: they have to be read again.
    read: Option<u64>,
    world: World,
    registered: BTreeSet<(String, String)>,
    asked: BTreeMap<u64, Asked>,
    /// For each request, the session that the target had when the request was made.
    meant: BTreeMap<u64, u64>,
    orders: u64,
    /// Attempts under way, by the call number in [`Effect::Fence`]: the fencer's number of the
    /// attempt, and the node that runs it.
    calls: BTreeMap<u64, (u64, String)>,
    call: u64,
    /// Nodes that could not be fenced, each with the earliest time of a new attempt and the number
    /// of failures.
    resting: BTreeMap<String, (u64, u32)>,
    unwritten: Vec<Unwritten>,
    /// When the next node may have to be fenced.
    later: Option<u64>,
    handing_over: Option<HandOver>,
    /// Since when each node is online without interruption.
    online_since: BTreeMap<String, u64>,
    dice: u64,
    /// The wall clock minus this controller's clock, taken when no fencing was under way. It stays
    /// fixed during fencing, so that a step of the wall clock cannot shorten it.
    epoch_ms: u64,
}

impl Fences {
    pub(crate) fn with_dice(dice: u64) -> Self {
        Self { dice, ..Self::default() }
    }

    /// Returns a random number that cannot be predicted without the seed (splitmix64).
    const fn roll(&mut self) -> u64 {
        self.dice = self.dice.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.dice;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    }

    /// Stores what the fence agents can do. The devices are then read from the configuration again.
    pub(crate) fn set_abilities(&mut self, abilities: BTreeMap<String, Abilities>) {
        self.abilities = abilities;
        self.read = None;
    }

    /// Makes this controller read the devices from the configuration again.
    pub(crate) const fn reread_devices(&mut self) {
        self.read = None;
    }

    /// Checks whether a device other than the watchdog is configured.
    pub(crate) fn has_real_device(&self) -> bool {
        self.fencer.config().devices().any(|device| device.kind != Kind::Watchdog)
    }

    /// Returns the fencer's clock: milliseconds since the epoch, without the steps of the wall
    /// clock.
    const fn fencer_ms(&self, me: &LocalNode) -> u64 {
        self.epoch_ms + me.now_ms()
    }

    /// Returns when the next step of fencing is due, on this controller's clock.
    pub(crate) fn deadline(&self, me: &LocalNode) -> Option<u64> {
        let wake = self.fencer.next_wake_ms();
        let wake = wake.map(|at| me.now_ms() + at.saturating_sub(self.fencer_ms(me)).max(1));
        let later = self.later.map(|at| at.max(me.now_ms() + 1));
        wake.into_iter().chain(later).min()
    }

    /// Returns the nodes that are being fenced now.
    pub(crate) fn targets(&self) -> BTreeSet<String> {
        self.fencer.pending().into_iter().map(str::to_owned).collect()
    }

    /// Returns the results of all fencing: those in the log, and those that are not written yet.
    pub(crate) fn history(&self, me: &LocalNode) -> fencing::History {
        let mut history = me.state().fencing.history.clone();
        for entry in &self.unwritten {
            if !history.records().any(|known| *known == entry.record) {
                history.push(entry.record.clone());
            }
        }
        history
    }

    /// Returns which devices reach which nodes, as far as this node has asked the devices.
    pub(crate) fn coverage(&self, me: &LocalNode, watchdog: &Watchdog) -> fencing::Coverage {
        let config = Config::read(&me.state().cib, &self.abilities, watchdog.hardware_ms());
        config.coverage(self.fencer.answers(), &watchdog.relied_upon(me), self.fencer_ms(me))
    }

    /// Runs fencing on the node that decides. A node that waits for a leader continues the requests
    /// that it has begun. All others drop theirs.
    pub(crate) fn settle(&mut self, cluster: &mut Cluster, watchdog: &Watchdog, out: &mut Outbox) {
        if self.fencer.next_wake_ms().is_none() {
            self.epoch_ms = cluster.me.wall_ms().saturating_sub(cluster.me.now_ms());
        }
        match cluster.me.mode() {
            Mode::Leader | Mode::Alone => {
                if cluster.me.disarmed().is_some() && self.fences_for_the_cluster() {
                    // Requests of operators are in the log, and start again from there.
                    self.drop_fencing(cluster, out);
                }
                self.configure_fencer(cluster, watchdog, out);
                self.update_world(cluster, watchdog, out);
                let own = self.take_requests(cluster, out);
                self.fence_the_lost(cluster, own, out);
                self.note_healthy(cluster, out);
                self.fence(cluster, fencer::Event::Tick, out);
            }
            Mode::Joining => self.go_on(cluster, out),
            // One of two nodes loses its leadership by fencing the other.
            Mode::Follower if cluster.me.leadership().leader.is_none() => self.go_on(cluster, out),
            // The target is back before the device has answered. It hands the lead over again, and
            // a new attempt would reboot it once more.
            Mode::Follower if self.fences_only_its_leader(&cluster.me) => self.go_on(cluster, out),
            Mode::Follower | Mode::NoQuorum => self.drop_fencing(cluster, out),
        }
        self.write_records(&cluster.me, out);
    }

    /// Continues without the lead, and so without watchdogs: a lost node may have another leader
    /// now, and feed its watchdog again.
    fn go_on(&mut self, cluster: &mut Cluster, out: &mut Outbox) {
        if self.fencer.waits_for_watchdog() {
            self.drop_fencing(cluster, out);
        } else if std::mem::take(&mut self.world.armed).is_empty() {
            self.fence(cluster, fencer::Event::Tick, out);
        } else {
            self.fence(cluster, fencer::Event::World(self.world.clone()), out);
        }
    }

    fn fences_for_the_cluster(&self) -> bool {
        self.asked.values().any(|asked| matches!(asked, Asked::Cluster(_)))
    }

    /// Checks that all that is under way was requested in the log, and is about the leader.
    fn fences_only_its_leader(&self, me: &LocalNode) -> bool {
        let of_leader = |asked: &Asked| {
            let Asked::Log(id) = asked else { return false };
            let request = me.state().fencing.requests.get(id);
            request.map(|request| &request.target) == me.leadership().leader.as_ref()
        };
        !self.asked.is_empty() && self.asked.values().all(of_leader)
    }

    fn drop_fencing(&mut self, cluster: &mut Cluster, out: &mut Outbox) {
        for (call, (_, node)) in std::mem::take(&mut self.calls) {
            out.push(Effect::CancelFence { call, node });
        }
        if self.read.take().is_some() || !self.asked.is_empty() {
            self.asked.clear();
            self.meant.clear();
            self.world = World::default();
            cluster.losses.want(BTreeMap::new());
            self.later = None;
            self.handing_over = None;
            self.registered.clear();
            self.online_since.clear();
            self.fencer = Fencer::default();
        }
    }

    fn configure_fencer(&mut self, cluster: &mut Cluster, watchdog: &Watchdog, out: &mut Outbox) {
        let idle = self.unwritten.is_empty() && self.asked.is_empty();
        if idle && *self.fencer.history() != cluster.me.state().fencing.history {
            self.fencer.remember(cluster.me.state().fencing.history.clone());
        }
        if self.read == Some(cluster.me.state().version) {
            return;
        }
        self.read = Some(cluster.me.state().version);
        let config = Config::read(&cluster.me.state().cib, &self.abilities, watchdog.hardware_ms());
        self.fence(cluster, fencer::Event::Configure(Box::new(config)), out);
    }

    fn update_world(&mut self, cluster: &mut Cluster, watchdog: &Watchdog, out: &mut Outbox) {
        let heard = |node: &&String| cluster.peers.heard(node);
        let leads = cluster.me.mode() == Mode::Leader;
        let mut live: BTreeSet<String> =
            cluster.me.others().filter(|_| leads).filter(heard).cloned().collect();
        let here = Some(cluster.me.name().clone()).filter(|_| !cluster.me.witness());
        live.extend(here.clone());
        let world =
            World { here: here.unwrap_or_default(), live, armed: watchdog.starving(cluster) };
        if world != self.world {
            self.world = world.clone();
            self.fence(cluster, fencer::Event::World(world), out);
        }
        let registered = self.started_devices(cluster);
        let before = std::mem::replace(&mut self.registered, registered.clone());
        for (device, node) in before.difference(&registered).cloned() {
            self.fence(cluster, fencer::Event::Unregistered { device, node }, out);
        }
        for (device, node) in registered.difference(&before).cloned() {
            self.fence(cluster, fencer::Event::Registered { device, node }, out);
        }
    }

    /// Returns which fence devices are started on which nodes, according to their histories.
    fn started_devices(&self, cluster: &Cluster) -> BTreeSet<(String, String)> {
        let me = &cluster.me;
        let config = self.fencer.config();
        let others = me.state().status.nodes.iter().filter(|(node, _)| **node != *me.name());
        let mut out = BTreeSet::new();
        for (node, status) in others.chain([(me.name(), cluster.executor.status())]) {
            for device in config.devices() {
                let role = status.resources.get(&device.id).and_then(|history| history.role);
                if role.is_some_and(|role| role != Role::Stopped) {
                    out.insert((device.id.clone(), node.clone()));
                }
            }
        }
        out
    }

    /// Starts the requests of operators that are in the log. A node that is alone takes those to
    /// fence its peer, so that the peer is not fenced once more when there is a leader again.
    ///
    /// Returns the requests to fence this node, which have to wait for another leader.
    fn take_requests(&mut self, cluster: &mut Cluster, out: &mut Outbox) -> Requests {
        let leads = cluster.me.mode() == Mode::Leader;
        let mut own = Requests::new();
        for (id, request) in cluster.me.state().fencing.requests.clone() {
            let known = self.asked.values().any(|a| *a == Asked::Log(id))
                || self.unwritten.iter().any(|u| u.requests.contains(&id));
            let here = request.target == *cluster.me.name();
            if known || (!leads && (request.confirm || here)) {
                continue;
            }
            if here && !request.confirm && request.action.is_none_or(Action::fences) {
                own.push((id, request));
            } else {
                self.ask_for(cluster, Asked::Log(id), request, out);
            }
        }
        own
    }

    /// Handles a request of an operator on this node. With a leader the request goes into the log.
    /// Without one this node acts itself, where it may.
    pub(crate) fn ask(&mut self, cluster: &mut Cluster, request: FenceRequest, out: &mut Outbox) {
        match cluster.me.mode() {
            // A confirmation could let this node continue alone, and a witness must not.
            Mode::Joining | Mode::NoQuorum if cluster.me.witness() => {}
            Mode::Alone => self.ask_for(cluster, Asked::Here, request, out),
            Mode::Leader | Mode::Follower => {
                out.propose(Command::AskFencing { request });
            }
            // The node that receives a confirmation accepts it even without a leader: of two nodes
            // that start, one may have to continue without the other.
            Mode::Joining | Mode::NoQuorum if request.confirm => {
                self.ask_for(cluster, Asked::Here, request, out);
            }
            Mode::Joining | Mode::NoQuorum => {}
        }
    }

    fn ask_for(
        &mut self,
        cluster: &mut Cluster,
        who: Asked,
        request: FenceRequest,
        out: &mut Outbox,
    ) {
        let FenceRequest { target, action, by, confirm } = request;
        if confirm {
            let order = self.new_order(cluster, who, &target);
            if cluster.alive(&target) {
                let why = if cluster.me.now_ms() < cluster.me.listening_ms() {
                    format!(
                        "this node has just started, and still listens whether {target} is alive: try again"
                    )
                } else {
                    format!(
                        "{target} is alive: it sends heartbeats or volume data, or has just reported its status"
                    )
                };
                let record = refusal(target, by, why, cluster.me.wall_ms());
                self.fencing_ended(cluster, &[order], record, out);
            } else {
                self.fence_with(cluster, fencer::Event::Confirm { target, by }, Some(order), out);
            }
            return;
        }
        let reason = format!("{by} asked for it");
        self.order_fencing(
            cluster,
            who,
            Order {
                id: 0,
                target,
                action,
                reason,
                origin: by,
                automatic: false,
                timeout_ms: None,
                delay_ms: 0,
                dice: 0,
            },
            out,
        );
    }

    /// Registers a request and returns its number. The request is about the current session of the
    /// target, not about a later one that it may have when the answer comes.
    fn new_order(&mut self, cluster: &Cluster, who: Asked, target: &str) -> u64 {
        let session = cluster.session_of(target).unwrap_or(0);
        self.orders += 1;
        self.asked.insert(self.orders, who);
        self.meant.insert(self.orders, session);
        self.orders
    }

    fn order_fencing(
        &mut self,
        cluster: &mut Cluster,
        who: Asked,
        mut order: Order,
        out: &mut Outbox,
    ) {
        order.id = self.new_order(cluster, who, &order.target);
        order.dice = self.roll();
        self.fence(cluster, fencer::Event::Request(order), out);
    }

    /// Notes that the last plan wants other nodes fenced than the one before. A plan without
    /// actions causes no further event that would start the fencing.
    pub(crate) fn wake(&mut self, me: &LocalNode) {
        self.later = Some(me.now_ms()).filter(|_| me.mode() != Mode::NoQuorum);
    }

    /// Returns the nodes that have to be fenced now, with the reasons, and the time when the next
    /// one may have to be. This node comes last.
    fn to_be_fenced(&self, cluster: &Cluster) -> (Vec<(String, String)>, Option<u64>) {
        let me = &cluster.me;
        let (mut due, mut later) = (Vec::new(), None);
        let devices = self.fencer.config().devices().next().is_some();
        if !me.fencing_enabled() || !devices || me.disarmed().is_some() {
            return (due, later);
        }
        let begins = me.decider().started_ms() + me.startup_ms();
        let remotes = me.remote_nodes();
        for node in me.others().chain(&remotes).chain([me.name()]) {
            let asked = Asked::Cluster(node.clone());
            if cluster.is_fenced(node) || self.asked.values().any(|a| *a == asked) {
                continue;
            }
            // A reboot would switch on again what an operator is switching off.
            if self.fencer.pending().contains(node.as_str()) {
                continue;
            }
            let session = cluster.session_of(node).unwrap_or(0);
            let wanted = cluster.losses.wanted().get(node).filter(|w| w.session == session);
            let lost = || {
                let lost = cluster.node_view(node) == NodeView::LOST;
                lost.then(|| "it was lost, and what it runs is not known".to_owned())
            };
            let why = wanted.map(|wanted| wanted.why.clone()).or_else(lost);
            let Some(why) = why.or_else(|| cluster.overdue(node)) else { continue };
            let unheard =
                *node != *me.name() && !remotes.contains(node) && cluster.peers.session(node) == 0;
            let rest = self.resting.get(node).map_or(0, |(until, _)| *until);
            let from = rest.max(if unheard { begins } else { 0 });
            if me.now_ms() < from {
                later = later.into_iter().chain([from]).min();
            } else {
                due.push((node.clone(), why));
            }
        }
        (due, later)
    }

    /// Fences the nodes that have to be, and then this one if `own` asks for it.
    fn fence_the_lost(&mut self, cluster: &mut Cluster, own: Requests, out: &mut Outbox) {
        let (mut due, later) = self.to_be_fenced(cluster);
        self.later = later;
        // Without service quorum this node takes nothing over, so it need not fence any node.
        let held = cluster.held_by_votes();
        if !own.is_empty() {
            due.retain(|(target, _)| *target != *cluster.me.name());
        } else if due.iter().all(|(target, _)| *target != *cluster.me.name()) {
            self.handing_over = None;
        }
        for (target, reason) in due.into_iter().filter(|_| !held) {
            if target == *cluster.me.name() && self.defers_own_fencing(cluster, out) {
                continue;
            }
            let delay_ms = self.priority_delay(cluster, &target);
            self.order_fencing(
                cluster,
                Asked::Cluster(target.clone()),
                Order {
                    id: 0,
                    target,
                    action: None,
                    reason,
                    origin: cluster.me.name().clone(),
                    automatic: true,
                    timeout_ms: None,
                    delay_ms,
                    dice: 0,
                },
                out,
            );
        }
        if !own.is_empty() && !self.defers_own_fencing(cluster, out) {
            for (id, request) in own {
                self.ask_for(cluster, Asked::Log(id), request, out);
            }
        }
    }

    /// Checks whether the fencing of this node has to wait. It fences the others first. Then it
    /// hands the lead over, so that a node that survives the fencing sees and records its result.
    /// If none takes the lead, this node orders its own fencing, which another node has to run.
    fn defers_own_fencing(&mut self, cluster: &Cluster, out: &mut Outbox) -> bool {
        let me = &cluster.me;
        let requests = &me.state().fencing.requests;
        // The next leader would repeat a request whose result is not in the log yet.
        let mut ended = self.unwritten.iter().flat_map(|result| &result.requests);
        if !self.asked.is_empty() || (me.quorate() && ended.any(|id| requests.contains_key(id))) {
            return true;
        }
        if self.handing_over.is_none_or(|wait| !wait.is_asked) {
            let stays = |node: &&String| {
                !cluster.is_wanted(node) && requests.values().all(|asked| asked.target != **node)
            };
            let heirs = me.others().filter(stays).filter(|node| cluster.peers.heard(node));
            let Some(to) = heirs.min_by_key(|node| !cluster.online(node)).cloned() else {
                self.handing_over = None;
                return false;
            };
            let until_ms = me.now_ms() + HAND_OVER_MS;
            if cluster.online(&to) {
                let why = "this node has to be fenced".to_owned();
                out.push(Effect::HandOver { to, why });
                self.handing_over = Some(HandOver { until_ms, is_asked: true });
            } else {
                // After an election it needs a moment to report. If it cannot, it would lead
                // without deciding.
                self.handing_over.get_or_insert(HandOver { until_ms, is_asked: false });
            }
        }
        self.handing_over.take_if(|wait| me.now_ms() >= wait.until_ms);
        let until_ms = self.handing_over.map(|wait| wait.until_ms);
        self.later = self.later.into_iter().chain(until_ms).min();
        self.handing_over.is_some()
    }

    /// Returns the delay before fencing `target` (`priority-fencing-delay`). If two nodes fence
    /// each other, the one that runs more goes first.
    fn priority_delay(&self, cluster: &Cluster, target: &str) -> u64 {
        let me = &cluster.me;
        let delay_ms = self.fencer.config().priority_delay_ms;
        let race = me.state().members.len() == 2 && target != me.name() && !me.is_remote(target);
        if delay_ms == 0 || !race {
            return 0;
        }
        let (mut here, mut there) = (weights(cluster, me.name()), weights(cluster, target));
        if (here.0, there.0) == (0, 0) {
            // No priorities are set, so the number of running resources decides.
            (here.0, there.0) = (here.1, there.1);
        }
        priority_delay_ms(delay_ms, (me.name(), here.0), (target, there.0))
    }

    /// Records in the log that a node has been online long enough. When it is lost again, it may be
    /// rebooted and need not stay off.
    fn note_healthy(&mut self, cluster: &Cluster, out: &mut Outbox) {
        let me = &cluster.me;
        if me.mode() != Mode::Leader {
            self.online_since.clear();
            return;
        }
        let online: BTreeSet<String> =
            me.state().nodes().filter(|n| cluster.node_view(n).online).cloned().collect();
        self.online_since.retain(|node, _| online.contains(node));
        for node in online {
            let since = *self.online_since.entry(node.clone()).or_insert_with(|| me.now_ms());
            let history = &me.state().fencing.history;
            let due = me.now_ms() >= since + HEALTHY_AFTER_MS;
            if due && history.fencings(&node, me.wall_ms()) > 0 {
                self.online_since.insert(node.clone(), me.now_ms());
                out.propose(Command::NodeHealthy { node, when_ms: me.wall_ms() });
            }
        }
    }

    /// Passes the result of an attempt to the fencer.
    pub(crate) fn answered(
        &mut self,
        cluster: &mut Cluster,
        call: u64,
        answer: Answer,
        out: &mut Outbox,
    ) {
        if let Some((attempt, _)) = self.calls.remove(&call) {
            self.fence(cluster, fencer::Event::Answer { attempt, answer }, out);
        }
    }

    fn fence(&mut self, cluster: &mut Cluster, event: fencer::Event, out: &mut Outbox) {
        self.fence_with(cluster, event, None, out);
    }

    /// Passes an event to the fencer and handles its effects. `by_hand` is a request that the
    /// fencer has no number for: it ends with the result of this event.
    fn fence_with(
        &mut self,
        cluster: &mut Cluster,
        event: fencer::Event,
        by_hand: Option<u64>,
        out: &mut Outbox,
    ) {
        for effect in self.fencer.handle(self.fencer_ms(&cluster.me), event) {
            match effect {
                fencer::Effect::Run { attempt, node, task, limit_ms } => {
                    self.call += 1;
                    let call = self.call;
                    self.calls.insert(call, (attempt, node.clone()));
                    out.push(Effect::Fence { call, node, task, limit_ms });
                }
                fencer::Effect::Cancel { attempt, node } => {
                    let found = self.calls.iter().find(|(_, (known, _))| *known == attempt);
                    if let Some(call) = found.map(|(call, _)| *call) {
                        self.calls.remove(&call);
                        out.push(Effect::CancelFence { call, node });
                    }
                }
                fencer::Effect::Ended { mut ids, record } => {
                    ids.extend(by_hand);
                    self.fencing_ended(cluster, &ids, *record, out);
                }
            }
        }
    }

    fn fencing_ended(
        &mut self,
        cluster: &mut Cluster,
        ids: &[u64],
        record: Record,
        out: &mut Outbox,
    ) {
        let ok = record.evidence().is_some();
        let target = record.target.clone();
        let meant = ids.iter().filter_map(|id| self.meant.remove(id)).max();
        if let Some(session) = meant.filter(|_| ok && record.action.fences()) {
            cluster.losses.confirm(target.clone(), Fenced { session, at_ms: cluster.me.now_ms() });
        }
        if ok {
            self.resting.remove(&target);
        } else if record.automatic {
            let (_, times) = self.resting.get(&target).copied().unwrap_or_default();
            let pause = REST_MS.saturating_mul(1 << times.min(5)).min(REST_MAX_MS);
            self.resting.insert(target, (cluster.me.now_ms() + pause, times + 1));
        }
        let mut requests = Vec::new();
        for id in ids {
            match self.asked.remove(id) {
                Some(Asked::Log(request)) => requests.push(request),
                Some(Asked::Cluster(_) | Asked::Here) | None => {}
            }
        }
        let off = self.was_off(&record)
            && record.target != *cluster.me.name()
            && !cluster.me.is_remote(&record.target);
        out.push(Effect::Fenced { record: Box::new(record.clone()), off });
        self.unwritten.push(Unwritten { record, requests, proposed: false });
    }

    /// Checks for proof that the power was off: the confirmation of an operator, or of devices that
    /// all do more than guard access. For two nodes a watchdog is no such proof, because both could
    /// continue (ADR-0010).
    fn was_off(&self, record: &Record) -> bool {
        let Some(evidence) = record.evidence().filter(|_| record.action.fences()) else {
            return false;
        };
        let config = self.fencer.config();
        let power = |id: &String| config.device(id).is_some_and(|d| !d.unfences);
        match evidence.means {
            Means::Hand => true,
            Means::Devices => evidence.devices.iter().all(power),
            Means::Watchdog => false,
        }
    }

    /// Writes results into the log, as soon as there is a quorum.
    fn write_records(&mut self, me: &LocalNode, out: &mut Outbox) {
        let written = |u: &Unwritten| me.state().fencing.history.records().any(|r| *r == u.record);
        let mut unwritten = std::mem::take(&mut self.unwritten);
        unwritten.retain(|u| !written(u));
        for entry in &mut unwritten {
            if !me.quorate() {
                entry.proposed = false;
            } else if !std::mem::replace(&mut entry.proposed, true) {
                let (record, requests) = (Box::new(entry.record.clone()), entry.requests.clone());
                out.propose(Command::Fenced { record, requests });
            }
        }
        self.unwritten = unwritten;
    }

    /// Explains to the operator why a lost node does not count as gone yet.
    pub(crate) fn explain(&self, me: &LocalNode, node: &str) -> String {
        if self.fencer.pending().contains(node) {
            return format!("{node} is being fenced");
        }
        let history = self.history(me);
        let last = history.records().rev().find(|r| r.target == node && r.action.fences());
        let tried = last.filter(|r| r.evidence().is_none()).map(|r| format!(" ({})", r.sentence()));
        format!(
            "{node} is not confirmed off{}; when you have checked that it is off: crm node fence {node} --confirm",
            tried.unwrap_or_default()
        )
    }
}

/// Returns the record of a confirmation that this node does not accept.
fn refusal(target: String, by: String, why: String, wall_ms: u64) -> Record {
    Record {
        target,
        action: Action::Off,
        reason: format!("{by} said that it is off"),
        origin: by,
        automatic: false,
        begun_ms: wall_ms,
        ended_ms: wall_ms,
        verdict: fencing::Verdict::Failed { why },
        attempts: Vec::new(),
        notes: Vec::new(),
    }
}

/// Returns the sum of the priorities and the number of the resources on a node. A promoted one
/// counts twice in the number.
fn weights(cluster: &Cluster, node: &str) -> (i64, i64) {
    let me = &cluster.me;
    let own = (node == me.name()).then_some(cluster.executor.status());
    let status = own.or_else(|| me.state().status.nodes.get(node));
    let (cib, mut sum, mut number) = (&me.state().cib, 0_i64, 0_i64);
    for (id, history) in status.into_iter().flat_map(|s| &s.resources) {
        let role = history.role.filter(|role| *role != Role::Stopped);
        let primitive = cib.primitive(id.split(':').next().unwrap_or(id));
        let (Some(role), Some(primitive)) = (role, primitive) else { continue };
        let priority = primitive.meta.get("priority");
        let priority = priority.or_else(|| cib.rsc_defaults.get("priority"));
        let priority = priority.and_then(|p| p.parse().ok()).unwrap_or(0);
        sum = sum.saturating_add(weight(priority, role == Role::Promoted));
        number += 1 + i64::from(role == Role::Promoted);
    }
    (sum, number)
}
