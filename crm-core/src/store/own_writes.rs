//! Remembers which disks may have writes that their volume lacks: the sides of a split brain,
//! replicas that need no quorum and are apart from the others, and those that a forced takeover has
//! left out. No report says so once such a replica has stopped or left. The note ends when the
//! replica is a good copy again.

use super::replica_reports::report;
use super::state::State;
use crate::cib::{Replica, Volume};
use std::collections::BTreeSet;
use std::sync::Arc;

impl State {
    /// Returns the nodes that report a split brain of a volume, and those that they name.
    fn split_sides(&self, volume: &Volume) -> BTreeSet<String> {
        let mut sides = BTreeSet::new();
        for Replica { node, .. } in &volume.replicas {
            let peers = report(self, &volume.name, node).into_iter().flat_map(|it| it.split_brain);
            sides.extend(peers.flat_map(|peer| [peer, node.clone()]));
        }
        sides
    }

    /// Brings the notes about the replicas of a volume up to date.
    pub(super) fn note_own_writes(&mut self, name: &str) {
        let cib = Arc::clone(&self.cib);
        let Some(volume) = cib.volume(name).filter(|_| self.has_ids()) else { return };
        let split = self.split_sides(volume);
        let good = self.up_to_date(name);
        let needs_no_quorum = cib.properties.get("no-quorum-policy") == Some("ignore");
        for own @ Replica { node, disk } in &volume.replicas {
            let is_away = self.status.nodes.get(node).is_none_or(|it| it.session == 0);
            let Some(known) = self.replicas.get(name) else { return };
            let is_noted = known.own_writes.contains(own);
            let is_ahead = self.storage.disk(node, disk).is_some_and(|record| record.ahead);
            let has_started = known.disks.contains_key(node);
            // Without a quorum, the log may never have seen that the node was away.
            let is_apart = is_away || !good.contains(node) || !self.is_in_order(node, disk);
            let can_write = !volume.far.contains(node) && !known.empty.contains(node);
            let is_alone = needs_no_quorum && is_apart && can_write;
            if has_started && (split.contains(node) || is_alone) {
                self.set_own_writes(name, own, true);
            } else if (is_noted || is_ahead)
                && !is_away
                && !known.given_up.contains(node)
                && self.has_good_copy(volume, own)
            {
                self.set_own_writes(name, own, false);
            }
        }
    }

    /// Notes the replicas of the nodes that a forced takeover has left out.
    pub(super) fn doubt_absent_replicas(&mut self, online: &BTreeSet<String>) {
        for volume in &Arc::clone(&self.cib).volumes {
            for own in volume.replicas.iter().filter(|own| !online.contains(&own.node)) {
                self.set_own_writes(&volume.name, own, true);
            }
        }
    }

    pub(super) fn set_own_writes(&mut self, name: &str, own: &Replica, has: bool) {
        if let Some(known) = self.replicas.get_mut(name) {
            known.own_writes.retain(|other| other != own);
            known.own_writes.extend(has.then(|| own.clone()));
        }
        let Replica { node, disk } = own;
        if self.storage.disk(node, disk).is_some_and(|it| it.ahead != has)
            && let Some(record) = Arc::make_mut(&mut self.storage).disk_mut(node, disk)
        {
            record.ahead = has;
        }
    }

    /// Follows a change of the replicas. A pool keeps such a disk that leaves. One outside the
    /// pools is remembered, so that it is not overwritten if it joins again.
    pub(super) fn follow_own_writes(&mut self, old: &Volume, new: &Volume) {
        let Some(known) = self.replicas.get_mut(&new.name) else { return };
        let is_plain = |own: &Replica| self.storage.disk(&own.node, &own.disk).is_none();
        known.own_writes.retain(|own| new.replicas.contains(own) || is_plain(own));
        let joins = |own: &&Replica| new.replicas.contains(own) && !old.replicas.contains(own);
        known.unseen.extend(known.own_writes.iter().filter(joins).map(|own| own.node.clone()));
    }

    /// Returns whether a replica of a volume may have writes that another one lacks.
    pub(super) fn has_own_writes(&self, volume: &Volume) -> bool {
        let known = self.replicas.get(&volume.name);
        known.is_some_and(|known| volume.replicas.iter().any(|own| known.own_writes.contains(own)))
    }
}
