//! The replicas on this node, as its data plane last reported them.
//!
//! Only a report changes anything here. Reports are newer than the log, and than the status of the
//! peers, which comes through the log.

use crate::event::VolumeSeen;
use crate::local_node::LocalNode;
use crm_core::cib::Role;
use crm_core::status::NodeStatus;
use std::collections::BTreeMap;

/// The data disk of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Disk {
    pub(super) id: String,
    pub(super) path: Option<String>,
    /// The replica holds no data.
    pub(super) empty: bool,
    pub(super) replaced: bool,
    pub(super) owner: Option<u64>,
}

/// The last report on each volume.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    reports: BTreeMap<String, VolumeSeen>,
}

impl Replicas {
    pub(super) fn seen(&mut self, seen: &VolumeSeen) {
        self.reports.insert(seen.name.clone(), seen.clone());
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.reports.retain(|name, _| is_kept(name));
    }

    pub(super) fn report(&self, volume: &str) -> Option<&VolumeSeen> {
        self.reports.get(volume)
    }

    pub(super) fn is_primary(&self, volume: &str) -> bool {
        self.reports.get(volume).is_some_and(|seen| seen.primary)
    }

    /// Returns the volumes that are primary here.
    pub(super) fn primaries(&self) -> impl Iterator<Item = &String> {
        self.reports.keys().filter(|volume| self.is_primary(volume))
    }

    /// Checks whether the replica is complete, but not known to be the newest while peers are
    /// missing.
    pub(super) fn is_undecided(&self, volume: &str) -> bool {
        self.reports.get(volume).is_some_and(|seen| seen.up && seen.undecided)
    }

    /// Returns the reports on all such replicas.
    pub(super) fn undecided(&self) -> impl Iterator<Item = &VolumeSeen> {
        self.reports.values().filter(|seen| self.is_undecided(&seen.name))
    }

    /// Returns the disk of a replica that is up.
    pub(super) fn disk(&self, volume: &str) -> Option<Disk> {
        let seen = self.reports.get(volume).filter(|seen| seen.up)?;
        Some(Disk {
            id: seen.disk.clone()?,
            path: seen.path.clone(),
            empty: seen.empty,
            replaced: seen.replaced,
            owner: seen.owner,
        })
    }

    /// Returns the disks of all replicas that are up, by volume.
    pub(super) fn disks(&self) -> Vec<(String, Disk)> {
        self.reports
            .keys()
            .filter_map(|volume| Some((volume.clone(), self.disk(volume)?)))
            .collect()
    }

    /// Checks whether a connected peer has no usable data, and nothing shows that it is being
    /// filled.
    pub(super) fn has_peer_to_fill(&self, volume: &str) -> bool {
        self.reports.get(volume).is_some_and(|seen| seen.idle && !seen.without_data.is_empty())
    }

    /// Checks whether this peer is connected and has usable data.
    pub(super) fn sees_data_of(&self, volume: &str, node: &str) -> bool {
        let seen = self.reports.get(volume);
        seen.is_some_and(|seen| !seen.away.contains(node) && !seen.without_data.contains(node))
    }

    pub(super) fn needs_resync(&self, volume: &str) -> bool {
        self.reports.get(volume).is_some_and(|seen| seen.needs_resync)
    }

    /// Checks whether the data plane is disconnected from this peer, because its replica was
    /// stopped or its link is cut. Such a peer has to be removed from the record before a
    /// promotion.
    pub(super) fn is_away(&self, volume: &str, node: &str) -> bool {
        self.reports.get(volume).is_some_and(|seen| seen.away.contains(node))
    }

    /// Checks whether the replica here is one of three or more near ones, and reaches no majority.
    pub(super) fn is_outnumbered(&self, me: &LocalNode, volume: &str) -> bool {
        let Some(definition) = me.volume(volume) else { return false };
        let all = definition.near().count();
        let connected = definition.near().filter(|r| !self.is_away(volume, &r.node));
        all > 2 && connected.count() * 2 <= all
    }

    /// Checks that the log has recorded no other disk than the one that the replica is on.
    pub(super) fn is_on_recorded_disk(&self, me: &LocalNode, volume: &str) -> bool {
        let seen = self.reports.get(volume).filter(|seen| seen.up);
        let both = recorded_disk(me, volume).zip(seen.and_then(|seen| seen.disk.as_ref()));
        both.is_none_or(|(recorded, here)| recorded == here)
    }

    /// Checks whether the disk of the replica here has failed, or was replaced by a blank one, and
    /// the log has not recorded that yet.
    pub(super) fn failed_disk_not_recorded(&self, me: &LocalNode, volume: &str) -> bool {
        self.disk(volume)
            .is_some_and(|disk| disk.empty && Some(&disk.id) != recorded_disk(me, volume))
    }

    /// Checks whether the primary here works with the disks of its peers: its own disk has failed,
    /// the log has recorded that, and no other node has taken over.
    pub(super) fn works_remotely(&self, me: &LocalNode, volume: &str) -> bool {
        let failed = |disk: Disk| disk.empty && Some(&disk.id) == recorded_disk(me, volume);
        self.is_primary(volume)
            && self.disk(volume).is_some_and(failed)
            && logged_primary(me, volume).is_none()
            // Another replica can serve the users of a lease at once.
            && !me.has_leases(volume)
    }
}

/// Returns the disk that the log has recorded for the replica here.
pub(super) fn recorded_disk<'a>(me: &'a LocalNode, volume: &str) -> Option<&'a String> {
    me.state().replicas.get(volume)?.disks.get(me.name())
}

/// Returns another node on which the volume is promoted, according to the log.
pub(super) fn logged_primary(me: &LocalNode, volume: &str) -> Option<String> {
    let managers = me.managers(volume);
    let promoted = |status: &NodeStatus| {
        let role = |id: &String| status.resources.get(id).and_then(|history| history.role);
        managers.iter().any(|id| role(id) == Some(Role::Promoted))
    };
    let mut nodes = me.state().status.nodes.iter();
    nodes.find(|(n, s)| **n != *me.name() && promoted(s)).map(|(n, _)| n.clone())
}

/// Returns the first generation of a volume, by which the log tells it from an earlier one.
pub(super) fn day0(me: &LocalNode, volume: &str) -> u64 {
    me.volume(volume).map_or(0, |volume| volume.day0)
}
