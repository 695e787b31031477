//! Plans snapshots, and the volumes that start from one.

use super::placing::pool_problem;
use crate::named;
use crate::status::replicas;
use crm_core::cib::{Replica, Volume, pool_of};
use crm_core::digest::digest;
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskState, StatusReply};
use crm_core::storage::{Cause, FULL_PERCENT, Snapshot, VolumeId};
use crm_core::store::{State, plain_name};

/// How many snapshots a volume may have.
pub const SNAPSHOTS_MAX: usize = 512;

/// What all snapshots of one instant have in common.
#[derive(Debug, Clone, Copy)]
pub struct Occasion<'a> {
    /// Their name.
    pub name: &'a str,
    /// Why they are taken.
    pub cause: Cause,
    /// When: milliseconds since the epoch.
    pub now_ms: u64,
    /// How long they are kept.
    pub keep_ms: Option<u64>,
    /// A random number.
    pub unique: u64,
}

impl Occasion<'_> {
    /// Returns the record of a snapshot without copies.
    pub(crate) fn of(self, volume: &Volume) -> Snapshot {
        Snapshot {
            volume: volume.name.clone(),
            name: self.name.to_owned(),
            id: number(&volume.name, self.unique),
            size_bytes: volume.size_bytes,
            small_sectors: volume.small_sectors,
            when_ms: self.now_ms,
            cause: self.cause,
            expires_ms: self.keep_ms.map(|ms| self.now_ms.saturating_add(ms)),
            copies: [].into(),
            complete: false,
            volume_id: VolumeId::default(),
        }
    }
}

/// Returns a number that is not zero, and that other arguments are unlikely to give.
pub(crate) fn number(name: &str, unique: u64) -> u64 {
    digest(&[(unique.to_string(), name.to_owned())].into())
}

/// Returns a name from a word and the time in UTC, such as `auto-20270131-235900`.
#[must_use]
pub fn dated(word: &str, now_ms: u64) -> String {
    let time = i64::try_from(now_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{word}-{}", time.unwrap_or_default().strftime("%Y%m%d-%H%M%S"))
}

/// Returns a complete snapshot.
///
/// # Errors
/// There is none with this key.
pub fn find<'a>(state: &'a State, key: &str) -> Result<&'a Snapshot, Refusal> {
    state.storage.snapshots.get(key).filter(|one| one.complete).ok_or_else(|| {
        let remedy = match key.split_once('@') {
            Some((volume, _)) => format!("crm snapshot list {volume}"),
            None => "write VOLUME@NAME; `crm snapshot list` shows them".to_owned(),
        };
        Refusal::new(Code::NotFound, format!("there is no snapshot `{key}`")).remedy(remedy)
    })
}

/// Returns the path for a node's copy of a snapshot, or why its replica cannot take one.
fn copy(state: &State, replica: &Replica, of: &Snapshot, unique: u64) -> Result<String, String> {
    let node = &replica.node;
    let (pool, site) = pool_of(&state.cib.pools, node, &replica.disk)
        .ok_or("its disk is in no pool: `crm volume move` takes it into one")?;
    let report = state.pool_report(&pool.name, node).ok_or("it has not reported its pool")?;
    let used = report.used_percent();
    report.problem.map_or(Ok(()), Err)?;
    if !report.snapshots {
        return Err(format!("{site} has no snapshots: use LVM thin, ZFS, or XFS with reflinks"));
    }
    if used >= FULL_PERCENT {
        return Err(format!("its pool is {used} % full"));
    }
    Ok(site.new_disk(node, &of.key(), [of.id, unique]))
}

fn begin(state: &State, name: &str, occasion: Occasion<'_>) -> Result<Snapshot, Refusal> {
    let volume = named::volume(&state.cib, name)?;
    let snapshot =
        Snapshot { size_bytes: state.storage.usable_size(volume), ..occasion.of(volume) };
    let no = |why: String| Refusal::new(Code::Invalid, why).about(name);
    plain_name(occasion.name).map_err(no)?;
    if state.storage.snapshots.contains_key(&snapshot.key()) {
        let why = format!("the snapshot {} exists already", snapshot.key());
        return Err(no(why).remedy("choose another name"));
    }
    if state.storage.snapshots_of(name).len() >= SNAPSHOTS_MAX {
        let why = format!("{name} has {SNAPSHOTS_MAX} snapshots already");
        return Err(no(why).remedy(format!("delete some: crm snapshot list {name}")));
    }
    Ok(snapshot)
}

fn cannot(name: &str, reasons: &[String]) -> Refusal {
    let why = format!("{name} cannot take a snapshot:\n  {}", reasons.join("\n  "));
    Refusal::new(Code::NoPlace, why).about(name).remedy(format!("crm volume status {name}"))
}

/// A snapshot that can be taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Planned {
    /// Its record.
    pub snapshot: Snapshot,
    /// The node that holds the writes, and says which copies are equal to its own.
    pub head: String,
    /// Why each other replica gets no copy, with the name of its node.
    pub left_out: Vec<String>,
    /// Its only replica is given up. That gets no writes, so none are held, and it may be stopped.
    pub is_at_rest: bool,
    /// The epoch of the in-sync record. `None`: the copy may be old.
    epoch: Option<u64>,
    /// What the name of the volume stood for.
    data: Option<(VolumeId, u64)>,
}

