//! The applications, and the uses of the device as in `crm-block/src/attachment.rs`.

use super::servers::blocks;
use super::world::{BLOCK_BYTES, BLOCKS, Data, NODES, Plant, Use, Users, World, index_of};
use crm_core::lease::{Right, Share, Standing, Tenure, Wish};
use crm_replica::RequestId;
use crm_replica::client::{Answered, Client, Content, Op};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// How many requests an application has open at most.
const DEPTH: usize = 6;
const END: u64 = BLOCKS as u64 * BLOCK_BYTES;

impl World {
    fn begin(&mut self, at: usize, write: bool, forced: bool, left: u64) {
        let arrives = self.users == Users::Guests && !self.calm && !forced && self.dice(2) == 0;
        let share = match self.users {
            Users::Together => Share::Many,
            Users::Guests if arrives => Share::Heir,
            Users::Guests | Users::Apart => Share::Alone,
        };
        let (wish, heir) = (Wish { id: self.now(), write, forced, share }, share == Share::Heir);
        self.tell(|| format!("{} begins {wish:?}", NODES[at]));
        let client = Client::new(BLOCK_BYTES << self.dice(4));
        let (owner, tenure) = (wish.id, Tenure::new(wish));
        let (open, answers) = (BTreeMap::new(), VecDeque::new());
        let (since, pass, line) = (None, None, None);
        self.nodes[at].current =
            Some(Use { owner, tenure, heir, since, pass, client, open, left, line, answers });
    }

    /// Begins a use that wants to write, and reads all that has become of the volume.
    pub(super) fn read_all(&mut self, at: usize) {
        self.begin(at, true, false, 1);
        self.submit(at, |_| Op::Read(0..END));
    }

    /// Lets the application begin, make requests, or end.
    pub(super) fn work(&mut self, at: usize) {
        let Some(own) = &mut self.nodes[at].current else {
            if !self.calm && self.dice(12) == 0 {
                let (kind, left) = (self.dice(8), 1 + self.dice(40));
                self.begin(at, kind < 4, kind == 0, left);
            }
            return;
        };
        if self.calm {
            own.left = own.left.min(1);
        }
        if own.left == 0 && own.open.is_empty() {
            if own.tenure.wish.write {
                own.client.relieve();
            }
            if own.client.is_settled() {
                let (owner, now) = (own.owner, self.now());
                self.blocks.iter_mut().for_each(|block| block.flushed(owner, now));
                self.nodes[at].current = None;
                self.count("use ends");
            }
            return;
        }
        let (room, writes) = ((DEPTH - own.open.len()) as u64, own.tenure.wish.write);
        for _ in 0..own.left.min(room).min(3) {
            let first = self.dice(BLOCKS as u64) * BLOCK_BYTES;
            let bytes = first..END.min(first + BLOCK_BYTES * (1 + self.dice(4) / 3));
            let kind = self.dice(if writes { 12 } else { 120 });
            if self.is_locked(at, &bytes) {
                continue;
            }
            let fua = kind == 0 || self.users == Users::Together && self.plant != Plant::WritesKept;
            self.submit(at, |value| match kind {
                0..6 => Op::Change { at: bytes, to: Content::Data(value, first), fua },
                6 if writes => Op::Flush,
                _ => Op::Read(bytes),
            });
        }
    }

    /// Checks whether another node has these bytes locked, because it is writing them.
    fn is_locked(&self, me: usize, bytes: &Range<u64>) -> bool {
        let others = self.nodes.iter().enumerate().filter(|(at, _)| *at != me);
        let mut open = others.flat_map(|(_, node)| &node.current).flat_map(|own| own.open.values());
        let holds = |(_, op): &(u64, Op<u64>)| matches!(op, Op::Change { at, .. } if at.start < bytes.end && bytes.start < at.end);
        self.users == Users::Together && open.any(holds)
    }

    fn submit(&mut self, at: usize, op: impl FnOnce(u64) -> Op<u64>) {
        let now = self.now();
        let op = op(now);
        self.tell(|| format!("{} asks for {op:?}", NODES[at]));
        let Some(own) = &mut self.nodes[at].current else { return };
        own.left = own.left.saturating_sub(1);
        if op == Op::Flush && !own.client.needs_flush() {
            return self.blocks.iter_mut().for_each(|block| block.flushed(own.owner, now));
        }
        own.open.insert(own.client.submit(op.clone()), (now, op.clone()));
        if let Op::Change { at: bytes, .. } = op {
            self.blocks[blocks(&bytes)].iter_mut().for_each(|b| b.write_begins(now, own.owner));
            if !std::mem::replace(&mut own.tenure.wish.write, true) {
                self.review(at);
            }
        }
    }

