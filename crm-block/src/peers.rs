//! Connections between replicas: the node with the smaller name connects, the other one accepts.
//! One listener serves all volumes of an address.

use crate::auth::{self, Call};
use crate::store::Places;
use crate::volume::{Volume, WeakVolume};
use crm_host::lobby::{Lobby, Place};
use crm_proto::block::Connection;
use crm_replica::ReplicaId;
use history::History;
use nix::sys::socket::{Shutdown, shutdown};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

mod history;
mod probe;

/// Time limit for each read and write of the handshake.
const GREETING: Duration = Duration::from_secs(2);
/// Time limit for connecting.
const CONNECT: Duration = Duration::from_secs(1);
/// Shortest and longest pause between two connection attempts.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// The volumes whose replicas are connected, and the listeners.
#[derive(Debug)]
pub(crate) struct Peers {
    places: Places,
    state: Mutex<State>,
    changed: Condvar,
    /// Calls that are in the handshake, to all listeners.
    lobby: Arc<Lobby>,
}

#[derive(Debug, Default)]
struct State {
    volumes: BTreeMap<String, WeakVolume>,
    /// By address.
    listeners: BTreeMap<String, Listener>,
    /// By volume and node.
    histories: BTreeMap<(String, String), History>,
    /// Calls that did not get through the handshake.
    strangers: History,
}

/// A listening socket. Dropping it frees its port.
#[derive(Debug)]
struct Listener {
    socket: TcpListener,
    /// The names of the volumes that need it.
    volumes: BTreeSet<String>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        // Closing would not wake the thread that waits for calls.
        if let Err(error) = shutdown(self.socket.as_raw_fd(), Shutdown::Both) {
            tracing::warn!(%error, "cannot stop listening");
        }
    }
}

impl State {
    /// Closes the listeners that only this volume needs, except the one at the address `keep`.
    fn release(&mut self, volume: &str, keep: Option<&str>) {
        self.listeners.retain(|address, listener| {
            if keep != Some(address) {
                listener.volumes.remove(volume);
            }
            !listener.volumes.is_empty()
        });
    }
}

