//! Blocks that differ from their checksums.

use crate::stage::{EXTENT_BLOCKS, Stage};
use crm_replica::{CHECKPOINT_MS, Disk, Refusal, ReplicaId};

/// Node 0 is primary, and both have block 3. Returns its value.
fn written() -> (Stage, u64) {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.flush(0);
    stage.pass(CHECKPOINT_MS);
    let value = stage.value(0, 3);
    (stage, value)
}

#[test]
fn a_reload_does_not_send_a_flipped_bit_to_the_good_copy() {
    let (mut stage, value) = written();
    stage.rot(0, 3, true);
    stage.replace(0);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.value(1, 3), value);
}

#[test]
fn nor_does_a_power_cut_of_both() {
    let (mut stage, value) = written();
    stage.rot(0, 3, true);
    (0..2).for_each(|node| stage.kill(node));
    (0..2).for_each(|node| stage.start(node));
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.value(1, 3), value);
}

#[test]
fn an_old_hint_does_not_undo_a_write_that_the_peer_missed() {
    let (mut stage, old) = written();
    stage.cut(0, 1);
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    let new = stage.value(0, 3);
    stage.sums.insert((0, 3), (old, true));
    stage.replace(0);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.read(0, 3), Some(vec![new]));
}

#[test]
fn a_block_that_differs_from_its_hint_is_no_error_without_a_peer() {
    let (mut stage, value) = written();
    stage.cut(0, 1);
    stage.allow(0, &[1], 1);
    stage.sums.insert((0, 3), (value + 1, true));
    assert_eq!(stage.read(0, 3), Some(vec![value]));
}

#[test]
fn the_target_of_a_resync_repairs_its_source() {
    let (mut stage, value) = written();
    stage.kill(0);
    stage.promote(1, &[0]).unwrap();
    stage.rot(1, 3, false);
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!((stage.value(1, 3), stage.engine(1).unreadable()), (value, 0));
}

#[test]
fn a_block_that_nobody_has_is_named_and_the_resync_ends() {
    let mut stage = marked();
    assert_eq!(stage.engine(1).disk(), Disk::UpToDate);
    for node in 0..2 {
        assert_eq!(stage.engine(node).lost_blocks().collect::<Vec<_>>(), [3]);
    }
    stage.demote(0);
    stage.promote(1, &[]).unwrap();
    assert_eq!(stage.read(1, 3), None, "its old data must not pass for the block");
    stage.write(1, 3, 1);
    stage.assert_in_sync();
    assert_eq!((stage.engine(0).unreadable(), stage.engine(1).unreadable()), (0, 0));
}

/// Returns two replicas of which the second has got the mark of a lost block from the first.
fn marked() -> Stage {
    marked_after(|stage| stage.rot(0, 3, false))
}

fn marked_after(damage: impl FnOnce(&mut Stage)) -> Stage {
    let (mut stage, _) = written();
    stage.cut(0, 1);
    stage.allow(0, &[1], 1);
    stage.write(0, 0, 20);
    damage(&mut stage);
    stage.mend();
    stage.pass(6000);
    stage
}

#[test]
fn a_replica_knows_of_a_marked_block_after_a_crash_until_that_is_written() {
    let mut stage = marked();
    stage.kill(1);
    stage.start(1);
    assert_eq!(stage.engine(1).lost_blocks().collect::<Vec<_>>(), [3]);
    stage.mend();
    stage.write(0, 3, 1);
    stage.demote(0);
    stage.down(1);
    stage.start(1);
    assert_eq!(stage.engine(1).unreadable(), 0);
}

fn listed(stage: &Stage, at: usize) -> Vec<u64> {
    stage.stored(at).head.lost_blocks.iter().map(|(block, _)| *block).collect()
}

/// Returns a primary that is alone, and whose superblock lists block 3 as damaged.
fn damaged_and_alone() -> Stage {
    let (mut stage, _) = written();
    stage.cut(0, 1);
    stage.allow(0, &[1], 1);
    stage.write(0, 4, 1);
    stage.rot(0, 3, false);
    assert_eq!((stage.read(0, 3), listed(&stage, 0)), (None, vec![3]));
    stage
}

/// A power cut may undo the write, and the damage would pass for it.
#[test]
fn the_superblock_lists_a_lost_block_until_its_write_is_flushed() {
    for (mut stage, at) in [(marked(), 0), (marked(), 1)] {
        stage.stuck.insert(at);
        let id = stage.begin_write(0, 3, 1);
        stage.settle();
        assert_eq!((stage.answer(id), listed(&stage, at)), (None, vec![3]));
        stage.resume();
        stage.settle();
        assert_eq!((stage.answer(id), listed(&stage, at)), (Some(true), vec![]));
    }
}

