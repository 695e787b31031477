//! A connection of a session, on its event loop: turns frames into bytes and back.

use super::greeting::Greeted;
use super::roster::Keys;
use crate::aligned::AlignedBuf;
use crate::carrier::payload;
use crate::front::Buffer;
use crate::loops::{Handle, Interest};
use crate::stream::{Inlet, Outlet, fill};
use crm_replica::Msg;
use crm_replica::session::{self, ENVELOPE, Envelope, Item, Packet, PathId};
use crm_replica::wire::{self, Bad, HEAD, Head};
use rustls::Connection;
use std::io::{self, ErrorKind, Read};
use std::net::TcpStream;
use std::sync::Arc;

/// Bytes that may wait here, in TLS, and unsent in the kernel. The rest waits in the session, where
/// the volumes take turns and another link can take it.
pub(super) const WAITING: usize = 256 << 10;

pub(super) type Frame = session::Frame<Msg<Buffer>>;

/// The part of a frame that is being read.
enum Part {
    Envelope([u8; ENVELOPE]),
    Name(Envelope, Vec<u8>),
    Head(Envelope, [u8; HEAD]),
    Body(Envelope, Head, Vec<u8>),
    Data(Envelope, Head, AlignedBuf),
}

impl Part {
    const FIRST: Self = Self::Envelope([0; ENVELOPE]);

    fn bytes(&mut self) -> &mut [u8] {
        match self {
            Self::Envelope(bytes) => bytes,
            Self::Head(_, bytes) => bytes,
            Self::Name(_, bytes) | Self::Body(_, _, bytes) => bytes,
            Self::Data(_, _, bytes) => bytes,
        }
    }

    /// Goes on to the next part. Returns the frame after its last one.
    fn advance(&mut self) -> Result<Option<Frame>, Bad> {
        *self = match std::mem::replace(self, Self::FIRST) {
            Self::Envelope(bytes) => match Envelope::parse(&bytes)? {
                envelope if envelope.has_message() => Self::Head(envelope, [0; HEAD]),
                envelope => Self::Name(envelope, vec![0; envelope.name_len()]),
            },
            Self::Head(envelope, bytes) => match Head::parse(&bytes)? {
                head if head.carries_data() => {
                    Self::Data(envelope, head, AlignedBuf::scratch(head.body_len()))
                }
                head => Self::Body(envelope, head, vec![0; head.body_len()]),
            },
            Self::Name(envelope, name) => return envelope.with_name(&name).map(Some),
            Self::Body(envelope, head, body) => {
                return Ok(Some(envelope.with_message(head.decode(&body)?)));
            }
            Self::Data(envelope, head, data) => {
                let msg = head.with_data(Arc::new(data), |data: &Buffer| data)?;
                return Ok(Some(envelope.with_message(msg)));
            }
        };
        Ok(None)
    }
}

/// The clear text of a connection.
pub(super) struct Clear<'a, S> {
    pub(super) socket: S,
    pub(super) tls: Option<&'a mut Connection>,
}

impl<S: Read> Read for Clear<'_, S> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(out) };
        loop {
            match tls.reader().read(out) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                other => return other,
            }
            if tls.read_tls(&mut self.socket)? == 0 {
                return Ok(0);
            }
            tls.process_new_packets().map_err(|e| io::Error::new(ErrorKind::InvalidData, e))?;
        }
    }
}

/// Writes as much as a socket takes. Returns whether something is left.
pub(super) fn write_out(
    outlet: &mut Outlet,
    mut socket: &TcpStream,
    tls: Option<&mut Connection>,
) -> io::Result<bool> {
    let Some(tls) = tls else { return outlet.write_to(socket).map(|()| outlet.waiting() > 0) };
    loop {
        outlet.write_to(tls.writer())?;
        if !tls.wants_write() {
            return Ok(false);
        }
        match tls.write_tls(&mut socket) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(true),
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
}

pub(super) struct Path {
    id: PathId,
    handle: Handle,
    socket: TcpStream,
    tls: Option<Box<Connection>>,
    /// What it is encrypted with.
    pub(super) keys: Option<Keys>,
    /// The host of the called node.
    pub(super) host: String,
    inlet: Inlet,
    part: Part,
    /// Bytes of that part that have been read.
    at: usize,
    outlet: Outlet,
    interest: Interest,
}

impl Drop for Path {
    fn drop(&mut self) {
        self.handle.unwatch(&self.socket);
    }
}

impl Path {
    pub(super) fn new(id: PathId, handle: &Handle, greeted: Greeted) -> io::Result<Self> {
        let Greeted { socket, tls, host, me: _ } = greeted;
        socket.set_nonblocking(true)?;
        socket2::SockRef::from(&socket)
            .set_tcp_notsent_lowat(WAITING.try_into().map_err(io::Error::other)?)?;
        handle.watch(&socket, id.0)?;
        let (mut tls, keys) = tls.unzip();
        tls.iter_mut().for_each(|tls| tls.set_buffer_limit(Some(WAITING)));
        let (inlet, outlet, handle) = (Inlet::default(), Outlet::default(), handle.clone());
        Ok(Self {
            id,
            handle,
            socket,
            tls,
            keys,
            host,
            inlet,
            part: Part::FIRST,
            at: 0,
            outlet,
            interest: Interest::Read,
        })
    }

    /// Returns the address of the other side.
    pub(super) fn far_end(&self) -> String {
        self.socket
            .peer_addr()
            .map_or_else(|_| self.host.clone(), |address| address.ip().to_string())
    }

    /// Hands over the frames that have arrived. Returns whether any byte has.
    pub(super) fn read(&mut self, mut each: impl FnMut(Frame)) -> io::Result<bool> {
        self.inlet.begin_turn();
        let mut clear = Clear { socket: self.inlet.of(&self.socket), tls: self.tls.as_deref_mut() };
        while fill(&mut clear, self.part.bytes(), &mut self.at)? {
            let frame =
                self.part.advance().map_err(|e| io::Error::new(ErrorKind::InvalidData, e))?;
            frame.into_iter().for_each(&mut each);
        }
        Ok(clear.socket.arrived)
    }

    /// Adds a frame to what [`Self::flush`] writes.
    pub(super) fn push(&mut self, frame: &Frame) {
        self.outlet.push(&Envelope::of(frame).bytes());
        match &frame.packet {
            Packet::Open { volume, .. } => self.outlet.push(volume.as_bytes()),
            Packet::Item { item: Item::Message(msg), .. } => {
                let encoded = wire::encode(msg, |data: &Buffer| data);
                self.outlet.push(&encoded.head);
                match payload(msg) {
                    Some(data) => self.outlet.share(Arc::clone(data), data.len()),
                    None => self.outlet.push(&encoded.body),
                }
            }
            _ => {}
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.outlet.waiting() >= WAITING
    }

    /// Writes as much as the socket takes. The loop reports when it takes the rest.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        let waits = write_out(&mut self.outlet, &self.socket, self.tls.as_deref_mut())?;
        let interest = if waits { Interest::Both } else { Interest::Read };
        if std::mem::replace(&mut self.interest, interest) != interest {
            self.handle.rewatch(&self.socket, self.id.0, interest)?;
        }
        Ok(())
    }
}
