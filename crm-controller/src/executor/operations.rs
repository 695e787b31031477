//! The operations of one node, and the status that their results make.
//!
//! # What always holds
//!
//! 1. **One operation runs per resource.** An order for the same work joins the running one. Any
//!    other one waits for a monitor, and is refused otherwise. Two agents on one resource would
//!    undo each other's work.
//! 2. **Each report has the next number.** The log uses it to apply a repeated proposal only once.
//! 3. **A resource is stopped with the parameters that it was started with.**

use super::monitors::{Key, Monitors};
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crm_core::cib::{Cib, parse_bool};
use crm_core::reload;
use crm_core::status::{ExecStatus, NodeStatus, OpResult, Token, rc, split_key};
use crm_core::store::{Command, State};
use crm_policy::plan::OpSpec;
use std::collections::BTreeMap;

/// An operation, with the tokens of the orders that wait for its result.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) spec: OpSpec,
    pub(super) tokens: Vec<Token>,
}

/// An operation that a plan has ordered, and that has not begun.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) spec: OpSpec,
    pub(crate) token: Token,
}

impl From<Order> for Call {
    fn from(order: Order) -> Self {
        Self { spec: order.spec, tokens: vec![order.token] }
    }
}

/// An order to end a recurring monitor.
#[derive(Debug)]
pub(super) struct Cancel {
    pub(super) node: String,
    pub(super) resource: String,
    pub(super) interval_ms: u64,
    pub(super) token: Token,
}

/// An operation whose agent runs.
#[derive(Debug)]
pub(super) struct Running {
    call_id: u64,
    pub(super) call: Call,
    /// A volume of this node was suspended while it ran.
    delayed: bool,
}

/// Operations of this node, or of a remote node that is connected to it.
#[derive(Debug, Default)]
pub(super) struct Operations {
    /// The newest status of the node.
    status: NodeStatus,
    /// Number of reports that this daemon has made.
    seq: u64,
    running: BTreeMap<String, Running>,
    /// Orders that wait for the end of a monitor.
    queued: BTreeMap<String, Order>,
    /// Live migrations that wait until the log has recorded that they begin.
    leaving: BTreeMap<String, Call>,
    monitors: Monitors<Call>,
    /// For each active resource, the operation whose parameters it runs with.
    started: BTreeMap<String, OpSpec>,
    /// When failed stops were last cleared, to be tried again.
    stops_retried_ms: Option<u64>,
}

/// Time between two tries of a stop that failed, in milliseconds.
const STOP_AGAIN_MS: u64 = 10_000;

impl Operations {
    pub(super) const fn status(&self) -> &NodeStatus {
        &self.status
    }

    /// Gives access to what no operation changes: the session, the attributes and the link.
    pub(super) const fn status_mut(&mut self) -> &mut NodeStatus {
        &mut self.status
    }

    pub(super) const fn seq(&self) -> u64 {
        self.seq
    }

    /// Clears failed stops from time to time, so that they are tried again. The cause, such as a
    /// device whose requests hung, may be gone.
    pub(super) fn retry_failed_stops(&mut self, now_ms: u64) {
        let due = self.stops_retried_ms.is_none_or(|at| now_ms >= at + STOP_AGAIN_MS);
        if !due || self.changing() {
            return;
        }
        self.stops_retried_ms = Some(now_ms);
        for history in self.status.resources.values_mut() {
            if history.failure.as_ref().is_some_and(|f| matches!(f.op.as_str(), "stop" | "demote"))
            {
                history.failure = None;
                history.fail_count = 0;
            }
        }
    }

    /// Returns when the next recurring monitor is due.
    pub(super) fn next_due(&self) -> Option<u64> {
        let mut free = self.monitors.by_time().filter(|(_, (resource, _))| !self.busy(resource));
        free.find_map(|(due_ms, _)| *due_ms)
    }

    /// Checks whether an operation on the resource is running, or is about to.
    pub(super) fn busy(&self, resource: &str) -> bool {
        self.running.contains_key(resource) || self.leaving.contains_key(resource)
    }

    /// Checks whether an operation other than a monitor is running.
    pub(super) fn changing(&self) -> bool {
        self.running.values().any(|r| r.call.spec.op != "monitor")
    }

