//! The simulated cluster: a queue of events in virtual time, drawn from a seed.

mod membership;

use super::machine::{Machine, result};
use super::net::{Net, Port, Way};
use super::remotes::Remotes;
use crm_controller::{Controller, Effect, Event, Start, VolumeSeen};
use crm_core::cib::{Cib, Replica as ReplicaDef, Role, Volume};
use crm_core::fencing::{Answer, Task, Verb};
use crm_core::status::{OpResult, Token, rc};
use crm_core::store::{Build, Command, Edit, FenceRequest, Member, MemberRole, Outcome, State};
use crm_policy::plan::{ActionKind, OpSpec};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Milliseconds until a broken connection of the data plane is noticed.
const DATA_DEAD_MS: u64 = 900;
/// Milliseconds between two writes.
const WRITE_MS: u64 = 20;
/// Duration of a slow change of role in milliseconds.
const SLOW_MS: u64 = 3_000;

/// A fault or a command of the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Power off.
    Kill(String),
    /// Power on.
    Boot(String),
    /// Kill the control-plane daemon. It is started again 300 ms later.
    KillDaemon(String),
    /// Cut this node from all others.
    Isolate(String),
    /// Lose all packets on this way.
    Cut(Way),
    /// This node takes over the lead.
    Lead(String),
    /// Changes of role on this node take seconds from now on.
    Slow(String),
    /// Orders reach this node, but its answers to them are lost.
    LoseAnswers(String),
    /// Stops of `nfs` fail on this node until it loses power.
    Stick(String),
    /// Break the connection to a remote or guest node once.
    Disconnect(String),
    /// A resource ends by itself, wherever it runs.
    Crash(String),
    /// Join all links again.
    Heal,
    /// `crm node standby`.
    Standby(String),
    /// `crm node online`.
    Online(String),
    /// The fence device works from now on, or fails.
    Device {
        /// Whether it works.
        works: bool,
    },
    /// The fence device answers so many milliseconds after it has acted, from now on.
    SlowDevice(u64),
    /// `crm node fence NODE --confirm`, run on the first node.
    Confirm(String, String),
}

/// Something that must never happen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Virtual time in milliseconds.
    pub at_ms: u64,
    /// Description.
    pub what: String,
}

#[derive(Debug)]
enum Happening {
    Tick(String, u64),
    OpEnds(String, u64, u64, Box<OpSpec>),
    Settled(String, u64),
    Order(String, String, u64, Token, ActionKind),
    Answer(String, Token, bool),
    Look,
    Write,
    DaemonStarts(String, u64),
    DataStarts(String, u64),
    SyncDone(String, String),
    /// A machine that was fenced boots again.
    PowerOn(String),
    /// A call of the fence device ends: the node that requested it, the run of its daemon, the
    /// call, the node that runs it, the task.
    FenceEnds(String, u64, u64, String, Task),
    /// Its answer arrives: the node that requested it, the run of its daemon, the call, the answer.
    FenceAnswers(String, u64, u64, Answer),
    /// A resource moves to another machine by live migration: the source, its power losses so far,
    /// the target, the resource.
    Leaves(String, u64, String, String),
}

/// The simulated cluster.
#[derive(Debug)]
pub struct World {
    now_ms: u64,
    seq: u64,
    random: u64,
    queue: BTreeMap<(u64, u64), Happening>,
    machines: BTreeMap<String, Machine>,
    remotes: Remotes,
    net: Net,
    /// Pairs of nodes of which the second one has heard the present run of the first one.
    introduced: BTreeSet<(String, String)>,
    cut_since: BTreeMap<(String, String), u64>,
    known_sessions: BTreeMap<(String, String), u64>,
    state: State,
    leader: Option<String>,
    leader_since: u64,
    term: u64,
    proposals: BTreeMap<String, VecDeque<Command>>,
    orders_waiting: BTreeMap<u64, (String, Token)>,
    next_order: u64,
    acked: u64,
    asked: BTreeSet<String>,
    /// Nodes on which changes of role take [`SLOW_MS`] longer.
    slow: BTreeSet<String>,
    /// Fencing is enabled, so the checks also cover nodes that are cut off.
    fenced: bool,
    device_works: bool,
    device_delay_ms: u64,
    /// Nodes that the device has fenced, in order.
    fencings: Vec<String>,
    violations: Vec<Violation>,
}

