//! Reads the kernel's requests from `/dev/fuse` on an event loop. The replies may be sent from any
//! thread.

use super::super::{Buffer, Io, Target};
use super::wire::{self, Call, HEAD_BYTES, Request};
use crate::aligned::AlignedBuf;
use crate::loops::{Handle, Lane, Next, Source, Why};
use nix::libc::{EINVAL, EIO, ENOENT, ENOSPC, ENOSYS};
use rustix::io::Errno;
use std::cell::RefCell;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};

/// Largest payload that is copied out of the receive buffer, in bytes. For larger ones the receive
/// buffer itself is passed on. A copy of this size takes about 5 microseconds; a spare buffer of 1
/// MiB for every small request would need far more memory.
const COPY_BYTES: usize = 64 << 10;
/// Unit of the offsets and lengths that a volume accepts, in bytes.
const UNIT: u64 = 512;

/// Largest number of requests, and of their bytes, that are taken in one turn of the loop.
const TURN: (usize, usize) = (64, 256 << 10);

thread_local! {
    /// The kernel wants room for the largest request at each read. All mounts of a loop share it.
    static PAYLOAD: RefCell<AlignedBuf> = RefCell::new(receive_buffer());
}

/// A mount on its event loop.
struct Reader {
    session: Arc<Session>,
    channel: Arc<OwnedFd>,
    handle: Handle,
    _serving: Sender<()>,
}

impl Source for Reader {
    fn run(&mut self, _: Why) -> Next {
        if PAYLOAD.with_borrow_mut(|payload| self.session.take_requests(&self.channel, payload)) {
            return Next::Nothing;
        }
        self.handle.unwatch(&self.channel);
        Next::End
    }
}

