//! A FUSE file under a loop device: the front end for kernels that have neither ublk nor NBD. The
//! file is in a private mount, `RUN/fuse/NAME/disk`. The kernel's FUSE queue survives a worker as
//! long as the keeper holds its descriptors, and `FUSE_NOTIFY_RESEND` makes the kernel repeat the
//! requests that the dead worker has not answered.
//!
//! In a user namespace there are no loop devices. There the device path is a link to the file
//! itself. The file accepts requests of any length, and the mount is busy while the file is open.
//!
//! Any program can unbind a loop device that is not open, and `umount -d` does. Holding it open
//! would prevent that, but the kernel writes out and drops its cache only at the last close. So it
//! is bound again when it lets go of the file.

use super::error::{FrontError, step};
use super::node::{self, KernelDevice};
use super::{
    Front, FrontSpec, KeeperHandle, Means, Record, Target, label, loopdev, mounts, openers, run_dir,
};
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use serve::Session;
use std::fs::{self, OpenOptions};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, PoisonError};

mod serve;
mod wire;

/// File system type in `/proc/mounts`.
const TYPE: &str = "fuse.crm";
const DEVICE: &str = "/dev/fuse";

/// The FUSE file, with or without a loop device.
pub(super) struct FuseFront {
    spec: FrontSpec,
    mount_point: PathBuf,
    /// Device number of the mount.
    file_system: u64,
    keeper: KeeperHandle,
    /// Only the first one is read. An earlier build has made more.
    channels: Vec<Arc<OwnedFd>>,
    session: Arc<Session>,
    /// Users open a loop device, not the file.
    under_loop: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// `None` = closed, or without a loop device.
    loop_number: Option<u32>,
    /// It is disconnected when the mount is served no longer. `None` = closed.
    served: Option<Receiver<()>>,
}

impl std::fmt::Debug for FuseFront {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FuseFront").field("spec", &self.spec).field("state", &self.state).finish()
    }
}

impl FuseFront {
    /// Creates a new device: a loop device (`under_loop`) or the file itself.
    pub(super) fn open(
        spec: FrontSpec,
        under_loop: bool,
        target: Arc<dyn Target>,
        keeper: &KeeperHandle,
    ) -> Result<Arc<Self>, FrontError> {
        let parent = mounts_dir(&run_dir());
        clean_one(&parent, &spec.name)?;
        let mount_point = parent.join(&spec.name);
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true).mode(0o700);
        builder.create(&mount_point).map_err(step("make directory", &mount_point))?;
        let mount_point = fs::canonicalize(&mount_point).map_err(step("resolve", &mount_point))?;
        if mounts::at(&mount_point)?.is_some() {
            return Err(FrontError::Busy { device: mount_point });
        }
        let channels = vec![mount_session(&mount_point, &spec, under_loop)?];
        let session = Session::new(spec.size_bytes, target, under_loop, false);
        let front = Self::serving(spec, mount_point, channels, session, keeper)?;
        let shown = front.attach_and_show(&mut front.lock());
        match shown {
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
        loop_number: Option<u32>,
        channels: Vec<Arc<OwnedFd>>,
        target: Arc<dyn Target>,
        keeper: &KeeperHandle,
    ) -> Result<Arc<Self>, FrontError> {
        let mount_point = mounts_dir(&run_dir()).join(&spec.name);
        let mount_point = fs::canonicalize(mount_point.parent().unwrap_or(&mount_point))
            .map_err(step("resolve", &mount_point))?
            .join(&spec.name);
        file_system(&mount_point)?;
        let Some(first) = channels.first() else {
            return Err(FrontError::OtherVolume { label: label(&spec) });
        };
        // Ask before reading starts: requests would otherwise be taken and then repeated.
        if let Err(error) = rustix::io::write(first, &wire::resend()) {
            force_unmount(&mount_point);
            return Err(step("ask for requests in flight", &mount_point)(error));
        }
        let session = Session::new(spec.size_bytes, target, loop_number.is_some(), true);
        let front = Self::serving(spec, mount_point, channels, session, keeper)?;
        let Some(loop_number) = loop_number else {
            front.show_file()?;
            return Ok(front);
        };
        let mut state = front.lock();
        state.loop_number = Some(loop_number);
        if let Some(number) = front.keep_bound(&mut state)? {
            KernelDevice::of_loop(number).show_at(&front.spec.device)?;
        }
        drop(state);
        Ok(front)
    }

    /// Starts to serve the mount.
    fn serving(
        spec: FrontSpec,
        mount_point: PathBuf,
        channels: Vec<Arc<OwnedFd>>,
        session: Session,
        keeper: &KeeperHandle,
    ) -> Result<Arc<Self>, FrontError> {
        let under_loop = session.under_loop();
        let file_system = file_system(&mount_point)?;
        let session = Arc::new(session);
        let first =
            channels.first().ok_or_else(|| FrontError::OtherVolume { label: label(&spec) })?;
        let served = session.serve(&spec.name, first).map_err(step("serve", &mount_point))?;
        let state = Mutex::new(State { loop_number: None, served: Some(served) });
        let keeper = keeper.clone();
        let own = Arc::new(Self {
            spec,
            mount_point,
            file_system,
            keeper,
            channels,
            session,
            under_loop,
            state,
        });
        if under_loop {
            let front = Arc::downgrade(&own);
            own.session.on_close(move || front.upgrade().into_iter().for_each(Self::look_after));
        }
        Ok(own)
    }

