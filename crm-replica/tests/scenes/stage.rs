//! A simulation without randomness: disks and links act at once, and fail when the test says so.

use crm_replica::event::{Checked, Read};
use crm_replica::{
    CHECKPOINT_MS, Config, Disk, Effect, Engine, Event, Features, Found, Generation, Link, Msg,
    Refusal, ReplicaId, RequestId, Resume, Shape, Widening, bitmap, meta,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

type Data = Vec<u64>;
pub(crate) const EXTENT_BLOCKS: u64 = 1024;
pub(crate) const EXTENTS: u64 = 6;
const BLOCK: u64 = bitmap::BLOCK;

/// The value of a block that holds the mark of a lost one.
const LOST: u64 = 1 << 30;

/// The disk and the metadata of a node at one moment.
pub(crate) struct Snapshot(BTreeMap<u64, u64>, Vec<u8>);

#[derive(Default)]
struct Node {
    engine: Option<Engine<Data>>,
    size: u64,
    disk: BTreeMap<u64, u64>,
    file: Vec<u8>,
    first_checkpoint: u64,
    tick: Option<u64>,
}

struct Letter {
    from: usize,
    to: usize,
    msg: Msg<Data>,
}

/// The replicas, their links, and the results of their requests.
pub(crate) struct Stage {
    now: u64,
    next: u64,
    /// The metadata lies in an area with this room.
    room: Option<u64>,
    /// Mask of the far replicas.
    far: u8,
    nodes: Vec<Node>,
    links: BTreeSet<(usize, usize)>,
    cut: BTreeSet<(usize, usize)>,
    post: VecDeque<Letter>,
    completed: BTreeMap<u64, bool>,
    replies: BTreeMap<u64, Result<(), Refusal>>,
    reads: BTreeMap<u64, Data>,
    found: Option<Found>,
    /// Number of comparisons that have ended.
    pub(crate) verified: usize,
    /// Nodes whose disk fails every request, and blocks that cannot be read.
    pub(crate) broken: BTreeSet<usize>,
    pub(crate) bad: BTreeSet<(usize, u64)>,
    /// Nodes whose writes and flushes fail. As in the daemon, that costs the checksums.
    pub(crate) full: BTreeSet<usize>,
    /// Blocks whose stored checksum is that of this value, and whether it is only a hint.
    pub(crate) sums: BTreeMap<(usize, u64), (u64, bool)>,
    /// Each node takes its peers for builds without checkpoints.
    pub(crate) old_builds: bool,
    /// The most extents that an answer to a promotion has listed.
    pub(crate) longest_list: usize,
    /// Number of messages that resyncs have sent.
    pub(crate) pieces: u64,
    /// Number of writes that reached a disk with FUA.
    pub(crate) fua_writes: u64,
    /// Blocks that were sent as writes, also those that a new process sends again.
    pub(crate) sent: u64,
    /// Blocks copied by resyncs.
    pub(crate) copied: u64,
    /// Nodes whose metadata is not stored until [`Self::resume`].
    pub(crate) hangs: BTreeSet<usize>,
    /// Nodes whose metadata cannot be written.
    pub(crate) mute: BTreeSet<usize>,
    /// Blocks of a node whose writes do not end until [`Self::release`].
    pub(crate) slow: BTreeSet<(usize, u64)>,
    /// Nodes whose flushes do not end until [`Self::resume`].
    pub(crate) stuck: BTreeSet<usize>,
    late: Vec<(usize, Effect<Data>)>,
    /// Peers that a primary asked to leave behind.
    pub(crate) asked: Vec<(usize, u32)>,
    /// Nodes that asked before a resync, and whether it discards their changes.
    pub(crate) resyncs: Vec<(usize, bool)>,
    /// Peers that a node announced as in sync.
    pub(crate) announced: BTreeSet<(usize, u32)>,
    /// The control plane records which replica holds the first data.
    pub(crate) recorded: bool,
    /// A replica was left behind since the volume was created.
    pub(crate) left_behind: bool,
}

fn pair(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}

fn replica(n: usize) -> ReplicaId {
    ReplicaId(u8::try_from(n).unwrap())
}

fn mask(peers: &[usize]) -> u32 {
    peers.iter().fold(0, |m, p| m | 1 << p)
}

impl Stage {
    /// Returns connected replicas that started with equal data.
    pub(crate) fn new(n: usize) -> Self {
        Self::of_size(n, EXTENTS * EXTENT_BLOCKS * BLOCK)
    }

    pub(crate) fn of_size(n: usize, size: u64) -> Self {
        let mut stage = Self {
            now: 0,
            next: 0,
            room: None,
            far: 0,
            nodes: (0..n).map(|_| Node { size, ..Node::default() }).collect(),
            links: BTreeSet::new(),
            cut: BTreeSet::new(),
            post: VecDeque::new(),
            completed: BTreeMap::new(),
            replies: BTreeMap::new(),
            reads: BTreeMap::new(),
            found: None,
            verified: 0,
            broken: BTreeSet::new(),
            bad: BTreeSet::new(),
            sums: BTreeMap::new(),
            old_builds: false,
            pieces: 0,
            longest_list: 0,
            fua_writes: 0,
            sent: 0,
            copied: 0,
            full: BTreeSet::new(),
            hangs: BTreeSet::new(),
            mute: BTreeSet::new(),
            slow: BTreeSet::new(),
            stuck: BTreeSet::new(),
            late: Vec::new(),
            asked: Vec::new(),
            resyncs: Vec::new(),
            announced: BTreeSet::new(),
            recorded: false,
            left_behind: false,
        };
        for at in 0..n {
            let config = stage.config(at);
            let mut file = vec![0; bitmap::index(meta::Layout::of(&config).length())];
            write(&mut file, &meta::format(&config, 1));
            stage.nodes[at].file = file;
            stage.start(at);
        }
        stage.mend();
        stage.assert_in_sync();
        stage
    }

    fn config(&self, at: usize) -> Config {
        Config {
            index: replica(at),
            replicas: u8::try_from(self.nodes.len()).unwrap(),
            size: self.nodes[at].size,
            day0: Generation(7),
            first_generation: Generation(7),
            first_checkpoint: self.nodes[at].first_checkpoint,
            assume_clean: !self.left_behind,
            recorded: self.recorded,
            free: 0,
            far: self.far,
            renewed: 0,
            hot: 16,
            widening: Widening::USUAL,
            grace_ms: 0,
            checkpoint_ms: CHECKPOINT_MS,
            room: self.room,
        }
    }

    pub(crate) fn engine(&self, at: usize) -> &Engine<Data> {
        self.nodes[at].engine.as_ref().unwrap()
    }

    pub(crate) fn value(&self, at: usize, block: u64) -> u64 {
        self.nodes[at].disk.get(&block).copied().unwrap_or(0)
    }

    /// Limits the blocks per second that resyncs from a node copy.
    pub(crate) fn limit(&mut self, at: usize, blocks: u64) {
        self.nodes[at].engine.as_mut().unwrap().set_resync_limit(Some(blocks));
    }

    /// Attaches a replica as after a boot of its machine.
    pub(crate) fn start(&mut self, at: usize) {
        self.attach(at, None);
    }

    /// Replaces the disk by an empty one.
    pub(crate) fn blank(&mut self, at: usize) {
        let config = self.config(at);
        self.nodes[at].disk.clear();
        self.nodes[at].file.fill(0);
        self.next += 1;
        write(&mut self.nodes[at].file, &meta::format(&config, self.next));
    }

    /// Starts a replica without metadata, as a deleted volume comes back.
    pub(crate) fn come_back(&mut self, at: usize, first_checkpoint: u64) {
        self.kill(at);
        let data = self.nodes[at].disk.clone();
        self.nodes[at].first_checkpoint = first_checkpoint;
        self.blank(at);
        self.nodes[at].disk = data;
        self.start(at);
    }

    /// Reports to a node that the in-sync record names others and not this one.
    pub(crate) fn exclude(&mut self, at: usize) {
        self.event(at, Event::Exclude);
        self.settle();
    }

    /// Has a replica prepare for the end of its process. Nothing is delivered yet.
    pub(crate) fn begin_quiesce(&mut self, at: usize) -> u64 {
        let id = self.id();
        self.event(at, Event::Quiesce { id: RequestId(id) });
        id
    }

    /// Replaces the process by a new one in the same boot.
    pub(crate) fn replace(&mut self, at: usize) {
        let resume = self.engine(at).resume();
        self.kill(at);
        self.attach(at, Some(resume));
    }

    fn attach(&mut self, at: usize, resume: Option<Resume>) {
        let config = self.config(at);
        self.next += 1;
        let (seed, now) = (self.next * 1000, self.now);
        let engine = Engine::attach(config, &self.nodes[at].file, resume, seed, now).unwrap();
        self.nodes[at].engine = Some(engine);
        self.effects(at);
    }

    /// Kills the machine. Its disk keeps its data.
    pub(crate) fn kill(&mut self, at: usize) {
        self.nodes[at].engine = None;
        self.nodes[at].tick = None;
        self.late.retain(|(node, _)| *node != at);
        for other in 0..self.nodes.len() {
            self.unlink(at, other);
        }
        self.settle();
    }

    // ---- links

    fn unlink(&mut self, a: usize, b: usize) {
        if !self.links.remove(&pair(a, b)) {
            return;
        }
        self.post.retain(|l| pair(l.from, l.to) != pair(a, b));
        self.event(a, Event::PeerDown { peer: replica(b) });
        self.event(b, Event::PeerDown { peer: replica(a) });
    }

    /// Cuts a link. Messages in flight on it are lost.
    pub(crate) fn cut(&mut self, a: usize, b: usize) {
        self.cut.insert(pair(a, b));
        self.unlink(a, b);
    }

    /// Cuts all links of a node.
    pub(crate) fn cut_off(&mut self, at: usize) {
        for other in (0..self.nodes.len()).filter(|o| *o != at) {
            self.cut(at, other);
        }
    }

    fn connect(&mut self, a: usize, b: usize) {
        let up = |n: usize| self.nodes[n].engine.is_some();
        if !up(a) || !up(b) || self.cut.contains(&pair(a, b)) || !self.links.insert(pair(a, b)) {
            return;
        }
        let features = if self.old_builds { Features::from_bits(1) } else { Features::ALL };
        self.event(a, Event::PeerUp { peer: replica(b), features });
        if self.links.contains(&pair(a, b)) {
            self.event(b, Event::PeerUp { peer: replica(a), features });
        }
    }

    /// Restores one link. The messages of the handshake are not delivered yet.
    pub(crate) fn begin_join(&mut self, a: usize, b: usize) {
        self.cut.remove(&pair(a, b));
        self.connect(a, b);
    }

    /// Restores one link.
    pub(crate) fn join(&mut self, a: usize, b: usize) {
        self.cut.remove(&pair(a, b));
        for _ in 0..8 {
            self.connect(a, b);
            self.settle();
        }
    }

    /// Restores all links and lets the replicas connect until nothing changes any more.
    pub(crate) fn mend(&mut self) {
        self.cut.clear();
        for _ in 0..8 {
            for a in 0..self.nodes.len() {
                for b in 0..a {
                    self.connect(a, b);
                }
            }
            self.settle();
        }
    }

    // ---- time and messages

    pub(crate) fn settle(&mut self) {
        while let Some(Letter { from, to, msg }) = self.post.pop_front() {
            self.event(to, Event::PeerMsg { peer: replica(from), msg });
        }
    }

    /// Delivers the messages in flight from one node to another, and no others.
    pub(crate) fn deliver(&mut self, from: usize, to: usize) {
        let (these, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.post).into_iter().partition(|l| (l.from, l.to) == (from, to));
        self.post = others.into();
        for letter in these {
            self.event(to, Event::PeerMsg { peer: replica(from), msg: letter.msg });
        }
    }

    /// Restores one link, and delivers only the messages of the other links.
    pub(crate) fn join_slowly(&mut self, a: usize, b: usize) {
        let earlier = std::mem::take(&mut self.post);
        self.begin_join(a, b);
        let held = std::mem::replace(&mut self.post, earlier);
        self.settle();
        self.post = held;
    }

    /// Delivers messages until the condition holds. What is sent after that is not delivered yet.
    pub(crate) fn until(&mut self, so: impl Fn(&Self) -> bool) {
        while !so(self) {
            let Letter { from, to, msg } = self.post.pop_front().unwrap();
            self.event(to, Event::PeerMsg { peer: replica(from), msg });
        }
    }

    /// Delivers messages until the node is in another generation.
    pub(crate) fn until_generation(&mut self, at: usize) {
        let old = self.engine(at).view().current;
        self.until(|s| s.engine(at).view().current != old);
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            self.settle();
            let due = |n: &Node| n.engine.as_ref().and_then(Engine::deadline);
            let next = self.nodes.iter().filter_map(due).min().filter(|at| *at <= end);
            let Some(at) = next else { break };
            self.now = self.now.max(at);
            for node in 0..self.nodes.len() {
                self.event(node, Event::Tick);
            }
        }
        self.now = end;
    }

    fn event(&mut self, at: usize, event: Event<Data>) {
        if let Some(engine) = &mut self.nodes[at].engine {
            engine.handle(self.now, event);
        }
        self.effects(at);
    }

    fn effects(&mut self, at: usize) {
        while let Some(effect) = self.nodes[at].engine.as_mut().and_then(Engine::poll) {
            self.effect(at, effect);
        }
    }

    fn count(&mut self, msg: &Msg<Data>) {
        match msg {
            Msg::SyncData { len, .. } | Msg::SyncZero { len, .. } => {
                self.copied += len / BLOCK;
                self.pieces += 1;
            }
            Msg::Write { len, .. } | Msg::Zero { len, .. } => self.sent += len / BLOCK,
            Msg::PromoteAns { hot, .. } => {
                self.longest_list = self.longest_list.max(hot.len());
            }
            _ => {}
        }
    }

    fn effect(&mut self, at: usize, effect: Effect<Data>) {
        match effect {
            Effect::Send { peer, msg } => {
                let to = usize::from(peer);
                self.count(&msg);
                if self.links.contains(&pair(at, to)) {
                    self.post.push_back(Letter { from: at, to, msg });
                }
            }
            Effect::Disconnect { peer } => {
                let other = usize::from(peer);
                if self.links.remove(&pair(at, other)) {
                    // As with TCP, what was sent before the connection was closed still arrives.
                    let (ours, post): (Vec<_>, Vec<_>) = std::mem::take(&mut self.post)
                        .into_iter()
                        .partition(|l| pair(l.from, l.to) == pair(at, other));
                    self.post = post.into();
                    for letter in ours.into_iter().filter(|l| l.from == at) {
                        self.event(other, Event::PeerMsg { peer: replica(at), msg: letter.msg });
                    }
                    self.event(other, Event::PeerDown { peer: replica(at) });
                }
            }
            Effect::DiskFlush { .. } if self.stuck.contains(&at) => self.late.push((at, effect)),
            Effect::DiskWrite { .. }
            | Effect::DiskZero { .. }
            | Effect::DiskDiscard { .. }
            | Effect::DiskLose { .. }
            | Effect::DiskRecall { .. }
            | Effect::DiskCertify { .. }
            | Effect::DiskProbe { .. }
            | Effect::DiskSum { .. }
            | Effect::DiskRead { .. }
            | Effect::DiskFlush { .. } => self.disk_effect(at, effect),
            Effect::MetaWrite { .. } if self.hangs.contains(&at) => self.late.push((at, effect)),
            Effect::MetaWrite { token, .. } if self.mute.contains(&at) => {
                self.event(at, Event::Stored { token, ok: false });
            }
            Effect::MetaMove { token, layout, pieces } => {
                self.nodes[at].file = vec![0; bitmap::index(layout.length())];
                self.effect(at, Effect::MetaWrite { token, pieces });
            }
            Effect::Verified { found, .. } => {
                (self.found, self.verified) = (found, self.verified + 1);
            }
            Effect::MetaWrite { token, pieces } => {
                write(&mut self.nodes[at].file, &pieces);
                self.event(at, Event::Stored { token, ok: true });
            }
            Effect::CompleteRead { id: RequestId(id), data, .. } => {
                let values = if let Read::Data(values) = data { values } else { vec![] };
                self.completed.insert(id, true);
                self.reads.insert(id, values);
            }
            Effect::Complete { id: RequestId(id), result } => {
                self.completed.insert(id, result.is_ok());
            }
            Effect::Reply { id: RequestId(id), result } => {
                self.replies.insert(id, result);
            }
            Effect::MayIResync { discards, .. } => self.resyncs.push((at, discards)),
            Effect::MayIDrop { peers } => self.asked.push((at, peers)),
            Effect::InSync { peers } => drop(self.announced.insert((at, peers))),
            Effect::Changed => {}
        }
    }

    /// Carries out a request to a data disk.
    fn disk_effect(&mut self, at: usize, effect: Effect<Data>) {
        let broken = self.broken.contains(&at);
        match effect {
            Effect::DiskWrite { offset, .. } if self.slow.contains(&(at, offset / BLOCK)) => {
                self.late.push((at, effect));
            }
            Effect::DiskWrite { .. } | Effect::DiskFlush { .. } if self.full.contains(&at) => {
                self.fail_for_room(at, &effect);
            }
            Effect::DiskWrite { op, offset, data, fua } => {
                self.fua_writes += u64::from(fua);
                for (block, value) in (offset / BLOCK..).zip(data).filter(|_| !broken) {
                    self.bad.remove(&(at, block)); // a block that is written can be read again
                    self.sums.remove(&(at, block));
                    self.nodes[at].disk.insert(block, value);
                }
                self.event(at, Event::DiskDone { op, ok: !broken });
            }
            Effect::DiskZero { op, offset, len } | Effect::DiskDiscard { op, offset, len } => {
                let kept =
                    |b: u64| broken || !(offset / BLOCK..(offset + len) / BLOCK).contains(&b);
                self.nodes[at].disk.retain(|b, _| kept(*b));
                self.sums.retain(|(n, b), _| *n != at || kept(*b));
                self.event(at, Event::DiskDone { op, ok: !broken });
            }
            Effect::DiskLose { op, offset } => {
                self.disk_effect(
                    at,
                    Effect::DiskWrite { op, offset, data: vec![LOST], fua: false },
                );
            }
            Effect::DiskRecall { op, block, loss } => {
                if let meta::Loss::Damaged { is, expected } = loss
                    && self.value(at, block) + 1 == u64::from(is)
                {
                    self.sums.insert((at, block), (u64::from(expected) - 1, false));
                }
                self.event(at, Event::DiskDone { op, ok: true });
            }
            Effect::DiskCertify { op, offset, sums } => {
                for (block, _) in (offset / BLOCK..).zip(sums).filter(|(_, sum)| *sum != 0) {
                    self.sums.remove(&(at, block));
                }
                self.event(at, Event::DiskDone { op, ok: !broken });
            }
            Effect::DiskProbe { op, offset, len } => {
                let first = offset / BLOCK;
                let data = self.nodes[at].disk.range(first..).next().map(|(block, _)| *block);
                let hole = data.map_or(len, |block| len.min((block - first) * BLOCK));
                self.event(at, Event::Probed { op, hole: if broken { 0 } else { hole } });
            }
            Effect::DiskSum { op, offset, len } => {
                let blocks = (offset / BLOCK..(offset + len) / BLOCK).map(|b| self.check(at, b));
                self.event(at, Event::Summed { op, blocks: blocks.collect() });
            }
            Effect::DiskRead { op, offset, len, strict } => {
                let mut blocks = offset / BLOCK..(offset + len) / BLOCK;
                let values = blocks.clone().map(|b| self.value(at, b)).collect();
                let fails = blocks.any(|b| match self.check(at, b) {
                    Checked::Damaged { .. } => true,
                    Checked::Suspect { .. } => strict,
                    Checked::Good(_) | Checked::Unknown(_) => false,
                });
                let data = if fails { Err(()) } else { Ok(Read::Data(values)) };
                self.event(at, Event::ReadDone { op, data });
            }
            Effect::DiskFlush { token } => self.event(at, Event::Stored { token, ok: !broken }),
            _ => {}
        }
    }

    /// Fails a write or a flush, and drops the checksums of the blocks that it may have changed.
    fn fail_for_room(&mut self, at: usize, effect: &Effect<Data>) {
        if let Effect::DiskWrite { op, offset, data, .. } = effect {
            (offset / BLOCK..).zip(data).for_each(|(b, _)| _ = self.sums.remove(&(at, b)));
            self.event(at, Event::DiskDone { op: *op, ok: false });
        } else if let Effect::DiskFlush { token } = effect {
            self.sums.retain(|(node, _), _| *node != at);
            self.event(at, Event::Stored { token: *token, ok: false });
        }
    }

    fn check(&self, at: usize, block: u64) -> Checked {
        let sum = |value: u64| u32::try_from(value).unwrap() + 1;
        let value = self.value(at, block);
        if self.broken.contains(&at) || self.bad.contains(&(at, block)) || value == LOST {
            return Checked::Damaged { is: None, expected: None };
        }
        match self.sums.get(&(at, block)).filter(|(stored, _)| *stored != value) {
            None => Checked::Good(sum(value)),
            Some((hint, true)) => Checked::Suspect { is: sum(value), hint: sum(*hint) },
            Some((certain, false)) => {
                Checked::Damaged { is: Some(sum(value)), expected: Some(sum(*certain)) }
            }
        }
    }

    fn id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    // ---- snapshots

    /// Asks for a hold. Nothing is delivered yet. The number of the request is its key.
    pub(crate) fn begin_hold(&mut self, at: usize) -> u64 {
        let key = self.id();
        self.event(at, Event::Hold { id: RequestId(key), key });
        key
    }

    pub(crate) fn end_hold(&mut self, at: usize, key: u64) -> Option<Result<(), Refusal>> {
        let id = self.id();
        self.event(at, Event::Release { id: RequestId(id), key });
        self.reply(id)
    }

    pub(crate) fn ask_before_resync(&mut self, at: usize) {
        self.nodes[at].engine.as_mut().unwrap().ask_before_resync(true);
    }

    pub(crate) fn consent(&mut self, at: usize, given: bool) {
        self.event(at, Event::Consent { given });
    }

    // ---- the application

    /// Starts a write of a unique value. Nothing is delivered yet.
    pub(crate) fn begin_write(&mut self, at: usize, first: u64, count: u64) -> u64 {
        self.begin_write_with(at, first, count, false)
    }

    pub(crate) fn begin_write_with(&mut self, at: usize, first: u64, count: u64, fua: bool) -> u64 {
        let id = self.id();
        let data = Some(vec![id; bitmap::index(count)]);
        let (offset, len) = (first * BLOCK, count * BLOCK);
        self.event(at, Event::Write { id: RequestId(id), offset, len, data, fua });
        id
    }

    /// Writes, and checks that the write is acknowledged.
    pub(crate) fn write(&mut self, at: usize, first: u64, count: u64) {
        let id = self.begin_write(at, first, count);
        self.settle();
        assert_eq!(self.answer(id), Some(true), "{:#?}", self.engine(at).view());
    }

    /// Reads as the application does when the local disk cannot serve it.
    pub(crate) fn read(&mut self, at: usize, block: u64) -> Option<Vec<u64>> {
        let id = self.id();
        self.event(at, Event::Read { id: RequestId(id), offset: block * BLOCK, len: BLOCK });
        self.settle();
        self.reads.remove(&id)
    }

    /// Compares some blocks on all replicas.
    pub(crate) fn verify(&mut self, at: usize, first: u64, count: u64) -> Option<Found> {
        self.begin_verify(at, first, count);
        self.settle();
        self.found.take()
    }

    /// Damages a block so that no checksum notices it.
    pub(crate) fn change(&mut self, at: usize, block: u64, value: u64) {
        self.nodes[at].disk.insert(block, value);
    }

    /// Flips a bit of a block. Its checksum, or the `hint` of it, stays as it was.
    pub(crate) fn rot(&mut self, at: usize, block: u64, hint: bool) {
        let value = self.value(at, block);
        self.sums.insert((at, block), (value, hint));
        self.change(at, block, value ^ 1 << 20);
    }

    /// Damages the first or the second copy of the activity log of a node that is off. Returns
    /// the extents that are hot in what is left.
    pub(crate) fn damage_log(
        &mut self,
        at: usize,
        second: bool,
    ) -> Result<Vec<u32>, meta::MetaError> {
        let config = self.config(at);
        let file = &mut self.nodes[at].file;
        let from = if second { file.len() - 8192 } else { 8192 };
        let newest = meta::read(&config, file)?.log_seq;
        file[from + 4096 * usize::from(newest % 2 == 1) + 30] ^= 1;
        Ok(meta::read(&config, file)?.hot)
    }

    pub(crate) fn snapshot(&self, at: usize) -> Snapshot {
        Snapshot(self.nodes[at].disk.clone(), self.nodes[at].file.clone())
    }

    /// Puts a node that is off back to a snapshot.
    pub(crate) fn restore(&mut self, at: usize, snapshot: Snapshot) {
        Snapshot(self.nodes[at].disk, self.nodes[at].file) = snapshot;
    }

    /// Tells a node that the volume has grown. Nothing is delivered yet.
    pub(crate) fn grow(&mut self, at: usize, size: u64) {
        self.nodes[at].size = size;
        let Config { replicas, assume_clean, room, .. } = self.config(at);
        let shape =
            Shape { size, replicas, free: 0, far: self.far, renewed: 0, assume_clean, room };
        self.event(at, Event::Reshape(shape));
    }

    /// Tells all nodes which replicas are far, and how many blocks they may lack.
    pub(crate) fn set_far(&mut self, far: &[usize], blocks: u64) {
        self.far = u8::try_from(mask(far)).unwrap();
        for at in 0..self.nodes.len() {
            self.nodes[at].engine.iter_mut().for_each(|e| e.set_most_lag(blocks * BLOCK));
            self.grow(at, self.nodes[at].size);
        }
        self.mend();
    }

    /// Moves the metadata of all nodes to an area, or to files.
    pub(crate) fn move_metadata(&mut self, to_area: bool) {
        self.room = to_area.then_some(self.nodes[0].size);
        (0..self.nodes.len()).for_each(|at| self.grow(at, self.nodes[at].size));
        self.settle();
    }

    /// Returns the metadata that a node has stored.
    pub(crate) fn stored(&self, at: usize) -> meta::Stored {
        meta::read(&self.config(at), &self.nodes[at].file).unwrap()
    }

    /// Starts a comparison. Nothing is delivered yet.
    pub(crate) fn begin_verify(&mut self, at: usize, first: u64, count: u64) {
        let id = self.id();
        self.event(
            at,
            Event::Verify { id: RequestId(id), offset: first * BLOCK, len: count * BLOCK },
        );
    }

    /// Discards the changes of a node, as the operator would.
    pub(crate) fn discard(&mut self, at: usize) {
        assert_eq!(self.try_discard(at), Some(Ok(())));
    }

    pub(crate) fn try_discard(&mut self, at: usize) -> Option<Result<(), Refusal>> {
        let id = self.id();
        self.event(at, Event::Discard { id: RequestId(id) });
        self.reply(id)
    }

    /// Tells a replica that the in-sync record names only `recorded`.
    pub(crate) fn doubt(&mut self, at: usize, recorded: usize) {
        self.event(at, Event::Doubt { peers: 1 << recorded });
        self.settle();
    }

    /// Reports that the log has recorded the loss of the replica's disk.
    pub(crate) fn begin_recorded(&mut self, at: usize) {
        self.event(at, Event::Recorded);
    }

    pub(crate) fn recorded(&mut self, at: usize) {
        self.begin_recorded(at);
        self.settle();
    }

    /// Ends the slow writes of a block.
    pub(crate) fn release(&mut self, at: usize, block: u64) {
        self.slow.remove(&(at, block));
        let ends = |effect: &Effect<Data>| matches!(effect, Effect::DiskWrite { offset, .. } if *offset == block * BLOCK);
        let (ended, late) =
            std::mem::take(&mut self.late).into_iter().partition(|(n, e)| *n == at && ends(e));
        self.late = late;
        for (at, effect) in ended {
            self.effect(at, effect);
        }
        self.settle();
    }

    /// Ends all flushes and metadata writes that hang.
    pub(crate) fn resume(&mut self) {
        self.stuck.clear();
        self.hangs.clear();
        for (at, effect) in std::mem::take(&mut self.late) {
            self.effect(at, effect);
        }
    }

    /// Ends the first `count` of the writes that hang.
    pub(crate) fn store(&mut self, count: usize) {
        let hangs = std::mem::take(&mut self.hangs);
        for (at, effect) in self.late.drain(..count).collect::<Vec<_>>() {
            self.effect(at, effect);
        }
        self.hangs = hangs;
    }

    /// Reports that the data disk does not answer.
    pub(crate) fn disk_hangs(&mut self, at: usize) {
        self.event(at, Event::DiskHangs);
        self.settle();
    }

    /// Gives the place of a replica to another node.
    pub(crate) fn renew(&mut self, at: usize, renewed: usize) {
        self.change_places(at, 0, 1 << renewed);
    }

    /// Removes a replica from the definition of another one.
    pub(crate) fn remove(&mut self, at: usize, removed: usize) {
        self.change_places(at, 1 << removed, 0);
    }

    fn change_places(&mut self, at: usize, free: u8, renewed: u8) {
        let Config { size, replicas, far, assume_clean, .. } = self.config(at);
        let shape = Shape { size, replicas, free, far, renewed, assume_clean, room: None };
        self.event(at, Event::Reshape(shape));
        self.settle();
    }

    /// Reports to all nodes that the log has left a replica behind for the first time.
    pub(crate) fn leave_behind(&mut self) {
        self.left_behind = true;
        for at in 0..self.nodes.len() {
            self.grow(at, self.nodes[at].size);
            self.settle();
        }
        self.mend();
    }

    pub(crate) fn begin_flush(&mut self, at: usize) -> u64 {
        let id = self.id();
        self.event(at, Event::Flush { id: RequestId(id) });
        id
    }

    pub(crate) fn flush(&mut self, at: usize) {
        let id = self.begin_flush(at);
        self.settle();
        assert_eq!(self.answer(id), Some(true));
    }

    /// Returns how a request ended, if it did.
    pub(crate) fn answer(&self, id: u64) -> Option<bool> {
        self.completed.get(&id).copied()
    }

    // ---- commands

    pub(crate) fn begin_promote(&mut self, at: usize, lost: &[usize]) -> u64 {
        let id = self.id();
        self.event(at, Event::Promote { id: RequestId(id), lost: mask(lost) });
        id
    }

    /// Returns how a command ended, if it did.
    pub(crate) fn reply(&self, id: u64) -> Option<Result<(), Refusal>> {
        self.replies.get(&id).copied()
    }

    pub(crate) fn promote(&mut self, at: usize, lost: &[usize]) -> Result<(), Refusal> {
        let id = self.begin_promote(at, lost);
        self.settle();
        self.replies[&id]
    }

    /// Reports that the log has recorded this replica as the one that holds the data.
    pub(crate) fn begin_data(&mut self, at: usize) {
        let id = self.id();
        self.event(at, Event::Begin { id: RequestId(id) });
        self.settle();
        assert_eq!(self.replies.get(&id), Some(&Ok(())));
    }

    /// Declares the data here to be the data of the volume, as the operator would.
    pub(crate) fn trust(&mut self, at: usize) -> Result<(), Refusal> {
        let id = self.id();
        self.event(at, Event::Trust { id: RequestId(id) });
        self.settle();
        self.replies[&id]
    }

    pub(crate) fn begin_demote(&mut self, at: usize) -> u64 {
        let id = self.id();
        self.event(at, Event::Demote { id: RequestId(id) });
        id
    }

    pub(crate) fn demote(&mut self, at: usize) {
        let id = self.begin_demote(at);
        self.settle();
        assert_eq!(self.replies.get(&id), Some(&Ok(())), "{:#?}", self.engine(at).view());
    }

    pub(crate) fn begin_down(&mut self, at: usize) -> u64 {
        let id = self.id();
        self.event(at, Event::Down { id: RequestId(id) });
        id
    }

    /// Detaches a replica cleanly.
    pub(crate) fn down(&mut self, at: usize) {
        let id = self.begin_down(at);
        self.settle();
        assert_eq!(self.replies.get(&id), Some(&Ok(())));
        self.kill(at);
    }

    /// Reports that the control plane has left these peers behind.
    pub(crate) fn begin_allow(&mut self, at: usize, peers: &[usize], epoch: u64) {
        self.event(at, Event::Drop { peers: mask(peers), epoch });
    }

    pub(crate) fn allow(&mut self, at: usize, peers: &[usize], epoch: u64) {
        self.begin_allow(at, peers, epoch);
        self.settle();
    }

    /// Checks that all replicas are connected, up to date and equal block by block.
    pub(crate) fn assert_in_sync(&self) {
        for at in 0..self.nodes.len() {
            let view = self.engine(at).view();
            let well = |p: &crm_replica::PeerView| {
                p.link == Link::Connected && p.disk == Some(Disk::UpToDate) && p.out_of_sync == 0
            };
            let all = view.peers.iter().all(well) && view.suspended.is_none();
            assert!(all && view.disk == Disk::UpToDate, "node {at}: {view:#?}");
            let mut blocks = self.nodes[at].disk.keys().chain(self.nodes[0].disk.keys());
            let differs = blocks.find(|b| self.value(at, **b) != self.value(0, **b));
            assert_eq!(differs, None, "first block in which node {at} differs from node 0");
        }
    }
}

fn write(file: &mut [u8], pieces: &[meta::Piece]) {
    for (offset, bytes) in pieces {
        let at = bitmap::index(*offset);
        file[at..at + bytes.len()].copy_from_slice(bytes);
    }
}
