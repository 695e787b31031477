//! The lab without root: everything runs in a user namespace in which the caller is root.
//!
//! Namespaces, bridge, links, addresses and mounts are real there. The differences: there are no
//! loop devices, so a volume appears as a FUSE file; the kernel does not mount ext4, so fuse2fs
//! does; files cannot be opened by handle, so the NFS server is our own; real-time priority, locked
//! memory and protection from the OOM killer are not available.

use crate::lab::{Lab, MOUNT_POINTS, NODES, is_rootless};
use crate::ns::{CLIENT, HUB};
use crate::{pid, shell};
use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::resource::{Resource, setrlimit};
use nix::unistd::{getegid, geteuid};
use std::fs::{self, File, OpenOptions};
use std::path::Path;

/// Programs that a lab without root needs, and their packages.
const PROGRAMS: [(&str, &str); 3] =
    [("fuse2fs", "fuse2fs"), ("mkfs.ext4", "e2fsprogs"), ("ip", "iproute2")];
/// Settings of the kernel and of distributions that can forbid user namespaces.
const SWITCHES: [&str; 3] = [
    "/proc/sys/kernel/unprivileged_userns_clone",
    "/proc/sys/user/max_user_namespaces",
    "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
];

/// The differences, as shown to the operator.
pub(crate) const DIFFERENCES: &str = "  no root   a user namespace: the volume is a FUSE file (no loop devices), ext4 is mounted by fuse2fs, the NFS server is our own";

/// What a lab can be built on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Ground {
    /// Namespaces. The caller is root now, possibly only in a user namespace.
    Namespaces,
    /// Loopback addresses, with the reason: namespaces are not available, or the lab was built so.
    Loopback(String),
}

/// Makes the caller root in a user namespace: that of the running lab, else a new one. Does nothing
/// if the caller is root already.
///
/// # Errors
/// When the running lab's user namespace cannot be entered.
pub(crate) fn enter(lab: &Lab) -> Result<Ground> {
    if lab.is_loopback() {
        return Ok(Ground::Loopback("so it was built".to_owned()));
    }
    if geteuid().is_root() {
        // Root in a container may have no more rights than root in a user namespace.
        return Ok(match is_rootless().then(check) {
            Some(Err(why)) => Ground::Loopback(format!("{why:#}")),
            Some(Ok(())) | None => Ground::Namespaces,
        });
    }
    if let Some(first) = first_process(lab) {
        join(first)?;
        return Ok(Ground::Namespaces);
    }
    Ok(match check().and_then(|()| make()) {
        Ok(()) => Ground::Namespaces,
        Err(why) => Ground::Loopback(format!("{why:#}")),
    })
}

/// Returns the first process of the hub, the client or a node, whichever runs.
fn first_process(lab: &Lab) -> Option<i32> {
    let nodes = NODES.iter().map(|(name, _)| *name);
    [HUB, CLIENT].into_iter().chain(nodes).find_map(|name| pid::find(lab, name))
}

fn join(first: i32) -> Result<()> {
    let path = format!("/proc/{first}/ns/user");
    let space = File::open(&path).with_context(|| format!("open {path}"))?;
    setns(space, CloneFlags::CLONE_NEWUSER).context("enter the lab's user namespace")
}

fn make() -> Result<()> {
    let (user, group) = (geteuid(), getegid());
    let made = unshare(CloneFlags::CLONE_NEWUSER).map_err(std::io::Error::from).and_then(|()| {
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("0 {user} 1"))?;
        fs::write("/proc/self/gid_map", format!("0 {group} 1"))
    });
    made.with_context(|| format!("user namespaces are not allowed here{}", switches()))
}

fn switches() -> String {
    let set = SWITCHES.iter().filter_map(|path| {
        let value = fs::read_to_string(path).ok()?;
        Some(format!(
            "{} = {}",
            path.trim_start_matches("/proc/sys/").replace('/', "."),
            value.trim()
        ))
    });
    let set: Vec<String> = set.collect();
    if set.is_empty() { String::new() } else { format!(" ({})", set.join(", ")) }
}

/// Checks that everything is there that a lab in a user namespace needs.
///
/// # Errors
/// Names all that is missing, and how to provide it.
fn check() -> Result<()> {
    let mut missing = Vec::new();
    if let Err(error) = OpenOptions::new().read(true).write(true).open("/dev/fuse") {
        missing.push(format!("/dev/fuse cannot be opened: {error} (as root: chmod 666 /dev/fuse)"));
    }
    for (program, package) in PROGRAMS {
        let there = shell::PATH.split(':').any(|dir| Path::new(dir).join(program).exists());
        if !there {
            missing.push(format!("{program} is missing (as root: apt-get install {package})"));
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    bail!("{}", missing.join("; "))
}

/// Creates the mount points that this machine lacks, in an overlay that only this node sees.
pub(crate) fn cover(scratch: &Path) -> Result<()> {
    // Without the right to lock memory, a limit above 0 makes later allocations fail. With a limit
    // of 0 the daemons do not try to lock memory.
    setrlimit(Resource::RLIMIT_MEMLOCK, 0, 0).context("give up locked memory")?;
    let mut mounted = false;
    for place in MOUNT_POINTS.map(Path::new) {
        if place.exists() {
            continue;
        }
        let Some(parent) = place.parent().filter(|parent| *parent != Path::new("/")) else {
            bail!("{} is missing on this machine (as root: mkdir it)", place.display());
        };
        if !mounted {
            fs::create_dir_all(scratch).with_context(|| format!("make {}", scratch.display()))?;
            mount(Some("tmpfs"), scratch, Some("tmpfs"), MsFlags::empty(), None::<&str>)
                .with_context(|| format!("mount tmpfs on {}", scratch.display()))?;
            mounted = true;
        }
        layer(scratch, parent)?;
        fs::create_dir_all(place).with_context(|| format!("make {}", place.display()))?;
    }
    Ok(())
}

fn layer(scratch: &Path, over: &Path) -> Result<()> {
    let name = over.display().to_string().replace('/', "-");
    let [upper, work] = ["upper", "work"].map(|kind| scratch.join(format!("{kind}{name}")));
    for dir in [&upper, &work] {
        fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;
    }
    let (over_text, upper, work) = (over.display(), upper.display(), work.display());
    let options = format!("lowerdir={over_text},upperdir={upper},workdir={work}");
    let mounted =
        mount(Some("overlay"), over, Some("overlay"), MsFlags::empty(), Some(options.as_str()));
    mounted.map_err(|error| {
        let hint = match error {
            Errno::EPERM | Errno::ENODEV => " (user namespaces may since Linux 5.11)",
            _ => "",
        };
        anyhow::Error::new(error).context(format!("mount overlay on {over_text}{hint}"))
    })
}
