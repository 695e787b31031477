//! The clock, the log, the machines, and what the leader does.

use super::pending::{Chore, People};
use crate::dice::roll;
use crm_core::check::ListedAgents;
use crm_core::cib::{Cib, Pool, Replica, Site};
use crm_core::operation::{Job, Operation, Task};
use crm_core::plan::Plan;
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskReport, Mode, NodeLine, StatusReply};
use crm_core::status::NodeStatus;
use crm_core::storage::{Cause, PoolReport, Storage, StorageEntry};
use crm_core::store::{Build, Command, Member, Outcome, State};
use crm_operations::admission::{Facts, admit};
use crm_operations::job::{self, Asker, Next, Seen};
use crm_operations::storage::steward::{Duty, due};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The pools that each node has. Only the first one takes snapshots.
pub(super) const POOLS: [(&str, &str); 2] = [("thin", "lvm-thin:a/thin"), ("thick", "lvm:b")];
const DAY_MS: u64 = 24 * 3_600_000;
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
    /// The data of each volume, by its first generation.
    pub(super) written: BTreeMap<u64, u64>,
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
            written: BTreeMap::new(),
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
        world.commit(cib).map_err(|refusal| refusal.why)?;
        world.names().iter().try_for_each(|node| world.boot(node))?;
        Ok(world)
    }

    pub(super) fn dice(&mut self, sides: u64) -> u64 {
        roll(&mut self.random, sides)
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
        let outcome = self.status.state.apply(command);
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

    fn judge<T>(&self, guard: impl FnOnce(&mut Facts<'_>) -> T) -> T {
        let mut inspect = |on: &Replica| {
            let object = self.object(on).filter(|_| self.nodes[&on.node].dead.is_none());
            let Object { size, untouched, .. } = *object.ok_or("there is no such disk")?;
            Ok(DiskReport { bytes: size, largest_volume_bytes: size, replica: None, untouched })
        };
        let catalog = ListedAgents([].into());
        guard(&mut Facts { catalog: &catalog, inspect: &mut inspect, force: false })
    }

    fn submit(&mut self, command: Command) -> Result<(), Refusal> {
        let command = self.judge(|facts| admit(self.state(), command, facts))?;
        match self.apply(command) {
            Outcome::Done { .. } => Ok(()),
            other => Err(Refusal::new(Code::Invalid, format!("{other:?}"))),
        }
    }

    const fn asker(&self) -> Asker<'static> {
        Asker { author: "root", command: "crm", now_ms: self.status.now_ms }
    }

    pub(super) fn commit(&mut self, cib: Cib) -> Result<(), Refusal> {
        self.submit(self.asker().commit(self.state(), cib))
    }

    pub(super) fn operate(&mut self, operation: Operation) -> Result<(), Refusal> {
        let begun = self.judge(|facts| job::start(operation, &self.status, self.asker(), facts))?;
        self.submit(begun.command())
    }

    // ---- the leader

    fn drive(&mut self, job: &Job) -> Result<(), String> {
        let (now_ms, before) = (self.status.now_ms, self.good_copies());
        let step = match job::next(job, Seen { status: &self.status, idle: true, now_ms }) {
            Next::Wait => return Ok(()),
            Next::Go(step) => step,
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
            Task::MoveReplica(_) | Task::Evacuate { .. } => self.check_copies(&before),
            Task::RollBack { volume, snapshot, .. } => {
                self.starts_from(volume, snapshot);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn steward(&mut self) -> Result<(), String> {
        let now = self.status.now_ms;
        let away = |(name, node): (&String, &Node)| Some((name.clone(), now - node.dead?));
        for duty in due(&self.status, &self.nodes.iter().filter_map(away).collect(), now) {
            match duty {
                Duty::Record(_) if self.plant == Plant::NoExpiry => {}
                Duty::Record(entry) => drop(self.record(entry)),
                Duty::Snapshot(_) if self.calm => {}
                Duty::Snapshot(volume) => {
                    let taken = self.begin_snapshot(&volume, Cause::Schedule);
                    self.note("scheduled snapshot", taken);
                }
                Duty::Rebuild(volume, from) => {
                    let rebuild = Operation::MoveReplica { volume, from, to: None, pool: None };
                    self.relocate("rebuild", rebuild)?;
                }
                Duty::Rouse(volume, ..) => self.rouse(volume),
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

    fn boot(&mut self, name: &str) -> Result<(), String> {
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

    fn die(&mut self, name: &str) {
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
            0..8 => self.wish()?,
            8..12 => self.write()?,
            12..15 => self.steward()?,
            15..25 => {
                let job = self.pick(self.state().jobs.open().cloned().collect());
                job.map_or(Ok(()), |job| self.drive(&job))?;
            }
            25..37 => self.snapshot_step(),
            37..41 if !alive => self.boot(&name)?,
            _ if !alive => {}
            41 => self.die(&name),
            42..45 => self.crash(&name),
            45..60 => self.follow(&name)?,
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
            self.status.now_ms += 2000;
            self.steward()?;
            self.snapshot_step();
            for name in self.names() {
                (0..4).try_for_each(|_| self.keep(&name))?;
                self.follow(&name)?;
            }
            let open = Vec::from_iter(self.state().jobs.open().cloned());
            open.iter().try_for_each(|job| self.drive(job))?;
            self.check()?;
            if done(self).is_ok() {
                break;
            }
        }
        done(self)
    }
}
