//! A connection between a user of a volume and its server (ADR-0048). A thread begins it, and then
//! the event loop of the volume drives it, so that a request changes no thread.
//!
//! A frame has a head of 32 bytes: its kind, a flag, two unused bytes, a CRC-32C, and a tag, an
//! offset and a length of 8 bytes each. All numbers are little-endian. Data follows. The CRC covers
//! the rest of the frame, and is zero under TLS.

use super::greeting::Greeted;
use super::path::{Clear, write_out};
use crate::aligned::AlignedBuf;
use crate::front::Buffer;
use crate::loops::{self, Handle, Interest, Next, Source, Why};
use crate::stream::{Inlet, Outlet, fill};
use crm_proto::block::lease::Pass;
use crm_replica::RequestId;
use crm_replica::bitmap::{index, number};
use crm_replica::client::{Content, Op};
use fnv::FnvHasher;
use nix::poll::{PollFd, PollFlags, poll};
use rustix::event::{EventfdFlags, eventfd};
use rustls::Connection;
use serde::{Deserialize, Serialize};
use std::hash::Hasher;
use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::num::NonZeroU64;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

const HEAD: usize = 32;
/// Most bytes of data in a frame. No front end makes larger requests.
const MOST_DATA: u64 = 64 << 20;
/// Each end sends something this often, and gives up when the other is silent for `SILENT`.
const BEAT_MS: u16 = 250;
const SILENT: Duration = Duration::from_secs(3);

const HELLO: u8 = 1;
const WELCOME: u8 = 2;
const BEAT: u8 = 3;
const READ: u8 = 4;
const WRITE: u8 = 5;
const ZERO: u8 = 6;
const DISCARD: u8 = 7;
const FLUSH: u8 = 8;
const DONE: u8 = 9;
const FAILED: u8 = 10;

/// The first thing that a user says.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) volume: String,
    pub(crate) day0: u64,
    pub(crate) pass: Pass,
}

/// Tells one boot of a server from all others. Until that ends, its answered writes are not lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Boot(NonZeroU64);

impl Boot {
    /// Returns that of this machine.
    pub(crate) fn own() -> io::Result<Self> {
        // Each build must get the same number, which `Hash` for a string does not promise.
        let mut hasher = FnvHasher::default();
        hasher.write(crm_host::boot_id()?.as_bytes());
        Ok(Self(NonZeroU64::MIN | hasher.finish()))
    }
}

/// A server that cannot serve says nothing, and hangs up.
#[derive(Debug)]
pub(crate) enum Frame {
    Hello(Hello),
    /// The boot is in the tag. Earlier builds leave that zero.
    Welcome(Option<Boot>),
    Request(RequestId, Op<Buffer>),
    /// A request has succeeded. A read has its data.
    Done(RequestId, Option<Buffer>),
    /// It has failed on the disks, and would fail again.
    Failed(RequestId),
}

/// Wakes the thread that begins a line.
#[derive(Debug)]
pub(crate) struct Bell {
    event: OwnedFd,
    rung: AtomicBool,
}

impl Bell {
    pub(crate) fn new() -> io::Result<Self> {
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self { event, rung: AtomicBool::new(false) })
    }

    pub(crate) fn ring(&self) {
        if !self.rung.swap(true, Ordering::AcqRel)
            && let Err(error) = rustix::io::write(&self.event, &1_u64.to_ne_bytes())
        {
            tracing::warn!(%error, "cannot wake a thread");
        }
    }

    /// Waits until it rings or the socket is ready, for `limit_ms` at most.
    pub(crate) fn wait(&self, socket: Option<PollFd<'_>>, limit_ms: u16) -> io::Result<()> {
        let mut all = vec![PollFd::new(self.event.as_fd(), PollFlags::POLLIN)];
        all.extend(socket);
        match poll(&mut all, limit_ms) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        if all[0].any() == Some(true) {
            rustix::io::read(&self.event, &mut [0; 8])?;
            // The caller looks at everything afterwards, so a ring in between is not lost.
            self.rung.swap(false, Ordering::AcqRel);
        }
        Ok(())
    }
}

pub(crate) struct Line {
    socket: TcpStream,
    tls: Option<Box<Connection>>,
    inlet: Inlet,
    outlet: Outlet,
    head: [u8; HEAD],
    /// The data of the frame whose head has been read.
    data: Option<AlignedBuf>,
    /// Bytes of the head or the data that have been read.
    at: usize,
    heard: Instant,
    spoken: Instant,
}

