//! Recognises the data disk of a replica, so that a blank disk or one of another volume is never
//! taken for it.
//!
//! A disk that is larger than the volume has a label behind it: the volume, the replica, and the id
//! that the metadata has for this disk. If the volume fills the disk, no label is written. Such a
//! disk is recognised by checksums of some of its blocks, or, without checksums, by its hardware
//! id.

use crate::disk::Disk;
use crate::sums::Sums;
use crm_proto::block::VolumeSpec;
use crm_replica::bitmap::{index, number};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

const MAGIC: &[u8; 8] = b"CRMDISK1";
const LABEL: usize = 4096;

/// The label on a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) volume: String,
    pub(crate) node: String,
    pub(crate) day0: u64,
    pub(crate) disk: u64,
}

/// What this node stores about the disk besides the metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Memory {
    /// The disk has a label.
    pub(crate) labelled: bool,
    /// [`Disk::hardware`].
    pub(crate) hardware: Option<String>,
    /// Mask of replicas that belong to another node than when the volume was last up.
    #[serde(default)]
    pub(crate) renewed: u8,
    /// When each replica was last compared with this one, in milliseconds since the epoch, by node.
    #[serde(default)]
    pub(crate) verified: std::collections::BTreeMap<String, u64>,
}

/// What the metadata says about the disk that is expected.
#[derive(Debug, Clone, Default)]
pub(crate) struct ExpectedDisk {
    pub(crate) disk: u64,
    /// Size of the volume in bytes when the disk was last used.
    pub(crate) size: u64,
    /// Extents that may have been written after their checksums were stored.
    pub(crate) hot: BTreeSet<u32>,
    /// The volume has been written to.
    pub(crate) written: bool,
}

/// Whether a disk is the expected one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The disk of this replica.
    Own,
    /// The disk is blank or holds an older state of this replica: the replica has lost its data.
    Lost(String),
    /// The disk holds other data.
    Foreign(String),
}

impl Label {
    pub(crate) fn of(spec: &VolumeSpec, disk: u64) -> Self {
        Self { volume: spec.name.clone(), node: spec.me.clone(), day0: spec.day0, disk }
    }

    /// Reads the label of a disk, if it has one.
    pub(crate) fn read(disk: &Disk, size: u64) -> io::Result<Option<Self>> {
        if disk.length()? < size + number(LABEL) {
            return Ok(None);
        }
        let bytes = disk.read(size, LABEL)?;
        let sum = crc32c::crc32c(&bytes[12..]).to_le_bytes();
        if bytes[..8] != MAGIC[..] || bytes[8..12] != sum {
            return Ok(None);
        }
        let len = index(u64::from(u16::from_le_bytes([bytes[12], bytes[13]])));
        let text = bytes.get(14..14 + len).unwrap_or_default();
        serde_json::from_slice(text).map(Some).map_err(io::Error::from)
    }

    /// Writes the label behind the volume. Returns false when the volume fills the disk.
    pub(crate) fn write(&self, disk: &Disk, size: u64) -> io::Result<bool> {
        if disk.length()? < size + number(LABEL) {
            return Ok(false);
        }
        let text = serde_json::to_vec(self)?;
        let len = u16::try_from(text.len()).map_err(io::Error::other)?;
        let mut bytes = vec![0; LABEL];
        let room = bytes.get_mut(14..14 + text.len());
        room.ok_or_else(|| io::Error::other("the label is too long"))?.copy_from_slice(&text);
        bytes[12..14].copy_from_slice(&len.to_le_bytes());
        bytes[..8].copy_from_slice(MAGIC);
        let sum = crc32c::crc32c(&bytes[12..]).to_le_bytes();
        bytes[8..12].copy_from_slice(&sum);
        disk.write(size, &bytes)?;
        disk.flush()?;
        Ok(true)
    }
}

