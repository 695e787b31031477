//! Says which replicas of a volume could serve it together.

use crate::status::replicas;
use crm_core::cib::Volume;
use crm_core::report::findings::is_blockd_silent;
use crm_core::report::{DiskState, ReplicaReport, StatusReply};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Why a replica cannot stand in for another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// Its node is offline.
    Offline,
    /// Its copy is not up to date.
    Behind,
    /// It does not reach the other replicas.
    Unconnected,
}

/// What is known about the near replicas of one volume.
pub(super) struct Replicas<'s> {
    status: &'s StatusReply,
    count: usize,
    reports: BTreeMap<&'s str, ReplicaReport>,
    /// Those that have every write by the record, and are not in the middle of a resync.
    good: BTreeSet<String>,
}

impl<'s> Replicas<'s> {
    pub(super) fn of(status: &'s StatusReply, volume: &'s Volume) -> Self {
        let report = |node: &'s str| Some((node, replicas::of(status, &volume.name, node)?));
        let reports =
            BTreeMap::from_iter(volume.near().filter_map(|replica| report(&replica.node)));
        let mut good = status.state.up_to_date(&volume.name);
        // The resync after a crash does not take its target out of the record.
        good.retain(|node| reports.get(&**node).is_none_or(|r| r.disk != DiskState::Inconsistent));
        Self { status, count: volume.near().count(), reports, good }
    }

    /// Counts a further replica, of which nothing is known yet.
    pub(super) fn with_one_more(self) -> Self {
        Self { count: self.count + 1, ..self }
    }

    fn says(&self, node: &str, fact: impl Fn(&ReplicaReport) -> bool) -> bool {
        self.reports.get(node).is_some_and(fact)
    }

    pub(super) fn is_good(&self, node: &str) -> bool {
        self.good.contains(node)
    }

    /// Checks whether the replica of `node` has the data to take over from the one of `leaving`.
    pub(super) fn follows(&self, leaving: &str, node: &str) -> bool {
        // A replica that waits for its next start to take another disk will lose what it has.
        let waits = self.says(node, |own| own.refused) && self.says(leaving, |own| own.primary);
        self.is_good(node) && !waits
    }

    /// Returns why a replica connects to no other one.
    pub(super) fn gap(&self, node: &str) -> Option<Gap> {
        let is_split = !self.is_good(node) && self.says(node, |own| !own.split_brain.is_empty());
        if !self.status.nodes.get(node).is_some_and(|line| line.online) {
            Some(Gap::Offline)
        } else if is_split || self.says(node, ReplicaReport::lacks_disk) {
            Some(Gap::Behind)
        } else {
            is_blockd_silent(&self.status.state, node).then_some(Gap::Unconnected)
        }
    }

    /// Returns those of `nodes` that would count for a majority: the one that would be primary, and
    /// all that it is connected to.
    pub(super) fn together<'n>(&self, nodes: &[&'n str]) -> Vec<&'n str> {
        let nodes = Vec::from_iter(nodes.iter().copied().filter(|node| self.gap(node).is_none()));
        // Without a primary, no service rests on a connection. The replicas may just be starting.
        if !self.reports.values().any(|own| own.primary) {
            return nodes;
        }
        let misses = |a: &str, b: &str| self.says(a, |own| own.unconnected.iter().any(|n| n == b));
        let group = |own: &str| {
            Vec::from_iter(nodes.iter().copied().filter(|it| !misses(own, it) && !misses(it, own)))
        };
        let rank = |node: &&&str| {
            let missed = self.reports.get(**node).map_or(0, |own| own.unconnected.len());
            let is_primary = self.says(node, |own| own.primary);
            (is_primary, self.is_good(node), group(node).len(), Reverse(missed))
        };
        nodes.iter().max_by_key(rank).map(|own| group(own)).unwrap_or_default()
    }

    /// Checks whether these are enough. Stopped replicas count among those that a majority is of.
    pub(super) const fn is_majority(&self, nodes: &[&str]) -> bool {
        replicas::is_majority(nodes.len(), self.count)
    }
}
