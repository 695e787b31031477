//! The worker's connection to its keeper: stores deposits, and passes them on to a new keeper.

use super::message::{ToKeeper, ToWorker, receive, send};
use super::pulse;
use super::terms::{Deposit, KeeperError, MARK, is_final, socket_path, worker_lock};
use nix::errno::Errno;
use nix::poll::{PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, UnixAddr, bind, getsockopt, listen, socket, sockopt,
};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// Pause after a connection that could not be accepted, in milliseconds.
const PAUSE_MS: u16 = 1000;

/// What the worker has to get through before each sign of life.
static CHECK: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

/// The worker's handle to its keeper. Cheap to clone.
#[derive(Debug, Clone)]
pub struct KeeperHandle(Arc<Mutex<Care>>);

#[derive(Debug, Default)]
struct Care {
    /// `None` while there is no keeper.
    keeper: Option<OwnedFd>,
    /// Deposits that the keeper holds, or that the next keeper will get.
    deposits: BTreeMap<String, Deposit>,
    /// Held as long as the process runs, so that a run directory has only one worker.
    _lock: Option<OwnedFd>,
}

impl Care {
    /// Sends a request to the keeper, if there is one. A keeper that is gone is no error: the next
    /// keeper gets all deposits.
    fn ask(&mut self, message: &ToKeeper, fds: &[BorrowedFd<'_>]) -> Result<(), KeeperError> {
        let Some(keeper) = &self.keeper else { return Ok(()) };
        let answer = match send(keeper.as_fd(), message, fds) {
            Ok(()) => receive(keeper.as_fd())?,
            Err(KeeperError::Socket(error))
                if matches!(
                    error.kind(),
                    io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
                ) =>
            {
                None
            }
            Err(error) => return Err(error),
        };
        match answer {
            Some((ToWorker::Done, _)) => Ok(()),
            Some((ToWorker::Kept { .. } | ToWorker::EndOfKept, _)) => Err(KeeperError::OutOfTurn),
            None => {
                tracing::warn!("the keeper has ended; the next one takes over");
                self.keeper = None;
                Ok(())
            }
        }
    }

    fn entrust(&mut self, deposit: &Deposit) -> Result<(), KeeperError> {
        let message =
            ToKeeper::Deposit { label: deposit.label.clone(), blob: deposit.blob.clone() };
        let fds: Vec<BorrowedFd<'_>> = deposit.fds.iter().map(|fd| fd.as_fd()).collect();
        self.ask(&message, &fds)
    }
}

impl KeeperHandle {
    /// Returns a handle without a keeper: no device survives this process. For tests and for
    /// running without a supervisor.
    #[must_use]
    pub fn none() -> Self {
        Self(Arc::default())
    }

