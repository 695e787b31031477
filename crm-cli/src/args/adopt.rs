//! Arguments of `crm adopt`.

use clap::Subcommand;
use std::path::PathBuf;

/// The steps from Pacemaker and DRBD to crm.
#[derive(Debug, Subcommand)]
pub(crate) enum AdoptCmd {
    /// Compare Pacemaker's transitions of the last week with what crm would have done.
    Shadow {
        /// Watch the coming week instead, and report each transition as it happens.
        #[arg(short, long)]
        follow: bool,
        /// Where Pacemaker saves the inputs of its transitions.
        #[arg(long, value_name = "DIR", default_value = "/var/lib/pacemaker/pengine")]
        inputs: PathBuf,
    },
    /// Take the services over. Those on DRBD stop once, and their data stays in place.
    #[command(alias = "takeover")]
    TakeOver {
        /// Only check, and show what would be done.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask.
        #[arg(short, long)]
        yes: bool,
    },
    /// Give the services back to Pacemaker, also after a takeover that has failed half way.
    HandBack {
        /// Do not ask.
        #[arg(short, long)]
        yes: bool,
    },
    /// End the adoption. After this there is no way back.
    Finish,
}
