//! Tells the machine's own disks from volumes and from what is built on them. It reads only sysfs
//! and udev's records, because a read from a volume can wait for ever.

use crate::{Error, cannot, name};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const ALL: &str = "/sys/class/block";

/// A block device, by its directory in sysfs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Device(PathBuf);

/// Returns all block devices.
pub(crate) fn all() -> Result<Vec<Device>, Error> {
    linked(Path::new(ALL))
}

/// Returns the devices that the links in a directory lead to. Devices come and go meanwhile.
fn linked(dir: &Path) -> Result<Vec<Device>, Error> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(cannot("list", dir))?,
    };
    let mut devices = Vec::new();
    for entry in entries {
        devices.extend(Device::at(&entry.map_err(cannot("list", dir))?.path()));
    }
    devices.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(devices)
}

impl Device {
    fn at(link: &Path) -> Option<Self> {
        fs::canonicalize(link).ok().map(Self)
    }

    /// Returns the device with this number. Some file systems have a number without a device.
    pub(crate) fn numbered(number: u64) -> Option<Self> {
        let (major, minor) = (rustix::fs::major(number), rustix::fs::minor(number));
        Self::at(Path::new(&format!("/sys/dev/block/{major}:{minor}")))
    }

    /// Returns the kernel's name for it.
    pub(crate) fn name(&self) -> String {
        self.0.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns its node.
    pub(crate) fn path(&self) -> String {
        format!("/dev/{}", self.name().replace('!', "/"))
    }

    /// Returns an attribute. It is empty if this kind of device does not have it.
    pub(crate) fn attribute(&self, name: &str) -> String {
        let bytes = fs::read(self.0.join(name)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).trim_end().to_owned()
    }

    /// Returns its size.
    pub(crate) fn bytes(&self) -> u64 {
        self.attribute("size").parse::<u64>().unwrap_or(0).saturating_mul(512)
    }

    /// Returns the devices that are built on it.
    pub(crate) fn holders(&self) -> Result<Vec<Self>, Error> {
        linked(&self.0.join("holders"))
    }

    /// Returns its partitions.
    pub(crate) fn partitions(&self) -> Result<Vec<Self>, Error> {
        Ok(all()?.into_iter().filter(|other| other.0.parent() == Some(&self.0)).collect())
    }

    /// Returns whether it, or a device below it, passes the test.
    fn rests_on(&self, test: fn(&Self) -> bool) -> Result<bool, Error> {
        let mut below = linked(&self.0.join("slaves"))?;
        if self.0.join("partition").exists() {
            below.extend(self.0.parent().map(|disk| Self(disk.to_owned())));
        }
        below.iter().try_fold(test(self), |found, other| Ok(found || other.rests_on(test)?))
    }

    /// Returns whether it is, or is built on, a kind of device that a volume can be.
    pub(crate) fn is_on_volume(&self) -> Result<bool, Error> {
        self.rests_on(Self::is_volume)
    }

    fn is_volume(&self) -> bool {
        let file = self.attribute("loop/backing_file");
        ["ublk", "nbd"].iter().any(|kind| self.name().starts_with(kind))
            || Path::new(&file).starts_with(crm_host::paths::run_dir().join("fuse"))
    }

    /// Returns whether it holds a replica or a snapshot, and so perhaps a guest's volume group.
    fn is_replica(&self) -> bool {
        let file = self.attribute("loop/backing_file");
        let record = fs::read(format!("/run/udev/data/b{}", self.attribute("dev")));
        let record = String::from_utf8_lossy(&record.unwrap_or_default()).into_owned();
        self.name().starts_with("zd")
            || file.rsplit('/').next().is_some_and(name::is_ours)
            || self.is_logical() && self.attribute("dm/name").contains("-crm--")
            || record.lines().any(|line| line.starts_with("E:CRM_DISK="))
    }

    /// Returns whether LVM has made it.
    pub(crate) fn is_logical(&self) -> bool {
        self.attribute("dm/uuid").starts_with("LVM-")
    }

    /// Returns whether a pool can be on it.
    pub(crate) fn is_real(&self) -> Result<bool, Error> {
        // DRBD can wait for its peer, and the others are memory or removable media.
        let unfit = |device: &Self| {
            device.is_volume()
                || device.is_replica()
                || device.attribute("dm/suspended") == "1"
                || ["drbd", "zram", "ram", "sr", "fd"].iter().any(|k| device.name().starts_with(k))
        };
        Ok(self.bytes() > 0
            && self.attribute("hidden") != "1"
            && !self.is_logical()
            && !self.rests_on(unfit)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn volumes_replicas_and_what_is_built_on_them_are_not_real() {
        let sys = tempfile::tempdir().unwrap();
        let real = |name: &str, attributes: &[(&str, &str)], below: Option<&str>| {
            let dir = sys.path().join(name);
            for part in ["dm", "loop", "slaves"] {
                fs::create_dir_all(dir.join(part)).unwrap();
            }
            for (file, text) in [("size", "2048")].iter().chain(attributes) {
                fs::write(dir.join(file), format!("{text}\n")).unwrap();
            }
            if let Some(below) = below {
                symlink(sys.path().join(below), dir.join("slaves").join(below)).unwrap();
            }
            Device(dir).is_real().unwrap()
        };
        let fuse = crm_host::paths::run_dir().join("fuse/r0");
        assert!(real("sda", &[], None));
        assert!(real("sda/sda1", &[("partition", "1")], None));
        assert!(real("dm-0", &[("dm/uuid", "CRYPT-LUKS2-1")], Some("sda")));
        assert!(real("loop0", &[("loop/backing_file", "/srv/disk.img")], None));
        assert!(!real("loop1", &[("loop/backing_file", fuse.to_str().unwrap())], None));
        assert!(!real("loop2", &[("loop/backing_file", "/srv/pool/crm-r0")], None));
        assert!(!real("loop3", &[("size", "0")], None));
        assert!(!real("nbd0", &[], None));
        assert!(!real("zd16", &[], None));
        assert!(!real("ublkb0", &[], None));
        assert!(!real("ublkb0/ublkb0p1", &[("partition", "1")], None));
        assert!(!real("md0", &[], Some("ublkb0")));
        assert!(!real("dm-1", &[("dm/uuid", "LVM-1"), ("dm/name", "vg-crm--r0")], Some("sda")));
        assert!(!real("dm-2", &[("dm/uuid", "part1-LVM-1")], Some("dm-1")));
        assert!(!real("dm-3", &[("dm/suspended", "1")], Some("sda")));
    }
}
