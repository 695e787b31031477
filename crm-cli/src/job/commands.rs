//! `crm job` and `crm delete`.

use super::{Begun, begin, watch};
use crate::args::{DeleteArgs, Format, JobCmd};
use crate::clock;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::ui::table;
use anyhow::Context;
use crm_core::cib::Replica;
use crm_core::diff::{diff, render};
use crm_core::operation::{End, Job, JobId, Operation};
use crm_operations::job::{Parts, find, parts};
use crm_proto::local::{Reply, Request};
use jiff::tz::TimeZone;

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, command: &JobCmd) -> Result<(), Fail> {
    let state = shell.daemon.status()?.state;
    match *command {
        JobCmd::List { output: Format::Json } => {
            shell.json(&state.jobs.all.iter().rev().map(|job| json(job)).collect())
        }
        JobCmd::List { output: Format::Text } => {
            let mut rows =
                vec![["JOB", "BEGAN", "WHO", "STATE", "WHAT"].map(str::to_owned).to_vec()];
            rows.extend(state.jobs.all.iter().rev().map(|job| {
                let began = clock::sortable(job.began_ms, &shell.zone);
                let what = job.command.replace(char::is_control, " ");
                vec![job.id.to_string(), began, job.author.clone(), job.doing().to_owned(), what]
            }));
            shell.ui.data(&table(&rows, ""));
            Ok(())
        }
        JobCmd::Show { id, output: Format::Json } => shell.json(&json(find(&state, JobId(id))?)),
        JobCmd::Show { id, output: Format::Text } => {
            let text = text(&shell.zone, find(&state, JobId(id))?);
            shell.ui.data(&text);
            Ok(())
        }
        JobCmd::Wait { id, timeout } => {
            Begun::Recorded(find(&state, JobId(id))?.id).finish(shell, timeout)?;
            shell.ui.say(&format!("job {id} has finished"));
            Ok(())
        }
        JobCmd::Cancel { id, timeout } => cancel(shell, JobId(id), timeout),
    }
}

fn cancel(shell: &mut Shell<'_>, id: JobId, timeout_ms: u64) -> Result<(), Fail> {
    let Reply::Job(id) = shell.daemon.ask(&Request::CancelJob(id))? else {
        return Err(Fail::refused("crmd does not know jobs"));
    };
    let job = watch(shell, id, timeout_ms)?;
    job.progress.notes.iter().for_each(|note| shell.ui.say(note));
    if job.progress.end != Some(End::Undone) {
        let why = format!("job {id} was not undone: it has {}", job.doing());
        return Err(Fail::with_remedy(why, format!("crm job show {id}")));
    }
    shell.ui.say(&format!("job {id} is undone"));
    Ok(())
}

fn json(job: &Job) -> serde_json::Value {
    let progress = &job.progress;
    serde_json::json!({
        "id": job.id,
        "command": job.command,
        "author": job.author,
        "began_ms": job.began_ms,
        "since_ms": progress.since_ms,
        "state": job.doing(),
        "end": progress.end,
        "cancelled": job.cancelled,
        "versions": job.versions,
        "notes": progress.notes,
        "trouble": progress.trouble,
    })
}

/// Returns what a job does, and how it has ended.
pub(crate) fn text(zone: &TimeZone, job: &Job) -> String {
    let [began, since] = [job.began_ms, job.progress.since_ms].map(|ms| clock::sortable(ms, zone));
    let mut lines = vec![
        format!("job {}: {}", job.id, job.command),
        format!("  began: {began}, by {}", job.author),
        format!("  state: {} since {since}", job.doing()),
    ];
    if !job.versions.is_empty() {
        let versions: Vec<String> = job.versions.iter().map(u64::to_string).collect();
        lines.push(format!("  versions of the configuration: {}", versions.join(", ")));
    }
    lines.extend(job.progress.notes.iter().map(|note| format!("  {note}")));
    if let Some(trouble) = &job.progress.trouble {
        lines.push(format!("  reason: {}", trouble.why));
        lines
            .extend((!trouble.remedy.is_empty()).then(|| format!("  do this: {}", trouble.remedy)));
    }
    lines.join("\n")
}

/// `crm delete SERVICE`.
pub(crate) fn delete(shell: &mut Shell<'_>, args: &DeleteArgs) -> Result<(), Fail> {
    let (status, service) = (shell.daemon.status()?, &args.service);
    let Parts { volumes, rest, .. } = parts(&status.state.cib, service)?;
    shell.ui.data(&render(&diff(&status.state.cib, &rest)));
    let disks = volumes.iter().flat_map(|volume| &volume.replicas);
    let disks = Vec::from_iter(disks.map(|r| format!("{}:{}", r.node, r.disk))).join(", ");
    shell.ui.say(&match (volumes.is_empty(), args.wipe) {
        (true, _) => String::new(),
        (false, true) => format!("these disks are wiped, and their data is lost: {disks}"),
        (false, false) => {
            format!("`crm undo` can bring the data back if these disks stay untouched, and their nodes are online: {disks}")
        }
    });
    let pooled = |r: &Replica| status.state.storage.disk(&r.node, &r.disk).is_some();
    if !args.wipe && volumes.iter().flat_map(|volume| &volume.replicas).any(pooled) {
        shell.ui.say("a pool keeps them for a day, or until: crm pool reclaim");
    }
    let mut force = args.force || shell.force;
    if args.dry_run {
        shell.ui.say("nothing was changed (--dry-run)");
        return Ok(());
    }
    if !force {
        match shell.ui.ask(&format!("stop and delete {service}?")).context("ask on the terminal")? {
            Some(false) => return Err(Fail::refused("nothing was changed")),
            Some(true) => {
                crate::question::must_still_hold(shell, &status.state)?;
                force = true;
            }
            None => {}
        }
    }
    let operation = Operation::Delete { service: service.clone(), wipe: args.wipe };
    begin(shell, operation, &format!("crm delete {service}"), force)?
        .finish(shell, args.timeout)
        .map(drop)
}
