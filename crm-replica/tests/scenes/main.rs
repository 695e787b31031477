//! Tests with two and three replicas, step by step: which one may overwrite which, and exactly how
//! many blocks are copied.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod checksums;
mod disks;
mod failures;
mod far;
mod fua;
mod outages;
mod restores;
mod size;
mod snapshots;
mod split_brains;
mod stage;
mod zones;

use crm_replica::{CHECKPOINT_MS, Disk, Link, Refusal, ReplicaId};
use stage::{EXTENT_BLOCKS, Stage};

/// Writes one block in every extent of the volume, so that all of them are hot.
fn warm_up(stage: &mut Stage, at: usize) {
    for extent in 0..stage::EXTENTS {
        stage.write(at, extent * EXTENT_BLOCKS, 1);
    }
    stage.pass(CHECKPOINT_MS);
}

// ---- a primary without its peers

#[test]
fn a_minority_primary_demotes_although_writes_are_unanswered_and_resyncs_by_itself() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    warm_up(&mut stage, 0);
    stage.flush(0);
    let unanswered = stage.begin_write(0, 7, 3);
    stage.cut_off(0);
    stage.settle();
    stage.begin_demote(0);
    stage.pass(4000);
    assert_eq!(stage.answer(unanswered), Some(false));
    assert!(!stage.engine(0).is_primary(), "the demotion does not wait for peers that are lost");

    stage.promote(1, &[0]).unwrap();
    stage.write(1, 2 * EXTENT_BLOCKS + 50, 5);
    stage.mend();
    stage.assert_in_sync();
    let view = stage.engine(1).view();
    assert_eq!(view.peers[0].resynced, 3 + 5, "what either side wrote, nothing else");
}

#[test]
fn a_generation_that_no_peer_has_stored_is_not_a_split_brain() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 1, 1);
    stage.flush(0);
    // The third is left behind while the second is lost at the same moment, so no peer gets the new
    // generation.
    stage.cut(0, 2);
    stage.cut(1, 2);
    stage.settle();
    stage.begin_allow(0, &[2], 1);
    stage.cut(0, 1);
    stage.settle();
    let unanswered = stage.begin_write(0, 9, 1);
    stage.begin_demote(0);
    stage.pass(4000);
    assert_eq!(stage.answer(unanswered), Some(false));
    // The record names the second, which continues with the third.
    stage.join(1, 2);
    stage.settle();
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 3, 1);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_promotion_whose_generation_no_peer_has_stored_is_not_a_split_brain() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 1, 1);
    stage.flush(0);
    stage.kill(0);
    stage.begin_promote(1, &[0]);
    stage.until_generation(1);
    stage.cut_off(1);
    stage.settle();
    assert!(stage.engine(1).is_primary());
    let unanswered = stage.begin_write(1, 9, 1);
    stage.pass(4000);
    assert_eq!(stage.answer(unanswered), Some(false));
    stage.begin_demote(1);
    stage.settle();
    stage.start(0);
    stage.join(0, 2);
    stage.settle();
    stage.promote(2, &[1]).unwrap();
    stage.write(2, 5, 1);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn nobody_hears_of_a_generation_that_its_maker_has_not_stored() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.cut_off(2);
    stage.settle();
    let (old, second) = (stage.engine(0).view().current, 1);
    stage.hangs.insert(0);
    stage.allow(0, &[2], 1);
    assert_ne!(stage.engine(0).view().current, old);
    assert_eq!(stage.engine(second).view().current, old);
}

#[test]
fn one_that_follows_a_primary_is_no_majority_for_another() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 1, 1);
    stage.cut_off(0);
    stage.settle();
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 2, 1);
    stage.mend();
    let view = stage.engine(0).view();
    assert!(
        view.primary && view.peers.iter().all(|p| p.link == Link::Connecting && p.why.is_some()),
        "{view:#?}"
    );
    stage.write(1, 3, 1);
    stage.demote(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn two_that_both_went_on_alone_refuse_to_connect() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 1, 1);
    stage.cut(0, 1);
    stage.settle();
    stage.allow(0, &[1], 1);
    stage.write(0, 2, 1);
    stage.promote(1, &[0]).unwrap();
    stage.allow(1, &[0], 1);
    stage.write(1, 3, 1);
    stage.demote(0);
    stage.demote(1);
    stage.mend();
    for node in 0..2 {
        let view = stage.engine(node).view();
        assert_eq!(view.peers[0].link, Link::StandAlone, "{view:#?}");
        assert!(view.peers[0].why.as_ref().unwrap().contains("split brain"));
    }
}

