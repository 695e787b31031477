//! Runs a tool in its own process group, with a clean environment and a time limit.

use crate::Error;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// How long a late tool gets after each signal.
const GRACE: Duration = Duration::from_secs(2);

/// What a tool has left.
#[derive(Debug)]
pub(crate) struct Output {
    /// The program and its first argument, unless that is an option.
    title: String,
    pub(crate) status: ExitStatus,
    pub(crate) stdout: String,
    stderr: String,
}

impl Output {
    /// Returns what the tool has printed, or its complaint if it has failed.
    pub(crate) fn text(self) -> Result<String, Error> {
        if self.status.success() {
            return Ok(self.stdout);
        }
        let words: Vec<&str> = self.stderr.split_whitespace().collect();
        let why = if words.is_empty() { self.status.to_string() } else { words.join(" ") };
        Err(Error(format!("`{}` failed: {why}", self.title)))
    }
}

/// Runs a tool that has to succeed, and returns what it has printed.
pub(crate) fn run(program: &str, words: &[&str], limit: Duration) -> Result<String, Error> {
    output(program, words, limit)?.text()
}

/// Runs a tool to its end, whatever its status.
pub(crate) fn output(program: &str, words: &[&str], limit: Duration) -> Result<Output, Error> {
    let verb = words.first().filter(|word| !word.starts_with('-'));
    let title = verb.map_or_else(|| program.to_owned(), |verb| format!("{program} {verb}"));
    let failed = |error: io::Error| Error(format!("cannot run `{title}`: {error}"));
    tracing::debug!(program, ?words, "running");
    // Files, not pipes: a daemon that the tool starts could keep a pipe open.
    let (stdout, stderr) = (capture().map_err(failed)?, capture().map_err(failed)?);
    #[expect(clippy::disallowed_methods, reason = "this package blocks and has no runtime")]
    let mut command = Command::new(program);
    command.args(words).current_dir("/").process_group(0).stdin(Stdio::null());
    command.env_clear().envs([("PATH", PATH), ("LC_ALL", "C"), ("LVM_SUPPRESS_FD_WARNINGS", "1")]);
    command.stdout(stdout.try_clone().map_err(failed)?).stderr(stderr.try_clone().map_err(failed)?);
    let child = command.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            Error(format!("`{program}` is not installed: install the package {}", package(program)))
        }
        _ => failed(error),
    })?;
    let Some(status) = finish(child, limit).map_err(failed)? else {
        let seconds = limit.as_secs();
        return Err(Error(format!("`{title}` did not end in {seconds} s: check the pool's disks")));
    };
    let (stdout, stderr) = (read(stdout).map_err(failed)?, read(stderr).map_err(failed)?);
    Ok(Output { title, status, stdout, stderr })
}

fn package(program: &str) -> &str {
    match program {
        "lvm" => "lvm2",
        "zfs" | "zpool" => "zfsutils-linux",
        "blkid" | "wipefs" => "util-linux",
        "udevadm" => "udev",
        "thin_check" => "thin-provisioning-tools",
        other => other,
    }
}

fn capture() -> io::Result<File> {
    Ok(memfd_create("output", MemfdFlags::CLOEXEC)?.into())
}

fn read(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the child's status, or ends its group and returns `None` if it is late.
fn finish(mut child: Child, limit: Duration) -> io::Result<Option<ExitStatus>> {
    // The child is reaped last, so its id cannot go to another process before the signals.
    let id = Pid::from_child(&child);
    let in_time = ends(id, limit);
    if matches!(in_time, Ok(true)) {
        return child.wait().map(Some);
    }
    // SIGTERM first, because LVM then does not stop between suspending and resuming a device.
    let ended = [Signal::TERM, Signal::KILL].map(|signal| {
        kill_process_group(id, signal)?;
        ends(id, GRACE)
    });
    // A child that is stuck in the kernel ends only when its disk answers.
    std::thread::Builder::new().name("pool-reaper".to_owned()).spawn(move || {
        if let Err(error) = child.wait() {
            tracing::warn!(%error, "cannot wait for a tool");
        }
    })?;
    ended.into_iter().chain([in_time]).try_for_each(|result| result.map(drop))?;
    Ok(None)
}

/// Waits for the end of a child without reaping it. Returns whether it came in time.
fn ends(id: Pid, limit: Duration) -> io::Result<bool> {
    let handle = pidfd_open(id, PidfdFlags::empty())?;
    let start = Instant::now();
    loop {
        let left = Timespec::try_from(limit.saturating_sub(start.elapsed()));
        let left = left.map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(&handle, PollFlags::IN)], Some(&left)) {
            Err(Errno::INTR) => {}
            ready => return Ok(ready? > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limit::USUAL;

    #[test]
    fn a_tool_inherits_no_variables() {
        let text = run("env", &[], USUAL).unwrap();
        let names: Vec<_> = text.lines().filter_map(|line| line.split('=').next()).collect();
        assert_eq!(names, ["LC_ALL", "LVM_SUPPRESS_FD_WARNINGS", "PATH"]);
    }

    #[test]
    fn a_failure_is_one_line_with_the_complaint() {
        let error = run("sh", &["-c", "printf '  no\\n  room\\n' >&2; exit 5"], USUAL);
        assert_eq!(error.unwrap_err().0, "`sh` failed: no room");
        let error = run("crm-no-such-tool", &[], USUAL).unwrap_err();
        assert!(error.0.contains("is not installed"), "{error}");
    }

    #[test]
    fn a_late_tool_is_killed_with_its_children() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let script = "trap '' TERM; exec 3>\"$0\"; flock 3; sleep 100 & wait";
        let start = Instant::now();
        let late = run("sh", &["-c", script, path.to_str().unwrap()], Duration::from_secs(2));
        assert!(late.unwrap_err().0.contains("did not end in 2 s"));
        // The lock is free only when the shell and its child are gone.
        File::open(path).unwrap().lock().unwrap();
        assert!(start.elapsed() < USUAL);
    }
}
