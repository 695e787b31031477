//! The activity log: the extents of 4 MiB that may differ between replicas after a crash, and the
//! replicas from which they may differ.

use crate::bitmap::index;
use crate::ids::ReplicaId;
use std::collections::BTreeMap;

/// Size of an extent in bytes.
pub const EXTENT: u64 = 4 << 20;
/// Blocks in an extent.
pub const EXTENT_BLOCKS: u64 = EXTENT / crate::bitmap::BLOCK;
/// Maximum number of extents in a stored log.
pub const MOST_HOT: usize = 900;
/// Maximum number of extents that are evicted together.
const BATCH: usize = 64;

#[derive(Debug, Clone, Copy)]
struct Hot {
    used: u64,
    refs: u32,
    /// Number of the first write of the log that has it.
    since: u64,
    suspects: Suspects,
}

/// Masks of the replicas from which an extent may differ although no bit of a bitmap says so.
///
/// A primary marks in its own bitmaps which replicas may lack a write. So a write that came from a
/// primary makes all replicas suspects except that primary. A write that was made here makes
/// none while the process runs, because the bitmaps in memory are complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Suspects {
    /// While this process runs.
    now: u32,
    /// After a crash of this process.
    crashed: u32,
}

impl Suspects {
    /// A write that this replica made as primary.
    pub const OWN: Self = Self { now: 0, crashed: u32::MAX };

    /// Returns the suspects after a write of the primary `peer`, which went to the replicas in
    /// `mask`. A primary without a disk is not among them, and keeps no marks.
    #[must_use]
    pub fn of_primary(peer: ReplicaId, mask: u32) -> Self {
        Self { now: !peer.bit(), crashed: !(mask & peer.bit()) }
    }

    fn add(&mut self, more: Self) {
        self.now |= more.now;
        self.crashed |= more.crashed;
    }
}

/// The hot extents, and how they are used.
#[derive(Debug, Clone)]
pub struct ActivityLog {
    hot: BTreeMap<u32, Hot>,
    clock: u64,
    most: usize,
    /// The suspects of all hot extents after a crash.
    suspects: u32,
    /// Number of the write of the log that the newest extent needs.
    wanted: u64,
    /// The last write of the log that has begun, and the last that has ended.
    begun: Written,
    stored: Written,
}

/// A write of the log.
#[derive(Debug, Clone, Copy, Default)]
struct Written {
    number: u64,
    /// The suspects that it names, as do all later ones that have begun.
    suspects: u32,
}

impl Written {
    fn has(self, hot: &Hot) -> bool {
        hot.since <= self.number && hot.suspects.crashed & !self.suspects == 0
    }
}

/// Outcome of [`ActivityLog::acquire`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acquired {
    /// The stored log has all extents: the write may start.
    Durable,
    /// The extents are held, but the log has to be written first.
    WriteFirst,
    /// Nothing is held, because there is no room: extents have to be evicted first.
    Full,
}

impl ActivityLog {
    /// Returns an empty log with room for `most` extents.
    #[must_use]
    pub fn new(most: usize) -> Self {
        let (most, none) = (most.clamp(1, MOST_HOT), Written::default());
        Self {
            hot: BTreeMap::new(),
            clock: 0,
            most,
            suspects: 0,
            wanted: 0,
            begun: none,
            stored: none,
        }
    }

    /// Loads the stored extents and their suspects.
    pub fn load(&mut self, extents: &[u32], suspects: u32) {
        self.stored.suspects = suspects;
        self.suspects = if extents.is_empty() { 0 } else { suspects };
        let suspects = Suspects { now: suspects, crashed: suspects };
        for &extent in extents {
            self.hot.insert(extent, Hot { used: 0, refs: 0, since: 0, suspects });
        }
    }

    /// Holds the extents `first..=last` for a write: all or none.
    pub fn acquire(&mut self, first: u32, last: u32, suspects: Suspects) -> Acquired {
        self.clock += 1;
        let len = self.hot.len();
        let missing = || (first..=last).filter(|e| !self.hot.contains_key(e)).count();
        if len + index(u64::from(last - first)) >= self.most
            && len > 0
            && len + missing() > self.most
        {
            return Acquired::Full;
        }
        self.suspects |= suspects.crashed;
        let (clock, stored, mut durable) = (self.clock, self.stored, true);
        for extent in first..=last {
            let hot = self.heat(extent);
            hot.used = clock;
            hot.refs += 1;
            hot.suspects.add(suspects);
            durable &= stored.has(hot);
        }
        if durable { Acquired::Durable } else { Acquired::WriteFirst }
    }

    /// Makes an extent hot, if it is not.
    fn heat(&mut self, extent: u32) -> &mut Hot {
        self.hot.entry(extent).or_insert_with(|| {
            self.wanted = self.begun.number + 1;
            Hot { used: self.clock, refs: 0, since: self.wanted, suspects: Suspects::default() }
        })
    }