    /// Draws the consequences of a new lease or wish.
    pub(super) fn review(&mut self, at: usize) {
        let (id, node) = (self.now(), &mut self.nodes[at]);
        let (Some(own), lease) = (&mut node.current, &self.history[node.heard]) else { return };
        let (forced, standing) = (own.tenure.wish.forced, own.tenure.follow(lease, NODES[at]));
        let user = lease.users.get(NODES[at]).filter(|user| user.id == own.tenure.wish.id);
        own.since = own.since.or_else(|| user.map(|user| user.since));
        let server = lease.server.as_ref().and_then(|server| index_of(&server.node));
        let pass = server.zip(lease.pass(NODES[at])).filter(|_| standing == Standing::Granted);
        if standing == Standing::Outdated && self.plant == Plant::CacheKept {
            (own.tenure, own.since) = (Tenure::new(Wish { id, ..own.tenure.wish }), None);
        }
        if std::mem::replace(&mut own.pass, pass) != pass {
            self.hang_up(at);
        }
        let ended = match standing {
            Standing::Revoked => "revoked",
            Standing::Outdated if self.plant != Plant::CacheKept => "outdated",
            Standing::Granted if forced => return self.count("forced"),
            Standing::Outdated | Standing::Granted | Standing::Waits => return,
        };
        self.nodes[at].current = None;
        self.count(ended);
    }

    /// Ends the connection on the side of the user. Its server does not notice that.
    pub(super) fn hang_up(&mut self, at: usize) {
        let Some(own) = &mut self.nodes[at].current else { return };
        if own.line.take().is_some() {
            own.answers.clear();
            own.client.disconnected();
            self.tell(|| format!("{} hangs up", NODES[at]));
            self.count("connection ends");
        }
    }

    /// Connects to the server, and sends what may be sent.
    pub(super) fn send(&mut self, at: usize) {
        let Some(Use { owner, pass: Some((server, pass)), line, .. }) = self.nodes[at].current
        else {
            return;
        };
        let Some(line) = line.or_else(|| self.admit(server, at, pass, owner)) else { return };
        let Some(own) = &mut self.nodes[at].current else { return };
        own.line = Some(line);
        let requests = Vec::from_iter(std::iter::from_fn(|| own.client.next_to_send()));
        let drained = own.answers.is_empty();
        match self.nodes[server].guests[at].as_mut().filter(|guest| guest.line == line) {
            Some(guest) => guest.requests.extend(requests),
            None if drained => self.hang_up(at),
            None => {}
        }
    }

    pub(super) fn take_answers(&mut self, at: usize) -> Result<(), String> {
        for _ in 0..=self.dice(4) {
            let Some(own) = &mut self.nodes[at].current else { break };
            let Some((id, answer)) = own.answers.pop_front() else { break };
            match answer.map(|data| (own.client.answered(id, true), data)) {
                None => self.hang_up(at),
                Some((Answered::Deliver, data)) => self.deliver(at, id, data)?,
                Some((Answered::Nothing, _)) => {}
                Some((Answered::Broken, _)) => return Err("a good answer breaks a use".to_owned()),
            }
        }
        Ok(())
    }

    /// Gives an answer to the application, and judges it.
    fn deliver(&mut self, at: usize, id: RequestId, data: Data) -> Result<(), String> {
        let now = self.now();
        self.tell(|| format!("{} gets the answer to {id:?}", NODES[at]));
        let own = self.nodes[at].current.as_mut().ok_or("nobody waits for an answer")?;
        let (began, op) = own.open.remove(&id).ok_or("a request is answered twice")?;
        match op {
            Op::Flush => self.blocks.iter_mut().for_each(|block| block.flushed(own.owner, began)),
            Op::Change { at: bytes, fua, .. } => {
                self.blocks[blocks(&bytes)].iter_mut().for_each(|b| b.write_ends(began, now, fua));
                self.count("write");
            }
            Op::Read(bytes) => {
                // Old data is allowed beside a writer, and after the lease has ended. Of several
                // writers, none may ever get it.
                let user = self.history.last().and_then(|lease| lease.users.get(NODES[at]));
                let current = |right| matches!(right, Right::Read | Right::Write);
                if self.users == Users::Together
                    || user.is_some_and(|user| own.is(user) && current(user.right))
                {
                    for block in blocks(&bytes) {
                        let judged =
                            self.blocks[block].read(data[block], (began, now), self.writer);
                        judged.map_err(|why| format!("block {block}: {why}"))?;
                    }
                    self.count("read judged");
                }
            }
        }
        Ok(())
    }
}
