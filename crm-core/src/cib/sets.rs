//! Finds all attribute sets and rules of a configuration.

use super::configuration::Cib;
use super::{Constraint, Definition, NvSet, Primitive, Resource, Rule};
use crate::known::FENCING;
use serde::{Deserialize, Serialize};

/// A kind of option set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Options {
    /// Properties of the cluster.
    Property,
    /// Default meta attributes of resources.
    RscDefaults,
    /// Default attributes of operations.
    OpDefaults,
}

impl Options {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Property, Self::RscDefaults, Self::OpDefaults];

    /// Returns its statement.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Property => "property",
            Self::RscDefaults => "rsc_defaults",
            Self::OpDefaults => "op_defaults",
        }
    }

    /// Returns the id of a set that was written without one.
    #[must_use]
    pub const fn default_id(self) -> &'static str {
        match self {
            Self::Property => "cib-bootstrap-options",
            Self::RscDefaults => "rsc-options",
            Self::OpDefaults => "op-options",
        }
    }

    /// Returns the name under which one of its blocks is shown.
    #[must_use]
    pub fn name_of(self, block: &super::Block) -> String {
        let referring = || block.reference.as_ref().map(|id| format!("{}:{id}", self.word()));
        block.id.clone().or_else(referring).unwrap_or_else(|| self.default_id().to_owned())
    }

    /// Returns the options of a configuration.
    #[must_use]
    pub const fn of(self, cib: &Cib) -> &NvSet {
        match self {
            Self::Property => &cib.properties,
            Self::RscDefaults => &cib.rsc_defaults,
            Self::OpDefaults => &cib.op_defaults,
        }
    }

    /// Same as [`Self::of`], mutable.
    pub const fn of_mut(self, cib: &mut Cib) -> &mut NvSet {
        match self {
            Self::Property => &mut cib.properties,
            Self::RscDefaults => &mut cib.rsc_defaults,
            Self::OpDefaults => &mut cib.op_defaults,
        }
    }
}

/// Returns the XML element for the keyword of a set.
pub(crate) fn element_of(keyword: &str) -> &'static str {
    match keyword {
        "property" => "cluster_property_set",
        "utilization" => "utilization",
        "params" | "op_params" | "attributes" => "instance_attributes",
        _ => "meta_attributes",
    }
}

/// Defines the walk over all sets once, for shared and for mutable access.
macro_rules! all_sets {
    ($name:ident $(, $mutable:tt)?) => {
        /// Returns each attribute set with the id of its object and its keyword.
        #[must_use]
        pub fn $name(&$($mutable)? self) -> Vec<(&str, &'static str, &$($mutable)? NvSet)> {
            let mut out: Vec<(&str, &str, _)> = vec![
                (Options::Property.default_id(), "property", &$($mutable)? self.properties),
                (Options::RscDefaults.default_id(), "rsc_defaults", &$($mutable)? self.rsc_defaults),
                (Options::OpDefaults.default_id(), "op_defaults", &$($mutable)? self.op_defaults),
            ];
            let mut primitives: Vec<&$($mutable)? Primitive> = Vec::new();
            let mut open = Vec::from_iter(&$($mutable)? self.resources);
            for node in &$($mutable)? self.nodes {
                out.push((&node.name, "attributes", &$($mutable)? node.attributes));
                out.push((&node.name, "utilization", &$($mutable)? node.utilization));
            }
            for definition in &$($mutable)? self.definitions {
                match definition {
                    Definition::Template(template) => primitives.push(template),
                    Definition::Alert(alert) => {
                        let agent = std::iter::once(&$($mutable)? alert.agent);
                        for part in agent.chain(&$($mutable)? alert.recipients) {
                            out.push((&alert.id, "attributes", &$($mutable)? part.attributes));
                            out.push((&alert.id, "meta", &$($mutable)? part.meta));
                        }
                    }
                    Definition::Tag { .. } | Definition::Acl(_) => {}
                }
            }
            while let Some(resource) = open.pop() {
                match resource {
                    Resource::Primitive(p) => primitives.push(p),
                    Resource::Group(g) => {
                        out.push((&g.id, "params", &$($mutable)? g.params));
                        out.push((&g.id, "meta", &$($mutable)? g.meta));
                        primitives.extend(&$($mutable)? g.members);
                    }
                    Resource::Clone(c) => {
                        out.push((&c.id, "params", &$($mutable)? c.params));
                        out.push((&c.id, "meta", &$($mutable)? c.meta));
                        open.push(&$($mutable)? c.child);
                    }
                    Resource::Bundle(b) => {
                        out.push((&b.id, "meta", &$($mutable)? b.meta));
                        primitives.extend(&$($mutable)? b.child);
                    }
                }
            }
            for p in primitives {
                out.push((&p.id, "params", &$($mutable)? p.params));
                out.push((&p.id, "meta", &$($mutable)? p.meta));
                out.push((&p.id, "utilization", &$($mutable)? p.utilization));
                for op in &$($mutable)? p.ops {
                    out.push((&p.id, "op", &$($mutable)? op.attrs));
                    out.push((&p.id, "op_params", &$($mutable)? op.params));
                    out.push((&p.id, "op_meta", &$($mutable)? op.meta));
                }
            }
            out
        }
    };
}

impl Cib {
    all_sets!(sets);
    all_sets!(sets_mut, mut);

    /// Returns all rules with the id of their object, also rules inside others.
    #[must_use]
    pub fn rules(&self) -> Vec<(&str, &Rule)> {
        let mut out = Vec::new();
        for (id, _, set) in self.sets() {
            for rule in set.conditional().flat_map(|block| &block.rules) {
                rule.walk(&mut |rule| out.push((id, rule)));
            }
        }
        for constraint in &self.constraints {
            let own = if let Constraint::Location(c) = constraint { &c.rules[..] } else { &[] };
            for rule in own.iter().chain(&constraint.legacy().lifetime) {
                rule.walk(&mut |rule| out.push((constraint.id(), rule)));
            }
        }
        out
    }

    /// Returns all templates and primitives, mutable.
    pub fn primitives_mut(&mut self) -> Vec<&mut Primitive> {
        let all = self.definitions.iter_mut();
        let mut out: Vec<_> = all
            .filter_map(|d| if let Definition::Template(t) = d { Some(&mut **t) } else { None })
            .collect();
        let mut open = Vec::from_iter(&mut self.resources);
        while let Some(resource) = open.pop() {
            match resource {
                Resource::Primitive(p) => out.push(p),
                Resource::Group(g) => out.extend(&mut g.members),
                Resource::Clone(c) => open.push(&mut c.child),
                Resource::Bundle(b) => out.extend(&mut b.child),
            }
        }
        out
    }

    /// Returns a unique name for each object: its id, `node:NAME`, `pool:NAME` or `volume:NAME`.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        let mut out = self.ids();
        out.extend(self.nodes.iter().map(|node| format!("node:{}", node.name)));
        out.extend(self.pools.iter().map(|pool| format!("pool:{}", pool.name)));
        out.extend(self.volumes.iter().map(|volume| format!("volume:{}", volume.name)));
        out.extend(self.fencing.first().map(|_| FENCING.to_owned()));
        for options in Options::ALL {
            out.extend(options.of(self).blocks().iter().map(|block| options.name_of(block)));
        }
        out
    }
}