    /// Makes the following extents hot too, if the writes are sequential and there is room to
    /// spare.
    pub fn read_ahead(&mut self, last: u32, end: u32) {
        let Some(before) = last.checked_sub(1) else { return };
        if !self.hot.contains_key(&before) {
            return;
        }
        for extent in last.saturating_add(1)..end.min(last.saturating_add(5)) {
            if self.hot.len() + 8 < self.most {
                self.heat(extent);
            }
        }
    }

    /// Releases what [`Self::acquire`] held.
    pub fn release(&mut self, first: u32, last: u32) {
        for extent in first..=last {
            if let Some(hot) = self.hot.get_mut(&extent) {
                hot.refs = hot.refs.saturating_sub(1);
            }
        }
    }

    /// Returns whether an extent is hot.
    #[must_use]
    pub fn is_hot(&self, extent: u64) -> bool {
        u32::try_from(extent).is_ok_and(|extent| self.hot.contains_key(&extent))
    }

    /// Returns whether the stored log has all these extents and their suspects.
    #[must_use]
    pub fn durable(&self, first: u32, last: u32) -> bool {
        (first..=last).all(|e| self.hot.get(&e).is_some_and(|h| self.stored.has(h)))
    }

    /// Returns whether the stored log lacks an extent or a suspect.
    #[must_use]
    pub fn is_ahead(&self) -> bool {
        self.wanted > self.stored.number || self.suspects & !self.stored.suspects != 0
    }

    /// Returns the extents and the suspects for a write of the log. A suspect that it leaves out
    /// does not count as stored from now on.
    pub fn image(&mut self) -> (Vec<u32>, u32) {
        self.begun.suspects &= self.suspects;
        self.stored.suspects &= self.suspects;
        (self.extents(), self.suspects)
    }

    /// Records that the next [`Self::image`] is one whose end [`Self::written`] will report. Only
    /// one such write is in progress at a time.
    pub fn begin_write(&mut self) {
        self.begun = Written { number: self.begun.number + 1, suspects: self.suspects };
    }

    /// Records that this write is stored.
    pub fn written(&mut self) {
        self.stored = self.begun;
    }

    /// Returns the replicas from which any hot extent may differ if this process dies. The mask is
    /// stored with the log.
    #[must_use]
    pub fn suspects(&self) -> u32 {
        self.suspects
    }

    /// Returns the hot extents in which `peer` may differ from this replica although no bit says
    /// so.
    #[must_use]
    pub fn suspect_extents(&self, peer: ReplicaId) -> Vec<u32> {
        self.hot.iter().filter(|(_, h)| peer.is_in(h.suspects.now)).map(|(e, _)| *e).collect()
    }

    /// Records that this replica is about to resync `peer`. The peer then clears its own marks
    /// about the two, so only the log here can tell what a crash here may lose.
    pub fn source_of(&mut self, peer: ReplicaId) {
        for hot in self.hot.values_mut() {
            hot.suspects.crashed |= peer.bit();
            self.suspects |= peer.bit();
        }
    }

    /// Returns whether the stored log names this replica as a suspect, if it is one.
    #[must_use]
    pub fn tells_of(&self, peer: ReplicaId) -> bool {
        peer.is_in(self.stored.suspects) || !peer.is_in(self.suspects())
    }

    /// Clears the mask of peers that may differ, because the bitmaps in memory now mark them.
    pub fn noted(&mut self) {
        for hot in self.hot.values_mut() {
            hot.suspects.now = 0;
        }
    }

    /// Takes a replica that has the same data out of the mask of peers that may differ.
    pub fn same_as(&mut self, peer: ReplicaId) {
        for hot in self.hot.values_mut() {
            hot.suspects.now &= !peer.bit();
        }
    }

    /// Records that these extents are equal on all replicas in `mask`, except for extents that are
    /// held.
    pub fn agreed(&mut self, extents: &[u32], mask: u32) {
        for extent in extents {
            if let Some(hot) = self.hot.get_mut(extent).filter(|h| h.refs == 0) {
                hot.suspects.now &= !mask;
            }
        }
    }

    /// Returns all hot extents, ascending.
    #[must_use]
    pub fn extents(&self) -> Vec<u32> {
        self.hot.keys().copied().collect()
    }

    /// Returns the least recently used extents that are not held.
    #[must_use]
    pub fn victims(&self) -> Vec<u32> {
        let mut idle: Vec<(u64, u32)> = self
            .hot
            .iter()
            .filter(|(_, h)| h.refs == 0 && self.stored.has(h))
            .map(|(e, h)| (h.used, *e))
            .collect();
        idle.sort_unstable();
        idle.truncate(BATCH.min(self.most.div_ceil(4).max(1)));
        idle.into_iter().map(|(_, e)| e).collect()
    }

    /// Returns the present time stamp, for [`Self::evict`].
    #[must_use]
    pub fn stamp(&self) -> u64 {
        self.clock
    }

