//! Checksums of the data disk: a crc32c for each block of 4 KiB.
//!
//! A checksum is *certain* or a *hint*. A block that differs from a certain checksum is damaged. A
//! hint may be older or newer than its block, so it can confirm a block but never condemn it.
//!
//! For each extent of 4 MiB the stored form has the checksums of its 1024 blocks (0 = not known),
//! and then a seal. An extent without a valid seal has no checksums. The stored checksums of an
//! extent are certain unless the replica stopped uncleanly with that extent in its activity log.
//! [`Cache`] decides what has to be stored, and when, for this to hold.

mod cache;
mod record;

pub use cache::{Batch, Cache, Ticket};
pub use record::{BlockId, Checked, Record, ZERO, is_zero, marked_by, sum};

use crate::activity::EXTENT;
use crate::bitmap::{PAGE, number};

/// Length of the stored checksums of one extent, with their seal.
pub const STORED: usize = PAGE + 4;
/// Returns the number of extents of a volume of `size` bytes.
#[must_use]
pub fn extents(size: u64) -> u32 {
    u32::try_from(size.div_ceil(EXTENT)).unwrap_or(u32::MAX)
}

/// Returns the offset of the stored checksums of an extent.
#[must_use]
pub fn place(extent: u32) -> u64 {
    u64::from(extent) * number(STORED)
}

/// Returns the length of the stored checksums of a volume of `size` bytes.
#[must_use]
pub fn length(size: u64) -> u64 {
    place(extents(size))
}

/// Returns the stored form of the checksums of an extent. Another `salt` makes it invalid, so all
/// checksums can be discarded at once.
#[must_use]
pub fn encode(sums: &[u32], salt: u32) -> Vec<u8> {
    let mut bytes: Vec<u8> = sums.iter().flat_map(|sum| sum.to_le_bytes()).collect();
    bytes.extend((sum(&bytes) ^ salt).to_le_bytes());
    bytes
}

/// Reads the checksums of an extent; `None` = it has none.
#[must_use]
pub fn decode(stored: &[u8], salt: u32) -> Option<Vec<u32>> {
    let (bytes, seal) = stored.split_at_checked(PAGE)?;
    let valid = !is_zero(bytes) && seal == (sum(bytes) ^ salt).to_le_bytes();
    valid.then(|| bytes.as_chunks().0.iter().map(|word| u32::from_le_bytes(*word)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: BlockId = BlockId { day0: 7, block: 9 };

    #[test]
    fn only_a_certain_checksum_condemns_a_block() {
        let (right, wrong) = (sum(&[1; PAGE]), sum(&[2; PAGE]));
        let check = |record: Record| record.check(ID, &mut [2; PAGE]);
        assert_eq!(check(Record::Unknown), Checked::Unknown(wrong));
        assert_eq!(check(Record::Hint(wrong)), Checked::Good(wrong));
        assert_eq!(check(Record::Hint(right)), Checked::Suspect { is: wrong, hint: right });
        let damaged = Checked::Damaged { is: Some(wrong), expected: Some(right) };
        assert_eq!(check(Record::Certain(right)), damaged);
    }

    #[test]
    fn a_discarded_block_reads_as_zeroes_also_around_a_written_sector() {
        assert_eq!(sum(&[0; PAGE]), ZERO);
        let mut bytes = [5; PAGE];
        assert_eq!(Record::Certain(ZERO).check(ID, &mut bytes), Checked::Good(ZERO));
        assert!(is_zero(&bytes));
        let mut bytes = [5; PAGE];
        let record = Record::Certain(ZERO).patch(ID, &mut bytes, 512, &[1; 512]);
        assert!(is_zero(&bytes[..512]) && bytes[512] == 1 && is_zero(&bytes[1024..]));
        assert_eq!(record, Record::of(&bytes));
    }

    #[test]
    fn data_that_has_the_checksum_of_zeroes_is_kept() {
        let mut bytes = [0; PAGE];
        bytes[..5].copy_from_slice(&[0xf1, 0x76, 0xec, 0x05, 0x01]); // the polynomial of the CRC
        assert_eq!((sum(&bytes), Record::of(&bytes)), (ZERO, Record::Unknown));
        assert_eq!(Record::Certain(ZERO).check(ID, &mut bytes), Checked::Good(ZERO));
        assert!(!is_zero(&bytes));
    }

    #[test]
    fn a_lost_mark_counts_only_in_its_own_block() {
        let mut mark = ID.lost_mark();
        let record = Record::of(&mark);
        assert_eq!(record.check(ID, &mut mark), Checked::Damaged { is: None, expected: None });
        assert_eq!(record.patch(ID, &mut mark, 0, &[1; 512]), record);
        assert_eq!(mark, ID.lost_mark());
        let elsewhere = BlockId { block: 10, ..ID };
        assert_eq!(record.check(elsewhere, &mut mark), Checked::Good(sum(&mark)));
    }

    #[test]
    fn the_mark_of_another_volume_counts_unless_it_was_written_as_data() {
        let mut mark = BlockId { day0: 8, ..ID }.lost_mark();
        assert_eq!(Record::Unknown.check(ID, &mut mark).sum(), None);
        assert_eq!(Record::of(&mark).check(ID, &mut mark), Checked::Good(sum(&mark)));
    }

    #[test]
    fn a_write_to_one_sector_does_not_hide_damage_in_another() {
        let (mut right, mut bytes) = ([3; PAGE], [3; PAGE]);
        bytes[4000] ^= 1;
        let record = Record::of(&right).patch(ID, &mut bytes, 0, &[4; 512]);
        right[..512].fill(4);
        assert_eq!(record, Record::of(&right));
    }

    #[test]
    fn another_salt_or_a_changed_byte_voids_stored_checksums() {
        let sums: Vec<u32> = (0..1024).collect();
        let mut stored = encode(&sums, 5);
        assert_eq!((decode(&stored, 5), decode(&stored, 6)), (Some(sums), None));
        stored[77] ^= 1;
        assert_eq!((decode(&stored, 5), decode(&stored[..9], 5)), (None, None));
    }
}
