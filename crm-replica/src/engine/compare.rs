//! Compares a range on all replicas and repairs it: for a verification, and for a read that failed.
//!
//! The primary drives it, or any replica with usable data while there is no primary. The range
//! stays locked here during all steps, so that no replica writes to it:
//!
//! 1. Each replica compares its blocks with its stored checksums.
//! 2. [`right_sum`] decides about each block.
//! 3. Blocks that are wrong here are read from a peer and written back.
//! 4. Checksums here that were unknown or wrong are set.
//!
//! Then the peers in sync are told to do steps 3 and 4 for their disks.

use super::io::{Body, Kind, Mended, Op};
use super::{After, Engine};
use crate::bitmap::{BLOCK, number};
use crate::checksums::ZERO;
use crate::event::{Checked, Effect, Found, Read};
use crate::ids::{Connection, OpId, ReplicaId, RequestId};
use crate::lineage::Disk;
use crate::meta::{Loss, MOST_LOST};
use crate::vote::{Standing, right_sum};
use crate::wire::Msg;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A block that could not be read is tried again after the time of this many checkpoints.
const RETRY_CHECKPOINTS: u64 = 2;
/// Up to this many neighbours are tried again in one comparison.
const RETRIED_TOGETHER: u64 = 64;
/// With this many unreadable blocks a resync does not continue, because the disk has failed.
const MOST_UNREADABLE: usize = 4096;

/// A range that is being compared.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// This replica was primary when the comparison began.
    as_primary: bool,
    /// Mask of the replicas whose answers have not arrived yet.
    pending: u32,
    /// A peer that was asked could not take part.
    incomplete: bool,
    /// How many blocks here differ from their hints, and may be replaced.
    suspects: usize,
    answers: BTreeMap<ReplicaId, Vec<Checked>>,
    /// Blocks to read from a peer. The first one is in progress.
    fetch: VecDeque<(u64, ReplicaId)>,
    /// What the disk does for it.
    disk: Option<Task>,
    /// Checksums to set here; empty = none.
    certify: Vec<u32>,
    /// Blocks of `fetch` that are not damaged here. A replica that is away may have the same.
    outvoted: Vec<u64>,
    /// What to send when the range is right here.
    orders: Vec<(ReplicaId, Order)>,
    found: Found,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Task {
    /// It stores the marks of the outvoted blocks. Nothing is repaired before that.
    Marking,
    /// It writes the first block of `fetch`, which has arrived.
    Writing,
}

#[derive(Debug)]
enum Order {
    Repair(u64),
    Certify(Vec<u32>),
}

/// Blocks that are damaged here and that no peer could supply.
#[derive(Debug, Default)]
pub(super) struct Unreadable {
    /// For each block: whether it is time to try it again.
    blocks: BTreeMap<u64, bool>,
    /// Those of them that the disk returns, but with other content. The superblock lists them: the
    /// replica would otherwise pass for a whole copy after its next start, and the last could go.
    lost: BTreeMap<u64, Loss>,
    /// Blocks that were lost and not written since. The superblock may list one that is good again.
    listed: BTreeSet<u64>,
    retry_at: u64,
}

impl Unreadable {
    /// Adds a block. If it is the first one, it is tried again at `retry_at`.
    pub(super) fn add(&mut self, block: u64, retry_at: u64) {
        if self.blocks.is_empty() {
            self.retry_at = retry_at;
        }
        if !self.is_full() {
            self.blocks.entry(block).or_insert(false);
        }
    }

    /// The same for a block that is certain to stay as it is.
    pub(super) fn add_lost(&mut self, block: u64, loss: Loss, retry_at: u64) {
        self.add(block, retry_at);
        if self.blocks.contains_key(&block) {
            self.lost.insert(block, loss);
            self.listed.insert(block);
        }
    }

    pub(super) fn may_be_listed(&self, first: u64, end: u64) -> bool {
        self.listed.range(first..end.max(first)).next().is_some()
    }

    /// Notes that the stored superblock lists none of these blocks.
    pub(super) fn unlisted(&mut self, first: u64, end: u64) {
        self.listed.retain(|block| !(first..end).contains(block));
    }

    pub(super) fn loss(&self, block: u64) -> Option<Loss> {
        self.lost.get(&block).copied()
    }

