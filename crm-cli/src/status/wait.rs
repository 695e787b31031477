//! Waits until the cluster has carried out a change.

use crate::args::WaitArgs;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::picture::Picture;
use std::time::Instant;

/// Time between two states of the progress bar, in milliseconds.
const REDRAW_MS: u64 = 400;
/// How long `crm --wait` waits at most, in milliseconds.
const LIMIT_MS: u64 = 60_000;

/// With `--wait` before the command, waits until the cluster is idle at `version`. A shadow
/// configuration changes nothing in the cluster.
pub(crate) fn wait_if_asked(shell: &mut Shell<'_>, version: u64) -> Result<(), Fail> {
    if !shell.options.waits() || shell.options.shadow.is_some() {
        return Ok(());
    }
    idle(shell, version, WaitArgs { wait: true, timeout: LIMIT_MS })
}

/// With `--wait`, waits until the cluster is idle. If the time is up first, the error says what is
/// left to do.
pub(crate) fn settled(
    shell: &mut Shell<'_>,
    version: u64,
    wait: WaitArgs,
    done: &str,
) -> Result<(), Fail> {
    if wait.wait {
        idle(shell, version, wait)?;
    }
    shell.ui.say(done);
    Ok(())
}

/// Waits until the cluster is idle at `version`.
pub(crate) fn idle(shell: &mut Shell<'_>, version: u64, wait: WaitArgs) -> Result<(), Fail> {
    let (began, mut most) = (Instant::now(), 0);
    let left_ms = || {
        wait.timeout.saturating_sub(u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX))
    };
    while shell.ui.shows_progress()
        && left_ms() > REDRAW_MS
        && !shell.daemon.wait_idle(version, REDRAW_MS)?
    {
        let pending = Picture::new(&*shell.daemon.status()?).pending();
        most = pending.max(most);
        shell.ui.progress((most - pending, most), &format!("{pending} left to do"));
    }
    if shell.daemon.wait_idle(version, left_ms())? {
        return Ok(());
    }
    let status = shell.daemon.status()?;
    let mut why = format!(
        "not done after {}; {} left to do",
        crate::clock::span(wait.timeout),
        Picture::new(&status).pending(),
    );
    for line in &status.plan.summary {
        why.push_str("\n  ");
        why.push_str(line);
    }
    Err(Fail::with_remedy(
        why,
        "see `crm status`; the change is committed, and the cluster continues with it",
    ))
}
