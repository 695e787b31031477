//! Demotion, exclusion and detaching.

use super::peer::Sync;
use super::state::Role;
use super::{After, Engine};
use crate::event::{Failure, Refusal};
use crate::ids::RequestId;
use crate::lineage::Disk;
use crate::wire::Msg;

#[derive(Debug)]
pub(super) struct Demoting {
    pub(super) id: RequestId,
    pub(super) asked_at: u64,
    /// The flush of the whole replica set, which comes first, has been requested.
    pub(super) flushed: bool,
    /// The last checkpoint, which comes next, has been requested.
    pub(super) checkpointed: bool,
    pub(super) begun: bool,
    pub(super) cold: Vec<u32>,
}

#[derive(Debug)]
pub(super) struct Closing {
    pub(super) id: RequestId,
    pub(super) begun: bool,
}

impl<D: Clone> Engine<D> {
    /// Fails every request until the volume is demoted. The committed in-sync record names other
    /// replicas and not this one, so the others may have continued without it. Requests must not
    /// succeed again before the demotion: the kernel may have dropped pages whose writes failed,
    /// and a later flush must not report success.
    pub(super) fn exclude(&mut self) {
        if self.role != Role::Primary {
            return;
        }
        self.role = Role::Excluded;
        self.disk = self.disk.min(Disk::Consistent); // others may have newer data now
        self.fail_app(Failure::Excluded);
        self.abort_checkpoint();
        if self.change.rotation.is_some() {
            self.rotation_broken();
        }
        for p in self.others().collect::<Vec<_>>() {
            self.hang_up(p);
        }
    }

    /// Continues a demotion when no request is in progress. Requests that were answered with a
    /// failure and wait for lost peers do not count.
    pub(super) fn advance_demotion(&mut self) {
        if self.is_resending() {
            return;
        }
        let whole = self.suspended().is_none();
        let Some(demoting) = self.change.demoting.as_mut().filter(|d| !d.begun) else { return };
        if whole && !demoting.flushed {
            // The peers must have everything on their disks before they learn that no extent is hot
            // any more.
            demoting.flushed = true;
            self.want_flush();
            self.flush_step();
            return;
        }
        if whole && !std::mem::replace(&mut demoting.checkpointed, true) {
            // Otherwise nothing would show that a snapshot lacks the last writes.
            self.checkpoints.hurry(self.now);
        }
        // An excluded primary begins no round.
        if whole && self.role != Role::Excluded && self.checkpoints.is_busy(self.now) {
            return;
        }
        demoting.begun = true;
        self.abort_checkpoint();
        self.abandon();
        self.disk_flush(After::DemoteFlush);
    }

    pub(super) fn demote(&mut self, id: RequestId) {
        if !self.is_primary() {
            self.reply(id, Ok(()));
        } else if self.disk == Disk::Diskless {
            self.role = Role::Secondary;
            self.backing.give_up();
            for p in self.others().collect::<Vec<_>>() {
                self.hang_up(p); // a secondary without a disk is of no use to them
            }
            self.change.rotation = None;
            self.forget_primary();
            self.reply(id, Ok(()));
        } else if self.change.demoting.is_some() || self.change.busy() {
            self.reply(id, Err(Refusal::Busy));
        } else {
            self.change.demoting = Some(Demoting {
                id,
                asked_at: self.now,
                flushed: false,
                checkpointed: false,
                begun: false,
                cold: Vec::new(),
            });
        }
    }

    pub(super) fn demote_store(&mut self) {
        self.store_all_bits();
        let all = self.al.extents();
        let stamp = self.al.stamp();
        let cold = self.al.evict(&all, stamp);
        let pieces = self.log_pieces();
        self.store(pieces, After::Nothing);
        self.head.primary = false;
        if let Some(demoting) = &mut self.change.demoting {
            demoting.cold = cold;
        }
        self.store_head(After::Demoted);
    }

    pub(super) fn demoted(&mut self) {
        let Some(demoting) = self.change.demoting.take() else { return };
        self.tell_cold(&demoting.cold);
        self.stop_resending(); // not earlier: such a peer may still differ in those extents
        self.role = Role::Secondary;
        self.forget_primary();
        self.reply(demoting.id, Ok(()));
    }

    /// Clears the state that only a primary needs.
    fn forget_primary(&mut self) {
        self.fill = None;
        self.abort_checkpoint();
        self.change.back = 0;
        self.change.to_drop = 0;
        self.change.rotate = false;
        self.asked = 0;
    }

    pub(super) fn closing(&self) -> bool {
        self.change.closing.is_some()
    }

    pub(super) fn down(&mut self, id: RequestId) {
        if self.is_primary() || self.change.busy() {
            self.reply(id, Err(Refusal::Busy));
            return;
        }
        if self.disk == Disk::Diskless {
            // Do not wait for requests that hang in the disk.
            for p in self.others().collect::<Vec<_>>() {
                self.hang_up(p);
            }
            self.reply(id, Ok(()));
            return;
        }
        for p in self.others().collect::<Vec<_>>() {
            if !self.established(p) || self.peers[usize::from(p)].sync != Sync::None {
                self.hang_up(p);
            }
            self.comparisons_lost(p);
        }
        // The others stay connected until `Msg::Leave` tells them what they need not send again.
        // Messages from them are ignored from now on.
        self.change.closing = Some(Closing { id, begun: false });
    }

    pub(super) fn down_store(&mut self) {
        for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
            self.send(p, Msg::Leave);
            self.mark_unsafe(p);
        }
        self.store_all_bits();
        let pieces = self.log_pieces();
        self.store(pieces, After::Nothing);
        self.head.clean = true;
        self.store_head(After::Closed);
    }

    pub(super) fn closed(&mut self) {
        if let Some(closing) = &self.change.closing {
            let id = closing.id;
            for p in self.others().collect::<Vec<_>>() {
                self.hang_up(p);
            }
            self.reply(id, Ok(()));
        }
    }
}
