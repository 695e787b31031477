//! The application: it writes, flushes and reads, and remembers for each block which writes were
//! acknowledged and flushed.

use super::checksums::Checksums;
use super::medium::{Medium, TORN};
use std::collections::{BTreeMap, BTreeSet};

/// The values of a block in the order in which they were written, and how far they must be there:
/// `acked` and `flushed` are positions in `written`. The first value is what the disks held before.
#[derive(Debug, Clone)]
struct Past {
    written: Vec<u64>,
    acked: usize,
    flushed: usize,
    /// The newest value that a read has returned from the present primary.
    seen: usize,
    /// The value that the present primary held when it was promoted.
    start: usize,
}

impl Default for Past {
    fn default() -> Self {
        Self { written: vec![0], acked: 0, flushed: 0, seen: 0, start: 0 }
    }
}

impl Past {
    /// Returns the position of a value, at `least` or later. A torn write counts as that write
    /// until it is acknowledged.
    fn place(&self, value: u64, least: usize) -> Option<usize> {
        let same = |i: &usize| self.written[*i] == value || (*i == 0 && Medium::is_waste(value));
        let torn = |i: &usize| value == self.written[*i] | TORN;
        let mut places = least..self.written.len();
        places.clone().find(same).or_else(|| places.find(|i| *i > least && torn(i)))
    }
}

/// A request of the application.
#[derive(Debug, Clone)]
pub(super) enum Ask {
    Write {
        first: u64,
        count: u64,
        zero: bool,
        value: u64,
        fua: bool,
        at: Vec<usize>,
    },
    Flush {
        promised: Vec<(u64, usize)>,
    },
    /// `least` is the oldest value that each block may return.
    Read {
        first: u64,
        least: Vec<usize>,
    },
}

/// State of the application.
#[derive(Debug, Clone, Default)]
pub struct Client {
    past: BTreeMap<u64, Past>,
    open: BTreeMap<u64, (usize, Ask)>,
    next: u64,
    /// The block that was written last.
    last: u64,
    /// The present primary has not acknowledged anything yet.
    fresh: bool,
    /// A write that restores data that no disk could read, and its node.
    restore: Option<(usize, Ask)>,
}

impl Client {
    /// Returns how far each block is flushed.
    pub(super) fn flushed(&self) -> BTreeMap<u64, usize> {
        self.past.iter().map(|(block, past)| (*block, past.flushed)).collect()
    }

    /// Returns how far each block is acknowledged.
    pub(super) fn acked(&self) -> BTreeMap<u64, usize> {
        self.past.iter().map(|(block, past)| (*block, past.acked.max(past.flushed))).collect()
    }

    /// Returns a block in which a disk lacks what was promised when [`Self::acked`] returned
    /// `then`, and is still promised. `lossy`: a cache was lost, so only flushed writes count.
    pub(super) fn lacking(
        &self,
        then: &BTreeMap<u64, usize>,
        medium: &Medium,
        lossy: bool,
    ) -> Option<u64> {
        let lacks = |(block, past): &(&u64, &Past)| {
            let now = if lossy { past.flushed } else { past.acked.max(past.flushed) };
            let least = now.min(then.get(block).copied().unwrap_or(0));
            least > 0
                && !medium.is_bad(**block)
                && past.place(medium.value(**block), least).is_none()
        };
        self.past.iter().find(lacks).map(|(block, _)| *block)
    }

    /// Withdraws the promises that were made after [`Self::flushed`] returned `then`.
    pub(super) fn go_back(&mut self, then: &BTreeMap<u64, usize>) {
        for (block, past) in &mut self.past {
            past.flushed = past.flushed.min(then.get(block).copied().unwrap_or(0));
            (past.acked, past.start) = (past.flushed, past.flushed);
        }
        // The restored machine may have done its part of a request that ends later.
        for (_, ask) in self.open.values_mut() {
            match ask {
                Ask::Write { at, .. } => at.fill(0),
                Ask::Flush { promised } => promised.clear(),
                Ask::Read { .. } => {}
            }
        }
    }

