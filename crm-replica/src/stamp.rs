//! Says which stored checksums describe a disk that stood still: for a snapshot, or when its volume
//! was deleted (ADR-0051).
//!
//! A stamp stays on its disk when writes go on. So it names its occasion, and counts only for one
//! who knows that the disk is still as it was then.
//!
//! It fills one block. After its magic and CRC come numbers of 8 bytes from offset 16 on: the kind
//! of occasion, its number, the size, the room and end of the area, the salt, and then the start
//! and end of each run of unsure extents.

use crate::area::{Area, seal, sealed};
use crate::bitmap::PAGE;
use crate::meta::Piece;
use crate::ranges::Ranges;
use std::ops::Range;

const MAGIC: [u8; 8] = *b"CRMSTAMP";
/// Offset of the first number.
const NUMBERS: usize = 16;
/// Number of runs that fit into the block.
const RUNS: usize = 250;
/// How far behind its volume an area may begin. A pool rounds the size of a disk up.
const SLACK: u64 = 64 << 20;
/// Bytes that are searched at once.
const STEP: usize = 256 << 10;

/// When a disk stood still.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// For the snapshot with this id.
    Snapshot(u64),
    /// Its volume was deleted, and its data had this fingerprint.
    Deletion(u64),
}

impl Occasion {
    /// Returns whether the snapshot with this id was made then. Some consist of the disks that
    /// a volume has left, as after a rollback.
    #[must_use]
    pub const fn is_of(self, snapshot: u64, left_by_volume: bool) -> bool {
        match self {
            Self::Snapshot(id) => id == snapshot,
            Self::Deletion(_) => left_by_volume,
        }
    }
}

/// Leads to the checksums of a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamp {
    /// When it was made.
    pub occasion: Occasion,
    /// Size of the volume.
    pub size: u64,
    /// The area that has the checksums.
    pub area: Area,
    /// Their salt.
    pub salt: u32,
    /// The extents whose stored checksums may be wrong. All others are certain.
    pub unsure: Ranges<u32>,
}

/// Returns runs that cover these, and fit into the block. The shortest gaps are given up.
fn fitting(extents: &Ranges<u32>) -> Ranges<u32> {
    let runs = Vec::from_iter(extents.runs());
    let mut gaps = Vec::from_iter(runs.windows(2).map(|pair| pair[0].end..pair[1].start));
    gaps.sort_by_key(ExactSizeIterator::len);
    gaps.truncate(runs.len().saturating_sub(RUNS));
    runs.into_iter().chain(gaps).collect()
}

impl Stamp {
    /// Returns its place: the first block of the area, or behind a volume that has outgrown that
    /// while it was stopped.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.area.room.max(self.size)
    }

    /// Returns the write that stores it. More extents may be unsure then.
    #[must_use]
    pub fn piece(&self) -> Piece {
        let occasion = match self.occasion {
            Occasion::Snapshot(id) => [1, id],
            Occasion::Deletion(fingerprint) => [2, fingerprint],
        };
        let place = [self.size, self.area.room, self.area.end, self.salt.into()];
        let unsure = fitting(&self.unsure);
        let runs = unsure.runs().flat_map(|run| [run.start, run.end]).map(u64::from);
        let mut bytes = vec![0; NUMBERS];
        bytes.extend(occasion.into_iter().chain(place).chain(runs).flat_map(u64::to_le_bytes));
        bytes.resize(PAGE, 0);
        seal(&mut bytes, MAGIC);
        (self.offset(), bytes)
    }

    /// Returns the stamp in a block, if it has one.
    #[must_use]
    pub fn decode(block: &[u8]) -> Option<Self> {
        let words = sealed(block, MAGIC).then(|| block[NUMBERS..].as_chunks().0)?;
        let numbers = Vec::from_iter(words.iter().copied().map(u64::from_le_bytes));
        let (&[kind, number, size, room, end, salt], runs) = numbers.split_first_chunk()?;
        let occasion = match kind {
            1 => Occasion::Snapshot(number),
            2 => Occasion::Deletion(number),
            _ => return None,
        };
        let run = |&[start, end]: &[u64; 2]| Some(start.try_into().ok()?..end.try_into().ok()?);
        let runs = runs.as_chunks().0.iter().filter(|[start, end]| start < end);
        let unsure = runs.map(run).collect::<Option<_>>()?;
        Some(Self { occasion, size, area: Area { room, end }, salt: salt.try_into().ok()?, unsure })
    }

    /// Finds the stamp that `counts` on a disk of `length` bytes, whose volume had `size` bytes.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn find<E>(
        size: u64,
        length: u64,
        mut read: impl FnMut(Range<u64>) -> Result<Vec<u8>, E>,
        counts: impl Fn(Occasion) -> bool,
    ) -> Result<Option<Self>, E> {
        let end = length.min(size.saturating_add(SLACK));
        for start in (size..end).step_by(STEP) {
            let bytes = read(start..end.min(start + crate::bitmap::number(STEP)))?;
            for (at, block) in (start..).step_by(PAGE).zip(bytes.chunks_exact(PAGE)) {
                if let Some(stamp) = Self::decode(block)
                    && stamp.size == size
                    && stamp.offset() == at
                    && stamp.area.end <= length
                    && counts(stamp.occasion)
                {
                    return Ok(Some(stamp));
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bitmap::index;

    const AREA: Area = Area { room: 400 << 10, end: 1 << 20 };

    fn stamp(unsure: Ranges<u32>) -> Stamp {
        Stamp { occasion: Occasion::Snapshot(7), size: 8192, area: AREA, salt: 5, unsure }
    }

    fn found((at, block): &Piece, size: u64, wanted: Occasion) -> Option<Stamp> {
        let mut disk = vec![0; index(AREA.end)];
        disk[index(*at)..][..PAGE].copy_from_slice(block);
        let read = |at: Range<u64>| Ok::<_, ()>(disk[index(at.start)..index(at.end)].to_vec());
        Stamp::find(size, AREA.end, read, |occasion| occasion == wanted).unwrap()
    }

    #[test]
    fn a_stamp_counts_only_whole_in_its_place_and_for_its_occasion() {
        let stamp = stamp([0..2, 9..u32::MAX].into());
        let mut piece = stamp.piece();
        assert_eq!(found(&piece, 8192, stamp.occasion).as_ref(), Some(&stamp));
        assert_eq!(found(&piece, 8192, Occasion::Snapshot(8)), None);
        assert_eq!(found(&piece, 8192, Occasion::Deletion(7)), None);
        assert_eq!(found(&piece, 4096, stamp.occasion), None);
        assert_eq!(found(&(8192, piece.1.clone()), 8192, stamp.occasion), None);
        piece.1[72] ^= 1;
        assert_eq!(found(&piece, 8192, stamp.occasion), None);
    }

    #[test]
    fn no_unsure_extent_is_left_out_however_many_there_are() {
        for count in [249, 250, 251, 60_000] {
            let extents = || (2..count + 2).map(|n: u32| n * n);
            let stamp = stamp(extents().map(|extent| extent..extent + 1).collect());
            let unsure = found(&stamp.piece(), 8192, stamp.occasion).unwrap().unsure;
            assert!(extents().all(|extent| unsure.contains(extent)), "{count}");
            assert_eq!(unsure.runs().count(), RUNS.min(extents().count()));
        }
    }
}
