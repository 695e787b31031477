//! Remembers a fingerprint of the disk of a deleted volume. It shows later whether the disk is
//! untouched, so that the volume can come back with its data.
//!
//! The fingerprint covers the first MiB, where every file system, LVM and partition table leave a
//! trace when they are made or used, and blocks from all over the rest.

use crate::disk::Disk;
use crate::identity::signature;
use crate::store::{Places, own_disk};
use crm_proto::block::VolumeSpec;
use crm_replica::bitmap::{BLOCK, PAGE, index};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::Hasher;
use std::io;
use std::path::Path;

const HEAD_BYTES: u64 = 1 << 20;
const SAMPLES: u64 = 64;
/// `wipefs` clears a few bytes of one block. The fingerprint may have that block twice.
const WIPED_PAGES: usize = 2;
/// So many notes are kept in any case. Older ones stay as long as their disk is there.
const KEPT: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
struct Note {
    disk: String,
    day0: u64,
    size_bytes: u64,
    #[serde(flatten)]
    sums: Fingerprint,
    #[serde(default)]
    lacks_data: bool,
    /// The checkpoint that the disk had to have.
    checkpoint: Option<u64>,
    /// The volume had other replicas.
    #[serde(default)]
    had_peers: bool,
    /// The disk could not be seen then, so there is no fingerprint.
    #[serde(default)]
    was_unseen: bool,
    /// A thin disk does not have them, nor does the note of an older build.
    pages: Option<Pages>,
}

/// Tells a wipe from other writes.
#[derive(Debug, Serialize, Deserialize)]
struct Pages {
    /// A hash of each block of the fingerprint.
    hashes: Vec<u64>,
    had_signature: bool,
}

impl Pages {
    fn of(bytes: &[u8], path: &str) -> Self {
        let had_signature = matches!(signature(Path::new(path)), Ok(Some(_)));
        Self { hashes: bytes.chunks(PAGE).map(fnv_of).collect(), had_signature }
    }

