//! A small client of NFS version 3 that needs no kernel module. `crm drill` and the lab use it to
//! see what a real client sees during a failover.

mod connection;
mod records;

pub use connection::{Session, Trouble, mount};
pub use records::Records;
