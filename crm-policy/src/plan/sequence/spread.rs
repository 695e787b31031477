//! Passes "needed", "impossible" and "migratable" along the edges until nothing changes.
//!
//! Flags of actions are only ever removed, so this ends. Counting points are the exception: they
//! are recounted each time, from inputs that only lose flags. The flags of a collection's action
//! come from its members' actions. If the other end of the edge has a node, only the actions on
//! that node count.

use super::collective;
use super::meanings::{Blockers, Changed, Meaning, Spread};
use crate::plan::model::Model;
use crate::plan::table::actions::{ActIx, Edge, EdgeIx, Flag, Flags, Of, Stage, Table, Task};
use crate::plan::table::link::Link;
use std::collections::{BTreeSet, VecDeque};

/// Blocks the resources that must run with one whose action is impossible from the start.
pub(crate) fn block(model: &mut Model<'_>, table: &mut Table) {
    let queued = vec![true; table.acts.len()];
    let mut spread = Spread { model, table, queue: VecDeque::new(), queued, blockers: None };
    for act in 0..spread.table.acts.len() {
        collective::block_dependents(&mut spread, act);
    }
}

/// Passes the flags on until nothing changes.
pub(crate) fn settle(model: &mut Model<'_>, table: &mut Table) {
    let count = table.acts.len();
    let impossible: Vec<bool> = (0..count).map(|a| !table.flags(a).runnable()).collect();
    let queue = (0..count).rev().collect();
    let mut spread = Spread { model, table, queue, queued: vec![true; count], blockers: None };
    spread.run();
    if (0..count).any(|a| !impossible[a] && !spread.table.flags(a).runnable()) {
        // It is chance which of several blockers was found first. Now that nothing changes any
        // more, all of them are found.
        spread.blockers = Some(Blockers { recorded: BTreeSet::new(), impossible });
        spread.queue = (0..spread.table.acts.len()).collect();
        spread.queued = vec![true; spread.table.acts.len()];
        spread.run();
    }
}

impl Spread<'_, '_> {
    fn run(&mut self) {
        while let Some(act) = self.queue.pop_front() {
            self.queued[act] = false;
            self.update(act);
        }
    }

    fn node_of(&self, act: ActIx) -> Option<usize> {
        let entry = &self.table.acts[act];
        match entry.rsc {
            Some(r) if entry.task == Task::Start && self.is_group(r) => {
                self.model.location(r, false)
            }
            _ => entry.node,
        }
    }

    /// Applies all edges into an action.
    fn update(&mut self, then: ActIx) {
        let old = self.table.flags(then);
        let counts = old.has(Flag::COUNTS);
        if counts {
            self.table.acts[then].found = 0;
            self.table.clear(then, Flag::RUNNABLE);
        }
        let mut changed_then = false;
        let mut at = 0;
        // Edges added during the loop are at the end, so they are applied too.
        while let Some(edge) = self.table.acts[then].before.get(at).copied() {
            at += 1;
            let changed = self.edge(edge);
            changed_then |= changed.then;
        }
        if changed_then {
            // A collection's action may have become impossible with those of its members.
            collective::flags_for(self, then, None);
        }
        let now = self.table.flags(then);
        if counts {
            changed_then = now != old;
        }
        if changed_then {
            if old.runnable() && !now.runnable() {
                collective::block_dependents(self, then);
            }
            self.again_with_followers(then);
        }
    }