#[test]
fn the_superblock_lists_a_lost_block_until_its_repair_is_flushed() {
    let mut stage = damaged_and_alone();
    stage.stuck.insert(0);
    stage.mend();
    stage.pass(6000);
    assert_eq!((stage.value(0, 3), listed(&stage, 0)), (stage.value(1, 3), vec![3]));
    stage.resume();
    stage.settle();
    assert_eq!((stage.engine(0).unreadable(), listed(&stage, 0)), (0, vec![]));
}

/// The write may have the very bytes of the damage. After a crash it would then count as that.
#[test]
fn a_write_to_a_lost_block_is_answered_when_the_superblock_has_forgotten_the_damage() {
    for good_again in [false, true] {
        let mut stage = damaged_and_alone();
        stage.hangs.insert(0);
        if good_again {
            stage.sums.remove(&(0, 3));
            assert!(stage.read(0, 3).is_some());
        }
        let id = stage.begin_write(0, 3, 1);
        stage.settle();
        assert_eq!((stage.answer(id), listed(&stage, 0)), (None, vec![3]));
        stage.resume();
        stage.settle();
        assert_eq!((stage.answer(id), listed(&stage, 0).contains(&3)), (Some(true), false));
    }
}

#[test]
fn a_block_stays_lost_if_its_write_fails() {
    let mut stage = damaged_and_alone();
    stage.full.insert(0);
    let id = stage.begin_write(0, 3, 1);
    stage.pass(6000);
    assert_eq!((stage.answer(id), stage.read(0, 3)), (Some(false), None));
    assert_eq!(listed(&stage, 0), [3]);
}

#[test]
fn a_block_stays_lost_if_its_repair_fails() {
    for was_listed in [true, false] {
        let (mut stage, value) = written();
        stage.cut(0, 1);
        stage.allow(0, &[1], 1);
        stage.write(0, 3 * EXTENT_BLOCKS, 1);
        stage.rot(0, 3, false);
        if was_listed {
            assert_eq!(stage.read(0, 3), None);
        }
        // The resync does not end, so the peer is no spare.
        stage.slow.insert((1, 3 * EXTENT_BLOCKS));
        stage.mend();
        stage.full.insert(0);
        assert_eq!(stage.read(0, 3), None, "{was_listed}");
        stage.pass(6000);
        assert_eq!((stage.read(0, 3), listed(&stage, 0)), (None, vec![3]), "{was_listed}");
        stage.full.clear();
        assert_eq!(stage.read(0, 3), Some(vec![value]));
    }
}

/// The superblock does not list such a block, so only the status names it.
#[test]
fn a_block_with_a_read_error_stays_unreadable_if_its_write_or_repair_fails() {
    for is_repair in [false, true] {
        let (mut stage, _) = written();
        stage.cut(0, 1);
        stage.allow(0, &[1], 1);
        stage.write(0, 3 * EXTENT_BLOCKS, 1);
        stage.bad.insert((0, 3));
        assert_eq!((stage.read(0, 3), stage.engine(0).unreadable()), (None, 1));
        stage.full.insert(0);
        if is_repair {
            // The resync does not end, so the peer is no spare.
            stage.slow.insert((1, 3 * EXTENT_BLOCKS));
            stage.mend();
            stage.pass(6000);
        } else {
            stage.begin_write(0, 3, 1);
            stage.settle();
        }
        assert_eq!(stage.engine(0).unreadable(), 1, "{is_repair}");
    }
}

/// A read may come between a failure and the recall of the checksum.
#[test]
fn listed_damage_is_no_data_even_without_its_checksum() {
    let mut stage = damaged_and_alone();
    assert!(!stage.engine(0).reads_locally());
    stage.sums.entry((0, 3)).and_modify(|(_, hint)| *hint = true);
    assert_eq!((stage.read(0, 3), listed(&stage, 0)), (None, vec![3]));
    stage.write(0, 3, 1);
    assert!(stage.engine(0).reads_locally());
}

/// The kernel reports a failed flush once. Writes of the application may be lost with it.
#[test]
fn the_application_hears_of_a_failed_flush_that_it_did_not_ask_for() {
    let mut stage = damaged_and_alone();
    stage.full.insert(0);
    stage.pass(6000);
    stage.full.clear();
    for succeeds in [false, true] {
        let id = stage.begin_flush(0);
        stage.settle();
        assert_eq!(stage.answer(id), Some(succeeds));
    }
}

