//! PostgreSQL's own benchmark on the bare disk and on a volume.

use super::lab::{Bench, DIR, GIB, Side};
use super::load::{Sample, output};
use super::parts::metered;
use super::report::Report;
use crate::bench::daemon::at;
use crate::exec::{command, read, say};
use std::fs;
use std::path::{Path, PathBuf};

/// Compares the transactions of four clients.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<(), String> {
    let sides = [bench.bare(GIB)?, bench.volume("two replicas", bench.pair(), GIB)?];
    let servers = [Server::start(bench, &sides[0])?, Server::start(bench, &sides[1])?];
    let run = |i: usize| metered(&sides[i], || servers[i].measure(bench.seconds));
    report.compare("pgbench", &[&sides[0].name, &sides[1].name], run).map(drop)
}

/// Returns the directory with the programs of the newest PostgreSQL.
fn programs() -> Result<PathBuf, String> {
    let all = Path::new("/usr/lib/postgresql");
    let versions = fs::read_dir(all).map_err(at(all))?.flatten();
    let newest = versions.map(|entry| entry.path().join("bin")).max();
    newest.ok_or_else(|| format!("{}: no PostgreSQL", all.display()))
}

/// A server on ext4 that listens only on a Unix socket. Dropping it ends it and unmounts.
struct Server {
    /// The mount point.
    dir: String,
}

impl Server {
    fn start(bench: &Bench, side: &Side) -> Result<Self, String> {
        let (device, dir) = (&side.device, format!("{DIR}/{}", bench.fresh("postgres")));
        // Otherwise the kernel would write the inode tables during the runs.
        output(&format!("mkfs.ext4 -q -E nodiscard,lazy_itable_init=0 {device}"))?;
        output(&format!("mount --mkdir {device} {dir}"))?;
        let server = Self { dir };
        let dir = &server.dir;
        output(&format!("chown postgres {dir}"))?;
        let settings = format!("-o --listen_addresses= -o --unix_socket_directories={dir}");
        server.call("initdb", "--no-sync --auth=trust --no-locale data")?;
        server.call("pg_ctl", &format!("start -D data -l server.log {settings}"))?;
        server.call("pgbench", "--initialize --quiet --scale=4")?;
        output(&format!("sync --file-system {dir}"))?;
        Ok(server)
    }

    fn call(&self, program: &str, words: &str) -> Result<String, String> {
        let mut setpriv = command("setpriv");
        setpriv.args(["--reuid=postgres", "--regid=postgres", "--init-groups", "--reset-env"]);
        setpriv.args(["env", &format!("PGHOST={}", self.dir)]).current_dir(&self.dir);
        read(setpriv.arg(programs()?.join(program)).args(words.split(' ')))
    }

    fn measure(&self, seconds: u32) -> Result<Sample, String> {
        self.call("pgbench", &format!("--client=4 --no-vacuum --log --time={seconds}"))?;
        let dir = Path::new(&self.dir);
        let mut files = fs::read_dir(dir).map_err(at(dir))?.flatten().map(|entry| entry.path());
        let log = files.find(|path| path.file_stem().is_some_and(|stem| stem == "pgbench_log"));
        let log = log.ok_or("pgbench wrote no log")?;
        let text = fs::read_to_string(&log).map_err(at(&log))?;
        fs::remove_file(&log).map_err(at(&log))?;
        let latency_us = |line: &str| {
            let third = line.split(' ').nth(2).and_then(|word| word.parse().ok());
            third.ok_or_else(|| format!("pgbench logged `{line}`"))
        };
        Sample::of(text.lines().map(latency_us).collect::<Result<_, _>>()?, seconds.into())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let stopped = self.call("pg_ctl", "stop -D data -m immediate");
        let unmounted = output(&format!("umount {}", self.dir));
        if let Err(why) = stopped.and(unmounted) {
            say(&why);
        }
    }
}
