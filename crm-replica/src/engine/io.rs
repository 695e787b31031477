//! Requests: their queue, and the path of a write.

use super::{After, Engine};
use crate::activity::{Acquired, EXTENT, Suspects};
use crate::bitmap::BLOCK;
use crate::blocks::BlockSet;
use crate::event::{Effect, Failure};
use crate::ids::{Connection, OpId, ReplicaId, RequestId, RoundId};
use crate::lineage::Disk;
use crate::meta::Loss;
use crate::wire::Msg;

/// The origin of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A write of the application; `None` = already answered (with an error).
    App { id: Option<RequestId>, fua: bool },
    /// A write that the primary has sent.
    Remote { peer: ReplicaId, conn: Connection, wid: OpId, mask: u32 },
    /// A write of a resync, on the target.
    SyncIn { peer: ReplicaId, conn: Connection, wid: OpId },
    /// A read of a resync, on the source: read, send, wait for the acknowledgement.
    SyncOut { peer: ReplicaId, conn: Connection },
    /// A read of added space, on the primary: read, send, wait for the acknowledgements.
    FillOut { pass: RoundId },
    /// A write of added space, on a secondary.
    FillIn { peer: ReplicaId, conn: Connection, wid: OpId, mask: u32 },
    /// A read of the application; `None` = already answered (with an error). Without a local disk,
    /// `from` is the peer that was asked, and `tried` the mask of those that are not asked again.
    Read { id: Option<RequestId>, from: Option<ReplicaId>, tried: u32 },
    /// A read that a peer has requested.
    Serve { peer: ReplicaId, conn: Connection, wid: OpId },
    /// A range that is compared with the peers; `None` = nobody waits for the result.
    Verify { id: Option<RequestId> },
    /// A range that is wrong here, and is read from the peer that has found this.
    Repair { from: ReplicaId },
    /// Checksums that a peer has found to be right, hints to confirm, or damage to recall.
    Certify,
    /// Checksums of a range that a peer has requested.
    Sum { peer: ReplicaId, conn: Connection, wid: OpId },
    /// A flush on a far replica. It keeps the writes before and behind it apart.
    Barrier { peer: ReplicaId, conn: Connection, id: RoundId },
}

/// What a request does to the disk.
#[derive(Debug, Clone)]
pub(super) enum Body<D> {
    /// It reads.
    Read,
    /// It first asks whether the range is a hole, and reads it if not.
    Probe,
    /// With `fua`, it is durable on the disk when it ends.
    Data {
        data: D,
        fua: bool,
    },
    Zero,
    Trim,
    /// It marks a block as lost.
    Lost,
    Certify(Vec<u32>),
    /// It gives a damaged block its checksum back.
    Recall,
}

impl<D> From<Option<D>> for Body<D> {
    fn from(data: Option<D>) -> Self {
        data.map_or(Self::Zero, |data| Self::Data { data, fua: false })
    }
}

/// Whether the range of a read that failed has been compared with the peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mended {
    No,
    Yes,
    /// Every connected peer has answered, and there is a block that none of them has.
    Hopeless,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Queued,
    Log,
    Begun,
    /// It has given up its lock, and only a far replica still lacks it. A write is answered.
    Trailing,
}

/// A request in progress.
#[derive(Debug)]
pub(super) struct Op<D> {
    pub(super) kind: Kind,
    pub(super) offset: u64,
    pub(super) len: u64,
    body: Body<D>,
    pub(super) mended: Mended,
    step: Step,
    logged: bool,
    pub(super) local: bool,
    /// It went to all disks with FUA, and none has dropped out. So it needs no flush.
    pub(super) durable: bool,
    pub(super) pending: u32,
    sent: u32,
}

impl<D> Op<D> {
    pub(super) fn new(kind: Kind, (offset, len): (u64, u64), body: Body<D>) -> Self {
        Self {
            kind,
            offset,
            len,
            body,
            mended: Mended::No,
            step: Step::Queued,
            logged: false,
            local: false,
            durable: false,
            pending: 0,
            sent: 0,
        }
    }

    pub(super) fn begun(&self) -> bool {
        matches!(self.step, Step::Begun | Step::Trailing)
    }

    /// Returns whether it is a read of one block that no replica can supply.
    pub(super) fn is_hopeless(&self) -> bool {
        self.mended == Mended::Hopeless && self.len == BLOCK
    }

    pub(super) fn overlaps(&self, first: u64, end: u64) -> bool {
        self.blocks().0 < end && first < self.blocks().1
    }

