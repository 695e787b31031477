//! Large volumes, and many of them.

use crate::bed::{LIMIT, Layout, MIB, Node, SIZE, for_each, nodes};
use crate::client::pattern;
use crate::common::eventually;
use crm_proto::block::{Connection, Reply};
use std::fs;
use std::os::unix::fs::MetadataExt;

/// Returns a number from the status of the worker process.
fn worker_has(node: &Node, what: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.worker().unwrap())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(what)).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

/// Starts a first sync from the first node, which is primary.
fn begin_sync(pair: &mut [Node; 2]) {
    for node in pair.iter_mut() {
        (node.spec.assume_clean, node.spec.recorded) = (false, true);
        node.join();
    }
    pair[0].order("Begin");
    pair[0].wait("connected", |status| status.peers[0].connection != Connection::Connecting);
    pair[0].promote();
}

pub(crate) fn nine_terabytes_of_holes_are_synced_with_little_space_and_memory() {
    const LARGE: u64 = 9 << 40;
    let mut pair = nodes(Layout::Area, LARGE);
    begin_sync(&mut pair);
    pair[0].client().fill(LARGE - MIB, MIB, 1);
    pair[1].wait_in_sync();
    assert!(pair[1].on_disk(LARGE - MIB, MIB) == pattern(LARGE - MIB, MIB, 1));
    for node in &pair {
        let (space, memory) =
            (node.disk().metadata().unwrap().blocks(), worker_has(node, "VmHWM:"));
        assert!(space * 512 < 32 * MIB && memory << 10 < 100 * MIB, "{space} {memory}");
    }
}

pub(crate) fn a_first_sync_goes_on_after_a_power_cut() {
    for_each(&[Layout::Area, Layout::Filled], |layout| {
        let mut pair = nodes(layout, SIZE);
        pair[0].put_on_disk(0, &pattern(0, SIZE, 1));
        pair[0].spec.resync_rate = Some(4 * MIB);
        begin_sync(&mut pair);
        let [a, b] = &mut pair;
        a.wait("three quarters", |status| status.peers[0].out_of_sync_bytes < SIZE / 4);
        b.cut_power();
        a.wait("cut off", |status| status.peers[0].connection == Connection::Connecting);
        a.spec.resync_rate = None;
        assert_eq!(a.define(), Reply::Ok);
        b.start();
        b.wait_in_sync();
        assert!(b.status().counters.received < SIZE * 3 / 4);
        assert!(b.on_disk(0, SIZE) == pattern(0, SIZE, 1));
    });
}

pub(crate) fn idle_volumes_take_no_threads() {
    const VOLUMES: u64 = 40;
    let [mut a] = nodes(Layout::Area, MIB);
    a.start();
    for number in 0..VOLUMES {
        a.spec.name = format!("v{number}");
        a.spec.replicas[0].disk = a.path(&format!("disks/{number}")).display().to_string();
        assert_eq!(a.define(), Reply::Ok);
        a.order("Up");
    }
    a.kill_worker();
    assert!(a.status().up);
    eventually("few threads", LIMIT, || worker_has(&a, "Threads:") < VOLUMES);
    let limits = fs::read_to_string(format!("/proc/{}/limits", a.worker().unwrap())).unwrap();
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
    let mut numbers = files.split_whitespace();
    assert_eq!(numbers.next(), numbers.next(), "the soft limit is the hard one");
}
