//! Pools, snapshots and backups on real nodes, with directories on XFS.

mod bed;
mod clients;
mod faults;
mod manual;
mod scale;
