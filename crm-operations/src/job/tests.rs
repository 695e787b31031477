//! Plays jobs on the real log and the real planner, with a fault at each of their steps.

use super::{Next, Seen, may_cancel, next, start};
use crate::admission::newest::may_trust;
use crate::admission::{Facts, admit};
use crate::status::replicas;
use crate::test_cluster::{ASKER, Cluster, NODES, create};
use crm_core::cib::{Cib, Replica, Role, Volume};
use crm_core::operation::{End, Operation, Resize, Step};
use crm_core::refusal::{Code, Refusal};
use crm_core::report::{DiskReport, DiskState, NoReport, ReplicaReport};
use crm_core::store::{Command, Edit, JobEntry, Outcome, Retired};
use crm_core::text::{Session, read};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::LazyLock;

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
    cluster.state.apply(Command::VolumeInSync {
        volume: "db-data".to_owned(),
        epoch: 5,
        in_sync,
        day0: 0,
    });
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
fn a_replica_does_not_leave_if_the_others_change_while_the_guards_run() {
    let before = Cluster::with_service();
    let primary = before.place("db-server").unwrap();
    let spare = NODES.into_iter().find(|node| *node != primary).unwrap();
    let mut without = Cib::clone(&before.state.cib);
    without.volumes[0].replicas.retain(|replica| replica.node != spare);
    let begun = before.judge(false, |facts| start(remove(spare), &before.status(), ASKER, facts));
    for command in [begun.unwrap().command(), ASKER.commit(&before.state, without)] {
        let entry = before.judge(true, |facts| admit(&before.state, command, facts)).unwrap();
        assert!(matches!(before.state.clone().apply(entry.clone()), Outcome::Done { .. }));
        for (node, disk, is_primary) in
            [(spare, DiskState::UpToDate, true), (primary, DiskState::Inconsistent, false)]
        {
            let mut state = before.state.clone();
            let report = ReplicaReport { primary: is_primary, ..ReplicaReport::new(disk, 7) };
            let said = (ReplicaReport::attribute("db-data"), serde_json::to_string(&report).ok());
            state.apply(Command::SetAttrs { node: node.into(), session: None, attrs: vec![said] });
            assert_eq!(state.apply(entry.clone()), Outcome::Stale, "{node}");
            assert_eq!(state.cib, before.state.cib);
        }
    }
}

#[test]
fn a_forced_promotion_is_dropped_if_a_better_replica_returns_or_it_is_late() {
    let mut cluster = only_delta_is_good();
    cluster.begin(trust("delta"), true).unwrap();
    let (mut late, in_sync) = (cluster.clone(), BTreeSet::from(["alpha".to_owned()]));
    late.now_ms += 60_000;
    let mut half = cluster.clone();
    half.tick(&Ok(()));
    let back = Command::VolumeInSync { volume: "db-data".to_owned(), epoch: 6, in_sync, day0: 0 };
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
    cluster.state.apply(Command::VolumeInSync {
        volume: "db-data".to_owned(),
        epoch: 6,
        in_sync,
        day0: 0,
    });
    (cluster, before)
}

