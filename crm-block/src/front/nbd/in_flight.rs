//! The requests that the volume is processing. They survive the connection on which they arrived.
//!
//! The kernel repeats a request that was not answered in time, on a new connection
//! (`nbd_xmit_timeout` in `drivers/block/nbd.c`). The repetition has another cookie, possibly with
//! another tag in it, and nothing marks it as a repetition. These rules keep the data intact:
//!
//! 1. A cookie is opaque: it is copied into the reply and not interpreted.
//! 2. A repeated write (or trim, or zeroing) joins the one in progress: it is not started again,
//!    and only the repetition gets the reply. Otherwise a volume that waits for its peer would
//!    collect a copy of every write every few seconds. A request can join only if all of this
//!    holds: command, flags, range and bytes are the same; the one in progress came over another
//!    connection; and no request started after it changes its range. Then it does not matter
//!    whether the new request is a repetition: when the one in progress ends, the range holds the
//!    requested bytes.
//! 3. Every other write is started, and takes effect after the writes that it overlaps:
//!    [`Target::submit`](super::super::Target::submit) keeps that order. So a repeated write can
//!    overwrite a newer one only if the client had both in flight at once. Then either may be the
//!    last, as on any disk.
//! 4. Reads and flushes are always started. One in progress may miss a write that was answered
//!    after it had started.

use super::super::Buffer;
use super::client::Client;
use super::request::Request;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(super) const REPLY_MAGIC: u32 = 0x6744_6698;

/// The requests in progress of one device.
#[derive(Debug, Default)]
pub(super) struct InFlight(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    next: u64,
    works: BTreeMap<u64, Work>,
}

/// A request in progress.
#[derive(Debug)]
struct Work {
    request: Request,
    data: Option<Buffer>,
    /// Connection for the reply.
    client: Arc<Client>,
    /// No later request changes bytes in its range.
    is_last: bool,
}

impl Work {
    /// Returns whether `new` may join this request, by the second rule.
    fn serves(&self, new: &Self) -> bool {
        self.is_last
            && new.request.changes_bytes()
            && self.request.asks_the_same(&new.request)
            && !Arc::ptr_eq(&self.client, &new.client)
            && self.data.as_deref().map(AsRef::as_ref) == new.data.as_deref().map(AsRef::as_ref)
    }
}

impl InFlight {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a request that arrived over `client`. Returns its reply if the request has to be
    /// started, `None` if it joined one in progress.
    pub(super) fn add(
        self: &Arc<Self>,
        request: Request,
        data: Option<Buffer>,
        client: &Arc<Client>,
    ) -> Option<Reply> {
        let new = Work { request, data, client: Arc::clone(client), is_last: true };
        let mut table = self.lock();
        if let Some(work) = table.works.values_mut().find(|work| work.serves(&new)) {
            *work = new;
            return None;
        }
        if request.changes_bytes() {
            let overlapped = table.works.values_mut().filter(|w| w.request.overlaps(&request));
            overlapped.for_each(|work| work.is_last = false);
        }
        let id = table.next;
        table.next += 1;
        table.works.insert(id, new);
        Some(Reply { in_flight: Arc::clone(self), id, sent: false })
    }
}

/// Sends the reply to a request.
pub(super) struct Reply {
    in_flight: Arc<InFlight>,
    id: u64,
    sent: bool,
}

impl Reply {
    /// Sends the reply to the request, or to the repetition that joined it. `error` is 0 or an
    /// error number of the protocol. `payload` is a buffer, and how many of its bytes to send.
    pub(super) fn send(mut self, error: i32, payload: Option<(Buffer, usize)>) {
        self.sent = true;
        let Some(work) = self.in_flight.lock().works.remove(&self.id) else { return };
        let mut head = [0; 16];
        head[..4].copy_from_slice(&REPLY_MAGIC.to_be_bytes());
        head[4..8].copy_from_slice(&error.to_be_bytes());
        head[8..].copy_from_slice(&work.request.cookie);
        work.client.send(&head, payload);
    }
}

impl Drop for Reply {
    /// A dropped completion leaves the request in flight for the next worker, as with FUSE.
    fn drop(&mut self) {
        if !self.sent {
            tracing::error!("a request was dropped, not completed");
        }
    }
}
