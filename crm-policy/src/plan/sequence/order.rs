//! Orders between actions: which action comes before which, and what one implies for the other.
//! Every phase that orders something uses this interface:
//!
//! - `table.order(model, first, then, link)` records an order between two ends: existing actions
//!   ([`End::Act`]), or the actions of a resource with a task ([`End::Op`]), which may be made
//!   later. Orders stay in a list in the order of their creation: those of the configuration, then
//!   those that resources bring with them, then those of later phases. `expand` turns them into
//!   edges when all actions are made.
//! - `table.bind(first, then, link)` makes an edge between two actions at once.
//!
//! A [`Link`] is a set of meanings; `Link::ORDERED` alone only orders two actions that both happen.
//! `spread` applies the meanings. An order whose `first` belongs to a collection waits until that
//! is complete (start → running, stop → stopped, …). `spread` takes care of this, so use the plain
//! task here.

use crate::plan::act::actions::{ActIx, Flag, Table, Task};
use crate::plan::model::{Model, RscIx};
use crm_core::cib::Role;
use std::ops::BitOr;

/// What an order means for its two actions, `first` and `then`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Link(u32);

impl Link {
    pub(crate) const NONE: Self = Self(0);
    /// `first` ends before `then` begins, when both happen.
    pub(crate) const ORDERED: Self = Self(1);
    /// Applies only when `first` is not part of a live migration.
    pub(crate) const UNLESS_FIRST_MIGRATES: Self = Self(1 << 1);
    /// Stop and start of one resource, or of it and the one below it: if `then` is needed or
    /// impossible, the stop is needed.
    pub(crate) const RESTART: Self = Self(1 << 2);
    /// Applies only when both are on the same node.
    pub(crate) const SAME_NODE: Self = Self(1 << 3);
    /// `then` needed ⇒ `first` needed.
    pub(crate) const THEN_IMPLIES_FIRST: Self = Self(1 << 4);
    /// `first` needed ⇒ `then` needed.
    pub(crate) const FIRST_IMPLIES_THEN: Self = Self(1 << 5);
    /// `then` needed and its resource promoted ⇒ `first` needed.
    pub(crate) const PROMOTED_THEN_IMPLIES_FIRST: Self = Self(1 << 6);
    /// `first` needed ⇒ `then` needed, on the node of `first`.
    pub(crate) const FIRST_IMPLIES_THEN_THERE: Self = Self(1 << 7);
    /// `first` impossible ⇒ `then` impossible.
    pub(crate) const BLOCKS: Self = Self(1 << 8);
    /// `first` needed ⇒ `then` is in the graph, even if it is not needed.
    pub(crate) const SHOWS_THEN: Self = Self(1 << 9);
    /// `then` needed ⇒ `first` is in the graph, even if it is not needed.
    pub(crate) const SHOWS_FIRST: Self = Self(1 << 10);
    /// Applies only when `first` is needed and both are on the same node (resources that must be
    /// apart).
    pub(crate) const APART: Self = Self(1 << 11);
    /// Applies only when `first` is needed and its node is that of `then`, or the one `then`
    /// migrates to (capacity that becomes free).
    pub(crate) const FREED: Self = Self(1 << 12);
    /// Made by the cluster: also valid between a resource on a guest node and the guest itself.
    pub(crate) const GUEST: Self = Self(1 << 13);
    /// `then` needed ⇒ `first` not needed.
    pub(crate) const CANCELS: Self = Self(1 << 14);
    /// `first` impossible ⇒ `then` impossible, unless the state that `then` leads to is already
    /// reached.
    pub(crate) const ASYMMETRIC: Self = Self(1 << 15);
    /// The two never run at the same time.
    pub(crate) const SERIALIZE: Self = Self(1 << 16);
    /// `first` is one of the inputs that `then` counts.
    pub(crate) const COUNTED: Self = Self(1 << 17);
    /// `then` not migratable or impossible ⇒ `first` impossible; `then` needed ⇒ `first` needed.
    pub(crate) const MIGRATION: Self = Self(1 << 18);
    /// `first` impossible ⇒ `then` is a real action, not part of a migration.
    pub(crate) const ELSE_THEN: Self = Self(1 << 19);
    /// As [`Self::BLOCKS`], unless the resource of `first` is active (probes on guest nodes).
    pub(crate) const NESTED_PROBE: Self = Self(1 << 20);