#[test]
fn a_replica_says_only_the_epoch_of_a_record_that_names_it() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.settle();
    stage.allow(0, &[1], 4);
    stage.write(0, 2, 1);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.engine(0).epoch(), 4);
    assert_eq!(stage.engine(1).epoch(), 0, "record 4 left it behind: it is not its own word");
}

#[test]
fn a_write_waits_for_a_named_replica_whose_sync_may_have_ended() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 1, 1);
    stage.flush(0);
    stage.kill(2);
    stage.allow(0, &[2], 1);
    // The primary dies and comes back. While it is resynced, the second becomes primary. The record
    // names both.
    stage.begin_write(0, 2, 1);
    stage.kill(0);
    stage.start(0);
    stage.begin_join(0, 1);
    stage.until(|s| s.engine(1).view().peers[0].link == Link::SyncSource);
    stage.until(|s| s.engine(0).view().peers[0].link == Link::SyncTarget);
    stage.begin_promote(1, &[2]);
    stage.until(|s| s.engine(1).is_primary() && s.engine(0).view().disk == Disk::UpToDate);
    // It is consistent, and the new primary has not learned that yet.
    let write = stage.begin_write(1, 9, 1);
    stage.cut(0, 1);
    stage.settle();
    assert_eq!(stage.answer(write), None, "the record names one that does not have it");
    stage.allow(1, &[0], 2);
    stage.start(2);
    stage.join(1, 2);
    assert_eq!(stage.answer(write), Some(true));
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn one_that_cannot_ask_is_promoted_on_the_word_of_the_record_alone() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 1, 1);
    stage.flush(0);
    stage.kill(0);
    stage.kill(1);
    stage.start(1);
    assert_eq!(stage.engine(1).view().disk, Disk::Consistent);
    assert_eq!(stage.promote(1, &[]), Err(Refusal::NotUpToDate), "nobody vouches for it");
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 2, 1);
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn the_word_of_the_record_does_not_make_an_old_or_torn_replica_primary() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.settle();
    stage.allow(0, &[1], 2);
    stage.write(0, 1, 3);
    // In the middle of the resync.
    stage.begin_join(0, 1);
    stage.until(|s| s.engine(1).view().disk == Disk::Inconsistent);
    stage.kill(0);
    stage.kill(1);
    stage.start(1);
    assert_eq!(stage.promote(1, &[0]), Err(Refusal::NotUpToDate));
    stage.start(0);
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.mend();
    stage.assert_in_sync();
}

// ---- how much is copied

#[test]
fn after_a_clean_drain_only_what_changed_is_copied() {
    for replicas in [2, 3] {
        let mut stage = Stage::new(replicas);
        stage.promote(0, &[]).unwrap();
        warm_up(&mut stage, 0);
        // Do not flush here, because the demotion has to do it.
        stage.demote(0);
        stage.promote(1, &[]).unwrap();
        warm_up(&mut stage, 1);
        assert_eq!(stage.copied, 0, "{replicas} replicas: a hand-over copies nothing");
        stage.down(0);
        stage.allow(1, &[0], 1);
        for i in 0..25 {
            stage.write(1, 2 * EXTENT_BLOCKS + i, 1);
        }
        stage.start(0);
        stage.mend();
        stage.assert_in_sync();
        assert_eq!(stage.copied, 25, "{replicas} replicas: 100 KB changed");
        let view = stage.engine(1).view();
        assert_eq!(view.peers[0].resynced, 25);
    }
}

#[test]
fn what_a_secondary_missed_while_its_link_was_cut_is_all_that_is_copied() {
    for replicas in [2, 3] {
        let mut stage = Stage::new(replicas);
        stage.promote(0, &[]).unwrap();
        warm_up(&mut stage, 0);
        stage.flush(0);
        let flying = stage.begin_write(0, 500, 2);
        stage.cut_off(replicas - 1);
        stage.settle();
        stage.allow(0, &[replicas - 1], 1);
        assert_eq!(stage.answer(flying), Some(true));
        stage.write(0, 900, 4);
        stage.mend();
        stage.assert_in_sync();
        assert_eq!(stage.copied, 2 + 4);
    }
}

