//! The clock, the log, the machines, and what the leader does.

use super::owed::Promises;
use super::pending::{Chore, People};
use crate::dice::roll;
use crm_core::check::ListedAgents;
use crm_core::cib::{Cib, Pool, Replica, Site};
use crm_core::operation::{Job, Operation, Step, Task};
use crm_core::plan::Plan;
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskReport, DiskState, Mode, NoReport, NodeLine, StatusReply};
use crm_core::status::NodeStatus;
use crm_core::storage::{Cause, PoolReport, Storage, StorageEntry};
use crm_core::store::{Build, Command, Member, Outcome, State};
use crm_operations::admission::{Facts, admit};
use crm_operations::drafts::whole;
use crm_operations::job::{self, Asker, Next, Seen};
use crm_operations::storage::steward::{Duty, due};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The pools that each node has. Only the first one takes snapshots.
pub(super) const POOLS: [(&str, &str); 2] = [("thin", "lvm-thin:a/thin"), ("thick", "lvm:b")];
pub(super) const DAY_MS: u64 = 24 * 3_600_000;
/// How many rounds the cluster may take to settle after the last fault.
const ROUNDS: u32 = 200;

/// A deliberate mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plant {
    /// Nothing.
    Nothing,
    /// A node makes a disk although the log has refused its claim.
    ClaimIgnored,
    /// A node makes the copy of a snapshot that it knows to be given up.
    LateCopy,
    /// A node removes the disks of a volume as soon as a file has left it out.
    KeptRemoved,
    /// The steward lets nothing expire.
    NoExpiry,
    /// A move takes its new replica for complete as soon as it is attached.
    HastyMove,
    /// No replica is ever resynced.
    NoResync,
    /// `pool reclaim` removes all disks that are kept.
    HastyReclaim,
    /// The state in an export replaces that of the cluster.
    RawFile,
    /// A file changes replicas at once, and not through jobs.
    HastyFile,
    /// Reports do not say which volume and which disk they are about.
    NamelessReports,
}

/// Returns whether somebody has written this data. A new disk has zeroes, or other even numbers.
pub(super) const fn is_written(data: u64) -> bool {
    data % 2 == 1
}

/// A disk or a snapshot in a pool.
#[derive(Debug, Clone, Default)]
pub(super) struct Object {
    pub(super) size: u64,
    pub(super) data: u64,
    /// The data plane has it open, for the volume with this first generation.
    pub(super) open: Option<u64>,
    /// The data plane has filled it.
    pub(super) filled: bool,
    /// It is unchanged since the volume with this first generation let go of it.
    pub(super) untouched: Option<u64>,
    /// The identity that the data plane has given it.
    pub(super) identity: u64,
    /// It is older than any record of it.
    pub(super) stray: bool,
}

/// A machine.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// Since when it is dead.
    pub(super) dead: Option<u64>,
    /// How many states of the log it has seen.
    pub(super) seen: usize,
    /// What its pools hold, by path.
    pub(super) objects: BTreeMap<String, Object>,
    pub(super) chore: Option<Chore>,
}

/// The simulated world.
#[derive(Debug)]
pub struct World {
    random: u64,
    pub(super) plant: Plant,
    /// What the leader sees. It has the log and the clock.
    pub(super) status: StatusReply,
    /// Each state that the records of the pools have had.
    pub(super) history: Vec<Arc<Storage>>,
    pub(super) nodes: BTreeMap<String, Node>,
    pub(super) promises: Promises,
    pub(super) people: People,
    /// No more faults and wishes.
    pub(super) calm: bool,
    /// How often each kind of thing has happened.
    pub counts: BTreeMap<String, u64>,
    /// What happened, line by line. Nothing is written down unless this is set.
    pub story: Option<Vec<String>>,
}