    pub(crate) const fn any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Returns whether the two share a meaning. `SERIALIZE` counts as `ORDERED`.
    pub(crate) const fn resembles(self, other: Self) -> bool {
        let serial = Self::ORDERED.0 | Self::SERIALIZE.0;
        self.any(other) || (self.0 & serial != 0 && other.0 & serial != 0)
    }

    pub(crate) const fn is_none(self) -> bool {
        self.0 == 0
    }

    pub(crate) const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns whether it only orders actions in the graph. An impossible `first` is then left out.
    pub(crate) const fn only_orders(self) -> bool {
        self.without(Self(Self::ORDERED.0 | Self::SHOWS_THEN.0 | Self::SHOWS_FIRST.0)).is_none()
    }
}

impl BitOr for Link {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// An end of an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// This action.
    Act(ActIx),
    /// All actions that the resource will have with this task.
    Op(RscIx, Task),
}

/// An order that is not yet bound to actions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ordering {
    pub(crate) first: End,
    pub(crate) then: End,
    pub(crate) link: Link,
}

impl Table {
    /// Records an order.
    pub(crate) fn order(&mut self, model: &Model<'_>, first: End, then: End, link: Link) {
        self.orders.push(Ordering { first, then, link });
        crate::plan::act::migrate::equivalents(model, self, first, then);
    }

    /// Records an order between actions of two resources.
    pub(crate) fn sequence(
        &mut self,
        model: &Model<'_>,
        (first, first_task): (RscIx, Task),
        (then, then_task): (RscIx, Task),
        link: Link,
    ) {
        self.order(model, End::Op(first, first_task), End::Op(then, then_task), link);
    }

    /// Returns the resource and the task of an end.
    pub(crate) fn end(&self, end: End) -> (Option<RscIx>, Task) {
        match end {
            End::Act(act) => (self.acts[act].rsc, self.acts[act].task),
            End::Op(rsc, task) => (Some(rsc), task),
        }
    }
}

/// Phase 11: turns orders into edges between actions. A missing `first` action is created as
/// optional, because the actions after it depend on whether it is possible.
pub(crate) fn expand(model: &mut Model<'_>, table: &mut Table) {
    for at in 0..table.orders.len() {
        let Ordering { first, then, link } = table.orders[at];
        let firsts = match first {
            End::Act(act) => vec![act],
            End::Op(rsc, task) => firsts(model, table, rsc, task),
        };
        let thens = match then {
            End::Act(act) => vec![act],
            End::Op(rsc, task) => table.all(rsc, task),
        };
        for f in firsts {
            for t in &thens {
                let aborts =
                    table.flags(f).has(Flag::DANGLING) && table.acts[f].rsc == table.acts[*t].rsc;
                let kept = if aborts { link.without(Link::FIRST_IMPLIES_THEN) } else { link };
                table.bind(f, *t, kept);
            }
        }
    }
}

fn firsts(model: &mut Model<'_>, table: &mut Table, rsc: RscIx, task: Task) -> Vec<ActIx> {
    let found = table.all(rsc, task);
    if !found.is_empty() {
        return found;
    }
    let idle = match model.role(rsc) {
        Role::Stopped => task == Task::Stop,
        Role::Unpromoted => task == Task::Demote,
        Role::Started | Role::Promoted => false,
    };
    // A reload that is not planned blocks nothing.
    if idle || task == Task::Reload {
        Vec::new()
    } else {
        vec![table.make(model, rsc, task, None, true)]
    }
}