/// The state of a mount.
pub(super) struct Session {
    size_bytes: AtomicU64,
    target: Arc<dyn Target>,
    /// The loop driver is the only user. Without it, any process may open the file: requests then
    /// have any length, and there is one write at a time.
    under_loop: bool,
    /// Something may have been written through this mount. Until then, a flush has nothing to do
    /// and must not wait. The loop driver sends one while the device is being created, when a
    /// volume that has lost its peers cannot yet get the permission to continue without them.
    touched: AtomicBool,
    on_close: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Session {
    /// Creates the state. `touched`: something may have been written through the mount before.
    pub(super) fn new(
        size_bytes: u64,
        target: Arc<dyn Target>,
        under_loop: bool,
        touched: bool,
    ) -> Self {
        let size_bytes = AtomicU64::new(size_bytes);
        let touched = AtomicBool::new(touched);
        let on_close = OnceLock::new();
        Self { size_bytes, target, under_loop, touched, on_close }
    }

    /// Has `call` run on the event loop whenever somebody has closed the file.
    pub(super) fn on_close(&self, call: impl Fn() + Send + Sync + 'static) {
        self.on_close.get_or_init(|| Box::new(call));
    }

    pub(super) fn size(&self) -> u64 {
        self.size_bytes.load(Ordering::Relaxed)
    }

    /// Sets a new file size.
    pub(super) fn grow(&self, size_bytes: u64) {
        self.size_bytes.store(size_bytes, Ordering::Relaxed);
    }

    pub(super) fn under_loop(&self) -> bool {
        self.under_loop
    }

    /// Serves `fd` until the mount is gone. The result is disconnected then.
    pub(super) fn serve(
        self: &Arc<Self>,
        volume: &str,
        fd: &Arc<OwnedFd>,
    ) -> io::Result<Receiver<()>> {
        let (handle, (_serving, served)) = (Lane::of(volume).handle()?, channel());
        rustix::io::ioctl_fionbio(fd, true)?;
        handle.watch(fd, 0)?;
        let (session, channel) = (Arc::clone(self), Arc::clone(fd));
        handle.start(Reader { session, channel, handle: handle.clone(), _serving });
        Ok(served)
    }

    /// Starts the requests that wait. Returns whether the mount is still there.
    fn take_requests(&self, channel: &Arc<OwnedFd>, payload: &mut AlignedBuf) -> bool {
        let (mut head, mut bytes) = ([0; HEAD_BYTES], 0);
        for _ in 0..TURN.0 {
            let mut slices = [IoSliceMut::new(&mut head), IoSliceMut::new(payload)];
            let len = match rustix::io::readv(channel, &mut slices) {
                Ok(len) => len,
                // ENOENT: the request was interrupted before it was read
                Err(Errno::INTR | Errno::AGAIN | Errno::NOENT) => break,
                Err(Errno::NODEV | Errno::CONNABORTED) => return false,
                Err(error) => {
                    tracing::error!(%error, "read /dev/fuse");
                    return false;
                }
            };
            match wire::parse(&head, len) {
                Some(request) => self.handle(channel, request, payload),
                None => tracing::error!(len, "cannot read a request of the kernel"),
            }
            bytes += len;
            if bytes >= TURN.1 {
                break;
            }
        }
        true
    }

    fn handle(&self, channel: &Arc<OwnedFd>, request: Request, payload: &mut AlignedBuf) {
        let answer = Answer { channel: Arc::clone(channel), unique: request.unique, sent: false };
        let size = self.size();
        match request.call {
            Call::Read { offset, len } => self.read(answer, offset, len),
            Call::Write { offset, len } => self.write(answer, offset, len, payload),
            Call::Fsync if !self.touched.load(Ordering::Acquire) => answer.data(&[]),
            Call::Fsync => self.change(answer, Io::Flush),
            // A hole must read as zeroes: the loop driver punches one both to discard and to zero.
            // If that is refused, a discard is dropped, and zeroes come as writes.
            Call::PunchHole { .. } if !self.target.punches_holes() => {
                answer.error(nix::libc::EOPNOTSUPP);
            }
            Call::PunchHole { offset, len } | Call::ZeroRange { offset, len } => {
                match self.clip(offset, len) {
                    Some(len) => self.change(answer, Io::Zero { offset, len, fua: false }),
                    None => answer.error(EINVAL),
                }
            }
            Call::Lookup { found: true } => answer.data(&wire::entry_answer(size)),
            Call::Lookup { found: false } => answer.error(ENOENT),
            Call::GetAttr => answer.data(&wire::attr_answer(request.node, size)),
            Call::SetAttr { size: Some(wish) } if wish != size => answer.error(EINVAL),
            Call::SetAttr { .. } => answer.data(&wire::attr_answer(request.node, size)),
            Call::Open | Call::OpenDir => {
                answer.data(&wire::open_answer(request.node, self.under_loop));
            }
            Call::StatFs => answer.data(&wire::statfs_answer(size)),
            Call::ReadDir => answer.data(&[]),
            Call::Close => {
                self.on_close.get().into_iter().for_each(|call| call());
                answer.data(&[]);
            }
            Call::Init { .. } => answer.error(EIO),
            Call::Forget => answer.none(),
            Call::Other { opcode } => {
                tracing::debug!(opcode, "not offered");
                answer.error(ENOSYS);
            }
        }
    }

    fn read(&self, answer: Answer, offset: u64, len: u32) {
        let end = offset.saturating_add(u64::from(len)).min(self.size());
        let Some(range) = Range::around(offset, end) else { return answer.data(&[]) };
        let done = move |outcome: io::Result<Option<Buffer>>| match outcome {
            Ok(Some(bytes)) if range.wanted(&bytes).is_some() => {
                answer.data(range.wanted(&bytes).unwrap_or_default());
            }
            Ok(_) => {
                tracing::error!(offset, len, "a read ended without data");
                answer.error(EIO);
            }
            Err(error) => answer.failure(&error),
        };
        self.target.submit(Io::Read { offset: range.offset, len: range.len }, Box::new(done));
    }

    fn write(&self, answer: Answer, offset: u64, len: u32, payload: &mut AlignedBuf) {
        let odd = !(offset.is_multiple_of(UNIT) && u64::from(len).is_multiple_of(UNIT));
        if odd && !self.under_loop {
            return self.write_odd(answer, offset, len, payload);
        }
        match self.clip(offset, u64::from(len)) {
            Some(whole) if whole == u64::from(len) => {}
            Some(_) => return answer.error(ENOSPC),
            None => return answer.error(EINVAL),
        }
        let Some(bytes) = usize::try_from(len).ok().filter(|len| *len <= payload.len()) else {
            return answer.error(EINVAL);
        };
        let data = if bytes <= COPY_BYTES {
            AlignedBuf::from_slice(&payload[..bytes])
        } else {
            let mut whole = std::mem::replace(payload, receive_buffer());
            whole.truncate(bytes);
            whole
        };
        self.touched.store(true, Ordering::Release);
        let io = Io::Write { offset, data: Arc::new(data), fua: false };
        let done = move |outcome: io::Result<Option<Buffer>>| match outcome {
            Ok(_) => answer.data(&wire::write_answer(len)),
            Err(error) => answer.failure(&error),
        };
        self.target.submit(io, Box::new(done));
    }

    /// Writes a range that is not a multiple of 512 bytes, together with the bytes around it.
    /// Nothing else is written there between the read and the write, because the kernel sends
    /// writes to a file without a loop device one at a time: see [`wire::init_answer`] and
    /// [`wire::open_answer`].
    fn write_odd(&self, answer: Answer, offset: u64, len: u32, payload: &AlignedBuf) {
        let end = offset.saturating_add(u64::from(len));
        if end > self.size() {
            return answer.error(ENOSPC);
        }
        let bytes = usize::try_from(len).ok().and_then(|len| payload.get(..len));
        let (Some(range), Some(bytes)) = (Range::around(offset, end), bytes) else {
            return answer.error(EINVAL);
        };
        self.touched.store(true, Ordering::Release);
        let (target, bytes) = (Arc::clone(&self.target), bytes.to_vec());
        let written = move |outcome: io::Result<Option<Buffer>>| match outcome {
            Ok(_) => answer.data(&wire::write_answer(len)),
            Err(error) => answer.failure(&error),
        };
        let merge = move |outcome: io::Result<Option<Buffer>>| {
            let around = outcome.and_then(|around| around.ok_or_else(|| EIO_ERROR.into()));
            let whole = around.and_then(|around| {
                let mut whole = AlignedBuf::from_slice(&around);
                let place = range.wanted_mut(&mut whole).ok_or(EIO_ERROR)?;
                place.copy_from_slice(&bytes);
                Ok(whole)
            });
            match whole {
                Ok(whole) => {
                    let io = Io::Write { offset: range.offset, data: Arc::new(whole), fua: false };
                    target.submit(io, Box::new(written));
                }
                Err(error) => written(Err(error)),
            }
        };
        self.target.submit(Io::Read { offset: range.offset, len: range.len }, Box::new(merge));
    }

    /// Submits a request whose reply has no data.
    fn change(&self, answer: Answer, io: Io) {
        self.touched.store(true, Ordering::Release);
        let done = move |outcome: io::Result<Option<Buffer>>| match outcome {
            Ok(_) => answer.data(&[]),
            Err(error) => answer.failure(&error),
        };
        self.target.submit(io, Box::new(done));
    }

    /// Returns the length of the part that is inside the volume; `None` = the range is not a
    /// multiple of 512 bytes.
    fn clip(&self, offset: u64, len: u64) -> Option<u64> {
        (offset.is_multiple_of(UNIT) && len.is_multiple_of(UNIT))
            .then(|| len.min(self.size().saturating_sub(offset)))
    }
}

/// The error for a read that completes without data.
const EIO_ERROR: io::ErrorKind = io::ErrorKind::UnexpectedEof;

/// A range of bytes, and the units of 512 bytes that contain it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Range {
    /// Offset of the first unit.
    offset: u64,
    /// Length of all units in bytes.
    len: u32,
    /// Start and end of the range within the units.
    from: usize,
    to: usize,
}

