//! A simulation of pools, drawn from a seed. The log, the guards, the jobs and the steward are the
//! real ones. The nodes are models: they crash at any step, work on old states, die and return.
//!
//! The data of a disk is one number, which each write replaces. It is odd if somebody has written
//! it. [`crate::block`] has the details of replication and of holds.

#[cfg(test)]
mod cases;
mod deeds;
mod files;
mod keeper;
mod laws;
mod mending;
mod owed;
mod pending;
mod people;
mod promises;
mod replication;
mod snapshots;
mod streams;
#[cfg(test)]
mod tests;
mod world;

pub use world::{Plant, World};
