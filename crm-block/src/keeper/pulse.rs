//! The worker's signs of life, and the keeper's judgement of a worker that gives none.
//!
//! They have a socket of their own, on which the worker listens. So a keeper of an older build is
//! never sent one, a worker of an older build is never judged, and a keeper can watch a worker that
//! hung before the keeper started.

use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, UnixAddr, connect, getsockopt, socket, sockopt,
};
use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Time between two signs of life, and between two looks of the keeper, in milliseconds.
const BEAT_MS: u8 = 250;
/// A worker that stands still for this long hangs.
const STANDS: Duration = Duration::from_secs(4);
/// A silent worker with threads that run, or wait for a processor, gets so many times as long.
const BUSY_FACTOR: u32 = 8;

fn path(run_dir: &Path) -> PathBuf {
    run_dir.join("pulse.sock")
}

/// Gives signs of life from a new thread, each after `check` has returned.
pub(super) fn give(run_dir: &Path, check: impl Fn() + Send + 'static) -> io::Result<()> {
    crm_host::durable::remove(&path(run_dir))?;
    let door = UnixListener::bind(path(run_dir))?;
    door.set_nonblocking(true)?;
    let body = move || {
        crate::io_thread::mark_io_thread();
        let mut keepers: Vec<UnixStream> = Vec::new();
        loop {
            check();
            let new = door.incoming().map_while(Result::ok);
            keepers.extend(new.filter(|keeper| keeper.set_nonblocking(true).is_ok()));
            // The socket of a keeper that is stopped fills up.
            let waits = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
            keepers.retain_mut(|keeper| keeper.write_all(&[0]).err().is_none_or(waits));
            if let Err(error) = nix::poll::poll(&mut [], BEAT_MS) {
                tracing::debug!(%error, "pause cut short");
            }
        }
    };
    std::thread::Builder::new().name("pulse".to_owned()).spawn(body).map(drop)
}

/// The keeper's watch over one worker.
///
/// It counts its own looks, not the time that has passed. When the whole machine is paused, the
/// keeper misses its looks as the worker misses its signs of life.
#[derive(Debug)]
pub(super) struct Watch {
    pid: i32,
    path: PathBuf,
    /// `None` = the worker does not listen yet, or is of an older build.
    socket: Option<UnixStream>,
    next: Instant,
    silence: Duration,
}

impl Watch {
    pub(super) fn new(run_dir: &Path, pid: i32) -> Self {
        let (next, silence) = (Instant::now(), Duration::ZERO);
        Self { pid, path: path(run_dir), socket: None, next, silence }
    }

    /// Returns the time until the next look is due.
    pub(super) fn due_in(&self) -> Duration {
        self.next.saturating_duration_since(Instant::now())
    }

    /// Looks at the worker if that is due. Returns whether it hangs.
    pub(super) fn hangs(&mut self) -> bool {
        if !self.due_in().is_zero() {
            return false;
        }
        self.next = Instant::now() + Duration::from_millis(BEAT_MS.into());
        let Some(socket) = &mut self.socket else {
            self.socket = self.connect();
            return false;
        };
        self.silence = match socket.read(&mut [0; 4096]) {
            Ok(1..) => Duration::ZERO,
            Ok(0) | Err(_) => self.silence + weight(&thread_states(self.pid)),
        };
        self.silence >= STANDS
    }

    fn connect(&self) -> Option<UnixStream> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket(AddressFamily::Unix, SockType::Stream, flags, None).ok()?;
        connect(socket.as_raw_fd(), &UnixAddr::new(&self.path).ok()?).ok()?;
        let listener = getsockopt(&socket, sockopt::PeerCredentials).ok()?;
        (listener.pid() == self.pid).then(|| socket.into())
    }
}

/// Returns the state of each thread of a process, as the letters of `proc_pid_stat(5)`.
fn thread_states(pid: i32) -> String {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let state = |thread: fs::DirEntry| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        stat.rsplit_once(") ")?.1.chars().next()
    };
    threads.filter_map(state).collect()
}

/// Returns how much one look at a silent worker counts, by the states of its threads.
fn weight(states: &str) -> Duration {
    let beat = Duration::from_millis(BEAT_MS.into());
    // Only the freezer of cgroups version 1 puts all threads into `D`: some are always idle.
    let stopped = states.contains(['T', 't']) || states.chars().all(|state| state == 'D');
    if stopped {
        beat
    } else if states.contains('D') {
        // It may wait for a slow disk. No signal would end that, and no other worker could start.
        Duration::ZERO
    } else if states.contains('R') {
        beat / BUSY_FACTOR
    } else {
        beat
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Mutex};

    #[test]
    fn a_slow_disk_or_a_busy_machine_is_no_hang() {
        let looks = |states| STANDS.as_micros().checked_div(weight(states).as_micros());
        for stands in ["TTT", "TDT", "DDD", "SSS"] {
            assert_eq!(looks(stands), Some(16), "{stands}");
        }
        assert_eq!(looks("SRS"), Some(128));
        assert_eq!(looks("SDR"), None);
    }

    /// Looks without waiting for the time between two looks. Returns whether the worker hangs.
    fn look(watch: &mut Watch, times: u32) -> bool {
        (0..times).any(|_| {
            watch.next = Instant::now();
            watch.hangs()
        })
    }

    #[test]
    fn a_lock_that_is_never_released_is_a_hang_but_an_older_build_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let mut watch = Watch::new(dir.path(), i32::try_from(std::process::id()).unwrap());
        assert!(!look(&mut watch, 1000));
        let lock = Arc::new(Mutex::new(()));
        let held = lock.lock().unwrap();
        let needed = Arc::clone(&lock);
        give(dir.path(), move || drop(needed.lock())).unwrap();
        // Looks do not count while other tests of this process wait for their disks.
        assert!(look(&mut watch, 1_000_000));
        drop(held);
        let socket = watch.socket.as_ref().unwrap();
        let mut beat = [nix::poll::PollFd::new(
            std::os::fd::AsFd::as_fd(socket),
            nix::poll::PollFlags::POLLIN,
        )];
        assert_eq!(nix::poll::poll(&mut beat, 20_000_u16), Ok(1));
        assert!(!look(&mut watch, 1));
    }

    #[test]
    fn a_pause_of_the_keeper_counts_as_one_look() {
        let dir = tempfile::tempdir().unwrap();
        let _silent = UnixListener::bind(path(dir.path())).unwrap();
        let mut watch = Watch::new(dir.path(), i32::try_from(std::process::id()).unwrap());
        assert!(!look(&mut watch, 1) && watch.socket.is_some());
        watch.next = Instant::now().checked_sub(STANDS * 10).unwrap();
        assert!((0..1000).all(|_| !watch.hangs()));
    }
}
