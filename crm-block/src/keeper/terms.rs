//! What the keeper and its worker share: types, paths and signals.

use nix::sys::signal::Signal;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Environment variable that marks a process as a worker. Its value is the process id of the
/// keeper.
pub(super) const MARK: &str = "CRM_KEEPER_PID";

/// Why a request to the keeper failed.
#[derive(Debug, thiserror::Error)]
pub enum KeeperError {
    /// The socket failed.
    #[error("talk to the keeper")]
    Socket(#[source] io::Error),
    /// A message could not be encoded or decoded.
    #[error("message of the keeper is not readable")]
    Message(#[source] serde_json::Error),
    /// The reply does not match the request.
    #[error("keeper answered out of turn")]
    OutOfTurn,
}

/// Descriptors that the keeper holds for the worker.
#[derive(Debug, Clone)]
pub struct Deposit {
    /// Name of the deposit. A new deposit with the same label replaces the old one.
    pub label: String,
    /// Data that the next worker needs besides the descriptors.
    pub blob: String,
    /// The descriptors.
    pub fds: Vec<Arc<OwnedFd>>,
}

/// Returns the path of the lock that gives the right to serve a run directory.
pub(super) fn worker_lock(run_dir: &Path) -> PathBuf {
    run_dir.join("worker.lock")
}

/// Returns the path of the socket where a worker waits for its next keeper.
pub(super) fn socket_path(run_dir: &Path) -> PathBuf {
    run_dir.join("keeper.sock")
}

pub(super) fn is_final(signal: Signal) -> bool {
    matches!(signal, Signal::SIGTERM | Signal::SIGINT)
}

pub(super) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}
