//! A base and its increments give the snapshot, wherever the streams are cut or damaged.

use super::*;
use proptest::prelude::*;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

const BLOCK: u64 = 4096;

/// Writes of runs of blocks: the first one, their number, and their byte.
type Writes = Vec<(u64, u64, u8)>;

fn writes() -> impl Strategy<Value = Writes> {
    prop::collection::vec((0..600_u64, 1..40_u64, 0..3_u8), 0..4)
}

/// Makes a sparse file as a replica has it: with other bytes behind the volume.
fn snapshot(path: &Path, size: u64, history: &[Writes]) -> Image {
    let file = File::create(path).unwrap();
    for (first, count, byte) in history.concat() {
        file.write_all_at(&vec![byte; usize::try_from(count * BLOCK).unwrap()], first * BLOCK)
            .unwrap();
    }
    file.write_all_at(b"metadata", size).unwrap();
    Image::open(path, size).unwrap()
}

fn header(size_bytes: u64, from: u64) -> Header {
    let snapshot = Mark { name: "s".to_owned(), id: 1 };
    Header {
        volume: "r0".to_owned(),
        snapshot,
        base: None,
        size_bytes,
        small_sectors: false,
        from,
        copy: None,
    }
}

fn stream(new: &Image, base: Option<&Image>, header: &Header) -> Vec<u8> {
    let mut bytes = Vec::new();
    send(Writer::begin(&mut bytes, header).unwrap(), new, base, &mut |_| {}).unwrap();
    bytes
}

/// Returns the result, and the offset at which the next stream may begin.
fn take(bytes: &[u8], target: &Target) -> (Result<(), Error>, u64) {
    let mut done = 0;
    let mut stored = |offset| {
        done = offset;
        Ok(())
    };
    let result =
        Reader::begin(bytes).and_then(|(mut from, _)| receive(&mut from, target, &mut stored));
    (result, done)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: prop::test_runner::RngSeed::Fixed(32),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_base_and_its_increments_give_each_snapshot(
        history in prop::collection::vec(writes(), 1..4),
        spot: prop::sample::Index,
        cut: bool,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("target");
        fs::write(&path, vec![9; 3 << 20]).unwrap();
        let target = Target { file: File::options().write(true).open(&path).unwrap(), blank: false };
        let mut base = None;
        for (step, size) in (1..=history.len()).zip((640..).step_by(30).map(|blocks| blocks * BLOCK)) {
            let source = dir.path().join(step.to_string());
            let new = snapshot(&source, size, &history[..step]);
            let mut bytes = stream(&new, base.as_ref(), &header(size, 0));
            if let Some(base) = &base {
                prop_assert!(base.fits(&mut Reader::begin(&bytes[..]).unwrap().0).unwrap());
            }
            let at = spot.index(bytes.len());
            if cut { bytes.truncate(at) } else { bytes[at] ^= 1 }
            let (result, done) = take(&bytes, &target);
            prop_assert!(result.is_err());
            take(&stream(&new, base.as_ref(), &header(size, done)), &target).0.unwrap();
            let size = usize::try_from(size).unwrap();
            prop_assert!(fs::read(&path).unwrap()[..size] == fs::read(&source).unwrap()[..size]);
            base = Some(new);
        }
    }
}

#[test]
fn a_sparse_terabyte_and_its_increment_have_only_their_data() {
    let (dir, size) = (tempfile::tempdir().unwrap(), 1 << 40);
    let history = [vec![(5, 2, 1), (1 << 27, 1, 2)], vec![(6, 1, 2)]];
    let base = snapshot(&dir.path().join("a"), size, &history[..1]);
    let new = snapshot(&dir.path().join("b"), size, &history);
    assert_eq!(stream(&base, None, &header(size, 0)).len() / 4096, 3);
    assert_eq!(stream(&new, Some(&base), &header(size, 0)).len() / 4096, 1);
}

#[test]
fn an_increment_fits_a_damaged_base_only_if_it_covers_the_damage() {
    let dir = tempfile::tempdir().unwrap();
    let size = 1 << 40;
    let with = |name, write| snapshot(&dir.path().join(name), size, &[vec![(0, 9, 1), write]]);
    let bytes = stream(&with("new", (4, 2, 2)), Some(&with("base", (4, 2, 1))), &header(size, 0));
    for (block, fits) in [(3, false), (4, true), (5, true), (6, false), (1 << 27, false)] {
        let (mut increment, _) = Reader::begin(&bytes[..]).unwrap();
        assert_eq!(with("damaged", (block, 1, 7)).fits(&mut increment).unwrap(), fits, "{block}");
    }
}

#[test]
fn a_stream_in_a_file_goes_on_behind_its_last_good_frame() {
    let (dir, size) = (tempfile::tempdir().unwrap(), 900 * BLOCK);
    let new = snapshot(&dir.path().join("a"), size, &[vec![(0, 800, 1)]]);
    let whole = stream(&new, None, &header(size, 0));
    let (mut read, _) = Reader::begin(&whole[..whole.len() / 2]).unwrap();
    while read.read().is_ok() {}
    let mut again = whole[..usize::try_from(read.length()).unwrap()].to_vec();
    assert!(again.len() > 1 << 20);
    send(Writer::resume(&mut again, &read), &new, None, &mut |_| {}).unwrap();
    assert!(again == whole);
}

#[test]
fn a_fingerprint_changes_with_the_data_and_not_with_its_holes() {
    let dir = tempfile::tempdir().unwrap();
    let of = |writes: Writes| {
        snapshot(&dir.path().join("disk"), 600 * BLOCK, &[writes]).fingerprint().unwrap()
    };
    let first = of(vec![(250, 20, 1)]);
    assert_eq!(first, of(vec![(0, 600, 0), (250, 20, 1)]));
    assert_ne!(first, of(vec![(251, 20, 1)]));
    assert_ne!(first, of(vec![(250, 20, 1), (599, 1, 1)]));
}
