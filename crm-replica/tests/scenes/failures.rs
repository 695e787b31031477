//! Tests of disks and links that fail at a bad moment. The simulation found each of these cases.

use crate::stage::{EXTENT_BLOCKS, Stage};
use crm_replica::{Disk, Link};

// ---- the only good copy

#[test]
fn a_write_that_fails_on_the_only_good_copy_is_copied_to_the_peer_that_got_it() {
    for left in [3, 0] {
        let mut stage = Stage::new(2);
        stage.promote(0, &[]).unwrap();
        stage.cut(0, 1);
        stage.settle();
        stage.allow(0, &[1], 1);
        stage.write(0, 1, 3);
        stage.begin_join(0, 1);
        let peer = |s: &Stage| s.engine(0).view().peers[0].clone();
        stage.until(|s| peer(s).link == Link::SyncSource && peer(s).out_of_sync == left);
        stage.broken.insert(0);
        let failed = stage.begin_write(0, 9, 1);
        assert_eq!(stage.answer(failed), Some(false));
        stage.broken.clear();
        stage.settle();
        stage.assert_in_sync();
    }
}

#[test]
fn the_only_good_copy_is_never_given_up() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    let value = stage.value(0, 3);
    stage.disk_hangs(0);
    stage.write(0, 4, 1);
    // The service stops although the flush of the disk fails.
    stage.broken.insert(0);
    stage.demote(0);
    assert!(!stage.engine(0).is_empty());
    stage.down(0);
    stage.broken.clear();
    stage.start(0);
    stage.promote(0, &[1]).unwrap();
    assert_eq!(stage.value(0, 3), value);
    stage.start(1);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn one_unreadable_block_keeps_back_only_itself() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.settle();
    stage.allow(0, &[1], 1);
    stage.write(0, 0, 20);
    stage.bad.extend([(0, 7), (0, 9)]);
    stage.mend();
    assert_eq!((stage.engine(0).view().peers[0].out_of_sync, stage.engine(0).unreadable()), (2, 2));
    // One is written, the other one can be read again after a while.
    stage.write(0, 7, 1);
    stage.bad.clear();
    stage.pass(11_000);
    stage.assert_in_sync();
}

#[test]
fn a_block_that_the_source_of_a_sync_cannot_read_comes_from_a_third_replica() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.cut_off(2);
    stage.settle();
    stage.allow(0, &[2], 1);
    stage.write(0, 0, 20);
    stage.bad.insert((0, 7));
    stage.mend();
    stage.assert_in_sync();
    assert!(stage.bad.is_empty(), "it was written again");
}

// ---- writes of a lost primary

#[test]
fn a_write_of_a_dead_primary_never_lands_on_the_next_one() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.slow.insert((1, 3));
    stage.begin_write(0, 3, 1);
    stage.begin_write(0, 3, 1);
    stage.settle();
    stage.kill(0);
    let promotion = stage.begin_promote(1, &[0]);
    assert_eq!(stage.reply(promotion), None, "a write of the dead one is on its way to the disk");
    stage.release(1, 3);
    assert_eq!(stage.reply(promotion), Some(Ok(())));
    let served = stage.value(1, 3);
    stage.write(1, 4, 1);
    stage.settle();
    assert_eq!(stage.value(1, 3), served);
}

/// A write of the dead primary has not reached the third replica. The next primary has marked that,
/// and reports later that the extent is equal on the two that are connected.
#[test]
fn a_new_primary_tells_what_the_absent_replica_lacks() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.begin_write(0, 3, 1);
    stage.deliver(0, 1);
    stage.kill(0);
    stage.kill(2);
    stage.start(0);
    stage.mend();
    stage.promote(0, &[2]).unwrap();
    stage.demote(0);
    stage.kill(0);
    stage.start(2);
    stage.mend();
    stage.promote(1, &[0]).unwrap();
    assert_eq!(stage.value(1, 3), stage.value(2, 3));
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

