//! `cargo xtask conformance`: runs the policy engine on Pacemaker's public scheduler cases. Fails
//! when it passes fewer of them than the record says.
//!
//! The cases are not part of this repository. They are expected in
//! `$CRM_CASES/conformance/scheduler` or `CONFORMANCE=DIR`. `tests/judges/scheduler.py` checks the
//! results.

use crate::exec::{self, Ran, command, read, root, say};
use std::fs;
use std::path::PathBuf;

/// The record: the best result so far.
const RECORD: &str = "tests/conformance.txt";
/// The counts that must not fall.
const LEVELS: [&str; 5] = ["L1&L2", "L1", "L2", "L3", "G2"];

/// Returns the directory of the cases. It may not exist.
pub(crate) fn cases() -> PathBuf {
    match std::env::var_os("CONFORMANCE") {
        Some(dir) => PathBuf::from(dir),
        None => exec::cases().join("conformance/scheduler"),
    }
}

/// Runs all cases through `crm` (or the given executable) and compares the result with the record.
/// `--record` saves a better result.
pub(crate) fn run(words: &[String]) -> Result<Ran, String> {
    let cases = cases();
    let judge = root().join("tests/judges/scheduler.py");
    if !cases.join("xml").is_dir() {
        say(&format!("SKIPPED: no conformance cases at {} (CRM_CASES)", cases.display()));
        return Ok(Ran::Skipped);
    }
    let settled = ["run", "--locked", "--quiet", "--package", "crm-fuzz", "--bin", "crm-settled"];
    exec::run(exec::cargo(&settled).arg("--").arg(cases.join("xml")))?;
    say("the prediction of Pacemaker's decisions:");
    let binary = match words.iter().find(|w| !w.starts_with("--")) {
        Some(path) => PathBuf::from(path),
        None => exec::under_test()?,
    };
    let mut judging = command("python3");
    judging.arg("-B").arg(&judge).arg("--cases").arg(&cases);
    if words.iter().any(|w| w == "--list") {
        judging.arg("--list-failing");
    }
    judging.args(["--timeout", "60", "--"]).arg(&binary);
    judging.args([
        "simulate",
        "--cib",
        "{xml}",
        "--style",
        "pacemaker",
        "--graph",
        "{graph}",
        "{args}",
    ]);
    let text = read(&mut judging)?;
    say(text.trim_end());
    let line = text.lines().last().unwrap_or_default();
    let path = root().join(RECORD);
    let before = fs::read_to_string(&path).unwrap_or_default();
    let mut better = before.is_empty();
    for level in LEVELS {
        let now = count(line, level).ok_or_else(|| format!("no {level} in: {line}"))?;
        let then = count(&before, level).unwrap_or(0);
        if now < then {
            return Err(format!("{level} fell from {then} to {now}; the record is {RECORD}"));
        }
        better |= now > then;
    }
    if better && words.iter().any(|w| w == "--record") {
        let kept = line.split("  median").next().unwrap_or(line);
        fs::write(&path, format!("{kept}\n")).map_err(|e| format!("{RECORD}: {e}"))?;
        say(&format!("recorded in {RECORD}"));
    } else if better {
        say(&format!("better than {RECORD}: note it with --record"));
    }
    Ok(Ran::Whole)
}

/// Returns the number after the name of a level in the script's summary line.
fn count(line: &str, level: &str) -> Option<u32> {
    let mut words = line.split_whitespace().skip_while(|w| *w != level);
    words.next()?;
    words.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::count;

    #[test]
    fn counts_are_found_by_their_names() {
        let line = "cases 538  L1&L2 94 (17.5 %)  L1 120  L2 101  L3 60  G2 61  null L1&L2 94";
        assert_eq!(count(line, "L1&L2"), Some(94));
        assert_eq!(count(line, "G2"), Some(61));
        assert_eq!(count(line, "L9"), None);
    }
}
