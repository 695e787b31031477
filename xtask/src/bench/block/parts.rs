//! The parts that run loads on volumes of this machine.

use super::lab::{Bench, Cluster, DIR, GIB, MIB, RELEASED, Shape, Side, VOLUME, interface};
use super::load::{self, DEEP, Load, READ, SINGLE, STREAM, SYNCED, Sample, write_during};
use super::report::Goal::{AtLeast, AtMost};
use super::report::{Report, ratios};
use super::volume::{Daemons, Volume, privacy};
use crate::bench::cost;
use crate::blockd::request;
use crate::exec::pause;
use std::time::{Duration, Instant};

/// Each load, how many times as fast as the released build it has to be, and its most processor
/// time in µs.
const LOADS: [(Load, f64, Option<f64>); 5] = [
    (SINGLE, 2.0, None),
    (SYNCED, 2.0, None),
    (DEEP, 3.0, Some(30.0)),
    (STREAM, 1.5, None),
    (READ, 2.5, Some(10.0)),
];
/// The usual size of a volume.
const SIZE: u64 = 256 * MIB;
const IDLE_VOLUMES: u32 = 500;
/// A link is slow enough that the processor is not the limit.
const SHAPING: &str = "root tbf rate 200mbit burst 128k latency 50ms";
/// How long a link stays cut.
const CUT: Duration = Duration::from_secs(2);

/// Runs `work` on a side, and adds the processor time of its daemons to the result.
pub(super) fn metered(
    side: &Side,
    work: impl FnOnce() -> Result<Sample, String>,
) -> Result<Sample, String> {
    let before = side.cluster.processor_s()?;
    let sample = work()?;
    let used = side.cluster.processor_s()? - before;
    Ok(Sample { processor_s: (side.cluster.count() > 0).then_some(used), ..sample })
}

pub(super) fn fio(side: &Side, load: &Load, seconds: u32) -> Result<Sample, String> {
    metered(side, || load.sample(&load::output(&load.line(&side.device, side.size, seconds))?))
}

fn fill(side: &Side) -> Result<(), String> {
    load::output(&load::fill(&side.device, side.size)).map(drop)
}

fn names(sides: &[Side]) -> Vec<&str> {
    sides.iter().map(|side| side.name.as_str()).collect()
}

/// Compares the bare disk, one to three replicas and the released build, on each front end.
pub(super) fn loads(bench: &Bench, report: &mut Report) -> Result<(), String> {
    for front in &bench.fronts {
        if let Err(why) = loads_on(bench, report, Shape { front, ..bench.pair() }) {
            report.fail(front, &why);
        }
    }
    Ok(())
}

fn loads_on(bench: &Bench, report: &mut Report, pair: Shape) -> Result<(), String> {
    let sides = [
        bench.bare(SIZE)?,
        bench.volume("one replica", Shape { nodes: 1, ..pair }, SIZE)?,
        bench.volume("two replicas", pair, SIZE)?,
        bench.volume("three replicas", Shape { nodes: 3, ..pair }, SIZE)?,
        bench.volume(&format!("two of {RELEASED}"), Shape { old: true, ..pair }, SIZE)?,
    ];
    let (new, old) = (2, 4);
    report.demand_encryption(pair.front, sides[new].cluster.encrypted);
    sides.iter().try_for_each(fill)?;
    for (load, times, most_us) in LOADS {
        let name = format!("{}, {}", pair.front, load.name);
        let all =
            report.compare(&name, &names(&sides), |i| fio(&sides[i], &load, bench.seconds))?;
        let what = format!("{name}, {}", sides[new].name);
        let faster = ratios(&all[new], &all[old], Sample::rate);
        report.goal(&format!("{what}, rate to that of {RELEASED}"), &faster, AtLeast(times));
        if let Some(most) = most_us {
            let used: Vec<f64> = all[new].iter().filter_map(Sample::processor_us).collect();
            report.goal(&format!("{what}, processor µs"), &used, AtMost(most));
        }
    }
    Ok(())
}

/// Compares random writes over 200 GiB with those over 1 GiB.
pub(super) fn wide(bench: &Bench, report: &mut Report) -> Result<(), String> {
    let sides = [
        bench.volume("1 GiB", bench.pair(), GIB)?,
        bench.volume("200 GiB", bench.pair(), 200 * GIB)?,
    ];
    // The first writes fill the activity log.
    sides.iter().try_for_each(|side| fio(side, &DEEP, bench.seconds).map(drop))?;
    let all =
        report.compare(DEEP.name, &names(&sides), |i| fio(&sides[i], &DEEP, bench.seconds))?;
    let what = format!("random writes over {}, rate to that over 1 GiB", sides[1].name);
    report.goal(&what, &ratios(&all[1], &all[0], Sample::rate), AtLeast(0.7));
    Ok(())
}

