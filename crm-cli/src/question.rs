//! Questions before a command stops a service, or removes or overwrites data. A person may answer
//! hours later, when the same names mean other data. So a yes about data counts only for the
//! configuration that it was about.

use crate::fail::Fail;
use crate::files::source::confirmed;
use crate::shell::Shell;
use anyhow::Context;
use crm_core::store::State;

/// Asks about something in the state `shown`. A script has to use `--yes` instead.
pub(crate) fn agrees(shell: &mut Shell<'_>, shown: &State, question: &str) -> Result<bool, Fail> {
    if !confirmed(question, "--yes")? {
        return Ok(false);
    }
    must_still_hold(shell, shown).map(|()| true)
}

/// Warns of a stop, and asks on a terminal whether to go on. Returns whether the operator has
/// agreed, by an answer or by `force`. A script goes on without that.
pub(crate) fn warn(shell: &mut Shell<'_>, warning: &str, force: bool) -> Result<bool, Fail> {
    shell.ui.say(&format!("warning: {warning}"));
    let agreed =
        if force { Some(true) } else { shell.ui.ask("go on?").context("ask on the terminal")? };
    match agreed {
        Some(true) => Ok(true),
        Some(false) => Err(Fail::refused("nothing was changed")),
        None => Ok(false),
    }
}

/// Refuses to go on if the configuration has changed, or a name now means another snapshot.
pub(crate) fn must_still_hold(shell: &mut Shell<'_>, shown: &State) -> Result<(), Fail> {
    let now = shell.daemon.status()?.state;
    let mut snapshots = now.storage.snapshots.iter();
    let is_same = snapshots
        .all(|(key, one)| shown.storage.snapshots.get(key).is_none_or(|old| old.id == one.id));
    if is_same && now.cib == shown.cib {
        return Ok(());
    }
    Err(Fail::with_remedy(
        "nothing was done: the configuration or a snapshot has changed while this question was open",
        "run the command again",
    ))
}