impl World {
    /// Returns a cluster of three to five nodes with empty pools.
    ///
    /// # Errors
    /// The cluster cannot be set up.
    pub fn new(seed: u64, plant: Plant) -> Result<Self, String> {
        let status = serde_json::json!({
            "me": "n1", "mode": Mode::Leader, "leader": "n1", "quorate": true, "waiting": null,
            "version": "", "nodes": {}, "state": State::default(), "plan": Plan::default(),
            "busy": false, "now_ms": DAY_MS,
        });
        let mut world = Self {
            random: seed,
            plant,
            status: serde_json::from_value(status).map_err(|error| error.to_string())?,
            history: vec![Arc::default()],
            nodes: BTreeMap::new(),
            promises: Promises::default(),
            people: People::default(),
            calm: false,
            counts: BTreeMap::new(),
            story: None,
        };
        for raft_id in 1..=3 + seed % 3 {
            let (name, node) = (format!("n{raft_id}"), format!("n{raft_id}"));
            world.nodes.insert(name.clone(), Node::default());
            world.apply(Command::SetMember { name, member: Member::new(raft_id, "a:1".into()) });
            world.apply(Command::Build { node, raft_id, build: Build::this() });
        }
        let mut cib = Cib::clone(&world.state().cib);
        cib.properties.set("stonith-enabled", "false");
        cib.properties.set("rebuild-after", "30s");
        for (name, source) in POOLS {
            let site = Site::parse(source).ok_or("no such site")?;
            let sites = world.nodes.keys().map(|node| (node.clone(), site.clone())).collect();
            cib.pools.push(Pool { name: name.to_owned(), sites });
        }
        world.submit(world.asker().commit(world.state(), cib)).map_err(|refusal| refusal.why)?;
        world.names().iter().try_for_each(|node| world.boot(node))?;
        Ok(world)
    }

    pub(super) fn dice(&mut self, sides: u64) -> u64 {
        roll(&mut self.random, sides)
    }

    /// Returns data that no disk has had.
    pub(super) fn new_data(&mut self) -> u64 {
        self.dice(u64::MAX) | 1
    }

    /// Returns what is on a disk that nobody has filled.
    pub(super) fn garbage(&mut self) -> u64 {
        self.dice(u64::MAX) & !1
    }

    pub(super) fn pick<T>(&mut self, all: Vec<T>) -> Option<T> {
        let at = usize::try_from(self.dice(all.len().max(1) as u64)).ok()?;
        all.into_iter().nth(at)
    }

    pub(super) const fn state(&self) -> &State {
        &self.status.state
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.nodes.keys().cloned().collect()
    }

    pub(super) fn node(&mut self, name: &str) -> &mut Node {
        self.nodes.entry(name.to_owned()).or_default()
    }

    pub(super) fn object(&self, replica: &Replica) -> Option<&Object> {
        self.nodes[&replica.node].objects.get(&replica.disk)
    }

