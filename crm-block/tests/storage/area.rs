//! Metadata on the data disk: it is found again, it moves, and it is released.

use crate::bed::{Layout, MIB, Node, SIZE, for_each, refusal, running};
use crm_proto::block::{DiskState, FoundReplica, MetadataPlace, Reply, Request, disk_bytes_for};
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

/// Asks under another name, so that only the disk itself can tell where its area is.
fn found(node: &Node) -> Option<FoundReplica> {
    let disk = node.path("disks/../disks/v").display().to_string();
    let Reply::Disk(report) = node.ask(&Request::Inspect { disk }) else { panic!("no report") };
    report.replica
}

fn reinstall(node: &mut Node) {
    node.cut_power();
    fs::remove_dir_all(node.path("data")).unwrap();
    fs::create_dir(node.path("data")).unwrap();
    node.start();
}

pub(crate) fn a_reinstalled_node_finds_its_replica() {
    let [a, mut b] = running(Layout::Area);
    a.write_for_good(0, MIB, 1);
    let before = b.status();
    b.order("Down");
    a.go_on_alone();
    a.client().fill(8 * MIB, MIB, 2);
    reinstall(&mut b);
    let replica = found(&b).unwrap();
    b.set_disk_length(2 * SIZE);
    assert_eq!((replica.size_bytes, &replica.replicas), (SIZE, &b.spec.replicas));
    assert!(replica.generation == before.generation && replica.checkpoint >= before.checkpoint);
    let other = crm_proto::block::VolumeSpec { name: "w".into(), ..b.spec.clone() };
    assert!(refusal(b.ask(&Request::Define(Box::new(other)))).contains("of the volume `v`"));
    assert_eq!(b.define(), Reply::Ok);
    b.order("Up");
    b.wait_in_sync();
    let after = b.status();
    assert!(after.disk_id == before.disk_id && after.peers[0].resynced_bytes < 2 * MIB);
    b.order("Down");
    b.order("Undefine");
    assert_eq!(found(&b), None);
}

pub(crate) fn a_disk_keeps_its_metadata_until_its_deletion_is_noted() {
    let [_primary, node] = running(Layout::Area);
    node.order("Down");
    let notes = node.path("data/block/released.json");
    fs::create_dir(&notes).unwrap();
    refusal(node.ask(&Request::Undefine {
        volume: "v".into(),
        checkpoint: None,
        membership: None,
    }));
    assert!(found(&node).is_some());
    fs::remove_dir(notes).unwrap();
    node.order("Undefine");
    assert_eq!(found(&node), None);
}

pub(crate) fn a_disk_that_is_in_use_for_a_moment_is_waited_for() {
    let [_primary, node] = running(Layout::Area);
    node.order("Down");
    let other = node.disk();
    other.lock().unwrap();
    std::thread::scope(|scope| {
        let up = scope.spawn(|| node.order("Up"));
        #[expect(clippy::disallowed_methods, reason = "the time of the use is what is tested")]
        std::thread::sleep(std::time::Duration::from_millis(200));
        drop(other);
        up.join().unwrap();
    });
}

/// Runs `change` while the primary is written to, and checks that the data and its checksums are
/// there after a reinstallation.
fn survives(mut node: Node, change: impl FnOnce(&mut Node)) {
    node.client().fill(0, 4 * MIB, 1);
    node.order("Down");
    node.order("Up");
    node.promote();
    let (mut client, stop) = (node.client(), AtomicBool::new(false));
    let last = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            (0..=u8::MAX).cycle().find(|seed| {
                client.fill(8 * MIB, MIB, *seed);
                stop.load(Ordering::Acquire)
            })
        });
        let changed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| change(&mut node)));
        stop.store(true, Ordering::Release);
        changed.unwrap();
        writer.join().unwrap().unwrap()
    });
    let size = node.spec.size_bytes;
    node.client().fill(SIZE, size - SIZE, 3);
    node.order("Down");
    node.put_on_disk(4096, b"rot");
    reinstall(&mut node);
    assert_eq!(node.define(), Reply::Ok);
    node.order("Up");
    node.promote();
    let mut client = node.client();
    assert_eq!(client.read(4096, 4096), None, "the checksums have moved too");
    client.expect(8192, 4 * MIB - 8192, 1);
    client.expect(8 * MIB, MIB, last);
    client.expect(SIZE, size - SIZE, 3);
}

