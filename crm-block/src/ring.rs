//! Reads, writes and flushes of data disks by `io_uring`, for the volumes of one lane.
//!
//! Where the system forbids `io_uring`, or `CRM_BLOCK_IO` is `threads`, there is no ring. The disk
//! threads of each volume then do this work too.

mod sys;

pub(crate) use sys::Transfer;

use crate::disk::Disk;
use crate::loops::{self, LANES, Lane, Mailbox, Next, Source, Why};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use sys::{Request, Uring};

static RINGS: [OnceLock<Option<Ring>>; LANES as usize] =
    [const { OnceLock::new() }; LANES as usize];
/// The process is about to end.
static CLOSED: AtomicBool = AtomicBool::new(false);

/// The way to the `io_uring` of a lane.
pub(crate) struct Ring {
    requests: Arc<Mailbox<Request>>,
    flying: Arc<AtomicUsize>,
}

/// Room for one request in a ring.
pub(crate) struct Slot(Arc<AtomicUsize>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Ring {
    /// Returns the ring of a lane, if it can have one.
    pub(crate) fn of(lane: Lane) -> Option<&'static Self> {
        let new = || {
            if std::env::var_os("CRM_BLOCK_IO").is_some_and(|way| way == "threads") {
                return None;
            }
            let log =
                |error: &io::Error| tracing::info!(%error, "no io_uring: threads use the disks");
            Self::new(lane).inspect_err(log).ok()
        };
        RINGS[usize::from(lane.number())].get_or_init(new).as_ref()
    }

    fn new(lane: Lane) -> io::Result<Self> {
        let (uring, requests) = (Uring::new()?, Mailbox::new(lane)?);
        requests.handle.watch(uring.fd(), 0)?;
        requests.handle.start(Server { uring, requests: Arc::clone(&requests), new: Vec::new() });
        Ok(Self { requests, flying: Arc::default() })
    }

    /// Returns room for a request, if there is any.
    pub(crate) fn slot(&self) -> Option<Slot> {
        let before = self.flying.fetch_add(1, Ordering::SeqCst);
        let slot = Slot(Arc::clone(&self.flying));
        (before < sys::MOST_FLYING && !CLOSED.load(Ordering::SeqCst)).then_some(slot)
    }

    /// Starts a transfer. `done` gets it back on the loop. A short transfer is an error.
    pub(crate) fn start(
        &self,
        slot: Slot,
        disk: Arc<Disk>,
        transfer: Transfer,
        done: impl FnOnce(Transfer, io::Result<()>) + Send + 'static,
    ) {
        let done = Box::new(move |transfer, outcome| {
            drop(slot);
            done(transfer, outcome);
        });
        self.requests.post(Request { disk, transfer, done });
    }
}

/// Takes no more requests, and returns when the last one has ended. Requests of a ring can outlive
/// their process, and a worker of an earlier build would not wait for them.
pub(crate) fn close_all() {
    CLOSED.store(true, Ordering::SeqCst);
    let rings = || RINGS.iter().filter_map(OnceLock::get).flatten();
    while rings().any(|ring| ring.flying.load(Ordering::SeqCst) > 0) {
        #[expect(
            clippy::disallowed_methods,
            reason = "requests do not pay for an event at each end"
        )]
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

struct Server {
    uring: Uring,
    requests: Arc<Mailbox<Request>>,
    new: Vec<Request>,
}

impl Source for Server {
    fn run(&mut self, why: Why) -> Next {
        let mut next = Next::Nothing;
        if why == Why::Woken {
            self.requests.take(&mut self.new);
            if let Err(error) = self.uring.submit(&mut self.new) {
                tracing::debug!(%error, "io_uring takes no requests now");
            }
        }
        self.uring.complete();
        if !self.new.is_empty() || self.uring.has_unsubmitted() {
            next = Next::Time(loops::now() + 1);
        }
        next
    }
}
