//! The whole configuration, and how its objects are found.

use super::acl::{Acl, AclKind, Permission};
use super::constraint::{Constraint, RscTicket};
use super::definition::{Alert, Definition};
use super::fencing::FencingRule;
use super::node::Node;
use super::notation::Notation;
use super::nv::NvSet;
use super::pool::{Pool, Site};
use super::primitive::Primitive;
use super::resource::Resource;
use super::value::{parse_bool, unused};
use super::volume::Volume;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The whole configuration. Resources and constraints are in document order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Cib {
    /// Configured nodes.
    pub nodes: Vec<Node>,
    /// Top-level resources.
    pub resources: Vec<Resource>,
    /// Constraints.
    pub constraints: Vec<Constraint>,
    /// `property` (set `cib-bootstrap-options`).
    pub properties: NvSet,
    /// `rsc_defaults` (set `rsc-options`).
    pub rsc_defaults: NvSet,
    /// `op_defaults` (set `op-options`).
    pub op_defaults: NvSet,
    /// Replicated volumes.
    pub volumes: Vec<Volume>,
    /// Pools for the disks of volumes.
    #[serde(default, skip_serializing_if = "unused")]
    pub pools: Vec<Pool>,
    /// Resources that need a ticket.
    #[serde(default)]
    pub rsc_tickets: Vec<RscTicket>,
    /// Fencing levels (`fencing_topology`).
    #[serde(default)]
    pub fencing: Vec<FencingRule>,
    /// Templates, tags, alerts and access rules.
    #[serde(default, skip_serializing_if = "unused")]
    pub definitions: Vec<Definition>,
    /// Comments and spelling, by the key of the object.
    #[serde(default, skip_serializing_if = "unused")]
    pub notation: BTreeMap<String, Notation>,
}

static USUAL: Notation =
    Notation { comments: Vec::new(), new_roles: false, implied: false, sections: Vec::new() };

impl Cib {
    /// Returns the ids of all resources, including those inside groups and clones.
    #[must_use]
    pub fn resource_ids(&self) -> Vec<String> {
        let mut out = Vec::new();
        self.resources.iter().for_each(|top| top.visit_ids(&mut |id| out.push(id.to_owned())));
        out
    }

