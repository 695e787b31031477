//! The parsed statements of a configure text.

use crate::cib::{
    Block, Bundle, Constraint, Definition, FencingRule, Node, Notation, NvSet, Options, Pool,
    Primitive, Replica, RscTicket, VolumeOptions,
};
use crate::diagnostic::Place;
use crate::known::FENCING;
use std::collections::BTreeSet;

/// One statement with its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    /// Place of the statement's first word.
    pub place: Place,
    /// Its content.
    pub kind: StatementKind,
    /// Places of its parts, as in [`crate::check::Spans`]: the object's key and the part
    /// (empty for the object itself).
    pub marks: Vec<(String, String, Place)>,
    /// Its comments and spelling.
    pub notation: Notation,
}

/// A command of the session that the caller has to carry out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verb {
    /// Name, lower case.
    pub name: String,
    /// Arguments.
    pub args: Vec<String>,
    /// Its place in the text.
    pub place: Place,
}

/// `volume`: like [`crate::cib::Volume`], with optional parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeStatement {
    /// Name.
    pub name: String,
    /// Size in bytes.
    pub size_bytes: u64,
    /// Device; default `/dev/crm/by-name/NAME`.
    pub device: Option<String>,
    /// Port; the default is that of [`crate::cib::Ports`].
    pub port: Option<u16>,
    /// First data generation; 0 until [`super::complete()`] chooses one.
    pub day0: u64,
    /// The replicas start with equal data.
    pub assume_clean: bool,
    /// Sectors have 512 bytes.
    pub small_sectors: bool,
    /// The nodes whose replica is far.
    pub far: BTreeSet<String>,
    /// Replicas.
    pub replicas: Vec<Replica>,
    /// Options.
    pub options: VolumeOptions,
}

/// `group`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatement {
    /// Id.
    pub id: String,
    /// Free text.
    pub description: Option<String>,
    /// Members by id.
    pub members: Vec<String>,
    /// Instance attributes.
    pub params: NvSet,
    /// Meta attributes.
    pub meta: NvSet,
}

/// `clone`, `ms`, `master`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloneStatement {
    /// Id.
    pub id: String,
    /// Free text.
    pub description: Option<String>,
    /// Id of the cloned resource.
    pub child: String,
    /// Written as `ms` or `master`.
    pub ms: bool,
    /// Instance attributes.
    pub params: NvSet,
    /// Meta attributes.
    pub meta: NvSet,
}

/// `bundle`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleStatement {
    /// The bundle without its inner primitive.
    pub bundle: Bundle,
    /// Id of the inner primitive.
    pub child: Option<String>,
}

/// `modgroup`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModgroupStatement {
    /// Group.
    pub group: String,
    /// `add` (true) or `remove`.
    pub add: bool,
    /// Member.
    pub member: String,
    /// `after X` (true) or `before X`.
    pub anchor: Option<(bool, String)>,
}

/// The content of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementKind {
    /// `node`.
    Node(Box<Node>),
    /// `primitive`. The flag is true if the agent was written without class and provider.
    Primitive(Box<Primitive>, bool),
    /// `group`.
    Group(GroupStatement),
    /// `clone`, `ms`, `master`.
    Clone(CloneStatement),
    /// `bundle`.
    Bundle(Box<BundleStatement>),
    /// `location`, `colocation`, `order`.
    Constraint(Constraint),
    /// `fencing_topology`.
    Fencing(Vec<FencingRule>),
    /// `property`, `rsc_defaults`, `op_defaults`.
    Options(Options, Block),
    /// `rsc_ticket`.
    Ticket(RscTicket),
    /// A template, tag, alert or access rule. The flag is that of [`Self::Primitive`].
    Definition(Definition, bool),
    /// `volume`.
    Volume(VolumeStatement),
    /// `pool`.
    Pool(Pool),
    /// `monitor RSC[:ROLE] INTERVAL[:TIMEOUT]`: adds an operation.
    Monitor {
        /// Primitive.
        resource: String,
        /// Attributes of the operation.
        attrs: NvSet,
    },
    /// `delete [--cascade|--force] ID...`.
    Delete {
        /// Ids.
        ids: Vec<String>,
        /// Also delete constraints that refer to them.
        cascade: bool,
        /// Delete them even if they run.
        force: bool,
    },
    /// `modgroup`.
    Modgroup(ModgroupStatement),
    /// `rename OLD NEW`.
    Rename {
        /// Old id.
        from: String,
        /// New id.
        to: String,
    },
    /// `set ID.NAME VALUE`, `set ID.OP[.INTERVAL].NAME VALUE`.
    Set {
        /// The object, followed by the rest of the path.
        path: String,
        /// Value.
        value: String,
    },
    /// A command for the caller.
    Verb(Verb),
}

impl StatementKind {
    /// Returns the key of the object that it defines ([`crate::cib::Cib::keys`]).
    #[must_use]
    pub fn key(&self) -> Option<String> {
        Some(match self {
            Self::Node(node) => format!("node:{}", node.name),
            Self::Primitive(p, _) => p.id.clone(),
            Self::Group(g) => g.id.clone(),
            Self::Clone(c) => c.id.clone(),
            Self::Bundle(b) => b.bundle.id.clone(),
            Self::Constraint(c) => c.id().to_owned(),
            Self::Fencing(_) => FENCING.to_owned(),
            Self::Options(kind, block) => kind.name_of(block),
            Self::Ticket(c) => c.id.clone(),
            Self::Definition(definition, _) => definition.key(),
            Self::Pool(pool) => format!("pool:{}", pool.name),
            Self::Volume(v) => format!("volume:{}", v.name),
            Self::Monitor { .. }
            | Self::Delete { .. }
            | Self::Modgroup(_)
            | Self::Rename { .. }
            | Self::Set { .. }
            | Self::Verb(_) => return None,
        })
    }

    /// Returns the resources that it puts inside the one that it defines.
    #[must_use]
    pub fn children(&self) -> &[String] {
        if let Self::Group(group) = self {
            &group.members
        } else if let Self::Clone(clone) = self {
            std::slice::from_ref(&clone.child)
        } else if let Self::Bundle(bundle) = self {
            bundle.child.as_slice()
        } else {
            &[]
        }
    }

    /// Returns an order in which statements can be applied: resources before those that contain
    /// them, and edits last.
    #[must_use]
    pub fn rank(&self) -> (bool, bool, bool) {
        (self.key().is_none(), matches!(self, Self::Clone(_)), !self.children().is_empty())
    }
}
