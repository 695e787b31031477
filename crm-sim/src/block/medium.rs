//! A data disk: its content, what a power failure leaves of it, and how it fails.

use crm_replica::bitmap::{index, number};
use crm_replica::meta::Loss;
use crm_replica::{OpId, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Marks a block that was written only in part when the power failed.
pub(super) const TORN: u64 = 1 << 62;
/// Marks data that was on a disk before the volume used it.
const WASTE: u64 = 1 << 61;
/// The mark of a block that no replica could supply.
pub(super) const LOST: u64 = 1 << 60;

/// How requests of one kind fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Fail {
    #[default]
    Never,
    Once,
    Always,
}

impl Fail {
    /// Returns whether this request fails.
    pub(super) fn strikes(&mut self) -> bool {
        match *self {
            Self::Never => false,
            Self::Once => {
                *self = Self::Never;
                true
            }
            Self::Always => true,
        }
    }
}

/// A request to the disk.
#[derive(Debug, Clone)]
pub(super) enum Work {
    Write {
        op: OpId,
        first: u64,
        values: Vec<u64>,
        fua: bool,
    },
    Read {
        op: OpId,
        first: u64,
        count: u64,
        strict: bool,
    },
    Recall {
        op: OpId,
        block: u64,
        loss: Loss,
    },
    Certify {
        op: OpId,
        first: u64,
        sums: Vec<u32>,
    },
    Probe {
        op: OpId,
        first: u64,
        count: u64,
    },
    Sum {
        op: OpId,
        first: u64,
        count: u64,
    },
    /// A read of the application that bypasses the state machine.
    Ask {
        id: u64,
        first: u64,
        count: u64,
    },
    /// `blocks` are the blocks that it makes durable, with their values when it started.
    Flush {
        token: Token,
        blocks: Vec<(u64, u64)>,
    },
}

/// A request in progress.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) node: usize,
    pub(super) life: u64,
    pub(super) since: u64,
    pub(super) due: u64,
    pub(super) work: Work,
}

/// The identity written on a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Label {
    pub(super) owner: u64,
    pub(super) disk: u64,
}

/// A disk, which can move between machines.
#[derive(Debug, Clone, Default)]
pub(super) struct Medium {
    pub(super) label: Option<Label>,
    /// It is a copy of another disk.
    pub(super) copied: bool,
    cache: Vec<u64>,
    durable: Vec<u64>,
    /// Blocks written since the last flush began; some may be listed twice.
    dirty: Vec<u64>,
    /// Blocks that cannot be read until they are written.
    pub(super) bad: BTreeSet<u64>,
    /// Blocks that have held the mark of a lost one.
    marked: BTreeSet<u64>,
    pub(super) writes: Fail,
    pub(super) reads: Fail,
    pub(super) flushes: Fail,
    /// No request ends while this is set.
    pub(super) hangs: bool,
    /// Some requests take very long.
    pub(super) slow: bool,
    pub(super) jobs: BTreeMap<u64, Job>,
}

impl Medium {
    /// Returns a disk with old data from another use; `None` = only zeroes.
    pub(super) fn new(blocks: u64, waste: Option<u64>) -> Self {
        let old = waste.map_or(0, |n| WASTE | n);
        let cache = vec![old; index(blocks)];
        Self { durable: cache.clone(), cache, ..Self::default() }
    }

    /// Returns a copy of the disk.
    pub(super) fn copy(&self) -> Self {
        let (cache, durable) = (self.cache.clone(), self.cache.clone());
        Self { label: self.label, copied: true, cache, durable, ..Self::default() }
    }

    /// Returns whether a value was on a disk before the volume used it.
    pub(super) fn is_waste(value: u64) -> bool {
        value == 0 || value & WASTE != 0
    }

    /// Returns whether a block cannot be read, or holds the mark of a lost one.
    pub(super) fn is_bad(&self, block: u64) -> bool {
        self.value(block) & LOST != 0 || self.bad.contains(&block)
    }

    /// Returns the first such block among the first `size` ones.
    pub(super) fn first_bad(&self, size: u64) -> Option<u64> {
        let marked = self.marked.iter().copied().filter(|b| self.is_bad(*b));
        self.bad.iter().copied().chain(marked).find(|b| *b < size)
    }

    /// Returns the blocks of the writes that have not ended.
    pub(super) fn being_written(&self) -> BTreeSet<u64> {
        let mut blocks = BTreeSet::new();
        for job in self.jobs.values() {
            if let Work::Write { first, values, .. } = &job.work {
                blocks.extend(*first..first + number(values.len()));
            }
        }
        blocks
    }

