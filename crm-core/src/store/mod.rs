//! The replicated state, and the commands of the log that change it. [`State::apply`] is a pure
//! function, so every node computes the same state from the same log.

mod checkpoints;
mod conflicts;
mod jobs;
mod level;
mod member_removal;
mod members;
mod quorum;
mod remotes;
mod removed;
mod retired;
mod secrets;
mod stop_order;
mod trial;
mod unfenced;
mod volumes;
mod voting;
mod witness;

use crate::cib::{Cib, Volume};
use crate::fencing::{Action, History, Record};
use crate::status::{NodeStatus, OpResult, Pending, ResourceHistory, Status, Token, split_key};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use checkpoints::{BEHIND_PREFIX, Checkpoint, LEVEL_OF_CHECKPOINTS};
pub use jobs::{JOBS_KEPT, JobEntry, Jobs, LEVEL_OF_JOBS};
pub use level::{Build, LEVEL};
pub use member_removal::NotRemoved;
pub use members::{Certificate, Departed, Disarmed};
pub use retired::Retired;
pub use secrets::{LEVEL_OF_SECRETS, SecretVersion};
pub use trial::{Trial, TrialStep};
pub use volumes::{Decision, Recovered, Replicas};

/// Number of CIB revisions that are kept for `crm log`, and to show what changed since the base of
/// an outdated commit.
pub const REVISIONS_KEPT: usize = 64;

/// The role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Votes and runs resources.
    #[default]
    Node,
    /// Votes only. A witness is not a node of the configuration, runs no resources, is never
    /// fenced, and hands leadership over to a node.
    Witness,
}

impl MemberRole {
    /// Returns true for a witness, which only votes.
    #[must_use]
    pub const fn is_witness(&self) -> bool {
        matches!(self, Self::Witness)
    }

    /// Returns true for the default role, which files leave out.
    #[must_use]
    pub const fn is_node(&self) -> bool {
        matches!(self, Self::Node)
    }
}

/// A member of the cluster, by name in [`State::members`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Raft id; never reused (ADR-0014).
    pub raft_id: u64,
    /// `HOST:PORT` of the peer API.
    pub address: String,
    /// Its role.
    #[serde(default, skip_serializing_if = "MemberRole::is_node")]
    pub role: MemberRole,
    /// `HOST:PORT` of each further link, in link order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<String>,
    /// The incarnation of its daemon that has announced a clean stop (ADR-0033).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<u64>,
    /// It is a witness that may change nothing (ADR-0034).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restricted: bool,
}

impl Member {
    /// Creates a member with one link that votes and runs resources.
    #[must_use]
    pub const fn new(raft_id: u64, address: String) -> Self {
        let role = MemberRole::Node;
        Self { raft_id, address, role, links: Vec::new(), stopped: None, restricted: false }
    }

    /// Returns its addresses, one for each link.
    pub fn addresses(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.address).chain(&self.links)
    }
}

/// The replicas of a volume that are in sync (ADR-0004). Only these may be promoted.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// Increases with each change. Nodes refuse a record with an older epoch.
    pub epoch: u64,
    /// Nodes whose replica has every acknowledged write.
    pub in_sync: BTreeSet<String>,
}

/// One committed revision of the CIB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The CIB version that this revision created.
    pub version: u64,
    /// The user or component that made the change.
    pub author: String,
    /// Description of the command that made the change.
    pub message: String,
    /// Wall clock, milliseconds since the epoch.
    pub when_ms: u64,
    /// The CIB as of this version.
    pub cib: Arc<Cib>,
}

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
}

/// An operator's request to fence a node, or confirmation that it is off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceRequest {
    /// The node.
    pub target: String,
    /// The fence action; `None` stands for the value of `stonith-action`.
    pub action: Option<Action>,
    /// The user who asks.
    pub by: String,
    /// Confirms that the node is off; no fence device is used.
    pub confirm: bool,
}

/// The replicated state of fencing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Fencing {
    /// Results of past requests.
    pub history: History,
    /// Operators' requests that have not ended, by id.
    pub requests: BTreeMap<u64, FenceRequest>,
    /// Id of the last request.
    pub last: u64,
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

