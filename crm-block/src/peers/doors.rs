//! The listening sockets of all volumes, and the one thread that takes their calls.

use super::history::History;
use crm_host::lobby::{Lobby, Place};
use crm_proto::block::ReplicaSpec;
use rustix::event::epoll::{self, EventData, EventFlags};
use socket2::{Domain, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Pause when descriptors or threads are short, in milliseconds. Nothing tells when that is over.
const PAUSE_MS: u8 = 50;
/// Number of calls that the kernel keeps waiting for each listener.
const BACKLOG: i32 = 1024;

/// A call that has just come in.
pub(super) struct Visitor {
    pub(super) socket: TcpStream,
    /// The host of this node that was called, as the definitions name it.
    pub(super) host: String,
}

pub(super) struct Doors {
    epoll: OwnedFd,
    state: Mutex<State>,
    /// Calls that are in the handshake.
    lobby: Arc<Lobby>,
}

#[derive(Default)]
struct State {
    doors: BTreeMap<u64, Door>,
    last: u64,
}

/// Dropping it frees its port.
struct Door {
    socket: TcpListener,
    address: String,
    /// The names of the volumes that need it.
    volumes: BTreeSet<String>,
}

impl Drop for Door {
    fn drop(&mut self) {
        // A program that is being started holds a copy of the socket for a moment.
        if let Err(error) = socket2::SockRef::from(&self.socket).shutdown(std::net::Shutdown::Both)
        {
            tracing::warn!(%error, "cannot stop listening");
        }
    }
}

/// Returns the host of `HOST:PORT`.
pub(super) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Listens at an address. With `absent`, no interface needs to have it yet.
fn bind(address: &str, absent: bool) -> io::Result<TcpListener> {
    let one = |at: SocketAddr| {
        let socket = Socket::new(Domain::for_address(at), Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        if at.is_ipv4() { socket.set_freebind_v4(absent) } else { socket.set_freebind_v6(absent) }?;
        socket.bind(&at.into())?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        Ok(socket.into())
    };
    let none = Err(io::Error::new(io::ErrorKind::NotFound, "no such host"));
    address.to_socket_addrs()?.fold(none, |bound, at| bound.or_else(|_| one(at)))
}

impl Doors {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        Ok(Arc::new(Self { epoll, state: Mutex::default(), lobby: Arc::default() }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Listens at the addresses of a replica, and no longer at others for this volume. Of several
    /// links, any may be missing for now.
    pub(super) fn listen(&self, volume: &str, own: Option<&ReplicaSpec>) -> io::Result<()> {
        let wanted: Vec<&String> = own.into_iter().flat_map(ReplicaSpec::addresses).collect();
        self.keep(volume, &wanted);
        let mut state = self.lock();
        for address in &wanted {
            if let Some(door) = state.doors.values_mut().find(|door| door.address == **address) {
                door.volumes.insert(volume.to_owned());
                continue;
            }
            let socket = bind(address, wanted.len() > 1)
                .map_err(|e| io::Error::new(e.kind(), format!("listen on {address}: {e}")))?;
            state.last += 1;
            let (number, volumes) = (state.last, [volume.to_owned()].into());
            epoll::add(&self.epoll, &socket, EventData::new_u64(number), EventFlags::IN)?;
            state.doors.insert(number, Door { socket, address: (*address).clone(), volumes });
        }
        Ok(())
    }

    /// Closes the listeners that only this volume needs.
    pub(super) fn release(&self, volume: &str) {
        self.keep(volume, &[]);
    }

    fn keep(&self, volume: &str, addresses: &[&String]) {
        self.lock().doors.retain(|_, door| {
            if !addresses.contains(&&door.address) {
                door.volumes.remove(volume);
            }
            !door.volumes.is_empty()
        });
    }

    /// Starts to take calls. `answer` runs on a thread of its own for each.
    pub(super) fn open(
        self: Arc<Self>,
        answer: impl Fn(Visitor, Place) + Clone + Send + 'static,
    ) -> io::Result<()> {
        let body = move || {
            let mut history = History::default();
            loop {
                let Err(error) = self.take_calls(&answer) else { continue };
                if history.is_news(&error.to_string()) {
                    tracing::warn!(%error, "a call could not be taken");
                }
                if let Err(error) = nix::poll::poll(&mut [], PAUSE_MS) {
                    tracing::debug!(%error, "pause cut short");
                }
            }
        };
        std::thread::Builder::new().name("doors".to_owned()).spawn(body).map(drop)
    }

    fn take_calls(
        &self,
        answer: &(impl Fn(Visitor, Place) + Clone + Send + 'static),
    ) -> io::Result<()> {
        let mut ready = Vec::with_capacity(16);
        rustix::io::retry_on_intr(|| {
            epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut ready), None)
        })?;
        for event in ready {
            let taken = self.take_call({ event.data }.u64()).and_then(|visitor| {
                let (place, answer) = (self.lobby.enter(&visitor.socket)?, answer.clone());
                crate::workers::run(move || answer(visitor, place))
            });
            match taken.map_err(|error| (error.kind(), error)) {
                Ok(()) => self.lobby.settle(),
                // The caller has gone already, or the listener.
                Err((io::ErrorKind::NotConnected | io::ErrorKind::WouldBlock, _)) => {}
                Err((_, error)) => return Err(error),
            }
        }
        Ok(())
    }

    fn take_call(&self, number: u64) -> io::Result<Visitor> {
        let state = self.lock();
        let door = state.doors.get(&number).ok_or(io::ErrorKind::NotConnected)?;
        Ok(Visitor { socket: door.socket.accept()?.0, host: host_of(&door.address).to_owned() })
    }
}
