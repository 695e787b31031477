//! A controller whose operations complete at once, for tests of its decisions.
#![allow(dead_code, reason = "each test binary uses its part of it")]

use crm_controller::{Controller, Effect, Event, Leadership, Peer, Start};
use crm_core::check::AgentMetadata;
use crm_core::cib::Cib;
use crm_core::reload::Reloadable;
use crm_core::status::{ExecStatus, NodeStatus, OpResult, rc};
use crm_core::store::{Command, Disarmed, Member, Outcome, State};
use crm_core::text::{Session, read};
use crm_policy::plan::{ActionKind, OpSpec};
use crm_quorum::takeover::Service;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the state of a cluster with these members and this configuration.
pub(crate) fn cluster(nodes: &[&str], text: &str) -> Result<State, String> {
    let mut state = State::default();
    for (raft_id, name) in (1..).zip(nodes) {
        let member = Member::new(raft_id, format!("10.0.0.{raft_id}:7631"));
        state.apply(Command::SetMember { name: (*name).to_owned(), member });
    }
    let mut session = Session::new((*state.cib).clone(), state.version);
    read("t", text, &mut session).map_err(|e| format!("{e:?}"))?;
    let cib = Box::new(session.cib().clone());
    let (base, author, message) = (state.version, String::new(), String::new());
    state.apply(Command::CommitCib { base, cib, author, message, when_ms: 0 });
    Ok(state)
}

pub(crate) struct Actor {
    pub(crate) controller: Controller,
    me: String,
    state: State,
    now: u64,
    /// Resources that are active here.
    pub(crate) active: Vec<String>,
    /// Operations that were run, without monitors.
    pub(crate) ran: Vec<String>,
    /// All operations that were run.
    pub(crate) calls: Vec<OpSpec>,
    /// The description of every agent.
    pub(crate) agent: AgentMetadata,
    /// An operation that the agents do not know.
    pub(crate) unimplemented: Option<&'static str>,
    /// Monitors run into their time limit.
    pub(crate) monitors_hang: bool,
    /// Stops fail.
    pub(crate) stops_fail: bool,
    /// Stops do not end.
    pub(crate) stops_hang: bool,
    /// Nodes that it fenced.
    pub(crate) fenced: Vec<String>,
    /// Nodes that it asked to take the lead.
    pub(crate) heirs: Vec<String>,
    /// The session in its heartbeats.
    pub(crate) announced: u64,
    /// A command that reaches the log just before this node's next status.
    pub(crate) sooner: Option<Command>,
}

impl Actor {
    pub(crate) fn new(me: &str, state: State, active: &[&str]) -> Self {
        let (me, records) = (me.to_owned(), BTreeMap::new());
        let start = Start { me: me.clone(), session: 9, records, dice: 1, now_ms: 0 };
        let active = active.iter().map(|id| (*id).to_owned()).collect();
        let (ran, fenced) = (Vec::new(), Vec::new());
        let mut actor = Self {
            controller: Controller::new(start),
            me,
            state,
            now: 10_000,
            active,
            ran,
            fenced,
            sooner: None,
            calls: Vec::new(),
            agent: AgentMetadata::default(),
            unimplemented: None,
            monitors_hang: false,
            stops_fail: false,
            stops_hang: false,
            heirs: Vec::new(),
            announced: 0,
        };
        actor.happens(Event::State(Arc::new(actor.state.clone())));
        actor.leads(false, &[]);
        actor
    }

    pub(crate) fn happens(&mut self, event: Event) {
        self.controller.handle(self.now, self.now, event);
        while let Some(effect) = self.controller.poll() {
            match effect {
                Effect::HandOver { to, .. } => self.heirs.push(to),
                Effect::SetSession(session) => self.announced = session,
                // The other members pass their barriers.
                Effect::Order {
                    node,
                    session,
                    token,
                    work: ActionKind::CancelMonitor { resource, interval_ms, .. },
                } if node != self.me => {
                    let seq = self.logged(&node).map_or(0, |status| status.last_seq) + 1;
                    self.applies(Command::MonitorCancelled {
                        node,
                        session,
                        seq,
                        token,
                        resource,
                        interval_ms,
                    });
                }
                Effect::Order { session, token, work, .. } => {
                    self.happens(Event::Ordered { reply: 1, session, token, work });
                    self.happens(Event::OrderAnswered { token, accepted: true });
                }
                Effect::Run { spec, .. } if self.stops_hang && spec.op == "stop" => {}
                Effect::Run { call_id, spec } => {
                    let result = Box::new(self.run(&spec));
                    self.happens(Event::OpEnded { call_id, result });
                }
                Effect::Fence { task, .. } => self.fenced.extend(task.target),
                Effect::Propose(command) => {
                    if matches!(*command, Command::SyncNode { .. })
                        && let Some(sooner) = self.sooner.take()
                    {
                        self.state.apply(sooner);
                    }
                    let refused = matches!(self.state.apply(*command), Outcome::Refused { .. });
                    self.happens(Event::State(Arc::new(self.state.clone())));
                    self.happens(if refused { Event::Refused } else { Event::Proposed });
                }
                _ => {}
            }
        }
    }

