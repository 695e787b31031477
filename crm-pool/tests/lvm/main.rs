//! Pools on LVM, with the real tools and a real kernel. `guest.sh` runs these tests in a virtual
//! machine, one at a time.
#![expect(clippy::unwrap_used, clippy::unwrap_in_result, reason = "tests fail by panicking")]
#![expect(clippy::print_stdout, reason = "the console shows how far a slow test is")]

#[path = "../contract/mod.rs"]
mod contract;
mod disks;
mod groups;
mod kills;

use contract::{Cleanup, sh};
use crm_pool::Pool;

/// The group of the tests. The device mapper writes a `-` in a name twice.
const DIR: &str = "/dev/my-group";

/// Returns what makes the spare disks blank again.
fn spare_disks() -> Cleanup {
    let inside = std::env::var_os("CRM_POOL_GUEST").is_some();
    assert!(inside, "this test erases disks: run it with crm-pool/tests/guest.sh");
    let steps = [
        "rm -rf /usr/local/sbin/lvm /etc/lvm/devices",
        ": >/etc/lvm/lvmlocal.conf",
        "if mountpoint -q /mnt; then umount /mnt; fi",
        "udevadm settle",
        "dmsetup remove_all --force",
        "losetup --detach-all",
        "for disk in /dev/vd[c-f]; do blkdiscard -f $disk; blockdev --rereadpt $disk; done",
        "udevadm settle",
        "rm -rf /dev/my-group /run/lvm/hints",
    ];
    Cleanup(steps.join("; "))
}

fn thick() -> Box<dyn Pool> {
    crm_pool::lvm("my-group")
}

fn thin() -> Box<dyn Pool> {
    crm_pool::lvm_thin("my-group", "my-pool")
}

/// Makes a pool on the first spare disk.
fn founded(pool: Box<dyn Pool>) -> (Cleanup, Box<dyn Pool>) {
    let disks = spare_disks();
    pool.found("/dev/vdc").unwrap();
    (disks, pool)
}

/// Returns a field of a logical volume.
fn field(name: &str, field: &str) -> String {
    sh(&format!("/sbin/lvm lvs --noheadings -o {field} my-group/{name}"))
}
