//! Records which other action has made an action needed or impossible, for summaries.

use crate::plan::model::Model;
use crate::plan::table::actions::{Act, ActIx, Cause, Flag, Flags, Table};
use crate::plan::types::Causes;

impl Table {
    /// Records `by` as the cause if `act` has lost one of the flags `old`. The first cause stays.
    pub(crate) fn note_cause(&mut self, act: ActIx, old: Flags, by: ActIx) {
        let lost = |flag| old.has(flag) && !self.flags(act).has(flag);
        let cause = if self.acts[act].rsc == self.acts[by].rsc {
            return;
        } else if lost(Flag::RUNNABLE) {
            Cause::Impossible(by)
        } else if lost(Flag::OPTIONAL) {
            Cause::Needed(by)
        } else if lost(Flag::MIGRATABLE) {
            Cause::Unmigratable(by)
        } else {
            return;
        };
        let known = &mut self.acts[act].cause;
        // An impossible action is explained by what blocks it.
        if known.is_none() || matches!(cause, Cause::Impossible(_)) {
            *known = Some(cause);
        }
    }
}

/// Returns the causes of all actions that have one.
pub(crate) fn all(model: &Model<'_>, table: &Table) -> Causes {
    let name = |act: ActIx| match table.acts[act].rsc {
        Some(r) => format!("{} {}", model.label(r), table.acts[act].task.word()),
        None => table.acts[act].name.clone(),
    };
    let one = |act: &Act| {
        let text = match act.cause.filter(|_| act.interval_ms == 0)? {
            Cause::Needed(by) => format!("required {}", name(by)),
            Cause::Impossible(by) => format!("unrunnable {}", name(by)),
            Cause::Unmigratable(by) => format!("unmigrateable {}", name(by)),
            Cause::Colocated(with) => format!("colocation with {}", model.label(with)),
        };
        Some(((model.label(act.rsc?), act.task.word()), text))
    };
    table.acts.iter().filter_map(one).collect()
}
