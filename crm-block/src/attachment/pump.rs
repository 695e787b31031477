//! Keeps a use connected to the server that its lease names, and moves its requests there.

use super::{Attachment, Route, State, Use, Way};
use crate::loops::Lane;
use crate::peers::line::{Bell, Boot, Frame, Hello, Line, Party};
use crm_proto::block::lease::{Pass, Right};
use crm_replica::RequestId;
use std::io;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

/// Shortest and longest pause between two attempts to reach the server, in milliseconds. No event
/// tells a client that the server has been promoted.
const PAUSES: (u16, u16) = (5, 200);
/// Writes that nobody flushes are flushed after this time without requests.
const IDLE: Duration = Duration::from_secs(1);

/// A line that was opened ahead is not used after this time. The server does not wait much longer.
const AHEAD: Duration = Duration::from_secs(1);

/// A line that waits for the pass of a writer.
struct Ahead {
    server: String,
    since: Instant,
    line: Line,
}

impl Attachment {
    /// Runs until the use ends.
    pub(super) fn pump(&self, id: u64, bell: &Bell) {
        crate::front::mark_io_thread();
        let (mut pause, mut last, mut ahead) = (PAUSES.0, None, None);
        while let Some(state) = self.during(id) {
            let pass = state.pass();
            self.settle(state);
            let outcome = pass.map(|pass| self.connect(id, pass, bell, ahead.take()));
            if let Some(current) = self.during(id).as_mut().and_then(|state| state.current.as_mut())
            {
                current.disconnect();
                current.trouble = outcome.and_then(Result::err).map(|error| error.to_string());
            }
            if pass.is_some_and(|pass| !pass.write) {
                ahead = self.call_ahead(id);
            }
            let same = std::mem::replace(&mut last, pass) == pass;
            pause = if same { PAUSES.1.min(pause + pause / 2) } else { PAUSES.0 };
            // The first wait takes the ring of the connection that has ended.
            let changed = || self.during(id).is_none_or(|state| state.pass() != pass);
            let waited =
                bell.wait(None, 0).and_then(|()| bell.wait(None, pause * u16::from(!changed())));
            if let Err(error) = waited {
                tracing::warn!(volume = self.name, %error, "cannot wait for the server");
            }
        }
    }

    /// Ends the pause before the next attempt, because the replica here has begun to serve.
    pub(crate) fn call_again(&self) {
        self.lock().current.iter().for_each(|current| current.bell.ring());
    }

    /// Calls the server while an heir waits for its right to write. Its guest stands still.
    fn call_ahead(&self, id: u64) -> Option<Ahead> {
        let waits = |state: &MutexGuard<'_, State>| state.pass().is_none();
        let spec = self.during(id).filter(waits)?.note.spec.clone();
        let server = spec.lease.server.as_ref()?.node.clone();
        if server == spec.me || !spec.lease.grants(&spec.me, Right::Heir) {
            return None;
        }
        let called = self.around.peers.call_server(&spec.me, &server, spec.replicas.get(&server)?);
        // The call with the pass reports what is wrong.
        called.ok().map(|line| Ahead { server, since: Instant::now(), line })
    }

    /// Makes one connection, and uses it until it ends.
    fn connect(&self, id: u64, pass: Pass, bell: &Bell, ahead: Option<Ahead>) -> io::Result<()> {
        let spec = self.spec();
        let server = spec.lease.server.as_ref().map_or(&spec.me, |server| &server.node);
        if *server == spec.me {
            let guest = self.host.admit(&spec.me, spec.day0, pass)?;
            let Some(route) = self.open_route(id, pass, Way::Here(Arc::clone(&guest)), None) else {
                return Ok(());
            };
            while let Some(state) = self.on_route(id, route).filter(|_| guest.is_welcome()) {
                self.send(state);
                bell.wait(None, PAUSES.1)?;
            }
            return Ok(());
        }
        let addresses = spec.replicas.get(server).map_or(&[][..], Vec::as_slice);
        let mut line = match ahead {
            Some(ahead) if ahead.server == *server && ahead.since.elapsed() < AHEAD => ahead.line,
            Some(_) | None => self.around.peers.call_server(&spec.me, server, addresses)?,
        };
        line.send(Frame::Hello(Hello { volume: spec.volume.clone(), day0: spec.day0, pass }))?;
        let Frame::Welcome(boot) = line.first(bell)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let handle = Lane::of(&self.name).handle()?;
        let route = self.open_route(id, pass, Way::Line(handle.clone()), boot);
        let Some((route, own)) = route.zip(self.this.upgrade()) else { return Ok(()) };
        line.run(&handle, User { own, id, route })
    }

