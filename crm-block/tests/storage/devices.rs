//! Who has a device open, and where its path leads. These tests need root, FUSE and loop devices.

use crate::bed::{self, LIMIT, Layout, Node, SIZE};
use crate::common::{eventually, must, pause, run};
use crm_proto::block::lease::{Fitness, Lease, Presence, Right, Wish};
use crm_proto::block::{Attachment, Reply, Request, Usage};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use std::any::Any;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

/// Many times as long as a daemon takes to end a use, in milliseconds.
const LONG: u16 = 1500;

/// A node with one replica, whose volume has a real device.
struct Host {
    node: Node,
    device: PathBuf,
    /// What the control plane has told the node, if the volume has leases.
    told: Option<Arc<Mutex<Attachment>>>,
    _devices: tempfile::TempDir,
}

impl Host {
    fn start(front: &'static str) -> Option<Self> {
        if !bed::may_mount() {
            return None;
        }
        let ([mut node], _devices) =
            (bed::nodes(Layout::Area, SIZE), tempfile::tempdir_in("/dev").unwrap());
        let device = _devices.path().join("v");
        (node.front, node.spec.device) = (front, device.display().to_string());
        node.join();
        node.wait_in_sync();
        Some(Self { node, device, told: None, _devices })
    }

    /// Gives the volume `auto-promote`, and answers its wishes as the cluster does.
    fn leased(front: &'static str) -> Option<Self> {
        let mut host = Self::start(front)?;
        let spec = &host.node.spec;
        let attachment = serde_json::json!({
            "volume": spec.name, "day0": spec.day0, "me": spec.me, "size_bytes": SIZE,
            "device": spec.device, "small_sectors": false, "auto_promote": true,
            "replicas": { "alpha": [] }, "lease": Lease::default(),
        });
        let told = Arc::new(Mutex::new(serde_json::from_value(attachment).unwrap()));
        let socket = host.node.path("s");
        let weak = Arc::downgrade(&told);
        std::thread::spawn(move || {
            while let Some(told) = weak.upgrade() {
                // There is no answer while a worker is replaced.
                grant(&socket, &mut told.lock().unwrap()).unwrap_or_else(|e| eprintln!("{e}"));
                drop(told);
                pause(20);
            }
        });
        host.told = Some(told);
        eventually("the device", LIMIT, || host.device.exists());
        host.wait_until_unused();
        Some(host)
    }

    fn usage(&self) -> Usage {
        let Reply::Usage(mut all) = self.node.request("Usage") else { panic!("no usage") };
        all.remove(0)
    }

    fn wait_until_unused(&self) {
        let unused = |usage: Usage| usage.wish.is_none() && usage.problem.is_none();
        eventually("the end of the use", LIMIT, || unused(self.usage()));
    }

    fn change_lease(&self, change: impl FnOnce(&mut Lease)) {
        let lease = &mut self.told.as_ref().unwrap().lock().unwrap().lease;
        lease.epoch += 1;
        change(lease);
    }

    fn sh(&self, line: &str) {
        must("sh", &["-ec".as_ref(), line.as_ref(), "sh".as_ref(), &self.device]);
    }

    fn read(&self) -> std::io::Result<[u8; 4]> {
        let mut word = [0; 4];
        File::open(&self.device)?.read_exact_at(&mut word, 0).map(|()| word)
    }

    fn write(&self, word: &str) {
        self.sh(&format!("printf {word} | dd of=$1 conv=notrunc,fsync status=none"));
    }

    fn kernel_node(&self) -> PathBuf {
        let minor = nix::sys::stat::minor(fs::metadata(&self.device).unwrap().rdev());
        format!("/dev/loop{minor}").into()
    }

    /// Puts a loop device on a new file that begins with `word`.
    fn other_disk(&self, word: &str) -> Loop {
        let file = self.node.path(word);
        fs::write(&file, word.repeat(1 << 16)).unwrap();
        Loop::on(&file)
    }

    fn expect(&self) {
        let request = Request::Expect { volume: "v".to_owned(), expected: true };
        assert_eq!(self.node.ask(&request), Reply::Ok);
    }

    /// Lets the time of the expectation end, which the next worker then finds.
    fn let_expectation_expire(&self) {
        let path = self.node.path("run/block/v.lease");
        let worker = self.node.worker().unwrap();
        kill(worker, Signal::SIGSTOP).unwrap();
        let mut note: serde_json::Value =
            serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        note[1]["expects_until"] = serde_json::json!({ "secs": 1, "nanos": 0 });
        fs::write(&path, note.to_string()).unwrap();
        self.node.kill_worker();
        eventually("the end of the expectation", LIMIT, || !self.usage().expects);
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.node.end();
    }
}

