//! Runs two daemons on one machine, one of them with a real block device. Kills workers under load
//! and compares the replicas byte by byte. Needs root and FUSE with loop devices (or ublk or NBD);
//! otherwise the tests are skipped with a message.

#![expect(
    clippy::unwrap_used,
    clippy::print_stderr,
    clippy::print_stdout,
    clippy::panic,
    reason = "a test with its own harness"
)]

use crm_proto::block::{DiskState, Event, ReplicaSpec, Reply, Request, VolumeSpec, VolumeStatus};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

mod common;

const SIZE: u64 = 128 << 20;
const CHILD: &str = "CRM_PAIR_TEST_CHILD";
const LIMIT: Duration = Duration::from_secs(40);

fn main() -> ExitCode {
    if std::env::var_os(CHILD).is_some() {
        return crm_block::main(Vec::new());
    }
    common::harness(&TESTS)
}

fn able() -> bool {
    let able = nix::unistd::geteuid().is_root()
        && Path::new("/dev/fuse").exists()
        && Path::new("/dev/loop-control").exists();
    if !able {
        eprintln!("SKIPPED: needs root, /dev/fuse and loop devices");
    }
    able
}

const TESTS: [common::Test; 12] = [
    ("a_first_report_can_be_answered_at_once", a_first_report_can_be_answered_at_once),
    ("the_released_build_is_a_peer_until_its_upgrade", the_released_build_is_a_peer),
    ("a_primary_tries_a_silent_peer_less_often", a_primary_tries_a_silent_peer_less_often),
    ("a_worker_that_hangs_is_replaced", a_worker_that_hangs_is_replaced),
    ("a_peer_behind_a_wrong_mtu_is_not_met", a_peer_behind_a_wrong_mtu_is_not_met),
    ("a_refused_peer_is_logged_once", a_refused_peer_is_logged_once),
    ("missing_protection_is_reported", missing_protection_is_reported),
    ("a_port_is_free_when_its_last_volume_is_down", a_port_is_free_when_its_last_volume_is_down),
    (
        "a_mounted_volume_outlives_its_keeper_and_a_request_to_end",
        a_mounted_volume_outlives_its_keeper_and_a_request_to_end,
    ),
    ("pair_survives_kills_of_its_workers", || pair_survives_kills(&["env"])),
    ("pair_survives_kills_without_io_uring", || {
        pair_survives_kills(&["env", "CRM_BLOCK_IO=threads"]);
    }),
    (
        "small_sectors_are_written_one_by_one_and_survive_a_resync",
        small_sectors_are_written_one_by_one_and_survive_a_resync,
    ),
];

struct Daemon {
    dir: PathBuf,
    child: Child,
}

/// Starts the daemon, as a supervisor would.
fn spawn(dir: &Path) -> Child {
    command(dir, &["env"]).spawn().unwrap()
}

/// Returns the command that runs the daemon through the program `through`.
#[expect(clippy::disallowed_methods, reason = "the test starts the daemon itself")]
fn command(dir: &Path, through: &[&str]) -> Command {
    fs::create_dir_all(dir.join("data")).unwrap();
    fs::write(dir.join("data/data.key"), "ab".repeat(32)).unwrap();
    let mut command = Command::new(through[0]);
    command
        .args(&through[1..])
        .arg(std::env::current_exe().unwrap())
        .env(CHILD, "1")
        .env("CRM_DATA_DIR", dir.join("data"))
        .env("CRM_RUN_DIR", dir.join("run"))
        .env("CRM_BLOCKD_SOCKET", dir.join("sock"));
    command
}

