//! What an event loop does before and after it moves data itself. Nothing here waits. Where it
//! would have to, it declines, and the request goes to a thread.

use super::{Data, touched};
use crate::sums::AtHand;
use crm_replica::bitmap::{BLOCK, PAGE, number};
use crm_replica::checksums::Record;
use crm_replica::event::Checked;
use std::ops::Range;
use std::sync::atomic::Ordering;

const fn is_whole(offset: u64, len: u64) -> bool {
    len > 0 && offset.is_multiple_of(BLOCK) && len.is_multiple_of(BLOCK)
}

impl Data {
    /// Returns whether a range is whole blocks whose checksums are in memory.
    pub(crate) fn is_at_hand(&self, offset: u64, len: u64) -> bool {
        is_whole(offset, len) && self.sums.at_hand(touched(&(offset..offset + len))).is_some()
    }

    /// Returns what a write needs of the checksums. Only pins need the old ones.
    fn for_write(&self, blocks: Range<u64>, pinned: bool) -> Option<AtHand<'_>> {
        if pinned { self.sums.at_hand(blocks) } else { self.sums.to_put(blocks) }
    }

    /// Returns whether a range can be written without storing anything first.
    pub(crate) fn may_write(&self, offset: u64, len: u64) -> bool {
        let blocks = touched(&(offset..offset + len));
        let pins = self.pins();
        let ready =
            is_whole(offset, len) && self.for_write(blocks.clone(), pins.is_some()).is_some();
        ready && pins.is_none_or(|file| !file.pins().release(&blocks))
    }

    /// Records the checksums of blocks that were written. Returns whether it could.
    pub(crate) fn wrote(&self, offset: u64, bytes: &[u8]) -> bool {
        let records: Vec<Record> = bytes.chunks(PAGE).map(Record::of).collect();
        let blocks = touched(&(offset..offset + number(bytes.len())));
        let pins = self.pins();
        let Some(mut pages) = self.for_write(blocks.clone(), pins.is_some()) else { return false };
        if let Some(file) = pins {
            file.pins().wrote(blocks.start, &pages.get(), &records);
        }
        pages.put(&records);
        true
    }

    /// Returns whether the application may have blocks that were read.
    pub(crate) fn is_sound(&self, offset: u64, bytes: &mut [u8]) -> bool {
        let blocks = touched(&(offset..offset + number(bytes.len())));
        let Some(records) = self.sums.at_hand(blocks.clone()).map(|mut pages| pages.get()) else {
            return false;
        };
        blocks.zip(bytes.chunks_mut(PAGE)).zip(records).all(|((block, bytes), record)| {
            matches!(record.check(self.id(block), bytes), Checked::Good(_) | Checked::Unknown(_))
        })
    }

    /// Returns the time for [`Self::flushed`], if the disk has to be flushed.
    pub(crate) fn begin_flush(&self) -> Option<u64> {
        self.sums.free_cache().filter(|_| !self.disk.skips_flushes()).map(|cache| cache.now())
    }

    /// Records a flush that has succeeded. Returns whether that can be reported.
    pub(crate) fn flushed(&self, began: u64) -> bool {
        // The kernel may have reported the loss of these writes to another flush.
        let clean = self.unreported.load(Ordering::SeqCst) == 0
            && !self.flush_failed.load(Ordering::Acquire);
        clean && self.sums.free_cache().map(|mut cache| cache.flushed(began)).is_some()
    }
}
