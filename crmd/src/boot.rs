//! What the daemon needs to know after a restart. Also the set-up of the log and of the
//! messages to the service manager, and the clocks.

use anyhow::Context;
use crm_core::store::LocalRecord;
use crm_proto::notify::ServiceManager;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Writes tracing output to stderr, where journald or the supervisor reads it. `CRM_LOG` sets the
/// filter; the default is `info`. openraft warns several times a second while a node is off, and
/// crmd has told that already.
pub(crate) fn log() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("CRM_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info,openraft=error,h2=warn"));
    let installed = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .try_init();
    if installed.is_err() {
        tracing::debug!("a log subscriber is installed already");
    }
}

/// Returns the service manager that started this daemon.
pub(crate) fn service_manager() -> ServiceManager {
    ServiceManager::from_environment(|error| {
        tracing::warn!(%error, "cannot send a message to the service manager");
    })
}

/// Returns the milliseconds since `start`.
pub(crate) fn since_ms(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Returns an unpredictable number.
pub(crate) fn dice() -> u64 {
    use std::hash::{BuildHasher, Hasher};
    // The hasher's keys come from the operating system's random numbers.
    std::hash::RandomState::new().build_hasher().finish()
}

fn records(dir: &Path) -> PathBuf {
    dir.join("volume-records.json")
}

/// Returns the volume records that this node made while it was alone, and that were not in the log
/// yet when the daemon ended.
///
/// # Errors
/// When the file exists but cannot be read. Without the records, this node could promote a replica
/// that must not be promoted.
pub(crate) fn kept_records(dir: &Path) -> anyhow::Result<BTreeMap<String, LocalRecord>> {
    let path = records(dir);
    match std::fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).with_context(|| path.display().to_string()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(error) => Err(error).with_context(|| path.display().to_string()),
    }
}

/// Replaces the records that [`kept_records`] reads. They are durable when this returns.
pub(crate) fn keep_records(dir: &Path, kept: &BTreeMap<String, LocalRecord>) -> anyhow::Result<()> {
    crm_host::durable::replace(&records(dir), &serde_json::to_vec(kept)?, 0o644)
        .context("write the records")
}

/// The last sessions that this node has had in the log since it booted. Their numbers do not tell
/// that: they come from the clock, which may be set back.
pub(crate) struct Sessions(Vec<u64>);

impl Sessions {
    /// After more restarts of the daemon, a `--force` that still waits has to be typed again.
    const KEPT: usize = 64;

    fn path() -> PathBuf {
        crm_host::paths::run_dir().join("log-sessions")
    }

    /// Reads what the earlier daemons of this boot have noted.
    pub(crate) fn load() -> anyhow::Result<Self> {
        let path = Self::path();
        match std::fs::read(&path) {
            // If the note is damaged, a `--force` from before this start has to be typed again.
            Ok(bytes) => Ok(Self(serde_json::from_slice(&bytes).unwrap_or_default())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self(Vec::new())),
            Err(error) => Err(error).with_context(|| path.display().to_string()),
        }
    }

    pub(crate) fn all(&self) -> &[u64] {
        &self.0
    }

    /// Notes a session of this daemon that the log has.
    pub(crate) fn note(&mut self, session: u64) {
        if session == 0 || self.0.contains(&session) {
            return;
        }
        self.0.insert(0, session);
        self.0.truncate(Self::KEPT);
        let store =
            || crm_host::durable::replace(&Self::path(), &serde_json::to_vec(&self.0)?, 0o644);
        if let Err(error) = store() {
            tracing::warn!(%error, "cannot note the session: a --force ends with this daemon");
        }
    }
}
