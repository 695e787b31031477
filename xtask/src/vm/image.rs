//! The files of the virtual machines: QEMU, kernels, a root image, and a small disk with the
//! executable.

use crate::debian::{Debian, mirror};
use crate::exec::{self, command, is_root, read, root, run, say};
use crate::setup;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The emulator. Debian 12's own version (7.2) miscompiles a 6.12 kernel.
const QEMU: &str = "qemu-system-x86_64";
const QEMU_MAJOR: u32 = 10;

/// Resource agent of a service that reports on the second serial port that it runs.
const TICKER: &str = include_str!("ticker.sh");

/// Makes the root image with systemd.
const SYSTEMD: &str = "xtask/scripts/systemd-image.sh";

/// Fence agent for the power strip.
const FENCE_STRIP: &str = include_str!("fence_strip.sh");

/// The kernel of the machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kernel {
    /// That of the release: 6.1 in Debian 12, 6.12 in Debian 13.
    Own,
    /// One with ublk. Debian 12 has it only in its backports.
    WithUblk,
    /// That of the release, kept from loading ublk if it has it.
    WithoutUblk,
}

impl Kernel {
    /// Returns the suffix that the build script gives to the kernel's files.
    const fn mark(self, debian: Debian) -> &'static str {
        match (self, debian) {
            (Self::WithUblk, Debian::Bookworm) => "backport",
            _ => "own",
        }
    }

    /// Returns its command line, without what differs between the machines.
    pub(super) fn options(self) -> String {
        let more = if self == Self::WithoutUblk { " module_blacklist=ublk_drv" } else { "" };
        format!("console=ttyS0 panic=-1 quiet mitigations=off{more}")
    }
}

/// Size of the disk for a machine's replica. The volume is smaller.
const DISK_SIZE: &str = "256M";

/// A further disk of each machine. The first one is `/dev/vdd`.
#[derive(Debug)]
pub(crate) struct Spare {
    /// Its size, as `truncate` takes it.
    pub(crate) size: &'static str,
    /// Its speed in bytes per second; `None` = as fast as the host.
    pub(crate) speed: Option<u64>,
    /// The same in requests per second.
    pub(crate) requests: Option<u64>,
}

/// The directory with all these files.
#[derive(Debug)]
pub(super) struct Images {
    dir: PathBuf,
    debian: Debian,
    /// The name of the image of the nodes.
    nodes: &'static str,
    /// The further disks of each machine.
    pub(super) spares: &'static [Spare],
}

impl Images {
    /// Returns the kernel's file.
    pub(super) fn kernel(&self, kernel: Kernel) -> PathBuf {
        self.dir.join(format!("vmlinuz-{}", kernel.mark(self.debian)))
    }

    /// Returns the initial RAM disk of the kernel.
    pub(super) fn initrd(&self, kernel: Kernel) -> PathBuf {
        self.dir.join(format!("initrd-{}.gz", kernel.mark(self.debian)))
    }

    /// Returns a machine's root image with Debian. The machines do not change it: QEMU keeps their
    /// writes apart. A client needs no systemd and boots faster without it.
    pub(super) fn system(&self, name: &str) -> PathBuf {
        self.dir
            .join(if name.starts_with("client") { "root" } else { self.nodes })
            .with_extension("img")
    }

    /// Returns the image for `/dev/vdc`: what is to be tested, and what the test needs for it.
    pub(super) fn payload(&self) -> PathBuf {
        self.dir.join("payload.img")
    }

    /// Returns the log of what the machines of the last run wrote to their second serial ports.
    pub(super) fn told(&self) -> PathBuf {
        self.dir.join("told.log")
    }

    /// Returns the image for a machine's `/dev/vdb`, which holds only its replica.
    pub(super) fn disk(&self, name: &str) -> PathBuf {
        self.dir.join(format!("disk-{name}.img"))
    }

    /// Returns the image for one of a machine's further disks.
    pub(super) fn spare(&self, name: &str, index: usize) -> PathBuf {
        self.dir.join(format!("disk-{name}-{index}.img"))
    }

