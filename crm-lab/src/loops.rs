//! Loop devices that the nodes leave behind.

use crate::lab::is_rootless;
use crate::{shell, wait};
use anyhow::Result;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

/// How long loop devices of killed nodes may take to release their files.
const LOOP_LIMIT: Duration = Duration::from_secs(20);

/// Frees loop devices that killed nodes left behind. Their files were in FUSE file systems that
/// died with the nodes.
///
/// Two facts identify such a device: its file does not exist on this machine, and reading the
/// device fails. No device in use is like that.
pub(crate) fn free_orphan_loops() -> Result<()> {
    if !nix::unistd::geteuid().is_root() || is_rootless() {
        return Ok(());
    }
    let text = shell::sh("losetup", &["--noheadings", "--raw", "-O", "NAME,BACK-FILE"])?;
    for line in text.lines() {
        let (name, file) = line.split_once(' ').unwrap_or((line, ""));
        if !Path::new(file).exists() && is_dead(name) {
            detach(name)?;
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

fn detach(name: &str) -> Result<()> {
    wait::until(&format!("{name} to let go of its file"), LOOP_LIMIT, || {
        let bound = Path::new("/sys/block").join(name.trim_start_matches("/dev/")).join("loop");
        if !bound.exists() {
            return Ok(Some(()));
        }
        shell::sh("losetup", &["-d", name])?;
        Ok(None)
    })
}
