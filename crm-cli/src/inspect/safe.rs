//! `crm safe`, and the question that other commands ask before they stop a service.

use crate::args::{Format, SafeArgs};
use crate::fail::Fail;
use crate::named::known_node;
use crate::question::warn;
use crate::shell::Shell;
use crate::status::patience::ask;
use crate::status::picture::Picture;
use crm_operations::safety::{Answer, Safety, Way};
use crm_proto::local::StatusReply;
use serde_json::{Value, json};

/// Version of the JSON layout. It increases when a field is removed or changes its meaning.
const LAYOUT: u32 = 1;

/// What would stop without a member.
#[derive(Debug, serde::Serialize)]
pub(crate) struct Row {
    member: String,
    stop: Answer,
    loss: Answer,
}

/// Returns a row for this member, or for all that are alive. `None` without a quorum.
pub(crate) fn rows(status: &StatusReply, only: Option<&str>) -> Option<Vec<Row>> {
    let picture = Picture::new(status);
    let safety = Safety::new(&picture)?;
    let row = |member: &str| Row {
        member: member.to_owned(),
        stop: safety.without(&[member], Way::Stop),
        loss: safety.without(&[member], Way::Loss),
    };
    Some(only.map_or_else(|| safety.members(), |one| vec![one]).into_iter().map(row).collect())
}

/// Returns the rows as text.
pub(crate) fn text(rows: &[Row]) -> String {
    let case = |member: &str, how: &str, answer: &Answer| {
        if answer.is_safe() {
            format!("{member} {how}: safe\n")
        } else {
            format!("{member} {how}: NOT SAFE, this stops {}\n", answer.words())
        }
    };
    let both =
        |row: &Row| [case(&row.member, "stops", &row.stop), case(&row.member, "fails", &row.loss)];
    rows.iter().flat_map(both).collect()
}

impl Row {
    /// Returns the member, and what its sudden loss would stop.
    pub(crate) fn loss(&self) -> (&str, &Answer) {
        (&self.member, &self.loss)
    }
}

/// Runs the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &SafeArgs) -> Result<(), Fail> {
    // The first question finds a daemon that hangs.
    ask(shell)?;
    let status = shell.daemon.confirmed_status()?;
    let only = args.node.as_deref();
    if let Some(node) = only.filter(|node| !status.state.is_witness(node)) {
        known_node(&status.state.cib, node)?;
    }
    let rows = rows(&status, only).ok_or_else(|| {
        Fail::with_remedy(
            format!("{} has no quorum, so it does not know what runs", status.me),
            "ask another node, or see `crm cluster status`",
        )
    })?;
    // Who names a node is about to stop it.
    let safe = rows.iter().all(|row| row.stop.is_safe() && (only.is_some() || row.loss.is_safe()));
    match args.output {
        Format::Text => shell.ui.data(&text(&rows)),
        Format::Json => {
            let members: Value = json!(rows);
            shell.json(&json!({ "layout": LAYOUT, "safe": safe, "members": members }))?;
        }
    }
    if safe { Ok(()) } else { Err(Fail::Said) }
}

/// Tells which services stop without these members. On a terminal it asks whether to go on, and a
/// script gets a warning. Returns the services that the operator has agreed to stop, by an answer
/// or by `force`.
pub(crate) fn consent(
    shell: &mut Shell<'_>,
    status: &StatusReply,
    members: &[&str],
    way: Way,
    force: bool,
) -> Result<Vec<String>, Fail> {
    let picture = Picture::new(status);
    let answer = Safety::new(&picture).map(|safety| safety.without(members, way));
    let Some(answer) = answer.filter(|answer| !answer.is_safe()) else { return Ok(Vec::new()) };
    let warning = format!("without {}, this stops {}", members.join(" and "), answer.words());
    Ok(if warn(shell, &warning, force)? { answer.stops } else { Vec::new() })
}
