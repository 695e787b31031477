//! Flushes of the whole replica set. One is in progress at a time, and the requests that arrive
//! meanwhile share the next one.

use super::unflushed::Unflushed;
use super::{After, Engine};
use crate::event::{Effect, Failure};
use crate::ids::{Connection, ReplicaId, RequestId, RoundId};
use crate::lineage::Disk;
use crate::wire::Msg;

/// One flush of the whole replica set.
#[derive(Debug)]
struct Group {
    number: RoundId,
    local: bool,
    pending: u32,
    waiters: Vec<RequestId>,
}

/// The flush in progress, and the requests that wait for the next one.
#[derive(Debug, Default)]
pub(super) struct Flushes {
    now: Option<Group>,
    next: Vec<RequestId>,
    force: bool,
    /// A flush has failed, and the application has not heard of it yet.
    unreported: bool,
    /// Number of the last group that was started.
    number: RoundId,
}

impl Flushes {
    /// Has a request wait for the next flush.
    pub(super) fn join(&mut self, id: RequestId) {
        self.next.push(id);
    }

    /// Removes all requests that wait for a flush, and returns them.
    pub(super) fn take_waiters(&mut self) -> Vec<RequestId> {
        let mut all = std::mem::take(&mut self.next);
        all.extend(self.now.iter_mut().flat_map(|group| std::mem::take(&mut group.waiters)));
        all
    }

    /// Stops the flush in progress from waiting for these peers.
    pub(super) fn forgive(&mut self, peers: u32) {
        self.now.iter_mut().for_each(|group| group.pending &= !peers);
    }

    /// Returns whether a flush has a request, or waits for the disk here or a `connected` peer.
    pub(super) fn is_busy(&self, connected: u32) -> bool {
        let works = |g: &Group| !g.local || !g.waiters.is_empty() || g.pending & connected != 0;
        !self.next.is_empty() || self.now.as_ref().is_some_and(works)
    }

    /// Drops the flush in progress.
    pub(super) fn abandon(&mut self) {
        self.now = None;
    }

    /// Returns whether this group is durable here and on every peer that it waited for.
    pub(super) fn ended(&self, number: RoundId) -> bool {
        self.now.as_ref().is_none_or(|group| group.number > number)
    }
}

/// The engine starts a flush when a peer has acknowledged more ranges than this without flushing
/// them.
const MOST_UNFLUSHED: usize = 2048;

impl<D: Clone> Engine<D> {
    /// Records blocks that are in the cache of a peer's disk.
    pub(super) fn note_unflushed(&mut self, peer: ReplicaId, range: (u64, u64)) {
        let p = &mut self.peers[usize::from(peer)];
        p.unflushed.add(range);
        self.flush.force |= p.far.is_none() && p.unflushed.writes() > MOST_UNFLUSHED;
    }

    pub(super) fn app_flush(&mut self, id: RequestId) {
        if let Err(failure) = self.readable() {
            self.out.push(Effect::Complete { id, result: Err(failure) });
            return;
        }
        self.flush.next.push(id);
    }

    /// Requests a flush that starts later than now, and returns its number.
    pub(super) fn want_flush(&mut self) -> RoundId {
        self.flush.force = true;
        RoundId(self.flush.number.0 + 1)
    }

    /// Starts the next group if one is wanted and none is in progress.
    pub(super) fn flush_step(&mut self) {
        self.flush.unreported &= self.is_primary();
        if self.flush.unreported {
            let waiters = std::mem::take(&mut self.flush.next);
            self.fail_flushes(waiters);
        }
        let wanted = self.flush.force || !self.flush.next.is_empty();
        if !wanted || self.flush.now.is_some() || self.suspended().is_some() || !self.attached {
            return;
        }
        self.flush.force = false;
        self.flush.number.0 += 1;
        let number = self.flush.number;
        let far = self.far_peers();
        ReplicaId::each(far).for_each(|p| self.send_barrier(p));
        let pending = self.mask_of(|p| self.established(p)) & !far;
        for p in self.others().filter(|p| p.is_in(pending)) {
            let peer = &mut self.peers[usize::from(p)];
            peer.flushing = std::mem::take(&mut peer.unflushed);
            self.send(p, Msg::Flush { id: number });
        }
        let waiters = std::mem::take(&mut self.flush.next);
        let local = self.disk == Disk::Diskless;
        self.flush.now = Some(Group { number, local, pending, waiters });
        if local {
            self.group_check();
        } else {
            self.disk_flush(After::Group);
        }
    }

    /// Answers the flush of a peer, after the disk here is flushed.
    pub(super) fn flushed_for(&mut self, peer: ReplicaId, conn: Connection, id: RoundId) {
        if self.disk == Disk::Inconsistent && self.old_builds() & peer.bit() != 0 {
            // Such a source never sends these blocks again, so their checksums must be stored too.
            // That happens with each superblock.
            self.store_head(After::PeerFlushStored { peer, conn, id });
        } else {
            self.send_if(peer, conn, Msg::FlushAck { id });
        }
    }

    pub(super) fn group_local_done(&mut self) {
        if let Some(group) = &mut self.flush.now {
            group.local = true;
        }
        self.group_check();
    }

    /// Reports a failed flush of the only up-to-date disk to the application, whoever has asked
    /// for it. Its writes may be lost, and the kernel may say that only once.
    pub(super) fn flush_failed(&mut self) {
        self.recall_damage();
        let waiters = self.flush.now.as_mut().map(|g| std::mem::take(&mut g.waiters));
        self.fail_flushes(waiters.unwrap_or_default());
    }

    /// Passes the error to these requests. If there are none, the next ones get it.
    fn fail_flushes(&mut self, waiters: Vec<RequestId>) {
        self.flush.unreported = waiters.is_empty();
        for id in waiters {
            self.out.push(Effect::Complete { id, result: Err(Failure::Disk) });
        }
    }

    pub(super) fn flush_acked(&mut self, peer: ReplicaId, number: RoundId) {
        let p = &mut self.peers[usize::from(peer)];
        if p.far.is_some() {
            // No write ends there during a barrier, so it covers all that were acknowledged.
            p.unflushed = Unflushed::default();
        } else if let Some(group) =
            self.flush.now.as_mut().filter(|g| g.number == number && g.pending & peer.bit() != 0)
        {
            group.pending &= !peer.bit();
            let p = &mut self.peers[usize::from(peer)];
            p.flushing = Unflushed::default();
            p.flushed = number;
            self.group_check();
        }
    }

    pub(super) fn group_check(&mut self) {
        let recorded = !self.backing.is_leaving();
        if let Some(group) = self.flush.now.take_if(|g| recorded && g.local && g.pending == 0) {
            for id in group.waiters {
                self.out.push(Effect::Complete { id, result: Ok(()) });
            }
        }
    }
}
