//! The effects that wait for the caller, and the proposals that wait for the log.
//!
//! # What always holds
//!
//! All parts write to one queue, and the caller carries it out in order. So a part can rely on its
//! order: a volume record is on disk before the data plane may act on it.
//!
//! The log settles proposals in the order in which they were made. So an answer needs no number: it
//! is for the oldest one.

use crate::event::Effect;
use crm_core::status::NodeStatus;
use crm_core::store::{Command, State};
use std::collections::VecDeque;

/// What the controller has decided, and others have not finished yet.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// Effects for the caller, in order.
    effects: VecDeque<Effect>,
    /// Proposals that the log has not settled yet, in order.
    pending: VecDeque<Command>,
}

impl Outbox {
    pub(crate) fn push(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    pub(crate) fn poll(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub(crate) fn propose(&mut self, command: Command) {
        self.pending.push_back(command.clone());
        self.effects.push_back(Effect::Propose(Box::new(command)));
    }

    /// Removes the oldest proposal, which the log has applied or refused.
    pub(crate) fn settle_oldest(&mut self) -> Option<Command> {
        self.pending.pop_front()
    }

    /// Drops all proposals. They may or may not have reached the log.
    pub(crate) fn forget_proposals(&mut self) {
        self.pending.clear();
        self.effects.push_back(Effect::ForgetProposals);
    }

    /// Checks whether such a proposal is not settled yet.
    pub(crate) fn is_pending(&self, such: impl Fn(&Command) -> bool) -> bool {
        self.pending.iter().any(such)
    }

    /// Returns the status of a node in the log, with the proposals that are not settled yet.
    pub(crate) fn with_pending(&self, node: &str, logged: &NodeStatus) -> NodeStatus {
        let mut scratch = State::default();
        scratch.status.nodes.insert(node.to_owned(), logged.clone());
        for command in &self.pending {
            scratch.apply(command.clone());
        }
        scratch.status.nodes.remove(node).unwrap_or_default()
    }
}
