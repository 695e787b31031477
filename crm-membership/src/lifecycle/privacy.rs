//! Keeps other users out of the data directory. The log holds every password that was ever in the
//! configuration.

use crate::consensus::{log, machine};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The bit of directories that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Closes the data directory and the files with the log to other users. Other files keep their
/// modes: disks of volumes may lie there. The directory stays open if all users share it, or if it
/// holds one of the directories `public`, which other users have to reach.
pub(crate) fn close(data: &Path, public: &[&Path]) -> io::Result<()> {
    for name in [log::FILE, machine::FILE] {
        for file in [data.join(name), data.join(name).with_added_extension("departed")] {
            if file.try_exists()? {
                take_from_others(&file)?;
            }
        }
    }
    let shared = fs::metadata(data)?.permissions().mode() & STICKY != 0;
    if shared || public.iter().any(|dir| dir.starts_with(data)) {
        return Ok(());
    }
    take_from_others(data)
}

fn take_from_others(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & 0o077 == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & 0o7700))
}
