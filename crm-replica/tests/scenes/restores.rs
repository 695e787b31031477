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

#[test]
fn a_discard_counts_only_towards_the_peers_that_were_refused() {
    let mut stage = Stage::new(3);
    stage.cut_off(2);
    stage.promote(0, &[2]).unwrap();
    stage.write(0, 9, 1);
    let written = stage.value(0, 9);
    stage.demote(0);
    stage.trust(0).unwrap();
    stage.join(0, 1);
    assert_eq!(stage.engine(1).view().peers[0].link, Link::StandAlone);
    stage.cut(0, 1);
    stage.discard(1);
    stage.join(1, 2);
    assert_eq!(stage.value(1, 9), written);
}

/// Replicas of a volume that has an in-sync record.
fn recorded(nodes: usize) -> Stage {
    let mut stage = Stage::new(nodes);
    stage.recorded = true;
    for at in 0..nodes {
        stage.kill(at);
        stage.start(at);
    }
    stage.mend();
    stage
}

/// Node 0 and the others have each gone on alone, and have not met since.
fn apart(nodes: usize) -> Stage {
    let mut stage = recorded(nodes);
    stage.cut_off(0);
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 9, 1);
    stage.demote(1);
    stage.trust(0).unwrap();
    stage
}

/// Node 0 has a split brain with the others, which have the same data. Returns the value of block 9
/// on each side.
fn one_against_the_rest(nodes: usize) -> (Stage, u64, u64) {
    let mut stage = apart(nodes);
    stage.mend();
    assert_eq!(stage.engine(1).view().peers[0].link, Link::StandAlone);
    let values = (stage.value(0, 9), stage.value(1, 9));
    (stage, values.0, values.1)
}

#[test]
fn a_discarded_replica_is_no_longer_equal_to_the_rest_of_its_side() {
    let (mut stage, chosen, other) = one_against_the_rest(3);
    stage.discard(1);
    stage.join(1, 2);
    stage.join(1, 0);
    stage.mend();
    assert_eq!([1, 2].map(|at| stage.value(at, 9)), [chosen, other]);
    assert!(stage.engine(2).view().peers.iter().all(|peer| peer.link == Link::StandAlone));
    stage.discard(2);
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.assert_in_sync();
    assert_eq!(stage.value(2, 9), chosen);
}

#[test]
fn the_source_of_a_discarded_replica_is_not_discarded_too() {
    let (mut stage, chosen, _) = one_against_the_rest(2);
    stage.discard(1);
    stage.begin_join(0, 1);
    stage.until(|stage| stage.engine(0).view().peers[0].link == Link::SyncSource);
    assert_eq!(stage.try_discard(0), Some(Err(Refusal::Busy)));
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.value(1, 9), chosen);
}

/// Each side takes itself for up to date. Only the in-sync record knows which one counts.
#[test]
fn in_a_split_brain_a_secondary_fills_an_empty_replica_only_when_told() {
    let (mut stage, chosen, _) = one_against_the_rest(3);
    stage.kill(1);
    stage.blank(1);
    stage.start(1);
    stage.join(1, 2);
    stage.mend();
    assert_eq!(stage.engine(1).disk(), Disk::Inconsistent);
    stage.begin_data(0);
    stage.mend();
    assert_eq!((stage.engine(1).disk(), stage.value(1, 9)), (Disk::UpToDate, chosen));
    assert_eq!(stage.engine(1).view().peers[1].link, Link::StandAlone, "it has taken a side");
}

#[test]
fn a_restart_does_not_make_a_side_of_a_split_brain_fill_an_empty_replica() {
    let (mut stage, ..) = one_against_the_rest(3);
    [0, 2].into_iter().for_each(|at| stage.kill(at));
    stage.renew(1, 2);
    stage.kill(1);
    stage.blank(2);
    (1..3).for_each(|at| stage.start(at));
    stage.mend();
    assert_eq!([1, 2].map(|at| stage.engine(at).disk()), [Disk::UpToDate, Disk::Inconsistent]);
    stage.begin_data(1);
    stage.mend();
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
}

