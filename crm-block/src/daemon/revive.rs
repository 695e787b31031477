//! Attaches a replica again whose disk had failed or stalled, and works again.

use super::{Daemon, Entry, lock};
use crate::refusal::Refused;
use crate::volume::Volume;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Interval at which the volumes are looked at.
const LOOK: Duration = Duration::from_millis(500);
/// Longest pause between two tests of a disk that does not work.
const LONGEST_TEST_PAUSE: Duration = Duration::from_secs(30);
/// Longest pause before a disk that keeps failing is used again. After a quiet time of twice this
/// length, its failures are forgotten.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);
const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// When the disk of a volume is tested next.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    running: bool,
    not_before: Option<Instant>,
    /// Tests that have failed since the disk was last used.
    failed: u32,
    /// How often the disk was used again, and when it last was.
    revived: Option<(u32, Instant)>,
}

fn pause(count: u32, longest: Duration) -> Duration {
    FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(count)).min(longest)
}

impl Attempts {
    /// Returns whether to test a failed disk now. One that `was_full` is not faulty, and whoever
    /// makes room expects it back soon.
    fn begin(&mut self, now: Instant, was_full: bool) -> bool {
        let recent = self.revived.filter(|(_, at)| now < *at + 2 * LONGEST_PAUSE);
        self.revived = recent;
        let longest = if was_full { LONGEST_TEST_PAUSE } else { LONGEST_PAUSE };
        let first = || now + pause(recent.map_or(0, |(count, _)| 2 * count), longest);
        let due = !self.running && *self.not_before.get_or_insert_with(first) <= now;
        self.running |= due;
        due
    }

    fn end(&mut self, now: Instant, works: bool) {
        if works {
            let count = self.revived.map_or(1, |(count, _)| count + 1);
            *self = Self { revived: Some((count, now)), ..Self::default() };
        } else {
            (self.running, self.failed) = (false, self.failed + 1);
            self.not_before = Some(now + pause(self.failed, LONGEST_TEST_PAUSE));
        }
    }
}

impl Daemon {
    /// Tests failed disks until the process ends. Each test has its own thread, because it may
    /// hang.
    pub(super) fn revive(self: &Arc<Self>) {
        loop {
            #[expect(
                clippy::disallowed_methods,
                reason = "no event reports that a disk works again"
            )]
            std::thread::sleep(LOOK);
            let entries: Vec<Arc<Entry>> = lock(&self.volumes).values().cloned().collect();
            for entry in entries {
                let live = lock(&entry.live).clone();
                let Some(volume) = live.filter(|volume| volume.may_return()) else { continue };
                let was_full = volume.was_full();
                if !lock(&entry.revival).begin(Instant::now(), was_full) {
                    continue;
                }
                let (daemon, own) = (Arc::clone(self), Arc::clone(&entry));
                let test = move || daemon.try_again(&own, &volume);
                if let Err(error) = std::thread::Builder::new().spawn(test) {
                    tracing::warn!(%error, "cannot test a failed disk");
                    lock(&entry.revival).end(Instant::now(), false);
                }
            }
        }
    }

    fn try_again(&self, entry: &Entry, volume: &Arc<Volume>) {
        let name = volume.name();
        let tested = volume.try_out();
        lock(&entry.revival).end(Instant::now(), tested.is_ok());
        if let Err(error) = tested {
            return tracing::debug!(volume = name, %error, "the disk still does not work");
        }
        let _serial = lock(&entry.serial);
        let same = lock(&entry.live).as_ref().is_some_and(|live| Arc::ptr_eq(live, volume));
        // The metadata thread may not be idle yet: it has only just answered the test.
        if same && volume.lacks_its_disk() {
            tracing::info!(volume = name, "the disk works again: attaching it");
            let again = self.take_down(entry).and_then(|()| self.bring_up(entry));
            if let Err(Refused { why, .. }) = again {
                tracing::error!(volume = name, why, "cannot attach the disk again");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which a disk is tested within an hour.
    fn tests(works: bool, was_full: bool) -> Vec<u64> {
        let (mut attempts, start) = (Attempts::default(), Instant::now());
        let tested = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            let due = attempts.begin(now, was_full);
            assert!(!attempts.begin(now, was_full), "one test at a time");
            if due {
                attempts.end(now, works);
            }
            due
        };
        (0..3600).filter(tested).collect()
    }

    #[test]
    fn a_disk_that_keeps_failing_is_used_ever_more_rarely() {
        assert_eq!(tests(false, false)[..7], [1, 3, 7, 15, 31, 61, 91]);
        assert_eq!(tests(true, false)[..7], [1, 6, 23, 88, 345, 946, 1547]);
    }

    #[test]
    fn a_disk_that_was_full_is_tested_twice_a_minute() {
        assert_eq!(tests(true, true)[..7], [1, 6, 23, 54, 85, 116, 147]);
    }
}