/// The record names only the primary. It has just resynced a peer, but the confirmation does not
/// arrive. Then the peer is gone, and the primary continues without it.
#[test]
fn a_peer_that_may_be_whole_does_not_stay_in_the_generation_of_the_primary() {
    let mut stage = Stage::new(3);
    stage.promote(2, &[]).unwrap();
    stage.write(2, 3, 1);
    stage.kill(2);
    let promotion = stage.begin_promote(0, &[1, 2]);
    stage.until(|s| s.reply(promotion).is_some());
    stage.until(|s| s.engine(1).view().disk == Disk::Inconsistent);
    stage.until(|s| s.engine(1).view().disk == Disk::UpToDate);
    stage.cut(0, 1);
    stage.blank(2);
    stage.start(2);
    stage.join(0, 2);
    stage.write(0, 3, 1);
    let value = stage.value(0, 3);
    stage.kill(0);
    stage.start(0);
    stage.mend();
    assert_eq!(stage.value(0, 3), value);
}

/// While the primary is cut off, one peer resyncs the other one, which was left behind. The primary
/// cannot know that when the first peer is back.
#[test]
fn a_peer_filled_behind_the_back_of_the_primary_does_not_stay_in_its_generation() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.cut_off(1);
    stage.settle();
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    stage.cut(0, 2);
    stage.settle();
    stage.join(1, 2);
    assert_eq!(stage.engine(1).view().disk, Disk::UpToDate);
    stage.cut(1, 2);
    stage.join(0, 2);
    stage.write(0, 3, 1);
    let value = stage.value(0, 3);
    stage.kill(0);
    stage.kill(2);
    stage.start(0);
    stage.start(2);
    stage.mend();
    assert_eq!(stage.value(1, 3), value);
}

/// A replica connects to the primary and another secondary at the same time, and may differ from
/// the secondary. That one must not resync it while it follows the primary.
#[test]
fn one_that_is_being_filled_follows_no_primary_beside_that() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    // One of two secondaries has flushed when both are lost.
    stage.stuck.insert(1);
    stage.begin_flush(0);
    stage.settle();
    stage.cut_off(1);
    stage.settle();
    stage.cut(0, 2);
    stage.begin_join(0, 2);
    stage.begin_join(1, 2);
    stage.settle();
    stage.join(0, 2);
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    let value = stage.value(0, 3);
    (0..3).for_each(|at| stage.kill(at));
    stage.start(1);
    stage.start(2);
    stage.join(1, 2);
    assert_eq!(stage.value(2, 3), value);
}

/// A secondary is resyncing another one when the primary is back. The target sends the primary a
/// list of the blocks in which the two may differ. Blocks that arrive after that are not in it.
#[test]
fn one_that_is_being_filled_tells_the_primary_all_that_it_got() {
    let mut stage = Stage::new(3);
    stage.promote(2, &[]).unwrap();
    stage.write(2, 3, 1);
    stage.flush(2);
    stage.cut_off(2);
    stage.settle();
    stage.change(0, 3, 77); // older data, say
    stage.kill(1);
    stage.start(1);
    stage.copied = 0;
    stage.begin_join(0, 1);
    stage.until(|s| s.copied > 0);
    stage.begin_join(1, 2);
    stage.deliver(2, 1);
    stage.deliver(0, 1);
    stage.join(1, 2);
    assert_eq!(stage.value(1, 3), stage.value(2, 3));
}

/// Two secondaries connect. Before their handshake ends, one of them gets the generation that
/// leaves the other one behind.
#[test]
fn a_generation_that_comes_while_two_meet_is_not_overlooked() {
    let mut stage = Stage::new(3);
    stage.cut_off(2);
    stage.begin_promote(0, &[2]);
    stage.until_generation(0);
    stage.begin_join(1, 2);
    stage.deliver(1, 2);
    stage.deliver(2, 1);
    stage.deliver(1, 2);
    stage.deliver(0, 1);
    stage.settle();
    stage.kill(0);
    stage.join(1, 2);
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 3, 1);
    stage.kill(1);
    stage.start(0);
    stage.mend();
    let why = stage.engine(0).view().peers[1].why.clone();
    assert_eq!(why, None);
}

