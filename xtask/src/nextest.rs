//! Selects, lists and runs tests with nextest.

use crate::exec::{self, cargo, read};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// A single package would be built again, with other features.
const WORKSPACE: &[&str] = &["--workspace"];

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
    /// `build` says which programs cargo builds.
    fn command(self, verb: &str, build: &[&str]) -> Command {
        let ignored = match self.ignored {
            Ignored::No => "default",
            Ignored::Only => "only",
            Ignored::Too => "all",
        };
        let mut command = cargo(&["nextest", verb, "--locked", "--color", "never"]);
        command.args(build);
        command.args(["--ignore-default-filter", "--run-ignored", ignored, "-E", self.filter]);
        command
    }

    /// Returns the command that runs the tests, and shows all their output.
    pub(crate) fn run(self) -> Command {
        self.run_in(WORKSPACE)
    }

    /// The same for tests of the simulator, in an optimised build. Sweeps are many times faster.
    pub(crate) fn sweep(self) -> Command {
        self.run_in(&["--package", "crm-sim", "--lib", "--cargo-profile", "sim"])
    }

    fn run_in(self, build: &[&str]) -> Command {
        let mut command = self.command("run", build);
        command.args(["--profile", "accept", "--no-tests", "fail"]);
        command
    }

    /// Returns the tests in a workspace, each as `PROGRAM NAME`.
    pub(crate) fn list(self, workspace: &Path) -> Result<BTreeSet<String>, String> {
        let mut command = self.command("list", WORKSPACE);
        command.args(["--profile", "default", "--cargo-quiet", "--message-format", "oneline"]);
        Ok(read(command.current_dir(workspace))?.lines().map(str::to_owned).collect())
    }
}

/// Returns whether nextest is installed.
pub(crate) fn is_installed() -> bool {
    exec::works("cargo", &["nextest", "--version"])
}
