//! Pins: a few recently written blocks whose content is certain, even in hot extents.
//!
//! A pin is stored after its block was flushed, and removed durably before its block is written
//! again. So a disk that does not hold what a pin says has gone back in time, or is another disk.
//!
//! Stored form, 4096 bytes: magic `CRMPINS1`, crc32c of bytes 12.., count u32, identity of the disk
//! u64, and for each pin its block u64, checksum u32 and previous checksum u32 (0 = not known).

use crate::bitmap::{PAGE, index, number};
use crate::checksums::Record;
use std::collections::VecDeque;
use std::ops::Range;

const MAGIC: &[u8; 8] = b"CRMPINS1";
/// Number of pins that are kept.
const MOST: usize = 64;
/// Number of pins that are added at once. Each costs a sync when its block is written again.
const FRESH: usize = 16;
/// Number of pins that are taken from one write.
const OF_A_WRITE: usize = 3;

/// A block with its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pin {
    /// Number of the block.
    pub block: u64,
    /// Its checksum.
    pub sum: u32,
    /// Its checksum before the last write, if that is known.
    pub previous: Option<u32>,
}

/// The pins of a replica, from the write of a block until they are stored.
#[derive(Debug, Default)]
pub struct Pins {
    /// Blocks that were written since the last choice, oldest first.
    recent: VecDeque<Pin>,
    /// Blocks that wait for a flush.
    chosen: Vec<Pin>,
    /// What is to be stored, newest first.
    wanted: Vec<Pin>,
    /// Every block that the stored form may name.
    stored: Vec<u64>,
}

impl Pins {
    /// Reads the stored form; `None` = it is damaged or belongs to another `disk`.
    #[must_use]
    pub fn decode(bytes: &[u8], disk: u64) -> Option<Self> {
        let (magic, rest) = bytes.split_first_chunk::<8>()?;
        let (crc, rest) = rest.split_first_chunk()?;
        let valid = magic == MAGIC && u32::from_le_bytes(*crc) == crc32c::crc32c(rest);
        let (count, rest) = rest.split_first_chunk()?;
        let (id, rest) = rest.split_first_chunk()?;
        let pin = |raw: &[u8]| {
            let (block, raw) = raw.split_first_chunk()?;
            let (sum, raw) = raw.split_first_chunk()?;
            let previous = Some(u32::from_le_bytes(*raw.first_chunk()?)).filter(|sum| *sum != 0);
            Some(Pin { block: u64::from_le_bytes(*block), sum: u32::from_le_bytes(*sum), previous })
        };
        let count = index(u64::from(u32::from_le_bytes(*count))).min(MOST);
        let wanted: Vec<Pin> = rest.chunks(16).take(count).map(pin).collect::<Option<_>>()?;
        let mut pins = Self { wanted, ..Self::default() };
        pins.stored = pins.blocks();
        (valid && u64::from_le_bytes(*id) == disk).then_some(pins)
    }

    /// Returns the pins.
    #[must_use]
    pub fn all(&self) -> &[Pin] {
        &self.wanted
    }

    fn blocks(&self) -> Vec<u64> {
        self.wanted.iter().map(|pin| pin.block).collect()
    }

    /// Gives up the pins of blocks that are about to be changed. Returns whether the pins must be
    /// stored before that.
    pub fn release(&mut self, blocks: &Range<u64>) -> bool {
        let elsewhere = |pin: &Pin| !blocks.contains(&pin.block);
        self.recent.retain(elsewhere);
        self.chosen.retain(elsewhere);
        self.wanted.retain(elsewhere);
        self.stored.iter().any(|block| blocks.contains(block))
    }

    /// Notes a write from block `first` on that has ended, with the records before and after it.
    pub fn wrote(&mut self, first: u64, before: &[Record], after: &[Record]) {
        for at in (0..after.len()).step_by(after.len().div_ceil(OF_A_WRITE).max(1)) {
            let previous = before.get(at).and_then(|record| record.sum());
            // Zeroes do not tell this disk from a blank one.
            if let Record::Certain(sum) = after[at]
                && after[at].has_data()
                && previous != Some(sum)
            {
                self.recent.push_back(Pin { block: first + number(at), sum, previous });
            }
        }
        self.recent.drain(..self.recent.len().saturating_sub(MOST));
    }

