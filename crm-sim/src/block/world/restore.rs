//! Machines that are put back to a snapshot, and the checkpoint in the log that reveals them.

use super::{Item, World};
use crate::block::node::Snapshot;
use crate::block::plant::Plant;
use crate::block::units::bit;
use crm_replica::lineage::Why;
use crm_replica::{Disk, Engine, Event, PeerView, RequestId, meta};

impl World {
    /// Takes a snapshot. An older one is often kept, so that some are far behind.
    pub(super) fn take_snapshot(&mut self, at: usize) {
        let keep = self.dice(2) == 0;
        let node = &self.nodes[at];
        let (Some(file), Some(engine)) = (&node.file, &node.engine) else { return };
        let Ok(stored) = meta::read(&node.config(at), file) else { return };
        if node.restored || engine.is_empty() || (keep && node.snapshot.is_some()) {
            return;
        }
        let in_sync = engine.disk() == Disk::UpToDate && self.named() & bit(at) != 0;
        self.nodes[at].snapshot = Some(Snapshot {
            medium: node.medium,
            content: self.media[node.medium].snapshot(),
            file: file.clone(),
            sums: node.sums.shelf.clone(),
            spec: node.spec.clone(),
            renewed: node.renewed,
            checkpoint: stored.head.progress.checkpoint,
            in_sync: in_sync.then(|| self.epoch()),
            flushed: self.client.flushed(),
        });
    }

    /// Takes a snapshot, and goes back to it at about the next checkpoint.
    pub(super) fn restore_soon(&mut self, at: usize) {
        self.nodes.iter_mut().for_each(|node| node.snapshot = None);
        self.take_snapshot(at);
        let delay = self.dice(150);
        self.at(delay, Item::Restore);
    }

    /// Puts a machine back to its snapshot. Sometimes all others lose power at the same moment.
    pub(super) fn restore_snapshot(&mut self) {
        let Some(at) = self.nodes.iter().position(|node| node.snapshot.is_some()) else { return };
        let Some(snapshot) = self.nodes[at].snapshot.take() else { return };
        let revealed = snapshot.checkpoint < self.checkpoint;
        let recent = snapshot.in_sync == Some(self.epoch());
        let only_fault = self.nodes.iter().all(|node| !node.restored);
        if snapshot.medium != self.nodes[at].medium || !(revealed || recent) || !only_fault {
            return;
        }
        if self.calm || !self.has_copy(at) {
            return;
        }
        let all = self.dice(2) == 0;
        (0..self.nodes.len()).filter(|n| all || *n == at).for_each(|n| self.power_loss(n));
        if !revealed {
            // This is the window that remains. The writes since the snapshot may be lost, but the
            // replicas must still become equal.
            self.client.go_back(&snapshot.flushed);
            self.unrevealed += 1;
        }
        self.tell(|| format!("node {at} is restored to checkpoint {}", snapshot.checkpoint));
        self.outcome.restored += 1;
        self.media[snapshot.medium] = snapshot.content;
        let node = &mut self.nodes[at];
        (node.file, node.spec, node.renewed) =
            (Some(snapshot.file), snapshot.spec, snapshot.renewed);
        node.sums.shelf = snapshot.sums;
        (node.restored, node.wrecked) = (revealed, true);
    }

    /// Decides for the operator that the primary counts, if it went on with a snapshot that the log
    /// could not reveal, and a peer has refused to be overwritten.
    pub(super) fn resolve(&mut self, primary: usize) -> Result<(), String> {
        let Some(engine) = self.nodes[primary].engine.as_ref().filter(|_| self.unrevealed > 0)
        else {
            return Ok(());
        };
        let splits = [Why::Restored, Why::SplitBrain, Why::StalePrimary];
        let splits = splits.map(|why| Some(why.to_string()));
        let refused = |peer: &PeerView| splits.contains(&peer.why);
        for peer in engine.view().peers.into_iter().filter(refused) {
            let at = usize::from(peer.index);
            let view = self.nodes[at].engine.as_ref().map(Engine::view);
            if view.is_some_and(|view| view.peers.iter().any(refused)) {
                self.event(at, Event::Discard { id: RequestId(0) })?;
            }
        }
        Ok(())
    }

    /// Records in the log what a primary has confirmed.
    pub(super) fn log_checkpoint(&mut self, at: usize) {
        let primary = self.nodes[at].engine.as_ref().filter(|_| self.primary == Some(at));
        self.checkpoint = self.checkpoint.max(primary.map_or(0, |e| e.confirmed_checkpoint()));
    }

    /// Returns whether the log shows that the replica lacks acknowledged writes.
    pub(super) fn went_back(&self, at: usize) -> bool {
        let engine = self.nodes[at].engine.as_ref().filter(|engine| !engine.is_primary());
        let behind = engine.is_some_and(|engine| engine.checkpoint() < self.checkpoint);
        behind && !matches!(self.plant, Plant::CheckpointsNotLogged | Plant::AckedTooEarly)
    }
}