    /// Gives a machine new, empty disks.
    pub(super) fn blank_disks(&self, name: &str) -> Result<(), String> {
        fresh(&self.disk(name), DISK_SIZE)?;
        let mut spares = self.spares.iter().enumerate();
        spares.try_for_each(|(index, spare)| fresh(&self.spare(name, index), spare.size))
    }
}

/// Installs, builds and copies what is missing for the tests of the executable.
pub(super) fn prepare() -> Result<Images, String> {
    prepare_for(&exec::under_test()?)
}

/// The same as [`prepare`], for a given executable.
pub(super) fn prepare_for(binary: &Path) -> Result<Images, String> {
    let images = base("root")?;
    let payload = images.empty_payload()?;
    let copy = |from: &Path, name: &str| {
        fs::copy(from, payload.join(name)).map_err(|e| format!("{}: {e}", from.display()))
    };
    copy(binary, "crm")?;
    copy(&exec::myself()?, "xtask")?;
    run(command("strip").args([payload.join("crm"), payload.join("xtask")]))?;
    run(command("cp")
        .arg("-r")
        .args(["packaging", "xtask/scripts/guest", "xtask/src/vm/devices.sh"])
        .arg(&payload))?;
    for name in ["nfs.crm", "nfs-address.crm"] {
        copy(&root().join("config/examples").join(name), name)?;
    }
    fs::write(payload.join("ticker"), TICKER).map_err(|e| format!("ticker: {e}"))?;
    fs::write(payload.join("fence_strip"), FENCE_STRIP).map_err(|e| format!("fence_strip: {e}"))?;
    images.pack_payload()?;
    Ok(images)
}

/// The same as [`prepare`], for nodes that have a further package. It names their image.
pub(super) fn prepare_with(package: &'static str) -> Result<Images, String> {
    let images = Images { nodes: package, ..prepare()? };
    let image = images.system("node");
    if image.exists() {
        return Ok(images);
    }
    say(&format!("vm: build the image with {package} (a minute, once)"));
    let (tree, unfinished) = (images.dir.join("more-root"), images.dir.join("more.new"));
    run(command("rm").arg("-rf").arg(&tree))?;
    run(command("cp").arg("-a").arg(images.dir.join("root")).arg(&tree))?;
    run(command(root().join("xtask/scripts/debian-root.sh")).arg(&tree).args(["add", package]))?;
    fresh(&unfinished, "2G")?;
    run(command("mkfs.ext4")
        .args(["-q", "-Elazy_itable_init=0", "-d"])
        .args([&tree, &unfinished]))?;
    run(command("rm").arg("-rf").arg(&tree))?;
    fs::rename(&unfinished, &image).map_err(|e| format!("{}: {e}", image.display()))?;
    Ok(images)
}

/// Installs, builds and copies what is missing for the test of the Debian package. `CRM_DEB` names
/// an existing package.
pub(super) fn prepare_package(nodes: &'static str) -> Result<Images, String> {
    let package = match std::env::var_os("CRM_DEB") {
        Some(given) => PathBuf::from(given),
        None => crate::package::run(&[])?,
    };
    let images = base(nodes)?;
    // The image is made again when its script has changed.
    let made_by = images.dir.join(nodes).with_extension("sh");
    let script = root().join(SYSTEMD);
    let text = fs::read(&script).map_err(|e| format!("{SYSTEMD}: {e}"))?;
    if !fs::read(&made_by).is_ok_and(|earlier| earlier == text) {
        say("vm: build the image with systemd (a minute, once)");
        run(command(script).arg(&images.dir).arg(nodes))?;
        fs::write(&made_by, text).map_err(|e| format!("{}: {e}", made_by.display()))?;
    }
    let payload = images.empty_payload()?;
    let name = package.file_name().ok_or("CRM_DEB: it must name a file")?;
    fs::copy(&package, payload.join(name)).map_err(|e| format!("{}: {e}", package.display()))?;
    fs::write(payload.join("fence_strip"), FENCE_STRIP).map_err(|e| format!("fence_strip: {e}"))?;
    for script in [
        "crm-agents/tests/differential.sh",
        "xtask/src/vm/nfsdcld.sh",
        "xtask/src/vm/nfsd_container.sh",
        "xtask/src/vm/nfs_client.py",
        "xtask/src/vm/nfs_writer.py",
        "xtask/src/vm/old_cluster.sh",
    ] {
        run(command("cp").arg(root().join(script)).arg(&payload))?;
    }
    images.pack_payload()?;
    Ok(images)
}

