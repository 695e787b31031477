//! The test of writes in flight. fio keeps 32 verified writes in flight to a replicated volume
//! while the peer answers late, does not answer, and is killed. Then the primary loses power during
//! such writes, and the peer must have every acknowledged one.

use super::Front;
use super::image::Images;
use super::play::Play;
use crate::exec::{command, read};
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// The primary, then its peer.
pub(super) const MACHINES: [(&str, &str); 2] =
    [("alpha", "192.168.7.123"), ("delta", "192.168.7.140")];
/// Size of the volume in MiB. fio writes each block once, which takes half a minute with a slow
/// peer.
const MEBIBYTES: u64 = 8;
const BLOCK: u64 = 4096;
const SOCKET: &str = "/run/crm/blockd.sock";
const DAEMON: &str = "(setsid crm blockd </dev/null >>/var/log/blockd.log 2>&1 &)";
const FIO: &str = "fio --name=writes --filename=/dev/drbd0 --direct=1 --ioengine=libaio --iodepth=32 \
    --rw=randwrite --bs=4k --verify=crc32c --verify_fatal=1 --verify_state_save=0";
/// How long the peer does not answer: longer than the three seconds after which the kernel's NBD
/// client repeats a request.
const SILENCE_S: u32 = 8;
/// The primary loses power when the write with this number is acknowledged.
const LAST: u64 = 300;
const LIMIT: Duration = Duration::from_secs(180);

/// Runs the whole test.
pub(super) fn run(play: &mut Play, front: Front, images: &Images) -> Result<(), String> {
    prepare(play, front)?;
    small_sectors(play)?;
    write(play)?;
    compare(play, images)?;
    cut(play, images)
}

fn prepare(play: &mut Play, front: Front) -> Result<(), String> {
    play.scene("a volume with two replicas");
    let replicas = MACHINES.map(|(name, address)| format!("{name}:{address}:/dev/vdb")).join(" ");
    for (name, _) in MACHINES {
        play.install(name)?;
        play.quiet(
            name,
            "mkdir -p /var/lib/crm && printf 'ab%.0s' $(seq 32) >/var/lib/crm/data.key",
        )?;
        play.tell(name, DAEMON)?;
        play.until(name, &format!("test -S {SOCKET}"))?;
        play.tell(name, &format!("vdef r0 {name} {MEBIBYTES} /dev/drbd0 7700 {replicas}"))?;
    }
    let kernel = play.tell("alpha", "uname -r")?;
    play.find("kernel", kernel);
    in_sync(play, "r0")?;
    play.tell(
        "alpha",
        &format!("bctl {SOCKET} '{{\"Promote\":{{\"volume\":\"r0\",\"lost\":[]}}}}'"),
    )?;
    let status = play.tell("alpha", "vst")?;
    if !status.contains(&format!(" {} ", front.name())) {
        return Err(format!("the volume is not shown by {}: {status}", front.name()));
    }
    Ok(())
}

