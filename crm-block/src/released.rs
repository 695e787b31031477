//! Remembers a fingerprint of the disk of a deleted volume. It shows later whether the disk is
//! untouched, so that the volume can come back with its data.
//!
//! The fingerprint covers the first MiB, where every file system, LVM and partition table leave a
//! trace when they are made or used, and blocks from all over the rest.

use crate::disk::Disk;
use crate::store::{Places, own_disk};
use crm_proto::block::VolumeSpec;
use crm_replica::bitmap::{BLOCK, PAGE, index};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

const HEAD_BYTES: u64 = 1 << 20;
const SAMPLES: u64 = 64;
/// How many deleted volumes are remembered. The cluster's log knows as many.
const KEPT: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
struct Note {
    disk: String,
    day0: u64,
    size_bytes: u64,
    fingerprint: u32,
}

fn fingerprint(disk: &str, size: u64) -> io::Result<u32> {
    let disk = Disk::open_to_read(Path::new(disk))?;
    let head = crc32c::crc32c(&disk.read(0, index(size.min(HEAD_BYTES)))?);
    let mut places = (0..SAMPLES).map(|sample| size / BLOCK * sample / SAMPLES * BLOCK);
    places.try_fold(head, |sum, at| Ok(crc32c::crc32c_append(sum, &disk.read(at, PAGE)?)))
}

/// Returns the notes, oldest first. A damaged file only means that no disk counts as untouched.
fn notes(places: &Places) -> Vec<Note> {
    let bytes = std::fs::read(places.released()).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Notes the disk of a volume that is being deleted.
pub(crate) fn note(places: &Places, spec: &VolumeSpec) -> io::Result<()> {
    let (disk, size_bytes) = (own_disk(spec).to_owned(), spec.size_bytes);
    let fingerprint = fingerprint(&disk, size_bytes)?;
    // Volumes may be deleted at the same time.
    static FILE: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _alone = FILE.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let mut all = notes(places);
    all.retain(|note| note.disk != disk);
    all.push(Note { disk, day0: spec.day0, size_bytes, fingerprint });
    all.drain(..all.len().saturating_sub(KEPT));
    crm_host::durable::replace(&places.released(), &serde_json::to_vec(&all)?, 0o600)
}

/// Returns the day-0 generation of the deleted volume whose data a disk holds unchanged.
pub(crate) fn untouched(places: &Places, disk: &str) -> Option<u64> {
    let note = notes(places).into_iter().find(|note| note.disk == disk)?;
    (fingerprint(disk, note.size_bytes).ok()? == note.fingerprint).then_some(note.day0)
}
