//! `lvm` is killed before and after each change that it makes in the kernel. Then the call is
//! repeated.

use crate::contract::{MIB, fill, holds, open, sh, size};
use crate::{field, founded, spare_disks, thick, thin};
use crm_pool::{Error, Pool};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs;

type Outcome = Result<(), Error>;

/// Comes before the real one in the path of the tools.
const WRAPPER: &str = "/usr/local/sbin/lvm";
/// The requests to the device mapper that change something.
const CHANGES: [&str; 5] =
    ["DM_DEV_CREATE", "DM_TABLE_LOAD", "DM_DEV_SUSPEND", "DM_TARGET_MSG", "DM_DEV_REMOVE"];

/// Makes a call in which `lvm VERB` is traced, with more options for strace. If `alone`, no `lvm`
/// runs after that one, as if the caller had died with it.
fn traced(verb: &str, options: &str, alone: bool, call: impl Fn() -> Outcome) -> Outcome {
    let strace = "strace -o /run/trace -e trace=ioctl -P /dev/mapper/control";
    let script = format!(
        "#!/bin/sh\n\
         if {alone} && [ -e /run/trace ]; then exit 1; fi\n\
         if [ $1 != {verb} ] || [ -e /run/trace ]; then exec /sbin/lvm \"$@\"; fi\n\
         exec {strace} {options} /sbin/lvm \"$@\"\n"
    );
    fs::write(WRAPPER, script).unwrap();
    sh(&format!("chmod 755 {WRAPPER}; rm -f /run/trace"));
    let outcome = call();
    fs::remove_file(WRAPPER).unwrap();
    outcome
}

/// Returns the options that kill `lvm VERB` at each point of interest. It makes the call once.
fn points(verb: &str, call: impl Fn() -> Outcome) -> Vec<String> {
    traced(verb, "", false, call).unwrap();
    let trace = fs::read_to_string("/run/trace").unwrap();
    let requests: Vec<&str> = trace.lines().filter(|line| line.starts_with("ioctl")).collect();
    let changes = (1..).zip(&requests).filter(|(_, line)| CHANGES.iter().any(|c| line.contains(c)));
    let numbers: BTreeSet<usize> = changes.flat_map(|(number, _)| [number, number + 1]).collect();
    assert!(!numbers.is_empty(), "{trace}");
    let numbers = numbers.into_iter().filter(|&number| number <= requests.len());
    numbers.map(|number| format!("-e inject=ioctl:signal=KILL:when={number}")).collect()
}

/// Interrupts `call` at each point. `then` repeats it, checks the result, and undoes it.
fn sweep(verb: &str, call: impl Fn() -> Outcome, then: impl Fn()) {
    let points = points(verb, &call);
    then();
    interrupt(verb, &points, call, then);
}

fn interrupt(verb: &str, points: &[String], call: impl Fn() -> Outcome, then: impl Fn()) {
    let mut killed = 0;
    for point in points {
        let failed = traced(verb, point, true, &call).is_err();
        println!("{verb} {point}: {}", if failed { "killed" } else { "not reached" });
        killed += usize::from(failed);
        then();
        assert_eq!(suspended(), 0);
    }
    // The number of requests varies a little with what udev does meanwhile.
    assert!(killed * 2 > points.len(), "{killed} of {}", points.len());
}

fn suspended() -> usize {
    sh("dmsetup info -c --noheadings -o suspended").matches("Suspended").count()
}

/// Returns the devices of disks that the kernel has.
fn mapped() -> String {
    sh("dmsetup ls | awk '/crm--/ { print $1 }' | sort | xargs")
}

/// Returns how many thin volumes the kernel has in the pool, known to LVM or not.
fn thin_devices() -> usize {
    let dump = "pool=my--group-my--pool; dmsetup message $pool-tpool 0 reserve_metadata_snap
        trap 'dmsetup message $pool-tpool 0 release_metadata_snap' EXIT
        thin_dump -m /dev/mapper/${pool}_tmeta";
    sh(dump).matches("<device ").count()
}

