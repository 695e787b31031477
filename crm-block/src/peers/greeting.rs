//! The start of a connection of a session. It runs on a thread that may wait.
//!
//! The caller sends the magic, its lane, what it offers, its own name and that of the called node.
//! The called node answers with one byte: its choice, or why it refuses. Then both prove who they
//! are, by TLS or by the shared key (`auth.rs`), and test the link (`probe.rs`). Neither side
//! accepts less than its own terms, so a changed offer or choice gains nothing.

use super::auth::{self, AuthError, Call};
use super::roster::{Keys, Roster, Terms};
use super::{probe, tls};
use crate::loops::Lane;
use rustls::{Connection, ConnectionCommon, SideData};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::ops::DerefMut;
use std::time::{Duration, Instant};

const MAGIC: &[u8; 8] = b"CRMBLK2\n";
/// The magic of a user of a lease, whose connection is no part of a session.
const USER: &[u8; 8] = b"CRMUSE1\n";
/// Time limit for each read and write.
const LIMIT: Duration = Duration::from_secs(2);
/// Time limit for connecting.
const CONNECT: Duration = Duration::from_secs(1);

/// Bits of an offer. The first two are also the choices.
const PLAIN: u8 = 1;
const TLS: u8 = 2;
const RATHER_PLAIN: u8 = 4;
/// Refusals.
const NO_VOLUME: u8 = 16;
const NO_MEMBER: u8 = 17;
const NO_TERMS: u8 = 18;

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Session,
    User,
}

/// A connection whose other side is known.
pub(super) struct Greeted {
    pub(super) socket: TcpStream,
    pub(super) tls: Option<(Box<Connection>, Keys)>,
    /// The name of this node.
    pub(super) me: String,
    /// The host of the called node. It names the link on both sides.
    pub(super) host: String,
}

/// A call to make.
pub(super) struct Dial {
    pub(super) me: String,
    pub(super) node: String,
    pub(super) lane: Lane,
    pub(super) host: String,
    /// The addresses of the volumes on that host. Any of them will do.
    pub(super) addresses: Vec<String>,
    /// There is a connection already, so only a better one is of use.
    pub(super) upgrade: bool,
}

pub(super) fn set_limits(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(LIMIT))?;
    socket.set_write_timeout(Some(LIMIT))
}

pub(super) fn connect(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(ErrorKind::NotFound, format!("{address}: no such host"));
    for one in address.to_socket_addrs()?.collect::<Vec<SocketAddr>>() {
        match TcpStream::connect_timeout(&one, CONNECT) {
            Ok(socket) => return set_limits(&socket).map(|()| socket),
            Err(error) => last = io::Error::new(error.kind(), format!("{one}: {error}")),
        }
    }
    Err(last)
}

/// Connects to the first port that is open. A host that does not answer is tried only once.
fn connect_to_any(addresses: &[String]) -> io::Result<TcpStream> {
    let mut last = Err(ErrorKind::ConnectionRefused.into());
    for address in addresses {
        if !last.as_ref().is_err_and(|e: &io::Error| e.kind() == ErrorKind::ConnectionRefused) {
            break;
        }
        last = connect(address);
    }
    last
}

fn offer(terms: &Terms, upgrade: bool) -> u8 {
    let wants_tls = terms.wanted().is_some();
    let plain = terms.allow_plain() && !(upgrade && wants_tls);
    let tls = terms.keys.is_some() && (wants_tls || !upgrade);
    let bits = [(plain, PLAIN), (tls, TLS), (!wants_tls, RATHER_PLAIN)];
    bits.iter().filter(|(on, _)| *on).map(|(_, bit)| bit).sum()
}

fn choose(terms: &Terms, offer: u8) -> u8 {
    let plain = offer & PLAIN != 0 && terms.allow_plain();
    let tls = offer & TLS != 0 && terms.keys.is_some();
    match (plain, tls) {
        _ if terms.barred => NO_MEMBER,
        (true, true) if offer & RATHER_PLAIN != 0 => PLAIN,
        (_, true) => TLS,
        (true, false) => PLAIN,
        (false, false) => NO_TERMS,
    }
}

fn refusal(code: u8, from: &str, to: &str) -> AuthError {
    AuthError::Refused(match code {
        NO_VOLUME => format!("{to} has no volume up that {from} has to call for"),
        NO_MEMBER => format!("{from} is not a member of the cluster of {to}"),
        NO_TERMS => format!(
            "{from} and {to} do not agree on encryption, or lack each other's certificate: \
             is crmd running on both?"
        ),
        _ => return AuthError::Protocol,
    })
}

