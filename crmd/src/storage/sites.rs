//! Makes the pools of this node what the log says, and reports how full they are.
//!
//! Nothing here remembers anything. After a crash, the records say what is left to do.

use super::aliases;
use super::tools::{Tools, ask, name_of, scratch};
use crate::change::Client;
use crate::input::Input;
use crm_controller::Event;
use crm_core::cib::Site;
use crm_core::storage::{DiskTask, Made, PoolDisk, PoolReport, Purpose, Stage, StorageEntry};
use crm_core::store::{Command, Outcome, State};
use crm_core::volume_spec::disk_bytes_for;
use crm_operations::storage::kept;
use crm_pool::Owner;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Pause between two looks at the free space.
const LOOK: Duration = Duration::from_secs(5);
/// The first pause before a task is tried again. It doubles up to the longest one.
const RETRY: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// The data plane may still use a disk that is to be removed. That is no trouble at first.
const QUIET_FAILURES: u32 = 6;
/// A report is renewed when the free space has changed by this part of the capacity.
const STEPS: u64 = 200;

/// Returns the sites that this node has to look after. One that has left its pool may still have
/// disks to remove.
fn sites(state: &State, me: &str, raft_id: u64) -> BTreeSet<Site> {
    // An older state may describe an earlier member of this name.
    if state.members.get(me).is_none_or(|member| member.raft_id != raft_id) {
        return BTreeSet::new();
    }
    let listed = state.cib.pools.iter().filter_map(|pool| pool.sites.get(me));
    let all: BTreeSet<&Site> =
        listed.chain(state.storage.disks_of(me).map(|(_, d)| &d.site)).collect();
    all.into_iter().cloned().collect()
}

/// Returns whether two states say the same about pools. A merge changes only the raft id.
fn same(one: &State, other: &State) -> bool {
    Arc::ptr_eq(&one.storage, &other.storage)
        && Arc::ptr_eq(&one.cib, &other.cib)
        && one.members == other.members
}

/// Keeps a task for each site, so that a pool that hangs holds up no other.
pub(super) async fn run(client: Client, tools: Tools, raft_id: u64) {
    let (mut states, mut keepers) =
        (client.handle.state(), BTreeMap::<Site, JoinHandle<()>>::new());
    let mut state = states.borrow_and_update().clone();
    loop {
        let wanted = sites(&state, client.handle.name(), raft_id);
        keepers.extract_if(.., |site, _| !wanted.contains(site)).for_each(|(_, task)| task.abort());
        for site in wanted {
            keepers.entry(site.clone()).or_insert_with(|| {
                let (failures, active, reported) = Default::default();
                let (client, tools) = (client.clone(), tools.clone());
                tokio::spawn(Keeper { client, tools, site, failures, active, reported }.run())
            });
        }
        let Ok(next) = states.wait_for(|now| !same(now, &state)).await.map(|now| now.clone())
        else {
            return;
        };
        state = next;
    }
}

/// Looks after one site.
struct Keeper {
    client: Client,
    tools: Tools,
    site: Site,
    /// How often the task of a disk has failed, and when it is tried again.
    failures: BTreeMap<String, (u32, Instant)>,
    /// The disks that are known to be active since this daemon has started.
    active: BTreeSet<String>,
    /// The last report, with the name of its pool.
    reported: Option<(String, PoolReport)>,
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.publish(None);
    }
}

impl Keeper {
    async fn run(mut self) {
        let (mut states, mut look_at) = (self.client.handle.state(), Instant::now());
        loop {
            let state = states.borrow_and_update().clone();
            let me = self.client.handle.name().to_owned();
            let pool = state.cib.pools.iter().find(|pool| pool.sites.get(&me) == Some(&self.site));
            let pool = pool.map(|pool| pool.name.clone());
            let renamed = pool.as_ref() != self.reported.as_ref().map(|(name, _)| name);
            if renamed || Instant::now() >= look_at {
                self.report(&state, pool.as_deref(), false).await;
                look_at = Instant::now() + LOOK;
            }
            if self.work(&state).await {
                self.report(&state, pool.as_deref(), true).await;
            }
            let until = self.failures.values().map(|(_, at)| *at).fold(look_at, Instant::min);
            let changed = async { states.wait_for(|now| !same(now, &state)).await.is_ok() };
            if tokio::time::timeout_at(until.into(), changed).await == Ok(false) {
                return;
            }
        }
    }

