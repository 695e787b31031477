//! The loads, and what one run of a load gives.

use crate::bench::cost::number;
use crate::bench::daemon::at;
use crate::exec::{command, read};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

const BLOCK: usize = 4096;
const O_DIRECT: i32 = if cfg!(target_arch = "aarch64") { 0o200_000 } else { 0o40_000 };

/// A job of fio.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub(super) name: &'static str,
    /// The size of a request.
    pub(super) kib: u32,
    options: &'static str,
}

pub(super) const SINGLE: Load =
    Load { name: "write 4 KiB, depth 1", kib: 4, options: "--rw=randwrite" };
pub(super) const SYNCED: Load =
    Load { name: "write 4 KiB and fsync", kib: 4, options: "--rw=randwrite --fdatasync=1" };
pub(super) const DEEP: Load =
    Load { name: "write 4 KiB, depth 32", kib: 4, options: "--rw=randwrite --iodepth=32" };
pub(super) const STREAM: Load =
    Load { name: "write 128 KiB, depth 8", kib: 128, options: "--rw=write --iodepth=8" };
pub(super) const READ: Load =
    Load { name: "read 4 KiB, depth 32", kib: 4, options: "--rw=randread --iodepth=32" };

/// The result of one run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sample {
    pub(super) requests: f64,
    pub(super) seconds: f64,
    pub(super) p50_us: f64,
    pub(super) p99_us: f64,
    /// The latency of the slowest request.
    pub(super) longest_us: f64,
    /// The processor time of all daemons, where it is measured.
    pub(super) processor_s: Option<f64>,
}

impl Sample {
    /// Sums up the latencies of a run.
    pub(super) fn of(mut latencies_us: Vec<f64>, seconds: f64) -> Result<Self, String> {
        latencies_us.sort_by(f64::total_cmp);
        let count = latencies_us.len();
        let longest_us = *latencies_us.last().ok_or("no request has ended")?;
        let [p50_us, p99_us] = [50, 99].map(|share| latencies_us[(count - 1) * share / 100]);
        Ok(Self { requests: number(count), seconds, p50_us, p99_us, longest_us, processor_s: None })
    }

    /// Returns the requests per second.
    pub(super) fn rate(&self) -> f64 {
        self.requests / self.seconds
    }

    /// Returns the processor time of a request.
    pub(super) fn processor_us(&self) -> Option<f64> {
        self.processor_s.map(|seconds| seconds * 1e6 / self.requests)
    }
}

/// Returns the command line that all jobs share.
fn fio(device: &str, size: u64) -> String {
    let output = "--minimal --lat_percentiles=1 --percentile_list=50:99";
    format!("fio --name=j --thread --filename={device} --size={size} --direct=1 {output}")
}

/// Returns the command line that fills a device with data.
pub(super) fn fill(device: &str, size: u64) -> String {
    format!("{} --rw=write --bs=1M --refill_buffers --end_fsync=1", fio(device, size))
}

/// Runs a command line whose words have no spaces, and returns its output.
pub(super) fn output(line: &str) -> Result<String, String> {
    let mut words = line.split(' ');
    read(command(words.next().unwrap_or_default()).args(words))
}

impl Load {
    /// Returns the command line of one run.
    pub(super) fn line(&self, device: &str, size: u64, seconds: u32) -> String {
        let Self { kib, options, .. } = self;
        let how = "--ioengine=libaio --norandommap --randrepeat=0 --time_based";
        format!("{} {how} --runtime={seconds} --bs={kib}k {options}", fio(device, size))
    }

    /// Reads the output of a run.
    pub(super) fn sample(&self, output: &str) -> Result<Sample, String> {
        self.parse(output).ok_or_else(|| format!("{}: fio gave no result: {output}", self.name))
    }

    /// Reads version 3 of fio's terse format: five fields, 41 about reads, and 41 about writes.
    fn parse(&self, output: &str) -> Option<Sample> {
        let fields: Vec<&str> = output.lines().find(|l| l.starts_with("3;"))?.split(';').collect();
        let first = if *fields.get(5)? == "0" { 46 } else { 5 };
        let value = |index: usize| fields.get(first + index)?.rsplit('=').next()?.parse().ok();
        let requests: f64 = value(0)? / f64::from(self.kib);
        (fields[4] == "0" && requests > 0.0).then_some(Sample {
            requests,
            seconds: value(3)? / 1000.0,
            p50_us: value(12)?,
            p99_us: value(13)?,
            longest_us: value(33)?,
            processor_s: None,
        })
    }
}

/// Writes random blocks, one at a time, for as long as `event` takes. fio cannot start and end so
/// exactly.
pub(super) fn write_during(
    device: &str,
    size: u64,
    event: impl FnOnce() -> Result<(), String>,
) -> Result<Sample, String> {
    let path = Path::new(device);
    let file = File::options().write(true).custom_flags(O_DIRECT).open(path).map_err(at(path))?;
    let (over, start) = (AtomicBool::new(false), Instant::now());
    let write = || {
        let (room, random) = ([0x5a_u8; 2 * BLOCK], RandomState::new());
        let block = &room[room.as_ptr().align_offset(BLOCK)..][..BLOCK];
        let mut latencies_us = Vec::new();
        while !over.load(Ordering::Relaxed) {
            let offset = random.hash_one(latencies_us.len()) % size;
            let began = Instant::now();
            file.write_all_at(block, offset - offset % BLOCK as u64).map_err(at(path))?;
            latencies_us.push(began.elapsed().as_secs_f64() * 1e6);
        }
        Sample::of(latencies_us, start.elapsed().as_secs_f64())
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        let result = event();
        over.store(true, Ordering::Relaxed);
        result.and(writer.join().map_err(|_| "the writer panicked")?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_taken_from_the_sorted_latencies() {
        let sample = Sample::of((1..=200).rev().map(f64::from).collect(), 4.0).unwrap();
        let found = [sample.rate(), sample.p50_us, sample.p99_us, sample.longest_us];
        assert_eq!(found.map(|value| value.to_string()), ["50", "100", "198", "200"]);
        assert!(Sample::of(Vec::new(), 1.0).is_err());
    }
}
