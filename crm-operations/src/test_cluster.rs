//! A cluster for tests: the real log and the real planner, with nodes that do what they are told.

use crate::admission::{Facts, admit};
use crate::job::{Asker, Next, Seen, claim, next, refused, start, worked};
use crm_core::check::{AgentInfo, ListedAgents};
use crm_core::cib::{Cib, Replica, Role, Volume};
use crm_core::operation::{Files, Job, Operation, Service, Step};
use crm_core::plan::{ActionKind, Plan};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{
    DiskReport, DiskState, LinkLine, Mode, NoReport, NodeLine, ReplicaReport, StatusReply,
};
use crm_core::status::{ExecStatus, NodeStatus, OpResult};
use crm_core::storage::{DiskTask, Stage, StorageEntry};
use crm_core::store::{Build, Command, Member, Outcome, State};
use crm_core::text::{Session, read};
use std::collections::BTreeMap;

pub(crate) const NODES: [&str; 2] = ["alpha", "delta"];
pub(crate) const ASKER: Asker<'_> = Asker { author: "root", command: "crm test", now_ms: 0 };
pub(crate) const BASE: &str =
    "property stonith-enabled=false\nrsc_defaults resource-stickiness=100\nprimitive web Dummy\n";
pub(crate) const SERVICE: &str = "primitive db-disk ocf:linbit:drbd params drbd_resource=db-data
    ms db-disks db-disk\nprimitive db-server Dummy\ngroup db db-server
    colocation db-with-disk inf: db db-disks:Master
    order db-after-disk Mandatory: db-disks:promote db:start\n";

