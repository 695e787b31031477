//! Limits the share of the daemon's time that a repeated look at the whole cluster takes.

use std::time::{Duration, Instant};

/// From the start of a look to the next one passes this many times the time of the look.
const FACTOR: u32 = 10;
/// The longest such time.
const LONGEST: Duration = Duration::from_secs(2);

/// When the next look is allowed.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    not_before: Option<Instant>,
    /// A look was put off until then.
    owed: bool,
}

impl Pace {
    /// Returns whether a look may begin now. If not, it is owed.
    pub(crate) fn allows(&mut self, now: Instant) -> bool {
        self.owed = self.not_before.is_some_and(|at| now < at);
        !self.owed
    }

    /// Notes a look and how long it took.
    pub(crate) fn looked(&mut self, began: Instant, took: Duration) {
        *self = Self { not_before: Some(began + (took * FACTOR).min(LONGEST)), owed: false };
    }

    /// Returns the time until a look that is owed.
    pub(crate) fn due_in(&self, now: Instant) -> Option<Duration> {
        self.not_before.filter(|_| self.owed).map(|at| at.saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_look_that_comes_too_soon_is_made_up_for_once() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let mut pace = Pace::default();
        assert!(pace.allows(start));
        pace.looked(start, ms(5));
        assert_eq!(pace.due_in(start + ms(5)), None);
        assert!(!pace.allows(start + ms(20)));
        assert_eq!(pace.due_in(start + ms(20)), Some(ms(30)));
        assert!(pace.allows(start + ms(50)));
        assert_eq!(pace.due_in(start + ms(50)), None);
    }
}