    /// Returns a change of role that is running, or waits for a monitor.
    pub(super) fn role_change(&self) -> Option<&OpSpec> {
        let running = self.running.values().map(|running| &running.call.spec);
        running
            .chain(self.queued.values().map(|order| &order.spec))
            .find(|spec| spec.changes_role())
    }

    pub(super) fn is_running(&self, resource: &str) -> bool {
        self.running.contains_key(resource)
    }

    /// Ends all recurring monitors.
    pub(super) fn end_monitors(&mut self) {
        self.monitors = Monitors::default();
    }

    /// Takes the status from the log. A cleanup of a deleted resource ends its monitors, because
    /// no plan knows them any more.
    pub(super) fn adopt(&mut self, status: NodeStatus, cib: &Cib) {
        let old = std::mem::replace(&mut self.status, status);
        let now = &self.status.resources;
        let cleaned = now.changed_since(&old.resources).filter(|id| !now.contains_key(*id));
        for id in cleaned.filter(|id| cib.primitive(split_key(id).0).is_none()) {
            self.monitors.remove_of(id, |call| call.tokens.is_empty());
        }
    }

    /// Drops all operations, because their results can no longer arrive.
    pub(super) fn abandon(&mut self) {
        self.forget_migrations();
        self.running.clear();
        self.queued.clear();
        self.monitors = Monitors::default();
    }

    /// Drops live migrations that have not begun, because their session is over.
    pub(super) fn forget_migrations(&mut self) {
        for resource in std::mem::take(&mut self.leaving).into_keys() {
            if let Some(history) = self.status.resources.get_mut(&resource) {
                history.pending = None;
                history.migrated_to = None;
            }
        }
    }

    /// Accepts an order, or returns the reason for refusing it. Returns the order if it can begin
    /// now. Otherwise it is a recurring monitor, has joined the same work, or waits.
    pub(super) fn accept(&mut self, order: Order, now_ms: u64) -> Result<Option<Order>, String> {
        let Order { spec, token } = &order;
        // The plan is older than the standby, and `crm cluster stop` may have seen the node empty.
        let standby = self.status.attrs.get("standby").and_then(|value| parse_bool(value));
        if spec.op == "start" && standby == Some(true) {
            return Err("this node is in standby".to_owned());
        }
        if spec.interval_ms > 0 {
            let key = (spec.resource.clone(), spec.interval_ms);
            self.monitors.insert(key, order.into(), now_ms);
            return Ok(None);
        }
        if let Some(Running { call, .. }) = self.running.get_mut(&spec.resource) {
            if same_work(&call.spec, spec) {
                call.tokens.push(*token);
                return Ok(None);
            }
            if call.spec.op != "monitor" || self.queued.contains_key(&spec.resource) {
                return Err(format!("{} of {} is still running", call.spec.op, spec.resource));
            }
            self.queued.insert(spec.resource.clone(), order);
            return Ok(None);
        }
        if let Some(announced) = self.leaving.get_mut(&spec.resource) {
            // The log may already record that the migration begins, so no other operation may come
            // first.
            if same_work(&announced.spec, spec) {
                announced.tokens.push(*token);
                return Ok(None);
            }
            return Err(format!("a live migration of {} is about to begin", spec.resource));
        }
        Ok(Some(order))
    }

    /// Ends a recurring monitor, and reports that.
    pub(super) fn cancel_monitor(&mut self, me: &LocalNode, cancel: Cancel, out: &mut Outbox) {
        let Cancel { node, resource, interval_ms, token } = cancel;
        self.monitors.remove(&(resource.clone(), interval_ms));
        self.status.forget_monitor(token, &resource, interval_ms);
        self.seq += 1;
        if me.reports_to_log() {
            let (session, seq) = (self.status.session, self.seq);
            self.status.last_seq = seq;
            out.propose(Command::MonitorCancelled {
                node,
                session,
                seq,
                token,
                resource,
                interval_ms,
            });
        }
    }

