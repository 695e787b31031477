//! Roles and generations: promotion, demotion, continuing without a peer, detaching.

use super::link::run_lists;
use super::{After, Engine, Sync, bit};
use crate::activity::EXTENT_BLOCKS;
use crate::event::{Effect, Failure, Refusal};
use crate::lineage::{Disk, Hello, NEVER, Verdict};
use crate::meta;
use crate::progress::Progress;
use crate::wire::Msg;
use std::collections::{BTreeMap, BTreeSet};

/// The answer to a promotion lists at most this many marked extents.
const MOST_LISTED: usize = 1 << 16;

/// Commands and changes of the generation in progress.
#[derive(Debug, Default)]
pub(super) struct Change {
    pub(super) rotation: Option<Rotation>,
    promoting: Option<Promoting>,
    /// The peer that has this replica's permission to become primary.
    pub(super) granted: Option<u8>,
    demoting: Option<Demoting>,
    closing: Option<Closing>,
    /// The operator has discarded the changes of this replica.
    pub(super) discard: bool,
    to_drop: u32,
    rotate: bool,
    /// Peers that reconnected before the new generation was settled. Writes that waited for them
    /// are acknowledged only after that.
    back: u32,
    /// Number of announcements that wait until it is stored that the in-sync record may name the
    /// peers.
    naming: u32,
    /// A promotion that was requested while attaching: its id and the lost peers.
    pub(super) early: Option<(u64, u32)>,
    /// Ids of the `Event::Begin` commands that came while attaching.
    pub(super) begins: Vec<u64>,
}

/// A new generation that is being stored on all replicas that take part in it.
#[derive(Debug)]
pub(super) struct Rotation {
    id: u64,
    pending: u32,
    behind: u32,
    stage: Spread,
    stored: bool,
    fresh: bool,
    /// A replica that takes part has disconnected. Whether it has stored the generation is not
    /// known.
    broken: bool,
    reply: Option<u64>,
}

/// Progress of a new generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Spread {
    /// It is stored here first, and then on all replicas that take part. In this order, no peer can
    /// have a generation that its creator has forgotten.
    Store,
    /// It is sent to the replicas that are being resynced, because they will have parts of it.
    Targets,
    /// A primary without a disk cannot store that all of them have it, so they store it.
    Settle,
    /// The fact that all of them have it is being stored here.
    Commit,
}

#[derive(Debug)]
struct Promoting {
    id: u64,
    ask: u64,
    lost: u32,
    pending: u32,
    /// For every peer that has agreed: the extents in which it may differ from this replica.
    hot: BTreeMap<u8, Vec<u32>>,
}

#[derive(Debug)]
struct Demoting {
    id: u64,
    /// The flush of the whole replica set, which comes first, has been requested.
    flushed: bool,
    /// The last checkpoint, which comes next, has been requested.
    checkpointed: bool,
    begun: bool,
    cold: Vec<u32>,
}

#[derive(Debug)]
struct Closing {
    id: u64,
    begun: bool,
}

impl Change {
    /// Returns whether a demotion is in progress. New requests are refused then.
    pub(super) fn is_demoting(&self) -> bool {
        self.demoting.is_some()
    }

    /// Returns whether a promotion has not been answered yet.
    pub(super) fn is_promoting(&self) -> bool {
        self.promoting.is_some() || self.rotation.as_ref().is_some_and(|r| r.reply.is_some())
    }

    /// Returns whether a demotion has begun to store that this replica is secondary.
    pub(super) fn is_stepping_down(&self) -> bool {
        self.demoting.as_ref().is_some_and(|d| d.begun)
    }

    /// Returns whether a promotion, a detach or a new generation is in progress. New connections
    /// are refused then.
    pub(super) fn busy(&self) -> bool {
        self.promoting.is_some() || self.closing.is_some() || self.rotation.is_some()
    }
}

impl<D: Clone> Engine<D> {
    pub(super) fn reply(&mut self, id: u64, result: Result<(), Refusal>) {
        self.out.push_back(Effect::Reply { id, result });
    }

    // ---- promotion