/// The replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct State {
    /// Cluster name.
    pub cluster_name: String,
    /// Cluster uuid.
    pub cluster_uuid: String,
    /// Members by node name.
    pub members: BTreeMap<String, Member>,
    /// The configuration. Shared with its revision and with the copies of the state that are made
    /// with every batch of commands.
    pub cib: Arc<Cib>,
    /// Version of the CIB; increases with each change.
    pub version: u64,
    /// The observed status of nodes and resources.
    pub status: Status,
    /// Which replicas of each volume are in sync, by volume name.
    pub volumes: BTreeMap<String, VolumeRecord>,
    /// Numbers, disks and decisions of the replicas of each volume, by volume name.
    #[serde(default)]
    pub replicas: BTreeMap<String, Replicas>,
    /// History of fencing, and the operators' open requests.
    #[serde(default)]
    pub fencing: Fencing,
    /// Removed members, by raft id.
    #[serde(default)]
    pub departed: BTreeMap<u64, Departed>,
    /// The members' certificates, by node name. Members that have not reported one are missing.
    #[serde(default)]
    pub certificates: BTreeMap<String, Certificate>,
    /// Fingerprints of replaced certificates. Connections that use one are refused.
    #[serde(default)]
    pub revoked: BTreeSet<String>,
    /// The members' builds, by node name. Members that have not reported one are missing.
    #[serde(default)]
    pub builds: BTreeMap<String, Build>,
    /// The cluster's feature level; 0 until the first report ([`State::feature_level`]).
    #[serde(default)]
    pub level: u32,
    /// The last disarming. It may have expired: use [`State::disarmed_at`].
    #[serde(default)]
    pub disarmed: Option<Disarmed>,
    /// The change that waits for its confirmation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    /// Operations of several steps.
    #[serde(default)]
    pub jobs: Jobs,
    /// The volumes that were deleted last, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<Retired>,
    /// The newest version of each secret, by the name of its file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, SecretVersion>,
    /// The last revisions, oldest first. Shared for the same reason as `cib`.
    pub revisions: Vec<Arc<Revision>>,
}

impl State {
    /// Applies one command of the log.
    pub fn apply(&mut self, command: Command) -> Outcome {
        match command {
            Command::Found { name, uuid } => self.found(name, uuid),
            Command::Rename { name } => self.rename(name),
            Command::SetMember { name, member } => self.set_member(&name, member),
            Command::RemoveMember { name, raft_id, force, by, when_ms } => {
                self.remove_member(&name, raft_id, force, by, when_ms)
            }
            Command::SetAddresses { name, raft_id, address, links } => {
                self.set_addresses(&name, raft_id, address, links)
            }
            Command::Certificate { node, raft_id, certificate } => {
                self.certificate(&node, raft_id, certificate)
            }
            Command::Build { node, raft_id, build } => self.build(&node, raft_id, build),
            Command::Stopping { node, raft_id, incarnation } => {
                self.stopping(&node, raft_id, incarnation)
            }
            Command::Disarm { disarmed } => {
                self.disarmed = disarmed;
                self.done()
            }
            Command::CommitCib { base, cib, author, message, when_ms } => {
                self.commit(base, *cib, author, message, when_ms)
            }
            Command::Edit { edits, author, message, when_ms } => {
                self.edit(&edits, author, message, when_ms)
            }
            Command::Trial(step) => self.trial_step(step),
            Command::All(commands) => self.all(commands),
            Command::Job(entry) => self.job_entry(entry),
            Command::Ticket { name, ticket } => self.set_ticket(name, ticket),
            Command::Secret { file, id } => self.set_secret(file, id),
            Command::SyncNode { node, status } => self.sync_node(&node, *status),
            Command::SyncRemote { node, replaces, status } => {
                self.sync_remote(&node, replaces, *status)
            }
            Command::NodeGone { node, session } => self.node_gone(&node, session),
            Command::OpDone { node, session, seq, token, result } => {
                self.op_done(&node, session, seq, token, &result)
            }
            Command::MigrationBegins { node, session, resource, target } => {
                self.migration_begins(&node, session, resource, target)
            }
            Command::SetAttrs { node, session, attrs } => self.set_attrs(&node, session, attrs),
            Command::MonitorCancelled { node, session, seq, token, resource, interval_ms } => self
                .report(&node, session, seq, |status| {
                    status.forget_monitor(token, &resource, interval_ms);
                }),
            Command::Cleanup { resource, node } => {
                self.cleanup(resource.as_deref(), node.as_deref());
                self.done()
            }
            Command::VolumeInSync { volume, epoch, in_sync } => {
                self.volume_in_sync(volume, VolumeRecord { epoch, in_sync })
            }
            Command::VolumeDisk { volume, node, disk, empty } => {
                self.volume_disk(&volume, &node, &disk, empty)
            }
            Command::VolumeCheckpoints { checkpoints } => self.raise_checkpoints(&checkpoints),
            Command::DecideReplica { volume, node, decision } => {
                self.decide_replica(&volume, node, decision)
            }
            Command::AskFencing { request } => self.ask_fencing(request),
            Command::Fenced { record, requests } => self.fenced(*record, &requests),
            Command::NodeHealthy { node, when_ms } => {
                self.fencing.history.healthy(&node, when_ms);
                self.done()
            }
        }
    }

