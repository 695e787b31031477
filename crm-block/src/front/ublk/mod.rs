//! ublk: the kernel's interface for block devices in user space, and the fastest method. When the
//! worker dies, the kernel keeps the device and its requests. The next worker takes the device over
//! and gets the requests again.

use super::error::{FrontError, step};
use super::node::{self, KernelDevice};
use super::{
    Front, FrontSpec, KeeperHandle, Means, Record, Target, identity, label, pause, run_dir,
};
use control::Control;
use fnv::FnvHasher;
use nix::errno::Errno;
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use std::fs::{self, File, OpenOptions};
use std::hash::Hasher;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

mod control;
mod serve;
mod sys;

/// Number of pauses of 50 ms within which the kernel notices a dead server. Older kernels check
/// every 5 s.
const RECOVERY_ATTEMPTS: u32 = 300;

/// Number of looks at two devices of one volume, 100 ms apart, before the next attempt.
const RENEWAL_LOOKS: u32 = 20;

/// The ublk device of a volume.
pub(super) struct UblkFront {
    /// Each device has its own size.
    spec: FrontSpec,
    target: Arc<dyn Target>,
    keeper: KeeperHandle,
    /// The path leads to the last one. There are two while one is replaced, and none when closed.
    devices: Mutex<Vec<Device>>,
}

/// A device that this process serves.
struct Device {
    number: u32,
    size_bytes: u64,
    /// It is disconnected when the queue has ended.
    served: Receiver<io::Result<()>>,
}

impl std::fmt::Debug for UblkFront {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "UblkFront({})", self.spec.name)
    }
}

/// Returns whether this kernel has ublk. Tries to load the module first.
pub(super) fn is_available() -> bool {
    let path = Path::new("/dev/ublk-control");
    (path.exists() || super::load_module("ublk_drv") && path.exists())
        && Control::open().is_ok_and(|mut control| control.suffices())
}

impl Device {
    fn create(spec: &FrontSpec, target: &Arc<dyn Target>) -> Result<Self, FrontError> {
        let mut control = Control::open()?;
        let number = control.add(owner(&run_dir())?)?;
        let outcome = control
            .set_params(number, spec.size_bytes, spec.sector_bytes())
            .and_then(|()| Self::serving(spec, number, target))
            .and_then(|device| control.start(number).map(|()| device));
        outcome.inspect_err(|_| remove(&mut control, number))
    }

    fn serving(
        spec: &FrontSpec,
        number: u32,
        target: &Arc<dyn Target>,
    ) -> Result<Self, FrontError> {
        mark(number)?;
        let path = character_device(number)?;
        let device = until_not_busy(|| open(&path))?;
        let served = serve::serve(&spec.name, device, target).map_err(step("serve", &path))?;
        let gone = |_| io::Error::from(io::ErrorKind::BrokenPipe);
        served.recv().map_err(gone).flatten().map_err(step("serve", &path))?;
        Ok(Self { number, size_bytes: spec.size_bytes, served })
    }

    fn block_device(&self) -> Result<KernelDevice, FrontError> {
        KernelDevice::from_sysfs(&format!("ublkb{}", self.number))
    }

    fn is_open(&self) -> Result<bool, FrontError> {
        self.block_device()?.is_open()
    }

    /// Removes it. No node may lead to it any more, and a `claim` lasts until it has stopped.
    fn delete(self, claim: Option<File>) -> Result<(), FrontError> {
        let mut control = Control::open()?;
        control.stop(self.number)?;
        drop(claim);
        self.served.into_iter().for_each(drop);
        control.delete(self.number)
    }
}

impl UblkFront {
    /// Creates a new device.
    pub(super) fn open(
        spec: FrontSpec,
        target: &Arc<dyn Target>,
        keeper: &KeeperHandle,
    ) -> Result<Self, FrontError> {
        let device = Device::create(&spec, target)?;
        let front = Self::new(spec, target, keeper);
        if let Err(error) = front.show(&device) {
            let withdrawn = keeper.withdraw(&label(&front.spec)).map_err(FrontError::Keeper);
            if let Err(second) = device.delete(None).and(withdrawn) {
                tracing::warn!(%second, "cannot remove a device that did not start");
            }
            return Err(error);
        }
        front.lock().push(device);
        Ok(front)
    }

