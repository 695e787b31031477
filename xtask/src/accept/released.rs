//! Tests an executable against what released builds have stored, and against their interfaces.

use crate::exec::{self, command, failed, root, say};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// The commit of the last release.
const LAST_RELEASE: &str = "0c5a9e5";
/// A time shortly after its sample was made, in seconds since 1970: 2026-12-29 16:00 UTC.
const SAMPLE_TIME: u64 = 1_798_560_000;

/// Returns a file of `$CRM_CASES/released`. Prints `SKIPPED` if it is not there.
fn released(name: &str) -> Option<PathBuf> {
    let path = exec::cases().join("released").join(name);
    if !path.exists() {
        say(&format!("SKIPPED: there is no $CRM_CASES/released/{name}"));
        return None;
    }
    Some(path)
}

/// Starts the executable on the sample of each release.
///
/// The sample of the last release has a snapshot that expires after a week. The judge expects to
/// find it, so that sample is opened at its own date.
pub(super) fn opens(executable: &Path) -> Result<(), String> {
    // Without any sample, the judge would find nothing broken.
    let (Some(judge), Some(_)) = (released("opens"), released(LAST_RELEASE)) else { return Ok(()) };
    let earlier = exec::run(command(&judge).arg(executable).args(earlier_releases()?));
    let last = exec::run(command(&judge).arg(at_sample_time(executable)?).arg(LAST_RELEASE));
    earlier.and(last)
}

/// Returns the names of the other samples.
fn earlier_releases() -> Result<Vec<String>, String> {
    let samples = exec::cases().join("released");
    let wrong = |error| failed(&samples, &error);
    let mut names = Vec::new();
    for entry in fs::read_dir(&samples).map_err(wrong)? {
        let entry = entry.map_err(wrong)?;
        if entry.path().join("SHA256").exists() && entry.file_name() != LAST_RELEASE {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

/// Returns a script that runs the executable with the date set back to that of the sample.
fn at_sample_time(executable: &Path) -> Result<PathBuf, String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|error| error.to_string())?;
    let seconds = now.as_secs().saturating_sub(SAMPLE_TIME);
    let executable = executable.canonicalize().map_err(|error| failed(executable, &error))?;
    let quoted = executable.to_string_lossy().replace('\'', r"'\''");
    // The dynamic linker expands `$LIB`. The machines see the files of this one.
    let text = format!(
        "#!/bin/sh\n\
         export LD_PRELOAD='/usr/$LIB/faketime/libfaketimeMT.so.1'\n\
         export FAKETIME=-{seconds} FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1\n\
         exec '{quoted}' \"$@\"\n"
    );
    let script = exec::target_dir().join("crm-at-sample-time");
    fs::write(&script, text).map_err(|error| failed(&script, &error))?;
    Ok(script)
}

/// Compares the commands, exit codes and JSON of the executable with those of the last release.
pub(super) fn old_programs(executable: &Path) -> Result<(), String> {
    let packed = released(&format!("{LAST_RELEASE}/crm-x86_64.xz"));
    let (Some(judge), Some(packed)) = (released("old-programs"), packed) else { return Ok(()) };
    if !exec::works("git", &["cat-file", "-e", LAST_RELEASE]) {
        say(&format!("SKIPPED: the examples of {LAST_RELEASE}, which this repository lacks"));
    }
    let old = exec::target_dir().join(format!("crm-{LAST_RELEASE}"));
    let wrong = |error| failed(&old, &error);
    exec::run(command("xz").arg("-dc").arg(packed).stdout(File::create(&old).map_err(wrong)?))?;
    fs::set_permissions(&old, Permissions::from_mode(0o755)).map_err(wrong)?;
    let mut judge = command(judge);
    judge.env("CRM_OLD_COMMIT", LAST_RELEASE).env("CRM_SOURCE", root());
    exec::run(judge.arg(&old).arg(executable))
}