/// A secondary is resyncing a replica when another one becomes primary and leaves that replica
/// behind.
#[test]
fn a_secondary_hands_on_no_generation_of_its_primary() {
    let mut stage = Stage::new(3);
    stage.promote(1, &[]).unwrap();
    stage.write(1, 3, 1);
    stage.kill(2);
    stage.demote(1);
    stage.start(2);
    stage.copied = 0;
    stage.begin_join(1, 2);
    stage.until(|s| s.copied > 0);
    stage.promote(0, &[2]).unwrap();
    let generation = |at| stage.engine(at).view().current;
    assert_ne!(generation(2), generation(0));
}

/// The primary reports an extent as equal everywhere. Before the secondary has processed that, it
/// becomes primary itself, and a replica comes back that needs everything.
#[test]
fn an_old_word_of_equal_extents_does_not_shorten_a_sync() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 4 * EXTENT_BLOCKS, 1);
    stage.begin_demote(0);
    stage.until(|s| !s.engine(0).is_primary());
    stage.stuck.insert(1);
    stage.settle();
    stage.kill(0);
    stage.promote(1, &[0]).unwrap();
    stage.blank(0);
    stage.start(0);
    stage.begin_join(0, 1);
    stage.until(|s| s.engine(1).view().peers[0].link == Link::SyncSource);
    stage.resume();
    stage.mend();
    stage.assert_in_sync();
}

/// One secondary is stopped while another one misses a write. The first one may have to resync it
/// later.
#[test]
fn a_secondary_that_comes_back_learns_what_the_others_lack() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    let write = stage.begin_write(0, 3, 1);
    stage.deliver(0, 1);
    stage.deliver(1, 0);
    stage.begin_down(1);
    stage.deliver(1, 0);
    stage.cut(0, 2);
    stage.kill(1);
    stage.start(1);
    stage.join(0, 1);
    stage.allow(0, &[2], 1);
    assert_eq!(stage.answer(write), Some(true));
    stage.demote(0);
    stage.kill(0);
    stage.join(1, 2);
    stage.promote(1, &[0]).unwrap();
    stage.start(0);
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_write_that_begins_while_a_peer_is_met_reaches_the_peer() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    // The write waits for the activity log while the link breaks and is mended.
    stage.hangs.insert(0);
    stage.begin_write(0, 3, 1);
    stage.cut(0, 1);
    stage.begin_join(0, 1);
    stage.deliver(0, 1);
    stage.deliver(1, 0);
    stage.resume();
    stage.settle();
    stage.assert_in_sync();
}

/// The process of the secondary dies. Then the secondary resyncs the replica of the dead primary
/// and loses power, and with it writes that were never flushed.
#[test]
fn a_source_that_loses_power_remembers_what_was_not_flushed_in_its_last_life() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.kill(0);
    stage.start(0);
    stage.begin_join(0, 1);
    stage.until(|s| s.engine(0).view().disk == Disk::Inconsistent);
    stage.kill(1);
    stage.start(1);
    stage.stuck.insert(1);
    stage.mend();
    assert_eq!(stage.engine(0).view().peers[0].link, Link::SyncTarget);
    stage.kill(1);
    stage.change(1, 3, 0);
    stage.start(1);
    stage.stuck.clear();
    stage.mend();
    stage.assert_in_sync();
}

// ---- the record

/// The permission to continue without a peer comes late: the peer is connected again, and the
/// record is about to name it.
#[test]
fn a_peer_that_is_back_is_not_left_behind_by_an_old_permission() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.allow(0, &[1], 1);
    assert_eq!(stage.engine(0).view().peers[0].link, Link::Connected);
    stage.cut(0, 1);
    stage.settle();
    let write = stage.begin_write(0, 4, 1);
    assert_eq!(stage.answer(write), None, "the record names the other one");
}

#[test]
fn an_excluded_primary_does_not_touch_the_replica_that_the_record_names() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.begin_write(0, 4, 1);
    stage.cut(0, 1);
    stage.settle();
    stage.exclude(0);
    stage.mend();
    let view = stage.engine(1).view();
    assert_eq!((view.disk, view.peers[0].link), (Disk::UpToDate, Link::Connecting));
    // Its process dies: the next one does not serve.
    stage.replace(0);
    assert!(!stage.engine(0).is_primary());
    stage.mend();
    stage.assert_in_sync();
}

