//! `cargo xtask bench volumes`: measures the first sync, the time to attach and the memory of large
//! volumes. Two real `crm blockd` talk over loopback, and their disks are sparse files. The results
//! are in docs/internals/bench.md.

use super::daemon::{Daemon, at};
use super::figures::median;
use super::{keep, stripped};
use crate::blockd::{self, Status};
use crate::exec::{self, command, is_root, myself, pause, say};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
/// The data of a volume lies in pieces of this size, at equal distances.
const PIECE: u64 = 4 * MIB;
/// The data of a volume that is not empty.
const DATA: u64 = GIB;
/// Number of runs that a median is taken from.
const ROUNDS: usize = 5;
/// Time limit for a sync.
const LIMIT: Duration = Duration::from_secs(120);

/// Runs the benchmark in its own namespaces. Its processes and mounts end with them.
pub(super) fn run() -> Result<(), String> {
    if !is_root() {
        return Err("bench volumes: this needs root".to_owned());
    }
    crate::setup::run()?;
    let binary = stripped(&exec::under_test()?)?;
    let dir = exec::target_dir().join("bench-volumes");
    fs::create_dir_all(dir.join("xfs")).map_err(at(&dir))?;
    let mut unshare = command("unshare");
    unshare.args(["--net", "--pid", "--mount-proc", "--kill-child"]).arg(myself()?);
    let result = exec::run(unshare.args(["bench", "volumes-inside"]).arg(binary).arg(&dir));
    fs::remove_dir_all(&dir).map_err(at(&dir))?;
    result
}

/// Runs the hidden subcommand `volumes-inside EXECUTABLE DIRECTORY`.
pub(super) fn inside(words: &[String]) -> Result<(), String> {
    let [binary, dir] = words else { return Err("volumes-inside EXECUTABLE DIRECTORY".to_owned()) };
    let (image, dir) = (Path::new(dir).join("xfs.img"), Path::new(dir).join("xfs"));
    exec::run(command("ip").args(["link", "set", "lo", "up"]))?;
    // A file on ext4 ends just below 16 TiB.
    File::create(&image).and_then(|file| file.set_len(256 * GIB)).map_err(at(&image))?;
    exec::run(command("mkfs.xfs").arg("-q").arg(&image))?;
    exec::run(command("mount").args(["-o", "loop"]).arg(&image).arg(&dir))?;
    let bench = Bench { binary: binary.into(), dir };
    let mut report = Report::default();
    for (kind, data) in [("with data", DATA), ("empty", 0)] {
        compare(&bench, &mut report, kind, data)?;
    }
    let largest = bench.measure(64 * TIB, DATA)?;
    report.note("64 TiB with data", &[largest])?;
    let memory = bench.ten_volumes()?;
    report.goal("ten volumes of 1 TiB: MiB", memory, memory <= 100.0);
    keep("volumes-", &format!("{{\n    {}\n  }}", report.figures.join(",\n    ")))?;
    if report.missed.is_empty() {
        return Ok(());
    }
    Err(format!("not met: {}", report.missed.join("; ")))
}

/// Measures 4 GiB and 16 TiB in turns, with the same amount of data.
fn compare(bench: &Bench, report: &mut Report, kind: &str, data: u64) -> Result<(), String> {
    let (mut small, mut large) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        small.push(bench.measure(4 * GIB, data)?);
        large.push(bench.measure(16 * TIB, data)?);
    }
    let small = report.note(&format!("4 GiB {kind}"), &small)?;
    let large = report.note(&format!("16 TiB {kind}"), &large)?;
    // The rate counts the data. Without data it counts the size, which is 4096 times as large.
    let ratio = small.sync_s / large.sync_s * if data == 0 { 4096.0 } else { 1.0 };
    report.goal(&format!("rate of 16 TiB to that of 4 GiB, {kind}"), ratio, ratio >= 0.9);
    report.goal(&format!("attach 16 TiB {kind}: s"), large.attach_s, large.attach_s <= 1.0);
    Ok(())
}

