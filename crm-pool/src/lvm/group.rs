//! Makes a volume group on a blank disk, and judges one that exists.

use super::command::{Row, report, run};
use super::{LONG, Lvm};
use crate::devices::Device;
use crate::limit::USUAL;
use crate::{Error, blank, cannot, tool};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The start of the UUID of a physical volume that we have made. By it, `found` knows its own work.
const OWN_UUID: &str = "crmpol";
/// The tag of a group whose thin pool is not complete. Such a group holds no data.
const UNFINISHED: &str = "crm-unfinished";

/// How far `found` has come on a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Blank,
    /// It has a physical volume, but no group.
    Labelled,
    Unfinished,
    Done,
}

/// Returns the physical volumes with their groups, also those of other machines.
fn physical() -> Result<Vec<Row>, Error> {
    let fields =
        "pv_name,pv_uuid,pv_in_use,vg_name,vg_uuid,vg_systemid,vg_lock_type,vg_attr,vg_tags";
    report("pvs", fields, &["--foreign", "--shared"])
}

fn is_unfinished(row: &Row) -> bool {
    row.text("vg_tags").split(',').any(|tag| tag == UNFINISHED)
}

/// Returns the text of the devices file, if LVM is limited to the disks in one.
fn devices_file() -> Result<Option<String>, Error> {
    let words =
        ["lvmconfig", "--typeconfig=full", "devices/use_devicesfile", "devices/devicesfile"];
    let settings = tool::run("lvm", &words, USUAL)?;
    let value = |key: &str| {
        let found = settings.lines().find_map(|line| line.trim().strip_prefix(key));
        found.unwrap_or_default().trim_matches('"')
    };
    if value("use_devicesfile=") != "1" || value("devicesfile=").is_empty() {
        return Ok(None);
    }
    let path = Path::new("/etc/lvm/devices").join(value("devicesfile="));
    match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).map_err(cannot("read", &path)),
    }
}

/// Lets the administrator's commands see the disk. It must not start a devices file, because that
/// would hide all other groups.
fn register(device: &Device) -> Result<(), Error> {
    if devices_file()?.is_some() {
        tool::run("lvm", &["lvmdevices", "--yes", "--adddev", &device.path()], USUAL)?;
    }
    Ok(())
}

fn new_uuid() -> Result<String, Error> {
    let path = Path::new("/proc/sys/kernel/random/uuid");
    let random = fs::read_to_string(path).map_err(cannot("read", path))?;
    Ok(OWN_UUID.chars().chain(random.chars().filter(char::is_ascii_hexdigit)).take(32).collect())
}

impl Lvm {
    /// Refuses a group that is missing, damaged, or not this machine's alone.
    pub(super) fn check_group(&self) -> Result<(), Error> {
        let group = self.group()?;
        let refuse = |why: &str| Err(Error(format!("the volume group {group} {why}")));
        let mut members = physical()?;
        members.retain(|row| row.text("vg_name") == group);
        let Some(first) = members.first() else {
            return refuse("is not on the disks of this machine: name a blank disk to make it");
        };
        if members.iter().any(|row| row.text("vg_uuid") != first.text("vg_uuid")) {
            return refuse("exists twice: rename one with `vgrename UUID NAME`");
        }
        let (owner, flags) = (first.text("vg_systemid"), first.text("vg_attr"));
        if !owner.is_empty() {
            let own = tool::run("lvm", &["systemid"], USUAL)?;
            if own.split_once(':').map(|(_, id)| id.trim()) != Some(owner) {
                return refuse(&format!("belongs to the system {owner}: name one of this machine"));
            }
        }
        let flag = |at: usize| flags.chars().nth(at).unwrap_or('-');
        if flag(5) != '-' || !["", "none"].contains(&first.text("vg_lock_type")) {
            return refuse("is shared with other machines: name one of this machine alone");
        }
        if flag(2) == 'x' {
            return refuse(&format!(
                "is exported: if it is this machine's, run `vgimport {group}`"
            ));
        }
        if flag(3) == 'p' {
            return refuse("lacks a disk: attach it, or repair the group");
        }
        if is_unfinished(first) {
            return refuse("is half made: create the pool with its disk again");
        }
        let listed = |file: &String| {
            members.iter().all(|row| file.contains(&row.text("pv_uuid").replace('-', "")))
        };
        if devices_file()?.is_some_and(|file| !listed(&file)) {
            return refuse(&format!(
                "is not in LVM's devices file: if it is this machine's, run \
                 `lvm vgimportdevices {group}`"
            ));
        }
        Ok(())
    }