    /// Calls [`Self::keep_bound`] on another thread, because that needs answers from the mount.
    fn look_after(self: Arc<Self>) {
        let look = move || {
            let bound = self.keep_bound(&mut self.lock());
            if let Err(error) = bound {
                tracing::error!(volume = self.spec.name, ?error, "the device is lost");
            }
        };
        if let Err(error) = crate::workers::run(look) {
            tracing::error!(%error, "cannot look after a loop device");
        }
    }

    /// Binds the loop device again if another program has unbound it. Returns its number.
    fn keep_bound(&self, state: &mut State) -> Result<Option<u32>, FrontError> {
        let Some(number) = state.loop_number else { return Ok(None) };
        if loopdev::is_bound_to(number, self.file_system, &self.file())? {
            return Ok(Some(number));
        }
        let same = loopdev::attach_at(number, &self.file(), self.spec.sector_bytes());
        if !matches!(same, Ok(true)) {
            state.loop_number = None;
            node::remove_node(&self.spec.device)?;
            self.attach_and_show(state)?;
        }
        let volume = &self.spec.name;
        tracing::warn!(volume, number, "another program detached the loop device: attached again");
        Ok(state.loop_number)
    }

    /// Creates the loop device, the deposit and the device node; without a loop device, a link to
    /// the file.
    fn attach_and_show(&self, state: &mut State) -> Result<(), FrontError> {
        if !self.under_loop {
            self.deposit(Means::Fuse)?;
            return self.show_file();
        }
        let loop_number = loopdev::attach(&self.file(), self.spec.sector_bytes())?;
        state.loop_number = Some(loop_number);
        self.deposit(Means::FuseLoop { loop_number })?;
        KernelDevice::of_loop(loop_number).show_at(&self.spec.device)
    }

    fn file(&self) -> PathBuf {
        self.mount_point.join(wire::FILE_NAME)
    }

    fn deposit(&self, means: Means) -> Result<(), FrontError> {
        let size_bytes = self.session.size();
        let record = Record { spec: FrontSpec { size_bytes, ..self.spec.clone() }, means };
        let fds: Vec<BorrowedFd<'_>> =
            self.channels.iter().map(|channel| channel.as_fd()).collect();
        record.deposit(&self.keeper, &fds)
    }

    fn show_file(&self) -> Result<(), FrontError> {
        let device = &self.spec.device;
        if let Some(parent) = device.parent() {
            fs::create_dir_all(parent).map_err(step("make directory", parent))?;
        }
        node::remove_node(device)?;
        std::os::unix::fs::symlink(self.file(), device).map_err(step("link", device))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Front for Arc<FuseFront> {
    fn kind(&self) -> &'static str {
        if self.under_loop { "fuse+loop" } else { "fuse" }
    }

    fn is_open(&self) -> Result<bool, FrontError> {
        // The probe may be the last close, after which the device has to be bound again at once.
        let state = self.lock();
        let loop_number = state.loop_number;
        let served = state.served.is_some();
        drop(state);
        match loop_number {
            Some(number) => KernelDevice::of_loop(number).is_open(),
            None if self.under_loop || !served => Ok(false),
            None => openers::is_open(&self.file()),
        }
    }

    fn grow(&self, size_bytes: u64) -> Result<(), FrontError> {
        self.session.grow(size_bytes);
        // The kernel reads the new length only if it must not answer from its cache.
        let file = self.file();
        let now = rustix::fs::AtFlags::STATX_FORCE_SYNC;
        rustix::fs::statx(rustix::fs::CWD, &file, now, rustix::fs::StatxFlags::SIZE)
            .map_err(step("look at", &file))?;
        let Some(loop_number) = self.keep_bound(&mut self.lock())? else {
            return if self.under_loop { Ok(()) } else { self.deposit(Means::Fuse) };
        };
        self.deposit(Means::FuseLoop { loop_number })?;
        loopdev::grow(loop_number)
    }

    fn let_go(&self) {
        // The threads of an earlier build would spin on a descriptor that does not block.
        if let Some(Err(error)) =
            self.channels.first().map(|fd| rustix::io::ioctl_fionbio(fd, false))
        {
            tracing::debug!(%error, "/dev/fuse still does not block");
        }
    }

    fn close(&self) -> Result<(), FrontError> {
        let mut state = self.lock();
        if let Some(loop_number) = self.keep_bound(&mut state)? {
            loopdev::detach(loop_number, &self.spec.device)?;
            state.loop_number = None;
        }
        if state.served.is_none() {
            return Ok(());
        }
        if !self.under_loop {
            match umount2(&self.mount_point, MntFlags::empty()) {
                Err(Errno::EBUSY) => {
                    return Err(FrontError::Busy { device: self.spec.device.clone() });
                }
                Ok(()) | Err(Errno::EINVAL) => {}
                Err(error) => return Err(step("unmount", &self.mount_point)(error)),
            }
        }
        node::remove_node(&self.spec.device)?;
        self.keeper.withdraw(&label(&self.spec)).map_err(FrontError::Keeper)?;
        match umount2(&self.mount_point, MntFlags::empty()) {
            Ok(()) | Err(Errno::EINVAL) => {}
            Err(_somebody_looks_into_it) => force_unmount(&self.mount_point),
        }
        // This also detaches the copies in other mount namespaces, which keep the session alive.
        let removed = fs::remove_dir(&self.mount_point);
        state.served.take().into_iter().flatten().for_each(drop);
        drop(state);
        removed.map_err(step("remove", &self.mount_point))
    }
}

/// Returns the device number of the file system at a mount point.
fn file_system(mount_point: &Path) -> Result<u64, FrontError> {
    let found = mounts::at(mount_point)?.ok_or(Errno::ENOENT);
    Ok(found.map_err(step("find mount", mount_point))?.device)
}

fn mounts_dir(run_dir: &Path) -> PathBuf {
    run_dir.join("fuse")
}

/// Mounts the file system, and answers the kernel's first request.
fn mount_session(
    mount_point: &Path,
    spec: &FrontSpec,
    under_loop: bool,
) -> Result<Arc<OwnedFd>, FrontError> {
    let first = open_device()?;
    let options = format!(
        "fd={},rootmode=40000,user_id=0,group_id=0,max_read={}",
        first.as_raw_fd(),
        wire::MAX_IO
    );
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some(spec.name.as_str()), mount_point, Some(TYPE), flags, Some(options.as_str()))
        .map_err(step("mount", mount_point))?;
    let outcome =
        serve::greet(&first, under_loop).map_err(step("greet the kernel for", mount_point));
    outcome.map(|()| Arc::new(first)).inspect_err(|_| force_unmount(mount_point))
}

