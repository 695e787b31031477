//! Options before the command, as in crmsh.

use crate::shell::{Options, Waiting};
use clap::{Args, ValueEnum};

/// Options before the command.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is one option of the command line")]
pub(crate) struct GlobalArgs {
    /// After each change, wait until the cluster has carried it out.
    #[arg(short = 'w', long)]
    pub(crate) wait: bool,
    /// If the command begins a job, print its number and do not wait for it.
    #[arg(long, conflicts_with = "wait")]
    pub(crate) detach: bool,
    /// Work on a shadow copy of the configuration (see `crm cib --help`).
    #[arg(short = 'c', long = "cib", value_name = "SHADOW")]
    pub(crate) shadow: Option<String>,
    /// Leave `configure` without asking whether to commit.
    #[arg(short = 'n', long = "no")]
    pub(crate) no: bool,
    /// Accepted as in crmsh; the output never has colours.
    #[arg(short = 'D', long, value_enum, value_name = "TYPE", hide = true)]
    pub(crate) display: Option<Display>,
    /// Accepted as in crmsh; without effect.
    #[arg(short = 'd', long, hide = true)]
    pub(crate) debug: bool,
    /// Accepted as in crmsh; without effect.
    #[arg(short = 'R', long = "regression-tests", hide = true)]
    pub(crate) regression_tests: bool,
}

impl GlobalArgs {
    /// Sets what the options say.
    pub(crate) fn set(self, options: &mut Options) {
        options.waiting = match (self.wait, self.detach) {
            (true, _) => Waiting::Always,
            (false, true) => Waiting::Never,
            (false, false) => Waiting::AsUsual,
        };
        options.no = self.no;
        options.shadow = self.shadow.filter(|name| name != "live");
    }
}

/// How crmsh shows its output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Display {
    /// Without colours.
    Plain,
    /// With colours on a terminal.
    Color,
    /// With colours everywhere.
    ColorAlways,
    /// With keywords in capitals.
    Uppercase,
}