impl World {
    /// Returns a cluster of `nodes` with this CIB. All machines are off.
    #[must_use]
    pub fn new(seed: u64, nodes: &[&str], mut cib: Cib) -> Self {
        let fenced = cib.properties.get("stonith-enabled") == Some("true");
        let mut state = State::default();
        state.apply(Command::Found { name: "sim".to_owned(), uuid: "sim".to_owned() });
        for (id, name) in (1u64..).zip(nodes) {
            let member = Member::new(id, format!("10.0.0.{id}:7631"));
            state.apply(Command::SetMember { name: (*name).to_owned(), member });
        }
        cib.nodes.clone_from(&state.cib.nodes);
        cib.volumes = vec![Volume {
            name: "r0".to_owned(),
            size_bytes: 1 << 20,
            device: "/dev/drbd0".to_owned(),
            replicas: nodes
                .iter()
                .map(|n| ReplicaDef { node: (*n).to_owned(), disk: "/d".to_owned() })
                .collect(),
            port: 7000,
            day0: 1,
            assume_clean: true,
            small_sectors: false,
            options: crm_core::cib::VolumeOptions::default(),
            far: [].into(),
        }];
        let base = state.version;
        let (author, message) = ("sim".to_owned(), "load".to_owned());
        state.apply(Command::CommitCib { base, cib: Box::new(cib), author, message, when_ms: 0 });
        let mut world = Self {
            now_ms: 1,
            seq: 0,
            random: seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1,
            queue: BTreeMap::new(),
            machines: nodes.iter().map(|n| ((*n).to_owned(), Machine::new())).collect(),
            remotes: Remotes::default(),
            net: Net::default(),
            introduced: BTreeSet::new(),
            cut_since: BTreeMap::new(),
            known_sessions: BTreeMap::new(),
            state,
            leader: None,
            leader_since: 0,
            term: 0,
            proposals: BTreeMap::new(),
            orders_waiting: BTreeMap::new(),
            next_order: 0,
            acked: 0,
            asked: BTreeSet::new(),
            slow: BTreeSet::new(),
            fenced,
            device_works: true,
            device_delay_ms: 0,
            fencings: Vec::new(),
            violations: Vec::new(),
        };
        world.at(1, Happening::Write);
        world
    }

    /// Adds a witness. Its machine is off.
    pub fn add_witness(&mut self, name: &str) {
        let member =
            Member { role: MemberRole::Witness, ..Member::new(99, "10.0.0.99:7631".to_owned()) };
        self.state.apply(Command::SetMember { name: name.to_owned(), member });
        self.machines.insert(name.to_owned(), Machine::new());
    }

    /// Returns the members that are no witnesses.
    fn nodes(&self) -> Vec<String> {
        self.state.nodes().cloned().collect()
    }

    /// Raises the cluster to the feature level of this build.
    pub fn report_builds(&mut self) {
        for (node, member) in self.state.members.clone() {
            self.state.apply(Command::Build {
                node,
                raft_id: member.raft_id,
                build: Build::this(),
            });
        }
    }

    /// Commits a configuration without volumes, at the feature level of this build.
    pub fn configure(&mut self, mut cib: Cib) -> Outcome {
        self.report_builds();
        cib.nodes.clone_from(&self.state.cib.nodes);
        self.fenced = cib.fencing_enabled();
        self.remotes.configure(&cib);
        let (base, author, message) = (self.state.version, String::new(), String::new());
        self.command(Command::CommitCib { base, cib: Box::new(cib), author, message, when_ms: 0 })
    }

    /// Writes an operator's command to the log.
    pub fn command(&mut self, command: Command) -> Outcome {
        let outcome = self.state.apply(command);
        self.publish();
        outcome
    }

    /// Describes the world, for the message of a failing test.
    #[must_use]
    pub fn describe(&self) -> String {
        let mut out = format!("at {} ms, {} writes acknowledged\n", self.now_ms, self.acked);
        for (name, machine) in self.machines.iter().chain(&self.remotes.machines) {
            let daemon = machine.daemon.as_ref();
            let plan = daemon.map(Controller::plan_now);
            let lines = [
                format!("{name}: on {} {:?}", machine.on, machine.active),
                format!(
                    "  {:?} {:?}",
                    daemon.map(Controller::mode),
                    daemon.and_then(Controller::waiting)
                ),
                format!("  busy {:?} {:?}", daemon.map(Controller::busy), machine.replica),
                format!("  plan {:?}", plan.as_ref().map(|p| &p.summary)),
                format!(
                    "  why {:?}",
                    plan.map(|p| p.reasons.into_iter().map(|r| r.text).collect::<Vec<_>>())
                ),
            ];
            out += &lines.join("\n");
            out.push('\n');
        }
        out
    }

