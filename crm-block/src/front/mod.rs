//! Front ends: show a volume to the system as a block device. They turn kernel requests into [`Io`]
//! and do not deal with replication.

pub use crate::io_thread::mark_io_thread;
use crate::keeper::{Deposit, KeeperHandle};
pub use crm_host::paths::run_dir;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

mod error;
mod fuse;
mod loopdev;
mod memory;
mod mounts;
mod nbd;
mod node;
mod openers;
mod sys;
mod target;
mod ublk;

pub use error::FrontError;
pub use memory::MemTarget;
pub(crate) use openers::probed_bytes;
pub use openers::run_as_prober;
pub use target::{Buffer, Completion, Io, Target};

/// The device to create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontSpec {
    /// Volume name. It is also used for the keeper's deposit and the private mount point, so it has
    /// no slash.
    pub name: String,
    /// Where the block device appears, e.g. `/dev/drbd0`.
    pub device: PathBuf,
    /// Size in bytes, a multiple of 4096.
    pub size_bytes: u64,
    /// Sectors have 512 bytes instead of 4096.
    #[serde(default)]
    pub small_sectors: bool,
}

impl FrontSpec {
    const fn sector_bytes(&self) -> u32 {
        if self.small_sectors { 512 } else { BLOCK_BYTES }
    }
}

/// A block device that is in use by the system. Dropping the value leaves the device in place, and
/// a later worker may [`resume`] it.
pub trait Front: Send + Sync + fmt::Debug {
    /// `ublk`, `nbd`, `fuse+loop`, `fuse` or `socket`.
    fn kind(&self) -> &'static str;

    /// Returns whether anybody has the device open, as the kernel counts it. If not, nothing of it
    /// is cached. This may read the last page of the device, and wait for that.
    ///
    /// # Errors
    /// The step that failed. The device may be open then.
    fn is_open(&self) -> Result<bool, FrontError>;

    /// Grows the device to `size_bytes` while it is in use.
    ///
    /// # Errors
    /// [`FrontError::Unsupported`] if the kernel cannot do it. The device then has its new size
    /// when it is next created.
    fn grow(&self, size_bytes: u64) -> Result<(), FrontError>;

    /// Replaces a device that cannot grow by one of `size_bytes`. Returns false if it is open, and
    /// has to be tried again. Whoever opens it meanwhile gets a device that works.
    ///
    /// # Errors
    /// The step that failed. The old device stays then.
    fn renew(&self, _size_bytes: u64) -> Result<bool, FrontError> {
        Err(FrontError::Unsupported { why: format!("a {} device is not replaced", self.kind()) })
    }

    /// Prepares the device for the next worker, which may be of an earlier build. This process must
    /// end afterwards.
    fn let_go(&self) {}

    /// Removes the device. Everything that was written through the page cache reaches the volume
    /// first. A second call after success does nothing.
    ///
    /// # Errors
    /// [`FrontError::Busy`] while the device is open elsewhere (it then stays usable); otherwise
    /// the step that failed.
    fn close(&self) -> Result<(), FrontError>;
}

/// Creates a block device for `target`, by the best method that this kernel has: ublk, else NBD,
/// else a FUSE file under a loop device. Where there are no loop devices (in a user namespace), the
/// device path is a link to the FUSE file itself. `CRM_BLOCK_FRONT` forces a method (`ublk`, `nbd`,
/// `fuse+loop`, `fuse`). With `socket` there is no device but a Unix socket for NBD clients,
/// `RUN/nbd/NAME.sock`.
///
/// # Errors
/// The step that failed. All earlier steps are undone.
pub fn open(
    spec: FrontSpec,
    target: Arc<dyn Target>,
    keeper: &KeeperHandle,
) -> Result<Box<dyn Front>, FrontError> {
    check(&spec, target.as_ref())?;
    node::is_replaceable(&spec.device)?; // before anything is set up
    // Each device has a deposit for as long as it has its path.
    let mut shown = keeper.inherited().into_iter().filter_map(|deposit| deposited_spec(&deposit));
    if let Some(other) = shown.find(|one| one.device == spec.device && one.name != spec.name) {
        return Err(FrontError::OfOther { device: spec.device, volume: other.name });
    }
    match pick()? {
        Kind::Ublk => Ok(Box::new(ublk::UblkFront::open(spec, &target, keeper)?)),
        Kind::Nbd => Ok(Box::new(nbd::NbdFront::open(spec, target, keeper)?)),
        Kind::FuseLoop => Ok(Box::new(fuse::FuseFront::open(spec, true, target, keeper)?)),
        Kind::Fuse => Ok(Box::new(fuse::FuseFront::open(spec, false, target, keeper)?)),
        Kind::Socket => Ok(Box::new(nbd::socket::SocketFront::open(spec, target, keeper)?)),
    }
}

