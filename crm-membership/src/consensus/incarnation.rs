//! Numbers the starts of the daemon, in the file `incarnation` in the data directory.

use crm_host::durable;
use std::io;
use std::path::Path;

const FILE: &str = "incarnation";

/// Returns the next incarnation of this node: the wall clock in milliseconds, so that it increases
/// even if the file was restored. If the clock was set back, the file makes it increase.
pub(crate) fn next(dir: &Path) -> io::Result<u64> {
    let last = match std::fs::read_to_string(dir.join(FILE)) {
        Ok(text) => text.trim().parse().unwrap_or(0),
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error),
    };
    let next = crm_host::wall_ms().max(last + 1);
    store(dir, next)?;
    Ok(next)
}

/// Makes all later incarnations greater than `used`.
pub(crate) fn store(dir: &Path, used: u64) -> io::Result<()> {
    durable::replace(&dir.join(FILE), used.to_string().as_bytes(), 0o600)
}
