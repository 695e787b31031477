//! Carries out orders: on this node, and on the remote nodes that are connected to it. The results
//! go into the status of those nodes, and from there into the log.
//!
//! # What always holds
//!
//! 1. **An order is for one session, and never from an older plan than the last one.** A former
//!    leader's order may arrive late, and could undo the work of the present one.
//! 2. **The status here is never older than the one in the log.** It is the logged one with the
//!    pending proposals, or has results that the log could not take.
//! 3. **No plan sees a sound connection without its link.** A link opens before the start of its
//!    connection is reported, and is cut after a failure is.
//!
//! The executor does not know the state of volumes. It hands back each order that could begin
//! ([`Executor::accept`]), so that the controller can hold up a promotion.

mod monitors;
mod operations;
mod remotes;

pub(crate) use operations::Order;

use crate::barrier::is_barrier;
use crate::event::Effect;
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crm_core::cib::{Cib, Resource, Role, volume_of};
use crm_core::status::{ExecStatus, NodeStatus, OpResult, ResourceHistory, Token, rc};
use crm_core::store::{Command, State};
use crm_policy::plan::{ActionKind, OpSpec};
use operations::{Call, Cancel, Operations, Running};
use remotes::Remotes;
use std::collections::BTreeMap;

/// An operation that has ended, and whose result is not recorded yet.
#[derive(Debug)]
pub(crate) struct Ended {
    running: Running,
    result: OpResult,
}

impl Ended {
    /// Returns the operation, if it has succeeded.
    pub(crate) fn succeeded(&self) -> Option<&OpSpec> {
        (!self.result.failed()).then_some(&self.running.call.spec)
    }

    /// Returns the node that this operation has connected to.
    pub(crate) fn connected_to(&self) -> Option<&str> {
        let spec = &self.running.call.spec;
        (spec.is_connection() && self.result.op == "start" && !self.is_down())
            .then_some(&spec.resource)
    }

    fn is_down(&self) -> bool {
        self.result.failed() || self.result.rc == rc::NOT_RUNNING
    }
}

/// What was found out about a resource without a monitor.
#[derive(Debug)]
struct Finding<'a> {
    resource: &'a str,
    interval_ms: u64,
    rc: i32,
    expected_rc: i32,
    reason: String,
}

/// Returns the result of an operation that succeeds without an agent.
fn success(me: &LocalNode, spec: &OpSpec, call_id: u64) -> OpResult {
    OpResult {
        resource: spec.resource.clone(),
        op: spec.op.clone(),
        interval_ms: 0,
        rc: rc::OK,
        expected_rc: spec.expected_rc,
        status: ExecStatus::Complete,
        reason: String::new(),
        digest: spec.digest,
        call_id,
        when_ms: me.wall_ms(),
        exec_ms: 0,
        reloadable: None,
        peer: None,
    }
}

/// The operations of all nodes that this member reaches.
#[derive(Debug, Default)]
pub(crate) struct Executor {
    own: Operations,
    remotes: Remotes,
    /// Number of the last call.
    calls: u64,
    /// Term and number of the newest plan from which this node had an order.
    newest: (u64, u64),
    /// Stops here that failed while the log took no reports, by resource.
    unreported_stops: BTreeMap<String, OpSpec>,
}

impl Executor {
    pub(crate) fn new(session: u64) -> Self {
        let mut executor = Self::default();
        executor.own.status_mut().session = session;
        executor
    }

    /// Returns the status of this node.
    pub(crate) const fn status(&self) -> &NodeStatus {
        self.own.status()
    }

    pub(crate) const fn remotes(&self) -> &Remotes {
        &self.remotes
    }

    /// Checks whether an operation other than a monitor is running on this node.
    pub(crate) fn changing(&self) -> bool {
        self.own.changing()
    }

    /// Checks whether an operation of a resource is running on this node.
    pub(crate) fn is_running(&self, resource: &str) -> bool {
        self.own.is_running(resource)
    }

    /// Returns when the next recurring monitor is due.
    pub(crate) fn deadline(&self) -> Option<u64> {
        self.own.next_due().into_iter().chain(self.remotes.next_due()).min()
    }

    /// Returns the term of the newest plan from which this node had an order.
    pub(crate) const fn newest_term(&self) -> u64 {
        self.newest.0
    }

    /// Returns the number of the newest plan of `term` from which this node had an order.
    pub(crate) const fn newest_plan(&self, term: u64) -> u64 {
        if self.newest.0 == term { self.newest.1 } else { 0 }
    }

