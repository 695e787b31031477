//! The CIB: the wanted configuration. The readers in `text/` and `yaml/` build it, the planner
//! reads it, and `store/` replicates it.
//!
//! Values are kept as the user wrote them, with Pacemaker's names. Typed accessors interpret them.

mod acl;
mod block;
mod bundle;
mod constraint;
mod definition;
mod fencing;
mod index;
mod link;
mod notation;
mod nv;
mod parts;
mod pattern;
mod quorum;
mod remote;
mod resource;
mod rule;
mod score;
mod sets;
mod size;

pub use acl::{Acl, AclKind, Permission};
pub use block::{Block, Pair};
pub use bundle::{Bundle, Container, Engine, Network, PortMapping, StorageMapping};
pub use constraint::{
    Colocation, Constraint, Legacy, Location, LocationTarget, LossPolicy, Order, OrderAction,
    OrderKind, ResourceSet, RscTicket, SetMember,
};
pub use definition::{Alert, AlertPart, Definition};
pub use fencing::{FencingRule, FencingTarget};
pub use index::Index;
pub use link::Link;
pub(crate) use link::numbered;
pub use notation::Notation;
pub use nv::{Nv, NvSet, parse_bool, parse_duration_ms};
pub use parts::{BundleReplica, Parts};
pub use pattern::matches;
pub use quorum::{QUORUM_OPTIONS, QUORUM_VOTES};
pub use remote::is_connection;
pub use resource::{
    AgentName, CloneResource, Group, INSTANCES_MAX, Op, Primitive, Resource, Section, Shared,
};
pub use rule::{Rule, Term};
pub use score::Score;
pub use sets::Options;
pub(crate) use sets::element_of;
pub use size::{parse_size, show_size};

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Keeps a field out of the log while it is unused, so that older versions see the same bytes.
fn unused<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A role of a resource. Ordered: a later one implies the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Not running.
    Stopped,
    /// Running (resources that are not promotable).
    Started,
    /// Running, promotable, not promoted (`Slave` in Pacemaker 1.x).
    Unpromoted,
    /// Promoted (`Master` in Pacemaker 1.x).
    Promoted,
}

impl Role {
    /// Reads a role in its old or new spelling.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "started" => Some(Self::Started),
            "stopped" => Some(Self::Stopped),
            "slave" | "unpromoted" => Some(Self::Unpromoted),
            "master" | "promoted" => Some(Self::Promoted),
            _ => None,
        }
    }
}

/// A node of the cluster as configured.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Node {
    /// Numeric id shown as `node 1: alpha`.
    pub id: u64,
    /// The node's name (uname).
    pub name: String,
    /// Permanent attributes (`standby`, `maintenance`, the user's own).
    pub attributes: NvSet,
    /// Capacities (`placement-strategy`).
    #[serde(default)]
    pub utilization: NvSet,
    /// What Pacemaker also records of a node: `id` if it is no number, `type`, `description`.
    #[serde(default, skip_serializing_if = "unused")]
    pub details: NvSet,
}

impl Node {
    /// Makes a node from its name, and the id, type and description that Pacemaker has for it.
    #[must_use]
    pub fn written(name: &str, id: Option<&str>, kind: Option<&str>, about: Option<&str>) -> Self {
        let number = id.and_then(|id| id.parse().ok());
        let id = id.filter(|id| number.is_none() && *id != name);
        let kind = kind.filter(|kind| *kind != "normal");
        let details = NvSet::of(&[("id", id), ("type", kind), ("description", about)]);
        Self { id: number.unwrap_or(0), name: name.to_owned(), details, ..Self::default() }
    }

    /// Returns its id in Pacemaker's CIB.
    #[must_use]
    pub fn uuid(&self) -> String {
        match self.id {
            0 => self.details.get("id").unwrap_or(&self.name).to_owned(),
            number => number.to_string(),
        }
    }
}

/// A replicated volume as configured by `crm volume create` (ADR-0004).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Name; `drbd_resource=NAME` and `volume=NAME` of the agents refer to it.
    pub name: String,
    /// Usable size in bytes, a multiple of 4096. A file may have 0 for `auto`.
    pub size_bytes: u64,
    /// Device path shown to the system, e.g. `/dev/drbd0`; default `/dev/crm/by-name/NAME`.
    pub device: String,
    /// Node name and backing path (block device or file) of each replica, in order of creation.
    pub replicas: Vec<Replica>,
    /// TCP port of the data plane on each node's replication address.
    pub port: u16,
    /// First data generation, chosen once by the command that made the volume (never zero).
    pub day0: u64,
    /// True if the replicas start with equal data (`--assume-clean`). Otherwise all but the first
    /// get a full sync.
    pub assume_clean: bool,
    /// The device has sectors of 512 bytes instead of 4096, for data from a disk with such sectors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub small_sectors: bool,
}

/// One replica of a [`Volume`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Name of the node.
    pub node: String,
    /// Backing block device or file on that node.
    pub disk: String,
}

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

/// Returns the name of the volume that a primitive with this agent and these parameters manages, if
/// any.
pub fn volume_of<'a>(agent: &str, param: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    match agent {
        "ocf:crm:volume" => param("volume").or_else(|| param("drbd_resource")),
        "ocf:linbit:drbd" => param("drbd_resource"),
        _ => None,
    }
}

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

    /// Returns a unique name for each object: its id, `node:NAME` or `volume:NAME`.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        let mut out = self.ids();
        out.extend(self.nodes.iter().map(|node| format!("node:{}", node.name)));
        out.extend(self.volumes.iter().map(|volume| format!("volume:{}", volume.name)));
        out.extend(self.fencing.first().map(|_| crate::check::known::FENCING.to_owned()));
        for options in Options::ALL {
            out.extend(options.of(self).blocks().iter().map(|block| options.name_of(block)));
        }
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