/// Tells a node its next lease, and has it serve.
fn grant(socket: &Path, told: &mut Attachment) -> std::io::Result<()> {
    let Reply::Usage(all) = bed::ask_at(socket, &Request::Usage { volume: None })? else {
        panic!("no usage");
    };
    let wish = all.first().and_then(|usage| usage.wish);
    let next = told.lease.next("alpha", wish, Fitness::Fit, |_| Presence::Alive);
    told.lease = next.unwrap_or_else(|| told.lease.clone());
    if all.first().is_none_or(|usage| usage.epoch < told.lease.epoch) {
        bed::ask_at(socket, &Request::Attach(Box::new(told.clone())))?;
        let volume = told.volume.clone();
        let epoch = told.lease.epoch;
        bed::ask_at(socket, &Request::Serve { volume, lost: Vec::new(), epoch })?;
    }
    Ok(())
}

/// A loop device of a test.
struct Loop(PathBuf);

impl Loop {
    fn on(file: &Path) -> Self {
        let made = run("losetup", &["--find".as_ref(), "--show".as_ref(), file]);
        assert!(made.status.success(), "{made:?}");
        Self(String::from_utf8(made.stdout).unwrap().trim().into())
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        run("losetup", &["--detach".as_ref(), &self.0]);
    }
}

/// A shell that has printed a line, and then waits for the end of its input.
struct Holder(Child);

impl Holder {
    #[expect(clippy::disallowed_methods, reason = "the test needs other processes")]
    fn start(line: &str, device: &Path) -> Self {
        let mut command = Command::new("sh");
        command.args(["-ec", line, "sh"]).arg(device).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = Self(command.spawn().unwrap());
        let said = BufReader::new(holder.0.stdout.as_mut().unwrap()).lines().next();
        assert!(said.is_some(), "`{line}` has failed");
        holder
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.0.wait().unwrap();
    }
}

/// Keeps a device open in a message that nobody has received yet.
fn in_flight(device: &Path) -> Box<dyn Any> {
    let file = File::open(device).unwrap();
    let pair = UnixStream::pair().unwrap();
    let fds = [file.as_raw_fd()];
    let byte = [IoSlice::new(b"x")];
    let rights = [ControlMessage::ScmRights(&fds)];
    sendmsg::<()>(pair.0.as_raw_fd(), &byte, &rights, MsgFlags::empty(), None).unwrap();
    Box::new(pair)
}

const MAPPED: &str = "python3 -c 'import ctypes, os, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
assert ctypes.CDLL(None).mmap(None, 4096, 1, 1, fd, ctypes.c_long(0)) != -1
os.close(fd); print(flush=True); sys.stdin.read()' $1";
/// The node has no name any more, and never had one in `/dev`.
const OWN_NODE: &str = "unshare -m sh -ec 'mount -t tmpfs none /mnt; cp -a $0 /mnt/n
exec 3</mnt/n; rm /mnt/n; echo; cat' $1";
/// It drops the cache of the device all the time.
const FLUSHING: &str = "unshare -m sh -ec 'mount -t tmpfs none /mnt; cp -a $0 /mnt/n
python3 -c \"import os, select
fd = os.open(\\\"/mnt/n\\\", os.O_RDONLY); print(flush=True)
while not select.select([0], [], [], 0)[0]: os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)\"' $1";

type Opener = (&'static str, fn(&Path) -> Box<dyn Any>);

/// Returns those of the openers under which a use has ended.
fn overlooked(host: &Host, openers: &[Opener]) -> Vec<&'static str> {
    let is_overlooked = |(_, open): &&Opener| {
        let opener = open(&host.device);
        host.write("data");
        let wish = host.usage().wish;
        pause(LONG);
        let ended = wish.is_none() || host.usage().wish != wish;
        drop(opener);
        host.wait_until_unused();
        ended
    };
    openers.iter().filter(is_overlooked).map(|(name, _)| *name).collect()
}

pub(crate) fn a_use_lasts_as_long_as_any_opener() {
    let Some(host) = Host::leased("fuse+loop") else { return };
    let openers: [Opener; 6] = [
        ("a process", |device| Box::new(File::open(device).unwrap())),
        ("a loop device", |device| Box::new(Loop::on(device))),
        ("a message", in_flight),
        ("a mapping", |device| Box::new(Holder::start(MAPPED, device))),
        ("another node", |device| Box::new(Holder::start(OWN_NODE, device))),
        ("one that drops the cache", |device| Box::new(Holder::start(FLUSHING, device))),
    ];
    assert_eq!(overlooked(&host, &openers), [""; 0]);
}

