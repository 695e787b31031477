//! The metadata file of one replica: its identity, its generation, the hot extents, and what each
//! peer lacks.
//!
//! | offset | length | what |
//! |---|---|---|
//! | 0, 4096 | 4096 | superblock, slots A and B |
//! | 8192, 12288 | 4096 | activity log, slots A and B |
//! | 16384 | 4096 × pages, for each replica | bitmap of what that replica lacks, bit = 4 KiB |
//! | then | 4 × pages, for each replica | crc32c of each page of the bitmaps |
//! | then, aligned to 4096 | 4 × 4096 | second copies of the four slots |
//!
//! Writes alternate between slot A and slot B, and each goes to both copies of its slot. The newest
//! valid slot counts. A crash can damage only the slot that was being written, on which nothing
//! depended yet. A single damaged block on the disk never makes an older superblock or log valid
//! again, because the second copy still holds the newest one. A bitmap page that does not match its
//! checksum counts as full: its blocks are copied again.
//!
//! The checksums also summarise the bitmaps. A page whose checksum is that of an empty or a full
//! page is neither written nor read, so the time to attach hardly depends on the size.
//!
//! Numbers are little endian. Superblock:
//!
//! | offset | what |
//! |---|---|
//! | 0 | magic `CRMBLK01` |
//! | 8 | crc32c of bytes 12.. |
//! | 12 | version u32 |
//! | 16 | sequence number u64 |
//! | 24 | size u64 |
//! | 32 | day-0 generation u64 |
//! | 40 | current generation u64 |
//! | 48 | epoch u64 |
//! | 56 | flags u32, see below |
//! | 60 | index u8 |
//! | 61 | number of replicas u8 |
//! | 62 | source of the resync u8, 255 = none |
//! | 63 | mask of the peers that need everything u8 |
//! | 64 | bitmap generations u64 × 8 |
//! | 128 | history u64 × 32 |
//! | 384 | previous generation, while not all have stored the current one u64, 0 = none |
//! | 392 | generation of which an inconsistent replica has parts u64, 0 = none |
//! | 400 | mask of the peers that the in-sync record has left behind u8 |
//! | 401 | mask of the peers with which there is a split brain u8 |
//! | 402 | mask of the peers that were already behind at a promotion u8 |
//! | 408 | identity of the data disk u64, 0 = not given yet |
//! | 416 | last checkpoint u64 |
//! | 424 | last confirmed checkpoint u64 |
//! | 432 | start of the space that was added and is not equal yet u64, 0 = none |
//! | 448 | last confirmed checkpoint in which each replica took part u64 × 8 |
//! | 512 | identity of the unfinished full copy with each replica u64 × 8 |
//! | 576 | earlier generations, each with its last checkpoint (u64, u64) × 40 |
//! | 1216 | lost blocks: number plus 1, checksum of what it holds, right checksum (u64, u32, u32) × 128 |
//! | 3264 | number of blocks written without each replica u64 × 8 |
//!
//! Flags: 1 consistent, 2 was up to date, 4 primary, 8 clean, 16 the pages have checksums, 32 the
//! disk failed, 64 the fields from offset 416 on are in use.
//!
//! Activity log:
//!
//! | offset | what |
//! |---|---|
//! | 0 | magic `CRMALOG1`, or `CRMALOG2` if the shift is not 0 |
//! | 8 | crc32c of bytes 12.. |
//! | 12 | count u32 |
//! | 16 | sequence number u64 |
//! | 24 | zone u32 × count |
//! | 4088 | shift u8, 0 to 6: a zone has 2 to the power of this many extents |
//! | 4092 | mask of the replicas from which these extents do not differ after a crash u32 |
//!
//! Earlier builds wrote neither the checksums nor the second copies, and did not set flag 16. Their
//! files are read as they are, and completed when the volume is attached.

use crate::activity::{Image, MOST_HOT, WIDEST};
use crate::bitmap::{BLOCK, Bitmap, PAGE, PAGE_BLOCKS, index, number};
use crate::blocks::PageImage;
pub use crate::ids::MOST_REPLICAS;
use crate::ids::{Generation, ReplicaId};
use crate::lineage::{HISTORY, NEVER};
use crate::progress::{MOST_ENDS, Progress};
use crate::ranges::Ranges;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

const SLOT: usize = 4096;
const BITMAPS: u64 = 16384;
const SUPER_MAGIC: &[u8; 8] = b"CRMBLK01";
const LOG_MAGIC: &[u8; 8] = b"CRMALOG1";
/// Earlier builds must not take zones for extents.
const WIDE_LOG_MAGIC: &[u8; 8] = b"CRMALOG2";
const SHIFT_AT: usize = SLOT - 8;
const VERSION: u32 = 1;
const LOST_AT: usize = 576 + 16 * MOST_ENDS;
const ALONE_AT: usize = LOST_AT + 16 * MOST_LOST;
/// The superblock lists at most this many lost blocks.
pub const MOST_LOST: usize = 128;
/// Stands for no replica: no resync was in progress.
pub const NOBODY: ReplicaId = ReplicaId(255);