    pub(super) fn has_damage(&self, first: u64, end: u64) -> bool {
        self.lost.range(first..end.max(first)).any(|(_, loss)| *loss != Loss::Marked)
    }

    /// Returns what the disk has found, unless that is listed damage without its checksum.
    fn correct(&self, block: u64, found: Checked) -> Checked {
        match (found, self.loss(block)) {
            (
                Checked::Unknown(sum) | Checked::Suspect { is: sum, .. },
                Some(Loss::Damaged { is, expected }),
            ) if sum == is => Checked::Damaged { is: Some(is), expected: Some(expected) },
            _ => found,
        }
    }

    /// Returns the lost blocks that only a checksum tells from data.
    pub(super) fn damaged(&self) -> impl Iterator<Item = u64> {
        self.lost.iter().filter(|(_, loss)| **loss != Loss::Marked).map(|(block, _)| *block)
    }

    /// Returns the list for the superblock.
    pub(super) fn stored(&self) -> Vec<(u64, Loss)> {
        self.lost.iter().take(MOST_LOST).map(|(block, loss)| (*block, *loss)).collect()
    }

    pub(super) fn forget(&mut self, first: u64, end: u64) {
        while let Some(block) = self.first_in(first, end) {
            self.blocks.remove(&block);
            self.lost.remove(&block);
        }
    }

    pub(super) fn first_in(&self, first: u64, end: u64) -> Option<u64> {
        self.blocks.range(first..end.max(first)).next().map(|(block, _)| *block)
    }

    pub(super) fn is_due(&self, block: u64) -> bool {
        self.blocks.get(&block) == Some(&true)
    }

    pub(super) fn tried(&mut self, block: u64) {
        self.blocks.entry(block).and_modify(|due| *due = false);
    }

    pub(super) fn is_full(&self) -> bool {
        self.blocks.len() >= MOST_UNREADABLE
    }

    pub(super) fn count(&self) -> u64 {
        number(self.blocks.len())
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = u64> {
        self.blocks.keys().copied()
    }

    pub(super) fn retry_at(&self) -> Option<u64> {
        (!self.blocks.is_empty()).then_some(self.retry_at)
    }
}

impl<D: Clone> Engine<D> {
    /// Returns when to try a block again that cannot be read now.
    pub(super) fn retry_at(&self) -> u64 {
        self.now + RETRY_CHECKPOINTS * self.config.checkpoint_ms
    }

    /// Returns whether a comparison may replace a block because of its hint. Only the hint keeps a
    /// direct read away from such a block, and it is dropped when its extent leaves the activity
    /// log. So all reads have to take the locks meanwhile.
    pub(super) fn judges_a_suspect(&self) -> bool {
        self.comparisons.values().any(|comparison| comparison.suspects > 0)
    }

    fn may_drive(&self) -> bool {
        (self.is_primary() || self.sees_primary().is_none()) && !self.closing()
    }

    /// Starts to compare a range with all peers that can take part. Reports `found: None` if this
    /// replica cannot drive it now.
    pub(super) fn verify(&mut self, id: RequestId, (offset, len): (u64, u64)) {
        if self.disk != Disk::UpToDate || !self.may_drive() || !self.in_range(offset, len) {
            self.out.push(Effect::Verified { id, found: None });
            return;
        }
        self.add(Op::new(Kind::Verify { id: Some(id) }, (offset, len), Body::Read));
    }

    /// Tries blocks again that no disk could supply. The error may have passed, or a peer may have
    /// the data now. Beside a primary, a replica only takes them from that one.
    pub(super) fn retry_unreadable(&mut self) {
        if self.unreadable.retry_at().is_none_or(|at| self.now < at) {
            return;
        }
        self.unreadable.retry_at = self.retry_at();
        self.unreadable.blocks.values_mut().for_each(|due| *due = true);
        let kind = match self.sees_primary().filter(|_| !self.is_primary()) {
            Some(from) => Kind::Repair { from },
            None => Kind::Verify { id: None },
        };
        let retrying = self.ops.values().any(|op| op.kind == kind);
        if retrying || self.disk <= Disk::Inconsistent || self.closing() {
            return;
        }
        let blocks: Vec<u64> = self.unreadable.blocks().collect();
        for run in blocks.chunk_by(|a, b| a + 1 == *b && !b.is_multiple_of(RETRIED_TOGETHER)) {
            self.add(Op::new(kind, (run[0] * BLOCK, number(run.len()) * BLOCK), Body::Read));
        }
    }