/// The methods to show a volume, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Ublk,
    Nbd,
    FuseLoop,
    Fuse,
    Socket,
}

/// Returns the best method of this kernel, or the one that `CRM_BLOCK_FRONT` names.
fn pick() -> Result<Kind, FrontError> {
    if let Ok(forced) = std::env::var("CRM_BLOCK_FRONT") {
        return match forced.as_str() {
            "ublk" => Ok(Kind::Ublk),
            "nbd" => Ok(Kind::Nbd),
            "fuse+loop" => Ok(Kind::FuseLoop),
            "fuse" => Ok(Kind::Fuse),
            "socket" => Ok(Kind::Socket),
            _ => Err(FrontError::Unsupported { why: format!("CRM_BLOCK_FRONT is `{forced}`") }),
        };
    }
    if ublk::is_available() {
        return Ok(Kind::Ublk);
    }
    if nbd::is_available() {
        return Ok(Kind::Nbd);
    }
    if !Path::new("/dev/fuse").exists() {
        let why = "no ublk, no NBD, and no /dev/fuse".to_owned();
        return Err(FrontError::Unsupported { why });
    }
    Ok(if Path::new(loopdev::CONTROL).exists() { Kind::FuseLoop } else { Kind::Fuse })
}

/// Takes over a device whose previous worker died. Requests in flight are sent again, so users see
/// a pause and no error.
///
/// # Errors
/// The deposit belongs to another volume, or the step that failed.
pub fn resume(
    deposit: Deposit,
    spec: FrontSpec,
    target: Arc<dyn Target>,
    keeper: &KeeperHandle,
) -> Result<Box<dyn Front>, FrontError> {
    check(&spec, target.as_ref())?;
    let record: Record = serde_json::from_str(&deposit.blob)
        .map_err(|error| FrontError::Deposit { label: deposit.label.clone(), error })?;
    if record.spec != spec {
        return Err(FrontError::OtherVolume { label: deposit.label });
    }
    match record.means {
        Means::FuseLoop { loop_number } => {
            let number = Some(loop_number);
            Ok(Box::new(fuse::FuseFront::resume(spec, number, deposit.fds, target, keeper)?))
        }
        Means::Fuse => {
            Ok(Box::new(fuse::FuseFront::resume(spec, None, deposit.fds, target, keeper)?))
        }
        Means::Ublk { number } => {
            Ok(Box::new(ublk::UblkFront::resume(spec, number, &target, keeper)?))
        }
        Means::Socket => Ok(Box::new(nbd::socket::SocketFront::open(spec, target, keeper)?)),
        Means::Nbd { index } => Ok(Box::new(nbd::NbdFront::resume(spec, index, target, keeper)?)),
    }
}

/// Takes over the device that the keeper holds for a volume, if there is one.
pub(crate) fn take_over(
    wanted: &FrontSpec,
    target: Arc<dyn Target>,
    keeper: &KeeperHandle,
) -> Result<Option<Box<dyn Front>>, FrontError> {
    // The volume may have grown since the device was created, so the sizes may differ.
    let kept = keeper.inherited().into_iter().find_map(|deposit| {
        let spec = deposited_spec(&deposit)?;
        let same = (&spec.name, &spec.device) == (&wanted.name, &wanted.device);
        (same && spec.size_bytes <= wanted.size_bytes).then_some((deposit, spec))
    });
    kept.map(|(deposit, spec)| resume(deposit, spec, target, keeper)).transpose()
}

/// Returns the spec of the device in `deposit`, if the deposit comes from a front end.
#[must_use]
pub fn deposited_spec(deposit: &Deposit) -> Option<FrontSpec> {
    serde_json::from_str::<Record>(&deposit.blob).ok().map(|record| record.spec)
}

/// Removes the device of a dead worker that must not continue, for example because this node is no
/// longer primary. Requests in flight fail, and users of the device see errors from now on.
///
/// # Errors
/// The step that failed.
pub fn abandon(deposit: &Deposit, keeper: &KeeperHandle) -> Result<(), FrontError> {
    let record: Record = serde_json::from_str(&deposit.blob)
        .map_err(|error| FrontError::Deposit { label: deposit.label.clone(), error })?;
    if !matches!(record.means, Means::Socket) {
        node::remove_node(&record.spec.device)?;
    }
    keeper.withdraw(&deposit.label).map_err(FrontError::Keeper)?;
    match record.means {
        Means::FuseLoop { .. } | Means::Fuse => fuse::abandon(&run_dir(), &record.spec.name),
        Means::Nbd { index } => nbd::abandon(index, &record.spec.name),
        Means::Socket => nbd::socket::abandon(&record.spec.name),
        Means::Ublk { number } => ublk::abandon(number),
    }
}

