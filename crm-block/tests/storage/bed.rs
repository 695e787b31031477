//! Daemons with their directories and disks. The test plays the control plane.

use crate::client::Client;
use crate::common::{eventually, must, run};
use crm_proto::block::{
    Connection, DiskState, MetadataPlace, ReplicaSpec, Reply, Request, VolumeSpec, VolumeStatus,
};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const SIZE: u64 = 32 * MIB;
pub(crate) const CHILD: &str = "CRM_STORAGE_TEST_CHILD";
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

/// Where a replica has its metadata, and how its disk is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    Area,
    /// In files, with a label behind the volume.
    Labelled,
    /// In files, and the volume fills the disk.
    Filled,
}

/// Runs a test for each of the layouts, all at once.
pub(crate) fn for_each(layouts: &[Layout], test: impl Fn(Layout) + Sync) {
    std::thread::scope(|scope| {
        for layout in layouts {
            let thread = std::thread::Builder::new().name(format!("{layout:?}"));
            thread.spawn_scoped(scope, || test(*layout)).unwrap();
        }
    });
}

/// A mounted file system of a test.
struct Mount(PathBuf);

impl Drop for Mount {
    fn drop(&mut self) {
        run("fsfreeze", &["--unfreeze".as_ref(), &self.0]);
        run("umount", &["--lazy".as_ref(), &self.0]);
    }
}

/// A node with one daemon and, usually, one volume.
pub(crate) struct Node {
    pub(crate) spec: VolumeSpec,
    /// Value of `CRM_BLOCK_FRONT`.
    pub(crate) front: &'static str,
    keeper: Option<Child>,
    mounts: Vec<Mount>,
    dir: tempfile::TempDir,
}

/// Returns nodes that are not started, with a disk for each.
pub(crate) fn nodes<const N: usize>(layout: Layout, size: u64) -> [Node; N] {
    static BEDS: AtomicU8 = AtomicU8::new(2);
    let dirs = [(); N].map(|()| tempfile::tempdir_in("/var/tmp").unwrap());
    // On an address that others use too, a port could be taken before the node listens on it.
    let [.., high, low] = std::process::id().to_be_bytes();
    let host = Ipv4Addr::new(127, high, low, BEDS.fetch_add(1, Ordering::Relaxed));
    let ports = [(); N].map(|()| TcpListener::bind((host, 0)).unwrap());
    let replica = |i: usize| ReplicaSpec {
        links: Vec::new(),
        node: ["alpha", "beta", "gamma"][i].to_owned(),
        address: ports[i].local_addr().unwrap().to_string(),
        disk: dirs[i].path().join("disks/v").display().to_string(),
    };
    let replicas: Vec<ReplicaSpec> = (0..N).map(replica).collect();
    let mut names = replicas.iter().map(|replica| &replica.node);
    dirs.map(|dir| {
        let spec = serde_json::json!({
            "name": "v", "size_bytes": size, "device": dir.path().join("device"),
            "me": names.next(), "replicas": replicas, "day0": 4711, "assume_clean": true,
            "metadata_in_files": layout != Layout::Area,
        });
        let spec = serde_json::from_value(spec).unwrap();
        let node = Node { spec, front: "socket", keeper: None, mounts: Vec::new(), dir };
        ["data", "disks"].iter().for_each(|name| fs::create_dir(node.path(name)).unwrap());
        if layout == Layout::Labelled {
            node.set_disk_length(size + MIB);
        }
        node
    })
}

/// Starts nodes, waits until they are in sync, and makes the first one primary.
pub(crate) fn serve(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(Node::join);
    nodes.iter().for_each(Node::wait_in_sync);
    nodes[0].promote();
}

/// Returns replicas in sync. The first one is primary.
pub(crate) fn running<const N: usize>(layout: Layout) -> [Node; N] {
    let mut nodes = nodes(layout, SIZE);
    serve(&mut nodes);
    let place = if layout == Layout::Area { MetadataPlace::Disk } else { MetadataPlace::Files };
    assert_eq!(nodes[0].status().metadata, Some(place));
    nodes
}

/// Returns whether file systems can be mounted, and says so if not.
pub(crate) fn may_mount() -> bool {
    let able = nix::unistd::geteuid().is_root() && Path::new("/dev/loop-control").exists();
    if !able {
        eprintln!("SKIPPED: needs root and loop devices");
    }
    able
}

