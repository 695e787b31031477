//! Looks at the disk of a replica whose metadata is in files. [`crm_replica::identity`] judges what
//! is found.
//!
//! A disk that is larger than the volume has a label behind it: the volume, the replica, and the id
//! that the metadata has for this disk. If the volume fills the disk, no label is written.

use crate::disk::Disk;
use crate::store::{Memory, own_disk};
use crate::sums::Sums;
use crm_proto::block::{DiskContent, VolumeSpec};
use crm_replica::activity::EXTENT_BLOCKS;
use crm_replica::bitmap::{BLOCK, PAGE, index, number};
use crm_replica::checksums::{self, Record};
use crm_replica::identity::{Evidence, Hardware, Labelled, Pins, Verdict};
use crm_replica::meta::Stored;
use serde::{Deserialize, Serialize};
use std::io;
use std::num::NonZeroU64;
use std::path::Path;
use std::process::{Command, Stdio};

const MAGIC: &[u8; 8] = b"CRMDISK1";
const LABEL: usize = 4096;
/// Number of blocks that are compared with their checksums, and how many of them in one extent.
const SAMPLES: usize = 256;
const OF_AN_EXTENT: usize = 16;
/// Number of extents that are searched for such blocks, besides the first [`FIRST`] ones, where
/// file systems keep their own data.
const LOOKS: u32 = 2048;
const FIRST: u32 = 16;

/// The label on a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) volume: String,
    pub(crate) node: String,
    pub(crate) day0: u64,
    /// An export that starts anew has the same `day0`, but none of this disk's data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_generation: Option<NonZeroU64>,
    pub(crate) disk: u64,
}

impl Label {
    pub(crate) fn of(spec: &VolumeSpec, disk: u64) -> Self {
        Self {
            volume: spec.name.clone(),
            node: spec.me.clone(),
            day0: spec.day0,
            first_generation: spec.first_generation,
            disk,
        }
    }

    /// Returns whether it names the replica of this node.
    pub(crate) fn is_of(&self, spec: &VolumeSpec) -> bool {
        *self == Self::of(spec, self.disk)
    }

    /// Removes the label behind a volume of `size` bytes, if it is one of this volume.
    pub(crate) fn remove(disk: &Disk, size: u64, volume: &str) -> io::Result<()> {
        if Self::read(disk, size)?.is_some_and(|label| label.volume == volume) {
            disk.write(size, &[0; LABEL])?;
            disk.flush()?;
        }
        Ok(())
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

/// Names a replica that was found on the disk of `spec`, and is another one.
pub(crate) fn replica_name(spec: &VolumeSpec, volume: &str, node: &str) -> String {
    if volume == spec.name && node == spec.me {
        return format!("a replica of an earlier volume `{volume}`");
    }
    format!("the replica of {node} of the volume `{volume}`")
}

/// What this node knows about the disk that it expects.
#[derive(Debug)]
pub(crate) struct Expected<'a> {
    pub(crate) spec: &'a VolumeSpec,
    pub(crate) memory: &'a Memory,
    /// `None` = the metadata is lost.
    pub(crate) stored: Option<&'a Stored>,
    pub(crate) sums: &'a Sums,
    /// `None` = no pins were kept.
    pub(crate) pins: Option<&'a Pins>,
}

impl Expected<'_> {
    /// Returns the size of the volume when the disk was last used.
    fn size(&self) -> u64 {
        self.stored.map_or(self.spec.size_bytes, |stored| stored.head.size)
    }

    fn label(&self, disk: &Disk) -> io::Result<Labelled> {
        Ok(match Label::read(disk, self.size())? {
            Some(label) if self.stored.is_some_and(|s| s.head.disk == label.disk) => Labelled::Same,
            Some(label) if label.is_of(self.spec) => Labelled::Earlier,
            Some(label) => Labelled::Other(replica_name(self.spec, &label.volume, &label.node)),
            None if self.memory.labelled || self.memory.area_end.is_some() => Labelled::Missing,
            None => Labelled::Never,
        })
    }

    /// Decides whether `disk` is the disk of this replica.
    pub(crate) fn recognise(&self, disk: &Disk) -> io::Result<Verdict> {
        let hardware = match &self.memory.hardware {
            None => Hardware::Unknown,
            known if *known == disk.hardware() => Hardware::Same,
            Some(_) => Hardware::Other,
        };
        let first = self.spec.first_generation.map_or(self.spec.day0, u64::from);
        let untouched = |s: &Stored| s.head.current.0 == first && s.hot.is_empty();
        let mut evidence = Evidence {
            label: self.label(disk)?,
            hardware,
            written: !self.stored.is_some_and(untouched),
            pinned: self.pins.is_some(),
            ..Evidence::default()
        };
        if evidence.label == Labelled::Never && hardware != Hardware::Same && self.is_unlike(disk) {
            return Ok(Verdict::Foreign("it holds other data".to_owned()));
        }
        // A block that cannot be read says nothing. It is repaired later.
        let sum_of = |block: u64| disk.read(block * BLOCK, PAGE).ok().map(|b| checksums::sum(&b));
        for pin in self.pins.map(Pins::all).unwrap_or_default() {
            sum_of(pin.block).into_iter().for_each(|is| evidence.pin(*pin, is));
        }
        if evidence.pins.same > 0 && evidence.pins.wrong == 0 && evidence.verdict() == Verdict::Own
        {
            return Ok(Verdict::Own);
        }
        for (block, record) in self.telling_blocks().take(SAMPLES) {
            sum_of(block).into_iter().for_each(|is| evidence.sample(record, is));
        }
        // On another disk, new metadata would overwrite what lies behind the volume.
        evidence.blank = match evidence.hardware == Hardware::Other && !self.spec.thin {
            true => !is_used(disk, self.spec.size_bytes)?,
            false => disk.used_blocks(self.size()).next().is_none(),
        };
        // Most blocks have to match then. It is not enough that no certain one differs.
        let has_changed = || self.memory.prepared.as_ref().is_some_and(|was| !was.are_on(disk));
        if hardware == Hardware::Unknown && !evidence.blank && has_changed() {
            evidence.hardware = Hardware::Other;
        }
        Ok(evidence.verdict())
    }