    /// Returns the violations that were found.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// Returns the virtual time in milliseconds.
    #[must_use]
    pub const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns a random number below `limit`.
    pub fn draw(&mut self, limit: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % limit.max(1)
    }

    /// Returns the nodes on which `resource` is active, with its role.
    #[must_use]
    pub fn active(&self, resource: &str) -> Vec<(String, Role)> {
        let on = self.machines.iter().chain(&self.remotes.machines).filter(|(_, m)| m.on);
        on.filter_map(|(n, m)| Some((n.clone(), *m.active.get(resource)?))).collect()
    }

    /// Returns the member that leads.
    #[must_use]
    pub fn leader(&self) -> Option<&str> {
        self.leader.as_deref()
    }

    /// Checks whether the log names the replica of `node` as in sync.
    #[must_use]
    pub fn in_sync(&self, node: &str) -> bool {
        self.state.up_to_date("r0").contains(node)
    }

    /// Returns the number of the last acknowledged write.
    #[must_use]
    pub const fn acknowledged(&self) -> u64 {
        self.acked
    }

    /// Returns the number of the last write that the replica of `node` holds.
    #[must_use]
    pub fn held(&self, node: &str) -> u64 {
        self.machines.get(node).map_or(0, |m| m.replica.held)
    }

    fn at(&mut self, at_ms: u64, what: Happening) {
        // Every look asks for the next ones, so equal requests would multiply.
        if matches!(what, Happening::Look) && at_ms > self.now_ms {
            let mut then = self.queue.range((at_ms, 0)..=(at_ms, u64::MAX));
            if then.any(|(_, other)| matches!(other, Happening::Look)) {
                return;
            }
        }
        self.seq += 1;
        self.queue.insert((at_ms, self.seq), what);
    }

    /// Injects a fault or runs a command.
    pub fn inject(&mut self, fault: &Fault) {
        match fault {
            Fault::Kill(node) => self.power_off(node),
            Fault::Boot(node) => self.power_on(node),
            Fault::KillDaemon(node) => {
                let Some(machine) = self.machines.get_mut(node) else { return };
                if machine.on && machine.daemon.take().is_some() {
                    machine.life += 1;
                    let life = machine.life;
                    self.proposals.remove(node);
                    self.at(self.now_ms + 300, Happening::DaemonStarts(node.clone(), life));
                }
            }
            Fault::Isolate(node) => {
                self.net.isolated.insert(node.clone());
                self.remotes.cut(node);
            }
            Fault::Cut(way) => drop(self.net.cuts.insert(way.clone())),
            Fault::Lead(node) => self.hand_over(node),
            Fault::Slow(node) => drop(self.slow.insert(node.clone())),
            Fault::LoseAnswers(node) => drop(self.net.unanswered.insert(node.clone())),
            Fault::Stick(node) => {
                self.machines.entry(node.clone()).and_modify(|machine| machine.stuck = true);
            }
            Fault::Disconnect(node) => self.remotes.cut(node),
            Fault::Crash(resource) => {
                for machine in self.machines.values_mut().chain(self.remotes.machines.values_mut())
                {
                    machine.active.remove(resource);
                }
            }
            Fault::Heal => {
                let before = std::mem::take(&mut self.net);
                if !before.cuts.is_empty() || !before.isolated.is_empty() {
                    self.handshakes();
                }
            }
            Fault::Device { works } => self.device_works = *works,
            Fault::SlowDevice(ms) => self.device_delay_ms = *ms,
            Fault::Confirm(on, target) => {
                let (target, by) = (target.clone(), "root".to_owned());
                let request = FenceRequest { target, action: None, by, confirm: true };
                self.event(on, Event::FencingAsked(request));
            }
            Fault::Standby(node) => self.edit(node, "on"),
            Fault::Online(node) => self.edit(node, "off"),
        }
        self.at(self.now_ms, Happening::Look);
    }

    fn edit(&mut self, node: &str, value: &str) {
        if self.leader.is_none() {
            return;
        }
        let (node, name) = (node.to_owned(), "standby".to_owned());
        let edits = vec![Edit::NodeAttr { node, name, value: Some(value.to_owned()) }];
        let (author, message) = ("sim".to_owned(), "edit".to_owned());
        self.command(Command::Edit { edits, author, message, when_ms: 0 });
    }

