//! The disks of a node: files of the lab that the node sees as block devices `/dev/vg/NAME`. They
//! can be replaced and exchanged while the node is off.

use crate::lab::Lab;
use crate::{node, shell};
use anyhow::{Context, Result, ensure};
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// Major number of loop devices.
pub(crate) const LOOP_MAJOR: u64 = 7;
/// Directory of the disks inside a node.
const PLACE: &str = "/dev/vg";

/// Where a node sees the file system of [`fit_pool`].
pub const POOL: &str = "/var/lib/crm/pool";

fn check_off(lab: &Lab, node: &str) -> Result<()> {
    lab.check_node(node)?;
    ensure!(!node::is_on(lab, node), "{node} is on: its disks cannot be changed");
    Ok(())
}

/// Puts a blank disk of this size into a node that is off. It replaces a disk with the same name.
///
/// # Errors
/// When the node is on, or the file cannot be made.
pub fn fit(lab: &Lab, node: &str, name: &str, bytes: u64) -> Result<()> {
    check_off(lab, node)?;
    let path = lab.device(node, name);
    let dir = path.parent().context("a disk lies in a directory")?;
    fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;
    let made = File::create(&path).and_then(|file| file.set_len(bytes));
    made.with_context(|| format!("make {}", path.display()))
}

/// Exchanges two disks of a node that is off.
///
/// # Errors
/// When the node is on, or one of the disks is missing.
pub fn swap(lab: &Lab, node: &str, one: &str, other: &str) -> Result<()> {
    check_off(lab, node)?;
    let (one, other) = (lab.device(node, one), lab.device(node, other));
    let aside = one.with_extension("aside");
    for (from, to) in [(&one, &aside), (&other, &one), (&aside, &other)] {
        fs::rename(from, to).with_context(|| format!("move {}", from.display()))?;
    }
    Ok(())
}

/// Breaks a disk permanently: its content is lost, and later writes fail.
///
/// # Errors
/// When there is no such disk.
pub fn fail(lab: &Lab, node: &str, name: &str) -> Result<()> {
    let (path, device) = (lab.device(node, name), format!("{PLACE}/{name}"));
    loop {
        let emptied = File::options().write(true).open(&path).and_then(|file| file.set_len(0));
        emptied.with_context(|| format!("empty {}", path.display()))?;
        if !node::is_on(lab, node) {
            return Ok(());
        }
        node::exec(lab, node, &["losetup", "--set-capacity", &device])?;
        // A write between the two steps makes the file long again, and the disk would live on.
        if node::exec(lab, node, &["blockdev", "--getsize64", &device])?.trim() == "0" {
            return Ok(());
        }
    }
}

/// Moves a node's `/var/lib/crm` to a file system of its own, which [`fail_system`] can break. The
/// node must be off.
///
/// # Errors
/// When the node is on, or a command of the system fails.
pub fn fit_system(lab: &Lab, node: &str, bytes: u64) -> Result<()> {
    check_off(lab, node)?;
    let (place, image) = (system_dir(lab, node), lab.node_dir(node).join("system.img"));
    let made = File::create(&image).and_then(|file| file.set_len(bytes));
    made.with_context(|| format!("make {}", image.display()))?;
    let aside = place.with_extension("aside");
    fs::rename(&place, &aside).with_context(|| format!("move {}", place.display()))?;
    fs::create_dir(&place).with_context(|| format!("make {}", place.display()))?;
    let [place, aside, image] = [&place, &aside, &image].map(|p| p.display().to_string());
    shell::sh("mkfs.ext4", &["-q", "-F", &image])?;
    mount_system(&image, &place)?;
    shell::sh("cp", &["-a", "--sparse=always", &format!("{aside}/."), &place])?;
    shell::sh("sync", &["-f", &place])?;
    shell::sh("rm", &["-r", &aside]).map(|_| ())
}

/// Gives a node that is off an XFS with reflinks at [`POOL`].
///
/// # Errors
/// When the node is on, or a command of the system fails.
pub fn fit_pool(lab: &Lab, node: &str, bytes: u64) -> Result<()> {
    check_off(lab, node)?;
    let (place, image) = (system_dir(lab, node).join("pool"), lab.node_dir(node).join("pool.img"));
    let made = File::create(&image).and_then(|file| file.set_len(bytes));
    made.and_then(|()| fs::create_dir(&place))
        .with_context(|| format!("make {}", image.display()))?;
    let [place, image] = [&place, &image].map(|path| path.display().to_string());
    shell::sh("mkfs.xfs", &["-q", "-m", "reflink=1", &image])?;
    shell::sh("mount", &["-o", "loop", &image, &place]).map(|_| ())
}