    /// Returns the number of a new route, unless its pass has ended meanwhile.
    fn open_route(&self, id: u64, pass: Pass, way: Way, boot: Option<Boot>) -> Option<u64> {
        let mut state = self.during(id).filter(|state| state.pass() == Some(pass))?;
        state.routes += 1;
        let (number, current) = (state.routes, state.current.as_mut()?);
        // The same server still has those writes. Another one may have lost them with its power.
        if current.inherited.is_some_and(|holder| Some(holder) != boot) {
            let why = "unflushed writes may be lost: crm-blockd was restarted here, and their server has gone";
            self.fail(&mut state, why.to_owned());
            self.settle(state);
            return None;
        }
        if current.inherited.is_some() && pass.write {
            current.client.relieve();
        }
        current.route = Some(Route { number, pass, way, boot });
        // A server that takes the call and then cannot serve must not end the wait.
        current.stuck.take_if(|_| current.completions.is_empty());
        self.settle(state);
        Some(number)
    }

    /// Returns the state while a route lasts.
    fn on_route(&self, id: u64, route: u64) -> Option<MutexGuard<'_, State>> {
        let mut state = self.during(id)?;
        let current = state.current.as_mut()?;
        let writes = current.route.as_ref().filter(|own| own.number == route)?.pass.write;
        if writes && current.active.elapsed() > IDLE {
            current.client.relieve();
        }
        if current.unflushed_at.take_if(|at| at.elapsed() > IDLE).is_some() {
            self.note_unflushed(&mut state);
        }
        Some(state)
    }

    /// Starts what may be sent to a server on this node. For another one, it wakes the line.
    pub(super) fn send(&self, mut state: MutexGuard<'_, State>) {
        let Some(current) = &mut state.current else { return };
        let (route, guest) = match &current.route {
            Some(Route { number, way: Way::Here(guest), .. }) => (*number, Arc::clone(guest)),
            Some(_) => return current.wake(),
            None => return,
        };
        let requests = sendable(current);
        drop(state);
        for (id, op) in requests {
            let own = std::sync::Weak::clone(&self.this);
            guest.submit(op, move |answer| {
                own.upgrade()
                    .into_iter()
                    .zip([answer])
                    .for_each(|(own, answer)| own.answered(route, id, answer));
            });
        }
    }
}

/// The user's end of a line.
struct User {
    own: Arc<Attachment>,
    id: u64,
    route: u64,
}

impl Party for User {
    fn take(&mut self, frame: Frame) -> io::Result<()> {
        let (id, result) = match frame {
            Frame::Done(id, data) => (id, Ok(data)),
            Frame::Failed(id) => (id, Err(io::Error::other("the disks of the volume have failed"))),
            Frame::Hello(_) | Frame::Welcome(_) | Frame::Request(..) => {
                return Err(io::ErrorKind::InvalidData.into());
            }
        };
        self.own.answered(self.route, id, Some(result));
        Ok(())
    }

    fn give(&mut self, line: &mut Line) -> io::Result<bool> {
        let Some(mut state) = self.own.on_route(self.id, self.route) else { return Ok(false) };
        let requests = state.current.as_mut().map(sendable).unwrap_or_default();
        drop(state);
        requests.into_iter().try_for_each(|(id, op)| line.send(Frame::Request(id, op)))?;
        Ok(true)
    }
}

fn sendable(current: &mut Use) -> Vec<(RequestId, crm_replica::client::Op<crate::front::Buffer>)> {
    std::iter::from_fn(|| current.client.next_to_send()).collect()
}
