//! What a replica tells about itself: to its peers, and to the caller.

use super::Engine;
use super::peer::{Stage, Sync};
use super::state::{Quorum, Role};
use crate::activity::EXTENT_BLOCKS;
use crate::bitmap::BLOCK;
use crate::event::{Effect, Failure, Link, PeerView, Resume, View};
use crate::ids::{Generation, MOST_REPLICAS, ReplicaId};
use crate::lineage::{Disk, NEVER};
use crate::progress::Progress;
use crate::wire::Msg;
use std::mem::{Discriminant, discriminant};

/// The part of the state that peers follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Told {
    disk: Disk,
    primary: bool,
    sees_primary: Option<ReplicaId>,
    current: Generation,
}

/// The part of the state of a peer that the caller follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Seen {
    stage: Stage,
    disk: Option<Disk>,
    primary: bool,
    refused: bool,
    sync: Discriminant<Sync>,
}

/// The state as it was last reported, so that only changes are reported.
#[derive(Debug, Default)]
pub(super) struct Reported {
    to_peers: Option<Told>,
    /// A digest of the state at the last [`Effect::Changed`].
    to_caller: Option<[u64; 6]>,
    /// The same for each peer.
    peers: [Option<Seen>; MOST_REPLICAS],
}

impl<D: Clone> Engine<D> {
    /// Sends the changed state to the peers, and reports [`Effect::Changed`].
    pub(super) fn tell(&mut self) {
        let (disk, primary, current) = (self.disk, self.is_primary(), self.head.current);
        let told = Told { disk, primary, sees_primary: self.sees_primary(), current };
        if self.reported.to_peers.replace(told) != Some(told) {
            for p in self.others().filter(|p| self.established(*p)).collect::<Vec<_>>() {
                self.send_state(p);
            }
        }
        let flags = u64::from(primary)
            | u64::from(self.suspended().is_some()) << 1
            | u64::from(self.quorum == Quorum::Failed) << 2
            | u64::from(self.majority()) << 3
            | (disk as u64) << 4;
        let Progress { checkpoint, confirmed, .. } = self.head.progress;
        let own = [current.0, self.head.epoch, flags, checkpoint, confirmed, self.unreadable()];
        let mut changed = self.reported.to_caller.replace(own) != Some(own);
        for (p, reported) in self.peers.iter().zip(&mut self.reported.peers) {
            let (refused, sync) = (p.why.is_some(), discriminant(&p.sync));
            let seen = Seen { stage: p.stage, disk: p.disk, primary: p.primary, refused, sync };
            changed |= reported.replace(seen) != Some(seen);
        }
        if changed {
            self.out.push(Effect::Changed);
        }
    }

    pub(super) fn send_state(&mut self, peer: ReplicaId) {
        let msg = Msg::State {
            disk: self.disk,
            primary: self.is_primary(),
            sees_primary: self.sees_primary(),
            current: self.head.current,
        };
        self.send(peer, msg);
    }

    /// Returns the peers that writes wait for, and the peers that are in sync. A controller that
    /// has just started needs both. Zero when not primary.
    #[must_use]
    pub fn questions(&self) -> (u32, u32) {
        let said = |p: ReplicaId| self.in_sync(p) && !self.head.left(usize::from(p));
        let in_sync = if self.is_primary() { self.mask_of(said) } else { 0 };
        (self.asked & self.lost(), in_sync)
    }

