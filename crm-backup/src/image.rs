//! Reads snapshots and finds their differences, and writes frames to a file or a device.

use crate::frames::{CONTENT_MAX, Frame, Reader};
use crate::{Error, damage};
use crm_replica::stamp::Stamp;
use ring::digest::{Context, SHA256};
use rustix::fs::{Advice, FallocateFlags, SeekFrom};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Read};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Snapshots are compared in blocks of this many bytes.
const BLOCK: usize = 4096;

/// A snapshot, or any other file or device that is read.
#[derive(Debug)]
pub struct Image {
    file: File,
    size: u64,
    stamp: Option<Stamp>,
}

impl Image {
    /// Opens the first `size` bytes of a file or device.
    ///
    /// # Errors
    /// It cannot be opened.
    pub fn open(path: &Path, size: u64) -> io::Result<Self> {
        let file = File::open(path)?;
        // Writes with direct I/O may have passed by what an earlier reader has left in the cache.
        rustix::fs::fadvise(&file, 0, None, Advice::DontNeed)?;
        Ok(Self { file, size, stamp: None })
    }

    /// Has reads fail at a damaged block, if it has the checksums of the snapshot with this id.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn check_as(&mut self, snapshot: u64, left_by_volume: bool) -> io::Result<()> {
        self.stamp = damage::stamp(&self.file, self.size, snapshot, left_by_volume)?;
        Ok(())
    }

    /// Returns whether [`Self::check_as`] has found checksums.
    #[must_use]
    pub const fn is_checked(&self) -> bool {
        self.stamp.is_some()
    }

    /// Returns a SHA-256 of its data. A hole counts as zeroes do.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn fingerprint(&self) -> io::Result<Vec<u8>> {
        scan(self, None, 0, &mut |_| Ok(true))
    }

    /// Reads a whole increment. Returns whether this image would have the sender's data with it.
    /// The stream of an earlier release does not tell, and counts as fitting.
    ///
    /// # Errors
    /// The stream is damaged or short, or the image cannot be read.
    pub fn fits(&self, increment: &mut Reader<impl Read>) -> Result<bool, Error> {
        let mut sum = Context::new(&SHA256);
        let keep = |sum: &mut Context, part: Range<u64>| {
            read(self, None, part, &mut |at, bytes| add(sum, at, bytes), &mut |_| Ok(true))
        };
        let mut done = 0;
        while let Some(frame) = increment.read()? {
            let (Frame::Data(start, _) | Frame::Zero(start, _)) = frame;
            keep(&mut sum, done..start.min(self.size))?;
            if let Frame::Data(_, bytes) = &frame {
                add(&mut sum, start, bytes);
            }
            done = increment.offset();
        }
        keep(&mut sum, done..self.size)?;
        Ok(increment.fingerprint().is_none_or(|sent| sent == sum.finish().as_ref()))
    }

    /// Returns where the next data may be. A device does not tell its holes.
    fn next_data(&self, offset: u64) -> io::Result<u64> {
        match rustix::fs::seek(&self.file, SeekFrom::Data(offset)) {
            Ok(at) => Ok(at / BLOCK as u64 * BLOCK as u64),
            Err(Errno::NXIO) if self.file.metadata()?.len() >= self.size => Ok(u64::MAX),
            Err(_) => Ok(offset),
        }
    }

    fn check_hole(&self, hole: Range<u64>) -> io::Result<()> {
        self.stamp.as_ref().map_or(Ok(()), |stamp| damage::check_hole(&self.file, stamp, &hole))
    }

    fn read(&self, offset: u64, len: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, offset)?;
        // A backup must not push the data of services out of memory.
        rustix::fs::fadvise(&self.file, offset, NonZeroU64::new(len), Advice::DontNeed)?;
        if let Some(stamp) = &self.stamp {
            damage::check(&self.file, stamp, offset, &mut bytes)?;
        }
        Ok(bytes)
    }
}

/// Calls `each` with the parts of `new` from an offset on that differ from `base`, or with all
/// parts without one. It ends early when `each` returns false.
///
/// # Errors
/// An image cannot be read, or `each` fails.
pub fn differences(
    new: &Image,
    base: Option<&Image>,
    offset: u64,
    each: &mut dyn FnMut(Frame) -> io::Result<bool>,
) -> io::Result<()> {
    read(new, base, offset..new.size, &mut |_, _| {}, each)
}

/// As [`differences`]. Returns the fingerprint of what `new` has from the offset on.
pub(crate) fn scan(
    new: &Image,
    base: Option<&Image>,
    offset: u64,
    each: &mut dyn FnMut(Frame) -> io::Result<bool>,
) -> io::Result<Vec<u8>> {
    let mut sum = Context::new(&SHA256);
    read(new, base, offset..new.size, &mut |at, bytes| add(&mut sum, at, bytes), each)?;
    Ok(sum.finish().as_ref().to_vec())
}

