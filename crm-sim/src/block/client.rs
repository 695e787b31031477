//! The application: it writes, flushes and reads, and remembers for each block which writes were
//! acknowledged and flushed.

use super::medium::{Medium, TORN, Work};
use super::{BLOCK, Data, EXTENT_BLOCKS, Item, Plant, World};
use crm_replica::bitmap::index;
use crm_replica::event::Read;
use crm_replica::{Disk, Engine, Event, RequestId};
use std::collections::BTreeMap;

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

#[derive(Debug, Clone)]
enum Ask {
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
    pub(super) last: u64,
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

    /// Withdraws the promises that were made after [`Self::flushed`] returned `then`.
    pub(super) fn go_back(&mut self, then: &BTreeMap<u64, usize>) {
        for (block, past) in &mut self.past {
            past.flushed = past.flushed.min(then.get(block).copied().unwrap_or(0));
            (past.acked, past.start) = (past.flushed, past.flushed);
        }
    }
}

impl World {
    pub(super) fn client_turn(&mut self) -> Result<(), String> {
        let delay = 1 + self.dice(12);
        self.at(delay, Item::Client);
        let Some(node) = self.primary else { return Ok(()) };
        let waiting = self.client.open.values().filter(|(n, _)| *n == node).count();
        if self.nodes[node].engine.is_none() || waiting > 12 {
            return Ok(());
        }
        if self.calm && self.absent.is_none() {
            return self.scrub(node);
        }
        if let Some(old) = self.deposed.first().copied().filter(|_| self.dice(4) == 0) {
            // Programs on a machine that is cut off continue to read.
            return self.ask(old, &self.read(self.client.last, 1));
        }
        let extent = self.dice(self.nodes[node].spec.size / BLOCK / EXTENT_BLOCKS);
        let (mut first, count) = (extent * EXTENT_BLOCKS + self.dice(10), 1 + self.dice(3));
        if self.dice(4) == 0 {
            first = self.client.last; // programs use again what they have just written
        }
        let id = self.client.next + 1;
        let ask = match self.dice(12) {
            0 | 1 => {
                let past = self.client.past.iter();
                Ask::Flush { promised: past.map(|(b, p)| (*b, p.acked)).collect() }
            }
            2..6 => self.read(first, count),
            _ => {
                let (zero, fua) = (self.dice(12) == 0, self.dice(10) == 0);
                let at = self.issue(first, count, if zero { 0 } else { id });
                self.client.last = first;
                Ask::Write { first, count, zero, value: id, fua, at }
            }
        };
        self.ask(node, &ask)
    }

    fn ask(&mut self, node: usize, ask: &Ask) -> Result<(), String> {
        self.client.next += 1;
        let id = self.client.next;
        self.client.open.insert(id, (node, ask.clone()));
        self.submit(node, id, ask)
    }

    fn read(&self, first: u64, count: u64) -> Ask {
        let least = |b| self.client.past.get(&b).map_or(0, |p| p.acked.max(p.seen));
        Ask::Read { first, least: (first..first + count).map(least).collect() }
    }

    /// Records that a value is being written. Returns its position in the history of each block.
    fn issue(&mut self, first: u64, count: u64, value: u64) -> Vec<usize> {
        (first..first + count)
            .map(|block| {
                let past = self.client.past.entry(block).or_default();
                past.written.push(value);
                past.written.len() - 1
            })
            .collect()
    }

