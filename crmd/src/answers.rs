//! Answers the requests that need the state of the daemon's task.

use crate::change::refused;
use crate::daemon::Daemon;
use crate::input::{Call, FenceWaiter, Waiter};
use crm_controller::{Event, Mode};
use crm_core::fencing::{Task, Verb};
use crm_core::secret::Content;
use crm_core::store::{FenceRequest, State};
use crm_membership::{Link, Recovery};
use crm_proto::local::{
    self, LinkLine, NodeLine, Reply, Request, ReversionLine, StatusReply, VotesLine,
};
use crm_proto::peer::FenceCall;
use crm_quorum::takeover::State as Takeover;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How long the reply to a new attribute waits for the log. Without a leader, the attribute gets
/// there later.
const SET_LIMIT: Duration = Duration::from_secs(2);

fn reversion_line((name, recovery): (String, Recovery)) -> (String, ReversionLine) {
    // An incarnation is the time of a start.
    let caught_up_ms = match recovery {
        Recovery::Behind => None,
        Recovery::CaughtUp(incarnation) => Some(incarnation),
    };
    (name, ReversionLine { caught_up_ms })
}

/// Describes a link for people, with times relative to now.
fn line_of(link: &Link) -> LinkLine {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    LinkLine {
        address: link.address.clone(),
        up: link.seen.up,
        in_use: link.in_use,
        for_ms: ms(link.seen.since.elapsed()),
        heard_ms_ago: link.seen.last_seen.map(|at| ms(at.elapsed())),
        rtt_us: link.seen.rtt.map(|rtt| u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX)),
    }
}

impl Daemon {
    /// Answers a call, or stores it until its answer is ready.
    pub(crate) fn call(&mut self, call: Call) {
        let Call { request, reply } = call;
        // A client may ask for what it has just changed.
        self.catch_up();
        let answer = match request {
            Request::Status => Reply::Status(Box::new(self.status())),
            Request::WaitIdle { version, timeout_ms } => {
                let until = Instant::now() + Duration::from_millis(timeout_ms);
                self.waiters.push(Waiter { version, until, reply });
                self.wake_at(until);
                return;
            }
            Request::SetAttr { name, value } => return self.set_attribute(name, value, reply),
            Request::GetAttr { node, name, transient } => {
                Reply::Attr(self.attribute(node, &name, transient))
            }
            Request::Revision { version } => self.revision(version),
            Request::Fence { request, timeout_ms } => {
                return self.fence(request, timeout_ms, reply);
            }
            Request::FenceCheck { task, timeout_ms } => {
                return self.check_device(task, timeout_ms, reply);
            }
            Request::SetSecret { file, content } => return self.set_secret(file, content, reply),
            Request::Fencing => Reply::Fencing {
                coverage: self.controller.fencing_coverage(),
                pending: self.controller.fencing_now(),
                history: Box::new(self.controller.fencing_history()),
            },
            // `Connection::answer` names every request, and passes only those above to this task.
            _ => refused("not for the daemon's task", "report this as a bug"),
        };
        if reply.send(answer).is_err() {
            tracing::debug!("a local client did not wait for its answer");
        }
    }

    fn set_attribute(
        &mut self,
        name: String,
        value: Option<String>,
        reply: oneshot::Sender<Reply>,
    ) {
        // Each action of a volume's agent sets its score, which seldom changes.
        if !self.controller.has_settled(&name, value.as_ref()) {
            self.step(Event::SetAttr { name, value });
            let until = Instant::now() + SET_LIMIT;
            self.proposed.wait(until, reply);
            self.wake_at(until);
        } else if reply.send(Reply::Waited { idle: true }).is_err() {
            tracing::debug!("a local client did not wait for its answer");
        }
    }

    fn revision(&self, version: u64) -> Reply {
        let mut revisions = self.controller.view().revisions.into_iter();
        let found = revisions.find(|r| r.version == version);
        Reply::Revision(found.map(|r| Box::new(Arc::unwrap_or_clone(r))))
    }

    fn set_secret(&self, file: String, content: Content, reply: oneshot::Sender<Reply>) {
        let secrets = self.secrets.clone();
        tokio::spawn(async move {
            if reply.send(secrets.set(file, content).await).is_err() {
                tracing::debug!("a local client did not wait for its answer");
            }
        });
    }

