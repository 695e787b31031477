//! Starts all processes of this package: each in its own session, with a clean environment and with
//! limits on time and output.
#![expect(clippy::disallowed_methods, reason = "this module is where processes are started")]

use crate::sys;
use nix::libc::rlimit;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rustix::event::{PollFd, PollFlags};
use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep_until, timeout};

/// Largest output that is kept of each stream, in bytes. The last bytes are kept.
pub const OUTPUT_MAX: usize = 64 << 10;
/// Longest time between SIGTERM and SIGKILL. The actual time is a tenth of the operation's timeout.
pub const TERM_GRACE: Duration = Duration::from_secs(5);
/// Shortest time between SIGTERM and SIGKILL.
const TERM_GRACE_MIN: Duration = Duration::from_millis(200);
/// Time to wait for more output after a process has ended, in case its children still hold its
/// pipes.
const PIPE_GRACE: Duration = Duration::from_millis(200);
/// Time between two looks at an agent that is no child of this process.
const ORPHAN_STEP: Duration = Duration::from_millis(50);

/// The last argument of a native agent that has to enter a session. Its limit of open files
/// follows.
const SESSION: &str = "--session=";

/// The limit of open files with which this process was started, if it has raised it since.
static FILES_AT_START: OnceLock<rlimit> = OnceLock::new();

/// Raises the limit of open files of this process as far as it goes, so that clients cannot use up
/// what agents need. Children keep the old limit: programs that use select(2) fail beyond 1024.
pub fn allow_many_files() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(rlim_cur, rlim_max)| {
        FILES_AT_START.get_or_init(|| rlimit { rlim_cur, rlim_max });
        setrlimit(Resource::RLIMIT_NOFILE, rlim_max, rlim_max)
    });
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// A program to run.
#[derive(Debug, Clone, Default)]
pub struct Job {
    /// Executable.
    pub program: String,
    /// Arguments.
    pub args: Vec<String>,
    /// The whole environment.
    pub env: BTreeMap<String, String>,
    /// Kill the process if the caller stops waiting for it. Not set for operations of resources:
    /// they continue when the daemon ends.
    pub leashed: bool,
}

/// How a process ended.
#[derive(Debug)]
pub enum Ended {
    /// It exited with this code. A signal counts as 128 + its number.
    Exit(i32),
    /// It was killed after its timeout.
    Timeout,
    /// It could not be started.
    NotStarted(io::Error),
}

/// Outcome of a job.
#[derive(Debug)]
pub struct Outcome {
    /// How it ended.
    pub ended: Ended,
    /// Last part of stdout.
    pub stdout: String,
    /// Last part of stderr.
    pub stderr: String,
}

/// Runs a job until it ends or reaches its time limit.
pub async fn run(job: &Job, limit: Duration) -> Outcome {
    run_with(job, String::new(), limit).await
}

/// Like [`run`], with `input` on stdin. The input may contain passwords and is never logged.
pub async fn run_with(job: &Job, input: String, limit: Duration) -> Outcome {
    let mut command = prepare(job, !input.is_empty());
    sys::own_session(&mut command, FILES_AT_START.get().copied());
    watch(job, command, input, limit, drop).await
}

/// Like [`run`], for the agent of a resource. `began` gets the id of its process.
///
/// A native agent enters its session by itself ([`enter_session`]), so the daemon need not fork.
/// With many resources, copying its page tables costs more than the agent.
pub(crate) async fn run_agent(
    job: &Job,
    native: bool,
    limit: Duration,
    began: impl FnOnce(i32),
) -> Outcome {
    let mut command = prepare(job, false);
    if native {
        let files = FILES_AT_START.get().map(|files| files.rlim_cur.to_string());
        command.arg(format!("{SESSION}{}", files.unwrap_or_default()));
    } else {
        sys::own_session(&mut command, FILES_AT_START.get().copied());
    }
    watch(job, command, String::new(), limit, began).await
}

/// Enters a new session if [`run_agent`] has started this process.
pub(crate) fn enter_session() -> io::Result<()> {
    let last = std::env::args_os().last().unwrap_or_default();
    let Some(files) = last.to_str().and_then(|last| last.strip_prefix(SESSION)) else {
        return Ok(());
    };
    let (_, rlim_max) = getrlimit(Resource::RLIMIT_NOFILE)?;
    sys::enter_session(files.parse().ok().map(|rlim_cur| rlimit { rlim_cur, rlim_max }))
}

