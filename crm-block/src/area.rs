//! Finds, creates and releases the area at the end of a data disk. [`crm_replica::area`] has its
//! format.

use crate::disk::Disk;
use crate::refusal::Refused;
use crate::region::Region;
use crate::store::{self, Memory};
use crate::sums::Shelf;
use crm_proto::block::{
    DiskReport, FoundReplica, ReplicaSpec, VolumeSpec, disk_bytes_for, largest_volume,
};
use crm_replica::area::{self, Area, Label};
use crm_replica::bitmap::{BLOCK, PAGE, index};
use crm_replica::lineage::NEVER;
use crm_replica::meta::Piece;
use crm_replica::ranges::Ranges;
use crm_replica::stamp::{Occasion, Stamp};
use crm_replica::{Config, Generation};
use serde::{Deserialize, Serialize};
use std::io;
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;

/// What the label says about the replica: enough to define the volume again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) volume: String,
    pub(crate) node: String,
    pub(crate) day0: u64,
    /// It tells apart the clusters that have had a volume with this `day0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<NonZeroU64>,
    small_sectors: bool,
    device: String,
    pub(crate) replicas: Vec<ReplicaSpec>,
}

impl Definition {
    pub(crate) fn of(spec: &VolumeSpec) -> Self {
        Self {
            volume: spec.name.clone(),
            node: spec.me.clone(),
            day0: spec.day0,
            owner: spec.owner,
            small_sectors: spec.small_sectors,
            device: spec.device.clone(),
            replicas: spec.replicas.clone(),
        }
    }

    /// Returns whether it describes the replica of this node.
    pub(crate) fn is_of(&self, spec: &VolumeSpec) -> bool {
        (&self.volume, &self.node, self.day0) == (&spec.name, &spec.me, spec.day0)
    }
}

/// An area on its disk.
#[derive(Debug)]
pub(crate) struct DiskArea {
    disk: Arc<Disk>,
    label: Label,
    pub(crate) definition: Definition,
    /// The block before this offset is known to point to the area.
    pointed: u64,
}

/// Returns a new salt. It differs from that of files, and from `old`.
fn salt(old: u32) -> io::Result<u32> {
    let random = u32::try_from(store::random()? >> 32).unwrap_or(0);
    Ok(if random == old { !random } else { random }.max(1))
}

/// Returns the place for a new area on a disk of `length` bytes, if it has room behind `size`
/// bytes.
pub(crate) fn place(length: u64, size: u64) -> Option<Area> {
    let room = largest_volume(length);
    (room >= size).then_some(Area { room, end: length / BLOCK * BLOCK })
}

/// Returns where the metadata can move to for a volume of `size` bytes. An `old` area must stay
/// whole until the new one is in use. A file is enlarged for its first area if it holds the volume
/// itself, and for every area if this daemon has created it.
pub(crate) fn place_to_move(
    disk: &Disk,
    memory: &Memory,
    size: u64,
    old: Option<Area>,
) -> Result<Area, Refused> {
    let from = size.max(old.map_or(0, |old| old.end));
    let needed = disk_bytes_for(from);
    if (old.is_none() && disk.length()? >= size) || memory.has_created(disk) {
        disk.extend(needed)?;
    }
    let there = disk.length()?;
    place(there, from).ok_or_else(|| {
        let mib = needed.div_ceil(1 << 20);
        let why = format!(
            "the disk here has {there} bytes, and the volume needs {needed} with its metadata: \
             enlarge it to {mib} MiB or more"
        );
        Refused::new("no-space", why)
    })
}

impl DiskArea {
    /// Returns an area that is not stored yet.
    pub(crate) fn new(disk: &Arc<Disk>, area: Area, spec: &VolumeSpec) -> io::Result<Self> {
        let definition = Definition::of(spec);
        let text = serde_json::to_vec(&definition)?;
        let label = Label { seq: 1, area, salt: salt(0)?, definition: text };
        pieces(&label)?;
        Ok(Self { disk: Arc::clone(disk), label, definition, pointed: 0 })
    }

    /// Finds the area of a disk. `last_end` is where it ended when it was last used.
    pub(crate) fn find(disk: &Arc<Disk>, last_end: Option<u64>) -> io::Result<Option<Self>> {
        let found = area::find(disk.length()?, last_end, |range| {
            disk.read(range.start, index(range.end - range.start)).map(|bytes| bytes.to_vec())
        })?;
        let Some(label) = found else { return Ok(None) };
        let definition = serde_json::from_slice(&label.definition)?;
        Ok(Some(Self { disk: Arc::clone(disk), label, definition, pointed: 0 }))
    }

    /// Says that the stored checksums describe the disk as it is now, except for some extents.
    pub(crate) fn stamp(
        &self,
        occasion: Occasion,
        size: u64,
        unsure: Ranges<u32>,
    ) -> io::Result<()> {
        let Label { area, salt, .. } = self.label;
        let (at, bytes) = Stamp { occasion, size, area, salt, unsure }.piece();
        self.disk.write(at, &bytes)
    }

    /// Lets an area that is not stored yet use the checksums of a former one in the same place.
    pub(crate) const fn set_salt(&mut self, salt: u32) {
        self.label.salt = salt;
    }

    pub(crate) const fn place(&self) -> Area {
        self.label.area
    }

    pub(crate) fn meta(&self) -> Region {
        Region::Disk(Arc::clone(&self.disk), self.place().meta())
    }

    pub(crate) fn shelf(&self) -> Shelf {
        let region = Region::Disk(Arc::clone(&self.disk), self.place().sums());
        Shelf { region, salt: self.label.salt }
    }

