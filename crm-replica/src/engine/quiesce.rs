//! Empties the activity log before this process makes way for the next one.
//!
//! The next process starts as after a crash, and copies what the log names. So writes are held, and
//! all extents are evicted in the usual way. The process may end at any step: the later, the less
//! is copied.

use super::Engine;
use crate::ids::{RequestId, RoundId};
use crate::lineage::Disk;

/// How far the replica has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quiesce {
    No,
    /// The writes that have begun have to end.
    Writing(RequestId),
    /// A flush and a checkpoint are in progress. Without them, an eviction would mark the last
    /// writes in the bitmaps.
    Settling(RequestId, RoundId),
    Evicting(RequestId),
    Done,
}

impl Quiesce {
    pub(super) fn holds_writes(self) -> bool {
        self != Self::No
    }

    pub(super) fn evicts(self) -> bool {
        matches!(self, Self::Evicting(_))
    }
}

impl<D: Clone> Engine<D> {
    pub(super) fn quiesce(&mut self, id: RequestId) {
        if self.quiesce.holds_writes() || self.closing() {
            return self.reply(id, Err(crate::Refusal::Busy));
        }
        self.quiesce = Quiesce::Writing(id);
    }

    /// Takes the next steps whose conditions are met.
    pub(super) fn quiesce_step(&mut self) {
        loop {
            let serves = || self.is_primary() && self.suspended().is_none();
            self.quiesce = match self.quiesce {
                Quiesce::No | Quiesce::Done => return,
                Quiesce::Writing(id) | Quiesce::Settling(id, _) | Quiesce::Evicting(id)
                    if self.disk == Disk::Diskless || self.log_is_empty() =>
                {
                    self.reply(id, Ok(()));
                    Quiesce::Done
                }
                Quiesce::Writing(_) if self.has_logged_writes() => return,
                Quiesce::Writing(id) if serves() => {
                    let flush = self.want_flush();
                    self.flush_step();
                    self.checkpoints.hurry(self.now);
                    Quiesce::Settling(id, flush)
                }
                Quiesce::Settling(_, flush)
                    if serves()
                        && (!self.flush.ended(flush) || self.checkpoints.is_busy(self.now)) =>
                {
                    return;
                }
                Quiesce::Writing(id) | Quiesce::Settling(id, _) => Quiesce::Evicting(id),
                Quiesce::Evicting(_) => return,
            };
        }
    }
}
