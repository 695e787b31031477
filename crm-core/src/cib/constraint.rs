//! Constraints: location, colocation, order, and the sets they may use.

use super::role::Role;
use super::score::Score;
use super::value::unused;
use super::{NvSet, Rule};
use serde::{Deserialize, Serialize};

/// The resources that a location constraint applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocationTarget {
    /// A resource by id.
    Resource(String),
    /// All resources whose id matches this regular expression.
    Pattern(String),
    /// The members of these sets.
    Sets(Vec<ResourceSet>),
}

impl Default for LocationTarget {
    fn default() -> Self {
        Self::Resource(String::new())
    }
}

/// Parts of a constraint that Pacemaker has deprecated.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Legacy {
    /// If there are any, the constraint applies while one of these rules holds.
    pub lifetime: Vec<Rule>,
    /// The instance numbers of its two resources. They have no effect.
    pub instances: [Option<u32>; 2],
    /// `require-all` of an order of two resources.
    pub require_all: Option<bool>,
}

/// Preference of a resource for a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Location {
    /// Id.
    pub id: String,
    /// The resources that have this preference.
    pub target: LocationTarget,
    /// Score.
    pub score: Score,
    /// Node name; empty if rules choose the nodes.
    pub node: String,
    /// If set, the constraint applies only in this role.
    pub role: Option<Role>,
    /// `resource-discovery` as written (`always`, `never`, `exclusive`).
    pub discovery: Option<String>,
    /// Each rule gives its score to the nodes on which it holds.
    #[serde(default, skip_serializing_if = "unused")]
    pub rules: Vec<Rule>,
    /// Deprecated parts.
    #[serde(default, skip_serializing_if = "unused")]
    pub legacy: Legacy,
}

/// A member of a resource set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetMember {
    /// Resource id.
    pub resource: String,
}

/// A resource set of a colocation or order constraint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSet {
    /// Id, if the set was written with one.
    #[serde(default)]
    pub id: Option<String>,
    /// Members in order.
    pub members: Vec<SetMember>,
    /// `sequential` (default true).
    pub sequential: bool,
    /// `require-all` (default true).
    pub require_all: bool,
    /// Role (colocation sets).
    pub role: Option<Role>,
    /// Action (order sets).
    pub action: Option<OrderAction>,
    /// Values of [`Self::OPTIONS`].
    #[serde(default, skip_serializing_if = "unused")]
    pub options: NvSet,
}

impl ResourceSet {
    /// The options that apply between the members of a set.
    pub const OPTIONS: [&str; 3] = ["kind", "ordering", "score"];
}

impl Default for ResourceSet {
    fn default() -> Self {
        let (members, options) = (Vec::new(), NvSet::default());
        Self {
            id: None,
            members,
            sequential: true,
            require_all: true,
            role: None,
            action: None,
            options,
        }
    }
}

/// Returns the ids of the members of sets.
fn members(sets: &[ResourceSet]) -> impl Iterator<Item = &str> {
    sets.iter().flat_map(|set| set.members.iter().map(|member| member.resource.as_str()))
}

/// Colocation: `rsc` follows `with` (or sets).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Colocation {
    /// Id.
    pub id: String,
    /// Score.
    pub score: Score,
    /// The dependent resource (empty when `sets` is used).
    pub rsc: String,
    /// Role of the dependent.
    pub rsc_role: Option<Role>,
    /// The resource it follows (empty when `sets` is used).
    pub with: String,
    /// Role of the resource it follows.
    pub with_role: Option<Role>,
    /// `node-attribute`.
    pub node_attribute: Option<String>,
    /// `influence` as written: whether the dependent's node preferences affect the resource that it
    /// follows.
    #[serde(default)]
    pub influence: Option<bool>,
    /// Resource sets, when the constraint has more than two resources.
    pub sets: Vec<ResourceSet>,
    /// Deprecated parts.
    #[serde(default, skip_serializing_if = "unused")]
    pub legacy: Legacy,
}

/// Action of an order constraint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OrderAction {
    /// start
    Start,
    /// stop
    Stop,
    /// promote
    Promote,
    /// demote
    Demote,
}

impl OrderAction {
    /// Reads an action of an order constraint.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let all = [Self::Start, Self::Stop, Self::Promote, Self::Demote];
        all.into_iter().find(|action| text.eq_ignore_ascii_case(action.word()))
    }

    /// Returns the action as it is written.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Promote => "promote",
            Self::Demote => "demote",
        }
    }
}

/// Kind of an order constraint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum OrderKind {
    /// The order always applies.
    #[default]
    Mandatory,
    /// The order applies only if both actions are in the same transition.
    Optional,
    /// The actions never run at the same time.
    Serialize,
}