    fn power_off(&mut self, node: &str) {
        self.remotes.power(node, false);
        let Some(machine) = self.machines.get_mut(node) else { return };
        machine.on = false;
        machine.outages += 1;
        machine.life += 1;
        machine.daemon = None;
        machine.current = false;
        machine.stuck = false;
        machine.active.clear();
        machine.attached = machine.replica.up;
        machine.replica.up = false;
        machine.replica.primary = false;
        machine.replica.up_to_date = false;
        machine.replica.dropped.clear();
        self.proposals.remove(node);
    }

    fn power_on(&mut self, node: &str) {
        self.remotes.power(node, true);
        let Some(machine) = self.machines.get_mut(node) else { return };
        if machine.on {
            return;
        }
        machine.on = true;
        machine.life += 1;
        let life = machine.life;
        // The data plane and the daemon are two services. Either may start first, and the peers of
        // the data plane notice its start at once.
        let (data, daemon) = (self.now_ms + 1 + self.draw(400), self.now_ms + 1 + self.draw(800));
        self.at(data, Happening::DataStarts(node.to_owned(), life));
        self.at(daemon, Happening::DaemonStarts(node.to_owned(), life));
    }

    /// Attaches the replica again after a boot, if it was attached before.
    fn start_data(&mut self, node: &str) {
        let Some(machine) = self.machines.get_mut(node) else { return };
        machine.replica.up = machine.attached || machine.replica.up;
        if machine.replica.up && !machine.active.contains_key("drbd_nfs") {
            machine.active.insert("drbd_nfs".to_owned(), Role::Started);
        }
        self.handshakes();
        self.look();
    }

    /// Returns the operations that have ended on `node` since the last call, without monitors.
    pub fn take_log(&mut self, node: &str) -> Vec<String> {
        let machine = self.machines.get_mut(node).or_else(|| self.remotes.machines.get_mut(node));
        machine.map(|m| std::mem::take(&mut m.log)).unwrap_or_default()
    }

    /// Runs until `until_ms`.
    pub fn run(&mut self, until_ms: u64) {
        while let Some((&(at_ms, seq), _)) = self.queue.iter().next() {
            if at_ms > until_ms {
                break;
            }
            let Some(what) = self.queue.remove(&(at_ms, seq)) else { break };
            self.now_ms = self.now_ms.max(at_ms);
            self.happen(what);
            for ((member, life), node) in self.remotes.follow(&self.machines) {
                if self.life(&member) == life {
                    self.event(&member, Event::RemoteLost { node });
                }
            }
            self.check();
        }
        self.now_ms = until_ms;
    }

    fn happen(&mut self, what: Happening) {
        match what {
            Happening::Tick(node, life) => {
                if self.life(&node) == life {
                    self.event(&node, Event::Tick);
                }
            }
            Happening::OpEnds(node, life, call_id, spec) => {
                if self.life(&node) == life {
                    self.op_ends(&node, call_id, &spec);
                }
            }
            Happening::Settled(node, life) => {
                if self.life(&node) == life {
                    self.settle_proposal(&node);
                }
            }
            Happening::Order(from, to, session, token, work) => {
                self.deliver_order(from, &to, session, token, work);
            }
            Happening::Answer(node, token, accepted) => {
                self.event(&node, Event::OrderAnswered { token, accepted });
            }
            Happening::Look => self.look(),
            Happening::Write => self.write(),
            Happening::DaemonStarts(node, life) => {
                if self.life(&node) == life {
                    self.start_daemon(&node);
                }
            }
            Happening::DataStarts(node, life) => {
                if self.life(&node) == life {
                    self.start_data(&node);
                }
            }
            Happening::SyncDone(primary, peer) => self.sync_done(&primary, &peer),
            Happening::PowerOn(node) => {
                self.power_on(&node);
                self.look();
            }
            Happening::FenceEnds(asker, life, call, runner, task) => {
                self.fence_ends(&asker, life, call, &runner, &task);
            }
            Happening::FenceAnswers(asker, life, call, answer) => {
                if self.life(&asker) == life {
                    self.event(&asker, Event::FenceAnswered { call, answer });
                }
            }
            Happening::Leaves(from, outages, to, resource) => {
                self.leaves(&from, outages, &to, &resource);
            }
        }
    }

    /// Nodes that the device has fenced, in order.
    #[must_use]
    pub fn fencings(&self) -> &[String] {
        &self.fencings
    }

