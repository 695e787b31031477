//! Live migration: moves a resource without a stop, as long as the resources it depends on stay up.
//!
//! The two halves exist in addition to the stop and the start. If one of these can no longer be
//! part of a migration (`spread` finds out), the halves become impossible and the start becomes a
//! real one again.

use crate::plan::model::{Model, NodeIx, RscIx};
use crate::plan::table::actions::{Flag, Table, Task};
use crate::plan::table::link::Link;
use crate::plan::table::places;

/// Returns whether the resource can move without a stop.
pub(crate) fn possible(model: &Model<'_>, r: RscIx) -> bool {
    let rsc = &model.rscs[r];
    let clean = |n: NodeIx| !model.unclean(n);
    rsc.meta.allow_migrate
        && (model.predicts() || can_be_traced(model, r))
        && model.movable(r)
        && !rsc.active.iter().any(|a| a.failed)
        && !rsc.now.start_pending
        && !rsc.now.no_migration
        && places::current_node(model, r).is_some_and(clean)
        && rsc.assigned.is_some_and(clean)
}

/// Returns whether our histories can show the migration of an instance. They cannot if it has
/// roles, or if another instance uses the same history on the target.
fn can_be_traced(model: &Model<'_>, r: RscIx) -> bool {
    let rsc = &model.rscs[r];
    let (Some(clone), Some(to)) = (rsc.clone, rsc.assigned) else { return true };
    let there =
        |i: &RscIx| model.places(*i).contains(&to) || model.rscs[*i].now.dangling.contains(&to);
    let mut others = model.instances.get(rsc.id).into_iter().flatten().filter(|i| **i != r);
    !model.rscs[clone].promotable() && (model.unique(r) || !others.any(there))
}

/// Makes the two halves of a migration.
pub(crate) fn create(
    model: &mut Model<'_>,
    table: &mut Table,
    r: RscIx,
    (from, to): (NodeIx, NodeIx),
) {
    let start = table.make(model, r, Task::Start, Some(to), true);
    let stop = table.make(model, r, Task::Stop, Some(from), true);
    let half_way = model.rscs[r].now.partial.is_some();
    let out = (!half_way).then(|| table.make(model, r, Task::MigrateTo, Some(from), true));
    let into = table.make(model, r, Task::MigrateFrom, Some(to), true);
    for act in [start, stop, into].into_iter().chain(out) {
        table.set(act, Flag::MIGRATABLE);
    }
    table.set(start, Flag::PSEUDO);
    let needs = table.acts[start].needs;
    table.acts[out.unwrap_or(into)].needs = needs;
    let halves = Link::ORDERED | Link::MIGRATION;
    let first = if half_way { Task::MigrateFrom } else { Task::MigrateTo };
    table.sequence(model, (r, Task::Monitor), (r, first), Link::ORDERED);
    if !half_way {
        table.sequence(model, (r, Task::MigrateTo), (r, Task::MigrateFrom), halves);
    }
    table.sequence(model, (r, Task::MigrateFrom), (r, Task::Stop), halves);
    table.sequence(model, (r, Task::MigrateFrom), (r, Task::Start), halves | Link::ELSE_THEN);
}
