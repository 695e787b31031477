//! Pools in directories, on ext4 and on XFS with reflinks.
#![expect(clippy::unwrap_used, clippy::print_stderr, reason = "tests fail by panicking")]

mod contract;

use contract::{Cleanup, MIB, attempt, fill, holds, open, refused, sh};
use crm_pool::Pool;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const EXT4: &str = "mkfs.ext4 -q";
const XFS: &str = "mkfs.xfs -q -m reflink=1";

/// A file system of its own, with a pool that is not adopted yet.
struct Bed {
    pool: Box<dyn Pool>,
    dir: PathBuf,
    mount: Cleanup,
    _top: TempDir,
}

impl Bed {
    fn new(mkfs: &str) -> Option<Self> {
        let tool = mkfs.split_once(' ').map_or(mkfs, |(tool, _)| tool);
        let needs = format!("test $(id -u) = 0; test -e /dev/loop-control; command -v {tool}");
        if !attempt(&needs).status.success() {
            eprintln!("SKIPPED: needs root, loop devices and {tool}");
            return None;
        }
        Some(Self::mounted(&format!("truncate -s 320M image; {mkfs} image; mount image mount")))
    }

    fn mounted(line: &str) -> Self {
        let top = tempfile::tempdir().unwrap();
        let place = top.path().display();
        sh(&format!("cd {place}; mkdir mount; {line}"));
        let mount = Cleanup(format!("umount --lazy {place}/mount"));
        let dir = top.path().join("mount/pool");
        Self { pool: crm_pool::directory(dir.to_str().unwrap()), dir, mount, _top: top }
    }

    fn adopted(mkfs: &str) -> Option<Self> {
        Self::new(mkfs).inspect(|bed| bed.pool.adopt().unwrap())
    }

    fn files(&self) -> String {
        sh(&format!("LC_ALL=C ls -A {} | xargs", self.dir.display()))
    }
}

#[test]
fn disks_live_on_both_file_systems() {
    for bed in [EXT4, XFS].into_iter().filter_map(Bed::adopted) {
        contract::bad_input(&*bed.pool);
        contract::life_of_a_disk(&*bed.pool, &bed.dir);
        bed.pool.make("crm-large", 1 << 40, None).unwrap();
        let found = fs::metadata(bed.dir.join("crm-large")).unwrap();
        assert_eq!((found.len(), found.blocks(), found.mode() & 0o777), (1 << 40, 0, 0o600));
    }
}

#[test]
fn xfs_takes_snapshots() {
    let Some(bed) = Bed::adopted(XFS) else { return };
    contract::snapshots_and_copies(&*bed.pool, &bed.dir);
    assert_eq!(bed.files(), ".crm-pool");
}

/// A reflink locks its origin, for a time that grows with the number of extents.
#[test]
fn a_snapshot_that_would_stop_the_writes_for_long_is_given_up() {
    let Some(bed) = Bed::adopted(XFS) else { return };
    let (disk, mut bytes) = (bed.dir.join("crm-a"), 8192);
    let disk = disk.display();
    sh(&format!("xfs_io -f -c 'pwrite 4k 4k' -c fsync {disk}"));
    // Each round doubles the extents, until there are too many for this machine.
    loop {
        let began = Instant::now();
        sh(&format!("xfs_io -c 'reflink {disk} 0 {bytes} {bytes}' {disk}"));
        bytes *= 2;
        if began.elapsed() > Duration::from_secs(2) && bytes >= 2048 * MIB {
            break;
        }
    }
    refused(bed.pool.snapshot("crm-a", "crm-b"), "too many extents");
    assert_eq!(bed.files(), ".crm-pool crm-a");
}

#[test]
fn without_reflinks_a_snapshot_is_refused_and_leaves_nothing() {
    for bed in [EXT4, "mkfs.xfs -q -m reflink=0"].into_iter().filter_map(Bed::adopted) {
        assert!(!bed.pool.space().unwrap().snapshots);
        bed.pool.make("crm-a", MIB, None).unwrap();
        refused(bed.pool.snapshot("crm-a", "crm-b"), "no reflinks");
        refused(bed.pool.make("crm-b", MIB, Some("crm-a")), "no reflinks");
        assert_eq!(bed.files(), ".crm-pool crm-a");
    }
}

