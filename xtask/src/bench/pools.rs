//! `cargo xtask bench pools`: measures how soon a thin volume is usable, how long a snapshot
//! holds writes, and how fast a client is. The results are in docs/internals/bench.md.

use super::figures::{Figures, median};
use super::side::{Side, Whose};
use super::{keep, stripped};
use crate::exec::{self, is_root, say};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

const NODES: [&str; 2] = ["alpha", "delta"];
const POOL: &str = "/var/lib/crm/pool";
const ROUNDS: usize = 15;
/// The writer goes through this many blocks of 4 KiB, which lie 64 KiB apart.
const BLOCKS: u64 = 4096;

const LOADS: [(&str, &str); 2] = [
    ("writes of a client, share of a primary's", "randwrite"),
    ("reads of a client, share of a primary's", "randread"),
];

/// Runs the benchmark, stores the results, and fails when a target is missed.
pub(super) fn run() -> Result<(), String> {
    if !is_root() {
        return Err("bench pools: this needs root".to_owned());
    }
    crate::setup::run()?;
    let binary = stripped(&exec::under_test()?)?;
    let whose = Whose::Ours { binary, profile: "normal", whole: true };
    let side = Side::with_nodes("pools", whose, 3)?;
    let shell = |node: &str, script: &str| side.on(node, &["sh", "-ec", script]);
    for node in NODES {
        let make = format!("truncate -s 200G {POOL}.img; mkfs.xfs -q {POOL}.img; mkdir {POOL}");
        shell(node, &format!("{make}; mount -o loop {POOL}.img {POOL}"))?;
    }
    shell("alpha", &format!("crm pool create main directory:{POOL} --node alpha --node delta"))?;
    let (mut usable, mut held, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let began = Instant::now();
        let write = "dd if=/dev/zero of=/dev/crm/by-name/big bs=4k count=1 conv=fsync status=none";
        shell("alpha", &format!("crm volume create big 1T; crm volume promote big; {write}"))?;
        usable.push(began.elapsed().as_secs_f64() * 1e3);
        if round + 1 < ROUNDS {
            shell("alpha", "crm volume demote big; crm volume delete -y big")?;
        }
    }
    // The link to the device is absolute, and so has to be followed inside of the node.
    let path = shell("alpha", "realpath /dev/crm/by-name/big")?;
    let path = format!("/proc/{}/root{}", side.pid("alpha").ok_or("alpha is off")?, path.trim());
    let device = File::options().write(true).open(&path).map_err(|e| format!("{path}: {e}"))?;
    (0..BLOCKS).try_for_each(|block| write(&device, block).map(drop))?;
    for round in 0..ROUNDS {
        let create = format!("crm snapshot create big --name s{round}");
        held.push(longest_write(&device, || shell("delta", &create))?);
        plain.push(longest_write(&device, || shell("delta", "crm snapshot list; sleep 0.2"))?);
    }
    let (mut figures, mut missed) = (Figures::default(), Vec::new());
    for (what, samples, most) in [
        ("1 TiB created, promoted and written ms", usable, 1000.0),
        ("longest write during a snapshot ms", held, 200.0),
        ("longest write without one ms", plain, f64::INFINITY),
    ] {
        samples.iter().for_each(|sample| figures.note("pools", what, *sample));
        let value = median(&samples).unwrap_or(f64::INFINITY);
        say(&format!("{what}: {value:.1}"));
        missed.extend((value > most).then_some(what));
    }
    for (what, load) in LOADS {
        let shares = client_shares(&side, load)?;
        shares.iter().for_each(|share| figures.note("pools", what, *share));
        let value = median(&shares).unwrap_or(0.0);
        say(&format!("{what}: {value:.2}"));
        missed.extend((value < 0.7).then_some(what));
    }
    keep("pools-", &figures.json())?;
    if missed.is_empty() { Ok(()) } else { Err(format!("not met: {}", missed.join("; "))) }
}

/// Returns the requests that a client makes in a second at depth 32, as shares of those of the
/// primary of a volume without clients.
fn client_shares(side: &Side, load: &str) -> Result<Vec<f64>, String> {
    let volumes = [("alpha", "near", ""), ("gamma", "remote", "--option clients=gamma")];
    let fio = |node: &str, name: &str, how: &str| {
        let common = "--name=j --thread --direct=1 --ioengine=libaio --minimal";
        let line = format!("fio {common} --filename=/dev/crm/by-name/{name} {how}");
        let text = side.on(node, &["sh", "-ec", &line])?;
        // In fio's terse format, these fields have the requests a second that read and write.
        let rates = [7, 48].map(|at| text.split(';').nth(at)?.parse::<f64>().ok());
        rates.into_iter().sum::<Option<f64>>().ok_or_else(|| format!("fio gave no result: {text}"))
    };
    for (node, name, options) in volumes {
        let make = format!("crm volume create {name} 256M {options}; crm volume promote {name}");
        side.on(node, &["sh", "-ec", &make])?;
        fio(node, name, "--rw=write --bs=1M --end_fsync=1")?;
    }
    let how = format!("--rw={load} --bs=4k --iodepth=32 --time_based --runtime=3");
    let share = |_| {
        let [near, remote] = volumes.map(|(node, name, _)| fio(node, name, &how));
        Ok(remote? / near?)
    };
    let shares = (0..5).map(share).collect();
    for (node, name, _) in volumes {
        let remove = format!("crm volume demote {name}; crm volume delete -y {name}");
        side.on(node, &["sh", "-ec", &remove])?;
    }
    shares
}

/// Writes a block durably, and returns how long that took.
fn write(device: &File, block: u64) -> Result<Duration, String> {
    let began = Instant::now();
    let written = device.write_all_at(&[1; 4096], (block % BLOCKS) << 16);
    written.and_then(|()| device.sync_data()).map_err(|error| format!("write: {error}"))?;
    Ok(began.elapsed())
}

/// Writes without a pause while a command runs. Returns the longest write in milliseconds.
fn longest_write(
    device: &File,
    command: impl FnOnce() -> Result<String, String> + Send,
) -> Result<f64, String> {
    std::thread::scope(|scope| {
        let (running, mut longest) = (scope.spawn(command), Duration::ZERO);
        for block in (0..).take_while(|_| !running.is_finished()) {
            longest = longest.max(write(device, block)?);
        }
        running.join().map_err(|_| "the command has panicked")??;
        Ok(longest.as_secs_f64() * 1e3)
    })
}
