//! Runs this node's own operations, one at a time per resource, and recurring monitors at their
//! interval. The results go into the node's status.

use super::{Controller, Effect};
use crm_core::cib::Role;
use crm_core::status::{ExecStatus, NodeStatus, OpResult, Token, rc};
use crm_core::store::Command;
use crm_policy::plan::{ActionKind, OpSpec};
use std::collections::BTreeMap;

#[derive(Debug)]
struct Running {
    call_id: u64,
    spec: OpSpec,
    tokens: Vec<Token>,
    /// A volume of this node was suspended while it ran.
    delayed: bool,
}

#[derive(Debug)]
struct Monitor {
    spec: OpSpec,
    /// When it runs next; `None` while it waits for a suspended volume.
    due_ms: Option<u64>,
    tokens: Vec<Token>,
}

/// Operations of this node.
#[derive(Debug, Default)]
pub(super) struct Own {
    /// The newest status of this node.
    pub(super) status: NodeStatus,
    /// Number of reports that this daemon has made.
    pub(super) seq: u64,
    calls: u64,
    newest: (u64, u64),
    running: BTreeMap<String, Running>,
    queued: BTreeMap<String, (OpSpec, Token)>,
    /// Live migrations that wait until the log has recorded that they begin.
    leaving: BTreeMap<String, (OpSpec, Vec<Token>)>,
    monitors: BTreeMap<(String, u64), Monitor>,
    /// When failed stops were last cleared, to be tried again.
    stops_retried_ms: Option<u64>,
}

/// Time between two tries of a stop that failed, in milliseconds.
const STOP_AGAIN_MS: u64 = 10_000;

impl Own {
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
        self.monitors
            .iter()
            .filter(|((resource, _), _)| !self.busy(resource))
            .filter_map(|(_, m)| m.due_ms)
            .min()
    }

    /// Checks whether an operation on the resource is running, or is about to.
    fn busy(&self, resource: &str) -> bool {
        self.running.contains_key(resource) || self.leaving.contains_key(resource)
    }

    /// Returns the term of the newest plan from which this node had an order.
    pub(super) const fn newest_term(&self) -> u64 {
        self.newest.0
    }

    /// Returns the number of the newest plan of `term` from which this node had an order.
    pub(super) const fn newest_plan(&self, term: u64) -> u64 {
        if self.newest.0 == term { self.newest.1 } else { 0 }
    }

    /// Checks whether an operation other than a monitor is running.
    pub(super) fn changing(&self) -> bool {
        self.running.values().any(|r| r.spec.op != "monitor")
    }

    fn begin(&mut self, spec: OpSpec, tokens: Vec<Token>) -> Effect {
        self.calls += 1;
        let call_id = self.calls;
        let boxed = Box::new(spec.clone());
        self.running
            .insert(spec.resource.clone(), Running { call_id, spec, tokens, delayed: false });
        Effect::Run { call_id, spec: boxed }
    }
}

fn same_work(a: &OpSpec, b: &OpSpec) -> bool {
    a.op == b.op
        && a.interval_ms == b.interval_ms
        && a.digest == b.digest
        && a.agent == b.agent
        && a.peer() == b.peer()
}

impl Controller {
    /// Accepts an order, or returns the reason for refusing it.
    pub(super) fn ordered(
        &mut self,
        session: u64,
        token: Token,
        work: ActionKind,
    ) -> Result<(), String> {
        if session != self.session {
            return Err(format!("meant for session {session}, this is {}", self.session));
        }
        if (token.term, token.plan) < self.own.newest {
            return Err("of an older plan".to_owned());
        }
        self.own.newest = (token.term, token.plan);
        match work {
            ActionKind::Op(spec) => self.order_op(*spec, token),
            ActionKind::CancelMonitor { node: _, resource, interval_ms } => {
                self.cancel_monitor(token, resource, interval_ms);
                Ok(())
            }
            ActionKind::Cluster(what) => Err(format!("{what:?} is not for a node")),
            ActionKind::Pseudo { name } => Err(format!("`{name}` is not for a node")),
        }
    }

    fn cancel_monitor(&mut self, token: Token, resource: String, interval_ms: u64) {
        self.own.monitors.remove(&(resource.clone(), interval_ms));
        self.own.status.forget_monitor(token, &resource, interval_ms);
        self.own.seq += 1;
        if self.leadership.quorate && self.published {
            let (node, session, seq) = (self.me.clone(), self.session, self.own.seq);
            self.own.status.last_seq = seq;
            let command =
                Command::MonitorCancelled { node, session, seq, token, resource, interval_ms };
            self.propose(command);
        }
    }

