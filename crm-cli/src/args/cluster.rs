//! Arguments of `crm cluster`.

use super::options::{Format, duration_ms};
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

/// `crm cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCmd {
    /// Create a cluster with this node as its first member.
    Init {
        /// The cluster's name.
        #[arg(long, default_value = "cluster")]
        name: String,
        #[command(flatten)]
        here: HereArgs,
    },
    /// Join this node to a cluster.
    Join {
        /// The member that made the token: `HOST` or `HOST:PORT`.
        peer: String,
        /// Token from `crm cluster token` on a member.
        #[arg(long)]
        token: String,
        /// Join as a witness: it votes, and runs no resources.
        #[arg(long)]
        witness: bool,
        #[command(flatten)]
        here: HereArgs,
    },
    /// Start the daemons on this node and wait until it is a member.
    #[command(
        after_help = "Needs the systemd units crm-blockd and crmd. If the daemons run already, it only ends the standby of\n\
        `crm cluster stop --keep-daemons`."
    )]
    Start(Members),
    /// Move all services off this node, then stop its daemons.
    #[command(
        after_help = "Services that no other node can run are stopped. What is in maintenance keeps running without the daemons.\n\
        Refused while a volume in use needs this node, as `crm node standby` is. `crm --force cluster stop` stops what uses it.\n\
        The node runs services again after `crm cluster start`, or after a restart of the machine."
    )]
    Stop {
        #[command(flatten)]
        args: StopArgs,
        #[command(flatten)]
        members: Members,
    },
    /// Stop this node as `crm cluster stop` does, then start it again.
    Restart {
        /// Wait this long for volumes that need this node, and then this long for the services to
        /// leave.
        #[arg(long, value_parser = duration_ms, value_name = "TIME")]
        timeout: Option<u64>,
        #[command(flatten)]
        members: Members,
    },
    /// Start the daemons of this node when the machine starts.
    Enable,
    /// Do not start the daemons of this node when the machine starts.
    Disable,
    /// Wait until this node is a member. For scripts.
    #[command(name = "wait_for_startup", alias = "wait-for-startup")]
    WaitForStartup {
        /// How long to wait at most: `30` (seconds), `5min`.
        #[arg(value_parser = duration_ms, default_value = "60s")]
        timeout: u64,
    },
    /// List what needs attention, a line each. Exit code 1 if there is anything.
    Health,
    /// Change the name of the cluster. Nothing stops.
    Rename {
        /// The new name.
        name: String,
    },
    /// Cause a failure on purpose, and report how the cluster recovers.
    #[command(name = "crash_test", alias = "crash-test")]
    CrashTest(CrashTestArgs),
    /// Run a command on all members, or on some, through ssh.
    #[command(after_help = "Example: crm cluster run 'uptime; df -h /srv' alpha delta\n\
        The shell of each member reads CMD. The members are reached at their cluster addresses, all at the same time, without\n\
        a question for a password: keys must be set up. Exit code 1 if the command fails on any of them.")]
    Run {
        /// The command, as one word.
        #[arg(value_name = "CMD")]
        command: String,
        /// Only on these members.
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
    },
    /// Copy a file to the same place on all other nodes, or on some members, through scp.
    #[command(
        after_help = "Example: crm cluster copy /etc/exports\nA witness gets the file only if it is named. See `crm cluster run --help`."
    )]
    Copy {
        /// The file.
        file: PathBuf,
        /// Only to these members.
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
    },
    /// Remove a node permanently. It can join again only with a new token, as a new member.
    #[command(
        after_help = "Refused while the node runs resources (first: `crm node standby NODE --wait`), has a replica of a volume,\n\
        or is needed for quorum. --force is for a node that is off and stays off: what it was last known to run is ignored.\n\
        Locations and fencing levels that name the node are deleted too; `crm log` has the version before."
    )]
    Remove {
        /// The node.
        node: String,
        /// Remove a node that is off and stays off, whatever it was last known to run.
        #[arg(long)]
        force: bool,
    },
    /// Remove this node from the cluster and end its crmd. Drain it first: `crm node standby
    /// --wait`.
    Leave,
    /// Change the addresses of this node without stopping anything. The machine must already have
    /// the new addresses.
    #[command(
        after_help = "Run it on the node itself. Give all addresses, also those that stay. The node listens on the new ones, writes them\n\
        to node.yaml, announces them to the cluster, and then stops listening on the old ones. Its volumes go on at the new addresses.\n\
        Below feature level 6, a node with a replica has to keep the host of its first address."
    )]
    Address {
        /// Name of this node.
        node: String,
        /// `HOST:PORT` at which the other nodes reach it.
        address: String,
        /// Its `HOST:PORT` on another network; repeat the option for each.
        #[arg(long = "link", value_name = "HOST:PORT")]
        links: Vec<String>,
    },
    /// Replace the key and certificate of nodes without stopping anything. The old certificate is
    /// revoked.
    Rotate {
        /// The node.
        #[arg(required_unless_present = "all")]
        node: Option<String>,
        /// All members, one after the other.
        #[arg(long, conflicts_with = "node")]
        all: bool,
    },
    /// Create a token that lets a node join.
    Token {
        /// How long the token is valid.
        #[arg(long, value_parser = duration_ms, default_value = "1h", value_name = "TIME")]
        ttl: u64,
    },
    /// After a disaster: continue without the other voters. They must be off: `crm node fence NODE
    /// --confirm`.
    Force {
        /// Continue even if the others may still run. The cluster can split in two; `crm cluster
        /// merge` reunites it.
        #[arg(long)]
        accept_divergence: bool,
    },
    /// End the wait of `wait_for_all` on this node and the nodes that it reaches. The missing nodes
    /// must be off.
    Unblock,
    /// Reunite two nodes that both continued alone: show how their configurations differ, or merge
    /// them with --keep.
    #[command(
        after_help = "Without --keep nothing is changed. Changes that only one side made are merged; where both changed an object, choose\n\
        with --prefer or --take. Run --keep on NODE: the merged configuration is committed there. The other node stops its\n\
        resources, saves its state in given-up/ of its data directory, and joins again as a new voter.\n\
        The data of volumes is not merged: see `crm volume status`."
    )]
    Merge(MergeArgs),
    /// Show members, leader, quorum and links.
    Status {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
}

