//! Remembers which disks may have writes that their volume lacks: the sides of a split brain,
//! replicas that need no quorum and are apart from the others, and those that a forced takeover has
//! left out. No report says so once such a replica has stopped or left. The note ends when the
//! replica is a good copy again.

use super::replica_reports::report;
use super::state::State;
use crate::cib::{Cib, Replica, Volume, pool_of};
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
        // A good copy may be the only one with a block that the others have yet to get back.
        let is_whole = !self.has_lost_blocks(name);
        let needs_no_quorum = cib.properties.get("no-quorum-policy") == Some("ignore");
        for own @ Replica { node, disk } in &volume.replicas {
            let is_away = !self.is_present(node);
            let Some(known) = self.replicas.get(name) else { return };
            let is_noted = self.own_writes.contains(own);
            let is_ahead = self.storage.disk(node, disk).is_some_and(|record| record.ahead);
            let has_started = known.disks.contains_key(node);
            // Without a quorum, the log may never have seen that the node was away.
            let is_apart = is_away || !good.contains(node) || !self.is_in_order(node, disk);
            let can_write = !volume.far.contains(node) && !known.empty.contains(node);
            let is_alone = needs_no_quorum && is_apart && can_write;
            if has_started && (split.contains(node) || is_alone) {
                self.set_own_writes(own, true);
            } else if (is_noted || is_ahead)
                && is_whole
                && !is_away
                && !known.given_up.contains(node)
                && self.has_good_copy(volume, own)
            {
                self.set_own_writes(own, false);
            }
        }
        let open = self.uncompared(volume).map(|own| own.node.clone()).collect();
        if let Some(known) = self.replicas.get_mut(name) {
            known.uncompared = open;
        }
    }

    /// Returns the replicas that a merge has brought back, and that have neither caught up nor
    /// shown a split brain since. Each may have the newest data, whatever the record says.
    pub fn uncompared<'a>(&'a self, volume: &'a Volume) -> impl Iterator<Item = &'a Replica> {
        let noted = self.replicas.get(&volume.name).map(|known| &known.uncompared);
        volume.replicas.iter().filter(move |own| {
            noted.is_some_and(|nodes| nodes.contains(&own.node))
                && self.own_writes.contains(own)
                && !self.up_to_date(&volume.name).contains(&own.node)
                && !self.split_sides(volume).contains(&own.node)
        })
    }

    /// Notes the replicas of the nodes that a forced takeover left out, also of deleted volumes.
    pub(super) fn doubt_absent_replicas(&mut self, online: &BTreeSet<String>) {
        let is_absent = |own: &&Replica| !online.contains(&own.node);
        let mut all = Vec::new();
        for old in &mut self.retired {
            old.was_split |= old.volume.replicas.iter().any(|own| is_absent(&own));
            all.extend(old.volume.replicas.iter().filter(is_absent).cloned());
        }
        all.extend(self.cib.volumes.iter().flat_map(|it| &it.replicas).filter(is_absent).cloned());
        all.iter().for_each(|own| self.set_own_writes(own, true));
    }

    /// Notes the replicas of a volume on these nodes.
    pub(super) fn doubt_replicas(&mut self, name: &str, nodes: &BTreeSet<String>) {
        let cib = Arc::clone(&self.cib);
        let all = cib.volume(name).filter(|_| self.has_ids()).into_iter();
        for own in all.flat_map(|volume| &volume.replicas).filter(|own| nodes.contains(&own.node)) {
            self.set_own_writes(own, true);
        }
    }

    pub(super) fn set_own_writes(&mut self, own: &Replica, has: bool) {
        self.own_writes.retain(|other| other != own);
        self.own_writes.extend(has.then(|| own.clone()));
        let Replica { node, disk } = own;
        if self.storage.disk(node, disk).is_some_and(|it| it.ahead != has)
            && let Some(record) = Arc::make_mut(&mut self.storage).disk_mut(node, disk)
        {
            record.ahead = has;
        }
    }

    /// Follows a configuration that is about to replace the present one. A pool keeps such a disk
    /// when it leaves its volume. One outside the pools may come back under any path, and in any
    /// volume. So its node overwrites only blank disks, unless a person says otherwise.
    pub(super) fn follow_own_writes(&mut self, cib: &Cib) {
        let is_used = |own: &Replica| cib.volumes.iter().any(|it| it.replicas.contains(own));
        let is_plain = |own: &Replica| pool_of(&cib.pools, &own.node, &own.disk).is_none();
        self.own_writes.retain(|own| is_used(own) || is_plain(own));
        for volume in &cib.volumes {
            let old = self.cib.volume(&volume.name);
            let joins = |new: &&Replica| old.is_none_or(|old| !old.replicas.contains(new));
            let is_at_risk = |new: &&Replica| {
                let mut noted = self.own_writes.iter().filter(|own| own.node == new.node);
                is_plain(new) && noted.any(is_plain)
            };
            let nodes = volume.replicas.iter().filter(joins).filter(is_at_risk);
            if let Some(known) = self.replicas.get_mut(&volume.name) {
                known.unseen.extend(nodes.map(|new| new.node.clone()));
            }
        }
    }

    /// Returns whether a replica of a volume may have writes that another one lacks.
    pub(super) fn has_own_writes(&self, volume: &Volume) -> bool {
        volume.replicas.iter().any(|own| self.own_writes.contains(own))
    }
}
