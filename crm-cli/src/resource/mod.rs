//! `crm resource`: `start`, `stop` and similar commands edit meta attributes. The other commands
//! are in files of their own.

mod cleanup;
mod lookup;
mod overview;
mod placement;
mod secret;
mod state;
pub(crate) mod ticket;
mod trace;
mod values;

pub(crate) use lookup::known;

use crate::args::{ResourceArgs, ResourceCmd, WaitArgs};
use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::replica_reports;
use crate::status::wait::{idle, settled};
use crm_core::cib::{Cib, Resource};
use crm_core::operation::Operation;
use crm_core::store::Edit;
use crm_operations::named::carrier;
use crm_operations::safety::not_running;
use values::Kind;

/// How long an idle cluster may wait for a promotion score, in milliseconds. Replicas have one only
/// when they have met.
const SCORE_MS: u64 = 10_000;

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, mut command: ResourceCmd) -> Result<(), Fail> {
    use ResourceCmd::{Demote, Manage, Promote, Restart, Start, Stop, Unmanage};
    if let Start(args) | Stop(args) | Restart(args) | Promote(args) | Demote(args) | Manage(args)
    | Unmanage(args) = &mut command
    {
        // A tag stands for its resources.
        let (_, cib) = shell.daemon.cib()?;
        let members = |id: String| match cib.tags().find(|(tag, _)| **tag == id) {
            Some((_, members)) => {
                members.iter().filter(|id| cib.top_of(id).is_some()).cloned().collect()
            }
            None => vec![id],
        };
        args.resources = args.resources.drain(..).flat_map(members).collect();
    }
    match command {
        Start(args) => role(shell, &args, "start", "Started"),
        Stop(args) => role(shell, &args, "stop", "Stopped"),
        Promote(args) => role(shell, &args, "promote", "Promoted"),
        Demote(args) => role(shell, &args, "demote", "Unpromoted"),
        Manage(args) => managed(shell, &args, "manage", "true"),
        Unmanage(args) => managed(shell, &args, "unmanage", "false"),
        Restart(args) => restart(shell, &args),
        ResourceCmd::Maintenance { resource, on, wait } => {
            maintenance(shell, &resource, on.unwrap_or(true), wait)
        }
        ResourceCmd::Move(args) => placement::relocate(shell, &args),
        ResourceCmd::Ban(args) => placement::ban(shell, &args),
        ResourceCmd::Clear { resource, wait } => placement::clear(shell, &resource, wait),
        ResourceCmd::Param(args) => values::run(shell, Kind::Param, &args),
        ResourceCmd::Secret(args) => secret::run(shell, &args),
        ResourceCmd::Meta(args) => values::run(shell, Kind::Meta, &args),
        ResourceCmd::Utilization(args) => values::run(shell, Kind::Utilization, &args),
        ResourceCmd::Failcount { resource, verb, node, value } => {
            cleanup::failcount(shell, &resource, &node, verb, value.as_deref())
        }
        ResourceCmd::Cleanup { words, wait } => cleanup::run(shell, &words, wait),
        ResourceCmd::Status { resource, check, output } => {
            state::run(shell, resource.as_deref(), check, output)
        }
        ResourceCmd::Operations { resource, node } => {
            overview::operations(shell, resource.as_deref(), node.as_deref())
        }
        ResourceCmd::Constraints { resource } => overview::constraints(shell, &resource),
        ResourceCmd::Scores { resource } => overview::scores(shell, resource.as_deref()),
        ResourceCmd::Trace(args) => trace::begin(shell, &args),
        ResourceCmd::Untrace(args) => trace::end(shell, &args),
    }
}

/// Returns the objects whose `target-role` applies to the named resources, each once. Says which of
/// them are clones of what was named.
fn carriers(shell: &mut Shell<'_>, cib: &Cib, ids: &[String]) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    for id in ids {
        let target = carrier(cib, id);
        if target != id {
            shell.ui.say(&format!("`{id}` is cloned: the change is made to its clone `{target}`"));
        }
        if !out.iter().any(|known| known == target) {
            out.push(target.to_owned());
        }
    }
    out
}