impl Daemon {
    fn start(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), child: spawn(dir) }
    }

    /// Starts a daemon that logs to a file, with the volume up.
    fn with_log(dir: &Path, through: &[&str], spec: &VolumeSpec) -> Self {
        let (dir, mut command) = (dir.join(&spec.me), command(&dir.join(&spec.me), through));
        let log = File::create(dir.join("log")).unwrap();
        let daemon =
            Self { dir, child: command.env_remove("CRM_LOG").stderr(log).spawn().unwrap() };
        daemon.must(&Request::Define(Box::new(spec.clone())));
        daemon.must(&Request::Up { volume: "v".into() });
        daemon
    }

    /// Returns the number of lines in that log that contain `part`.
    fn logged(&self, part: &str) -> usize {
        let log = fs::read_to_string(self.dir.join("log")).unwrap();
        log.lines().filter(|line| line.contains(part)).count()
    }

    fn socket(&self) -> UnixStream {
        let end = Instant::now() + LIMIT;
        loop {
            match UnixStream::connect(self.dir.join("sock")) {
                Ok(stream) => return stream,
                Err(error) => assert!(Instant::now() < end, "{}: {error}", self.dir.display()),
            }
            common::pause(20);
        }
    }

    /// Sends a request, and repeats it if the worker dies before it replies.
    fn ask(&self, request: &Request) -> Reply {
        let end = Instant::now() + LIMIT;
        loop {
            let mut stream = self.socket();
            let text = serde_json::to_string(request).unwrap() + "\n";
            let mut line = String::new();
            let sent = stream
                .write_all(text.as_bytes())
                .and_then(|()| BufReader::new(stream).read_line(&mut line));
            match sent {
                Ok(n) if n > 0 => return serde_json::from_str(&line).unwrap(),
                other => assert!(Instant::now() < end, "{request:?}: {other:?}"),
            }
        }
    }

    fn must(&self, request: &Request) {
        assert_eq!(self.ask(request), Reply::Ok, "{request:?}");
    }

    fn status(&self) -> VolumeStatus {
        match self.ask(&Request::Status { volume: Some("v".into()) }) {
            Reply::Status(all) => all.into_iter().next().unwrap(),
            other => panic!("{other:?}"),
        }
    }

    fn wait(&self, what: &str, test: impl Fn(&VolumeStatus) -> bool) {
        let end = Instant::now() + LIMIT;
        loop {
            let status = self.status();
            if test(&status) {
                return;
            }
            assert!(Instant::now() < end, "{what}: {status:#?}");
            common::pause(20);
        }
    }

    fn wait_in_sync(&self) {
        self.wait("in sync", |s| {
            s.disk == DiskState::UpToDate
                && s.peers.iter().all(|p| p.disk == DiskState::UpToDate && p.out_of_sync_bytes == 0)
        });
    }

    fn worker(&self) -> Pid {
        let pid = self.child.id();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
        Pid::from_raw(children.split_whitespace().next().unwrap().parse().unwrap())
    }

    fn kill_worker(&self) {
        kill(self.worker(), Signal::SIGKILL).unwrap();
    }

    fn ask_to_end(&self) {
        kill(Pid::from_raw(i32::try_from(self.child.id()).unwrap()), Signal::SIGTERM).unwrap();
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            self.ask_to_end();
        }
        if let Err(error) = self.child.wait() {
            eprintln!("{error}");
        }
    }
}

