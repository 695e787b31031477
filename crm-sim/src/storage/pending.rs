//! What nodes and people have begun, and the log does not know yet.

use crm_core::cib::{Cib, Volume};
use crm_core::storage::{DiskId, DiskTask, PoolDisk, Snapshot, Stage};
use crm_core::store::Command;
use crm_operations::storage::snapshots::Planned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A task that a node has begun.
#[derive(Debug)]
pub(super) struct Chore {
    pub(super) path: String,
    /// Its record, as the node saw it then.
    pub(super) disk: PoolDisk,
    pub(super) task: DiskTask,
    /// The disk is older than its record, and is only enlarged.
    pub(super) older: bool,
    /// The entry that is due. `None`: the pool has to act.
    pub(super) entry: Option<Stage>,
}

/// A report on its way to the log.
#[derive(Debug)]
pub(super) struct Letter {
    pub(super) from: String,
    /// The first generation of the volume that it is about.
    pub(super) day0: u64,
    pub(super) command: Command,
}

/// What goes on outside the log.
#[derive(Debug, Default)]
pub(super) struct People {
    /// Each configuration that the cluster has had, as people keep it in git.
    pub(super) files: Vec<Arc<Cib>>,
    /// The reports that nodes have proposed, the oldest first.
    pub(super) mail: Vec<Letter>,
    /// The copies of snapshots that a fault has destroyed.
    pub(super) lost: BTreeSet<DiskId>,
    /// The snapshots whose coordinator has yet to confirm them.
    pub(super) rounds: Vec<Planned>,
    /// The copies that nodes were asked for, with the volume as it was then.
    pub(super) errands: Vec<(String, Snapshot, Volume)>,
    /// The data of each snapshot, by its id.
    pub(super) copied: BTreeMap<u64, u64>,
}

impl People {
    pub(super) fn forget_errands(&mut self, node: &str) {
        self.errands.retain(|(of, ..)| of != node);
    }
}
