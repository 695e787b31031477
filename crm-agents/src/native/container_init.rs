//! The first process of a container: finds it, sees whether it is frozen, and ends it.

use super::context::{Failure, note};
use super::holders::{self, Holder};
use super::mounts;
use crate::sys;
use crm_host::openers::processes;
use nix::libc;
use nix::sys::signal::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Pause before an init is asked again to shut down. One that has just started does not hear it.
const ASK_AGAIN: Duration = Duration::from_secs(2);

/// The first process of a container.
#[derive(Debug)]
pub(super) struct Init(i32);

/// A control group that can be frozen.
#[derive(Debug)]
enum Freezer {
    V1(PathBuf),
    V2(PathBuf),
}

/// Returns a line of `/proc/PID/status`.
fn field<'a>(status: &'a str, name: &str) -> &'a str {
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().trim()
}

/// Returns the signal that shuts down the init with this status. `halt` is that of systemd, which
/// blocks it, to read it from a file. Other inits act on a power failure.
fn shutdown_signal(status: &str, halt: i32) -> i32 {
    let blocked = u64::from_str_radix(field(status, "SigBlk"), 16).unwrap_or(0);
    if (blocked >> (halt - 1)) & 1 == 1 { halt } else { libc::SIGPWR }
}

impl Init {
    /// Returns the child of an engine that is the first process of its namespace, once it has
    /// stopped being a copy of the engine.
    pub(super) fn below(engine: i32) -> Option<Self> {
        let command = |pid: i32| fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let is_init = |init: &Self| {
            let status = init.read("status");
            field(&status, "PPid").parse() == Ok(engine)
                && field(&status, "NSpid").ends_with("\t1")
                && ![Vec::new(), command(engine)].contains(&command(init.0))
        };
        processes().map(|(pid, _)| Self(pid)).find(is_init)
    }

    /// The files of a process that has ended are empty.
    fn read(&self, file: &str) -> String {
        fs::read_to_string(format!("/proc/{}/{file}", self.0)).unwrap_or_default()
    }

    fn freezers(&self) -> Vec<Freezer> {
        let all = mounts::all();
        let freezer = |line: &str| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            if controllers.is_empty() {
                let mount = all.iter().find(|m| m.kind == "cgroup2")?;
                return Some(Freezer::V2(mount.target.join(path)));
            }
            let name = controllers.split(',').find(|name| *name == "freezer")?;
            let has = |m: &&mounts::Mount| m.options.iter().any(|option| option == name);
            let mount = all.iter().filter(|m| m.kind == "cgroup").find(has)?;
            Some(Freezer::V1(mount.target.join(path)))
        };
        self.read("cgroup").lines().filter_map(freezer).collect()
    }

    /// Returns whether a signal has stopped it, or its control group or one above is frozen.
    pub(super) fn is_frozen(&self) -> bool {
        let says = |file: PathBuf, word: &str| {
            fs::read_to_string(file).is_ok_and(|text| text.lines().any(|line| line == word))
        };
        field(&self.read("status"), "State").starts_with('T')
            || self.freezers().iter().any(|freezer| match freezer {
                Freezer::V1(group) => says(group.join("freezer.state"), "FROZEN"),
                Freezer::V2(group) => says(group.join("cgroup.events"), "frozen 1"),
            })
    }

    /// Lets a frozen container go on, so that it can shut down. It runs as `unit`.
    pub(super) fn thaw(&self, unit: &str) -> Result<(), Failure> {
        if !self.is_frozen() {
            return Ok(());
        }
        // A group that also has other processes of the node is left alone.
        let own = |group: &&Path| {
            let mut parts = group.iter().filter_map(|part| part.to_str());
            parts.any(|part| part == unit || part.starts_with("lxc.payload."))
        };
        for freezer in self.freezers() {
            let (group, file, word) = match &freezer {
                Freezer::V1(group) => (group, "freezer.state", "THAWED"),
                Freezer::V2(group) => (group, "cgroup.freeze", "0"),
            };
            for path in group.ancestors().filter(own).map(|group| group.join(file)) {
                match fs::write(&path, word) {
                    // The container has gone on and ended.
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    done => done.map_err(|e| Failure::io(&path.display().to_string(), &e))?,
                }
            }
        }
        self.signal(libc::SIGCONT);
        Ok(())
    }

    fn signal(&self, number: i32) {
        if let Err(error) = sys::send_signal(self.0, number) {
            note(&format!("signal {number} for the init of the container: {error}"));
        }
    }

    fn holder(&self) -> [Holder; 1] {
        [Holder { pid: self.0, name: "init".to_owned() }]
    }

    /// Asks it to shut down. `may_wait` gets the time since then, every few seconds. Returns
    /// whether the init has ended before that said no.
    pub(super) fn shut_down(&self, may_wait: impl Fn(Duration) -> bool) -> bool {
        let since = Instant::now();
        while may_wait(since.elapsed()) {
            self.signal(shutdown_signal(&self.read("status"), libc::SIGRTMIN() + 3));
            if holders::see_off(&self.holder(), ASK_AGAIN) {
                return true;
            }
        }
        false
    }

    /// Kills it, and with it all processes of the container. Waits up to `limit` for their end.
    pub(super) fn kill(&self, limit: Duration) {
        holders::send_away(&self.holder(), Signal::SIGKILL, limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_systemd_gets_its_own_signal() {
        let signal = |mask| shutdown_signal(&format!("Name:\tinit\nSigBlk:\t{mask}\n"), 37);
        assert_eq!(signal("7fe3c0fe28014a03"), 37);
        assert_eq!(signal("0000000000000000"), libc::SIGPWR);
        assert_eq!(signal("0000000020014a07"), libc::SIGPWR);
    }
}
