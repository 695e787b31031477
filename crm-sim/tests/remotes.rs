//! Remote nodes, guest nodes, bundles and numbered instances under faults.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod requested_fencing;

use crm_core::cib::{Cib, Role};
use crm_core::store::{Command, Outcome};
use crm_core::text::{Session, read};
use crm_sim::cluster::{Fault, World};

const MEMBERS: [&str; 3] = ["alpha", "bravo", "delta"];
const FENCED: &str =
    "primitive power stonith:fence_sim params pcmk_host_list=alpha,bravo,delta,far\n";
const DB: &str = "primitive db Dummy op monitor interval=2s\nlocation there db 100: far\n";
const REMOTE: &str = "primitive far ocf:pacemaker:remote params reconnect_interval=10s\n\
    location first far 10: alpha\n";
const GUEST: &str =
    "location first vm 10: alpha\nprimitive vm Dummy op monitor interval=2s meta remote-node=far\n";
const BUNDLE: &str = "primitive web Dummy op monitor interval=2s\n\
    bundle b podman image=i replicas=2 network ip-range-start=10.0.0.5 primitive web\n";
const UNIQUE: &str = "primitive share Dummy op monitor interval=2s\n\
    clone shares share meta globally-unique=true clone-max=4 clone-node-max=4\n";

struct Cluster(World);

impl Cluster {
    fn of(seed: u64, members: &[&str], parts: &[&str]) -> Self {
        let mut cluster = Self(World::new(seed, members, Cib::default()));
        for member in members {
            cluster.0.inject(&Fault::Boot((*member).to_owned()));
        }
        cluster.configure(parts);
        cluster.0.take_log("far");
        cluster
    }

    fn new(parts: &[&str]) -> Self {
        Self::of(1, &MEMBERS, parts)
    }

    fn configure(&mut self, parts: &[&str]) {
        let mut session = Session::new(Cib::default(), 0);
        read("t", &parts.concat(), &mut session).unwrap();
        let outcome = self.0.configure(session.cib().clone());
        assert!(matches!(outcome, Outcome::Done { .. }), "{outcome:?}");
        self.wait(10_000);
    }

    fn wait(&mut self, ms: u64) {
        self.0.run(self.0.now_ms() + ms);
        assert_eq!(self.0.violations().first(), None, "{}", self.0.describe());
    }

    fn suffers(&mut self, fault: fn(String) -> Fault, name: &str) {
        self.0.inject(&fault(name.to_owned()));
        self.wait(15_000);
    }

    fn places(&self, resource: &str) -> Vec<String> {
        self.0.active(resource).into_iter().map(|(node, _)| node).collect()
    }

    #[track_caller]
    fn runs(&self, resource: &str, on: &[&str]) {
        assert_eq!(self.places(resource), on, "{resource}: {}", self.0.describe());
    }

    #[track_caller]
    fn runs_on_a_member(&self, resource: &str) {
        let places = self.places(resource);
        assert!(places.len() == 1 && places != ["far"], "{resource}: {}", self.0.describe());
    }

    #[track_caller]
    fn did(&mut self, node: &str, operations: &[&str]) {
        assert_eq!(self.0.take_log(node), operations, "{}", self.0.describe());
    }

    fn fenced_far(&self) -> bool {
        self.0.fencings().iter().any(|node| node == "far")
    }
}

#[test]
fn a_remote_node_keeps_its_resources_when_only_its_member_or_connection_fails() {
    let faults: [fn(String) -> Fault; 4] =
        [Fault::Kill, Fault::KillDaemon, Fault::Standby, |_| Fault::Disconnect("far".to_owned())];
    for members in [&MEMBERS[..2], &MEMBERS] {
        for fault in faults {
            let mut cluster =
                Cluster::of(1, members, &[FENCED, REMOTE, DB, "order o Mandatory: far db\n"]);
            cluster.runs("db", &["far"]);
            cluster.suffers(fault, "alpha");
            cluster.did("far", &[]);
            cluster.suffers(Fault::Crash, "db");
            cluster.did("far", &["stop db", "start db"]);
            assert!(!cluster.fenced_far());
        }
    }
}

#[test]
fn an_unreachable_remote_node_is_fenced_before_recovery_and_used_again_later() {
    let mut cluster = Cluster::new(&[FENCED, REMOTE, DB]);
    cluster.0.inject(&Fault::Device { works: false });
    cluster.suffers(Fault::Isolate, "far");
    cluster.0.command(Command::Cleanup { resource: Some("db".to_owned()), node: None });
    cluster.wait(5_000);
    cluster.runs("db", &["far"]);
    cluster.0.inject(&Fault::Device { works: true });
    cluster.wait(70_000);
    assert_eq!(cluster.0.fencings(), ["far"]);
    cluster.runs_on_a_member("db");
    cluster.0.inject(&Fault::Heal);
    cluster.wait(40_000);
    cluster.runs("db", &["far"]);
}

