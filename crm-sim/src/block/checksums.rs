//! The checksums and pins of a replica. The daemon's own rules decide what is stored, and judge
//! blocks and disks. Only their storage is simulated.

use super::medium::{Fail, LOST, Medium};
use super::plant::Plant;
use super::units::{Data, EXTENT_BLOCKS};
use crm_replica::Token;
use crm_replica::bitmap::{index, number};
use crm_replica::checksums::{Batch, Cache, Record, ZERO};
use crm_replica::event::{Checked, Read};
use crm_replica::identity::{Evidence, Labelled, Pins, Verdict};
use crm_replica::meta::{self, Loss, Piece, Stored};
use crm_replica::ranges::Ranges;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Hints are stored after one of this many writes.
const WRITES_PER_HINT: u64 = 3;
/// Of the blocks with a checksum, one in this many is sampled.
const SAMPLED: usize = 16;

/// What survives a crash.
#[derive(Debug, Clone, Default)]
pub(super) struct Shelf {
    pages: BTreeMap<u32, Vec<u32>>,
    pins: Vec<u8>,
}

/// The checksums of a replica.
#[derive(Debug, Default)]
pub(super) struct Checksums {
    pub(super) shelf: Shelf,
    cache: Cache,
    /// `None` = the metadata is on the disk itself, which needs none.
    pins: Option<Pins>,
    /// Extents in the stored activity log.
    hot: Ranges<u32>,
    /// When each flush in progress began, by its token.
    flushes: BTreeMap<Token, u64>,
    writes: u64,
}

/// Returns the checksum of a block with this content.
fn sum(value: u64) -> u32 {
    let folded = u32::try_from((value ^ value >> 32) & 0x7fff_ffff).unwrap_or(0) + 1;
    if value == 0 { ZERO } else { folded }
}

/// Splits blocks into the parts that lie in one extent each.
fn by_extent(blocks: Range<u64>) -> impl Iterator<Item = (u32, Range<usize>)> {
    (blocks.start / EXTENT_BLOCKS..blocks.end.div_ceil(EXTENT_BLOCKS)).map(move |extent| {
        let within = |b: u64| index(b.saturating_sub(extent * EXTENT_BLOCKS).min(EXTENT_BLOCKS));
        (u32::try_from(extent).unwrap_or(u32::MAX), within(blocks.start)..within(blocks.end))
    })
}

impl Checksums {
    /// Starts as a new process does, with what is stored.
    fn attach(&mut self, stored: &Stored, pinned: bool) {
        let hot = stored.logged.iter().map(|extent| *extent..extent + 1).collect();
        let doubted: BTreeSet<u32> =
            stored.logged.iter().copied().filter(|_| !stored.head.clean).collect();
        let pins = pinned.then(|| Pins::decode(&self.shelf.pins, 0).unwrap_or_default());
        let shelf = std::mem::take(&mut self.shelf);
        *self = Self { shelf, cache: Cache::new(doubted), pins, hot, ..Self::default() };
    }

    /// Discards all checksums and pins.
    pub(super) fn void(&mut self) {
        let batch = self.cache.forget_all();
        self.store(&batch);
        self.release(&(0..u64::MAX));
    }

    fn load(&mut self, extent: u32) {
        if let Some(ticket) = self.cache.need(extent) {
            self.cache.loaded(ticket, self.shelf.pages.get(&extent).cloned());
        }
    }

    fn get(&mut self, blocks: Range<u64>) -> Vec<Record> {
        let mut records = Vec::new();
        for (extent, part) in by_extent(blocks) {
            self.load(extent);
            records.extend(self.cache.get(extent, part));
        }
        records
    }

    /// Returns the blocks that have a stored checksum, with their records.
    fn stored(&mut self) -> impl Iterator<Item = (u64, Record)> + use<> {
        let mut known = Vec::new();
        for extent in self.shelf.pages.keys().copied().collect::<Vec<_>>() {
            self.load(extent);
            let records = self.cache.get(extent, 0..index(EXTENT_BLOCKS));
            let blocks = (u64::from(extent) * EXTENT_BLOCKS..).zip(records);
            known.extend(blocks.filter(|(_, record)| *record != Record::Unknown));
        }
        known.into_iter()
    }

    fn put(&mut self, first: u64, records: &[Record]) {
        let mut done = 0;
        for (extent, part) in by_extent(first..first + number(records.len())) {
            let own = &records[done..done + part.len()];
            done += own.len();
            if number(own.len()) == EXTENT_BLOCKS && !own.iter().any(|record| record.has_data()) {
                self.cache.forget(extent..extent + 1);
            } else if !own.is_empty() {
                if !self.cache.takes(extent, own) {
                    self.load(extent);
                }
                self.cache.put(extent, part.start, own);
            }
        }
    }

