//! Arguments of `crm cib`.

use clap::{Subcommand, ValueEnum};

/// `crm cib`.
#[derive(Debug, Subcommand)]
#[command(
    after_help = "A shadow is a copy of the configuration. Changes of it do nothing until it is committed.\n\
    `crm -c SHADOW COMMAND` works on a shadow; at the prompt, `cib use SHADOW` does.\n\
    `configure`, `apply` and what only shows something work on a shadow. Other commands are refused meanwhile.\n\n\
    Example:\n  crm cib new test\n  crm -c test configure primitive web Dummy\n  crm cib diff test\n  crm cib commit test"
)]
pub(crate) enum CibCmd {
    /// Copy the cluster's configuration to a new shadow. At the prompt, it is then in use.
    New {
        /// Name of the shadow.
        #[arg(default_value = "draft")]
        shadow: String,
        /// Replace a shadow of this name.
        #[arg(long)]
        force: bool,
        /// crmsh's words: `force` is `--force`; `empty` starts without resources and options.
        #[arg(value_enum, hide_possible_values = true)]
        words: Vec<NewWord>,
    },
    /// At the prompt: work on a shadow from now on, or on the cluster's own configuration (`live`).
    Use {
        /// The shadow.
        #[arg(default_value = "live")]
        shadow: String,
        /// Accepted as in crmsh; the status is always that of the cluster.
        #[arg(value_parser = ["withstatus"], hide = true)]
        status: Option<String>,
    },
    /// Make a shadow the configuration of the cluster.
    #[command(
        after_help = "Refused if the configuration has changed since the shadow was made, or if this would delete what runs.\n\
        `crm --force cib commit SHADOW` does it anyway."
    )]
    Commit {
        /// The shadow. Default: the one in use.
        shadow: Option<String>,
    },
    /// Show what the commit of a shadow would change.
    Diff {
        /// The shadow. Default: the one in use.
        shadow: Option<String>,
    },
    /// List the shadows.
    List,
    /// Delete a shadow.
    Delete {
        /// The shadow.
        shadow: String,
    },
    /// Copy the cluster's configuration to a shadow again. Its changes are lost.
    Reset {
        /// The shadow. Default: the one in use.
        shadow: Option<String>,
    },
}

/// Words after `crm cib new`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum NewWord {
    /// Replace a shadow of this name.
    Force,
    /// Without resources, constraints and options.
    Empty,
    /// Accepted as in crmsh; the status is always that of the cluster.
    Withstatus,
}
