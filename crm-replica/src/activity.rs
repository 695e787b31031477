//! The activity log: the extents of 4 MiB that may differ between replicas after a crash, and the
//! replicas from which they may differ.
//!
//! The stored log is one block with up to 900 *zones*. A zone is usually one extent. Under
//! scattered writes the log *widens*: each zone then has 2, 4 or up to 64 extents, and a write
//! anywhere in a stored zone need not wait. Memory still tells the extents that were written. Only
//! a replica that crashes has to take all extents of its zones for hot.

use crate::bitmap::index;
use crate::ids::ReplicaId;
use std::collections::BTreeMap;

/// Size of an extent in bytes.
pub const EXTENT: u64 = 4 << 20;
/// Blocks in an extent.
pub const EXTENT_BLOCKS: u64 = EXTENT / crate::bitmap::BLOCK;
/// Maximum number of zones in a stored log.
pub const MOST_HOT: usize = 900;
/// A zone has at most 2 to the power of this many extents. The log then covers 225 GiB.
pub const WIDEST: u8 = 6;
/// Maximum number of zones that are evicted together.
const BATCH: usize = 64;

/// A hot extent.
#[derive(Debug, Clone, Copy, Default)]
struct Hot {
    used: u64,
    refs: u32,
    /// [`Suspects::now`].
    suspects: u32,
}

/// Neighbouring extents that are one entry of the stored log. At least one of them is hot.
#[derive(Debug, Clone)]
struct Zone {
    extents: Vec<Option<Hot>>,
    /// Number of the first write of the log that has it.
    since: u64,
    /// [`Suspects::crashed`].
    suspects: u32,
}

impl Zone {
    fn new(shift: u8, since: u64) -> Self {
        Self { extents: vec![None; 1 << shift], since, suspects: 0 }
    }

    fn hot(&self) -> impl Iterator<Item = &Hot> {
        self.extents.iter().flatten()
    }

    /// Returns the hot extents with their numbers, if this is the zone `number`.
    fn numbered(&self, number: u32) -> impl Iterator<Item = (u32, &Hot)> {
        let first = number << self.extents.len().ilog2();
        self.extents.iter().zip(0..).filter_map(move |(hot, at)| Some((first + at, hot.as_ref()?)))
    }
}

/// Returns the place of an extent in its zone.
fn slot(extent: u32, shift: u8) -> usize {
    index(u64::from(extent) & ((1 << shift) - 1))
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
}

/// The hot extents, and how they are used.
#[derive(Debug, Clone)]
pub struct ActivityLog {
    zones: BTreeMap<u32, Zone>,
    /// A zone has 2 to the power of this many extents.
    shift: u8,
    /// The largest `shift` that is allowed.
    widest: u8,
    clock: u64,
    most: usize,
    /// The suspects of all zones.
    suspects: u32,
    /// Number of the write of the log that the newest zone needs.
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
    fn has(self, zone: &Zone) -> bool {
        zone.since <= self.number && zone.suspects & !self.suspects == 0
    }
}

/// What a stored log holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// A zone has 2 to the power of this many extents.
    pub shift: u8,
    /// The zones with hot extents, ascending.
    pub zones: Vec<u32>,
    /// Mask of the replicas from which they may differ after a crash.
    pub suspects: u32,
}

