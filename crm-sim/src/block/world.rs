//! The simulated world: its clock and queue of events, the links, and the way from a replica's
//! effects to its disk and its peers.

mod application;
mod consent;
mod control_plane;
mod faults;
mod laws;
mod machines;
mod restore;
mod sessions;
mod snapshots;
mod story;
mod tampering;

use super::client::Client;
use super::control::Promotion;
use super::medium::{self, Job, Medium, Work};
use super::node::Node;
use super::plant::Plant;
use super::units::{BLOCK, Data, bit, replica};
use crate::dice::roll;
use crm_core::store::{Command, State};
use crm_replica::bitmap::{index, number};
use crm_replica::event::Read;
use crm_replica::{Disk, Effect, Engine, Event, Features, Msg, OpId, RequestId, meta};
use std::collections::{BTreeMap, BTreeSet};

/// A request that takes longer than this, in milliseconds, counts as hanging.
const HANGS_MS: u64 = 250;
/// Maximum time, in milliseconds, until a replica notices that a link is gone.
const NOTICED_MS: u64 = 20;

/// Counters of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Outcome {
    /// Acknowledged writes.
    pub acked: u64,
    /// Reads that returned data.
    pub reads: u64,
    /// Reads that the state machine served.
    pub asked: u64,
    /// Promotions.
    pub promotions: u64,
    /// Faults injected.
    pub faults: u64,
    /// Blocks copied by resyncs.
    pub resynced: u64,
    /// Primaries that were cut off while the others continued without them.
    pub deposed: u64,
    /// Replicas that started without data.
    pub renewed: u64,
    /// Primaries that continued with the disks of their peers.
    pub remote: u64,
    /// Times that the operator had to decide which replica counts.
    pub trusted: u64,
    /// Machines that were put back to a snapshot.
    pub restored: u64,
    /// Ranges that were compared on request.
    pub verified: u64,
    /// Replicas that started with a wide activity log.
    pub wide: u64,
    /// Writes that were answered before a far replica had them.
    pub trailing: u64,
    /// Paths under a session that were stopped or broken.
    pub disturbed: u64,
    /// Snapshots in pools that were confirmed with several copies.
    pub confirmed: u64,
    /// Snapshots in pools that were given up, or whose coordinator died.
    pub spoiled: u64,
    /// Resyncs that asked for consent.
    pub consents: u64,
}

#[derive(Debug, Clone)]
enum Item {
    Deliver {
        from: usize,
        to: usize,
        link: u64,
        msg: Msg<Data>,
    },
    LinkLost {
        at: usize,
        peer: usize,
        link: u64,
    },
    Session {
        nodes: (usize, usize),
        link: u64,
        step: sessions::Step,
    },
    /// All replicas that are not connected try to connect.
    Meet,
    /// A request to a disk is due.
    Job {
        medium: usize,
        job: u64,
    },
    Meta {
        node: usize,
        life: u64,
    },
    /// A part of the metadata that is stored too late.
    LateMeta {
        node: usize,
        life: u64,
        pieces: Vec<meta::Piece>,
    },
    /// A write that reaches the disk too late.
    LateWrite {
        medium: usize,
        first: u64,
        values: Data,
    },
    Tell {
        node: usize,
        life: u64,
        event: Event<Data>,
    },
    Start {
        node: usize,
    },
    /// A process that is being reloaded ends.
    Kill {
        node: usize,
        life: u64,
    },
    /// The log applies a command that a node has proposed.
    Commit {
        node: usize,
        command: Box<Command>,
    },
    Control {
        node: usize,
    },
    Authority,
    Client,
    /// The next fault is due, now or at the next write.
    Fault,
    Strike,
    Rejoin {
        node: usize,
    },
    /// Another machine takes the replica index of this one.
    Newcomer {
        node: usize,
        tenant: u64,
    },
    /// The operator repairs what a fault has broken.
    Repair {
        medium: usize,
    },
    /// A machine that stood still runs again.
    Wake {
        node: usize,
    },
    Snapshot(snapshots::Turn),
    /// The control plane answers a replica that has asked before a resync.
    Consent {
        node: usize,
        life: u64,
        given: bool,
    },
    Verify,
    Restore,
    Check,
}

/// How a run differs from the usual one.
#[derive(Debug, Clone, Copy)]
struct Variant {
    /// Only links, processes and machines fail, and not disks, so that the replicas are equal when
    /// the next one fails.
    mild: bool,
    /// The last replica starts as a far one, and replicas become far and near.
    distant: bool,
    /// Each link is a session on several paths.
    bundled: bool,
}