/// Bytes to write at an offset of the metadata file.
pub type Piece = (u64, Vec<u8>);

/// Stored metadata that can be read in parts.
pub trait Source {
    /// Returns `len` bytes at an offset, or fewer if the metadata ends there. What is missing
    /// counts as damaged. So a source whose read has failed must report that to its own caller, who
    /// must not use the result.
    fn part(&self, at: u64, len: usize) -> Cow<'_, [u8]>;
}

impl<T: AsRef<[u8]> + ?Sized> Source for T {
    fn part(&self, at: u64, len: usize) -> Cow<'_, [u8]> {
        let rest = self.as_ref().get(index(at)..).unwrap_or_default();
        Cow::Borrowed(&rest[..len.min(rest.len())])
    }
}

/// Why metadata cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// Both superblocks are damaged, or the file is something else.
    #[error("no valid superblock in the metadata file")]
    NoSuperblock,
    /// The file was written by a later version.
    #[error("metadata version {0} is not known")]
    Version(u32),
    /// The file belongs to another definition of the volume.
    #[error("metadata contradicts the definition: {0} differs")]
    Contradicts(&'static str),
}

/// Contents of the superblock.
#[expect(clippy::struct_excessive_bools, reason = "flags of the stored superblock")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Super {
    /// Sequence number of the write. The higher one marks the newer slot.
    pub seq: u64,
    /// Size of the volume in bytes.
    pub size: u64,
    /// Day-0 generation.
    pub day0: Generation,
    /// Generation of the data.
    pub current: Generation,
    /// Epoch of the newest in-sync record under which this replica continued without others.
    pub epoch: u64,
    /// Index of this replica.
    pub index: ReplicaId,
    /// The data is consistent, not a mix left by an unfinished resync.
    pub consistent: bool,
    /// The replica had every acknowledged write when the superblock was written.
    pub up_to_date: bool,
    /// The replica is primary, or was when it stopped.
    pub primary: bool,
    /// Detached cleanly: the bitmaps are exact.
    pub clean: bool,
    /// The replica that is the source of the resync here ([`NOBODY`] = none).
    pub sync_from: ReplicaId,
    /// For every replica: the generation since which this replica tracks what that one lacks, 0 =
    /// it lacks nothing.
    pub bitmap: Vec<Generation>,
    /// For every replica: whether it needs a full copy.
    pub full: Vec<bool>,
    /// Earlier generations, newest first.
    pub history: Vec<Generation>,
    /// The generation before `current`, until all replicas that take part have stored `current`. 0
    /// = they have.
    pub base: Generation,
    /// While inconsistent: the generation of which it has parts, 0 = none. Only a replica that
    /// knows this generation may resync it.
    pub goal: Generation,
    /// While primary: mask of the peers that the in-sync record does not name. This is not the same
    /// as [`Self::behind`]: a peer that is being resynced lacks something, and the record may name
    /// it.
    pub left: u8,
    /// Mask of the peers with which this replica has a split brain, or may have. They have not
    /// agreed since, and the control plane has not said that the data here counts. Earlier builds
    /// store 0.
    pub split: u8,
    /// Mask of the peers that were already behind at a promotion here, and still are. Earlier
    /// builds store 0.
    pub promoted_again: u8,
    /// The bitmap pages in the file have checksums.
    pub summed: bool,
    /// The data disk failed, and its data must not be used. Only earlier builds store this.
    pub lost: bool,
    /// Identity of the data disk. Each disk that this replica starts on gets a new one.
    pub disk: u64,
    /// A build that knows checkpoints has written the superblock.
    pub checkpoints: bool,
    /// How far the data has come.
    pub progress: Progress,
    /// For every replica: the identity of the unfinished full copy between it and this one, 0 =
    /// none. If both have the same, their bitmaps tell what is left to copy.
    pub copies: [u64; MOST_REPLICAS],
    /// The first blocks that no replica could supply. Earlier builds leave them out.
    pub lost_blocks: Vec<(u64, Loss)>,
    /// For every replica that is behind: at least this many blocks were written here without it.
    /// The bitmap gives only an upper bound, because a crash or a takeover marks whole extents.
    /// Earlier builds store 0.
    pub written_alone: [u64; MOST_REPLICAS],
}

/// What a disk has in place of a lost block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The mark. Both checksums are stored as 0.
    Marked,
    /// Other bytes. A crash may leave only a hint of their checksum, and they would pass for new.
    Damaged {
        /// The checksum of those bytes.
        is: u32,
        /// The checksum that the block should have.
        expected: u32,
    },
}

impl Super {
    /// Adds a generation to the history.
    pub fn remember(&mut self, generation: Generation) {
        if generation != NEVER && self.history.first() != Some(&generation) {
            self.history.retain(|g| *g != generation);
            self.history.insert(0, generation);
            self.history.truncate(HISTORY);
        }
    }