    /// Checks that every resource is known to be stopped here and that no operation runs.
    pub(crate) fn nothing_runs(&self, me: &LocalNode) -> bool {
        let stopped = |history: &ResourceHistory| {
            history.pending.is_none() && history.role == Some(Role::Stopped)
        };
        let own = &self.status().resources;
        // A resource without a probe result may run: a daemon that has just started has no results.
        let all_known = || history_keys(me.state()).iter().all(|key| own.contains_key(key));
        me.witness() || (!self.own.changing() && own.values().all(stopped) && all_known())
    }

    /// Checks that no known resource may run here. Unlike [`Self::nothing_runs`], it does not ask
    /// whether all were probed.
    pub(crate) fn is_idle(&self, cib: &Cib) -> bool {
        let stopped = |history: &ResourceHistory| {
            let stuck = history.failure.as_ref().is_some_and(|failure| failure.op == "stop");
            !history.may_run() && history.pending.is_none() && !stuck
        };
        // A fence device with `requires=nothing` stays, and takes nothing from the others.
        let device = |id: &str| cib.primitive(id).is_some_and(|p| p.agent.class == "stonith");
        let mut all = self.status().resources.iter();
        !self.changing() && all.all(|(id, history)| stopped(history) || device(id))
    }

    /// Takes this node's status and those of its remote nodes from the log, for example after a
    /// cleanup, and adds the results that the log does not have yet. Returns false if the log has
    /// dropped this node's session.
    pub(crate) fn adopt(&mut self, me: &LocalNode, out: &Outbox) -> bool {
        match me.state().status.nodes.get(me.name()).filter(|n| n.session == me.session()) {
            Some(logged) => self.own.adopt(out.with_pending(me.name(), logged), &me.state().cib),
            None if out.is_pending(|c| matches!(c, Command::SyncNode { .. })) => {}
            None => return false,
        }
        self.remotes.adopt(me, out);
        true
    }

    /// Moves on to a new session, because the log may miss results of the former one.
    pub(crate) fn end_session(&mut self, next: u64) {
        self.own.status_mut().session = next;
        self.all_operations().for_each(Operations::forget_migrations);
    }

    /// Proposes the whole status of this node and of its remote nodes, in the present session.
    pub(crate) fn publish(&mut self, me: &LocalNode, out: &mut Outbox) {
        self.own.status_mut().session = me.session();
        self.own.status_mut().last_seq = self.own.seq();
        let status = Box::new(self.status().clone());
        out.propose(Command::SyncNode { node: me.name().clone(), status });
        self.remotes.publish(me, out);
    }

    /// Sets or removes a transient attribute of this node.
    pub(crate) fn set_attr(
        &mut self,
        me: &LocalNode,
        name: &str,
        value: Option<String>,
        out: &mut Outbox,
    ) {
        let attrs = &mut self.own.status_mut().attrs;
        if attrs.get(name) == value.as_ref() {
            return;
        }
        match &value {
            Some(value) => attrs.insert(name.to_owned(), value.clone()),
            None => attrs.remove(name),
        };
        if me.reports_to_log() {
            out.propose(Command::SetAttrs {
                node: me.name().clone(),
                session: Some(me.session()),
                attrs: vec![(name.to_owned(), value)],
            });
        }
    }

    /// Accepts an order, or returns the reason for refusing it. An operation that can begin now is
    /// returned, for [`Self::start`].
    pub(crate) fn accept(
        &mut self,
        me: &LocalNode,
        session: u64,
        token: Token,
        work: ActionKind,
        out: &mut Outbox,
    ) -> Result<Option<Order>, String> {
        if me.witness() {
            return Err("a witness runs no resources".to_owned());
        }
        if session != me.session() {
            return Err(format!("meant for session {session}, this is {}", me.session()));
        }
        if (token.term, token.plan) < self.newest {
            return Err("of an older plan".to_owned());
        }
        self.newest = (token.term, token.plan);
        let barrier = is_barrier(&work);
        match work {
            ActionKind::Op(spec) => {
                self.reaches(me, &spec.node)?;
                if self.is_idle_notice(me, &spec) {
                    self.calls += 1;
                    let result = success(me, &spec, self.calls);
                    self.own.report(me, me.name(), &[token], result, out);
                    return Ok(None);
                }
                self.operations(&spec.node).accept(Order { spec: *spec, token }, me.now_ms())
            }
            ActionKind::CancelMonitor { node, resource, interval_ms } => {
                self.reaches(me, &node)?;
                if barrier && let Some(spec) = self.operations(&node).role_change() {
                    return Err(format!("{} of {} is still running", spec.op, spec.resource));
                }
                let cancel = Cancel { node, resource, interval_ms, token };
                self.operations(&cancel.node).cancel_monitor(me, cancel, out);
                Ok(None)
            }
            ActionKind::Cluster(what) => Err(format!("{what:?} is not for a node")),
            ActionKind::Pseudo { name } => Err(format!("`{name}` is not for a node")),
        }
    }