/// A primary has resynced a peer, and its process dies before the record can name that peer. The
/// next process continues without the peer, which has the same generation.
#[test]
fn a_primary_that_starts_again_shares_no_generation_with_a_peer_that_is_left_behind() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.settle();
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    stage.begin_join(0, 1);
    stage.until(|s| s.engine(1).disk() == Disk::UpToDate);
    stage.hangs.insert(0);
    stage.announced.clear();
    stage.settle();
    stage.store(2);
    assert!(stage.announced.is_empty(), "it is not stored yet that the record may name the peer");
    stage.hangs.clear();
    stage.replace(0);
    stage.write(0, 3, 1);
    let value = stage.value(0, 3);
    stage.kill(0);
    stage.start(0);
    stage.mend();
    assert_eq!(stage.value(0, 3), value);
    stage.assert_in_sync();
}

/// The old primary connects to a replica with a new disk, and starts a generation for it.
#[test]
fn an_excluded_primary_leaves_no_generation_behind() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.cut_off(0);
    stage.settle();
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 3, 1);
    stage.cut_off(2);
    stage.kill(2);
    stage.blank(2);
    stage.start(2);
    stage.hangs.insert(0);
    stage.allow(0, &[1], 1);
    stage.join(0, 2);
    stage.exclude(0);
    stage.resume();
    stage.settle();
    stage.demote(0);
    stage.allow(1, &[0], 2);
    stage.mend();
    stage.assert_in_sync();
}

/// A primary that is alone waits for one of two peers. It learns that this peer was replaced, and
/// only then that the others have continued.
#[test]
fn a_primary_without_a_majority_begins_no_generation() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.cut_off(0);
    stage.settle();
    stage.allow(0, &[1], 1);
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 3, 1);
    stage.kill(2);
    stage.blank(2);
    (0..2).for_each(|at| stage.renew(at, 2));
    stage.exclude(0);
    stage.demote(0);
    stage.start(2);
    stage.mend();
    stage.assert_in_sync();
}

/// A secondary was left behind while another one, to which it is connected, continued with the
/// primary. Then that other one becomes primary. Nothing was written in the meantime.
#[test]
fn a_new_primary_takes_one_back_that_an_earlier_one_left_behind() {
    let mut stage = Stage::new(3);
    stage.cut(0, 2);
    stage.promote(2, &[0]).unwrap();
    stage.join(0, 1);
    stage.kill(2);
    stage.promote(1, &[2]).unwrap();
    stage.start(2);
    stage.mend();
    stage.assert_in_sync();
    let generation = |at| stage.engine(at).view().current;
    assert_eq!([generation(0), generation(2)], [generation(1); 2]);
}

#[test]
fn a_replica_that_has_just_filled_another_one_can_be_promoted() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.cut_off(1);
    stage.settle();
    stage.allow(0, &[1], 1);
    stage.write(0, 1, 3);
    stage.flush(0);
    (0..3).for_each(|at| stage.kill(at));
    stage.start(0);
    stage.start(1);
    stage.mend();
    assert_eq!(stage.engine(0).view().disk, Disk::Consistent);
    stage.promote(0, &[2]).unwrap();
}

/// Only one replica can tell whether the last generation took effect, and it has lost its disk. The
/// other two then have the same data.
#[test]
fn two_that_waited_for_the_word_of_a_third_compare_their_data_again() {
    let mut stage = Stage::new(3);
    stage.kill(2);
    stage.begin_promote(0, &[2]);
    stage.until_generation(0);
    stage.kill(0);
    stage.kill(1);
    stage.start(0);
    stage.start(2);
    stage.join(0, 2);
    stage.blank(1);
    stage.start(1);
    stage.mend();
    stage.promote(0, &[1]).unwrap();
    stage.mend();
    stage.assert_in_sync();
}

/// A new primary dies before its peer confirms that it has stored the generation. It then connects
/// first to a replica that has been away for longer.
#[test]
fn one_that_was_left_behind_earlier_cannot_undo_a_generation() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.kill(2);
    stage.allow(0, &[2], 1);
    stage.write(0, 3, 1);
    stage.demote(0);
    stage.begin_promote(0, &[2]);
    stage.until_generation(1);
    stage.kill(0);
    stage.kill(1);
    stage.start(0);
    stage.start(2);
    stage.join(0, 2);
    stage.start(1);
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.mend();
    stage.assert_in_sync();
}