#[test]
fn a_deleted_volume_comes_back_from_the_disk_that_had_its_data() {
    let names = |nodes: &BTreeSet<String>| Vec::from_iter(nodes.clone()).join(" ");
    for (untouched, taken) in [(&NODES[..], "alpha delta"), (&["delta"], "delta")] {
        let (mut cluster, before) = after_the_wrong_file();
        cluster.untouched = untouched.to_vec();
        cluster.commit(before, false).unwrap();
        let replicas = &cluster.state.replicas["db-data"];
        let got =
            [&replicas.first, &cluster.state.up_to_date("db-data"), &replicas.taken].map(names);
        assert_eq!(got, ["delta", "delta", taken]);
    }
    let (mut cluster, before) = after_the_wrong_file();
    cluster.untouched = vec!["alpha"];
    // delta's disk may be blank now.
    assert_eq!(cluster.commit(before.clone(), false).unwrap_err().code, Code::DataLoss);
    cluster.commit(before, true).unwrap();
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
fn a_disk_that_changes_while_a_file_is_judged_is_not_taken_without_a_check() {
    let (cluster, before) = after_the_wrong_file();
    let mut taken = 0;
    for last_unchanged in 0..20 {
        let entry = cluster.judge(false, |facts| {
            let mut looks = 0;
            let inspect = &mut |own: &Replica| {
                looks += 1;
                let is_changed = looks > last_unchanged;
                let disk = (facts.inspect)(own)?;
                Ok(DiskReport { untouched: disk.untouched.filter(|_| !is_changed), ..disk })
            };
            let facts = &mut Facts { catalog: facts.catalog, inspect, force: false };
            admit(&cluster.state, ASKER.commit(&cluster.state, before.clone()), facts)
        });
        let Ok(entry) = entry else { continue };
        let mut state = cluster.state.clone();
        state.apply(entry);
        let known = &state.replicas["db-data"];
        assert!(known.taken.iter().all(|node| known.untouched.contains_key(node)), "{known:?}");
        taken += known.taken.len();
    }
    assert!(taken > 0);
}

#[test]
fn the_disk_of_a_replica_that_a_deleted_volume_did_not_have_is_not_taken() {
    for (untouched, taken) in [(vec!["delta"], vec!["delta"]), (vec![], vec![])] {
        let (mut cluster, before) = after_the_wrong_file();
        cluster.state.retired[0].volume.replicas.retain(|replica| replica.node == "delta");
        cluster.state.status.nodes.remove("alpha");
        cluster.untouched = untouched;
        cluster.commit(before, false).unwrap();
        assert_eq!(Vec::from_iter(&cluster.state.replicas["db-data"].taken), taken);
        assert!(cluster.state.first_checkpoint("db-data") > 0, "its old metadata would count");
    }
}

#[test]
fn no_order_of_replicas_takes_the_source_from_a_volume_that_has_come_back() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    cib.volumes[0].replicas.reverse();
    cluster.commit(cib.clone(), false).unwrap();
    cib.volumes[0].replicas.reverse();
    assert_eq!(cluster.commit(cib, true).unwrap_err().code, Code::DataLoss);
    assert_eq!(Vec::from_iter(cluster.state.up_to_date("db-data")), ["delta"]);
}

#[test]
fn no_file_gives_a_blank_disk_to_the_source_of_a_volume_that_has_come_back() {
    for (source, other) in [(0, 1), (1, 0)] {
        let (mut cluster, mut cib) = after_the_wrong_file();
        cluster.state.retired[0].complete = [NODES[source].to_owned()].into();
        cluster.commit(cib.clone(), false).unwrap();
        cluster.untouched = vec![NODES[other]];
        cib.volumes[0].replicas[source].disk = "/dev/sdc".to_owned();
        for force in [false, true] {
            let refusal = cluster.commit(cib.clone(), force).unwrap_err();
            assert!(refusal.why.contains("is to give its data"), "{refusal:?}");
        }
        // A disk that the volume had earlier is untouched too, but has older data.
        cluster.untouched = NODES.to_vec();
        assert_eq!(cluster.commit(cib, false).unwrap_err().code, Code::DataLoss);
    }
}

#[test]
fn an_untouched_disk_is_the_source_rather_than_one_that_may_be_blank() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    cluster.state.retired[0].complete = NODES.map(str::to_owned).into();
    cluster.state.status.nodes.remove("alpha");
    cluster.untouched = vec!["delta"];
    cib.volumes[0].day0 = 8;
    assert_eq!(cluster.commit(cib.clone(), false).unwrap_err().code, Code::Unavailable);
    cluster.commit(cib, true).unwrap();
    assert_eq!(Vec::from_iter(cluster.state.up_to_date("db-data")), ["delta"]);
}

