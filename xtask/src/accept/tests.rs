//! Which steps run, and what the table says of them.

use super::steps::step;
use super::*;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Condvar, mpsc};
use std::time::Duration;

const STEPS: &[Step] = &[
    step("package", "", Work::Package),
    step("one", "", Work::Fuzz),
    step("two", "", Work::Fuzz),
    step("three", "", Work::Fuzz),
];

struct Bed {
    results: Results,
    _dir: tempfile::TempDir,
}

impl Bed {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { results: Results { dir: dir.path().join("commit") }, _dir: dir }
    }

    /// Runs the steps. Each writes its line of `script` to its log, and ends as that says. Returns
    /// the steps that ran, and whether the run has held.
    fn run(&self, named: &[&'static str], script: &[(&str, &str)]) -> (String, bool) {
        let wish = Wish { shown: STEPS.iter().collect(), named: named.to_vec(), only_list: false };
        let ran = Mutex::new(Vec::new());
        let held = drive(&wish, &self.results, true, |step, mut log| {
            ran.lock().unwrap().push(step.name);
            let line = script.iter().find(|(name, _)| *name == step.name).map_or("", |own| own.1);
            writeln!(log, "{line}").unwrap();
            assert_ne!(line, "interrupted");
            match line {
                "void" => Ok(End::Void("it changed")),
                _ if line.ends_with("fails") => Err("exit status: 1".to_owned()),
                _ => Ok(End::Done),
            }
        });
        (ran.into_inner().unwrap().join(" "), held.unwrap())
    }

    /// Returns the rows and the last line of the table, without the times.
    fn table(&self) -> Vec<String> {
        let table = self.results.table(&Vec::from_iter(STEPS)).unwrap();
        let squeezed = |line: &str| {
            Vec::from_iter(line.split_whitespace().filter(|word| !word.starts_with("0:"))).join(" ")
        };
        table.lines().skip(1).map(squeezed).collect()
    }
}

#[test]
fn a_run_goes_on_after_a_failure_and_a_skip_is_no_pass() {
    let bed = Bed::new();
    let script = [("one", "SKIPPED: a half\nthe other fails"), ("two", "ok\n    SKIPPED: no root")];
    assert_eq!(bed.run(&[], &script), ("package one two three".to_owned(), false));
    let table = [
        "package passed package.1.log",
        "one failed one.1.log",
        "two skipped two.1.log SKIPPED: no root",
        "three passed three.1.log",
        "2 passed, 1 failed, 1 skipped, 0 not run",
    ];
    assert_eq!(bed.table(), table);
    let log = fs::read_to_string(bed.results.dir.join("one.1.log")).unwrap();
    assert!(log.ends_with("the other fails\nexit status: 1\n"), "{log}");
}

#[test]
fn a_run_resumes_with_the_step_that_was_interrupted() {
    let bed = Bed::new();
    let script = [("one", "fails"), ("two", "interrupted")];
    catch_unwind(AssertUnwindSafe(|| bed.run(&[], &script))).unwrap_err();
    assert_eq!(bed.table()[4], "1 passed, 1 failed, 0 skipped, 2 not run");
    assert_eq!(bed.run(&[], &[]), ("two three".to_owned(), false));
    assert_eq!(bed.run(&[], &[]), (String::new(), false));
}

#[test]
fn a_named_step_runs_again_and_its_failure_stays_in_sight() {
    let bed = Bed::new();
    assert_eq!(bed.run(&["two"], &[("two", "fails")]), ("package two".to_owned(), false));
    assert_eq!(bed.run(&["two"], &[]), ("two".to_owned(), true));
    let rows = ["one not run", "two passed two.2.log (earlier failures: 1)", "three not run"];
    assert_eq!(bed.table()[1..4], rows);
    assert!(bed.results.dir.join("two.1.log").exists());
}

#[test]
fn nothing_runs_without_a_package() {
    let bed = Bed::new();
    assert_eq!(bed.run(&[], &[("package", "fails")]), ("package".to_owned(), false));
    assert_eq!(bed.table()[4], "0 passed, 1 failed, 0 skipped, 3 not run");
    assert_eq!(bed.run(&[], &[]), ("package one two three".to_owned(), true));
}

