//! Arguments of `crm configure`.

use clap::Args;
use std::path::PathBuf;

/// `crm configure`.
#[derive(Debug, Args)]
#[command(after_help = format!(
    "Without WORDS: a session at the terminal, or statements from standard input.\n\
    With WORDS: one statement or command. A change is committed at once.\n\
    A commit that would delete a running resource or a volume in use is refused as a whole. Stop the resource first, \
    or use --force: `crm configure delete --force ID`, `crm --force configure ..`, or `commit --force` in a session.\n\
    Deleting a resource and defining it again in one session counts as a change: it needs no --force.\n\n{}",
    crate::verbs::overview()
))]
pub(crate) struct ConfigureArgs {
    /// Read statements from FILE instead.
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Also stop and delete what runs.
    #[arg(short = 'F', long)]
    pub(crate) force: bool,
    /// One statement or command.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "WORDS")]
    pub(crate) words: Vec<String>,
}