#[test]
fn a_split_brain_that_has_ended_does_not_come_back_with_a_restart() {
    let (mut stage, ..) = one_against_the_rest(3);
    stage.kill(0);
    stage.begin_data(1);
    stage.kill(2);
    stage.renew(1, 2);
    stage.kill(1);
    stage.blank(2);
    (1..3).for_each(|at| stage.start(at));
    stage.mend();
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
}

#[test]
fn a_side_that_has_not_met_the_other_stops_filling_when_it_is_doubted() {
    let mut stage = apart(3);
    stage.kill(2);
    stage.blank(2);
    stage.start(2);
    stage.begin_join(1, 2);
    stage.until(|stage| stage.engine(1).view().peers[1].link == Link::SyncSource);
    stage.doubt(1, 0);
    stage.join(1, 2);
    assert_eq!(stage.engine(2).disk(), Disk::Inconsistent);
    stage.mend();
    stage.begin_data(0);
    stage.mend();
    assert_eq!((stage.engine(2).disk(), stage.value(2, 9)), (Disk::UpToDate, stage.value(0, 9)));
}

#[test]
fn a_replica_that_was_only_behind_fills_again_once_it_has_caught_up() {
    let mut stage = recorded(3);
    stage.cut_off(1);
    stage.promote(0, &[1]).unwrap();
    stage.write(0, 9, 1);
    stage.demote(0);
    stage.doubt(1, 0);
    stage.mend();
    stage.doubt(1, 0);
    [0, 2].into_iter().for_each(|at| stage.kill(at));
    stage.blank(2);
    stage.start(2);
    stage.mend();
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
}

#[test]
fn a_split_brain_ends_with_the_removal_of_the_other_side() {
    let (mut stage, _, kept) = one_against_the_rest(3);
    stage.kill(0);
    stage.remove(1, 0);
    stage.kill(2);
    stage.blank(2);
    stage.start(2);
    stage.mend();
    assert_eq!((stage.engine(2).disk(), stage.value(2, 9)), (Disk::UpToDate, kept));
}

#[test]
fn after_a_split_brain_has_ended_a_secondary_fills_an_empty_replica_again() {
    let (mut stage, _, chosen) = one_against_the_rest(3);
    stage.promote(1, &[0]).unwrap();
    stage.discard(0);
    stage.join(0, 2);
    stage.mend();
    stage.demote(1);
    (0..2).for_each(|at| stage.kill(at));
    stage.blank(0);
    stage.start(0);
    stage.mend();
    assert_eq!((stage.engine(0).disk(), stage.value(0, 9)), (Disk::UpToDate, chosen));
}

#[test]
fn only_writes_count_as_written_alone_and_only_until_the_resync() {
    let mut stage = Stage::new(2);
    let counts = |stage: &Stage| {
        let peer = &stage.engine(0).view().peers[0];
        (peer.written_alone, peer.out_of_sync)
    };
    stage.cut_off(1);
    stage.promote(0, &[1]).unwrap();
    [9, 9, 10].into_iter().for_each(|block| stage.write(0, block, 1));
    stage.pass(CHECKPOINT_MS);
    assert_eq!(counts(&stage), (2, 2));
    stage.write(0, 11, 1);
    stage.kill(0);
    stage.start(0);
    let (written, marked) = counts(&stage);
    assert!(written == 2 && marked > 3, "{written} of {marked}");
    stage.mend();
    stage.cut_off(1);
    stage.promote(0, &[1]).unwrap();
    stage.write(0, 20, 1);
    stage.pass(CHECKPOINT_MS);
    stage.kill(0);
    stage.start(0);
    let (written, marked) = counts(&stage);
    assert!(written <= 1 && marked > 3, "{written} of {marked}");
}

#[test]
fn a_doubt_ends_when_a_primary_reports_the_replica_in_sync() {
    let mut stage = recorded(3);
    stage.kill(2);
    stage.cut_off(1);
    stage.doubt(1, 2);
    stage.mend();
    stage.promote(0, &[2]).unwrap();
    stage.demote(0);
    stage.kill(0);
    stage.blank(0);
    stage.start(0);
    stage.mend();
    assert_eq!(stage.engine(0).disk(), Disk::UpToDate);
}
