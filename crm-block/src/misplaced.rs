//! Notices that the path of one replica leads to the disk of another volume of this node. Names
//! such as `/dev/sdb` can change at a boot, also while a `--force` waits for the node.

use crate::area::DiskArea;
use crate::disk::Disk;
use crate::files;
use crate::identity::Label;
use crate::refusal::Refused;
use crate::store::{self, Places, own_disk};
use crm_host::are_aliases;
use crm_proto::block::VolumeSpec;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Returns the area of this node's replica of a volume, if `disk` has it.
fn area(places: &Places, spec: &VolumeSpec, disk: &Arc<Disk>) -> io::Result<Option<DiskArea>> {
    let found = DiskArea::find(disk, places.memory(&spec.name).area_end)?;
    Ok(found.filter(|area| area.definition.is_of(spec)))
}

fn has_label(spec: &VolumeSpec, disk: &Disk) -> io::Result<bool> {
    Ok(Label::read(disk, spec.size_bytes)?.is_some_and(|label| label.is_of(spec)))
}

/// Returns whether a volume has its data at its own path. One that has found a blank disk there
/// starts on it, but has none.
fn is_in_place(places: &Places, spec: &VolumeSpec) -> Result<bool, Refused> {
    let disk = Arc::new(Disk::open_to_read(Path::new(own_disk(spec)))?);
    if let Some(area) = area(places, spec, &disk)? {
        return Ok(area.replica()?.is_some_and(|replica| replica.consistent));
    }
    let is_own = has_label(spec, &disk)? || places.memory(&spec.name).hardware == disk.hardware();
    let config = store::config(spec).map_err(|why| Refused::new("invalid", why))?;
    match files::open_meta(&places.meta(&spec.name))?.filter(|_| is_own) {
        Some(meta) => Ok(meta.metadata(&config)?.is_ok_and(|stored| stored.head.consistent)),
        None => Ok(false),
    }
}

/// Refuses `disk` for `spec` if another volume uses or lacks it. A volume that has its data on
/// another disk has only left this one behind. The disks of pools never change their names.
pub(crate) fn refuse(places: &Places, spec: &VolumeSpec, disk: &Arc<Disk>) -> Result<(), Refused> {
    if spec.thin {
        return Ok(());
    }
    // A disk that its volume fills has no label. It is known only by its id.
    let id = disk.hardware().filter(|id| places.memory(&spec.name).hardware.as_ref() != Some(id));
    let is_known_to =
        |name: &str| places.memory(name).unlabelled().any(|one| Some(one) == id.as_ref());
    let holds = |other: &VolumeSpec| {
        let known = is_known_to(&other.name);
        Ok::<_, io::Error>(known || area(places, other, disk)?.is_some() || has_label(other, disk)?)
    };
    let stored = places.definitions()?;
    if let Some((name, why)) = stored.unreadable.iter().find(|(name, _)| is_known_to(name)) {
        let why = format!("{} was a disk of the volume `{name}`; {why}", own_disk(spec));
        return Err(Refused::new("foreign-disk", why));
    }
    for (other, _) in stored.read {
        // What cannot be read proves neither an owner nor another copy.
        if other.name == spec.name || other.thin || !holds(&other).is_ok_and(|is| is) {
            continue;
        }
        let path = own_disk(spec);
        let its = own_disk(&other);
        let VolumeSpec { name, me, .. } = &other;
        // Of two volumes with the same path, one is about to be removed.
        let (what, astray) = if are_aliases(path, its) {
            (format!("{path} is {its}, the disk of the volume `{name}`"), &spec.name)
        } else if is_in_place(places, &other).is_ok_and(|is| is) {
            continue;
        } else {
            (format!("{path} holds the data that the volume `{name}` lacks at {its}"), name)
        };
        let why = format!(
            "{what}. If the names of the disks have changed, use one that stays: \
             crm volume replace {astray} {me} --with {me}:/dev/disk/by-id/NAME"
        );
        return Err(Refused::new("foreign-disk", why));
    }
    Ok(())
}
