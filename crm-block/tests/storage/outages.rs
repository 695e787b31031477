//! File systems that are full or do not answer.

use crate::bed::{Layout, MIB, Node, SIZE, for_each, may_mount, nodes, refusal, running, serve};
use crate::common::must;
use crm_proto::block::{Connection, DiskState, Reply, Request};
use nix::sys::signal::{Signal, kill};
use std::fs;
use std::time::Duration;

fn freeze(node: &Node, name: &str, how: &str) {
    must("fsfreeze", &[how.as_ref(), &node.path(name)]);
}

/// The volume loses a peer while it is primary for a moment, and the other peer is slow.
pub(crate) fn a_roused_volume_becomes_secondary_even_if_it_is_busy() {
    let [a, mut b, c] = running(Layout::Area);
    a.order("Demote");
    let slow = c.worker().unwrap();
    std::thread::scope(|scope| {
        let roused = scope.spawn(|| a.request("Rouse"));
        a.wait("the promotion", |status| status.primary || roused.is_finished());
        kill(slow, Signal::SIGSTOP).unwrap();
        b.cut_power();
        let status = a.wait("the loss", |s| s.peers[0].connection != Connection::Connected);
        let peers = vec![status.peers[0].node.clone()];
        let reply = a.ask(&Request::Drop { volume: "v".into(), peers, epoch: status.epoch + 2 });
        #[expect(clippy::disallowed_methods, reason = "the peer is slow for this time")]
        std::thread::sleep(Duration::from_millis(600));
        kill(slow, Signal::SIGCONT).unwrap();
        assert_eq!(reply, Reply::Ok);
        assert_eq!(roused.join().unwrap(), Reply::Ok);
    });
    assert!(!a.status().primary);
}

pub(crate) fn a_refused_definition_leaves_nothing() {
    if !may_mount() {
        return;
    }
    let [mut a] = nodes(Layout::Filled, 1 << 40);
    a.mount("data", "ext4", 32 * MIB);
    a.start();
    assert!(refusal(a.define()).starts_with("no-space"));
    for dir in ["data/block", "data/volumes", "disks"] {
        assert_eq!(fs::read_dir(a.path(dir)).unwrap().count(), 0, "{dir}");
    }
    a.spec.metadata_in_files = false;
    assert_eq!(a.define(), Reply::Ok, "an area needs no room there");
}

/// A file system of the secondary stops, and works again when the primary has gone on.
fn secondary_stalls(layout: Layout, name: &str) {
    let mut pair = nodes::<2>(layout, SIZE);
    pair[1].mount(name, "ext4", 2 * SIZE);
    serve(&mut pair);
    let [a, b] = &pair;
    let mut client = a.client();
    freeze(b, name, "--freeze");
    client.begin_write(16 * MIB, 4096, 1);
    if (layout, name) == (Layout::Area, "data") {
        assert!(client.succeeds());
        a.write_for_good(0, SIZE, 2);
        return assert_eq!(b.status().disk, DiskState::UpToDate);
    }
    a.go_on_alone();
    assert!(client.succeeds());
    assert_eq!(b.status().disk, DiskState::Diskless);
    freeze(b, name, "--unfreeze");
    a.wait_in_sync();
    assert!(a.status().peers[0].resynced_bytes < SIZE / 2 && b.logged("does not answer") == 1);
    assert!(a.on_disk(0, SIZE) == b.on_disk(0, SIZE));
}

/// The disk of the primary stops. It goes on with the disk of its peer.
fn primary_stalls() {
    let mut pair = nodes::<2>(Layout::Area, SIZE);
    pair[0].mount("disks", "ext4", 2 * SIZE);
    serve(&mut pair);
    let [a, b] = &pair;
    let mut client = a.client();
    client.fill(0, MIB, 1);
    freeze(a, "disks", "--freeze");
    client.begin_write(0, 4096, 2);
    a.wait("the disk is given up", |status| status.disk == DiskState::Diskless);
    a.order("Recorded");
    assert!(client.succeeds());
    client.fill(8 * MIB, MIB, 3);
    freeze(a, "disks", "--unfreeze");
    a.order("Demote");
    a.wait_in_sync();
    assert!(a.status().peers[0].resynced_bytes < SIZE / 2 && a.logged("lost its data") == 0);
    assert!(a.on_disk(0, SIZE) == b.on_disk(0, SIZE));
}

