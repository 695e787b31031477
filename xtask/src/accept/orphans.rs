//! Checks that something runs each test: `cargo xtask test`, or a step of `cargo xtask accept`.

use super::steps::{self, Step};
use crate::exec::{Ran, root, say};
use crate::nextest::{self, Ignored, Selection};
use std::path::Path;

const EVERY: Selection = Selection { filter: "all()", ignored: Ignored::Too };
const IN_CI: Selection = Selection { filter: "default()", ignored: Ignored::No };
/// Tests that are ignored because another test starts them, in a process of their own.
const STARTED_BY_OTHERS: Selection = Selection {
    filter: "package(crm-membership) \
             & (test(=sim::one_seed) | test(=inside_a_cut_link_is_nobodys_death))",
    ignored: Ignored::Only,
};

/// Fails for a test that nothing runs, and for a step whose tests are gone.
pub(crate) fn check() -> Result<Ran, String> {
    if !nextest::is_installed() {
        say("SKIPPED: the search for tests that nothing runs needs nextest");
        return Ok(Ran::Skipped);
    }
    let of_steps = steps::all().filter_map(Step::tests);
    let count = all_are_run(&root(), of_steps.chain([IN_CI, STARTED_BY_OTHERS]))?;
    say(&format!("each of {count} tests belongs to `./x test` or to `./x accept --all`"));
    Ok(Ran::Whole)
}

/// Returns the number of tests in a workspace, if these runs together have all of them.
fn all_are_run(workspace: &Path, runs: impl Iterator<Item = Selection>) -> Result<usize, String> {
    let mut orphans = EVERY.list(workspace)?;
    let count = orphans.len();
    for run in runs {
        let tests = run.list(workspace)?;
        if tests.is_empty() {
            return Err(format!("no test fits `{}`; correct it in xtask/src/accept", run.filter));
        }
        orphans.retain(|test| !tests.contains(test));
    }
    if orphans.is_empty() {
        return Ok(count);
    }
    let list = Vec::from_iter(orphans).join("\n  ");
    Err(format!(
        "nothing runs these tests; give them a step in xtask/src/accept/steps.rs:\n  {list}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn planted_orphans_are_named() {
        if !nextest::is_installed() {
            return eprintln!("SKIPPED: nextest is not installed");
        }
        let workspace = tempfile::tempdir().unwrap();
        let code = "#[test] fn quick() {} #[test] fn filtered() {} #[test] #[ignore] fn long() {}";
        for (name, text) in [
            ("Cargo.toml", "[package]\nname = 'p'\nversion = '0.1.0'\nedition = '2024'"),
            ("Cargo.lock", "version = 4\n[[package]]\nname = 'p'\nversion = '0.1.0'"),
            (".config/nextest.toml", "[profile.default]\ndefault-filter = 'not test(filtered)'"),
            ("src/lib.rs", code),
        ] {
            let path = workspace.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let check = |runs: &[Selection]| all_are_run(workspace.path(), runs.iter().copied());
        let filtered = Selection { filter: "not default()", ignored: Ignored::No };
        let long = Selection { filter: "test(long)", ignored: Ignored::Only };

        let said = check(&[IN_CI]).unwrap_err();
        assert!(said.ends_with(":\n  p filtered\n  p long"), "{said}");
        assert_eq!(check(&[IN_CI, filtered, long]), Ok(3));
        let said = check(&[EVERY, Selection { ignored: Ignored::No, ..long }]).unwrap_err();
        assert!(said.starts_with("no test fits `test(long)`"), "{said}");
    }
}