    /// Returns the block that was written last.
    pub(super) const fn last(&self) -> u64 {
        self.last
    }

    pub(super) fn read(&self, first: u64, count: u64) -> Ask {
        let least = |b| self.past.get(&b).map_or(0, |p| p.acked.max(p.seen));
        Ask::Read { first, least: (first..first + count).map(least).collect() }
    }

    pub(super) fn flush(&self) -> Ask {
        Ask::Flush { promised: self.past.iter().map(|(b, p)| (*b, p.acked)).collect() }
    }

    /// Returns a write whose value is the number of the next request.
    pub(super) fn write(&mut self, first: u64, count: u64, zero: bool, fua: bool) -> Ask {
        let value = self.next + 1;
        let at = self.issue(first, count, if zero { 0 } else { value });
        self.last = first;
        Ask::Write { first, count, zero, value, fua, at }
    }

    /// Records that a value is being written. Returns its position in the history of each block.
    fn issue(&mut self, first: u64, count: u64, value: u64) -> Vec<usize> {
        (first..first + count)
            .map(|block| {
                let past = self.past.entry(block).or_default();
                past.written.push(value);
                past.written.len() - 1
            })
            .collect()
    }

    /// Notes that a request goes to a node. Returns its number.
    pub(super) fn send(&mut self, node: usize, ask: Ask) -> u64 {
        self.next += 1;
        self.open.insert(self.next, (node, ask));
        self.next
    }

    /// Notes that an open request is sent again. Returns it as it is now.
    pub(super) fn resend(&mut self, id: u64, node: usize, mut ask: Ask) -> Ask {
        if let Ask::Write { first, count, zero, value, at, .. } = &mut ask {
            // It may overwrite a write that was in flight at the same time and is answered
            // already.
            *at = self.issue(*first, *count, if *zero { 0 } else { *value });
        }
        self.open.insert(id, (node, ask.clone()));
        ask
    }

    /// Returns the requests that a node has not answered.
    pub(super) fn open_at(&self, node: usize) -> impl Iterator<Item = (u64, &Ask)> {
        self.open.iter().filter(move |(_, (n, _))| *n == node).map(|(id, (_, ask))| (*id, ask))
    }

    /// Returns the node that has not answered a request.
    pub(super) fn node_of(&self, id: u64) -> Option<usize> {
        self.open.get(&id).map(|(node, _)| *node)
    }

