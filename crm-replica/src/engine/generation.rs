//! New generations: how a primary leaves peers behind, and reports those that are back.

use super::peer::Sync;
use super::{After, Engine};
use crate::event::Effect;
use crate::ids::{Generation, ReplicaId, RequestId, RoundId};
use crate::lineage::{Disk, Hello, NEVER};
use crate::wire::Msg;

/// A new generation that is being stored on all replicas that take part in it.
#[derive(Debug)]
pub(super) struct Rotation {
    id: RoundId,
    pub(super) pending: u32,
    behind: u32,
    stage: Spread,
    stored: bool,
    fresh: bool,
    /// A replica that takes part has disconnected. Whether it has stored the generation is not
    /// known.
    pub(super) broken: bool,
    pub(super) reply: Option<RequestId>,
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

impl<D: Clone> Engine<D> {
    /// Returns whether the peer takes part in the current generation.
    pub(super) fn in_lineage(&self, peer: ReplicaId) -> bool {
        self.established(peer)
            && match self.peers[usize::from(peer)].sync {
                Sync::None if self.peers[usize::from(peer)].far.is_some() => self.follows(peer),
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
    pub(super) fn rotate(&mut self, absent: u32, reply: Option<RequestId>) {
        let gone = self.mask_of(|p| self.meets(p)) | self.far_peers();
        ReplicaId::each(gone).for_each(|p| self.hang_up(p));
        self.abort_checkpoint();
        let id = RoundId(self.out.next_id());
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
            let generation = Generation(self.fresh_number());
            self.head.begin_generation(generation);
            behind = self.mask_of(|p| self.head.behind(usize::from(p)) && !self.in_lineage(p));
            behind |= self.config.index.bit() & !self.own_bit();
            pending = self.mask_of(|p| self.in_lineage(p));
            if self.others().any(|p| self.established(p)) && self.head.base == NEVER {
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
        if base == NEVER || self.is_primary() {
            return false;
        }
        let took_part = |p: ReplicaId| !self.head.behind(usize::from(p));
        let older = theirs.current == base || self.head.history.contains(&theirs.current);
        let others = self.others().any(|p| p != theirs.index && took_part(p));
        if !took_part(theirs.index) && older && others {
            // The peer had been left behind before, so it cannot know. Only a replica that took
            // part can tell.
            return false;
        }
        self.head.base = NEVER;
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
                self.head.bitmap[usize::from(p)] = NEVER;
            }
        }
        self.store_head(After::Nothing);
        true
    }

    pub(super) fn rotation_stored(&mut self, id: RoundId) {
        let generation = self.head.current;
        let Some(rotation) = self.change.rotation.as_mut().filter(|r| r.id == id) else { return };
        rotation.stored = true;
        let (pending, behind) = (rotation.pending, rotation.behind);
        for p in self.others().filter(|p| p.is_in(pending)) {
            self.send(p, Msg::NewGen { id, generation, behind });
        }
        self.rotation_check();
    }

    pub(super) fn generation_acked(&mut self, peer: ReplicaId, id: RoundId) {
        if let Some(rotation) = self.change.rotation.as_mut().filter(|r| r.id == id) {
            rotation.pending &= !peer.bit();
            self.rotation_check();
        }
    }

    /// Moves a new generation to its next stage. It takes effect only when all replicas that take
    /// part have stored it, and those that are being resynced know that they need it. This fact is
    /// stored before anything is acknowledged in the generation.
    pub(super) fn rotation_check(&mut self) {
        let targets = self.mask_of(|p| self.established(p) && !self.in_lineage(p));
        let lost = self.lost() != 0;
        let settlers =
            if self.backing.is_remote() { self.mask_of(|p| self.in_lineage(p)) } else { 0 };
        let settlers = settlers & !self.old_builds();
        let Some(rotation) = self.change.rotation.as_mut().filter(|r| r.stored && r.pending == 0)
        else {
            return;
        };
        let id = rotation.id;
        match rotation.stage {
            Spread::Store | Spread::Targets | Spread::Settle if rotation.broken || lost => {
                self.rotation_broken();
            }
            Spread::Store => {
                rotation.stage = Spread::Targets;
                rotation.pending = if rotation.fresh { targets } else { 0 };
                let (told, generation) = (rotation.pending, self.head.current);
                for p in self.others().filter(|p| p.is_in(told)) {
                    self.send(p, Msg::NewGen { id, generation, behind: p.bit() });
                }
                self.rotation_check();
            }
            Spread::Targets => {
                (rotation.stage, rotation.pending) = (Spread::Settle, settlers);
                let (behind, generation) = (rotation.behind, self.head.current);
                for p in self.others().filter(|p| p.is_in(settlers)) {
                    self.send(p, Msg::NewGen { id, generation, behind });
                }
                self.rotation_check();
            }
            Spread::Settle => {
                rotation.stage = Spread::Commit;
                if std::mem::take(&mut self.head.base) == NEVER {
                    self.rotation_done();
                } else {
                    self.store_head(After::Committed(id));
                }
            }
            Spread::Commit => {}
        }
    }

    pub(super) fn rotation_committed(&mut self, id: RoundId) {
        if self.change.rotation.as_ref().is_some_and(|r| r.id == id && r.stage == Spread::Commit) {
            self.rotation_done();
        }
    }

    /// Gives up a new generation because a replica that takes part has disconnected, and may or may
    /// not have stored it. The generation stays unsettled (`base` is kept), and nothing is
    /// acknowledged in it. Another one is made as soon as each replica that takes part is back or
    /// left behind by the in-sync record. If that does not happen here, [`Self::settle_generation`]
    /// decides about the generation when the others connect.
    pub(super) fn rotation_broken(&mut self) {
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
    pub(super) fn back(&mut self, peer: ReplicaId) {
        if self.is_primary() && (self.head.base != NEVER || self.rotation_due()) {
            self.change.back |= peer.bit();
        } else {
            self.forgive(peer.bit());
        }
    }

    /// Stores a new generation of the primary, which continues without `behind`.
    pub(super) fn new_generation(
        &mut self,
        peer: ReplicaId,
        id: RoundId,
        generation: Generation,
        behind: u32,
    ) {
        let conn = self.peers[usize::from(peer)].conn;
        if behind & self.config.index.bit() != 0 || !self.head.consistent {
            if self.peers[usize::from(peer)].sync == (Sync::Target { done: false }) {
                self.head.goal = generation;
            }
            self.store_head(After::GenStored { peer, conn, id });
            return;
        }
        let old = self.head.current;
        if generation == old {
            self.head.base = NEVER;
            return self.store_head(After::GenStored { peer, conn, id });
        }
        // The primary itself is left behind if its disk has failed. Then it will not remember this
        // generation, which stays unsettled here until it is sent a second time.
        if behind & peer.bit() == 0 {
            self.head.base = NEVER;
        } else if self.head.base == NEVER {
            self.head.base = old;
        }
        for q in self.others().filter(|q| q.is_in(behind)) {
            if !self.head.behind(usize::from(q)) {
                self.head.bitmap[usize::from(q)] = old;
            }
        }
        self.head.begin_generation(generation);
        for q in self.others().filter(|q| q.is_in(behind) && *q != peer) {
            self.hang_up(q); // it must not get this generation from here
        }
        self.store_head(After::GenStored { peer, conn, id });
    }

    /// Returns whether this replica reports which peers are in sync. The primary does. Of two
    /// near replicas without a primary, the up-to-date one does.
    pub(super) fn announces(&self) -> bool {
        let alone = self.disk == Disk::UpToDate && self.sees_primary().is_none();
        self.is_primary() || (alone && self.near().count() == 1)
    }

    /// Reports peers that are in sync (again) to the control plane and to the other replicas.
    pub(super) fn announce(&mut self, peers: u32) {
        let news = self.mask_of(|p| p.is_in(peers) && self.in_sync(p));
        let left = self.mask_of(|p| p.is_in(news) && self.head.left(usize::from(p)));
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
        self.out.push(Effect::InSync { peers: all & peers });
        for p in self.others().filter(|p| p.is_in(all)) {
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
        if self.is_primary() {
            for p in self.others().filter(|p| p.is_in(peers)) {
                self.hang_up(p);
                self.head.left |= p.bit().to_le_bytes()[0];
                if !self.head.behind(usize::from(p)) {
                    self.change.to_drop |= p.bit();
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
    pub(super) fn being_dropped(&self, peer: ReplicaId) -> bool {
        peer.is_in(self.change.to_drop) && self.majority()
    }
}
