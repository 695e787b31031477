//! Finds out whether udev, LVM and mdadm leave alone what is inside the disks of volumes.

use crm_host::paths::{UDEV_DISKS, UDEV_RULES};

/// Runs a program and returns its output.
pub(super) type Run = fn(&str, &[&str]) -> std::io::Result<String>;

/// What this machine would do with the contents of the disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Exposure {
    /// The rules of the package are not installed.
    pub(super) no_rules: bool,
    /// Disks that udev does not know as those of volumes.
    pub(super) unknown: Vec<String>,
    /// The initramfs has LVM or mdadm, and an old list of the disks.
    pub(super) old_initramfs: bool,
    /// Disks in which LVM's commands find a physical volume.
    pub(super) physical_volumes: Vec<String>,
}

/// Reads the machine. Disks that are files, and machines without udev, have no problems.
pub(super) fn look<'a>(run: Run, disks: impl Iterator<Item = &'a String>) -> Exposure {
    let exists = |path: &str| run("test", &["-e", path]).is_ok();
    let mut found = Exposure::default();
    if !exists("/run/udev/control") {
        return found;
    }
    let mut any = false;
    for disk in disks {
        let said =
            run("udevadm", &["info", "--query=property", "--name", disk]).unwrap_or_default();
        if !said.contains("SUBSYSTEM=block") {
            continue;
        }
        any = true;
        if !said.contains("CRM_DISK=") {
            found.unknown.push(disk.clone());
        }
        if has_physical_volume(run, disk) {
            found.physical_volumes.push(disk.clone());
        }
    }
    if any {
        found.no_rules = !exists(UDEV_RULES);
        let hook = |name: &&str| exists(&format!("/usr/share/initramfs-tools/hooks/{name}"));
        let kernel = run("uname", &["-r"]).unwrap_or_default();
        let image = format!("/boot/initrd.img-{}", kernel.trim());
        found.old_initramfs = ["lvm2", "mdadm"].iter().any(hook)
            && exists(&image)
            && run("test", &[UDEV_DISKS, "-nt", &image]).is_ok();
    }
    found
}

/// Returns whether LVM, with its filters, sees a physical volume on a disk or on its partitions.
fn has_physical_volume(run: Run, disk: &str) -> bool {
    let args = ["--list", "--noheadings", "--paths", "--output", "NAME", disk];
    let parts = run("lsblk", &args).unwrap_or_default();
    let args = ["--foreign", "--readonly", "--noheadings", "--options", "pv_name"];
    let seen = run("/sbin/pvs", &args).unwrap_or_default();
    seen.split_whitespace().any(|name| name == disk || parts.lines().any(|part| part == name))
}