    /// Runs a harmless action of a fence device. Fencing a node is refused here, because the
    /// cluster must coordinate it.
    fn check_device(&self, task: Task, timeout_ms: u64, reply: oneshot::Sender<Reply>) {
        let agents = self.agents.clone();
        tokio::spawn(async move {
            let answer = match task.verb {
                Verb::Monitor | Verb::Status | Verb::List => {
                    let call = FenceCall { task, limit_ms: timeout_ms };
                    Reply::FenceAnswer(agents.run_here(&call).await)
                }
                Verb::Off | Verb::Reboot | Verb::On => {
                    refused("a device check cannot fence a node", "crm node fence NODE")
                }
            };
            if reply.send(answer).is_err() {
                tracing::debug!("a local client did not wait for its answer");
            }
        });
    }

    fn writes_to_log(&self) -> bool {
        matches!(self.controller.mode(), Mode::Leader | Mode::Follower)
    }

    fn fence(&mut self, request: FenceRequest, timeout_ms: u64, reply: oneshot::Sender<Reply>) {
        let state = self.controller.view();
        let refusal = match self.controller.mode() {
            _ if state.may_fence(&request.target).is_err() => {
                let why = state.may_fence(&request.target).err().unwrap_or_default();
                Some(refused(&why, "see `crm node show`"))
            }
            Mode::Joining | Mode::NoQuorum if state.is_witness(&self.me) => Some(refused(
                "this member is a witness without quorum: it cannot fence a node or confirm that one is off",
                "run it on the node that is to continue",
            )),
            Mode::Leader | Mode::Follower | Mode::Alone => None,
            // When only one of two nodes starts, an operator's confirmation that the other one is
            // off may let it continue alone.
            Mode::Joining | Mode::NoQuorum if request.confirm => None,
            Mode::Joining | Mode::NoQuorum => {
                let why = self.controller.waiting().unwrap_or_else(|| "no quorum".to_owned());
                Some(refused(&why, "run it on a node that has a quorum"))
            }
        };
        if let Some(refusal) = refusal {
            if reply.send(refusal).is_err() {
                tracing::debug!("a local client did not wait for its answer");
            }
            return;
        }
        let until = Instant::now() + Duration::from_millis(timeout_ms);
        let target = request.target.clone();
        let history = self.controller.fencing_history();
        let before = history.records().rfind(|r| r.target == target).cloned();
        let needs_quorum = request.confirm && self.writes_to_log();
        self.fence_waiters.push(FenceWaiter { target, before, needs_quorum, until, reply });
        self.wake_at(until);
        self.step(Event::FencingAsked(request));
    }

    /// Answers the clients whose attributes are in the log, as soon as the other nodes have them,
    /// too.
    fn answer_attribute_waiters(&mut self) {
        for waiter in self.proposed.reached(Instant::now()) {
            let handle = self.handle.clone();
            tokio::spawn(async move {
                if waiter.written {
                    handle.spread().await;
                }
                if waiter.reply.send(Reply::Waited { idle: true }).is_err() {
                    tracing::debug!("a local client did not wait for its answer");
                }
            });
        }
    }

    /// Answers the clients whose fencing has ended or whose timeout is over.
    fn answer_fence_waiters(&mut self) {
        if self.fence_waiters.is_empty() {
            return;
        }
        let (now, history) = (Instant::now(), self.controller.fencing_history());
        for waiter in std::mem::take(&mut self.fence_waiters) {
            let last = history.records().rfind(|r| r.target == waiter.target);
            // Compare the records' content, not their times: another node's clock may have set
            // them.
            let answer = match last.filter(|r| waiter.before.as_ref() != Some(*r)) {
                Some(record) => Reply::Fenced(Box::new(record.clone())),
                None if waiter.needs_quorum && !self.writes_to_log() => refused(
                    "this node lost the quorum before the confirmation took effect",
                    &format!("if {} is still off, type the command again", waiter.target),
                ),
                None if now >= waiter.until => Reply::Waited { idle: false },
                None => {
                    self.fence_waiters.push(waiter);
                    continue;
                }
            };
            if waiter.reply.send(answer).is_err() {
                tracing::debug!("a waiting client went away");
            }
        }
    }

    fn attribute(&self, node: Option<String>, name: &str, only: bool) -> Option<String> {
        let node = node.unwrap_or_else(|| self.me.clone());
        let state = self.controller.view();
        let transient = state.status.nodes.get(&node).and_then(|n| n.attrs.get(name)).cloned();
        transient.or_else(|| {
            let configured = state.cib.node(&node).filter(|_| !only)?;
            configured.attributes.get(name).map(str::to_owned)
        })
    }

    /// Drops all waiting requests, because the daemon ends.
    pub(crate) fn dismiss_waiters(&mut self) {
        // The connection then answers each of them with a refusal.
        self.proposed.dismiss();
        self.waiters.clear();
        self.fence_waiters.clear();
    }

