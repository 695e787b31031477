//! The commit under test: in the checkout, and in a clean clone of it.

use crate::exec::{self, command, read};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Runs `./x package` in a clone that is mounted over the checkout, for this process only.
const PACKAGE: &str = r#"mount --bind "$1" "$2" && cd "$2" && exec ./x package"#;

#[derive(Debug)]
pub(super) struct Source {
    pub(super) checkout: PathBuf,
    /// It stays between runs, with its `target`, so that unchanged crates are not compiled again.
    pub(super) clone: PathBuf,
    pub(super) commit: String,
}

/// Names the repository, so that git never takes one that lies further up, or in the environment.
fn git(dir: &Path, words: &[&str]) -> Result<String, String> {
    let mut git = command("git");
    git.current_dir(dir).env_remove("GIT_INDEX_FILE").args(["--git-dir=.git", "--work-tree=."]);
    Ok(read(git.args(words))?.trim().to_owned())
}

impl Source {
    /// Takes the commit that the checkout has now.
    pub(super) fn head(checkout: PathBuf, clone: PathBuf) -> Result<Self, String> {
        let commit = git(&checkout, &["rev-parse", "HEAD"])?;
        Ok(Self { checkout, clone, commit })
    }

    /// Returns whether the checkout holds the commit and nothing else. Benchmarks may have written
    /// their results.
    pub(super) fn is_in_checkout(&self) -> Result<bool, String> {
        let status = ["status", "--porcelain", "--untracked-files=normal", ":!bench/results"];
        Ok(git(&self.checkout, &["rev-parse", "HEAD"])? == self.commit
            && git(&self.checkout, &status)?.is_empty())
    }

    /// Brings the clone to the commit, and removes all other files but `target`.
    pub(super) fn refresh_clone(&self) -> Result<(), String> {
        // Steps begin at the same time, and git fails instead of waiting for its own lock.
        static ALONE: Mutex<()> = Mutex::new(());
        let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
        fs::create_dir_all(&self.clone).map_err(|error| exec::failed(&self.clone, &error))?;
        let from = self.checkout.to_string_lossy();
        let commands: [&[&str]; 4] = [
            &["init", "--quiet"],
            &["fetch", "--quiet", "--no-tags", "--update-shallow", &from, &self.commit],
            &["checkout", "--quiet", "--force", "--detach", &self.commit],
            &["clean", "--quiet", "-ffdx", "--exclude=/target"],
        ];
        commands.into_iter().try_for_each(|words| git(&self.clone, words).map(drop))
    }

    /// Returns the command that builds the package into `target/package` of the clone.
    ///
    /// Cargo reads `.cargo/config.toml` of all directories above it, so the checkout must be out of
    /// its sight. The clone has a `target` of its own, because cargo compares only the times of
    /// files, and would take what was built from changes in the checkout.
    pub(super) fn package(&self) -> Command {
        let mut unshare = command("unshare");
        unshare.args(["--mount", "--propagation=slave", "sh", "-c", PACKAGE, "sh"]);
        unshare.args([&self.clone, &self.checkout]).env_remove("CARGO_TARGET_DIR");
        unshare
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Returns a checkout with one commit. Its `./x` copies the file `code` to `target/built`.
    fn checkout() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        git(dir.path(), &["init", "--quiet"]).unwrap();
        let x = dir.path().join("x");
        fs::write(&x, "#!/bin/sh\nmkdir -p target; (cat code; pwd -P) >target/built").unwrap();
        fs::set_permissions(x, fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(dir.path().join(".gitignore"), "/target\n*.old").unwrap();
        commit(dir.path(), "one");
        dir
    }

    /// Commits the file `code` with this text, and returns that commit.
    fn commit(dir: &Path, text: &str) -> Source {
        fs::write(dir.join("code"), text).unwrap();
        git(dir, &["add", "."]).unwrap();
        let who = ["-c", "user.name=test", "-c", "user.email=test@localhost"];
        git(dir, &[&who[..], &["commit", "--no-gpg-sign", "-qm", text]].concat()).unwrap();
        Source::head(dir.to_owned(), dir.join("target/clone")).unwrap()
    }

    #[test]
    fn the_checkout_serves_only_while_it_equals_the_commit() {
        let dir = checkout();
        let source = commit(dir.path(), "two");
        assert_eq!(source.is_in_checkout(), Ok(true));
        fs::write(dir.path().join("new.rs"), "").unwrap();
        assert_eq!(source.is_in_checkout(), Ok(false));
        fs::remove_file(dir.path().join("new.rs")).unwrap();
        fs::write(dir.path().join("code"), "changed").unwrap();
        assert_eq!(source.is_in_checkout(), Ok(false));
        assert_eq!(commit(dir.path(), "three").is_in_checkout(), Ok(true));
        assert_eq!(source.is_in_checkout(), Ok(false));
    }

    #[test]
    fn steps_that_begin_together_can_each_refresh_the_clone() {
        let dir = checkout();
        let source = commit(dir.path(), "two");
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| (0..5).for_each(|_| source.refresh_clone().unwrap()));
            }
        });
        assert_eq!(fs::read_to_string(source.clone.join("code")).unwrap(), "two");
    }

    #[test]
    fn the_clone_has_only_the_commit_and_keeps_what_was_compiled() {
        let dir = checkout();
        let first = commit(dir.path(), "two");
        first.refresh_clone().unwrap();
        let at = |name: &str| first.clone.join(name);
        fs::create_dir(at("target")).unwrap();
        for name in ["target/compiled", "stray", "ignored.old", "code"] {
            fs::write(at(name), "left over").unwrap();
        }
        let time = || fs::metadata(at("x")).unwrap().modified().unwrap();
        let before = time();
        let second = commit(dir.path(), "three");
        // The checkout goes on meanwhile.
        commit(dir.path(), "four");
        second.refresh_clone().unwrap();
        assert_eq!(fs::read_to_string(at("code")).unwrap(), "three");
        assert!(at("target/compiled").exists() && time() == before);
        assert!(!at("stray").exists() && !at("ignored.old").exists());
    }

    #[test]
    fn the_package_is_built_from_the_clone_at_the_place_of_the_checkout() {
        if !exec::works("unshare", &["--mount", "true"]) {
            return eprintln!("SKIPPED: a mount namespace needs root");
        }
        let dir = checkout();
        let source = commit(dir.path(), "two ");
        fs::write(dir.path().join("code"), "not committed").unwrap();
        source.refresh_clone().unwrap();
        exec::run(&mut source.package()).unwrap();
        let built = fs::read_to_string(source.clone.join("target/built")).unwrap();
        assert_eq!(built, format!("two {}\n", dir.path().canonicalize().unwrap().display()));
        assert_eq!(fs::read_to_string(dir.path().join("code")).unwrap(), "not committed");
    }
}
