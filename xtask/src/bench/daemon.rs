//! A `crm blockd` that a benchmark drives without a cluster manager.

use super::cost;
use super::probe::stop;
use crate::blockd;
use crate::exec::{self, pause, say};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Time limit for a start.
const LIMIT: Duration = Duration::from_secs(120);

/// Returns a function that adds a path to an error.
pub(super) fn at(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// A running `crm blockd`. Dropping it ends the daemon and removes its directory.
pub(super) struct Daemon {
    pub(super) dir: PathBuf,
    keeper: Child,
}

impl Daemon {
    /// Starts the daemon with its files in `dir`, and waits until it answers. `crm` runs the
    /// executable.
    pub(super) fn start(crm: &mut Command, dir: PathBuf, front: &str) -> Result<Self, String> {
        fs::write(dir.join("data.key"), "ab".repeat(32)).map_err(at(&dir))?;
        crm.arg("blockd").env("CRM_DATA_DIR", &dir).env("CRM_RUN_DIR", dir.join("run"));
        crm.env("CRM_BLOCKD_SOCKET", dir.join("sock")).env("CRM_BLOCK_FRONT", front);
        let keeper = crm.stdin(Stdio::null()).spawn().map_err(|e| format!("start blockd: {e}"))?;
        let daemon = Self { dir, keeper };
        let until = Instant::now() + LIMIT;
        while let Err(why) = daemon.ask(r#"{"Status":{}}"#) {
            if Instant::now() > until {
                return Err(why);
            }
            pause(Duration::from_millis(10));
        }
        Ok(daemon)
    }

    /// Sends one request and returns the answer.
    pub(super) fn ask(&self, request: &str) -> Result<String, String> {
        blockd::ask(&self.dir.join("sock"), request)
    }

    /// Returns the process id of the keeper.
    pub(super) fn pid(&self) -> u32 {
        self.keeper.id()
    }

    /// Adds up a figure of the keeper and of the worker.
    pub(super) fn sum(&self, figure: impl Fn(u32) -> Option<f64>) -> Result<f64, String> {
        let keeper = self.pid();
        let children = PathBuf::from(format!("/proc/{keeper}/task/{keeper}/children"));
        let worker = fs::read_to_string(&children).map_err(at(&children))?;
        let worker = worker.trim().parse().map_err(|e| format!("the worker `{worker}`: {e}"))?;
        let both: Option<f64> = [keeper, worker].map(figure).into_iter().sum();
        both.ok_or_else(|| format!("{}: the daemon has ended", self.dir.display()))
    }

    /// Returns the resident MiB of the keeper and the worker.
    pub(super) fn memory(&self) -> Result<f64, String> {
        self.sum(|pid| cost::memory(pid, "Rss:"))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // After TERM the keeper takes the volumes down and ends its worker.
        if exec::works("kill", &[&self.pid().to_string()]) {
            drop(self.keeper.wait());
        }
        stop(&mut self.keeper);
        if let Err(error) = fs::remove_dir_all(&self.dir) {
            say(&at(&self.dir)(error));
        }
    }
}
