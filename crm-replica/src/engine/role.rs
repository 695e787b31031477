//! The commands in progress, and what continues or ends them.

use super::demotion::{Closing, Demoting};
use super::generation::Rotation;
use super::promotion::Promoting;
use super::state::Role;
use super::{After, Engine, Stage, Sync};
use crate::event::{Effect, Refusal};
use crate::ids::{ReplicaId, RequestId};
use crate::lineage::{Direction, Verdict};

/// Commands and changes of the generation in progress.
#[derive(Debug, Default)]
pub(super) struct Change {
    pub(super) rotation: Option<Rotation>,
    pub(super) promoting: Option<Promoting>,
    /// The peer that has this replica's permission to become primary.
    pub(super) granted: Option<ReplicaId>,
    pub(super) demoting: Option<Demoting>,
    pub(super) closing: Option<Closing>,
    /// The peers in whose favour the operator has discarded the changes of this replica. That never
    /// includes later writes.
    pub(super) discard: u32,
    pub(super) to_drop: u32,
    pub(super) rotate: bool,
    /// Peers that reconnected before the new generation was settled. Writes that waited for them
    /// are acknowledged only after that.
    pub(super) back: u32,
    /// Number of announcements that wait until it is stored that the in-sync record may name the
    /// peers.
    pub(super) naming: u32,
    /// A promotion that was requested while attaching: its id and the lost peers.
    pub(super) early: Option<(RequestId, u32)>,
    /// Ids of the `Event::Begin` commands that came while attaching.
    pub(super) begins: Vec<RequestId>,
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
    pub(super) fn reply(&mut self, id: RequestId, result: Result<(), Refusal>) {
        self.out.push(Effect::Reply { id, result });
    }

    pub(super) fn role_peer_down(&mut self, peer: ReplicaId) {
        self.change.granted = self.change.granted.filter(|g| *g != peer);
        if let Some(promoting) = &mut self.change.promoting
            && (peer.is_in(promoting.pending) || !peer.is_in(promoting.lost))
        {
            if promoting.lost & peer.bit() != 0 {
                promoting.pending &= !peer.bit();
                self.promotion_check();
            } else {
                self.promotion_over(Refusal::PeerUnknown);
            }
        }
        self.change.back &= !peer.bit();
        if let Some(rotation) = self.change.rotation.as_mut().filter(|r| peer.is_in(r.pending)) {
            rotation.pending &= !peer.bit();
            rotation.broken = true;
            self.rotation_check();
        }
    }

    /// Continues the commands whose conditions are met.
    pub(super) fn advance_commands(&mut self) {
        // There was nothing to discard, or the data is in use again.
        if self.change.discard != 0
            && (self.is_primary()
                || self.sees_primary().is_some_and(|p| self.same_data(p))
                || self.others().all(|p| self.same_data(p)))
        {
            self.change.discard = 0;
        }
        self.promotion_check();
        if self.rotation_due()
            && self.serves()
            && self.role != Role::Excluded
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
        if self.change.is_demoting() && !self.app_busy() && self.change.rotation.is_none() {
            self.advance_demotion();
        }
        if self.change.closing.as_ref().is_some_and(|c| !c.begun) && !self.disk_busy() {
            if let Some(closing) = &mut self.change.closing {
                closing.begun = true;
            }
            self.disk_flush(After::DownFlush);
        }
    }

    pub(super) fn discard(&mut self, id: RequestId) {
        let is_refused = |p: &ReplicaId| self.peers[usize::from(*p)].why.is_some();
        // The other side may have been discarded just before. Each would then wait for the other.
        let is_source = !self.others().any(|p| is_refused(&p))
            && self.peers.iter().filter(|p| p.stage != Stage::Down).any(|p| {
                matches!(p.verdict, Some(Verdict::Differ(Direction::Source, _)))
                    || matches!(p.sync, Sync::Starting | Sync::Source { .. })
            });
        if self.is_primary() || self.change.busy() || is_source {
            self.reply(id, Err(Refusal::Busy));
            return;
        }
        // A replica that was no party to the split brain may be older than both sides.
        let winners =
            self.others().filter(is_refused).fold(self.change.discard, |all, p| all | p.bit());
        self.change.discard = if winners == 0 { u32::MAX } else { winners };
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
            self.role = Role::Secondary; // the reply to a promotion reports the same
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