    fn op_done(
        &mut self,
        node: &str,
        session: u64,
        seq: u64,
        token: Option<Token>,
        result: &OpResult,
    ) -> Outcome {
        let outcome = self.report(node, session, seq, |status| status.take_result(token, result));
        if outcome == self.done() && result.op == "stop" && !result.failed() {
            self.status.arrived_in_vain(node, &result.resource);
        }
        outcome
    }

    fn set_ticket(&mut self, name: String, ticket: crate::status::Ticket) -> Outcome {
        self.status.tickets.insert(name, ticket);
        self.done()
    }

    fn commit(
        &mut self,
        base: u64,
        mut cib: Cib,
        author: String,
        message: String,
        when_ms: u64,
    ) -> Outcome {
        if base != self.version {
            return Outcome::Outdated { version: self.version };
        }
        self.drop_former_remotes(&mut cib);
        match self.refusal(&cib).or_else(|| self.remote_member(&cib)) {
            Some(why) => Outcome::Refused { why },
            None => self.adopt(cib, author, message, when_ms),
        }
    }

    /// Returns why a configuration is refused, or `None` if it can be applied.
    fn refusal(&self, cib: &Cib) -> Option<String> {
        // A change is refused only if it removes the fencing, not if storage was unfenced before.
        let unfenced = || cib.unfenced_storage().filter(|_| self.cib.unfenced_storage().is_none());
        self.other_agent(cib).or_else(unfenced).or_else(|| self.loses_data(cib))
    }

    fn sync_node(&mut self, node: &str, mut status: NodeStatus) -> Outcome {
        let conflicts = self.conflicts(node, &status, &BTreeMap::new());
        if self.feature_level() >= 2 && !conflicts.is_empty() {
            let runs = conflicts.join(", ");
            let why = format!("{node} still runs what others have started: {runs}");
            return Outcome::Refused { why };
        }
        let logged = self.status.nodes.get(node).filter(|logged| logged.session != 0);
        if let Some(logged) = logged.filter(|_| !self.has_old_members()) {
            // The log may have deleted a history because a live migration may have arrived there.
            // The node's older "stopped" must not take the place of that probe.
            status.resources.retain(|key, h| h.may_run() || logged.resources.contains_key(key));
        }
        self.status.replace(node, status);
        self.done()
    }

    fn found(&mut self, name: String, uuid: String) -> Outcome {
        if !self.cluster_uuid.is_empty() {
            return Outcome::Refused { why: "the cluster exists already".to_owned() };
        }
        self.cluster_name = name;
        self.cluster_uuid = uuid;
        self.done()
    }