impl Peers {
    pub(crate) fn new(places: Places) -> Arc<Self> {
        Arc::new(Self {
            places,
            state: Mutex::default(),
            changed: Condvar::new(),
            lobby: Arc::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts to listen for and connect to the peers of `volume`.
    pub(crate) fn join(self: &Arc<Self>, volume: &Arc<Volume>) -> io::Result<()> {
        let spec = volume.spec();
        self.lock().volumes.insert(spec.name.clone(), Arc::downgrade(volume));
        self.join_as(volume, u8::MAX)
    }

    /// Starts to listen for and connect to the peers in the mask `which`.
    pub(crate) fn join_as(self: &Arc<Self>, volume: &Arc<Volume>, which: u8) -> io::Result<()> {
        let spec = volume.spec();
        for (index, replica) in spec.replicas.iter().enumerate() {
            if replica.node == spec.me {
                // Also if only a peer is new: with a single replica there was no listener.
                if spec.replicas.len() > 1 {
                    self.listen(&spec.name, &replica.address)?;
                }
            } else if which >> index & 1 == 1 && spec.me < replica.node {
                let peer = ReplicaId(u8::try_from(index).map_err(io::Error::other)?);
                let (peers, volume) = (Arc::clone(self), Arc::clone(volume));
                let node = replica.node.clone();
                std::thread::spawn(move || peers.call_again(&volume, peer, &node));
            }
        }
        Ok(())
    }

    /// Ends the connection attempts of a volume that is down, and frees its port.
    pub(crate) fn leave(&self, volume: &str) {
        let mut state = self.lock();
        state.volumes.remove(volume);
        state.histories.retain(|(name, _), _| name != volume);
        state.release(volume, None);
        self.changed.notify_all();
    }

    fn listen(self: &Arc<Self>, volume: &str, address: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.release(volume, Some(address));
        if let Some(listener) = state.listeners.get_mut(address) {
            listener.volumes.insert(volume.to_owned());
            return Ok(());
        }
        let listener = TcpListener::bind(address)
            .map_err(|e| io::Error::new(e.kind(), format!("listen on {address}: {e}")))?;
        let kept = Listener { socket: listener.try_clone()?, volumes: [volume.to_owned()].into() };
        state.listeners.insert(address.to_owned(), kept);
        let peers = Arc::clone(self);
        std::thread::spawn(move || peers.take_calls(&listener));
        Ok(())
    }

    /// Starts a thread for each call, until the listener is shut down.
    fn take_calls(self: &Arc<Self>, listener: &TcpListener) {
        for socket in listener.incoming() {
            let taken = socket.and_then(|socket| {
                let (place, peers) = (self.lobby.enter(&socket)?, Arc::clone(self));
                std::thread::Builder::new().spawn(move || peers.answer(socket, place))
            });
            match taken {
                Ok(_) => self.lobby.settle(),
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
                // The caller has gone already.
                Err(error) if error.kind() == io::ErrorKind::NotConnected => {}
                Err(error) => {
                    let mut state = self.lock();
                    if state.strangers.is_news(&error.to_string()) {
                        tracing::warn!(%error, "a call could not be taken");
                    }
                    // Descriptors or threads are short, and nothing tells when that is over.
                    let waited = self.changed.wait_timeout(state, PAUSES.0);
                    drop(waited.unwrap_or_else(PoisonError::into_inner));
                }
            }
        }
    }

    fn answer(&self, mut socket: TcpStream, place: Place) {
        let known = |call: &Call| self.expected(call).map(|(volume, _)| offer(&volume));
        let met = greeting(&socket)
            .and_then(|()| auth::key(&self.places.key()))
            .and_then(|key| auth::answer(&mut socket, &key, known));
        drop(place);
        let (call, features) = match met {
            Ok(call) => call,
            Err(error) => {
                if self.lock().strangers.is_news(&error.to_string()) {
                    tracing::info!(%error, "a call was not taken");
                }
                return;
            }
        };
        let Some((volume, peer)) = self.expected(&call) else { return };
        if self.keeps_out(&volume, peer) {
            return;
        }
        match (features & probe::FEATURE != 0).then(|| probe::answer(&mut socket)) {
            Some(Err(error)) => self.log(&volume, peer, "no connection", &error.to_string()),
            Some(Ok(())) | None => self.serve(&volume, peer, features, socket),
        }
    }

    fn history<T>(
        &self,
        volume: &Volume,
        peer: ReplicaId,
        work: impl FnOnce(&mut History) -> T,
    ) -> T {
        let key = (volume.name().to_owned(), name(volume, peer));
        work(self.lock().histories.entry(key).or_default())
    }

    /// Logs what is wrong with a peer, once. A machine that is off gives several errors in turn.
    fn log(&self, volume: &Volume, peer: ReplicaId, what: &str, why: &str) {
        if self.history(volume, peer, |history| history.is_news(&format!("{what}: {why}"))) {
            tracing::warn!(volume = volume.name(), peer = name(volume, peer), why, "{what}");
        }
    }

    /// Returns whether a peer has to wait, because its connections keep falling silent. Only a
    /// primary that works without the peer has something to lose by trying.
    fn keeps_out(&self, volume: &Volume, peer: ReplicaId) -> bool {
        let out = self.history(volume, peer, |history| history.keeps_out(Instant::now())) && {
            let status = volume.status();
            status.primary && status.suspended.is_none()
        };
        if out {
            let why = "its connections keep falling silent, and each holds up the writes";
            self.log(volume, peer, "the peer is tried less often", why);
        }
        out
    }

    /// Serves a connection until it ends, and records how it ended.
    fn serve(&self, volume: &Arc<Volume>, peer: ReplicaId, features: u32, socket: TcpStream) {
        let began = Instant::now();
        let ended = volume.serve(peer, features, socket);
        let silent = ended.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        self.history(volume, peer, |h| h.ended(Instant::now(), began.elapsed(), silent));
        let node = name(volume, peer);
        let mut peers = volume.status().peers.into_iter();
        let refused = peers.find(|p| p.node == node && p.connection == Connection::StandAlone);
        let (what, why) = match (refused.and_then(|p| p.why), ended) {
            (Some(why), _) => ("the peer is refused", why),
            (None, Ok(())) => ("connection ended", "closed by this node".to_owned()),
            (None, Err(_)) if silent => ("connection lost", "the peer fell silent".to_owned()),
            (None, Err(error)) => ("connection lost", error.to_string()),
        };
        self.log(volume, peer, what, &why);
    }

    fn expected(&self, call: &Call) -> Option<(Arc<Volume>, ReplicaId)> {
        let volume = self.lock().volumes.get(&call.volume)?.upgrade()?;
        let spec = volume.spec();
        if call.to != spec.me || call.from >= spec.me || volume.is_stopped() {
            return None;
        }
        let index = spec.replicas.iter().position(|r| r.node == call.from)?;
        let peer = ReplicaId(u8::try_from(index).ok()?);
        Some((volume, peer))
    }

    /// Connects to a replica again and again, until the volume is down or the replica has moved to
    /// another node.
    fn call_again(&self, volume: &Arc<Volume>, peer: ReplicaId, node: &str) {
        let mut pause = PAUSES.0;
        while !volume.is_stopped() && name(volume, peer) == node {
            pause = (pause * 2).min(PAUSES.1);
            match (!self.keeps_out(volume, peer)).then(|| self.call(volume, peer)) {
                Some(Ok((socket, features))) => {
                    let began = Instant::now();
                    self.serve(volume, peer, features, socket);
                    if began.elapsed() > PAUSES.1 {
                        pause = PAUSES.0;
                    }
                }
                Some(Err(error)) => self.log(volume, peer, "no connection", &error.to_string()),
                None => {}
            }
            let state = self.lock();
            if volume.is_stopped() || !state.volumes.contains_key(volume.name()) {
                return;
            }
            drop(self.changed.wait_timeout(state, pause).unwrap_or_else(PoisonError::into_inner));
        }
    }

    fn call(&self, volume: &Volume, peer: ReplicaId) -> Result<(TcpStream, u32), auth::AuthError> {
        let key = auth::key(&self.places.key())?;
        let spec = volume.spec();
        let replica = spec.replicas.get(usize::from(peer)).ok_or(auth::AuthError::Protocol)?;
        let mut socket = connect(&replica.address)?;
        greeting(&socket)?;
        let call =
            Call { volume: spec.name.clone(), from: spec.me.clone(), to: replica.node.clone() };
        let features = auth::call(&mut socket, &key, &call, offer(volume))?;
        if features & probe::FEATURE != 0 {
            probe::call(&mut socket)?;
        }
        Ok((socket, features))
    }
}

/// Returns the features that this node offers in the handshake.
fn offer(volume: &Volume) -> u32 {
    volume.features() | probe::FEATURE
}

fn greeting(socket: &TcpStream) -> Result<(), auth::AuthError> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(GREETING))?;
    Ok(socket.set_write_timeout(Some(GREETING))?)
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, format!("{address}: no such host"));
    for one in address.to_socket_addrs()?.collect::<Vec<SocketAddr>>() {
        match TcpStream::connect_timeout(&one, CONNECT) {
            Ok(socket) => return Ok(socket),
            Err(error) => last = io::Error::new(error.kind(), format!("{one}: {error}")),
        }
    }
    Err(last)
}

fn name(volume: &Volume, peer: ReplicaId) -> String {
    let spec = volume.spec();
    spec.replicas.get(usize::from(peer)).map(|r| r.node.clone()).unwrap_or_default()
}
