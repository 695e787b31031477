//! `crm snapshot mount` and `crm snapshot umount`.

use super::talk::{about, on_pool};
use crate::fail::Fail;
use crate::shell::Shell;
use crm_proto::storage::{PoolWork, SCRATCH};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Mounts a scratch copy, because the journal has to be replayed, and the snapshot must not change.
pub(super) fn mount(
    shell: &mut Shell<'_>,
    me: &str,
    key: &str,
    directory: &str,
) -> Result<String, Fail> {
    let run = shell.hooks.run_program;
    let place = Path::new(directory);
    fs::create_dir_all(place).map_err(about(place))?;
    let busy = run("mountpoint", &["--quiet", "--", directory]).is_ok();
    if busy || fs::read_dir(place).map_err(about(place))?.next().is_some() {
        return Err(Fail::with_remedy(
            format!("{directory} is in use or not empty"),
            "choose another directory",
        ));
    }
    let path = on_pool(shell, me, PoolWork::Scratch(key.to_owned()))?;
    if let Err(fail) = mount_copy(shell, key, &path, directory) {
        on_pool(shell, me, PoolWork::DropScratch(key.to_owned()))?;
        return Err(fail);
    }
    Ok(format!("{key} is at {directory}, until: crm snapshot umount {directory}"))
}

/// A copy names the same other devices and the same lock manager as the live file system. The
/// kernel must reach none of them: it would replay the live journal into the copy, for example.
fn mount_copy(shell: &mut Shell<'_>, key: &str, path: &str, directory: &str) -> Result<(), Fail> {
    let run = shell.hooks.run_program;
    let no =
        |why: &str, remedy: String| Fail::with_remedy(format!("cannot mount {key}: {why}"), remedy);
    let clone = || format!("make a volume of it: crm snapshot clone {key} NAME");
    let elsewhere = || "take it to a machine outside the cluster: crm volume send".to_owned();
    let tags = run("/sbin/blkid", &["--probe", "--output", "export", path]).unwrap_or_default();
    let tag = |name: &str| tags.lines().find_map(|line| line.strip_prefix(name));
    let kind = tag("TYPE=").ok_or_else(|| no("it holds no file system", clone()))?;
    let has_outer_journal = tag("EXT_JOURNAL=").is_some();
    let options = match kind {
        "ocfs2" | "gfs2" => return Err(no("it would share the locks of the volume", elsewhere())),
        "btrfs" if btrfs_devices(path).map_err(about(Path::new(path)))? > 1 => {
            return Err(no("its btrfs has further devices, which are live", elsewhere()));
        }
        // XFS refuses a second file system with the id of one that is mounted.
        "xfs" => "nodev,nosuid,nouuid",
        _ if has_outer_journal => {
            shell.ui.say("warning: its journal is on another device; the last changes are missing");
            "nodev,nosuid,ro,noload"
        }
        _ => "nodev,nosuid",
    };
    let mount = |options: &str| run("mount", &["-t", kind, "-o", options, "--", path, directory]);
    // The copy has the UUID of the volume, so it must take no write after the replay. For a file,
    // `mount` makes a loop device that is read-only.
    let replay = || {
        mount(options)?;
        run("umount", &["--", directory])?;
        if !fs::metadata(path)?.is_file() {
            run("/sbin/blockdev", &["--setro", path])?;
        }
        Ok(())
    };
    replay()
        .and_then(|()| mount(&format!("{options},ro")))
        .map(drop)
        .map_err(|why| no(&why.to_string(), if has_outer_journal { elsewhere() } else { clone() }))
}

/// Reads `num_devices` of the superblock, which `blkid` does not tell.
fn btrfs_devices(path: &str) -> io::Result<u64> {
    let mut number = [0; 8];
    File::open(path)?.read_exact_at(&mut number, 0x1_0088)?;
    Ok(u64::from_le_bytes(number))
}

pub(super) fn unmount(shell: &mut Shell<'_>, directory: &str) -> Result<String, Fail> {
    let status = shell.daemon.status()?;
    let run = shell.hooks.run_program;
    let none = || Fail::refused(format!("no snapshot is mounted at {directory}"));
    let words = ["--noheadings", "--output", "SOURCE", "--mountpoint", directory];
    let mut source = run("findmnt", &words).map_err(|_| none())?.trim().to_owned();
    if let Some(device) = source.strip_prefix("/dev/").filter(|name| name.starts_with("loop")) {
        let file = fs::read_to_string(format!("/sys/block/{device}/loop/backing_file"));
        file.map_err(|_| none())?.trim().clone_into(&mut source);
    }
    // The snapshot may have been deleted meanwhile. The name of a mapped device has `--` for `-`.
    if !source.trim_end_matches(" (deleted)").ends_with(SCRATCH) && !source.starts_with("/dev/zd") {
        return Err(none());
    }
    let real = |path: &str| fs::canonicalize(path).ok();
    let found = status.state.storage.snapshots.iter().find(|(_, snapshot)| {
        let scratch =
            snapshot.copies.get(&status.me).and_then(|path| real(&format!("{path}{SCRATCH}")));
        scratch.is_some() && scratch == real(&source)
    });
    run("umount", &["--", directory]).map_err(|error| {
        let remedy = format!("leave it, and end what uses it: fuser -vm {directory}");
        Fail::with_remedy(format!("cannot unmount {directory}: {error}"), remedy)
    })?;
    if let Some((key, _)) = found {
        on_pool(shell, &status.me, PoolWork::DropScratch(key.clone()))?;
    }
    Ok(format!("{directory} is unmounted"))
}
