//! The `Filesystem` agent: mounts a file system at a directory. Has the parameters of
//! `ocf:heartbeat:Filesystem`.
//!
//! Where the kernel may not mount a file system from a disk (in a user namespace), ext4 is mounted
//! by fuse2fs.

use super::context::{Context, Failure, note};
use super::ext4::Superblock;
use super::holders::LEAVE;
use super::{
    Action, Agent, fsck, fuse2fs, holders, limited, mmp, mount_copies, mounts, nfsd_holds, param,
    volume,
};
use crate::exec;
use crm_core::status::{OpResult, rc};
use nix::mount::{MntFlags, umount2};
use nix::sys::signal::Signal;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Pause before a busy mount without a known holder is tried again, in milliseconds.
const AGAIN_MS: u8 = 100;

/// How the reason begins when a start fails on a device that is dead or missing. If it is that of a
/// volume, crmd tries again when that is back.
const UNREADABLE: &str = "its device cannot be read: ";
/// The same for a volume with `auto-promote`, which can be read beside its writer.
const TAKEN: &str = "another node writes to its volume: ";

/// The agent.
pub(super) static AGENT: Agent = Agent {
    name: "Filesystem",
    replaces: &["ocf:heartbeat:Filesystem"],
    about: "Mounts a file system; names, then removes, what holds it when it is to go",
    promotable: false,
    migratable: false,
    params: &[
        param(
            "device",
            true,
            "Block device, LABEL=, UUID=, NFS path, or the directory of a bind mount",
        ),
        param("directory", true, "Mount point; made when it is missing"),
        param("fstype", true, "Type of the file system"),
        param("options", false, "Mount options, as for mount -o"),
        param("statusfile_prefix", false, "Prefix of the file that OCF_CHECK_LEVEL 20 writes"),
        param("run_fsck", false, "force, no, or auto: check ext2, and ext4 after an I/O error"),
        param(
            "mmp",
            false,
            "true: turn on the multi-mount protection of ext4, which then stays on. A start after \
             a crash waits 22 s, so its timeout must be 40 s or more",
        ),
        param("fast_stop", false, "No effect: holders get two seconds after each signal"),
        param("force_clones", false, "No effect: a clone is never refused"),
        param("force_unmount", false, "true (default), safe or false: may holders be killed"),
        limited("term_signals", &["TERM"], "First signals for processes that hold it"),
        limited("kill_signals", &["KILL"], "Last signals for them"),
    ],
    run,
};

struct Parameters {
    device: String,
    directory: PathBuf,
    fstype: String,
    options: Option<String>,
}

impl Parameters {
    fn is_bind(&self) -> bool {
        self.has_option("bind") || self.has_option("rbind")
    }

    fn has_option(&self, option: &str) -> bool {
        self.options.iter().flat_map(|all| all.split(',')).any(|own| own == option)
    }
}

/// Writes mount's options `-L NAME` and `-U ID` as tags.
fn tagged(device: String) -> String {
    let tag =
        |option: &str, tag: &str| Some(format!("{tag}={}", device.strip_prefix(option)?.trim()));
    tag("-L", "LABEL").or_else(|| tag("-U", "UUID")).unwrap_or(device)
}

fn run(context: &Context, action: Action) -> Result<i32, Failure> {
    let wanted = Parameters {
        device: tagged(context.need("device")?),
        directory: PathBuf::from(context.need("directory")?),
        fstype: context.need("fstype")?,
        options: context.get("options"),
    };
    match action {
        Action::Start => start(context, &wanted).map_err(|failure| explain(failure, &wanted)),
        Action::Stop => stop(context, &wanted),
        Action::Monitor | Action::Notify | Action::Promote | Action::Demote => {
            monitor(context, &wanted)
        }
    }
}

/// Says so if a start has failed on its device. The message of mount blames the file system.
fn explain(mut failure: Failure, wanted: &Parameters) -> Failure {
    let read = || std::fs::File::open(&wanted.device)?.read_exact(&mut [0]);
    let is_device = wanted.device.starts_with("/dev/") && !wanted.is_bind();
    if is_device && failure.code != rc::ERR_CONFIGURED {
        // For a moment after a refused write, reads fail too.
        if volume::has_rival(&wanted.device) {
            failure.why.insert_str(0, TAKEN);
        } else if read().is_err() {
            failure.why.insert_str(0, UNREADABLE);
        }
    }
    failure
}

/// Returns whether a start of this agent has failed because its device could not be used.
#[must_use]
pub fn was_unusable(failure: &OpResult) -> bool {
    failure.op == "start" && [UNREADABLE, TAKEN].iter().any(|why| failure.reason.starts_with(why))
}

