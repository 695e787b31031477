//! The status of the cluster, made from a daemon's reply: as data, as text and as JSON.

pub mod attributes;
pub mod json;
pub mod node_report;
pub mod picture;
pub mod replicas;
pub mod scene;
pub mod text;
pub mod volume_troubles;