    /// Starts the next generation, and remembers where the present one has ended.
    pub fn begin_generation(&mut self, generation: Generation) {
        let old = std::mem::replace(&mut self.current, generation);
        self.remember(old);
        let known = |g: Generation| self.history.contains(&g) || self.bitmap.contains(&g);
        self.progress.end_generation(old, known);
    }

    /// Returns whether the replica is known to lack something.
    #[must_use]
    pub fn behind(&self, peer: usize) -> bool {
        self.bitmap.get(peer).is_some_and(|g| *g != NEVER)
            || self.full.get(peer).copied().unwrap_or(false)
    }

    /// Returns whether the in-sync record is known not to name the replica.
    #[must_use]
    pub fn left(&self, peer: usize) -> bool {
        self.left >> peer & 1 == 1
    }

    /// Returns the next write of the superblock. It has a new `seq` and goes to both copies of the
    /// other slot.
    pub fn next_write(&mut self, layout: Layout) -> Vec<Piece> {
        self.seq += 1;
        layout.both(self.seq % 2, self.encode())
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0; SLOT];
        bytes[..8].copy_from_slice(SUPER_MAGIC);
        let flags = u32::from(self.consistent)
            | u32::from(self.up_to_date) << 1
            | u32::from(self.primary) << 2
            | u32::from(self.clean) << 3
            | u32::from(self.summed) << 4
            | u32::from(self.lost) << 5
            | u32::from(self.checkpoints) << 6;
        put32(&mut bytes, 12, VERSION);
        for (at, value) in [
            (16, self.seq),
            (24, self.size),
            (32, self.day0.0),
            (40, self.current.0),
            (48, self.epoch),
        ] {
            put64(&mut bytes, at, value);
        }
        put32(&mut bytes, 56, flags);
        bytes[60] = self.index.0;
        bytes[61] = u8::try_from(self.bitmap.len()).unwrap_or(u8::MAX);
        bytes[62] = self.sync_from.0;
        for (bit, full) in self.full.iter().take(MOST_REPLICAS).enumerate() {
            bytes[63] |= u8::from(*full) << bit;
        }
        for (i, generation) in self.bitmap.iter().take(MOST_REPLICAS).enumerate() {
            put64(&mut bytes, 64 + 8 * i, generation.0);
        }
        for (i, generation) in self.history.iter().take(HISTORY).enumerate() {
            put64(&mut bytes, 128 + 8 * i, generation.0);
        }
        put64(&mut bytes, 384, self.base.0);
        put64(&mut bytes, 392, self.goal.0);
        bytes[400] = self.left;
        bytes[401] = self.split;
        bytes[402] = self.promoted_again;
        put64(&mut bytes, 408, self.disk);
        let Progress { checkpoint, confirmed, filled, floors, ends } = &self.progress;
        let unfilled = if *filled < self.size { *filled } else { 0 };
        let ends = ends.iter().take(MOST_ENDS).flat_map(|(generation, end)| [generation.0, *end]);
        let numbers = [*checkpoint, *confirmed, unfilled, 0].into_iter();
        for (i, value) in numbers.chain(*floors).chain(self.copies).chain(ends).enumerate() {
            put64(&mut bytes, 416 + 8 * i, value);
        }
        for (at, (block, loss)) in (LOST_AT..).step_by(16).zip(&self.lost_blocks).take(MOST_LOST) {
            put64(&mut bytes, at, block + 1);
            if let Loss::Damaged { is, expected } = *loss {
                put32(&mut bytes, at + 8, is);
                put32(&mut bytes, at + 12, expected);
            }
        }
        for (i, blocks) in self.written_alone.into_iter().enumerate() {
            put64(&mut bytes, ALONE_AT + 8 * i, blocks);
        }
        seal(&mut bytes);
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Self, MetaError> {
        if !sealed(bytes, SUPER_MAGIC) {
            return Err(MetaError::NoSuperblock);
        }
        let version = get32(bytes, 12);
        if version != VERSION {
            return Err(MetaError::Version(version));
        }
        let replicas = usize::from(bytes[61]);
        if replicas == 0 || replicas > MOST_REPLICAS || usize::from(bytes[60]) >= replicas {
            return Err(MetaError::NoSuperblock);
        }
        let flags = get32(bytes, 56);
        let generation = |at: usize| Generation(get64(bytes, at));
        let end = |i: usize| (generation(576 + 16 * i), get64(bytes, 584 + 16 * i));
        let lost = |at: usize| {
            let loss = match get32(bytes, at + 8) {
                0 => Loss::Marked,
                is => Loss::Damaged { is, expected: get32(bytes, at + 12) },
            };
            Some((get64(bytes, at).checked_sub(1)?, loss))
        };
        let progress = Progress {
            checkpoint: get64(bytes, 416),
            confirmed: get64(bytes, 424),
            filled: get64(bytes, if get64(bytes, 432) == 0 { 24 } else { 432 }),
            floors: std::array::from_fn(|i| get64(bytes, 448 + 8 * i)),
            ends: (0..MOST_ENDS).map(end).filter(|(generation, _)| *generation != NEVER).collect(),
        };
        Ok(Self {
            seq: get64(bytes, 16),
            size: get64(bytes, 24),
            day0: generation(32),
            current: generation(40),
            epoch: get64(bytes, 48),
            index: ReplicaId(bytes[60]),
            consistent: flags & 1 != 0,
            up_to_date: flags & 2 != 0,
            primary: flags & 4 != 0,
            clean: flags & 8 != 0,
            sync_from: ReplicaId(bytes[62]),
            bitmap: (0..replicas).map(|i| generation(64 + 8 * i)).collect(),
            full: (0..replicas).map(|i| bytes[63] >> i & 1 == 1).collect(),
            history: (0..HISTORY)
                .map(|i| generation(128 + 8 * i))
                .filter(|g| *g != NEVER)
                .collect(),
            base: generation(384),
            goal: generation(392),
            left: bytes[400],
            split: bytes[401],
            promoted_again: bytes[402],
            summed: flags & 16 != 0,
            lost: flags & 32 != 0,
            disk: get64(bytes, 408),
            checkpoints: flags & 64 != 0,
            progress,
            copies: std::array::from_fn(|i| get64(bytes, 512 + 8 * i)),
            lost_blocks: (LOST_AT..).step_by(16).take(MOST_LOST).map_while(lost).collect(),
            written_alone: std::array::from_fn(|i| get64(bytes, ALONE_AT + 8 * i)),
        })
    }
}

