//! Pacemaker's operation history (`lrm_rsc_op`), as recorded in the status section of a CIB. A
//! planner that follows Pacemaker exactly replays it. Our own nodes keep
//! [`crate::status::ResourceHistory`], which holds less and needs no replay.

use crate::cib::{AgentName, Role};
use crate::status::{ExecStatus, OpResult, ResourceHistory, Status, rc};

/// How the execution of a recorded operation ended (`op-status`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exec {
    /// Started and not ended.
    Pending,
    /// The agent ran to its end.
    Done,
    /// Cancelled.
    Cancelled,
    /// Timed out.
    Timeout,
    /// The agent does not support the operation.
    NotSupported,
    /// Failed; a retry on this node may help.
    Error,
    /// Failed; a retry on this node does not help.
    ErrorHard,
    /// Failed; a retry on any node does not help.
    ErrorFatal,
    /// The agent is not installed.
    NotInstalled,
    /// The executor could not be reached.
    NotConnected,
    /// The operation could not be attempted.
    Invalid,
}

impl Exec {
    /// Reads `op-status`. Unknown codes count as errors.
    #[must_use]
    pub const fn from_code(code: i64) -> Self {
        match code {
            -1 => Self::Pending,
            0 => Self::Done,
            1 => Self::Cancelled,
            2 => Self::Timeout,
            3 => Self::NotSupported,
            // 10 and 11: no fence device, no secrets.
            5 | 10 | 11 => Self::ErrorHard,
            6 => Self::ErrorFatal,
            7 => Self::NotInstalled,
            8 => Self::NotConnected,
            9 => Self::Invalid,
            _ => Self::Error,
        }
    }
}

/// The planner that the results of Pacemaker's simulator name.
const SIMULATOR: &str = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

/// One recorded operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpRecord {
    /// Id of the entry: `RSC_last_0`, `RSC_last_failure_0`, `RSC_monitor_10000`.
    pub id: String,
    /// `RSC_OP_INTERVAL`.
    pub key: String,
    /// `start`, `stop`, `promote`, `demote`, `monitor`, `migrate_to`, `migrate_from`, ...
    pub op: String,
    /// 0 for one-shot operations and probes.
    pub interval_ms: u64,
    /// Increases on each node; −1 while the operation is pending.
    pub call_id: i64,
    /// How execution ended.
    pub exec: Exec,
    /// Exit code.
    pub rc: i32,
    /// The exit code that was expected, where that is recorded.
    pub expected_rc: Option<i32>,
    /// The planner and the number of its plan. They show which of two entries is older when one has
    /// no call id.
    pub transition: Option<(String, i64)>,
    /// When the result last changed, seconds since the epoch.
    pub changed_s: Option<u64>,
    /// The agent's message.
    pub reason: String,
    /// Source and target of a migration.
    pub peer: Option<(String, String)>,
    /// Digest of the parameters it ran with.
    pub digest: Option<String>,
    /// Parameters whose change needs a restart, and their digest.
    pub restart: Option<(String, String)>,
    /// Secret parameters, and the digest without them.
    pub secure: Option<(String, String)>,
}

/// A node's record of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RscRecord {
    /// Id as recorded, often with an instance number.
    pub id: String,
    /// Agent.
    pub agent: AgentName,
    /// The container resource that it ran in, if any.
    pub container: Option<String>,
    /// Since when it is reserved for its node, which was shut down; seconds since the epoch.
    pub locked_s: Option<u64>,
    /// Operations, in the order of the file.
    pub ops: Vec<OpRecord>,
}

/// A node's record of all resources.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeRecord {
    /// Name.
    pub name: String,
    /// True for a remote node that was fenced and has not been connected since.
    pub fenced: bool,
    /// Records by resource, in the order of the file.
    pub resources: Vec<RscRecord>,
}

