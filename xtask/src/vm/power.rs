//! The test of power cuts. Both nodes lose their power under load, again and again. After each boot
//! the cluster must bring its volumes back by itself, on the same disks, with every flushed write.
//!
//! A cut kills QEMU, so a machine loses its page cache. Its disks keep every write that reached
//! them.

use super::image::{Images, Kernel, Spare};
use super::machine::Reset;
use super::pair::{self, NODES};
use super::play::Play;
use super::records::{self, ROUND};
use crate::exec::{pause, say};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// The disks of the two volumes, and `/var`.
pub(super) const SPARES: [Spare; 3] = [
    Spare { size: "4M", speed: None, requests: None },
    Spare { size: "64M", speed: None, requests: None },
    Spare { size: "1G", speed: None, requests: None },
];
/// What a node keeps from one boot to the next.
const MOUNT: &str = "mount /dev/vdf /var && mkdir -p /var/log /var/etc /etc/crm \
    && mount --bind /var/etc /etc/crm && stty -F /dev/ttyS1 raw";
/// Time limit for the load to go on.
const LIMIT: Duration = Duration::from_secs(150);

/// A volume under load.
struct Volume {
    name: &'static str,
    disk: &'static str,
    /// Where its metadata must be.
    metadata: &'static str,
    /// The identity of its disk on each node.
    disk_ids: Vec<String>,
    /// The last transaction that is known to be flushed.
    flushed: u64,
    /// The last transaction that both replicas must have: it was flushed before they were in sync.
    on_both: u64,
}

/// Runs the whole test.
pub(super) fn run(play: &mut Play, images: &Images, cuts: u32) -> Result<(), String> {
    let volume = |name, disk, metadata| Volume {
        name,
        disk,
        metadata,
        disk_ids: Vec::new(),
        flushed: 0,
        on_both: 0,
    };
    let mut volumes = [volume("full", "/dev/vdd", "Files"), volume("roomy", "/dev/vde", "Disk")];
    let result = prepare(play, &mut volumes)
        .and_then(|()| (1..=cuts).try_for_each(|cut| round(play, images, &mut volumes, cut)))
        .and_then(|()| finish(play, &mut volumes));
    match result {
        Ok(()) => play.find("power cuts", format!("{cuts}; no loss, no refused disk, no help")),
        Err(_) => play.postmortem(),
    }
    result
}

fn prepare(play: &mut Play, volumes: &mut [Volume]) -> Result<(), String> {
    play.scene("a volume that fills its disk, and one with room for its metadata");
    play.everywhere(&format!("mkfs.ext4 -q -E lazy_itable_init=0 /dev/vdf && {MOUNT}"))?;
    play.everywhere(pair::INSTALL)?;
    pair::form(play)?;
    let mut configuration = "rsc_defaults resource-stickiness=200\\n".to_owned();
    for volume in volumes.iter_mut() {
        let name = volume.name;
        pair::create(play, name, &records::SIZE.to_string(), volume.disk)?;
        volume.disk_ids = pair::disk_ids(&pair::status(play, name)?)?;
        configuration += &format!(
            "primitive p_{name} ocf:linbit:drbd params drbd_resource={name}\\n\
             ms ms_{name} p_{name} meta master-max=1 clone-max=2 notify=true\\n"
        );
    }
    play.tell("alpha", &format!("printf '{configuration}commit\\n' | crm configure"))?;
    start_load(play, volumes)
}

/// Starts the load on both nodes. It runs where the cluster promotes a volume.
fn start_load(play: &mut Play, volumes: &[Volume]) -> Result<(), String> {
    let load = |Volume { name, flushed, .. }: &Volume| {
        format!("(setsid /opt/crm/xtask vm-records {name} {flushed} </dev/null >/dev/ttyS1 2>&1 &)")
    };
    play.everywhere(&volumes.iter().map(load).collect::<Vec<_>>().join("; ")).map(drop)
}

