//! Disks, snapshots and copies in a pool that works.

use crate::contract::{self, MIB, attempt, fill, holds, open, refused, sh};
use crate::{DIR, field, founded, spare_disks, thick, thin};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

#[test]
#[ignore = "needs guest.sh"]
fn thick_disks_live_and_have_clear_ends() {
    let (_disks, pool) = founded(thick());
    contract::bad_input(&*pool);
    contract::life_of_a_disk(&*pool, Path::new(DIR));
    // As after an interruption: the volume exists, with what was on the disk before.
    sh("lvcreate -L 32m -n crm-old my-group");
    (0..32).for_each(|mib| fill(&open("/dev/my-group/crm-old"), mib, 9).unwrap());
    sh("udevadm settle; lvchange -an my-group/crm-old");
    pool.make("crm-old", 32 * MIB, None).unwrap();
    let disk = open("/dev/my-group/crm-old");
    assert!((0..8).chain(24..32).all(|mib| holds(&disk, mib, 0)));
    assert!(!pool.space().unwrap().snapshots);
    refused(pool.snapshot("crm-old", "crm-b"), "use a thin pool");
    refused(pool.make("crm-b", MIB, Some("crm-old")), "use a thin pool");
    refused(pool.make("crm-b", 2048 * MIB, None), "insufficient free space");
    refused(pool.grow("crm-old", 2048 * MIB), "Insufficient free space");
    // It gets a second segment.
    pool.make("crm-next", MIB, None).unwrap();
    pool.grow("crm-old", 36 * MIB).unwrap();
    assert_eq!(pool.names().unwrap(), ["crm-next", "crm-old"]);
}

#[test]
#[ignore = "needs guest.sh"]
fn thin_disks_live_and_take_snapshots() {
    let (_disks, pool) = founded(thin());
    contract::life_of_a_disk(&*pool, Path::new(DIR));
    contract::snapshots_and_copies(&*pool, Path::new(DIR));
    assert_eq!(field("my-pool", "data_percent"), "0.00");
    // The blocks of the pool now hold old data, which a small write must not bring back.
    pool.make("crm-a", 1 << 40, None).unwrap();
    let disk = open("/dev/my-group/crm-a");
    for at in (0..8 * MIB).step_by(64 << 10) {
        disk.write_all_at(&[0; 4096], at).unwrap();
    }
    disk.sync_all().unwrap();
    assert!((0..8).all(|mib| holds(&disk, mib, 0)));
    let times = (0..5).map(|number| {
        let start = Instant::now();
        pool.snapshot("crm-a", &format!("crm-s{number}")).unwrap();
        start.elapsed().as_millis()
    });
    println!("snapshots took {:?} ms", times.collect::<Vec<_>>());
    pool.make("crm-copy", MIB, Some("crm-s0")).unwrap();
    assert_eq!(field("crm-s0", "lv_attr"), "Vwi---tz-k");
    assert_eq!(field("crm-copy", "lv_attr"), "Vwi-a-tz--");
    // As after a boot.
    drop(disk);
    sh("udevadm settle; vgchange -an my-group");
    let space = pool.space().unwrap();
    assert!(space.total_bytes - space.free_bytes >= 7 * MIB, "{space:?}");
    assert!(space.metadata_percent.is_some_and(|used| (1..50).contains(&used)), "{space:?}");
    pool.activate("crm-a").unwrap();
    assert!(Path::new("/dev/my-group/crm-a").exists());
}

#[test]
#[ignore = "needs guest.sh"]
fn discarded_whole_chunks_read_as_zeroes_and_a_snapshot_keeps_them() {
    let (_disks, pool) = founded(thin());
    pool.make("crm-a", 8 * MIB, None).unwrap();
    let disk = open("/dev/my-group/crm-a");
    (0..3).for_each(|mib| fill(&disk, mib, 5).unwrap());
    pool.snapshot("crm-a", "crm-b").unwrap();
    sh("blkdiscard -f -o 0 -l 1M /dev/my-group/crm-a");
    sh("blkdiscard -f -o 1M -l 32K /dev/my-group/crm-a");
    assert!(holds(&disk, 0, 0));
    assert!(holds(&disk, 1, 5), "a part of a chunk stays");
    pool.activate("crm-b").unwrap();
    assert!(holds(&open("/dev/my-group/crm-b"), 0, 5));
    let limits = "discard_granularity discard_max_bytes write_zeroes_max_bytes";
    let queue = "/sys/block/$(basename $(realpath /dev/my-group/crm-a))/queue";
    println!("{}", sh(&format!("uname -r; lvm version | head -n 1; cd {queue}; grep . {limits}")));
}

#[test]
#[ignore = "needs guest.sh"]
fn a_full_thin_pool_fails_writes_at_once_and_loses_nothing() {
    let _disks = spare_disks();
    sh("echo ,128M | sfdisk -q /dev/vdc; udevadm settle");
    let pool = thin();
    pool.found("/dev/vdc1").unwrap();
    pool.make("crm-small", 16 * MIB, None).unwrap();
    (0..16).for_each(|mib| fill(&open("/dev/my-group/crm-small"), mib, 1).unwrap());
    pool.make("crm-a", 256 * MIB, None).unwrap();
    let disk = open("/dev/my-group/crm-a");
    let full = (0..256).find(|&mib| {
        let start = Instant::now();
        let failed = fill(&disk, mib, 2).is_err();
        // Else the kernel holds the write for a minute.
        assert!(start.elapsed() < Duration::from_secs(30));
        failed
    });
    let full = full.unwrap();
    assert_eq!(pool.space().unwrap().free_bytes, 0);
    assert!((0..full).all(|mib| holds(&disk, mib, 2)));
    refused(pool.make("crm-b", MIB, None), "free space");
    refused(pool.snapshot("crm-a", "crm-b"), "free space");
    fill(&disk, 0, 3).unwrap();
    pool.remove("crm-small").unwrap();
    assert!(pool.space().unwrap().free_bytes >= 15 * MIB);
    fill(&disk, full, 2).unwrap();
    assert_eq!(pool.names().unwrap(), ["crm-a"]);
}

#[test]
#[ignore = "needs guest.sh"]
fn lvm_reads_neither_volumes_nor_what_guests_keep_in_the_pool() {
    let (_disks, pool) = founded(thick());
    pool.make("crm-a", 32 * MIB, None).unwrap();
    // Each holds a group with the name of ours, so LVM would no longer know which one is meant.
    sh("mkdir -p /run/crm/fuse; truncate -s 128M /run/crm/fuse/r0");
    let _file = contract::Cleanup("rm -r /run/crm".to_owned());
    let volume = sh("losetup --find --show /run/crm/fuse/r0");
    sh("echo 'devices { scan_lvs = 1 }' >/etc/lvm/lvmlocal.conf");
    let disk = sh("realpath /dev/my-group/crm-a");
    for inner in [&volume, &disk] {
        // In a namespace, because LVM refuses a name that it finds in /dev.
        let hide = "mount -t tmpfs none /run/crm; cp -a /dev/null /dev/urandom /dev/mapper";
        let create = format!("vgcreate --setautoactivation n --devices {inner} my-group {inner}");
        sh(&format!(
            "unshare -m sh -ec '{hide} {inner} /run/crm; mount -B /run/crm /dev; {create}'"
        ));
    }
    assert!(!attempt("lvs my-group").status.success());
    pool.check(None).unwrap();
    assert_eq!(pool.names().unwrap(), ["crm-a"]);
    refused(crm_pool::lvm("other").found(&volume), "is a volume");
}
