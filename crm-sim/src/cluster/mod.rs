//! A simulation around `crm_controller`, drawn from a seed: machines, links, a log that keeps the
//! guarantees of raft, and models of agents and of a replicated volume. It checks after each step
//! what must never happen.

mod machine;
mod net;
mod remotes;
mod world;

pub use net::{Port, Way};
pub use world::{Fault, Violation, World};
