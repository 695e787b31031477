//! Replicas that the application does not wait for.

use crate::stage::Stage;
use crm_replica::bitmap::BLOCK;
use crm_replica::{CHECKPOINT_MS, Disk, Link, Refusal};

const FAR: usize = 2;

/// Node 0 is primary, and node 2 may lack four blocks.
fn stage() -> Stage {
    let mut stage = Stage::new(3);
    stage.set_far(&[FAR], 4);
    stage.promote(0, &[]).unwrap();
    stage.mend();
    stage.write(0, 0, 1);
    stage
}

fn lag(stage: &Stage) -> Option<u64> {
    stage.engine(0).view().peers[1].lag.map(|lag| lag.bytes / BLOCK)
}

/// Has a write to block 7 answered that has not reached the far replica.
fn write_ahead_of_the_far_one(stage: &mut Stage) {
    let write = stage.begin_write(0, 7, 1);
    stage.deliver(0, 1);
    stage.deliver(1, 0);
    assert_eq!((stage.answer(write), stage.value(FAR, 7)), (Some(true), 0));
}

fn assert_follows(stage: &Stage, primary: usize) {
    let view = stage.engine(primary).view();
    let far = &view.peers[1];
    assert_eq!((far.link, far.disk, far.out_of_sync), (Link::Connected, Some(Disk::Outdated), 0));
    assert!((0..20).all(|block| stage.value(FAR, block) == stage.value(primary, block)));
}

#[test]
fn writes_go_on_until_the_lag_is_full() {
    let mut stage = stage();
    stage.slow.insert((FAR, 1));
    (0..4).for_each(|_| stage.write(0, 1, 1));
    stage.flush(0);
    let held = stage.begin_write(0, 1, 1);
    stage.settle();
    assert_eq!((stage.answer(held), lag(&stage)), (None, Some(4)));
    stage.release(FAR, 1);
    assert_eq!((stage.answer(held), lag(&stage)), (Some(true), Some(0)));
    assert_follows(&stage, 0);
}

#[test]
fn no_write_overtakes_a_flush_or_a_write_with_fua() {
    for fua in [false, true] {
        let mut stage = stage();
        stage.slow.insert((FAR, 1));
        stage.begin_write_with(0, 1, 1, fua);
        stage.settle();
        if !fua {
            stage.flush(0);
        }
        stage.write(0, 9, 1);
        stage.stuck.insert(FAR);
        stage.release(FAR, 1);
        assert_eq!(stage.value(FAR, 9), 0, "the first write is not durable yet");
        stage.resume();
        stage.settle();
        assert_follows(&stage, 0);
    }
}

#[test]
fn a_far_replica_that_stands_still_is_given_up_without_a_question() {
    let mut stage = stage();
    stage.slow.insert((FAR, 1));
    let held = stage.begin_write(0, 1, 8);
    stage.pass(2 * CHECKPOINT_MS);
    assert_eq!(stage.answer(held), None);
    stage.pass(2 * CHECKPOINT_MS);
    assert_eq!((stage.answer(held), stage.asked.len()), (Some(true), 0));
    stage.release(FAR, 1);
    stage.mend();
    assert_follows(&stage, 0);
}

#[test]
fn it_is_no_part_of_the_majority_and_is_not_promoted() {
    let mut stage = stage();
    stage.kill(FAR);
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.write(0, 5, 1);
    stage.start(FAR);
    stage.mend();
    assert_follows(&stage, 0);
    stage.kill(0);
    assert_eq!(stage.promote(FAR, &[0, 1]), Err(Refusal::NotUpToDate));
    stage.trust(FAR).unwrap();
    assert_eq!(stage.engine(FAR).disk(), Disk::UpToDate);
}

#[test]
fn the_next_primary_sends_what_was_on_its_way() {
    let mut stage = stage();
    write_ahead_of_the_far_one(&mut stage);
    stage.kill(0);
    stage.promote(1, &[0, FAR]).unwrap();
    stage.mend();
    assert_follows(&stage, 1);
}

#[test]
fn a_replica_that_becomes_near_never_overwrites_what_it_lacks() {
    let mut stage = stage();
    write_ahead_of_the_far_one(&mut stage);
    let value = stage.value(0, 7);
    (0..2).for_each(|node| stage.kill(node));
    stage.set_far(&[], 4);
    (0..2).for_each(|node| stage.start(node));
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.mend();
    stage.pass(CHECKPOINT_MS);
    stage.assert_in_sync();
    assert_eq!(stage.value(FAR, 7), value);
}

#[test]
fn a_write_that_fails_on_the_only_near_disk_is_taken_back() {
    let mut stage = stage();
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.mend();
    stage.broken.insert(0);
    let write = stage.begin_write(0, 3, 1);
    stage.broken.clear();
    stage.pass(CHECKPOINT_MS);
    assert_eq!(stage.answer(write), Some(false));
    assert_follows(&stage, 0);
}

#[test]
fn it_is_verified_and_repaired() {
    let mut stage = stage();
    stage.write(0, 3, 1);
    stage.rot(FAR, 3, false);
    let found = stage.verify(0, 0, 8).unwrap();
    assert_eq!((found.compared, found.wrong.len()), (0b111, 1));
    assert_follows(&stage, 0);
}

/// Returns the value of block 7, which the far replica lacks.
fn lose_the_primary_after_a_write(stage: &mut Stage) -> u64 {
    write_ahead_of_the_far_one(stage);
    stage.kill(0);
    stage.mend();
    stage.value(1, 7)
}

#[test]
fn it_gets_the_last_writes_when_it_becomes_near_without_a_primary() {
    let mut stage = stage();
    let value = lose_the_primary_after_a_write(&mut stage);
    stage.set_far(&[], 4);
    assert_eq!((stage.engine(FAR).disk(), stage.value(FAR, 7)), (Disk::UpToDate, value));
}

#[test]
fn its_old_block_repairs_nothing_without_a_primary() {
    let mut stage = stage();
    let value = lose_the_primary_after_a_write(&mut stage);
    stage.bad.insert((1, 7));
    stage.verify(1, 0, 8).unwrap();
    assert_eq!(stage.value(1, 7), value);
}

#[test]
fn a_slow_far_replica_holds_up_a_demotion_only_for_a_while() {
    let mut stage = stage();
    for block in [1, 2] {
        stage.slow.insert((FAR, block));
        stage.write(0, block, 1);
    }
    let demotion = stage.begin_demote(0);
    stage.pass(2 * CHECKPOINT_MS);
    assert_eq!(stage.reply(demotion), None);
    stage.release(FAR, 1);
    stage.pass(CHECKPOINT_MS + CHECKPOINT_MS / 2);
    assert_eq!(stage.reply(demotion), Some(Ok(())));
}

#[test]
fn a_write_does_not_wait_for_a_resync_of_its_block() {
    let mut stage = stage();
    stage.kill(FAR);
    stage.write(0, 7, 1);
    stage.slow.insert((FAR, 7));
    stage.start(FAR);
    stage.mend();
    assert_eq!(stage.engine(FAR).disk(), Disk::Inconsistent);
    let write = stage.begin_write(0, 7, 1);
    stage.settle();
    assert_eq!(stage.answer(write), Some(true));
    stage.release(FAR, 7);
    stage.pass(CHECKPOINT_MS);
    assert_follows(&stage, 0);
}
