//! The queue of a ublk device, on its event loop: fetches requests, passes them to the volume and
//! commits the results.

use super::super::{Buffer, Completion, Io, Target};
use super::control::DEPTH;
use super::sys::{Descriptor, Event, Queue};
use crate::aligned::AlignedBuf;
use crate::loops::{Lane, Mailbox, Next, Source, Why};
use nix::libc::{EINVAL, EIO, EOPNOTSUPP};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// Offset of the requests' data in the character device. The tag is added in bits 25 and up.
const DATA_OFFSET: u64 = 0x8000_0000;
const TAG_SHIFT: u32 = 25;
const SECTOR: u64 = 512;
const FLAG_FUA: u32 = 1 << 13;

/// Serves the device until the kernel stops it. The result gets one message: that requests can be
/// served, or why not. It is disconnected when the device has been closed.
pub(super) fn serve(
    volume: &str,
    device: File,
    target: &Arc<dyn Target>,
) -> io::Result<Receiver<io::Result<()>>> {
    let (queue, outcomes) =
        (Queue::new(device.try_clone()?, DEPTH)?, Outcomes::new(Lane::of(volume))?);
    let (handle, (news, served)) = (outcomes.handle.clone(), channel());
    let (device, target, done, events) =
        (Arc::new(device), Arc::clone(target), Vec::new(), Vec::new());
    handle.start(Served(Some(Server {
        queue,
        device,
        target,
        outcomes,
        done,
        events,
        alive: None,
        news,
    })));
    Ok(served)
}

/// The tag and the result of each request that has ended.
type Outcomes = Mailbox<(u16, i32)>;

/// `None` = it has ended.
struct Served(Option<Server>);

impl Source for Served {
    fn run(&mut self, _: Why) -> Next {
        let ended = |server: &mut Server| {
            server.turn().inspect_err(|error| tracing::error!(%error, "ublk queue")).unwrap_or(true)
        };
        let Some(server) = self.0.take_if(ended) else { return Next::Nothing };
        server.outcomes.handle.unwatch(server.queue.fd());
        // Closing the device may wait for the kernel.
        if let Err(error) = crate::workers::run(move || drop(server)) {
            tracing::debug!(%error, "the loop has closed a ublk device itself");
        }
        Next::End
    }
}

struct Server {
    queue: Queue,
    device: Arc<File>,
    target: Arc<dyn Target>,
    outcomes: Arc<Outcomes>,
    done: Vec<(u16, i32)>,
    events: Vec<Event>,
    /// Number of tags that the kernel has not aborted; `None` = none has been fetched yet.
    alive: Option<u16>,
    /// It is dropped last.
    news: Sender<io::Result<()>>,
}

impl Server {
    /// The kernel hands requests to the thread that has fetched them, so this runs on the loop.
    fn fetch_all(&mut self) -> io::Result<()> {
        self.outcomes.handle.watch(self.queue.fd(), 0)?;
        (0..DEPTH).try_for_each(|tag| self.queue.fetch(tag))?;
        self.queue.submit()
    }

    /// Returns whether the queue has ended.
    fn turn(&mut self) -> io::Result<bool> {
        let Some(mut alive) = self.alive else {
            self.alive = Some(DEPTH);
            let fetched = self.fetch_all();
            let failed = fetched.is_err();
            return Ok(self.news.send(fetched).is_err() || failed);
        };
        self.outcomes.take(&mut self.done);
        self.done.drain(..).try_for_each(|(tag, result)| self.queue.commit(tag, result))?;
        self.queue.submit()?;
        self.queue.events(&mut self.events);
        for Event { tag, result } in &self.events {
            if *result == 0 { self.start(*tag) } else { alive -= 1 }
        }
        self.events.clear();
        self.alive = Some(alive);
        Ok(alive == 0)
    }

    fn start(&self, tag: u16) {
        let reply = Reply { outcomes: Arc::clone(&self.outcomes), tag, sent: false };
        let Some(descriptor) = self.queue.descriptor(tag) else { return reply.send(-EINVAL) };
        let Descriptor { op_flags, sectors, start_sector } = descriptor;
        if op_flags & 0xff == 2 {
            return self.change(reply, Io::Flush); // a flush has no valid sector
        }
        let Some(offset) = start_sector.checked_mul(SECTOR) else { return reply.send(-EINVAL) };
        let range = u64::from(sectors) * SECTOR;
        let fua = op_flags & FLAG_FUA != 0;
        match op_flags & 0xff {
            0 => self.read(reply, offset, range),
            1 => self.write(reply, offset, range, fua),
            3 => self.change(reply, Io::Discard { offset, len: range, fua }),
            5 => self.change(reply, Io::Zero { offset, len: range, fua }),
            _ => reply.send(-EOPNOTSUPP),
        }
    }

    fn read(&self, reply: Reply, offset: u64, range: u64) {
        let (Ok(len), Ok(bytes), Ok(result)) =
            (u32::try_from(range), usize::try_from(range), i32::try_from(range))
        else {
            return reply.send(-EINVAL);
        };
        let device = Arc::clone(&self.device);
        let at = data_offset(reply.tag);
        let done = move |outcome: io::Result<Option<Buffer>>| match outcome {
            Ok(Some(data)) if data.len() >= bytes => {
                match device.write_all_at(&data[..bytes], at) {
                    Ok(()) => reply.send(result),
                    Err(error) => reply.send(code(&error)),
                }
            }
            Ok(_) => reply.send(-EIO),
            Err(error) => reply.send(code(&error)),
        };
        self.target.submit(Io::Read { offset, len }, Box::new(done));
    }

    fn write(&self, reply: Reply, offset: u64, range: u64, fua: bool) {
        let (Ok(bytes), Ok(result)) = (usize::try_from(range), i32::try_from(range)) else {
            return reply.send(-EINVAL);
        };
        let mut data = AlignedBuf::scratch(bytes);
        if let Err(error) = self.device.read_exact_at(&mut data, data_offset(reply.tag)) {
            return reply.send(code(&error));
        }
        let io = Io::Write { offset, data: Arc::new(data), fua };
        self.target.submit(io, completion(reply, result));
    }

    fn change(&self, reply: Reply, io: Io) {
        self.target.submit(io, completion(reply, 0));
    }
}

fn completion(reply: Reply, result: i32) -> Completion {
    Box::new(move |outcome: io::Result<Option<Buffer>>| match outcome {
        Ok(_) => reply.send(result),
        Err(error) => reply.send(code(&error)),
    })
}

fn data_offset(tag: u16) -> u64 {
    DATA_OFFSET + (u64::from(tag) << TAG_SHIFT)
}

fn code(error: &io::Error) -> i32 {
    error.raw_os_error().filter(|errno| *errno > 0).map_or(-EIO, i32::wrapping_neg)
}

/// Sends the result of a request to the kernel.
struct Reply {
    outcomes: Arc<Outcomes>,
    tag: u16,
    sent: bool,
}

impl Reply {
    fn send(mut self, result: i32) {
        self.sent = true;
        self.outcomes.post((self.tag, result));
    }
}

impl Drop for Reply {
    /// A completion that is dropped leaves the request in flight for the next worker, as with FUSE.
    fn drop(&mut self) {
        if !self.sent {
            tracing::error!(tag = self.tag, "a request was dropped, not completed");
        }
    }
}
