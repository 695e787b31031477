//! The thread that writes the metadata of a volume, in order, and its checksums in between.

use super::commands::COMMAND;
use super::watch::Lane;
use super::{Here, Volume, is_down};
use crate::area::Definition;
use crate::disk::Progress;
use crate::ledger::Ledger;
use crm_replica::meta::{Layout, Piece};
use crm_replica::{Disk, Event, Token};
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Shortest pause between two rounds of background work.
const ROUND: Duration = Duration::from_secs(1);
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

impl Volume {
    pub(super) fn post_metadata(&self, job: MetaJob) {
        if self.metadata.send(job).is_err() {
            tracing::debug!(volume = self.name, "the metadata thread has ended");
        }
    }

    /// Wakes the thread of a volume that has stopped.
    pub(super) fn end_metadata(&self) {
        self.post_metadata(MetaJob::Run(Box::new(|_, _| {})));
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
    pub(super) fn describe(&self) {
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

    pub(super) fn keep_metadata(&self, mut ledger: Ledger, jobs: &Receiver<MetaJob>) {
        crate::front::mark_io_thread();
        let mut round = Instant::now() + ROUND;
        // Each write relies on those before it. After a failure, none may count as stored.
        let mut broken = false;
        let mut warned = false;
        loop {
            let job = jobs.recv_timeout(round.saturating_duration_since(Instant::now())).ok();
            if self.is_stopped() {
                return;
            }
            let flight = self.watch.begin(ledger.area().map_or(Lane::Files, |_| Lane::Data));
            let progress = || flight.progress();
            match job {
                Some(MetaJob::Store { token, layout, pieces }) => {
                    broken = broken || !self.store(&mut ledger, layout, &pieces, &progress);
                    let mut core = self.lock();
                    core.area = ledger.area();
                    self.drive(core, Some(Event::Stored { token, ok: !broken }), Here::Pool);
                }
                Some(MetaJob::Run(work)) => work(&mut ledger, &progress),
                None => {}
            }
            let began = Instant::now();
            if began >= round {
                let stores = !broken && self.lock().engine.disk() != Disk::Diskless;
                let outcome = if stores { ledger.round(&progress) } else { Ok(()) };
                if let Err(error) = &outcome
                    && !warned
                {
                    tracing::warn!(volume = self.name, %error, "checksums cannot be stored");
                }
                warned = outcome.is_err();
                round = Instant::now() + (began.elapsed() * REST).clamp(ROUND, ROUND * REST);
            }
        }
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
        };
        stored.inspect_err(log).is_ok()
    }
}