    /// Takes the site into use if that has not been done, and reports its space.
    async fn report(&mut self, state: &State, pool: Option<&str>, exactly: bool) {
        let Some(pool) = pool else { return self.publish(None) };
        let key = (self.client.handle.name().to_owned(), self.site.clone());
        let owner = self.owner(state);
        let space = async {
            if !state.storage.adopted.contains(&key) {
                aliases::of_site(state, &key.0, &self.site).await?;
                let turn = self.tools.turn(&self.site).await;
                let owner = owner.clone();
                turn.call(move |pool| pool.adopt().and_then(|()| pool.claim(&owner, true))).await?;
                drop(turn);
                let entry = Command::Storage(StorageEntry::Adopted(key.0, key.1));
                self.client.append(entry).await.map_err(|refusal| refusal.why)?;
            }
            let space = ask(&self.site, move |p| p.claim(&owner, false).and_then(|()| p.space()));
            let space = space.await?;
            super::survey::run(&self.client.handle, &self.tools, &self.site).await.map(|()| space)
        };
        let mut new = match space.await {
            Ok(crm_pool::Space { total_bytes, free_bytes, metadata_percent, snapshots }) => {
                PoolReport { total_bytes, free_bytes, metadata_percent, snapshots, problem: None }
            }
            Err(why) => PoolReport { problem: Some(why), ..PoolReport::default() },
        };
        // Each new report is an entry of the log.
        if let Some((_, old)) = self.reported.as_ref().filter(|_| !exactly)
            && old.free_bytes.abs_diff(new.free_bytes) < new.total_bytes / STEPS
        {
            new.free_bytes = old.free_bytes;
        }
        self.publish(Some((pool.to_owned(), new)));
    }

    fn owner(&self, state: &State) -> Owner {
        Owner { cluster: state.cluster_uuid.clone(), node: self.client.handle.name().to_owned() }
    }

    fn tell(&self, name: String, value: Option<String>) {
        if self.client.events.send(Input::Event(Event::SetAttr { name, value })).is_err() {
            tracing::debug!("the daemon has ended before the report of a pool");
        }
    }

    fn publish(&mut self, new: Option<(String, PoolReport)>) {
        let old = std::mem::replace(&mut self.reported, new.clone());
        let gone = old.filter(|(name, _)| new.as_ref().is_none_or(|(pool, _)| pool != name));
        let gone = gone.map(|(name, _)| (name, None));
        let new = new.map(|(name, report)| (name, Some(serde_json::json!(report).to_string())));
        for (pool, value) in gone.into_iter().chain(new) {
            self.tell(PoolReport::attribute(&pool), value);
        }
    }

    /// Does the tasks that are due. Returns whether the pool has changed.
    async fn work(&mut self, state: &State) -> bool {
        let (me, site) = (self.client.handle.name().to_owned(), self.site.clone());
        let own = Vec::from_iter(state.storage.disks_of(&me).filter(|(_, disk)| disk.site == site));
        // A snapshot stays while a disk may still be made from it.
        let origins = BTreeSet::from_iter(own.iter().filter_map(|(_, disk)| disk.origin.as_ref()));
        // Nothing is made before the first report has taken the site into use.
        let adopted = state.storage.adopted.contains(&(me.clone(), site));
        let (before, mut changed) = (std::mem::take(&mut self.failures), false);
        self.active.retain(|path| state.storage.disk(&me, path).is_some());
        for (path, disk) in own {
            // A person may want to look at a disk that is kept.
            let used = disk.purpose == Purpose::Replica || disk.is_kept() && disk.exists();
            let asleep = used && !self.active.contains(path);
            let task = disk.task().filter(|task| adopted || *task == DiskTask::Remove);
            if origins.contains(path) || task.is_none() && !(asleep && disk.task().is_none()) {
                continue;
            }
            let (count, at) = before.get(path).copied().unwrap_or_else(|| (0, Instant::now()));
            if at > Instant::now() {
                self.failures.insert(path.clone(), (count, at));
            } else if let Err(why) = self.carry_out(state, path, disk, task).await {
                let pause = RETRY.saturating_mul(1 << count.min(10)).min(RETRY_MAX);
                self.failures.insert(path.clone(), (count + 1, Instant::now() + pause));
                self.failed(path, disk, why, count).await;
            } else {
                self.active.insert(path.clone());
                changed |= task.is_some();
            }
        }
        changed
    }

