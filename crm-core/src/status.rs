//! The observed status of nodes and resources. Each node writes its own entry through the log. Only
//! [`NodeView`] comes from membership.
//!
//! An entry belongs to one session of the node's daemon. Results of older sessions are dropped.

use crate::cib::{AgentName, Primitive, Role};
use crate::link::{Link, LinkState};
use crate::reload::{self, Reloadable};
use crate::shared_map::SharedMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// A resource that fails within this time after its start has not recovered, in milliseconds. The
/// interval of the monitor that finds the failure is added.
const RECOVERED_MS: u64 = 60_000;
/// Pause before a start after the first such failure, in milliseconds; doubled each time.
const PAUSE_MS: u64 = 1_000;
/// Longest such pause.
pub const PAUSE_MAX_MS: u64 = 60_000;

/// The state of a node according to membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// Alive, and its status in the log is current (synced session).
    pub online: bool,
    /// Known to run nothing if it is offline: the node is confirmed to be gone, or fencing was
    /// waived. An offline node that is not clean blocks recovery.
    pub clean: bool,
    /// Alive, but it is not known what it runs: it has just joined, or its daemon is restarting.
    /// What may run there is not started elsewhere until the node has reported. The name is
    /// Pacemaker's.
    pub pending: bool,
}

impl NodeView {
    /// Alive, with a current status.
    pub const ONLINE: Self = Self { online: true, clean: true, pending: false };
    /// Alive, without a current status.
    pub const PENDING: Self = Self { online: false, clean: false, pending: true };
    /// Lost, and it may still run resources: it has to be fenced.
    pub const LOST: Self = Self { online: false, clean: false, pending: false };
    /// Lost, and it runs nothing (confirmed, or fencing was waived).
    pub const GONE: Self = Self { online: false, clean: true, pending: false };
}

/// OCF exit codes (OCF resource agent API 1.1, section 3.4.3) as data.
pub mod rc {
    /// Success; for a monitor: running.
    pub const OK: i32 = 0;
    /// Generic error.
    pub const ERR_GENERIC: i32 = 1;
    /// Bad arguments or parameters on this node.
    pub const ERR_ARGS: i32 = 2;
    /// Action not implemented.
    pub const ERR_UNIMPLEMENTED: i32 = 3;
    /// No permission.
    pub const ERR_PERM: i32 = 4;
    /// Something needed is not installed.
    pub const ERR_INSTALLED: i32 = 5;
    /// Configuration invalid on every node.
    pub const ERR_CONFIGURED: i32 = 6;
    /// Cleanly stopped.
    pub const NOT_RUNNING: i32 = 7;
    /// Running and promoted.
    pub const RUNNING_PROMOTED: i32 = 8;
    /// Promoted but failed.
    pub const FAILED_PROMOTED: i32 = 9;
}

/// How the execution itself ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExecStatus {
    /// The agent ran to its end; its exit code counts.
    Complete,
    /// Killed after its timeout.
    Timeout,
    /// Could not be started (agent missing, fork failed).
    NotInstalled,
    /// Cancelled before it ended.
    Cancelled,
}

/// Result of one operation on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpResult {
    /// Primitive id (anonymous clones: without instance number).
    pub resource: String,
    /// `start`, `stop`, `promote`, `demote`, `monitor`, `notify`, `migrate_to`, `migrate_from`.
    pub op: String,
    /// 0 for one-shot operations and probes.
    pub interval_ms: u64,
    /// OCF exit code (meaningful when `status` is `Complete`).
    pub rc: i32,
    /// The exit code that would have meant "as expected".
    pub expected_rc: i32,
    /// How execution ended.
    pub status: ExecStatus,
    /// The agent's message for a failure (`ocf_exit_reason`, last line of stderr).
    pub reason: String,
    /// Digest of the parameters it ran with (`plan::digest`).
    pub digest: u64,
    /// Increases within a session.
    pub call_id: u64,
    /// Wall clock at completion, milliseconds since the epoch (display and failure expiry only).
    pub when_ms: u64,
    /// Run time.
    pub exec_ms: u64,
    /// The other node of a live migration: the target of `migrate_to`, or the source of
    /// `migrate_from`.
    #[serde(default)]
    pub peer: Option<String>,
    /// What the agent can reload ([`Reloadable::of`]).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reloadable: Option<Reloadable>,
}

