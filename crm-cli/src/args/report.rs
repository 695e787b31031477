//! Arguments of `crm report`.

use clap::Args;
use std::path::PathBuf;

/// `crm report`.
#[derive(Debug, Args)]
#[command(
    after_help = "The file has the status, the configuration and its history, the volumes, the log of both daemons, and what\n\
    `crm doctor` finds. Passwords are replaced by `***`; keys and tokens are never read. Run it on each node: the logs\n\
    are those of this node.\n\
    Example: crm report -f 2h incident.tar.gz"
)]
pub(crate) struct ReportArgs {
    /// Start of the logs: `2h` (ago), `yesterday`, `2026-03-01 12:00`.
    #[arg(short = 'f', long, value_name = "FROM", default_value = "12h")]
    pub(crate) from: String,
    /// End of the logs. Default: now.
    #[arg(short = 't', long, value_name = "TO")]
    pub(crate) to: Option<String>,
    /// A log file to add.
    #[arg(short = 'l', long, value_name = "FILE")]
    pub(crate) log: Option<PathBuf>,
    /// Also hide the values of parameters whose names match this regular expression.
    #[arg(short = 'p', long = "hide", value_name = "PATTERN")]
    pub(crate) patterns: Vec<String>,
    /// Accepted as in crmsh. No other node is asked, so no user is needed.
    #[arg(short = 'u', hide = true)]
    pub(crate) user: Option<String>,
    /// The file to write. Default: `crm-report-NODE-TIME.tar.gz` in the current directory.
    pub(crate) file: Option<PathBuf>,
}