/// A volume from DRBD has sectors of 512 bytes, so several writes to one block are in flight.
fn small_sectors(play: &mut Play) -> Result<(), String> {
    play.scene("a second volume with sectors of 512 bytes");
    let ask = |verb: &str, fields: &str| format!(r#"bctl {SOCKET} '{{"{verb}":{{{fields}}}}}'"#);
    let replicas = MACHINES.map(|(node, address)| {
        format!(r#"{{"node":"{node}","address":"{address}:7701","disk":"/root/small"}}"#)
    });
    let spec = [
        r#""name":"small","size_bytes":1048576,"device":"/dev/drbd1","day0":1"#,
        r#""assume_clean":true,"small_sectors":true"#,
        &format!(r#""replicas":[{}]"#, replicas.join(",")),
    ]
    .join(",");
    for (me, _) in MACHINES {
        play.tell(me, "truncate -s 1M /root/small")?;
        play.tell(me, &ask("Define", &format!(r#""me":"{me}",{spec}"#)))?;
        play.tell(me, &ask("Up", r#""volume":"small""#))?;
    }
    in_sync(play, "small")?;
    play.tell("alpha", &ask("Promote", r#""volume":"small","lost":[]"#))?;
    play.tell("alpha", "blockdev --getss /dev/drbd1 | grep -x 512")?;
    let fio = FIO.replace("drbd0", "drbd1").replace("4k", "512");
    play.tell("alpha", &format!("{fio} </dev/null >/tmp/small.log"))?;
    let sum = play.tell("alpha", "sha256sum </dev/drbd1")?;
    for (name, _) in MACHINES {
        if play.tell(name, "head -c 1M /root/small | sha256sum")? != sum {
            return Err(format!("the replica on {name} differs from the device"));
        }
    }
    play.find("sectors of 512 bytes", "fio verifies them; both replicas equal the device");
    Ok(())
}

fn in_sync(play: &mut Play, volume: &str) -> Result<(), String> {
    play.until("alpha", &format!("vst | grep -q \"^{volume} .*'UpToDate', 0)\""))
}

/// Delays the peer's answers.
fn delay(play: &mut Play, milliseconds: u32) -> Result<(), String> {
    let device = "$(ls /sys/class/net | grep -v lo)";
    let line = format!("tc qdisc replace dev {device} root netem delay {milliseconds}ms");
    play.tell("delta", &line).map(drop)
}

fn write(play: &mut Play) -> Result<(), String> {
    play.scene("32 writes in flight, the peer is late, silent, and killed");
    delay(play, 300)?;
    play.tell("alpha", &format!("({FIO} </dev/null >/tmp/fio.log 2>&1; echo $? >/tmp/fio.end) &"))?;
    play.tell("delta", "sleep 5; kill -STOP $(pgrep -f '^crm blockd')")?;
    play.tell("delta", &format!("sleep {SILENCE_S}; kill -CONT $(pgrep -f '^crm blockd')"))?;
    play.tell("delta", "sleep 5; kill -9 $(pgrep -f '^crm blockd')")?;
    play.tell("alpha", "test ! -e /tmp/fio.end")?;
    play.tell("delta", DAEMON)?;
    play.tell("alpha", "while [ ! -e /tmp/fio.end ]; do sleep 0.5; done")?;
    let said = play.tell("alpha", "cat /tmp/fio.log; exit=$(cat /tmp/fio.end); (exit $exit)")?;
    play.tell("alpha", "dmesg | grep -ciE 'timed out|i/o error'; true")?;
    let written = said.lines().find(|line| line.trim_start().starts_with("WRITE:"));
    play.find("fio", format!("no error; {}", written.unwrap_or_default().trim()));
    in_sync(play, "r0")
}

fn compare(play: &mut Play, images: &Images) -> Result<(), String> {
    let bytes = (MEBIBYTES << 20).to_string();
    let [alpha, delta] = MACHINES.map(|(name, _)| images.disk(name));
    read(command("cmp").args(["-n", &bytes]).arg(&alpha).arg(&delta))?;
    play.find("replicas after fio", format!("{bytes} bytes equal"));
    Ok(())
}

/// Cuts the primary's power during writes. Each write contains its number, and `acks` reports the
/// number once the write has returned.
fn cut(play: &mut Play, images: &Images) -> Result<(), String> {
    play.scene("the primary loses its power with 32 writes in flight to a peer that is late");
    delay(play, 600)?;
    play.tell(
        "alpha",
        "stty -F /dev/ttyS1 raw; (setsid acks /dev/drbd0 32 </dev/null >/dev/ttyS1 2>&1 &)",
    )?;
    let last = format!("ACK {LAST}");
    play.hears("writes being acknowledged", LIMIT, |line| line.text == last)?;
    play.cut("alpha");
    play.hear_all();
    let said = play.heard.iter().filter_map(|line| line.text.strip_prefix("ACK ")?.parse().ok());
    let acknowledged: BTreeSet<u64> = said.collect();
    play.power_off("delta")?;
    for (name, _) in MACHINES {
        let missing = missing(&images.disk(name), &acknowledged)?;
        if !missing.is_empty() {
            return Err(format!("{name} lacks acknowledged writes: {missing:?}"));
        }
    }
    let count = acknowledged.len();
    play.find("power cut", format!("{count} writes acknowledged, all on both replicas"));
    Ok(())
}

/// Returns the numbers that are missing from their blocks on the disk.
fn missing(disk: &std::path::Path, numbers: &BTreeSet<u64>) -> Result<Vec<u64>, String> {
    let place = |e: std::io::Error| format!("{}: {e}", disk.display());
    let file = File::open(disk).map_err(place)?;
    let mut missing = Vec::new();
    for number in numbers {
        let wanted = format!("acknowledged {number:010}\n");
        let mut found = vec![0; wanted.len()];
        file.read_exact_at(&mut found, number * BLOCK).map_err(place)?;
        if found != wanted.as_bytes() {
            missing.push(*number);
        }
    }
    Ok(missing)
}
