//! Orders between actions: which action comes before which, and what one implies for the other.
//! Every phase that orders something uses this interface:
//!
//! - `table.order(model, first, then, link)` records an order between two ends: existing actions
//!   ([`End::Act`]), or the actions of a resource with a task ([`End::Op`]), which may be made
//!   later. Orders stay in a list in the order of their creation: those of the configuration, then
//!   those that resources bring with them, then those of later phases. `sequence/edges.rs` turns
//!   them into edges when all actions are made.
//! - `table.bind(first, then, link)` makes an edge between two actions at once.
//!
//! A [`Link`] is a set of meanings; `Link::ORDERED` alone only orders two actions that both happen.
//! `spread` applies the meanings. An order whose `first` belongs to a collection waits until that
//! is complete (start → running, stop → stopped, …). `spread` takes care of this, so use the plain
//! task here.

use super::actions::{End, Ordering, Table, Task};
use super::link::Link;
use crate::plan::model::{Model, RscIx};

impl Table {
    /// Records an order.
    pub(crate) fn order(&mut self, model: &Model<'_>, first: End, then: End, link: Link) {
        self.orders.push(Ordering { first, then, link });
        equivalents(model, self, first, then);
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

/// Records an order between two resources for their migrations too.
pub(crate) fn equivalents(model: &Model<'_>, table: &mut Table, first: End, then: End) {
    let ((Some(a), first), (Some(b), then)) = (table.end(first), table.end(then)) else { return };
    if a == b || model.is_inside(a, b) || model.is_inside(b, a) {
        return;
    }
    let migrates = |r: RscIx| model.rscs[r].meta.allow_migrate;
    if !migrates(b) {
        return;
    }
    let plain =
        if migrates(a) { Link::ORDERED | Link::UNLESS_FIRST_MIGRATES } else { Link::ORDERED };
    match (first, then) {
        (Task::Start, Task::Start) => {
            if migrates(a) {
                table.sequence(model, (a, Task::MigrateFrom), (b, Task::MigrateTo), Link::ORDERED);
            }
            table.sequence(model, (a, Task::Start), (b, Task::MigrateTo), plain);
        }
        (Task::Stop, Task::Stop) => {
            // If `a` moves by a restart, it must have stopped before `b` leaves.
            table.sequence(model, (a, Task::Stop), (b, Task::MigrateTo), plain);
            if model.rscs[b].now.partial.is_some() {
                table.sequence(model, (a, Task::Stop), (b, Task::MigrateFrom), plain);
            }
        }
        (Task::Promote, Task::Start) => {
            table.sequence(model, (a, Task::Promote), (b, Task::MigrateTo), Link::ORDERED);
        }
        (Task::Demote, Task::Stop) => {
            table.sequence(model, (a, Task::Demote), (b, Task::MigrateTo), Link::ORDERED);
            if model.rscs[b].now.partial.is_some() {
                table.sequence(model, (a, Task::Demote), (b, Task::MigrateFrom), Link::ORDERED);
            }
        }
        _ => {}
    }
}
