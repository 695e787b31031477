//! Starts programs and prints lines.

use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Whether a comparison with outside material ran.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ran {
    Whole,
    /// The material or a program is missing on this machine.
    Skipped,
}

/// Prints a line. A closed output is not treated as an error.
pub(crate) fn say(line: &str) {
    drop(writeln!(std::io::stdout(), "{line}"));
}

/// Returns whether a line of a test's output says that it has not checked everything.
pub(crate) fn tells_of_skip(line: &str) -> bool {
    line.trim_start().starts_with("SKIPPED")
}

/// Describes an error with a file.
pub(crate) fn failed(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

/// Returns a command that runs in the workspace's root.
#[expect(clippy::disallowed_methods, reason = "xtask drives cargo and Debian's tools")]
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    command
}

/// Returns a command for the cargo that runs this program.
///
/// `cargo run` describes the package `xtask` in the environment. Build scripts that watch these
/// variables (ring's does) would run again each time `cargo build` and `cargo xtask` take turns.
pub(crate) fn cargo(words: &[&str]) -> Command {
    let program = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = command(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command.args(words);
    command
}

/// Returns the workspace's root.
pub(crate) fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_path_buf()
}

/// Returns the directory of the inputs from outside the repository. It may not exist.
pub(crate) fn cases() -> PathBuf {
    root().join(std::env::var_os("CRM_CASES").unwrap_or_default())
}

fn words(command: &Command) -> String {
    let mut all = vec![command.get_program().to_string_lossy().into_owned()];
    all.extend(command.get_args().map(|a| a.to_string_lossy().into_owned()));
    all.join(" ")
}

/// Runs a command to its end. Its output is passed through.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let said = words(command);
    let status = command.status().map_err(|e| format!("`{said}`: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("`{said}`: {status}")) }
}

/// Runs a command to its end and returns its standard output. Its standard error is passed through.
pub(crate) fn read(command: &mut Command) -> Result<String, String> {
    let said = words(command);
    let output = command.stderr(Stdio::inherit()).output().map_err(|e| format!("`{said}`: {e}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        Ok(text)
    } else {
        Err(format!("`{said}`: {}\n{text}", output.status))
    }
}

/// Returns whether a program can be started and exits with 0.
pub(crate) fn works(program: &str, args: &[&str]) -> bool {
    let mut command = command(program);
    command.args(args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Returns whether this process runs as root.
pub(crate) fn is_root() -> bool {
    read(command("id").arg("-u")).is_ok_and(|text| text.trim() == "0")
}

/// Returns cargo's target directory.
pub(crate) fn target_dir() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// Builds the executable for the demo and the tests, in the `dev` profile; returns its path.
pub(crate) fn build() -> Result<PathBuf, String> {
    run(&mut cargo(&["build", "--locked", "--package", "crm"]))?;
    Ok(target_dir().join("debug/crm"))
}

/// Builds the executable for benchmarks and packages, optimised; returns its path.
pub(crate) fn build_release() -> Result<PathBuf, String> {
    run(&mut cargo(&["build", "--release", "--locked", "--package", "crm"]))?;
    Ok(target_dir().join("release/crm"))
}

/// Returns the executable that `CRM_BIN` names, or else builds the release.
pub(crate) fn under_test() -> Result<PathBuf, String> {
    std::env::var_os("CRM_BIN").map_or_else(build_release, |given| Ok(given.into()))
}

/// Returns the path of this executable.
pub(crate) fn myself() -> Result<PathBuf, String> {
    std::env::current_exe().map_err(|e| format!("find the own executable: {e}"))
}

/// Sleeps.
#[expect(clippy::disallowed_methods, reason = "a plain program that watches others by asking")]
pub(crate) fn pause(time: Duration) {
    std::thread::sleep(time);
}
