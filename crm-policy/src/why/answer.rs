//! The parts of an explanation.

use crate::plan::Reason;
use crm_core::cib::{Role, Score};
use serde::Serialize;

/// An explanation. Read [`Answer::answer`] first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Answer {
    /// The resource asked about.
    pub resource: String,
    /// The node asked about.
    pub node: Option<String>,
    /// The answer, in one sentence.
    pub answer: String,
    /// The current and the planned state of each instance.
    pub instances: Vec<Instance>,
    /// The reasons for and against each node.
    pub nodes: Vec<Verdict>,
    /// Why a planned change must wait.
    pub waits: Vec<Cause>,
    /// Failures that count, newest first.
    pub failures: Vec<Failure>,
    /// Ways to change it.
    pub remedies: Vec<Remedy>,
}

/// The current and the planned state of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Instance {
    /// Primitive.
    pub resource: String,
    /// Instance number in a clone; 0 otherwise.
    pub number: u32,
    /// Nodes it is active on, with role.
    pub now: Vec<(String, Role)>,
    /// The planned node.
    pub node: Option<String>,
    /// The planned role.
    pub role: Role,
    /// The promotion score on the planned node.
    pub promotion: Option<Score>,
    /// A description in one sentence.
    pub answer: String,
}

/// The state of a node for a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// It runs there, and stays.
    Runs,
    /// It runs there, and will leave.
    Leaves,
    /// It will run there, but does not yet.
    Chosen,
    /// It could run there.
    Possible,
    /// It cannot run there.
    Cannot,
}

/// The reasons for and against a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Node.
    pub node: String,
    /// Its state for the resource.
    pub standing: Standing,
    /// Its score when the resource was placed.
    pub score: Option<Score>,
    /// The reason, in one clause.
    pub text: String,
    /// The parts of the score, and what forbids the node.
    pub parts: Vec<Cause>,
}

/// A reason and its source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Cause {
    /// Machine-readable source: `location`, `stickiness`, `standby`, ...
    pub code: String,
    /// The resource that it is about, if that is not the one in question.
    pub resource: String,
    /// What causes it: a constraint, another resource, a ticket.
    pub by: Option<String>,
    /// The part of the score that it adds.
    pub score: Option<Score>,
    /// The text.
    pub text: String,
}

impl From<&Reason> for Cause {
    fn from(reason: &Reason) -> Self {
        Self {
            code: reason.code.clone(),
            resource: reason.resource.clone(),
            by: reason.by.clone(),
            score: reason.score,
            text: reason.text.clone(),
        }
    }
}

/// A recorded failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Failure {
    /// Resource, as its history names it.
    pub resource: String,
    /// Node.
    pub node: String,
    /// Operation; empty when only the count is known.
    pub op: String,
    /// Its interval; 0 for one-shot operations and probes.
    pub interval_ms: u64,
    /// Exit code.
    pub rc: i32,
    /// How it ended: `complete` (the exit code counts), `timeout`, `not-started`, `cancelled`,
    /// `unknown`.
    pub ended: &'static str,
    /// The text that the agent reported.
    pub reason: String,
    /// Its time, in milliseconds since the epoch.
    pub when_ms: u64,
    /// The fail count there.
    pub fail_count: u32,
    /// Milliseconds until the failures expire; `None` = only a cleanup clears them.
    pub expires_in_ms: Option<u64>,
}

/// A way to change the answer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Remedy {
    /// The command to type; empty when there is none.
    pub command: String,
    /// What it does.
    pub effect: String,
}

/// The results so far.
pub(super) struct Results<'a> {
    pub(super) nodes: &'a [Verdict],
    pub(super) waits: &'a [Cause],
    pub(super) failures: &'a [Failure],
}
