//! `cargo xtask accept`: tests what users get. It builds the package from a clean clone of `HEAD`,
//! and runs the long tests against that package and its executable.

mod orphans;
mod released;
mod results;
mod source;
mod steps;
mod subject;
mod work;

use crate::exec::{self, failed, is_root, root, say};
use crate::nextest;
use results::{End, Results, Verdict};
use source::Source;
use std::collections::VecDeque;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use steps::{Company, Step, Work};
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
    let work_off = |queue: &Queue| {
        let mut held = true;
        while let Some(step) = queue.take()? {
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
    let (package, mut rest): (Vec<&'static Step>, _) =
        wish.shown.iter().partition(|step| step.work == Work::Package);
    if !work_off(&Queue::new(package))? {
        return Ok(false);
    }
    rest.retain(|step| wish.named.is_empty() || wish.named.contains(&step.name));
    let with = |company| Queue::new(rest.iter().copied().filter(|step| step.company() == company));
    let waiting = with(Company::Any);
    // Three steps run at most. One that has two clusters counts twice.
    let held = both(
        || Ok(work_off(&with(Company::InTurn))? & work_off(&waiting)?),
        || {
            let held = work_off(&with(Company::OneOther))?;
            Ok(both(|| work_off(&waiting), || work_off(&waiting))? && held)
        },
    )?;
    Ok(work_off(&with(Company::Alone))? && held)
}

/// Steps that no thread has taken yet.
#[derive(Debug)]
struct Queue(Mutex<VecDeque<&'static Step>>);

impl Queue {
    fn new(steps: impl IntoIterator<Item = &'static Step>) -> Self {
        Self(Mutex::new(steps.into_iter().collect()))
    }

    fn take(&self) -> Result<Option<&'static Step>, String> {
        Ok(self.0.lock().map_err(|_| PANICKED)?.pop_front())
    }
}

const PANICKED: &str = "accept: a thread has panicked";

/// Does two things at the same time. Returns whether both have held.
fn both(
    one: impl FnOnce() -> Result<bool, String>,
    other: impl FnOnce() -> Result<bool, String> + Send,
) -> Result<bool, String> {
    std::thread::scope(|scope| {
        let other = scope.spawn(other);
        let held = one()?;
        Ok(other.join().map_err(|_| PANICKED)?? && held)
    })
}

#[cfg(test)]
mod tests;