/// The times of one volume, in seconds.
#[derive(Debug, Clone, Copy)]
struct Sample {
    /// `Define` and the first `Up` on the source.
    create_s: f64,
    /// From the target's `Up` until both replicas are in sync.
    sync_s: f64,
    /// `Up` after the sync and a `Down`, on the slower node.
    attach_s: f64,
}

/// The results so far.
#[derive(Default)]
struct Report {
    /// Members of a JSON object.
    figures: Vec<String>,
    missed: Vec<String>,
}

impl Report {
    /// Adds samples and returns their medians.
    fn note(&mut self, what: &str, samples: &[Sample]) -> Result<Sample, String> {
        let mut add = |name: &str, figure: fn(&Sample) -> f64| {
            let all: Vec<f64> = samples.iter().map(figure).collect();
            self.figures.push(format!("\"{what}: {name}\": {all:.3?}"));
            median(&all).ok_or("no samples")
        };
        Ok(Sample {
            create_s: add("create_s", |sample| sample.create_s)?,
            sync_s: add("sync_s", |sample| sample.sync_s)?,
            attach_s: add("attach_s", |sample| sample.attach_s)?,
        })
    }

    fn goal(&mut self, what: &str, value: f64, met: bool) {
        self.figures.push(format!("\"{what}\": {value:.3}"));
        if !met {
            self.missed.push(format!("{what} {value:.3}"));
        }
    }
}

/// The executable, and the directory for the nodes.
struct Bench {
    binary: PathBuf,
    dir: PathBuf,
}

/// A volume of the benchmark.
struct Volume {
    number: u16,
    size: u64,
    data: u64,
}

impl Volume {
    fn name(&self) -> String {
        format!("v{}", self.number)
    }

    /// Returns the offsets of the pieces of data.
    fn pieces(&self) -> impl Iterator<Item = u64> {
        let count = self.data / PIECE;
        (0..count).map(move |piece| self.size / count * piece)
    }
}

impl Bench {
    fn pair(&self) -> Result<[Node; 2], String> {
        Ok([Node::start(self, "alpha")?, Node::start(self, "beta")?])
    }

    fn measure(&self, size: u64, data: u64) -> Result<Sample, String> {
        let (nodes, volume) = (self.pair()?, Volume { number: 0, size, data });
        let (create_s, sync_s) = first_sync(&nodes, &volume)?;
        let mut attach_s = 0.0_f64;
        for node in &nodes {
            node.order(&blockd::request("Down", &volume.name()))?;
            attach_s = attach_s.max(node.order(&blockd::request("Up", &volume.name()))?);
            in_sync(&nodes, &volume)?;
        }
        let sample = Sample { create_s, sync_s, attach_s };
        say(&format!("{} GiB with {} MiB of data: {sample:.3?}", size / GIB, data / MIB));
        Ok(sample)
    }

