//! Arguments of `crm resource`.

use super::node::AttributeVerb;
use super::options::{Format, WaitArgs, duration_ms, yes_or_no};
use clap::{Args, Subcommand, ValueEnum};

/// `crm resource`.
#[derive(Debug, Subcommand)]
pub(crate) enum ResourceCmd {
    /// Start resources (`target-role=Started`).
    Start(ResourceArgs),
    /// Stop resources (`target-role=Stopped`).
    Stop(ResourceArgs),
    /// Stop resources and start them again. Waits for both.
    Restart(ResourceArgs),
    /// Allow promotable resources to be promoted (`target-role=Promoted`).
    Promote(ResourceArgs),
    /// Keep promotable resources unpromoted (`target-role=Unpromoted`).
    Demote(ResourceArgs),
    /// Let the cluster start, stop and recover resources again (`is-managed=true`).
    Manage(ResourceArgs),
    /// Stop managing resources (`is-managed=false`). They keep running.
    Unmanage(ResourceArgs),
    /// Leave a resource as it is, without monitors, or end that (`off`).
    Maintenance {
        /// The resource: a primitive, group or clone.
        resource: String,
        /// Begin or end the maintenance. Default: on.
        #[arg(value_name = "on|off", value_parser = yes_or_no)]
        on: Option<bool>,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Move a resource to another node, and wait until it runs there.
    #[command(visible_alias = "migrate")]
    Move(MoveArgs),
    /// Keep a resource off a node until `clear`.
    Ban(BanArgs),
    /// Delete the locations of `ban` and `move --keep`, so that the cluster chooses the node again.
    #[command(visible_aliases = ["unmove", "unban", "unmigrate"])]
    Clear {
        /// The resource that was named in `move` or `ban`.
        resource: String,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Set, show or delete a parameter of a resource's agent.
    Param(ValueArgs),
    /// Keep a password of a resource in a file of the nodes instead of the configuration.
    Secret(SecretArgs),
    /// Set, show or delete a meta attribute of a resource.
    Meta(ValueArgs),
    /// Set, show or delete the capacity that a resource needs on a node.
    Utilization(ValueArgs),
    /// Show or delete the fail count of a resource on a node.
    Failcount {
        /// The resource: a primitive, group or clone.
        resource: String,
        /// What to do. Only 0 can be set.
        #[arg(value_enum, value_name = "ACTION")]
        verb: AttributeVerb,
        /// The node.
        node: String,
        /// The new value.
        value: Option<String>,
    },
    /// Forget failures and check again what runs.
    #[command(visible_aliases = ["refresh", "reprobe"])]
    Cleanup {
        /// The resources. Default: all that have failed. The last word may be a node: only there.
        #[arg(value_name = "RESOURCE")]
        words: Vec<String>,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Show where resources run.
    #[command(visible_aliases = ["show", "list", "locate"])]
    Status {
        /// Only this resource.
        resource: Option<String>,
        /// Exit with 1 if something does not run as it should. What is stopped on purpose is right.
        #[arg(long)]
        check: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Show the last operations of resources, with their results.
    Operations {
        /// Only this resource.
        resource: Option<String>,
        /// Only on this node.
        node: Option<String>,
    },
    /// Show the constraints of a resource, and those of what contains it or is inside it.
    Constraints {
        /// The resource: a primitive, group or clone.
        resource: String,
    },
    /// Show the score of each node for each resource.
    Scores {
        /// Only this resource.
        resource: Option<String>,
    },
    /// Write a trace of an agent's actions to files.
    #[command(
        after_help = "Each action writes a file in /var/lib/heartbeat/trace_ra/AGENT/ on the node that runs it.\n\
                      Agents that are shell scripts of resource-agents can do this. `crm resource untrace` ends it."
    )]
    Trace(TraceArgs),
    /// End `trace`. The files stay.
    Untrace(TraceArgs),
}

/// Which resources.
#[derive(Debug, Args)]
pub(crate) struct ResourceArgs {
    /// The resources: primitives, groups or clones. All of them change together.
    #[arg(value_name = "RESOURCE", required = true)]
    pub(crate) resources: Vec<String>,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// A resource and a node.
#[derive(Debug, Args)]
pub(crate) struct PlaceArgs {
    /// The resource: a primitive, group or clone. Of a promotable clone, `move` moves the promoted
    /// instance.
    pub(crate) resource: String,
    /// The node. Default: the one where the resource runs now, which it leaves.
    pub(crate) node: Option<String>,
    /// What crmsh also accepts here: a lifetime, `force`.
    #[arg(hide = true)]
    pub(crate) more: Vec<String>,
}

/// `crm resource move`.
#[derive(Debug, Args)]
#[command(
    after_help = "The command makes the location cli-prefer-RESOURCE (without NODE: cli-ban-RESOURCE-on-NODE) and deletes it \
    when the resource has arrived. It keeps the location, and says so, if the resource would go back without it. \
    The location also stays if the time is up first, or if the command is interrupted. `crm resource clear RESOURCE` deletes it.\n\
    Refused if the resource cannot run there, or if other resources would stop. `force` as the last word accepts the latter.\n\
    Example: crm resource move web delta"
)]
pub(crate) struct MoveArgs {
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    /// Keep the location, until `crm resource clear`.
    #[arg(long)]
    pub(crate) keep: bool,
    /// How long to wait at most.
    #[arg(long, value_parser = duration_ms, default_value = "60s", value_name = "TIME")]
    pub(crate) timeout: u64,
}

/// `crm resource ban`.
#[derive(Debug, Args)]
#[command(
    after_help = "The location cli-ban-RESOURCE-on-NODE holds until `crm resource clear RESOURCE`, also if no other node is left.\n\
    Refused if resources would stop now. `force` as the last word accepts that."
)]
pub(crate) struct BanArgs {
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// A value of a resource.
#[derive(Debug, Args)]
#[command(
    after_help = "If the cluster has to restart or move resources because of a change, the command says so first.\n\
    `show NAME` prints the value that counts, also if a group, clone or default sets it. It exits with 1 if there is none.\n\
    Example: crm resource param web set port 8080"
)]
pub(crate) struct ValueArgs {
    /// The resource: a primitive, group or clone.
    pub(crate) resource: String,
    /// What to do.
    #[arg(value_enum, value_name = "ACTION")]
    pub(crate) verb: AttributeVerb,
    /// The name. `show` without it shows all that the resource itself sets.
    pub(crate) name: Option<String>,
    /// The value, for `set`.
    #[arg(allow_hyphen_values = true)]
    pub(crate) value: Option<String>,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// What to do with a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SecretVerb {
    /// Write it to a file on all nodes, and refer to the file.
    Set,
    /// Delete the parameter. The file stays.
    Delete,
    /// Show the reference.
    Show,
    /// Check that this node can read it.
    Check,
}

/// `crm resource secret`.
#[derive(Debug, Args)]
#[command(
    after_help = "Without VALUE, `set` asks for it, or reads standard input. So it does not get into the history of the shell.\n\
    Example: crm resource secret db set password"
)]
pub(crate) struct SecretArgs {
    /// The resource: a primitive, group or clone.
    pub(crate) resource: String,
    /// What to do.
    #[arg(value_enum, value_name = "ACTION")]
    pub(crate) verb: SecretVerb,
    /// The parameter.
    pub(crate) param: String,
    /// The secret, for `set`.
    #[arg(allow_hyphen_values = true)]
    pub(crate) value: Option<String>,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// Which actions of which agent.
#[derive(Debug, Args)]
pub(crate) struct TraceArgs {
    /// The resource: a primitive.
    pub(crate) resource: String,
    /// Only this action: start, stop, monitor, promote, demote. Default: all.
    #[arg(value_name = "ACTION")]
    pub(crate) op: Option<String>,
}
