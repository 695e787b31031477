//! Checkpoints: which ones the log gets, and what becomes of a replica that is below them.

use super::{
    Alpha, booted, disk_report, led, managed, promote, record, score, seen, set, taken_over,
};
use crm_controller::{Event, Leadership, VolumeSeen};
use crm_core::cib::Volume;
use crm_core::store::{Checkpoint, Command, State};
use std::sync::Arc;

/// A managed volume whose disks are in the log, with this checkpoint.
fn state_at(checkpoint: u64) -> State {
    let mut state = managed(&["alpha", "delta"]);
    state.level = 5;
    state.apply(disk_report("alpha", "a1", false));
    state.replicas.entry("r0".to_owned()).or_default().checkpoint = checkpoint;
    state
}

/// Adds a checkpoint to a report.
fn at(checkpoint: u64, report: Event) -> Event {
    let Event::Volume(seen) = report else { return report };
    let (disk, confirmed_checkpoint) = (Some("a1".to_owned()), checkpoint);
    Event::Volume(VolumeSeen { disk, checkpoint: Some(checkpoint), confirmed_checkpoint, ..seen })
}

impl Alpha {
    fn is_behind(&self) -> bool {
        self.controller.view().is_behind("r0", "alpha")
    }

    /// Returns the numbers in each command with checkpoints, and settles all proposals.
    fn checkpoints(&mut self) -> Vec<Vec<u64>> {
        let step_ms = std::mem::take(&mut self.step_ms);
        for _ in 0..self.proposed.len() {
            self.happens(Event::Proposed);
        }
        self.step_ms = step_ms;
        let numbers = |command: &Command| {
            let Command::VolumeCheckpoints { checkpoints } = command else { return None };
            Some(checkpoints.values().map(|c: &Checkpoint| c.number).collect())
        };
        self.proposed.iter().filter_map(numbers).collect()
    }
}

/// The winner would else be below the log's checkpoint, and count as restored.
#[test]
fn a_checkpoint_that_was_made_alone_waits_for_its_record() {
    let (mut state, mut alpha) = taken_over();
    state.level = 5;
    alpha.happens(Event::State(Arc::new(state.clone())));
    alpha.step_ms = 1000;
    alpha.happens(at(6, seen(&["delta"], true)));
    alpha.happens(led(true));
    assert!(alpha.checkpoints().is_empty(), "delta may have gone on too");
    state.apply(record(2, set(&["alpha"])));
    alpha.happens(Event::State(Arc::new(state)));
    assert_eq!(alpha.checkpoints(), [[6]]);
}

