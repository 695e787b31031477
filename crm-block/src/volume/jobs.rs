//! Requests to the data disk, as the disk threads carry them out.

use super::Volume;
use super::pool::Length;
use super::watch::Lane;
use crate::data::{Data, ReadError, Reader};
use crate::disk::Progress;
use crate::front::Buffer;
use crm_proto::gaps::What;
use crm_replica::bitmap::{BLOCK, index};
use crm_replica::checksums::{Record, is_zero};
use crm_replica::event::Read;
use crm_replica::meta::Loss;
use crm_replica::{Disk, Event, OpId, RequestId, Token};
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Zeroing or discarding more bytes than this is a long job.
const LONG: u64 = 1 << 20;
/// Errors of a disk are logged only after this time without one.
const QUIET: Duration = Duration::from_secs(60);
/// The status shows the error of a write for this long.
const SHOWN: Duration = Duration::from_secs(10);

/// A job for the disk threads. Most are effects of the state machine.
pub(super) enum Job {
    Write {
        op: OpId,
        offset: u64,
        data: Buffer,
        fua: bool,
    },
    Zero {
        op: OpId,
        at: Range<u64>,
    },
    Discard {
        op: OpId,
        at: Range<u64>,
    },
    Lose {
        op: OpId,
        offset: u64,
    },
    Recall {
        op: OpId,
        block: u64,
        loss: Loss,
    },
    Certify {
        op: OpId,
        offset: u64,
        sums: Vec<u32>,
    },
    Probe {
        op: OpId,
        at: Range<u64>,
    },
    Read {
        op: OpId,
        offset: u64,
        len: u64,
        by: Reader,
    },
    Sum {
        op: OpId,
        at: Range<u64>,
    },
    Flush {
        token: Token,
    },
    AppRead {
        id: RequestId,
        offset: u64,
        len: u32,
    },
    /// A job has met the failure of a flush on the event loop.
    Unflushed {
        error: io::Error,
        by: Box<Self>,
    },
}

/// The last error of the disk.
#[derive(Debug, Default)]
pub(super) struct Trouble {
    when: Option<Instant>,
    /// The last request that has failed.
    at: Range<u64>,
    /// The last error of a write or a flush.
    write: Option<(Instant, String)>,
    /// The last error, also of the metadata, was for lack of room.
    is_full: bool,
}

impl Job {
    const fn length(&self) -> Length {
        match self {
            Self::Zero { at, .. } | Self::Discard { at, .. } if at.end - at.start > LONG => {
                Length::Long
            }
            _ => Length::Short,
        }
    }
}

impl Volume {
    /// Starts a job.
    pub(super) fn post(&self, job: Job) {
        if let Some(job) = self.start_directly(job) {
            self.post_to_threads(job);
        }
    }

    pub(super) fn post_to_threads(&self, job: Job) {
        let length = job.length();
        if self.pool.push(job, length) {
            self.start_disk_thread();
        }
    }

    pub(super) fn start_disk_thread(&self) {
        let started = self.spawn(|volume| volume.pool.work(|job| volume.perform(job)));
        if let Err(error) = started {
            tracing::debug!(volume = self.name, %error, "cannot start another disk thread");
            self.pool.not_started();
        }
    }

    /// Carries out a job and reports its outcome.
    fn perform(&self, job: Job) {
        let event = match job {
            Job::Write { op, offset, data, fua } => {
                let at = offset..offset + crm_replica::bitmap::number(data.len());
                self.change(op, "write", &at, |disk, _| {
                    disk.write(offset, &data)?;
                    if fua { disk.flush() } else { Ok(()) }
                })
            }
            Job::Zero { op, at } => {
                self.change(op, "zeroing", &at, |disk, step| disk.zero(&at, step))
            }
            Job::Discard { op, at } => {
                self.change(op, "discard", &at, |disk, step| disk.discard(&at, step))
            }
            Job::Lose { op, offset } => {
                tracing::error!(volume = self.name, offset, "no replica can supply this block");
                self.change(op, "write", &(offset..offset + BLOCK), |disk, _| disk.lose(offset))
            }
            Job::Recall { op, block, loss } => {
                let ok = self.watched(|disk, _| disk.recall(&[(block, loss)])).is_ok();
                Event::DiskDone { op, ok }
            }
            Job::Certify { op, offset, sums } => {
                let ok = self.watched(|disk, _| disk.certify(offset, &sums)).is_ok();
                Event::DiskDone { op, ok }
            }
            Job::Probe { op, at } => {
                Event::Probed { op, hole: self.watched(|disk, _| disk.hole(&at)).unwrap_or(0) }
            }
            Job::Read { op, offset, len, by } => {
                let found = |buf: Buffer| if is_zero(&buf) { Read::Zero } else { Read::Data(buf) };
                Event::ReadDone { op, data: self.read(offset, len, by).map(found).ok_or(()) }
            }
            Job::Sum { op, at } => {
                let none =
                    |_| vec![Record::Unknown.unreadable(); index((at.end - at.start) / BLOCK)];
                let blocks = self.watched(|disk, _| disk.check(&at)).unwrap_or_else(none);
                Event::Summed { op, blocks }
            }
            Job::Flush { token } => {
                let flushed = self.watched(|disk, _| disk.flush()).flatten();
                let ok = flushed.inspect_err(|error| self.failed("flush", None, error)).is_ok();
                Event::Stored { token, ok }
            }
            Job::Unflushed { error, by } => return self.unflushed(&error, *by),
            Job::AppRead { id, offset, len } => {
                return self.end_read(id, self.read(offset, u64::from(len), Reader::Application));
            }
        };
        self.drive(self.lock(), Some(event));
    }