#[test]
fn a_block_stays_lost_if_a_flush_fails() {
    let mut stage = damaged_and_alone();
    stage.full.insert(0);
    stage.pass(6000);
    assert_eq!((stage.read(0, 3), listed(&stage, 0)), (None, vec![3]));
}

#[test]
fn a_secondary_takes_a_marked_block_from_a_primary_that_has_it_again() {
    let mut stage = marked();
    stage.kill(1);
    stage.sums.remove(&(0, 3));
    stage.pass(6000);
    assert_eq!(stage.engine(0).unreadable(), 0);
    stage.start(1);
    stage.mend();
    stage.pass(6000);
    assert_eq!((stage.engine(1).unreadable(), stage.value(1, 3)), (0, stage.value(0, 3)));
}

#[test]
fn a_primary_that_has_forgotten_a_lost_block_hears_of_it_from_the_replica_with_the_mark() {
    let mut stage = marked_after(|stage| stage.bad.extend([(0, 3)]));
    stage.demote(0);
    stage.down(0);
    stage.start(0);
    assert_eq!(stage.engine(0).unreadable(), 0, "the superblock lists no read errors");
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.pass(6000);
    assert_eq!(stage.engine(0).lost_blocks().collect::<Vec<_>>(), [3]);
}

#[test]
fn a_replica_with_a_mark_is_held_only_for_the_snapshot_before_a_resync() {
    let mut stage = marked();
    let key = stage.begin_hold(1);
    assert_eq!(stage.reply(key), Some(Err(Refusal::NotUpToDate)));
    stage.ask_before_resync(1);
    stage.cut(0, 1);
    stage.allow(0, &[1], 2);
    stage.write(0, 5, 1);
    stage.mend();
    let key = stage.begin_hold(1);
    assert_eq!(stage.end_hold(1, key), Some(Ok(())));
}

#[test]
fn equal_replicas_with_wrong_checksums_give_no_error() {
    let (mut stage, value) = written();
    stage.sums.extend([((0, 3), (value + 1, false)), ((1, 3), (value + 1, false))]);
    assert_eq!(stage.read(0, 3), Some(vec![value]));
    assert!(stage.sums.is_empty(), "both have corrected their checksums");
}

#[test]
fn two_equal_replicas_outvote_the_primary() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.change(0, 3, 9);
    assert_eq!(stage.verify(0, 0, 8).unwrap().wrong, [(ReplicaId(0), 1)].into());
    assert_eq!(stage.value(0, 3), 0);
}

#[test]
fn verifications_from_all_nodes_at_once_end() {
    for replicas in [2, 3] {
        let mut stage = Stage::new(replicas);
        (0..replicas).for_each(|node| stage.begin_verify(node, 0, 8));
        stage.settle();
        assert_eq!(stage.verified, replicas);
        stage.promote(0, &[]).unwrap();
        stage.write(0, 3, 1);
    }
}

/// With an older log, the checksums of a hot extent would count as certain.
#[test]
fn a_start_mends_a_damaged_copy_of_the_activity_log() {
    let (mut stage, _) = written();
    stage.kill(1);
    assert_eq!(stage.damage_log(1, false), Ok(vec![0]));
    stage.start(1);
    stage.kill(1);
    assert_eq!(stage.damage_log(1, true), Ok(vec![0]));
}

#[test]
fn a_replica_that_was_left_behind_takes_no_newer_block_for_a_repair() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.pass(CHECKPOINT_MS);
    stage.cut_off(2);
    stage.allow(0, &[2], 1);
    stage.write(0, 3, 1);
    stage.join(1, 2);
    stage.demote(0);
    stage.bad.insert((2, 3));
    stage.verify(2, 3, 1);
    assert_ne!(stage.value(2, 3), stage.value(1, 3));
}

/// The primary on node 3 is dead. Its last write, to block 3, has not reached node 0.
fn missed_by_one() -> Stage {
    let mut stage = Stage::new(4);
    stage.promote(3, &[]).unwrap();
    stage.begin_write(3, 3, 1);
    (1..3).for_each(|node| stage.deliver(3, node));
    stage.kill(3);
    stage
}

#[test]
fn a_block_that_is_outvoted_is_marked_for_the_replicas_that_are_away() {
    let mut stage = missed_by_one();
    stage.verify(0, 3, 1);
    assert_eq!(stage.value(0, 3), stage.value(1, 3));
    assert!(stage.stored(0).bitmaps[3].get(3));
}

#[test]
fn a_comparison_from_before_a_promotion_changes_nothing_that_the_primary_may_have_served() {
    let mut stage = missed_by_one();
    stage.begin_promote(0, &[3]);
    stage.verify(0, 3, 1);
    assert_eq!(stage.value(0, 3), 0);
}