    pub(super) fn blocks(&self) -> (u64, u64) {
        (self.offset / BLOCK, (self.offset + self.len).div_ceil(BLOCK))
    }

    fn extents(&self) -> (u32, u32) {
        let of = |byte: u64| u32::try_from(byte / EXTENT).unwrap_or(u32::MAX);
        (of(self.offset), of(self.offset + self.len - 1))
    }
}

impl<D: Clone> Engine<D> {
    pub(super) fn write(
        &mut self,
        id: RequestId,
        (offset, len): (u64, u64),
        data: Body<D>,
        fua: bool,
    ) {
        let failure = self
            .readable()
            .err()
            .or_else(|| (!self.in_range(offset, len)).then_some(Failure::Range));
        if let Some(failure) = failure {
            self.out.push(Effect::Complete { id, result: Err(failure) });
            return;
        }
        self.pace.app_works(self.now);
        self.add(Op::new(Kind::App { id: Some(id), fua }, (offset, len), data));
    }

    /// Discards a range. A discard is only advice, and a build without checkpoints would write it
    /// out as zeroes. So it is dropped while such a peer is connected.
    pub(super) fn trim(&mut self, id: RequestId, range: (u64, u64), fua: bool) {
        if self.old_builds() == 0 {
            return self.write(id, range, Body::Trim, fua);
        }
        self.out.push(Effect::Complete { id, result: self.readable() });
    }

    /// Returns the mask of this replica, or 0 if its disk has failed and so gets no writes.
    pub(super) fn own_bit(&self) -> u32 {
        if self.disk == Disk::Diskless { 0 } else { self.config.index.bit() }
    }

    pub(super) fn in_range(&self, offset: u64, len: u64) -> bool {
        len > 0
            && len.is_multiple_of(512)
            && offset.is_multiple_of(512)
            && offset.checked_add(len).is_some_and(|end| end <= self.config.size)
    }

    /// Starts a request, or puts it in the queue.
    pub(super) fn add(&mut self, op: Op<D>) -> OpId {
        let id = OpId(self.out.next_id());
        self.ops.insert(id, op);
        if !self.queue.is_empty() {
            self.queue.push_back(id);
            self.pump = true;
        } else if !self.admit(id) {
            self.queue.push_back(id);
        }
        id
    }

    /// Shortens a request that holds its lock to this many blocks.
    pub(super) fn shorten(&mut self, id: OpId, blocks: u64) {
        let Some(op) = self.ops.get_mut(&id) else { return };
        op.len = op.len.min(blocks * BLOCK);
        self.locks.lock(op.blocks());
        self.pump = true;
    }

    fn admit(&mut self, id: OpId) -> bool {
        let Some(op) = self.ops.get(&id) else { return true };
        let (first, end) = op.blocks();
        let (low, high) = op.extents();
        let app = matches!(op.kind, Kind::App { .. } | Kind::Read { .. });
        let writes = matches!(op.kind, Kind::App { .. } | Kind::Remote { .. });
        let sends =
            matches!(op.kind, Kind::App { .. } | Kind::SyncOut { .. } | Kind::FillOut { .. });
        if (app && (self.suspended().is_some() || !self.attached))
            || (writes && self.quiesce.holds_writes())
            || (self.hold.is_some() && matches!(op.kind, Kind::App { .. }))
            || (sends && !self.peers_have(end))
            || self.locks.overlap(first, end)
        {
            return false;
        }
        let acquired = match op.kind {
            Kind::App { .. } if self.disk == Disk::Diskless => Acquired::Durable,
            Kind::App { .. } => self.al.acquire(low, high, Suspects::OWN),
            Kind::Remote { peer, mask, .. } => {
                self.al.acquire(low, high, Suspects::of_primary(peer, mask))
            }
            Kind::SyncIn { .. }
            | Kind::FillIn { .. }
            | Kind::FillOut { .. }
            | Kind::Repair { .. }
            | Kind::Certify
            | Kind::SyncOut { .. }
            | Kind::Read { .. }
            | Kind::Serve { .. }
            | Kind::Verify { .. }
            | Kind::Barrier { .. }
            | Kind::Sum { .. } => Acquired::Durable,
        };
        if acquired == Acquired::Full {
            self.logging.make_room();
            return false;
        }
        self.locks.lock((first, end));
        if let Some(op) = self.ops.get_mut(&id) {
            op.logged = match op.kind {
                Kind::App { .. } => self.disk != Disk::Diskless,
                Kind::Remote { .. } => true,
                _ => false,
            };
            op.step = Step::Log;
            self.logging.count(if op.logged { end - first } else { 0 });
        }
        if acquired == Acquired::WriteFirst {
            let extents = u32::try_from(self.config.size.div_ceil(EXTENT)).unwrap_or(u32::MAX);
            self.al.read_ahead(high, extents);
            self.logging.wait(id);
        } else if let Some(source) = self.unrecorded_source(id) {
            self.mark(source, first, end);
            self.store_changed_bits();
            self.store(Vec::new(), After::Marked(id));
        } else {
            self.issue(id);
        }
        true
    }

