//! Plays jobs on the real log and the real planner, with a fault at each of their steps.

use super::{Asker, Next, Seen, claim, may_cancel, next, refused, start, worked};
use crate::admission::{Facts, admit};
use crm_core::check::{AgentInfo, ListedAgents};
use crm_core::cib::{Cib, Replica, Role, Volume};
use crm_core::operation::{End, Files, Job, Operation, Resize, Service, Step};
use crm_core::plan::{ActionKind, Plan};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskReport, DiskState, Mode, NodeLine, ReplicaReport, StatusReply};
use crm_core::store::{Build, Command, Edit, JobEntry, Member, Outcome, State};
use crm_core::text::{Session, read};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const NODES: [&str; 2] = ["alpha", "delta"];
const ASKER: Asker<'_> = Asker { author: "root", command: "crm test", now_ms: 0 };
const BASE: &str =
    "property stonith-enabled=false\nrsc_defaults resource-stickiness=100\nprimitive web Dummy\n";
const SERVICE: &str = "primitive db-disk ocf:linbit:drbd params drbd_resource=db-data
    ms db-disks db-disk\nprimitive db-server Dummy\ngroup db db-server
    colocation db-with-disk inf: db db-disks:Master
    order db-after-disk Mandatory: db-disks:promote db:start\n";

/// Two nodes that do what the plan says, one action at a time.
#[derive(Clone)]
struct Cluster {
    state: State,
    now_ms: u64,
    /// The nodes whose disk is unchanged since its volume was deleted.
    untouched: Vec<&'static str>,
    /// The node that judges has the agents.
    has_agents: bool,
    /// The steps whose work the nodes have done.
    worked: Vec<Step>,
}

