//! `cargo xtask bench block`: measures the data path of volumes beside the bare disk, a released
//! build and kernel DRBD. docs/internals/bench.md describes the parts.

mod drbd;
mod far;
mod lab;
mod load;
mod parts;
mod pgbench;
mod report;
mod volume;

use super::daemon::at;
use super::{failover, keep};
use crate::exec::{self, cargo, command, is_root, myself, say};
use lab::{Bench, DIR, RELEASED};
use report::Report;
use std::fs;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Instant;

type Part = fn(&Bench, &mut Report) -> Result<(), String>;

const PARTS: [(&str, Part); 8] = [
    ("loads", parts::loads),
    ("wide", parts::wide),
    ("pgbench", pgbench::run),
    ("resync", parts::resync),
    ("idle", parts::idle),
    ("links", parts::links),
    ("far", far::run),
    ("drbd", drbd::run),
];

/// The command line.
#[derive(Debug, PartialEq)]
struct Options {
    new: Option<PathBuf>,
    old: Option<PathBuf>,
    rounds: u32,
    seconds: u32,
    parts: Vec<String>,
}

impl Options {
    fn parse(words: &[String]) -> Result<Self, String> {
        let names = PARTS.map(|(name, _)| name.to_owned());
        let mut options =
            Self { new: None, old: None, rounds: 3, seconds: 1, parts: names.to_vec() };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
            let number = |text: &String| {
                text.parse().map(NonZeroU32::get).map_err(|e| format!("{word} {text}: {e}"))
            };
            match word.as_str() {
                "--old" => options.old = Some(value()?.into()),
                "--rounds" => options.rounds = number(value()?)?,
                "--seconds" => options.seconds = number(value()?)?,
                "--only" => options.parts = value()?.split(',').map(str::to_owned).collect(),
                _ if word.starts_with('-') => return Err(format!("unknown option {word}")),
                _ => options.new = Some(word.into()),
            }
        }
        match options.parts.iter().find(|part| !names.contains(part)) {
            Some(part) => Err(format!("no part `{part}`: {}", names.join(", "))),
            None => Ok(options),
        }
    }

    fn wants(&self, part: &str) -> bool {
        self.parts.iter().any(|wanted| wanted == part)
    }
}

/// Runs the benchmark in its own namespaces. Its processes and mounts end with them.
pub(super) fn run(words: &[String]) -> Result<(), String> {
    let options = Options::parse(words)?;
    if !is_root() {
        return Err("bench block: this needs root".to_owned());
    }
    let _only_one = failover::lock()?;
    crate::setup::block()?;
    let whole = |path: &PathBuf| fs::canonicalize(path).map_err(at(path));
    let mut unshare = command("unshare");
    unshare.args(["--pid", "--ipc", "--mount-proc", "--kill-child"]);
    // Process 1 has to reap orphans, and gets no Ctrl-C without a handler. A shell does both.
    unshare.args(["bash", "-c", "\"$@\"; exit", "bash"]).arg(myself()?);
    unshare.args(["bench", "block-inside"]).args(words);
    unshare.arg(options.new.as_ref().map_or_else(exec::build_release, whole)?);
    if options.wants("loads") {
        unshare.arg("--old").arg(options.old.as_ref().map_or_else(build_released, whole)?);
    }
    let dir = Path::new(DIR);
    fs::create_dir_all(dir).map_err(at(dir))?;
    let result = exec::run(&mut unshare);
    fs::remove_dir(dir).map_err(at(dir))?;
    result
}

/// Builds the released version from the history of this repository; returns its path.
fn build_released() -> Result<PathBuf, String> {
    let tree = exec::target_dir().join(RELEASED);
    if !tree.exists() {
        exec::run(command("git").args(["clone", "--quiet", "--no-checkout", "."]).arg(&tree))?;
    }
    exec::run(command("git").arg("-C").arg(&tree).args(["checkout", "--quiet", RELEASED]))?;
    let mut build = cargo(&["build", "--release", "--locked", "--package", "crm"]);
    exec::run(build.args(["--target-dir", "target"]).current_dir(&tree))?;
    Ok(tree.join("target/release/crm"))
}

/// Runs the hidden subcommand `block-inside`. Its command line names the executables.
pub(super) fn inside(words: &[String]) -> Result<(), String> {
    let options = Options::parse(words)?;
    let new = options.new.clone().ok_or("block-inside needs an executable")?;
    let bench = Bench::new(new, options.old.clone(), options.seconds)?;
    let mut report = Report::new(options.rounds);
    for (name, part) in PARTS.into_iter().filter(|(name, _)| options.wants(name)) {
        say(&format!("==== {name}"));
        let start = Instant::now();
        if let Err(why) = part(&bench, &mut report) {
            report.fail(name, &why);
        }
        say(&format!("{name} took {} s", start.elapsed().as_secs()));
    }
    keep("block-", &report.json(options.seconds))?;
    report.conclude()
}

#[cfg(test)]
mod tests {
    use super::Options;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn the_executables_that_come_last_count() {
        let options = parse("a --old b --only idle,wide /a --old /b").unwrap();
        assert!(options.wants("wide") && !options.wants("loads"));
        assert_eq!((options.new, options.old), (Some("/a".into()), Some("/b".into())));
    }

    #[test]
    fn a_wrong_command_line_is_refused() {
        for line in ["--rounds 0", "--seconds", "--only load", "--quick"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