    /// Returns the source of a piece of a resync, if nothing that is stored here names its blocks.
    /// The source has marked them after the handshake, and forgets that if it is restored.
    fn unrecorded_source(&self, id: OpId) -> Option<ReplicaId> {
        let op = self.ops.get(&id)?;
        let (Kind::SyncIn { peer, .. }, (first, end)) = (op.kind, op.blocks()) else { return None };
        let marked = self.peers[usize::from(peer)].bits.marked().run(first, end - first);
        (marked != Some((first, end)) && !self.log_holds(id)).then_some(peer)
    }

    /// Returns whether the stored activity log has what the request needs (true for one that is
    /// gone).
    pub(super) fn log_holds(&self, id: OpId) -> bool {
        self.ops.get(&id).is_none_or(|op| {
            let (low, high) = op.extents();
            self.al.durable(low, high)
        })
    }

    /// Tries to start the queued requests, in order. A request never overtakes one that it
    /// overlaps.
    pub(super) fn pump_queue(&mut self) {
        let (mut queue, mut blocked) =
            (std::mem::take(&mut self.queue), std::mem::take(&mut self.blocked));
        blocked.clear();
        queue.retain(|id| {
            let Some((first, end)) = self.ops.get(id).map(Op::blocks) else { return false };
            let overtakes = blocked.iter().any(|(f, e)| first < *e && *f < end);
            let waits = overtakes || !self.admit(*id);
            blocked.extend(waits.then_some((first, end)));
            waits
        });
        queue.append(&mut self.queue);
        (self.queue, self.blocked) = (queue, blocked);
    }

    /// Sends a request to the disk and to the peers. The activity log already holds its extents.
    pub(super) fn issue(&mut self, id: OpId) {
        let Some(op) = self.ops.get_mut(&id) else { return };
        op.step = Step::Begun;
        let mut body = std::mem::replace(&mut op.body, Body::Read);
        let (kind, offset, len, (first, end)) = (op.kind, op.offset, op.len, op.blocks());
        match kind {
            Kind::App { fua, .. } => self.issue_app(id, (offset, len), &mut body, fua),
            Kind::Remote { mask, .. } | Kind::FillIn { mask, .. } => {
                self.others().filter(|q| !q.is_in(mask)).for_each(|q| self.mark(q, first, end));
            }
            Kind::SyncIn { peer, .. } => {
                self.others().filter(|q| *q != peer).for_each(|q| self.mark(q, first, end));
            }
            Kind::Read { .. } if self.disk == Disk::Diskless => return self.read_remotely(id),
            Kind::Barrier { .. } => return self.disk_flush(After::Barrier(id)),
            Kind::Verify { .. } => return self.begin_comparison(id),
            Kind::Repair { from } => return self.begin_repair(id, from),
            Kind::Sum { .. } => return self.out.push(Effect::DiskSum { op: id, offset, len }),
            Kind::SyncOut { .. }
            | Kind::FillOut { .. }
            | Kind::Serve { .. }
            | Kind::Read { .. }
            | Kind::Certify => {}
        }
        if self.disk == Disk::Diskless {
            // A primary that uses the disks of its peers.
            return match self.ops.get_mut(&id) {
                Some(op) if matches!(kind, Kind::App { .. }) => {
                    op.local = true;
                    self.try_finish(id);
                }
                _ => self.finish(id),
            };
        }
        // A peer asks only for blocks whose checksum it knows, or when it has no disk to compare.
        let strict = !matches!(kind, Kind::Serve { .. });
        if matches!(body, Body::Data { .. } | Body::Zero | Body::Trim) {
            // A write to one sector does not make the rest of its block good.
            self.begin_rewrite(id, (offset.div_ceil(BLOCK), (offset + len) / BLOCK));
        }
        let effect = match body {
            Body::Read => Effect::DiskRead { op: id, offset, len, strict },
            Body::Probe => Effect::DiskProbe { op: id, offset, len },
            Body::Data { data, fua } => Effect::DiskWrite { op: id, offset, data, fua },
            Body::Zero => Effect::DiskZero { op: id, offset, len },
            Body::Trim => Effect::DiskDiscard { op: id, offset, len },
            Body::Certify(sums) => Effect::DiskCertify { op: id, offset, sums },
            Body::Recall => match self.unreadable.loss(first) {
                Some(loss) => Effect::DiskRecall { op: id, block: first, loss },
                None => return self.finish(id),
            },
            Body::Lost => {
                self.unreadable.add_lost(first, Loss::Marked, self.retry_at());
                Effect::DiskLose { op: id, offset }
            }
        };
        self.out.push(effect);
    }

