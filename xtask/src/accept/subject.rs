//! What a run tests: the package of a commit, and the executable in it.

use super::results::End;
use super::source::Source;
use super::steps::{Step, Work};
use crate::exec::{self, cargo, command, failed, read, root};
use crate::package;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A step that takes longer hangs.
const LIMIT: &str = "6h";

#[derive(Debug)]
pub(super) struct Subject {
    source: Source,
    /// A package that is tested in place of that of the commit.
    given: Option<PathBuf>,
    file_name: String,
    /// The directory of the package, the results and the logs.
    pub(super) dir: PathBuf,
}

impl Subject {
    /// Each commit has a directory in `home`, and another one for each given package.
    pub(super) fn new(source: Source, given: Option<PathBuf>, home: &Path) -> Result<Self, String> {
        let short = |hash: &str| hash.chars().take(12).collect::<String>();
        let mut name = short(&source.commit);
        if let Some(package) = &given {
            name += &format!("-given-{}", short(&read(command("sha256sum").arg(package))?));
        }
        Ok(Self { source, given, file_name: package::file_name_here()?, dir: home.join(name) })
    }

    pub(super) fn title(&self) -> String {
        let commit = &self.source.commit;
        match &self.given {
            None => format!("the package of commit {commit}"),
            Some(package) => {
                format!("{} (CRM_DEB), NOT the package of commit {commit}", package.display())
            }
        }
    }

    fn package(&self) -> PathBuf {
        self.dir.join(&self.file_name)
    }

    fn executable(&self) -> PathBuf {
        self.dir.join("crm")
    }

    pub(super) fn is_built(&self) -> bool {
        self.package().exists() && self.executable().exists()
    }

    /// Does the work of a step.
    pub(super) fn work(&self, step: &Step, log: &File) -> Result<End, String> {
        if step.work == Work::Package {
            return self.build(log).map(|()| End::Done);
        }
        let mut xtask = cargo(&["xtask", "accept-step", step.name]);
        xtask.env("CRM_DEB", self.package()).env("CRM_BIN", self.executable());
        xtask.envs(step.env.iter().copied());
        // The checkout has its test programs already. In the clone they take a build of their own.
        if self.source.is_in_checkout()? {
            logged(&xtask, log)?;
            let is_same = self.source.is_in_checkout()?;
            return Ok(if is_same {
                End::Done
            } else {
                End::Void("the checkout changed meanwhile")
            });
        }
        self.source.refresh_clone()?;
        // Not the `target` of the package: what is compiled there knows the checkout's path.
        let target = self.source.clone.join("target/tests");
        xtask.current_dir(&self.source.clone).env("CARGO_TARGET_DIR", target);
        logged(&xtask, log).map(|()| End::Done)
    }

    /// Builds the package, and takes the executable out of it.
    fn build(&self, mut log: &File) -> Result<(), String> {
        let built = if let Some(given) = &self.given {
            let said = writeln!(log, "SKIPPED: nothing was built, because CRM_DEB is set");
            said.map_err(|error| failed(&self.dir, &error))?;
            root().join(given)
        } else {
            self.source.refresh_clone()?;
            logged(&self.source.package(), log)?;
            self.source.clone.join("target/package").join(&self.file_name)
        };
        fs::copy(&built, self.package()).map_err(|error| failed(&built, &error))?;
        let tree = self.dir.join("unpacked");
        logged(command("dpkg-deb").arg("-x").args([&self.package(), &tree]), log)?;
        let taken = fs::rename(tree.join("usr/bin/crm"), self.executable());
        taken.and_then(|()| fs::remove_dir_all(&tree)).map_err(|error| failed(&tree, &error))
    }
}

/// Returns whether a variable of the caller would change what is built or how much is tested.
fn distorts(name: &str) -> bool {
    let ours = name.starts_with("CRM_") && !["CRM_CASES", "CRM_RELEASED"].contains(&name);
    let others = ["CARGO_PROFILE_RELEASE_", "NEXTEST_", "PROPTEST_", "SOURCE_DATE_EPOCH"];
    ours || others.iter().any(|start| name.starts_with(start))
}

/// Runs a command with its output in a log. All its processes get SIGINT when the time is up, or
/// when this process ends.
fn logged(inner: &Command, log: &File) -> Result<(), String> {
    let mut outer = command("setpriv");
    outer.args([
        "--pdeathsig=INT",
        "timeout",
        "--verbose",
        "--signal=INT",
        "--kill-after=2m",
        LIMIT,
    ]);
    outer.arg(inner.get_program()).args(inner.get_args());
    if let Some(dir) = inner.get_current_dir() {
        outer.current_dir(dir);
    }
    for (name, _) in std::env::vars_os().filter(|(name, _)| distorts(&name.to_string_lossy())) {
        outer.env_remove(name);
    }
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => outer.env(name, value),
            None => outer.env_remove(name),
        };
    }
    let output = || log.try_clone().map_err(|error| format!("open the log: {error}"));
    exec::run(outer.stdin(Stdio::null()).stdout(output()?).stderr(output()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_commit_or_another_package_has_results_of_its_own() {
        let home = tempfile::tempdir().unwrap();
        let package = home.path().join("given.deb");
        let dir = |commit: &str, content: Option<&str>| {
            let given = content.map(|text| fs::write(&package, text).map(|()| package.clone()));
            let source = Source { checkout: root(), clone: root(), commit: commit.repeat(40) };
            Subject::new(source, given.transpose().unwrap(), home.path()).unwrap().dir
        };
        let dirs = [dir("a", None), dir("b", None), dir("a", Some("one")), dir("a", Some("two"))];
        assert_eq!(std::collections::BTreeSet::from_iter(&dirs).len(), dirs.len());
        assert_eq!(dir("a", Some("one")), dirs[2]);
    }

    #[test]
    fn a_command_keeps_its_settings_and_both_outputs_reach_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut sh = command("sh");
        sh.args(["-c", "echo $CRM_BIN; ls >&2; exit 3"]).env("CRM_BIN", "ours").current_dir(&dir);
        let why = logged(&sh, &File::create(&path).unwrap()).unwrap_err();
        assert!(why.ends_with("exit status: 3"), "{why}");
        assert_eq!(fs::read_to_string(path).unwrap(), "ours\nlog\n");
    }
}
