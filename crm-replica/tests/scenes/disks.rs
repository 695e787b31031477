//! Disks and metadata that fail or hang.

use crate::stage::{EXTENT_BLOCKS, Stage};
use crm_replica::bitmap::BLOCK;
use crm_replica::{Disk, Link, Refusal};

#[test]
fn a_primary_without_any_disk_fails_until_it_is_demoted() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.broken.insert(0);
    stage.begin_write(0, 4, 1);
    stage.settle();
    stage.recorded(0);
    stage.write(0, 5, 1);
    let waiting = stage.begin_write(0, 6, 1);
    stage.cut(0, 1);
    stage.settle();
    assert_eq!(stage.answer(waiting), Some(false));
    // What was acknowledged and not flushed may have been lost there: no later flush may succeed.
    stage.mend();
    let late = stage.begin_write(0, 6, 1);
    stage.settle();
    assert_eq!(stage.answer(late), Some(false));
    stage.demote(0);
    stage.promote(1, &[0]).unwrap();
}

/// The disk of a new primary fails before it has started to resync a peer that may differ after a
/// crash.
#[test]
fn a_primary_without_a_disk_leaves_the_good_copy_whole() {
    let mut stage = Stage::new(3);
    stage.promote(2, &[]).unwrap();
    stage.write(2, 3, 1);
    stage.kill(2);
    let promotion = stage.begin_promote(0, &[2]);
    stage.until(|s| s.engine(0).is_primary());
    stage.disk_hangs(0);
    assert_eq!(stage.reply(promotion), Some(Ok(())));
    assert_eq!(stage.engine(1).view().disk, Disk::UpToDate);
    stage.recorded(0);
    stage.write(0, 4, 1);
}

#[test]
fn a_primary_without_a_disk_takes_no_peer_that_lacks_something() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.broken.insert(0);
    stage.begin_write(0, 4, 1);
    stage.settle();
    stage.recorded(0);
    stage.cut_off(1);
    stage.settle();
    stage.allow(0, &[1], 2);
    stage.write(0, 5, 1);
    stage.mend();
    assert_eq!(stage.engine(0).view().peers[0].link, Link::Connecting);
    stage.demote(0);
    stage.down(0);
    stage.promote(2, &[0]).unwrap();
    stage.broken.clear();
    stage.blank(0);
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

/// The disk of the primary fails while a write waits for the activity log. The machine dies before
/// either is stored.
#[test]
fn a_write_leaves_a_failing_primary_only_when_something_stored_speaks_of_it() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.hangs.insert(0);
    stage.begin_write(0, 3, 1);
    stage.disk_hangs(0);
    stage.kill(0);
    stage.resume();
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_primary_that_cannot_store_its_metadata_goes_on_with_the_disk_of_its_peer() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    let generation = stage.engine(0).view().current;
    stage.mute.insert(0);
    let write = stage.begin_write(0, 4, 1);
    stage.pass(5000);
    assert_eq!(stage.answer(write), None, "the log still names the disk that lacks the write");
    assert_eq!((stage.asked.clone(), stage.engine(1).view().current), (vec![], generation));
    stage.recorded(0);
    assert_eq!((stage.answer(write), stage.value(1, 4)), (Some(true), write));
    stage.demote(0);
    stage.promote(1, &[0]).unwrap();
}

#[test]
fn a_primary_whose_disk_stalled_returns_through_the_bitmap() {
    for replicas in [2, 3] {
        let mut stage = Stage::new(replicas);
        stage.promote(0, &[]).unwrap();
        stage.write(0, 3, 1);
        stage.hangs.insert(0);
        stage.disk_hangs(0);
        stage.recorded(0);
        stage.write(0, 2 * EXTENT_BLOCKS, 5);
        stage.demote(0);
        stage.down(0);
        stage.hangs.clear();
        stage.promote(1, &[0]).unwrap();
        stage.start(0);
        stage.mend();
        stage.assert_in_sync();
        let resynced = stage.engine(0).view().peers.iter().map(|p| p.resynced).max();
        assert_eq!(resynced, Some(EXTENT_BLOCKS + 5), "the hot extent, and what it missed");
    }
}

/// The first change of the in-sync record ends `assume-clean`.
#[test]
fn a_primary_goes_on_without_its_disk_on_the_first_connection_of_a_volume() {
    let mut stage = Stage::new(2);
    stage.recorded = true;
    for at in 0..2 {
        stage.kill(at);
        stage.blank(at);
        stage.start(at);
    }
    stage.mend();
    (0..2).for_each(|at| stage.begin_data(at));
    stage.promote(0, &[]).unwrap();
    stage.disk_hangs(0);
    stage.leave_behind();
    stage.recorded(0);
    stage.write(0, 3, 1);
}

#[test]
fn a_primary_without_a_disk_waits_for_its_only_peer_to_grow() {
    let mut stage = Stage::of_size(2, EXTENT_BLOCKS * BLOCK);
    stage.promote(0, &[]).unwrap();
    stage.disk_hangs(0);
    stage.recorded(0);
    for at in 0..2 {
        stage.grow(at, 2 * EXTENT_BLOCKS * BLOCK);
        stage.pass(10_000);
    }
    stage.write(0, EXTENT_BLOCKS, 1);
}

#[test]
fn a_generation_of_a_primary_without_a_disk_that_one_peer_missed_is_no_split_brain() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.cut(1, 2);
    stage.disk_hangs(0);
    stage.begin_recorded(0);
    stage.deliver(0, 1);
    stage.kill(0);
    stage.start(0);
    stage.cut(0, 1);
    stage.join(0, 2);
    stage.promote(2, &[1]).unwrap();
    stage.write(2, 3, 1);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_target_whose_disk_hangs_does_not_hold_up_the_primary() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    stage.slow.extend([(1, 3), (1, 9)]);
    stage.mend();
    let write = stage.begin_write(0, 9, 1);
    stage.settle();
    assert_eq!(stage.answer(write), None);
    stage.disk_hangs(1);
    assert_eq!(stage.answer(write), Some(true));
}

#[test]
fn a_promotion_that_cannot_be_stored_leaves_no_primary() {
    let mut stage = Stage::new(3);
    stage.mute.insert(0);
    assert_eq!(stage.promote(0, &[]), Err(Refusal::Disk));
    assert!(!stage.engine(0).is_primary());
    stage.promote(1, &[0]).unwrap();
}

/// The operator discards the data of the other replicas when this is confirmed.
#[test]
fn a_decision_that_cannot_be_stored_is_refused() {
    let mut stage = Stage::new(2);
    stage.mute.insert(0);
    assert_eq!(stage.trust(0), Err(Refusal::Disk));
    assert_eq!(stage.trust(1), Ok(()));
}

/// The disk is attached again only after a demotion, and the cluster demotes by the score.
#[test]
fn a_primary_without_any_disk_has_no_promotion_score() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.disk_hangs(0);
    stage.recorded(0);
    assert_eq!(stage.engine(0).view().score, Some(5), "it works with the disk of its peer");
    stage.kill(1);
    stage.pass(5000);
    assert_eq!(stage.engine(0).view().score, None);

    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.kill(1);
    stage.allow(0, &[1], 2);
    stage.mute.insert(0);
    let write = stage.begin_write(0, 4, 1);
    stage.pass(5000);
    assert_eq!((stage.answer(write), stage.engine(0).view().score), (Some(false), None));
}
