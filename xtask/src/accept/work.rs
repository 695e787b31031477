//! `cargo xtask accept-step NAME`: does the work of one step. It is a process of its own, so that
//! its code is that of the commit under test, and all its output goes to the step's log.

use super::steps::{self, Needs, Work};
use crate::exec::{self, command, root, say};
use crate::nextest::Selection;
use crate::{fuzz, machines, setup, vm, walk};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The commit of the last release.
const LAST_RELEASE: &str = "0c5a9e5";

/// Tests what `CRM_BIN` and `CRM_DEB` name.
pub(crate) fn run(words: &[String]) -> Result<(), String> {
    let ([name], Some(executable)) = (words, std::env::var_os("CRM_BIN")) else {
        return Err("accept-step is a part of `cargo xtask accept STEP`: run that".to_owned());
    };
    let executable = Path::new(&executable);
    let work = steps::named(name)?.work;
    setup::run()?;
    match work {
        Work::Package => Err("accept-step: `cargo xtask accept` builds the package".to_owned()),
        Work::Walk(line) => exec::run(&mut walk::program(line, executable)),
        Work::Opens => opens(executable),
        Work::OldPrograms => old_programs(executable),
        Work::Tests(selection, needs) => tests(selection, needs),
        Work::Sweep(selection) => exec::run(&mut selection.sweep()),
        Work::Xtask(line) | Work::Guest(line, _) => {
            exec::run(command(exec::myself()?).args(line.split(' ')))
        }
        Work::Fuzz => fuzz::long(),
    }
}

fn tests(selection: Selection, needs: Needs) -> Result<(), String> {
    let mut tests = selection.run();
    match needs {
        Needs::Nothing => {}
        Needs::Machines => _ = tests.env("CRM_IMAGE", machines::image()?),
        Needs::Qemu => vm::install_qemu()?,
        Needs::Schemathesis => _ = tests.env("PATH", setup::schemathesis()?),
    }
    exec::run(&mut tests)
}

/// Returns a file of `$CRM_CASES/released`. Prints `SKIPPED` if it is not there.
fn released(name: &str) -> Option<PathBuf> {
    let path = exec::cases().join("released").join(name);
    if !path.exists() {
        say(&format!("SKIPPED: there is no $CRM_CASES/released/{name}"));
        return None;
    }
    Some(path)
}

fn opens(executable: &Path) -> Result<(), String> {
    // Without any sample, the judge would find nothing broken.
    let (Some(judge), Some(_)) = (released("opens"), released(LAST_RELEASE)) else { return Ok(()) };
    exec::run(command(judge).arg(executable))
}

fn old_programs(executable: &Path) -> Result<(), String> {
    let packed = released(&format!("{LAST_RELEASE}/crm-x86_64.xz"));
    let (Some(judge), Some(packed)) = (released("old-programs"), packed) else { return Ok(()) };
    if !exec::works("git", &["cat-file", "-e", LAST_RELEASE]) {
        say(&format!("SKIPPED: the examples of {LAST_RELEASE}, which this repository lacks"));
    }
    let old = exec::target_dir().join(format!("crm-{LAST_RELEASE}"));
    let wrong = |error| exec::failed(&old, &error);
    exec::run(command("xz").arg("-dc").arg(packed).stdout(File::create(&old).map_err(wrong)?))?;
    fs::set_permissions(&old, Permissions::from_mode(0o755)).map_err(wrong)?;
    let mut judge = command(judge);
    judge.env("CRM_OLD_COMMIT", LAST_RELEASE).env("CRM_SOURCE", root());
    exec::run(judge.arg(&old).arg(executable))
}