fn role(shell: &mut Shell<'_>, args: &ResourceArgs, verb: &str, role: &str) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    for id in &args.resources {
        known(&cib, id)?;
        let promotable = matches!(cib.top_of(id), Some(Resource::Clone(c)) if c.promotable());
        if matches!(verb, "promote" | "demote") && !promotable {
            return Err(Fail::refused(format!("`{id}` is not promotable; it cannot be {verb}d")));
        }
    }
    let targets = carriers(shell, &cib, &args.resources);
    if role != "Stopped" {
        for target in &targets {
            warn_about_stopped_members(shell, &cib, target, &targets);
        }
    }
    let what = format!("{verb} {}", args.resources.join(" "));
    let version = set(shell, &targets, "target-role", Some(role), &what)?;
    let done = format!("{}: target-role={role}", targets.join(", "));
    settled(shell, version, args.wait, &done)?;
    if args.wait.wait && role != "Stopped" {
        return running(shell, version, args.wait, &targets);
    }
    Ok(())
}

/// Fails if one of the resources does not run although the cluster is idle.
fn running(
    shell: &mut Shell<'_>,
    version: u64,
    wait: WaitArgs,
    ids: &[String],
) -> Result<(), Fail> {
    let runs = |status: &_| not_running(status, ids).is_none().then_some(());
    if replica_reports::until(shell, SCORE_MS.min(wait.timeout), runs)?.is_some() {
        return Ok(());
    }
    idle(shell, version, wait)?;
    not_running(&*shell.daemon.status()?, ids).map_or(Ok(()), |id| {
        Err(Fail::with_remedy(format!("{id} does not run"), format!("crm why {id}")))
    })
}

/// Warns about members with their own `target-role=Stopped`, which overrides that of the group.
/// `started` are the resources that the command starts.
fn warn_about_stopped_members(shell: &mut Shell<'_>, cib: &Cib, target: &str, started: &[String]) {
    let Some(found) = cib.resource(target) else { return };
    let mut members = Vec::new();
    found.collect_primitives(&mut members);
    for member in members.iter().filter(|m| m.id != target && !started.contains(&m.id)) {
        let own = member.meta.get("target-role");
        if own.is_some_and(|r| r.eq_ignore_ascii_case("stopped")) {
            shell.ui.say(&format!(
                "`{0}` stays stopped, because its own target-role is Stopped: crm resource start {0}",
                member.id
            ));
        }
    }
}

/// Sets a meta attribute of all these resources, or of none.
fn set(
    shell: &mut Shell<'_>,
    ids: &[String],
    name: &str,
    value: Option<&str>,
    what: &str,
) -> Result<u64, Fail> {
    let edits = ids.iter().map(|id| edit(id, name, value)).collect();
    shell.daemon.edit(edits, format!("crm resource {what}"))
}

fn edit(id: &str, name: &str, value: Option<&str>) -> Edit {
    Edit::Meta { resource: id.to_owned(), name: name.to_owned(), value: value.map(str::to_owned) }
}

fn managed(
    shell: &mut Shell<'_>,
    args: &ResourceArgs,
    verb: &str,
    value: &str,
) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    let ids = &args.resources;
    ids.iter().try_for_each(|id| known(&cib, id))?;
    let what = format!("{verb} {}", ids.join(" "));
    let version = set(shell, ids, "is-managed", Some(value), &what)?;
    settled(shell, version, args.wait, &format!("{}: is-managed={value}", ids.join(", ")))
}

/// Begins or ends the maintenance of a resource.
fn maintenance(shell: &mut Shell<'_>, id: &str, on: bool, wait: WaitArgs) -> Result<(), Fail> {
    let (_, cib) = shell.daemon.cib()?;
    known(&cib, id)?;
    let (word, value) = if on { ("on", "true") } else { ("off", "false") };
    let what = format!("maintenance {id} {word}");
    let version = set(shell, &[id.to_owned()], "maintenance", Some(value), &what)?;
    settled(shell, version, wait, &format!("{id}: maintenance={value}"))
}

/// `crm resource restart`.
fn restart(shell: &mut Shell<'_>, args: &ResourceArgs) -> Result<(), Fail> {
    let operation = Operation::Restart { resources: args.resources.clone() };
    let command = format!("crm resource restart {}", args.resources.join(" "));
    crate::job::begin(shell, operation, &command, false)?.finish(shell, args.wait.timeout)?;
    // What depends on the resources starts again, too.
    let (version, _) = shell.daemon.cib()?;
    idle(shell, version, args.wait)
}