    fn edge(&mut self, edge: EdgeIx) -> Changed {
        let Edge { first, then, link, .. } = self.table.edges[edge];
        if link.is_none() {
            return Changed::default();
        }
        let (first_node, then_node) = (self.node_of(first), self.node_of(then));
        if link.any(Link::SAME_NODE)
            && first_node.is_some()
            && then_node.is_some()
            && first_node != then_node
        {
            self.table.edges[edge].link = Link::NONE;
            return Changed::default();
        }
        if link.any(Link::CANCELS)
            && self.table.acts[first].rsc.is_some()
            && !self.table.flags(then).optional()
        {
            self.table.set(first, Flag::OPTIONAL);
        }
        let real = self.completed(first, then);
        if real != first {
            if self.table.bind(real, then, link) {
                return Changed { first: false, then: true };
            }
            return Changed::default();
        }
        let seen = collective::flags_for(self, first, then_node);
        let then_seen = collective::flags_for(self, then, first_node);
        let changed = self.apply(edge, first, seen, then, then_seen);
        if changed.first {
            self.again_with_followers(first);
        }
        changed
    }

    /// Returns the action that `then` waits for: for a collection's action, its completion.
    fn completed(&self, first: ActIx, then: ActIx) -> ActIx {
        let (Some(a), Some(b)) = (self.table.acts[first].rsc, self.table.acts[then].rsc) else {
            return first;
        };
        if a == b || self.model.is_inside(b, a) || self.model.rscs[a].children.is_empty() {
            return first;
        }
        if self.model.rscs[a].bundle.as_ref().is_some_and(|b| b.told) {
            // The clone inside a bundle sends the notifications. The bundle itself has no point for
            // their end, so its own action is used.
            return first;
        }
        let entry = &self.table.acts[first];
        let Some(done) = entry.task.completion().filter(|_| entry.interval_ms == 0) else {
            return first;
        };
        let told = Of::about(done)
            .filter(|_| self.model.rscs[a].clone_info().is_some())
            .and_then(|of| self.table.find(a, Task::Notify(Stage::PostDone, of), None));
        told.or_else(|| self.table.find(a, done, None)).unwrap_or(first)
    }

    /// Applies all meanings of an edge.
    fn apply(
        &mut self,
        edge: EdgeIx,
        first: ActIx,
        seen: Flags,
        then: ActIx,
        then_seen: Flags,
    ) -> Changed {
        let mut changed = Changed::default();
        let mut link = self.table.edges[edge].link;
        let mut node = self.table.acts[then].node;
        if link.any(Link::FIRST_IMPLIES_THEN_THERE) {
            link = link.without(Link::FIRST_IMPLIES_THEN_THERE) | Link::FIRST_IMPLIES_THEN;
            node = self.table.acts[first].node;
        }
        let then_rsc = self.table.acts[then].rsc;
        let meanings = [
            Link::FIRST_IMPLIES_THEN,
            Link::RESTART,
            Link::THEN_IMPLIES_FIRST,
            Link::PROMOTED_THEN_IMPLIES_FIRST,
            Link::COUNTED,
            Link::NESTED_PROBE,
            Link::BLOCKS,
            Link::MIGRATION,
            Link::ELSE_THEN,
            Link::ASYMMETRIC,
        ];
        for one in meanings.into_iter().filter(|m| link.any(*m)) {
            let flags = if one == Link::THEN_IMPLIES_FIRST { then_seen } else { seen };
            let meaning = Meaning { link: one, seen: flags, node };
            let holder =
                if one == Link::THEN_IMPLIES_FIRST { self.table.acts[first].rsc } else { then_rsc };
            changed = changed.or(match holder {
                Some(r) => collective::update(self, r, (first, then), meaning),
                None => self.plain(first, then, meaning),
            });
        }
        if self.table.flags(first).runnable() && link.any(Link::SHOWS_THEN) && !seen.optional() {
            self.table.set(then, Flag::ALWAYS);
        }
        if link.any(Link::SHOWS_FIRST) && !then_seen.optional() {
            self.table.set(first, Flag::ALWAYS);
        }
        let binds = Link::FIRST_IMPLIES_THEN | Link::THEN_IMPLIES_FIRST | Link::RESTART;
        if link.any(binds) && self.held(first) && self.table.flags(then).runnable() {
            // A resource that cannot be stopped keeps the resources below it running.
            self.table.clear(then, Flag::RUNNABLE);
            self.explain_held(first, then);
            changed.then = true;
        }
        changed
    }
}
