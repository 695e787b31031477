//! Fencing on the node that decides. Requests of plans and operators go to the [`Fencer`], its
//! attempts go to the nodes that run them, and the results go into the log. For this controller a
//! lost node is gone from the moment when its fencing is confirmed.

use super::{Controller, Effect, Mode};
use crate::fencer::{self, Fencer, Order, World};
use crm_core::cib::{Role, parse_duration_ms};
use crm_core::fencing::{
    self, Abilities, Action, Answer, Config, HEALTHY_AFTER_MS, Means, Record, priority_delay_ms,
    weight,
};
use crm_core::store::{Command, FenceRequest};
use crm_policy::plan::NodeView;
use std::collections::{BTreeMap, BTreeSet};

/// Pause before the cluster tries again to fence a node after all of its devices have failed, in
/// milliseconds; doubled each time.
const REST_MS: u64 = 2_000;
/// Longest such pause.
const REST_MAX_MS: u64 = 60_000;
/// How long a node that has just started waits for others that it has not heard, in milliseconds,
/// unless `dc-deadtime` is set.
const STARTUP_MS: u64 = 20_000;

/// If a node is heard this long after its fencing was confirmed, in milliseconds, it was not fenced
/// or is back, and the confirmation no longer counts. This is longer than heartbeats and data link
/// need to detect a dead node.
const HEARD_MS: u64 = 5_000;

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

/// A result that is not in the log yet.
#[derive(Debug, Clone)]
struct Unwritten {
    record: Record,
    requests: Vec<u64>,
    proposed: bool,
}

/// The fencing state of a controller.
#[derive(Debug, Default)]
pub(super) struct Fences {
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
    /// Nodes whose fencing was confirmed, each with the session that ended and the time of the
    /// confirmation.
    confirmed: BTreeMap<String, (u64, u64)>,
    /// Nodes that could not be fenced, each with the earliest time of a new attempt and the number
    /// of failures.
    resting: BTreeMap<String, (u64, u32)>,
    unwritten: Vec<Unwritten>,
    /// Nodes that the last plan wants fenced, each with the session that is meant and the reason.
    wanted: BTreeMap<String, (u64, String)>,
    /// When the next node may have to be fenced.
    later: Option<u64>,
    /// Until when this node, which has to be fenced, waits for another one to take the lead.
    handing_over: Option<u64>,
    /// Since when each node is online without interruption.
    online_since: BTreeMap<String, u64>,
    dice: u64,
    /// The wall clock minus this controller's clock, taken when no fencing was under way. It stays
    /// fixed during fencing, so that a step of the wall clock cannot shorten it.
    epoch_ms: u64,
}

impl Fences {
    pub(super) fn with_dice(dice: u64) -> Self {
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
}

impl Controller {
    /// Stores what the fence agents can do. The devices are then read from the configuration again.
    pub(super) fn fence_agents_told(&mut self, abilities: BTreeMap<String, Abilities>) {
        self.fences.abilities = abilities;
        self.fences.read = None;
    }

    /// Checks whether fencing of `node` is confirmed, so that nothing of its last known session
    /// runs any more.
    pub(super) fn is_fenced(&self, node: &str) -> bool {
        let ended = self.fences.confirmed.get(node).map(|(session, _)| *session);
        ended.is_some() && ended == self.session_of(node)
    }

    /// Checks whether the last plan wants the present session of `node` fenced.
    pub(super) fn is_wanted(&self, node: &str) -> bool {
        self.fences.wanted.get(node).is_some_and(|(of, _)| Some(*of) == self.session_of(node))
    }

    /// Makes this controller read the devices from the configuration again.
    pub(super) const fn reread_fencing(&mut self) {
        self.fences.read = None;
    }

    /// Returns the configured devices.
    pub(super) fn fences_devices(&self) -> impl Iterator<Item = &fencing::Device> {
        self.fences.fencer.config().devices()
    }

    /// Returns the nodes that the last plan wants fenced, each with the session that is meant and
    /// the reason.
    pub(super) fn wanted_fenced(&self) -> Vec<(String, u64, String)> {
        let wanted = self.fences.wanted.iter();
        wanted.map(|(node, (session, why))| (node.clone(), *session, why.clone())).collect()
    }

