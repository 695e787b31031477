//! The area at the end of a data disk that holds the metadata and the checksums of a replica.
//!
//! | offset | length | what |
//! |---|---|---|
//! | 0 | `room` | the volume, and space to grow |
//! | `room` | 4096 | a stamp (ADR-0051), or the label of a replica with metadata in files |
//! | `room` + 4096 | | metadata ([`crate::meta`]), laid out for `room` bytes and 8 replicas |
//! | before the labels | | checksums ([`crate::checksums`]) for `room` bytes |
//! | `end` - 36864 | 2 × 16384 | two copies of the [`Label`] |
//! | `end` - 4096 | 4096 | a pointer to the end of the area in use |
//!
//! A disk that was enlarged has another pointer in its last block. When a replica is deleted, the
//! labels become zeroes, and the block of the pointer tells whose area it was ([`Area::release`]).

use crate::bitmap::{BLOCK, PAGE, index, number};
use crate::checksums;
use crate::meta::Piece;
use std::num::NonZeroU64;
use std::ops::Range;

const LABEL_MAGIC: &[u8; 8] = b"CRMAREA1";
const POINTER_MAGIC: &[u8; 8] = b"CRMPOINT";
const RELEASED_MAGIC: &[u8; 8] = b"CRMFREED";
/// Length of one copy of the label.
const LABEL: usize = 16384;
/// Length of the label before the definition.
const HEADER: usize = 48;
/// Length of both labels and the pointer.
const TRAILER: u64 = 2 * LABEL as u64 + BLOCK;
/// Number of pointers that are followed. More than two arise only from interrupted moves.
const HOPS: usize = 8;

/// The place of an area on its disk. Both numbers are multiples of 4096.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Area {
    /// Where it begins: the largest size that the volume can have without moving it.
    pub room: u64,
    /// Where it ends.
    pub end: u64,
}

/// Says where an area is and whose it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label {
    /// Counts the changes of the label. The copy with the higher number counts.
    pub seq: u64,
    /// The area.
    pub area: Area,
    /// Salt of the checksums.
    pub salt: u32,
    /// Describes the replica.
    pub definition: Vec<u8>,
}

impl Area {
    /// Returns the bytes of the metadata.
    #[must_use]
    pub fn meta(self) -> Range<u64> {
        self.room + BLOCK..self.sums().start
    }

    /// Returns the bytes of the checksums.
    #[must_use]
    pub fn sums(self) -> Range<u64> {
        let end = self.trailer().start;
        end.saturating_sub(checksums::length(self.room).next_multiple_of(BLOCK))..end
    }

    /// Returns the bytes of the labels and the pointer.
    #[must_use]
    pub const fn trailer(self) -> Range<u64> {
        self.end.saturating_sub(TRAILER)..self.end
    }

    /// Returns the write that makes the last block before `end` point to this area.
    #[must_use]
    pub fn pointer(self, end: u64) -> Piece {
        let mut bytes = vec![0; PAGE];
        bytes[16..24].copy_from_slice(&self.end.to_le_bytes());
        seal(&mut bytes, *POINTER_MAGIC);
        (end - BLOCK, bytes)
    }

    /// Returns the write after which this area is not found any more. It leaves the number of its
    /// `owner`, if that is given, for [`released_by`].
    #[must_use]
    pub fn release(self, owner: Option<NonZeroU64>) -> Piece {
        let mut bytes = vec![0; index(TRAILER)];
        if let Some(owner) = owner {
            let last = &mut bytes[2 * LABEL..];
            last[16..24].copy_from_slice(&owner.get().to_le_bytes());
            seal(last, *RELEASED_MAGIC);
        }
        (self.trailer().start, bytes)
    }
}

/// Returns the owner that [`Area::release`] has left in the last block of a disk. Each later area
/// overwrites it.
#[must_use]
pub fn released_by(last_block: &[u8]) -> Option<NonZeroU64> {
    let owner = field(last_block, 16).filter(|_| sealed(last_block, *RELEASED_MAGIC));
    NonZeroU64::new(u64::from_le_bytes(owner?))
}

pub(crate) fn seal(bytes: &mut [u8], magic: [u8; 8]) {
    let crc = crc32c::crc32c(&bytes[12..]);
    bytes[..8].copy_from_slice(&magic);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
}

