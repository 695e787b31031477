//! The test of real disks. Volumes lie on the kernel's dm-delay, `scsi_debug`, dm-thin and
//! dm-flakey. The device is a ublk device on alpha, and an NBD device on delta.

use super::image::Spare;
use super::pair::{self, NODES};
use super::play::Play;
use crate::exec::say;

/// `/dev/vdd` and `/dev/vde` are slow, `/dev/vdf` is fast.
pub(super) const SPARES: [Spare; 3] = [
    Spare { size: "4G", speed: Some(50_000_000), requests: None },
    Spare { size: "4G", speed: Some(50_000_000), requests: None },
    Spare { size: "4G", speed: None, requests: None },
];
const MIB: u64 = 1 << 20;
/// A volume may take this many times as long as its bare disk.
const SLOWER: f64 = 2.0;

/// A part of the test, and its name on the command line.
pub(super) type Scene = (&'static str, fn(&mut Play) -> Result<(), String>);
const SCENES: [Scene; 7] = [
    ("slow", slow),
    ("thin", thin),
    ("stall", stall),
    ("flakey", flakey),
    ("grow", grow),
    ("lvm", lvm),
    ("memory", memory),
];

/// Returns the scenes with these names, or all.
pub(super) fn select(words: &[String]) -> Result<Vec<Scene>, String> {
    let find = |word: &String| {
        let names = SCENES.map(|(name, _)| name).join(", ");
        let scene = SCENES.into_iter().find(|(name, _)| name == word);
        scene.ok_or_else(|| format!("vm-disks: there is no scene `{word}`: {names}"))
    };
    if words.is_empty() { Ok(SCENES.to_vec()) } else { words.iter().map(find).collect() }
}

/// Runs the scenes. Each has its own disks, so the others still run when one has failed.
pub(super) fn run(play: &mut Play, scenes: &[Scene]) -> Result<(), String> {
    play.everywhere(pair::INSTALL)?;
    play.everywhere("modprobe -a dm-delay dm-flakey dm-thin-pool sd_mod")?;
    play.quiet("delta", "export CRM_BLOCK_FRONT=nbd")?;
    udev(play)?;
    pair::form(play)?;
    let mut failed = Vec::new();
    for (name, scene) in scenes {
        play.scene(name);
        if let Err(why) = scene(play) {
            say(&format!("FAILED {name}: {why}"));
            play.postmortem();
            failed.push(format!("FAILED {name}: {why}"));
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n")) }
}

/// Starts udev with the rules of Debian and those that the package ships.
fn udev(play: &mut Play) -> Result<(), String> {
    let steps = [
        "ln -sf /opt/crm/crm /usr/bin/crm",
        "find /opt/crm/packaging -name '*.rules' -exec cp {} /lib/udev/rules.d ';'",
        // Debian 13 also looks into ublk devices.
        "sed -i 's/|nbd\\*/&|ublkb*/' /lib/udev/rules.d/60-persistent-storage.rules",
        "grep -q ublkb /lib/udev/rules.d/60-persistent-storage.rules",
        // LVM's rule has systemd run the activation, and these machines boot without systemd.
        "printf '#!/bin/sh\\nwhile [ ! -x \"$1\" ]; do shift; done; \
         setsid \"$@\" >/dev/null 2>&1 &\\n' >/usr/bin/systemd-run",
        "chmod +x /usr/bin/systemd-run",
        "/lib/systemd/systemd-udevd --daemon",
    ];
    play.everywhere(&steps.join(" && ")).map(drop)
}

/// Creates `/dev/mapper/NAME` on both nodes.
fn map(play: &mut Play, name: &str, mebibytes: u64, target: &str) -> Result<String, String> {
    play.everywhere(&format!("dmsetup create {name} --table '0 {} {target}'", mebibytes << 11))?;
    Ok(format!("/dev/mapper/{name}"))
}

/// Returns the place on the fast disk that starts at this MiB.
fn fast(mebibyte: u64) -> String {
    format!("/dev/vdf {}", mebibyte << 11)
}

/// Promotes a volume on a node and returns its device.
fn promote(play: &mut Play, node: &str, volume: &str) -> Result<String, String> {
    play.tell(node, &format!("crm volume promote {volume}"))?;
    Ok(format!("/dev/crm/by-name/{volume}"))
}

/// Removes a volume that is primary on a node, and waits until its disks are free.
fn delete(play: &mut Play, node: &str, volume: &str) -> Result<(), String> {
    play.tell(node, &format!("crm volume demote {volume}"))?;
    // The cluster refuses until it has heard of the demotion.
    play.until(
        node,
        &format!("! crm volume list | grep -qw {volume} || crm volume delete {volume}"),
    )?;
    let all = r#"echo '{"Status":{}}' | nc -U -N /run/crm/blockd.sock"#;
    let gone = format!(r#"{all} | grep -qv '"name":"{volume}"'"#);
    NODES.iter().try_for_each(|node| play.until(node, &gone))
}

fn number(text: &str) -> Result<u32, String> {
    let last = text.lines().last().unwrap_or_default();
    last.trim().parse().map_err(|e| format!("no number ({e}): {text}"))
}

/// Runs a command on alpha and returns the seconds that it took.
fn timed(play: &mut Play, line: &str) -> Result<f64, String> {
    let now = "$(date +%s%3N)";
    let said = play.tell("alpha", &format!("t={now}; {line} && echo $(({now} - t))"))?;
    Ok(f64::from(number(&said)?) / 1000.0)
}

/// Whether a disk has the discard command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Discard {
    Works,
    Missing,
}

/// Makes a file system, and trims it after a file was written and deleted. Returns the seconds of
/// `mkfs.ext4` and of `fstrim`.
fn mkfs_and_trim(play: &mut Play, device: &str, discard: Discard) -> Result<[f64; 2], String> {
    let mkfs = timed(play, &format!("mkfs.ext4 -q -F {device}"))?;
    let file = "dd if=/tmp/data of=/mnt/file bs=1M conv=fsync status=none && rm /mnt/file";
    play.tell("alpha", &format!("mount -o noinit_itable {device} /mnt && {file} && sync -f /mnt"))?;
    let trim = match discard {
        Discard::Works => timed(play, "fstrim /mnt"),
        Discard::Missing => timed(play, "fstrim --quiet-unsupported /mnt"),
    };
    play.tell("alpha", "umount /mnt")?;
    Ok([mkfs, trim?])
}

/// Gives alpha 32 MiB of random data in `/tmp/data`.
fn data(play: &mut Play) -> Result<(), String> {
    let one = "head -c 1M /dev/urandom >/tmp/one";
    let all = "for i in $(seq 32); do cat /tmp/one; done >/tmp/data";
    play.quiet("alpha", &format!("test -e /tmp/data || {{ {one} && {all}; }}")).map(drop)
}

/// `mkfs.ext4` and `fstrim` on disks of 50 MB/s that cannot write zeroes by themselves.
fn slow(play: &mut Play) -> Result<(), String> {
    data(play)?;
    // The emulator translates code when it first runs. That must not count for the first disk.
    mkfs_and_trim(play, "/dev/vdb", Discard::Missing)?;
    play.everywhere("echo 0 >/sys/block/vde/queue/discard_max_bytes")?;
    let with = map(play, "ssd", 2100, "delay /dev/vdd 0 4")?;
    let without = map(play, "hdd", 2100, "delay /dev/vde 0 4")?;
    // One request of at most 512 KiB at a time, and 10 ms for each.
    play.everywhere(
        "modprobe scsi_debug dev_size_mb=260 lbpu=1 lbprz=0 max_queue=1 ndelay=10000000 \
         && udevadm settle && echo 512 >/sys/block/sda/queue/max_sectors_kb \
         && echo 0 >$(echo /sys/class/scsi_disk/*)/max_write_same_blocks",
    )?;
    let mut late = Vec::new();
    for (title, disk, mebibytes, discard) in [
        ("dm-delay", with.as_str(), 2048, Discard::Works),
        ("dm-delay, no discard", without.as_str(), 2048, Discard::Missing),
        ("scsi_debug", "/dev/sda", 256, Discard::Works),
    ] {
        let queue = format!("/sys/block/$(basename $(realpath {disk}))/queue");
        play.everywhere(&format!("grep -x 0 {queue}/write_zeroes_max_bytes"))?;
        let volume = on_slow_disk(play, disk, mebibytes, discard)?;
        let bare = mkfs_and_trim(play, disk, discard)?;
        // A disk without discard has no time for `fstrim` to compare with.
        let steps: &[&str] =
            if discard == Discard::Works { &["mkfs", "fstrim"] } else { &["mkfs"] };
        for ((step, volume), bare) in steps.iter().zip(volume).zip(bare) {
            let times =
                format!("{step} {volume:.2} s, bare {bare:.2} s: {:.1} times", volume / bare);
            if volume > SLOWER * bare {
                late.push(format!("{title}: {times}"));
            }
            play.find(title, times);
        }
    }
    play.everywhere("udevadm settle; modprobe -r scsi_debug")?;
    if late.is_empty() { Ok(()) } else { Err(format!("too slow: {}", late.join("; "))) }
}

/// Returns the times of [`mkfs_and_trim`] for a volume on this disk. No replica may fail.
fn on_slow_disk(
    play: &mut Play,
    disk: &str,
    mebibytes: u64,
    discard: Discard,
) -> Result<[f64; 2], String> {
    let replicas = NODES.map(|node| format!("--replica {node}:{disk}")).join(" ");
    play.tell("alpha", &format!("crm volume create slow {mebibytes}M {replicas} --assume-clean"))?;
    pair::in_sync(play, "slow")?;
    let device = promote(play, "alpha", "slow")?;
    let history = |play: &mut Play| -> Result<Vec<_>, String> {
        let all = pair::status(play, "slow")?;
        let of = |status: &crate::blockd::Status| {
            (status.in_sync(), status.own("epoch").map(str::to_owned))
        };
        Ok(all.iter().map(of).collect())
    };
    let before = history(play)?;
    let times = mkfs_and_trim(play, &device, discard)?;
    // The epoch also shows a replica that was left behind and has come back.
    let after = history(play)?;
    if after != before {
        return Err(format!(
            "{disk}: a replica failed: (in sync, epoch) {before:?}, now {after:?}"
        ));
    }
    delete(play, "alpha", "slow")?;
    Ok(times)
}

/// Returns the MiB that a thin device takes from its pool, on the node where that is more.
fn taken(play: &mut Play, name: &str) -> Result<u32, String> {
    let sectors = play.everywhere(&format!("dmsetup status {name} | cut -d' ' -f4"))?;
    sectors.iter().try_fold(0, |most, text| Ok(most.max(number(text)?.div_ceil(2048))))
}

/// A thin pool stays thin after the first sync, and after `mkfs.ext4` and `fstrim`.
fn thin(play: &mut Play) -> Result<(), String> {
    /// What a volume of 512 MiB may take more than its data, in MiB.
    const METADATA: u32 = 8;
    data(play)?;
    let (meta, store) = (fast(0), fast(16));
    let meta = map(play, "pool-meta", 16, &format!("linear {meta}"))?;
    let store = map(play, "pool-data", 1024, &format!("linear {store}"))?;
    let pool = map(play, "pool", 1024, &format!("thin-pool {meta} {store} 128 0"))?;
    play.everywhere("for n in 0 1; do dmsetup message pool 0 \"create_thin $n\"; done")?;
    let bare = map(play, "bare", 512, &format!("thin {pool} 0"))?;
    let disk = map(play, "thin", 520, &format!("thin {pool} 1"))?;
    play.tell(
        "alpha",
        &format!("dd if=/tmp/data of={disk} bs=1M seek=100 oflag=direct status=none"),
    )?;
    pair::create(play, "thin", "512M", &disk)?;
    same_data(play, &disk, 100, 32)?;
    let synced = taken(play, "thin")?;
    play.find("dm-thin", format!("{synced} of 512 MiB after the first sync of 32 MiB"));
    let device = promote(play, "alpha", "thin")?;
    mkfs_and_trim(play, &device, Discard::Works)?;
    mkfs_and_trim(play, &bare, Discard::Works)?;
    let (trimmed, least) = (taken(play, "thin")?, taken(play, "bare")?);
    play.find("dm-thin", format!("{trimmed} MiB after mkfs and fstrim, bare {least} MiB"));
    delete(play, "alpha", "thin")?;
    if synced > 32 + METADATA || trimmed > least + METADATA {
        return Err(format!(
            "the pool filled: {synced} MiB after the sync, {trimmed} after fstrim"
        ));
    }
    Ok(())
}

/// Checks that the disk of each node has the start of `/tmp/data` at this place. Both are in MiB.
fn same_data(play: &mut Play, disk: &str, at: u64, length: u64) -> Result<(), String> {
    let wanted = play.quiet("alpha", &format!("head -c {length}M /tmp/data | cksum"))?;
    let read = format!("dd if={disk} bs=1M skip={at} count={length} iflag=direct status=none");
    let found = play.everywhere(&format!("{read} | cksum"))?;
    if found.iter().all(|sum| *sum == wanted) {
        return Ok(());
    }
    Err(format!("{disk} at {at} MiB: the sums are {found:?}, not {wanted}"))
}

/// A disk that answers nothing for longer than the limit of 10 s.
fn stall(play: &mut Play) -> Result<(), String> {
    let disk = map(play, "stall", 72, &format!("linear {}", fast(1100)))?;
    let begin = "dmsetup suspend --nolockfs --noudevsync stall";
    outage(play, &Outage { name: "stall", disk, begin, end: "dmsetup resume stall" })
}

/// A disk that fails every request for a while.
fn flakey(play: &mut Play) -> Result<(), String> {
    let (works, fails) =
        (format!("flakey {} 1 0", fast(1200)), format!("flakey {} 0 1", fast(1200)));
    let disk = map(play, "flakey", 72, &works)?;
    let change = |target: &str| {
        let table = format!("dmsetup load flakey --table '0 {} {target}'", 72 << 11);
        format!("{table} && dmsetup resume --nolockfs flakey")
    };
    outage(play, &Outage { name: "flakey", disk, begin: &change(&fails), end: &change(&works) })
}

/// A fault of a disk that passes.
struct Outage<'a> {
    name: &'static str,
    disk: String,
    /// The command that starts the fault.
    begin: &'a str,
    /// The command that ends it.
    end: &'a str,
}

/// The disk of the secondary, then that of the primary, is away while 1 MiB is written. It must
/// return by itself, and get little more than that MiB.
fn outage(play: &mut Play, outage: &Outage<'_>) -> Result<(), String> {
    let Outage { name, disk, begin, end } = outage;
    data(play)?;
    // A full sync must have much to copy, even if it skips zeroes.
    play.tell("alpha", &format!("dd if=/tmp/data of={disk} bs=1M oflag=direct status=none"))?;
    pair::create(play, name, "64M", disk)?;
    // A primary takes its disk back only after a demotion, which the cluster does for a resource.
    let resource = format!(
        "primitive p_{name} ocf:linbit:drbd params drbd_resource={name} \
         op monitor interval=5s role=Master op monitor interval=6s role=Slave\\n\
         ms ms_{name} p_{name} meta master-max=1 clone-max=2 notify=true\\n\
         location l_{name} ms_{name} role=Master 50: alpha\\ncommit\\n"
    );
    play.tell("alpha", &format!("printf '{resource}' | crm configure"))?;
    let device = format!("/dev/crm/by-name/{name}");
    play.until("alpha", &format!("test -e {device}"))?;
    let ids = pair::disk_ids(&pair::status(play, name)?)?;
    for (index, role, at) in [(1, "secondary", 40), (0, "primary", 48)] {
        let node = NODES[index];
        play.tell(node, begin)?;
        let write = format!("dd if=/tmp/one of={device} bs=1M seek={at} oflag=direct conv=fsync");
        let waited = timed(play, &format!("{write} status=none"));
        let during = pair::status(play, name);
        play.tell(node, end)?;
        let waited = waited?;
        if during?.iter().all(crate::blockd::Status::in_sync) {
            return Err(format!("the fault of the {role}'s disk was not noticed"));
        }
        let after = pair::in_sync(play, name)?;
        let copied = after[index].bytes("resynced_bytes")?;
        let found = format!("{role}: a write took {waited:.1} s, {} KiB were copied", copied >> 10);
        play.find(name, found);
        same_data(play, disk, 0, 32)?;
        same_data(play, disk, at, 1)?;
        if copied > 16 * MIB || pair::disk_ids(&after)? != ids {
            return Err(format!("the {role} did not return through its bitmap: {after:?}"));
        }
    }
    play.tell("alpha", &format!("crm resource stop ms_{name} --wait")).map(drop)
}

/// A mounted ext4 grows with its volume and its disks, and the metadata moves to their new end.
fn grow(play: &mut Play) -> Result<(), String> {
    data(play)?;
    let place = format!("linear {}", fast(1700));
    let disk = map(play, "grow", 48, &place)?;
    pair::create(play, "grow", "max", &disk)?;
    // A ublk device would keep its size.
    let device = promote(play, "delta", "grow")?;
    play.tell("delta", &format!("mkfs.ext4 -q {device} && mount {device} /mnt"))?;
    let table = format!("dmsetup load grow --table '0 {} {place}'", 128 << 11);
    play.everywhere(&format!("{table} && dmsetup resume --nolockfs grow"))?;
    play.tell("delta", "crm volume resize grow max --grow-filesystem --wait")?;
    let fill = "head -c 80M /dev/zero | tr '\\0' x >/mnt/file && sync /mnt/file";
    let written = play.tell("delta", &format!("{fill} && cksum </mnt/file && umount /mnt"))?;
    play.tell("delta", "crm volume demote grow")?;
    play.until("alpha", "crm volume promote grow")?;
    let check = format!("e2fsck -fn {device} >/dev/null 2>&1 && mount -r {device} /mnt");
    let read = play.tell("alpha", &format!("{check} && cksum </mnt/file && umount /mnt"))?;
    if read != written {
        return Err(format!("delta wrote a file with the sum {written}, and alpha reads {read}"));
    }
    play.find("grow", "a mounted ext4 grew from 48 to 128 MiB, and the other node has its data");
    delete(play, "alpha", "grow")
}

/// Shows every block device to udev as at a boot. Returns the nodes that have activated the guest's
/// logical volume, and deactivates it.
fn activated(play: &mut Play) -> Result<Vec<&'static str>, String> {
    let said = play.everywhere(
        "rm -rf /run/lvm/*_online /run/lvm/pvs_lookup; udevadm trigger -c add -s block \
         && udevadm settle && while pgrep -x lvm >/dev/null; do sleep 0.2; done; dmsetup ls",
    )?;
    let active = NODES.into_iter().zip(said).filter(|(_, list)| list.contains("guest-root"));
    let nodes: Vec<_> = active.map(|(node, _)| node).collect();
    nodes
        .iter()
        .try_for_each(|node| play.tell(node, "dmsetup remove --retry guest-root").map(drop))?;
    Ok(nodes)
}

/// Puts a guest's volume group on a device of alpha, without activating it.
fn guest(play: &mut Play, device: &str) -> Result<(), String> {
    let only = format!("--devices $(realpath {device})");
    let group = format!("vgcreate -q {only} guest $(realpath {device})");
    play.tell("alpha", &format!("{group} && lvcreate -q {only} -an -Zn -L 8M -n root guest"))
        .map(drop)
}

/// The nodes activate a guest's LVM neither from the backing disk nor from the volume's device.
fn lvm(play: &mut Play) -> Result<(), String> {
    // An earlier scene has left a file system there, and LVM would ask before it wipes that.
    play.tell("alpha", "wipefs -aq /dev/vdb")?;
    guest(play, "/dev/vdb")?;
    if activated(play)? != ["alpha"] {
        return Err("udev does not even activate LVM on a plain disk".to_owned());
    }
    play.tell("alpha", "wipefs -aq /dev/vdb")?;
    // LVM refuses a group that it sees twice. So this volume is in a file, which it does not see.
    pair::create(play, "inner", "32M", "/root/inner.img")?;
    let device = promote(play, "alpha", "inner")?;
    guest(play, &device)?;
    let ublk = activated(play)?;
    play.tell("alpha", &format!("dd if={device} of=/tmp/guest bs=1M count=1 status=none"))?;
    play.tell("alpha", "crm volume demote inner")?;
    promote(play, "delta", "inner")?;
    let nbd = activated(play)?;
    delete(play, "delta", "inner")?;

    pair::create(play, "outer", "32M", "/dev/vdb")?;
    let device = promote(play, "alpha", "outer")?;
    play.tell("alpha", &format!("dd if=/tmp/guest of={device} bs=1M conv=fsync status=none"))?;
    let in_use = activated(play)?;
    play.tell("alpha", "crm volume demote outer")?;
    // At a boot udev sees the disk before the daemons run, and knows nothing from before.
    play.everywhere(
        "kill $(pgrep -of '^crm daemon') $(pgrep -of '^crm blockd'); \
         while pgrep -f '^crm (daemon|blockd)' >/dev/null; do sleep 0.2; done; \
         rm -rf /run/crm /run/udev/data/b$(cat /sys/block/vdb/dev)",
    )?;
    let disk = [in_use, activated(play)?].concat();
    play.everywhere(pair::START)?;
    pair::online(play)?;
    if [&ublk, &nbd, &disk].iter().any(|nodes| !nodes.is_empty()) {
        return Err(format!(
            "activated from ublk on {ublk:?}, NBD on {nbd:?}, the disk on {disk:?}"
        ));
    }
    pair::in_sync(play, "outer")?;
    play.find("a guest's LVM", "not activated from ublk, from NBD or from the backing disk");
    Ok(())
}

/// Writes through the page cache go on while both nodes have almost no free memory. Only the
/// volume can then make dirty pages clean.
fn memory(play: &mut Play) -> Result<(), String> {
    data(play)?;
    let disk = map(play, "memory", 330, &format!("linear {}", fast(1300)))?;
    pair::create(play, "memory", "320M", &disk)?;
    let device = promote(play, "alpha", "memory")?;
    play.tell("alpha", &format!("mkfs.ext4 -q {device} && mount {device} /mnt"))?;
    let spare = "$(awk '/MemAvailable/ { print $2 - 32768 }' /proc/meminfo)K";
    let hog = "mkdir -p /hog && mount -t tmpfs -o size=100% hog /hog";
    play.everywhere(&format!("{hog} && fallocate -l {spare} /hog/all"))?;
    let eight = "for i in $(seq 8); do cat /tmp/data; done";
    let seconds = timed(play, &format!("{eight} >/mnt/file && sync /mnt/file"));
    play.everywhere("umount /hog")?;
    let seconds = seconds?;
    play.tell("alpha", &format!("{eight} | cmp - /mnt/file && umount /mnt"))?;
    play.everywhere("! dmesg | grep -i 'out of memory'")?;
    pair::in_sync(play, "memory")?;
    play.find("memory", format!("256 MiB written in {seconds:.0} s with 32 MiB available"));
    delete(play, "alpha", "memory")
}
