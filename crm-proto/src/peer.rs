//! Message bodies of the peer API: the leader's orders to a node, calls for fencing, and the calls
//! that merge a diverged cluster.

use crm_core::cib::Cib;
use crm_core::fencing::Task;
use crm_core::merge::Mark;
use crm_core::plan::OpSpec;
use crm_core::status::Status;
use crm_core::store::{DataRecords, VolumeRecord};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies the plan that an order belongs to. Plans are ordered: a node refuses orders from a
/// plan older than the newest it has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PlanId {
    /// Raft term of the leader that made the plan.
    pub term: u64,
    /// Number of the plan within the term, increasing.
    pub number: u64,
}

/// An order from the leader to a node. The result returns through the log (`Command::OpDone`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Plan that the order belongs to.
    pub plan: PlanId,
    /// Index of the action in the plan. The node reports it with the result.
    pub action: u32,
    /// Session of the addressed node that the plan was made for. The node refuses the order if its
    /// session differs.
    pub session: u64,
    /// What the node has to do.
    pub work: Work,
}

/// The work of an [`Order`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Run an operation once, or start a recurring monitor.
    Run(Box<OpSpec>),
    /// Stop a recurring monitor.
    CancelMonitor {
        /// Primitive id.
        resource: String,
        /// Interval of the monitor in milliseconds.
        interval_ms: u64,
        /// The remote node on which it runs, if not on the addressed member.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        remote: Option<String>,
    },
}

/// A request to run a fence agent on a node. The node takes the agent's parameters from its own
/// copy of the configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceCall {
    /// Device, action, target.
    pub task: Task,
    /// Time limit in milliseconds.
    pub limit_ms: u64,
}

/// A request between the two sides of a diverged cluster (ADR-0016).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Parley {
    /// Asks the other side to describe itself. Changes nothing.
    Tell,
    /// An operator keeps the caller's side: the receiver must give up its own history and join the
    /// caller's cluster as a new member.
    GiveUp {
        /// Newest generation of the caller's side.
        winner: String,
        /// The receiver's CIB version when the operator compared the two sides. The receiver
        /// refuses if its version has changed since.
        version: u64,
        /// User who gave the order.
        by: String,
        /// Wall clock of the caller, in milliseconds since the epoch.
        when_ms: u64,
    },
    /// Asks for a new raft id. The caller has stopped its resources, saved a copy of its history
    /// and will discard its votes.
    Readmit {
        /// Generation of the side that is kept.
        winner: String,
    },
}

/// Answer to a [`Parley`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ParleyAnswer {
    /// Answers [`Parley::Tell`].
    Line(Box<DivergedSide>),
    /// The receiver has stored the decision to give up its side, and will carry it out even after a
    /// restart.
    GivingUp,
    /// The caller's membership in the cluster that is kept.
    Seat {
        /// The new raft id.
        raft_id: u64,
        /// All members, the caller among them.
        seats: Vec<Seat>,
    },
    /// The request was refused.
    Refused {
        /// Why.
        why: String,
    },
}

/// A member's identity and addresses, as a joining node needs them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// Node name.
    pub name: String,
    /// Raft id.
    pub raft_id: u64,
    /// `HOST:PORT` of the peer API.
    pub address: String,
    /// `HOST:PORT` of each further link.
    #[serde(default)]
    pub links: Vec<String>,
}

/// One side of a diverged cluster, as described by the node that answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DivergedSide {
    /// Node that answers.
    pub node: String,
    /// Its generations, oldest first.
    pub branch: Vec<Branch>,
    /// Names of the voting members.
    pub voters: BTreeSet<String>,
    /// CIB version.
    pub version: u64,
    /// Configuration.
    pub cib: Cib,
    /// The revisions kept, oldest first.
    pub revisions: Vec<Mark>,
    /// Status of nodes and resources.
    pub status: Status,
    /// Records of the volumes' in-sync replicas, by volume name.
    pub volumes: BTreeMap<String, VolumeRecord>,
    /// All records of volumes and disks, from feature level 10 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Box<DataRecords>>,
}

/// A generation in a [`DivergedSide`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// Identifier of the generation.
    pub id: String,
    /// Description for people.
    pub words: String,
    /// When the generation began, in milliseconds since the epoch by the clock of the node that
    /// made it; 0 for the cluster's foundation.
    pub at_ms: u64,
}

/// What a node may ask of the blockd of another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskWork {
    /// [`crate::block::Request::Inspect`].
    Inspect {
        /// Absolute path of a block device or file.
        disk: String,
    },
    /// [`crate::block::Request::Migrate`].
    Migrate {
        /// Name of the volume.
        volume: String,
    },
    /// [`crate::block::Request::Status`] of all volumes.
    Status,
    /// [`crate::block::Request::DiscardMyData`].
    Discard {
        /// Name of the volume.
        volume: String,
    },
}

/// What the daemon of one member asks that of another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// The events that the member has seen itself between two times, in milliseconds since the
    /// epoch.
    Events {
        /// After this time.
        after_ms: u64,
        /// Up to this time.
        until_ms: u64,
        /// True for those that it has seen without a quorum, false for the others.
        alone: bool,
    },
    /// Starts a script of an upgrade, unless it was started in this boot, and tells how far it is.
    Chore {
        /// Identifies the run.
        name: String,
        /// For `sh -c`.
        script: String,
        /// It is started only in this boot.
        boot: Option<u64>,
    },
    /// Has the member do something for a pool or a snapshot.
    Errand(crate::storage::Errand),
    /// The numbers of the users and groups with these names.
    Accounts(BTreeSet<String>),
}

/// The numbers that a name has on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// That of the user with this name.
    pub uid: Option<u32>,
    /// That of the group with this name, else that of the user's group.
    pub gid: Option<u32>,
}

/// The answer to a [`Question`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The events, the oldest first.
    Events(Vec<crm_core::report::Event>),
    /// How far a script is.
    Chore {
        /// A digest of the id of the member's boot.
        boot: u64,
        /// Its exit code and the end of its output, if it has ended.
        end: Option<(i32, String)>,
    },
    /// The result of an errand.
    Errand(Result<Vec<String>, String>),
    /// The numbers of each name.
    Accounts(BTreeMap<String, Account>),
}

impl From<DiskWork> for crate::block::Request {
    fn from(work: DiskWork) -> Self {
        match work {
            DiskWork::Inspect { disk } => Self::Inspect { disk },
            DiskWork::Migrate { volume } => Self::Migrate { volume },
            DiskWork::Status => Self::Status { volume: None },
            DiskWork::Discard { volume } => Self::DiscardMyData { volume },
        }
    }
}