    pub(super) fn promote(&mut self, id: u64, lost: u32) {
        if !self.attached && self.disk != Disk::Diskless && self.change.early.is_none() {
            self.change.early = Some((id, lost));
            return;
        }
        let absent = self.mask_of(|p| !self.established(p));
        let refusal = if self.primary {
            let settled = self.change.rotation.as_ref().is_none_or(|r| r.reply.is_none());
            self.reply(id, if settled { Ok(()) } else { Err(Refusal::Busy) });
            return;
        } else if self.disk == Disk::Diskless {
            Some(Refusal::Disk)
        } else if self.change.busy() || self.change.demoting.is_some() || !self.attached {
            Some(Refusal::Busy)
        } else if self.disk != Disk::UpToDate && !self.vouched(absent, lost) {
            Some(Refusal::NotUpToDate)
        } else if self.sees_primary().is_some() || self.change.granted.is_some() {
            Some(Refusal::PeerPrimary)
        } else if absent & !lost != 0 {
            Some(Refusal::PeerUnknown)
        } else if !self.majority() {
            Some(Refusal::NoQuorum)
        } else {
            None
        };
        if let Some(refusal) = refusal {
            self.reply(id, Err(refusal));
            return;
        }
        for p in self.others().filter(|p| absent & bit(*p) != 0) {
            self.hang_up(p);
        }
        if self.disk == Disk::Consistent {
            self.become_up_to_date();
        }
        let ask = self.id();
        let pending = self.mask_of(|p| self.established(p));
        self.change.promoting = Some(Promoting { id, ask, lost, pending, hot: BTreeMap::new() });
        for p in self.others().filter(|p| pending & bit(*p) != 0) {
            self.send(p, Msg::PromoteAsk { id: ask });
        }
        self.promotion_check();
    }

    /// Returns whether a promotion may turn `Consistent` into `UpToDate`: this replica is
    /// consistent, and no other one can have newer data. The control plane has left the absent ones
    /// behind, and it promotes only a replica that its in-sync record names (ADR-0004). Each
    /// connected one has the same data, is being resynced from here, or has none.
    fn vouched(&self, absent: u32, lost: u32) -> bool {
        let silent = self.mask_of(|p| absent & bit(p) != 0 || self.has_nothing(p));
        let served = |p: u8| matches!(self.peers[usize::from(p)].sync, Sync::Source { .. });
        let alike = |p| silent & bit(p) != 0 || self.same_data(p) || served(p);
        let alike = self.others().all(alike);
        self.disk == Disk::Consistent && silent != 0 && absent & !lost == 0 && alike
    }

    /// Returns whether the peer is connected and was found to hold the same data.
    pub(super) fn same_data(&self, peer: u8) -> bool {
        let p = &self.peers[usize::from(peer)];
        self.established(peer)
            && matches!(p.verdict, Some(Verdict::Equal(_)))
            && p.sync == Sync::None
    }

    /// Returns whether the peer is connected and holds no data.
    fn has_nothing(&self, peer: u8) -> bool {
        let theirs = self.peers[usize::from(peer)].theirs.as_ref();
        self.established(peer) && theirs.is_some_and(|t| t.current == NEVER)
    }

    // ---- the first data

    /// Declares which replica holds the first data, if the control plane does not record that. This
    /// happens once all replicas are connected and none has ever held data. The first replica is
    /// chosen, or all of them with `assume_clean`.
    pub(super) fn begin_together(&mut self) {
        let new = self.head.current == NEVER && self.head.goal == 0 && self.disk != Disk::Diskless;
        if !new || self.config.recorded || !self.attached || self.sees_primary().is_some() {
            return;
        }
        let may = self.config.assume_clean || self.config.index == 0;
        if may && self.others().all(|p| self.has_nothing(p)) {
            self.hold_data();
        }
    }

    /// Handles the message that the control plane has recorded this replica as the one that holds
    /// the data of the volume. That is the first data, or the newest data after a boot, because the
    /// record names no other replica.
    pub(super) fn begin_data(&mut self, id: u64) {
        if !self.attached && self.disk != Disk::Diskless {
            self.change.begins.push(id);
            return;
        }
        let result = if self.disk == Disk::Diskless {
            Err(Refusal::Disk)
        } else if self.change.busy() {
            Err(Refusal::Busy)
        } else {
            if self.head.current == NEVER {
                self.hold_data();
            } else if self.disk == Disk::Consistent && self.sees_primary().is_none() {
                self.become_up_to_date();
                // The others can be resynced from here now.
                self.others().for_each(|p| self.hang_up(p));
            }
            Ok(())
        };
        self.reply(id, result);
    }