#[test]
fn a_new_disk_is_filled_and_announced_without_a_primary() {
    let mut stage = Stage::new(2);
    stage.recorded = true;
    for at in 0..2 {
        stage.kill(at);
        stage.start(at);
    }
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.demote(0);
    stage.kill(1);
    stage.blank(1);
    stage.start(1);
    stage.mend();
    stage.announced.clear();
    stage.leave_behind();
    stage.assert_in_sync();
    assert!(stage.announced.contains(&(0, 1 << 1)), "{:?}", stage.announced);
}

/// A replica is being resynced when another one connects to it. The two have the same data
/// afterwards, and the third one is replaced by an empty one.
#[test]
fn one_that_was_torn_when_it_was_met_counts_when_it_is_whole() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    (0..3).for_each(|at| stage.kill(at));
    (0..3).for_each(|at| stage.start(at));
    stage.begin_join(0, 1);
    stage.until(|s| (0..2).any(|at| s.engine(at).view().disk == Disk::Inconsistent));
    let torn = (0..2).find(|at| stage.engine(*at).view().disk == Disk::Inconsistent).unwrap();
    let source = 1 - torn;
    stage.stuck.insert(torn);
    stage.settle();
    stage.join(torn, 2);
    stage.resume();
    stage.settle();
    stage.kill(source);
    stage.blank(source);
    stage.start(source);
    stage.mend();
    assert_eq!(stage.engine(2).view().disk, Disk::Consistent);
    stage.promote(2, &[torn, source]).unwrap();
}

/// The primary's process dies with a write in flight. The peer has everything that was
/// acknowledged, so it can take over at any time while the differences are resolved.
#[test]
fn a_peer_stays_up_to_date_when_the_process_of_the_primary_dies() {
    for machine_dies in [false, true] {
        let mut stage = Stage::new(2);
        stage.promote(0, &[]).unwrap();
        stage.write(0, 3, 2);
        let value = stage.value(0, 3);
        stage.begin_write(0, 5, 1);
        stage.replace(0);
        assert_ne!(stage.value(0, 5), stage.value(1, 5));
        stage.begin_join(0, 1);
        let source = |s: &Stage| s.engine(0).view().peers[0].link == Link::SyncSource;
        stage.until(source);
        assert_eq!(stage.engine(1).disk(), Disk::UpToDate);
        assert_eq!(stage.engine(0).view().peers[0].disk, Some(Disk::UpToDate));
        if machine_dies {
            stage.kill(0);
            stage.promote(1, &[0]).unwrap();
            assert_eq!(stage.value(1, 3), value);
            stage.start(0);
            stage.allow(1, &[0], 1);
        }
        stage.mend();
        stage.assert_in_sync();
    }
}

#[test]
fn a_demotion_while_writes_are_sent_again_leaves_every_replica_up_to_date() {
    for (count, next) in [(2, 0), (2, 1), (3, 0), (3, 2)] {
        let mut stage = Stage::new(count);
        stage.promote(0, &[]).unwrap();
        stage.write(0, 0, 640);
        stage.begin_write(0, 600, 1);
        stage.replace(0);
        stage.limit(0, 128);
        (1..count).for_each(|peer| stage.join(0, peer));
        stage.pass(1000);
        assert_eq!(stage.engine(0).view().peers[0].link, Link::SyncSource);
        assert_ne!(stage.value(0, 600), stage.value(1, 600));
        stage.demote(0);
        stage.pass(1000);
        for replica in 0..count {
            let view = stage.engine(replica).view();
            assert_eq!(view.disk, Disk::UpToDate);
            assert!(view.peers.iter().all(|peer| peer.link == Link::Connected));
        }
        stage.limit(0, 1 << 20);
        stage.promote(next, &[]).unwrap();
        stage.pass(4000);
        stage.assert_in_sync();
    }
}

