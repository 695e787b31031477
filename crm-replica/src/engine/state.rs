//! The states of a replica that are more than a flag: its role, its disk, and its majority.

use crate::event::Failure;

/// What this replica does for the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Secondary,
    Primary,
    /// It is primary, but the in-sync record names other replicas and not this one. All requests
    /// fail until it is demoted.
    Excluded,
}

/// Whether the local disk is in use. A primary whose disk fails goes through `Unrecorded` and
/// `Recorded` to `Remote`, and acknowledges nothing until then. No state leads back to `Local`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backing {
    Local,
    /// The cluster log does not know of the failure yet. `disk` is the identity of the empty
    /// replica that is reported to it.
    Unrecorded {
        failure: Failure,
        disk: u64,
    },
    /// The log knows. The peers have not left the disk behind yet.
    Recorded(Failure),
    /// The primary uses the disks of its peers.
    Remote(Failure),
    /// The replica is of no use until it is attached again.
    Failed(Failure),
}

impl Backing {
    /// Returns why the disk is not used any more.
    pub(super) fn failure(self) -> Option<Failure> {
        match self {
            Self::Local => None,
            Self::Unrecorded { failure, .. }
            | Self::Recorded(failure)
            | Self::Remote(failure)
            | Self::Failed(failure) => Some(failure),
        }
    }

    /// Returns whether the replica goes on with the disks of its peers, or is about to.
    pub(super) fn is_remote(self) -> bool {
        self.is_leaving() || matches!(self, Self::Remote(_))
    }

    /// Returns whether the failure is not recorded everywhere yet.
    pub(super) fn is_leaving(self) -> bool {
        matches!(self, Self::Unrecorded { .. } | Self::Recorded(_))
    }

    /// Returns the identity that waits to be recorded.
    pub(super) fn new_disk(self) -> Option<u64> {
        if let Self::Unrecorded { disk, .. } = self { Some(disk) } else { None }
    }

    /// Stops using the disks of the peers.
    pub(super) fn give_up(&mut self) {
        *self = self.failure().map_or(Self::Local, Self::Failed);
    }
}

/// Whether a primary is connected to a majority of the replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quorum {
    Held,
    /// Requests wait.
    LostAt(u64),
    /// Requests fail, because the majority was away for longer than [`QUORUM_FAIL_MS`].
    Failed,
}

impl Quorum {
    pub(super) fn next(self, held: bool, now: u64) -> Self {
        match self {
            _ if held => Self::Held,
            Self::Held => Self::LostAt(now),
            Self::LostAt(since) if now < since + QUORUM_FAIL_MS => self,
            Self::LostAt(_) | Self::Failed => Self::Failed,
        }
    }

    /// Returns when requests begin to fail.
    pub(super) fn deadline(self) -> Option<u64> {
        if let Self::LostAt(since) = self { Some(since + QUORUM_FAIL_MS) } else { None }
    }
}

/// How long, in milliseconds, a primary may be without a majority before it fails its I/O.
pub const QUORUM_FAIL_MS: u64 = 3000;