fn put32(bytes: &mut [u8], at: usize, value: u32) {
    bytes[at..at + 4].copy_from_slice(&value.to_le_bytes());
}

fn put64(bytes: &mut [u8], at: usize, value: u64) {
    bytes[at..at + 8].copy_from_slice(&value.to_le_bytes());
}

fn get32(bytes: &[u8], at: usize) -> u32 {
    let mut raw = [0; 4];
    raw.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(raw)
}

fn get64(bytes: &[u8], at: usize) -> u64 {
    let mut raw = [0; 8];
    raw.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(raw)
}

fn seal(bytes: &mut [u8]) {
    let crc = crc32c::crc32c(&bytes[12..]);
    put32(bytes, 8, crc);
}

fn sealed(bytes: &[u8], magic: &[u8; 8]) -> bool {
    bytes.len() == SLOT && &bytes[..8] == magic && get32(bytes, 8) == crc32c::crc32c(&bytes[12..])
}

/// Encodes a log whose zones are single extents.
#[must_use]
pub fn encode_log(layout: Layout, seq: u64, extents: &[u32], suspects: u32) -> Vec<Piece> {
    encode_zones(layout, seq, &Image { shift: 0, zones: extents.to_vec(), suspects })
}

const fn log_magic(shift: u8) -> &'static [u8; 8] {
    if shift == 0 { LOG_MAGIC } else { WIDE_LOG_MAGIC }
}

/// Encodes an activity log. `seq` picks the slot.
#[must_use]
pub fn encode_zones(layout: Layout, seq: u64, log: &Image) -> Vec<Piece> {
    let mut bytes = vec![0; SLOT];
    bytes[..8].copy_from_slice(log_magic(log.shift));
    let zones = &log.zones[..log.zones.len().min(MOST_HOT)];
    put32(&mut bytes, 12, u32::try_from(zones.len()).unwrap_or(0));
    put64(&mut bytes, 16, seq);
    for (i, zone) in zones.iter().enumerate() {
        put32(&mut bytes, 24 + 4 * i, *zone);
    }
    bytes[SHIFT_AT] = log.shift;
    put32(&mut bytes, SLOT - 4, !log.suspects);
    seal(&mut bytes);
    layout.both(2 + seq % 2, bytes)
}

/// Returns the extents that a piece stores as hot, when it stores the activity log.
#[must_use]
pub fn logged(piece: &Piece) -> Option<Ranges<u32>> {
    decode_log(&piece.1).map(|(_, image)| image.extents().collect())
}

/// Returns whether a piece stores a superblock.
#[must_use]
pub fn is_head(piece: &Piece) -> bool {
    sealed(&piece.1, SUPER_MAGIC)
}

/// Returns whether a piece stores a superblock that marks a clean stop.
#[must_use]
pub fn is_clean_head(piece: &Piece) -> bool {
    Super::decode(&piece.1).is_ok_and(|head| head.clean)
}

fn decode_log(bytes: &[u8]) -> Option<(u64, Image)> {
    let shift = *bytes.get(SHIFT_AT).filter(|shift| **shift <= WIDEST)?;
    let count = index(u64::from(get32(bytes, 12)));
    if !sealed(bytes, log_magic(shift)) || count > MOST_HOT {
        return None;
    }
    let zones = (0..count).map(|i| get32(bytes, 24 + 4 * i)).collect();
    Some((get64(bytes, 16), Image { shift, zones, suspects: !get32(bytes, SLOT - 4) }))
}

/// Returns the number of blocks of a volume.
#[must_use]
pub fn blocks(size: u64) -> u64 {
    size.div_ceil(BLOCK)
}

