//! Changes of the configuration: which are refused, and how an accepted one becomes a revision.

use super::command::{Edit, Outcome};
use super::records::Recovered;
use super::state::{REVISIONS_KEPT, State};
use crate::cib::{Cib, Revision};
use std::sync::Arc;

impl State {
    pub(super) fn commit(
        &mut self,
        base: u64,
        mut cib: Cib,
        author: String,
        message: String,
        when_ms: u64,
    ) -> Outcome {
        if base != self.version {
            return Outcome::Outdated { version: self.version };
        }
        self.drop_former_remotes(&mut cib);
        match self.refusal(&cib).or_else(|| self.remote_member(&cib)) {
            Some(why) => Outcome::Refused { why },
            None => self.adopt(cib, author, message, when_ms),
        }
    }

    /// Refuses a commit that changes the replicas of a volume on which a job works. That job began
    /// after the commit was admitted, and may have given up the copy that the commit counts on.
    pub(super) fn overtaken(&self, base: u64, cib: &Cib) -> Option<Outcome> {
        let changes = |name: &&str| {
            let both = self.cib.volume(name).zip(cib.volume(name));
            both.is_some_and(|(old, new)| (&old.replicas, &old.far) != (&new.replicas, &new.far))
        };
        self.jobs.open().filter(|_| base == self.version && self.has_ids()).find_map(|job| {
            let name = job.task.claims().into_iter().find(changes)?;
            let id = job.id;
            let why = format!(
                "job {id} has just begun to work on {name}: try again after `crm job wait {id}`"
            );
            Some(Outcome::Refused { why })
        })
    }

    /// Returns why a configuration is refused, or `None` if it can be applied.
    fn refusal(&self, cib: &Cib) -> Option<String> {
        // A change is refused only if it removes the fencing, not if storage was unfenced before.
        let unfenced = || cib.unfenced_storage().filter(|_| self.cib.unfenced_storage().is_none());
        let loses = || self.loses_data(cib).or_else(|| self.refused_storage(cib));
        self.other_agent(cib).or_else(unfenced).or_else(loses).or_else(|| self.refused_lease(cib))
    }

    pub(super) fn adopt(
        &mut self,
        cib: Cib,
        author: String,
        message: String,
        when_ms: u64,
    ) -> Outcome {
        Arc::clone(&self.cib).volumes.iter().for_each(|old| self.note_own_writes(&old.name));
        self.retire_volumes(&cib);
        self.adopt_volumes(&cib, when_ms);
        self.follow_own_writes(&cib);
        self.adopt_storage(&cib, when_ms);
        self.adopt_leases(&cib);
        self.forget_removed();
        self.version += 1;
        let cib = Arc::new(cib);
        self.cib = Arc::clone(&cib);
        let version = self.version;
        self.revisions.push(Arc::new(Revision { version, author, message, when_ms, cib }));
        if self.revisions.len() > REVISIONS_KEPT {
            self.revisions.remove(0);
        }
        self.done()
    }

    pub(super) fn edit(
        &mut self,
        edits: &[Edit],
        author: String,
        message: String,
        when_ms: u64,
    ) -> Outcome {
        let mut cib = Cib::clone(&self.cib);
        for edit in edits {
            if let Edit::NodeAttr { node, .. } = edit
                && !self.has_old_members()
                && cib.node(node).is_none()
                && cib.is_remote_node(node)
            {
                add_node(&mut cib, node);
            }
            if let Err(why) = apply_edit(&mut cib, edit) {
                return Outcome::Refused { why };
            }
        }
        cib.link();
        let loses = self.loses_data(&cib).or_else(|| self.refused_storage(&cib));
        let loses = loses.or_else(|| self.refused_lease(&cib));
        if let Some(why) = loses.or_else(|| self.remote_member(&cib)) {
            return Outcome::Refused { why };
        }
        self.jobs.yield_to(edits);
        if cib == *self.cib {
            return self.done();
        }
        for edit in edits {
            if let Edit::RecoverVolume(recovered) = edit {
                self.restore_records(recovered);
            }
        }
        self.adopt(cib, author, message, when_ms)
    }
}

pub(super) fn add_node(cib: &mut Cib, name: &str) {
    // Node ids count up in the order of joining, as Corosync's nodeids usually do. Raft ids
    // would not do: they are log indexes and grow fast.
    let id = cib.nodes.iter().map(|n| n.id).max().unwrap_or(0) + 1;
    cib.nodes.push(crate::cib::Node {
        id,
        name: name.to_owned(),
        attributes: crate::cib::NvSet::default(),
        utilization: crate::cib::NvSet::default(),
        ..crate::cib::Node::default()
    });
}

pub(super) fn apply_edit(cib: &mut Cib, edit: &Edit) -> Result<(), String> {
    let put = |set: &mut crate::cib::NvSet, name: &str, value: &Option<String>| match value {
        Some(value) => set.set(name, value),
        None => {
            set.unset(name);
        }
    };
    match edit {
        Edit::NodeAttr { node, name, value } => {
            let node = cib.node_mut(node).ok_or_else(|| format!("no node called `{node}`"))?;
            put(&mut node.attributes, name, value);
        }
        Edit::Meta { resource, name, value } => {
            if let Some(found) = cib.resource_mut(resource) {
                put(found.meta_mut(), name, value);
            } else if let Some(primitive) = cib.primitive_mut(resource) {
                put(&mut primitive.meta, name, value);
            } else {
                return Err(format!("no resource called `{resource}`"));
            }
        }
        Edit::AddVolume(volume) | Edit::RecoverVolume(Recovered { volume, .. }) => {
            if cib.volume(&volume.name).is_some() {
                return Err(format!("volume `{}` exists already", volume.name));
            }
            cib.volumes.push(volume.clone());
        }
    }
    Ok(())
}