/// Splits the key of a history into the id of the primitive and, in a globally unique clone, the
/// number of the instance.
#[must_use]
pub fn split_key(key: &str) -> (&str, Option<u32>) {
    let numbered = key.rsplit_once(':').and_then(|(id, n)| Some((id, Some(n.parse().ok()?))));
    numbered.unwrap_or((key, None))
}

impl OpResult {
    /// Returns true for a probe that shows that the resource cannot run on the node, and so does
    /// not. Other errors, such as a missing permission, leave its state unknown.
    #[must_use]
    pub fn rules_out(&self) -> bool {
        let unable = matches!(
            (self.status, self.rc),
            (ExecStatus::NotInstalled, _)
                | (ExecStatus::Complete, rc::ERR_ARGS | rc::ERR_INSTALLED)
        );
        unable && self.op == "monitor" && self.interval_ms == 0
    }

    /// Returns true for a notification. Its result is only logged on the node: nothing fails or
    /// waits because of it.
    #[must_use]
    pub fn is_told(&self) -> bool {
        self.op == "notify"
    }

    /// Returns true if the result is not the expected one. A probe (`monitor`, interval 0) that
    /// returns 0, 7 or 8 has not failed, even if another code was expected.
    #[must_use]
    pub fn failed(&self) -> bool {
        if self.is_told() {
            return false;
        }
        if self.status != ExecStatus::Complete {
            return true;
        }
        let probe = self.op == "monitor" && self.interval_ms == 0;
        if probe && matches!(self.rc, rc::OK | rc::NOT_RUNNING | rc::RUNNING_PROMOTED) {
            return false;
        }
        self.rc != self.expected_rc
    }
}

/// What a node has recorded about one primitive.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ResourceHistory {
    /// Role after the last operation that determines it; `None` = not probed yet in this session.
    pub role: Option<Role>,
    /// The last operation that set the role (probe, start, stop, promote, demote, or a monitor that
    /// found another state).
    pub last: Option<OpResult>,
    /// Active recurring monitors by interval, with their last result; `None` until the first one.
    pub monitors: BTreeMap<u64, Option<OpResult>>,
    /// The last failure, until a later success clears it.
    pub failure: Option<OpResult>,
    /// The last counted failure, even if a later success has cleared it. Operators see it until a
    /// cleanup or until it expires.
    #[serde(default)]
    pub last_failure: Option<OpResult>,
    /// Digest of the parameters of the last start (or of the probe that found it active).
    pub digest: u64,
    /// What the agent can reload, as of the operation that set `digest`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reloadable: Option<Reloadable>,
    /// It was recorded over an earlier connection to its remote node, and a probe is due.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated: bool,
    /// Failures counted since the last cleanup.
    pub fail_count: u32,
    /// A start failed here: the fail count is infinity (`start-failure-is-fatal`).
    pub start_failed: bool,
    /// The starts that have failed here since one has succeeded here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_starts: Option<FailedStarts>,
    /// Wall clock of the last failure, milliseconds since the epoch.
    pub last_failure_ms: u64,
    /// How many times in a row it has failed again soon after its recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relapses: Option<NonZeroU32>,
    /// The agent that it ran with, if known. For a resource that is no longer configured, this may
    /// be all that is left of its definition.
    #[serde(default)]
    pub agent: Option<AgentName>,
    /// An operation that has started and not ended.
    #[serde(default)]
    pub pending: Option<Pending>,
    /// Target of a live migration that started here. Until the resource is stopped here, it may run
    /// there. Empty if it has been stopped there since.
    #[serde(default)]
    pub migrated_to: Option<String>,
    /// Pacemaker's digest of the parameters it runs with.
    #[serde(default)]
    pub params_md5: Option<String>,
    /// Parameters whose change needs a restart, and Pacemaker's digest of these.
    #[serde(default)]
    pub restart_md5: Option<(String, String)>,
    /// Secret parameters, and Pacemaker's digest without these.
    #[serde(default)]
    pub secure_md5: Option<(String, String)>,
}

/// Starts that have failed in a row on a node. `max-restart` and `max-relocate` count these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedStarts {
    /// How many they are.
    pub count: u32,
    /// A start has succeeded on another node since. This is kept here, because the history of that
    /// node is lost with it.
    pub ended: bool,
}

/// An operation in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// Name of the operation.
    pub op: String,
    /// 0 for one-shot operations and probes.
    pub interval_ms: u64,
}

/// A ticket: the right of this cluster, as opposed to one at another site, to run certain
/// resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The cluster holds the ticket.
    pub granted: bool,
    /// The ticket is about to be released.
    pub standby: bool,
}

