//! Arguments of `crm node`, `crm maintenance` and `crm disarm`.

use super::fence::FenceArgs;
use super::options::{WaitArgs, duration_ms};
use clap::{Args, Subcommand, ValueEnum};

/// `crm node`.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCmd {
    /// Move all resources off nodes. They stay members. Also works while a node is down.
    Standby(StandbyArgs),
    /// Let nodes run resources again.
    Online(NodeArgs),
    /// Move all replicas off a node into pools of other nodes, and give it no new ones.
    ///
    /// Each old replica goes only when the new one has all data. Services move with their volumes.
    Evacuate {
        /// The node.
        node: String,
        /// How long to wait at most. The job goes on after that.
        #[arg(long, value_parser = duration_ms, default_value = "24h", value_name = "TIME")]
        timeout: u64,
    },
    /// Run no operations on nodes. Their resources stay as they are.
    Maintenance(NodeArgs),
    /// End the maintenance of nodes.
    Ready(NodeArgs),
    /// Fence a node, or confirm that it is already off (`--confirm`).
    Fence(FenceArgs),
    /// Confirm that a lost node is off. If it still runs, this destroys data.
    Clearstate {
        /// The node.
        node: String,
    },
    /// Show the configured nodes and their attributes.
    #[command(visible_alias = "list")]
    Show {
        /// Only this node.
        node: Option<String>,
    },
    /// Set, show or delete an attribute of a node.
    #[command(after_help = "Example: crm node attribute alpha set site berlin")]
    Attribute(AttributeArgs),
    /// Set, show or delete a capacity of a node, which `placement-strategy` uses.
    #[command(after_help = "Example: crm node utilization alpha set memory 4096")]
    Utilization(AttributeArgs),
    /// Set, show or delete an attribute that a node keeps until its crmd ends.
    #[command(
        name = "status-attr",
        after_help = "Resource agents set these attributes too, for example promotion scores (`master-RESOURCE`).\n\
        Example: crm node status-attr alpha show master-db"
    )]
    StatusAttr(AttributeArgs),
    /// Remove a node permanently. The same as `crm cluster remove`.
    Delete {
        /// The node.
        node: String,
        /// Remove a node that is off and stays off, whatever it was last known to run.
        #[arg(long)]
        force: bool,
    },
}

/// What to do with an attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum AttributeVerb {
    /// Set it to VALUE.
    Set,
    /// Show it, or all without NAME.
    Show,
    /// Delete it.
    Delete,
}

/// `crm node attribute`, `utilization` and `status-attr`.
#[derive(Debug, Args)]
pub(crate) struct AttributeArgs {
    /// The node.
    pub(crate) node: String,
    /// What to do.
    #[arg(value_enum, value_name = "ACTION")]
    pub(crate) verb: AttributeVerb,
    /// The attribute. `show` without it shows all.
    pub(crate) name: Option<String>,
    /// The value, for `set`.
    #[arg(allow_hyphen_values = true)]
    pub(crate) value: Option<String>,
}

/// `on` or `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    /// Begin.
    On,
    /// End.
    Off,
}

/// `crm maintenance`.
#[derive(Debug, Args)]
#[command(
    after_help = "What is in maintenance is neither started, stopped, monitored nor recovered. It keeps running.\n\
    Without a name, this is the property maintenance-mode.\n\
    Example: crm maintenance on db"
)]
pub(crate) struct MaintenanceArgs {
    /// Begin or end the maintenance.
    #[arg(value_enum)]
    pub(crate) state: Switch,
    /// Only this resource or node.
    #[arg(value_name = "RESOURCE|NODE")]
    pub(crate) target: Option<String>,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// `crm disarm`.
#[derive(Debug, Args)]
#[command(
    after_help = "It ends after the given time, whatever happens. A node that loses quorum meanwhile still follows no-quorum-policy:\n\
    it cannot know whether the cluster was armed again. `crm node fence` still works."
)]
pub(crate) struct DisarmArgs {
    /// How long: `30min`, `1h`.
    #[arg(long = "for", value_parser = duration_ms, value_name = "TIME")]
    pub(crate) span: u64,
    /// The reason, shown by `crm status`.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

/// `crm node standby`.
#[derive(Debug, Args)]
#[command(
    after_help = "After the nodes a word may say how long: `forever` (until `crm node online`, the default) or `reboot` (until crmd\n\
    starts again there). Example: crm node standby alpha reboot\n\n\
    Refused while a volume in use needs the node, because another replica is still copying or its node is down. \
    One other replica must be up to date; of three or more replicas, most must be in service.\n\
    --wait first waits until no volume needs the node, and then until nothing runs on it; --timeout limits each of the two.\n\
    Not refused: a volume with only one replica, and one whose missing replicas are all on nodes in standby. Waiting would \
    not help there, and what uses the volume stops."
)]
pub(crate) struct StandbyArgs {
    /// Also stop services that use the last up-to-date copy of a volume.
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) args: NodeArgs,
}

/// Which nodes.
#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// The nodes. Default: this node.
    #[arg(value_name = "NODE")]
    pub(crate) nodes: Vec<String>,
    /// All nodes.
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}
