//! What every process of `crm` needs from its machine: directories, the wall clock, the id of the
//! boot, files that survive a crash, and bounds on input and on the connections of strangers.

pub mod durable;
pub mod input;
pub mod lobby;
pub mod openers;
pub mod paths;

use std::os::unix::fs::{FileTypeExt, MetadataExt};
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

/// Returns what all names of a disk or directory have in common until the next boot. `None` if the
/// path leads nowhere.
#[must_use]
pub fn target_of(path: &str) -> Option<String> {
    let meta = std::fs::metadata(path).ok()?;
    Some(if meta.file_type().is_block_device() {
        format!("device {}", meta.rdev())
    } else {
        format!("file {} {}", meta.dev(), meta.ino())
    })
}

/// Returns whether two different paths lead to one disk or directory.
#[must_use]
pub fn are_aliases(one: &str, other: &str) -> bool {
    one != other && target_of(one).is_some_and(|target| Some(target) == target_of(other))
}