    /// Returns the fencer's clock: milliseconds since the epoch, without the steps of the wall
    /// clock.
    const fn fencer_ms(&self) -> u64 {
        self.fences.epoch_ms + self.now_ms
    }

    /// Returns when the next step of fencing is due, on this controller's clock.
    pub(super) fn fence_due(&self) -> Option<u64> {
        let wake = self.fences.fencer.next_wake_ms();
        let wake = wake.map(|at| self.now_ms + at.saturating_sub(self.fencer_ms()).max(1));
        let later = self.fences.later.map(|at| at.max(self.now_ms + 1));
        let heard = self.fences.confirmed.values().map(|(_, at)| at + HEARD_MS);
        let heard = heard.filter(|at| *at > self.now_ms);
        wake.into_iter().chain(later).chain(heard).min()
    }

    /// Returns the nodes that are being fenced now.
    #[must_use]
    pub fn fencing_now(&self) -> BTreeSet<String> {
        self.fences.fencer.pending().into_iter().map(str::to_owned).collect()
    }

    /// Returns the results of all fencing: those in the log, and those that are not written yet.
    #[must_use]
    pub fn fencing_history(&self) -> fencing::History {
        let mut history = self.state.fencing.history.clone();
        for entry in &self.fences.unwritten {
            if !history.records().any(|known| *known == entry.record) {
                history.push(entry.record.clone());
            }
        }
        history
    }

    /// Returns which devices reach which nodes, as far as this node has asked the devices.
    #[must_use]
    pub fn fencing_coverage(&self) -> fencing::Coverage {
        let config = Config::read(&self.state.cib, &self.fences.abilities, self.hardware_ms());
        config.coverage(self.fences.fencer.answers(), &self.relied_upon(), self.fencer_ms())
    }

    /// Runs fencing on the node that decides. A node that waits for a leader continues the requests
    /// that it has begun. All others drop theirs.
    pub(super) fn settle_fencing(&mut self) {
        let mut confirmed = std::mem::take(&mut self.fences.confirmed);
        let heard = |node: &str| node == self.me || self.peers.get(node).is_some_and(|p| p.alive);
        confirmed.retain(|node, (ended, at)| {
            self.session_of(node) == Some(*ended) && !(heard(node) && self.now_ms >= *at + HEARD_MS)
        });
        self.fences.confirmed = confirmed;
        if self.fences.fencer.next_wake_ms().is_none() {
            self.fences.epoch_ms = self.wall_ms.saturating_sub(self.now_ms);
        }
        match self.mode() {
            Mode::Leader | Mode::Alone => {
                if self.disarmed().is_some() && self.fences_for_the_cluster() {
                    // Requests of operators are in the log, and start again from there.
                    self.drop_fencing();
                }
                self.configure_fencer();
                self.show_fencer_the_world();
                self.take_requests();
                self.fence_the_lost();
                self.note_healthy();
                self.fence(fencer::Event::Tick);
            }
            Mode::Joining => self.fence(fencer::Event::Tick),
            // One of two nodes loses its leadership by fencing the other.
            Mode::Follower if self.leadership.leader.is_none() => self.fence(fencer::Event::Tick),
            Mode::Follower | Mode::NoQuorum => self.drop_fencing(),
        }
        self.write_records();
    }

    fn fences_for_the_cluster(&self) -> bool {
        self.fences.asked.values().any(|asked| matches!(asked, Asked::Cluster(_)))
    }

    fn drop_fencing(&mut self) {
        for (call, (_, node)) in std::mem::take(&mut self.fences.calls) {
            self.effects.push_back(Effect::CancelFence { call, node });
        }
        let fences = &mut self.fences;
        if fences.read.take().is_some() || !fences.asked.is_empty() {
            fences.asked.clear();
            fences.meant.clear();
            fences.world = World::default();
            fences.wanted.clear();
            fences.later = None;
            fences.handing_over = None;
            fences.registered.clear();
            fences.online_since.clear();
            fences.fencer = Fencer::default();
        }
    }

