//! Questions before a command removes or overwrites data. A person may answer hours later, when the
//! same names mean other data. So a yes counts only for the configuration that it was about.

use crate::fail::Fail;
use crate::files::source::confirmed;
use crate::shell::Shell;
use crm_core::cib::Cib;

/// Asks about something in the configuration `shown`. A script has to use `--yes` instead.
pub(crate) fn agrees(shell: &mut Shell<'_>, shown: &Cib, question: &str) -> Result<bool, Fail> {
    if !confirmed(question, "--yes")? {
        return Ok(false);
    }
    must_still_hold(shell, shown).map(|()| true)
}

/// Refuses to go on if the configuration is no longer the one that a question was about.
pub(crate) fn must_still_hold(shell: &mut Shell<'_>, shown: &Cib) -> Result<(), Fail> {
    if *shell.daemon.status()?.state.cib == *shown {
        return Ok(());
    }
    Err(Fail::with_remedy(
        "nothing was done: the configuration has changed while this question was open",
        "run the command again",
    ))
}
