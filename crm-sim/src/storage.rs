//! A simulation of pools, drawn from a seed. The log, the guards, the jobs and the steward are the
//! real ones. The nodes are models: they crash at any step, work on old states, die and return.
//!
//! The data of a disk is one number, which each write replaces. [`crate::block`] has the details
//! of replication and of holds.

mod keeper;
mod laws;
mod pending;
mod people;
mod replication;
#[cfg(test)]
mod tests;
mod world;

pub use world::{Plant, World};
