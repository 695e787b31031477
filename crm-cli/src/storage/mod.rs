//! The commands for pools, placement, snapshots and backups.

pub(crate) mod placing;
pub(crate) mod pools;
pub(crate) mod send;
mod snapshot_mount;
pub(crate) mod snapshots;
pub(crate) mod talk;