    fn rename(&mut self, name: String) -> Outcome {
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if !(1..=63).contains(&name.len()) || !name.chars().all(plain) {
            let why =
                format!("{name:?} is not a name: use 1 to 63 letters, digits, `-`, `_` and `.`");
            return Outcome::Refused { why };
        }
        self.cluster_name = name;
        self.done()
    }

    fn node_gone(&mut self, node: &str, session: u64) -> Outcome {
        match self.status.nodes.get(node) {
            Some(status) if status.session == session => {
                self.status.replace(node, NodeStatus::default());
                self.done()
            }
            _ => Outcome::Stale,
        }
    }

    fn ask_fencing(&mut self, request: FenceRequest) -> Outcome {
        if let Err(why) = self.may_fence(&request.target) {
            return Outcome::Refused { why };
        }
        self.fencing.last += 1;
        self.fencing.requests.insert(self.fencing.last, request);
        self.done()
    }

    fn fenced(&mut self, record: Record, requests: &[u64]) -> Outcome {
        for id in requests {
            self.fencing.requests.remove(id);
        }
        if !self.fencing.history.records().any(|known| *known == record) {
            self.fencing.history.push(record);
        }
        self.done()
    }

    const fn done(&self) -> Outcome {
        Outcome::Done { version: self.version }
    }

    fn set_member(&mut self, name: &str, member: Member) -> Outcome {
        if self.departed.contains_key(&member.raft_id) {
            let why = format!(
                "raft id {} was removed: {name} has to join again as a new member",
                member.raft_id
            );
            return Outcome::Refused { why };
        }
        if !self.has_old_members() && self.cib.is_remote_node(name) {
            let why = format!("`{name}` is a remote or guest node: a member needs another name");
            return Outcome::Refused { why };
        }
        let witness = member.role.is_witness();
        if witness && self.cib.node(name).is_some() {
            let why = format!(
                "`{name}` is a node of the configuration: a witness is none; take the node out first (`crm cluster remove {name}`)"
            );
            return Outcome::Refused { why };
        }
        self.forget_reports(name, member.raft_id);
        self.members.insert(name.to_owned(), member);
        if !witness && self.cib.node(name).is_none() {
            let mut cib = Cib::clone(&self.cib);
            add_node(&mut cib, name);
            return self.adopt(cib, "cluster".to_owned(), format!("node {name} joined"), 0);
        }
        self.done()
    }

    fn adopt(&mut self, cib: Cib, author: String, message: String, when_ms: u64) -> Outcome {
        self.retire_volumes(&cib);
        self.adopt_volumes(&cib);
        self.forget_removed();
        self.version += 1;
        let cib = Arc::new(cib);
        self.cib = Arc::clone(&cib);
        let version = self.version;
        self.revisions.push(Arc::new(Revision { version, author, message, when_ms, cib }));
        if self.revisions.len() > REVISIONS_KEPT {
            self.revisions.remove(0);
        }
        self.done()
    }

    fn edit(&mut self, edits: &[Edit], author: String, message: String, when_ms: u64) -> Outcome {
        let mut cib = Cib::clone(&self.cib);
        for edit in edits {
            if let Edit::NodeAttr { node, .. } = edit
                && !self.has_old_members()
                && cib.node(node).is_none()
                && cib.is_remote_node(node)
            {
                add_node(&mut cib, node);
            }
            if let Err(why) = apply_edit(&mut cib, edit) {
                return Outcome::Refused { why };
            }
        }
        cib.link();
        if let Some(why) = self.loses_data(&cib).or_else(|| self.remote_member(&cib)) {
            return Outcome::Refused { why };
        }
        self.jobs.yield_to(edits);
        if cib == *self.cib {
            return self.done();
        }
        for edit in edits {
            if let Edit::RecoverVolume(recovered) = edit {
                self.restore_records(recovered);
            }
        }
        self.adopt(cib, author, message, when_ms)
    }

    fn report(
        &mut self,
        node: &str,
        session: u64,
        seq: u64,
        act: impl FnOnce(&mut NodeStatus),
    ) -> Outcome {
        match self.status.nodes.get_mut(node) {
            Some(status) if status.session == session && status.last_seq < seq => {
                status.last_seq = seq;
                act(status);
            }
            _ => return Outcome::Stale,
        }
        self.done()
    }

