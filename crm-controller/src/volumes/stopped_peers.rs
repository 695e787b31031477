//! Peers whose node is online, but whose replica the cluster does not run: the node is in standby,
//! the resource is banned there, or its start has failed. A replica that starts beside such a peer
//! would wait for it for ever.
//!
//! No write depends on this. A promotion leaves the peer behind by the record, as it does a dead
//! one. An online node has proposed its local records before its status, so the record is current.

use super::replicas::Replicas;
use crate::cluster::Cluster;
use crm_core::cib::Role;
use crm_core::report::DiskState;
use crm_core::report::replicas::report;
use std::collections::BTreeMap;

/// How long a replica waits for a stopped peer, in milliseconds. Replicas that start together need
/// no resync, and the status of a node that has just returned may still be its old one.
const START_MS: u64 = 5000;

/// The stopped peers of the replicas here that are not known to be the newest.
#[derive(Debug, Default)]
pub(super) struct StoppedPeers {
    /// When the wait ends, by volume and node.
    until_ms: BTreeMap<(String, String), u64>,
}

impl StoppedPeers {
    /// Begins the wait for each peer that is stopped now, and forgets all others.
    pub(super) fn update(&mut self, cluster: &Cluster, replicas: &Replicas) {
        let before = std::mem::take(&mut self.until_ms);
        let from_now_ms = cluster.me.now_ms() + START_MS;
        for seen in replicas.undecided().filter(|_| cluster.me.quorate()) {
            for node in seen.away.iter().filter(|node| is_stopped(cluster, &seen.name, node)) {
                let key = (seen.name.clone(), node.clone());
                let until_ms = before.get(&key).copied().unwrap_or(from_now_ms);
                self.until_ms.insert(key, until_ms);
            }
        }
    }

    /// Checks whether a peer has been stopped for the whole wait.
    pub(super) fn stays_away(&self, cluster: &Cluster, volume: &str, node: &str) -> bool {
        let until_ms = self.until_ms.get(&(volume.to_owned(), node.to_owned()));
        until_ms.is_some_and(|until| *until <= cluster.me.now_ms())
            && is_stopped(cluster, volume, node)
    }

    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        self.until_ms.values().copied().filter(|until| *until > now_ms).min()
    }
}

/// Checks whether a node is online, and says that the resource of a volume is stopped there. With
/// `resource-discovery=never`, only the report on its replica says so.
pub(super) fn is_stopped(cluster: &Cluster, volume: &str, node: &str) -> bool {
    let managers = cluster.me.managers(volume);
    let state = cluster.me.state();
    let is_down = || report(state, volume, node).is_none_or(|own| own.disk == DiskState::Diskless);
    let rests = |id: &String| {
        let history = state.status.nodes.get(node).and_then(|status| status.resources.get(id));
        history.is_none_or(|one| one.pending.is_none())
            && history.and_then(|one| one.role).map_or_else(is_down, |role| role == Role::Stopped)
    };
    cluster.online(node) && !managers.is_empty() && managers.iter().all(rests)
}
