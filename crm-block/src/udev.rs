//! Tells udev which disks belong to volumes, so that LVM and mdadm leave alone what is inside them
//! (`packaging/udev/`). That must work at boot, before this daemon runs and before `/var` is
//! mounted. So the list is a file of udev rules in `/etc`, which also goes into the initramfs.
//!
//! A rule for the wrong disk could hide the root file system. So a rule names a disk by an identity
//! that no other disk has, never by a name such as `sdb`. And it is made only while the disk is
//! attached, which proves that the path leads to the right disk.

use crate::daemon::Daemon;
use crate::store::Places;
use crm_host::{durable, paths};
use crm_proto::block::{DiskState, VolumeSpec};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::{fs, io};

/// The first line of the file.
const HEAD: &str = "# The disks of volumes. crm-blockd writes this file.\n";
/// Pause between two looks at the volumes, in milliseconds. No event reports a deleted volume.
const LOOK_MS: u16 = 1000;
/// The properties that can identify a partition or a whole disk, best first.
const OF_PARTITION: [&str; 1] = ["ID_PART_ENTRY_UUID"];
const OF_DISK: [&str; 6] =
    ["DM_UUID", "DM_NAME", "MD_UUID", "ID_WWN_WITH_EXTENSION", "ID_SERIAL", "ID_PATH"];

/// The properties that udev has for a device.
type Device<'a> = BTreeMap<&'a str, &'a str>;

/// The disk of a replica on this node.
#[derive(Debug)]
struct Disk {
    volume: String,
    /// The path in the volume's definition.
    path: String,
    /// The kernel's node for it, while it is attached.
    node: Option<String>,
}

/// Keeps the list up to date from now on, if this is the daemon of the installed package.
pub(crate) fn follow(daemon: Arc<Daemon>) -> io::Result<()> {
    if paths::data_dir() != Path::new(paths::DATA_DIR) || !Path::new(paths::UDEV_RULES).exists() {
        return Ok(());
    }
    let body = move || {
        let mut last = None;
        loop {
            let all = daemon.status(None).unwrap_or_default().into_iter();
            let now: BTreeMap<String, bool> =
                all.map(|v| (v.name, v.up && v.disk != DiskState::Diskless)).collect();
            if last.as_ref() != Some(&now)
                && let Err(error) = update(&now)
            {
                tracing::warn!(%error, "cannot hide the disks of volumes from udev");
            }
            last = Some(now);
            if let Err(error) = nix::poll::poll(&mut [], LOOK_MS) {
                tracing::debug!(%error, "pause cut short");
            }
        }
    };
    std::thread::Builder::new().name("udev".to_owned()).spawn(body).map(drop)
}

/// Writes the list if it has changed. `attached` says for each volume whether it has its disk.
fn update(attached: &BTreeMap<String, bool>) -> io::Result<()> {
    let disk = |(spec, _): (VolumeSpec, bool)| {
        let path = spec.replicas.into_iter().find(|replica| replica.node == spec.me)?.disk;
        let node = fs::canonicalize(&path).ok().filter(|_| attached.get(&spec.name) == Some(&true));
        Some(Disk { volume: spec.name, path, node: node.map(|node| node.display().to_string()) })
    };
    let stored = Places::from_environment().definitions()?;
    // The disk of such a volume must stay in the list.
    if let Some(why) = stored.unreadable.into_values().next() {
        return Err(io::Error::other(why));
    }
    let disks: Vec<Disk> = stored.read.into_iter().filter_map(disk).collect();
    let old = match fs::read_to_string(paths::UDEV_DISKS) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => HEAD.to_owned(),
        old => old?,
    };
    let new = rules(&disks, &devices(&run("udevadm", &["info", "--export-db"])?), &old);
    if new == old {
        return Ok(());
    }
    durable::replace(Path::new(paths::UDEV_DISKS), new.as_bytes(), 0o644)?;
    run("udevadm", &["control", "--reload"])?;
    let nodes = disks.iter().filter_map(|disk| disk.node.as_deref());
    for node in nodes.filter(|node| node.starts_with("/dev/")) {
        run("udevadm", &["trigger", "--action=change", node])?;
    }
    // A run that has begun may have copied the old list.
    run("systemctl", &["restart", "--no-block", "crm-initramfs.service"]).map(drop)
}

/// Reads the block devices from the output of `udevadm info --export-db`.
fn devices(database: &str) -> Vec<Device<'_>> {
    let all = database.split("\n\n").map(|device| {
        device.lines().filter_map(|line| line.strip_prefix("E: ")?.split_once('=')).collect()
    });
    all.filter(|device: &Device<'_>| device.get("SUBSYSTEM") == Some(&"block")).collect()
}