    /// Takes over a device from a dead worker.
    pub(super) fn resume(
        spec: FrontSpec,
        number: u32,
        target: &Arc<dyn Target>,
        keeper: &KeeperHandle,
    ) -> Result<Self, FrontError> {
        let mut control = Control::open()?;
        until_not_busy(|| control.start_recovery(number))?;
        let device = Device::serving(&spec, number, target)?;
        control.end_recovery(number)?;
        device.block_device()?.show_at(&spec.device)?;
        let front = Self::new(spec, target, keeper);
        front.lock().push(device);
        Ok(front)
    }

    fn new(spec: FrontSpec, target: &Arc<dyn Target>, keeper: &KeeperHandle) -> Self {
        Self { spec, target: Arc::clone(target), keeper: keeper.clone(), devices: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Device>> {
        self.devices.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sized(&self, size_bytes: u64) -> FrontSpec {
        FrontSpec { size_bytes, ..self.spec.clone() }
    }

    /// Makes `device` the one that the path leads to, and that the next worker takes over.
    fn show(&self, device: &Device) -> Result<(), FrontError> {
        let means = Means::Ublk { number: device.number };
        Record { spec: self.sized(device.size_bytes), means }.deposit(&self.keeper, &[])?;
        device.block_device()?.show_at(&self.spec.device)
    }

    /// Removes the one of two devices that nobody has open. If somebody has got the hidden one, the
    /// path leads there again: two devices would have two caches, and could be mounted twice.
    fn keep_one(&self, devices: &mut Vec<Device>) -> Result<(), FrontError> {
        for _ in 0..RENEWAL_LOOKS {
            let [hidden, shown] = &devices[..] else { break };
            // An opener may have found the old node, and not have reached its device yet.
            (0..2).for_each(|_| pause());
            if !hidden.is_open()? {
                return devices.remove(0).delete(None);
            }
            if !shown.is_open()? {
                self.show(hidden)?;
                devices.reverse();
            }
        }
        Ok(())
    }
}

impl Front for UblkFront {
    fn kind(&self) -> &'static str {
        "ublk"
    }

    fn is_open(&self) -> Result<bool, FrontError> {
        let mut devices = self.lock();
        self.keep_one(&mut devices)?;
        match &devices[..] {
            [only] => only.is_open(),
            none_or_both => Ok(!none_or_both.is_empty()),
        }
    }

    fn grow(&self, _size_bytes: u64) -> Result<(), FrontError> {
        let why = "ublk devices of this kernel keep their size".to_owned();
        Err(FrontError::Unsupported { why })
    }

    fn renew(&self, size_bytes: u64) -> Result<bool, FrontError> {
        let mut devices = self.lock();
        if let [only] = &devices[..]
            && only.size_bytes < size_bytes
            && !only.is_open()?
        {
            let new = Device::create(&self.sized(size_bytes), &self.target)?;
            if let Err(error) = self.show(&new) {
                return new.delete(None).and_then(|()| self.show(only)).and(Err(error));
            }
            devices.push(new);
        }
        self.keep_one(&mut devices)?;
        Ok(devices.len() < 2 && devices.iter().all(|only| only.size_bytes >= size_bytes))
    }

    fn close(&self) -> Result<(), FrontError> {
        let mut devices = self.lock();
        if devices.is_empty() {
            return Ok(());
        }
        let shown = &self.spec.device;
        let claim = |device: &Device| device.block_device()?.claim_unused(shown, &*self.target);
        let claims = devices.iter().map(claim).collect::<Result<Vec<_>, _>>()?;
        node::remove_node(shown)?;
        devices.drain(..).zip(claims).try_for_each(|(device, claim)| device.delete(Some(claim)))?;
        drop(devices);
        self.keeper.withdraw(&label(&self.spec)).map_err(FrontError::Keeper)
    }
}

/// Creates the file by which udev knows the device as ours. It has to exist before the block device
/// does.
fn mark(number: u32) -> Result<(), FrontError> {
    let path = control::mark_of(number);
    let made = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, ""));
    made.map_err(step("write", &path))
}

