//! The commands of the log, and their outcomes.

use super::records::{
    Build, Certificate, Checkpoint, DataRecords, Decision, Disarmed, FenceRequest, Member,
    Precondition, Recovered,
};
use crate::cib::{Cib, Volume};
use crate::fencing::Record;
use crate::operation::{Job, JobId, Progress};
use crate::status::{NodeStatus, OpResult, Token};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A small change of the CIB that needs no version check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// Sets (or removes) a permanent node attribute.
    NodeAttr {
        /// Node name.
        node: String,
        /// Attribute.
        name: String,
        /// Value; `None` removes it.
        value: Option<String>,
    },
    /// Sets (or removes) a meta attribute of a resource.
    Meta {
        /// Resource id.
        resource: String,
        /// Attribute.
        name: String,
        /// Value; `None` removes it.
        value: Option<String>,
    },
    /// Adds a volume.
    AddVolume(Volume),
    /// Adds a volume whose replicas hold its data already.
    RecoverVolume(Recovered),
}

/// A command of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Founds the cluster. This is the first command of every log.
    Found {
        /// Cluster name.
        name: String,
        /// Cluster uuid.
        uuid: String,
    },
    /// Changes the name of the cluster. Certificates and heartbeats use its uuid, which stays.
    Rename {
        /// The new name.
        name: String,
    },
    /// Adds or changes a member. A new member that is no witness also gets a node entry in the CIB.
    SetMember {
        /// Node name.
        name: String,
        /// The member.
        member: Member,
    },
    /// Removes a member for good: its entries are deleted, and its raft id and certificate are
    /// never accepted again. Raft's own membership follows.
    RemoveMember {
        /// Node name.
        name: String,
        /// Its raft id. The command is stale if the node has joined again since, with a new id.
        raft_id: u64,
        /// Remove the member even if its last known status shows running resources.
        force: bool,
        /// The user who removes it.
        by: String,
        /// Wall clock of the proposer, milliseconds.
        when_ms: u64,
    },
    /// Changes the addresses at which the other members reach this one. Raft's own membership
    /// follows.
    SetAddresses {
        /// Node name.
        name: String,
        /// Its raft id.
        raft_id: u64,
        /// `HOST:PORT` of its first link.
        address: String,
        /// `HOST:PORT` of each further link.
        links: Vec<String>,
    },
    /// Records the certificate that a member uses now, and revokes its previous one.
    Certificate {
        /// Node name.
        node: String,
        /// Its raft id.
        raft_id: u64,
        /// The certificate.
        certificate: Certificate,
    },
    /// Records the build that a member runs.
    Build {
        /// Node name.
        node: String,
        /// Its raft id.
        raft_id: u64,
        /// The build.
        build: Build,
    },
    /// Disarms the cluster for a limited time, or arms it again.
    Disarm {
        /// `None` arms the cluster again.
        disarmed: Option<Disarmed>,
    },
    /// Replaces the CIB if its version is still `base`.
    CommitCib {
        /// Version that the change is based on.
        base: u64,
        /// The whole new CIB.
        cib: Box<Cib>,
        /// The user or component that makes the change.
        author: String,
        /// Description of the command that makes the change.
        message: String,
        /// Wall clock of the proposer, milliseconds.
        when_ms: u64,
    },
    /// Merges the other side of a diverged cluster into this one.
    Reunite {
        /// The node that gives up its log.
        node: String,
        /// What that log says of volumes and disks.
        records: Box<DataRecords>,
        /// Commits the merged configuration, unless that is the present one.
        commit: Option<Box<Self>>,
    },
    /// Begins or ends the trial of a change.
    Trial(TrialStep),
    /// Sets the state of a ticket.
    Ticket {
        /// Its name.
        name: String,
        /// Its state.
        ticket: crate::status::Ticket,
    },
    /// Edits the CIB in place.
    Edit {
        /// The edits. Either all of them are applied or none.
        edits: Vec<Edit>,
        /// The user or component that makes the change.
        author: String,
        /// Description of the command that makes the change.
        message: String,
        /// Wall clock of the proposer, milliseconds.
        when_ms: u64,
    },
    /// Replaces a node's whole status at the start of a session.
    SyncNode {
        /// Node name.
        node: String,
        /// Its status; `status.session` is the session.
        status: Box<NodeStatus>,
    },
    /// Replaces the status of a remote or guest node, except for its attributes, when its
    /// connection begins or ends.
    SyncRemote {
        /// Node name.
        node: String,
        /// The command is stale unless the log has this session of the node, or that of `status`.
        replaces: u64,
        /// Its status, with the link to the member that reports it.
        status: Box<NodeStatus>,
    },
    /// Discards the status that a lost node reported in a session, because the node is known to run
    /// nothing.
    NodeGone {
        /// Node name.
        node: String,
        /// The session that ended.
        session: u64,
    },
    /// Records the result of an operation on a node.
    OpDone {
        /// Node name.
        node: String,
        /// Session of that node.
        session: u64,
        /// Sequence number of the report within the session. Repeated reports are dropped.
        seq: u64,
        /// The plan action that this result completes, if any.
        token: Option<Token>,
        /// The result.
        result: Box<OpResult>,
    },
    /// Records that a node is about to start a live migration. The migration starts only after this
    /// is in the log: if the source is lost, the leader must know on which other node the resource
    /// may run.
    MigrationBegins {
        /// Node name: the source.
        node: String,
        /// Session of that node.
        session: u64,
        /// Primitive id.
        resource: String,
        /// Node name: the target.
        target: String,
    },
    /// Sets or removes transient attributes of a node.
    SetAttrs {
        /// Node name.
        node: String,
        /// Session of that node. `None` for an operator's change, which is always applied.
        session: Option<u64>,
        /// Names and values; `None` removes the attribute.
        attrs: Vec<(String, Option<String>)>,
    },
    /// Removes a cancelled recurring monitor from the history.
    MonitorCancelled {
        /// Node name.
        node: String,
        /// Session of that node.
        session: u64,
        /// Sequence number of the report within the session.
        seq: u64,
        /// The plan action that this report completes.
        token: Token,
        /// Primitive id.
        resource: String,
        /// Interval of the monitor.
        interval_ms: u64,
    },
    /// Deletes failures and history, so that the resource is probed again. `None` stands for all.
    Cleanup {
        /// Primitive id.
        resource: Option<String>,
        /// Node name.
        node: Option<String>,
    },
    /// Changes which replicas of a volume are in sync. Stale unless `epoch` is higher than the
    /// current one.
    VolumeInSync {
        /// Volume name.
        volume: String,
        /// New epoch.
        epoch: u64,
        /// The nodes whose replicas are in sync.
        in_sync: BTreeSet<String>,
        /// The first generation of the volume that this is about; 0 = whichever has the name.
        #[serde(default)]
        day0: u64,
    },
    /// Records on which disk a node's replica of a volume is.
    VolumeDisk {
        /// Volume name.
        volume: String,
        /// Node name.
        node: String,
        /// Identity of the disk.
        disk: String,
        /// True if the replica holds no data.
        empty: bool,
        /// The first generation of the volume that this is about; 0 = whichever has the name.
        #[serde(default)]
        day0: u64,
        /// The path of the disk that the replica has open, if its data plane tells.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        path: Option<String>,
        /// The disk is not the one that was prepared, so it lacks the first data of the volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        replaced: bool,
        /// The owner in the definition by which the replica runs, if its data plane tells; 0 = that
        /// names none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<u64>,
    },
    /// Raises the recorded checkpoints of volumes.
    VolumeCheckpoints {
        /// The checkpoints, by volume name.
        checkpoints: BTreeMap<String, Checkpoint>,
    },
    /// Records an operator's decision about a replica of a volume.
    DecideReplica {
        /// Volume name.
        volume: String,
        /// Node name.
        node: String,
        /// The decision.
        decision: Decision,
    },
    /// Requests that a node is fenced, or confirms that it is off. The leader carries the request
    /// out.
    AskFencing {
        /// The request.
        request: FenceRequest,
    },
    /// Records the end of a fencing operation.
    Fenced {
        /// The result.
        record: Box<Record>,
        /// Ids of the operators' requests that this result completes.
        requests: Vec<u64>,
    },
    /// Applies these commands as one: all of them, or none. At most one changes the configuration.
    All(Vec<Self>),
    /// Changes nothing, and is stale unless this holds. [`Self::All`] checks it first.
    Require(Precondition),
    /// Applies these commands in their order, each by itself. All must be reports
    /// ([`Self::is_report`]). One entry for many of them saves their syncs and round trips.
    Reports(Vec<Self>),
    /// Changes the record of a job.
    Job(JobEntry),
    /// Records that a node has been a member without interruption for long enough
    /// ([`crate::fencing::HEALTHY_AFTER_MS`]).
    NodeHealthy {
        /// Node name.
        node: String,
        /// Wall clock, milliseconds since the epoch.
        when_ms: u64,
    },
    /// Records that a member stops cleanly, so that it may lose its vote, or that it is back.
    Stopping {
        /// Node name.
        node: String,
        /// Its raft id.
        raft_id: u64,
        /// The incarnation of its daemon that stops; `None` when it is back.
        incarnation: Option<u64>,
    },
    /// Records a new version of a secret. The nodes then get its content from each other.
    Secret {
        /// Name of its file.
        file: String,
        /// Random id of the version.
        id: String,
    },
    /// Changes the channels of alerts, or records what was told through them.
    Alert(crate::alarm::AlertEntry),
    /// Creates or revokes a token of the HTTP API.
    Token {
        /// Its name.
        name: String,
        /// `None` revokes it.
        grant: Option<crate::access::Grant>,
    },
    /// Records an incident that has ended.
    Incident(Box<crate::incident::Incident>),
    /// Changes the records of disks and snapshots in pools.
    Storage(crate::storage::StorageEntry),
    /// Replaces the lease of a volume. Stale unless the present one has the epoch `base`.
    Lease {
        /// The name of the volume.
        volume: String,
        /// Its first data generation.
        day0: u64,
        /// The epoch that the new lease was made from.
        base: u64,
        /// The new lease.
        lease: crate::lease::Lease,
    },
}