    /// Removes those of `extents` that are not held and were not used after `stamp`. Returns them.
    pub fn evict(&mut self, extents: &[u32], stamp: u64) -> Vec<u32> {
        let gone: Vec<u32> = extents
            .iter()
            .copied()
            .filter(|e| self.hot.get(e).is_some_and(|h| h.refs == 0 && h.used <= stamp))
            .collect();
        for extent in &gone {
            self.hot.remove(extent);
        }
        self.suspects = self.hot.values().fold(0, |all, hot| all | hot.suspects.crashed);
        gone
    }

    /// Returns whether no extent is hot.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hot.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(al: &mut ActivityLog) {
        al.begin_write();
        al.image();
        al.written();
    }

    #[test]
    fn a_suspect_that_a_write_in_progress_leaves_out_is_stored_again() {
        let mut al = ActivityLog::new(4);
        al.acquire(1, 1, Suspects::OWN);
        al.acquire(2, 2, Suspects::of_primary(ReplicaId(1), 7));
        store(&mut al);
        al.release(1, 1);
        al.evict(&[1], al.stamp());
        al.begin_write();
        al.image();
        assert_eq!(al.acquire(2, 2, Suspects::OWN), Acquired::WriteFirst);
        al.written();
        assert!(al.is_ahead() && !al.durable(2, 2));
    }

    #[test]
    fn held_extents_are_never_evicted_and_room_is_made() {
        let mut al = ActivityLog::new(4);
        assert_eq!(al.acquire(0, 0, Suspects::OWN), Acquired::WriteFirst);
        store(&mut al);
        assert_eq!(al.acquire(0, 0, Suspects::OWN), Acquired::Durable);
        for e in 1..4 {
            assert_eq!(al.acquire(e, e, Suspects::OWN), Acquired::WriteFirst);
        }
        store(&mut al);
        assert_eq!(al.acquire(9, 9, Suspects::OWN), Acquired::Full);
        assert!(al.victims().is_empty());
        al.release(2, 2);
        assert_eq!(al.victims(), vec![2]);
        let stamp = al.stamp();
        assert_eq!(al.evict(&[2, 1], stamp), vec![2]);
        assert_eq!(al.acquire(9, 9, Suspects::OWN), Acquired::WriteFirst);
    }

    #[test]
    fn a_new_suspect_of_a_hot_extent_is_stored_before_the_write() {
        let mut al = ActivityLog::new(4);
        al.acquire(3, 3, Suspects::of_primary(ReplicaId(1), 7));
        store(&mut al);
        assert_eq!(al.acquire(3, 3, Suspects::of_primary(ReplicaId(1), 7)), Acquired::Durable);
        assert_eq!(
            (al.suspect_extents(ReplicaId(1)), al.suspect_extents(ReplicaId(2))),
            (vec![], vec![3])
        );
        al.begin_write();
        assert_eq!(al.acquire(3, 3, Suspects::of_primary(ReplicaId(2), 7)), Acquired::WriteFirst);
        // A write of the log that was already in flight does not contain the new suspect.
        al.written();
        assert!(!al.durable(3, 3));
        store(&mut al);
        assert!(al.durable(3, 3));
        assert_eq!(
            (al.suspect_extents(ReplicaId(1)), al.suspect_extents(ReplicaId(2))),
            (vec![3], vec![3])
        );
        al.release(3, 3);
        al.release(3, 3);
        al.release(3, 3);
        al.agreed(&[3], 0b10);
        assert_eq!(
            (al.suspect_extents(ReplicaId(1)), al.suspect_extents(ReplicaId(2))),
            (vec![], vec![3])
        );
        al.same_as(ReplicaId(2));
        assert_eq!(al.suspect_extents(ReplicaId(2)), vec![]);
        al.acquire(3, 3, Suspects::of_primary(ReplicaId(1), 7));
        al.noted();
        assert_eq!((al.suspect_extents(ReplicaId(2)), al.suspects()), (vec![], u32::MAX));
    }

    #[test]
    fn a_source_suspects_its_target_in_the_stored_log() {
        let mut al = ActivityLog::new(4);
        assert!(al.tells_of(ReplicaId(1)), "nothing is hot");
        al.acquire(3, 3, Suspects::of_primary(ReplicaId(1), 7));
        store(&mut al);
        assert!(al.tells_of(ReplicaId(1)) && al.durable(3, 3));
        al.source_of(ReplicaId(1));
        assert!(!al.tells_of(ReplicaId(1)) && al.suspect_extents(ReplicaId(1)).is_empty());
        store(&mut al);
        assert!(al.tells_of(ReplicaId(1)) && al.durable(3, 3));
    }

    #[test]
    fn a_write_wider_than_the_log_still_goes_when_the_log_is_empty() {
        let mut al = ActivityLog::new(2);
        assert_eq!(al.acquire(0, 3, Suspects::OWN), Acquired::WriteFirst);
    }
}
