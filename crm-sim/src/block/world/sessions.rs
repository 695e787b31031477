//! In some runs, the messages of two replicas go through a real [`Session`] on two paths. The paths
//! stand still, break and return.

use super::{Item, World, pair};
use crate::block::units::Data;
use crm_replica::Msg;
use crm_replica::session::{ChannelId, Frame, Note, PathId, Session, TICK_MS};
use std::collections::BTreeMap;

/// Paths that two nodes try to have.
const PATHS: usize = 2;
/// What each message counts for when a path is chosen.
const BYTES: u64 = 4096;

/// A message and its place in the order of its sender.
type Numbered = (u64, Msg<Data>);

/// The session of two nodes, for one connection of their replicas.
#[derive(Debug)]
pub(super) struct Pair {
    link: u64,
    /// The first side is the node with the smaller index, and the caller.
    sides: [Side; 2],
    wires: BTreeMap<PathId, Wire>,
    paths_made: u32,
}

#[derive(Debug)]
struct Side {
    session: Session<Numbered>,
    channel: ChannelId,
    sent: u64,
    received: u64,
}

/// A path that has not broken.
#[derive(Debug, Default)]
struct Wire {
    /// No frame reaches a side before this time. That keeps their order, and makes a path stand.
    free: [u64; 2],
}

/// What happens to a session.
#[derive(Debug, Clone)]
pub(super) enum Step {
    Arrives { side: usize, path: PathId, frame: Frame<Numbered> },
    Ends { side: usize, path: PathId },
    Tick,
}

impl Pair {
    /// Returns a session with an open channel.
    fn open(now: u64, link: u64) -> Result<Self, String> {
        let side = |random| Side {
            session: Session::new(random),
            channel: ChannelId(0),
            sent: 0,
            received: 0,
        };
        let sides = [side(0), side(1 << 32)];
        let mut new = Self { link, sides, wires: BTreeMap::new(), paths_made: 0 };
        (0..PATHS).for_each(|_| new.add_path(now));
        let paths: Vec<PathId> = new.wires.keys().copied().collect();
        let [caller, called] = &mut new.sides;
        let carry = |from: &mut Side, to: &mut Side| {
            while let Some((path, frame)) = from.session.poll(now) {
                to.session.receive(now, path, frame, 0);
            }
            to.session.note()
        };
        caller.channel = caller.session.open(now, "v", 0, &paths).ok_or("no path is used")?;
        let Some(Note::Asked { channel, .. }) = carry(caller, called) else {
            return Err("the request for a channel has not arrived".to_owned());
        };
        called.channel = channel;
        called.session.accept(channel, 0);
        match carry(called, caller) {
            Some(Note::Opened { .. }) => Ok(new),
            other => Err(format!("the channel has not opened: {other:?}")),
        }
    }

    fn add_path(&mut self, now: u64) {
        self.paths_made += 1;
        let path = PathId(self.paths_made);
        self.wires.insert(path, Wire::default());
        self.sides.iter_mut().for_each(|side| side.session.add_path(now, path));
        let Side { session, channel, .. } = &mut self.sides[0];
        session.route(*channel, &self.wires.keys().copied().collect::<Vec<_>>());
    }
}

impl World {
    /// Puts a session under a new connection.
    pub(super) fn open_session(&mut self, nodes: (usize, usize), link: u64) -> Result<(), String> {
        self.sessions.insert(nodes, Pair::open(self.now, link)?);
        self.at(TICK_MS, Item::Session { nodes, link, step: Step::Tick });
        Ok(())
    }

    pub(super) fn send_in_session(&mut self, from: usize, to: usize, msg: Msg<Data>) {
        let Some(both) = self.sessions.get_mut(&pair(from, to)) else { return };
        let side = &mut both.sides[usize::from(from > to)];
        side.sent += 1;
        side.session.send(side.channel, (side.sent, msg), BYTES);
        self.transmit(pair(from, to));
    }