pub(crate) fn files_move_into_an_area_while_the_volume_is_written() {
    for_each(&[Layout::Labelled, Layout::Filled], |layout| {
        let [a] = running(layout);
        survives(a, |a| {
            a.spec.metadata_in_files = false;
            assert_eq!(a.define(), Reply::Ok);
            assert_eq!(a.status().metadata, Some(MetadataPlace::Files));
            a.order("Migrate");
            a.order("Migrate");
            assert_eq!(a.status().metadata, Some(MetadataPlace::Disk));
            let files = fs::read_dir(a.path("data/block")).unwrap().map(|f| f.unwrap().file_name());
            // The time of the promotion is stored in the background.
            let left = Vec::from_iter(files.filter(|f| !f.to_string_lossy().contains("promoted")));
            assert_eq!(left, ["v.disk"]);
        });
    });
}

pub(crate) fn the_area_moves_when_the_volume_outgrows_it() {
    let [a] = running(Layout::Area);
    survives(a, |a| {
        for size in [SIZE + 4096, 2 * SIZE] {
            a.spec.size_bytes = size;
            assert_eq!(a.define(), Reply::Ok);
        }
    });
}

/// Returns a primary whose disk was made for it, as a logical volume is.
fn on_a_disk_of(length: u64) -> Node {
    let [mut a] = crate::bed::nodes(Layout::Area, SIZE);
    a.set_disk_length(length);
    crate::bed::serve(std::slice::from_mut(&mut a));
    a
}

pub(crate) fn the_area_moves_on_a_disk_that_has_grown_only_a_little() {
    survives(on_a_disk_of(disk_bytes_for(SIZE)), |a| {
        a.spec.size_bytes = SIZE + 8192;
        a.set_disk_length(disk_bytes_for(a.spec.size_bytes));
        assert_eq!(a.define(), Reply::Ok);
        assert_eq!(a.status().metadata, Some(MetadataPlace::Disk));
    });
}

pub(crate) fn a_volume_that_grows_to_the_end_of_its_disk_goes_on_with_files() {
    for stopped in [false, true] {
        let mut a = on_a_disk_of(2 * SIZE);
        a.write_for_good(0, MIB, 1);
        a.order("Down");
        if !stopped {
            a.order("Up");
        }
        a.spec.size_bytes = 2 * SIZE;
        assert_eq!(a.define(), Reply::Ok);
        a.order("Up");
        assert_eq!((a.status().metadata, found(&a)), (Some(MetadataPlace::Files), None));
        a.promote();
        a.write_for_good(2 * SIZE - MIB, MIB, 2);
        a.cut_power();
        a.put_on_disk(4096, b"rot");
        a.start();
        a.order("Up");
        a.promote();
        let mut client = a.client();
        assert_eq!(client.read(4096, 4096), None, "the checksums have moved too");
        client.expect(8192, MIB - 8192, 1);
        client.expect(2 * SIZE - MIB, MIB, 2);
    }
}

pub(crate) fn a_stopped_volume_grows_only_if_its_disk_has_room() {
    let mut a = on_a_disk_of(SIZE + MIB);
    a.client().fill(0, SIZE, 1);
    a.order("Down");
    a.spec.size_bytes = 2 * SIZE;
    let refused = refusal(a.define());
    assert!(refused.contains(&(2 * SIZE).to_string()), "{refused}");
    a.set_disk_length(3 * SIZE);
    assert_eq!(a.define(), Reply::Ok);
    a.order("Up");
    assert_eq!(a.status().disk, DiskState::UpToDate);
    a.promote();
    a.client().fill(SIZE, SIZE, 1);
    a.client().expect(0, 2 * SIZE, 1);
    a.set_disk_length(4 * SIZE);
    a.wait("a pointer in the new last block", |_| found(&a).is_some());
    assert_eq!(found(&a).unwrap().size_bytes, 2 * SIZE);
}
