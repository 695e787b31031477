//! Predicts what the cluster would do if a configuration were committed. It runs the daemon's
//! policy engine on the daemon's last status.

use crate::fail::Fail;
use crate::scene::situation;
use crate::shell::Shell;
use crm_core::cib::Cib;
use crm_policy::forecast::{Forecast, forecast};
use crm_policy::plan::plan_in;
use crm_proto::local::StatusReply;

/// Returns the lines of the plan for `cib`, made from the daemon's status.
pub(crate) fn actions(status: &StatusReply, cib: &Cib) -> Vec<String> {
    let mut seen = status.state.status.clone();
    seen.removed = status.state.removed(cib, &seen);
    plan_in(&situation(status), cib, &seen, status.now_ms).summary
}

/// Predicts where `cib` leads, over all the plans that this takes.
pub(crate) fn future(status: &StatusReply, cib: &Cib) -> Forecast {
    let mut document = crate::scene::of_reply(status);
    document.status.removed = status.state.removed(cib, &status.state.status);
    document.cib = cib.clone();
    forecast(document)
}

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
