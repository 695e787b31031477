//! Short stories of commands that could destroy data. The laws are checked at each of their steps.

use super::deeds::{Deed, Meaning};
use super::files::Style;
use super::people::{SIZE, delete_snapshot, discard, plain};
use super::promises::id;
use super::world::{DAY_MS, POOLS, Plant, World};
use crm_core::cib::{Cib, Volume};
use crm_core::operation::{Operation, Resize};
use crm_core::refusal::Code;
use crm_core::storage::{Cause, Snapshot};
use crm_core::store::{Command, Decision, Outcome};

const THIN: &str = POOLS[0].0;

/// Returns four nodes without faults, and the volume `r0` with data on n1 and n2.
fn cluster(plant: Plant) -> World {
    let mut world = World::new(1, plant).unwrap();
    world.calm = true;
    world.make(&[]);
    world
}

impl World {
    fn rest(&mut self) {
        (0..12).for_each(|_| self.round().unwrap());
    }

    fn begins(&mut self, deed: Deed) {
        assert!(self.perform("command", Ok(deed.unwrap())).unwrap());
    }

    fn does(&mut self, deed: Deed) {
        self.begins(deed);
        self.rest();
    }

    fn applies(&mut self, file: Cib) {
        let deed = self.apply_file(file);
        self.does(deed);
    }

    fn make(&mut self, options: &[(&str, &str)]) {
        let disks = ["n1", "n2"].map(|node| self.new_disk("r0", node, THIN));
        let mut volume = plain("r0", self.new_data(), disks.into());
        volume.options.0 =
            options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        self.does(self.create(Volume { assume_clean: true, ..volume }));
        self.writes();
    }

    fn r0(&self) -> Volume {
        self.state().cib.volume("r0").unwrap().clone()
    }

    fn export(&self) -> Cib {
        Cib::clone(&self.state().cib)
    }

    fn writes(&mut self) -> u64 {
        let data = self.new_data();
        assert!(self.write_to(&self.r0(), data).unwrap());
        data
    }

    fn snaps(&mut self, cause: Cause) -> Snapshot {
        self.begin_snapshot("r0", cause, None).unwrap();
        (0..4).for_each(|_| self.snapshot_step());
        (*self.state().own_snapshots("r0").last().unwrap()).clone()
    }

    /// Rolls back in the log. No node has heard of it yet.
    fn swaps(&mut self, snapshot: &Snapshot) {
        let day0 = self.r0().day0;
        let deed = self.roll_back(snapshot);
        self.begins(deed);
        self.drive_all().unwrap();
        assert_ne!(self.r0().day0, day0);
    }

    fn days_pass(&mut self) {
        self.status.now_ms += 8 * DAY_MS;
        self.rest();
    }

    /// Checks that exactly these nodes serve `r0`, with this data.
    #[track_caller]
    fn serves(&self, nodes: &[&str], data: u64) {
        let volume = self.r0();
        let mut all = Vec::from_iter(self.serving(&volume).iter().map(|(r, d)| (&*r.node, *d)));
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(nodes.iter().map(|node| (*node, data))));
    }
}

#[test]
fn a_refused_create_leaves_the_disks() {
    let mut world = cluster(Plant::Nothing);
    let disks = Vec::from(["n1", "n2"].map(|node| world.plant_stray(node).unwrap()));
    world.does(world.create(plain("r1", 7, disks.clone())));
    assert_eq!(world.counts.get("Create Undone"), Some(&1));
    world.days_pass();
    assert!(disks.iter().all(|disk| world.object(disk).is_some()));
    assert_eq!(world.create(plain("r1", 8, disks)).unwrap_err().code, Code::DataLoss);
}

#[test]
fn an_export_from_before_a_rollback_changes_no_data() {
    let mut world = cluster(Plant::Nothing);
    let file = world.export();
    let snapshot = world.snaps(Cause::Person);
    world.swaps(&snapshot);
    world.days_pass();
    let data = world.writes();
    world.applies(file);
    world.serves(&["n1", "n2"], data);
}

#[test]
fn copies_of_the_disks_that_a_rollback_has_left_never_start_as_equal() {
    for is_deleted in [false, true] {
        let mut world = cluster(Plant::Nothing);
        let snapshot = world.snaps(Cause::Person);
        let data = world.writes();
        world.swaps(&snapshot);
        world.rest();
        // Only in the first epoch do replicas count as equal without a copy.
        let is_equal = |world: &World| world.state().volumes["r0"].epoch == 1;
        assert!(is_equal(&world));
        let mut all = world.state().own_snapshots("r0").into_iter();
        let before = all.find(|one| one.cause == Cause::Rollback).unwrap().clone();
        world.swaps(&before);
        if is_deleted {
            world.begins(delete_snapshot(&before));
        }
        world.rest();
        assert!(!is_equal(&world));
        world.serves(&["n1", "n2"], data);
    }
}

