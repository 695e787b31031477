//! Disk jobs that the event loop carries out itself, by `io_uring`: whole blocks whose checksums
//! are in memory, and flushes.
//!
//! A read or a write that meets anything unusual is done again by a disk thread, which may wait and
//! knows all cases. That is harmless: a write holds the lock on its range until it is reported.

use super::Volume;
use super::jobs::Job;
use super::watch::Lane;
use crate::aligned::AlignedBuf;
use crate::data::Data;
use crate::ring::Transfer;
use crm_replica::Event;
use crm_replica::bitmap::{index, number};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Volume {
    /// Starts a job on the ring. Returns it if it needs a disk thread.
    pub(super) fn start_directly(&self, job: Job) -> Option<Job> {
        let (Some(ring), Some(volume), Ok(data)) = (self.ring, self.this.upgrade(), self.data())
        else {
            return Some(job);
        };
        let Some(slot) = ring.slot() else { return Some(job) };
        let Some((transfer, began)) = transfer_for(&job, &data) else { return Some(job) };
        let (disk, flight) = (Arc::clone(&data.disk), self.watch.begin(Lane::Data));
        ring.start(slot, disk, transfer, move |transfer, outcome| {
            flight.finish();
            if let Some(job) = volume.ended_directly(job, &data, (transfer, began), outcome) {
                volume.post_to_threads(job);
            }
        });
        None
    }

    /// Reports the end of a transfer. Returns what a disk thread has to do instead.
    fn ended_directly(
        &self,
        job: Job,
        data: &Data,
        (transfer, began): (Transfer, u64),
        outcome: io::Result<()>,
    ) -> Option<Job> {
        let event = match (&job, transfer, outcome) {
            (Job::AppRead { id, offset, .. }, Transfer::Read { mut into, .. }, Ok(())) => {
                if !data.is_sound(*offset, &mut into) {
                    return Some(job);
                }
                self.end_read(*id, Some(Arc::new(into)));
                return None;
            }
            (Job::Write { op, offset, data: bytes, .. }, _, Ok(()))
                if data.wrote(*offset, bytes) =>
            {
                Event::DiskDone { op: *op, ok: true }
            }
            (Job::Flush { token }, _, Ok(())) if data.flushed(began) => {
                Event::Stored { token: *token, ok: true }
            }
            // The kernel may report a failed flush only once, so a second try proves nothing.
            (_, Transfer::Flush | Transfer::Write { durable: true, .. }, Err(error))
                if !is_passing(&error) =>
            {
                data.unreported.fetch_add(1, Ordering::SeqCst);
                return Some(Job::Unflushed { error, by: Box::new(job) });
            }
            _ => return Some(job),
        };
        self.drive(self.lock(), Some(event));
        None
    }
}

/// Returns whether an error says nothing about the disk.
fn is_passing(error: &io::Error) -> bool {
    let codes = [nix::libc::EAGAIN, nix::libc::EINTR, nix::libc::ECANCELED];
    error.raw_os_error().is_none_or(|code| codes.contains(&code))
}

/// Returns the transfer for a job, and for a flush the time of its checksums.
fn transfer_for(job: &Job, data: &Data) -> Option<(Transfer, u64)> {
    let transfer = match job {
        Job::Write { offset, data: bytes, fua, .. }
            if data.may_write(*offset, number(bytes.len())) =>
        {
            let durable = *fua && !data.disk.skips_flushes();
            Transfer::Write { offset: *offset, data: Arc::clone(bytes), durable }
        }
        Job::AppRead { offset, len, .. } if data.is_at_hand(*offset, u64::from(*len)) => {
            Transfer::Read { offset: *offset, into: AlignedBuf::scratch(index(u64::from(*len))) }
        }
        Job::Flush { .. } => return Some((Transfer::Flush, data.begin_flush()?)),
        _ => return None,
    };
    Some((transfer, 0))
}