    fn run(&mut self, spec: &OpSpec) -> OpResult {
        let active = self.active.contains(&spec.resource);
        if spec.op != "monitor" {
            self.ran.push(format!("{} {}", spec.op, spec.resource));
        }
        self.calls.push(spec.clone());
        let rc = match spec.op.as_str() {
            op if self.unimplemented == Some(op) => rc::ERR_UNIMPLEMENTED,
            "monitor" if active => rc::OK,
            "monitor" => rc::NOT_RUNNING,
            "start" => {
                self.active.push(spec.resource.clone());
                rc::OK
            }
            "stop" if self.stops_fail => rc::ERR_GENERIC,
            "stop" => {
                self.active.retain(|id| *id != spec.resource);
                rc::OK
            }
            _ => rc::OK,
        };
        OpResult {
            resource: spec.resource.clone(),
            op: spec.op.clone(),
            interval_ms: spec.interval_ms,
            rc,
            expected_rc: spec.expected_rc,
            status: if self.monitors_hang && spec.op == "monitor" {
                ExecStatus::Timeout
            } else {
                ExecStatus::Complete
            },
            reason: String::new(),
            digest: spec.digest,
            call_id: 0,
            when_ms: self.now,
            exec_ms: 1,
            reloadable: Reloadable::of(&self.agent, spec),
            peer: None,
        }
    }

    /// Writes the status of another node to the log.
    pub(crate) fn knows(&mut self, node: &str, status: NodeStatus) {
        self.applies(Command::SyncNode { node: node.to_owned(), status: Box::new(status) });
    }

    /// Writes a command to the log.
    pub(crate) fn applies(&mut self, command: Command) {
        self.state.apply(command);
        self.happens(Event::State(Arc::new(self.state.clone())));
    }

    /// Returns the status of a node in the log.
    pub(crate) fn logged(&self, node: &str) -> Option<&NodeStatus> {
        self.state.status.nodes.get(node)
    }

    pub(crate) fn passes(&mut self, ms: u64) {
        for _ in 0..ms / 250 {
            self.now += 250;
            self.happens(Event::Tick);
        }
    }

    /// Suspends fencing and recovery for an hour, or ends the suspension.
    pub(crate) fn disarm(&mut self, disarm: bool) {
        let (by, reason) = (String::new(), String::new());
        let until_ms = self.now + 3_600_000;
        let disarmed = disarm.then_some(Disarmed { until_ms, since_ms: self.now, by, reason });
        self.applies(Command::Disarm { disarmed });
    }

    /// Sets a cluster property.
    pub(crate) fn configure(&mut self, name: &str, value: &str) {
        self.commit(|cib| cib.properties.set(name, value));
    }

    /// Changes the configuration.
    pub(crate) fn commit(&mut self, change: impl FnOnce(&mut Cib)) {
        let mut cib = (*self.state.cib).clone();
        change(&mut cib);
        let (base, author, message) = (self.state.version, String::new(), String::new());
        let cib = Box::new(cib);
        self.applies(Command::CommitCib { base, cib, author, message, when_ms: 0 });
    }

    pub(crate) const fn now(&self) -> u64 {
        self.now
    }

    pub(crate) fn hears(&mut self, peers: &[(&str, bool)]) {
        let peers =
            peers.iter().map(|(n, alive)| ((*n).to_owned(), Peer { alive: *alive, session: 7 }));
        self.happens(Event::Peers(peers.collect()));
    }

    /// Sets whether raft has a majority led by this node, and the voters.
    pub(crate) fn leads(&mut self, quorate: bool, voters: &[&str]) {
        self.happens(Event::Leadership(Leadership {
            leader: quorate.then(|| self.me.clone()),
            term: 1,
            quorate,
            me_leader: quorate,
            voters: voters.iter().map(|v| (*v).to_owned()).collect(),
            stale: false,
            service: if quorate { Service::Full } else { Service::Hold },
            since_boot: true,
        }));
    }
}
