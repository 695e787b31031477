//! Tests of what the leader does by itself: the schedule, its retention, expiry and rebuilding.

use super::{ABANDONED_MS, Duty, due};
use crate::status::replicas;
use crate::storage::kept;
use crate::storage::snapshots::Occasion;
use crate::test_cluster::{Cluster, NODES};
use crm_core::cib::{Cib, Pool, Replica, Site};
use crm_core::report::{ReplicaReport, StatusReply};
use crm_core::storage::Stage;
use crm_core::storage::{Cause, DiskTask, KEPT_MS, Purpose, StorageEntry};
use crm_core::store::{Command, Decision, Outcome};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

const VOLUME: &str = "db-data";
const MINUTE: u64 = 60_000;

/// A volume in a pool on two nodes.
struct Scene(StatusReply);

impl Scene {
    fn new(options: &[(&str, &str)]) -> Self {
        static STATUS: LazyLock<StatusReply> = LazyLock::new(|| Cluster::with_service().status());
        let (mut scene, site) = (Self(STATUS.clone()), Site::parse("directory:/pool").unwrap());
        // The volume is made anew, in a pool.
        let mut volume = scene.0.state.cib.volumes[0].clone();
        scene.change(|cib| cib.volumes.clear());
        scene.change(|cib| {
            let sites = NODES.map(|node| (node.to_owned(), site.clone())).into();
            cib.pools.push(Pool { name: "p".to_owned(), sites });
            volume
                .replicas
                .iter_mut()
                .for_each(|r| r.disk = site.new_disk(&r.node, VOLUME, [0, 0]));
            volume
                .options
                .0
                .extend(options.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())));
            cib.volumes.push(volume);
        });
        for Replica { node, disk: path } in scene.0.state.cib.volumes[0].replicas.clone() {
            let task = scene.0.state.storage.disk(&node, &path).unwrap().task().unwrap();
            for stage in [Stage::Claimed, Stage::Done] {
                let node = node.clone();
                let path = path.clone();
                scene.apply(Command::Storage(StorageEntry::Work { node, path, task, stage }));
            }
        }
        scene
    }

    fn apply(&mut self, command: Command) {
        let outcome = self.0.state.apply(command);
        assert!(matches!(outcome, Outcome::Done { .. }), "{outcome:?}");
    }

    fn change(&mut self, change: impl FnOnce(&mut Cib)) {
        let mut cib = Cib::clone(&self.0.state.cib);
        change(&mut cib);
        self.apply(crate::test_cluster::ASKER.commit(&self.0.state, cib));
    }

    /// Records a snapshot. Returns the entry that confirms it.
    fn begin(&mut self, at: Occasion<'_>, nodes: &[&str]) -> Command {
        let (cib, nodes) = (&self.0.state.cib, nodes.iter().map(|node| (*node).to_owned()));
        let mut snapshot = at.of(&cib.volumes[0]);
        let path = cib.pools[0].sites[NODES[0]].new_disk("", at.name, [1, at.now_ms]);
        snapshot.copies = nodes.clone().map(|node| (node, path.clone())).collect();
        let (key, id) = (snapshot.key(), snapshot.id);
        self.apply(Command::Storage(StorageEntry::Begin(Box::new(snapshot))));
        Command::Storage(StorageEntry::Confirm { snapshot: key, id, nodes: nodes.collect() })
    }

    fn take(&mut self, at: Occasion<'_>, nodes: &[&str]) {
        let confirm = self.begin(at, nodes);
        self.apply(confirm);
    }

    /// Does what is due at this time. Returns whether it took a snapshot.
    fn look(&mut self, now_ms: u64) -> bool {
        self.0.now_ms = now_ms;
        let duties = due(&self.0, &[].into(), now_ms);
        for duty in duties.clone() {
            match duty {
                Duty::Record(entry) => self.apply(Command::Storage(entry)),
                Duty::Snapshot(_) => {
                    self.take(occasion(&now_ms.to_string(), Cause::Schedule, now_ms, None), &NODES);
                }
                other => panic!("{other:?}"),
            }
        }
        duties.contains(&Duty::Snapshot(VOLUME.to_owned()))
    }

    fn names(&self) -> Vec<&str> {
        self.0.state.storage.snapshots_of(VOLUME).into_iter().map(|s| s.name.as_str()).collect()
    }

    fn purposes(&self) -> Vec<Purpose> {
        self.0.state.storage.disks_of(NODES[0]).map(|(_, disk)| disk.purpose).collect()
    }

    fn set_online(&mut self, node: &str, online: bool) {
        self.0.nodes.get_mut(node).unwrap().online = online;
    }

    fn in_sync(&mut self, nodes: &[&str]) {
        let record = self.0.state.volumes.get_mut(VOLUME).unwrap();
        record.in_sync = nodes.iter().map(|node| (*node).to_owned()).collect();
    }
}

