//! The order to promote can come before the data plane has seen the former primary go.

use super::{Alpha, managed, promote, record, seen, set};
use crm_controller::{Event, VolumeSeen};
use crm_core::store::State;
use std::sync::Arc;

/// Alpha follows delta, and is ordered to take over.
fn ordered_early() -> (State, Alpha) {
    let state = managed(&["alpha", "delta"]);
    let mut alpha = Alpha::quick(&state);
    let Event::Volume(report) = seen(&[], false) else { unreachable!() };
    alpha.happens(Event::Volume(VolumeSeen { follows: Some("delta".to_owned()), ..report }));
    assert_eq!((promote(&mut alpha), alpha.begun.len()), (vec![], 0));
    (state, alpha)
}

fn lost_peers(alpha: &Alpha) -> Vec<&str> {
    alpha.begun.iter().map(|spec| spec.params["CRM_meta_lost_peers"].as_str()).collect()
}

#[test]
fn a_primary_that_turns_out_dead_is_left_behind() {
    let (mut state, mut alpha) = ordered_early();
    assert_eq!(alpha.happens(seen(&["delta"], false)).1, [(2, set(&["alpha"]))]);
    assert!(alpha.begun.is_empty(), "the record shrinks first");
    state.apply(record(2, set(&["alpha"])));
    alpha.happens(Event::State(Arc::new(state)));
    assert_eq!(lost_peers(&alpha), ["delta"]);
}

#[test]
fn a_primary_that_was_demoted_stays_in_the_record() {
    let (_, mut alpha) = ordered_early();
    assert_eq!(alpha.happens(seen(&[], false)).1, []);
    assert_eq!(lost_peers(&alpha), [""]);
}

#[test]
fn a_primary_that_stays_is_not_awaited_for_ever() {
    let (state, mut alpha) = ordered_early();
    alpha.now += 3000;
    assert!(alpha.controller.deadline().is_some_and(|at| at <= alpha.now));
    assert_eq!(alpha.happens(Event::State(Arc::new(state))).1, []);
    assert_eq!(lost_peers(&alpha), [""], "the data plane refuses it");
}

#[test]
fn a_replica_in_the_middle_of_a_resync_does_not_leave_its_source_behind() {
    let (_, mut alpha) = ordered_early();
    let Event::Volume(report) = seen(&["delta"], false) else { unreachable!() };
    assert_eq!(alpha.happens(Event::Volume(VolumeSeen { needs_resync: true, ..report })).1, []);
    assert!(alpha.begun.is_empty());
}
