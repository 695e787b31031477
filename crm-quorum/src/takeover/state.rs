//! The state of a node as one sentence for the operator, and the reasons for refusing an order.

use crate::lineage::RaftId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use thiserror::Error;

/// Why a node waits and does not take over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    /// It has no mark, so the others may have continued without it.
    NotUp,
    /// The last membership change is not complete here, and the other side may have completed it.
    Unsettled,
    /// There are more than two voters, so a majority is needed and a takeover is not possible.
    Majority,
    /// It is not a voter, or not yet.
    NoVoter,
    /// It gave up its vote when it stopped.
    Resigned,
}

/// The state of a node. Nodes are given by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// The node is part of a quorum.
    Quorate,
    /// The node is the only voter.
    Alone {
        /// The current generation.
        generation: u64,
    },
    /// The node is the only voter and is not elected yet.
    Starting,
    /// The peer is alive, or not known to be lost, and there is no leader yet.
    Electing {
        /// The peer.
        peer: String,
    },
    /// The peer is lost and not confirmed off.
    Fencing {
        /// The peer.
        peer: String,
    },
    /// A takeover is under way: the peer is confirmed off, or an operator forced it.
    TakingOver {
        /// The nodes that are excluded.
        without: Vec<String>,
        /// An operator forced it: there is no proof that the others are off.
        unfenced: bool,
        /// The current step, as text.
        doing: String,
    },
    /// The node cannot continue without the others.
    Waiting {
        /// The nodes that it waits for.
        missing: Vec<String>,
        /// Why.
        why: Wait,
    },
    /// The cluster continued without this node.
    Stale {
        /// The node that reported the newer lineage.
        by: String,
        /// All resources here are stopped, and the node asks to rejoin.
        stopped: bool,
    },
    /// The node's log went back, and has not caught up.
    Behind,
    /// Both sides continued separately.
    Diverged {
        /// A node of the other side.
        peer: String,
        /// Number of common generations.
        common: usize,
    },
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quorate => write!(f, "in quorum"),
            Self::Alone { generation: 0 } => write!(f, "in quorum: the only voter"),
            Self::Alone { generation } => {
                write!(f, "in quorum: the only voter since generation {generation}")
            }
            Self::Starting => write!(f, "starting: the only voter, about to lead"),
            Self::Electing { peer } => write!(f, "no leader yet: electing one with {peer}"),
            Self::Fencing { peer } => write!(
                f,
                "{peer} is lost: waiting until it is confirmed off; resources keep running, nothing new starts"
            ),
            Self::TakingOver { without, unfenced, doing } => {
                let why = if *unfenced { "forced, UNFENCED" } else { "confirmed off" };
                write!(f, "continuing without {} ({why}): {doing}", without.join(", "))
            }
            Self::Waiting { missing, why } => {
                write!(f, "waiting for {}: {why}", missing.join(", "))
            }
            Self::Stale { by, stopped: false } => {
                write!(f, "{by} has continued without this node: stopping the resources here")
            }
            Self::Stale { by, stopped: true } => {
                write!(f, "{by} has continued without this node: asking to rejoin")
            }
            Self::Behind => write!(
                f,
                "the log of this node went back: waiting for a member that has what it has forgotten"
            ),
            Self::Diverged { peer, common } => write!(
                f,
                "DIVERGED from {peer} after generation {}: both sides have continued alone; `crm cluster merge` shows how they differ and reunites them",
                common.saturating_sub(1)
            ),
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotUp => "this node was not up when the cluster last had quorum",
            Self::Unsettled => "the last change of the members may be complete there only",
            Self::Resigned => "this node gave up its vote when it stopped",
            Self::Majority => "a majority of the voters is needed",
            Self::NoVoter => "this node does not vote yet",
        })
    }
}

/// Why an order is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refused {
    /// Nothing to force.
    #[error("this node has quorum")]
    HasQuorum,
    /// One takeover at a time.
    #[error("a takeover is under way")]
    UnderWay,
    /// Other voters may still run.
    #[error(
        "other voters may still run (raft ids {peers:?}): fence them, confirm with `crm node fence --confirm` that they are off, or, of two nodes, give --accept-divergence"
    )]
    MayLive {
        /// Their raft ids.
        peers: BTreeSet<RaftId>,
    },
    /// The others are off, and had a majority without this node.
    #[error(
        "the other voters may have had changes that this node lacks; --accept-divergence gives them up"
    )]
    MayMiss,
    /// A newer or a diverged lineage is known to exist.
    #[error(
        "other nodes have continued without this node: rejoin or merge; `crm cluster force --accept-divergence` gives up their changes"
    )]
    GoneOn,
    /// This node's side lost a merge.
    #[error(
        "this node is giving up its state (`crm cluster merge`); --accept-divergence cancels that"
    )]
    GivingUp,
    /// The node is not a voter.
    #[error("this node is not a voter of the newest generation it knows")]
    NotVoter,
    /// The order needs exactly two voters in a settled membership.
    #[error("this is not one of exactly two voters in a settled membership")]
    NotAPair,
    /// Nothing to merge.
    #[error("the cluster has not diverged")]
    NotDiverged,
    /// The given generation is the newest one of neither side.
    #[error("that is the newest generation of neither side")]
    UnknownWinner,
}
