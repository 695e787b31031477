//! `crm apply`: makes files, or a saved plan, the configuration.

use crate::args::{ApplyArgs, ChangeArgs};
use crate::change::commit::{NewConfiguration, check, commit};
use crate::change::revisions::{APPLIED, has_drifted};
use crate::change::{preview, running};
use crate::fail::{Fail, version_of};
use crate::files::text_file::{is_plan, refuse, texts, whole};
use crate::shell::Shell;
use crate::status::wait::idle;
use crate::volume;
use crm_core::check::{Findings, Spans};
use crm_core::cib::Cib;
use crm_core::diff::{diff, render};
use crm_core::merge::{Choices, merge};
use crm_proto::local::Request;
use serde::{Deserialize, Serialize};

/// The file that `crm plan --out` writes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedPlan {
    /// The number of this format.
    pub(crate) crm_plan: u32,
    /// The uuid of the cluster.
    pub(crate) cluster: String,
    /// The configuration when the plan was made.
    pub(crate) base: Cib,
    /// The configuration after it.
    pub(crate) wanted: Cib,
}

pub(crate) fn run(shell: &mut Shell<'_>, args: &ApplyArgs) -> Result<(), Fail> {
    let ((version, base), files) = (shell.daemon.cib()?, texts(shell, &args.input.files)?);
    if args.base.is_some_and(|base| base != version) {
        version_of(crm_core::store::Outcome::Outdated { version })?;
    }
    let (mut cib, spans) = match files.as_slice() {
        [(name, text)] if is_plan(text) => {
            if args.input.no_prune {
                let remedy = "crm plan FILE --no-prune --out PLAN";
                return Err(Fail::with_remedy("--no-prune cannot change a saved plan", remedy));
            }
            (planned(shell, name, text, &base)?, Spans::new())
        }
        _ => whole(shell, &files, &base, args.input.no_prune.then_some(&base))?,
    };
    if args.stopped {
        crate::change::restore::hold_back(shell, &base, &mut cib);
    }
    crate::change::restore::warn_of_missing_secrets(shell, &cib)?;
    let message = files.iter().fold(APPLIED.to_owned(), |words, (name, _)| words + " " + name);
    change(
        shell,
        NewConfiguration { base: &base, version, cib, spans: &spans, message, force: false },
        args.how,
    )
}

/// Returns the present configuration with the changes of a saved plan.
fn planned(shell: &mut Shell<'_>, name: &str, text: &str, now: &Cib) -> Result<Cib, Fail> {
    let again = |why: String| {
        Fail::with_remedy(
            format!("{name}: {why}"),
            "make the plan again: `crm plan FILE --out PLAN`",
        )
    };
    let plan: SavedPlan = serde_json::from_str(text).map_err(|error| again(error.to_string()))?;
    let status = shell.daemon.status()?;
    if plan.crm_plan != 1 || plan.cluster != status.state.cluster_uuid {
        return Err(again("the plan is for another cluster, or from a newer crm".to_owned()));
    }
    if plan.base == *now {
        return Ok(plan.wanted);
    }
    let [then, wanted] = [&plan.base.volumes, &plan.wanted.volumes];
    if then != wanted && ![then, wanted].contains(&&now.volumes) {
        return Err(again("the plan is out of date: the volumes have changed".to_owned()));
    }
    let merged = merge(Some(&plan.base), now, &plan.wanted, &Choices::default())
        .map_err(|why| again(format!("the plan is out of date: {why}")))?;
    let [anyway, shown, down] =
        [now, &plan.wanted, &merged].map(|cib| preview::future(&status, cib).downtime);
    let is_new = |id: &str| now.primitive(id).is_some() && plan.base.primitive(id).is_none();
    let was_shown = |id: &String| shown.contains_key(id) && !is_new(id);
    if let Some(id) = down.keys().find(|id| !anyway.contains_key(*id) && !was_shown(id)) {
        return Err(again(format!("the plan is out of date: it would now interrupt {id} too")));
    }
    shell.ui.say("the configuration has changed since the plan; those changes stay");
    Ok(merged)
}

/// Prints the warnings about a new configuration, and refuses its errors.
pub(crate) fn verify(
    shell: &mut Shell<'_>,
    base: &Cib,
    cib: &Cib,
    spans: &Spans,
) -> Result<(), Fail> {
    let Findings { errors, warnings } = check(shell, base, cib, spans);
    warnings.iter().for_each(|warning| shell.ui.say(&warning.render()));
    if errors.is_empty() { Ok(()) } else { Err(refuse(&errors)) }
}

/// Shows a change and makes it.
pub(crate) fn change(
    shell: &mut Shell<'_>,
    wanted: NewConfiguration<'_>,
    how: ChangeArgs,
) -> Result<(), Fail> {
    let (base, cib) = (wanted.base, &wanted.cib);
    let changes = diff(base, cib);
    shell.ui.data(&render(&changes));
    let (force, some) = (how.force || shell.force, !cib.resources.is_empty());
    let allowed = |loss: &_| running::Consent::of(loss, force, some);
    if how.dry_run {
        verify(shell, base, cib, wanted.spans)?;
        preview::say(shell, cib)?;
        if let Err(fail) = running::warn(shell, base, cib, &allowed) {
            shell.ui.say(&format!("warning: without --dry-run, the answer is: {fail}"));
        }
        shell.ui.say(&format!("{} change(s); nothing was changed (--dry-run)", changes.len()));
        return Ok(());
    }
    // New comments alone are stored, too. A file without any leaves the old ones.
    let comments = cib.notation.iter().any(|(key, new)| {
        !new.comments.is_empty() && new.comments != base.notation_of(key).comments
    });
    if changes.is_empty() && !(comments && shell.daemon.status()?.state.feature_level() >= 4) {
        shell.ui.say("nothing to change");
        if wanted.message.starts_with(APPLIED) && has_drifted(shell, base)? {
            // The files have caught up with the cluster. `crm drift` compares with this version.
            let NewConfiguration { version, message, .. } = wanted;
            let same = Request::Commit { base: version, cib: Box::new(base.clone()), message };
            if let Err(fail) = shell.daemon.change(&same).and_then(version_of) {
                shell.ui.say(&format!("warning: not recorded for `crm drift`: {fail}"));
            }
        }
        return Ok(());
    }
    match force {
        true => running::warn(shell, base, cib, &allowed).map(drop)?,
        false => running::check(shell, base, cib, &allowed)?,
    }
    let no_pools = cib.pools.is_empty() && base.pools.is_empty();
    let disks = match no_pools || shell.options.shadow.is_some() {
        true => Vec::new(),
        false => preview::disks(&shell.daemon.status()?.state, cib),
    };
    shell.options.trial_ms = how.confirm;
    let done = commit(shell, NewConfiguration { force, ..wanted });
    shell.options.trial_ms = None;
    let (new, made) = done?;
    if !disks.is_empty() {
        shell.ui.say(&format!("the cluster will:\n  {}", disks.join("\n  ")));
    }
    volume::follow(shell, base, &new)?;
    if how.wait.wait {
        if let Some(job) = volume::moving(shell, made)? {
            crate::job::Begun::Recorded(job).finish(shell, how.wait.timeout)?;
        }
        idle(shell, made, how.wait)?;
        shell.ui.say("the cluster has carried out the change");
    }
    Ok(())
}
