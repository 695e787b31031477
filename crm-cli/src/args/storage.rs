//! Arguments of `crm pool` and `crm snapshot`, and those of volumes in pools.

use super::options::{Format, duration_ms, replica};
use clap::{Args, Subcommand};
use crm_core::cib::{Replica, Site, VolumeOptions};
use std::path::PathBuf;

/// `crm pool`.
#[derive(Debug, Subcommand)]
pub(crate) enum PoolCmd {
    /// Create a pool, or add nodes to one. What its source holds stays.
    #[command(after_help = "Examples:\n  \
        crm pool create fast lvm-thin:crm/thin --disk alpha:/dev/sdb --disk delta:/dev/sdb\n  \
        crm pool create files directory:/srv/pool")]
    Create(PoolCreate),
    /// List the pools with their capacity and room on each node.
    List {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Show pools with the disks and snapshots in them.
    #[command(visible_alias = "show")]
    Status {
        /// Only this pool.
        name: Option<String>,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Remove the kept disks that nobody needs now, and not after a day.
    Reclaim {
        /// Only those in this pool.
        name: Option<String>,
    },
    /// Make a snapshot of a kept disk, to get its data back.
    Recover {
        /// The disk, as `crm pool status` shows it.
        #[arg(value_name = "NODE:PATH", value_parser = replica)]
        disk: Replica,
    },
    /// Remove kept disks, also if they have the last copy of their data.
    Discard {
        /// The name of a deleted volume, or a disk as NODE:PATH.
        #[arg(required = true, value_name = "VOLUME|NODE:PATH")]
        what: Vec<String>,
        /// Do not ask.
        #[arg(short, long)]
        yes: bool,
    },
    /// Delete a pool that holds no replica and no snapshot. Its source stays as it is.
    Delete {
        /// The pool.
        name: String,
        /// Only take this node out of it.
        #[arg(long = "node", value_name = "NODE")]
        nodes: Vec<String>,
    },
}

/// `crm pool create`.
#[derive(Debug, Args)]
pub(crate) struct PoolCreate {
    /// Name.
    pub(crate) name: String,
    /// `lvm:GROUP`, `lvm-thin:GROUP/POOL`, `zfs:DATASET` or `directory:/PATH`.
    #[arg(value_name = "KIND:SOURCE", value_parser = site)]
    pub(crate) site: Site,
    /// A node on which the source exists. Default without --disk: all nodes.
    #[arg(long = "node", value_name = "NODE")]
    pub(crate) nodes: Vec<String>,
    /// A node and a blank disk on which the source is made.
    #[arg(long = "disk", value_name = "NODE:DISK", value_parser = replica)]
    pub(crate) disks: Vec<Replica>,
}

/// `crm snapshot`.
#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCmd {
    /// Take a snapshot of volumes at one instant, on all their replicas.
    Create {
        /// The volumes.
        #[arg(required = true)]
        volumes: Vec<String>,
        /// Its name. Default: `snap-` and the time in UTC.
        #[arg(long)]
        name: Option<String>,
        /// Delete it after this time.
        #[arg(long, value_parser = keep_ms, value_name = "TIME")]
        keep: Option<u64>,
    },
    /// List snapshots, the oldest first.
    List {
        /// Only those of this volume.
        volume: Option<String>,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Mount the file system in a snapshot read-only, on a node that has a copy.
    Mount {
        /// The snapshot.
        #[arg(value_name = "VOLUME@NAME")]
        snapshot: String,
        /// An empty directory. It is made if it is missing.
        directory: String,
    },
    /// Unmount a snapshot, and free the space that the mount has used.
    #[command(visible_alias = "unmount")]
    Umount {
        /// Where it is mounted.
        directory: String,
    },
    /// Make a new volume with the data of a snapshot.
    Clone {
        /// The snapshot.
        #[arg(value_name = "VOLUME@NAME")]
        snapshot: String,
        /// The name of the new volume.
        name: String,
    },
    /// Give a volume the data of a snapshot. Its services restart.
    ///
    /// The data that it has now becomes a snapshot, which is kept for 7 days.
    Rollback {
        /// The snapshot.
        #[arg(value_name = "VOLUME@NAME")]
        snapshot: String,
        /// Do not ask for confirmation.
        #[arg(short, long)]
        yes: bool,
    },
    /// Delete snapshots. A node that is away removes its copy when it returns.
    Delete {
        /// The snapshots.
        #[arg(required = true, value_name = "VOLUME@NAME")]
        snapshots: Vec<String>,
    },
}

/// Where the replicas of a new volume go, if no disks are named.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Placing {
    /// How many replicas the cluster places in a pool. Default: 2, or one on each --node.
    #[arg(long = "replicas", id = "count", value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(1..=8))]
    pub(crate) count: Option<u8>,
    /// The pool. Default: the only one, or the one called `default`.
    #[arg(long)]
    pub(crate) pool: Option<String>,
    /// Choose only among these nodes.
    #[arg(long = "node", value_name = "NODE")]
    pub(crate) nodes: Vec<String>,
    /// An option of the volume, such as `labels=ssd=true`, `spread=rack` or `snapshot-every=1h`.
    #[arg(long = "option", value_name = "NAME=VALUE", value_parser = option)]
    pub(crate) options: Vec<(String, String)>,
}

/// `crm volume move`.
#[derive(Debug, Args)]
pub(crate) struct VolumeMove {
    /// The volume.
    pub(crate) name: String,
    /// The node that the replica leaves.
    pub(crate) from: String,
    /// Its new node. Default: the cluster chooses.
    pub(crate) to: Option<String>,
    /// The pool there. Default: the one that the volume is in.
    #[arg(long)]
    pub(crate) pool: Option<String>,
    /// How long to wait at most. The move goes on after that.
    #[arg(long, value_parser = duration_ms, default_value = "24h", value_name = "TIME")]
    pub(crate) timeout: u64,
}

/// `crm volume send`.
#[derive(Debug, Args)]
pub(crate) struct VolumeSend {
    /// The snapshot. This node must have a copy.
    #[arg(value_name = "VOLUME@NAME")]
    pub(crate) snapshot: String,
    /// Send only what differs from this earlier snapshot.
    #[arg(long, value_name = "NAME")]
    pub(crate) base: Option<String>,
    /// Write to this file, and go on where an earlier run has ended. Default: standard output.
    #[arg(long, value_name = "FILE")]
    pub(crate) to: Option<PathBuf>,
    /// Begin at this offset, which an interrupted `crm volume receive` has named.
    #[arg(long, value_name = "OFFSET", default_value_t, conflicts_with = "to")]
    pub(crate) resume: u64,
}

/// `crm volume receive`.
#[derive(Debug, Args)]
pub(crate) struct VolumeReceive {
    /// The volume that gets the data. A full stream creates it.
    #[arg(required_unless_present_any = ["image", "check"], conflicts_with_all = ["image", "check"])]
    pub(crate) name: Option<String>,
    /// Read this file. Default: standard input.
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Write a raw disk image in place of a volume. That needs no cluster.
    #[arg(long, value_name = "FILE", conflicts_with = "check")]
    pub(crate) image: Option<PathBuf>,
    /// Only check that the stream is whole.
    #[arg(long)]
    pub(crate) check: bool,
    #[command(flatten)]
    pub(crate) placing: Placing,
}

fn days(text: &str) -> Option<u64> {
    text.strip_suffix('d')?.parse().ok()
}

/// Reads how long a snapshot is kept. A bare number would be seconds, and is meant as days.
fn keep_ms(text: &str) -> Result<u64, String> {
    let with_unit = || duration_ms(text).ok().filter(|_| text.trim().parse::<u64>().is_err());
    let ms = days(text).map_or_else(with_unit, |days| days.checked_mul(24 * 3_600_000));
    ms.ok_or_else(|| "write a time with its unit, such as 30min, 12h or 7d".to_owned())
}

fn site(text: &str) -> Result<Site, String> {
    Site::parse(text).ok_or_else(|| format!("write {}", Site::FORMS))
}

/// Reads `NAME=VALUE`. An empty value stands for the default.
pub(super) fn option(text: &str) -> Result<(String, String), String> {
    let known = text.split_once('=').filter(|(name, _)| VolumeOptions::NAMES.contains(name));
    let (name, value) = known.ok_or_else(|| {
        format!("write NAME=VALUE; the options are {}", VolumeOptions::NAMES.join(", "))
    })?;
    if let Some(days) = days(value).filter(|_| ["snapshot-every", "rebuild-after"].contains(&name))
    {
        return Ok((name.to_owned(), format!("{}h", days.saturating_mul(24))));
    }
    if !value.is_empty() {
        VolumeOptions::check(name, value).map_err(|takes| format!("{name} takes {takes}"))?;
    }
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::{keep_ms, option};

    #[test]
    fn the_times_of_snapshots_take_days_and_need_a_unit() {
        assert_eq!(["7d", "168h"].map(keep_ms), [Ok(604_800_000), Ok(604_800_000)]);
        assert!(keep_ms("7").unwrap_err().contains("7d"));
        assert_eq!(option("snapshot-every=2d").unwrap().1, "48h");
    }
}
