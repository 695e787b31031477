//! Notices a disk that does not answer.
//!
//! Time is counted in ticks of the running process, so a pause of the process or the machine is one
//! tick. A disk that is slow but ends requests, or parts of them, does not count as hanging.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Ticks for which requests may wait while their disk makes no progress at all.
const WITHOUT_PROGRESS: u64 = 10;
/// Ticks for which one request may wait while others end.
const ONE_REQUEST: u64 = 60;

/// Which disk a request goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Data,
    /// The one with the files of the metadata.
    Files,
}

/// The requests that are in progress.
#[derive(Debug, Default, Clone)]
pub(super) struct Watch(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    tick: u64,
    next: u64,
    lanes: [Requests; 2],
    files_have_stalled: bool,
}

#[derive(Debug, Default)]
struct Requests {
    /// The tick of the last progress of each request, by its number.
    flying: BTreeMap<u64, u64>,
    /// The tick of the last progress of any request.
    progress: u64,
}

/// A request in progress. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Flight {
    watch: Watch,
    lane: Lane,
    number: u64,
}

impl State {
    fn stalled(&self, lane: Lane) -> bool {
        let Requests { flying, progress } = &self.lanes[lane as usize];
        let oldest = flying.values().min();
        oldest.is_some_and(|at| self.tick > (progress + WITHOUT_PROGRESS).min(at + ONE_REQUEST))
    }
}

impl Watch {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self, lane: Lane) -> Flight {
        let state = &mut *self.lock();
        let requests = &mut state.lanes[lane as usize];
        if requests.flying.is_empty() {
            requests.progress = state.tick;
        }
        state.next += 1;
        requests.flying.insert(state.next, state.tick);
        Flight { watch: self.clone(), lane, number: state.next }
    }

    pub(super) fn tick(&self) {
        let mut state = self.lock();
        state.tick += 1;
        state.files_have_stalled |= state.stalled(Lane::Files);
    }

    pub(super) fn is_stalled(&self) -> bool {
        let state = self.lock();
        state.stalled(Lane::Data) || state.stalled(Lane::Files)
    }

    pub(super) fn files_have_stalled(&self) -> bool {
        self.lock().files_have_stalled
    }

    pub(super) fn is_idle(&self) -> bool {
        self.lock().lanes.iter().all(|requests| requests.flying.is_empty())
    }
}

impl Flight {
    /// Notes that the disk has done the request.
    pub(super) fn finish(self) {
        let state = &mut *self.watch.lock();
        state.lanes[self.lane as usize].progress = state.tick;
    }

    /// Notes that the disk has done the request, or a part of it.
    pub(super) fn progress(&self) {
        let state = &mut *self.watch.lock();
        let requests = &mut state.lanes[self.lane as usize];
        requests.progress = state.tick;
        requests.flying.insert(self.number, state.tick);
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        self.watch.lock().lanes[self.lane as usize].flying.remove(&self.number);
    }
}

#[cfg(test)]
impl Watch {
    /// Lets the requests to the data disk wait for too long. No time passes for the files of the
    /// metadata, to which a running volume may be writing just now.
    pub(super) fn stall_data(&self) {
        let (state, ticks) = (&mut *self.lock(), ONE_REQUEST + 1);
        state.tick += ticks;
        let files = &mut state.lanes[Lane::Files as usize];
        files.progress += ticks;
        files.flying.values_mut().for_each(|at| *at += ticks);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the tick at which a request counts as hanging while `meanwhile` runs at each tick.
    fn stalls_at(meanwhile: impl Fn(&Watch, &Flight)) -> Option<u64> {
        let watch = Watch::default();
        (0..100).for_each(|_| watch.tick());
        let flight = watch.begin(Lane::Data);
        (1..500).find(|_| {
            meanwhile(&watch, &flight);
            watch.tick();
            watch.is_stalled()
        })
    }

    #[test]
    fn only_a_disk_without_progress_hangs() {
        assert_eq!(stalls_at(|_, _| {}), Some(11));
        assert_eq!(stalls_at(|watch, _| watch.begin(Lane::Files).progress()), Some(11));
        assert_eq!(stalls_at(|watch, _| drop(watch.begin(Lane::Data))), Some(11), "no I/O");
        assert_eq!(stalls_at(|watch, _| watch.begin(Lane::Data).progress()), Some(61));
        assert_eq!(stalls_at(|_, flight| flight.progress()), None);
    }
}
