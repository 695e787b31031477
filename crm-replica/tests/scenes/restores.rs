//! Machines that are put back to a snapshot.

use crate::stage::{EXTENT_BLOCKS, EXTENTS, Snapshot, Stage};
use crm_replica::{CHECKPOINT_MS, Disk, Link, Refusal};

/// Node 0 is primary. Takes a snapshot of a node, and then writes and flushes for `ms`.
fn written_after_a_snapshot_of(node: usize, ms: u64) -> (Stage, Snapshot, u64) {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.pass(CHECKPOINT_MS);
    let snapshot = stage.snapshot(node);
    stage.write(0, 4 * EXTENT_BLOCKS, 1);
    stage.flush(0);
    stage.pass(ms);
    let value = stage.value(0, 4 * EXTENT_BLOCKS);
    (stage, snapshot, value)
}

#[test]
fn a_restored_secondary_gets_everything() {
    let (mut stage, snapshot, _) = written_after_a_snapshot_of(1, CHECKPOINT_MS);
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.restore(1, snapshot);
    stage.start(1);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.copied, EXTENTS * EXTENT_BLOCKS);
}

#[test]
fn a_snapshot_that_lacks_only_the_last_write_is_made_equal_too() {
    for (restored, other) in [(1, 0), (0, 1)] {
        let (mut stage, snapshot, value) = written_after_a_snapshot_of(restored, 0);
        stage.kill(restored);
        if other == 0 {
            stage.allow(0, &[1], 1);
        } else {
            stage.promote(1, &[0]).unwrap();
        }
        stage.restore(restored, snapshot);
        stage.start(restored);
        stage.mend();
        stage.assert_in_sync();
        assert_eq!(stage.value(restored, 4 * EXTENT_BLOCKS), value);
    }
}

#[test]
fn a_resync_without_a_primary_does_not_hide_a_snapshot() {
    for restored in [0, 1] {
        let (mut stage, snapshot, _) = written_after_a_snapshot_of(restored, 0);
        stage.kill(0);
        stage.start(0);
        stage.mend();
        stage.assert_in_sync();
        stage.kill(restored);
        stage.restore(restored, snapshot);
        stage.start(restored);
        stage.mend();
        stage.assert_in_sync();
    }
}

#[test]
fn a_new_process_does_not_hide_that_its_machine_has_booted() {
    let (mut stage, snapshot, _) = written_after_a_snapshot_of(0, 0);
    stage.kill(0);
    stage.restore(0, snapshot);
    stage.start(0);
    stage.begin_data(0);
    stage.settle();
    assert_eq!(stage.engine(0).disk(), Disk::UpToDate);
    stage.replace(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_replica_that_is_filled_during_a_handshake_does_not_look_restored() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.pass(CHECKPOINT_MS);
    stage.kill(2);
    stage.allow(0, &[2], 1);
    stage.blank(2);
    stage.start(2);
    stage.recorded(2);
    stage.begin_join(0, 2);
    stage.until(|stage| stage.copied > 0);
    stage.join_slowly(1, 2);
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
    stage.deliver(1, 2);
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
}

#[test]
fn a_secondary_that_meets_a_booted_one_late_keeps_no_marks_against_it() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.kill(2);
    stage.allow(0, &[2], 1);
    stage.start(2);
    stage.join(0, 2);
    stage.write(0, 3, 1);
    stage.join(1, 2);
    stage.pass(CHECKPOINT_MS);
    assert!(stage.engine(1).view().peers.iter().all(|peer| peer.out_of_sync == 0));
}

#[test]
fn after_a_power_cut_of_both_the_restored_one_is_the_target() {
    for restored in [0, 1] {
        let (mut stage, snapshot, value) = written_after_a_snapshot_of(restored, CHECKPOINT_MS);
        (0..2).for_each(|node| stage.kill(node));
        stage.restore(restored, snapshot);
        (0..2).for_each(|node| stage.start(node));
        let (old, whole) = (stage.engine(restored), stage.engine(1 - restored));
        assert!(old.checkpoint() < whole.confirmed_checkpoint(), "the log can tell, too");
        stage.mend();
        assert_eq!(stage.promote(restored, &[]), Err(Refusal::NotUpToDate));
        stage.promote(1 - restored, &[]).unwrap();
        stage.mend();
        stage.assert_in_sync();
        assert_eq!(stage.value(restored, 4 * EXTENT_BLOCKS), value);
    }
}