fn bad(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

fn field(head: &[u8; HEAD], at: usize) -> u64 {
    head[at..at + 8].iter().rev().fold(0, |all, byte| all << 8 | u64::from(*byte))
}

fn checksum(head: &[u8; HEAD], data: &[u8]) -> [u8; 4] {
    [&head[..4], &head[8..], data].into_iter().fold(0, crc32c::crc32c_append).to_le_bytes()
}

/// Returns how many bytes follow a head.
fn data_len(head: &[u8; HEAD]) -> io::Result<usize> {
    match (head[0], field(head, 24)) {
        (HELLO | WRITE | DONE | READ, len) if len > MOST_DATA => Err(bad("a frame is too long")),
        (HELLO | WRITE | DONE, len) => Ok(index(len)),
        _ => Ok(0),
    }
}

fn decode(head: &[u8; HEAD], data: AlignedBuf) -> io::Result<Option<Frame>> {
    let (id, start, fua) = (RequestId(field(head, 8)), field(head, 16), head[1] != 0);
    let at = start..start.checked_add(field(head, 24)).ok_or_else(|| bad("a range is too long"))?;
    let change = |to| Frame::Request(id, Op::Change { at: at.clone(), to, fua });
    Ok(Some(match head[0] {
        HELLO => Frame::Hello(serde_json::from_slice(&data)?),
        WELCOME => Frame::Welcome(NonZeroU64::new(id.0).map(Boot)),
        BEAT => return Ok(None),
        READ => Frame::Request(id, Op::Read(at)),
        WRITE => change(Content::Data(Arc::new(data), start)),
        ZERO => change(Content::Zero),
        DISCARD => change(Content::Discard),
        FLUSH => Frame::Request(id, Op::Flush),
        DONE => Frame::Done(id, (!data.is_empty()).then(|| Arc::new(data))),
        FAILED => Frame::Failed(id),
        _ => return Err(bad("a frame is of an unknown kind")),
    }))
}

/// Returns the bytes of a buffer that belong to a range. `first` is the offset of its first byte.
pub(crate) fn part(data: Buffer, first: u64, at: &std::ops::Range<u64>) -> Buffer {
    let wanted = index(at.start - first)..index(at.end - first);
    if wanted.len() == data.len() { data } else { Arc::new(AlignedBuf::from_slice(&data[wanted])) }
}

impl Line {
    pub(super) fn new(greeted: Greeted) -> io::Result<Self> {
        let Greeted { socket, tls, .. } = greeted;
        socket.set_nonblocking(true)?;
        let mut tls = tls.map(|(tls, _)| tls);
        tls.iter_mut().for_each(|tls| tls.set_buffer_limit(Some(super::path::WAITING)));
        let (inlet, outlet, now) = (Inlet::default(), Outlet::default(), Instant::now());
        let (head, data) = ([0; HEAD], None);
        Ok(Self { socket, tls, inlet, outlet, head, data, at: 0, heard: now, spoken: now })
    }

    /// Adds a frame to what is written next.
    pub(crate) fn send(&mut self, frame: Frame) -> io::Result<()> {
        let whole = |data: Buffer| (0..number(data.len()), Some(data));
        let (kind, fua, id, (at, data)) = match frame {
            Frame::Hello(hello) => {
                let text = AlignedBuf::from_slice(&serde_json::to_vec(&hello)?);
                (HELLO, false, RequestId(0), whole(Arc::new(text)))
            }
            Frame::Welcome(boot) => {
                (WELCOME, false, RequestId(boot.map_or(0, |it| it.0.get())), (0..0, None))
            }
            Frame::Request(id, Op::Read(at)) => (READ, false, id, (at, None)),
            Frame::Request(id, Op::Flush) => (FLUSH, false, id, (0..0, None)),
            Frame::Request(id, Op::Change { at, to, fua }) => match to {
                Content::Data(data, first) => {
                    let data = part(data, first, &at);
                    (WRITE, fua, id, (at, Some(data)))
                }
                Content::Zero => (ZERO, fua, id, (at, None)),
                Content::Discard => (DISCARD, fua, id, (at, None)),
            },
            Frame::Done(id, data) => (DONE, false, id, data.map_or((0..0, None), whole)),
            Frame::Failed(id) => (FAILED, false, id, (0..0, None)),
        };
        self.push([kind, u8::from(fua)], [id.0, at.start, at.end - at.start], data);
        Ok(())
    }

    fn push(&mut self, kind: [u8; 2], fields: [u64; 3], data: Option<Buffer>) {
        let mut head = [0; HEAD];
        head[..2].copy_from_slice(&kind);
        head[8..].copy_from_slice(fields.map(u64::to_le_bytes).as_flattened());
        if self.tls.is_none() {
            let sum = checksum(&head, data.as_ref().map_or(&[], |data| data));
            head[4..8].copy_from_slice(&sum);
        }
        self.outlet.push(&head);
        if let Some(data) = data {
            let len = data.len();
            self.outlet.share(data, len);
        }
        self.spoken = Instant::now();
    }

    /// Writes what the socket takes. Returns whether something is left.
    fn write(&mut self) -> io::Result<bool> {
        if self.spoken.elapsed() >= Duration::from_millis(BEAT_MS.into()) {
            self.push([BEAT, 0], [0; 3], None);
        }
        write_out(&mut self.outlet, &self.socket, self.tls.as_deref_mut())
    }

    fn read(&mut self) -> io::Result<Vec<Frame>> {
        self.inlet.begin_turn();
        let (plain, mut frames) = (self.tls.is_none(), Vec::new());
        let mut clear = Clear { socket: self.inlet.of(&self.socket), tls: self.tls.as_deref_mut() };
        while fill(&mut clear, self.data.as_deref_mut().unwrap_or(&mut self.head), &mut self.at)? {
            match self.data.take() {
                None => self.data = Some(AlignedBuf::scratch(data_len(&self.head)?)),
                Some(data) if plain && checksum(&self.head, &data) != self.head[4..8] => {
                    return Err(bad("a frame was damaged on its way"));
                }
                Some(data) => frames.extend(decode(&self.head, data)?),
            }
        }
        if clear.socket.arrived {
            self.heard = Instant::now();
        }
        Ok(frames)
    }

    /// Waits for the first frame. The other side sends no more before it has an answer.
    pub(crate) fn first(&mut self, bell: &Bell) -> io::Result<Frame> {
        let until = Instant::now() + SILENT;
        while Instant::now() < until {
            let waits = self.write()?;
            if let Some(frame) = self.read()?.pop() {
                return Ok(frame);
            }
            let ready =
                PollFlags::POLLIN | if waits { PollFlags::POLLOUT } else { PollFlags::empty() };
            bell.wait(Some(PollFd::new(self.socket.as_fd(), ready)), BEAT_MS)?;
        }
        Err(io::Error::new(ErrorKind::TimedOut, "the other side does not begin"))
    }

    /// Has a loop drive the line, and waits until it has ended. `handle` wakes it.
    pub(crate) fn run(self, handle: &Handle, party: impl Party) -> io::Result<()> {
        let (ended, outcome) = channel();
        handle.watch(&self.socket, 0)?;
        let (own, interest) = (handle.clone(), Interest::Read);
        handle.start(Driven { line: self, handle: own, party, interest, ended });
        outcome.recv().map_err(io::Error::other)?
    }
}

/// The user or the server at one end of a line. It runs on a loop, and must not wait.
pub(crate) trait Party: Send + 'static {
    /// Takes a frame that has arrived.
    fn take(&mut self, frame: Frame) -> io::Result<()>;
    /// Gives the line what has to be sent. Returns whether the connection goes on.
    fn give(&mut self, line: &mut Line) -> io::Result<bool>;
}

