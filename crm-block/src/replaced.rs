//! Remembers the disks outside the pools that replicas have left for other ones. Such a disk keeps
//! its metadata, which does not show whether somebody has used it since.

use crate::disk::Disk;
use crate::store::{Places, own_disk};
use crm_host::{are_aliases, durable};
use crm_proto::block::VolumeSpec;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, PoisonError};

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

/// Notes that a replica has the disk in `new` now, and no longer the one in `old`.
pub(crate) fn note(places: &Places, old: Option<&VolumeSpec>, new: &VolumeSpec) -> io::Result<()> {
    static FILE: Mutex<()> = Mutex::new(());
    let _alone = FILE.lock().unwrap_or_else(PoisonError::into_inner);
    let before = paths(places)?;
    let mut all = before.clone();
    all.extend(old.filter(|old| !old.thin).map(|old| own_disk(old).to_owned()));
    all.retain(|path| !is_same(path, own_disk(new)));
    if all == before {
        return Ok(());
    }
    let text = String::from_iter(all.into_iter().map(|path| path + "\0"));
    durable::replace(&places.replaced(), text.as_bytes(), 0o600)
}

/// Returns whether the disk of a new replica is such a one, and not blank.
pub(crate) fn has_data(places: &Places, spec: &VolumeSpec, disk: &Disk) -> io::Result<bool> {
    Ok(paths(places)?.iter().any(|path| is_same(path, own_disk(spec)))
        && disk.used_blocks(spec.size_bytes).next().is_some())
}
