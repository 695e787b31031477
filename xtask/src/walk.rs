//! Starts the programs of `tests/integration/walk`, which try to make an executable lose data.

use crate::exec::{self, Ran, command, read, root, say};
use std::path::Path;
use std::process::Command;

/// Returns the command for a line such as `walk.py --seed 1`.
pub(crate) fn program(line: &str, executable: &Path) -> Command {
    let (name, words) = line.split_once(' ').unwrap_or((line, ""));
    let mut python = command("/usr/bin/python3");
    python.arg("-Bu").arg(root().join("tests/integration/walk").join(name));
    python.arg("--exe").arg(executable).args(words.split_whitespace());
    python
}

/// Runs the walk of CI.
pub(crate) fn short(executable: &Path) -> Result<Ran, String> {
    let said = read(&mut program("walk.py --short", executable))?;
    say(said.trim_end());
    Ok(if said.lines().any(exec::tells_of_skip) { Ran::Skipped } else { Ran::Whole })
}
