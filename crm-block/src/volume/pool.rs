//! The queue of the disk threads of a volume. It borrows them from [`crate::workers`] while it has
//! jobs, so an idle volume has none.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Largest number of threads.
const THREADS: usize = 16;
/// Largest number of them that do long jobs. The others stay free for reads and writes.
const LONG: usize = 2;

/// Jobs that wait for a thread.
pub(super) struct Pool<J> {
    state: Mutex<State<J>>,
}

struct State<J> {
    short: VecDeque<J>,
    long: VecDeque<J>,
    threads: usize,
    /// Threads that have a job, and those of them whose job is long.
    busy: usize,
    busy_long: usize,
}

/// How long a job may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Length {
    Short,
    Long,
}

impl<J> Default for Pool<J> {
    fn default() -> Self {
        let (short, long) = (VecDeque::new(), VecDeque::new());
        let state = State { short, long, threads: 0, busy: 0, busy_long: 0 };
        Self { state: Mutex::new(state) }
    }
}

impl<J> State<J> {
    /// Counts a new thread if one is needed.
    fn grow(&mut self) -> bool {
        let ready = self.short.len() + self.long.len().min(LONG - self.busy_long);
        let grows = self.threads < THREADS && self.threads < self.busy + ready;
        self.threads += usize::from(grows);
        grows
    }

    fn take(&mut self) -> Option<(J, Length)> {
        let long = if self.busy_long < LONG { self.long.pop_front() } else { None };
        self.busy_long += usize::from(long.is_some());
        let short = || self.short.pop_front().map(|job| (job, Length::Short));
        long.map(|job| (job, Length::Long)).or_else(short).inspect(|_| self.busy += 1)
    }
}

impl<J> Pool<J> {
    fn lock(&self) -> MutexGuard<'_, State<J>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a job. Returns whether the caller must start a thread that calls [`Self::work`].
    pub(super) fn push(&self, job: J, length: Length) -> bool {
        let mut state = self.lock();
        match length {
            Length::Short => state.short.push_back(job),
            Length::Long => state.long.push_back(job),
        }
        state.grow()
    }

    /// Returns whether the caller must start a thread, because an earlier start has failed.
    pub(super) fn lacks_a_thread(&self) -> bool {
        self.lock().grow()
    }

    /// Notes that a thread could not be started.
    pub(super) fn not_started(&self) {
        self.lock().threads -= 1;
    }

    /// Carries out jobs until none is left for this thread.
    pub(super) fn work(&self, perform: impl Fn(J)) {
        let mut state = self.lock();
        while let Some((job, length)) = state.take() {
            drop(state);
            perform(job);
            state = self.lock();
            state.busy -= 1;
            state.busy_long -= usize::from(length == Length::Long);
        }
        state.threads -= 1;
    }

    /// Returns whether no job waits or runs.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.lock();
        state.busy == 0 && state.short.is_empty() && state.long.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::time::Duration;

    #[test]
    fn long_jobs_leave_threads_for_short_ones() {
        let pool: Pool<(Option<Receiver<()>>, Sender<()>)> = Pool::default();
        let (done, ended) = channel();
        std::thread::scope(|scope| {
            let push = |gate, length| {
                if pool.push((gate, done.clone()), length) {
                    scope.spawn(|| {
                        pool.work(|(gate, done)| {
                            gate.inspect(|gate| assert!(gate.recv().is_err()));
                            done.send(()).unwrap();
                        });
                    });
                }
            };
            let (gates, waits): (Vec<Sender<()>>, Vec<_>) = (0..40).map(|_| channel()).unzip();
            waits.into_iter().for_each(|gate| push(Some(gate), Length::Long));
            push(None, Length::Short);
            ended.recv_timeout(Duration::from_secs(20)).unwrap();
            assert_eq!(pool.lock().long.len(), 40 - LONG);
            drop(gates);
            assert_eq!(ended.iter().take(40).count(), 40);
        });
        assert!(pool.is_idle() && pool.lock().threads == 0);
    }
}
