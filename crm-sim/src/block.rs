//! A simulation of the replication engine, drawn from a seed: machines with disks that fail, links
//! that break, a control plane with the record of the replicas in sync, and a client that remembers
//! which writes were acknowledged.
//!
//! The files beside `world.rs` are the models: a disk, its checksums, a machine, the client. They
//! do not know the world. `world.rs` owns them and the queue of events, and the files below it say
//! what happens at each kind of event.

mod checksums;
mod client;
mod control;
mod medium;
mod node;
mod plant;
mod units;
mod world;

pub use client::Client;
pub use plant::Plant;
pub use world::{Outcome, World};
