//! Sessions that have ended, or must end: nodes that are fenced, gone, or wanted fenced by a plan.
//!
//! # What always holds
//!
//! Each entry names a session, and says nothing about any other one. A node may reboot and start
//! resources while the confirmation of its fencing is still on its way. If that confirmation
//! counted for the new session, those resources would be started a second time.
//!
//! A node is gone for this controller at once. The log learns of it when there is a quorum.

use crate::local_node::LocalNode;
use crate::outbox::Outbox;
use crm_core::store::Command;
use std::collections::BTreeMap;

/// If a node is heard this long after its fencing was confirmed, in milliseconds, it was not fenced
/// or is back, and the confirmation no longer counts. This is longer than heartbeats and data link
/// need to detect a dead node.
const HEARD_MS: u64 = 5_000;

/// A fencing that has succeeded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fenced {
    /// The session that it ended.
    pub(crate) session: u64,
    /// When it was confirmed.
    pub(crate) at_ms: u64,
}

impl Fenced {
    /// Checks whether heartbeats at this time show that the node is not off.
    pub(crate) const fn should_be_silent(self, now_ms: u64) -> bool {
        now_ms >= self.at_ms + HEARD_MS
    }
}

/// A fencing that a plan wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// The session that is meant.
    pub(crate) session: u64,
    pub(crate) why: String,
}

/// The sessions of other nodes that are over, or have to be ended.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    fenced: BTreeMap<String, Fenced>,
    /// What the last plan wants.
    wanted: BTreeMap<String, Wanted>,
    /// Dead nodes, each with its last session. What the log says of that session is out of date.
    gone: BTreeMap<String, u64>,
    /// Some of `gone` is not proposed to the log.
    unproposed: bool,
}

impl Losses {
    pub(crate) const fn fenced(&self) -> &BTreeMap<String, Fenced> {
        &self.fenced
    }

    pub(crate) const fn wanted(&self) -> &BTreeMap<String, Wanted> {
        &self.wanted
    }

    pub(crate) const fn gone(&self) -> &BTreeMap<String, u64> {
        &self.gone
    }

    pub(crate) fn confirm(&mut self, node: String, fenced: Fenced) {
        self.fenced.insert(node, fenced);
    }

    /// Drops the confirmations that no longer count.
    pub(crate) fn retain_fenced(&mut self, counts: impl Fn(&str, Fenced) -> bool) {
        self.fenced.retain(|node, fenced| counts(node, *fenced));
    }

    /// Replaces the nodes that the plan wants fenced. Returns true if that is a change.
    pub(crate) fn want(&mut self, wanted: BTreeMap<String, Wanted>) -> bool {
        std::mem::replace(&mut self.wanted, wanted) != self.wanted
    }

    /// Notes that nothing of a session runs any more. Returns true if that is new.
    pub(crate) fn mark_gone(&mut self, node: String, session: u64) -> bool {
        let new = self.gone.insert(node, session) != Some(session);
        self.unproposed |= new;
        new
    }

    /// Notes that a remote node has a new session, which the log does not have yet.
    pub(crate) fn mark_back(&mut self, node: &str) {
        self.gone.remove(node);
    }

    /// Forgets the gone nodes whose last session is no longer in the log.
    pub(crate) fn forget_logged(&mut self, me: &LocalNode) {
        self.gone.retain(|node, session| me.logged_session(node) == *session);
    }

    /// Notes that proposals may be lost with the quorum.
    pub(crate) fn quorum_lost(&mut self) {
        self.unproposed = !self.gone.is_empty();
    }

    /// With a quorum, proposes that the gone nodes run nothing.
    pub(crate) fn propose(&mut self, me: &LocalNode, out: &mut Outbox) {
        if me.quorate() && std::mem::take(&mut self.unproposed) {
            for (node, session) in self.gone.clone() {
                out.propose(Command::NodeGone { node, session });
            }
        }
    }

    /// Returns when the next fenced node should have fallen silent.
    pub(crate) fn deadline(&self, now_ms: u64) -> Option<u64> {
        self.fenced.values().map(|fenced| fenced.at_ms + HEARD_MS).filter(|at| *at > now_ms).min()
    }
}
