//! Lays out the summary of a plan as `crm_simulate` does: in columns, with the causes.

use crm_core::status::split_key;
use crm_policy::simulate::Run;
use std::collections::BTreeSet;

pub(super) fn columns(run: &Run) -> String {
    let plan = &run.plan;
    let nowhere = plan.placements.iter().filter(|p| p.node.is_none());
    let nowhere: BTreeSet<_> =
        nowhere.map(|p| (&*p.instance.resource, p.instance.number)).collect();
    let reasons: BTreeSet<_> = plan.reasons.iter().map(|r| (&*r.resource, &*r.code)).collect();
    let cause = |verb: &str, name: &str| {
        let (id, number) = split_key(name);
        let has = |code| reasons.contains(&(id, code));
        let of = |op| run.causes.get(&(name.to_owned(), op)).map(String::as_str);
        match verb {
            "Stop" if nowhere.contains(&(id, number.unwrap_or(0))) => Some("node availability"),
            "Stop" | "Start" | "Promote" if has("no-quorum") => Some("no quorum"),
            "Restart" if has("changed") => Some("resource definition change"),
            "Stop" => of("start").or_else(|| of("stop")),
            "Start" | "Restart" => of("start"),
            "Move" | "Recover" => of("stop"),
            "Promote" => of("promote"),
            "Demote" => of("demote"),
            _ => None,
        }
    };
    // As there, a column grows with the longest entry so far.
    let (mut out, mut names, mut places) = (String::new(), 5, 5);
    for line in &plan.summary {
        let Some((verb, name, place, note)) = parts(line) else {
            out += &format!("  {line}\n");
            continue;
        };
        names = if name.len() > names { name.len() + 2 } else { names };
        places = places.max(place.len());
        let note = match (cause(verb, name), note) {
            (Some(cause), "") => format!("  due to {cause}"),
            (Some(cause), "blocked") => format!("  due to {cause} (blocked)"),
            (_, "") => String::new(),
            (_, note) => format!("  {note}"),
        };
        out += &format!("  * {verb:<8}   {name:<names$}   ( {place:>places$} ){note}\n");
    }
    out
}

/// Splits `* VERB NAME ( PLACE ) NOTE`.
fn parts(line: &str) -> Option<(&str, &str, &str, &str)> {
    let (verb, rest) = line.trim_start().strip_prefix("* ")?.split_once(' ')?;
    let (name, rest) = rest.split_once(" ( ")?;
    let (place, note) = rest.split_once(" )")?;
    Some((verb, name.trim(), place.trim(), note.trim()))
}
