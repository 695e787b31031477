//! Applies one meaning of an edge to two plain actions, and queues the actions that have to be
//! checked again. `collective` builds on this for groups and clones, and `spread` on both.

use crate::plan::model::{Kind, Model, NodeIx, RscIx};
use crate::plan::rules::Rule;
use crate::plan::table::actions::{ActIx, Flag, Flags, Table, Task};
use crate::plan::table::link::Link;
use crm_core::cib::Role;
use std::collections::{BTreeSet, VecDeque};

/// State of the spreading: the actions still to check.
pub(crate) struct Spread<'s, 'a> {
    pub(crate) model: &'s mut Model<'a>,
    pub(crate) table: &'s mut Table,
    pub(super) queue: VecDeque<ActIx>,
    pub(super) queued: Vec<bool>,
    /// Present in the last run, which only records the reasons.
    pub(super) blockers: Option<Blockers>,
}

/// Records why actions are blocked: every blocker, and each only once.
pub(super) struct Blockers {
    pub(super) recorded: BTreeSet<(RscIx, RscIx, Option<NodeIx>, &'static str)>,
    /// Actions that were impossible from the beginning. They need no further reason.
    pub(super) impossible: Vec<bool>,
}

/// Which ends of an edge have changed.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Changed {
    pub(crate) first: bool,
    pub(crate) then: bool,
}

impl Changed {
    pub(crate) const fn or(self, other: Self) -> Self {
        Self { first: self.first || other.first, then: self.then || other.then }
    }
}

/// A meaning of an edge that is being applied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Meaning {
    pub(crate) link: Link,
    /// Flags of the action that causes the change, as the other end sees them.
    pub(crate) seen: Flags,
    /// Node to which the members of a collection are limited.
    pub(crate) node: Option<usize>,
}

impl Spread<'_, '_> {
    pub(crate) fn again(&mut self, act: ActIx) {
        if self.queued.len() <= act {
            self.queued.resize(act + 1, false);
        }
        if !std::mem::replace(&mut self.queued[act], true) {
            self.queue.push_back(act);
        }
    }

    /// Queues an action and everything after it for another check.
    pub(crate) fn again_with_followers(&mut self, act: ActIx) {
        self.again(act);
        for at in 0..self.table.acts[act].after.len() {
            let then = self.table.edges[self.table.acts[act].after[at]].then;
            self.again(then);
        }
    }

    pub(crate) fn is_group(&self, r: RscIx) -> bool {
        matches!(self.model.rscs[r].kind, Kind::Group { .. })
    }

    /// Returns whether it is the impossible stop of a blocked resource.
    pub(super) fn held(&self, act: ActIx) -> bool {
        let entry = &self.table.acts[act];
        entry.task == Task::Stop
            && !entry.flags.runnable()
            && entry.rsc.is_some_and(|r| self.model.rscs[r].blocked())
    }

    pub(super) fn explain_held(&mut self, first: ActIx, then: ActIx) {
        let (Some(above), Some(below)) = (self.table.acts[first].rsc, self.table.acts[then].rsc)
        else {
            return;
        };
        let node = self.table.acts[then].node;
        let above = self.model.rscs[above].id;
        let text = format!("stays up: {above} above it is blocked");
        self.model.because(below, node, "blocked", text).by(above);
    }

    /// Applies a meaning to an action that belongs to no resource.
    pub(super) fn plain(&mut self, first: ActIx, then: ActIx, meaning: Meaning) -> Changed {
        let flags = self.table.flags(then);
        let mut changed = Changed::default();
        match meaning.link {
            Link::FIRST_IMPLIES_THEN if !meaning.seen.optional() && flags.optional() => {
                self.table.clear(then, Flag::OPTIONAL);
                changed.then = true;
            }
            Link::COUNTED if meaning.seen.runnable() => {
                self.table.acts[then].found += 1;
                if self.table.acts[then].found >= self.table.acts[then].enough {
                    self.table.set(then, Flag::RUNNABLE);
                }
            }
            Link::BLOCKS if !meaning.seen.runnable() && flags.runnable() => {
                self.table.clear(then, Flag::RUNNABLE);
                changed.then = true;
            }
            Link::THEN_IMPLIES_FIRST
                if !meaning.seen.optional() && self.table.flags(first).optional() =>
            {
                self.table.clear(first, Flag::OPTIONAL);
                changed.first = true;
            }
            _ => {}
        }
        changed
    }