#[test]
fn a_walk_runs_beside_the_other_steps_and_its_failure_counts() {
    const WALK: &Step = &step("walk", "", Work::Walk(""));
    let bed = Bed::new();
    let shown = vec![&STEPS[0], WALK, &STEPS[1]];
    let wish = Wish { shown, named: Vec::new(), only_list: false };
    let (tell, heard) = mpsc::channel();
    let heard = Mutex::new(heard);
    let held = drive(&wish, &bed.results, true, |step, _| match step.name {
        "walk" => {
            heard.lock().unwrap().recv_timeout(Duration::from_secs(30)).unwrap();
            Err("exit status: 1".to_owned())
        }
        "one" => Ok(tell.send(()).map(|()| End::Done).unwrap()),
        _ => Ok(End::Done),
    });
    assert_eq!(held, Ok(false));
    assert_eq!(bed.results.verdict(&STEPS[1]), Ok(Verdict::Passed));
}

#[test]
fn three_walks_run_at_once_and_each_only_once() {
    const WALKS: &[Step] = &[
        step("a", "", Work::Walk("")),
        step("b", "", Work::Walk("")),
        step("c", "", Work::Walk("")),
        step("d", "", Work::Walk("")),
    ];
    let bed = Bed::new();
    let wish = Wish { shown: WALKS.iter().collect(), named: Vec::new(), only_list: false };
    let begun = Mutex::new(Vec::new());
    let another = Condvar::new();
    let held = drive(&wish, &bed.results, true, |step, _| {
        let mut names = begun.lock().unwrap();
        names.push(step.name);
        another.notify_all();
        let waited =
            another.wait_timeout_while(names, Duration::from_secs(10), |now| now.len() < 3);
        if waited.unwrap().1.timed_out() { Err("too few".to_owned()) } else { Ok(End::Done) }
    });
    assert_eq!(held, Ok(true));
    let mut names = begun.into_inner().unwrap();
    names.sort_unstable();
    assert_eq!(names, ["a", "b", "c", "d"]);
}

#[test]
fn virtual_machines_run_last_also_after_a_failure() {
    const MACHINES: &Step = &step("machines", "", Work::Xtask("vm-ocfs2"));
    const WALK: &Step = &step("walk", "", Work::Walk(""));
    let bed = Bed::new();
    let shown = vec![&STEPS[0], MACHINES, WALK, &STEPS[1]];
    let wish = Wish { shown, named: Vec::new(), only_list: false };
    let ran = Mutex::new(Vec::new());
    let held = drive(&wish, &bed.results, true, |step, _| {
        ran.lock().unwrap().push(step.name);
        if step.name == "walk" { Err("exit status: 1".to_owned()) } else { Ok(End::Done) }
    });
    assert_eq!(held, Ok(false));
    assert_eq!(ran.into_inner().unwrap()[3..], ["machines"]);
}

#[test]
fn a_void_result_does_not_count() {
    let bed = Bed::new();
    assert!(!bed.run(&[], &[("two", "void")]).1);
    assert_eq!(bed.table()[2], "two not run two.1.log it changed");
    assert_eq!(bed.run(&[], &[]), ("two".to_owned(), true));
}

#[test]
fn the_table_has_the_usual_steps_and_those_that_were_asked_for() {
    let parse = |line: &str| Wish::parse(&Vec::from_iter(line.split_whitespace().map(From::from)));
    let rows = |line: &str| parse(line).unwrap().shown.len();
    assert_eq!(rows("walk"), rows(""));
    assert_eq!(rows("vm-power"), rows("") + 1);
    assert_eq!(rows("--all"), steps::all().count());
    assert!(parse("wlak").unwrap_err().contains("no step `wlak`"));
    assert!(parse("--al").unwrap_err().contains("no option `--al`"));
}

#[test]
fn a_second_run_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let _first = lock(home.path()).unwrap();
    assert!(lock(home.path()).unwrap_err().contains("another run"));
}