/// Returns whether the mount is from the wanted device, also under another name.
fn same_device(mount: &mounts::Mount, wanted: &Parameters) -> bool {
    use std::os::unix::fs::MetadataExt;
    if wanted.is_bind() {
        // The mount table names the device below the directory.
        let id = |path: &Path| std::fs::metadata(path).ok().map(|m| (m.dev(), m.ino()));
        return id(Path::new(&wanted.device))
            .is_none_or(|source| Some(source) == id(&mount.target));
    }
    if mount.source == wanted.device || wanted.device.contains('=') {
        return true;
    }
    let number = |path: &str| std::fs::metadata(path).ok().map(|m| m.rdev()).filter(|n| *n != 0);
    match (number(&mount.source), number(&wanted.device)) {
        (Some(a), Some(b)) => a == b,
        // The device node has been removed while mounted, or it is a network file system.
        _ => std::fs::canonicalize(&wanted.device).is_ok_and(|p| p == Path::new(&mount.source)),
    }
}

fn start(context: &Context, wanted: &Parameters) -> Result<i32, Failure> {
    let directory = &wanted.directory;
    if let Some(mount) = mounts::at(directory) {
        if same_device(&mount, wanted) {
            return Ok(rc::OK);
        }
        let why = format!("{} is mounted on {} already", mount.source, directory.display());
        return Err(Failure::new(rc::ERR_GENERIC, why));
    }
    std::fs::create_dir_all(directory)
        .map_err(|e| Failure::io(&format!("create {}", directory.display()), &e))?;
    if wanted.device.starts_with("/dev/") && !Path::new(&wanted.device).exists() {
        let why = format!("device {} is not there", wanted.device);
        return Err(Failure::new(rc::ERR_INSTALLED, why));
    }
    let protect = wants_mmp(context, wanted)?;
    if fuse2fs::applies(&wanted.device, &wanted.fstype) {
        fuse2fs::mount(context, &wanted.device, directory, wanted.options.as_deref())?;
        return Ok(rc::OK);
    }
    check_file_system(context, wanted)?;
    if protect && Superblock::of(&wanted.device).mmp_interval_s.is_none() {
        replay_journal(context, wanted)?;
        mmp::turn_on(&wanted.device)?;
    }
    mount(wanted, None).map_err(|e| Failure::new(rc::ERR_GENERIC, e.to_string()))?;
    Ok(rc::OK)
}

/// Returns the parameter `mmp`. Refuses it where it would protect nothing.
fn wants_mmp(context: &Context, wanted: &Parameters) -> Result<bool, Failure> {
    let Some(value) = context.get("mmp") else { return Ok(false) };
    let why = match crm_core::cib::parse_bool(&value) {
        Some(false) => return Ok(false),
        None => format!("mmp is true or false, not `{value}`"),
        _ if wanted.fstype != "ext4" => format!("mmp is for ext4, not for {}", wanted.fstype),
        _ if wanted.is_bind() || wanted.has_option("ro") => {
            "mmp does not protect a bind mount or a read-only one".to_owned()
        }
        _ if fuse2fs::applies(&wanted.device, &wanted.fstype) => {
            "mmp needs a mount by the kernel, and only fuse2fs can mount here".to_owned()
        }
        Some(true) => return mmp::check_timeout(context, &wanted.device).map(|()| true),
    };
    Err(Failure::new(rc::ERR_CONFIGURED, why))
}

fn mount(wanted: &Parameters, last_option: Option<&str>) -> std::io::Result<()> {
    let directory = wanted.directory.display().to_string();
    let mut args = vec!["-t", wanted.fstype.as_str()];
    for options in wanted.options.as_deref().into_iter().chain(last_option) {
        args.extend(["-o", options]);
    }
    args.extend([wanted.device.as_str(), directory.as_str()]);
    exec::call("mount", &args).map(drop).map_err(|error| match mmp::hint(&wanted.device) {
        Some(hint) => std::io::Error::other(format!("{hint}. {error}")),
        None => error,
    })
}

/// Checks ext2, which has no journal that the mount could replay, and ext3 or ext4 with a recorded
/// error. `run_fsck=force` checks every type but OCFS2.
fn check_file_system(context: &Context, wanted: &Parameters) -> Result<(), Failure> {
    let device = &wanted.device;
    let forced = match (context.get("run_fsck").as_deref(), wanted.fstype.as_str()) {
        // Another node may have OCFS2 mounted.
        (Some("no"), _) | (_, "ocfs2") => return Ok(()),
        (Some("force"), _) | (_, "ext2") => true,
        (_, "ext3" | "ext4") if Superblock::of(device).has_errors => false,
        _ => return Ok(()),
    };
    replay_journal(context, wanted)?;
    if Superblock::of(device).needs_recovery {
        note(&format!("{device} is not checked: the mount options leave its journal as it is"));
    } else if forced {
        fsck::repair(context, "fsck", &["-t", &wanted.fstype, "-a"], device)?;
    } else {
        fsck::mend_recorded_errors(context, device);
    }
    Ok(())
}