/// Returns the number of bitmap pages for one replica.
#[must_use]
pub fn pages(size: u64) -> u64 {
    blocks(size).div_ceil(PAGE_BLOCKS)
}

/// Positions in the metadata file of one volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    pages: u64,
    replicas: u64,
}

impl Layout {
    /// Returns the layout for a volume of `size` bytes.
    #[must_use]
    pub fn new(size: u64, replicas: usize) -> Self {
        Self { pages: pages(size), replicas: number(replicas) }
    }

    /// Returns the layout that stays the same while a volume grows to `room` bytes and gets more
    /// replicas.
    #[must_use]
    pub fn fixed(room: u64) -> Self {
        Self::new(room, MOST_REPLICAS)
    }

    /// Returns the layout for the volume of a replica.
    #[must_use]
    pub fn of(config: &crate::Config) -> Self {
        let fitted = || Self::new(config.size, usize::from(config.replicas));
        config.room.map_or_else(fitted, Self::fixed)
    }

    fn nth(self, replica: usize, page: u64) -> u64 {
        number(replica) * self.pages + page
    }

    fn page(self, replica: usize, page: u64) -> u64 {
        BITMAPS + self.nth(replica, page) * number(PAGE)
    }

    fn sums(self) -> u64 {
        self.page(index(self.replicas), 0)
    }

    fn copies(self) -> u64 {
        (self.sums() + 4 * self.pages * self.replicas).next_multiple_of(number(SLOT))
    }

    /// Returns the length of the metadata file in bytes.
    #[must_use]
    pub fn length(self) -> u64 {
        self.copies() + 4 * number(SLOT)
    }

    fn both(self, slot: u64, bytes: Vec<u8>) -> Vec<Piece> {
        let at = slot * number(SLOT);
        vec![(at, bytes.clone()), (self.copies() + at, bytes)]
    }

    /// Returns the pieces that store pages of the bitmap of a replica, and their checksums. The
    /// checksums of pages that follow each other are one piece.
    #[must_use]
    pub fn bits(
        self,
        replica: usize,
        pages: impl IntoIterator<Item = (Range<u64>, PageImage)>,
    ) -> Vec<Piece> {
        let (mut pieces, mut sums) = (Vec::new(), Vec::<Piece>::new());
        for (run, image) in pages.into_iter().filter(|(run, _)| run.start < self.pages) {
            let (page, count) = (run.start, index(run.end.min(self.pages) - run.start));
            let sum = match image {
                PageImage::Empty => *EMPTY_SUM,
                PageImage::Full => *FULL_SUM,
                PageImage::Bits(bytes) => {
                    // By chance it may have the checksum of an empty page. More marks do no harm.
                    let sum = Some(page_sum(&bytes)).filter(|sum| *sum != *EMPTY_SUM);
                    pieces.push((self.page(replica, page), bytes.repeat(count)));
                    sum.unwrap_or(*FULL_SUM)
                }
            };
            let at = self.sums() + 4 * self.nth(replica, page);
            match sums.last_mut().filter(|(from, bytes)| from + number(bytes.len()) == at) {
                Some((_, bytes)) => bytes.extend(sum.to_le_bytes().repeat(count)),
                None => sums.push((at, sum.to_le_bytes().repeat(count))),
            }
        }
        pieces.extend(sums);
        pieces
    }

    /// Returns the piece that makes all bitmaps empty.
    #[must_use]
    pub fn no_bits(self) -> Piece {
        (self.sums(), EMPTY_SUM.to_le_bytes().repeat(index(self.pages * self.replicas)))
    }
}

static EMPTY_SUM: LazyLock<u32> = LazyLock::new(|| page_sum(&[0; PAGE]));
static FULL_SUM: LazyLock<u32> = LazyLock::new(|| page_sum(&[0xff; PAGE]));

/// Returns the checksum of a bitmap page. It is never zero, because zero stands for a missing
/// checksum.
fn page_sum(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes).max(1)
}

/// Contents of the metadata file.
#[derive(Debug, Clone)]
pub struct Stored {
    /// Superblock.
    pub head: Super,
    /// Where its parts are.
    pub layout: Layout,
    /// Sequence number of the activity log.
    pub log_seq: u64,
    /// Hot extents: all those of the stored zones, within the stored size.
    pub hot: Vec<u32>,
    /// The same with those beyond that size. A volume that grows may be written there before its
    /// new size is stored, so their checksums are hints too.
    pub logged: BTreeSet<u32>,
    /// [`Image::shift`].
    pub shift: u8,
    /// Replicas from which these may differ after a crash.
    pub suspects: u32,
    /// For every replica: the blocks that it lacks.
    pub bitmaps: Vec<Bitmap>,
    /// Bitmap pages that were missing or damaged.
    pub damaged: usize,
    /// Writes that add the checksums to a file of an earlier build. They must be done before
    /// [`Super::summed`] is set.
    pub completion: Vec<Piece>,
}