/// Takes note of what the load has reported.
fn tally(play: &mut Play, volumes: &mut [Volume]) -> Result<(), String> {
    play.hear_all();
    for line in play.heard.drain(..) {
        if line.text.contains("FAILED") {
            return Err(format!("{}: {}", line.who, line.text));
        }
        // A cut may leave only the start of a line. Its number is then too low, which does no harm.
        let Some((name, Ok(number))) = line.text.split_once(' ').map(|(a, b)| (a, b.parse()))
        else {
            continue;
        };
        for volume in volumes.iter_mut().filter(|volume| volume.name == name) {
            volume.flushed = volume.flushed.max(number);
        }
    }
    Ok(())
}

/// Waits until each volume has got `more` transactions flushed.
fn progress(play: &mut Play, volumes: &mut [Volume], more: u64) -> Result<(), String> {
    let goals: Vec<u64> = volumes.iter().map(|volume| volume.flushed + more).collect();
    let until = std::time::Instant::now() + LIMIT;
    while let Some((late, _)) = volumes.iter().zip(&goals).find(|(v, goal)| v.flushed < **goal) {
        let left = until.saturating_duration_since(std::time::Instant::now());
        play.hears(&format!("that the load on {} goes on", late.name), left, |_| true)?;
        tally(play, volumes)?;
    }
    Ok(())
}

/// Waits until all replicas are in sync, and checks that no disk was taken for a new one.
fn recovered(play: &mut Play, volumes: &mut [Volume]) -> Result<(), String> {
    for volume in volumes {
        let now = pair::disk_ids(&pair::in_sync(play, volume.name)?)?;
        if now != volume.disk_ids {
            let (name, before) = (volume.name, &volume.disk_ids);
            return Err(format!("{name}: a disk was not recognised: {before:?} became {now:?}"));
        }
        volume.on_both = volume.flushed;
    }
    Ok(())
}

/// Returns a random number below `limit`.
fn below(limit: u64) -> u64 {
    RandomState::new().hash_one(limit) % limit
}

/// Lets the load run, cuts the power, and boots again.
fn round(play: &mut Play, images: &Images, volumes: &mut [Volume], cut: u32) -> Result<(), String> {
    progress(play, volumes, 1)?;
    // Every fifth cut comes as soon as the load runs again, when a resync may not have ended.
    if !cut.is_multiple_of(5) {
        recovered(play, volumes)?;
        progress(play, volumes, ROUND / 2 + below(2 * ROUND))?;
    }
    pause(Duration::from_millis(below(100)));
    let [mut first, mut second] = NODES;
    if below(2) == 0 {
        (first, second) = (second, first);
    }
    // Two power supplies do not last equally long.
    let gap = below(2) * below(500);
    play.cut(first);
    pause(Duration::from_millis(gap));
    play.cut(second);
    for (index, Volume { on_both, .. }) in volumes.iter().enumerate() {
        NODES.iter().try_for_each(|node| records::check(&images.spare(node, index), *on_both))?;
    }
    play.scene(&format!("cut {cut}: {first}, and {second} {gap} ms later"));
    play.power_on(images, Reset::Ends, Kernel::WithUblk)?;
    tally(play, volumes)?;
    let flushed: Vec<_> = volumes.iter().map(|v| format!("{} {}", v.name, v.flushed)).collect();
    say(&format!("flushed: {}", flushed.join(", ")));
    play.everywhere(&format!("{MOUNT} && {} && {{ {}; }}", pair::INSTALL, pair::START))?;
    start_load(play, volumes)
}

/// Checks the recovery from the last cut, and has the replicas compared.
fn finish(play: &mut Play, volumes: &mut [Volume]) -> Result<(), String> {
    progress(play, volumes, 1)?;
    recovered(play, volumes)?;
    for Volume { name, metadata, flushed, .. } in volumes {
        let primary = format!("test -e /dev/crm/by-name/{name}");
        play.everywhere(&format!("! {primary} || crm volume verify {name} --wait"))?;
        let all = pair::status(play, name)?;
        let equal = r#""wrong_blocks":{},"lost_blocks":0,"problem":null"#;
        if !all.iter().any(|status| status.0.contains(equal)) {
            return Err(format!("{name}: the replicas were not equal: {all:?}"));
        }
        if all.iter().any(|status| status.own("metadata") != Some(metadata)) {
            return Err(format!("{name}: the place of the metadata is not `{metadata}`: {all:?}"));
        }
        play.find(name, format!("{flushed} transactions flushed; metadata: {metadata}"));
    }
    Ok(())
}
