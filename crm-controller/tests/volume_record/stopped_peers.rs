//! A replica starts beside a peer whose node is online, but does not run its replica.

use super::{Alpha, booted, managed, order, promote, record, score, seen, set};
use crm_controller::{Event, Peer};
use crm_core::cib::Role;
use crm_core::status::{NodeStatus, ResourceHistory};
use crm_core::store::{Command, State};
use std::sync::Arc;

/// The other nodes are online, and have the resource in this role.
fn beside(nodes: &[&str], role: Role) -> (State, Alpha) {
    let mut state = managed(nodes);
    for node in &nodes[1..] {
        let mut status = Box::new(NodeStatus { session: 1, ..NodeStatus::default() });
        let history = ResourceHistory { role: Some(role), ..ResourceHistory::default() };
        status.resources.insert("drbd".to_owned(), history);
        state.apply(Command::SyncNode { node: (*node).to_owned(), status });
    }
    let mut alpha = Alpha::quick(&state);
    let peer = |node: &&str| ((*node).to_owned(), Peer { alive: true, session: 1 });
    alpha.happens(Event::Peers(nodes[1..].iter().map(peer).collect()));
    (state, alpha)
}

fn score_after_the_wait(alpha: &mut Alpha) -> Option<&str> {
    alpha.now += 5000;
    alpha.happens(Event::Tick);
    score(alpha)
}

#[test]
fn a_stopped_peer_is_awaited_for_a_while_and_then_left_behind() {
    let (_, mut alpha) = beside(&["alpha", "delta"], Role::Stopped);
    alpha.happens(booted(&["delta"]));
    assert_eq!(score(&alpha), None, "it may be about to start");
    assert!(alpha.controller.deadline().is_some_and(|at| at <= alpha.now + 5000));
    assert_eq!(score_after_the_wait(&mut alpha), Some("100"));
    assert_eq!(promote(&mut alpha), [(2, set(&["alpha"]))]);
    assert!(alpha.begun.is_empty(), "the record shrinks first");
}

#[test]
fn a_peer_that_runs_is_awaited() {
    for role in [Role::Unpromoted, Role::Promoted] {
        let (_, mut alpha) = beside(&["alpha", "delta"], role);
        alpha.happens(booted(&["delta"]));
        assert_eq!(score_after_the_wait(&mut alpha), None);
    }
}

#[test]
fn a_peer_that_has_returned_is_awaited_until_the_log_has_its_status() {
    let (_, mut alpha) = beside(&["alpha", "delta"], Role::Stopped);
    alpha.happens(booted(&["delta"]));
    alpha.happens(Event::Peers([("delta".to_owned(), Peer { alive: true, session: 2 })].into()));
    assert_eq!(score_after_the_wait(&mut alpha), None, "it may have gone on alone");
}

#[test]
fn a_stopped_peer_with_newer_data_is_awaited() {
    let (mut state, mut alpha) = beside(&["alpha", "delta"], Role::Stopped);
    state.apply(record(2, set(&["delta"])));
    alpha.happens(Event::State(Arc::new(state)));
    alpha.happens(booted(&["delta"]));
    assert_eq!(score_after_the_wait(&mut alpha), None);
}

#[test]
fn of_three_replicas_only_one_may_be_stopped() {
    for (away, wanted) in [(&["delta"][..], Some("100")), (&["delta", "gamma"], None)] {
        let (_, mut alpha) = beside(&["alpha", "delta", "gamma"], Role::Stopped);
        alpha.happens(booted(away));
        assert_eq!(score_after_the_wait(&mut alpha), wanted);
    }
}

#[test]
fn a_stop_waits_only_for_the_resync_of_a_peer_that_could_go_on() {
    for (role, in_sync, wanted) in [
        (Role::Unpromoted, &["alpha", "delta"][..], "delta"),
        (Role::Unpromoted, &["alpha"], ""),
        (Role::Stopped, &["alpha", "delta"], ""),
    ] {
        let (mut state, mut alpha) = beside(&["alpha", "delta"], role);
        state.apply(record(2, set(in_sync)));
        alpha.happens(Event::State(Arc::new(state)));
        alpha.happens(seen(&[], false));
        order(&mut alpha, "stop", 1);
        assert_eq!(alpha.begun[0].params["CRM_meta_successors"], wanted);
    }
}