    fn order_op(&mut self, spec: OpSpec, token: Token) -> Result<(), String> {
        if spec.interval_ms > 0 {
            let key = (spec.resource.clone(), spec.interval_ms);
            let now_ms = self.now_ms;
            let monitor = Monitor { spec, due_ms: Some(now_ms), tokens: vec![token] };
            self.own.monitors.insert(key, monitor);
            return Ok(());
        }
        if let Some(running) = self.own.running.get_mut(&spec.resource) {
            if same_work(&running.spec, &spec) {
                running.tokens.push(token);
                return Ok(());
            }
            if running.spec.op != "monitor" || self.own.queued.contains_key(&spec.resource) {
                return Err(format!("{} of {} is still running", running.spec.op, spec.resource));
            }
            self.own.queued.insert(spec.resource.clone(), (spec, token));
            return Ok(());
        }
        if let Some((announced, tokens)) = self.own.leaving.get_mut(&spec.resource) {
            // The log may already record that the migration begins, so no other operation may come
            // first.
            if same_work(announced, &spec) {
                tokens.push(token);
                return Ok(());
            }
            return Err(format!("a live migration of {} is about to begin", spec.resource));
        }
        self.begin_op(spec, token)
    }

    fn begin_op(&mut self, mut spec: OpSpec, token: Token) -> Result<(), String> {
        if spec.op == "promote" && !self.clear_promotion(&mut spec, token)? {
            return Ok(()); // held until the record is written; see `volumes`
        }
        if spec.op == "migrate_to" {
            return self.announce_migration(spec, token);
        }
        if matches!(spec.op.as_str(), "stop" | "demote") {
            // Monitors would only report that the resource stops. The plan starts those that are
            // needed afterwards.
            self.own.monitors.retain(|(resource, _), _| *resource != spec.resource);
        }
        let effect = self.own.begin(spec, vec![token]);
        self.effects.push_back(effect);
        Ok(())
    }

    /// Records a live migration in the log before it begins. If this node is lost afterwards, the
    /// others see from the log that the resource may be on its way to the target.
    fn announce_migration(&mut self, spec: OpSpec, token: Token) -> Result<(), String> {
        let Some(target) = spec.peer() else {
            return Err(format!("migrate_to of {} without a target", spec.resource));
        };
        if !self.leadership.quorate || !self.published {
            return Err("no live migration without a quorum".to_owned());
        }
        let (node, session) = (self.me.clone(), self.session);
        let resource = spec.resource.clone();
        self.propose(Command::MigrationBegins { node, session, resource, target });
        self.own.leaving.insert(spec.resource.clone(), (spec, vec![token]));
        Ok(())
    }

    /// Starts the live migrations that the log has recorded.
    pub(super) fn release_migrations(&mut self) {
        let logged = self.state.status.nodes.get(&self.me).filter(|n| n.session == self.session);
        let known = |spec: &OpSpec| {
            let history = logged.and_then(|n| n.resources.get(&spec.resource));
            history.is_some_and(|h| h.pending.is_some() && h.migrated_to == spec.peer())
        };
        let go: Vec<(OpSpec, Vec<Token>)> =
            self.own.leaving.extract_if(.., |_, (spec, _)| known(spec)).map(|(_, go)| go).collect();
        for (spec, tokens) in go {
            // Monitors would only report that the resource stops.
            self.own.monitors.retain(|(resource, _), _| *resource != spec.resource);
            let effect = self.own.begin(spec, tokens);
            self.effects.push_back(effect);
        }
    }

    /// Drops live migrations that have not begun, because their session is over.
    pub(super) fn forget_migrations(&mut self) {
        for resource in std::mem::take(&mut self.own.leaving).into_keys() {
            if let Some(history) = self.own.status.resources.get_mut(&resource) {
                history.pending = None;
                history.migrated_to = None;
            }
        }
    }

    /// Runs a promotion that was held, now that its record is written.
    pub(super) fn release_promotion(&mut self, spec: OpSpec, token: Token) {
        let effect = self.own.begin(spec, vec![token]);
        self.effects.push_back(effect);
    }