/// Returns what to write to make new metadata of [`Layout::length`] bytes. What lies between the
/// pieces does not matter. `disk` is the identity of the data disk.
///
/// New metadata never claims to hold data. Which replica holds the first data of a volume is
/// decided once: by the replicas when all of them are connected, or by the control plane
/// ([`crate::Event::Begin`]).
#[must_use]
pub fn format(config: &crate::Config, disk: u64) -> Vec<Piece> {
    let n = usize::from(config.replicas);
    let layout = Layout::of(config);
    let mut head = Super {
        seq: 0,
        size: config.size,
        day0: config.day0,
        current: NEVER,
        epoch: 0,
        index: config.index,
        consistent: false,
        up_to_date: false,
        primary: false,
        clean: true,
        sync_from: NOBODY,
        bitmap: vec![NEVER; n],
        full: vec![false; n],
        history: Vec::new(),
        base: NEVER,
        goal: NEVER,
        left: 0,
        split: 0,
        promoted_again: 0,
        summed: true,
        lost: false,
        disk,
        checkpoints: true,
        progress: Progress::new(config.size),
        copies: [0; MOST_REPLICAS],
        written_alone: [0; MOST_REPLICAS],
        lost_blocks: Vec::new(),
    };
    let mut pieces = head.next_write(layout);
    pieces.extend(head.next_write(layout));
    pieces.extend(encode_log(layout, 0, &[], 0));
    pieces.extend(encode_log(layout, 1, &[], 0));
    pieces.push(layout.no_bits());
    pieces
}

/// Reads the metadata. Of the bitmaps it reads only the pages that are neither empty nor full.
///
/// # Errors
/// When no superblock is valid or it belongs to another definition.
pub fn read(config: &crate::Config, source: &(impl Source + ?Sized)) -> Result<Stored, MetaError> {
    let layout_of = |head: &Super| {
        config.room.map_or_else(|| Layout::new(head.size, head.bitmap.len()), Layout::fixed)
    };
    // The position of the second copies depends on the size and the number of replicas. Earlier
    // builds changed these in place, so the two superblocks may disagree about them.
    let first = [0, number(SLOT)].map(|at| Super::decode(&source.part(at, SLOT)));
    let mut layouts = vec![Layout::of(config)];
    layouts.extend(first.iter().flatten().map(layout_of));
    layouts.dedup();
    let slots = [0, 1, 2, 3].map(|slot| {
        let places = std::iter::once(0).chain(layouts.iter().map(|layout| layout.copies()));
        let copies = places.map(|at| source.part(at + slot * number(SLOT), SLOT));
        copies.filter(|bytes| bytes.len() == SLOT).collect::<Vec<_>>()
    });
    // A missing slot may have been the newest one.
    if !slots.iter().all(|copies| copies.iter().any(|bytes| bytes.iter().any(|byte| *byte != 0))) {
        return Err(MetaError::NoSuperblock);
    }
    let mut newest: Result<Super, MetaError> = Err(MetaError::NoSuperblock);
    for found in slots[..2].iter().flatten().map(|bytes| Super::decode(bytes)) {
        newest = match (newest, found) {
            (Ok(a), Ok(b)) => Ok(if a.seq >= b.seq { a } else { b }),
            (Ok(one), Err(_)) | (Err(_), Ok(one)) => Ok(one),
            (Err(MetaError::NoSuperblock), Err(why)) | (Err(why), Err(_)) => Err(why),
        };
    }
    let head = newest?;
    let replicas = head.bitmap.len();
    if head.size > config.size {
        return Err(MetaError::Contradicts("size"));
    } else if head.day0 != config.day0 {
        return Err(MetaError::Contradicts("day-0 generation"));
    } else if head.index != config.index || replicas > usize::from(config.replicas) {
        return Err(MetaError::Contradicts("order or number of replicas"));
    }
    let logs = slots[2..].iter().flatten().filter_map(|bytes| decode_log(bytes));
    let (log_seq, log) = logs.max_by_key(|log| log.0).ok_or(MetaError::NoSuperblock)?;
    let extents = head.size.div_ceil(crate::activity::EXTENT);
    let hot = log.extents().flatten().filter(|e| u64::from(*e) < extents).collect();
    let logged = log.extents().flatten().collect();
    let Image { shift, suspects, .. } = log;
    let (layout, bitmaps, completion, damaged) = (layout_of(&head), Vec::new(), Vec::new(), 0);
    let mut stored = Stored {
        head,
        layout,
        log_seq,
        hot,
        logged,
        shift,
        suspects,
        bitmaps,
        damaged,
        completion,
    };
    (0..replicas).for_each(|replica| stored.read_bitmap(replica, source));
    Ok(stored)
}

