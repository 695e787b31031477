//! A replicated volume as configured.

use super::primitive::Primitive;
use super::volume_options::VolumeOptions;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The lowest port that a volume gets by default.
pub const FIRST_VOLUME_PORT: u16 = 7789;

/// How many replicas a volume may have.
pub const REPLICAS_MAX: usize = 8;

/// A replicated volume as configured by `crm volume create` (ADR-0004).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Name; `drbd_resource=NAME` and `volume=NAME` of the agents refer to it.
    pub name: String,
    /// Usable size in bytes, a multiple of 4096. A file may have 0 for `auto`.
    pub size_bytes: u64,
    /// Device path shown to the system, e.g. `/dev/drbd0`; default `/dev/crm/by-name/NAME`.
    pub device: String,
    /// Node name and backing path (block device or file) of each replica, in order of creation.
    pub replicas: Vec<Replica>,
    /// TCP port of the data plane on each node's replication address.
    pub port: u16,
    /// Tells it from others of its name. The command that makes it chooses this (never zero).
    pub day0: u64,
    /// True if the replicas start with equal data (`--assume-clean`). Otherwise all but the first
    /// get a full sync.
    pub assume_clean: bool,
    /// The device has sectors of 512 bytes instead of 4096, for data from a disk with such sectors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub small_sectors: bool,
    /// The nodes whose replica is far: writes do not wait for it, and only a person promotes it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub far: BTreeSet<String>,
    /// Where new replicas go, when snapshots are taken, and what ends a split brain.
    #[serde(default, skip_serializing_if = "VolumeOptions::is_empty")]
    pub options: VolumeOptions,
}

impl Volume {
    /// Returns whether a path is one of the two names of its device.
    #[must_use]
    pub fn has_device(&self, path: &str) -> bool {
        path == self.device || path.strip_prefix("/dev/crm/by-name/") == Some(&self.name)
    }

    /// Returns the replicas that are not far.
    pub fn near(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| !self.far.contains(&replica.node))
    }

    /// Returns the number of replicas and their pool, if a file has left nodes to the cluster.
    #[must_use]
    pub fn unplaced(&self) -> Option<(usize, &str)> {
        let open = self.replicas.iter().find(|replica| replica.node.is_empty())?;
        Some((self.replicas.len(), open.disk.strip_prefix('@')?))
    }

    /// Gives the replicas without a node those that `old` has, as far as they are not named.
    pub fn keep_nodes(&mut self, old: &Self) {
        let free = Vec::from_iter(
            old.near().filter(|had| self.replicas.iter().all(|r| r.node != had.node)),
        );
        for (open, had) in self.replicas.iter_mut().filter(|r| r.node.is_empty()).zip(free) {
            open.node.clone_from(&had.node);
        }
    }

    /// Checks whether a node has a replica, or is a client.
    #[must_use]
    pub fn is_on(&self, node: &str) -> bool {
        self.replicas.iter().any(|replica| replica.node == node)
            || self.options.clients().any(|client| client == node || client == "all")
    }

    /// Checks whether a node may get a lease. One with a far replica may not.
    #[must_use]
    pub fn is_attached(&self, node: &str) -> bool {
        self.options.has_leases() && self.is_on(node) && !self.far.contains(node)
    }
}

/// One replica of a [`Volume`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Name of the node. In a file it is empty if the cluster is to choose.
    pub node: String,
    /// Backing block device or file on that node. A file may have `@POOL` for a disk in that pool.
    pub disk: String,
}

impl Replica {
    /// Adds replicas in a pool, whose nodes the cluster chooses, until there are `count`.
    ///
    /// # Errors
    /// Says what is wrong with the two, and what would be right.
    pub fn fill_up(
        all: &mut Vec<Self>,
        count: Option<usize>,
        pool: Option<&str>,
    ) -> Result<(), (&'static str, &'static str)> {
        match (count, pool) {
            (None, None) => Ok(()),
            (Some(count), Some(pool)) if (all.len().max(1)..=REPLICAS_MAX).contains(&count) => {
                all.resize(count, Self { node: String::new(), disk: format!("@{pool}") });
                Ok(())
            }
            (Some(_), Some(_)) => {
                Err(("`replica-count` is out of range", "1 to 8, with the replicas that are named"))
            }
            _ => Err(("`replica-count` and `pool` belong together", "both, or neither")),
        }
    }
}

/// Whether volumes may have the same port. That depends on the cluster's feature level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ports {
    /// Each volume needs a port of its own.
    OneEach,
    /// They may share one.
    Shared,
}

impl Ports {
    /// Returns the default ports of new volumes beside these ones, one after another.
    pub fn defaults(self, volumes: &[Volume]) -> impl Iterator<Item = u16> + use<> {
        let used: BTreeSet<u16> = volumes.iter().map(|volume| volume.port).collect();
        let mut free = (FIRST_VOLUME_PORT..=u16::MAX).filter(move |port| !used.contains(port));
        std::iter::from_fn(move || match self {
            Self::OneEach => free.next(),
            Self::Shared => Some(FIRST_VOLUME_PORT),
        })
    }
}

/// Reads the property `volume-links`: the numbers of links, counted from 1.
#[must_use]
pub fn parse_links(text: &str) -> Option<BTreeSet<usize>> {
    let words = text.split([' ', ',']).filter(|word| !word.is_empty());
    let numbers = words.map(|word| word.parse::<usize>().ok().filter(|number| *number > 0));
    numbers.collect::<Option<BTreeSet<usize>>>().filter(|numbers| !numbers.is_empty())
}

/// Returns the name of the volume that a primitive with this agent and these parameters manages, if
/// any.
pub fn volume_of<'a>(agent: &str, param: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    match agent {
        "ocf:crm:volume" => param("volume").or_else(|| param("drbd_resource")),
        "ocf:linbit:drbd" => param("drbd_resource"),
        _ => None,
    }
}

/// A node has the transient attribute with this prefix and the id of a guest while no replica can
/// serve one of its disks. The value names that volume.
pub const UNSERVED_PREFIX: &str = "#unserved-";

impl Primitive {
    /// Returns the volumes that are the disks of a guest (`ocf:crm:guest`).
    pub fn disks(&self) -> impl Iterator<Item = &str> {
        let is_guest = self.agent.kind == "guest" && self.agent.provider.as_deref() == Some("crm");
        let list = is_guest.then(|| self.params.get("disks")).flatten();
        list.into_iter().flat_map(str::split_whitespace)
    }
}
