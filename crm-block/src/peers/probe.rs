//! Proves that large packets pass in both directions, before the state machine gets a connection.
//! With a wrong MTU the handshake passes, and then every write would wait for the peer.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

/// The feature in the handshake by which a node offers the probe. Those of the state machine have
/// the lower bits.
pub(super) const FEATURE: u32 = 1 << 16;
/// Bytes in each direction: several packets of the largest size that a network has.
const BYTES: usize = 32 << 10;
/// A probe that fails after this long has stalled, whichever side gave up first.
const STALLED: Duration = Duration::from_secs(1);

/// Runs the probe on the calling side.
pub(super) fn call(stream: &mut (impl Read + Write)) -> io::Result<()> {
    let (began, mut filler) = (Instant::now(), vec![0; BYTES]);
    let there = stream.write_all(&filler);
    let back = there.and_then(|()| stream.read_exact(&mut filler));
    back.and_then(|()| stream.write_all(&[0])).map_err(|error| explain(&error, began))
}

/// Runs the probe on the called side. The last byte says that the filler has arrived.
pub(super) fn answer(stream: &mut (impl Read + Write)) -> io::Result<()> {
    let (began, mut filler) = (Instant::now(), vec![0; BYTES]);
    let here = stream.read_exact(&mut filler);
    let back = here.and_then(|()| stream.write_all(&filler));
    back.and_then(|()| stream.read_exact(&mut [0])).map_err(|error| explain(&error, began))
}

/// Returns what an error most likely means, for a step that began at this time.
pub(super) fn explain(error: &io::Error, began: Instant) -> io::Error {
    let why = if began.elapsed() >= STALLED {
        "small packets pass, large ones do not: check the MTU with `crm doctor`"
    } else {
        "the peer ended the connection after the handshake: see its log"
    };
    io::Error::new(error.kind(), why)
}