/// Order: `first` before `then` (or sets).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Order {
    /// Id.
    pub id: String,
    /// Kind.
    pub kind: OrderKind,
    /// First resource (empty when `sets` is used).
    pub first: String,
    /// Its action; `None` = start.
    pub first_action: Option<OrderAction>,
    /// Second resource (empty when `sets` is used).
    pub then: String,
    /// Its action; `None` = the first one's.
    pub then_action: Option<OrderAction>,
    /// `symmetrical` as written; `None` = default (true, except for Serialize).
    pub symmetrical: Option<bool>,
    /// Resource sets, when the constraint has more than two resources.
    pub sets: Vec<ResourceSet>,
    /// Deprecated parts.
    #[serde(default, skip_serializing_if = "unused")]
    pub legacy: Legacy,
}

/// What happens to a resource when its ticket is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum LossPolicy {
    /// The resource is stopped.
    #[default]
    Stop,
    /// The resource is demoted.
    Demote,
    /// The nodes that run the resource are fenced.
    Fence,
    /// The resource stays as it is and is no longer managed.
    Freeze,
}

/// Allows a resource (in a role) to run only while the cluster holds a ticket.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RscTicket {
    /// Id.
    pub id: String,
    /// The ticket's name.
    pub ticket: String,
    /// The resource (empty when `sets` is used).
    pub rsc: String,
    /// The role that needs the ticket; `None` = any.
    pub role: Option<Role>,
    /// What happens when the ticket is lost.
    pub loss: LossPolicy,
    /// Resource sets, when the constraint has more than one resource.
    #[serde(default, skip_serializing_if = "unused")]
    pub sets: Vec<ResourceSet>,
}

impl LossPolicy {
    /// All policies with their names.
    pub const ALL: [(Self, &str); 4] = [
        (Self::Stop, "stop"),
        (Self::Demote, "demote"),
        (Self::Fence, "fence"),
        (Self::Freeze, "freeze"),
    ];

    /// Reads a policy.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .find(|(_, word)| word.eq_ignore_ascii_case(text))
            .map(|(policy, _)| *policy)
    }

    /// Returns its name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

impl RscTicket {
    /// Returns the loss policy that applies if none is written.
    #[must_use]
    pub fn default_loss(&self) -> LossPolicy {
        if self.role == Some(Role::Promoted) { LossPolicy::Demote } else { LossPolicy::Stop }
    }

    /// Returns the ids of the resources that it names.
    #[must_use]
    pub fn resources(&self) -> Vec<&str> {
        if self.sets.is_empty() { vec![&self.rsc] } else { members(&self.sets).collect() }
    }
}

/// A constraint of the CIB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Constraint {
    /// location
    Location(Location),
    /// colocation
    Colocation(Colocation),
    /// order
    Order(Order),
}

impl Constraint {
    /// Returns the id.
    #[must_use]
    pub fn id(&self) -> &str {
        match self {
            Self::Location(c) => &c.id,
            Self::Colocation(c) => &c.id,
            Self::Order(c) => &c.id,
        }
    }

    /// Returns the ids of the resources that it names; none for a pattern.
    #[must_use]
    pub fn resources(&self) -> Vec<&str> {
        match self {
            Self::Location(Location { target: LocationTarget::Resource(id), .. }) => vec![id],
            Self::Colocation(c) if c.sets.is_empty() => vec![&c.rsc, &c.with],
            Self::Order(c) if c.sets.is_empty() => vec![&c.first, &c.then],
            Self::Location(_) | Self::Colocation(_) | Self::Order(_) => {
                members(self.sets()).collect()
            }
        }
    }

    /// Returns its resource sets.
    #[must_use]
    pub fn sets(&self) -> &[ResourceSet] {
        match self {
            Self::Location(Location { target: LocationTarget::Sets(sets), .. }) => sets,
            Self::Location(_) => &[],
            Self::Colocation(c) => &c.sets,
            Self::Order(c) => &c.sets,
        }
    }

    /// Returns its deprecated parts.
    #[must_use]
    pub const fn legacy(&self) -> &Legacy {
        match self {
            Self::Location(c) => &c.legacy,
            Self::Colocation(c) => &c.legacy,
            Self::Order(c) => &c.legacy,
        }
    }
}

/// Returns the name of an order's kind.
pub(crate) const fn kind_word(kind: OrderKind) -> &'static str {
    match kind {
        OrderKind::Mandatory => "Mandatory",
        OrderKind::Optional => "Optional",
        OrderKind::Serialize => "Serialize",
    }
}