    fn configure_fencer(&mut self) {
        let idle = self.fences.unwritten.is_empty() && self.fences.asked.is_empty();
        if idle && *self.fences.fencer.history() != self.state.fencing.history {
            self.fences.fencer.remember(self.state.fencing.history.clone());
        }
        if self.fences.read == Some(self.state.version) {
            return;
        }
        self.fences.read = Some(self.state.version);
        let config = Config::read(&self.state.cib, &self.fences.abilities, self.hardware_ms());
        self.fence(fencer::Event::Configure(Box::new(config)));
    }

    fn show_fencer_the_world(&mut self) {
        let heard = |node: &&String| self.peers.get(*node).is_some_and(|p| p.alive);
        let leads = self.mode() == Mode::Leader;
        let mut live: BTreeSet<String> =
            self.others().filter(|_| leads).filter(heard).cloned().collect();
        let here = Some(self.me.clone()).filter(|_| !self.witness);
        live.extend(here.clone());
        let world = World { here: here.unwrap_or_default(), live, armed: self.starving() };
        if world != self.fences.world {
            self.fences.world = world.clone();
            self.fence(fencer::Event::World(world));
        }
        let registered = self.started_devices();
        let before = std::mem::replace(&mut self.fences.registered, registered.clone());
        for (device, node) in before.difference(&registered).cloned() {
            self.fence(fencer::Event::Unregistered { device, node });
        }
        for (device, node) in registered.difference(&before).cloned() {
            self.fence(fencer::Event::Registered { device, node });
        }
    }