    /// Returns whether a disk without a signature has got anything but zeroes since.
    fn is_written(&self, bytes: &[u8]) -> bool {
        let pages = bytes.chunks(PAGE).zip(&self.hashes);
        let new = pages.filter(|(page, hash)| !is_zero(page) && fnv_of(page) != **hash);
        new.count() > if self.had_signature { WIPED_PAGES } else { 0 }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Fingerprint {
    /// Blind to changes of a block that ends in its own CRC32C, as the superblock of ext4 does.
    #[serde(rename = "fingerprint")]
    crc: u32,
    /// FNV-1a of the same bytes. The notes of older builds do not have it.
    fnv: Option<u64>,
}

impl Fingerprint {
    fn of(bytes: &[u8]) -> Self {
        Self { crc: crc32c::crc32c(bytes), fnv: Some(fnv_of(bytes)) }
    }

    fn matches(&self, now: &Self) -> bool {
        self.crc == now.crc && self.fnv.is_none_or(|fnv| Some(fnv) == now.fnv)
    }
}

fn samples(disk: &Disk, size: u64) -> io::Result<Vec<u8>> {
    let mut bytes = disk.read(0, index(size.min(HEAD_BYTES)))?.to_vec();
    for sample in 0..SAMPLES {
        bytes.extend_from_slice(&disk.read(size / BLOCK * sample / SAMPLES * BLOCK, PAGE)?);
    }
    Ok(bytes)
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

fn fnv_of(bytes: &[u8]) -> u64 {
    let mut fnv = fnv::FnvHasher::default();
    fnv.write(bytes);
    fnv.finish()
}

/// Returns the fingerprint of the first `size` bytes of a disk as one number.
pub(crate) fn hash(disk: &Disk, size: u64) -> io::Result<u64> {
    samples(disk, size).map(|bytes| fnv_of(&bytes))
}

fn fingerprint(disk: &str, size: u64) -> io::Result<Fingerprint> {
    let bytes = samples(&Disk::open_to_read(Path::new(disk))?, size)?;
    Ok(Fingerprint::of(&bytes))
}

/// Returns the notes, oldest first. A damaged file only means that no disk counts as untouched.
fn notes(places: &Places) -> Vec<Note> {
    let bytes = std::fs::read(places.released()).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Notes the disk of a volume that is being deleted, and whether it has the whole data. Without
/// that answer the disk may be another one, and only its path is noted.
pub(crate) fn note(
    places: &Places,
    spec: &VolumeSpec,
    has_data: Option<bool>,
    checkpoint: Option<u64>,
) -> io::Result<()> {
    let (disk, day0, size_bytes) = (own_disk(spec), spec.day0, spec.size_bytes);
    let read = |_| samples(&Disk::open_to_read(Path::new(disk))?, size_bytes);
    let new = match has_data.map(read).transpose() {
        Ok(bytes) => Note {
            disk: disk.to_owned(),
            day0,
            size_bytes,
            was_unseen: bytes.is_none(),
            sums: bytes.as_deref().map(Fingerprint::of).unwrap_or_default(),
            pages: bytes.filter(|_| !spec.thin).map(|bytes| Pages::of(&bytes, disk)),
            lacks_data: has_data != Some(true),
            had_peers: spec.replicas.len() > 1,
            checkpoint,
        },
        // A broken disk must not hold up the deletion.
        Err(error) => {
            let volume = &spec.name;
            tracing::warn!(volume, %error, "this disk cannot bring the deleted volume back");
            return Ok(());
        }
    };
    // Volumes may be deleted at the same time.
    static FILE: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _alone = FILE.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let mut all = notes(places);
    // A volume that has come back has its data on the disk, but says so only after its first start.
    // With another checkpoint, it has been written since.
    let is_as_restored = |old: &Note| {
        let is_unused = checkpoint.is_none() || checkpoint == old.checkpoint;
        let is_same = is_unused && has_data == Some(false) && old.sums.matches(&new.sums);
        old.disk == disk && !old.lacks_data && is_same
    };
    if all.iter().any(is_as_restored) {
        return Ok(());
    }
    // The disks that it came back without may still be kept.
    let had_peers = all.iter().any(|old| old.day0 == day0 && old.had_peers);
    all.retain(|note| note.disk != disk);
    all.push(Note { had_peers: had_peers || new.had_peers, ..new });
    let old = ..all.len().saturating_sub(KEPT);
    all.extract_if(old, |note| !Path::new(&note.disk).exists()).for_each(drop);
    crm_host::durable::replace(&places.released(), &serde_json::to_vec(&all)?, 0o600)
}

/// Returns the day-0 generation of the deleted volume whose disk this is, unchanged, and whether it
/// lacked data.
pub(crate) fn untouched(places: &Places, disk: &str) -> Option<(u64, bool)> {
    matching(places, disk).map(|note| (note.day0, note.lacks_data))
}

/// Returns the size that a volume had when it was deleted, if it comes back on its unchanged disk
/// and is to keep its checksums. A fingerprint can miss that a person has written to the disk.
/// Without another replica, checksums could then only make those blocks unreadable.
pub(crate) fn former_size(places: &Places, spec: &VolumeSpec) -> Option<u64> {
    let note = matching(places, own_disk(spec))?;
    (note.day0 == spec.day0 && !note.lacks_data && note.had_peers).then_some(note.size_bytes)
}

/// Says what data a deleted volume has left on the disk of a new replica, if the log cannot guard
/// that: the data reaches beyond `room`, where the new metadata would go, or the disk had another
/// name, or it was not there at the deletion, or somebody has written to it since.
pub(crate) fn at_risk(
    places: &Places,
    spec: &VolumeSpec,
    disk: &Disk,
    room: u64,
    has_signature: bool,
) -> Option<String> {
    let own = own_disk(spec);
    let mut by_size = BTreeMap::new();
    notes(places).into_iter().rev().find_map(|note| {
        let Note { disk: path, size_bytes: size, .. } = &note;
        let is_here = path == own || crm_host::are_aliases(path, own);
        // A pool's disk never has another name, and a clone is meant to have the same data.
        if spec.thin && !is_here {
            return None;
        }
        let read = || samples(disk, *size).ok().map(|bytes| (Fingerprint::of(&bytes), bytes));
        let now = by_size.entry(*size).or_insert_with(read).as_ref();
        let is_same = !note.was_unseen && now.is_some_and(|(sums, _)| note.sums.matches(sums));
        let bytes = now.map(|(_, bytes)| bytes.as_slice());
        let has_moved =
            || is_same && !bytes.is_some_and(is_zero) && matching(places, path).is_none();
        if !(is_here || has_moved()) {
            return None;
        }
        let is_written = !(is_same || has_signature)
            && note.pages.as_ref().zip(bytes).is_some_and(|(pages, bytes)| pages.is_written(bytes));
        let has_data = match note.was_unseen {
            true => disk.hole(&(0..*size)) < *size,
            false => is_written || is_same && !note.lacks_data,
        };
        let what = if *size > room {
            format!(
                "perhaps a deleted volume of {size} bytes. Define this one anew with that size: \
                 with --force, its metadata overwrites a part of that data"
            )
        } else if is_written {
            "other data than a volume has left there, which may have no copy".to_owned()
        } else if note.was_unseen || note.day0 != spec.day0 && path != own {
            format!("data that a deleted volume may have left in {path}")
        } else {
            return None;
        };
        (has_signature && *size > room || has_data).then_some(what)
    })
}

fn matching(places: &Places, disk: &str) -> Option<Note> {
    let note = notes(places).into_iter().find(|note| note.disk == disk && !note.was_unseen)?;
    note.sums.matches(&fingerprint(disk, note.size_bytes).ok()?).then_some(note)
}

#[cfg(test)]
mod tests {
    use super::{HEAD_BYTES, Note, fingerprint};

    #[test]
    fn a_change_of_a_block_with_its_own_checksum_is_seen_and_old_notes_still_match() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("disk");
        let [before, after] = [1, 2].map(|byte| {
            let mut disk = vec![0; 1 << 20];
            disk[1024..2044].fill(byte);
            let sum = crc32c::crc32c(&disk[1024..2044]);
            disk[2044..2048].copy_from_slice(&sum.to_le_bytes());
            std::fs::write(&path, disk).unwrap();
            fingerprint(path.to_str().unwrap(), HEAD_BYTES).unwrap()
        });
        assert_eq!(before.crc, after.crc);
        assert!(before.matches(&before) && !before.matches(&after));
        let old = format!(r#"{{"disk":"d","day0":7,"size_bytes":1,"fingerprint":{}}}"#, before.crc);
        assert!(serde_json::from_str::<Note>(&old).unwrap().sums.matches(&before));
    }
}