/// The simulated world.
#[derive(Debug)]
pub struct World {
    now: u64,
    seq: u64,
    random: u64,
    plant: Plant,
    nodes: Vec<Node>,
    media: Vec<Medium>,
    queue: BTreeMap<(u64, u64), Item>,
    links: BTreeMap<(usize, usize), u64>,
    /// Links that the other side has closed, by receiver and sender. What was sent before still
    /// arrives.
    fading: BTreeMap<(usize, usize), u64>,
    cut: BTreeSet<(usize, usize)>,
    sessions: BTreeMap<(usize, usize), sessions::Pair>,
    /// Mask of the replicas whose activity log may widen.
    areas: u32,
    /// Messages to and from this node take long.
    slow: Option<usize>,
    /// Maximum time, in milliseconds, until a lost connection is noticed.
    noticed_ms: u64,
    /// This node can reach neither its peers nor the control plane.
    isolated: Option<usize>,
    isolated_at: u64,
    /// Nodes that were primary when the others continued without them, and have not been demoted.
    deposed: BTreeSet<usize>,
    last: BTreeMap<(usize, usize), u64>,
    log: State,
    /// The last confirmed checkpoint that the log has recorded.
    checkpoint: u64,
    /// Number of restored snapshots that were as new as that checkpoint.
    unrevealed: u32,
    primary: Option<usize>,
    asked: Option<Promotion>,
    /// Number of times in a row that the operator has found no replica that can serve.
    patience: u32,
    client: Client,
    variant: Variant,
    /// Every other fault is of this kind, so that a rare case is met in few runs.
    favoured: Option<u64>,
    /// The next fault is injected at the next write.
    armed: bool,
    /// No more faults.
    calm: bool,
    /// Everything else is repaired, and this machine stays off.
    absent: Option<usize>,
    /// The node that is handling a block of a resync.
    syncing: Option<usize>,
    /// The snapshots that pools take. `None`: the disks are in no pool.
    pools: Option<snapshots::Pools>,
    outcome: Outcome,
    /// What happened, line by line. Nothing is written down unless this is set.
    pub story: Option<Vec<String>>,
}

fn pair(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}

impl World {
    /// Returns a world with a new volume that has `n` replicas.
    #[must_use]
    pub fn new(seed: u64, n: usize, plant: Plant) -> Self {
        let mut world = Self {
            now: 0,
            seq: 0,
            random: seed,
            plant,
            nodes: Vec::new(),
            media: Vec::new(),
            queue: BTreeMap::new(),
            links: BTreeMap::new(),
            fading: BTreeMap::new(),
            cut: BTreeSet::new(),
            sessions: BTreeMap::new(),
            areas: [0, u32::MAX, 0b101, 0, u32::MAX][index(seed % 5)],
            slow: seed.is_multiple_of(2).then_some(index(seed / 2) % n),
            // A machine may be back before the others have noticed that it was away.
            noticed_ms: if seed % 8 == 3 { 20 * NOTICED_MS } else { NOTICED_MS },
            isolated: None,
            isolated_at: 0,
            deposed: BTreeSet::new(),
            last: BTreeMap::new(),
            log: State::default(),
            checkpoint: 0,
            unrevealed: 0,
            primary: None,
            asked: None,
            patience: 0,
            client: Client::default(),
            variant: Variant {
                mild: seed % 3 == 1,
                distant: seed % 7 == 6,
                bundled: seed % 11 == 10,
            },
            favoured: None,
            armed: false,
            calm: false,
            absent: None,
            syncing: None,
            pools: None,
            outcome: Outcome::default(),
            story: None,
        };
        world.found(n, seed);
        world.at(5, Item::Authority);
        world.at(10, Item::Client);
        world.at(10, Item::Meet);
        world.at(200, Item::Fault);
        world.at(20, Item::Check);
        world
    }

    fn dice(&mut self, sides: u64) -> u64 {
        roll(&mut self.random, sides)
    }

    fn at(&mut self, delay: u64, item: Item) {
        self.seq += 1;
        self.queue.insert((self.now + delay, self.seq), item);
    }

    /// Runs for `ms` milliseconds with faults, then repairs everything and checks the result.
    ///
    /// # Errors
    /// Returns the violated rule.
    pub fn run(&mut self, ms: u64) -> Result<Outcome, String> {
        self.until(ms)?;
        if self.dice(3) == 0 {
            let absent = index(self.dice(number(self.nodes.len())));
            self.go_on_without(absent)?;
        }
        self.heal();
        self.settle()?;
        if self.dice(8) == 0 {
            // No fault can end a comparison that hangs any more.
            self.verify_soon()?;
            self.until(self.now + 100)?;
            self.settle()?;
        }
        Ok(self.outcome)
    }

