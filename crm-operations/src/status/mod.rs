//! The status of the cluster, made from a daemon's reply. [`crate::show`] prints it.

pub mod attributes;
pub mod leases;
pub mod node_report;
pub mod picture;
pub mod replicas;
pub mod scene;
pub mod volume_troubles;
pub mod words;