impl Node {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn disk(&self) -> File {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).open(self.path("disks/v")).unwrap()
    }

    pub(crate) fn set_disk_length(&self, length: u64) {
        self.disk().set_len(length).unwrap();
    }

    /// Returns what the disk holds, without asking the daemon.
    pub(crate) fn on_disk(&self, offset: u64, len: u64) -> Vec<u8> {
        let mut bytes = vec![0; usize::try_from(len).unwrap()];
        self.disk().read_exact_at(&mut bytes, offset).unwrap();
        bytes
    }

    /// Changes the disk behind the back of the daemon.
    pub(crate) fn put_on_disk(&self, offset: u64, bytes: &[u8]) {
        self.disk().write_all_at(bytes, offset).unwrap();
        self.disk().sync_all().unwrap();
    }

    pub(crate) fn snapshot(&self) -> Vec<u8> {
        fs::read(self.path("disks/v")).unwrap()
    }

    /// Mounts an empty file system at a directory of the node: tmpfs, or ext4 that can be frozen.
    pub(crate) fn mount(&mut self, name: &str, kind: &str, bytes: u64) {
        let (at, image) = (self.path(name), self.path(&format!("{name}.fs")));
        if kind == "tmpfs" {
            let size = format!("-osize={bytes}");
            must("mount", &["-ttmpfs".as_ref(), size.as_ref(), "none".as_ref(), &at]);
        } else {
            File::create(&image).unwrap().set_len(bytes).unwrap();
            must("mkfs.ext4", &["-q".as_ref(), &image]);
            must("mount", &["-oloop".as_ref(), &image, &at]);
        }
        self.mounts.push(Mount(at));
    }

    #[expect(clippy::disallowed_methods, reason = "the test starts the daemon itself")]
    pub(crate) fn start(&mut self) {
        fs::write(self.path("data/data.key"), "cd".repeat(32)).unwrap();
        let log = OpenOptions::new().create(true).append(true).open(self.path("log")).unwrap();
        let places = [("CRM_DATA_DIR", "data"), ("CRM_RUN_DIR", "run"), ("CRM_BLOCKD_SOCKET", "s")];
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.envs(places.map(|(variable, name)| (variable, self.path(name))));
        command.env(CHILD, "1").env("CRM_BLOCK_FRONT", self.front).stderr(log);
        self.keeper = Some(command.spawn().unwrap());
        self.wait_for_worker();
    }

    fn wait_for_worker(&self) {
        let answers = || self.try_ask(&Request::Status { volume: None }).is_ok();
        eventually("the daemon answers", LIMIT, answers);
    }

    /// Starts the daemon, defines the volume and brings it up.
    pub(crate) fn join(&mut self) {
        self.start();
        assert_eq!(self.define(), Reply::Ok);
        self.order("Up");
    }

    pub(crate) fn worker(&self) -> Option<Pid> {
        let pid = self.keeper.as_ref()?.id();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()?;
        Some(Pid::from_raw(children.split_whitespace().next()?.parse().ok()?))
    }

    /// Kills the worker, which the keeper then replaces.
    pub(crate) fn kill_worker(&self) {
        self.signal_worker(Signal::SIGKILL);
    }

    /// Sends the worker a signal that ends it, and waits for the next one.
    pub(crate) fn signal_worker(&self, signal: Signal) {
        let old = self.worker().unwrap();
        kill(old, signal).unwrap();
        eventually("a new worker", LIMIT, || self.worker().is_some_and(|new| new != old));
        self.wait_for_worker();
    }

    /// Ends the daemon as a power cut does, except that the page cache survives.
    pub(crate) fn cut_power(&mut self) {
        if self.keeper.is_some() {
            self.kill_both();
            fs::remove_dir_all(self.path("run")).unwrap();
        }
    }

    /// Ends the daemon in order, which removes its devices.
    pub(crate) fn end(&mut self) {
        let Some(mut keeper) = self.keeper.take() else { return };
        kill(Pid::from_raw(keeper.id().cast_signed()), Signal::SIGTERM).unwrap();
        keeper.wait().unwrap();
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.path("log")).unwrap());
        }
    }

    /// Kills the keeper and the worker.
    pub(crate) fn kill_both(&mut self) {
        let worker = self.worker();
        let Some(mut keeper) = self.keeper.take() else { return };
        keeper.kill().unwrap();
        keeper.wait().unwrap();
        if let Some(worker) = worker.filter(|worker| kill(*worker, Signal::SIGKILL).is_ok()) {
            let threads =
                || fs::read_dir(format!("/proc/{worker}/task")).map_or(0, Iterator::count);
            let files = || fs::read_dir(format!("/proc/{worker}/fd")).map_or(0, Iterator::count);
            eventually("the worker ends", LIMIT, || threads() <= 1 && files() == 0);
        }
    }

    fn try_ask(&self, request: &Request) -> io::Result<Reply> {
        ask_at(&self.path("s"), request)
    }

    pub(crate) fn ask(&self, request: &Request) -> Reply {
        self.try_ask(request).unwrap()
    }

    pub(crate) fn define(&self) -> Reply {
        self.ask(&Request::Define(Box::new(self.spec.clone())))
    }

    /// Sends a request that names only the volume.
    pub(crate) fn request(&self, kind: &str) -> Reply {
        let request = serde_json::json!({ kind: { "volume": self.spec.name } });
        self.ask(&serde_json::from_value(request).unwrap())
    }

    pub(crate) fn order(&self, kind: &str) {
        assert_eq!(self.request(kind), Reply::Ok, "{kind}");
    }

    pub(crate) fn promote(&self) {
        assert_eq!(self.ask(&Request::Promote { volume: "v".into(), lost: vec![] }), Reply::Ok);
    }

    /// Lets this primary go on without its peer, as soon as it waits for it.
    pub(crate) fn go_on_alone(&self) {
        let status = self.wait("the peer is missed", |status| status.suspended.is_some());
        let (peers, epoch) = (vec![status.peers[0].node.clone()], status.epoch + 2);
        assert_eq!(self.ask(&Request::Drop { volume: "v".into(), peers, epoch }), Reply::Ok);
    }

    pub(crate) fn status(&self) -> VolumeStatus {
        let Reply::Status(mut all) = self.request("Status") else { panic!("no such volume") };
        all.remove(0)
    }

    pub(crate) fn wait(&self, what: &str, test: impl Fn(&VolumeStatus) -> bool) -> VolumeStatus {
        let mut last = None;
        eventually(what, LIMIT, || test(last.insert(self.status())));
        last.unwrap()
    }

    pub(crate) fn wait_in_sync(&self) {
        self.wait("in sync", |status| {
            let mut peers =
                status.peers.iter().map(|p| (p.connection, p.disk, p.out_of_sync_bytes));
            status.disk == DiskState::UpToDate
                && peers.all(|peer| peer == (Connection::Connected, DiskState::UpToDate, 0))
        });
    }

    /// Writes and flushes, and waits until this node's peer has stored a checkpoint after that.
    pub(crate) fn write_for_good(&self, offset: u64, len: u64, seed: u8) {
        self.client().fill(offset, len, seed);
        let before = self.status().checkpoint;
        self.client().fill(self.spec.size_bytes - 4096, 4096, seed);
        self.wait("a checkpoint", |status| status.confirmed_checkpoint > before);
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(&self.path("run/nbd/v.sock"))
    }

    /// Returns how many lines of the log contain `words`.
    pub(crate) fn logged(&self, words: &str) -> usize {
        fs::read_to_string(self.path("log")).unwrap().matches(words).count()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() && self.keeper.is_some() {
            let status = self.try_ask(&Request::Status { volume: None });
            eprintln!(
                "{}: {status:?}\n{}",
                self.spec.me,
                fs::read_to_string(self.path("log")).unwrap()
            );
        }
        self.mounts.clear();
        self.cut_power();
    }
}

/// Sends a request to the control socket of a daemon.
pub(crate) fn ask_at(socket: &Path, request: &Request) -> io::Result<Reply> {
    let mut socket = UnixStream::connect(socket)?;
    socket.set_read_timeout(Some(LIMIT))?;
    writeln!(socket, "{}", serde_json::to_string(request)?)?;
    let line = BufReader::new(socket).lines().next().ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(serde_json::from_str(&line?)?)
}

/// Returns why a request was refused.
pub(crate) fn refusal(reply: Reply) -> String {
    let Reply::Refused { code, why } = reply else { panic!("not refused: {reply:?}") };
    format!("{code}: {why}")
}