/// A line on its loop.
struct Driven<P> {
    line: Line,
    handle: Handle,
    party: P,
    interest: Interest,
    ended: Sender<io::Result<()>>,
}

impl<P: Party> Driven<P> {
    fn receive(&mut self) -> io::Result<()> {
        self.line.read()?.into_iter().try_for_each(|frame| self.party.take(frame))
    }

    /// Returns whether the connection goes on.
    fn turn(&mut self, why: Why) -> io::Result<bool> {
        if why != Why::Woken {
            // What all sources of this turn have to send leaves together.
            self.handle.wake();
            return self.receive().map(|()| true);
        }
        if self.line.heard.elapsed() > SILENT {
            // It may be this process that has stood still.
            self.receive()?;
            if self.line.heard.elapsed() > SILENT {
                return Err(io::Error::new(ErrorKind::TimedOut, "the other side is silent"));
            }
        }
        if !self.party.give(&mut self.line)? {
            return Ok(false);
        }
        let interest = if self.line.write()? { Interest::Both } else { Interest::Read };
        if std::mem::replace(&mut self.interest, interest) != interest {
            self.handle.rewatch(&self.line.socket, 0, interest)?;
        }
        Ok(true)
    }
}

impl<P: Party> Source for Driven<P> {
    fn run(&mut self, why: Why) -> Next {
        let outcome = self.turn(why);
        if matches!(outcome, Ok(true)) {
            return Next::Time(loops::about(loops::now() + u64::from(BEAT_MS)));
        }
        self.handle.unwatch(&self.line.socket);
        if self.ended.send(outcome.map(drop)).is_err() {
            tracing::debug!("nobody waits for the end of a line");
        }
        Next::End
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::TcpListener;

    fn pair() -> [Line; 2] {
        let door = TcpListener::bind("127.0.0.1:0").unwrap();
        let sockets =
            [TcpStream::connect(door.local_addr().unwrap()).unwrap(), door.accept().unwrap().0];
        let greeted =
            |socket| Greeted { socket, tls: None, me: String::new(), host: String::new() };
        sockets.map(|socket| Line::new(greeted(socket)).unwrap())
    }

    #[test]
    fn a_part_of_a_write_arrives_and_a_damaged_frame_does_not() {
        let ([mut a, mut b], bell) = (pair(), Bell::new().unwrap());
        let to = Content::Data(Arc::new(AlignedBuf::from_slice(b"abcdef")), 100);
        a.send(Frame::Request(RequestId(7), Op::Change { at: 102..105, to, fua: true })).unwrap();
        a.write().unwrap();
        let to = Content::Data(Arc::new(AlignedBuf::from_slice(b"cde")), 102);
        let Frame::Request(RequestId(7), op) = b.first(&bell).unwrap() else {
            panic!("no request")
        };
        assert_eq!(op, Op::Change { at: 102..105, to, fua: true });
        a.socket.write_all(&[FLUSH; HEAD]).unwrap();
        assert!(b.first(&bell).unwrap_err().to_string().contains("damaged"));
    }
}
