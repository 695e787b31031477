//! Arguments of the commands that predict and explain: `simulate`, `why`, `audit`.

use super::options::{Format, yes_or_no};
use clap::{Args, ValueEnum};
use std::path::PathBuf;

/// Layouts of a simulation as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Style {
    /// What would be done, and why.
    #[default]
    Plain,
    /// The sections of `crm_simulate -S`.
    Pacemaker,
}

/// Formats of a file with a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum FileFormat {
    /// Pacemaker's CIB.
    Xml,
    /// The crm shell's text.
    Crm,
    /// YAML, as `crm export` writes it.
    Yaml,
}

/// Whose decisions are predicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Decider {
    /// This cluster's own.
    Crm,
    /// Pacemaker's, fencing included.
    Pacemaker,
}

/// Selects the cluster to look at, and what to assume about it.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct SceneArgs {
    /// Pacemaker's CIB (XML, with status), crm text or YAML instead of the live cluster; `-` =
    /// standard input.
    #[arg(short = 'x', long, alias = "xml-file", value_name = "FILE")]
    pub(crate) cib: Option<PathBuf>,
    /// The same as `--cib -`.
    #[arg(short = 'p', long = "xml-pipe", hide = true, conflicts_with = "cib")]
    pub(crate) pipe: bool,
    /// The live cluster (the default without `--cib`).
    #[arg(short = 'L', long = "live-check", hide = true, conflicts_with_all = ["cib", "pipe"])]
    pub(crate) live: bool,
    /// Format of FILE. Default: detected from its content.
    #[arg(long, value_enum)]
    pub(crate) format: Option<FileFormat>,
    /// Whose decisions to predict for FILE. Default: Pacemaker's for XML, crm's for crm text and
    /// YAML.
    #[arg(long = "as", value_enum, value_name = "WHO")]
    pub(crate) decider: Option<Decider>,
    /// Time at which rules and failures are evaluated: `2026-03-01 12:00:00Z`, or seconds since the
    /// epoch.
    #[arg(short = 't', long, alias = "set-datetime", value_name = "TIME")]
    pub(crate) at: Option<String>,
    /// As if this node were up.
    #[arg(short = 'u', long, value_name = "NODE", help_heading = "What if")]
    pub(crate) node_up: Vec<String>,
    /// As if this node had shut down cleanly.
    #[arg(short = 'd', long, value_name = "NODE", help_heading = "What if")]
    pub(crate) node_down: Vec<String>,
    /// As if this node were lost: it may still run resources.
    #[arg(short = 'f', long, alias = "node-fail", value_name = "NODE", help_heading = "What if")]
    pub(crate) node_lost: Vec<String>,
    /// As if this node were in standby.
    #[arg(long, value_name = "NODE", help_heading = "What if")]
    pub(crate) node_standby: Vec<String>,
    /// As if this node were not in standby.
    #[arg(long, value_name = "NODE", help_heading = "What if")]
    pub(crate) node_online: Vec<String>,
    /// As if this resource had failed (without OP: in its monitor).
    #[arg(long, value_name = "RSC[:OP]@NODE[=RC]", help_heading = "What if")]
    pub(crate) fail: Vec<String>,
    /// As if this operation had ended with this code; the interval in milliseconds.
    #[arg(
        short = 'i',
        long,
        alias = "op-inject",
        value_name = "RSC_OP_INTERVAL@NODE=RC",
        help_heading = "What if"
    )]
    pub(crate) op: Vec<String>,
    /// As if the cluster had quorum, or not.
    #[arg(short = 'q', long, value_name = "yes|no", value_parser = yes_or_no, help_heading = "What if")]
    pub(crate) quorum: Option<bool>,
    /// As if this ticket were granted to the cluster.
    #[arg(short = 'g', long, value_name = "TICKET", help_heading = "What if")]
    pub(crate) ticket_grant: Vec<String>,
    /// As if this ticket were revoked.
    #[arg(short = 'r', long, value_name = "TICKET", help_heading = "What if")]
    pub(crate) ticket_revoke: Vec<String>,
    /// As if this ticket were in standby: about to be revoked.
    #[arg(short = 'b', long, value_name = "TICKET", help_heading = "What if")]
    pub(crate) ticket_standby: Vec<String>,
    /// As if this ticket were not in standby.
    #[arg(short = 'e', long, value_name = "TICKET", help_heading = "What if")]
    pub(crate) ticket_activate: Vec<String>,
}

/// `crm simulate`.
#[derive(Debug, Args)]
#[command(
    after_help = "Nothing is changed. Exit codes: 0 simulated, whatever the result; 1 bad input; 2 the cluster does not answer."
)]
#[expect(clippy::struct_excessive_bools, reason = "each is one option of the command line")]
pub(crate) struct SimulateArgs {
    #[command(flatten)]
    pub(crate) scene: SceneArgs,
    /// As if this operation ended with this code when the plan executes it.
    #[arg(
        short = 'F',
        long,
        alias = "op-fail",
        value_name = "RSC_OP_INTERVAL@NODE=RC",
        help_heading = "What if"
    )]
    pub(crate) op_result: Vec<String>,
    /// Show the score of every node for every resource.
    #[arg(short, long, alias = "show-scores")]
    pub(crate) scores: bool,
    /// Write the transition graph as Pacemaker's XML.
    #[arg(short = 'G', long, alias = "save-graph", value_name = "FILE")]
    pub(crate) graph: Option<PathBuf>,
    /// Write the transition graph for graphviz.
    #[arg(short = 'D', long, alias = "save-dotfile", value_name = "FILE")]
    pub(crate) dot: Option<PathBuf>,
    /// Write the transition graph as an SVG image.
    #[arg(long, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,
    /// Only make the plan; do not simulate its execution.
    #[arg(long, conflicts_with = "op_result")]
    pub(crate) plan_only: bool,
    /// Plan again, and fence, until nothing changes any more.
    #[arg(long, conflicts_with = "plan_only")]
    pub(crate) settle: bool,
    /// Layout of the text.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) style: Style,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Format,
    /// Accepted as in `crm_simulate`; the plan's execution is simulated anyway, except with
    /// `--plan-only`.
    #[arg(short = 'S', long, hide = true)]
    pub(crate) simulate: bool,
    /// Accepted as in `crm_simulate`; without effect.
    #[arg(short = 'R', long, hide = true)]
    pub(crate) run: bool,
}

/// `crm why`.
#[derive(Debug, Args)]
#[command(
    after_help = "The first line is the answer. It is about the live cluster, or with --cib about the file."
)]
pub(crate) struct WhyArgs {
    /// A primitive, group, clone or volume.
    pub(crate) resource: String,
    /// Only about this node.
    pub(crate) node: Option<String>,
    #[command(flatten)]
    pub(crate) scene: SceneArgs,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Format,
}

/// `crm audit`.
#[derive(Debug, Args)]
#[command(
    after_help = "The exit code is 0 whatever is found. With --cib, the file is examined instead of the live cluster."
)]
pub(crate) struct AuditArgs {
    #[command(flatten)]
    pub(crate) scene: SceneArgs,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Format,
}