const fn occasion(name: &str, cause: Cause, now_ms: u64, keep_ms: Option<u64>) -> Occasion<'_> {
    Occasion { name, cause, now_ms, keep_ms, unique: now_ms }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn each_period_gets_one_snapshot_and_the_newest_are_kept(
        pauses in prop::collection::vec(prop_oneof![1..MINUTE, 1..5 * MINUTE], 1..25),
        keep in 1..5_usize,
    ) {
        let kept = keep.to_string();
        let mut scene = Scene::new(&[("snapshot-every", "1min"), ("snapshot-keep", &kept)]);
        scene.take(occasion("mine", Cause::Person, 0, None), &NODES);
        let (mut now_ms, mut periods, mut taken) = (0, BTreeSet::new(), Vec::new());
        for pause in pauses {
            now_ms += pause;
            let new = periods.insert(now_ms / MINUTE);
            prop_assert_eq!(scene.look(now_ms), new);
            prop_assert!(!scene.look(now_ms));
            taken.extend(new.then(|| now_ms.to_string()));
            let newest = taken[taken.len().saturating_sub(keep)..].iter().map(String::as_str);
            prop_assert_eq!(scene.names(), Vec::from_iter(["mine"].into_iter().chain(newest)));
        }
    }
}

#[test]
fn a_clock_that_went_back_still_gives_one_snapshot_for_each_period() {
    let mut scene = Scene::new(&[("snapshot-every", "1min"), ("snapshot-keep", "1")]);
    assert!(scene.look(100 * MINUTE));
    let taken = [0, 5000, 10_000, MINUTE, MINUTE + 5000].map(|now_ms| scene.look(now_ms));
    assert_eq!(taken, [true, false, false, true, false]);
    assert_eq!(scene.names(), ["60000", "6000000"]);
}

/// That node counts as online for a moment after its death.
#[test]
fn the_last_rotated_copy_on_a_node_stays_if_the_volume_is_lost_before_its_removal() {
    let mut scene = Scene::new(&[("snapshot-every", "1m"), ("snapshot-keep", "1")]);
    scene.take(occasion("old", Cause::Schedule, 0, None), &NODES);
    let copies = scene.0.state.storage.snapshots_of(VOLUME)[0].copies.clone();
    scene.take(occasion("new", Cause::Schedule, MINUTE, None), &["delta"]);
    scene.look(MINUTE);
    assert_eq!(scene.names(), ["new"]);
    scene.in_sync(&["delta"]);
    scene.set_online("delta", false);
    for (node, path) in copies {
        let stage = kept::claim(&scene.0, scene.0.state.storage.disk(&node, &path).unwrap());
        let has_newer = node == "delta";
        let claim = StorageEntry::Work { node, path, task: DiskTask::Remove, stage };
        let outcome = scene.0.state.apply(Command::Storage(claim));
        assert_eq!(matches!(outcome, Outcome::Done { .. }), has_newer);
    }
}

