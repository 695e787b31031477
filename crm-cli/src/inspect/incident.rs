//! `crm incident`: tells a failure and its recovery.

use crate::args::{Format, IncidentArgs};
use crate::clock::sortable;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::ui::table;
use crm_core::incident::Incident;
use crm_operations::incident::text::{headline, story};
use serde_json::json;

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &IncidentArgs) -> Result<(), Fail> {
    let (all, now_ms) = (shell.daemon.incidents()?, crm_host::wall_ms());
    let json = |incident: &Incident| {
        let mut value = json!(incident);
        value["headline"] = headline(incident, now_ms).into();
        value
    };
    let found = match (args.which.as_str(), args.output) {
        ("list", Format::Json) => return shell.json(&all.iter().rev().map(json).collect()),
        ("last", Format::Json) if all.is_empty() => return shell.json(&json!(null)),
        ("list" | "last", Format::Text) if all.is_empty() => {
            shell.ui.data("No incident is on record.");
            return Ok(());
        }
        ("list", Format::Text) => {
            let mut rows = vec![["INCIDENT", "BEGAN", "WHAT"].map(str::to_owned).to_vec()];
            rows.extend(all.iter().rev().map(|incident| {
                let number = incident.number.map_or_else(|| "-".to_owned(), |n| n.to_string());
                vec![number, sortable(incident.began_ms, &shell.zone), headline(incident, now_ms)]
            }));
            shell.ui.data(&table(&rows, ""));
            return Ok(());
        }
        ("last", _) => all.last(),
        (number, _) => number.parse().ok().and_then(|n| all.iter().find(|i| i.number == Some(n))),
    };
    let unknown =
        || Fail::with_remedy(format!("there is no incident `{}`", args.which), "crm incident list");
    let incident = found.ok_or_else(unknown)?;
    if args.output == Format::Json {
        return shell.json(&json(incident));
    }
    let text = story(incident, now_ms, &shell.zone);
    shell.ui.data(&text);
    Ok(())
}