    fn issue_app(&mut self, id: OpId, (offset, len): (u64, u64), body: &mut Body<D>, fua: bool) {
        let (first, end) = (offset / BLOCK, (offset + len).div_ceil(BLOCK));
        let sent = self.mask_of(|p| self.established(p));
        let mut pending = sent;
        let mask = sent | self.own_bit();
        self.note_recent(sent, (first, end));
        let mut durable = false;
        if let Body::Data { fua: passed, .. } = body {
            durable = fua && ReplicaId::each(sent).all(|p| self.peers[usize::from(p)].features.fua);
            *passed = durable;
        }
        for p in self.others() {
            if sent & p.bit() == 0 {
                self.mark_own_write(p, first, end);
                // Wait also while a new generation is being stored because this peer is gone. If
                // the write were acknowledged before that, a crash could leave the two with the
                // same generation and different data.
                let unsettled = self.rotation_due() || self.change.rotation.is_some();
                if unsettled || !self.head.left(usize::from(p)) {
                    pending |= p.bit();
                }
            } else {
                let trims = self.peers[usize::from(p)].features.checkpoints;
                let msg = match &*body {
                    Body::Data { data, fua } => {
                        Msg::Write { id, offset, len, mask, data: data.clone(), fua: *fua }
                    }
                    Body::Trim if trims => Msg::Trim { id, offset, len, mask },
                    _ => Msg::Zero { id, offset, len, mask },
                };
                self.send(p, msg);
                self.wrote_to(p, durable);
            }
        }
        if let Some(op) = self.ops.get_mut(&id) {
            op.pending = pending;
            op.sent = sent;
            op.durable = durable && pending == sent;
        }
    }

    pub(super) fn disk_done(&mut self, id: OpId, ok: bool) {
        if self.comparisons.contains_key(&id) {
            return self.mend_step_done(id, ok);
        }
        let Some(op) = self.ops.get_mut(&id) else { return };
        let (kind, (first, end)) = (op.kind, op.blocks());
        match kind {
            Kind::App { .. } => op.local = true,
            Kind::Remote { .. } | Kind::FillIn { .. } | Kind::SyncIn { .. } => {}
            Kind::Certify => return self.finish(id),
            _ => return, // a repair that the failure of the disk has interrupted
        }
        if !ok && matches!(kind, Kind::App { .. }) && self.is_last_copy() {
            return self.write_failed(id);
        }
        if !ok {
            self.disk_failed();
        }
        match kind {
            Kind::Remote { peer, conn, wid, .. } | Kind::FillIn { peer, conn, wid, .. } if ok => {
                self.send_if(peer, conn, Msg::WriteAck { id: wid });
            }
            Kind::SyncIn { peer, conn, wid } if ok => {
                let p = &mut self.peers[usize::from(peer)];
                // After the connection has ended, no checkpoint will make the blocks durable.
                if p.conn == conn {
                    p.bits.clear(first, end);
                    p.resynced += end - first;
                    self.note_recent(peer.bit(), (first, end));
                    self.send(peer, Msg::SyncAck { id: wid });
                }
            }
            Kind::App { .. } => return self.try_finish(id),
            _ => {}
        }
        self.finish(id);
    }

    /// Handles a peer's acknowledgement of a write.
    pub(super) fn write_acked(&mut self, peer: ReplicaId, id: OpId) {
        let Some(op) = self.ops.get_mut(&id) else { return };
        match op.kind {
            Kind::SyncOut { .. } => self.sync_acked(peer, id),
            Kind::FillOut { .. } => self.fill_acked(peer, id),
            Kind::App { .. } if op.pending & peer.bit() != 0 => {
                op.pending &= !peer.bit();
                op.sent &= !peer.bit();
                if !op.durable {
                    let range = op.blocks();
                    self.note_unflushed(peer, range);
                }
                self.peers[usize::from(peer)].far.iter_mut().for_each(|far| far.owed -= 1);
                self.try_finish(id);
            }
            _ => {}
        }
    }

