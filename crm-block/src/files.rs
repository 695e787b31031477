//! Metadata and checksums in files of the data directory, for a replica without an area.

use crate::region::Region;
use crate::store::{self, MODE};
use crate::sums::Shelf;
use crm_host::durable;
use crm_replica::checksums;
use crm_replica::meta::{Layout, Piece};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Adds the path to an error.
pub(crate) fn named(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Opens the metadata file; `None` = there is none.
pub(crate) fn open_meta(path: &Path) -> io::Result<Option<Region>> {
    match OpenOptions::new().read(true).write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => Ok(Some(Region::File(other.map_err(named(path))?))),
    }
}

/// Creates or replaces the metadata file in one step.
pub(crate) fn replace_meta(path: &Path, layout: Layout, pieces: &[Piece]) -> io::Result<Region> {
    let replaced = durable::replace_with(path, MODE, |file| {
        store::reserve(file, layout.length())?;
        pieces.iter().try_for_each(|(at, bytes)| file.write_all_at(bytes, *at))
    });
    replaced.map_err(named(path))?;
    open_meta(path)?.ok_or_else(|| named(path)(io::ErrorKind::NotFound.into()))
}

/// Opens or creates the checksum file, with all the space for a volume of `size` bytes.
pub(crate) fn open_sums(path: &Path, size: u64) -> io::Result<Shelf> {
    let open = || {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false).open(path)?;
        if file.metadata()?.len() < checksums::length(size) {
            store::reserve(&file, checksums::length(size))?;
            file.sync_all()?;
            durable::sync_dir(path)?;
        }
        Ok(Shelf { region: Region::File(file), salt: 0 })
    };
    open().map_err(named(path))
}

/// Makes all checksums in a file invalid, durably.
pub(crate) fn void_sums(file: &File) -> io::Result<()> {
    let len = file.metadata()?.len();
    file.set_len(0)?;
    file.sync_all()?;
    store::reserve(file, len)?;
    file.sync_all()
}
