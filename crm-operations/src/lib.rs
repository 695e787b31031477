//! Defines what people can ask of a cluster: the operations with their guards and previews, and
//! the status with its problems.
//!
//! `crmd` and its clients share this package, so that all of them judge alike. It uses no clock,
//! files, sockets, threads or randomness, and it prints nothing.

pub mod action;
pub mod admission;
pub mod alarm;
pub mod barred;
pub mod drafts;
pub mod explain;
pub mod handlers;
pub mod health;
pub mod incident;
pub mod job;
pub mod named;
pub mod overview;
pub mod placement;
pub mod preview;
pub mod printable;
pub mod problem;
mod record;
pub mod safety;
pub mod show;
pub mod status;
pub mod storage;
#[cfg(test)]
mod test_cluster;
pub mod time;
pub mod timeline;

pub use record::active_on;
