//! The protocol of `crmd`'s control socket (`/run/crm/crmd.sock`): JSON lines. Its clients are
//! `crm`, the helper commands of resource agents (`crm_attribute`, ...) and tests.

use crate::peer::{DiskWork, DivergedSide};
use crm_core::access::Role;
use crm_core::alarm::Channel;
use crm_core::cib::Cib;
use crm_core::fencing::{Answer, Coverage, History, Record, Task};
use crm_core::incident::Incident;
use crm_core::operation::{JobId, Operation};
use crm_core::refusal::Refusal;
use crm_core::report::{Change, DiskReport, Event, NoReport};
use crm_core::store::{Decision, Edit, FenceRequest, Outcome, Revision};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

pub use crm_core::report::{LinkLine, Mode, NodeLine, ReversionLine, StatusReply, VotesLine};

/// Default path of the control socket.
pub const SOCKET: &str = "/run/crm/crmd.sock";

/// Returns the path of the control socket: `CRM_SOCKET` if set, else [`SOCKET`].
#[must_use]
pub fn socket_path() -> PathBuf {
    std::env::var_os("CRM_SOCKET").map_or_else(|| PathBuf::from(SOCKET), PathBuf::from)
}

/// Where in the timeline a client begins to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cursor {
    /// After the event with this id.
    After(u64),
    /// At the first event of this time or later, in milliseconds since the epoch.
    Since(u64),
    /// This many events before the end.
    Last(usize),
}

/// A reply has at most this many events. Ask for the rest with [`Cursor::After`].
pub const EVENTS_MAX: usize = 2_000;

/// The two sides of a diverged cluster, as shown by `crm cluster merge`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Divergence {
    /// This node's side.
    pub ours: DivergedSide,
    /// The other side.
    pub theirs: DivergedSide,
    /// Number of generations that both sides have in common.
    pub common: usize,
    /// The last common CIB revision, if both sides still keep it.
    pub base: Option<Revision>,
}