impl Planned {
    /// Returns whether the head's copy is what the record says, if it was made between the plan and
    /// this state. The name may stand for other data by now, the volume may have outgrown the
    /// record, or the head may have lost its data and got older data.
    #[must_use]
    pub fn holds(&self, state: &State) -> bool {
        let name = &self.snapshot.volume;
        let size = state.cib.volume(name).map(|volume| state.storage.usable_size(volume));
        let is_current = self.epoch == epoch(state, name)
            && state.up_to_date(name).contains(&self.head)
            && size == Some(self.snapshot.size_bytes);
        self.data == data(state, name) && (self.epoch.is_none() || is_current)
    }
}

/// Returns the id and the first generation of a volume. A namesake or a rollback changes them.
fn data(state: &State, name: &str) -> Option<(VolumeId, u64)> {
    state.cib.volume(name).map(|volume| (state.volume_id(name), volume.day0))
}

fn epoch(state: &State, volume: &str) -> Option<u64> {
    state.volumes.get(volume).map(|record| record.epoch)
}

/// Plans a snapshot on all replicas of a volume that are up to date.
///
/// # Errors
/// None of them can take one, or the primary cannot.
pub fn plan(status: &StatusReply, name: &str, occasion: Occasion<'_>) -> Result<Planned, Refusal> {
    let (state, mut reasons, mut primary) = (&status.state, Vec::new(), None);
    let mut snapshot = begin(state, name, occasion)?;
    for replica in named::volume(&state.cib, name)?.near() {
        let node = &replica.node;
        let alive = status.nodes.get(node).is_some_and(|line| line.alive);
        let report = replicas::of(status, name, node).filter(|_| alive);
        primary = primary.or_else(|| report.as_ref().filter(|report| report.primary).map(|_| node));
        let path = match report {
            None => Err("it does not report its replica".to_owned()),
            Some(report) if report.disk == DiskState::Diskless => {
                Err("its replica is stopped, or has failed".to_owned())
            }
            Some(_) if !replicas::up_to_date(status, name, node) => {
                Err("its replica is not up to date".to_owned())
            }
            Some(_) => copy(state, replica, &snapshot, occasion.unique),
        };
        match path {
            Ok(path) => drop(snapshot.copies.insert(node.clone(), path)),
            Err(why) => reasons.push(format!("{node}: {why}")),
        }
    }
    let head = primary.or_else(|| snapshot.copies.keys().next());
    let head = head.filter(|node| snapshot.copies.contains_key(*node)).cloned();
    let head = head.ok_or_else(|| cannot(name, &reasons))?;
    Ok(Planned {
        head,
        snapshot,
        left_out: reasons,
        is_at_rest: false,
        epoch: epoch(state, name),
        data: data(state, name),
    })
}

/// Plans a snapshot of what one replica holds, which may be old.
///
/// # Errors
/// It cannot take one.
pub fn plan_one(
    state: &State,
    name: &str,
    node: &str,
    at: Occasion<'_>,
) -> Result<Planned, Refusal> {
    let (mut snapshot, volume) = (begin(state, name, at)?, named::volume(&state.cib, name)?);
    let path = copy(state, &volume.replicas[named::replica(volume, node)?], &snapshot, at.unique);
    let path = path.map_err(|why| cannot(name, &[format!("{node}: {why}")]))?;
    snapshot.copies.insert(node.to_owned(), path);
    let is_at_rest = state.replicas.get(name).is_some_and(|known| known.given_up.contains(node));
    Ok(Planned {
        snapshot,
        head: node.to_owned(),
        left_out: Vec::new(),
        is_at_rest,
        epoch: None,
        data: data(state, name),
    })
}

/// Returns a replica of a new volume beside each copy of a snapshot whose node is online.
///
/// # Errors
/// No such node is, or its pool cannot copy a disk.
pub(crate) fn beside(
    status: &StatusReply,
    of: &Snapshot,
    new: &Volume,
) -> Result<Vec<Replica>, Refusal> {
    let (state, key) = (&status.state, of.key());
    let online = |node: &String| status.nodes.get(node).is_some_and(|line| line.online);
    let replica = |(node, path): (&String, &String)| {
        let site = &state.storage.disk(node, path).filter(|_| online(node))?.site;
        Some(Replica {
            node: node.clone(),
            disk: site.new_disk(node, &new.name, [new.day0, of.id]),
        })
    };
    let mut all = Vec::from_iter(state.storage.copies(of).filter_map(replica));
    if state.storage.copies(of).next().is_none() {
        let why = format!("the pools have lost all copies of {key}");
        return Err(Refusal::new(Code::Disk, why).remedy("see `crm pool status`"));
    }
    if all.is_empty() {
        let nodes = Vec::from_iter(of.copies.keys().map(String::as_str)).join(" or ");
        let why = format!("no node with a copy of {key} is online");
        return Err(Refusal::new(Code::Unavailable, why).remedy(format!("start {nodes}")));
    }
    let problems = all.iter().filter_map(|on| Some((&on.node, pool_problem(state, on)?)));
    let problems = Vec::from_iter(problems.map(|(node, why)| format!("{node}: {why}")));
    all.retain(|on| pool_problem(state, on).is_none());
    if all.is_empty() {
        let why = format!("no pool with a copy of {key} can be used: {}", problems.join("; "));
        return Err(Refusal::new(Code::NoPlace, why).remedy("crm pool status"));
    }
    all.retain(|Replica { node, disk }| {
        let pool = pool_of(&state.cib.pools, node, disk);
        let report = pool.and_then(|(pool, _)| state.pool_report(&pool.name, node));
        report.is_none_or(|report| report.snapshots)
    });
    if all.is_empty() {
        let why = format!("{key} is in a pool without snapshots, which cannot make a disk of it");
        let remedy =
            format!("copy it to a new volume: crm volume send {key} | crm volume receive NAME");
        return Err(Refusal::new(Code::NoPlace, why).remedy(remedy));
    }
    Ok(all)
}
