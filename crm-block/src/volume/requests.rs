//! Requests from the front end: reads, writes, flushes, zeroing and discards.

use super::{Core, Volume};
use crate::front::{Buffer, Completion, Io, Target};
use crate::gaps;
use crm_proto::gaps::What;
use crm_replica::bitmap::{BLOCK, index, number};
use crm_replica::{Engine, Event, Failure, RequestId};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Largest piece, in bytes, into which zeroing and discard requests are split.
const PIECE: u64 = 128 << 20;
/// Number of such pieces that run at once. More would fill the activity log, and writes would wait.
const PIECES: usize = 4;

/// What happens to a read. It is known without the lock on the state machine.
#[derive(Clone, Copy)]
pub(super) enum Gate {
    /// It goes to the disk.
    Open,
    /// It goes through the state machine.
    Ask,
    NotPrimary,
    Disk,
    NoQuorum,
    Excluded,
}

impl Gate {
    const ALL: [Self; 6] =
        [Self::Open, Self::Ask, Self::NotPrimary, Self::Disk, Self::NoQuorum, Self::Excluded];

    pub(super) fn of(engine: &Engine<Buffer>, pieces: &Pieces) -> Self {
        match engine.readable() {
            Ok(()) if engine.reads_locally() && pieces.answered.is_empty() => Self::Open,
            Ok(()) => Self::Ask,
            Err(Failure::NotPrimary | Failure::Range) => Self::NotPrimary,
            Err(Failure::Disk | Failure::Metadata) => Self::Disk,
            Err(Failure::NoQuorum) => Self::NoQuorum,
            Err(Failure::Excluded) => Self::Excluded,
        }
    }
}

/// A piece of a zeroing or discard request.
struct Piece {
    id: RequestId,
    at: Range<u64>,
    how: Emptying,
}

#[derive(Clone, Copy)]
struct Emptying {
    discard: bool,
    fua: bool,
}

/// The pieces of long requests, which reach the state machine a few at a time.
#[derive(Default)]
pub(super) struct Pieces {
    waiting: VecDeque<Piece>,
    running: BTreeSet<RequestId>,
    /// The running discards that count as done. A file system sends one after the other, and would
    /// otherwise wait for the network each time. Later reads and writes wait for them in the state
    /// machine. A crash may lose them, which a discard allows.
    answered: BTreeSet<RequestId>,
    /// Those of them whose answer is still to be given.
    due: Vec<RequestId>,
}

impl Pieces {
    /// Returns the next piece if it may start.
    pub(super) fn next(&mut self) -> Option<Event<Buffer>> {
        if self.running.len() < PIECES { self.start() } else { None }
    }

    fn start(&mut self) -> Option<Event<Buffer>> {
        let Piece { id, at, how: Emptying { discard, fua } } = self.waiting.pop_front()?;
        let (offset, len) = (at.start, at.end - at.start);
        self.running.insert(id);
        if discard && !fua {
            self.answered.insert(id);
            self.due.push(id);
        }
        Some(if discard {
            Event::Trim { id, offset, len, fua }
        } else {
            Event::Write { id, offset, len, data: None, fua }
        })
    }

    /// Returns the pieces that must start before a write to `range`, which came after them.
    fn before(&mut self, range: &Range<u64>) -> Vec<Event<Buffer>> {
        let overlaps = |piece: &Piece| piece.at.start < range.end && range.start < piece.at.end;
        let count = self.waiting.iter().rposition(overlaps).map_or(0, |last| last + 1);
        (0..count).filter_map(|_| self.start()).collect()
    }

    pub(super) fn ended(&mut self, id: RequestId) {
        self.running.remove(&id);
        self.answered.remove(&id);
    }

    /// Returns the discards to answer now.
    pub(super) fn take_due(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.due)
    }
}

impl Volume {
    /// Gives a request its id, and keeps its completion.
    fn admit(&self, core: &mut Core, done: Completion) -> RequestId {
        if core.apps.is_empty() {
            core.waiting = self.now();
        }
        let id = core.id();
        core.apps.insert(id, done);
        id
    }

    /// Returns the completion of a request that ends. A queue that moves is no wait, however long
    /// it is, so only the time since the end of the last request counts.
    pub(super) fn release(&self, core: &mut Core, id: RequestId) -> Option<Completion> {
        let done = core.apps.remove(&id)?;
        let waited = core.active.saturating_sub(std::mem::replace(&mut core.waiting, core.active));
        if waited >= gaps::WAIT_MS {
            gaps::note(What::Waited { volume: self.name.clone() }, waited);
        }
        Some(done)
    }

    /// Hands a request to the state machine.
    fn request(
        &self,
        mut core: MutexGuard<'_, Core>,
        done: Completion,
        make: impl FnOnce(RequestId) -> Event<Buffer>,
    ) {
        let id = self.admit(&mut core, done);
        self.drive(core, Some(make(id)));
    }