#[test]
fn a_renamed_volume_does_not_begin_with_its_older_disk() {
    let (mut cluster, before) = after_the_wrong_file();
    let mut cib = Cib::clone(&cluster.state.cib);
    cib.volumes = vec![Volume { name: "other".to_owned(), ..before.volumes[0].clone() }];
    let refusal = cluster.commit(cib.clone(), false).unwrap_err();
    assert!(refusal.remedy.starts_with("list delta first"), "{refusal:?}");
    let mut older = cib.clone();
    older.volumes[0].replicas.truncate(1);
    older.volumes[0].day0 += 1;
    assert_eq!(cluster.commit(older.clone(), false).unwrap_err(), refusal);
    let mut away = cluster.clone();
    away.state.status.nodes.remove("alpha");
    away.untouched = vec!["delta"];
    assert_eq!(away.commit(older, false).unwrap_err(), refusal);
    cib.volumes[0].replicas.reverse();
    cib.volumes[0].assume_clean = false;
    cluster.commit(cib.clone(), false).unwrap();
    cib.volumes[0].replicas.reverse();
    assert_eq!(cluster.commit(cib, true).unwrap_err().code, Code::DataLoss);
}

#[test]
fn the_disks_of_a_volume_do_not_pass_to_another_one_in_one_change() {
    let mut cluster = only_delta_is_good();
    let mut cib = Cib::clone(&Cluster::new().state.cib);
    cib.volumes = vec![Volume { name: "other".to_owned(), ..cluster.state.cib.volumes[0].clone() }];
    for count in [2, 1] {
        cib.volumes[0].replicas.truncate(count);
        let refusal = cluster.commit(cib.clone(), true).unwrap_err();
        assert!(refusal.remedy.contains("first delete db-data"), "{refusal:?}");
    }
}

#[test]
fn a_file_does_not_leave_out_the_only_untouched_disk() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    cluster.state.retired[0].complete = NODES.map(str::to_owned).into();
    cluster.untouched = vec!["delta"];
    cib.volumes[0].replicas.retain(|replica| replica.node == "alpha");
    assert_eq!(cluster.commit(cib, false).unwrap_err().code, Code::DataLoss);
}

#[test]
fn without_the_newest_disk_an_older_one_is_the_source_and_not_a_spare() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    cluster.untouched = vec!["alpha"];
    cib.volumes[0].replicas.reverse();
    cib.volumes[0].replicas[0].disk = "/dev/sdc".to_owned();
    cluster.commit(cib, true).unwrap();
    assert_eq!(Vec::from_iter(cluster.state.up_to_date("db-data")), ["alpha"]);
}

#[test]
fn after_a_dead_primary_the_other_disk_is_the_source() {
    for [dead, other] in [NODES, ["delta", "alpha"]] {
        let (mut cluster, cib) = after_the_wrong_file();
        cluster.state.retired[0].complete.clear();
        cluster.unreadable = vec![dead];
        cluster.commit(cib, false).unwrap();
        assert_eq!(Vec::from_iter(cluster.state.up_to_date("db-data")), [other]);
    }
}

#[test]
fn a_disk_that_was_removed_before_the_deletion_is_neither_source_nor_lost() {
    for (listed, untouched) in [(1, &NODES[..]), (2, &["alpha"])] {
        let (mut cluster, mut cib) = after_the_wrong_file();
        cluster.state.retired[0].volume.replicas.retain(|replica| replica.node == "delta");
        cluster.untouched = untouched.to_vec();
        cib.volumes[0].replicas.truncate(listed);
        assert_eq!(cluster.commit(cib, false).unwrap_err().code, Code::DataLoss);
    }
}

#[test]
fn a_refusal_names_each_volume_whose_data_force_gives_up() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    let mut second = cluster.state.retired[0].clone();
    second.volume.name = "other".to_owned();
    second.volume.device = "/dev/other".to_owned();
    second.volume.port += 1;
    second.volume.replicas.iter_mut().for_each(|replica| replica.disk = "/dev/sdc".to_owned());
    cib.volumes.push(second.volume.clone());
    cluster.state.retired.push(second);
    cluster.untouched = vec!["alpha"];
    let Refusal { why, .. } = cluster.commit(cib, false).unwrap_err();
    assert!(why.contains("db-data would start") && why.contains("other would start"), "{why}");
}

