//! Stores everything that describes the data of a replica, in the order that a crash needs: first
//! the data is flushed, then come checksums and pins, and last the metadata that relies on them.

use crate::area::{Definition, DiskArea};
use crate::data::Data;
use crate::disk::Progress;
use crate::files;
use crate::region::Region;
use crate::sums::{AT_ONCE, Shelf};
use crm_replica::area::Area;
use crm_replica::bitmap::PAGE;
use crm_replica::checksums::Batch;
use crm_replica::meta::{self, Layout, Piece};
use crm_replica::ranges::Ranges;
use crm_replica::stamp::Occasion;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Number of pages that one round stores as hints.
const HINTS: usize = 64;
/// When memory is short, a round stores up to this many batches more. The log waits for it.
const CROWDED: usize = 16;
/// Number of pages in such a batch.
const BATCH: usize = AT_ONCE as usize;
/// Changed pages of cold extents are stored when there are this many, or after [`ROUNDS`] rounds.
/// A resync and a verification make them.
const COLD: usize = 256;
const ROUNDS: u32 = 5;
/// For how long a snapshot goes on storing checksums, and how many pages at a time. Writes wait.
const STAMPING: Duration = Duration::from_millis(30);
const STAMP_PAGES: usize = 16;

/// Where the metadata is.
#[derive(Debug)]
pub(crate) enum Home {
    /// In the file at this path.
    Files(PathBuf),
    Area(DiskArea),
}

/// Where the metadata is about to move, and where its checksums go.
#[derive(Debug)]
pub(crate) struct Next {
    pub(crate) home: Home,
    pub(crate) shelf: Shelf,
}

/// The metadata of a volume that is up. One thread uses it.
#[derive(Debug)]
pub(crate) struct Ledger {
    data: Arc<Data>,
    home: Home,
    meta: Region,
    /// Extents in the stored activity log.
    hot: Ranges<u32>,
    /// During a move, both places get all checksums.
    next: Option<Next>,
    /// Checksums were written since they were last made durable, perhaps by an earlier process.
    unsynced: bool,
    /// Rounds for which changed pages of cold extents have waited.
    waited: u32,
}

impl Ledger {
    pub(crate) fn new(data: Arc<Data>, home: Home, meta: Region, hot: BTreeSet<u32>) -> Self {
        let hot = hot.into_iter().map(|extent| extent..extent + 1).collect();
        Self { data, home, meta, hot, next: None, unsynced: true, waited: 0 }
    }

    /// Returns the place of the area, if the metadata is in one.
    pub(crate) const fn area(&self) -> Option<Area> {
        match &self.home {
            Home::Files(_) => None,
            Home::Area(area) => Some(area.place()),
        }
    }

    /// Writes metadata durably.
    pub(crate) fn write(&mut self, pieces: &[Piece], progress: Progress<'_>) -> io::Result<()> {
        self.prepare(pieces, progress)?;
        self.meta.store(pieces, progress)
    }

    /// Replaces all metadata in one step: by a new file, or in the place of [`Self::begin_move`].
    pub(crate) fn replace(
        &mut self,
        layout: Layout,
        pieces: &[Piece],
        progress: Progress<'_>,
    ) -> io::Result<()> {
        self.prepare(pieces, progress)?;
        let Some(Next { mut home, shelf }) = self.next.take() else {
            let Home::Files(path) = &self.home else {
                return Err(io::Error::other("the metadata has no new area to move to"));
            };
            self.meta = files::replace_meta(path, layout, pieces)?;
            return Ok(());
        };
        self.meta = match &mut home {
            Home::Area(area) => {
                area.meta().store(pieces, progress)?;
                area.take_over(self.area())?;
                area.meta()
            }
            Home::Files(path) => {
                shelf.region.sync()?;
                let meta = files::replace_meta(path, layout, pieces)?;
                // An area counts before files, so this is the switch.
                if let Home::Area(old) = &self.home {
                    old.release()?;
                }
                meta
            }
        };
        self.data.sums.set_shelf(shelf);
        self.data.set_pins(None);
        self.home = home;
        Ok(())
    }

    /// Stores what the pieces rely on. A new activity log no longer names some extents, and a new
    /// superblock may record how far a resync has come: both need the checksums of all extents
    /// outside the log.
    fn prepare(&mut self, pieces: &[Piece], progress: Progress<'_>) -> io::Result<()> {
        let logged = pieces.iter().find_map(meta::logged);
        let head = pieces.iter().any(meta::is_head);
        if logged.is_none() && !head {
            return Ok(());
        }
        if let Some(extents) = logged {
            self.hot = extents;
        }
        let pins = self.data.pins().filter(|file| head && file.pins().choose());
        // After a clean stop, all checksums count as certain.
        let clean = pieces.iter().any(meta::is_clean_head);
        self.settle(Settle { all: clean, flush: pins.is_some() }, progress)?;
        if let Some(file) = pins {
            file.pins().flushed();
            file.store()?;
        }
        Ok(())
    }

