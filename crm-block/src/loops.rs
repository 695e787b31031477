//! The event loops of the node (ADR-0040). A few threads serve the devices, the disks, the sessions
//! and the timers of all volumes.
//!
//! A turn of a loop handles all descriptors that are ready, then the timers, and then the sources
//! that were woken meanwhile. So the disk requests, messages and replies of a turn leave together,
//! and nothing waits for a batch to fill.
//!
//! Nothing on a loop may wait for a disk or a peer. Such work goes to [`crate::workers`].

use crate::io_thread::mark_io_thread;
use fnv::{FnvHashMap, FnvHasher};
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::event::{EventfdFlags, Timespec, eventfd};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::hash::Hasher;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Number of lanes. Sessions name their lane, so it is the same on all nodes.
pub(crate) const LANES: u8 = 4;
/// Times that need not be exact are multiples of this many milliseconds, so that an idle node wakes
/// up once for all of them.
const GRID_MS: u64 = 100;
/// Largest number of descriptors in one turn.
const EVENTS: usize = 256;
/// Sources wake each other at most this many times before the loop looks at its descriptors again.
const ROUNDS: usize = 4;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);
static LOOPS: Mutex<Vec<Arc<Loop>>> = Mutex::new(Vec::new());

thread_local! {
    static ON_A_LOOP: Cell<bool> = const { Cell::new(false) };
}

/// Returns the time of the loops in milliseconds.
pub(crate) fn now() -> u64 {
    u64::try_from(START.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the time of the grid that is nearest to `at`.
pub(crate) const fn about(at: u64) -> u64 {
    (at + GRID_MS / 2) / GRID_MS * GRID_MS
}

/// Returns whether the calling thread is a loop.
pub(crate) fn is_current() -> bool {
    ON_A_LOOP.get()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A share of the volumes. One loop does all work of a lane, so a request stays on its thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane(u8);

impl Lane {
    /// Returns the lane of a volume.
    pub(crate) fn of(volume: &str) -> Self {
        let mut hash = FnvHasher::default();
        hash.write(volume.as_bytes());
        Self::numbered(hash.finish().to_le_bytes()[0])
    }

    pub(crate) const fn numbered(number: u8) -> Self {
        Self(number % LANES)
    }

    pub(crate) const fn number(self) -> u8 {
        self.0
    }

    /// Returns the handle for a new source on the loop of this lane.
    pub(crate) fn handle(self) -> io::Result<Handle> {
        static LAST_ID: AtomicU32 = AtomicU32::new(0);
        static CORES: LazyLock<usize> =
            LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
        let (at, mut loops) = (usize::from(self.0) % *CORES, lock(&LOOPS));
        while loops.len() <= at {
            let next = Loop::start(loops.len())?;
            loops.push(next);
        }
        let id = LAST_ID.fetch_add(1, Ordering::Relaxed) + 1;
        let (home, woken) = (Arc::clone(&loops[at]), AtomicBool::new(false));
        Ok(Handle(Arc::new(Place { home, id, woken })))
    }
}

/// Returns when each loop has made a turn.
pub(crate) fn wait_for_a_turn() {
    let (sender, dropped) = channel();
    lock(&LOOPS).iter().for_each(|home| home.post(Task::Drop(sender.clone())));
    drop(sender);
    dropped.iter().for_each(drop);
}

/// Something that a loop serves.
pub(crate) trait Source: Send {
    /// Does what can be done without waiting.
    fn run(&mut self, why: Why) -> Next;
}

/// Why a source runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Why {
    /// The descriptor that it watches under this number is ready, or has an error.
    Ready(u32),
    /// It has been started or woken, or its time has come.
    Woken,
}

/// What a source waits for, besides its descriptors and [`Handle::wake`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    Nothing,
    /// This time of [`now`].
    Time(u64),
    /// It has ended, and watches nothing any more.
    End,
}

/// What a descriptor is watched for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interest {
    Read,
    Write,
    Both,
}

/// Names a source. Any thread may use it.
#[derive(Debug, Clone)]
pub(crate) struct Handle(Arc<Place>);

#[derive(Debug)]
struct Place {
    home: Arc<Loop>,
    id: u32,
    woken: AtomicBool,
}

impl Handle {
    /// Gives the source to its loop, which runs it at once.
    pub(crate) fn start(&self, source: impl Source + 'static) {
        self.0.home.post(Task::Add(self.clone(), Box::new(source)));
    }

    /// Has the source run. On its own loop, that happens at the end of this turn.
    pub(crate) fn wake(&self) {
        if !self.0.woken.swap(true, Ordering::SeqCst) {
            self.0.home.post(Task::Wake(self.0.id));
        }
    }

    fn data(&self, number: u32) -> EventData {
        EventData::new_u64(u64::from(self.0.id) << 32 | u64::from(number))
    }

    /// Has the source run in each turn in which a descriptor can be read.
    pub(crate) fn watch(&self, fd: impl AsFd, number: u32) -> io::Result<()> {
        Ok(epoll::add(&self.0.home.epoll, fd, self.data(number), EventFlags::IN)?)
    }

    /// Changes what a descriptor is watched for.
    pub(crate) fn rewatch(&self, fd: impl AsFd, number: u32, interest: Interest) -> io::Result<()> {
        let flags = match interest {
            Interest::Read => EventFlags::IN,
            Interest::Write => EventFlags::OUT,
            Interest::Both => EventFlags::IN | EventFlags::OUT,
        };
        Ok(epoll::modify(&self.0.home.epoll, fd, self.data(number), flags)?)
    }

