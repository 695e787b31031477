//! Reads of the application that go straight to the disk. Their completions are kept here and not
//! with the disk threads, so that a peer can answer them if the disk hangs.

use super::Volume;
use super::jobs::Job;
use crate::front::{Buffer, Completion};
use crm_replica::RequestId;
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

/// The reads that wait for the disk.
#[derive(Default)]
pub(super) struct Reads {
    open: BTreeMap<RequestId, Waiting>,
    count: u64,
}

struct Waiting {
    offset: u64,
    len: u32,
    done: Completion,
}

impl Volume {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.reads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin_read(&self, offset: u64, len: u32, done: Completion) {
        let mut reads = self.reads();
        reads.count += 1;
        let id = RequestId(reads.count);
        reads.open.insert(id, Waiting { offset, len, done });
        drop(reads);
        self.post(Job::AppRead { id, offset, len });
    }

    /// Answers a read, unless it was redirected. Without `data`, the state machine takes it over.
    pub(super) fn end_read(&self, id: RequestId, data: Option<Buffer>) {
        let Some(Waiting { offset, len, done }) = self.reads().open.remove(&id) else { return };
        match data {
            Some(buf) => done(Ok(Some(buf))),
            None => self.ask_for(offset, len, done),
        }
    }

    /// Hands all open reads to the state machine, which has given up the disk.
    pub(super) fn redirect_reads(&self) {
        let open = std::mem::take(&mut self.reads().open);
        open.into_values().for_each(|read| self.ask_for(read.offset, read.len, read.done));
    }
}
