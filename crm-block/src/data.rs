//! The data of a replica: every read and change of its disk, together with the checksums and the
//! pins that describe it. The state machine lets no two changes of a block run at once.

mod direct;

use crate::aligned::AlignedBuf;
use crate::disk::{Disk, Progress, Zeroed};
use crate::pins::PinFile;
use crate::sums::Sums;
use crm_replica::bitmap::{BLOCK, PAGE, index, number};
use crm_replica::checksums::{BlockId, Record, ZERO, sum};
use crm_replica::event::Checked;
use crm_replica::meta::Loss;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// Number of blocks that are pinned on a disk that has data and no pins.
const FIRST_PINS: usize = 4;
/// Largest number of blocks with which a failed disk is tested.
const TRIED: usize = 256;

/// The data disk of a volume that is up.
#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) disk: Arc<Disk>,
    pub(crate) sums: Sums,
    /// `None` when the metadata is on the disk itself, or there is no room for the file.
    pins: RwLock<Option<Arc<PinFile>>>,
    day0: u64,
    /// A flush for the metadata has failed. The kernel may report that only once.
    flush_failed: AtomicBool,
    /// Number of flushes that have failed on an event loop and are not reported yet. Meanwhile no
    /// other flush may succeed: the kernel has told the loss of its writes to one of those.
    pub(crate) unreported: AtomicUsize,
}

/// Who reads, and so which blocks are taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// The application, while writes go on. It takes no block that differs from a hint.
    Application,
    /// The same, but no write to the range runs. So a block that matches its hint is certain.
    Strict,
    /// It also takes a block that differs from a hint.
    Lenient,
}

/// Why a read has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error("block {0} differs from its hint")]
    Suspect(u64),
    /// The application also finds this while a write to the block is in progress.
    #[error("the checksum of block {0} differs")]
    Damaged(u64),
}

/// Returns the blocks that a range of bytes touches.
const fn touched(range: &Range<u64>) -> Range<u64> {
    range.start / BLOCK..range.end.div_ceil(BLOCK)
}

/// Splits a range of bytes into what lies before its whole blocks, these, and what follows them.
fn split(range: &Range<u64>) -> [Range<u64>; 3] {
    let from = range.start.next_multiple_of(BLOCK).min(range.end);
    let to = (range.end / BLOCK * BLOCK).max(from);
    [range.start..from, from..to, to..range.end]
}

impl Data {
    pub(crate) fn new(disk: Arc<Disk>, sums: Sums, day0: u64) -> Self {
        let (pins, flush_failed, unreported) = Default::default();
        Self { disk, sums, pins, day0, flush_failed, unreported }
    }