    /// Returns the ids of all resources, constraints and definitions.
    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        let mut out = self.resource_ids();
        out.extend(self.constraints.iter().map(|c| c.id().to_owned()));
        out.extend(self.rsc_tickets.iter().map(|c| c.id.clone()));
        out.extend(self.definitions.iter().map(Definition::key));
        out
    }

    /// Returns whether the primitive is an instance of a globally unique clone.
    #[must_use]
    pub fn is_globally_unique(&self, primitive: &str) -> bool {
        match self.top_of(primitive) {
            Some(Resource::Clone(clone)) => {
                let meta = |name: &str| {
                    let (sets, old) = ([&clone.meta, &self.rsc_defaults], name.replace('-', "_"));
                    sets.into_iter().find_map(|set| set.get(name).or_else(|| set.get(&old)))
                };
                let on_one_node = meta("clone-node-max").and_then(|n| n.parse().ok());
                let unique = meta("globally-unique").and_then(parse_bool);
                unique.unwrap_or_else(|| on_one_node.is_some_and(|n: usize| n > 1))
            }
            Some(Resource::Bundle(bundle)) => bundle.replicas_per_host() > 1,
            Some(Resource::Primitive(_) | Resource::Group(_)) | None => false,
        }
    }

    /// Finds a top-level resource or a clone's child by id. Group members are found by
    /// [`Self::primitive`].
    #[must_use]
    pub fn resource(&self, id: &str) -> Option<&Resource> {
        self.resources.iter().find_map(|r| r.find(id))
    }

    /// Same as [`Self::resource`], mutable.
    pub fn resource_mut(&mut self, id: &str) -> Option<&mut Resource> {
        self.resources.iter_mut().find_map(|r| r.find_mut(id))
    }

    /// Returns the top-level resource that is or contains `id`.
    #[must_use]
    pub fn top_of(&self, id: &str) -> Option<&Resource> {
        self.resources.iter().find(|r| r.find(id).is_some() || r.primitive(id).is_some())
    }

    /// Returns the primitive with this id, at any level.
    #[must_use]
    pub fn primitive(&self, id: &str) -> Option<&Primitive> {
        self.resources.iter().find_map(|r| r.primitive(id))
    }

    /// Same as [`Self::primitive`], mutable.
    pub fn primitive_mut(&mut self, id: &str) -> Option<&mut Primitive> {
        self.resources.iter_mut().find_map(|r| r.primitive_mut(id))
    }

    /// Returns all primitives in document order, including those inside groups and clones.
    #[must_use]
    pub fn primitives(&self) -> Vec<&Primitive> {
        let mut out = Vec::new();
        for r in &self.resources {
            r.collect_primitives(&mut out);
        }
        out
    }

    /// Returns the configured node with this name.
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|n| n.name == name)
    }

    /// Same as [`Self::node`], mutable.
    pub fn node_mut(&mut self, name: &str) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|n| n.name == name)
    }

    /// Returns whether lost nodes are to be fenced, as set by `stonith-enabled`, or else by
    /// `fencing-enabled` (its name in Pacemaker 3). The default is true. Values that are not
    /// boolean are ignored.
    #[must_use]
    pub fn fencing_enabled(&self) -> bool {
        let mut names = ["stonith-enabled", "fencing-enabled"].iter();
        names.find_map(|name| self.properties.flag(name)).unwrap_or(true)
    }

    /// Returns the volume with this name.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<&Volume> {
        self.volumes.iter().find(|v| v.name == name)
    }

    /// Returns whether both have the same volumes. A file may list them in another order.
    #[must_use]
    pub fn has_volumes_of(&self, other: &Self) -> bool {
        let all_in = |one: &Self, two: &Self| one.volumes.iter().all(|v| two.volumes.contains(v));
        all_in(self, other) && all_in(other, self)
    }

    /// Returns the pool with this name.
    #[must_use]
    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// Returns the part of a pool on a node.
    #[must_use]
    pub fn site(&self, pool: &str, node: &str) -> Option<&Site> {
        self.pool(pool)?.sites.get(node)
    }

    /// Returns the permissions of a user or group, with those of its roles.
    #[must_use]
    pub fn permissions<'a>(&'a self, subject: &'a Acl) -> Vec<&'a Permission> {
        let roles =
            self.acls().filter(|r| r.kind == AclKind::Role && subject.roles.contains(&r.id));
        roles.chain([subject]).flat_map(|acl| &acl.permissions).collect()
    }

    /// Returns the templates.
    pub fn templates(&self) -> impl Iterator<Item = &Primitive> {
        let all = self.definitions.iter();
        all.filter_map(|d| if let Definition::Template(t) = d { Some(&**t) } else { None })
    }

    /// Returns the tags with their members.
    pub fn tags(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        let all = self.definitions.iter();
        all.filter_map(|d| {
            if let Definition::Tag { id, members } = d { Some((id, members)) } else { None }
        })
    }

    /// Returns the alerts.
    pub fn alerts(&self) -> impl Iterator<Item = &Alert> {
        let all = self.definitions.iter();
        all.filter_map(|d| if let Definition::Alert(alert) = d { Some(&**alert) } else { None })
    }

    /// Returns the access rules.
    pub fn acls(&self) -> impl Iterator<Item = &Acl> {
        let all = self.definitions.iter();
        all.filter_map(|d| if let Definition::Acl(acl) = d { Some(acl) } else { None })
    }

    /// Returns how an object was written. The keys are those of [`Self::keys`].
    #[must_use]
    pub fn notation_of(&self, key: &str) -> &Notation {
        self.notation.get(key).unwrap_or(&USUAL)
    }

    /// Records how an object was written. An object that several statements add to keeps the
    /// comments of all.
    pub fn note(&mut self, key: &str, mut notation: Notation) {
        if notation.sections.is_sorted_by_key(|word| USUAL.rank(word)) {
            notation.sections.clear();
        }
        if let Some(mut old) = self.notation.remove(key) {
            old.comments.retain(|line| !notation.comments.contains(line));
            notation.comments.splice(..0, old.comments);
        }
        if notation != USUAL {
            self.notation.insert(key.to_owned(), notation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Cib;

    #[test]
    fn fencing_is_on_unless_a_boolean_word_under_either_name_says_no_and_the_older_name_comes_first()
     {
        let cases: [(&[(&str, &str)], bool); 8] = [
            (&[], true),
            (&[("stonith-enabled", "Off")], false),
            (&[("fencing-enabled", "no")], false),
            (&[("fencing-enabled", "yes")], true),
            (&[("fencing-enabled", "false"), ("stonith-enabled", "true")], true),
            (&[("fencing-enabled", "true"), ("stonith-enabled", "0")], false),
            (&[("stonith-enabled", "perhaps")], true),
            (&[("stonith-enabled", "perhaps"), ("fencing-enabled", "false")], false),
        ];
        for (properties, on) in cases {
            let mut cib = Cib::default();
            properties.iter().for_each(|(name, value)| cib.properties.set(name, value));
            assert_eq!(cib.fencing_enabled(), on, "{properties:?}");
        }
    }
}
