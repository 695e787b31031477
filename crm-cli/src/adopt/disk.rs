//! `crm adopt disk`: makes a disk that DRBD has used without Pacemaker a replica, in place.
//!
//! It runs on each node in turn. The first disk keeps its data, and DRBD's generation of that data
//! becomes the first one of the volume. So a later disk shows whether it has anything else.

use super::ours::STEP_MS;
use crate::args::{AdoptDisk, VolumeSize};
use crate::fail::Fail;
use crate::files::drbd_disk::Superblock;
use crate::files::source;
use crate::job;
use crate::shell::Shell;
use crate::status::replica_reports;
use crate::volume::{Disks, check_names, plain_volume};
use anyhow::Context;
use crm_core::cib::{Cib, Replica, Volume, show_size};
use crm_core::operation::{Operation, Service};
use crm_import::drbd::{Metadata, Obstacle};
use crm_proto::local::StatusReply;
use nix::sys::stat::{major, minor};
use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};

pub(super) fn run(shell: &mut Shell<'_>, args: &AdoptDisk) -> Result<(), Fail> {
    let (status, AdoptDisk { name, disk, .. }) = (shell.daemon.status()?, args);
    if !disk.starts_with('/') {
        return Err(Fail::with_remedy(format!("`{disk}` is a relative path"), "give all of it"));
    }
    let (cib, replica) =
        (&status.state.cib, Replica { node: status.me.clone(), disk: disk.clone() });
    let volume = cib.volume(name);
    if volume.is_none() {
        check_names(name, args.device.as_deref())?;
    }
    if let Some(own) = volume.map(|v| &v.device)
        && args.device.as_ref().is_some_and(|device| device != own)
    {
        let why = format!("{name} has the device {own} on all nodes");
        return Err(Fail::with_remedy(why, "leave out --device"));
    }
    let named = volume.is_some_and(|volume| volume.replicas.contains(&replica));
    let accepted = replica_reports::of(&status, name, &status.me).is_some_and(|r| !r.refused);
    // A command that was interrupted may have left only the last step.
    if !(named && accepted) {
        let found = superblock(args)?.ok_or_else(|| {
            Fail::with_remedy(
                format!(
                    "{} has no metadata of DRBD 8 or 9",
                    args.meta_disk.as_ref().unwrap_or(disk)
                ),
                "name the `disk` of the resource, and with --meta-disk an external `meta-disk`",
            )
        })?;
        check_unused(disk)?;
        match volume {
            None => create(shell, args, cib, replica, &found.metadata)?,
            Some(volume) if named => take(shell, args, &status, volume, &found.metadata)?,
            Some(volume) => add(shell, args, volume, replica, &found.metadata)?,
        }
    }
    // The replica may have put metadata of its own there.
    if let Some(left) = superblock(args)? {
        let is_other = volume.is_some_and(|own| left.metadata.may_follow(own.day0).is_err());
        if named
            && accepted
            && is_other
            && !args.force
            && let Some(meta) = &args.meta_disk
        {
            return Err(Fail::with_remedy(
                format!("{disk} is a replica already, and {meta} may belong to another resource"),
                "check --meta-disk and its [INDEX]; --force voids that metadata",
            ));
        }
        left.void().context("void DRBD's metadata; run the command again")?;
    }
    shell.ui.say(&format!("{disk} is a replica of {name}, and DRBD no longer takes it"));
    Ok(())
}

fn superblock(args: &AdoptDisk) -> Result<Option<Superblock>, Fail> {
    Superblock::read(&args.disk, args.meta_disk.as_deref()).map_err(|error| {
        let paths = args.meta_disk.iter().fold(args.disk.clone(), |all, more| all + " or " + more);
        Fail::refused(format!("cannot read {paths}: {error}"))
    })
}

/// DRBD holds its disk exclusively, as a mount does.
fn check_unused(disk: &str) -> Result<(), Fail> {
    let opened = File::options().read(true).custom_flags(nix::libc::O_EXCL).open(disk);
    opened.map(drop).map_err(|error| {
        Fail::with_remedy(
            format!("cannot take {disk}: {error}"),
            "if DRBD still has it, run `drbdadm down` for its resource",
        )
    })
}

/// DRBD has passed on the size of the disk's sectors, and file systems depend on it.
fn has_small_sectors(disk: &str) -> Result<bool, Fail> {
    let about = std::fs::metadata(disk).with_context(|| format!("look at {disk}"))?;
    if !about.file_type().is_block_device() {
        return Ok(true);
    }
    let device = format!("/sys/dev/block/{}:{}", major(about.rdev()), minor(about.rdev()));
    let read = |at| std::fs::read_to_string(format!("{device}/{at}/queue/logical_block_size"));
    // A partition has those of its disk.
    let size = read(".").or_else(|_| read("..")).context("read the size of the disk's sectors")?;
    Ok(size.trim() != "4096")
}

fn refusal(obstacle: Obstacle, AdoptDisk { name, disk, .. }: &AdoptDisk) -> Fail {
    let other = "begin on the node whose disk is UpToDate";
    let lost = "if what only this disk has may be lost, add --force";
    let (why, remedy) = match obstacle {
        Obstacle::Unused => ("was never used by DRBD".into(), "crm volume create".into()),
        Obstacle::Inconsistent => ("is Inconsistent".into(), other.to_owned()),
        Obstacle::Outdated => ("is Outdated".into(), format!("{other}, or add --force")),
        Obstacle::Newer => (
            format!("has newer data than {name}"),
            format!("`crm volume delete {name}`, and begin with this disk; or, {lost}"),
        ),
        Obstacle::Different => (
            format!("is not known to have been in sync with the first disk of {name}"),
            lost.into(),
        ),
    };
    Fail::with_remedy(format!("nothing was changed: {disk} {why}"), remedy)
}

