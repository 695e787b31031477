//! Buffers for a socket that never blocks, so that one system call moves many messages.

use crate::aligned::AlignedBuf;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::ops::Range;
use std::sync::Arc;

/// Bytes that are read ahead.
const AHEAD: usize = 64 << 10;
/// Bytes that are read from one socket in a turn of its loop, so that others get their turn.
const TURN: usize = 512 << 10;
/// Largest number of pieces in one write.
const PIECES: usize = 64;

/// What has been read from a socket and is not used yet.
#[derive(Debug)]
pub(crate) struct Inlet {
    buffer: Box<[u8]>,
    unused: Range<usize>,
    /// Bytes that may still be read in this turn.
    budget: usize,
}

impl Default for Inlet {
    fn default() -> Self {
        Self { buffer: vec![0; AHEAD].into(), unused: 0..0, budget: 0 }
    }
}

impl Inlet {
    /// Allows reading from the socket again.
    pub(crate) const fn begin_turn(&mut self) {
        self.budget = TURN;
    }

    /// Returns a reader that takes the buffered bytes first.
    pub(crate) const fn of<S: Read>(&mut self, socket: S) -> Buffered<'_, S> {
        Buffered { inlet: self, socket, arrived: false }
    }
}

/// A socket with its [`Inlet`].
pub(crate) struct Buffered<'a, S> {
    inlet: &'a mut Inlet,
    socket: S,
    /// Bytes have come from the socket.
    pub(crate) arrived: bool,
}

impl<S: Read> Read for Buffered<'_, S> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Inlet { buffer, unused, budget } = self.inlet;
        if unused.start < unused.end {
            let count = out.len().min(unused.len());
            out[..count].copy_from_slice(&buffer[unused.start..][..count]);
            unused.start += count;
            return Ok(count);
        }
        if *budget == 0 {
            return Err(ErrorKind::WouldBlock.into());
        }
        let wanted = out.len();
        let count =
            self.socket.read_vectored(&mut [IoSliceMut::new(out), IoSliceMut::new(buffer)])?;
        // A short read has emptied the socket. If more comes, the next turn finds it.
        *budget = if count < wanted + AHEAD { 0 } else { budget.saturating_sub(count) };
        *unused = 0..count.saturating_sub(wanted);
        self.arrived |= count > 0;
        Ok(count.min(wanted))
    }
}

/// Continues to fill `out` from byte `at` on. Returns whether it is full; then `at` is 0 again.
pub(crate) fn fill(from: &mut impl Read, out: &mut [u8], at: &mut usize) -> io::Result<bool> {
    while *at < out.len() {
        match from.read(&mut out[*at..]) {
            Ok(0) => {
                return Err(io::Error::new(ErrorKind::UnexpectedEof, "closed by the other side"));
            }
            Ok(count) => *at += count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    *at = 0;
    Ok(true)
}

#[derive(Debug)]
enum Piece {
    Own(Vec<u8>),
    /// So many bytes at the start of a buffer.
    Shared(Arc<AlignedBuf>, usize),
}

impl Piece {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(buffer, len) => &buffer[..*len],
        }
    }
}

/// What waits to be written to a socket.
#[derive(Debug, Default)]
pub(crate) struct Outlet {
    pieces: VecDeque<Piece>,
    /// Bytes of the first piece that are written.
    done: usize,
    waiting: usize,
}

impl Outlet {
    /// Returns the number of bytes that wait.
    pub(crate) const fn waiting(&self) -> usize {
        self.waiting
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.waiting += bytes.len();
        match self.pieces.back_mut() {
            _ if bytes.is_empty() => {}
            Some(Piece::Own(last)) if last.len() < AHEAD => last.extend_from_slice(bytes),
            _ => {
                let mut piece = Vec::with_capacity(bytes.len().max(256));
                piece.extend_from_slice(bytes);
                self.pieces.push_back(Piece::Own(piece));
            }
        }
    }

    /// Adds the first `len` bytes of a buffer, without a copy.
    pub(crate) fn share(&mut self, buffer: Arc<AlignedBuf>, len: usize) {
        if len > 0 {
            self.waiting += len;
            self.pieces.push_back(Piece::Shared(buffer, len));
        }
    }

    /// Writes as much as `to` takes now.
    pub(crate) fn write_to(&mut self, mut to: impl Write) -> io::Result<()> {
        while self.waiting > 0 {
            let mut slices = [IoSlice::new(&[]); PIECES];
            let mut skip = self.done;
            for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
                *slice = IoSlice::new(&piece.bytes()[std::mem::take(&mut skip)..]);
            }
            match to.write_vectored(&slices[..self.pieces.len().min(PIECES)]) {
                Ok(0) => break,
                Ok(count) => self.advance(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn advance(&mut self, count: usize) {
        (self.waiting, self.done) = (self.waiting - count, self.done + count);
        while let Some(piece) = self.pieces.pop_front_if(|piece| piece.bytes().len() <= self.done) {
            self.done -= piece.bytes().len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::os::unix::net::UnixStream;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn bytes_arrive_whole_however_the_socket_cuts_them(
            pieces in proptest::collection::vec((prop_oneof![0..99_usize, 0..400_000_usize], any::<bool>()), 0..80),
        ) {
            let (near, far) = UnixStream::pair().unwrap();
            [&near, &far].iter().for_each(|end| end.set_nonblocking(true).unwrap());
            let (mut outlet, mut inlet) = (Outlet::default(), Inlet::default());
            let content = |number: u8, len: usize| vec![number; len];
            for (number, (len, shared)) in (0..).zip(&pieces) {
                if *shared {
                    outlet.share(Arc::new(AlignedBuf::from_slice(&content(number, len + 3))), *len);
                } else {
                    outlet.push(&content(number, *len));
                }
            }
            for (number, (len, _)) in (0..).zip(&pieces) {
                let (mut got, mut at) = (vec![255; *len], 0);
                while !fill(&mut inlet.of(&far), &mut got, &mut at).unwrap() {
                    outlet.write_to(&near).unwrap();
                    inlet.begin_turn();
                }
                prop_assert!(got == content(number, *len));
            }
            prop_assert_eq!(outlet.waiting(), 0);
        }
    }
}
