//! Tells a person what a new configuration would stop or delete, and gets the consent for it.

use crate::fail::Fail;
use crate::files::text_file::fill_in_for;
use crate::shell::Shell;
use anyhow::Context;
use crm_core::cib::Cib;
use crm_core::refusal::Code;
use crm_operations::admission::admit;
use crm_operations::admission::losses::{Loss, losses};
use crm_operations::job::Asker;
use crm_operations::preview::side_effects;
use std::collections::BTreeSet;

/// What the command says about something in use that is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Consent {
    /// The person has asked for just that.
    Forced,
    /// It follows from a file that lacks it. A person at a terminal is asked.
    Implied,
    /// Nothing.
    Missing,
}

impl Consent {
    /// Returns the consent of a command. A volume in use is never deleted without `force`.
    pub(crate) const fn of(loss: &Loss, force: bool, implied: bool) -> Self {
        match (force, implied && !loss.volume) {
            (true, _) => Self::Forced,
            (false, true) => Self::Implied,
            (false, false) => Self::Missing,
        }
    }
}

/// Returns a line about the data that a forced commit would give up, or nothing. A refusal that
/// advises `--force` must have it, because crmd will not warn then.
pub(crate) fn data_at_risk(
    shell: &mut Shell<'_>,
    base: &Cib,
    wanted: &Cib,
) -> Result<String, Fail> {
    if wanted.volumes.iter().all(|volume| base.volumes.contains(volume)) {
        return Ok(String::new());
    }
    let mut cib = wanted.clone();
    fill_in_for(shell, base, &mut cib)?;
    let status = shell.daemon.status()?;
    let commit =
        Asker { author: "", command: "", now_ms: status.now_ms }.commit(&status.state, cib);
    let refusal = shell.judge(false, |facts| Ok(admit(&status.state, commit, facts).err()))?;
    let risk = refusal.filter(|no| matches!(no.code, Code::DataLoss | Code::Unavailable));
    Ok(risk.map_or_else(String::new, |no| {
        format!("\n  data is at risk too: {}", no.why.trim_start_matches("nothing was changed: "))
    }))
}

/// As [`warn`]. At a terminal it then asks whether to go on, if the person may not expect what
/// stops.
pub(crate) fn check(
    shell: &mut Shell<'_>,
    base: &Cib,
    wanted: &Cib,
    consent: &dyn Fn(&Loss) -> Consent,
) -> Result<(), Fail> {
    let ask = warn(shell, base, wanted, consent)? && !shell.force;
    if ask && shell.ui.ask("go on?").context("ask on the terminal")? == Some(false) {
        return Err(Fail::refused("nothing was changed"));
    }
    Ok(())
}

/// Refuses to replace `base` by `wanted` if that deletes something in use without consent. Warns of
/// all else that stops. Returns whether a volume is deleted, or something stops that the person
/// has not named.
pub(crate) fn warn(
    shell: &mut Shell<'_>,
    base: &Cib,
    wanted: &Cib,
    consent: &dyn Fn(&Loss) -> Consent,
) -> Result<bool, Fail> {
    if shell.options.shadow.is_some() {
        return Ok(false); // The commit of the shadow configuration checks this.
    }
    let status = shell.daemon.status()?;
    let all = losses(&status, base, wanted);
    let refused: Vec<&Loss> = all.iter().filter(|loss| consent(loss) == Consent::Missing).collect();
    if !refused.is_empty() {
        let lines: String = refused.iter().map(|loss| format!("\n  {}", loss.words)).collect();
        let stops: BTreeSet<&str> = refused.iter().map(|loss| loss.stop.as_str()).collect();
        let stops: Vec<String> =
            stops.into_iter().map(|id| format!("crm resource stop {id} --wait")).collect();
        let more = data_at_risk(shell, base, wanted)?;
        return Err(Fail::with_remedy(
            format!("not committed: this would delete what is in use{lines}{more}"),
            format!("{}; or delete it while it runs with --force", stops.join(" && ")),
        ));
    }
    for loss in &all {
        shell.ui.say(&format!("{}: it will be stopped and deleted", loss.words));
    }
    let idle = |name: &&String| {
        wanted.volume(name).is_none() && all.iter().all(|loss| loss.object != **name)
    };
    let volumes: Vec<&String> =
        base.volumes.iter().map(|volume| &volume.name).filter(idle).collect();
    for name in &volumes {
        shell
            .ui
            .say(&format!("warning: this deletes the volume {name}; its disks keep their content"));
        if base.volume(name).is_some_and(|volume| volume.replicas.len() > 1) {
            shell.ui.say("  do not write to them: if it comes back, one is copied over the others");
        }
    }
    let stopped = side_effects(&status, wanted);
    if !stopped.is_empty() {
        shell.ui.say(&format!("warning: this stops {}", stopped.join(", ")));
    }
    Ok(!stopped.is_empty()
        || !volumes.is_empty()
        || all.iter().any(|loss| consent(loss) == Consent::Implied))
}
