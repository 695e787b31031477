//! Finds the processes that have a block device open.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

/// Returns the number of the block device at a path.
#[must_use]
pub fn device_number(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().filter(|m| m.file_type().is_block_device()).map(|m| m.rdev())
}

/// Checks whether the process with this directory in `/proc` has a block device open.
#[must_use]
pub fn has_open(process: &Path, device: u64) -> bool {
    // Only files in /dev are looked at: another one may be on a file system that hangs.
    fs::read_dir(process.join("fd")).into_iter().flatten().flatten().any(|file| {
        fs::read_link(file.path()).is_ok_and(|to| to.starts_with("/dev"))
            && device_number(&file.path()) == Some(device)
    })
}

/// Returns all processes, each with its directory in `/proc`.
pub fn processes() -> impl Iterator<Item = (i32, std::path::PathBuf)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
}
