//! This node's place in the cluster: its clocks, its copy of the log, its session and its mode.
//! Every other part reads this one. Only the controller changes it.
//!
//! # What always holds
//!
//! 1. **The session only grows, and a status is published under a newer one than the log has.**
//!    So a late result or order of an earlier session cannot be taken for a new one.
//! 2. **Results go to the log only between publishing and the loss of the quorum**
//!    ([`LocalNode::reports_to_log`]). At other times they stay in this node's own status, which is
//!    published whole in the next session.
//! 3. **The mode changes only in [`LocalNode::decide`]**, which runs once after each event. So all
//!    parts that settle afterwards act in the same mode.

use crate::event::Leadership;
use crm_core::cib::{Cib, Volume, parse_bool, parse_duration_ms, volume_of};
use crm_core::store::{Disarmed, State};
use crm_policy::plan::WithoutQuorum;
use crm_quorum::mode::{Decider, Decision, Facts, Mode, Running};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How long a node that has just started waits for others that it has not heard, in milliseconds,
/// unless `dc-deadtime` is set.
const STARTUP_MS: u64 = 20_000;

/// What is asked of the configuration after each event. It is searched once, when it changes.
#[derive(Debug, Default)]
struct Index {
    remote_nodes: BTreeSet<String>,
    /// The place of each volume in the configuration.
    volumes: BTreeMap<String, usize>,
    /// The primitives that manage each volume.
    managers: BTreeMap<String, Vec<String>>,
}

impl Index {
    fn of(cib: &Cib) -> Self {
        let mut managers: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for p in cib.primitives() {
            if let Some(volume) = volume_of(&p.agent.to_string(), |name| p.params.get(name)) {
                managers.entry(volume.to_owned()).or_default().push(p.id.clone());
            }
        }
        Self {
            remote_nodes: cib.remote_nodes().into_iter().map(|(name, _)| name).collect(),
            volumes: cib.volumes.iter().map(|volume| volume.name.clone()).zip(0..).collect(),
            managers,
        }
    }
}

/// The node that this controller runs on.
#[derive(Debug)]
pub(crate) struct LocalNode {
    name: String,
    /// This member is a witness, or was one until it was removed. It runs no agent.
    witness: bool,
    /// Monotonic time of the last event, in milliseconds.
    now_ms: u64,
    /// Wall clock at the last event, in milliseconds since the epoch.
    wall_ms: u64,
    utc_offset_s: i32,
    /// When the quorum came last.
    quorate_ms: u64,
    /// Session of this node. The log accepts results of the newest session only.
    session: u64,
    /// The log has this node's status of the present session, or will have it soon.
    published: bool,
    /// Decides what this node may do.
    decider: Decider,
    /// The replicated state, as of the last log entry applied here.
    state: Arc<State>,
    index: Index,
    /// Leader and majority, as reported by raft.
    leadership: Leadership,
    /// The other members removed this node. The text explains this to the operator.
    expelled: Option<String>,
}

impl LocalNode {
    pub(crate) fn new(name: String, session: u64, now_ms: u64) -> Self {
        Self {
            name,
            witness: false,
            now_ms,
            wall_ms: 0,
            utc_offset_s: 0,
            quorate_ms: now_ms,
            session,
            published: false,
            decider: Decider::new(now_ms),
            state: Arc::default(),
            index: Index::default(),
            leadership: Leadership::default(),
            expelled: None,
        }
    }

    pub(crate) const fn set_time(&mut self, now_ms: u64, wall_ms: u64) {
        self.now_ms = now_ms;
        self.wall_ms = wall_ms;
    }

    pub(crate) const fn set_utc_offset(&mut self, seconds: i32) {
        self.utc_offset_s = seconds;
    }

    /// Takes a newer state of the log. Returns the former one.
    pub(crate) fn adopt_state(&mut self, state: Arc<State>) -> Arc<State> {
        if state.members.contains_key(&self.name) {
            self.witness = state.is_witness(&self.name);
        }
        if !Arc::ptr_eq(&state.cib, &self.state.cib) {
            self.index = Index::of(&state.cib);
        }
        std::mem::replace(&mut self.state, state)
    }