impl NodeRecord {
    /// Records a finished operation, in place of the previous entry of the same kind.
    pub fn take(&mut self, agent: AgentName, result: &OpResult, peer: Option<(String, String)>) {
        let id = result.resource.as_str();
        // Older records name the instances of an anonymous clone with a number.
        let alike = |r: &RscRecord| r.id.rsplit_once(':').is_some_and(|(base, _)| base == id);
        let at = self.resources.iter().position(|r| r.id == id);
        let at = at.or_else(|| self.resources.iter().position(alike));
        self.take_at(at, agent, result, peer);
    }

    /// Records an operation for the resource at index `at`. `None` adds a new resource.
    pub fn take_at(
        &mut self,
        at: Option<usize>,
        agent: AgentName,
        result: &OpResult,
        peer: Option<(String, String)>,
    ) {
        let id = result.resource.as_str();
        let slot = if result.interval_ms > 0 {
            format!("{id}_{}_{}", result.op, result.interval_ms)
        } else if result.failed() {
            format!("{id}_last_failure_0")
        } else {
            format!("{id}_last_0")
        };
        // Pacemaker's simulator writes this. It is newer than pending operations of earlier
        // simulations, and older than those of a cluster.
        let transition = Some((SIMULATOR.to_owned(), -1));
        let op = OpRecord { peer, transition, ..operation(result, slot) };
        if let Some(known) = at.and_then(|at| self.resources.get_mut(at)) {
            known.ops.retain(|o| o.id != op.id);
            known.ops.push(op);
            return;
        }
        self.resources.push(RscRecord {
            id: id.to_owned(),
            agent,
            container: None,
            locked_s: None,
            ops: vec![op],
        });
    }
}

fn operation(result: &OpResult, id: String) -> OpRecord {
    OpRecord {
        id,
        key: format!("{}_{}_{}", result.resource, result.op, result.interval_ms),
        op: result.op.clone(),
        interval_ms: result.interval_ms,
        call_id: i64::try_from(result.call_id).unwrap_or(i64::MAX),
        exec: match result.status {
            ExecStatus::Complete => Exec::Done,
            ExecStatus::Timeout => Exec::Timeout,
            ExecStatus::NotInstalled => Exec::NotInstalled,
            ExecStatus::Cancelled => Exec::Cancelled,
        },
        rc: result.rc,
        expected_rc: Some(result.expected_rc),
        transition: None,
        changed_s: Some(result.when_ms / 1000),
        reason: result.reason.clone(),
        peer: None,
        digest: None,
        restart: None,
        secure: None,
    }
}

/// Converts our own status to Pacemaker's form, in enough detail for the planner to find every
/// resource in its known state. Failure counts become node attributes, as in Pacemaker.
#[must_use]
pub fn of_status(status: &mut Status) -> Vec<NodeRecord> {
    for node in status.nodes.values_mut() {
        for (id, history) in &node.resources {
            let Some(failure) = history.failure.as_ref().or(history.last_failure.as_ref()) else {
                continue;
            };
            if history.fail_count == 0 {
                continue;
            }
            let key = format!("{id}#{}_{}", failure.op, failure.interval_ms);
            let count = if history.start_failed { 1_000_000 } else { history.fail_count };
            node.attrs.insert(format!("fail-count-{key}"), count.to_string());
            let seconds = (history.last_failure_ms / 1000).to_string();
            node.attrs.insert(format!("last-failure-{key}"), seconds);
        }
    }
    let node = |(name, node): (&String, &crate::status::NodeStatus)| NodeRecord {
        name: name.clone(),
        fenced: false,
        resources: node.resources.iter().filter_map(|(id, h)| resource(id, h)).collect(),
    };
    status.nodes.iter().map(node).collect()
}