/// Adds the blocks that are not zero to a fingerprint.
fn add(sum: &mut Context, offset: u64, bytes: &[u8]) {
    for (at, block) in (offset..).step_by(BLOCK).zip(bytes.chunks(BLOCK)) {
        if *block != [0; BLOCK][..block.len()] {
            sum.update(&at.to_be_bytes());
            sum.update(block);
        }
    }
}

/// `seen` gets all that is read of a part of `new`. The rest of that part is zero.
fn read(
    new: &Image,
    base: Option<&Image>,
    part: Range<u64>,
    seen: &mut dyn FnMut(u64, &[u8]),
    each: &mut dyn FnMut(Frame) -> io::Result<bool>,
) -> io::Result<()> {
    let mut offset = part.start;
    while offset < part.end {
        // What a volume has gained since its base is sent whole.
        let base = base.filter(|base| offset < base.size);
        let limit = base.map_or(part.end, |base| base.size.min(part.end));
        let other = base.map_or(Ok(u64::MAX), |base| base.next_data(offset))?;
        let data = new.next_data(offset)?.min(other).clamp(offset, limit);
        let (end, frames) = if data > offset {
            new.check_hole(offset..data)?;
            let old = if_sound(base.map(|base| base.check_hole(offset..data)))?;
            (data, Vec::from_iter(old.is_none().then_some(Frame::Zero(offset, data - offset))))
        } else {
            let len = CONTENT_MAX.min(limit - offset);
            let old = if_sound(base.map(|base| base.read(offset, len)))?;
            let bytes = new.read(offset, len)?;
            seen(offset, &bytes);
            (offset + len, compare(offset, &bytes, old.as_deref()))
        };
        for frame in frames {
            if !each(frame)? {
                return Ok(());
            }
        }
        offset = end;
    }
    Ok(())
}

/// Drops a damaged part of a base. The receiver has other data there, so that part is sent whole.
fn if_sound<T>(part: Option<io::Result<T>>) -> io::Result<Option<T>> {
    part.filter(|part| !part.as_ref().is_err_and(damage::is_cause_of)).transpose()
}

fn compare(offset: u64, new: &[u8], old: Option<&[u8]>) -> Vec<Frame> {
    let mut frames = Vec::new();
    for (at, block) in (0..).step_by(BLOCK).zip(new.chunks(BLOCK)) {
        if old.is_some_and(|old| old[at..at + block.len()] == *block) {
            continue;
        }
        let (start, zero) = (offset + at as u64, *block == [0; BLOCK][..block.len()]);
        match frames.last_mut() {
            Some(Frame::Zero(from, len)) if zero && *from + *len == start => {
                *len += block.len() as u64;
            }
            Some(Frame::Data(from, bytes)) if !zero && *from + bytes.len() as u64 == start => {
                bytes.extend_from_slice(block);
            }
            _ if zero => frames.push(Frame::Zero(start, block.len() as u64)),
            _ => frames.push(Frame::Data(start, block.to_vec())),
        }
    }
    frames
}

/// A file or a device that gets a stream.
#[derive(Debug)]
pub struct Target {
    /// It is open for writing.
    pub file: File,
    /// It was zero everywhere before the first frame.
    pub blank: bool,
}

impl Target {
    /// Returns how many bytes were written.
    pub(crate) fn write(&self, frame: &Frame) -> io::Result<u64> {
        match *frame {
            Frame::Data(offset, ref bytes) => {
                self.file.write_all_at(bytes, offset).map(|()| bytes.len() as u64)
            }
            Frame::Zero(..) if self.blank => Ok(0),
            Frame::Zero(offset, len) => self.zero(offset, len).map(|()| len),
        }
    }

    /// Makes a part zero, durably.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn clear(&self, part: Range<u64>) -> io::Result<()> {
        if part.is_empty() {
            return Ok(());
        }
        self.zero(part.start, part.end - part.start).and_then(|()| self.flush())
    }

    fn zero(&self, offset: u64, len: u64) -> io::Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match rustix::fs::fallocate(&self.file, flags, offset, len) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {}
            done => return Ok(done?),
        }
        let zeroes = vec![0; 1 << 20];
        (offset..offset + len).step_by(zeroes.len()).try_for_each(|at| {
            let rest = usize::try_from(offset + len - at).unwrap_or(usize::MAX);
            self.file.write_all_at(&zeroes[..rest.min(zeroes.len())], at)
        })
    }

    pub(crate) fn flush(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}