pub(crate) fn sealed(bytes: &[u8], magic: [u8; 8]) -> bool {
    bytes.len() >= HEADER
        && bytes[..8] == magic
        && bytes[8..12] == crc32c::crc32c(&bytes[12..]).to_le_bytes()
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

impl Label {
    /// Returns the writes of both copies. The first must be durable before the second begins.
    /// `None` = the definition is too long.
    #[must_use]
    pub fn pieces(&self) -> Option<[Piece; 2]> {
        let mut bytes = vec![0; LABEL];
        let len = self.definition.len();
        bytes.get_mut(HEADER..HEADER + len)?.copy_from_slice(&self.definition);
        bytes[12..16].copy_from_slice(&u32::try_from(len).ok()?.to_le_bytes());
        for (at, value) in [(16, self.seq), (24, self.area.room), (32, self.area.end)] {
            bytes[at..at + 8].copy_from_slice(&value.to_le_bytes());
        }
        bytes[40..44].copy_from_slice(&self.salt.to_le_bytes());
        seal(&mut bytes, *LABEL_MAGIC);
        let first = self.area.trailer().start;
        Some([(first, bytes.clone()), (first + number(LABEL), bytes)])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        if !sealed(bytes, *LABEL_MAGIC) {
            return None;
        }
        let long = |at| field(bytes, at).map(u64::from_le_bytes);
        let len = index(u64::from(u32::from_le_bytes(field(bytes, 12)?)));
        let area = Area { room: long(24)?, end: long(32)? };
        let fits = area.room < area.trailer().start && !area.meta().is_empty();
        let definition = bytes.get(HEADER..HEADER + len)?.to_vec();
        let salt = u32::from_le_bytes(field(bytes, 40)?);
        fits.then_some(Self { seq: long(16)?, area, salt, definition })
    }
}

/// Finds the area of a disk of `length` bytes. `last_end` is where it ended when it was last used,
/// if that is known: the disk may have been enlarged since. `read` reads from the disk.
///
/// # Errors
/// Those of `read`.
pub fn find<E>(
    length: u64,
    last_end: Option<u64>,
    mut read: impl FnMut(Range<u64>) -> Result<Vec<u8>, E>,
) -> Result<Option<Label>, E> {
    let possible = |end: &u64| (TRAILER..=length).contains(end) && end.is_multiple_of(BLOCK);
    for mut end in [Some(length / BLOCK * BLOCK), last_end].into_iter().flatten().filter(possible) {
        for _ in 0..HOPS {
            let trailer = read(end - TRAILER..end)?;
            let (labels, pointer) = trailer.split_at(trailer.len().min(2 * LABEL));
            let to = field(pointer, 16).filter(|_| sealed(pointer, *POINTER_MAGIC));
            if let Some(to) = to.map(u64::from_le_bytes).filter(|to| *to != end && possible(to)) {
                end = to;
                continue;
            }
            let copies = labels.chunks(LABEL).filter_map(Label::decode);
            match copies.filter(|label| label.area.end == end).max_by_key(|label| label.seq) {
                Some(label) => return Ok(Some(label)),
                None => break,
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MIB: u64 = 1 << 20;

    fn label(end: u64) -> Label {
        Label { seq: 1, area: Area { room: end - MIB / 2, end }, salt: 7, definition: vec![1; 99] }
    }

    fn write(disk: &mut [u8], (at, bytes): &Piece) {
        disk[index(*at)..][..bytes.len()].copy_from_slice(bytes);
    }

    fn create(disk: &mut [u8], label: &Label) {
        label.pieces().unwrap().iter().for_each(|piece| write(disk, piece));
        write(disk, &label.area.pointer(label.area.end));
    }

    fn found(disk: &[u8], last_end: Option<u64>) -> Option<Label> {
        let read = |at: Range<u64>| Ok::<_, ()>(disk[index(at.start)..index(at.end)].to_vec());
        find(number(disk.len()), last_end, read).unwrap()
    }

    #[test]
    fn an_area_is_found_after_the_disk_has_grown_and_after_it_has_moved() {
        let mut disk = vec![0; index(MIB) + 512];
        assert_eq!(found(&disk, Some(9 * MIB)), None);
        let (old, new) = (label(MIB), label(2 * MIB));
        create(&mut disk, &old);
        assert_eq!(found(&disk, None).as_ref(), Some(&old));
        disk.resize(index(2 * MIB), 0);
        assert_eq!((found(&disk, None), found(&disk, Some(MIB))), (None, Some(old.clone())));
        write(&mut disk, &old.area.pointer(2 * MIB));
        new.pieces().unwrap().iter().for_each(|piece| write(&mut disk, piece));
        assert_eq!(found(&disk, None), Some(old), "the pointer is the switch");
        write(&mut disk, &new.area.pointer(2 * MIB));
        write(&mut disk, &new.area.pointer(MIB));
        disk.resize(index(3 * MIB), 0);
        assert_eq!(found(&disk, Some(MIB)), Some(new));
    }

    #[test]
    fn a_released_area_tells_whose_it_was_until_the_disk_is_used_again() {
        let mut disk = vec![0; index(MIB)];
        let seen = |disk: &[u8]| (found(disk, None), released_by(&disk[index(MIB - BLOCK)..]));
        for owner in [NonZeroU64::new(5), None, NonZeroU64::new(6)] {
            create(&mut disk, &label(MIB));
            assert_eq!(seen(&disk), (Some(label(MIB)), None));
            write(&mut disk, &label(MIB).area.release(owner));
            assert_eq!(seen(&disk), (None, owner));
        }
    }

    #[test]
    fn a_definition_that_does_not_fit_is_refused() {
        assert_eq!(Label { definition: vec![1; LABEL], ..label(MIB) }.pieces(), None);
    }

    proptest! {
        #[test]
        fn one_damaged_byte_does_not_hide_an_area(back in 1..=TRAILER) {
            let mut disk = vec![0; index(MIB)];
            create(&mut disk, &label(MIB));
            disk[index(MIB - back)] ^= 1;
            prop_assert_eq!(found(&disk, None), Some(label(MIB)));
        }
    }
}
