//! The file in which `crm-blockd` notes when it has not served (ADR-0043): a list of [`Gap`]s in
//! JSON. Its time of modification is the worker's last sign of life.
//!
//! It is a file and no request, because `crmd` needs it most while the worker hangs, and because
//! it has to outlast the worker. A worker that ends in order removes it.

use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// A process without a sign of life for this long has stood still, in milliseconds.
pub const STILL_MS: u64 = 2_000;

/// What has happened in a gap.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum What {
    /// The worker stood still, or had died and was replaced.
    Still,
    /// Requests to a volume waited, and none ended.
    Waited {
        /// Name.
        volume: String,
    },
    /// Writes to the disk of a volume failed, at both ends of the gap and maybe between them.
    Failed {
        /// Name.
        volume: String,
    },
    /// A gap of a later version.
    #[serde(other)]
    Unknown,
}

/// A time in which `crm-blockd` has not served.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// What has happened.
    pub what: What,
    /// When it began, in milliseconds since the epoch.
    pub from_ms: u64,
    /// When it ended.
    pub until_ms: u64,
}

/// What the file says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gaps {
    /// The last sign of life, in milliseconds since the epoch.
    pub alive_ms: u64,
    /// The latest gaps.
    pub all: Vec<Gap>,
}

/// Returns the path of the file.
#[must_use]
pub fn path(run_dir: &Path) -> PathBuf {
    run_dir.join("blockd.gaps")
}

/// Reads the file. `None` = no worker runs, or one of an earlier build.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub fn read(run_dir: &Path) -> io::Result<Option<Gaps>> {
    let mut file = match File::open(path(run_dir)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let alive = file.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    let alive_ms = u64::try_from(alive.as_millis()).unwrap_or(u64::MAX);
    Ok(Some(Gaps { alive_ms, all: serde_json::from_slice(&bytes)? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_of_a_later_version_is_read() {
        let text = r#"{"what":{"kind":"new","disk":"d"},"from_ms":1,"until_ms":2,"more":3}"#;
        assert_eq!(serde_json::from_str::<Gap>(text).unwrap().what, What::Unknown);
    }
}