/// Returns the size of the data on a disk that keeps it. Only that size ties external metadata to
/// its disk, and the replica writes its own metadata beyond it.
fn size_as_first(args: &AdoptDisk, found: &Metadata) -> Result<u64, Fail> {
    let first = found.as_first(args.force).map_err(|obstacle| refusal(obstacle, args));
    // One `--force` holds for both doubts, so the refusal names both.
    let (Some(meta), false, Ok(size)) = (&args.meta_disk, args.force, found.as_first(true)) else {
        return first;
    };
    let also = if first.is_err() { " that is Outdated" } else { "" };
    let disk = &args.disk;
    let length = File::open(disk).and_then(|mut file| file.seek(SeekFrom::End(0)));
    let length = length.with_context(|| format!("read the size of {disk}"))?;
    if length < size + 4096 {
        return first;
    }
    Err(Fail::with_remedy(
        format!(
            "nothing was changed: {disk} has {}, but {meta} is about a device of {}{also}",
            show_size(length),
            show_size(size)
        ),
        "check --meta-disk and its [INDEX]; if the rest of the disk is unused, add --force",
    ))
}

fn confirm(shell: &mut Shell<'_>, args: &AdoptDisk, what: &str) -> Result<(), Fail> {
    shell.ui.say(what);
    if args.yes || source::confirmed("DRBD cannot use it afterwards. Go on?", "--yes")? {
        return Ok(());
    }
    Err(Fail::refused("nothing was changed"))
}

fn create(
    shell: &mut Shell<'_>,
    args: &AdoptDisk,
    cib: &Cib,
    replica: Replica,
    found: &Metadata,
) -> Result<(), Fail> {
    let AdoptDisk { name, disk, .. } = args;
    let size = size_as_first(args, found)?;
    let usual = plain_volume(cib, shell.ports(), name, size, vec![replica])?;
    let volume = Volume {
        device: args.device.clone().unwrap_or_else(|| usual.device.clone()),
        day0: found.generation,
        small_sectors: has_small_sectors(disk)?,
        ..usual
    };
    Disks::inspect(shell, &volume.replicas, VolumeSize::Bytes(size))?
        .bytes(VolumeSize::Bytes(size))?;
    let (size, device) = (show_size(size), &volume.device);
    confirm(
        shell,
        args,
        &format!("{disk} keeps its data, as the volume {name}: {size}, {device}"),
    )?;
    let (statements, volume) = (String::new(), Some(volume));
    let service = Box::new(Service { name: name.clone(), statements, volume, files: None });
    by_force(shell, args, Operation::Create(service))
}

fn add(
    shell: &mut Shell<'_>,
    args: &AdoptDisk,
    volume: &Volume,
    replica: Replica,
    found: &Metadata,
) -> Result<(), Fail> {
    let size = VolumeSize::Bytes(volume.size_bytes);
    Disks::inspect(shell, std::slice::from_ref(&replica), size)?.bytes(size)?;
    confirm_copy(shell, args, volume, found)?;
    by_force(
        shell,
        args,
        Operation::AddReplica { volume: volume.name.clone(), replica, far: false },
    )
}

/// Takes a disk that a configuration has named already, such as an imported one.
fn take(
    shell: &mut Shell<'_>,
    args: &AdoptDisk,
    status: &StatusReply,
    volume: &Volume,
    found: &Metadata,
) -> Result<(), Fail> {
    let AdoptDisk { name, disk, .. } = args;
    if status.state.up_to_date(name).contains(status.me.as_str()) {
        let size = size_as_first(args, found)?;
        let small = has_small_sectors(disk)?;
        if volume.size_bytes < size || small && !volume.small_sectors {
            let sectors = if small { " small-sectors=true" } else { "" };
            return Err(Fail::with_remedy(
                format!("nothing was changed: the data on {disk} does not fit the volume {name}"),
                format!("delete it, and define it with size={}{sectors}", show_size(size)),
            ));
        }
        confirm(shell, args, &format!("{disk} keeps its data, as the volume {name}"))?;
    } else {
        confirm_copy(shell, args, volume, found)?;
    }
    let (volume, node) = (name.clone(), status.me.clone());
    by_force(shell, args, Operation::Replace { volume, node, with: None })
}

fn confirm_copy(
    shell: &mut Shell<'_>,
    args: &AdoptDisk,
    volume: &Volume,
    found: &Metadata,
) -> Result<(), Fail> {
    if !args.force {
        found.may_follow(volume.day0).map_err(|obstacle| refusal(obstacle, args))?;
    }
    confirm(shell, args, &format!("{} is overwritten with a copy of {}", args.disk, args.name))
}

/// Carries out an operation that would refuse the disk because it holds data.
fn by_force(shell: &mut Shell<'_>, args: &AdoptDisk, operation: Operation) -> Result<(), Fail> {
    let command = format!("crm adopt disk {}", args.name);
    job::begin(shell, operation, &command, true)?.finish(shell, STEP_MS).map(drop)
}
