//! The client's counters.

use serde::{Deserialize, Serialize};

/// A time without acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Gap {
    /// Length in milliseconds.
    pub ms: u64,
    /// Number of the record that was delayed.
    pub record: u64,
}

/// The client's counters, while it runs or at its end.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tally {
    /// Records sent at least once.
    pub written: u64,
    /// Records acknowledged as stable.
    pub acknowledged: u64,
    /// Records sent again after a missing reply, a lost connection or a reply that asks the client
    /// to wait.
    pub retried: u64,
    /// Connections made.
    pub connections: u64,
    /// File handles that were stale and were looked up again.
    pub stale: u64,
    /// Replies that a program on a hard mount would have seen as an error.
    pub errors: u64,
    /// The last error, as text.
    pub last_error: String,
    /// Earlier records that were read back while writing, and were intact.
    pub sampled: u64,
    /// Longest time between two acknowledgements since the last `Mark`, including the current wait.
    pub gap: Gap,
    /// The same since the start.
    pub longest: Gap,
    /// Milliseconds since the last acknowledgement.
    pub waiting_ms: u64,
    /// Acknowledgements in the last second.
    pub rate: u64,
    /// After `Finish`: acknowledged records found intact.
    pub found: u64,
    /// After `Finish`: numbers of acknowledged records that are missing or changed, at most 20 of
    /// them.
    pub lost: Vec<u64>,
    /// Whether the client has ended.
    pub finished: bool,
}

impl Tally {
    /// Returns whether nothing was lost or changed and no error was seen.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.errors == 0
            && self.lost.is_empty()
            && (!self.finished || self.found == self.acknowledged)
    }

    /// Returns the counters as one line.
    #[must_use]
    pub fn line(&self) -> String {
        let trouble = if self.last_error.is_empty() || self.waiting_ms < 300 {
            String::new()
        } else {
            format!("  ({})", self.last_error)
        };
        format!(
            "{:>4}/s  acknowledged {}  retried {}  errors {}  gap {} ms  longest {} ms{trouble}",
            self.rate, self.acknowledged, self.retried, self.errors, self.gap.ms, self.longest.ms
        )
    }
}

/// A request to the running client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// Return the counters.
    Tally,
    /// Reset the measured gap, so that the next one counts from here.
    Mark,
    /// Stop writing, read all records back, return the counters and exit.
    Finish,
}
