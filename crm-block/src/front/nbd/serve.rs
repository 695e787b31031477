//! The server side of an NBD connection: the transmission phase of the protocol, with simple
//! replies.

use super::super::{Buffer, Completion, Io, Target};
use super::client::Client;
use super::in_flight::{InFlight, Reply};
use super::request::{DISCONNECT, FLUSH, READ, REQUEST_BYTES, Request, TRIM, WRITE, WRITE_ZEROES};
use crate::aligned::AlignedBuf;
use crate::loops::{self, Interest, Lane, Next, Source, Why};
use crate::stream::{Inlet, fill};
use nix::libc::{EINVAL, EIO, ENOMEM, ENOSPC, EOPNOTSUPP, EPERM};
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::channel;

/// Largest request that is accepted, in bytes. The queue limit is far lower.
const MAX_IO: u32 = 32 << 20;
/// No request is read while this many bytes of replies wait for the client.
const MOST_WAITING: usize = 64 << 20;
/// Pause between two looks at a client that has disconnected, in milliseconds.
const LEAVING_MS: u64 = 2;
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

/// What the connections to one device share.
#[derive(Clone)]
pub(super) struct Export {
    pub(super) lane: Lane,
    pub(super) size_bytes: u64,
    pub(super) target: Arc<dyn Target>,
    pub(super) in_flight: Arc<InFlight>,
}

/// Has the event loop serve `connection`. `ended` runs there when it has ended.
pub(super) fn start(
    connection: UnixStream,
    export: Export,
    ended: impl FnOnce(End) + Send + 'static,
) -> io::Result<()> {
    let handle = export.lane.handle()?;
    connection.set_nonblocking(true)?;
    handle.watch(&connection, 0)?;
    handle.start(Server {
        export,
        client: Arc::new(Client::new(connection, handle.clone())),
        inlet: Inlet::default(),
        head: [0; REQUEST_BYTES],
        write: None,
        at: 0,
        interest: Interest::Read,
        leaving: false,
        ended: Some(Box::new(ended)),
    });
    Ok(())
}

/// Serves `connection`, and waits until it has ended.
pub(super) fn serve(connection: &UnixStream, export: Export) -> io::Result<End> {
    let (sender, ended) = channel();
    start(connection.try_clone()?, export, move |end| {
        if sender.send(end).is_err() {
            tracing::debug!("nobody waits for the end of an NBD connection");
        }
    })?;
    ended.recv().map_err(io::Error::other)
}

struct Server {
    export: Export,
    client: Arc<Client>,
    inlet: Inlet,
    head: [u8; REQUEST_BYTES],
    /// The write whose payload is being read.
    write: Option<(Request, AlignedBuf)>,
    /// Bytes of the header or the payload that have been read.
    at: usize,
    interest: Interest,
    /// The client has disconnected. It still gets the replies to its open requests.
    leaving: bool,
    ended: Option<Box<dyn FnOnce(End) + Send>>,
}

impl Source for Server {
    fn run(&mut self, why: Why) -> Next {
        let end = match self.turn(why) {
            Ok(true) if self.leaving => return Next::Time(loops::now() + LEAVING_MS),
            Ok(true) => return Next::Nothing,
            Ok(false) => End::Disconnect,
            Err(error) => {
                tracing::debug!(%error, "NBD connection ended");
                End::Broken
            }
        };
        self.client.end();
        self.ended.take().into_iter().for_each(|ended| ended(end));
        Next::End
    }
}

impl Server {
    /// Returns false when the client has disconnected and has all its replies.
    fn turn(&mut self, why: Why) -> io::Result<bool> {
        let reads = why != Why::Woken && self.interest != Interest::Write && !self.leaving;
        if reads && !self.take_requests()? {
            self.leaving = true;
            self.client.handle.unwatch(&self.client.socket);
        }
        if self.leaving {
            // Each open request holds the client.
            let open = Arc::strong_count(&self.client) > 1;
            return Ok(self.client.flush().is_ok_and(|waiting| open || waiting > 0));
        }
        let interest = match self.client.flush()? {
            0 => Interest::Read,
            1..MOST_WAITING => Interest::Both,
            MOST_WAITING.. => Interest::Write,
        };
        if std::mem::replace(&mut self.interest, interest) != interest {
            self.client.handle.rewatch(&self.client.socket, 0, interest)?;
        }
        Ok(true)
    }

    fn take_requests(&mut self) -> io::Result<bool> {
        self.inlet.begin_turn();
        let mut from = self.inlet.of(&self.client.socket);
        loop {
            let part = self.write.as_mut().map_or(&mut self.head[..], |(_, data)| data);
            if !fill(&mut from, part, &mut self.at)? {
                return Ok(true);
            }
            let (request, data) = if let Some((request, data)) = self.write.take() {
                (request, Some(Arc::new(data)))
            } else {
                let request = Request::parse(&self.head).ok_or(io::ErrorKind::InvalidData)?;
                match request.command {
                    DISCONNECT => return Ok(false),
                    READ | WRITE if request.len > MAX_IO => {
                        return Err(io::ErrorKind::InvalidData.into());
                    }
                    WRITE => {
                        let len = usize::try_from(request.len).map_err(io::Error::other)?;
                        self.write = Some((request, AlignedBuf::scratch(len)));
                        continue;
                    }
                    _ => (request, None),
                }
            };
            let Export { size_bytes, target, in_flight, lane: _ } = &self.export;
            if let Some(reply) = in_flight.add(request, data.clone(), &self.client) {
                handle(request, data, reply, *size_bytes, target.as_ref());
            }
        }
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
    let Ok(bytes) = usize::try_from(len) else { return reply.send(EINVAL, None) };
    // Clients other than the kernel may not use the units of a volume.
    let whole = |number: u64| number.is_multiple_of(512);
    if !(whole(offset) && whole(u64::from(len))) {
        return reply.send(EINVAL, None);
    }
    // The volume may have grown since the connection was made.
    let size = size_bytes.max(target.size_bytes());
    let fits = offset.checked_add(u64::from(len)).is_some_and(|end| end <= size);
    if !fits {
        return reply.send(ENOSPC, None);
    }
    let range = u64::from(len);
    let fua = flags & FLAG_FUA != 0;
    let io = match (command, data) {
        (READ, _) => Io::Read { offset, len },
        (WRITE, Some(data)) => Io::Write { offset, data, fua },
        (FLUSH, _) => Io::Flush,
        (TRIM, _) => Io::Discard { offset, len: range, fua },
        (WRITE_ZEROES, _) => Io::Zero { offset, len: range, fua },
        _ => return reply.send(EINVAL, None),
    };
    target.submit(io, completion(reply, if command == READ { bytes } else { 0 }));
}

fn completion(reply: Reply, read_bytes: usize) -> Completion {
    Box::new(move |outcome: io::Result<Option<Buffer>>| match outcome {
        Ok(Some(data)) if read_bytes > 0 && data.len() >= read_bytes => {
            reply.send(0, Some((data, read_bytes)));
        }
        Ok(_) if read_bytes == 0 => reply.send(0, None),
        Ok(_) => reply.send(EIO, None),
        Err(error) => reply.send(code(&error), None),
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