    pub(crate) fn pins(&self) -> Option<Arc<PinFile>> {
        self.pins.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_pins(&self, pins: Option<PinFile>) {
        *self.pins.write().unwrap_or_else(PoisonError::into_inner) = pins.map(Arc::new);
    }

    /// Pins some data of a volume of `size` bytes if nothing is pinned. Then a blank disk is told
    /// from this one even if the volume is never written. No write may be in progress.
    pub(crate) fn pin_something(&self, size: u64) {
        let Some(file) = self.pins().filter(|file| file.pins().all().is_empty()) else { return };
        let blocks: BTreeSet<u64> = self.disk.used_blocks(size).take(FIRST_PINS).collect();
        for block in blocks {
            if let Ok(bytes) = self.read(block * BLOCK, PAGE, Reader::Application) {
                file.pins().wrote(block, &[], &[Record::of(&bytes)]);
            }
        }
    }

    const fn id(&self, block: u64) -> BlockId {
        BlockId { day0: self.day0, block }
    }

    /// Reads a range, and checks all blocks that it touches.
    pub(crate) fn read(&self, at: u64, len: usize, by: Reader) -> Result<AlignedBuf, ReadError> {
        let blocks = touched(&(at..at + number(len)));
        let mut buf =
            self.disk.read(blocks.start * BLOCK, index(blocks.end - blocks.start) * PAGE)?;
        let mut records = self.sums.get(blocks.clone());
        let mut confirmed = false;
        for ((block, bytes), record) in blocks.clone().zip(buf.chunks_mut(PAGE)).zip(&mut records) {
            match record.check(self.id(block), bytes) {
                Checked::Good(_) if by == Reader::Strict && matches!(record, Record::Hint(_)) => {
                    (*record, confirmed) = (Record::of(bytes), true);
                }
                Checked::Good(_) | Checked::Unknown(_) => {}
                Checked::Suspect { .. } if by == Reader::Lenient => {}
                Checked::Suspect { .. } => return Err(ReadError::Suspect(block)),
                Checked::Damaged { .. } => return Err(ReadError::Damaged(block)),
            }
        }
        if confirmed {
            self.sums.put(blocks.start, &records);
        }
        if buf.len() == len {
            return Ok(buf);
        }
        Ok(AlignedBuf::from_slice(&buf[index(at % BLOCK)..][..len]))
    }

    /// Reads whole blocks, and calls `each` with the number, the record and the content of each.
    /// One unreadable sector must not hide the blocks around it.
    fn scan(&self, blocks: Range<u64>, mut each: impl FnMut(u64, Record, Option<&mut [u8]>)) {
        let all = self.disk.read(blocks.start * BLOCK, index(blocks.end - blocks.start) * PAGE);
        let records = blocks.clone().zip(self.sums.get(blocks));
        match all {
            Ok(mut all) => records
                .zip(all.chunks_mut(PAGE))
                .for_each(|((block, record), bytes)| each(block, record, Some(bytes))),
            Err(_) => records.for_each(|(block, record)| {
                each(block, record, self.disk.read(block * BLOCK, PAGE).ok().as_deref_mut());
            }),
        }
    }

    /// Compares each block of a range with its checksum.
    pub(crate) fn check(&self, range: &Range<u64>) -> Vec<Checked> {
        let mut blocks = Vec::new();
        self.scan(touched(range), |block, record, bytes| {
            let check = |bytes| record.check(self.id(block), bytes);
            blocks.push(bytes.map_or_else(|| record.unreadable(), check));
        });
        blocks
    }

    /// Makes each of `sums` certain that the block from `offset` on really has.
    pub(crate) fn certify(&self, offset: u64, sums: &[u32]) {
        let first = offset / BLOCK;
        self.scan(first..first + number(sums.len()), |block, old, bytes| {
            let Some(bytes) = bytes else { return };
            let right = sums[index(block - first)];
            if old != Record::Certain(right)
                && old.check(self.id(block), bytes).sum() == Some(right)
            {
                self.sums.put(block, &[Record::of(bytes)]);
            }
        });
    }

    /// Makes the checksums of lost blocks certain again after a crash or a failed write, unless
    /// the block has other bytes by now. Their damage would pass for new data.
    pub(crate) fn recall(&self, lost: &[(u64, Loss)]) {
        for &(block, loss) in lost {
            let Loss::Damaged { is, expected } = loss else { continue };
            if matches!(self.sums.get(block..block + 1)[..], [Record::Certain(_)]) {
                continue;
            }
            self.scan(block..block + 1, |_, _, bytes| {
                if bytes.is_none_or(|bytes| sum(bytes) == is) {
                    self.sums.put(block, &[Record::Certain(expected)]);
                }
            });
        }
    }

    /// Returns how many bytes at the start of a range are a hole that holds no data. A hole where
    /// the checksums expect data is damage.
    pub(crate) fn hole(&self, range: &Range<u64>) -> u64 {
        let hole = self.disk.hole(range) / BLOCK * BLOCK;
        if hole == 0 {
            return 0;
        }
        match self.sums.first_data(touched(&(range.start..range.start + hole))) {
            Ok(None) => hole,
            Ok(Some(block)) => (block * BLOCK).saturating_sub(range.start),
            Err(_) => 0,
        }
    }

    /// Changes whole blocks with `change`. If that fails, they may hold anything.
    fn change<T>(
        &self,
        blocks: &Range<u64>,
        change: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if let Some(pins) = self.pins() {
            pins.release(blocks)?;
        }
        change().inspect_err(|_| self.sums.forget(blocks.clone(), Record::Unknown))
    }

    fn write_blocks(&self, first: u64, bytes: &[u8], records: &[Record]) -> io::Result<()> {
        let blocks = first..first + number(records.len());
        self.change(&blocks, || self.disk.write(first * BLOCK, bytes))?;
        if let Some(file) = self.pins() {
            let before = self.sums.get(blocks);
            file.pins().wrote(first, &before, records);
        }
        self.sums.put(first, records);
        Ok(())
    }

    /// Replaces a part of one block.
    fn patch(&self, offset: u64, part: &[u8]) -> io::Result<()> {
        if part.is_empty() {
            return Ok(());
        }
        let block = offset / BLOCK;
        let mut bytes = self.disk.read(block * BLOCK, PAGE)?;
        let old = self.sums.get(block..block + 1)[0];
        let new = old.patch(self.id(block), &mut bytes, index(offset % BLOCK), part);
        if new == Record::of(&bytes) {
            return self.write_blocks(block, &bytes, &[new]);
        }
        // The block is damaged or in doubt, so it must not be pinned.
        self.change(&(block..block + 1), || self.disk.write(block * BLOCK, &bytes))?;
        self.sums.put(block, &[new]);
        Ok(())
    }

    pub(crate) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let [head, whole, tail] = split(&(offset..offset + number(data.len())));
        let of = |part: &Range<u64>| &data[index(part.start - offset)..index(part.end - offset)];
        self.patch(head.start, of(&head))?;
        if !whole.is_empty() {
            let records: Vec<Record> = of(&whole).chunks(PAGE).map(Record::of).collect();
            self.write_blocks(whole.start / BLOCK, of(&whole), &records)?;
        }
        self.patch(tail.start, of(&tail))
    }