#[test]
fn an_operator_can_waive_the_fencing_of_a_remote_node() {
    let mut cluster = Cluster::new(&["property stonith-enabled=false\n", REMOTE, DB]);
    cluster.suffers(Fault::Kill, "far");
    cluster.runs_on_a_member("db");
    let mut cluster = Cluster::new(&[REMOTE, DB]);
    cluster.suffers(Fault::Kill, "far");
    cluster.runs("db", &[]);
    cluster.suffers(|node| Fault::Confirm("alpha".to_owned(), node), "far");
    cluster.runs_on_a_member("db");
}

#[test]
fn a_node_in_standby_or_deleted_gives_up_its_resources_without_fencing() {
    for node in [REMOTE, GUEST] {
        let mut cluster = Cluster::new(&[FENCED, node, DB]);
        cluster.suffers(Fault::Standby, "far");
        cluster.runs_on_a_member("db");
        cluster.suffers(Fault::Online, "far");
        cluster.configure(&[FENCED, DB]);
        cluster.did("far", &["stop db", "start db", "stop db"]);
        cluster.runs_on_a_member("db");
        cluster.runs("vm", &[]);
        assert!(!cluster.fenced_far());
    }
}

#[test]
fn a_member_without_quorum_applies_the_policy_to_its_remote_node() {
    for (policy, places) in [("stop", &[][..]), ("freeze", &["far"])] {
        let policy = format!("property no-quorum-policy={policy}\n");
        let mut cluster = Cluster::new(&[FENCED, REMOTE, DB, &policy]);
        cluster.0.inject(&Fault::Kill("bravo".to_owned()));
        cluster.suffers(Fault::Kill, "delta");
        cluster.runs("db", places);
        cluster.suffers(Fault::Boot, "delta");
        cluster.wait(30_000);
        cluster.runs("db", &["far"]);
        assert!(!cluster.fenced_far());
    }
}

#[test]
fn a_guest_is_emptied_before_it_stops_and_recovered_with_its_container() {
    let db = DB.replace("2s", "2s on-fail=restart-container");
    let mut cluster = Cluster::new(&[FENCED, GUEST, &db]);
    cluster.suffers(Fault::KillDaemon, "alpha");
    cluster.did("far", &[]);
    cluster.0.take_log("alpha");
    for (fault, name) in
        [(Fault::Crash as fn(_) -> _, "db"), (Fault::Crash, "vm"), (Fault::Disconnect, "far")]
    {
        cluster.suffers(fault, name);
        cluster.did("alpha", &["stop vm", "start vm"]);
        cluster.did("far", &["start db"]);
    }
    cluster.suffers(Fault::Standby, "alpha");
    cluster.did("far", &["stop db", "start db"]);
    cluster.suffers(Fault::Kill, &cluster.places("vm").concat());
    cluster.runs("db", &["far"]);
    assert!(!cluster.fenced_far());
}

#[test]
fn a_guest_migrates_live_with_its_resources() {
    let mut cluster =
        Cluster::new(&[FENCED, &GUEST.replace("meta", "meta allow-migrate=true"), DB]);
    cluster.suffers(Fault::Standby, "alpha");
    assert!(cluster.0.take_log("alpha").contains(&"migrate_to vm".to_owned()));
    cluster.did("far", &[]);
    cluster.suffers(Fault::Crash, "db");
    cluster.did("far", &["stop db", "start db"]);
}

#[test]
fn an_unmanaged_guest_holds_up_nothing_after_a_restart_of_its_member() {
    let mut cluster = Cluster::new(&[GUEST, DB]);
    let unmanaged = GUEST.replace("meta", "meta is-managed=false");
    cluster.configure(&[&unmanaged, DB]);
    cluster.suffers(Fault::KillDaemon, "alpha");
    cluster.configure(&[&unmanaged, DB, "primitive new Dummy\n"]);
    cluster.runs_on_a_member("new");
    cluster.did("far", &[]);
}

#[test]
fn a_start_on_a_remote_node_is_found_when_its_result_is_lost() {
    for ms in (0..160).step_by(20) {
        let mut cluster = Cluster::new(&[FENCED, REMOTE, DB]);
        cluster.suffers(Fault::Standby, "far");
        cluster.0.inject(&Fault::Online("far".to_owned()));
        cluster.wait(ms);
        cluster.0.inject(&Fault::Kill("alpha".to_owned()));
        cluster.suffers(Fault::Isolate, "far");
        cluster.runs_on_a_member("db");
    }
}

