//! The version of the package. That of a later build sorts higher, so that apt upgrades to it.

use crate::exec::{self, command, read};

/// The release that the builds follow.
pub(super) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// What a package is built from.
#[derive(Debug)]
pub(super) struct Source {
    /// The time of the commit, in seconds since the epoch. The files of the package get it.
    pub(super) time: String,
    /// The number of commits up to this one, and its hash. The number orders the commits of a
    /// rebase, which can all have the same time. `None` outside a git repository.
    pub(super) commit: Option<(String, String)>,
    /// The time of the build, if there are changes that are not committed.
    pub(super) changed: Option<String>,
}

impl Source {
    /// Describes this working tree. `SOURCE_DATE_EPOCH` replaces the time of the commit.
    pub(super) fn here() -> Result<Self, String> {
        let git = |words: &[&str]| line("git", words);
        let given = std::env::var("SOURCE_DATE_EPOCH");
        let time = given.or_else(|_| git(&["log", "-1", "--format=%ct"]))?;
        if !exec::root().join(".git").exists() {
            return Ok(Self { time, commit: None, changed: None });
        }
        let count = git(&["rev-list", "--count", "HEAD"])?;
        let hash = git(&["rev-parse", "--short=7", "HEAD"])?;
        let is_clean = git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty();
        let changed = if is_clean { None } else { Some(line("date", &["+%s"])?) };
        Ok(Self { time, commit: Some((count, hash)), changed })
    }

    /// Returns a version such as `0.1.0+20260131120000.412.g1a2b3c4`.
    pub(super) fn version(&self) -> Result<String, String> {
        let digits = |time: &str| date(time, "+%Y%m%d%H%M%S");
        let mut version = format!("{RELEASE}+{}", digits(&self.time)?);
        if let Some((count, hash)) = &self.commit {
            version += &format!(".{count}.g{hash}");
        }
        if let Some(time) = &self.changed {
            version += &format!("+changed{}", digits(time)?);
        }
        Ok(version)
    }

    /// Returns the time in the form of a changelog.
    pub(super) fn date(&self) -> Result<String, String> {
        date(&self.time, "--rfc-email")
    }
}

fn date(seconds: &str, format: &str) -> Result<String, String> {
    line("date", &["--utc", &format!("--date=@{}", seconds.trim()), format])
}

fn line(program: &str, words: &[&str]) -> Result<String, String> {
    read(command(program).args(words)).map(|text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dpkg_sorts_later_builds_higher() {
        let version = |time: &str, count: &str, hash: &str, changed: Option<&str>| {
            let commit = Some((count.to_owned(), hash.to_owned()));
            let changed = changed.map(str::to_owned);
            Source { time: time.to_owned(), commit, changed }.version().unwrap()
        };
        let versions = [
            RELEASE.to_owned(),
            version("1000000000", "9", "fffffff", None),
            version("1000000000", "10", "eeeeeee", None),
            version("1000000000", "10", "eeeeeee", Some("1000000050")),
            version("1000000000", "10", "eeeeeee", Some("1000000060")),
            // A shallow clone has one commit.
            version("1000000070", "1", "0000000", None),
        ];
        assert_eq!(versions[1], format!("{RELEASE}+20010909014640.9.gfffffff"));
        for pair in versions.windows(2) {
            let compare = ["--compare-versions", &pair[0], "lt", &pair[1]];
            assert!(exec::works("dpkg", &compare), "{pair:?}");
        }
    }
}