    /// Declares the data here to be the data of the volume, because the operator has decided so,
    /// whatever it lacks. The other replicas have to start without data: their generations have
    /// nothing in common with the new one.
    pub(super) fn trust(&mut self, id: u64) {
        let refusal = if self.disk == Disk::Diskless {
            Refusal::Disk
        } else if self.primary || !self.attached || self.change.busy() || self.has_remote_writes() {
            Refusal::Busy
        } else {
            self.head.history.clear();
            self.head.current = self.fresh_generation();
            self.head.consistent = true;
            self.head.copies.fill(0);
            let checkpoint = self.head.progress.checkpoint;
            self.head.progress = Progress { checkpoint, ..Progress::new(self.config.size) };
            (self.head.sync_from, self.head.goal, self.head.base) = (meta::NOBODY, 0, 0);
            for p in self.others().collect::<Vec<_>>() {
                self.head.bitmap[usize::from(p)] = 0;
                self.head.full[usize::from(p)] = true;
                self.hang_up(p);
            }
            self.become_up_to_date();
            // The operator discards the data of the others once this is confirmed, so store it
            // first.
            return self.store_head(After::Trusted(id));
        };
        self.reply(id, Err(refusal));
    }

    fn hold_data(&mut self) {
        self.head.current = self.config.day0;
        self.head.consistent = true;
        self.head.sync_from = meta::NOBODY;
        self.head.goal = 0;
        self.head.copies.fill(0);
        if !self.config.assume_clean {
            for p in self.others().collect::<Vec<_>>() {
                self.head.full[usize::from(p)] = true;
            }
        }
        self.become_up_to_date();
        if !self.config.assume_clean {
            // Reconnect, so that the handshake decides what has to be copied.
            for p in self.others().collect::<Vec<_>>() {
                self.hang_up(p);
            }
        }
    }

    /// Fails every request until the volume is demoted. The committed in-sync record names other
    /// replicas and not this one, so the others may have continued without it. Requests must not
    /// succeed again before the demotion: the kernel may have dropped pages whose writes failed,
    /// and a later flush must not report success.
    pub(super) fn exclude(&mut self) {
        if !self.primary || self.excluded {
            return;
        }
        self.excluded = true;
        self.disk = self.disk.min(Disk::Consistent); // others may have newer data now
        self.fail_app(Failure::Excluded);
        self.abort_checkpoint();
        if self.change.rotation.is_some() {
            self.rotation_broken();
        }
        for p in self.others().collect::<Vec<_>>() {
            self.hang_up(p);
        }
    }

    pub(super) fn promote_asked(&mut self, peer: u8, id: u64) {
        let rival = self.change.promoting.is_some();
        if rival && peer < self.config.index {
            self.promotion_over(Refusal::PeerPrimary);
        }
        let free = self.change.granted.is_none_or(|g| g == peer);
        let ok = !self.primary
            && free
            && self.change.promoting.is_none()
            && self.sees_primary().is_none();
        if ok {
            self.change.granted = Some(peer);
        }
        let hot = self.may_differ(peer);
        self.send(peer, Msg::PromoteAns { id, ok, hot });
    }

    /// Returns the extents in which the peer may differ from this replica. They are hot here
    /// because of a write of another replica, or marked in the bitmap (after a crash, for example)
    /// and not resynced since. Marks that are too many for the list are sent ahead of it.
    fn may_differ(&mut self, peer: u8) -> Vec<u32> {
        let mut extents: BTreeSet<u32> = self.al.doubtful(peer).into_iter().collect();
        let p = &self.peers[usize::from(peer)];
        if matches!(p.sync, Sync::Target { .. }) {
            return extents.into_iter().collect(); // the source has these marks itself
        }
        let marked = p.bits.marked();
        let after =
            |extent: &u64| marked.next((extent + 1) * EXTENT_BLOCKS).map(|b| b / EXTENT_BLOCKS);
        let first = marked.next(0).map(|block| block / EXTENT_BLOCKS);
        let listed: Vec<u64> = std::iter::successors(first, after).take(MOST_LISTED + 1).collect();
        if listed.len() <= MOST_LISTED {
            extents.extend(listed.into_iter().filter_map(|extent| u32::try_from(extent).ok()));
        } else {
            for runs in run_lists(marked) {
                self.send(peer, Msg::OutOfSync { peer: self.config.index, runs });
            }
        }
        extents.into_iter().collect()
    }