    fn migration_begins(
        &mut self,
        node: &str,
        session: u64,
        resource: String,
        target: String,
    ) -> Outcome {
        match self.status.nodes.get_mut(node) {
            Some(status) if status.session == session => {
                let history = status.resources.entry(resource).or_default();
                history.migrated_to = Some(target);
                history.pending = Some(Pending { op: "migrate_to".to_owned(), interval_ms: 0 });
                self.done()
            }
            _ => Outcome::Stale,
        }
    }

    fn set_attrs(
        &mut self,
        node: &str,
        session: Option<u64>,
        attrs: Vec<(String, Option<String>)>,
    ) -> Outcome {
        let status = match session {
            Some(session) => match self.status.nodes.get_mut(node) {
                Some(status) if status.session == session => status,
                _ => return Outcome::Stale,
            },
            None => self.status.nodes.entry(node.to_owned()).or_default(),
        };
        for (name, value) in attrs {
            match value {
                Some(value) => status.attrs.insert(name, value),
                None => status.attrs.remove(&name),
            };
        }
        self.done()
    }

    fn cleanup(&mut self, resource: Option<&str>, node: Option<&str>) {
        let mut forgotten = Vec::new();
        let numbered = !self.has_old_members();
        for (name, status) in &mut self.status.nodes {
            if node.is_some_and(|n| n != name) {
                continue;
            }
            let cleaned = |id: &String, history: &ResourceHistory| {
                // A live migration in progress is not history yet.
                history.pending.is_none()
                    && resource.is_none_or(|r| r == id || (numbered && r == split_key(id).0))
                    && (resource.is_some() || history.failure.is_some() || history.fail_count > 0)
            };
            if status.in_use() {
                // A remote node may be out of reach for the probe, so what ran there stays known.
                let all = status.resources.iter_mut().filter(|(id, history)| cleaned(id, history));
                for (id, history) in all {
                    let kept = ResourceHistory {
                        role: history.role,
                        digest: history.digest,
                        outdated: true,
                        ..ResourceHistory::default()
                    };
                    forgotten.push((id.clone(), std::mem::replace(history, kept)));
                }
                continue;
            }
            forgotten.extend(status.resources.extract_if(.., |id, history| cleaned(id, history)));
        }
        for (id, history) in forgotten {
            self.status.look_again(&id, &history);
        }
    }
}

fn add_node(cib: &mut Cib, name: &str) {
    // Node ids count up in the order of joining, as Corosync's nodeids usually do. Raft ids
    // would not do: they are log indexes and grow fast.
    let id = cib.nodes.iter().map(|n| n.id).max().unwrap_or(0) + 1;
    cib.nodes.push(crate::cib::Node {
        id,
        name: name.to_owned(),
        attributes: crate::cib::NvSet::default(),
        utilization: crate::cib::NvSet::default(),
        ..crate::cib::Node::default()
    });
}

fn apply_edit(cib: &mut Cib, edit: &Edit) -> Result<(), String> {
    let put = |set: &mut crate::cib::NvSet, name: &str, value: &Option<String>| match value {
        Some(value) => set.set(name, value),
        None => {
            set.unset(name);
        }
    };
    match edit {
        Edit::NodeAttr { node, name, value } => {
            let node = cib.node_mut(node).ok_or_else(|| format!("no node called `{node}`"))?;
            put(&mut node.attributes, name, value);
        }
        Edit::Meta { resource, name, value } => {
            if let Some(found) = cib.resource_mut(resource) {
                put(found.meta_mut(), name, value);
            } else if let Some(primitive) = cib.primitive_mut(resource) {
                put(&mut primitive.meta, name, value);
            } else {
                return Err(format!("no resource called `{resource}`"));
            }
        }
        Edit::AddVolume(volume) | Edit::RecoverVolume(Recovered { volume, .. }) => {
            if cib.volume(&volume.name).is_some() {
                return Err(format!("volume `{}` exists already", volume.name));
            }
            cib.volumes.push(volume.clone());
        }
    }
    Ok(())
}
