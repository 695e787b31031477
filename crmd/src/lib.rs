//! The control-plane daemon `crmd`. It connects membership, the controller, the resource agents and
//! the data plane. The pure packages decide; this one passes them events and carries out what they
//! say.

mod accounts;
mod admin;
mod alerts;
mod answers;
mod block;
mod boot;
mod caller;
mod change;
mod cleanups;
mod daemon;
mod decisions;
mod disks;
mod fencing;
mod input;
mod inquiries;
mod jobs;
mod logins;
mod merge;
mod missing_agents;
mod operations;
mod pace;
mod propose;
mod proposed;
mod replica_orders;
mod reporting;
mod seats;
mod secrets;
mod self_check;
mod socket;
mod storage;
mod sys;
mod trial;
mod watchdog;
mod watching;

use std::process::ExitCode;

/// Runs `crm daemon` until SIGTERM or a fatal error.
#[must_use]
pub fn main() -> ExitCode {
    boot::log();
    crm_agents::exec::allow_many_files();
    loop {
        match live() {
            Ok(daemon::Ending::Over) => return ExitCode::SUCCESS,
            Ok(daemon::Ending::Anew) => tracing::warn!("crmd restarts with a new raft id"),
            Err(error) => {
                tracing::error!(error = format!("{error:#}"), "crmd ends");
                return ExitCode::from(2);
            }
        }
    }
}

/// Runs `crm remote`, the daemon of a remote node, until a signal or a fatal error.
#[must_use]
pub fn remote() -> ExitCode {
    boot::log();
    let serve = || {
        crm_agents::exec::allow_many_files();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(crm_remote::serve())
    };
    let ended = if std::process::id() == 1 { crm_remote::init::run() } else { serve() };
    let Err(error) = ended else { return ExitCode::SUCCESS };
    tracing::error!(error = format!("{error:#}"), "the remote daemon ends");
    ExitCode::from(2)
}

/// Runs the daemon once, in a new runtime, so that no task of an earlier run continues.
fn live() -> anyhow::Result<daemon::Ending> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("crmd")
        .enable_all()
        .build()?;
    runtime.block_on(daemon::run())
}
