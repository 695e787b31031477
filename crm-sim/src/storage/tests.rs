//! Tests of the simulated pools, and tests that each law can be broken.

use super::{Plant, World};
use crate::dice::wanted;
use std::collections::BTreeMap;
use std::ops::Range;

/// How many steps have faults.
const STEPS: u32 = 1000;
/// A deliberate mistake must be found within this many runs.
const PLANT_RUNS: u64 = 100;

fn run(seed: u64, plant: Plant) -> Result<BTreeMap<String, u64>, String> {
    let mut world = World::new(seed, plant)?;
    world.run(STEPS).map(|()| world.counts).map_err(|why| format!("seed {seed}: {why}"))
}

fn sweep(seeds: Range<u64>) {
    let (mut sums, mut failed) = (BTreeMap::<String, u64>::new(), Vec::new());
    for seed in seeds.clone() {
        match run(seed, Plant::Nothing) {
            Ok(counts) => counts.into_iter().for_each(|(of, n)| *sums.entry(of).or_default() += n),
            Err(why) => failed.push(why),
        }
    }
    eprintln!("seeds {seeds:?}: {sums:?}");
    assert!(failed.is_empty(), "{} seeds failed:\n{}", failed.len(), failed.join("\n"));
    let all = "Create Finished,Resize Finished,MoveReplica Finished,MoveReplica Undone,\
        Evacuate Finished,RollBack Finished,rebuild,clone,delete,brought back,stale claim,\
        scheduled snapshot,snapshot confirmed,snapshot given up,snapshot deleted,write,\
        old file,left out,Arrange Finished,remove-replica,add-replica,replace here,\
        replace elsewhere,invalidate,reclaim,recover,discard,full stream,increment,stream cut,\
        Receive Finished,Receive Undone,two at once,refused by the log,copy lost,survey,\
        report on a former volume,stream without a snapshot";
    for what in all.split(',') {
        let count = sums.get(what).copied().unwrap_or(0);
        assert!(count * 20 > seeds.end - seeds.start, "`{what}` happens only {count} times");
    }
}

#[test]
fn pools_keep_their_promises() {
    sweep(0..32);
}

/// In this run, a node crashes between the removal of a spare disk and its report.
#[test]
fn a_disk_that_is_gone_is_not_kept_after_all() {
    assert_eq!(run(36_847, Plant::Nothing).err(), None);
}

/// In this run, `invalidate` comes between the admission of a file and its entry in the log.
#[test]
fn a_file_does_not_count_on_a_copy_that_was_just_given_up() {
    assert_eq!(run(96_081, Plant::Nothing).err(), None);
}

/// In this run, a rollback leaves a snapshot with one copy, and a disk that it could not take.
#[test]
fn a_disk_from_before_a_rollback_goes_with_its_snapshot() {
    assert_eq!(run(1052, Plant::Nothing).err(), None);
}

/// In this run, a node that lags behind the log wants to remove a disk that a clone waits for.
#[test]
fn the_origin_of_a_clone_stays_whatever_its_node_has_read() {
    assert_eq!(run(4024, Plant::Nothing).err(), None);
}

/// In this run, an old export names a disk that its volume has left, and its former size.
#[test]
fn a_volume_does_not_come_back_on_a_former_disk() {
    assert_eq!(run(35_112, Plant::Nothing).err(), None);
}

#[test]
fn same_seed_same_run() {
    assert_eq!(run(7, Plant::Nothing), run(7, Plant::Nothing));
}

#[test]
fn each_deliberate_mistake_breaks_its_law() {
    for (plant, law) in [
        (Plant::ClaimIgnored, "is made again"),
        (Plant::LateCopy, "has no record"),
        (Plant::KeptRemoved, "is removed"),
        (Plant::NoExpiry, "is left over"),
        (Plant::HastyMove, "good copies"),
        (Plant::NoResync, "does not end"),
        (Plant::HastyReclaim, "no disk has the last data"),
        (Plant::RawFile, "a file changes what"),
        (Plant::HastyFile, "a file lowers the good copies"),
    ] {
        let breaks = |seed: &u64| run(*seed, plant).is_err_and(|why| why.contains(law));
        let seed = (0..PLANT_RUNS).find(breaks).unwrap_or_else(|| panic!("{plant:?} is unnoticed"));
        eprintln!("{plant:?}: seed {seed}");
        assert_eq!(run(seed, Plant::Nothing).err(), None, "the run fails without {plant:?} too");
    }
}

/// Makes `CRM_SIM_SEEDS` runs, starting with the seed `CRM_SIM_SEED`.
#[test]
#[ignore = "cargo xtask accept --all"]
fn wide_sweep_of_pools() {
    let from = wanted("CRM_SIM_SEED", 1000);
    sweep(from..from + wanted("CRM_SIM_SEEDS", 100_000));
}

/// Prints the events of the run with the seed `CRM_SIM_SEED`.
#[test]
#[ignore = "for people"]
fn story_of_pools() {
    let mut world = World::new(wanted("CRM_SIM_SEED", 0), Plant::Nothing).unwrap();
    world.story = Some(Vec::new());
    let done = world.run(STEPS);
    world.story.unwrap_or_default().iter().for_each(|line| eprintln!("{line}"));
    eprintln!("{done:?}");
}