    fn store(&mut self, batch: &Batch) {
        self.shelf.pages.retain(|extent, _| !batch.clear.iter().any(|gone| gone.contains(extent)));
        self.shelf.pages.extend(batch.pages.iter().cloned());
        self.cache.stored(batch);
        self.cache.shrink(2);
    }

    fn store_pins(&mut self) {
        if let Some(pins) = &mut self.pins {
            let blocks;
            (self.shelf.pins, blocks) = pins.encode(0);
            pins.stored(blocks);
        }
    }

    /// Removes the pins of blocks that are about to be written.
    pub(super) fn release(&mut self, blocks: &Range<u64>) {
        if self.pins.as_mut().is_some_and(|pins| pins.release(blocks)) {
            self.store_pins();
        }
    }

    /// Records a write that has ended.
    pub(super) fn wrote(&mut self, first: u64, values: &[u64], ok: bool) {
        let record = |value: &u64| match *value {
            value if ok && value != LOST => Record::Certain(sum(value)),
            _ => Record::Unknown,
        };
        let records: Vec<Record> = values.iter().map(record).collect();
        if self.pins.is_some() && values.iter().any(|value| *value != 0) {
            let before = self.get(first..first + number(values.len()));
            self.pins.iter_mut().for_each(|pins| pins.wrote(first, &before, &records));
        }
        self.put(first, &records);
        self.writes += 1;
        if self.writes.is_multiple_of(WRITES_PER_HINT) {
            self.cache.next_noted(1).into_iter().for_each(|extent| self.load(extent));
            let hints = self.cache.take_hints(&self.hot, 1);
            self.store(&hints);
        }
    }

    pub(super) fn flush_begins(&mut self, token: Token) {
        self.flushes.insert(token, self.cache.now());
    }

    pub(super) fn flush_ends(&mut self, token: Token, ok: bool) {
        if let Some(began) = self.flushes.remove(&token) {
            self.flushed(began, ok);
        }
    }

    fn flushed(&mut self, began: u64, ok: bool) {
        if ok {
            return self.cache.flushed(began);
        }
        self.cache.flush_failed();
        self.pins.iter_mut().for_each(Pins::flush_failed);
    }

    /// Compares blocks with their checksums.
    pub(super) fn check(&mut self, medium: &mut Medium, blocks: Range<u64>) -> Vec<Checked> {
        let unreadable = medium.reads.strikes();
        let check = |(block, record): (u64, Record)| match medium.value(block) {
            _ if unreadable || medium.bad.contains(&block) => record.unreadable(),
            value if value & LOST != 0 => Record::Unknown.unreadable(),
            value => record.judge(sum(value)),
        };
        blocks.clone().zip(self.get(blocks)).map(check).collect()
    }

    /// Returns whether a block with this content differs from a hint.
    pub(super) fn is_suspect(&mut self, block: u64, value: u64) -> bool {
        matches!(self.get(block..block + 1)[0].judge(sum(value)), Checked::Suspect { .. })
    }

    /// Returns how many of the blocks are a hole, up to the first that is thought to have data.
    pub(super) fn hole(&mut self, medium: &Medium, blocks: Range<u64>) -> u64 {
        let empty = |block: &u64| medium.value(*block) == 0 && !medium.is_bad(*block);
        let end = blocks.start + number(blocks.clone().take_while(empty).count());
        number(self.get(blocks.start..end).iter().take_while(|record| !record.has_data()).count())
    }

    /// Reads blocks. A `strict` read takes none that differs from a hint.
    pub(super) fn read(
        &mut self,
        medium: &mut Medium,
        blocks: Range<u64>,
        strict: bool,
    ) -> Result<Read<Data>, ()> {
        let value = |(block, checked): (u64, Checked)| match checked {
            Checked::Good(ZERO) => Ok(0),
            Checked::Damaged { .. } => Err(()),
            Checked::Suspect { .. } if strict => Err(()),
            Checked::Good(_) | Checked::Unknown(_) | Checked::Suspect { .. } => Ok(block),
        };
        let first = blocks.start;
        let checked = self.check(medium, blocks);
        let contents = medium.values(first, number(checked.len())).iter().copied();
        let values: Data = contents.zip(checked).map(value).collect::<Result<_, _>>()?;
        Ok(if values.iter().all(|value| *value == 0) { Read::Zero } else { Read::Data(values) })
    }