    /// Takes a report of consensus. Returns true if the quorum was lost with it.
    pub(crate) fn adopt_leadership(&mut self, leadership: Leadership) -> bool {
        let before = std::mem::replace(&mut self.leadership, leadership);
        if self.quorate() && !before.quorate {
            self.quorate_ms = self.now_ms;
        }
        before.quorate && !self.quorate()
    }

    pub(crate) fn expel(&mut self, words: String) {
        self.expelled = Some(words);
    }

    /// Ends the session. The new number in our heartbeats tells the next leader that our status in
    /// the log is out of date.
    pub(crate) const fn end_session(&mut self) {
        if self.published {
            self.session += 1;
        }
        self.published = false;
    }

    /// Checks whether this node has a status that the log lacks and could take. A witness has none.
    pub(crate) fn may_publish(&self) -> bool {
        let node = self.state.members.get(&self.name).is_some_and(|member| member.role.is_node());
        self.quorate() && !self.published && node
    }

    /// Notes that the status is being published, under a session that is newer than the logged one.
    pub(crate) fn publish(&mut self) {
        if let Some(logged) = self.state.status.nodes.get(&self.name) {
            self.session = self.session.max(logged.session + 1);
        }
        self.published = true;
    }

    /// Notes that the log has refused the status.
    pub(crate) const fn unpublish(&mut self) {
        self.published = false;
    }

    /// Decides what this node may do. Returns true if the mode has changed.
    pub(crate) fn decide(&mut self, facts: &Facts) -> bool {
        let before = self.mode();
        self.decider.decide(self.now_ms, facts).mode != before
    }

    pub(crate) const fn name(&self) -> &String {
        &self.name
    }

    pub(crate) const fn witness(&self) -> bool {
        self.witness
    }

    pub(crate) const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub(crate) const fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    pub(crate) const fn utc_offset_s(&self) -> i32 {
        self.utc_offset_s
    }

    pub(crate) const fn quorate(&self) -> bool {
        self.leadership.quorate
    }

    pub(crate) const fn quorate_ms(&self) -> u64 {
        self.quorate_ms
    }

    pub(crate) const fn session(&self) -> u64 {
        self.session
    }

    pub(crate) const fn published(&self) -> bool {
        self.published
    }

    pub(crate) const fn state(&self) -> &Arc<State> {
        &self.state
    }

    pub(crate) const fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    pub(crate) fn expelled(&self) -> Option<&str> {
        self.expelled.as_deref()
    }

    pub(crate) const fn decider(&self) -> &Decider {
        &self.decider
    }

    pub(crate) const fn decision(&self) -> Decision {
        self.decider.decision()
    }

    pub(crate) const fn mode(&self) -> Mode {
        self.decision().mode
    }

    /// Checks whether this node decides for the whole cluster.
    pub(crate) const fn decides(&self) -> bool {
        matches!(self.mode(), Mode::Leader | Mode::Alone)
    }

    /// Checks whether this node neither leads nor follows, so that it can plan only for itself.
    pub(crate) const fn leaderless(&self) -> bool {
        matches!(self.mode(), Mode::Alone | Mode::NoQuorum | Mode::Joining)
    }

    /// Returns whether the log takes this node's results now.
    pub(crate) const fn reports_to_log(&self) -> bool {
        self.leadership.quorate && self.published
    }