/// Decides whether `disk` is the disk of this replica.
pub(crate) fn recognise(
    disk: &Disk,
    spec: &VolumeSpec,
    (wanted, memory, sums): (&ExpectedDisk, &Memory, Option<&Sums>),
) -> io::Result<Verdict> {
    let size = wanted.size;
    if let Some(label) = Label::read(disk, size)? {
        if label.disk == wanted.disk {
            return Ok(Verdict::Own);
        }
        let Label { volume, node, .. } = &label;
        return Ok(if (volume, node, label.day0) == (&spec.name, &spec.me, spec.day0) {
            Verdict::Lost("it holds an earlier state of this replica".to_owned())
        } else {
            Verdict::Foreign(format!("it holds the replica of {node} of the volume `{volume}`"))
        });
    }
    let samples = sums.map(|sums| sums.sample(disk, &wanted.hot)).transpose()?.unwrap_or_default();
    let (same, all) = (samples.firm.0 + samples.loose.0, samples.firm.1 + samples.loose.1);
    if all > 0 && same * 2 >= all && !memory.labelled {
        // A few damaged blocks are repaired later. More differences mean a copy from another time.
        let wrong = samples.firm.1 - samples.firm.0;
        return Ok(if wrong > 2 + samples.firm.1 / 20 {
            Verdict::Lost("it holds an earlier state of this replica".to_owned())
        } else {
            Verdict::Own
        });
    }
    if disk.is_blank(size)? {
        let lost = all > 0 || memory.labelled || wanted.written;
        return Ok(if lost { Verdict::Lost("it is blank".to_owned()) } else { Verdict::Own });
    }
    let hardware = disk.hardware();
    let moved = memory.hardware.is_some() && hardware != memory.hardware;
    if all == 0 && !memory.labelled && !moved {
        return Ok(Verdict::Own); // set up by an earlier build, which stored nothing to compare
    }
    Ok(Verdict::Foreign("it holds other data".to_owned()))
}