/// Installs QEMU and builds the minimal root image.
fn base(nodes: &'static str) -> Result<Images, String> {
    let debian = Debian::wanted()?;
    let dir = exec::target_dir().join("lab-vm").join(debian.suite());
    fs::create_dir_all(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    install_qemu()?;
    let images = Images { dir, debian, nodes, spares: &[] };
    if !images.dir.join("root.img").exists() {
        say("vm: build the image (debootstrap, some minutes, once)");
        let script = root().join("xtask/scripts/build-image.sh");
        run(command(script).arg(&images.dir).arg(debian.suite()).arg(mirror()?))?;
    }
    Ok(images)
}

fn qemu_major() -> Option<u32> {
    let output = command(QEMU).arg("--version").stderr(Stdio::null()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.split_once("version ")?.1.split('.').next()?.parse().ok()
}

/// Installs QEMU. Debian 12 gets it from its backports, with separate apt sources and package
/// lists, so that those of this machine do not change.
pub(crate) fn install_qemu() -> Result<(), String> {
    if qemu_major().is_some_and(|major| major >= QEMU_MAJOR) {
        return Ok(());
    }
    if !is_root() {
        return Err(format!("vm: {QEMU} {QEMU_MAJOR} is needed, and root to install it"));
    }
    if Debian::host()? == Debian::Trixie {
        return setup::emulator();
    }
    say(&format!("vm: install {QEMU} from bookworm-backports"));
    let dir = exec::target_dir().join("lab-vm");
    let place = |e: std::io::Error| format!("{}: {e}", dir.display());
    let (sources, lists) = (dir.join("apt/sources"), dir.join("apt/lists"));
    fs::create_dir_all(&sources).map_err(place)?;
    fs::create_dir_all(lists.join("partial")).map_err(place)?;
    for entry in fs::read_dir("/etc/apt/sources.list.d").map_err(place)? {
        let entry = entry.map_err(place)?;
        fs::copy(entry.path(), sources.join(entry.file_name())).map_err(place)?;
    }
    let line = format!("deb {} bookworm-backports main\n", mirror()?);
    fs::write(sources.join("vm.list"), line).map_err(place)?;
    let apt = |words: &[&str]| -> Command {
        let mut apt = command("apt-get");
        apt.env("DEBIAN_FRONTEND", "noninteractive").args(["-q", "-y"]);
        apt.arg("-o").arg(format!("Dir::Etc::sourceparts={}", sources.display()));
        apt.arg("-o").arg(format!("Dir::State::lists={}", lists.display()));
        apt.args(words);
        apt
    };
    run(&mut apt(&["update"]))?;
    let words = ["install", "--no-install-recommends", "-t", "bookworm-backports"];
    run(apt(&words).args(setup::EMULATOR))
}

impl Images {
    /// Returns the empty directory for the files of the payload disk. An executable needs no
    /// libraries there, unless it was built on a later release than that of the machines.
    fn empty_payload(&self) -> Result<PathBuf, String> {
        let dir = self.dir.join("payload");
        match fs::remove_dir_all(&dir) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(e),
            _ => fs::create_dir_all(&dir),
        }
        .map_err(|e| format!("{}: {e}", dir.display()))?;
        Ok(dir)
    }

    /// Makes the payload disk from its directory.
    fn pack_payload(&self) -> Result<(), String> {
        let image = self.payload();
        // A debug build has half of this.
        fresh(&image, "256M")?;
        let mut mkfs = command("mkfs.ext4");
        run(mkfs.args(["-q", "-F", "-d"]).arg(self.dir.join("payload")).arg(&image))
    }
}

/// Creates a sparse file of zeroes, in place of an existing one.
fn fresh(path: &Path, size: &str) -> Result<(), String> {
    if path.exists() {
        fs::remove_file(path).map_err(|e| format!("{}: {e}", path.display()))?;
    }
    read(command("truncate").args(["-s", size]).arg(path)).map(drop)
}
