//! Faults that no status shows while they last, and the waits that nodes measure.

use super::{play, watched};
use crate::incident::lapses::{ATTRIBUTE, Lapse, What};
use crate::incident::{Recorder, text};
use crate::problem;
use crate::status::node_report::{self, Finding};
use crate::status::picture::Picture;
use crate::test_cluster::{Cluster, NODES, result};
use crm_core::report::LinkLine;
use jiff::tz::TimeZone;

fn set(cluster: &mut Cluster, node: &str, name: &str, value: &serde_json::Value) {
    let attrs = &mut cluster.state.status.nodes.get_mut(node).unwrap().attrs;
    attrs.insert(name.to_owned(), value.to_string());
}

fn tell(cluster: &mut Cluster, node: &str, what: What, from_ms: u64, until_ms: Option<u64>) {
    set(cluster, node, ATTRIBUTE, &serde_json::json!([Lapse { what, from_ms, until_ms }]));
}

/// Lets time pass without a look, and has the nodes tell what they did meanwhile.
fn lapse(cluster: &mut Cluster, nodes: &[&str], what: &What, lasted_ms: u64) {
    let from_ms = cluster.now_ms;
    cluster.now_ms += lasted_ms;
    for node in nodes {
        tell(cluster, node, what.clone(), from_ms, Some(from_ms + lasted_ms));
    }
}

fn headlines(cluster: &mut Cluster, recorder: &mut Recorder) -> Vec<String> {
    let incidents = play(cluster, recorder, 60);
    assert!(incidents.iter().all(|incident| incident.ended_ms.is_some()), "{incidents:?}");
    incidents.iter().map(|incident| text::headline(incident, 0)).collect()
}

/// Returns the primary of the volume, and the other node.
fn sides(cluster: &Cluster) -> (&'static str, &'static str) {
    let at = cluster.place("db-server").unwrap();
    (at, NODES.into_iter().find(|node| *node != at).unwrap())
}

fn waited() -> What {
    What::Waited { volume: "db-data".to_owned() }
}

#[test]
fn a_pause_of_all_machines_takes_the_services_down() {
    let (mut cluster, mut recorder) = watched();
    lapse(&mut cluster, &NODES, &What::Machine, 12_000);
    let told = headlines(&mut cluster, &mut recorder);
    assert_eq!(told, ["alpha, delta were paused; db was down for 12.0 s"]);
}

#[test]
fn a_pause_that_is_told_after_its_failover_is_no_second_incident() {
    let (mut cluster, mut recorder) = watched();
    let from_ms = cluster.now_ms;
    cluster.cut("delta");
    let before = headlines(&mut cluster, &mut recorder);
    let until_ms = Some(cluster.now_ms);
    tell(&mut cluster, "delta", What::Machine, from_ms + 100, until_ms);
    assert_eq!(headlines(&mut cluster, &mut recorder), before);
}

#[test]
fn writes_wait_while_blockd_stands_still_on_the_primary() {
    let (mut cluster, mut recorder) = watched();
    let ((at, _), from_ms) = (sides(&cluster), cluster.now_ms);
    tell(&mut cluster, at, What::Blockd, from_ms, None);
    play(&mut cluster, &mut recorder, 45);
    tell(&mut cluster, at, What::Blockd, from_ms, Some(from_ms + 4_500));
    let line = format!("crm-blockd on {at} stood still; writes to db-data waited for 4.5 s");
    assert_eq!(headlines(&mut cluster, &mut recorder), [line]);
}

#[test]
fn a_wait_counts_only_with_a_fault() {
    let (mut cluster, mut recorder) = watched();
    let (at, other) = sides(&cluster);
    lapse(&mut cluster, &[at], &waited(), 2_000);
    assert_eq!(headlines(&mut cluster, &mut recorder), [""; 0]);
    lapse(&mut cluster, &[at], &waited(), 1_500);
    // A busy node looks seldom.
    cluster.now_ms += 3_000;
    cluster.state.volumes.values_mut().for_each(|record| record.in_sync.retain(|n| n != other));
    let line = format!(
        "volume db-data: the replica on {other} stopped answering, but heartbeats went on; \
         writes to db-data waited for 1.5 s"
    );
    assert_eq!(headlines(&mut cluster, &mut recorder), [line]);
}

#[test]
fn a_measured_wait_replaces_its_estimate() {
    let (mut cluster, mut recorder) = watched();
    let ((at, other), from_ms) = (sides(&cluster), cluster.now_ms);
    cluster.cut(other);
    cluster.now_ms += 3_000;
    tell(&mut cluster, at, waited(), from_ms, Some(from_ms + 1_200));
    let [incident] = play(&mut cluster, &mut recorder, 60).try_into().unwrap();
    let stalls = incident.outages.iter().filter(|outage| outage.name == "db-data");
    assert_eq!(Vec::from_iter(stalls.map(|outage| outage.lasted_ms(0))), [1_200]);
}

#[test]
fn failed_writes_count_until_the_last_one_and_not_while_it_is_shown() {
    let (mut cluster, mut recorder) = watched();
    let ((at, _), since_ms, name) = (sides(&cluster), cluster.now_ms, "db-data".to_owned());
    let finding = Finding { kind: node_report::Kind::VolumeFailing, name: name.clone(), since_ms };
    set(&mut cluster, at, node_report::ATTRIBUTE, &serde_json::json!([finding]));
    play(&mut cluster, &mut recorder, 130);
    tell(&mut cluster, at, What::Failed { volume: name }, since_ms, Some(since_ms + 3_000));
    set(&mut cluster, at, node_report::ATTRIBUTE, &serde_json::json!([]));
    let [line] = headlines(&mut cluster, &mut recorder).try_into().unwrap();
    assert!(line.ends_with("writes to db-data waited for 3.0 s"), "{line}");
}

#[test]
fn a_node_that_is_heard_but_does_not_hear_is_a_fault() {
    let (cluster, mut recorder) = watched();
    let mut status = cluster.status();
    (status.now_ms, status.dead_after_ms) = (cluster.now_ms + 2_500, 1_000);
    // First as a node that is about to count as dead.
    for (for_ms, heard_ms_ago, causes) in [(500, 900, 0), (1_500, 50, 1)] {
        let (address, heard_ms_ago) = (String::new(), Some(heard_ms_ago));
        let link =
            LinkLine { address, up: false, in_use: false, for_ms, heard_ms_ago, rtt_us: None };
        status.nodes.get_mut("delta").unwrap().links = vec![link];
        let picture = Picture::new(&status);
        recorder.look(&picture, &problem::all(&picture, &TimeZone::UTC), &[]);
        let told = Vec::from_iter(recorder.recent("me").into_iter().map(|i| (i.cause, i.began_ms)));
        assert_eq!(told, vec![("delta stopped hearing alpha".to_owned(), cluster.now_ms); causes]);
    }
}

#[test]
fn what_has_failed_on_a_node_while_it_was_lost_is_no_second_incident() {
    let (mut cluster, mut recorder) = watched();
    cluster.cut("delta");
    let (failed_ms, before) = (cluster.now_ms + 3_000, headlines(&mut cluster, &mut recorder));
    cluster.silent = None;
    let node = cluster.state.status.nodes.get_mut("delta").unwrap();
    node.session = 2;
    node.resources.or_default("web".to_owned()).failure =
        Some(result("web", "monitor", 1, failed_ms));
    assert_eq!(headlines(&mut cluster, &mut recorder), before);
}