    /// Checks that the log takes this node's results, and that the copy here has its status.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.reports_to_log() && self.synced(&self.name, self.session)
    }

    /// Checks whether the log here may lack entries that the others have. It has them all when it
    /// contains the status that this node published in the present quorum. Without a quorum there
    /// is nothing to wait for.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.leadership.quorate && !self.is_caught_up()
    }

    /// Checks that the log has the status of this session of a node.
    pub(crate) fn synced(&self, node: &str, session: u64) -> bool {
        session != 0
            && self.state.status.nodes.get(node).is_some_and(|status| status.session == session)
    }

    /// Returns the session of a node in the log; 0 if it has none.
    pub(crate) fn logged_session(&self, node: &str) -> u64 {
        self.state.status.nodes.get(node).map_or(0, |status| status.session)
    }

    /// The other members that run resources.
    pub(crate) fn others(&self) -> impl Iterator<Item = &String> {
        self.state.nodes().filter(|n| **n != self.name)
    }

    /// Returns the remote and guest nodes, also deleted ones that may still run resources.
    pub(crate) fn remote_nodes(&self) -> BTreeSet<String> {
        if self.state.has_old_members() {
            return BTreeSet::new();
        }
        let used = self.state.status.nodes.iter().filter(|(_, status)| status.in_use());
        let configured = self.index.remote_nodes.iter().cloned();
        configured.chain(used.map(|(name, _)| name.clone())).collect()
    }

    pub(crate) fn is_remote(&self, node: &str) -> bool {
        !self.state.members.contains_key(node) && self.remote_nodes().contains(node)
    }

    /// Returns the definition of a volume.
    pub(crate) fn volume(&self, name: &str) -> Option<&Volume> {
        self.state.cib.volumes.get(*self.index.volumes.get(name)?)
    }

    /// Returns the primitives that manage a volume.
    pub(crate) fn managers(&self, volume: &str) -> &[String] {
        self.index.managers.get(volume).map_or(&[], Vec::as_slice)
    }

    /// Returns the volumes that a primitive manages, each with that primitive.
    pub(crate) fn managed(&self) -> impl Iterator<Item = (&String, &String)> {
        self.index.managers.iter().flat_map(|(volume, ids)| ids.iter().map(move |id| (volume, id)))
    }

    /// Checks whether a lease says who may use a volume.
    pub(crate) fn has_leases(&self, volume: &str) -> bool {
        self.volume(volume).is_some_and(|volume| volume.options.has_leases())
    }

    pub(crate) fn fencing_enabled(&self) -> bool {
        self.state.cib.fencing_enabled()
    }

    /// Returns until when a node that was not heard yet may still be alive.
    pub(crate) const fn listening_ms(&self) -> u64 {
        self.decider.listening_ms()
    }

    /// Returns how long a starting cluster waits for nodes that have not been heard
    /// (`dc-deadtime`).
    pub(crate) fn startup_ms(&self) -> u64 {
        let configured = self.state.cib.properties.get("dc-deadtime").and_then(parse_duration_ms);
        configured.unwrap_or(STARTUP_MS)
    }

    /// Returns the suspension of fencing and recovery that is in force, if any. It applies only in
    /// modes with a decision for the cluster. A node without a quorum cannot see whether the
    /// suspension has ended, and applies `no-quorum-policy`.
    pub(crate) fn disarmed(&self) -> Option<&Disarmed> {
        let decides = matches!(self.mode(), Mode::Leader | Mode::Follower | Mode::Alone);
        self.state.disarmed_at(self.wall_ms).filter(|_| decides)
    }

    /// Returns what this node does in place of `no-quorum-policy`, if anything.
    pub(crate) const fn without_quorum(&self) -> Option<WithoutQuorum> {
        match self.decision().running {
            Running::Policy => None,
            Running::Keep => Some(WithoutQuorum::Freeze),
            Running::Stop => Some(WithoutQuorum::Stop),
        }
    }

    /// Returns what applies in place of `maintenance-mode`, if anything.
    pub(crate) fn maintenance(&self) -> Option<bool> {
        if self.expelled.is_some() { Some(false) } else { self.disarmed().map(|_| true) }
    }

    /// Checks whether this node has no quorum and has to stop its resources.
    pub(crate) fn stops_without_quorum(&self) -> bool {
        if self.mode() != Mode::NoQuorum {
            return false;
        }
        let property = |name: &str| self.state.cib.properties.get(name);
        let stops = match self.without_quorum() {
            Some(rule) => rule == WithoutQuorum::Stop,
            None => !matches!(property("no-quorum-policy"), Some("freeze" | "ignore")),
        };
        let maintenance = || property("maintenance-mode").and_then(parse_bool) == Some(true);
        stops && !self.maintenance().unwrap_or_else(maintenance)
    }
}
