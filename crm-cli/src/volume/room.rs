//! Fits volumes to their disks. The metadata of a replica needs room at the end of its disk.

use crate::args::VolumeSize;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::replica_reports;
use crm_core::cib::{Replica, Volume, show_size};
use crm_core::store::LEVEL_OF_CHECKPOINTS;
use crm_proto::block::{DiskReport, MetadataPlace, disk_bytes_for};
use crm_proto::local::StatusReply;
use crm_proto::peer::DiskWork;

/// How long the nodes may take to report a change of a disk, in milliseconds.
const REPORT_MS: u64 = 5000;

/// The disks of a volume that could be inspected.
#[derive(Debug)]
pub(crate) struct Disks<'a>(Vec<(&'a Replica, DiskReport)>);

impl<'a> Disks<'a> {
    /// Inspects the disks. For a given size, those without an answer are left out: a node may be
    /// away or old, and blockd creates a file that is missing.
    pub(crate) fn inspect(
        shell: &mut Shell<'_>,
        replicas: &'a [Replica],
        size: VolumeSize,
    ) -> Result<Self, Fail> {
        let mut disks = Vec::new();
        for replica in replicas {
            match shell.daemon.inspect(&replica.node, &replica.disk) {
                Ok(report) => disks.push((replica, report)),
                Err(Fail::Refused { why, .. }) if size == VolumeSize::Max => {
                    return Err(Fail::with_remedy(
                        format!("`max` needs the size of each disk: {why}"),
                        "check the name of the disk and `crm status`, or give a size",
                    ));
                }
                Err(Fail::Refused { .. }) => {}
                Err(fail @ (Fail::Said | Fail::Detached | Fail::Broken(_))) => return Err(fail),
            }
        }
        Ok(Self(disks))
    }

    fn smallest(&self) -> Option<&(&'a Replica, DiskReport)> {
        self.0.iter().min_by_key(|(_, report)| report.bytes)
    }

    /// Returns a size in bytes. Refuses one that a disk cannot hold.
    pub(crate) fn bytes(&self, size: VolumeSize) -> Result<u64, Fail> {
        let room = self.smallest().map_or(0, |(_, report)| report.largest_volume_bytes);
        let bytes = match size {
            VolumeSize::Max => room,
            VolumeSize::Bytes(bytes) => bytes,
        };
        let short = |(_, report): &&(&Replica, DiskReport)| bytes == 0 || report.bytes < bytes;
        let Some((Replica { node, disk }, report)) = self.smallest().filter(short) else {
            return Ok(bytes);
        };
        Err(Fail::with_remedy(
            format!("{disk} on {node} has {} bytes only", report.bytes),
            "make the disk larger first, for example with lvextend, or give `max` as the size",
        ))
    }

    /// Says which disk limits `max`, if the disks differ.
    pub(crate) fn note_limit(&self, shell: &mut Shell<'_>) {
        let Some((Replica { node, disk }, least)) = self.smallest() else { return };
        if self.0.iter().any(|(_, report)| report.bytes > least.bytes) {
            let size = show_size(least.bytes);
            shell.ui.say(&format!("the smallest disk is {disk} on {node}, with {size}"));
        }
    }

    /// Says which size would fit, if this one leaves no room for the metadata.
    pub(crate) fn note_room(&self, shell: &mut Shell<'_>, size: u64) {
        let tight = self.0.iter().filter(|(_, report)| report.largest_volume_bytes < size);
        let nodes: Vec<&str> = tight.map(|(replica, _)| replica.node.as_str()).collect();
        let Some((_, smallest)) = self.smallest().filter(|_| !nodes.is_empty()) else { return };
        shell.ui.say(&format!(
            "note: {} leaves no room for the metadata on the disk of {}, so it is kept under /var \
             and lost with a reinstallation. A size of {} (`max`) would fit, or disks of {}",
            show_size(size),
            nodes.join(" and "),
            show_size(smallest.largest_volume_bytes),
            show_size(disk_bytes_for(size).next_multiple_of(1 << 20)),
        ));
    }

    /// Returns the cluster's status as soon as it has the sizes that were inspected.
    pub(super) fn reported(
        &self,
        shell: &mut Shell<'_>,
        volume: &str,
    ) -> Result<Box<StatusReply>, Fail> {
        replica_reports::until(shell, REPORT_MS, |status| {
            let known = |(replica, disk): &(&Replica, DiskReport)| {
                let report = replica_reports::of(status, volume, &replica.node);
                report.is_none_or(|report| [0, disk.bytes].contains(&report.disk_bytes))
            };
            self.0.iter().all(known).then_some(())
        })?;
        shell.daemon.status()
    }
}

/// Returns the nodes that report their metadata in this place.
pub(super) fn with_metadata<'a>(
    status: &StatusReply,
    volume: &'a Volume,
    place: MetadataPlace,
) -> Vec<&'a str> {
    let there = |node: &&str| {
        replica_reports::of(status, &volume.name, node).is_some_and(|r| r.metadata == Some(place))
    };
    volume.replicas.iter().map(|replica| replica.node.as_str()).filter(there).collect()
}

/// Refuses what members below feature level 5 would not understand.
pub(super) fn needs_level_5(status: &StatusReply, what: &str) -> Result<(), Fail> {
    if status.state.feature_level() >= LEVEL_OF_CHECKPOINTS {
        return Ok(());
    }
    Err(Fail::with_remedy(
        format!("{what} needs feature level {LEVEL_OF_CHECKPOINTS}"),
        "upgrade crm on all members first; `crm cluster status` shows which are left",
    ))
}

/// `crm volume migrate`. Each replica moves on its own, so one that cannot does not stop the rest.
pub(super) fn migrate(shell: &mut Shell<'_>, name: &str) -> Result<(), Fail> {
    let status = shell.daemon.status()?;
    let volume = crate::named::volume(&status.state.cib, name)?;
    needs_level_5(&status, "metadata on the disk")?;
    let (mut moved, mut left) = (Vec::new(), Vec::new());
    for Replica { node, disk } in &volume.replicas {
        match shell.daemon.on_disk(node, DiskWork::Migrate { volume: name.to_owned() }) {
            Ok(_) => {
                shell.ui.say(&format!("{node}: the metadata of {name} is on {disk}"));
                moved.push(node.as_str());
            }
            Err(Fail::Refused { why, .. }) => left.push(why),
            Err(fail @ (Fail::Said | Fail::Detached | Fail::Broken(_))) => return Err(fail),
        }
    }
    // The next command may be a resize, whose check needs the new place.
    replica_reports::until(shell, REPORT_MS, |status| {
        let in_files = with_metadata(status, volume, MetadataPlace::Files);
        moved.iter().all(|node| !in_files.contains(node)).then_some(())
    })?;
    if left.is_empty() {
        return Ok(());
    }
    let needed = show_size(disk_bytes_for(volume.size_bytes).next_multiple_of(1 << 20));
    Err(Fail::with_remedy(
        format!("these replicas of {name} are left:\n  {}", left.join("\n  ")),
        format!("run it again when the volume is up there, on disks of at least {needed}"),
    ))
}
