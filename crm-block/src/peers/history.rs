//! What the last connections to a peer were worth. It decides when the next one is taken, and what
//! is new enough for the log.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A connection that lasted this long has worked.
const STEADY: Duration = Duration::from_secs(10);
/// Longest time for which a peer is kept out.
const LONGEST: Duration = Duration::from_secs(30);
/// Largest number of remembered messages. A stranger can cause any number of different ones.
const MESSAGES: usize = 64;

/// The connections to one peer since the last one that worked.
#[derive(Debug, Default)]
pub(super) struct History {
    /// How many of them fell silent. Each of these held up the writes of a primary.
    silent: u32,
    not_before: Option<Instant>,
    logged: BTreeSet<String>,
}

impl History {
    /// Records the end of a connection. The peer is kept out from the second silent one on, for 2
    /// seconds, and then twice as long each time.
    pub(super) fn ended(&mut self, now: Instant, lasted: Duration, fell_silent: bool) {
        if lasted >= STEADY {
            *self = Self::default();
        }
        if fell_silent {
            let pause = Duration::from_secs(2_u64.saturating_pow(self.silent)).min(LONGEST);
            self.not_before = (self.silent > 0).then(|| now + pause);
            self.silent = self.silent.saturating_add(1);
        }
    }

    pub(super) fn keeps_out(&self, now: Instant) -> bool {
        self.not_before.is_some_and(|at| now < at)
    }

    /// Returns true the first time for each message.
    pub(super) fn is_news(&mut self, message: &str) -> bool {
        if self.logged.len() >= MESSAGES {
            self.logged.clear();
        }
        self.logged.insert(message.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_until_a_connection_has_worked() {
        let (mut history, now) = (History::default(), Instant::now());
        let mut end = |seconds, silent| {
            history.ended(now, Duration::from_secs(seconds), silent);
            (0..99).find(|s| !history.keeps_out(now + Duration::from_secs(*s))).unwrap()
        };
        assert_eq!([0; 3].map(|_| end(2, false)), [0; 3], "a peer that restarts costs nothing");
        assert_eq!([0; 7].map(|_| end(2, true)), [0, 2, 4, 8, 16, 30, 30]);
        assert_eq!(end(10, true), 0);
    }
}