#[test]
fn an_export_does_not_let_new_thick_disks_start_as_equal() {
    let mut world = cluster(Plant::Nothing);
    let mut file = world.export();
    file.volumes[0].replicas[1] = world.new_disk("r0", "n2", POOLS[1].0);
    assert!(file.volumes[0].assume_clean);
    world.does(world.delete(&world.r0()));
    world.applies(file);
    assert!(!world.r0().assume_clean);
    assert_eq!(world.serving(&world.r0()).len(), 2);
}

#[test]
fn a_record_from_before_a_deletion_is_ignored_when_the_volume_is_back() {
    let mut world = cluster(Plant::Nothing);
    let (file, day0) = (world.export(), world.r0().day0);
    (0..3).for_each(|_| world.rouse("r0"));
    let epoch = world.state().volumes["r0"].epoch + 1;
    world.applies(world.edited("r0", None));
    let deed = world.apply_file(file);
    world.begins(deed);
    let in_sync = ["n1", "n2"].map(str::to_owned).into();
    let late = Command::VolumeInSync { volume: "r0".to_owned(), epoch, in_sync, day0 };
    assert_eq!(world.apply(late), Outcome::Stale);
}

#[test]
fn the_permission_to_overwrite_a_disk_does_not_pass_to_the_next_one() {
    let mut world = cluster(Plant::Nothing);
    let volume = "r0".to_owned();
    let node = "n2".to_owned();
    let decision = Decision::Take;
    world.apply(Command::DecideReplica { volume: volume.clone(), node: node.clone(), decision });
    let used = world.plant_stray("n2").unwrap();
    let data = world.content("n2", &used.disk);
    world.does(world.operate(Operation::Replace { volume, node, with: Some(used.clone()) }));
    assert_eq!(world.content("n2", &used.disk), data);
}

/// The record may be about an earlier replica on that node.
#[test]
fn a_new_replica_is_not_in_sync_before_it_has_reported_its_disk() {
    let mut world = cluster(Plant::Nothing);
    let replica = world.new_disk("r0", "n3", THIN);
    let volume = "r0".to_owned();
    world.begins(world.operate(Operation::AddReplica {
        volume: volume.clone(),
        replica,
        far: false,
    }));
    let (epoch, day0) = (world.state().volumes["r0"].epoch + 1, world.r0().day0);
    let in_sync = ["n1", "n2", "n3"].map(str::to_owned).into();
    world.apply(Command::VolumeInSync { volume, epoch, in_sync, day0 });
    assert!(!world.state().up_to_date("r0").contains("n3"));
}

#[test]
fn the_right_file_brings_a_volume_back() {
    let mut world = cluster(Plant::Nothing);
    let file = world.export();
    let data = world.writes();
    world.applies(world.edited("r0", None));
    world.days_pass();
    world.applies(world.styled(file, Style::Pool));
    world.serves(&["n1", "n2"], data);
}

#[test]
fn a_rebuild_whose_source_dies_keeps_the_absent_copy() {
    let mut world = cluster(Plant::Nothing);
    let data = world.writes();
    let absent = world.r0().replicas.remove(1);
    world.die("n2");
    world.status.now_ms += 60_000;
    world.steward().unwrap();
    assert_eq!(world.counts.get("rebuild"), Some(&1));
    world.die("n1");
    world.rest();
    world.boot("n2").unwrap();
    world.days_pass();
    assert_eq!(world.content("n2", &absent.disk), Some(data));
    assert!(world.r0().replicas.contains(&absent), "a person can still promote it");
}

#[test]
fn of_two_replicas_that_are_given_up_at_once_one_stays() {
    let mut world = cluster(Plant::Nothing);
    let data = world.writes();
    let [first, second] = ["n1", "n2"].map(|node| world.give_up("r0", node).unwrap());
    world.begins(Ok(first));
    assert!(!world.perform("invalidate", Ok(second)).unwrap());
    world.rest();
    world.serves(&["n1", "n2"], data);
}

#[test]
fn a_namesake_neither_rotates_nor_takes_the_snapshots_of_a_deleted_volume() {
    let mut world = cluster(Plant::Nothing);
    let old = world.snaps(Cause::Schedule);
    world.does(world.delete(&world.r0()));
    world.make(&[("snapshot-every", "30s"), ("snapshot-keep", "1")]);
    for _ in 0..2 {
        world.snaps(Cause::Schedule);
        world.rest();
    }
    assert_eq!(world.state().own_snapshots("r0").len(), 1);
    assert_eq!(world.state().storage.snapshots.get(&old.key()), Some(&old));
    assert_eq!(world.roll_back(&old).unwrap_err().code, Code::DataLoss);
}

/// Returns whether a replica without data gets into the record by reports from before a rollback.
fn late_reports_count(plant: Plant) -> bool {
    let mut world = cluster(plant);
    let snapshot = world.snaps(Cause::Person);
    let replica = world.new_disk("r0", "n3", THIN);
    world.does(world.operate(Operation::AddReplica {
        volume: "r0".to_owned(),
        replica,
        far: false,
    }));
    world.begins(world.give_up("r0", "n3"));
    while world.people.mail.is_empty() {
        world.follow("n3").unwrap();
    }
    world.swaps(&snapshot);
    world.deliver(|_| true);
    world.state().up_to_date("r0").contains("n3")
}

