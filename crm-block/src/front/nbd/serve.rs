//! The server side of an NBD connection: the transmission phase of the protocol, with simple
//! replies.

use super::super::{Buffer, Completion, Io, Target, mark_io_thread};
use super::in_flight::{InFlight, Reply};
use super::request::{DISCONNECT, FLUSH, READ, REQUEST_BYTES, Request, TRIM, WRITE, WRITE_ZEROES};
use crate::aligned::AlignedBuf;
use nix::libc::{EINVAL, EIO, ENOMEM, ENOSPC, EOPNOTSUPP, EPERM};
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

/// Largest request that is accepted, in bytes. The queue limit is far lower.
const MAX_IO: u32 = 32 << 20;
const FLAG_FUA: u16 = 1;

/// Server flags of `linux/nbd.h`: has-flags, flush, FUA, trim, write-zeroes.
pub(super) const SERVER_FLAGS: u64 = 1 | 1 << 2 | 1 << 3 | 1 << 5 | 1 << 6;

/// Why a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The client disconnected.
    Disconnect,
    /// The socket broke.
    Broken,
}

/// Serves `connection` until it ends.
pub(super) fn serve(
    connection: &UnixStream,
    size_bytes: u64,
    target: &dyn Target,
    in_flight: &Arc<InFlight>,
) -> End {
    mark_io_thread();
    let replies = match connection.try_clone() {
        Ok(clone) => Arc::new(Mutex::new(clone)),
        Err(error) => {
            tracing::error!(%error, "NBD connection");
            return End::Broken;
        }
    };
    let mut reader = connection;
    let mut head = [0; REQUEST_BYTES];
    loop {
        if let Err(error) = reader.read_exact(&mut head) {
            tracing::debug!(%error, "NBD connection ended");
            return End::Broken;
        }
        let Some(request) = Request::parse(&head) else {
            tracing::error!("NBD request without its magic");
            return End::Broken;
        };
        if request.command == DISCONNECT {
            return End::Disconnect;
        }
        let data = match payload(reader, request) {
            Ok(data) => data,
            Err(error) => {
                tracing::debug!(%error, "NBD connection ended");
                return End::Broken;
            }
        };
        if let Some(reply) = in_flight.add(request, data.clone(), &replies) {
            handle(request, data, reply, size_bytes, target);
        }
    }
}

/// Reads the payload of a write.
fn payload(mut reader: &UnixStream, request: Request) -> io::Result<Option<Buffer>> {
    let Request { command, len, .. } = request;
    match command {
        READ | WRITE if len > MAX_IO => Err(io::ErrorKind::InvalidData.into()),
        WRITE => {
            let mut data = AlignedBuf::scratch(usize::try_from(len).map_err(io::Error::other)?);
            reader.read_exact(&mut data)?;
            Ok(Some(Arc::new(data)))
        }
        _ => Ok(None),
    }
}

/// Starts one request.
fn handle(
    request: Request,
    data: Option<Buffer>,
    reply: Reply,
    size_bytes: u64,
    target: &dyn Target,
) {
    let Request { flags, command, offset, len, cookie: _ } = request;
    let Ok(bytes) = usize::try_from(len) else { return reply.send(EINVAL, &[]) };
    // Clients other than the kernel may not use the units of a volume.
    let whole = |number: u64| number.is_multiple_of(512);
    if !(whole(offset) && whole(u64::from(len))) {
        return reply.send(EINVAL, &[]);
    }
    // The volume may have grown since the connection was made.
    let size = size_bytes.max(target.size_bytes());
    let fits = offset.checked_add(u64::from(len)).is_some_and(|end| end <= size);
    if !fits {
        return reply.send(ENOSPC, &[]);
    }
    let range = u64::from(len);
    let fua = flags & FLAG_FUA != 0;
    let io = match (command, data) {
        (READ, _) => Io::Read { offset, len },
        (WRITE, Some(data)) => Io::Write { offset, data, fua },
        (FLUSH, _) => Io::Flush,
        (TRIM, _) => Io::Discard { offset, len: range, fua },
        (WRITE_ZEROES, _) => Io::Zero { offset, len: range, fua },
        _ => return reply.send(EINVAL, &[]),
    };
    target.submit(io, completion(reply, if command == READ { bytes } else { 0 }));
}

fn completion(reply: Reply, read_bytes: usize) -> Completion {
    Box::new(move |outcome: io::Result<Option<Buffer>>| match outcome {
        Ok(Some(data)) if read_bytes > 0 && data.len() >= read_bytes => {
            reply.send(0, &data[..read_bytes]);
        }
        Ok(_) if read_bytes == 0 => reply.send(0, &[]),
        Ok(_) => reply.send(EIO, &[]),
        Err(error) => reply.send(code(&error), &[]),
    })
}

/// Returns the protocol's number for an error. The protocol has only a few, and they are the same
/// as in Linux.
fn code(error: &io::Error) -> i32 {
    let known = [EPERM, EIO, ENOMEM, EINVAL, ENOSPC, EOPNOTSUPP];
    error.raw_os_error().filter(|errno| known.contains(errno)).unwrap_or(EIO)
}

#[cfg(test)]
mod tests;