impl Range {
    /// Widens a range to whole sectors. `None` = it is empty or longer than a request can be.
    fn around(start: u64, end: u64) -> Option<Self> {
        let offset = start - start % UNIT;
        let len = u32::try_from(end.checked_next_multiple_of(UNIT)?.checked_sub(offset)?).ok()?;
        let from = usize::try_from(start - offset).ok()?;
        let to = usize::try_from(end.checked_sub(offset)?).ok()?;
        (from < to).then_some(Self { offset, len, from, to })
    }

    fn wanted<'a>(&self, units: &'a [u8]) -> Option<&'a [u8]> {
        units.get(self.from..self.to)
    }

    fn wanted_mut<'a>(&self, units: &'a mut [u8]) -> Option<&'a mut [u8]> {
        units.get_mut(self.from..self.to)
    }
}

/// Sends the reply to a request of the kernel.
struct Answer {
    channel: Arc<OwnedFd>,
    unique: u64,
    sent: bool,
}

impl Answer {
    fn data(self, payload: &[u8]) {
        self.send(0, payload);
    }

    fn error(self, errno: i32) {
        self.send(errno, &[]);
    }

    fn failure(self, error: &io::Error) {
        let errno = error.raw_os_error().filter(|errno| (1..1000).contains(errno));
        self.error(errno.unwrap_or(EIO));
    }