impl Stored {
    fn read_bitmap(&mut self, replica: usize, source: &(impl Source + ?Sized)) {
        let (layout, count) = (self.layout, pages(self.head.size));
        let table = layout.sums() + 4 * layout.nth(replica, 0);
        let sums = source.part(table, 4 * index(count));
        let mut bitmap = Bitmap::new(blocks(self.head.size));
        let mut found = Vec::new();
        for page in 0..count {
            let sum = sums.as_chunks().0.get(index(page)).map(|raw| u32::from_le_bytes(*raw));
            if self.head.summed && sum == Some(*EMPTY_SUM) {
                continue;
            }
            if self.head.summed && sum == Some(*FULL_SUM) {
                bitmap.load(page, &PageImage::Full);
                continue;
            }
            let bytes = source.part(layout.page(replica, page), PAGE);
            let is = page_sum(&bytes);
            found.extend(is.to_le_bytes());
            if bytes.len() == PAGE && (!self.head.summed || sum == Some(is)) {
                bitmap.load(page, &PageImage::Bits(bytes.into_owned()));
            } else {
                self.damaged += 1;
                bitmap.set(page * PAGE_BLOCKS, (page + 1) * PAGE_BLOCKS);
            }
        }
        if !self.head.summed {
            self.completion.push((table, found));
        }
        self.bitmaps.push(bitmap);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn config() -> crate::Config {
        crate::Config {
            index: ReplicaId(0),
            replicas: 2,
            size: 64 << 20,
            day0: Generation(77),
            first_generation: Generation(77),
            first_checkpoint: 0,
            assume_clean: true,
            recorded: false,
            free: 0,
            far: 0,
            renewed: 0,
            hot: 8,
            widening: crate::Widening::USUAL,
            grace_ms: 0,
            checkpoint_ms: 0,
            room: None,
        }
    }

    fn apply(file: &mut [u8], pieces: &[Piece]) {
        for (at, bytes) in pieces {
            let at = index(*at);
            file[at..at + bytes.len()].copy_from_slice(bytes);
        }
    }

    fn fresh() -> Vec<u8> {
        let mut file = vec![0; index(Layout::of(&config()).length())];
        apply(&mut file, &format(&config(), 5));
        file
    }

    #[test]
    fn the_newest_valid_slot_counts_and_its_copy_saves_it() {
        let (config, layout, mut file) = (config(), Layout::of(&config()), fresh());
        let mut head = read(&config, &file).unwrap().head;
        assert_eq!((head.current.0, head.disk, head.consistent), (0, 5, false));
        head.current.0 = 99;
        let pieces = head.next_write(layout);
        let (first, second) = (index(pieces[0].0), index(pieces[1].0));
        apply(&mut file, &pieces);
        apply(&mut file, &encode_log(layout, 2, &[3, 5], 6));
        let stored = read(&config, &file).unwrap();
        assert_eq!((stored.head.current.0, stored.hot, stored.suspects), (99, vec![3, 5], 6));
        file[first + 40] ^= 1;
        assert_eq!(read(&config, &file).unwrap().head.current.0, 99, "the copy");
        file[second + 40] ^= 1;
        assert_eq!(read(&config, &file).unwrap().head.current.0, 0, "a write that was torn");
        file[index(3 * number(SLOT)) + 30] ^= 1;
        assert_eq!(read(&config, &file).unwrap().hot, vec![3, 5], "the copy of the log");
    }

    #[test]
    fn a_wide_log_names_all_extents_of_its_zones_and_is_never_taken_for_a_narrow_one() {
        let (config, layout, mut file) = (config(), Layout::of(&config()), fresh());
        let mut pieces =
            encode_zones(layout, 2, &Image { shift: 2, zones: vec![1, 9], suspects: 6 });
        apply(&mut file, &pieces);
        let stored = read(&config, &file).unwrap();
        assert_eq!((stored.hot, stored.shift, stored.suspects), (vec![4, 5, 6, 7], 2, 6));
        assert_eq!(logged(&pieces[0]), Some([4..8, 36..40].into()));
        pieces[0].1[..8].copy_from_slice(LOG_MAGIC);
        assert_eq!(logged(&pieces[0]), None);
    }

    #[test]
    fn a_damaged_or_missing_bitmap_page_counts_as_full() {
        let (config, layout) = (config(), Layout::of(&config()));
        let mut file = fresh();
        let mut map = Bitmap::new(blocks(config.size));
        map.set(3, 5);
        apply(&mut file, &layout.bits(1, map.take_pages(0..1, &[])));
        let stored = read(&config, &file).unwrap();
        assert_eq!((stored.bitmaps[1].count(), stored.damaged), (2, 0));
        let all = blocks(config.size);
        let counts = |file: &[u8]| {
            let stored = read(&config, file).unwrap();
            (stored.bitmaps[0].count(), stored.bitmaps[1].count(), stored.damaged)
        };
        let (from, to) = (index(layout.page(1, 0)), index(layout.copies()));
        let mut flipped = file.clone();
        flipped[from] ^= 1;
        assert_eq!(counts(&flipped), (0, all, 1));
        let mut zeroed = file.clone();
        zeroed[from..to].fill(0);
        assert_eq!(counts(&zeroed), (all, all, 2));
        assert_eq!(counts(&file[..index(BITMAPS)]), (all, all, 2), "cut off after the log");
    }

    /// Counts the bytes that are read.
    struct Counted(Vec<u8>, std::cell::Cell<usize>);

    impl Source for Counted {
        fn part(&self, at: u64, len: usize) -> Cow<'_, [u8]> {
            self.1.set(self.1.get() + len);
            self.0.part(at, len)
        }
    }

