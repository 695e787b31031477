//! Remote nodes: machines and containers that run resources and are no members (ADR-0026).
//!
//! `server` is their daemon, `crm remote`. `member` is the other end, in the `crmd` that holds the
//! connection. Neither decides anything. `wire` has the messages, `tls` their protection, and
//! `init` the first process of a container.

pub mod init;
mod member;
mod server;
mod settings;
#[cfg(test)]
mod tests;
mod tls;
mod wire;

pub use member::Connections;
pub use server::{Server, serve};
pub use settings::key_file;