/// Plays the control plane: lets the primary continue without every peer that it asks about.
fn answer_questions(daemon: &Daemon, dir: PathBuf) {
    let stream = daemon.socket();
    std::thread::spawn(move || {
        let mut epoch = 1;
        let mut stream = stream;
        stream.write_all(b"\"Watch\"\n").unwrap();
        for line in BufReader::new(stream).lines().skip(1) {
            let Ok(line) = line else { return };
            if let Event::MayIDrop { volume, peers, .. } = serde_json::from_str(&line).unwrap() {
                epoch += 1;
                let request = Request::Drop { volume, peers, epoch };
                let mut other = UnixStream::connect(dir.join("sock")).unwrap();
                other
                    .write_all((serde_json::to_string(&request).unwrap() + "\n").as_bytes())
                    .unwrap();
                let mut reply = String::new();
                BufReader::new(other).read_line(&mut reply).unwrap();
            }
        }
    });
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

fn specs(dir: &Path, device: &str) -> Vec<VolumeSpec> {
    let names = ["alpha", "beta"];
    let replicas: Vec<ReplicaSpec> = names
        .iter()
        .map(|n| ReplicaSpec {
            links: Vec::new(),
            node: (*n).to_owned(),
            address: format!("127.0.0.1:{}", free_port()),
            disk: dir.join(format!("{n}.img")).display().to_string(),
        })
        .collect();
    let spec = |me: &&str| VolumeSpec {
        name: "v".into(),
        size_bytes: SIZE,
        device: format!("{device}-{me}"),
        me: (*me).to_owned(),
        replicas: replicas.clone(),
        day0: 4711,
        first_generation: None,
        owner: None,
        added: None,
        first_checkpoint: 0,
        assume_clean: true,
        small_sectors: false,
        thin: false,
        asks_before_resync: false,
        recorded: false,
        create: true,
        verify_every_s: None,
        resync_rate: None,
        force: false,
        force_if_refused: false,
        must_be_blank: false,
        must_be_untouched: false,
        force_number: None,
        cloned_from: None,
        metadata_in_files: false,
        skip_flushes: false,
        owes_proof: false,
        membership: None,
        far: [].into(),
        max_lag: None,
    };
    names.iter().map(spec).collect()
}

/// Writes to the device and syncs repeatedly. Any error fails the test.
fn load(
    device: &str,
    stop: Arc<AtomicBool>,
    rounds: Arc<AtomicU64>,
) -> std::thread::JoinHandle<()> {
    let file: File = OpenOptions::new().read(true).write(true).open(device).unwrap();
    std::thread::spawn(move || {
        let mut round = 0u64;
        while !stop.load(Ordering::Acquire) {
            round += 1;
            let block = vec![u8::try_from(round % 251).unwrap() + 1; 16384];
            for i in 0..16u64 {
                let at = (round * 37 + i * 97) % (SIZE / 16384) * 16384;
                file.write_all_at(&block, at).expect("the device never fails");
            }
            file.sync_data().expect("the device never fails");
            rounds.store(round, Ordering::Release);
        }
    })
}

fn progress(rounds: &AtomicU64) {
    let (from, end) = (rounds.load(Ordering::Acquire), Instant::now() + LIMIT);
    while rounds.load(Ordering::Acquire) < from + 20 {
        assert!(Instant::now() < end, "no progress after round {from}");
        common::pause(10);
    }
}

/// A mounted file system. Dropping it unmounts.
struct Mounted(PathBuf);

impl Mounted {
    fn write(&self, name: &str) {
        let mut file = File::create(self.0.join(name)).unwrap();
        file.write_all(name.as_bytes()).unwrap();
        file.sync_all().unwrap();
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        drop(common::run("umount", &[&self.0]));
        // A namespace of another test may have a copy of the mount. It goes with the mount point.
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("{} stays: {error}", self.0.display());
        }
    }
}

fn a_mounted_volume_outlives_its_keeper_and_a_request_to_end() {
    if !able() {
        return;
    }
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let mut spec = specs(dir.path(), &format!("{}/dev", dir.path().display())).remove(0);
    spec.replicas.truncate(1);
    let (device, disk) = (PathBuf::from(&spec.device), PathBuf::from(&spec.replicas[0].disk));
    let mut daemon = Daemon::start(&dir.path().join("a"));
    daemon.must(&Request::Define(Box::new(spec)));
    daemon.must(&Request::Up { volume: "v".into() });
    common::eventually("the disk", LIMIT, || daemon.status().disk == DiskState::UpToDate);
    daemon.must(&Request::Promote { volume: "v".into(), lost: vec![] });
    common::must("mkfs.ext4", &[Path::new("-q"), &device]);
    let mounted = Mounted(dir.path().join("mnt"));
    fs::create_dir(&mounted.0).unwrap();
    common::must("mount", &[&device, &mounted.0]);

    daemon.child.kill().unwrap();
    daemon.child.wait().unwrap();
    mounted.write("without-a-keeper");
    daemon.child = spawn(&daemon.dir);
    let keeper = daemon.child.id();
    common::eventually("the next keeper to have the device", LIMIT, || common::holds_fuse(keeper));
    for attempt in 1..=2 {
        daemon.ask_to_end();
        common::pause(1500);
        assert!(daemon.child.try_wait().unwrap().is_none(), "ended while a device is mounted");
        assert!(daemon.status().primary);
        mounted.write(&format!("asked-{attempt}-times-to-end"));
    }
    drop(mounted);
    common::eventually("the end", LIMIT, || daemon.child.try_wait().unwrap().is_some());
    assert!(daemon.child.wait().unwrap().success());
    common::must("fsck.ext4", &[Path::new("-fn"), &disk]);
    let list = common::run("debugfs", &[Path::new("-R"), Path::new("ls -p /"), &disk]).stdout;
    let list = String::from_utf8(list).unwrap();
    for name in ["without-a-keeper", "asked-1-times-to-end", "asked-2-times-to-end"] {
        assert!(list.contains(&format!("/{name}/{}/", name.len())), "{name}: {list}");
    }
}

