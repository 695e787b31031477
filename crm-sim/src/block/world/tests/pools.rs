//! Runs with disks in pools: snapshots, and resyncs that ask first.

use super::{Outcome, PLANT_RUNS, Plant, World, wanted};
use std::ops::Range;

/// How long faults are injected, in milliseconds. Two holds can run out meanwhile.
pub(super) const FAULTS_MS: u64 = 5000;

fn run(seed: u64, n: usize, plant: Plant) -> Result<Outcome, String> {
    let ran = std::panic::catch_unwind(|| World::new(seed, n, plant).in_pools().run(FAULTS_MS));
    let ran = ran.unwrap_or_else(|_| Err("it panicked".to_owned()));
    ran.map_err(|why| {
        let words = Vec::from_iter(why.split_whitespace().take(60));
        format!("seed {seed}, {n} replicas: {}", words.join(" "))
    })
}

/// Runs each seed with two and with three replicas.
fn sweep(seeds: Range<u64>) {
    let runs = Vec::from_iter(seeds.flat_map(|seed| [2, 3].map(|n| run(seed, n, Plant::Nothing))));
    let failed = Vec::from_iter(runs.iter().filter_map(|run| run.as_ref().err().cloned()));
    assert!(failed.is_empty(), "{} seeds failed:\n{}", failed.len(), failed.join("\n"));
    let sum = |of: fn(&Outcome) -> u64| runs.iter().flatten().map(of).sum::<u64>();
    let sums = [sum(|o| o.confirmed), sum(|o| o.spoiled), sum(|o| o.consents), sum(|o| o.acked)];
    eprintln!("{} runs: confirmed, spoiled, asked, written: {sums:?}", runs.len());
    assert!(sums.iter().all(|sum| *sum > runs.len() as u64 / 2), "all of it happens: {sums:?}");
}

#[test]
fn snapshots_and_resyncs_keep_their_promises() {
    sweep(0..40);
}

/// The wide sweep found these. A change of the random choices gives the seeds other stories.
#[test]
fn old_replicas_mislead_no_repair_no_resync_and_no_snapshot() {
    for seed in [4706, 7681, 8576, 10281, 14703, 22280, 24018, 32704, 40418] {
        assert_eq!(run(seed, 3, Plant::Nothing).err(), None);
    }
    for seed in [16825, 45499] {
        assert_eq!(run(seed, 2, Plant::Nothing).err(), None);
    }
}

/// Checks that a deliberate mistake breaks the law with these words, in a run that is good without.
/// The search begins at a seed that has shown it. `CRM_SIM_SEEDS` widens it.
fn caught(plant: Plant, law: &str, from: u64) {
    let breaks = |seed: &u64| run(*seed, 2, plant).is_err_and(|why| why.contains(law));
    let seed = (from..from + wanted("CRM_SIM_SEEDS", PLANT_RUNS))
        .find(breaks)
        .unwrap_or_else(|| panic!("{plant:?} was not noticed"));
    eprintln!("{plant:?}: seed {seed}");
    assert_eq!(run(seed, 2, Plant::Nothing).err(), None, "the run fails without the plant too");
}

#[test]
fn copies_that_count_although_writes_went_on() {
    caught(Plant::ReleaseUnchecked, "differs in block", 595);
}

#[test]
fn copies_of_peers_that_may_differ() {
    caught(Plant::EveryPeerEqual, "differs in block", 1311);
}

#[test]
fn a_snapshot_of_a_replica_that_was_left_behind() {
    caught(Plant::OldReplicaCopied, "lacks an acknowledged write", 1);
}

#[test]
fn a_write_of_the_last_primary_may_end_after_a_promotion_without_a_disk() {
    assert_eq!(run(3041, 3, Plant::Nothing).err(), None);
}

#[test]
fn a_snapshot_of_a_replica_that_got_older_data_meanwhile() {
    caught(Plant::RecordUnchecked, "lacks an acknowledged write", 11708);
}

#[test]
fn a_hold_that_waits_for_a_dead_coordinator() {
    caught(Plant::HoldWithoutDeadline, "is held for", 43);
}

#[test]
fn a_resync_that_does_not_wait_for_its_answer() {
    caught(Plant::ConsentAssumed, "without consent", 0);
}

#[test]
fn a_resync_that_waits_for_ever() {
    caught(Plant::ConsentWithoutDeadline, "at the end", 0);
}

/// Makes `CRM_SIM_SEEDS` runs for each number of replicas, starting with the seed `CRM_SIM_SEED`.
#[test]
#[ignore = "cargo xtask accept --all"]
fn wide_sweep_of_snapshots() {
    let from = wanted("CRM_SIM_SEED", 1000);
    sweep(from..from + wanted("CRM_SIM_SEEDS", 50_000));
}
