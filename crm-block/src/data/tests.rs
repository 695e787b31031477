//! Tests of the data path on real files, and on a loop device where it needs a block device.

use super::*;
use crate::ledger::{Home, Ledger};
use crate::{files, pins};
use crm_replica::activity::EXTENT;
use crm_replica::checksums::{is_zero, sum};
use crm_replica::meta::{self, Layout};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const SIZE: u64 = 16 * EXTENT;
const NO_PROGRESS: Progress<'static> = &|| {};

/// A replica with its metadata in files.
struct Bed {
    dir: PathBuf,
    data: Arc<Data>,
    ledger: Ledger,
}

impl Bed {
    fn new(dir: &Path) -> Self {
        Disk::create_missing(&dir.join("disk"), SIZE).unwrap();
        Self::on(dir, Disk::open(&dir.join("disk")).unwrap(), &[])
    }

    /// Starts as after a crash with these extents in the activity log.
    fn on(dir: &Path, disk: Disk, hot: &[u32]) -> Self {
        let hot = BTreeSet::from_iter(hot.iter().copied());
        let shelf = files::open_sums(&dir.join("sums"), SIZE).unwrap();
        let data = Arc::new(Data::new(disk.into(), Sums::new(Some(shelf), hot.clone()), 7));
        let path = dir.join("pins");
        data.set_pins(Some(PinFile::open(&path, 5, pins::read(&path, 5)).unwrap()));
        let meta = files::replace_meta(&dir.join("meta"), Layout::new(SIZE, 1), &[]).unwrap();
        let ledger = Ledger::new(Arc::clone(&data), Home::Files(dir.join("meta")), meta, hot);
        Self { dir: dir.to_owned(), data, ledger }
    }

    fn crash(self, hot: &[u32]) -> Self {
        let Self { dir, data, ledger } = self;
        drop((data, ledger));
        Self::on(&dir, Disk::open(&dir.join("disk")).unwrap(), hot)
    }

    fn log(&mut self, hot: &[u32]) {
        self.ledger.write(&meta::encode_log(Layout::new(SIZE, 1), 0, hot, 0), NO_PROGRESS).unwrap();
    }

    fn block(&self, offset: u64) -> Checked {
        self.data.check(&(offset..offset + BLOCK))[0]
    }

    fn read(&self, offset: u64, len: usize) -> Result<AlignedBuf, ReadError> {
        self.data.read(offset, len, Reader::Application)
    }

    fn allocated(&self) -> u64 {
        std::fs::metadata(self.dir.join("disk")).unwrap().blocks() * 512
    }
}

#[test]
fn a_read_of_one_sector_finds_damage_in_another() {
    let dir = tempfile::tempdir().unwrap();
    let bed = Bed::new(dir.path());
    bed.data.write(EXTENT - 4608, &[7; 9728]).unwrap();
    let read = bed.read(EXTENT - 5120, 10752).unwrap();
    assert!(is_zero(&read[..512]) && read[512..10240] == [7; 9728] && is_zero(&read[10240..]));
    bed.data.disk.write(EXTENT + 4096 + 2048, &[8; 512]).unwrap();
    assert!(matches!(bed.read(EXTENT + 4096, 512), Err(ReadError::Damaged(1025))));
}

#[test]
fn a_hint_fails_only_strict_reads_and_becomes_certain_when_it_matches() {
    let dir = tempfile::tempdir().unwrap();
    let mut bed = Bed::new(dir.path());
    bed.log(&[0]);
    bed.data.write(0, &[1; 12288]).unwrap();
    bed.ledger.round(NO_PROGRESS).unwrap();
    bed.data.write(4096, &[2; 4096]).unwrap();
    let mut bed = bed.crash(&[0]);
    let (old, new) = (sum(&[1; PAGE]), sum(&[2; PAGE]));
    assert_eq!(bed.block(4096), Checked::Suspect { is: new, hint: old });
    assert!(bed.data.read(4096, 4096, Reader::Strict).is_err());
    bed.data.read(4096, 4096, Reader::Lenient).unwrap();
    bed.data.read(0, 4096, Reader::Strict).unwrap();
    bed.data.certify(4096, &[new, new]);
    bed.log(&[]);
    let bed = bed.crash(&[]);
    let blocks = [Checked::Good(old), Checked::Good(new), Checked::Unknown(old)];
    assert_eq!(bed.data.check(&(0..12288)), blocks);
}

