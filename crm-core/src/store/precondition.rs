//! What a change relies on when it gives up a copy of a volume.
//!
//! Guards ask nodes for their disks, and a node that has just died makes them wait for seconds. A
//! failover may happen in that time. So the entry says what the guards have seen, and the log drops
//! it if that no longer holds.

use super::records::Precondition;
use super::replica_reports::report;
use super::state::State;
use crate::cib::Volume;
use crate::storage::Made;
use crate::volume_status::DiskState;
use std::collections::BTreeSet;

impl State {
    /// Returns what a change relies on that gives up the replicas on the `leaving` nodes now.
    #[must_use]
    pub fn precondition(&self, volume: &Volume, mut leaving: BTreeSet<String>) -> Precondition {
        let name = &volume.name;
        let recorded = self.up_to_date(name);
        let whole = recorded.iter().filter(|node| self.is_whole(name, node)).cloned().collect();
        let unmade = recorded.intersection(&leaving).filter(|node| self.is_unmade(name, node));
        let unmade = unmade.cloned().collect();
        leaving.retain(|node| !self.is_used(name, node));
        Precondition { volume: name.clone(), recorded, whole, unused: leaving, unmade }
    }

    pub(super) fn holds(&self, needed: &Precondition) -> bool {
        let Precondition { volume, recorded, whole, unused, unmade } = needed;
        recorded.is_subset(&self.up_to_date(volume))
            && whole.iter().all(|node| self.is_whole(volume, node))
            && !unused.iter().any(|node| self.is_used(volume, node))
            && unmade.iter().all(|node| self.is_unmade(volume, node))
    }

    fn is_unmade(&self, volume: &str, node: &str) -> bool {
        let mut replicas = self.cib.volume(volume).into_iter().flat_map(|it| &it.replicas);
        let own = replicas.find(|replica| replica.node == node);
        let disk = own.and_then(|replica| self.storage.disk(node, &replica.disk));
        disk.is_some_and(|disk| !matches!(disk.made, Made::For(_)))
    }

    fn is_whole(&self, volume: &str, node: &str) -> bool {
        report(self, volume, node).is_some_and(|said| said.disk == DiskState::UpToDate)
    }

    fn is_used(&self, volume: &str, node: &str) -> bool {
        let server = self.leases.get(volume).and_then(|lease| lease.server.as_ref());
        report(self, volume, node).is_some_and(|said| said.primary)
            || server.is_some_and(|server| server.node == node)
            || self.needs_device(volume, node)
    }
}
