//! Arguments of `crm volume`.

use super::options::{Format, WaitArgs, replica};
use super::storage::{Placing, VolumeMove, VolumeReceive, VolumeSend, option};
use clap::{Args, Subcommand};

/// `crm volume`.
#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCmd {
    /// Create a replicated volume, in a pool or on disks that you name.
    Create(VolumeCreate),
    /// Show the roles, disks, connections and missing data of the replicas, as seen from this node.
    #[command(visible_alias = "show")]
    Status {
        /// Only this volume.
        name: Option<String>,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// List the names, sizes and devices of all volumes.
    List,
    /// Delete a volume that is not in use. Its disks in pools are removed; others keep their
    /// content.
    Delete {
        /// The volume.
        name: String,
        /// Do not ask before disks in pools are removed.
        #[arg(short, long)]
        yes: bool,
    },
    /// Make a volume larger while it is in use. Disks outside of pools have to be large enough.
    Resize(VolumeResize),
    /// Set options of a volume. An empty value takes one back.
    #[command(after_help = "Example: crm volume set r0 snapshot-every=1h snapshot-keep=48")]
    Set {
        /// The volume.
        name: String,
        /// The options.
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = option)]
        options: Vec<(String, String)>,
    },
    /// Move a replica into a pool on another node. The old one goes when the new one has all data.
    Move(VolumeMove),
    /// Write a snapshot as a stream: all of it, or what differs from an earlier one.
    Send(VolumeSend),
    /// Write such a stream to a volume or to a disk image, or check it.
    Receive(VolumeReceive),
    /// Move the metadata of all replicas from /var to the end of their disks, while in use.
    ///
    /// The disks need room after the volume. Then a slow, full or reinstalled root file system no
    /// longer matters to the data.
    Migrate {
        /// The volume.
        name: String,
    },
    /// Find the volumes on the disks after all nodes were reinstalled, and bring them back.
    ///
    /// Shows first what it has found, and which replica is the newest. All nodes with a replica
    /// have to be in the new cluster, under their old names.
    Recover(VolumeRecover),
    /// Add a replica to a volume, also while it is in use.
    AddReplica {
        /// The volume.
        name: String,
        /// The node and its backing block device or file, or `NODE:@POOL`.
        #[arg(value_name = "NODE:DISK", value_parser = disk_or_pool)]
        replica: crm_core::cib::Replica,
        /// Make it a far replica, for which writes do not wait.
        #[arg(long)]
        far: bool,
        /// Overwrite a disk with a signature, such as a file system. One without counts as free.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Make a replica far: writes do not wait for it, and the cluster never promotes it.
    ///
    /// While it is connected, it lacks at most the bytes of the property `max-lag`.
    Far(VolumeDistance),
    /// Make a far replica an ordinary one again. Each write then waits for it.
    Near(VolumeDistance),
    /// Remove a replica from a volume. The last up-to-date one cannot be removed.
    RemoveReplica {
        /// The volume.
        name: String,
        /// Node of the replica.
        node: String,
    },
    /// Replace the disk of a replica, or its node.
    ///
    /// A blank disk in place of the old one is recognised without this command. A disk with a
    /// signature, such as a file system, needs `--force`. Whatever the new disk holds is lost.
    Replace {
        /// The volume.
        name: String,
        /// Node of the replica that is replaced.
        node: String,
        /// The new replica: another node, or another disk on the same node. DISK may be `@POOL`.
        #[arg(long, value_name = "NODE:DISK", value_parser = disk_or_pool)]
        with: Option<crm_core::cib::Replica>,
        /// Overwrite a disk with a signature, such as a file system. One without counts as free.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Compare all replicas and repair what differs, while the volume is in use.
    ///
    /// Runs on the node where the volume is primary. `crm volume status` shows the progress. The
    /// property `verify-volumes` (daily, weekly, monthly) runs it on a schedule.
    Verify {
        /// The volume.
        name: String,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Discard the data of the replica on this node and copy all of it from another replica.
    Invalidate {
        /// The volume.
        name: String,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Make this node primary of a volume that no resource manages.
    ///
    /// With `--force`, the data of this node becomes the data of the volume, even if it lacks
    /// writes. Use it only when the up-to-date replicas are lost permanently.
    Promote {
        /// The volume.
        name: String,
        /// Promote this replica even if it lacks writes, which are then lost.
        #[arg(long)]
        force: bool,
    },
    /// Make this node secondary of a volume that no resource manages.
    Demote {
        /// The volume.
        name: String,
    },
    /// Announce a guest that another program migrates to this node.
    ///
    /// The guest may then read the volume beside its source, and takes the right to write with its
    /// first write. That ends after 120 s, unless the device is open. The cluster does this by
    /// itself for its own guests.
    Expect {
        /// The volume. It needs `auto-promote`.
        name: String,
        /// Take that back.
        #[arg(long)]
        cancel: bool,
    },
    /// Print the volumes on this node as JSON after every change, until interrupted.
    Events,
    /// End a split brain: discard the changes of one node.
    Resolve {
        /// The volume.
        name: String,
        /// Node whose changes are discarded.
        #[arg(long, value_name = "NODE")]
        discard: String,
        /// Do it although this command does not run on NODE.
        #[arg(long)]
        from_here: bool,
    },
}

/// `crm volume create`.
#[derive(Debug, Clone, Args)]
pub(crate) struct VolumeCreate {
    /// Name, as `drbd_resource=NAME` refers to it.
    pub(crate) name: String,
    /// Usable size: `1G`, `512MiB`, bytes, or `max` for all that fits on the smallest disk.
    #[arg(value_parser = volume_size)]
    pub(crate) size: VolumeSize,
    /// A replica: the node and its backing block device or file. The first one is the source of the
    /// first sync. Without any, the cluster places the replicas in a pool.
    #[arg(long = "replica", value_name = "NODE:DISK", value_parser = replica)]
    pub(crate) replicas: Vec<crm_core::cib::Replica>,
    #[command(flatten)]
    pub(crate) placing: Placing,
    /// The replica on this node is far: writes do not wait for it.
    #[arg(long, value_name = "NODE")]
    pub(crate) far: Vec<String>,
    /// Device path shown to the system; default `/dev/crm/by-name/NAME`.
    #[arg(long)]
    pub(crate) device: Option<String>,
    /// Skip the first sync, because the disks are already equal (new or empty).
    #[arg(long)]
    pub(crate) assume_clean: bool,
    /// Give the device sectors of 512 bytes instead of 4096, to hold a copy of such a disk.
    #[arg(long)]
    pub(crate) small_sectors: bool,
    /// Overwrite disks with a signature, such as a file system. Those without count as free.
    #[arg(long)]
    pub(crate) force: bool,
    /// TCP port of the data plane; default 7789, or below feature level 6 the next free one.
    #[arg(long)]
    pub(crate) port: Option<u16>,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// `crm volume far` and `crm volume near`.
#[derive(Debug, Args)]
pub(crate) struct VolumeDistance {
    /// The volume.
    pub(crate) name: String,
    /// Node of the replica.
    pub(crate) node: String,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// `crm volume resize`.
#[derive(Debug, Args)]
pub(crate) struct VolumeResize {
    /// The volume.
    pub(crate) name: String,
    /// New size: `200G`, `512MiB`, bytes, or `max` for all that fits on the smallest disk.
    #[arg(value_parser = volume_size)]
    pub(crate) size: VolumeSize,
    /// Also grow the ext4 or XFS on the volume. Run it on the node that has it mounted.
    #[arg(long)]
    pub(crate) grow_filesystem: bool,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// `crm volume recover`.
#[derive(Debug, Args)]
pub(crate) struct VolumeRecover {
    /// Disks to look at, on all nodes or on one. Default: all block devices of this node. One
    /// replica of each volume is enough, because it names the others.
    #[arg(value_name = "[NODE:]DISK", value_parser = disk_place)]
    pub(crate) disks: Vec<DiskPlace>,
    /// Leave out the replicas of this node. Writes that only they have are lost.
    #[arg(long, value_name = "NODE")]
    pub(crate) without: Vec<String>,
    /// Only show what was found.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// A disk on one node, or on any.
#[derive(Debug, Clone)]
pub(crate) struct DiskPlace {
    pub(crate) node: Option<String>,
    pub(crate) disk: String,
}

/// The size that is asked for a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VolumeSize {
    /// This many bytes.
    Bytes(u64),
    /// All that the smallest disk holds besides the metadata.
    Max,
}

impl std::fmt::Display for VolumeSize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bytes(bytes) => f.write_str(&crm_core::cib::show_size(*bytes)),
            Self::Max => f.write_str("max"),
        }
    }
}

pub(super) fn volume_size(text: &str) -> Result<VolumeSize, String> {
    if text == "max" {
        return Ok(VolumeSize::Max);
    }
    size_bytes(text).map(VolumeSize::Bytes).map_err(|why| why + ", nor `max`")
}

fn disk_place(text: &str) -> Result<DiskPlace, String> {
    if text.starts_with('/') {
        return Ok(DiskPlace { node: None, disk: text.to_owned() });
    }
    replica(text).map(|replica| DiskPlace { node: Some(replica.node), disk: replica.disk })
}

pub(super) fn size_bytes(text: &str) -> Result<u64, String> {
    crm_core::cib::parse_size(text)
        .ok_or_else(|| format!("`{text}` is not a size (examples: 512M, 1GiB, 1073741824)"))
}

fn disk_or_pool(text: &str) -> Result<crm_core::cib::Replica, String> {
    let Some((node, pool)) = text.split_once(":@") else { return replica(text) };
    Ok(crm_core::cib::Replica { node: node.to_owned(), disk: format!("@{pool}") })
}