    /// Runs until all is well, for a limited time.
    fn settle(&mut self) -> Result<(), String> {
        let end = self.now + 30_000;
        while self.now < end && self.check_end().is_err() {
            self.until(self.now + 250)?;
        }
        self.check_end()
    }

    fn until(&mut self, end: u64) -> Result<(), String> {
        while let Some(entry) = self.queue.first_entry() {
            if entry.key().0 > end {
                break;
            }
            let ((now, _), item) = entry.remove_entry();
            self.now = now;
            self.narrate(&item);
            self.item(item).map_err(|e| format!("at {now} ms: {e}"))?;
        }
        self.now = end;
        Ok(())
    }

    fn item(&mut self, item: Item) -> Result<(), String> {
        match item {
            Item::Deliver { from, to, link, msg } => self.deliver((from, to), link, msg)?,
            Item::LinkLost { at, peer, link } => {
                if self.fading.get(&(at, peer)) == Some(&link) {
                    self.fading.remove(&(at, peer));
                }
                if !self.links.contains_key(&pair(at, peer)) && self.last_link(at, peer) == link {
                    self.event(at, Event::PeerDown { peer: replica(peer) })?;
                }
            }
            Item::Session { nodes, link, step } => self.session_step(nodes, link, step)?,
            Item::Meet => self.meet()?,
            Item::Job { medium, job } => self.job(medium, job)?,
            Item::Meta { node, life } => self.meta_done(node, life)?,
            Item::LateMeta { node, life, pieces } => {
                if self.nodes[node].life == life {
                    self.nodes[node].store(&pieces);
                }
            }
            Item::LateWrite { medium, first, values } => self.media[medium].write(first, &values),
            Item::Tell { node, life, event } => {
                if self.nodes[node].life == life {
                    self.event(node, event)?;
                }
            }
            Item::Start { node } => self.start(node)?,
            Item::Kill { node, life } => {
                if self.nodes[node].life == life {
                    self.kill(node);
                }
            }
            Item::Commit { node, command } => self.commit(node, *command)?,
            Item::Control { node } => self.control(node)?,
            Item::Authority => self.authority()?,
            Item::Client => self.client_turn()?,
            Item::Fault => self.fault()?,
            Item::Strike => self.strike()?,
            Item::Rejoin { node } => self.rejoin(node),
            Item::Newcomer { node, tenant } => self.newcomer(node, tenant),
            Item::Repair { medium } => self.repair(medium),
            Item::Wake { node } => self.wake(node)?,
            Item::Snapshot(turn) => self.snapshot_turn(turn)?,
            Item::Consent { node, life, given } => self.consent(node, life, given)?,
            Item::Verify => self.verify_everywhere()?,
            Item::Restore => self.restore_snapshot(),
            Item::Check => self.check()?,
        }
        Ok(())
    }

    // ---- links

    fn last_link(&self, a: usize, b: usize) -> u64 {
        self.last.get(&pair(a, b)).copied().unwrap_or(0)
    }

    fn meet(&mut self) -> Result<(), String> {
        let delay = 20 + self.dice(40);
        self.at(delay, Item::Meet);
        for a in 0..self.nodes.len() {
            (0..a).try_for_each(|b| self.connect(a, b))?;
        }
        Ok(())
    }

    fn connect(&mut self, a: usize, b: usize) -> Result<(), String> {
        let up = |n: &Node| n.engine.is_some() && !n.closing && n.paused.is_none();
        let both = up(&self.nodes[a]) && up(&self.nodes[b]);
        let known = self.nodes[a].knows(b, self.nodes[b].tenant)
            && self.nodes[b].knows(a, self.nodes[a].tenant);
        let cut = self.cut.contains(&pair(a, b)) || [Some(a), Some(b)].contains(&self.isolated);
        if self.links.contains_key(&pair(a, b)) || !both || !known || cut {
            return Ok(());
        }
        let link = self.last_link(a, b) + 1;
        self.last.insert(pair(a, b), link);
        self.links.insert(pair(a, b), link);
        self.fading.remove(&(a, b));
        self.fading.remove(&(b, a));
        if self.variant.bundled {
            self.open_session(pair(a, b), link)?;
        }
        self.event(a, Event::PeerUp { peer: replica(b), features: self.features(b) })?;
        if self.links.get(&pair(a, b)) == Some(&link) {
            self.event(b, Event::PeerUp { peer: replica(a), features: self.features(a) })?;
        }
        Ok(())
    }