#[test]
fn a_report_from_before_a_rollback_is_ignored() {
    assert!(!late_reports_count(Plant::Nothing));
    assert!(late_reports_count(Plant::NamelessReports));
}

#[test]
fn a_disk_that_is_replaced_after_a_rollback_gets_the_data() {
    let mut world = cluster(Plant::Nothing);
    let data = world.writes();
    let snapshot = world.snaps(Cause::Person);
    world.writes();
    world.swaps(&snapshot);
    // n1 was to start with the data, and never makes that disk. It is not fenced.
    let reports = world.state().status.clone();
    world.die("n1");
    world.status.state.status = reports;
    while world.state().jobs.open().next().is_some() {
        world.round().unwrap();
    }
    let with = Some(world.new_disk("r0", "n1", THIN));
    let volume = "r0".to_owned();
    let node = "n1".to_owned();
    world.begins(world.operate(Operation::Replace { volume, node, with }));
    world.boot("n1").unwrap();
    world.rest();
    world.serves(&["n1", "n2"], data);
}

#[test]
fn a_file_with_a_count_stays_valid_after_a_move() {
    let mut world = cluster(Plant::Nothing);
    let file = world.export();
    let data = world.writes();
    let volume = "r0".to_owned();
    let from = "n1".to_owned();
    let to = Some("n4".to_owned());
    world.does(world.operate(Operation::MoveReplica { volume, from, to, pool: None }));
    let moved = world.r0();
    world.applies(world.styled(file.clone(), Style::Count(2)));
    assert_eq!(world.r0(), moved);
    world.applies(world.styled(file, Style::Count(3)));
    world.serves(&["n1", "n2", "n4"], data);
}

#[test]
fn a_disk_with_other_data_outlasts_a_replica_that_was_refused_on_it() {
    let mut world = cluster(Plant::Nothing);
    let volume = "r0".to_owned();
    let replica = world.plant_stray("n3").unwrap();
    let add =
        Operation::AddReplica { volume: volume.clone(), replica: replica.clone(), far: false };
    world.does(world.operate(add.clone()));
    world.does(world.operate(Operation::RemoveReplica { volume, node: "n3".to_owned() }));
    world.days_pass();
    assert!(world.object(&replica).is_some());
    assert_eq!(world.operate(add).unwrap_err().code, Code::DataLoss);
}

#[test]
fn a_volume_does_not_come_back_smaller() {
    let mut world = cluster(Plant::Nothing);
    let file = world.export();
    let volume = "r0".to_owned();
    world.does(world.operate(Operation::Resize(Resize {
        volume,
        size_bytes: 2 * SIZE,
        grow: None,
    })));
    world.applies(world.edited("r0", None));
    assert_eq!(world.apply_file(file).unwrap_err().code, Code::DataLoss);
}

#[test]
fn a_rollback_does_not_wait_for_a_lost_copy_of_a_deleted_snapshot() {
    let mut world = cluster(Plant::Nothing);
    let data = world.writes();
    let snapshot = world.snaps(Cause::Person);
    world.writes();
    world.swaps(&snapshot);
    world.destroy(("n1".to_owned(), snapshot.copies["n1"].clone()));
    world.does(delete_snapshot(&snapshot));
    world.serves(&["n1", "n2"], data);
}

/// Deletes `r0`, whose last replica is on `node`, and discards that disk. Then a file with both
/// disks reaches the log, as if the disk had gone just after the guards looked. Returns the data on
/// the other node.
fn back_without_the_newest_disk(node: &str) -> (World, u64) {
    let mut world = cluster(Plant::Nothing);
    let file = world.export();
    let older = world.writes();
    let mut last = world.r0();
    last.replicas.retain(|replica| replica.node == node);
    world.applies(world.edited("r0", Some(last.clone())));
    world.writes();
    world.applies(world.edited("r0", None));
    world.does(discard(last.replicas.iter().map(id).collect()));
    assert_eq!(world.apply_file(file.clone()).err().map(|no| no.code), Some(Code::DataLoss));
    let unequal = |volume: &Volume| Volume { assume_clean: false, ..volume.clone() };
    let file = world.edited("r0", file.volume("r0").map(unequal));
    world.does(Ok((world.asker().commit(world.state(), file), Meaning::Plain)));
    (world, older)
}

#[test]
fn a_blank_disk_is_not_the_source_beside_a_disk_of_the_deleted_volume() {
    let (world, _) = back_without_the_newest_disk("n1");
    assert_eq!(world.state().up_to_date("r0"), [].into());
}

#[test]
fn a_disk_that_is_made_anew_does_not_count_as_the_data_of_a_deleted_volume() {
    let (mut world, older) = back_without_the_newest_disk("n2");
    assert_eq!(world.state().retired[0].complete, [].into());
    world.mend().unwrap();
    world.rest();
    world.serves(&["n1", "n2"], older);
}
