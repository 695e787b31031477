//! The CIB: the wanted configuration. The readers in `text/` and `yaml/` build it, the planner
//! reads it, and `store/` replicates it.
//!
//! Values are kept as the user wrote them, with Pacemaker's names. Typed accessors interpret them.

mod acl;
mod bundle;
mod configuration;
mod constraint;
mod definition;
mod fencing;
mod following;
mod index;
mod link;
mod node;
mod notation;
mod nv;
mod parts;
mod pattern;
mod pool;
mod primitive;
mod quorum;
mod remote;
mod resource;
mod revision;
mod role;
mod score;
mod sets;
mod size;
mod value;
mod volume;
mod volume_options;

pub use acl::{Acl, AclKind, Permission};
pub use bundle::{Bundle, Container, Engine, Network, PortMapping, StorageMapping};
pub use configuration::Cib;
pub(crate) use constraint::kind_word;
pub use constraint::{
    Colocation, Constraint, Legacy, Location, LocationTarget, LossPolicy, Order, OrderAction,
    OrderKind, ResourceSet, RscTicket, SetMember,
};
pub use definition::{Alert, AlertPart, Definition};
pub use fencing::{FencingRule, FencingTarget};
pub use index::Index;
pub use link::Link;
pub(crate) use link::numbered;
pub use node::Node;
pub use notation::Notation;
pub use nv::{Block, Nv, NvSet, Pair, Rule, Term};
pub use parts::{BundleReplica, Parts};
pub use pattern::matches;
pub use pool::{Pool, PoolKind, Site, pool_of};
pub use primitive::{AgentName, INSTANCES_MAX, Op, Primitive, Section, Shared};
pub use quorum::{QUORUM_OPTIONS, QUORUM_VOTES};
pub use remote::is_connection;
pub use resource::{CloneResource, Group, Resource};
pub use revision::Revision;
pub use role::Role;
pub use score::Score;
pub use sets::Options;
pub(crate) use sets::element_of;
pub use size::{parse_size, show_size};
pub(crate) use value::unused;
pub use value::{parse_bool, parse_duration_ms};
pub use volume::{
    FIRST_VOLUME_PORT, Ports, REPLICAS_MAX, Replica, UNSERVED_PREFIX, Volume, parse_links,
    volume_of,
};
pub use volume_options::{BesidePrimary, Victim, VolumeOptions};
