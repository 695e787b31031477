//! The first process of a bundle's container. It inherits the daemons that agents start. If it did
//! not reap them, an agent that waits for the end of its daemon would wait for ever.

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::wait::{WaitPidFlag, waitpid};

/// Runs `crm remote` as a child, until the container is asked to stop.
///
/// # Errors
/// The child cannot be started, or has ended.
#[expect(clippy::disallowed_methods, reason = "the child is this program, and has no time limit")]
pub fn run() -> Result<()> {
    let child = std::process::Command::new(std::env::current_exe()?)
        .arg("remote")
        .spawn()
        .context("start the daemon")?;
    let signals = SigSet::from_iter([Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT]);
    signals.thread_block()?;
    loop {
        while let Some(pid) = waitpid(None, Some(WaitPidFlag::WNOHANG))?.pid() {
            ensure!(pid.as_raw().cast_unsigned() != child.id(), "the daemon has ended");
        }
        if signals.wait()? != Signal::SIGCHLD {
            return Ok(());
        }
    }
}