    /// Records a live migration in the log before it begins. If this node is lost afterwards, the
    /// others see from the log that the resource may be on its way to the target.
    pub(super) fn announce_migration(
        &mut self,
        me: &LocalNode,
        order: Order,
        out: &mut Outbox,
    ) -> Result<(), String> {
        let (node, resource) = (order.spec.node.clone(), order.spec.resource.clone());
        let Some(target) = order.spec.peer() else {
            return Err(format!("migrate_to of {resource} without a target"));
        };
        if !me.reports_to_log() {
            return Err("no live migration without a quorum".to_owned());
        }
        self.leaving.insert(resource.clone(), order.into());
        let session = self.status.session;
        out.propose(Command::MigrationBegins { node, session, resource, target });
        Ok(())
    }

    /// Takes the live migrations that the log has recorded.
    pub(super) fn take_migrations(&mut self, state: &State) -> Vec<Call> {
        let session = self.status.session;
        let known = |spec: &OpSpec| {
            let logged = state.status.nodes.get(&spec.node).filter(|n| n.session == session);
            let history = logged.and_then(|n| n.resources.get(&spec.resource));
            history.is_some_and(|h| h.pending.is_some() && h.migrated_to == spec.peer())
        };
        self.leaving.extract_if(.., |_, call| known(&call.spec)).map(|(_, call)| call).collect()
    }

    /// Takes the recurring monitors that are due and whose resource is free, one for a resource.
    pub(super) fn take_due(&mut self, now_ms: u64, suspended: bool) -> Vec<Call> {
        let reached = self.monitors.by_time().take_while(|(due_ms, _)| *due_ms <= Some(now_ms));
        let free = reached.filter(|(at, (id, _))| (at.is_some() || !suspended) && !self.busy(id));
        let mut keys: Vec<Key> = free.map(|(_, key)| key.clone()).collect();
        keys.sort();
        keys.dedup_by(|later, first| later.0 == first.0);
        let begin = |key: Key| {
            let call = self.monitors.schedule(&key, Some(now_ms + key.1))?;
            Some(Call { spec: call.spec.clone(), tokens: std::mem::take(&mut call.tokens) })
        };
        keys.into_iter().filter_map(begin).collect()
    }

