//! Selects, lists and runs tests with nextest.

use crate::exec::{self, cargo, read};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Which kinds of tests a [`Selection`] takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ignored {
    /// Those without `#[ignore]`.
    No,
    /// Those with it.
    Only,
    /// Both.
    Too,
}

/// Some tests of the workspace. The `default-filter` does not narrow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Selection {
    /// A filterset of nextest.
    pub(crate) filter: &'static str,
    pub(crate) ignored: Ignored,
}

impl Selection {
    /// Names the whole workspace: a single package would be built again, with other features.
    fn command(self, verb: &str) -> Command {
        let ignored = match self.ignored {
            Ignored::No => "default",
            Ignored::Only => "only",
            Ignored::Too => "all",
        };
        let mut command = cargo(&["nextest", verb, "--workspace", "--locked", "--color", "never"]);
        command.args(["--ignore-default-filter", "--run-ignored", ignored, "-E", self.filter]);
        command
    }

    /// Returns the command that runs the tests, and shows all their output.
    pub(crate) fn run(self) -> Command {
        let mut command = self.command("run");
        command.args(["--profile", "accept", "--no-tests", "fail"]);
        command
    }

    /// Returns the tests in a workspace, each as `PROGRAM NAME`.
    pub(crate) fn list(self, workspace: &Path) -> Result<BTreeSet<String>, String> {
        let mut command = self.command("list");
        command.args(["--profile", "default", "--cargo-quiet", "--message-format", "oneline"]);
        Ok(read(command.current_dir(workspace))?.lines().map(str::to_owned).collect())
    }
}

/// Returns whether nextest is installed.
pub(crate) fn is_installed() -> bool {
    exec::works("cargo", &["nextest", "--version"])
}
