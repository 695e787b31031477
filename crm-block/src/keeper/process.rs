//! The keeper process: takes over or starts the worker, holds its descriptors, and starts a new
//! worker when it dies or hangs.

use super::message::{ToKeeper, ToWorker, receive, send};
use super::pulse::Watch;
use super::terms::{Deposit, KeeperError, MARK, chain, is_final, socket_path, worker_lock};
use crm_proto::notify::ServiceManager;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, UnixAddr, connect, getsockopt, socket, socketpair, sockopt,
};
use rustix::process::{PidfdFlags, pidfd_open, pidfd_send_signal};
use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Pause before the second restart in a row. It doubles each time. The first restart is immediate.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Longest pause between two starts.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// The pause is reset after a worker has run this long, and by a reload.
const STEADY: Duration = Duration::from_secs(10);
/// Interval between two checks of a worker that is starting or ending.
const LOOK: Duration = Duration::from_millis(100);

/// The keeper.
#[derive(Debug)]
pub(super) struct Keeper {
    signals: SignalFd,
    deposits: BTreeMap<String, Deposit>,
    /// SIGTERM or SIGINT has arrived.
    ending: bool,
    /// Path of this program at its start. After an upgrade, the new program is there.
    program: PathBuf,
    run_dir: PathBuf,
    manager: ServiceManager,
    /// Held as long as the process runs, so that a run directory has only one keeper.
    _lock: File,
}

/// The keeper's view of the worker.
#[derive(Debug)]
struct Worker {
    socket: OwnedFd,
    pid: i32,
    /// The pidfd of the worker: readable when the worker has died.
    process: OwnedFd,
    /// `None` = an earlier keeper started the worker, so its exit status is not available here.
    child: Option<Child>,
}

impl Worker {
    fn new(socket: OwnedFd, pid: i32, child: Option<Child>) -> io::Result<Self> {
        let id = rustix::process::Pid::from_raw(pid).ok_or(io::ErrorKind::NotFound)?;
        let process = pidfd_open(id, PidfdFlags::empty())?;
        Ok(Self { socket, pid, process, child })
    }

    /// Sends a signal to the worker. A dead worker is no error.
    fn signal(&self, signal: Signal) -> io::Result<()> {
        let signal = rustix::process::Signal::from_named_raw(signal as i32);
        let signal = signal.ok_or(io::ErrorKind::InvalidInput)?;
        match pidfd_send_signal(&self.process, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Takes the keeper's lock. An agent holds it for a moment, when it looks whether a keeper runs.
fn take(lock: &File) -> Result<(), TryLockError> {
    let until = Instant::now() + LOOK;
    loop {
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) if Instant::now() < until => std::thread::yield_now(),
            taken => return taken,
        }
    }
}

impl Keeper {
    pub(super) fn new() -> io::Result<Self> {
        let run_dir = crm_host::paths::run_dir();
        fs::create_dir_all(&run_dir)?;
        let lock = File::create(crm_host::paths::keeper_lock())?;
        if let Err(error) = take(&lock) {
            tracing::error!(run_dir = %run_dir.display(), "another keeper runs here");
            return Err(error.into());
        }
        let mut set = SigSet::empty();
        for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
            set.add(signal);
        }
        set.thread_block()?;
        let flags = SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK;
        let signals = SignalFd::with_flags(&set, flags)?;
        let program = std::env::current_exe()?;
        let deposits = BTreeMap::new();
        let manager = ServiceManager::from_environment(|error| {
            tracing::warn!(%error, "cannot send a message to the service manager");
        });
        Ok(Self { signals, deposits, ending: false, program, run_dir, manager, _lock: lock })
    }

    pub(super) fn keep(mut self) -> io::Result<ExitCode> {
        let mut pause = Duration::ZERO;
        loop {
            let started = Instant::now();
            let Some(worker) = self.find_worker()? else { return Ok(ExitCode::SUCCESS) };
            self.manager.ready();
            let status = self.serve_to_the_end(worker)?;
            if !self.goes_on(status) {
                tracing::info!(?status, "worker ended");
                return Ok(status.map_or(ExitCode::SUCCESS, exit_code));
            }
            let is_reload = status.and_then(|end| end.signal()) == Some(Signal::SIGHUP as i32);
            if is_reload || started.elapsed() >= STEADY {
                pause = Duration::ZERO;
            }
            let deposits = self.deposits.len();
            tracing::error!(?status, deposits, ?pause, "worker died; starting the next one");
            self.signal_within(pause)?;
            pause = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        }
    }