    /// Compares a block that a primary could not read for a peer, unless it is known to be lost.
    /// After a restart, only the replica with its mark may know of it.
    pub(super) fn could_not_serve(&mut self, first: u64, end: u64) {
        let is_news = end == first + 1 && self.unreadable.first_in(first, end).is_none();
        if is_news && self.is_primary() && self.disk == Disk::UpToDate && !self.closing() {
            self.add(Op::new(Kind::Verify { id: None }, (first * BLOCK, BLOCK), Body::Read));
        }
    }

    /// Returns what the content of a peer counts for.
    fn standing(&self, peer: ReplicaId) -> Standing {
        // Only a primary knows which writes a far replica lacks.
        let unsure = self.peers[usize::from(peer)].far.is_some() && !self.is_primary();
        if unsure {
            Standing::Behind
        } else if self.keeps_up(peer) {
            Standing::InSync
        } else if self.peers[usize::from(peer)].current {
            Standing::Current
        } else {
            Standing::Behind
        }
    }

    /// Reads the range of a request on all replicas. The request holds its lock.
    pub(super) fn begin_comparison(&mut self, id: OpId) {
        let Some(op) = self.ops.get(&id) else { return };
        let (first, end) = op.blocks();
        let (offset, len) = (first * BLOCK, (end - first) * BLOCK);
        let answers =
            |p: ReplicaId| self.established(p) && self.peers[usize::from(p)].features.supplies;
        let peers = if self.closing() { 0 } else { self.mask_of(answers) };
        let pending = peers | self.config.index.bit();
        let comparison =
            Comparison { as_primary: self.is_primary(), pending, ..Comparison::default() };
        self.comparisons.insert(id, comparison);
        for p in self.others().filter(|p| p.is_in(peers)) {
            self.send(p, Msg::SumAsk { id, offset, len });
        }
        self.out.push(Effect::DiskSum { op: id, offset, len });
    }

    /// Returns whether the peer refuses the requests of a comparison here while it compares the
    /// same range itself. The primary comes first, and then the smaller index.
    pub(super) fn yields_to(&self, id: OpId, peer: ReplicaId) -> bool {
        let first = self.peers[usize::from(peer)].primary || peer < self.config.index;
        first && self.comparisons.get(&id).is_some_and(|comparison| !comparison.as_primary)
    }

    /// Handles a peer's request for the checksums of a range.
    pub(super) fn sum_asked(&mut self, peer: ReplicaId, wid: OpId, (offset, len): (u64, u64)) {
        let p = &self.peers[usize::from(peer)];
        let least = if p.features.checkpoints { Disk::Inconsistent } else { Disk::UpToDate };
        let conn = p.conn;
        if self.disk < least || !self.in_range(offset, len) || !self.may_wait(peer, offset, len) {
            return self.answer_sums(peer, conn, wid, Vec::new());
        }
        self.add(Op::new(Kind::Sum { peer, conn, wid }, (offset, len), Body::Read));
    }

    fn answer_sums(&mut self, peer: ReplicaId, conn: Connection, id: OpId, blocks: Vec<Checked>) {
        let old = |block: &Checked| match block {
            Checked::Damaged { .. } => 0,
            _ => block.sum().unwrap_or(0),
        };
        let msg = if self.peers[usize::from(peer)].features.checkpoints {
            Msg::Checks { id, blocks }
        } else {
            Msg::Sums { id, sums: blocks.iter().map(old).collect() }
        };
        self.send_if(peer, conn, msg);
    }

    /// Handles the answer of a build that sends only checksums, with 0 for a damaged block.
    pub(super) fn old_sums(&mut self, id: OpId, peer: ReplicaId, sums: &[u32]) {
        let block = |sum: &u32| match sum {
            0 => Checked::Damaged { is: None, expected: None },
            _ => Checked::Unknown(*sum),
        };
        self.checks_arrived(id, peer, sums.iter().map(block).collect());
    }