impl Cluster {
    fn new() -> Self {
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
            has_agents: true,
            worked: Vec::new(),
        };
        let mut session = Session::new(Cib::clone(&cluster.state.cib), 0);
        read("t", BASE, &mut session).unwrap();
        cluster.commit(session.cib().clone(), false).unwrap();
        cluster.settle();
        cluster
    }

    fn with_service() -> Self {
        let mut cluster = Self::new();
        cluster.begin(create(), false).unwrap();
        cluster.settle();
        cluster
    }

    fn judge<T>(&self, force: bool, guard: impl FnOnce(&mut Facts<'_>) -> T) -> T {
        let info = |param: &str| AgentInfo::new([(param.to_owned(), false)].into());
        let agents = [("ocf:linbit:drbd", "drbd_resource"), ("ocf:heartbeat:Dummy", "fake")];
        let agents = agents.into_iter().filter(|_| self.has_agents);
        let catalog =
            ListedAgents(agents.map(|(name, param)| (name.to_owned(), info(param))).collect());
        let mut inspect = |on: &Replica| {
            let untouched = self.untouched.contains(&on.node.as_str()).then_some(7);
            Ok(DiskReport {
                bytes: 1 << 30,
                largest_volume_bytes: 1 << 29,
                replica: None,
                untouched,
            })
        };
        guard(&mut Facts { catalog: &catalog, inspect: &mut inspect, force })
    }

    fn write(&mut self, command: Command, force: bool) -> Result<Outcome, Refusal> {
        let command = self.judge(force, |facts| admit(&self.state, command, facts))?;
        match self.state.apply(command) {
            Outcome::Refused { why } => Err(Refusal::new(Code::Invalid, why)),
            outcome => Ok(outcome),
        }
    }

    fn commit(&mut self, cib: Cib, force: bool) -> Result<Outcome, Refusal> {
        self.write(ASKER.commit(&self.state, cib), force)
    }

    fn begin(&mut self, operation: Operation, force: bool) -> Result<Outcome, Refusal> {
        let asker = Asker { now_ms: self.now_ms, ..ASKER };
        let begun = self.judge(force, |facts| start(operation, &self.status(), asker, facts))?;
        self.write(begun.command(), force)
    }

    fn status(&self) -> StatusReply {
        let line = |name: &str| {
            let (standby, address) = (self.state.in_standby(name), String::new());
            (
                name.to_owned(),
                NodeLine { alive: true, online: true, standby, address, links: Vec::new() },
            )
        };
        let mut status: StatusReply = serde_json::from_value(serde_json::json!({
            "me": "alpha", "mode": Mode::Leader, "leader": "alpha", "quorate": true, "waiting": null,
            "version": "", "nodes": BTreeMap::from(NODES.map(line)), "state": State::default(),
            "plan": Plan::default(), "busy": false, "now_ms": self.now_ms,
        }))
        .unwrap();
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

    fn job(&self) -> &Job {
        self.state.jobs.all.last().unwrap()
    }

    fn runs(&self, id: &str) -> Vec<&str> {
        crate::record::active_on(&self.state, id)
    }

    /// Carries out the first action of the plan. Returns whether there was one.
    fn act(&mut self, plan: &Plan) -> bool {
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
        true
    }

    /// Lets the nodes report the volumes of the configuration.
    fn follow(&mut self) {
        for node in self.state.status.nodes.values_mut() {
            node.attrs.retain(|name, _| !name.starts_with(&ReplicaReport::attribute("")));
        }
        for volume in self.state.cib.volumes.clone() {
            for Replica { node, disk } in volume.replicas {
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
                self.state.apply(Command::VolumeDisk { volume: name, node, disk, empty: false });
            }
        }
    }

    /// Makes one step of each job and of the plan. Returns whether anything is left to do.
    fn tick(&mut self, work: &Result<(), String>) -> bool {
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

    fn settle(&mut self) {
        assert!((0..200).any(|_| !self.tick(&Ok(()))), "{:#?}", self.state.jobs);
    }
}

fn create() -> Operation {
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

fn restart() -> Operation {
    Operation::Restart { resources: vec!["web".to_owned()] }
}

/// Returns each kind of operation, with the cluster in which it begins.
fn operations() -> Vec<(Cluster, Operation)> {
    let (cluster, volume) = (Cluster::with_service(), "db-data".to_owned());
    let grow = Some(vec!["resize2fs".to_owned()]);
    let others = [
        restart(),
        Operation::Move { resource: "web".to_owned(), node: None, keep: false },
        Operation::Drain { nodes: vec!["alpha".to_owned()] },
        Operation::Delete { service: "db".to_owned(), wipe: true },
        Operation::Replace { volume: volume.clone(), node: "delta".to_owned(), with: None },
        Operation::Resize(Resize { volume, size_bytes: 2 << 20, grow }),
        remove("delta"),
    ];
    let mut single = cluster.clone();
    single.begin(remove("delta"), false).unwrap();
    single.settle();
    let replica = Replica { node: "delta".to_owned(), disk: "/dev/sdc".to_owned() };
    let add = Operation::AddReplica { volume: "db-data".to_owned(), replica, far: false };
    others
        .map(|operation| (cluster.clone(), operation))
        .into_iter()
        .chain([(Cluster::new(), create()), (single, add), (only_delta_is_good(), trust("delta"))])
        .collect()
}

#[test]
fn a_replica_that_runs_gets_no_other_disk() {
    let mut cluster = Cluster::with_service();
    let with = Some(Replica { node: "delta".to_owned(), disk: "/dev/sdc".to_owned() });
    let swap = Operation::Replace { volume: "db-data".to_owned(), node: "delta".to_owned(), with };
    let before = cluster.state.version;
    for force in [false, true] {
        let refusal = cluster.begin(swap.clone(), force).unwrap_err();
        assert!(refusal.remedy.starts_with("crm node standby delta"), "{refusal:?}");
    }
    assert_eq!(cluster.state.version, before);
    cluster.begin(Operation::Drain { nodes: vec!["delta".to_owned()] }, true).unwrap();
    cluster.settle();
    cluster.begin(swap, false).unwrap();
    cluster.settle();
    assert_eq!(cluster.job().progress.end, Some(End::Finished));
    assert!(cluster.state.cib.volumes[0].replicas.iter().any(|r| r.disk == "/dev/sdc"));
}

fn remove(node: &str) -> Operation {
    Operation::RemoveReplica { volume: "db-data".to_owned(), node: node.to_owned() }
}

fn trust(node: &str) -> Operation {
    Operation::Trust { volume: "db-data".to_owned(), node: node.to_owned() }
}

/// Returns a cluster whose service runs on delta, which alone has all data.
fn only_delta_is_good() -> Cluster {
    let mut cluster = Cluster::with_service();
    cluster.begin(Operation::Drain { nodes: vec!["alpha".to_owned()] }, false).unwrap();
    cluster.settle();
    let in_sync = BTreeSet::from(["delta".to_owned()]);
    cluster.state.apply(Command::VolumeInSync { volume: "db-data".to_owned(), epoch: 5, in_sync });
    cluster
}

#[test]
fn no_request_gives_up_the_newest_replica_or_the_one_in_use() {
    let mut cluster = only_delta_is_good();
    for (operation, force) in
        [(remove("delta"), true), (trust("alpha"), true), (trust("delta"), false)]
    {
        assert_eq!(cluster.begin(operation, force).unwrap_err().code, Code::DataLoss);
    }
    assert_eq!(Cluster::with_service().begin(remove("alpha"), true).unwrap_err().code, Code::InUse);
}

#[test]
fn a_forced_promotion_is_dropped_if_a_better_replica_returns_or_it_is_late() {
    let mut cluster = only_delta_is_good();
    cluster.begin(trust("delta"), true).unwrap();
    let (mut late, in_sync) = (cluster.clone(), BTreeSet::from(["alpha".to_owned()]));
    late.now_ms += 60_000;
    let mut half = cluster.clone();
    half.tick(&Ok(()));
    let back = Command::VolumeInSync { volume: "db-data".to_owned(), epoch: 6, in_sync };
    cluster.state.apply(back.clone());
    half.state.apply(back);
    half.settle();
    assert_eq!(Vec::from_iter(half.state.up_to_date("db-data")), ["alpha"]);
    for mut cluster in [cluster, late] {
        cluster.settle();
        assert_eq!(cluster.job().progress.end, Some(End::Failed));
        assert!(!cluster.worked.contains(&Step::Trust));
    }
}

/// Returns the configuration as text. A standby that has ended leaves a trace without effect.
fn shown(cluster: &Cluster) -> String {
    crm_core::text::show(&cluster.state.cib).replace(" \\\n\tattributes standby=off", "")
}

#[test]
fn a_job_that_is_cancelled_at_any_step_is_undone_or_finishes() {
    for (before, operation) in operations() {
        let mut whole = before.clone();
        whole.begin(operation.clone(), true).unwrap();
        let mut moment = whole.clone();
        whole.settle();
        assert_eq!(whole.job().progress.end, Some(End::Finished), "{:?}", whole.job());
        while moment.job().is_open() {
            let (mut cluster, may) = (moment.clone(), may_cancel(moment.job()).is_ok());
            // The log takes a cancellation also if the job has moved on since it was checked.
            cluster.write(Command::Job(JobEntry::Cancel(moment.job().id)), false).unwrap();
            cluster.settle();
            let (end, like) = if may { (End::Undone, &before) } else { (End::Finished, &whole) };
            assert_eq!(cluster.job().progress.end, Some(end), "{:?}", cluster.job());
            assert_eq!(shown(&cluster), shown(like), "{:?}", moment.job());
            for id in ["web", "db-server"] {
                assert_eq!(cluster.runs(id).len(), like.runs(id).len(), "{id}: {:?}", moment.job());
            }
            moment.tick(&Ok(()));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: prop::test_runner::RngSeed::Fixed(28), ..ProptestConfig::default() })]

    #[test]
    fn no_job_leaves_a_stop_or_a_location_whatever_fails(kind in 0..10_usize, faults in prop::collection::vec(0..4, 0..12)) {
        let (mut cluster, operation) = operations().swap_remove(kind);
        cluster.begin(operation, true).unwrap();
        for fault in faults {
            let drain = |value: &str| Edit::NodeAttr { node: "delta".into(), name: "standby".into(), value: Some(value.into()) };
            if fault < 2 {
                cluster.write(ASKER.edit(vec![drain(if fault == 0 { "on" } else { "off" })]), false).unwrap();
            }
            cluster.tick(&if fault == 2 { Err("no".to_owned()) } else { Ok(()) });
        }
        cluster.settle();
        let text = shown(&cluster);
        prop_assert!(!text.contains("Stopped") && !text.contains("cli-"), "{text}");
        prop_assert_eq!(text.contains("volume db-data"), text.contains("group db"), "{}", text);
    }
}

#[test]
fn a_failed_format_leaves_nothing_and_wipes_what_it_wrote() {
    let mut cluster = Cluster::new();
    cluster.begin(create(), false).unwrap();
    while cluster.tick(&Err("mkfs.ext4: no".to_owned())) {}
    assert_eq!(shown(&cluster), shown(&Cluster::new()));
    assert_eq!(cluster.worked, [Step::Format, Step::Wipe(0), Step::Wipe(1)]);
    assert_eq!(cluster.job().progress.trouble.as_ref().unwrap().why, "mkfs.ext4: no");
}

#[test]
fn a_leader_without_the_agents_finishes_a_service() {
    let mut cluster = Cluster::new();
    cluster.begin(create(), false).unwrap();
    cluster.has_agents = false;
    cluster.settle();
    assert_eq!(cluster.job().progress.end, Some(End::Finished));
}

#[test]
fn a_restart_waits_for_what_was_still_starting() {
    let mut cluster = Cluster::new();
    for node in cluster.state.status.nodes.values_mut() {
        node.resources.values_mut().for_each(|history| history.role = Some(Role::Stopped));
    }
    cluster.begin(restart(), false).unwrap();
    let seen = Seen { status: &cluster.status(), idle: false, now_ms: cluster.now_ms };
    assert_eq!(next(cluster.job(), seen), Next::Wait);
}

#[test]
fn a_restart_of_what_cannot_run_fails() {
    let mut cluster = Cluster::new();
    for node in Vec::from_iter(cluster.state.status.nodes.keys().cloned()) {
        let attrs = vec![("standby".to_owned(), Some("on".to_owned()))];
        cluster.state.apply(Command::SetAttrs { node, session: None, attrs });
    }
    cluster.settle();
    assert!(cluster.runs("web").is_empty());
    cluster.begin(restart(), false).unwrap();
    cluster.settle();
    assert_eq!(cluster.job().progress.end, Some(End::Failed));
}

#[test]
fn a_restart_does_not_start_what_somebody_has_stopped_meanwhile() {
    let mut cluster = Cluster::new();
    cluster.begin(restart(), false).unwrap();
    assert_eq!(cluster.begin(restart(), false).unwrap_err().code, Code::Busy);
    let away =
        Operation::Move { resource: "web".to_owned(), node: Some("delta".to_owned()), keep: false };
    assert_eq!(cluster.begin(away, false).unwrap_err().code, Code::Busy);
    let stop = Edit::Meta {
        resource: "web".into(),
        name: "target-role".into(),
        value: Some("Stopped".into()),
    };
    cluster.write(ASKER.edit(vec![stop]), false).unwrap();
    cluster.settle();
    assert!(cluster.runs("web").is_empty() && cluster.job().progress.end == Some(End::Failed));
}

#[test]
fn only_force_deletes_a_service_with_a_volume_and_only_wipe_touches_its_disks() {
    let mut cluster = Cluster::with_service();
    let delete = |service: &str| Operation::Delete { service: service.to_owned(), wipe: false };
    for (service, code) in [
        ("db", Code::DataLoss),
        ("db-server", Code::InUse),
        ("db-disks", Code::InUse),
        ("bd", Code::NotFound),
    ] {
        assert_eq!(cluster.begin(delete(service), false).unwrap_err().code, code, "{service}");
    }
    cluster.begin(delete("db"), true).unwrap();
    cluster.settle();
    assert_eq!((shown(&cluster), cluster.worked), (shown(&Cluster::new()), vec![Step::Format]));
}

/// Returns a cluster whose service was deleted by one commit while only delta had all data, and
/// the configuration before that.
fn after_the_wrong_file() -> (Cluster, Cib) {
    let mut cluster = only_delta_is_good();
    let (before, wrong) = (Cib::clone(&cluster.state.cib), Cib::clone(&Cluster::new().state.cib));
    let refusal = cluster.commit(wrong.clone(), false).unwrap_err();
    assert_eq!((refusal.code, refusal.objects), (Code::InUse, vec!["db-data".to_owned()]));
    cluster.commit(wrong, true).unwrap();
    while cluster.tick(&Ok(())) {
        let there = cluster.state.cib.volume("db-data").is_some();
        assert!(there || cluster.runs("db-disk").is_empty(), "the volume went under its users");
    }
    assert!(cluster.state.cib.volumes.is_empty());
    // The report of a stalled node comes late.
    let in_sync = BTreeSet::from(["alpha".to_owned()]);
    cluster.state.apply(Command::VolumeInSync { volume: "db-data".to_owned(), epoch: 6, in_sync });
    (cluster, before)
}

#[test]
fn a_deleted_volume_comes_back_from_the_disk_that_had_its_data() {
    let names = |nodes: &BTreeSet<String>| Vec::from_iter(nodes.clone()).join(" ");
    for (untouched, source, taken) in
        [(&NODES[..], "delta", "alpha delta"), (&["delta"], "delta", "delta")]
    {
        let (mut cluster, before) = after_the_wrong_file();
        cluster.untouched = untouched.to_vec();
        cluster.commit(before, false).unwrap();
        let replicas = &cluster.state.replicas["db-data"];
        let got =
            [&replicas.first, &cluster.state.up_to_date("db-data"), &replicas.taken].map(names);
        assert_eq!(got, [source, source, taken]);
    }
    let (mut cluster, before) = after_the_wrong_file();
    cluster.untouched = vec!["alpha"];
    cluster.commit(before, false).unwrap();
    let replicas = &cluster.state.replicas["db-data"];
    assert_eq!(
        [&replicas.first, &replicas.taken].map(names),
        ["delta", ""],
        "an older disk is no source"
    );
    let (mut cluster, before) = after_the_wrong_file();
    cluster.state.status.nodes.remove("alpha");
    assert_eq!(cluster.commit(before, true).unwrap_err().code, Code::Unavailable);
}

#[test]
fn a_deleted_volume_comes_back_without_its_newest_disk_only_by_force() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    cluster.state.status.nodes.remove("delta");
    let refusal = cluster.commit(cib.clone(), false).unwrap_err();
    assert!(refusal.remedy.ends_with("only it has all of the data"), "{refusal:?}");
    cib.volumes[0].replicas.retain(|replica| replica.node == "alpha");
    assert_eq!(cluster.commit(cib.clone(), false).unwrap_err().code, Code::DataLoss);
    cluster.commit(cib, true).unwrap();
    assert_eq!(Vec::from_iter(cluster.state.up_to_date("db-data")), ["alpha"]);
}

#[test]
fn a_new_volume_does_not_get_the_record_of_a_deleted_one() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    cib.volumes[0].replicas = vec![Replica { node: "delta".into(), disk: "/dev/sdc".into() }];
    cluster.commit(cib, false).unwrap();
    assert_eq!(Vec::from_iter(cluster.state.up_to_date("db-data")), ["delta"]);
}