/// Identifies an action of a plan. The order to a node carries it, and the node's report returns
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Token {
    /// Raft term of the planner.
    pub term: u64,
    /// Number of the plan within the term.
    pub plan: u64,
    /// Index of the action in the plan.
    pub action: u32,
}

/// The actions of one plan that a node has finished. The first report for a newer plan replaces
/// them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Done {
    /// Raft term of the planner.
    pub term: u64,
    /// Number of the plan within the term.
    pub plan: u64,
    /// By action index: whether the result was the expected one.
    pub actions: SharedMap<u32, bool>,
}

impl Done {
    /// Records that an action has ended. Reports for older plans are ignored.
    pub fn note(&mut self, token: Token, ok: bool) {
        if (token.term, token.plan) > (self.term, self.plan) {
            *self = Self { term: token.term, plan: token.plan, actions: SharedMap::default() };
        }
        if (token.term, token.plan) == (self.term, self.plan) {
            self.actions.insert(token.action, ok);
        }
    }
}

/// The observed status of one node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Session the entry belongs to (0 = never seen).
    pub session: u64,
    /// Sequence number of the last report that was applied. Repeated reports are dropped.
    pub last_seq: u64,
    /// The actions that this node has finished of its newest plan.
    pub done: Done,
    /// Transient attributes (`master-RSC` promotion scores, and the user's own).
    pub attrs: BTreeMap<String, String>,
    /// History of each resource, by primitive id.
    pub resources: SharedMap<String, ResourceHistory>,
    /// Of a remote or guest node: the connection over which this status was observed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<Link>,
    /// Another node was forced to go on since this status was published, so it proves nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub before_force: bool,
}

impl NodeStatus {
    /// Records the result of an operation, and marks the action that it completes as done.
    pub fn take_result(&mut self, token: Option<Token>, result: &OpResult) {
        if let Some(token) = token {
            // A probe that finds the resource running is no failure. It still is not the expected
            // result: the actions that wait for the probe were planned without this knowledge.
            let as_said = result.is_told() || result.rc == result.expected_rc;
            let expected = !result.failed() && as_said;
            self.done.note(token, expected);
        }
        self.record(result);
    }

    /// Deletes a recurring monitor that was cancelled by an order.
    pub fn forget_monitor(&mut self, token: Token, resource: &str, interval_ms: u64) {
        if let Some(history) = self.resources.get_mut(resource) {
            history.monitors.remove(&interval_ms);
        }
        self.done.note(token, true);
    }

    /// Records the result of an operation. Returns false if nothing changed.
    pub fn record(&mut self, result: &OpResult) -> bool {
        if result.is_told() {
            return false;
        }
        let entry = self.resources.or_default(result.resource.clone());
        entry.record(result)
    }

    /// Returns whether this is the status of a remote or guest node that may run resources.
    #[must_use]
    pub fn in_use(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.state != LinkState::Closed)
    }

    /// Begins a new link. Every resource has to be probed again; failures stay on record.
    pub fn open_link(&mut self, member: &str, session: u64) {
        self.link = Some(Link { member: member.to_owned(), session, state: LinkState::Open });
        for history in self.resources.values_mut() {
            history.outdated = true;
            history.monitors.clear();
            history.pending = None;
            history.migrated_to = None;
        }
    }

    /// Records that the link has failed.
    pub const fn break_link(&mut self) {
        if let Some(link) = &mut self.link {
            link.state = LinkState::Broken;
        }
    }

    /// Ends the link. `orderly` says that the result of every operation is known.
    pub fn end_link(&mut self, orderly: bool) {
        let empty = orderly && self.resources.values().all(|history| !history.may_run());
        if let Some(link) = &mut self.link {
            link.state = if empty { LinkState::Closed } else { LinkState::Cut };
        }
    }
}

impl ResourceHistory {
    /// Returns false if the resource is known to be stopped.
    #[must_use]
    pub fn may_run(&self) -> bool {
        let unable = self.last.as_ref().is_some_and(OpResult::rules_out);
        self.outdated || !(unable || self.role == Some(Role::Stopped))
    }

    /// Returns how long the next start here has to wait, because the resource keeps failing. A
    /// failure far in the future was dated by a wrong clock, and delays nothing.
    #[must_use]
    pub fn pause_left_ms(&self, now_ms: u64) -> Option<u64> {
        let doubled = 2_u64.saturating_pow(self.relapses?.get() - 1);
        let pause = PAUSE_MS.saturating_mul(doubled).min(PAUSE_MAX_MS);
        let waits = now_ms.abs_diff(self.last_failure_ms) < pause;
        waits.then(|| self.last_failure_ms.saturating_add(pause) - now_ms)
    }