/// One of two diverged sides, as seen from this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum PreferredSide {
    /// This node's side.
    Ours,
    /// The other node's side.
    Theirs,
}

/// `crm cluster merge`.
#[derive(Debug, Args)]
pub(crate) struct MergeArgs {
    /// Keep the state of NODE, which must be this node. The other node gives up its own.
    #[arg(long, value_name = "NODE")]
    pub(crate) keep: Option<String>,
    /// Which side's version to keep where both have changed an object.
    #[arg(long, value_enum)]
    pub(crate) prefer: Option<PreferredSide>,
    /// Which side's version of one object to keep, as `theirs:ID`; may be repeated.
    #[arg(long, value_parser = taken, value_name = "SIDE:ID")]
    pub(crate) take: Vec<(PreferredSide, String)>,
    /// Do not ask for confirmation.
    #[arg(long, requires = "keep")]
    pub(crate) yes: bool,
}

fn taken(text: &str) -> Result<(PreferredSide, String), String> {
    let wrong = || format!("`{text}` is not ours:ID or theirs:ID");
    let (side, object) = text.split_once(':').ok_or_else(wrong)?;
    let side = PreferredSide::from_str(side, false).map_err(|_| wrong())?;
    Ok((side, object.to_owned()))
}

/// The members whose daemons are started or stopped, if not this one.
#[derive(Debug, Args)]
pub(crate) struct Members {
    /// On all members, through ssh.
    #[arg(long, conflicts_with = "nodes")]
    pub(crate) all: bool,
    /// On these members, through ssh.
    #[arg(value_name = "NODE")]
    pub(crate) nodes: Vec<String>,
}

/// `crm cluster crash_test`.
#[derive(Debug, Args)]
pub(crate) struct CrashTestArgs {
    /// Kill crmd on this node. systemd starts it again; if that is slow, the node is fenced.
    #[arg(long, aliases = ["kill-pacemakerd", "kill-corosync"], required_unless_present = "fence_node")]
    pub(crate) kill_crmd: bool,
    /// Reboot a node through its fence device, without a shutdown.
    #[arg(long, value_name = "NODE", conflicts_with = "kill_crmd")]
    pub(crate) fence_node: Option<String>,
    /// Do not ask for confirmation.
    #[arg(short, long, alias = "yes")]
    pub(crate) force: bool,
}

/// `crm cluster stop`.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct StopArgs {
    /// Only move the services away. For the shutdown of the machine: when the time is up, it goes
    /// on with a message.
    #[arg(long)]
    pub(crate) keep_daemons: bool,
    /// Wait this long for volumes that need this node, and then this long for the services to
    /// leave. Default: do not wait for volumes, 5min for services.
    #[arg(long, value_parser = duration_ms, value_name = "TIME")]
    pub(crate) timeout: Option<u64>,
}

/// This node, for `init` and `join`.
#[derive(Debug, Args)]
pub(crate) struct HereArgs {
    /// This node's name. Default: the host name.
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// `HOST:PORT` at which the other nodes reach this one. Default: this machine's address, if the
    /// choice is clear.
    #[arg(long)]
    pub(crate) address: Option<String>,
    /// Its `HOST:PORT` on another network; repeat the option for each. Link i of a node connects to
    /// link i of the others.
    #[arg(long = "link", value_name = "HOST:PORT")]
    pub(crate) links: Vec<String>,
    /// Also start the daemons, now and at each boot.
    #[arg(long)]
    pub(crate) start: bool,
}
