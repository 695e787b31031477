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
use crm_replica::area::Area;
use crm_replica::bitmap::{BLOCK, index};
use crm_replica::checksums::{self, Occasion, Stamp, place};
use crm_replica::meta::Stored;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// Stamps the disk of a replica whose volume is being deleted.
pub(crate) fn leave(disk: &Disk, area: &DiskArea, stored: &Stored) -> io::Result<()> {
    let head = &stored.head;
    let unsure = match (head.clean, head.consistent) {
        (true, _) => Vec::new(),
        (false, true) => stored.logged.iter().map(|extent| *extent..extent + 1).collect(),
        // A resync writes outside of the activity log.
        (false, false) => std::iter::once(0..u32::MAX).collect(),
    };
    let occasion = Occasion::Deletion(released::hash(disk, head.size)?);
    area.stamp(occasion, head.size, unsure.into_iter().collect())
}

/// Finds the stamp that describes the data of a new replica. A disk that `has_area` may have been
/// used after a deletion began.
pub(crate) fn find(
    places: &Places,
    spec: &VolumeSpec,
    disk: &Disk,
    has_area: bool,
) -> io::Result<Option<Stamp>> {
    let origin = spec.cloned_from;
    let size = released::former_size(places, spec).or_else(|| Some(origin?.size_bytes));
    let Some(size) = size else { return Ok(None) };
    let read = |at: Range<u64>| Ok(disk.read(at.start, index(at.end - at.start))?.to_vec());
    Stamp::find(size, disk.length()?, read, |occasion| {
        Ok(match occasion {
            Occasion::Snapshot(id) => origin.is_some_and(|origin| origin.id == id),
            Occasion::Deletion(hash) => !has_area && released::hash(disk, size)? == hash,
        })
    })
}

/// Gives an area that is not stored yet the certain checksums that a stamp leads to. No stamp is
/// left, because the data is about to change. All is durable with the next flush.
pub(crate) fn pass(disk: &Arc<Disk>, stamp: Option<&Stamp>, to: &mut DiskArea) -> io::Result<()> {
    let region = |part| Region::Disk(Arc::clone(disk), part);
    let remove = |Area { room, .. }| region(room..room + BLOCK).clear(0..BLOCK, &|| {});
    if let Some(stamp) = stamp {
        remove(stamp.area)?;
        // A second attempt must not take checksums that have been overwritten.
        disk.flush()?;
        if stamp.area == to.place() {
            to.set_salt(stamp.salt);
        } else if stamp.area.sums().start <= to.place().sums().start {
            let from = Shelf { region: region(stamp.area.sums()), salt: stamp.salt };
            copy(&from, &to.shelf(), checksums::extents(stamp.size))?;
        }
        for run in stamp.unsure.runs() {
            to.shelf().region.clear(place(run.start)..place(run.end), &|| {})?;
        }
    }
    remove(to.place())
}

/// Copies checksums to a later place. The two may overlap, so the last ones go first.
fn copy(from: &Shelf, to: &Shelf, extents: u32) -> io::Result<()> {
    let mut starts = (0..extents.div_ceil(AT_ONCE)).rev().map(|part| part * AT_ONCE);
    starts.try_for_each(|start| to.save(&from.load(start..extents.min(start + AT_ONCE))?, &|| {}))
}