    fn unflushed(&self, error: &io::Error, by: Job) {
        let Ok(data) = self.data() else { return };
        data.flush_has_failed();
        self.failed("flush", None, error);
        if let Job::Flush { token } = by {
            self.drive(self.lock(), Some(Event::Stored { token, ok: false }));
            data.unreported.fetch_sub(1, Ordering::SeqCst);
        } else {
            data.fail_next_flush();
            data.unreported.fetch_sub(1, Ordering::SeqCst);
            self.perform(by);
        }
    }

    /// Uses the disk so that it is noticed if it hangs.
    fn watched<T>(&self, work: impl FnOnce(&Data, Progress<'_>) -> T) -> io::Result<T> {
        let (data, flight) = (self.data()?, self.watch.begin(Lane::Data));
        let outcome = work(&data, &|| flight.progress());
        flight.finish();
        Ok(outcome)
    }

    fn change(
        &self,
        op: OpId,
        what: &str,
        at: &Range<u64>,
        work: impl FnOnce(&Data, Progress<'_>) -> io::Result<()>,
    ) -> Event<Buffer> {
        let changed = self.watched(work).flatten();
        let ok = changed.inspect_err(|error| self.failed(what, Some(at.clone()), error)).is_ok();
        Event::DiskDone { op, ok }
    }

    fn read(&self, offset: u64, len: u64, by: Reader) -> Option<Buffer> {
        match self.watched(|disk, _| disk.read(offset, index(len), by)).ok()? {
            Ok(buf) => return Some(Arc::new(buf)),
            Err(ReadError::Disk(error)) => self.failed("read", Some(offset..offset + len), &error),
            // Only a read that no write overlaps tells damage.
            Err(error @ ReadError::Damaged(_)) if by != Reader::Application => {
                self.failed("read", None, &io::Error::other(error));
            }
            Err(error) => tracing::debug!(volume = self.name, %error, "a read is in doubt"),
        }
        None
    }

    fn trouble(&self) -> MutexGuard<'_, Trouble> {
        self.trouble.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn failed(&self, what: &str, at: Option<Range<u64>>, error: &io::Error) {
        self.note_cause(error);
        let mut trouble = self.trouble();
        trouble.at = at.unwrap_or_else(|| trouble.at.clone());
        let news = trouble.when.replace(Instant::now()).is_none_or(|last| last.elapsed() > QUIET);
        if matches!(what, "write" | "zeroing" | "flush") {
            trouble.write = Some((Instant::now(), error.to_string()));
            crate::gaps::note(What::Failed { volume: self.name.clone() }, 0);
        }
        drop(trouble);
        if news {
            tracing::error!(volume = self.name, %error, "{what} of the backing disk failed");
        }
    }

    pub(super) fn note_cause(&self, error: &io::Error) {
        self.trouble().is_full =
            matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    }

    /// Returns whether the last error of the disk was for lack of room.
    pub(crate) fn was_full(&self) -> bool {
        self.trouble().is_full
    }

    /// Returns the error with which a write has failed just now. The disk with the only good copy
    /// stays in use after that, and the application gets the error.
    pub(super) fn write_error(&self) -> Option<String> {
        self.trouble().write.clone().filter(|(when, _)| when.elapsed() < SHOWN).map(|last| last.1)
    }

    /// Returns whether this replica has given up its disk, and is not in use.
    pub(crate) fn lacks_its_disk(&self) -> bool {
        let core = self.lock();
        core.engine.disk() == Disk::Diskless && !core.engine.is_primary() && !core.stopped
    }

    /// Returns whether the disk that was given up may be tested: no request hangs on it.
    pub(crate) fn may_return(&self) -> bool {
        self.lacks_its_disk() && self.watch.is_idle() && self.pool.is_idle()
    }

    /// Tests a disk that was given up, at the place of its last error, and the metadata.
    pub(crate) fn try_out(&self) -> io::Result<()> {
        let at = self.trouble().at.clone();
        self.watched(|disk, _| disk.try_out(&at))??;
        self.with_ledger(|ledger, _| ledger.try_out())
    }
}
