//! Writes to lost blocks, and failures of the disk beside them.
//!
//! A crash or a failed write takes the certain checksum from a block. Only the list in the
//! superblock then tells damage from new data. So a write to a listed block has three steps:
//!
//! 1. The block is written.
//! 2. The disk is flushed. Until then a power cut can bring the damage back, so it stays listed.
//! 3. The superblock is stored without the block. Until then a write of the very bytes of the
//!    damage would count as that after a crash, so it is not answered.
//!
//! A block with a read error is not listed, but takes the same steps. So it counts as unreadable
//! until a write has really reached the disk.
//!
//! While damage is listed, no read bypasses the state machine, which alone has the list.

use super::io::{Body, Kind, Op};
use super::{After, Engine};
use crate::bitmap::BLOCK;
use crate::ids::OpId;

impl<D: Clone> Engine<D> {
    /// Notes that a request begins to replace whole blocks. It holds their lock.
    pub(super) fn begin_rewrite(&mut self, id: OpId, (first, end): (u64, u64)) {
        if self.unreadable.may_be_listed(first, end)
            || self.unreadable.first_in(first, end).is_some()
        {
            self.rewrites.insert(id, (first, end));
        }
    }

    /// Handles the end of a request to the disk that returns no data.
    pub(super) fn disk_ended(&mut self, id: OpId, ok: bool) {
        if ok && self.rewrites.contains_key(&id) {
            return self.disk_flush(After::Rewritten(id));
        }
        self.rewrites.remove(&id);
        self.disk_done(id, ok);
    }

    pub(super) fn rewrite_flushed(&mut self, id: OpId) {
        let Some(&(first, end)) = self.rewrites.get(&id) else { return };
        self.unreadable.forget(first, end);
        self.store_head(After::Unlisted(id));
    }

    /// Fails a write to the last copy whose flush has failed.
    pub(super) fn rewrite_unflushed(&mut self, id: OpId) {
        if self.rewrites.remove(&id).is_some() {
            self.disk_done(id, false);
        }
    }

    pub(super) fn rewrite_stored(&mut self, id: OpId) {
        let Some((first, end)) = self.rewrites.remove(&id) else { return };
        self.unreadable.unlisted(first, end);
        self.disk_done(id, true);
    }

    /// Gives the damaged blocks their checksums back, after a failure that the disk stays in use
    /// with. No waiting request reads them before that. Each start does the same.
    pub(super) fn recall_damage(&mut self) {
        if self.closing() {
            return;
        }
        for block in self.unreadable.damaged().collect::<Vec<_>>() {
            let id = OpId(self.out.next_id());
            self.ops.insert(id, Op::new(Kind::Certify, (block * BLOCK, BLOCK), Body::Recall));
            self.queue.push_front(id);
            self.pump = true;
        }
    }
}
