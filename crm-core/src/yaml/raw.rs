//! The structure of the YAML document. The comments on its fields are the descriptions in the JSON
//! schema and in `crm explain`.

use super::placed::{Blocks, Ordered, Pairs, Spanned};
use schemars::JsonSchema;
use serde::Deserialize;

/// A text with its place.
pub(super) type Word = Spanned<String>;

/// The configuration of a cluster.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct Document {
    /// Properties of the cluster.
    pub(super) cluster: Blocks,
    /// Values for all resources and operations that do not set them.
    pub(super) defaults: Defaults,
    /// The attributes of each node. `$id` is its number, and `$type` may be `remote`.
    pub(super) nodes: Ordered<Blocks>,
    /// What each node offers to the `utilization` of resources.
    pub(super) capacities: Ordered<Blocks>,
    /// The pools for the disks of volumes, by name. Each has `lvm:GROUP`, `lvm-thin:GROUP/POOL`,
    /// `zfs:DATASET` or `directory:/PATH` for each of its nodes.
    pub(super) pools: Ordered<Ordered<Word>>,
    /// The replicated volumes, by name.
    pub(super) volumes: Ordered<Volume>,
    /// What the cluster runs.
    pub(super) resources: Vec<Spanned<Resource>>,
    /// Where resources run, and in which order.
    pub(super) constraints: Vec<Spanned<Constraint>>,
    /// Which fence devices are tried in which order.
    pub(super) fencing: Vec<Spanned<Fencing>>,
    /// Names for several resources. Constraints and `crm resource` accept them.
    pub(super) tags: Ordered<Vec<Word>>,
    /// Programs that are run when something happens, by id.
    pub(super) alerts: Ordered<Alert>,
    /// Pacemaker's access rules. They apply if `enable-acl` is true.
    pub(super) access: Vec<Spanned<Access>>,
    /// How objects are spelled in crm text and XML. It has no effect on the cluster.
    pub(super) notation: Ordered<Notation>,
}

/// Fencing levels. Without `node`, `pattern` or `attribute` they apply to every node.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Fencing {
    /// The node that they fence.
    pub(super) node: Option<Word>,
    /// A regular expression for the names of the nodes.
    pub(super) pattern: Option<Word>,
    /// One attribute of the nodes, with its value.
    pub(super) attribute: Option<Ordered<String>>,
    /// The devices of each level. All of a level must succeed, or the next is tried.
    pub(super) levels: Vec<Vec<Word>>,
}

/// Default values.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct Defaults {
    /// Default meta attributes of resources.
    pub(super) resources: Blocks,
    /// Default attributes of operations.
    pub(super) operations: Blocks,
}

/// A replicated volume.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Volume {
    /// Its size, such as `20GiB`. With `auto`, an existing volume keeps its size.
    pub(super) size: Word,
    /// The path of its block device. The default is `/dev/crm/by-name/NAME`.
    pub(super) device: Option<String>,
    /// The TCP port for replication. The default is 7789; below feature level 6, the next free one.
    pub(super) port: Option<u16>,
    /// Identifies its first data. The cluster chooses it.
    pub(super) day0: Option<Word>,
    /// The disks start with equal data, so nothing is copied.
    #[serde(default)]
    pub(super) assume_clean: bool,
    /// The device has sectors of 512 bytes instead of 4096, for data from a disk with such sectors.
    #[serde(default)]
    pub(super) small_sectors: bool,
    /// The disk on each node, or `"@POOL"`. The data of the first is copied to the others.
    #[serde(default)]
    pub(super) replicas: Ordered<String>,
    /// How many replicas it has. The cluster chooses the nodes of those that are not named.
    pub(super) replica_count: Option<usize>,
    /// The pool of these replicas.
    pub(super) pool: Option<Word>,
    /// The nodes whose replica is far: writes do not wait for it, and only a person promotes it.
    #[serde(default)]
    pub(super) far: Vec<Word>,
    /// Options such as `snapshot-every`, `spread`, `rebuild-after` and `after-sb-0pri`.
    #[serde(default)]
    pub(super) options: Ordered<String>,
}

