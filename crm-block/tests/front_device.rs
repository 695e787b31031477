//! Shows a volume in memory as a real block device with a file system, and kills the worker and the
//! keeper under load. Needs root and either ublk, NBD, or FUSE and loop devices; otherwise the
//! tests are skipped with a message.

#![expect(
    clippy::unwrap_used,
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "a test with its own harness"
)]

use crm_block::front::{self, Completion, Front, FrontSpec, Io, MemTarget, Target};
use crm_block::keeper::{self, KeeperHandle};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

mod common;

use common::{must, pause, run};

const SIZE: u64 = 256 << 20;
const DIR: &str = "CRM_FRONT_TEST_DIR";
const LIMIT: Duration = Duration::from_secs(60);

/// Completes requests on another thread, so that some are in flight when the worker is killed.
struct Elsewhere {
    queue: mpsc::Sender<(Io, Completion)>,
    size: u64,
}

impl Elsewhere {
    fn new(inner: &Arc<MemTarget>) -> Self {
        let (queue, tasks) = mpsc::channel::<(Io, Completion)>();
        let (size, inner) = (inner.size_bytes(), Arc::clone(inner));
        std::thread::spawn(move || {
            front::mark_io_thread();
            tasks.iter().for_each(|(io, done)| inner.submit(io, done));
        });
        Self { queue, size }
    }
}

impl Target for Elsewhere {
    fn submit(&self, io: Io, done: Completion) {
        self.queue.send((io, done)).unwrap();
    }

    fn size_bytes(&self) -> u64 {
        self.size
    }
}

fn spec(dir: &Path) -> FrontSpec {
    FrontSpec {
        name: "vol0".to_owned(),
        device: dir.join("dev/drbd0"),
        size_bytes: SIZE,
        small_sectors: false,
    }
}

/// Runs the worker: creates the device, reports it, and removes it on SIGTERM.
#[expect(clippy::needless_pass_by_value, reason = "the signature that the keeper calls")]
fn worker(keeper: KeeperHandle, _args: Vec<String>) -> ExitCode {
    let mut set = SigSet::empty();
    set.add(Signal::SIGTERM);
    set.thread_block().unwrap();
    let dir = PathBuf::from(std::env::var_os(DIR).unwrap());
    // Only the death of this process releases this lock.
    let mut alone = File::create(dir.join("alone")).unwrap();
    if alone.try_lock().is_err() {
        fs::write(dir.join("two workers"), "").unwrap();
    }
    alone.write_all(std::process::id().to_string().as_bytes()).unwrap();
    let target = Arc::new(MemTarget::at(&dir.join("backing"), SIZE).unwrap());
    let target: Arc<dyn Target> = Arc::new(Elsewhere::new(&target));
    front::clean_stale(&front::run_dir(), &[spec(&dir).device], &keeper).unwrap();
    if let Some(deposit) = keeper.inherited().pop()
        && dir.join("abandon").exists()
    {
        front::abandon(&deposit, &keeper).unwrap();
        assert!(keeper.inherited().is_empty());
        fs::write(dir.join("abandoned"), "").unwrap();
    }
    let shown: Box<dyn Front> = match keeper.inherited().pop() {
        Some(deposit) => front::resume(deposit, spec(&dir), target, &keeper).unwrap(),
        None => front::open(spec(&dir), target, &keeper).unwrap(),
    };
    eprintln!("worker {} serves by {}", std::process::id(), shown.kind());
    fs::write(dir.join("pid.new"), std::process::id().to_string()).unwrap();
    fs::rename(dir.join("pid.new"), dir.join("pid")).unwrap();
    set.wait().unwrap();
    match shown.close() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("close: {error}");
            ExitCode::FAILURE
        }
    }
}

fn main() -> ExitCode {
    if std::env::var_os(DIR).is_some() {
        let prober = front::run_as_prober();
        return prober.unwrap_or_else(|| keeper::run(worker, Vec::new()));
    }
    common::harness(TESTS)
}

