//! Making and adopting volume groups, and the refusals.

use crate::contract::{Cleanup, MIB, refused, sh};
use crate::{field, founded, spare_disks, thick, thin};
use crm_pool::Pool;
use std::path::Path;

/// Checks that `check` and then `found` or `adopt` refuse, and that no spare disk is written to.
#[track_caller]
fn untouched(pool: &dyn Pool, blank: Option<&str>, words: &str) {
    let written = || sh("sync; udevadm settle; awk '{ print $7, $14 }' /sys/block/vd[c-f]/stat");
    let before = written();
    refused(pool.check(blank), words);
    refused(blank.map_or_else(|| pool.adopt(), |blank| pool.found(blank)), words);
    assert_eq!(written(), before);
}

#[test]
#[ignore = "needs guest.sh"]
fn a_disk_that_is_not_blank_is_refused() {
    let _disks = spare_disks();
    let pool = thin();
    untouched(&*pool, Some("/dev/none"), "No such file");
    untouched(&*pool, Some("/etc/passwd"), "not a block device");
    untouched(&*pool, Some("/dev/vdb"), "read-only");
    untouched(&*crm_pool::lvm("--all"), Some("/dev/vdc"), "no name");
    untouched(&*crm_pool::lvm("mapper"), Some("/dev/vdc"), "/dev/mapper exists");
    untouched(&*crm_pool::zfs("tank"), Some("/dev/vdc"), "install the package zfsutils-linux");
    sh("mkfs.ext4 -q -E lazy_itable_init=0 /dev/vdc; pvcreate /dev/vdd");
    untouched(&*pool, Some("/dev/vdc"), "signature (ext4)");
    untouched(&*pool, Some("/dev/vdd"), "signature (LVM2_member)");
    sh("mount -o ro /dev/vdc /mnt");
    untouched(&*pool, Some("/dev/vdc"), "mounted");
    sh("echo label: gpt | sfdisk -q /dev/vde");
    untouched(&*pool, Some("/dev/vde"), "signature (gpt)");
    sh("echo ,16M | sfdisk -q /dev/vde");
    untouched(&*pool, Some("/dev/vde"), "has partitions");
    untouched(&*pool, Some("/dev/vde1"), "too small");
    sh("dmsetup create holder --table '0 8 linear /dev/vdf 0'");
    untouched(&*pool, Some("/dev/vdf"), "in use by");
    sh("udevadm settle; dmsetup remove holder; vgcreate my-group /dev/vdd");
    untouched(&*pool, Some("/dev/vdf"), "my-group exists");
    untouched(&*pool, Some("/dev/vdd"), "my-group exists");
}

