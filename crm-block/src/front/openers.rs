//! Asks the kernel whether a device is open: in any process of any namespace, mapped, in flight on
//! a socket, mounted, or under a partition, a loop device or another driver.
//!
//! The kernel counts the openers of a block device, but has no call that returns the count. It
//! does drop the device's page cache at the last close, and only then. So a page is put into the
//! cache, and the device is closed and opened again. If the page is still there, somebody else has
//! the device open. The page is the last one. Reading it may fail: it is in the cache all the same.
//!
//! A last close waits for the requests of the device. A worker that is killed in it would never
//! end, and so the worker that has to answer them would never start. So a process of its own asks,
//! the *prober*. It also flushes a device, for the same reason.

use super::error::{FrontError, step};
use super::sys;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::{SigSet, Signal};
use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, PipeReader, Seek, SeekFrom, Write};
use std::num::NonZeroU64;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitCode, Stdio};
use std::sync::{Mutex, PoisonError};

/// The variable that makes this program a prober.
const MARK: &str = "CRM_BLOCK_PROBER";
/// The first word of its questions. The path of the device follows.
const LOOK: &str = "look";
const FLUSH: &str = "flush";
/// Its answers. Any other line is an error.
const OPEN: &str = "open";
const CLOSED: &str = "closed";
const FLUSHED: &str = "flushed";
/// How often the page has to be gone. A page that cannot be read cannot be pinned, and something
/// else may drop it in the microseconds between two looks.
const ROUNDS: u32 = 3;
/// Largest number of probers that wait for a question.
const MOST_IDLE: usize = 8;

/// A prober serves one question at a time, so a device that hangs holds up no other one.
static IDLE: Mutex<Vec<Prober>> = Mutex::new(Vec::new());

/// Returns whether anybody has a block device or a file open. If not, nothing of it is cached.
/// Of a block device, this may read up to [`probed_bytes`] at its end, and wait for that.
pub(super) fn is_open(device: &Path) -> Result<bool, FrontError> {
    match ask(LOOK, device)?.trim_end() {
        OPEN => Ok(true),
        CLOSED => Ok(false),
        why => Err(step("look for openers of", device)(io::Error::other(why))),
    }
}

/// Writes out the page cache of a block device, and flushes the device.
pub(super) fn flush(device: &Path) -> Result<(), FrontError> {
    match ask(FLUSH, device)?.trim_end() {
        FLUSHED => Ok(()),
        why => Err(step("flush", device)(io::Error::other(why))),
    }
}

/// Returns the answer of a prober.
fn ask(question: &str, device: &Path) -> Result<String, FrontError> {
    let line = format!("{question} {}\n", device.display());
    let idle = || IDLE.lock().unwrap_or_else(PoisonError::into_inner);
    let waiting = idle().pop();
    // One that has waited may have been killed meanwhile.
    let answered = match waiting.map(|prober| prober.ask(&line)) {
        Some(Ok(answered)) => Ok(answered),
        Some(Err(_)) | None => Prober::start().and_then(|prober| prober.ask(&line)),
    };
    let (prober, answer) = answered.map_err(step("ask a prober about", device))?;
    let mut idle = idle();
    if idle.len() < MOST_IDLE {
        idle.push(prober);
    }
    Ok(answer)
}

/// Returns the length of the only range of a device that [`is_open`] reads.
pub(crate) fn probed_bytes() -> u64 {
    sys::page_bytes()
}

struct Prober {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl Prober {
    #[expect(
        clippy::disallowed_methods,
        reason = "the worker re-executes itself; crm_agents::exec is for agents and scripts"
    )]
    fn start() -> io::Result<Self> {
        // Not the file on the disk, which may be of another build by now. The name keeps it from
        // being taken for the worker.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("crm-prober").arg("blockd").env(MARK, "1");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let answers = BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        Ok(Self { child, answers })
    }

    fn ask(mut self, line: &str) -> io::Result<(Self, String)> {
        let questions = self.child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        questions.write_all(line.as_bytes())?;
        let mut answer = String::new();
        match self.answers.read_line(&mut answer)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok((self, answer)),
        }
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        // This closes its input first, which ends it.
        if let Err(error) = self.child.wait() {
            tracing::warn!(%error, "cannot wait for a prober");
        }
    }
}

/// Answers questions until the worker ends, if this process was started as a prober.
#[must_use]
pub fn run_as_prober() -> Option<ExitCode> {
    std::env::var_os(MARK)?;
    let answer = |line: io::Result<String>| {
        let said = carry_out(&line?).map_or_else(|error| error.to_string(), str::to_owned);
        writeln!(io::stdout(), "{said}")
    };
    // The kernel sends this signal when somebody opens a file that has a lease.
    let blocked = SigSet::from(Signal::SIGIO).thread_block().map_err(io::Error::from);
    Some(match blocked.and_then(|()| io::stdin().lines().try_for_each(answer)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::debug!(%error, "a prober ends");
            ExitCode::FAILURE
        }
    })
}

/// Returns the answer to a question. The device is closed again by then.
fn carry_out(line: &str) -> io::Result<&'static str> {
    match line.split_once(' ') {
        Some((LOOK, path)) => Ok(if look(Path::new(path))? { OPEN } else { CLOSED }),
        Some((FLUSH, path)) => File::open(path)?.sync_all().map(|()| FLUSHED),
        _ => Err(io::Error::other("unknown question")),
    }
}

fn look(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    let last = if file.metadata()?.is_file() {
        sys::is_only_opener(&file)?.then_some(file)
    } else {
        close_last(file, path)?
    };
    // Whoever has opened it since must not find what was read before.
    last.as_ref().map_or(Ok(()), |file| fadvise(file, 0, None, Advice::DontNeed))?;
    Ok(last.is_none())
}

/// Closes a block device. Returns it opened anew if that was its last close.
fn close_last(mut device: File, path: &Path) -> io::Result<Option<File>> {
    let size = device.seek(SeekFrom::End(0))?;
    let last = size.checked_sub(1).ok_or_else(|| io::Error::other("it has no size"))?;
    let page = last - last % sys::page_bytes();
    if !fetch(&device, page)? && !fs::exists("/proc/self/io")? {
        return Err(io::Error::other("the kernel lacks CONFIG_TASK_IO_ACCOUNTING"));
    }
    let mut pins = Vec::new();
    for _ in 0..ROUNDS {
        drop(device);
        device = File::open(path)?;
        if !fetch(&device, page)? {
            return Ok(None);
        }
        pins.push(pin(&device, page)?);
    }
    drop(pins);
    Ok(Some(device))
}

/// Starts to read a page into the cache, unless it is there. Returns whether it was missing.
fn fetch(device: &File, page: u64) -> io::Result<bool> {
    let reads = || getrusage(UsageWho::RUSAGE_SELF).map(|usage| usage.block_reads());
    let before = reads()?;
    fadvise(device, page, Some(NonZeroU64::MIN), Advice::WillNeed)?;
    Ok(reads()? != before)
}

/// Waits for a page, and puts it into a pipe. While it is there, neither memory pressure nor
/// `drop_caches` takes it from the cache. A last close does.
fn pin(device: &File, page: u64) -> io::Result<PipeReader> {
    let (pin, into) = io::pipe()?;
    if let Err(error) = sys::splice_byte(device, page, &into) {
        tracing::debug!(%error, "the last page of a device cannot be read");
    }
    Ok(pin)
}
