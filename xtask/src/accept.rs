//! `cargo xtask accept`: tests what users get. It builds the package from a clean clone of `HEAD`,
//! and runs the long tests against that package and its executable.

mod orphans;
mod results;
mod source;
mod steps;
mod subject;
mod work;

use crate::exec::{self, failed, is_root, root, say};
use crate::nextest;
use results::{End, Results, Verdict};
use source::Source;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use steps::{Step, Work};
use subject::Subject;

pub(crate) use orphans::check as find_orphans;
pub(crate) use work::run as step;

/// What the command line asks for.
#[derive(Debug)]
struct Wish {
    /// The rows of the table.
    shown: Vec<&'static Step>,
    /// Only these run, even if they have a result. Without any, all rows run that have none.
    named: Vec<&'static str>,
    only_list: bool,
}

impl Wish {
    fn parse(words: &[String]) -> Result<Self, String> {
        let mut all = false;
        let mut only_list = false;
        let mut named = Vec::new();
        for word in words {
            match word.as_str() {
                "--all" => all = true,
                "--list" => only_list = true,
                _ if word.starts_with('-') => {
                    return Err(format!("accept: no option `{word}`; there are --all and --list"));
                }
                name => named.push(steps::named(name)?.name),
            }
        }
        let more = steps::MORE.iter().filter(|step| all || named.contains(&step.name));
        Ok(Self { shown: steps::USUAL.iter().chain(more).collect(), named, only_list })
    }
}

/// `cargo xtask accept [--all] [--list] [STEP..]`.
pub(crate) fn run(words: &[String]) -> Result<(), String> {
    let wish = Wish::parse(words)?;
    let home = root().join(exec::target_dir()).join("accept");
    let source = Source::head(root(), home.join("clone"))?;
    let is_in_checkout = source.is_in_checkout()?;
    let subject = Subject::new(source, std::env::var_os("CRM_DEB").map(PathBuf::from), &home)?;
    let results = Results { dir: subject.dir.clone() };
    if wish.only_list {
        for step in wish.shown {
            say(&format!("{:<21} {:<8} {}", step.name, results.verdict(step)?.word(), step.about));
        }
        return Ok(());
    }
    if !is_root() {
        return Err("accept: this needs root".to_owned());
    }
    if !nextest::is_installed() {
        return Err("accept: this needs nextest: `cargo install --locked cargo-nextest`".to_owned());
    }
    let _alone = lock(&home)?;
    if !is_in_checkout {
        say("accept: changes that are not committed are not tested; the tests come from the clone");
    }
    // Steps that run at the same time must not both install packages.
    crate::setup::run()?;
    let held = drive(&wish, &results, subject.is_built(), |step, log| subject.work(step, log))?;
    say(&format!("\nTested: {}\n{}", subject.title(), results.table(&wish.shown)?));
    if held { Ok(()) } else { Err(String::new()) }
}

/// Keeps other runs away from the clone and the results, until the file is closed.
fn lock(home: &Path) -> Result<File, String> {
    let path = home.join("lock");
    let file = fs::create_dir_all(home).and_then(|()| File::create(&path));
    let file = file.map_err(|error| failed(&path, &error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err("accept: another run is under way; `--list` shows how far it is".to_owned())
        }
        Err(TryLockError::Error(error)) => Err(failed(&path, &error)),
    }
}

/// Runs the steps that are due. Returns whether all that were asked for have ended, none of them
/// with a failure. Only the lack of a package ends a run early.
fn drive(
    wish: &Wish,
    results: &Results,
    is_built: bool,
    work: impl Fn(&Step, &File) -> Result<End, String> + Sync,
) -> Result<bool, String> {
    let holds = |step: &Step| {
        Ok::<_, String>(matches!(results.verdict(step)?, Verdict::Passed | Verdict::Skipped))
    };
    let in_turn = |steps: Vec<&Step>| {
        let mut held = true;
        for step in steps {
            let is_open = match step.work {
                Work::Package => !is_built || !holds(step)?,
                _ => results.verdict(step)? == Verdict::NotRun,
            };
            if is_open || wish.named.contains(&step.name) {
                results.run(step, |log| work(step, log))?;
            }
            held &= holds(step)?;
        }
        Ok::<_, String>(held)
    };
    let (package, mut rest): (Vec<&Step>, _) =
        wish.shown.iter().partition(|step| step.work == Work::Package);
    if !in_turn(package)? {
        return Ok(false);
    }
    rest.retain(|step| wish.named.is_empty() || wish.named.contains(&step.name));
    let (alone, rest): (_, Vec<&Step>) = rest.into_iter().partition(|step| step.runs_alone());
    let (beside, rest) = rest.into_iter().partition(|step| step.runs_beside_others());
    let held = std::thread::scope(|scope| {
        let beside = scope.spawn(|| in_turn(beside));
        let held = in_turn(rest)?;
        Ok::<_, String>(beside.join().map_err(|_| "accept: a thread has panicked")?? && held)
    })?;
    Ok(in_turn(alone)? && held)
}

#[cfg(test)]
mod tests;