    fn lock(&self) -> MutexGuard<'_, Care> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Deposits copies of `fds` with the keeper, together with the data that the next worker needs.
    ///
    /// # Errors
    /// The process has no descriptors left, or the keeper's reply is invalid.
    pub fn deposit(
        &self,
        label: &str,
        blob: &str,
        fds: &[BorrowedFd<'_>],
    ) -> Result<(), KeeperError> {
        let copies = fds.iter().map(|fd| fd.try_clone_to_owned().map(Arc::new));
        let fds = copies.collect::<io::Result<_>>().map_err(KeeperError::Socket)?;
        let deposit = Deposit { label: label.to_owned(), blob: blob.to_owned(), fds };
        let mut care = self.lock();
        care.entrust(&deposit)?;
        care.deposits.insert(deposit.label.clone(), deposit);
        Ok(())
    }

    /// Withdraws the deposit `label`. An unknown label is no error.
    ///
    /// # Errors
    /// The keeper's reply is invalid.
    pub fn withdraw(&self, label: &str) -> Result<(), KeeperError> {
        let mut care = self.lock();
        care.deposits.remove(label);
        care.ask(&ToKeeper::Withdraw { label: label.to_owned() }, &[])
    }

    /// Lets the worker count as alive only while `check` returns. It should take the locks that
    /// serving needs, and never wait for a disk. Only the first call has an effect.
    pub(crate) fn alive_while(check: impl Fn() + Send + Sync + 'static) {
        CHECK.get_or_init(|| Box::new(check));
    }

    /// Returns all deposits. At the start these are the ones that the previous worker left.
    #[must_use]
    pub fn inherited(&self) -> Vec<Deposit> {
        self.lock().deposits.values().cloned().collect()
    }

    /// Returns the handle if a keeper started this process. Fails if that keeper died before the
    /// hand-over was complete.
    pub(super) fn from_environment() -> Result<Option<Self>, KeeperError> {
        let input = io::stdin();
        let is_worker = std::env::var_os(MARK).is_some()
            // a child of a worker inherits the variable, not the socket
            && getsockopt(&input, sockopt::SockType) == Ok(SockType::SeqPacket);
        if !is_worker {
            return Ok(None);
        }
        let keeper = input.as_fd().try_clone_to_owned().map_err(KeeperError::Socket)?;
        let null = OpenOptions::new().read(true).open("/dev/null").map_err(KeeperError::Socket)?;
        nix::unistd::dup2_stdin(&null).map_err(|error| KeeperError::Socket(error.into()))?;
        let mut care = Care::default();
        let lock = loop {
            match receive(keeper.as_fd())? {
                Some((ToWorker::Kept { label, blob }, fds)) => {
                    let fds = fds.into_iter().map(Arc::new).collect();
                    care.deposits.insert(label.clone(), Deposit { label, blob, fds });
                }
                Some((ToWorker::EndOfKept, mut fds)) => break fds.pop(),
                Some((ToWorker::Done, _)) => return Err(KeeperError::OutOfTurn),
                None => return Err(KeeperError::Socket(io::ErrorKind::UnexpectedEof.into())),
            }
        };
        let run_dir = crm_host::paths::run_dir();
        care.keeper = Some(keeper);
        care._lock =
            Some(lock.map_or_else(|| take_lock(&run_dir), Ok).map_err(KeeperError::Socket)?);
        let handle = Self(Arc::new(Mutex::new(care)));
        // The new threads must not receive the signals, so they start while these are blocked.
        let check = || CHECK.get().into_iter().for_each(|check| check());
        pulse::give(&run_dir, check).map_err(KeeperError::Socket)?;
        handle.listen(&run_dir).map_err(KeeperError::Socket)?;
        let others = Signal::iterator().filter(|signal| !is_final(*signal));
        let unblocked = others.collect::<SigSet>().thread_unblock();
        unblocked.map_err(|error| KeeperError::Socket(error.into()))?;
        Ok(Some(handle))
    }

    /// Waits for new keepers on a separate thread.
    fn listen(&self, run_dir: &Path) -> io::Result<()> {
        let path = socket_path(run_dir);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let door = socket(AddressFamily::Unix, SockType::SeqPacket, SockFlag::SOCK_CLOEXEC, None)?;
        bind(door.as_raw_fd(), &UnixAddr::new(&path)?)?;
        listen(&door, Backlog::new(1)?)?;
        let (door, handle) = (UnixListener::from(door), self.clone());
        let builder = std::thread::Builder::new().name("keepers".to_owned());
        builder.spawn(move || handle.admit(&door)).map(drop)
    }

    fn admit(&self, door: &UnixListener) {
        loop {
            let outcome = door.accept().map_err(KeeperError::Socket);
            if let Err(error) = outcome.and_then(|(keeper, _)| self.change_keeper(keeper)) {
                tracing::warn!(error = super::terms::chain(&error), "a new keeper");
                if let Err(error) = poll(&mut [], PollTimeout::from(PAUSE_MS)) {
                    tracing::debug!(%error, "pause cut short");
                }
            }
        }
    }

    /// Passes all deposits to a new keeper.
    fn change_keeper(&self, keeper: UnixStream) -> Result<(), KeeperError> {
        let peer = getsockopt(&keeper, sockopt::PeerCredentials);
        let peer = peer.map_err(|error| KeeperError::Socket(error.into()))?;
        if peer.uid() != nix::unistd::geteuid().as_raw() {
            return Err(KeeperError::Socket(Errno::EPERM.into()));
        }
        let mut care = self.lock();
        care.keeper = Some(keeper.into());
        let deposits: Vec<Deposit> = care.deposits.values().cloned().collect();
        deposits.iter().try_for_each(|deposit| care.entrust(deposit))
    }
}

/// Takes the worker lock itself, because a keeper of an earlier version does not pass it on.
fn take_lock(run_dir: &Path) -> io::Result<OwnedFd> {
    let lock = File::create(worker_lock(run_dir))?;
    lock.try_lock()?;
    Ok(lock.into())
}
