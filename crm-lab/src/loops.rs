//! Loop devices that the nodes leave behind.

use crate::lab::is_rootless;
use crate::{shell, wait};
use anyhow::Result;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

/// How long loop devices of killed nodes may take to release their files.
const LOOP_LIMIT: Duration = Duration::from_secs(20);

/// Frees loop devices that killed nodes left behind. Their files were in FUSE file systems that
/// died with the nodes.
///
/// Three facts identify such a device: its file does not exist on this machine, reading the device
/// fails, and no process has the file system mounted. The first two also hold for a failing device
/// of another lab.
pub(crate) fn free_orphan_loops() -> Result<()> {
    if !nix::unistd::geteuid().is_root() || is_rootless() {
        return Ok(());
    }
    let text = shell::sh("losetup", &["--noheadings", "--raw", "-O", "NAME,BACK-FILE"])?;
    for line in text.lines() {
        let (name, file) = line.split_once(' ').unwrap_or((line, ""));
        // A walk frees its own devices. To read one would be a use of its volume.
        let foreign = file.starts_with("/crm-walk-") || Path::new(file).exists();
        let Some(attached) = attachment(name).filter(|_| !foreign) else {
            continue;
        };
        if is_dead(name) && !is_mounted_anywhere(name)? {
            detach(name, &attached)?;
        }
    }
    Ok(())
}

fn is_dead(device: &str) -> bool {
    let from = format!("if={device}");
    let words = ["-k", "1", "2", "dd", &from, "of=/dev/null", "bs=4096", "count=1", "iflag=direct"];
    // The output is discarded. If it were a pipe and dd hung in the kernel, the pipe would stay
    // open until the device answers, and that may depend on this clean-up.
    let quiet = (Stdio::null(), Stdio::null());
    let read = shell::command("timeout").args(words).stdout(quiet.0).stderr(quiet.1).status();
    // Exit code 1 is dd's own failure. A device that does not answer in time is slow, not dead.
    read.is_ok_and(|status| status.code() == Some(1))
}

/// Returns the kernel's number for the present use of a device. Another lab may take the device as
/// soon as it is free.
fn attachment(name: &str) -> Option<String> {
    let entry = Path::new("/sys/block").join(name.trim_start_matches("/dev/"));
    fs::read_to_string(entry.join("diskseq")).ok().filter(|_| entry.join("loop").exists())
}

/// Checks whether a process, in any namespace, has the file system of the device's file mounted.
fn is_mounted_anywhere(name: &str) -> Result<bool> {
    // A dead file system may not tell its number.
    let Ok(number) = shell::sh("losetup", &["--noheadings", "-O", "BACK-MAJ:MIN", name]) else {
        return Ok(false);
    };
    let is_it = |mount: &str| mount.split(' ').nth(2) == Some(number.trim());
    let mounts = |entry: fs::DirEntry| fs::read_to_string(entry.path().join("mountinfo")).ok();
    Ok(fs::read_dir("/proc")?.flatten().filter_map(mounts).any(|all| all.lines().any(is_it)))
}

fn detach(name: &str, attached: &str) -> Result<()> {
    let is_free = || attachment(name).is_none_or(|now| now != attached);
    wait::until(&format!("{name} to let go of its file"), LOOP_LIMIT, || {
        if is_free() {
            return Ok(Some(()));
        }
        match shell::sh("losetup", &["-d", name]) {
            Err(error) if !is_free() => Err(error),
            // Another lab may have freed it first.
            Ok(_) | Err(_) => Ok(None),
        }
    })
}