    /// Chooses new pins. Returns whether there are any: then the disk must be flushed before
    /// [`Self::flushed`].
    pub fn choose(&mut self) -> bool {
        let step = self.recent.len().div_ceil(FRESH).max(1);
        self.chosen = self.recent.drain(..).rev().step_by(step).collect();
        !self.chosen.is_empty()
    }

    /// Notes that the chosen blocks are durable.
    pub fn flushed(&mut self) {
        self.wanted.splice(..0, self.chosen.drain(..));
        self.wanted.truncate(MOST);
    }

    /// Notes that a flush has failed: what was written since the last one may be lost.
    pub fn flush_failed(&mut self) {
        self.recent.clear();
        self.chosen.clear();
    }

    /// Returns the stored form, and the blocks for [`Self::stored`]. Only one thread at a time may
    /// be between these two calls.
    pub fn encode(&mut self, disk: u64) -> (Vec<u8>, Vec<u64>) {
        let blocks = self.blocks();
        self.stored.retain(|block| !blocks.contains(block));
        self.stored.extend(&blocks);
        let mut body = u32::try_from(blocks.len()).unwrap_or(0).to_le_bytes().to_vec();
        body.extend(disk.to_le_bytes());
        for pin in &self.wanted {
            body.extend(pin.block.to_le_bytes());
            body.extend(pin.sum.to_le_bytes());
            body.extend(pin.previous.unwrap_or(0).to_le_bytes());
        }
        body.resize(PAGE - 12, 0);
        ([&MAGIC[..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat(), blocks)
    }

    /// Notes that the form that names these blocks is durable.
    pub fn stored(&mut self, blocks: Vec<u64>) {
        self.stored = blocks;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        /// Writes fall between all steps of storing. A crash may follow each of them.
        #[test]
        fn a_stored_pin_is_always_right(
            steps in proptest::collection::vec(proptest::option::of(0..90_u64), 0..600),
        ) {
            let (mut pins, mut phase) = (Pins::default(), 0);
            let (mut written, mut durable) = (BTreeMap::new(), BTreeMap::new());
            let mut file = pins.encode(5).0;
            let mut pending = None;
            for (sum, step) in (1..).zip(steps) {
                if let Some(block) = step {
                    if pins.release(&(block..block + 1)) {
                        let blocks;
                        (file, blocks) = pins.encode(5);
                        pins.stored(blocks);
                        pending = None;
                    }
                    written.insert(block, sum);
                    durable.remove(&block);
                    pins.wrote(block, &[], &[Record::Certain(sum)]);
                } else {
                    phase += 1;
                    match phase % 3 {
                        1 if pins.choose() => durable = written.clone(),
                        2 => {
                            pins.flushed();
                            pending = Some(pins.encode(5));
                        }
                        _ => if let Some((bytes, blocks)) = pending.take() {
                            file = bytes;
                            pins.stored(blocks);
                        },
                    }
                }
                for bytes in pending.iter().map(|(bytes, _)| bytes).chain([&file]) {
                    for pin in Pins::decode(bytes, 5).unwrap().all() {
                        prop_assert_eq!(durable.get(&pin.block), Some(&pin.sum));
                    }
                }
            }
        }
    }

    #[test]
    fn pins_come_back_only_whole_and_for_their_disk() {
        let mut pins = Pins::default();
        pins.wrote(8, &[Record::Hint(3)], &[Record::Certain(4)]);
        assert!(pins.choose());
        pins.flushed();
        let (mut bytes, _) = pins.encode(5);
        let pin = Pin { block: 8, sum: 4, previous: Some(3) };
        assert_eq!(Pins::decode(&bytes, 5).unwrap().all(), [pin]);
        assert!(Pins::decode(&bytes, 6).is_none());
        bytes[30] ^= 1;
        assert!(Pins::decode(&bytes, 5).is_none() && Pins::decode(&[], 5).is_none());
    }
}