#[test]
fn no_spare_is_forced_in_for_the_source_of_a_renamed_volume() {
    let (mut cluster, before) = after_the_wrong_file();
    let mut volume = Volume { name: "other".to_owned(), ..before.volumes[0].clone() };
    volume.replicas.reverse();
    volume.assume_clean = false;
    let cib = Cib { volumes: vec![volume], ..Cib::clone(&cluster.state.cib) };
    cluster.commit(cib, false).unwrap();
    let with = Some(Replica { node: "delta".to_owned(), disk: "/dev/sdc".to_owned() });
    let swap = Operation::Replace { volume: "other".to_owned(), node: "delta".to_owned(), with };
    let refusal = cluster.begin(swap, true).unwrap_err();
    assert!(refusal.why.contains("is to give its data"), "{refusal:?}");
}

#[test]
fn the_source_gets_no_blank_disk_while_the_other_one_cannot_be_seen() {
    for (is_away, is_moved) in [(true, false), (false, false), (true, true)] {
        let (mut cluster, before) = after_the_wrong_file();
        let mut volume = Volume { name: "other".to_owned(), ..before.volumes[0].clone() };
        volume.replicas.reverse();
        volume.assume_clean = false;
        let mut cib = Cib { volumes: vec![volume], ..Cib::clone(&cluster.state.cib) };
        cluster.commit(cib.clone(), false).unwrap();
        cluster.untouched.clear();
        if is_moved {
            cib.volumes[0].replicas[0].disk = "/dev/sdd".to_owned();
            cluster.commit(cib.clone(), false).unwrap();
        }
        if is_away {
            cluster.state.status.nodes.remove("alpha");
        } else {
            cluster.unreadable = vec!["alpha"];
        }
        cib.volumes[0].replicas[0].disk = "/dev/sdc".to_owned();
        let refusal = cluster.commit(cib, false).unwrap_err();
        assert!(refusal.why.contains("is to give its data"), "{refusal:?}");
    }
}

#[test]
fn a_spare_is_not_trusted_while_the_complete_disk_cannot_be_seen() {
    let (mut cluster, cib) = after_the_wrong_file();
    cluster.commit(cib, false).unwrap();
    cluster.state.volumes.get_mut("db-data").unwrap().in_sync.clear();
    let refusal = cluster.judge(true, |facts| {
        let mut inspect = |on: &Replica| match on.node.as_str() {
            "alpha" => (facts.inspect)(on).map(|disk| DiskReport { lacks_data: true, ..disk }),
            _ => Err(NoReport::Silent("it is off".to_owned())),
        };
        may_trust(&cluster.status(), "db-data", "alpha", &mut inspect).unwrap_err()
    });
    assert!(refusal.remedy.starts_with("run this command on delta"), "{refusal:?}");
}

#[test]
fn a_new_or_older_disk_is_not_trusted_before_the_source_has_started() {
    let (mut cluster, mut cib) = after_the_wrong_file();
    cluster.commit(cib.clone(), false).unwrap();
    let trust = |cluster: &Cluster| {
        cluster.judge(true, |facts| may_trust(&cluster.status(), "db-data", "alpha", facts.inspect))
    };
    let refusal = trust(&cluster).unwrap_err();
    assert!(refusal.remedy.starts_with("run this command on delta"), "{refusal:?}");
    // Older data is better than none.
    cluster.untouched = vec!["alpha"];
    trust(&cluster).unwrap();
    cib.volumes[0].replicas[0].disk = "/dev/sdc".to_owned();
    cluster.commit(cib, false).unwrap();
    let refusal = trust(&cluster).unwrap_err();
    assert!(refusal.remedy.starts_with("run this command on delta"), "{refusal:?}");
}

#[test]
fn the_source_of_a_forgotten_volume_is_not_guessed() {
    let (mut cluster, cib) = after_the_wrong_file();
    cluster.state.retired.clear();
    cluster.state.forgotten.push(cib.volumes[0].day0);
    let refusal = cluster.commit(cib.clone(), false).unwrap_err();
    assert!(refusal.why.contains("no longer known which disk"), "{refusal:?}");
    cluster.commit(cib, true).unwrap();
}