    /// Ends a call of the fence device. Every node can reach the device, even one that is cut off
    /// from the others, because the device has its own network.
    fn fence_ends(&mut self, asker: &str, life: u64, call: u64, runner: &str, task: &Task) {
        let ran = self.on(runner) && (runner == asker || self.linked(asker, runner));
        let works = ran && self.device_works;
        if works
            && let Some(target) = &task.target
            && matches!(task.verb, Verb::Off | Verb::Reboot)
        {
            self.fencings.push(target.clone());
            self.power_off(target);
            if task.verb == Verb::Reboot {
                let target = target.clone();
                let at = self.now_ms + 500 + self.draw(4_000);
                self.at(at, Happening::PowerOn(target));
            }
            self.look();
        }
        let answer = Answer { exit: Some(i32::from(!works)), ..Answer::default() };
        let answers = Happening::FenceAnswers(asker.to_owned(), life, call, answer);
        self.at(self.now_ms + self.device_delay_ms, answers);
    }

    /// Moves a resource by live migration. The agent does this even if its daemon has died. The
    /// resource is never on both machines.
    fn leaves(&mut self, from: &str, outages: u64, to: &str, resource: &str) {
        if !self.linked(from, to) || !self.on(to) {
            return;
        }
        let source = self.machines.get_mut(from).filter(|m| m.on && m.outages == outages);
        if let Some(role) = source.and_then(|m| m.active.remove(resource))
            && let Some(target) = self.machines.get_mut(to)
        {
            target.active.insert(resource.to_owned(), role);
        }
    }

    fn life(&self, node: &str) -> u64 {
        self.machines.get(node).map_or(0, |m| m.life)
    }

    fn linked(&self, a: &str, b: &str) -> bool {
        self.net.connects(a, b, Port::Calls)
    }

    fn on(&self, node: &str) -> bool {
        self.machines.get(node).is_some_and(|m| m.on)
    }

    fn runs(&self, node: &str) -> bool {
        self.machines.get(node).is_some_and(|m| m.on && m.daemon.is_some())
    }

    fn start_daemon(&mut self, node: &str) {
        let (session, now_ms, dice) = (self.now_ms, self.now_ms, self.draw(u64::MAX));
        // Raft may connect before the first heartbeat arrives.
        let heard_from = now_ms + self.draw(600);
        self.at(heard_from, Happening::Look);
        self.known_sessions.retain(|(listener, _), _| listener != node);
        self.introduced.retain(|(a, b)| a != node && b != node);
        let Some(machine) = self.machines.get_mut(node) else { return };
        let (me, records) = (node.to_owned(), machine.kept.clone());
        machine.heard_from = heard_from;
        machine.tick_at = None;
        machine.daemon = Some(Controller::new(Start { me, session, records, dice, now_ms }));
        let state = Arc::new(self.state.clone());
        self.event(node, Event::State(state));
        self.report_volume(node);
        self.look();
    }

    fn event(&mut self, node: &str, event: Event) {
        let now_ms = self.now_ms;
        let Some(machine) = self.machines.get_mut(node) else { return };
        let Some(daemon) = machine.daemon.as_mut() else { return };
        daemon.handle(now_ms, now_ms, event);
        let life = machine.life;
        let mut effects = Vec::new();
        while let Some(effect) = daemon.poll() {
            effects.push(effect);
        }
        let due = daemon.deadline().map(|due| due.max(now_ms + 1));
        // One scheduled tick is enough. A later one is requested when it has come.
        let due = due.filter(|due| machine.tick_at.is_none_or(|at| at <= now_ms || *due < at));
        if let Some(due) = due {
            machine.tick_at = Some(due);
            self.at(due, Happening::Tick(node.to_owned(), life));
        }
        for effect in effects {
            self.effect(node, life, effect);
        }
    }

