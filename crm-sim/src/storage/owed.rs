//! The data that the cluster owes to people. `promises.rs` keeps the account.

use crm_core::storage::DiskId;
use std::collections::{BTreeMap, BTreeSet};

/// The data of a volume, from its creation or a rollback to the next rollback.
#[derive(Debug, Clone, Default)]
pub(super) struct Promise {
    pub(super) name: String,
    /// Its last write, or its first data. `None`: no replica has started.
    pub(super) data: Option<u64>,
    /// Somebody has written to it.
    pub(super) wrote: bool,
    /// Its size at the last write.
    pub(super) size: u64,
    /// A fault has destroyed the snapshot that it was to start from.
    pub(super) void: bool,
    /// The disks that its replicas have had, except those that a person has named.
    pub(super) disks: BTreeSet<DiskId>,
    /// It was rolled back, and is owed as a snapshot until then.
    pub(super) until_ms: Option<u64>,
    /// Only a file has left it out. So a file that has its name again must bring it back.
    pub(super) awaited: bool,
}

/// All that is owed.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The volumes of the configuration, by their first generation.
    pub(super) present: BTreeMap<u64, Promise>,
    /// Those that have left it.
    pub(super) past: Vec<Promise>,
}
