//! Limits a `--force` to the disk that its owner meant. The log keeps it until the replica starts,
//! and by then the path may lead to another disk. So it is carried out once, and ends at a boot.
//!
//! A lasting file has the newest one that this node has seen. A run note says that it still holds.

use crate::store::{self, Places};
use crm_host::{boot_id, durable};
use crm_proto::block::VolumeSpec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::{fs, io};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Permit {
    day0: u64,
    number: u64,
}

impl Permit {
    /// The disks of pools never change their names, and earlier builds send no number.
    fn of(spec: &VolumeSpec) -> Option<Self> {
        let number = spec.force_number.filter(|_| spec.overwrites() && !spec.thin)?;
        Some(Self { day0: spec.day0, number })
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether a definition may overwrite what its disk holds.
pub(crate) fn holds(places: &Places, spec: &VolumeSpec) -> io::Result<bool> {
    let Some(now) = Permit::of(spec) else { return Ok(spec.overwrites()) };
    let ([seen, note], open) = (places.permits(&spec.name), (boot_id()?, now));
    if read::<Permit>(&seen)?.is_some_and(|old| old.day0 == now.day0 && old.number >= now.number) {
        return Ok(read(&note)? == Some(open));
    }
    store::replace(&note, &serde_json::to_vec(&open)?)?;
    store::replace(&seen, &serde_json::to_vec(&now)?).map(|()| true)
}

/// Notes that the `--force` of a definition was carried out.
pub(crate) fn end(places: &Places, spec: &VolumeSpec) -> io::Result<()> {
    let [_, note] = places.permits(&spec.name);
    Permit::of(spec).map_or(Ok(()), |_| durable::remove(&note))
}

/// Removes the files of a volume that this node no longer has.
pub(crate) fn forget(places: &Places, volume: &str) -> io::Result<()> {
    let files = places.permits(volume);
    files.iter().filter(|path| path.exists()).try_for_each(|path| durable::remove(path))
}