    /// Counts a failure that follows soon after the recovery from an earlier one.
    fn note_relapse(&mut self, result: &OpResult) {
        if self.failure.is_some() {
            return; // there was no recovery in between
        }
        let limit = RECOVERED_MS.saturating_add(result.interval_ms);
        let begun_ms = result.when_ms.saturating_sub(result.exec_ms);
        let soon = self.last.as_ref().is_some_and(|l| begun_ms.saturating_sub(l.when_ms) < limit);
        let before = self.relapses.map_or(0, NonZeroU32::get);
        let relapses = NonZeroU32::MIN.saturating_add(before);
        self.relapses = (soon && self.fail_count > 0).then_some(relapses);
    }

    fn note_parameters(&mut self, result: &OpResult) {
        self.digest = result.digest;
        self.reloadable.clone_from(&result.reloadable);
    }

    fn record(&mut self, result: &OpResult) -> bool {
        let before = self.clone();
        let failed = result.failed();
        if result.op != "monitor" {
            self.pending = None;
        }
        if result.interval_ms > 0 {
            self.monitors.insert(result.interval_ms, Some(result.clone()));
        }
        if result.op == "start" {
            let before = self.failed_starts.filter(|row| !row.ended).map_or(0, |row| row.count);
            let row = FailedStarts { count: before.saturating_add(1), ended: false };
            self.failed_starts = failed.then_some(row);
        }
        if failed {
            self.note_failure(result);
        } else {
            self.note_success(result);
        }
        self.outdated &= result.interval_ms > 0;
        *self != before
    }

    fn note_failure(&mut self, result: &OpResult) {
        self.note_relapse(result);
        self.fail_count = self.fail_count.saturating_add(1);
        self.last_failure_ms = result.when_ms;
        self.start_failed |= result.op == "start";
        if let Some(role) = role_after_failure(result) {
            self.role = Some(role);
        }
        if result.op == "migrate_to" {
            self.migrated_to.clone_from(&result.peer);
        }
        let arrives = matches!(result.op.as_str(), "start" | "migrate_from");
        if arrives && self.role.is_none_or(|r| r == Role::Stopped) {
            // What a failed start left behind is unknown, so the resource counts as active until a
            // stop succeeds.
            self.role = Some(Role::Started);
        }
        self.last = Some(result.clone());
        self.failure = Some(result.clone());
        self.last_failure = Some(result.clone());
    }

    fn note_success(&mut self, result: &OpResult) {
        if result.op == "migrate_to" {
            // The role stays, because the rest of the resource here still has to be stopped.
            self.migrated_to.clone_from(&result.peer);
            self.last = Some(result.clone());
            return;
        }
        if result.op == reload::OP {
            // The monitors have ended. Plans start them again with the new parameters.
            self.monitors.clear();
            self.note_parameters(result);
            return;
        }
        // A probe after a new connection does not change what the resource was started with.
        let continues = self.outdated && self.role.is_some_and(|role| role != Role::Stopped);
        let role = match (result.op.as_str(), result.rc) {
            ("start" | "migrate_from", _) => Some(Role::Started),
            ("stop", _) | ("monitor", rc::NOT_RUNNING) => Some(Role::Stopped),
            ("promote", _) | ("monitor", rc::RUNNING_PROMOTED) => Some(Role::Promoted),
            ("demote", _) => Some(Role::Unpromoted),
            ("monitor", _) => match self.role {
                Some(Role::Promoted) if result.interval_ms > 0 => Some(Role::Unpromoted),
                Some(role) if result.interval_ms > 0 => Some(role),
                _ => Some(Role::Started),
            },
            _ => return,
        };
        let changes_role = result.op != "monitor" || result.interval_ms == 0 || role != self.role;
        self.role = role;
        if changes_role {
            self.last = Some(result.clone());
        }
        if result.op == "stop" || self.failure.as_ref().is_some_and(|f| f.op == result.op) {
            self.failure = None;
        }
        if result.op == "stop" {
            self.monitors.clear();
        }
        if matches!(result.op.as_str(), "start" | "stop") {
            self.migrated_to = None;
        }
        if matches!(result.op.as_str(), "start" | "migrate_from")
            || (result.op == "monitor" && result.interval_ms == 0 && !continues)
        {
            self.note_parameters(result);
        }
    }
}

