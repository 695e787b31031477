//! Confirms the checksums that a crash has turned into hints. They are dropped when their extent
//! leaves the activity log, and damage to those blocks could then be copied to the peers.

use super::Volume;
use crm_replica::activity::{EXTENT_BLOCKS, MOST_HOT};
use crm_replica::bitmap::{BLOCK, number};
use crm_replica::checksums::Record;
use crm_replica::{Disk, Event};
use std::io;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

/// Number of extents whose hints are kept in memory: 14 MiB, for 14 GiB of data.
const KEPT: usize = 4 * MOST_HOT;
/// Number of blocks that are read in one step. Writes to them wait.
const PIECE: usize = 256;
/// Pause between two looks at a step, and at a resync.
const STEP: Duration = Duration::from_millis(5);
const RESYNC: Duration = Duration::from_millis(500);

impl Volume {
    /// Begins to confirm the hints of these extents, in the background.
    pub(super) fn confirm_hints(&self, extents: Vec<u32>) {
        let ended = |volume: &Self, outcome: io::Result<()>| {
            if let Err(error) = outcome {
                tracing::info!(volume = volume.name, %error, "some blocks stay without checksums");
            }
        };
        if !extents.is_empty() {
            ended(self, self.spawn(move |volume| ended(volume, volume.confirm_all(&extents))));
        }
    }

    fn confirm_all(&self, extents: &[u32]) -> io::Result<()> {
        let mut pages = Vec::new();
        for &extent in extents {
            let shelf = self.data()?.sums.shelf().filter(|_| pages.len() < KEPT);
            let Some(shelf) = shelf else { break };
            pages.extend(shelf.load(extent..extent + 1)?);
        }
        for (extent, hints) in pages {
            let firsts = (u64::from(extent) * EXTENT_BLOCKS..).step_by(PIECE);
            firsts.zip(hints.chunks(PIECE)).try_for_each(|(at, some)| self.confirm(at, some))?;
        }
        Ok(())
    }

    /// Confirms the hints of the blocks from `first` on, and leaves half of the disk time to
    /// others.
    fn confirm(&self, first: u64, hints: &[u32]) -> io::Result<()> {
        while self.lock().engine.disk() == Disk::Inconsistent {
            self.rest(RESYNC)?;
        }
        if self.lock().engine.disk() == Disk::Diskless {
            return Err(io::Error::other("the disk has failed"));
        }
        let end = (self.spec().size_bytes / BLOCK).clamp(first, first + number(hints.len()));
        let records = self.data()?.sums.get(first..end);
        let open = |(record, hint): (&Record, &u32)| match record {
            Record::Certain(_) => 0,
            Record::Unknown | Record::Hint(_) => *hint,
        };
        let sums = Vec::from_iter(records.iter().zip(hints).map(open));
        if sums.iter().all(|sum| *sum == 0) {
            return Ok(());
        }
        let began = Instant::now();
        self.drive(self.lock(), Some(Event::Certify { offset: first * BLOCK, sums }));
        while self.lock().engine.is_certifying() {
            self.rest(STEP)?;
        }
        self.rest(began.elapsed().min(RESYNC))
    }

    /// Pauses. Fails if the volume has stopped.
    fn rest(&self, pause: Duration) -> io::Result<()> {
        drop(self.ended.wait_timeout(self.lock(), pause).unwrap_or_else(PoisonError::into_inner));
        if self.is_stopped() { Err(super::is_down()) } else { Ok(()) }
    }
}