/// Two nodes that do what the plan says, one action at a time.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) state: State,
    pub(crate) now_ms: u64,
    /// The nodes whose disk is unchanged since its volume was deleted.
    pub(crate) untouched: Vec<&'static str>,
    /// The nodes whose disk cannot be read.
    pub(crate) unreadable: Vec<&'static str>,
    /// The node that judges has the agents.
    pub(crate) has_agents: bool,
    /// A node whose heartbeats have stopped, and when.
    pub(crate) silent: Option<(&'static str, u64)>,
    /// The steps whose work the nodes have done.
    pub(crate) worked: Vec<Step>,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        let mut state = State::default();
        for (raft_id, name) in (1..).zip(NODES) {
            let (name, node) = (name.to_owned(), name.to_owned());
            state.status.nodes.entry(name.clone()).or_default().session = 1;
            state.apply(Command::SetMember { name, member: Member::new(raft_id, "a:1".into()) });
            state.apply(Command::Build { node, raft_id, build: Build::this() });
        }
        let mut cluster = Self {
            state,
            now_ms: 0,
            untouched: NODES.to_vec(),
            unreadable: Vec::new(),
            has_agents: true,
            silent: None,
            worked: Vec::new(),
        };
        let mut session = Session::new(Cib::clone(&cluster.state.cib), 0);
        read("t", BASE, &mut session).unwrap();
        cluster.commit(session.cib().clone(), false).unwrap();
        cluster.settle();
        cluster
    }

    pub(crate) fn with_service() -> Self {
        let mut cluster = Self::new();
        cluster.begin(create(), false).unwrap();
        cluster.settle();
        cluster
    }

    pub(crate) fn judge<T>(&self, force: bool, guard: impl FnOnce(&mut Facts<'_>) -> T) -> T {
        let info = |param: &str| AgentInfo::new([(param.to_owned(), false)].into());
        let agents = [("ocf:linbit:drbd", "drbd_resource"), ("ocf:heartbeat:Dummy", "fake")];
        let agents = agents.into_iter().filter(|_| self.has_agents);
        let catalog =
            ListedAgents(agents.map(|(name, param)| (name.to_owned(), info(param))).collect());
        let mut inspect = |on: &Replica| {
            if self.unreadable.contains(&on.node.as_str()) {
                return Err(NoReport::Unreadable("no such disk".to_owned()));
            }
            let untouched = self.untouched.contains(&on.node.as_str()).then_some(7);
            Ok(DiskReport {
                bytes: 1 << 30,
                largest_volume_bytes: 1 << 29,
                replica: None,
                untouched,
                lacks_data: false,
                was_left: false,
                released_by: None,
                content: None,
                target: None,
            })
        };
        guard(&mut Facts { catalog: &catalog, inspect: &mut inspect, force })
    }

    pub(crate) fn write(&mut self, command: Command, force: bool) -> Result<Outcome, Refusal> {
        let command = self.judge(force, |facts| admit(&self.state, command, facts))?;
        match self.state.apply(command) {
            Outcome::Refused { why } => Err(Refusal::new(Code::Invalid, why)),
            outcome => Ok(outcome),
        }
    }

    pub(crate) fn commit(&mut self, cib: Cib, force: bool) -> Result<Outcome, Refusal> {
        self.write(ASKER.commit(&self.state, cib), force)
    }

    pub(crate) fn begin(&mut self, operation: Operation, force: bool) -> Result<Outcome, Refusal> {
        let asker = Asker { now_ms: self.now_ms, ..ASKER };
        let begun = self.judge(force, |facts| start(operation, &self.status(), asker, facts))?;
        self.write(begun.command(), force)
    }

    pub(crate) fn status(&self) -> StatusReply {
        let line = |name: &str| {
            let (standby, address) = (self.state.in_standby(name), String::new());
            let silent = self.silent.filter(|(node, _)| *node == name);
            let link = |(_, since_ms): (_, u64)| LinkLine {
                address: "a:1".to_owned(),
                up: false,
                in_use: false,
                for_ms: 0,
                heard_ms_ago: Some(self.now_ms - since_ms),
                rtt_us: None,
            };
            let (alive, links) = (silent.is_none(), Vec::from_iter(silent.map(link)));
            (name.to_owned(), NodeLine { alive, online: alive, standby, address, links })
        };
        let mut status: StatusReply = serde_json::from_value(serde_json::json!({
            "me": "alpha", "mode": Mode::Leader, "leader": "alpha", "quorate": true, "waiting": null,
            "version": "", "nodes": BTreeMap::from(NODES.map(line)), "state": State::default(),
            "plan": Plan::default(), "busy": false, "now_ms": self.now_ms,
        }))
        .unwrap();
        if self.silent.is_some_and(|(node, _)| node == "alpha") {
            (status.me, status.leader) = ("delta".to_owned(), Some("delta".to_owned()));
        }
        status.state = self.state.clone();
        status.state.status.removed = self.state.removed(&self.state.cib, &self.state.status);
        let situation = crate::status::scene::situation(&status);
        status.plan = crm_policy::plan::plan_in(
            &situation,
            &self.state.cib,
            &status.state.status,
            self.now_ms,
        );
        status
    }

    pub(crate) fn job(&self) -> &Job {
        self.state.jobs.all.last().unwrap()
    }

    pub(crate) fn runs(&self, id: &str) -> Vec<&str> {
        crate::record::active_on(&self.state, id)
    }

    pub(crate) fn place(&self, id: &str) -> Option<&'static str> {
        NODES.into_iter().find(|node| self.runs(id).contains(node))
    }

    /// Stops the heartbeats of a node, and lets the second pass in which that is noticed.
    pub(crate) fn cut(&mut self, node: &'static str) {
        self.silent = Some((node, self.now_ms));
        self.now_ms += 1_000;
        self.state.status.nodes.insert(node.to_owned(), NodeStatus::default());
        for record in self.state.volumes.values_mut() {
            record.in_sync.retain(|other| other != node);
        }
    }

    /// Carries out the first action of the plan. Returns whether there was one.
    pub(crate) fn act(&mut self, plan: &Plan) -> bool {
        let Some(spec) = plan.actions.iter().find_map(|action| match &action.kind {
            ActionKind::Op(spec) => Some(spec),
            _ => None,
        }) else {
            return false;
        };
        let node = self.state.status.nodes.get_mut(&spec.node).unwrap();
        node.attrs.insert("master-db-disk".to_owned(), "100".to_owned());
        let history = node.resources.or_default(spec.resource.clone());
        history.role = Some(match spec.op.as_str() {
            "start" | "demote" => Role::Started,
            "promote" => Role::Promoted,
            _ => Role::Stopped,
        });
        history.last = Some(result(&spec.resource, &spec.op, 0, self.now_ms));
        true
    }

    /// Lets the pools make the disks that they lack.
    fn make_disks(&mut self) {
        let storage = std::sync::Arc::clone(&self.state.storage);
        for (node, path, disk) in storage.all_disks() {
            let Some(task @ DiskTask::Make(_)) = disk.task() else { continue };
            for stage in [Stage::Claimed, Stage::Done] {
                let work =
                    StorageEntry::Work { node: node.clone(), path: path.clone(), task, stage };
                self.state.apply(Command::Storage(work));
            }
        }
    }

    /// Lets the nodes report the volumes of the configuration.
    pub(crate) fn follow(&mut self) {
        self.make_disks();
        for node in self.state.status.nodes.values_mut() {
            node.attrs.retain(|name, _| !name.starts_with(&ReplicaReport::attribute("")));
        }
        for volume in self.state.cib.volumes.clone() {
            let silent = self.silent.map(|(node, _)| node);
            for Replica { node, disk } in
                volume.replicas.into_iter().filter(|r| Some(&*r.node) != silent)
            {
                let (name, size_bytes) = (volume.name.clone(), Some(volume.size_bytes));
                let primary = self.state.status.nodes[&node].resources.get("db-disk");
                let primary = primary.is_some_and(|history| history.role == Some(Role::Promoted));
                let report = ReplicaReport {
                    disk_bytes: 1 << 30,
                    size_bytes,
                    primary,
                    ..ReplicaReport::new(DiskState::UpToDate, volume.day0)
                };
                let attrs =
                    vec![(ReplicaReport::attribute(&name), serde_json::to_string(&report).ok())];
                self.state.apply(Command::SetAttrs { node: node.clone(), session: None, attrs });
                self.state.apply(Command::VolumeDisk {
                    volume: name,
                    node,
                    disk,
                    empty: false,
                    day0: 0,
                    path: None,
                    replaced: false,
                    owner: None,
                });
            }
        }
    }

    /// Makes one step of each job and of the plan. Returns whether anything is left to do.
    pub(crate) fn tick(&mut self, work: &Result<(), String>) -> bool {
        self.now_ms += 100;
        let status = self.status();
        let idle = !status.plan.actions.iter().any(|a| matches!(a.kind, ActionKind::Op(_)));
        if let Some(mut job) = status.state.jobs.open().next().cloned() {
            let step = match next(&job, Seen { status: &status, idle, now_ms: self.now_ms }) {
                Next::Wait => None,
                Next::Go(step) => Some(step),
                Next::Work(_) => {
                    self.write(claim(&job).unwrap().command(&job), true).unwrap();
                    job = self.state.jobs.get(job.id).unwrap().clone();
                    self.worked.push(job.progress.step);
                    Some(worked(&job, work.clone(), self.now_ms))
                }
            };
            if let Some(entry) = step.map(|step| step.command(&job)) {
                if let Err(refusal) = self.write(entry.clone(), true) {
                    self.write(refused(&job, refusal, self.now_ms).command(&job), true).unwrap();
                }
                // The leader before this one has proposed the same step.
                let before = self.state.clone();
                assert_eq!((self.state.apply(entry), &self.state), (Outcome::Stale, &before));
            }
        }
        let acted = self.act(&self.status().plan);
        self.follow();
        acted || self.state.jobs.open().next().is_some()
    }

    pub(crate) fn settle(&mut self) {
        assert!((0..200).any(|_| !self.tick(&Ok(()))), "{:#?}", self.state.jobs);
    }
}

pub(crate) fn create() -> Operation {
    let replica = |node: &str| Replica { node: node.to_owned(), disk: "/dev/sdb".to_owned() };
    let volume = Volume {
        name: "db-data".to_owned(),
        size_bytes: 1 << 20,
        device: "/dev/db".to_owned(),
        replicas: NODES.map(replica).to_vec(),
        port: 7789,
        day0: 7,
        assume_clean: true,
        small_sectors: false,
        options: crm_core::cib::VolumeOptions::default(),
        far: [].into(),
    };
    let files = Some(Files { directory: "/srv".to_owned(), fill: Vec::new() });
    Operation::Create(Box::new(Service {
        name: "db".to_owned(),
        statements: SERVICE.to_owned(),
        volume: Some(volume),
        files,
    }))
}

pub(crate) fn result(resource: &str, op: &str, rc: i32, when_ms: u64) -> OpResult {
    let json = serde_json::json!({
        "resource": resource, "op": op, "interval_ms": 0, "rc": rc, "expected_rc": 0,
        "status": ExecStatus::Complete, "reason": "", "digest": 0, "call_id": 0, "when_ms": when_ms,
        "exec_ms": 50,
    });
    serde_json::from_value(json).unwrap()
}
