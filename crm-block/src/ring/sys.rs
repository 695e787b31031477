//! An `io_uring` that owns the buffers and disks of its requests until the kernel has ended them.
#![expect(unsafe_code, reason = "io_uring entries have no safe API")]

use crate::aligned::AlignedBuf;
use crate::disk::Disk;
use io_uring::{IoUring, opcode, squeue, types};
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::Arc;

/// Largest number of requests in progress. The queue of completions has room for all of them.
pub(super) const MOST_FLYING: usize = 2048;
/// Largest number of requests in one system call.
const BATCH: u32 = 256;

/// What a disk has to do. Offsets and lengths are multiples of 4096.
#[derive(Debug)]
pub(crate) enum Transfer {
    Read { offset: u64, into: AlignedBuf },
    Write { offset: u64, data: Arc<AlignedBuf>, durable: bool },
    Flush,
}

pub(super) struct Request {
    pub(super) disk: Arc<Disk>,
    pub(super) transfer: Transfer,
    pub(super) done: Box<dyn FnOnce(Transfer, io::Result<()>) + Send>,
}

impl Request {
    fn len(&self) -> u32 {
        let len = match &self.transfer {
            Transfer::Read { into, .. } => into.len(),
            Transfer::Write { data, .. } => data.len(),
            Transfer::Flush => 0,
        };
        u32::try_from(len).unwrap_or(u32::MAX)
    }

    fn entry(&mut self) -> squeue::Entry {
        let (fd, len) = (types::Fd(self.disk.fd().as_raw_fd()), self.len());
        let entry = match &mut self.transfer {
            Transfer::Read { offset, into } => {
                opcode::Read::new(fd, into.as_mut_ptr(), len).offset(*offset).build()
            }
            Transfer::Write { offset, data, durable } => {
                let flags = if *durable { nix::libc::RWF_DSYNC } else { 0 };
                opcode::Write::new(fd, data.as_ptr(), len).offset(*offset).rw_flags(flags).build()
            }
            Transfer::Flush => opcode::Fsync::new(fd).flags(types::FsyncFlags::DATASYNC).build(),
        };
        // A file system may wait for its journal or its own blocks even when it is asked not to.
        if self.disk.is_device() { entry } else { entry.flags(squeue::Flags::ASYNC) }
    }
}

pub(super) struct Uring {
    ring: IoUring,
    /// By their user data. They are never freed, because the kernel may still use their buffers.
    flying: ManuallyDrop<Vec<Option<Request>>>,
    free: Vec<usize>,
}

impl Uring {
    pub(super) fn new() -> io::Result<Self> {
        let most = u32::try_from(MOST_FLYING).map_err(io::Error::other)?;
        let mut builder = IoUring::builder();
        builder.setup_cqsize(most);
        // From Linux 5.19 on, a completion need not interrupt a loop that is working.
        let quiet = builder.clone().setup_coop_taskrun().build(BATCH);
        let ring = quiet.or_else(|_| builder.build(BATCH))?;
        Ok(Self { ring, flying: ManuallyDrop::default(), free: Vec::new() })
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the ring owns the descriptor, and the result borrows the ring.
        unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) }
    }

    /// Starts requests. Those that are left in `new` have to be given again.
    pub(super) fn submit(&mut self, new: &mut Vec<Request>) -> io::Result<()> {
        if self.flying.is_empty() && !new.is_empty() {
            self.allow_threads();
        }
        while !new.is_empty() || self.has_unsubmitted() {
            let mut queue = self.ring.submission();
            for mut request in new.drain(..new.len().min(queue.capacity() - queue.len())) {
                let at = self.free.pop().unwrap_or(self.flying.len());
                let entry = request.entry().user_data(at as u64);
                match self.flying.get_mut(at) {
                    Some(slot) => *slot = Some(request),
                    None => self.flying.push(Some(request)),
                }
                // SAFETY: `flying` keeps the disk open and the buffer alive and untouched until the
                // completion has come. The buffer is on the heap, and so does not move.
                unsafe { queue.push(&entry) }.map_err(io::Error::other)?;
            }
            drop(queue);
            if self.ring.submit()? == 0 {
                break;
            }
        }
        Ok(())
    }

    /// By default the kernel has four threads for each processor for requests that wait. One disk
    /// that hangs would take them all. The limit belongs to the calling thread.
    fn allow_threads(&self) {
        let most = u32::try_from(MOST_FLYING).unwrap_or(u32::MAX);
        if let Err(error) = self.ring.submitter().register_iowq_max_workers(&mut [most, 0]) {
            tracing::warn!(%error, "a disk that hangs may hold up the flushes of others");
        }
    }

    pub(super) fn has_unsubmitted(&mut self) -> bool {
        !self.ring.submission().is_empty()
    }

    /// Reports the requests that have ended.
    pub(super) fn complete(&mut self) {
        for ended in self.ring.completion() {
            let at = usize::try_from(ended.user_data()).unwrap_or(usize::MAX);
            let Some(request) = self.flying.get_mut(at).and_then(Option::take) else { continue };
            self.free.push(at);
            let outcome = match u32::try_from(ended.result()) {
                Ok(count) if count == request.len() => Ok(()),
                Ok(_) => Err(io::ErrorKind::UnexpectedEof.into()),
                Err(_) => Err(io::Error::from_raw_os_error(-ended.result())),
            };
            (request.done)(request.transfer, outcome);
        }
    }
}
