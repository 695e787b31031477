//! Zeroing, discards and holes: what takes or frees space on a disk. All ranges are whole blocks.

use super::{Disk, Progress, attribute, sys, sys_dirs};
use crate::aligned::AlignedBuf;
use crm_replica::bitmap::{BLOCK, PAGE, index, number};
use crm_replica::checksums::is_zero;
use nix::errno::Errno;
use rustix::fs::FallocateFlags;
use std::fs::File;
use std::io;
use std::ops::Range;

/// Bytes that a block device zeroes in one request.
const STEP: u64 = 32 << 20;
/// Bytes that it discards in one request. ext4 trims this much at a time.
const DISCARD_STEP: u64 = 128 << 20;
/// Bytes of zeroes that are written or read in one request.
const ZEROES: u64 = 1 << 20;

/// What a disk can do besides reading and writing.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Abilities {
    /// It makes a range zero without being sent zeroes.
    pub(super) zeroes: bool,
    /// It frees the space of a range.
    pub(super) discards: bool,
}

/// How a range has become zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Zeroed {
    /// The disk guarantees it.
    Firmly,
    /// By a discard. Some disks return other data for it later.
    Loosely,
}

impl Abilities {
    pub(super) fn of(disk: &Disk) -> io::Result<Self> {
        if !disk.is_device {
            // A hole behind the end changes nothing. A full file system can still punch holes.
            let end = disk.length()?;
            let punches = disk.punch(end..end + number(PAGE)).unwrap_or(true);
            return Ok(Self { zeroes: punches, discards: punches });
        }
        let Some([_, whole]) = sys_dirs(&disk.file) else { return Ok(Self::default()) };
        let has = |name: &str| attribute(&whole, name).is_some_and(|most| most != "0");
        let zeroes = has("queue/write_zeroes_max_bytes");
        Ok(Self { zeroes, discards: has("queue/discard_max_bytes") })
    }
}

fn pieces(range: Range<u64>, step: u64) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range.step_by(index(step)).map(move |at| at..end.min(at.saturating_add(step)))
}

/// Returns how many bytes at the start of a range of a file are a hole.
pub(crate) fn hole_in(file: &File, range: &Range<u64>) -> u64 {
    let data = match rustix::fs::seek(file, rustix::fs::SeekFrom::Data(range.start)) {
        Ok(data) => data,
        // No data follows. What a file that was cut short has lost is no hole.
        Err(rustix::io::Errno::NXIO) => file.metadata().map_or(0, |meta| meta.len()),
        Err(_) => 0,
    };
    data.clamp(range.start, range.end) - range.start
}

impl Disk {
    /// Returns whether the disk makes a large range zero at once. A disk that cannot also discard
    /// has to write the zeroes itself.
    pub(crate) const fn zeroes_cheaply(&self) -> bool {
        self.able.zeroes && self.able.discards
    }

    /// Returns whether a discard frees space.
    pub(crate) const fn discards(&self) -> bool {
        self.able.discards
    }

    /// Returns how many bytes at the start of a range are a hole. A block device has none.
    pub(crate) fn hole(&self, range: &Range<u64>) -> u64 {
        if self.is_device { 0 } else { hole_in(&self.file, range) }
    }

    /// Splits a range into steps, and leaves out the holes between them.
    fn outside_holes(
        &self,
        Range { mut start, end }: Range<u64>,
    ) -> impl Iterator<Item = Range<u64>> {
        std::iter::from_fn(move || {
            let from = start + self.hole(&(start..end)) / BLOCK * BLOCK;
            start = end.min(from.saturating_add(STEP));
            (from < end).then_some(from..start)
        })
    }

    /// Punches a hole into a file, or lets a block device zero a range. Returns false if the disk
    /// cannot do that.
    fn punch(&self, range: Range<u64>) -> io::Result<bool> {
        use rustix::io::Errno;
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match rustix::fs::fallocate(&self.file, flags, range.start, range.end - range.start) {
            Ok(()) => Ok(true),
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Discards a range of a block device. Returns false if the disk cannot do that.
    fn trim(&self, range: &Range<u64>) -> io::Result<bool> {
        if !self.is_device || !self.able.discards {
            return Ok(false);
        }
        match sys::discard(&self.file, range.start, range.end - range.start) {
            Ok(()) => Ok(true),
            Err(Errno::EOPNOTSUPP | Errno::EINVAL) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes a range zero, and takes as little space for it as the disk allows.
    pub(crate) fn zero(&self, range: Range<u64>, progress: Progress<'_>) -> io::Result<Zeroed> {
        let mut how = Zeroed::Firmly;
        for piece in self.outside_holes(range) {
            if !(self.able.zeroes && self.punch(piece.clone())?) {
                let discarded = self.trim(&piece)?;
                for part in pieces(piece, ZEROES) {
                    if discarded {
                        how = Zeroed::Loosely;
                        self.zero_rest(&part)?;
                    } else {
                        self.write(part.start, &AlignedBuf::zeroed(index(part.end - part.start)))?;
                    }
                    progress();
                }
            }
            progress();
        }
        Ok(how)
    }

    /// Writes zeroes over the blocks of a range that are not zero. A thin volume discards only
    /// whole chunks, and a write to any other block would allocate one.
    fn zero_rest(&self, range: &Range<u64>) -> io::Result<()> {
        let bytes = self.read(range.start, index(range.end - range.start))?;
        let zero: Vec<bool> = bytes.chunks(PAGE).map(is_zero).collect();
        let mut at = range.start;
        for run in zero.chunk_by(|a, b| a == b) {
            if !run[0] {
                self.write(at, &AlignedBuf::zeroed(run.len() * PAGE))?;
            }
            at += number(run.len() * PAGE);
        }
        Ok(())
    }

    /// Frees the space of a range if the disk can. It never writes, so the range may hold anything
    /// afterwards unless it is zeroed [`Zeroed::Firmly`].
    pub(crate) fn discard(&self, range: Range<u64>, progress: Progress<'_>) -> io::Result<Zeroed> {
        let mut how = Zeroed::Firmly;
        for piece in pieces(range, DISCARD_STEP) {
            if !(self.zeroes_cheaply() && self.punch(piece.clone())?) {
                self.trim(&piece)?;
                how = Zeroed::Loosely;
            }
            progress();
        }
        Ok(how)
    }

    /// Makes this disk act like one that lacks some abilities.
    #[cfg(test)]
    pub(crate) const fn limited(mut self, zeroes: bool, discards: bool) -> Self {
        self.able = Abilities { zeroes, discards };
        self
    }
}