const TESTS: &[common::Test] = &[
    (
        "a_cached_write_survives_the_close_and_an_exclusive_opener_blocks_it",
        a_cached_write_survives_the_close_and_an_exclusive_opener_blocks_it,
    ),
    (
        "a_file_system_lives_on_it_and_a_mounted_device_is_not_taken_away",
        a_file_system_lives_on_it_and_a_mounted_device_is_not_taken_away,
    ),
    (
        "a_killed_keeper_costs_nothing_and_the_next_one_takes_the_worker_over",
        a_killed_keeper_costs_nothing_and_the_next_one_takes_the_worker_over,
    ),
    (
        "a_loop_device_taken_away_is_attached_again_by_the_next_worker",
        a_loop_device_taken_away_is_attached_again_by_the_next_worker,
    ),
    (
        "a_deposit_that_may_not_go_on_is_abandoned_without_rests",
        a_deposit_that_may_not_go_on_is_abandoned_without_rests,
    ),
    (
        "a_regular_file_in_the_way_of_the_device_is_left_alone",
        a_regular_file_in_the_way_of_the_device_is_left_alone,
    ),
    (
        "a_worker_without_a_keeper_ends_when_it_is_asked",
        a_worker_without_a_keeper_ends_when_it_is_asked,
    ),
    ("one_worker_serves_whatever_dies_when", one_worker_serves_whatever_dies_when),
    (
        "when_keeper_and_worker_die_the_next_start_cleans_up",
        when_keeper_and_worker_die_the_next_start_cleans_up,
    ),
    (
        "killing_the_worker_under_load_costs_no_io_error",
        killing_the_worker_under_load_costs_no_io_error,
    ),
    (
        "small_writes_to_one_unit_of_the_bare_file_do_not_lose_each_other",
        small_writes_to_one_unit_of_the_bare_file_do_not_lose_each_other,
    ),
];

/// A keeper with its worker, in a run directory of their own. Dropping it cleans up.
struct Daemon {
    dir: tempfile::TempDir,
    /// Value of `CRM_BLOCK_FRONT`.
    front: Option<&'static str>,
    keeper: Option<Child>,
}

impl Daemon {
    fn start() -> Option<Self> {
        Self::start_with(None)
    }

    fn start_with(front: Option<&'static str>) -> Option<Self> {
        let loopable = Path::new("/dev/fuse").exists() && Path::new("/dev/loop-control").exists();
        let possible =
            loopable || Path::new("/dev/ublk-control").exists() || Path::new("/dev/nbd0").exists();
        if !nix::unistd::geteuid().is_root() || !possible {
            eprintln!("SKIPPED: needs root and ublk, NBD, or FUSE and loop");
            return None;
        }
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut daemon = Self { dir, front, keeper: None };
        daemon.start_keeper();
        Some(daemon)
    }

    fn start_keeper(&mut self) {
        drop(fs::remove_file(self.path("pid")));
        self.keeper = Some(self.spawn());
        self.worker_after(None);
    }

    /// Starts the daemon, as a supervisor would.
    #[expect(clippy::disallowed_methods, reason = "the test starts itself as the daemon")]
    fn spawn(&self) -> Child {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.env(DIR, self.dir.path()).env("CRM_RUN_DIR", self.path("run"));
        command.envs(self.front.map(|front| ("CRM_BLOCK_FRONT", front)));
        command.spawn().unwrap()
    }

    fn kill_keeper(&mut self) {
        let mut keeper = self.keeper.take().unwrap();
        keeper.kill().unwrap();
        keeper.wait().unwrap();
    }

