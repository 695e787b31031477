//! What an ext2, ext3 or ext4 says of its own health.

use super::mounts;
use crate::exec;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The state of a file system that is not mounted.
#[derive(Debug, Default)]
pub(super) struct Superblock {
    /// The kernel has recorded an error.
    pub(super) has_errors: bool,
    /// The journal holds changes that are not in their place yet.
    pub(super) needs_recovery: bool,
    /// With multi-mount protection: the seconds between two signs of life of a mount.
    pub(super) mmp_interval_s: Option<u16>,
}

impl Superblock {
    /// Reads it from a device or a tag such as `LABEL=data`. Another type of file system, or what
    /// cannot be read, counts as healthy and is left to the mount.
    pub(super) fn of(device: &str) -> Self {
        // Offsets of `s_magic`, `s_state` and `s_feature_incompat`, and a flag of the last two.
        const MAGIC: usize = 0x38;
        const STATE: usize = 0x3a;
        const INCOMPAT: usize = 0x60;
        const ERROR_FS: u8 = 2;
        const RECOVER: u8 = 4;
        // The offset of `s_mmp_update_interval`, and the flag in the second byte of the features.
        const INTERVAL: usize = 0x166;
        const MMP: u8 = 1;
        let tagged = device.contains('=').then(|| exec::call("findfs", &[device]).ok()).flatten();
        let mut bytes = [0; INTERVAL + 2];
        let file = File::open(tagged.as_deref().map_or(device, str::trim));
        let read = file.and_then(|file| file.read_exact_at(&mut bytes, 1024));
        if read.is_err() || bytes[MAGIC..STATE] != [0x53, 0xef] {
            return Self::default();
        }
        Self {
            has_errors: bytes[STATE] & ERROR_FS != 0,
            needs_recovery: bytes[INCOMPAT] & RECOVER != 0,
            mmp_interval_s: (bytes[INCOMPAT + 1] & MMP != 0)
                .then(|| u16::from_le_bytes([bytes[INTERVAL], bytes[INTERVAL + 1]])),
        }
    }
}

/// Returns whether the kernel has found damage in the file system at a mount point since its last
/// check. By default it goes on after that, and only the requests that meet the damage fail.
#[must_use]
pub fn is_damaged(directory: &Path) -> bool {
    let count = || {
        let device = fs::read_link(format!("/sys/dev/block/{}", mounts::at(directory)?.device));
        let own = Path::new("/sys/fs/ext4").join(device.ok()?.file_name()?);
        fs::read_to_string(own.join("errors_count")).ok()?.trim().parse::<u64>().ok()
    };
    count().is_some_and(|errors| errors > 0)
}
