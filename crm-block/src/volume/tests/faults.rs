//! Tests with disks that are replaced, damaged or hanging, on real files.

use super::*;
use std::fs::File;
use std::os::unix::fs::FileExt;

const SIZE: u64 = 64 << 20;

/// Two replicas in sync; the first one is primary.
fn pair(dir: &Path) -> (Node, Node) {
    let specs = specs(dir, &["alpha", "beta"], SIZE, true);
    let (a, b) = (Node::start(dir, &specs[0]), Node::start(dir, &specs[1]));
    a.wait_in_sync();
    b.wait_in_sync();
    a.volume.promote(&[]).unwrap();
    (a, b)
}

/// A primary that has no peers.
fn single(dir: &Path) -> Node {
    let node = Node::start(dir, &specs(dir, &["alpha"], SIZE, true)[0]);
    node.wait_in_sync();
    node.volume.promote(&[]).unwrap();
    node
}

fn end(a: &Node, b: &Node) {
    a.volume.demote().unwrap();
    a.stop();
    b.stop();
}

#[test]
fn a_blank_disk_in_the_place_of_a_replica_gets_all_data_and_a_missing_one_is_not_made() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = pair(dir.path());
    for at in 0..64 {
        ok(&a.write(at << 20, 7, 8192));
    }
    b.stop();
    a.wait_question();
    a.volume.drop_peers(&["beta".into()], 2);
    let disk = dir.path().join("beta.img");
    fs::remove_file(&disk).unwrap();
    assert!(crate::attach::open(&b.places, &b.spec).is_err());
    assert!(!disk.exists(), "a file system that is not mounted looks like this");
    let b = Node::start_with(dir.path(), &b.spec, Some(Arc::clone(&b.peers)));
    b.wait_in_sync();
    a.wait_in_sync();
    images_equal(dir.path(), &["alpha", "beta"]);
    end(&a, &b);
}

#[test]
fn a_damaged_block_is_read_from_the_peer_and_written_back() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = pair(dir.path());
    ok(&a.write(0, 7, 8192));
    ok(&a.io(Io::Flush));
    let disk = fs::OpenOptions::new().write(true).open(dir.path().join("alpha.img")).unwrap();
    disk.write_all_at(&[6], 5000).unwrap();
    disk.sync_all().unwrap();
    let read = a.io(Io::Read { offset: 0, len: 8192 });
    let data = read.recv_timeout(Duration::from_secs(20)).unwrap().unwrap().unwrap();
    assert_eq!(data[..], [7; 8192]);
    images_equal(dir.path(), &["alpha", "beta"]);
    end(&a, &b);
}

#[test]
fn a_disk_that_does_not_answer_is_given_up_and_the_volume_can_be_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = pair(dir.path());
    let _request = b.volume.watch.begin(watch::Lane::Data);
    b.volume.watch.stall_data();
    b.wait("the disk is given up", |s| s.disk == DiskState::Diskless);
    assert!(b.volume.status().problem.is_some_and(|why| why.ends_with(" failed")));
    a.wait_question();
    a.volume.drop_peers(&["beta".into()], 2);
    ok(&a.write(0, 7, 8192));
    end(&a, &b);
}

#[test]
fn a_read_that_hangs_on_the_disk_is_answered_by_the_peer() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = pair(dir.path());
    ok(&a.write(0, 7, 8192));
    let data = a.volume.data().unwrap();
    let (hangs, (sender, answer)) = (data.sums.cache(), channel());
    let done = move |read: io::Result<_>| sender.send(read.unwrap()).unwrap();
    a.volume.submit(Io::Read { offset: 0, len: 8192 }, Box::new(done));
    let request = a.volume.watch.begin(watch::Lane::Data);
    a.volume.watch.stall_data();
    a.wait("the disk is given up", |s| s.disk == DiskState::Diskless);
    a.volume.recorded();
    let read: Option<Buffer> = answer.recv_timeout(Duration::from_secs(20)).unwrap();
    assert_eq!(read.unwrap()[..], [7; 8192]);
    drop((hangs, request));
    end(&a, &b);
}