/// The only good disk stops. Requests wait for it, and the status says so meanwhile.
fn last_disk_stalls() {
    let mut one = nodes::<1>(Layout::Area, SIZE);
    one[0].mount("disks", "ext4", 2 * SIZE);
    serve(&mut one);
    let [a] = &one;
    let mut client = a.client();
    freeze(a, "disks", "--freeze");
    client.begin_write(0, 4096, 2);
    a.wait("the stall shows", |s| s.problem.as_ref().is_some_and(|p| p.contains("not answer")));
    freeze(a, "disks", "--unfreeze");
    assert!(client.succeeds());
    a.wait("the problem ends", |s| s.problem.is_none() && s.disk == DiskState::UpToDate);
}

/// The cases run at once, because each takes the 10 s after which a disk is given up.
pub(crate) fn a_stalled_disk_is_given_up_and_returns_through_the_bitmap() {
    if !may_mount() {
        return;
    }
    std::thread::scope(|scope| {
        scope.spawn(primary_stalls);
        scope.spawn(last_disk_stalls);
        scope.spawn(|| secondary_stalls(Layout::Area, "disks"));
        for_each(&[Layout::Area, Layout::Filled], |layout| secondary_stalls(layout, "data"));
    });
}

pub(crate) fn a_full_thin_disk_returns_when_it_has_room() {
    if !may_mount() {
        return;
    }
    let mut pair = nodes::<2>(Layout::Area, SIZE);
    pair[1].mount("disks", "tmpfs", 4 * MIB);
    serve(&mut pair);
    let [a, b] = &pair;
    let mut client = a.client();
    (0..8).for_each(|at| client.begin_write(at * MIB, MIB, 1));
    a.go_on_alone();
    assert!((0..8).all(|_| client.succeeds()));
    assert_eq!(b.status().disk, DiskState::Diskless);
    must("mount", &["-oremount,size=64M".as_ref(), &b.path("disks")]);
    a.wait_in_sync();
    assert!(a.on_disk(0, SIZE) == b.on_disk(0, SIZE));
}

pub(crate) fn the_status_tells_when_writes_to_the_only_disk_fail() {
    if !may_mount() {
        return;
    }
    let mut one = nodes::<1>(Layout::Area, SIZE);
    one[0].mount("disks", "tmpfs", 4 * MIB);
    serve(&mut one);
    let [a] = &one;
    let mut client = a.client();
    let refused = (0..8).any(|at| {
        client.begin_write(at * MIB, MIB, 1);
        !client.succeeds()
    });
    let status = a.status();
    assert!(refused && status.write_error.is_some() && status.disk == DiskState::UpToDate);
    assert!(status.problem.unwrap().contains("fail: No space left"));
    a.wait("the problem ends", |s| s.problem.is_none() && s.write_error.is_none());
}

pub(crate) fn a_discard_is_answered_at_once_and_later_requests_wait_for_it() {
    if !may_mount() {
        return;
    }
    let mut pair = nodes::<2>(Layout::Area, SIZE);
    pair[0].mount("disks", "ext4", 2 * SIZE);
    serve(&mut pair);
    let [a, b] = &pair;
    let mut client = a.client();
    client.fill(0, 2 * MIB, 1);
    // Reads still work on a frozen file system, and would find the old data.
    freeze(a, "disks", "--freeze");
    client.discard(0, 2 * MIB);
    let read = client.read_during(0, MIB, || freeze(a, "disks", "--unfreeze"));
    assert!(read.is_some_and(|bytes| bytes.iter().all(|byte| *byte == 0)));
    client.discard(0, 2 * MIB);
    client.fill(0, 2 * MIB, 2);
    client.expect(0, 2 * MIB, 2);
    assert!(a.on_disk(0, SIZE) == b.on_disk(0, SIZE));
}
