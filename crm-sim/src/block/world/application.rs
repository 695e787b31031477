//! Draws the requests of the client, and brings them to a node and the answers back.

use super::{Item, World};
use crate::block::client::Ask;
use crate::block::medium::Work;
use crate::block::plant::Plant;
use crate::block::units::{BLOCK, Data, EXTENT_BLOCKS};
use crm_replica::bitmap::index;
use crm_replica::event::Read;
use crm_replica::{Disk, Engine, Event, RequestId};

impl World {
    pub(crate) fn client_turn(&mut self) -> Result<(), String> {
        let delay = 1 + self.dice(12);
        self.at(delay, Item::Client);
        let Some(node) = self.primary else { return Ok(()) };
        let waiting = self.client.open_at(node).count();
        if self.nodes[node].engine.is_none() || waiting > 12 {
            return Ok(());
        }
        if self.calm && self.absent.is_none() {
            return self.scrub(node);
        }
        if let Some(old) = self.deposed.first().copied().filter(|_| self.dice(4) == 0) {
            // Programs on a machine that is cut off continue to read.
            return self.ask(old, &self.client.read(self.client.last(), 1));
        }
        let extent = self.dice(self.nodes[node].spec.size / BLOCK / EXTENT_BLOCKS);
        let (mut first, count) = (extent * EXTENT_BLOCKS + self.dice(10), 1 + self.dice(3));
        if self.dice(4) == 0 {
            first = self.client.last(); // programs use again what they have just written
        }
        let ask = match self.dice(12) {
            0 | 1 => self.client.flush(),
            2..6 => self.client.read(first, count),
            _ => {
                let (zero, fua) = (self.dice(12) == 0, self.dice(10) == 0);
                self.client.write(first, count, zero, fua)
            }
        };
        self.ask(node, &ask)
    }

    fn ask(&mut self, node: usize, ask: &Ask) -> Result<(), String> {
        let id = self.client.send(node, ask.clone());
        self.submit(node, id, ask)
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
    pub(crate) fn looked(&mut self, id: u64, first: u64, count: u64) -> Result<(), String> {
        let Some(node) = self.client.node_of(id) else { return Ok(()) };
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

    pub(super) fn read_returned(&mut self, id: u64, values: &Data) -> Result<(), String> {
        self.outcome.reads += u64::from(self.client.read_returned(id, values)?);
        Ok(())
    }

    /// Sends the open requests again after the process died, because the kernel keeps the device
    /// and repeats them.
    pub(crate) fn resubmit(&mut self, node: usize) -> Result<(), String> {
        if !self.nodes[node].engine.as_ref().is_some_and(Engine::is_primary) {
            self.client.abandon(node);
            return Ok(());
        }
        let open = Vec::from_iter(self.client.open_at(node).map(|(id, ask)| (id, ask.clone())));
        for (id, ask) in open {
            let ask = self.client.resend(id, node, ask);
            self.submit(node, id, &ask)?;
        }
        Ok(())
    }

    /// Returns whether the application waits for a request to the node.
    pub(crate) fn waits_for(&self, node: usize) -> bool {
        self.client.open_at(node).next().is_some()
    }

    /// Returns the requests that the present primary has not answered.
    pub(crate) fn asked_of_primary(&self) -> Vec<u64> {
        let open = self.primary.into_iter().flat_map(|node| self.client.open_at(node));
        open.map(|(id, _)| id).collect()
    }

    /// Handles the answer of the state machine to a request.
    pub(super) fn answered(&mut self, node: usize, id: u64, ok: bool) -> Result<(), String> {
        if ok {
            self.check_fua(node, id)?;
            self.check_lag(node)?;
        }
        self.completed(id, ok);
        Ok(())
    }

    fn completed(&mut self, id: u64, ok: bool) {
        let repaired = self.calm && self.absent.is_none();
        self.outcome.acked += u64::from(self.client.completed(id, ok, repaired));
    }

    /// Reads blocks that may be unreadable after everything is repaired, and restores those that
    /// are.
    fn scrub(&mut self, node: usize) -> Result<(), String> {
        if let Some(ask) = self.client.take_restore(node) {
            return self.ask(node, &ask);
        }
        let medium = &self.media[self.nodes[node].medium];
        let bad = medium.first_bad(self.size());
        match bad.filter(|_| self.client.is_idle()) {
            Some(block) => self.ask(node, &self.client.read(block, 1)),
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

    /// Checks the data of a new primary.
    pub(super) fn check_promises(&mut self, node: usize) -> Result<(), String> {
        let lossy = std::mem::take(&mut self.nodes[node].lossy);
        let supplier = self.supplier(node);
        let filled = self.nodes[node].engine.as_ref().map_or(0, |e| e.progress().filled / BLOCK);
        let (medium, sums) =
            (&self.media[self.nodes[supplier].medium], &mut self.nodes[supplier].sums);
        self.client.check_promises(node, medium, sums, lossy, filled)?;
        // A promotion waits only for the primary's own disk. That of a peer may still be busy with
        // a write of the last primary, and a read of those blocks waits for it.
        if supplier != node {
            self.client.leave_open(&medium.being_written());
        }
        Ok(())
    }

    /// Accepts the data of a node as it is, because the operator has decided that it counts.
    pub(crate) fn forgive(&mut self, node: usize) {
        self.client.start_over(&self.media[self.nodes[node].medium]);
        (self.nodes[node].lossy, self.nodes[node].restored) = (false, false);
        self.nodes.iter_mut().for_each(|node| node.snapshot = None);
        self.checkpoint = 0;
    }
}
