//! `cargo xtask test`: everything that CI runs. The last line is
//! `N passed, N failed, N skipped, N ignored`.

use crate::accept;
use crate::conformance;
use crate::exec::{self, Ran, cargo, command, is_root, say};
use crate::fuzz;
use crate::nextest;
use crate::scripts;
use crate::setup;
use crate::walk;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

#[derive(Default)]
struct Score {
    passed: u64,
    failed: u64,
    /// Tests that need something this machine lacks. They pass without checking anything.
    skipped: u64,
    /// Tests with `#[ignore]`. They belong to `cargo xtask accept`.
    ignored: u64,
    broken: Vec<String>,
}

/// What a test runner has reported.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    passed: u64,
    failed: u64,
    ignored: u64,
    /// The passed tests that printed `SKIPPED`, if the runner shows their output.
    skipped: Vec<String>,
}

impl Score {
    /// Runs a step that counts as one test.
    fn step(&mut self, name: &str, command: &mut Command) {
        let start = Instant::now();
        say(&format!("== {name}"));
        let result = exec::run(command);
        say(&format!("== {name}: {:.0} s", start.elapsed().as_secs_f64()));
        match result {
            Ok(()) => self.passed += 1,
            Err(why) => self.fail(name, &why),
        }
    }

    fn fail(&mut self, name: &str, why: &str) {
        say(&format!("FAILED {name}: {why}"));
        self.failed += 1;
        self.broken.push(name.to_owned());
    }

    /// Counts a test as skipped that was counted as passed.
    fn skip(&mut self, name: &str) {
        say(&format!("skipped: {name}"));
        self.passed = self.passed.saturating_sub(1);
        self.skipped += 1;
    }

    /// Counts the result of a check whose material or program may be missing.
    fn comparison(&mut self, name: &str, ran: Result<Ran, String>) {
        match ran {
            Ok(Ran::Whole) => self.passed += 1,
            Ok(Ran::Skipped) => self.skipped += 1,
            Err(why) => self.fail(name, &why),
        }
    }

    /// Runs a test runner and counts each of its tests.
    fn tests(&mut self, name: &str, command: &mut Command) {
        let start = Instant::now();
        say(&format!("== {name}"));
        match counted(command) {
            Ok((Tally { passed, failed, ignored, skipped }, ok)) => {
                self.passed += passed;
                self.failed += failed;
                self.ignored += ignored;
                skipped.iter().for_each(|name| self.skip(name));
                if !ok && failed == 0 {
                    self.fail(name, "the runner failed without naming a test");
                } else if failed > 0 {
                    self.broken.push(name.to_owned());
                }
            }
            Err(why) => self.fail(name, &why),
        }
        say(&format!("== {name}: {:.0} s", start.elapsed().as_secs_f64()));
    }
}

/// Returns the names of the tests that printed `SKIPPED`, from nextest's report.
fn skipped(report: &Path) -> Result<Vec<String>, String> {
    let text = std::fs::read_to_string(report)
        .map_err(|error| format!("read `{}`: {error}", report.display()))?;
    Ok(skipped_in(&text))
}

fn skipped_in(report: &str) -> Vec<String> {
    let names = report.split("<testcase name=\"").skip(1).filter_map(|case| {
        let (name, rest) = case.split_once('"')?;
        let own = rest.split("</testcase>").next().unwrap_or(rest);
        let said = own.split(['\n', '>']).any(exec::tells_of_skip);
        (said && !own.contains("<failure")).then(|| name.to_owned())
    });
    names.collect()
}

/// Runs a test runner with its output passed through. Returns its counts, and whether it exited
/// with 0.
fn counted(command: &mut Command) -> Result<(Tally, bool), String> {
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|e| format!("start the runner: {e}"))?;
    let (out, error) = (child.stdout.take(), child.stderr.take());
    let reader = std::thread::spawn(move || error.map(tally).unwrap_or_default());
    let mut all = out.map(tally).unwrap_or_default();
    let more =
        reader.join().map_err(|_| "the reader of the runner's output panicked".to_owned())?;
    let status = child.wait().map_err(|e| format!("wait for the runner: {e}"))?;
    all.passed += more.passed;
    all.failed += more.failed;
    all.ignored += more.ignored;
    all.skipped.extend(more.skipped);
    Ok((all, status.success()))
}

fn tally(stream: impl std::io::Read) -> Tally {
    let mut tally = Tally::default();
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    tally.read(lines, say);
    tally
}

impl Tally {
    /// Counts, and shows all lines but the output of passed tests.
    fn read(&mut self, lines: impl Iterator<Item = String>, mut show: impl FnMut(&str)) {
        let (mut in_successes, mut test) = (false, None);
        for line in lines {
            // nextest: `Summary [ 1.2s] 12 tests run: 11 passed, 1 failed, 2 skipped`; libtest:
            // `test result: ok. 3 passed; 0 failed; 2 ignored;`. nextest repeats libtest's line
            // for a failed test, but indents it.
            let is_summary = line.contains("Summary [") || line.starts_with("test result:");
            if is_summary {
                self.passed += before(&line, " passed");
                self.failed += before(&line, " failed") + before(&line, " timed out");
                self.ignored += before(&line, " skipped") + before(&line, " ignored");
            }
            in_successes =
                line == "successes:" || (in_successes && !is_summary && line != "failures:");
            if !in_successes {
                show(&line);
            } else if let Some(title) = line.strip_prefix("---- ") {
                test = title.strip_suffix(" stdout ----").map(str::to_owned);
            } else if line.starts_with("SKIPPED") {
                show(&line);
                self.skipped.extend(test.take());
            }
        }
    }
}