    /// Checks for a notification of a volume that would have to wait for another operation. Its
    /// agent does nothing with it, and a monitor that hangs here must not delay a promotion
    /// elsewhere.
    fn is_idle_notice(&self, me: &LocalNode, spec: &OpSpec) -> bool {
        let volume = || volume_of(&spec.agent, |name| spec.params.get(name).map(String::as_str));
        spec.op == "notify"
            && spec.node == *me.name()
            && self.own.is_running(&spec.resource)
            && volume().is_some_and(|volume| me.volume(volume).is_some())
    }

    /// Begins an operation that was accepted. A live migration first waits for the log.
    pub(crate) fn start(
        &mut self,
        me: &LocalNode,
        mut order: Order,
        out: &mut Outbox,
    ) -> Result<(), String> {
        let spec = &mut order.spec;
        if spec.op == "migrate_to" {
            return self.operations(&spec.node).announce_migration(me, order, out);
        }
        if matches!(spec.op.as_str(), "stop" | "demote") {
            self.operations(&spec.node).as_started(spec);
        }
        if spec.is_connection() && matches!(spec.op.as_str(), "start" | "stop") {
            self.remotes.disconnect(me, &spec.resource, true, out);
        }
        self.run(order.into(), out);
        Ok(())
    }

    /// Starts the live migrations that the log has recorded.
    pub(crate) fn release_migrations(&mut self, state: &State, out: &mut Outbox) {
        let all = self.remotes.all_operations().chain([&mut self.own]);
        for call in Vec::from_iter(all.flat_map(|node| node.take_migrations(state))) {
            self.run(call, out);
        }
    }

    /// Starts recurring monitors that are due and whose resource is free. `suspended`: a volume
    /// here holds back requests.
    pub(crate) fn start_monitors(&mut self, now_ms: u64, suspended: bool, out: &mut Outbox) {
        let due = self.all_operations().flat_map(|node| node.take_due(now_ms, suspended));
        for call in Vec::from_iter(due) {
            self.run(call, out);
        }
        if suspended {
            self.own.delay_running();
        }
    }

    /// Clears failed stops from time to time, so that the next plan tries them again.
    pub(crate) fn retry_failed_stops(&mut self, now_ms: u64) {
        self.own.retry_failed_stops(now_ms);
    }

    /// Repeats once the stops that failed without a quorum, before the others hear of them. What
    /// cost the quorum may have held up the stops too, as a stalled `/var` does, and is over now.
    pub(crate) fn repeat_unreported_stops(&mut self, me: &LocalNode, out: &mut Outbox) {
        if !me.quorate() || self.own.changing() {
            return;
        }
        for (resource, spec) in std::mem::take(&mut self.unreported_stops) {
            let failure = self.status().resources.get(&resource).and_then(|h| h.failure.as_ref());
            if failure.is_some_and(|failure| failure.op == "stop") && !self.own.busy(&resource) {
                self.run(Call { spec, tokens: Vec::new() }, out);
            }
        }
    }

    /// Takes an operation that has ended, for [`Self::finish`]. Returns `None` if it has no result
    /// to record: it was abandoned, or its connection has failed.
    pub(crate) fn take_ended(
        &mut self,
        me: &LocalNode,
        call_id: u64,
        mut result: OpResult,
        out: &mut Outbox,
    ) -> Option<Ended> {
        let running = self.all_operations().find_map(|node| node.take_running(call_id))?;
        let OpSpec { node, resource, .. } = &running.call.spec;
        if node != me.name() && result.status == ExecStatus::Cancelled {
            self.operations(node).mark_outdated(resource.clone());
            self.remote_lost(me, node, out);
            return None;
        }
        if me.state().has_old_members() {
            result.reloadable = None;
        }
        Some(Ended { running, result })
    }

    /// Records and reports the result of an operation. Returns the order that has waited for it.
    pub(crate) fn finish(
        &mut self,
        me: &LocalNode,
        ended: Ended,
        out: &mut Outbox,
    ) -> Option<Order> {
        let (down, Ended { running, result }) = (ended.is_down(), ended);
        let Call { spec, tokens } = &running.call;
        let ordered_here = spec.node == *me.name() && !tokens.is_empty();
        if ordered_here && !me.published() && result.op == "stop" && result.failed() {
            self.unreported_stops.insert(spec.resource.clone(), spec.clone());
        }
        self.operations(&spec.node).finish(me, &running, result, out);
        if spec.is_connection() && down {
            self.remotes.disconnect(me, &spec.resource, false, out);
        }
        self.operations(&spec.node).take_queued(&spec.resource)
    }

