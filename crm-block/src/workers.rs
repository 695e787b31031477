//! Threads for work that may wait, shared by all volumes. One starts when none is free, and ends
//! when it has been idle. So a disk that hangs holds only the threads of its own requests.

use crate::io_thread::mark_io_thread;
use std::collections::VecDeque;
use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A thread ends after this time without work.
const IDLE: Duration = Duration::from_secs(5);
/// Threads beyond this number end at once. Each would get a share of a trickle of work, and stay.
const MOST_IDLE: usize = 16;

type Work = Box<dyn FnOnce() + Send>;

struct State {
    /// There is an idle thread for each of these.
    waiting: VecDeque<Work>,
    idle: usize,
}

static STATE: Mutex<State> = Mutex::new(State { waiting: VecDeque::new(), idle: 0 });
static POSTED: Condvar = Condvar::new();

fn lock() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts `work` on another thread. If that fails, it is dropped.
pub(crate) fn run(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let mut state = lock();
    if state.idle > state.waiting.len() {
        state.waiting.push_back(Box::new(work));
        drop(state);
        POSTED.notify_one();
        return Ok(());
    }
    drop(state);
    let body = move || {
        mark_io_thread();
        work();
        while let Some(work) = next() {
            work();
        }
    };
    std::thread::Builder::new().name("work".to_owned()).spawn(body).map(drop)
}

fn next() -> Option<Work> {
    let mut state = lock();
    if state.idle >= MOST_IDLE + state.waiting.len() {
        return None;
    }
    state.idle += 1;
    let woken = POSTED.wait_timeout_while(state, IDLE, |state| state.waiting.is_empty());
    let (mut state, _) = woken.unwrap_or_else(PoisonError::into_inner);
    state.idle -= 1;
    state.waiting.pop_front()
}