    /// Answers the waiting clients whose condition is met or whose timeout is over.
    pub(crate) fn answer_waiters(&mut self) {
        self.answer_attribute_waiters();
        self.answer_fence_waiters();
        let now = Instant::now();
        let over = self.waiters.iter().any(|waiter| waiter.until <= now);
        if self.waiters.is_empty() || !(self.idle_checks.allows(now) || over) {
            return;
        }
        let idle = self.idle();
        self.idle_checks.looked(now, now.elapsed());
        let version = self.adopted.version;
        for waiter in std::mem::take(&mut self.waiters) {
            let reached = idle && version >= waiter.version;
            if !reached && now < waiter.until {
                self.waiters.push(waiter);
            } else if waiter.reply.send(Reply::Waited { idle: reached }).is_err() {
                tracing::debug!("a waiting client went away");
            }
        }
    }

    /// Returns whether the cluster is idle: no operation runs, the plan is empty, and this node has
    /// enough information to say so.
    fn idle(&self) -> bool {
        let known = match self.controller.mode() {
            Mode::Leader | Mode::Alone | Mode::NoQuorum => !self.controller.busy(),
            Mode::Follower => true,
            Mode::Joining => false,
        };
        // The other side of a diverged cluster is heard, but never reports here.
        let has_diverged = || matches!(self.handle.standing().state, Takeover::Diverged { .. });
        let is_voter = |node: &str| self.handle.leadership().borrow().voters.contains(node);
        let is_foreign = |node: &str| has_diverged() && !is_voter(node);
        let settled = self.adopted.nodes().all(|n| self.controller.settled(n) || is_foreign(n));
        known && settled && !self.controller.moving() && self.controller.plan_now().is_empty()
    }

    fn status(&self) -> StatusReply {
        let mut state: State = self.controller.view();
        if let Some(last) = state.revisions.pop() {
            state.revisions = vec![last];
        }
        // They have a request of their own.
        state.incidents.clear();
        // A node that is alone cannot write its failed attempts to the log.
        state.fencing.history = self.controller.fencing_history();
        let leadership = self.handle.leadership().borrow().clone();
        let peers = self.handle.peers().borrow().clone();
        let mut links = self.handle.links();
        let nodes: BTreeMap<String, NodeLine> = state
            .cib
            .nodes
            .iter()
            .filter(|node| !state.cib.is_remote_node(&node.name))
            .map(|node| {
                let alive = node.name == self.me || peers.get(&node.name).is_some_and(|p| p.alive);
                let member = state.members.get(&node.name);
                let line = NodeLine {
                    alive,
                    online: alive && self.controller.online(&node.name),
                    standby: state.in_standby(&node.name),
                    address: member.map(|m| m.address.clone()).unwrap_or_default(),
                    links: links
                        .remove(&node.name)
                        .unwrap_or_default()
                        .iter()
                        .map(line_of)
                        .collect(),
                };
                (node.name.clone(), line)
            })
            .collect();
        let alive = |name: &str| name == self.me || peers.get(name).is_some_and(|p| p.alive);
        let witnesses = state.members.keys().filter(|name| state.is_witness(name));
        let witnesses = witnesses.map(|name| (name.clone(), alive(name))).collect();
        let standing = self.handle.standing();
        StatusReply {
            standing: standing.state.to_string(),
            generations: standing.told.into_iter().skip(1).collect(),
            reversions: self.handle.reversions().into_iter().map(reversion_line).collect(),
            me: self.me.clone(),
            mode: match self.controller.mode() {
                Mode::Joining => local::Mode::Joining,
                Mode::Leader => local::Mode::Leader,
                Mode::Follower => local::Mode::Follower,
                Mode::Alone => local::Mode::Alone,
                Mode::NoQuorum => local::Mode::NoQuorum,
            },
            leader: leadership.leader.filter(|_| leadership.quorate),
            // A founder leads for a moment before its log names any member.
            quorate: leadership.quorate && !state.members.is_empty(),
            voters: leadership.voters,
            votes: self.handle.votes().borrow().as_ref().map(|votes| VotesLine {
                quorate: votes.quorate,
                waiting: votes.waiting,
                words: votes.words.clone(),
                struck: votes.struck.clone(),
            }),
            waiting: self.controller.waiting(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            nodes,
            witnesses,
            plan: self.controller.plan_now(),
            situation: Some(self.controller.situation()),
            busy: self.controller.busy(),
            dead_after_ms: self.handle.dead_after_ms(),
            now_ms: crm_host::wall_ms(),
            state,
        }
    }
}