/// Returns what `blkid` finds on a disk: a file system, LVM, RAID or a partition table.
#[expect(clippy::disallowed_methods, reason = "blkid alone, before any I/O of the volume")]
pub(crate) fn signature(path: &Path) -> io::Result<Option<String>> {
    let mut command = Command::new("blkid");
    command.args(["--probe", "--output", "export"]).arg(path).stdin(Stdio::null());
    let found =
        command.output().map_err(|e| io::Error::new(e.kind(), format!("run blkid: {e}")))?;
    let text = String::from_utf8_lossy(&found.stdout);
    let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let named = value("TYPE=").map(|t| format!("signature of {t}"));
    let table = || value("PTTYPE=").map(|t| format!("partition table ({t})"));
    match found.status.code() {
        Some(0) => Ok(named.or_else(table).or_else(|| Some("signature".to_owned()))),
        Some(2) => Ok(None), // nothing found
        Some(8) => Ok(Some("mixture of signatures".to_owned())),
        _ => Err(io::Error::other(String::from_utf8_lossy(&found.stderr).trim().to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_proto::block::ReplicaSpec;

    const SIZE: u64 = 8 << 20;

    fn spec(name: &str) -> VolumeSpec {
        VolumeSpec {
            name: name.to_owned(),
            size_bytes: SIZE,
            device: "/dev/drbd0".to_owned(),
            me: "alpha".to_owned(),
            replicas: vec![ReplicaSpec {
                node: "alpha".to_owned(),
                address: "127.0.0.1:1".to_owned(),
                disk: "/disk".to_owned(),
            }],
            day0: 7,
            assume_clean: false,
            small_sectors: false,
            recorded: false,
            create: true,
            verify_every_s: None,
            resync_rate: None,
            force: false,
            metadata_in_files: false,
        }
    }

    struct Bed {
        dir: tempfile::TempDir,
        sums: Sums,
        next: std::cell::Cell<u32>,
    }

    impl Bed {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let sums = Sums::open(&dir.path().join("sums"), SIZE).unwrap();
            Self { dir, sums, next: std::cell::Cell::new(0) }
        }

        /// Creates a disk with `room` bytes behind the volume, filled with a pattern (0 = blank).
        fn disk(&self, room: u64, pattern: u8) -> Disk {
            self.next.set(self.next.get() + 1);
            let path = self.dir.path().join(format!("disk{}", self.next.get()));
            Disk::create_missing(&path, SIZE + room).unwrap();
            let disk = Disk::open(&path, SIZE).unwrap();
            for block in 0..if pattern == 0 { 0 } else { 64_u64 } {
                disk.write(block * 4096, &[pattern.wrapping_add(block.to_le_bytes()[0]); 4096])
                    .unwrap();
            }
            disk
        }

        fn sum(&self, disk: &Disk) {
            for block in 0..64 {
                self.sums.wrote(block * 4096, &disk.read(block * 4096, 4096).unwrap());
            }
            self.sums.store_cold(&BTreeSet::new()).unwrap();
        }

        fn judge(&self, disk: &Disk, memory: &Memory) -> Verdict {
            let wanted = ExpectedDisk { disk: 5, size: SIZE, hot: BTreeSet::new(), written: true };
            recognise(disk, &spec("r0"), (&wanted, memory, Some(&self.sums))).unwrap()
        }
    }

    fn is_lost(verdict: &Verdict) -> bool {
        matches!(verdict, Verdict::Lost(_))
    }

    fn is_foreign(verdict: &Verdict) -> bool {
        matches!(verdict, Verdict::Foreign(_))
    }

    #[test]
    fn a_label_decides() {
        let bed = Bed::new();
        let memory = Memory { labelled: true, ..Memory::default() };
        let disk = bed.disk(8192, 3);
        assert!(Label::of(&spec("r0"), 5).write(&disk, SIZE).unwrap());
        assert_eq!(bed.judge(&disk, &memory), Verdict::Own);
        Label::of(&spec("r0"), 4).write(&disk, SIZE).unwrap();
        assert!(is_lost(&bed.judge(&disk, &memory)));
        Label::of(&spec("r1"), 5 << 9).write(&disk, SIZE).unwrap();
        assert!(is_foreign(&bed.judge(&disk, &memory)));
        assert!(is_lost(&bed.judge(&bed.disk(8192, 0), &memory)), "blank");
        assert!(is_foreign(&bed.judge(&bed.disk(8192, 3), &memory)), "no label, and not blank");
    }

    #[test]
    fn a_disk_without_room_is_recognised_by_its_blocks() {
        let bed = Bed::new();
        let memory = Memory::default();
        let disk = bed.disk(0, 3);
        assert!(!Label::of(&spec("r0"), 5).write(&disk, SIZE).unwrap());
        bed.sum(&disk);
        assert_eq!(bed.judge(&disk, &memory), Verdict::Own);
        disk.write(4096 * 4, &[77; 4096]).unwrap();
        assert_eq!(bed.judge(&disk, &memory), Verdict::Own, "a damaged block is repaired");
        for block in 0..20 {
            disk.write(4096 * block, &[77; 4096]).unwrap();
        }
        assert!(is_lost(&bed.judge(&disk, &memory)), "a copy from another time");
        assert!(is_lost(&bed.judge(&bed.disk(0, 0), &memory)), "blank");
        assert!(is_foreign(&bed.judge(&bed.disk(0, 90), &memory)), "of another volume");
    }

    #[test]
    fn a_disk_of_an_earlier_build_is_taken_as_it_is_unless_it_is_blank() {
        let bed = Bed::new();
        assert_eq!(bed.judge(&bed.disk(0, 3), &Memory::default()), Verdict::Own);
        assert!(is_lost(&bed.judge(&bed.disk(0, 0), &Memory::default())));
        let known = Memory { hardware: Some("another one".to_owned()), ..Memory::default() };
        assert!(is_foreign(&bed.judge(&bed.disk(0, 3), &known)));
    }

    #[test]
    fn signatures_are_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("disk");
        std::fs::write(&path, vec![0; 1 << 20]).unwrap();
        assert_eq!(signature(&path).unwrap(), None);
        let mut bytes = vec![0; 1 << 20];
        bytes[4086..4096].copy_from_slice(b"SWAPSPACE2");
        bytes[1024] = 1;
        bytes[1028] = 255;
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(signature(&path).unwrap().as_deref(), Some("signature of swap"));
    }
}