/// A resource or a template. It has exactly one of the first six fields.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct Resource {
    /// The id of a resource that one agent runs.
    pub(super) primitive: Option<Word>,
    /// The id of what several primitives have in common. It does not run.
    pub(super) template: Option<Word>,
    /// The id of a group, whose members run in order on one node.
    pub(super) group: Option<Word>,
    /// The id of a resource that runs on several nodes.
    pub(super) clone: Option<Word>,
    /// The id of a clone of which one instance is promoted.
    pub(super) promotable: Option<Word>,
    /// The id of a set of containers.
    pub(super) bundle: Option<Word>,
    /// The agent, such as `ocf:heartbeat:IPaddr2` or `systemd:nginx`, or `@TEMPLATE`.
    pub(super) agent: Option<Word>,
    /// Free text.
    pub(super) description: Option<String>,
    /// Parameters of the agent. In a list of sets, each may have `$rule` and `$score`.
    pub(super) params: Blocks,
    /// Meta attributes: how the cluster treats the resource.
    pub(super) meta: Blocks,
    /// What it needs of the `capacities` of its node.
    pub(super) utilization: Blocks,
    /// Each is a name with attributes, and perhaps `op_params` and `op_meta`.
    pub(super) operations: Vec<Spanned<Ordered<Blocks>>>,
    /// The id by which others refer to its operations.
    pub(super) operations_id: Option<String>,
    /// The id of operations that it also has, or of the primitive with them.
    pub(super) operations_of: Option<String>,
    /// The order of its sections in crm text.
    pub(super) layout: Option<Spanned<Vec<String>>>,
    /// The primitives of a group.
    pub(super) members: Option<Vec<Spanned<Self>>>,
    /// What is cloned, or what runs in the containers.
    pub(super) of: Option<Box<Spanned<Self>>>,
    /// The containers, run by Docker: `image`, `replicas` and others.
    pub(super) docker: Option<Pairs>,
    /// The containers, run by Podman: `image`, `replicas` and others.
    pub(super) podman: Option<Pairs>,
    /// Containers of rkt. They can be read, but not run.
    pub(super) rkt: Option<Pairs>,
    /// The network of a bundle: `ip-range-start`, `control-port` and others.
    pub(super) network: Option<Pairs>,
    /// The ports of a bundle, by id.
    pub(super) ports: Ordered<Pairs>,
    /// The directories that are mounted in the containers, by id.
    pub(super) storage: Ordered<Pairs>,
}

/// A constraint.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Constraint {
    Location(Location),
    Colocate(Colocate),
    Order(Order),
    Ticket(Ticket),
}

/// Makes resources prefer or avoid nodes.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Location {
    /// Its id. The default is made from the names in it.
    pub(super) id: Option<Word>,
    /// The resource, tag or template.
    pub(super) resource: Option<Word>,
    /// A regular expression for the ids of the resources.
    pub(super) pattern: Option<Word>,
    /// Resource sets, instead of single resources.
    #[serde(default)]
    pub(super) sets: Vec<Spanned<Set>>,
    /// The node.
    pub(super) node: Option<Word>,
    /// A number, `inf` or `-inf`. With `-inf` the resource never runs there.
    pub(super) score: Option<Word>,
    /// Instead of node and score: rules as in crm text, such as `-inf: not_defined pingd`.
    #[serde(default)]
    pub(super) rules: Vec<Word>,
    /// The role that it applies to, such as `promoted`.
    pub(super) role: Option<Word>,
    /// Whether the node is probed: `always`, `never` or `exclusive`.
    pub(super) discovery: Option<String>,
    /// Deprecated: the constraint applies only while one of these rules holds.
    #[serde(default)]
    pub(super) lifetime: Vec<Word>,
}

/// Keeps resources together or apart.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Colocate {
    /// Its id. The default is made from the names in it.
    pub(super) id: Option<Word>,
    /// The resource that follows, as `ID` or `ID:ROLE`.
    pub(super) follower: Option<Word>,
    /// The resource that is followed, as `ID` or `ID:ROLE`.
    pub(super) leader: Option<Word>,
    /// A number, `inf` (the default) or `-inf`. A negative one keeps them apart.
    pub(super) score: Option<Word>,
    /// Nodes with the same value of this attribute count as one.
    pub(super) node_attribute: Option<String>,
    /// Whether the follower can make a running leader move.
    pub(super) influence: Option<bool>,
    /// Resource sets, instead of single resources.
    #[serde(default)]
    pub(super) sets: Vec<Spanned<Set>>,
    /// Deprecated: the constraint applies only while one of these rules holds.
    #[serde(default)]
    pub(super) lifetime: Vec<Word>,
}

