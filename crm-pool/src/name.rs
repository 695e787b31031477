//! Checks names and sizes before they reach a path or a command line.

use crate::Error;

/// The start of the name of every disk and snapshot. Nothing else in a pool is touched.
const PREFIX: &str = "crm-";
const LONGEST: usize = 100;

/// Returns whether a tool takes this as one name, and not as an option or a path.
pub(crate) fn is_plain(word: &str) -> bool {
    !word.is_empty()
        && !word.starts_with(['-', '.'])
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-+:".contains(&byte))
}

/// Returns whether a disk or a snapshot can have this name.
pub(crate) fn is_ours(name: &str) -> bool {
    name.starts_with(PREFIX)
        && name.len() <= LONGEST
        && is_plain(name)
        && !name.contains(['+', ':'])
}

/// Refuses a name that no disk or snapshot can have.
pub(crate) fn check(name: &str) -> Result<(), Error> {
    if is_ours(name) {
        return Ok(());
    }
    Err(Error(format!(
        "`{name}` is no name for a disk: use at most {LONGEST} letters, digits, `_`, `.` and `-`, \
         and begin with `{PREFIX}`"
    )))
}

/// Rounds a size up to a multiple of `unit`.
pub(crate) fn size(bytes: u64, unit: u64) -> Result<u64, Error> {
    let rounded = bytes.checked_next_multiple_of(unit);
    let possible = rounded.filter(|&bytes| bytes > 0 && i64::try_from(bytes).is_ok());
    possible.ok_or_else(|| Error(format!("a disk cannot have {bytes} bytes")))
}