/// Removes what dead daemons left behind: their nodes at the paths `devices`, their ublk and NBD
/// devices, FUSE mounts without a server, and the loop devices on them. Keeps mounts and devices
/// that still have a server, and those that `keeper` holds for [`resume`]. Call it once at start,
/// before [`open`].
///
/// # Errors
/// The step that failed.
pub fn clean_stale(
    run_dir: &Path,
    devices: &[PathBuf],
    keeper: &KeeperHandle,
) -> Result<(), FrontError> {
    let inherited = keeper.inherited();
    let records = inherited.iter().filter_map(|deposit| serde_json::from_str(&deposit.blob).ok());
    let kept: Vec<Record> = records.collect();
    // A node always goes before its device, whose number any other disk can get at once.
    for device in devices.iter().filter(|path| kept.iter().all(|own| own.spec.device != **path)) {
        match node::remove_node(device) {
            Ok(()) | Err(FrontError::Taken { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    fuse::clean_stale(run_dir, &kept)?;
    nbd::clean_stale(run_dir, &kept)?;
    ublk::clean_stale(run_dir, &kept)
}

/// Returns the owner id of a device. It is unique among all daemons of this machine. Each has its
/// own run directory, possibly under the same path in another mount namespace, so the id uses the
/// inode.
fn identity(run_dir: &Path, name: &str) -> Result<String, FrontError> {
    std::fs::create_dir_all(run_dir).map_err(error::step("make directory", run_dir))?;
    let found = std::fs::metadata(run_dir).map_err(error::step("look at", run_dir))?;
    Ok(format!("crm:{:x}:{:x}:{name}", found.dev(), found.ino()))
}

/// Loads a kernel module. Returns false if that is not possible.
#[expect(
    clippy::disallowed_methods,
    reason = "modprobe alone, before any I/O; crm_agents::exec is for agents and scripts"
)]
fn load_module(name: &str) -> bool {
    let outcome = Command::new("modprobe").arg("-q").arg(name).stdin(Stdio::null()).status();
    match outcome {
        Ok(status) => status.success(),
        Err(error) => {
            tracing::debug!(%error, name, "modprobe");
            false
        }
    }
}

/// Waits 50 ms, for kernel states that can only be polled.
fn pause() {
    if let Err(error) = nix::poll::poll(&mut [], nix::poll::PollTimeout::from(50u8)) {
        tracing::debug!(%error, "pause cut short");
    }
}

/// Returns the label of a volume's deposit with the keeper.
fn label(spec: &FrontSpec) -> String {
    format!("front:{}", spec.name)
}

/// The data that the keeper stores for a front end.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    spec: FrontSpec,
    means: Means,
}

impl Record {
    fn deposit(&self, keeper: &KeeperHandle, fds: &[BorrowedFd<'_>]) -> Result<(), FrontError> {
        let label = label(&self.spec);
        let blob = match serde_json::to_string(self) {
            Ok(blob) => blob,
            Err(error) => return Err(FrontError::Deposit { label, error }),
        };
        keeper.deposit(&label, &blob, fds).map_err(FrontError::Keeper)
    }
}

/// The method that shows the device, with the data that the next worker needs.
#[derive(Debug, Serialize, Deserialize)]
enum Means {
    /// The `/dev/fuse` descriptors are the deposit's descriptors.
    FuseLoop {
        /// N of `/dev/loopN`.
        loop_number: u32,
    },
    /// The `/dev/fuse` descriptors are the deposit's descriptors.
    Fuse,
    /// No data and no descriptors: clients connect again.
    Socket,
    /// No descriptors.
    Nbd {
        /// N of `/dev/nbdN`.
        index: u32,
    },
    /// No descriptors, because the kernel lets only one process open the queue.
    Ublk {
        /// N of `/dev/ublkbN`.
        number: u32,
    },
}

fn check(spec: &FrontSpec, target: &dyn Target) -> Result<(), FrontError> {
    let name_is_good = !spec.name.is_empty()
        && !spec.name.starts_with('.')
        && spec.name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !name_is_good {
        return Err(FrontError::Name { name: spec.name.clone() });
    }
    if spec.size_bytes == 0 || !spec.size_bytes.is_multiple_of(u64::from(BLOCK_BYTES)) {
        return Err(FrontError::Size { bytes: spec.size_bytes });
    }
    if target.size_bytes() < spec.size_bytes {
        return Err(FrontError::Size { bytes: target.size_bytes() });
    }
    Ok(())
}

/// Logical block size of every device shown.
const BLOCK_BYTES: u32 = 4096;
