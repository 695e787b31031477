//! The keeper process: holds the descriptors of the devices while the worker process serves them.
//! When the worker dies, the keeper starts a new one and passes the descriptors to it. Users of the
//! devices see a pause and no error. The keeper never reads or writes data.
//!
//! A worker that hangs is killed, and so replaced. The next one starts only when the last thread of
//! the old one has ended: until then it has its disks and ports open, and a write may still arrive.
//!
//! The worker also keeps running when the keeper dies. The next `crm blockd` then takes over the
//! running worker instead of starting one. Two locks in the run directory ensure that there is at
//! most one keeper and one worker, in whatever order they die:
//!
//! - `keeper.lock` is held by the keeper as long as it runs. Agents wait for a worker meanwhile.
//! - `worker.lock` is the right to serve. The keeper takes it before it starts a worker, and passes
//!   it on with the last message of the hand-over. A worker that does not get this message exits
//!   before it has touched anything. So while the lock is taken, a worker is running. A keeper that
//!   cannot get the lock connects to that worker at `keeper.sock`.

use std::fs;
use std::process::ExitCode;
use terms::chain;

mod handle;
mod message;
mod process;
mod pulse;
mod sys;
mod terms;

pub use handle::KeeperHandle;
pub use terms::{Deposit, KeeperError};

/// Runs `worker_main` in a worker process under a keeper process. The program calls this function
/// at its start, in both processes.
///
/// The first process becomes the keeper. It takes over the worker that is running in this run
/// directory, or starts the program again, with the same arguments, as the worker. The worker calls
/// `worker_main`. The keeper returns the worker's exit code when the worker has ended and must not
/// be started again.
///
/// Call it on the main thread, before other threads exist. The keeper passes SIGTERM, SIGINT and
/// SIGHUP on to the worker. The first two are blocked there, and `worker_main` has to wait for
/// them. An exit after SIGTERM or SIGINT is final, whatever its code. The keeper starts a new
/// worker when the old one died by a signal or exited with deposits left. So a worker that exits on
/// SIGHUP without closing its devices is replaced by the program that is on disk now.
pub fn run(worker_main: fn(KeeperHandle, Vec<String>) -> ExitCode, args: Vec<String>) -> ExitCode {
    protect_from_oom_killer();
    match KeeperHandle::from_environment() {
        Ok(Some(handle)) => return worker_main(handle, args),
        Ok(None) => {}
        Err(error) => {
            tracing::error!(error = %chain(&error), "the worker cannot start");
            return ExitCode::FAILURE;
        }
    }
    match process::Keeper::new().and_then(process::Keeper::keep) {
        Ok(code) => code,
        Err(error) => {
            tracing::error!(error = %chain(&error), "keeper ends");
            ExitCode::FAILURE
        }
    }
}

/// Protects this process from the OOM killer, if it has the privilege.
fn protect_from_oom_killer() {
    if let Err(error) = fs::write("/proc/self/oom_score_adj", "-1000") {
        tracing::debug!(%error, "not protected from the OOM killer");
    }
}
