//! The backing disk: a file or block device that is opened with `O_DIRECT` and used by one volume
//! only.

use crate::aligned::{ALIGNMENT, AlignedBuf};
use crm_replica::bitmap::{BLOCK, index, number};
use rustix::fs::{FallocateFlags, FlockOperation};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Size of a write of zeroes, in bytes, where holes cannot be punched.
const ZEROES: usize = 1 << 20;
/// Number of blocks that are read to find out whether a disk is blank, besides its first and last
/// MiB.
const LOOKS: u64 = 256;

/// An open backing disk.
#[derive(Debug)]
pub(crate) struct Disk {
    file: File,
    /// Held while a part of a block is replaced: `O_DIRECT` needs whole sectors, of up to 4096
    /// bytes.
    partial: Mutex<()>,
}

impl Disk {
    /// Opens `path`, which must hold at least `size` bytes and must not be in use.
    pub(crate) fn open(path: &Path, size: u64) -> io::Result<Self> {
        let is_device = std::fs::metadata(path)?.file_type().is_block_device();
        // A block device that is mounted or part of LVM or RAID cannot be opened exclusively.
        let exclusive = if is_device { nix::libc::O_EXCL } else { 0 };
        let direct = nix::libc::O_DIRECT;
        let mut options = OpenOptions::new();
        options.read(true).write(true);
        let opened = match options.clone().custom_flags(direct | exclusive).open(path) {
            Err(error) if error.raw_os_error() == Some(nix::libc::EINVAL) => {
                tracing::warn!(path = %path.display(), "no direct I/O here: going through the page cache");
                options.custom_flags(exclusive).open(path)
            }
            other => other,
        };
        let in_use = || {
            let why = "is in use: mounted, or part of LVM, a RAID or another volume";
            io::Error::new(io::ErrorKind::ResourceBusy, why)
        };
        let file = opened.map_err(|error| match error.raw_os_error() {
            Some(nix::libc::EBUSY) => in_use(),
            _ => error,
        })?;
        if !is_device {
            match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => {}
                Err(rustix::io::Errno::WOULDBLOCK) => return Err(in_use()),
                Err(error) => return Err(error.into()),
            }
        }
        let disk = Self { file, partial: Mutex::new(()) };
        let there = disk.length()?;
        if there < size {
            let why = format!("has {there} bytes, and the volume needs {size}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        Ok(disk)
    }

    /// Creates a sparse file of `size` bytes if `path` does not exist. Creates nothing in `/dev`:
    /// where a device is missing, that would make a file in memory.
    pub(crate) fn create_missing(path: &Path, size: u64) -> io::Result<()> {
        if path.starts_with("/dev") {
            return Ok(());
        }
        match OpenOptions::new().write(true).create_new(true).open(path) {
            Ok(file) => {
                file.set_len(size)?;
                file.sync_all()
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the length in bytes.
    pub(crate) fn length(&self) -> io::Result<u64> {
        let meta = self.file.metadata()?;
        if meta.file_type().is_block_device() {
            use std::io::{Seek, SeekFrom};
            let mut file = &self.file;
            return file.seek(SeekFrom::End(0));
        }
        Ok(meta.len())
    }

    /// Returns the hardware id of this disk, if it has one that stays the same after a reboot. For
    /// a file it is the inode and the time of creation.
    pub(crate) fn hardware(&self) -> Option<String> {
        let meta = self.file.metadata().ok()?;
        if !meta.file_type().is_block_device() {
            let born = meta.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
            return Some(format!("file {} {}", meta.ino(), born.as_nanos()));
        }
        let device = meta.rdev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let place = std::fs::canonicalize(format!("/sys/dev/block/{major}:{minor}")).ok()?;
        let read = |dir: &Path, name: &str| {
            let text = std::fs::read_to_string(dir.join(name)).ok()?;
            Some(text.trim().to_owned()).filter(|t| !t.is_empty())
        };
        let names = ["dm/uuid", "wwid", "device/wwid", "device/serial", "serial"];
        let of = |dir: &Path| names.iter().find_map(|name| read(dir, name));
        let part = read(&place, "partition");
        let whole = if part.is_some() { place.parent()? } else { &place };
        of(whole).map(|id| format!("{id} {}", part.unwrap_or_default()).trim_end().to_owned())
    }

    /// Returns whether the first `size` bytes are zero, judged by samples.
    pub(crate) fn is_blank(&self, size: u64) -> io::Result<bool> {
        let ends = [0, size.saturating_sub(1 << 20)].into_iter().flat_map(|from| {
            (from / BLOCK..(from + (1 << 20)).min(size) / BLOCK).step_by(16).map(|b| (b, 16))
        });
        let spread = (0..LOOKS).map(|i| (size / BLOCK * i / LOOKS, 1));
        for (block, count) in ends.chain(spread) {
            let len = (count * BLOCK).min(size - block * BLOCK);
            if self.read(block * BLOCK, index(len))?.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) fn read(&self, offset: u64, len: usize) -> io::Result<AlignedBuf> {
        let mut buf = AlignedBuf::scratch(len);
        let before = index(offset % number(ALIGNMENT));
        if before == 0 && len.is_multiple_of(ALIGNMENT) {
            self.file.read_exact_at(&mut buf, offset)?;
            return Ok(buf);
        }
        let mut whole = AlignedBuf::scratch((before + len).next_multiple_of(ALIGNMENT));
        self.read_to_end(&mut whole, offset - number(before))?;
        buf.copy_from_slice(&whole[before..before + len]);
        Ok(buf)
    }

    /// Reads whole blocks. Bytes behind the end of the disk are zero.
    fn read_to_end(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let mut at = 0;
        while at < buf.len() {
            match self.file.read_at(&mut buf[at..], offset + number(at)) {
                Ok(0) => {
                    buf[at..].fill(0);
                    return Ok(());
                }
                Ok(n) => at += n,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(crate) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let before = index(offset % number(ALIGNMENT));
        if before == 0 && data.len().is_multiple_of(ALIGNMENT) {
            if data.as_ptr().addr().is_multiple_of(ALIGNMENT) {
                return self.file.write_all_at(data, offset);
            }
            return self.file.write_all_at(&AlignedBuf::from_slice(data), offset);
        }
        let _guard = self.partial.lock().unwrap_or_else(PoisonError::into_inner);
        let mut whole = AlignedBuf::scratch((before + data.len()).next_multiple_of(ALIGNMENT));
        let start = offset - number(before);
        self.read_to_end(&mut whole, start)?;
        whole[before..before + data.len()].copy_from_slice(data);
        self.file.write_all_at(&whole, start)
    }

    /// Punches a hole where that works, else writes zeroes.
    pub(crate) fn zero(&self, offset: u64, len: u64) -> io::Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match rustix::fs::fallocate(&self.file, flags, offset, len) {
            Ok(()) => return Ok(()),
            Err(
                rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS | rustix::io::Errno::INVAL,
            ) => {}
            Err(error) => return Err(error.into()),
        }
        let zeroes = AlignedBuf::zeroed(ZEROES);
        let (mut at, end) = (offset, offset + len);
        while at < end {
            let part = usize::try_from(end - at).unwrap_or(ZEROES).min(ZEROES);
            self.write(at, &zeroes[..part])?;
            at += number(part);
        }
        Ok(())
    }

    pub(crate) fn flush(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(size: u64) -> (tempfile::TempDir, std::path::PathBuf, Disk) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("disk");
        Disk::create_missing(&path, size).unwrap();
        let disk = Disk::open(&path, size).unwrap();
        (dir, path, disk)
    }

    #[test]
    fn parts_of_a_block_are_replaced_in_place() {
        let (_dir, _, disk) = disk(1 << 16);
        replace_parts(&disk);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test makes a loop device")]
    fn a_disk_with_large_sectors_takes_small_requests() {
        let (_dir, path, _) = disk(1 << 16);
        let losetup = || std::process::Command::new("losetup");
        let made = losetup().args(["--find", "--show", "--sector-size=4096"]).arg(&path).output();
        let Some(made) = made.ok().filter(|made| made.status.success()) else {
            return eprintln!("SKIPPED: a loop device needs root");
        };
        let device = String::from_utf8(made.stdout).unwrap();
        let disk = Disk::open(Path::new(device.trim()), 1 << 16);
        // The device goes away with its last user.
        assert!(losetup().args(["--detach", device.trim()]).status().unwrap().success());
        replace_parts(&disk.unwrap());
    }

    fn replace_parts(disk: &Disk) {
        disk.write(0, &[1; 8192]).unwrap();
        disk.write(4096 - 512, &[2; 1024]).unwrap();
        let there = disk.read(4096 - 1024, 2048).unwrap();
        assert_eq!(there[..512], [1; 512]);
        assert_eq!(there[512..1536], [2; 1024]);
        assert_eq!(there[1536..], [1; 512]);
    }

    #[test]
    fn a_disk_serves_one_volume_only() {
        let (_dir, path, disk) = disk(1 << 16);
        let again = Disk::open(&path, 1 << 16).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::ResourceBusy);
        drop(disk);
        let small = Disk::open(&path, 1 << 20).unwrap_err().to_string();
        assert!(small.contains("has 65536 bytes"), "{small}");
    }

    #[test]
    fn a_device_that_is_missing_is_not_created() {
        let path = Path::new("/dev/no-such-disk-of-crm");
        Disk::create_missing(path, 4096).unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn a_disk_is_blank_until_it_is_written() {
        for at in [0, 4096 * 255, (32 << 20) - 512] {
            let (_dir, _, disk) = disk(32 << 20);
            assert!(disk.is_blank(32 << 20).unwrap());
            disk.write(at, &[9; 512]).unwrap();
            assert!(!disk.is_blank(32 << 20).unwrap(), "{at}");
        }
    }
}