/// Lets the kernel replay the journal of an ext3 or ext4, by a mount that ends at once.
///
/// e2fsck must not do that. If a write fails, as on a thin pool that is full, it empties the
/// journal all the same, and flushed changes are lost. The kernel keeps the journal and refuses the
/// mount.
fn replay_journal(context: &Context, wanted: &Parameters) -> Result<(), Failure> {
    let Parameters { device, directory, .. } = wanted;
    let Superblock { needs_recovery, mmp_interval_s, .. } = Superblock::of(device);
    if !needs_recovery {
        return Ok(());
    }
    // A read-only mount ignores the multi-mount protection, and would replay a journal in use.
    mount(wanted, mmp_interval_s.is_none().then_some("ro")).map_err(|error| {
        if mmp_interval_s.is_some() {
            return Failure::new(rc::ERR_GENERIC, error.to_string());
        }
        let why = format!(
            "cannot replay the journal of {device}: check that its disk works and has room, then \
             run `crm resource cleanup {}`. Run fsck only if the disk is sound. {error}",
            context.instance
        );
        Failure::new(rc::ERR_GENERIC, why)
    })?;
    let may_kill = context.flag("force_unmount", true);
    mounts::at(directory).map_or(Ok(()), |made| unmount(context, &made, may_kill))
}

/// Returns the mounts to undo, in order: those below `directory`, bind mounts of the same device
/// elsewhere (an NFS state directory), and the mount itself.
fn mounts_to_undo(wanted: &Parameters) -> Vec<mounts::Mount> {
    let Some(own) = mounts::at(&wanted.directory) else { return Vec::new() };
    let all = mounts::all();
    let below = |m: &&mounts::Mount| m.target != own.target && m.target.starts_with(&own.target);
    // File systems without a device have numbers 0:N, and several mounts may share one. The
    // device of a bind mount is not its own: it may be that of `/`.
    let elsewhere = |m: &&mounts::Mount| {
        !wanted.is_bind()
            && !own.device.starts_with("0:")
            && m.device == own.device
            && !m.target.starts_with(&own.target)
    };
    let mut list: Vec<_> = all.iter().rev().filter(below).cloned().collect();
    list.extend(all.iter().rev().filter(elsewhere).cloned());
    list.push(own);
    list
}

fn stop(context: &Context, wanted: &Parameters) -> Result<i32, Failure> {
    let may_kill = context.flag("force_unmount", true);
    let servers = fuse2fs::servers(&wanted.device, &wanted.fstype);
    let own = mounts::at(&wanted.directory);
    // Several mounts may cover each other at the same directory.
    while mounts::at(&wanted.directory).is_some() {
        for mount in mounts_to_undo(wanted) {
            unmount(context, &mount, may_kill)?;
        }
    }
    // After the unmount, the fuse2fs processes write the remaining data before they close the
    // device.
    if !holders::see_off(&servers, context.left()) {
        return Err(busy(Path::new(&wanted.device), &servers));
    }
    // Another node must not get a device whose file system is still alive here.
    if !wanted.is_bind() {
        let device = own.as_ref().map_or(&wanted.device, |own| &own.source);
        let directory = own.is_none().then_some(wanted.directory.as_path());
        mount_copies::free(context, Path::new(device), directory, may_kill)?;
    }
    Ok(rc::OK)
}

/// Checks whether a later mount covers a directory above this one.
fn is_covered(mount: &mounts::Mount) -> bool {
    let all = mounts::all();
    let mut later = all.iter().skip_while(|other| other.id != mount.id);
    later.any(|other| other.target != mount.target && mount.target.starts_with(&other.target))
}

/// Unmounts. If the mount is busy, sends SIGTERM to the processes that hold it, then SIGKILL. Fails
/// with their names when the time is up. A holder may be invisible: the last thread of a killed
/// process keeps its files until a slow disk has answered.
fn unmount(context: &Context, mount: &mounts::Mount, may_kill: bool) -> Result<(), Failure> {
    let (mut signal, mut patience) = (Signal::SIGTERM, Instant::now() + LEAVE);
    loop {
        match umount2(&mount.target, MntFlags::empty()) {
            // It is not mounted any more.
            Ok(()) | Err(nix::errno::Errno::EINVAL | nix::errno::Errno::ENOENT) => return Ok(()),
            Err(nix::errno::Errno::EBUSY) => {}
            // The way to it leads through a file system that has failed. If that only covers it,
            // it does not keep that one busy.
            Err(nix::errno::Errno::EIO) if is_covered(mount) => return Ok(()),
            Err(error) => {
                return Err(Failure::io(&format!("unmount {}", mount.target.display()), &error));
            }
        }
        let found = holders::of_mount(mount);
        if !may_kill || context.left().is_zero() {
            return Err(busy(&mount.target, &found));
        }
        if found.is_empty() {
            if Instant::now() >= patience {
                nfsd_holds::release(mount)?;
                patience = Instant::now() + LEAVE;
            }
            nix::poll::poll(&mut [], AGAIN_MS).map_err(|e| Failure::io("wait", &e))?;
        } else {
            holders::send_away(&found, signal, LEAVE.min(context.left()));
            signal = Signal::SIGKILL;
        }
    }
}

