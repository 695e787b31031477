//! Holds the application's writes while the pools take a snapshot (ADR-0046).
//!
//! The hold ends by its own deadline, whatever becomes of the one who asked for it. A snapshot
//! counts only if its hold was released in time, and nothing has changed the disk meanwhile. A
//! secondary holds nothing back: it only watches for such changes.
//!
//! A hold keeps back only the writes that come after it. So none waits for two holds in a row.

use super::Engine;
use super::io::Kind;
use crate::config::HOLD_MS;
use crate::event::Refusal;
use crate::ids::{OpId, ReplicaId, RequestId};
use crate::lineage::Disk;

/// A hold that has not ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hold {
    /// Tells it from the holds of other snapshots.
    key: u64,
    pub(super) until: u64,
    /// The requests from this number on came after it.
    first: OpId,
    stage: Stage,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    /// The earlier writes have to end.
    Draining(RequestId),
    /// They have. So many changes of the disk had been ordered by then.
    Still(u64),
}

impl<D: Clone> Engine<D> {
    pub(super) fn hold(&mut self, id: RequestId, key: u64) {
        if self.hold.is_some() {
            return self.reply(id, Err(Refusal::Busy));
        }
        let (until, first) = (self.now + HOLD_MS, OpId(self.out.next_id()));
        self.hold = Some(Hold { key, until, first, stage: Stage::Draining(id) });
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

    /// Ends a hold that was answered before a promotion. From now on the peers name this replica as
    /// equal, and leave it to the primary to know better. It did not know that when it answered.
    pub(super) fn end_hold_of_secondary(&mut self) {
        if matches!(self.hold, Some(Hold { stage: Stage::Still(_), .. })) {
            self.end_hold();
        }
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
        // A copy may be all that is left of the volume later, so it has to be whole. But before a
        // resync overwrites the disk, a copy that lacks some blocks is better than none.
        let whole = self.disk >= Disk::Outdated && (self.unreadable() == 0 || self.has_asked());
        if !whole {
            (self.hold, self.pump) = (None, true);
            return self.reply(id, Err(Refusal::NotUpToDate));
        }
        self.start_earlier_writes(hold.first);
        let mut earlier = self.ops.range(..hold.first);
        let waits = earlier.any(|(_, op)| matches!(op.kind, Kind::App { .. }));
        if !waits && !self.has_logged_writes() && !self.has_remote_writes() {
            self.hold = Some(Hold { stage: Stage::Still(self.out.changes()), ..hold });
            self.reply(id, Ok(()));
        }
    }

    /// Lets the queued requests pass that came before the hold.
    fn start_earlier_writes(&mut self, first: OpId) {
        let later = self.queue.iter().position(|id| *id >= first).unwrap_or(self.queue.len());
        let (mut later, hold) = (self.queue.split_off(later), self.hold.take());
        self.pump_queue();
        self.hold = hold;
        self.queue.append(&mut later);
    }

    /// Returns the mask of the peers whose disk is equal to the one here, as far as this replica
    /// knows, while writes are held. Two disks are equal if each replica names the other.
    #[must_use]
    pub fn equal_peers(&self) -> u32 {
        let still = matches!(self.hold, Some(Hold { stage: Stage::Still(_), .. }));
        // Only the primary knows that nothing is on its way to a peer. Without one, two
        // secondaries may differ in the last writes of a primary that has crashed, and only the one
        // that got them may know.
        let known = |peer: ReplicaId| {
            self.is_primary()
                || self.sees_primary().is_none() && self.al.suspect_extents(peer).is_empty()
        };
        let equal = |peer: ReplicaId| {
            self.in_sync(peer) && self.peers[usize::from(peer)].bits.count() == 0 && known(peer)
                || self.sees_primary() == Some(peer)
        };
        if still && self.unfilled() == 0 { self.mask_of(equal) } else { 0 }
    }
}
