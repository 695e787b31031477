//! Errors of creating and removing devices.

use crate::keeper::KeeperError;
use std::io;
use std::path::{Path, PathBuf};

/// Why a device could not be created or removed.
#[derive(Debug, thiserror::Error)]
pub enum FrontError {
    /// The device is open elsewhere, for example mounted.
    #[error("device {device} is in use")]
    Busy {
        /// Path of the device.
        device: PathBuf,
    },
    /// A file that does not belong to this program is at the device's path.
    #[error("{device} exists already and was not created by crm")]
    Taken {
        /// Path of the device.
        device: PathBuf,
    },
    /// Another volume has not given up the path yet.
    #[error("{device} is still the device of the volume `{volume}`: unmount or close it")]
    OfOther {
        /// Path of the device.
        device: PathBuf,
        /// The other volume.
        volume: String,
    },
    /// The name cannot be used as a file name.
    #[error("volume name `{name}` has other characters than letters, digits, `-`, `_`, `.`")]
    Name {
        /// The name.
        name: String,
    },
    /// The size is zero, no multiple of 4096, or larger than the target.
    #[error("a device cannot have a size of {bytes} bytes")]
    Size {
        /// The size.
        bytes: u64,
    },
    /// The keeper's blob is not readable.
    #[error("deposit `{label}` is not readable")]
    Deposit {
        /// Label of the deposit.
        label: String,
        /// Why.
        #[source]
        error: serde_json::Error,
    },
    /// The deposit belongs to another volume, or the definition of the volume has changed since.
    #[error("deposit `{label}` was made for another definition of the volume")]
    OtherVolume {
        /// Label of the deposit.
        label: String,
    },
    /// This kernel supports no usable method.
    #[error("cannot provide a block device: {why}")]
    Unsupported {
        /// What is missing.
        why: String,
    },
    /// The keeper did not answer.
    #[error("keeper refused")]
    Keeper(#[source] KeeperError),
    /// A system call failed.
    #[error("{step} {}", path.display())]
    Step {
        /// The step.
        step: &'static str,
        /// The file or device.
        path: PathBuf,
        /// The error.
        #[source]
        source: io::Error,
    },
}

/// Adds the step and its object to an I/O error.
pub(super) fn step<E: Into<io::Error>>(
    step: &'static str,
    path: &Path,
) -> impl FnOnce(E) -> FrontError {
    let path = path.to_owned();
    move |source| FrontError::Step { step, path, source: source.into() }
}