    fn effect(&mut self, node: &str, life: u64, effect: Effect) {
        match effect {
            Effect::Propose(command) => {
                let queue = self.proposals.entry(node.to_owned()).or_default();
                queue.push_back(*command);
                if queue.len() == 1 {
                    self.at(self.now_ms + 3, Happening::Settled(node.to_owned(), life));
                }
            }
            Effect::ForgetProposals => {
                self.proposals.remove(node);
            }
            Effect::SetSession(session) => {
                self.machines.entry(node.to_owned()).and_modify(|m| m.announced = session);
                self.at(self.now_ms + 5, Happening::Look);
            }
            Effect::HandOver { to, .. } => self.hand_over(&to),
            Effect::Order { node: to, session, token, work } => {
                let from = node.to_owned();
                self.at(self.now_ms + 1, Happening::Order(from, to, session, token, work));
            }
            Effect::AnswerOrder { reply, result } => {
                if let Some((to, token)) = self.orders_waiting.remove(&reply) {
                    let accepted = result.is_ok() && !self.net.unanswered.contains(node);
                    self.at(self.now_ms + 1, Happening::Answer(to, token, accepted));
                }
            }
            Effect::Run { call_id, spec } => {
                self.remotes.begin(&(node.to_owned(), life), &spec);
                let slow = spec.changes_role() && self.slow.contains(&spec.node);
                let takes = 10 + self.draw(60) + if slow { SLOW_MS } else { 0 };
                if spec.op == "migrate_to"
                    && let Some(to) = spec.peer()
                {
                    let (from, resource) = (node.to_owned(), spec.resource.clone());
                    let outages = self.machines.get(node).map_or(0, |m| m.outages);
                    self.at(self.now_ms + takes, Happening::Leaves(from, outages, to, resource));
                }
                let end = Happening::OpEnds(node.to_owned(), life, call_id, spec);
                self.at(self.now_ms + takes, end);
            }
            Effect::KeepRecords(records) => {
                if let Some(machine) = self.machines.get_mut(node) {
                    machine.kept = records;
                }
            }
            Effect::DropPeers { volume: _, peers, epoch: _ } => {
                if let Some(machine) = self.machines.get_mut(node) {
                    machine.replica.dropped.extend(peers);
                }
                self.asked.remove(node);
            }
            // The replicas here start with equal data, and there is no old data to lose.
            Effect::BeginVolume { .. }
            | Effect::DoubtVolume { .. }
            | Effect::VolumeRecorded { .. }
            | Effect::Serve { .. }
            | Effect::Resign { .. }
            | Effect::ExcludeVolume { .. } => {}
            Effect::Fence { call, node: runner, task, limit_ms: _ } => {
                let takes = 50 + self.draw(800);
                let end = Happening::FenceEnds(node.to_owned(), life, call, runner, task);
                self.at(self.now_ms + takes, end);
            }
            // A fence call in progress continues, and its answer is ignored.
            Effect::CancelFence { .. } | Effect::Fenced { .. } => {}
            Effect::Suicide { .. } | Effect::Yielded => {}
        }
    }

    fn settle_proposal(&mut self, node: &str) {
        let life = self.life(node);
        let quorate = self.quorate(node);
        let Some(queue) = self.proposals.get_mut(node) else { return };
        if !quorate {
            self.at(self.now_ms + 50, Happening::Settled(node.to_owned(), life));
            return;
        }
        let Some(command) = queue.pop_front() else { return };
        let more = !queue.is_empty();
        let refused = matches!(self.state.apply(command), Outcome::Refused { .. });
        self.event(node, if refused { Event::Refused } else { Event::Proposed });
        self.publish();
        if more {
            self.at(self.now_ms + 3, Happening::Settled(node.to_owned(), life));
        }
    }

    fn publish(&mut self) {
        let state = Arc::new(self.state.clone());
        let nodes: Vec<String> = self.machines.keys().cloned().collect();
        for node in nodes {
            if self.quorate(&node) {
                self.event(&node, Event::State(Arc::clone(&state)));
            }
        }
    }

    fn deliver_order(
        &mut self,
        from: String,
        to: &str,
        session: u64,
        token: Token,
        work: ActionKind,
    ) {
        if !self.linked(&from, to) || !self.runs(to) {
            self.at(self.now_ms + 1, Happening::Answer(from, token, false));
            return;
        }
        self.next_order += 1;
        self.orders_waiting.insert(self.next_order, (from, token));
        let reply = self.next_order;
        self.event(to, Event::Ordered { reply, session, token, work });
    }

    // --- the volume -----------------------------------------------------------------------------

    fn connected(&self, a: &str, b: &str) -> bool {
        let up = |n: &str| self.machines.get(n).is_some_and(|m| m.on && m.replica.up);
        up(a) && up(b) && self.net.connects(a, b, Port::Data)
    }

    fn away(&self, node: &str) -> BTreeSet<String> {
        let peers = self.state.nodes().filter(|peer| *peer != node);
        peers.filter(|peer| !self.connected(node, peer)).cloned().collect()
    }

