//! The device node at the configured path. It has the same numbers as the kernel's own node in
//! `/dev`.

use super::error::{FrontError, step};
use super::{Target, openers, pause};
use nix::errno::Errno;
use nix::sys::stat::{Mode, SFlag, major, makedev, minor, mknod};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Major number of loop devices.
pub(super) const LOOP_MAJOR: u64 = 7;
/// Major number of NBD.
pub(super) const NBD_MAJOR: u64 = 43;
/// Number of pauses of 50 ms for which a removal waits for openers: udev opens every device that
/// was written to.
const CLOSE_ATTEMPTS: u32 = 100;

/// The kernel's device behind a front end: its name in `/dev` and its numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KernelDevice {
    /// E.g. `loop3`.
    pub(super) name: String,
    /// Major number.
    pub(super) major: u64,
    /// Minor number.
    pub(super) minor: u64,
}

impl KernelDevice {
    /// `/dev/loopN`.
    pub(super) fn of_loop(number: u32) -> Self {
        Self { name: format!("loop{number}"), major: LOOP_MAJOR, minor: u64::from(number) }
    }

    /// Reads the device numbers from sysfs.
    pub(super) fn from_sysfs(name: &str) -> Result<Self, FrontError> {
        let path = Path::new("/sys/block").join(name).join("dev");
        let text = fs::read_to_string(&path).map_err(step("read", &path))?;
        let numbers = text.trim().split_once(':').and_then(|(major, minor)| {
            Some((major.parse::<u64>().ok()?, minor.parse::<u64>().ok()?))
        });
        let Some((major, minor)) = numbers else {
            return Err(step("parse", &path)(io::Error::from(io::ErrorKind::InvalidData)));
        };
        Ok(Self { name: name.to_owned(), major, minor })
    }

    /// Returns its node in `/dev`, and creates it if this mount namespace lacks it.
    pub(super) fn node(&self) -> Result<PathBuf, FrontError> {
        let path = Path::new("/dev").join(&self.name);
        match fs::symlink_metadata(&path) {
            Ok(found) if self.is(&found) => Ok(path),
            Ok(_) => Err(FrontError::Taken { device: path }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => match self.make(&path) {
                Ok(()) => Ok(path),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(path),
                Err(error) => Err(step("make device node", &path)(error)),
            },
            Err(error) => Err(step("look at", &path)(error)),
        }
    }

    /// Opens the device. With `exclusive` it fails with EBUSY while another process holds it
    /// exclusively.
    pub(super) fn open(&self, exclusive: bool) -> Result<File, FrontError> {
        let path = self.node()?;
        let flags = if exclusive { nix::libc::O_EXCL } else { 0 };
        let mut options = OpenOptions::new();
        options.read(true).write(true).custom_flags(flags);
        options.open(&path).map_err(step("open", &path))
    }

    /// Returns whether anybody has it open. See [`super::Front::is_open`].
    pub(super) fn is_open(&self) -> Result<bool, FrontError> {
        openers::is_open(&self.node()?)
    }

    /// As [`Self::claim`], for a driver that would remove a device under its openers. While
    /// `target` answers no reads, only exclusive ones can be seen.
    pub(super) fn claim_unused(
        &self,
        shown: &Path,
        target: &dyn Target,
    ) -> Result<File, FrontError> {
        for _ in 0..CLOSE_ATTEMPTS {
            if !target.answers_reads() || !self.is_open()? {
                return self.claim(shown);
            }
            if self.is_claimed()? {
                break;
            }
            pause();
        }
        Err(FrontError::Busy { device: shown.to_owned() })
    }

    /// Returns whether somebody holds it exclusively. It is opened for reading only, because udev
    /// opens a device again that was open for writing.
    fn is_claimed(&self) -> Result<bool, FrontError> {
        let path = self.node()?;
        match OpenOptions::new().read(true).custom_flags(nix::libc::O_EXCL).open(&path) {
            Ok(_) => Ok(false),
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Ok(true),
            Err(error) => Err(step("open", &path)(error)),
        }
    }

    /// Opens the device exclusively and writes out its page cache. [`FrontError::Busy`] names the
    /// device by `shown`.
    pub(super) fn claim(&self, shown: &Path) -> Result<File, FrontError> {
        match self.open(true) {
            Ok(handle) => {
                if let Err(error) = openers::flush(&self.node()?) {
                    // The volume refused these bytes (quorum or disk lost), and their writes were
                    // not acknowledged. They must not keep the volume primary.
                    tracing::warn!(%error, device = %shown.display(), "bytes that were not acknowledged are dropped");
                }
                Ok(handle)
            }
            Err(FrontError::Step { source, .. })
                if source.raw_os_error() == Some(Errno::EBUSY as i32) =>
            {
                Err(FrontError::Busy { device: shown.to_owned() })
            }
            Err(error) => Err(error),
        }
    }

    /// Creates the node at `device`. An earlier one is replaced in one step, so that an opener
    /// always finds one.
    pub(super) fn show_at(&self, device: &Path) -> Result<(), FrontError> {
        if let Some(parent) = device.parent() {
            fs::create_dir_all(parent).map_err(step("make directory", parent))?;
        }
        is_replaceable(device)?;
        // No volume has such a name.
        let new = device.with_added_extension("new~");
        remove_node(&new)?;
        match self.make(&new) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                std::os::unix::fs::symlink(self.node()?, &new).map_err(step("link", device))?;
            }
            Err(error) => return Err(step("make device node", device)(error)),
        }
        fs::rename(&new, device).map_err(step("make device node", device))
    }

    fn make(&self, path: &Path) -> io::Result<()> {
        let mode = Mode::S_IRUSR | Mode::S_IWUSR | Mode::S_IRGRP | Mode::S_IWGRP;
        mknod(path, SFlag::S_IFBLK, mode, makedev(self.major, self.minor)).map_err(io::Error::from)
    }

    fn is(&self, found: &fs::Metadata) -> bool {
        found.file_type().is_block_device() && found.rdev() == makedev(self.major, self.minor)
    }
}