/// Returns the role that a failed operation proves, if any.
fn role_after_failure(result: &OpResult) -> Option<Role> {
    let probe = result.op == "monitor" && result.interval_ms == 0;
    match (result.status, result.rc) {
        (ExecStatus::NotInstalled, _) if probe => Some(Role::Stopped),
        (ExecStatus::Complete, rc::ERR_INSTALLED) if probe => Some(Role::Stopped),
        (ExecStatus::Complete, rc::NOT_RUNNING) => Some(Role::Stopped),
        // This monitor expects the resource to be stopped (`role=Stopped`), and it runs.
        (ExecStatus::Complete, rc::OK) if result.expected_rc == rc::NOT_RUNNING => {
            Some(Role::Started)
        }
        (ExecStatus::Complete, rc::RUNNING_PROMOTED | rc::FAILED_PROMOTED) => Some(Role::Promoted),
        // An inconclusive probe: the resource counts as active until a stop succeeds.
        _ if probe => Some(Role::Started),
        _ => None,
    }
}

impl Status {
    /// Replaces the status of a node. If the old status had a live migration to another node and
    /// the new one does not, the resource may have arrived there. That node is then probed again.
    pub fn replace(&mut self, node: &str, with: NodeStatus) {
        let old = self.nodes.insert(node.to_owned(), with);
        let told = |s: &Self, id: &str| {
            s.nodes.get(node).and_then(|n| n.resources.get(id)?.migrated_to.as_ref()).is_some()
        };
        for (id, history) in old.iter().flat_map(|o| &o.resources) {
            if !told(self, id) {
                self.look_again(id, history);
            }
        }
    }

    /// Makes the target of the live migration in `history` be probed again, because nothing else
    /// shows whether the resource has arrived there.
    pub(crate) fn look_again(&mut self, id: &str, history: &ResourceHistory) {
        let target = history.migrated_to.as_ref().and_then(|t| self.nodes.get_mut(t));
        let Some(target) = target else { return };
        if target.resources.get(id).is_some_and(|there| there.role == Some(Role::Stopped)) {
            target.resources.remove(id);
        }
    }

    /// Records that a resource was stopped on a node, so live migrations to this node are over.
    pub fn arrived_in_vain(&mut self, node: &str, id: &str) {
        for status in self.nodes.values_mut() {
            if status.resources.get(id).is_some_and(|h| h.migrated_to.as_deref() == Some(node)) {
                status.resources.or_default(id.to_owned()).migrated_to = Some(String::new());
            }
        }
    }

    /// Records that a start of a resource has succeeded, which ends its failed starts on all nodes.
    pub fn started(&mut self, id: &str) {
        for status in self.nodes.values_mut() {
            let row = status.resources.get(id).and_then(|history| history.failed_starts);
            if let Some(row) = row.filter(|row| !row.ended) {
                let ended = FailedStarts { ended: true, ..row };
                status.resources.or_default(id.to_owned()).failed_starts = Some(ended);
            }
        }
    }

    /// Returns the member that holds the connection to a remote or guest node.
    #[must_use]
    pub fn holder(&self, node: &str) -> Option<&str> {
        let link = self.nodes.get(node)?.link.as_ref()?;
        let current = self.nodes.get(&link.member)?.session == link.session;
        (current && link.state == LinkState::Open).then_some(&link.member)
    }

    /// Returns the state of a remote or guest node. `online` tells whether a member is online.
    pub fn remote_view(&self, node: &str, online: impl Fn(&str) -> bool) -> NodeView {
        if self.holder(node).is_some_and(online) {
            NodeView::ONLINE
        } else if self.nodes.get(node).is_some_and(NodeStatus::in_use) {
            NodeView::PENDING
        } else {
            NodeView::GONE
        }
    }
}

/// The observed status of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Status {
    /// By node name.
    pub nodes: BTreeMap<String, NodeStatus>,
    /// Tickets by name.
    #[serde(default)]
    pub tickets: BTreeMap<String, Ticket>,
    /// Resources that are known to be on a node but are no longer configured, by primitive id. Not
    /// stored: the caller of the planner fills it in ([`crate::store::State::removed`]).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub removed: BTreeMap<String, Removed>,
}

/// The last configuration of a primitive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removed {
    /// Its definition, including the parameters of its group and clone.
    pub primitive: Primitive,
    /// It was cloned.
    pub cloned: bool,
    /// The clone was promotable.
    pub promotable: bool,
    /// The primitives that it was started after. It stops before them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<String>,
}
