//! Checks that a block device holds nothing, and clears one.

use crate::devices::Device;
use crate::limit::{USUAL, within};
use crate::{Error, cannot, tool};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::Path;

/// The smallest disk for a pool. Metadata would take most of a smaller one.
const SMALLEST_MIB: u64 = 128;
/// How much is cleared at each end of a disk. File systems, RAID and volumes have labels there.
const EDGE: usize = 8 << 20;

/// Returns the device at `path`, if a pool can be on it.
pub(crate) fn device(path: &str) -> Result<Device, Error> {
    let found = fs::metadata(path).map_err(cannot("use", Path::new(path)))?;
    let is_device = path.starts_with('/') && found.file_type().is_block_device();
    let Some(device) = Device::numbered(found.rdev()).filter(|_| is_device) else {
        return Err(Error(format!("{path} is not a block device: name a disk or a partition")));
    };
    if device.bytes() < SMALLEST_MIB << 20 {
        return Err(Error(format!("{path} is too small: a pool needs {SMALLEST_MIB} MiB")));
    }
    if !device.is_real()? {
        return Err(Error(format!(
            "{path} is a volume, a replica or another virtual device: name a disk or a partition"
        )));
    }
    Ok(device)
}

/// Refuses a device that is in use or has any signature.
pub(crate) fn check(device: &Device) -> Result<(), Error> {
    let path = device.path();
    let refuse = |why: &str| Err(Error(format!("{path} {why}")));
    if device.attribute("ro") == "1" {
        return refuse("is read-only: name another disk");
    }
    if let Some(holder) = device.holders()?.first() {
        return refuse(&format!("is in use by {}: name a blank disk", holder.path()));
    }
    if !device.partitions()?.is_empty() {
        return refuse("has partitions: name a blank disk or a blank partition");
    }
    // blkid has the same status for a disk that it cannot read as for a blank one.
    within(USUAL, Path::new(&path), |path| {
        claim(path, OFlags::RDONLY)?.read_exact_at(&mut [0; 4096], 0).map_err(cannot("read", path))
    })?;
    let probe = tool::output("blkid", &["--probe", "--output", "export", &path], USUAL)?;
    let kind = |line: &str| {
        line.strip_prefix("TYPE=").or_else(|| line.strip_prefix("PTTYPE=")).map(str::to_owned)
    };
    let found = match probe.status.code() {
        Some(2) => None,
        Some(8) => Some("several kinds".to_owned()),
        // A blank partition succeeds too, with its entry in the table of its disk.
        _ => probe.text()?.lines().find_map(kind),
    };
    found.map_or(Ok(()), |kind| {
        refuse(&format!(
            "has a signature ({kind}): if nothing on it is needed, run `wipefs --all {path}`"
        ))
    })
}

/// Opens a device unless it is mounted or otherwise claimed.
fn claim(path: &Path, access: OFlags) -> Result<File, Error> {
    match rustix::fs::open(path, access | OFlags::EXCL | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::BUSY) => Err(Error(format!("{} is mounted or in use", path.display()))),
        opened => opened.map(File::from).map_err(cannot("open", path)),
    }
}

/// Removes the signatures from a device and from its partitions.
pub(crate) fn wipe(device: &Device) -> Result<(), Error> {
    let mut all = device.partitions()?.into_iter().chain([device.clone()]);
    all.try_for_each(|one| tool::run("wipefs", &["--all", &one.path()], USUAL).map(drop))
}

/// Writes zeroes to both ends of a device.
pub(crate) fn clear_ends(path: &Path) -> Result<(), Error> {
    within(USUAL, path, |path| {
        let mut file = claim(path, OFlags::WRONLY)?;
        let bytes = file.seek(SeekFrom::End(0)).map_err(cannot("measure", path))?;
        let zeroes = vec![0; usize::try_from(bytes).map_or(EDGE, |bytes| bytes.min(EDGE))];
        for offset in [0, bytes - zeroes.len() as u64] {
            file.write_all_at(&zeroes, offset).map_err(cannot("clear", path))?;
        }
        file.sync_all().map_err(cannot("clear", path))
    })
}
