//! Peers of an earlier build: one connection without encryption for each volume, with a thread for
//! each direction. They are needed only during a rolling upgrade.

use super::auth::{self, AuthError, Call};
use super::roster::{Ending, Roster, replica_of};
use super::single::{Inbox, Outbox, tune};
use super::{greeting, probe};
use crate::volume::Volume;
use crm_host::lobby::Place;
use crm_replica::Msg;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Instant;

/// The feature by which a node says that it has sessions. If both have, they end this connection.
const SESSIONS: u32 = 1 << 17;

fn offer(volume: &Volume) -> u32 {
    volume.features() | probe::FEATURE | SESSIONS
}

fn check_terms(roster: &Roster, me: &str, node: &str) -> Result<(), AuthError> {
    let terms = roster.terms(me, node);
    let why = if terms.barred {
        format!("{node} is not a member of the cluster")
    } else {
        format!(
            "{node} does not encrypt: run `systemctl reload crm-blockd` there, to start the new build"
        )
    };
    if terms.allow_plain() { Ok(()) } else { Err(AuthError::Refused(why)) }
}

/// Calls `node` for a volume, and serves the connection until it ends.
pub(super) fn call(roster: &Roster, volume: &Arc<Volume>, node: &str) -> Result<(), AuthError> {
    let spec = volume.spec();
    check_terms(roster, &spec.me, node)?;
    let replica = spec.replicas.iter().find(|r| r.node == node).ok_or(AuthError::Protocol)?;
    let mut socket = greeting::connect(&replica.address)?;
    let call = Call { volume: spec.name.clone(), from: spec.me.clone(), to: node.to_owned() };
    let features = auth::call(&mut socket, &auth::key(&roster.key())?, &call, offer(volume))?;
    if features & SESSIONS != 0 {
        return Ok(());
    }
    if features & probe::FEATURE != 0 {
        probe::call(&mut socket)?;
    }
    Ok(serve(roster, volume, node, features, socket)?)
}

/// Answers a call whose magic has been read, and serves the connection until it ends.
pub(super) fn answer(
    roster: &Roster,
    mut socket: TcpStream,
    place: Place,
) -> Result<(), AuthError> {
    let expected = |call: &Call| {
        let volume = roster.expected(&call.volume, &call.from)?;
        (volume.spec().me == call.to).then_some(volume)
    };
    let known = |call: &Call| expected(call).map(|volume| offer(&volume));
    let (call, features) =
        auth::answer(&mut socket, auth::MAGIC, &auth::key(&roster.key())?, known)?;
    drop(place);
    check_terms(roster, &call.to, &call.from)?;
    let volume = expected(&call).filter(|volume| !roster.keeps_out(volume, &call.from));
    let Some(volume) = volume.filter(|_| features & SESSIONS == 0) else { return Ok(()) };
    if features & probe::FEATURE != 0 {
        probe::answer(&mut socket)?;
    }
    Ok(serve(roster, &volume, &call.from, features, socket)?)
}

fn serve(
    roster: &Roster,
    volume: &Volume,
    node: &str,
    features: u32,
    socket: TcpStream,
) -> io::Result<()> {
    tune(&socket)?;
    let (out, began) = (Arc::new(Outbox::new(socket.try_clone()?)), Instant::now());
    let connect = |peer| volume.connect(peer, features, Arc::clone(&out) as _);
    let Some(ticket) = replica_of(volume, node).and_then(connect) else { return Ok(()) };
    let (writer, mut inbox) = (Arc::clone(&out), Inbox::new(socket));
    let listened = crate::workers::run(move || writer.write_all()).and_then(|()| {
        loop {
            let msg = inbox.read()?;
            if !matches!(msg, Msg::Ping) && !volume.receive(ticket, msg) {
                return Ok(());
            }
        }
    });
    out.heard_all();
    volume.disconnect(ticket);
    let ending = match listened {
        Ok(()) => Ending::Here,
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ending::Silent,
        Err(error) => Ending::Lost(error.to_string()),
    };
    roster.ended(volume, node, began.elapsed(), ending);
    Ok(())
}
