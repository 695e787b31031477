//! The commands on versions of the configuration: `log`, `undo`, `revert` and `confirm`.

use crate::args::{ChangeArgs, Format};
use crate::change::apply;
use crate::change::commit::NewConfiguration;
use crate::change::revisions::{newest, stored};
use crate::clock;
use crate::fail::{Fail, version_of};
use crate::shell::Shell;
use crate::status::replica_reports::until;
use crate::ui::table;
use crm_core::check::Spans;
use crm_core::cib::{Cib, Primitive, Volume};
use crm_core::merge::{Choices, merge};
use crm_core::operation::{Job, Task};
use crm_core::refusal::{Code, Refusal};
use crm_core::temporary;
use crm_core::text::show;
use crm_operations::admission::restore::{self, Restored};
use crm_operations::barred::needed_to_start;
use crm_operations::named::manager;
use crm_proto::local::Request;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// How long the nodes may take to release the disks of a deleted volume, in milliseconds.
const RELEASE_MS: u64 = 15_000;

/// Returns whether the commit that has asked for these moves has also begun this deletion. Only the
/// moves list that commit among their versions.
fn is_deletion_beside(deletion: &Job, moves: &Job) -> bool {
    matches!(deletion.task, Task::Delete(_))
        && deletion.id.0 + 1 == moves.id.0
        && deletion.began_ms == moves.began_ms
}

/// Returns the job of the file that has asked for moves, if this version is that file's commit or
/// has followed from it.
fn file_behind(jobs: &[Arc<Job>], version: u64) -> Option<&Arc<Job>> {
    let maker = jobs.iter().find(|job| job.versions.contains(&version))?;
    let has_asked = |job: &&Arc<Job>| match (&job.task, &maker.task) {
        (Task::Arrange(all), Task::MoveReplica(one)) => job.id < maker.id && all.contains(one),
        (Task::Arrange(_), _) => job.id == maker.id || is_deletion_beside(maker, job),
        _ => false,
    };
    jobs.iter().rfind(has_asked)
}

/// `crm undo`: takes one change back, and keeps the later ones.
pub(crate) fn undo(
    shell: &mut Shell<'_>,
    version: Option<u64>,
    how: ChangeArgs,
) -> Result<(), Fail> {
    let named = match version {
        Some(version) => version,
        // Agents and joining nodes make versions, too.
        None => {
            newest(shell, &["crm ", "cibadmin"])?
                .ok_or_else(|| Fail::refused("there is no change to undo"))?
                .version
        }
    };
    let jobs = shell.daemon.status()?.state.jobs;
    let moves = file_behind(&jobs.all, named);
    let file = moves.and_then(|moves| moves.versions.first().copied());
    let made = stored(shell, file.unwrap_or(named))?;
    let (number, now) = (made.version, shell.daemon.cib()?);
    shell.ui.say(&format!("undoing version {number} by {}: {}", made.author, made.message));
    // The versions of a job are one change.
    let job = jobs.all.iter().find(|job| job.versions.contains(&named));
    // Replicas stay where they are. So of such a file, only its commit and its deletions go back.
    let undone = match moves {
        Some(moves) => jobs.all.iter().find(|job| is_deletion_beside(job, moves)),
        None => job,
    };
    let is_busy = |job: &&Arc<Job>| job.is_open() && !job.task.claims().is_empty();
    if let Some(job) = job.into_iter().chain(undone).find(is_busy) {
        let why = format!("job {} has made version {named}, and has not ended", job.id);
        return Err(Fail::with_remedy(
            why,
            format!("crm job cancel {0}, or crm job wait {0}", job.id),
        ));
    }
    if let Some(Task::RollBack { volume, .. }) = job.map(|job| &job.task) {
        return Err(Fail::with_remedy(
            format!("version {number} is part of a rollback of {volume}, and `undo` moves no data"),
            format!("roll back to the `before-rollback-` one in: crm snapshot list {volume}"),
        ));
    }
    let mut cib = now.1.clone();
    let mut all = BTreeSet::from([number]);
    all.extend(undone.into_iter().flat_map(|job| &job.versions));
    let earlier = all.first().unwrap_or(&number).saturating_sub(1);
    for number in all.into_iter().rev() {
        let (made, before) = (stored(shell, number)?, stored(shell, number.saturating_sub(1))?);
        refuse_namesakes(&before.cib, &made.cib, &cib)?;
        cib =
            merge(Some(&made.cib), &cib, &before.cib, &Choices::default()).map_err(|trouble| {
                let why = format!("version {number} and a later one overlap: {trouble}");
                Fail::with_remedy(why, format!("`crm revert {earlier}` takes back all of them"))
            })?;
    }
    let message = format!("crm undo {number}");
    go_back(shell, &now, Earlier { cib, undone: number..=number, message }, how)
}