    /// Starts recurring monitors that are due and whose resource is free.
    pub(super) fn start_due_operations(&mut self) {
        let suspended = self.volumes.suspended();
        let due: Vec<(String, u64)> = self
            .own
            .monitors
            .iter()
            .filter(|(_, m)| m.due_ms.map_or(!suspended, |due| due <= self.now_ms))
            .map(|(key, _)| key.clone())
            .collect();
        for key in due {
            if self.own.busy(&key.0) {
                continue;
            }
            let Some(monitor) = self.own.monitors.get_mut(&key) else { continue };
            monitor.due_ms = Some(self.now_ms + key.1);
            let tokens = std::mem::take(&mut monitor.tokens);
            let spec = monitor.spec.clone();
            let effect = self.own.begin(spec, tokens);
            self.effects.push_back(effect);
        }
        self.own.running.values_mut().for_each(|running| running.delayed |= suspended);
    }

    /// Records and reports the result of an operation, and starts the one that waited for it.
    pub(super) fn op_ended(&mut self, call_id: u64, result: OpResult) {
        let found = self.own.running.iter().find(|(_, r)| r.call_id == call_id);
        let Some(resource) = found.map(|(resource, _)| resource.clone()) else { return };
        let Some(running) = self.own.running.remove(&resource) else { return };
        let interval_ms = running.spec.interval_ms;
        let recurring = interval_ms > 0;
        // A monitor that waited for a suspended volume says nothing about its resource, and a stop
        // would hang, too. It runs again when the volume goes on.
        let waited = running.delayed && result.status == ExecStatus::Timeout;
        if let Some(monitor) = self.own.monitors.get_mut(&(resource.clone(), interval_ms)) {
            monitor.due_ms = (!waited).then_some(self.now_ms + interval_ms);
        }
        // A monitor's result is out of date if the monitor was cancelled, or another operation was
        // queued, while it ran.
        let overtaken = recurring
            && (waited
                || !self.own.monitors.contains_key(&(resource.clone(), interval_ms))
                || self.own.queued.contains_key(&resource));
        if !result.failed() {
            self.promoted_without(&running.spec);
        }
        if !overtaken || !running.tokens.is_empty() {
            self.report(&running.tokens, result, recurring);
        }
        if let Some((spec, token)) = self.own.queued.remove(&resource)
            && let Err(why) = self.begin_op(spec, token)
        {
            self.lead.refused_late(token, &why);
        }
    }

    /// Reports a failure of the promoted instance here, unless an operation on it is under way.
    /// Returns true when it is reported.
    pub(super) fn promoted_failed(&mut self, resource: &str, reason: String) -> bool {
        let Some(history) = self.own.status.resources.get(resource) else { return false };
        if history.role != Some(Role::Promoted) || self.own.running.contains_key(resource) {
            return false;
        }
        self.own.calls += 1;
        let result = OpResult {
            resource: resource.to_owned(),
            op: "monitor".to_owned(),
            interval_ms: 0,
            rc: rc::FAILED_PROMOTED,
            expected_rc: rc::RUNNING_PROMOTED,
            status: ExecStatus::Complete,
            reason,
            digest: history.digest,
            call_id: self.own.calls,
            when_ms: self.wall_ms,
            exec_ms: 0,
            peer: None,
        };
        self.report(&[], result, false);
        true
    }

    fn report(&mut self, tokens: &[Token], result: OpResult, recurring: bool) {
        if recurring && tokens.is_empty() && self.nothing_new(&result) {
            return;
        }
        let first = tokens.first().copied();
        self.own.seq += 1;
        self.own.status.last_seq = self.own.seq;
        for token in tokens.iter().skip(1) {
            self.own.status.done.note(*token, !result.failed());
        }
        self.own.status.take_result(tokens.last().copied().or(first), &result);
        if self.leadership.quorate && self.published {
            self.propose(Command::OpDone {
                node: self.me.clone(),
                session: self.session,
                seq: self.own.seq,
                token: tokens.last().copied(),
                result: Box::new(result),
            });
        }
    }

    fn nothing_new(&self, result: &OpResult) -> bool {
        let known = self.own.status.resources.get(&result.resource);
        known
            .and_then(|h| h.monitors.get(&result.interval_ms))
            .and_then(Option::as_ref)
            .is_some_and(|last| !last.failed() && !result.failed() && last.rc == result.rc)
    }
}
