//! Speed of resyncs: below the limit that the operator sets, and reduced while the application uses
//! the volume.

/// Maximum number of requests of a resync in flight to one peer.
const WINDOW: u32 = 24;
/// The same while the application uses the volume.
const POLITE: u32 = 4;
/// How long, in milliseconds, the application counts as active after its last request.
const WORKS_MS: u64 = 100;

/// For this many milliseconds after a request, the next one is likely to come at once.
const BUSY_MS: u64 = 5;

/// The pace of all resyncs of which this replica is the source.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// Blocks per second; `None` = unlimited.
    limit: Option<u64>,
    /// Thousandths of a block that may still be sent now. Negative after a long request.
    credit: i64,
    counted_at: u64,
    app_at: Option<u64>,
    /// When a waiting resync continues.
    pub(super) resume_at: Option<u64>,
}

impl Pace {
    pub(super) fn set_limit(&mut self, blocks_per_s: Option<u64>) {
        self.limit = blocks_per_s.map(|limit| limit.max(1));
        self.credit = 0;
    }

    /// Records a request of the application.
    pub(super) fn app_works(&mut self, now: u64) {
        self.app_at = Some(now);
    }

    /// Returns how many requests may be in flight to one peer.
    pub(super) fn window(&self, now: u64) -> u32 {
        if self.is_busy(now) { 1 } else { self.far_window(now) }
    }

    /// Returns the same for a far peer.
    pub(super) fn far_window(&self, now: u64) -> u32 {
        if self.is_polite(now) { POLITE } else { WINDOW }
    }

    /// Returns whether each piece of a resync would delay a request of the application.
    pub(super) fn is_busy(&self, now: u64) -> bool {
        self.app_at.is_some_and(|at| now < at + BUSY_MS)
    }

    /// Returns whether the application uses the volume.
    pub(super) fn is_polite(&self, now: u64) -> bool {
        self.app_at.is_some_and(|at| now < at + WORKS_MS)
    }

    pub(super) fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// Returns whether the next request may start now. If not, sets [`Self::resume_at`].
    pub(super) fn allows(&mut self, now: u64) -> bool {
        let Some(limit) = self.limit else { return true };
        let limit = i64::try_from(limit).unwrap_or(i64::MAX);
        let passed = i64::try_from(now - self.counted_at.min(now)).unwrap_or(i64::MAX);
        // Unused credit is kept for up to a tenth of a second.
        self.credit = self.credit.saturating_add(passed.saturating_mul(limit)).min(limit * 100);
        self.counted_at = now;
        if self.credit >= 0 {
            return true;
        }
        let wait = u64::try_from(-self.credit / limit).unwrap_or(0) + 1;
        self.resume_at = Some(now + wait);
        false
    }

    /// Counts the blocks of a request that starts.
    pub(super) fn spend(&mut self, blocks: u64) {
        if self.limit.is_some() {
            self.credit -= i64::try_from(blocks).unwrap_or(i64::MAX / 1000) * 1000;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_holds_over_time_and_work_of_the_application_makes_room() {
        let mut pace = Pace::default();
        assert!(pace.allows(0) && pace.window(0) == WINDOW);
        pace.set_limit(Some(2000));
        let (mut now, mut sent) = (0, 0);
        while now < 10_000 {
            if pace.allows(now) {
                pace.spend(64);
                sent += 64;
            } else {
                let at = pace.resume_at.take().unwrap();
                assert!(at > now);
                now = at;
            }
        }
        assert!((20_000..20_300).contains(&sent), "{sent} blocks in 10 s");
        pace.app_works(now);
        let windows = [0, BUSY_MS, WORKS_MS].map(|later| pace.window(now + later));
        assert_eq!(windows, [1, POLITE, WINDOW]);
    }
}