    /// Makes the stored checksums of the cold extents certain and durable.
    fn settle(&mut self, how: Settle, progress: Progress<'_>) -> io::Result<()> {
        let hot = if how.all { Ranges::default() } else { self.hot.clone() };
        let leaving = self.data.sums.cache().leaving(&hot);
        // A wide log has more pages than fit into memory.
        for some in leaving.chunks(BATCH) {
            self.data.sums.load(some);
            self.store_cold(&hot, false, progress)?;
            self.data.sums.keep_budget(&mut self.data.sums.cache());
        }
        self.store_cold(&hot, how.flush, progress)?;
        self.waited = 0;
        self.sync_sums()
    }

    /// Stores the cold pages that are in memory. With `flush`, the data is flushed in any case.
    fn store_cold(
        &mut self,
        hot: &Ranges<u32>,
        flush: bool,
        progress: Progress<'_>,
    ) -> io::Result<()> {
        let mut batch = self.data.sums.cache().take_cold(hot);
        if (batch.flush || flush) && !self.data.flush_for_metadata() {
            let mut cache = self.data.sums.cache();
            cache.flush_failed();
            batch = cache.take_cold(hot);
        }
        self.apply(&batch, progress)
    }

    fn apply(&mut self, batch: &Batch, progress: Progress<'_>) -> io::Result<()> {
        if !(batch.clear.is_empty() && batch.pages.is_empty()) {
            self.unsynced = true;
            let next = self.next.as_ref().map(|next| &next.shelf);
            let shelf = self.data.sums.shelf();
            shelf.as_deref().into_iter().chain(next).try_for_each(|s| s.apply(batch, progress))?;
        }
        self.data.sums.cache().stored(batch);
        Ok(())
    }

    fn sync_sums(&mut self) -> io::Result<()> {
        if let Some(shelf) = self.data.sums.shelf().filter(|_| self.unsynced) {
            shelf.region.sync()?;
        }
        self.unsynced = false;
        Ok(())
    }

    /// Does a round of the work that nobody waits for.
    pub(crate) fn round(&mut self, progress: Progress<'_>) -> io::Result<()> {
        self.next_hints(HINTS, progress)?;
        for _ in 0..CROWDED {
            if self.data.sums.is_crowded() {
                self.next_hints(BATCH, progress)?;
            }
        }
        let cold = self.data.sums.cache().cold_pages(&self.hot);
        self.waited += u32::from(cold > 0);
        if cold >= COLD || self.waited >= ROUNDS {
            self.settle(Settle { all: false, flush: false }, progress)?;
        }
        match &mut self.home {
            Home::Files(_) => self.sync_sums(),
            // Hints in an area are as durable as the data, with its next flush.
            Home::Area(area) => area.keep_pointer(),
        }
    }

    /// Stores all hints at once, for the next process.
    pub(crate) fn store_hints(&mut self, progress: Progress<'_>) -> io::Result<()> {
        let batches = self.data.sums.cache().changed_extents().div_ceil(BATCH);
        (0..batches).try_for_each(|_| self.next_hints(BATCH, progress))
    }

    /// Stamps a volume of `size` bytes for a snapshot. The snapshot may not wait for a slow disk,
    /// so a first stamp comes at once, and a better one when more checksums are stored.
    pub(crate) fn stamp(
        &mut self,
        snapshot: u64,
        size: u64,
        progress: Progress<'_>,
    ) -> io::Result<()> {
        let stamp = |ledger: &Self| {
            let unsure = ledger.data.sums.cache().unsure();
            match &ledger.home {
                Home::Area(area) => area.stamp(Occasion::Snapshot(snapshot), size, unsure),
                Home::Files(_) => Err(io::Error::other("its checksums are not on its disk")),
            }
        };
        stamp(self)?;
        let began = Instant::now();
        let cold = self.data.sums.cache().cold_pages(&self.hot);
        if (1..=STAMP_PAGES).contains(&cold) {
            self.settle(Settle { all: false, flush: false }, progress)?;
        }
        let batches = self.data.sums.cache().changed_extents().div_ceil(STAMP_PAGES);
        for _ in 0..batches {
            self.next_hints(STAMP_PAGES, progress)?;
            if began.elapsed() > STAMPING {
                break;
            }
        }
        stamp(self)
    }