    /// Returns what a node announces. Some disks cannot make a range zero cheaply, and some
    /// processes do not know FUA.
    fn features(&self, node: usize) -> Features {
        let Node { medium, life, .. } = self.nodes[node];
        Features { zeroes_cheaply: medium % 3 != 1, fua: life % 5 != 0, ..Features::ALL }
    }

    /// Breaks a link. Each side notices this after its own delay. When one side has closed the
    /// link, the other one may still receive what was sent before.
    fn unlink(&mut self, a: usize, b: usize, closed_by: Option<usize>) {
        let Some(link) = self.links.remove(&pair(a, b)) else { return };
        for (at, peer) in [(a, b), (b, a)] {
            if closed_by != Some(at) {
                let mut delay = self.dice(self.noticed_ms);
                if closed_by.is_some() && self.dice(2) == 0 {
                    self.fading.insert((at, peer), link);
                    let sent = self.last.get(&(peer + 100, at + 100)).copied().unwrap_or(0);
                    delay = sent.saturating_sub(self.now) + 1;
                }
                if self.plant == Plant::BlindMinority && self.isolated == Some(at) {
                    delay += 2000;
                }
                self.at(delay, Item::LinkLost { at, peer, link });
            }
        }
    }

    fn post(&mut self, from: usize, to: usize, msg: Msg<Data>) {
        let Some(&link) = self.links.get(&pair(from, to)) else { return };
        if let Msg::SyncData { len, .. } | Msg::SyncZero { len, .. } = &msg {
            self.outcome.resynced += len / BLOCK;
        }
        if self.armed && matches!(msg, Msg::Write { .. } | Msg::Zero { .. }) {
            self.armed = false;
            let delay = self.dice(8);
            self.at(delay, Item::Strike);
        }
        let Some(msg) = self.tamper(from, to, msg) else { return };
        // Messages keep their order.
        let key = (from + 100, to + 100);
        let most = if [Some(from), Some(to)].contains(&self.slow) { 30 } else { 6 };
        let due = (self.now + 1 + self.dice(most)).max(self.last.get(&key).copied().unwrap_or(0));
        self.last.insert(key, due);
        if self.variant.bundled {
            self.send_in_session(from, to, msg);
        } else {
            self.at(due - self.now, Item::Deliver { from, to, link, msg });
        }
    }

    fn deliver(
        &mut self,
        (from, to): (usize, usize),
        link: u64,
        msg: Msg<Data>,
    ) -> Result<(), String> {
        let open = self.links.get(&pair(from, to)) == Some(&link);
        if !open && self.fading.get(&(to, from)) != Some(&link) {
            return Ok(());
        }
        if matches!(msg, Msg::SyncDone { .. }) {
            (self.nodes[to].lossy, self.nodes[to].synced) = (self.nodes[from].lossy, true);
            self.nodes[to].restored = self.nodes[from].restored;
        }
        // After a crash a replica cannot tell a damaged block from its last write. Unless it still
        // serves, it takes the block of a peer, which may have lost that write with its cache.
        let repairs = matches!(msg, Msg::ReadData { .. } | Msg::ReadZero { .. });
        if repairs && self.nodes[to].engine.as_ref().is_some_and(|engine| !engine.is_primary()) {
            self.nodes[to].lossy |= self.nodes[from].lossy;
        }
        if matches!(msg, Msg::SyncData { .. } | Msg::SyncZero { .. }) {
            self.syncing = Some(to);
        }
        let done = self.event(to, Event::PeerMsg { peer: replica(from), msg });
        self.syncing = None;
        done
    }

    // ---- the state machine

    fn event(&mut self, node: usize, event: Event<Data>) -> Result<(), String> {
        if let Some(backlog) = &mut self.nodes[node].paused {
            backlog.push(event);
            return Ok(());
        }
        if matches!(event, Event::Trust { .. }) {
            self.nodes[node].sums.void();
        }
        self.note_consent(node, &event);
        let now = self.clock(node);
        if let Some(engine) = &mut self.nodes[node].engine {
            engine.handle(now, event);
        }
        self.effects(node)
    }

