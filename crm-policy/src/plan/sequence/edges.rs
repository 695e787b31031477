//! Turns the recorded orders into edges between actions.

use crate::plan::model::{Model, RscIx};
use crate::plan::table::actions::{ActIx, End, Flag, Ordering, Table, Task};
use crate::plan::table::link::Link;
use crm_core::cib::Role;

/// Turns orders into edges between actions. A missing `first` action is created as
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