#[test]
fn a_snapshot_ends_at_its_time_and_one_without_stays() {
    let mut scene = Scene::new(&[]);
    scene.take(occasion("lasting", Cause::Person, 0, None), &NODES);
    scene.take(occasion("short", Cause::Person, 5, Some(MINUTE)), &NODES);
    scene.look(MINUTE + 4);
    assert_eq!(scene.names(), ["lasting", "short"]);
    scene.look(MINUTE + 5);
    assert_eq!(scene.names(), ["lasting"]);
    assert_eq!(scene.purposes(), [Purpose::Replica, Purpose::Snapshot, Purpose::Doomed]);
}

#[test]
fn an_interrupted_snapshot_is_given_up_unless_it_is_confirmed_first() {
    let mut scene = Scene::new(&[]);
    let confirm = scene.begin(occasion("late", Cause::Person, 0, None), &NODES);
    scene.look(ABANDONED_MS);
    assert_eq!(scene.purposes(), [Purpose::Replica, Purpose::Snapshot]);
    let mut overtaken = Scene(scene.0.clone());
    scene.look(ABANDONED_MS + 1);
    assert_eq!(scene.purposes(), [Purpose::Replica, Purpose::Doomed]);
    assert_eq!(scene.0.state.apply(confirm.clone()), Outcome::Stale);

    overtaken.0.now_ms = ABANDONED_MS + 1;
    let [Duty::Record(entry)] = &due(&overtaken.0, &[].into(), overtaken.0.now_ms)[..] else {
        panic!("not due")
    };
    overtaken.apply(confirm);
    assert_eq!(overtaken.0.state.apply(Command::Storage(entry.clone())), Outcome::Stale);
    assert_eq!(overtaken.names(), ["late"]);
}

/// The source of a resync is lost half way.
fn cut_resync() -> Scene {
    let mut scene = Scene::new(&[]);
    for (node, disks) in scene.0.state.storage.disks.clone() {
        for path in disks.keys() {
            let id = scene.0.state.volume_id(VOLUME);
            let all = &mut Arc::make_mut(&mut scene.0.state.storage).disks;
            all.get_mut(&node).unwrap().get_mut(path).unwrap().volume_id = id;
        }
    }
    scene.in_sync(&["alpha"]);
    scene.take(occasion("whole", Cause::Resync, 0, Some(MINUTE)), &["delta"]);
    scene
}

#[test]
fn the_snapshot_before_a_resync_stays_while_a_file_leaves_its_volume_out() {
    let mut scene = cut_resync();
    scene.change(|cib| cib.volumes.clear());
    scene.look(2 * MINUTE);
    assert_eq!(scene.names(), ["whole"]);
}

#[test]
fn the_snapshot_before_a_resync_stays_when_its_replica_is_promoted_by_force() {
    let mut scene = cut_resync();
    scene.apply(Command::DecideReplica {
        volume: VOLUME.to_owned(),
        node: "delta".to_owned(),
        decision: Decision::Trust,
    });
    scene.take(occasion("later", Cause::Resync, 1, Some(MINUTE)), &["delta"]);
    scene.look(2 * MINUTE);
    assert_eq!(scene.names(), ["whole"]);
}

/// After a merge or a split brain, the record may name the target of the resync.
#[test]
fn the_snapshot_before_a_resync_stays_while_a_replica_has_writes_of_its_own() {
    for cause in [Cause::Resync, Cause::SplitBrain] {
        let mut scene = Scene::new(&[]);
        scene.in_sync(&["alpha"]);
        scene.take(occasion("whole", cause, 0, Some(MINUTE)), &["alpha"]);
        let source = scene.0.state.cib.volumes[0].replicas[1].clone();
        scene.0.state.own_writes.push(source);
        scene.look(2 * MINUTE);
        assert_eq!(scene.names(), ["whole"]);
        scene.apply(Command::VolumeInSync {
            volume: VOLUME.to_owned(),
            epoch: scene.0.state.volumes[VOLUME].epoch + 1,
            in_sync: NODES.map(str::to_owned).into(),
            day0: scene.0.state.cib.volumes[0].day0,
        });
        scene.look(2 * MINUTE);
        assert_eq!(scene.names(), [""; 0]);
    }
}

