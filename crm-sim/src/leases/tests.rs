//! Tests of the simulated leases, and tests that the laws can be broken.

use super::blocks::Block;
use super::{Plant, World, first_state};
use crate::dice::wanted;
use crm_core::store::State;
use std::collections::BTreeMap;
use std::ops::Range;

/// How many turns have faults.
const TURNS: u32 = 300;
/// A deliberate mistake must be found within this many runs.
const PLANT_RUNS: u64 = 500;

fn run(state: &State, seed: u64, plant: Plant) -> Result<BTreeMap<&'static str, u64>, String> {
    let mut world = World::new(state.clone(), seed, plant);
    world.run(TURNS).map(|()| world.counts).map_err(|why| format!("seed {seed}: {why}"))
}

fn sweep(seeds: Range<u64>) {
    let (state, mut sums, mut failed) = (first_state().unwrap(), BTreeMap::new(), Vec::new());
    for seed in seeds.clone() {
        match run(&state, seed, Plant::Nothing) {
            Ok(counts) => counts.into_iter().for_each(|(of, n)| *sums.entry(of).or_default() += n),
            Err(why) => failed.push(why),
        }
    }
    eprintln!("seeds {seeds:?}: {sums:?}");
    let first = failed[..failed.len().min(10)].join("\n");
    assert!(failed.is_empty(), "{} seeds failed:\n{first}", failed.len());
    let all = "write,read judged,use ends,forced,revoked,outdated,promotion,admission waits,\
        request at an old server,connection ends,lease skipped,stale proposal,proposal lost,\
        user dies,server dies,cache lost under a writer";
    for what in all.split(',') {
        let count: u64 = sums.get(what).copied().unwrap_or(0);
        assert!(count * 20 > seeds.end - seeds.start, "`{what}` happens only {count} times");
    }
}

#[test]
fn leases_keep_their_promises() {
    sweep(0..1000);
}

#[test]
fn same_seed_same_run() {
    let state = first_state().unwrap();
    assert_eq!(run(&state, 7, Plant::Nothing), run(&state, 7, Plant::Nothing));
}

#[test]
fn each_deliberate_mistake_breaks_its_law() {
    let state = first_state().unwrap();
    for (plant, law) in [
        (Plant::HastyAdmission, "a write of an ended pass lands"),
        (Plant::FlushIgnored, "a flushed write is lost"),
        (Plant::QuietLoss, "an answered write is lost"),
        (Plant::CacheKept, "has read beside a writer"),
        (Plant::NobodyGone, "is not served"),
    ] {
        let breaks = |seed: &u64| run(&state, *seed, plant).is_err_and(|why| why.contains(law));
        let seed = (0..PLANT_RUNS).find(breaks).unwrap_or_else(|| panic!("{plant:?} is unnoticed"));
        eprintln!("{plant:?}: seed {seed}");
        assert_eq!(run(&state, seed, Plant::Nothing).err(), None, "it fails without {plant:?} too");
    }
}

#[test]
fn a_value_that_was_read_goes_back_only_with_a_power_cut_after_its_writer_has_left() {
    for (writer, allowed) in [(Some(9), false), (None, true)] {
        let mut block = Block::new();
        block.write_begins(1, 9);
        block.read(0, (2, 3), writer).unwrap();
        block.read(1, (4, 5), writer).unwrap();
        block.lost(1, writer);
        let broken = (!allowed).then_some("it is not linearizable: 0 is read after 1");
        assert_eq!(block.read(0, (6, 7), writer).err().as_deref(), broken);
    }
}

/// Makes `CRM_SIM_SEEDS` runs, starting with the seed `CRM_SIM_SEED`.
#[test]
#[ignore = "minutes: the nightly suite runs it"]
fn wide_sweep_of_leases() {
    let from = wanted("CRM_SIM_SEED", 1000);
    sweep(from..from + wanted("CRM_SIM_SEEDS", 100_000));
}

/// Prints the events of the run with the seed `CRM_SIM_SEED`.
#[test]
#[ignore = "for people"]
fn story_of_leases() {
    let mut world = World::new(first_state().unwrap(), wanted("CRM_SIM_SEED", 0), Plant::Nothing);
    world.story = Some(Vec::new());
    let done = world.run(TURNS);
    world.story.unwrap_or_default().iter().for_each(|line| eprintln!("{line}"));
    eprintln!("{done:?}");
}
