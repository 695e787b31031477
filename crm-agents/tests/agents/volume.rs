//! Runs the agent of volumes against a socket that answers as blockd would.

use super::{Resource, World, inside, sh};
use crm_core::status::rc;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::time::Duration;

#[test]
fn a_volume_without_its_daemon_is_stopped() {
    if !inside("volume::a_volume_without_its_daemon_is_stopped") {
        return;
    }
    sh("mount -t tmpfs none /run");
    let world = World::new();
    for agent in ["ocf:linbit:drbd", "ocf:crm:volume"] {
        let volume = Resource::new(&world, true, agent, &[("drbd_resource", "r0")]);
        volume.expect("monitor", rc::NOT_RUNNING);
        volume.expect("stop", rc::OK);
        let refused = volume.run("promote");
        assert_eq!(refused.rc, rc::ERR_GENERIC, "{refused:?}");
        assert!(refused.reason.contains("crm-blockd"), "{}", refused.reason);
    }
}

/// Returns the answer of blockd that r0 is up, with its role and the state of its disk.
pub(super) fn up(primary: bool, disk: &str) -> serde_json::Value {
    serde_json::json!({"Status": [{
        "name": "r0", "up": true, "primary": primary, "disk": disk, "device": "/dev/drbd0",
        "generation": "1", "epoch": 1, "peers": [],
        "counters": {"written": 0, "read": 0, "sent": 0, "received": 0},
    }]})
}

/// Answers the next requests to blockd. `None` closes the connection, as a worker that dies.
pub(super) fn blockd(replies: Vec<Option<serde_json::Value>>) {
    sh("mount -t tmpfs none /run && mkdir /run/crm");
    let socket = UnixListener::bind(crm_proto::block::socket_path()).unwrap();
    std::thread::spawn(move || {
        // It is of a build without leases.
        let known = socket.incoming().flatten().filter(|mut stream| {
            let mut line = String::new();
            BufReader::new(stream).read_line(&mut line).unwrap();
            let unknown = line.contains("Usage");
            if unknown {
                writeln!(stream, r#"{{"Refused": {{"code": "invalid", "why": ""}}}}"#).unwrap();
            }
            !unknown
        });
        for (reply, mut stream) in replies.into_iter().zip(known) {
            let Some(reply) = reply else { continue };
            writeln!(stream, "{reply}").unwrap();
        }
    });
}

#[test]
fn a_stop_succeeds_when_crmd_removes_the_replica_first() {
    if !inside("volume::a_stop_succeeds_when_crmd_removes_the_replica_first") {
        return;
    }
    let refused = |code| Some(serde_json::json!({"Refused": {"code": code, "why": "refused"}}));
    let mut down = up(false, "Diskless");
    down["Status"][0]["up"] = false.into();
    down["Status"][0]["device"] = serde_json::Value::Null;
    let running = || Some(up(false, "UpToDate"));
    let ok = Some("Ok".into());
    let stops = [
        // Its demotion finds the replica down.
        (vec![running(), refused("invalid"), Some(down)], rc::OK),
        // The replica is gone after its demotion.
        (vec![running(), ok, refused("unknown-volume"), refused("unknown-volume")], rc::OK),
        // It still runs.
        (vec![running(), refused("io"), running()], rc::ERR_GENERIC),
    ];
    blockd(stops.iter().flat_map(|(replies, _)| replies.clone()).collect());
    let world = World::new();
    let volume = Resource::new(&world, true, "ocf:crm:volume", &[("volume", "r0")]);
    for (_, result) in stops {
        volume.expect("stop", result);
    }
}

#[test]
fn a_volume_is_not_restarted_for_a_dead_disk_or_a_replaced_worker() {
    if !inside("volume::a_volume_is_not_restarted_for_a_dead_disk_or_a_replaced_worker") {
        return;
    }
    // Each monitor looks again after it has set the score.
    let twice = |primary, disk| vec![Some(up(primary, disk)); 2];
    let secondary = twice(false, "Diskless");
    let primary = twice(true, "Diskless");
    blockd([secondary, primary, vec![None], twice(true, "UpToDate")].concat());
    let world = World::new();
    let volume = Resource::new(&world, true, "ocf:crm:volume", &[("volume", "r0")]);
    assert_eq!((volume.recurring().rc, world.score("r1")), (rc::OK, None));
    assert_eq!(volume.recurring().rc, rc::FAILED_PROMOTED, "a primary that cannot work");
    assert_eq!(volume.recurring().rc, rc::RUNNING_PROMOTED);
}

#[test]
fn a_resync_that_ends_during_an_action_leaves_its_score() {
    if !inside("volume::a_resync_that_ends_during_an_action_leaves_its_score") {
        return;
    }
    let mut in_sync = up(false, "UpToDate");
    in_sync["Status"][0]["score"] = 1000.into();
    blockd(vec![Some(up(false, "Inconsistent")), Some(in_sync.clone()), Some(in_sync)]);
    let world = World::new();
    let volume = Resource::new(&world, true, "ocf:crm:volume", &[("volume", "r0")]);
    std::os::unix::fs::symlink(world.path("crmd.sock"), crm_proto::local::socket_path()).unwrap();
    assert_eq!((volume.recurring().rc, world.score("r1")), (rc::OK, Some("1000".to_owned())));
}

#[test]
fn a_volume_outlasts_a_pause_of_crmd() {
    if !inside("volume::a_volume_outlasts_a_pause_of_crmd") {
        return;
    }
    blockd(vec![Some(up(false, "Diskless"))]);
    let world = World::new();
    let volume = Resource::new(&world, true, "ocf:crm:volume", &[("volume", "r0")]);
    std::os::unix::fs::symlink(world.path("crmd.sock"), crm_proto::local::socket_path()).unwrap();
    let mut paused = world.attrs.lock().unwrap();
    paused.insert("master-r1".to_owned(), "1".to_owned());
    let result = std::thread::scope(|scope| {
        let monitor = scope.spawn(|| volume.recurring());
        std::thread::sleep(Duration::from_secs(7));
        drop(paused);
        monitor.join().unwrap()
    });
    assert_eq!((result.rc, world.score("r1")), (rc::OK, None), "{result:?}");
}
