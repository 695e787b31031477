//! The stages of a membership: found or join a cluster, change addresses, renew keys, merge, leave.

pub(crate) mod admission;
pub mod bootstrap;
pub(crate) mod ca;
pub(crate) mod departure;
pub(crate) mod first_start;
pub(crate) mod merge;
pub(crate) mod privacy;
pub(crate) mod relocation;
pub(crate) mod renewal;
