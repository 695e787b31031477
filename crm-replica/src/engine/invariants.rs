//! What always holds between two events. Tests and the simulator check it after each event.

use super::Engine;
use super::peer::{Stage, Sync};
use super::state::Backing;
use crate::lineage::{Disk, NEVER};

impl<D: Clone> Engine<D> {
    pub(super) fn check_invariants(&self) {
        let (head, primary) = (&self.head, self.is_primary());
        assert_eq!(self.disk == Disk::Diskless, self.backing != Backing::Local);
        assert!(primary || !self.backing.is_remote(), "only a primary uses the disks of peers");
        let whole = head.consistent && head.current != NEVER;
        assert!(whole || self.disk <= Disk::Inconsistent, "the superblock denies the disk state");
        assert!(whole || !primary, "a primary has consistent data");
        assert!(head.progress.confirmed <= head.progress.checkpoint);
        assert!(head.progress.filled <= self.config.size);
        assert!(primary || self.fill.is_none(), "only a primary fills added space");
        assert!(self.locks.count() <= self.ops.len(), "a lock has outlived its request");
        assert!(self.comparisons.keys().all(|id| self.ops.contains_key(id)));
        let mut sources = 0;
        for peer in &self.peers {
            assert!(peer.stage != Stage::Down || peer.sync == Sync::None);
            let follows = peer.stage == Stage::Established && peer.primary;
            assert!(!(primary && follows), "two primaries are connected");
            match peer.sync {
                Sync::Target { .. } => sources += 1,
                Sync::Source { .. } => assert!(whole, "the source of a resync has consistent data"),
                Sync::None | Sync::Starting => {}
            }
        }
        assert!(sources <= usize::from(!primary), "a secondary has one source, a primary none");
    }
}
