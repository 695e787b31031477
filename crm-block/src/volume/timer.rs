//! Keeps time for a volume, on its event loop. It does no I/O, because it has to notice I/O that
//! hangs.

use super::Volume;
use crate::loops::{self, Next, Source, Why};
use crm_proto::block as proto;
use crm_replica::{Disk, Event};
use std::sync::Arc;

/// Length of a tick of the watch for hanging disks, in milliseconds.
const TICK_MS: u64 = 1000;
/// Ticks between two checks whether a scheduled verification is due.
const SCHEDULE: u64 = 60;
/// A volume is idle when its state machine has had no event for this long, in milliseconds.
const IDLE_MS: u64 = 30_000;
/// Ticks between two rounds of background work of an idle volume.
const IDLE_ROUND: u64 = 5;

/// It keeps the volume alive until that stops.
pub(super) struct Timer {
    volume: Arc<Volume>,
    ticks: u64,
    /// In the time of the loops.
    next_tick: u64,
    stalled: bool,
    failing: bool,
}

impl Timer {
    /// `random` spreads the work of volumes that start together.
    pub(super) fn new(volume: Arc<Volume>, random: u64) -> Self {
        let next_tick = loops::about(loops::now() + TICK_MS / 2 + random % TICK_MS);
        Self {
            volume,
            ticks: (random >> 32) % IDLE_ROUND,
            next_tick,
            stalled: false,
            failing: false,
        }
    }

    fn tick(&mut self) {
        let volume = &self.volume;
        self.ticks += 1;
        self.stalled = volume.look_at_disk(self.stalled);
        if self.failing != volume.write_error().is_some() {
            self.failing = !self.failing;
            volume.report();
        }
        if self.ticks.is_multiple_of(IDLE_ROUND) || volume.now() < volume.lock().active + IDLE_MS {
            volume.start_metadata();
        }
        if self.ticks.is_multiple_of(SCHEDULE) {
            volume.verify_if_due();
        }
    }
}

impl Source for Timer {
    fn run(&mut self, _: Why) -> Next {
        if self.volume.is_stopped() {
            return Next::End;
        }
        if loops::now() >= self.next_tick {
            self.next_tick = loops::about(loops::now() + TICK_MS);
            self.tick();
        }
        let volume = &self.volume;
        let core = volume.lock();
        if core.engine.deadline().is_some_and(|at| at <= volume.now()) {
            volume.drive(core, Some(Event::Tick));
        } else {
            drop(core);
        }
        let (mut core, next_tick) = (volume.lock(), self.next_tick - volume.start);
        core.wakes = core.engine.deadline().map_or(next_tick, |at| at.min(next_tick));
        Next::Time(volume.start + core.wakes)
    }
}

impl Volume {
    /// Sends the status to the watchers.
    pub(crate) fn report(&self) {
        // Under the lock, so that the report cannot overtake a newer one.
        let core = self.lock();
        if !core.stopped {
            (self.bus)(proto::Event::Changed(Box::new(self.status_of(&core))));
        }
    }

    /// Counts a tick. Returns whether the disk hangs; `known` = it did at the last tick.
    fn look_at_disk(&self, known: bool) -> bool {
        if self.pool.lacks_a_thread() {
            self.start_disk_thread();
        }
        self.watch.tick();
        let stalled = self.watch.is_stalled();
        if stalled != known {
            self.report();
        }
        if !stalled {
            return false;
        }
        if !known {
            let files = self.watch.files_have_stalled();
            let disk = if files { "disk with the metadata" } else { "disk" };
            tracing::error!(volume = self.name, "the {disk} does not answer");
        }
        // The state machine keeps a disk with the only good copy, so it is told again and again.
        let core = self.lock();
        if core.engine.disk() == Disk::Diskless {
            drop(core);
            self.redirect_reads();
        } else {
            self.drive(core, Some(Event::DiskHangs));
        }
        true
    }
}
