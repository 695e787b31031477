//! The file with the pins of a replica whose metadata is in files. [`Pins`] has the rules.

use crm_replica::bitmap::BLOCK;
use crm_replica::identity::Pins;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The pins of a volume that is up.
#[derive(Debug)]
pub(crate) struct PinFile {
    pins: Mutex<Pins>,
    /// Locked while it is written. `pins` is not.
    file: Mutex<File>,
    disk: u64,
}

/// Reads the pins that were stored for a disk; `None` = there is no valid file.
pub(crate) fn read(path: &Path, disk: u64) -> Option<Pins> {
    Pins::decode(&fs::read(path).ok()?, disk)
}

impl PinFile {
    /// Continues with the pins that [`read`] has returned, or stores that there are none.
    pub(crate) fn open(path: &Path, disk: u64, stored: Option<Pins>) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        crate::store::reserve(&file, BLOCK)?;
        let new = stored.is_none();
        let this = Self { pins: stored.unwrap_or_default().into(), file: file.into(), disk };
        // Also if they were read: a process that was killed may have left them in the page cache.
        this.store()?;
        if new {
            crm_host::durable::sync_dir(path)?;
        }
        Ok(this)
    }

    pub(crate) fn pins(&self) -> MutexGuard<'_, Pins> {
        self.pins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the pins of blocks durably, before the blocks are changed.
    pub(crate) fn release(&self, blocks: &Range<u64>) -> io::Result<()> {
        if !self.pins().release(blocks) {
            return Ok(());
        }
        let file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        // The thread that had the file may have done it.
        if self.pins().release(blocks) { self.write(&file) } else { Ok(()) }
    }

    /// Stores the pins durably.
    pub(crate) fn store(&self) -> io::Result<()> {
        self.write(&self.file.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn write(&self, file: &File) -> io::Result<()> {
        let (bytes, blocks) = self.pins().encode(self.disk);
        file.write_all_at(&bytes, 0)?;
        file.sync_data()?;
        self.pins().stored(blocks);
        Ok(())
    }
}