/// Interrupts `lvcreate` or `lvremove`, and then makes and removes the disk.
fn make_and_remove(pool: Box<dyn Pool>, verb: &str) {
    let (_disks, pool) = founded(pool);
    pool.make("crm-other", MIB, None).unwrap();
    let before = pool.space().unwrap();
    let make = || pool.make("crm-a", 4 * MIB, None);
    let remove = || pool.remove("crm-a");
    let used = || {
        make().unwrap();
        let disk = open("/dev/my-group/crm-a");
        assert!(holds(&disk, 0, 0) && holds(&disk, 3, 0));
        fill(&disk, 3, 1).unwrap();
    };
    let removed = || {
        remove().unwrap();
        assert_eq!(mapped(), "my--group-crm--other");
        assert!(!before.snapshots || thin_devices() == 1);
    };
    if verb == "lvcreate" {
        sweep(verb, make, || {
            used();
            removed();
        });
    } else {
        used();
        sweep(verb, remove, || {
            removed();
            used();
        });
        removed();
    }
    assert_eq!(pool.space().unwrap().free_bytes, before.free_bytes);
}

#[test]
#[ignore = "needs guest.sh"]
fn make() {
    make_and_remove(thin(), "lvcreate");
    make_and_remove(thick(), "lvcreate");
}

#[test]
#[ignore = "needs guest.sh"]
fn remove() {
    make_and_remove(thin(), "lvremove");
    make_and_remove(thick(), "lvremove");
}

#[test]
#[ignore = "needs guest.sh"]
fn snapshot() {
    let (_disks, pool) = founded(thin());
    pool.make("crm-a", 4 * MIB, None).unwrap();
    let disk = open("/dev/my-group/crm-a");
    fill(&disk, 0, 1).unwrap();
    let take = || pool.snapshot("crm-a", "crm-s");
    let removed = || {
        pool.remove("crm-s").unwrap();
        assert_eq!((suspended(), thin_devices()), (0, 1));
        fill(&disk, 0, 1).unwrap();
    };
    let points = points("lvcreate", take);
    removed();
    let holding = RefCell::new(Vec::new());
    interrupt("lvcreate", &points, take, || {
        holding.borrow_mut().push(suspended() > 0);
        removed();
    });
    // A caller that lives resumes the disk before it returns.
    let (point, _) = points.iter().zip(holding.take()).find(|(_, held)| *held).unwrap();
    traced("lvcreate", point, false, take).unwrap_err();
    assert_eq!(suspended(), 0);
    pool.snapshot("crm-a", "crm-next").unwrap();
}

#[test]
#[ignore = "needs guest.sh"]
fn grow() {
    for pool in [thin(), thick()] {
        let (_disks, pool) = founded(pool);
        pool.make("crm-a", 4 * MIB, None).unwrap();
        let disk = open("/dev/my-group/crm-a");
        fill(&disk, 0, 1).unwrap();
        let wanted = Cell::new(8 * MIB);
        let grow = || pool.grow("crm-a", wanted.get());
        sweep("lvextend", grow, || {
            grow().unwrap();
            assert_eq!((suspended(), size(&disk)), (0, wanted.get()));
            assert!(holds(&disk, 0, 1));
            wanted.set(wanted.get() + 4 * MIB);
        });
    }
}

#[test]
#[ignore = "needs guest.sh"]
fn found() {
    let _disks = spare_disks();
    let pool = thin();
    let found = || pool.found("/dev/vdc");
    let then = || {
        found().unwrap();
        assert_eq!(sh("lvs --noheadings -o lv_name my-group"), "my-pool");
        assert_eq!(field("my-pool", "lv_when_full"), "error");
        pool.make("crm-a", MIB, None).unwrap();
        sh("vgremove -fy my-group; pvremove /dev/vdc");
        assert_eq!(sh("dmsetup ls"), "No devices found");
    };
    // With a bad option for strace, these fail before they start.
    for verb in ["vgcreate", "lvchange", "vgchange"] {
        traced(verb, "--no-such-option 2>/run/trace", true, found).unwrap_err();
        then();
    }
    let points = points("lvcreate", found);
    then();
    // A thin pool takes many steps, and each round is slow.
    let some: Vec<String> = points.into_iter().step_by(7).collect();
    interrupt("lvcreate", &some, found, then);
}
