//! Checks a snapshot against the checksums that its volume has left behind its data (ADR-0051).

use crm_replica::activity::{EXTENT, EXTENT_BLOCKS};
use crm_replica::bitmap::{BLOCK, PAGE, index, number};
use crm_replica::checksums::{self, Checked, Occasion, Record, STORED, Stamp};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// The cause of a read that fails because a block differs from its checksum.
#[derive(Debug, thiserror::Error)]
#[error("the block at offset {0} is damaged")]
pub(crate) struct Damage(u64);

fn read(file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; index(range.end - range.start)];
    file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
}

/// Finds the stamp of a snapshot of `size` bytes.
pub(crate) fn stamp(mut file: &File, size: u64, snapshot: u64) -> io::Result<Option<Stamp>> {
    let length = file.seek(SeekFrom::End(0))?;
    let counts = |occasion| Ok(occasion == Occasion::Snapshot(snapshot));
    Stamp::find(size, length, |range| read(file, range), counts)
}

/// Fails if one of the blocks that were read at `offset` is damaged.
pub(crate) fn check(file: &File, stamp: &Stamp, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let blocks = Vec::from_iter((offset..).step_by(PAGE).zip(bytes.chunks_exact(PAGE)));
    for some in blocks.chunk_by(|a, b| a.0 / EXTENT == b.0 / EXTENT) {
        let extent = u32::try_from(some[0].0 / EXTENT).map_err(io::Error::other)?;
        let start = stamp.area.sums().start + checksums::place(extent);
        let sums = checksums::decode(&read(file, start..start + number(STORED))?, stamp.salt);
        let Some(sums) = sums.filter(|_| !stamp.unsure.contains(extent)) else { continue };
        for &(at, block) in some {
            let record = match sums[index(at / BLOCK % EXTENT_BLOCKS)] {
                0 => Record::Unknown,
                sum => Record::Certain(sum),
            };
            if let Checked::Damaged { .. } = record.judge(checksums::sum(block)) {
                return Err(io::Error::other(Damage(at)));
            }
        }
    }
    Ok(())
}