/// Returns the new file. A disk that is not attached keeps its rule from the `old` one.
fn rules(disks: &[Disk], devices: &[Device<'_>], old: &str) -> String {
    let mut text = HEAD.to_owned();
    for disk in disks {
        let title = format!("# {} on {}", disk.volume, disk.path.escape_default());
        let found = identity(disk, devices);
        let new = found.map(|found| format!("{found}, ENV{{CRM_DISK}}=\"{}\"", disk.volume));
        let kept = old.lines().skip_while(|line| *line != title).nth(1);
        if let Some(rule) = new.as_deref().or(kept) {
            text.extend([&title, "\n", rule, "\n"]);
        }
    }
    text
}

/// Returns the conditions of a rule that only this disk meets, also after a reboot.
fn identity(disk: &Disk, devices: &[Device<'_>]) -> Option<String> {
    let node = disk.node.as_deref()?;
    let device = devices.iter().find(|device| device.get("DEVNAME") == Some(&node))?;
    let kind = device.get("DEVTYPE")?;
    // udev takes other characters as a pattern, or as the end of the value.
    let plain = |value: &str| value.chars().all(|c| c.is_alphanumeric() || "-_.:/+= ".contains(c));
    let only_here = |key: &&str| {
        let value = device.get(key).filter(|value| !value.is_empty() && plain(value))?;
        let same = |other: &&Device<'_>| {
            other.get(key) == Some(value) && other.get("DEVTYPE") == Some(kind)
        };
        (devices.iter().filter(same).count() == 1).then(|| format!("ENV{{{key}}}==\"{value}\""))
    };
    let by_link = || {
        let mut links = device.get("DEVLINKS")?.split(' ');
        let link = links.find(|link| *link == disk.path && plain(link))?.strip_prefix("/dev/")?;
        Some(format!("SYMLINK==\"{link}\""))
    };
    let keys: &[&str] = if *kind == "partition" { &OF_PARTITION } else { &OF_DISK };
    let condition = keys.iter().find_map(only_here).or_else(by_link)?;
    Some(format!("SUBSYSTEM==\"block\", ENV{{DEVTYPE}}==\"{kind}\", {condition}"))
}

/// Runs a program and returns its output.
#[expect(
    clippy::disallowed_methods,
    reason = "only this thread waits for them; crm_agents::exec is for agents and scripts"
)]
fn run(program: &str, args: &[&str]) -> io::Result<String> {
    let output = Command::new(program).args(args).stdin(Stdio::null()).output();
    let output = output.map_err(|error| io::Error::other(format!("{program}: {error}")))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{program} {}: {}", args.join(" "), said.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two disks in enclosures with the same serial number, a partition, and a zvol.
    fn database() -> String {
        let all = [
            "sda DEVTYPE=disk ID_SERIAL=box ID_PATH=usb-1",
            "sdb DEVTYPE=disk ID_SERIAL=box ID_PATH=usb-2",
            "sdc DEVTYPE=disk ID_SERIAL=S3 ID_PATH=ata-3",
            "sdc1 DEVTYPE=partition ID_SERIAL=S3 ID_PATH=ata-3 ID_PART_ENTRY_UUID=ab-01",
            "sdd DEVTYPE=disk ID_SERIAL=any*",
            "zd0 DEVTYPE=disk DEVLINKS=/dev/zvol/p/r0",
        ];
        let device = |line: &str| {
            format!("E: SUBSYSTEM=block\nE: DEVNAME=/dev/{}\n\n", line.replace(' ', "\nE: "))
        };
        all.map(device).concat()
    }

    fn file(path: &str, node: Option<&str>, old: &str) -> String {
        let (volume, path) = ("r0".to_owned(), path.to_owned());
        rules(&[Disk { volume, path, node: node.map(str::to_owned) }], &devices(&database()), old)
    }

    #[test]
    fn a_rule_names_what_only_this_disk_has() {
        for (path, node, wanted) in [
            ("/dev/sdb", "/dev/sdb", r#""disk", ENV{ID_PATH}=="usb-2""#),
            ("/dev/sdc", "/dev/sdc", r#""disk", ENV{ID_SERIAL}=="S3""#),
            ("/dev/sdc1", "/dev/sdc1", r#""partition", ENV{ID_PART_ENTRY_UUID}=="ab-01""#),
            ("/dev/zvol/p/r0", "/dev/zd0", r#""disk", SYMLINK=="zvol/p/r0""#),
        ] {
            let rule =
                format!(r#"SUBSYSTEM=="block", ENV{{DEVTYPE}}=={wanted}, ENV{{CRM_DISK}}="r0""#);
            assert_eq!(file(path, Some(node), ""), format!("{HEAD}# r0 on {path}\n{rule}\n"));
        }
        for path in ["/dev/sdd", "/dev/zd0", "/srv/file"] {
            assert_eq!(file(path, Some(path), ""), HEAD, "{path}");
        }
    }

    #[test]
    fn a_rule_changes_only_with_an_attached_disk_and_goes_with_its_volume() {
        let old = file("/dev/sdc", Some("/dev/sdc"), "");
        assert_eq!(file("/dev/sdc", None, &old), old);
        assert!(file("/dev/sdc", Some("/dev/sdb"), &old).contains("usb-2"));
        assert_eq!(file("/dev/sdb", None, &old), HEAD);
        assert_eq!(rules(&[], &[], &old), HEAD);
    }
}