    /// Returns whether a disk has other data where the replica has never written. Pins alone do not
    /// tell that: those of a disk that came with its data are all at its start.
    fn is_unlike(&self, disk: &Disk) -> bool {
        let settled = self.stored.filter(|s| s.head.clean || s.head.consistent);
        let Some((stored, samples)) = settled.zip(self.memory.prepared.as_ref()) else {
            return false;
        };
        let unwritten = |block: u64| {
            let is_hot =
                u32::try_from(block / EXTENT_BLOCKS).is_ok_and(|at| stored.logged.contains(&at));
            (stored.head.clean || !is_hot) && self.sums.get(block..block + 1) == [Record::Unknown]
        };
        samples.contradict(disk, unwritten)
    }

    /// Returns blocks from all over the volume that are known not to be zero.
    fn telling_blocks(&self) -> impl Iterator<Item = (u64, Record)> {
        // A resync that was cut off has changed blocks outside of the activity log.
        let settled = self.stored.is_some_and(|s| s.head.clean || s.head.consistent);
        let extents = checksums::extents(self.size());
        let spread = (FIRST..extents).step_by(index(u64::from((extents / LOOKS).max(1))));
        (0..FIRST.min(extents)).chain(spread).flat_map(move |extent| {
            let first = u64::from(extent) * EXTENT_BLOCKS;
            let records = (first..).zip(self.sums.get(first..first + EXTENT_BLOCKS));
            let telling: Vec<_> = records.filter(|(_, record)| record.has_data()).collect();
            let step = telling.len().div_ceil(OF_AN_EXTENT).max(1);
            telling.into_iter().step_by(step).map(move |(block, record)| match record {
                Record::Certain(sum) if !settled => (block, Record::Hint(sum)),
                _ => (block, record),
            })
        })
    }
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

/// Returns whether a disk has any data that a volume of `size` bytes or its metadata would
/// overwrite. The label goes right behind the volume, and the area to the end of the disk.
pub(crate) fn is_used(disk: &Disk, size: u64) -> io::Result<bool> {
    let length = disk.length()? / BLOCK * BLOCK;
    let area = crate::area::place(length, size).map_or(length, |place| place.room);
    Ok([size, length].into_iter().any(|end| disk.used_blocks(end).next().is_some())
        || [0..size, size..area, area..length].into_iter().any(|part| disk.begins_with_data(part)))
}

/// Tells whether the disk of a replica has only zeroes. Any other content belongs to its volume,
/// and is not reported.
pub(crate) fn blank_replica(spec: &VolumeSpec) -> io::Result<Option<DiskContent>> {
    let disk = Disk::open_to_read(Path::new(own_disk(spec)))?;
    let size = spec.size_bytes;
    let has_data = disk.used_blocks(size).next().is_some() || disk.begins_with_data(0..size);
    Ok((!has_data).then_some(DiskContent::Blank))
}

/// Tells by samples what a disk holds.
pub(crate) fn content(path: &Path) -> io::Result<DiskContent> {
    let disk = Disk::open_to_read(path)?;
    let size = disk.length()? / BLOCK * BLOCK;
    if size == 0 || disk.used_blocks(size).next().is_none() {
        return Ok(DiskContent::Blank);
    }
    Ok(if signature(path)?.is_some() { DiskContent::Known } else { DiskContent::Raw })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_block_between_the_samples_of_a_large_file_is_found() {
        const SIZE: u64 = 1 << 39;
        for at in [SIZE / 3, SIZE + SIZE / 3, 2 * SIZE - (100 << 20)] {
            let file = tempfile::NamedTempFile::new().unwrap();
            file.as_file().set_len(2 * SIZE).unwrap();
            let disk = Disk::open(file.path()).unwrap();
            let at = at / BLOCK * BLOCK;
            disk.write(at, &[0; PAGE]).unwrap();
            assert!(!is_used(&disk, SIZE).unwrap());
            disk.write(at, &[7; PAGE]).unwrap();
            assert!(is_used(&disk, SIZE).unwrap(), "at {at}");
        }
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
