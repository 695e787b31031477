//! Bounds the TCP connections that have not yet shown who they are (ADR-0037).
//!
//! A full lobby does not refuse the newcomer, who may be a real peer. It ends the oldest connection
//! of the address that has the most, so a flood from one machine only pushes out its own.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// Number of connections that may wait.
pub const ROOM: usize = 64;

/// The connections of a listener that are in their handshake.
#[derive(Debug, Default)]
pub struct Lobby {
    waiting: Mutex<Waiting>,
    left: Condvar,
}

#[derive(Debug, Default)]
struct Waiting {
    /// By the order of their arrival.
    callers: BTreeMap<u64, (IpAddr, TcpStream)>,
    arrivals: u64,
    /// Places that are not dropped yet, also those whose connection was ended.
    places: usize,
}

/// A place in the lobby. Drop it when the handshake has ended.
#[derive(Debug)]
pub struct Place {
    lobby: Arc<Lobby>,
    arrival: u64,
}

impl Lobby {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets a connection in. If another has to go, its reader sees the end of the stream.
    ///
    /// # Errors
    /// The caller has gone, or there is no descriptor to spare.
    pub fn enter(self: &Arc<Self>, socket: &impl AsFd) -> io::Result<Place> {
        let socket = TcpStream::from(socket.as_fd().try_clone_to_owned()?);
        let from = socket.peer_addr()?.ip();
        let mut waiting = self.lock();
        if waiting.callers.len() >= ROOM {
            waiting.push_one_out()?;
        }
        let arrival = waiting.arrivals;
        waiting.callers.insert(arrival, (from, socket));
        waiting.arrivals += 1;
        waiting.places += 1;
        Ok(Place { lobby: Arc::clone(self), arrival })
    }

    /// Blocks until those that were pushed out have noticed it. That bounds the threads of a
    /// listener that has one for each connection.
    pub fn settle(&self) {
        let crowded = |waiting: &mut Waiting| waiting.places > ROOM;
        drop(self.left.wait_while(self.lock(), crowded).unwrap_or_else(PoisonError::into_inner));
    }
}

impl Waiting {
    fn push_one_out(&mut self) -> io::Result<()> {
        let count = |from: &IpAddr| self.callers.values().filter(|(ip, _)| ip == from).count();
        // Of equals the last one wins, which is the oldest.
        let chosen = self.callers.iter().rev().max_by_key(|(_, (from, _))| count(from));
        let arrival = chosen.map(|(arrival, _)| *arrival);
        let pushed = arrival.and_then(|arrival| self.callers.remove(&arrival));
        match pushed.map(|(_, socket)| socket.shutdown(Shutdown::Both)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotConnected => Err(error),
            Some(_) | None => Ok(()),
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut waiting = self.lobby.lock();
        waiting.callers.remove(&self.arrival);
        waiting.places -= 1;
        self.lobby.left.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    #[test]
    fn a_flood_pushes_out_its_own_oldest_connections() {
        let (lobby, listener) =
            (Arc::new(Lobby::default()), TcpListener::bind("127.0.0.1:0").unwrap());
        let call = || {
            let caller = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (called, _) = listener.accept().unwrap();
            (lobby.enter(&called).unwrap(), caller, called)
        };
        let is_open = |(_, caller, called): &mut (Place, TcpStream, TcpStream)| {
            called.write_all(b"x").is_ok() && caller.read_exact(&mut [0]).is_ok()
        };
        let mut peer = call();
        // Calls over loopback all have the same source.
        lobby.lock().callers.get_mut(&0).unwrap().0 = IpAddr::from([127, 0, 0, 2]);
        let mut flood: Vec<_> = (0..ROOM + 9).map(|_| call()).collect();
        assert!(is_open(&mut peer));
        let open: Vec<bool> = flood.iter_mut().map(is_open).collect();
        assert_eq!(open, [vec![false; 10], vec![true; ROOM - 1]].concat());
        flood.drain(..10);
        lobby.settle();
    }
}
