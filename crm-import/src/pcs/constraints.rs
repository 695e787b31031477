//! Converts constraints. The new layout has them as sentences with quoted names.

use super::sets::{self, split};
use crate::input::{Item, Mapped, words};
use crate::output::constraint::{Constraint, Relation};
use crate::output::text::{Pairs, remove};
use crate::output::{Output, rule};

const UNKNOWN: &str = "this is not a constraint as pcs prints it";

pub(super) fn relation(heading: &str) -> Option<Relation> {
    match heading.strip_suffix(" Constraints")?.trim_end_matches(" Set") {
        "Location" => Some(Relation::Location),
        "Colocation" => Some(Relation::Colocation),
        "Order" | "Ordering" => Some(Relation::Order),
        "Ticket" => Some(Relation::Ticket),
        _ => None,
    }
}

pub(super) fn convert(item: &Item, relation: Relation, out: &mut Output) {
    let constraint = match (item.key.as_str(), item.value.as_str()) {
        ("Resource" | "Resource pattern", _) => return locations(item, item, out),
        ("Resource Sets", _) => {
            for entry in &item.children {
                write(entry, Ok(sets_in_a_line(&entry.value)), relation, out);
            }
            return;
        }
        ("Set Constraint", _) => Ok(sets_below(item)),
        ("", text) => plain(text, relation),
        _ => return,
    };
    write(item, constraint, relation, out);
}

/// Adds the options and rules below the item, and writes the constraint.
fn write(item: &Item, constraint: Mapped<Constraint>, relation: Relation, out: &mut Output) {
    item.settle(constraint.and_then(|mut constraint| {
        if item.find("Lifetime").is_some() {
            return Err("a constraint has no lifetime in crm text; use a rule with a date".into());
        }
        constraint.options.extend(sets::pairs_below(item));
        for entry in item.children.iter().chain(item.inside("Rules")).filter(|c| c.key == "Rule") {
            constraint
                .rules
                .push(rule::rule(&mut split(&entry.value).1, &sets::expression(entry)?)?);
        }
        constraint.write(relation, out)
    }));
}

/// Splits off the notes at the end of a line: `(score:100) (non-symmetrical) (Options: a=b)`.
fn notes(mut text: &str) -> (&str, Pairs) {
    let mut options = Pairs::new();
    while let Some((before, note)) = text.strip_suffix(')').and_then(|t| t.rsplit_once(" (")) {
        match note.split_once([':', '=']) {
            Some(("Options", pairs)) => options.extend(split(pairs).1),
            Some((name, value)) => options.push((name.into(), value.trim().into())),
            None if note == "non-symmetrical" => {
                options.push(("symmetrical".into(), "false".into()));
            }
            None if is_kind(note) => options.push(("kind".into(), note.into())),
            None => options.push(("score".into(), note.into())),
        }
        text = before.trim_end();
    }
    (text, options)
}

fn is_kind(note: &str) -> bool {
    matches!(note, "Mandatory" | "Optional" | "Serialize")
}

/// Writes the locations below `Resource: NAME` in the old layout.
fn locations(resource: &Item, parent: &Item, out: &mut Output) {
    for item in &parent.children {
        let (name, options) = notes(&item.value);
        let mut constraint = Constraint { options, ..Constraint::default() };
        match item.key.as_str() {
            "Enabled on" | "Disabled on" if name.is_empty() => {
                locations(resource, item, out);
                continue;
            }
            "Enabled on" | "Disabled on" | "Node" if !item.value.contains("score:") => {
                item.skip("the line does not show the score");
                continue;
            }
            "Enabled on" | "Disabled on" | "Node" => constraint.set("node", name),
            "Constraint" => constraint.set("id", name),
            _ => continue,
        }
        if resource.key == "Resource" {
            constraint.resources.push((resource.value.clone(), None));
        } else {
            constraint.set("rsc-pattern", &resource.value);
        }
        write(item, Ok(constraint), Relation::Location, out);
    }
}

fn plain(text: &str, relation: Relation) -> Mapped<Constraint> {
    let (text, options) = notes(text);
    let mut constraint = Constraint { options, ..Constraint::default() };
    let words = words::split(&text.replace("resource '", "'"), &[]);
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    match (relation, words.as_slice()) {
        (Relation::Location, _) => location(&words, &mut constraint)?,
        (Relation::Ticket, [resource @ .., "depends", "on", "ticket", ticket]) => {
            constraint.resources.push(member(resource)?);
            constraint.set("ticket", ticket);
        }
        (Relation::Ticket, _) => {
            let (resource, options) = split(text);
            constraint.resources.push(member(&resource)?);
            constraint.options.extend(options);
        }
        (Relation::Colocation | Relation::Order, _) => {
            let joint = if relation == Relation::Order { "then" } else { "with" };
            let mut sides = words.splitn(2, |word| *word == joint);
            for role in ["rsc-role", "with-rsc-role"] {
                let (name, detail) = member(sides.next().ok_or(UNKNOWN)?)?;
                let detail = remove(&mut constraint.options, role).or(detail);
                constraint.resources.push((name, detail));
            }
        }
    }
    Ok(constraint)
}

/// Reads `[ROLE|ACTION] NAME`.
fn member(words: &[impl ToString]) -> Mapped<(String, Option<String>)> {
    match words {
        [name] => Ok((name.to_string(), None)),
        [detail, name] => Ok((name.to_string(), Some(detail.to_string()))),
        _ => Err(UNKNOWN.into()),
    }
}

fn location(mut words: &[&str], constraint: &mut Constraint) -> Mapped {
    if let [subject @ .., verb @ ("prefers" | "avoids"), "node", node, "with", "score", score] =
        words
    {
        constraint.set("node", node);
        constraint.set("score", &format!("{}{score}", if *verb == "avoids" { "-" } else { "" }));
        words = subject;
    }
    let role = if let [role @ .., "resource", "pattern", pattern] = words {
        constraint.set("rsc-pattern", pattern);
        role.first().map(|role| (*role).to_owned())
    } else {
        let (name, role) = member(words)?;
        constraint.resources.push((name, None));
        role
    };
    constraint.options.extend(role.map(|role| ("role".into(), role)));
    Ok(())
}

/// Reads `set A B OPTIONS (id:SET) set C D (id:SET) setoptions OPTIONS (id:ID)`.
fn sets_in_a_line(text: &str) -> Constraint {
    let (text, mut options) = notes(text);
    let (sets, tail) = text.split_once(" setoptions").unwrap_or((text, ""));
    options.extend(split(tail).1);
    // Without `setoptions`, the id of the last set is right before the id of the constraint.
    options.dedup_by(|later, first| later.0 == first.0);
    let sets = sets.strip_prefix("set ").unwrap_or_default().split(" set ").map(split).collect();
    Constraint { sets, options, ..Constraint::default() }
}

fn sets_below(item: &Item) -> Constraint {
    let mut constraint = Constraint::default();
    if !item.value.is_empty() {
        constraint.set("id", &item.value);
    }
    for set in item.all("Resource Set") {
        let names = words::split(&set.get("Resources").unwrap_or_default().replace(',', " "), &[]);
        constraint.sets.push((names, sets::pairs_below(set)));
    }
    let names = || constraint.sets.iter().map(|(names, _)| names);
    if names().all(|names| names.is_sorted()) && names().any(|names| names.len() > 1) {
        constraint.comment = Some("Check the order in the sets. Some versions of pcs sort them.");
    }
    constraint
}
