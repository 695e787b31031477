//! The commands that compare and change nothing: `plan`, `diff` and `drift`.

use crate::args::{Format, PlanArgs};
use crate::change::apply::{SavedPlan, verify};
use crate::change::preview;
use crate::change::revisions::{APPLIED, expected, newest, stored};
use crate::fail::Fail;
use crate::files::text_file::{texts, whole};
use crate::shell::Shell;
use crate::{clock, scene};
use anyhow::Context;
use crm_core::cib::Cib;
use crm_core::diff::{Change, diff, render};
use crm_core::store::State;
use crm_core::temporary;
use crm_policy::forecast::{Forecast, forecast};
use crm_proto::local::StatusReply;
use std::path::{Path, PathBuf};

/// Exit code for a difference.
const CHANGES: u8 = 2;
/// Exit code for a change after which a resource finds no node.
const UNPLACED: u8 = 3;

/// Gives every error the exit code 1, because 2 means a difference.
pub(crate) fn as_refusal(fail: Fail) -> Fail {
    if let Fail::Broken(error) = fail { Fail::refused(format!("{error:#}")) } else { fail }
}

/// `crm plan`.
pub(crate) fn run(shell: &mut Shell<'_>, args: &PlanArgs) -> Result<(), Fail> {
    let files = texts(shell, &args.input.files)?;
    if let Some(out) = args.out.as_ref().and_then(|path| path.canonicalize().ok())
        && args.input.files.iter().any(|path| path.canonicalize().is_ok_and(|path| path == out))
    {
        let why = format!("the plan would overwrite its input {}", out.display());
        return Err(Fail::with_remedy(why, "give --out another name"));
    }
    let status = match (!args.offline).then(|| shell.daemon.status()) {
        Some(Err(Fail::Broken(_)))
            if args.out.is_none() && matches!((shell.hooks.node_settings)(), Ok(None)) =>
        {
            shell.ui.say("note: this machine is in no cluster, so the plan is for an empty one");
            None
        }
        status => status.transpose()?,
    };
    let base = status.as_ref().map(|status| Cib::clone(&status.state.cib)).unwrap_or_default();
    let (cib, spans) = whole(shell, &files, &base, args.input.no_prune.then_some(&base))?;
    if let Some(status) = &status {
        verify(shell, &base, &cib, &spans)?;
        crate::volume::check_change(shell, &base, &cib)?;
        preview::room(&status.state, &cib)?;
    } else {
        crate::files::text_file::examined(&cib, &spans)?
            .iter()
            .for_each(|w| shell.ui.say(&w.render()));
        shell.ui.say("note: agents and their parameters are not checked; `crm verify` does that");
    }
    let (changes, mut future) = (diff(&base, &cib), Forecast::default());
    if !changes.is_empty() {
        future = predict(shell, status.as_deref(), &cib);
        shell.options.exit = if future.unplaced.is_empty() { CHANGES } else { UNPLACED };
    }
    let blank = State::default();
    let disks = preview::disks(status.as_ref().map_or(&blank, |s| &s.state), &cib);
    if let (Some(path), Some(status)) = (&args.out, status) {
        let plan = SavedPlan { crm_plan: 1, cluster: status.state.cluster_uuid, base, wanted: cib };
        let text = serde_json::to_string_pretty(&plan).context("write the plan")?;
        crm_host::durable::replace(
            &std::path::absolute(path).context("find the directory")?,
            text.as_bytes(),
            0o600,
        )
        .with_context(|| format!("write {}", path.display()))?;
    }
    print(shell, &changes, disks, &future, args.output)
}

fn predict(shell: &mut Shell<'_>, status: Option<&StatusReply>, cib: &Cib) -> Forecast {
    let Some(status) = status else {
        if cib.nodes.is_empty() {
            shell.ui.say("note: the files name no node, so the actions are not known");
            return Forecast::default();
        }
        return forecast(scene::started(cib.clone(), crm_host::wall_ms()));
    };
    let mut future = preview::future(status, cib);
    if !future.unplaced.is_empty() {
        // What finds no node today is not the fault of this change.
        let present = forecast(scene::of_reply(status));
        future.unplaced.retain(|id, _| !present.unplaced.contains_key(id));
    }
    future
}

