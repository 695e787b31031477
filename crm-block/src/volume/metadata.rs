//! Writes the metadata of a volume, in order, and its checksums in between. It borrows one thread
//! while there is work.

use super::commands::COMMAND;
use super::watch::Lane;
use super::{Volume, is_down};
use crate::area::Definition;
use crate::disk::Progress;
use crate::ledger::Ledger;
use crm_replica::meta::{Layout, Piece};
use crm_replica::{Disk, Event, Token};
use std::collections::VecDeque;
use std::io;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Shortest pause between two rounds of background work. It is less than a tick of the timer.
const ROUND: Duration = Duration::from_millis(900);
/// The pause is this many times as long as a slow round, so that a slow disk is not kept busy.
const REST: u32 = 10;

type Work = Box<dyn FnOnce(&mut Ledger, Progress<'_>) + Send>;

/// A job for the metadata thread.
pub(super) enum MetaJob {
    /// An effect of the state machine. With a `layout`, the pieces replace all metadata.
    Store {
        token: Token,
        layout: Option<Layout>,
        pieces: Vec<Piece>,
    },
    Run(Work),
}

/// The jobs that wait, and the means to carry them out.
pub(super) struct Metadata {
    jobs: VecDeque<MetaJob>,
    /// `None` while a thread has it, and when the volume has stopped.
    writer: Option<Writer>,
    /// A thread has been started.
    running: bool,
}

struct Writer {
    ledger: Ledger,
    next_round: Instant,
    /// Each write relies on those before it. After a failure, none may count as stored.
    broken: bool,
    warned: bool,
}

impl Metadata {
    pub(super) fn new(ledger: Ledger) -> Self {
        let writer =
            Writer { ledger, next_round: Instant::now() + ROUND, broken: false, warned: false };
        Self { jobs: VecDeque::new(), writer: Some(writer), running: false }
    }
}

impl Volume {
    fn metadata(&self) -> MutexGuard<'_, Metadata> {
        self.metadata.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn post_metadata(&self, job: MetaJob) {
        let mut metadata = self.metadata();
        if !self.is_stopped() {
            metadata.jobs.push_back(job);
            drop(metadata);
            self.start_metadata();
        }
    }

    /// Has a thread do the jobs that wait, and a round of background work if that is due.
    pub(super) fn start_metadata(&self) {
        if std::mem::replace(&mut self.metadata().running, true) {
            return;
        }
        if let Err(error) = self.spawn(Self::keep_metadata) {
            tracing::debug!(volume = self.name, %error, "the metadata waits for a thread");
            self.metadata().running = false;
        }
    }

    /// Drops the jobs and the ledger of a volume that has stopped.
    pub(super) fn end_metadata(&self) {
        let mut metadata = self.metadata();
        let left = (std::mem::take(&mut metadata.jobs), metadata.writer.take());
        drop(metadata);
        drop(left);
    }

    /// Runs `work` after the metadata writes that were begun until now, and waits for it.
    pub(super) fn with_ledger<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Ledger, Progress<'_>) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (reply, answer) = channel();
        self.post_metadata(MetaJob::Run(Box::new(move |ledger, progress| {
            if reply.send(work(ledger, progress)).is_err() {
                tracing::debug!("work on the metadata ended after it was given up");
            }
        })));
        loop {
            match answer.recv_timeout(COMMAND) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) if !self.watch.is_stalled() => {}
                Err(RecvTimeoutError::Timeout) => {
                    return Err(io::Error::other("the disk does not answer"));
                }
                Err(RecvTimeoutError::Disconnected) => return Err(is_down()),
            }
        }
    }

    /// Waits until the metadata writes that were begun until now are durable.
    pub(crate) fn wait_for_metadata(&self) -> io::Result<()> {
        self.with_ledger(|_, _| Ok(()))?;
        self.lock().engine.failure().map_or(Ok(()), |failure| Err(io::Error::other(failure)))
    }

    /// Stores the newest checksums of all hot extents.
    pub(crate) fn store_hints(&self) -> io::Result<()> {
        if self.lock().engine.disk() == Disk::Diskless {
            return Ok(());
        }
        self.with_ledger(Ledger::store_hints)
    }

    /// Stores the definition in the label of the area, after the metadata that it has changed.
    pub(crate) fn describe(&self) {
        let (volume, definition) = (self.name.clone(), Definition::of(&self.spec()));
        if self.lock().engine.disk() == Disk::Diskless {
            return;
        }
        self.post_metadata(MetaJob::Run(Box::new(move |ledger, _| {
            if let Err(error) = ledger.describe(definition) {
                tracing::warn!(volume, %error, "the label of the disk keeps the old definition");
            }
        })));
    }

    fn keep_metadata(&self) {
        let Some(mut writer) = self.metadata().writer.take() else { return };
        loop {
            let mut metadata = self.metadata();
            if self.is_stopped() {
                return;
            }
            let job = metadata.jobs.pop_front();
            if job.is_none() && Instant::now() < writer.next_round {
                (metadata.writer, metadata.running) = (Some(writer), false);
                return;
            }
            drop(metadata);
            let flight = self.watch.begin(writer.ledger.area().map_or(Lane::Files, |_| Lane::Data));
            let progress = || flight.progress();
            match job {
                Some(MetaJob::Store { token, layout, pieces }) => {
                    let Writer { ledger, broken, .. } = &mut writer;
                    *broken = *broken || !self.store(ledger, layout, &pieces, &progress);
                    let mut core = self.lock();
                    core.area = ledger.area();
                    self.drive(core, Some(Event::Stored { token, ok: !*broken }));
                }
                Some(MetaJob::Run(work)) => work(&mut writer.ledger, &progress),
                None => {}
            }
            if Instant::now() >= writer.next_round {
                self.round(&mut writer, &progress);
            }
        }
    }

    fn round(&self, writer: &mut Writer, progress: Progress<'_>) {
        let began = Instant::now();
        let stores = !writer.broken && self.lock().engine.disk() != Disk::Diskless;
        let outcome = if stores { writer.ledger.round(progress) } else { Ok(()) };
        if let Err(error) = &outcome
            && !writer.warned
        {
            tracing::warn!(volume = self.name, %error, "checksums cannot be stored");
        }
        writer.warned = outcome.is_err();
        writer.next_round = Instant::now() + (began.elapsed() * REST).clamp(ROUND, ROUND * REST);
    }

    fn store(
        &self,
        ledger: &mut Ledger,
        layout: Option<Layout>,
        pieces: &[Piece],
        progress: Progress<'_>,
    ) -> bool {
        let stored = match layout {
            Some(layout) => ledger.replace(layout, pieces, progress),
            None => ledger.write(pieces, progress),
        };
        let log = |error: &io::Error| {
            tracing::error!(volume = self.name, %error, "metadata cannot be written");
            self.note_cause(error);
        };
        stored.inspect_err(log).is_ok()
    }
}
