//! Chooses the nodes for new replicas of a volume, and says why each other node was left out.

use crm_core::cib::{Cib, Pool, Site, VolumeOptions};
use crm_core::storage::{FULL_PERCENT, Made, PoolDisk, PoolReport, Purpose};
use crm_core::store::State;
use crm_core::volume_spec::disk_bytes_for;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The attribute of nodes that names their failure domain, unless a volume names another one.
pub const DOMAIN: &str = "failure-domain";
/// The attribute that keeps new replicas off a node.
pub const EVACUATED: &str = "evacuated";
/// How many times its capacity a thin pool promises by default.
const OVERCOMMIT: u64 = 10;
/// LVM rounds a disk up to whole extents, which have this size by default.
const EXTENT: u64 = 4 << 20;

/// What is to be placed.
#[derive(Debug, Clone, Copy)]
pub struct Wish<'a> {
    /// The pool.
    pub pool: &'a Pool,
    /// The size of the volume.
    pub size_bytes: u64,
    /// Its options.
    pub options: &'a VolumeOptions,
    /// The number of new replicas.
    pub count: usize,
    /// The nodes whose replicas stay.
    pub staying: &'a [&'a str],
    /// The nodes that the caller rules out, with its reason.
    pub barred: &'a BTreeMap<String, String>,
}

/// Why a node gets no replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// It has one.
    HasReplica,
    /// The caller's reason.
    Barred(String),
    /// The pool is not on it.
    NoPool,
    /// It is in standby, or was evacuated.
    Closed(&'static str),
    /// It lacks a label, or the attribute that names its failure domain.
    Lacks(String),
    /// Its pool cannot take the disk.
    NoRoom(String),
    /// This node is in the same failure domain.
    SameDomain(String),
    /// Others have more room.
    Fuller,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HasReplica => f.write_str("it has a replica already"),
            Self::Barred(why) | Self::NoRoom(why) => f.write_str(why),
            Self::NoPool => f.write_str("the pool is not on it"),
            Self::Closed(why) => f.write_str(why),
            Self::Lacks(label) => write!(f, "it lacks the attribute {label}"),
            Self::SameDomain(node) => write!(f, "it is in the failure domain of {node}"),
            Self::Fuller => f.write_str("others have more room"),
        }
    }
}

/// The result of a placement. It has failed if it has fewer nodes than were wished.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// The nodes that were chosen, the emptiest first.
    pub nodes: Vec<String>,
    /// All other nodes.
    pub left_out: BTreeMap<String, Reason>,
}

/// How much of a site is taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Usage {
    /// What its node reports.
    pub report: PoolReport,
    /// The bytes that its disks take when they are full. Snapshots do not count.
    pub promised_bytes: u64,
    /// The bytes that it may still promise.
    pub room_bytes: u64,
}

/// Returns how many bytes of a pool a replica needs.
#[must_use]
pub const fn needed(size_bytes: u64) -> u64 {
    disk_bytes_for(size_bytes).div_ceil(EXTENT).saturating_mul(EXTENT)
}

/// Returns how much of a node's site of a pool is taken.
///
/// # Errors
/// The node does not report it, or cannot use it.
pub fn usage(state: &State, pool: &str, node: &str, site: &Site) -> Result<Usage, String> {
    let report = state.pool_report(pool, node).ok_or("it has not reported the pool")?;
    if let Some(why) = report.problem {
        return Err(why);
    }
    let counts = |disk: &&PoolDisk| disk.purpose != Purpose::Snapshot && disk.site == *site;
    let disks = state.storage.disks_of(node).map(|(_, disk)| disk).filter(counts);
    let (mut promised, mut pending) = (0_u64, 0_u64);
    for disk in disks {
        let has = if let Made::For(size) = disk.made { needed(size) } else { 0 };
        promised = promised.saturating_add(needed(disk.size_bytes));
        pending = pending.saturating_add(needed(disk.size_bytes).saturating_sub(has));
    }
    let room_bytes = if site.kind.is_thin() {
        let times = state.cib.properties.get("pool-overcommit").and_then(|text| text.parse().ok());
        report.total_bytes.saturating_mul(times.unwrap_or(OVERCOMMIT)).saturating_sub(promised)
    } else {
        // The report may be older than the last disk, and others may use the group, too.
        report.free_bytes.saturating_sub(pending).min(report.total_bytes.saturating_sub(promised))
    };
    Ok(Usage { report, promised_bytes: promised, room_bytes })
}