/// A request to crmd. [`crate::role::needed`] defines what users other than root and the
/// daemon's own may send.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Returns the status of the cluster.
    Status,
    /// Returns only the CIB and its version.
    Cib,
    /// Returns the CIB as crm text. That is faster than to send a large CIB.
    Text,
    /// Replaces the CIB if its version is still `base`.
    Commit {
        /// CIB version that the new CIB was made from.
        base: u64,
        /// New CIB.
        cib: Box<Cib>,
        /// Command that made the change, for the log of revisions.
        message: String,
    },
    /// Applies small edits to the CIB.
    Edit {
        /// Edits.
        edits: Vec<Edit>,
        /// Command that made the change, for the log of revisions.
        message: String,
    },
    /// Deletes recorded failures and probes the resources again.
    Cleanup {
        /// Primitive id; `None` = all that have failures.
        resource: Option<String>,
        /// Node; `None` = all.
        node: Option<String>,
    },
    /// Waits until the plan is empty and no operation runs, or until the timeout. The reply is
    /// [`Reply::Waited`].
    WaitIdle {
        /// CIB version that must be reached first.
        version: u64,
        /// Timeout in milliseconds.
        timeout_ms: u64,
    },
    /// Sets or removes a transient attribute of this node (`crm_attribute -l reboot`,
    /// `crm_master`).
    SetAttr {
        /// Name.
        name: String,
        /// Value; `None` removes the attribute.
        value: Option<String>,
    },
    /// Sets or removes a transient attribute of any node. It ends with the node's session. The
    /// reply is [`Reply::Outcome`].
    SetNodeAttr {
        /// Node.
        node: String,
        /// Name.
        name: String,
        /// Value; `None` removes the attribute.
        value: Option<String>,
    },
    /// Records an operator's decision about a replica of a volume.
    DecideReplica {
        /// Volume.
        volume: String,
        /// Node.
        node: String,
        /// The decision.
        decision: Decision,
    },
    /// Returns a transient attribute of a node, or a permanent one.
    GetAttr {
        /// Node; `None` = this one.
        node: Option<String>,
        /// Name.
        name: String,
        /// Only a transient one. Older daemons ignore this.
        #[serde(default)]
        transient: bool,
    },
    /// Creates a join token.
    Token {
        /// Lifetime in seconds.
        ttl_s: u64,
    },
    /// Returns what this node has seen happen in the cluster.
    Timeline,
    /// Returns one revision of the CIB.
    Revision {
        /// Version.
        version: u64,
    },
    /// Fences a node, or confirms that it is already off. The reply is [`Reply::Fenced`] when
    /// fencing has ended, or [`Reply::Waited`] after the timeout.
    Fence {
        /// Target, action and user.
        request: FenceRequest,
        /// Timeout in milliseconds.
        timeout_ms: u64,
    },
    /// Returns the fence devices, pending fencing and its history.
    Fencing,
    /// Takes over without the other voters (ADR-0010).
    Force {
        /// Take over even if the others may still run and may have taken over too.
        accept_divergence: bool,
    },
    /// Returns both sides of a diverged cluster and their common base.
    Divergence,
    /// Keeps this node's side of a diverged cluster: commits the merged configuration and orders
    /// the other side to give up its history (ADR-0016).
    Merge {
        /// CIB version of this side that was merged.
        base: u64,
        /// CIB version of the other side that was merged.
        theirs: u64,
        /// The merged configuration.
        cib: Box<Cib>,
        /// Command that made the change, for the log of revisions.
        message: String,
    },
    /// Runs a harmless action of a fence device on this node (`monitor`, `status`, `list`).
    FenceCheck {
        /// Device, action, target.
        task: Task,
        /// Timeout in milliseconds.
        timeout_ms: u64,
    },
    /// Removes a node from the cluster permanently.
    RemoveNode {
        /// Name of the node.
        node: String,
        /// The operator confirms that the node is off. Resources that were last recorded as running
        /// there are ignored.
        force: bool,
    },
    /// Removes this node from the cluster and ends its daemon.
    Leave,
    /// Gives a node a new key and certificate.
    Renew {
        /// Name of the node.
        node: String,
    },
    /// Changes the addresses of the node that gets this request.
    Relocate {
        /// Name of that node. Any other node refuses the request.
        node: String,
        /// `HOST:PORT` of its first link.
        address: String,
        /// `HOST:PORT` of each further one.
        links: Vec<String>,
    },
    /// Like [`Self::Commit`]. The change is taken back unless [`Self::Confirm`] follows in time.
    CommitOnTrial {
        /// Version that the change is based on.
        base: u64,
        /// The whole new configuration.
        cib: Box<Cib>,
        /// For the history.
        message: String,
        /// The time for the confirmation.
        for_ms: u64,
    },
    /// Keeps the change that is on trial.
    Confirm,
    /// Sets the state of a ticket.
    Ticket {
        /// Its name.
        name: String,
        /// Its state.
        ticket: crm_core::status::Ticket,
    },
    /// Changes the name of the cluster. The reply is [`Reply::Outcome`].
    Rename {
        /// The new name.
        name: String,
    },
    /// Ends the wait of `wait_for_all` on this node.
    CancelWait,
    /// Suspends fencing and recovery for a limited time, or resumes them (`None`).
    Disarm {
        /// Duration in milliseconds.
        for_ms: Option<u64>,
        /// Why.
        reason: String,
    },
    /// Returns which of these agents are not installed on which nodes. Witnesses are not asked.
    MissingAgents {
        /// Names as in the configuration, for example `ocf:heartbeat:pgsql`.
        agents: BTreeSet<String>,
    },
    /// Returns the numbers that users and groups have on each node. Witnesses are not asked.
    Accounts {
        /// Their names.
        names: BTreeSet<String>,
    },
    /// Returns the volumes as this node's blockd reports them.
    Volumes,
    /// Passes a request to this node's blockd.
    Block(crate::block::Request),
    /// Passes a request about a disk to the blockd of any node. The reply is [`Reply::Block`].
    OnDisk {
        /// The node.
        node: String,
        /// The request.
        work: DiskWork,
    },
    /// Carries out an operation. The reply is [`Reply::Job`], [`Reply::Outcome`] for a new
    /// configuration, or [`Reply::Denied`].
    Operate {
        /// What is to be done.
        operation: Operation,
        /// Do it even if that stops services or gives up data, where a guard allows that.
        force: bool,
        /// The command, for the history.
        message: String,
    },
    /// Undoes an open job, as far as that loses nothing. The reply is [`Reply::Job`] or
    /// [`Reply::Denied`].
    CancelJob(JobId),
    /// Sends a [`Reply::Status`] now and after every change.
    Watch,
    /// Asks the network of this node who has an address. The reply is [`Reply::AddressOwner`], and
    /// takes up to a second.
    ProbeAddress {
        /// IPv4 or IPv6 address, without a prefix length.
        address: String,
    },
    /// Stores a secret on all nodes (ADR-0036). The reply is [`Reply::Said`].
    SetSecret {
        /// Name of its file in the settings directory.
        file: String,
        /// What the file is to hold.
        content: crm_core::secret::Content,
    },
    /// Returns events of this node's timeline. If there are none yet, waits for one.
    Events {
        /// Where to begin.
        from: Cursor,
        /// How long to wait at most, in milliseconds.
        wait_ms: u64,
    },
    /// Returns the status, once each member has answered or counts as dead. That may take 5 s.
    ConfirmedStatus,
    /// Returns the incidents, the oldest first.
    Incidents,
    /// Waits until the status may have changed. The reply is [`Reply::Changed`].
    Changed {
        /// The number in the last such reply.
        after: u64,
        /// How long to wait at most, in milliseconds.
        wait_ms: u64,
    },
    /// Returns the volumes as the blockd of any node reports them.
    VolumesOf {
        /// The node.
        node: String,
    },
    /// Adds, replaces or removes a channel of alerts. Its destination is set as a secret first.
    SetChannel {
        /// Its name.
        name: String,
        /// `None` removes it.
        channel: Option<Channel>,
    },
    /// Sends a test message from this node, and waits for the result.
    TestChannel {
        /// The name of the channel.
        name: String,
    },
    /// Tells no new problem for a time, or ends that (`None`).
    Silence {
        /// The time in milliseconds.
        for_ms: Option<u64>,
    },
    /// Has an upgrade wait before its next member, or go on.
    PauseJob {
        /// The job.
        id: JobId,
        /// True to wait.
        pause: bool,
    },
    /// Creates a token of the HTTP API. The reply is [`Reply::Token`].
    CreateApiToken {
        /// Its name.
        name: String,
        /// Its role.
        role: Role,
        /// Its lifetime in milliseconds.
        for_ms: u64,
    },
    /// Revokes a token of the HTTP API.
    RevokeApiToken {
        /// Its name.
        name: String,
    },
    /// Creates a secret that logs in once on this node, with the caller's role. The reply is
    /// [`Reply::Token`].
    LoginLink,
    /// Exchanges such a secret for the token of a session. The reply is [`Reply::Token`].
    Redeem(crm_core::secret::Content),
    /// From now on, this connection has the role of a token. The reply is [`Reply::Caller`].
    Login(crm_core::secret::Content),
    /// Ends the session with which this connection has logged in.
    Logout,
    /// Works on pools and snapshots.
    Storage(crate::storage::StorageRequest),
}

