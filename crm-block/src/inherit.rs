//! Passes the checksums on a disk to the next volume that has its data: a clone of a snapshot, or a
//! deleted volume that comes back. Without them, damage would be copied over good replicas
//! (ADR-0051).

use crate::area::DiskArea;
use crate::disk::Disk;
use crate::region::Region;
use crate::released;
use crate::store::Places;
use crate::sums::{AT_ONCE, Shelf};
use crm_proto::block::VolumeSpec;
use crm_replica::bitmap::{BLOCK, PAGE, index};
use crm_replica::checksums::{self, place};
use crm_replica::meta::Stored;
use crm_replica::stamp::{Occasion, Stamp};
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// Stamps the disk of a replica whose volume is deleted, and whose area is released.
pub(crate) fn leave(disk: &Disk, area: &DiskArea, stored: &Stored, size: u64) -> io::Result<()> {
    if disk.length()? < size + BLOCK {
        return Err(io::Error::other("the disk has no room behind the volume"));
    }
    let head = &stored.head;
    let unsure = match (head.clean, head.consistent) {
        (true, _) => Vec::new(),
        (false, true) => stored.logged.iter().map(|extent| *extent..extent + 1).collect(),
        // A resync writes outside of the activity log.
        (false, false) => std::iter::once(0..u32::MAX).collect(),
    };
    let occasion = Occasion::Deletion(released::hash(disk, size)?);
    area.stamp(occasion, size, unsure.into_iter().collect())?;
    disk.flush()
}

/// Finds the stamp that describes the data of a new replica.
pub(crate) fn find(places: &Places, spec: &VolumeSpec, disk: &Disk) -> io::Result<Option<Stamp>> {
    let former = released::former_size(places, spec);
    // A disk that has had a volume is no longer what it was cloned from.
    let origin = spec.cloned_from.filter(|_| spec.first_checkpoint == 0);
    let read = |at: Range<u64>| Ok(disk.read(at.start, index(at.end - at.start))?.to_vec());
    let length = disk.length()?;
    match (former, origin) {
        (Some(size), _) => {
            let deletion = Occasion::Deletion(released::hash(disk, size)?);
            Stamp::find(size, length, read, |occasion| occasion == deletion)
        }
        (None, Some(one)) => Stamp::find(one.size_bytes, length, read, |occasion| {
            occasion.is_of(one.id, one.left_by_volume)
        }),
        (None, None) => Ok(None),
    }
}

/// Gives an area that is not stored yet the certain checksums that a stamp leads to. No stamp is
/// left, because the data is about to change. All is durable with the next flush.
pub(crate) fn pass(
    disk: &Arc<Disk>,
    stamp: Option<&Stamp>,
    to: &mut DiskArea,
    size: u64,
) -> io::Result<()> {
    let region = |part| Region::Disk(Arc::clone(disk), part);
    let remove = |at| region(at..at + BLOCK).clear(0..BLOCK, &|| {});
    if let Some(stamp) = stamp {
        remove(stamp.offset())?;
        // A second attempt must not take checksums that have been overwritten.
        disk.flush()?;
        if stamp.area == to.place() {
            to.set_salt(stamp.salt);
        } else if stamp.area.sums().start <= to.place().sums().start {
            let from = Shelf { region: region(stamp.area.sums()), salt: stamp.salt };
            copy(&from, &to.shelf(), checksums::extents(stamp.size.min(stamp.area.room)))?;
        }
        for run in stamp.unsure.runs() {
            to.shelf().region.clear(place(run.start)..place(run.end), &|| {})?;
        }
    }
    if Stamp::decode(&disk.read(size, PAGE)?).is_some() {
        remove(size)?;
    }
    // This also takes the space for the next stamp: volumes are deleted when a pool is full.
    disk.write(to.place().room, &[0; PAGE])
}

/// Copies checksums to a later place. The two may overlap, so the last ones go first.
fn copy(from: &Shelf, to: &Shelf, extents: u32) -> io::Result<()> {
    let mut starts = (0..extents.div_ceil(AT_ONCE)).rev().map(|part| part * AT_ONCE);
    starts.try_for_each(|start| to.save(&from.load(start..extents.min(start + AT_ONCE))?, &|| {}))
}