    /// Returns the resident MiB of the node that needs more, with ten volumes of 1 TiB in sync.
    fn ten_volumes(&self) -> Result<f64, String> {
        let nodes = self.pair()?;
        for number in 0..10 {
            let volume = Volume { number, size: TIB, data: 64 * MIB };
            first_sync(&nodes, &volume)?;
            nodes[0].order(&format!(r#"{{"Promote":{{"volume":"v{number}","lost":[]}}}}"#))?;
        }
        nodes.iter().try_fold(0.0_f64, |most, node| Ok(most.max(node.daemon.memory()?)))
    }
}

/// Creates a volume and checks its copy. Returns the seconds of the creation and of the sync.
fn first_sync(nodes: &[Node; 2], volume: &Volume) -> Result<(f64, f64), String> {
    let [source, target] = nodes;
    let mut piece = Vec::new();
    let random = Path::new("/dev/urandom");
    File::open(random)
        .and_then(|file| file.take(PIECE).read_to_end(&mut piece))
        .map_err(at(random))?;
    let (from, to) = (source.blank(volume)?, target.blank(volume)?);
    let filled = volume.pieces().try_for_each(|offset| from.write_all_at(&piece, offset));
    filled.and_then(|()| from.sync_all()).map_err(at(&source.daemon.dir))?;
    let up = blockd::request("Up", &volume.name());
    let create_s = source.order(&source.definition(nodes, volume))? + source.order(&up)?;
    target.order(&target.definition(nodes, volume))?;
    let start = Instant::now();
    target.order(&up)?;
    in_sync(nodes, volume)?;
    let sync_s = start.elapsed().as_secs_f64();
    let mut copy = vec![0; piece.len()];
    for offset in volume.pieces() {
        to.read_exact_at(&mut copy, offset).map_err(at(&target.daemon.dir))?;
        if copy != piece {
            return Err(format!("after the sync the target lacks the data at byte {offset}"));
        }
    }
    Ok((create_s, sync_s))
}

fn in_sync(nodes: &[Node; 2], volume: &Volume) -> Result<(), String> {
    let until = Instant::now() + LIMIT;
    for node in nodes {
        loop {
            let status = Status(node.daemon.ask(&blockd::request("Status", &volume.name()))?);
            if status.in_sync() {
                break;
            }
            if Instant::now() > until {
                return Err(format!("not in sync after {LIMIT:?}: {}", status.0));
            }
            pause(Duration::from_millis(10));
        }
    }
    Ok(())
}

/// A node and its daemon.
struct Node {
    name: &'static str,
    daemon: Daemon,
}

impl Node {
    fn start(bench: &Bench, name: &'static str) -> Result<Self, String> {
        let dir = bench.dir.join(name);
        fs::create_dir(&dir).map_err(at(&dir))?;
        let mut crm = command(&bench.binary);
        crm.stderr(File::create(dir.join("log")).map_err(at(&dir))?);
        Ok(Self { name, daemon: Daemon::start(&mut crm, dir, "socket")? })
    }

    /// Has a request carried out, and returns the seconds that it took.
    fn order(&self, request: &str) -> Result<f64, String> {
        let start = Instant::now();
        match self.daemon.ask(request)?.as_str() {
            "\"Ok\"" => Ok(start.elapsed().as_secs_f64()),
            other => Err(format!("{}: {request}: {other}", self.name)),
        }
    }

    fn disk(&self, volume: &Volume) -> PathBuf {
        self.daemon.dir.join(volume.name()).with_extension("img")
    }

    /// Creates the disk of a volume, with 0.2 % more for the metadata.
    fn blank(&self, volume: &Volume) -> Result<File, String> {
        let path = self.disk(volume);
        let file = File::create_new(&path).map_err(at(&path))?;
        file.set_len(volume.size + (volume.size / 500).next_multiple_of(MIB)).map_err(at(&path))?;
        Ok(file)
    }

    fn definition(&self, nodes: &[Self; 2], volume: &Volume) -> String {
        let replica = |(port, node): (u16, &Self)| {
            let (name, disk) = (node.name, node.disk(volume));
            format!(
                r#"{{"node":"{name}","address":"127.0.0.1:{port}","disk":"{}"}}"#,
                disk.display()
            )
        };
        let replicas: Vec<String> = (7900 + 2 * volume.number..).zip(nodes).map(replica).collect();
        let fields = [
            format!(r#""name":"{}","size_bytes":{}"#, volume.name(), volume.size),
            format!(
                r#""me":"{}","device":"{}""#,
                self.name,
                self.daemon.dir.join(volume.name()).display()
            ),
            format!(r#""replicas":[{}]"#, replicas.join(",")),
            r#""day0":1,"assume_clean":false,"force":true"#.to_owned(),
        ];
        format!(r#"{{"Define":{{{}}}}}"#, fields.join(","))
    }
}