fn prepare(job: &Job, has_input: bool) -> std::process::Command {
    let mut command = std::process::Command::new(&job.program);
    command
        .args(&job.args)
        .env_clear()
        .envs(&job.env)
        .current_dir("/")
        .stdin(if has_input { Stdio::piped() } else { Stdio::null() })
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

async fn watch(
    job: &Job,
    command: std::process::Command,
    input: String,
    limit: Duration,
    began: impl FnOnce(i32),
) -> Outcome {
    let mut child = match tokio::process::Command::from(command).spawn() {
        Ok(child) => child,
        Err(error) => {
            let (stdout, stderr) = (String::new(), String::new());
            return Outcome { ended: Ended::NotStarted(error), stdout, stderr };
        }
    };
    if let Some(pipe) = child.stdin.take() {
        // A separate task writes the input. A child that reads it late must not block the reading
        // of its output.
        tokio::spawn(feed(pipe, input));
    }
    let group = child.id().and_then(|id| i32::try_from(id).ok());
    if let Some(pid) = group {
        began(pid);
    }
    // If the future is dropped, a leashed job is killed.
    let mut leash = Leash(group.filter(|_| job.leashed));
    let mut out = Tail::new(child.stdout.take());
    let mut err = Tail::new(child.stderr.take());
    let (mut phase, mut until) = (Phase::Running, Instant::now() + limit);
    let status = loop {
        tokio::select! {
            biased;
            status = child.wait() => break Some(status),
            () = out.read(), if out.open() => {}
            () = err.read(), if err.open() => {}
            () = sleep_until(until) => {
                // A native agent has no group before it has entered its session.
                if phase == Phase::Asked && let Err(error) = child.start_kill() {
                    tracing::warn!(%error, "kill a process");
                }
                let Some(next) = escalate(phase, group, limit) else { break None };
                (phase, until) = next;
            }
        }
    };
    if phase != Phase::Running {
        kill_the_rest(group).await;
    }
    let rest = async {
        while out.open() || err.open() {
            tokio::select! {
                biased;
                () = out.read(), if out.open() => {}
                () = err.read(), if err.open() => {}
            }
        }
    };
    if timeout(PIPE_GRACE, rest).await.is_err() {
        // A daemon that the agent has started may keep the pipe open for ever. The output so far is
        // kept.
        tracing::debug!(program = job.program, "a child process still holds the output open");
    }
    leash.0 = None;
    let ended = match (phase, status) {
        (Phase::Running, Some(Ok(status))) => Ended::Exit(exit_code(status)),
        (Phase::Running, Some(Err(error))) => Ended::NotStarted(error),
        (Phase::Running | Phase::Asked | Phase::Killed, _) => Ended::Timeout,
    };
    Outcome { ended, stdout: out.text(), stderr: err.text() }
}

/// Waits for the end of an agent that is no child of this process, and kills it at the limit.
/// Returns whether it has ended in time.
pub(crate) async fn watch_orphan(pid: i32, started: u64, limit: Duration) -> bool {
    let mut phase = Phase::Running;
    let mut until = Instant::now() + limit;
    while start_time(pid) == Some(started) {
        if Instant::now() >= until {
            let Some(next) = escalate(phase, Some(pid), limit) else { break };
            (phase, until) = next;
        }
        sleep_until(Instant::now() + ORPHAN_STEP).await;
    }
    if phase != Phase::Running {
        kill_the_rest(Some(pid)).await;
    }
    phase == Phase::Running
}

/// Kills what is left of the process group of a job that has timed out, and waits for its end.
async fn kill_the_rest(group: Option<i32>) {
    signal_group(group, Signal::SIGKILL);
    match tokio::task::spawn_blocking(move || gone(group)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::error!(?group, %error, "a killed process does not end"),
        Err(error) => tracing::error!(?group, %error, "wait for the end of a killed group"),
    }
}

/// Kills the process group when dropped, unless it has been cleared.
struct Leash(Option<i32>);

impl Drop for Leash {
    fn drop(&mut self) {
        signal_group(self.0.take(), Signal::SIGKILL);
    }
}

/// Writes the input of a child and closes the pipe. A failure is only logged: the child has ended
/// or ignores the rest, and its exit code shows the result.
async fn feed(mut pipe: tokio::process::ChildStdin, input: String) {
    if let Err(error) = pipe.write_all(input.as_bytes()).await {
        tracing::debug!(%error, "a program did not read its input");
    }
}

/// State of a child with respect to its time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    Asked,
    Killed,
}