impl Image {
    /// Returns the extents of each zone.
    pub fn extents(&self) -> impl Iterator<Item = std::ops::Range<u32>> {
        let width = 1 << self.shift;
        let firsts = self.zones.iter().map(move |zone| zone.saturating_mul(width));
        firsts.map(move |first| first..first.saturating_add(width))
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
    /// Returns an empty log with room for `most` zones. It does not widen.
    #[must_use]
    pub fn new(most: usize) -> Self {
        Self {
            zones: BTreeMap::new(),
            shift: 0,
            widest: 0,
            clock: 0,
            most: most.clamp(1, MOST_HOT),
            suspects: 0,
            wanted: 0,
            begun: Written::default(),
            stored: Written::default(),
        }
    }

    /// Loads all extents of the stored zones, and their suspects.
    pub fn load(&mut self, extents: &[u32], shift: u8, suspects: u32) {
        self.stored.suspects = suspects;
        for &extent in extents {
            (self.shift, self.suspects) = (shift, suspects);
            let new = || Zone { suspects, ..Zone::new(shift, 0) };
            let zone = self.zones.entry(extent >> shift).or_insert_with(new);
            zone.extents[slot(extent, shift)] = Some(Hot { suspects, ..Hot::default() });
        }
    }

    fn all(&self) -> impl Iterator<Item = (u32, &Hot)> {
        self.zones.iter().flat_map(|(number, zone)| zone.numbered(*number))
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Hot> {
        self.zones.values_mut().flat_map(|zone| zone.extents.iter_mut().flatten())
    }

    fn get(&self, extent: u32) -> Option<&Hot> {
        self.zones.get(&(extent >> self.shift))?.extents[slot(extent, self.shift)].as_ref()
    }

    fn get_mut(&mut self, extent: u32) -> Option<&mut Hot> {
        self.zones.get_mut(&(extent >> self.shift))?.extents[slot(extent, self.shift)].as_mut()
    }

    fn has_room(&self, first: u32, last: u32) -> bool {
        if self.is_too_wide() {
            return (first..=last).all(|extent| self.get(extent).is_some());
        }
        let (low, high, len) = (first >> self.shift, last >> self.shift, self.zones.len());
        let missing = || (low..=high).filter(|zone| !self.zones.contains_key(zone)).count();
        len == 0 || len + index(u64::from(high - low)) < self.most || len + missing() <= self.most
    }

    /// Holds the extents `first..=last` for a write: all or none.
    pub fn acquire(&mut self, first: u32, last: u32, suspects: Suspects) -> Acquired {
        self.clock += 1;
        if !self.has_room(first, last) {
            return Acquired::Full;
        }
        self.suspects |= suspects.crashed;
        let (clock, shift, stored, mut durable) = (self.clock, self.shift, self.stored, true);
        for extent in first..=last {
            let zone = self.zone(extent);
            zone.suspects |= suspects.crashed;
            durable &= stored.has(zone);
            let hot = zone.extents[slot(extent, shift)].get_or_insert_default();
            hot.used = clock;
            hot.refs += 1;
            hot.suspects |= suspects.now;
        }
        if durable { Acquired::Durable } else { Acquired::WriteFirst }
    }

    /// Returns the zone of an extent that is about to be hot.
    fn zone(&mut self, extent: u32) -> &mut Zone {
        self.zones.entry(extent >> self.shift).or_insert_with(|| {
            self.wanted = self.begun.number + 1;
            Zone::new(self.shift, self.wanted)
        })
    }

    /// Makes the following extents hot too, if the writes are sequential and there is room to
    /// spare. A wide zone has them anyway.
    pub fn read_ahead(&mut self, last: u32, end: u32) {
        if self.is_wide() || last.checked_sub(1).is_none_or(|before| self.get(before).is_none()) {
            return;
        }
        let new = Hot { used: self.clock, ..Hot::default() };
        for extent in last.saturating_add(1)..end.min(last.saturating_add(5)) {
            if self.zones.len() + 8 < self.most {
                self.zone(extent).extents[0].get_or_insert(new);
            }
        }
    }

    /// Releases what [`Self::acquire`] held.
    pub fn release(&mut self, first: u32, last: u32) {
        for extent in first..=last {
            if let Some(hot) = self.get_mut(extent) {
                hot.refs = hot.refs.saturating_sub(1);
            }
        }
    }

    /// Returns whether an extent is hot.
    #[must_use]
    pub fn is_hot(&self, extent: u64) -> bool {
        u32::try_from(extent).is_ok_and(|extent| self.get(extent).is_some())
    }

    // ---- the stored log

    /// Returns whether the stored log has all these extents and their suspects.
    #[must_use]
    pub fn durable(&self, first: u32, last: u32) -> bool {
        let mut zones = first >> self.shift..=last >> self.shift;
        zones.all(|number| self.zones.get(&number).is_some_and(|zone| self.stored.has(zone)))
    }

    /// Returns whether the stored log lacks an extent or a suspect.
    #[must_use]
    pub fn is_ahead(&self) -> bool {
        self.wanted > self.stored.number || self.suspects & !self.stored.suspects != 0
    }

    /// Returns the content for a write of the log. A suspect that it leaves out does not count as
    /// stored from now on.
    pub fn image(&mut self) -> Image {
        self.begun.suspects &= self.suspects;
        self.stored.suspects &= self.suspects;
        let zones = self.zones.keys().copied().collect();
        Image { shift: self.shift, zones, suspects: self.suspects }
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

    // ---- the width of the zones

    /// Lets a zone have up to 2 to the power of `widest` extents.
    pub fn allow(&mut self, widest: u8) {
        self.widest = widest.min(WIDEST);
    }

    /// Returns whether a zone has more than one extent.
    #[must_use]
    pub fn is_wide(&self) -> bool {
        self.shift > 0
    }

    /// Returns whether the zones are wider than is allowed now. No extent becomes hot until they
    /// have narrowed.
    #[must_use]
    pub fn is_too_wide(&self) -> bool {
        self.shift > self.widest
    }

    /// Returns how many zones the hot extents would take with another `shift`.
    fn count_with(&self, shift: u8) -> usize {
        let mut last = None;
        self.all()
            .filter(|(extent, _)| last.replace(extent >> shift) != Some(extent >> shift))
            .count()
    }

    /// Makes room by wider zones, and returns whether it did. It does not if even the widest would
    /// free few entries: a crash would then cost more for nothing.
    pub fn widen(&mut self) -> bool {
        if self.shift >= self.widest || self.count_with(self.widest) > self.most * 4 / 5 {
            return false;
        }
        let frees = |shift: &u8| self.count_with(*shift) < self.zones.len();
        let Some(shift) = (self.shift + 1..=self.widest).find(frees) else { return false };
        self.wanted = self.begun.number + 1;
        self.regroup(shift);
        true
    }

    /// Makes the zones as narrow as the hot extents allow. Returns whether they have changed.
    pub fn narrow(&mut self) -> bool {
        let fitting = (0..self.shift).find(|shift| self.count_with(*shift) <= self.most);
        fitting.map(|shift| self.regroup(shift)).is_some()
    }

    fn regroup(&mut self, shift: u8) {
        for (number, old) in std::mem::take(&mut self.zones) {
            // A part of a stored zone is stored too. A larger one is not.
            let since = if shift < self.shift { old.since } else { self.wanted };
            for (extent, hot) in old.numbered(number) {
                let zone =
                    self.zones.entry(extent >> shift).or_insert_with(|| Zone::new(shift, since));
                zone.suspects |= old.suspects;
                zone.extents[slot(extent, shift)] = Some(*hot);
            }
        }
        self.shift = shift;
    }

    // ---- suspects

    /// Returns whether `peer` may differ from this replica in an extent although no bit says so.
    #[must_use]
    pub fn is_suspect(&self, peer: ReplicaId, extent: u32) -> bool {
        self.get(extent).is_some_and(|hot| peer.is_in(hot.suspects))
    }

    /// Returns all extents for which [`Self::is_suspect`] holds.
    #[must_use]
    pub fn suspect_extents(&self, peer: ReplicaId) -> Vec<u32> {
        self.all().filter(|(_, hot)| peer.is_in(hot.suspects)).map(|(extent, _)| extent).collect()
    }

    /// Records that this replica is about to resync `peer`. The peer then clears its own marks
    /// about the two, so only the log here can tell what a crash here may lose.
    pub fn source_of(&mut self, peer: ReplicaId) {
        for zone in self.zones.values_mut() {
            zone.suspects |= peer.bit();
            self.suspects |= peer.bit();
        }
    }

    /// Returns whether the stored log names this replica as a suspect, if it is one.
    #[must_use]
    pub fn tells_of(&self, peer: ReplicaId) -> bool {
        peer.is_in(self.stored.suspects) || !peer.is_in(self.suspects)
    }

    /// Clears the mask of peers that may differ, because the bitmaps in memory now mark them.
    pub fn noted(&mut self) {
        self.all_mut().for_each(|hot| hot.suspects = 0);
    }

    /// Takes a replica that has the same data out of the mask of peers that may differ.
    pub fn same_as(&mut self, peer: ReplicaId) {
        self.all_mut().for_each(|hot| hot.suspects &= !peer.bit());
    }

    /// Records that these extents are equal on all replicas in `mask`, except for extents that are
    /// held.
    pub fn agreed(&mut self, extents: &[u32], mask: u32) {
        for extent in extents {
            if let Some(hot) = self.get_mut(*extent).filter(|hot| hot.refs == 0) {
                hot.suspects &= !mask;
            }
        }
    }

    // ---- eviction

    /// Returns all hot extents, ascending.
    #[must_use]
    pub fn extents(&self) -> Vec<u32> {
        self.all().map(|(extent, _)| extent).collect()
    }

    /// Returns how many zones are evicted together.
    #[must_use]
    pub fn batch(&self) -> usize {
        BATCH.min(self.most.div_ceil(4))
    }

    /// Returns the extents of the least recently used zones that are not held.
    #[must_use]
    pub fn victims(&self) -> Vec<u32> {
        let free = |zone: &Zone| self.stored.has(zone) && zone.hot().all(|hot| hot.refs == 0);
        let mut idle: Vec<_> = self.zones.iter().filter(|(_, zone)| free(zone)).collect();
        idle.sort_by_cached_key(|(_, zone)| zone.hot().map(|hot| hot.used).max());
        idle.truncate(self.batch());
        let extents = idle.into_iter().flat_map(|(number, zone)| zone.numbered(*number));
        extents.map(|(extent, _)| extent).collect()
    }

    /// Returns a batch of the extents that were not used after `stamp`, and have no suspect among
    /// `peers`.
    #[must_use]
    pub fn idle(&self, stamp: u64, peers: u32) -> Vec<u32> {
        let idle = |hot: &Hot| hot.refs == 0 && hot.used <= stamp && hot.suspects & peers == 0;
        let all = self.all().filter(|(_, hot)| idle(hot));
        all.take(BATCH << self.shift).map(|(extent, _)| extent).collect()
    }

    /// Returns the present time stamp, for [`Self::evict`].
    #[must_use]
    pub fn stamp(&self) -> u64 {
        self.clock
    }

    /// Removes those of `extents` that are not held and were not used after `stamp`. Returns them.
    pub fn evict(&mut self, extents: &[u32], stamp: u64) -> Vec<u32> {
        let mut gone = Vec::new();
        for &extent in extents {
            let Some(zone) = self.zones.get_mut(&(extent >> self.shift)) else { continue };
            let hot = &mut zone.extents[slot(extent, self.shift)];
            gone.extend(hot.take_if(|hot| hot.refs == 0 && hot.used <= stamp).map(|_| extent));
        }
        self.zones.retain(|_, zone| zone.hot().next().is_some());
        self.suspects = self.zones.values().fold(0, |all, zone| all | zone.suspects);
        if self.zones.is_empty() {
            self.shift = 0;
        }
        gone
    }

    /// Returns whether no extent is hot.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.zones.is_empty()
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
        assert_eq!((al.suspect_extents(ReplicaId(2)), al.suspects), (vec![], u32::MAX));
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

    /// Returns a full log of five extents that may widen.
    fn full(extents: [u32; 5]) -> ActivityLog {
        let mut al = ActivityLog::new(5);
        al.allow(3);
        for extent in extents {
            al.acquire(extent, extent, Suspects::OWN);
            al.release(extent, extent);
        }
        store(&mut al);
        al
    }

    #[test]
    fn a_wide_log_names_neighbours_and_narrows_when_they_are_gone() {
        let mut al = full([0, 3, 4, 9, 17]);
        assert!(al.widen() && !al.durable(3, 3));
        assert_eq!(al.image(), Image { shift: 2, zones: vec![0, 1, 2, 4], suspects: u32::MAX });
        store(&mut al);
        let stamp = al.stamp();
        assert_eq!(al.acquire(18, 18, Suspects::OWN), Acquired::Durable);
        assert!(!al.narrow(), "the six extents lie in six pairs");
        assert_eq!(al.evict(&al.idle(stamp, 0), stamp), [0, 3, 4, 9, 17]);
        assert!(al.narrow() && al.durable(18, 18));
        assert_eq!(al.acquire(19, 19, Suspects::OWN), Acquired::WriteFirst);
    }

    #[test]
    fn extents_that_lie_far_apart_do_not_widen_the_log() {
        assert!(!full([0, 8, 16, 24, 32]).widen());
    }
}