#[test]
fn the_snapshot_before_a_resync_no_longer_expires_after_a_rollback() {
    let mut scene = cut_resync();
    scene.change(|cib| cib.volumes[0].day0 += 1);
    assert_eq!(scene.0.state.storage.snapshots_of(VOLUME)[0].expires_ms, None);
}

#[test]
fn a_volume_in_maintenance_is_not_promoted_to_fill_a_replica() {
    let stalls = |change: fn(&mut Cib)| {
        let mut scene = cut_resync();
        scene.change(change);
        super::is_stalled(&scene.0, &scene.0.state.cib.volumes[0])
    };
    assert!(stalls(|_| {}));
    assert!(!stalls(|cib| cib.node_mut("delta").unwrap().attributes.set("maintenance", "true")));
    assert!(!stalls(|cib| cib.rsc_defaults.set("is-managed", "false")));
}

#[test]
fn the_newest_snapshot_before_a_resync_stays_until_the_replica_has_caught_up() {
    let mut scene = Scene::new(&[]);
    scene.in_sync(&["alpha"]);
    for (name, now_ms, node) in [("old", 0, "delta"), ("new", 1, "delta"), ("other", 2, "alpha")] {
        scene.take(occasion(name, Cause::Resync, now_ms, Some(MINUTE)), &[node]);
    }
    scene.look(3);
    assert_eq!(scene.names(), ["new", "other"]);
    scene.look(2 * MINUTE);
    assert_eq!(scene.names(), ["new"]);
    scene.in_sync(&NODES);
    scene.look(2 * MINUTE);
    assert_eq!(scene.names(), [""; 0]);
}

#[test]
fn a_disk_that_a_file_has_left_out_stays_until_a_person_names_it() {
    let mut scene = Scene::new(&[]);
    let disks = kept::of_volume(&scene.0.state, &scene.0.state.cib.volumes[0]);
    scene.change(|cib| cib.volumes.clear());
    scene.look(100 * KEPT_MS);
    assert_eq!(scene.purposes(), [Purpose::Kept(KEPT_MS)]);
    scene.apply(Command::Storage(StorageEntry::Abandon(disks)));
    scene.look(KEPT_MS - 1);
    assert_eq!(scene.purposes(), [Purpose::Kept(KEPT_MS)]);
    scene.look(KEPT_MS);
    assert_eq!(scene.purposes(), [Purpose::Doomed]);
}

/// It may have data that the volume lacks, and the deletion may be undone.
#[test]
fn a_former_disk_gets_the_day_of_its_deleted_volume() {
    let mut scene = Scene::new(&[]);
    let disks = kept::of_volume(&scene.0.state, &scene.0.state.cib.volumes[0]);
    scene.change(|cib| cib.volumes[0].replicas.retain(|replica| replica.node != "alpha"));
    let due = StorageEntry::Reclaim { disks: Vec::new(), online: [].into(), due: disks.clone() };
    scene.apply(Command::Storage(due));
    scene.change(|cib| cib.volumes.clear());
    scene.apply(Command::Storage(StorageEntry::Abandon(disks)));
    scene.look(KEPT_MS - 1);
    assert_eq!(scene.purposes(), [Purpose::Kept(KEPT_MS)]);
}

#[test]
fn a_forced_takeover_drops_what_the_others_may_have_carried_out() {
    let mut scene = Scene::new(&[]);
    scene.begin(occasion("unconfirmed", Cause::Person, 0, None), &NODES);
    let volume = VOLUME.to_owned();
    let node = "alpha".to_owned();
    scene.apply(Command::DecideReplica { volume, node, decision: Decision::GiveUp });
    scene.0.state.begin_forced(scene.0.state.members["delta"].raft_id);
    assert_eq!(scene.0.state.replicas[VOLUME].given_up, BTreeSet::new());
    scene.look(ABANDONED_MS + 1);
    assert_eq!(scene.purposes(), [Purpose::Replica]);
}

