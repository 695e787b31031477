//! An activity log that widens under scattered writes, and narrows again.

use crate::stage::{EXTENT_BLOCKS, Stage};
use crm_replica::{CHECKPOINT_MS, Widening};

/// The log of the stage has 16 zones, so this needs the widest ones.
const EXTENTS: u64 = 640;

fn volume(replicas: usize, in_area: bool) -> Stage {
    let mut stage = Stage::of_size(replicas, EXTENTS * EXTENT_BLOCKS * 4096);
    stage.move_metadata(in_area);
    stage.promote(0, &[]).unwrap();
    stage
}

/// Writes a block to each of the first `count` extents of a scattered order.
fn scatter(stage: &mut Stage, count: u64, pause_ms: u64) {
    for i in 0..count {
        stage.write(0, i * 247 % EXTENTS * EXTENT_BLOCKS + 7, 1);
        stage.pass(pause_ms);
    }
}

fn shifts(stage: &Stage, replicas: usize) -> Vec<u8> {
    (0..replicas).map(|at| stage.stored(at).shift).collect()
}

#[test]
fn scattered_writes_soon_wait_for_no_metadata() {
    let mut stage = volume(2, true);
    scatter(&mut stage, 100, 0);
    stage.hangs.extend([0, 1]);
    scatter(&mut stage, EXTENTS, 0);
}

#[test]
fn the_log_stays_narrow_in_files_under_a_light_load_and_under_large_writes() {
    let (mut files, mut light, mut large) = (volume(2, false), volume(2, true), volume(2, true));
    scatter(&mut files, 100, 0);
    scatter(&mut light, 100, 200);
    (0..24).for_each(|i| large.write(0, i * 4 * EXTENT_BLOCKS, 4 * EXTENT_BLOCKS));
    assert_eq!([&files, &light, &large].map(|stage| stage.stored(0).shift), [0; 3]);
}

#[test]
fn a_write_that_only_a_wide_zone_names_is_found_after_a_crash() {
    let mut stage = volume(2, true);
    scatter(&mut stage, 100, 0);
    stage.begin_write(0, 101 * 247 % EXTENTS * EXTENT_BLOCKS, 1);
    stage.kill(0);
    stage.promote(1, &[0]).unwrap();
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn an_idle_log_narrows_and_then_a_crash_costs_little() {
    for replicas in [2, 3] {
        let mut stage = volume(replicas, true);
        scatter(&mut stage, 100, 0);
        stage.flush(0);
        assert!(!shifts(&stage, replicas).contains(&0));
        for _ in 0..4 * Widening::USUAL.cool_ms / CHECKPOINT_MS {
            stage.write(0, 0, 1);
            stage.pass(CHECKPOINT_MS);
        }
        assert_eq!(shifts(&stage, replicas), vec![0; replicas]);
        stage.kill(0);
        stage.start(0);
        stage.mend();
        assert!(stage.copied <= 2 * EXTENT_BLOCKS, "{} blocks were copied", stage.copied);
    }
}

#[test]
fn a_log_that_moves_to_files_narrows_at_once() {
    let mut stage = volume(2, true);
    scatter(&mut stage, EXTENTS, 0);
    stage.move_metadata(false);
    assert_eq!(shifts(&stage, 2), [0, 0]);
    scatter(&mut stage, 100, 0);
    assert_eq!(shifts(&stage, 2), [0, 0]);
    stage.assert_in_sync();
}

#[test]
fn a_primary_that_has_quiesced_leaves_nothing_to_copy() {
    for replicas in [2, 3] {
        let mut stage = volume(replicas, true);
        scatter(&mut stage, 100, 0);
        let early = stage.begin_write(0, 1, 1);
        let quiesce = stage.begin_quiesce(0);
        let late = stage.begin_write(0, 2, 1);
        stage.settle();
        assert_eq!([early, late].map(|write| stage.answer(write)), [Some(true), None]);
        assert_eq!(stage.reply(quiesce), Some(Ok(())));
        stage.sent = 0;
        stage.replace(0);
        stage.mend();
        stage.assert_in_sync();
        assert_eq!((stage.sent, stage.copied), (0, 0));
    }
}
