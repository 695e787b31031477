//! What is known about one block, and how its content is judged by that.

use crate::bitmap::PAGE;

/// Checksum of a block of zeroes.
pub const ZERO: u32 = 0x98f9_4189;

const LOST_MAGIC: &[u8; 16] = b"CRM LOST BLOCK 1";

/// What is known about the content of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Record {
    /// Nothing.
    Unknown,
    /// It had this checksum at some time around the last unclean stop.
    Hint(u32),
    /// It was last written with this checksum.
    Certain(u32),
}

impl Record {
    /// Returns the record for a block that is known to hold `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        match sum(bytes) {
            // With this record, damage to the block would read as zeroes.
            ZERO if !is_zero(bytes) => Self::Unknown,
            sum => Self::Certain(sum),
        }
    }

    /// Returns the checksum, certain or not.
    #[must_use]
    pub const fn sum(self) -> Option<u32> {
        match self {
            Self::Unknown => None,
            Self::Hint(sum) | Self::Certain(sum) => Some(sum),
        }
    }

    /// Returns whether the block is thought to hold something else than zeroes.
    #[must_use]
    pub fn has_data(self) -> bool {
        self.sum().is_some_and(|sum| sum != ZERO)
    }

    /// Judges what was read from a block. A block that is certain to be zero is made so in `bytes`,
    /// because a disk may return anything for a discarded block.
    pub fn check(self, id: BlockId, bytes: &mut [u8]) -> Checked {
        let is = sum(bytes);
        // A clone or a rollback inherits the marks of another volume. They have no checksum, unlike
        // the image of a replica that an application has stored.
        let day0 = marked_by(id.block, bytes);
        if day0.is_some_and(|day0| day0 == id.day0 || self.sum() != Some(is)) {
            // A checksum from before the mark describes data that is out of date.
            return Self::Unknown.unreadable();
        }
        let checked = self.judge(is);
        if checked == Checked::Good(ZERO) && is != ZERO {
            bytes.fill(0);
        }
        checked
    }

    /// Judges a block whose content has the checksum `is`.
    #[must_use]
    pub const fn judge(self, is: u32) -> Checked {
        match self {
            Self::Unknown => Checked::Unknown(is),
            Self::Hint(sum) | Self::Certain(sum) if sum == is => Checked::Good(is),
            Self::Hint(hint) => Checked::Suspect { is, hint },
            Self::Certain(ZERO) => Checked::Good(ZERO),
            Self::Certain(sum) => Checked::Damaged { is: Some(is), expected: Some(sum) },
        }
    }

    /// Judges a block that cannot be read.
    #[must_use]
    pub const fn unreadable(self) -> Checked {
        let expected = if let Self::Certain(sum) = self { Some(sum) } else { None };
        Checked::Damaged { is: None, expected }
    }

    /// Replaces the part of a block from `at` on in `bytes`, which were read from the disk. Returns
    /// the new record. A write to one sector does not make the others good: a damaged block stays
    /// damaged, and a lost one keeps its mark.
    #[must_use]
    pub fn patch(self, id: BlockId, bytes: &mut [u8], at: usize, part: &[u8]) -> Self {
        let checked = self.check(id, bytes);
        if matches!(checked, Checked::Damaged { is: None, .. }) {
            return self;
        }
        bytes[at..at + part.len()].copy_from_slice(part);
        // A CRC is linear, so this is the checksum of the right block with the same change.
        let moved = |is: u32, expected: u32| {
            Some(expected ^ is ^ sum(bytes)).filter(|sum| ![0, ZERO].contains(sum))
        };
        match checked {
            Checked::Good(_) | Checked::Unknown(_) => Self::of(bytes),
            Checked::Suspect { is, hint } => moved(is, hint).map_or(Self::Unknown, Self::Hint),
            Checked::Damaged { is, expected } => {
                let sum = is.zip(expected).and_then(|(is, expected)| moved(is, expected));
                sum.map_or(Self::Unknown, Self::Certain)
            }
        }
    }
}

/// Names a block among those of all volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockId {
    /// Day-0 generation of the volume.
    pub day0: u64,
    /// Number of the block.
    pub block: u64,
}

impl BlockId {
    /// Returns the content of a block that no replica can supply. It names its place, so a copy of
    /// it in another block is ordinary data.
    #[must_use]
    pub fn lost_mark(self) -> Vec<u8> {
        let mut bytes = LOST_MAGIC.to_vec();
        bytes.extend(self.day0.to_le_bytes());
        bytes.extend(self.block.to_le_bytes());
        bytes.resize(PAGE, 0);
        bytes
    }
}

/// Returns the day-0 generation of the volume that has marked a block as lost, if it has that mark.
#[must_use]
pub fn marked_by(block: u64, bytes: &[u8]) -> Option<u64> {
    let day0 = u64::from_le_bytes(*bytes.strip_prefix(LOST_MAGIC)?.first_chunk()?);
    (bytes == BlockId { day0, block }.lost_mark()).then_some(day0)
}

/// Computes the checksum of a block. It is never 0, which stands for an unknown checksum.
#[must_use]
pub fn sum(block: &[u8]) -> u32 {
    crc32c::crc32c(block).max(1)
}

/// Returns whether all bytes are zero.
#[must_use]
pub fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE).all(|part| part == &[0; PAGE][..part.len()])
}

/// A block of a disk, compared with its stored checksum. No checksum is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checked {
    /// It has this checksum, as a certain checksum or a hint says.
    Good(u32),
    /// It has this checksum, and none is stored.
    Unknown(u32),
    /// It differs from a hint. Either it was written after the hint was stored, or it is damaged.
    Suspect {
        /// Checksum of what the block holds.
        is: u32,
        /// The hint.
        hint: u32,
    },
    /// It differs from a certain checksum, cannot be read, or holds the mark of a lost block.
    Damaged {
        /// Checksum of what the block holds; `None` = it cannot be read, or holds the mark.
        is: Option<u32>,
        /// Its certain checksum. Never a hint, and never the checksum of the mark: the engine takes
        /// the block from any replica that matches this, even from one that has old data.
        expected: Option<u32>,
    },
}

impl Checked {
    /// Returns the checksum of what the block holds, if it holds data.
    #[must_use]
    pub fn sum(self) -> Option<u32> {
        match self {
            Self::Good(is) | Self::Unknown(is) | Self::Suspect { is, .. } => Some(is),
            Self::Damaged { is, .. } => is,
        }
    }
}
