//! The tree of resources: groups and clones, including promotable ones, above primitives.

use super::bundle::Bundle;
use super::nv::NvSet;
use super::primitive::Primitive;
use serde::{Deserialize, Serialize};

/// A group: its members run on the same node, start in order, and stop in reverse order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Id.
    pub id: String,
    /// Free text.
    pub description: Option<String>,
    /// Members in order.
    pub members: Vec<Primitive>,
    /// Instance attributes, inherited by members.
    pub params: NvSet,
    /// Meta attributes, inherited by members.
    pub meta: NvSet,
}

/// A resource that runs on several nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneResource {
    /// Id.
    pub id: String,
    /// Free text.
    pub description: Option<String>,
    /// The cloned resource: a primitive or a group.
    pub child: Box<Resource>,
    /// True if it was written as `ms` or `master`, and is shown as `ms` again. A promotable clone
    /// may also set `promotable=true` in its meta attributes.
    pub ms: bool,
    /// Instance attributes.
    pub params: NvSet,
    /// Meta attributes (`clone-max`, `promoted-max` or `master-max`, `notify`, ...).
    pub meta: NvSet,
}

impl CloneResource {
    /// Returns true for promotable clones in either notation.
    #[must_use]
    pub fn promotable(&self) -> bool {
        self.ms || self.meta.flag("promotable").unwrap_or(false)
    }
}

/// A resource of the CIB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resource {
    /// A primitive.
    Primitive(Primitive),
    /// A group.
    Group(Group),
    /// A clone or promotable clone.
    Clone(CloneResource),
    /// A bundle: containers, optionally with a primitive inside each.
    Bundle(Box<Bundle>),
}

impl Resource {
    /// Returns the id.
    #[must_use]
    pub fn id(&self) -> &str {
        match self {
            Self::Primitive(p) => &p.id,
            Self::Group(g) => &g.id,
            Self::Clone(c) => &c.id,
            Self::Bundle(b) => &b.id,
        }
    }

    /// Returns the meta attributes that are set on this resource itself.
    #[must_use]
    pub const fn meta(&self) -> &NvSet {
        match self {
            Self::Primitive(p) => &p.meta,
            Self::Group(g) => &g.meta,
            Self::Clone(c) => &c.meta,
            Self::Bundle(b) => &b.meta,
        }
    }

    /// Same as [`Self::meta`], mutable.
    pub const fn meta_mut(&mut self) -> &mut NvSet {
        match self {
            Self::Primitive(p) => &mut p.meta,
            Self::Group(g) => &mut g.meta,
            Self::Clone(c) => &mut c.meta,
            Self::Bundle(b) => &mut b.meta,
        }
    }

    /// Calls `visit` with its id, and then with those of the resources inside it.
    pub(super) fn visit_ids(&self, visit: &mut dyn FnMut(&str)) {
        visit(self.id());
        match self {
            Self::Primitive(_) => {}
            Self::Group(g) => g.members.iter().for_each(|p| visit(&p.id)),
            Self::Clone(c) => c.child.visit_ids(visit),
            Self::Bundle(b) => b.child.iter().for_each(|p| visit(&p.id)),
        }
    }

    /// Adds the primitives of this resource to `out`, in order.
    pub fn collect_primitives<'a>(&'a self, out: &mut Vec<&'a Primitive>) {
        match self {
            Self::Primitive(p) => out.push(p),
            Self::Group(g) => out.extend(&g.members),
            Self::Clone(c) => c.child.collect_primitives(out),
            Self::Bundle(b) => out.extend(&b.child),
        }
    }

    /// Returns this resource or the one inside it with this id. Members of groups and primitives in
    /// bundles are not [`Resource`]s, so their ids give `None`; use [`Self::primitive`] for them.
    #[must_use]
    pub fn find(&self, id: &str) -> Option<&Self> {
        if self.id() == id {
            return Some(self);
        }
        match self {
            Self::Primitive(_) | Self::Group(_) | Self::Bundle(_) => None,
            Self::Clone(c) => c.child.find(id),
        }
    }

    /// Same as [`Self::find`], mutable.
    pub fn find_mut(&mut self, id: &str) -> Option<&mut Self> {
        if self.id() == id {
            return Some(self);
        }
        match self {
            Self::Primitive(_) | Self::Group(_) | Self::Bundle(_) => None,
            Self::Clone(c) => c.child.find_mut(id),
        }
    }

    /// Returns the primitive with this id in this resource: itself, a group's member, or the child
    /// of a clone or bundle.
    #[must_use]
    pub fn primitive(&self, id: &str) -> Option<&Primitive> {
        match self {
            Self::Primitive(p) => (p.id == id).then_some(p),
            Self::Group(g) => g.members.iter().find(|p| p.id == id),
            Self::Clone(c) => c.child.primitive(id),
            Self::Bundle(b) => b.child.as_ref().filter(|p| p.id == id),
        }
    }

    /// Same as [`Self::primitive`], mutable.
    pub fn primitive_mut(&mut self, id: &str) -> Option<&mut Primitive> {
        match self {
            Self::Primitive(p) => (p.id == id).then_some(p),
            Self::Group(g) => g.members.iter_mut().find(|p| p.id == id),
            Self::Clone(c) => c.child.primitive_mut(id),
            Self::Bundle(b) => b.child.as_mut().filter(|p| p.id == id),
        }
    }
}
