//! Runs steps, stores their results, and shows them as a table.
//!
//! A step has a line in `NAME.result` for each time that it has ended, and a log for each of these.

use super::steps::Step;
use crate::exec::{self, failed, say};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    Failed,
    /// Nothing has failed, but the step or a part of it could not run.
    Skipped,
    NotRun,
}

impl Verdict {
    const ALL: [Self; 4] = [Self::Passed, Self::Failed, Self::Skipped, Self::NotRun];

    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
            Self::NotRun => "not run",
        }
    }
}

/// How the work of a step has ended, if it has not failed.
#[derive(Debug)]
pub(super) enum End {
    Done,
    /// It says nothing about the commit, for this reason.
    Void(&'static str),
}

/// One run of a step.
#[derive(Debug)]
struct Attempt {
    verdict: Verdict,
    seconds: u64,
    note: String,
}

impl Attempt {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(3, '\t');
        let word = fields.next()?;
        let verdict = Verdict::ALL.into_iter().find(|verdict| verdict.word() == word)?;
        Some(Self { verdict, seconds: fields.next()?.parse().ok()?, note: fields.next()?.into() })
    }
}

/// The results for one commit.
#[derive(Debug)]
pub(super) struct Results {
    pub(super) dir: PathBuf,
}

impl Results {
    fn file(&self, step: &Step) -> PathBuf {
        self.dir.join(format!("{}.result", step.name))
    }

    fn log(&self, step: &Step, attempt: usize) -> PathBuf {
        self.dir.join(format!("{}.{attempt}.log", step.name))
    }

    fn stored(&self, step: &Step) -> Result<String, String> {
        match fs::read_to_string(self.file(step)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            other => other.map_err(|error| failed(&self.file(step), &error)),
        }
    }

    fn attempts(&self, step: &Step) -> Result<Vec<Attempt>, String> {
        let attempts = self.stored(step)?.lines().map(Attempt::parse).collect::<Option<_>>();
        attempts.ok_or_else(|| format!("{} is damaged: remove it", self.file(step).display()))
    }

    /// Returns the last result of a step.
    pub(super) fn verdict(&self, step: &Step) -> Result<Verdict, String> {
        Ok(self.attempts(step)?.last().map_or(Verdict::NotRun, |last| last.verdict))
    }

    /// Has `work` do a step with its log, and stores the result. An interruption stores nothing.
    pub(super) fn run(
        &self,
        step: &Step,
        work: impl FnOnce(&File) -> Result<End, String>,
    ) -> Result<(), String> {
        let path = self.log(step, self.attempts(step)?.len() + 1);
        let wrong = |error| failed(&path, &error);
        fs::create_dir_all(&self.dir).map_err(wrong)?;
        let mut log = File::create(&path).map_err(wrong)?;
        say(&format!("== {}: {} ({})", step.name, step.about, path.display()));
        let start = Instant::now();
        let end = work(&log);
        let seconds = start.elapsed().as_secs();
        let said = fs::read(&path).map_err(wrong)?;
        let said = String::from_utf8_lossy(&said);
        let (verdict, note) = match (&end, said.lines().find(|line| exec::tells_of_skip(line))) {
            (Err(why), _) => {
                writeln!(log, "{why}").map_err(wrong)?;
                (Verdict::Failed, "")
            }
            (Ok(End::Void(why)), _) => (Verdict::NotRun, *why),
            (Ok(End::Done), Some(line)) => (Verdict::Skipped, line.trim()),
            (Ok(End::Done), None) => (Verdict::Passed, ""),
        };
        say(&format!("== {}: {} after {}", step.name, verdict.word(), clock(seconds)));
        let text = format!("{}{}\t{seconds}\t{note}\n", self.stored(step)?, verdict.word());
        let new = self.file(step).with_extension("new");
        let stored = fs::write(&new, text).and_then(|()| fs::rename(&new, self.file(step)));
        stored.map_err(|error| failed(&self.file(step), &error))
    }

    /// Returns the table. Its last line is `N passed, N failed, N skipped, N not run`.
    pub(super) fn table(&self, steps: &[&Step]) -> Result<String, String> {
        let row = |name: &str, result: &str, time: &str, rest: &str| {
            format!("{name:<21} {result:<8} {time:>8}  {rest}").trim_end().to_owned()
        };
        let mut lines =
            vec![row("step", "result", "time", &format!("log in {}", self.dir.display()))];
        let mut verdicts = Vec::new();
        for step in steps {
            let attempts = self.attempts(step)?;
            let Some((last, earlier)) = attempts.split_last() else {
                verdicts.push(Verdict::NotRun);
                lines.push(row(step.name, Verdict::NotRun.word(), "", ""));
                continue;
            };
            let log = self.log(step, attempts.len());
            let mut rest = log.file_name().unwrap_or_default().display().to_string();
            // A step that passes only now and then has found a fault too.
            let failures = earlier.iter().filter(|one| one.verdict == Verdict::Failed).count();
            if failures > 0 {
                rest += &format!("  (earlier failures: {failures})");
            }
            verdicts.push(last.verdict);
            let rest = format!("{rest}  {}", last.note);
            lines.push(row(step.name, last.verdict.word(), &clock(last.seconds), &rest));
        }
        let count = |kind: Verdict| {
            format!("{} {}", verdicts.iter().filter(|one| **one == kind).count(), kind.word())
        };
        lines.push(Verdict::ALL.map(count).join(", "));
        Ok(lines.join("\n"))
    }
}

fn clock(seconds: u64) -> String {
    format!("{}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}