#[test]
#[ignore = "needs guest.sh"]
fn a_group_that_is_not_ours_is_refused() {
    let _disks = spare_disks();
    let pool = thick();
    untouched(&*pool, None, "not on the disks");
    refused(pool.remove("crm-a"), "not found");
    refused(pool.names(), "not found");
    refused(pool.space(), "not found");
    sh("vgcreate my-group /dev/vdc /dev/vdd; vgexport my-group");
    untouched(&*pool, None, "vgimport my-group");
    sh("vgimport my-group; vgchange --yes --systemid far my-group");
    untouched(&*pool, None, "belongs to the system far");
    untouched(&*pool, Some("/dev/vde"), "my-group exists");
    sh(r#"printf 'global { system_id_source = "lvmlocal" }\nlocal { system_id = "far" }\n' \
        >/etc/lvm/lvmlocal.conf"#);
    pool.adopt().unwrap();
    sh("vgcreate --devices /dev/vde my-group /dev/vde");
    untouched(&*pool, None, "exists twice");
    sh("wipefs -a /dev/vde /dev/vdd");
    untouched(&*pool, None, "lacks a disk");
    // A shared group, without the lock manager that it would take to make one.
    sh(r#": >/etc/lvm/lvmlocal.conf; vgcreate shared /dev/vdf; vgcfgbackup -f /run/shared shared
        sed -i 's/^\tseqno.*/&\nlock_type = "dlm"\nlock_args = "1.0.0:far"/' /run/shared
        vgcfgrestore -f /run/shared shared"#);
    untouched(&*crm_pool::lvm("shared"), None, "is shared");
}

#[test]
#[ignore = "needs guest.sh"]
fn adopted_pools_share_a_group_and_leave_the_rest_alone() {
    let _disks = spare_disks();
    sh("vgcreate my-group /dev/vdc; lvcreate -L 4m -n home my-group");
    let (plain, pool) = (thick(), thin());
    untouched(&*pool, None, "has no thin pool");
    refused(pool.remove("crm-a"), "has no thin pool");
    sh("lvcreate -T -L 64m -Zn --discards ignore -an my-group/my-pool");
    untouched(&*pool, None, "lvchange --zero y my-group/my-pool");
    sh("lvchange --zero y my-group/my-pool");
    untouched(&*pool, None, "lvchange --discards passdown my-group/my-pool");
    refused(pool.make("crm-thin", MIB, None), "ignores discards");
    sh("lvchange -an my-group/my-pool; lvchange --discards passdown my-group/my-pool");
    for (pool, name) in [(&plain, "crm-plain"), (&pool, "crm-thin")] {
        pool.adopt().unwrap();
        pool.make(name, MIB, None).unwrap();
    }
    refused(pool.make("crm-plain", MIB, None), "already exists");
    pool.remove("crm-plain").unwrap();
    plain.remove("crm-thin").unwrap();
    assert_eq!(plain.names().unwrap(), ["crm-plain"]);
    assert_eq!(pool.names().unwrap(), ["crm-thin"]);
    assert!(Path::new("/dev/my-group/home").exists());
}

#[test]
#[ignore = "needs guest.sh"]
fn founding_again_keeps_the_disks() {
    let (_disks, pool) = founded(thin());
    assert_eq!(field("my-pool", "lv_when_full"), "error");
    pool.make("crm-a", MIB, None).unwrap();
    pool.found("/dev/vdc").unwrap();
    pool.adopt().unwrap();
    assert_eq!(pool.names().unwrap(), ["crm-a"]);
    untouched(&*pool, Some("/dev/vdd"), "my-group exists");
    untouched(&*crm_pool::lvm("other"), Some("/dev/vdc"), "in use by");
}

#[test]
#[ignore = "needs guest.sh"]
fn a_founding_that_fails_leaves_a_blank_disk() {
    let _disks = spare_disks();
    // LVM keeps this name for itself, and says so after the group is made.
    refused(crm_pool::lvm_thin("my-group", "snapshot").found("/dev/vdc"), "reserved");
    assert_eq!(sh("wipefs /dev/vdc"), "");
    sh("mv /usr/sbin/thin_check /run");
    let _tool = Cleanup("mv /run/thin_check /usr/sbin".to_owned());
    untouched(&*thin(), Some("/dev/vdc"), "thin-provisioning-tools");
}

#[test]
#[ignore = "needs guest.sh"]
fn the_devices_file_is_respected_and_never_started() {
    let _disks = spare_disks();
    sh("vgcreate hidden /dev/vdd; echo 'devices { use_devicesfile = 1 }' >/etc/lvm/lvmlocal.conf");
    crm_pool::lvm("first").found("/dev/vde").unwrap();
    assert!(!Path::new("/etc/lvm/devices/system.devices").exists());
    sh("lvm vgimportdevices first");
    thin().found("/dev/vdc").unwrap();
    thin().found("/dev/vdc").unwrap();
    assert_eq!(sh("vgs --noheadings -o vg_name | xargs"), "first my-group");
    untouched(&*crm_pool::lvm("hidden"), None, "vgimportdevices hidden");
    untouched(&*crm_pool::lvm("hidden"), Some("/dev/vdf"), "hidden exists");
    sh("lvm vgimportdevices hidden");
    crm_pool::lvm("hidden").adopt().unwrap();
}