/// Deletes device `number`, whose server is dead or is exiting.
pub(super) fn abandon(number: u32) -> Result<(), FrontError> {
    let mut control = Control::open()?;
    control.stop(number)?;
    control.delete(number)
}

/// Deletes devices of this daemon that have no server. See [`super::clean_stale`].
pub(super) fn clean_stale(run_dir: &Path, kept: &[Record]) -> Result<(), FrontError> {
    let devices = Path::new("/sys/class/ublk-char");
    let Ok(entries) = fs::read_dir(devices) else { return Ok(()) };
    let own = owner(run_dir)?;
    let mut control = Control::open()?;
    for entry in entries {
        let entry = entry.map_err(step("list", devices))?;
        let Some(number) = entry.file_name().to_str().and_then(|name| {
            name.strip_prefix("ublkc").and_then(|number| number.parse::<u32>().ok())
        }) else {
            continue;
        };
        let is_kept = kept
            .iter()
            .any(|record| matches!(record.means, Means::Ublk { number: kept } if kept == number));
        if is_kept || control.info(number)?.owner != own {
            continue;
        }
        tracing::info!(number, "stale ublk device");
        for _ in 0..RECOVERY_ATTEMPTS {
            if !control.info(number)?.live {
                break;
            }
            pause(); // its server is exiting
        }
        if control.info(number)?.live {
            tracing::warn!(number, "in use by a running process: not removed");
        } else {
            control.stop(number)?;
            control.delete(number)?;
        }
    }
    Ok(())
}

/// Returns the owner id of this daemon's devices: a hash (FNV-1a) of [`identity`].
fn owner(run_dir: &Path) -> Result<u64, FrontError> {
    let identity = identity(run_dir, "")?;
    let mut hash = FnvHasher::default();
    hash.write(identity.as_bytes());
    Ok(hash.finish())
}

/// Deletes a device that could not be started.
fn remove(control: &mut Control, number: u32) {
    if let Err(error) = control.stop(number).and_then(|()| control.delete(number)) {
        tracing::warn!(%error, number, "cannot remove a ublk device that did not start");
    }
}

fn open(path: &Path) -> Result<File, FrontError> {
    OpenOptions::new().read(true).write(true).open(path).map_err(step("open", path))
}

/// Returns `/dev/ublkcN`, and creates it if this mount namespace lacks it.
fn character_device(number: u32) -> Result<PathBuf, FrontError> {
    let path = PathBuf::from(format!("/dev/ublkc{number}"));
    if path.exists() {
        return Ok(path);
    }
    let numbers = PathBuf::from(format!("/sys/class/ublk-char/ublkc{number}/dev"));
    let text = fs::read_to_string(&numbers).map_err(step("read", &numbers))?;
    let Some((major, minor)) = text
        .trim()
        .split_once(':')
        .and_then(|(major, minor)| Some((major.parse::<u64>().ok()?, minor.parse::<u64>().ok()?)))
    else {
        return Err(step("parse", &numbers)(io::Error::from(io::ErrorKind::InvalidData)));
    };
    let mode = Mode::S_IRUSR | Mode::S_IWUSR;
    match mknod(&path, SFlag::S_IFCHR, mode, makedev(major, minor)) {
        Ok(()) | Err(Errno::EEXIST) => Ok(path),
        Err(error) => Err(step("make device node", &path)(error)),
    }
}

/// Repeats `act` as long as the kernel has not noticed that the previous server is dead.
fn until_not_busy<T>(mut act: impl FnMut() -> Result<T, FrontError>) -> Result<T, FrontError> {
    for _ in 1..RECOVERY_ATTEMPTS {
        match act() {
            Err(FrontError::Step { source, .. })
                if source.raw_os_error() == Some(Errno::EBUSY as i32) =>
            {
                pause();
            }
            outcome => return outcome,
        }
    }
    act()
}
