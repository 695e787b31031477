//! The application: an NBD client of a volume's socket.

use crate::bed::{LIMIT, MIB};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

const READ: u16 = 0;
const WRITE: u16 = 1;
const FLUSH: u16 = 3;
const TRIM: u16 = 4;

pub(crate) struct Client(UnixStream);

/// Returns data in which no two blocks are equal.
pub(crate) fn pattern(offset: u64, len: u64, seed: u8) -> Vec<u8> {
    let block = |at: u64| [&at.to_le_bytes()[..], &[seed; 4088]].concat();
    (offset..offset + len).step_by(4096).map(block).collect::<Vec<_>>().concat()
}

impl Client {
    pub(crate) fn connect(socket: &Path) -> Self {
        let mut client = Self(UnixStream::connect(socket).unwrap());
        client.0.set_read_timeout(Some(LIMIT)).unwrap();
        client.take(18);
        // No padding, and the export without a name.
        client.0.write_all(b"\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\0").unwrap();
        client.take(10);
        client
    }

    fn take(&mut self, len: u64) -> Vec<u8> {
        let mut bytes = vec![0; usize::try_from(len).unwrap()];
        self.0.read_exact(&mut bytes).unwrap();
        bytes
    }

    fn send(&mut self, command: u16, offset: u64, len: u64, data: &[u8]) {
        let len = u32::try_from(len).unwrap().to_be_bytes();
        let magic = b"\x25\x60\x95\x13\0\0";
        let parts = [magic, &command.to_be_bytes()[..], &[0; 8], &offset.to_be_bytes(), &len, data];
        self.0.write_all(&parts.concat()).unwrap();
    }

    /// Waits for the next reply, and returns whether its request has succeeded.
    pub(crate) fn succeeds(&mut self) -> bool {
        self.take(16)[4..8] == [0; 4]
    }

    pub(crate) fn begin_write(&mut self, offset: u64, len: u64, seed: u8) {
        self.send(WRITE, offset, len, &pattern(offset, len, seed));
    }

    /// Writes the pattern to a range, and flushes.
    pub(crate) fn fill(&mut self, offset: u64, len: u64, seed: u8) {
        for at in (offset..offset + len).step_by(1 << 20) {
            self.begin_write(at, MIB.min(offset + len - at), seed);
            assert!(self.succeeds(), "write at {at}");
        }
        self.send(FLUSH, 0, 0, &[]);
        assert!(self.succeeds(), "flush");
    }

    pub(crate) fn discard(&mut self, offset: u64, len: u64) {
        self.send(TRIM, offset, len, &[]);
        assert!(self.succeeds(), "discard");
    }

    pub(crate) fn read(&mut self, offset: u64, len: u64) -> Option<Vec<u8>> {
        self.read_during(offset, len, || {})
    }

    /// Reads, and does something between the request and its reply.
    pub(crate) fn read_during(
        &mut self,
        offset: u64,
        len: u64,
        meanwhile: impl FnOnce(),
    ) -> Option<Vec<u8>> {
        self.send(READ, offset, len, &[]);
        meanwhile();
        self.succeeds().then(|| self.take(len))
    }

    /// Checks that a range holds the pattern.
    pub(crate) fn expect(&mut self, offset: u64, len: u64, seed: u8) {
        for at in (offset..offset + len).step_by(1 << 20) {
            let len = MIB.min(offset + len - at);
            assert!(self.read(at, len) == Some(pattern(at, len, seed)), "read at {at}");
        }
    }
}