    pub(super) fn session_step(
        &mut self,
        nodes: (usize, usize),
        link: u64,
        step: Step,
    ) -> Result<(), String> {
        let now = self.now;
        let Some(both) = self.sessions.get_mut(&nodes).filter(|both| both.link == link) else {
            return Ok(());
        };
        match step {
            Step::Arrives { side, path, frame } if both.wires.contains_key(&path) => {
                both.sides[side].session.receive(now, path, frame, BYTES);
            }
            Step::Arrives { .. } => {}
            Step::Ends { side, path } => both.sides[side].session.end_path(now, path),
            Step::Tick => {
                both.sides.iter_mut().for_each(|side| side.session.tick(now));
                if self.links.get(&nodes) == Some(&link) {
                    self.disturb(nodes);
                    self.at(TICK_MS, Item::Session { nodes, link, step: Step::Tick });
                }
            }
        }
        (0..2).try_for_each(|side| self.hear(nodes, link, side))?;
        self.transmit(nodes);
        Ok(())
    }

    /// Now and then stops a path for a while, breaks it, or brings one back.
    fn disturb(&mut self, nodes: (usize, usize)) {
        let (what, first, long) = (self.dice(16), self.dice(2) == 0, self.dice(4) == 0);
        let until = self.now + self.dice(if long { 2500 } else { 500 });
        let Some(both) = self.sessions.get_mut(&nodes) else { return };
        if both.wires.len() < PATHS && (self.calm || what >= 8) {
            return both.add_path(self.now);
        }
        let wire = if first { both.wires.first_entry() } else { both.wires.last_entry() };
        let Some(mut wire) = wire.filter(|_| !self.calm && what < 3) else { return };
        self.outcome.disturbed += 1;
        let (path, free) = (*wire.key(), &mut wire.get_mut().free);
        match what {
            0 => self.break_path(nodes, path),
            1 => *free = free.map(|at| at.max(until)),
            _ => free[usize::from(long)] = free[usize::from(long)].max(until),
        }
    }

    /// Loses what is on a path. Each side notices the end after its own delay.
    fn break_path(&mut self, nodes: (usize, usize), path: PathId) {
        let Some(both) = self.sessions.get_mut(&nodes) else { return };
        both.wires.remove(&path);
        let link = both.link;
        for side in 0..2 {
            let delay = self.dice(400);
            self.at(delay, Item::Session { nodes, link, step: Step::Ends { side, path } });
        }
    }

    /// Passes on what one side has to report. Each message must come once and in order.
    fn hear(&mut self, nodes: (usize, usize), link: u64, side: usize) -> Result<(), String> {
        let (from, to) = if side == 0 { (nodes.1, nodes.0) } else { nodes };
        loop {
            let Some(both) = self.sessions.get_mut(&nodes) else { return Ok(()) };
            let Side { session, received, .. } = &mut both.sides[side];
            match session.note() {
                None => return Ok(()),
                Some(Note::Message(_, (number, msg))) => {
                    *received += 1;
                    if number != *received {
                        return Err(format!("node {to} got message {number} as {received}"));
                    }
                    self.narrate(&Item::Deliver { from, to, link, msg: msg.clone() });
                    self.deliver((from, to), link, msg)?;
                }
                Some(Note::Silent(path)) => self.break_path(nodes, path),
                Some(Note::Closed(..)) => self.unlink(from, to, None),
                Some(other) => return Err(format!("node {to} did not expect {other:?}")),
            }
        }
    }

    fn transmit(&mut self, nodes: (usize, usize)) {
        for (from, side) in [(0, 1), (1, 0)] {
            loop {
                let Some(both) = self.sessions.get_mut(&nodes) else { return };
                let Some((path, frame)) = both.sides[from].session.poll(self.now) else { break };
                let Some(wire) = both.wires.get_mut(&path) else { continue };
                let soonest = self.now + 1 + super::roll(&mut self.random, 6);
                wire.free[side] = wire.free[side].max(soonest);
                let (delay, link) = (wire.free[side] - self.now, both.link);
                let step = Step::Arrives { side, path, frame };
                self.at(delay, Item::Session { nodes, link, step });
            }
        }
    }
}