    /// Returns whether to start another worker after one that ended with `status`. An unknown
    /// status counts as a crash: this keeper was started to have the volumes served, whatever
    /// signals the worker had received before.
    fn goes_on(&self, status: Option<ExitStatus>) -> bool {
        let died = status.is_none_or(|status| status.signal().is_some());
        let keeps_devices = !self.deposits.is_empty();
        if self.ending { died && keeps_devices } else { died || keeps_devices }
    }

    /// Returns the running worker, or starts one. `None` = no worker is running and none is needed
    /// any more.
    fn find_worker(&mut self) -> io::Result<Option<Worker>> {
        loop {
            let lock = File::create(worker_lock(&self.run_dir))?;
            let worker = match lock.try_lock() {
                Ok(()) if self.ending && self.deposits.is_empty() => return Ok(None),
                Ok(()) => Some(self.start_worker(&lock)?),
                Err(TryLockError::WouldBlock) => self.adopt_worker()?,
                Err(TryLockError::Error(error)) => return Err(error),
            };
            if let Some(worker) = worker {
                if self.ending {
                    worker.signal(Signal::SIGTERM)?;
                }
                return Ok(Some(worker));
            }
            // The other worker is starting or ending. No event reports when that is over.
            self.signal_within(LOOK)?;
        }
    }

    fn start_worker(&self, lock: &File) -> io::Result<Worker> {
        let (mine, theirs) =
            socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?;
        let child = spawn(&self.program, theirs)?;
        let pid = i32::try_from(child.id()).map_err(io::Error::other)?;
        let worker = Worker::new(mine, pid, Some(child))?;
        if let Err(error) = self.hand_over(worker.socket.as_fd(), lock) {
            tracing::warn!(error = chain(&error), "hand-over to the new worker");
        }
        Ok(worker)
    }

