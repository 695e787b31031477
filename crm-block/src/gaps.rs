//! Notes when this node has not served, so that `crmd` can count that in an incident.
//! [`crm_proto::gaps`] describes the file.

use crm_proto::gaps::{self, Gap, STILL_MS, What};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

/// Requests have waited if none has ended for this long, in milliseconds.
pub(crate) const WAIT_MS: u64 = 1_000;
/// Failed writes that are no further apart than this belong to one gap, in milliseconds.
const FAILING_MS: u64 = 10_000;
/// How many gaps are kept.
const KEPT: usize = 64;

/// The gaps that the file does not have yet. Those who serve requests must not wait for a file.
static NEW: Mutex<Vec<Gap>> = Mutex::new(Vec::new());

fn new() -> MutexGuard<'static, Vec<Gap>> {
    NEW.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Notes a gap that ends now.
pub(crate) fn note(what: What, lasted_ms: u64) {
    let until_ms = crm_host::wall_ms();
    add(&mut new(), Gap { what, from_ms: until_ms.saturating_sub(lasted_ms), until_ms });
}

/// Returns the gaps that the file does not have yet.
#[cfg(test)]
pub(crate) fn unwritten() -> Vec<Gap> {
    new().clone()
}

fn add(all: &mut Vec<Gap>, gap: Gap) {
    let fails = matches!(gap.what, What::Failed { .. });
    let goes_on = |old: &&mut Gap| {
        fails && old.what == gap.what && old.until_ms.abs_diff(gap.from_ms) <= FAILING_MS
    };
    if let Some(old) = all.iter_mut().rfind(goes_on) {
        old.until_ms = gap.until_ms;
    } else {
        all.drain(..all.len().saturating_sub(KEPT - 1));
        all.push(gap);
    }
}

/// A moment by the clock of the loops, which nobody sets, and by the wall clock.
#[derive(Debug, Clone, Copy)]
struct Moment {
    steady_ms: u64,
    wall_ms: u64,
}

/// Writes the file.
#[derive(Debug)]
pub(crate) struct Journal(Mutex<Option<Writer>>);

#[derive(Debug)]
struct Writer {
    run_dir: PathBuf,
    all: Vec<Gap>,
    /// `None` = the file lacks something.
    file: Option<File>,
    /// The last sign of life of this worker.
    last: Option<Moment>,
    /// That of the worker before it, by the wall clock.
    inherited_ms: Option<u64>,
    failing: bool,
}

impl Journal {
    /// Goes on with the file of a worker that has died, if there is one.
    pub(crate) fn open(run_dir: &Path) -> Self {
        Self(Mutex::new(Some(Writer::open(run_dir))))
    }

    fn lock(&self) -> MutexGuard<'_, Option<Writer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives a sign of life, and writes the new gaps.
    pub(crate) fn beat(&self) {
        let Some(writer) = &mut *self.lock() else { return };
        let now = Moment { steady_ms: crate::loops::now(), wall_ms: crm_host::wall_ms() };
        let gaps = std::mem::take(&mut *new());
        let error = writer.beat(now, gaps).err();
        if let Some(error) = error.as_ref().filter(|_| !writer.failing) {
            tracing::warn!(%error, "cannot note the waits of volumes, so incidents lack them");
        }
        writer.failing = error.is_some();
    }

    /// Removes the file, because the silence that follows is planned.
    pub(crate) fn close(&self) {
        if let Some(writer) = self.lock().take()
            && let Err(error) = crm_host::durable::remove(&gaps::path(&writer.run_dir))
        {
            tracing::warn!(%error, "the end of this worker will look like a hang");
        }
    }
}

impl Writer {
    fn open(run_dir: &Path) -> Self {
        let old = gaps::read(run_dir).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the waits that the last worker has noted");
            None
        });
        let (inherited_ms, all) = old.map(|old| (old.alive_ms, old.all)).unzip();
        let (run_dir, all) = (run_dir.to_owned(), all.unwrap_or_default());
        Self { run_dir, all, file: None, last: None, inherited_ms, failing: false }
    }

    fn beat(&mut self, now: Moment, mut gaps: Vec<Gap>) -> io::Result<()> {
        let silence = match self.last.replace(now) {
            Some(last) => Some((last.wall_ms, now.steady_ms.saturating_sub(last.steady_ms))),
            None => self.inherited_ms.map(|ms| (ms, now.wall_ms.saturating_sub(ms))),
        };
        if let Some((from_ms, lasted_ms)) = silence.filter(|(_, lasted_ms)| *lasted_ms >= STILL_MS)
        {
            gaps.push(Gap { what: What::Still, from_ms, until_ms: from_ms + lasted_ms });
        }
        for gap in gaps {
            add(&mut self.all, gap);
            self.file = None;
        }
        let time = UNIX_EPOCH + Duration::from_millis(now.wall_ms);
        if let Some(file) = &self.file {
            return file.set_modified(time);
        }
        // It ends with a reboot anyway, so it is not flushed.
        let path = gaps::path(&self.run_dir);
        let next = path.with_extension("gaps-new");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec(&self.all)?)?;
        file.set_modified(time)?;
        fs::rename(next, path)?;
        self.file = Some(file);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn beat(writer: &mut Writer, steady_ms: u64, wall_ms: u64) -> Vec<(u64, u64)> {
        writer.beat(Moment { steady_ms, wall_ms }, Vec::new()).unwrap();
        let read = gaps::read(&writer.run_dir).unwrap().unwrap();
        assert_eq!(read.alive_ms, wall_ms);
        read.all.iter().map(|gap| (gap.from_ms, gap.until_ms)).collect()
    }

    #[test]
    fn a_standstill_is_a_gap_and_a_step_of_the_clock_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = Writer::open(dir.path());
        assert_eq!(beat(&mut writer, 0, 10_000), []);
        assert_eq!(beat(&mut writer, 250, 70_000), []);
        assert_eq!(beat(&mut writer, 3_250, 73_000), [(70_000, 73_000)]);
    }

    #[test]
    fn the_next_worker_notes_the_gap_unless_the_last_one_ended_in_order() {
        let dir = tempfile::tempdir().unwrap();
        beat(&mut Writer::open(dir.path()), 0, 10_000);
        assert_eq!(beat(&mut Writer::open(dir.path()), 0, 14_500), [(10_000, 14_500)]);
        let journal = Journal::open(dir.path());
        journal.close();
        journal.beat();
        assert_eq!(beat(&mut Writer::open(dir.path()), 0, 30_000), []);
    }

    #[test]
    fn failed_writes_that_follow_each_other_are_one_gap() {
        let (mut all, what) = (Vec::new(), What::Failed { volume: "v".to_owned() });
        for ms in [1_000, 6_000, 12_000, 40_000] {
            add(&mut all, Gap { what: what.clone(), from_ms: ms, until_ms: ms });
        }
        let spans = Vec::from_iter(all.iter().map(|gap| (gap.from_ms, gap.until_ms)));
        assert_eq!(spans, [(1_000, 12_000), (40_000, 40_000)]);
    }
}
