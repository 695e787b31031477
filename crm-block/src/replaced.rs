//! Remembers the disks outside the pools that replicas have left for other ones, or while they were
//! unplugged. Such a disk keeps its metadata, which does not show whether somebody has used it
//! since.

use crate::area::DiskArea;
use crate::disk::Disk;
use crate::store::{Places, own_disk};
use crate::sums::Sums;
use crm_host::{are_aliases, durable};
use crm_proto::block::VolumeSpec;
use crm_replica::bitmap::{BLOCK, PAGE};
use crm_replica::checksums::{Record, sum};
use crm_replica::meta::Stored;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, PoisonError};

/// A new file, or a new file system, leaves a trace in this part of a disk.
const HEAD_BYTES: u64 = 1 << 20;

fn paths(places: &Places) -> io::Result<BTreeSet<String>> {
    match std::fs::read(places.replaced()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        read => {
            Ok(String::from_utf8_lossy(&read?).split_terminator('\0').map(str::to_owned).collect())
        }
    }
}

fn is_same(one: &str, other: &str) -> bool {
    one == other || are_aliases(one, other)
}

/// Notes that a replica has left the disk in `old`, and has taken the one in `new`.
pub(crate) fn note(
    places: &Places,
    old: Option<&VolumeSpec>,
    new: Option<&VolumeSpec>,
) -> io::Result<()> {
    static FILE: Mutex<()> = Mutex::new(());
    let _alone = FILE.lock().unwrap_or_else(PoisonError::into_inner);
    let before = paths(places)?;
    let mut all = before.clone();
    all.extend(old.filter(|old| !old.thin).map(|old| own_disk(old).to_owned()));
    all.retain(|path| new.is_none_or(|new| !is_same(path, own_disk(new))));
    if all == before {
        return Ok(());
    }
    let text = String::from_iter(all.into_iter().map(|path| path + "\0"));
    durable::replace(&places.replaced(), text.as_bytes(), 0o600)
}

pub(crate) fn was_left(places: &Places, disk: &str) -> io::Result<bool> {
    Ok(paths(places)?.iter().any(|path| is_same(path, disk)))
}

/// Returns whether the start of a disk differs from checksums that are certain. One bad block is
/// taken for damage, which must not keep a volume from starting. A file system changes several.
pub(crate) fn is_written(disk: &Disk, area: &DiskArea, stored: &Stored) -> bool {
    let head = &stored.head;
    let doubted = if head.clean { BTreeSet::new() } else { stored.logged.clone() };
    let sums = Sums::new(Some(area.shelf()), doubted);
    let records = (0..).zip(sums.get(0..head.size.min(HEAD_BYTES) / BLOCK));
    let differs = |&(block, record): &(u64, Record)| {
        let Record::Certain(known) = record else { return false };
        disk.read(block * BLOCK, PAGE).is_ok_and(|bytes| sum(&bytes) != known)
    };
    // A resync writes outside of the activity log.
    (head.clean || head.consistent) && records.filter(differs).count() > 1
}