fn pair_survives_kills(through: &[&str]) {
    if !able() {
        return;
    }
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let device = format!("{}/dev", dir.path().display());
    let specs = specs(dir.path(), &device);
    let [a, b] = ["a", "b"].map(|name| {
        let dir = dir.path().join(name);
        Daemon { child: command(&dir, through).spawn().unwrap(), dir }
    });
    for (daemon, spec) in [(&a, &specs[0]), (&b, &specs[1])] {
        daemon.must(&Request::Define(Box::new(spec.clone())));
        daemon.must(&Request::Up { volume: "v".into() });
    }
    a.wait_in_sync();
    b.wait_in_sync();
    a.must(&Request::Promote { volume: "v".into(), lost: vec![] });
    let refused = b.ask(&Request::Promote { volume: "v".into(), lost: vec![] });
    assert!(
        matches!(refused, Reply::Refused { ref code, .. } if code == "peer-primary"),
        "{refused:?}"
    );

    let (stop, rounds) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let writer = load(&specs[0].device, Arc::clone(&stop), Arc::clone(&rounds));
    progress(&rounds);
    for kill_no in 1..=3 {
        a.kill_worker();
        progress(&rounds);
        eprintln!("primary's worker killed {kill_no} times, writes went on");
        a.wait_in_sync();
    }
    answer_questions(&a, dir.path().join("a"));
    b.kill_worker();
    progress(&rounds);
    a.wait_in_sync();
    b.wait_in_sync();
    stop.store(true, Ordering::Release);
    assert!(writer.join().is_ok(), "the writer saw an error");

    a.must(&Request::Demote { volume: "v".into() });
    let (one, two) = (
        fs::read(dir.path().join("alpha.img")).unwrap(),
        fs::read(dir.path().join("beta.img")).unwrap(),
    );
    // Behind the volume, each disk has its own metadata.
    let blocks = one.chunks(4096).zip(two.chunks(4096));
    let differs = blocks.take(usize::try_from(SIZE / 4096).unwrap()).position(|(x, y)| x != y);
    assert_eq!(differs, None, "replicas differ");
    b.wait("no primary", |s| !s.peers[0].primary);
    b.must(&Request::Promote { volume: "v".into(), lost: vec![] });
    b.must(&Request::Demote { volume: "v".into() });
    for daemon in [&a, &b] {
        daemon.must(&Request::Down { volume: "v".into() });
        daemon.must(&Request::Undefine { volume: "v".into(), checkpoint: None, membership: None });
    }
}

fn small_sectors_are_written_one_by_one_and_survive_a_resync() {
    use std::os::unix::fs::OpenOptionsExt;
    if !able() {
        return;
    }
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let specs = specs(dir.path(), &format!("{}/dev", dir.path().display()));
    let [a, b] = ["a", "b"].map(|name| Daemon::start(&dir.path().join(name)));
    for (daemon, spec) in [&a, &b].into_iter().zip(&specs) {
        daemon.must(&Request::Define(Box::new(VolumeSpec { small_sectors: true, ..spec.clone() })));
        daemon.must(&Request::Up { volume: "v".into() });
    }
    a.wait_in_sync();
    a.must(&Request::Promote { volume: "v".into(), lost: vec![] });
    answer_questions(&a, dir.path().join("a"));
    let file = OpenOptions::new()
        .write(true)
        .custom_flags(nix::libc::O_DIRECT)
        .open(&specs[0].device)
        .unwrap();
    // Three writers take turns within each block.
    let write = |first: u8| {
        for sector in (first..240).step_by(3) {
            if sector == 120 {
                b.kill_worker();
            }
            let data = crm_block::aligned::AlignedBuf::from_slice(&[sector; 512]);
            file.write_all_at(&data, u64::from(sector) * 512).unwrap();
        }
    };
    std::thread::scope(|scope| (0..3).for_each(|first| drop(scope.spawn(move || write(first)))));
    drop(file);
    b.wait_in_sync();
    a.wait_in_sync();
    a.must(&Request::Demote { volume: "v".into() });
    let wanted: Vec<u8> = (0..240).flat_map(|sector| [sector; 512]).collect();
    for disk in ["alpha.img", "beta.img"] {
        assert!(fs::read(dir.path().join(disk)).unwrap().starts_with(&wanted), "{disk}");
    }
}