#[test]
fn the_old_disk_of_a_move_goes_as_soon_as_it_is_spare() {
    let mut scene = Scene::new(&[]);
    let gone = scene.0.state.cib.volumes[0].replicas[0].clone();
    scene.set_online("delta", false);
    let release = kept::release(&scene.0, &gone);
    scene.change(|cib| cib.volumes[0].replicas.retain(|replica| *replica != gone));
    release.into_iter().for_each(|release| scene.apply(release));
    scene.look(1);
    assert!(matches!(scene.purposes()[..], [Purpose::Kept(_)]));
    scene.set_online("delta", true);
    scene.look(2);
    assert_eq!(scene.purposes(), [Purpose::Doomed]);
}

/// That is how the log learns what has happened while the node had no quorum, or no daemon.
#[test]
fn a_former_disk_stays_for_blocks_that_a_new_status_reports_as_lost() {
    let mut scene = Scene::new(&[]);
    scene.change(|cib| cib.volumes[0].replicas.retain(|replica| replica.node != "alpha"));
    let whole = scene.0.state.status.nodes["delta"].clone();
    let mut report = replicas::of(&scene.0, VOLUME, "delta").unwrap();
    report.lost_blocks.push(3);
    let mut damaged = whole.clone();
    damaged.attrs.insert(ReplicaReport::attribute(VOLUME), serde_json::to_string(&report).unwrap());
    for status in [damaged, whole] {
        scene.apply(Command::SyncNode { node: "delta".to_owned(), status: Box::new(status) });
    }
    scene.look(KEPT_MS);
    assert_eq!(scene.purposes(), [Purpose::Kept(KEPT_MS)]);
}

/// The log has the last status of a lost node until that is known to be gone.
#[test]
fn only_a_new_status_clears_a_replica_that_a_forced_takeover_has_left_out() {
    for has_returned in [false, true] {
        let mut scene = Scene::new(&[]);
        let status = Box::new(scene.0.state.status.nodes["alpha"].clone());
        scene.0.state.begin_forced(scene.0.state.members["delta"].raft_id);
        if has_returned {
            scene.apply(Command::SyncNode { node: "alpha".to_owned(), status });
        }
        scene.change(|cib| cib.volumes[0].replicas.retain(|replica| replica.node != "alpha"));
        scene.look(KEPT_MS);
        let purpose = if has_returned { Purpose::Doomed } else { Purpose::Kept(KEPT_MS) };
        assert_eq!(scene.purposes(), [purpose]);
    }
}

#[test]
fn a_lost_replica_is_rebuilt_after_its_time_unless_a_person_expects_it_back() {
    let rebuilds = |options: &[(&str, &str)], change: fn(&mut Cib), away_ms: u64| {
        let mut scene = Scene::new(options);
        change(Arc::make_mut(&mut scene.0.state.cib));
        let duties = due(&scene.0, &[("delta".to_owned(), away_ms)].into(), 0);
        duties == [Duty::Rebuild(VOLUME.to_owned(), "delta".to_owned())]
    };
    let (own, never) = ([("rebuild-after", "1min")], [("rebuild-after", "0")]);
    let for_all = |cib: &mut Cib| cib.properties.set("rebuild-after", "1min");
    assert!(rebuilds(&own, |_| {}, MINUTE) && rebuilds(&[], for_all, MINUTE));
    assert!(!rebuilds(&own, |_| {}, MINUTE - 1));
    assert!(!rebuilds(&[], |_| {}, KEPT_MS) && !rebuilds(&never, for_all, KEPT_MS));
    let excuses: [fn(&mut Cib); 4] = [
        |cib| cib.node_mut("delta").unwrap().attributes.set("standby", "on"),
        |cib| cib.node_mut("delta").unwrap().attributes.set("maintenance", "true"),
        |cib| cib.properties.set("maintenance-mode", "true"),
        |cib| "/dev/sdb".clone_into(&mut cib.volumes[0].replicas[1].disk),
    ];
    assert_eq!(excuses.map(|excuse| rebuilds(&own, excuse, KEPT_MS)), [false; 4]);
}