fn busy(directory: &Path, found: &[holders::Holder]) -> Failure {
    Failure::new(rc::ERR_GENERIC, holders::busy(directory, found))
}

fn monitor(context: &Context, wanted: &Parameters) -> Result<i32, Failure> {
    let Some(mount) = mounts::at(&wanted.directory) else { return Ok(rc::NOT_RUNNING) };
    if !same_device(&mount, wanted) {
        return Ok(rc::NOT_RUNNING);
    }
    if mount.kind.starts_with("fuse") {
        // The mount table does not show whether the FUSE process has died.
        std::fs::metadata(&wanted.directory)
            .map_err(|e| Failure::io(&format!("look at {}", wanted.directory.display()), &e))?;
    }
    if !wanted.is_bind() && has_lost_device(&mount) {
        let why = format!("the device of {} has been replaced", wanted.directory.display());
        return Err(Failure::new(rc::ERR_GENERIC, why));
    }
    let asked_ro = wanted.has_option("ro");
    let bad = ["ro", "emergency_ro", "shutdown"];
    let found = mount.options.iter().find(|o| bad.contains(&o.as_str()));
    if let Some(option) = found.filter(|_| !asked_ro) {
        let why = format!(
            "{} has become `{option}`: the device below it failed",
            wanted.directory.display()
        );
        return Err(Failure::new(rc::ERR_GENERIC, why));
    }
    let level = context.check_level();
    let recurring = context.meta("interval").is_some_and(|i| i != "0");
    if !wanted.is_bind() && (recurring || level >= 10) {
        // The read goes past the caches, so it fails if the device has lost its backing.
        read_device(&mount.source)?;
    }
    if level >= 20 {
        write_file(context, wanted)?;
    }
    Ok(rc::OK)
}

/// Checks whether the path that was mounted leads to another device by now, as after a crash of
/// crm-blockd. A read of that would succeed, although the mount is dead.
fn has_lost_device(mount: &mounts::Mount) -> bool {
    use nix::sys::stat::{major, minor};
    use std::os::unix::fs::{FileTypeExt, MetadataExt};
    let differs = |found: std::fs::Metadata| {
        let number = format!("{}:{}", major(found.rdev()), minor(found.rdev()));
        found.file_type().is_block_device() && number != mount.device
    };
    // Btrfs and FUSE show a number 0:N that is not that of their device.
    !mount.device.starts_with("0:") && std::fs::metadata(&mount.source).is_ok_and(differs)
}

/// Reads the first block of the device past the page cache.
pub(super) fn read_device(device: &str) -> Result<(), Failure> {
    use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
    if !device.starts_with('/') {
        return Ok(());
    }
    let dead = |e: std::io::Error| Failure::io(&format!("device {device} is dead"), &e);
    let kind = std::fs::metadata(device).map_err(dead)?.file_type();
    if !kind.is_block_device() && !kind.is_file() {
        return Ok(());
    }
    let mut file = std::fs::OpenOptions::new()
        .read(true)
        .custom_flags(nix::libc::O_DIRECT)
        .open(device)
        .map_err(dead)?;
    // O_DIRECT needs an aligned buffer, so this uses an aligned block inside a larger one.
    let mut buffer = vec![0_u8; 8192];
    let from = buffer.as_ptr().align_offset(4096);
    let block = buffer.get_mut(from..from + 4096).unwrap_or_default();
    file.read_exact(block).map_err(dead)
}

fn write_file(context: &Context, wanted: &Parameters) -> Result<(), Failure> {
    let prefix =
        context.get("statusfile_prefix").unwrap_or_else(|| ".Filesystem_status/".to_owned());
    let path = wanted.directory.join(format!("{prefix}{}", context.instance));
    let act = || -> std::io::Result<bool> {
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent)?;
        }
        let text = context.instance.as_bytes();
        let mut file = std::fs::File::create(&path)?;
        file.write_all(text)?;
        file.sync_all()?;
        let mut back = Vec::new();
        std::fs::File::open(&path)?.read_to_end(&mut back)?;
        Ok(back == text)
    };
    match act() {
        Ok(true) => Ok(()),
        Ok(false) => Err(Failure::new(rc::ERR_GENERIC, "the status file reads back other bytes")),
        Err(error) => Err(Failure::io("write the status file", &error)),
    }
}
