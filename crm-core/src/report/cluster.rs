//! The cluster as one node sees it.

use crate::plan::{Plan, Situation};
use crate::store::State;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The role of this node in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The node is starting and has not found the other members yet.
    Joining,
    /// This node is the leader and makes the plans.
    Leader,
    /// Another node is the leader.
    Follower,
    /// There is no leader. The node keeps running resources from its last state (`two_node`,
    /// no-quorum-policy=ignore). The CIB is read-only.
    Alone,
    /// There is no leader, and the node must stop its resources.
    NoQuorum,
}

/// A node as seen by the node that answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLine {
    /// Its heartbeats arrive.
    pub alive: bool,
    /// The planner treats it as online.
    pub online: bool,
    /// Its `standby` attribute is set, permanently or until its daemon starts again.
    pub standby: bool,
    /// Address of its peer API.
    pub address: String,
    /// Links from the answering node to this one; empty for the answering node itself.
    #[serde(default)]
    pub links: Vec<LinkLine>,
}

/// A link to a node, as seen by the node that answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkLine {
    /// The node's address on this link.
    pub address: String,
    /// Heartbeats arrive in both directions.
    pub up: bool,
    /// Calls to the node use this link.
    pub in_use: bool,
    /// How long the link has been up or down, in milliseconds.
    pub for_ms: u64,
    /// Milliseconds since the last heartbeat on this link; `None` = never.
    pub heard_ms_ago: Option<u64>,
    /// Smoothed round-trip time in microseconds.
    pub rtt_us: Option<u64>,
}

/// The last time that the log of a member went back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReversionLine {
    /// When the daemon started that caught up, in milliseconds since the epoch. `None`: the member
    /// has not caught up yet.
    pub caught_up_ms: Option<u64>,
}

/// Service quorum, as counted by this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VotesLine {
    /// The node may run resources and fence.
    pub quorate: bool,
    /// The node waits for `wait_for_all`.
    pub waiting: bool,
    /// Reason for the result, for people.
    pub words: String,
    /// Members whose votes are not counted now.
    pub struck: BTreeSet<String>,
}

/// The status of the cluster, as a daemon reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReply {
    /// Node that answers.
    pub me: String,
    /// Role of the node that answers.
    pub mode: Mode,
    /// Leader ("DC"), if known.
    pub leader: Option<String>,
    /// Consensus quorum: a majority of the raft voters is reachable.
    pub quorate: bool,
    /// The raft voters, from the last membership that this node knows to be committed.
    #[serde(default)]
    pub voters: BTreeSet<String>,
    /// Service quorum, if the CIB sets an option for it (ADR-0019).
    #[serde(default)]
    pub votes: Option<VotesLine>,
    /// What the node is waiting for, as text (`waiting for delta (wait_for_all) ...`).
    pub waiting: Option<String>,
    /// The node's takeover state: its relation to its peer and to the cluster's generations, as
    /// text (ADR-0010).
    #[serde(default)]
    pub standing: String,
    /// The generations since the cluster's foundation, oldest first, one sentence each.
    #[serde(default)]
    pub generations: Vec<String>,
    /// The members whose log has gone back, as after a restore from a snapshot (ADR-0031).
    #[serde(default)]
    pub reversions: BTreeMap<String, ReversionLine>,
    /// Version of crm on the node that answers.
    pub version: String,
    /// Nodes.
    pub nodes: BTreeMap<String, NodeLine>,
    /// Witnesses (members that only vote), and whether their heartbeats arrive.
    #[serde(default)]
    pub witnesses: BTreeMap<String, bool>,
    /// CIB, status and the last revision.
    pub state: State,
    /// Plan that this node makes from the current state: pending actions and their reasons.
    pub plan: Plan,
    /// The planner's input besides the state; `None` from older daemons.
    #[serde(default)]
    pub situation: Option<Situation>,
    /// A plan is being executed.
    pub busy: bool,
    /// After how many milliseconds without a heartbeat a member counts as lost; 0 from older
    /// daemons.
    #[serde(default)]
    pub dead_after_ms: u64,
    /// Wall clock when the reply was made, in milliseconds since the epoch.
    pub now_ms: u64,
}

impl StatusReply {
    /// Returns whether this node may run resources: it needs a majority of the raft voters and, if
    /// the CIB sets quorum options, service quorum.
    #[must_use]
    pub fn may_run(&self) -> bool {
        self.quorate && self.votes.as_ref().is_none_or(|votes| votes.quorate)
    }
}
