//! The resource of a volume follows its replicas. The planner keeps it off all other nodes, so the
//! configuration only has to allow it enough instances, and must not ban a node with a replica.

use super::{Cib, Constraint, Location, Resource, Score, Volume, volume_of};
use std::collections::BTreeMap;

impl Location {
    /// Returns whether it keeps this resource, and no other, off its node in any role.
    #[must_use]
    pub fn bans(&self, id: &str) -> bool {
        self.score == Score::NEG_INF
            && self.role.is_none()
            && matches!(&self.target, super::LocationTarget::Resource(target) if target == id)
    }

    /// Returns whether its id says that its node has no replica. Earlier releases wrote such bans.
    #[must_use]
    pub fn follows_replicas(&self) -> bool {
        self.id.ends_with(&format!("-not-on-{}", self.node))
    }
}

impl Cib {
    /// Returns the outermost resource that runs each volume, by the name of the volume.
    #[must_use]
    pub fn runners(&self) -> BTreeMap<&str, &str> {
        let mut all = BTreeMap::new();
        for top in &self.resources {
            let mut parts = Vec::new();
            top.collect_primitives(&mut parts);
            for part in parts {
                if let Some(name) = volume_of(&part.agent.to_string(), |key| part.params.get(key)) {
                    all.entry(name).or_insert_with(|| top.id());
                }
            }
        }
        all
    }

    /// Returns on how many nodes the resource of a volume runs: those of its replicas and clients.
    #[must_use]
    pub fn places(&self, volume: &Volume) -> usize {
        self.nodes.iter().filter(|node| volume.is_on(&node.name)).count()
    }

    /// Returns `clone-max` of a clone, if it is set.
    #[must_use]
    pub fn instances(&self, id: &str) -> Option<usize> {
        self.resource(id)?.meta().get("clone-max")?.parse().ok()
    }

    /// Sets `clone-max` of the resource of a volume. With several writers, the numbers that were
    /// equal to it stay so: that of its promoted instances, and those of the clones that use them.
    pub fn set_instances(&mut self, volume: &Volume, id: &str, count: usize) {
        let mut numbers = vec![(id.to_owned(), "clone-max")];
        if volume.options.several_writers() {
            numbers.extend(["master-max", "promoted-max"].map(|key| (id.to_owned(), key)));
            numbers.extend(self.constraints.iter().filter_map(|constraint| match constraint {
                Constraint::Colocation(one) if one.with == id => {
                    Some((one.rsc.clone(), "clone-max"))
                }
                Constraint::Location(_) | Constraint::Colocation(_) | Constraint::Order(_) => None,
            }));
        }
        let Some(old) = self.instances(id) else { return };
        for (id, key) in numbers {
            if let Some(meta) = self.resource_mut(&id).map(Resource::meta_mut)
                && meta.get(key).and_then(|number| number.parse().ok()) == Some(old)
            {
                meta.set(key, &count.to_string());
            }
        }
    }

    /// Lets the resource of each volume run wherever it has a replica. A replica without an
    /// instance would never get the data.
    pub fn follow_replicas(&mut self) {
        if self.volumes.is_empty() {
            return;
        }
        let runners = self.runners();
        let own =
            |volume: &Volume| Some((volume.clone(), (*runners.get(&*volume.name)?).to_owned()));
        for (volume, id) in Vec::from_iter(self.volumes.iter().filter_map(own)) {
            self.constraints.retain(|constraint| match constraint {
                Constraint::Location(one) => {
                    let has_replica = volume.replicas.iter().any(|r| r.node == one.node);
                    !(has_replica && one.bans(&id) && one.follows_replicas())
                }
                Constraint::Colocation(_) | Constraint::Order(_) => true,
            });
            if self.instances(&id).is_some_and(|most| most < volume.replicas.len()) {
                self.set_instances(&volume, &id, volume.replicas.len());
            }
        }
    }
}