    /// Reports a failed write on the only up-to-date disk to the application. The peers that got
    /// the write may differ from this disk now.
    fn write_failed(&mut self, id: OpId) {
        let Some((first, end)) = self.ops.get(&id).map(Op::blocks) else { return };
        self.recall_damage();
        for p in self.others() {
            self.mark(p, first, end);
        }
        // Their acknowledgement would clear these marks.
        let older = |op: &Op<D>| {
            matches!((op.kind, op.step), (Kind::SyncOut { .. }, Step::Trailing))
                && op.overlaps(first, end)
        };
        let pieces = self.ops.iter().filter(|(_, op)| older(op)).map(|(id, _)| *id);
        pieces.collect::<Vec<_>>().into_iter().for_each(|piece| self.finish(piece));
        let Some(Kind::App { id: app, .. }) = self.ops.get_mut(&id).map(|op| &mut op.kind) else {
            return;
        };
        if let Some(id) = app.take() {
            self.out.push(Effect::Complete { id, result: Err(Failure::Disk) });
        }
        self.try_finish(id);
    }

    /// Completes the requests that could not be answered while the failure of the disk was not
    /// recorded.
    pub(super) fn finish_what_waited(&mut self) {
        for id in self.ops.keys().copied().collect::<Vec<_>>() {
            self.try_finish(id);
        }
        self.group_check();
    }

    /// Answers a write that all near replicas have, and ends one that all replicas have.
    pub(super) fn try_finish(&mut self, id: OpId) {
        let far = self.far_peers();
        let Some(op) = self.ops.get_mut(&id) else { return };
        let waits = op.pending & !(far & op.sent) != 0;
        if !op.begun() || !op.local || waits || self.backing.is_leaving() {
            return;
        }
        let Kind::App { id: app, fua } = op.kind else { return };
        let needs_flush = fua && !op.durable;
        if op.pending == 0 {
            self.finish(id);
        } else if op.step == Step::Begun && self.trailing.admit(id, self.now, op.len) {
            op.kind = Kind::App { id: None, fua };
            self.trail(id);
        } else {
            return;
        }
        match app {
            Some(app) if needs_flush => self.flush.join(app),
            Some(app) => self.out.push(Effect::Complete { id: app, result: Ok(()) }),
            None => {}
        }
    }

    /// Releases the lock of a request that was sent to a far replica. Later ones arrive after it.
    pub(super) fn trail(&mut self, id: OpId) {
        let Some(op) = self.ops.get_mut(&id) else { return };
        op.step = Step::Trailing;
        self.locks.unlock(op.blocks().0);
        self.pump |= !self.queue.is_empty();
    }

    /// Removes a request, and releases its lock and its extents.
    pub(super) fn finish(&mut self, id: OpId) {
        let Some(op) = self.ops.remove(&id) else { return };
        if matches!(op.step, Step::Log | Step::Begun) {
            self.locks.unlock(op.blocks().0);
        }
        self.trailing.remove(id);
        if op.logged {
            let (low, high) = op.extents();
            self.al.release(low, high);
        }
        if let Some(sweep) = self.sweep_of(op.kind) {
            sweep.ended();
        }
        self.pump |= !self.queue.is_empty();
    }

    /// Drops the writes of a disconnected peer that have not started. They were never acknowledged,
    /// and must not overwrite what the next primary writes.
    pub(super) fn forget_writes(&mut self, peer: ReplicaId) {
        let waits = |op: &Op<D>| {
            let from = match op.kind {
                Kind::Remote { peer, .. }
                | Kind::SyncIn { peer, .. }
                | Kind::Barrier { peer, .. }
                | Kind::FillIn { peer, .. } => Some(peer),
                _ => None,
            };
            from == Some(peer) && op.step != Step::Begun
        };
        let waiting = self.ops.iter().filter(|(_, op)| waits(op)).map(|(id, _)| *id);
        for id in waiting.collect::<Vec<_>>() {
            self.finish(id);
        }
    }

    /// Returns whether a write holds extents of the activity log.
    pub(super) fn has_logged_writes(&self) -> bool {
        self.ops.values().any(|op| op.logged)
    }

