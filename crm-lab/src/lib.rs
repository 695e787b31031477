//! The lab: a cluster of two or three nodes in namespaces of this machine, a switch between them,
//! and an NFS client that writes all the time. It also runs failure scenes and reports what the
//! client saw.
//!
//! Used by `crm demo` and by the integration tests. It makes no cluster decisions: it builds,
//! breaks, repairs and observes.

mod bench;
pub mod check;
mod cli;
pub mod client;
pub mod cluster;
mod cost;
pub mod disk;
mod down;
mod init;
mod lab;
mod loopback;
mod loops;
pub mod net;
pub mod node;
mod ns;
pub mod page;
mod pid;
pub mod power;
mod rootless;
pub mod script;
mod shell;
mod ui;
mod up;
mod view;
pub mod wait;

pub use cli::main;
pub use down::down;
pub use lab::{
    CLIENT_ADDRESS, DEVICE, DISK, Lab, NODES, PORT, Plan, VIP, VIP_NAME, VOLUME, address,
};
pub use up::{bare, up};