    fn submit(&mut self, node: usize, id: u64, ask: &Ask) -> Result<(), String> {
        let event = match ask {
            Ask::Write { first, count, zero: true, value, fua, .. } if value % 2 == 0 => {
                Event::Trim {
                    id: RequestId(id),
                    offset: first * BLOCK,
                    len: count * BLOCK,
                    fua: *fua,
                }
            }
            Ask::Write { first, count, zero, value, fua, .. } => Event::Write {
                id: RequestId(id),
                offset: first * BLOCK,
                len: count * BLOCK,
                data: (!zero).then(|| vec![*value; index(*count)]),
                fua: *fua,
            },
            Ask::Flush { .. } => Event::Flush { id: RequestId(id) },
            Ask::Read { first, least } => {
                let (first, count) = (*first, least.len() as u64);
                let engine = self.nodes[node].engine.as_ref();
                let gate = engine.map(|e| (e.readable().is_ok(), e.reads_locally()));
                match gate {
                    Some((true, local)) if local || self.plant == Plant::ReadsAlone => {
                        self.work(node, Work::Ask { id, first, count });
                        return Ok(());
                    }
                    Some((true, _)) => {
                        Event::Read { id: RequestId(id), offset: first * BLOCK, len: count * BLOCK }
                    }
                    _ => {
                        self.completed(id, false);
                        return Ok(());
                    }
                }
            }
        };
        self.event(node, event)
    }

    /// Handles a read of the local disk for the application. What the disk cannot read is requested
    /// from the state machine.
    pub(super) fn looked(&mut self, id: u64, first: u64, count: u64) -> Result<(), String> {
        let Some((node, _)) = self.client.open.get(&id) else { return Ok(()) };
        let node = *node;
        let machine = &mut self.nodes[node];
        match machine.sums.read(&mut self.media[machine.medium], first..first + count, true) {
            Ok(Read::Data(values)) => self.read_returned(id, &values),
            Ok(Read::Zero) => self.read_returned(id, &vec![0; index(count)]),
            Err(()) => self.event(
                node,
                Event::Read { id: RequestId(id), offset: first * BLOCK, len: count * BLOCK },
            ),
        }
    }

    /// Checks that a read returns nothing older than what was acknowledged or read before it
    /// started.
    pub(super) fn read_returned(&mut self, id: u64, values: &Data) -> Result<(), String> {
        let Some((node, Ask::Read { first, least })) = self.client.open.remove(&id) else {
            return Ok(());
        };
        self.outcome.reads += 1;
        for ((block, value), least) in (first..).zip(values).zip(least) {
            let Some(past) = self.client.past.get_mut(&block) else { continue };
            let Some(at) = past.place(*value, least) else {
                return Err(format!(
                    "a read from node {node} returned old data: block {block} holds {value}, promised was {} of {:?}",
                    past.written[least], past.written
                ));
            };
            past.seen = past.seen.max(at);
        }
        Ok(())
    }

    /// Sends the open requests again after the process died, because the kernel keeps the device
    /// and repeats them.
    pub(super) fn resubmit(&mut self, node: usize) -> Result<(), String> {
        if !self.nodes[node].engine.as_ref().is_some_and(Engine::is_primary) {
            self.abandon(node);
            return Ok(());
        }
        let open = self.client.open.iter().filter(|(_, (n, _))| *n == node);
        let open: Vec<(u64, Ask)> = open.map(|(id, (_, ask))| (*id, ask.clone())).collect();
        for (id, mut ask) in open {
            if let Ask::Write { first, count, zero, value, at, .. } = &mut ask {
                // It may overwrite a write that was in flight at the same time and is answered
                // already.
                *at = self.issue(*first, *count, if *zero { 0 } else { *value });
            }
            self.client.open.insert(id, (node, ask.clone()));
            self.submit(node, id, &ask)?;
        }
        Ok(())
    }

    /// Drops the open requests of a node, because its device is gone.
    pub(super) fn abandon(&mut self, node: usize) {
        self.client.open.retain(|_, (n, _)| *n != node);
    }

    /// Returns whether the application waits for a request to the node.
    pub(super) fn waits_for(&self, node: usize) -> bool {
        self.client.open.values().any(|(n, _)| *n == node)
    }

    /// Returns the requests that the present primary has not answered.
    pub(super) fn asked_of_primary(&self) -> Vec<u64> {
        let open = self.client.open.iter().filter(|(_, (node, _))| self.primary == Some(*node));
        open.map(|(id, _)| *id).collect()
    }

    /// Describes the requests that are not answered.
    pub(super) fn waiting(&self) -> Option<String> {
        (!self.client.open.is_empty()).then(|| format!("{:?}", self.client.open))
    }

