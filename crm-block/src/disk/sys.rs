//! The ioctls of block devices.
#![expect(unsafe_code, reason = "device ioctls have no safe API")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

mod raw {
    // `BLKDISCARD` and `BLKGETSIZE64` of `linux/fs.h`. The number of the second names a `size_t`.
    nix::ioctl_write_ptr_bad!(discard, nix::request_code_none!(0x12, 119), [u64; 2]);
    nix::ioctl_read_bad!(length, nix::request_code_read!(0x12, 114, size_of::<usize>()), u64);
}

/// Discards a range of a block device.
pub(super) fn discard(device: &File, offset: u64, len: u64) -> nix::Result<()> {
    // SAFETY: the ioctl reads two u64 from the pointer, which outlives the call.
    unsafe { raw::discard(device.as_raw_fd(), &[offset, len]) }.map(drop)
}

/// Returns the length of a block device. Unlike a seek, it waits for no other request.
pub(super) fn length(device: &File) -> io::Result<u64> {
    let mut length = 0;
    // SAFETY: the ioctl writes one u64 to the pointer, which outlives the call.
    unsafe { raw::length(device.as_raw_fd(), &raw mut length) }?;
    Ok(length)
}