    /// Handles the checksums of the local disk.
    pub(super) fn summed(&mut self, id: OpId, mut blocks: Vec<Checked>) {
        let first = self.ops.get(&id).map_or(0, |op| op.blocks().0);
        for (block, found) in (first..).zip(&mut blocks) {
            *found = self.unreadable.correct(block, *found);
        }
        if let Some(Kind::Sum { peer, conn, wid }) = self.ops.get(&id).map(|op| op.kind) {
            self.finish(id);
            self.answer_sums(peer, conn, wid, blocks);
        } else {
            self.checks_arrived(id, self.config.index, blocks);
        }
    }

    /// Records the answer of one replica, where empty means that it could not take part.
    pub(super) fn checks_arrived(&mut self, id: OpId, from: ReplicaId, blocks: Vec<Checked>) {
        let waits = |c: &&mut Comparison| from.is_in(c.pending);
        let Some(comparison) = self.comparisons.get_mut(&id).filter(waits) else { return };
        comparison.pending &= !from.bit();
        if from == self.config.index {
            let suspect = |block: &&Checked| matches!(block, Checked::Suspect { .. });
            comparison.suspects = blocks.iter().filter(suspect).count();
        }
        if blocks.is_empty() {
            comparison.incomplete = true;
        } else {
            comparison.answers.insert(from, blocks);
        }
        if comparison.pending == 0 {
            self.judge_range(id);
            self.begin_mending(id);
        }
    }

    /// Starts to repair, once it is stored in which blocks that makes other replicas differ.
    fn begin_mending(&mut self, id: OpId) {
        let outvoted = self.comparisons.get(&id).map(|c| c.outvoted.clone()).unwrap_or_default();
        let away = self.mask_of(|p| !self.keeps_up(p));
        if outvoted.is_empty() || away == 0 {
            return self.mend_step(id);
        }
        for p in self.others().filter(|p| p.is_in(away)) {
            outvoted.iter().for_each(|block| self.mark(p, *block, block + 1));
        }
        self.comparisons.entry(id).and_modify(|c| c.disk = Some(Task::Marking));
        self.store_changed_bits();
        self.store(Vec::new(), After::Outvoted(id));
    }

    pub(super) fn outvoted_stored(&mut self, id: OpId) {
        self.comparisons.entry(id).and_modify(|c| c.disk = None);
        self.mend_step(id);
    }

    /// Returns whether a secondary replaces blocks that a primary would serve as they are.
    pub(super) fn is_outvoted(&self) -> bool {
        self.comparisons.values().any(|c| !c.as_primary && !c.outvoted.is_empty())
    }

    /// Returns whether replicas in sync may differ in a block without any damage: in added space,
    /// and where the last primary left writes that only the next one will make equal.
    fn is_unsettled(&self, block: u64, as_primary: bool) -> bool {
        let suspected = |p: ReplicaId| self.keeps_up(p) && self.suspects(p, block);
        block >= self.head.progress.filled / BLOCK || (!as_primary && self.others().any(suspected))
    }