    pub(super) fn completed(&mut self, id: u64, ok: bool) {
        let Some((node, ask)) = self.client.open.remove(&id) else { return };
        if ok && std::mem::take(&mut self.client.fresh) {
            // What is written from now on may depend on the data that the primary started with.
            self.client.past.values_mut().for_each(|past| past.acked = past.acked.max(past.start));
        }
        match ask {
            Ask::Write { first, fua, at, .. } if ok => {
                self.outcome.acked += 1;
                for (block, at) in (first..).zip(at) {
                    let Some(past) = self.client.past.get_mut(&block) else { continue };
                    past.acked = past.acked.max(at);
                    if fua {
                        past.flushed = past.flushed.max(at);
                    }
                }
            }
            Ask::Flush { promised } if ok => {
                for (block, at) in promised {
                    if let Some(past) = self.client.past.get_mut(&block) {
                        past.flushed = past.flushed.max(at);
                    }
                }
            }
            Ask::Read { first, least } if self.calm && self.absent.is_none() => {
                // The operator restores data that no disk has any more.
                let (count, value) = (least.len() as u64, self.client.next + 1);
                let at = self.issue(first, count, value);
                let ask = Ask::Write { first, count, zero: false, value, fua: false, at };
                self.client.restore = Some((node, ask));
            }
            Ask::Write { .. } | Ask::Flush { .. } | Ask::Read { .. } => {}
        }
    }

    /// Reads blocks that may be unreadable after everything is repaired, and restores those that
    /// are.
    fn scrub(&mut self, node: usize) -> Result<(), String> {
        if let Some((_, ask)) = self.client.restore.take_if(|(n, _)| *n == node) {
            return self.ask(node, &ask);
        }
        let medium = &self.media[self.nodes[node].medium];
        let bad = medium.first_bad(self.size());
        match bad.filter(|_| self.client.open.is_empty()) {
            Some(block) => self.ask(node, &self.read(block, 1)),
            None => Ok(()),
        }
    }

    /// Returns the node whose disk a primary reads: a peer if its own disk has failed.
    fn supplier(&self, node: usize) -> usize {
        let Some(engine) = self.nodes[node].engine.as_ref().filter(|e| e.disk() == Disk::Diskless)
        else {
            return node;
        };
        let peers = engine.view().peers;
        let good = peers.iter().find(|p| p.disk == Some(Disk::UpToDate));
        good.map_or(node, |p| usize::from(p.index))
    }

    /// Checks the data of a new primary. Everything that was acknowledged must be on its disk,
    /// except writes that were not flushed when a cache was lost. The data that is there must be
    /// kept as soon as something new is acknowledged.
    pub(super) fn check_promises(&mut self, node: usize) -> Result<(), String> {
        let lossy = std::mem::take(&mut self.nodes[node].lossy);
        let supplier = self.supplier(node);
        let (medium, sums) =
            (&self.media[self.nodes[supplier].medium], &mut self.nodes[supplier].sums);
        for (block, past) in &mut self.client.past {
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
            if past.written.last() != Some(&value) && (at > 0 || value == 0) {
                past.written.push(value);
                past.start = if suspect { 0 } else { past.written.len() - 1 };
            }
        }
        self.client.fresh = true;
        Ok(())
    }

    /// Accepts the data of a node as it is, because the operator has decided that it counts.
    pub(super) fn forgive(&mut self, node: usize) {
        // Requests name positions in the histories, which begin again.
        self.client.open.clear();
        self.client.restore = None;
        let medium = &self.media[self.nodes[node].medium];
        for (block, past) in &mut self.client.past {
            let written = vec![medium.stored(*block), medium.value(*block)];
            *past = Past { written, acked: 1, ..Past::default() };
        }
        (self.nodes[node].lossy, self.nodes[node].restored) = (false, false);
        self.nodes.iter_mut().for_each(|node| node.snapshot = None);
        self.checkpoint = 0;
    }
}