/// Starts one resource before another.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Order {
    /// Its id. The default is made from the names in it.
    pub(super) id: Option<Word>,
    /// `mandatory` (the default), `optional` or `serialize`.
    pub(super) kind: Option<Word>,
    /// What comes first, as `ID` or `ID:ACTION`.
    pub(super) first: Option<Word>,
    /// What waits for it, as `ID` or `ID:ACTION`.
    pub(super) then: Option<Word>,
    /// Whether they stop in reverse order. The default is true.
    pub(super) symmetrical: Option<bool>,
    /// Deprecated: if false, one instance of the first clone is enough.
    pub(super) all_instances: Option<bool>,
    /// Resource sets, instead of single resources.
    #[serde(default)]
    pub(super) sets: Vec<Spanned<Set>>,
    /// Deprecated: the constraint applies only while one of these rules holds.
    #[serde(default)]
    pub(super) lifetime: Vec<Word>,
}

/// Lets resources run only while the cluster has a ticket.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Ticket {
    /// Its id. The default is made from the names in it.
    pub(super) id: Option<Word>,
    /// The name of the ticket.
    pub(super) name: Word,
    /// The resource, as `ID` or `ID:ROLE`.
    pub(super) resource: Option<Word>,
    /// Resource sets, instead of single resources.
    #[serde(default)]
    pub(super) sets: Vec<Spanned<Set>>,
    /// What the loss of the ticket leads to: `stop`, `demote`, `fence` or `freeze`.
    pub(super) loss_policy: Option<Word>,
}

/// A resource set.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Set {
    /// Its members.
    pub(super) resources: Vec<Word>,
    /// Whether each member depends on the one before it. The default is true.
    pub(super) sequential: Option<bool>,
    /// Whether the next set needs all members. The default is true.
    pub(super) require_all: Option<bool>,
    /// The role of the members.
    pub(super) role: Option<Word>,
    /// The action of the members in an order.
    pub(super) action: Option<Word>,
    /// The kind of the order between the members.
    pub(super) kind: Option<Word>,
    /// With `listed`, each member follows the next one instead.
    pub(super) ordering: Option<Word>,
    /// The score of the colocation between the members.
    pub(super) score: Option<Word>,
}

/// A program that is run when something happens.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Alert {
    /// The program. It has to be on every node.
    pub(super) path: String,
    /// Free text.
    pub(super) description: Option<String>,
    /// Environment variables for the program.
    #[serde(default)]
    pub(super) attributes: Blocks,
    /// `timeout`, `timestamp-format` and `enabled`.
    #[serde(default)]
    pub(super) meta: Blocks,
    /// Some of `nodes`, `fencing`, `resources` and `attributes`. Default: the first three.
    #[serde(default)]
    pub(super) select: Vec<Word>,
    /// The node attributes whose changes are reported. Default: all.
    #[serde(default)]
    pub(super) watched: Vec<String>,
    /// The program is run once for each recipient.
    #[serde(default)]
    pub(super) to: Vec<Recipient>,
}

/// A recipient of an alert.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Recipient {
    /// What the program gets as `CRM_alert_recipient`.
    pub(super) value: String,
    /// Free text.
    pub(super) description: Option<String>,
    /// More environment variables.
    #[serde(default)]
    pub(super) attributes: Blocks,
    /// Values that replace those of the alert.
    #[serde(default)]
    pub(super) meta: Blocks,
}

/// An access rule. It has exactly one of the first four fields.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct Access {
    /// The id of a list of permissions.
    pub(super) role: Option<Word>,
    /// A Unix user.
    pub(super) user: Option<Word>,
    /// A Unix group.
    pub(super) group: Option<Word>,
    /// A Unix user, as crmsh's old statement `user` defines one.
    pub(super) old_user: Option<Word>,
    /// The name of the user or group, if the id is another.
    pub(super) name: Option<String>,
    /// Free text.
    pub(super) description: Option<String>,
    /// The roles of the user or group.
    pub(super) roles: Vec<String>,
    /// As in crm text, such as `read cib` or `write meta:web:target-role`.
    pub(super) permissions: Vec<Word>,
}

/// The spelling of one object.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct Notation {
    /// It has `Promoted` and `Unpromoted`, not `Master` and `Slave`.
    pub(super) new_roles: bool,
    /// It leaves out the kind of its order, or its loss policy.
    pub(super) implied: bool,
    /// The order of its sections.
    pub(super) sections: Vec<String>,
}
