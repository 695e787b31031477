//! What crosses between the controller and its caller.

use crate::votes::Votes;
use crm_core::fencing::{Abilities, Answer, Record, Task};
use crm_core::status::{OpResult, Token};
use crm_core::store::{Command, FenceRequest, LocalRecord, State};
use crm_policy::plan::{ActionKind, OpSpec};
use crm_quorum::takeover::Service;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A peer as heartbeats show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Peer {
    /// Heartbeats arrive.
    pub alive: bool,
    /// Session of its daemon, as that daemon gave it in [`Effect::SetSession`].
    pub session: u64,
}

/// The state of consensus, as reported by membership.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is one independent fact")]
pub struct Leadership {
    /// Who leads, if known.
    pub leader: Option<String>,
    /// Raft term.
    pub term: u64,
    /// A majority was heard recently.
    pub quorate: bool,
    /// This node leads.
    pub me_leader: bool,
    /// Members that vote now. After a takeover (ADR-0010) this is one of two members.
    pub voters: BTreeSet<String>,
    /// The others continued without this node: it stops its resources, whatever `no-quorum-policy`
    /// says.
    pub stale: bool,
    /// What the takeover of ADR-0010 allows this node.
    pub service: Service,
    /// This node has been in a quorum since it booted.
    pub since_boot: bool,
}

/// A volume as this node's data plane reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states of one thing")]
pub struct VolumeSeen {
    /// Name.
    pub name: String,
    /// Attached.
    pub up: bool,
    /// Promotion score; `None` = must not be promoted.
    pub score: Option<i32>,
    /// The replica is complete, but not known to be the newest (`Consistent`): not all peers could
    /// be asked since it booted.
    pub undecided: bool,
    /// The replica is `Inconsistent` or `Outdated`, and so cannot be promoted.
    pub needs_resync: bool,
    /// Primary here, with its device.
    pub primary: bool,
    /// Peers that the data plane is not connected to.
    pub away: BTreeSet<String>,
    /// Connected peers that hold no usable data: they cannot have anything newer.
    pub without_data: BTreeSet<String>,
    /// The connected peer that is primary.
    pub follows: Option<String>,
    /// The replica knows of no primary, and takes part in no resync.
    pub idle: bool,
    /// Identity of the data disk.
    pub disk: Option<String>,
    /// The path under which that disk was opened.
    pub path: Option<String>,
    /// The owner in the definition by which the replica runs; 0 = that names none.
    pub owner: Option<u64>,
    /// The replica has found that disk in place of its own.
    pub replaced: bool,
    /// The replica holds no data.
    pub empty: bool,
    /// The replica is of an earlier volume of this name, such as the one before a rollback.
    pub earlier: bool,
    /// The first report on a new connection. Earlier orders may be lost, and the questions that
    /// are still open follow.
    pub first: bool,
    /// The last checkpoint that the replica has stored; `None` if its data plane makes none.
    pub checkpoint: Option<u64>,
    /// The last checkpoint that all replicas in sync have stored.
    pub confirmed_checkpoint: u64,
}

/// An input to the controller.
#[derive(Debug)]
pub enum Event {
    /// The replicated state changed.
    State(Arc<State>),
    /// Consensus changed.
    Leadership(Leadership),
    /// Heartbeats changed.
    Peers(BTreeMap<String, Peer>),
    /// Nodes whose data plane is connected to ours. They are alive, even if their daemon is not.
    DataPeers(BTreeSet<String>),
    /// A volume of this node changed.
    Volume(VolumeSeen),
    /// The use of a volume with leases on this node changed.
    Used(Box<crm_core::lease::Usage>),
    /// A primary here lost these peers. Its writes wait until it may continue without them.
    MayDrop {
        /// Volume.
        volume: String,
        /// Peers.
        peers: BTreeSet<String>,
    },
    /// These peers have every acknowledged write again.
    Resynced {
        /// Volume.
        volume: String,
        /// Peers.
        peers: BTreeSet<String>,
    },
    /// An operation of this node ended.
    OpEnded {
        /// Number of the call.
        call_id: u64,
        /// The result.
        result: Box<OpResult>,
    },
    /// The connection from this member to a remote or guest node broke.
    RemoteLost {
        /// That node.
        node: String,
    },
    /// A planner orders an operation. Answered by [`Effect::AnswerOrder`].
    Ordered {
        /// Identifies the answer.
        reply: u64,
        /// Session it was meant for.
        session: u64,
        /// The token to include in the report.
        token: Token,
        /// The operation.
        work: ActionKind,
    },
    /// A node answered our order.
    OrderAnswered {
        /// Token of the order.
        token: Token,
        /// The node accepted the order.
        accepted: bool,
    },
    /// The oldest proposal was settled: applied, or outdated.
    Proposed,
    /// The oldest proposal was settled: the log refused it.
    Refused,
    /// An agent (or the operator) sets a transient attribute of this node.
    SetAttr {
        /// Name.
        name: String,
        /// Value; `None` removes.
        value: Option<String>,
    },
    /// What the fence agents of the configured devices can do.
    FenceAgents(BTreeMap<String, Abilities>),
    /// An attempt to fence has ended.
    FenceAnswered {
        /// Number of the call.
        call: u64,
        /// The result.
        answer: Answer,
    },
    /// An operator on this node wants a node fenced, or confirms that it is off.
    FencingAsked(FenceRequest),
    /// This node's watchdog is armed. It has fired at the latest this many milliseconds after the
    /// end of its lease. `None`: it is not armed any more.
    Watchdog(Option<u64>),
    /// Service quorum changed; `None` while no option of it is set.
    Votes(Option<Votes>),
    /// The others removed this node from the cluster, so it stops its resources. The text explains
    /// this to the operator.
    Expelled(String),
    /// Time passed.
    Tick,
}

