//! Loop devices: binds one to the FUSE file with direct I/O, finds those of a dead mount, and
//! unbinds them without losing a cached write.

use super::error::{FrontError, step};
use super::node::{self, KernelDevice};
use super::{pause, sys};
use nix::errno::Errno;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

const READ_ONLY: u32 = 1;
const AUTOCLEAR: u32 = 4;
const DIRECT_IO: u32 = 16;
pub(super) const CONTROL: &str = "/dev/loop-control";
/// Largest number of attempts to bind a free loop device. Other processes may take a free device
/// first, but not this often.
const ATTEMPTS: u32 = 64;
/// Largest number of attempts to unbind a device that is briefly in use: udev opens every new or
/// changed device.
const DETACH_ATTEMPTS: u32 = 20;

/// Binds a free loop device to `file`. Returns its number.
pub(super) fn attach(file: &Path, sector_bytes: u32) -> Result<u32, FrontError> {
    let backing = open_backing(file)?;
    let control_path = Path::new(CONTROL);
    let control = File::open(control_path).map_err(step("open", control_path))?;
    for _ in 0..ATTEMPTS {
        let number =
            sys::loop_get_free(&control).map_err(step("get a free loop device", control_path))?;
        if configure(number, (&backing, file), sector_bytes)? {
            return Ok(number);
        }
    }
    Err(step("win a loop device", control_path)(Errno::EBUSY))
}

/// Binds loop device `number` to `file`. Returns false if somebody else has taken it.
pub(super) fn attach_at(number: u32, file: &Path, sector_bytes: u32) -> Result<bool, FrontError> {
    configure(number, (&open_backing(file)?, file), sector_bytes)
}

fn open_backing(file: &Path) -> Result<File, FrontError> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).custom_flags(nix::libc::O_DIRECT);
    options.open(file).map_err(step("open", file))
}

fn configure(
    number: u32,
    (backing, file): (&File, &Path),
    sector_bytes: u32,
) -> Result<bool, FrontError> {
    let mut info = sys::LoopInfo { flags: DIRECT_IO, ..sys::LoopInfo::EMPTY };
    let path_bytes = file.as_os_str().as_encoded_bytes();
    let shown = path_bytes.len().min(info.file_name.len() - 1);
    info.file_name[..shown].copy_from_slice(&path_bytes[..shown]);
    let device = KernelDevice::of_loop(number);
    let handle = match device.open(false) {
        Err(FrontError::Step { source, .. }) if is_unbound(&source) => return Ok(false),
        opened => opened?,
    };
    match sys::loop_configure(&handle, backing, sector_bytes, info) {
        Ok(()) => Ok(true),
        Err(error) if error.raw_os_error() == Some(Errno::EBUSY as i32) => Ok(false),
        Err(error) => Err(step("configure", &device.node()?)(error)),
    }
}

/// Returns whether an error says that a loop device is not bound, or is being unbound.
fn is_unbound(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::ENXIO as i32)
}

/// Returns whether an error says that the file of a loop device has lost its server.
fn is_dead(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::ENOTCONN as i32)
}

/// Returns whether loop device `number` is bound to a file on the file system with device number
/// `file_system`, or to the file `path` if a dead file system does not report its number.
pub(super) fn is_bound_to(number: u32, file_system: u64, path: &Path) -> Result<bool, FrontError> {
    let node = KernelDevice::of_loop(number).node()?;
    // For reading only: udev opens a device again that was open for writing.
    match File::open(&node).and_then(sys::loop_status) {
        Ok(info) => Ok(info.device == file_system && info.flags & READ_ONLY == 0),
        Err(error) if is_unbound(&error) => Ok(false),
        Err(error) if is_dead(&error) => Ok(is_backed_by(number, path)),
        // The file system of another disk may fail in any way.
        Err(_) if !is_backed_by(number, path) => Ok(false),
        Err(error) => Err(step("look at", &node)(error)),
    }
}

/// Resizes loop device `number` to the size of its file.
pub(super) fn grow(number: u32) -> Result<(), FrontError> {
    let device = KernelDevice::of_loop(number);
    let handle = device.open(false)?;
    sys::loop_set_capacity(&handle).map_err(step("resize", &device.node()?))
}

/// Writes out the page cache of loop device `number`, unbinds it, and removes its node `shown`.
/// Fails with [`FrontError::Busy`] while anybody else has the device open.
pub(super) fn detach(number: u32, shown: &Path) -> Result<(), FrontError> {
    let device = KernelDevice::of_loop(number);
    let node = device.node()?;
    for attempt in 0..DETACH_ATTEMPTS {
        if attempt > 0 {
            pause();
        }
        let handle = device.claim(shown)?;
        let mut info = match sys::loop_clear(&handle).and_then(|()| sys::loop_status(&handle)) {
            Ok(info) => info,
            // Nobody can bind it anew while it is claimed.
            Err(error) if is_unbound(&error) || is_dead(&error) => return node::remove_node(shown),
            Err(error) => return Err(step("detach", &node)(error)),
        };
        // The kernel has put the unbinding off until the last close.
        info.flags &= !AUTOCLEAR;
        sys::loop_set_status(&handle, &info).map_err(step("keep", &node))?;
    }
    Err(FrontError::Busy { device: shown.to_owned() })
}

/// Unbinds loop device `number`, whose file is dead, now or on its last close.
pub(super) fn abandon(number: u32) -> Result<(), FrontError> {
    let device = KernelDevice::of_loop(number);
    let handle = device.open(false)?;
    match sys::loop_clear(&handle) {
        Ok(()) => Ok(()),
        Err(error) if is_unbound(&error) => Ok(()),
        Err(error) => Err(step("detach", &device.node()?)(error)),
    }
}

/// Returns the loop devices for which [`is_bound_to`] holds.
pub(super) fn bound_to(file_system: u64, path: &Path) -> Result<Vec<u32>, FrontError> {
    let blocks = Path::new("/sys/block");
    let mut found = Vec::new();
    // Without loop devices in this namespace, sysfs still shows those of the machine.
    if !Path::new(CONTROL).exists() {
        return Ok(found);
    }
    for entry in fs::read_dir(blocks).map_err(step("list", blocks))? {
        let entry = entry.map_err(step("list", blocks))?;
        let name = entry.file_name();
        let Some(number) = name.to_str().and_then(|name| name.strip_prefix("loop")) else {
            continue;
        };
        let Ok(number) = number.parse::<u32>() else { continue };
        if is_bound(number) && is_bound_to(number, file_system, path)? {
            found.push(number);
        }
    }
    Ok(found)
}

fn is_bound(number: u32) -> bool {
    Path::new(&format!("/sys/block/loop{number}/loop")).exists()
}

fn is_backed_by(number: u32, path: &Path) -> bool {
    fs::read_to_string(format!("/sys/block/loop{number}/loop/backing_file"))
        .is_ok_and(|backing| Path::new(backing.trim_end()) == path)
}