    fn none(mut self) {
        self.sent = true;
    }

    fn send(mut self, errno: i32, payload: &[u8]) {
        self.sent = true;
        let header = wire::answer_header(self.unique, errno, payload.len());
        let slices = [IoSlice::new(&header), IoSlice::new(payload)];
        match rustix::io::writev(&self.channel, &slices) {
            Ok(_) => {}
            // The request was interrupted, or the connection is gone: the reply is not needed.
            Err(Errno::NOENT | Errno::NODEV | Errno::NOTCONN | Errno::CONNABORTED) => {}
            Err(error) => tracing::error!(%error, "answer a request of the kernel"),
        }
    }
}

impl Drop for Answer {
    /// A completion that is dropped sends no reply. The request stays in flight for the next
    /// worker, which is better than an I/O error for the file system on the device.
    fn drop(&mut self) {
        if !self.sent {
            tracing::error!(unique = self.unique, "a request was dropped, not completed");
        }
    }
}

/// Replies to the kernel's first request. `parallel`: see [`wire::init_answer`].
pub(super) fn greet(channel: &OwnedFd, parallel: bool) -> io::Result<()> {
    let mut head = [0; HEAD_BYTES];
    let mut payload = receive_buffer();
    let len = loop {
        let mut slices = [IoSliceMut::new(&mut head), IoSliceMut::new(&mut payload)];
        match rustix::io::readv(channel, &mut slices) {
            Ok(len) => break len,
            Err(Errno::INTR | Errno::AGAIN) => {}
            Err(error) => return Err(error.into()),
        }
    };
    let Some(Request { unique, call: Call::Init { major: 7, minor, readahead, flags }, .. }) =
        wire::parse(&head, len)
    else {
        return Err(io::ErrorKind::Unsupported.into());
    };
    if !wire::offers_resend(flags) {
        tracing::warn!(
            "this kernel cannot repeat requests: I/O errors will follow if the worker process dies"
        );
    }
    let answer = wire::init_answer(minor, readahead, flags, parallel);
    let header = wire::answer_header(unique, 0, answer.len());
    rustix::io::writev(channel, &[IoSlice::new(&header), IoSlice::new(&answer)])?;
    Ok(())
}

fn receive_buffer() -> AlignedBuf {
    AlignedBuf::scratch(usize::try_from(wire::MAX_IO).unwrap_or(1 << 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_ranges_are_widened_to_units_and_found_again() {
        let range = Range::around(1082, 1084).unwrap();
        assert_eq!(range, Range { offset: 1024, len: 512, from: 58, to: 60 });
        assert_eq!(range.wanted(&[7; 512]), Some(&[7, 7][..]));
        let whole = Range::around(512, 1536).unwrap();
        assert_eq!(whole, Range { offset: 512, len: 1024, from: 0, to: 1024 });
        assert_eq!(Range::around(100, 100), None);
        assert_eq!(Range::around(100, 50), None);
    }
}
