//! Tests two real nodes and a witness: after the loss of any one of them, the other two continue,
//! and a node leads.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]
#![expect(clippy::panic, reason = "tests fail by panicking")]

mod world;

use crm_core::store::{Command, Edit, Member, MemberRole, Outcome};
use crm_membership::Handle;
use crm_proto::peer::{Order, PlanId, Work};
use std::time::Duration;
use world::*;

const LIMIT: Duration = Duration::from_secs(20);

async fn writes(node: &Handle, value: &str) {
    let outcome = node.propose(attr("n1", value)).await.unwrap();
    assert!(matches!(outcome, Outcome::Done { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn whichever_is_lost_the_other_two_go_on_and_a_node_leads() {
    let world = World::new();
    let mut nodes = world.cluster(2).await;
    let (two, one) = (nodes.pop().unwrap(), nodes.pop().unwrap());
    let witness = world.join_as(&one, 3, MemberRole::Witness).await;
    voters(&one, 3).await;
    assert!(one.members()["n3"].role.is_witness());
    assert_eq!(
        one.state().borrow().cib.nodes.len(),
        2,
        "a witness is no node of the configuration"
    );

    // The leading node loses power. The other node soon leads, even if the witness was elected
    // first.
    drop(one);
    leadership(&two, LIMIT, |l| l.me_leader).await;
    writes(&two, "without n1").await;
    let one = starts(&world, "n1").await;
    all_alive(&two, 2).await;
    state(&one, "what it has missed", |s| has(s, "n1", "without n1")).await;

    // A node that shuts down cleanly hands over to a node, not to the witness.
    two.shutdown().await;
    leadership(&one, LIMIT, |l| l.me_leader).await;
    writes(&one, "without n2").await;
    let two = starts(&world, "n2").await;
    all_alive(&one, 2).await;
    quorate(&two, true, LIMIT).await;

    drop(witness);
    writes(&one, "without the witness").await;
    writes(&two, "without the witness, by the other").await;
    for node in [one, two] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_given_a_secret_and_a_witness_is_not() {
    let world = World::new();
    let nodes = world.cluster(2).await;
    let witness = world.join_as(&nodes[0], 3, MemberRole::Witness).await;
    voters(&nodes[0], 3).await;
    all_alive(&witness, 2).await;
    let mut queries = nodes[0].secret_queries().unwrap();
    tokio::spawn(async move {
        while let Some(query) = queries.recv().await {
            query.reply.send(Ok(crm_core::secret::Content("geheim".to_owned()))).unwrap();
        }
    });
    assert_eq!(nodes[1].secret("n1", "secret.a", None).await.unwrap().0, "geheim");
    let refusal = witness.secret("n1", "secret.a", None).await.unwrap_err().to_string();
    assert!(refusal.contains("only nodes that run resources"), "{refusal}");
}

/// Tests that the witness provides the missing entries after both nodes were lost, one after the
/// other.
#[tokio::test(flavor = "multi_thread")]
async fn what_only_the_witness_has_seen_is_not_lost() {
    let world = World::new();
    let mut nodes = world.cluster(2).await;
    let (two, one) = (nodes.pop().unwrap(), nodes.pop().unwrap());
    let witness = world.join_as(&one, 3, MemberRole::Witness).await;
    voters(&one, 3).await;
    drop(two);
    writes(&one, "with the witness only").await;
    drop(one);
    quorate(&witness, false, LIMIT).await;
    // The node lacks the last write, so it cannot lead before it gets it from the witness.
    let two = starts(&world, "n2").await;
    leadership(&two, LIMIT, |l| l.me_leader).await;
    state(&two, "the last write", |s| has(s, "n1", "with the witness only")).await;
    writes(&two, "goes on").await;
    for node in [two, witness] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_witness_has_no_keys_of_the_nodes_and_changes_nothing() {
    let world = World::new();
    let one = world.found().await;
    state(&one, "its build", |state| state.builds.len() == 1).await;
    let witness = world.join_as(&one, 3, MemberRole::Witness).await;
    let data_key = world.dirs("n3").data.join("data.key");
    assert!(!data_key.exists() && !world.dirs("n3").tls.join("ca.key").exists());
    let edits =
        vec![Edit::NodeAttr { node: "n1".into(), name: "a".into(), value: Some("b".into()) }];
    let edit = Command::Edit { edits, author: String::new(), message: String::new(), when_ms: 0 };
    let as_node = Member::new(one.members()["n3"].raft_id, world.address(3));
    let promotion = Command::SetMember { name: "n3".to_owned(), member: as_node };
    for command in [edit, promotion, attr("n1", "red")] {
        let outcome = witness.propose(command).await.unwrap();
        let refused = matches!(&outcome, Outcome::Refused { why } if why.contains("is a witness"));
        assert!(refused, "{outcome:?}");
    }
    let refused = witness.renew("n1").await.unwrap_err().to_string();
    assert!(refused.contains("n3 is a witness"), "{refused}");
    let work = Work::CancelMonitor { resource: "web".to_owned(), interval_ms: 1, remote: None };
    let order = Order { plan: PlanId { term: 9, number: 1 }, session: 1, action: 0, work };
    let refused = witness.execute("n1", &order).await.unwrap_err().to_string();
    assert!(refused.contains("n3 is a witness"), "{refused}");
    // It still reports on itself.
    witness.renew("n3").await.unwrap();
    state(&one, "its renewal", |state| state.revoked.len() == 1).await;

    // Earlier versions gave it the key.
    witness.shutdown().await;
    std::fs::write(&data_key, "old").unwrap();
    let witness = starts(&world, "n3").await;
    assert!(!data_key.exists());
    for member in [one, witness] {
        member.shutdown().await;
    }
}