/// A reply of crmd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Status of the cluster.
    Status(Box<StatusReply>),
    /// CIB.
    Cib {
        /// Version.
        version: u64,
        /// CIB.
        cib: Arc<Cib>,
    },
    /// Result of a change.
    Outcome(Outcome),
    /// The wait has ended.
    Waited {
        /// The cluster is idle; false after the timeout.
        idle: bool,
    },
    /// Value of the attribute.
    Attr(Option<String>),
    /// The join token.
    Token(String),
    /// The revision; `None` = no longer stored.
    Revision(Option<Box<Revision>>),
    /// The changes that this node has seen, the oldest first.
    Timeline(Vec<Change>),
    /// The requested fencing has ended.
    Fenced(Box<Record>),
    /// Fence devices, pending fencing and its history.
    Fencing {
        /// Which devices reach which nodes.
        coverage: Coverage,
        /// Nodes that are being fenced now.
        pending: BTreeSet<String>,
        /// Results of past fencing.
        history: Box<History>,
    },
    /// Result of a fence device's action.
    FenceAnswer(Answer),
    /// Both sides of a diverged cluster.
    Divergence(Box<Divergence>),
    /// The agents that each node lacks. Nodes that did not answer in time are left out.
    MissingAgents(BTreeMap<String, BTreeSet<String>>),
    /// The accounts of each node, by their names. Nodes that did not answer in time are left out.
    Accounts(BTreeMap<String, BTreeMap<String, crate::peer::Account>>),
    /// The request was carried out; a sentence for people.
    Said(String),
    /// Reply of blockd.
    Block(crate::block::Reply),
    /// The job is in the log.
    Job(JobId),
    /// The operation is refused. Older requests get [`Self::Refused`] or an outcome instead.
    Denied(Refusal),
    /// The request is not possible now.
    Refused {
        /// Reason.
        why: String,
        /// Command or action that resolves the problem.
        remedy: String,
    },
    /// The hardware address of the machine that has the address. `None`: nobody answers for it, or
    /// this node is not on its network.
    AddressOwner(Option<String>),
    /// Events, the oldest first.
    Events {
        /// The events.
        events: Vec<Event>,
        /// The ids of the first and the last event that the timeline has.
        kept: (u64, u64),
    },
    /// Incidents, the oldest first.
    Incidents(Vec<Incident>),
    /// A number that changes whenever the status may have changed.
    Changed(u64),
    /// Whom a token stands for.
    Caller {
        /// The name for the log.
        name: String,
        /// The role.
        role: Role,
    },
}

impl Reply {
    /// Reads the answer of a node to [`DiskWork::Inspect`].
    ///
    /// # Errors
    /// The node has not answered, or cannot read the disk.
    pub fn disk_report(self, node: &str) -> Result<DiskReport, NoReport> {
        use crate::block::Reply::{Disk, Refused};
        match self {
            Self::Block(Disk(report)) => Ok(*report),
            Self::Block(Refused { why, .. }) => Err(NoReport::Unreadable(format!("{node}: {why}"))),
            Self::Refused { why, .. } => Err(NoReport::Silent(why)),
            _ => Err(NoReport::Silent(format!("{node} has answered another question"))),
        }
    }
}
