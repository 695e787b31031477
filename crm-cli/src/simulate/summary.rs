//! Lays out the summary of a plan as `crm_simulate` does: in columns, with the causes.

use crm_core::plan::Plan;
use std::collections::BTreeMap;

/// Pacemaker's words for our causes, by the verb of the line.
const CAUSES: [(&str, &str, &str); 2] =
    [("Stop", "no-quorum", "no quorum"), ("Restart", "changed", "resource definition change")];

pub(super) fn columns(plan: &Plan) -> String {
    let mut causes = BTreeMap::new();
    for nowhere in plan.placements.iter().filter(|p| p.node.is_none() && !p.now.is_empty()) {
        causes.insert(("Stop", nowhere.instance.resource.as_str()), "node availability");
    }
    for (verb, code, words) in CAUSES {
        causes.extend(
            plan.reasons
                .iter()
                .filter(|r| r.code == code)
                .map(|r| ((verb, r.resource.as_str()), words)),
        );
    }
    // As there, a column grows with the longest entry so far.
    let (mut out, mut names, mut places) = (String::new(), 5, 5);
    for line in &plan.summary {
        let Some((verb, name, place, note)) = parts(line) else {
            out += &format!("  {line}\n");
            continue;
        };
        names = if name.len() > names { name.len() + 2 } else { names };
        places = places.max(place.len());
        let note = match (causes.get(&(verb, name.split(':').next().unwrap_or(name))), note) {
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