fn a_port_is_free_when_its_last_volume_is_down() {
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let spec = specs(dir.path(), &format!("{}/dev", dir.path().display())).remove(1);
    let is_free = || TcpListener::bind(&spec.replicas[1].address).is_ok();
    let daemon = Daemon::start(&dir.path().join("b"));
    let names = ["v", "w"];
    for name in names {
        let mut spec = VolumeSpec { name: name.into(), ..spec.clone() };
        spec.device += name;
        spec.replicas[1].disk += name;
        daemon.must(&Request::Define(Box::new(spec)));
    }
    for _ in 0..2 {
        names.iter().for_each(|name| daemon.must(&Request::Up { volume: (*name).into() }));
        for name in names {
            assert!(!is_free(), "{name} needs the port");
            daemon.must(&Request::Down { volume: name.into() });
        }
        assert!(is_free());
    }
}

/// The control plane does so, and sends no order again that was refused for a volume that is down.
fn a_first_report_can_be_answered_at_once() {
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let spec = specs(dir.path(), &format!("{}/dev", dir.path().display())).remove(1);
    let daemon = Daemon::start(&dir.path().join("b"));
    daemon.must(&Request::Define(Box::new(spec)));
    let is_up = |line: &str| matches!(serde_json::from_str(line).unwrap(), Event::Changed(status) if status.up);
    for round in 0..100 {
        daemon.must(&Request::Down { volume: "v".into() });
        let mut orders = daemon.socket();
        let mut watcher = daemon.socket();
        watcher.set_read_timeout(Some(LIMIT)).unwrap();
        watcher.write_all(b"\"Watch\"\n").unwrap();
        let mut events = BufReader::new(watcher).lines().map(Result::unwrap);
        events.next().unwrap();
        let begin = serde_json::to_string(&Request::Begin { volume: "v".into() }).unwrap() + "\n";
        let mut reply = String::new();
        std::thread::scope(|scope| {
            scope.spawn(|| daemon.must(&Request::Up { volume: "v".into() }));
            assert!(events.any(|line| is_up(&line)));
            orders.write_all(begin.as_bytes()).unwrap();
            BufReader::new(orders).read_line(&mut reply).unwrap();
        });
        assert_eq!(serde_json::from_str::<Reply>(&reply).unwrap(), Reply::Ok, "round {round}");
    }
}

/// A process that is stopped. Dropping it lets the process go on, if it still exists.
struct Stopped(Pid);

impl Stopped {
    fn new(pid: Pid) -> Self {
        kill(pid, Signal::SIGSTOP).unwrap();
        Self(pid)
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        if let Err(error) = kill(self.0, Signal::SIGCONT) {
            eprintln!("continue {}: {error}", self.0);
        }
    }
}

fn a_worker_that_hangs_is_replaced() {
    if !able() {
        return;
    }
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let mut spec = specs(dir.path(), &format!("{}/dev", dir.path().display())).remove(0);
    spec.replicas.truncate(1);
    let daemon = Daemon::with_log(dir.path(), &["env"], &spec);
    daemon.wait_in_sync();
    daemon.must(&Request::Promote { volume: "v".into(), lost: vec![] });
    let (stop, rounds) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let writer = load(&spec.device, Arc::clone(&stop), Arc::clone(&rounds));
    let outcome = std::panic::catch_unwind(|| {
        let worker = daemon.worker();
        // The worker alone stands for 2 s, and between them the whole machine for 5 s.
        let stopped = Stopped::new(worker);
        common::pause(1000);
        let keeper = Stopped::new(Pid::from_raw(i32::try_from(daemon.child.id()).unwrap()));
        common::pause(5000);
        drop(keeper);
        common::pause(1000);
        drop(stopped);
        progress(&rounds);
        assert_eq!(daemon.worker(), worker);
        let _stopped = Stopped::new(worker);
        common::eventually("the kill", Duration::from_secs(10), || daemon.logged("hangs") == 1);
        progress(&rounds);
        assert_ne!(daemon.worker(), worker);
    });
    stop.store(true, Ordering::Release);
    assert!(writer.join().is_ok(), "the writer saw an error");
    outcome.unwrap();
}

