//! The effects that wait for the caller, and the steps that wait for effects.

use super::After;
use crate::event::Effect;
use crate::ids::Token;
use std::collections::{BTreeMap, VecDeque};

/// The output of the engine.
#[derive(Debug)]
pub(super) struct Effects<D> {
    /// For the caller, in order.
    queue: VecDeque<Effect<D>>,
    /// What to do when a flush or a write of metadata ends, by its token.
    pending: BTreeMap<Token, After>,
    /// Steps whose write a primary without a disk has skipped. They are taken at once.
    skipped: VecDeque<After>,
    /// The last number that was given to a request or a token.
    last_id: u64,
    /// The number of effects so far that change the data on the disk.
    changes: u64,
}

impl<D> Effects<D> {
    pub(super) fn new() -> Self {
        Self {
            queue: VecDeque::new(),
            pending: BTreeMap::new(),
            skipped: VecDeque::new(),
            last_id: 1,
            changes: 0,
        }
    }

    pub(super) fn push(&mut self, effect: Effect<D>) {
        self.changes += u64::from(matches!(
            effect,
            Effect::DiskWrite { .. }
                | Effect::DiskZero { .. }
                | Effect::DiskDiscard { .. }
                | Effect::DiskLose { .. }
        ));
        self.queue.push_back(effect);
    }

    pub(super) const fn changes(&self) -> u64 {
        self.changes
    }

    pub(super) fn pop(&mut self) -> Option<Effect<D>> {
        self.queue.pop_front()
    }

    /// Returns a number that is larger than all earlier ones.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns the token for an effect after which a step is to be taken.
    pub(super) fn expect(&mut self, after: After) -> Token {
        let token = Token(self.next_id());
        self.pending.insert(token, after);
        token
    }

    /// Returns the step that waited for a token, if it is still wanted.
    pub(super) fn ended(&mut self, token: Token) -> Option<After> {
        self.pending.remove(&token)
    }

    /// Returns whether such a step waits for its effect.
    pub(super) fn awaits(&self, such: impl Fn(&After) -> bool) -> bool {
        self.pending.values().any(such)
    }

    pub(super) fn skip(&mut self, after: After) {
        self.skipped.push_back(after);
    }

    /// Stops waiting for all effects. The `wanted` steps are taken without them.
    pub(super) fn skip_pending(&mut self, wanted: impl Fn(&After) -> bool) {
        self.skipped.extend(std::mem::take(&mut self.pending).into_values().filter(wanted));
    }

    pub(super) fn next_skipped(&mut self) -> Option<After> {
        self.skipped.pop_front()
    }

    pub(super) fn forget_skipped(&mut self) {
        self.skipped.clear();
    }
}
