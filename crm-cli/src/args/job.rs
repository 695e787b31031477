//! Arguments of `crm job` and `crm delete`.

use super::options::{Format, duration_ms};
use clap::{Args, Subcommand};

/// `crm job`.
#[derive(Debug, Subcommand)]
pub(crate) enum JobCmd {
    /// List the open jobs and the last ones that have ended.
    List {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Show how far a job is, or how it has ended.
    Show {
        /// Its number.
        id: u64,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Wait for the end of a job. Exit code 0 means that it has finished.
    Wait {
        /// Its number.
        id: u64,
        /// How long to wait at most.
        #[arg(long, value_parser = duration_ms, default_value = "5min", value_name = "TIME")]
        timeout: u64,
    },
    /// Stop a job, and take back what it has changed.
    Cancel {
        /// Its number.
        id: u64,
        /// How long to wait at most.
        #[arg(long, value_parser = duration_ms, default_value = "5min", value_name = "TIME")]
        timeout: u64,
    },
}

/// `crm delete`.
#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// The name that `crm create` gave it, or any group, clone or primitive.
    pub(crate) service: String,
    /// Do not ask. In a script, a service with a volume needs this.
    #[arg(long)]
    pub(crate) force: bool,
    /// Erase the signatures on its disks, so that `crm create` takes them again. The data is lost.
    #[arg(long)]
    pub(crate) wipe: bool,
    /// Only show what would be deleted.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// How long to wait at most.
    #[arg(long, value_parser = duration_ms, default_value = "5min", value_name = "TIME")]
    pub(crate) timeout: u64,
}
