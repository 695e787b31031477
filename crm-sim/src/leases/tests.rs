//! Tests of the simulated leases, and tests that the laws can be broken.

use super::blocks::Block;
use super::{Plant, Users, World, first_state};
use crate::dice::wanted;
use crm_core::store::State;
use std::collections::BTreeMap;
use std::ops::Range;

/// How many turns have faults.
const TURNS: u32 = 300;
/// A deliberate mistake must be found within this many runs.
const PLANT_RUNS: u64 = 500;

type Counts = BTreeMap<&'static str, u64>;

fn run(state: &State, users: Users, seed: u64, plant: Plant) -> Result<Counts, String> {
    let mut world = World::new(state.clone(), users, seed, plant);
    world.run(TURNS).map(|()| world.counts).map_err(|why| format!("seed {seed}: {why}"))
}

fn sweep(users: Users, seeds: Range<u64>) {
    let (state, mut sums, mut failed) = (first_state(users).unwrap(), BTreeMap::new(), Vec::new());
    for seed in seeds.clone() {
        match run(&state, users, seed, Plant::Nothing) {
            Ok(counts) => counts.into_iter().for_each(|(of, n)| *sums.entry(of).or_default() += n),
            Err(why) => failed.push(why),
        }
    }
    eprintln!("seeds {seeds:?}: {sums:?}");
    let first = failed[..failed.len().min(10)].join("\n");
    assert!(failed.is_empty(), "{} seeds failed:\n{first}", failed.len());
    let all = "write,read judged,use ends,promotion,admission waits,\
        connection ends,lease skipped,stale proposal,proposal lost,\
        user dies,server dies";
    let more = match users {
        Users::Apart => {
            "forced,revoked,outdated,request at an old server,cache lost under a writer"
        }
        Users::Guests => "an heir takes over,revoked,outdated,cache lost under a writer",
        Users::Together => "several writers",
    };
    for what in all.split(',').chain(more.split(',')) {
        let count: u64 = sums.get(what).copied().unwrap_or(0);
        assert!(count * 20 > seeds.end - seeds.start, "`{what}` happens only {count} times");
    }
}

#[test]
fn leases_keep_their_promises() {
    sweep(Users::Apart, 0..1000);
}

#[test]
fn guests_that_migrate_have_one_writer_and_lose_nothing() {
    sweep(Users::Guests, 0..500);
}

#[test]
fn several_writers_read_what_the_others_have_written() {
    sweep(Users::Together, 0..500);
}

#[test]
fn same_seed_same_run() {
    let state = first_state(Users::Guests).unwrap();
    let again = || run(&state, Users::Guests, 7, Plant::Nothing);
    assert_eq!(again(), again());
}

#[test]
fn each_deliberate_mistake_breaks_its_law() {
    for (users, plant, law) in [
        (Users::Apart, Plant::HastyAdmission, "a write of an ended pass lands"),
        (Users::Apart, Plant::FlushIgnored, "a flushed write is lost"),
        (Users::Apart, Plant::QuietLoss, "an answered write is lost"),
        (Users::Apart, Plant::CacheKept, "has read beside a writer"),
        (Users::Apart, Plant::NobodyGone, "is not served"),
        (Users::Guests, Plant::HastyAdmission, "a write of an ended pass lands"),
        (Users::Together, Plant::WritesKept, "is read after"),
        (Users::Together, Plant::Unfenced, "is read after"),
    ] {
        let state = first_state(users).unwrap();
        let breaks =
            |seed: &u64| run(&state, users, *seed, plant).is_err_and(|why| why.contains(law));
        let seed = (0..PLANT_RUNS).find(breaks).unwrap_or_else(|| panic!("{plant:?} is unnoticed"));
        eprintln!("{plant:?}: seed {seed}");
        assert_eq!(
            run(&state, users, seed, Plant::Nothing).err(),
            None,
            "it fails without {plant:?} too"
        );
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
#[ignore = "cargo xtask accept --all"]
fn wide_sweep_of_leases() {
    let from = wanted("CRM_SIM_SEED", 1000);
    for users in [Users::Apart, Users::Guests, Users::Together] {
        sweep(users, from..from + wanted("CRM_SIM_SEEDS", 100_000));
    }
}

/// Prints the events of the run with the seed `CRM_SIM_SEED`. `CRM_SIM_USERS` is 1 for guests, and
/// 2 for several writers.
#[test]
#[ignore = "for people"]
fn story_of_leases() {
    let users = match wanted("CRM_SIM_USERS", 0) {
        1 => Users::Guests,
        2 => Users::Together,
        _ => Users::Apart,
    };
    let (state, seed) = (first_state(users).unwrap(), wanted("CRM_SIM_SEED", 0));
    let mut world = World::new(state, users, seed, Plant::Nothing);
    world.story = Some(Vec::new());
    let done = world.run(TURNS);
    world.story.unwrap_or_default().iter().for_each(|line| eprintln!("{line}"));
    eprintln!("{done:?}");
}