    /// Applies a meaning to two actions as for primitives.
    pub(crate) fn basic(&mut self, first: ActIx, then: ActIx, meaning: Meaning) -> Changed {
        let (first_old, then_old) = (self.table.flags(first), self.table.flags(then));
        let seen = meaning.seen;
        match meaning.link {
            Link::ASYMMETRIC => self.asymmetric(first, then),
            // A migration needs no stop of the resource above.
            Link::THEN_IMPLIES_FIRST if !then_old.migratable() => {
                if self.model.follows(Rule::StopsEndMigrations) {
                    // This holds even for the stop of an instance on another node.
                    if !then_old.optional() {
                        self.table.clear(first, Flag::MIGRATABLE);
                    }
                } else if !seen.optional() {
                    self.table.clear(first, Flag::OPTIONAL);
                    self.table.clear(first, Flag::MIGRATABLE);
                }
            }
            Link::PROMOTED_THEN_IMPLIES_FIRST => {
                let promoted = self.table.acts[then].rsc.map(|r| self.model.role(r));
                if promoted == Some(Role::Promoted) && !then_old.optional() {
                    self.table.clear(first, Flag::OPTIONAL);
                    if !then_old.migratable() {
                        self.table.clear(first, Flag::MIGRATABLE);
                    }
                }
            }
            Link::MIGRATION => {
                if !(then_old.migratable() && then_old.runnable()) {
                    self.table.clear(first, Flag::RUNNABLE);
                }
                if !then_old.optional() {
                    self.table.clear(first, Flag::OPTIONAL);
                }
            }
            Link::ELSE_THEN if !first_old.runnable() => {
                self.table.clear(then, Flag::MIGRATABLE);
                self.table.clear(then, Flag::PSEUDO);
            }
            Link::BLOCKS if !seen.runnable() => {
                if then_old.runnable() {
                    self.table.clear(then, Flag::RUNNABLE);
                    self.table.clear(then, Flag::MIGRATABLE);
                }
                self.explain_blocked(first, then);
            }
            Link::FIRST_IMPLIES_THEN
                if then_old.optional() && !seen.optional() && !first_old.migratable() =>
            {
                self.table.clear(then, Flag::OPTIONAL);
            }
            Link::RESTART => self.restart(first, then),
            _ => {}
        }
        self.table.note_cause(first, first_old, then);
        self.table.note_cause(then, then_old, first);
        Changed {
            first: self.table.flags(first) != first_old,
            then: self.table.flags(then) != then_old,
        }
    }

    fn explain_blocked(&mut self, first: ActIx, then: ActIx) {
        let Some(blockers) = &mut self.blockers else { return };
        if blockers.impossible.get(then).copied().unwrap_or(false) {
            return;
        }
        let (Some(a), Some(b)) = (self.table.acts[first].rsc, self.table.acts[then].rsc) else {
            return;
        };
        if a == b || self.model.is_inside(b, a) || !self.model.rscs[b].children.is_empty() {
            return;
        }
        let verb = self.table.acts[first].task.operation().word();
        let node = self.table.acts[then].node;
        if !blockers.recorded.insert((b, a, node, verb)) {
            return;
        }
        let other = self.model.rscs[a].id;
        let text = format!("waits for {verb} of {other}, which is not going to happen");
        self.model.because(b, node, "order", text).by(other);
    }

    fn asymmetric(&mut self, first: ActIx, then: ActIx) {
        let Some(r) = self.table.acts[then].rsc else { return };
        if self.table.flags(first).runnable() {
            return;
        }
        if self.table.flags(then).optional() {
            let role = self.model.role(r);
            let task = self.table.acts[then].task;
            let only_here = self
                .model
                .location(r, true)
                .is_some_and(|n| self.table.acts[then].node.is_none_or(|t| t == n));
            let settled = (role == Role::Stopped && task == Task::Stop)
                || (role >= Role::Started && task == Task::Start && only_here);
            if settled {
                return;
            }
        }
        self.table.clear(then, Flag::OPTIONAL);
        self.table.clear(then, Flag::RUNNABLE);
        self.explain_blocked(first, then);
    }

    /// Applies `RESTART` to a stop (`first`) and the start of the same resource, or an action of
    /// the one below (`then`).
    fn restart(&mut self, first: ActIx, then: ActIx) {
        let then_flags = self.table.flags(then);
        let (a, b) = (self.table.acts[first].rsc, self.table.acts[then].rsc);
        let again = !then_flags.optional();
        let gone = !then_flags.runnable() && a == b && b.is_some_and(|r| self.model.movable(r));
        if !again && !gone {
            return;
        }
        if self.table.flags(first).runnable() || again {
            self.table.clear(first, Flag::OPTIONAL);
        }
        if !then_flags.migratable() {
            self.table.clear(first, Flag::MIGRATABLE);
        }
        let first_flags = self.table.flags(first);
        if !first_flags.optional() && !first_flags.runnable() {
            self.table.clear(then, Flag::RUNNABLE);
        }
    }
}