#[test]
fn a_replica_that_has_learnt_that_it_went_back_is_not_promoted() {
    let (mut stage, snapshot, _) = written_after_a_snapshot_of(1, CHECKPOINT_MS);
    (0..2).for_each(|node| stage.kill(node));
    stage.restore(1, snapshot);
    (0..2).for_each(|node| stage.start(node));
    stage.begin_join(0, 1);
    stage.deliver(0, 1);
    stage.kill(0);
    stage.kill(1);
    stage.start(1);
    assert_eq!(stage.engine(1).disk(), Disk::Outdated);
    assert_eq!(stage.promote(1, &[0]), Err(Refusal::NotUpToDate));
}

#[test]
fn a_restored_replica_that_went_on_alone_overwrites_nothing_until_a_person_decides() {
    let (mut stage, snapshot, value) = written_after_a_snapshot_of(1, CHECKPOINT_MS);
    (0..2).for_each(|node| stage.kill(node));
    stage.restore(1, snapshot);
    stage.start(1);
    stage.promote(1, &[0]).unwrap();
    for block in 0..5 {
        stage.write(1, block, 1);
        stage.pass(CHECKPOINT_MS);
    }
    stage.start(0);
    stage.mend();
    let seen = &stage.engine(1).view().peers[0];
    assert_eq!(seen.link, Link::StandAlone);
    assert!(seen.why.as_ref().unwrap().contains("restored from a snapshot"));
    assert_eq!(stage.value(0, 4 * EXTENT_BLOCKS), value);
    stage.discard(0);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.value(0, 4 * EXTENT_BLOCKS), 0);
}

#[test]
fn a_discard_without_a_split_brain_does_not_cover_later_writes() {
    let mut stage = Stage::new(2);
    stage.cut(0, 1);
    stage.discard(1);
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 9, 1);
    let written = stage.value(1, 9);
    stage.demote(1);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.value(0, 9), written);
}

/// Only the metadata went back. The disk has the only copy of the newest writes.
#[test]
fn a_replica_that_was_left_behind_does_not_overwrite_one_that_has_forgotten_that() {
    for (boots, loses_all) in [(false, false), (true, false), (false, true)] {
        let (mut stage, snapshot, _) = written_after_a_snapshot_of(0, CHECKPOINT_MS);
        stage.cut(0, 1);
        stage.allow(0, &[1], 1);
        stage.write(0, 9, 1);
        let newest = stage.value(0, 9);
        stage.kill(0);
        if loses_all {
            stage.blank(0);
        } else {
            stage.restore(0, snapshot);
        }
        stage.change(0, 9, newest);
        stage.start(0);
        if boots {
            stage.kill(1);
            stage.start(1);
        }
        stage.mend();
        assert_eq!((stage.value(0, 9), stage.copied), (newest, 0));
        // The record names the other one after all, or the operator has decided for it.
        stage.begin_data(1);
        stage.mend();
        stage.assert_in_sync();
    }
}

#[test]
fn the_last_writes_before_a_demotion_are_in_a_checkpoint() {
    let (mut stage, _, _) = written_after_a_snapshot_of(1, 0);
    let before = stage.engine(1).confirmed_checkpoint();
    stage.demote(0);
    assert_eq!(stage.engine(1).confirmed_checkpoint(), before + 1);
}

#[test]
fn an_idle_volume_stores_no_checkpoints() {
    let (mut stage, _, _) = written_after_a_snapshot_of(1, CHECKPOINT_MS);
    let before = stage.engine(0).checkpoint();
    stage.pass(60_000);
    assert_eq!((stage.engine(0).checkpoint(), stage.engine(0).deadline()), (before, None));
}

#[test]
fn a_peer_that_was_upgraded_does_not_look_restored() {
    let mut stage = Stage::new(2);
    stage.old_builds = true;
    stage.cut(0, 1);
    stage.promote(0, &[1]).unwrap();
    stage.write(0, 3, 1);
    stage.pass(CHECKPOINT_MS);
    stage.mend();
    stage.write(0, 4, 1);
    stage.pass(CHECKPOINT_MS);
    stage.demote(0);
    stage.down(1);
    stage.old_builds = false;
    stage.start(1);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.copied, 1);
}