    /// Drops the open requests of a node, because its device is gone.
    pub(super) fn abandon(&mut self, node: usize) {
        self.open.retain(|_, (n, _)| *n != node);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    /// Describes the requests that are not answered.
    pub(super) fn waiting(&self) -> Option<String> {
        (!self.open.is_empty()).then(|| format!("{:?}", self.open))
    }

    /// Takes the write that restores unreadable data through this node.
    pub(super) fn take_restore(&mut self, node: usize) -> Option<Ask> {
        self.restore.take_if(|(n, _)| *n == node).map(|(_, ask)| ask)
    }

    /// Checks that a read returns nothing older than what was acknowledged or read before it
    /// started. Returns false if no such read is open.
    pub(super) fn read_returned(&mut self, id: u64, values: &[u64]) -> Result<bool, String> {
        let Some((node, Ask::Read { first, least })) = self.open.remove(&id) else {
            return Ok(false);
        };
        for ((block, value), least) in (first..).zip(values).zip(least) {
            let Some(past) = self.past.get_mut(&block) else { continue };
            let Some(at) = past.place(*value, least) else {
                return Err(format!(
                    "a read from node {node} returned old data: block {block} holds {value}, promised was {} of {:?}",
                    past.written[least], past.written
                ));
            };
            past.seen = past.seen.max(at);
        }
        Ok(true)
    }

    /// Returns a block in which a power cut would take an open write with FUA from a disk.
    pub(super) fn volatile(&self, id: u64, medium: &Medium) -> Option<u64> {
        let Some((_, Ask::Write { first, fua: true, at, .. })) = self.open.get(&id) else {
            return None;
        };
        let lacks = |(block, at): &(u64, &usize)| {
            let kept = |past: &Past| past.place(medium.stored(*block), **at).is_some();
            !medium.is_bad(*block) && !self.past.get(block).is_none_or(kept)
        };
        (*first..).zip(at).find(lacks).map(|(block, _)| block)
    }

    /// Notes the end of a request. Returns true for an acknowledged write. `repaired`: no fault is
    /// left, so a read that fails has lost its data.
    pub(super) fn completed(&mut self, id: u64, ok: bool, repaired: bool) -> bool {
        let Some((node, ask)) = self.open.remove(&id) else { return false };
        let acked = ok && matches!(ask, Ask::Write { .. });
        if ok && std::mem::take(&mut self.fresh) {
            // What is written from now on may depend on the data that the primary started with.
            self.past.values_mut().for_each(|past| past.acked = past.acked.max(past.start));
        }
        match ask {
            Ask::Write { first, fua, at, .. } if ok => {
                for (block, at) in (first..).zip(at) {
                    let Some(past) = self.past.get_mut(&block) else { continue };
                    past.acked = past.acked.max(at);
                    if fua {
                        past.flushed = past.flushed.max(at);
                    }
                }
            }
            Ask::Flush { promised } if ok => {
                for (block, at) in promised {
                    if let Some(past) = self.past.get_mut(&block) {
                        past.flushed = past.flushed.max(at);
                    }
                }
            }
            Ask::Read { first, least } if repaired => {
                // The operator restores data that no disk has any more.
                let (count, value) = (least.len() as u64, self.next + 1);
                let at = self.issue(first, count, value);
                let ask = Ask::Write { first, count, zero: false, value, fua: false, at };
                self.restore = Some((node, ask));
            }
            Ask::Write { .. } | Ask::Flush { .. } | Ask::Read { .. } => {}
        }
        acked
    }

    /// Checks the data of a new primary. Everything that was acknowledged must be on its disk,
    /// except writes that were not flushed when a cache was lost. The data that is there must be
    /// kept as soon as something new is acknowledged. The blocks from `filled` on were added by a
    /// resize, and are not equal on all replicas yet.
    pub(super) fn check_promises(
        &mut self,
        node: usize,
        medium: &Medium,
        sums: &mut Checksums,
        lossy: bool,
        filled: u64,
    ) -> Result<(), String> {
        for (block, past) in &mut self.past {
            if lossy {
                past.acked = past.flushed;
            }
            (past.seen, past.start) = (0, 0);
            if medium.is_bad(*block) {
                continue; // a read of it gets an error
            }
            let value = medium.value(*block);
            let least = past.acked.max(past.flushed);
            let Some(at) = past.place(value, least) else {
                return Err(format!(
                    "node {node} became primary without promised data: block {block} holds {value}, promised was {} of {:?}",
                    past.written[least], past.written
                ));
            };
            // Nobody reads such a block before the peers were asked. They may have other data that
            // keeps the promise as well.
            let suspect = sums.is_suspect(*block, value);
            past.start = if suspect { 0 } else { at };
            // Replicas may differ in what nobody has written.
            if past.written.last() != Some(&value) && (at > 0 || value == 0 && *block < filled) {
                past.written.push(value);
                past.start = if suspect { 0 } else { past.written.len() - 1 };
            }
        }
        // A restore that was not sent has its place in the histories before this promotion.
        self.restore = None;
        self.fresh = true;
        Ok(())
    }

    /// Notes that the new primary has not started with the data that these blocks have now.
    pub(super) fn leave_open(&mut self, blocks: &BTreeSet<u64>) {
        for (_, past) in self.past.iter_mut().filter(|(block, _)| blocks.contains(block)) {
            past.start = 0;
        }
    }

    /// Withdraws all promises, and begins again with the data on a disk.
    pub(super) fn start_over(&mut self, medium: &Medium) {
        // Requests name positions in the histories, which begin again.
        self.open.clear();
        self.restore = None;
        for (block, past) in &mut self.past {
            let written = vec![medium.stored(*block), medium.value(*block)];
            *past = Past { written, acked: 1, ..Past::default() };
        }
    }
}