#[test]
fn what_a_killed_secondary_missed_is_all_that_is_copied() {
    for replicas in [2, 3] {
        let mut stage = Stage::new(replicas);
        stage.promote(0, &[]).unwrap();
        warm_up(&mut stage, 0);
        stage.flush(0);
        // Acknowledged, but maybe only in the disk cache of the machine that dies.
        stage.write(0, 70, 3);
        stage.kill(replicas - 1);
        stage.allow(0, &[replicas - 1], 1);
        stage.write(0, 900, 4);
        stage.start(replicas - 1);
        stage.mend();
        stage.assert_in_sync();
        assert_eq!(stage.copied, 3 + 4);
    }
}

#[test]
fn after_the_death_of_the_primary_its_hot_extents_are_copied() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 0, 1);
    stage.flush(0);
    // On its disk only.
    stage.begin_write(0, 5, 1);
    stage.cut(0, 1);
    stage.settle();
    stage.kill(0);
    stage.promote(1, &[0]).unwrap();
    stage.allow(1, &[0], 1);
    stage.write(1, 3 * EXTENT_BLOCKS, 2);
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(
        stage.copied,
        EXTENT_BLOCKS + 2,
        "one hot extent of the dead, two blocks of the living"
    );
}

/// The last write of the primary reaches only the third replica. Then the primary dies.
#[test]
fn a_new_primary_overwrites_what_only_another_secondary_got() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 0, 1);
    stage.flush(0);
    stage.begin_write(0, EXTENT_BLOCKS + 3, 1);
    stage.deliver(0, 2);
    stage.kill(0);
    stage.promote(1, &[0]).unwrap();
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_new_primary_that_is_killed_at_once_still_makes_the_others_equal() {
    let mut stage = Stage::new(3);
    let there = EXTENT_BLOCKS + 3;
    stage.promote(0, &[]).unwrap();
    stage.write(0, 0, 1);
    stage.flush(0);
    // The last write of the primary reaches only the third. Then the primary dies.
    stage.begin_write(0, there, 1);
    stage.deliver(0, 2);
    stage.kill(0);
    assert_ne!(stage.value(2, there), stage.value(1, there));
    // The second asks the third, becomes primary, and forgets the answer.
    stage.begin_promote(1, &[0]);
    stage.until_generation(2);
    assert!(stage.engine(1).is_primary());
    stage.replace(1);
    stage.join(1, 2);
    assert_eq!(stage.value(2, there), stage.value(1, there));
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_third_replica_that_alone_had_a_dead_primarys_write_is_made_equal() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 0, 1);
    stage.flush(0);
    // The last write of the primary reaches only the third. Then the primary dies, and the second
    // continues without the third.
    stage.begin_write(0, 3, 1);
    stage.cut(0, 1);
    stage.settle();
    stage.cut_off(2);
    stage.kill(0);
    stage.settle();
    assert_ne!(stage.value(2, 3), stage.value(1, 3));
    stage.start(0);
    stage.join(0, 1);
    stage.settle();
    stage.promote(1, &[2]).unwrap();
    stage.write(1, 2 * EXTENT_BLOCKS, 1);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.engine(2).view().disk, Disk::UpToDate);
}

// ---- replicas without data

#[test]
fn a_sync_between_two_secondaries_keeps_the_doubts_that_it_did_not_settle() {
    let mut stage = Stage::new(3);
    let there = EXTENT_BLOCKS + 3;
    stage.promote(1, &[]).unwrap();
    stage.write(1, 0, 1);
    stage.flush(1);
    // The last write of the primary reaches one of two secondaries. The other one starts again.
    stage.begin_write(1, there, 1);
    stage.deliver(1, 2);
    stage.kill(1);
    assert_ne!(stage.value(2, there), stage.value(0, there));
    stage.replace(0);
    stage.join(0, 2);
    stage.settle();
    stage.promote(2, &[1]).unwrap();
    stage.settle();
    let served = stage.value(2, there);
    stage.start(1);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.value(0, there), served);
}