    /// Connects to the worker that an earlier keeper left. `None` = it does not listen yet, or not
    /// any more.
    fn adopt_worker(&self) -> io::Result<Option<Worker>> {
        let socket =
            socket(AddressFamily::Unix, SockType::SeqPacket, SockFlag::SOCK_CLOEXEC, None)?;
        let address = UnixAddr::new(&socket_path(&self.run_dir))?;
        match connect(socket.as_raw_fd(), &address) {
            Ok(()) => {}
            Err(Errno::ENOENT | Errno::ECONNREFUSED) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        let pid = getsockopt(&socket, sockopt::PeerCredentials)?.pid();
        let worker = match Worker::new(socket, pid, None) {
            Err(error) if error.raw_os_error() == Some(Errno::ESRCH as i32) => return Ok(None),
            worker => worker?,
        };
        // The pidfd does not report a death after the connection was made, so the worker is alive
        // and the process id was still its own.
        let mut fds = [PollFd::new(worker.socket.as_fd(), PollFlags::empty())];
        if poll(&mut fds, PollTimeout::ZERO)? > 0 {
            return Ok(None);
        }
        tracing::info!(pid, "took over the running worker");
        Ok(Some(worker))
    }

    /// Holds the worker's descriptors and serves its requests until it has died.
    fn serve_to_the_end(&mut self, mut worker: Worker) -> io::Result<Option<ExitStatus>> {
        let mut listening = true;
        // `None` = the worker has been killed.
        let mut watch = Some(Watch::new(&self.run_dir, worker.pid));
        loop {
            if watch.as_mut().is_some_and(Watch::hangs) {
                tracing::error!(
                    pid = worker.pid,
                    "worker hangs; killing it, and waiting for its end"
                );
                worker.signal(Signal::SIGKILL)?;
                watch = None;
            }
            // Also while a killed worker lingers: a new keeper could do no more, and the devices
            // would be lost with this one.
            self.manager.alive();
            let dead = self.wait(&worker, listening, watch.as_ref().map(Watch::due_in))?;
            if let Some(signal) = self.read_signal()? {
                worker.signal(signal)?;
            }
            listening = listening && self.serve(worker.socket.as_fd());
            if dead {
                while listening {
                    listening = self.serve(worker.socket.as_fd());
                }
                return worker.child.as_mut().map(Child::wait).transpose();
            }
        }
    }

    /// Waits for a signal, a message or the worker's death. Returns true for the latter, and false
    /// also after `limit`, or when the service manager expects a sign of life.
    fn wait(&self, worker: &Worker, listening: bool, limit: Option<Duration>) -> io::Result<bool> {
        let mut fds = vec![
            PollFd::new(worker.process.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.signals.as_fd(), PollFlags::POLLIN),
        ];
        if listening {
            fds.push(PollFd::new(worker.socket.as_fd(), PollFlags::POLLIN));
        }
        // The limit of poll is rounded down to milliseconds.
        let limit = limit.map(|limit| limit + Duration::from_millis(1));
        let pace = self.manager.pace().into_iter().chain(limit).min().map(PollTimeout::try_from);
        match poll(&mut fds, pace.and_then(Result::ok).unwrap_or(PollTimeout::NONE)) {
            Ok(_) => {}
            Err(Errno::EINTR) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        Ok(fds[0].any() == Some(true))
    }

    /// Sends the deposits of the previous worker, and at the end the right to serve.
    fn hand_over(&self, socket: BorrowedFd<'_>, lock: &File) -> Result<(), KeeperError> {
        for deposit in self.deposits.values() {
            let message =
                ToWorker::Kept { label: deposit.label.clone(), blob: deposit.blob.clone() };
            let fds: Vec<BorrowedFd<'_>> = deposit.fds.iter().map(|fd| fd.as_fd()).collect();
            send(socket, &message, &fds)?;
        }
        send(socket, &ToWorker::EndOfKept, &[lock.as_fd()])
    }

    /// Handles one message, if there is one. Returns false when the worker has closed its side.
    fn serve(&mut self, socket: BorrowedFd<'_>) -> bool {
        let mut fds = [PollFd::new(socket, PollFlags::POLLIN)];
        if !matches!(poll(&mut fds, PollTimeout::ZERO), Ok(1..)) {
            return true;
        }
        let outcome = match receive(socket) {
            Ok(Some((message, fds))) => {
                self.record(message, fds);
                send(socket, &ToWorker::Done, &[]).map(|()| true)
            }
            Ok(None) => Ok(false),
            Err(error) => Err(error),
        };
        outcome.unwrap_or_else(|error| {
            tracing::debug!(error = chain(&error), "worker's socket");
            false
        })
    }

    fn record(&mut self, message: ToKeeper, fds: Vec<OwnedFd>) {
        match message {
            ToKeeper::Deposit { label, blob } => {
                let fds = fds.into_iter().map(Arc::new).collect();
                self.deposits.insert(label.clone(), Deposit { label, blob, fds });
            }
            ToKeeper::Withdraw { label } => {
                self.deposits.remove(&label);
            }
        }
    }

    fn read_signal(&mut self) -> io::Result<Option<Signal>> {
        let Some(info) = self.signals.read_signal()? else { return Ok(None) };
        let number = i32::try_from(info.ssi_signo).map_err(io::Error::other)?;
        let signal = Signal::try_from(number)?;
        if is_final(signal) {
            self.ending = true;
            self.manager.stopping();
        }
        Ok(Some(signal))
    }

    /// Waits for `pause` or until a signal arrives.
    fn signal_within(&mut self, pause: Duration) -> io::Result<()> {
        self.manager.alive();
        let pause = PollTimeout::try_from(pause).unwrap_or(PollTimeout::ZERO);
        match poll(&mut [PollFd::new(self.signals.as_fd(), PollFlags::POLLIN)], pause) {
            Ok(_) | Err(Errno::EINTR) => self.read_signal().map(drop),
            Err(error) => Err(error.into()),
        }
    }
}

/// Starts this program again as the worker, with `socket` as its standard input.
#[expect(
    clippy::disallowed_methods,
    reason = "the keeper re-executes itself; crm_agents::exec is for agents and scripts"
)]
fn spawn(program: &Path, socket: OwnedFd) -> io::Result<Child> {
    let mut args = std::env::args_os();
    let program = if program.exists() { program } else { Path::new("/proc/self/exe") };
    let mut command = Command::new(program);
    if let Some(name) = args.next() {
        command.arg0(name);
    }
    let me = std::process::id().to_string();
    command.args(args).env(MARK, me).stdin(Stdio::from(socket)).spawn()
}

fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    code.map_or(ExitCode::FAILURE, ExitCode::from)
}