    fn effects(&mut self, node: usize) -> Result<(), String> {
        while let Some(effect) = self.nodes[node].engine.as_mut().and_then(Engine::poll) {
            self.effect(node, effect)?;
        }
        let life = self.nodes[node].life;
        let Some(engine) = &self.nodes[node].engine else { return Ok(()) };
        let (resume, deadline) = (engine.resume(), engine.deadline());
        self.nodes[node].note = Some(resume);
        if let Some(at) = deadline.filter(|at| *at != self.nodes[node].tick) {
            self.nodes[node].tick = at;
            let delay = at.saturating_sub(self.now).max(1);
            self.at(delay, Item::Tell { node, life, event: Event::Tick });
        }
        self.check_consent(node)?;
        self.check_one_primary()
    }

    fn effect(&mut self, node: usize, effect: Effect<Data>) -> Result<(), String> {
        self.narrate_effect(node, &effect);
        match effect {
            Effect::Send { peer, msg } => self.post(node, usize::from(peer), msg),
            Effect::Disconnect { peer } => self.unlink(node, usize::from(peer), Some(node)),
            Effect::DiskWrite { op, offset, data, fua } => {
                self.disk_write(node, op, offset, data, fua);
            }
            Effect::DiskZero { op, offset, len } | Effect::DiskDiscard { op, offset, len } => {
                self.disk_write(node, op, offset, vec![0; index(len / BLOCK)], false);
            }
            Effect::DiskLose { op, offset } => {
                self.disk_write(node, op, offset, vec![medium::LOST], false);
            }
            Effect::DiskRecall { op, block, loss } => {
                self.work(node, Work::Recall { op, block, loss });
            }
            Effect::DiskCertify { op, offset, sums } => {
                self.work(node, Work::Certify { op, first: offset / BLOCK, sums });
            }
            Effect::DiskProbe { op, offset, len } => {
                self.work(node, Work::Probe { op, first: offset / BLOCK, count: len / BLOCK });
            }
            Effect::DiskSum { op, offset, len } => {
                self.work(node, Work::Sum { op, first: offset / BLOCK, count: len / BLOCK });
            }
            Effect::DiskRead { op, offset, len, strict } => {
                let (first, count) = (offset / BLOCK, len / BLOCK);
                self.work(node, Work::Read { op, first, count, strict });
            }
            Effect::DiskFlush { token } => {
                let medium = self.nodes[node].medium;
                let blocks = self.media[medium].begin_flush();
                self.work(node, Work::Flush { token, blocks });
            }
            Effect::MetaWrite { token, pieces } => self.meta_write(node, token, None, pieces),
            Effect::MetaMove { token, layout, pieces } => {
                self.meta_write(node, token, Some(layout), pieces);
            }
            Effect::Complete { id: RequestId(id), result } => {
                self.answered(node, id, result.is_ok())?;
            }
            Effect::CompleteRead { id: RequestId(id), data, len } => {
                let values = match data {
                    Read::Data(values) => values,
                    Read::Zero => vec![0; index(len / BLOCK)],
                };
                self.outcome.asked += 1;
                self.read_returned(id, &values)?;
            }
            Effect::Reply { id, result } => {
                self.errand_done(node, id, result.is_ok());
                self.replied(node, id, result.is_ok())?;
            }
            Effect::MayIDrop { peers } => self.nodes[node].control.lost(peers),
            Effect::InSync { peers } => self.caught_up(node, peers),
            Effect::Verified { found, .. } => {
                self.nodes[node].verifying -= 1;
                self.outcome.verified += u64::from(found.is_some());
            }
            Effect::MayIResync { .. } => self.asks_consent(node),
            Effect::Changed => {}
        }
        Ok(())
    }

    fn caught_up(&mut self, node: usize, peers: u32) {
        self.nodes[node].control.resynced(peers);
        if !self.nodes[node].lossy {
            for peer in (0..self.nodes.len()).filter(|p| peers & bit(*p) != 0) {
                // The primary may not have noticed yet that a peer has lost its power.
                self.nodes[peer].lossy &= !self.links.contains_key(&pair(node, peer));
            }
        }
    }

    // ---- disks

    fn disk_write(&mut self, node: usize, op: OpId, offset: u64, mut values: Data, fua: bool) {
        self.nodes[node].still = None;
        let mut first = offset / BLOCK;
        if self.plant == Plant::RoundedZeroes
            && self.syncing == Some(node)
            && values.iter().all(|v| *v == 0)
        {
            let end = (first + number(values.len())).next_multiple_of(8);
            first -= first % 8;
            values = vec![0; index(end - first)];
        }
        if self.plant == Plant::SyncOvertaken && self.syncing == Some(node) {
            let medium = self.nodes[node].medium;
            self.at(30, Item::LateWrite { medium, first, values });
            values = Vec::new();
        }
        self.work(node, Work::Write { op, first, values, fua });
    }