    pub(super) fn promote_answered(&mut self, peer: u8, ask: u64, ok: bool, hot: Vec<u32>) {
        let Some(promoting) = self.change.promoting.as_mut().filter(|p| p.ask == ask) else {
            return;
        };
        if !ok {
            self.promotion_over(Refusal::PeerPrimary);
            return;
        }
        promoting.pending &= !bit(peer);
        promoting.hot.insert(peer, hot);
        self.promotion_check();
    }

    fn promotion_over(&mut self, why: Refusal) {
        if let Some(promoting) = self.change.promoting.take() {
            for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
                self.send(p, Msg::PromoteDone { ok: false });
            }
            self.reply(promoting.id, Err(why));
        }
    }

    /// Becomes primary once all peers have agreed and no write of an earlier primary is on its way
    /// to the disk. The promotion is confirmed when it is stored.
    fn promotion_check(&mut self) {
        if self.has_remote_writes() {
            return;
        }
        let Some(promoting) = self.change.promoting.take_if(|p| p.pending == 0) else { return };
        if self.disk != Disk::UpToDate || !self.majority() {
            self.change.promoting = Some(promoting);
            self.promotion_over(if self.disk == Disk::UpToDate {
                Refusal::NoQuorum
            } else {
                Refusal::NotUpToDate
            });
            return;
        }
        for p in self.others() {
            let theirs = promoting.hot.get(&p).cloned().unwrap_or_default();
            for extent in theirs.into_iter().chain(self.al.doubtful(p)) {
                self.mark_extent(p, extent);
            }
        }
        self.al.noted();
        self.primary = true;
        self.head.primary = true;
        self.head.left = self.mask_of(|p| promoting.lost & bit(p) != 0).to_le_bytes()[0];
        self.grace_until = 0;
        self.checkpoints.want(self.now);
        for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
            self.tell_lacks(p);
        }
        // A replica that another secondary is resyncing at this moment would end in the same
        // generation without what is written here.
        let without = self.mask_of(|p| !self.in_lineage(p));
        self.rotate(without, Some(promoting.id));
    }

    // ---- generations

    /// Returns whether the peer takes part in the current generation.
    pub(super) fn in_lineage(&self, peer: u8) -> bool {
        self.established(peer)
            && match self.peers[usize::from(peer)].sync {
                Sync::None => {
                    !self.head.behind(usize::from(peer))
                        && self.peers[usize::from(peer)].disk >= Some(Disk::Consistent)
                }
                Sync::Source { done, .. } => done || self.peers[usize::from(peer)].resends,
                Sync::Starting | Sync::Target { .. } => false,
            }
    }

    /// Starts a new generation without the replicas that are not connected. `reply` is the id of a
    /// promotion, for which the generation changes only if `absent` is not zero.
    pub(super) fn rotate(&mut self, absent: u32, reply: Option<u64>) {
        for p in self.others().filter(|p| self.meets(*p)).collect::<Vec<_>>() {
            self.hang_up(p);
        }
        self.abort_checkpoint();
        let id = self.id();
        let reply = reply.or_else(|| self.change.rotation.take().and_then(|r| r.reply));
        let (mut pending, mut behind) = (0, 0);
        let fresh = absent != 0 || reply.is_none();
        if fresh {
            let old = self.head.current;
            for p in self.others().filter(|p| !self.in_lineage(*p)).collect::<Vec<_>>() {
                if !self.head.behind(usize::from(p)) {
                    self.head.bitmap[usize::from(p)] = old;
                }
            }
            let generation = self.fresh_generation();
            self.head.begin_generation(generation);
            behind = self.mask_of(|p| self.head.behind(usize::from(p)) && !self.in_lineage(p));
            behind |= bit(self.config.index) & !self.own_bit();
            pending = self.mask_of(|p| self.in_lineage(p));
            if self.others().any(|p| self.established(p)) && self.head.base == 0 {
                self.head.base = old;
            }
        }
        self.change.rotation = Some(Rotation {
            id,
            pending,
            behind,
            stage: Spread::Store,
            stored: false,
            fresh,
            broken: false,
            reply,
        });
        self.store_head(After::Rotated(id));
    }

    /// Decides whether a generation that was not settled before a crash took effect. If the peer
    /// does not know it, nothing was acknowledged in it, and it is undone. Returns true if this was
    /// decided now: then the two have to connect again.
    pub(super) fn settle_generation(&mut self, theirs: &Hello) -> bool {
        let (base, current) = (self.head.base, self.head.current);
        if base == 0 || self.primary {
            return false;
        }
        let took_part = |p: u8| !self.head.behind(usize::from(p));
        let older = theirs.current == base || self.head.history.contains(&theirs.current);
        let others = self.others().any(|p| p != theirs.index && took_part(p));
        if !took_part(theirs.index) && older && others {
            // The peer had been left behind before, so it cannot know. Only a replica that took
            // part can tell.
            return false;
        }
        self.head.base = 0;
        let known = [theirs.current, theirs.goal].contains(&current)
            || theirs.bitmap.contains(&current)
            || theirs.history.contains(&current);
        if known {
            self.store_head(After::Nothing);
            return true;
        }
        // Keep the generation in the history. A replica that was being resynced may have been told
        // that it needs this generation, and all data of it is here.
        self.head.remember(current);
        self.head.current = base;
        self.head.history.retain(|g| *g != base);
        for p in self.others() {
            if self.head.bitmap[usize::from(p)] == base {
                self.head.bitmap[usize::from(p)] = 0;
            }
        }
        self.store_head(After::Nothing);
        true
    }

    pub(super) fn rotation_stored(&mut self, id: u64) {
        let generation = self.head.current;
        let Some(rotation) = self.change.rotation.as_mut().filter(|r| r.id == id) else { return };
        rotation.stored = true;
        let (pending, behind) = (rotation.pending, rotation.behind);
        for p in self.others().filter(|p| pending & bit(*p) != 0) {
            self.send(p, Msg::NewGen { id, generation, behind });
        }
        self.rotation_check();
    }

    pub(super) fn generation_acked(&mut self, peer: u8, id: u64) {
        if let Some(rotation) = self.change.rotation.as_mut().filter(|r| r.id == id) {
            rotation.pending &= !bit(peer);
            self.rotation_check();
        }
    }

    /// Moves a new generation to its next stage. It takes effect only when all replicas that take
    /// part have stored it, and those that are being resynced know that they need it. This fact is
    /// stored before anything is acknowledged in the generation.
    fn rotation_check(&mut self) {
        let targets = self.mask_of(|p| self.established(p) && !self.in_lineage(p));
        let lost = self.lost() != 0;
        let settlers = if self.remote { self.mask_of(|p| self.in_lineage(p)) } else { 0 };
        let settlers = settlers & !self.old_builds();
        let Some(rotation) = self.change.rotation.as_mut().filter(|r| r.stored && r.pending == 0)
        else {
            return;
        };
        let id = rotation.id;
        match rotation.stage {
            Spread::Store | Spread::Targets | Spread::Settle if rotation.broken || lost => {
                self.rotation_broken()
            }
            Spread::Store => {
                rotation.stage = Spread::Targets;
                rotation.pending = if rotation.fresh { targets } else { 0 };
                let (told, generation) = (rotation.pending, self.head.current);
                for p in self.others().filter(|p| told & bit(*p) != 0) {
                    self.send(p, Msg::NewGen { id, generation, behind: bit(p) });
                }
                self.rotation_check();
            }
            Spread::Targets => {
                (rotation.stage, rotation.pending) = (Spread::Settle, settlers);
                let (behind, generation) = (rotation.behind, self.head.current);
                for p in self.others().filter(|p| settlers & bit(*p) != 0) {
                    self.send(p, Msg::NewGen { id, generation, behind });
                }
                self.rotation_check();
            }
            Spread::Settle => {
                rotation.stage = Spread::Commit;
                if std::mem::take(&mut self.head.base) == 0 {
                    self.rotation_done();
                } else {
                    self.store_head(After::Committed(id));
                }
            }
            Spread::Commit => {}
        }
    }

    pub(super) fn rotation_committed(&mut self, id: u64) {
        if self.change.rotation.as_ref().is_some_and(|r| r.id == id && r.stage == Spread::Commit) {
            self.rotation_done();
        }
    }

    /// Gives up a new generation because a replica that takes part has disconnected, and may or may
    /// not have stored it. The generation stays unsettled (`base` is kept), and nothing is
    /// acknowledged in it. Another one is made as soon as each replica that takes part is back or
    /// left behind by the in-sync record. If that does not happen here, [`Self::settle_generation`]
    /// decides about the generation when the others connect.
    fn rotation_broken(&mut self) {
        self.want_rotation();
        if let Some(id) = self.change.rotation.take().and_then(|r| r.reply) {
            self.promoted(id);
        }
    }

    fn rotation_done(&mut self) {
        let Some(rotation) = self.change.rotation.take() else { return };
        let left = self.mask_of(|p| !self.established(p) && self.head.left(usize::from(p)));
        let back = std::mem::take(&mut self.change.back);
        self.forgive(back);
        if rotation.fresh && !self.rotation_due() {
            self.own_disk_left_behind();
        }
        self.go_on_without(left);
        let promoted = rotation.reply.is_some();
        if let Some(id) = rotation.reply {
            self.promoted(id);
        }
        for p in self.others() {
            let calm = self.peers[usize::from(p)].sync == Sync::None;
            if self.established(p) && calm && self.head.behind(usize::from(p)) {
                self.hang_up(p); // an earlier primary has left it behind: compare the data
            } else {
                self.sync_again(p);
            }
        }
        if promoted {
            self.announce(u32::MAX);
        }
    }

    /// Stops waiting for a peer that has reconnected: the bitmap marks what it lacks. If the
    /// generation is not settled yet or another one is due, this is done later.
    pub(super) fn back(&mut self, peer: u8) {
        if self.primary && (self.head.base != 0 || self.rotation_due()) {
            self.change.back |= bit(peer);
        } else {
            self.forgive(bit(peer));
        }
    }

    fn promoted(&mut self, id: u64) {
        for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
            self.send_state(p);
            self.send(p, Msg::PromoteDone { ok: true });
        }
        self.reply(id, Ok(()));
    }

    /// Stores a new generation of the primary, which continues without `behind`.
    pub(super) fn new_generation(&mut self, peer: u8, id: u64, (generation, behind): (u64, u32)) {
        let conn = self.peers[usize::from(peer)].conn;
        if behind & bit(self.config.index) != 0 || !self.head.consistent {
            if self.peers[usize::from(peer)].sync == (Sync::Target { done: false }) {
                self.head.goal = generation;
            }
            self.store_head(After::GenStored { peer, conn, id });
            return;
        }
        let old = self.head.current;
        if generation == old {
            self.head.base = 0;
            return self.store_head(After::GenStored { peer, conn, id });
        }
        // The primary itself is left behind if its disk has failed. Then it will not remember this
        // generation, which stays unsettled here until it is sent a second time.
        if behind & bit(peer) == 0 {
            self.head.base = 0;
        } else if self.head.base == 0 {
            self.head.base = old;
        }
        for q in self.others().filter(|q| behind & bit(*q) != 0) {
            if !self.head.behind(usize::from(q)) {
                self.head.bitmap[usize::from(q)] = old;
            }
        }
        self.head.begin_generation(generation);
        for q in self.others().filter(|q| behind & bit(*q) != 0 && *q != peer) {
            self.hang_up(q); // it must not get this generation from here
        }
        self.store_head(After::GenStored { peer, conn, id });
    }

    /// Returns whether this replica reports which peers are in sync. The primary does. Of two
    /// replicas without a primary, the up-to-date one does.
    pub(super) fn announces(&self) -> bool {
        let alone = self.disk == Disk::UpToDate && self.sees_primary().is_none();
        self.primary || (alone && self.others().count() == 1)
    }

    /// Reports peers that are in sync (again) to the control plane and to the other replicas.
    pub(super) fn announce(&mut self, peers: u32) {
        let news = self.mask_of(|p| peers & bit(p) != 0 && self.in_sync(p));
        let left = self.mask_of(|p| news & bit(p) != 0 && self.head.left(usize::from(p)));
        if left == 0 && self.change.naming == 0 {
            self.say_in_sync(news);
        } else {
            // Once they are reported, the in-sync record may name them. That is stored first.
            self.head.left &= !left.to_le_bytes()[0];
            self.change.naming += 1;
            self.store_head(After::Named(news));
        }
    }

    /// Reports the peers, after it was stored that the in-sync record may name them.
    pub(super) fn named(&mut self, peers: u32) {
        self.change.naming -= 1;
        if self.announces() {
            self.say_in_sync(peers);
        }
    }

    fn say_in_sync(&mut self, peers: u32) {
        let all = self.mask_of(|p| self.in_sync(p) && !self.head.left(usize::from(p)));
        if all & peers == 0 {
            return;
        }
        self.out.push_back(Effect::InSync { peers: all & peers });
        for p in self.others().filter(|p| all & bit(*p) != 0) {
            self.send(p, Msg::InSync { mask: all | self.own_bit() });
        }
    }

    /// Leaves peers behind, as the control plane has recorded. A peer that is connected again is
    /// skipped. It may have been reported as in sync since, and then the record is about to name
    /// it.
    pub(super) fn drop_peers(&mut self, peers: u32, epoch: u64) {
        let peers = peers & !self.mask_of(|p| self.established(p));
        let before = (self.head.epoch, self.head.left);
        self.head.epoch = self.head.epoch.max(epoch);
        if self.primary {
            for p in self.others().filter(|p| peers & bit(*p) != 0) {
                self.hang_up(p);
                self.head.left |= bit(p).to_le_bytes()[0];
                if !self.head.behind(usize::from(p)) {
                    self.change.to_drop |= bit(p);
                }
            }
            self.go_on_without(peers);
        }
        if before != (self.head.epoch, self.head.left) {
            self.store_head(After::Nothing);
        }
    }

    /// Lets writes continue without these peers. During a change of the generation this does
    /// nothing, because the end of that change does the same.
    pub(super) fn go_on_without(&mut self, peers: u32) {
        if !self.rotation_due() && self.change.rotation.is_none() {
            self.forgive(peers);
        }
    }

    pub(super) fn want_rotation(&mut self) {
        self.change.rotate = true;
    }

    /// Returns whether a new generation has to be made before anything more is acknowledged.
    pub(super) fn rotation_due(&self) -> bool {
        self.change.rotate || self.change.to_drop != 0
    }

    /// Returns whether the peer has to wait for the generation that leaves it behind before it may
    /// connect.
    pub(super) fn being_dropped(&self, peer: u8) -> bool {
        self.change.to_drop & bit(peer) != 0 && self.majority()
    }

    // ---- the rest

    pub(super) fn role_peer_down(&mut self, peer: u8) {
        self.change.granted = self.change.granted.filter(|g| *g != peer);
        if let Some(promoting) = &mut self.change.promoting
            && (promoting.pending & bit(peer) != 0 || promoting.lost & bit(peer) == 0)
        {
            if promoting.lost & bit(peer) != 0 {
                promoting.pending &= !bit(peer);
                self.promotion_check();
            } else {
                self.promotion_over(Refusal::PeerUnknown);
            }
        }
        self.change.back &= !bit(peer);
        if let Some(rotation) = self.change.rotation.as_mut().filter(|r| r.pending & bit(peer) != 0)
        {
            rotation.pending &= !bit(peer);
            rotation.broken = true;
            self.rotation_check();
        }
    }

    /// Continues the commands whose conditions are met.
    pub(super) fn advance_commands(&mut self) {
        self.promotion_check();
        if self.serves()
            && !self.excluded
            && self.rotation_due()
            && self.majority() // without one nothing is acknowledged in it
            && self.attached
            && self.lost() & !self.change.to_drop == 0
        {
            self.rotate(u32::MAX, None);
            // Clear these after `rotate`, not before: it closes connections, and no write may be
            // acknowledged because of that before the new generation is stored.
            self.change.to_drop = 0;
            self.change.rotate = false;
        }
        if !self.app_busy() && self.change.rotation.is_none() {
            self.advance_demotion();
        }
        if self.change.closing.as_ref().is_some_and(|c| !c.begun) && !self.disk_busy() {
            if let Some(closing) = &mut self.change.closing {
                closing.begun = true;
            }
            self.disk_flush(After::DownFlush);
        }
    }

    /// Continues a demotion when no request is in progress. Requests that were answered with a
    /// failure and wait for lost peers do not count.
    fn advance_demotion(&mut self) {
        let whole = self.suspended().is_none();
        let Some(demoting) = self.change.demoting.as_mut().filter(|d| !d.begun) else { return };
        if whole && !demoting.flushed {
            // The peers must have everything on their disks before they learn that no extent is hot
            // any more.
            demoting.flushed = true;
            self.want_flush();
            self.flush_step();
            return;
        }
        if whole && !std::mem::replace(&mut demoting.checkpointed, true) {
            // Otherwise nothing would show that a snapshot lacks the last writes.
            self.checkpoints.hurry(self.now);
        }
        if whole && self.checkpoints.is_busy(self.now) {
            return;
        }
        demoting.begun = true;
        self.abort_checkpoint();
        self.abandon();
        self.disk_flush(After::DemoteFlush);
    }

    pub(super) fn demote(&mut self, id: u64) {
        if !self.primary {
            self.reply(id, Ok(()));
        } else if self.disk == Disk::Diskless {
            self.primary = false;
            (self.remote, self.leaving) = (false, None);
            for p in self.others().collect::<Vec<_>>() {
                self.hang_up(p); // a secondary without a disk is of no use to them
            }
            self.change.rotation = None;
            self.forget_primary();
            self.reply(id, Ok(()));
        } else if self.change.demoting.is_some() || self.change.busy() {
            self.reply(id, Err(Refusal::Busy));
        } else {
            self.change.demoting = Some(Demoting {
                id,
                flushed: false,
                checkpointed: false,
                begun: false,
                cold: Vec::new(),
            });
        }
    }

    pub(super) fn demote_store(&mut self) {
        self.store_all_bits();
        let all = self.al.extents();
        let stamp = self.al.stamp();
        let cold = self.al.evict(&all, stamp);
        let pieces = self.log_pieces();
        self.store(pieces, After::Nothing);
        self.head.primary = false;
        if let Some(demoting) = &mut self.change.demoting {
            demoting.cold = cold;
        }
        self.store_head(After::Demoted);
    }

    pub(super) fn demoted(&mut self) {
        let Some(demoting) = self.change.demoting.take() else { return };
        self.tell_cold(&demoting.cold);
        self.primary = false;
        self.forget_primary();
        self.reply(demoting.id, Ok(()));
    }

    /// Clears the state that only a primary needs.
    fn forget_primary(&mut self) {
        self.excluded = false;
        self.fill = None;
        self.abort_checkpoint();
        self.change.back = 0;
        self.change.to_drop = 0;
        self.change.rotate = false;
        self.asked = 0;
    }

    pub(super) fn closing(&self) -> bool {
        self.change.closing.is_some()
    }

    pub(super) fn down(&mut self, id: u64) {
        if self.primary || self.change.busy() {
            self.reply(id, Err(Refusal::Busy));
            return;
        }
        if self.disk == Disk::Diskless {
            // Do not wait for requests that hang in the disk.
            for p in self.others().collect::<Vec<_>>() {
                self.hang_up(p);
            }
            self.reply(id, Ok(()));
            return;
        }
        for p in self.others().collect::<Vec<_>>() {
            if !self.established(p) || self.peers[usize::from(p)].sync != Sync::None {
                self.hang_up(p);
            }
            self.comparisons_lost(p);
        }
        // The others stay connected until `Msg::Leave` tells them what they need not send again.
        // Messages from them are ignored from now on.
        self.change.closing = Some(Closing { id, begun: false });
    }

    pub(super) fn down_store(&mut self) {
        for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
            self.send(p, Msg::Leave);
            self.mark_unsafe(p);
        }
        self.store_all_bits();
        let pieces = self.log_pieces();
        self.store(pieces, After::Nothing);
        self.head.clean = true;
        self.store_head(After::Closed);
    }

    pub(super) fn closed(&mut self) {
        if let Some(closing) = &self.change.closing {
            let id = closing.id;
            for p in self.others().collect::<Vec<_>>() {
                self.hang_up(p);
            }
            self.reply(id, Ok(()));
        }
    }

    pub(super) fn discard(&mut self, id: u64) {
        if self.primary || self.change.busy() {
            self.reply(id, Err(Refusal::Busy));
            return;
        }
        self.change.discard = true;
        for p in self.others().collect::<Vec<_>>() {
            self.hang_up(p);
            self.peers[usize::from(p)].why = None;
        }
        self.reply(id, Ok(()));
    }

    /// Ends every command in progress, because the disk cannot be used any more.
    pub(super) fn abort_commands(&mut self) {
        self.promotion_over(Refusal::Disk);
        let demoting = self.change.demoting.take().map(|d| d.id);
        let closing = self.change.closing.take().map(|c| c.id);
        let rotation = self.change.rotation.take().and_then(|r| r.reply);
        let early = self.change.early.take().map(|(id, _)| id);
        if demoting.is_some() || rotation.is_some() {
            self.primary = false; // the reply to a promotion reports the same
        }
        let begins = std::mem::take(&mut self.change.begins);
        for id in rotation.into_iter().chain(early).chain(begins) {
            self.reply(id, Err(Refusal::Disk));
        }
        // A service must be able to stop even if the disk has failed.
        for id in demoting.into_iter().chain(closing) {
            self.reply(id, Ok(()));
        }
    }
}
