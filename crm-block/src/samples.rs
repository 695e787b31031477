//! Tells a disk from others by some of the blocks that it had before its volume wrote to it.

use crate::disk::Disk;
use crm_replica::bitmap::{BLOCK, PAGE};
use crm_replica::checksums::{self, ZERO};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// So many blocks are taken from the start, where signatures are, and so many from all over.
const COUNT: u64 = 64;

/// Checksums by the number of their block. A block that cannot be read says nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Samples(BTreeMap<u64, u32>);

fn sum_of(disk: &Disk, block: u64) -> Option<u32> {
    disk.read(block * BLOCK, PAGE).ok().map(|bytes| checksums::sum(&bytes))
}

impl Samples {
    pub(crate) fn of(disk: &Disk, size: u64) -> Self {
        let blocks = size / BLOCK;
        let spread = (0..COUNT).map(|at| blocks * at / COUNT);
        let all = (0..COUNT.min(blocks)).chain(spread).chain(disk.used_blocks(size));
        Self(all.filter_map(|block| Some((block, sum_of(disk, block)?))).collect())
    }

    /// Tells for each sample that `counts` whether a disk has it. Zeroes on the disk say nothing:
    /// the volume may have written them, which need not leave another trace.
    fn compare(&self, disk: &Disk, counts: impl Fn(u64) -> bool) -> impl Iterator<Item = bool> {
        self.0.iter().filter(move |(block, _)| counts(**block)).filter_map(|(block, was)| {
            sum_of(disk, *block).filter(|is| *is != ZERO).map(|is| is == *was)
        })
    }

    /// Returns whether a disk has some of that data, and no other in these blocks.
    pub(crate) fn are_on(&self, disk: &Disk) -> bool {
        self.compare(disk, |_| true).min() == Some(true)
    }

    /// Returns whether most of that data differs on a disk, in the blocks that are `unwritten`.
    pub(crate) fn contradict(&self, disk: &Disk, unwritten: impl Fn(u64) -> bool) -> bool {
        let found = self.compare(disk, |block| self.0[&block] != ZERO && unwritten(block));
        let (same, wrong): (Vec<_>, Vec<_>) = found.partition(|is_same| *is_same);
        wrong.len() > same.len()
    }

    pub(crate) fn are_blank(&self) -> bool {
        self.0.values().all(|sum| *sum == ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeroes_neither_prove_nor_disprove_a_disk() {
        const SIZE: u64 = 1 << 40;
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(SIZE).unwrap();
        let disk = Disk::open(file.path()).unwrap();
        let write = |first, middle| {
            disk.write(0, &[first; PAGE]).unwrap();
            disk.write(SIZE / 2, &[middle; PAGE]).unwrap();
        };
        assert!(Samples::of(&disk, SIZE).are_blank());
        write(1, 2);
        let samples = Samples::of(&disk, SIZE);
        for (first, middle, is_on) in [(1, 2, true), (0, 2, true), (3, 2, false), (0, 0, false)] {
            write(first, middle);
            assert_eq!(samples.are_on(&disk), is_on, "{first}, {middle}");
        }
    }
}