    /// Sends a request to the disk.
    fn work(&mut self, node: usize, work: Work) {
        let Node { life, medium, ref mut sums, .. } = self.nodes[node];
        match &work {
            Work::Write { first, values, .. } => {
                sums.release(&(*first..first + number(values.len())));
            }
            Work::Flush { token, .. } => sums.flush_begins(*token),
            _ => {}
        }
        let slow = self.media[medium].slow && self.dice(10) == 0;
        let delay = 1 + if slow { self.dice(2 * HANGS_MS) } else { self.dice(7) };
        let (since, due) = (self.now, self.now + delay);
        self.at(delay.min(HANGS_MS), Item::Job { medium, job: self.seq + 1 });
        self.media[medium].jobs.insert(self.seq, Job { node, life, since, due, work });
    }

    fn job(&mut self, medium: usize, id: u64) -> Result<(), String> {
        let hangs = self.media[medium].hangs;
        let Some(job) = self.media[medium].jobs.get(&id) else { return Ok(()) };
        let (node, life) = (job.node, job.life);
        let lives = self.nodes[node].life == life;
        if hangs || job.due > self.now {
            let late = self.now >= job.since + HANGS_MS;
            let delay = if hangs { HANGS_MS } else { job.due - self.now };
            self.at(delay, Item::Job { medium, job: id });
            let works = self.nodes[node].disk() != Some(Disk::Diskless);
            return if late && lives && works {
                self.event(node, Event::DiskHangs)
            } else {
                Ok(())
            };
        }
        let Some(job) = self.media[medium].jobs.remove(&id) else { return Ok(()) };
        self.tell(|| {
            format!("node {node} life {life} {lives}: {:?} since {}", job.work, job.since)
        });
        if let (Work::Ask { id, first, count }, true) = (&job.work, lives) {
            return self.looked(*id, *first, *count);
        }
        let event = self.carry_out(medium, id, job.work, lives.then_some(node));
        event.map_or(Ok(()), |event| self.event(node, event))
    }

    /// Carries out a request to a disk. Returns the event for the state machine of `node`, which is
    /// `None` if the process that sent the request has died.
    fn carry_out(
        &mut self,
        medium: usize,
        job: u64,
        work: Work,
        node: Option<usize>,
    ) -> Option<Event<Data>> {
        let (medium, random) = (&mut self.media[medium], &mut self.random);
        let sums = node.map(|node| &mut self.nodes[node].sums);
        match work {
            Work::Write { op, first, values, fua } => {
                let ok = !medium.writes.strikes();
                for (block, value) in (first..).zip(&values) {
                    // A write that fails may have reached the disk, or a part of it.
                    if ok || roll(random, 2) == 0 {
                        medium.write(block, &[*value]);
                    }
                }
                if ok && fua {
                    medium.force(&(first..first + number(values.len())));
                }
                sums?.wrote(first, &values, ok);
                Some(Event::DiskDone { op, ok })
            }
            Work::Read { op, first, count, strict } => {
                let sums = sums?;
                let data = sums.read(medium, first..first + count, strict);
                if strict && data.is_ok() {
                    sums.confirm(first..first + count);
                }
                Some(Event::ReadDone { op, data })
            }
            Work::Probe { op, first, count } => {
                Some(Event::Probed { op, hole: sums?.hole(medium, first..first + count) * BLOCK })
            }
            Work::Sum { op, first, count } => {
                Some(Event::Summed { op, blocks: sums?.check(medium, first..first + count) })
            }
            Work::Recall { op, block, loss } => {
                sums?.recall(medium, block, loss);
                Some(Event::DiskDone { op, ok: true })
            }
            Work::Certify { op, first, sums: right } => {
                sums?.certify(medium, first, &right);
                Some(Event::DiskDone { op, ok: true })
            }
            Work::Ask { .. } => None, // its process has died
            Work::Flush { token, blocks } => {
                let ok = !medium.flushes.strikes();
                if ok && self.plant != Plant::LazyFlush {
                    medium.harden(job, &blocks);
                } else {
                    medium.forget_flush(&blocks);
                }
                sums?.flush_ends(token, ok);
                Some(Event::Stored { token, ok })
            }
        }
    }
}

#[cfg(test)]
mod tests;