/// Returns the number in front of `word`.
fn before(line: &str, word: &str) -> u64 {
    let Some((head, _)) = line.split_once(word) else { return 0 };
    head.rsplit(' ').next().and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// `cargo xtask test`.
pub(crate) fn run() -> Result<(), String> {
    setup::run()?;
    let mut score = Score::default();
    score.step("format", &mut cargo(&["fmt", "--all", "--check"]));
    let lints = ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
    score.step("lints", &mut cargo(&lints));
    say("== scripts");
    score.comparison("scripts", scripts::check());
    // The build of the tests makes it. A build of its own would compile most libraries a second
    // time, with other features.
    let binary = exec::target_dir().join("debug/crm");
    if !is_root() {
        say("not root: the tests in namespaces skip themselves");
    }
    if nextest::is_installed() {
        let all = ["nextest", "run", "--workspace", "--locked", "--no-fail-fast"];
        score.tests("tests", cargo(&all).env("CRM_BIN", &binary));
        match skipped(&exec::target_dir().join("nextest/default/junit.xml")) {
            Ok(names) => names.iter().for_each(|name| score.skip(name)),
            Err(why) => score.fail("count of skipped tests", &why),
        }
    } else {
        // nextest builds the examples that the tests start, but `cargo test --all-targets` builds
        // them only as tests.
        score.step("examples", &mut cargo(&["build", "--workspace", "--locked", "--examples"]));
        let all = ["test", "--workspace", "--locked", "--no-fail-fast", "--all-targets"];
        score.tests("tests", cargo(&all).args(["--", "--show-output"]).env("CRM_BIN", &binary));
    }
    say("== orphans");
    score.comparison("orphans", accept::find_orphans());
    say("== walk");
    score.comparison("walk", walk::short(&binary));
    say("== conformance");
    let ran = conformance::run(&[binary.to_string_lossy().into_owned()]);
    score.comparison("conformance", ran);
    say("== fuzz-scheduler");
    score.comparison("fuzz-scheduler", fuzz::run(&["--show".to_owned(), "3".to_owned()]));
    score.tests("doctests", &mut cargo(&["test", "--workspace", "--locked", "--doc"]));
    let docs = ["doc", "--workspace", "--locked", "--no-deps", "--document-private-items"];
    score.step("docs", cargo(&docs).env("RUSTDOCFLAGS", "-D warnings"));
    if exec::works("cargo", &["deny", "--version"]) {
        score.step("licences", command("cargo").args(["deny", "check", "licenses", "bans"]));
    }
    for name in &score.broken {
        say(&format!("failed: {name}"));
    }
    let Score { passed, failed, skipped, ignored, .. } = score;
    say(&format!("{passed} passed, {failed} failed, {skipped} skipped, {ignored} ignored"));
    if score.failed == 0 { Ok(()) } else { Err(String::new()) }
}

#[cfg(test)]
mod tests {
    use super::{Tally, skipped_in};

    fn read(text: &str) -> (Tally, String) {
        let (mut tally, mut shown) = (Tally::default(), String::new());
        tally.read(text.lines().map(str::to_owned), |line| shown.push_str(line));
        (tally, shown)
    }

    #[test]
    fn what_nextest_calls_skipped_is_ignored() {
        let line =
            "  Summary [ 1.2s] 12 tests run: 10 passed (1 slow), 1 failed, 1 timed out, 42 skipped";
        assert_eq!(read(line).0, Tally { passed: 10, failed: 2, ignored: 42, skipped: Vec::new() });
    }

    #[test]
    fn libtest_names_ignored_and_skipped_tests() {
        let (tally, shown) = read(
            "successes:\n\n---- one stdout ----\nSKIPPED: no cases\nSKIPPED: again\n\
            ---- two stdout ----\nchatter\n\nsuccesses:\n    one\n    two\n\n\
            failures:\n\n---- three stdout ----\nSKIPPED: half\nwhy it failed\n\
            test result: FAILED. 2 passed; 1 failed; 3 ignored; 0 measured; 0 filtered out",
        );
        let skipped = vec!["one".to_owned()];
        assert_eq!(tally, Tally { passed: 2, failed: 1, ignored: 3, skipped });
        assert!(shown.contains("why it failed") && !shown.contains("chatter"), "{shown}");
    }

    #[test]
    fn tests_that_say_so_are_skipped() {
        let report = r#"<testsuite name="a">
            <testcase name="one" classname="a" time="0.1"><system-err>SKIPPED: needs root
            </system-err></testcase>
            <testcase name="two" classname="a" time="0.1"><system-out>running 1 test
            not SKIPPED</system-out></testcase>
            <testcase name="three" classname="a"><failure type="test failure"/><system-err>
            SKIPPED: half of it</system-err></testcase></testsuite>"#;
        assert_eq!(skipped_in(report), ["one"]);
    }
}
