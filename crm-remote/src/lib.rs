//! Remote nodes: machines and containers that run resources and are no members (ADR-0026).
//!
//! `server` is their daemon, `crm remote`. `member` is the other end, in the `crmd` that holds the
//! connection. Neither decides anything. `wire` has the messages, `tls` their protection, and
//! `init` the first process of a container.

pub mod init;
mod member;
mod server;
#[cfg(test)]
mod tests;
mod tls;
mod wire;

pub use member::Connections;
pub use server::{Server, serve};

use std::path::PathBuf;

/// The port of a remote node, unless another is configured.
const PORT: u16 = 3121;

/// Returns the file with the key that members and remote nodes share. Path and variable are those
/// of Pacemaker, so that existing keys stay where they are.
#[must_use]
pub fn key_file() -> PathBuf {
    std::env::var_os("PCMK_authkey_location")
        .map_or_else(|| "/etc/pacemaker/authkey".into(), PathBuf::from)
}