#[test]
fn a_snapshot_survives_a_power_cut() {
    let Some(bed) = Bed::adopted(XFS) else { return };
    bed.pool.make("crm-a", MIB, None).unwrap();
    fill(&open(bed.dir.join("crm-a")), 0, 7).unwrap();
    bed.pool.snapshot("crm-a", "crm-b").unwrap();
    // A copy of the image has only what the file system has written to its disk.
    let image = bed.dir.join("../../image");
    let after = Bed::mounted(&format!("cp {} image; mount -o nouuid image mount", image.display()));
    assert_eq!(after.pool.names().unwrap(), ["crm-a", "crm-b"]);
    assert!(holds(&open(after.dir.join("crm-b")), 0, 7));
}

#[test]
fn a_full_pool_still_reports_and_removes() {
    let Some(bed) = Bed::adopted(XFS) else { return };
    bed.pool.make("crm-a", MIB, None).unwrap();
    let disk = open(bed.dir.join("crm-a"));
    let mut end = 0;
    for step in [MIB, 4096] {
        while rustix::fs::fallocate(&disk, rustix::fs::FallocateFlags::empty(), end, step).is_ok() {
            end += step;
        }
    }
    let space = bed.pool.space().unwrap();
    assert!(space.snapshots && space.free_bytes < MIB, "{space:?}");
    bed.pool.remove("crm-a").unwrap();
    assert_eq!(bed.files(), ".crm-pool");
}

#[test]
fn what_an_interrupted_call_has_left_is_not_a_disk_and_goes() {
    let Some(bed) = Bed::adopted(EXT4) else { return };
    for name in [".crm-a.new", ".crm-b.new", "theirs"] {
        fs::write(bed.dir.join(name), "half").unwrap();
    }
    bed.pool.adopt().unwrap();
    assert_eq!(bed.pool.names().unwrap(), [""; 0]);
    bed.pool.make("crm-a", MIB, None).unwrap();
    assert!(holds(&open(bed.dir.join("crm-a")), 0, 0));
    bed.pool.remove("crm-b").unwrap();
    assert_eq!(bed.files(), ".crm-pool crm-a theirs");
}

#[test]
fn a_file_system_that_is_not_mounted_is_not_an_empty_pool() {
    let Some(Bed { pool, dir, mount, _top }) = Bed::adopted(EXT4) else { return };
    pool.make("crm-a", MIB, None).unwrap();
    drop(mount);
    fs::create_dir(&dir).unwrap();
    let changes = [
        pool.make("crm-a", MIB, None),
        pool.grow("crm-a", MIB),
        pool.activate("crm-a"),
        pool.snapshot("crm-a", "crm-b"),
        pool.remove("crm-a"),
    ];
    for result in changes.into_iter().chain([pool.space().map(drop), pool.names().map(drop)]) {
        refused(result, "mount its file system");
    }
    assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
}

#[test]
fn unfit_places_are_refused_and_stay_as_they_are() {
    refused(crm_pool::directory("pool").adopt(), "not an absolute path");
    let Some(bed) = Bed::new(EXT4) else { return };
    bed.pool.check(None).unwrap();
    refused(bed.pool.check(Some("/dev/blank")), "mkfs.xfs /dev/blank");
    refused(bed.pool.found("/dev/blank"), "mkfs.xfs /dev/blank");
    refused(crm_pool::directory(bed.dir.join("deep").to_str().unwrap()).adopt(), "are missing");
    assert!(!bed.dir.exists());
    fs::write(&bed.dir, "").unwrap();
    refused(bed.pool.adopt(), "not a directory");
    let memory = Bed::mounted("mount -t tmpfs none mount");
    refused(memory.pool.adopt(), "in memory");
    assert!(!memory.dir.exists());
}
