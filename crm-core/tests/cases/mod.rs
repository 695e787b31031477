//! Finds the public cases, which are kept outside the repository.

use std::path::PathBuf;

/// Returns a path below `CRM_CASES`. If it does not exist, says that the test is skipped.
#[expect(clippy::print_stderr, reason = "a skipped test says so")]
pub(crate) fn find(path: &str) -> Option<PathBuf> {
    let whole = std::env::var_os("CRM_CASES").map(|all| PathBuf::from(all).join(path));
    let found = whole.filter(|whole| whole.exists());
    if found.is_none() {
        eprintln!("SKIPPED: there is no $CRM_CASES/{path}");
    }
    found
}
