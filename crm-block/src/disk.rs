//! The backing disk: a file or block device that is opened with `O_DIRECT` and used by one volume
//! only.

mod space;
mod sys;

use crate::aligned::{ALIGNMENT, AlignedBuf};
use crm_replica::bitmap::{BLOCK, PAGE, index, number};
use crm_replica::checksums::is_zero;
use rustix::fs::FlockOperation;
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Number of blocks that are read to find out whether a disk is blank, besides its first and last
/// MiB.
const LOOKS: u64 = 256;
/// Number of MiB that are read to find data in a part of a disk. All of it could take hours.
const SEARCHED_MIB: usize = 32;
/// The pause between two attempts to open a disk that is in use.
const PAUSE: Duration = Duration::from_millis(10);

/// Called whenever a part of a long request has ended, so that the disk does not count as hanging.
pub(crate) type Progress<'a> = &'a dyn Fn();

/// An open backing disk.
#[derive(Debug)]
pub(crate) struct Disk {
    file: File,
    is_device: bool,
    able: Abilities,
    skips_flushes: AtomicBool,
    /// A device in a thin pool reads as zeroes where chunks of this size were discarded; else 0.
    chunk: AtomicU64,
}

/// Opens a file for direct I/O, or for the page cache where there is none.
fn open_direct(path: &Path, options: &mut OpenOptions, flags: i32) -> io::Result<File> {
    match options.custom_flags(flags | nix::libc::O_DIRECT).open(path) {
        Err(error) if error.raw_os_error() == Some(nix::libc::EINVAL) => {
            tracing::warn!(path = %path.display(), "no direct I/O here: using the page cache");
            options.custom_flags(flags).open(path)
        }
        other => other,
    }
}

/// Returns whether `path` is a block device. Fails unless it is one or a regular file.
fn is_device(path: &Path) -> io::Result<bool> {
    let kind = std::fs::metadata(path)?.file_type();
    if kind.is_block_device() || kind.is_file() {
        return Ok(kind.is_block_device());
    }
    Err(io::Error::new(io::ErrorKind::InvalidInput, "is neither a block device nor a file"))
}

