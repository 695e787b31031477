//! Tests of the simulated volume, and tests that each deliberate mistake is caught.
//!
//! Some bugs of other engines for replicated disks cannot be simulated here. Corruption on the wire
//! is left to the codec, which has checksums and its own tests. Memory errors in bitmaps cannot
//! happen, because the bitmaps are values. Hostile peers are covered by fuzzing the codec. An
//! activity log without room, which stopped I/O, needs no deliberate mistake: the log here holds
//! two or three zones for at least five extents, and a run that stops fails. Bitmap slots that a
//! crash leaves out for a later replica cannot be simulated either, because a new replica has no
//! data and gets everything.

mod pools;

use super::*;
use crate::dice::wanted;

/// How long, in milliseconds, faults are injected. Then everything is repaired.
const FAULTS_MS: u64 = 3000;
/// A deliberate mistake must be found within this many runs.
const PLANT_RUNS: u64 = 300;

fn run(seed: u64, n: usize, plant: Plant) -> Result<Outcome, String> {
    favouring(None, seed, n, plant)
}

fn favouring(favoured: Option<u64>, seed: u64, n: usize, plant: Plant) -> Result<Outcome, String> {
    let world = || World { favoured, ..World::new(seed, n, plant) };
    let ran = std::panic::catch_unwind(|| world().run(FAULTS_MS));
    let ran = ran.unwrap_or_else(|_| Err("it panicked".to_owned()));
    ran.map_err(|e| format!("seed {seed}, {n} replicas: {e}"))
}

fn add(sum: &mut Outcome, one: Outcome) {
    let Outcome { acked, reads, asked, promotions, faults, .. } = one;
    let Outcome { resynced, deposed, renewed, remote, trusted, restored, verified, .. } = one;
    for (sum, one) in [
        (&mut sum.acked, acked),
        (&mut sum.reads, reads),
        (&mut sum.asked, asked),
        (&mut sum.promotions, promotions),
        (&mut sum.faults, faults),
        (&mut sum.resynced, resynced),
        (&mut sum.deposed, deposed),
        (&mut sum.renewed, renewed),
        (&mut sum.remote, remote),
        (&mut sum.trusted, trusted),
        (&mut sum.restored, restored),
        (&mut sum.verified, verified),
        (&mut sum.wide, one.wide),
        (&mut sum.trailing, one.trailing),
        (&mut sum.disturbed, one.disturbed),
    ] {
        *sum += one;
    }
}

/// Runs all seeds, even after a failure, because one failure often explains another.
fn sweep(n: usize, seeds: std::ops::Range<u64>) {
    let (mut sum, mut failed, count) = (Outcome::default(), Vec::new(), seeds.end - seeds.start);
    for seed in seeds {
        match run(seed, n, Plant::Nothing) {
            Ok(one) => add(&mut sum, one),
            Err(why) => {
                let why: String = why.split_whitespace().collect::<Vec<_>>().join(" ");
                eprintln!("{}", why.chars().take(400).collect::<String>());
                failed.push(why);
            }
        }
    }
    eprintln!("{n} replicas, {count} seeds: {sum:?}");
    assert!(failed.is_empty(), "{} of {count} seeds failed: {}", failed.len(), failed[0]);
    assert!(sum.acked > count * 40 && sum.reads > count * 20, "the client works: {sum:?}");
    assert!(sum.promotions > count && sum.faults > count * 5, "the world does something: {sum:?}");
    let rare = [sum.deposed, sum.remote, sum.trusted, sum.restored, sum.verified, sum.wide];
    assert!(rare.iter().all(|events| events * 200 > count), "rare faults happen: {sum:?}");
    assert!(sum.trailing > count, "far replicas lag: {sum:?}");
    assert!(sum.disturbed * 10 > count, "paths under a session fail: {sum:?}");
    assert!(sum.trusted * 20 < count, "a person has to decide only now and then: {sum:?}");
}

#[test]
fn two_replicas_keep_their_promises() {
    sweep(2, 0..500);
}

#[test]
fn three_replicas_keep_their_promises() {
    sweep(3, 0..500);
}

/// The wide sweep found these. A change of the random choices gives the seeds other stories.
#[test]
fn hints_survive_a_resize_and_a_repair_and_never_bring_back_a_snapshot() {
    for seed in [6884, 11883, 47811] {
        assert_eq!(run(seed, 2, Plant::Nothing).err(), None);
    }
}

#[test]
fn a_restore_that_waits_through_a_promotion_breaks_no_promise() {
    assert_eq!(run(18548, 3, Plant::Nothing).err(), None);
}

#[test]
fn same_seed_same_run() {
    assert_eq!(run(7, 3, Plant::Nothing), run(7, 3, Plant::Nothing));
}

