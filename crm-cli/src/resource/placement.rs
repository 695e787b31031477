//! `crm resource move`, `ban` and `clear`: they make and delete locations with crmsh's names.

use super::lookup::known;
use crate::args::{BanArgs, MoveArgs, PlaceArgs, WaitArgs};
use crate::fail::Fail;
use crate::job;
use crate::named::{known_node, no_witness};
use crate::shell::Shell;
use crate::status::wait::settled;
use crm_core::cib::{Cib, Constraint, LocationTarget, parse_duration_ms};
use crm_core::operation::{Job, Operation, Task};
use crm_operations::job::{already, ban as banned, made_for};
use crm_operations::preview::consequences;

/// `crm resource move`.
pub(super) fn relocate(shell: &mut Shell<'_>, args: &MoveArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let id = args.place.resource.as_str();
    known(&status.state.cib, id)?;
    args.place.node.iter().try_for_each(|word| no_witness(&status.state, word))?;
    let (node, force) = rest(&status.state.cib, &args.place)?;
    if let Some(words) = node.filter(|_| !args.keep).and_then(|node| already(&status, id, node)) {
        // A guest is still on its source while it migrates, and nothing can call that back.
        let moves = |job: &&Job| matches!(&job.task, Task::Move { resource, .. } if resource == id);
        if let Some(Job { id: job, .. }) = status.state.jobs.open().find(moves) {
            let remedy = format!("crm job wait {job}, and then run this command again");
            return Err(Fail::with_remedy(format!("job {job} is still moving {id}"), remedy));
        }
        shell.ui.say(&words);
        return Ok(());
    }
    let target = node.map_or_else(String::new, |node| format!(" {node}"));
    let (resource, node) = (id.to_owned(), node.map(str::to_owned));
    let operation = Operation::Move { resource, node, keep: args.keep };
    let command = format!("crm resource move {id}{target}");
    job::begin(shell, operation, &command, force || shell.force)?
        .finish(shell, args.timeout)
        .map(drop)
}

/// Reads what crmsh accepts after the resource: a node, a lifetime, `force`. Returns the node, and
/// whether `force` was there.
fn rest<'a>(cib: &Cib, args: &'a PlaceArgs) -> Result<(Option<&'a str>, bool), Fail> {
    let (mut node, mut force) = (None, false);
    for word in args.node.iter().chain(&args.more) {
        if node.is_none() && (cib.node(word).is_some() || cib.is_remote_node(word)) {
            node = Some(word.as_str());
        } else if word == "force" {
            force = true;
        } else if parse_duration_ms(word).is_some() {
            return Err(Fail::with_remedy(
                format!(
                    "`{word}`: this command takes no lifetime; a location with `rule .. date lt TIME` ends by itself"
                ),
                format!("leave it out, and later: crm resource clear {}", args.resource),
            ));
        } else if node.is_some() {
            let usage = "after the resource: [NODE] [force]";
            return Err(Fail::with_remedy(format!("`{word}` is not understood here"), usage));
        } else {
            known_node(cib, word)?;
        }
    }
    Ok((node, force))
}

/// `crm resource ban`.
pub(super) fn ban(shell: &mut Shell<'_>, args: &BanArgs) -> Result<(), Fail> {
    let status = shell.daemon.confirmed_status()?;
    let (cib, id): (&Cib, _) = (&status.state.cib, &args.place.resource);
    known(cib, id)?;
    let (node, force) = rest(cib, &args.place)?;
    let location = banned(&status, id, node, force || shell.force)?;
    let (node, id) = match &location.target {
        LocationTarget::Resource(placed) => (&location.node, placed),
        LocationTarget::Pattern(_) | LocationTarget::Sets(_) => (&location.node, id),
    };
    if cib.constraints.contains(&Constraint::Location(location.clone())) {
        shell.ui.say(&format!("`{id}` is banned from {node} already; crm resource clear {id}"));
        return Ok(());
    }
    let version = shell.daemon.amend(format!("crm resource ban {id} {node}"), |cib| {
        cib.constraints.retain(|c| c.id() != location.id);
        cib.constraints.push(Constraint::Location(location.clone()));
        Ok(())
    })?;
    let done = format!("`{id}` is banned from {node} until: crm resource clear {id}");
    settled(shell, version, args.wait, &done)
}

/// `crm resource clear`.
pub(super) fn clear(shell: &mut Shell<'_>, id: &str, wait: WaitArgs) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let cib: &Cib = &status.state.cib;
    known(cib, id)?;
    let ids = made_for(cib, id);
    if ids.is_empty() {
        shell.ui.say(&format!("`{id}` has no location of `move` or `ban`"));
        return Ok(());
    }
    let mut wanted = cib.clone();
    wanted.constraints.retain(|c| !ids.contains(&c.id()));
    shell.ui.say(&consequences(&status, &wanted));
    let version = shell.daemon.amend(format!("crm resource clear {id}"), |cib| {
        cib.constraints.retain(|c| !ids.contains(&c.id()));
        Ok(())
    })?;
    settled(shell, version, wait, &format!("deleted: {}", ids.join(", ")))
}
