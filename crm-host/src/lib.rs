//! What every process of `crm` needs from its machine: directories, the wall clock, the id of the
//! boot, files that survive a crash, and bounds on input and on the connections of strangers.

pub mod durable;
pub mod input;
pub mod lobby;
pub mod openers;
pub mod paths;

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the wall clock in milliseconds since the epoch; 0 if the clock is set before it.
#[must_use]
pub fn wall_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the id of the current boot, a UUID.
///
/// # Errors
/// `/proc` is not mounted.
pub fn boot_id() -> std::io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}