#[test]
fn a_restored_replica_that_boots_alone_is_not_used_until_it_is_resynced() {
    let mut state = state_at(9);
    let mut alpha = Alpha::new(&state);
    let voters = set(&["alpha", "delta", "gamma"]);
    let Event::Leadership(leadership) = led(true) else { panic!() };
    alpha.happens(Event::Leadership(Leadership { voters, ..leadership }));
    alpha.happens(at(8, booted(&["delta"])));
    assert_eq!(score(&alpha), None);
    assert_eq!((promote(&mut alpha), alpha.begun.len()), (vec![], 0), "delta stays in the record");
    // The agent sets a score of its own, which the planner must not see.
    let (name, value) = ("master-drbd".to_owned(), Some("5".to_owned()));
    alpha.happens(at(8, seen(&["delta"], false)));
    alpha.happens(Event::SetAttr { name, value });
    alpha.happens(Event::State(Arc::new(state.clone())));
    assert!(alpha.is_behind());
    assert!(!alpha.controller.view().status.nodes["alpha"].attrs.contains_key("master-drbd"));
    let (volume, in_sync) = ("r0".to_owned(), set(&["alpha"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    alpha.happens(at(8, booted(&["delta"])));
    alpha.happens(Event::State(Arc::new(state.clone())));
    assert_eq!(alpha.holds, 0);
    alpha.happens(at(9, booted(&["delta"])));
    alpha.happens(Event::State(Arc::new(state)));
    assert_eq!((alpha.is_behind(), score(&alpha), alpha.holds), (false, Some("100"), 1));
}

#[test]
fn a_node_decides_nothing_from_a_log_that_may_be_old() {
    let mut state = state_at(8);
    let (volume, in_sync) = ("r0".to_owned(), set(&["alpha"]));
    state.apply(Command::VolumeInSync { volume, epoch: 2, in_sync, day0: 0 });
    let mut alpha = Alpha::new(&state);
    alpha.happens(led(false));
    alpha.happens(led(true));
    alpha.caught_up = false;
    alpha.happens(Event::State(Arc::new(state.clone())));
    alpha.happens(at(8, booted(&[])));
    promote(&mut alpha);
    assert_eq!((alpha.holds, alpha.begun.len()), (0, 0));
    alpha.caught_up = true;
    alpha.happens(Event::State(Arc::new(state)));
    promote(&mut alpha);
    assert_eq!((alpha.holds, alpha.begun.len()), (1, 1));
}

#[test]
fn a_secondary_whose_reports_follow_the_log_changes_nothing() {
    let mut alpha = Alpha::quick(&state_at(1));
    alpha.happens(at(1, seen(&[], false)));
    alpha.happens(Event::State(Arc::new(state_at(2))));
    let before = alpha.proposed.len();
    // For 20 s it is always one or two checkpoints short.
    for number in 2..102 {
        alpha.happens(Event::State(Arc::new(state_at(number + 1))));
        alpha.happens(at(number, seen(&[], false)));
    }
    assert_eq!(alpha.proposed[before..], []);
    promote(&mut alpha);
    assert_eq!(alpha.begun.len(), 0, "the promotion waits for the report");
    alpha.happens(at(102, seen(&[], false)));
    assert_eq!(alpha.begun.len(), 1);
    // A report that does not come is not awaited for ever.
    alpha.happens(Event::State(Arc::new(state_at(103))));
    assert!(!alpha.is_behind());
    alpha.now += 5000;
    alpha.happens(Event::State(Arc::new(state_at(104))));
    alpha.happens(Event::State(Arc::new(state_at(104))));
    assert!(alpha.is_behind());
}

#[test]
fn a_primary_records_all_volumes_in_one_entry_a_second_and_a_demotion_at_once() {
    let mut state = state_at(0);
    let second = Volume { name: "r1".to_owned(), ..state.cib.volumes[0].clone() };
    Arc::make_mut(&mut state.cib).volumes.push(second);
    state.volumes.insert("r1".to_owned(), state.volumes["r0"].clone());
    let r1 = |number| {
        let Event::Volume(seen) = at(number, seen(&[], true)) else { panic!() };
        Event::Volume(VolumeSeen { name: "r1".to_owned(), ..seen })
    };
    let mut alpha = Alpha::quick(&state);
    alpha.happens(at(1, seen(&[], true)));
    assert_eq!(alpha.checkpoints(), [[1]]);
    alpha.happens(r1(20));
    alpha.happens(at(2, seen(&[], true)));
    assert_eq!(alpha.checkpoints(), [[1]]);
    assert_eq!(alpha.controller.deadline(), Some(alpha.now + 800));
    alpha.now += 700;
    alpha.happens(Event::Tick);
    assert_eq!(alpha.checkpoints()[1..], [[2, 20]]);
    alpha.happens(at(3, seen(&[], false)));
    assert_eq!(alpha.checkpoints()[2..], [[3]]);
    // It may have been lost with the quorum.
    alpha.happens(led(false));
    alpha.happens(led(true));
    assert_eq!(alpha.checkpoints()[3..], [[3, 20]]);
}

#[test]
fn a_cluster_with_an_older_member_gets_no_checkpoints() {
    let mut alpha = Alpha::new(&State { level: 4, ..state_at(0) });
    alpha.happens(at(1, seen(&[], true)));
    assert!(alpha.checkpoints().is_empty());
}