    /// Makes the hints of blocks certain that a strict read has just confirmed.
    pub(super) fn confirm(&mut self, blocks: Range<u64>) {
        let mut records = self.get(blocks.clone());
        if records.iter().any(|record| matches!(record, Record::Hint(_))) {
            records.iter_mut().for_each(|r| *r = r.sum().map_or(Record::Unknown, Record::Certain));
            self.put(blocks.start, &records);
        }
    }

    /// Makes the checksum of a lost block certain again if the block still has the damage.
    pub(super) fn recall(&mut self, medium: &Medium, block: u64, loss: Loss) {
        if let Loss::Damaged { is, expected } = loss
            && !matches!(self.get(block..block + 1)[0], Record::Certain(_))
            && (medium.bad.contains(&block) || sum(medium.value(block)) == is)
        {
            self.put(block, &[Record::Certain(expected)]);
        }
    }

    /// Makes each of `sums` certain that its block really has.
    pub(super) fn certify(&mut self, medium: &mut Medium, first: u64, sums: &[u32]) {
        let checked = self.check(medium, first..first + number(sums.len()));
        for ((block, checked), right) in (first..).zip(checked).zip(sums) {
            if checked.sum() == Some(*right) {
                self.put(block, &[Record::Certain(*right)]);
            }
        }
    }

    /// Stores the checksums and pins that a write of metadata relies on.
    pub(super) fn store_for(&mut self, pieces: &[Piece], medium: &mut Medium, plant: Plant) {
        let (logged, head) =
            (pieces.iter().find_map(meta::logged), pieces.iter().any(meta::is_head));
        match logged {
            Some(extents) => self.hot = extents,
            None if head => {}
            None => return,
        }
        let clean = pieces.iter().any(meta::is_clean_head);
        let hot = if clean { Ranges::default() } else { self.hot.clone() };
        self.cache.leaving(&hot).into_iter().for_each(|extent| self.load(extent));
        let pinning = head && self.pins.as_mut().is_some_and(Pins::choose);
        let mut batch = self.cache.take_cold(&hot);
        if batch.flush || pinning {
            // The state machine learns of a failure by its own next flush.
            let ok = medium.flushes == Fail::Never;
            if ok && plant != Plant::ChecksumsBeforeData {
                let blocks = medium.begin_flush();
                medium.harden(u64::MAX, &blocks);
            }
            self.flushed(self.cache.now(), ok);
            batch = self.cache.take_cold(&hot);
        }
        self.store(&batch);
        if pinning {
            self.pins.iter_mut().for_each(Pins::flushed);
            self.store_pins();
        }
    }

    /// Starts the checksums of a replica, and judges the disk that it finds.
    pub(super) fn recognise(
        &mut self,
        stored: &Stored,
        medium: &Medium,
        tenant: u64,
        plant: Plant,
    ) -> Verdict {
        // Every other machine has its metadata in files. The flushes for pins hide missing ones.
        self.attach(stored, tenant % 2 == 1);
        if plant == Plant::HintsCertain {
            self.cache = Cache::default();
        }
        let head = &stored.head;
        let label = match medium.label {
            None => Labelled::Missing,
            Some(label) if label.owner != tenant => Labelled::Other("another".to_owned()),
            Some(label) if label.disk == head.disk => Labelled::Same,
            Some(_) => Labelled::Earlier,
        };
        let (blocks, pinned) = (meta::blocks(head.size), self.pins.is_some());
        let blank = medium.values(0, blocks).iter().all(|value| *value == 0);
        let mut evidence = Evidence { label, blank, written: true, pinned, ..Evidence::default() };
        for pin in self.pins.iter().flat_map(Pins::all) {
            evidence.pin(*pin, sum(medium.value(pin.block)));
        }
        let sampled = pinned && (head.clean || head.consistent);
        let telling = self.stored().filter(|(_, record)| sampled && record.has_data());
        for (block, record) in telling.step_by(SAMPLED) {
            evidence.sample(record, sum(medium.value(block)));
        }
        evidence.verdict()
    }

    /// Checks that no undamaged block of a consistent replica that starts differs from a certain
    /// checksum or a pin.
    pub(super) fn check_at_start(
        &mut self,
        stored: &Stored,
        medium: &Medium,
    ) -> Result<(), String> {
        let pins = self.pins.iter().flat_map(Pins::all);
        let mut known: Vec<_> = pins.map(|pin| (pin.block, Record::Certain(pin.sum))).collect();
        known.extend(self.stored().filter(|_| stored.head.consistent));
        let condemned = |(block, record): &(u64, Record)| {
            matches!(record, Record::Certain(right) if *right != sum(medium.value(*block)))
                && !medium.is_bad(*block)
        };
        known.into_iter().find(condemned).map_or(Ok(()), |(block, record)| {
            Err(format!("{record:?} for {} in block {block}", medium.value(block)))
        })
    }
}
