//! Plays faults on a cluster of the real log and planner, and reads the messages.

use super::{Book, View, Watcher};
use crate::problem;
use crate::status::picture::Picture;
use crate::test_cluster::Cluster;
use crm_core::alarm::{Alarm, AlertEntry, Channel, Ledger, Medium, Silence, Tone};
use crm_core::incident::Incident;
use crm_core::report::{Mode, StatusReply};
use crm_core::store::Command;
use jiff::tz::TimeZone;
use proptest::prelude::*;
use std::sync::Arc;

/// Lets the leader decide for some ticks of 100 ms. Returns the tones of its messages.
fn play(cluster: &mut Cluster, watcher: &mut Watcher, ticks: usize) -> Vec<Tone> {
    let mut tones = Vec::new();
    for _ in 0..ticks {
        let status = cluster.status();
        let (picture, own) = (&Picture::new(&status), &Ledger::default());
        let problems = &problem::all(picture, &TimeZone::UTC);
        let view = View { picture, problems, stored: &[], unstored: &[], own };
        if let Some((book, telling)) = watcher.look(view) {
            assert_eq!(book, Book::Cluster);
            tones.extend(telling.letter.as_ref().map(|letter| letter.message.tone));
            let entry = Command::Alert(AlertEntry::Tell(Box::new(telling)));
            cluster.state.apply(entry.clone());
            // The leader before this one has proposed the same message.
            let before = cluster.state.alerts.clone();
            cluster.state.apply(entry);
            assert_eq!(cluster.state.alerts, before);
        }
        cluster.tick(&Ok(()));
    }
    tones
}

fn watched() -> (Cluster, Watcher) {
    let (mut cluster, mut watcher) = (Cluster::new(), Watcher::default());
    assert_eq!(play(&mut cluster, &mut watcher, 20), []);
    (cluster, watcher)
}

fn mend(cluster: &mut Cluster) {
    cluster.silent = None;
    cluster.state.status.nodes.get_mut("delta").unwrap().session = 2;
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, rng_seed: prop::test_runner::RngSeed::Fixed(31), ..ProptestConfig::default() })]

    #[test]
    fn a_lost_node_is_told_once_whenever_the_leader_changes(first in 0..80_usize, second in 0..60_usize) {
        let (mut cluster, mut watcher) = watched();
        cluster.cut("delta");
        let mut tones = play(&mut cluster, &mut watcher, first);
        watcher = Watcher::default();
        tones.extend(play(&mut cluster, &mut watcher, 100));
        mend(&mut cluster);
        tones.extend(play(&mut cluster, &mut watcher, second));
        tones.extend(play(&mut cluster, &mut Watcher::default(), 100));
        prop_assert_eq!(tones, [Tone::Warning, Tone::Resolved]);
    }
}

#[test]
fn what_outlasts_a_silence_is_told_at_its_end() {
    let (mut cluster, mut watcher) = watched();
    let silence = Silence { until_ms: cluster.now_ms + 12_000, by: "root".to_owned() };
    cluster.state.apply(Command::Alert(AlertEntry::Silence(Some(silence))));
    cluster.cut("delta");
    assert_eq!(play(&mut cluster, &mut watcher, 100), []);
    assert_eq!(play(&mut cluster, &mut watcher, 20), [Tone::Warning]);
}

#[test]
fn a_node_that_is_back_at_once_is_not_told() {
    let (mut cluster, mut watcher) = watched();
    cluster.cut("delta");
    assert_eq!(play(&mut cluster, &mut watcher, 10), []);
    mend(&mut cluster);
    assert_eq!(play(&mut cluster, &mut watcher, 100), []);
}

#[test]
fn each_failing_channel_is_told_and_ends_by_itself() {
    let (mut cluster, mut watcher) = watched();
    let mut set = |name: &str, failing: Option<&str>| {
        let failing = failing.map(str::to_owned);
        let channel = Channel { medium: Medium::Mail, shown: String::new(), failing };
        cluster.state.alerts.channels.insert(name.to_owned(), channel);
        play(&mut cluster, &mut watcher, 320)
    };
    assert_eq!(set("mail", Some("refused")), [Tone::Warning]);
    assert_eq!(set("pager", Some("refused")), [Tone::Warning]);
    assert_eq!(set("mail", None), [Tone::Resolved]);
    assert_eq!(set("pager", None), [Tone::Resolved]);
}

/// Returns a failover that has just ended, during which delta had no quorum.
fn failover(cluster: &Cluster) -> Arc<Incident> {
    let began_ms = cluster.now_ms - 1_000;
    let incident = serde_json::json!({
        "number": 1, "began_ms": began_ms, "ended_ms": cluster.now_ms, "cause": "lost",
        "topics": [super::QUORUM], "evidence": [], "decisions": [], "steps": [], "data": [],
        "outages": [{
            "name": "web", "how": "down", "from_ms": began_ms, "until_ms": cluster.now_ms,
            "before": ["delta"], "after": ["alpha"],
        }],
        "seen_by": "delta", "partial": true,
    });
    Arc::new(serde_json::from_value(incident).unwrap())
}

/// Looks once with an incident in the log. If the log is to note it, returns whether it is told.
fn tells(
    watcher: &mut Watcher,
    status: &StatusReply,
    incident: &Arc<Incident>,
    was_told: bool,
) -> Option<bool> {
    let alarm = Alarm { codes: [].into(), tone: Tone::Critical, text: String::new(), since_ms: 0 };
    let mut own = Ledger::default();
    own.open.extend(was_told.then(|| (super::QUORUM.to_owned(), alarm)));
    let picture = &Picture::new(status);
    let stored = std::slice::from_ref(incident);
    let view = View { picture, problems: &[], stored, unstored: &[], own: &own };
    let (book, telling) = watcher.look(view)?;
    assert_eq!((book, telling.incident), (Book::Cluster, 1));
    Some(telling.letter.is_some())
}

#[test]
fn any_node_notes_the_failover_that_it_has_told_without_a_quorum() {
    for mode in [Mode::Leader, Mode::Follower] {
        let (cluster, mut watcher) = watched();
        let status = StatusReply { mode, ..cluster.status() };
        assert_eq!(tells(&mut watcher, &status, &failover(&cluster), true), Some(false));
    }
}

#[test]
fn only_the_leader_tells_a_failover_that_no_node_has_noted_in_time() {
    for (mode, told) in [(Mode::Leader, Some(true)), (Mode::Follower, None)] {
        let (cluster, mut watcher) = watched();
        let incident = failover(&cluster);
        let mut status = StatusReply { mode, ..cluster.status() };
        assert_eq!(tells(&mut watcher, &status, &incident, false), None);
        assert_eq!(watcher.is_busy(), told.is_some());
        status.now_ms += super::CLAIM_MS;
        assert_eq!(tells(&mut watcher, &status, &incident, false), told);
    }
}
