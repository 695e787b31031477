//! The kernel's NBD client, connected over a socket pair to a server in this process. When the
//! worker dies, the kernel keeps the device and waits for a connection from the next worker. It
//! sends requests that were in flight again after the timeout.

use super::error::{FrontError, step};
use super::node::{self, KernelDevice};
use super::{
    Front, FrontSpec, KeeperHandle, Means, Record, Target, identity, label, pause, run_dir,
};
use crate::loops::Lane;
use netlink::{Netlink, Wish};
use nix::errno::Errno;
use serve::{End, Export};
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};

mod client;
mod in_flight;
mod netlink;
mod request;
mod serve;
pub(super) mod socket;

/// Timeout in seconds after which the kernel sends an unanswered request again on a new connection.
/// It limits the pause after a worker's death, and is shorter than the time limit of monitors for
/// programs on the volume (5 s).
const TIMEOUT_S: u64 = 3;
/// How long requests wait for a new worker before they fail, in seconds.
const DEAD_CONNECTION_S: u64 = 3600;
/// Number of pauses of 50 ms within which the kernel notices a dead connection.
const RECONNECT_ATTEMPTS: u32 = 200;
/// Largest request in KiB, so that it fits the buffer pool.
const MAX_REQUEST_KIB: &str = "1024";

/// A device of the kernel's NBD client.
pub(super) struct NbdFront {
    spec: FrontSpec,
    target: Arc<dyn Target>,
    index: u32,
    device: KernelDevice,
    keeper: KeeperHandle,
    closing: Arc<AtomicBool>,
    /// It is disconnected when the last connection has ended. `None` = closed.
    served: Mutex<Option<Receiver<()>>>,
}

impl std::fmt::Debug for NbdFront {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NbdFront({}, nbd{})", self.spec.name, self.index)
    }
}

/// Keeps a device connected until it is closed.
struct Server {
    index: u32,
    identity: String,
    /// The path of the device.
    shown: PathBuf,
    export: Export,
    closing: Arc<AtomicBool>,
    _serving: Sender<()>,
}

impl Server {
    fn serve(self, connection: UnixStream) -> io::Result<()> {
        serve::start(connection, self.export.clone(), move |end| {
            if self.closing.load(Ordering::SeqCst) {
                return;
            }
            let index = self.index;
            let shown = self.shown.clone();
            if end == End::Disconnect {
                return lose(index, &shown, &io::Error::other("another program disconnected it"));
            }
            // A request took longer than the timeout, and the kernel has dropped the connection.
            let again = move || {
                let shown = self.shown.clone();
                let fresh = reconnect(index, &self.identity).map_err(io::Error::other);
                let closing = Arc::clone(&self.closing);
                if let Err(error) = fresh.and_then(|fresh| self.serve(fresh))
                    && !closing.load(Ordering::SeqCst)
                {
                    lose(index, &shown, &error);
                }
            };
            crate::workers::run(again).unwrap_or_else(|error| lose(index, &shown, &error));
        })
    }
}

/// Removes the node of a device that is not served any more. Another disk can get its number.
fn lose(index: u32, shown: &Path, error: &io::Error) {
    tracing::error!(index, %error, "NBD device is lost");
    if let Err(error) = node::remove_node(shown) {
        tracing::error!(index, ?error, "the node of the lost device stays");
    }
}