    /// Makes a range zero.
    pub(crate) fn zero(&self, range: &Range<u64>, progress: Progress<'_>) -> io::Result<()> {
        self.empty(range, |whole| self.disk.zero(whole, progress))
    }

    /// Frees the space of a range, which reads as zeroes afterwards.
    pub(crate) fn discard(&self, range: &Range<u64>, progress: Progress<'_>) -> io::Result<()> {
        self.empty(range, |whole| self.disk.discard(whole, progress))
    }

    fn empty(
        &self,
        range: &Range<u64>,
        work: impl FnOnce(Range<u64>) -> io::Result<Zeroed>,
    ) -> io::Result<()> {
        let [head, whole, tail] = split(range);
        for part in [head, tail] {
            self.patch(part.start, &[0; PAGE][..index(part.end - part.start)])?;
        }
        if whole.is_empty() {
            return Ok(());
        }
        let blocks = touched(&whole);
        match self.change(&blocks, || work(whole))? {
            Zeroed::Firmly => self.sums.forget(blocks, Record::Certain(ZERO)),
            Zeroed::Loosely => self.sums.fill(blocks, Record::Certain(ZERO)),
        }
        Ok(())
    }

    /// Marks a block as lost.
    pub(crate) fn lose(&self, offset: u64) -> io::Result<()> {
        let block = offset / BLOCK;
        self.write_blocks(block, &self.id(block).lost_mark(), &[Record::Unknown])
    }

    /// Makes all writes that have ended durable, for the application.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.flush_disk()?;
        if self.flush_failed.swap(false, Ordering::AcqRel) {
            return Err(io::Error::other("an earlier flush has failed"));
        }
        Ok(())
    }

    /// Flushes before checksums or pins are stored. Returns whether it has succeeded. If not, the
    /// next [`Self::flush`] fails too.
    pub(crate) fn flush_for_metadata(&self) -> bool {
        self.flush_disk().inspect_err(|_| self.fail_next_flush()).is_ok()
    }

    /// Has the next flush fail, because a request has met an error that was meant for it.
    pub(crate) fn fail_next_flush(&self) {
        self.flush_failed.store(true, Ordering::Release);
    }

    /// Notes that what was written since the last flush may be lost.
    pub(crate) fn flush_has_failed(&self) {
        self.sums.cache().flush_failed();
        self.pins().inspect(|file| file.pins().flush_failed());
    }

    fn flush_disk(&self) -> io::Result<()> {
        let began = self.sums.cache().now();
        let alone = |()| match self.unreported.load(Ordering::SeqCst) {
            0 => Ok(()),
            _ => Err(io::Error::other("a flush beside this one has failed")),
        };
        self.disk.flush().and_then(alone).inspect_err(|_| self.flush_has_failed())?;
        self.sums.cache().flushed(began);
        Ok(())
    }

    /// Reads the start of a range and writes it back, to see whether a failed disk works again.
    pub(crate) fn try_out(&self, range: &Range<u64>) -> io::Result<()> {
        let blocks = touched(range);
        let count = index(blocks.end - blocks.start).clamp(1, TRIED);
        let offset = blocks.start * BLOCK;
        self.disk.write(offset, &self.disk.read(offset, count * PAGE)?)?;
        self.disk.flush()
    }
}

#[cfg(test)]
mod tests;