fn resource(id: &str, history: &ResourceHistory) -> Option<RscRecord> {
    let unknown =
        || AgentName { class: "ocf".to_owned(), provider: None, kind: "unknown".to_owned() };
    let role = history.role?;
    // First the operation that gives the state, then the failure that followed it.
    let at = |op: &str, code: i32, call_id: u64| OpResult {
        resource: id.to_owned(),
        op: op.to_owned(),
        interval_ms: 0,
        rc: code,
        expected_rc: code,
        status: ExecStatus::Complete,
        reason: String::new(),
        digest: 0,
        call_id,
        when_ms: 0,
        exec_ms: 0,
        reloadable: None,
        peer: None,
    };
    let state = match role {
        Role::Stopped => at("monitor", rc::NOT_RUNNING, 1),
        Role::Started => at("start", rc::OK, 1),
        Role::Unpromoted => at("demote", rc::OK, 1),
        Role::Promoted => at("promote", rc::OK, 1),
    };
    let mut ops = vec![operation(&state, format!("{id}_last_0"))];
    for (interval, last) in &history.monitors {
        let mut monitor = at("monitor", if role == Role::Promoted { 8 } else { 0 }, 2);
        monitor.interval_ms = *interval;
        monitor.when_ms = last.as_ref().map_or(0, |l| l.when_ms);
        ops.push(operation(&monitor, format!("{id}_monitor_{interval}")));
    }
    if let Some(failure) = &history.failure {
        let failure = OpResult { resource: id.to_owned(), call_id: 3, ..failure.clone() };
        ops.push(operation(&failure, format!("{id}_last_failure_0")));
    }
    if let Some(pending) = &history.pending {
        let mut begun = at(&pending.op, rc::OK, 0);
        begun.interval_ms = pending.interval_ms;
        let key = format!("{id}_{}_{}", pending.op, pending.interval_ms);
        ops.push(OpRecord { call_id: -1, exec: Exec::Pending, ..operation(&begun, key) });
    }
    Some(RscRecord {
        id: id.to_owned(),
        agent: history.agent.clone().unwrap_or_else(unknown),
        container: None,
        locked_s: None,
        ops,
    })
}

/// Compares the age of two entries of one resource: `Less` if `a` is older, `Equal` if this is
/// unknown. `same_node` says that both are from one node, so that their call ids can be compared.
#[must_use]
pub fn age(a: &OpRecord, b: &OpRecord, same_node: bool) -> std::cmp::Ordering {
    use std::cmp::Ordering::{Equal, Greater, Less};
    let (x, y) = (a.call_id, b.call_id);
    if std::ptr::eq(a, b) || (same_node && a.id == b.id) || (x == -1 && y == -1) {
        return Equal;
    }
    if same_node && x >= 0 && x < y {
        return Less;
    }
    if same_node && y >= 0 && x > y {
        return Greater;
    }
    if x >= 0 && y >= 0 && (!same_node || x == y) {
        return match (a.changed_s, b.changed_s) {
            (Some(p), Some(q)) => p.cmp(&q),
            (Some(_) | None, None) | (None, Some(_)) => Equal,
        };
    }
    // One of them is pending. The plans that ordered them show their age.
    let (Some((p, i)), Some((q, j))) = (&a.transition, &b.transition) else { return Equal };
    if p != q || i == j {
        // Pending operations do not outlive their planner, so the pending one is newer.
        return if y == -1 { Less } else { Greater };
    }
    if (*i >= 0 && i < j) || *j == -1 { Less } else { Greater }
}

/// Sorts from the oldest to the newest. Of entries of the same age, the last one of the file comes
/// first.
#[must_use]
pub fn by_age(ops: &[OpRecord]) -> Vec<&OpRecord> {
    let from_the_end: Vec<&OpRecord> = ops.iter().rev().collect();
    sorted(&from_the_end)
}

/// Merges sorted halves. `age` is not a strict order, so the library's sort must not be used.
fn sorted<'a>(ops: &[&'a OpRecord]) -> Vec<&'a OpRecord> {
    if ops.len() < 2 {
        return ops.to_vec();
    }
    let (left, right) = ops.split_at(ops.len().div_ceil(2));
    let (left, right) = (sorted(left), sorted(right));
    let (mut l, mut r) = (left.into_iter().peekable(), right.into_iter().peekable());
    let mut out = Vec::with_capacity(ops.len());
    while let (Some(a), Some(b)) = (l.peek(), r.peek()) {
        let first = age(a, b, true) != std::cmp::Ordering::Greater;
        out.extend(if first { l.next() } else { r.next() });
    }
    out.extend(l);
    out.extend(r);
    out
}