#[test]
fn a_bundle_starts_recovers_shrinks_and_is_deleted() {
    let mut cluster = Cluster::new(&[FENCED, BUNDLE]);
    cluster.suffers(Fault::Crash, "b-podman-0");
    cluster.runs("web", &["b-0", "b-1"]);
    cluster.did("b-1", &["start web"]);
    cluster.configure(&[FENCED, &BUNDLE.replace("replicas=2", "replicas=1")]);
    cluster.did("b-1", &["stop web"]);
    cluster.runs("web", &["b-0"]);
    cluster.runs("b-podman-1", &[]);
    cluster.runs("b-ip-10.0.0.6", &[]);
    let host = cluster.places("b-podman-0").concat();
    cluster.0.take_log(&host);
    cluster.0.take_log("b-0");
    cluster.configure(&[FENCED]);
    cluster.did("b-0", &["stop web"]);
    let mut log = cluster.0.take_log(&host);
    log.retain(|line| !line.ends_with("power"));
    assert_eq!(log, ["stop b-podman-0", "stop b-ip-10.0.0.5"]);
}

#[test]
fn bundles_run_without_a_primitive_and_with_several_replicas_on_a_host() {
    let mut cluster = Cluster::new(&[FENCED, "bundle plain docker image=i replicas=2\n"]);
    cluster.runs_on_a_member("plain-docker-1");
    cluster.configure(&[FENCED, &BUNDLE.replace("replicas=2", "replicas=4 replicas-per-host=2")]);
    cluster.runs("plain-docker-1", &[]);
    cluster.runs("web:3", &["b-3"]);
}

#[test]
fn instances_are_promoted_by_their_own_scores() {
    let bundle = BUNDLE
        .replace("network ip-range-start=10.0.0.5", "promoted-max=1 network control-port=3121");
    let mut cluster =
        Cluster::new(&[FENCED, &UNIQUE.replace("meta", "meta promotable=true"), &bundle]);
    for (key, node) in [("share:3", cluster.places("share:3").concat()), ("web", "b-1".to_owned())]
    {
        let attrs = vec![(format!("master-{key}"), Some("5".to_owned()))];
        let set = Command::SetAttrs { node: node.clone(), session: None, attrs };
        assert!(matches!(cluster.0.command(set), Outcome::Done { .. }));
        cluster.wait(3_000);
        assert!(
            cluster.0.active(key).contains(&(node, Role::Promoted)),
            "{}",
            cluster.0.describe()
        );
    }
    cluster.did("b-1", &["start web", "promote web"]);
}

#[test]
fn unique_instances_share_a_node_and_follow_changes_of_their_clone() {
    let mut cluster = Cluster::new(&[FENCED, UNIQUE]);
    cluster.suffers(Fault::Standby, "bravo");
    cluster.suffers(Fault::Standby, "delta");
    cluster.0.take_log("alpha");
    cluster.suffers(Fault::Crash, "share:2");
    cluster.did("alpha", &["stop share:2", "start share:2"]);
    cluster.configure(&[FENCED, &UNIQUE.replace("meta", "meta migration-threshold=1")]);
    cluster.did("alpha", &["stop share:2"]);
    cluster.0.command(Command::Cleanup { resource: Some("share".to_owned()), node: None });
    cluster.wait(3_000);
    cluster.did("alpha", &["start share:2"]);
    cluster.configure(&[FENCED, &UNIQUE.replace("clone-max=4", "clone-max=3")]);
    cluster.did("alpha", &["stop share:3"]);
    cluster.configure(&[FENCED, &UNIQUE.replace("true", "false")]);
    let log = cluster.0.take_log("alpha");
    assert_eq!((log.len(), log.last().unwrap().as_str()), (4, "start share"), "{log:?}");
    cluster.configure(&[FENCED, &UNIQUE.replace("clone-max=4", "clone-max=1")]);
    cluster.did("alpha", &["stop share", "start share:0"]);
    cluster.configure(&[FENCED]);
    cluster.did("alpha", &["stop share:0"]);
}

#[test]
fn instances_of_clones_migrate_live_whenever_the_daemon_of_the_source_dies() {
    for (unique, key) in [(true, "share:0"), (false, "share")] {
        let clone = format!(
            "primitive share Dummy\nlocation l c 5: alpha\n\
             clone c share meta clone-max=1 allow-migrate=true globally-unique={unique}\n"
        );
        for ms in [20, 50, 80, 110, 150, 1_000] {
            let mut cluster = Cluster::new(&[&clone]);
            cluster.runs(key, &["alpha"]);
            cluster.0.take_log("bravo");
            cluster.0.inject(&Fault::Standby("alpha".to_owned()));
            cluster.wait(ms);
            cluster.suffers(Fault::KillDaemon, "alpha");
            cluster.runs(key, &["bravo"]);
            assert!(!cluster.0.take_log("bravo").contains(&format!("start {key}")), "{ms} ms");
        }
    }
}

