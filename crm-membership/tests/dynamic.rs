//! Tests with real members on loopback that one which stops cleanly gives up its vote where the
//! others need that, and gets it back (ADR-0033).
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]
#![expect(clippy::panic, reason = "tests fail by panicking")]

mod world;

use crm_core::store::{MemberRole, Outcome};
use crm_membership::{Handle, ProposeError};
use crm_quorum::lineage::How;
use world::*;

async fn writes(node: &Handle, value: &str) {
    let outcome = node.propose(attr("n1", value)).await.unwrap();
    assert!(matches!(outcome, Outcome::Done { .. }));
}

async fn stops(member: Handle) {
    member.resign().await;
    member.shutdown().await;
}

async fn misses(node: &Handle, name: &str) {
    let mut peers = node.peers();
    within(LIMIT, "silence", peers.wait_for(|peers| !peers[name].alive)).await.unwrap();
}

/// Returns the leader n1, the follower n2 and the witness n3.
async fn three(world: &World) -> [Handle; 3] {
    let mut nodes = world.cluster(2).await;
    let (two, one) = (nodes.pop().unwrap(), nodes.pop().unwrap());
    let witness = world.join_as(&one, 3, MemberRole::Witness).await;
    let all = [one, two, witness];
    for member in &all {
        voters(member, 3).await;
        all_alive(member, 2).await;
        state(member, "all builds", |state| state.builds.len() == 3).await;
    }
    all
}

/// The witness fails, and then a node stops. Returns the other node and the name of that one.
async fn one_stays(world: &World, leader_stops: bool) -> (Handle, String) {
    let [one, two, witness] = three(world).await;
    drop(witness);
    for node in [&one, &two] {
        misses(node, "n3").await;
    }
    let one_stops = one.leadership().borrow().me_leader == leader_stops;
    let (goes, stays) = if one_stops { (one, two) } else { (two, one) };
    let name = goes.name().to_owned();
    stops(goes).await;
    misses(&stays, &name).await;
    alone(&stays).await;
    writes(&stays, "alone").await;
    (stays, name)
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_witness_a_node_keeps_the_quorum_when_the_other_one_stops() {
    for leader_stops in [false, true] {
        let world = World::new();
        let (stays, gone) = one_stays(&world, leader_stops).await;
        let now = stays.leadership().borrow().voters.clone();
        assert!(stays.state().borrow().gave_up_vote(&gone, &now));
        let back = reboots(&world, &gone).await;
        voters(&back, 3).await;
        state(&stays, "its return", |state| state.members[&gone].stopped.is_none()).await;
        // The witness has its vote again, although it has been away all the time.
        drop(stays);
        let witness = reboots(&world, "n3").await;
        leads(&back).await;
        writes(&back, "with the witness").await;
        for member in [back, witness] {
            member.shutdown().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_others_wait_for_the_node_that_went_on_alone() {
    let world = World::new();
    let (stays, gone) = one_stays(&world, false).await;
    let last = stays.name().to_owned();
    drop(stays);
    let (back, witness) = (reboots(&world, &gone).await, reboots(&world, "n3").await);
    says(&back, &format!("waiting for {last}: this node gave up its vote")).await;
    let refused = back.propose(attr("n1", "too early")).await;
    assert!(matches!(refused, Err(ProposeError::NoLeader { .. })), "{refused:?}");
    let last = reboots(&world, &last).await;
    for member in [&back, &witness] {
        state(member, "what it has missed", |state| has(state, "n1", "alone")).await;
        voters(member, 3).await;
    }
    for member in [back, witness, last] {
        member.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_go_on_if_the_last_voter_is_lost_for_good() {
    let world = World::new();
    let (stays, gone) = one_stays(&world, false).await;
    let last = stays.name().to_owned();
    drop(stays);
    let back = reboots(&world, &gone).await;
    back.force("root", true).unwrap_err();
    back.confirmed_off(&last, u64::MAX, How::Hand { operator: "root".to_owned() }, 1);
    back.force("root", false).unwrap_err();
    back.force("root", true).unwrap();
    alone(&back).await;
    writes(&back, "forced").await;
    back.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_both_nodes_and_then_the_witness_have_stopped_the_first_node_starts_with_it() {
    let world = World::new();
    let [one, two, witness] = three(&world).await;
    for member in [two, one, witness] {
        stops(member).await;
    }
    let (two, witness) = (reboots(&world, "n2").await, reboots(&world, "n3").await);
    leads(&two).await;
    writes(&two, "without n1").await;
    // Now the witness is the one whose stop would cost the quorum.
    misses(&witness, "n1").await;
    stops(witness).await;
    alone(&two).await;
    two.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_nodes_the_last_one_starts_without_the_other() {
    let world = World::new();
    let mut nodes = world.cluster(2).await;
    state(&nodes[0], "all builds", |state| state.builds.len() == 2).await;
    for node in nodes.drain(..) {
        stops(node).await;
    }
    let two = reboots(&world, "n2").await;
    alone(&two).await;
    let one = reboots(&world, "n1").await;
    voters(&one, 2).await;
    writes(&one, "together").await;
    for node in [one, two] {
        node.shutdown().await;
    }
}
