//! The right disk is never refused, and one that went back is never taken for the right one.

use crate::bed::{LIMIT, Layout, MIB, SIZE, for_each, nodes, refusal, running};
use crate::client::pattern;
use crate::common::eventually;
use crm_proto::block::{DiskState, MetadataPlace, Reply};
use std::fs;
use std::path::Path;

const ALL: &[Layout] = &[Layout::Area, Layout::Labelled, Layout::Filled];

pub(crate) fn old_hints_do_not_refuse_a_disk() {
    for_each(ALL, |layout| {
        let mut pair = running::<2>(layout);
        pair[0].write_for_good(0, 8 * MIB, 1);
        let sums = pair.each_ref().map(|node| fs::read(node.path("data/block/v.sums")).ok());
        pair[0].client().fill(0, 8 * MIB, 2);
        pair[0].kill_worker();
        pair[0].wait_in_sync();
        pair[0].client().fill(0, 8 * MIB, 3);
        pair.iter_mut().for_each(|node| node.cut_power());
        for (node, sums) in pair.iter_mut().zip(sums) {
            sums.inspect(|sums| fs::write(node.path("data/block/v.sums"), sums).unwrap());
            node.start();
        }
        pair.iter().for_each(|node| node.wait_in_sync());
        pair[1].promote();
        pair[1].client().expect(0, 8 * MIB, 3);
        assert!(pair.iter().all(|node| node.logged("lost its data") == 0));
    });
}

pub(crate) fn a_disk_that_went_back_gets_all_data() {
    for cleanly in [true, false] {
        for_each(ALL, |layout| {
            let [a, mut b] = running(layout);
            a.client().fill(0, 8 * MIB, 1);
            let snapshot = b.snapshot();
            a.write_for_good(MIB, MIB, 2);
            if cleanly {
                b.order("Down");
            }
            b.cut_power();
            a.go_on_alone();
            b.put_on_disk(0, &snapshot);
            b.join();
            b.wait_in_sync();
            assert!(b.on_disk(MIB, MIB) == pattern(MIB, MIB, 2));
            assert!(a.on_disk(0, SIZE) == b.on_disk(0, SIZE));
        });
    }
}

pub(crate) fn a_secondary_takes_another_device_at_once_but_no_other_disk() {
    let [_a, mut b] = running(Layout::Area);
    b.spec.device.push('2');
    assert_eq!(b.define(), Reply::Ok);
    b.wait_in_sync();
    b.spec.replicas[1].disk.push('2');
    assert!(refusal(b.define()).starts_with("busy"));
}

pub(crate) fn a_blank_volume_keeps_its_data() {
    for_each(ALL, |layout| {
        let [a, b] = running(layout);
        b.order("Down");
        a.go_on_alone();
        eventually("a new generation is stored", LIMIT, || a.request("Down") == Reply::Ok);
        a.order("Up");
        assert_eq!(a.status().disk, DiskState::UpToDate);
    });
}

pub(crate) fn a_disk_with_other_data_is_refused_and_a_blank_one_is_filled() {
    for_each(ALL, |layout| {
        let [a, b] = running(layout);
        a.client().fill(0, 2 * MIB, 1);
        b.order("Down");
        let length = b.disk().metadata().unwrap().len();
        fs::rename(b.path("disks/v"), b.path("disks/old")).unwrap();
        b.set_disk_length(length);
        b.put_on_disk(0, &pattern(0, 2 * MIB, 9));
        assert!(refusal(b.request("Up")).starts_with("foreign-disk"));
        b.put_on_disk(0, &vec![0; 2 << 20]);
        b.order("Up");
        b.wait_in_sync();
        assert!(b.on_disk(0, 2 * MIB) == pattern(0, 2 * MIB, 1));
    });
}

/// The files are those of a volume of 4 MiB whose first 64 KiB were filled with 7.
pub(crate) fn the_label_and_the_checksums_of_the_last_release_are_read() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/storage/8f64f37");
    let [mut a] = nodes(Layout::Area, 4 * MIB);
    fs::create_dir(a.path("data/block")).unwrap();
    for name in ["v.meta", "v.sums", "v.disk"] {
        fs::copy(sample.join(name), a.path("data/block").join(name)).unwrap();
    }
    a.set_disk_length(5 * MIB);
    a.put_on_disk(0, &[7; 65536]);
    a.put_on_disk(4 * MIB, &fs::read(sample.join("label")).unwrap());
    a.put_on_disk(4096, b"rot");
    a.join();
    assert_eq!(a.status().metadata, Some(MetadataPlace::Files));
    a.promote();
    assert_eq!([0, 4096].map(|at| a.client().read(at, 4096)), [Some(vec![7; 4096]), None]);
}