    /// Opens the link to a node whose connection has started, from its last known status.
    pub(crate) fn connect(
        &mut self,
        me: &LocalNode,
        node: &str,
        status: NodeStatus,
        out: &mut Outbox,
    ) {
        self.remotes.connect(me, node, status, out);
    }

    /// Records a broken connection as a failure, without waiting for its monitor.
    pub(crate) fn remote_lost(&mut self, me: &LocalNode, node: &str, out: &mut Outbox) {
        if !self.remotes.is_open(node) {
            return;
        }
        // It is recorded for a monitor, so that the `on-fail` of that monitor applies.
        let history = self.status().resources.get(node);
        let interval_ms = history.and_then(|h| h.monitors.keys().next().copied()).unwrap_or(0);
        let (rc, expected_rc) = (rc::ERR_GENERIC, rc::OK);
        let reason = "the connection is broken".to_owned();
        self.report_finding(
            me,
            Finding { resource: node, interval_ms, rc, expected_rc, reason },
            out,
        );
        self.remotes.disconnect(me, node, false, out);
    }

    /// Drops a remote node that runs nothing. Returns false if it was not known.
    pub(crate) fn forget_remote(&mut self, node: &str) -> bool {
        self.remotes.remove(node)
    }

    /// Reports a failure of the promoted instance here, unless an operation on it is under way.
    /// Returns true when it is reported.
    pub(crate) fn promoted_failed(
        &mut self,
        me: &LocalNode,
        resource: &str,
        reason: String,
        out: &mut Outbox,
    ) -> bool {
        let Some(history) = self.status().resources.get(resource) else { return false };
        if history.role != Some(Role::Promoted) || self.own.is_running(resource) {
            return false;
        }
        let (rc, expected_rc) = (rc::FAILED_PROMOTED, rc::RUNNING_PROMOTED);
        self.report_finding(me, Finding { resource, interval_ms: 0, rc, expected_rc, reason }, out);
        true
    }

    /// Reports that an unpromoted instance here has stopped, as a probe would. Returns false if
    /// that has to wait, because the result of a running operation may be older.
    pub(crate) fn found_stopped(
        &mut self,
        me: &LocalNode,
        resource: &str,
        out: &mut Outbox,
    ) -> bool {
        if self.own.is_running(resource) {
            return false;
        }
        let role = self.status().resources.get(resource).and_then(|history| history.role);
        if matches!(role, Some(Role::Started | Role::Unpromoted)) {
            let (rc, reason) = (rc::NOT_RUNNING, String::new());
            let finding = Finding { resource, interval_ms: 0, rc, expected_rc: rc, reason };
            self.report_finding(me, finding, out);
        }
        true
    }

    /// Reports the state of a resource here as if a monitor had found it.
    fn report_finding(&mut self, me: &LocalNode, finding: Finding<'_>, out: &mut Outbox) {
        let Finding { resource, interval_ms, rc, expected_rc, reason } = finding;
        self.calls += 1;
        let result = OpResult {
            resource: resource.to_owned(),
            op: "monitor".to_owned(),
            interval_ms,
            rc,
            expected_rc,
            status: ExecStatus::Complete,
            reason,
            digest: self.status().resources.get(resource).map_or(0, |history| history.digest),
            call_id: self.calls,
            when_ms: me.wall_ms(),
            exec_ms: 0,
            reloadable: None,
            peer: None,
        };
        self.own.report(me, me.name(), &[], result, out);
    }

    fn run(&mut self, call: Call, out: &mut Outbox) {
        self.calls += 1;
        let call_id = self.calls;
        out.push(Effect::Run { call_id, spec: Box::new(call.spec.clone()) });
        self.operations(&call.spec.node).begin(call_id, call);
    }

    /// Checks that this member can run operations on `node`.
    fn reaches(&self, me: &LocalNode, node: &str) -> Result<(), String> {
        if node == me.name() || self.remotes.is_open(node) {
            return Ok(());
        }
        Err(format!("{} is not connected to {node}", me.name()))
    }

    /// Returns the operations of a node that this member reaches.
    fn operations(&mut self, node: &str) -> &mut Operations {
        self.remotes.operations(node).unwrap_or(&mut self.own)
    }

    fn all_operations(&mut self) -> impl Iterator<Item = &mut Operations> {
        [&mut self.own].into_iter().chain(self.remotes.all_operations())
    }
}

/// Returns the keys of the histories that a member has when it has probed everything.
fn history_keys(state: &State) -> Vec<String> {
    let (cib, new) = (&state.cib, !state.has_old_members());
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