    /// Returns whether writes that a peer has caused are on their way to the disk.
    pub(super) fn has_remote_writes(&self) -> bool {
        let remote = |op: &Op<D>| {
            matches!(
                op.kind,
                Kind::Remote { .. }
                    | Kind::SyncIn { .. }
                    | Kind::FillIn { .. }
                    | Kind::Repair { .. }
            )
        };
        self.ops.values().any(remote) || self.is_outvoted()
    }

    /// Marks what a peer may lack in its bitmap when it disconnects. Returns these blocks.
    pub(super) fn mark_unsafe(&mut self, peer: ReplicaId) -> BlockSet {
        let p = &mut self.peers[usize::from(peer)];
        let mut blocks = std::mem::take(&mut p.unflushed).blocks().clone();
        blocks.absorb(std::mem::take(&mut p.flushing).blocks());
        let resync = Kind::SyncOut { peer, conn: p.conn };
        let mut over = Vec::new();
        for (id, op) in &mut self.ops {
            if op.sent & peer.bit() != 0 {
                op.sent &= !peer.bit();
                op.durable = false;
                blocks.insert(op.blocks().0, op.blocks().1);
            }
            if op.kind == resync && (op.local || !op.begun()) {
                over.push(*id);
            }
        }
        p.bits.set_all(&blocks);
        over.into_iter().for_each(|id| self.finish(id));
        self.pump = true;
        blocks
    }

    /// Stops waiting for these peers. They are left behind, or have reconnected and the bitmaps
    /// mark what they lack.
    pub(super) fn forgive(&mut self, peers: u32) {
        let ids: Vec<OpId> = self
            .ops
            .iter()
            .filter(|(_, op)| {
                matches!(op.kind, Kind::App { .. }) && op.pending & peers & !op.sent != 0
            })
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            if let Some(op) = self.ops.get_mut(&id) {
                op.pending &= !peers | op.sent;
            }
            self.try_finish(id);
        }
        self.flush.forgive(peers);
        self.pump = true;
        self.group_check();
    }

    /// Completes every request of the application with a failure.
    pub(super) fn fail_app(&mut self, failure: Failure) {
        let mut failed = Vec::new();
        let mut gone = Vec::new();
        for (id, op) in &mut self.ops {
            if let Kind::App { id: app, .. } | Kind::Read { id: app, .. } = &mut op.kind {
                failed.extend(app.take());
                if op.step == Step::Queued {
                    gone.push(*id);
                }
            }
        }
        for id in gone {
            self.ops.remove(&id);
        }
        failed.extend(self.flush.take_waiters());
        for id in failed {
            self.out.push(Effect::Complete { id, result: Err(failure) });
        }
    }

    /// Returns whether requests of the application are in progress. Those that were answered with a
    /// failure and wait only for lost peers do not count, because their blocks are marked.
    pub(super) fn app_busy(&self) -> bool {
        let connected = self.mask_of(|p| self.established(p));
        let working = |op: &Op<D>| match op.kind {
            Kind::App { id: Some(_), .. } => true,
            Kind::App { id: None, .. } => {
                (!op.local && self.disk != Disk::Diskless) || op.pending & connected != 0
            }
            Kind::Read { id, .. } => id.is_some(),
            Kind::FillOut { .. } => op.begun(),
            Kind::Remote { .. }
            | Kind::FillIn { .. }
            | Kind::Repair { .. }
            | Kind::Certify
            | Kind::SyncIn { .. }
            | Kind::SyncOut { .. }
            | Kind::Serve { .. }
            | Kind::Verify { .. }
            | Kind::Barrier { .. }
            | Kind::Sum { .. } => false,
        };
        self.flush.is_busy(connected) || self.ops.values().any(working)
    }

    /// Drops what [`Self::app_busy`] does not count. It has been answered, and the bitmaps mark
    /// which replicas may lack it.
    pub(super) fn abandon(&mut self) {
        let over: Vec<OpId> = self
            .ops
            .iter()
            .filter(|(_, op)| matches!(op.kind, Kind::App { id: None, .. }))
            .map(|(id, _)| *id)
            .collect();
        for id in over {
            self.finish(id);
        }
        self.flush.abandon();
    }

    /// Drops the queued requests, and returns whether the local disk is still in use.
    pub(super) fn disk_busy(&mut self) -> bool {
        for id in std::mem::take(&mut self.queue) {
            self.ops.remove(&id);
        }
        !self.ops.is_empty()
    }
}
