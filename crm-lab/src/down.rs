//! Removes the lab completely, also after a crash of the lab, and also when run twice.

use crate::lab::{Built, Lab, NODES};
use crate::loops::free_orphan_loops;
use crate::ns::{CLIENT, HUB};
use crate::{disk, loopback, pid};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};

fn destroy_namespaces(lab: &Lab) -> Result<()> {
    let nodes = NODES.iter().map(|(name, _)| *name);
    for name in nodes.chain([CLIENT, HUB]) {
        if lab.is_loopback() {
            loopback::kill(lab, name)?;
        } else if let Some(first) = pid::find(lab, name) {
            pid::destroy_node(first)?;
        }
    }
    for stray in pid::with_executable_in(&lab.dir().join("bin"))? {
        pid::destroy(stray)?;
    }
    Ok(())
}

/// Removes the whole lab.
///
/// # Errors
/// Names what could not be removed.
pub fn down(lab: &Lab) -> Result<()> {
    let dir = lab.dir();
    if !dir.exists() {
        return Ok(());
    }
    if !dir.join("lab.json").exists() && !dir.join("bin").exists() && !is_empty(dir)? {
        bail!("{} does not look like a lab: not touched", dir.display());
    }
    let built = lab.built().ok();
    destroy_namespaces(lab)?;
    disk::unmount_all(dir)?;
    free_orphan_loops()?;
    fs::remove_dir_all(dir).with_context(|| format!("remove {}", dir.display()))?;
    built.as_ref().map_or(Ok(()), remove_made)
}

fn is_empty(dir: &Path) -> Result<bool> {
    let mut entries = fs::read_dir(dir).with_context(|| format!("read {}", dir.display()))?;
    Ok(entries.next().is_none())
}

/// Removes the directories that the lab created as mount points, if they are still empty.
fn remove_made(built: &Built) -> Result<()> {
    for path in &built.made {
        if path.exists() && is_empty(path)? && !is_mount_point_of_others(path)? {
            fs::remove_dir(path).with_context(|| format!("remove {}", path.display()))?;
        }
    }
    Ok(())
}

/// Returns whether a node of another lab has something mounted there. Removing the directory would
/// remove that mount.
fn is_mount_point_of_others(path: &Path) -> Result<bool> {
    let words = format!(" {} ", path.display());
    for entry in fs::read_dir("/proc").context("read /proc")? {
        let mounts = entry.context("read /proc")?.path().join("mountinfo");
        // The process has ended, or the entry is not a process.
        if fs::read_to_string(mounts).is_ok_and(|text| text.contains(&words)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Creates the mount points that this machine lacks, and returns those.
pub(crate) fn make_mount_points(places: &[&str]) -> Result<Vec<PathBuf>> {
    let mut made = Vec::new();
    for place in places {
        let path = PathBuf::from(place);
        if !path.exists() {
            fs::create_dir_all(&path).with_context(|| format!("make {place}"))?;
            made.push(path);
        }
    }
    Ok(made)
}
