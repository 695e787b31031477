//! Arguments of `crm events`, `crm incident`, `crm upgrade` and `crm drill`.

use super::options::{Format, duration_ms};
use super::web::lifetime_ms;
use clap::{Args, Subcommand, ValueEnum};
use std::net::IpAddr;
use std::path::PathBuf;

/// `crm events`.
#[derive(Debug, Args)]
#[command(after_help = "Each member numbers its timeline itself, so resume on the same member.")]
pub(crate) struct EventsArgs {
    /// Go on, and print a line for each change.
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Print the timeline of this last time instead: `10min`, `7d`.
    #[arg(long, value_name = "TIME", value_parser = lifetime_ms, conflicts_with = "after")]
    pub(crate) since: Option<u64>,
    /// Print the timeline after the event with this id instead; 0 for all of it.
    #[arg(long, value_name = "ID")]
    pub(crate) after: Option<u64>,
}

/// `crm incident`.
#[derive(Debug, Args)]
pub(crate) struct IncidentArgs {
    /// `last`, the number of an incident, or `list`.
    #[arg(default_value = "last")]
    pub(crate) which: String,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Format,
}

/// When a member reboots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Reboot {
    /// If a package asks for it, or the newest kernel in /boot does not run.
    Auto,
    /// Every member reboots.
    Always,
    /// No member reboots.
    Never,
}

/// `crm upgrade`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Without --package, --command or --reboot-only, it installs what `apt-get dist-upgrade` would.\n\
    It is a job: it goes on if you leave, and stops at the first thing that goes wrong."
)]
pub(crate) struct UpgradeArgs {
    #[command(subcommand)]
    pub(crate) control: Option<UpgradeCmd>,
    /// Install this file. It has to be at the same path on each member (`crm cluster copy`).
    #[arg(long, value_name = "FILE", group = "what")]
    pub(crate) package: Option<PathBuf>,
    /// Run this command line as root on each member instead.
    #[arg(long, value_name = "COMMAND", group = "what")]
    pub(crate) command: Option<String>,
    /// Install nothing, and reboot each member.
    #[arg(long, group = "what", conflicts_with = "reboot")]
    pub(crate) reboot_only: bool,
    /// When a member reboots afterwards.
    #[arg(long, value_enum, default_value = "auto", value_name = "WHEN")]
    pub(crate) reboot: Reboot,
    /// Only this member. It can be repeated, and sets the order.
    #[arg(long = "node", value_name = "MEMBER")]
    pub(crate) members: Vec<String>,
    /// Only show the order and the scripts.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Go on although services have no other node.
    #[arg(long)]
    pub(crate) force: bool,
    /// How long to watch at most.
    #[arg(long, value_parser = duration_ms, default_value = "24h", value_name = "TIME")]
    pub(crate) timeout: u64,
}

/// What can be done to an upgrade that runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Subcommand)]
pub(crate) enum UpgradeCmd {
    /// Finish the present member, and wait before the next one.
    Pause,
    /// Go on after a pause.
    Resume,
}

/// How a drill takes the service from its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Blow {
    /// Reboot the node through its fence device, without a shutdown.
    Fence,
    /// Move the service in order.
    Move,
}

/// `crm drill`.
#[derive(Debug, Args)]
#[command(
    after_help = "Run it on a node that does not run the service: the client runs in this command.\n\
    An NFS share needs no option. Exit code 1 means that an acknowledged record was lost.\n\
    Example: crm drill postgres --sql 'host=192.168.7.202 user=app dbname=app'"
)]
pub(crate) struct DrillArgs {
    /// The service.
    pub(crate) service: String,
    /// How it is taken from its node. Default: `fence`, or `move` if fencing is off.
    #[arg(long, value_enum, value_name = "HOW")]
    pub(crate) by: Option<Blow>,
    /// Write records to a file in this NFS export. Default: the export of the service.
    #[arg(long, value_name = "DIRECTORY", group = "client")]
    pub(crate) nfs: Option<String>,
    /// Insert rows with psql. It takes the password from ~/.pgpass or PGPASSWORD.
    #[arg(long, value_name = "CONNECTION", group = "client")]
    pub(crate) sql: Option<String>,
    /// Only connect to this TCP port, again and again.
    #[arg(long, value_name = "PORT", group = "client")]
    pub(crate) tcp: Option<u16>,
    /// The address for --nfs and --tcp. Default: that of the service.
    #[arg(long)]
    pub(crate) address: Option<IpAddr>,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
    /// How long the service may take to answer again.
    #[arg(long, value_parser = duration_ms, default_value = "5min", value_name = "TIME")]
    pub(crate) timeout: u64,
}