/// Checks that a deliberate mistake is found in one of a few runs, and that the same run succeeds
/// without it.
fn caught(plant: Plant, n: usize, favoured: Option<u64>) {
    let run = |seed, n, plant| favouring(favoured, seed, n, plant);
    let found = (0..PLANT_RUNS).find_map(|seed| Some((seed, run(seed, n, plant).err()?)));
    let Some((seed, why)) = found else { panic!("{plant:?} was not noticed in {PLANT_RUNS} runs") };
    eprintln!("{plant:?}: {}", why.chars().take(200).collect::<String>());
    assert_eq!(run(seed, n, Plant::Nothing).err(), None, "the run fails without the plant too");
}

macro_rules! plants {
    ($($name:ident: $plant:ident, $replicas:literal;)*) => {
        $(#[test]
        fn $name() {
            caught(Plant::$plant, $replicas, None);
        })*
    };
}

plants! {
    forgotten_hot_extents: ForgetHot, 2;
    wide_zones_that_count_as_one_extent: ZonesNarrowed, 2;
    secondaries_without_an_activity_log: NoSecondaryLog, 3;
    disks_that_do_not_flush: LazyFlush, 2;
    fua_that_does_not_reach_the_disk_of_a_peer: FuaIgnored, 2;
    new_metadata_that_claims_data: FreshClaims, 2;
    a_blank_disk_that_counts_as_up_to_date: BlankCounts, 2;
    a_failed_disk_that_throws_the_good_peer_out_of_the_record: PeerThrownOut, 2;
    divergence_that_is_forgotten_after_a_sync: DivergenceForgotten, 3;
    damaged_bitmap_pages_that_count_as_empty: DamagedPagesEmpty, 2;
    an_older_superblock: OlderSuperblock, 2;
    late_writes_of_an_earlier_process: LateWrites, 2;
    local_reads_while_isolated: ReadsAlone, 2;
    a_takeover_before_the_old_primary_notices: BlindMinority, 2;
    writes_acknowledged_before_the_failed_disk_is_recorded: AckedTooEarly, 2;
    an_activity_log_written_after_the_data: LogAfterData, 2;
    bits_cleared_before_the_flush: BitsClearedTooEarly, 2;
    a_resync_that_does_not_wait_for_writes: SyncOvertaken, 2;
    zeroes_rounded_to_larger_ranges: RoundedZeroes, 2;
    a_generation_that_no_peer_has_stored: UnstoredGeneration, 3;
    equal_generations_taken_for_equal_data: EqualGenerations, 2;
    promotion_without_the_record: AnyReplica, 2;
    a_lost_peer_that_is_waited_for_as_long_as_it_is_away: WaitsForGood, 2;
    a_restored_replica_that_counts_as_up_to_date_when_it_meets_its_peer: CheckpointsIgnored, 2;
    a_restored_replica_that_is_promoted_alone: CheckpointsNotLogged, 2;
    a_checkpoint_that_the_peer_has_not_stored: UnstoredCheckpoint, 2;
    added_space_that_is_never_made_equal: FillSkipped, 2;
    two_verifications_that_wait_for_each_other: VerifyWaits, 2;
    hints_that_count_as_certain: HintsCertain, 2;
    checksums_that_are_stored_before_their_data: ChecksumsBeforeData, 2;
}

/// This needs a restore within one checkpoint, and a power cut of the peer at the same moment.
#[test]
fn a_snapshot_that_lacks_only_the_writes_since_the_last_checkpoint() {
    caught(Plant::RecentWritesTrusted, 2, Some(faults::RESTORE_SOON));
}

/// This needs a block that is damaged on all replicas, and then a resync.
#[test]
fn old_data_in_the_place_of_a_lost_block() {
    caught(Plant::LostBlockSkipped, 2, Some(faults::BAD_BLOCKS));
}

/// Makes `CRM_SIM_SEEDS` runs, starting with the seed `CRM_SIM_SEED`.
#[test]
#[ignore = "cargo xtask accept --all"]
fn wide_sweep_of_two() {
    let from = wanted("CRM_SIM_SEED", 1000);
    sweep(2, from..from + wanted("CRM_SIM_SEEDS", 50_000));
}

#[test]
#[ignore = "cargo xtask accept --all"]
fn wide_sweep_of_three() {
    let from = wanted("CRM_SIM_SEED", 1000);
    sweep(3, from..from + wanted("CRM_SIM_SEEDS", 50_000));
}

/// Prints the events of one run, chosen by `CRM_SIM_SEED`, `CRM_SIM_REPLICAS` and `CRM_SIM_POOLS`.
#[test]
#[ignore = "for people"]
fn story_of_one_seed() {
    let n = index(wanted("CRM_SIM_REPLICAS", 2));
    let mut world = World::new(wanted("CRM_SIM_SEED", 0), n, Plant::Nothing);
    let mut ms = FAULTS_MS;
    if wanted("CRM_SIM_POOLS", 0) == 1 {
        (world, ms) = (world.in_pools(), pools::FAULTS_MS);
    }
    world.story = Some(Vec::new());
    let done = world.run(ms);
    world.story.unwrap_or_default().iter().for_each(|line| eprintln!("{line}"));
    eprintln!("{done:?}");
}