/// Injects faults at random, often in the middle of a recovery, and then repairs everything.
fn storm(seed: u64, parts: &[&str]) -> Cluster {
    let members = MEMBERS.get(..if seed.is_multiple_of(3) { 2 } else { 3 }).unwrap();
    let mut cluster = Cluster::of(seed, members, parts);
    let nodes = [members, &["far"]].concat();
    let faults: [fn(String) -> Fault; 13] = [
        Fault::Lead,
        Fault::Slow,
        Fault::LoseAnswers,
        Fault::Kill,
        Fault::Boot,
        Fault::KillDaemon,
        Fault::Isolate,
        Fault::Standby,
        Fault::Online,
        |_| Fault::Heal,
        |_| Fault::Disconnect("far".to_owned()),
        |_| Fault::Disconnect("b-0".to_owned()),
        |_| Fault::Crash("db".to_owned()),
    ];
    for _ in 0..14 {
        let mut pick = |n: usize| usize::try_from(cluster.0.draw(1_000)).unwrap() % n;
        let (fault, node) =
            (faults.get(pick(faults.len())).unwrap(), nodes.iter().cycle().nth(pick(12)).unwrap());
        let longest = if pick(2) == 0 { 300 } else { 5_000 };
        cluster.0.inject(&fault((*node).to_owned()));
        let ms = cluster.0.draw(longest);
        cluster.wait(ms);
    }
    cluster.0.inject(&Fault::Heal);
    for repair in [Fault::Boot, Fault::Boot, Fault::Online] {
        nodes.iter().for_each(|node| cluster.0.inject(&repair((*node).to_owned())));
        cluster.wait(15_000);
    }
    cluster.0.command(Command::Cleanup { resource: None, node: None });
    cluster.wait(40_000);
    cluster
}

/// Sets `delta` to standby, and injects faults while `db` is starting on `busy`. One of them has to
/// bring `delta` back, which `db` prefers.
fn interrupt_a_start(busy: &str, faults: &[Fault]) {
    let db =
        format!("primitive db Dummy\nlocation best db inf: delta\nlocation next db 100: {busy}\n");
    let mut cluster = Cluster::new(&[FENCED, REMOTE, &db]);
    cluster.0.inject(&Fault::Slow(busy.to_owned()));
    cluster.0.inject(&Fault::Standby("delta".to_owned()));
    for fault in faults {
        cluster.0.inject(fault);
        cluster.wait(500);
    }
    cluster.0.inject(&Fault::Heal);
    cluster.wait(15_000);
    cluster.runs("db", &["delta"]);
    assert!(cluster.0.take_log(busy).contains(&"stop db".to_owned()));
}

#[test]
fn a_start_is_not_repeated_elsewhere_by_the_next_leader() {
    for busy in ["alpha", "bravo", "far"] {
        for next in ["bravo", "delta"] {
            interrupt_a_start(
                busy,
                &[
                    Fault::Lead("alpha".to_owned()),
                    Fault::Online("delta".to_owned()),
                    Fault::Lead(next.to_owned()),
                ],
            );
        }
    }
}

#[test]
fn a_start_is_not_repeated_elsewhere_if_the_answer_to_its_order_is_lost() {
    interrupt_a_start(
        "bravo",
        &[Fault::LoseAnswers("bravo".to_owned()), Fault::Online("delta".to_owned())],
    );
}

const SEEDS: u64 = 12;

#[test]
fn nothing_runs_twice_with_a_remote_node() {
    for seed in 0..SEEDS {
        storm(seed, &[FENCED, REMOTE, DB, UNIQUE]).runs("db", &["far"]);
    }
}

#[test]
fn nothing_runs_twice_with_a_guest_and_a_bundle() {
    for seed in 0..SEEDS {
        let cluster = storm(seed, &[FENCED, GUEST, DB, BUNDLE]);
        cluster.runs("db", &["far"]);
        cluster.runs("web", &["b-0", "b-1"]);
    }
}

#[test]
#[ignore = "cargo xtask accept --all"]
fn wide_storms() {
    for seed in SEEDS..200 {
        storm(seed, &[FENCED, REMOTE, DB, UNIQUE]).runs("db", &["far"]);
    }
}