/// Writes a size for people, such as `1.5 GiB`.
#[must_use]
pub fn rounded(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20)];
    let (unit, shift) =
        units.into_iter().find(|(_, shift)| bytes >> shift > 0).unwrap_or(("KiB", 10));
    let tenths = (u128::from(bytes) * 10) >> shift;
    format!("{}.{} {unit}", tenths / 10, tenths % 10)
}

impl Usage {
    /// Checks that the site can promise this many more bytes.
    ///
    /// # Errors
    /// Says what it lacks.
    pub fn takes(&self, site: &Site, bytes: u64) -> Result<(), String> {
        let (thin, used) = (site.kind.is_thin(), self.report.used_percent());
        if thin && used >= FULL_PERCENT {
            return Err(format!("its pool is {used} % full"));
        }
        if bytes <= self.room_bytes {
            return Ok(());
        }
        let limit = if thin { " within `pool-overcommit`" } else { "" };
        let (room, bytes) = (rounded(self.room_bytes), rounded(bytes));
        Err(format!("its pool has room for {room}{limit}, and {bytes} are needed"))
    }

    /// Returns how full the site is or may become, in millionths.
    fn load(&self) -> u128 {
        let PoolReport { total_bytes, free_bytes, .. } = self.report;
        let taken = self.promised_bytes.max(total_bytes.saturating_sub(free_bytes));
        u128::from(taken) * 1_000_000 / u128::from(total_bytes.max(1))
    }
}

/// Returns the failure domain of a node. `None`: it shares one with no other node.
fn domain<'a>(cib: &'a Cib, options: &VolumeOptions, node: &str) -> Option<&'a str> {
    let attribute = options.get("spread").unwrap_or(DOMAIN);
    cib.node(node).filter(|_| attribute != "none")?.attributes.get(attribute)
}

/// Returns the load of a node that can take a replica.
fn judge(state: &State, wish: &Wish<'_>, node: &crm_core::cib::Node) -> Result<u128, Reason> {
    let name = node.name.as_str();
    if wish.staying.contains(&name) {
        return Err(Reason::HasReplica);
    }
    let site = wish.pool.sites.get(name).ok_or(Reason::NoPool)?;
    if let Some(why) = wish.barred.get(name) {
        return Err(Reason::Barred(why.clone()));
    }
    if node.attributes.flag(EVACUATED) == Some(true) {
        return Err(Reason::Closed("it has the attribute evacuated=true"));
    }
    if state.in_standby(name) {
        return Err(Reason::Closed("it is in standby"));
    }
    let mut labels = wish.options.labels().into_iter();
    if let Some((key, value)) = labels.find(|(key, value)| node.attributes.get(key) != Some(value))
    {
        return Err(Reason::Lacks(format!("{key}={value}")));
    }
    let spread = wish.options.get("spread").filter(|attribute| *attribute != "none");
    if let Some(attribute) = spread.filter(|key| node.attributes.get(key).is_none()) {
        return Err(Reason::Lacks(attribute.to_owned()));
    }
    let usage = usage(state, &wish.pool.name, name, site).map_err(Reason::NoRoom)?;
    usage.takes(site, needed(wish.size_bytes)).map_err(Reason::NoRoom)?;
    Ok(usage.load())
}

/// Chooses the emptiest nodes that are fit, at most one of each failure domain.
#[must_use]
pub fn place(state: &State, wish: &Wish<'_>) -> Placement {
    let (cib, mut out, mut fit) = (&state.cib, Placement::default(), BTreeSet::new());
    for node in &cib.nodes {
        match judge(state, wish, node) {
            Ok(load) => drop(fit.insert((load, node.name.as_str()))),
            Err(reason) => drop(out.left_out.insert(node.name.clone(), reason)),
        }
    }
    let of = |node| Some((domain(cib, wish.options, node)?, node));
    let mut taken: BTreeMap<&str, &str> = wish.staying.iter().copied().filter_map(of).collect();
    for (_, node) in fit {
        let reason = match of(node).and_then(|(domain, _)| taken.get(domain)) {
            Some(other) => Reason::SameDomain((*other).to_owned()),
            None if out.nodes.len() == wish.count => Reason::Fuller,
            None => {
                taken.extend(of(node));
                out.nodes.push(node.to_owned());
                continue;
            }
        };
        out.left_out.insert(node.to_owned(), reason);
    }
    out
}
