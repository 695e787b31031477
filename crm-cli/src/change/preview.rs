//! Prints what the cluster would do if a configuration were committed.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::Cib;
pub(crate) use crm_operations::preview::{actions, future};

/// Prints what the cluster would do.
pub(crate) fn say(shell: &mut Shell<'_>, cib: &Cib) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let lines = actions(&status, cib);
    if lines.is_empty() {
        shell.ui.say("the cluster would not start, stop or move anything");
        return Ok(());
    }
    shell.ui.say("the cluster would:");
    for line in lines {
        shell.ui.say(&format!("  {}", line.trim_start()));
    }
    Ok(())
}
