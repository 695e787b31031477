//! Connections that say nothing, to each port and socket of a node in the lab. `CRM_FLOOD_SECONDS`
//! sets how long each node gets them.

use anyhow::{Context, Result, ensure};
use crm_integration::{Stage, TWO};
use crm_lab::{Lab, PORT, address, cluster, node, script, wait};
use nix::sched::{CloneFlags, setns};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Uid, seteuid};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

const MANY: usize = 2000;
const DATA_PORT: u16 = 7789;
const REMOTE_PORT: u16 = 3121;
const NOBODY: u32 = 65534;
const SOON: Duration = Duration::from_secs(60);
/// How long the connections of one round are held.
const ROUND: Duration = Duration::from_secs(5);

/// Starts the daemon of a remote node beside crmd, with a limit that it cannot raise.
const REMOTE: &str = "mkdir /run/far; cd /run/far; head -c 64 /dev/urandom >key
    export CRM_RUN_DIR=/run/far CRM_SOCKET=/run/far/socket PCMK_authkey_location=/run/far/key
    ulimit -n 1024; setsid crm remote </dev/null >log 2>&1 & echo $! >pid
    until [ -S socket ]; do kill -0 $!; sleep 0.1; done";

/// Connects to a port of `to` from the network namespace of `from`.
fn call(lab: &Lab, from: &str, to: &str, port: u16) -> Result<Vec<TcpStream>> {
    let network = File::open(node::path(lab, from, "")?.with_file_name("ns/net"))?;
    let target = SocketAddr::new(address(to)?.parse()?, port);
    let calls = std::thread::spawn(move || {
        setns(network, CloneFlags::CLONE_NEWNET)?;
        // The kernel drops a call while the queue of the listener is full.
        let one = || Ok(Some(TcpStream::connect_timeout(&target, Duration::from_millis(50))?));
        (0..MANY).map(|_| wait::until(&format!("a connection to {target}"), SOON, one)).collect()
    });
    calls.join().ok().context("the thread has panicked")?
}

/// Connects to a socket in `/run/crm` as a user.
fn knock(lab: &Lab, on: &str, socket: &str, uid: u32) -> Result<Vec<UnixStream>> {
    let directory = File::open(node::path(lab, on, "/run/crm")?)?;
    let path = format!("/proc/self/fd/{}/{socket}", directory.as_raw_fd());
    seteuid(Uid::from_raw(uid))?;
    let all: Result<_, _> = (0..MANY).map(|_| UnixStream::connect(&path)).collect();
    seteuid(Uid::from_raw(0))?;
    all.with_context(|| format!("connect to {socket} as {uid}"))
}

/// Waits until the daemon has closed all of the connections but `most`.
fn left_open(streams: &[UnixStream], most: usize) -> Result<()> {
    streams.iter().try_for_each(|stream| stream.set_nonblocking(true))?;
    let is_open = |mut stream: &UnixStream| {
        stream.read_to_end(&mut Vec::new()).is_err_and(|e| e.kind() == ErrorKind::WouldBlock)
    };
    wait::until(&format!("at most {most} open connections"), SOON, || {
        Ok((streams.iter().filter(|stream| is_open(stream)).count() <= most).then_some(()))
    })
}

/// Returns the last start or stop of each resource, and its number of failures.
fn operations(lab: &Lab) -> Result<String> {
    let nodes = node::status(lab, "alpha")?.state.status.nodes;
    let histories = nodes.values().flat_map(|status| &status.resources);
    let lines = histories.map(|(id, h)| (id, h.last.as_ref().map(|op| op.call_id), h.fail_count));
    Ok(format!("{:?}", lines.collect::<Vec<_>>()))
}

fn flood(lab: &Lab, from: &str, to: &str, time: Duration) -> Result<()> {
    node::exec(lab, to, &["sh", "-ec", REMOTE])?;
    let data = call(lab, from, to, DATA_PORT)?;
    for pid in node::daemon_pids(lab, to, "blockd")? {
        let threads =
            std::fs::read_dir(node::path(lab, to, &format!("/proc/{pid}/task"))?)?.count();
        ensure!(threads < 200, "crm-blockd has {threads} threads");
    }
    // A new worker on the other node has to connect again, among the strangers.
    let pids = node::daemon_pids(lab, from, "blockd")?;
    node::exec(lab, from, &["kill", "-HUP", pids.first().context("no crm-blockd")?])?;
    wait::until("a new worker", SOON, || {
        Ok((node::daemon_pids(lab, from, "blockd")? != pids).then_some(()))
    })?;
    let more = call(lab, from, to, DATA_PORT)?;
    cluster::wait_for_sync(lab, &lab.nodes()?)?;
    drop((data, more));
    let until = Instant::now() + time;
    while Instant::now() < until {
        let ports = [PORT, DATA_PORT, REMOTE_PORT].map(|port| call(lab, from, to, port));
        let _ports = ports.into_iter().collect::<Result<Vec<_>>>()?;
        let _roots = [knock(lab, to, "crmd.sock", 0)?, knock(lab, to, "blockd.sock", 0)?];
        let users = knock(lab, to, "crmd.sock", NOBODY)?;
        left_open(&users, 64)?;
        node::exec(lab, to, &["timeout", "60", "crm", "status"])?;
        wait::pause(ROUND);
    }
    let alive = "cd /run/far; grep -q crm /proc/$(cat pid)/cmdline || { cat log; false; }";
    node::exec(lab, to, &["sh", "-ec", alive]).context("`crm remote` has ended").map(drop)
}

#[test]
fn silent_connections_move_nothing_and_the_status_answers() -> Result<()> {
    let seconds = std::env::var("CRM_FLOOD_SECONDS").map_or(Ok(10), |text| text.parse())?;
    // The daemons start with the limit that systemd gives them.
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, 1024, most)?;
    let Some(stage) = Stage::playing("flood", TWO)? else { return Ok(()) };
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let lab = &stage.lab;
    let allow = |group: &str| -> Result<()> {
        cluster::configure(lab, &format!("property acl-read-only-groups={group}\ncommit\n"))?;
        lab.nodes()?.iter().try_for_each(|name| cluster::wait_idle(lab, name))
    };
    allow("staff")?;
    let before = operations(lab)?;
    let user = "setpriv --reuid=65534 --regid=65534 --clear-groups crm status 2>&1 || true";
    let said = node::exec(lab, "alpha", &["sh", "-c", user])?;
    ensure!(said.contains("has no role") && said.contains("acl-read-only-groups"), "{said}");
    left_open(&knock(lab, "alpha", "crmd.sock", NOBODY)?, 0)?;
    // The test keeps the group of root.
    allow("root")?;
    for (from, to) in [("alpha", "delta"), ("delta", "alpha")] {
        flood(lab, from, to, Duration::from_secs(seconds))?;
    }
    script::calm(lab)?;
    let after = operations(lab)?;
    ensure!(after == before, "before: {before}\nafter: {after}");
    stage.finish().map(drop)
}