    /// Decides what has to be done about each block.
    fn judge_range(&mut self, id: OpId) {
        let Some((first, _)) = self.ops.get(&id).map(Op::blocks) else { return };
        let Some(mut c) = self.comparisons.remove(&id) else { return };
        let me = self.config.index;
        let own = c.answers.remove(&me).unwrap_or_default();
        let answers = std::mem::take(&mut c.answers);
        let answers = answers.into_iter().filter(|(_, blocks)| blocks.len() == own.len());
        let peers: Vec<_> = answers.map(|(p, blocks)| (p, self.standing(p), blocks)).collect();
        let in_sync = || peers.iter().filter(|(_, standing, _)| *standing == Standing::InSync);
        c.found.compared = in_sync().fold(me.bit(), |mask, (p, ..)| mask | p.bit());
        let mut certify: BTreeMap<ReplicaId, Vec<u32>> = BTreeMap::new();
        for (at, block) in (first..first + number(own.len())).enumerate() {
            let sound = matches!(own[at], Checked::Good(_) | Checked::Unknown(_));
            let unsettled = self.is_unsettled(block, c.as_primary && self.is_primary());
            let votes: Vec<_> = peers.iter().map(|(_, standing, b)| (*standing, b[at])).collect();
            let Some(right) = right_sum(own[at], &votes) else {
                c.found.lost += 1;
                self.unreadable.add(block, self.retry_at());
                self.list_damage(block, own[at]);
                continue;
            };
            if !self.has_spare() {
                // If the repair fails, this disk stays in use.
                self.list_damage(block, own[at]);
            }
            c.found.unconfirmed += u64::from(right != ZERO && own[at] != Checked::Good(right));
            if own[at].sum() == Some(right) {
                self.unreadable.forget(block, block + 1);
            }
            let others = in_sync().map(|(p, _, blocks)| (*p, blocks[at])).filter(|_| !unsettled);
            for (p, is) in others.chain((!unsettled || !sound).then_some((me, own[at]))) {
                if is.sum() == Some(right) {
                    if is != Checked::Good(right) {
                        certify.entry(p).or_insert_with(|| vec![0; own.len()])[at] = right;
                    }
                    continue;
                }
                *c.found.wrong.entry(p).or_default() += 1;
                if p != me {
                    c.orders.push((p, Order::Repair(block)));
                    continue;
                }
                // A peer does not serve a block that differs from its own checksum.
                let holders = peers.iter().filter(|(.., blocks)| blocks[at].sum() == Some(right));
                let best = holders.min_by_key(|(.., b)| matches!(b[at], Checked::Damaged { .. }));
                c.outvoted.extend(sound.then_some(block));
                c.fetch.extend(best.map(|(holder, ..)| (block, *holder)));
            }
        }
        c.certify = certify.remove(&me).unwrap_or_default();
        c.orders.extend(certify.into_iter().map(|(p, sums)| (p, Order::Certify(sums))));
        self.comparisons.insert(id, c);
    }

    fn list_damage(&mut self, block: u64, found: Checked) {
        if let Checked::Damaged { is: Some(is), expected: Some(expected) } = found {
            self.unreadable.add_lost(block, Loss::Damaged { is, expected }, self.retry_at());
        }
    }

    /// Starts the next step after the decision, or ends the comparison.
    fn mend_step(&mut self, id: OpId) {
        let Some((first, _)) = self.ops.get(&id).map(Op::blocks) else { return };
        let Some(c) = self.comparisons.get_mut(&id).filter(|c| c.disk.is_none()) else { return };
        if let Some((block, from)) = c.fetch.front().copied() {
            self.send(from, Msg::ReadAsk { id, offset: block * BLOCK, len: BLOCK });
        } else if !c.certify.is_empty() {
            let sums = std::mem::take(&mut c.certify);
            self.out.push(Effect::DiskCertify { op: id, offset: first * BLOCK, sums });
        } else {
            self.end_comparison(id);
        }
    }

    /// Writes back a block that a peer has supplied; `None` = it could not.
    pub(super) fn fetched(&mut self, id: OpId, peer: ReplicaId, data: Option<Read<D>>) {
        let Some(c) = self.comparisons.get_mut(&id).filter(|c| c.disk != Some(Task::Writing))
        else {
            return;
        };
        let Some((block, _)) = c.fetch.front().copied().filter(|(_, p)| *p == peer) else { return };
        let Some(data) = data else {
            c.incomplete = true;
            c.fetch.pop_front();
            return self.mend_step(id);
        };
        c.disk = Some(Task::Writing);
        self.begin_rewrite(id, (block, block + 1));
        let (op, offset) = (id, block * BLOCK);
        self.out.push(match data {
            Read::Data(data) => Effect::DiskWrite { op, offset, data, fua: false },
            Read::Zero => Effect::DiskZero { op, offset, len: BLOCK },
        });
    }

    /// Handles the end of a write back, or of setting checksums.
    pub(super) fn mend_step_done(&mut self, id: OpId, ok: bool) {
        let Some(c) = self.comparisons.get_mut(&id) else { return };
        let written = c.disk.take().and_then(|_| c.fetch.pop_front());
        match written {
            Some((block, _)) if ok => self.unreadable.forget(block, block + 1),
            Some(_) if self.has_spare() => return self.disk_failed(),
            Some(_) => self.recall_damage(),
            None => {}
        }
        self.mend_step(id);
    }

