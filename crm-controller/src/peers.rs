//! The signs of life of the other members, and what this node says in its own heartbeats.
//!
//! # What always holds
//!
//! Any one sign makes a member alive ([`Peers::alive`]). A node that is wrongly taken for alive
//! only delays a takeover. One that is wrongly taken for dead is fenced, or, without fencing, has
//! its resources started a second time.
//!
//! A heartbeat carries a session and a [`Claim`] in one number. Only this part sees that number.

use crate::event::{Effect, Peer};
use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crm_core::store::State;
use crm_quorum::mode::START_GRACE_MS;
use std::collections::{BTreeMap, BTreeSet};

/// What a node says about itself while the log lacks its status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Claim {
    /// Nothing. Older versions never say more.
    #[default]
    None,
    /// It has no quorum, and all its resources are stopped. It starts none before the log has this
    /// session.
    Stopped,
    /// It has not been in a quorum since it booted, so the cluster has started nothing there.
    Booted,
    /// It has a quorum, and publishes its status when a running operation has ended.
    Finishing,
}

/// The lowest of the two bits that hold a claim in the session of a heartbeat. Sessions are
/// milliseconds since 1970 and stay far below.
const CLAIM_BIT: u32 = 62;

impl Claim {
    const fn with(self, session: u64) -> u64 {
        let bits: u64 = match self {
            Self::None => 0,
            Self::Stopped => 1,
            Self::Booted => 2,
            Self::Finishing => 3,
        };
        session | bits << CLAIM_BIT
    }

    const fn split(announced: u64) -> (Self, u64) {
        let claim = match announced >> CLAIM_BIT {
            1 => Self::Stopped,
            2 => Self::Booted,
            3 => Self::Finishing,
            _ => Self::None,
        };
        (claim, announced & ((1 << CLAIM_BIT) - 1))
    }
}

/// What this node hears of the other members.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    heartbeats: BTreeMap<String, Peer>,
    /// What the nodes that are heard say about themselves.
    claims: BTreeMap<String, Claim>,
    /// Nodes whose data plane is connected to the one here.
    data_peers: BTreeSet<String>,
    /// New sessions of other nodes that the log showed since this daemon started, and when.
    new_sessions: BTreeMap<String, (u64, u64)>,
    /// The number in this node's heartbeats.
    announced: u64,
}

impl Peers {
    /// Stores the heartbeats of the other nodes.
    pub(crate) fn adopt_heartbeats(&mut self, mut peers: BTreeMap<String, Peer>) {
        self.claims.clear();
        for (node, peer) in &mut peers {
            let (claim, session) = Claim::split(peer.session);
            peer.session = session;
            if peer.alive {
                self.claims.insert(node.clone(), claim);
            }
        }
        self.heartbeats = peers;
    }

    pub(crate) fn adopt_data_peers(&mut self, nodes: BTreeSet<String>) {
        self.data_peers = nodes;
    }

    /// Notes new sessions of other nodes in the log. Such a node lives, although its heartbeats may
    /// arrive later. Sessions that were in the log when this daemon started do not count.
    pub(crate) fn note_new_sessions(&mut self, me: &LocalNode, before: &State) {
        let session = |state: &State, node: &str| state.status.nodes.get(node).map(|n| n.session);
        self.new_sessions.retain(|node, (of, _)| session(me.state(), node) == Some(*of));
        if before.members.is_empty() {
            return;
        }
        for (node, status) in &me.state().status.nodes {
            if status.session != 0 && session(before, node) != Some(status.session) {
                self.new_sessions.insert(node.clone(), (status.session, me.now_ms()));
            }
        }
    }

    /// Puts a session and a claim into this node's heartbeats, if one has changed.
    pub(crate) fn announce(&mut self, session: u64, claim: Claim, out: &mut Outbox) {
        let announced = claim.with(session);
        if std::mem::replace(&mut self.announced, announced) != announced {
            out.push(Effect::SetSession(announced));
        }
    }

    /// Checks whether heartbeats of a node arrive.
    pub(crate) fn heard(&self, node: &str) -> bool {
        self.heartbeats.get(node).is_some_and(|peer| peer.alive)
    }

    /// Returns the session in the last heartbeat of a node; 0 if it was never heard.
    pub(crate) fn session(&self, node: &str) -> u64 {
        self.heartbeats.get(node).map_or(0, |peer| peer.session)
    }

    /// Returns what a node says about itself, unless the log has that session or a later one.
    pub(crate) fn claim(&self, node: &str, logged: u64) -> Claim {
        self.claims.get(node).filter(|_| self.session(node) > logged).copied().unwrap_or_default()
    }

    /// Checks that another member is heard, and that the log has the status of its session.
    pub(crate) fn takes_part(&self, me: &LocalNode, node: &str) -> bool {
        self.heard(node) && me.synced(node, self.session(node))
    }

    /// Checks for any sign of life: heartbeats, a data connection, a majority that needs the node,
    /// or a new session in the log. A node that has not been heard counts as alive for a while
    /// after this daemon has started.
    pub(crate) fn alive(&self, me: &LocalNode, node: &str) -> bool {
        node == me.name()
            || self.heard(node)
            || self.data_peers.contains(node)
            || is_in_every_majority(me, node)
            || self.expected_until(me, node).is_some()
            || (self.session(node) == 0 && me.now_ms() < me.listening_ms())
    }

    /// Returns until when a node with a new session in the log counts as alive without heartbeats.
    pub(crate) fn expected_until(&self, me: &LocalNode, node: &str) -> Option<u64> {
        let heard = self.session(node);
        let (session, at) = *self.new_sessions.get(node)?;
        (heard < session).then_some(at + START_GRACE_MS).filter(|end| me.now_ms() < *end)
    }

    /// Returns when the first such wait ends.
    pub(crate) fn deadline(&self, me: &LocalNode) -> Option<u64> {
        self.new_sessions.keys().filter_map(|node| self.expected_until(me, node)).min()
    }
}

/// Checks whether only this node and that one vote, so that a quorum proves that it is alive.
fn is_in_every_majority(me: &LocalNode, node: &str) -> bool {
    let voters = &me.leadership().voters;
    me.quorate() && voters.len() == 2 && [node, me.name()].iter().all(|n| voters.contains(*n))
}