/// The newest replica meets a third one while the restored one resyncs it.
#[test]
fn a_replica_that_a_restored_one_has_filled_does_not_keep_the_newest_from_serving() {
    let mut stage = Stage::new(3);
    stage.promote(1, &[]).unwrap();
    stage.kill(2);
    stage.allow(1, &[2], 1);
    stage.write(1, 3, 1);
    stage.pass(CHECKPOINT_MS);
    let snapshot = stage.snapshot(0);
    stage.write(1, 4, 1);
    stage.pass(CHECKPOINT_MS);
    let value = stage.value(1, 4);
    (0..2).for_each(|at| stage.kill(at));
    stage.restore(0, snapshot);
    (0..3).for_each(|at| stage.start(at));
    stage.slow.insert((2, 3));
    stage.join(0, 2);
    stage.join(1, 2);
    stage.join(0, 1);
    stage.release(2, 3);
    stage.mend();
    // The others connect again when they hear that this one is up to date.
    assert_eq!(stage.promote(1, &[2]), Err(Refusal::PeerUnknown));
    stage.mend();
    stage.promote(1, &[2]).unwrap();
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.value(0, 4), value);
}

#[test]
fn a_secondary_that_has_lost_the_primary_does_not_make_a_restored_one_look_new() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.pass(CHECKPOINT_MS);
    let snapshot = stage.snapshot(1);
    stage.write(0, 3, 1);
    stage.pass(CHECKPOINT_MS);
    stage.cut_off(2);
    stage.allow(0, &[2], 1);
    stage.write(0, 3, 1);
    stage.flush(0);
    let value = stage.value(0, 3);
    (0..2).for_each(|node| stage.kill(node));
    stage.restore(1, snapshot);
    stage.start(1);
    stage.join(1, 2);
    assert_eq!(stage.promote(1, &[0]), Err(Refusal::NotUpToDate));
    stage.start(0);
    stage.mend();
    stage.begin_data(0);
    stage.mend();
    assert_eq!((stage.engine(1).disk(), stage.value(1, 3)), (Disk::UpToDate, value));
}

#[test]
fn a_target_remembers_blocks_that_its_source_marked_after_the_handshake() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    stage.pass(CHECKPOINT_MS);
    let (snapshot, late) = (stage.snapshot(0), 4 * EXTENT_BLOCKS);
    stage.begin_join(0, 1);
    stage.deliver(1, 0);
    stage.begin_write(0, late, 1);
    stage.until(|stage| stage.value(1, late) != 0);
    stage.cut(0, 1);
    (0..2).for_each(|node| stage.kill(node));
    stage.restore(0, snapshot);
    (0..2).for_each(|node| stage.start(node));
    stage.mend();
    stage.assert_in_sync();
}

/// Node 2 misses the last write and the deletion. It has had more generations than the others now.
#[test]
fn a_replica_from_before_a_deletion_does_not_take_part() {
    const FIRST: u64 = 1000;
    for is_trusted in [false, true] {
        let mut stage = Stage::new(3);
        (stage.recorded, stage.left_behind) = (true, true);
        stage.kill(1);
        stage.promote(0, &[1]).unwrap();
        stage.write(0, 3, 1);
        stage.pass(CHECKPOINT_MS);
        stage.kill(2);
        stage.change(0, 3, 77);
        stage.start(1);
        (0..2).for_each(|at| stage.come_back(at, FIRST));
        if is_trusted {
            stage.trust(0).unwrap();
        } else {
            stage.begin_data(0);
        }
        stage.start(2);
        stage.mend();
        stage.pass(CHECKPOINT_MS);
        assert_eq!([0, 1].map(|at| stage.value(at, 3)), [77, 77]);
        assert_eq!([0, 1].map(|at| stage.engine(at).checkpoint()), [FIRST, FIRST]);
        stage.promote(0, &[2]).unwrap();
        stage.come_back(2, FIRST);
        stage.mend();
        stage.pass(CHECKPOINT_MS);
        stage.assert_in_sync();
        assert!(stage.engine(2).checkpoint() > FIRST);
    }
}