    /// Stops watching a descriptor. Closing it is not enough while a copy of it is open.
    pub(crate) fn unwatch(&self, fd: impl AsFd) {
        if let Err(error) = epoll::delete(&self.0.home.epoll, fd) {
            tracing::debug!(%error, "a descriptor was not watched");
        }
    }
}

/// What other sources and threads have for a source, in order.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    pub(crate) handle: Handle,
    items: Mutex<Vec<T>>,
}

impl<T> Mailbox<T> {
    pub(crate) fn new(lane: Lane) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self { handle: lane.handle()?, items: Mutex::default() }))
    }

    pub(crate) fn post(&self, item: T) {
        lock(&self.items).push(item);
        self.handle.wake();
    }

    /// Moves all items to the end of `into`.
    pub(crate) fn take(&self, into: &mut Vec<T>) {
        into.append(&mut lock(&self.items));
    }
}

enum Task {
    Add(Handle, Box<dyn Source>),
    Wake(u32),
    Drop(Sender<()>),
}

struct Loop {
    epoll: OwnedFd,
    bell: OwnedFd,
    tasks: Mutex<Vec<Task>>,
    /// The thread waits, or is about to. A new task then has to ring the bell.
    asleep: AtomicBool,
}

impl std::fmt::Debug for Loop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Loop")
    }
}

impl Loop {
    fn start(number: usize) -> io::Result<Arc<Self>> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let bell = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        // Each write is an edge, so the counter is never read. No source has the id 0.
        epoll::add(&epoll, &bell, EventData::new_u64(0), EventFlags::IN | EventFlags::ET)?;
        let home = Arc::new(Self { epoll, bell, tasks: Mutex::default(), asleep: false.into() });
        let own = Arc::clone(&home);
        std::thread::Builder::new().name(format!("loop{number}")).spawn(move || own.run())?;
        Ok(home)
    }

    fn post(&self, task: Task) {
        lock(&self.tasks).push(task);
        if self.asleep.swap(false, Ordering::SeqCst)
            && let Err(error) = rustix::io::write(&self.bell, &1_u64.to_ne_bytes())
        {
            tracing::error!(%error, "cannot wake an event loop");
        }
    }

    fn run(&self) {
        mark_io_thread();
        ON_A_LOOP.set(true);
        let (mut sources, mut events, mut tasks) =
            (Sources::default(), Vec::with_capacity(EVENTS), Vec::new());
        loop {
            self.wait(&mut events, sources.timers.first().map(|first| first.0));
            for event in events.drain(..) {
                let [a, b, c, d, number @ ..] = { event.data }.u64().to_be_bytes();
                sources
                    .run(u32::from_be_bytes([a, b, c, d]), Why::Ready(u32::from_be_bytes(number)));
            }
            sources.run_timers();
            for _ in 0..ROUNDS {
                tasks.append(&mut lock(&self.tasks));
                if tasks.is_empty() {
                    break;
                }
                tasks.drain(..).for_each(|task| sources.carry_out(task));
            }
        }
    }

    fn wait(&self, events: &mut Vec<epoll::Event>, until: Option<u64>) {
        self.asleep.store(true, Ordering::SeqCst);
        let until = if lock(&self.tasks).is_empty() { until } else { Some(0) };
        let limit = until.map(|at| Duration::from_millis(at.saturating_sub(now())));
        let limit = limit.and_then(|limit| Timespec::try_from(limit).ok());
        match epoll::wait(&self.epoll, rustix::buffer::spare_capacity(events), limit.as_ref()) {
            // `io_uring` interrupts the wait to complete a request.
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => tracing::error!(%error, "an event loop cannot wait"),
        }
        self.asleep.store(false, Ordering::SeqCst);
    }
}

struct Entry {
    handle: Handle,
    source: Box<dyn Source>,
    time: Option<u64>,
}

/// What one loop serves.
#[derive(Default)]
struct Sources {
    entries: FnvHashMap<u32, Entry>,
    timers: BTreeSet<(u64, u32)>,
}

impl Sources {
    fn carry_out(&mut self, task: Task) {
        let id = match task {
            Task::Wake(id) => id,
            Task::Drop(sender) => return drop(sender),
            Task::Add(handle, source) => {
                let id = handle.0.id;
                self.entries.insert(id, Entry { handle, source, time: None });
                id
            }
        };
        if let Some(entry) = self.entries.get(&id) {
            entry.handle.0.woken.store(false, Ordering::SeqCst);
            self.run(id, Why::Woken);
        }
    }

    fn run_timers(&mut self) {
        let due: Vec<(u64, u32)> = self.timers.range(..=(now(), u32::MAX)).copied().collect();
        due.into_iter().for_each(|(_, id)| self.run(id, Why::Woken));
    }

    fn run(&mut self, id: u32, why: Why) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let next = entry.source.run(why);
        let time = if let Next::Time(at) = next { Some(at) } else { None };
        if time != entry.time {
            if let Some(old) = std::mem::replace(&mut entry.time, time) {
                self.timers.remove(&(old, id));
            }
            self.timers.extend(time.map(|at| (at, id)));
        }
        if next == Next::End {
            self.entries.remove(&id);
        }
    }
}
