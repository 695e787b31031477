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
/// Sends a request to blockd, or prints its volumes.
const ASK: &str = "/opt/crm/guest/blockd.py";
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
    for (name, _) in MACHINES {
        play.install(name)?;
        play.quiet(
            name,
            "mkdir -p /var/lib/crm && printf 'ab%.0s' $(seq 32) >/var/lib/crm/data.key",
        )?;
        play.tell(name, DAEMON)?;
        play.until(name, &format!("test -S {SOCKET}"))?;
        let shape = format!(r#""size_bytes":{},"device":"/dev/drbd0""#, MEBIBYTES << 20);
        bring_up(play, name, "r0", &format!("{shape},{}", replicas(7700, "/dev/vdb")))?;
    }
    let kernel = play.tell("alpha", "uname -r")?;
    play.find("kernel", kernel);
    in_sync(play, "r0")?;
    play.tell("alpha", &ask("Promote", r#""volume":"r0","lost":[]"#))?;
    let status = play.tell("alpha", &format!("{ASK} status"))?;
    if !status.contains(&format!(" {} ", front.name())) {
        return Err(format!("the volume is not shown by {}: {status}", front.name()));
    }
    Ok(())
}

/// Returns the command that sends a request to blockd.
fn ask(verb: &str, fields: &str) -> String {
    format!(r#"{ASK} '{{"{verb}":{{{fields}}}}}'"#)
}

/// Returns the field of a definition that gives each machine a replica.
fn replicas(port: u16, disk: &str) -> String {
    let each = MACHINES.map(|(node, address)| {
        format!(r#"{{"node":"{node}","address":"{address}:{port}","disk":"{disk}"}}"#)
    });
    format!(r#""replicas":[{}]"#, each.join(","))
}

/// Defines a volume whose disks are empty on one machine, and starts it.
fn bring_up(play: &mut Play, me: &str, volume: &str, fields: &str) -> Result<(), String> {
    let fields = format!(r#""name":"{volume}","me":"{me}","day0":1,"assume_clean":true,{fields}"#);
    play.tell(me, &ask("Define", &fields))?;
    play.tell(me, &ask("Up", &format!(r#""volume":"{volume}""#))).map(drop)
}

/// A volume from DRBD has sectors of 512 bytes, so several writes to one block are in flight.
fn small_sectors(play: &mut Play) -> Result<(), String> {
    play.scene("a second volume with sectors of 512 bytes");
    let shape = r#""size_bytes":1048576,"device":"/dev/drbd1","small_sectors":true"#;
    for (name, _) in MACHINES {
        play.tell(name, "truncate -s 1M /root/small")?;
        bring_up(play, name, "small", &format!("{shape},{}", replicas(7701, "/root/small")))?;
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
    play.until("alpha", &format!("{ASK} status | grep -q \"^{volume} .*'UpToDate', 0)\""))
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

/// Cuts the primary's power during writes. Each write contains its number, and `acks.py` tells the
/// number once the write has returned.
fn cut(play: &mut Play, images: &Images) -> Result<(), String> {
    play.scene("the primary loses its power with 32 writes in flight to a peer that is late");
    delay(play, 600)?;
    play.tell(
        "alpha",
        "stty -F /dev/ttyS1 raw; (setsid /opt/crm/guest/acks.py /dev/drbd0 32 </dev/null >/dev/ttyS1 2>&1 &)",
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