#[test]
fn a_short_resync_does_not_wait_for_a_long_one_under_a_limit() {
    for (long, short) in [(1, 2), (2, 1)] {
        let mut stage = Stage::new(3);
        stage.promote(0, &[]).unwrap();
        stage.kill(long);
        stage.allow(0, &[long], 1);
        stage.write(0, 0, 1024);
        // After a demotion, the other peer need not compare these blocks again.
        stage.demote(0);
        stage.promote(0, &[long]).unwrap();
        stage.limit(0, 64);
        stage.start(long);
        stage.join(0, long);
        stage.cut(0, short);
        stage.allow(0, &[short], 2);
        stage.write(0, 2000, 2);
        stage.join(0, short);
        stage.pass(4000);
        assert_eq!(stage.engine(long).disk(), Disk::Inconsistent);
        assert_eq!(stage.engine(short).disk(), Disk::UpToDate);
    }
}

#[test]
fn a_resync_keeps_to_its_limit_and_ends() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.write(0, 0, 640);
    stage.limit(0, 128);
    stage.start(1);
    stage.join(0, 1);
    let lacks = |s: &Stage| s.engine(0).view().peers[0].out_of_sync;
    let before = lacks(&stage);
    stage.pass(2000);
    assert!((192..=256).contains(&(before - lacks(&stage))), "{before} {}", lacks(&stage));
    stage.pass(4000);
    stage.assert_in_sync();
}

#[test]
fn after_a_boot_the_only_recorded_replica_fills_a_new_disk_without_a_primary() {
    let mut stage = Stage::new(2);
    stage.recorded = true;
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.demote(0);
    stage.kill(0);
    stage.kill(1);
    stage.blank(1);
    stage.left_behind = true; // the log has noted the new disk
    stage.start(0);
    stage.start(1);
    stage.mend();
    assert_eq!(stage.engine(0).disk(), Disk::Consistent);
    stage.begin_data(0);
    stage.mend();
    stage.assert_in_sync();
}

/// A replica that is being resynced dies. The record does not name it, so the primary continues
/// without asking for permission.
#[test]
fn writes_do_not_wait_for_a_dead_replica_that_was_being_filled() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.kill(1);
    stage.allow(0, &[1], 1);
    stage.write(0, 0, 900);
    stage.demote(0);
    stage.blank(1);
    stage.start(1);
    stage.begin_join(0, 1);
    let source = |s: &Stage| s.engine(0).view().peers[0].link == Link::SyncSource;
    stage.until(source);
    stage.begin_promote(0, &[1]);
    stage.until(|s| s.engine(0).is_primary() && s.engine(0).view().suspended.is_none());
    assert!(source(&stage));
    let write = stage.begin_write(0, 2000, 1);
    stage.kill(1);
    assert_eq!(stage.answer(write), Some(true));
}

/// Two of three replicas are left behind. A write that waited for one of them is acknowledged only
/// in the generation without it, because the other two replicas have the generation before.
#[test]
fn a_write_waits_for_the_generation_that_leaves_a_peer_behind() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.kill(2);
    stage.allow(0, &[2], 1);
    let write = stage.begin_write(0, 5, 1);
    stage.kill(1);
    stage.allow(0, &[1], 2);
    stage.start(1);
    stage.start(2);
    stage.begin_join(0, 1);
    stage.begin_join(0, 2);
    stage.mute.insert(0);
    while stage.engine(0).disk() != Disk::Diskless {
        stage.deliver(0, 2);
        stage.deliver(2, 0);
    }
    assert_eq!(stage.answer(write), Some(false));
}

/// The record does not name a replica yet that is consistent in the generation of the primary. The
/// primary loses it, and starts another generation before it acknowledges what that replica lacks.
#[test]
fn no_write_goes_on_in_the_generation_of_a_whole_replica_that_is_lost() {
    // The record left the peer behind just before the two met again, and this one was promoted.
    let mut stage = Stage::new(2);
    stage.hangs.insert(0);
    stage.begin_promote(0, &[1]);
    stage.until(|s| s.engine(0).is_primary());
    stage.cut(0, 1);
    stage.resume();
    stage.write(0, 3, 1);
    assert_ne!(stage.engine(0).view().current, stage.engine(1).view().current);

    // The process of the primary died, and a peer gets the last writes again.
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.begin_write(0, 5, 1);
    stage.replace(0);
    stage.allow(0, &[1, 2], 1);
    stage.begin_join(0, 1);
    stage.until(|s| s.engine(0).view().suspended.is_none());
    assert_eq!(stage.engine(0).view().peers[0].link, Link::SyncSource);
    stage.cut(0, 1);
    stage.join(0, 2);
    stage.write(0, 3, 1);
    assert_ne!(stage.engine(0).view().current, stage.engine(1).view().current);
}