    fn submit_write(&self, offset: u64, data: Buffer, fua: bool, done: Completion) {
        let len = number(data.len());
        self.written.fetch_add(len, Ordering::Relaxed);
        let mut core = self.lock();
        for piece in core.pieces.before(&(offset..offset.saturating_add(len))) {
            core.engine.handle(self.now(), piece);
        }
        let id = self.admit(&mut core, done);
        core.writing.insert(id, Instant::now());
        self.drive(core, Some(Event::Write { id, offset, len, data: Some(data), fua }));
    }

    fn submit_read(&self, offset: u64, len: u32, done: Completion) {
        let failure = match Gate::ALL[usize::from(self.gate.load(Ordering::Acquire))] {
            // Behind the volume lies its metadata.
            _ if offset.saturating_add(u64::from(len)) > self.size_bytes() => Failure::Range,
            gate @ (Gate::Open | Gate::Ask) => {
                self.read.fetch_add(u64::from(len), Ordering::Relaxed);
                return match gate {
                    Gate::Open => self.begin_read(offset, len, done),
                    _ => self.ask_for(offset, len, done),
                };
            }
            Gate::NotPrimary => Failure::NotPrimary,
            Gate::Disk => Failure::Disk,
            Gate::NoQuorum => Failure::NoQuorum,
            Gate::Excluded => Failure::Excluded,
        };
        done(Err(io::Error::other(failure)));
    }

    /// Reads through the state machine. Such a read waits for writes to the same blocks and for
    /// lost peers, and a peer supplies data that the local disk does not have.
    pub(super) fn ask_for(&self, offset: u64, len: u32, done: Completion) {
        self.request(self.lock(), done, |id| Event::Read { id, offset, len: u64::from(len) });
    }

    /// Discards the whole blocks of a range, unless no disk gains anything from it.
    fn submit_discard(&self, range: Range<u64>, fua: bool, done: Completion) {
        let whole = range.start.div_ceil(BLOCK).saturating_mul(BLOCK)..range.end / BLOCK * BLOCK;
        if self.features.discards || self.lock().engine.peer_discards() {
            self.submit_pieces(whole, Emptying { discard: true, fua }, done);
        } else {
            done(Ok(None));
        }
    }

    fn submit_pieces(&self, range: Range<u64>, how: Emptying, done: Completion) {
        if range.is_empty() {
            return done(Ok(None));
        }
        if range.end > self.size_bytes() {
            return done(Err(io::Error::other(Failure::Range)));
        }
        self.written.fetch_add(range.end - range.start, Ordering::Relaxed);
        let sum = Arc::new(Sum {
            left: AtomicUsize::new(index((range.end - range.start).div_ceil(PIECE))),
            error: Mutex::new(None),
            done: Mutex::new(Some(done)),
        });
        let mut core = self.lock();
        for from in range.clone().step_by(index(PIECE)) {
            let sum = Arc::clone(&sum);
            let id = self.admit(&mut core, Box::new(move |result| sum.one(result)));
            core.pieces.waiting.push_back(Piece { id, at: from..range.end.min(from + PIECE), how });
        }
        self.drive(core, None);
    }
}

/// Combines the outcomes of several pieces into one completion.
struct Sum {
    left: AtomicUsize,
    error: Mutex<Option<io::Error>>,
    done: Mutex<Option<Completion>>,
}

impl Sum {
    fn one(&self, result: io::Result<Option<Buffer>>) {
        if let Err(error) = result {
            *self.error.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
        }
        if self.left.fetch_sub(1, Ordering::AcqRel) == 1 {
            let error = self.error.lock().unwrap_or_else(PoisonError::into_inner).take();
            let done = self.done.lock().unwrap_or_else(PoisonError::into_inner).take();
            if let Some(done) = done {
                done(error.map_or(Ok(None), Err));
            }
        }
    }
}

impl Target for Volume {
    fn submit(&self, io: Io, done: Completion) {
        match io {
            Io::Read { offset, len } => self.submit_read(offset, len, done),
            Io::Write { offset, data, fua } => self.submit_write(offset, data, fua, done),
            Io::Flush => self.request(self.lock(), done, |id| Event::Flush { id }),
            Io::Discard { offset, len, fua } => {
                self.submit_discard(offset..offset.saturating_add(len), fua, done);
            }
            Io::Zero { offset, len, fua } => {
                let how = Emptying { discard: false, fua };
                self.submit_pieces(offset..offset.saturating_add(len), how, done);
            }
        }
    }

    fn size_bytes(&self) -> u64 {
        self.spec().size_bytes
    }

    fn answers_reads(&self) -> bool {
        self.lock().engine.view().suspended.is_none()
    }

    fn punches_holes(&self) -> bool {
        let core = self.lock();
        let peers = core.links.iter().filter(|link| link.out.is_some()).map(|link| link.features);
        // Earlier builds do not tell.
        peers.chain([self.features]).all(|disk| disk.discards || !disk.checkpoints)
    }
}
