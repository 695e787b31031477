//! The roles of a resource.

use serde::{Deserialize, Serialize};

/// A role of a resource. Ordered: a later one implies the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Not running.
    Stopped,
    /// Running (resources that are not promotable).
    Started,
    /// Running, promotable, not promoted (`Slave` in Pacemaker 1.x).
    Unpromoted,
    /// Promoted (`Master` in Pacemaker 1.x).
    Promoted,
}

impl Role {
    /// Reads a role in its old or new spelling.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "started" => Some(Self::Started),
            "stopped" => Some(Self::Stopped),
            "slave" | "unpromoted" => Some(Self::Unpromoted),
            "master" | "promoted" => Some(Self::Promoted),
            _ => None,
        }
    }
}