/// The peer that a write waits for comes back. In the meantime it has resynced another replica,
/// which lacks the write. The write is acknowledged only in a generation that this other replica
/// does not have.
#[test]
fn a_write_waits_until_a_replica_that_was_filled_without_it_is_left_behind() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.kill(2);
    stage.allow(0, &[2], 1);
    stage.write(0, 3, 1);
    let write = stage.begin_write(0, 5, 1);
    stage.cut_off(0);
    stage.start(2);
    stage.join(1, 2);
    assert_eq!(stage.engine(1).view().current, stage.engine(2).view().current);
    stage.mute.insert(0);
    stage.join(0, 1);
    assert_eq!(stage.answer(write), Some(false));
}

/// A new primary has asked a consistent replica to take a resync, and loses it before the resync
/// starts.
#[test]
fn a_replica_that_is_lost_before_its_resync_begins_counts_as_whole() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.kill(0);
    stage.begin_promote(1, &[0, 2]);
    let serves = |s: &Stage| s.engine(1).is_primary() && s.engine(1).view().suspended.is_none();
    stage.until(serves);
    let write = stage.begin_write(1, 7, 1);
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
    stage.cut(1, 2);
    assert_eq!(stage.answer(write), None);
}

/// A primary is cut off. Its peer continues without it and then loses its disk. The empty peer is
/// no reason to serve the old data: first the record has to leave the peer behind.
#[test]
fn an_empty_peer_does_not_end_the_wait_of_a_primary_that_was_cut_off() {
    let mut stage = Stage::new(2);
    stage.recorded = true;
    (0..2).for_each(|at| stage.replace(at));
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.promote(1, &[0]).unwrap();
    stage.write(1, 3, 1);
    stage.kill(1);
    stage.blank(1);
    stage.left_behind = true;
    stage.start(1);
    stage.mend();
    assert!(stage.engine(0).view().suspended.is_some());
    assert_eq!(stage.read(0, 3), None);
    stage.allow(0, &[1], 1);
    stage.mend();
    stage.assert_in_sync();
}

/// One secondary is resyncing another when the third becomes primary. The target may end in the
/// generation of its source without what the new primary writes, so the primary starts another
/// generation.
#[test]
fn a_promotion_while_a_replica_is_filled_begins_a_generation() {
    let mut stage = Stage::new(3);
    stage.promote(2, &[]).unwrap();
    stage.cut_off(0);
    stage.allow(2, &[0], 1);
    stage.write(2, 3, 1);
    stage.demote(2);
    stage.slow.insert((0, 3));
    stage.join(2, 0);
    stage.join(1, 0);
    assert!(stage.engine(2).syncs(crm_replica::ReplicaId(0)));
    let before = stage.engine(1).view().current;
    stage.promote(1, &[0]).unwrap();
    assert_ne!(stage.engine(1).view().current, before);
    stage.release(0, 3);
    stage.mend();
    stage.assert_in_sync();
}

/// A write waits for the activity log. In the meantime, a peer is lost that is consistent and that
/// the record does not name. After a crash, the two would have the same generation and different
/// data.
#[test]
fn a_write_that_waited_for_the_log_is_not_answered_in_the_old_generation() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.cut(0, 1);
    stage.settle();
    stage.allow(0, &[1], 1);
    stage.write(0, 3, 1);
    stage.begin_join(0, 1);
    stage.until(|s| s.engine(1).disk() == Disk::Inconsistent);
    stage.until(|s| s.engine(1).disk() == Disk::UpToDate);
    stage.hangs.insert(0);
    let write = stage.begin_write(0, 2048, 1);
    stage.cut(0, 1);
    stage.store(1);
    assert_eq!(stage.answer(write), None);
    stage.resume();
    assert_eq!(stage.answer(write), Some(true));
    stage.mend();
    stage.assert_in_sync();
}
