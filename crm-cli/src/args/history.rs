//! Arguments of `crm history`.

use clap::Subcommand;

/// `crm history`.
#[derive(Debug, Subcommand)]
pub(crate) enum HistoryCmd {
    /// List what has happened to the configuration, the quorum, nodes, resources and replicas.
    Events,
    /// List the events of some resources.
    Resource {
        /// The resources. A group or clone includes its members.
        #[arg(required = true)]
        resources: Vec<String>,
    },
    /// List the events of some nodes.
    Node {
        /// The nodes.
        #[arg(required = true)]
        nodes: Vec<String>,
    },
    /// Show an earlier configuration.
    Show {
        /// A version of `crm log`, `-1` for the one before the present one, or `live`.
        #[arg(allow_negative_numbers = true)]
        version: String,
    },
    /// Show how two versions of the configuration differ.
    Diff {
        /// The older version, written as for `show`.
        #[arg(allow_negative_numbers = true)]
        old: String,
        /// The newer version.
        #[arg(allow_negative_numbers = true, default_value = "live")]
        new: String,
    },
    /// Show the log of the daemons on this node.
    Log {
        /// Since when: `2h`, `yesterday`, `'2026-03-01 12:00'`.
        #[arg(short, long, default_value = "1h", value_name = "TIME")]
        from: String,
    },
}
