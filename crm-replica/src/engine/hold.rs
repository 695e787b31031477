//! Holds the application's writes while the pools take a snapshot (ADR-0046).
//!
//! The hold ends by its own deadline, whatever becomes of the one who asked for it. A snapshot
//! counts only if its hold was released in time, and nothing has changed the disk meanwhile. A
//! secondary holds nothing back: it only watches for such changes.

use super::Engine;
use crate::event::Refusal;
use crate::ids::{ReplicaId, RequestId};
use crate::lineage::Disk;

/// How long a hold lasts at most, in milliseconds. A write that waits for it ends within 2 s.
pub const HOLD_MS: u64 = 1800;

/// A hold that has not ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hold {
    /// Tells it from the holds of other snapshots.
    key: u64,
    pub(super) until: u64,
    stage: Stage,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    /// The writes that have begun have to end.
    Draining(RequestId),
    /// They have. So many changes of the disk had been ordered by then.
    Still(u64),
}

impl<D: Clone> Engine<D> {
    pub(super) fn hold(&mut self, id: RequestId, key: u64) {
        if self.hold.is_some() {
            return self.reply(id, Err(Refusal::Busy));
        }
        self.hold = Some(Hold { key, until: self.now + HOLD_MS, stage: Stage::Draining(id) });
    }

    pub(super) fn release(&mut self, id: RequestId, key: u64) {
        let own = self.hold.filter(|hold| hold.key == key);
        let intact = own.is_some_and(|hold| {
            self.now < hold.until
                && matches!(hold.stage, Stage::Still(changes) if changes == self.out.changes())
        });
        if own.is_some() {
            self.end_hold();
        }
        self.reply(id, if intact { Ok(()) } else { Err(Refusal::Busy) });
    }

    fn end_hold(&mut self) {
        if let Some(Hold { stage: Stage::Draining(id), .. }) = self.hold.take() {
            self.reply(id, Err(Refusal::Busy));
        }
        self.pump = true;
    }

    pub(super) fn hold_step(&mut self) {
        let Some(hold) = self.hold else { return };
        if self.now >= hold.until {
            return self.end_hold();
        }
        let Stage::Draining(id) = hold.stage else { return };
        // A copy may be all that is left of the volume later, so it has to be whole.
        let whole = self.disk >= Disk::Outdated && self.unreadable() == 0;
        if !whole {
            (self.hold, self.pump) = (None, true);
            self.reply(id, Err(Refusal::NotUpToDate));
        } else if !self.has_logged_writes() && !self.has_remote_writes() {
            self.hold = Some(Hold { stage: Stage::Still(self.out.changes()), ..hold });
            self.reply(id, Ok(()));
        }
    }

    /// Returns the mask of the peers whose disk is equal to the one here, while writes are held.
    #[must_use]
    pub fn equal_peers(&self) -> u32 {
        let still = matches!(self.hold, Some(Hold { stage: Stage::Still(_), .. }));
        // Only the primary knows that nothing is on its way to a peer. Without one, two
        // secondaries may differ in the last writes of a primary that has crashed.
        let known = |peer: ReplicaId| {
            self.is_primary()
                || self.sees_primary().is_none() && self.al.suspect_extents(peer).is_empty()
        };
        let equal = |peer: ReplicaId| {
            self.in_sync(peer) && self.peers[usize::from(peer)].bits.count() == 0 && known(peer)
        };
        if still && self.unfilled() == 0 { self.mask_of(equal) } else { 0 }
    }
}
