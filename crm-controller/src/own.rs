//! Runs this node's own operations, one at a time per resource, and recurring monitors at their
//! interval. The results go into the node's status. The operations of each remote node that is
//! connected to this one run in the same way.

use super::{Controller, Effect};
use crm_core::cib::{Cib, Role};
use crm_core::reload;
use crm_core::status::{ExecStatus, NodeStatus, OpResult, Token, rc, split_key};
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

/// Operations of this node, or of a remote node that is connected to it.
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
    /// For each active resource, the operation whose parameters it runs with.
    started: BTreeMap<String, OpSpec>,
    /// When failed stops were last cleared, to be tried again.
    stops_retried_ms: Option<u64>,
    /// Stops that failed while the log took no reports, by resource.
    unreported_stops: BTreeMap<String, OpSpec>,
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

    /// Ends all recurring monitors.
    pub(super) fn end_monitors(&mut self) {
        self.monitors.clear();
    }

    /// Takes the status from the log. A cleanup of a deleted resource ends its monitors, because
    /// no plan knows them any more.
    pub(super) fn adopt(&mut self, status: NodeStatus, cib: &Cib) {
        let old = std::mem::replace(&mut self.status, status);
        self.monitors.retain(|(id, _), monitor| {
            let cleaned = old.resources.contains_key(id) && !self.status.resources.contains_key(id);
            !cleaned || !monitor.tokens.is_empty() || cib.primitive(split_key(id).0).is_some()
        });
    }

    /// Drops all operations, because their results can no longer arrive.
    pub(super) fn abandon(&mut self) {
        self.forget_migrations();
        self.running.clear();
        self.queued.clear();
        self.monitors.clear();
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

    /// Remembers the parameters that a resource runs with after an operation.
    fn note_parameters(&mut self, spec: &OpSpec, result: &OpResult) {
        let stopped = spec.op == "stop" || result.rc == rc::NOT_RUNNING;
        if stopped && !result.failed() {
            self.started.remove(&spec.resource);
        } else if spec.sets_parameters() && !(spec.op == reload::OP && result.failed()) {
            self.started.insert(spec.resource.clone(), spec.clone());
        }
    }

    /// Gives a stop or demotion the parameters that the resource runs with. With changed ones, the
    /// agent would look for something else, such as another address, and leave this behind.
    fn as_started(&self, spec: &mut OpSpec) {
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

    /// Takes the recurring monitors that are due and whose resource is free, one for a resource.
    fn take_due(&mut self, now_ms: u64, suspended: bool) -> Vec<(OpSpec, Vec<Token>)> {
        let mut due: Vec<(OpSpec, Vec<Token>)> = Vec::new();
        for ((resource, interval_ms), monitor) in &mut self.monitors {
            let busy = self.running.contains_key(resource)
                || self.leaving.contains_key(resource)
                || due.last().is_some_and(|(spec, _)| spec.resource == *resource);
            if !busy && monitor.due_ms.map_or(!suspended, |at| at <= now_ms) {
                monitor.due_ms = Some(now_ms + interval_ms);
                due.push((monitor.spec.clone(), std::mem::take(&mut monitor.tokens)));
            }
        }
        due
    }

    fn nothing_new(&self, result: &OpResult) -> bool {
        let known = self.status.resources.get(&result.resource);
        known
            .and_then(|h| h.monitors.get(&result.interval_ms))
            .and_then(Option::as_ref)
            .is_some_and(|last| !last.failed() && !result.failed() && last.rc == result.rc)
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
        if self.witness {
            return Err("a witness runs no resources".to_owned());
        }
        if session != self.session {
            return Err(format!("meant for session {session}, this is {}", self.session));
        }
        if (token.term, token.plan) < self.own.newest {
            return Err("of an older plan".to_owned());
        }
        self.own.newest = (token.term, token.plan);
        match work {
            ActionKind::Op(spec) => {
                self.reaches(&spec.node)?;
                self.order_op(*spec, token)
            }
            ActionKind::CancelMonitor { node, resource, interval_ms } => {
                self.reaches(&node)?;
                self.cancel_monitor(node, token, resource, interval_ms);
                Ok(())
            }
            ActionKind::Cluster(what) => Err(format!("{what:?} is not for a node")),
            ActionKind::Pseudo { name } => Err(format!("`{name}` is not for a node")),
        }
    }

    fn cancel_monitor(&mut self, node: String, token: Token, resource: String, interval_ms: u64) {
        let heard = self.reports_to_log();
        let own = self.operations(&node);
        own.monitors.remove(&(resource.clone(), interval_ms));
        own.status.forget_monitor(token, &resource, interval_ms);
        own.seq += 1;
        if heard {
            let (session, seq) = (own.status.session, own.seq);
            own.status.last_seq = seq;
            let command =
                Command::MonitorCancelled { node, session, seq, token, resource, interval_ms };
            self.propose(command);
        }
    }

    fn order_op(&mut self, spec: OpSpec, token: Token) -> Result<(), String> {
        let now_ms = self.now_ms;
        let own = self.operations(&spec.node);
        // The plan is older than the standby, and `crm cluster stop` may have seen the node empty.
        let standby =
            own.status.attrs.get("standby").and_then(|value| crm_core::cib::parse_bool(value));
        if spec.op == "start" && standby == Some(true) {
            return Err("this node is in standby".to_owned());
        }
        if spec.interval_ms > 0 {
            let key = (spec.resource.clone(), spec.interval_ms);
            let monitor = Monitor { spec, due_ms: Some(now_ms), tokens: vec![token] };
            own.monitors.insert(key, monitor);
            return Ok(());
        }
        if let Some(running) = own.running.get_mut(&spec.resource) {
            if same_work(&running.spec, &spec) {
                running.tokens.push(token);
                return Ok(());
            }
            if running.spec.op != "monitor" || own.queued.contains_key(&spec.resource) {
                return Err(format!("{} of {} is still running", running.spec.op, spec.resource));
            }
            own.queued.insert(spec.resource.clone(), (spec, token));
            return Ok(());
        }
        if let Some((announced, tokens)) = own.leaving.get_mut(&spec.resource) {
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
            self.operations(&spec.node).as_started(&mut spec);
        }
        if spec.is_connection() && matches!(spec.op.as_str(), "start" | "stop") {
            self.disconnect(&spec.resource, true);
        }
        self.begin(spec, vec![token]);
        Ok(())
    }

    fn begin(&mut self, spec: OpSpec, tokens: Vec<Token>) {
        self.own.calls += 1;
        let call_id = self.own.calls;
        self.effects.push_back(Effect::Run { call_id, spec: Box::new(spec.clone()) });
        let own = self.operations(&spec.node);
        if matches!(spec.op.as_str(), "stop" | "demote" | "migrate_to" | reload::OP) {
            // Monitors would only report that the resource stops, or use the old parameters. The
            // plan starts those that are needed afterwards.
            own.monitors.retain(|(resource, _), _| *resource != spec.resource);
        }
        own.running
            .insert(spec.resource.clone(), Running { call_id, spec, tokens, delayed: false });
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
        let (node, session) = (spec.node.clone(), self.operations(&spec.node).status.session);
        let resource = spec.resource.clone();
        self.propose(Command::MigrationBegins { node, session, resource, target });
        self.operations(&spec.node).leaving.insert(spec.resource.clone(), (spec, vec![token]));
        Ok(())
    }

    /// Starts the live migrations that the log has recorded.
    pub(super) fn release_migrations(&mut self) {
        let mut go = Vec::new();
        for own in self.remotes.values_mut().map(|r| &mut r.own).chain([&mut self.own]) {
            let session = own.status.session;
            let known = |spec: &OpSpec| {
                let logged =
                    self.state.status.nodes.get(&spec.node).filter(|n| n.session == session);
                let history = logged.and_then(|n| n.resources.get(&spec.resource));
                history.is_some_and(|h| h.pending.is_some() && h.migrated_to == spec.peer())
            };
            go.extend(own.leaving.extract_if(.., |_, (spec, _)| known(spec)));
        }
        for (_, (spec, tokens)) in go {
            self.begin(spec, tokens);
        }
    }

    /// Runs a promotion that was held, now that its record is written.
    pub(super) fn release_promotion(&mut self, spec: OpSpec, token: Token) {
        self.begin(spec, vec![token]);
    }

    /// Repeats once the stops that failed without a quorum, before the others hear of them. What
    /// cost the quorum may have held up the stops too, as a stalled `/var` does, and is over now.
    pub(super) fn repeat_unreported_stops(&mut self) {
        if !self.leadership.quorate || self.own.changing() {
            return;
        }
        for (resource, spec) in std::mem::take(&mut self.own.unreported_stops) {
            let failure = self.own.status.resources.get(&resource).and_then(|h| h.failure.as_ref());
            if failure.is_some_and(|failure| failure.op == "stop") && !self.own.busy(&resource) {
                self.begin(spec, Vec::new());
            }
        }
    }

    /// Starts recurring monitors that are due and whose resource is free.
    pub(super) fn start_due_operations(&mut self) {
        let (now_ms, suspended) = (self.now_ms, self.volumes.suspended());
        let due: Vec<_> =
            self.all_operations().flat_map(|own| own.take_due(now_ms, suspended)).collect();
        for (spec, tokens) in due {
            self.begin(spec, tokens);
        }
        self.own.running.values_mut().for_each(|running| running.delayed |= suspended);
    }

    /// Records and reports the result of an operation, and starts the one that waited for it.
    pub(super) fn op_ended(&mut self, call_id: u64, mut result: OpResult) {
        let take = |own: &mut Own| own.running.extract_if(.., |_, r| r.call_id == call_id).next();
        let Some((resource, running)) = self.all_operations().find_map(take) else { return };
        let (node, now_ms) = (&running.spec.node, self.now_ms);
        if *node != self.me && result.status == ExecStatus::Cancelled {
            // The connection has failed. The state of the resource is for a probe to find.
            self.operations(node).status.resources.entry(resource).or_default().outdated = true;
            self.remote_lost(node);
            return;
        }
        if self.state.has_old_members() {
            result.reloadable = None;
        }
        // A link opens before the result is reported and is cut after it, so that no plan sees a
        // sound connection without its link.
        let down = result.failed() || result.rc == rc::NOT_RUNNING;
        if running.spec.is_connection() && result.op == "start" && !down {
            self.connected(&resource);
        }
        let ordered_here = *node == self.me && !running.tokens.is_empty();
        if ordered_here && !self.published && result.op == "stop" && result.failed() {
            self.own.unreported_stops.insert(resource.clone(), running.spec.clone());
        }
        let own = self.operations(node);
        own.note_parameters(&running.spec, &result);
        let interval_ms = running.spec.interval_ms;
        let recurring = interval_ms > 0;
        // A monitor that waited for a suspended volume says nothing about its resource, and a stop
        // would hang, too. It runs again when the volume goes on.
        let waited = running.delayed && result.status == ExecStatus::Timeout;
        if let Some(monitor) = own.monitors.get_mut(&(resource.clone(), interval_ms)) {
            monitor.due_ms = (!waited).then_some(now_ms + interval_ms);
        }
        // A monitor's result is out of date if the monitor was cancelled, or another operation was
        // queued, while it ran.
        let overtaken = recurring
            && (waited
                || !own.monitors.contains_key(&(resource.clone(), interval_ms))
                || own.queued.contains_key(&resource));
        if !result.failed() {
            self.promoted_without(&running.spec);
        }
        if !overtaken || !running.tokens.is_empty() {
            self.report(node, &running.tokens, result, recurring);
        }
        if running.spec.is_connection() && down {
            self.disconnect(&resource, false);
        }
        if let Some((spec, token)) = self.operations(node).queued.remove(&resource)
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
        self.report_failure(resource, 0, rc::FAILED_PROMOTED, rc::RUNNING_PROMOTED, reason);
        true
    }

    /// Reports a failure of a resource here as if a monitor had found it.
    pub(super) fn report_failure(
        &mut self,
        resource: &str,
        interval_ms: u64,
        rc: i32,
        expected_rc: i32,
        reason: String,
    ) {
        self.own.calls += 1;
        let result = OpResult {
            resource: resource.to_owned(),
            op: "monitor".to_owned(),
            interval_ms,
            rc,
            expected_rc,
            status: ExecStatus::Complete,
            reason,
            digest: self.own.status.resources.get(resource).map_or(0, |history| history.digest),
            call_id: self.own.calls,
            when_ms: self.wall_ms,
            exec_ms: 0,
            reloadable: None,
            peer: None,
        };
        self.report(&self.me.clone(), &[], result, false);
    }

    fn report(&mut self, node: &str, tokens: &[Token], result: OpResult, recurring: bool) {
        let own = self.operations(node);
        if recurring && tokens.is_empty() && own.nothing_new(&result) {
            return;
        }
        own.seq += 1;
        own.status.last_seq = own.seq;
        for token in tokens.iter().skip(1) {
            own.status.done.note(*token, !result.failed());
        }
        let (session, seq, token) = (own.status.session, own.seq, tokens.last().copied());
        own.status.take_result(token, &result);
        if self.reports_to_log() {
            let (node, result) = (node.to_owned(), Box::new(result));
            self.propose(Command::OpDone { node, session, seq, token, result });
        }
    }
}