/// Returns the directories in `/sys` of a block device and of the whole disk that it is part of.
fn sys_dirs(file: &File) -> Option<[PathBuf; 2]> {
    let device = file.metadata().ok()?.rdev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let own = std::fs::canonicalize(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let whole = if own.join("partition").exists() { own.parent()? } else { &own }.to_owned();
    Some([own, whole])
}

fn attribute(dir: &Path, name: &str) -> Option<String> {
    let text = std::fs::read_to_string(dir.join(name)).ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

impl Disk {
    fn of(file: File, is_device: bool) -> Self {
        let (able, skips_flushes, chunk) = Default::default();
        Self { file, is_device, able, skips_flushes, chunk }
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    pub(crate) const fn is_device(&self) -> bool {
        self.is_device
    }

    /// Sets whether the disk keeps its cache over a power cut. A file is always flushed, because
    /// its file system has to store where its blocks are.
    pub(crate) fn skip_flushes(&self, skip: bool) {
        self.skips_flushes.store(skip && self.is_device, Ordering::Relaxed);
    }

    /// Sets whether the disk is in a thin pool.
    pub(crate) fn set_thin(&self, thin: bool) {
        let dirs = sys_dirs(&self.file).filter(|_| thin && self.is_device && self.able.discards);
        let chunk = dirs.and_then(|[_, whole]| attribute(&whole, "queue/discard_granularity"));
        let chunk =
            chunk.and_then(|text| text.parse().ok()).filter(|c: &u64| c.is_multiple_of(BLOCK));
        self.chunk.store(chunk.unwrap_or(0), Ordering::Relaxed);
    }

    pub(crate) fn skips_flushes(&self) -> bool {
        self.skips_flushes.load(Ordering::Relaxed)
    }

    /// Opens `path`, which must not be in use.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let is_device = is_device(path)?;
        // A block device that is mounted or part of LVM or RAID cannot be opened exclusively.
        let exclusive = if is_device { nix::libc::O_EXCL } else { 0 };
        let opened = open_direct(path, OpenOptions::new().read(true).write(true), exclusive);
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
        let mut disk = Self::of(file, is_device);
        disk.able = Abilities::of(&disk)?;
        Ok(disk)
    }

    /// The same, but waits up to `limit` for a disk that is in use.
    pub(crate) fn open_within(path: &Path, limit: Duration) -> io::Result<Self> {
        let until = Instant::now() + limit;
        loop {
            match Self::open(path) {
                Err(no) if no.kind() == io::ErrorKind::ResourceBusy && Instant::now() < until => {}
                outcome => return outcome,
            }
            #[expect(clippy::disallowed_methods, reason = "no event reports that a disk is free")]
            std::thread::sleep(PAUSE);
        }
    }

    /// Opens `path` for reading, even if it is in use.
    pub(crate) fn open_to_read(path: &Path) -> io::Result<Self> {
        let is_device = is_device(path)?;
        let file = open_direct(path, OpenOptions::new().read(true), 0)?;
        Ok(Self::of(file, is_device))
    }

    /// Creates a sparse file of `size` bytes if `path` does not exist, and returns whether it did.
    /// Creates nothing in `/dev`: where a device is missing, that would make a file in memory.
    pub(crate) fn create_missing(path: &Path, size: u64) -> io::Result<bool> {
        if path.starts_with("/dev") {
            return Ok(false);
        }
        let file = match OpenOptions::new().write(true).create_new(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(false),
            other => other?,
        };
        let made = file.set_len(size).and_then(|()| file.sync_all());
        if let Err(error) = made.and_then(|()| crm_host::durable::sync_dir(path)) {
            std::fs::remove_file(path)?;
            return Err(error);
        }
        Ok(true)
    }

    /// Returns the length in bytes.
    pub(crate) fn length(&self) -> io::Result<u64> {
        if self.is_device { sys::length(&self.file) } else { Ok(self.file.metadata()?.len()) }
    }

    /// Makes a file at least `length` bytes long. Does nothing to a block device.
    pub(crate) fn extend(&self, length: u64) -> io::Result<()> {
        if self.is_device || self.length()? >= length {
            return Ok(());
        }
        self.file.set_len(length)?;
        self.file.sync_all()
    }

    /// Returns the hardware id of this disk, if it has one that stays the same after a reboot. For
    /// a file it is the inode and the time of creation.
    pub(crate) fn hardware(&self) -> Option<String> {
        if !self.is_device {
            let meta = self.file.metadata().ok()?;
            let born = meta.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
            return Some(format!("file {} {}", meta.ino(), born.as_nanos()));
        }
        let [own, whole] = sys_dirs(&self.file)?;
        let names = ["dm/uuid", "wwid", "device/wwid", "device/serial", "serial"];
        let id = names.iter().find_map(|name| attribute(&whole, name))?;
        let part = attribute(&own, "partition").unwrap_or_default();
        Some(format!("{id} {part}").trim_end().to_owned())
    }

    /// Samples the first `size` bytes, and returns the numbers of blocks that are not zero or
    /// cannot be read. A disk that has none counts as blank.
    pub(crate) fn used_blocks(&self, size: u64) -> impl Iterator<Item = u64> {
        let ends = [0, size.saturating_sub(1 << 20)].into_iter().flat_map(move |from| {
            (from / BLOCK..(from + (1 << 20)).min(size) / BLOCK).step_by(16).map(|b| (b, 16))
        });
        let spread = (0..LOOKS).map(move |i| (size / BLOCK * i / LOOKS, 1));
        ends.chain(spread).filter_map(move |(block, count)| {
            let len = (count * BLOCK).min(size - block * BLOCK);
            let Ok(bytes) = self.read(block * BLOCK, index(len)) else { return Some(block) };
            bytes.chunks(PAGE).position(|part| !is_zero(part)).map(|at| block + number(at))
        })
    }

    /// Returns whether one of the first [`SEARCHED_MIB`] of a range is not zero, or cannot be read.
    /// Holes do not count towards that limit.
    pub(crate) fn begins_with_data(&self, mut range: Range<u64>) -> bool {
        for _ in 0..SEARCHED_MIB {
            range.start += self.hole(&range);
            let len = (range.end - range.start).min(1 << 20);
            if len == 0 {
                break;
            }
            if !self.read(range.start, index(len)).is_ok_and(|bytes| is_zero(&bytes)) {
                return true;
            }
            range.start += len;
        }
        false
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

    /// Writes. A part of a block is read, changed and written back, so nobody else may write to
    /// that block meanwhile.
    pub(crate) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let before = index(offset % number(ALIGNMENT));
        if before == 0 && data.len().is_multiple_of(ALIGNMENT) {
            if data.as_ptr().addr().is_multiple_of(ALIGNMENT) {
                return self.file.write_all_at(data, offset);
            }
            return self.file.write_all_at(&AlignedBuf::from_slice(data), offset);
        }
        let mut whole = AlignedBuf::scratch((before + data.len()).next_multiple_of(ALIGNMENT));
        let start = offset - number(before);
        self.read_to_end(&mut whole, start)?;
        whole[before..before + data.len()].copy_from_slice(data);
        self.file.write_all_at(&whole, start)
    }

    pub(crate) fn flush(&self) -> io::Result<()> {
        if self.skips_flushes() { Ok(()) } else { self.file.sync_data() }
    }
}

/// What a disk can do besides reading and writing.
#[derive(Debug, Clone, Copy, Default)]
struct Abilities {
    /// It makes a range zero without being sent zeroes.
    zeroes: bool,
    /// It frees the space of a range.
    discards: bool,
}

impl Abilities {
    fn of(disk: &Disk) -> io::Result<Self> {
        if !disk.is_device {
            // A hole behind the end changes nothing. A full file system can still punch holes.
            let end = disk.length()?;
            let punches = disk.punch(end..end + number(PAGE)).unwrap_or(true);
            return Ok(Self { zeroes: punches, discards: punches });
        }
        let Some([_, whole]) = sys_dirs(&disk.file) else { return Ok(Self::default()) };
        let has = |name: &str| attribute(&whole, name).is_some_and(|most| most != "0");
        let zeroes = has("queue/write_zeroes_max_bytes");
        Ok(Self { zeroes, discards: has("queue/discard_max_bytes") })
    }
}

/// How a range has become zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Zeroed {
    /// The disk guarantees it.
    Firmly,
    /// By a discard. Some disks return other data for it later.
    Loosely,
}

/// Returns how many bytes at the start of a range of a file are a hole.
pub(crate) fn hole_in(file: &File, range: &Range<u64>) -> u64 {
    let data = match rustix::fs::seek(file, rustix::fs::SeekFrom::Data(range.start)) {
        Ok(data) => data,
        // No data follows. What a file that was cut short has lost is no hole.
        Err(rustix::io::Errno::NXIO) => file.metadata().map_or(0, |meta| meta.len()),
        Err(_) => 0,
    };
    data.clamp(range.start, range.end) - range.start
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(size: u64) -> (tempfile::TempDir, PathBuf, Disk) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("disk");
        Disk::create_missing(&path, size).unwrap();
        let disk = Disk::open(&path).unwrap();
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
        let disk = Disk::open(Path::new(device.trim()));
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
        let again = Disk::open(&path).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::ResourceBusy);
        drop(disk);
        Disk::open(&path).unwrap();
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
            assert_eq!(disk.used_blocks(32 << 20).next(), None);
            disk.write(at, &[9; 512]).unwrap();
            assert_eq!(disk.used_blocks(32 << 20).next(), Some(at / BLOCK));
        }
    }
}