/// Takes the next step against a child that has reached its time limit: SIGTERM, then SIGKILL.
/// Returns `None` when it still does not end: it hangs in the kernel and is abandoned.
fn escalate(phase: Phase, group: Option<i32>, limit: Duration) -> Option<(Phase, Instant)> {
    let grace = (limit / 10).clamp(TERM_GRACE_MIN, TERM_GRACE);
    match phase {
        Phase::Running => {
            signal_group(group, Signal::SIGTERM);
            Some((Phase::Asked, Instant::now() + grace))
        }
        Phase::Asked => {
            signal_group(group, Signal::SIGKILL);
            Some((Phase::Killed, Instant::now() + TERM_GRACE))
        }
        Phase::Killed => {
            tracing::error!(?group, "a killed process does not end: it hangs in a system call");
            None
        }
    }
}

fn exit_code(status: std::process::ExitStatus) -> i32 {
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0))
}

fn signal_group(group: Option<i32>, signal: Signal) {
    let Some(group) = group else { return };
    match killpg(Pid::from_raw(group), signal) {
        Ok(()) | Err(nix::errno::Errno::ESRCH) => {}
        Err(error) => tracing::warn!(%error, group, "signal a process group"),
    }
}

/// Waits until all processes of a killed group have ended. kill(2) only sends the signal, and the
/// next operation on the resource must not run beside processes of this one.
///
/// # Errors
/// A process does not end within [`TERM_GRACE`], because it hangs in the kernel.
fn gone(group: Option<i32>) -> io::Result<()> {
    let Some(group) = group else { return Ok(()) };
    let until = Instant::now() + TERM_GRACE;
    for member in members(group) {
        let Some(pid) = rustix::process::Pid::from_raw(member) else { continue };
        // A process that cannot be opened has ended in the meantime.
        let Ok(fd) = rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty()) else {
            continue;
        };
        let left = until.saturating_duration_since(Instant::now());
        let limit = rustix::event::Timespec::try_from(left).map_err(io::Error::other)?;
        let mut watched = [PollFd::new(&fd, PollFlags::IN)];
        if rustix::event::poll(&mut watched, Some(&limit))? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("process {member} hangs in the kernel"),
            ));
        }
    }
    Ok(())
}

/// Returns the fields of `/proc/PID/stat` after the name in parentheses (proc(5)).
fn stat(pid: i32) -> Option<Vec<String>> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(stat.rsplit_once(')')?.1.split_whitespace().map(str::to_owned).collect())
}

/// Returns when a process was started, in clock ticks since the boot. `None`: it has ended.
pub(crate) fn start_time(pid: i32) -> Option<u64> {
    let fields = stat(pid)?;
    let ended = matches!(fields.first()?.as_str(), "Z" | "X");
    fields.get(19).filter(|_| !ended)?.parse().ok()
}

/// Returns the processes of a group.
fn members(group: i32) -> Vec<i32> {
    let of_group = |pid: &i32| (stat(*pid)?.get(2)?.parse() == Ok(group)).then_some(());
    let Ok(all) = std::fs::read_dir("/proc") else { return Vec::new() };
    let pids = all.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.filter(|pid| of_group(pid).is_some()).collect()
}

/// Collects the last part of a stream.
#[derive(Debug)]
struct Tail<R> {
    stream: Option<R>,
    kept: Vec<u8>,
}

impl<R: AsyncRead + Unpin> Tail<R> {
    const fn new(stream: Option<R>) -> Self {
        Self { stream, kept: Vec::new() }
    }

    const fn open(&self) -> bool {
        self.stream.is_some()
    }

    /// Reads once. A read error counts as the end of the stream, and the output so far is kept.
    async fn read(&mut self) {
        let Some(stream) = self.stream.as_mut() else { return };
        let mut chunk = vec![0; 8 << 10];
        let read = stream.read(&mut chunk).await.unwrap_or(0);
        if read == 0 {
            self.stream = None;
        }
        self.kept.extend(chunk.iter().take(read));
        if self.kept.len() > 2 * OUTPUT_MAX {
            self.kept.drain(..self.kept.len() - OUTPUT_MAX);
        }
    }

    fn text(&self) -> String {
        let from = self.kept.len().saturating_sub(OUTPUT_MAX);
        String::from_utf8_lossy(self.kept.get(from..).unwrap_or_default()).into_owned()
    }
}