#[test]
fn a_replica_that_lost_its_disk_gets_everything_from_the_primary() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    warm_up(&mut stage, 0);
    stage.flush(0);
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.write(0, 5, 1);
    stage.blank(1);
    stage.start(1);
    assert!(stage.engine(1).is_empty() && stage.engine(1).view().disk == Disk::Inconsistent);
    stage.copied = 0;
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.copied, stage::EXTENTS * EXTENT_BLOCKS);
}

/// The newest replica has lost its disk. The other one is consistent but old, and cannot detect
/// that.
#[test]
fn an_old_replica_does_not_become_up_to_date_because_the_newest_lost_its_data() {
    for first_starts in [true, false] {
        let mut stage = Stage::new(2);
        stage.promote(0, &[]).unwrap();
        stage.kill(1);
        stage.allow(0, &[1], 1);
        stage.write(0, 5, 1);
        stage.kill(0);
        stage.blank(0);
        for at in if first_starts { [0, 1] } else { [1, 0] } {
            stage.start(at);
        }
        stage.mend();
        let disks = [0, 1].map(|at| stage.engine(at).view().disk);
        assert_eq!(disks, [Disk::Inconsistent, Disk::Consistent]);
        assert!(stage.engine(0).is_empty(), "nothing was copied over it");
        assert_eq!(stage.promote(0, &[]), Err(Refusal::NotUpToDate));
        // The control plane may still decide for the old one.
        stage.promote(1, &[]).unwrap();
        stage.mend();
        stage.assert_in_sync();
    }
}

#[test]
fn new_metadata_of_the_first_replica_claims_no_data() {
    let mut stage = Stage::new(2);
    stage.promote(1, &[]).unwrap();
    warm_up(&mut stage, 1);
    stage.flush(1);
    stage.kill(0);
    stage.allow(1, &[0], 1);
    stage.blank(0);
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
    assert_ne!(stage.value(0, 0), 0);
}

// ---- the others have continued

#[test]
fn a_primary_that_the_record_excludes_fails_its_requests_until_it_is_demoted() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.flush(0);
    stage.pass(CHECKPOINT_MS);
    let waiting = stage.begin_write(0, 9, 2);
    stage.cut_off(0);
    stage.settle();
    assert_eq!(stage.answer(waiting), None, "frozen: nobody allowed it to go on alone");
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 20, 1);
    stage.exclude(0);
    assert_eq!(stage.answer(waiting), Some(false));
    let late = stage.begin_write(0, 9, 2);
    assert_eq!(stage.answer(late), Some(false));
    assert!(stage.engine(0).readable().is_err());
    stage.demote(0);
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.engine(1).view().peers[0].resynced, 2 + 1);
}

#[test]
fn the_demotion_of_an_excluded_primary_waits_for_no_checkpoint() {
    let mut stage = Stage::new(2);
    stage.kill(1);
    stage.promote(0, &[1]).unwrap();
    stage.write(0, 3, 1);
    stage.exclude(0);
    stage.demote(0);
    assert!(!stage.engine(0).is_primary());
}

// ---- disks that fail

#[test]
fn a_primary_whose_disk_fails_goes_on_with_the_disk_of_its_peer() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    let kept = stage.value(0, 3);
    stage.broken.insert(0);
    let during = stage.begin_write(0, 4, 1);
    stage.settle();
    assert_eq!(stage.answer(during), None, "the record still names the disk that failed");
    assert!(stage.engine(0).is_empty() && stage.engine(0).view().disk == Disk::Diskless);
    stage.recorded(0);
    assert_eq!(stage.answer(during), Some(true));
    stage.write(0, 5, 1);
    stage.flush(0);
    assert_eq!(stage.read(0, 3), Some(vec![kept]));
    assert_eq!(stage.read(0, 5), Some(vec![stage.value(1, 5)]));
    // The service moves to where the data is; the disk is replaced.
    stage.demote(0);
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 6, 1);
    stage.kill(0);
    stage.broken.clear();
    stage.blank(0);
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

