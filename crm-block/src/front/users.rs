//! Finds out whether anybody has a device open, and drops what the kernel has cached of it.

use crm_host::openers::{device_number, has_open, processes};
use nix::errno::Errno;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Checks whether the device is mounted, held by another driver, or open in a process. `None`: it
/// is no block device.
pub(crate) fn is_open(device: &Path) -> Option<bool> {
    let number = device_number(device)?;
    let other = |pid: i32| u32::try_from(pid) != Ok(std::process::id());
    // The exclusive open comes last, because a mount at the same moment would fail. It is for
    // reading only: udev reads a device again that was open for writing.
    let held = || OpenOptions::new().read(true).custom_flags(nix::libc::O_EXCL).open(device);
    let open = super::mounts::has(number)
        || processes().any(|(pid, path)| other(pid) && has_open(&path, number))
        || held().is_err_and(|error| error.raw_os_error() == Some(Errno::EBUSY as i32));
    Some(open)
}

/// Writes out and drops the page cache of a device, so that the next reader sees what other nodes
/// write meanwhile.
pub(crate) fn drop_cache(device: &Path) -> io::Result<()> {
    Ok(rustix::fs::fadvise(File::open(device)?, 0, None, rustix::fs::Advice::DontNeed)?)
}
