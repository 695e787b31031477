//! What a front needs of a volume.

use std::io;
use std::sync::Arc;

/// A request from the kernel to the volume. Offsets and lengths are in bytes, multiples of 512.
#[derive(Debug)]
pub enum Io {
    /// Read `len` bytes.
    Read {
        /// Byte offset.
        offset: u64,
        /// Length.
        len: u32,
    },
    /// Write.
    Write {
        /// Byte offset.
        offset: u64,
        /// Payload, in memory aligned to 4096.
        data: Buffer,
        /// Reply only when the change is durable.
        fua: bool,
    },
    /// Make all completed writes durable.
    Flush,
    /// Discard the range. Until it is written again, reads may return anything.
    Discard {
        /// Byte offset.
        offset: u64,
        /// Length.
        len: u64,
        /// Reply only when the change is durable.
        fua: bool,
    },
    /// Zero the range.
    Zero {
        /// Byte offset.
        offset: u64,
        /// Length.
        len: u64,
        /// Reply only when the change is durable.
        fua: bool,
    },
}

/// A buffer aligned to 4096 bytes (for `O_DIRECT`). Cheap to clone: the local disk and the peers'
/// sockets share it.
pub type Buffer = Arc<crate::aligned::AlignedBuf>;

/// Called exactly once with the outcome; `Some` carries the bytes of a read.
pub type Completion = Box<dyn FnOnce(io::Result<Option<Buffer>>) + Send>;

/// The volume behind a front end.
pub trait Target: Send + Sync {
    /// Starts a request. `done` may run on this or any other thread. Requests that change the same
    /// bytes take effect in the order of their submission: the front ends rely on it when a client
    /// repeats a request.
    fn submit(&self, io: Io, done: Completion);
    /// Size in bytes.
    fn size_bytes(&self) -> u64;
    /// Returns whether [`Io::Zero`] frees space instead of writing zeroes.
    fn punches_holes(&self) -> bool {
        true
    }
    /// Returns whether a read would be answered or refused now, and not wait for the cluster.
    fn answers_reads(&self) -> bool {
        true
    }
}