    pub(super) fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
        self.tell(|| what.to_owned());
    }

    pub(super) fn tell(&mut self, what: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.push(format!("{:10} {}", self.status.now_ms, what()));
        }
    }

    // ---- the log

    pub(super) fn apply(&mut self, command: Command) -> Outcome {
        let told = self.story.is_some().then(|| format!("{command:?}"));
        let before = Arc::clone(&self.state().cib);
        let outcome = self.status.state.apply(command);
        let now = Arc::clone(&self.state().cib);
        if !Arc::ptr_eq(&before, &now) {
            self.account(&before, &now);
            if now.volumes.iter().all(|volume| whole(self.state(), &volume.name).is_ok()) {
                self.people.files.push(now);
            }
        }
        self.tell(|| format!("{outcome:?}: {}", told.unwrap_or_default()));
        let storage = &self.status.state.storage;
        if self.history.last().is_none_or(|last| !Arc::ptr_eq(last, storage)) {
            self.history.push(Arc::clone(storage));
        }
        outcome
    }

    pub(super) fn record(&mut self, entry: StorageEntry) -> bool {
        matches!(self.apply(Command::Storage(entry)), Outcome::Done { .. })
    }

    pub(super) fn judge<T>(&self, force: bool, guard: impl FnOnce(&mut Facts<'_>) -> T) -> T {
        let mut inspect = |on: &Replica| {
            if self.nodes[&on.node].dead.is_some() {
                return Err(NoReport::Silent(format!("{} does not answer", on.node)));
            }
            let missing = || NoReport::Unreadable("there is no such disk".to_owned());
            let Object { size, untouched, .. } = *self.object(on).ok_or_else(missing)?;
            Ok(DiskReport {
                bytes: size,
                largest_volume_bytes: size,
                replica: None,
                untouched,
                lacks_data: false,
                was_left: false,
                released_by: None,
                content: None,
                target: None,
            })
        };
        let catalog = ListedAgents([].into());
        guard(&mut Facts { catalog: &catalog, inspect: &mut inspect, force })
    }

    pub(super) fn admit(&self, command: Command) -> Result<Command, Refusal> {
        self.judge(false, |facts| admit(self.state(), command, facts))
    }

    pub(super) fn submit(&mut self, command: Command) -> Result<(), Refusal> {
        let command = self.admit(command)?;
        match self.apply(command) {
            Outcome::Done { .. } => Ok(()),
            other => Err(Refusal::new(Code::Invalid, format!("{other:?}"))),
        }
    }

    pub(super) const fn asker(&self) -> Asker<'static> {
        Asker { author: "root", command: "crm", now_ms: self.status.now_ms }
    }

    // ---- the leader

    fn drive(&mut self, job: &Job) -> Result<(), String> {
        let (now_ms, before) = (self.status.now_ms, self.good_copies());
        let step = match job::next(job, Seen { status: &self.status, idle: true, now_ms }) {
            Next::Wait => return self.feed(job),
            Next::Go(step) => step,
            // Each look of the data plane opens the disk again.
            Next::Work(_) if job.progress.step == Step::Reopen => job::worked(job, Ok(()), now_ms),
            Next::Work(work) => return Err(format!("a volume alone needs no {work:?}")),
        };
        if let Some(end) = step.progress.end {
            let task = format!("{:?}", job.task);
            self.count(&format!("{} {end:?}", task.split([' ', '(']).next().unwrap_or_default()));
        }
        if let Err(refusal) = self.submit(step.command(job)) {
            self.count("step refused");
            let step = job::refused(job, refusal, now_ms);
            self.submit(step.command(job)).map_err(|refusal| refusal.why)?;
        }
        match &job.task {
            Task::MoveReplica(_) | Task::Evacuate { .. } | Task::Arrange(_) => {
                self.check_copies(&before)
            }
            // A rollback that has no source is taken back.
            Task::RollBack { volume, .. } if job.progress.step == Step::Attach => {
                let word = format!("{volume}@before-rollback-{}-", job.id);
                let former = self.state().storage.snapshots.keys().find(|k| k.starts_with(&word));
                self.check_start(&before, volume, former.unwrap_or(&word))
            }
            Task::RollBack { volume, snapshot, .. } => self.check_start(&before, volume, snapshot),
            _ => Ok(()),
        }
    }

    pub(super) fn steward(&mut self) -> Result<(), String> {
        let now = self.status.now_ms;
        let away = |(name, node): (&String, &Node)| Some((name.clone(), now - node.dead?));
        for duty in due(&self.status, &self.nodes.iter().filter_map(away).collect(), now) {
            match duty {
                Duty::Record(_) if self.plant == Plant::NoExpiry => {}
                Duty::Record(entry) => drop(self.record(entry)),
                Duty::Snapshot(_) if self.calm => {}
                Duty::Snapshot(volume) => {
                    self.snapshot("scheduled snapshot", &volume, Cause::Schedule);
                }
                Duty::Rebuild(volume, from) => {
                    let rebuild = Operation::MoveReplica { volume, from, to: None, pool: None };
                    self.perform("rebuild", self.operate(rebuild))?;
                }
                Duty::Rouse(volume, _, DiskState::Inconsistent) => self.rouse(&volume),
                // The report that puts the replica into the record is under way.
                Duty::Rouse(..) => {}
                Duty::Resolve(..) => return Err("there is no split brain".to_owned()),
            }
        }
        Ok(())
    }

    // ---- machines

    fn set_line(&mut self, name: &str, alive: bool) {
        let (address, links) = (String::new(), Vec::new());
        let line = NodeLine { alive, online: alive, standby: false, address, links };
        self.status.nodes.insert(name.to_owned(), line);
    }

    pub(super) fn boot(&mut self, name: &str) -> Result<(), String> {
        self.tell(|| format!("{name} boots"));
        self.node(name).dead = None;
        self.set_line(name, true);
        self.status.state.status.nodes.entry(name.to_owned()).or_default().session = 1;
        let report = |(pool, _): (&str, &str)| {
            let (total_bytes, free_bytes, snapshots) = (1 << 40, 1 << 40, pool == POOLS[0].0);
            let report = PoolReport { total_bytes, free_bytes, snapshots, ..PoolReport::default() };
            (PoolReport::attribute(pool), serde_json::to_string(&report).ok())
        };
        let attrs = POOLS.map(report).to_vec();
        self.apply(Command::SetAttrs { node: name.to_owned(), session: None, attrs });
        self.follow(name)
    }

    /// Restarts the daemon of a node. It forgets what it was doing, and reads old entries again.
    fn crash(&mut self, name: &str) {
        self.count("crash");
        let back = usize::try_from(self.dice(40)).unwrap_or(0);
        let node = self.node(name);
        (node.chore, node.seen) = (None, node.seen.saturating_sub(back));
        self.people.forget_errands(name);
    }

    pub(super) fn die(&mut self, name: &str) {
        self.crash(name);
        self.tell(|| format!("{name} dies"));
        self.node(name).dead = Some(self.status.now_ms);
        self.set_line(name, false);
        // The log keeps the last reports of a node until it is fenced.
        if self.dice(2) == 0 {
            self.status.state.status.nodes.insert(name.to_owned(), NodeStatus::default());
        }
    }

    // ---- a run

    fn step(&mut self) -> Result<(), String> {
        self.status.now_ms += match self.dice(400) {
            0 => DAY_MS,
            1..4 => 60_000,
            _ => self.dice(400),
        };
        let name = self.pick(self.names()).unwrap_or_default();
        let alive = self.nodes[&name].dead.is_none();
        match self.dice(100) {
            0..9 => self.wish()?,
            9..12 => self.write()?,
            12..15 => self.steward()?,
            15..27 => {
                let job = self.pick(self.state().jobs.open().cloned().collect());
                job.map_or(Ok(()), |job| self.drive(&job))?;
            }
            27..37 => self.snapshot_step(),
            37..41 if !alive => self.boot(&name)?,
            97 => self.deliver(|letter| letter.from == name),
            _ if !alive => {}
            41 => self.die(&name),
            42..45 => self.crash(&name),
            45..60 => self.follow(&name)?,
            98 => self.survey(&name),
            99 => self.mishap(&name),
            _ => self.keep(&name)?,
        }
        self.check()
    }

    /// Makes so many steps with faults. Then all nodes return, and all that can expire does.
    ///
    /// # Errors
    /// Returns the violated rule.
    pub fn run(&mut self, steps: u32) -> Result<(), String> {
        (0..steps).try_for_each(|_| self.step())?;
        self.calm = true;
        self.names().iter().try_for_each(|node| self.boot(node))?;
        self.settle(Self::check_jobs)?;
        self.status.now_ms += 8 * DAY_MS;
        self.settle(Self::check_end)
    }

    fn settle(&mut self, done: fn(&Self) -> Result<(), String>) -> Result<(), String> {
        for _ in 0..ROUNDS {
            self.mend()?;
            self.round()?;
            if done(self).is_ok() {
                break;
            }
        }
        done(self)
    }

    /// Lets the leader, each node that lives, and each job make some steps.
    pub(super) fn round(&mut self) -> Result<(), String> {
        self.status.now_ms += 2000;
        self.steward()?;
        (0..4).for_each(|_| self.snapshot_step());
        for name in self.names() {
            if self.nodes[&name].dead.is_none() {
                self.survey(&name);
                self.keep(&name)?;
                while self.nodes[&name].chore.is_some() {
                    self.keep(&name)?;
                }
                self.follow(&name)?;
            }
        }
        self.drive_all()
    }

    /// Lets each job make one step.
    pub(super) fn drive_all(&mut self) -> Result<(), String> {
        let open = Vec::from_iter(self.state().jobs.open().cloned());
        open.iter().try_for_each(|job| self.drive(job))?;
        self.check()
    }
}