    /// Refuses a disk that is neither blank nor our own work, and a name that is taken.
    pub(super) fn progress(&self, device: &Device) -> Result<Progress, Error> {
        let group = self.group()?;
        let is_here = |row: &Row| {
            let number = rustix::fs::stat(row.text("pv_name")).map(|found| found.st_rdev);
            number.is_ok_and(|number| Device::numbered(number).as_ref() == Some(device))
        };
        let is_own = |row: &Row| is_here(row) && row.text("pv_uuid").starts_with(OWN_UUID);
        let all = physical()?;
        let taken = || {
            Error(format!(
                "the volume group {group} exists: choose another name, or leave out the disk"
            ))
        };
        if all.iter().any(|row| row.text("vg_name") == group && !is_own(row)) {
            return Err(taken());
        }
        match all.iter().find(|row| is_own(row)) {
            Some(row) if row.text("vg_name") == group && is_unfinished(row) => {
                Ok(Progress::Unfinished)
            }
            Some(row) if row.text("vg_name") == group => Ok(Progress::Done),
            Some(row) if row.text("vg_name").is_empty() && row.text("pv_in_use") == "0" => {
                Ok(Progress::Labelled)
            }
            // LVM makes this directory for the group's devices.
            _ if Path::new("/dev").join(group).exists() => {
                Err(Error(format!("/dev/{group} exists: choose another name for the volume group")))
            }
            _ => blank::check(device).map(|()| Progress::Blank),
        }
    }

    /// Makes the group, and the thin pool in it. Half-done work is undone first.
    pub(super) fn found_group(&self, device: &Device) -> Result<(), Error> {
        if self.progress(device)? != Progress::Done {
            self.undo(device)?;
            self.build(device).map_err(|error| error.after(self.undo(device)))?;
        }
        register(device)
    }

    fn build(&self, device: &Device) -> Result<(), Error> {
        let (group, path) = (self.group()?, device.path());
        // Without `--yes`, LVM refuses a signature that has appeared since our check.
        run("pvcreate", &["--norestorefile", "--uuid", &new_uuid()?, &path], USUAL)?;
        let Some(pool) = &self.thin else {
            return run("vgcreate", &[group, &path], USUAL).map(drop);
        };
        run("vgcreate", &["--addtag", UNFINISHED, group, &path], USUAL)?;
        // Four times what chunks of 64 KiB need without snapshots, up to LVM's limit.
        let metadata = format!("{}m", ((device.bytes() / 256) >> 20).clamp(8, 15 << 10));
        // The rest of the group lets the administrator grow or repair the metadata.
        let size = ["--extents=98%FREE", "--poolmetadatasize", &metadata];
        let kind = ["--type=thin-pool", "--zero=y", "--discards=passdown"];
        run("lvcreate", &[&kind[..], &size, &["--yes", "--name", pool, group]].concat(), LONG)?;
        // Else a full pool holds writes for a minute. `lvcreate` refuses this option.
        run("lvchange", &["--errorwhenfull=y", &format!("{group}/{pool}")], USUAL)?;
        run("vgchange", &["--deltag", UNFINISHED, group], USUAL).map(drop)
    }

    fn undo(&self, device: &Device) -> Result<(), Error> {
        match self.progress(device)? {
            Progress::Blank | Progress::Done => return Ok(()),
            Progress::Labelled => {}
            Progress::Unfinished => {
                self.resume()?;
                run("vgremove", &["--force", "--yes", self.group()?], USUAL)?;
            }
        }
        run("pvremove", &[&device.path()], USUAL).map(drop)
    }
}