/// Runs a helper program of a native agent, without a shell, and returns its stdout.
///
/// # Errors
/// The program cannot be started, or its exit code is not 0. The error has the end of its stderr.
pub fn call(program: &str, args: &[&str]) -> io::Result<String> {
    call_with(program, args, "")
}

/// Like [`call`], with `input` on stdin. The input is short: it fits into a pipe.
///
/// # Errors
/// Those of [`call`], or the program ends before it has read its input.
pub fn call_with(program: &str, args: &[&str], input: &str) -> io::Result<String> {
    let run = || {
        let mut child = std::process::Command::new(program)
            .args(args)
            .env("LC_ALL", "C")
            .stdin(if input.is_empty() { Stdio::null() } else { Stdio::piped() })
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let written =
            child.stdin.take().map_or(Ok(()), |mut pipe| pipe.write_all(input.as_bytes()));
        let output = child.wait_with_output()?;
        written.map(|()| output)
    };
    let output = run().map_err(|e| io::Error::new(e.kind(), format!("{program}: {e}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = last_message(&String::from_utf8_lossy(&output.stderr));
    Err(io::Error::other(format!("{program} {}: {message}", args.join(" "))))
}

/// Returns the last lines of a program's messages as one line. Many programs end with a general
/// hint, and name the cause before it.
#[must_use]
pub fn last_message(text: &str) -> String {
    const LINES: usize = 3;
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    lines.rchunks(LINES).next().map_or_else(|| "no message".to_owned(), |last| last.join(" "))
}

/// Like [`call`], for programs whose exit code has more meanings than success and failure. Returns
/// the code and all output.
///
/// # Errors
/// The program cannot be started, or a signal ended it.
pub fn call_for_code(program: &str, args: &[&str]) -> io::Result<(i32, String)> {
    let output = std::process::Command::new(program)
        .args(args)
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .output()
        .map_err(|e| io::Error::new(e.kind(), format!("{program}: {e}")))?;
    let code = output.status.code();
    let code = code.ok_or_else(|| io::Error::other(format!("{program}: {}", output.status)))?;
    let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    Ok((code, format!("{out}\n{err}")))
}

/// Starts a daemon that survives the agent: in its own session, with its output in `log`. Waits
/// until it has gone to the background.
///
/// # Errors
/// The daemon cannot be started, or its first process fails.
pub fn daemon(program: &str, args: &[&str], log: &Path) -> io::Result<()> {
    let log = std::fs::OpenOptions::new().create(true).append(true).open(log)?;
    let mut command = std::process::Command::new(program);
    command.args(args).current_dir("/").stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    sys::own_session(&mut command, FILES_AT_START.get().copied());
    let status = command.status()?;
    if status.success() {
        Ok(())
    } else {
        Err(io::Error::other(format!("{program} ended with {status}")))
    }
}

/// Starts a program without waiting for its end: in its own session, with its output in `log` or
/// dropped. Returns its process id.
///
/// # Errors
/// The program cannot be started.
pub fn detach(program: &Path, args: &[&str], log: Option<&Path>) -> io::Result<u32> {
    let output = || match log {
        Some(log) => {
            let file = std::fs::OpenOptions::new().create(true).append(true).open(log)?;
            io::Result::Ok(Stdio::from(file))
        }
        None => Ok(Stdio::null()),
    };
    let mut command = std::process::Command::new(program);
    command.args(args).current_dir("/").stdin(Stdio::null()).stdout(output()?).stderr(output()?);
    sys::own_session(&mut command, FILES_AT_START.get().copied());
    command.spawn().map(|child| child.id())
}

/// Returns the environment of a program that is no OCF agent.
pub(crate) fn plain_environment() -> BTreeMap<String, String> {
    let pairs = [("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"), ("LC_ALL", "C")];
    pairs.into_iter().map(|(n, v)| (n.to_owned(), v.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_gets_its_input() {
        assert_eq!(call_with("cat", &[], "action=metadata\n").unwrap(), "action=metadata\n");
        assert_eq!(call("cat", &[]).unwrap(), "");
    }

    #[test]
    fn a_hint_in_the_last_line_does_not_hide_the_cause() {
        let text = "mount: /srv: bad superblock.\n       dmesg(1) may have more information.\n";
        let error = call_with("sh", &["-c", "cat >&2; exit 32"], text).unwrap_err().to_string();
        assert!(error.contains("bad superblock. dmesg(1)"), "{error}");
    }
}