    /// Kills a worker that has no keeper, if there is one.
    fn end_orphan(&self) {
        let Ok(alone) = File::open(self.path("alone")) else { return };
        if alone.try_lock().is_err() {
            let worker = fs::read_to_string(self.path("alone")).unwrap_or_default();
            worker.parse().ok().map(|pid| kill(Pid::from_raw(pid), Signal::SIGTERM));
            drop(alone.lock());
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn device(&self) -> PathBuf {
        spec(self.dir.path()).device
    }

    /// Waits for a worker other than `old`.
    fn worker_after(&self, old: Option<Pid>) -> Pid {
        let mut found = None;
        common::eventually("a new worker", LIMIT, || {
            let text = fs::read_to_string(self.path("pid")).unwrap_or_default();
            found = text.parse().ok().map(Pid::from_raw).filter(|pid| Some(*pid) != old);
            found.is_some()
        });
        found.unwrap()
    }

    fn end(&mut self) -> bool {
        let mut keeper = self.keeper.take().unwrap();
        kill(Pid::from_raw(keeper.id().cast_signed()), Signal::SIGTERM).unwrap();
        keeper.wait().unwrap().success()
    }

    fn is_gone(&self) -> bool {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let run = self.path("run");
        !mounts.contains(run.to_str().unwrap()) && bound_loops(&run).is_empty()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        drop(run("umount", &[&self.path("mnt")]));
        if let Some(mut keeper) = self.keeper.take() {
            kill(Pid::from_raw(keeper.id().cast_signed()), Signal::SIGTERM).ok();
            drop(keeper.wait());
        }
        self.end_orphan();
        for number in bound_loops(&self.path("run")) {
            drop(run("losetup", &[Path::new("-d"), Path::new(&format!("/dev/loop{number}"))]));
        }
        drop(run("umount", &[&self.path("run/fuse/vol0")]));
    }
}

/// Unmounts, also in the namespaces that other tests have made meanwhile. Their copies of the mount
/// would keep the device open, and go with the mount point.
fn unmount(point: &Path) {
    must("umount", &[point]);
    fs::remove_dir(point).unwrap();
}

fn bound_loops(run: &Path) -> Vec<u32> {
    let below = |number: &u32| {
        fs::read_to_string(format!("/sys/block/loop{number}/loop/backing_file"))
            .is_ok_and(|backing| Path::new(backing.trim()).starts_with(run))
    };
    (0..256).filter(below).collect()
}

fn a_file_system_lives_on_it_and_a_mounted_device_is_not_taken_away() {
    let Some(mut daemon) = Daemon::start() else { return };
    let (device, mount) = (daemon.device(), daemon.path("mnt"));
    fs::create_dir(&mount).unwrap();
    must("mkfs.ext4", &[Path::new("-q"), Path::new("-F"), &device]);
    must("mount", &[&device, &mount]);
    let content: Vec<u8> = (0..40_000_000u32)
        .map(|i| (i.wrapping_mul(2_654_435_761) >> 24).to_be_bytes()[3])
        .collect();
    let mut file = File::create(mount.join("file")).unwrap();
    file.write_all(&content).unwrap();
    file.sync_all().unwrap();
    drop(file);
    must("fstrim", &[&mount]);
    assert!(!daemon.end(), "close must refuse while mounted");
    // The keeper has died with the worker, so the mount is dead. Under FUSE the unmount fails at
    // once. Under NBD and ublk it waits until the next daemon cleans up.
    let unmounting = mount.clone();
    let unmounted = std::thread::spawn(move || unmount(&unmounting));
    daemon.start_keeper();
    unmounted.join().unwrap();
    fs::create_dir(&mount).unwrap();
    // As after a power loss, fsck replays the journal and corrects free counts (1 = corrected).
    let repaired = run("fsck.ext4", &[Path::new("-fy"), &device]);
    assert!(matches!(repaired.status.code(), Some(0 | 1)), "{repaired:?}");
    must("mount", &[&device, &mount]);
    assert!(fs::read(mount.join("file")).unwrap() == content, "content differs");
    unmount(&mount);
    must("fsck.ext4", &[Path::new("-fn"), &device]);
    assert!(daemon.end());
    assert!(!device.exists());
    assert!(daemon.is_gone());
}

#[expect(clippy::disallowed_methods, reason = "the test uses fio")]
fn killing_the_worker_under_load_costs_no_io_error() {
    let Some(mut daemon) = Daemon::start() else { return };
    if !Path::new("/usr/bin/fio").exists() {
        eprintln!("SKIPPED: needs fio");
        return;
    }
    let mut worker = daemon.worker_after(None);
    let mut command = Command::new("fio");
    command.arg("--name=verify").arg(format!("--filename={}", daemon.device().display()));
    command.args(["--direct=1", "--rw=randwrite", "--bs=4k", "--iodepth=32"]);
    let mebibytes = std::env::var("CRM_FRONT_TEST_MIB").unwrap_or_else(|_| "192".to_owned());
    command.arg(format!("--size={mebibytes}M"));
    command.args([
        "--ioengine=libaio",
        "--verify=crc32c",
        "--verify_backlog=1024",
        "--verify_fatal=1",
    ]);
    command.args(["--rate_iops=12000", "--verify_state_save=0", "--output-format=terse"]);
    let mut fio = command.stdout(std::process::Stdio::null()).spawn().unwrap();
    for _ in 0..3 {
        pause(700);
        assert!(fio.try_wait().unwrap().is_none(), "fio ended before the kill");
        let killed = Instant::now();
        kill(worker, Signal::SIGKILL).unwrap();
        worker = daemon.worker_after(Some(worker));
        eprintln!("new worker after {:?}", killed.elapsed());
    }
    assert!(fio.wait().unwrap().success(), "fio saw an error");
    assert!(daemon.end());
    assert!(daemon.is_gone());
}

fn small_writes_to_one_unit_of_the_bare_file_do_not_lose_each_other() {
    let Some(mut daemon) = Daemon::start_with(Some("fuse")) else { return };
    if !Path::new("/usr/bin/fio").exists() {
        eprintln!("SKIPPED: needs fio");
        return;
    }
    // Writes blocks of 128 bytes, four to a unit of 512, in order, so that writes to the same unit
    // are in flight together.
    let name = format!("--filename={}", daemon.device().display());
    let mut args = vec!["--name=odd", &name, "--rw=write", "--bs=128", "--size=1M"];
    args.extend(["--ioengine=libaio", "--direct=1", "--iodepth=32", "--verify=crc32c"]);
    args.extend(["--verify_fatal=1", "--verify_state_save=0"]);
    must("fio", &args.iter().map(Path::new).collect::<Vec<_>>());
    assert!(daemon.end());
    assert!(daemon.is_gone());
}

fn a_killed_keeper_costs_nothing_and_the_next_one_takes_the_worker_over() {
    let Some(mut daemon) = Daemon::start() else { return };
    if bound_loops(&daemon.path("run")).is_empty() {
        eprintln!("SKIPPED: only with FUSE and loop");
        return;
    }
    let (device, mount) = (daemon.device(), daemon.path("mnt"));
    fs::create_dir(&mount).unwrap();
    must("mkfs.ext4", &[Path::new("-q"), Path::new("-F"), &device]);
    must("mount", &[&device, &mount]);
    let write = |name: &str| {
        let mut file = File::create(mount.join(name)).unwrap();
        file.write_all(name.as_bytes()).unwrap();
        file.sync_all().unwrap();
    };
    let mut worker = daemon.worker_after(None);
    for round in 0..2 {
        daemon.kill_keeper();
        write(&format!("{round} without a keeper"));
        daemon.keeper = Some(daemon.spawn());
        let keeper = daemon.keeper.as_ref().unwrap().id();
        common::eventually("the next keeper to have the device", LIMIT, || {
            common::holds_fuse(keeper)
        });
        kill(worker, Signal::SIGKILL).unwrap();
        write(&format!("{round} with the next worker"));
        worker = daemon.worker_after(Some(worker));
    }
    unmount(&mount);
    must("fsck.ext4", &[Path::new("-fn"), &device]);
    assert!(daemon.end());
    assert!(daemon.is_gone());
}

fn a_worker_without_a_keeper_ends_when_it_is_asked() {
    let Some(mut daemon) = Daemon::start() else { return };
    let worker = daemon.worker_after(None);
    daemon.kill_keeper();
    kill(worker, Signal::SIGTERM).unwrap();
    common::eventually("the worker's end", LIMIT, || kill(worker, None).is_err());
    assert!(daemon.is_gone());
}

fn one_worker_serves_whatever_dies_when() {
    let Some(mut daemon) = Daemon::start() else { return };
    for round in 0..20 {
        let text = fs::read_to_string(daemon.path("pid")).unwrap();
        let worker = Pid::from_raw(text.parse().unwrap());
        daemon.kill_keeper();
        match round % 4 {
            0 => {}
            1 => kill(worker, Signal::SIGKILL).unwrap(),
            2 => kill(worker, Signal::SIGTERM).unwrap(),
            _ => {
                // The keeper dies while it starts the next worker.
                kill(worker, Signal::SIGKILL).unwrap();
                daemon.keeper = Some(daemon.spawn());
                pause(round * 2);
                daemon.kill_keeper();
            }
        }
        let mut keepers = vec![daemon.spawn(), daemon.spawn()];
        common::eventually("one of two keepers to give up", LIMIT, || {
            keepers.retain_mut(|keeper| keeper.try_wait().unwrap().is_none());
            keepers.len() < 2
        });
        daemon.keeper = Some(keepers.pop().unwrap_or_else(|| daemon.spawn()));
        common::eventually("the device to serve", LIMIT, || {
            File::open(daemon.device())
                .is_ok_and(|mut file| file.read_exact(&mut [0; 4096]).is_ok())
        });
        assert!(!daemon.path("two workers").exists(), "two workers in round {round}");
    }
    assert!(daemon.end());
    assert!(daemon.is_gone());
}

fn when_keeper_and_worker_die_the_next_start_cleans_up() {
    let Some(mut daemon) = Daemon::start() else { return };
    let worker = daemon.worker_after(None);
    let mut file = OpenOptions::new().write(true).open(daemon.device()).unwrap();
    file.write_all(&[0x5A; 4096]).unwrap();
    file.sync_all().unwrap();
    drop(file);
    daemon.kill_keeper();
    kill(worker, Signal::SIGKILL).unwrap();
    daemon.start_keeper();
    assert!(bound_loops(&daemon.path("run")).len() <= 1, "the stale loop device is still there");
    let mut file = File::open(daemon.device()).unwrap();
    let mut back = [0; 4096];
    file.read_exact(&mut back).unwrap();
    assert!(back == [0x5A; 4096], "content differs");
    drop(file);
    assert!(daemon.end());
    assert!(daemon.is_gone());
}

fn a_cached_write_survives_the_close_and_an_exclusive_opener_blocks_it() {
    let Some(mut daemon) = Daemon::start() else { return };
    let device = daemon.device();
    let mut options = OpenOptions::new();
    let mut file = options.write(true).custom_flags(nix::libc::O_EXCL).open(&device).unwrap();
    file.seek(SeekFrom::Start(8192)).unwrap();
    file.write_all(&[0xC3; 12288]).unwrap();
    drop(file);
    assert!(daemon.end());
    assert!(daemon.is_gone());
    let backing = fs::read(daemon.path("backing")).unwrap();
    assert!(backing[8192..20480].iter().all(|byte| *byte == 0xC3));
    assert!(backing[..8192].iter().all(|byte| *byte == 0));
}

fn a_loop_device_taken_away_is_attached_again_by_the_next_worker() {
    let Some(mut daemon) = Daemon::start() else { return };
    let bound = bound_loops(&daemon.path("run"));
    let [number] = bound[..] else {
        eprintln!("SKIPPED: only with FUSE and loop");
        return;
    };
    let worker = daemon.worker_after(None);
    must("losetup", &[Path::new("-d"), Path::new(&format!("/dev/loop{number}"))]);
    kill(worker, Signal::SIGKILL).unwrap();
    daemon.worker_after(Some(worker));
    let mut file = OpenOptions::new().write(true).open(daemon.device()).unwrap();
    file.write_all(&[0x77; 4096]).unwrap();
    file.sync_all().unwrap();
    drop(file);
    assert!(daemon.end());
    assert!(daemon.is_gone());
    let backing = fs::read(daemon.path("backing")).unwrap();
    assert!(backing[..4096].iter().all(|byte| *byte == 0x77));
}

fn a_regular_file_in_the_way_of_the_device_is_left_alone() {
    if !nix::unistd::geteuid().is_root() {
        eprintln!("SKIPPED: needs root");
        return;
    }
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let spec = spec(dir.path());
    fs::create_dir(dir.path().join("dev")).unwrap();
    fs::write(&spec.device, "precious").unwrap();
    let target = Arc::new(MemTarget::new(SIZE).unwrap());
    let opened = front::open(spec.clone(), target, &KeeperHandle::none());
    assert!(matches!(opened, Err(front::FrontError::Taken { .. })));
    assert_eq!(fs::read(&spec.device).unwrap(), b"precious");
}

fn a_deposit_that_may_not_go_on_is_abandoned_without_rests() {
    let Some(mut daemon) = Daemon::start() else { return };
    let mut file = OpenOptions::new().write(true).open(daemon.device()).unwrap();
    file.write_all(&[1; 4096]).unwrap();
    file.sync_all().unwrap();
    drop(file);
    let worker = daemon.worker_after(None);
    fs::write(daemon.path("abandon"), "").unwrap();
    kill(worker, Signal::SIGKILL).unwrap();
    daemon.worker_after(Some(worker));
    assert!(daemon.path("abandoned").exists());
    let mut back = [0; 4096];
    File::open(daemon.device()).unwrap().read_exact(&mut back).unwrap();
    assert!(back == [1; 4096], "content differs");
    assert!(daemon.end());
    assert!(daemon.is_gone());
}