    /// Checks that a replica is connected to enough others to write: of three or more, a majority.
    fn has_replicas(&self, node: &str) -> bool {
        let all = self.state.nodes().count();
        all < 3 || (all - self.away(node).len()) * 2 > all
    }

    fn report_volume(&mut self, node: &str) {
        let Some(machine) = self.machines.get(node) else { return };
        let replica = &machine.replica;
        let away = self.away(node);
        let score = (replica.up && replica.up_to_date && self.has_replicas(node)).then_some(10_000);
        let (up, primary, up_to_date) = (replica.up, replica.primary, replica.up_to_date);
        if let Some(machine) = self.machines.get_mut(node) {
            machine.away.clone_from(&away);
        }
        let undecided = up && !primary && !up_to_date;
        let name = "r0".to_owned();
        let seen = VolumeSeen { name, up, score, undecided, primary, away, ..Default::default() };
        self.event(node, Event::Volume(seen));
    }

    fn op_ends(&mut self, node: &str, call_id: u64, spec: &OpSpec) {
        if self.state.is_witness(node) {
            let what = format!("the witness ran {} of {}", spec.op, spec.resource);
            self.violations.push(Violation { at_ms: self.now_ms, what });
        }
        let daemon = (node.to_owned(), self.life(node));
        if let Some(mut result) = self.remotes.end(daemon, spec, call_id, &self.net.isolated) {
            result.when_ms = self.now_ms;
            return self.event(node, Event::OpEnded { call_id, result: Box::new(result) });
        }
        let volume = spec.agent.ends_with(":drbd");
        if volume && spec.op == "promote" && !self.promote(node, spec) {
            let result = Box::new(result(spec, call_id, rc::ERR_GENERIC));
            self.event(node, Event::OpEnded { call_id, result });
            return;
        }
        let Some(machine) = self.machines.get_mut(node) else { return };
        let result = Box::new(OpResult { when_ms: self.now_ms, ..machine.run(spec, call_id) });
        if volume {
            match spec.op.as_str() {
                "start" => machine.replica.up = true,
                "demote" => machine.replica.primary = false,
                "stop" => {
                    machine.replica.primary = false;
                    machine.replica.up = false;
                }
                _ => {}
            }
            if matches!(spec.op.as_str(), "start" | "stop" | "demote") {
                self.handshakes();
            }
            self.report_volume(node);
        }
        self.event(node, Event::OpEnded { call_id, result });
    }

    /// Simulates the handshakes of the replicas: the one with the newest write is up to date, and
    /// the others are resynced.
    fn handshakes(&mut self) {
        let nodes = self.nodes();
        for node in &nodes {
            let mut met: Vec<&Machine> = Vec::new();
            for other in nodes.iter().filter(|o| *o != node && self.connected(node, o)) {
                met.extend(self.machines.get(other));
            }
            let known_good = met.iter().filter(|m| m.replica.up_to_date).count() > 0;
            let most = met.iter().map(|m| m.replica.held).max();
            let everyone = met.len() + 1 == nodes.len();
            let Some(machine) = self.machines.get_mut(node) else { continue };
            let held = machine.replica.held;
            if machine.on && machine.replica.up && !machine.replica.up_to_date {
                machine.replica.up_to_date =
                    (known_good || everyone) && most.is_some_and(|most| held >= most);
            }
        }
        let primary = self.machines.iter().find(|(_, m)| m.on && m.replica.primary);
        let Some(primary) = primary.map(|(n, _)| n.clone()) else {
            for node in nodes {
                self.report_volume(&node);
            }
            return;
        };
        for node in nodes {
            if node != primary && self.connected(&primary, &node) {
                self.at(self.now_ms + 50, Happening::SyncDone(primary.clone(), node));
            }
        }
    }

    fn sync_done(&mut self, primary: &str, peer: &str) {
        if !self.connected(primary, peer) {
            return;
        }
        let Some(source) = self.machines.get_mut(primary) else { return };
        if !source.replica.primary {
            return;
        }
        let was_dropped = source.replica.dropped.remove(peer);
        let held = source.replica.held;
        let Some(target) = self.machines.get_mut(peer) else { return };
        let behind = target.replica.held < held || !target.replica.up_to_date;
        target.replica.held = held;
        target.replica.up_to_date = true;
        self.report_volume(peer);
        if was_dropped || behind {
            let peers = BTreeSet::from([peer.to_owned()]);
            self.event(primary, Event::Resynced { volume: "r0".to_owned(), peers });
        }
    }