/// Returns whether device `index` is still that of this daemon's volume `name`.
fn is_own(index: u32, name: &str) -> Result<bool, FrontError> {
    let path = PathBuf::from(format!("/sys/block/nbd{index}/backend"));
    match fs::read_to_string(&path) {
        Ok(backend) => Ok(backend.trim_end() == identity(&run_dir(), name)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(step("read", &path)(error)),
    }
}

/// Returns whether this kernel has NBD. Tries to load the module first.
pub(super) fn is_available() -> bool {
    if Netlink::open().is_ok() {
        return true;
    }
    super::load_module("nbd") && Netlink::open().is_ok()
}

impl NbdFront {
    /// Creates a new device.
    pub(super) fn open(
        spec: FrontSpec,
        target: Arc<dyn Target>,
        keeper: &KeeperHandle,
    ) -> Result<Self, FrontError> {
        let identity = identity(&run_dir(), &spec.name)?;
        let (mine, kernels) = pair()?;
        let wish = Wish {
            size_bytes: spec.size_bytes,
            block_bytes: u64::from(spec.sector_bytes()),
            server_flags: serve::SERVER_FLAGS,
            timeout_s: TIMEOUT_S,
            dead_connection_s: DEAD_CONNECTION_S,
            identity: &identity,
        };
        let netlink = netlink()?;
        let index = netlink.connect(&wish, &kernels).map_err(step("connect", Path::new("nbd")))?;
        drop(kernels);
        let front = Self::serving(spec, index, mine, target, keeper)?;
        match front.show() {
            Ok(()) => Ok(front),
            Err(error) => {
                if let Err(second) = front.close() {
                    tracing::warn!(%second, "cannot remove a device that did not start");
                }
                Err(error)
            }
        }
    }

    /// Takes over a device from a dead worker.
    pub(super) fn resume(
        spec: FrontSpec,
        index: u32,
        target: Arc<dyn Target>,
        keeper: &KeeperHandle,
    ) -> Result<Self, FrontError> {
        let identity = identity(&run_dir(), &spec.name)?;
        let mine = reconnect(index, &identity)?;
        let front = Self::serving(spec, index, mine, target, keeper)?;
        front.device.show_at(&front.spec.device)?;
        Ok(front)
    }

    fn serving(
        spec: FrontSpec,
        index: u32,
        connection: UnixStream,
        target: Arc<dyn Target>,
        keeper: &KeeperHandle,
    ) -> Result<Self, FrontError> {
        let closing = Arc::new(AtomicBool::new(false));
        let identity = identity(&run_dir(), &spec.name)?;
        let name = format!("nbd{index}");
        let (lane, in_flight, (_serving, served)) =
            (Lane::of(&spec.name), Arc::default(), channel());
        let size_bytes = spec.size_bytes;
        let export = Export { lane, size_bytes, target: Arc::clone(&target), in_flight };
        let shown = spec.device.clone();
        let told = Arc::clone(&closing);
        let server = Server { index, identity, shown, export, closing: told, _serving };
        server.serve(connection).map_err(step("serve", Path::new(&name)))?;
        Ok(Self {
            spec,
            target,
            index,
            device: KernelDevice { name, major: node::NBD_MAJOR, minor: 0 },
            keeper: keeper.clone(),
            closing,
            served: Mutex::new(Some(served)),
        }
        .with_numbers())
    }

    /// Reads the device numbers from sysfs, because the kernel leaves gaps between minor numbers
    /// for partitions.
    fn with_numbers(mut self) -> Self {
        match KernelDevice::from_sysfs(&self.device.name) {
            Ok(device) => self.device = device,
            Err(error) => tracing::error!(%error, "device numbers"),
        }
        self
    }

    fn show(&self) -> Result<(), FrontError> {
        let limit = format!("/sys/block/{}/queue/max_sectors_kb", self.device.name);
        if let Err(error) = fs::write(&limit, MAX_REQUEST_KIB) {
            tracing::debug!(%error, limit, "request size is not limited");
        }
        let record = Record { spec: self.spec.clone(), means: Means::Nbd { index: self.index } };
        record.deposit(&self.keeper, &[])?;
        self.device.show_at(&self.spec.device)
    }
}

impl Front for NbdFront {
    fn kind(&self) -> &'static str {
        "nbd"
    }

    fn is_open(&self) -> Result<bool, FrontError> {
        Ok(is_own(self.index, &self.spec.name)? && self.device.is_open()?)
    }

    fn grow(&self, size_bytes: u64) -> Result<(), FrontError> {
        let spec = FrontSpec { size_bytes, ..self.spec.clone() };
        Record { spec, means: Means::Nbd { index: self.index } }.deposit(&self.keeper, &[])?;
        let identity = identity(&run_dir(), &self.spec.name)?;
        let outcome = netlink()?.resize(self.index, &identity, size_bytes);
        outcome.map_err(step("resize", Path::new(&self.device.name)))
    }

    fn close(&self) -> Result<(), FrontError> {
        let mut served = self.served.lock().unwrap_or_else(PoisonError::into_inner);
        if served.is_none() {
            return Ok(());
        }
        let claim = || self.device.claim_unused(&self.spec.device, self.target.as_ref());
        let claim = is_own(self.index, &self.spec.name)?.then(claim).transpose()?;
        self.closing.store(true, Ordering::SeqCst);
        node::remove_node(&self.spec.device)?;
        abandon(self.index, &self.spec.name)?;
        drop(claim);
        self.keeper.withdraw(&label(&self.spec)).map_err(FrontError::Keeper)?;
        served.take().into_iter().flatten().for_each(drop);
        Ok(())
    }
}

/// Disconnects device `index`, if it is still that of volume `name`.
pub(super) fn abandon(index: u32, name: &str) -> Result<(), FrontError> {
    if !is_own(index, name)? {
        return Ok(());
    }
    let outcome = netlink()?.disconnect(index);
    outcome.map_err(step("disconnect", Path::new(&format!("nbd{index}"))))
}

/// Disconnects devices of this daemon that have no server. See [`super::clean_stale`].
pub(super) fn clean_stale(run_dir: &Path, kept: &[Record]) -> Result<(), FrontError> {
    let blocks = Path::new("/sys/block");
    let own = identity(run_dir, "")?;
    for entry in fs::read_dir(blocks).map_err(step("list", blocks))? {
        let entry = entry.map_err(step("list", blocks))?;
        let Some(index) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.strip_prefix("nbd").and_then(|index| index.parse::<u32>().ok()))
        else {
            continue;
        };
        let Ok(backend) = fs::read_to_string(entry.path().join("backend")) else { continue };
        let Some(volume) = backend.trim_end().strip_prefix(own.as_str()) else { continue };
        if !kept.iter().any(|record| record.spec.name == volume) {
            tracing::info!(index, volume, "stale NBD device");
            abandon(index, volume)?;
        }
    }
    Ok(())
}

fn netlink() -> Result<Netlink, FrontError> {
    Netlink::open().map_err(step("find netlink family", Path::new("nbd")))
}

/// Returns this program's end and the kernel's end of a new connection.
fn pair() -> Result<(UnixStream, OwnedFd), FrontError> {
    let (mine, kernels) = UnixStream::pair().map_err(step("make socket pair", Path::new("nbd")))?;
    Ok((mine, kernels.into()))
}

/// Makes a new connection for device `index`, as soon as the kernel has noticed the end of the old
/// one.
fn reconnect(index: u32, identity: &str) -> Result<UnixStream, FrontError> {
    let netlink = netlink()?;
    let name = format!("nbd{index}");
    for _ in 0..RECONNECT_ATTEMPTS {
        let (mine, kernels) = pair()?;
        match netlink.reconnect(index, identity, &kernels) {
            Ok(()) => return Ok(mine),
            Err(error) if error.raw_os_error() == Some(Errno::ENOSPC as i32) => pause(),
            Err(error) => return Err(step("reconnect", Path::new(&name))(error)),
        }
    }
    Err(step("reconnect", Path::new(&name))(io::Error::from(io::ErrorKind::TimedOut)))
}
