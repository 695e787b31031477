//! A run of bytes for metadata or checksums: a file of its own, or a part of the data disk.

use crate::disk::{Disk, Progress, hole_in};
use crm_replica::Config;
use crm_replica::bitmap::{BLOCK, index, number};
use crm_replica::checksums::is_zero;
use crm_replica::meta::{self, MetaError, Piece, Source, Stored};
use rustix::fs::FallocateFlags;
use std::borrow::Cow;
use std::cell::Cell;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// Up to this many bytes are cleared by reading and writing them.
const SHORT: u64 = 1 << 20;

/// A run of bytes. Only one thread at a time may write to it.
#[derive(Debug)]
pub(crate) enum Region {
    File(File),
    /// The range is whole blocks.
    Disk(Arc<Disk>, Range<u64>),
}

/// Returns where `len` bytes at `at` of a part of the disk lie on it.
fn inside(part: &Range<u64>, at: u64, len: u64) -> io::Result<Range<u64>> {
    let range = part.start + at..part.start + at + len;
    let outside = || io::Error::other("the metadata does not fit into its area");
    (range.end <= part.end).then_some(range).ok_or_else(outside)
}

impl Region {
    fn length(&self) -> io::Result<u64> {
        match self {
            Self::File(file) => Ok(file.metadata()?.len()),
            Self::Disk(_, part) => Ok(part.end - part.start),
        }
    }

    /// Reads `len` bytes, or fewer if the region ends before.
    pub(crate) fn read(&self, at: u64, len: usize) -> io::Result<Vec<u8>> {
        let len = len.min(index(self.length()?.saturating_sub(at)));
        match self {
            Self::File(file) => {
                let mut bytes = vec![0; len];
                file.read_exact_at(&mut bytes, at)?;
                Ok(bytes)
            }
            Self::Disk(disk, part) => Ok(disk.read(part.start + at, len)?.to_vec()),
        }
    }

    pub(crate) fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::File(file) => file.write_all_at(bytes, at),
            Self::Disk(disk, part) => {
                disk.write(inside(part, at, number(bytes.len()))?.start, bytes)
            }
        }
    }

    /// Writes pieces and makes them durable.
    pub(crate) fn store(&self, pieces: &[Piece], progress: Progress<'_>) -> io::Result<()> {
        for (at, bytes) in pieces {
            self.write(*at, bytes)?;
            progress();
        }
        if pieces.is_empty() { Ok(()) } else { self.sync().inspect(|()| progress()) }
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        match self {
            Self::File(file) => file.sync_data(),
            Self::Disk(disk, _) => disk.flush(),
        }
    }

    /// Returns how many bytes at the start of a range are known to be zero without reading them.
    pub(crate) fn hole(&self, range: &Range<u64>) -> u64 {
        match self {
            Self::File(file) => hole_in(file, range),
            Self::Disk(disk, part) => {
                inside(part, range.start, range.end - range.start).map_or(0, |at| disk.hole(&at))
            }
        }
    }

    /// Returns whether that is the whole range.
    pub(crate) fn is_hole(&self, range: &Range<u64>) -> bool {
        self.hole(range) == range.end - range.start
    }

    /// Makes a range zero. It takes no new space, and a file keeps what it has reserved.
    pub(crate) fn clear(&self, range: Range<u64>, progress: Progress<'_>) -> io::Result<()> {
        let range = range.start..range.end.min(self.length()?);
        if range.is_empty() || self.is_hole(&range) {
            return Ok(());
        }
        let whole = range.start.next_multiple_of(BLOCK)..range.end / BLOCK * BLOCK;
        if range.end - range.start > SHORT && self.zero(&whole, progress)? {
            self.clear(range.start..whole.start, progress)?;
            return self.clear(whole.end..range.end, progress);
        }
        for at in range.clone().step_by(index(SHORT)) {
            let mut bytes = self.read(at, index(SHORT.min(range.end - at)))?;
            if !is_zero(&bytes) {
                bytes.fill(0);
                self.write(at, &bytes)?;
            }
            progress();
        }
        Ok(())
    }

    /// Zeroes whole blocks at once. Returns false if that is not possible.
    fn zero(&self, range: &Range<u64>, progress: Progress<'_>) -> io::Result<bool> {
        let len = range.end - range.start;
        match self {
            Self::File(file) => {
                let flags = FallocateFlags::ZERO_RANGE | FallocateFlags::KEEP_SIZE;
                Ok(rustix::fs::fallocate(file, flags, range.start, len).is_ok())
            }
            Self::Disk(disk, part) if disk.zeroes_cheaply() => {
                disk.zero(inside(part, range.start, len)?, progress).map(|_| true)
            }
            Self::Disk(..) => Ok(false),
        }
    }

    /// Reads the metadata that this region holds.
    pub(crate) fn metadata(&self, config: &Config) -> io::Result<Result<Stored, MetaError>> {
        let reader = Reader { region: self, error: Cell::new(None) };
        let stored = meta::read(config, &reader);
        reader.error.take().map_or(Ok(stored), Err)
    }
}

/// Keeps the error of a read that the parser asked for.
struct Reader<'a> {
    region: &'a Region,
    error: Cell<Option<io::Error>>,
}

impl Source for Reader<'_> {
    fn part(&self, at: u64, len: usize) -> Cow<'_, [u8]> {
        Cow::Owned(self.region.read(at, len).unwrap_or_else(|error| {
            self.error.set(Some(error));
            Vec::new()
        }))
    }
}
