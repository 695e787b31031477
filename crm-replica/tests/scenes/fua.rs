//! Writes that must be durable when they end.

use crate::stage::Stage;

/// Returns replicas whose flushes do not end. Node 0 is primary.
fn without_flushes(replicas: usize, old_builds: bool) -> Stage {
    let mut stage = Stage::new(replicas);
    stage.old_builds = old_builds;
    stage.cut_off(0);
    stage.mend();
    stage.promote(0, &[]).unwrap();
    stage.stuck.extend(0..replicas);
    stage
}

#[test]
fn fua_goes_to_each_disk_and_needs_no_flush() {
    let mut stage = without_flushes(3, false);
    let write = stage.begin_write_with(0, 5, 1, true);
    stage.settle();
    assert_eq!((stage.answer(write), stage.fua_writes), (Some(true), 3));
}

#[test]
fn with_an_earlier_build_a_flush_follows_the_write() {
    let mut stage = without_flushes(2, true);
    let write = stage.begin_write_with(0, 5, 1, true);
    stage.settle();
    assert_eq!((stage.answer(write), stage.fua_writes), (None, 0));
    stage.resume();
    stage.settle();
    assert_eq!(stage.answer(write), Some(true));
}