    /// Returns which fence devices are started on which nodes, according to their histories.
    fn started_devices(&self) -> BTreeSet<(String, String)> {
        let config = self.fences.fencer.config();
        let others = self.state.status.nodes.iter().filter(|(node, _)| **node != self.me);
        let mut out = BTreeSet::new();
        for (node, status) in others.chain([(&self.me, &self.own.status)]) {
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
    fn take_requests(&mut self) {
        let leads = self.mode() == Mode::Leader;
        for (id, request) in self.state.fencing.requests.clone() {
            let known = self.fences.asked.values().any(|a| *a == Asked::Log(id))
                || self.fences.unwritten.iter().any(|u| u.requests.contains(&id));
            if !known && (leads || (!request.confirm && request.target != self.me)) {
                self.ask_for(Asked::Log(id), request);
            }
        }
    }

    /// Handles a request of an operator on this node. With a leader the request goes into the log.
    /// Without one this node acts itself, where it may.
    pub(super) fn fencing_asked(&mut self, request: FenceRequest) {
        match self.mode() {
            // A confirmation could let this node continue alone, and a witness must not.
            Mode::Joining | Mode::NoQuorum if self.witness => {}
            Mode::Alone => self.ask_for(Asked::Here, request),
            Mode::Leader | Mode::Follower => {
                self.propose(Command::AskFencing { request });
            }
            // The node that receives a confirmation accepts it even without a leader: of two nodes
            // that start, one may have to continue without the other.
            Mode::Joining | Mode::NoQuorum if request.confirm => {
                self.ask_for(Asked::Here, request);
            }
            Mode::Joining | Mode::NoQuorum => {}
        }
    }

    fn ask_for(&mut self, who: Asked, request: FenceRequest) {
        let FenceRequest { target, action, by, confirm } = request;
        if confirm {
            let order = self.new_order(who, &target);
            if self.alive(&target) {
                let why = if self.now_ms < self.listening_ms() {
                    format!(
                        "this node has just started, and still listens whether {target} is alive: try again"
                    )
                } else {
                    format!(
                        "{target} is alive: it sends heartbeats or volume data, or has just reported its status"
                    )
                };
                self.refuse_to_confirm(order, target, by, why);
            } else {
                self.fence_with(fencer::Event::Confirm { target, by }, Some(order));
            }
            return;
        }
        let reason = format!("{by} asked for it");
        self.order_fencing(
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
        );
    }

    fn refuse_to_confirm(&mut self, order: u64, target: String, by: String, why: String) {
        let record = Record {
            target,
            action: Action::Off,
            reason: format!("{by} said that it is off"),
            origin: by,
            automatic: false,
            begun_ms: self.wall_ms,
            ended_ms: self.wall_ms,
            verdict: fencing::Verdict::Failed { why },
            attempts: Vec::new(),
            notes: Vec::new(),
        };
        self.fencing_ended(&[order], record);
    }

    /// Registers a request and returns its number. The request is about the current session of the
    /// target, not about a later one that it may have when the answer comes.
    fn new_order(&mut self, who: Asked, target: &str) -> u64 {
        let session = self.session_of(target).unwrap_or(0);
        self.fences.orders += 1;
        self.fences.asked.insert(self.fences.orders, who);
        self.fences.meant.insert(self.fences.orders, session);
        self.fences.orders
    }

    fn order_fencing(&mut self, who: Asked, mut order: Order) {
        order.id = self.new_order(who, &order.target);
        order.dice = self.fences.roll();
        self.fence(fencer::Event::Request(order));
    }

    /// Records the nodes that the last plan wants fenced although they are alive, with the reasons.
    pub(super) fn plan_wants(&mut self, fences: &BTreeMap<String, String>) {
        let session = |node: &str| self.session_of(node).unwrap_or(0);
        let wanted = fences.iter().map(|(n, why)| (n.clone(), (session(n), why.clone())));
        let wanted = wanted.collect();
        if self.fences.wanted != wanted {
            // A plan without actions causes no further event that would start the fencing.
            self.fences.later = Some(self.now_ms).filter(|_| self.mode() != Mode::NoQuorum);
        }
        self.fences.wanted = wanted;
    }

    /// Returns the nodes that have to be fenced now, with the reasons, and the time when the next
    /// one may have to be. This node comes last.
    fn to_be_fenced(&self) -> (Vec<(String, String)>, Option<u64>) {
        let (mut out, mut later) = (Vec::new(), None);
        let devices = self.fences.fencer.config().devices().next().is_some();
        if !self.fencing_wanted() || !devices || self.disarmed().is_some() {
            return (out, later);
        }
        let begins = self.decider.started_ms() + self.startup_ms();
        let remotes = self.remote_nodes();
        for node in self.others().chain(&remotes).chain([&self.me]) {
            let asked = Asked::Cluster(node.clone());
            if self.is_fenced(node) || self.fences.asked.values().any(|a| *a == asked) {
                continue;
            }
            // A reboot would switch on again what an operator is switching off.
            if self.fences.fencer.pending().contains(node.as_str()) {
                continue;
            }
            let session = self.session_of(node).unwrap_or(0);
            let wanted = self.fences.wanted.get(node).filter(|(of, _)| *of == session);
            let lost = || {
                let lost = self.node_view(node) == NodeView::LOST;
                lost.then(|| "it was lost, and what it runs is not known".to_owned())
            };
            let why = wanted.map(|(_, why)| why.clone()).or_else(lost);
            let Some(why) = why.or_else(|| self.overdue(node)) else { continue };
            let unheard = *node != self.me
                && !remotes.contains(node)
                && self.peers.get(node).is_none_or(|p| p.session == 0);
            let rest = self.fences.resting.get(node).map_or(0, |(until, _)| *until);
            let from = rest.max(if unheard { begins } else { 0 });
            if self.now_ms < from {
                later = later.into_iter().chain([from]).min();
            } else {
                out.push((node.clone(), why));
            }
        }
        (out, later)
    }

    /// Returns how long a starting cluster waits for nodes that have not been heard
    /// (`dc-deadtime`).
    pub(super) fn startup_ms(&self) -> u64 {
        let configured = self.state.cib.properties.get("dc-deadtime").and_then(parse_duration_ms);
        configured.unwrap_or(STARTUP_MS)
    }

    fn fence_the_lost(&mut self) {
        let (due, later) = self.to_be_fenced();
        self.fences.later = later;
        // Without service quorum this node takes nothing over, so it need not fence any node.
        let held = self.held_by_votes();
        if due.iter().all(|(target, _)| *target != self.me) {
            self.fences.handing_over = None;
        }
        for (target, reason) in due.into_iter().filter(|_| !held) {
            if target == self.me && self.defers_own_fencing() {
                continue;
            }
            let delay_ms = self.priority_delay(&target);
            self.order_fencing(
                Asked::Cluster(target.clone()),
                Order {
                    id: 0,
                    target,
                    action: None,
                    reason,
                    origin: self.me.clone(),
                    automatic: true,
                    timeout_ms: None,
                    delay_ms,
                    dice: 0,
                },
            );
        }
    }

    /// Checks whether the fencing of this node has to wait. It fences the others first. Then it
    /// hands the lead over, so that a node that survives the fencing sees and records its result.
    /// If none takes the lead, this node orders its own fencing, which another node has to run.
    fn defers_own_fencing(&mut self) -> bool {
        if self.fences_for_the_cluster() {
            return true;
        }
        if self.fences.handing_over.is_none() {
            let heir = self.others().find(|node| self.online(node) && !self.is_wanted(node));
            let Some(to) = heir.cloned() else { return false };
            let why = "this node has to be fenced".to_owned();
            self.effects.push_back(Effect::HandOver { to, why });
            self.fences.handing_over = Some(self.now_ms + HAND_OVER_MS);
        }
        self.fences.handing_over.take_if(|until| self.now_ms >= *until);
        self.fences.later = self.fences.later.into_iter().chain(self.fences.handing_over).min();
        self.fences.handing_over.is_some()
    }

    /// Returns the delay before fencing `target` (`priority-fencing-delay`). If two nodes fence
    /// each other, the one that runs more goes first.
    fn priority_delay(&self, target: &str) -> u64 {
        let delay_ms = self.fences.fencer.config().priority_delay_ms;
        let race = self.state.members.len() == 2 && target != self.me && !self.is_remote(target);
        if delay_ms == 0 || !race {
            return 0;
        }
        let (mut here, mut there) = (self.weights(&self.me), self.weights(target));
        if (here.0, there.0) == (0, 0) {
            // No priorities are set, so the number of running resources decides.
            (here.0, there.0) = (here.1, there.1);
        }
        priority_delay_ms(delay_ms, (&self.me, here.0), (target, there.0))
    }

    /// Returns the sum of the priorities and the number of the resources on a node. A promoted one
    /// counts twice in the number.
    fn weights(&self, node: &str) -> (i64, i64) {
        let own = (node == self.me).then_some(&self.own.status);
        let status = own.or_else(|| self.state.status.nodes.get(node));
        let (cib, mut sum, mut number) = (&self.state.cib, 0_i64, 0_i64);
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

    /// Records in the log that a node has been online long enough. When it is lost again, it may be
    /// rebooted and need not stay off.
    fn note_healthy(&mut self) {
        if self.mode() != Mode::Leader {
            self.fences.online_since.clear();
            return;
        }
        let online: BTreeSet<String> =
            self.state.nodes().filter(|n| self.node_view(n).online).cloned().collect();
        self.fences.online_since.retain(|node, _| online.contains(node));
        for node in online {
            let since = *self.fences.online_since.entry(node.clone()).or_insert(self.now_ms);
            let history = &self.state.fencing.history;
            let due = self.now_ms >= since + HEALTHY_AFTER_MS;
            if due && history.fencings(&node, self.wall_ms) > 0 {
                self.fences.online_since.insert(node.clone(), self.now_ms);
                self.propose(Command::NodeHealthy { node, when_ms: self.wall_ms });
            }
        }
    }

    /// Passes the result of an attempt to the fencer.
    pub(super) fn fence_answered(&mut self, call: u64, answer: Answer) {
        if let Some((attempt, _)) = self.fences.calls.remove(&call) {
            self.fence(fencer::Event::Answer { attempt, answer });
        }
    }

    fn fence(&mut self, event: fencer::Event) {
        self.fence_with(event, None);
    }

    /// Passes an event to the fencer and handles its effects. `by_hand` is a request that the
    /// fencer has no number for: it ends with the result of this event.
    fn fence_with(&mut self, event: fencer::Event, by_hand: Option<u64>) {
        for effect in self.fences.fencer.handle(self.fencer_ms(), event) {
            match effect {
                fencer::Effect::Run { attempt, node, task, limit_ms } => {
                    self.fences.call += 1;
                    let call = self.fences.call;
                    self.fences.calls.insert(call, (attempt, node.clone()));
                    self.effects.push_back(Effect::Fence { call, node, task, limit_ms });
                }
                fencer::Effect::Cancel { attempt, node } => {
                    let found = self.fences.calls.iter().find(|(_, (known, _))| *known == attempt);
                    if let Some(call) = found.map(|(call, _)| *call) {
                        self.fences.calls.remove(&call);
                        self.effects.push_back(Effect::CancelFence { call, node });
                    }
                }
                fencer::Effect::Ended { mut ids, record } => {
                    ids.extend(by_hand);
                    self.fencing_ended(&ids, *record);
                }
            }
        }
    }

    fn fencing_ended(&mut self, ids: &[u64], record: Record) {
        let ok = record.evidence().is_some();
        let target = record.target.clone();
        let meant = ids.iter().filter_map(|id| self.fences.meant.remove(id)).max();
        if let Some(session) = meant.filter(|_| ok && record.action.fences()) {
            self.fences.confirmed.insert(target.clone(), (session, self.now_ms));
        }
        if ok {
            self.fences.resting.remove(&target);
        } else if record.automatic {
            let (_, times) = self.fences.resting.get(&target).copied().unwrap_or_default();
            let pause = REST_MS.saturating_mul(1 << times.min(5)).min(REST_MAX_MS);
            self.fences.resting.insert(target, (self.now_ms + pause, times + 1));
        }
        let mut requests = Vec::new();
        for id in ids {
            match self.fences.asked.remove(id) {
                Some(Asked::Log(request)) => requests.push(request),
                Some(Asked::Cluster(_) | Asked::Here) | None => {}
            }
        }
        let off =
            self.was_off(&record) && record.target != self.me && !self.is_remote(&record.target);
        self.effects.push_back(Effect::Fenced { record: Box::new(record.clone()), off });
        self.fences.unwritten.push(Unwritten { record, requests, proposed: false });
    }

    /// Checks for proof that the power was off: the confirmation of an operator, or of devices that
    /// all do more than guard access. For two nodes a watchdog is no such proof, because both could
    /// continue (ADR-0010).
    fn was_off(&self, record: &Record) -> bool {
        let Some(evidence) = record.evidence().filter(|_| record.action.fences()) else {
            return false;
        };
        let config = self.fences.fencer.config();
        let power = |id: &String| config.device(id).is_some_and(|d| !d.unfences);
        match evidence.means {
            Means::Hand => true,
            Means::Devices => evidence.devices.iter().all(power),
            Means::Watchdog => false,
        }
    }

    /// Writes results into the log, as soon as there is a quorum.
    fn write_records(&mut self) {
        let written = |u: &Unwritten| self.state.fencing.history.records().any(|r| *r == u.record);
        let mut unwritten = std::mem::take(&mut self.fences.unwritten);
        unwritten.retain(|u| !written(u));
        for entry in &mut unwritten {
            if !self.leadership.quorate {
                entry.proposed = false;
            } else if !std::mem::replace(&mut entry.proposed, true) {
                let (record, requests) = (Box::new(entry.record.clone()), entry.requests.clone());
                self.propose(Command::Fenced { record, requests });
            }
        }
        self.fences.unwritten = unwritten;
    }

    /// Explains to the operator why a lost node does not count as gone yet.
    pub(super) fn fencing_words(&self, node: &str) -> String {
        if self.fences.fencer.pending().contains(node) {
            return format!("{node} is being fenced");
        }
        let history = self.fencing_history();
        let last = history.records().rev().find(|r| r.target == node && r.action.fences());
        let tried = last.filter(|r| r.evidence().is_none()).map(|r| format!(" ({})", r.sentence()));
        format!(
            "{node} is not confirmed off{}; when you have checked that it is off: crm node fence {node} --confirm",
            tried.unwrap_or_default()
        )
    }
}