#[test]
fn a_commit_keeps_the_rules_of_volumes() {
    let mut cluster = Cluster::with_service();
    let old = cluster.state.cib.volumes[0].clone();
    let disk = |node: &str| Replica { node: node.to_owned(), disk: "/dev/sdc".to_owned() };
    let new = Volume {
        name: "r1".into(),
        device: "/dev/r1".into(),
        replicas: vec![disk("alpha")],
        ..old.clone()
    };
    for (wrong, words) in [
        (Volume { device: old.device.clone(), ..new.clone() }, "uses the device /dev/db"),
        (Volume { device: "/dev/sdc".into(), ..new.clone() }, "is a disk of `r1`"),
        (Volume { replicas: old.replicas, ..new.clone() }, "uses /dev/sdb on alpha"),
        (Volume { replicas: Vec::new(), ..new.clone() }, "it has 0 replicas"),
        (Volume { replicas: vec![disk("alpha"); 9], ..new.clone() }, "it has 9 replicas"),
        (Volume { name: "../r1".into(), ..new.clone() }, "is not a name"),
    ] {
        let refusal = cluster.write(ASKER.edit(vec![Edit::AddVolume(wrong)]), true).unwrap_err();
        assert!(refusal.code == Code::Invalid && refusal.why.contains(words), "{refusal:?}");
    }
    cluster.write(ASKER.edit(vec![Edit::AddVolume(new)]), false).unwrap();
}