    /// Returns what a snapshot of the running machine holds of this disk.
    pub(super) fn snapshot(&self) -> Self {
        let (bad, marked) = (self.bad.clone(), self.marked.clone());
        Self { copied: self.copied, bad, marked, ..self.copy() }
    }

    pub(super) fn value(&self, block: u64) -> u64 {
        self.cache[index(block)]
    }

    /// Returns the value of a block if the cache is lost.
    pub(super) fn stored(&self, block: u64) -> u64 {
        self.durable[index(block)]
    }

    pub(super) fn values(&self, first: u64, count: u64) -> &[u64] {
        &self.cache[index(first)..index(first + count)]
    }

    pub(super) fn write(&mut self, first: u64, values: &[u64]) {
        let at = index(first);
        self.cache[at..at + values.len()].copy_from_slice(values);
        let end = first + number(values.len());
        self.dirty.extend(first..end);
        if values == [LOST] {
            self.marked.insert(first);
        }
        if !self.bad.is_empty() {
            self.bad.retain(|b| !(first..end).contains(b));
        }
    }

    /// Makes some blocks durable, and no others. A flush that began earlier must not bring their
    /// old values back.
    pub(super) fn force(&mut self, blocks: &Range<u64>) {
        let at = index(blocks.start)..index(blocks.end);
        self.durable[at.clone()].copy_from_slice(&self.cache[at]);
        for job in self.jobs.values_mut() {
            if let Work::Flush { blocks: flushed, .. } = &mut job.work {
                flushed.retain(|(block, _)| !blocks.contains(block));
            }
        }
    }

    /// Returns the blocks that a flush that starts now makes durable, including those of earlier
    /// flushes that have not ended.
    pub(super) fn begin_flush(&mut self) -> Vec<(u64, u64)> {
        let mut blocks = std::mem::take(&mut self.dirty);
        for job in self.jobs.values() {
            if let Work::Flush { blocks: more, .. } = &job.work {
                blocks.extend(more.iter().map(|(block, _)| *block));
            }
        }
        // Two flushes that both fail would otherwise double the list each time.
        blocks.sort_unstable();
        blocks.dedup();
        blocks.into_iter().map(|b| (b, self.value(b))).collect()
    }

    /// Ends a flush, and with it everything that earlier flushes still had to do.
    pub(super) fn harden(&mut self, job: u64, blocks: &[(u64, u64)]) {
        for (block, value) in blocks {
            self.durable[index(*block)] = *value;
        }
        for (_, earlier) in self.jobs.range_mut(..job) {
            if let Work::Flush { blocks, .. } = &mut earlier.work {
                blocks.clear();
            }
        }
    }

    /// Handles a flush that failed: its blocks are still not durable.
    pub(super) fn forget_flush(&mut self, blocks: &[(u64, u64)]) {
        self.dirty.extend(blocks.iter().map(|(block, _)| *block));
    }

    /// Drops some of the requests of a process that has died. The disk had not started them.
    pub(super) fn cancel(&mut self, node: usize, life: u64, mut dice: impl FnMut(u64) -> u64) {
        let sent = |job: &Job| job.node == node && job.life == life;
        let gone: Vec<u64> = self.jobs.iter().filter(|(_, j)| sent(j)).map(|(id, _)| *id).collect();
        for id in gone {
            if dice(2) == 0
                && let Some(Job { work: Work::Flush { blocks, .. }, .. }) = self.jobs.remove(&id)
            {
                self.forget_flush(&blocks);
            }
        }
    }

    /// Simulates a power failure: any part of what was not flushed may be lost, and a block may be
    /// torn.
    pub(super) fn lose_power(&mut self, mut dice: impl FnMut(u64) -> u64) {
        for job in std::mem::take(&mut self.jobs).into_values() {
            match job.work {
                Work::Write { first, values, .. } => {
                    for (block, value) in (first..).zip(values) {
                        if dice(2) == 0 {
                            self.write(block, &[value]);
                        }
                    }
                }
                Work::Flush { blocks, .. } => self.forget_flush(&blocks),
                Work::Certify { .. }
                | Work::Recall { .. }
                | Work::Read { .. }
                | Work::Ask { .. }
                | Work::Probe { .. }
                | Work::Sum { .. } => {}
            }
        }
        for block in std::mem::take(&mut self.dirty).into_iter().map(index) {
            let (old, new) = (self.durable[block], self.cache[block]);
            if old != new {
                self.cache[block] = match dice(12) {
                    0..6 => old,
                    // A repair may put an earlier write back. A mix of two is the later one, torn.
                    6 if 0 < new && new < old && old < LOST => old | TORN,
                    6 => new | TORN,
                    _ => new,
                };
                self.durable[block] = self.cache[block];
            }
        }
    }
}