/// A slow request must not delay later requests from the same device.
#[test]
fn no_request_is_carried_out_on_the_thread_that_hands_it_over() {
    let dir = tempfile::tempdir().unwrap();
    let node = single(dir.path());
    ok(&node.write(0, 7, 8192));
    for io in [
        Io::Read { offset: 0, len: 8192 },
        Io::Write { offset: 0, data: Arc::new(AlignedBuf::zeroed(8192)), fua: false },
    ] {
        let (sender, ended_on) = channel();
        let done = move |_| sender.send(std::thread::current().id()).unwrap();
        node.volume.submit(io, Box::new(done));
        let thread = ended_on.recv_timeout(Duration::from_secs(20)).unwrap();
        assert_ne!(thread, std::thread::current().id());
    }
    node.volume.demote().unwrap();
    node.stop();
}

#[test]
fn a_new_volume_takes_no_disk_that_holds_something() {
    let dir = tempfile::tempdir().unwrap();
    let spec = specs(dir.path(), &["alpha"], SIZE, true).remove(0);
    let places = Places::at(dir.path().join("data"), dir.path().join("run"));
    places.prepare().unwrap();
    let prepare = |spec: &VolumeSpec| {
        crate::attach::prepare(&places, spec, false).map_err(|no| no.to_string())
    };
    // A swap area, and room for a label behind the volume.
    let disk = File::create(dir.path().join("alpha.img")).unwrap();
    disk.set_len(SIZE + 8192).unwrap();
    disk.write_all_at(&[1, 0, 0, 0, 255], 1024).unwrap();
    disk.write_all_at(b"SWAPSPACE2", 4086).unwrap();
    disk.sync_all().unwrap();
    let refused = prepare(&spec).unwrap_err();
    assert!(refused.contains("holds a signature of swap"), "{refused}");
    assert!(!places.meta("v").exists());
    prepare(&VolumeSpec { force: true, ..spec.clone() }).unwrap();
    disk.write_all_at(&[0; 8192], 0).unwrap();
    disk.sync_all().unwrap();
    let refused = prepare(&VolumeSpec { name: "w".into(), ..spec }).unwrap_err();
    assert!(refused.contains("holds the replica of alpha of the volume `v`"), "{refused}");
}

/// A file system that fills up later must not stop the volume.
#[test]
fn metadata_has_its_space_from_the_start() {
    use std::os::unix::fs::MetadataExt;
    let dir = tempfile::tempdir().unwrap();
    let spec = &specs(dir.path(), &["alpha"], SIZE, true)[0];
    let places = Places::at(dir.path().join("data"), dir.path().join("run"));
    places.prepare().unwrap();
    BackingDisk::create_missing(&dir.path().join("alpha.img"), SIZE).unwrap();
    crate::attach::prepare(&places, spec, false).unwrap();
    for file in [places.meta("v"), places.sums("v")] {
        let there = fs::metadata(&file).unwrap();
        assert!(there.len() > 0 && there.blocks() * 512 >= there.len(), "{}", file.display());
    }
}

#[test]
fn zeroing_with_fua_ends_when_it_is_durable() {
    let dir = tempfile::tempdir().unwrap();
    let node = single(dir.path());
    let len = 1 << 20;
    let durable = |io: Io| {
        ok(&node.io(io));
        !node.volume.data().unwrap().sums.cache().take_cold(&[].into()).flush
    };
    assert!(!durable(Io::Zero { offset: 0, len, fua: false }));
    assert!(durable(Io::Zero { offset: 0, len, fua: true }));
    assert!(durable(Io::Discard { offset: 0, len, fua: true }));
    node.volume.demote().unwrap();
    node.stop();
}

#[test]
fn no_flush_succeeds_while_the_failure_of_another_is_on_its_way() {
    let dir = tempfile::tempdir().unwrap();
    let node = single(dir.path());
    ok(&node.write(0, 7, 8192));
    node.volume.data().unwrap().unreported.store(1, std::sync::atomic::Ordering::SeqCst);
    assert!(node.io(Io::Flush).recv_timeout(Duration::from_secs(20)).unwrap().is_err());
}