/// Triggers an error in the file system of [`fit_system`], which makes it read-only.
///
/// # Errors
/// When the node has no such file system.
pub fn fail_system(lab: &Lab, node: &str) -> Result<()> {
    let place = system_dir(lab, node).display().to_string();
    let device = shell::sh("findmnt", &["-n", "-o", "SOURCE", &place])?;
    let name = device.trim().trim_start_matches("/dev/");
    let switch = format!("/sys/fs/ext4/{name}/trigger_fs_error");
    fs::write(&switch, "test").with_context(|| format!("write {switch}"))
}

/// Checks and repairs the file system of [`fit_system`], as an administrator would. The node must
/// be off.
///
/// # Errors
/// When the node is on, or it cannot be repaired.
pub fn mend_system(lab: &Lab, node: &str) -> Result<()> {
    check_off(lab, node)?;
    let place = system_dir(lab, node).display().to_string();
    let image = lab.node_dir(node).join("system.img").display().to_string();
    shell::sh("umount", &[&place])?;
    // A copy of the mount in another namespace would keep the failed file system alive. It goes
    // with the mount point.
    let renewed = fs::remove_dir(&place).and_then(|()| fs::create_dir(&place));
    renewed.with_context(|| format!("make {place} anew"))?;
    // Exit code 1 means that errors were corrected.
    shell::sh("sh", &["-c", &format!("e2fsck -fy {image} || [ $? = 1 ]")])?;
    mount_system(&image, &place)
}

fn system_dir(lab: &Lab, node: &str) -> PathBuf {
    lab.node_dir(node).join("lib-crm")
}

fn mount_system(image: &str, place: &str) -> Result<()> {
    shell::sh("mount", &["-o", "loop,errors=remount-ro", image, place]).map(|_| ())
}

/// Unmounts what the lab has mounted below its directory, outside of its nodes.
pub(crate) fn unmount_all(dir: &Path) -> Result<()> {
    let mounts = fs::read_to_string("/proc/self/mounts").context("read the mounts")?;
    let places = mounts.lines().rev().filter_map(|line| line.split(' ').nth(1));
    for place in places.filter(|place| Path::new(place).starts_with(dir)) {
        shell::sh("umount", &[place])?;
    }
    Ok(())
}

/// Creates the node's block devices; runs inside the node. The kernel frees them when the returned
/// files are closed and nothing else has them open.
pub(crate) fn attach(lab: &Lab, node: &str) -> Result<Vec<File>> {
    let dir = lab.device(node, "");
    if !dir.exists() {
        return Ok(Vec::new());
    }
    fs::create_dir_all(PLACE).with_context(|| format!("make {PLACE}"))?;
    let mut held = Vec::new();
    // The first node has 512-byte sectors and the others have 4096-byte sectors, because a volume
    // has to work on both.
    let sector = if lab.nodes()?.first().is_some_and(|n| n == node) { "512" } else { "4096" };
    for entry in fs::read_dir(&dir).with_context(|| format!("read {}", dir.display()))? {
        let entry = entry.context("read the disks")?;
        let file = entry.path();
        let file = file.to_str().context("the lab's path is text")?;
        let device = shell::sh("losetup", &["--find", "--show", "--sector-size", sector, file])?;
        let device = device.trim();
        let number = device.trim_start_matches("/dev/loop").parse::<u64>();
        let number = number.with_context(|| format!("understand `{device}`"))?;
        let place = Path::new(PLACE).join(entry.file_name());
        let mode = Mode::from_bits_truncate(0o660);
        mknod(&place, SFlag::S_IFBLK, mode, makedev(LOOP_MAJOR, number))
            .with_context(|| format!("make {}", place.display()))?;
        held.push(File::open(&place).with_context(|| format!("open {}", place.display()))?);
        // The kernel detaches the device when its last user closes it, so a power cut leaves none
        // behind.
        shell::sh("losetup", &["--detach", device])?;
    }
    Ok(held)
}
