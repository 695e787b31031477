//! Promotion, and the decisions about which replica holds the data of the volume.

use super::handshake::run_lists;
use super::peer::{Stage, Sync};
use super::state::Role;
use super::{After, Engine};
use crate::activity::EXTENT_BLOCKS;
use crate::event::Refusal;
use crate::ids::{Generation, ReplicaId, RequestId, RoundId};
use crate::lineage::{Disk, NEVER, Verdict};
use crate::meta::{self};
use crate::progress::Progress;
use crate::wire::Msg;
use std::collections::{BTreeMap, BTreeSet};

/// The answer to a promotion lists at most this many marked extents.
const MOST_LISTED: usize = 1 << 16;

#[derive(Debug)]
pub(super) struct Promoting {
    pub(super) id: RequestId,
    pub(super) ask: RoundId,
    pub(super) lost: u32,
    pub(super) pending: u32,
    /// For every peer that has agreed: the extents in which it may differ from this replica.
    pub(super) hot: BTreeMap<ReplicaId, Vec<u32>>,
}

impl<D: Clone> Engine<D> {
    pub(super) fn promote(&mut self, id: RequestId, lost: u32) {
        if !self.attached && self.disk != Disk::Diskless && self.change.early.is_none() {
            self.change.early = Some((id, lost));
            return;
        }
        // A far replica is not asked: it may be slow, and it cannot be primary.
        let far = self.far_peers() | (lost & u32::from(self.config.far));
        let (absent, lost) = (self.mask_of(|p| !self.established(p) || p.is_in(far)), lost | far);
        let refusal = if self.is_primary() {
            let settled = self.change.rotation.as_ref().is_none_or(|r| r.reply.is_none())
                && self.change.demoting.is_none();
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
        for p in self.others().filter(|p| p.is_in(absent)) {
            self.hang_up(p);
        }
        if self.disk == Disk::Consistent {
            self.become_up_to_date();
        }
        let ask = RoundId(self.out.next_id());
        let pending = self.mask_of(|p| self.established(p));
        self.change.promoting = Some(Promoting { id, ask, lost, pending, hot: BTreeMap::new() });
        for p in self.others().filter(|p| p.is_in(pending)) {
            self.send(p, Msg::PromoteAsk { id: ask });
        }
        self.promotion_check();
    }

    /// Returns whether a promotion may turn `Consistent` into `UpToDate`: this replica is
    /// consistent, and no other one can have newer data. The control plane has left the absent ones
    /// behind, and it promotes only a replica that its in-sync record names (ADR-0004). Each
    /// connected one has the same data, is being resynced from here, has none, or was restored.
    fn vouched(&self, absent: u32, lost: u32) -> bool {
        let outdated = |p: ReplicaId| self.peers[usize::from(p)].disk <= Some(Disk::Outdated);
        let restored = |p: ReplicaId| self.has_forgotten(p) && outdated(p);
        let silent = self.mask_of(|p| p.is_in(absent) || self.has_nothing(p) || restored(p));
        let served = |p: ReplicaId| matches!(self.peers[usize::from(p)].sync, Sync::Source { .. });
        let alike = |p: ReplicaId| p.is_in(silent) || self.same_data(p) || served(p);
        let alike = self.others().all(alike);
        self.disk == Disk::Consistent && silent != 0 && absent & !lost == 0 && alike
    }

    /// Returns whether the peer is connected and was found to hold the same data.
    pub(super) fn same_data(&self, peer: ReplicaId) -> bool {
        let p = &self.peers[usize::from(peer)];
        self.established(peer)
            && matches!(p.verdict, Some(Verdict::Equal(_)))
            && p.sync == Sync::None
    }

    /// Returns whether the peer is connected and holds no data.
    fn has_nothing(&self, peer: ReplicaId) -> bool {
        let theirs = self.peers[usize::from(peer)].theirs.as_ref();
        self.established(peer) && theirs.is_some_and(|t| t.current == NEVER)
    }

    /// Declares which replica holds the first data, if the control plane does not record that. This
    /// happens once all replicas are connected and none has ever held data. The first replica is
    /// chosen, or all of them with `assume_clean`.
    pub(super) fn begin_together(&mut self) {
        let new =
            self.head.current == NEVER && self.head.goal == NEVER && self.disk != Disk::Diskless;
        if !new || self.config.recorded || !self.attached || self.sees_primary().is_some() {
            return;
        }
        let may = self.config.assume_clean || self.config.index == ReplicaId(0);
        if may && self.others().all(|p| self.has_nothing(p)) {
            self.hold_data();
        }
    }

    /// Handles the message that the control plane has recorded this replica as the one that holds
    /// the data of the volume. That is the first data, or the newest data, because no other replica
    /// in the record can have gone on without this one.
    pub(super) fn begin_data(&mut self, id: RequestId) {
        if !self.attached && self.disk != Disk::Diskless {
            self.change.begins.push(id);
            return;
        }
        let result = if self.disk == Disk::Diskless {
            Err(Refusal::Disk)
        } else if self.change.busy() {
            Err(Refusal::Busy)
        } else {
            // The loser of a split brain has no generation either, and the record may still name
            // it. Its half of a copy must not overwrite the winner.
            if self.head.current == NEVER && self.head.goal == NEVER {
                self.hold_data();
            } else if self.disk == Disk::Consistent && self.sees_primary().is_none() {
                self.become_up_to_date();
                // The others can be resynced from here now.
                self.others().for_each(|p| self.hang_up(p));
            }
            for p in self.others() {
                self.note_split(p, false);
                let peer = &mut self.peers[usize::from(p)];
                let sent = peer.mine.as_ref().and_then(|mine| mine.trail.as_ref());
                let waits = sent.is_some_and(|trail| trail.in_doubt)
                    && (peer.verdict == Some(Verdict::Wait) || peer.stage == Stage::Hello);
                if std::mem::take(&mut peer.lost_as_primary) || waits {
                    self.hang_up(p);
                }
            }
            Ok(())
        };
        self.reply(id, result);
    }

    /// Declares the data here to be the data of the volume, because the operator has decided so,
    /// whatever it lacks. The other replicas have to start without data: their generations have
    /// nothing in common with the new one.
    pub(super) fn trust(&mut self, id: RequestId) {
        let refusal = if self.disk == Disk::Diskless {
            Refusal::Disk
        } else if self.is_primary()
            || !self.attached
            || self.change.busy()
            || self.has_remote_writes()
        {
            Refusal::Busy
        } else {
            self.config.far &= !(1 << self.config.index.0);
            self.set_far(false);
            self.head.history.clear();
            self.peers.iter_mut().for_each(|p| p.lost_as_primary = false);
            self.head.split = 0;
            self.head.current = Generation(self.fresh_number());
            self.head.consistent = true;
            self.head.copies.fill(0);
            let checkpoint = self.head.progress.checkpoint.max(self.config.first_checkpoint);
            self.head.progress = Progress { checkpoint, ..Progress::new(self.config.size) };
            (self.head.sync_from, self.head.goal, self.head.base) = (meta::NOBODY, NEVER, NEVER);
            for p in self.others().collect::<Vec<_>>() {
                self.head.bitmap[usize::from(p)] = NEVER;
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
        self.head.current = self.config.first_generation;
        let progress = &mut self.head.progress;
        progress.checkpoint = progress.checkpoint.max(self.config.first_checkpoint);
        // So a disk from before the deletion lacks writes, even if the log loses that number.
        progress.confirmed = progress.confirmed.max(self.config.first_checkpoint);
        self.head.consistent = true;
        self.head.sync_from = meta::NOBODY;
        self.head.goal = NEVER;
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

    pub(super) fn promote_asked(&mut self, peer: ReplicaId, id: RoundId) {
        let rival = self.change.promoting.is_some();
        if rival && peer < self.config.index {
            self.promotion_over(Refusal::PeerPrimary);
        }
        let free = self.change.granted.is_none_or(|g| g == peer);
        let ok = !self.is_primary()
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
    fn may_differ(&mut self, peer: ReplicaId) -> Vec<u32> {
        let mut extents: BTreeSet<u32> = self.al.suspect_extents(peer).into_iter().collect();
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

    pub(super) fn promote_answered(
        &mut self,
        peer: ReplicaId,
        ask: RoundId,
        ok: bool,
        hot: Vec<u32>,
    ) {
        let Some(promoting) = self.change.promoting.as_mut().filter(|p| p.ask == ask) else {
            return;
        };
        if !ok {
            self.promotion_over(Refusal::PeerPrimary);
            return;
        }
        promoting.pending &= !peer.bit();
        promoting.hot.insert(peer, hot);
        self.promotion_check();
    }

    pub(super) fn promotion_over(&mut self, why: Refusal) {
        if let Some(promoting) = self.change.promoting.take() {
            for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
                self.send(p, Msg::PromoteDone { ok: false });
            }
            self.reply(promoting.id, Err(why));
        }
    }

    /// Becomes primary once all peers have agreed and no write of an earlier primary is on its way
    /// to the disk. The promotion is confirmed when it is stored.
    pub(super) fn promotion_check(&mut self) {
        if self.change.promoting.is_none() || self.has_remote_writes() {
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
            for extent in theirs.into_iter().chain(self.al.suspect_extents(p)) {
                self.mark_extent(p, extent);
            }
        }
        self.al.noted();
        self.role = Role::Primary;
        self.end_hold_of_secondary();
        self.peers.iter_mut().for_each(|p| p.lost_as_primary = false);
        self.head.primary = true;
        let left_before = self.mask_of(|p| self.head.bitmap[usize::from(p)] != NEVER);
        self.head.promoted_again |= left_before.to_le_bytes()[0];
        // The disk of a replica that was removed may still be in this generation.
        let removed = u32::from(self.head.left & self.config.free);
        self.head.left = self.mask_of(|p| p.is_in(promoting.lost)).to_le_bytes()[0];
        self.grace_until = 0;
        self.checkpoints.want(self.now);
        for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
            self.tell_lacks(p);
        }
        // A replica that another secondary is resyncing at this moment would end in the same
        // generation without what is written here.
        let without = self.mask_of(|p| !self.in_lineage(p));
        self.rotate(without | removed, Some(promoting.id));
    }

    pub(super) fn promoted(&mut self, id: RequestId) {
        for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
            self.send_state(p);
            self.send(p, Msg::PromoteDone { ok: true });
        }
        self.reply(id, Ok(()));
    }
}