#[test]
fn force_for_a_volume_in_use_gives_up_no_data_of_a_deleted_one() {
    let mut cluster = Cluster::with_service();
    let mut volume = Volume { name: "other".to_owned(), ..cluster.state.cib.volumes[0].clone() };
    volume.replicas.iter_mut().for_each(|replica| replica.disk = "/dev/sdc".to_owned());
    let complete = ["delta".to_owned()].into();
    let id = cluster.state.volume_id("other");
    let old = Retired {
        volume: volume.clone(),
        complete,
        id,
        epoch: None,
        checkpoint: None,
        was_split: false,
    };
    cluster.state.retired.push(old);
    cluster.untouched = vec!["alpha"];
    let cib = Cib { volumes: vec![volume], ..Cib::clone(&Cluster::new().state.cib) };
    let refusal = cluster.commit(cib, true).unwrap_err();
    assert!(refusal.remedy.starts_with("first delete the volume in use"), "{refusal:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(45), ..ProptestConfig::default() })]

    /// Whatever the file and the log say, only a complete disk overwrites an untouched one.
    #[test]
    fn no_file_overwrites_the_data_of_a_deleted_volume(
        complete in proptest::sample::subsequence(&NODES[..], 0..=2),
        untouched in proptest::sample::subsequence(&NODES[..], 0..=2),
        away in proptest::sample::subsequence(&NODES[..], 0..=1),
        [is_forgotten, is_renamed, is_smaller, by_hand, reversed, clean] in any::<[bool; 6]>(),
    ) {
        static DELETED: LazyLock<(Cluster, Cib)> = LazyLock::new(after_the_wrong_file);
        let (mut cluster, before) = DELETED.clone();
        cluster.state.retired[0].complete = complete.iter().map(|&node| node.to_owned()).collect();
        cluster.state.retired.retain(|_| !is_forgotten);
        cluster.state.status.nodes.retain(|node, _| !away.contains(&node.as_str()));
        cluster.untouched.clone_from(&untouched);
        let mut volume = Volume { assume_clean: clean, ..before.volumes[0].clone() };
        volume.name += if is_renamed { "2" } else { "" };
        volume.size_bytes >>= u8::from(is_smaller);
        volume.day0 += u64::from(by_hand);
        volume.replicas.rotate_left(usize::from(reversed));
        let cib = Cib { volumes: vec![volume.clone()], ..Cib::clone(&cluster.state.cib) };
        if cluster.commit(cib, false).is_ok() {
            for source in cluster.state.up_to_date(&volume.name) {
                let source = source.as_str();
                let is_whole =
                    !is_forgotten && complete.contains(&source) && untouched.contains(&source);
                prop_assert!(is_whole || untouched.iter().all(|node| *node == source));
            }
        }
    }
}

#[test]
fn a_primary_that_lacks_data_is_not_moved_from_under_its_service() {
    let mut cluster = Cluster::with_service();
    let status = cluster.status();
    let is_primary = |node: &&str| replicas::of(&status, "db-data", node).unwrap().primary;
    let from = NODES.into_iter().find(is_primary).unwrap().to_owned();
    cluster.state.volumes.get_mut("db-data").unwrap().in_sync.remove(&from);
    let volume = "db-data".to_owned();
    let operation = Operation::MoveReplica { volume, from, to: None, pool: None };
    assert_eq!(cluster.begin(operation, false).unwrap_err().code, Code::InUse);
}

#[test]
fn a_new_service_may_be_smaller_than_a_deleted_one_on_its_disks() {
    let (mut cluster, _) = after_the_wrong_file();
    cluster.state.retired[0].volume.size_bytes *= 2;
    cluster.begin(create(), true).unwrap();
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
    cluster.untouched.clear();
    let as_the_deleted_one = cluster.commit(cib.clone(), false);
    assert_eq!(as_the_deleted_one.unwrap_err().code, Code::DataLoss);
    cib.volumes[0].day0 += 1;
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

#[test]
fn the_resource_of_a_volume_follows_a_replica_that_is_removed_and_added() {
    let mut cluster = Cluster::with_service();
    let mut cib = Cib::clone(&cluster.state.cib);
    cib.resource_mut("db-disks").unwrap().meta_mut().set("clone-max", "2");
    cluster.commit(cib, false).unwrap();
    let replica = Replica { node: "delta".to_owned(), disk: "/dev/sdc".to_owned() };
    let add = Operation::AddReplica { volume: "db-data".to_owned(), replica, far: false };
    // The planner of a member with level 9 needs a location.
    let steps = |level| [(remove("delta"), 1, level), (add.clone(), 2, level)];
    for (operation, count, level) in [steps(10), steps(9)].concat() {
        cluster.state.level = level;
        cluster.begin(operation, false).unwrap();
        cluster.settle();
        let text = shown(&cluster);
        assert!(text.contains(&format!("clone-max={count}")), "{text}");
        assert_eq!(text.contains("db-not-on-delta"), (count, level) == (1, 9), "{text}");
        assert_eq!(cluster.runs("db-disk"), &NODES[..count]);
    }
}

#[test]
fn no_job_takes_a_volume_from_under_an_unmanaged_service() {
    let mut cluster = Cluster::with_service();
    let set = |cluster: &mut Cluster, resource: &str, name: &str, value: &str| {
        let (resource, name) = (resource.to_owned(), name.to_owned());
        let edit = Edit::Meta { resource, name, value: Some(value.to_owned()) };
        cluster.write(ASKER.edit(vec![edit]), false).unwrap();
    };
    let node = cluster.runs("db-server")[0].to_owned();
    let other = NODES.into_iter().find(|other| *other != node).unwrap().to_owned();
    set(&mut cluster, "db-server", "is-managed", "false");
    for (operation, force) in [
        (Operation::Restart { resources: vec!["db-disks".to_owned()] }, true),
        (Operation::Move { resource: "db-disks".to_owned(), node: None, keep: false }, true),
        (Operation::Delete { service: "db".to_owned(), wipe: false }, true),
        (Operation::Drain { nodes: vec![node.clone()] }, false),
    ] {
        let refusal = cluster.clone().begin(operation, force).unwrap_err();
        assert_eq!(refusal.remedy, "first: crm resource manage db-server", "{refusal:?}");
    }
    cluster.clone().begin(Operation::Drain { nodes: vec![other] }, false).unwrap();
    cluster.clone().begin(restart(), false).unwrap();
    let mut chain = Cluster::with_service();
    let more = "primitive app Dummy\ncolocation app-with-db inf: app db
        primitive first Dummy\norder db-after-first Mandatory: first db\n";
    let mut session = Session::new(Cib::clone(&chain.state.cib), 0);
    read("t", more, &mut session).unwrap();
    chain.commit(session.cib().clone(), false).unwrap();
    chain.settle();
    set(&mut chain, "app", "maintenance", "true");
    for id in ["db-disks", "db", "db-server"] {
        let restart = Operation::Restart { resources: vec![id.to_owned()] };
        let away = Operation::Move { resource: id.to_owned(), node: None, keep: false };
        let refusals = [restart, away].map(|job| chain.clone().begin(job, false).unwrap_err());
        let ban = super::ban(&chain.status(), id, None, false).unwrap_err();
        for refusal in refusals.into_iter().chain([ban]) {
            assert_eq!(refusal.remedy, "first: crm resource maintenance app off", "{id}");
        }
    }
    // The volume stays, but what lies between does not.
    let mut both = chain.clone();
    set(&mut both, "db-disks", "is-managed", "false");
    let again = |id: &str| Operation::Restart { resources: vec![id.to_owned()] };
    let drain = Operation::Drain { nodes: vec![both.runs("app")[0].to_owned()] };
    for operation in [again("db"), again("first"), drain] {
        let refusal = both.clone().begin(operation, false).unwrap_err();
        assert_eq!(refusal.remedy, "first: crm resource maintenance app off");
    }
    // Nothing stands on what is at the top.
    set(&mut chain, "app", "maintenance", "false");
    set(&mut chain, "db", "maintenance", "true");
    chain.begin(again("app"), false).unwrap();
    // Then the cluster leaves the volume alone too.
    set(&mut cluster, "db-disks", "is-managed", "false");
    cluster.begin(Operation::Drain { nodes: vec![node] }, false).unwrap();
}
