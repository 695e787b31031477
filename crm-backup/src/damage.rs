//! Checks a snapshot against the checksums that its volume has left behind its data (ADR-0051).

use crm_replica::activity::{EXTENT, EXTENT_BLOCKS};
use crm_replica::bitmap::{BLOCK, PAGE, index, number};
use crm_replica::checksums::{self, STORED, ZERO};
use crm_replica::stamp::{Occasion, Stamp};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// The cause of a read that fails because a block differs from its checksum.
#[derive(Debug, thiserror::Error)]
#[error("the block at offset {0} is damaged")]
struct Damage(u64);

/// Returns whether a read has failed at a damaged block.
pub(crate) fn is_cause_of(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Damage>())
}

fn read(file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; index(range.end - range.start)];
    file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
}

/// Finds the stamp of a snapshot of `size` bytes.
pub(crate) fn stamp(
    mut file: &File,
    size: u64,
    snapshot: u64,
    left_by_volume: bool,
) -> io::Result<Option<Stamp>> {
    let length = file.seek(SeekFrom::End(0))?;
    let counts = |occasion: Occasion| occasion.is_of(snapshot, left_by_volume);
    Stamp::find(size, length, |range| read(file, range), counts)
}

/// Returns the checksums of an extent, if they are certain.
fn certain(file: &File, stamp: &Stamp, extent: u64) -> io::Result<Option<Vec<u32>>> {
    let start = stamp.area.sums().start + extent * number(STORED);
    let is_unsure = stamp.unsure.contains(u32::try_from(extent).map_err(io::Error::other)?);
    if is_unsure || extent * EXTENT >= stamp.area.room {
        return Ok(None);
    }
    Ok(checksums::decode(&read(file, start..start + number(STORED))?, stamp.salt))
}

/// Fails if a hole of the file should have data.
pub(crate) fn check_hole(file: &File, stamp: &Stamp, hole: &Range<u64>) -> io::Result<()> {
    let first = stamp.area.sums().start;
    let mut extent = hole.start / EXTENT;
    while extent * EXTENT < hole.end {
        let sums = certain(file, stamp, extent)?.unwrap_or_default();
        let mut blocks = (extent * EXTENT..).step_by(PAGE).zip(sums);
        if let Some((at, _)) =
            blocks.find(|(at, sum)| hole.contains(at) && ![0, ZERO].contains(sum))
        {
            return Err(io::Error::other(Damage(at)));
        }
        // The checksums of a large hole are mostly a hole too.
        let next = rustix::fs::SeekFrom::Data(first + (extent + 1) * number(STORED));
        extent = match rustix::fs::seek(file, next) {
            Err(rustix::io::Errno::NXIO) => break,
            found => (found? - first) / number(STORED),
        };
    }
    Ok(())
}

/// Fails if one of the blocks that were read at `offset` is damaged, or has the mark of a lost one.
/// One that is certain to be zero is made so, as the volume would do.
pub(crate) fn check(file: &File, stamp: &Stamp, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
    let mut blocks = Vec::from_iter((offset..).step_by(PAGE).zip(bytes.chunks_exact_mut(PAGE)));
    for some in blocks.chunk_by_mut(|a, b| a.0 / EXTENT == b.0 / EXTENT) {
        let sums = certain(file, stamp, some[0].0 / EXTENT)?;
        for (at, block) in some {
            match sums.as_ref().map_or(0, |sums| sums[index(*at / BLOCK % EXTENT_BLOCKS)]) {
                0 if checksums::marked_by(*at / BLOCK, block).is_none() => {}
                sum if sum == checksums::sum(block) => {}
                ZERO => block.fill(0),
                _ => return Err(io::Error::other(Damage(*at))),
            }
        }
    }
    Ok(())
}