    #[test]
    fn empty_and_full_pages_are_neither_written_nor_read() {
        let config = crate::Config { size: 64 << 30, room: Some(65 << 30), ..config() };
        let layout = Layout::of(&config);
        let mut file = vec![0x55; index(layout.length())];
        apply(&mut file, &format(&config, 5));
        let mut map = Bitmap::new(blocks(config.size));
        map.set(7, 300 * PAGE_BLOCKS);
        let pieces = layout.bits(1, map.take_pages(0..512, &[]));
        assert_eq!(pieces.iter().map(|piece| piece.1.len()).collect::<Vec<_>>(), [PAGE, 4 * 512]);
        apply(&mut file, &pieces);
        let source = Counted(file, 0.into());
        let stored = read(&config, &source).unwrap();
        assert_eq!(stored.bitmaps[1].marked().runs().collect::<Vec<_>>(), [(7, 300 * PAGE_BLOCKS)]);
        assert_eq!((stored.bitmaps[0].count(), stored.damaged), (0, 0));
        assert_eq!(source.1.get(), 10 * SLOT + 2 * 4 * 512 + PAGE);
    }

    /// Without one of the slots, the newest superblock or log may be gone.
    #[test]
    fn a_file_that_is_cut_off_before_the_bitmaps_is_lost() {
        let file = fresh();
        for slots in 0..4 {
            let mut cut = file[..slots * SLOT].to_vec();
            assert_eq!(read(&config(), &cut).unwrap_err(), MetaError::NoSuperblock);
            cut.resize(file.len(), 0);
            assert_eq!(read(&config(), &cut).unwrap_err(), MetaError::NoSuperblock);
        }
    }

    /// The volume has grown by a page of its bitmaps, and the power failed before the second
    /// superblock was written.
    #[test]
    fn superblocks_of_two_sizes_each_have_their_copy() {
        let (config, mut file) = (config(), fresh());
        let grown = crate::Config { size: 256 << 20, ..config.clone() };
        let layout = Layout::of(&grown);
        file.resize(index(layout.length()), 0);
        let mut head = read(&config, &file).unwrap().head;
        (head.size, head.current.0) = (grown.size, 99);
        let pieces = head.next_write(layout);
        apply(&mut file, &pieces);
        file[index(pieces[0].0) + 40] ^= 1;
        assert_eq!(read(&grown, &file).unwrap().head.current.0, 99, "from its copy");
    }

    #[test]
    fn a_file_without_checksums_is_taken_as_it_is_and_completed() {
        let (config, layout) = (config(), Layout::of(&config()));
        let mut file = fresh();
        let mut map = Bitmap::new(blocks(config.size));
        map.set(3, 5);
        apply(&mut file, &layout.bits(1, map.take_pages(0..1, &[])));
        let mut head = read(&config, &file).unwrap().head;
        (head.summed, head.disk) = (false, 0);
        apply(&mut file, &head.next_write(layout));
        apply(&mut file, &head.next_write(layout));
        let old = file[..index(layout.sums())].to_vec();
        let stored = read(&config, &old).unwrap();
        assert_eq!((stored.bitmaps[1].count(), stored.damaged), (2, 0));
        file.truncate(old.len());
        file.resize(index(layout.length()), 0);
        apply(&mut file, &stored.completion);
        let mut head = stored.head;
        head.summed = true;
        apply(&mut file, &head.next_write(layout));
        assert_eq!(read(&config, &file).unwrap().damaged, 0);
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..40000)) {
            prop_assert!(read(&config(), &bytes).is_err());
        }

        #[test]
        fn superblock_comes_back(seq in 0u64..9, current: u64, epoch: u64, flags: [bool; 4], gens in proptest::collection::vec(any::<u64>(), 1..=8),
            history in proptest::collection::vec(1u64.., 0..=32)) {
            let full = gens.iter().map(|g| g % 2 == 0).collect();
            let head = Super { seq, size: 8192, day0: Generation(1), current: Generation(current), epoch, index: ReplicaId(0), consistent: flags[0], up_to_date: flags[1], primary: flags[2],
                clean: flags[3], sync_from: ReplicaId(3), bitmap: gens.into_iter().map(Generation).collect(), full, history: history.into_iter().map(Generation).collect(), base: Generation(current), goal: Generation(epoch), left: 5, split: 6, promoted_again: 7, summed: flags[0], lost: flags[1], disk: epoch,
                checkpoints: flags[2], copies: [current; 8], written_alone: [epoch; 8], lost_blocks: (0..seq * 16).zip([Loss::Marked, Loss::Damaged { is: 1, expected: 2 }].into_iter().cycle()).collect(),
                progress: Progress { checkpoint: epoch, confirmed: seq, filled: 4096 << (seq % 2), floors: [epoch; 8], ends: vec![(Generation(3), epoch); MOST_ENDS] } };
            prop_assert_eq!(Super::decode(&head.encode()), Ok(head));
        }
    }
}