pub(crate) fn a_use_of_the_bare_file_lasts_as_long_as_any_opener() {
    let Some(host) = Host::leased("fuse") else { return };
    let openers: [Opener; 2] = [
        ("a message", in_flight),
        ("another namespace", |device| {
            Box::new(Holder::start("unshare -m sh -ec 'exec 3<$0; echo; cat' $1", device))
        }),
    ];
    assert_eq!(overlooked(&host, &openers), [""; 0]);
}

pub(crate) fn a_use_that_has_lost_its_lease_fails_until_the_last_close() {
    let Some(host) = Host::leased("fuse+loop") else { return };
    let opener = in_flight(&host.device);
    host.write("data");
    host.change_lease(|lease| lease.users.values_mut().for_each(|user| user.id += 1));
    eventually("the loss of the lease", LIMIT, || host.usage().problem.is_some());
    // So the daemon cannot read what it looks at.
    host.sh("blockdev --flushbufs $1");
    pause(LONG);
    host.sh("! dd if=/dev/zero of=$1 bs=4k count=1 oflag=direct || exit 1");
    drop(opener);
    host.wait_until_unused();
    assert_eq!(&host.read().unwrap(), b"data");
}

pub(crate) fn no_node_is_left_of_a_device_that_died_with_its_keeper() {
    let Some(mut host) = Host::start("fuse+loop") else { return };
    host.node.promote();
    host.write("ours");
    host.node.kill_both();
    host.node.start();
    let _other = host.other_disk("else");
    assert!(!host.node.status().primary);
    assert!(
        !host.device.exists(),
        "it leads to {:?}",
        host.read().map(Vec::from).map(String::from_utf8)
    );
}

pub(crate) fn the_path_leads_to_the_volume_after_umount_has_freed_its_loop_device() {
    let Some(host) = Host::start("fuse+loop") else { return };
    host.node.promote();
    host.sh("mkfs.ext4 -q $1");
    host.write("ours");
    host.sh("unshare -m sh -ec 'mount $0 /mnt; umount -d /mnt' $1");
    eventually("the volume", LIMIT, || host.read().is_ok_and(|word| &word == b"ours"));
    // This time another disk gets the number before the worker can act.
    let worker = host.node.worker().unwrap();
    kill(worker, Signal::SIGSTOP).unwrap();
    drop(Loop(host.kernel_node()));
    let other = host.other_disk("else");
    kill(worker, Signal::SIGCONT).unwrap();
    eventually("the volume", LIMIT, || host.read().is_ok_and(|word| &word == b"ours"));
    host.node.order("Demote");
    assert!(fs::read(&other.0).unwrap().starts_with(b"else") && !host.device.exists());
}

pub(crate) fn an_expectation_ends_unless_its_guest_has_the_device_open() {
    let Some(host) = Host::leased("fuse+loop") else { return };
    let writer = Wish { id: 1, write: true, forced: false, share: Default::default() };
    let let_beta_write = |lease: &mut Lease| {
        *lease = lease.next("beta", Some(writer), Fitness::Unfit, |_| Presence::Alive).unwrap();
    };
    let writes =
        |node| host.told.as_ref().unwrap().lock().unwrap().lease.grants(node, Right::Write);
    eventually("a free lease", LIMIT, || {
        host.told.as_ref().unwrap().lock().unwrap().lease.users.is_empty()
    });
    host.change_lease(let_beta_write);
    host.expect();
    host.let_expectation_expire();
    host.wait_until_unused();
    host.sh("! dd if=/dev/zero of=$1 bs=4k count=1 oflag=direct || exit 1");
    assert!(writes("beta"));
    host.wait_until_unused();

    // A guest has read, and its migration is given up. The next opener must not inherit its use.
    host.expect();
    host.read().unwrap();
    let cancel = Request::Expect { volume: "v".to_owned(), expected: false };
    assert_eq!(host.node.ask(&cancel), Reply::Ok);
    host.sh("! dd if=/dev/zero of=$1 bs=4k count=1 oflag=direct || exit 1");
    assert!(writes("beta"));
    host.wait_until_unused();

    host.expect();
    assert!(host.usage().expects);
    let guest = File::open(&host.device).unwrap();
    host.let_expectation_expire();
    pause(LONG);
    host.write("heir");
    assert!(writes("alpha") && !writes("beta"));
    drop(guest);
}