/// A network on the way to beta that counts connections, and can lose large packets.
#[derive(Default)]
struct Network {
    calls: AtomicU64,
    /// In the direction to beta, and in the one from it.
    narrow: [AtomicBool; 2],
    /// Each connection falls silent soon after it was made.
    fades: AtomicBool,
}

impl Network {
    /// Returns the network, and alpha and beta at its ends.
    fn between(
        dir: &Path,
        specs: &mut [VolumeSpec],
        narrow: [bool; 2],
    ) -> (Arc<Self>, [Daemon; 2]) {
        let network = Arc::new(Self { narrow: narrow.map(AtomicBool::new), ..Self::default() });
        let door = TcpListener::bind("127.0.0.1:0").unwrap();
        let here = door.local_addr().unwrap().to_string();
        let beta = std::mem::replace(&mut specs[0].replicas[1].address, here);
        let shared = Arc::clone(&network);
        std::thread::spawn(move || {
            for near in door.incoming().flatten() {
                let Ok(far) = TcpStream::connect(&beta) else { continue };
                shared.calls.fetch_add(1, Ordering::Relaxed);
                for (way, (from, to)) in [(&near, &far), (&far, &near)].into_iter().enumerate() {
                    let (from, to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    let shared = Arc::clone(&shared);
                    std::thread::spawn(move || shared.carry(from, to, way));
                }
            }
        });
        (network, [0, 1].map(|i| Daemon::with_log(dir, &["env"], &specs[i])))
    }

    /// TCP delivers nothing after a lost packet, not even the end of the connection.
    fn carry(&self, mut from: TcpStream, mut to: TcpStream, way: usize) -> std::io::Result<()> {
        let (began, mut bytes) = (Instant::now(), vec![0; 1 << 16]);
        while let Ok(n @ 1..) = from.read(&mut bytes) {
            let faded = began.elapsed().as_millis() > 500 && self.fades.load(Ordering::Relaxed);
            if faded || (n > 1000 && self.narrow[way].load(Ordering::Relaxed)) {
                return std::io::copy(&mut from, &mut std::io::sink()).map(drop);
            }
            to.write_all(&bytes[..n])?;
        }
        to.shutdown(std::net::Shutdown::Write)
    }

    fn wait_for_calls(&self, more: u64) {
        let wanted = self.calls.load(Ordering::Relaxed) + more;
        common::eventually("calls", LIMIT, || self.calls.load(Ordering::Relaxed) >= wanted);
    }
}

fn a_peer_behind_a_wrong_mtu_is_not_met() {
    let test = |narrow| {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let (network, both) = Network::between(dir.path(), &mut specs(dir.path(), "/no"), narrow);
        network.wait_for_calls(3);
        for daemon in &both {
            assert_eq!(daemon.status().counters.sent, 0, "the state machine has met the peer");
        }
        assert_eq!(both[0].logged("check the MTU"), 1);
        network.narrow.iter().for_each(|way| way.store(false, Ordering::Relaxed));
        both.iter().for_each(Daemon::wait_in_sync);
    };
    std::thread::scope(|scope| {
        scope.spawn(|| test([true, false]));
        test([false, true]);
    });
}

fn a_primary_tries_a_silent_peer_less_often() {
    if !able() {
        return;
    }
    let test = |primary: usize| {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let mut specs = specs(dir.path(), &format!("{}/dev", dir.path().display()));
        let (network, both) = Network::between(dir.path(), &mut specs, [false; 2]);
        both.iter().for_each(Daemon::wait_in_sync);
        let (primary, secondary) = (&both[primary], &both[1 - primary]);
        primary.must(&Request::Promote { volume: "v".into(), lost: vec![] });
        answer_questions(primary, primary.dir.clone());
        network.fades.store(true, Ordering::Relaxed);
        common::eventually("the pause", LIMIT, || primary.logged("tried less often") == 1);
        assert_eq!(secondary.logged("tried less often"), 0);
        network.fades.store(false, Ordering::Relaxed);
        both.iter().for_each(Daemon::wait_in_sync);
    };
    // One of the two connects, the other one accepts.
    std::thread::scope(|scope| {
        scope.spawn(|| test(0));
        test(1);
    });
}

/// Unpacks the build of commit 8f64f37, if it lies beside that of `CRM_RELEASED`.
fn released(dir: &Path) -> Option<PathBuf> {
    let first = PathBuf::from(std::env::var_os("CRM_RELEASED").unwrap_or_default());
    let packed = first.with_file_name("../8f64f37/crm-x86_64.xz");
    if !packed.exists() {
        eprintln!("SKIPPED: the released build is not in {}", packed.display());
        return None;
    }
    let program = dir.join("crm");
    fs::write(&program, common::run("xz", &[Path::new("-dc"), &packed]).stdout).unwrap();
    common::must("chmod", &[Path::new("+x"), &program]);
    Some(program)
}

fn the_released_build_is_a_peer() {
    let place = tempfile::tempdir_in("/var/tmp").unwrap();
    let Some(program) = able().then(|| released(place.path())).flatten() else { return };
    let line = format!("exec {} blockd", program.display());
    // The old build calls, and is called.
    for old in [0, 1] {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let specs = specs(dir.path(), &format!("{}/dev", dir.path().display()));
        let start = |at: usize, through: &[&str]| {
            let spec = VolumeSpec { metadata_in_files: true, ..specs[at].clone() };
            Daemon::with_log(dir.path(), through, &spec)
        };
        let (before, new) = (start(old, &["sh", "-c", &line]), start(1 - old, &["env"]));
        let write = |daemon: &Daemon, at: usize, byte: u8| {
            daemon.wait_in_sync();
            daemon.must(&Request::Promote { volume: "v".into(), lost: vec![] });
            let file = OpenOptions::new().write(true).open(&specs[at].device).unwrap();
            file.write_all_at(&[byte; 1 << 16], 0).and_then(|()| file.sync_all()).unwrap();
            drop(file);
            for replica in &specs[0].replicas {
                let mut read = vec![0; 1 << 16];
                File::open(&replica.disk).unwrap().read_exact_at(&mut read, 0).unwrap();
                assert!(read.iter().all(|got| *got == byte), "{} lacks {byte}", replica.node);
            }
            daemon.must(&Request::Demote { volume: "v".into() });
        };
        write(&new, 1 - old, 1);
        before.wait("the demotion", |status| !status.peers[0].primary);
        write(&before, old, 2);
        new.wait("the demotion", |status| !status.peers[0].primary);
        drop(before);
        let after = start(old, &["env"]);
        after.wait_in_sync();
        assert_eq!(after.status().peers[0].resynced_bytes, 0);
        write(&after, old, 3);
        assert_eq!(new.status().peers[0].links.len(), 1, "they have a session now");
    }
}

fn a_refused_peer_is_logged_once() {
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let mut specs = specs(dir.path(), "/no");
    specs[1].size_bytes *= 2;
    specs[1].day0 += 1;
    let (_network, both) = Network::between(dir.path(), &mut specs, [false; 2]);
    common::eventually("the refusal", LIMIT, || both[0].logged("the peer is refused") > 0);
    // Each attempt sends one greeting, which counts as its header.
    let wanted = both[0].status().counters.sent + 4 * crm_replica::wire::head_len();
    both[0].wait("four more attempts", |status| status.counters.sent >= wanted);
    assert_eq!(both.each_ref().map(|daemon| daemon.logged("the peer is refused")), [1, 1]);
}

fn missing_protection_is_reported() {
    if !able() {
        return;
    }
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let through = ["setpriv", "--bounding-set=-sys_resource", "--inh-caps=-sys_resource"];
    let daemon = Daemon::with_log(dir.path(), &through, &specs(dir.path(), "/no")[0]);
    let status = daemon.status();
    assert!(status.unprotected.is_some_and(|why| why.contains("CAP_SYS_RESOURCE")));
    assert_eq!((status.problem, daemon.logged("memory pressure")), (None, 1));
}
