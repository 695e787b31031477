//! Checksums find damage, and never make good data bad.

use crate::bed::{LIMIT, Layout, MIB, SIZE, for_each, may_mount, nodes, running, serve};
use crate::client::pattern;
use crate::common::{eventually, must};
use crm_proto::block::{DiskState, Reply};
use nix::sys::signal::Signal;

const BOTH: &[Layout] = &[Layout::Area, Layout::Labelled];

pub(crate) fn a_new_worker_does_not_spread_damage() {
    for_each(BOTH, |layout| {
        let [a, b] = running(layout);
        a.client().fill(8192, 4096, 1);
        let good = pattern(8192, 4096, 1);
        let hint = crc32c::crc32c(&good).to_le_bytes();
        eventually("the hint is stored", LIMIT, || {
            let in_area = || a.on_disk(SIZE, a.disk().metadata().unwrap().len() - SIZE);
            let stored = std::fs::read(a.path("data/block/v.sums")).unwrap_or_else(|_| in_area());
            stored.as_chunks().0.contains(&hint)
        });
        a.put_on_disk(9000, b"rot");
        a.kill_worker();
        a.wait_in_sync();
        a.client().expect(8192, 4096, 1);
        assert!(a.on_disk(8192, 4096) == good && b.on_disk(8192, 4096) == good);
    });
}

pub(crate) fn a_reload_right_after_a_write_does_not_spread_damage() {
    for_each(BOTH, |layout| {
        let [a, b] = running(layout);
        a.client().fill(8192, 4096, 1);
        a.put_on_disk(9000, b"rot");
        a.signal_worker(Signal::SIGHUP);
        a.wait_in_sync();
        a.client().expect(8192, 4096, 1);
        assert_eq!(b.on_disk(8192, 4096), pattern(8192, 4096, 1));
    });
}

pub(crate) fn a_block_that_nobody_has_does_not_hold_up_a_resync() {
    for_each(BOTH, |layout| {
        let [a, b] = running(layout);
        b.order("Down");
        a.go_on_alone();
        a.client().fill(0, 4 * MIB, 1);
        a.put_on_disk(8192, b"rot");
        b.order("Up");
        b.wait("up to date", |status| status.disk == DiskState::UpToDate);
        let status = a.status();
        assert_eq!(status.lost_blocks, [8192]);
        assert!(status.problem.unwrap().contains("at byte 8192"));
        a.order("Demote");
        b.wait("no primary", |status| !status.peers[0].primary);
        b.promote();
        assert_eq!(b.client().read(8192, 4096), None, "never its old content");
        b.client().fill(8192, 4096, 1);
        b.client().expect(0, 4 * MIB, 1);
    });
}

pub(crate) fn checksums_that_had_no_room_do_not_come_back() {
    if !may_mount() {
        return;
    }
    let [mut a] = nodes(Layout::Labelled, SIZE);
    a.mount("data", "tmpfs", 400 << 10);
    serve(std::slice::from_mut(&mut a));
    a.client().fill(0, MIB, 1);
    a.order("Down");
    a.spec.size_bytes = 400 * MIB;
    a.set_disk_length(401 * MIB);
    assert_eq!(a.define(), Reply::Ok);
    a.order("Up");
    assert!(a.status().problem.unwrap().contains("no room for checksums"));
    a.promote();
    a.client().fill(0, MIB, 2);
    a.order("Down");
    must("mount", &["-oremount,size=10M".as_ref(), &a.path("data")]);
    a.order("Up");
    a.promote();
    a.client().expect(0, MIB, 2);
    assert_eq!(a.status().problem, None);
}

pub(crate) fn two_verifications_at_once_both_end() {
    let pair = running::<2>(Layout::Area);
    pair[0].order("Demote");
    pair[1].wait("no primary", |status| !status.peers[0].primary);
    for _ in 0..3 {
        std::thread::scope(|scope| {
            pair.iter().for_each(|node| drop(scope.spawn(|| node.order("Verify"))));
        });
        for node in &pair {
            node.wait("verified", |status| status.verify.as_ref().is_some_and(|v| !v.running));
        }
    }
    pair[0].promote();
    pair[0].client().fill(0, SIZE, 1);
}

pub(crate) fn data_that_a_person_declares_good_is_not_held_against_old_checksums() {
    for_each(BOTH, |layout| {
        let [a] = running(layout);
        a.client().fill(0, MIB, 1);
        a.order("Down");
        a.put_on_disk(0, &pattern(0, MIB, 2));
        a.order("Up");
        a.order("Trust");
        a.kill_worker();
        a.promote();
        a.client().expect(0, MIB, 2);
    });
}
