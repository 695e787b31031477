//! Tests real nodes whose data directory is restored from an older copy (ADR-0031).
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]
#![expect(clippy::panic, reason = "tests fail by panicking")]

mod world;

use crm_core::store::{MemberRole, Outcome};
use crm_membership::{Handle, Recovery, Refused};
use crm_quorum::lineage::How;
use std::path::{Path, PathBuf};
use std::time::Duration;
use world::*;

/// Time for several elections. What must not happen is watched for this long.
const ELECTIONS: Duration = Duration::from_secs(3);

/// Writes twice. A node applies an entry before it is durable there, but it gets the second one
/// only after it has acknowledged the first.
async fn writes(node: &Handle, value: &str) {
    for value in ["first", value] {
        let outcome = node.propose(attr("n1", value)).await.unwrap();
        assert!(matches!(outcome, Outcome::Done { .. }));
    }
}

async fn gets(node: &Handle, value: &str) {
    state(node, value, |s| has(s, "n1", value)).await;
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for file in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

fn shelf(world: &World, name: &str) -> PathBuf {
    world.dirs(name).data.with_extension("snapshot")
}

/// Copies the data directory of a node, which is stopped for that.
async fn snapshot(world: &World, node: Handle) -> Handle {
    let name = node.name().to_owned();
    node.shutdown().await;
    copy(&world.dirs(&name).data, &shelf(world, &name));
    let node = starts(world, &name).await;
    quorate(&node, true, LIMIT).await;
    node
}

/// Boots a node from the copy of its data directory.
async fn restored(world: &World, name: &str) -> Handle {
    let data = world.dirs(name).data;
    std::fs::rename(&data, data.with_extension("lost")).unwrap();
    copy(&shelf(world, name), &data);
    reboots(world, name).await
}

/// Starts `n1`, which leads, `n2`, and the witness `n3`.
async fn with_witness(world: &World) -> [Handle; 3] {
    let [one, two] = world.cluster(2).await.try_into().unwrap();
    let witness = world.join_as(&one, 3, MemberRole::Witness).await;
    for node in [&one, &two, &witness] {
        voters(node, 3).await;
    }
    [one, two, witness]
}

fn has_caught_up(node: &Handle, name: &str) -> bool {
    matches!(node.reversions().get(name), Some(Recovery::CaughtUp(_)))
}

/// Checks that a restored node gets a quorum, and only after it has what it had forgotten.
async fn rejoins(node: &Handle, value: &str) {
    quorate(node, true, LIMIT).await;
    assert!(has_caught_up(node, node.name()), "{:?}", node.reversions());
    gets(node, value).await;
    writes(node, "goes on").await;
}

/// Waits until both peers have this node's entries. The calls show them how far its log is.
async fn spread(node: &Handle) {
    all_alive(node, 2).await;
    node.spread().await;
}

async fn never_quorate(node: &Handle) {
    let mut seen = node.leadership();
    let quorate = tokio::time::timeout(ELECTIONS, seen.wait_for(|l| l.quorate)).await;
    assert!(quorate.is_err(), "{} has a quorum", node.name());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_catches_up_under_the_same_leader() {
    let world = World::new();
    let [one, two, _witness] = with_witness(&world).await;
    let two = snapshot(&world, two).await;
    writes(&two, "forgotten").await;
    drop(two);
    let two = restored(&world, "n2").await;
    rejoins(&two, "forgotten").await;
    assert!(has_caught_up(&one, "n2") && one.reversions().len() == 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_former_leader_of_two_catches_up_also_if_its_peer_has_rebooted() {
    let world = World::new();
    let [one, two] = world.cluster(2).await.try_into().unwrap();
    let one = snapshot(&world, one).await;
    two.step_down().await;
    leads(&one).await;
    writes(&one, "forgotten").await;
    drop((one, two));
    let (one, _two) = (restored(&world, "n1").await, reboots(&world, "n2").await);
    rejoins(&one, "forgotten").await;
}

/// In its snapshot, the node needs no other vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_the_only_voter_does_not_elect_itself() {
    let world = World::new();
    let [one, two] = world.cluster(2).await.try_into().unwrap();
    dies(two, &one).await;
    one.force("root", true).unwrap();
    alone(&one).await;
    let one = snapshot(&world, one).await;
    let two = reboots(&world, "n2").await;
    leadership(&two, LIMIT, |l| l.stale).await;
    two.stopped();
    voters(&one, 2).await;
    leadership(&two, LIMIT, |l| l.quorate && !l.stale).await;
    writes(&two, "forgotten").await;
    drop(one);
    rejoins(&restored(&world, "n1").await, "forgotten").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_power_cut_of_both_nodes_the_log_of_the_witness_counts() {
    let world = World::new();
    let [one, two, _witness] = with_witness(&world).await;
    let two = snapshot(&world, two).await;
    writes(&two, "forgotten").await;
    spread(&two).await;
    drop((one, two));
    rejoins(&restored(&world, "n2").await, "forgotten").await;
    gets(&reboots(&world, "n1").await, "goes on").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_witness_catches_up_and_votes_again() {
    let world = World::new();
    let [one, two, witness] = with_witness(&world).await;
    let witness = snapshot(&world, witness).await;
    // The leader does not wait for the witness, which may get both entries of a round at once.
    for round in ["acknowledged", "forgotten"] {
        writes(&one, round).await;
        gets(&witness, round).await;
    }
    drop(witness);
    let witness = restored(&world, "n3").await;
    quorate(&witness, true, LIMIT).await;
    assert!(has_caught_up(&witness, "n3"), "{:?}", witness.reversions());
    gets(&witness, "forgotten").await;
    drop(one);
    leads(&two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_clock_went_back_too_catches_up_after_its_daemon_has_ended_once() {
    let world = World::new();
    let [_one, two, _witness] = with_witness(&world).await;
    two.shutdown().await;
    let data = world.dirs("n2").data;
    copy(&data, &shelf(&world, "n2"));
    let tomorrow = crm_host::wall_ms() + 86_400_000;
    std::fs::write(data.join("incarnation"), tomorrow.to_string()).unwrap();
    let two = starts(&world, "n2").await;
    writes(&two, "forgotten").await;
    drop(two);
    let two = restored(&world, "n2").await;
    within(LIMIT, "the end", two.failure().wait_for(Option::is_some)).await.unwrap();
    two.shutdown().await;
    rejoins(&starts(&world, "n2").await, "forgotten").await;
}

/// The witness was off while the nodes committed, and so is no proof of what they have.
#[tokio::test(flavor = "multi_thread")]
async fn a_forgetful_vote_does_not_elect_a_member_that_was_off() {
    let world = World::new();
    let [one, two, witness] = with_witness(&world).await;
    let two = snapshot(&world, two).await;
    writes(&two, "seen by all").await;
    spread(&two).await;
    witness.shutdown().await;
    writes(&two, "without the witness").await;
    drop((one, two));
    let (two, witness) = (restored(&world, "n2").await, reboots(&world, "n3").await);
    tokio::join!(never_quorate(&two), never_quorate(&witness));
    let _one = reboots(&world, "n1").await;
    gets(&two, "without the witness").await;
    gets(&witness, "without the witness").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_give_up_what_only_dead_members_have() {
    let world = World::new();
    let [one, two, witness] = with_witness(&world).await;
    let two = snapshot(&world, two).await;
    writes(&two, "forgotten").await;
    spread(&two).await;
    witness.shutdown().await;
    drop((one, two));
    let (witness, two) = (reboots(&world, "n3").await, restored(&world, "n2").await);
    says(&two, "the log of this node went back").await;
    let mut peers = two.peers();
    within(LIMIT, "heartbeats", peers.wait_for(|p| p.get("n3").is_some_and(|w| w.alive)))
        .await
        .unwrap();
    dies(witness, &two).await;
    for dead in ["n1", "n3"] {
        two.confirmed_off(
            dead,
            two.incarnation_of(dead),
            How::Hand { operator: "test".to_owned() },
            1,
        );
    }
    assert_eq!(two.force("root", false), Err(Refused::MayMiss));
    two.force("root", true).unwrap();
    alone(&two).await;
    writes(&two, "goes on").await;
}
