//! Large volumes, long copies, and volumes that grow.

use crate::stage::{EXTENT_BLOCKS, EXTENTS, Stage};
use crm_replica::{CHECKPOINT_MS, Disk};

const SIZE: u64 = EXTENTS * EXTENT_BLOCKS * 4096;

/// Gives node 1 a blank disk. Node 0 has the data.
fn blank_the_second(stage: &mut Stage) {
    stage.kill(1);
    stage.blank(1);
    stage.start(1);
}

#[test]
fn a_full_copy_of_64_tib_sends_each_hole_in_few_pieces() {
    let mut stage = Stage::of_size(2, 64 << 40);
    stage.change(0, 1 << 33, 7);
    blank_the_second(&mut stage);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.copied, 1 << 34);
    assert!(stage.pieces < (1 << 12) + 20, "{} pieces", stage.pieces);
}

#[test]
fn a_huge_volume_is_promoted_during_its_first_copy() {
    let mut stage = Stage::of_size(2, 16 << 40);
    stage.limit(0, 64);
    blank_the_second(&mut stage);
    stage.mend();
    stage.promote(0, &[1]).unwrap();
    assert_eq!(stage.engine(1).disk(), Disk::Inconsistent);
    assert!(stage.longest_list < 100, "an answer listed {} extents", stage.longest_list);
}

#[test]
fn a_full_copy_resumes_after_a_cut_and_after_a_crash_of_either_side() {
    for (primary, crashes) in [(false, None), (true, None), (false, Some(1)), (true, Some(0))] {
        let mut stage = Stage::new(2);
        (0..EXTENTS * EXTENT_BLOCKS).for_each(|block| stage.change(0, block, block + 1));
        stage.limit(0, 512);
        blank_the_second(&mut stage);
        stage.mend();
        if primary {
            stage.promote(0, &[1]).unwrap();
        }
        stage.pass(9000);
        assert_eq!(stage.engine(1).disk(), Disk::Inconsistent);
        stage.cut(0, 1);
        if let Some(node) = crashes {
            stage.kill(node);
            stage.start(node);
        }
        stage.mend();
        stage.pass(20_000);
        stage.assert_in_sync();
        let again = stage.copied - EXTENTS * EXTENT_BLOCKS;
        assert!(again <= 512 * CHECKPOINT_MS / 1000 + 64, "{again} blocks were copied twice");
    }
}

/// The disks differ in the added space. Node 0 is primary and has just written.
fn grown(replicas: usize) -> Stage {
    let mut stage = Stage::new(replicas);
    for node in 0..replicas {
        let blocks = (SIZE / 4096..2 * SIZE / 4096).step_by(50);
        blocks.for_each(|block| stage.change(node, block, 1000 + node as u64));
        stage.limit(node, 512);
    }
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 200);
    (0..replicas).for_each(|node| stage.grow(node, 2 * SIZE));
    stage.settle();
    stage
}

#[test]
fn a_peer_can_take_over_while_added_space_is_made_equal() {
    for replicas in [2, 3] {
        let mut stage = grown(replicas);
        let last = 2 * SIZE / 4096 - 1;
        stage.write(0, last, 1);
        let written = stage.value(0, last);
        stage.pass(5000);
        assert!(stage.engine(1).unfilled() > 0 && stage.engine(1).unfilled() < SIZE);
        assert_eq!((stage.engine(1).disk(), stage.copied), (Disk::UpToDate, 0));
        stage.kill(0);
        stage.promote(1, &[0]).unwrap();
        stage.start(0);
        stage.mend();
        stage.pass(60_000);
        stage.assert_in_sync();
        assert_eq!((stage.engine(0).unfilled(), stage.value(0, last)), (0, written));
    }
}

#[test]
fn a_write_to_added_space_waits_for_a_peer_that_has_not_grown_yet() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.grow(0, 2 * SIZE);
    let write = stage.begin_write(0, SIZE / 4096, 1);
    stage.write(0, 3, 1);
    assert_eq!(stage.answer(write), None);
    stage.grow(1, 2 * SIZE);
    stage.settle();
    assert_eq!((stage.answer(write), stage.copied), (Some(true), 0));
}

#[test]
fn a_peer_that_does_not_grow_is_left_behind() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.grow(0, 2 * SIZE);
    let write = stage.begin_write(0, SIZE / 4096, 1);
    stage.pass(3000);
    assert_eq!(stage.asked, [(0, 2)]);
    stage.allow(0, &[1], 1);
    assert_eq!(stage.answer(write), Some(true));
}

#[test]
fn a_build_without_checkpoints_gets_added_space_by_a_resync() {
    let mut stage = Stage::new(2);
    stage.old_builds = true;
    stage.cut(0, 1);
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.change(1, SIZE / 4096, 9);
    (0..2).for_each(|node| stage.grow(node, 2 * SIZE));
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.copied, SIZE / 4096);
}