impl Command {
    /// Returns whether this is one of the frequent reports of a node. They may be stale, but the
    /// log never refuses one.
    #[must_use]
    pub const fn is_report(&self) -> bool {
        matches!(
            self,
            Self::OpDone { .. }
                | Self::MonitorCancelled { .. }
                | Self::SetAttrs { .. }
                | Self::VolumeInSync { .. }
                | Self::VolumeCheckpoints { .. }
        )
    }
}

/// The result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command was applied.
    Done {
        /// CIB version afterwards.
        version: u64,
    },
    /// Refused: the CIB has changed since the version that the command was based on.
    Outdated {
        /// Current version.
        version: u64,
    },
    /// Refused, with the reason.
    Refused {
        /// The reason, in one clause.
        why: String,
    },
    /// Ignored: the command belongs to an older session or epoch.
    Stale,
}

/// A step of a trial in the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrialStep {
    /// Makes a change on trial.
    Begin {
        /// The command that changes the configuration.
        commit: Box<Command>,
        /// When the change is taken back.
        until_ms: u64,
    },
    /// Keeps the change.
    Confirm,
    /// Takes the change back.
    Revert {
        /// The version that `cib` was made from.
        base: u64,
        /// The configuration without the change.
        cib: Box<Cib>,
        /// Wall clock of the proposer, milliseconds.
        when_ms: u64,
    },
}

/// A change of the records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobEntry {
    /// Adds a job. Stale unless its number is the next one.
    Begin(Box<Job>),
    /// Stores how far a job is. Stale unless the record still has this turn.
    Advance {
        /// The job.
        id: JobId,
        /// The turn that this was decided on.
        turn: u64,
        /// The new progress.
        progress: Box<Progress>,
    },
    /// Notes that a person wants a job undone.
    Cancel(JobId),
    /// Has an upgrade wait before its next member (true), or go on.
    Pause(JobId, bool),
}
