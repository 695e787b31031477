//! The way back to an NBD client. The replies of one turn of the loop leave together.

use super::super::Buffer;
use crate::loops::{self, Handle};
use crate::stream::Outlet;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A connection that does not block.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) socket: UnixStream,
    pub(super) handle: Handle,
    out: Mutex<Out>,
}

#[derive(Debug, Default)]
struct Out {
    replies: Outlet,
    /// The loop reads the connection no longer.
    ended: bool,
}

impl Client {
    pub(super) fn new(socket: UnixStream, handle: Handle) -> Self {
        Self { socket, handle, out: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Out> {
        self.out.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a reply. Any thread may call it.
    pub(super) fn send(&self, head: &[u8], payload: Option<(Buffer, usize)>) {
        let mut out = self.lock();
        out.replies.push(head);
        if let Some((data, len)) = payload {
            out.replies.share(data, len);
        }
        if (out.ended || !loops::is_current())
            && let Err(error) = out.replies.write_to(&self.socket)
        {
            // The kernel repeats the request over the next connection.
            tracing::debug!(%error, "NBD reply");
        }
        if out.replies.waiting() > 0 {
            self.handle.wake();
        }
    }

    /// Writes the replies that wait. Returns how many bytes of them are left.
    pub(super) fn flush(&self) -> io::Result<usize> {
        let mut out = self.lock();
        out.replies.write_to(&self.socket).map(|()| out.replies.waiting())
    }

    /// Notes that the loop has left the connection.
    pub(super) fn end(&self) {
        self.lock().ended = true;
        self.handle.unwatch(&self.socket);
        if let Err(error) = self.flush() {
            tracing::debug!(%error, "NBD reply");
        }
    }
}