/// Compares the latency of a writer during a resync and a verification with its normal one.
pub(super) fn resync(bench: &Bench, report: &mut Report) -> Result<(), String> {
    let side = bench.volume("two replicas", bench.pair(), GIB)?;
    fill(&side)?;
    let cluster = &side.cluster;
    // The node that gets the request, and what the status has while the work goes on.
    let events = [
        ("normal", None),
        ("resync", Some((1, "Invalidate", r#""connection":"SyncSource""#))),
        ("verify", Some((0, "Verify", r#""running":true"#))),
    ];
    let load = format!("{}, {}", SINGLE.name, side.name);
    let mut lengths = [Vec::new(), Vec::new(), Vec::new()];
    let all = report.compare(&load, &events.map(|(name, _)| name), |i| {
        let (name, event) = events[i];
        let sign = event.map_or("", |(.., sign)| sign);
        if let Some((node, verb, _)) = event {
            cluster.order(node, &request(verb, VOLUME))?;
            cluster.until(VOLUME, &format!("in a {name}"), |status| status.contains(sign))?;
        }
        let (start, most) = (Instant::now(), Duration::from_secs(bench.seconds.into()));
        let sample = write_during(&side.device, side.size, || {
            while start.elapsed() < most && cluster.status(VOLUME)?.contains(sign) {
                pause(Duration::from_millis(50));
            }
            Ok(())
        })?;
        if event.is_some() {
            cluster.until(VOLUME, "at the end", |status| !status.contains(sign))?;
            lengths[i].push(start.elapsed().as_secs_f64());
        }
        cluster.settle(VOLUME, cluster.encrypted).map(|()| sample)
    })?;
    for (i, (name, _)) in events.iter().enumerate().skip(1) {
        report.note(&format!("{load}: {name}"), "whole length s", &lengths[i]);
        let slower = ratios(&all[i], &all[0], |sample| sample.p99_us);
        report.goal(&format!("{load}, p99 in a {name} to the normal one"), &slower, AtMost(1.5));
    }
    Ok(())
}

/// Measures a node that is primary for many volumes without a load.
pub(super) fn idle(bench: &Bench, report: &mut Report) -> Result<(), String> {
    let pair = bench.pair();
    // The kernel would keep all those loop devices. They make no difference to the daemon.
    let front = pair.front.trim_end_matches("+loop");
    let cluster = bench.cluster(Shape { front, ..pair })?;
    let primary = &cluster.daemons[0];
    let empty = primary.memory()?;
    let volumes = (0..IDLE_VOLUMES).map(|number| format!("v{number}"));
    for name in volumes.clone() {
        let file = |dir: &std::path::Path| format!("{}/{name}.img", dir.display());
        let disks = cluster.daemons.iter().map(|daemon| file(&daemon.dir)).collect();
        let device = format!("{DIR}/{}", bench.fresh("device"));
        cluster.create(&Volume { name, size: 32 * MIB, device, disks })?;
    }
    volumes.into_iter().try_for_each(|name| cluster.promote(&name, cluster.encrypted))?;
    let (mut threads, mut memory, mut share) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..report.rounds {
        let (start, before) = (Instant::now(), primary.sum(cost::processor_s)?);
        // The kernel counts processor time in steps of 10 ms.
        pause(Duration::from_secs(3) * bench.seconds);
        let used = primary.sum(cost::processor_s)? - before;
        share.push(100.0 * used / start.elapsed().as_secs_f64());
        threads.push(primary.sum(cost::threads)?);
        memory.push((primary.memory()? - empty) / f64::from(IDLE_VOLUMES));
    }
    let what = format!("{IDLE_VOLUMES} idle primaries, {front} ({})", privacy(cluster.encrypted));
    report.goal(&format!("{what}, threads"), &threads, AtMost(32.0));
    report.goal(&format!("{what}, MiB each"), &memory, AtMost(1.0));
    report.goal(&format!("{what}, % of a core"), &share, AtMost(2.0));
    Ok(())
}

/// Compares two slow links with one, and cuts each of the two under a writer.
pub(super) fn links(bench: &Bench, report: &mut Report) -> Result<(), String> {
    let shaped = |name: &str, links: usize| {
        let side = bench.volume(name, Shape { links, ..bench.pair() }, SIZE)?;
        for (node, link) in (0..links).flat_map(|link| [(0, link), (1, link)]) {
            let name = interface(1 - node, link);
            side.cluster.on(node, &format!("tc qdisc add dev {name} {SHAPING}"))?;
        }
        Ok::<_, String>(side)
    };
    let sides = [shaped("one link", 1)?, shaped("two links", 2)?];
    let two = &sides[1];
    report.demand_encryption("links", two.cluster.encrypted);
    let run = |i: usize| fio(&sides[i], &STREAM, bench.seconds);
    let all = report.compare(STREAM.name, &names(&sides), run)?;
    let faster = ratios(&all[1], &all[0], Sample::rate);
    report.goal(&format!("{}, rate to that of one", two.name), &faster, AtLeast(1.7));
    let mut pauses = Vec::new();
    for _ in 0..report.rounds {
        let pause_s = |link| {
            let sample = write_during(&two.device, two.size, || cut(&two.cluster, link))?;
            two.cluster.settle(VOLUME, two.cluster.encrypted).map(|()| sample.longest_us / 1e6)
        };
        // A single writer may use only one of the links.
        pauses.push(pause_s(0)?.max(pause_s(1)?));
    }
    report.goal(&format!("{}, pause in s when one is cut", two.name), &pauses, AtMost(0.5));
    Ok(())
}

/// Pulls a cable at the secondary, and puts it back after a while.
fn cut(cluster: &Cluster, link: usize) -> Result<(), String> {
    let set = |state: &str| cluster.on(1, &format!("ip link set {} {state}", interface(0, link)));
    set("down")?;
    pause(CUT);
    set("up")
}
