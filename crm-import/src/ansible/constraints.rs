//! Converts the role's constraints. A constraint with an unknown value is skipped as a whole.

use super::values::{exact_list, name_and_value, names, optional, required};
use crate::input::{Item, Mapped};
use crate::output::constraint::{Constraint, Relation};
use crate::output::text::Pairs;
use crate::output::{Output, rule};

fn options(item: &Item) -> Mapped<Pairs> {
    exact_list(item, "options")?.iter().map(name_and_value).collect()
}

pub(super) fn convert(item: &Item, relation: Relation, out: &mut Output) -> Mapped {
    let mut constraint = Constraint { options: options(item)?, ..Constraint::default() };
    for key in ["id", "node", "ticket"] {
        if let Some(value) = optional(item, key)? {
            constraint.set(key, value);
        }
    }
    for set in exact_list(item, "resource_sets")? {
        let members = names(set, "resource_ids")?.into_iter().map(str::to_owned).collect();
        constraint.sets.push((members, options(set)?));
    }
    let (keys, detail): (&[&str], _) = match relation {
        _ if !constraint.sets.is_empty() => (&[], ""),
        Relation::Location | Relation::Ticket => (&["resource"], "role"),
        Relation::Colocation => (&["resource_follower", "resource_leader"], "role"),
        Relation::Order => (&["resource_first", "resource_then"], "action"),
    };
    for key in keys {
        let resource = item.find(key).ok_or_else(|| format!("`{key}` is missing"))?;
        let mut detail = optional(resource, detail)?.map(str::to_owned);
        match relation {
            Relation::Location => {
                constraint.options.extend(detail.take().map(|r| ("role".into(), r)));
            }
            // pcs starts the second resource by default. The CIB would repeat the first action.
            Relation::Order => _ = detail.get_or_insert_with(|| "start".into()),
            Relation::Colocation | Relation::Ticket => {}
        }
        match optional(resource, "pattern")? {
            Some(pattern) => constraint.set("rsc-pattern", pattern),
            None => constraint.resources.push((required(resource, "id")?.into(), detail)),
        }
    }
    if relation == Relation::Location
        && let Some(text) = optional(item, "rule")?
    {
        constraint.rules.push(rule::rule(&mut constraint.options, &rule::expression(text)?)?);
    }
    constraint.write(relation, out)
}
