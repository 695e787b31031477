//! A far replica behind a slow link with a long delay.

use super::lab::{Bench, Cluster, DIR, MIB, Shape, VOLUME, host};
use super::load::STREAM;
use super::parts::fio;
use super::report::Goal::AtLeast;
use super::report::Report;
use super::volume::Daemons;
use crate::bench::daemon::at;
use crate::bench::probe::stop;
use crate::exec::{command, pause};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

const MBIT: f64 = 100.0;
/// The delay in each direction.
const DELAY: Duration = Duration::from_millis(15);
/// A run is this many times as long as usual, so that the start of fio and of TCP counts little.
const LONGER: u32 = 15;

/// One end of the link: a TUN device whose packets `socat` passes on.
struct End(Child);

impl Drop for End {
    fn drop(&mut self) {
        stop(&mut self.0);
    }
}

/// Passes packets on after the delay. Not every kernel has `netem`.
fn delay(from: &Path, to: PathBuf) -> Result<(), String> {
    let socket = UnixDatagram::bind(from).map_err(at(from))?;
    let out = UnixDatagram::unbound().map_err(at(from))?;
    let (sender, packets) = channel();
    std::thread::spawn(move || {
        let mut packet = [0; 2048];
        while let Ok(count) = socket.recv(&mut packet)
            && sender.send((Instant::now() + DELAY, packet[..count].to_vec())).is_ok()
        {}
    });
    std::thread::spawn(move || {
        for (due, packet) in packets {
            pause(due.saturating_duration_since(Instant::now()));
            // A link loses the packets for an end that is not there.
            drop(out.send_to(&packet, &to));
        }
    });
    Ok(())
}

/// Routes the traffic of two nodes over the slow link.
fn connect(cluster: &Cluster) -> Result<[End; 2], String> {
    let path = |name: &str, node: usize| PathBuf::from(format!("{DIR}/far-{name}{node}"));
    let end = |node: usize| {
        let (own, out) = (path("in", node), path("out", node));
        delay(&out, path("in", 1 - node))?;
        let mut socat = command("nsenter");
        socat.args(["--net", "--target", &cluster.daemons[node].pid().to_string(), "socat"]);
        socat.arg(format!("TUN:10.9.0.{}/24,tun-name=far,iff-up,iff-no-pi", node + 1));
        socat.arg(format!("UNIX-SENDTO:{},bind={}", out.display(), own.display()));
        let end = End(socat.spawn().map_err(|e| format!("start socat: {e}"))?);
        let until = Instant::now() + Duration::from_secs(10);
        while !own.exists() && Instant::now() < until {
            pause(Duration::from_millis(10));
        }
        let shaping = format!("root tbf rate {MBIT}mbit burst 32k latency 50ms");
        cluster.on(node, &format!("tc qdisc add dev far {shaping}"))?;
        let (here, there) = (host(node, 0), host(1 - node, 0));
        cluster.on(node, &format!("ip route replace {there} dev far src {here}"))?;
        Ok::<_, String>(end)
    };
    Ok([end(0)?, end(1)?])
}

/// Measures how much of the link the writes to a far replica use.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<(), String> {
    let side = bench.volume("a far replica", Shape { far: true, ..bench.pair() }, 256 * MIB)?;
    let _link = connect(&side.cluster)?;
    let mut shares = Vec::new();
    report.compare(STREAM.name, &[side.name.as_str()], |_| {
        let start = Instant::now();
        let sample = fio(&side, &STREAM, LONGER * bench.seconds)?;
        side.cluster.until(VOLUME, "without lag", |now| now.contains(r#""lag":{"bytes":0,"#))?;
        let mbit = sample.requests * f64::from(STREAM.kib) * 8.0 * 1024.0 / 1e6;
        shares.push(mbit / start.elapsed().as_secs_f64() / MBIT);
        Ok(sample)
    })?;
    let what = format!("{}, share of a link with 30 ms and {MBIT} Mbit/s", side.name);
    report.goal(&what, &shares, AtLeast(0.9));
    Ok(())
}