    /// Stores the hints of the `most` extents whose turn it is.
    fn next_hints(&mut self, most: usize, progress: Progress<'_>) -> io::Result<()> {
        let noted = self.data.sums.cache().next_noted(most);
        self.data.sums.load(&noted);
        let hints = self.data.sums.cache().take_hints(&self.hot, most);
        self.apply(&hints, progress)?;
        self.data.sums.keep_budget(&mut self.data.sums.cache());
        Ok(())
    }

    /// Discards all checksums and pins, durably.
    pub(crate) fn void(&mut self) -> io::Result<()> {
        let batch = self.data.sums.cache().forget_all();
        match (&mut self.home, self.data.sums.shelf().as_deref()) {
            (Home::Area(area), _) => {
                area.void_sums()?;
                self.data.sums.set_shelf(area.shelf());
            }
            (Home::Files(_), Some(Shelf { region: Region::File(file), .. })) => {
                files::void_sums(file)?;
            }
            (Home::Files(_), _) => {}
        }
        self.data.sums.cache().stored(&batch);
        self.data.pins().map_or(Ok(()), |pins| pins.release(&(0..u64::MAX)))
    }

    /// Stores a changed definition in the label of the area.
    pub(crate) fn describe(&mut self, definition: Definition) -> io::Result<()> {
        match &mut self.home {
            Home::Files(_) => Ok(()),
            Home::Area(area) => area.describe(definition),
        }
    }

    /// Begins a move to another place. [`Self::copy_sums`] and then [`Self::replace`] complete it.
    pub(crate) fn begin_move(&mut self, next: Next) -> io::Result<()> {
        if let Home::Area(area) = &mut self.home {
            area.keep_pointer()?;
        }
        self.next = Some(next);
        Ok(())
    }

    /// Copies the stored checksums of some extents to the new place.
    pub(crate) fn copy_sums(&self, extents: Range<u32>, progress: Progress<'_>) -> io::Result<()> {
        match (self.data.sums.shelf(), &self.next) {
            (Some(old), Some(next)) => next.shelf.save(&old.load(extents)?, progress),
            _ => Ok(()),
        }
    }

    /// Gives up a move that has not been completed. Returns the area that is in use.
    pub(crate) fn end_move(&mut self) -> Option<Area> {
        self.next = None;
        self.area()
    }

    /// Reads the first block of the metadata and writes it back, to see whether it works again.
    pub(crate) fn try_out(&self) -> io::Result<()> {
        self.meta.store(&[(0, self.meta.read(0, PAGE)?)], &|| {})
    }
}

/// What [`Ledger::settle`] does besides its least.
#[derive(Clone, Copy)]
struct Settle {
    /// Also the extents in the activity log.
    all: bool,
    /// Flushes the data even if no checksum needs it.
    flush: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk;
    use crate::sums::Sums;
    use crm_replica::activity::{EXTENT, EXTENT_BLOCKS, Image};
    use crm_replica::checksums::Record;

    /// More than two batches.
    const EXTENTS: u32 = 640;

    #[test]
    fn checksums_of_scattered_writes_are_merged_with_the_stored_ones() {
        let (dir, size) = (tempfile::tempdir().unwrap(), u64::from(EXTENTS) * EXTENT);
        let (path, layout) = (|name: &str| dir.path().join(name), Layout::new(size, 1));
        let sums = || Sums::new(files::open_sums(&path("sums"), size).ok(), BTreeSet::new());
        let firsts = || (0..EXTENTS).map(|extent| (u64::from(extent) * EXTENT_BLOCKS, extent + 1));
        Disk::create_missing(&path("disk"), EXTENT).unwrap();
        for (block, cools) in [(0, true), (1, false), (2, true)] {
            let data = Arc::new(Data::new(Disk::open(&path("disk")).unwrap().into(), sums(), 7));
            let meta = files::replace_meta(&path("meta"), layout, &[]).unwrap();
            let home = Home::Files(path("meta"));
            let mut ledger = Ledger::new(Arc::clone(&data), home, meta, BTreeSet::new());
            let wide = Image { shift: 6, zones: (0..EXTENTS >> 6).collect(), suspects: 0 };
            ledger.write(&meta::encode_zones(layout, 0, &wide), &|| {}).unwrap();
            firsts().for_each(|(first, sum)| data.sums.put(first + block, &[Record::Certain(sum)]));
            assert!(data.sums.cache().pages() < 20, "no page was loaded");
            if cools {
                ledger.write(&meta::encode_log(layout, 1, &[], 0), &|| {}).unwrap();
            } else {
                ledger.store_hints(&|| {}).unwrap();
            }
        }
        let stored = sums();
        for (first, sum) in firsts() {
            assert_eq!(stored.get(first..first + 3), [Record::Certain(sum); 3]);
        }
    }
}