    async fn failed(&self, path: &str, disk: &PoolDisk, why: Failure, count: u32) {
        let Failure::Pool(why) = why else { return };
        let quiet = disk.purpose == Purpose::Doomed && count < QUIET_FAILURES;
        if quiet || disk.trouble.as_ref() == Some(&why) {
            return;
        }
        tracing::error!(path, why, "a pool has failed");
        if let Some(task) = disk.task()
            && self.record(path, task, Stage::Failed(why)).await.is_err()
        {
            tracing::debug!(path, "the log has not taken the failure");
        }
    }

    async fn record(&self, path: &str, task: DiskTask, stage: Stage) -> Result<(), Failure> {
        let (node, path) = (self.client.handle.name().to_owned(), path.to_owned());
        let entry = Command::Storage(StorageEntry::Work { node, path, task, stage });
        match self.client.append(entry).await {
            Ok(Outcome::Done { .. }) => Ok(()),
            Ok(_) | Err(_) => Err(Failure::Log),
        }
    }

    /// Returns what this node reports before it begins the task of a disk. A spare one goes only
    /// beside copies that answer now.
    async fn claim(&self, disk: &PoolDisk) -> Result<Stage, Failure> {
        if disk.spare_beside.is_none() {
            return Ok(Stage::Claimed);
        }
        let status = self.client.status_by_answers(&disk.volume).await.map_err(|_| Failure::Log)?;
        Ok(kept::claim(&status, disk))
    }

    /// Does a task. Without one, it activates the disk.
    async fn carry_out(
        &self,
        state: &State,
        path: &str,
        disk: &PoolDisk,
        task: Option<DiskTask>,
    ) -> Result<(), Failure> {
        let (turn, name) = (self.tools.turn(&self.site).await, name_of(path));
        let Some(task) = task else {
            return Ok(turn.call(move |pool| pool.activate(&name)).await?);
        };
        // This node has never touched that disk. If there is one, it is older than its record.
        if (task, disk.made) == (DiskTask::Remove, Made::No) {
            return self.record(path, task, Stage::Done).await;
        }
        let owner = self.owner(state);
        turn.call(move |pool| pool.claim(&owner, false)).await?;
        if task == DiskTask::Remove {
            aliases::of_disk(state, self.client.handle.name(), path).await?;
            // An earlier attempt may have removed a spare disk without a report. After a new claim,
            // the log could decide to keep it, and would show a copy that does not exist.
            if disk.spare_beside.is_some() && !turn.call(|pool| pool.names()).await?.contains(&name)
            {
                turn.call(move |pool| pool.remove(&scratch(&name))).await?;
                return self.record(path, task, Stage::Done).await;
            }
        }
        // After a reinstallation, the disk is older than its record, and holds the data.
        let older = matches!((task, disk.made), (DiskTask::Make(_), Made::No))
            && turn.call(|pool| pool.names()).await?.contains(&name);
        if !older {
            self.record(path, task, self.claim(disk).await?).await?;
        }
        let origin = disk.origin.as_deref().map(name_of);
        turn.call(move |pool| match task {
            DiskTask::Make(size) if !older => {
                pool.make(&name, disk_bytes_for(size), origin.as_deref())
            }
            DiskTask::Make(size) | DiskTask::Grow(size) => {
                pool.activate(&name).and_then(|()| pool.grow(&name, disk_bytes_for(size)))
            }
            DiskTask::Remove => pool.remove(&scratch(&name)).and_then(|()| pool.remove(&name)),
        })
        .await?;
        self.record(path, task, Stage::Done).await
    }
}

/// Why a task was not done.
enum Failure {
    /// There is no quorum, or the task is out of date.
    Log,
    /// A tool says why.
    Pool(String),
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self::Pool(why)
    }
}