/// An action for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Propose this command to the log. Proposals are made in order, one after another, and each is
    /// retried until it is settled. Then report [`Event::Proposed`] or [`Event::Refused`].
    Propose(Box<Command>),
    /// Drop all queued proposals (their content is in the status that will be published).
    ForgetProposals,
    /// Put this session into our heartbeats. While the log lacks it, its highest bits tell the
    /// other nodes what runs here.
    SetSession(u64),
    /// Hand the leadership over to another node.
    HandOver {
        /// That node.
        to: String,
        /// The reason, for the log.
        why: String,
    },
    /// Send an order. Answered by [`Event::OrderAnswered`].
    Order {
        /// The member that receives it. For a remote node, that is the one connected to it.
        node: String,
        /// Session it is meant for.
        session: u64,
        /// Token of the order.
        token: Token,
        /// The operation.
        work: ActionKind,
    },
    /// Answer an order that came in.
    AnswerOrder {
        /// Identifies the order.
        reply: u64,
        /// Accepted, or why not.
        result: Result<(), String>,
    },
    /// Run an operation here, or on the remote node that it names. Answered by [`Event::OpEnded`].
    Run {
        /// Identifies the answer.
        call_id: u64,
        /// The operation.
        spec: Box<OpSpec>,
    },
    /// Store these records on this node's disk, in place of the earlier ones. They must be durable
    /// before any later effect is carried out: if this node continued alone, they are newer than
    /// the log (ADR-0004).
    KeepRecords(BTreeMap<String, LocalRecord>),
    /// Tell the data plane that it may continue without these peers.
    DropPeers {
        /// Volume.
        volume: String,
        /// Peers.
        peers: BTreeSet<String>,
        /// Epoch of the record that says so.
        epoch: u64,
    },
    /// Tell the data plane that the replica here holds the data of a volume.
    BeginVolume {
        /// Volume.
        volume: String,
    },
    /// Tell the data plane that the replica here may have writes of its own, which do not count.
    DoubtVolume {
        /// Volume.
        volume: String,
        /// The replicas in the in-sync record.
        peers: BTreeSet<String>,
    },
    /// Tell the data plane that the log has recorded that the disk of a volume failed here.
    VolumeRecorded {
        /// Volume.
        volume: String,
    },
    /// Tell the data plane to fail the requests to a volume until it is demoted. Either other nodes
    /// continued without the replica here, or the users of the volume must stop while it cannot be
    /// written.
    ExcludeVolume {
        /// Volume.
        volume: String,
    },
    /// Tell the data plane to make the replica here primary for the users of a lease.
    Serve {
        /// Volume.
        volume: String,
        /// The peers that the record in force leaves behind.
        lost: BTreeSet<String>,
        /// The epoch of the lease.
        epoch: u64,
    },
    /// Tell the data plane to make it secondary again.
    Resign {
        /// Volume.
        volume: String,
    },
    /// Have `node` run a fence agent. Answered by [`Event::FenceAnswered`].
    Fence {
        /// Identifies the answer.
        call: u64,
        /// The node that runs it.
        node: String,
        /// The device and the request to it.
        task: Task,
        /// Time limit in milliseconds.
        limit_ms: u64,
    },
    /// Kill the agent, because its result is no longer needed.
    CancelFence {
        /// Number of the call.
        call: u64,
        /// The node that runs it.
        node: String,
    },
    /// Fencing has ended. Write the record to the journal and, if `off` is set, report it to
    /// membership (ADR-0010).
    Fenced {
        /// The result.
        record: Box<Record>,
        /// The node is known to have been powered off or reset, not only cut off from storage.
        off: bool,
    },
    /// Fence this node itself. This cannot be undone. The watchdog is no longer fed
    /// ([`crate::Feed::Starve`]). Without a watchdog the node reboots, where that is allowed.
    Suicide {
        /// Why.
        why: String,
    },
    /// The other nodes continued without this one, and it has stopped everything.
    Yielded,
}

/// The initial values of a controller.
#[derive(Debug, Clone)]
pub struct Start {
    /// This node's name.
    pub me: String,
    /// First session: larger than any earlier one of this node (e.g. wall clock milliseconds).
    pub session: u64,
    /// The records of the last [`Effect::KeepRecords`].
    pub records: BTreeMap<String, LocalRecord>,
    /// Random seed for delays.
    pub dice: u64,
    /// Now.
    pub now_ms: u64,
}
