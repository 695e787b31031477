//! The summary of a plan: one line for each change.

use crate::plan::model::{Model, RscIx, role_word};
use crate::plan::table::actions::{ActIx, Table, Task, needed as needed_of};
use crate::plan::table::places::current_node;
use crm_core::cib::Role;

/// Returns the lines, in resource order.
pub(crate) fn lines(model: &Model<'_>, table: &Table) -> Vec<String> {
    if model.predicts() {
        return crate::plan::pacemaker::exact_summary::lines(model, table);
    }
    (0..model.rscs.len()).filter_map(|r| line(model, table, r)).collect()
}

fn line(model: &Model<'_>, table: &Table, r: RscIx) -> Option<String> {
    let needed = |task: Task| needed_of(table, r, task);
    let (starts, stops) = (needed(Task::Start), needed(Task::Stop));
    let (promotes, demotes) = (needed(Task::Promote), needed(Task::Demote));
    let all = [&starts, &stops, &promotes, &demotes];
    if all.iter().all(|a| a.is_empty()) {
        let node = table.acts[*needed(Task::Reload).first()?].node?;
        return Some(format!("* Reload {} ( {} )", model.label(r), model.nodes[node].name));
    }
    let runnable = |acts: &[ActIx]| acts.iter().all(|a| table.flags(*a).runnable());
    let blocked = if all.iter().all(|a| runnable(a)) { "" } else { " blocked" };
    let rsc = &model.rscs[r];
    let label = model.label(r);
    let at = |n: usize| model.nodes[n].name;
    let role = |role: Role| {
        if role == Role::Started { String::new() } else { format!("{} ", role_word(role)) }
    };
    let now = rsc.active.first();
    let next = rsc.next_role;
    let failed = rsc.active.iter().any(|a| a.failed);
    let goes_up = !starts.is_empty() && runnable(&starts);
    let halves = table.all(r, Task::MigrateFrom);
    if let (Some(from), Some(to)) = (current_node(model, r), rsc.assigned)
        && halves.iter().any(|half| table.flags(*half).runnable())
    {
        return Some(format!("* Migrate {label} ( {} -> {} ){blocked}", at(from), at(to)));
    }
    let text = match (now, rsc.assigned) {
        (None, Some(to)) => format!("Start {label} ( {}{} )", role(next), at(to)),
        (Some(now), None) => format!("Stop {label} ( {}{} )", role(now.role), at(now.node)),
        (Some(now), Some(to)) if !stops.is_empty() && !goes_up && !starts.is_empty() => {
            let _ = to;
            format!("Stop {label} ( {}{} )", role(now.role), at(now.node))
        }
        (Some(now), Some(to)) if now.node != to => {
            let change = if now.role == next {
                format!("{}{} -> {}", role(next), at(now.node), at(to))
            } else {
                format!(
                    "{} {} -> {} {}",
                    role_word(now.role),
                    at(now.node),
                    role_word(next),
                    at(to)
                )
            };
            format!("Move {label} ( {change} )")
        }
        (Some(now), Some(to)) if !stops.is_empty() => {
            let verb = if failed { "Recover" } else { "Restart" };
            if now.role == next {
                format!("{verb} {label} ( {}{} )", role(next), at(to))
            } else {
                format!(
                    "{verb} {label} ( {} -> {} {} )",
                    role_word(now.role),
                    role_word(next),
                    at(to)
                )
            }
        }
        (Some(now), Some(to)) => {
            let verb = if now.role < next { "Promote" } else { "Demote" };
            let verb = if now.role == next { "Re-promote" } else { verb };
            format!("{verb} {label} ( {} -> {} {} )", role_word(now.role), role_word(next), at(to))
        }
        (None, None) => return None,
    };
    Some(format!("* {text}{blocked}"))
}
