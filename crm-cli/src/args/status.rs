//! Arguments of `crm status`.

use super::options::Format;
use crate::fail::Fail;
use clap::{Args, ValueEnum};

/// `crm status`.
#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes of --check: 0 all is well; 1 warning: a node is in standby or offline, a replica is not up to date, \
    or fencing is suspended; 2 critical: a resource that should run does not, or there is no quorum; 3 the cluster does \
    not answer. The output is one line, as monitoring systems expect it.\n\
    Without --check, the exit code says only whether the status could be shown."
)]
#[expect(clippy::struct_excessive_bools, reason = "each is one option of the command line")]
pub(crate) struct StatusArgs {
    /// Print one line and set the exit code, for monitoring systems.
    #[arg(long)]
    pub(crate) check: bool,
    /// Group the resources by node.
    #[arg(short = 'n', long)]
    pub(crate) by_node: bool,
    /// Also show the attributes of nodes.
    #[arg(short = 'A', long = "show-node-attributes")]
    pub(crate) attributes: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Format,
    /// Accepted for compatibility: inactive resources are always shown.
    #[arg(short = 'r', long)]
    pub(crate) inactive: bool,
    /// Accepted as in `crm_mon`: the status is shown once. `crm monitor` repeats it.
    #[arg(short = '1', long = "one-shot", hide = true)]
    pub(crate) once: bool,
    /// Accepted as in `crm_mon`: fail counts are always shown.
    #[arg(short = 'f', long = "failcounts", hide = true)]
    pub(crate) failures: bool,
    /// Accepted as in `crm_mon`; without effect.
    #[arg(short = 'R', long = "show-detail", hide = true)]
    pub(crate) detail: bool,
    /// The same options as words, as in crmsh: `bynode`, `inactive`.
    #[arg(value_enum, hide_possible_values = true)]
    pub(crate) words: Vec<StatusWord>,
}

/// crmsh's words after `crm status`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum StatusWord {
    /// By node.
    Bynode,
    /// Inactive too.
    Inactive,
    /// Everything.
    Full,
    /// Fail counts (always shown).
    Failcounts,
    /// More details (always shown).
    Detail,
    /// More details (always shown).
    Verbose,
    /// As XML: not supported.
    Xml,
    /// As a web page: not supported.
    Html,
    /// A line for each resource type: not supported.
    Brief,
    /// The history of operations: not supported.
    Ops,
    /// The history of operations with times: not supported.
    Timing,
    /// The tickets of sites: not supported.
    Tickets,
    /// Without the summary: not supported.
    Noheaders,
    /// Only the resources: not supported.
    Quiet,
}

impl StatusArgs {
    /// Refuses the words of crmsh that are not supported.
    pub(crate) fn supported(&self) -> Result<(), Fail> {
        let instead = |word: &StatusWord| match word {
            StatusWord::Bynode
            | StatusWord::Inactive
            | StatusWord::Full
            | StatusWord::Failcounts
            | StatusWord::Detail
            | StatusWord::Verbose => None,
            StatusWord::Xml => Some(("xml", "crm status -o json")),
            StatusWord::Html => Some(("html", "crm status -o json")),
            StatusWord::Brief => Some(("brief", "crm status --check")),
            StatusWord::Ops => Some(("ops", "crm resource operations")),
            StatusWord::Timing => Some(("timing", "crm resource operations")),
            StatusWord::Tickets => Some(("tickets", "crm site ticket show TICKET")),
            StatusWord::Noheaders => Some(("noheaders", "crm resource status")),
            StatusWord::Quiet => Some(("quiet", "crm resource status")),
        };
        match self.words.iter().find_map(instead) {
            Some((word, instead)) => {
                Err(Fail::with_remedy(format!("`crm status {word}` is not supported"), instead))
            }
            None => Ok(()),
        }
    }
}

/// `crm safe`.
#[derive(Debug, Args)]
#[command(
    after_help = "It counts votes, fence devices, good copies of volumes, capacity, constraints and missing agents.\n\
    With NODE, the exit code is 0 if that member can stop cleanly: crm safe alpha && reboot\n\
    Without NODE, it is 0 if any one member can stop or fail."
)]
pub(crate) struct SafeArgs {
    /// A node or witness. Default: all that are alive.
    pub(crate) node: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Format,
}
