//! Split brains: which side is copied, which may fill an empty replica, and what each has written.

use crate::stage::Stage;
use crm_replica::{CHECKPOINT_MS, Disk, Link, Refusal};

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

#[test]
fn writes_that_a_resync_has_copied_do_not_count_although_its_end_was_not_heard() {
    let mut stage = Stage::new(2);
    stage.cut_off(1);
    stage.promote(0, &[1]).unwrap();
    (9..12).for_each(|block| stage.write(0, block, 1));
    stage.pass(CHECKPOINT_MS);
    stage.begin_join(0, 1);
    stage.until(|stage| stage.engine(1).view().peers[0].link == Link::SyncTarget);
    stage.until(|stage| stage.engine(1).disk() == Disk::UpToDate);
    stage.kill(0);
    stage.cut_off(1);
    stage.start(0);
    let peer = &stage.engine(0).view().peers[0];
    assert!(peer.out_of_sync > 3 && peer.written_alone == 0, "{peer:?}");
}

#[test]
fn a_second_promotion_without_the_peer_is_remembered_until_the_resync() {
    let mut stage = Stage::new(2);
    let is_again = |stage: &Stage| stage.engine(0).view().peers[0].promoted_again;
    stage.cut_off(1);
    stage.promote(0, &[1]).unwrap();
    stage.write(0, 9, 1);
    assert!(!is_again(&stage));
    stage.demote(0);
    stage.promote(0, &[1]).unwrap();
    stage.kill(0);
    stage.start(0);
    assert!(is_again(&stage));
    stage.mend();
    assert!(!is_again(&stage));
}