fn open_device() -> Result<OwnedFd, FrontError> {
    let path = Path::new(DEVICE);
    let file = OpenOptions::new().read(true).write(true).open(path).map_err(step("open", path))?;
    Ok(file.into())
}

/// Aborts the FUSE connection and detaches the mount.
fn force_unmount(mount_point: &Path) {
    for flags in [MntFlags::MNT_FORCE, MntFlags::MNT_DETACH] {
        if let Err(error) = umount2(mount_point, flags) {
            tracing::debug!(%error, mount = %mount_point.display(), ?flags, "unmount");
        }
    }
}

/// Aborts the FUSE connection and removes the mount and its loop device. The loop device may remain
/// until its users have closed it.
pub(super) fn abandon(run_dir: &Path, name: &str) -> Result<(), FrontError> {
    let parent = mounts_dir(run_dir);
    if let Err(error) = umount2(&parent.join(name), MntFlags::MNT_FORCE) {
        tracing::debug!(%error, name, "break the connection"); // still held by its loop device
    }
    clean_one(&parent, name)
}

/// See [`super::clean_stale`].
pub(super) fn clean_stale(run_dir: &Path, kept: &[Record]) -> Result<(), FrontError> {
    let parent = mounts_dir(run_dir);
    let entries = match fs::read_dir(&parent) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(step("list", &parent)(error)),
    };
    for entry in entries {
        let entry = entry.map_err(step("list", &parent))?;
        let Some(name) = entry.file_name().to_str().map(str::to_owned) else { continue };
        if !kept.iter().any(|record| record.spec.name == name) {
            clean_one(&parent, &name)?;
        }
    }
    Ok(())
}

/// Removes the mounts at `parent/name` whose server is dead, the loop devices on them, and the
/// directory.
fn clean_one(parent: &Path, name: &str) -> Result<(), FrontError> {
    let Ok(parent) = fs::canonicalize(parent) else { return Ok(()) };
    let mount_point = parent.join(name);
    while let Some(found) = mounts::at(&mount_point)? {
        if found.kind != TYPE || !is_dead(&mount_point) {
            tracing::warn!(mount = %mount_point.display(), "in use by a running process: not removed");
            return Ok(());
        }
        for number in loopdev::bound_to(found.device, &mount_point.join(wire::FILE_NAME))? {
            tracing::info!(number, mount = %mount_point.display(), "stale loop device");
            loopdev::abandon(number)?;
        }
        umount2(&mount_point, MntFlags::MNT_DETACH).map_err(step("unmount", &mount_point))?;
    }
    match fs::remove_dir(&mount_point) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(step("remove", &mount_point)(error)),
    }
}

/// Returns whether the mount has no server: statfs always asks the server.
fn is_dead(mount_point: &Path) -> bool {
    matches!(nix::sys::statfs::statfs(mount_point), Err(Errno::ENOTCONN | Errno::ECONNABORTED))
}