    fn end_comparison(&mut self, id: OpId) {
        let Some(Comparison { orders, found, incomplete, .. }) = self.comparisons.remove(&id)
        else {
            return;
        };
        let Some(op) = self.ops.get_mut(&id) else { return };
        op.mended = if found.lost > 0 && !incomplete { Mended::Hopeless } else { Mended::Yes };
        let (kind, offset, len, (first, end)) = (op.kind, op.offset, op.len, op.blocks());
        // A comparison leads to no checkpoint, which would store its findings.
        if self.head.lost_blocks != self.unreadable.stored() {
            self.store_head(After::Nothing);
        }
        for (peer, order) in orders {
            let certifies = self.peers[usize::from(peer)].features.checkpoints;
            match order {
                Order::Repair(block) => {
                    self.send(peer, Msg::Repair { offset: block * BLOCK, len: BLOCK });
                }
                Order::Certify(sums) if certifies => {
                    self.send(peer, Msg::Certify { offset: first * BLOCK, sums });
                }
                Order::Certify(_) => {}
            }
        }
        match kind {
            Kind::Verify { id: Some(request) } => {
                self.finish(id);
                // A peer that did not answer may have the blocks.
                let found = Found { lost: if incomplete { 0 } else { found.lost }, ..found };
                self.out.push(Effect::Verified { id: request, found: Some(found) });
            }
            Kind::Verify { id: None } | Kind::Repair { .. } => self.finish(id),
            // A failed repair may have taken the checksum from the damage.
            _ if self.unreadable.has_damage(first, end) => self.read_done(id, Err(())),
            _ => self.out.push(Effect::DiskRead { op: id, offset, len, strict: false }),
        }
    }

    /// Handles a peer's message that a range is wrong here.
    pub(super) fn repair_asked(&mut self, from: ReplicaId, (offset, len): (u64, u64)) {
        if !self.in_range(offset, len) {
            return self.hang_up(from);
        }
        self.add(Op::new(Kind::Repair { from }, (offset, len), Body::Read));
    }

    /// Reads the range of a repair from the peer. The request holds its lock.
    pub(super) fn begin_repair(&mut self, id: OpId, from: ReplicaId) {
        let Some((first, end)) = self.ops.get(&id).map(Op::blocks) else { return };
        let leads = self.peers[usize::from(from)].primary;
        let settled =
            || self.may_drive() && !(first..end).any(|block| self.is_unsettled(block, false));
        if !self.can_supply(from) || self.closing() || self.is_primary() || !(leads || settled()) {
            return self.finish(id);
        }
        let fetch = (first..end).map(|block| (block, from)).collect();
        self.comparisons.insert(id, Comparison { fetch, ..Comparison::default() });
        self.mend_step(id);
    }

    /// Confirms hints, unless the replica is about to store its last checksums.
    pub(super) fn certify(&mut self, offset: u64, sums: Vec<u32>) {
        if !self.closing() {
            self.certify_asked(offset, sums);
        }
    }

    /// Returns whether checksums wait to be made certain.
    #[must_use]
    pub fn is_certifying(&self) -> bool {
        self.ops.values().any(|op| op.kind == Kind::Certify)
    }

    /// Handles a peer's message that these checksums are right.
    pub(super) fn certify_asked(&mut self, offset: u64, sums: Vec<u32>) {
        let len = number(sums.len()) * BLOCK;
        if self.in_range(offset, len) && offset.is_multiple_of(BLOCK) {
            self.add(Op::new(Kind::Certify, (offset, len), Body::Certify(sums)));
        }
    }

    /// Stops all comparisons from using a peer that has disconnected.
    pub(super) fn comparisons_lost(&mut self, peer: ReplicaId) {
        for id in self.comparisons.keys().copied().collect::<Vec<_>>() {
            let Some(c) = self.comparisons.get_mut(&id) else { continue };
            c.incomplete |= c.answers.remove(&peer).is_some();
            c.orders.retain(|(p, _)| *p != peer);
            let current = c.fetch.pop_front();
            c.fetch.retain(|(_, p)| *p != peer);
            current.into_iter().for_each(|first| c.fetch.push_front(first));
            self.fetched(id, peer, None);
            self.checks_arrived(id, peer, Vec::new());
        }
    }
}