    /// Gives a stop or demotion the parameters that the resource runs with. With changed ones, the
    /// agent would look for something else, such as another address, and leave this behind.
    pub(super) fn as_started(&self, spec: &mut OpSpec) {
        let started = self.started.get(&spec.resource).filter(|s| s.agent == spec.agent);
        let Some(started) = started else { return };
        let of_call = |name: &str| name.starts_with("CRM_meta_") || name.starts_with("OCF_");
        let changed = std::mem::replace(&mut spec.digest, started.digest) != started.digest;
        spec.params.retain(|name, _| !changed || of_call(name));
        for (name, value) in &started.params {
            // The plan does not know the settings of a clone that was deleted.
            let of_clone = name.starts_with("CRM_meta_clone") || name == "CRM_meta_globally_unique";
            if of_clone || (changed && !of_call(name)) {
                spec.params.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
    }

    /// Notes that the agent of an operation is being started.
    pub(super) fn begin(&mut self, call_id: u64, call: Call) {
        let spec = &call.spec;
        if matches!(spec.op.as_str(), "stop" | "demote" | "migrate_to" | reload::OP) {
            // Monitors would only report that the resource stops, or use the old parameters. The
            // plan starts those that are needed afterwards.
            self.monitors.remove_of(&spec.resource, |_| true);
        } else if spec.op == "promote" {
            // They would take the new role for a failure. After a cleanup, no plan knows them.
            self.monitors.remove_of(&spec.resource, |call| call.spec.expected_rc == rc::OK);
        }
        self.running.insert(spec.resource.clone(), Running { call_id, call, delayed: false });
    }

    /// Notes that the running operations may be waiting for a suspended volume.
    pub(super) fn delay_running(&mut self) {
        self.running.values_mut().for_each(|running| running.delayed = true);
    }

    /// Takes an operation whose agent has ended.
    pub(super) fn take_running(&mut self, call_id: u64) -> Option<Running> {
        self.running.extract_if(.., |_, r| r.call_id == call_id).next().map(|(_, running)| running)
    }

    /// Notes that the state of a resource is for a probe to find.
    pub(super) fn mark_outdated(&mut self, resource: String) {
        self.status.resources.or_default(resource).outdated = true;
    }

    /// Records and reports the result of an operation.
    pub(super) fn finish(
        &mut self,
        me: &LocalNode,
        running: &Running,
        result: OpResult,
        out: &mut Outbox,
    ) {
        let Call { spec, tokens } = &running.call;
        self.note_parameters(spec, &result);
        let key = (spec.resource.clone(), spec.interval_ms);
        // A monitor that waited for a suspended volume says nothing about its resource, and a stop
        // would hang, too. It runs again when the volume goes on.
        let waited = running.delayed && result.status == ExecStatus::Timeout;
        self.monitors.schedule(&key, (!waited).then_some(me.now_ms() + spec.interval_ms));
        // A monitor's result is out of date if the monitor was cancelled, or another operation was
        // queued, while it ran.
        let outdated =
            waited || !self.monitors.contains(&key) || self.queued.contains_key(&spec.resource);
        let unasked = spec.interval_ms > 0 && tokens.is_empty();
        if !(unasked && (outdated || self.nothing_new(&result))) {
            self.report(me, &spec.node, tokens, result, out);
        }
    }

    /// Takes the order that has waited for a monitor of this resource.
    pub(super) fn take_queued(&mut self, resource: &str) -> Option<Order> {
        self.queued.remove(resource)
    }

    /// Puts a result into the status of `node`, and proposes it if the log takes results.
    pub(super) fn report(
        &mut self,
        me: &LocalNode,
        node: &str,
        tokens: &[Token],
        result: OpResult,
        out: &mut Outbox,
    ) {
        self.seq += 1;
        self.status.last_seq = self.seq;
        for token in tokens.iter().skip(1) {
            self.status.done.note(*token, !result.failed());
        }
        let (session, seq, token) = (self.status.session, self.seq, tokens.last().copied());
        self.status.take_result(token, &result);
        if me.reports_to_log() {
            let (node, result) = (node.to_owned(), Box::new(result));
            out.propose(Command::OpDone { node, session, seq, token, result });
        }
    }

    /// Remembers the parameters that a resource runs with after an operation.
    fn note_parameters(&mut self, spec: &OpSpec, result: &OpResult) {
        let stopped = spec.op == "stop" || result.rc == rc::NOT_RUNNING;
        if stopped && !result.failed() {
            self.started.remove(&spec.resource);
        } else if spec.sets_parameters() && !(spec.op == reload::OP && result.failed()) {
            self.started.insert(spec.resource.clone(), spec.clone());
        }
    }

    fn nothing_new(&self, result: &OpResult) -> bool {
        let known = self.status.resources.get(&result.resource);
        // A recovery may wait for the slow stop of another resource. That is one failure, not many.
        let recovering = || known.is_some_and(|h| h.failure.is_some()) && self.changing();
        let last = known.and_then(|h| h.monitors.get(&result.interval_ms)?.as_ref());
        last.is_some_and(|last| {
            (last.rc, last.failed()) == (result.rc, result.failed())
                && (!result.failed() || recovering())
        })
    }
}

fn same_work(a: &OpSpec, b: &OpSpec) -> bool {
    a.op == b.op
        && a.interval_ms == b.interval_ms
        && a.digest == b.digest
        && a.agent == b.agent
        && a.peer() == b.peer()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(op: &str, interval_ms: u64, expected_rc: i32) -> Order {
        let spec = OpSpec {
            node: "alpha".to_owned(),
            resource: "disk".to_owned(),
            agent: "ocf:crm:volume".to_owned(),
            op: op.to_owned(),
            interval_ms,
            timeout_ms: 1000,
            expected_rc,
            params: BTreeMap::new(),
            digest: 0,
        };
        Order { spec, token: Token { term: 1, plan: 1, action: 1 } }
    }

    #[test]
    fn a_promotion_ends_the_monitor_of_the_unpromoted_role() {
        let mut operations = Operations::default();
        operations.accept(order("monitor", 16_000, rc::OK), 0).unwrap();
        operations.accept(order("monitor", 15_000, rc::RUNNING_PROMOTED), 0).unwrap();
        operations.begin(1, order("promote", 0, rc::OK).into());
        let left = operations.monitors.by_time().map(|(_, (_, interval_ms))| *interval_ms);
        assert_eq!(Vec::from_iter(left), [15_000]);
    }
}