    fn put(&self, (at, bytes): &Piece) -> io::Result<()> {
        self.disk.write(*at, bytes)?;
        self.disk.flush()
    }

    fn relabel(&mut self, label: Label) -> io::Result<()> {
        let label = Label { seq: self.label.seq + 1, ..label };
        pieces(&label)?.iter().try_for_each(|piece| self.put(piece))?;
        self.label = label;
        Ok(())
    }

    /// Makes this the area of its disk, in one step. Its metadata must be durable.
    pub(crate) fn take_over(&mut self, old: Option<Area>) -> io::Result<()> {
        self.relabel(self.label.clone())?;
        let area = self.place();
        let ends = [Some(area.end), old.map(|old| old.end)];
        ends.into_iter().flatten().try_for_each(|end| self.put(&area.pointer(end)))?;
        self.pointed = area.end;
        Ok(())
    }

    /// Makes the last block of a disk that was enlarged point to the area.
    pub(crate) fn keep_pointer(&mut self) -> io::Result<()> {
        let end = self.disk.length()? / BLOCK * BLOCK;
        if end != self.pointed && end >= self.place().end {
            let pointer = self.place().pointer(end);
            if self.disk.read(pointer.0, pointer.1.len())?[..] != pointer.1 {
                self.put(&pointer)?;
            }
            self.pointed = end;
        }
        Ok(())
    }

    /// Stores a changed definition.
    pub(crate) fn describe(&mut self, definition: Definition) -> io::Result<()> {
        if definition != self.definition {
            let text = serde_json::to_vec(&definition)?;
            self.relabel(Label { definition: text, ..self.label.clone() })?;
            self.definition = definition;
        }
        Ok(())
    }

    /// Makes all stored checksums invalid.
    pub(crate) fn void_sums(&mut self) -> io::Result<()> {
        self.relabel(Label { salt: salt(self.label.salt)?, ..self.label.clone() })
    }

    /// Removes the labels, so that the area is not found any more.
    pub(crate) fn release(&self) -> io::Result<()> {
        self.put(&self.place().release(None))
    }

    /// The same for a replica that is deleted. The disk still shows which cluster has used it last.
    pub(crate) fn release_for_good(&self) -> io::Result<()> {
        self.put(&self.place().release(self.definition.owner))
    }

    /// Describes the replica; `None` = its metadata is damaged.
    pub(crate) fn replica(self) -> io::Result<Option<FoundReplica>> {
        let Definition { volume, node, day0, owner, small_sectors, device, replicas } =
            self.definition.clone();
        let Some(index) = replicas.iter().position(|r| r.node == node) else { return Ok(None) };
        let room = self.place().room;
        let config = Config {
            index: crm_replica::ReplicaId(u8::try_from(index).map_err(io::Error::other)?),
            replicas: u8::MAX,
            size: room,
            room: Some(room),
            ..store::plain_config(day0)
        };
        let Ok(stored) = self.meta().metadata(&config)? else { return Ok(None) };
        let (head, hex) = (stored.head, |generation: &Generation| format!("{generation:016x}"));
        // A generation enters the history only when no replica is known to be still in it.
        let earlier = [&head.base].into_iter().chain(&head.bitmap).chain(&head.history);
        Ok(Some(FoundReplica {
            volume,
            node,
            day0,
            owner,
            size_bytes: head.size,
            small_sectors,
            device,
            replicas,
            generation: hex(&head.current),
            history: earlier.filter(|generation| **generation != NEVER).map(hex).collect(),
            checkpoint: head.progress.checkpoint,
            consistent: head.consistent,
            up_to_date: head.up_to_date,
        }))
    }
}

fn pieces(label: &Label) -> io::Result<[Piece; 2]> {
    let why = "the names and paths in the definition are too long for the label of the disk";
    label.pieces().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, why))
}

/// Reports what a disk holds. It only reads. `last_end` is as for [`DiskArea::find`].
pub(crate) fn inspect(path: &str, last_end: Option<u64>) -> Result<DiskReport, Refused> {
    if !Path::new(path).is_absolute() {
        return Err(Refused::new("invalid", format!("disk `{path}` is not an absolute path")));
    }
    let look = || {
        let disk = Arc::new(Disk::open_to_read(Path::new(path))?);
        let replica =
            DiskArea::find(&disk, last_end)?.map(DiskArea::replica).transpose()?.flatten();
        let bytes = disk.length()?;
        let last = (bytes / BLOCK).checked_sub(1).map(|last| disk.read(last * BLOCK, PAGE));
        Ok(DiskReport {
            bytes,
            largest_volume_bytes: largest_volume(bytes),
            replica,
            untouched: None,
            lacks_data: false,
            was_left: false,
            released_by: last.transpose()?.and_then(|block| area::released_by(&block)),
            content: None,
            target: crm_host::target_of(path),
        })
    };
    look().map_err(|error: io::Error| Refused::new("disk", format!("{path}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_replica::meta::Layout;

    #[test]
    fn metadata_and_checksums_fit_into_the_area_of_every_disk() {
        for size in (12..46).flat_map(|bits| [1 << bits, (1 << bits) + BLOCK, 3 << bits]) {
            let area = place(disk_bytes_for(size), size).unwrap();
            let (meta, sums) = (area.meta(), area.sums());
            assert!(meta.end - meta.start >= Layout::fixed(area.room).length(), "{size}");
            assert!(sums.end - sums.start >= crm_replica::checksums::length(area.room), "{size}");
            assert_eq!(place(disk_bytes_for(size) - 1, size), None);
        }
    }
}
