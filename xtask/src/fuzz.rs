//! `cargo xtask fuzz-scheduler`: compares this engine with Debian's `crm_simulate` on random
//! clusters. Fails when there are more differences than in the record.

use crate::exec::{Ran, cargo, command, read, root, say};
use std::fs;

/// The record: the lowest number of differences so far, one line for each range of seeds.
const RECORD: &str = "tests/fuzz.txt";
/// The version that the record and the old rules of `crm-fuzz` hold for.
const ORACLE: &str = "Pacemaker 2.1.5";
/// The seeds of the CI run.
const CI: &str = "0..300";
/// The seeds of `cargo xtask accept --all`.
const MANY: &str = "--seeds 0..10000";

/// Small variations of the public scheduler cases, if these are on this machine.
const NEAR: &str = "--seeds 538..3200 --near cases";

/// Features that are rare in clusters and only generated on request. Each has its line in the
/// record.
const RARE: [&str; 14] = [
    "--seeds 0..300 --with patterns",
    "--seeds 0..300 --with default-rules",
    "--seeds 0..300 --with set-options",
    "--seeds 0..300 --with lifetimes",
    "--seeds 0..300 --with levels",
    "--seeds 0..300 --with unfencing",
    "--seeds 0..300 --with reloads",
    "--seeds 0..300 --with old-names",
    "--seeds 0..300 --only bundles",
    "--seeds 0..300 --only guests",
    "--seeds 0..300 --only remotes",
    "--seeds 0..300 --only guests,ages",
    "--seeds 0..300 --only guests,locks",
    "--seeds 0..150 --only bundles,disconnected",
];

/// Returns the version of Debian's `crm_simulate`, if it is installed.
fn installed() -> Option<String> {
    let said = read(command("/usr/sbin/crm_simulate").arg("--version")).ok()?;
    said.lines().next().map(str::to_owned)
}

/// Takes `[--seeds A..B] [--record] ...` and passes the other words on to `crm-fuzz`.
pub(crate) fn run(words: &[String]) -> Result<Ran, String> {
    if let Some(found) = installed().filter(|found| found != ORACLE) {
        say(&format!("SKIPPED: the known differences are those to {ORACLE}, and this is {found}"));
        return Ok(Ran::Skipped);
    }
    let at = words.iter().position(|w| w == "--seeds");
    let seeds = at.and_then(|i| words.get(i + 1)).map_or(CI, String::as_str);
    let own = words
        .iter()
        .enumerate()
        .filter(|(i, word)| *word != "--record" && at.is_none_or(|at| *i != at && *i != at + 1));
    let cases = crate::conformance::cases().join("xml");
    if words.iter().any(|w| w == "cases") && !cases.is_dir() {
        say(&format!("SKIPPED: no cases at {}", cases.display()));
        return Ok(Ran::Skipped);
    }
    let place = cases.display().to_string();
    let mut command = cargo(&["run", "--quiet", "--locked", "--package", "crm-fuzz", "--"]);
    command.args(["--seeds", seeds, "--allow", "1000000000"]);
    command.args(own.map(|(_, word)| if word == "cases" { &place } else { word }));
    let text = read(&mut command)?;
    say(text.trim_end());
    let line = text.lines().last().unwrap_or_default();
    if line.starts_with("SKIPPED") {
        return Ok(Ran::Skipped);
    }
    let now = wrong(line).ok_or_else(|| format!("no count in: {line}"))?;
    let path = root().join(RECORD);
    let kept = fs::read_to_string(&path).unwrap_or_default();
    let what = judged(seeds, words);
    let begins = format!("{what} different ");
    let then = kept.lines().find_map(|l| l.strip_prefix(&begins)?.parse().ok());
    let record = words.iter().any(|w| w == "--record");
    // A run with selected features only shows its differences, unless it has its own line in the
    // record.
    if what != seeds && then.is_none() && !record {
        return Ok(Ran::Whole);
    }
    if record && then.is_none_or(|then: u64| now < then) {
        let mut lines: Vec<String> =
            kept.lines().filter(|l| !l.starts_with(&begins)).map(str::to_owned).collect();
        lines.push(format!("{begins}{now}"));
        fs::write(&path, format!("{}\n", lines.join("\n")))
            .map_err(|e| format!("{RECORD}: {e}"))?;
        say(&format!("recorded in {RECORD}"));
        return Ok(Ran::Whole);
    }
    let then = then.unwrap_or(0);
    if now > then {
        return Err(format!("{now} of the clusters {what} differ, {then} in {RECORD}"));
    }
    Ok(Ran::Whole)
}

/// Returns the start of the run's line in the record: `0..300`, `0..300 with patterns`.
fn judged(seeds: &str, words: &[String]) -> String {
    let mut out = seeds.to_owned();
    for two in words.windows(2) {
        if let [name, value] = two
            && let "--only" | "--without" | "--with" | "--near" = name.as_str()
        {
            out = format!("{out} {} {value}", name.trim_start_matches('-'));
        }
    }
    out
}

/// Returns the number of clusters that are decided differently or not at all, from `clusters 300
/// ...  different 7 (...)  refused 1`.
fn wrong(line: &str) -> Option<u64> {
    let count = |name: &str| -> Option<u64> {
        let mut words = line.split_whitespace().skip_while(|w| *w != name);
        words.next()?;
        words.next()?.parse().ok()
    };
    Some(count("different")? + count("refused")?)
}

/// Runs the comparisons that take too long for `cargo xtask test`. It goes on after a failure.
pub(crate) fn long() -> Result<(), String> {
    let failures = [MANY].into_iter().chain(RARE).chain([NEAR]).filter_map(|line| {
        say(&format!("== fuzz-scheduler {line}"));
        run(&Vec::from_iter(line.split(' ').map(str::to_owned))).err()
    });
    let failures = Vec::from_iter(failures);
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::{judged, wrong};

    #[test]
    fn a_selection_of_features_has_a_line_of_its_own() {
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(judged("0..300", &words("--seeds 0..300 --show 1")), "0..300");
        let some = judged("0..9", &words("--seeds 0..9 --with patterns --record"));
        assert_eq!(some, "0..9 with patterns");
        assert_eq!(judged("5..9", &words("--seeds 5..9 --near cases")), "5..9 near cases");
    }

    #[test]
    fn what_is_refused_counts_as_different() {
        let line = "clusters 300  L1&L2 288  known 2  named 1  theirs-aborts 1  different 7 (L0 1 L1 2 L2 6)  refused 1  L3 250";
        assert_eq!(
            wrong(line),
            Some(8),
            "what has a name, and what ends theirs, is no error of ours"
        );
        assert_eq!(wrong("SKIPPED"), None);
    }
}
