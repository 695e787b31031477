//! How snapshots are taken: a coordinator records one, nodes copy, and the coordinator confirms.

use super::world::{Object, Plant, World};
use crm_core::cib::Volume;
use crm_core::operation::Arrival;
use crm_core::refusal::Refusal;
use crm_core::storage::{Cause, Purpose, Snapshot, StorageEntry};
use crm_operations::storage::snapshots::{Occasion, Planned, plan};
use std::collections::BTreeSet;

impl World {
    pub(super) fn snapshot(&mut self, what: &str, name: &str, cause: Cause) {
        match self.begin_snapshot(name, cause, None) {
            Ok(()) => self.count(what),
            Err(refusal) => self.tell(|| format!("no {what}: {}", refusal.why)),
        }
    }

    pub(super) fn begin_snapshot(
        &mut self,
        name: &str,
        cause: Cause,
        stream: Option<&Arrival>,
    ) -> Result<(), Refusal> {
        let now_ms = self.status.now_ms;
        let unique = self.dice(u64::MAX);
        let keep_ms = (!self.calm && stream.is_none() && self.dice(3) == 0).then_some(50_000);
        let label = stream.map_or_else(|| format!("s{}", unique % 1000), |s| s.label.clone());
        let mut planned =
            plan(&self.status, name, Occasion { name: &label, cause, now_ms, keep_ms, unique })?;
        planned.snapshot.id = stream.map_or(planned.snapshot.id, |stream| stream.id);
        let volume = crm_operations::named::volume(&self.state().cib, name)?.clone();
        let snapshot = &planned.snapshot;
        if self.record(StorageEntry::Begin(Box::new(snapshot.clone()))) {
            let errand = |node: &String| (node.clone(), snapshot.clone(), volume.clone());
            self.people.errands.extend(snapshot.copies.keys().map(errand));
            // Some coordinators die.
            if self.calm || self.dice(8) != 0 {
                self.people.rounds.push(planned);
            }
        }
        Ok(())
    }

    /// Has a node make a copy, or a coordinator confirm those that were made.
    pub(super) fn snapshot_step(&mut self) {
        let ready = |name: &String| self.nodes[name].chore.is_none();
        let errands = self.people.errands.iter().enumerate().filter(|(_, (node, ..))| ready(node));
        if let Some(at) = self.pick(errands.map(|(at, _)| at).collect())
            && (self.calm || self.dice(6) != 0)
        {
            let (node, snapshot, volume) = self.people.errands.remove(at);
            return self.copy(&node, &snapshot, &volume);
        }
        // A coordinator waits some time for its nodes.
        if !self.people.errands.is_empty() && self.dice(4) != 0 {
            return;
        }
        let Some(Planned { snapshot, head, .. }) = self.people.rounds.pop() else { return };
        let made =
            snapshot.copies.iter().filter(|(n, path)| self.nodes[*n].objects.contains_key(*path));
        let mut nodes = BTreeSet::from_iter(made.map(|(node, _)| node.clone()));
        if !nodes.contains(&head) {
            nodes.clear();
        }
        self.count(if nodes.is_empty() { "snapshot given up" } else { "snapshot confirmed" });
        self.record(StorageEntry::Confirm { snapshot: snapshot.key(), id: snapshot.id, nodes });
    }

    fn copy(&mut self, name: &str, snapshot: &Snapshot, volume: &Volume) {
        self.read_log(name);
        let path = &snapshot.copies[name];
        let wanted =
            self.view(name).disk(name, path).is_some_and(|d| d.purpose == Purpose::Snapshot);
        let own = self.serving(volume).into_iter().find(|(replica, _)| replica.node == name);
        let Some((replica, data)) = own.filter(|_| wanted || self.plant == Plant::LateCopy) else {
            return;
        };
        // The holds see to it that only equal copies count.
        if *self.people.copied.entry(snapshot.id).or_insert(data) == data {
            self.tell(|| format!("{name}: copy {path}"));
            let size = self.object(replica).map_or(0, |object| object.size);
            self.node(name)
                .objects
                .insert(path.clone(), Object { size, data, ..Object::default() });
        }
    }
}