    /// Returns the epoch of the newest in-sync record under which this replica continued without
    /// others. Only the control plane of this node sets it, because a permission for a peer says
    /// nothing about this replica.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.head.epoch
    }

    /// Returns the state of the disk here.
    #[must_use]
    pub fn disk(&self) -> Disk {
        self.disk
    }

    /// Returns why the disk here is not used any more: it failed, or the metadata cannot be stored.
    #[must_use]
    pub fn failure(&self) -> Option<Failure> {
        self.backing.failure()
    }

    /// Returns whether a difference between the disk here and that of a peer would be found in this
    /// block: the peer may lack something there, or the extent is hot.
    #[must_use]
    pub fn suspects(&self, peer: ReplicaId, block: u64) -> bool {
        let Some(p) = self.peers.get(usize::from(peer)) else { return true };
        p.bits.get(block)
            || self.head.full[usize::from(peer)]
            || self.al.is_hot(block / EXTENT_BLOCKS)
            || block >= self.head.progress.filled / BLOCK
            || p.may_lose(block)
    }

    /// Returns the identity of the data disk. Each disk that this replica starts on gets a new one.
    #[must_use]
    pub fn disk_id(&self) -> u64 {
        self.backing.new_disk().unwrap_or(self.head.disk)
    }

    /// Returns whether the replica has never held data, or lost it with its disk or its metadata.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.head.current == NEVER || self.head.lost || self.backing.is_leaving()
    }

    /// Returns the number of blocks that the disk here cannot read and no peer could supply.
    #[must_use]
    pub fn unreadable(&self) -> u64 {
        self.unreadable.count()
    }

    /// Returns the numbers of these blocks, ascending.
    pub fn lost_blocks(&self) -> impl Iterator<Item = u64> {
        self.unreadable.blocks()
    }

    /// Returns what this replica knows about checkpoints.
    #[must_use]
    pub fn progress(&self) -> &Progress {
        &self.head.progress
    }

    /// Returns the last checkpoint that this replica has stored.
    #[must_use]
    pub fn checkpoint(&self) -> u64 {
        self.head.progress.checkpoint
    }

    /// Returns the last checkpoint that all replicas in sync are known to have stored.
    #[must_use]
    pub fn confirmed_checkpoint(&self) -> u64 {
        self.head.progress.confirmed
    }

    /// Returns how many bytes that a resize has added are not equal on all replicas yet.
    #[must_use]
    pub fn unfilled(&self) -> u64 {
        self.config.size - self.head.progress.filled
    }

    /// Returns whether the disk of a connected peer gains something from a discard.
    #[must_use]
    pub fn peer_discards(&self) -> bool {
        self.others().any(|p| self.established(p) && self.peers[usize::from(p)].features.discards)
    }

    /// Returns the number of bitmap pages that were missing or damaged when the volume was
    /// attached. They count as full.
    #[must_use]
    pub fn damaged_pages(&self) -> usize {
        self.damaged
    }

    /// Returns whether a resync with the peer is in progress.
    #[must_use]
    pub fn syncs(&self, peer: ReplicaId) -> bool {
        self.peers.get(usize::from(peer)).is_some_and(|p| p.sync != Sync::None)
    }

    /// Returns whether this replica is primary.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.role != Role::Secondary
    }

    /// Returns the state that the next process needs if it starts in the same boot of the machine.
    #[must_use]
    pub fn resume(&self) -> Resume {
        Resume { primary: self.is_primary(), up_to_date: self.disk == Disk::UpToDate }
    }

    /// Returns the state to show to people and programs.
    #[must_use]
    pub fn view(&self) -> View {
        let all_known = self.near().all(|p| self.established(p));
        let score = match (self.is_primary(), self.disk) {
            // It cannot write, and the other replicas may be a majority that can.
            (true, _) if self.quorum == Quorum::Failed => None,
            (false, _) if !self.majority() => None,
            // The service runs better on a node that has the data.
            (true, Disk::Diskless) if self.backing.is_remote() => Some(5),
            // All requests fail until it is demoted. Only then can its disk be attached again.
            (true, Disk::Diskless) => None,
            (true, _) => Some(10_000),
            (false, Disk::UpToDate) => Some(if all_known { 10_000 } else { 1000 }),
            (false, Disk::Diskless | Disk::Inconsistent | Disk::Outdated | Disk::Consistent) => {
                None
            }
        };
        View {
            primary: self.is_primary(),
            disk: self.disk,
            suspended: self.suspended().map(str::to_owned),
            current: self.head.current,
            epoch: self.head.epoch,
            score,
            peers: self.others().map(|p| self.peer_view(p)).collect(),
        }
    }

    fn peer_view(&self, peer: ReplicaId) -> PeerView {
        let p = &self.peers[usize::from(peer)];
        let link = match (p.stage, p.sync) {
            (Stage::Established, Sync::None) => Link::Connected,
            (Stage::Established, Sync::Starting | Sync::Source { .. }) => Link::SyncSource,
            (Stage::Established, Sync::Target { .. }) => Link::SyncTarget,
            (Stage::Down | Stage::Hello | Stage::Bits | Stage::Ready, _)
                if p.why.is_some_and(|why| !why.passes()) =>
            {
                Link::StandAlone
            }
            (Stage::Down | Stage::Hello | Stage::Bits | Stage::Ready, _) => Link::Connecting,
        };
        PeerView {
            index: peer,
            link,
            primary: p.primary && p.stage == Stage::Established,
            disk: p.disk.filter(|_| p.stage == Stage::Established),
            out_of_sync: p.bits.count(),
            written_alone: self.head.written_alone[usize::from(peer)].min(p.bits.count()),
            promoted_again: peer.is_in(self.head.promoted_again),
            resynced: p.resynced,
            lag: self.lag_of(peer),
            why: p.why.map(|w| w.to_string()),
        }
    }
}
