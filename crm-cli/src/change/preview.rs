//! Prints what the cluster would do if a configuration were committed.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::Cib;
pub(crate) use crm_operations::preview::{actions, disks, future, room};

/// Prints what the cluster would do.
pub(crate) fn say(shell: &mut Shell<'_>, cib: &Cib) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    if let Err(refusal) = room(&status.state, cib) {
        shell.ui.say(&format!("warning: this would be refused: {}", refusal.why));
    }
    let lines = [disks(&status.state, cib), actions(&status, cib)].concat();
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
