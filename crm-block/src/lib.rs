//! Serves replicated volumes as block devices: the daemon `crm-blockd`, with its disks, sockets and
//! front ends.

mod added;
pub mod aligned;
mod area;
mod attach;
mod attachment;
mod carrier;
mod control;
mod daemon;
mod data;
mod disk;
mod files;
pub mod front;
mod gaps;
mod identity;
mod inherit;
mod io_thread;
pub mod keeper;
mod ledger;
mod log;
mod loops;
mod misplaced;
mod peers;
mod permit;
mod pins;
mod protection;
mod refusal;
mod region;
mod released;
mod replaced;
mod ring;
mod samples;
mod store;
mod stream;
mod sums;
mod udev;
mod volume;
mod workers;

use daemon::{Daemon, Left};
use gaps::Journal;
use keeper::KeeperHandle;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use std::io;
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::sync::Arc;

/// How long a reload waits for each of its steps.
const MAKE_WAY: std::time::Duration = std::time::Duration::from_secs(1);

/// Pause between two checks of devices that are in use while the daemon ends, in milliseconds. No
/// event reports that the last user of a block device has closed it.
const LOOK_MS: u16 = 1000;

/// Runs `crm blockd`: the keeper process, which starts the worker process.
#[must_use]
pub fn main(args: Vec<String>) -> ExitCode {
    log::to_stderr();
    front::run_as_prober().unwrap_or_else(|| keeper::run(worker, args))
}

/// Runs the worker process until a signal arrives and no device is in use.
#[expect(clippy::needless_pass_by_value, reason = "the keeper calls it so")]
fn worker(keeper: KeeperHandle, args: Vec<String>) -> ExitCode {
    if !args.is_empty() {
        tracing::warn!(?args, "blockd takes no arguments");
    }
    match work(keeper) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "blockd ends");
            ExitCode::FAILURE
        }
    }
}

fn work(keeper: KeeperHandle) -> io::Result<()> {
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGTERM);
    signals.add(Signal::SIGINT);
    signals.add(Signal::SIGHUP);
    signals.thread_block()?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    protection::take();
    allow_many_files();
    let daemon = Daemon::start(keeper)?;
    // A deadlock of a volume or a loop ends the signs of life.
    let journal = Arc::new(Journal::open(&crm_host::paths::run_dir()));
    journal.beat();
    let (checked, beating) = (Arc::clone(&daemon), Arc::clone(&journal));
    KeeperHandle::alive_while(move || {
        checked.wait_for_all();
        beating.beat();
    });
    let listener = control::open()?;
    let server = Arc::clone(&daemon);
    std::thread::spawn(move || control::serve(&server, &listener));
    udev::follow(Arc::clone(&daemon))?;
    tracing::info!("blockd serves");
    while !signal_within(&daemon, &journal, &signals, PollTimeout::NONE)? {}
    journal.close();
    end(&daemon, &journal, &signals)
}

/// Raises the limit of open files as far as it goes. The usual 1024 suffice for about 140 volumes.
fn allow_many_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let most = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Takes down all volumes whose device is free. Serves the others until they are free too, because
/// a file system that is mounted on them would be lost. A further signal logs their names again.
fn end(daemon: &Arc<Daemon>, journal: &Journal, signals: &SignalFd) -> io::Result<()> {
    let mut named = Vec::new();
    loop {
        let left = daemon.end();
        if left != named {
            for Left { volume, why, in_use } in &left {
                let then = if *in_use { "served until it is free" } else { "left as it is" };
                tracing::warn!(volume, why, "not taken down: {then}");
            }
        }
        if !left.iter().any(|left| left.in_use) {
            tracing::info!("blockd ends");
            return Ok(());
        }
        named = left;
        if signal_within(daemon, journal, signals, PollTimeout::from(LOOK_MS))? {
            named.clear();
        }
    }
}

/// Dies of SIGHUP, so that the keeper starts the next worker. That one copies the extents that are
/// still hot to the peers, and needs their newest checksums to tell damage from data.
fn make_way(daemon: &Arc<Daemon>) -> io::Result<()> {
    reload_step(daemon, "empty activity logs", Daemon::quiesce);
    reload_step(daemon, "the last requests to the disks", |_| ring::close_all());
    reload_step(daemon, "the newest checksums", Daemon::store_hints);
    reload_step(daemon, "the devices", Daemon::let_devices_go);
    SigSet::from(Signal::SIGHUP).thread_unblock()?;
    Ok(nix::sys::signal::raise(Signal::SIGHUP)?)
}

/// Runs a step of a reload, and waits a limited time for `what` it brings.
fn reload_step(daemon: &Arc<Daemon>, what: &str, step: fn(&Daemon)) {
    let (daemon, (done, ended)) = (Arc::clone(daemon), std::sync::mpsc::channel());
    std::thread::spawn(move || {
        step(&daemon);
        done.send(())
    });
    if ended.recv_timeout(MAKE_WAY).is_err() {
        tracing::warn!("the reload does not wait for {what} any longer");
    }
}

/// Returns whether a signal to end arrived within `limit`.
fn signal_within(
    daemon: &Arc<Daemon>,
    journal: &Journal,
    signals: &SignalFd,
    limit: PollTimeout,
) -> io::Result<bool> {
    match poll(&mut [PollFd::new(signals.as_fd(), PollFlags::POLLIN)], limit) {
        Ok(_) | Err(Errno::EINTR) => match signals.read_signal()? {
            Some(signal) if signal.ssi_signo == Signal::SIGHUP as u32 => {
                journal.close();
                make_way(daemon).map(|()| false)
            }
            signal => Ok(signal.is_some()),
        },
        Err(error) => Err(error.into()),
    }
}
