//! Plays faults on a cluster of the real log and planner, and reads the incidents.

mod waits;

use super::{ROLL_CALL_MS, Recorder, text};
use crate::problem;
use crate::status::picture::Picture;
use crate::test_cluster::{ASKER, Cluster, NODES};
use crm_core::cib::Cib;
use crm_core::incident::{Incident, Interruption};
use crm_core::store::Edit;
use crm_core::text::{Session, read};
use jiff::tz::TimeZone;

fn look(cluster: &Cluster, recorder: &mut Recorder) {
    let status = cluster.status();
    let picture = Picture::new(&status);
    recorder.look(&picture, &problem::all(&picture, &TimeZone::UTC), &[]);
}

fn play(cluster: &mut Cluster, recorder: &mut Recorder, ticks: usize) -> Vec<Incident> {
    for _ in 0..ticks {
        look(cluster, recorder);
        cluster.tick(&Ok(()));
    }
    recorder.unstored("me")
}

fn watched() -> (Cluster, Recorder) {
    let (mut cluster, mut recorder) = (Cluster::with_service(), Recorder::default());
    assert_eq!(play(&mut cluster, &mut recorder, 5), []);
    (cluster, recorder)
}

fn drain(cluster: &mut Cluster, node: &str) {
    let (name, value) = ("standby".to_owned(), Some("on".to_owned()));
    cluster
        .write(ASKER.edit(vec![Edit::NodeAttr { node: node.to_owned(), name, value }]), true)
        .unwrap();
}

#[test]
fn a_drain_is_no_incident() {
    let (mut cluster, mut recorder) = watched();
    let node = cluster.place("db-server").unwrap();
    drain(&mut cluster, node);
    assert_eq!(play(&mut cluster, &mut recorder, 60), []);
    assert_eq!(cluster.place("db-server"), NODES.into_iter().find(|other| *other != node));
}

#[test]
fn a_service_is_down_from_the_last_heartbeat_of_its_node_to_its_start() {
    let (mut cluster, mut recorder) = watched();
    let (node, heard_ms) = (cluster.place("web").unwrap(), cluster.now_ms);
    cluster.cut(node);
    let [incident] = play(&mut cluster, &mut recorder, 60).try_into().unwrap();
    let story = text::story(&incident, cluster.now_ms, &TimeZone::UTC);
    assert!(
        story.lines().next().unwrap().contains(&format!("{node} stopped answering")),
        "{story}"
    );
    let web = incident.outages.iter().find(|outage| outage.name == "web").unwrap();
    let start = &cluster.state.status.nodes[cluster.place("web").unwrap()].resources.get("web");
    let started_ms = start.unwrap().last.as_ref().unwrap().when_ms;
    assert_eq!(
        (web.how, web.from_ms, web.until_ms),
        (Interruption::Down, heard_ms, Some(started_ms))
    );
}

#[test]
fn an_open_incident_outlasts_a_restart_of_the_daemon() {
    let (mut cluster, mut recorder) = watched();
    let (node, heard_ms) = (cluster.place("web").unwrap(), cluster.now_ms);
    cluster.cut(node);
    look(&cluster, &mut recorder);
    let stored = serde_json::to_string(recorder.memory()).unwrap();
    let mut recorder =
        Recorder::resume(serde_json::from_str(&stored).unwrap(), Some(cluster.now_ms));
    let [incident] = play(&mut cluster, &mut recorder, 60).try_into().unwrap();
    assert_eq!((incident.began_ms, incident.partial), (heard_ms, true));
    assert!(incident.ended_ms.is_some(), "{incident:?}");
}

#[test]
fn all_nodes_were_down_only_if_none_turns_out_to_have_run() {
    for has_run in [true, false] {
        let (mut cluster, before) = watched();
        let stopped_ms = cluster.now_ms;
        let mut recorder = Recorder::resume(before.memory().clone(), Some(stopped_ms));
        cluster.state.status.nodes.get_mut("alpha").unwrap().session = stopped_ms + 1;
        cluster.silent = Some(("delta", stopped_ms));
        look(&cluster, &mut recorder);
        assert!(recorder.is_busy());
        cluster.silent = cluster.silent.filter(|_| !has_run);
        cluster.now_ms += if has_run { 100 } else { ROLL_CALL_MS };
        look(&cluster, &mut recorder);
        let causes = Vec::from_iter(recorder.unstored("me").into_iter().map(|one| one.cause));
        assert_eq!(causes, Vec::from_iter((!has_run).then_some("all nodes were down")));
    }
}

#[test]
fn a_drain_right_after_a_fault_elsewhere_is_not_its_effect() {
    let (mut cluster, mut recorder) = (Cluster::new(), Recorder::default());
    play(&mut cluster, &mut recorder, 5);
    let node = cluster.place("web").unwrap();
    let other = NODES.into_iter().find(|other| *other != node).unwrap();
    cluster.cut(other);
    play(&mut cluster, &mut recorder, 2);
    cluster.silent = None;
    cluster.state.status.nodes.get_mut(other).unwrap().session = 2;
    drain(&mut cluster, node);
    let [incident] = play(&mut cluster, &mut recorder, 60).try_into().unwrap();
    assert_eq!((cluster.place("web"), incident.outages), (Some(other), Vec::new()));
}

#[test]
fn of_two_accounts_of_a_blackout_the_later_beginning_counts() {
    let (mut cluster, mut recorder) = watched();
    cluster.cut("delta");
    let [one] = play(&mut cluster, &mut recorder, 60).try_into().unwrap();
    let from = |began_ms| Incident {
        began_ms,
        topics: vec!["cluster".to_owned()],
        partial: true,
        ..one.clone()
    };
    for (mut stored, other) in [(from(1), from(2)), (from(2), from(1))] {
        stored.merge(other);
        assert_eq!(stored.began_ms, 2);
    }
}

#[test]
fn a_service_that_stays_down_does_not_swallow_the_next_fault() {
    let (mut cluster, mut recorder) = (Cluster::new(), Recorder::default());
    let mut session = Session::new(Cib::clone(&cluster.state.cib), 0);
    read("t", "location only web -inf: alpha\n", &mut session).unwrap();
    cluster.commit(session.cib().clone(), true).unwrap();
    play(&mut cluster, &mut recorder, 10);
    cluster.cut("delta");
    let [waiting] = play(&mut cluster, &mut recorder, 60).try_into().unwrap();
    assert_eq!((waiting.ended_ms, recorder.recent("me")), (None, Vec::new()));
    cluster.silent = None;
    cluster.state.status.nodes.get_mut("delta").unwrap().session = 2;
    let [ended] = play(&mut cluster, &mut recorder, 10).try_into().unwrap();
    assert!(ended.ended_ms.is_some() && ended.outages[0].lasted_ms(0) > 7_000, "{ended:?}");
}

#[test]
fn a_member_that_notices_late_that_it_was_lost_tells_the_same_incident() {
    let (mut cluster, mut recorder) = watched();
    cluster.cut("delta");
    let [all] = play(&mut cluster, &mut recorder, 60).try_into().unwrap();
    let own = |began_ms| Incident {
        began_ms,
        ended_ms: Some(began_ms + 20_000),
        seen_by: "delta".to_owned(),
        partial: true,
        ..all.clone()
    };
    assert!(all.overlaps(&own(all.began_ms + 5_000)) && !all.overlaps(&own(all.began_ms + 60_000)));
}
