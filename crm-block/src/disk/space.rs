//! Zeroing, discards and holes: what takes or frees space on a disk. All ranges are whole blocks.

use super::{Disk, Progress, Zeroed, hole_in, sys};
use crate::aligned::AlignedBuf;
use crm_replica::bitmap::{BLOCK, PAGE, index, number};
use crm_replica::checksums::is_zero;
use nix::errno::Errno;
use rustix::fs::FallocateFlags;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;

/// Bytes that a block device zeroes in one request.
const STEP: u64 = 32 << 20;
/// Bytes that it discards in one request. ext4 trims this much at a time.
const DISCARD_STEP: u64 = 128 << 20;
/// Bytes of zeroes that are written or read in one request.
const ZEROES: u64 = 1 << 20;

fn pieces(range: Range<u64>, step: u64) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range.step_by(index(step)).map(move |at| at..end.min(at.saturating_add(step)))
}

impl Disk {
    /// Returns whether the disk makes a large range zero at once. A disk that cannot also discard
    /// has to write the zeroes itself.
    pub(crate) fn zeroes_cheaply(&self) -> bool {
        self.able.zeroes && self.able.discards || self.chunk.load(Ordering::Relaxed) > 0
    }

    /// Makes a range of a device in a thin pool zero: it discards whole chunks, and clears the
    /// rest. So the snapshots of all replicas are equal there, too. Returns false for any other
    /// disk.
    fn unmap(&self, range: &Range<u64>, progress: Progress<'_>) -> io::Result<bool> {
        let chunk = self.chunk.load(Ordering::Relaxed);
        if chunk == 0 {
            return Ok(false);
        }
        let from = range.start.next_multiple_of(chunk).min(range.end);
        let to = (range.end / chunk * chunk).max(from);
        for piece in pieces(from..to, DISCARD_STEP.next_multiple_of(chunk)) {
            if !self.trim(&piece)? {
                return Ok(false);
            }
            progress();
        }
        for part in [range.start..from, to..range.end].into_iter().flat_map(|e| pieces(e, ZEROES)) {
            self.zero_rest(&part)?;
            progress();
        }
        Ok(true)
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
    pub(super) fn punch(&self, range: Range<u64>) -> io::Result<bool> {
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
        if self.unmap(&range, progress)? {
            return Ok(how);
        }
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

    /// Frees the space of a range if the disk can. Outside of thin pools it never writes, so the
    /// range may hold anything afterwards unless it is zeroed [`Zeroed::Firmly`].
    pub(crate) fn discard(&self, range: Range<u64>, progress: Progress<'_>) -> io::Result<Zeroed> {
        let mut how = Zeroed::Firmly;
        if self.unmap(&range, progress)? {
            return Ok(how);
        }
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
        self.able = super::Abilities { zeroes, discards };
        self
    }
}
