//! Tests of disks that hang and of links that are cut: what the application sees.

use crate::stage::Stage;
use crm_replica::{Disk, Refusal};

#[test]
fn a_secondary_whose_disk_hangs_does_not_hold_up_the_primary() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    stage.slow.insert((1, 3));
    let write = stage.begin_write(0, 3, 1);
    stage.settle();
    assert_eq!(stage.answer(write), None);
    stage.disk_hangs(1);
    let disk = stage.engine(1).view().disk;
    assert_eq!((disk, stage.asked.clone()), (Disk::Diskless, vec![(0, 1 << 1)]));
    stage.allow(0, &[1], 1);
    assert_eq!(stage.answer(write), Some(true));
    stage.write(0, 4, 1);
}

/// The others may have written already: an old value must not be read.
#[test]
fn a_primary_that_is_cut_off_serves_no_reads() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    let value = stage.value(0, 3);
    assert!(stage.engine(0).reads_locally());
    stage.cut_off(0);
    stage.settle();
    assert!(!stage.engine(0).reads_locally());
    assert_eq!(stage.read(0, 3), None, "it waits");
    stage.mend();
    assert!(stage.engine(0).reads_locally());
    assert_eq!(stage.read(0, 3), Some(vec![value]));
}

#[test]
fn a_generation_that_is_not_stored_is_not_passed_on() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.write(0, 3, 1);
    stage.kill(2);
    stage.hangs.insert(1);
    stage.allow(0, &[2], 1);
    stage.kill(0);
    stage.start(2);
    stage.join(1, 2);
    assert_eq!(stage.engine(2).disk(), Disk::Consistent, "it is no target yet");
    stage.hangs.clear();
    stage.resume();
    stage.mend();
    assert_eq!(stage.value(2, 3), stage.value(1, 3));
    assert_eq!(stage.engine(2).view().current, stage.engine(1).view().current);
}

#[test]
fn a_target_whose_source_dies_goes_on_with_the_replica_that_it_was_equal_to() {
    let mut stage = Stage::new(3);
    stage.promote(0, &[]).unwrap();
    stage.cut_off(2);
    stage.allow(0, &[2], 2);
    stage.write(0, 3, 5);
    stage.demote(0);
    stage.join(1, 2);
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
    // The former primary still has its marks, and copies these blocks again.
    stage.begin_join(0, 2);
    stage.until(|stage| stage.engine(2).disk() == Disk::Inconsistent);
    stage.kill(0);
    stage.mend();
    assert_eq!(stage.engine(2).disk(), Disk::UpToDate);
}

#[test]
fn a_promotion_does_not_succeed_while_a_demotion_is_under_way() {
    let mut stage = Stage::new(2);
    stage.promote(0, &[]).unwrap();
    let demotion = stage.begin_demote(0);
    assert_eq!(stage.promote(0, &[]), Err(Refusal::Busy));
    assert_eq!(stage.reply(demotion), Some(Ok(())));
}