fn print(
    shell: &mut Shell<'_>,
    changes: &[Change],
    disks: Vec<String>,
    future: &Forecast,
    output: Format,
) -> Result<(), Fail> {
    if output == Format::Json {
        let mut value = serde_json::to_value(future).context("write JSON")?;
        value["objects"] = changes.iter().map(ToString::to_string).collect();
        value["disks"] = disks.into();
        return shell.json(&value);
    }
    let downtime = future.downtime.iter().map(|(id, time)| match time {
        Some(time) => {
            let tenths = time.expected_ms.div_ceil(100).max(1);
            format!(
                "{id}: about {}.{} s, at most {}",
                tenths / 10,
                tenths % 10,
                clock::span(time.longest_ms)
            )
        }
        None => format!("{id}: it does not come back"),
    });
    // The title, whether it is shown without lines, and the lines.
    let sections: [(&str, bool, Vec<String>); 5] = [
        ("Objects", true, render(changes).lines().map(str::to_owned).collect()),
        ("Disks in pools", false, disks),
        ("Actions", true, future.actions.clone()),
        ("Downtime", true, downtime.collect()),
        ("Cannot be placed", false, future.unplaced.values().cloned().collect()),
    ];
    for (title, _, lines) in sections.iter().filter(|(_, always, all)| *always || !all.is_empty()) {
        shell.ui.data(&if lines.is_empty() {
            format!("{title}: none")
        } else {
            format!("{title}:\n  {}", lines.join("\n  "))
        });
    }
    Ok(())
}

/// Prints a difference, and returns whether there is one.
fn differ(shell: &mut Shell<'_>, old: &Cib, new: &Cib) -> bool {
    let changes = diff(old, new);
    shell.ui.data(&render(&changes));
    shell.ui.say(if changes.is_empty() { "no difference" } else { "" });
    !changes.is_empty()
}

fn file(shell: &mut Shell<'_>, paths: &[PathBuf], base: &Cib) -> Result<Cib, Fail> {
    let files = texts(shell, paths)?;
    Ok(whole(shell, &files, base, None)?.0)
}

/// `crm diff FILE`, `crm diff OLD NEW` and `crm diff A..B`.
pub(crate) fn difference(
    shell: &mut Shell<'_>,
    first: &Path,
    second: Option<PathBuf>,
) -> Result<(), Fail> {
    let range = first.to_str().filter(|_| !first.exists()).and_then(|text| text.split_once(".."));
    let is_number = |text: &str| text.trim_start_matches("..").parse::<u64>().is_ok();
    if !first.exists() && first.to_str().is_some_and(is_number) {
        shell.ui.say("note: versions are compared with `crm diff A..B`");
    }
    if let Some(second) = second {
        let mut both = Vec::new();
        for one in texts(shell, &[first.into(), second])? {
            both.push(crate::files::text_file::joined(shell, &[one])?.0);
        }
        differ(shell, &both[0], &both[1]);
        return Ok(());
    }
    let (now, base) = shell.daemon.cib()?;
    if let Some((Ok(from), Ok(to))) =
        range.map(|(a, b)| (a.parse(), if b.is_empty() { Ok(now) } else { b.parse() }))
    {
        let (old, new) = (stored(shell, from)?, stored(shell, to)?);
        differ(shell, &old.cib, &new.cib);
        return Ok(());
    }
    let cib = file(shell, &[first.into()], &base)?;
    if differ(shell, &base, &cib) { preview::say(shell, &cib) } else { Ok(()) }
}

/// `crm drift`: shows how the cluster has moved away from files, or from the last `crm apply`.
pub(crate) fn drift(shell: &mut Shell<'_>, paths: &[PathBuf]) -> Result<(), Fail> {
    let (_, now) = shell.daemon.cib()?;
    let wanted = if paths.is_empty() {
        let none =
            || Fail::with_remedy("no `crm apply` is among the stored versions", "crm drift FILE");
        let applied = newest(shell, &[APPLIED])?.ok_or_else(none)?;
        shell.ui.say(&format!("compared with version {}: {}", applied.version, applied.message));
        temporary::without(&applied.cib).0
    } else {
        file(shell, paths, &now)?
    };
    let drifted = differ(shell, &expected(wanted, &now)?, &now);
    shell.options.exit = if drifted { CHANGES } else { 0 };
    Ok(())
}