#[test]
fn a_failed_write_leaves_no_checksum() {
    let dir = tempfile::tempdir().unwrap();
    let bed = Bed::new(dir.path());
    bed.data.write(0, &[1; 8192]).unwrap();
    let half =
        || bed.data.disk.write(0, &[2; 4096]).and_then(|()| Err(io::ErrorKind::StorageFull.into()));
    assert!(bed.data.change::<()>(&(0..2), half).is_err());
    assert_eq!(bed.block(0), Checked::Unknown(sum(&[2; PAGE])));
}

#[test]
fn a_lost_block_stays_lost_until_it_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let bed = Bed::new(dir.path());
    bed.data.lose(4096).unwrap();
    let bed = bed.crash(&[]);
    assert_eq!(bed.block(4096), Checked::Damaged { is: None, expected: None });
    bed.data.write(4096, &[1; 4096]).unwrap();
    assert_eq!(bed.block(4096), Checked::Good(sum(&[1; PAGE])));
}

#[test]
fn a_hole_ends_where_the_checksums_expect_data() {
    let dir = tempfile::tempdir().unwrap();
    let mut bed = Bed::new(dir.path());
    let at = 3 * EXTENT + 8192;
    bed.data.write(at, &[1; 4096]).unwrap();
    bed.data.disk.zero(at..at + BLOCK, NO_PROGRESS).unwrap();
    assert_eq!(bed.data.hole(&(0..SIZE)), at);
    bed.log(&[]);
    let mut bed = bed.crash(&[]);
    assert_eq!(bed.data.hole(&(0..SIZE)), at, "by the stored checksums");
    bed.data.zero(&(0..SIZE), NO_PROGRESS).unwrap();
    bed.log(&[]);
    assert!(is_zero(&std::fs::read(dir.path().join("sums")).unwrap()), "zeroes need none");
    assert_eq!(bed.crash(&[]).data.hole(&(0..SIZE)), SIZE);
}

#[test]
fn a_discard_writes_nothing_and_reads_as_zeroes_on_any_disk() {
    let dir = tempfile::tempdir().unwrap();
    drop(Bed::new(dir.path()));
    let plain = Disk::open(&dir.path().join("disk")).unwrap().limited(false, false);
    let mut bed = Bed::on(dir.path(), plain, &[]);
    bed.data.write(EXTENT, &[1; 8192]).unwrap();
    let before = bed.allocated();
    bed.data.discard(&(0..SIZE), NO_PROGRESS).unwrap();
    assert_eq!((bed.allocated(), bed.data.disk.read(EXTENT, 1).unwrap()[0]), (before, 1));
    bed.log(&[]);
    assert!(is_zero(&bed.crash(&[]).read(EXTENT, 8192).unwrap()));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test makes a loop device")]
fn a_thin_disk_that_cannot_zero_stays_thin() {
    let dir = tempfile::tempdir().unwrap();
    drop(Bed::new(dir.path()));
    let losetup = || std::process::Command::new("losetup");
    let made = losetup().args(["--find", "--show"]).arg(dir.path().join("disk")).output();
    let Some(made) = made.ok().filter(|made| made.status.success()) else {
        return eprintln!("SKIPPED: a loop device needs root");
    };
    let device = String::from_utf8(made.stdout).unwrap();
    let disk = Disk::open(Path::new(device.trim()));
    // The device goes away with its last user.
    assert!(losetup().args(["--detach", device.trim()]).status().unwrap().success());
    let disk = disk.unwrap();
    assert_eq!((disk.length().unwrap(), disk.zeroes_cheaply()), (SIZE, true));
    let bed = Bed::on(dir.path(), disk.limited(false, true), &[]);
    for empty in [Data::zero, Data::discard] {
        bed.data.write(EXTENT, &vec![1; 1 << 20]).unwrap();
        bed.data.flush().unwrap();
        empty(&bed.data, &(0..SIZE), NO_PROGRESS).unwrap();
        bed.data.flush().unwrap();
        assert!(bed.allocated() < 1 << 16, "{} bytes", bed.allocated());
        assert_eq!(bed.block(EXTENT), Checked::Good(ZERO));
    }
}
