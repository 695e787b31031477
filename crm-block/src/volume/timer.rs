//! The thread that keeps time for a volume. It does no I/O, because it has to notice I/O that
//! hangs.

use super::{Here, Volume};
use crm_proto::block as proto;
use crm_replica::{Disk, Event};
use std::sync::PoisonError;
use std::time::Duration;

/// Length of a tick of the watch for hanging disks, in milliseconds.
const TICK_MS: u64 = 1000;
/// Ticks between two checks whether a scheduled verification is due.
const SCHEDULE: u64 = 60;

impl Volume {
    pub(super) fn keep_time(&self) {
        let (mut ticks, mut next_tick) = (0_u64, self.now() + TICK_MS);
        let (mut stalled, mut failing) = (false, false);
        while !self.is_stopped() {
            let now = self.now();
            if now >= next_tick {
                (ticks, next_tick) = (ticks + 1, now + TICK_MS);
                stalled = self.look_at_disk(stalled);
                if failing != self.write_error().is_some() {
                    failing = !failing;
                    self.report();
                }
                if ticks.is_multiple_of(SCHEDULE) {
                    self.verify_if_due();
                }
            }
            let mut core = self.lock();
            core.wakes = core.engine.deadline().map_or(next_tick, |at| at.min(next_tick));
            if core.engine.deadline().is_some_and(|at| at <= now) {
                self.drive(core, Some(Event::Tick), Here::Pool);
            } else if !core.stopped {
                let wait = Duration::from_millis(core.wakes.saturating_sub(self.now()));
                drop(self.timer.wait_timeout(core, wait).unwrap_or_else(PoisonError::into_inner));
            }
        }
    }

    fn report(&self) {
        // Under the lock, so that the report cannot overtake a newer one.
        let core = self.lock();
        (self.bus)(proto::Event::Changed(Box::new(self.status_of(&core))));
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
            self.drive(core, Some(Event::DiskHangs), Here::Pool);
        }
        true
    }
}