/// Refuses to undo the deletion of a volume whose name has other data now. No version brings the
/// deleted data back, and a pool removes it after a day.
fn refuse_namesakes(before: &Cib, made: &Cib, now: &Cib) -> Result<(), Fail> {
    let is_replaced = |old: &&Volume| {
        made.volume(&old.name).is_none()
            && now.volume(&old.name).is_some_and(|new| new.day0 != old.day0)
    };
    let Some(Volume { name, .. }) = before.volumes.iter().find(is_replaced) else { return Ok(()) };
    Err(Fail::with_remedy(
        format!("nothing was changed: {name} has other data now than the volume that was deleted"),
        "`crm pool status` shows the disks that are still kept; `crm pool recover NODE:PATH` saves one",
    ))
}

/// `crm revert`: returns to a version. Like a file, it does not end a drain or a stop.
pub(crate) fn revert(shell: &mut Shell<'_>, version: u64, how: ChangeArgs) -> Result<(), Fail> {
    let ((mut cib, _), now) =
        (temporary::without(&stored(shell, version)?.cib), shell.daemon.cib()?);
    // What is out of service now stays so, also if it was started then.
    temporary::keep_newer(&Cib::default(), &now.1, &mut cib);
    let message = format!("crm revert {version}");
    go_back(shell, &now, Earlier { cib, undone: version + 1..=now.0, message }, how)
}

/// An earlier configuration to return to.
struct Earlier {
    cib: Cib,
    /// The versions that are taken back.
    undone: RangeInclusive<u64>,
    /// The message of the commit.
    message: String,
}

/// Returns the deleted volumes of `earlier` that can come back with their data.
fn restorable(
    shell: &mut Shell<'_>,
    base: &Cib,
    earlier: &Cib,
    force: bool,
) -> Result<Vec<Volume>, Fail> {
    let mut volumes = Vec::new();
    for old in earlier.volumes.iter().filter(|old| base.volume(&old.name).is_none()) {
        // People take a deletion back at once. If the time runs out, the check names the node.
        until(shell, RELEASE_MS, |now| {
            (!restore::is_being_released(&now.state, old)).then_some(())
        })?;
        let state = shell.daemon.status()?.state;
        match shell.judge(false, |facts| restore::check(&state, earlier, old, facts.inspect)) {
            Ok(Restored { source, .. }) => {
                shell
                    .ui
                    .say(&format!("the volume {} comes back with the data on {source}", old.name));
                let needed = needed_to_start(&state, earlier, &old.name, &source);
                if let Some(command) = needed.filter(|_| manager(earlier, &old.name).is_some()) {
                    shell.ui.say(&format!("warning: it starts only after: {command}"));
                }
                volumes.push(old.clone());
            }
            Err(fail) => {
                let Refusal { code, why, remedy, .. } = fail.into_refusal()?;
                let orphans =
                    manager(earlier, &old.name).is_some() && manager(base, &old.name).is_none();
                let only_volumes =
                    *base == Cib { volumes: base.volumes.clone(), ..earlier.clone() };
                let in_vain = only_volumes && earlier.volumes.len() == base.volumes.len() + 1;
                // Success must not hide that a later try can still save the data.
                if !force && (orphans || in_vain || code == Code::Unavailable) {
                    let rest = "--force takes the change back without the volume";
                    let remedy = if remedy.is_empty() { rest } else { &remedy };
                    return Err(Fail::with_remedy(why, remedy));
                }
                shell.ui.say(&why);
            }
        }
    }
    Ok(volumes)
}

/// Refuses to use a `--force` that goes on without one volume for the data of another.
fn risks_nothing_else(shell: &mut Shell<'_>, base: &Cib, earlier: &Cib) -> Result<(), Fail> {
    let wanted = Cib { nodes: base.nodes.clone(), ..earlier.clone() };
    let risk = super::running::data_at_risk(shell, base, &wanted)?;
    if risk.is_empty() {
        return Ok(());
    }
    let remedy = "first bring that volume back in a change of its own, with `crm configure`";
    Err(Fail::with_remedy(format!("nothing was changed{risk}"), remedy))
}

/// The earlier resources name the earlier device, whose path may lead to another volume now.
fn with_earlier_device(now: &Volume, earlier: &Cib) -> Volume {
    let is_draft = |volume: &Volume| volume.device.ends_with(crm_operations::drafts::ENDING);
    let then = earlier.volume(&now.name).filter(|then| !is_draft(then) && !is_draft(now));
    Volume { device: then.unwrap_or(now).device.clone(), ..now.clone() }
}

/// Refuses if the path in a resource of `earlier` would lead to another volume than it was meant
/// for. A resource that stays as it is goes on with the volume that it has today.
fn same_devices(base: &Cib, earlier: &Cib, volumes: &[Volume]) -> Result<(), Fail> {
    for Volume { name, device, .. } in volumes {
        let uses = |one: &&Primitive| one.params.get("device") == Some(device);
        for Primitive { id, .. } in earlier.primitives().into_iter().filter(uses) {
            let meant = if base.primitive(id).as_ref().is_some_and(uses) { base } else { earlier };
            if let Some(own) = meant.volumes.iter().find(|v| v.device == *device && v.name != *name)
            {
                return Err(Fail::with_remedy(
                    format!(
                        "nothing was changed: {id} would use the volume {name} instead of {}, as {device}",
                        own.name
                    ),
                    "make the change with `crm configure edit`, and name the devices there",
                ));
            }
        }
    }
    Ok(())
}