/// Removes a device node or link of this program. It is an error if something else is there, but
/// not if nothing is.
pub(super) fn remove_node(device: &Path) -> Result<(), FrontError> {
    if !is_replaceable(device)? {
        return Ok(());
    }
    fs::remove_file(device).map_err(step("remove", device))
}

/// Returns whether a node or link of this program is at `device`. Something else there is an error.
pub(super) fn is_replaceable(device: &Path) -> Result<bool, FrontError> {
    let found = match fs::symlink_metadata(device) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(step("look at", device)(error)),
    };
    let kind = found.file_type();
    let ours = if kind.is_symlink() {
        is_our_target(&fs::read_link(device).map_err(step("look at", device))?)
    } else {
        kind.is_block_device() && is_our_major(found.rdev())
    };
    if !ours {
        return Err(FrontError::Taken { device: device.to_owned() });
    }
    Ok(true)
}

/// Returns whether this program makes links with this target: the kernel's node of a front end, or
/// the file of FUSE. Those of LVM and udev are relative, or lead elsewhere.
fn is_our_target(target: &Path) -> bool {
    let text = target.to_string_lossy();
    let kernel = text.trim_end_matches(|c: char| c.is_ascii_digit());
    let in_fuse = target.ancestors().nth(2).is_some_and(|mounts| mounts.ends_with("fuse"));
    matches!(kernel, "/dev/loop" | "/dev/nbd" | "/dev/ublkb")
        || (in_fuse && target.ends_with("disk"))
}

/// Returns whether the number belongs to loop, NBD or ublk. ublk uses the dynamic major number 259,
/// of which also numbers without a device are accepted.
fn is_our_major(device: u64) -> bool {
    match major(device) {
        LOOP_MAJOR | NBD_MAJOR => true,
        259 => {
            let link = format!("/sys/dev/block/259:{}", minor(device));
            let Ok(target) = fs::read_link(link) else { return true };
            let name = target.file_name().unwrap_or_default();
            name.as_encoded_bytes().starts_with(b"ublkb")
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_regular_file_is_never_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("drbd0");
        fs::write(&path, "precious").unwrap();
        assert!(matches!(remove_node(&path), Err(FrontError::Taken { .. })));
        assert!(path.exists());
    }

    #[test]
    fn nothing_to_remove_is_fine() {
        let dir = tempfile::tempdir().unwrap();
        remove_node(&dir.path().join("drbd0")).unwrap();
    }

    #[test]
    fn only_links_that_this_program_makes_are_removed() {
        for (target, ours) in [
            ("/dev/loop3", true),
            ("/dev/ublkb0", true),
            ("/run/crm/fuse/r0/disk", true),
            ("../dm-3", false),
            ("/dev/mapper/vg-other", false),
            ("../../loop3", false),
            ("/dev/loop3p1", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("other");
            std::os::unix::fs::symlink(target, &path).unwrap();
            assert_eq!((remove_node(&path).is_ok(), path.is_symlink()), (ours, !ours), "{target}");
        }
    }
}