/// Makes a call. Returns `None` if the other side may run an earlier build.
pub(super) fn call(
    roster: &Roster,
    dial: &Dial,
    purpose: Purpose,
) -> Result<Option<Greeted>, AuthError> {
    let Dial { me, node, .. } = dial;
    let terms = roster.terms(me, node);
    if terms.barred {
        return Err(refusal(NO_MEMBER, node, me));
    }
    let (mut socket, offer) = (connect_to_any(&dial.addresses)?, offer(&terms, dial.upgrade));
    let magic = if purpose == Purpose::User { USER } else { MAGIC };
    let mut said = [&magic[..], &[dial.lane.number(), offer]].concat();
    [me, node].iter().try_for_each(|name| auth::put_name(&mut said, name))?;
    socket.write_all(&said)?;
    let mut choice = [0];
    match socket.read_exact(&mut choice) {
        Err(e) if matches!(e.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
            return Ok(None);
        }
        other => other?,
    }
    let tls = match (choice[0], terms.keys) {
        (PLAIN, _) if offer & PLAIN != 0 => {
            let call = Call { volume: String::new(), from: me.clone(), to: node.clone() };
            auth::call(&mut socket, &auth::key(&roster.key())?, &call, 0)?;
            probe::call(&mut socket)?;
            None
        }
        (TLS, Some(keys)) if offer & TLS != 0 => {
            let mut tls = tls::client(&keys, socket.peer_addr()?.ip())?;
            probe::call(&mut shake_hands(&mut tls, &mut socket)?)?;
            Some((Box::new(tls.into()), keys))
        }
        (code, _) => return Err(refusal(code, me, node)),
    };
    Ok(Some(Greeted { socket, tls, me: me.clone(), host: dial.host.clone() }))
}

/// Reads the magic of a caller. Returns `None` if it is that of a connection for one volume.
pub(super) fn purpose(socket: &mut TcpStream) -> Result<Option<Purpose>, AuthError> {
    set_limits(socket)?;
    let mut magic = [0; MAGIC.len()];
    socket.read_exact(&mut magic)?;
    match &magic {
        MAGIC => Ok(Some(Purpose::Session)),
        USER => Ok(Some(Purpose::User)),
        auth::MAGIC => Ok(None),
        _ => Err(AuthError::Protocol),
    }
}

/// Answers a call whose magic has been read. Returns the caller and its lane, too.
pub(super) fn answer(
    roster: &Roster,
    mut socket: TcpStream,
    host: String,
    purpose: Purpose,
) -> Result<(String, Lane, Greeted), AuthError> {
    let mut head = [0; 2];
    socket.read_exact(&mut head)?;
    let [lane, offer] = head;
    let from = auth::get_name(&mut socket, &mut Vec::new())?;
    let me = auth::get_name(&mut socket, &mut Vec::new())?;
    let terms = roster.terms(&me, &from);
    let expected = purpose == Purpose::User || roster.expects(&from, &me);
    let choice = if terms.barred || expected { choose(&terms, offer) } else { NO_VOLUME };
    socket.write_all(&[choice])?;
    let tls = match (choice, terms.keys) {
        (PLAIN, _) => {
            let expected = Call { volume: String::new(), from: from.clone(), to: me.clone() };
            let known = |call: &Call| (*call == expected).then_some(0);
            auth::answer(&mut socket, &[], &auth::key(&roster.key())?, known)?;
            probe::answer(&mut socket)?;
            None
        }
        (TLS, Some(keys)) => {
            let mut tls = tls::server(&keys)?;
            probe::answer(&mut shake_hands(&mut tls, &mut socket)?)?;
            Some((Box::new(tls.into()), keys))
        }
        (code, _) => return Err(refusal(code, &from, &me)),
    };
    Ok((from, Lane::numbered(lane), Greeted { socket, tls, me, host }))
}

fn shake_hands<'a, C: DerefMut<Target = ConnectionCommon<S>>, S: SideData>(
    tls: &'a mut C,
    socket: &'a mut TcpStream,
) -> io::Result<rustls::Stream<'a, C, TcpStream>> {
    let began = Instant::now();
    while tls.is_handshaking() {
        // The handshake has the first large packets.
        tls.complete_io(socket).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => probe::explain(&error, began),
            _ => error,
        })?;
    }
    Ok(rustls::Stream::new(tls, socket))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_proto::block::Encryption::{self, Off, Preferred, Required};

    fn terms(encryption: Encryption, knows: bool) -> Terms {
        let keys = Keys { dir: "/".into(), own: "a".into(), theirs: "b".into() };
        Terms { barred: false, encryption, keys: knows.then_some(keys) }
    }

    #[test]
    fn two_nodes_meet_on_the_best_terms_that_both_allow() {
        for (caller, called, upgrade, choice) in [
            (terms(Preferred, true), terms(Preferred, true), false, TLS),
            (terms(Preferred, true), terms(Off, true), false, TLS),
            (terms(Preferred, true), terms(Off, false), false, PLAIN),
            (terms(Preferred, true), terms(Off, false), true, NO_TERMS),
            (terms(Required, true), terms(Preferred, false), false, NO_TERMS),
            (terms(Preferred, false), terms(Required, true), false, NO_TERMS),
            (terms(Off, true), terms(Off, true), false, PLAIN),
            (terms(Off, true), terms(Required, true), false, TLS),
            (terms(Off, true), terms(Required, true), true, NO_TERMS),
            (terms(Off, true), Terms { barred: true, ..terms(Off, false) }, false, NO_MEMBER),
        ] {
            assert_eq!(choose(&called, offer(&caller, upgrade)), choice, "{caller:?} {called:?}");
        }
    }
}