/// Commits an earlier configuration, with the volumes and members of today: a disk that was
/// replaced since holds old data. Only a deleted volume comes back.
fn go_back(
    shell: &mut Shell<'_>,
    (version, base): &(u64, Cib),
    Earlier { mut cib, undone, message }: Earlier,
    how: ChangeArgs,
) -> Result<(), Fail> {
    let state = shell.daemon.status()?.state;
    state.revive(&mut cib)?;
    let staying = Vec::from_iter(base.volumes.iter().map(|now| with_earlier_device(now, &cib)));
    let volumes = [staying.clone(), restorable(shell, base, &cib, how.force)?].concat();
    same_devices(base, &cib, &volumes)?;
    if staying.iter().any(|volume| cib.volume(&volume.name) != Some(volume)) {
        shell.ui.say("volumes stay as they are: `crm volume` changes them");
    }
    // Their resources have followed them, and stay so.
    for (name, id) in base.runners() {
        if let Some((volume, count)) = base.volume(name).zip(base.instances(id))
            && cib.volume(name).is_some_and(|then| base.places(then) != base.places(volume))
        {
            cib.set_instances(volume, id, count);
        }
    }
    let leaves_out = cib.volumes.iter().any(|old| volumes.iter().all(|v| v.name != old.name));
    cib.volumes = volumes;
    cib.follow_replicas();
    if leaves_out && how.force {
        risks_nothing_else(shell, base, &cib)?;
    }
    let then = |node: &crm_core::cib::Node| crm_core::cib::Node {
        id: node.id,
        ..cib.node(&node.name).unwrap_or(node).clone()
    };
    let stays = |name: &str| cib.node(name).is_some() || state.needs_node(name);
    cib.nodes = base.nodes.iter().filter(|node| stays(&node.name)).map(then).collect();
    // A commit keeps the standby and the maintenance of a node that does not mention them.
    for node in &mut cib.nodes {
        for name in ["standby", "maintenance"] {
            let set =
                base.node(&node.name).is_some_and(|now| now.attributes.flag(name) == Some(true));
            if set && node.attributes.get(name).is_none() {
                node.attributes.set(name, "off");
            }
        }
    }
    apply::change(
        shell,
        NewConfiguration {
            base,
            version: *version,
            cib,
            spans: &Spans::new(),
            message,
            force: false,
        },
        how,
    )?;
    // Nothing is left of that trial, so it must not hold up the next one.
    let trial = shell.daemon.status()?.state.trial;
    let live = !how.dry_run && shell.options.shadow.is_none();
    if live && trial.is_some_and(|trial| undone.contains(&trial.version)) {
        version_of(shell.daemon.change(&Request::Confirm)?)?;
    }
    Ok(())
}

/// `crm confirm`.
pub(crate) fn confirm(shell: &mut Shell<'_>) -> Result<(), Fail> {
    version_of(shell.daemon.change(&Request::Confirm)?)?;
    shell.ui.say("confirmed: the change stays");
    Ok(())
}

/// `crm log [VERSION]`.
pub(crate) fn log(shell: &mut Shell<'_>, version: Option<u64>, output: Format) -> Result<(), Fail> {
    if let Some(version) = version {
        let revision = stored(shell, version)?;
        if output == Format::Json {
            return shell.json(&to_value(&revision)?);
        }
        shell.ui.data(&show(&revision.cib));
        return Ok(());
    }
    let (newest, _) = shell.daemon.cib()?;
    let oldest = newest.saturating_sub(crm_core::store::REVISIONS_KEPT as u64);
    let mut rows = vec![["VERSION", "WHEN", "WHO", "WHAT"].map(str::to_owned).to_vec()];
    let mut all = Vec::new();
    for version in (oldest..=newest).rev() {
        let Some(revision) = shell.daemon.revision(version)? else { continue };
        rows.push(vec![
            revision.version.to_string(),
            clock::sortable(revision.when_ms, &shell.zone),
            revision.author.clone(),
            revision.message.clone(),
        ]);
        all.push(serde_json::json!({
            "version": revision.version,
            "when_ms": revision.when_ms,
            "author": revision.author,
            "message": revision.message,
        }));
    }
    match output {
        Format::Json => shell.json(&serde_json::Value::Array(all)),
        Format::Text => {
            shell.ui.data(&table(&rows, ""));
            Ok(())
        }
    }
}

fn to_value<T: serde::Serialize>(value: &T) -> Result<serde_json::Value, Fail> {
    serde_json::to_value(value)
        .map_err(|e| Fail::Broken(anyhow::Error::new(e).context("write JSON")))
}