/// Until the log names another replica, this one may hold the only valid data. The machine dies
/// before that, and its disk works again.
#[test]
fn a_disk_that_failed_keeps_its_data_until_the_log_knows() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    let disk = stage.engine(0).disk_id();
    stage.broken.insert(0);
    stage.begin_write(0, 4, 1);
    stage.settle();
    assert_ne!(stage.engine(0).disk_id(), disk);
    stage.kill(0);
    stage.broken.clear();
    stage.start(0);
    assert_eq!((stage.engine(0).disk_id(), stage.engine(0).is_empty()), (disk, false));
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.assert_in_sync();
}

#[test]
fn an_unreadable_block_comes_from_the_peer_and_is_written_back() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    let value = stage.value(0, 3);
    stage.bad.insert((0, 3));
    assert_eq!(stage.read(0, 3), Some(vec![value]));
    assert!(stage.bad.is_empty(), "it was written again");
    stage.bad.extend([(0, 3), (1, 3)]);
    assert_eq!(stage.read(0, 3), None, "an error, as no disk has it");
    assert_eq!(stage.engine(0).view().disk, Disk::UpToDate);
}

#[test]
fn the_last_copy_passes_errors_on_and_stays_in_service() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.broken.insert(0);
    let lost = stage.begin_write(0, 4, 1);
    assert_eq!(stage.answer(lost), Some(false));
    stage.broken.clear();
    stage.write(0, 4, 1);
    assert_eq!(stage.engine(0).view().disk, Disk::UpToDate);
    stage.demote(0);
}

#[test]
fn a_secondary_whose_disk_fails_leaves_and_can_be_stopped() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.broken.insert(1);
    let waiting = stage.begin_write(0, 4, 1);
    stage.settle();
    assert_eq!(stage.engine(1).view().disk, Disk::Diskless);
    stage.allow(0, &[1], 1);
    assert_eq!(stage.answer(waiting), Some(true));
    stage.down(1);
}

// ---- other nodes

#[test]
fn a_new_node_in_the_place_of_a_dead_one_gets_everything_while_the_primary_works() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    warm_up(&mut stage, 0);
    stage.kill(1);
    stage.renew(0, 1);
    stage.write(0, 9, 1);
    stage.blank(1);
    stage.start(1);
    stage.copied = 0;
    stage.mend();
    stage.assert_in_sync();
    assert_eq!(stage.copied, stage::EXTENTS * EXTENT_BLOCKS);
    stage.demote(0);
    stage.promote(1, &[]).unwrap();
}

/// Its disk may go on elsewhere and come back. The two must not pass for equal then.
#[test]
fn nothing_is_written_in_the_generation_of_a_removed_replica() {
    for is_primary in [true, false] {
        let mut stage = Stage::new(2);
        stage.promote(0, &[]).unwrap();
        stage.write(0, 3, 1);
        if !is_primary {
            stage.demote(0);
        }
        stage.kill(1);
        stage.remove(0, 1);
        stage.promote(0, &[]).unwrap();
        stage.write(0, 3, 1);
        assert_ne!(stage.stored(0).head.current, stage.stored(1).head.current);
    }
}

// ---- verifying

#[test]
fn verifying_finds_the_wrong_copy_and_repairs_it() {
    let mut stage = Stage::new(3);
    stage.promote(1, &[]).unwrap();
    stage.write(1, 0, 8);
    let right = stage.value(1, 3);
    let clean = stage.verify(1, 0, 8).unwrap();
    assert!(clean.wrong.is_empty() && clean.compared == 0b111, "{clean:?}");
    // One replica differs although its checksums are right. The primary has a damaged block, and so
    // has another replica.
    stage.change(2, 3, 77);
    stage.bad.extend([(1, 5), (0, 6)]);
    let found = stage.verify(1, 0, 8).unwrap();
    assert_eq!(found.wrong, [(ReplicaId(0), 1), (ReplicaId(1), 1), (ReplicaId(2), 1)].into());
    assert_eq!((stage.value(2, 3), stage.bad.len()), (right, 0));
    assert!(stage.verify(1, 0, 8).unwrap().wrong.is_empty());
    assert!(stage.verify(0, 0, 8).is_none(), "a secondary leaves it to the primary");
    stage.demote(1);
    stage.change(2, 4, 77);
    assert_eq!(stage.verify(0, 0, 8).unwrap().wrong, [(ReplicaId(2), 1)].into());
    stage.assert_in_sync();
}