    fn promote(&mut self, node: &str, spec: &OpSpec) -> bool {
        let lost = spec.params.get("CRM_meta_lost_peers").cloned().unwrap_or_default();
        let lost: BTreeSet<String> = lost.split_whitespace().map(str::to_owned).collect();
        let others: Vec<String> = self.nodes().into_iter().filter(|n| n != node).collect();
        let connected: Vec<&String> = others.iter().filter(|o| self.connected(node, o)).collect();
        let other_primary = connected
            .iter()
            .any(|o| self.machines.get(o.as_str()).is_some_and(|m| m.replica.primary));
        let unknown = others.iter().any(|o| !connected.contains(&o) && !lost.contains(o));
        let majority = self.has_replicas(node);
        let Some(machine) = self.machines.get_mut(node) else { return false };
        // If peers are away, the record may confirm that this replica is up to date.
        let ready = machine.replica.up_to_date || connected.len() < others.len();
        if other_primary || unknown || !majority || !ready {
            return false;
        }
        machine.replica.up_to_date = true;
        if machine.replica.held < self.acked {
            let what = format!(
                "{node} promoted with write {} of {} acknowledged",
                machine.replica.held, self.acked
            );
            self.violations.push(Violation { at_ms: self.now_ms, what });
        }
        machine.replica.primary = true;
        machine.replica.dropped = lost;
        self.handshakes();
        true
    }

    /// Writes on every primary on which the volume is mounted, as the application would.
    fn write(&mut self) {
        self.at(self.now_ms + WRITE_MS, Happening::Write);
        let nodes = self.nodes();
        let primaries: Vec<String> = nodes
            .iter()
            .filter(|n| self.machines.get(*n).is_some_and(|m| m.on && m.replica.primary))
            .cloned()
            .collect();
        for primary in primaries {
            let peers: Vec<String> = nodes.iter().filter(|n| **n != primary).cloned().collect();
            let Some(machine) = self.machines.get(&primary) else { continue };
            let dropped = machine.replica.dropped.clone();
            let wanted: Vec<&String> = peers.iter().filter(|p| !dropped.contains(*p)).collect();
            let missing: BTreeSet<String> = wanted
                .iter()
                .filter(|p| !self.connected(&primary, p))
                .map(|p| (*p).clone())
                .collect();
            if !missing.is_empty() {
                let since = self.cut_since.get(&(
                    format!("{primary}/data"),
                    missing.iter().next().cloned().unwrap_or_default(),
                ));
                if since.is_some_and(|s| self.now_ms > s + DATA_DEAD_MS) {
                    self.asked.insert(primary.clone());
                    self.event(
                        &primary,
                        Event::MayDrop { volume: "r0".to_owned(), peers: missing },
                    );
                } else {
                    self.at(self.now_ms + 1, Happening::Look);
                }
                continue;
            }
            if !self.has_replicas(&primary) {
                continue;
            }
            let targets: Vec<String> = wanted.into_iter().cloned().collect();
            let next = self.acked + 1;
            for node in targets.iter().chain([&primary]) {
                if let Some(m) = self.machines.get_mut(node) {
                    m.replica.held = next;
                }
            }
            self.acked = next;
        }
    }

    // --- what must never happen -----------------------------------------------------------------

    fn check(&mut self) {
        let primaries =
            self.machines.values().filter(|m| m.on && m.replica.primary && m.replica.up).count();
        let linked_primaries = self
            .machines
            .iter()
            .filter(|(n, m)| m.on && m.replica.primary && (self.fenced || !self.net.silences(n)))
            .count();
        if linked_primaries > 1 {
            let what = format!("{primaries} primaries where one is allowed");
            self.violations.push(Violation { at_ms: self.now_ms, what });
        }
        for resource in ["fs_nfs", "nfs", "vm", "db", "share:0", "share:1", "b-podman-0"] {
            let on: Vec<String> = self
                .machines
                .iter()
                .chain(&self.remotes.machines)
                .filter(|(n, m)| {
                    m.on && (self.fenced || !self.net.silences(n))
                        && m.active.contains_key(resource)
                })
                .map(|(n, _)| n.clone())
                .collect();
            if on.len() > 1 {
                let what = format!("{resource} active on {}", on.join(" and "));
                self.violations.push(Violation { at_ms: self.now_ms, what });
            }
        }
    }
}
